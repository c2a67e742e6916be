/* routes_durable_jobs.c: the part of /v1/jobs that is about durable jobs (control/runner/job.h). */
#include "control/api/routes_backups.h"

#include <stdio.h>

#define PROGRESS_ASK_NS NS_PER_S

struct js *show_durable_job(const struct api *api, const struct job *job)
{
	char node[NODE_NAME_SIZE];
	struct js *o = js_object();
	bool has_reason = job->state == JOB_WAITING || job->state == JOB_FAILED;
	js_set_uuid(o, "id", &job->id);
	js_set_text(o, "kind", job->kind);
	js_set_text(o, "state", job_state_name(job->state));
	js_set_text(o, "subject", job->subject);
	js_set_text(o, "pool", "");
	js_set_u64(o, "done_bytes", job->done_bytes);
	js_set_u64(o, "total_bytes", job->total_bytes);
	js_set_bool(o, "is_cancellable", job->state < JOB_ENDING);
	js_set_uuid(o, "volume_id", &job->volume_id);
	js_set_text(o, "target", *job->target ? job->target : NULL);
	js_set_text(o, "node", node_call(api->node, &job->node_id, node));
	js_set_u64(o, "limit_bytes_per_s", job->limit_bytes_per_s);
	js_set_time(o, "created", job->created_wall_ns);
	js_set_time(o, "ended", job->ended_wall_ns);
	js_set_text(o, "error", job->state == JOB_FAILED ? err_name(job->error) : NULL);
	js_set_text(o, "message", has_reason ? job->why.message : NULL);
	js_set_text(o, "hint", has_reason ? job->why.hint : NULL);
	js_set(o, "spec", js_copy(job->spec));
	js_set(o, "result", job->state == JOB_DONE && job->checkpoint ? js_copy(job->checkpoint) : js_null());
	return o;
}

int result_durable_job(struct call *c, const struct uuid *id, bool created)
{
	struct job job;
	int err = jobs_get(backups_jobs(c->api->backups), id, &job, &c->why);
	if (!err)
		result_created(c, created, show_durable_job(c->api, &job));
	job_clear(&job);
	return err;
}

struct job_order {
	struct uuid id;
	uint64_t created_wall_ns;
};

static int job_order_compare(const void *a_arg, const void *b_arg)
{
	const struct job_order *a = a_arg, *b = b_arg;
	if (a->created_wall_ns != b->created_wall_ns)
		return a->created_wall_ns < b->created_wall_ns ? -1 : 1;
	return memcmp(&a->id, &b->id, sizeof(a->id));
}

void durable_jobs_push(struct call *c, const char *kind, bool with_ended, struct js *list)
{
	struct node *n = c->api->node;
	/* A job can run again under its id, so an end that this node has seen may be that of an earlier run. */
	if (with_ended && node_facts(n) && !(node_meta_is_usable(n) && node_facts_are_current(n)))
		result_warn(c,
			    "this node cannot read the metastore, so jobs may have begun, ended or run again "
			    "since it last could");
	const struct facts *facts = node_facts(n);
	struct job_order *order = mem_alloc((document_count(facts, DOCUMENT_JOB) + 1) * sizeof(*order));
	size_t count = 0;
	document_for_each(d, facts, DOCUMENT_JOB)
	{
		order[count].created_wall_ns = document_u64(d->value, "created_wall_ns");
		count += (with_ended || !document_u64(d->value, "ended_wall_ns")) &&
			 (!kind || strcmp(document_text(d->value, "kind"), kind) == 0) &&
			 uuid_parse(d->name, &order[count].id) == 0;
	}
	qsort(order, count, sizeof(*order), job_order_compare);
	for (size_t i = 0; i < count; i++) { /* by id, since the records may change between turns */
		struct job job;
		struct node_why gone;
		if (jobs_get(backups_jobs(c->api->backups), &order[i].id, &job, &gone) == 0 &&
		    (with_ended || !job_has_ended(&job)))
			js_push(list, show_durable_job(c->api, &job));
		job_clear(&job);
		turn_take(&c->shown, 1);
	}
	free(order);
}

bool is_durable_job(struct call *c, const struct uuid *id)
{
	struct node *n = c->api->node;
	struct node_job other;
	struct node_why why;
	if (!document_find_id(node_facts(n), DOCUMENT_JOB, id) && node_job_get(n, id, &other, &why) != 0)
		node_facts_catch_up(n);
	return document_find_id(node_facts(n), DOCUMENT_JOB, id) != NULL;
}

/* The node that runs it has fresher progress than the record. NULL: it did not answer at once. */
static struct js *runner_ask(struct call *c, const struct job *job)
{
	char target[64], id[UUID_TEXT_LEN + 1];
	struct js *answer = NULL;
	struct node_why why;
	if (job->state != JOB_RUNNING || c->request->is_passed_on ||
	    uuid_equal(&job->node_id, node_id(c->api->node)) || !node_is_alive(c->api->node, &job->node_id))
		return NULL;
	snprintf(target, sizeof(target), "/v1/jobs/%s", uuid_format(&job->id, id));
	/* That it has ended is left to this node's own records, so that the caller's next request agrees. */
	if (elsewhere_send(c->api, &job->node_id, "GET", target, NULL, PROGRESS_ASK_NS, &answer, &why) ==
		    200 &&
	    js_is_object(answer) && js_is_null(js_get(answer, "ended")))
		return answer;
	js_free(answer);
	return NULL;
}

int durable_job_show(struct call *c, const struct uuid *id)
{
	struct node *n = c->api->node;
	struct job job;
	/* A job can run again under its id. The end of the earlier run, on a node that lags, must not pass for the end of that one. */
	static const char doubt[] =
		"this node cannot read the metastore, so it cannot confirm that the job has ended";
	const struct document *d = document_find_id(node_facts(n), DOCUMENT_JOB, id);
	const bool is_in_doubt = d && document_u64(d->value, "ended_wall_ns") && !node_facts_are_current(n);
	if (is_in_doubt && arg_number(c, "wait", 0)) {
		why_set(&c->why, OXE_NOTREADY, "%s", doubt);
		why_hint(&c->why, "ask another node, or see 'oxbow status'");
		return OXE_NOTREADY;
	}
	int err = jobs_wait(backups_jobs(c->api->backups), id, arg_deadline_ns(c), &job, &c->why);
	if (!err && !(c->result = runner_ask(c, &job)))
		c->result = show_durable_job(c->api, &job);
	if (!err && is_in_doubt)
		result_warn(c, "%s", doubt);
	job_clear(&job);
	return err;
}
