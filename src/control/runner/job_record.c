/* job_record.c: a job's record, and what users do with it on any node. See job.h. */
#include "control/runner/job_impl.h"

#include <stdio.h>

#define EDIT_TRIES	 8u
#define REGISTER_WAIT_NS (5 * NS_PER_S)

static const char *const state_names[] = {"queued", "running", "waiting",  "ending",
					  "done",   "failed",  "cancelled"};

const char *job_state_name(enum job_state state)
{
	return state_names[state];
}

const char *job_kind_words(const char *kind, char out[JOB_WORDS_SIZE])
{
	const char *noun = strcmp(kind, "verify") == 0	  ? "verification"
			   : strcmp(kind, "demote") == 0  ? "demotion"
			   : strcmp(kind, "collect") == 0 ? "garbage collection"
							  : kind;
	snprintf(out, JOB_WORDS_SIZE, "%.*s%s", JOB_KIND_SIZE - 1, noun,
		 strcmp(kind, "standby") == 0 ? "" : " of");
	return out;
}

bool job_error_is_temporary(int err)
{
	return err == OXE_NOTREADY || err == OXE_TIMEOUT || err == OXE_CLOSED || err == OXE_INDOUBT ||
	       err == OXE_FENCED || err == OXE_SHUTDOWN || err == OXE_FAILED || err == OXE_NOKEY;
}

void job_clear(struct job *job)
{
	js_free(job->spec);
	js_free(job->checkpoint);
	*job = (struct job){0};
}

struct incarnation job_volume(const struct job *job)
{
	return incarnation_of_ms(job->volume_id, document_u64(job->spec, "volume_created_ms"));
}

struct incarnation job_document_volume(const struct document *job)
{
	return incarnation_of_ms(document_uuid(job->value, "volume"),
				 document_u64(js_get(job->value, "spec"), "volume_created_ms"));
}

const struct job_kind *jobs_kind_find(const struct jobs *js, const char *name)
{
	for (size_t i = 0; i < js->kind_count; i++)
		if (strcmp(js->kinds[i].name, name) == 0)
			return &js->kinds[i];
	return NULL;
}

/* ---- the record ---- */

struct js *job_encode(const struct job *job)
{
	struct js *o = js_object();
	js_set_text(o, "kind", job->kind);
	js_set_uuid(o, "volume", &job->volume_id);
	js_set_text(o, "subject", job->subject);
	js_set_text(o, "target", job->target);
	js_set_u64(o, "limit_bytes_per_s", job->limit_bytes_per_s);
	js_set(o, "spec", job->spec ? js_copy(job->spec) : js_object());
	if (job->checkpoint)
		js_set(o, "checkpoint", js_copy(job->checkpoint));
	js_set_text(o, "state", job_state_name(job->state));
	js_set_u64(o, "done_bytes", job->done_bytes);
	js_set_u64(o, "total_bytes", job->total_bytes);
	js_set_u64(o, "created_wall_ns", job->created_wall_ns);
	js_set_u64(o, "ended_wall_ns", job->ended_wall_ns);
	js_set_uuid(o, "node", &job->node_id);
	js_set_uuid(o, "claim", &job->claim);
	js_set_bool(o, "is_cancel_requested", job->is_cancel_requested);
	if (job->error)
		js_set_text(o, "error", err_name(job->error));
	if (*job->why.message) {
		js_set_text(o, "message", job->why.message);
		js_set_text(o, "hint", job->why.hint);
		if (job->why.reason)
			js_set_text(o, "reason", job->why.reason);
	}
	return o;
}

enum job_state job_document_state(const struct document *d)
{
	const char *name = document_text(d->value, "state");
	for (enum job_state state = JOB_QUEUED; state <= JOB_CANCELLED; state++)
		if (strcmp(name, state_names[state]) == 0)
			return state;
	return JOB_DONE;
}

static int error_named(const char *name)
{
	for (int err = OX_ERR_BASE + 1; err < OX_ERR_END; err++)
		if (strcmp(name, err_name(err)) == 0)
			return err;
	return *name ? OXE_SYS : 0;
}

