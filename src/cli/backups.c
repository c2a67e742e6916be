/* backups.c: backups made, listed, verified and deleted, through a daemon. */
#include "backups.h"

#include "backup/repo/repo_point.h"
#include "base/size.h"
#include "health_output.h"

#include <stdio.h>
#include <unistd.h>

#define LONG_STEP_MS 600000u /* an idle time counts as 5 minutes at most */

void query_add(struct text *path, const char *field, const char *value)
{
	if (!value)
		return;
	text_printf(path, "%c%s=", strchr(text_get(path), '?') ? '&' : '?', field);
	target_add(path, value);
}

static char *backup_path(const char *ref, const char *target)
{
	struct text path = {0};
	text_add(&path, "/v1/backups/");
	target_add(&path, ref);
	query_add(&path, "target", target);
	return path.data;
}

/* From VOLUME@NAME or VOLUME NAME. To be free()d. */
static char *backup_ref(const struct cli *cli, int arg_count)
{
	struct text ref = {0};
	if (arg_count == 2 && !strchr(cli->args[0], '@'))
		text_printf(&ref, "%s@%s", cli->args[0], cli->args[1]);
	else if (arg_count == 1)
		text_add(&ref, cli->args[0]);
	else
		fail(EXIT_USAGE, "name one backup, as VOLUME@NAME", "too many arguments");
	return ref.data;
}

static void body_set_target(const struct cli *cli, struct js *body)
{
	if (cli->values[OPT_TARGET])
		js_set_text(body, "target", cli->values[OPT_TARGET]);
}

/* "backup create db@monday" reads like a backup of that snapshot. */
static void namesake_snapshot_warn(struct cli *cli, const char *volume, const char *name)
{
	char *ref = mem_printf("%s@%s", volume, name);
	struct answer a = daemon_get_any(cli, "/v1/snapshots/", ref, "");
	if (a.status == 200)
		show_warning(cli,
			     "this backup has the present content of %s, not that of the snapshot %s. To "
			     "back up the snapshot: oxbow backup create %s NAME",
			     volume, ref, ref);
	answer_free(&a);
	free(ref);
}

int backup_create_run(struct cli *cli)
{
	char label[2 * 64 + 16], size[SIZE_TEXT_MAX], *after_at;
	char *volume = split_at(cli->args[0], &after_at);
	const char *name = cli->arg_count > 1 ? cli->args[1] : after_at;
	const char *snapshot = cli->arg_count > 1 && after_at ? after_at : cli->values[OPT_FROM_SNAPSHOT];
	struct js *body = js_object();
	body_set_id_and_name(cli, body, name);
	js_set_text(body, "snapshot", snapshot);
	js_set_bool(body, "keep_snapshot", !cli->values[OPT_NO_KEEP_SNAPSHOT]);
	if (cli->values[OPT_SKIP_DAMAGED])
		js_set_bool(body, "skip_damaged", true);
	body_set_target(cli, body);
	body_set_limit(cli, body);
	reach_other_nodes(cli);
	struct answer job = daemon_ask(cli, "POST", target_of("/v1/volumes/", volume, "/backups"), body);
	if (name && !snapshot)
		namesake_snapshot_warn(cli, volume, name);
	free(volume);
	made_up_name_show(cli);
	show_warnings_of(cli, job.body);
	snprintf(label, sizeof(label), "backup %s", js_path_text(job.body, "subject"));
	if (!cli->values[OPT_WAIT] && job_is_active(job.body)) {
		show_done(cli, &job, "%s started; follow it with 'oxbow job watch %s'", label,
			  js_path_text(job.body, "id"));
		return answer_done(&job);
	}
	struct answer done = job_await(cli, js_path_text(job.body, "id"), label);
	if (js_path_u64(done.body, "result.damaged_bytes"))
		show_done(cli, &done,
			  "%s is in target %s, without %s that could not be read. Restore it with "
			  "--skip-damaged",
			  label, js_path_text(done.body, "target"),
			  answer_size(&done, "result.damaged_bytes"));
	else
		show_done(cli, &done, "%s is complete in target %s: %s read, %s sent", label,
			  js_path_text(done.body, "target"),
			  size_format(js_path_u64(done.body, "result.read_bytes"), size),
			  answer_size(&done, "result.sent_bytes"));
	answer_free(&job);
	return answer_done(&done);
}

