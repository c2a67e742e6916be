/*
 * discard.h: space that became free goes back to the device: to the file system under a sparse file, to the flash of an SSD.
 *
 *     free, usable ---- discard_add: to be discarded ---- held (nobody is given it) ---- discarded ----> free, usable
 *                            |
 *                            '-- given out meanwhile: nothing is done, it is in use
 *
 * It is advice, in the background and seldom in a hurry: freed space rests a while, so that what is used again at once is never
 * discarded and neighbours come together, and longer while clients allocate and free; one request is under way at a time, and the
 * device is left alone for nine times as long as it took. Nothing of it is durable or needs to be: nobody assumes anything of a free cluster's content (S1), and S4 has
 * passed before a cluster comes here. What had not been discarded at a crash is not, unless it is freed once more by the replay,
 * or a file system runs out of space (discard_reclaim).
 */
#ifndef OXBOW_DATA_STORE_DISCARD_H
#define OXBOW_DATA_STORE_DISCARD_H

#include "data/store/store.h"

struct discard;

struct discard *discard_new(struct pool *pool);
void discard_free(struct discard *d);
void discard_start(struct discard *d);
void discard_stop(struct discard *d); /* waits for the request under way. Suspends. */
void discard_fail(struct discard *d); /* the pool has failed */
/* The cluster became usable. Costs a bit. Does not suspend. */
void discard_add(struct discard *d, uint32_t cluster);
/* A cluster went into quarantine: have it come out, though nobody needs it. Does not suspend. */
void discard_expect(struct discard *d);
/* S11: the trash gives up space that a file system lacks. No rest until that is back there. Neither suspends. */
void discard_hurry(struct discard *d);
bool discard_is_hurrying(const struct discard *d);
uint64_t discard_hurry_count(const struct discard *d); /* changes with each call that asks for a hurry */
bool discard_is_working(const struct discard *d);      /* Does what is freed go back to the device? */
/* Hurries for a writer that the file system has no space for. If that frees none, other free clusters are discarded too, until it does: the
 * file may hold them since a crash or an fallocate. False: this pool discards nothing. Does not suspend. */
bool discard_reclaim(struct discard *d);
/* Has that been through all clusters, so that the file holds no free ones but the backlog? */
bool discard_has_swept(const struct discard *d);
/* At most so much has been freed and is still to be discarded. 0 after a hurry, unless more was freed. */
uint64_t discard_backlog_bytes(const struct discard *d);
/* For the backlog: discard_add will follow for one more cluster. */
void discard_count_quarantined(struct discard *d);
uint64_t discard_bytes(const struct discard *d); /* so far */

#endif