bool job_decode(const struct document *d, struct job *out)
{
	const struct js *o = d->value, *spec = js_get(o, "spec"), *checkpoint = js_get(o, "checkpoint");
	struct uuid id;
	enum job_state state = job_document_state(d);
	*out = (struct job){0};
	if (uuid_parse(d->name, &id) != 0 || !js_is_object(spec) ||
	    strcmp(document_text(o, "state"), state_names[state]) != 0)
		return false;
	*out = (struct job){.id = id,
			    .volume_id = document_uuid(o, "volume"),
			    .limit_bytes_per_s = document_u64(o, "limit_bytes_per_s"),
			    .spec = js_copy(spec),
			    .checkpoint = js_is_object(checkpoint) ? js_copy(checkpoint) : NULL,
			    .state = state,
			    .done_bytes = document_u64(o, "done_bytes"),
			    .total_bytes = document_u64(o, "total_bytes"),
			    .created_wall_ns = document_u64(o, "created_wall_ns"),
			    .ended_wall_ns = document_u64(o, "ended_wall_ns"),
			    .revision = d->revision,
			    .node_id = document_uuid(o, "node"),
			    .claim = document_uuid(o, "claim"),
			    .is_cancel_requested = js_true(js_get(o, "is_cancel_requested")),
			    .error = error_named(document_text(o, "error"))};
	snprintf(out->kind, sizeof(out->kind), "%s", document_text(o, "kind"));
	snprintf(out->subject, sizeof(out->subject), "%s", document_text(o, "subject"));
	snprintf(out->target, sizeof(out->target), "%s", document_text(o, "target"));
	snprintf(out->why.message, sizeof(out->why.message), "%s", document_text(o, "message"));
	snprintf(out->why.hint, sizeof(out->why.hint), "%s", document_text(o, "hint"));
	/* A reason must outlive the record, and only this one decides anything later. */
	out->why.reason = document_is(o, "reason", "VolumeUnreadable") ? "VolumeUnreadable" : nullptr;
	return true;
}

int job_store(struct node *n, const struct job *job, struct node_why *why)
{
	char name[UUID_TEXT_LEN + 1];
	return document_put(n, DOCUMENT_JOB, uuid_format(&job->id, name), job_encode(job), job->revision,
			    why);
}

static int job_load(struct jobs *js, const struct uuid *id, struct job *out, struct node_why *why)
{
	char text[UUID_TEXT_LEN + 1];
	const struct document *d = document_find_id(node_facts(js->node), DOCUMENT_JOB, id);
	if (d && job_decode(d, out))
		return 0;
	*out = (struct job){0};
	if (!node_facts(js->node))
		return node_meta_away(js->node, why);
	if (!node_meta_answers(js->node)) /* a table that cannot be brought up to date proves nothing */
		return node_meta_away(js->node, why);
	why_set(why, OXE_NOENT, "job %s not found", uuid_format(id, text));
	why_hint(why, "'oxbow job list' shows the running jobs");
	return OXE_NOENT;
}

/* ---- looking ---- */

/* Adds what the record cannot say: the latest progress, or that no node is working on the job. */
static void job_freshen(struct jobs *js, struct job *job)
{
	char node[NODE_NAME_SIZE];
	bool is_volume_gone;
	if (job_has_ended(job))
		return;
	const struct job_run *run = jobs_run_find(js, &job->id);
	if (run && run->is_claimed && run->job.state < JOB_DONE) {
		job->state = run->job.state;
		job->done_bytes = run->job.done_bytes;
		job->total_bytes = run->job.total_bytes;
		job->why = run->job.why;
		return;
	}
	struct uuid place = job_place(js->node, job, &is_volume_gone);
	if (run && !node_meta_is_usable(js->node)) {
		node_meta_away(js->node, &job->why);
	} else if (!uuid_is_nil(&place) && !node_is_alive(js->node, &place)) {
		why_set(&job->why, OXE_NOTREADY, "node %s, which has the volume, is offline",
			node_call(js->node, &place, node));
		why_hint(&job->why, "see 'oxbow node list'");
	} else {
		return;
	}
	if (job->state != JOB_ENDING)
		job->state = JOB_WAITING;
}

