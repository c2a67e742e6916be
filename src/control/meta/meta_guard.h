/*
 * meta_guard.h: a client of a store that may be left for another one (meta_move.h).
 *
 * Every change is made only while the store has no record META_MOVED, in one transaction with that condition: from the moment that record is there
 * nothing changes any more, whoever tries, and callers hear OXE_NOTREADY. A watch ends with OXE_COMPACTED when the record comes, so that whoever
 * follows the store looks where it went.
 *
 * Revisions that it tells are larger than the store's own by `shift`. A process that goes from one store to another gives the next client the largest one it was
 * told so far: then no revision means two things, and a compare with one of before never holds by chance.
 */
#ifndef OXBOW_CONTROL_META_META_GUARD_H
#define OXBOW_CONTROL_META_META_GUARD_H

#include "control/meta/meta.h"

#define META_MOVED "moved"

/* Takes `inner`, which is closed with it. *told is kept at the largest revision that anybody heard of, and stays the caller's. */
struct meta *meta_guard_new(struct meta *inner, uint64_t shift, uint64_t *told);
/* Its store is never left, so a compare that fails need not be followed by a read of META_MOVED. */
void meta_guard_stay(struct meta *m);
/* What is behind it. */
struct meta *meta_guard_inner(const struct meta *m);
/* Of any client; 0 if it is not a guard. */
uint64_t meta_guard_shift(const struct meta *m);

#endif
