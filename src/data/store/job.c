/*
 * job.c: background work, derived from the catalog alone, so that a restart resumes it (S6).
 *
 *     a sealed layer without a name ...          job       one step
 *       and without children                     drop      some blocks are given back
 *       with one child                           merge     some entries move into the child
 *       with several                             -         it stays until one is left
 *     a volume marked VOLUME_FLATTEN             flatten   some clusters are copied into its lowest own layer
 *
 * One fiber does one step after another; each step is whole or absent. Only this fiber removes layers, so a layer it works on
 * stays valid while it waits. Volumes may go at any time and are looked up again for each step.
 *
 * A step that fails (an unreadable block, a full pool) is logged once and its job is left until something changes or
 * RETRY_AFTER_NS has passed: nothing loops, nothing else waits for it.
 *
 * A page that cannot be believed stays so while the pool is open, and the rest is gone on with. Where nobody reads the layer the page is
 * dropped, and what it named is swept up (sweep.c). Else the child may need what the page said: the layer stays with that alone.
 */
#include "base/array.h"
#include "base/log.h"
#include "data/store/cow/cow.h"
#include "data/store/held_layer.h"
#include "data/store/job.h"
#include "data/store/migrate/migrate.h"
#include "data/store/pool_upkeep.h"
#include "data/store/trash.h"

#define LOW_SPACE_PARTS 8u
#define RETRY_AFTER_NS	(60 * NS_PER_S)

struct jobs *jobs_new(struct pool *pool)
{
	struct jobs *j = mem_zalloc(sizeof(*j));
	j->pool = pool;
	j->stopped = true;
	waitq_init(&j->work);
	waitq_init(&j->changed);
	return j;
}

void jobs_free(struct jobs *j)
{
	assert(j->stopped);
	free(j);
}

/* ---- between steps ---------------------------------------------------------------------------------------------------------------- */

void jobs_spend(struct jobs *j, uint64_t bytes)
{
	j->step.bytes += bytes;
}

void jobs_step_end(struct jobs *j)
{
	if (j->stepping)
		pacer_piece_end();
	j->stepping = false;
	waitq_wake_all(&j->changed);
}

/* May the next step begin? Waits for the rate and for whoever paused us. False: stop. */
bool jobs_step_begin(struct jobs *j)
{
	jobs_step_end(j);
	fiber_yield();
	/* In a pool that is nearly full, clients need the space that a merge frees more than they need the disk's time. */
	struct space_numbers space;
	space_numbers(j->pool->space, &space);
	if (space.free_clusters + cow_hole_blocks(j->pool) / COW_BLOCKS >
	    space.reserve_clusters + j->pool->cluster_count / LOW_SPACE_PARTS)
		pacer_yield(PACER_MERGE, j->step.bytes);
	while (!j->stopping && !j->pool->failed) {
		if (j->paused)
			waitq_wait(&j->work);
		else if (j->pool->trash.is_awaited ||
			 !rate_limit_wait(&j->step, j->pool->options.background_bytes_per_s, &j->work))
			break;
	}
	const struct layer *l = catalog_layer(j->pool->catalog, j->number);
	const bool gives_way = j->pool->trash.is_awaited && !(l && l->is_evicted); /* S11 */
	j->stepping = !j->stopping && !j->pool->failed && !gives_way;
	j->step = (struct rate_limit){.begin_ns = rt_now_ns(j->pool->rt)};
	if (j->stepping)
		pacer_piece_begin();
	return j->stepping;
}

void jobs_pause(struct jobs *j)
{
	j->paused++;
	while (j->stepping)
		waitq_wait(&j->changed);
}

void jobs_resume(struct jobs *j)
{
	assert(j->paused > 0);
	j->paused--;
	waitq_wake_all(&j->work);
}

/* In a damaged catalog a layer may have children that nobody knows. */
bool layer_may_be_reaped(const struct layer *l)
{
	return !catalog_is_damaged(l->map.pool->catalog) && l->sealed && !l->named && l->open_count == 0 &&
	       l->child_count <= 1;
}

