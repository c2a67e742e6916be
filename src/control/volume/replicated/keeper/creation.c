/* creation.c: makes the replicas of a volume that is on record as being created: empty, cloned from a snapshot, or taken from the trash. */
#include "control/volume/replicated/keeper/private.h"

#include "base/log.h"
#include "control/context/node_impl.h"

#include <stdio.h>

static constexpr uint32_t ORIGIN_TRIES =
	2; /* before a snapshot that no replica's pool has is believed to be gone */
static constexpr uint32_t MEMBER_TRIES = 5; /* before a replica that does not answer is left to the engine */

/* "fast", or "slow on node b". */
static const char *pool_call(const struct node *n, const struct uuid *pool_id, char *text, size_t size_bytes)
{
	char id[UUID_TEXT_LEN + 1];
	const struct node_pool *here = pool_by_id(n, pool_id);
	const struct fact_pool *p = facts_pool(&n->meta->facts, pool_id);
	const struct fact_node *node = p ? facts_node(&n->meta->facts, &p->node_id) : nullptr;
	if (here)
		snprintf(text, size_bytes, "%s", here->name);
	else if (p && !uuid_equal(&p->node_id, &n->id))
		snprintf(text, size_bytes, "%s on node %s", p->name, node ? node->name : "unknown");
	else
		snprintf(text, size_bytes, "%s", p ? p->name : uuid_format(pool_id, id));
	return text;
}

static bool will_never_be_made(int err)
{
	return err == OXE_NOENT || err == OXE_UNSUPPORTED || err == OXE_INVAL || err == OXE_CORRUPT;
}

/* The replicas that are not in `made`, by bit, are offline from the beginning. The engine makes them, however long that takes. */
static int engine_leave_rest(const struct replicated *v, struct view *view, uint64_t revision, uint32_t made)
{
	struct view_store *views = &v->node->meta->views.store;
	for (uint32_t i = 0; i < view->replica_count; i++)
		if (!(made >> i & 1))
			view_replica_unknown(&view->replicas[i]);
	return views->swap(views, view, revision, &revision);
}

/* The origin's replicas can move away, or be removed, before the clone's are made. The clone was never served and its creation was never
 * acknowledged, so nothing is lost by deleting it; left as it is, it would keep its name and block the deletion of its origin. */
static int clone_abandon(const struct replicated *v, const struct fact_volume *f)
{
	if (!replicated_record_cancel(v->node, &v->id))
		return OXE_NOENT;
	LOG_WARN("volume.clone_failed",
		 uuid_is_nil(&f->undeleted_from)
			 ? "The clone was cancelled: its source snapshot is no longer in the pools chosen "
			   "for it."
			 : "The volume was not undeleted: it has left the trash meanwhile.",
		 F_UUID("volume", &v->id), F_STR("volume_name", v->name),
		 F_UUID("origin", &f->origin_volume_id), F_UUID("snapshot", &f->origin_layer_id));
	return OXE_DIFFERS;
}

/* 0, or why not yet: *failed is then one replica's index. */
static int clones_make(const struct replicated *v, const struct fact_volume *f, struct view *view,
		       uint64_t revision, uint32_t *failed)
{
	uint32_t made = 0, members = 0, without_origin = 0;
	int err = 0, worst = 0;
	for (uint32_t i = 0; i < view->replica_count; i++) {
		if (view->replicas[i].role != VIEW_MEMBER)
			continue;
		members |= 1u << i;
		err = replica_make(v, f, &view->replicas[i].pool_id);
		made |= (uint32_t)!err << i;
		without_origin |= (uint32_t)(err == OXE_NOENT) << i;
		*failed = err ? i : *failed;
		worst = err && (!worst || !will_never_be_made(err)) ? err : worst;
	}
	if (made == members)
		return 0;
	if (without_origin == members && v->failures >= ORIGIN_TRIES)
		return clone_abandon(v, f);
	if (!made || (!will_never_be_made(worst) && v->failures < MEMBER_TRIES))
		return worst;
	return engine_leave_rest(v, view, revision, made);
}

static int replicas_make(const struct replicated *v, const struct fact_volume *f, struct view *view,
			 uint64_t revision, uint32_t *failed)
{
	uint32_t made = 0;
	int last_err = 0;
	for (uint32_t i = 0; i < view->replica_count; i++) {
		if (view->replicas[i].role != VIEW_MEMBER)
			continue;
		int err = replica_make(v, f, &view->replicas[i].pool_id);
		if (!err) {
			made |= 1u << i;
			continue;
		}
		*failed = i;
		last_err = err;
		if (!keeper_of(v)->may_start_degraded || err == OXE_FENCED)
			return err;
	}
	const bool has_minimum = (uint32_t)__builtin_popcount(made) >= u64_max(f->wish.min_in_sync, 1);
	return last_err && has_minimum ? engine_leave_rest(v, view, revision, made) : last_err;
}

static int replicas_make_or_tell(const struct replicated *v, const struct fact_volume *f, struct view *view,
				 uint64_t revision)
{
	char pool[POOL_NAME_MAX + NODE_NAME_SIZE + 16], hint[POOL_NAME_MAX + 80];
	uint32_t failed = 0;
	int err = uuid_is_nil(&f->origin_layer_id) && uuid_is_nil(&f->undeleted_from)
			  ? replicas_make(v, f, view, revision, &failed)
			  : clones_make(v, f, view, revision, &failed);
	snprintf(hint, sizeof(hint), "Oxbow keeps retrying; to cancel, run 'oxbow volume delete %s'",
		 f->name);
	if (!err || err == OXE_DIFFERS)
		return err;
	const struct fact_pool *p = facts_pool(&v->node->meta->facts, &view->replicas[failed].pool_id);
	const struct fact_node *node = p ? facts_node(&v->node->meta->facts, &p->node_id) : nullptr;
	keeper_condition(
		keeper_of(v), "CopyNotMade", hint, "cannot create a replica in pool %s: %s",
		pool_call(v->node, &view->replicas[failed].pool_id, pool, sizeof(pool)),
		p && p->is_stalled ? "its disk completes no requests"
		: node && node_lacks_address(v->node, node)
			? "other nodes cannot reach its address; start its oxbowd with --advertise IP"
			: err_text(err));
	return err;
}

/* A view above the first is an engine's: the replicas were all made then. An undeleted volume goes on from its old epoch. */
void creation_step(struct volume_keeper *k, const struct fact_volume *known)
{
	const struct replicated *v = &k->v;
	struct fact_volume f = *known; /* the table may change while we wait */
	struct view *view = mem_zalloc(sizeof(*view));
	struct view_store *views = &v->node->meta->views.store;
	struct node_why why;
	uint64_t revision;
	int err = views->get(views, &v->id, view, &revision);
	if (!err &&
	    (uuid_is_nil(&f.undeleted_from) ? view->epoch <= CREATE_EPOCH : uuid_is_nil(&view->engine_id)))
		err = replicas_make_or_tell(v, &f, view, revision);
	if (err == OXE_FENCED) /* V14: an engine has had them, and the metastore went back to before that */
		err = 0;
	f.state = FACT_LIVE;
	if (!err)
		err = node_volume_record_swap(v->node, &f, &why);
	if (!err) {
		keeper_went_well(k);
		LOG_INFO("volume.replicas_made", "the volume's creation is complete",
			 F_UUID("volume", &v->id), F_STR("volume_name", f.name),
			 F_U64("copies", view->replica_count));
	} else if (err != OXE_DIFFERS) {
		keeper_retry_later(k);
	}
	free(view);
}
