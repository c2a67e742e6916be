/*
 * cluster_plan.c: what kind of run a seed is: its climate and faults, its machines, and its volumes.
 *
 * Every property is drawn on its own, so any few hundred consecutive seeds have each of them and most pairs.
 */
#include "base/log.h"
#include "sim/cluster/cluster_private.h"

#define POOL_BYTES	 (96 * MiB)  /* for one volume whose requests are short */
#define NARROW_BYTES_MAX (128 * MiB) /* a narrow map has six levels of four entries */

static void faults_draw(struct run *r)
{
	static const enum climate climates[16] = {
		DISK_ERRORS,  DISK_ERRORS,    SMALL_POOLS,    SMALL_POOLS,   LOST_SECTORS,
		LOST_SECTORS, NO_SPACE_BELOW, NO_SPACE_BELOW, DAMAGED_PAGES, /* the rest is FAIR */
	};
	r->climate = climates[chance(r, ARRAY_COUNT(climates))];
	if (r->prefers_decay && chance(r, 2))
		r->climate = LOST_SECTORS;
	if (r->fills)
		r->climate = SMALL_POOLS;
	r->decays = r->prefers_decay || chance(r, 2);
	r->tears = chance(r, 2);
	r->spares_primaries = chance(r, 2);
	r->actions_left = 10 + (uint32_t)chance(r, 30);
	r->pauses = chance(r, 4) == 0;
	r->clocks_differ = chance(r, r->pauses ? 2 : 6) == 0;
	r->hands_over = chance(r, 4) == 0;
	r->loses_machines = chance(r, 8) == 0;
	r->moves_copies = chance(r, 3) == 0 && r->climate != DAMAGED_PAGES && !r->loses_machines;
	r->flickers = chance(r, 6) == 0;
	r->ambushes = chance(r, 3) == 0;
	r->orders_often = chance(r, 3) == 0;
	r->serves_remotely = chance(r, 4) == 0;
	(void)chance(r, 4); /* the seeds that the tests keep count on this draw */
	r->rolls_back =
		chance(r, 2) && (r->climate == FAIR || r->climate == DISK_ERRORS) && !r->loses_machines;
	r->revokes_hosts = chance(r, 3) == 0;
	r->has_ailments = chance(r, r->climate == FAIR ? 2 : 6) == 0 && !r->rolls_back;
	r->refuses = chance(r, 4) == 0 && !r->fills; /* those pools refuse by themselves */
	r->scatters_left = chance(r, 8) == 0;
	r->call_max_ns = chance(r, 4) ? 2 * NS_PER_MS : 200 * NS_PER_US;
	r->cluster.call_begins = r->ambushes ? ambush_lay : NULL;
	sim_shuffle(r->cluster.sim, chance(r, 2));
}

static void volume_draw(struct run *r, struct cluster_volume *v)
{
	/* What a replica that is rebuilt beside damaged pages has to compare, and what fills a pool, must be little. */
	bool is_tight = r->climate == SMALL_POOLS || r->climate == DAMAGED_PAGES;
	uint64_t size_bytes_max = narrow_active			? NARROW_BYTES_MAX
				  : r->climate == DAMAGED_PAGES ? 40 * MiB
				  : v->index > 0		? 256 * GiB
								: VOLUME_SIZE_MAX;
	shape_draw(&v->shape, r->cluster.rng, size_bytes_max,
		   is_tight || v->index > 0 || narrow_active ? 1280 * KiB : SHAPE_REQUEST_BYTES_MAX);
	if (r->flickers)
		v->shape.hot_count = 1;
	v->size_bytes = v->shape.sizes[0];
	bool is_huge = v->size_bytes > 512 * GiB, is_long = v->shape.request_bytes_max > 4 * MiB;
	v->snapshots_max = is_huge || is_long ? 3 : SNAPSHOTS_MAX;
	v->scrubs_left = is_huge || is_long ? 1 : 8;
	v->own_crc = (enum own_crc)chance(r, OWN_CRC_KINDS);
	v->clients = (const uint32_t[]){1, 2, 3, 3, 3, 4, 6, 16}[chance(r, 8)];
	if (v->size_bytes > 4 * TiB) {
		r->call_max_ns = 200 * NS_PER_US;
		r->actions_left = (uint32_t)u64_min(r->actions_left, v->size_bytes > 32 * TiB ? 4 : 10);
	}
	prng_fill(r->cluster.rng, &v->id, sizeof(v->id));
	if (chance(r, 4) == 0) {
		prng_fill(r->cluster.rng, &v->origin_id, sizeof(v->origin_id));
		prng_fill(r->cluster.rng, &v->origin_layer_id, sizeof(v->origin_layer_id));
	}
	v->options = (struct mirror_options){.volume_id = v->id, .origin_layer_id = v->origin_layer_id};
	v->options.intent_idle_ns = (const uint64_t[]){20, 200, 1000, 1000, 5000}[chance(r, 5)] * NS_PER_MS;
	/* A progress mark flushes the replicas: with few of them, much is unflushed when the power goes. */
	v->options.mark_interval_ns =
		(const uint64_t[]){50, 500, 5000, 30000}[chance(r, r->rolls_back ? 2 : 4)] * NS_PER_MS;
	v->options.intents_max = chance(r, 4) ? 0 : 2;
	v->options.fills_max = chance(r, 4) ? 0 : 1;
	v->options.absent_max_ns = (chance(r, 4) ? 8 : 60) * NS_PER_S;
	v->options.absent_max_bytes = chance(r, 2) ? 2 * MiB : 0;
	v->options.fill_bytes_per_s = chance(r, 4) ? 0 : (1 + chance(r, 8)) * MiB;
	v->options.estimates_fills = !is_huge && chance(r, 2);
	v->options.flatten = chance(r, 4) == 0;
	v->options.skips_grace_if_refused = v->id.b[0] & 1;
}

