/*
 * engine_incomplete.h: keeps clients out of a volume that has a marker (data/replication/incomplete.h, V16).
 *
 * engine_open, engine_open_volume, engine_open_id and engine_wait answer OXE_BUSY for such a volume and for the marker. Its other snapshots are
 * served, and so is a volume under an instant restore (engine_instant.h). Nothing here suspends.
 */
#ifndef OXBOW_DATA_EXPORT_ENGINE_INCOMPLETE_H
#define OXBOW_DATA_EXPORT_ENGINE_INCOMPLETE_H

#include "data/export/engine.h"
#include "data/replication/incomplete.h"

/* False: it has no marker, is not served here, or is replicated and has not served yet. */
bool engines_incomplete_get(struct engines *set, const struct uuid *volume_id, struct incomplete *out);

/* Keeps clients out while a marker is being made or removed. The caller owns the memory. */
struct engine_reservation {
	struct list link;
	struct uuid volume_id;
};
void engines_reserve(struct engines *set, const struct uuid *volume_id, struct engine_reservation *r);
void engines_unreserve(struct engine_reservation *r);
bool engines_is_reserved(const struct engines *set, const struct uuid *volume_id);

#endif
