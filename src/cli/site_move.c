/* site_move.c: oxbow volume demote, and oxbow volume promote. Each shows the daemon's plan, has it carried out, and waits for its jobs. */
#include "restore.h"

#include "backups.h"
#include "health_output.h"

#include <stdio.h>
#include <strings.h>
#include <time.h>
#include <unistd.h>

#define NAMES_SHOWN 5u

/* The request for POST /v1/recoveries. */
static struct js *request_new(const struct cli *cli, const char *verb, enum verb_option all)
{
	struct js *body = js_object();
	if (!cli->arg_count == !cli->values[all])
		fail(EXIT_USAGE, "", "give either volumes or --all");
	js_set_text(body, "verb", verb);
	if (cli->arg_count)
		js_set(body, "volumes", js_array());
	else
		js_set_bool(body, "all_volumes", true);
	for (int i = 0; i < cli->arg_count; i++)
		js_push_text(js_get(body, "volumes"), cli->args[i]);
	js_set_bool(body, "allow_partial", cli->values[OPT_ALLOW_PARTIAL]);
	return body;
}

/* Its rows, for js_free. `shown` has the warnings that need not be shown again, and gets the others; NULL: none is shown. */
static struct js *rows_ask(struct cli *cli, struct js *body, bool is_dry_run, struct js *shown)
{
	struct answer a;
	js_set_bool(body, "dry_run", is_dry_run);
	client_call(cli->client, "POST", "/v1/recoveries", body, CLIENT_RESEND, &a);
	if (a.status != 200)
		fail_answer(cli, &a);
	for (size_t i = 0; shown && i < js_length(js_get(a.body, "warnings")); i++) {
		const char *warning = js_text(js_at(js_get(a.body, "warnings"), i));
		if (!js_get(shown, warning))
			show_warning(cli, "%s", message_for(cli, warning));
		js_set_bool(shown, warning, true);
	}
	for (size_t i = 0; i < js_length(js_get(a.body, "renamed")); i++) {
		const struct js *s = js_at(js_get(a.body, "renamed"), i);
		show_remark(cli, "Standby %s is now named %s, because %s.", js_path_text(s, "former_name"),
			    js_path_text(s, "name"),
			    js_path_is(s, "source_name", js_path_text(s, "name"))
				    ? "its source is"
				    : "another volume has its source's name");
	}
	struct js *rows = js_copy(js_get(a.body, "volumes"));
	answer_free(&a);
	return rows;
}

/* Names the refused rows, and fails unless the daemon would go on with the others. */
static void refusals_show(const struct cli *cli, const struct js *rows, const char *verb, bool allows_partial)
{
	const size_t count = js_length(rows);
	size_t refused = 0;
	for (size_t i = 0; i < count; i++) {
		struct answer a = {.body = js_get(js_at(rows, i), "refusal")};
		a.status = (int)js_path_u64(a.body, "status");
		if (a.body && cli->arg_count == 1)
			fail_answer(cli, &a);
		if (!a.body)
			continue;
		char *text = failure_describe(&a);
		if (allows_partial)
			show_warning(cli, "cannot %s %s: %s", verb, js_path_text(js_at(rows, i), "name"),
				     message_for(cli, text));
		else /* also with -o json, since there will be no result to carry it */
			fprintf(stderr, "oxbow: cannot %s %s: %s\n", verb,
				js_path_text(js_at(rows, i), "name"), terminal_line(message_for(cli, text)));
		free(text);
		refused++;
	}
	if (refused && (!allows_partial || refused == count))
		fail(EXIT_FAILED,
		     refused == count ? ""
		     : strcmp(verb, "promote") == 0
			     ? "put that right and repeat the command, or promote the others with "
			       "--allow-partial"
			     : "put that right and repeat the command, or name only the others",
		     "nothing was %sd, because %zu of %zu volumes cannot be", verb, refused, count);
}

/* Takes `rows`, and returns those with jobs, once all of those have ended. One that is not done has an "error". `noun` is for the progress bar. */
static struct js *jobs_await(struct cli *cli, struct js *rows, const char *noun, size_t *done)
{
	struct js *volumes = js_array();
	*done = 0;
	for (size_t i = 0; i < js_length(rows); i++) {
		struct js *v = js_at(rows, i);
		if (!js_get(v, "job"))
			continue;
		js_push_also(volumes, v);
		char *label = mem_printf("%s of %s", noun, js_path_text(v, "name"));
		struct answer a = job_end_await(cli, js_path_text(v, "job.id"), label);
		if (a.status == 200)
			js_set_also(v, "job", a.body);
		char *error =
			a.status == 200 && js_path_is(a.body, "state", "done") ? NULL : failure_describe(&a);
		if (error)
			js_set_text(v, "error", error);
		*done += !error;
		free(error);
		answer_free(&a);
		free(label);
	}
	js_free(rows);
	return volumes;
}

