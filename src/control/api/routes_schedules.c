/* routes_schedules.c: see routes_schedules.h. */
#include "control/api/routes_schedules.h"
#include "control/api/standby_follower.h"
#include "control/api/volume_requests.h"

#include "control/backup/backup.h"

#include <stdio.h>

#define NEXT_RUNS    5u
#define WARNINGS_MAX 10u

/* The cluster's volumes, read once for all schedules of a request. */
struct report {
	struct api *api;
	struct scheduled_volume *volumes;
	size_t volume_count;
	bool has_results;
	unsigned *shown;
	struct js *list;
};

void api_schedules_start(struct api *api, int (*zone_read)(char *name, void **data, size_t *len_bytes))
{
	schedules_zones_set(api->schedules, zone_read);
	schedules_start(api->schedules);
}

static int volume_compare(const void *a, const void *b)
{
	return strcmp(((const struct scheduled_volume *)a)->name, ((const struct scheduled_volume *)b)->name);
}

static struct report report_new(struct api *api, unsigned *shown)
{
	struct report r = {.api = api, .shown = shown};
	if (document_count(node_facts(api->node), DOCUMENT_SCHEDULE))
		r.volumes = scheduled_volumes(api->node, false, &r.volume_count);
	if (r.volume_count)
		qsort(r.volumes, r.volume_count, sizeof(*r.volumes), volume_compare);
	return r;
}

static void time_set(struct js *o, const char *key, int64_t time_s)
{
	js_set_time(o, key, (uint64_t)time_s * NS_PER_S);
}

/* What has become of the backup that the last good run made. NULL: nothing is known against it. */
static const char *backup_loss(const struct node *n, const struct schedule *s, const struct uuid *volume_id,
			       const char *name)
{
	struct backup_last last;
	if (s->action != SCHEDULE_BACKUP || !backup_last_get(n, volume_id, s->target, &last))
		return NULL;
	if (!last.usable_wall_ns)
		return "no usable backup is left in the target";
	return last.usable_wall_ns < last.good_wall_ns && strcmp(last.name, name) == 0
		       ? "the last backup is gone or damaged; an older one is left"
		       : NULL;
}

static struct js *show_result(const struct node *n, const struct schedule *s,
			      const struct scheduled_volume *v, const struct schedule_status *status)
{
	const struct schedule_run *run = &status->run;
	char name[POOL_NAME_MAX + 1];
	bool has_item = run->good_slot_s && s->action != SCHEDULE_SCRUB;
	const char *loss =
		has_item ? backup_loss(n, s, &v->id, schedule_item_name(s, run->good_slot_s, name)) : NULL;
	struct js *o = js_object();
	js_set_text(o, "volume", v->name);
	js_set_uuid(o, "volume_id", &v->id);
	js_set_text(o, "state", schedule_health_name(status->health));
	time_set(o, "last_run", run->slot_s);
	time_set(o, "ended", run->ended_s);
	time_set(o, "last_success", run->good_slot_s);
	js_set_text(o, "last_made", has_item ? name : NULL);
	time_set(o, "retry", run->state == RUN_RETRYING && !s->is_paused ? run->retry_s : 0);
	js_set_u64(o, "failure_count", run->failure_count);
	js_set_text(o, "message", loss && !*run->message ? loss : run->message);
	return o;
}

