/* schedules.c: schedules created, listed, shown, changed, run and deleted. */
#include "schedules.h"

#include "base/size.h"

#include <stdio.h>
#include <unistd.h>

#define POLL_US	  (200 * 1000)
#define NAMED_MAX 7u /* volumes in a warning, which holds that many long names */

static const struct {
	enum verb_option option;
	const char *key, *word;
} keep_counts[] = {{OPT_KEEP_LAST, "keep_last", "latest"},	  {OPT_KEEP_HOURLY, "keep_hourly", "hourly"},
		   {OPT_KEEP_DAILY, "keep_daily", "daily"},	  {OPT_KEEP_WEEKLY, "keep_weekly", "weekly"},
		   {OPT_KEEP_MONTHLY, "keep_monthly", "monthly"}, {OPT_KEEP_YEARLY, "keep_yearly", "yearly"}};

/* ---- options ---- */

static void body_set_option(const struct cli *cli, struct js *body, const char *key, enum verb_option option)
{
	if (!cli->values[option])
		return;
	require_utf8(cli->values[option], option_texts[option].name);
	js_set_text(body, key, cli->values[option]);
}

static void body_set_action(const struct cli *cli, struct js *body, bool is_required)
{
	const char *snapshot = cli->values[OPT_DO_SNAPSHOT], *backup = cli->values[OPT_DO_BACKUP];
	int count = (snapshot != NULL) + (backup != NULL) + (cli->values[OPT_DO_SCRUB] != NULL);
	if (count > 1 || (is_required && !count))
		fail(EXIT_USAGE,
		     count ? "create one schedule for each" : "see 'oxbow schedule create --help'",
		     "give one of --snapshot, --backup TARGET and --scrub");
	if (backup && *backup == '-')
		fail(EXIT_USAGE, "see 'oxbow target list'", "--backup needs a target, and got \"%s\"",
		     backup);
	if (count)
		js_set_text(body, "action", snapshot ? "snapshot" : backup ? "backup" : "scrub");
	body_set_option(cli, body, "target", OPT_DO_BACKUP);
}

static void body_set_volumes(const struct cli *cli, struct js *body, bool is_new)
{
	if (!cli->values[OPT_VOLUMES])
		return;
	struct js *volumes = js_array();
	char *list = mem_strdup(cli->values[OPT_VOLUMES]), *rest;
	for (char *ref = strtok_r(list, ", \t\r\n", &rest); ref; ref = strtok_r(NULL, ", \t\r\n", &rest))
		js_push_text(volumes, ref);
	free(list);
	if (js_length(volumes))
		js_set_also(body, "volumes", volumes);
	else if (is_new)
		fail(EXIT_USAGE, "", "--volume names no volume");
	else
		js_set_bool(body, "clear_volumes", true);
	js_free(volumes);
}

