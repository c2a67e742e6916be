/* scrubs.c: see scrubs.h. */
#include "scrubs.h"

#include "base/size.h"
#include "health_output.h"

#include <stdio.h>
#include <unistd.h>

#define POLL_MS	     500u
#define REMARK_POLLS 6u	    /* before it says what holds the scrub up */
#define STUCK_MS     30000u /* a volume has to be unavailable this long before --wait gives up */

/* Rebuilds go before scrubs on their node. Returns whether it has said so. */
static bool rebuild_remark(struct cli *cli, const struct js *volume)
{
	struct answer a = daemon_get_all(cli, mem_strdup("/v1/jobs"));
	const struct js *jobs = js_get(a.body, "jobs");
	bool is_said = false;
	for (size_t i = 0; i < js_length(jobs) && !is_said; i++) {
		const struct js *job = js_at(jobs, i);
		is_said = js_path_is(job, "kind", "fill") && !*js_path_text(job, "message") &&
			  js_path_is(job, "node", js_path_text(volume, "node"));
		if (is_said) {
			bar_clear(cli);
			show_remark(cli,
				    "The scrub is slower until the rebuild of %s ends; see 'oxbow job list'.",
				    js_path_text(job, "subject"));
		}
	}
	answer_free(&a);
	return is_said;
}

/* `before` is the volume before the scrub began. Only a later result tells a finished scrub from a cancelled one. */
static int scrub_await(struct cli *cli, const struct js *before)
{
	const char *name = cli->args[0];
	char hint[300];
	struct answer a;
	uint64_t done_bytes = 0;
	bool has_finished, has_named_rebuild = false;
	snprintf(hint, sizeof(hint), "see 'oxbow volume why %s'", name);
	for (unsigned stuck_ms = 0, polls = 0;; usleep(POLL_MS * 1000)) {
		/* This is answered also while the primary is unreachable, and the scrub goes on after a fail-over. */
		a = answer_checked(
			cli, daemon_get_all(cli, target_of("/v1/volumes/", js_path_text(before, "id"), "")));
		has_finished = strcmp(js_path_text(a.body, "scrub.last_finished"),
				      js_path_text(before, "scrub.last_finished")) != 0;
		/* Without the primary there is only the record, which may not have the start yet. */
		const bool is_away = js_path_is(a.body, "health", "unavailable") ||
				     js_path_is(a.body, "health", "unknown");
		if (!js_true(js_path(a.body, "scrub.is_running")) && (has_finished || !is_away))
			break;
		const bool is_stuck = js_path_u64(a.body, "scrub.done_bytes") == done_bytes &&
				      (is_away || js_path_is(a.body, "health", "faulted"));
		stuck_ms = is_stuck ? stuck_ms + POLL_MS : 0;
		if (stuck_ms == REMARK_POLLS * POLL_MS) {
			bar_clear(cli);
			show_remark(cli, "Waiting, because %s is %s: %s.", name,
				    js_path_text(a.body, "health"), js_path_text(a.body, "status.message"));
		}
		if (stuck_ms >= STUCK_MS) {
			bar_clear(cli);
			fail(EXIT_FAILED, hint, "the scrub of %s has not finished: the volume is %s", name,
			     js_path_text(a.body, "health"));
		}
		if (!has_named_rebuild && !is_away && ++polls % REMARK_POLLS == 0)
			has_named_rebuild = rebuild_remark(cli, a.body);
		done_bytes = js_path_u64(a.body, "scrub.done_bytes");
		bar_draw(cli, "scrubbing", done_bytes, js_path_u64(a.body, "scrub.total_bytes"));
		answer_free(&a);
	}
	bar_clear(cli);
	if (!has_finished)
		fail(EXIT_FAILED, "", "the scrub of %s was stopped before it finished", name);
	const bool has_damage =
		js_path_u64(a.body, "scrub.unreadable_bytes") || js_path_u64(a.body, "scrub.differing_bytes");
	if (has_damage && cli->quiet && !cli->json)
		fail(EXIT_FAILED, hint, "the scrub of %s has left damage", name);
	if (!cli->json)
		volume_add_scrub(a.body);
	show_done(cli, &a, "volume %s: scrub finished at %s", name, js_path_text(a.body, "scrub_result"));
	if (!cli->json && !cli->quiet)
		damage_print(a.body);
	if (has_damage)
		show_remark(cli, "hint: %s", hint);
	answer_free(&a);
	return has_damage ? EXIT_FAILED : EXIT_DONE;
}

