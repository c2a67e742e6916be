/*
 * point_snapshot.h: the hidden snapshots between which a volume's restore points are listed and read.
 *
 * Replicas keep and rebuild them like any snapshot, but only these calls see them (data/store/point_layer.h). A revert deletes those that it
 * passes, and a pool that is low all. Set `gives_way` in a volume_io that is used for points. Errors are as in volume_io.h. Calls suspend
 * unless they say otherwise.
 */
#ifndef OXBOW_CONTROL_VOLUME_POINT_SNAPSHOT_H
#define OXBOW_CONTROL_VOLUME_POINT_SNAPSHOT_H

#include "control/volume/volume_io.h"
#include "data/store/point_layer.h"

/* May it have any? OXE_NOSPC: one of its pools is low (P5); with `was_low` it needs more free space. Does not suspend. */
OX_CHECKED int point_volume_check(const struct volume_io *io, bool was_low, struct node_why *why);
/* Is the engine with that volume_io.history still the volume's, by the table of facts? Another begins by storing its own view (V3). So after
 * node_facts_are_current(), this shows without any replica that no other node has written before that. Does not suspend. */
bool point_volume_is_own(const struct node *n, const struct uuid *volume_id, uint64_t history);
/* The volumes served here that have some; with `only_low`, in a pool that is low. Does not suspend. */
void point_volumes_list(struct node *n, bool only_low, struct id_list *volume_ids);
/* Deletes all of the volume's. */
OX_CHECKED int point_snapshots_drop(struct node *n, const struct uuid *volume_id, struct node_why *why);

OX_CHECKED int point_snapshot_take(const struct volume_io *io);
/* For a member of a group, whose snapshots are named after the time that they share. */
OX_CHECKED int point_snapshot_take_as(const struct volume_io *io, const struct uuid *id, const char *name);
#define POINT_NUMBER_RANDOM (1ull << 63)
/* That time; 0: the snapshot is no group's. Does not suspend. */
static inline uint64_t point_snapshot_group_ms(const char *name)
{
	const uint64_t number =
		point_snapshot_name_is(name) ? strtoull(name + strlen(POINT_SNAPSHOT_PREFIX), NULL, 16) : 0;
	return number & POINT_NUMBER_RANDOM ? 0 : number;
}
/* The time of a snapshot's point. It is rounded up, so that a point has nothing that was written after its time. */
static inline uint64_t point_wall_ms(uint64_t created_wall_ns)
{
	return created_wall_ns / NS_PER_MS + 1;
}
OX_CHECKED int point_snapshot_delete(const struct volume_io *io, const struct uuid *snapshot_id);
/* All of the volume's snapshots, hidden or not, oldest first. `fn` may not suspend. */
OX_CHECKED int point_snapshots_walk(const struct volume_io *io,
				    bool (*fn)(void *ctx, const struct node_snapshot *s), void *ctx,
				    struct node_why *why);
/* Has the volume been written since? OXE_NOENT: it does not descend from that snapshot. To ask wakes all replicas, so the caller keeps *memo,
 * and none is asked until a client has changed something. With 0 they are, which also shows that this node is still the primary. */
OX_CHECKED int point_snapshot_is_behind(const struct volume_io *io, const struct uuid *snapshot_id,
					uint64_t *memo, bool *is_behind);
/* Only the extents of a snapshot (NULL: the volume) that may differ from `since_id`, from offset_bytes up to *next_bytes, which advances. */
OX_CHECKED int point_snapshot_changes(const struct volume_io *io, const struct uuid *snapshot_id,
				      const struct uuid *since_id, uint64_t offset_bytes, uint64_t end_bytes,
				      struct vol_extent *extents, size_t max, size_t *count,
				      uint64_t *next_bytes);

#endif
