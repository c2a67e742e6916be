/*
 * database.h: the scene's client. It runs on a node's machine, and writes pages of generated blocks to the volume "db" through NBD.
 *
 * When that machine's process ends, it goes on at the first one that runs, and repeats its last commit. Call it from fibers of w.host.
 */
#ifndef OXBOW_TESTS_DATABASE_H
#define OXBOW_TESTS_DATABASE_H

#include "base/base.h"

#define DATABASE_PAGE_BYTES (8 * KiB)

extern struct database_counts {
	uint64_t pages;	   /* scattered ones that were committed */
	uint64_t refusals; /* commits that found no space, and were repeated */
} database;

/* Writes the whole volume once. */
void database_fill(uint64_t size_bytes);
/* Commits so many scattered pages, as fast as it can. */
void database_scatter(uint64_t pages);
/* From now on it commits ten scattered pages at a time. It does not make up for a wait. */
void database_start(uint64_t pages_per_s);
/* The longest commit since the last call, including one that still waits. */
uint64_t database_longest_wait_ns(void);
void database_stop(void);
/* Ends the program unless every page of that volume reads as it was committed. */
void database_verify(const char *volume);

#endif
