/* nodes_faults.c: faults of machines, links, disks and the metastore. Each lasts for a time that is drawn when it begins. */
#include "sim/nodes/nodes_private.h"

#define SMALL_MESSAGE_BYTES   1500u
#define LOSS_PERCENT	      35u
#define SLOW_REQUEST_NS	      (3 * NS_PER_S)  /* the longest that a slow disk takes */
#define LOST_CALL_NS	      (10 * NS_PER_S) /* until a lost call or watch of the metastore is repeated */
#define SLOW_LINK_BYTES_PER_S MiB
#define BLACKOUT_AIM_NS	      (150 * NS_PER_MS)
#define FILLER_BYTES	      GiB
#define CLUSTER_BYTES	      (64 * KiB)

const char *fault_name(enum fault_kind kind)
{
	static const char *const names[FAULT_KINDS] = {[FAULT_NONE] = "none",
						       [FAULT_KILL] = "kill",
						       [FAULT_POWER_LOSS] = "power loss",
						       [FAULT_SHUTDOWN] = "orderly shutdown",
						       [FAULT_PAUSE] = "stopped process",
						       [FAULT_CRASH_LOOP] = "crash loop",
						       [FAULT_CUT] = "cut link",
						       [FAULT_ISOLATION] = "isolation",
						       [FAULT_METASTORE_CUT] = "no metastore",
						       [FAULT_STORAGE_CUT] = "no storage network",
						       [FAULT_FIREWALL] = "firewall",
						       [FAULT_SLOW_LINK] = "slow link",
						       [FAULT_SMALL_MESSAGES] = "large packets dropped",
						       [FAULT_PACKET_LOSS] = "packet loss",
						       [FAULT_HUNG_DISK] = "hung disk",
						       [FAULT_SLOW_DISK] = "slow disk",
						       [FAULT_FAILING_DISK] = "failing disk",
						       [FAULT_FULL_POOL] = "full pool",
						       [FAULT_LINKS] = "broken links"};
	return names[kind];
}

static struct sim_disk_faults *disk_of(const struct machine *m)
{
	return sim_disk_faults(sim_disk_find(m->sim_node, WORLD_DISK_PATH));
}

void fault_tears_set(const struct machine *m)
{
	disk_of(m)->torn_bytes = SECTOR_BYTES;
	disk_of(m)->tears_often = w.seed % 5 != 0;
}

static bool impairs_link_to(const struct fault *f, const struct machine *other)
{
	return f->kind == FAULT_STORAGE_CUT || f->kind == FAULT_FIREWALL || f->kind == FAULT_ISOLATION ||
	       f->kind == FAULT_SMALL_MESSAGES || f->kind == FAULT_PACKET_LOSS ||
	       (f->kind == FAULT_CUT && f->other == other) ||
	       (f->kind == FAULT_LINKS &&
		((f->links.dropped | f->links.filtered) >> (other - w.machines) & 1));
}

bool link_is_impaired(const struct machine *a, const struct machine *b)
{
	return a != b && (impairs_link_to(fault_of(a), b) || impairs_link_to(fault_of(b), a));
}

bool has_had_fault(const struct machine *m)
{
	const struct fault *f = fault_of(m);
	return f->kind || (f->sound_since_ns && now_ns() < f->sound_since_ns + AFTERMATH_NS);
}

bool disk_has_failed_since(const struct machine *m, uint64_t since_ns)
{
	return fault_of(m)->disk_failed_ns && fault_of(m)->disk_failed_ns + AFTERMATH_NS >= since_ns;
}

bool pool_was_full_since(const struct machine *m, uint64_t since_ns)
{
	return fault_of(m)->filled_ns && fault_of(m)->filled_ns + AFTERMATH_NS >= since_ns;
}

uint64_t fault_duration_ns(void)
{
	switch (world_chance(4)) {
	case 0:
		return world_chance(2 * NS_PER_S);
	case 1:
		return world_chance(12 * NS_PER_S);
	default:
		return 16 * NS_PER_S + world_chance(16 * NS_PER_S);
	}
}

/* ---- a full pool: a local volume takes all free space, and whatever is freed ---- */

