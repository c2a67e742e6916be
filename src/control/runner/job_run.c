/* job_run.c: which node runs a job, and the job's life on that node. See job.h. */
#include "control/runner/job_impl.h"

#include "base/log.h"

#include <stdio.h>

#define TICK_NS		 NS_PER_S
#define REST_NS		 (10 * NS_PER_MS)  /* after a look at all records, */
#define REST_PER_JOB_NS	 (100 * NS_PER_US) /* so that looking takes about 1 % of the reactor */
#define PROGRESS_SAVE_NS (5 * NS_PER_S)
#define RETRY_MIN_NS	 (250 * NS_PER_MS)
#define RETRY_MAX_NS	 (30 * NS_PER_S)
#define SAVE_RETRY_NS	 (2 * NS_PER_S)
#define SAVERS_MAX	 16u
#define SAVE_TRIES	 8u
#define ENDED_KEEP_NS	 (24 * 3600 * NS_PER_S)
#define ENDED_LATE_NS	 (3600 * NS_PER_S)
#define ENDED_GRACE_NS	 (60 * NS_PER_S) /* so that whoever follows a job sees how it ended */

struct jobs *job_service_new(struct node *n)
{
	struct jobs *js = mem_zalloc(sizeof(*js));
	js->node = n;
	js->turns_max = JOBS_RUNNING_MAX;
	list_init(&js->runs);
	return js;
}

void jobs_kind_add(struct jobs *js, const struct job_kind *kind)
{
	assert(!js->is_started && js->kind_count < JOB_KINDS_MAX && strlen(kind->name) < JOB_KIND_SIZE);
	js->kinds[js->kind_count++] = *kind;
}

void job_service_free(struct jobs *js)
{
	assert(list_empty(&js->runs));
	htab_free(&js->runs_by_id);
	free(js);
}

struct job_run *jobs_run_find(const struct jobs *js, const struct uuid *id)
{
	for (struct hnode *h = htab_first(&js->runs_by_id, uuid_hash(id)); h; h = htab_next(h)) {
		struct job_run *run = container_of(h, struct job_run, by_id);
		if (uuid_equal(&run->job.id, id))
			return run;
	}
	return NULL;
}

/* ---- where a job belongs ---- */

struct uuid job_place_of(struct node *n, struct incarnation volume, const struct uuid *last_node_id,
			 bool *is_volume_gone)
{
	const struct uuid *volume_id = &volume.id;
	const struct facts *facts = node_facts(n);
	const struct fact_volume *replicated = facts_volume(facts, volume_id);
	*is_volume_gone = replicated && (replicated->state == FACT_DELETING ||
					 incarnation_differs(INCARNATION_OF(replicated), volume));
	if (replicated)
		return replicated->home_id;

	if (!uuid_is_nil(volume_id)) {
		char text[UUID_TEXT_LEN + 1];
		struct volume_ref v;
		struct node_why why;
		const struct fact_pool *pool;
		bool ran_here = uuid_equal(last_node_id, node_id(n));
		int err = volume_resolve(n, uuid_format(volume_id, text), &v, &why);
		if (!err && incarnation_differs(INCARNATION_OF(&v.local.volume), volume))
			err = OXE_NOENT;
		if (!err || (ran_here && err != OXE_NOENT)) /* its pool may not be open yet */
			return *node_id(n);
		list_for_each (pool, &facts->pools, link) {
			const struct fact_local *local = facts_local(facts, &pool->id, volume_id);
			if (local &&
			    !incarnation_differs(incarnation_of(volume.id, local->created_wall_ns), volume) &&
			    facts_node(facts, &pool->node_id) && !uuid_equal(&pool->node_id, node_id(n)))
				return pool->node_id;
		}
		/* Only the node that had a local volume can tell that it is gone. */
		*is_volume_gone = ran_here || !facts_node(facts, last_node_id);
		if (!*is_volume_gone)
			return *last_node_id;
	}
	return node_is_alive(n, last_node_id) ? *last_node_id : facts->leader_id;
}

