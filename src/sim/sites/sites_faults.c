/* sites_faults.c: what fails: machines, links, pools, the way to the target and its objects, wall clocks and metastores. */
#include "sim/sites/sites_private.h"

#include "sim/sim_wall.h"

enum fault_kind {
	KILL,
	POWER_CUT,
	LINK,
	NO_METASTORE,
	BLACKOUT,
	NO_TARGET,
	NODE_WITHOUT_TARGET,
	FLAKY_TARGET,
	FULL_POOLS,
	FAULT_KINDS
};

struct fault {
	enum fault_kind kind;
	struct site *site;
	struct machine *machine;
	uint64_t for_ns;
};

static struct {
	bool has_fault[2], has_flaky_target[3]; /* by site */
	bool lacks_target[MACHINES];
	int64_t offsets_s[MACHINES];
	char filler_ids[MACHINES][UUID_TEXT_LEN + 1]; /* "": its pool is not kept full */
	bool is_filling[MACHINES], is_full[MACHINES];
} faults;

static enum objects_fate request_see(void *, enum objects_op, const char *)
{
	static const enum objects_fate fates[] = {OBJECTS_REFUSED, OBJECTS_REPLY_LOST, OBJECTS_LOST,
						  OBJECTS_LATE};
	const size_t machine = (size_t)(machine_running() - w.machines), site = machine / SITE_MACHINES;
	if (faults.lacks_target[machine])
		return OBJECTS_REFUSED;
	return faults.has_flaky_target[site] && !world_chance(6) ? fates[world_chance(ARRAY_COUNT(fates))]
								 : OBJECTS_SERVED;
}

void faults_reset()
{
	faults = (typeof(faults)){};
	*objects_memory_faults(net.objects) = (struct objects_faults){
		.latency_max_ns = (w.seed % 3 ? 10 : 100) * NS_PER_MS, .hook = request_see};
}

/* ---- full pools ---- */

/* In the machine's process. Half of the fillers also take what is freed later. */
static void filler_main(void *machine)
{
	static alignas(RT_IO_ALIGN) uint8_t data[256 * KiB];
	const struct machine *m = machine;
	const size_t index = (size_t)(m - w.machines);
	const bool is_greedy = world_chance(2);
	struct engine *e;
	struct uuid id;
	memset(data, 1, sizeof(data));
	int err = uuid_parse(faults.filler_ids[index], &id) ?: engine_open_id(m->engines, &id, &e);
	assert(!err);
	for (uint64_t at = 0, bytes = sizeof(data);
	     *faults.filler_ids[index] && (is_greedy || !faults.is_full[index]);) {
		err = engine_write(e, data, at, (uint32_t)bytes, 0);
		assert(!err || err == OXE_NOSPC);
		if (!err) {
			at += bytes;
		} else if (bytes > 4 * KiB) {
			bytes /= 4;
		} else {
			faults.is_full[index] = true;
			fiber_sleep(NS_PER_S / 2);
		}
	}
	engine_close(e);
	faults.is_filling[index] = false;
}

static void pool_fill(const struct site *site, struct machine *m, bool is_on)
{
	const size_t index = (size_t)(m - w.machines);
	const struct site node = {site->name, m, .machine_count = 1};
	char *id = faults.filler_ids[index];
	ANSWER a = {};
	if (is_on) {
		id_draw(id);
		faults.is_full[index] = false;
		if (!ask(&node, &a,
			 "POST /v1/volumes {'name':'filler%u','id':'%s','size_bytes':%llu,'pool':'%s'}",
			 ++net.serial, id, (unsigned long long)w.options.disk_bytes, m->name))
			breach("setup", "node %s refuses a local volume: %s", m->name,
			       document_text(a.json, "message"));
		faults.is_filling[index] = true;
		fiber_spawn_big(m->rt, "filler", filler_main, m);
		while (faults.is_filling[index] && !faults.is_full[index])
			fiber_sleep(NS_PER_S / 10);
		net.met |= FULL_POOL;
	} else if (*id) {
		char text[UUID_TEXT_LEN + 1];
		memcpy(text, id, sizeof(text));
		*id = '\0';
		while (faults.is_filling[index])
			fiber_sleep(NS_PER_S / 10);
		if (!ask(&node, &a, "DELETE /v1/volumes/%s?purge=true", text) && a.status != 404)
			breach("full", "a volume cannot be deleted from a full pool: %s",
			       document_text(a.json, "message"));
		net.faults_end_ns = u64_max(net.faults_end_ns, now_ns());
	}
}

