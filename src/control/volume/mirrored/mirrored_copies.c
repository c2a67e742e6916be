/*
 * mirrored_copies.c: a mirrored volume is given a copy more, or gives one up. All of it is the engine's work, in the
 * background; here it is ordered. What a copy that was given up leaves in its pool is on record to be freed (node_reap.c) before the engine
 * lets go of it, and is taken off the record again before a new copy is made there.
 */
#include "control/volume/mirrored/mirrored.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/record/node_bounds.h"
#include "control/record/pool_ref.h"
#include "data/replication/mirror_lost.h"

#define ERRAND_WAIT_NS (3 * NS_PER_S)
#define REAP_WAIT_NS   (2 * NS_PER_S) /* less than a request waits for an errand */
#define REAP_POLL_NS   (10 * NS_PER_MS)
#define VERIFY_WAIT_NS (20 * NS_PER_S) /* less than clients wait for an answer */
#define VERIFY_POLL_NS (10 * NS_PER_MS)

static int copy_verb_leave(struct node *n, struct mirrored *v, int err, struct node_volume *out,
			   struct node_why *why)
{
	struct uuid id = v->id;
	mirrored_engine_leave(v, err);
	return err ? err : mirrored_get(n, &id, out, why);
}

/* The engine knows before the table does. */
static bool is_a_copy(const struct mirrored *v, const struct uuid *pool_id)
{
	struct mirror_status s = {0};
	if (v->mirror)
		mirror_status(v->mirror, &s);
	return mirrored_copy_in(&s, pool_id) != NULL;
}

/* If an add ends after it has cancelled the order and before the view has the pool, the old replica is left as an orphan. So the pool gets
 * time to carry out the order, but not much: an orphan costs only space, and the volume may need this replica. */
static int reap_await(struct mirrored *v, const struct uuid *pool_id, struct node_why *why)
{
	struct node *n = v->node;
	const uint64_t deadline_ns = rt_now_ns(n->options.rt) + REAP_WAIT_NS;
	for (; v->mirror; fiber_sleep(REAP_POLL_NS)) {
		const struct fact_pool *pool = facts_pool(&n->meta->facts, pool_id);
		if (!facts_reap(&n->meta->facts, pool_id, &v->id) || !pool || !pool_is_served(n, pool) ||
		    is_a_copy(v, pool_id) || rt_now_ns(n->options.rt) >= deadline_ns)
			return 0;
	}
	return mirrored_engine_said(why, OXE_SHUTDOWN, v->name, "add a replica to");
}

/* What a copy that was forgotten left there must not be removed under the new one. */
static int reap_cancel_once(struct node *n, const struct uuid *pool_id, const struct uuid *volume_id,
			    struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	const struct fact_reap *r = facts_reap(&n->meta->facts, pool_id, volume_id);
	if (!r)
		return 0;
	if (r->begun) {
		why_set(why, OXE_BUSY, "a removed replica is still being deleted from that pool");
		why_hint(why, "try again in a moment");
		return OXE_BUSY;
	}
	fact_reap_key(key, pool_id, volume_id);
	return node_meta_put(n, key, NULL, r->revision, "a replica", why);
}

/* The pool's node may have begun at the same moment: then that is the answer. */
static int reap_cancel(struct node *n, const struct uuid *pool_id, const struct uuid *volume_id,
		       struct node_why *why)
{
	int err = reap_cancel_once(n, pool_id, volume_id, why);
	return err == OXE_DIFFERS ? reap_cancel_once(n, pool_id, volume_id, why) : err;
}

