/*
 * salvage.c: a replicated volume that waits for replicas that never return goes on with one replica, because a person says so (V9).
 *
 * Said without accepting the loss, nothing is done but telling what it would be: what the engine knows of that replica, and no more.
 *
 * Its clients have the lost writes in their caches, so none may go on. They are cut off first, so that a crash in between leaves none:
 *
 *     hosts that reconnect by themselves    by the request's `hosts_fence`
 *     NBD and ublk clients, on any node     by the record's `replaced_wall_ns`, which their routes compare at the next engine
 *     requests that wait in this engine     it ends with the salvage
 */
#include "control/volume/replicated/replicated.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/record/pool_ref.h"

#include <inttypes.h>

static constexpr uint64_t SERVE_WAIT_NS = 15 * NS_PER_S;
static constexpr uint64_t OPEN_WAIT_NS = 5 * NS_PER_S; /* for a replica that has just not been asked yet */
static constexpr uint64_t LOOK_NS = 20 * NS_PER_MS;

/* ---- which engine, which replica ---- */

static int no_engine(struct node *n, const char *ref, struct node_why *why)
{
	const struct fact_volume *f = replicated_by_ref(n, ref);
	if (!f)
		return replicated_missing(n, ref, why);
	if (!uuid_equal(&f->home_id, &n->id))
		return replicated_elsewhere(n, f, why);
	why_set(why, OXE_NOTREADY, "%.100s is not running on its primary yet", ref);
	why_hint(why, "try again in a moment; see 'oxbow volume why %.100s'", ref);
	return OXE_NOTREADY;
}

static bool is_called(const struct node *n, const struct uuid *pool_id, const char *ref)
{
	const struct node_pool *here = pool_by_id(n, pool_id);
	return (here && strcmp(here->name, ref) == 0) || facts_pool_matches(&n->meta->facts, pool_id, ref);
}

/* Among those that the volume has: its pool may be on no record any more. */
static int copy_named(const struct node *n, const struct replicated *v, const char *ref, struct uuid *pool_id,
		      struct node_why *why)
{
	struct mirror_status s;
	unsigned count = 0;
	mirror_status(v->mirror, &s);
	for (uint32_t i = 0; i < s.copy_count; i++)
		if (is_called(n, &s.copies[i].pool_id, ref)) {
			*pool_id = s.copies[i].pool_id;
			count++;
		}
	if (count == 1)
		return 0;
	if (!s.copy_count)
		return why_set(why, OXE_NOTREADY, "the replicas of %s are not known yet", v->name);
	int err = why_set(why, count ? OXE_INVAL : OXE_NOENT,
			  count ? "%s has replicas in several pools called \"%.80s\""
				: "%s has no replica in pool \"%.80s\"",
			  v->name, ref);
	why_hint(why, "name the pool as NODE/POOL; 'oxbow replica list %s' shows the replicas", v->name);
	return err;
}

/* ---- words ---- */

static int refusal_tell(const struct replicated *v, const char *pool_ref, int err, struct node_why *why)
{
	switch (err) {
	case OXE_EXISTS:
		why_set(why, err, "%s needs no salvage: the reachable replicas have all its data", v->name);
		why_hint(why, "see 'oxbow volume why %s'", v->name);
		return err;
	case OXE_BUSY:
		why_set(why, err, "the replica in %.80s was being rebuilt, and is incomplete", pool_ref);
		why_hint(why, "choose another; 'oxbow replica list %s' shows them", v->name);
		return err;
	case OXE_NOENT:
		why_set(why, err, "the replica in %.80s is empty", pool_ref);
		why_hint(
			why,
			"choose another; if none is left, delete %s, and restore a backup or create it again",
			v->name);
		return err;
	case OXE_NOTREADY:
		why_set(why, err, "the replica in %.80s is unreachable", pool_ref);
		why_hint(why, "choose a reachable one; 'oxbow replica list %s' shows them", v->name);
		return err;
	case OXE_FENCED:
	case OXE_SHUTDOWN:
		why_failed(why, err, "cannot salvage \"%s\"", v->name);
		return OXE_NOTREADY;
	default:
		return why_failed(why, err, "cannot salvage \"%s\"", v->name);
	}
}