static struct js *body_of_options(const struct cli *cli, bool is_new)
{
	struct js *body = js_object();
	const char *within = cli->values[OPT_KEEP_WITHIN], *points = cli->values[OPT_KEEP_POINTS];
	body_set_action(cli, body, is_new);
	body_set_option(cli, body, "cron", OPT_CRON);
	body_set_option(cli, body, "time_zone", OPT_TIME_ZONE);
	body_set_option(cli, body, "selector", OPT_SELECTOR);
	body_set_volumes(cli, body, is_new);
	if (cli->values[OPT_GROUP] && cli->values[OPT_NO_GROUP])
		fail(EXIT_USAGE, "", "give only one of --group and --no-group");
	if (cli->values[OPT_GROUP] || cli->values[OPT_NO_GROUP])
		js_set_bool(body, "is_group", cli->values[OPT_GROUP]);
	if (cli->values[OPT_ALL_VOLUMES] && (cli->values[OPT_SELECTOR] || cli->values[OPT_VOLUMES]))
		fail(EXIT_USAGE, "", "--all-volumes cannot be combined with --label or --volume");
	if (cli->values[OPT_ALL_VOLUMES] || cli->values[OPT_SELECTOR] || cli->values[OPT_VOLUMES])
		js_set_bool(body, "all_volumes", cli->values[OPT_ALL_VOLUMES]);
	if (cli->values[OPT_ALL_VOLUMES])
		js_set_text(body, "selector", "");
	for (size_t i = 0; i < ARRAY_COUNT(keep_counts); i++) {
		char what[32];
		snprintf(what, sizeof(what), "--%s", option_texts[keep_counts[i].option].name);
		if (cli->values[keep_counts[i].option])
			js_set_u64(body, keep_counts[i].key,
				   number_value(cli->values[keep_counts[i].option], what, 10000));
	}
	if (within)
		js_set_u64(body, "keep_within_s", retention_value(within, "--keep-within", 36500ull * 86400));
	if (cli->values[OPT_POINTS_EVERY])
		js_set_u64(body, "every_s",
			   duration_value(cli->values[OPT_POINTS_EVERY], "--every", 3600, NS_PER_S));
	if (points)
		js_set_u64(body, "keep_points_s", retention_value(points, "--keep-points", 365ull * 86400));
	if (points && !js_path_u64(body, "keep_points_s"))
		fail(EXIT_USAGE, "--every 0 turns restore points off", "--keep-points must be more than 0");
	if (cli->values[OPT_PARALLEL])
		js_set_u64(body, "parallel",
			   quantity_value(cli, cli->values[OPT_PARALLEL], "--parallel",
					  (struct quantity_form){QUANTITY_COUNT, 1, 16}));
	const char *share = cli->values[OPT_VERIFY_SHARE];
	if (share) {
		char *number = mem_strdup(share);
		char *period = strchr(number, '/');
		if (period && strcmp(period, "/day") == 0) {
			js_set_bool(body, "verifies_daily", true);
			*period = '\0';
		}
		size_t len = strlen(number);
		if (len && number[len - 1] == '%')
			number[len - 1] = '\0';
		js_set_u64(body, "verify_percent",
			   quantity_value(cli, number, "--verify",
					  (struct quantity_form){QUANTITY_COUNT, 0, 100}));
		free(number);
	}
	if (cli->values[OPT_RUN_LIMIT])
		js_set_u64(body, "limit_bytes_per_s", rate_value(cli, cli->values[OPT_RUN_LIMIT], "--limit"));
	return body;
}

/* ---- as text ---- */

/* "2026-03-29 03:00 +02:00" */
static void local_time_add(struct text *t, const struct js *run)
{
	const char *time = js_path_text(run, "local_time");
	if (strlen(time) > 19)
		text_printf(t, "%.10s %.5s %s", time, time + 11,
			    strcmp(time + 19, "+00:00") == 0 ? "UTC" : time + 19);
}

static void next_run_add(struct text *t, const struct js *s)
{
	local_time_add(t, js_path(s, "next_runs.0"));
	text_add(t, t->len_bytes ? "" : "-");
}

static void action_add(struct text *t, const struct js *s)
{
	const char *target = js_path_text(s, "target");
	text_add(t, js_true(js_get(s, "is_group")) ? "group " : "");
	text_printf(t, "%s%s%s", js_path_text(s, "action"), *target ? " to " : "", target);
}

static void duration_add(struct text *t, const char *before, uint64_t seconds)
{
	static const struct {
		uint64_t s;
		const char *name;
	} units[] = {{86400, "d"}, {3600, "h"}, {60, "min"}, {1, "s"}};
	size_t unit = 0;
	while (seconds % units[unit].s)
		unit++;
	if (seconds)
		text_printf(t, "%s%llu%s", before, (unsigned long long)(seconds / units[unit].s),
			    units[unit].name);
}

static void points_add(struct text *t, const struct js *s)
{
	duration_add(t, "every ", js_path_u64(s, "every_s"));
	duration_add(t, ", kept for ", js_path_u64(s, "keep_points_s"));
}

static void keep_add(struct text *t, const struct js *s)
{
	for (size_t i = 0; i < ARRAY_COUNT(keep_counts); i++)
		if (js_path_u64(s, keep_counts[i].key))
			text_printf(t, "%s%llu %s", t->len_bytes ? ", " : "",
				    (unsigned long long)js_path_u64(s, keep_counts[i].key),
				    keep_counts[i].word);
	duration_add(t, t->len_bytes ? ", all within " : "all within ", js_path_u64(s, "keep_within_s"));
	if (!t->len_bytes)
		text_add(t, strcmp(js_path_text(s, "action"), "scrub") == 0 ? "-" : "all");
}

