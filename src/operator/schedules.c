/*
 * schedules.c: puts the volume of a claim with the label schedule.oxbow.storage/NAME under that schedule, and deletes the schedules that the chart left.
 *
 * The volume gets the label schedule/NAME=claim. Its value tells it from those of a StorageClass or a person, which the operator never changes.
 */
#include "operator/operator_impl.h"

#include "base/log.h"

#include <strings.h>

#define CLAIM_PREFIX  "schedule." GROUP "/"
#define VOLUME_PREFIX "schedule/"
#define FROM_CLAIM    "claim"

struct comparison {
	struct pass *p;
	const struct js *schedules; /* by name */
	const struct js *volume_labels;
	struct js *wanted;   /* the volume labels that the claim asks for */
	struct js *changes;  /* as the daemon takes them */
	const char *unknown; /* a schedule that the claim names and that does not exist, or NULL */
};

static bool claim_label_compare(void *ctx, const char *key, struct js *value)
{
	static const char *const refusals[] = {"false", "disabled", "off", "no"};
	struct comparison *c = ctx;
	if (strncmp(key, CLAIM_PREFIX, strlen(CLAIM_PREFIX)) != 0 || !js_text(value))
		return true;
	for (size_t i = 0; i < ARRAY_COUNT(refusals); i++)
		if (strcasecmp(js_text(value), refusals[i]) == 0)
			return true;
	const char *name = key + strlen(CLAIM_PREFIX), *label = pass_text(c->p, VOLUME_PREFIX "%s", name);
	js_set_bool(c->wanted, label, true);
	if (!js_get(c->volume_labels, label))
		js_set_text(c->changes, label, FROM_CLAIM);
	if (!js_get(c->schedules, name))
		c->unknown = name;
	return true;
}

static bool volume_label_compare(void *ctx, const char *key, struct js *value)
{
	struct comparison *c = ctx;
	if (strncmp(key, VOLUME_PREFIX, strlen(VOLUME_PREFIX)) == 0 && js_text(value) &&
	    strcmp(js_text(value), FROM_CLAIM) == 0 && !js_get(c->wanted, key))
		js_set(c->changes, key, js_null());
	return true;
}

static void claim_follow(struct pass *p, const struct js *volume, const struct js *schedules)
{
	const char *id = field_text(volume, "id");
	const struct js *reference = field(js_get(p->bound_pvs, id), "spec.claimRef");
	const struct js *claim = js_get(p->kube[KIND_CLAIM], field_text(reference, "uid"));
	if (!claim) /* a retained volume keeps its schedules */
		return;
	struct js *body = pass_keep(p, js_object());
	struct comparison c = {.p = p,
			       .schedules = schedules,
			       .volume_labels = js_get(volume, "labels"),
			       .wanted = pass_keep(p, js_object()),
			       .changes = child_add(body, "labels")};
	js_walk(field(claim, "metadata.labels"), claim_label_compare, &c);
	js_walk(c.volume_labels, volume_label_compare, &c);

	struct notice warning = {.subject = pass_text(p, "%s schedules", field_text(reference, "uid")),
				 .about = reference,
				 .is_warning = true};
	if (js_length(c.changes) && pass_has_time(p) &&
	    !daemon_write(p->op, "PATCH", pass_text(p, "/v1/volumes/%s/labels", id), js_copy(body))) {
		warning.reason = "ScheduleNotApplied";
		warning.message =
			pass_text(p, "Oxbow cannot apply the claim's schedule labels: %s", p->op->failure);
	} else if (c.unknown) {
		warning.reason = "ScheduleNotFound";
		warning.cause = c.unknown;
		warning.message = pass_text(p,
					    "The claim has the label " CLAIM_PREFIX
					    "%s, but there is no schedule %s. See: oxbow schedule list",
					    c.unknown, c.unknown);
	}
	if (warning.reason)
		notice_send(p, &warning);
}

/*
 * The pod oxbow-backups stores and deletes the chart's schedules, but a revision without targets and schedules has no such pod. Its ConfigMap
 * says so. That is read after the schedules and from no cache, so that those of a newer revision are safe. An uninstall deletes none.
 */
static bool chart_has_none(struct pass *p, const char *count_field)
{
	const char *path = pass_text(
		p, "/api/v1/namespaces/%s/configmaps?fieldSelector=metadata.name%%3Doxbow-schedules",
		p->op->options.kube.namespace);
	const struct js *config = js_at(js_get(pass_keep(p, kube_read_list(p->op, path)), "items"), 0);
	return field_is(config, count_field, "0");
}

/* The same pod stores the chart's notification channels. */
static void chart_channels_prune(struct pass *p)
{
	const struct js *all = js_get(pass_keep(p, daemon_read(p->op, "/v1/channels")), "channels");
	for (size_t i = 0; i < js_length(all) && pass_has_time(p); i++) {
		const char *name = field_text(js_at(all, i), "name");
		if (!field_is(js_at(all, i), "owner", "chart"))
			continue;
		if (!chart_has_none(p, "data.channels"))
			return;
		if (daemon_write(p->op, "DELETE", pass_text(p, "/v1/channels/%s", name), NULL))
			LOG_INFO("operator.channel_deleted",
				 "deleted a notification channel that the chart's values no longer have",
				 F_STR("channel", name));
	}
}

static void chart_schedules_prune(struct pass *p, const struct js *schedules)
{
	if (!js_length(schedules) || !chart_has_none(p, "data.count"))
		return;
	for (size_t i = 0; i < js_length(schedules) && pass_has_time(p); i++) {
		const char *name = field_text(js_at(schedules, i), "name");
		if (daemon_write(p->op, "DELETE", pass_text(p, "/v1/schedules/%s", name), NULL))
			LOG_INFO("operator.schedule_deleted",
				 "deleted a schedule that the chart's values no longer have",
				 F_STR("schedule", name));
	}
}

void schedules_reconcile(struct pass *p)
{
	const struct js *all = js_get(pass_keep(p, daemon_read(p->op, "/v1/schedules")), "schedules");
	if (!all)
		return;
	struct js *by_name = pass_keep(p, js_object()), *of_chart = pass_keep(p, js_array());
	for (size_t i = 0; i < js_length(all); i++) {
		struct js *schedule = js_at(all, i);
		js_set_also(by_name, field_text(schedule, "name"), schedule);
		if (field_is(schedule, "owner", "chart"))
			js_push_also(of_chart, schedule);
	}
	chart_schedules_prune(p, of_chart);
	chart_channels_prune(p);
	for (size_t i = 0; i < js_length(p->volumes); i++)
		claim_follow(p, js_at(p->volumes, i), by_name);
}