static int loss_tell(const struct replicated *v, const char *pool_ref, const struct mirror_loss *loss,
		     struct node_why *why)
{
	struct mirror_status s;
	mirror_status(v->mirror, &s);
	if (s.lacks_majority && loss->role == VIEW_MEMBER && !s.view_was_restored)
		why_set(why, OXE_BUSY,
			"under the majority rule, the other replicas of %s may have taken writes without the "
			"one in "
			"%.80s. Those would be lost, flushed or not. Nothing was done",
			v->name, pool_ref);
	else if (loss->is_stale)
		why_set(why, OXE_BUSY,
			"a replica of %s, or the metastore, was rolled back: every write that the replica in "
			"%.80s lacks would be lost, flushed or not. Nothing was done",
			v->name, pool_ref);
	else if (loss->role == VIEW_MEMBER)
		why_set(why, OXE_BUSY,
			"the replica in %.80s was in sync when its machine lost power: writes that were not "
			"flushed by then may be missing, in at most %" PRIu32 " regions of %" PRIu64
			" MiB. Nothing was done",
			pool_ref, loss->region_count, loss->region_bytes / MiB);
	else
		why_set(why, OXE_BUSY,
			"the replica in %.80s is out of sync: everything written to %s since it was last in "
			"sync (epoch %" PRIu64 ") would be lost, flushed or not. If several are out of sync, "
			"choose the one that went offline last. Nothing was done",
			pool_ref, v->name, loss->epoch_before);
	why_hint(why,
		 "wait for the other replicas if they can return. If they are powered off for good: oxbow "
		 "volume salvage %s --pool %.64s --accept-loss",
		 v->name, pool_ref);
	why->reason = "SalvageLosesWrites";
	return OXE_BUSY;
}

/* ---- the verb ---- */

static int loss_look(const struct replicated *v, const struct uuid *pool_id, uint64_t wait_ns,
		     struct mirror_loss *loss)
{
	struct rt *rt = v->node->options.rt;
	for (const uint64_t until_ns = rt_now_ns(rt) + wait_ns; v->mirror; fiber_sleep(LOOK_NS)) {
		int err = mirror_salvage_look(v->mirror, pool_id, loss);
		if (err != OXE_NOTREADY || rt_now_ns(rt) >= until_ns)
			return err;
		mirror_wake(v->mirror);
	}
	return OXE_SHUTDOWN;
}

static int edit_replaced(struct fact_volume *f, const void *arg, struct node_why *)
{
	const struct decisions *salvage = arg;
	f->replaced_wall_ns = u64_max(f->replaced_wall_ns + 1, salvage->replaced_wall_ns);
	if (salvage->overruled.epoch > f->overruled.epoch)
		f->overruled = salvage->overruled;
	return 0;
}

static int salvage_record(const struct replicated *v, const struct mirror_loss *loss, struct node_why *why)
{
	struct node *n = v->node;
	const struct fact_volume *f = facts_volume(&n->meta->facts, &v->id);
	const uint64_t before_ns = f ? f->replaced_wall_ns : 0;
	const struct decisions salvage = {
		.replaced_wall_ns = rt_wall_ns(n->options.rt),
		.overruled = {loss->floor_epoch, overruled_members(loss->members_hash)}};
	int err = replicated_record_edit(n, &v->id, edit_replaced, &salvage, why);
	if (err)
		return err == OXE_DIFFERS ? OXE_NOTREADY : err;
	/* Routes are told what this node has read back. */
	f = facts_volume(&n->meta->facts, &v->id);
	return f && f->replaced_wall_ns > before_ns ? 0 : node_meta_away(n, why);
}

static int salvage(const struct replicated *v, const struct salvage_request *request, struct node_why *why)
{
	const char *pool_ref = request->pool_ref;
	struct uuid pool_id;
	struct mirror_loss loss;
	int err = copy_named(v->node, v, pool_ref, &pool_id, why);
	if (err)
		return err;
	err = loss_look(v, &pool_id, request->accept_loss ? OPEN_WAIT_NS : 0, &loss);
	if (err)
		return refusal_tell(v, pool_ref, err, why);
	if (!loss.is_alone) {
		if (!request->accept_loss)
			return loss_tell(v, pool_ref, &loss, why);
		err = request->hosts_fence(request->ctx, &v->id, v->name);
		if (!err)
			err = salvage_record(v, &loss, why);
		if (err)
			return err;
		err = v->mirror ? mirror_salvage_and_stop(v->mirror, &pool_id) : OXE_SHUTDOWN;
		if (err)
			return refusal_tell(v, pool_ref, err, why);
	}
	if (!replicated_regrowth_wait(v, rt_now_ns(v->node->options.rt) + SERVE_WAIT_NS))
		replicated_regrowth_begin(v);
	return 0;
}

int node_volume_salvage(struct node *n, const char *ref, const struct salvage_request *request,
			struct node_volume *out, struct node_why *why)
{
	const struct fact_volume *f = replicated_by_ref(n, ref);
	const struct replicated *v = f ? replicated_find(n, &f->id) : nullptr;
	if (!v || !v->mirror)
		return no_engine(n, ref, why);
	struct uuid id = v->id;
	replicated_hold(v);
	int err = replicated_release(v, salvage(v, request, why));
	return err ? err : replicated_get(n, &id, out, why);
}
