/* routes_jobs.c: /v1/jobs. Merges, rebuilds and scrubs are known only to the node that runs them; routes_durable_jobs.c has the jobs that every node knows. */
#include "control/health/health.h"
#include "control/api/route.h"

#include "control/api/routes_backups.h"
#include "control/manager/manager_forecast.h"
#include "control/record/document.h"
#include "control/record/pool_ref.h"
#include "control/scrub/scrub.h"

#include <stdio.h>

#define JOB_POLL_NS (50 * NS_PER_MS)
#define ASK_NS	    (3 * NS_PER_S)

static struct js *own_job_show(const struct api *api, const struct node_job *job, const char *state)
{
	const struct facts *facts = node_facts(api->node);
	char node[NODE_NAME_SIZE], pool[POOL_REF_SIZE];
	struct js *o = show_job(job, state);
	js_set_text(o, "node", node_call(api->node, node_id(api->node), node));
	if (strcmp(job->kind, "scrub") == 0)
		js_set_bool(o, "is_automatic", job->is_automatic);
	if (strcmp(job->kind, "resync") == 0) {
		const struct resync_health_facts resync = {job->done_bytes, job->total_bytes, job->left_s};
		js_set_uuid(o, "volume_id", &job->volume_id);
		if (strcmp(state, "running") == 0) {
			js_set_u64(o, "seconds_left", job->left_s);
			js_set_text(o, "message",
				    health_resync_text(&resync, (char[HEALTH_RESYNC_TEXT_SIZE]){0}));
		}
	} else if (facts && !uuid_is_nil(&job->volume_id)) {
		js_set_uuid(o, "volume_id", &job->volume_id);
		if (!uuid_is_nil(&job->pool_id))
			js_set_text(o, "replica", facts_pool_ref(facts, &job->pool_id, pool));
	}
	return o;
}

/* For all=true. A replica is named after its volume's id, which is the subject that callers without it get. */
static struct js *job_complete(const struct api *api, struct js *job, const struct uuid *node_id)
{
	const struct facts *facts = node_facts(api->node);
	const char *subject = document_text(job, "subject");
	char node[NODE_NAME_SIZE];
	for (size_t at = 0; facts && at + UUID_TEXT_LEN <= strlen(subject); at++) {
		char text[UUID_TEXT_LEN + 1];
		struct uuid id;
		snprintf(text, sizeof(text), "%.36s", subject + at);
		const struct fact_volume *volume =
			uuid_parse(text, &id) == 0 ? facts_volume(facts, &id) : NULL;
		if (volume) {
			js_set_text(job, "subject", volume->name);
			break;
		}
	}
	js_set_text(job, "node", node_call(api->node, node_id, node));
	return job;
}

static struct elsewhere *nodes_to_ask(const struct call *c)
{
	struct elsewhere *nodes = elsewhere_every(c->api->node, NULL);
	nodes->deadline_ns = rt_now_ns(node_rt(c->api->node)) + ASK_NS;
	return nodes;
}

/* Adds "rates" and "left_out" to the result, from the member `key` of each node's answer. */
static void rates_show(struct call *c, const struct elsewhere *nodes, const char *key)
{
	char name[NODE_NAME_SIZE];
	struct js *rates = js_array();
	for (uint32_t i = 0; i < nodes->count; i++) {
		if (!nodes->of[i].answer)
			continue;
		struct js *rate = js_object();
		js_set_text(rate, "node", node_call(c->api->node, &nodes->of[i].id, name));
		js_set_u64(rate, "bytes_per_s", document_u64(nodes->of[i].answer, key));
		js_push(rates, rate);
	}
	js_set(c->result, "rates", rates);
	js_set(c->result, "left_out", elsewhere_left_out(c->api, nodes));
}

/* Scripts wait until "jobs" is empty, and automatic scrubs may follow each other for days. */
static struct js *list_for(const struct call *c, const struct js *job)
{
	const bool is_apart = document_is(job, "kind", "scrub") && js_true(js_get(job, "is_automatic"));
	return js_get(c->result, is_apart ? "automatic_scrubs" : "jobs");
}

static bool push_job(void *ctx, const struct node_job *job)
{
	const struct call *c = ctx;
	struct js *shown = own_job_show(c->api, job, "running");
	js_push(list_for(c, shown), shown);
	return true;
}

static void node_jobs_push(const struct call *c, const struct js *jobs, const struct uuid *node_id)
{
	for (size_t i = 0; i < js_length(jobs); i++) {
		struct js *job = js_at(jobs, i);
		if (js_is_object(job) && !js_get(job, "spec")) /* else durable */
			js_push_also(list_for(c, job), job_complete(c->api, job, node_id));
	}
}

