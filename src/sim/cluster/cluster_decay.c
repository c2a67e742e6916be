/*
 * cluster_decay.c: disks silently return wrong data: bit rot, lost writes and misdirected writes.
 *
 * Any disk may be hit, and nothing heals it. The clients' checker stays as strict as ever about bytes, and cluster_lost.c says which errors it accepts.
 */
#include "sim/cluster/cluster_private.h"

#define SAMPLES	   48u
#define HITS_MAX   6u /* at a time */
#define PROBES_MAX 20000u

struct sample {
	uint64_t offset_bytes;
	uint8_t data[POOL_BLOCK_BYTES], later[POOL_BLOCK_BYTES]; /* at the first look, and at the second */
};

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
	const uint64_t offset_bytes = earlier->offset_bytes;
	uint8_t right[POOL_BLOCK_BYTES], wrong[POOL_BLOCK_BYTES];
	r->decayed_count++;
	sim_disk_peek(disk, right, sizeof(right), offset_bytes);
	const bool is_lost_write = memcmp(right, earlier->data, sizeof(right)) != 0;
	const bool is_misdirected = !is_lost_write && chance(r, 2) && other != earlier;
	memcpy(wrong, is_misdirected ? other->data : earlier->data, sizeof(wrong));
	/* A CRC cannot show another version of data that has its own, so there a bit rots too. Under hashes it does half of the time. */
	const bool only_rots = !is_lost_write && !is_misdirected;
	if (only_rots || (has_own_crc(wrong) && (!n->has_only_hashes || chance(r, 2)))) {
		const uint8_t bit = (uint8_t)(1u << chance(r, 8));
		const uint64_t at = chance(r, sizeof(wrong));
		wrong[at] ^= bit;
		/* With one bit, a CRC would be exactly as if the write had never been made and the old version had rotted. */
		if (is_lost_write && !n->has_only_hashes)
			wrong[(at + sizeof(wrong) / 2) % sizeof(wrong)] ^= bit;
	}
	sim_disk_poke(disk, wrong, sizeof(wrong), offset_bytes);
	lost_note(r, n, right, since_ns);
	LOG_INFO("world.decay",
		 is_lost_write	  ? "a write was lost"
		 : is_misdirected ? "a write went to the wrong place"
				  : "a bit rots",
		 F_STR("node", n->name), F_U64("offset", offset_bytes),
		 F_U64("sector", history_number(right)));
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
	for (uint32_t i = 0; i < count && hits < HITS_MAX && pool && n->pool == pool; i++) {
		uint8_t now[POOL_BLOCK_BYTES];
		const uint64_t at = samples[i].offset_bytes;
		const bool has_changed = memcmp(samples[i].later, samples[i].data, sizeof(now)) != 0;
		if (i + HITS_MAX < count && !has_changed)
			continue;
		/* Recovery takes a damaged first write that was never flushed for an interrupted one. */
		const uint64_t since_ns = has_changed ? second_ns : first_ns;
		if (pool_checkpoint(pool) != 0)
			break;
		sim_disk_peek(disk, now, sizeof(now), at);
		if (!r->faults_are_over && r->decayed_count < DECAYED_MAX && history_is_data(now) &&
		    memcmp(samples[i].later, now, sizeof(now)) == 0) {
			block_hit(r, n, &samples[i], &samples[chance(r, count)], since_ns);
			hits++;
		}
	}
	free(samples);
}

void decay_begin(struct cluster_node *n)
{
	if (n->is_up && n->pool)
		fiber_spawn_big(sim_node_rt(n->machine), "decay", decay_main, n);
}
