/* restore_all.c: oxbow backup restore --all: shows the daemon's plan, has it carried out, and waits for its jobs. */
#include "backups.h"
#include "restore.h"

#include <stdio.h>
#include <unistd.h>

static bool is_due(const struct js *step)
{
	return js_path_is(step, "action", "restore") || js_path_is(step, "action", "resume") ||
	       js_path_is(step, "action", "update");
}

static size_t due_count(const struct js *steps)
{
	size_t count = 0;
	for (size_t i = 0; i < js_length(steps); i++)
		count += is_due(js_at(steps, i));
	return count;
}

char *failure_describe(const struct answer *a)
{
	if (!a->status)
		fail(EXIT_UNREACHED, "repeat the command", "lost the daemon: %s", a->why);
	const char *message = js_path_text(a->body, "message"), *hint = js_path_text(a->body, "hint");
	return mem_printf("%s%s%s", *message ? message : js_path_text(a->body, "state"), *hint ? "; " : "",
			  hint);
}

static void plan_show(const struct cli *cli, const struct answer *plan)
{
	static const struct column volumes[] = {
		{"VOLUME", "name", COLUMN_TEXT},	 {"PLAN", "action", COLUMN_TEXT},
		{"BACKUP", "backup", COLUMN_TEXT},	 {"CREATED", "backup_created", COLUMN_POINT},
		{"DATA", "data_bytes", COLUMN_SIZE},	 {"NOTE", "note", COLUMN_TEXT},
		{"RESTORE POINT", "point", COLUMN_POINT}};
	static const struct column schedules[] = {
		{"SCHEDULE", "name", COLUMN_TEXT},	   {"PLAN", "action", COLUMN_TEXT},
		{"ACTION", "request.action", COLUMN_TEXT}, {"TARGET", "request.target", COLUMN_TEXT},
		{"CRON", "request.cron", COLUMN_TEXT},	   {"NOTE", "note", COLUMN_TEXT}};
	static const struct column settings[] = {{"SETTING", "name", COLUMN_TEXT},
						 {"PLAN", "action", COLUMN_TEXT},
						 {"VALUE", "value", COLUMN_TEXT},
						 {"NOTE", "note", COLUMN_TEXT}};
	if (cli->json || cli->quiet)
		return;
	bool has_points = false;
	for (size_t i = 0; i < js_length(js_get(plan->body, "volumes")); i++) {
		struct js *step = js_at(js_get(plan->body, "volumes"), i);
		js_set_text(step, "note", message_for(cli, js_path_text(step, "note")));
		has_points |= *js_path_text(step, "point") != '\0';
	}
	show_list(cli, plan, "volumes", volumes, ARRAY_COUNT(volumes) - !has_points);
	if (js_length(js_get(plan->body, "schedules"))) {
		printf("\n");
		show_list(cli, plan, "schedules", schedules, ARRAY_COUNT(schedules));
	}
	if (js_length(js_get(plan->body, "settings"))) {
		printf("\n");
		show_list(cli, plan, "settings", settings, ARRAY_COUNT(settings));
	}
	fflush(stdout);
}

/* Takes `body`. A plan of which some steps could not begin comes inside an error. */
static struct answer plan_begin(struct cli *cli, struct js *body)
{
	struct answer a;
	client_call(cli->client, "POST", "/v1/restore-plan", body, CLIENT_RESEND, &a);
	js_free(body);
	if (a.status == 200)
		return a;
	if (!js_get(a.body, "plan"))
		fail_answer(cli, &a);
	struct answer plan = {.status = 200, .body = js_copy(js_get(a.body, "plan"))};
	answer_free(&a);
	return plan;
}

static void volume_await(struct cli *cli, struct js *step, struct js *problems)
{
	const char *name = js_path_text(step, "name"), *job_id = js_path_text(step, "job_id");
	if (cli->values[OPT_STANDBY])
		return standby_await(cli, job_id, name, true);
	char *label = mem_printf("restore of %s", name);
	struct answer a = job_end_await(cli, job_id, label);
	/* Only the newest jobs that have ended are kept, and those that can be resumed. */
	if (a.status != 404 && !js_path_is(a.body, "state", "done")) {
		char *note = failure_describe(&a),
		     *text = mem_printf("cannot restore volume %s: %s", name, note);
		js_set_text(step, "action", "failed");
		js_set_text(step, "note", note);
		js_push_text(problems, text);
		free(text);
		free(note);
	}
	answer_free(&a);
	free(label);
}

