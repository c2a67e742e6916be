/*
 * scheduler.c: the loop that finds the runs that are due on this node, and the workers that take them from each schedule's queue.
 *
 * Volumes are scanned only when something may have become due: a slot has come, a retry is due, a record has changed or a volume has arrived.
 * In between the loop only reads the wall clock now and then, to notice that it has jumped.
 */
#include "control/schedule/schedule_impl.h"

#include "base/log.h"

#include <stdio.h>

#define IDLE_NS		  (10 * NS_PER_S)
#define BUSY_NS		  NS_PER_S /* also the least time between two scans that no slot or user has asked for */
#define GATHER_NS	  (20 * NS_PER_MS)
#define SCAN_TURN_VOLUMES 32u /* then the requests of clients have their turn */
#define SWEEP_NS	  (3600 * NS_PER_S)
#define SWEEP_BATCH	  (META_TXN_MAX_COUNT / 2) /* the metastore's guard adds a compare of its own */
#define ORPHAN_AGE_S	  (7 * S_PER_DAY) /* a volume may be unknown only because its pool is closed */

struct queued {
	struct uuid volume_id;
	int64_t rank;
};

struct runner {
	struct list link;
	struct schedules *ss;
	struct schedule schedule;
	struct schedule_clock clock;
	bool is_deleted; /* it is freed when its workers have ended */

	bool needs_scan;
	uint64_t scan_after_ns;
	int64_t retry_s; /* the earliest that a volume waits for; 0: none */
	struct queued *queue;
	size_t queue_count, queue_taken;

	uint32_t worker_count;
	struct worker {
		struct runner *runner; /* NULL: this one is free */
		enum schedule_action action;
		struct uuid volume_id;
	} workers[SCHEDULE_PARALLEL_MAX];
};

struct schedules *schedules_new(struct backups *backups, struct scrubs *scrubs)
{
	struct schedules *ss = mem_zalloc(sizeof(*ss));
	ss->node = backups_node(backups);
	ss->backups = backups;
	ss->scrubs = scrubs;
	list_init(&ss->runners);
	return ss;
}

static void runner_free(struct runner *r)
{
	assert(!r->worker_count);
	list_del(&r->link);
	free(r->queue);
	free(r);
}

void schedules_free(struct schedules *ss)
{
	struct runner *r, *next;
	list_for_each_safe (r, next, &ss->runners, link)
		runner_free(r);
	free(ss);
}

void schedules_zones_set(struct schedules *ss, zone_read_fn *read)
{
	ss->zone_read = read;
}

struct schedules_stats schedules_stats(const struct schedules *ss)
{
	return ss->stats;
}

/* ---- workers ---- */

static bool is_being_run(const struct runner *r, const struct uuid *volume_id)
{
	for (const struct worker *w = r->workers; w < r->workers + SCHEDULE_PARALLEL_MAX; w++)
		if (w->runner && uuid_equal(&w->volume_id, volume_id))
			return true;
	return false;
}

bool runner_has_work(const struct runner *r)
{
	return r->queue_taken < r->queue_count && !r->is_deleted && !node_is_stopping(r->ss->node) &&
	       node_meta_is_usable(r->ss->node);
}

static void worker_main(void *arg)
{
	struct worker *w = arg;
	struct runner *r = w->runner;
	struct schedule *s = mem_alloc(sizeof(*s));
	while (runner_has_work(r) && r->schedule.action == w->action) {
		const struct uuid volume_id = r->queue[r->queue_taken++].volume_id;
		if (is_being_run(r, &volume_id))
			continue;
		w->volume_id = volume_id;
		*s = r->schedule;
		schedule_volume_run(r->ss, r, s, &w->volume_id);
		w->volume_id = (struct uuid){0};
		fiber_yield();
	}
	free(s);
	r->needs_scan = true; /* for what failed, and what became due while it ran */
	r->ss->workers[w->action]--;
	r->ss->stats.workers--;
	r->worker_count--;
	w->runner = NULL;
}

static void workers_start(struct runner *r)
{
	struct schedules *ss = r->ss;
	enum schedule_action action = r->schedule.action;
	size_t wanted = runner_has_work(r) ? r->queue_count - r->queue_taken : 0;
	uint32_t parallel = r->schedule.parallel;
	if (MUTANT(SCHEDULE_MUTANT_UNBOUNDED))
		parallel = SCHEDULE_PARALLEL_MAX;
	for (struct worker *w = r->workers;
	     wanted && r->worker_count < parallel && ss->workers[action] < SCHEDULE_WORKERS_MAX; w++) {
		if (w->runner)
			continue;
		*w = (struct worker){.runner = r, .action = action};
		wanted--;
		r->worker_count++;
		ss->workers[action]++;
		ss->stats.workers_peak = (uint32_t)u64_max(ss->stats.workers_peak, ++ss->stats.workers);
		fiber_spawn_big(node_rt(ss->node), "schedule-run", worker_main, w);
	}
}

