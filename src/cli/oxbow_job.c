/* oxbow_job.c: background work: listed, followed to its end, cancelled, slowed down. */
#include "backups.h"
#include "health_output.h"

#include "base/size.h"

#include <stdio.h>
#include <unistd.h>

enum { DUE_POLL_US = 200 * 1000, DUE_QUIET_POLLS = 10, DUE_POLLS_MAX = 300 };

static const struct column job_columns[] = {{"ID", "id", COLUMN_TEXT},
					    {"KIND", "kind", COLUMN_TEXT},
					    {"POOL", "pool", COLUMN_TEXT},
					    {"SUBJECT", "subject", COLUMN_TEXT},
					    {"DONE", "done_bytes", COLUMN_SIZE},
					    {"TOTAL", "total_bytes", COLUMN_SIZE},
					    {"CANCELLABLE", "is_cancellable", COLUMN_YES},
					    {"STATE", "state", COLUMN_TEXT},
					    {"NODE", "node", COLUMN_TEXT},
					    {"THROTTLE", "throttle", COLUMN_TEXT},
					    {"REPLICA", "replica", COLUMN_TEXT}};

/* Only durable jobs have a spec. */
static bool is_durable(const struct js *job)
{
	return js_get(job, "spec") != NULL;
}

/* A durable job or a scrub has a limit of its own, a resync has none, and the others have their node's. */
static void throttle_set(struct js *job, const struct js *rates)
{
	char size[SIZE_TEXT_MAX], text[SIZE_TEXT_MAX + 2];
	uint64_t bytes_per_s = js_path_u64(job, "limit_bytes_per_s");
	const bool has_node_limit =
		!is_durable(job) && !js_path_is(job, "kind", "scrub") && !js_path_is(job, "kind", "resync");
	for (size_t i = 0; has_node_limit && i < js_length(rates); i++)
		if (strcmp(js_path_text(js_at(rates, i), "node"), js_path_text(job, "node")) == 0)
			bytes_per_s = js_path_u64(js_at(rates, i), "bytes_per_s");
	snprintf(text, sizeof(text), "%s/s", size_format(bytes_per_s, size));
	js_set_text(job, "throttle", bytes_per_s ? text : NULL);
}

int job_list(struct cli *cli)
{
	char *target = mem_strdup(cli->values[OPT_ENDED_JOBS] ? "/v1/jobs?ended=true" : "/v1/jobs"),
	     size[SIZE_TEXT_MAX];
	struct answer a = lists_whole_cluster(cli) || cli->values[OPT_EVERY_NODE]
				  ? answer_checked(cli, daemon_get_all(cli, target))
				  : daemon_ask(cli, "GET", target, NULL);
	const struct js *jobs = js_get(a.body, "jobs"), *rates = js_get(a.body, "rates");
	for (size_t i = 0; i < js_length(jobs); i++)
		throttle_set(js_at(jobs, i), rates);
	nodes_left_out_warn(cli, a.body, "its rebuilds and merges are not listed");
	show_warnings_of(cli, a.body);
	show_list(cli, &a, "jobs", job_columns, ARRAY_COUNT(job_columns));
	for (size_t i = 0; i < js_length(jobs); i++) {
		const struct js *job = js_at(jobs, i);
		if (*js_path_text(job, "message"))
			show_remark(cli, "%s of %s (%s): %s", js_path_text(job, "kind"),
				    js_path_text(job, "subject"), js_path_text(job, "state"),
				    js_path_text(job, "message"));
	}
	const struct js *scrubs = js_get(a.body, "automatic_scrubs");
	for (size_t i = 0; i < js_length(scrubs); i++) {
		const struct js *job = js_at(scrubs, i);
		char total[SIZE_TEXT_MAX];
		show_remark(cli, "An automatic scrub of %s on %s has read %s of %s (job %s).",
			    js_path_text(job, "subject"), js_path_text(job, "node"),
			    size_format(js_path_u64(job, "done_bytes"), size),
			    size_format(js_path_u64(job, "total_bytes"), total), js_path_text(job, "id"));
	}
	for (size_t i = 0; i < js_length(rates); i++)
		if (js_path_u64(js_at(rates, i), "bytes_per_s"))
			show_remark(cli, "Background copying on %s is throttled to %s/s.",
				    js_path_text(js_at(rates, i), "node"),
				    size_format(js_path_u64(js_at(rates, i), "bytes_per_s"), size));
	return answer_done(&a);
}

/* Waits while the daemon is starting. */
static struct answer job_find(struct cli *cli, const char *id)
{
	struct answer a;
	char *target = target_of("/v1/jobs/", id, "");
	for (bool has_told = false;; has_told = true, answer_free(&a)) {
		client_call(cli->client, "GET", target, NULL, CLIENT_PATIENT, &a);
		if (a.status == 404) {
			answer_free(&a);
			daemon_call_all(cli, "GET", target, NULL, &a);
		}
		if (a.status != 503)
			break;
		if (!has_told)
			show_remark(cli, "Waiting to look up job %s: %s", id,
				    js_path_text(a.body, "message"));
		usleep(200 * 1000);
	}
	free(target);
	return a;
}

int job_show(struct cli *cli)
{
	static const struct column details[] = {{"ID", "id", COLUMN_TEXT},
						{"Kind", "kind", COLUMN_TEXT},
						{"Subject", "subject", COLUMN_TEXT},
						{"State", "state", COLUMN_TEXT},
						{"Message", "message", COLUMN_TEXT},
						{"Hint", "hint", COLUMN_TEXT},
						{"Done", "done_bytes", COLUMN_SIZE},
						{"Total", "total_bytes", COLUMN_SIZE},
						{"Node", "node", COLUMN_TEXT},
						{"Pool", "pool", COLUMN_TEXT},
						{"Replica", "replica", COLUMN_TEXT},
						{"Target", "target", COLUMN_TEXT},
						{"Created", "created", COLUMN_TIME},
						{"Ended", "ended", COLUMN_TIME},
						{"Cancellable", "is_cancellable", COLUMN_YES}};
	struct answer a = answer_checked(cli, daemon_get_all(cli, target_of("/v1/jobs/", cli->args[0], "")));
	show_details(cli, &a, details, ARRAY_COUNT(details));
	return answer_done(&a);
}

