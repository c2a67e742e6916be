/* restore.c: see restore.h. */
#include "restore.h"

#include "backups.h"
#include "base/size.h"
#include "health_output.h"

#include <stdio.h>
#include <unistd.h>

#define RANGES_SHOWN 10u /* -o json has more */

/* ---- oxbow backup restore ---- */

void point_options_check(const struct cli *cli)
{
	static const enum verb_option others[] = {OPT_STANDBY, OPT_INSTANT, OPT_SKIP_DAMAGED};
	if (!cli->values[OPT_POINT_AT])
		return;
	if (cli->arg_count && strchr(cli->args[0], '@'))
		fail(EXIT_USAGE, "", "--at chooses the backup, so give only the volume: %.*s",
		     (int)strcspn(cli->args[0], "@"), cli->args[0]);
	for (size_t i = 0; i < ARRAY_COUNT(others); i++)
		if (cli->values[others[i]])
			fail(EXIT_USAGE, "", "--%s cannot be used with --at", option_texts[others[i]].name);
}

char *point_describe(uint64_t point_ns, const char *backup, uint64_t count)
{
	return mem_printf("%s: backup %s and %llu point%s", moment_format(point_ns, (char[MOMENT_SIZE]){0}),
			  backup, (unsigned long long)count, count == 1 ? "" : "s");
}

static void options_check(const struct cli *cli)
{
	static const enum verb_option only_new[] = {
		OPT_STANDBY,	      OPT_INSTANT, OPT_SIZE,	       OPT_POOL,       OPT_COPIES,
		OPT_REPLICAS,	      OPT_SPREAD,  OPT_ALLOW_DEGRADED, OPT_LOCALITY,   OPT_TAGS,
		OPT_STANDBY_INTERVAL, OPT_ENCRYPT, OPT_NO_ENCRYPT,     OPT_MASTER_KEY, OPT_CONTENT_ONLY,
		OPT_MIN_IN_SYNC,      OPT_QUORUM,  OPT_KEEP_ID};
	const char *into = cli->values[OPT_INTO];
	if (!cli->arg_count)
		fail(EXIT_USAGE, "see 'oxbow backup list'", "name a backup, or give --all");
	if (cli->values[OPT_DRY_RUN])
		fail(EXIT_USAGE, "", "--dry-run requires --all");
	if (cli->values[OPT_ACCEPT_LOSS])
		fail(EXIT_USAGE, "to get older data of one volume, name its backup or a time",
		     "--accept-loss requires --all");
	if ((cli->arg_count == 2) == (into != NULL))
		fail(EXIT_USAGE,
		     "oxbow backup restore VOLUME@NAME NEW, or oxbow backup restore VOLUME@NAME --into "
		     "VOLUME",
		     "give either the name of a new volume or --into");
	for (size_t i = 0; into && i < ARRAY_COUNT(only_new); i++)
		if (cli->values[only_new[i]])
			fail(EXIT_USAGE, "", "--%s applies to a new volume, and cannot be used with --into",
			     option_texts[only_new[i]].name);
	point_options_check(cli);
	if (cli->values[OPT_STANDBY_INTERVAL] && !cli->values[OPT_STANDBY])
		fail(EXIT_USAGE, "", "--interval requires --standby");
}

static struct answer into_ask(struct cli *cli, uint64_t at_ns, struct js *body)
{
	char id[UUID_TEXT_LEN + 1];
	const char *into = cli->values[OPT_INTO];
	struct uuid parsed;
	cli->reaches_other_nodes = strchr(into, '/') || uuid_parse(into, &parsed) == 0;
	/* Not daemon_resolve(), which would put the name in place of an id that an error offers instead of that name. */
	struct answer found = daemon_get(cli, "/v1/volumes/", into, "");
	snprintf(id, sizeof(id), "%s", js_path_text(found.body, "id"));
	const char *kept = js_is_object(js_get(found.body, "restore"))
				   ? "Its present content is incomplete, and is not kept"
				   : "Its present content is kept in a snapshot, to which you can revert";
	answer_free(&found);
	if (!cli->values[OPT_YES] && !isatty(STDIN_FILENO)) /* confirm() would call it irreversible */
		fail(EXIT_USAGE, "confirm with --yes",
		     "this replaces the content of %s, and there is no terminal to ask for confirmation. %s",
		     into, kept);
	if (!confirm(cli, "Replace the content of %s with %s %s%s%s? %s.", into,
		     at_ns			 ? "that of"
		     : strchr(cli->args[0], '@') ? "backup"
						 : "the newest data of",
		     cli->args[0], at_ns ? " at " : "",
		     at_ns ? moment_format(at_ns, (char[MOMENT_SIZE]){0}) : "", kept))
		exit(EXIT_FAILED);
	js_set_text(body, "backup", cli->args[0]);
	body_set_id(cli, body, "job_id");
	return daemon_ask(cli, "POST", target_of("/v1/volumes/", id, "/restore"), body);
}

