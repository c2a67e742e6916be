/* node_job.c: what pools do in the background, and copies that are filled: shown, cancelled, slowed down. */
#include "control/volume/volume.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/health/health.h"
#include "control/record/pool_ref.h"

#include <stdio.h>

struct job_walk {
	const struct node_pool *p;
	bool (*fn)(void *ctx, const struct node_job *j);
	void *ctx;
	bool stopped;
};

static bool job_walked(void *ctx, const struct pool_job *info)
{
	struct job_walk *w = ctx;
	struct node_job job = {.id = info->id,
			       .kind = pool_job_kind_name(info->kind),
			       .done_bytes = info->done_clusters * POOL_CLUSTER_BYTES,
			       .total_bytes = info->total_clusters * POOL_CLUSTER_BYTES,
			       .is_cancellable = info->is_cancellable,
			       .blocked_err = info->blocked_err,
			       .pool_id = w->p->id};
	memcpy(job.subject, info->subject, sizeof(job.subject));
	/* A replica is named after its volume's id. Callers know that subject of a flatten, so it stays. */
	const size_t length = strlen(job.subject);
	struct uuid id;
	if (info->kind != POOL_JOB_FLATTEN && pool_name_is_system(job.subject) && length > UUID_TEXT_LEN &&
	    node_facts(w->p->node) && uuid_parse(job.subject + length - UUID_TEXT_LEN, &id) == 0) {
		const struct fact_volume *volume = facts_volume(node_facts(w->p->node), &id);
		snprintf(job.subject, sizeof(job.subject), "%s", volume ? volume->name : "(deleted)");
	}
	memcpy(job.pool_name, w->p->name, sizeof(job.pool_name));
	w->stopped = !w->fn(w->ctx, &job);
	return !w->stopped;
}

/* ---- copies that are filled ---------------------------------------------------------------------------------------------- */

/* The same after a restart, and on whichever node. */
static struct uuid fill_id(const struct uuid *volume_id, const struct uuid *pool_id)
{
	uint8_t both[16];
	for (size_t i = 0; i < sizeof(both); i++)
		both[i] = volume_id->b[i] ^ pool_id->b[i];
	return uuid_from_random(both);
}

/* The total is 0 while it waits for its turn: it is counted when the rebuild begins. */
static void fill_describe(const struct node_volume *v, const struct node_copy_info *c, struct node_job *out)
{
	*out = (struct node_job){.id = fill_id(&v->info.id, &c->pool_id),
				 .kind = "fill",
				 .done_bytes = c->fill_done_bytes,
				 .total_bytes = c->fill_todo_bytes,
				 .volume_id = v->info.id,
				 .pool_id = c->pool_id};
	snprintf(out->subject, sizeof(out->subject), "%s", v->info.name);
	memcpy(out->pool_name, c->pool_name, sizeof(out->pool_name));
}

static bool is_joining(const struct node_copy_info *c)
{
	return strcmp(c->role, view_role_name(VIEW_JOINING)) == 0;
}

static bool has_bookmark(const struct node *n, const struct uuid *volume_id, const struct uuid *pool_id)
{
	const struct fact_view *view = facts_view(&n->meta->facts, volume_id);
	for (uint32_t i = 0; view && i < view->count; i++)
		if (uuid_equal(&view->pools[i], pool_id))
			return view->has_bookmark[i];
	return false;
}

/* For a replica that is out of the set. show_job has the words. */
static int fill_obstacle(const struct node_copy_info *c)
{
	if (strcmp(c->session, "open") != 0)
		return OXE_CLOSED;
	return c->pause ? OXE_NOSPC : OXE_NOTREADY;
}

