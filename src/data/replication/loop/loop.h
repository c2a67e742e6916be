/*
 * loop.h: an engine's life: gather the facts, ask the plan (plan/mirror_plan.h), take the step, and again. mirror.h has the calls.
 *
 *     fiber              does                                              part
 *     mirror-life        this loop. Only it holds the gate                 loop
 *     mirror-copy        opens and pings one replica                       membership
 *     mirror-intents     clears idle regions, and cuts the lists           changes
 *     mirror-settle      the resync                                        resync
 *     mirror-janitor     merges layers that nobody needs                   rebuild
 *     mirror-tell        gives the replicas the volume's records           marks
 *
 * Others run for as long as their job: a mark, a copier, a scrub, or a set that is recorded in the background.
 *
 * Three rules prevent crash loops. Nothing is done while a swap is in doubt. Work that must precede the next
 * write is named in the set and is idempotent, so any successor finishes it. And a failed rebuild backs off.
 *
 * Invariants: the plan answers from the facts alone, so a step that fails or is interrupted leaves nothing that has to be
 * remembered. A step that fails backs off. mirror_check (check.c) has the invariants that hold between any two fibers.
 */
#ifndef OXBOW_DATA_REPLICATION_LOOP_H
#define OXBOW_DATA_REPLICATION_LOOP_H

#include "data/replication/membership/membership.h"

/* Asserts what must hold whenever no fiber of the engine runs. The simulator calls it after every step. */
void mirror_check(const struct mirror *m);

#endif