static void selection_add(struct text *t, const struct js *s)
{
	const struct js *volumes = js_get(s, "volumes");
	if (js_true(js_get(s, "all_volumes"))) {
		text_add(t, "all volumes");
		return;
	}
	for (size_t i = 0; i < js_length(volumes); i++) {
		const char *name = js_path_text(js_at(volumes, i), "name");
		text_printf(t, "%s%s", *name ? name : "(gone)", i + 1 < js_length(volumes) ? ", " : "; ");
	}
	if (*js_path_text(s, "selector"))
		text_printf(t, "labels %s; ", js_path_text(s, "selector"));
	text_printf(t, "label schedule/%s", js_path_text(s, "name"));
}

static void limit_add(struct text *t, const struct js *s)
{
	char size[SIZE_TEXT_MAX];
	if (js_path_u64(s, "limit_bytes_per_s"))
		text_printf(t, "%s/s for each volume",
			    size_format(js_path_u64(s, "limit_bytes_per_s"), size));
}

static void cells_set(struct js *s)
{
	cell_set(s, "action_text", action_add);
	cell_set(s, "next_text", next_run_add);
	cell_set(s, "keep_text", keep_add);
	cell_set(s, "selection_text", selection_add);
	cell_set(s, "limit_text", limit_add);
	if (js_path_u64(s, "every_s"))
		cell_set(s, "points_text", points_add);
}

/* ---- verbs ---- */

static int changed(struct cli *cli, struct answer a, const char *what)
{
	uint64_t count = js_path_u64(a.body, "volume_count");
	bool is_paused = js_true(js_get(a.body, "is_paused"));
	cells_set(a.body);
	show_done(cli, &a, "schedule %s %s: %s, %llu volume%s, %s%s", js_path_text(a.body, "name"), what,
		  js_path_text(a.body, "action_text"), (unsigned long long)count, count == 1 ? "" : "s",
		  is_paused ? "no runs until 'oxbow schedule resume'" : "next run ",
		  is_paused ? "" : js_path_text(a.body, "next_text"));
	const uint64_t every_s = js_path_u64(a.body, "every_s");
	if (every_s && is_paused)
		show_remark(cli, "Its restore points stop too, so the time until then cannot be restored.");
	else if (every_s && (cli->values[OPT_POINTS_EVERY] || cli->values[OPT_KEEP_POINTS]))
		show_remark(cli,
			    "Restore points: %s. A busy volume makes about %llu uploads and as many reads "
			    "a month for them, and a standby as many listings.",
			    js_path_text(a.body, "points_text"),
			    (unsigned long long)(30 * 86400 / every_s + 5) / 10 * 10);
	return answer_done(&a);
}

int schedule_create(struct cli *cli)
{
	struct js *body = body_of_options(cli, true);
	require_utf8(cli->args[0], "the name");
	js_set_text(body, "name", cli->args[0]);
	body_set_id(cli, body, "id");
	const struct answer a = daemon_ask(cli, "POST", mem_strdup("/v1/schedules"), body);
	return changed(cli, a, js_get(a.body, "differences") ? "already exists" : "created");
}

static int patch(struct cli *cli, struct js *body, const char *what)
{
	return changed(cli, daemon_ask(cli, "PATCH", target_of("/v1/schedules/", cli->args[0], ""), body),
		       what);
}

int schedule_update(struct cli *cli)
{
	struct js *body = body_of_options(cli, false);
	if (!js_length(body))
		fail(EXIT_USAGE, "see 'oxbow schedule update --help'", "no settings were given");
	return patch(cli, body, "updated");
}

int schedule_pause(struct cli *cli)
{
	struct js *body = js_object();
	js_set_bool(body, "is_paused", true);
	return patch(cli, body, "paused");
}

int schedule_resume(struct cli *cli)
{
	struct js *body = js_object();
	js_set_bool(body, "is_paused", false);
	return patch(cli, body, "resumed");
}

