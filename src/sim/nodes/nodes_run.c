/* nodes_run.c: one seed from beginning to end, and what the checkers know of the cluster. See nodes_run.h. */
#include "backup/objects/objects_memory.h"
#include "base/budget.h"
#include "control/context/node_impl.h"
#include "control/volume/replicated/replicated.h"
#include "sim/nodes/nodes_private.h"
#include "sim/pool/pool_run.h"

#include <stdarg.h>

#define REPLACE_NS	(20 * NS_PER_S)
#define POOL_BYTES	(32 * MiB)
#define BULK_POOL_BYTES (8 * MiB) /* for the volume of nodes_blame.c */
#define IDS_SALT	562381u	  /* no seed that the tests keep for another story draws feature_ids */
#define TRASH_SALT	1152744u  /* the same for feature_trash */
#define LINKS_SALT	100262u	  /* and for feature_links, */
#define LINKS_FROM_SEED 20000000u /* which no lower seed draws */
#define SEED_LIMIT_NS	(3600 * NS_PER_S)

struct nodes_state run;
bool run_breaks_links;

/* Restores need backups, and finish before them. */
const struct feature *const features[] = {&feature_restores,
					  &feature_backups,
					  &feature_groups,
					  &feature_keys,
					  &feature_leases,
					  &feature_damage,
					  &feature_quorum,
					  &feature_bulk,
					  &feature_primaries,
					  &feature_balance,
					  &feature_tokens,
					  &feature_ids,
					  &feature_clocks,
					  &feature_trash,
					  &feature_space,
					  &feature_hosts,
					  &feature_points,
					  &feature_links,
					  NULL};

void nodes_fail(const char *format, ...)
{
	witnesses_check();
	while (run.report->is_undetectable)
		fiber_park();
	va_list args;
	va_start(args, format);
	if (!run.has_failed)
		vsnprintf(run.report->what, sizeof(run.report->what), format, args);
	va_end(args);
	LOG_ERROR("world.failed", run.report->what);
	run.has_failed = w.is_done = true;
	for (;;)
		fiber_park();
}

const char *complaint(const char *format, ...)
{
	static char message[600];
	va_list args;
	va_start(args, format);
	vsnprintf(message, sizeof(message), format, args);
	va_end(args);
	return message;
}

/* ---- the cluster, seen from outside ---- */

const struct facts *records(void)
{
	const struct node *best = NULL;
	machines_for_each (m) {
		/* After a restore, a node may know revisions that the metastore has forgotten. */
		if (!m->rt || !node_facts(m->node) || !m->meta || meta_memory_is_outdated(m->meta))
			continue;
		if (!best || node_store_revision(m->node) > node_store_revision(best))
			best = m->node;
	}
	return best ? node_facts(best) : NULL;
}

struct machine *machine_named(const char *name)
{
	machines_for_each (m)
		if (strcmp(m->name, name) == 0)
			return m;
	return NULL;
}

struct machine *machine_of_pool(const struct uuid *pool_id)
{
	const struct facts *f = records();
	const struct fact_pool *pool = f ? facts_pool(f, pool_id) : NULL;
	return pool ? machine_named(pool->name) : NULL;
}

struct machine *primary_of(const struct volume *v)
{
	const struct facts *f = records();
	const struct fact_volume *record = f ? facts_volume(f, &v->id) : NULL;
	const struct fact_node *node = record ? facts_node(f, &record->home_id) : NULL;
	if (node) {
		struct volume *seen = (struct volume *)(uintptr_t)v;
		seen->last_primary = machine_named(node->name);
		seen->was_replicated = true;
	}
	return v->last_primary;
}

struct machine *machine_serving(const struct uuid *volume_id)
{
	const struct facts *f = records();
	const struct fact_local *local;
	if (!f)
		return NULL;
	const struct fact_volume *record = facts_volume(f, volume_id);
	const struct fact_node *node = record ? facts_node(f, &record->home_id) : NULL;
	if (node)
		return machine_named(node->name);
	list_for_each (local, &f->locals, link)
		if (uuid_equal(&local->volume_id, volume_id))
			return machine_of_pool(&local->pool_id);
	return NULL;
}