/* Takes `volumes`. `sentence` is about those that are done. */
static int outcome_show(const struct cli *cli, struct js *volumes, const char *verb, const char *sentence)
{
	struct answer a = {.status = 200, .body = js_object()};
	size_t failed = 0;
	js_set(a.body, "volumes", volumes);
	for (size_t i = 0; i < js_length(volumes); i++) {
		const struct js *v = js_at(volumes, i);
		failed += js_get(v, "error") != NULL;
		if (js_get(v, "error") && !cli->json)
			fprintf(stderr, "oxbow: cannot %s %s: %s\n", verb, js_path_text(v, "name"),
				js_path_text(v, "error"));
	}
	answer_reprint(&a);
	if (cli->json || !failed || failed < js_length(volumes))
		show_done(cli, &a, "%s", sentence);
	answer_free(&a);
	return failed ? EXIT_FAILED : EXIT_DONE;
}

static const char *plural(size_t count)
{
	return count == 1 ? "" : "s";
}

/* ---- demote ---- */

/* Volumes that the other cluster creates come here only from a target that is followed. */
static void following_remark(struct cli *cli)
{
	struct answer a = daemon_get_any(cli, "/v1/targets", "", "");
	bool follows = a.status != 200;
	for (size_t i = 0; i < js_length(js_get(a.body, "targets")); i++)
		follows |= js_is_object(js_get(js_at(js_get(a.body, "targets"), i), "standby"));
	if (!follows)
		show_remark(cli,
			    "hint: to get standbys of that cluster's new volumes too: oxbow backup restore "
			    "--all --standby");
	answer_free(&a);
}

int volume_demote_run(struct cli *cli)
{
	struct js *body = request_new(cli, "demote", OPT_DEMOTE_ALL), *shown = js_object();
	if (cli->values[OPT_TARGET])
		js_set_text(body, "target", cli->values[OPT_TARGET]);
	struct js *volumes = rows_ask(cli, body, true, shown);
	refusals_show(cli, volumes, "demote", false);
	/* A script needs no --yes: attached volumes are refused, and a promotion undoes the rest. */
	if (!cli->arg_count && js_length(volumes) && isatty(STDIN_FILENO) &&
	    !confirm(cli, "Close %zu volume%s to clients, and hand over?", js_length(volumes),
		     plural(js_length(volumes))))
		exit(EXIT_FAILED);
	struct text sentence = {0};
	size_t handed = 0, done;
	js_free(volumes);
	volumes = jobs_await(cli, rows_ask(cli, body, false, shown), "demotion", &done);
	js_free(shown);
	for (size_t i = 0; i < js_length(volumes); i++) {
		const struct js *v = js_at(volumes, i), *result = js_path(v, "job.result");
		if (js_true(js_get(result, "is_handed_over")) && !js_get(v, "error"))
			handed++;
		else if (!js_get(v, "error"))
			text_printf(&sentence,
				    "%s had been taken over; what it held here is in snapshot %s@%s\n",
				    js_path_text(v, "name"), js_path_text(v, "name"),
				    js_path_text(result, "diverged_snapshot"));
	}
	if (handed)
		text_printf(&sentence, "%zu volume%s handed over, with nothing left to send; ", handed,
			    plural(handed));
	if (!js_length(volumes))
		text_add(&sentence, "there is no volume to demote");
	else if (handed == done)
		text_add(&sentence, done == 1 ? "it is a standby now" : "they are standbys now");
	else
		text_printf(&sentence,
			    done == 1 ? "%zu volume is a standby now" : "%zu volumes are standbys now", done);
	const int status = outcome_show(cli, volumes, "demote", text_get(&sentence));
	if (handed)
		show_remark(
			cli,
			status == EXIT_DONE
				? "hint: run 'oxbow volume promote' in the other cluster"
				: "hint: repeat the command, or undo it with 'oxbow volume promote' here");
	if (done && !cli->arg_count)
		following_remark(cli);
	text_free(&sentence);
	js_free(body);
	return status;
}