struct uuid job_place(struct node *n, const struct job *job, bool *is_volume_gone)
{
	return job_place_of(n, job_volume(job), &job->node_id, is_volume_gone);
}

/* ---- what a kind calls ---- */

const struct job *job_of(const struct job_run *run)
{
	return &run->job;
}

static bool is_lost(const struct job_run *run)
{
	return run->stop == OXE_FENCED || run->stop == OXE_SHUTDOWN;
}

static void run_stop(struct job_run *run, int err)
{
	bool is_first = !run->stop;
	if (is_first || err == OXE_FENCED || err == OXE_SHUTDOWN)
		run->stop = err;
	if (is_first && run->on_stop)
		run->on_stop(run->on_stop_ctx);
	waitq_wake_all(&run->changed);
}

int job_check(struct job_run *run, struct node_why *why)
{
	if (!run->stop && node_is_stopping(run->jobs->node))
		run_stop(run, OXE_SHUTDOWN);
	if (!run->stop)
		return 0;
	why_set(why, run->stop, "%s",
		run->stop == OXE_CANCELLED ? "cancelled on request"
		: run->stop == OXE_NOENT   ? "the volume was deleted"
		: run->stop == OXE_FENCED  ? "another node has taken over the job"
					   : "the node is stopping");
	why->hint[0] = '\0';
	return run->stop;
}

void job_on_stop(struct job_run *run, void (*fn)(void *ctx), void *ctx)
{
	run->on_stop = fn;
	run->on_stop_ctx = ctx;
	if (fn && run->stop)
		fn(ctx);
}

int job_sleep(struct job_run *run, uint64_t ns, struct node_why *why)
{
	uint64_t deadline_ns = rt_now_ns(node_rt(run->jobs->node)) + ns, edits = run->edits;
	while (!run->stop && run->edits == edits && waitq_wait_until(&run->changed, deadline_ns))
		continue;
	return job_check(run, why);
}

void job_state_set(struct job_run *run, enum job_state state)
{
	if (run->job.state == state || run->job.state >= JOB_ENDING)
		return;
	if (run->job.state == JOB_WAITING && strcmp(run->jobs->troubled_target, run->job.target) == 0)
		run->jobs->troubled_target[0] = '\0';
	run->job.state = state;
	run->job.why = (struct node_why){0};
	run->is_dirty = true;
	run->save_due_ns = 0;
}

void job_progress(struct job_run *run, uint64_t done_bytes, uint64_t total_bytes)
{
	run->is_dirty |= done_bytes != run->job.done_bytes || total_bytes != run->job.total_bytes;
	run->job.done_bytes = done_bytes;
	run->job.total_bytes = total_bytes;
	job_state_set(run, JOB_RUNNING);
}

/* ---- following and saving the record ---- */

/* Takes over what users may change, and stops the work if it must. `d` NULL: the record is gone. */
static void run_follow(struct job_run *run, const struct document *d)
{
	struct node *n = run->jobs->node;
	struct job stored;
	bool is_volume_gone;
	if (d && d->revision != run->job.revision && job_decode(d, &stored)) {
		if (run->is_claimed && !uuid_equal(&stored.claim, &run->claim))
			run_stop(run, OXE_FENCED);
		if (!js_equal(stored.spec, run->job.spec) ||
		    stored.limit_bytes_per_s != run->job.limit_bytes_per_s) {
			js_free(run->job.spec);
			run->job.spec = js_copy(stored.spec);
			run->job.limit_bytes_per_s = stored.limit_bytes_per_s;
			run->edits++;
			waitq_wake_all(&run->changed);
		}
		run->job.is_cancel_requested = stored.is_cancel_requested;
		run->job.revision = stored.revision;
		job_clear(&stored);
	}
	if (!d || d->revision != run->job.revision) {
		run_stop(run, OXE_FENCED);
		return;
	}
	struct uuid place = job_place(n, &run->job, &is_volume_gone);
	if (!uuid_equal(&place, node_id(n)))
		run_stop(run, OXE_FENCED);
	else if (run->job.state < JOB_ENDING && (run->job.is_cancel_requested || is_volume_gone))
		run_stop(run, run->job.is_cancel_requested ? OXE_CANCELLED : OXE_NOENT);
}

