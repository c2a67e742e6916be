/*
 * cluster_decay.c: in seeds with checksums, disks silently return wrong data: bit rot, lost writes and misdirected writes.
 *
 * Any disk may be hit, and nothing heals it. The clients' checker stays as strict as ever about bytes, and cluster_lost.c says which errors it accepts.
 * The exception is a block that an engine accepts unverified from the only in-sync replica (V19): it gets its right bytes back just before.
 */
#include "base/bytes.h"
#include "data/store/format3/checksum_impl.h"
#include "sim/cluster/cluster_private.h"

#define SAMPLES	   48u
#define HITS_MAX   6u /* at a time */
#define PROBES_MAX 20000u

struct sample {
	uint64_t offset_bytes;
	uint8_t data[POOL_BLOCK_BYTES], later[POOL_BLOCK_BYTES]; /* at the first look, and at the second */
};

/* The table has the checksum of these very bytes. Does not suspend. */
static bool is_protected(const struct checksum_page *p, uint64_t offset_bytes, const uint8_t *data)
{
	const uint64_t block = offset_bytes / POOL_BLOCK_BYTES;
	const uint32_t slot = block / CHECKSUM_BLOCKS % CHECKSUM_PAGE_CLUSTERS;
	uint32_t sum;
	checksums_compute(data, 1, &sum);
	return !p->locked[slot] && le32_get(p->image->sums[slot][block % CHECKSUM_BLOCKS]) == sum;
}

/* Other versions of the block, and other blocks, may then have the same checksum. */
static bool has_own_crc(const uint8_t *block)
{
	bool any = false;
	for (const uint8_t *sector = block; sector < block + POOL_BLOCK_BYTES; sector += HISTORY_SECTOR_BYTES)
		any |= history_own_crc(history_value(sector)) != OWN_CRC_NONE;
	return any;
}

static void block_hit(struct run *r, struct cluster_node *n, const struct sample *earlier,
		      const struct sample *other, uint64_t since_ns)
{
	struct sim_disk *disk = disk_of_node(n);
	struct decayed_block *d = &r->decayed[r->decayed_count++];
	d->node = n;
	d->incarnation = n->incarnation;
	d->offset_bytes = earlier->offset_bytes;
	sim_disk_peek(disk, d->right, sizeof(d->right), d->offset_bytes);
	const bool is_lost_write = memcmp(d->right, earlier->data, sizeof(d->right)) != 0;
	const bool is_misdirected = !is_lost_write && chance(r, 2) && other != earlier;
	d->source_bytes = is_misdirected ? other->offset_bytes : d->offset_bytes;
	memcpy(d->wrong, is_misdirected ? other->data : earlier->data, sizeof(d->wrong));
	/* A CRC cannot show another version of data that has its own, so there a bit rots too. Under hashes it does half of the time. */
	const bool only_rots = !is_lost_write && !is_misdirected;
	if (only_rots || (has_own_crc(d->wrong) && (!n->has_only_hashes || chance(r, 2)))) {
		const uint8_t bit = (uint8_t)(1u << chance(r, 8));
		const uint64_t at = chance(r, sizeof(d->wrong));
		d->wrong[at] ^= bit;
		/* With one bit, a CRC would be exactly as if the write had never been made and the old version had rotted. */
		if (is_lost_write && !n->has_only_hashes)
			d->wrong[(at + sizeof(d->wrong) / 2) % sizeof(d->wrong)] ^= bit;
	}
	/* copies_heal() knows a block by its wrong bytes, so no two on a disk may have the same. */
	for (const struct decayed_block *e = r->decayed; is_misdirected && e < d; e++)
		if (e->node == n && memcmp(e->wrong, d->wrong, sizeof(d->wrong)) == 0)
			d->wrong[sizeof(d->wrong) - r->decayed_count] ^= 1;
	sim_disk_poke(disk, d->wrong, sizeof(d->wrong), d->offset_bytes);
	lost_note(r, n, d->right, since_ns);
	LOG_INFO("world.decay",
		 is_lost_write	  ? "a write was lost"
		 : is_misdirected ? "a write went to the wrong place"
				  : "a bit rots",
		 F_STR("node", n->name), F_U64("offset", d->offset_bytes),
		 F_U64("sector", history_number(d->right)));
}

