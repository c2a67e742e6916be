/* mirror_lost.h: whether a volume has blocks that no in-sync replica can read. Any other replica may then hold the only good copy (V20). */
#ifndef OXBOW_DATA_MIRROR_MIRROR_LOST_H
#define OXBOW_DATA_MIRROR_MIRROR_LOST_H

#include "data/replication/mirror.h"

/* FOUND by a read, a resync, a rebuild or a scrub, until a whole scrub that began later finds NONE. */
enum lost_blocks { LOST_BLOCKS_UNKNOWN, LOST_BLOCKS_FOUND, LOST_BLOCKS_NONE };

/* Neither suspends. The engine stores nothing: its owner passes on what an earlier engine found. */
enum lost_blocks mirror_lost_blocks(const struct mirror *m);
void mirror_lost_blocks_note(struct mirror *m);

/* Unflushed writes are lost, and no flush has failed for that yet (V11). Does not suspend. */
bool mirror_owes_flush_error(const struct mirror *m);

#endif