/* The body of POST /v1/restore-plan. */
static struct js *options_read(struct cli *cli)
{
	const enum verb_option *allowed =
		OPTIONS(OPT_RESTORE_ALL, OPT_TARGET, OPT_DRY_RUN, OPT_YES, OPT_WAIT, OPT_LIMIT, OPT_POOL,
			OPT_REPLICAS, OPT_SPREAD, OPT_LOCALITY, OPT_TAGS, OPT_MIN_IN_SYNC, OPT_QUORUM,
			OPT_ENCRYPT, OPT_NO_ENCRYPT, OPT_MASTER_KEY, OPT_KEEP_ID, OPT_STANDBY,
			OPT_STANDBY_INTERVAL, OPT_POINT_AT, OPT_ACCEPT_LOSS);
	if (cli->arg_count)
		fail(EXIT_USAGE, "", "give either a backup or --all");
	for (int option = 0; option < OPT_COUNT; option++)
		if (cli->values[option] && !has_option(allowed, option))
			fail(EXIT_USAGE, "", "--%s cannot be used with --all", option_texts[option].name);
	if (cli->values[OPT_STANDBY_INTERVAL] && !cli->values[OPT_STANDBY])
		fail(EXIT_USAGE, "", "--interval requires --standby");
	point_options_check(cli);
	struct js *options = js_object();
	body_set_limit(cli, options);
	body_set_wish(cli, options);
	body_set_encryption(cli, options);
	if (cli->values[OPT_STANDBY])
		js_set_bool(options, "standby", true);
	if (cli->values[OPT_STANDBY_INTERVAL])
		js_set_u64(options, "interval_s",
			   duration_value(cli->values[OPT_STANDBY_INTERVAL], "--interval", 86400, NS_PER_S));
	if (cli->values[OPT_KEEP_ID])
		js_set_bool(options, "keep_id", true);
	if (cli->values[OPT_POOL])
		js_set_text(options, "pool", cli->values[OPT_POOL]);
	if (cli->values[OPT_TARGET])
		js_set_text(options, "target", cli->values[OPT_TARGET]);
	if (cli->values[OPT_ACCEPT_LOSS])
		js_set_bool(options, "accept_loss", true);
	const char *at = point_time_value(cli, &(uint64_t){});
	if (at)
		js_set_text(options, "at", at);
	return options;
}

static char *work_describe(const struct cli *cli, const struct js *plan, char *out, size_t size_bytes)
{
	const size_t volumes = due_count(js_get(plan, "volumes")),
		     schedules = due_count(js_get(plan, "schedules"));
	const size_t settings = due_count(js_get(plan, "settings"));
	snprintf(out, size_bytes, "%zu %s%s and %zu schedule%s", volumes,
		 cli->values[OPT_STANDBY] ? "standby" : "volume", volumes == 1 ? "" : "s", schedules,
		 schedules == 1 ? "" : "s");
	if (settings)
		snprintf(out + strlen(out), size_bytes - strlen(out), ", with %zu cluster setting%s",
			 settings, settings == 1 ? "" : "s");
	return out;
}

/* What is cheaper to know before the restore than after it. */
static void plan_advise(struct cli *cli, const struct js *plan)
{
	const struct js *volumes = js_get(plan, "volumes");
	struct answer nodes = daemon_get_any(cli, "/v1/nodes", "", "");
	const size_t node_count = js_length(js_get(nodes.body, "nodes"));
	uint64_t most = 0;
	for (size_t i = 0; i < js_length(volumes); i++)
		if (js_path_is(js_at(volumes, i), "action", "restore"))
			most = u64_max(most, js_path_u64(js_at(volumes, i), "replicas"));
	if (node_count && most > node_count && !cli->values[OPT_REPLICAS] && !cli->values[OPT_POOL])
		show_remark(cli,
			    "This cluster has %zu node%s, and volumes had up to %llu replicas. If more nodes "
			    "are to join, let them "
			    "join first: only volumes with --replicas auto gain replicas later.",
			    node_count, node_count == 1 ? "" : "s", (unsigned long long)most);
	if (due_count(js_get(plan, "schedules")))
		show_remark(cli, "The schedules are those at the time of the latest backup, so one that was "
				 "deleted after it comes back.");
	answer_free(&nodes);
}