static void unfinished_remark(const struct cli *cli, const struct js *job)
{
	const char *state = js_path_text(job, "state"), *message = js_path_text(job, "message");
	uint64_t total = js_path_u64(job, "total_bytes"), done = js_path_u64(job, "done_bytes");
	show_remark(cli, "backup %s is not complete (%s, %u %%)%s%s", js_path_text(job, "subject"), state,
		    total ? (unsigned)((unsigned __int128)done * 100 / total) : 0, *message ? ": " : "",
		    message);
}

/* Whether one name stands for several volumes. `is_by_name`: all these backups were found by one name. */
static bool has_namesakes(const struct js *backups, bool is_by_name)
{
	struct js *ids = js_object();
	bool is_shared = false;
	for (size_t i = 0; i < js_length(backups) && !is_shared; i++) {
		const char *name = is_by_name ? "" : js_path_text(js_at(backups, i), "volume");
		const char *id = js_path_text(js_at(backups, i), "volume_id");
		const char *earlier_id = js_text(js_get(ids, name));
		is_shared = earlier_id && strcmp(earlier_id, id) != 0;
		js_set_text(ids, name, id);
	}
	js_free(ids);
	return is_shared;
}

void backups_table(const struct cli *cli, const struct answer *answer)
{
	/* Programs keep the order by volume id. A person reads the last row of a name as its latest backup. */
	if (isatty(STDOUT_FILENO) && has_namesakes(js_get(answer->body, "backups"), cli->arg_count > 0))
		list_sort(answer->body, "backups", cli->arg_count ? "created" : "volume", "created");
	const struct js *backups = js_get(answer->body, "backups");
	struct column columns[9] = {{"BACKUP", "reference", COLUMN_TEXT}};
	size_t count = 1;
	for (size_t i = 0; i < js_length(backups) && count == 1; i++)
		if (*js_path_text(js_at(backups, i), "claim"))
			columns[count++] = (struct column){"CLAIM", "claim", COLUMN_TEXT};
	if (!cli->values[OPT_FROM_URL])
		columns[count++] = (struct column){"TARGET", "target", COLUMN_TEXT};
	columns[count++] = (struct column){"CREATED", "created", COLUMN_POINT};
	columns[count++] = (struct column){"SIZE", "size_bytes", COLUMN_SIZE};
	columns[count++] = (struct column){"DATA", "data_bytes", COLUMN_SIZE};
	columns[count++] = (struct column){"ADDED", "sent_bytes", COLUMN_SIZE};
	columns[count++] = (struct column){"STATE", "state", COLUMN_TEXT};
	if (has_namesakes(backups, cli->arg_count > 0))
		columns[count++] = (struct column){"VOLUME ID", "volume_id", COLUMN_TEXT};
	show_list(cli, answer, "backups", columns, count);
}

static uint64_t window_ms(const struct js *window, const char *key)
{
	uint64_t wall_ns;
	return js_time(js_get(window, key), &wall_ns) ? wall_ns / NS_PER_MS : 0;
}