static const struct document *run_document(const struct job_run *run)
{
	return document_find_id(node_facts(run->jobs->node), DOCUMENT_JOB, &run->job.id);
}

static int run_save(struct job_run *run, struct node_why *why)
{
	struct node *n = run->jobs->node;
	int err = OXE_DIFFERS;
	fmutex_lock(&run->saving);
	for (unsigned i = 0; err == OXE_DIFFERS && i < SAVE_TRIES; i++) {
		if (node_facts(n))
			run_follow(run, run_document(run));
		run->is_dirty = false;
		err = is_lost(run) ? job_check(run, why) : job_store(n, &run->job, why);
	}
	run->is_dirty |= err != 0;
	run->save_due_ns = rt_now_ns(node_rt(n)) + PROGRESS_SAVE_NS;
	fmutex_unlock(&run->saving);
	return err == OXE_DIFFERS || err == OXE_NOSPC ? OXE_NOTREADY : err;
}

void job_result(struct job_run *run, struct js *result)
{
	char *text = js_print(result, false);
	assert(js_is_object(result) && strlen(text) <= JOB_CHECKPOINT_MAX_BYTES);
	free(text);
	js_free(run->job.checkpoint);
	run->job.checkpoint = result;
	run->is_checkpoint_unsaved = true;
}

int job_checkpoint_confirm(struct job_run *run, struct node_why *why)
{
	int err = run->is_checkpoint_unsaved ? run_save(run, why) : 0;
	run->is_checkpoint_unsaved = err != 0;
	return err;
}

int job_checkpoint(struct job_run *run, struct js *checkpoint, struct node_why *why)
{
	job_result(run, checkpoint);
	job_state_set(run, JOB_RUNNING);
	return job_checkpoint_confirm(run, why);
}

static bool is_save_due(const struct job_run *run)
{
	return run->is_claimed && run->is_dirty && run->job.state < JOB_ENDING &&
	       rt_now_ns(node_rt(run->jobs->node)) >= run->save_due_ns;
}

static void progress_save(struct duty *duty, const struct uuid *id)
{
	struct job_run *run = jobs_run_find(duty->ctx, id);
	struct node_why why;
	if (!run || !is_save_due(run))
		return;
	group_add(&run->savers, 1);
	(void)run_save(run, &why); /* it stays dirty, and is tried again */
	group_done(&run->savers);
}

/* Waits before another try. Only losing the job ends it early. */
static void run_back_off(struct job_run *run, uint64_t max_ns, uint32_t failures)
{
	struct rt *rt = node_rt(run->jobs->node);
	uint64_t deadline_ns = rt_now_ns(rt) + rt_backoff_ns(rt, RETRY_MIN_NS, max_ns, failures);
	if (node_is_stopping(run->jobs->node))
		run_stop(run, OXE_SHUTDOWN);
	while (!is_lost(run) && waitq_wait_until(&run->changed, deadline_ns))
		continue;
}

/* False: the job is no longer this node's. */
static bool run_save_until_done(struct job_run *run)
{
	struct node_why why;
	for (uint32_t failures = 0; run_save(run, &why) != 0; failures++) {
		run_back_off(run, SAVE_RETRY_NS, failures);
		if (is_lost(run))
			return false;
	}
	return true;
}

/* ---- a job's life on this node ---- */