void pools_keep_full(struct site *site, void (*fn)(struct site *site))
{
	assert(!faults.has_fault[site - net.sites]);
	story_tell("fault: the pools of site %s stay full", site->name);
	faults.has_fault[site - net.sites] = true;
	net.report->faults++;
	for (uint32_t i = 0; i < SITE_MACHINES; i++)
		pool_fill(site, &site->machines[i], true);
	fn(site);
	for (uint32_t i = 0; i < SITE_MACHINES; i++)
		pool_fill(site, &site->machines[i], false);
	faults.has_fault[site - net.sites] = false;
}

/* ---- faults that end by themselves ---- */

static void fault_set(const struct fault *f, bool is_on)
{
	const size_t site = (size_t)(f->site - net.sites);
	struct machine *m = f->machine;
	switch (f->kind) {
	case KILL:
	case POWER_CUT:
	case BLACKOUT:
		for (struct machine *each = f->site->machines; each < f->site->machines + SITE_MACHINES;
		     each++)
			if (is_on && (each == m || f->kind == BLACKOUT))
				(f->kind == KILL ? machine_kill : machine_power_cut)(each, 0);
			else if (!is_on && !each->rt)
				machine_start(each);
		break;
	case LINK:
		for (struct machine *peer = f->site->machines; peer < f->site->machines + SITE_MACHINES;
		     peer++) {
			if (peer == m)
				continue;
			(is_on ? sim_net_cut : sim_net_heal)(w.sim, m->sim_node, peer->sim_node);
			(is_on ? sim_net_cut : sim_net_heal)(w.sim, peer->sim_node, m->sim_node);
		}
		break;
	case NO_METASTORE:
		m->is_cut_from_metastore = is_on;
		machine_faults_set(m);
		break;
	case NO_TARGET:
		memset(&faults.lacks_target[site * SITE_MACHINES], is_on, SITE_MACHINES);
		break;
	case NODE_WITHOUT_TARGET:
		faults.lacks_target[m - w.machines] = is_on;
		break;
	case FULL_POOLS:
		for (struct machine *each = f->site->machines; each < f->site->machines + SITE_MACHINES;
		     each++)
			if (!is_on || each == m || world_chance(2))
				pool_fill(f->site, each, is_on);
		break;
	default:
		faults.has_flaky_target[site] = is_on;
	}
}

static void fault_main(void *fault)
{
	static const char *const names[] = {
		"kill",	     "power cut", "broken links",	    "no metastore",
		"blackout",  "no target", "no target for one node", "flaky target",
		"full pools"};
	static_assert(ARRAY_COUNT(names) == FAULT_KINDS);
	struct fault *f = fault;
	story_tell("fault: %s, site %s, node %s, for %.3f s", names[f->kind], f->site->name, f->machine->name,
		   (double)f->for_ns / NS_PER_S);
	fault_set(f, true);
	net.faults_end_ns = u64_max(net.faults_end_ns, now_ns() + f->for_ns);
	fiber_sleep(f->for_ns);
	fault_set(f, false);
	story_tell("the fault of site %s is over", f->site->name);
	faults.has_fault[f->site - net.sites] = false;
	free(f);
}

/* Each site has one at a time. Several faults of one cluster are for --nodes. */
void fault_draw()
{
	struct site *site = &net.sites[world_chance(2)];
	if (faults.has_fault[site - net.sites])
		return;
	/* Little happens most of the time, so it waits for one of the next steps of whatever the site does. */
	const uint64_t revision = meta_memory_revision(site->store) + world_chance(8);
	for (const uint64_t until_ns = now_ns() + NS_PER_S;
	     meta_memory_revision(site->store) < revision && now_ns() < until_ns;)
		fiber_sleep(4 * NS_PER_MS);
	struct fault *f = mem_alloc(sizeof(*f));
	*f = (struct fault){(enum fault_kind)world_chance(FULL_POOLS), site};
	if ((net.allowed & FULL_POOL) && !world_chance(4))
		f->kind = FULL_POOLS;
	f->machine = &site->machines[world_chance(SITE_MACHINES)];
	f->for_ns = NS_PER_S / 2 + world_chance((world_chance(2) ? 3 : 50) * NS_PER_S);
	faults.has_fault[site - net.sites] = true;
	net.faults_end_ns = u64_max(net.faults_end_ns, now_ns() + f->for_ns);
	net.report->faults++;
	net.disturbances++;
	fiber_spawn_big(rt_current(), "fault", fault_main, f);
}