void windows_remark(const struct cli *cli, const struct js *listing)
{
	char first[MOMENT_SIZE], last[MOMENT_SIZE];
	const struct js *windows = js_get(listing, "windows"), *backups = js_get(listing, "backups");
	for (size_t i = 0; i < js_length(windows); i++) {
		const struct js *w = js_at(windows, i);
		const uint64_t first_ms = window_ms(w, "first"), last_ms = window_ms(w, "last");
		const uint64_t from_ms = window_ms(w, "longest_step_from"),
			       to_ms = window_ms(w, "longest_step_to");
		const bool has_jump = to_ms - from_ms > LONG_STEP_MS &&
				      to_ms - from_ms > 2 * ((last_ms - first_ms) /
							     u64_or(js_path_u64(w, "point_count"), 1));
		const bool names_target =
			!js_path_is(js_at(windows, 0), "target",
				    js_path_text(js_at(windows, js_length(windows) - 1), "target"));
		const char *id = js_path_text(w, "volume_id");
		bool names_id = false;
		for (size_t j = 0; j < js_length(windows); j++)
			names_id |= !js_path_is(js_at(windows, j), "volume_id", id);
		const bool is_in_doubt = js_true(js_get(w, "is_in_doubt"));
		show_remark(
			cli, "%s%s%s%s can be restored%s%s to %s from %s until %s%s",
			js_path_text(w, "volume"), names_id ? " (" : "", names_id ? id : "",
			names_id ? ")" : "", names_target ? " from target " : "",
			names_target ? js_path_text(w, "target") : "",
			is_in_doubt ? "its points" : "any time", moment_format(first_ms * NS_PER_MS, first),
			moment_format(last_ms * NS_PER_MS, last),
			is_in_doubt
				? ", but these times are in doubt: their clock differs from the present one"
				: "");
		if (has_jump)
			show_remark(cli, "  It has no point between %s and %s.",
				    moment_format(from_ms * NS_PER_MS, first),
				    moment_format(to_ms * NS_PER_MS, last));
	}
	for (size_t i = 0; !cli->arg_count && i < js_length(backups); i++) {
		if (js_true(js_get(js_at(backups, i), "takes_points")))
			return show_remark(cli,
					   "hint: 'oxbow backup list %s' shows to which times that volume "
					   "can be restored",
					   js_path_text(js_at(backups, i), "volume"));
	}
}

int backup_list_run(struct cli *cli)
{
	if (target_is_by_url(cli))
		return backup_list_offline(cli);
	struct text path = {0};
	text_add(&path, "/v1/backups");
	query_add(&path, "target", cli->values[OPT_TARGET]);
	query_add(&path, "volume", cli->arg_count ? cli->args[0] : NULL);
	struct answer a = daemon_ask(cli, "GET", path.data, NULL);
	const struct js *jobs = js_get(a.body, "jobs");
	bool is_partial = js_true(js_get(a.body, "is_partial"));
	backups_table(cli, &a);
	windows_remark(cli, a.body);
	for (size_t i = 0; i < js_length(jobs); i++)
		unfinished_remark(cli, js_at(jobs, i));
	if (!cli->json)
		show_warnings_of(cli, a.body);
	answer_free(&a);
	return is_partial ? EXIT_FAILED : EXIT_DONE;
}

int backup_show_run(struct cli *cli)
{
	static const struct column columns[] = {
		{"name", "name", COLUMN_TEXT},	      {"id", "id", COLUMN_TEXT},
		{"volume", "volume", COLUMN_TEXT},    {"volume id", "volume_id", COLUMN_TEXT},
		{"target", "target", COLUMN_TEXT},    {"state", "state", COLUMN_TEXT},
		{"created", "created", COLUMN_POINT}, {"volume size", "size_bytes", COLUMN_SIZE},
		{"data", "data_bytes", COLUMN_SIZE},  {"added to target", "sent_bytes", COLUMN_SIZE},
		{"origin", "origin", COLUMN_TEXT},    {"kept snapshot", "kept_snapshot", COLUMN_TEXT}};
	uint64_t wall_ns;
	point_options_check(cli);
	char *ref = backup_ref(cli, cli->arg_count), *plain = backup_path(ref, cli->values[OPT_TARGET]);
	struct text path = {0};
	text_add(&path, plain);
	free(plain);
	query_add(&path, "at", point_time_value(cli, &wall_ns));
	query_add(&path, "with_group", cli->values[OPT_WITH_GROUP] ? "true" : NULL);
	struct answer a = daemon_ask(cli, "GET", path.data, NULL);
	show_details(cli, &a, columns, ARRAY_COUNT(columns));
	if (js_time(js_get(a.body, "point"), &wall_ns)) {
		char *point = point_describe(wall_ns, js_path_text(a.body, "reference"),
					     js_path_u64(a.body, "point_count"));
		show_remark(cli, "The restore point is of %s.", point);
		free(point);
	}
	free(ref);
	return answer_done(&a);
}