/* What holds secrets is in no backup. */
static void omissions_remark(struct cli *cli, const struct js *plan)
{
	const struct js *lacked = js_get(plan, "not_restored");
	for (size_t i = 0; i < js_length(lacked); i++) {
		const struct js *one = js_at(lacked, i);
		show_remark(cli, "Not restored, because backups hold no secrets: %s%s%s. See: %s",
			    js_path_text(one, "kind"), *js_path_text(one, "name") ? " " : "",
			    js_path_text(one, "name"), js_path_text(one, "command"));
	}
	if (js_is_bool(js_get(plan, "has_settings")) && !js_true(js_get(plan, "has_settings")))
		show_remark(cli,
			    "The latest backup has no cluster settings. Compare "
			    "'oxbow cluster settings' with what you had, and make its tokens, single sign-on "
			    "and other targets again.");
	if (js_find(lacked, "kind", "notification channel"))
		return;
	struct answer a = daemon_get_any(cli, "/v1/channels", "", "");
	if (a.status == 200 && !js_length(js_get(a.body, "channels")))
		show_remark(cli, "Backups hold no notification channels, and this cluster has none. To add "
				 "one: oxbow notify add NAME URL");
	answer_free(&a);
}

int backup_restore_all(struct cli *cli)
{
	char work[160];
	struct js *options = options_read(cli);
	const bool is_standby = cli->values[OPT_STANDBY],
		   has_preview = cli->values[OPT_DRY_RUN] || !cli->values[OPT_YES];
	struct text path = {0};
	text_add(&path, "/v1/restore-plan");
	query_add(&path, "target", cli->values[OPT_TARGET]);
	query_add(&path, "standby", is_standby ? "true" : NULL);
	query_add(&path, "accept_loss", cli->values[OPT_ACCEPT_LOSS] ? "true" : NULL);
	query_add(&path, "at", js_text(js_get(options, "at")));
	struct answer plan = has_preview ? daemon_ask(cli, "GET", mem_strdup(path.data), NULL)
					 : plan_begin(cli, js_copy(options));
	text_free(&path);
	const bool is_empty =
		!js_length(js_get(plan.body, "volumes")) && !js_length(js_get(plan.body, "problems"));
	if (is_empty && is_standby)
		show_warning(cli, "target %s has no backups yet; check its URL with 'oxbow target list'",
			     js_path_text(plan.body, "target"));
	else if (is_empty)
		fail(EXIT_FAILED, "check its URL with 'oxbow target list'", "target %s has no backups",
		     js_path_text(plan.body, "target"));
	plan_show(cli, &plan);
	plan_advise(cli, plan.body);
	show_warnings_of(cli, plan.body);
	const bool has_work = due_count(js_get(plan.body, "volumes")) +
			      due_count(js_get(plan.body, "schedules")) +
			      due_count(js_get(plan.body, "settings"));
	if (has_preview && !cli->values[OPT_DRY_RUN] && (has_work || is_standby)) {
		if (has_work && !isatty(STDIN_FILENO)) /* confirm() would call it irreversible */
			fail(EXIT_USAGE, "confirm with --yes",
			     "there is no terminal to ask for confirmation");
		if (has_work &&
		    !confirm(cli, "Restore %s?", work_describe(cli, plan.body, work, sizeof(work))))
			exit(EXIT_FAILED);
		struct answer shown = plan;
		plan = plan_begin(cli, js_copy(options));
		if (!js_equal(js_get(shown.body, "warnings"), js_get(plan.body, "warnings")))
			show_warnings_of(cli, plan.body);
		answer_free(&shown);
	}
	struct js *volumes = js_get(plan.body, "volumes"), *problems = js_get(plan.body, "problems");
	for (size_t i = 0; i < js_length(volumes); i++)
		show_warnings_of(cli, js_at(volumes, i));
	for (size_t i = 0; cli->values[OPT_WAIT] && i < js_length(volumes); i++)
		if (js_get(js_at(volumes, i), "job_id"))
			volume_await(cli, js_at(volumes, i), problems);
	answer_reprint(&plan);
	const bool is_running = !cli->values[OPT_DRY_RUN] && !cli->values[OPT_WAIT] && due_count(volumes);
	show_done(cli, &plan, "%s %s",
		  cli->values[OPT_DRY_RUN] ? "would restore"
		  : is_running		   ? "restoring"
					   : "restored",
		  work_describe(cli, plan.body, work, sizeof(work)));
	if (is_running)
		show_remark(cli, "hint: 'oxbow job list' shows the progress");
	if (is_standby && !cli->values[OPT_DRY_RUN])
		show_remark(cli,
			    "New volumes in target %s get standbys by themselves. To end that: oxbow target "
			    "update %s --no-standby",
			    js_path_text(plan.body, "target"), js_path_text(plan.body, "target"));
	omissions_remark(cli, plan.body);
	const size_t problem_count = js_length(problems);
	for (size_t i = 0; !cli->json && i < problem_count; i++)
		fprintf(stderr, "oxbow: %s\n", terminal_line(js_text(js_at(problems, i))));
	js_free(options);
	answer_free(&plan);
	return problem_count ? EXIT_FAILED : EXIT_DONE;
}