int mirrored_copy_add(struct mirrored *v, const struct uuid *pool_id, struct node_why *why)
{
	/* An order that has begun cannot be cancelled, and waiting for it would hold up a replica elsewhere. */
	const struct fact_reap *r = facts_reap(&v->node->meta->facts, pool_id, &v->id);
	int err = r && !r->begun ? reap_await(v, pool_id, why) : 0;
	if (!err)
		err = reap_cancel(v->node, pool_id, &v->id, why);
	if (!err) {
		err = v->mirror ? mirror_copy_add(v->mirror, pool_id) : OXE_SHUTDOWN;
		err = mirrored_engine_said(why, err, v->name, "add a replica to");
		if (err == OXE_NOSPC)
			err = why_set(why, OXE_INVAL, "\"%s\" already has %u replicas, which is the limit",
				      v->name, VIEW_REPLICAS_MAX);
	}
	if (!err)
		LOG_INFO("replica.added", "replica added; rebuild started", F_UUID("volume", &v->id),
			 F_UUID("pool", pool_id));
	return err;
}

/* On record first, so that its space is freed whatever happens; while a view has it the record does nothing. Written also if it seems to be there: it
 * may just have been cancelled, or be about to. */
static int reap_promise(struct node *n, const struct uuid *pool_id, const struct uuid *volume_id,
			uint64_t epoch, struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	const struct fact_reap *r = facts_reap(&n->meta->facts, pool_id, volume_id);
	if (r && r->begun)
		return 0;
	fact_reap_key(key, pool_id, volume_id);
	const struct fact_volume *f = facts_volume(&n->meta->facts, volume_id);
	const struct reap_order order = {.epoch = epoch, .created_wall_ns = f ? f->created_wall_ns : 0};
	return node_meta_put(n, key, reap_order_encode(&order), r ? r->revision : 0, "a replica", why);
}

/* Gives the order the epoch by which the replica has left (reap_order.h). If that fails, the view's epoch stands in for it. */
static void reap_date(struct mirrored *v, const struct uuid *pool_id)
{
	struct node_why ignored;
	struct mirror_status s = {0};
	if (v->mirror)
		mirror_status(v->mirror, &s);
	if (s.epoch && !mirrored_copy_in(&s, pool_id) && facts_reap(&v->node->meta->facts, pool_id, &v->id))
		(void)reap_promise(v->node, pool_id, &v->id, s.epoch, &ignored);
}

int mirrored_copy_forget(struct mirrored *v, const struct uuid *pool_id, uint32_t members_min,
			 struct node_volume *out, struct node_why *why)
{
	struct node *n = v->node;
	struct node_why ignored;
	int err = 0;
	if (is_a_copy(v, pool_id)) {
		LOG_INFO("replica.removing", "removing a replica", F_UUID("volume", &v->id),
			 F_UUID("pool", pool_id));
		err = reap_promise(n, pool_id, &v->id, 0, why);
	}
	if (!err) {
		err = v->mirror ? mirror_copy_forget(v->mirror, pool_id, members_min) : OXE_SHUTDOWN;
		err = mirrored_engine_said(why, err, v->name, "remove a replica of");
	}
	if (err == OXE_BUSY) {
		char pool[POOL_REF_SIZE];
		if (members_min > u64_max(v->policy.min_in_sync, 1))
			why_set(why, err, "%s keeps the replica in %s until %u others are in sync", v->name,
				facts_pool_ref(&n->meta->facts, pool_id, pool), members_min);
		else if (v->policy.min_in_sync > 1)
			why_set(why, err, "%s needs the replica in %s for its minimum of %u in-sync replicas",
				v->name, facts_pool_ref(&n->meta->facts, pool_id, pool),
				v->policy.min_in_sync);
		else
			why_set(why, err, "the replica in %s is the last in-sync replica of %s",
				facts_pool_ref(&n->meta->facts, pool_id, pool), v->name);
		why_hint(why, "wait until 'oxbow replica list %s' shows another one in sync%s", v->name,
			 v->policy.min_in_sync > 1 ? ", add one, or lower --min-in-sync" : "");
		(void)reap_cancel(n, pool_id, &v->id, &ignored);
	}
	if (!err) {
		LOG_INFO("replica.removed", "replica removed; its data is being deleted",
			 F_UUID("volume", &v->id), F_UUID("pool", pool_id));
		if (out)
			err = mirrored_get(n, &v->id, out, why);
		reap_date(v, pool_id);
	}
	reaper_kick(n);
	return err;
}