int backup_verify_run(struct cli *cli)
{
	char label[2 * 64 + 32];
	struct js *body = js_object();
	char *ref = cli->arg_count ? backup_ref(cli, cli->arg_count) : NULL;
	js_set_text(body, "backup", ref);
	free(ref);
	js_set_bool(body, "quick", cli->values[OPT_QUICK] != NULL);
	body_set_target(cli, body);
	body_set_limit(cli, body);
	body_set_id(cli, body, "id");
	struct answer job = daemon_ask(cli, "POST", mem_strdup("/v1/backup-verifications"), body);
	snprintf(label, sizeof(label), "verification of %s", js_path_text(job.body, "subject"));
	struct answer done = job_await(cli, js_path_text(job.body, "id"), label);
	const struct js *names = js_path(done.body, "result.damaged");
	const char *first_damage = js_path_text(done.body, "result.first_damage");
	unsigned long long count = js_path_u64(done.body, "result.backup_count"),
			   damaged = js_path_u64(done.body, "result.damaged_count"),
			   missing = js_path_u64(done.body, "result.missing_count"),
			   points = js_path_u64(done.body, "result.damaged_point_count");
	if (damaged)
		show_done(cli, &done, "%llu of %llu backups %s damaged:", damaged, count,
			  damaged == 1 ? "is" : "are");
	else if (points)
		show_done(cli, &done,
			  "%llu backup%s verified, but restore points have %llu damaged or missing part%s",
			  count, count == 1 ? "" : "s", points, points == 1 ? "" : "s");
	else if (*first_damage && !missing)
		show_done(cli, &done, "%llu backup%s verified, but another may be lost", count,
			  count == 1 ? "" : "s");
	else if (missing)
		show_done(cli, &done, "%llu backup%s verified, but others are missing", count,
			  count == 1 ? "" : "s");
	else
		show_done(cli, &done, "%llu backup%s verified, no damage found (%s)", count,
			  count == 1 ? "" : "s",
			  cli->values[OPT_QUICK] ? "the data was not read" : "all data was read");
	for (size_t i = 0; !cli->json && i < js_length(names); i++)
		printf("%s%s\n", cli->quiet ? "" : "  ", terminal_line(js_text(js_at(names, i)) ?: "?"));
	if (damaged > js_length(names))
		show_remark(cli, "'oxbow backup list' shows the others");
	if (damaged)
		show_remark(cli, "If the volume still exists, its next backup sends what the damaged packs "
				 "held again.");
	if (!damaged && *first_damage)
		show_warning(cli, "%s", first_damage);
	if (missing)
		show_warning(cli,
			     "the last backup of %llu volume%s has vanished from the target; 'oxbow status' "
			     "says which, or 'oxbow events' if the volume was deleted",
			     missing, missing == 1 ? "" : "s");
	answer_free(&job);
	answer_free(&done);
	return damaged || missing || points ? EXIT_FAILED : EXIT_DONE;
}

/* No schedule deletes the backups of a deleted volume. For one that exists, a forgotten @NAME is likelier than a wish to delete all. */
static void delete_all_suggest(struct cli *cli, const char *volume, struct js *refusal)
{
	const char *target = cli->values[OPT_TARGET];
	struct answer live = daemon_get_any(cli, "/v1/volumes/", volume, "?all=true");
	char *option = target ? mem_printf("--target %s ", target) : mem_strdup("");
	char *hint = mem_printf("%s. To delete all backups of a deleted volume: oxbow backup delete --yes "
				"%s$(oxbow -q backup list %s%s)",
				js_path_text(refusal, "hint"), option, option, volume);
	if (live.status == 404)
		js_set_text(refusal, "hint", hint);
	free(hint);
	free(option);
	answer_free(&live);
}