/* ---- finding what is due ---- */

static int rank_compare(const void *a, const void *b)
{
	const struct queued *x = a, *y = b;
	return x->rank != y->rank ? (x->rank > y->rank) - (x->rank < y->rank)
				  : memcmp(&x->volume_id, &y->volume_id, sizeof(x->volume_id));
}

/* Interrupted runs come first, then the volumes that have waited longest: so none starves if a round takes longer than the period. */
static void runner_scan(struct runner *r)
{
	struct node *n = r->ss->node;
	struct schedule_run run;
	size_t count;
	struct scheduled_volume *volumes = scheduled_volumes(n, true, &count);
	struct queued *queue = mem_alloc((count + 1) * sizeof(*queue));
	size_t queue_count = 0;
	r->needs_scan = false;
	r->retry_s = 0;
	for (const struct scheduled_volume *v = volumes; count--; v++) {
		if (count % SCAN_TURN_VOLUMES == 0)
			fiber_yield();
		int64_t selected_ms = schedule_selected_ms(n, &r->schedule, v);
		if (selected_ms < 0 || is_being_run(r, &v->id))
			continue;
		schedule_run_load(n, &r->schedule.id, &v->id, &run);
		enum run_due due = schedule_run_due(&r->schedule, &r->clock, selected_ms, &run);
		if (due != DUE_NOTHING)
			queue[queue_count++] = (struct queued){v->id, due == DUE_RESUME ? -1 : run.ended_s};
		else if (run.state == RUN_RETRYING && !r->schedule.is_paused &&
			 (!r->retry_s || run.retry_s < r->retry_s))
			r->retry_s = run.retry_s;
	}
	free(volumes);
	qsort(queue, queue_count, sizeof(*queue), rank_compare);
	free(r->queue);
	r->queue = queue;
	r->queue_count = queue_count;
	r->queue_taken = 0;
	r->scan_after_ns = rt_now_ns(node_rt(n)) + BUSY_NS;
	r->ss->stats.scans++;
}

/* Returns for how long the loop may sleep. */
static uint64_t runner_step(struct runner *r)
{
	struct rt *rt = node_rt(r->ss->node);
	int64_t before_s = r->clock.now_s, now_s = schedule_now_s(r->ss->node);
	bool has_new_slot = schedule_clock_set(&r->clock, &r->schedule, now_s);
	r->needs_scan |= r->retry_s && (now_s >= r->retry_s || now_s < before_s);
	if (has_new_slot || (r->needs_scan && rt_now_ns(rt) >= r->scan_after_ns))
		runner_scan(r);
	workers_start(r);

	bool is_busy = r->needs_scan || r->worker_count || r->queue_taken < r->queue_count;
	int64_t next_s = r->retry_s && r->retry_s < r->clock.next_s ? r->retry_s : r->clock.next_s;
	uint64_t until_ns = next_s <= now_s
				    ? BUSY_NS
				    : u64_min((uint64_t)(next_s - now_s), IDLE_NS / NS_PER_S + 1) * NS_PER_S -
					      rt_wall_ns(rt) % NS_PER_S;
	return u64_min(until_ns, is_busy ? BUSY_NS : IDLE_NS);
}

/* Gives each schedule a runner that has its present record. */
static void runners_update(struct schedules *ss)
{
	struct runner *r;
	struct schedule *s = mem_alloc(sizeof(*s));
	list_for_each (r, &ss->runners, link)
		r->is_deleted = true;
	document_for_each(d, node_facts(ss->node), DOCUMENT_SCHEDULE)
	{
		struct runner *found = NULL;
		if (schedule_decode(d->name, d->value, d->revision, s) != 0) {
			LOG_ERROR("schedule.record_refused",
				  "ignoring a schedule whose record cannot be read",
				  F_STR("schedule", d->name));
			continue;
		}
		list_for_each (r, &ss->runners, link)
			if (uuid_equal(&r->schedule.id, &s->id))
				found = r;
		if (!found) {
			found = mem_zalloc(sizeof(*found));
			found->ss = ss;
			list_add_tail(&ss->runners, &found->link);
		}
		if (found->schedule.revision != s->revision)
			found->clock = (struct schedule_clock){0};
		found->schedule = *s;
		found->is_deleted = false;
	}
	free(s);
}

/* ---- records that nothing needs any more ---- */