bool site_has_fault(const struct site *site)
{
	return faults.has_fault[site - net.sites];
}

void faults_await()
{
	while (faults.has_fault[0] || faults.has_fault[1])
		fiber_sleep(NS_PER_S / 4);
	objects_memory_deliver_late(net.objects);
}

/* ---- clocks ---- */

static void clock_set(struct machine *m, int64_t offset_s)
{
	if (faults.offsets_s[m - w.machines] == offset_s)
		return;
	story_tell("fault: the clock of node %s is off by %lld s", m->name, (long long)offset_s);
	faults.offsets_s[m - w.machines] = offset_s;
	sim_node_set_wall(m->sim_node, true_wall_ns(now_ns()) + (uint64_t)offset_s * NS_PER_S);
	model_clock_note(m, offset_s * (int64_t)NS_PER_S);
	net.disturbances++;
}

void clocks_step()
{
	static const int64_t steps_s[] = {20, 90, 600, 600, 9 * 3600, 40 * 86400};
	if (!clocks_are_right() && world_chance(2))
		return clocks_correct();
	const int64_t offset_s = steps_s[world_chance(ARRAY_COUNT(steps_s))] * (world_chance(2) ? 1 : -1);
	const struct site *site = &net.sites[world_chance(2)];
	const uint64_t only = world_chance(3 * SITE_MACHINES);
	for (uint32_t i = 0; i < SITE_MACHINES; i++)
		if (only >= SITE_MACHINES || i == only)
			clock_set(&site->machines[i], offset_s);
	net.met |= WRONG_CLOCK;
	net.report->faults++;
}

void clocks_correct()
{
	machines_for_each (m)
		clock_set(m, 0);
}

bool clocks_are_right()
{
	return bytes_are_zero(faults.offsets_s, sizeof(faults.offsets_s));
}

/* ---- what is stored ---- */

/* One of the last points or any pack of a volume. A volume that is being restored into would need a person, so it is spared. */
void object_damage()
{
	struct volume *v = &net.volumes[world_chance(net.volume_count)];
	const char *folder = world_chance(2) ? "/points/" : "/packs/";
	char *chosen = nullptr;
	if (!v->exists || v->copies[0].is_detached || v->copies[1].is_detached)
		return;
	for (size_t i = 0; i < objects_memory_count(net.objects); i++) {
		const char *name = objects_memory_name(net.objects, i);
		if (strstr(name, v->id) && strstr(name, folder) && (!chosen || world_chance(2))) {
			free(chosen);
			chosen = mem_strdup(name);
		}
	}
	if (chosen && objects_memory_damage(net.objects, chosen, (enum objects_damage)world_chance(3))) {
		story_tell("fault: %s of %s is damaged", chosen, v->label);
		v->is_damaged = true;
		net.met |= DAMAGED_OBJECT;
		net.report->faults++;
	}
	free(chosen);
}

void metastore_roll_back(struct site *site, uint64_t revision)
{
	constexpr uint64_t outage_ns = 3 * NS_PER_S;
	story_tell("fault: the metastore of site %s goes back from revision %llu to %llu", site->name,
		   (unsigned long long)meta_memory_revision(site->store), (unsigned long long)revision);
	meta_memory_outage(site->store, outage_ns);
	meta_memory_restore(site->store, revision);
	volumes_for_each (v) {
		copy_at(v, site)->may_be_replaced |= copy_at(v, site)->service != CLOSED;
		if (v->was_regrouped)
			v->grouped_ns = NEVER;
	}
	net.met |= RESTORED_METASTORE;
	net.faults_end_ns = u64_max(net.faults_end_ns, now_ns() + outage_ns);
	net.report->faults++;
	fiber_sleep(outage_ns + 10 * NS_PER_S);
}