int jobs_get(struct jobs *js, const struct uuid *id, struct job *out, struct node_why *why)
{
	int err = job_load(js, id, out, why);
	if (!err)
		job_freshen(js, out);
	return err;
}

int jobs_wait(struct jobs *js, const struct uuid *id, uint64_t deadline_ns, struct job *out,
	      struct node_why *why)
{
	struct node *n = js->node;
	const struct document *d;
	while ((d = document_find_id(node_facts(n), DOCUMENT_JOB, id)) && job_document_state(d) < JOB_DONE &&
	       rt_now_ns(node_rt(n)) < deadline_ns && !node_is_stopping(n))
		node_facts_wait(n, node_facts_revision(n), deadline_ns);
	return jobs_get(js, id, out, why);
}

void jobs_walk(struct jobs *js, bool (*fn)(void *ctx, const struct job *job), void *ctx)
{
	document_for_each(d, node_facts(js->node), DOCUMENT_JOB)
	{
		struct job job;
		if (!job_decode(d, &job))
			continue;
		job_freshen(js, &job);
		bool goes_on = fn(ctx, &job);
		job_clear(&job);
		if (!goes_on)
			return;
	}
}

bool jobs_of_volume(struct jobs *js, const struct uuid *volume_id, const char *kind, struct job *out)
{
	char volume[UUID_TEXT_LEN + 1];
	const struct document *active = NULL, *ended = NULL;
	uuid_format(volume_id, volume);
	document_for_each(d, node_facts(js->node), DOCUMENT_JOB)
	{
		if (strcmp(document_text(d->value, "volume"), volume) != 0 ||
		    (kind && strcmp(document_text(d->value, "kind"), kind) != 0) ||
		    job_volume_was_replaced(js->node, job_document_volume(d)))
			continue;
		uint64_t created_ns = document_u64(d->value, "created_wall_ns");
		if (job_document_state(d) < JOB_DONE) {
			if (!active || created_ns < document_u64(active->value, "created_wall_ns"))
				active = d;
		} else if (!ended ||
			   d->revision > ended->revision) { /* the last to end, whatever the clocks say */
			ended = d;
		}
	}
	*out = (struct job){0};
	if (!(active || ended) || !job_decode(active ? active : ended, out))
		return false;
	job_freshen(js, out);
	return true;
}

bool job_is_resumable(struct node *n, const struct document *job)
{
	const struct js *spec = js_get(job->value, "spec");
	/* A restore with a safety snapshot is undone instead. */
	if (job_document_state(job) <= JOB_DONE || !js_get(spec, "source_volume_id") ||
	    *document_text(spec, "safety_snapshot") || job_volume_is_gone(n, job_document_volume(job)))
		return false;
	document_for_each(d, node_facts(n), DOCUMENT_JOB)
	{
		/* A backup shows that the volume is complete only if it succeeds. */
		const bool takes_over = strcmp(document_text(d->value, "kind"), "backup") != 0 ||
					job_document_state(d) == JOB_DONE;
		if (takes_over &&
		    strcmp(document_text(d->value, "volume"), document_text(job->value, "volume")) == 0 &&
		    document_u64(d->value, "created_wall_ns") > document_u64(job->value, "created_wall_ns"))
			return false;
	}
	return true;
}

/* ---- changing ---- */

static int metastore_behind(struct node_why *why)
{
	why_set(why, OXE_NOTREADY, "this node has not yet seen the latest change to the job");
	why_hint(why, "try again; see 'oxbow cluster status'");
	return OXE_NOTREADY;
}

