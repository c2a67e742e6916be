/* scrubber.c: starts the scrubs that are due on this node, one at a time. */
#include "control/scrub/scrub_impl.h"

#define TICK_NS	       NS_PER_S
#define SCAN_VOLUME_NS (10 * NS_PER_MS) /* the least time between two scans, for each volume */
#define WARM_UP_NS     (600 * NS_PER_S) /* after a start the disks are left to resyncs */
#define STUCK_NS       (60 * NS_PER_S)	/* a scrub that waits for its volume holds no other up for longer */
#define ORPHAN_AGE_MS  (SCRUB_DAY_S * 1000)

struct scrubs *scrubs_new(struct node *n)
{
	struct scrubs *ss = mem_zalloc(sizeof(*ss));
	ss->node = n;
	list_init(&ss->runs);
	list_init(&ss->pools);
	return ss;
}

void scrubs_free(struct scrubs *ss)
{
	struct scrub_pool *p, *next;
	list_for_each_safe (p, next, &ss->pools, link)
		free(p);
	free(ss);
}

/* Since when it is due, with 0 for a scrub that was asked for or interrupted. -1: it is not, and the runner is told when it will be. */
static int64_t due_since_ms(struct scrubs *ss, const struct scrub_settings *settings, const struct uuid *id)
{
	struct node *n = ss->node;
	struct scrub_subject subject;
	struct scrub_record record;
	const uint64_t now_ns = rt_now_ns(node_rt(n));
	const uint64_t warm_ns = ss->started_ns + u64_min(WARM_UP_NS, settings->interval_s * NS_PER_S);
	uint64_t due_ms;
	if (!scrub_subject_here(n, id, &subject) || scrub_run_find(ss, id))
		return -1;
	scrub_record_load(n, id, &record);
	const enum scrub_reason reason = scrub_due(settings, &subject, &record, scrub_now_ms(n), &due_ms);
	if (record.last.unreadable_bytes || record.last.differing_bytes ||
	    subject.request_ms > record.last.request_ms)
		ss->scrubbing.news |= NEWS_RECORDS; /* a change of its in-sync set may make it due */
	if (reason == SCRUB_PERIODIC && now_ns < warm_ns)
		duty_due_in(&ss->scrubbing, warm_ns - now_ns);
	else if (reason != SCRUB_NOT_DUE)
		return reason == SCRUB_PERIODIC ? (int64_t)due_ms : 0;
	else if (due_ms) /* volumes that were created together share a scan */
		duty_due_at(&ss->scrubbing,
			    u64_max(due_ms * NS_PER_MS, rt_wall_ns(node_rt(n)) + ss->scrubbing.rest_ns));
	return -1;
}

static void due_find(struct duty *d)
{
	const struct scrub_settings settings = scrub_settings_load(d->node);
	struct node_why why;
	struct uuid *ids;
	size_t count;
	if (node_volume_ids(d->node, "", &ids, &count, &why) != 0)
		return;
	d->news = NEWS_PLACEMENT | NEWS_OF(DOCUMENT_SCRUB) | NEWS_OF(DOCUMENT_SCRUB_SETTINGS);
	d->rest_ns = u64_max(TICK_NS, count * SCAN_VOLUME_NS);
	if (settings.interval_s) /* for the volumes that are created meanwhile */
		duty_due_in(d, u64_max(settings.interval_s * NS_PER_S, d->rest_ns));
	for (size_t i = 0; i < count; i++) {
		const int64_t since_ms = due_since_ms(d->ctx, &settings, &ids[i]);
		if (since_ms >= 0)
			duty_offer(d, &ids[i], since_ms);
	}
	free(ids);
}

static bool is_busy(const struct scrubs *ss)
{
	const struct scrub_run *run;
	list_for_each (run, &ss->runs, link)
		if (run->is_automatic && rt_now_ns(node_rt(ss->node)) < run->advanced_ns + STUCK_NS)
			return true;
	return false;
}

static void due_scrub(struct duty *d, const struct uuid *id)
{
	const struct scrub_settings settings = scrub_settings_load(d->node);
	if (!is_busy(d->ctx) && due_since_ms(d->ctx, &settings, id) >= 0)
		(void)scrub_run_automatic(d->ctx, id, settings.bytes_per_s);
	while (is_busy(d->ctx) && !node_is_stopping(d->node))
		fiber_sleep(TICK_NS);
}

/* A pool only counts its checksum errors, and tells nobody. */
static void pools_poll(struct duty *d)
{
	duty_offer(d, NULL, 0);
	duty_due_in(d, TICK_NS);
}

static void pools_tend(struct duty *d, const struct uuid *unused)
{
	const struct scrub_settings settings = scrub_settings_load(d->node);
	(void)unused;
	scrub_pools_tend(d->ctx, &settings);
}

/* Not at once, because a new local volume is listed a moment later. */
static uint64_t record_expiry(struct node *n, const struct document *d)
{
	struct uuid id;
	if (!node_leads(n) || uuid_parse(d->name, &id) != 0 || job_volume_exists(n, &id))
		return OWNED_KEEP;
	return owned_expiry(n, document_u64(d->value, "finished_ms") * NS_PER_MS, ORPHAN_AGE_MS * NS_PER_MS);
}

void scrubs_start(struct scrubs *ss)
{
	ss->started_ns = rt_now_ns(node_rt(ss->node));
	ss->tending = (struct duty){"scrub-pools", ss, pools_poll, pools_tend, .rest_ns = TICK_NS};
	ss->scrubbing = (struct duty){"scrubber", ss, due_find, due_scrub};
	ss->records = (struct owned_records){DOCUMENT_SCRUB, record_expiry};
	duty_start(ss->node, &ss->tending);
	duty_start(ss->node, &ss->scrubbing);
	owned_records_start(ss->node, &ss->records, 0);
}
