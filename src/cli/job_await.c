/* job_await.c: following and throttling a durable job. See backups.h. */
#include "backups.h"

#include <stdio.h>
#include <unistd.h>

#define RESTART_POLL_US (200 * 1000)

bool job_is_active(const struct js *job)
{
	const char *state = js_path_text(job, "state");
	return strcmp(state, "done") != 0 && strcmp(state, "failed") != 0 && strcmp(state, "cancelled") != 0;
}

struct answer job_end_await(struct cli *cli, const char *job_id, const char *label)
{
	char *target = target_of("/v1/jobs/", job_id, "?wait=1"), said[512] = "";
	struct answer a;
	for (;; answer_free(&a)) {
		client_call(cli->client, "GET", target, NULL, CLIENT_PATIENT, &a);
		const bool lacks_records = a.status == 503; /* as after a restart of the daemon */
		if (!lacks_records && (a.status != 200 || !job_is_active(a.body)))
			break;
		const char *message = js_path_text(a.body, "message");
		if ((lacks_records || js_path_is(a.body, "state", "waiting")) && strcmp(message, said) != 0) {
			bar_clear(cli);
			show_remark(cli, "%s is waiting: %s", label, message);
			snprintf(said, sizeof(said), "%s", message);
		}
		if (lacks_records)
			usleep(RESTART_POLL_US);
		else
			bar_draw(cli, label, js_path_u64(a.body, "done_bytes"),
				 js_path_u64(a.body, "total_bytes"));
	}
	bar_clear(cli);
	free(target);
	if (!a.status)
		fail(EXIT_UNREACHED, "the job goes on when its node is back; see 'oxbow job list'",
		     "lost the daemon while waiting for %s: %s", label, a.why);
	return a;
}

struct answer job_await(struct cli *cli, const char *job_id, const char *label)
{
	struct answer a = job_end_await(cli, job_id, label);
	if (a.status == 200 && strcmp(js_path_text(a.body, "state"), "done") == 0)
		return a;
	if (a.status != 200 || cli->json)
		fail_answer(cli, &a);
	if (strcmp(js_path_text(a.body, "state"), "cancelled") == 0)
		fail(EXIT_FAILED, "", "%s was cancelled", label);
	fail(EXIT_FAILED, js_path_text(a.body, "hint"), "%s failed: %s", label,
	     message_for(cli, js_path_text(a.body, "message")));
}

void body_set_limit(const struct cli *cli, struct js *body)
{
	if (cli->values[OPT_LIMIT])
		js_set_u64(body, "limit_bytes_per_s", rate_value(cli, cli->values[OPT_LIMIT], "--limit"));
}

int job_limit_set(struct cli *cli, const char *job_id, const char *rate)
{
	struct js *body = js_object();
	js_set_u64(body, "limit_bytes_per_s", rate_value(cli, rate, "rate"));
	struct answer a = daemon_ask(cli, "PATCH", target_of("/v1/jobs/", job_id, ""), body);
	const char *kind = js_path_text(a.body, "kind"), *subject = js_path_text(a.body, "subject");
	if (js_path_u64(a.body, "limit_bytes_per_s"))
		show_done(cli, &a, "%s of %s is limited to %s per second", kind, subject,
			  answer_size(&a, "limit_bytes_per_s"));
	else
		show_done(cli, &a, "%s of %s is not limited", kind, subject);
	return answer_done(&a);
}
