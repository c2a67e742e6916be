/*
 * bet.h: something that pays only when it nearly always comes off, where nobody can tell beforehand. So it is tried, and remembered:
 *
 *     won     try again next time
 *     lost    after BET_WINS in a row: forgiven once. Else the next 1, 3, 7 ... BET_SKIP_MAX chances are passed over
 *
 * Where it never comes off it is tried once in BET_SKIP_MAX chances. Zero-fill is a bet that was never tried. Pure: no clock, no I/O.
 */
#ifndef OXBOW_BASE_BET_H
#define OXBOW_BASE_BET_H

#include "base/base.h"

#define BET_SKIP_MAX 255u
#define BET_WINS     8u

struct bet {
	uint32_t skip;	  /* chances still to be passed over */
	uint32_t backoff; /* how many it was the last time it was lost */
	uint32_t wins;	  /* in a row */
};

/* A chance: try? */
static inline bool bet_wanted(struct bet *b)
{
	if (b->skip == 0)
		return true;
	b->skip--;
	return false;
}

/* After trying. */
static inline void bet_learn(struct bet *b, bool is_won)
{
	if (is_won) {
		b->wins++;
	} else if (b->wins >= BET_WINS) {
		b->wins = b->backoff = 0;
	} else {
		b->wins = 0;
		b->backoff = (uint32_t)u64_min(2 * b->backoff + 1, BET_SKIP_MAX);
		b->skip = b->backoff;
	}
}

#endif
