/* metrics_health.c: the health of every volume, pool and node of the cluster. Each node exports all of them, so a dead node's are not missing. */
#include "control/api/health/census.h"
#include "control/api/health/machine.h"
#include "control/api/health/standby_health.h"
#include "control/api/metrics/metrics.h"
#include "control/volume/master_keys.h"

#include <stdio.h>

struct collect {
	const struct survey *s;
	struct metrics *m;
	const struct pool_verdicts *pools;
};

static void volume_add(void *ctx, const struct volume_report *volume)
{
	const struct collect *c = ctx;
	char node[NODE_NAME_SIZE], name[2 * POOL_NAME_MAX + 2];
	const struct volume_state state = volume_state(c->s, volume);
	const char *pool = volume->pool, *health = health_name(state.health.health);
	node_call(c->s->api->node, &state.primary_id, node);
	snprintf(name, sizeof(name), "%s%s%s", pool, *pool ? "/" : "", volume->name);
	metric_add(c->m, METRIC_VOLUME_HEALTH,
		   LABELS(c->m, {"volume", name}, {"node", node}, {"health", health}), 1);
	if (state.health.is_due_to_maintenance)
		metric_add(c->m, METRIC_VOLUME_IN_MAINTENANCE, LABELS(c->m, {"volume", name}), 1);
	if (volume_missing_key(c->s, volume))
		metric_add(c->m, METRIC_VOLUME_KEY_MISSING, LABELS(c->m, {"volume", name}, {"node", node}),
			   1);
	struct standby_health standby;
	if (!standby_health_get(c->s, volume, &standby))
		return;
	const size_t labels = LABELS(c->m, {"volume", name}, {"node", *pool ? node : ""});
	const uint64_t backup_s = standby.backup_wall_ns / NS_PER_S;
	metric_add(c->m, METRIC_STANDBY_BEHIND, labels, standby.verdict != NULL);
	metric_add(c->m, METRIC_STANDBY_DATA, labels, (double)backup_s);
}

static bool node_add(void *ctx, const struct node_info *info)
{
	const struct collect *c = ctx;
	enum health health = node_assess(c->s, c->pools, info, NULL);
	metric_add(c->m, METRIC_NODE_HEALTH,
		   LABELS(c->m, {"node", info->name}, {"health", health_name(health)}), 1);
	int64_t skew_ms;
	if (machine_clock_skew(c->s, &info->id, &skew_ms))
		metric_add(c->m, METRIC_NODE_CLOCK_SKEW, LABELS(c->m, {"node", info->name}),
			   (double)skew_ms / 1000);
	return true;
}

static void conditions_add(const struct survey *s, struct metrics *m)
{
	struct js *health = census_of(s, NULL);
	const struct js *conditions = js_get(health, "conditions");
	for (size_t i = 0; i < js_length(conditions); i++) {
		const struct js *c = js_at(conditions, i);
		metric_add(m, METRIC_CLUSTER_CONDITION,
			   LABELS(m, {"condition", document_text(c, "name")},
				  {"severity", document_text(c, "severity")},
				  {"cause", document_text(c, "cause")}),
			   1);
	}
	js_free(health);
}

void metrics_collect_health(struct api *api, struct metrics *m)
{
	struct survey s = survey_new(api);
	survey_limit(&s, SURVEY_PROMPT_NS);
	survey_include_all(&s);
	survey_ask(&s, REPORT_BRIEF);
	struct pool_verdicts pools = pools_assess(&s, true);
	struct collect c = {&s, m, &pools};
	for (size_t i = 0; i < pools.count; i++) {
		const struct pool_verdict *p = &pools.of[i];
		char node[NODE_NAME_SIZE];
		metric_add(m, METRIC_POOL_HEALTH,
			   LABELS(m, {"pool", p->report.name},
				  {"node", node_call(api->node, &p->report.node_id, node)},
				  {"health", health_name(p->summary.health)}),
			   1);
	}
	node_walk(api->node, node_add, &c);
	all_volumes_walk(&s, volume_add, &c);
	conditions_add(&s, m);
	metric_add(m, METRIC_MASTER_KEY_LOAD_FAILED, NO_LABELS, *master_keys_error(api->node) != '\0');
	const struct node_system_disk disk = node_system_disk(api->node);
	if (disk.total_bytes) {
		metric_add(m, METRIC_SYSTEM_DISK_SIZE, NO_LABELS, (double)disk.total_bytes);
		metric_add(m, METRIC_SYSTEM_DISK_FREE, NO_LABELS, (double)disk.free_bytes);
		metric_add(m, METRIC_SYSTEM_DISK_LOW, NO_LABELS, system_disk_lacks(&disk) != NULL);
	}
	metric_add(m, METRIC_VOLUMES_REPORTED, NO_LABELS, (double)api->volumes_reported);
	free(pools.of);
	survey_free(&s);
}