static struct answer new_ask(struct cli *cli, struct js *body)
{
	char id[UUID_TEXT_LEN + 1];
	js_set_text(body, "name", cli->args[1]);
	if (cli->values[OPT_KEEP_ID])
		js_set_bool(body, "keep_id", true);
	if (!cli->values[OPT_KEEP_ID] || cli->values[OPT_ID])
		body_set_id(cli, body, "id");
	js_set_text(body, "job_id", new_id(id));
	body_set_size(cli, body);
	body_set_wish(cli, body);
	body_set_encryption(cli, body);
	if (cli->values[OPT_POOL])
		js_set_text(body, "pool", cli->values[OPT_POOL]);
	if (cli->values[OPT_COPIES])
		js_set_text(body, "copies", cli->values[OPT_COPIES]);
	if (cli->values[OPT_ALLOW_DEGRADED])
		js_set_bool(body, "allow_degraded", true);
	if (cli->values[OPT_CONTENT_ONLY])
		js_set_bool(body, "content_only", true);
	if (cli->values[OPT_INSTANT])
		js_set_bool(body, "instant", true);
	if (cli->values[OPT_STANDBY])
		js_set_bool(body, "standby", true);
	if (cli->values[OPT_STANDBY_INTERVAL])
		js_set_u64(body, "interval_s",
			   duration_value(cli->values[OPT_STANDBY_INTERVAL], "--interval", 86400, NS_PER_S));
	return daemon_ask(cli, "POST", target_of("/v1/backups/", cli->args[0], "/restore"), body);
}

static void damage_warn(const struct cli *cli, const char *name, const struct js *result)
{
	const struct js *ranges = js_get(result, "damaged");
	char size[SIZE_TEXT_MAX];
	struct text list = {0};
	for (size_t i = 0; i < js_length(ranges) && i < RANGES_SHOWN; i++) {
		uint64_t first = js_path_u64(js_at(ranges, i), "offset_bytes");
		text_printf(&list, "%s%llu to %llu", i ? ", " : "", (unsigned long long)first,
			    (unsigned long long)(first + js_path_u64(js_at(ranges, i), "length_bytes") - 1));
	}
	if (list.len_bytes)
		show_warning(cli,
			     "%s of %s could not be restored, and read as errors until they are written: "
			     "bytes %s%s",
			     size_format(js_path_u64(result, "damaged_bytes"), size), name, text_get(&list),
			     js_length(ranges) > RANGES_SHOWN ? " and more" : "");
	text_free(&list);
}

void standby_await(struct cli *cli, const char *job_id, const char *name, bool is_patient)
{
	char said[512] = "";
	for (;;) {
		struct answer a = daemon_get(cli, "/v1/jobs/", job_id, "?wait=1");
		bool is_active = job_is_active(a.body);
		const char *message = js_path_text(a.body, "message");
		if (is_active && *message && strcmp(message, said) != 0) {
			bar_clear(cli);
			show_remark(cli, "standby %s is waiting: %s", name, message);
			snprintf(said, sizeof(said), "%s", message);
		}
		const bool gives_up = !is_patient && js_path_is(a.body, "state", "waiting");
		bar_draw(cli, name, js_path_u64(a.body, "done_bytes"), js_path_u64(a.body, "total_bytes"));
		struct answer v =
			daemon_get(cli, "/v1/volumes/", js_path_text(a.body, "volume_id"), "?all=true");
		bool has_applied = *js_path_text(v.body, "restore.standby.backup_id");
		answer_free(&v);
		answer_free(&a);
		if (!is_active) {
			a = job_await(cli, job_id, name);
			answer_free(&a);
		}
		if (has_applied || !is_active || gives_up)
			return bar_clear(cli);
	}
}