static void progress_add(const struct report *r, const struct schedule *s, const struct schedule_clock *clock,
			 struct js *o)
{
	uint64_t counts[SCHEDULE_HEALTHS] = {0}, count = 0, requested = 0;
	struct js *results = js_array(), *by_state = js_object();
	int64_t last_s = 0;
	js_set(o, "problem", js_null());
	for (size_t i = 0; i < r->volume_count; i++) {
		struct schedule_status status;
		if (!schedule_status_get(r->api->schedules, s, clock, &r->volumes[i], &status))
			continue;
		if (status.health == SCHEDULE_FAILING && !counts[SCHEDULE_FAILING])
			js_set(o, "problem", show_result(r->api->node, s, &r->volumes[i], &status));
		if (r->has_results)
			js_push(results, show_result(r->api->node, s, &r->volumes[i], &status));
		counts[status.health]++;
		count++;
		requested += status.has_request;
		last_s = status.run.slot_s > last_s ? status.run.slot_s : last_s;
		turn_take(r->shown, 1);
	}
	struct scheduled_volume lost = {0};
	if (!count && (counts[SCHEDULE_FAILING] = schedule_lost_volumes(r->api->node, s, &lost.id)) != 0) {
		const struct schedule_status status = {
			.health = SCHEDULE_FAILING,
			.run.message = "the volume no longer exists. Give the schedule other volumes, pause "
				       "it or delete it"};
		uuid_format(&lost.id, lost.name);
		js_set(o, "problem", show_result(r->api->node, s, &lost, &status));
	}
	for (enum schedule_health h = 0; h < SCHEDULE_HEALTHS; h++)
		js_set_u64(by_state, schedule_health_name(h), counts[h]);
	js_set_text(o, "state",
		    s->is_paused					  ? "paused"
		    : counts[SCHEDULE_FAILING]				  ? "failing"
		    : counts[SCHEDULE_RUNNING] || counts[SCHEDULE_QUEUED] ? "running"
		    : counts[SCHEDULE_OK]				  ? "ok"
									  : "new");
	time_set(o, "last_run", last_s);
	js_set_u64(o, "volume_count", count);
	js_set(o, "volume_counts", by_state);
	js_set_u64(o, "requested_count", requested);
	if (r->has_results)
		js_set_also(o, "results", results);
	js_free(results);
}

static struct js *show_listed_volumes(const struct report *r, const struct schedule *s)
{
	struct js *list = js_array();
	for (uint32_t i = 0; i < s->volume_count; i++) {
		struct js *o = js_object();
		js_set_uuid(o, "id", &s->volumes[i].id);
		js_set_text(o, "name", NULL);
		for (size_t k = 0; k < r->volume_count; k++)
			if (uuid_equal(&r->volumes[k].id, &s->volumes[i].id))
				js_set_text(o, "name", r->volumes[k].name);
		js_push(list, o);
	}
	return list;
}

static struct js *show_schedule(const struct report *r, const struct schedule *s)
{
	char local[ZONE_TIME_SIZE];
	struct schedule_clock clock = {0};
	struct js *o = js_object(), *next_runs = js_array();
	schedule_clock_set(&clock, s, schedule_now_s(r->api->node));
	js_set_uuid(o, "id", &s->id);
	js_set_text(o, "name", s->name);
	js_set_text(o, "owner", *s->owner ? s->owner : NULL);
	js_set_text(o, "action", schedule_action_name(s->action));
	js_set_text(o, "target", *s->target ? s->target : NULL);
	js_set_text(o, "cron", s->cron.text);
	js_set_text(o, "time_zone", s->zone.name);
	js_set_bool(o, "is_paused", s->is_paused);
	js_set_bool(o, "is_group", s->is_group);
	js_set(o, "volumes", show_listed_volumes(r, s));
	js_set_text(o, "selector", *s->selector ? s->selector : NULL);
	js_set_bool(o, "all_volumes", s->selects_all);
	for (enum keep_rule rule = 0; rule < KEEP_RULES; rule++)
		js_set_u64(o, keep_rule_name(rule), s->retention.keep[rule]);
	js_set_u64(o, "parallel", s->parallel);
	js_set_u64(o, "verify_percent", s->verify_percent);
	js_set_bool(o, "verifies_daily", s->verifies_daily);
	js_set_u64(o, "limit_bytes_per_s", s->bytes_per_s);
	js_set_u64(o, "every_s", s->every_s);
	js_set_u64(o, "keep_points_s", s->keep_points_s);
	time_set(o, "created", s->created_s);
	time_set(o, "requested", s->request_s);
	int64_t next_s = clock.next_s;
	for (unsigned i = 0; i < NEXT_RUNS && !s->is_paused;
	     i++, next_s = cron_next(&s->cron, &s->zone, next_s)) {
		struct js *run = js_object();
		time_set(run, "time", next_s);
		js_set_text(run, "local_time", zone_time_format(&s->zone, next_s, local));
		js_push(next_runs, run);
	}
	js_set(o, "next_runs", next_runs);
	progress_add(r, s, &clock, o);
	return o;
}