static void minimum_follow(struct volume_wish *wish, const struct node_mirror_info *now)
{
	uint32_t in_sync = 0;
	for (const struct node_copy_info *c = now->copies; c < now->copies + now->copy_count; c++)
		in_sync += strcmp(c->role, "member") == 0 && strcmp(c->session, "open") == 0;
	wish_minimum_follow(wish, now->copy_count, in_sync);
}

static int edit_minimum(struct fact_volume *f, const void *now, struct node_why *why)
{
	(void)why;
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
	return mirrored_record_edit(n, &v->info.id, edit_minimum, &v->mirror, why);
}

static int copy_add_by_hand(struct node *n, const char *ref, const char *pool_ref, struct node_volume *out,
			    struct node_why *why)
{
	struct uuid pool_id;
	struct mirrored *v;
	int err = node_pool_resolve(n, pool_ref, &pool_id, why);
	if (err)
		return err;
	const struct fact_volume *f = mirrored_by_ref(n, ref);
	if (!f)
		return mirrored_missing(n, ref, why);
	if (f->wish.replicas) /* manager_copy_add is for those */
		return why_set(why, OXE_NOTREADY, "the placement policy of %s has just been changed",
			       f->name);
	if (!mirrored_has_copy(n, &f->id, &pool_id))
		err = bounds_replicas_check(&n->meta->facts, &f->home_id, &pool_id, 1, why);
	/* V23: an engine that lacks its minimum may not serve until it has this replica. */
	struct mirror_status s = {0};
	v = mirrored_find(n, &f->id);
	if (v && v->mirror)
		mirror_status(v->mirror, &s);
	if (!err && v && mirrored_lacks_only_minimum(&s))
		mirrored_hold(v);
	else if (!err)
		err = mirrored_engine_enter(n, &f->id, &v, why);
	if (!err)
		err = copy_verb_leave(n, v, mirrored_copy_add(v, &pool_id, why), out, why);
	return err ? err : minimum_store(n, out, why);
}

int node_copy_add(struct node *n, const char *ref, const char *pool_ref, struct node_volume *out,
		  struct node_why *why)
{
	if (mirrored_by_ref(n, ref))
		return copy_add_by_hand(n, ref, pool_ref, out, why);
	/* A volume of one pool becomes a mirrored one, but not for a pool that there is not. */
	struct uuid pool_id, id;
	char text[UUID_TEXT_LEN + 1];
	int err = node_pool_resolve(n, pool_ref, &pool_id, why);
	if (!err)
		err = mirrored_adopt(n, ref, &(struct volume_wish){0}, &id, why);
	return err ? err : copy_add_by_hand(n, uuid_format(&id, text), pool_ref, out, why);
}

/* ---- a user removes a replica that the manager has placed ------------------------------------------------------------ */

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
static int placed_copy_remove(struct mirrored *v, const struct uuid *pool_id, struct node_why *why)
{
	struct node *n = v->node;
	uint64_t deadline_ns = rt_now_ns(n->options.rt) + ERRAND_WAIT_NS;
	while (v->is_on_errand && rt_now_ns(n->options.rt) < node_meta_deadline_ns(n, deadline_ns))
		waitq_wait_until(&v->changed, node_meta_deadline_ns(n, deadline_ns));
	const struct fact_volume *f = facts_volume(&n->meta->facts, &v->id);
	if (v->is_on_errand || !v->mirror || !f) {
		why_set(why, OXE_BUSY, "another change to the replicas of %s is in progress", v->name);
		why_hint(why, "try again in a moment; see 'oxbow volume why %s'", v->name);
		return OXE_BUSY;
	}
	struct removal r = {
		.deed = {.wall_ns = rt_wall_ns(n->options.rt), .kind = DEED_COPY_REMOVED, .id = *pool_id}};
	mirror_status(v->mirror, &r.left);
	const struct mirror_copy_status *c = mirrored_copy_in(&r.left, pool_id);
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
	mirrored_errand_begin(v);
	int err = mirrored_copy_forget(v, pool_id, 0, NULL, why);
	r.left = (struct mirror_status){0};
	if (!err && v->mirror)
		mirror_status(v->mirror, &r.left);
	if (!err)
		err = r.left.copy_count
			      ? mirrored_record_edit(n, &v->id, edit_removed, &r, why)
			      : mirrored_engine_said(why, OXE_FENCED, v->name, "remove a replica of");
	mirrored_errand_end(v);
	return err;
}

