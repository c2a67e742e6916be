/* site_move.c: oxbow volume demote, and oxbow volume promote. All volumes' jobs run at once, and one that fails holds up no other. */
#include "restore.h"

#include "backups.h"
#include "control/csi_names.h"
#include "health_output.h"

#include <stdio.h>
#include <strings.h>
#include <time.h>
#include <unistd.h>

#define NAMES_SHOWN 5u

/* The volumes of one command: [{"ref", "name", "plan", "job", "error"}]. */
static struct js *volumes_of_arguments(const struct cli *cli)
{
	struct js *volumes = js_array();
	for (int i = 0; i < cli->arg_count; i++) {
		struct js *v = js_object();
		js_set_text(v, "ref", cli->args[i]);
		js_set_text(v, "name", cli->args[i]);
		js_push(volumes, v);
	}
	return volumes;
}

/* A demotion that was cut short has left a standby's marker, and must go on. The CSI driver's leftovers belong to no claim. */
static bool is_to_demote(const struct js *volume)
{
	const char *name = js_path_text(volume, "name");
	if (strncmp(name, CSI_DELETED, strlen(CSI_DELETED)) == 0 ||
	    strncmp(name, CSI_UNFINISHED, strlen(CSI_UNFINISHED)) == 0)
		return false;
	return !js_path_is(volume, "restore.kind", "standby") ||
	       js_true(js_path(volume, "restore.standby.is_demoting"));
}

/* Standbys without a first backup come last, so that waiting for them holds up no other. */
static struct js *volumes_find(struct cli *cli, bool standbys, const struct js *left_out)
{
	struct js *volumes = js_array(), *late = js_array();
	struct answer a = volumes_get(cli->client, "all=true", "id,name,restore", CLIENT_RESEND);
	if (a.status != 200)
		fail_answer(cli, &a);
	if (js_true(js_get(a.body, "lacks_records")))
		fail_lacking_records();
	if (js_length(js_get(a.body, "left_out")) && !cli->values[OPT_ALLOW_PARTIAL])
		fail(EXIT_FAILED, "start it, or go on without its local volumes with --allow-partial",
		     "nothing was %s, because node %s did not answer", standbys ? "promoted" : "demoted",
		     js_text(js_at(js_get(a.body, "left_out"), 0)));
	nodes_left_out_warn(cli, a.body,
			    standbys ? "its standbys are not promoted" : "its local volumes are not demoted");
	list_sort(a.body, "volumes", "name", "id");
	for (size_t i = 0; i < js_length(js_get(a.body, "volumes")); i++) {
		const struct js *listed = js_at(js_get(a.body, "volumes"), i);
		if (standbys ? !js_path_is(listed, "restore.kind", "standby") : !is_to_demote(listed))
			continue;
		if (js_get(left_out, js_path_text(listed, "id")))
			continue;
		struct js *v = js_object();
		js_set_also(v, "ref", js_get(listed, "id"));
		js_set_also(v, "name", js_get(listed, "name"));
		const bool is_late = standbys && js_is_object(js_path(listed, "restore.standby")) &&
				     js_text(js_path(listed, "restore.job_id")) &&
				     !*js_path_text(listed, "restore.standby.backup_id") &&
				     !js_path_is(listed, "restore.state", "stopped");
		if (is_late)
			js_set_text(v, "first_job", js_path_text(listed, "restore.job_id"));
		js_push(is_late ? late : volumes, v);
	}
	js_push_all(volumes, late);
	js_free(late);
	answer_free(&a);
	return volumes;
}

/* As with reach_other_nodes, a bare name never means another node's local volume. */
static struct answer volume_call(struct cli *cli, const struct js *v, const char *method, const char *after,
				 const struct js *body)
{
	const char *ref = js_text(js_get(v, "ref"));
	char *target = target_of("/v1/volumes/", ref, after);
	struct answer a;
	if (strchr(ref, '/') || uuid_parse(ref, &(struct uuid){0}) == 0)
		daemon_call_all(cli, method, target, body, &a);
	else
		client_call(cli->client, method, target, body, CLIENT_RESEND, &a);
	free(target);
	if (!a.status)
		fail_answer(cli, &a);
	return a;
}