static struct uuid filler_id(const struct machine *m)
{
	uint8_t number = (uint8_t)fault_of(m)->fillers;
	return (struct uuid){{3, (uint8_t)(m - w.machines), number, 0, 0, 0, 0x40, 0, 0x80}};
}

/* On the machine itself: one block claims a whole cluster. */
static void filler_write_main(void *arg)
{
	struct machine *m = arg;
	const struct uuid id = filler_id(m);
	struct engine *e;
	if (engine_open_volume(m->engines, &id, &e) != 0)
		return;
	uint8_t *block = memset(mem_alloc_aligned(RT_IO_ALIGN, CELL_BYTES), 1, CELL_BYTES);
	for (uint64_t at = 0; fault_of(m)->kind == FAULT_FULL_POOL && at < FILLER_BYTES;) {
		if (engine_write(e, block, at, CELL_BYTES, 0) == 0)
			at += CLUSTER_BYTES;
		else
			fiber_sleep(NS_PER_S);
	}
	engine_close(e);
	free(block);
}

static void filler_main(void *arg)
{
	struct machine *m = arg;
	struct fault *f = fault_of(m);
	const struct uuid id = filler_id(m);
	char body[200], target[80], text[UUID_TEXT_LEN + 1];
	snprintf(body, sizeof(body),
		 "{\"name\":\"filler\",\"id\":\"%s\",\"size_bytes\":%llu,\"pool\":\"%.11s\"}",
		 uuid_format(&id, text), (unsigned long long)FILLER_BYTES, m->name);
	snprintf(target, sizeof(target), "/v1/volumes/%s?purge=true", text);
	if (api_on(m, NULL, "POST", body, "/v1/volumes") == 201 && m->rt)
		fiber_spawn_big(m->rt, "filler", filler_write_main, m);
	while (f->kind == FAULT_FULL_POOL)
		fiber_sleep(TICK_NS);
	for (int status = 0; status != 204 && status != 404; fiber_sleep(NS_PER_S))
		status = api_on(m, NULL, "DELETE", NULL, target);
	f->has_filler = false;
	run.fault_changes++;
}

/* ---- one machine ---- */

static void links_set(struct machine *m, void (*set)(struct sim *, struct sim_node *, struct sim_node *))
{
	const struct fault *f = fault_of(m);
	machines_for_each (other) {
		if (other == m || (f->kind == FAULT_CUT && other != f->other))
			continue;
		if (f->kind == FAULT_LINKS) {
			if (f->links.dropped >> (other - w.machines) & 1)
				set(w.sim, m->sim_node, other->sim_node);
			if (f->links.filtered >> (other - w.machines) & 1)
				(set == sim_net_cut ? sim_net_filter : set)(w.sim, m->sim_node,
									    other->sim_node);
			continue;
		}
		enum { OUT, IN, BOTH } way = f->kind == FAULT_ISOLATION ? BOTH : f->until_ns % 3;
		if (way != IN)
			set(w.sim, m->sim_node, other->sim_node);
		if (way != OUT)
			set(w.sim, other->sim_node, m->sim_node);
	}
}

static bool cuts_links(enum fault_kind kind)
{
	return kind == FAULT_CUT || kind == FAULT_ISOLATION || kind == FAULT_STORAGE_CUT ||
	       kind == FAULT_LINKS;
}

void fault_links_cut(void)
{
	machines_for_each (m)
		if (cuts_links(fault_of(m)->kind))
			links_set(m, sim_net_cut);
}

static void health_note(struct fault *f)
{
	if (f->kind == FAULT_CUT)
		f->cut_ns[f->other - w.machines] = now_ns();
	machines_for_each (other)
		if (f->kind == FAULT_LINKS && impairs_link_to(f, other))
			f->cut_ns[other - w.machines] = now_ns();
	/* A slow link carries one busy writer at the rate that V12 asks for, but not two. */
	const bool is_only_slow =
		f->kind == FAULT_SLOW_LINK && !(run.bulk_until_ns && pools_are_being_filled());
	const bool is_only_cut =
		f->kind == FAULT_CUT || (f->kind == FAULT_LINKS && !f->links.lacks_metastore);
	if ((f->kind && !is_only_cut && !is_only_slow) || f->awaits_pool)
		f->unhealthy_ns = now_ns();
}

