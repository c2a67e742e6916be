/*
 * node_watch.c: what is only looked at: by metrics, by 'oxbow top'. Nothing here changes anything.
 */
#include "control/volume/volume.h"

#include "control/context/node_impl.h"

struct volume_ids {
	const struct facts *facts;
	struct id_list *list;
};

/* One that is being adopted is among the mirrored ones. */
static bool id_of_volume(void *ctx, const struct volume_info *v)
{
	struct volume_ids *ids = ctx;
	if (!facts_is_adopting(ids->facts, &v->id))
		id_push(ids->list, &v->id);
	return true;
}

int node_volume_ids(const struct node *n, const char *pool_ref, struct uuid **out, size_t *count,
		    struct node_why *why)
{
	struct id_list l = {0};
	const struct fact_volume *f;
	const struct node_pool *p, *only = NULL;
	int err = 0;
	if (*pool_ref && !(only = pool_by_ref(n, pool_ref, &err, why)))
		return err;
	list_for_each (p, &n->pools->list, link) {
		if (pool_is_open(p) && (!only || p == only))
			volume_walk(p->pool, id_of_volume, &(struct volume_ids){&n->meta->facts, &l});
	}
	list_for_each (f, &n->meta->facts.volumes, link) {
		if (!only || mirrored_has_copy(n, &f->id, &only->id))
			id_push(&l, &f->id);
	}
	*out = l.ids;
	*count = l.count;
	return 0;
}

bool node_exports_go_on(struct node *n, uint64_t *place,
			bool (*fn)(void *ctx, const char *name, const struct engine_stats *s), void *ctx)
{
	return engines_stats_go_on(n->options.engines, place, fn, ctx);
}

static bool newest_of(void *ctx, const struct node_snapshot *s)
{
	uint64_t *newest_ns = ctx;
	*newest_ns = u64_max(*newest_ns, s->info.created_wall_ns);
	return true;
}

uint64_t node_snapshot_newest_wall_ns(struct node *n, const struct uuid *volume_id)
{
	uint64_t newest_ns = 0;
	struct node_why gone;
	char text[UUID_TEXT_LEN + 1];
	int err = node_snapshot_walk(n, uuid_format(volume_id, text), newest_of, &newest_ns, &gone);
	return err ? 0 : newest_ns;
}

struct engines *node_engines(const struct node *n)
{
	return n->options.engines;
}
