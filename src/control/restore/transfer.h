/*
 * transfer.h: a volume's content, copied in or out by a client of the API (`oxbow volume import` and `export`).
 *
 * An import is a volume with a marker (V16), which is served once the client commits it. Each write is durable when it returns, so no node
 * keeps any state for it. An export is a job that holds a temporary snapshot for as long as its client keeps reporting progress.
 *
 *   which reactor     the node's; calls suspend and need a big stack
 *   errors            OXE_NOTREADY with why->elsewhere_id: call it on the volume's primary
 */
#ifndef OXBOW_CONTROL_RESTORE_TRANSFER_H
#define OXBOW_CONTROL_RESTORE_TRANSFER_H

#include "control/restore/restore.h"

#define TRANSFER_PIECE_MAX_BYTES MiB
#define EXPORT_IDLE_S		 15u /* without a report, after which an export is given up */

enum import_state { IMPORT_CREATED, IMPORT_UNFINISHED, IMPORT_FINISHED };

/* A repeat with the same id changes nothing, except that with `restarts` it empties the volume of an unfinished import. OXE_EXISTS. */
OX_CHECKED int import_begin(struct restores *r, const struct restore_volume *volume, bool restarts,
			    enum import_state *state, struct node_why *why);
/* Whole 4 KiB blocks; zeroes take no space. OXE_BUSY: the volume is not being imported. */
OX_CHECKED int import_write(struct restores *r, const struct uuid *volume_id, const void *data,
			    uint64_t offset_bytes, uint64_t len_bytes, struct node_why *why);
/* 0 also if the volume is complete already, unless that was with another `image_hash` (OXE_EXISTS). A hash of 0 is not known. */
OX_CHECKED int import_commit(struct restores *r, const struct uuid *volume_id, uint32_t image_hash,
			     struct node_why *why);
/* Deletes the volume, unless it is complete (OXE_BUSY). */
OX_CHECKED int import_abort(struct restores *r, const struct uuid *volume_id, struct node_why *why);

/* Submits the job `id`, and waits until it has taken its snapshot. Repeating it is harmless. */
OX_CHECKED int export_begin(struct restores *r, const struct uuid *id, const char *volume_ref,
			    struct node_snapshot *out, struct node_why *why);
/* These two work on any node. OXE_NOENT; the report is OXE_BUSY once the job has ended. */
OX_CHECKED int export_report(struct restores *r, const struct uuid *id, uint64_t done_bytes,
			     uint64_t total_bytes, struct node_why *why);
/* Waits a few seconds for the snapshot's deletion. */
OX_CHECKED int export_end(struct restores *r, const struct uuid *id, struct node_why *why);

/* Of any snapshot; whole 4 KiB blocks. */
OX_CHECKED int export_read(struct restores *r, const char *snapshot_ref, void *data, uint64_t offset_bytes,
			   uint64_t len_bytes, struct node_why *why);

#endif
