/* replicas.c: adds or removes a replica because a person asks. */
#include "control/volume/replicated/replicated.h"

#include "control/context/node_impl.h"
#include "control/record/node_bounds.h"
#include "control/volume/replicated/parts/replica_orders.h"
#include "data/replication/mirror_lost.h"

static constexpr uint64_t ERRAND_WAIT_NS = 3 * NS_PER_S;
static constexpr uint64_t VERIFY_WAIT_NS = 20 * NS_PER_S; /* less than clients wait for an answer */
static constexpr uint64_t VERIFY_POLL_NS = 10 * NS_PER_MS;

static int copy_verb_leave(struct node *n, const struct replicated *v, int err, struct node_volume *out,
			   struct node_why *why)
{
	struct uuid id = v->id;
	replicated_release(v, err);
	return err ? err : replicated_get(n, &id, out, why);
}

static void minimum_follow(struct volume_wish *wish, const struct node_mirror_info *now)
{
	uint32_t in_sync = 0;
	for (const struct node_copy_info *c = now->copies; c < now->copies + now->copy_count; c++)
		in_sync += strcmp(c->role, "member") == 0 && strcmp(c->session, "open") == 0;
	wish_minimum_follow(wish, now->copy_count, in_sync);
}

static int edit_minimum(struct fact_volume *f, const void *now, struct node_why *)
{
	minimum_follow(&f->wish, now);
	return 0;
}

/* Adding or removing a replica by hand changes the count. After a crash, the manager raises the minimum, and a repeat lowers it. */
static int minimum_store(struct node *n, struct node_volume *v, struct node_why *why)
{
	const uint64_t was = u64_max(v->mirror.wish.min_in_sync, 1);
	minimum_follow(&v->mirror.wish, &v->mirror);
	if (u64_max(v->mirror.wish.min_in_sync, 1) == was)
		return 0;
	return replicated_record_edit(n, &v->info.id, edit_minimum, &v->mirror, why);
}

static int copy_add_by_hand(struct node *n, const char *ref, const char *pool_ref, struct node_volume *out,
			    struct node_why *why)
{
	struct uuid pool_id;
	const struct replicated *v;
	int err = node_pool_resolve(n, pool_ref, &pool_id, why);
	if (err)
		return err;
	const struct fact_volume *f = replicated_by_ref(n, ref);
	if (!f)
		return replicated_missing(n, ref, why);
	if (f->wish.replicas) /* manager_copy_add is for those */
		return why_set(why, OXE_NOTREADY, "the placement policy of %s has just been changed",
			       f->name);
	if (!mirrored_has_copy(n, &f->id, &pool_id))
		err = bounds_replicas_check(&n->meta->facts, &f->home_id, &pool_id, 1, why);
	/* V23: an engine that lacks its minimum may not serve until it has this replica. */
	struct mirror_status s = {0};
	v = replicated_find(n, &f->id);
	if (v && v->mirror)
		mirror_status(v->mirror, &s);
	if (!err && v && engine_lacks_only_minimum(&s))
		replicated_hold(v);
	else if (!err)
		err = replicated_engine_enter(n, &f->id, &v, why);
	if (!err)
		err = copy_verb_leave(n, v, replica_order_add(v, &pool_id, why), out, why);
	return err ? err : minimum_store(n, out, why);
}

int node_copy_add(struct node *n, const char *ref, const char *pool_ref, struct node_volume *out,
		  struct node_why *why)
{
	if (replicated_by_ref(n, ref))
		return copy_add_by_hand(n, ref, pool_ref, out, why);
	/* A local volume becomes a replicated one, but not for a pool that there is not. */
	struct uuid pool_id, id;
	char text[UUID_TEXT_LEN + 1];
	int err = node_pool_resolve(n, pool_ref, &pool_id, why);
	if (!err)
		err = replicated_adopt(n, ref, &(struct volume_wish){0}, &id, why);
	return err ? err : copy_add_by_hand(n, uuid_format(&id, text), pool_ref, out, why);
}