/* If it has to give up, the scrub goes on, and its result is kept for the next request. */
static int removal_wait(struct mirrored *v, const struct uuid *pool_id, struct node_why *why)
{
	struct node *n = v->node;
	struct node_condition c = {.message = "its replicas are changing"};
	struct mirror_status s;
	const uint64_t deadline_ns = rt_now_ns(n->options.rt) + VERIFY_WAIT_NS;
	int err = OXE_NOTREADY;
	for (;; fiber_sleep(VERIFY_POLL_NS)) {
		const struct fact_volume *f = facts_volume(&n->meta->facts, &v->id);
		if (!f || !v->mirror || node_is_stopping(n))
			return mirrored_engine_said(why, OXE_FENCED, v->name, "remove a replica of");
		mirror_status(v->mirror, &s);
		const struct mirror_copy_status *leaving = mirrored_copy_in(&s, pool_id);
		if (mirror_lost_blocks(v->mirror) == LOST_BLOCKS_FOUND && leaving &&
		    leaving->role != VIEW_MEMBER && leaving->session != MIRROR_OPEN) {
			why_set(why, OXE_BUSY,
				"%s: that replica is offline, and may have blocks that the others cannot "
				"read",
				v->name);
			why_hint(why, "bring it back, or add --force to lose those blocks");
			return OXE_BUSY;
		}
		mirrored_verify_review(v, f, &s);
		err = mirrored_verify_request(v, &s, pool_id);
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
	(void)mirrored_verify_describe(v, &c);
	why_set(why, err, "%s: %.380s", v->name, c.message);
	why->reason = c.reason;
	why_hint(why, "%s%.200s", err == OXE_NOTREADY ? "repeat the command to wait for that; " : "", c.hint);
	if (err == OXE_BUSY) /* the next request tries the repair again */
		mirrored_verify_end(v);
	mirrored_poke(v);
	return err;
}

static int copy_forget(struct node *n, const char *ref, const char *pool_ref, bool verifies,
		       struct node_volume *out, struct node_why *why)
{
	const struct fact_volume *f = mirrored_by_ref(n, ref);
	if (!f)
		return mirrored_missing(n, ref, why);
	struct uuid id = f->id, pool_id;
	struct mirrored *v;
	/* A bare name, given to the primary of a manually placed volume, means the primary's pool. */
	bool prefers_local = !f->wish.replicas && uuid_equal(&f->home_id, &n->id);
	int err = node_replica_resolve(n, &id, pool_ref, prefers_local, &pool_id, why);
	if (!err)
		err = mirrored_engine_enter(n, &id, &v, why);
	if (err)
		return err;
	err = verifies ? removal_wait(v, &pool_id, why) : 0;
	if (err)
		return mirrored_engine_leave(v, err);
	f = facts_volume(&n->meta->facts, &id);
	if (f->wish.replicas)
		return copy_verb_leave(n, v, placed_copy_remove(v, &pool_id, why), out, why);
	err = mirrored_engine_leave(v, mirrored_copy_forget(v, &pool_id, 0, out, why));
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