int volume_scrub(struct cli *cli)
{
	char id[UUID_TEXT_LEN + 1];
	struct answer found;
	const bool is_cancelled = cli->values[OPT_CANCEL];
	struct js *body = NULL;
	if (cli->values[OPT_RUN_LIMIT] && !is_cancelled) {
		body = js_object();
		js_set_u64(body, "bytes_per_s", rate_value(cli, cli->values[OPT_RUN_LIMIT], "--limit"));
	}
	reach_other_nodes(cli);
	daemon_resolve(cli, "/v1/volumes/", cli->args[0], id, &found);
	struct answer a = daemon_ask(cli, is_cancelled ? "DELETE" : "POST",
				     target_of("/v1/volumes/", id, "/scrub"), body);
	if (cli->values[OPT_WAIT] && !is_cancelled) {
		answer_free(&a);
		const int status = scrub_await(cli, found.body);
		answer_free(&found);
		return status;
	}
	const char *said = !is_cancelled				       ? "scrub started"
			   : !js_true(js_path(found.body, "scrub.is_running")) ? "no scrub is running"
									       : "scrub stopped";
	answer_free(&found);
	show_done(cli, &a, "volume %s: %s", cli->args[0], said);
	if (!is_cancelled)
		show_remark(cli, "hint: 'oxbow volume show %s' shows the progress", cli->args[0]);
	return answer_done(&a);
}

int volume_accept_damage(struct cli *cli)
{
	char id[UUID_TEXT_LEN + 1];
	struct answer found;
	reach_other_nodes(cli);
	daemon_resolve(cli, "/v1/volumes/", cli->args[0], id, &found);
	if (js_path_u64(found.body, "scrub.differing_bytes"))
		show_warning(cli,
			     "the replicas of %s differ, and this command does not choose between them; see "
			     "'oxbow volume why %s'",
			     cli->args[0], cli->args[0]);
	answer_free(&found);
	if (!confirm(cli, "Serve the damaged blocks of %s and its snapshots as zeroes or wrong data?",
		     cli->args[0]))
		return EXIT_FAILED;
	struct answer a = daemon_ask(cli, "POST", target_of("/v1/volumes/", id, "/accept-damage"), NULL);
	show_done(cli, &a, "volume %s: started a scrub that accepts damaged blocks", cli->args[0]);
	show_remark(cli, "hint: 'oxbow volume show %s' shows the progress", cli->args[0]);
	return answer_done(&a);
}

int pool_clear_errors(struct cli *cli)
{
	struct answer a =
		daemon_ask(cli, "DELETE", target_of("/v1/pool-records/", cli->args[0], "/errors"), NULL);
	show_done(cli, &a, "pool %s: checksum errors cleared", cli->args[0]);
	return answer_done(&a);
}

void volume_add_scrub(struct js *volume)
{
	static const char *const counts[][2] = {{"repaired_bytes", "repaired"},
						{"accepted_bytes", "accepted as zeroes or wrong data"},
						{"differing_bytes", "differ between replicas"},
						{"unreadable_bytes", "unreadable"}};
	const struct js *s = js_get(volume, "scrub");
	const bool is_partial = js_true(js_get(s, "is_partial"));
	char sizes[2][SIZE_TEXT_MAX];
	struct text progress = {0}, result = {0};
	if (js_true(js_get(s, "is_running")))
		text_printf(&progress, "running, %s of %s",
			    size_format(js_path_u64(s, "done_bytes"), sizes[0]),
			    size_format(js_path_u64(s, "total_bytes"), sizes[1]));
	if (*js_path_text(s, "last_result")) {
		clock_add(&result, js_get(s, "last_finished"));
		if (strcmp(js_path_text(s, "last_result"), "clean") == 0)
			text_add(&result, is_partial ? ", no errors in the in-sync replicas" : ", no errors");
	} else if (s) {
		text_add(&result, "never");
	}
	for (size_t i = 0; i < ARRAY_COUNT(counts); i++)
		if (js_path_u64(s, counts[i][0]))
			text_printf(&result, ", %s %s", size_format(js_path_u64(s, counts[i][0]), sizes[0]),
				    counts[i][1]);
	if (is_partial)
		text_add(&result, "; a replica that was out of sync was not checked");
	js_set_text(volume, "scrub_progress", text_get(&progress));
	js_set_text(volume, "scrub_result", text_get(&result));
	text_free(&progress);
	text_free(&result);
}

void damage_print(const struct js *volume)
{
	const struct js *s = js_get(volume, "scrub"), *ranges = js_get(s, "damaged_ranges");
	uint64_t left_bytes = js_path_u64(s, "unreadable_bytes") + js_path_u64(s, "differing_bytes");
	char size[SIZE_TEXT_MAX];
	struct text time = {0};
	if (!js_length(ranges))
		return;
	clock_add(&time, js_get(s, "last_finished"));
	printf("Damaged ranges, as of the scrub at %s:\n", text_get(&time));
	text_free(&time);
	for (size_t i = 0; i < js_length(ranges); i++) {
		const struct js *r = js_at(ranges, i);
		const char *snapshot = js_path_text(r, "snapshot");
		printf("  %s%s%s: %s at offset %llu, %s\n", js_path_text(volume, "name"),
		       *snapshot ? "@" : "", snapshot, size_format(js_path_u64(r, "length_bytes"), size),
		       (unsigned long long)js_path_u64(r, "offset_bytes"),
		       strcmp(js_path_text(r, "kind"), "unreadable") == 0 ? "unreadable" : "replicas differ");
		left_bytes -= u64_min(left_bytes, js_path_u64(r, "length_bytes"));
	}
	if (left_bytes)
		printf("  and %s more\n", size_format(left_bytes, size));
}