static void error_note(struct js *v, const struct answer *a)
{
	char *text = failure_describe(a);
	js_set_text(v, "error", text);
	free(text);
}

/* Returns how many are done. `noun` is for the progress bar. */
static size_t jobs_run(struct cli *cli, struct js *volumes, const char *after, const struct js *body,
		       const char *noun)
{
	size_t done = 0;
	for (size_t i = 0; i < js_length(volumes); i++) {
		struct js *v = js_at(volumes, i);
		if (js_get(v, "error"))
			continue;
		if (js_get(v, "first_job"))
			standby_await(cli, js_path_text(v, "first_job"), js_path_text(v, "name"), false);
		struct js *own = js_copy(body);
		if (js_true(js_get(v, "accepts_loss")))
			js_set_bool(own, "accept_loss", true);
		struct answer a = volume_call(cli, v, "POST", after, own);
		js_free(own);
		if (a.status / 100 != 2 && js_length(volumes) == 1)
			fail_answer(cli, &a);
		if (a.status / 100 == 2) {
			js_set_also(v, "job", a.body);
			show_warnings_of(cli, a.body);
		} else {
			error_note(v, &a);
		}
		answer_free(&a);
	}
	for (size_t i = 0; i < js_length(volumes); i++) {
		struct js *v = js_at(volumes, i);
		if (js_get(v, "error"))
			continue;
		char *label = mem_printf("%s of %s", noun, js_path_text(v, "name"));
		struct answer a = job_end_await(cli, js_path_text(v, "job.id"), label);
		if (a.status == 200)
			js_set_also(v, "job", a.body);
		if (a.status == 200 && js_path_is(a.body, "state", "done"))
			done++;
		else
			error_note(v, &a);
		answer_free(&a);
		free(label);
	}
	return done;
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

/* Half of a group cannot be promoted, so one volume that would be refused stops all. */
static void demotions_check(struct cli *cli, const struct js *volumes, const struct js *body)
{
	struct js *dry = js_copy(body);
	size_t refused = 0;
	js_set_bool(dry, "dry_run", true);
	for (size_t i = 0; js_length(volumes) > 1 && i < js_length(volumes); i++) {
		struct answer a = volume_call(cli, js_at(volumes, i), "POST", "/demote", dry);
		if (a.status / 100 != 2) {
			char *text = failure_describe(&a);
			fprintf(stderr, "oxbow: cannot demote %s: %s\n",
				js_path_text(js_at(volumes, i), "name"), text);
			free(text);
			refused++;
		}
		answer_free(&a);
	}
	js_free(dry);
	if (refused)
		fail(EXIT_FAILED, "put that right and repeat the command, or name only the others",
		     "nothing was demoted, because %zu of %zu volumes cannot be", refused,
		     js_length(volumes));
}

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
	if (!cli->arg_count == !cli->values[OPT_DEMOTE_ALL])
		fail(EXIT_USAGE, "", "give either volumes or --all");
	struct js *volumes = cli->arg_count ? volumes_of_arguments(cli) : volumes_find(cli, false, NULL),
		  *body = js_object();
	if (cli->values[OPT_TARGET])
		js_set_text(body, "target", cli->values[OPT_TARGET]);
	demotions_check(cli, volumes, body);
	/* A script needs no --yes: attached volumes are refused, and a promotion undoes the rest. */
	if (!cli->arg_count && js_length(volumes) && isatty(STDIN_FILENO) &&
	    !confirm(cli, "Close %zu volume%s to clients, and hand over?", js_length(volumes),
		     plural(js_length(volumes))))
		exit(EXIT_FAILED);
	struct text sentence = {0};
	size_t handed = 0;
	const size_t done = jobs_run(cli, volumes, "/demote", body, "demotion");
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
	return js_get(o, *js_path_text(o, "point") ? "point" : "backup_created");
}

