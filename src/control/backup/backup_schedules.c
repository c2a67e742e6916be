/* backup_schedules.c: see backup_schedules.h. */
#include "control/backup/backup_schedules.h"

#include "backup/repo/repo_schedules.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_impl.h"
#include "control/backup/backup_settings.h"

#define ORIGIN_NAME "schedule-origin"

/* A target has them beside the request. */
static const char *const later_fields[] = {"every_s", "keep_points_s"};

static struct js *later_fields_move(struct js *from, struct js *to)
{
	for (size_t i = 0; js_is_object(to) && i < ARRAY_COUNT(later_fields); i++) {
		if (js_get(from, later_fields[i])) {
			js_set_also(to, later_fields[i], js_get(from, later_fields[i]));
			js_unset(from, later_fields[i]);
		}
	}
	return to;
}

void backup_cluster_describer_set(struct backups *b, struct js *(*describe)(void *ctx), void *ctx)
{
	b->cluster_describe = describe;
	b->cluster_ctx = ctx;
}

struct js *backup_schedule_describe(const struct node *n, const struct document *d)
{
	static const char *const same[] = {"id",	   "action",	  "target",	  "cron",
					   "selector",	   "parallel",	  "is_paused",	  "is_group",
					   "keep_last",	   "keep_hourly", "keep_daily",	  "keep_weekly",
					   "keep_monthly", "keep_yearly", "keep_within_s"};
	const struct document *target =
		document_find(node_facts(n), DOCUMENT_TARGET, document_text(d->value, "target"));
	const struct js *listed = js_get(d->value, "volumes");
	struct js *o = js_object(), *request = js_object(), *volumes = js_array();
	js_set_text(request, "name", d->name);
	for (size_t i = 0; i < ARRAY_COUNT(same); i++)
		if (js_get(d->value, same[i]))
			js_set_also(request, same[i], js_get(d->value, same[i]));
	/* The default is left out. */
	const uint64_t percent = document_u64(d->value, "verify_percent");
	const bool is_daily = js_true(js_get(d->value, "verifies_daily"));
	if (!is_daily || percent != BACKUP_VERIFY_PERCENT) {
		js_set_u64(request, "verify_percent", percent);
		if (is_daily)
			js_set_bool(request, "verifies_daily", true);
		else if (percent == BACKUP_VERIFY_PERCENT)
			js_set_bool(o, "verifies_each_run", true);
	}
	for (size_t i = 0; document_u64(d->value, "every_s") && i < ARRAY_COUNT(later_fields); i++)
		js_set_u64(request, later_fields[i], document_u64(d->value, later_fields[i]));
	js_set_text(request, "time_zone", document_text(js_get(d->value, "zone"), "name"));
	js_set_bool(request, "all_volumes", js_true(js_get(d->value, "selects_all")));
	js_set_u64(request, "limit_bytes_per_s", document_u64(d->value, "bytes_per_s"));
	for (size_t i = 0; i < js_length(listed); i++)
		js_push_text(volumes, document_text(js_at(listed, i), "id"));
	js_set(o, "request", request);
	js_set(o, "volumes", volumes);
	js_set_text(o, "repository", target ? document_text(target->value, "repository") : NULL);
	return o;
}

/* By name, so that every node makes the same text. */
static const struct document *schedule_after(const struct node *n, const char *name)
{
	const struct document *next = NULL;
	document_for_each(d, node_facts(n), DOCUMENT_SCHEDULE)
	{
		if (strcmp(d->name, name) > 0 && (!next || strcmp(d->name, next->name) < 0))
			next = d;
	}
	return next;
}

char *backup_schedules_describe(const struct backups *b)
{
	const struct node *n = b->node;
	struct js *all = js_array();
	for (const struct document *d = schedule_after(n, ""); d; d = schedule_after(n, d->name)) {
		struct js *one = *document_text(d->value, "owner") ? NULL : backup_schedule_describe(n, d);
		if (one)
			js_push(all, later_fields_move(js_get(one, "request"), one));
	}
	if (b->cluster_describe) {
		js_push(all, js_object());
		js_set(js_at(all, js_length(all) - 1), "cluster", b->cluster_describe(b->cluster_ctx));
	}
	char *text = js_print(all, false);
	js_free(all);
	return text;
}

