/* usage.c: see usage.h. */
#include "control/volume/replicated/parts/usage.h"

#include "control/context/node_impl.h"

static constexpr uint64_t USED_PARTS = 8;	    /* usage is recorded when it has changed by this part, */
static constexpr uint64_t USED_MIN_BYTES = 8 * MiB; /* and by at least this much, */
static constexpr uint64_t POOL_PARTS = 64;	    /* or this part of a small pool */
static constexpr uint64_t RETRY_NS = NS_PER_S;

struct usage {
	uint64_t retry_ns;
};

struct usage *usage_new()
{
	return mem_zalloc(sizeof(struct usage));
}

uint64_t usage_retry_ns(const struct replicated *v)
{
	return v->usage->retry_ns;
}

struct use {
	uint64_t used_bytes, step_bytes;
	struct uuid full_pool_id;
	bool has_local_client;
};

/* A local client is recorded only where rebalancing would otherwise take the local replica away. */
static bool local_client_matters(const struct fact_volume *f)
{
	return f->wish.replicas && f->wish.locality == LOCALITY_NONE;
}

bool usage_client_is_behind(const struct replicated *v, bool has_near_client)
{
	const struct fact_volume *f = facts_volume(&v->node->meta->facts, &v->id);
	if (!f || !has_near_client)
		return f && f->has_local_client;
	/* The recorded usage stands in for the replica's own, which usage_of has to fetch from its pool. */
	return !f->has_local_client && local_client_matters(f) && f->used_bytes &&
	       replicated_member_here(v->node, &v->id);
}

static struct use usage_of(const struct replicated *v, const struct fact_volume *f,
			   const struct mirror_status *s)
{
	const struct node *n = v->node;
	struct use u = {.used_bytes = f->used_bytes, .step_bytes = USED_MIN_BYTES};
	bool is_whole = true;
	for (const struct mirror_copy_status *c = s->copies; c < s->copies + s->copy_count; c++) {
		is_whole &= c->role == VIEW_MEMBER;
		if (c->role != VIEW_MEMBER || !c->full_ns)
			continue;
		const struct fact_pool *p = facts_pool(&n->meta->facts, &c->pool_id);
		/* When one pool has been relieved, the next that refused takes its place. */
		bool is_full =
			replica_has_just_refused(n, c) || (p && p->is_full && !uuid_is_nil(&f->full_pool_id));
		/* One that is no longer placed is being replaced already. */
		if (is_full && (uuid_is_nil(&u.full_pool_id) || !fact_is_placed(f, &u.full_pool_id)))
			u.full_pool_id = c->pool_id;
	}
	struct volume_info info;
	const struct pool *pool = replicated_member_here(n, &v->id);
	if (!pool || volume_get_any(pool, &v->id, &info) != 0)
		return u;
	const struct fact_pool *own = facts_pool(&n->meta->facts, &pool_ident(pool)->id);
	if (own && own->size_bytes >= POOL_PARTS)
		u.step_bytes = u64_min(USED_MIN_BYTES, own->size_bytes / POOL_PARTS);
	/* During a recovery, the head may repeat what the layers below it hold, and those can be merged. */
	u.used_bytes = is_whole ? info.own_bytes : u64_max(info.head_bytes, info.own_bytes - info.head_bytes);
	u.has_local_client = local_client_matters(f) && u.used_bytes >= u.step_bytes &&
			     engines_has_near_client(n->options.engines, &v->id);
	return u;
}

static int edit_usage(struct fact_volume *f, const void *arg, struct node_why *)
{
	const struct use *u = arg;
	f->used_bytes = u->used_bytes;
	f->full_pool_id = u->full_pool_id;
	f->has_local_client = u->has_local_client;
	return 0;
}

enum stored usage_record(const struct replicated *v, const struct fact_volume *f,
			 const struct mirror_status *s)
{
	struct node *n = v->node;
	struct node_why why;
	if (s->waits || !node_meta_answers(n) || rt_now_ns(n->options.rt) < v->usage->retry_ns)
		return STORED_NO_NEED;
	struct use u = usage_of(v, f, s);
	uint64_t change_bytes = u64_max(u.used_bytes, f->used_bytes) - u64_min(u.used_bytes, f->used_bytes);
	if (change_bytes < u64_max(f->used_bytes / USED_PARTS, u.step_bytes) &&
	    uuid_equal(&u.full_pool_id, &f->full_pool_id) && u.has_local_client == f->has_local_client)
		return STORED_NO_NEED;
	if (replicated_record_edit(n, &v->id, edit_usage, &u, &why) == 0)
		return STORED;
	v->usage->retry_ns = rt_now_ns(n->options.rt) + RETRY_NS;
	return STORED_IN_VAIN;
}
