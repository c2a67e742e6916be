/* replicas.c: what the records and an engine's status say of a volume's replicas. */
#include "control/volume/replicated/record/record.h"

#include "control/context/node_impl.h"
#include "control/record/quorum.h"

static constexpr uint64_t FULL_NS =
	5 * NS_PER_S; /* after a refused write; from then on the pool's record decides */

const struct mirror_copy_status *replica_status_in(const struct mirror_status *s, const struct uuid *pool_id)
{
	for (uint32_t i = 0; i < s->copy_count; i++) {
		if (uuid_equal(&s->copies[i].pool_id, pool_id))
			return &s->copies[i];
	}
	return nullptr;
}

bool replica_has_just_refused(const struct node *n, const struct mirror_copy_status *c)
{
	return c->role == VIEW_MEMBER && c->full_ns && rt_now_ns(n->options.rt) - c->full_ns < FULL_NS;
}

bool engine_lacks_only_minimum(const struct mirror_status *s)
{
	bool has_source = false;
	for (const struct mirror_copy_status *c = s->copies; c < s->copies + s->copy_count; c++)
		has_source |= c->role == VIEW_MEMBER && c->session == MIRROR_OPEN && !c->is_incomplete;
	return s->lacks_minimum && has_source && !s->lacks_majority && !s->view_was_restored;
}

struct mirror_policy replicated_policy(const struct node *n, const struct fact_volume *f)
{
	struct node_cluster cluster;
	const struct fact_view *view = facts_view(&n->meta->facts, &f->id);
	struct mirror_policy policy = {.has_majority_rule = view && view->has_majority_rule,
				       .min_in_sync = f->wish.min_in_sync,
				       .replicas = (uint32_t)u64_or(f->wish.replicas, f->placed_count)};
	if (node_meta_answers(n)) /* a client that is closed does not say where the metastore runs */
		policy.has_majority_rule = quorum_wants_majority(
			&n->meta->facts, node_cluster_look(n, &cluster) ? &cluster : nullptr, f);
	return policy;
}

const struct pool *replicated_member_here(const struct node *n, const struct uuid *volume_id)
{
	const struct fact_view *view = facts_view(&n->meta->facts, volume_id);
	for (uint32_t i = 0; view && i < view->count; i++) {
		const struct node_pool *p = pool_by_id(n, &view->pools[i]);
		if (p && pool_is_open(p) && view->roles[i] == VIEW_MEMBER)
			return p->pool;
	}
	return nullptr;
}

int replicated_adopted_pool_enter(struct node *n, const struct uuid *volume_id, struct node_pool **out,
				  struct node_why *why)
{
	const struct fact_view *view = facts_view(&n->meta->facts, volume_id);
	*out = view ? pool_by_id(n, &view->pools[0]) : nullptr;
	return *out ? pool_enter(*out, why) : why_set(why, OXE_NOTREADY, "its pool is not on this node");
}

size_t replicated_pools_list(const struct node *n, struct uuid **out)
{
	const struct fact_pool *pool;
	struct id_list list = {0};
	list_for_each (pool, &n->meta->facts.pools, link)
		id_push(&list, &pool->id);
	*out = list.ids;
	return list.count;
}

int replicated_engine_said(struct node_why *why, int err, const char *name, const char *what)
{
	why_failed(why, err, "cannot %s \"%s\"", what, name);
	if (err == OXE_FENCED || err == OXE_SHUTDOWN)
		why_hint(why, "this node just stopped serving it; see 'oxbow volume show %s'", name);
	return err == OXE_FENCED ? OXE_NOTREADY : err;
}
