/*
 * nodes_model.c: what each cell was given and when, and the data checker. The seed fails if
 *
 *     a read finds a version below the last one acknowledged before it, or one that was never written, or other bytes
 *     a snapshot, clone, backup or restored volume lacks what was acknowledged before it was asked for, or reads differently later
 *     it has a write, and lacks one that was acknowledged before that was sent: the volume never had that state
 *
 * A sector's bytes follow from its place and its stamp, and stamp 0 is zeroes. In most cells the stamp is the version. Two cells in three carry
 * their own CRC. Sectors are judged one by one, because a power cut may tear a write.
 */
#include "sim/nodes/nodes_private.h"
#include "sim/sim_own_crc.h"

#define SECTOR_WORDS (SECTOR_BYTES / sizeof(uint64_t))
#define ALL_SECTORS  ((1u << CELL_SECTORS) - 1)
#define NEVER	     UINT64_MAX

/* Among the cells of one client. */
#define LOG_CELL       0u /* grows by a sector with each version, and begins again when it is full */
#define REPEATING_CELL 1u /* has zeroes, or one of two contents */
#define HOT_CELLS      5u /* get half of the requests */

uint32_t cell_draw(uint32_t client)
{
	return (uint32_t)world_chance(world_chance(2) ? HOT_CELLS : CELLS / CLIENTS) * CLIENTS + client;
}

bool cell_has_distinct_versions(uint32_t cell)
{
	return cell / CLIENTS != LOG_CELL && cell / CLIENTS != REPEATING_CELL;
}

uint32_t cell_appended_sector(const struct volume *v, uint32_t cell)
{
	assert(v->head.most[cell] > 0);
	return cell / CLIENTS == LOG_CELL ? (v->head.most[cell] - 1) % CELL_SECTORS : 0;
}

static uint32_t stamp_of(uint32_t cell, size_t at, uint32_t version)
{
	if (version == 0 || cell_has_distinct_versions(cell))
		return version;
	if (cell / CLIENTS == REPEATING_CELL)
		return (uint32_t)u64_min(hash_u64(hash_u64(w.seed + cell) + version) % 3, version);
	const uint32_t last = (version - 1) % CELL_SECTORS;
	return at / SECTOR_WORDS <= last ? version - last : 0;
}

static void sector_fill(uint64_t *sector, const struct volume *v, uint32_t cell, size_t at, uint32_t stamp)
{
	uint64_t word = hash_u64((uint64_t)v->index << 40 | (uint64_t)cell << 32 | stamp) + at;
	for (size_t i = 0; i < SECTOR_WORDS; i++)
		sector[i] = stamp ? word + i : 0;
	sector[0] = stamp;
	if (stamp)
		own_crc_put(sector, (enum own_crc)((cell + v->index) % OWN_CRC_KINDS), stamp,
			    at / SECTOR_WORDS);
}

void block_fill(uint64_t *block, const struct volume *v, uint32_t cell, uint32_t version)
{
	for (size_t at = 0; at < CELL_WORDS; at += SECTOR_WORDS)
		sector_fill(block + at, v, cell, at, stamp_of(cell, at, version));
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
	v->acknowledged_ns[cell] = now_ns();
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

/* The sectors that are as that version has them, by bit. */
static uint32_t sectors_of_version(const uint64_t *block, uint32_t cell, uint32_t version)
{
	uint32_t sectors = 0;
	for (size_t at = 0; at < CELL_WORDS; at += SECTOR_WORDS)
		sectors |= (uint32_t)(block[at] == stamp_of(cell, at, version)) << at / SECTOR_WORDS;
	return sectors;
}

/* By sector, because a read that overlaps a write may see part of it. False: it is damaged, and the product has said so. */
static bool sectors_check(const uint64_t *block, const struct volume *v, const char *what, uint32_t cell,
			  uint32_t least, uint32_t most)
{
	uint64_t right[SECTOR_WORDS];
	const bool is_reverted = damage_has_reverted(v, cell, least) &&
				 sectors_of_version(block, cell, least - 1) == ALL_SECTORS;
	uint32_t allowed = 0;
	for (uint32_t version = least; version <= most; version++)
		allowed |= sectors_of_version(block, cell, version);
	for (size_t at = 0; at < CELL_WORDS; at += SECTOR_WORDS) {
		sector_fill(right, v, cell, at, (uint32_t)block[at]);
		if (memcmp(block + at, right, sizeof(right)) != 0)
			nodes_fail("data: cell %u of the %s of %s has bytes that nobody wrote there", cell,
				   what, v->name);
		if (!(allowed >> at / SECTOR_WORDS & 1) && !is_reverted)
			nodes_fail("data: sector %zu of cell %u of the %s of %s has stamp %llu, which is not "
				   "of versions %u to %u",
				   at / SECTOR_WORDS, cell, what, v->name, (unsigned long long)block[at],
				   least, most);
	}
	return !is_reverted;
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
	uint64_t found = 0;
	for (size_t at = 0; at < CELL_WORDS; at += SECTOR_WORDS)
		found = hash_u64(found + block[at]) | 1;
	if (expected->found[cell] && expected->found[cell] != found)
		nodes_fail("data: cell %u of the %s of %s has changed since it was read", cell, what,
			   v->name);
	expected->found[cell] = found;

	/* The cell can have had a version from when it was sent until the next was acknowledged, and a part of it until it was acknowledged
	 * itself. Several versions may fit. */
	const struct period *writes = v->writes[cell];
	struct period fits = {NEVER, 0};
	uint32_t least = UINT32_MAX, most = 0, before = 0;
	for (uint32_t version = expected->least[cell]; version <= expected->most[cell]; version++) {
		const uint32_t sectors = sectors_of_version(block, cell, version);
		const bool is_whole = sectors == ALL_SECTORS;
		const bool is_torn = !is_whole && before != ALL_SECTORS && (sectors | before) == ALL_SECTORS;
		before = sectors;
		if (!is_whole && !is_torn)
			continue;
		const uint32_t oldest = version - is_torn;
		least = (uint32_t)u64_min(least, oldest);
		most = version;
		fits.from = u64_min(fits.from, version ? writes[version - 1].from : 0);
		fits.to = oldest < v->head.most[cell] ? writes[oldest].to : NEVER;
	}
	*period = (struct period){u64_max(period->from, fits.from), u64_min(period->to, fits.to)};
	if (period->from > period->to)
		nodes_fail("data: the %s of %s is not of one moment: cell %u, with stamp %llu, does not fit "
			   "what else it holds",
			   what, v->name, cell, (unsigned long long)block[0]);
	expected->least[cell] = least;
	expected->most[cell] = most;
}
