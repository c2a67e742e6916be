/* snapshot_cap.c: see snapshot_cap.h. */
#include "control/volume/snapshot_cap.h"

#include "base/size.h"
#include "control/context/node_impl.h"
#include "control/record/document.h"
#include "control/record/labels.h"

struct snapshot_cap snapshot_cap_of(const struct node *n, const struct uuid *volume_id)
{
	const struct js *labels = labels_of(n, volume_id);
	return (struct snapshot_cap){label_number(labels, LABEL_CAP_COUNT),
				     label_number(labels, LABEL_CAP_SIZE)};
}

int snapshot_cap_check(struct snapshot_cap cap, const char *volume_name, uint64_t count, uint64_t delta_bytes,
		       struct node_why *why)
{
	char max[SIZE_TEXT_MAX], delta[SIZE_TEXT_MAX];
	if (cap.max_count && count >= cap.max_count)
		why_set(why, OXE_NOSPC,
			"volume %s refuses new snapshots: it has %llu, and its snapshot cap is %llu",
			volume_name, (unsigned long long)count, (unsigned long long)cap.max_count);
	else if (cap.max_bytes && delta_bytes >= cap.max_bytes)
		why_set(why, OXE_NOSPC,
			"volume %s refuses new snapshots: the changes since its oldest one take %s, and its "
			"snapshot cap is %s",
			volume_name, size_format(delta_bytes, delta), size_format(cap.max_bytes, max));
	else
		return 0;
	why_hint(why,
		 "delete old ones (see 'oxbow snapshot list %s'), or raise the cap with 'oxbow snapshot cap'",
		 volume_name);
	return OXE_NOSPC;
}

struct uuid volume_space_node(const struct node *n, const struct uuid *volume_id)
{
	const struct facts *facts = node_facts(n);
	const struct fact_pool *pool;
	struct uuid found = {0};
	if (!facts)
		return found;
	const struct fact_volume *volume = facts_volume(facts, volume_id);
	if (!volume) {
		list_for_each (pool, &facts->pools, link)
			if (facts_local(facts, &pool->id, volume_id) && node_is_alive(n, &pool->node_id))
				found = pool->node_id;
		return found;
	}
	const struct fact_view *view = facts_view(facts, volume_id);
	for (uint32_t i = 0; view && i < view->count; i++) {
		pool = view->roles[i] == VIEW_MEMBER ? facts_pool(facts, &view->pools[i]) : NULL;
		const struct fact_node *node = pool ? facts_node(facts, &pool->node_id) : NULL;
		if (!node || (!uuid_equal(&node->id, &n->id) && !node_is_alive(n, &node->id)))
			continue;
		if (uuid_is_nil(&found) || uuid_equal(&node->id, &volume->home_id))
			found = node->id;
	}
	return found;
}

void volume_space_transport_set(struct node *n,
				struct js *(*get)(void *ctx, const struct uuid *node_id, const char *target),
				void *ctx)
{
	n->caps.get = get;
	n->caps.ctx = ctx;
}

static uint64_t delta_bytes_of(struct node *n, const struct volume_ref *v)
{
	char id[UUID_TEXT_LEN + 1];
	const struct pool *pool =
		v->ops->is_cluster_wide ? replicated_member_here(n, &v->id) : v->local.p->pool;
	if (pool)
		return volume_space(pool, &v->id).delta_bytes;
	const struct uuid source = volume_space_node(n, &v->id);
	if (uuid_is_nil(&source) || uuid_equal(&source, &n->id) || !n->caps.get)
		return 0;
	char *target = mem_printf("/v1/volumes/%s", uuid_format(&v->id, id));
	struct js *volume = n->caps.get(n->caps.ctx, &source, target);
	const uint64_t bytes = document_u64(volume, "snapshot_delta_bytes");
	js_free(volume);
	free(target);
	return bytes;
}

struct tally {
	const struct node *node;
	const struct uuid *id;
	const char *name;
	uint64_t count;
	bool exists;
};

static bool snapshot_tally(void *ctx, const struct node_snapshot *s)
{
	struct tally *t = ctx;
	const struct snapshot_permit *p = t->node->caps.permits;
	while (p && !uuid_equal(&p->snapshot_id, &s->info.id))
		p = p->next;
	t->count += !p; /* else its permit counts */
	t->exists = uuid_equal(&s->info.id, t->id) || strcmp(s->info.name, t->name) == 0;
	return !t->exists;
}

int snapshot_permit_take(struct node *n, const char *volume_ref, const struct uuid *id, const char *name,
			 struct snapshot_permit *permit, struct node_why *why)
{
	struct volume_ref v;
	int err = volume_resolve(n, volume_ref, &v, why);
	if (err)
		return err;
	const struct snapshot_cap cap = snapshot_cap_of(n, &v.id);
	if (!cap.max_count && !cap.max_bytes)
		return 0;
	const uint64_t delta_bytes = cap.max_bytes ? delta_bytes_of(n, &v) : 0;
	struct tally t = {.node = n, .id = id, .name = name};
	err = node_snapshot_walk(n, volume_ref, snapshot_tally, &t, why);
	if (err || t.exists)
		return err;
	for (const struct snapshot_permit *p = n->caps.permits; p; p = p->next) {
		assert(p != permit);
		t.count += uuid_equal(&p->volume_id, &v.id) && !uuid_equal(&p->snapshot_id, id);
	}
	err = snapshot_cap_check(cap, v.full_name, t.count, delta_bytes, why);
	if (err)
		return err;
	*permit = (struct snapshot_permit){n->caps.permits, v.id, *id};
	n->caps.permits = permit;
	return 0;
}

void snapshot_permit_return(struct node *n, const struct snapshot_permit *permit)
{
	struct snapshot_permit **link = &n->caps.permits;
	while (*link && *link != permit)
		link = &(*link)->next;
	if (*link)
		*link = permit->next;
}
