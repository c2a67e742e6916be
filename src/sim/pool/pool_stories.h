/*
 * pool_stories.h: small pools of format 3 whose histories are known, as release 0.5.0 left them (tests/released/format-3/stories.xz).
 *
 * All but the last have these volumes of 64 MiB. Their sectors are those of pool_value.h, with plain numbers as tags.
 *
 *     OLDER     a snapshot of VOLUME    blocks 0 to 255 and 5,120 to 5,135 have tag 1
 *     YOUNGER   the next one            blocks 3 and 4 of its first 8 clusters have tag 2, and blocks 240 to 255 are trimmed
 *     VOLUME                            blocks 160 to 191 have tag 3
 *     REPLICA   has a system's name     blocks 0 to 63 have tag 4
 *     OTHER                             blocks 0 to 1,535 have tag 5
 */
#ifndef OXBOW_SIM_POOL_STORIES_H
#define OXBOW_SIM_POOL_STORIES_H

#include "sim/sim.h"

enum story {
	STORY_CLOSED,
	STORY_UNSUMMED, /* it never had checksums */
	/* CLONE is a replica upon OLDER. A read has found a flipped bit in block 162 of VOLUME. Then these blocks got tag 9, and a crash came:
	 *
	 *     VOLUME 161, REPLICA 1   in place, and flushed
	 *     VOLUME 160, REPLICA 0   in place; their checksums were not stored
	 *     VOLUME 300              a first write
	 *     VOLUME 7                a first write whose data never arrived */
	STORY_CRASHED,
	/* Blocks 0 to 3,071 of BIG_SNAPSHOT have tag 6, and 512 to 3,583 of BIG have tag 7. FILLER got tag 8 until a write was refused,
	 * and then lost blocks beyond 1 GiB until a page for its map was. */
	STORY_FULL,
	STORY_SPARSE,	  /* in a file; the first block of the next 100 clusters of OTHER has tag 5 too */
	STORY_CONVERTING, /* 0.5.0 was killed after its own switch to format 4, with few entries moved */
	STORY_FORGED,	  /* the original of pool_forge.c, with a table of checksums and its journal */
};

/* It stays for the rest of the process. Needs the program xz. Not from a fiber. */
const struct sim_frozen *story_disk(enum story story);

#endif