static void run_log(const struct job_run *run, enum log_level level, const char *what, const char *verb)
{
	const struct job *job = &run->job;
	char event[JOB_KIND_SIZE + 16], message[700];
	snprintf(event, sizeof(event), "%s.%s", job->kind, what);
	snprintf(message, sizeof(message), "%s %s %s%s%s",
		 job_kind_words(job->kind, (char[JOB_WORDS_SIZE]){0}), job->subject, verb,
		 level > LOG_LEVEL_INFO ? ": " : "", level > LOG_LEVEL_INFO ? job->why.message : "");
	struct log_field fields[5] = {F_UUID("job", &job->id)};
	size_t count = 1;
	if (!uuid_is_nil(&job->volume_id))
		fields[count++] = F_UUID("volume", &job->volume_id);
	if (*job->target)
		fields[count++] = F_STR("target", job->target);
	if (job->done_bytes)
		fields[count++] = F_U64("done_bytes", job->done_bytes);
	if (level > LOG_LEVEL_INFO && *job->why.hint)
		fields[count++] = F_STR("hint", job->why.hint);
	log_emit(level, event, message, fields, count);
}

/* Another node may have worked on the job until the claim is stored, so each try starts from the record. False: it is not ours to run. */
static bool run_claim(struct job_run *run)
{
	struct node *n = run->jobs->node;
	for (uint32_t failures = 0; !is_lost(run); failures++) {
		const struct document *d = run_document(run);
		struct node_why why;
		struct job job;
		if (!d || job_document_state(d) >= JOB_DONE || !job_decode(d, &job))
			return false;
		job_clear(&run->job);
		run->job = job;
		run_follow(run, d);
		if (is_lost(run))
			return false;
		bool is_new = job.state == JOB_QUEUED && !job.checkpoint;
		run->job.node_id = *node_id(n);
		run->job.claim = run->claim;
		job_state_set(run, JOB_RUNNING);
		int err = job_store(n, &run->job, &why);
		if (!err) {
			run->is_claimed = true;
			run->job.revision = 0; /* so that run_follow checks the claim */
			run->is_dirty = false;
			if (job.state != JOB_ENDING)
				run_log(run, LOG_LEVEL_INFO, is_new ? "started" : "resumed",
					is_new ? "started" : "resumed");
			return true;
		}
		run_back_off(run, SAVE_RETRY_NS, failures);
	}
	return false;
}

static void run_wait_note(struct job_run *run, const struct node_why *why, bool is_first)
{
	bool was_waiting = run->job.state == JOB_WAITING;
	job_state_set(run, JOB_WAITING);
	run->is_dirty |= strcmp(run->job.why.message, why->message) != 0;
	run->job.why = *why;
	memcpy(run->jobs->troubled_target, run->job.target, sizeof(run->job.target));
	if (!was_waiting && is_first)
		run_log(run, LOG_LEVEL_WARN, "waiting", "is waiting");
}

void job_waiting(struct job_run *run, const struct node_why *why)
{
	if (!run->stop)
		run_wait_note(run, why, true);
}

void job_restart(struct job_run *run)
{
	run_stop(run, OXE_FENCED);
}

/* Runs the kind's work until it has an outcome, and stores that. False: the job is no longer this node's. */
static bool run_work(struct job_run *run)
{
	struct rt *rt = node_rt(run->jobs->node);
	struct node_why why;
	uint32_t failures = 0;
	int err;
	for (;;) {
		uint64_t done_before = run->job.done_bytes;
		why = (struct node_why){0};
		err = job_check(run, &why);
		if (!err)
			err = run->kind->run(run->kind->ctx, run, &why);
		run->on_stop = NULL;
		if (err && run->stop) /* whatever the aborted call said */
			err = job_check(run, &why);
		failures = run->job.done_bytes > done_before ? 0 : failures;
		if (!is_lost(run) && job_error_is_temporary(err))
			run_wait_note(run, &why, failures == 0);
		job_turn_end(run);
		if (is_lost(run))
			return false;
		if (!job_error_is_temporary(err))
			break;
		if (job_sleep(run, rt_backoff_ns(rt, RETRY_MIN_NS, RETRY_MAX_NS, failures++), &why) != 0)
			continue;
	}
	job_state_set(run, JOB_ENDING);
	run->stop = 0;
	run->job.error = err;
	if (err)
		run->job.why = why;
	else
		run->job.done_bytes = run->job.total_bytes;
	return !run->kind->finish || run_save_until_done(run);
}