/* In the node's process, beside whatever it is doing. */
static void decay_main(void *arg)
{
	struct run *r = the_run;
	struct cluster_node *n = arg;
	struct pool *pool = n->pool;
	struct sim_disk *disk = disk_of_node(n);
	struct sample *samples = mem_alloc(SAMPLES * sizeof(*samples));
	uint32_t count = 0, hits = 0;
	for (uint32_t i = 0; i < PROBES_MAX && count < SAMPLES; i++) {
		struct sample *s = &samples[count];
		s->offset_bytes = chance(r, r->disk_bytes / POOL_BLOCK_BYTES) * POOL_BLOCK_BYTES;
		if (!sim_disk_was_written(disk, s->offset_bytes))
			continue;
		sim_disk_peek(disk, s->data, sizeof(s->data), s->offset_bytes);
		count += history_is_data(s->data);
	}
	const uint64_t first_ns = now_ns(r);
	fiber_sleep(chance(r, 2 * NS_PER_S)); /* some are overwritten meanwhile, and that write gets lost */
	for (uint32_t i = 0; i < count; i++)
		sim_disk_peek(disk, samples[i].later, POOL_BLOCK_BYTES, samples[i].offset_bytes);
	const uint64_t second_ns = now_ns(r);
	fiber_sleep(chance(r, NS_PER_S / 2)); /* for a flush */
	for (uint32_t i = 0; i < count && hits < HITS_MAX && pool && n->pool == pool &&
			     (pool->checksums || (pool->features & SUPER_VERIFIES));
	     i++) {
		uint8_t now[POOL_BLOCK_BYTES];
		const uint64_t at = samples[i].offset_bytes;
		const bool has_changed = memcmp(samples[i].later, samples[i].data, sizeof(now)) != 0;
		if (i + HITS_MAX < count && !has_changed)
			continue;
		/* Recovery takes a damaged first write that was never flushed for an interrupted one. */
		const uint64_t since_ns = has_changed ? second_ns : first_ns;
		struct cluster_volume *v = &r->volumes[history_value(samples[i].later) % CLUSTER_VOLUMES];
		if ((pool->format == &cow_ops || !(since_ns < v->flushed_ns && is_member(v, n))) &&
		    pool_checkpoint(pool) != 0)
			break;
		struct checksum_page *p =
			pool->format == &cow_ops
				? NULL
				: checksum_page_get(pool->checksums, (uint32_t)(at / POOL_CLUSTER_BYTES /
										CHECKSUM_PAGE_CLUSTERS));
		sim_disk_peek(disk, now, sizeof(now), at);
		if (!r->faults_are_over && r->decayed_count < DECAYED_MAX && history_is_data(now) &&
		    memcmp(samples[i].later, now, sizeof(now)) == 0 && (!p || is_protected(p, at, now))) {
			block_hit(r, n, &samples[i], &samples[chance(r, count)], since_ns);
			r->decayed[r->decayed_count - 1].was_suspect =
				p && regions_have(&p->cs->suspect, region_of_page(p->cs, p->index));
			hits++;
		}
		if (p)
			checksum_page_unpin(p);
	}
	free(samples);
}

void decay_begin(struct cluster_node *n)
{
	if (n->is_up && n->pool)
		fiber_spawn_big(sim_node_rt(n->machine), "decay", decay_main, n);
}

/* An interrupted write may have replaced some of its sectors. Zeroes alone do not show that it is still the same block: the place may have been
 * given to another. */
static void block_heal(const struct decayed_block *d)
{
	uint8_t now[POOL_BLOCK_BYTES];
	bool is_same = false;
	sim_disk_peek(disk_of_node(d->node), now, sizeof(now), d->offset_bytes);
	for (uint64_t at = 0; at < sizeof(now); at += HISTORY_SECTOR_BYTES) {
		if (memcmp(now + at, d->wrong + at, HISTORY_SECTOR_BYTES) != 0)
			continue;
		is_same |= !bytes_are_zero(now + at, HISTORY_SECTOR_BYTES);
		memcpy(now + at, d->right + at, HISTORY_SECTOR_BYTES);
	}
	if (is_same)
		sim_disk_poke(disk_of_node(d->node), now, sizeof(now), d->offset_bytes);
}

/* A merge copies a block with its old checksum, which tells it from an intact block with the same bytes. The page with that checksum is in memory,
 * because the engine has just asked about the block. The block that a misdirected write was meant for has those bytes by right, even if it is
 * unverified. */
static void copies_heal(const struct decayed_block *d)
{
	struct sim_disk *disk = disk_of_node(d->node);
	const struct checksums *cs = d->node->pool ? d->node->pool->checksums : NULL;
	uint8_t now[POOL_BLOCK_BYTES];
	for (uint32_t index = 0; cs && index < cs->page_count; index++) {
		for (struct hnode *n = htab_first(&cs->pages, hash_u64(index)); n; n = htab_next(n)) {
			const struct checksum_page *p = container_of(n, struct checksum_page, node);
			const uint64_t page_bytes = (uint64_t)CHECKSUM_PAGE_CLUSTERS * POOL_CLUSTER_BYTES;
			const uint64_t end_bytes = u64_min((index + 1) * page_bytes, the_run->disk_bytes);
			for (uint64_t at = index * page_bytes;
			     p->index == index && !p->is_loading && at < end_bytes; at += sizeof(now)) {
				sim_disk_peek(disk, now, sizeof(now), at);
				if (memcmp(now, d->wrong, sizeof(now)) == 0 && !is_protected(p, at, now) &&
				    at != d->source_bytes)
					sim_disk_poke(disk, d->right, sizeof(now), at);
			}
		}
	}
}

void decay_accepted(struct run *r, const struct cluster_engine *e, const struct cluster_node *n,
		    uint64_t offset_bytes)
{
	for (uint32_t i = r->decayed_count; i-- > 0;) {
		const struct decayed_block *d = &r->decayed[i];
		if (d->node == n && (d->incarnation != n->incarnation || d->was_suspect) &&
		    history_value(d->right) % CLUSTER_VOLUMES == e->volume->index &&
		    history_number(d->right) * HISTORY_SECTOR_BYTES == offset_bytes) {
			block_heal(d);
			copies_heal(d);
		}
	}
}