int backup_schedules_store(struct backups *b, struct target *target, struct backup_info *info,
			   struct objects_why *why)
{
	char *text = backup_schedules_describe(b);
	struct uuid id;
	const int err = repo_schedules_put(target, text, &id, why);
	if (!err)
		backup_option_add(info, mem_printf(BACKUP_OPTION_SCHEDULE_SET "=%s\n",
						   uuid_format(&id, (char[UUID_TEXT_LEN + 1]){0})));
	free(text);
	return err == OXE_DIFFERS ? OXE_NOTREADY : err;
}

int backup_schedules_load(struct target *target, const struct backup_info *info, struct js **out,
			  struct objects_why *why)
{
	char value[UUID_TEXT_LEN + 1] = "";
	(void)backup_option_get(info, BACKUP_OPTION_SCHEDULE_SET, value, sizeof(value));
	return backup_schedules_read(target, value, out, why);
}

int backup_schedules_read(struct target *target, const char *set, struct js **out, struct objects_why *why)
{
	char *text;
	struct uuid id;
	*out = NULL;
	if (uuid_parse(set, &id) != 0)
		return 0;
	int err = repo_schedules_get(target, &id, &text, why);
	if (!err && js_parse(text, strlen(text), out, why->text, sizeof(why->text)) != 0)
		err = OXE_CORRUPT;
	for (size_t i = 0; !err && i < js_length(*out); i++) {
		struct js *request = later_fields_move(js_at(*out, i), js_get(js_at(*out, i), "request"));
		if (document_u64(request, "verify_percent") == BACKUP_VERIFY_PERCENT &&
		    !js_get(js_at(*out, i), "verifies_each_run"))
			js_unset(request, "verify_percent");
	}
	free(text);
	return err;
}

/* ---- bringing them to this cluster ---- */

static struct js *step_end(struct js *step, const char *action, char *note)
{
	js_set_text(step, "action", action);
	js_set_text(step, "note", note ? note : "");
	free(note);
	return step;
}

/* What this cluster calls the schedule's target. It prefers one that takes backups, and then the same repository to the same name. */
static const struct document *target_match(const struct node *n, const char *name, const char *repository)
{
	const struct document *best = NULL;
	int best_rank = 0;
	document_for_each(d, node_facts(n), DOCUMENT_TARGET)
	{
		int rank = 2 * (*repository && document_is(d->value, "repository", repository)) +
			   (strcmp(d->name, name) == 0);
		rank += rank && !js_true(js_get(d->value, "is_read_only")) ? 4 : 0;
		if (rank > best_rank) {
			best = d;
			best_rank = rank;
		}
	}
	return best;
}

/* With kept ids, the schedule of both clusters lists the same volumes. Its other settings are left to backup_schedule_changes. */
static struct js *schedule_existing_plan(struct node *n, const struct document *d, const struct js *saved,
					 struct js *step)
{
	const struct js *listed = js_get(saved, "volumes");
	struct js *request = js_get(step, "request");
	if (!document_is(d->value, "id", document_text(request, "id")))
		return step_end(step, "exists", NULL);
	struct js *own = backup_schedule_describe(n, d), *volumes = js_array();
	for (size_t i = 0; i < js_length(js_get(d->value, "volumes")); i++) {
		const struct uuid id = document_uuid(js_at(js_get(d->value, "volumes"), i), "id");
		if (job_volume_exists(n, &id))
			js_push_text(volumes, uuid_format(&id, (char[UUID_TEXT_LEN + 1]){0}));
	}
	const size_t count = js_length(volumes);
	for (size_t i = 0; i < js_length(listed); i++) {
		const char *text = js_text(js_at(listed, i));
		struct uuid id;
		if (text && uuid_parse(text, &id) == 0 && history_is_standby(n, &id) &&
		    !document_element(js_get(d->value, "volumes"), "id", text))
			js_push_text(volumes, text);
	}
	const bool lacks_volumes = js_length(volumes) > count;
	if (lacks_volumes) {
		js_set(step, "change", js_object());
		js_set_also(js_get(step, "change"), "volumes", volumes);
	}
	if (js_get(request, "target")) /* each cluster has its own name for it */
		js_set_also(js_get(own, "request"), "target", js_get(request, "target"));
	const bool differs = !js_equal(js_get(own, "request"), request);
	js_free(volumes);
	js_free(own);
	return step_end(
		step, lacks_volumes ? "update" : "exists",
		differs ? mem_strdup("it has other settings in the other cluster; to get those, delete "
				     "it and repeat 'oxbow backup restore --all --standby'")
			: NULL);
}