static void run_end(struct job_run *run)
{
	struct job *job = &run->job;
	for (uint32_t failures = 0; run->kind->finish; failures++) {
		struct node_why why = {0};
		int err = run->kind->finish(run->kind->ctx, run, &why);
		run->on_stop = NULL;
		job_turn_end(run);
		if (is_lost(run))
			return;
		if (err && (failures == 0 || !job_error_is_temporary(err)))
			LOG_WARN("job.cleanup_failed", why.message, F_UUID("job", &job->id),
				 F_STR("subject", job->subject), F_ERR(err));
		if (!job_error_is_temporary(err))
			break;
		run_back_off(run, RETRY_MAX_NS, failures);
		if (is_lost(run))
			return;
	}
	job->state = !job->error ? JOB_DONE : job->error == OXE_CANCELLED ? JOB_CANCELLED : JOB_FAILED;
	job->ended_wall_ns = rt_wall_ns(node_rt(run->jobs->node));
	if (run_save_until_done(run))
		run_log(run, job->state == JOB_FAILED ? LOG_LEVEL_ERROR : LOG_LEVEL_INFO,
			job_state_name(job->state),
			job->state == JOB_DONE ? "completed" : job_state_name(job->state));
}

static void run_main(void *arg)
{
	struct job_run *run = arg;
	if (run_claim(run) && (run->job.state == JOB_ENDING || run_work(run)))
		run_end(run);
	run->is_claimed = false; /* no further saver starts */
	group_wait(&run->savers);
	list_del(&run->link);
	htab_remove(&run->jobs->runs_by_id, &run->by_id);
	job_turn_end(run); /* the next in its line may go */
	job_clear(&run->job);
	free(run);
}

static void run_start(struct jobs *js, const struct document *d)
{
	struct job_run *run = mem_zalloc(sizeof(*run));
	if (!job_decode(d, &run->job)) {
		free(run);
		return;
	}
	run->jobs = js;
	run->kind = jobs_kind_find(js, run->job.kind);
	run->claim = rt_random_uuid(node_rt(js->node));
	waitq_init(&run->changed);
	fmutex_init(&run->saving);
	group_init(&run->savers);
	struct list *before = js->runs.prev;
	while (before != &js->runs &&
	       container_of(before, struct job_run, link)->job.created_wall_ns > run->job.created_wall_ns)
		before = before->prev;
	list_add_tail(before->next, &run->link);
	htab_insert(&js->runs_by_id, &run->by_id, uuid_hash(&run->job.id));
	duty_due_in(&js->watching, TICK_NS);
	fiber_spawn_big(node_rt(js->node), "job", run_main, run);
}

static void document_consider(struct jobs *js, const struct document *d)
{
	struct uuid id;
	bool is_volume_gone;
	if (job_document_state(d) >= JOB_DONE || uuid_parse(d->name, &id) != 0 || jobs_run_find(js, &id) ||
	    !jobs_kind_find(js, document_text(d->value, "kind")))
		return;
	const struct uuid last = document_uuid(d->value, "node");
	const struct uuid place = job_place_of(js->node, job_document_volume(d), &last, &is_volume_gone);
	if (uuid_equal(&place, node_id(js->node)))
		run_start(js, d);
}

void jobs_reconsider(struct jobs *js, const struct uuid *id)
{
	const struct document *d = document_find_id(node_facts(js->node), DOCUMENT_JOB, id);
	struct job_run *run = jobs_run_find(js, id);
	if (d && run)
		run_follow(run, d);
	else if (d && js->is_started)
		document_consider(js, d);
}

/* ---- all jobs ---- */

static bool is_kept_failure(struct node *n, const struct document *d)
{
	return job_document_state(d) > JOB_DONE &&
	       js_true(js_get(js_get(d->value, "spec"), "keeps_failure")) &&
	       !job_volume_is_gone(n, job_document_volume(d));
}