void schedules_walk(struct api *api, void (*fn)(void *ctx, const struct schedule *s), void *ctx)
{
	struct js *names = schedule_names(api->node);
	struct schedule *s = mem_alloc(sizeof(*s));
	for (size_t i = 0; i < js_length(names); i++) {
		const struct document *d =
			document_find(node_facts(api->node), DOCUMENT_SCHEDULE, js_text(js_at(names, i)));
		if (d && schedule_decode(d->name, d->value, d->revision, s) == 0)
			fn(ctx, s);
	}
	free(s);
	js_free(names);
}

struct js *schedules_coverage(struct node *n, const char *target)
{
	char id[UUID_TEXT_LEN + 1];
	struct js *all = js_object();
	struct schedule *s = mem_alloc(sizeof(*s));
	struct scheduled_volume *volumes = nullptr;
	size_t count = 0;
	document_for_each(d, node_facts(n), DOCUMENT_SCHEDULE)
	{
		if (!document_is(d->value, "target", target) ||
		    schedule_decode(d->name, d->value, d->revision, s) != 0 || (s->is_paused && !s->is_group))
			continue;
		volumes = volumes ?: scheduled_volumes(n, false, &count);
		for (size_t i = 0; i < count; i++) {
			const int64_t since_ms = schedule_selected_ms(n, s, &volumes[i]);
			if (since_ms < 0)
				continue;
			if (!js_get(all, uuid_format(&volumes[i].id, id)))
				js_set(all, id, js_object());
			struct js *cover = js_object();
			js_set_bool(cover, "is_group", s->is_group);
			if (s->is_paused)
				js_set_bool(cover, "is_paused", true);
			js_set_u64(cover, "since_ms", (uint64_t)since_ms);
			js_set(js_get(all, id), document_text(d->value, "id"), cover);
		}
	}
	free(volumes);
	free(s);
	return all;
}

static void name_taker_warn(void *ctx, const struct schedule *s, const struct scheduled_volume *v)
{
	struct call *c = ctx;
	if (js_length(js_get(c->result, "warnings")) >= 2 * WARNINGS_MAX)
		return;
	result_warn(c,
		    "schedule %s does not cover %s: it lists an earlier volume of that name. To cover this "
		    "one: oxbow volume label %s " SCHEDULE_LABEL_PREFIX "%s",
		    s->name, v->name, v->name, s->name);
}

void scheduled_name_warn(struct call *c, const struct uuid *id, const char *pool, const char *name)
{
	struct scheduled_volume v = {.id = *id, .is_replicated = !*pool};
	snprintf(v.name, sizeof(v.name), "%s%s%s", pool, *pool ? "/" : "", name);
	schedule_name_takers_walk(c->api->node, &v, name_taker_warn, c);
}

void scheduled_result_warn(struct call *c)
{
	const struct uuid id = document_uuid(c->result, "id");
	const bool is_replicated = js_is_object(js_get(c->result, "mirror"));
	scheduled_name_warn(c, &id, is_replicated ? "" : document_text(c->result, "pool"),
			    document_text(c->result, "name"));
}

static void schedule_push(void *ctx, const struct schedule *s)
{
	const struct report *r = ctx;
	js_push(r->list, show_schedule(r, s));
	turn_take(r->shown, 1);
}

static struct js *show_schedules(struct api *api, unsigned *shown)
{
	struct report r = report_new(api, shown);
	r.list = js_array();
	schedules_walk(api, schedule_push, &r);
	free(r.volumes);
	return r.list;
}

