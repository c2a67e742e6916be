/*
 * volume_io.h: reads and writes a volume that clients are kept out of (V16), local or replicated, on the node that serves it.
 *
 * A `struct volume_io` holds nothing open, so it never delays a fail-over or a deletion, and needs no closing. Instead each call checks that the
 * volume is as volume_io_open found it: the same engine or opening of its pool, and the same marker. Otherwise it is OXE_FENCED: open it again,
 * and resume from the marker. Several fibers may read and write through one at a time. All calls suspend.
 */
#ifndef OXBOW_CONTROL_VOLUME_VOLUME_IO_H
#define OXBOW_CONTROL_VOLUME_VOLUME_IO_H

#include "control/volume/volume.h"
#include "data/export/engine_incomplete.h"

struct volume_io {
	struct node *node;
	struct uuid id, pool_id; /* pool_id nil: it is replicated */
	char name[POOL_NAME_MAX + 1];
	uint64_t size_bytes, history, created_wall_ns;
	uint32_t lba_bytes;
	struct incomplete marker; /* snapshot_id nil: it has none */
	struct uuid
		entry_id; /* an entry in this node's trash that may stand for a `snapshot_id`; once it is gone, OXE_NOENT */
	bool gives_way; /* it is for restore points, so its calls first wait while point_calls_stop() is in force */
};

static inline bool volume_io_is_marked(const struct volume_io *io)
{
	return !uuid_is_nil(&io->marker.snapshot_id);
}

/* OXE_NOENT. OXE_NOTREADY: it is unavailable, or another node is its primary. */
OX_CHECKED int volume_io_open(struct node *n, const struct uuid *volume_id, struct volume_io *out,
			      struct node_why *why);

/* Takes the marker, or gives the one it has another kind and source, with nothing done yet. Changes nothing if those are the same. The caller has
 * checked that no host is attached. OXE_BUSY: a client has it open. */
OX_CHECKED int volume_io_mark(struct volume_io *io, enum incomplete_kind kind, const struct uuid *source_id,
			      struct node_why *why);
/* The same for a volume whose content is worth going back to. If this takes the marker, the marker says so in its id. */
OX_CHECKED int volume_io_mark_undoable(struct volume_io *io, enum incomplete_kind kind,
				       const struct uuid *source_id, struct node_why *why);
/* The same for a new volume. If this takes the marker, the marker's id has a hash of the source's incarnation. */
OX_CHECKED int volume_io_mark_dated(struct volume_io *io, enum incomplete_kind kind,
				    struct incarnation source, struct node_why *why);
/* Unknown if the marker was taken without a time, or for another source. Does not suspend. */
enum marker_date { MARKER_DATE_UNKNOWN, MARKER_DATE_SAME, MARKER_DATE_OTHER };
enum marker_date volume_io_date_compare(const struct volume_io *io, struct incarnation source);
/* The marker holds the whole content from before the change (V21). Neither suspends. */
bool volume_io_can_undo(const struct incomplete *marker);
void volume_io_undoable_list(struct node *n, struct id_list *volume_ids); /* of those served here */
/* Flushes, then stores in the marker that everything below done_bytes has been written. */
OX_CHECKED int volume_io_checkpoint(struct volume_io *io, uint64_t done_bytes);
/* Flushes, then deletes the marker: the volume is served again. */
OX_CHECKED int volume_io_complete(struct volume_io *io);

/* Every replica is in sync. Does not suspend. */
bool volume_io_is_in_sync(const struct volume_io *io);
/* It is replicated, this node is its primary, and it is known not to answer now. Does not suspend. */
bool volume_io_is_unavailable(struct node *n, const struct uuid *volume_id);
/* One of its pools is so full that the rest is for clients, or that io->entry_id would have to give way. Does not suspend. */
bool volume_io_would_crowd(const struct volume_io *io);

/* As in pool.h. `snapshot_id` NULL: the volume itself. */
OX_CHECKED int volume_io_read(const struct volume_io *io, const struct uuid *snapshot_id, void *data,
			      uint64_t offset_bytes, uint64_t len_bytes);
/* Reads the extents one after the other into `data`, in one visit to the volume's reactor, which costs more than a small read. */
OX_CHECKED int volume_io_gather(const struct volume_io *io, const struct uuid *snapshot_id, void *data,
				const struct vol_extent *extents, size_t count);
OX_CHECKED int volume_io_extents(const struct volume_io *io, const struct uuid *snapshot_id,
				 const struct uuid *since_id, uint64_t offset_bytes, uint64_t len_bytes,
				 struct vol_extent *extents, size_t max_extents, size_t *extent_count);
/* Where the volume may differ from io->entry_id, as extents of which only VOL_EXTENT_CHANGED counts. The range is inside both. */
OX_CHECKED int volume_io_entry_changes(const struct volume_io *io, uint64_t offset_bytes, uint64_t len_bytes,
				       struct vol_extent *extents, size_t max_extents, size_t *extent_count);
/* How much was written since that snapshot. It stops counting at enough_bytes. OXE_NOENT: that is no ancestor. */
OX_CHECKED int volume_io_changes_count(const struct volume_io *io, const struct uuid *since_id,
				       uint64_t enough_bytes, uint64_t *bytes);

/* These need a marker. */
OX_CHECKED int volume_io_write(const struct volume_io *io, const void *data, uint64_t offset_bytes,
			       uint64_t len_bytes);
OX_CHECKED int volume_io_zero(const struct volume_io *io, uint64_t offset_bytes, uint64_t len_bytes);
OX_CHECKED int volume_io_lose(const struct volume_io *io, uint64_t offset_bytes, uint64_t len_bytes);
OX_CHECKED int volume_io_flush(const struct volume_io *io);
OX_CHECKED int volume_io_grow(struct volume_io *io, uint64_t size_bytes);
/* Flushes first. */
OX_CHECKED int volume_io_snapshot(const struct volume_io *io, const char *name);
/* Discards what was written since that snapshot, which in a replicated volume must be the latest. The marker must name no source. */
OX_CHECKED int volume_io_revert(struct volume_io *io, const struct uuid *snapshot_id);

#endif
