/* census_take.c: the answer to GET /v1/health/cluster, from a survey of all nodes. See census.h. */
#include "control/api/health/backup_problems.h"
#include "control/api/health/census.h"
#include "control/api/health/watch.h"
#include "control/api/notify/notify.h"
#include "control/api/routes_balance.h"
#include "control/api/routes_caps.h"
#include "control/api/routes_schedules.h"
#include "control/backup/backup_protection.h"
#include "control/csi_names.h"
#include "control/scrub/scrub.h"

#include <stdio.h>

#define PROBLEMS_MAX	 20 /* volumes of each health */
#define OWN_PROBLEMS_MIN 5
#define CAUSES_MAX	 32
#define EXAMPLES_MAX	 3

struct census {
	const struct survey *s;
	uint64_t counts[HEALTH_COUNT], problem_count, own_problems[HEALTH_COUNT];
	struct js *problems[HEALTH_COUNT], *causes;
	struct backup_problems backups;
	struct js *imports, *leftovers;
	uint64_t import_count, healthy_import_count;
	const struct api *api;
	uint64_t with_one_replica, without_backup;
	struct census_cache *entries_to; /* or NULL */
	struct js *examples;		 /* of those three, by name */
};

/* Counts the volume under the fault that it has in common with others. Returns that one's id; NULL: it has none, or there are too many. */
static const char *cause_add(struct js *causes, const struct volume_report *volume,
			     const struct volume_verdict *verdict, const struct shared_cause *shared)
{
	const char *health = health_name(verdict->health);
	char id[sizeof(*shared) + 32];
	snprintf(id, sizeof(id), "%s/%s/%s", shared_fault_name(shared->fault), shared->node, shared->pool);
	struct js *cause = document_element(causes, "id", id);
	if (!shared->fault || (!cause && js_length(causes) == CAUSES_MAX))
		return NULL;
	if (!cause) {
		struct health_explanation e;
		health_shared_explain(shared, &e);
		cause = js_object();
		js_set_text(cause, "id", id);
		js_set_text(cause, "reason", shared_fault_name(shared->fault));
		js_set_text(cause, "node", shared->node);
		js_set_text(cause, "pool", shared->pool);
		js_set_text(cause, "message", e.message);
		js_set_text(cause, "advice", e.advice);
		js_set_text(cause, "command", e.command);
		js_set(cause, "volume_counts", js_object());
		js_set(cause, "volumes", js_array());
		js_push(causes, cause);
	}
	struct js *counts = js_get(cause, "volume_counts");
	js_set_u64(cause, "volume_count", document_u64(cause, "volume_count") + 1);
	js_set_bool(cause, "needs_attention",
		    verdict->needs_attention || js_true(js_get(cause, "needs_attention")));
	js_set_u64(counts, health, document_u64(counts, health) + 1);
	if (document_u64(counts, health) <= PROBLEMS_MAX) {
		struct js *entry = js_object();
		js_set_uuid(entry, "id", &volume->id);
		js_set_text(entry, "name", volume->name);
		js_set_text(entry, "health", health);
		js_push(js_get(cause, "volumes"), entry);
	}
	return document_text(cause, "id");
}

/* Only its client knows whether an import goes on, so it is named without needing attention. */
static void import_add(struct census *census, const struct volume_report *volume, enum health health)
{
	const struct restore_status *restore = volume_as_served(census->s, volume)->restore;
	if (!restore || strcmp(restore->kind, "import") != 0)
		return;
	census->healthy_import_count += health == HEALTH_HEALTHY;
	if (census->import_count++ >= PROBLEMS_MAX)
		return;
	struct js *o = js_object();
	char *message = mem_printf("volume %s is incomplete and refuses clients: its import has not finished",
				   volume->name);
	js_set_text(o, "message", message);
	js_set_text(o, "hint", restore->hint);
	js_push(census->imports, o);
	free(message);
}

/* No claim shows these. One that is being restored has its job to show for it. */
static void leftover_add(struct census *census, const struct volume_report *volume)
{
	const bool is_deleted = strncmp(volume->name, CSI_DELETED, strlen(CSI_DELETED)) == 0;
	const bool is_unfinished = strncmp(volume->name, CSI_UNFINISHED, strlen(CSI_UNFINISHED)) == 0;
	if ((!is_deleted && (!is_unfinished || volume_as_served(census->s, volume)->restore)) ||
	    js_length(census->leftovers) >= PROBLEMS_MAX)
		return;
	struct js *o = js_object();
	js_set_text(o, "name", volume->name);
	js_set_text(o, "message",
		    is_deleted ? "is what remains of a deleted claim"
			       : "was made for a claim that has not taken it");
	js_push(census->leftovers, o);
}