static bool cuts_metastore(const struct fault *f)
{
	return f->kind == FAULT_ISOLATION || f->kind == FAULT_METASTORE_CUT || f->links.lacks_metastore;
}

void fault_begin(struct machine *m, enum fault_kind kind, uint64_t for_ns)
{
	struct fault *f = fault_of(m);
	struct sim_disk_faults *disk = disk_of(m);
	if (f->kind || run.is_calm || (kind == FAULT_FULL_POOL && f->has_filler))
		return;
	f->kind = kind;
	f->since_ns = f->next_ns = now_ns();
	f->until_ns = now_ns() + for_ns;
	f->other = &w.machines[(size_t)(m - w.machines + 1 + (long)world_chance(w.machine_count - 1)) %
			       w.machine_count];
	run.fault_changes++;
	run.disturbances++;
	run.report->faults++;
	LOG_INFO("world.fault", fault_name(kind), F_STR("node", m->name), F_U64("ms", for_ns / NS_PER_MS),
		 F_STR("other", kind == FAULT_CUT	   ? f->other->name
				: f->links.lacks_metastore ? "metastore"
							   : ""));
	health_note(f);
	m->is_cut_from_metastore = cuts_metastore(f);
	machine_faults_set(m);
	switch (kind) {
	case FAULT_KILL:
		machine_kill(m, for_ns);
		break;
	case FAULT_POWER_LOSS:
		machine_power_cut(m, for_ns);
		f->cache_lost_ns = now_ns();
		break;
	case FAULT_SHUTDOWN:
		if (!m->is_ready || now_ns() < f->sound_since_ns + NS_PER_S)
			f->cache_lost_ns = now_ns();
		machine_shut_down(m);
		break;
	case FAULT_PAUSE:
		sim_node_pause(m->sim_node);
		break;
	case FAULT_FIREWALL:
		(f->until_ns % 2 ? sim_net_reject : sim_net_firewall)(m->sim_node, true);
		break;
	case FAULT_SLOW_LINK:
		sim_net_throttle(m->sim_node, SLOW_LINK_BYTES_PER_S);
		break;
	case FAULT_STORAGE_CUT:
	case FAULT_CUT:
	case FAULT_ISOLATION:
	case FAULT_LINKS:
		links_set(m, sim_net_cut);
		break;
	case FAULT_SMALL_MESSAGES:
		sim_net_degrade(m->sim_node, SMALL_MESSAGE_BYTES, 0);
		break;
	case FAULT_PACKET_LOSS:
		sim_net_degrade(m->sim_node, 0, LOSS_PERCENT);
		break;
	case FAULT_HUNG_DISK:
	case FAULT_SLOW_DISK:
		disk->stall_one_in = 1;
		disk->stall_ns = kind == FAULT_HUNG_DISK ? for_ns : SLOW_REQUEST_NS / (1 + world_chance(8));
		break;
	case FAULT_FAILING_DISK:
		disk->read_error_one_in = disk->write_error_one_in = disk->flush_error_one_in = 1;
		f->cache_lost_ns = f->disk_failed_ns = now_ns();
		f->awaits_pool = true;
		break;
	case FAULT_FULL_POOL:
		f->has_filler = true;
		f->filled_ns = now_ns();
		f->fillers++;
		fiber_spawn_big(rt_current(), "filler", filler_main, m);
		break;
	default:
		break;
	}
}

void fault_links_begin(struct machine *m, const struct broken_links *links, uint64_t for_ns)
{
	if (fault_of(m)->kind || run.is_calm ||
	    !(links->dropped || links->filtered || links->lacks_metastore))
		return;
	fault_of(m)->links = *links;
	fault_begin(m, FAULT_LINKS, for_ns);
}

static void resume(void *machine)
{
	struct machine *m = machine;
	if (fault_of(m)->kind != FAULT_PAUSE)
		sim_node_resume(m->sim_node);
}