static struct js *schedule_plan(struct backups *b, const struct js *saved, const struct js *heirs,
				bool is_standby)
{
	struct node *n = b->node;
	const struct js *listed = js_get(saved, "volumes");
	struct js *step = js_object(), *request = js_copy(js_get(saved, "request"));
	js_set_text(step, "name", document_text(request, "name"));
	js_set(step, "request", request);
	const struct document *own =
		document_find(node_facts(n), DOCUMENT_SCHEDULE, document_text(request, "name"));
	if (own)
		return is_standby ? schedule_existing_plan(n, own, saved, step)
				  : step_end(step, "exists", NULL);
	const char *blocked = is_standby ? "wait" : "blocked"; /* a standby needs none yet */

	/* The volumes that are yet to be restored join it then. */
	struct js *volumes = js_array();
	for (size_t i = 0; i < js_length(listed); i++) {
		struct uuid id;
		if (!js_text(js_at(listed, i)) || uuid_parse(js_text(js_at(listed, i)), &id) != 0)
			continue;
		id = job_volume_exists(n, &id) ? id : document_uuid(heirs, js_text(js_at(listed, i)));
		if (!uuid_is_nil(&id))
			js_push_text(volumes, uuid_format(&id, (char[UUID_TEXT_LEN + 1]){0}));
	}
	if (js_length(volumes))
		js_set_also(request, "volumes", volumes);
	js_free(volumes);

	const char *name = document_text(request, "target");
	if (!*name)
		return step_end(step, "restore", NULL);
	const struct document *target = target_match(n, name, document_text(saved, "repository"));
	struct node_why why;
	if (!target)
		return step_end(step, blocked,
				mem_printf("add its target first: oxbow target add %s URL", name));
	js_set_text(request, "target", target->name);
	if (target_writable_check(b, target->name, &why) == 0)
		return step_end(step, "restore", NULL);
	if (document_is(target->value, "kind", "longhorn") || js_true(js_get(target->value, "is_recovery")))
		return step_end(step, blocked, mem_printf("%s; %s", why.message, why.hint));
	js_set_bool(request, "wait_for_target", true);
	return step_end(step, "restore",
			is_standby ? NULL : mem_printf("it waits: %s; %s", why.message, why.hint));
}

void backup_schedules_plan(struct backups *b, const struct js *saved, bool is_standby, struct js *plan)
{
	struct js *steps = js_array(), *heirs = history_heirs(b->node);
	for (size_t i = 0; i < js_length(saved); i++) {
		if (js_is_object(js_get(js_at(saved, i), "request")))
			js_push(steps, schedule_plan(b, js_at(saved, i), heirs, is_standby));
		if (js_is_object(js_get(js_at(saved, i), "cluster")))
			js_set_also(plan, "cluster", js_get(js_at(saved, i), "cluster"));
	}
	js_free(heirs);
	js_set(plan, "schedules", steps);
}

/* ---- following their changes ---- */

/* The element's request with this cluster's name for its target, and with the defaults that the stored form leaves out. */
static struct js *request_complete(const struct node *n, const struct js *element)
{
	struct js *request = js_copy(js_get(element, "request"));
	const char *name = document_text(request, "target");
	const struct document *target =
		*name ? target_match(n, name, document_text(element, "repository")) : nullptr;
	if (target)
		js_set_text(request, "target", target->name);
	js_set_bool(request, "is_group", js_true(js_get(request, "is_group")));
	js_set_bool(request, "verifies_daily",
		    js_true(js_get(request, "verifies_daily")) || !js_get(request, "verify_percent"));
	if (!js_get(request, "verify_percent"))
		js_set_u64(request, "verify_percent", BACKUP_VERIFY_PERCENT);
	for (size_t i = 0; i < ARRAY_COUNT(later_fields); i++)
		js_set_u64(request, later_fields[i], document_u64(request, later_fields[i]));
	return request;
}

struct comparison {
	const struct js *chosen;
	struct js *own, *change;
};

static bool field_compare(void *ctx, const char *field, struct js *value)
{
	const struct comparison *c = ctx;
	if (!js_equal(value, js_get(c->own, field)) && !js_get(c->chosen, field))
		js_set_also(c->change, field, value);
	return true;
}