/* ---- the fiber ---------------------------------------------------------------------------------------------------------------------- */

struct todo {
	uint64_t *numbers;
	size_t count, capacity;
};

static void todo_add(struct todo *t, uint64_t number)
{
	ARRAY_MAKE_SPACE(t->numbers, t->count, t->capacity);
	t->numbers[t->count++] = number;
}

static int youngest_first(const void *a, const void *b)
{
	uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
	return x < y ? 1 : -(x > y);
}

static bool job_ended(struct jobs *j, uint64_t number, int err)
{
	j->number = 0;
	if (err && err != OXE_SHUTDOWN && err != OXE_FAILED && err != j->logged_err)
		LOG_WARN("pool.job_stuck", "a background job is blocked", F_UUID("pool", &j->pool->ident.id),
			 F_U64("number", number), F_ERR(err));
	if (err)
		j->stuck_err = j->logged_err = err;
	j->may_heal |= err && err != OXE_CORRUPT;
	return !err;
}

/* Everything that can be worked on now, each once. True if something was finished, which may have made more possible.
 *
 * The youngest layers first: those of a deleted volume are dropped from its head down, and of deleted neighbours each is merged
 * once. The other way round what the oldest holds would move from layer to layer through the whole chain. */
static bool pass(struct jobs *j)
{
	struct todo layers = {0}, volumes = {0};
	struct layer *l;
	struct volume *v;
	bool progress = false;
	j->stuck_err = 0;
	j->may_heal = false;
	list_for_each (l, catalog_nameless(j->pool->catalog), nameless) {
		if (!layer_may_be_reaped(l))
			continue;
		if (l->holds_lost && l->child_count)
			j->stuck_err = OXE_CORRUPT;
		else
			todo_add(&layers, l->number);
	}
	if (layers.count > 0)
		qsort(layers.numbers, layers.count, sizeof(*layers.numbers), youngest_first);
	if (j->pool->may_have_flattens) {
		list_for_each (v, catalog_volumes(j->pool->catalog), age) {
			if (v->flags & VOLUME_FLATTEN)
				todo_add(&volumes, v->number);
		}
		j->pool->may_have_flattens = volumes.count > 0;
	}
	for (size_t i = 0; i < layers.count && !j->stopping; i++)
		progress = job_ended(j, layers.numbers[i], cow_reap(j, layers.numbers[i])) || progress;
	for (size_t i = 0; i < volumes.count && !j->stopping; i++)
		progress = job_ended(j, volumes.numbers[i], flatten(j, volumes.numbers[i])) || progress;
	if (!progress && !j->stopping)
		job_ended(j, 0, import_run(j));
	free(layers.numbers);
	free(volumes.numbers);
	return progress;
}

static void wait_for_work(struct jobs *j)
{
	uint64_t retry_ns = rt_now_ns(j->pool->rt) + RETRY_AFTER_NS;
	j->idle = true;
	jobs_step_end(j);
	while (!j->kicked && !j->stopping && !j->pool->failed) {
		const uint64_t defrag_ns = cow_defrag_run(j);
		if (j->kicked || j->stopping || j->pool->failed)
			break;
		if (defrag_ns && (!j->may_heal || defrag_ns < retry_ns))
			(void)waitq_wait_until(&j->work, defrag_ns);
		else if (!j->may_heal)
			waitq_wait(&j->work);
		else if (!waitq_wait_until(&j->work, retry_ns))
			break;
	}
	j->idle = false;
}

static void worker(void *arg)
{
	struct jobs *j = arg;
	(void)!sweep_resume(j->pool); /* it fails only with the pool */
	while (!j->stopping && !j->pool->failed) {
		j->kicked = false;
		while (!j->stopping && !j->pool->failed && pass(j))
			;
		if (!j->kicked) {
			j->kicked = j->pool->trash.is_awaited; /* for the jobs that gave way */
			j->pool->trash.is_awaited = j->pool->trash.is_evicting = false;
		}
		if (!j->stuck_err)
			j->logged_err = 0;
		if (!j->pool->options
			     .background_bytes_per_s) /* or a limit that is set later would charge it to the next job */
			j->step.bytes = 0;
		wait_for_work(j);
	}
	j->stopped = true;
	jobs_step_end(j);
}

