/*
 * engine_waits.h: for how long a volume's clients have been waiting, whatever they wait for (the Candour invariant).
 *
 * The time that a rate limit or a group snapshot holds a request back is intended, and does not count.
 */
#ifndef OXBOW_DATA_EXPORT_ENGINE_WAITS_H
#define OXBOW_DATA_EXPORT_ENGINE_WAITS_H

#include "base/uuid.h"

struct engines;

/* The longest wait that is still going on, of the volume and its snapshots; 0: nobody waits. A client's requests that take seconds each
 * and follow each other count as one wait, because more are queued behind them. So do the time that it waited for the volume's pool to connect,
 * and its first request. Does not suspend. */
uint64_t engines_waited_ns(const struct engines *set, const struct uuid *volume_id);

#endif