/* The ended job whose record is to go now, or NULL. */
static const struct document *prunable(struct duty *duty)
{
	struct node *n = duty->node;
	struct jobs *js = duty->ctx;
	const struct document *oldest = NULL;
	uint64_t oldest_ns = UINT64_MAX, latest_revision = 0;
	size_t ended = 0, kept = 0;
	document_for_each(d, node_leads(n) ? node_facts(n) : NULL, DOCUMENT_JOB)
	{
		latest_revision = u64_max(latest_revision, d->revision);
		if (is_kept_failure(n, d) && ++kept <= JOBS_ACTIVE_MAX)
			continue;
		uint64_t ended_ns = document_u64(d->value, "ended_wall_ns");
		ended += ended_ns != 0;
		if (ended_ns && ended_ns < oldest_ns && !job_is_resumable(n, d)) {
			oldest = d;
			oldest_ns = ended_ns;
		}
	}
	const uint64_t now_ns = rt_now_ns(node_rt(n)), age_ns = node_wall_distance_ns(n, oldest_ns);
	const uint64_t keep_ns = ended > JOBS_ENDED_MAX ? ENDED_GRACE_NS : ENDED_KEEP_NS;
	/* A record that is long overdue may have been dated by another clock, or before a jump. So only our own time counts for it. */
	const bool is_doubtful = oldest && keep_ns == ENDED_KEEP_NS && age_ns > keep_ns + ENDED_LATE_NS;
	struct job_ageing *known = is_doubtful ? &js->day : &js->minute;
	const uint64_t span_ns = is_doubtful ? ENDED_KEEP_NS : ENDED_GRACE_NS;
	if (!known->noted_ns || now_ns >= known->noted_ns + span_ns)
		*known = (struct job_ageing){known->noted_revision, latest_revision, now_ns};
	if (oldest && age_ns < keep_ns)
		duty_due_at(duty, oldest_ns + keep_ns);
	else if (oldest && oldest->revision > known->aged_revision)
		duty_due_in(duty, known->noted_ns + span_ns - now_ns);
	else
		return oldest;
	return NULL;
}

static void prune_find(struct duty *duty)
{
	if (prunable(duty))
		duty_offer(duty, NULL, 0);
}

static void prune(struct duty *duty, const struct uuid *unused)
{
	struct node_why why;
	const struct document *d;
	(void)unused;
	while (!node_is_stopping(duty->node) && (d = prunable(duty)) &&
	       document_put(duty->node, DOCUMENT_JOB, d->name, NULL, d->revision, &why) == 0)
		fiber_sleep(REST_NS);
}

/* A job's own fiber starts at once, and waits for its turn there (job_turn). What is offered is the saving of its progress. */
static void jobs_find(struct duty *duty)
{
	struct jobs *js = duty->ctx;
	struct job_run *run;
	list_for_each (run, &js->runs, link) {
		run_follow(run, run_document(run));
		const uint64_t check_ns = job_stall_check(run);
		if (is_save_due(run))
			duty_offer(duty, &run->job.id, (int64_t)run->save_due_ns);
		duty_due_in(duty, run->has_turn ? check_ns : TICK_NS);
	}
	document_for_each(d, node_facts(js->node), DOCUMENT_JOB) document_consider(js, d);
	duty->rest_ns = REST_NS + document_count(node_facts(js->node), DOCUMENT_JOB) * REST_PER_JOB_NS;
}

static void runs_stop(struct duty *duty)
{
	struct jobs *js = duty->ctx;
	struct job_run *run;
	list_for_each (run, &js->runs, link)
		run_stop(run, OXE_SHUTDOWN);
}

void job_service_start(struct jobs *js)
{
	const uint32_t news = NEWS_PLACEMENT | NEWS_VOLUMES | NEWS_OF(DOCUMENT_JOB);
	js->is_started = true;
	js->watching = (struct duty){"job-save",
				     js,
				     jobs_find,
				     progress_save,
				     runs_stop,
				     .news = news | NEWS_RECORDS,
				     .parallel = SAVERS_MAX};
	js->pruning = (struct duty){"job-prune", js, prune_find, prune, .news = news, .rest_ns = TICK_NS};
	duty_start(js->node, &js->watching);
	duty_start(js->node, &js->pruning);
}
