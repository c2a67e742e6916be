/*
 * cluster_space.c: pools that are nearly full, or full all at once, and the checker of what that may cost (V24).
 *
 * A *filler* is a local volume that leaves a few MiB of its pool. In a seed that fills its pools, every node has one, which again and again takes
 * the rest too, or gives it back. Progress holds in those seeds as in any other.
 */
#include "sim/cluster/cluster_private.h"

static const struct uuid filler_id = {{0xf1, 0x11}};

int filler_make(struct cluster_node *n, struct pool *pool)
{
	struct pool_stats stats;
	struct volume_spec spec = {.id = filler_id, .name = "filler", .size_bytes = the_run->disk_bytes};
	struct vol *vol = NULL;
	uint8_t *data = cluster_buffer(MiB);
	int err = volume_create(pool, &spec);
	if (!err)
		err = vol_open(pool, &spec.id, &vol);
	memset(data, 1, MiB);
	pool_stats(pool, &stats);
	uint64_t left_bytes = (4 + chance(the_run, 16)) * MiB;
	uint64_t room_bytes = stats.free_bytes - (stats.reserve_bytes + 2 * MiB); /* for its maps */
	for (n->filler_bytes = 0; !err && n->filler_bytes + left_bytes < room_bytes; n->filler_bytes += MiB)
		err = vol_write(vol, data, n->filler_bytes, MiB, 0);
	if (vol)
		vol_close(vol);
	free(data);
	n->has_filler = true;
	return err;
}

static void filler_delete(void *arg)
{
	struct cluster_node *n = arg;
	if (volume_delete(n->pool, &filler_id) != 0)
		n->has_filler = true;
}

void fillers_delete(struct run *r)
{
	for (struct cluster_node *n = r->cluster.nodes; n < r->cluster.nodes + CLUSTER_NODES; n++) {
		if (!n->has_filler || !n->is_up || !n->pool)
			continue;
		n->has_filler = false;
		fiber_spawn(sim_node_rt(n->machine), "filler-delete", filler_delete, n);
	}
}

/* Each pool is left with another number of clusters, so they refuse different parts of what follows. */
static void filler_grow(void *arg)
{
	const struct cluster_node *n = arg;
	const uint64_t end_bytes = the_run->disk_bytes;
	struct vol *vol;
	if (vol_open(n->pool, &filler_id, &vol) != 0)
		return;
	uint8_t *data = memset(cluster_buffer(MiB), 1, MiB);
	uint64_t at = n->filler_bytes;
	for (uint64_t step_bytes = MiB; step_bytes >= POOL_CLUSTER_BYTES; step_bytes /= 16)
		while (at + step_bytes <= end_bytes && vol_write(vol, data, at, step_bytes, 0) == 0)
			at += step_bytes;
	const uint64_t left_bytes = chance(the_run, 2) * chance(the_run, 8) * POOL_CLUSTER_BYTES;
	(void)!vol_trim(vol, at - left_bytes, left_bytes);
	free(data);
	vol_close(vol);
}

static void filler_shrink(void *arg)
{
	const struct cluster_node *n = arg;
	struct vol *vol;
	if (vol_open(n->pool, &filler_id, &vol) != 0)
		return;
	(void)!vol_trim(vol, n->filler_bytes, the_run->disk_bytes - n->filler_bytes);
	vol_close(vol);
}

void fillers_act(struct run *r)
{
	const bool grows = chance(r, 3) > 0;
	LOG_INFO("world.space", grows ? "all pools fill up" : "all pools have space again");
	for (struct cluster_node *n = r->cluster.nodes; n < r->cluster.nodes + CLUSTER_NODES; n++)
		if (n->has_filler && n->is_up && n->pool)
			fiber_spawn(sim_node_rt(n->machine), "filler", grows ? filler_grow : filler_shrink,
				    n);
}

void space_failure_check(struct run *r, struct cluster_volume *v, const struct log_event *event)
{
	const struct log_field *pool = &event->fields[1], *error = &event->fields[3];
	assert(strcmp(pool->key, "pool") == 0 && strcmp(error->key, "error") == 0);
	if (!r->fills || error->err != OXE_NOSPC)
		return;
	for (const struct cluster_node *n = r->cluster.nodes; n < r->cluster.nodes + CLUSTER_NODES; n++)
		if (uuid_equal(&n->pool_id, pool->uuid) && is_member(v, n) && n->pool &&
		    v->has_all[n->index]) /* else it may lack cached writes */
			cluster_fail(&r->cluster,
				     "V24: volume %u loses its replica on node %u to a full pool", v->index,
				     n->index);
}