bool pool_works(const struct machine *m)
{
	return m->rt && !list_empty(&m->node->pools->list) &&
	       pool_is_open(list_first(&m->node->pools->list, struct node_pool, link));
}

bool engine_status(const struct machine *m, const struct uuid *volume_id, struct mirror_status *out)
{
	const struct replicated *keeper = m->rt ? replicated_find(m->node, volume_id) : NULL;
	if (!keeper || !keeper->mirror)
		return false;
	mirror_status(keeper->mirror, out);
	return true;
}

/* ---- the log ---- */

const struct log_field *event_field(const struct log_event *event, const char *key)
{
	const struct log_field *f = event->fields;
	while (f < event->fields + event->field_count && strcmp(f->key, key) != 0)
		f++;
	assert(f < event->fields + event->field_count);
	return f;
}

static const struct uuid *event_id(const struct log_event *event, const char *key)
{
	return event_field(event, key)->uuid;
}

/* A removal is logged for each replica, once the set has changed. The heads are sealed next, and then the set is settled. */
static void set_change_take(const struct machine *speaker, const struct log_event *event)
{
	bool is_removal = strcmp(event->event, "replica.offline") == 0;
	if (is_removal) {
		blame_removed(speaker, event);
		space_removed(event);
	}
	if (!is_removal && strncmp(event->event, "replica_set.", strlen("replica_set.")) != 0)
		return;
	volumes_for_each (v) {
		if (!uuid_equal(&v->id, event_id(event, "volume")))
			continue;
		if (is_removal)
			witnesses_removed(v, speaker, event_id(event, "pool"));
		else
			witnesses_note(v);
	}
}

static void log_take(void *ctx, const struct log_event *event)
{
	struct machine *speaker = NULL;
	char text[700], line[760];
	(void)ctx;
	machines_for_each (m)
		if (m->rt && rt_current() && m->rt == rt_control(rt_current()))
			speaker = m;
	sim_trace(w.sim, event->event, 0, 0, 0);
	run.engine_starts += strcmp(event->event, "volume.engine_started") == 0;
	run.moves_at_will += strcmp(event->event, "volume.relocated") == 0;
	if (speaker)
		set_change_take(speaker, event);
	if (speaker && (strcmp(event->event, "volume.primary_changed") == 0 ||
			strcmp(event->event, "volume.relocated") == 0))
		blame_moved(speaker, event);
	balance_logged(event);
	features_for_each(f) if ((*f)->logged)(*f)->logged(event);
	/* A restore can remove a record that was too short-lived for primary_of() to see. */
	if (strcmp(event->event, "volume.engine_started") == 0)
		volumes_for_each (v)
			v->was_replicated |= uuid_equal(&v->id, event_id(event, "volume"));
	/* Two moves within a tick can bring a volume back to the same node, which is a new primary all the same. */
	if (strcmp(event->event, "volume.moved") == 0 || strcmp(event->event, "volume.relocated") == 0)
		volumes_for_each (v)
			if (uuid_equal(&v->id, event_id(event, "volume")))
				v->servable_since_ns = now_ns();
	/* Only warnings and errors, because formatting every event would be a large part of a seed's cost. */
	if (speaker && event->level >= LOG_LEVEL_WARN)
		events_add(speaker->events, rt_wall_ns(speaker->rt), event);
	if (!run.spec->tell)
		return;
	log_format_text(event, text, sizeof(text));
	snprintf(line, sizeof(line), "%10.3f  %-3s %s", (double)now_ns() / NS_PER_S,
		 speaker ? speaker->name : "-", text);
	run.spec->tell(line);
}

/* ---- the director ---- */