int jobs_list(struct call *c)
{
	struct js *list = js_array();
	result_list(c, "jobs", list);
	js_set(c->result, "automatic_scrubs", js_array());
	if (arg_bool(c, "all")) {
		struct elsewhere *nodes = nodes_to_ask(c);
		elsewhere_fetch(c->api, c->request->caller, nodes, "/v1/jobs", 0);
		for (uint32_t i = 0; i < nodes->count; i++) {
			node_jobs_push(c, js_get(nodes->of[i].answer, "jobs"), &nodes->of[i].id);
			node_jobs_push(c, js_get(nodes->of[i].answer, "automatic_scrubs"), &nodes->of[i].id);
		}
		rates_show(c, nodes, "rate_bytes_per_s");
		elsewhere_unknown_add(c->api, js_get(c->result, "left_out"));
		elsewhere_free(nodes);
	} else {
		node_job_walk(c->api->node, push_job, c);
		scrub_job_walk(c->api->scrubs, push_job, c);
	}
	durable_jobs_push(c, NULL, arg_bool(c, "ended"), list);
	js_set_u64(c->result, "rate_bytes_per_s", node_job_rate(c->api->node));
	if (arg_bool(c, "due")) {
		node_facts_catch_up(c->api->node); /* the change may have been made through another node */
		const struct fact_volume *due = manager_rebuild_due(c->api->manager);
		js_set_text(c->result, "rebuild_due", due ? due->name : NULL);
	}
	return 0;
}

static int own_job_get(const struct api *api, const struct uuid *id, struct node_job *out,
		       struct node_why *why)
{
	return scrub_job_get(api->scrubs, id, out) ? 0 : node_job_get(api->node, id, out, why);
}

static int own_job_cancel(struct call *c, const struct uuid *id)
{
	char text[UUID_TEXT_LEN + 1];
	struct node_job job;
	struct node_volume volume;
	if (!scrub_job_get(c->api->scrubs, id, &job))
		return node_job_cancel(c->api->node, id, &c->why);
	if (!job.is_cancellable)
		return why_set(
			&c->why, OXE_UNSUPPORTED,
			"this scrub cannot be cancelled: the removal of a replica of \"%s\" waits for it",
			job.subject);
	return scrub_cancel(c->api->scrubs, uuid_format(&job.volume_id, text), &volume, &c->why);
}

static int job_id(struct call *c, struct uuid *id)
{
	if (uuid_parse(param(c, 0), id) == 0)
		return 0;
	struct node_why why = {"a job must be specified by its UUID", "see 'oxbow job list'"};
	c->why = why;
	return OXE_INVAL;
}

/* A caller takes OXE_NOENT for the job's end, so it needs current records. A node that asks another has its own. Suspends. */
static int absence_confirm(struct call *c, int err)
{
	if (err != OXE_NOENT || c->request->is_passed_on || !node_facts_may_lack_records(c->api->node))
		return err;
	err = node_meta_away(c->api->node, &c->why);
	c->why.reason = "MetastoreAway";
	return err;
}

/* After OXE_NOENT, forwards the call to a node that has the job. Else it returns `err`. Suspends. */
static int job_elsewhere(struct call *c, const struct uuid *id, int err)
{
	char target[64], text[UUID_TEXT_LEN + 1], name[NODE_NAME_SIZE];
	if (err != OXE_NOENT || c->request->is_passed_on)
		return err;
	struct elsewhere *nodes = nodes_to_ask(c);
	snprintf(target, sizeof(target), "/v1/jobs/%s", uuid_format(id, text));
	elsewhere_fetch(c->api, c->request->caller, nodes, target, 0);
	struct js *left_out = js_array();
	for (uint32_t i = 0; i < nodes->count && err == OXE_NOENT; i++) {
		if (nodes->of[i].answer)
			err = call_forward(c, &nodes->of[i].id);
		else if (nodes->of[i].status != 404) /* it may be starting */
			js_push_text(left_out, node_call(c->api->node, &nodes->of[i].id, name));
	}
	struct text unreachable = {0};
	for (size_t i = 0; i < js_length(left_out); i++)
		text_printf(&unreachable, " \"%s\"", js_text(js_at(left_out, i)));
	if (err == OXE_NOENT && unreachable.data) {
		why_hint(&c->why, "it may be a job of an unreachable node:%s", unreachable.data);
		js_free(c->left_out);
		c->left_out = js_copy(left_out);
	}
	js_free(left_out);
	text_free(&unreachable);
	elsewhere_free(nodes);
	return absence_confirm(c, err);
}

/* With `wait`: until it has ended, or time is up. A job is derived from what is on disk, so one that has ended is nowhere any
 * more; only who saw it running is told how it ended. */
