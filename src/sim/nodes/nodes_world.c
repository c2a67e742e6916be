/* nodes_world.c: see nodes_world.h. A process is wired as in daemon/oxbowd_run.c. */
#include "sim/nodes/nodes_world.h"

#include "control/meta/meta_guard.h"
#include "control/peer/peer_service.h"
#include "control/peer/reach.h"
#include "data/frontend/nbd/nbd.h"
#include "data/replica/service/copy_service.h"
#include "sim/sim_load.h"

#define WORLD_REACTORS_MAX 4
#define EVENTS_KEPT	   256u
#define SHUTDOWN_NS	   (5 * NS_PER_S)

struct world w;

/* ---- what a node needs of its host ---- */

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

static int leases_load(void *ctx, char **text)
{
	return load(((struct machine *)ctx)->leases, text);
}

static int leases_save(void *ctx, const char *text)
{
	return save(&((struct machine *)ctx)->leases, text);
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
	*f = (struct meta_memory_faults){.cut = m->is_cut_from_metastore,
					 .delay_min_ns = 200 * NS_PER_US,
					 .delay_max_ns = 5 * NS_PER_MS};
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
	m->meta = meta_memory_client(m->own_store ? m->own_store : w.store, m->rt);
	machine_faults_set(m);
	*out = meta_guard_new(m->meta, m->revision_told, &m->revision_told);
	return 0;
}

static void meta_end(void *ctx, struct meta *meta)
{
	struct machine *m = ctx;
	m->meta = NULL;
	meta_close(meta);
}

static void copies_evict(void *ctx, const struct uuid *pool_id)
{
	const struct machine *m = ctx;
	replica_server_evict(m->copies, pool_id);
}

static void pool_evict(void *ctx, const char *pool_name)
{
	const struct machine *m = ctx;
	nbd_server_evict(m->nbd, pool_name);
	nvmf_server_evict(m->nvmf, pool_name);
}

static void volume_evict(void *ctx, const struct uuid *volume_id)
{
	const struct machine *m = ctx;
	nvmf_server_evict_volume(m->nvmf, volume_id);
}

static void volumes_changed(void *ctx)
{
	nvmf_server_changed(((struct machine *)ctx)->nvmf);
}

static void access_changed(void *ctx, const struct uuid *volume_id)
{
	nvmf_server_access_changed(((struct machine *)ctx)->nvmf, volume_id);
}

/* ---- a process ---- */

static void frontends_start(struct machine *m)
{
	char nbd_address[32];
	m->copies = replica_server_new(node_door_find, m->node);
	replica_server_set_reactors(m->copies, node_pool_reactor_find);
	replica_server_watch_primaries(m->copies, reach_primary_lost);
	m->peers = (struct peer_server){.ctx = m->api, .is_node = api_is_node, .answer = api_answer};
	m->node_services = (struct service_pair){peer_service(&m->peers), node_forward_service(m->node)};
	m->services = (struct service_pair){copy_service(m->copies), service_pair(&m->node_services)};
	struct nvmf_foreign foreign = service_pair(&m->services);
	struct nvmf_paths paths = node_nvme_paths(m->node);
	foreign.insecure = true;
	m->nvmf = nvmf_server_new(
		m->engines,
		&(struct nvmf_options){.foreign = &foreign, .paths = &paths, .boot_id = m->boot_id});
	snprintf(nbd_address, sizeof(nbd_address), "tcp:0.0.0.0:%d", WORLD_NBD_PORT);
	int err = nbd_server_new(m->engines, NULL, &m->nbd);
	if (!err)
		err = nbd_server_listen(m->nbd, nbd_address, NULL);
	if (!err)
		err = nvmf_server_listen(m->nvmf, "tcp:0.0.0.0:4420", NULL);
	assert(!err);
	node_nbd_set(m->node, m->nbd);
	node_nvme_set(m->node, m->nvmf);
	node_address_add(m->node, m->address, NODE_NVME_TCP, false);
}

static void process_main(void *arg)
{
	struct machine *m = arg;
	struct node_why why;
	frontends_start(m);
	node_start(m->node);
	manager_start(m->manager);
	if (w.options.process_begin)
		w.options.process_begin(m);
	while (node_pool_ensure(m->node, w.options.pool_path, 0, m->name, &why) != 0)
		fiber_sleep(NS_PER_S);
	if (w.options.objects) {
		api_cleanup_start(m->api);
		api_backups_start(m->api, w.options.objects);
		api_scrubs_start(m->api);
		api_primaries_start(m->api);
	}
	m->is_ready = true;
}

