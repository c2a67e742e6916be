/*
 * placeholder.h: what a pool stores for a block that no replica could read (C9). It is known by its CRC.
 *
 * A plain one has fixed bytes. Another kind carries a *candidate*: a version of the block that matches its checksum, but is not known to be the latest.
 * These bytes are on disks, so they must never change. Nothing here suspends.
 */
#ifndef OXBOW_DATA_STORE_PLACEHOLDER_H
#define OXBOW_DATA_STORE_PLACEHOLDER_H

#include "data/store/pool.h"

extern const uint8_t checksum_placeholder[POOL_BLOCK_BYTES];
bool checksum_is_placeholder(uint32_t found);

/* Turns a candidate into the placeholder that carries it. */
void placeholder_pack(uint8_t block[POOL_BLOCK_BYTES]);
bool placeholder_has_candidate(const uint8_t block[POOL_BLOCK_BYTES]);
/* The reverse, given the checksum under which it is stored. Any other checksum gives noise. */
void placeholder_unpack(uint8_t block[POOL_BLOCK_BYTES], uint32_t stored);

#endif
