/*
 * pool_forge.h: a pool whose metadata lies, with every checksum right (S9).
 *
 * A bit that flips in memory before a page is sealed does this, as does a bug of ours, or whoever made the disk that is imported. No checksum
 * helps, and each page by itself may be sane: they contradict each other. What such a pool reads nobody can promise. But every call on it ends, with an
 * answer: an assert would take all other pools of the daemon along, at each start, for ever.
 *
 * The original has something of every kind in its checkpoint, and a record of nearly every type in its journal. A *field* is a 32-bit word of that
 * metadata which says something, or is next to one that does. Not from a fiber: each call runs simulations of its own.
 */
#ifndef OXBOW_SIM_POOL_FORGE_H
#define OXBOW_SIM_POOL_FORGE_H

#include "base/base.h"

struct forge;

struct forge_lie {
	uint32_t field; /* below forge_field_count */
	uint32_t value;
};

struct forge *forge_new(uint32_t pool_format);
const struct sim_frozen *forge_original(const struct forge *f);
void forge_free(struct forge *f);

uint32_t forge_field_count(const struct forge *f);
/* What the original has there. */
uint32_t forge_field_value(const struct forge *f, uint32_t field);
/* "byte 72 of a map page at 0x61000" */
const char *forge_field_text(const struct forge *f, uint32_t field, char *text, size_t size_bytes);

/* A copy with these lies is opened, put to every use, and closed, twice. Returns the first error that anything gave, OXE_CORRUPT for a problem
 * that a check found; what does not end is an assert. */
int forge_try(const struct forge *f, const struct forge_lie *lies, size_t lie_count);

#endif
