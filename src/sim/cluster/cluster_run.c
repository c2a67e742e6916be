/*
 * cluster_run.c: one seed: the beginning of its world, its life, and its end; see cluster_run.h.
 *
 *     director   on the loop's stack, every few hundred milliseconds: does one thing to the world, or undoes one
 *     minder     the same, often: restarts processes when their time has come, and starts an engine where none is left
 *     clients    fibers in the process of an engine: read, write, zero, trim, flush, snapshots, deletions, growth
 *     peace      on the loop's stack, often: when the faults have stopped, is all well?
 */
#include "sim/cluster/cluster_run.h"

#include "sim/cluster/cluster_private.h"
#include "sim/sim_load.h"

#include <stdarg.h>
#include <stdio.h>

struct run *the_run; /* for callbacks that get a node */

void cluster_fail(struct cluster *cl, const char *format, ...)
{
	va_list args;
	if (cl->failed)
		return;
	cl->failed = true;
	va_start(args, format);
	vsnprintf(cl->what, sizeof(cl->what), format, args);
	va_end(args);
	the_run->is_done = true;
}

static int replica_make(struct cluster_volume *v, const struct cluster_node *n, struct pool *pool)
{
	bool has_replica = view_find(&v->view, &n->pool_id) != NULL;
	struct volume_spec spec = {.id = v->id, .size_bytes = v->size_bytes, .lba_bytes = v->shape.lba_bytes};
	snprintf(spec.name, sizeof(spec.name), "volume%u", v->index);
	int err = origin_make(v, pool, has_replica);
	if (err || !has_replica)
		return err;
	return uuid_is_nil(&v->origin_id) ? volume_create(pool, &spec)
					  : volume_clone(pool, &spec, &v->origin_layer_id, false);
}

static void pool_make(void *arg)
{
	struct cluster_node *n = arg;
	struct rt_disk *disk;
	struct pool_format_spec spec = {.id = n->pool_id};
	struct pool *pool;
	snprintf(spec.name, sizeof(spec.name), "pool%u", n->index);
	int err = rt_disk_open(rt_current(), "/dev/sda", 0, 0, &disk);
	if (!err)
		err = pool_format(disk, &spec, false);
	if (!err)
		err = pool_open(disk, &(struct pool_options){.stores_crcs = !n->has_only_hashes}, &pool);
	volumes_for_each (v, the_run)
		err = err ? err : replica_make(v, n, pool);
	if (!err && the_run->climate == SMALL_POOLS && (the_run->fills || chance(the_run, 2)))
		err = filler_make(n, pool);
	if (!err)
		err = pool_close(pool);
	if (err)
		cluster_fail(n->cluster, "making a pool: %s", err_name(err));
	n->restart_ns = 1;
}

/* A clone holds what its origin's snapshot holds. */
static void history_begin(struct cluster_volume *v)
{
	v->history = history_new(v->shape.zones, v->shape.zone_count);
	for (uint32_t i = 0; !uuid_is_nil(&v->origin_id) && i < v->shape.edge_count; i++) {
		struct history_write w;
		struct place at = origin_place(v, i);
		history_write_begin(v->history, &w, at.first, at.count, value_of_origin(v), 0);
		history_write_end(v->history, &w, true);
		history_write_durable(v->history, &w);
	}
}

static void pools_make(struct run *r)
{
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		struct cluster_node *n = &r->cluster.nodes[i];
		fiber_spawn(sim_node_start(n->machine), "format", pool_make, n);
	}
	(void)sim_run(r->cluster.sim, NULL, UINT64_MAX);
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		sim_node_stop(r->cluster.nodes[i].machine);
		process_start(&r->cluster.nodes[i]);
	}
}

static void run_live(struct run *r, uint64_t seed)
{
	plan_draw(r);
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		struct cluster_node *n = &r->cluster.nodes[i];
		const enum run_hashes hashes = run_pool_hashes(seed);
		if (r->has_helpers) { /* the node's work stays on its first reactor */
			sim_node_set_reactors(n->machine, 2 + i % 2);
			sim_node_make_busy(n->machine);
		}
		n->has_only_hashes = hashes == HASHES_AT_ONCE;
		n->hashes_from = n->has_only_hashes ? 0 : hashes == HASHES_LATER ? 2 + i % 2 : UINT64_MAX;
	}
	volumes_for_each (v, r)
		history_begin(v);
	heal_all(r);
	pools_make(r);
	sim_at(r->cluster.sim, now_ns(r), minder, r);
	sim_at(r->cluster.sim, now_ns(r) + 3 * NS_PER_S, director, r);
	sim_at(r->cluster.sim, now_ns(r) + 200 * NS_PER_MS, judge_peace, r);
	if (!r->cluster.failed &&
	    sim_run(r->cluster.sim, &r->is_done, 3600 * NS_PER_S + 4 * well_within_ns(r)) != SIM_DONE)
		cluster_fail(&r->cluster, "hours passed, or nothing will ever happen again");
}

/* What was to happen later happens now, to nobody: no process is up, and nobody waits. */
static void world_end(struct run *r)
{
	r->is_done = true;
	for (uint32_t i = 0; i < CLUSTER_NODES; i++)
		r->cluster.nodes[i].is_up = false;
	link_calls_abandon(&r->cluster);
	sim_free(r->cluster.sim);
}

static void run_end(struct run *r)
{
	volumes_for_each (v, r) {
		for (uint32_t i = 0; i < v->snapshot_count; i++)
			if (v->snapshots[i].image)
				history_image_free(v->snapshots[i].image);
		history_free(v->history);
	}
	for (uint32_t i = 0; i < r->engine_count; i++) {
		for (uint32_t j = 0; j < CLUSTER_NODES; j++)
			free(r->engines[i]->probes[j]);
		free(r->engines[i]);
	}
}

bool cluster_run(const struct cluster_spec *spec, struct cluster_report *report)
{
	struct run *r = the_run = mem_zalloc(sizeof(*r));
	*report = (struct cluster_report){0};
	r->report = report;
	list_init(&r->doing);
	list_init(&r->cluster.calls);
	r->cluster.wire = spec->wire;
	r->cluster.sim = sim_new(spec->seed);
	r->reuses_ids = spec->seed % 10 >= 6; /* not drawn, so that it changes no other seed */
	r->has_helpers = sim_seed_has_helpers(spec->seed);
	r->fills = run_fills_pools(spec->seed);
	r->cluster.rng = sim_prng(r->cluster.sim);
	r->tell = spec->tell;
	r->prefers_decay = spec->prefers_decay;
	story_begin(r);
	run_live(r, spec->seed);
	volumes_for_each (v, r)
		report->swaps += v->swaps;
	report->virtual_ns = now_ns(r);
	report->hash = sim_trace_hash(r->cluster.sim);
	report->helps = sim_helps(r->cluster.sim);
	report->failed = r->cluster.failed;
	memcpy(report->what, r->cluster.what, sizeof(report->what));
	if (report->failed)
		cluster_story_tell(spec->tell_end, spec->end_lines);
	story_end();
	rollback_end(r);
	world_end(r);
	link_calls_free(&r->cluster);
	run_end(r);
	free(r);
	the_run = NULL;
	return !report->failed;
}
