/*
 * meta_log_turn.h: when a client may try to swap the head. Pure.
 *
 * Of the swaps of one version only one succeeds, so writers that all try again at once make N² requests. Instead each loser draws a
 * place in a queue as long as the cluster is large, and moves up by one whenever the head changes. A *slot* of time without a change
 * shows that the queue is shorter than that, and all move up by a part of their distance. So a change costs about three swaps however
 * many write, and few writers wait for only a few slots.
 */
#ifndef OXBOW_CONTROL_META_META_LOG_TURN_H
#define OXBOW_CONTROL_META_META_LOG_TURN_H

#include "base/base.h"

/* Zero-filled: it may swap. */
struct log_turn {
	uint64_t distance;    /* in 1/1024 of a place; 0: it may swap */
	uint64_t slot_end_ns; /* while it waits */
	uint64_t swap_ns;     /* how long a swap takes */
	uint64_t won_ns;      /* when its last swap succeeded */
	uint32_t streak;      /* swaps that followed each other at once */
};

/* A request for the head was answered after this time. */
void log_turn_measure(struct log_turn *t, uint64_t took_ns);
/* Another write has taken this time, so the store may be fast again. Returns whether slot_end_ns has moved. */
bool log_turn_speed_up(struct log_turn *t, uint64_t took_ns, uint64_t now_ns);
void log_turn_lost(struct log_turn *t, size_t writers, uint64_t random, uint64_t now_ns);
void log_turn_won(struct log_turn *t, size_t writers, uint64_t began_ns, uint64_t now_ns);
/* Another client's swap has succeeded. */
void log_turn_passed(struct log_turn *t, uint64_t now_ns);
/* If not, ask again at slot_end_ns. */
bool log_turn_has_come(struct log_turn *t, uint64_t now_ns);

#endif
