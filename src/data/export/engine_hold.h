/*
 * engine_hold.h: holds back the writes of one volume for a moment, so that several volumes can be snapshotted at one instant (V15).
 *
 *     new --> start --> (the snapshot is taken) --> is_intact? --> free
 *
 * From the start on, writes, zeroes and trims that arrive wait until the hold is ended or freed, or ENGINE_HOLD_NS have passed. Reads, flushes
 * and writes that arrived earlier go on. A write never waits for a hold that started after it arrived, so no write waits longer than
 * ENGINE_HOLD_NS, however many holds overlap.
 *
 *   which reactor     that of the engines; only engine_hold_new suspends
 */
#ifndef OXBOW_DATA_EXPORT_ENGINE_HOLD_H
#define OXBOW_DATA_EXPORT_ENGINE_HOLD_H

#include "data/export/engine.h"

#define ENGINE_HOLD_NS (3 * NS_PER_S)

struct engine_hold;

/* Ties a hold to what serves the volume now, and waits for a replicated volume to be served. Holds nothing yet. OXE_NOENT, and the errors of
 * engine_wait. */
OX_CHECKED int engine_hold_new(struct engines *set, const struct uuid *volume_id, uint64_t deadline_ns,
			       struct engine_hold **out);
/* At most once. */
void engine_hold_start(struct engine_hold *h);
/* It was started, no write that arrived since has passed, and the volume has not left this node or its pool. A hold that has run out stays
 * intact until a write comes. */
bool engine_hold_is_intact(const struct engine_hold *h);
/* Lets writes pass. The hold is not intact afterwards. */
void engine_hold_end(struct engine_hold *h);
/* Ends it too. NULL is harmless. */
void engine_hold_free(struct engine_hold *h);

#endif
