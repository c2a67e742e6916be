/* volume_status.c: see volume_status.h. */
#include "control/volume/common/volume_status.h"

static bool snapshots_add(struct volume_snapshots *all, const char *name, const struct uuid *id,
			  uint64_t created_wall_ns)
{
	all->count++;
	all->newest_wall_ns = u64_max(all->newest_wall_ns, created_wall_ns);
	if (uuid_is_nil(&all->marker.snapshot_id))
		(void)incomplete_decode(name, id, &all->marker);
	return true;
}

static bool snapshot_add(void *all, const struct snapshot_info *s)
{
	return snapshots_add(all, s->name, &s->id, s->created_wall_ns);
}

static bool layer_add(void *all, const struct replica_layer *l)
{
	return snapshots_add(all, l->name, &l->id, l->created_wall_ns);
}

void volume_status_from_pool(struct volume_status *s, const struct pool *pool, bool is_replica)
{
	RT_CLAIM(pool_reactor(pool));
	if (is_replica ? volume_get_any(pool, &s->id, &s->stored) : volume_get(pool, &s->id, &s->stored))
		return;
	s->pool_id = pool_ident(pool)->id;
	s->space = volume_space(pool, &s->id);
	if (!is_replica)
		snapshot_walk(pool, &s->id, snapshot_add, &s->snapshots);
}

void volume_status_from_engine(struct volume_status *s, const struct mirror *m, const struct ways *ways)
{
	struct mirror_scrub_status scrub;
	RT_CLAIM(mirror_reactor(m));
	s->mirror = m;
	mirror_status(m, &s->engine);
	for (uint32_t i = 0; i < s->engine.copy_count; i++)
		way_status(ways, &s->engine.copies[i].pool_id, &s->id, &s->ways[i]);
	mirror_scrub_status(m, &scrub);
	s->scrub = (struct node_scrub_info){.is_running = scrub.is_running,
					    .runs_done = scrub.runs_done,
					    .done_bytes = scrub.done_bytes,
					    .todo_bytes = scrub.todo_bytes,
					    .differed_bytes = scrub.differed_bytes,
					    .repaired_bytes = scrub.repaired_bytes,
					    .lost_bytes = scrub.lost_bytes};
	s->has_lost_blocks = mirror_lost_blocks(m) == LOST_BLOCKS_FOUND;
	s->knows_snapshots = mirror_snapshots_are_known(m);
	s->snapshots = (struct volume_snapshots){0};
	mirror_snapshot_walk(m, layer_add, &s->snapshots);
}