/* ---- a user removes a replica that the manager has placed ---- */

struct removal {
	struct fact_deed deed;
	struct mirror_status left; /* the engine's, after the removal */
};

/* In-sync replicas that were about to be replaced are placed again: the primary would otherwise remove them next, although their replacement
 * may be the one that has just gone. */
static int edit_removed(struct fact_volume *f, const void *arg, struct node_why *why)
{
	const struct removal *r = arg;
	if (!f->wish.replicas)
		return 0;
	if (fact_is_placed(f, &r->deed.id))
		fact_unplace(f, &r->deed.id);
	for (const struct mirror_copy_status *c = r->left.copies; c < r->left.copies + r->left.copy_count;
	     c++) {
		if (c->role == VIEW_MEMBER && !fact_is_placed(f, &c->pool_id) &&
		    f->placed_count < f->wish.replicas)
			fact_place(f, &c->pool_id, 0);
	}
	if (!f->placed_count) /* such a record could not be read again */
		return why_set(why, OXE_NOTREADY, "%s has just stopped on this node", f->name);
	fact_deed_add(f, &r->deed);
	return 0;
}

/*
 * The engine goes first, because only it can tell whether another replica is really in sync. Errands are held off until the record has
 * followed, or they would add the replica again. If the daemon dies in between, that is what happens, and the request can be repeated.
 */
static int placed_copy_remove(const struct replicated *v, const struct uuid *pool_id, struct node_why *why)
{
	struct node *n = v->node;
	uint64_t deadline_ns = rt_now_ns(n->options.rt) + ERRAND_WAIT_NS;
	while (errands_status(v).is_under_way &&
	       rt_now_ns(n->options.rt) < node_meta_deadline_ns(n, deadline_ns))
		replicated_news_wait(v, node_meta_deadline_ns(n, deadline_ns));
	const struct fact_volume *f = facts_volume(&n->meta->facts, &v->id);
	if (errands_status(v).is_under_way || !v->mirror || !f) {
		why_set(why, OXE_BUSY, "another change to the replicas of %s is in progress", v->name);
		why_hint(why, "try again in a moment; see 'oxbow volume why %s'", v->name);
		return OXE_BUSY;
	}
	struct removal r = {
		.deed = {.wall_ns = rt_wall_ns(n->options.rt), .kind = DEED_COPY_REMOVED, .id = *pool_id}};
	mirror_status(v->mirror, &r.left);
	const struct mirror_copy_status *c = replica_status_in(&r.left, pool_id);
	if (!c && !fact_is_placed(f, pool_id))
		return 0;
	if (c && c->is_needed) {
		why_set(why, OXE_BUSY,
			"that replica of %s is damaged, but may hold data that the others cannot read",
			v->name);
		why_hint(why,
			 "copy the readable data to another volume. To remove it anyway, first run 'oxbow "
			 "volume set %s --replicas 0'",
			 v->name);
		return OXE_BUSY;
	}
	errand_begin(v);
	int err = replica_order_remove(v, pool_id, 0, why);
	replica_order_finish(v, pool_id, err);
	r.left = (struct mirror_status){0};
	if (!err && v->mirror)
		mirror_status(v->mirror, &r.left);
	if (!err)
		err = r.left.copy_count
			      ? replicated_record_edit(n, &v->id, edit_removed, &r, why)
			      : replicated_engine_said(why, OXE_FENCED, v->name, "remove a replica of");
	errand_end(v);
	replicated_poke(v);
	return err;
}