int job_request_check(const struct job *earlier, const struct job *like, const struct request_match *asked,
		      struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	const struct request_digest made = request_digest_get(earlier->spec);
	struct request_match r = *asked;
	/* Nothing updates a job, so no other request than its own is true of it. */
	r.differs[REQUEST_IDENTITY] = request_digest_is_known(&made) ||
				      (*like->subject && strcmp(like->subject, earlier->subject) != 0);
	if (strcmp(like->kind, earlier->kind) == 0 &&
	    (!*like->target || strcmp(like->target, earlier->target) == 0) && request_is_repeat(&r, &made))
		return 0;
	why_set(why, OXE_EXISTS, "id %s already belongs to another job: %.30s %.140s%s",
		uuid_format(&earlier->id, id), earlier->kind, earlier->subject,
		r.differs[REQUEST_VOLUME]   ? ", of another volume"
		: r.differs[REQUEST_SOURCE] ? ", from another backup or snapshot"
					    : "");
	why_hint(why, "use a new id");
	return OXE_EXISTS;
}

static int rival_check(const struct job *job, const struct document *d, struct node_why *why)
{
	const struct request_digest digest = request_digest_get(job->spec);
	struct request_match asked = REQUEST_EMPTY;
	struct job earlier;
	if (request_digest_is_known(&digest))
		asked.digest = digest;
	asked.differs[REQUEST_VOLUME] = incarnation_differs(job_document_volume(d), job_volume(job));
	if (!job_decode(d, &earlier))
		earlier.id = job->id;
	const int err = job_request_check(&earlier, job, &asked, why);
	job_clear(&earlier);
	return err;
}

static int room_check(struct node *n, struct node_why *why)
{
	size_t active = 0;
	if (document_count(node_facts(n), DOCUMENT_JOB) < JOBS_ACTIVE_MAX)
		return 0;
	document_for_each(d, node_facts(n), DOCUMENT_JOB) active += job_document_state(d) < JOB_DONE;
	if (active < JOBS_ACTIVE_MAX)
		return 0;
	why_set(why, OXE_NOSPC, "the cluster has %zu unfinished jobs, which is the limit", active);
	why_hint(why, "see what they wait for with 'oxbow job list'");
	return OXE_NOSPC;
}

static int first_store(struct jobs *js, const struct job *job, bool *created, struct node_why *why)
{
	struct node *n = js->node;
	char name[UUID_TEXT_LEN + 1], key[FACT_KEY_SIZE];
	const struct document *d = document_find_id(node_facts(n), DOCUMENT_JOB, &job->id);
	if (d)
		return rival_check(job, d, why);

	struct job first = {.id = job->id,
			    .volume_id = job->volume_id,
			    .limit_bytes_per_s = job->limit_bytes_per_s,
			    .spec = job->spec,
			    .total_bytes = job->total_bytes,
			    .created_wall_ns = rt_wall_ns(node_rt(n)),
			    .node_id = *node_id(n),
			    .claim = rt_random_uuid(node_rt(n))}; /* tells this write from any other */
	memcpy(first.kind, job->kind, sizeof(first.kind));
	memcpy(first.subject, job->subject, sizeof(first.subject));
	memcpy(first.target, job->target, sizeof(first.target));
	int err = room_check(n, why);
	if (err)
		return err;

	document_key(key, DOCUMENT_JOB, uuid_format(&job->id, name));
	err = node_meta_put(n, key, document_encode(job_encode(&first)), 0, "a job", why);
	if (err == OXE_DIFFERS)
		node_facts_catch_up(n);
	if (err == OXE_DIFFERS && (d = document_find_id(node_facts(n), DOCUMENT_JOB, &job->id)))
		return rival_check(job, d, why);
	if (err == OXE_DIFFERS)
		return metastore_behind(why);
	if (!err && !document_find_id(node_facts(n), DOCUMENT_JOB, &job->id)) {
		why_set(why, OXE_INDOUBT,
			"the job is stored, but this node has lost contact with the metastore");
		why_hint(why, "see 'oxbow job list' on another node");
		return OXE_INDOUBT;
	}
	*created = !err;
	jobs_reconsider(js, &job->id);
	return err;
}

