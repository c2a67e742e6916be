/* backup_schedules.c: see backup_schedules.h. */
#include "control/backup/backup_schedules.h"

#include "backup/repo/repo_schedules.h"
#include "control/backup/backup_impl.h"
#include "control/backup/backup_settings.h"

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
	char value[UUID_TEXT_LEN + 1], *text;
	struct uuid id;
	*out = NULL;
	if (!backup_option_get(info, BACKUP_OPTION_SCHEDULE_SET, value, sizeof(value)) ||
	    uuid_parse(value, &id) != 0)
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