struct js *show_failing_schedules(struct api *api)
{
	unsigned shown = 0;
	struct js *all = show_schedules(api, &shown), *failing = js_array();
	for (size_t i = 0; i < js_length(all); i++)
		if (strcmp(document_text(js_at(all, i), "state"), "failing") == 0)
			js_push_also(failing, js_at(all, i));
	js_free(all);
	return failing;
}

const char *snapshot_schedule_name(const struct snapshot_info *snapshot, char out[POOL_NAME_MAX + 1])
{
	if (!schedule_item_is_scheduled(&snapshot->id, snapshot->name))
		return NULL;
	memcpy(out, snapshot->name, sizeof(snapshot->name));
	*strrchr(out, '-') = '\0';
	return out;
}

static bool unknown_schedule_add(void *ctx, const char *key, struct js *value)
{
	const struct report *r = ctx;
	size_t len = strlen(SCHEDULE_LABEL_PREFIX);
	if (strncmp(key, SCHEDULE_LABEL_PREFIX, len) == 0 &&
	    !document_find(node_facts(r->api->node), DOCUMENT_SCHEDULE, key + len))
		js_set_also(r->list, key + len, value);
	return true;
}

static bool unknown_schedule_warn(void *call, const char *name, struct js *value)
{
	struct call *c = call;
	(void)value;
	result_warn(c, "volumes have the label " SCHEDULE_LABEL_PREFIX "%s, but there is no schedule %s",
		    name, name);
	return js_length(js_get(c->result, "warnings")) < WARNINGS_MAX;
}

/* A misspelt name in a StorageClass would otherwise leave its volumes without backups unnoticed. */
static void unknown_schedules_warn(struct call *c)
{
	struct report r = {.api = c->api, .list = js_object()};
	document_for_each(d, node_facts(c->api->node), DOCUMENT_LABELS)
		js_walk(js_get(d->value, "labels"), unknown_schedule_add, &r);
	js_walk(r.list, unknown_schedule_warn, c);
	js_free(r.list);
}

int schedules_list(struct call *c)
{
	node_facts_catch_up(c->api->node);
	if (!node_facts(c->api->node))
		return node_meta_away(c->api->node, &c->why);
	result_list(c, "schedules", show_schedules(c->api, &c->shown));
	js_set(c->result, "warnings", js_array());
	unknown_schedules_warn(c);
	schedule_name_takers_walk(c->api->node, NULL, name_taker_warn, c);
	return 0;
}

static void result_schedule(struct call *c, const struct schedule *s, bool has_results)
{
	struct report r = report_new(c->api, &c->shown);
	r.has_results = has_results;
	c->result = show_schedule(&r, s);
	free(r.volumes);
	js_set(c->result, "warnings", js_array());
	const bool awaits_volumes =
		!document_u64(c->result, "volume_count") && !js_is_object(js_get(c->result, "problem"));
	if (awaits_volumes && (s->selects_all || *s->selector))
		result_warn(c, "no volume matches schedule %s yet", s->name);
	else if (awaits_volumes)
		result_warn(c,
			    "schedule %s covers no volume yet: give it --volume, --label or "
			    "--all-volumes, or run 'oxbow volume label VOLUME " SCHEDULE_LABEL_PREFIX "%s'",
			    s->name, s->name);
	if (s->action != SCHEDULE_SCRUB && retention_keeps_all(&s->retention))
		result_warn(c, "schedule %s keeps every %s: set a limit such as --keep-daily 7", s->name,
			    schedule_action_name(s->action));
	struct scheduled_volume refused;
	if (schedule_finds_refused_volume(c->api->node, s, false, &refused))
		result_warn(c,
			    "backups of encrypted volumes such as %s fail, because "
			    "target %s has no passphrase",
			    refused.name, s->target);
	if (schedule_zone_is_outdated(c->api->schedules, s))
		result_warn(c,
			    "this node has other rules for %s than schedule %s; to use them, run "
			    "'oxbow schedule update %s --time-zone %s'",
			    s->zone.name, s->name, s->name, s->zone.name);
}