/* If it has to give up, the scrub goes on, and its result is kept for the next request. */
static int removal_wait(const struct replicated *v, const struct uuid *pool_id, struct node_why *why)
{
	struct node *n = v->node;
	struct node_condition c = {.message = "its replicas are changing"};
	struct mirror_status s;
	const uint64_t deadline_ns = rt_now_ns(n->options.rt) + VERIFY_WAIT_NS;
	int err = OXE_NOTREADY;
	for (;; fiber_sleep(VERIFY_POLL_NS)) {
		const struct fact_volume *f = facts_volume(&n->meta->facts, &v->id);
		if (!f || !v->mirror || node_is_stopping(n))
			return replicated_engine_said(why, OXE_FENCED, v->name, "remove a replica of");
		mirror_status(v->mirror, &s);
		const struct mirror_copy_status *leaving = replica_status_in(&s, pool_id);
		if (mirror_lost_blocks(v->mirror) == LOST_BLOCKS_FOUND && leaving &&
		    leaving->role != VIEW_MEMBER && leaving->session != MIRROR_OPEN) {
			why_set(why, OXE_BUSY,
				"%s: that replica is offline, and may have blocks that the others cannot "
				"read",
				v->name);
			why_hint(why, "bring it back, or add --force to lose those blocks");
			return OXE_BUSY;
		}
		verify_review(v, f, &s);
		err = verify_request(v, &s, pool_id);
		if (err == OXE_NOTREADY && s.lacks_minimum) { /* the scrub would wait for ever */
			why_set(why, OXE_BUSY,
				"%s lacks its minimum of %u in-sync replicas, so none is removed", v->name,
				v->policy.min_in_sync);
			why_hint(why,
				 "bring a replica back, add one, or lower --min-in-sync; see 'oxbow volume "
				 "why %s'",
				 v->name);
			return OXE_BUSY;
		}
		if (err != OXE_NOTREADY || rt_now_ns(n->options.rt) >= deadline_ns)
			break;
	}
	if (!err)
		return 0;
	(void)verify_describe(v, &c);
	why_set(why, err, "%s: %.380s", v->name, c.message);
	why->reason = c.reason;
	why_hint(why, "%s%.200s", err == OXE_NOTREADY ? "repeat the command to wait for that; " : "", c.hint);
	if (err == OXE_BUSY) /* the next request tries the repair again */
		verify_end(v);
	replicated_poke(v);
	return err;
}

static int copy_forget(struct node *n, const char *ref, const char *pool_ref, bool verifies,
		       struct node_volume *out, struct node_why *why)
{
	const struct fact_volume *f = replicated_by_ref(n, ref);
	if (!f)
		return replicated_missing(n, ref, why);
	struct uuid id = f->id, pool_id;
	const struct replicated *v;
	/* A bare name, given to the primary of a manually placed volume, means the primary's pool. */
	bool prefers_local = !f->wish.replicas && uuid_equal(&f->home_id, &n->id);
	int err = node_replica_resolve(n, &id, pool_ref, prefers_local, &pool_id, why);
	if (!err)
		err = replicated_engine_enter(n, &id, &v, why);
	if (err)
		return err;
	err = verifies ? removal_wait(v, &pool_id, why) : 0;
	if (err)
		return replicated_release(v, err);
	f = facts_volume(&n->meta->facts, &id);
	if (f->wish.replicas)
		return copy_verb_leave(n, v, placed_copy_remove(v, &pool_id, why), out, why);
	const int removal_err = replica_order_remove(v, &pool_id, 0, why);
	err = removal_err ?: replicated_get(n, &id, out, why); /* as it is at the moment of the removal */
	replica_order_finish(v, &pool_id, removal_err);
	err = replicated_release(v, err);
	return err ? err : minimum_store(n, out, why);
}

int node_copy_forget(struct node *n, const char *ref, const char *pool_ref, struct node_volume *out,
		     struct node_why *why)
{
	return copy_forget(n, ref, pool_ref, true, out, why);
}

int node_copy_forget_unverified(struct node *n, const char *ref, const char *pool_ref,
				struct node_volume *out, struct node_why *why)
{
	return copy_forget(n, ref, pool_ref, false, out, why);
}