static bool example_add(struct census *census, const char *key, const struct volume_report *volume,
			bool is_one)
{
	char name[2 * POOL_NAME_MAX + 2];
	if (is_one && !js_get(census->examples, key))
		js_set(census->examples, key, js_array());
	if (is_one && js_length(js_get(census->examples, key)) < EXAMPLES_MAX) {
		snprintf(name, sizeof(name), "%s%s%s", volume->pool, *volume->pool ? "/" : "", volume->name);
		js_push_text(js_get(census->examples, key), name);
	}
	return is_one;
}

/* What is unprotected by choice or by neglect. It needs no attention. A standby is itself a copy of a backup. */
static void protection_add(struct census *census, const struct volume_report *volume)
{
	const struct facts *facts = node_facts(census->api->node);
	const struct fact_volume *f = facts ? facts_volume(facts, &volume->id) : NULL;
	const struct restore_status *restore = volume_as_served(census->s, volume)->restore;
	if (!facts || (restore && restore->is_standby))
		return;
	const uint64_t replicas = f ? u64_or(f->wish.replicas, volume->replica_count) : 1;
	census->with_one_replica += example_add(census, "with_one_replica", volume, replicas == 1);
	census->without_backup +=
		example_add(census, "without_backup", volume,
			    !backup_protection_of(census->api->backups, &volume->id).wall_ns);
}

static struct js *show_protection(const struct census *census)
{
	struct js *o = js_object();
	js_set_u64(o, "with_one_replica", census->with_one_replica);
	js_set_u64(o, "without_backup", census->without_backup);
	js_set_also(o, "examples", census->examples);
	return o;
}

/* From the pools' own reports, which are more recent than their records. */
static struct js *show_capacity(const struct api *api, const struct js *pools)
{
	struct pool_free_space *list = mem_zalloc((js_length(pools) + 1) * sizeof(*list));
	uint64_t free_bytes = 0;
	for (size_t i = 0; i < js_length(pools); i++) {
		const struct js *space = js_get(js_at(pools, i), "space");
		free_bytes += document_u64(space, "free_bytes");
		list[i].id = document_uuid(js_at(pools, i), "id");
		list[i].bytes = pool_usable_bytes(document_u64(space, "free_bytes"),
						  document_u64(space, "reserve_bytes"));
	}
	const struct manager_default_capacity capacity =
		manager_default_capacity(api->manager, list, js_length(pools));
	for (size_t i = 0; i < js_length(pools); i++) {
		const struct js *space = js_get(js_at(pools, i), "space");
		list[i].bytes = pool_usable_bytes(document_u64(space, "total_bytes"),
						  document_u64(space, "reserve_bytes"));
	}
	struct js *o = js_object();
	js_set_u64(o, "usable_bytes",
		   manager_default_capacity(api->manager, list, js_length(pools)).storable_bytes);
	free(list);
	js_set_u64(o, "free_bytes", free_bytes);
	js_set_u64(o, "default_replicas", capacity.replicas);
	js_set_u64(o, "storable_bytes", capacity.storable_bytes);
	if (capacity.replicas)
		js_set_u64(o, "provisionable_bytes", capacity.provisionable_bytes);
	return o;
}

static void census_add(void *ctx, const struct volume_report *volume)
{
	struct census *census = ctx;
	const struct volume_verdict verdict = volume_assess(census->s, volume, NULL);
	census->counts[verdict.health]++;
	if (census->entries_to)
		census_entry_add(census->entries_to, &volume->id, verdict.health);
	backup_problems_add_volume(&census->backups, census->s, volume);
	import_add(census, volume, verdict.health);
	leftover_add(census, volume);
	protection_add(census, volume);
	if (verdict.health == HEALTH_HEALTHY && !verdict.needs_attention && !verdict.is_verifying)
		return;
	if (verdict.is_only_taken_over) /* that is among the problems of backups */
		return;
	census->problem_count++;
	const char *cause_id = cause_add(census->causes, volume, &verdict, &verdict.shared[0]);
	for (size_t i = 1; i < verdict.shared_count; i++)
		(void)cause_add(census->causes, volume, &verdict, &verdict.shared[i]);
	/* Volumes that need nobody, or have a cause that is listed, must not hide one that has neither. */
	const bool is_own_problem = verdict.needs_attention && !cause_id;
	if (js_length(census->problems[verdict.health]) >= PROBLEMS_MAX &&
	    !(is_own_problem && census->own_problems[verdict.health] < OWN_PROBLEMS_MIN))
		return;
	census->own_problems[verdict.health] += is_own_problem;
	struct js *problem = js_object();
	js_set_text(problem, "pool", volume->pool);
	js_set_uuid(problem, "id", &volume->id);
	js_set_text(problem, "name", volume->name);
	if (cause_id)
		js_set_text(problem, "cause", cause_id);
	volume_assess(census->s, volume, problem);
	js_push(census->problems[verdict.health], problem);
}