void jobs_start(struct jobs *j)
{
	j->pool->may_have_flattens = true;
	j->started = true;
	j->stopped = false;
	j->kicked = true;
	fiber_spawn(j->pool->rt, "jobs", worker, j);
}

void jobs_stop(struct jobs *j)
{
	j->stopping = true;
	waitq_wake_all(&j->work);
	while (!j->stopped)
		waitq_wait(&j->changed);
}

void jobs_kick(struct jobs *j)
{
	j->kicked = true;
	waitq_wake_all(&j->work);
	waitq_wake_all(&j->changed);
}

/* ---- for the outside ----------------------------------------------------------------------------------------------------------------- */

bool pool_has_jobs(const struct pool *pool)
{
	RT_CLAIM(pool->rt);
	const struct jobs *j = pool->jobs;
	return j->started && !j->stopped && !pool->failed && (j->kicked || !j->idle);
}

int pool_jobs_wait(struct pool *pool)
{
	RT_VISIT(pool->rt);
	struct jobs *j = pool->jobs;
	while (pool_has_jobs(pool))
		waitq_wait(&j->changed);
	return pool->failed ? OXE_FAILED : j->stuck_err;
}

int pool_defragment(struct pool *pool)
{
	RT_VISIT(pool->rt);
	return cow_defragment(pool);
}

const char *pool_job_kind_name(enum pool_job_kind kind)
{
	static const char *const names[] = {"merge", "drop", "flatten"};
	return names[kind];
}

static void progress_of(const struct jobs *j, uint64_t number, uint64_t total, struct pool_job *out)
{
	out->total_clusters = total;
	out->blocked_err = j->idle && !j->kicked ? j->stuck_err : 0;
	if (j->number == number) {
		out->done_clusters = j->done_clusters;
		out->total_clusters = u64_max(j->total_clusters, j->done_clusters);
	}
}

static void copy_text(char *out, size_t size_bytes, const char *text)
{
	size_t len_bytes = u64_min(strlen(text), size_bytes - 1);
	memcpy(out, text, len_bytes);
	out[len_bytes] = '\0';
}

void pool_job_walk(const struct pool *pool, bool (*fn)(void *ctx, const struct pool_job *j), void *ctx)
{
	RT_CLAIM(pool->rt);
	struct layer *l;
	struct volume *v;
	list_for_each (l, catalog_layers(pool->catalog), age) {
		const bool is_held = l->named && l->child_count == 1 && layer_name_is_held(l->name) &&
				     !layer_is_trashed(l);
		if (!is_held && !layer_may_be_reaped(l))
			continue;
		struct pool_job job = {.id = l->id, .kind = l->child_count ? POOL_JOB_MERGE : POOL_JOB_DROP};
		progress_of(pool->jobs, l->number, u64_div_up(layer_bytes(l), POOL_CLUSTER_BYTES), &job);
		if (l->is_point && (is_held || !job.blocked_err))
			continue;
		if (is_held)
			job.blocked_err = OXE_BUSY;
		copy_text(job.subject, sizeof(job.subject),
			  l->volume && !layer_is_trashed(l) ? l->volume->name : "(deleted)");
		if (!fn(ctx, &job))
			return;
	}
	list_for_each (v, catalog_volumes(pool->catalog), age) {
		struct pool_job job = {.id = v->id, .kind = POOL_JOB_FLATTEN, .is_cancellable = true};
		if (!(v->flags & VOLUME_FLATTEN))
			continue;
		progress_of(pool->jobs, v->number, u64_div_up(v->size_bytes, POOL_CLUSTER_BYTES), &job);
		copy_text(job.subject, sizeof(job.subject), v->name);
		if (!fn(ctx, &job))
			return;
	}
}