int schedule_list(struct cli *cli)
{
	static const struct column columns[] = {
		{"NAME", "name", COLUMN_TEXT},	     {"ACTION", "action_text", COLUMN_TEXT},
		{"CRON", "cron", COLUMN_TEXT},	     {"VOLUMES", "volume_count", COLUMN_COUNT},
		{"STATE", "state", COLUMN_TEXT},     {"NEXT RUN", "next_text", COLUMN_TEXT},
		{"KEEPS", "keep_text", COLUMN_TEXT}, {"RESTORE POINTS", "points_text", COLUMN_TEXT}};
	bool has_points = false;
	struct answer a = daemon_get(cli, "/v1/schedules", "", "");
	const struct js *schedules = js_get(a.body, "schedules");
	for (size_t i = 0; i < js_length(schedules); i++) {
		cells_set(js_at(schedules, i));
		has_points |= js_path_u64(js_at(schedules, i), "every_s") != 0;
	}
	show_list(cli, &a, "schedules", columns, ARRAY_COUNT(columns) - !has_points);
	if (!cli->json)
		show_warnings_of(cli, a.body);
	return answer_done(&a);
}

int schedule_show(struct cli *cli)
{
	static const struct column details[] = {{"Name", "name", COLUMN_TEXT},
						{"UUID", "id", COLUMN_TEXT},
						{"Managed by", "owner", COLUMN_TEXT},
						{"State", "state", COLUMN_TEXT},
						{"Action", "action_text", COLUMN_TEXT},
						{"Cron", "cron", COLUMN_TEXT},
						{"Time zone", "time_zone", COLUMN_TEXT},
						{"Covers", "selection_text", COLUMN_TEXT},
						{"Keeps", "keep_text", COLUMN_TEXT},
						{"Restore points", "points_text", COLUMN_TEXT},
						{"Parallel per node", "parallel", COLUMN_COUNT},
						{"Limit", "limit_text", COLUMN_TEXT},
						{"Verifies (%)", "verify_percent", COLUMN_COUNT},
						{"Verifies each", "verify_period", COLUMN_TEXT},
						{"Next runs", "next_lines", COLUMN_LIST}};
	static const struct column results[] = {{"VOLUME", "volume", COLUMN_TEXT},
						{"STATE", "state", COLUMN_TEXT},
						{"LAST RUN", "last_run", COLUMN_TIME},
						{"LAST SUCCESS", "last_success", COLUMN_TIME},
						{"MESSAGE", "message", COLUMN_TEXT}};
	struct answer a = daemon_get(cli, "/v1/schedules/", cli->args[0], "");
	const struct js *runs = js_get(a.body, "next_runs");
	struct js *lines = js_array();
	for (size_t i = 0; i < js_length(runs); i++) {
		cell_set(js_at(runs, i), "text", local_time_add);
		js_push_text(lines, js_path_text(js_at(runs, i), "text"));
	}
	js_set(a.body, "next_lines", lines);
	if (!cli->json && js_path_u64(a.body, "verify_percent"))
		js_set_text(a.body, "verify_period",
			    js_true(js_get(a.body, "verifies_daily")) ? "day" : "run");
	cells_set(a.body);
	show_details(cli, &a, details, ARRAY_COUNT(details));
	if (!cli->json && !cli->quiet && js_length(js_get(a.body, "results"))) {
		printf("\n");
		show_list(cli, &a, "results", results, ARRAY_COUNT(results));
	}
	if (!cli->json)
		show_warnings_of(cli, a.body);
	return answer_done(&a);
}