int job_show(struct call *c)
{
	struct node *n = c->api->node;
	struct node_job job, now;
	struct node_why gone;
	struct uuid id;
	uint64_t deadline_ns = arg_deadline_ns(c);
	int err = job_id(c, &id);
	if (!err && is_durable_job(c, &id))
		return durable_job_show(c, &id);
	if (!err)
		err = own_job_get(c->api, &id, &job, &c->why);
	if (err)
		return arg_bool(c, "all") ? job_elsewhere(c, &id, err) : absence_confirm(c, err);
	bool running = true;
	while (rt_now_ns(node_rt(n)) < deadline_ns && running) {
		fiber_sleep(JOB_POLL_NS);
		running = own_job_get(c->api, &id, &now, &gone) == 0;
		job = running ? now : job;
	}
	const char *state = running			     ? "running"
			    : strcmp(job.kind, "scrub") == 0 ? scrub_job_end(c->api->scrubs, &job)
							     : node_job_end(n, &job);
	if (strcmp(state, "done") == 0)
		job.done_bytes = job.total_bytes;
	c->result = own_job_show(c->api, &job, state);
	if (arg_bool(c, "all") || c->request->is_passed_on)
		job_complete(c->api, c->result, node_id(n));
	return 0;
}

int job_patch(struct call *c)
{
	struct uuid id;
	struct node_job other;
	int err = job_id(c, &id);
	if (err)
		return err;
	if (!is_durable_job(c, &id)) {
		err = own_job_get(c->api, &id, &other, &c->why);
		if (err)
			return job_elsewhere(c, &id, err);
		if (strcmp(other.kind, "scrub") == 0) {
			why_set(&c->why, OXE_UNSUPPORTED, "a scrub's limit is set through its volume");
			why_hint(&c->why, "oxbow volume scrub %s --limit 10M", other.subject);
			return OXE_UNSUPPORTED;
		}
		why_set(&c->why, OXE_UNSUPPORTED, "a %s has no limit of its own", other.kind);
		why_hint(&c->why, "limit all background copying: oxbow job throttle 10M");
		return OXE_UNSUPPORTED;
	}
	err = jobs_throttle(backups_jobs(c->api->backups), &id, arg_number(c, "limit_bytes_per_s", 0),
			    &c->why);
	return err ? err : result_durable_job(c, &id, false);
}

int job_delete(struct call *c)
{
	struct uuid id;
	int err = job_id(c, &id);
	if (!err)
		err = is_durable_job(c, &id) ? jobs_cancel(backups_jobs(c->api->backups), &id, &c->why)
					     : job_elsewhere(c, &id, own_job_cancel(c, &id));
	return result_none(c, err);
}

int jobs_rate_put(struct call *c)
{
	const uint64_t bytes_per_s = arg_number(c, "bytes_per_s", 0);
	struct uuid only_id;
	if (!arg_bool(c, "all") && !arg_is_set(c, "node")) {
		int err = node_job_rate_set(c->api->node, bytes_per_s, &c->why);
		c->result = js_object();
		js_set_u64(c->result, "bytes_per_s", node_job_rate(c->api->node));
		return err;
	}
	int err = node_argument(c, &only_id);
	if (err)
		return err;
	struct elsewhere *nodes = elsewhere_every(c->api->node, arg_is_set(c, "node") ? &only_id : NULL);
	struct js *body = js_object();
	js_set_u64(body, "bytes_per_s", bytes_per_s);
	c->result = js_copy(body);
	elsewhere_change(nodes, "PUT", body);
	nodes->deadline_ns = rt_now_ns(node_rt(c->api->node)) + ASK_NS;
	elsewhere_fetch(c->api, c->request->caller, nodes, "/v1/jobs/rate", 0);
	rates_show(c, nodes, "bytes_per_s");
	if (!arg_is_set(c, "node") && elsewhere_is_unknown(c->api)) {
		elsewhere_unknown_add(c->api, js_get(c->result, "left_out"));
		result_warn(c, "only this node has the new limit, because it has not read the metastore yet");
	}
	for (uint32_t i = 0; i < nodes->count; i++) {
		char name[NODE_NAME_SIZE];
		const int status = nodes->of[i].status;
		const bool has_failed = status && !nodes->of[i].lacks_records;
		if (nodes->of[i].answer)
			continue;
		why_set(&c->why, OXE_INDOUBT, "node %s %s, and may keep its former limit",
			node_call(c->api->node, &nodes->of[i].id, name),
			has_failed ? "cannot store the limit"
			: status   ? "is still starting"
				   : "is unreachable");
		why_hint(&c->why, "%s",
			 has_failed ? "check for free space in its data directory"
				    : "repeat this when it is back");
		result_warn(c, "%s", c->why.message);
		if (status || !js_length(js_get(c->result, "rates")))
			err = status == 507 ? OXE_NOSPC : OXE_INDOUBT;
	}
	elsewhere_free(nodes);
	return err;
}
