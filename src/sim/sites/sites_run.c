/* sites_run.c: one seed from beginning to end. See sites_run.h. */
#include "sim/sites/sites_private.h"

#include "base/budget.h"

#include <stdarg.h>
#include <stdio.h>

constexpr uint64_t SEED_LIMIT_NS = 4 * 3600 * NS_PER_S;

struct sites_state net;

/* The files in each machine's data directory that the world does not keep: {NAME: TEXT}. */
static struct js *files[MACHINES];

void story_tell(const char *format, ...)
{
	char line[3000];
	va_list args;
	if (!net.spec->tell)
		return;
	const int len = snprintf(line, sizeof(line), "%10.3f  --- ", (double)now_ns() / NS_PER_S);
	va_start(args, format);
	vsnprintf(line + len, sizeof(line) - (size_t)len, format, args);
	va_end(args);
	net.spec->tell(line);
}

void breach(const char *check, const char *format, ...)
{
	static const char *const circumstances[] = {"WRONG_CLOCK", "DAMAGED_OBJECT", "RESTORED_METASTORE",
						    "REVERTED",	   "REGROUPED",	     "SECOND_SCHEDULE",
						    "DELETED",	   "RENAMED",	     "FORCED",
						    "FULL_POOL",   "SECOND_OPERATOR"};
	char what[sizeof(net.report->what)];
	va_list args;
	const int len = snprintf(what, sizeof(what), "%s: ", check);
	va_start(args, format);
	vsnprintf(what + len, sizeof(what) - (size_t)len, format, args);
	va_end(args);
	story_tell("BREACH of %s", what);
	if (!w.is_done) {
		char met[160] = "";
		for (size_t i = 0; i < ARRAY_COUNT(circumstances); i++)
			if (net.met >> i & 1)
				snprintf(met + strlen(met), sizeof(met) - strlen(met), " %s",
					 circumstances[i]);
		snprintf(net.report->what, sizeof(net.report->what), "%.800s [after:%s]", what,
			 *met ? met : " nothing special");
		net.has_failed = true;
	}
	w.is_done = true;
	for (;;)
		fiber_park();
}

/* ---- the nodes ---- */

struct machine *machine_running()
{
	machines_for_each (m)
		if (m->rt && rt_current() && m->rt == rt_control(rt_current()))
			return m;
	return nullptr;
}

static void log_take(void *, const struct log_event *event)
{
	const struct machine *speaker = machine_running();
	char text[700], line[760];
	sim_trace(w.sim, event->event, 0, 0, 0);
	if (!net.spec->tell)
		return;
	log_format_text(event, text, sizeof(text));
	snprintf(line, sizeof(line), "%10.3f  %-3s %s", (double)now_ns() / NS_PER_S,
		 speaker ? speaker->name : "-", text);
	net.spec->tell(line);
}

static int file_load(const char *name, char **text)
{
	const char *saved = js_text(js_get(files[machine_running() - w.machines], name));
	*text = saved ? mem_strdup(saved) : nullptr;
	return saved ? 0 : OXE_NOENT;
}

static int file_save(const char *name, const char *text)
{
	js_set_text(files[machine_running() - w.machines], name, text);
	return 0;
}

/* In the order of daemon/oxbowd_run.c. */
static void process_begin(struct machine *m)
{
	api_cleanup_start(m->api);
	api_backups_start(m->api, objects_memory_factory(net.objects));
	api_backup_roster_start(m->api, file_load, file_save);
	api_schedules_start(m->api, nullptr);
}

/* ---- the director ---- */

static void order_give(bool is_restorable)
{
	static const struct {
		void (*run)(struct order *o);
		uint32_t weight;
		enum scope scope;
		enum circumstance needs;
		bool needs_both_sites, changes_volumes;
	} orders[] = {
		{order_move, 6, SOME_SERVED, .needs_both_sites = true},
		{order_promote, 7, SOME},
		{order_demote, 3, SOME_SERVED},
		{order_restore, 5, SOME, .changes_volumes = true},
		{order_restore_into, 4, ONE_SERVED, REVERTED},
		{order_revert, 6, ONE_SERVED, REVERTED, .changes_volumes = true},
		{order_restore_all, 4, SOME},
		{order_rehearse, 3, SOME},
		{order_backup, 2, ONE_SERVED},
		{order_create, 1, ONE_SERVED, .changes_volumes = true},
		{order_delete, 2, ONE_SERVED, DELETED, true, true},
		{order_rename, 3, ONE_SERVED, RENAMED},
		{order_label, 2, ONE_SERVED},
		{order_regroup, 3, ONE_SERVED, REGROUPED, true},
		{order_schedule, 1, ONE_SERVED},
		{order_second_schedule, 3, ONE_SERVED, SECOND_SCHEDULE},
	};
	for (;;) {
		auto o = &orders[world_chance(ARRAY_COUNT(orders))];
		if (world_chance(7) < o->weight && (net.allowed & o->needs) == o->needs &&
		    !(is_restorable && o->changes_volumes))
			return order_start(o->run, o->scope, o->needs_both_sites);
	}
}