static void fills_of(struct node *n, const struct uuid *volume_id, struct job_walk *w)
{
	struct node_volume *v = mem_alloc(sizeof(*v));
	struct node_why gone;
	struct node_job job;
	bool is_here = replicated_get(n, volume_id, v, &gone) == 0 && v->mirror.is_here;
	for (uint32_t i = 0; is_here && i < v->mirror.copy_count && !w->stopped; i++) {
		const struct node_copy_info *c = &v->mirror.copies[i];
		const bool is_paused = strcmp(c->role, view_role_name(VIEW_ABSENT)) == 0 &&
				       (has_bookmark(n, volume_id, &c->pool_id) || c->pause);
		if (!is_joining(c) && !is_paused)
			continue;
		fill_describe(v, c, &job);
		job.blocked_err = is_paused ? fill_obstacle(c) : 0;
		w->stopped = !w->fn(w->ctx, &job);
	}
	free(v);
}

/* On record, so that of thousands of volumes only those few are looked at that may have one. */
static bool has_joining(const struct node *n, const struct uuid *volume_id)
{
	const struct fact_view *view = facts_view(&n->meta->facts, volume_id);
	for (uint32_t i = 0; view && i < view->count; i++) {
		if (view->roles[i] == VIEW_JOINING || view->has_bookmark[i])
			return true;
		const struct fact_pool *pool =
			view->roles[i] == VIEW_ABSENT ? facts_pool(&n->meta->facts, &view->pools[i]) : NULL;
		if (pool && pool_is_served(n, pool)) /* a pause for space can drop the bookmark */
			return true;
	}
	return false;
}

static bool is_resync(const struct node_job *job)
{
	return strcmp(job->kind, "resync") == 0;
}

static void resync_of(const struct replicated *v, struct job_walk *w)
{
	const struct mirror_resync_status s = mirror_resync_status(v->mirror);
	if (!s.total_bytes)
		return;
	struct node_job job = {.id = fill_id(&v->id, &(struct uuid){"resync"}),
			       .kind = "resync",
			       .done_bytes = s.done_bytes,
			       .total_bytes = s.total_bytes,
			       .left_s = s.left_s,
			       .volume_id = v->id};
	snprintf(job.subject, sizeof(job.subject), "%s", v->name);
	w->stopped = !w->fn(w->ctx, &job);
}

void node_job_walk(struct node *n, bool (*fn)(void *ctx, const struct node_job *j), void *ctx)
{
	struct job_walk w = {.fn = fn, .ctx = ctx};
	struct node_pool *p;
	const struct replicated *v;
	list_for_each (p, &n->pools->list, link) {
		w.p = p;
		if (!w.stopped && pool_is_open(p))
			pool_job_walk(p->pool, job_walked, &w);
	}
	replicated_for_each (v, n) {
		if (!w.stopped && has_joining(n, &v->id))
			fills_of(n, &v->id, &w);
		if (!w.stopped && v->mirror)
			resync_of(v, &w);
	}
}

/* ---- one of them --------------------------------------------------------------------------------------------------------- */

struct job_search {
	const struct uuid *id;
	struct node_job *out;
	bool found;
};

static bool job_matched(void *ctx, const struct node_job *j)
{
	struct job_search *s = ctx;
	s->found = uuid_equal(&j->id, s->id);
	if (s->found)
		*s->out = *j;
	return !s->found;
}

static bool all_is_known(const struct node *n)
{
	struct node_pool *p;
	list_for_each (p, &n->pools->list, link) {
		if (!pool_is_open(p))
			return false;
	}
	return n->pools->list_is_known && (!n->options.platform.meta_open || n->meta->is_known);
}

int node_job_get(struct node *n, const struct uuid *id, struct node_job *out, struct node_why *why)
{
	struct job_search s = {.id = id, .out = out};
	char text[UUID_TEXT_LEN + 1];
	node_job_walk(n, job_matched, &s);
	if (s.found)
		return 0;
	if (!all_is_known(n))
		return why_set(
			why, OXE_NOTREADY,
			"job %s not found, but a pool is not open or the metastore has not been read yet",
			uuid_format(id, text));
	why_set(why, OXE_NOENT, "job %s not found; it may have finished", uuid_format(id, text));
	why_hint(why, "'oxbow job list' shows the running jobs");
	return OXE_NOENT;
}