static void volume_make(struct volume *v)
{
	char body[260], id[UUID_TEXT_LEN + 1];
	v->index = (uint32_t)(v - run.volumes);
	v->id = rt_random_uuid(rt_current());
	v->use = v->id.b[0] % USES;
	v->size_bytes = VOLUME_BYTES;
	v->lba_bytes = world_chance(2) ? SECTOR_BYTES : CELL_BYTES;
	v->wanted = (uint32_t[]){0, 1, 2, 2, 3, 3, 3, 3}[world_chance(8)];
	snprintf(v->name, sizeof(v->name), "v%u", v->index);
	snprintf(body, sizeof(body),
		 "{\"name\":\"%s\",\"id\":\"%s\",\"size_bytes\":%llu,\"block_size_bytes\":%u,\"replicas\":%u,"
		 "\"encrypted\":%s,\"labels\":{%s}}",
		 v->name, uuid_format(&v->id, id), (unsigned long long)v->size_bytes, v->lba_bytes, v->wanted,
		 v->is_encrypted ? "true" : "false",
		 v->use == USED_BY_BOTH ? "\"writers/shared\":\"true\"" : "");
	struct machine *m = machine_random();
	v->last_primary = v->birthplace = v->wanted ? NULL : m;
	int status = api_on(m, NULL, "POST", body, "/v1/volumes");
	if (status != 201)
		nodes_fail("creating volume %s in a healthy cluster gives status %d", v->name, status);
}

static void watcher_main(void *arg)
{
	(void)arg;
	for (;; fiber_sleep(TICK_NS)) {
		faults_tick();
		witnesses_check();
		blame_check();
		errors_note();
		candour_check_metastore();
		volumes_for_each (v) {
			primary_of(v); /* notes it */
			witnesses_note(v);
			progress_check(v);
			links_check(v);
			candour_check(v);
		}
	}
}

/* Little happens most of the time, so half of the faults wait for a change in the metastore, and hit the work that it began. */
static void change_await(void)
{
	uint64_t revision = meta_memory_revision(w.store), until_ns = now_ns() + 2 * NS_PER_S;
	while (meta_memory_revision(w.store) == revision && now_ns() < until_ns)
		fiber_sleep(10 * NS_PER_MS);
	fiber_sleep(world_chance(30 * NS_PER_MS));
}

static void director_main(void *arg)
{
	static const uint64_t pauses_ns[] = {50 * NS_PER_MS, NS_PER_S, 6 * NS_PER_S, 24 * NS_PER_S};
	(void)arg;
	fiber_sleep(NS_PER_S);
	volumes_for_each (v)
		volume_make(v);
	features_for_each(f)
	{
		LOG_INFO("world.feature", (*f)->name);
		if ((*f)->begin)
			(*f)->begin();
	}
	volumes_for_each (v)
		clients_start(v);
	fiber_sleep(NS_PER_S);
	run.backup_revision = meta_memory_revision(w.store);
	fiber_spawn_big(rt_current(), "watcher", watcher_main, NULL);
	if (run.spec->seed % 8 == 7) /* it makes a seed four times as costly */
		fiber_spawn_big(rt_current(), "viewer", viewer_main, NULL);
	features_for_each(f) if ((*f)->first_order)(*f)->first_order();
	for (uint64_t steps = 4 + world_chance(12); steps > 0; steps--) {
		/* The budget is the process's, so all nodes run out of memory together. */
		budget_measured(run.spec->seed % 8 == 5 && steps % 3 ? 2 * BUDGET_UNLIMITED : 0);
		if (world_chance(3))
			feature_order_give();
		if (world_chance(2)) {
			order_give();
		} else {
			if (world_chance(2))
				change_await();
			fault_inject();
		}
		fiber_sleep(world_chance(pauses_ns[world_chance(ARRAY_COUNT(pauses_ns))]));
	}
	budget_measured(0);
	features_for_each(f) if ((*f)->last_order)(*f)->last_order();
	recovery_check();
	w.is_done = true;
}

/* Each feature is in half of the seeds, so that some have few and spend their steps on those. One seed in eight has all.
 * Ids are used again in a quarter, and another quarter has a trash. */