/* The first volume has a replica on the first node, whose disk is the one that loses sectors and pages. */
static void replicas_place(struct run *r, struct cluster_volume *v)
{
	uint32_t count = chance(r, 16) ? 2 + (uint32_t)chance(r, r->serves_remotely ? 2 : 3) : 1;
	uint32_t first = v->index ? (uint32_t)chance(r, CLUSTER_NODES) : 0;
	v->view = (struct view){.volume_id = v->id, .epoch = 1, .replica_count = count};
	v->revision = 1;
	v->generation = 1;
	for (uint32_t i = 0; i < count; i++)
		v->view.replicas[i] = (struct view_replica){
			.pool_id = r->cluster.nodes[(first + i) % CLUSTER_NODES].pool_id,
			.role = i < 2 || chance(r, 2) ? VIEW_MEMBER : VIEW_ABSENT};
	memset(v->has_all, true, sizeof(v->has_all));
	quorum_draw(r, v);
	LOG_INFO("world.volume", "a volume is made", F_UUID("volume", &v->id), F_U64("bytes", v->size_bytes),
		 F_U64("grows_to", shape_size_max(&v->shape)), F_U64("lba_bytes", v->shape.lba_bytes),
		 F_U64("request_bytes_max", v->shape.request_bytes_max), F_U64("clients", v->clients),
		 F_U64("own_crc", v->own_crc), F_U64("majority", v->options.policy.has_majority_rule),
		 F_U64("min_in_sync", v->options.policy.min_in_sync));
}

static void nodes_draw(struct run *r)
{
	static const char *const names[CLUSTER_NODES] = {"a", "b", "c", "d"};
	uint32_t at_once_one_in = chance(r, 8) ? 0 : 1 + (uint32_t)chance(r, 2);
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		struct cluster_node *n = &r->cluster.nodes[i];
		*n = (struct cluster_node){.cluster = &r->cluster,
					   .index = i,
					   .name = names[i],
					   .machine = sim_node_new(r->cluster.sim, names[i])};
		/* Each up to a tenth off, either way: as much as a lease has to bear (V5, mirror.h). */
		sim_node_set_clock(n->machine, r->clocks_differ ? 900 + (uint32_t)chance(r, 201) : 1000);
		prng_fill(r->cluster.rng, &n->pool_id, sizeof(n->pool_id));
		struct sim_disk *disk = sim_disk_new(n->machine, "/dev/sda", r->disk_bytes,
						     chance(r, r->tears ? 12 : 2) ? 512 : 4096);
		sim_disk_faults(disk)->tears_often = r->tears;
		sim_disk_faults(disk)->at_once_one_in = at_once_one_in;
		sim_disk_faults(disk)->discard = (enum sim_discard)chance(r, SIM_DISCARD_REFUSED + 1);
		if (chance(r, 4) == 0)
			sim_disk_fill(disk, prng_u64(r->cluster.rng) | 1);
	}
}

void plan_draw(struct run *r)
{
	faults_draw(r);
	r->volume_count = r->climate == DAMAGED_PAGES || chance(r, 2) ? 1 : chance(r, 3) ? 2 : 3;
	r->disk_bytes = POOL_BYTES + (r->volume_count - 1) * POOL_BYTES / 2;
	volumes_for_each (v, r) {
		v->index = (uint32_t)(v - r->volumes);
		volume_draw(r, v);
	}
	if (r->volumes[0].shape.request_bytes_max > 2 * MiB)
		r->disk_bytes += 6 * r->volumes[0].shape.request_bytes_max;
	nodes_draw(r);
	volumes_for_each (v, r)
		replicas_place(r, v);
}