int node_job_cancel(struct node *n, const struct uuid *id, struct node_why *why)
{
	struct node_job job = {.kind = ""};
	char text[UUID_TEXT_LEN + 1];
	int err = node_job_get(n, id, &job, why);
	if (err)
		return err;
	if (is_resync(&job))
		return why_set(
			why, OXE_UNSUPPORTED,
			"a resync cannot be cancelled: the replicas of \"%s\" may differ until it ends",
			job.subject);
	if (!uuid_is_nil(&job.volume_id)) {
		why_set(why, OXE_UNSUPPORTED,
			"a rebuild cannot be cancelled: \"%s\" needs its replica in pool %s", job.subject,
			job.pool_name);
		char pool[POOL_REF_SIZE];
		why_hint(why,
			 "slow it down with 'oxbow job throttle 10M', or run 'oxbow replica remove %s %s'",
			 job.subject, facts_pool_ref(&n->meta->facts, &job.pool_id, pool));
		return OXE_UNSUPPORTED;
	}
	if (!job.is_cancellable) {
		why_set(why, OXE_UNSUPPORTED, "a %s cannot be cancelled: some data may already have moved",
			job.kind);
		why_hint(why, "slow it down instead: oxbow job throttle 10M");
		return OXE_UNSUPPORTED;
	}
	struct node_volume volume;
	return node_volume_flatten(n, uuid_format(id, text), false, &volume, why);
}

/* Only flattening can be cancelled, and what was flattened to the end has no origin any more. */
static const char *flatten_end(const struct node_volume *v)
{
	return v->info.is_clone ? "cancelled" : "done";
}

static const char *fill_end(const struct node_volume *v, const struct uuid *pool_id)
{
	for (uint32_t i = 0; i < v->mirror.copy_count; i++) {
		const struct node_copy_info *c = &v->mirror.copies[i];
		if (uuid_equal(&c->pool_id, pool_id) && strcmp(c->role, view_role_name(VIEW_ABSENT)) != 0)
			return is_joining(c) ? "running" : "done";
	}
	return "cancelled";
}

/* The next primary has the same job. */
static const char *resync_end(const struct node_volume *v)
{
	return v->mirror.is_here && v->mirror.serves && !v->mirror.unsettled_count ? "done" : "running";
}

const char *node_job_end(struct node *n, const struct node_job *job)
{
	struct node_volume *v = mem_alloc(sizeof(*v));
	struct node_why gone;
	char text[UUID_TEXT_LEN + 1];
	bool is_fill = !uuid_is_nil(&job->volume_id);
	const char *end = is_fill ? "cancelled" : "done";
	if ((is_fill || job->is_cancellable) &&
	    node_volume_get(n, uuid_format(is_fill ? &job->volume_id : &job->id, text), v, &gone) == 0)
		end = is_resync(job) ? resync_end(v) : is_fill ? fill_end(v, &job->pool_id) : flatten_end(v);
	free(v);
	return end;
}

/* ---- how fast they may be ------------------------------------------------------------------------------------------------ */

uint64_t node_job_rate(const struct node *n)
{
	return n->pools->background_bytes_per_s;
}

static void rate_tell(const struct node *n)
{
	struct node_pool *p;
	const struct replicated *v;
	list_for_each (p, &n->pools->list, link) {
		if (pool_is_open(p))
			pool_set_background_rate(p->pool, n->pools->background_bytes_per_s);
	}
	replicated_for_each (v, n) {
		if (v->mirror)
			mirror_fill_limit(v->mirror, n->pools->background_bytes_per_s);
	}
}

int node_job_rate_set(struct node *n, uint64_t bytes_per_s, struct node_why *why)
{
	fmutex_lock(&n->pools->membership);
	uint64_t before = n->pools->background_bytes_per_s;
	n->pools->background_bytes_per_s = bytes_per_s;
	int err = node_state_save(n, why);
	if (err)
		n->pools->background_bytes_per_s = before;
	rate_tell(n); /* whoever started meanwhile was told the other one */
	fmutex_unlock(&n->pools->membership);
	if (!err)
		LOG_INFO("jobs.throttled", "background copy rate limit changed",
			 F_U64("bytes_per_s", bytes_per_s));
	return err;
}