static int run_await(struct cli *cli, const char *id)
{
	for (uint64_t left = 1; left;) {
		struct answer a = daemon_get(cli, "/v1/schedules/", id, "?brief=true");
		uint64_t count = js_path_u64(a.body, "volume_count");
		left = js_path_u64(a.body, "requested_count");
		answer_free(&a);
		if (shows_progress(cli))
			dprintf(STDERR_FILENO, "\r%llu of %llu volumes", (unsigned long long)(count - left),
				(unsigned long long)count);
		if (left)
			usleep(POLL_US);
	}
	bar_clear(cli);
	struct answer a = daemon_get(cli, "/v1/schedules/", id, "");
	uint64_t count = js_path_u64(a.body, "volume_count"),
		 failing = js_path_u64(a.body, "volume_counts.failing");
	if (failing) {
		char *hint = mem_printf("see 'oxbow schedule show %s'", js_path_text(a.body, "name"));
		if (!count)
			fail(EXIT_FAILED, hint, "schedule %s failed: all its volumes are gone",
			     js_path_text(a.body, "name"));
		fail(EXIT_FAILED, hint, "schedule %s failed on %llu of %llu volumes: %s: %s",
		     js_path_text(a.body, "name"), (unsigned long long)failing, (unsigned long long)count,
		     js_path_text(a.body, "problem.volume"), js_path_text(a.body, "problem.message"));
	}
	show_done(cli, &a, "schedule %s ran on %llu volume%s", js_path_text(a.body, "name"),
		  (unsigned long long)count, count == 1 ? "" : "s");
	return answer_done(&a);
}

int schedule_run(struct cli *cli)
{
	char id[UUID_TEXT_LEN + 1];
	struct answer a = daemon_ask(cli, "POST", target_of("/v1/schedules/", cli->args[0], "/run"), NULL);
	uint64_t count = js_path_u64(a.body, "volume_count");
	snprintf(id, sizeof(id), "%s", js_path_text(a.body, "id"));
	if (cli->values[OPT_WAIT]) {
		answer_free(&a);
		return run_await(cli, id);
	}
	show_done(cli, &a, "schedule %s started on %llu volume%s", js_path_text(a.body, "name"),
		  (unsigned long long)count, count == 1 ? "" : "s");
	show_remark(cli, "hint: 'oxbow schedule show %s' shows the results", js_path_text(a.body, "name"));
	return answer_done(&a);
}

/* Of the volumes of a deleted schedule, those that no other schedule backs up. A paused one does not. */
static void unprotected_warn(const struct cli *cli, const struct js *deleted)
{
	const struct js *volumes = js_get(deleted, "results");
	if (!js_path_is(deleted, "action", "backup") || !js_length(volumes))
		return;
	struct answer all = daemon_get_any(cli, "/v1/schedules", "", "");
	const struct js *others = js_get(all.body, "schedules");
	struct js *covered = js_object();
	for (size_t i = 0; i < js_length(others); i++) {
		const struct js *s = js_at(others, i);
		if (!js_path_is(s, "action", "backup") || js_true(js_get(s, "is_paused")))
			continue;
		struct answer a = daemon_get_any(cli, "/v1/schedules/", js_path_text(s, "id"), "");
		const struct js *results = js_get(a.body, "results");
		for (size_t k = 0; k < js_length(results); k++)
			js_set_bool(covered, js_path_text(js_at(results, k), "volume_id"), true);
		answer_free(&a);
	}
	struct text names = {0};
	size_t count = 0;
	for (size_t i = 0; all.status == 200 && i < js_length(volumes); i++)
		if (!js_get(covered, js_path_text(js_at(volumes, i), "volume_id")) && count++ < NAMED_MAX)
			text_printf(&names, "%s%s", count > 1 ? ", " : "",
				    js_path_text(js_at(volumes, i), "volume"));
	if (count > NAMED_MAX)
		text_printf(&names, " and %zu more", count - NAMED_MAX);
	if (count)
		show_warning(cli, "no schedule backs up %s now; to add one: oxbow schedule create",
			     text_get(&names));
	text_free(&names);
	js_free(covered);
	answer_free(&all);
}

int schedule_delete(struct cli *cli)
{
	struct answer found = daemon_get_any(cli, "/v1/schedules/", cli->args[0], "");
	struct answer a = daemon_ask(cli, "DELETE", target_of("/v1/schedules/", cli->args[0], ""), NULL);
	unprotected_warn(cli, found.body);
	answer_free(&found);
	show_done(cli, &a, "schedule %s deleted; the snapshots and backups that it made are kept",
		  cli->args[0]);
	return answer_done(&a);
}
