/*
 * engine_instant.h: serves a volume while it is still being fetched from a backup (V17).
 *
 * No map says what has been fetched: the volume's own content does, sector by sector (512 bytes). It is therefore exactly as durable, and
 * as replicated, as the data.
 *
 *     the sector holds     above the fetch position            below it
 *     zeroes               absent: it reads as the backup      zeroes
 *     the tombstone        zeroes that a client wrote          the same
 *     anything else        itself                              itself
 *
 * The tombstone is 512 bytes derived from the random id of the volume's marker (data/replication/incomplete.h). A first pass fills the absent
 * sectors from the backup, a second one turns tombstones back into zeroes, and then the marker is deleted. The marker's name holds the pass
 * (INCOMPLETE_INSTANT, then INCOMPLETE_INSTANT_CLEANUP) and its position. So handles find all they need when they open the volume.
 *
 * Writes never wait for the backup. Reads of absent sectors do, and so do long zeroes and trims, which ask it where tombstones are needed.
 *
 *   which reactor     that of the engines; calls suspend unless they say otherwise
 *   bounds            per volume, at any size: 140 KiB of state, 16 MiB for clients' writes, 32 MiB for their reads, 36 MiB for the fetch
 */
#ifndef OXBOW_DATA_EXPORT_ENGINE_INSTANT_H
#define OXBOW_DATA_EXPORT_ENGINE_INSTANT_H

#include "data/export/engine.h"

/* The backup. Calls may overlap. After OXE_CORRUPT the range counts as damaged; after any other error the call is repeated later.
 * OXE_BUSY from `read` says that only this range is away, so the fetch goes on with the others. */
struct instant_source {
	void *ctx;
	int (*read)(void *ctx, void *data, uint64_t offset_bytes, uint64_t len_bytes);
	/* The first run in the range that may hold data or is damaged, in whole 4 KiB blocks. *run_bytes is 0 if there is none. */
	int (*data_find)(void *ctx, uint64_t offset_bytes, uint64_t len_bytes, uint64_t *run_offset_bytes,
			 uint64_t *run_bytes);
};

/* Opens a volume for the job that restores it. The handle passes no lease and no limit, and does not count as a client's. It is given back with
 * engine_close, which must follow soon once engine_instant_check fails. OXE_TIMEOUT: the volume is not served yet. OXE_NOENT: it has no such
 * marker. OXE_BUSY: another job has it, or it is reserved. */
OX_CHECKED int engine_instant_open(struct engines *set, const struct uuid *volume_id, uint64_t deadline_ns,
				   struct engine **out);
/* An error for which engine_is_lost holds, once the volume is no longer served here or the handle is to be given back. */
OX_CHECKED int engine_instant_check(struct engine *e);
/* Asks the job for its handle, unless clients have the volume open too, and waits a few seconds for it. For whoever deletes the volume. */
void engines_instant_release(struct engines *set, const struct uuid *volume_id);
/* Whether the first pass is still to be completed. Does not suspend. */
bool engine_instant_needs_source(const struct engine *e);
/* Clients' requests use `source`, which stays the caller's, from now on. NULL: they wait again, and this waits for their calls of the old one. */
void engine_instant_source_set(struct engine *e, const struct instant_source *source);

struct instant_fetch {
	void *ctx;
	/* Before each piece of work, of which `bytes` come from the backup. May suspend; an error ends the fetch. */
	int (*pace)(void *ctx, uint64_t bytes);
	void (*advanced)(void *ctx); /* optional; after each window, until one is away. Must not suspend */
	/* Optional; must not suspend. This range of the backup is damaged, and what clients have not written of it is now lost (vol_lose). */
	void (*damaged)(void *ctx, uint64_t offset_bytes, uint64_t len_bytes);
	uint64_t
		window_bytes; /* [8 MiB] of one read of the backup; a power of two from 64 KiB up. `pace` may change it */
	uint64_t checkpoint_ns; /* [3 s] */
	bool loses_partial_blocks; /* a block of which only some sectors are known is lost whole, instead of stopping the fetch */
	/* Set with OXE_CORRUPT and OXE_BUSY. */
	uint64_t stuck_offset_bytes;
	bool is_unreadable;
};
/* Runs both passes from the stored position and deletes the marker. After an error it can be called again. OXE_CORRUPT: everything else is fetched,
 * but a client wrote only part of the 4 KiB block at stuck_offset_bytes, and the rest of it is damaged. Only whole blocks can be lost.
 * With is_unreadable, it is the volume that cannot read that block, and the source (which helps in either pass) could not repair it.
 * OXE_BUSY: the backup's cluster at stuck_offset_bytes is away. The position stays below it, and nothing of it is lost (V17). */
OX_CHECKED int engine_instant_fetch(struct engine *e, struct instant_fetch *fetch);

struct instant_status {
	uint64_t size_bytes, done_bytes; /* how far the first pass has come */
	bool has_job;
	uint32_t waiting_count; /* clients' requests that need the backup */
	uint64_t waiting_ns;	/* of the oldest */
};
/* False: nobody has the volume open here, or it is not being restored in this way. Does not suspend. */
bool engines_instant_status(const struct engines *set, const struct uuid *volume_id,
			    struct instant_status *out);

#endif