int backup_delete_run(struct cli *cli)
{
	char by_id[2 * UUID_TEXT_LEN + 2], *ref = backup_ref(cli, cli->arg_count);
	char *path = backup_path(ref, cli->values[OPT_TARGET]);
	struct answer found = daemon_get_any(cli, path, "", "");
	free(path);
	if (found.status == 400 && found.body && !strchr(ref, '@'))
		delete_all_suggest(cli, ref, found.body);
	if (found.status != 200)
		fail_answer(cli, &found);
	const char *target = js_path_text(found.body, "target");
	free(ref);
	if (!confirm(cli, "Delete backup %s from target %s?",
		     terminal_line(js_path_text(found.body, "reference")), target)) {
		answer_free(&found);
		return EXIT_FAILED;
	}
	snprintf(by_id, sizeof(by_id), "%s@%s", js_path_text(found.body, "volume_id"),
		 js_path_text(found.body, "id"));
	path = backup_path(by_id, target);
	struct answer a = daemon_ask(
		cli, "DELETE", mem_printf("%s%s", path, cli->values[OPT_IN_USE] ? "&force=true" : ""), NULL);
	free(path);
	show_done(cli, &a, "backup %s deleted from target %s; its space is freed in the background",
		  js_path_text(found.body, "reference"), target);
	answer_free(&found);
	return answer_done(&a);
}

/* The id of the job that is making this backup. */
static void running_backup_find(struct cli *cli, int arg_count, char id[UUID_TEXT_LEN + 1])
{
	char *ref = backup_ref(cli, arg_count);
	const char *target = cli->values[OPT_TARGET];
	struct answer a = daemon_get(cli, "/v1/jobs", "", "");
	const struct js *jobs = js_get(a.body, "jobs");
	const char *wanted = strrchr(ref, '/') ? strrchr(ref, '/') + 1 : ref;
	size_t count = 0, len = strlen(wanted);
	for (size_t i = 0; i < js_length(jobs); i++) {
		const struct js *job = js_at(jobs, i);
		const char *subject = js_path_text(job, "subject");
		bool is_named =
			(strncmp(subject, wanted, len) == 0 && (!subject[len] || subject[len] == '@')) ||
			strcmp(js_path_text(job, "id"), wanted) == 0;
		if (!is_named || strcmp(js_path_text(job, "kind"), "backup") != 0 ||
		    (target && strcmp(js_path_text(job, "target"), target) != 0))
			continue;
		snprintf(id, UUID_TEXT_LEN + 1, "%s", js_path_text(job, "id"));
		count++;
	}
	if (!count)
		fail(EXIT_FAILED, "see 'oxbow job list'", "no backup %s is in progress", ref);
	if (count > 1)
		fail(EXIT_FAILED, "give VOLUME@NAME and --target, or the id from 'oxbow job list'",
		     "\"%s\" is ambiguous: %zu backups in progress match it", ref, count);
	answer_free(&a);
	free(ref);
}

int backup_cancel_run(struct cli *cli)
{
	char id[UUID_TEXT_LEN + 1];
	running_backup_find(cli, cli->arg_count, id);
	struct answer a = daemon_ask(cli, "DELETE", target_of("/v1/jobs/", id, ""), NULL);
	show_done(cli, &a, "backup %s cancelled", cli->args[0]);
	return answer_done(&a);
}

int backup_throttle_run(struct cli *cli)
{
	char id[UUID_TEXT_LEN + 1];
	running_backup_find(cli, cli->arg_count - 1, id);
	return job_limit_set(cli, id, cli->args[cli->arg_count - 1]);
}