int backup_restore_run(struct cli *cli)
{
	if (cli->values[OPT_RESTORE_ALL])
		return backup_restore_all(cli);
	options_check(cli);
	const char *name = cli->values[OPT_INTO] ? cli->values[OPT_INTO] : cli->args[1];
	struct js *body = js_object();
	if (cli->values[OPT_TARGET])
		js_set_text(body, "target", cli->values[OPT_TARGET]);
	if (cli->values[OPT_SKIP_DAMAGED])
		js_set_bool(body, "skip_damaged", true);
	uint64_t at_ns, point_ns;
	const char *at = point_time_value(cli, &at_ns);
	if (at)
		js_set_text(body, "at", at);
	body_set_limit(cli, body);
	struct answer job = cli->values[OPT_INTO] ? into_ask(cli, at_ns, body) : new_ask(cli, body);
	const char *id = js_path_text(job.body, "id"), *backup = js_path_text(job.body, "spec.backup");
	const char *safety = js_path_text(job.body, "spec.safety_snapshot");
	char *source = js_time(js_path(job.body, "spec.point"), &point_ns)
			       ? point_describe(point_ns, backup, js_path_u64(job.body, "spec.point_count"))
			       : NULL;
	repeat_remark(cli, &job, "restore");
	if (*safety)
		show_remark(cli, "The previous content is in snapshot %s@%s.", name, safety);

	if (cli->values[OPT_STANDBY]) {
		if (cli->values[OPT_WAIT])
			standby_await(cli, id, name, true);
		show_done(cli, &job, "volume %s is a standby of %s", name, backup);
		show_remark(cli,
			    "hint: 'oxbow volume show %s' shows its lag; 'oxbow volume promote %s' makes it "
			    "usable",
			    name, name);
	} else if (cli->values[OPT_WAIT]) {
		char *label = mem_printf("restore of %s", name);
		struct answer done = job_await(cli, id, label);
		damage_warn(cli, name, js_get(done.body, "result"));
		show_done(cli, &done, "volume %s restored %s %s", name, source ? "to" : "from",
			  source ? source : backup);
		answer_free(&done);
		free(label);
	} else {
		show_done(cli, &job, "restoring %s %s %s%s", name, source ? "to" : "from",
			  source ? source : backup, cli->values[OPT_INSTANT] ? "; it can be used now" : "");
		show_remark(cli, "hint: 'oxbow job watch %s' shows the progress", id);
	}
	free(source);
	return answer_done(&job);
}

/* ---- a volume's "restore" as text ---- */

void lag_add(struct text *out, uint64_t lag_s)
{
	if (lag_s < 120)
		text_printf(out, "%llu s", (unsigned long long)lag_s);
	else if (lag_s < 2 * UINT64_C(3600))
		text_printf(out, "%llu min", (unsigned long long)(lag_s / 60));
	else
		text_printf(out, "%llu h", (unsigned long long)(lag_s / 3600));
}

bool restore_refuses_clients(const struct js *volume)
{
	const struct js *restore = js_get(volume, "restore");
	return js_is_object(restore) && !js_path_is(restore, "kind", "instant");
}

bool is_taken_over(const struct js *volume)
{
	return js_is_object(js_get(volume, "take_over")) &&
	       !js_true(js_path(volume, "take_over.is_this_cluster"));
}

static const char *activity_of(const struct js *restore)
{
	return js_path_is(restore, "kind", "standby")	 ? "standby"
	       : js_path_is(restore, "state", "stopped") ? "incomplete"
	       : js_path_is(restore, "kind", "revert")	 ? "reverting"
							 : "restoring";
}

static unsigned percent_of(const struct js *restore)
{
	uint64_t total = js_path_u64(restore, "total_bytes");
	return total ? (unsigned)u64_min(js_path_u64(restore, "done_bytes") * 100 / total, 99) : 0;
}