/* ---- promote ---- */

/* The time of the data in a plan or a result. */
static const struct js *data_time(const struct js *o)
{
	return js_get(o, "unchanged_until")
		       ?: js_get(o, *js_path_text(o, "point") ? "point" : "backup_created");
}

/* In full, since --at takes that. */
static void data_time_add(struct text *out, const struct js *o)
{
	text_add(out, time_show(data_time(o), COLUMN_POINT));
}

/* No name has a colon or a space. "10m", "yesterday" and "latest" are times unless a backup has that name. */
static bool is_time(struct cli *cli, const struct js *request, const char *at)
{
	if (strpbrk(at, ": "))
		return true;
	if (strcasecmp(at, "latest") != 0 && moment_parse(at, MOMENT_POINT, (uint64_t)time(NULL) * NS_PER_S,
							  &(struct moment){}) == MOMENT_INVALID)
		return false;
	struct js *body = js_copy(request);
	js_set_text(body, "at", at);
	js_set_bool(body, "alone", true);
	struct js *rows = rows_ask(cli, body, true, NULL);
	bool is_name = false;
	for (size_t i = 0; i < js_length(rows); i++)
		is_name |= js_path_is(js_at(rows, i), "plan.backup", at);
	js_free(rows);
	js_free(body);
	return !is_name;
}

static void name_add(struct text *names, size_t *count, const struct js *v)
{
	if (++*count <= NAMES_SHOWN)
		text_printf(names, "%s%s", *count > 1 ? ", " : "", js_path_text(v, "name"));
	else if (*count == NAMES_SHOWN + 1)
		text_add(names, " and more");
}

/* Then the job is that of an earlier promotion. */
static bool is_repeat(const struct js *v)
{
	return js_get(v, "plan") && !js_true(js_path(v, "plan.is_standby")) &&
	       (!js_true(js_path(v, "plan.takes_over")) || *js_path_text(v, "plan.at"));
}

/* What would be lost; nothing if that is so. Returns the time of the oldest data that a standby would get, or NULL. */
static const struct js *losses_describe(const struct js *volumes, struct text *out)
{
	struct text names = {0}, back_names = {0};
	const struct js *oldest = NULL, *back = NULL;
	size_t count = 0, back_count = 0;
	bool is_unknown = false;
	for (size_t i = 0; i < js_length(volumes); i++) {
		const struct js *v = js_at(volumes, i), *plan = js_get(v, "plan");
		is_unknown |= *js_path_text(plan, "target_error") != '\0';
		if (js_get(v, "refusal") || is_repeat(v))
			continue;
		if (!js_true(js_get(plan, "is_standby")) && js_true(js_get(plan, "takes_over"))) {
			back = plan;
			name_add(&back_names, &back_count, v);
		} else if (*js_path_text(plan, "backup_created") && !js_true(js_get(plan, "nothing_lost"))) {
			name_add(&names, &count, v);
			if (!oldest || strcmp(js_text(data_time(plan)), js_text(data_time(oldest))) < 0)
				oldest = plan;
		}
	}
	if (oldest) {
		if (*js_path_text(oldest, "at"))
			text_printf(out, "%zu volume%s (%s) will get a chosen %s.", count, plural(count),
				    text_get(&names),
				    *js_path_text(oldest, "point") ? "restore point" : "backup");
		else if (is_unknown)
			text_printf(out,
				    "Without the target, it is not known whether %zu volume%s (%s) %s handed "
				    "over.",
				    count, plural(count), text_get(&names), count == 1 ? "was" : "were");
		else
			text_printf(out, "%s%s has not handed over %zu volume%s (%s).",
				    *js_path_text(oldest, "cluster") ? "Cluster " : "The other cluster",
				    js_path_text(oldest, "cluster"), count, plural(count), text_get(&names));
		text_add(out, " Writes after ");
		data_time_add(out, oldest);
		text_add(out, " will be lost. ");
	}
	if (back)
		text_printf(
			out,
			"Cluster %s has taken over %zu volume%s (%s). The data here will become the latest "
			"backup, without what was written there. ",
			js_path_text(back, "cluster"), back_count, plural(back_count), text_get(&back_names));
	text_free(&names);
	text_free(&back_names);
	return oldest ? data_time(oldest) : NULL;
}

