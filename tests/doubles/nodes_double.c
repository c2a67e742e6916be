/* nodes_double.c: see nodes_double.h. */
#include "nodes_double.h"

#include "base/test.h"
#include "data/replica/service/copy_service.h"

#include <stdio.h>

const char *const machine_names[MACHINES] = {"a", "b", "c", "d", "e"};
struct world w;

/* ---- what a node needs of its host ------------------------------------------------------------------------------------------ */

static int load(const char *saved, char **text)
{
	*text = saved ? mem_strdup(saved) : NULL;
	return saved ? 0 : OXE_NOENT;
}

static int save(char **saved, const char *text)
{
	free(*saved);
	*saved = mem_strdup(text);
	return 0;
}

static int state_load(void *ctx, char **text)
{
	return load(((struct machine *)ctx)->state, text);
}

static int state_save(void *ctx, const char *text)
{
	return save(&((struct machine *)ctx)->state, text);
}

static int attached_load(void *ctx, char **text)
{
	return load(((struct machine *)ctx)->attached, text);
}

static int attached_save(void *ctx, const char *text)
{
	return save(&((struct machine *)ctx)->attached, text);
}

static size_t paths_scan(void *ctx, char ***paths)
{
	(void)ctx;
	*paths = NULL;
	return 0;
}

static void process_stats(void *ctx, struct node_process *out)
{
	(void)ctx;
	(void)out;
}

void machine_faults_set(struct machine *m)
{
	struct meta_memory_faults *f = m->meta ? meta_memory_faults(m->meta) : NULL;
	if (!f)
		return;
	*f = (struct meta_memory_faults){.delay_min_ns = 200 * NS_PER_US, .delay_max_ns = 5 * NS_PER_MS};
	if (!w.has_faults)
		return;
	f->refused_one_in = 30;
	f->lost_request_one_in = 60;
	f->lost_answer_one_in = 20;
	f->reset_one_in = 40;
	f->late_one_in = 40;
	f->late_ns = 8 * NS_PER_S;
}

static int meta_start(void *ctx, struct meta **out, char *words)
{
	struct machine *m = ctx;
	(void)words;
	*out = m->meta = meta_memory_client(w.store, m->rt);
	machine_faults_set(m);
	return 0;
}

static void meta_end(void *ctx, struct meta *meta)
{
	struct machine *m = ctx;
	m->meta = NULL;
	meta_close(meta);
}

/* ---- a process ------------------------------------------------------------------------------------------------------------------ */

static void copies_evict(void *ctx, const struct uuid *pool_id)
{
	const struct machine *m = ctx;
	replica_server_evict(m->copies, pool_id);
}

static void copies_serve(struct machine *m)
{
	m->copies = replica_server_new(node_door_find, m->node);
	struct nvmf_foreign foreign = copy_service(m->copies);
	foreign.insecure = true;
	struct nvmf_server *server = nvmf_server_new(m->engines, &(struct nvmf_options){.foreign = &foreign});
	CHECK_OK(nvmf_server_listen(server, "tcp:0.0.0.0:4420", NULL));
	snprintf(m->address, sizeof(m->address), "tcp:%s:4420", sim_node_address(m->sim_node));
	node_address_add(m->node, m->address, NODE_NVME_TCP, false);
}

static void process_main(void *arg)
{
	struct machine *m = arg;
	struct node_why why;
	copies_serve(m);
	node_start(m->node);
	manager_start(m->manager);
	CHECK_OK(node_pool_ensure(m->node, "/dev/sda", 0, machine_names[m - w.machines], &why));
	m->is_ready = true;
}

void machine_start(struct machine *m)
{
	m->rt = sim_node_start(m->sim_node);
	m->restart_ns = 0;
	m->is_ready = false;
	m->engines = engines_new(m->rt);
	const struct node_options options = {.rt = m->rt,
					     .engines = m->engines,
					     .name = machine_names[m - w.machines],
					     .boot_id = m->boot_id,
					     .meta_is_shared = true,
					     .fail_over_ns = FAIL_OVER_NS,
					     .platform = {.ctx = m,
							  .state_load = state_load,
							  .state_save = state_save,
							  .attached_load = attached_load,
							  .attached_save = attached_save,
							  .paths_scan = paths_scan,
							  .process_stats = process_stats,
							  .copies_evict = copies_evict,
							  .meta_open = meta_start,
							  .meta_close = meta_end}};
	m->node = node_new(&options);
	m->manager = manager_new(&(struct manager_options){.node = m->node, .replace_ns = REPLACE_NS});
	fiber_spawn_big(m->rt, "process", process_main, m);
}

static void machine_end(struct machine *m, void (*how)(struct sim_node *node), uint64_t for_ns)
{
	struct manager_stats stats;
	if (!m->rt)
		return;
	manager_stats(m->manager, &stats);
	m->changes += stats.changes;
	how(m->sim_node);
	if (m->meta)
		meta_memory_drop(m->meta);
	m->meta = NULL;
	m->rt = NULL;
	m->restart_ns = sim_now_ns(w.sim) + for_ns;
}

void machine_kill(struct machine *m, uint64_t for_ns)
{
	machine_end(m, sim_node_kill, for_ns);
}

void machine_power_cut(struct machine *m, uint64_t for_ns)
{
	m->boot_id.b[15] += m->rt != NULL;
	machine_end(m, sim_node_power_cut, for_ns);
}

/* ---- all of them ------------------------------------------------------------------------------------------------------------------ */

struct sim_node *world_begin(uint64_t seed, uint32_t machines)
{
	w = (struct world){.sim = sim_new(seed), .seed = seed, .machine_count = machines};
	w.server = sim_node_new(w.sim, "metastore");
	struct sim_node *director = sim_node_new(w.sim, "director");
	w.store = meta_memory_new(sim_node_start(w.server), seed, 0);
	for (uint32_t i = 0; i < machines; i++) {
		struct machine *m = &w.machines[i];
		m->sim_node = sim_node_new(w.sim, machine_names[i]);
		m->boot_id = (struct uuid){{2, (uint8_t)(i + 1), 0, 0, 0, 0, 0x40, 0, 0x80}};
		sim_disk_new(m->sim_node, "/dev/sda", DISK_BYTES, 4096);
		machine_start(m);
	}
	sim_node_start(director);
	return director;
}

uint64_t world_chance(uint64_t below)
{
	return prng_below(sim_prng(w.sim), below);
}

void world_end(struct sim_node *director)
{
	enum sim_end end = sim_run(w.sim, &w.is_done, 3600 * NS_PER_S);
	w.hash = sim_trace_hash(w.sim);
	if (end != SIM_DONE)
		test_fail(__FILE__, __LINE__, "seed %llu: it did not end", (unsigned long long)w.seed);
	for (uint32_t i = 0; i < w.machine_count; i++) {
		machine_kill(&w.machines[i], 0);
		free(w.machines[i].state);
		free(w.machines[i].attached);
	}
	sim_node_kill(director);
	sim_node_kill(w.server);
	meta_memory_free(w.store);
	sim_free(w.sim);
}