/* The others take a node without a record for one that was forgotten, and end its jobs. */
static int registration_await(struct node *n, struct node_why *why)
{
	const uint64_t deadline_ns = rt_now_ns(node_rt(n)) + REGISTER_WAIT_NS;
	while (node_facts(n) && !facts_node(node_facts(n), node_id(n))) {
		if (rt_now_ns(node_rt(n)) >= deadline_ns || node_is_stopping(n)) {
			why_set(why, OXE_NOTREADY, "this node is not yet registered in the metastore");
			why_hint(why, "try again; see 'oxbow cluster status'");
			return OXE_NOTREADY;
		}
		node_facts_wait(n, node_facts_revision(n), deadline_ns);
	}
	return node_facts(n) ? 0 : node_meta_away(n, why);
}

int jobs_submit(struct jobs *js, const struct job *job, bool *created, struct node_why *why)
{
	*created = false;
	int err = registration_await(js->node, why);
	if (err)
		return err;
	struct job dated = *job;
	const struct incarnation volume = job_volume_find(js->node, &job->volume_id);
	dated.spec = job->spec ? js_copy(job->spec) : js_object();
	if (volume.created_wall_ns)
		js_set_u64(dated.spec, "volume_created_ms", incarnation_ms(volume));
	err = first_store(js, &dated, created, why);
	js_free(dated.spec);
	return err;
}

struct edit {
	bool cancels;
	const uint64_t *limit_bytes_per_s;
	const char *member;
	struct js *value;
	bool (*is_possible)(const struct job *job);
};

static int edit_try(struct jobs *js, struct job *job, const struct edit *edit, struct node_why *why)
{
	if (edit->cancels && job->error == OXE_CANCELLED)
		return 0;
	if (job->state >= JOB_ENDING) {
		why_set(why, OXE_BUSY, "the %s %s has already %s",
			job_kind_words(job->kind, (char[JOB_WORDS_SIZE]){0}), job->subject,
			job->error == OXE_CANCELLED ? "been cancelled"
			: job->error		    ? "failed"
						    : "completed");
		why_hint(why, "'oxbow job list' shows the running jobs");
		return OXE_BUSY;
	}
	if (edit->is_possible && !edit->is_possible(job))
		return why_set(why, OXE_BUSY, "the %s %s is too far along for that change",
			       job_kind_words(job->kind, (char[JOB_WORDS_SIZE]){}), job->subject);
	job->is_cancel_requested |= edit->cancels;
	if (edit->limit_bytes_per_s)
		job->limit_bytes_per_s = *edit->limit_bytes_per_s;
	if (edit->member)
		js_set_also(job->spec, edit->member, edit->value);
	return job_store(js->node, job, why);
}

static int job_edit(struct jobs *js, const struct uuid *id, const struct edit *edit, struct node_why *why)
{
	int err = OXE_DIFFERS;
	node_facts_catch_up(js->node);
	for (unsigned i = 0; err == OXE_DIFFERS && i < EDIT_TRIES; i++) {
		struct job job;
		err = job_load(js, id, &job, why);
		if (!err)
			err = edit_try(js, &job, edit, why);
		job_clear(&job);
	}
	jobs_reconsider(js, id);
	return err == OXE_DIFFERS ? metastore_behind(why) : err;
}

int jobs_cancel(struct jobs *js, const struct uuid *id, struct node_why *why)
{
	return job_edit(js, id, &(struct edit){.cancels = true}, why);
}

int jobs_throttle(struct jobs *js, const struct uuid *id, uint64_t bytes_per_s, struct node_why *why)
{
	return job_edit(js, id, &(struct edit){.limit_bytes_per_s = &bytes_per_s}, why);
}

int jobs_spec_set(struct jobs *js, const struct uuid *id, const char *member, struct js *value,
		  struct node_why *why)
{
	return jobs_spec_set_if(js, id, nullptr, member, value, why);
}

int jobs_spec_set_if(struct jobs *js, const struct uuid *id, bool (*is_possible)(const struct job *job),
		     const char *member, struct js *value, struct node_why *why)
{
	int err = job_edit(js, id, &(struct edit){.member = member, .value = value, is_possible}, why);
	js_free(value);
	return err;
}