static void process_restart(struct machine *m)
{
	enum sim_scratch state = SIM_SCRATCH_KEPT;
	if (world_chance(2)) {
		state = world_chance(3) ? SIM_SCRATCH_EMPTY : SIM_SCRATCH_MISSING;
		LOG_INFO("world.scratch",
			 state == SIM_SCRATCH_EMPTY ? "/dev/shm is empty" : "/dev/shm is missing",
			 F_STR("node", m->name));
	}
	sim_disk_set_scratch(sim_disk_find(m->sim_node, WORLD_DISK_PATH), state);
	machine_start(m);
}

static void fault_end(struct machine *m)
{
	struct fault *f = fault_of(m);
	struct sim_disk_faults *disk = disk_of(m);
	LOG_INFO("world.fault_ended", fault_name(f->kind), F_STR("node", m->name));
	f->sound_since_ns = now_ns() + (disk->stall_one_in ? SLOW_REQUEST_NS : 0);
	if (f->kind != FAULT_METASTORE_CUT && f->kind != FAULT_FULL_POOL)
		f->reachable_since_ns = f->sound_since_ns;
	if (f->kind == FAULT_CUT || f->kind == FAULT_STORAGE_CUT || f->kind == FAULT_SMALL_MESSAGES ||
	    f->kind == FAULT_PACKET_LOSS || f->kind == FAULT_LINKS)
		f->links_since_ns = now_ns();
	if (cuts_metastore(f))
		f->metastore_since_ns = now_ns() + LOST_CALL_NS;
	if (cuts_links(f->kind))
		links_set(m, sim_net_heal);
	if (f->kind == FAULT_SHUTDOWN && !m->was_shut_down)
		f->cache_lost_ns = now_ns();
	f->kind = FAULT_NONE;
	f->links = (struct broken_links){0};
	fault_links_cut(); /* two faults may have cut the same link */
	run.fault_changes++;
	disk->stall_one_in = disk->read_error_one_in = disk->write_error_one_in = disk->flush_error_one_in =
		0;
	sim_net_degrade(m->sim_node, 0, 0);
	sim_net_firewall(m->sim_node, false);
	sim_net_throttle(m->sim_node, 0);
	sim_at(w.sim, now_ns(), resume, m);
	m->is_cut_from_metastore = false;
	machine_faults_set(m);
	if (!m->rt)
		process_restart(m);
}

static void crash_loop_step(struct machine *m)
{
	run.disturbances++;
	fault_of(m)->next_ns = now_ns() + world_chance(m->rt ? NS_PER_S : 2 * NS_PER_S);
	if (m->rt)
		machine_kill(m, 0);
	else
		process_restart(m);
}

/* ---- the metastore ---- */

static void metastore_flaky_set(bool is_flaky)
{
	w.has_faults = is_flaky;
	machines_for_each (m)
		machine_faults_set(m);
	run.fault_changes++;
}

static void metastore_fault_begin(const char *what, uint64_t for_ns)
{
	LOG_INFO("world.fault", what, F_U64("ms", for_ns / NS_PER_MS));
	run.metastore_since_ns = u64_max(run.metastore_since_ns, now_ns() + for_ns + LOST_CALL_NS);
	run.fault_changes++;
	run.disturbances++;
	run.report->faults++;
}

void metastore_outage(const char *what, uint64_t for_ns)
{
	metastore_fault_begin(what, for_ns);
	if (!run.outage_until_ns)
		run.outage_since_ns = now_ns();
	run.outage_until_ns = u64_max(run.outage_until_ns, now_ns() + for_ns);
	meta_memory_outage(w.store, for_ns);
}

static void metastore_restore(uint64_t outage_ns)
{
	uint64_t revision =
		run.backup_revision + world_chance(meta_memory_revision(w.store) - run.backup_revision + 1);
	metastore_outage("metastore restore", outage_ns);
	meta_memory_restore(w.store, revision);
	run.was_restored = true;
	volumes_for_each (v)
		v->latest.is_forgotten = true;
	features_for_each(f) if ((*f)->metastore_restored)(*f)->metastore_restored(revision);
}

/* ---- all of them ---- */