/* In full, since --at takes that. */
static void data_time_add(struct text *out, const struct js *o)
{
	text_add(out, time_show(data_time(o), COLUMN_POINT));
}

/* Gives each volume its "plan", or an "error". A target that does not answer is asked only once. */
static void plans_fetch(struct cli *cli, const struct js *volumes, const char *at)
{
	bool is_offline = false;
	for (size_t i = 0; i < js_length(volumes); i++) {
		struct js *v = js_at(volumes, i);
		const char *alone = cli->values[OPT_PROMOTE_ALONE] ? "&alone=true" : "";
		char *after =
			at ? target_of("/promotion?at=", at, alone)
			   : mem_printf("/promotion?offline=%s%s", is_offline ? "true" : "false", alone);
		struct answer a = volume_call(cli, v, "GET", after, NULL);
		if (a.status == 200)
			js_set_also(v, "plan", a.body);
		else if (cli->arg_count == 1 && at)
			fail_answer(cli, &a);
		else if (cli->arg_count != 1)
			error_note(v, &a);
		const bool is_by_hand = js_true(js_path(v, "plan.is_by_hand"));
		if (is_by_hand && cli->arg_count == 1)
			show_warning(cli,
				     "%s gets backup %s, which was made by hand after its group's last run",
				     js_path_text(v, "name"), js_path_text(v, "plan.backup"));
		const char *refusal =
				   is_by_hand && cli->arg_count != 1
					   ? "its latest backup was made by hand, after its group's last run"
					   : js_path_text(v, "plan.refusal"),
			   *hint = "choose a run with --at, or give --alone to promote it at another instant "
				   "than its group";
		if (*refusal && cli->arg_count == 1)
			fail(EXIT_FAILED, hint, "%s", refusal);
		if (*refusal) {
			char *error = mem_printf("%s; %s", refusal, hint);
			js_set_text(v, "error", error);
			free(error);
		}
		if (js_true(js_path(v, "plan.is_target_unreachable")))
			show_warning(cli, "%s", js_path_text(v, "plan.target_error"));
		is_offline |= js_true(js_path(v, "plan.is_target_unreachable"));
		answer_free(&a);
		free(after);
	}
}