/* A job that is not found has ended only if its node says so. */
static void node_job_follow(struct cli *cli, const struct js *job, const char *label)
{
	job_follow(cli, js_path_text(job, "id"), label);
	struct answer a = job_find(cli, js_path_text(job, "id"));
	const char *node = js_path_text(job, "node");
	if (job_node_is_left_out(&a, node))
		fail(EXIT_FAILED, "see 'oxbow job list'",
		     "%s may not have ended: its node, \"%s\", is unreachable", label, node);
	answer_free(&a);
}

static void follow(struct cli *cli, const struct js *job)
{
	char label[192];
	snprintf(label, sizeof(label), "%s %s", js_path_text(job, "kind"), js_path_text(job, "subject"));
	if (is_durable(job)) {
		struct answer done = job_await(cli, js_path_text(job, "id"), label);
		answer_free(&done);
	} else {
		node_job_follow(cli, job, label);
	}
	if (!cli->quiet && !cli->json)
		printf("%s: done\n", label);
}

/* A rebuild is a job only once its primary has begun it. `polls` counts them for each volume, since
 * one whose rebuild keeps failing is due again and again. */
static bool is_rebuild_due(struct cli *cli, struct js *polls)
{
	struct answer a = daemon_get_any(cli, "/v1/jobs?due=true", "", "");
	const char *volume = js_text(js_get(a.body, "rebuild_due"));
	const bool is_due = volume != NULL;
	if (is_due) {
		uint64_t count = 0;
		(void)!js_u64(js_get(polls, volume), &count);
		js_set_u64(polls, volume, ++count);
		if (count == DUE_QUIET_POLLS)
			show_remark(cli, "Waiting for a rebuild of %s to begin; see 'oxbow volume why %s'.",
				    volume, volume);
		if (count == DUE_POLLS_MAX)
			fail(EXIT_FAILED, mem_printf("see 'oxbow volume why %s'", volume),
			     "the rebuild of %s does not begin, or keeps failing", volume);
	}
	answer_free(&a);
	return is_due;
}

static int job_watch_all(struct cli *cli)
{
	for (struct js *polls = js_object();;) {
		struct answer a = answer_checked(cli, daemon_get_all(cli, mem_strdup("/v1/jobs")));
		const struct js *jobs = js_get(a.body, "jobs");
		size_t i = 0;
		while (js_path_is(js_at(jobs, i), "kind", "standby")) /* which never ends by itself */
			i++;
		if (js_at(jobs, i)) {
			follow(cli, js_at(jobs, i));
			answer_free(&a);
			continue;
		}
		if (js_length(js_get(a.body, "left_out")))
			fail(EXIT_FAILED, "see 'oxbow node list'",
			     "jobs may still be running on %s, which did not answer",
			     terminal_line(js_text(js_at(js_get(a.body, "left_out"), 0))));
		if (js_true(js_get(a.body, "lacks_records")))
			fail_lacking_records();
		if (!is_rebuild_due(cli, polls)) {
			js_free(polls);
			return answer_done(&a);
		}
		answer_free(&a);
		usleep(DUE_POLL_US);
	}
}

int job_watch(struct cli *cli)
{
	cli->reaches_other_nodes = true;
	if (!cli->arg_count)
		return job_watch_all(cli);
	struct answer a = job_find(cli, cli->args[0]);
	if (a.status == 200 && is_durable(a.body))
		follow(cli, a.body);
	else if (a.status == 200)
		node_job_follow(cli, a.body, cli->args[0]);
	else if (a.status != 404) /* a merge that has ended is no longer known */
		fail_answer(cli, &a);
	else if (job_node_is_left_out(&a, NULL))
		fail(EXIT_FAILED, js_path_text(a.body, "hint"), "cannot tell whether job %s has ended",
		     cli->args[0]);
	return answer_done(&a);
}

int job_cancel(struct cli *cli)
{
	struct answer a = daemon_ask(cli, "DELETE", target_of("/v1/jobs/", cli->args[0], ""), NULL);
	show_done(cli, &a, "job %s cancelled", cli->args[0]);
	return answer_done(&a);
}

int job_throttle(struct cli *cli)
{
	struct uuid id;
	if (cli->arg_count == 2) {
		if (cli->values[OPT_ONE_NODE])
			fail(EXIT_USAGE, "", "give either a job's ID or --node");
		bool is_id_first = uuid_parse(cli->args[0], &id) == 0;
		return job_limit_set(cli, cli->args[!is_id_first], cli->args[is_id_first]);
	}
	struct js *body = js_object();
	js_set_u64(body, "bytes_per_s", rate_value(cli, cli->args[0], "rate"));
	if (cli->values[OPT_ONE_NODE])
		js_set_text(body, "node", cli->values[OPT_ONE_NODE]);
	struct answer a;
	daemon_call_all(cli, "PUT", "/v1/jobs/rate", body, &a);
	js_free(body);
	a = answer_checked(cli, a);
	show_warnings_of(cli, a.body);
	if (js_path_u64(a.body, "bytes_per_s"))
		show_done(cli, &a, "background copying is limited to %s per second",
			  answer_size(&a, "bytes_per_s"));
	else
		show_done(cli, &a, "background copying is not limited");
	return answer_done(&a);
}