/* A person accepts the loss that the plan has shown, and no more. --yes also accepts what a standby has to fall back on. */
static void losses_confirm(const struct cli *cli, const struct js *volumes, struct js *body)
{
	struct text losses = {0};
	const struct js *oldest = losses_describe(volumes, &losses);
	if (losses.len_bytes) {
		const int len = (int)losses.len_bytes - 1;
		if (cli->values[OPT_YES])
			show_remark(cli, "%.*s", len, text_get(&losses));
		else if (!isatty(STDIN_FILENO))
			fail(EXIT_USAGE, "confirm with --yes", "nothing was promoted. %.*s", len,
			     text_get(&losses));
		if (!confirm(cli, "%sGo on?", text_get(&losses)))
			exit(EXIT_FAILED);
	}
	bool is_whole = true;
	for (size_t i = 0; i < js_length(volumes); i++)
		is_whole &= js_get(js_at(volumes, i), "refusal") ||
			    js_true(js_path(js_at(volumes, i), "plan.nothing_lost"));
	js_set_bool(body, "accept_loss", !is_whole && (losses.len_bytes || cli->values[OPT_YES]));
	if (oldest && !cli->values[OPT_YES])
		js_set_text(body, "accept_loss_after", js_text(oldest));
	else if (losses.len_bytes &&
		 !cli->values[OPT_YES]) /* a volume is taken back, and no standby is to lose anything */
		js_set_time(body, "accept_loss_after", (uint64_t)time(NULL) * NS_PER_S);
	text_free(&losses);
}

static void promotion_warn(const struct cli *cli, const char *name, const struct js *result)
{
	if (*js_path_text(result, "not_caught_up"))
		show_warning(cli, "a newer %s may exist, but was not applied%s%s: %s",
			     *js_path_text(result, "point") ? "restore point" : "backup",
			     cli->arg_count == 1 ? "" : " to ", cli->arg_count == 1 ? "" : name,
			     js_path_text(result, "not_caught_up"));
	if (js_true(js_get(result, "has_damaged_blocks")))
		show_warning(cli,
			     "%s has damaged blocks, which return I/O errors; see 'oxbow volume why %s', or "
			     "restore the backup to a new volume",
			     name, name);
	if (*js_path_text(result, "source_renamed_from"))
		show_warning(cli,
			     "%s source was renamed from %s to %s. If another volume is now named %s, this "
			     "is not its data",
			     cli->arg_count == 1 ? "its" : "a", js_path_text(result, "source_renamed_from"),
			     js_path_text(result, "source_name"),
			     js_path_text(result, "source_renamed_from"));
	if (*js_path_text(result, "diverged_snapshot"))
		show_warning(
			cli,
			"the other cluster had gone on from older data of %s. What was handed over here is "
			"in snapshot %s@%s",
			name, name, js_path_text(result, "diverged_snapshot"));
	if (*js_path_text(result, "not_announced"))
		show_warning(cli, "the other cluster learns of the promotion of %s only later: %s", name,
			     js_path_text(result, "not_announced"));
}

/* NULL, or a text to be free()d: another cluster has promoted it too, so both serve it. */
static char *race_describe(const struct js *v, const struct js *result)
{
	const char *name = js_path_text(v, "name");
	if (*js_path_text(result, "taken_over_by"))
		return mem_printf("cluster %s has taken it over first, so it is not backed up here. Choose "
				  "one cluster: run 'oxbow volume demote %s' here, or promote it here again "
				  "and demote it there",
				  js_path_text(result, "taken_over_by"), name);
	if (js_true(js_path(v, "plan.nothing_lost")) && !js_true(js_get(result, "nothing_lost")) &&
	    !*js_path_text(result, "handed_over_id") && !*js_path_text(result, "not_announced"))
		return mem_printf("cluster %s promoted it at the same time, and has lost it to this one. "
				  "Choose one cluster: run 'oxbow volume demote %s' there, or promote it "
				  "there again and demote it here",
				  js_path_text(result, "active_cluster"), name);
	return NULL;
}