/* Suspends. */
static void judge(const struct survey *s, struct js *health)
{
	struct api *api = s->api;
	struct findings all = {js_array(), rt_wall_ns(node_rt(api->node))};
	const struct node_managed_etcd *managed = node_managed_etcd(api->node);
	struct findings watched = {js_array(), all.wall_ns};
	watch_findings(api, &watched);
	for (const struct elsewhere_node *other = s->nodes->of; other < s->nodes->of + s->nodes->count;
	     other++) {
		const struct js *theirs = js_get(other->answer, "findings");
		for (size_t i = 0; i < 2 * (size_t)WATCH_FINDINGS_MAX && js_is_object(js_at(theirs, i)); i++)
			js_push_also(watched.list, js_at(theirs, i));
	}
	health_findings(&all, health, watched.list);
	js_free(watched.list);
	if (managed && managed->lacks_voter())
		FIND(&all, "EtcdLacksVoter");
	schedule_findings(s, &all);
	channel_findings(api, &all);
	conditions_set(health, &all);
	js_free(all.list);
}

struct js *census_of(const struct survey *s, struct census_cache *entries_to)
{
	struct node_meta_info meta;
	struct api *api = s->api;
	struct census census = {.s = s,
				.api = api,
				.entries_to = entries_to,
				.backups.list = js_array(),
				.imports = js_array(),
				.leftovers = js_array(),
				.examples = js_object(),
				.causes = js_array()};
	for (int h = 0; h < HEALTH_COUNT; h++)
		census.problems[h] = js_array();
	all_volumes_walk(s, census_add, &census);

	struct pool_verdicts pools = pools_assess(s, true);
	struct js *nodes = nodes_assess(s, &pools), *counts = js_object(), *problems = js_array();
	bool lacks_metastore = node_meta_look(api->node, &meta) && !meta.answers;
	bool has_fault = lacks_metastore;
	for (size_t i = 0; i < js_length(nodes); i++)
		has_fault |= !document_is(js_at(nodes, i), "health", health_name(HEALTH_HEALTHY));
	for (size_t i = 0; i < pools.count; i++)
		has_fault |= pools.of[i].summary.health != HEALTH_HEALTHY;
	enum health worst = has_fault ? HEALTH_DEGRADED : HEALTH_HEALTHY;
	for (int h = HEALTH_COUNT - 1; h >= 0; h--) {
		if (census.counts[h] && h > (int)worst)
			worst = (enum health)h;
		js_set_u64(counts, health_name((enum health)h), census.counts[h]);
		js_push_all(problems, census.problems[h]);
		js_free(census.problems[h]);
	}
	struct js *schedules = show_failing_schedules(api);
	backup_problems_find(&census.backups, s);
	struct js *o = js_object();
	js_set_text(o, "health", health_name(worst));
	js_set_bool(o, "has_metastore", !lacks_metastore);
	js_set(o, "metastore_members", show_metastore_members(api->node));
	js_set(o, "metastore_fault", show_metastore_fault(api->node));
	js_set(o, "volume_counts", counts);
	js_set_u64(o, "problem_count", census.problem_count);
	js_set(o, "problems", problems);
	js_set(o, "causes", census.causes);
	js_set(o, "failing_schedules", schedules);
	js_set(o, "failing_channels", show_failing_channels(api));
	js_set_u64(o, "backup_problem_count", census.backups.count);
	js_set(o, "backup_problems", census.backups.list);
	js_set_u64(o, "import_count", census.import_count);
	js_set_u64(o, "healthy_import_count", census.healthy_import_count);
	js_set(o, "imports", census.imports);
	js_set(o, "leftovers", census.leftovers);
	if (node_facts(api->node))
		js_set(o, "protection", show_protection(&census));
	js_set_time(o, "backups_checked", census.backups.checked_wall_ns);
	js_set(o, "left_out", other_volumes_left_out(s));
	js_set(o, "nodes", nodes);
	js_set(o, "pools", show_pools_assessed(s, &pools));
	if (node_facts(api->node))
		js_set(o, "capacity", show_capacity(api, js_get(o, "pools")));
	snapshot_caps_report(api->node, s->nodes, o);
	judge(s, o);
	js_free(census.examples);
	free(pools.of);
	return o;
}