static bool is_obsolete(struct node *n, const struct document *d, const struct id_list *schedule_ids)
{
	char text[UUID_TEXT_LEN + 1];
	struct uuid schedule_id, volume_id;
	bool has_schedule = false;
	snprintf(text, sizeof(text), "%s", d->name);
	if (strlen(d->name) != SCHEDULE_RUN_NAME_SIZE - 1 || uuid_parse(text, &schedule_id) != 0 ||
	    uuid_parse(d->name + UUID_TEXT_LEN + 1, &volume_id) != 0)
		return false;
	for (size_t i = 0; i < schedule_ids->count; i++)
		has_schedule |= uuid_equal(&schedule_ids->ids[i], &schedule_id);
	if (!has_schedule)
		return true;
	return document_u64(d->value, "slot") + ORPHAN_AGE_S <= (uint64_t)schedule_now_s(n) &&
	       !job_volume_exists(n, &volume_id);
}

/* Deletes some run records of deleted schedules and volumes. Returns whether there may be more. */
static bool runs_sweep(struct node *n)
{
	char keys[SWEEP_BATCH][FACT_KEY_SIZE];
	struct meta_compare compares[SWEEP_BATCH];
	struct meta_write writes[SWEEP_BATCH];
	struct id_list schedule_ids = {0};
	struct node_why why;
	size_t count = 0;
	document_for_each(d, node_facts(n), DOCUMENT_SCHEDULE)
	{
		const struct uuid id = document_uuid(d->value, "id");
		id_push(&schedule_ids, &id);
	}
	document_for_each(d, node_facts(n), DOCUMENT_SCHEDULE_RUN)
	{
		if (count == SWEEP_BATCH)
			break;
		if (!is_obsolete(n, d, &schedule_ids))
			continue;
		document_key(keys[count], DOCUMENT_SCHEDULE_RUN, d->name);
		compares[count] = (struct meta_compare){keys[count], d->revision};
		writes[count] = (struct meta_write){.key = keys[count], .is_delete = true};
		count++;
	}
	free(schedule_ids.ids);
	if (count)
		(void)!node_meta_commit(n, &(struct meta_txn){compares, count, writes, count},
					"old schedule runs", &why);
	return count > 0;
}

/* ---- the loop ---- */

static bool pool_openings_add(void *ctx, const struct node_pool_info *pool)
{
	*(uint64_t *)ctx += pool->has_stats ? pool->opens : 0;
	return true;
}

/* Changes whenever a volume may have come to this node, or under a schedule. */
struct arrivals {
	uint64_t placement, nodes_and_pools, labels, pool_openings;
};

static struct arrivals arrivals_now(struct node *n)
{
	const struct facts *facts = node_facts(n);
	struct arrivals now = {facts->change_of_placement, facts->change_of_all,
			       document_changes(facts, DOCUMENT_LABELS)};
	node_pool_walk(n, pool_openings_add, &now.pool_openings);
	if (MUTANT(SCHEDULE_MUTANT_FAIL_OVER_UNNOTICED))
		now.placement = now.nodes_and_pools = 0;
	return now;
}

/* Returns for how long the loop may sleep. */
static uint64_t runners_step(struct schedules *ss, struct arrivals *seen)
{
	struct runner *r, *next;
	const struct arrivals now = arrivals_now(ss->node);
	uint64_t sleep_ns = node_is_ready(ss->node) ? IDLE_NS : BUSY_NS;
	list_for_each_safe (r, next, &ss->runners, link) {
		r->needs_scan |= memcmp(&now, seen, sizeof(now)) != 0;
		if (!r->is_deleted)
			sleep_ns = u64_min(sleep_ns, runner_step(r));
		else if (!r->worker_count)
			runner_free(r);
	}
	*seen = now;
	return sleep_ns;
}

static void loop_main(void *arg)
{
	struct schedules *ss = arg;
	struct node *n = ss->node;
	struct rt *rt = node_rt(n);
	struct arrivals seen = {0};
	uint64_t seen_changes = 0, sweep_ns = 0;
	while (!node_is_stopping(n)) {
		uint64_t revision = node_facts_revision(n), sleep_ns = node_facts(n) ? SWEEP_NS : BUSY_NS;
		if (node_facts(n) && document_changes(node_facts(n), DOCUMENT_SCHEDULE) != seen_changes) {
			seen_changes = document_changes(node_facts(n), DOCUMENT_SCHEDULE);
			runners_update(ss);
			sweep_ns = 0;
		}
		if (node_facts(n) && !list_empty(&ss->runners))
			sleep_ns = runners_step(ss, &seen);
		if (rt_now_ns(rt) >= sweep_ns && node_meta_is_usable(n) && node_leads(n) && !runs_sweep(n))
			sweep_ns = rt_now_ns(rt) + SWEEP_NS;
		uint64_t deadline_ns = rt_now_ns(rt) + sleep_ns;
		fiber_sleep(GATHER_NS);
		node_facts_wait(n, revision, deadline_ns);
	}
}

void schedules_start(struct schedules *ss)
{
	fiber_spawn_big(node_rt(ss->node), "scheduler", loop_main, ss);
}
