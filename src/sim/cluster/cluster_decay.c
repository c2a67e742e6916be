/*
 * cluster_decay.c: with --checksums, the first node's disk silently returns wrong data: bit rot, lost writes and misdirected writes.
 *
 * The clients' checker stays as strict as ever about bytes, and only accepts errors for the blocks that were hit. So what docs/limits.md calls
 * unprotected is left out: damage is undone by a power cut, and by a kill during a write to that block. pool_decay_test.c covers those windows.
 */
#include "data/store/checksum_impl.h"
#include "sim/cluster/cluster_private.h"

#define SAMPLES	   48u
#define HITS_MAX   6u /* at a time */
#define PROBES_MAX 20000u

struct sample {
	uint64_t offset_bytes;
	uint8_t data[POOL_BLOCK_BYTES];
};

/* The table has the checksum of these very bytes, and believes it. Does not suspend. */
static bool is_protected(const struct checksum_page *p, uint64_t offset_bytes, const uint8_t *data)
{
	const uint64_t block = offset_bytes / POOL_BLOCK_BYTES;
	const uint32_t slot = block / CHECKSUM_BLOCKS % CHECKSUM_PAGE_CLUSTERS;
	uint32_t sum;
	checksums_compute(data, 1, &sum);
	return regions_are_none(&p->cs->suspect) && !p->locked[slot] &&
	       le32_get(p->image->sums[slot][block % CHECKSUM_BLOCKS]) == sum;
}

static void block_hit(struct run *r, struct cluster_node *n, const struct sample *earlier,
		      const struct sample *other)
{
	struct sim_disk *disk = disk_of_node(n);
	struct decayed_block *d = &r->decayed[r->decayed_count++];
	d->offset_bytes = earlier->offset_bytes;
	sim_disk_peek(disk, d->right, sizeof(d->right), d->offset_bytes);
	const bool is_lost_write = memcmp(d->right, earlier->data, sizeof(d->right)) != 0;
	const bool is_misdirected = !is_lost_write && chance(r, 2) && other != earlier;
	memcpy(d->wrong, is_misdirected ? other->data : earlier->data, sizeof(d->wrong));
	if (!is_lost_write && !is_misdirected)
		d->wrong[chance(r, sizeof(d->wrong))] ^= (uint8_t)(1u << chance(r, 8));
	sim_disk_poke(disk, d->wrong, sizeof(d->wrong), d->offset_bytes);
	lost_note(r, d->right);
	n->has_lost_sectors = true;
	LOG_INFO("world.decay",
		 is_lost_write	  ? "a write was lost"
		 : is_misdirected ? "a write went to the wrong place"
				  : "a bit rots",
		 F_STR("node", n->name), F_U64("offset", d->offset_bytes));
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
	fiber_sleep(chance(r, 2 * NS_PER_S)); /* some are overwritten meanwhile, and that write gets lost */
	for (uint32_t i = 0; i < count && hits < HITS_MAX && pool && n->pool == pool && pool->checksums;
	     i++) {
		uint8_t before[POOL_BLOCK_BYTES], now[POOL_BLOCK_BYTES];
		const uint64_t at = samples[i].offset_bytes;
		sim_disk_peek(disk, before, sizeof(before), at);
		if (i + HITS_MAX < count && memcmp(before, samples[i].data, sizeof(before)) == 0)
			continue;
		/* Recovery takes a damaged block that only the journal defines for an interrupted write. */
		if (pool_checkpoint(pool) != 0)
			break;
		struct checksum_page *p = checksum_page_get(
			pool->checksums, (uint32_t)(at / POOL_CLUSTER_BYTES / CHECKSUM_PAGE_CLUSTERS));
		sim_disk_peek(disk, now, sizeof(now), at);
		if (!r->faults_are_over && r->decayed_count < DECAYED_MAX && another_has_all(r, n) &&
		    history_is_data(now) && memcmp(before, now, sizeof(now)) == 0 &&
		    is_protected(p, at, now)) {
			block_hit(r, n, &samples[i], &samples[chance(r, count)]);
			hits++;
		}
		checksum_page_unpin(p);
	}
	free(samples);
}

void decay_begin(struct cluster_node *n)
{
	if (n->is_up && n->pool)
		fiber_spawn_big(sim_node_rt(n->machine), "decay", decay_main, n);
}

/* A power cut may have torn a write over it. */
static void block_heal(struct sim_disk *disk, const struct decayed_block *d)
{
	uint8_t sector[HISTORY_SECTOR_BYTES];
	for (uint64_t at = 0; at < POOL_BLOCK_BYTES; at += sizeof(sector)) {
		sim_disk_peek(disk, sector, sizeof(sector), d->offset_bytes + at);
		if (memcmp(sector, d->wrong + at, sizeof(sector)) == 0 &&
		    memcmp(sector, d->right + at, sizeof(sector)) != 0)
			sim_disk_poke(disk, d->right + at, sizeof(sector), d->offset_bytes + at);
	}
}

void decay_heal(struct run *r)
{
	for (uint32_t i = r->decayed_count; i-- > 0;)
		block_heal(disk_of_node(&r->cluster.nodes[0]), &r->decayed[i]);
}

static void heal_event(void *arg)
{
	decay_heal(arg);
}

void decay_before_crash(struct run *r, const struct cluster_node *n, bool power_too)
{
	if (n->index != 0 || !r->decayed_count)
		return;
	if (power_too) /* afterwards, because the cut may uncover damage that a write had replaced */
		sim_at(r->cluster.sim, now_ns(r), heal_event, r);
	struct sim_disk *disk = disk_of_node(&r->cluster.nodes[0]);
	struct sim_frozen *frozen = sim_disk_freeze(disk);
	const size_t count = sim_frozen_unflushed(frozen);
	for (size_t w = count - sim_frozen_in_flight(frozen); w < count; w++) {
		uint64_t offset_bytes, len_bytes;
		sim_frozen_write(frozen, w, &offset_bytes, &len_bytes);
		for (uint32_t i = r->decayed_count; i-- > 0;)
			if (r->decayed[i].offset_bytes - offset_bytes < len_bytes)
				block_heal(disk, &r->decayed[i]);
	}
	sim_frozen_free(frozen);
}
