/* scrub_job.c: scrubs as entries of the job list. */
#include "control/scrub/scrub_impl.h"

#include "base/uuid_derive.h"
#include "control/context/node_impl.h"

#include <stdio.h>

/* False: `fn` wants no more. */
static bool job_tell(struct node *n, const struct uuid *volume_id, uint64_t done_bytes, uint64_t total_bytes,
		     bool is_cancellable, bool is_by_hand, bool (*fn)(void *ctx, const struct node_job *j),
		     void *ctx)
{
	char text[UUID_TEXT_LEN + 1];
	struct volume_ref ref;
	struct node_why why;
	if (volume_resolve(n, uuid_format(volume_id, text), &ref, &why) != 0)
		return true;
	/* The id is the same after a restart and on every node, and differs from others that are derived from the volume's. */
	struct uuid seed = *volume_id;
	seed.b[0] ^= 's';
	struct node_job job = {.id = uuid_derive(&seed),
			       .kind = "scrub",
			       .done_bytes = done_bytes,
			       .total_bytes = total_bytes,
			       .is_cancellable = is_cancellable,
			       .is_automatic = !is_by_hand,
			       .volume_id = *volume_id};
	snprintf(job.subject, sizeof(job.subject), "%s", ref.name);
	if (!ref.ops->is_cluster_wide)
		memcpy(job.pool_name, ref.local.p->name, sizeof(job.pool_name));
	return fn(ctx, &job);
}

static bool is_verifying(const struct replicated *v)
{
	return v && v->mirror && verify_state(v) == VERIFY_SCRUBBING;
}

void scrub_job_walk(const struct scrubs *ss, bool (*fn)(void *ctx, const struct node_job *j), void *ctx)
{
	struct node *n = ss->node;
	const struct scrub_run *run;
	const struct replicated *v;
	list_for_each (run, &ss->runs, link)
		if (!job_tell(n, &run->volume_id, run->progress.done_bytes, run->progress.total_bytes, true,
			      run->progress.is_by_hand, fn, ctx))
			return;
	/* A replica's removal waits for these, and would start them again. */
	replicated_for_each (v, n) {
		struct mirror_scrub_status s;
		if (!is_verifying(v) || scrub_run_find(ss, &v->id))
			continue;
		mirror_scrub_status(v->mirror, &s);
		if (!job_tell(n, &v->id, s.done_bytes, s.todo_bytes, false, false, fn, ctx))
			return;
	}
	document_for_each(d, node_facts(n), DOCUMENT_SCRUB)
	{
		const struct js *stored = js_get(d->value, "run");
		struct scrub_subject subject;
		struct uuid id;
		if (js_is_object(stored) && uuid_parse(d->name, &id) == 0 && !scrub_run_find(ss, &id) &&
		    !is_verifying(replicated_find(n, &id)) && scrub_subject_here(n, &id, &subject) &&
		    !job_tell(n, &id, document_u64(stored, "done_bytes"), document_u64(stored, "total_bytes"),
			      true, js_true(js_get(stored, "is_by_hand")), fn, ctx))
			return;
	}
}

static bool job_match(void *ctx, const struct node_job *job)
{
	struct node_job *wanted = ctx;
	if (uuid_equal(&job->id, &wanted->id))
		*wanted = *job;
	return !wanted->kind;
}

bool scrub_job_get(const struct scrubs *ss, const struct uuid *id, struct node_job *out)
{
	*out = (struct node_job){.id = *id};
	scrub_job_walk(ss, job_match, out);
	return out->kind != NULL;
}

const char *scrub_job_end(const struct scrubs *ss, const struct node_job *job)
{
	struct scrub_record r;
	if (!job_volume_exists(ss->node, &job->volume_id))
		return "cancelled";
	scrub_record_load(ss->node, &job->volume_id, &r);
	return r.progress.is_running		       ? "running"
	       : r.cancelled_ms && job->is_cancellable ? "cancelled"
						       : "done";
}