/* No name has a colon or a space. "10m", "yesterday" and "latest" are times unless a backup has that name. */
static bool is_time(struct cli *cli, const struct js *volumes, const char *at)
{
	if (strpbrk(at, ": "))
		return true;
	bool is_unknown = strcasecmp(at, "latest") == 0 ||
			  moment_parse(at, MOMENT_POINT, (uint64_t)time(NULL) * NS_PER_S,
				       &(struct moment){}) != MOMENT_INVALID;
	for (size_t i = 0; is_unknown && i < js_length(volumes); i++) {
		char *after = target_of("/promotion?at=", at, "&alone=true");
		struct answer a = volume_call(cli, js_at(volumes, i), "GET", after, NULL);
		is_unknown = a.status == 404 || (a.status == 200 && !js_true(js_get(a.body, "is_standby")));
		answer_free(&a);
		free(after);
	}
	return is_unknown;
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

/* What would be lost; nothing if that is so. */
static void losses_describe(const struct js *volumes, struct text *out)
{
	struct text names = {0}, back_names = {0};
	const struct js *oldest = NULL, *back = NULL;
	size_t count = 0, back_count = 0;
	bool is_unknown = false;
	for (size_t i = 0; i < js_length(volumes); i++) {
		const struct js *v = js_at(volumes, i), *plan = js_get(v, "plan");
		is_unknown |= *js_path_text(plan, "target_error") != '\0';
		if (js_get(v, "error") || is_repeat(v))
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
}

/* Only the losses that a plan has shown are accepted, so one that arises later is still refused. */
static void losses_confirm(const struct cli *cli, const struct js *volumes)
{
	struct text losses = {0};
	losses_describe(volumes, &losses);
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
	for (size_t i = 0; (losses.len_bytes || cli->values[OPT_YES]) && i < js_length(volumes); i++)
		if (!js_true(js_path(js_at(volumes, i), "plan.nothing_lost")))
			js_set_bool(js_at(volumes, i), "accepts_loss", true);
	text_free(&losses);
}

/* Takes `volumes`, and returns those that can be promoted. An application needs all its volumes, so one that cannot stops all. */
static struct js *refusals_settle(const struct cli *cli, struct js *volumes)
{
	struct js *rest = js_array();
	const size_t count = js_length(volumes);
	for (size_t i = 0; i < count; i++) {
		const struct js *v = js_at(volumes, i);
		if (!js_get(v, "error"))
			js_push(rest, js_copy(v));
		else
			show_warning(cli, "cannot promote %s: %s", js_path_text(v, "name"),
				     message_for(cli, js_path_text(v, "error")));
	}
	js_free(volumes);
	if (js_length(rest) < count && (!cli->values[OPT_ALLOW_PARTIAL] || !js_length(rest)))
		fail(EXIT_FAILED,
		     js_length(rest) ? "put that right and repeat the command, or promote the others with "
				       "--allow-partial"
				     : "",
		     "nothing was promoted, because %zu of %zu volumes cannot be", count - js_length(rest),
		     count);
	return rest;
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

/* Adds, as failures, the volumes that no cluster serves now. A followed target's have been dealt with, and one that is away cannot tell. */
static void strays_add(struct cli *cli, struct js *volumes)
{
	struct answer a = daemon_get_any(cli, "/v1/targets", "", "");
	for (size_t i = 0; i < js_length(js_get(a.body, "targets")); i++) {
		const struct js *target = js_at(js_get(a.body, "targets"), i);
		const char *name = js_path_text(target, "name");
		if (js_is_object(js_get(target, "standby")))
			continue;
		struct answer plan = daemon_get_any(cli, "/v1/restore-plan?standby=true&target=", name, "");
		for (size_t k = 0; k < js_length(js_get(plan.body, "volumes")); k++) {
			const struct js *step = js_at(js_get(plan.body, "volumes"), k);
			if (!js_true(js_get(step, "is_handed_over")) || js_get(step, "id") ||
			    js_path_is(step, "action", "skip"))
				continue;
			struct js *v = js_object();
			char *error =
				mem_printf("it was handed over, but has no standby here; run 'oxbow backup "
					   "restore --all --standby --target %s', and repeat the command",
					   name);
			js_set_also(v, "name", js_get(step, "name"));
			js_set_text(v, "error", error);
			js_push(volumes, v);
			free(error);
		}
		answer_free(&plan);
	}
	answer_free(&a);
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
	struct js *body = js_object();
	if (!cli->arg_count == !cli->values[OPT_PROMOTE_ALL])
		fail(EXIT_USAGE, "", "give either volumes or --all");
	if (at && !*at)
		fail(EXIT_USAGE, "see 'oxbow backup list'", "--at needs a backup or a time");

	if (cli->values[OPT_PROMOTE_ALONE])
		js_set_bool(body, "alone", true);
	struct js *lacking = js_array(), *left_out = standbys_refresh(cli);
	if (!cli->arg_count)
		standbys_complete(cli, lacking);
	struct js *volumes = cli->arg_count ? volumes_of_arguments(cli) : volumes_find(cli, true, left_out);
	js_free(left_out);
	if (at && is_time(cli, volumes, at))
		at = strcasecmp(at, "latest") == 0 ? NULL : js_time_format(past_time_value(at, "--at"), time);
	if (at)
		js_set_text(body, "at", at);
	plans_fetch(cli, volumes, at);
	js_push_all(volumes, lacking);
	js_free(lacking);
	if (!cli->arg_count)
		strays_add(cli, volumes);
	volumes = refusals_settle(cli, volumes);
	losses_confirm(cli, volumes);

	struct text sentence = {0};
	size_t done = jobs_run(cli, volumes, "/promote", body, "promotion"), whole = 0;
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