/* A metastore goes back past a few orders. It forgets no volume and no change of replicas: --nodes has those, and what a person must do then. */
static void metastore_story()
{
	struct site *site = &net.sites[world_chance(2)];
	faults_await();
	orders_await();
	fiber_sleep(u64_max(net.faults_end_ns + 40 * NS_PER_S, now_ns()) - now_ns());
	volumes_for_each (v) {
		ANSWER a = {};
		if (v->exists && !ask(site, &a, "GET /v1/volumes/%s", v->id))
			return;
	}
	const uint64_t revision = meta_memory_revision(site->store);
	for (uint64_t count = 1 + world_chance(3); count > 0; count--) {
		order_give(true);
		fiber_sleep(world_chance(10 * NS_PER_S));
		orders_await();
	}
	metastore_roll_back(site, revision);
}

static void director_main(void *)
{
	static const uint64_t pauses_ns[] = {NS_PER_S / 5, 3 * NS_PER_S, 15 * NS_PER_S, 50 * NS_PER_S};
	objects_memory_faults(net.objects)->clock = rt_current();
	fiber_sleep(NS_PER_S);
	sites_set_up();
	for (uint64_t steps = 6 + world_chance(14); steps > 0; steps--) {
		fiber_sleep(world_chance(pauses_ns[world_chance(ARRAY_COUNT(pauses_ns))]));
		if ((net.allowed & WRONG_CLOCK) && !world_chance(4))
			clocks_step();
		if ((net.allowed & DAMAGED_OBJECT) && !world_chance(4))
			object_damage();
		if ((net.allowed & RESTORED_METASTORE) && !world_chance(8))
			metastore_story();
		if ((net.allowed & FULL_POOL) && !world_chance(10))
			full_site_check();
		if (!world_chance(30))
			drill();
		if (!world_chance(6))
			fault_draw();
		order_give(false);
		if (!world_chance(3))
			fault_draw();
	}
	end_check();
	w.is_done = true;
}

bool sites_run(const struct sites_spec *spec, struct sites_report *report)
{
	/* A seed has each circumstance with a chance of one quarter, so that most seeds reach the checks that it would suspend. */
	const uint64_t bits = hash_u64(spec->seed);
	*report = (struct sites_report){};
	net = (struct sites_state){
		.spec = spec,
		.report = report,
		.objects = objects_memory_new(spec->seed),
		.allowed = (enum circumstance)((bits & bits >> 16 & 0xffff) | (bits >> 32 & 3 ? FORCED : 0))};
	budget_measured(0);
	world_new(&(struct world_options){.seed = spec->seed,
					  .machine_count = MACHINES,
					  .disk_bytes = (net.allowed & FULL_POOL ? 32 : 96) * MiB,
					  .is_plain = spec->seed % 4 != 0,
					  .process_begin = process_begin});
	struct rt *server = sim_node_rt(w.server);
	net.sites[0] = (struct site){"A", w.machines, w.store, &net.sites[1], SITE_MACHINES};
	net.sites[1] = (struct site){"B", w.machines + SITE_MACHINES, meta_memory_new(server, ~spec->seed, 0),
				     &net.sites[0], SITE_MACHINES};
	net.empty =
		(struct site){"C", w.machines + MACHINES - 1, meta_memory_new(server, bits, 0), nullptr, 1};
	/* No process has run yet. */
	machines_for_each (m) {
		m->own_store = m == net.empty.machines ? net.empty.store
						       : net.sites[m >= net.sites[1].machines].store;
		files[m - w.machines] = js_object();
	}
	model_reset();
	faults_reset();
	log_sink_set(log_take, nullptr, LOG_LEVEL_INFO);
	sim_shuffle(w.sim, spec->seed % 2 == 0);
	fiber_spawn_big(sim_node_rt(w.host), "director", director_main, nullptr);
	if (sim_run(w.sim, &w.is_done, SEED_LIMIT_NS) != SIM_DONE) {
		snprintf(report->what, sizeof(report->what), "ends: the seed is not over after four hours");
		net.has_failed = true;
	}
	report->virtual_ns = now_ns();
	report->hash = sim_trace_hash(w.sim);
	log_sink_set(nullptr, nullptr, LOG_LEVEL_ERROR);
	machines_for_each (m) {
		machine_kill(m, 0);
		js_free(files[m - w.machines]);
	}
	sim_node_kill(w.server);
	meta_memory_free(net.sites[1].store);
	meta_memory_free(net.empty.store);
	world_free();
	objects_memory_free(net.objects);
	model_end();
	return !net.has_failed;
}