static uint64_t disk_slow_seek_ns(const char *)
{
	return w.options.seek_ns;
}

void machine_start(struct machine *m)
{
	sim_node_set_reactors(m->sim_node, w.options.is_plain ? 1 : 1 + world_chance(WORLD_REACTORS_MAX));
	if (!w.options.is_plain && sim_seed_has_helpers(w.seed) && w.seed % 2) {
		sim_node_set_reactors(m->sim_node, WORLD_REACTORS_MAX);
		sim_node_make_busy(m->sim_node);
	}
	m->rt = sim_node_start(m->sim_node);
	m->starts++;
	m->restart_ns = m->revision_told = 0;
	m->is_ready = m->was_shut_down = false;
	m->events = events_new(m->rt, EVENTS_KEPT);
	m->engines = engines_new(m->rt);
	const struct node_options options = {.rt = m->rt,
					     .engines = m->engines,
					     .name = m->name,
					     .boot_id = m->boot_id,
					     .meta_is_shared = true,
					     .fail_over_ns = w.options.fail_over_ns,
					     .cache_bytes = w.options.cache_bytes,
					     .stores_crcs = w.options.stores_crcs,
					     /* so that a few volumes queue */
					     .turns_max = w.options.is_plain ? 0 : m->starts % 2,
					     .engines_skew_max = 2, /* and leave their pool's reactor */
					     .platform = {.ctx = m,
							  .state_load = state_load,
							  .state_save = state_save,
							  .attached_load = attached_load,
							  .attached_save = attached_save,
							  .leases_load = leases_load,
							  .leases_save = leases_save,
							  .paths_scan = paths_scan,
							  .process_stats = process_stats,
							  .disk_slow_seek_ns = disk_slow_seek_ns,
							  .pool_evict = pool_evict,
							  .volume_evict = volume_evict,
							  .volumes_changed = volumes_changed,
							  .access_changed = access_changed,
							  .copies_evict = copies_evict,
							  .master_keys_load = w.options.master_keys_load,
							  .meta_open = meta_start,
							  .meta_close = meta_end}};
	m->node = node_new(&options);
	m->manager =
		manager_new(&(struct manager_options){.node = m->node, .replace_ns = w.options.replace_ns});
	m->api = api_new(m->node, m->manager, m->events);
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
	m->ended_ns = sim_now_ns(w.sim);
	m->restart_ns = m->ended_ns + for_ns;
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

/* ---- an orderly shutdown ---- */

struct power_off {
	struct machine *m;
	uint64_t starts;
};

static void power_off(void *arg)
{
	struct power_off *p = arg;
	struct machine *m = p->m;
	if (m->rt && m->starts == p->starts) {
		machine_kill(m, 0); /* its connections are closed while it has power */
		sim_node_power_cut(m->sim_node);
		m->boot_id.b[15]++;
	}
	free(p);
}

static void power_off_after(struct machine *m, uint64_t delay_ns)
{
	struct power_off *p = mem_alloc(sizeof(*p));
	*p = (struct power_off){m, m->starts};
	sim_at(w.sim, sim_now_ns(w.sim) + delay_ns, power_off, p);
}

static void shutdown_main(void *arg)
{
	struct machine *m = arg;
	api_hand_over(m->api);
	power_off_after(m, SHUTDOWN_NS);
	api_watch_note_stop(m->api);
	node_shutdown(m->node);
	m->was_shut_down = true;
	power_off_after(m, 0);
}

void machine_shut_down(struct machine *m)
{
	if (m->rt)
		fiber_spawn(m->rt, "stop", shutdown_main, m);
}

/* ---- the API ---- */

struct world_call {
	struct machine *m;
	uint64_t starts;
	char *target, *body;
	const char *method;
	struct api_reply reply;
	struct waitq done;
	bool is_done, is_abandoned;
};

static void call_free(struct world_call *call)
{
	if (call->is_done)
		api_reply_free(&call->reply);
	free(call->target);
	free(call->body);
	free(call);
}

static void call_main(void *arg)
{
	static const struct api_caller caller = {API_ADMIN, "the simulator"};
	struct world_call *call = arg;
	while (!call->m->is_ready)
		fiber_sleep(10 * NS_PER_MS);
	api_handle(call->m->api,
		   &(struct api_request){.caller = &caller,
					 .method = call->method,
					 .target = call->target,
					 .body = call->body,
					 .body_len_bytes = strlen(call->body)},
		   &call->reply);
	call->is_done = true;
	if (call->is_abandoned)
		call_free(call);
	else
		waitq_wake_all(&call->done);
}

struct world_call *world_call_begin(struct machine *m, const char *method, const char *target,
				    const char *body)
{
	struct world_call *call = mem_alloc(sizeof(*call));
	assert(m->rt);
	*call = (struct world_call){.m = m,
				    .starts = m->starts,
				    .method = method,
				    .target = mem_strdup(target),
				    .body = mem_strdup(body ? body : "")};
	waitq_init(&call->done);
	fiber_spawn_big(m->rt, "api", call_main, call);
	return call;
}

int world_call_end(struct world_call *call, uint64_t deadline_ns, char **reply)
{
	const struct machine *m = call->m;
	while (!call->is_done && m->rt && m->starts == call->starts && sim_now_ns(w.sim) < deadline_ns)
		waitq_wait_until(&call->done, u64_min(deadline_ns, sim_now_ns(w.sim) + NS_PER_S));
	int status = call->is_done ? call->reply.status : 0;
	if (reply)
		*reply = status && call->reply.body
				 ? mem_printf("%.*s", (int)call->reply.body_len_bytes, call->reply.body)
				 : mem_strdup("");
	if (!call->is_done && m->rt && m->starts == call->starts)
		call->is_abandoned = true;
	else
		call_free(call);
	return status;
}

/* ---- the world ---- */

static void machine_add(struct machine *m, uint32_t i)
{
	m->sim_node = sim_node_new(w.sim, m->name);
	m->boot_id = (struct uuid){{2, (uint8_t)(i + 1), 0, 0, 0, 0, 0x40, 0, 0x80}};
	snprintf(m->address, sizeof(m->address), "tcp:%s:4420", sim_node_address(m->sim_node));
	w.options.pool_path = w.options.pool_path ?: WORLD_DISK_PATH;
	sim_disk_new(m->sim_node, w.options.pool_path, w.options.disk_bytes ? w.options.disk_bytes : 96 * MiB,
		     4096);
	machine_start(m);
}

void world_new(const struct world_options *options)
{
	assert(options->machine_count <= WORLD_MACHINES_MAX);
	w = (struct world){.options = *options,
			   .sim = sim_new(options->seed),
			   .seed = options->seed,
			   .machine_count = options->machine_count};
	w.server = sim_node_new(w.sim, "metastore");
	w.host = sim_node_new(w.sim, "host");
	w.store = meta_memory_new(sim_node_start(w.server), w.seed, 0);
	for (uint32_t i = 0; i < w.machine_count; i++) {
		struct machine *m = &w.machines[i];
		if (i < 26)
			m->name[0] = (char)('a' + i);
		else
			snprintf(m->name, sizeof(m->name), "n%u", i);
		machine_add(m, i);
	}
	sim_node_start(w.host);
}

struct machine *world_machine_add(void)
{
	assert(w.machine_count < 26 && !w.other.own_store);
	struct machine *m = &w.machines[w.machine_count];
	m->name[0] = (char)('a' + w.machine_count);
	machine_add(m, w.machine_count++);
	return m;
}

void world_other_start(void)
{
	assert(!w.other.own_store);
	w.other = (struct machine){.name = "other",
				   .own_store = meta_memory_new(sim_node_rt(w.server), ~w.seed, 0)};
	machine_add(&w.other, w.machine_count);
}

static void machine_free(struct machine *m)
{
	machine_kill(m, 0);
	free(m->state);
	free(m->attached);
	free(m->leases);
}

void world_free(void)
{
	machines_for_each (m)
		machine_free(m);
	machine_free(&w.other);
	sim_node_kill(w.host);
	sim_node_kill(w.server);
	meta_memory_free(w.store);
	if (w.other.own_store)
		meta_memory_free(w.other.own_store);
	sim_free(w.sim);
}

uint64_t world_chance(uint64_t below)
{
	return prng_below(sim_prng(w.sim), below);
}