void health_cell_add(struct text *out, const struct js *volume)
{
	const struct js *restore = js_get(volume, "restore");
	const char *health = health_of(volume);
	uint64_t lag_s;
	if (is_taken_over(volume))
		return js_path_is(volume, "status.reason", "TakenOver")
			       ? text_add(out, "taken over")
			       : text_printf(out, "%s, taken over", health);
	if (!js_is_object(restore))
		return text_add(out, health);
	if (strcmp(health, "healthy") != 0)
		text_printf(out, "%s, ", health);
	if (js_path_is(restore, "kind", "import")) /* only its client knows how far it is */
		return text_add(out, "incomplete (import)");
	text_printf(out, "%s (", activity_of(restore));
	if (js_u64(js_path(restore, "standby.lag_s"), &lag_s)) {
		text_add(out, "lag ");
		lag_add(out, lag_s);
	} else {
		text_printf(out, "%u%%", percent_of(restore));
	}
	bool is_working =
		js_path_is(restore, "state", "running") || js_path_is(restore, "state", "following");
	text_printf(out, "%s%s)", is_working ? "" : ", ", is_working ? "" : js_path_text(restore, "state"));
}

const char *full_stop_after(const char *text)
{
	return *text && strchr(".?", text[strlen(text) - 1]) ? "" : ".";
}

struct js *restore_lines(const struct js *volume)
{
	const struct js *restore = js_get(volume, "restore"), *standby = js_get(restore, "standby");
	const char *source = js_path_text(restore, "source"), *target = js_path_text(restore, "target");
	char done[SIZE_TEXT_MAX], total[SIZE_TEXT_MAX];
	struct js *lines = js_array();
	struct text line = {0};
	if (!js_is_object(restore))
		return lines;
	text_add(&line, js_is_object(standby)			? "standby"
			: js_path_is(restore, "kind", "revert") ? "revert"
			: js_path_is(restore, "kind", "import") ? "import"
								: "restore");
	if (*source)
		text_printf(&line, " %s %s", js_path_is(restore, "kind", "revert") ? "to snapshot" : "of",
			    source);
	if (*target)
		text_printf(&line, " from target %s", target);
	if (*js_path_text(standby, "applying"))
		text_printf(&line, ", applying backup %s", js_path_text(standby, "applying"));
	if (js_path_u64(restore, "total_bytes") &&
	    (!js_is_object(standby) || *js_path_text(standby, "applying")))
		text_printf(&line, ": %s of %s (%u%%)", size_format(js_path_u64(restore, "done_bytes"), done),
			    size_format(js_path_u64(restore, "total_bytes"), total), percent_of(restore));
	text_add(&line, ".");
	if (restore_refuses_clients(volume))
		text_printf(&line, " Clients are refused until it is %s.",
			    js_is_object(standby) ? "promoted" : "complete");
	line_push(lines, &line);
	if (*js_path_text(standby, "backup_id")) {
		if (js_text(js_get(standby, "point")))
			text_add(&line, "it has the restore point of ");
		else
			text_printf(&line, "it has backup %s, made at ",
				    js_path_text(standby,
						 *js_path_text(standby, "backup") ? "backup" : "backup_id"));
		text_add(&line,
			 time_show(js_get(standby,
					  js_text(js_get(standby, "point")) ? "point" : "backup_created"),
				   COLUMN_POINT));
		text_add(&line, " (lag ");
		lag_add(&line, js_path_u64(standby, "lag_s"));
		text_add(&line, "). The target was last checked at ");
		clock_add(&line, js_get(standby, "checked"));
		text_add(&line, ".");
		line_push(lines, &line);
	}
	if (js_true(js_get(standby, "is_handed_over")))
		text_printf(&line, "cluster %s has handed it over, so a promotion loses nothing.",
			    js_path_text(standby, "active_cluster"));
	else if (js_true(js_get(standby, "keeps_id")) && *js_path_text(standby, "active_cluster"))
		text_printf(&line, "it is active in cluster %s.", js_path_text(standby, "active_cluster"));
	line_push(lines, &line);
	if (*js_path_text(standby, "behind") && !js_path_is(restore, "state", "stopped"))
		text_printf(&line, "it is behind: %s.", js_path_text(standby, "behind"));
	line_push(lines, &line);
	const char *message = js_path_text(restore, "message");
	if (*message)
		text_printf(&line, "%s: %s%s",
			    js_path_is(restore, "state", "stopped") ? "it has stopped" : "it is waiting",
			    message, full_stop_after(message));
	line_push(lines, &line);
	text_add(&line, js_path_text(restore, "hint"));
	line_push(lines, &line);
	return lines;
}