/* The body of a PATCH, for js_free. `before` may be NULL. */
static struct js *change_of(struct node *n, const struct document *d, const struct js *before,
			    const struct js *now, const struct js *chosen)
{
	struct js *own = backup_schedule_describe(n, d), *request = request_complete(n, now),
		  *volumes = js_array();
	const struct js *listed = js_get(own, "volumes");
	struct comparison c = {chosen, request_complete(n, own), js_object()};
	js_walk(request, field_compare, &c);
	if (js_get(c.change, "verify_percent")) /* which by itself means each run */
		js_set_also(c.change, "verifies_daily", js_get(request, "verifies_daily"));
	bool has_dropped = false;
	for (size_t i = 0; i < js_length(listed); i++) {
		const char *text = js_text(js_at(listed, i));
		struct uuid id;
		if (js_has_text(js_get(before, "volumes"), text) &&
		    !js_has_text(js_get(now, "volumes"), text))
			has_dropped = true;
		else if (uuid_parse(text, &id) == 0 && job_volume_exists(n, &id))
			js_push_text(volumes, text);
	}
	if (has_dropped && js_length(volumes))
		js_set_also(c.change, "volumes", volumes);
	else if (has_dropped)
		js_set_bool(c.change, "clear_volumes", true);
	js_free(c.own);
	js_free(volumes);
	js_free(request);
	js_free(own);
	return c.change;
}

static const struct js *element_find(const struct js *set, const char *id)
{
	for (size_t i = 0; i < js_length(set); i++)
		if (document_is(js_get(js_at(set, i), "request"), "id", id))
			return js_at(set, i);
	return nullptr;
}

struct js *backup_schedule_changes(struct node *n, const struct js *before, const struct js *now,
				   const struct js *dropped)
{
	const struct document *origins = document_find(node_facts(n), DOCUMENT_BACKGROUND, ORIGIN_NAME);
	struct js *steps = js_array();
	document_for_each(d, node_facts(n), DOCUMENT_SCHEDULE)
	{
		const char *id = document_text(d->value, "id");
		const struct js *was = element_find(before, id), *is = element_find(now, id),
				*chosen = origins ? js_get(origins->value, id) : nullptr;
		if (*document_text(d->value, "owner") ||
		    (!is && ((!was && !js_has_text(dropped, id)) || chosen)))
			continue;
		struct js *step = js_object();
		js_set_text(step, "name", d->name);
		js_set_text(step, "id", id);
		js_set(step, "change", is ? change_of(n, d, was, is, chosen) : js_object());
		if (!is || js_length(js_get(step, "change")))
			js_push_also(steps, step_end(step, is ? "update" : "delete", nullptr));
		js_free(step);
	}
	return steps;
}

static bool field_add(void *chosen, const char *field, struct js *)
{
	js_set_bool(chosen, field, true);
	return true;
}

static bool field_remove(void *chosen, const char *field, struct js *)
{
	js_unset(chosen, field);
	return true;
}

struct js *backup_schedule_choices(const struct node *n, const struct uuid *id, const struct js *change,
				   bool stays)
{
	const struct document *origins = document_find(node_facts(n), DOCUMENT_BACKGROUND, ORIGIN_NAME);
	const struct js *known =
		js_get(origins ? origins->value : nullptr, uuid_format(id, (char[UUID_TEXT_LEN + 1]){}));
	struct js *chosen = js_is_object(known) ? js_copy(known) : js_object();
	js_walk(change, stays ? field_add : field_remove, chosen);
	js_unset(chosen, "volumes"); /* of which only changes are followed */
	js_unset(chosen, "clear_volumes");
	return chosen;
}

int backup_schedule_choices_store(struct node *n, const struct uuid *id, struct js *chosen,
				  struct node_why *why)
{
	const struct document *origins = document_find(node_facts(n), DOCUMENT_BACKGROUND, ORIGIN_NAME);
	struct js *all = js_object();
	document_for_each(d, node_facts(n), DOCUMENT_SCHEDULE)
	{
		const struct uuid each_id = document_uuid(d->value, "id");
		const char *text = document_text(d->value, "id");
		struct js *each =
			uuid_equal(&each_id, id) ? chosen : js_get(origins ? origins->value : nullptr, text);
		if (js_length(each))
			js_set_also(all, text, each);
	}
	js_free(chosen);
	const int err = origins || js_length(all)
				? document_put(n, DOCUMENT_BACKGROUND, ORIGIN_NAME, js_copy(all),
					       origins ? origins->revision : 0, why)
				: 0;
	js_free(all);
	return err == OXE_DIFFERS ? OXE_NOTREADY : err;
}