int schedule_show(struct call *c)
{
	struct schedule s;
	int err = schedule_get(c->api->schedules, param(c, 0), &s, &c->why);
	if (!err)
		result_schedule(c, &s, !arg_bool(c, "brief"));
	return err;
}

static const uint64_t *number_or_null(const struct call *c, const char *name)
{
	return arg_is_set(c, name) ? &arg(c, name)->number : NULL;
}

static int schedule_change(struct call *c, const char *name, const struct uuid *id, enum schedule_mode mode)
{
	struct js *none = mode == SCHEDULE_UPDATE && arg_bool(c, "clear_volumes") ? js_array() : NULL;
	struct schedule_spec spec = {.cron = arg_text_or_null(c, "cron"),
				     .time_zone = arg_text_or_null(c, "time_zone"),
				     .action = arg_text_or_null(c, "action"),
				     .target = arg_text_or_null(c, "target"),
				     .selector = arg_text_or_null(c, "selector"),
				     .owner = mode == SCHEDULE_REPLACE ? arg_text_or_null(c, "owner") : NULL,
				     .waits_for_target = mode == SCHEDULE_REPLACE
								 ? arg_is_set(c, "owner")
								 : mode == SCHEDULE_CREATE &&
									   arg_bool(c, "wait_for_target"),
				     .volumes = c->refs ? c->refs : none,
				     .selects_all = number_or_null(c, "all_volumes"),
				     .is_paused = number_or_null(c, "is_paused"),
				     .is_group = number_or_null(c, "is_group"),
				     .parallel = number_or_null(c, "parallel"),
				     .verify_percent = number_or_null(c, "verify_percent"),
				     .verifies_daily = number_or_null(c, "verifies_daily"),
				     .every_s = number_or_null(c, "every_s"),
				     .keep_points_s = number_or_null(c, "keep_points_s"),
				     .bytes_per_s = number_or_null(c, "limit_bytes_per_s")};
	for (enum keep_rule rule = 0; rule < KEEP_RULES; rule++)
		spec.keep[rule] = number_or_null(c, keep_rule_name(rule));
	struct schedule s;
	enum creation how;
	int err = schedule_put(c->api->schedules, name, id, mode, &spec, &how, &s, &c->why);
	js_free(none);
	c->why.elsewhere_id = (struct uuid){0}; /* any node can do it */
	if (err)
		return err;
	result_schedule(c, &s, false);
	struct node_why refusal;
	if (s.action == SCHEDULE_BACKUP && target_writable_check(c->api->backups, s.target, &refusal) != 0)
		result_warn(c, "the schedule waits: %s; %s", refusal.message, refusal.hint);
	if (how == CREATION_DIFFERS)
		settings_repeat_warn(c, "schedule", s.name);
	c->status = how == CREATION_NEW ? 201 : 200;
	return 0;
}

int schedules_create(struct call *c)
{
	const struct uuid id = arg_uuid_or_new(c, "id");
	return schedule_change(c, arg_text(c, "name"), &id, SCHEDULE_CREATE);
}

static int replacement_store(struct call *c)
{
	const struct uuid id = rt_random_uuid(node_rt(c->api->node));
	return schedule_change(c, param(c, 0), &id, SCHEDULE_REPLACE);
}

int schedule_replace(struct call *c)
{
	return arg_is_set(c, "owner") ? replacement_store(c)
				      : follower_schedule_change(c, param(c, 0), replacement_store);
}

static int update_store(struct call *c)
{
	return schedule_change(c, param(c, 0), NULL, SCHEDULE_UPDATE);
}

int schedule_patch(struct call *c)
{
	return follower_schedule_change(c, param(c, 0), update_store);
}

int schedule_delete_call(struct call *c)
{
	return result_none(c, schedule_delete(c->api->schedules, param(c, 0), &c->why));
}

int schedule_run_post(struct call *c)
{
	struct schedule s;
	int err = schedule_request(c->api->schedules, param(c, 0), 0, &s, &c->why);
	if (!err)
		result_schedule(c, &s, false);
	return err;
}
