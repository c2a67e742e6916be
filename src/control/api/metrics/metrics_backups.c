/*
 * metrics_backups.c: backups and schedules of the whole cluster. Each node exports all of them from its table of facts, so the age of a backup
 * keeps growing while its volume's node is down.
 */
#include "control/api/metrics/metrics.h"
#include "control/api/routes_schedules.h"
#include "control/backup/backup_damage.h"
#include "control/backup/point_sender.h"

struct collect {
	struct api *api;
	struct metrics *m;
	struct scheduled_volume *volumes; /* sorted by id */
	size_t volume_count;
	unsigned shown;
};

/* Local volumes of two nodes can have the same name. A replicated volume's series do not change with its primary. */
static const char *node_label(const struct collect *c, const struct scheduled_volume *v,
			      char out[NODE_NAME_SIZE])
{
	return v->is_replicated ? "" : node_call(c->api->node, &v->node_id, out);
}

static size_t backup_labels(struct collect *c, const struct scheduled_volume *v, const char *target)
{
	char node[NODE_NAME_SIZE];
	return LABELS(c->m, {"volume", v->name}, {"node", node_label(c, v, node)}, {"target", target});
}

static bool backup_add(void *ctx, const struct backup_last *last)
{
	struct collect *c = ctx;
	const struct scheduled_volume *v =
		bsearch(&last->volume_id, c->volumes, c->volume_count, sizeof(*v), scheduled_volume_compare);
	if (!v)
		return true;
	size_t labels = backup_labels(c, v, last->target);
	uint64_t good_s = last->usable_wall_ns / NS_PER_S;
	metric_add(c->m, METRIC_BACKUP_LAST_SUCCESS, labels, (double)good_s);
	metric_add(c->m, METRIC_BACKUP_LAST_FAILED, labels, last->failed_wall_ns > last->good_wall_ns);
	metric_add(c->m, METRIC_BACKUP_MISSING, labels, last->missing_wall_ns != 0);
	metric_add(c->m, METRIC_BACKUP_FOREIGN, labels, *last->foreign_name != '\0');
	metric_add(c->m, METRIC_BACKUP_UNREADABLE, labels, *last->check_error != '\0');
	uint64_t checked_s = last->checked_wall_ns / NS_PER_S;
	if (checked_s && good_s)
		metric_add(c->m, METRIC_BACKUP_LAST_CHECK, labels, (double)checked_s);
	metric_add(c->m, METRIC_BACKUP_SUCCESSES, labels, (double)last->good_count);
	metric_add(c->m, METRIC_BACKUP_FAILURES, labels, (double)last->failed_count);
	metric_add(c->m, METRIC_BACKUP_SENT, labels, (double)last->sent_bytes);
	return true;
}

static void schedule_add(void *ctx, const struct schedule *s)
{
	struct collect *c = ctx;
	char node[NODE_NAME_SIZE];
	const char *action = schedule_action_name(s->action);
	uint64_t counts[SCHEDULE_HEALTHS] = {0}, count = 0;
	struct schedule_clock clock = {0};
	schedule_clock_set(&clock, s, schedule_now_s(c->api->node));
	for (const struct scheduled_volume *v = c->volumes; v < c->volumes + c->volume_count; v++) {
		struct schedule_status status;
		if (!schedule_status_get(c->api->schedules, s, &clock, v, &status))
			continue;
		counts[status.health]++;
		count++;
		size_t labels = LABELS(c->m, {"schedule", s->name}, {"action", action}, {"volume", v->name},
				       {"node", node_label(c, v, node)});
		metric_add(c->m, METRIC_SCHEDULE_FAILURES, labels, (double)status.run.failure_count);
		if (!s->is_paused)
			metric_add(c->m, METRIC_SCHEDULE_DUE, labels,
				   (double)schedule_due_s(s, &clock, &status));
		if (s->action == SCHEDULE_BACKUP) /* so that a volume without any backup has the series too */
			metric_add(c->m, METRIC_BACKUP_LAST_SUCCESS, backup_labels(c, v, s->target), 0);
		turn_take(&c->shown, 1);
	}
	if (!count)
		counts[SCHEDULE_FAILING] = schedule_lost_volumes(c->api->node, s, &(struct uuid){0});
	metric_add(c->m, METRIC_SCHEDULE_PAUSED, LABELS(c->m, {"schedule", s->name}), s->is_paused);
	for (enum schedule_health h = 0; h < SCHEDULE_HEALTHS; h++)
		metric_add(c->m, METRIC_SCHEDULE_VOLUMES,
			   LABELS(c->m, {"schedule", s->name}, {"action", action},
				  {"state", schedule_health_name(h)}),
			   (double)counts[h]);
}

static void points_add(struct collect *c, const struct point_sender *s)
{
	struct scheduled_volume v;
	bool is_late;
	if (!scheduled_volume_here(c->api->node, &s->volume_id, &v))
		return;
	const size_t labels = backup_labels(c, &v, s->target);
	metric_add(c->m, METRIC_POINTS_LAG, labels,
		   (double)point_sender_lag_ms(c->api->backups, s, &is_late) / MS_PER_S);
	metric_add(c->m, METRIC_POINTS_BEHIND, labels, is_late);
	metric_add(c->m, METRIC_POINTS_CUT, labels, s->is_cut);
	metric_add(c->m, METRIC_POINTS_SENT, labels, (double)s->sent_count);
	metric_add(c->m, METRIC_POINTS_SENT_BYTES, labels, (double)s->sent_bytes);
}

/* Volumes in a target may have had the same name. */
static void damage_add(void *ctx, const struct backup_damage *d)
{
	struct metrics *m = ctx;
	char id[UUID_TEXT_LEN + 1];
	metric_add(m, METRIC_BACKUP_DAMAGED,
		   LABELS(m, {"volume", d->volume_name}, {"volume_id", uuid_format(&d->volume_id, id)},
			  {"target", d->target}),
		   (double)d->count);
}

void metrics_collect_backups(struct api *api, struct metrics *m)
{
	const struct facts *facts = node_facts(api->node);
	struct collect c = {.api = api, .m = m};
	backup_damage_walk(api->node, damage_add, m);
	document_for_each(d, facts, DOCUMENT_TARGET)
	{
		if (backup_locks_are_overdue(api->node, d))
			metric_add(m, METRIC_BACKUP_UNLOCKED, LABELS(m, {"target", d->name}), 1);
	}
	if (!document_count(facts, DOCUMENT_SCHEDULE) && !document_count(facts, DOCUMENT_LAST_BACKUP))
		return;
	c.volumes = scheduled_volumes(api->node, false, &c.volume_count);
	qsort(c.volumes, c.volume_count, sizeof(*c.volumes), scheduled_volume_compare);
	backup_last_walk(api->node, backup_add, &c);
	const struct point_sender *sender;
	list_for_each (sender, point_senders(api->backups), link)
		points_add(&c, sender);
	schedules_walk(api, schedule_add, &c);
	free(c.volumes);
}
