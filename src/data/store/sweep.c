/*
 * sweep.c: giving back what hung under a page that cannot be believed.
 *
 * When nobody reads a layer any more a job gives back all that its map names, and drops the pages that cannot be believed. What those named
 * stays marked, and nobody knows which clusters it is. So everything else in the pool is looked at:
 *
 *     the newest checkpoint --garbage_walk--> marked, and reachable from nowhere ----> free
 *
 * Writers go on meanwhile. What was reachable from nowhere in a checkpoint stays so: a cluster gets an owner when it is free, and these are
 * not. They go back as whole metadata clusters do, to be used when no superblock knows of them any more; so a crash at any moment leaves them
 * either marked, and the layer there to say that they are, or free.
 *
 * While another page cannot be believed, what is reachable from nowhere may be that one's, and stays. The layer does, too.
 */
#include "base/array.h"
#include "base/log.h"
#include "data/store/cow/cow.h"
#include "data/store/job.h"
#include "data/store/metapage.h"

struct garbage {
	struct usage_entry
		*items; /* `used`: these pages of a metadata cluster; 0: all of it, and it is none */
	size_t count, capacity;
};

static void garbage_add(void *ctx, uint32_t cluster, uint16_t pages)
{
	struct garbage *g = ctx;
	ARRAY_MAKE_SPACE(g->items, g->count, g->capacity);
	g->items[g->count++] = (struct usage_entry){.cluster = cluster, .used = pages};
}

static int give_back(struct pool *pool, const struct usage_entry *e)
{
	if (!e->used)
		return metapages_give_back(pool->metapages, e->cluster);
	if (!metapages_have_cluster(pool->metapages, e->cluster))
		return cow_garbage_free(pool, e->cluster, e->used);
	metapages_free_some(pool->metapages, e->cluster, e->used);
	return 0;
}

static int garbage_collect(struct jobs *j)
{
	struct garbage g = {0};
	jobs_step_end(j);
	int err = garbage_walk(j->pool, garbage_add, &g);
	if (!err)
		err = checkpoint_wait(
			j->pool); /* blocks are freed by records, which the older superblock would replay too */
	if (!err && !jobs_step_begin(j))
		err = OXE_SHUTDOWN;
	for (size_t i = 0; !err && i < g.count; i++)
		err = give_back(j->pool, &g.items[i]);
	if (!err)
		LOG_INFO("pool.swept", "reclaimed unused space that damaged metadata pages referred to",
			 F_UUID("pool", &j->pool->ident.id), F_U64("places", g.count));
	free(g.items);
	return err;
}

/* A layer that is removed counts nothing: nor may it for a start from the older superblock. */
static int superblocks_write(struct jobs *j)
{
	jobs_step_end(j);
	int err = checkpoint_wait(j->pool);
	return err ? err : checkpoint_wait(j->pool);
}

int sweep_resume(struct pool *pool)
{
	struct layer *l;
	list_for_each (l, catalog_layers(pool->catalog), age)
		if (layer_may_be_reaped(l) && !l->child_count && !layer_bytes(l))
			return checkpoint_wait(pool);
	return 0;
}

int sweep(struct jobs *j, uint64_t number)
{
	int err = j->swept_in_vain ? OXE_CORRUPT : garbage_collect(j);
	j->swept_in_vain = err == OXE_CORRUPT;
	struct layer *l = err ? NULL : catalog_layer(j->pool->catalog, number);
	if (!l)
		return err;
	layer_count_clusters(l, -(int64_t)l->cluster_count);
	layer_count_blocks(l, -(int64_t)l->block_count);
	catalog_layer_touch(l);
	return superblocks_write(j);
}