static void features_draw(uint64_t seed)
{
	uint64_t bits = seed % 8 == 3 ? UINT64_MAX : hash_u64(~seed);
	bool has_restores = false;
	for (uint32_t i = 0; features[i]; i++) {
		bool is_drawn = (bits >> i & 1) || (features[i] == &feature_backups && has_restores);
		if (features[i] == &feature_ids)
			is_drawn = hash_u64(seed + IDS_SALT) % 4 == 0;
		if (features[i] == &feature_trash)
			is_drawn = hash_u64(seed + TRASH_SALT) % 4 == 0;
		if (features[i] == &feature_links)
			is_drawn = run_breaks_links ||
				   (seed >= LINKS_FROM_SEED && hash_u64(seed + LINKS_SALT) % 2 == 0);
		if (features[i] == &feature_space)
			is_drawn = run_fills_pools(seed);
		if (features[i] == &feature_points || (features[i] == &feature_backups && !is_drawn))
			is_drawn = run_has_points;
		has_restores |= is_drawn && features[i] == &feature_restores;
		run.features |= is_drawn ? 1u << i : 0;
		if (features[i]->reset)
			features[i]->reset(is_drawn);
	}
}

static void process_begin(struct machine *m)
{
	tokens_process_begin(m);
	points_process_begin(m);
}

bool nodes_run(const struct nodes_spec *spec, struct nodes_report *report)
{
	uint32_t nodes = spec->node_count ? spec->node_count : 3 + (uint32_t)(hash_u64(spec->seed) % 3);
	uint32_t volumes = spec->volume_count ? spec->volume_count : 2 + (uint32_t)(spec->seed % 2);
	*report = (struct nodes_report){0};
	run = (struct nodes_state){.spec = spec,
				   .report = report,
				   .volumes = mem_zalloc(volumes * sizeof(*run.volumes)),
				   .volume_count = volumes,
				   .disk_bytes = POOL_BYTES * (1 + volumes / nodes) + BULK_POOL_BYTES,
				   .objects = objects_memory_new(spec->seed),
				   .faults =
					   mem_zalloc((nodes + 1) * sizeof(*run.faults))}; /* one may join */
	group_init(&run.orders);
	group_init(&run.clients);
	budget_measured(0); /* a seed that failed may have left it full */
	features_draw(spec->seed);
	world_new(&(struct world_options){.seed = spec->seed,
					  .machine_count = nodes,
					  .disk_bytes = run.disk_bytes,
					  .replace_ns = REPLACE_NS,
					  .stores_crcs = run_pool_hashes(spec->seed) == HASHES_NEVER,
					  .objects = objects_memory_factory(run.objects),
					  .master_keys_load = key_file_load,
					  .process_begin = process_begin});
	log_sink_set(log_take, NULL, LOG_LEVEL_INFO);
	sim_shuffle(w.sim, spec->seed % 4 == 0);
	sim_net_spare(w.host);
	sim_net_faults(w.sim)->split_one_in = spec->seed % 8 == 1 ? 4 : 0;
	machines_for_each (m)
		fault_tears_set(m);
	fiber_spawn_big(sim_node_rt(w.host), "director", director_main, NULL);
	if (sim_run(w.sim, &w.is_done, SEED_LIMIT_NS) != SIM_DONE) {
		snprintf(report->what, sizeof(report->what), "the seed has not ended after an hour");
		run.has_failed = true;
	}
	report->virtual_ns = now_ns();
	report->hash = sim_trace_hash(w.sim);
	log_sink_set(NULL, NULL, LOG_LEVEL_ERROR);
	world_free();
	tokens_world_end();
	free(run.exposures);
	objects_memory_free(run.objects);
	volumes_for_each (v)
		for (uint32_t cell = 0; cell < CELLS; cell++)
			free(v->writes[cell]);
	free(run.volumes);
	free(run.faults);
	return !run.has_failed;
}