static void promotion_describe(const struct js *v, const struct js *job, struct text *out)
{
	const char *name = js_path_text(v, "name");
	const struct js *result = js_get(job, "result");
	uint64_t lag_s;
	if (is_repeat(v))
		text_printf(out, "%s is no standby, and stays as it is. Its last promotion said: ", name);
	if (js_path_is(job, "kind", "backup"))
		return text_printf(out, "volume %s taken back: its data here is the latest backup", name);
	if (js_true(js_get(result, "nothing_lost")) && !js_text(js_get(result, "taken_from")))
		return text_printf(out, "volume %s is in use here again; nothing was lost", name);
	if (js_true(js_get(result, "nothing_lost")))
		return text_printf(out, "volume %s taken over from cluster %s; nothing was lost", name,
				   js_path_text(result, "taken_from"));
	if (*js_path_text(result, "point"))
		text_printf(out, "volume %s promoted: it has the restore point of ", name);
	else
		text_printf(out, "volume %s promoted: it has backup %s, made at ", name,
			    js_path_text(result, *js_path_text(result, "backup") ? "backup" : "backup_id"));
	data_time_add(out, result);
	if (js_u64(js_get(result, "lag_s"), &lag_s)) {
		text_add(out, ", so its data is ");
		lag_add(out, lag_s);
		text_add(out, " old");
	}
}

int volume_promote_run(struct cli *cli)
{
	char time[JS_TIME_MAX];
	const char *at = cli->values[OPT_PROMOTE_AT], *cluster = NULL;
	struct js *body = request_new(cli, "promote", OPT_PROMOTE_ALL), *shown = js_object();
	if (at && !*at)
		fail(EXIT_USAGE, "see 'oxbow backup list'", "--at needs a backup or a time");
	js_set_bool(body, "alone", cli->values[OPT_PROMOTE_ALONE]);
	js_set_bool(body, "accept_loss", true); /* the preview shows it */
	if (at && is_time(cli, body, at))
		at = strcasecmp(at, "latest") == 0 ? NULL : js_time_format(past_time_value(at, "--at"), time);
	if (at)
		js_set_text(body, "at", at);
	struct js *volumes = rows_ask(cli, body, true, shown);
	/* A target that does not answer is asked only once. */
	for (size_t i = 0; i < js_length(volumes) && !js_get(body, "offline"); i++)
		if (js_true(js_path(js_at(volumes, i), "plan.is_target_unreachable"))) {
			show_warning(cli, "%s", js_path_text(js_at(volumes, i), "plan.target_error"));
			js_set_bool(body, "offline", true);
		}
	refusals_show(cli, volumes, "promote", cli->values[OPT_ALLOW_PARTIAL]);
	losses_confirm(cli, volumes, body);
	js_free(volumes);

	struct text sentence = {0};
	size_t done, whole = 0;
	volumes = jobs_await(cli, rows_ask(cli, body, false, shown), "promotion", &done);
	js_free(shown);
	bool has_repeat = false;
	for (size_t i = 0; i < js_length(volumes); i++) {
		struct js *v = js_at(volumes, i);
		const struct js *result = js_path(v, "job.result");
		if (js_get(v, "error"))
			continue;
		promotion_warn(cli, js_path_text(v, "name"), result);
		has_repeat |= is_repeat(v);
		char *race = race_describe(v, result);
		if (race) {
			js_set_text(v, "error", race);
			free(race);
			done--;
		} else if (cli->arg_count == 1) { /* with -o json, this form prints the job itself */
			struct answer job = {.status = 200, .body = js_copy(js_get(v, "job"))};
			answer_reprint(&job);
			promotion_describe(v, job.body, &sentence);
			show_done(cli, &job, "%s", text_get(&sentence));
			text_free(&sentence);
			js_free(volumes);
			js_free(body);
			return answer_done(&job);
		} else if (js_true(js_get(result, "nothing_lost")) && js_text(js_get(result, "taken_from"))) {
			if (is_repeat(v))
				text_printf(&sentence, "%s is no standby, and stays as it is\n",
					    js_path_text(v, "name"));
			whole++;
			cluster = js_text(js_get(result, "taken_from"));
		} else {
			promotion_describe(v, js_get(v, "job"), &sentence);
			text_add(&sentence, "\n");
		}
	}
	if (has_repeat)
		text_add(&sentence, "counting earlier promotions: ");
	if (whole && whole == done)
		text_printf(&sentence, "%zu volume%s taken over from cluster %s; nothing was lost", done,
			    plural(done), cluster ? cluster : "");
	else if (js_length(volumes))
		text_printf(&sentence, "%zu volume%s promoted", done, plural(done));
	else
		text_add(&sentence, "there is no standby to promote");
	const int status = outcome_show(cli, volumes, "promote", text_get(&sentence));
	text_free(&sentence);
	js_free(body);
	return status;
}