void faults_tick(void)
{
	machines_for_each (m) {
		struct fault *f = fault_of(m);
		bool is_shutting_down = f->kind == FAULT_SHUTDOWN && m->rt;
		/* The daemon retries a failed disk at growing intervals. Until then its replicas do not work. */
		f->awaits_pool &= f->kind || !pool_works(m);
		if (f->awaits_pool)
			f->disk_failed_ns = f->sound_since_ns = f->reachable_since_ns =
				now_ns() + 2 * TICK_NS;
		health_note(f);
		if (pool_may_be_full(m))
			f->filled_ns = now_ns();
		if (f->kind && now_ns() >= f->until_ns && !is_shutting_down)
			fault_end(m);
		else if (f->kind == FAULT_HUNG_DISK)
			disk_of(m)->stall_ns = f->until_ns - now_ns();
		else if (f->kind == FAULT_CRASH_LOOP && now_ns() >= f->next_ns)
			crash_loop_step(m);
	}
	if (w.has_faults && now_ns() >= run.flaky_until_ns)
		metastore_flaky_set(false);
	if (run.outage_until_ns && now_ns() >= run.outage_until_ns) {
		LOG_INFO("world.fault_ended", "metastore outage");
		run.outage_until_ns = 0;
		run.fault_changes++;
	}
}

bool faults_are_over(void)
{
	machines_for_each (m)
		if (fault_of(m)->kind || fault_of(m)->has_filler || !m->is_ready || !pool_works(m))
			return false;
	return !w.has_faults && !run.outage_until_ns;
}

/* All at once, and one of them stays off for longer. */
static void all_machines_stop(enum fault_kind kind)
{
	const struct machine *last = machine_random();
	machines_for_each (m)
		fault_begin(m, kind, m == last ? fault_duration_ns() : world_chance(3 * NS_PER_S));
}

/* All machines lose power under an overwrite. Or the primary is only killed, and is back first. These clients are remote, so their writes are
 * durable when done (V11): the disks slow down for a moment, so that the write is in flight on all of them. */
static void blackout(struct volume *v)
{
	clients_hurry(v, 2 * BLACKOUT_AIM_NS);
	fiber_sleep(BLACKOUT_AIM_NS); /* so that the head has blocks to overwrite */
	waitq_wait_until(&v->overwritten, now_ns() + BLACKOUT_AIM_NS);
	const uint64_t usual_ns = disk_of(w.machines)->latency_max_ns;
	machines_for_each (m)
		disk_of(m)->latency_max_ns = 100 * NS_PER_MS;
	fiber_sleep(NS_PER_MS + world_chance(5 * NS_PER_MS));
	machines_for_each (m)
		disk_of(m)->latency_max_ns = usual_ns;
	struct machine *primary = primary_of(v);
	if (primary && world_chance(3) == 0)
		fault_begin(primary, FAULT_KILL, 0);
	all_machines_stop(FAULT_POWER_LOSS);
}

void fault_inject(void)
{
	uint64_t for_ns = fault_duration_ns();
	switch (world_chance(28)) {
	case 0 ... 1:
		metastore_outage("metastore outage", for_ns);
		break;
	case 2 ... 3:
		metastore_fault_begin("metastore calls are lost or late", for_ns);
		run.flaky_until_ns = u64_max(run.flaky_until_ns, now_ns() + for_ns);
		metastore_flaky_set(true);
		break;
	case 4:
		if (!run.was_restored)
			metastore_restore(NS_PER_S + for_ns / 4);
		break;
	case 5:
		all_machines_stop(world_chance(2) ? FAULT_SHUTDOWN : FAULT_POWER_LOSS);
		break;
	case 6 ... 9:
		blackout(&run.volumes[world_chance(run.volume_count)]);
		break;
	default: {
		/* Half of them hit a primary. */
		struct machine *m =
			world_chance(2) ? primary_of(&run.volumes[world_chance(run.volume_count)]) : NULL;
		m = m ? m : machine_random();
		fault_begin(m, (enum fault_kind)(1 + world_chance(FAULT_LINKS - 1)), for_ns);
	}
	}
}
