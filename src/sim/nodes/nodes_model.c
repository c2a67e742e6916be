/*
 * nodes_model.c: what each cell was given and when, and the data checker. The seed fails if
 *
 *     a read finds a version below the last one acknowledged before it, or one that was never written, or other bytes
 *     a snapshot, clone, backup or restored volume lacks what was acknowledged before it was asked for, or reads differently later
 *     it has a write, and lacks one that was acknowledged before that was sent: the volume never had that state
 */
#include "sim/nodes/nodes_private.h"

#define SECTOR_WORDS (512 / sizeof(uint64_t))
#define NEVER	     UINT64_MAX

static void sector_fill(uint64_t *sector, const struct volume *v, uint32_t cell, size_t at, uint32_t version)
{
	uint64_t stamp = hash_u64((uint64_t)v->index << 40 | (uint64_t)cell << 32 | version) + at;
	for (size_t i = 0; i < SECTOR_WORDS; i++)
		sector[i] = version ? stamp + i : 0;
	sector[0] = version;
}

void block_fill(uint64_t *block, const struct volume *v, uint32_t cell, uint32_t version)
{
	for (size_t at = 0; at < CELL_WORDS; at += SECTOR_WORDS)
		sector_fill(block + at, v, cell, at, version);
}

uint32_t sector_version(const uint64_t *sector, const struct volume *v, uint32_t cell)
{
	uint64_t right[SECTOR_WORDS];
	if (!sector[0] || sector[0] > v->head.most[cell])
		return 0;
	sector_fill(right, v, cell, 0, (uint32_t)sector[0]);
	return memcmp(sector, right, sizeof(right)) == 0 ? (uint32_t)sector[0] : 0;
}

/* ---- writes ---- */

void write_begin(struct volume *v, uint32_t cell, uint64_t *block)
{
	if (!v->is_frozen[cell]) {
		uint32_t count = ++v->head.most[cell];
		v->writes[cell] = mem_realloc(v->writes[cell], count * sizeof(*v->writes[cell]));
		v->writes[cell][count - 1] = (struct period){++run.moment, NEVER};
	}
	block_fill(block, v, cell, v->head.most[cell]);
}

void write_acknowledged(struct volume *v, uint32_t cell)
{
	struct period *write = &v->writes[cell][v->head.most[cell] - 1];
	write->to = u64_min(write->to, ++run.moment);
	v->head.least[cell] = v->head.most[cell];
}

struct versions versions_begin(const struct volume *v)
{
	struct versions versions = v->head;
	versions.period = (struct period){++run.moment, NEVER};
	return versions;
}

void versions_end(const struct volume *v, struct versions *versions)
{
	if (versions->period.to != NEVER)
		return;
	memcpy(versions->most, v->head.most, sizeof(versions->most));
	versions->period.to = ++run.moment;
}

/* ---- reads ---- */

/* By sector, because a read that overlaps a write may see part of it. False: it is damaged, and the product has said so. */
static bool sectors_check(const uint64_t *block, const struct volume *v, const char *what, uint32_t cell,
			  uint32_t least, uint32_t most)
{
	uint64_t right[SECTOR_WORDS];
	for (size_t at = 0; at < CELL_WORDS; at += SECTOR_WORDS) {
		sector_fill(right, v, cell, at, (uint32_t)block[at]);
		if (memcmp(block + at, right, sizeof(right)) != 0) {
			if (damage_was_reported(v, cell, least, most))
				return false;
			nodes_fail("data: cell %u of the %s of %s has bytes that nobody wrote there", cell,
				   what, v->name);
		}
		if (block[at] < least || block[at] > most)
			nodes_fail("data: cell %u of the %s of %s has version %llu, and not %u to %u", cell,
				   what, v->name, (unsigned long long)block[at], least, most);
	}
	return true;
}

void head_block_check(const uint64_t *block, const struct volume *v, uint32_t cell, uint32_t least)
{
	sectors_check(block, v, "head", cell, least, v->head.most[cell]);
}

void block_check(const uint64_t *block, const struct volume *v, const char *what, uint32_t cell,
		 struct versions *expected)
{
	struct period *period = &expected->period;
	assert(period->to != NEVER);
	if (!sectors_check(block, v, what, cell, expected->least[cell], expected->most[cell]))
		return;
	const uint32_t version = expected->least[cell] = expected->most[cell] = (uint32_t)block[0];
	/* The cell can have had this version from when it was sent until the next was acknowledged. */
	if (version)
		period->from = u64_max(period->from, v->writes[cell][version - 1].from);
	if (version < v->head.most[cell])
		period->to = u64_min(period->to, v->writes[cell][version].to);
	if (period->from > period->to)
		nodes_fail("data: the %s of %s is not of one moment: version %u of cell %u does not fit what "
			   "else it holds",
			   what, v->name, version, cell);
}
