/*
 * scrubber.c: the loop that starts the scrubs that are due on this node, one at a time.
 *
 * Volumes are scanned only when one may have become due: its time has come, a volume has arrived, or a pool or the settings have changed.
 */
#include "control/scrub/scrub_impl.h"

#include "control/cluster/cluster.h"
#include "control/context/node_impl.h"

#define TICK_NS		  NS_PER_S
#define SCAN_MAX_NS	  (600 * NS_PER_S)
#define SCAN_DEFERRED_NS  (2 * NS_PER_S)
#define SCAN_VOLUME_NS	  (10 * NS_PER_MS) /* the least time between two scans, for each volume */
#define SCAN_TURN_VOLUMES 32u		   /* then the requests of clients have their turn */
#define WARM_UP_NS	  (600 * NS_PER_S) /* after a start the disks are left to resyncs */
#define STUCK_NS	  (60 * NS_PER_S) /* a scrub that waits for its volume holds no other up for longer */
#define SWEEP_NS	  (3600 * NS_PER_S)
#define ORPHAN_AGE_MS	  (SCRUB_DAY_S * 1000)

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

/* Differs whenever a volume may have come to this node, or was asked for. */
struct news {
	uint64_t placement, nodes_and_pools, settings, volume_requests, pool_openings;
};

struct scrubber {
	struct scrubs *ss;
	struct scrub_settings settings;
	struct id_list queue;
	size_t taken;
	struct news seen;
	uint64_t started_ns, scan_earliest_ns, scan_latest_ns;
};

static struct news news_now(struct node *n)
{
	const struct facts *facts = node_facts(n);
	struct news now = {facts->change_of_placement, facts->change_of_all,
			   document_changes(facts, DOCUMENT_SCRUB_SETTINGS), n->mirrors->scrub_requests};
	const struct node_pool *p;
	list_for_each (p, &n->pools->list, link)
		now.pool_openings += pool_is_open(p) ? p->opens : 0;
	return now;
}

/* If it is not due, the next scan is brought forward to when it will be. */
static enum scrub_reason volume_due(struct scrubber *s, const struct uuid *id)
{
	struct node *n = s->ss->node;
	struct scrub_subject subject;
	struct scrub_record record;
	const uint64_t now_ns = rt_now_ns(node_rt(n)), now_ms = scrub_now_ms(n);
	const uint64_t warm_ns = s->started_ns + u64_min(WARM_UP_NS, s->settings.interval_s * NS_PER_S);
	uint64_t due_ms;
	if (!scrub_subject_here(n, id, &subject))
		return SCRUB_NOT_DUE;
	scrub_record_load(n, id, &record);
	enum scrub_reason reason = scrub_due(&s->settings, &subject, &record, now_ms, &due_ms);
	if (reason == SCRUB_NOT_DUE && due_ms)
		s->scan_latest_ns = u64_min(s->scan_latest_ns, now_ns + (due_ms - now_ms) * NS_PER_MS);
	/* The end of a rebuild is no news. */
	if (subject.is_out_of_sync &&
	    (subject.request_ms > record.last.request_ms || record.last.unreadable_bytes))
		s->scan_latest_ns = u64_min(s->scan_latest_ns, now_ns + SCAN_DEFERRED_NS);
	if (reason == SCRUB_PERIODIC && now_ns < warm_ns) {
		s->scan_latest_ns = u64_min(s->scan_latest_ns, warm_ns);
		return SCRUB_NOT_DUE;
	}
	return scrub_run_find(s->ss, id) ? SCRUB_NOT_DUE : reason;
}

static void scan(struct scrubber *s)
{
	struct node *n = s->ss->node;
	struct id_list periodic = {0};
	struct node_why why;
	struct uuid *ids;
	size_t count;
	if (node_volume_ids(n, "", &ids, &count, &why) != 0)
		return;
	const uint64_t now_ns = rt_now_ns(node_rt(n)), interval_ns = s->settings.interval_s * NS_PER_S;
	s->scan_earliest_ns = now_ns + count * SCAN_VOLUME_NS;
	s->scan_latest_ns = now_ns + (interval_ns ? u64_min(interval_ns, SCAN_MAX_NS) : SCAN_MAX_NS);
	s->queue.count = s->taken = 0;
	for (size_t i = 0; i < count; i++) {
		enum scrub_reason reason = volume_due(s, &ids[i]);
		if (reason != SCRUB_NOT_DUE)
			id_push(reason == SCRUB_PERIODIC ? &periodic : &s->queue, &ids[i]);
		if (i % SCAN_TURN_VOLUMES == SCAN_TURN_VOLUMES - 1)
			fiber_yield();
	}
	for (size_t i = 0; i < periodic.count; i++)
		id_push(&s->queue, &periodic.ids[i]);
	if (s->queue.count) /* one of them may not start, or not finish */
		s->scan_latest_ns = now_ns;
	free(periodic.ids);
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

/* The queue is worked off before the next scan, so no volume starves if a round takes longer than the interval. */
static void next_start(struct scrubber *s)
{
	struct node *n = s->ss->node;
	const uint64_t now_ns = rt_now_ns(node_rt(n));
	const struct news news = news_now(n);
	if (s->taken == s->queue.count && now_ns >= s->scan_earliest_ns &&
	    (now_ns >= s->scan_latest_ns || memcmp(&news, &s->seen, sizeof(news)) != 0)) {
		s->seen = news;
		scan(s);
	}
	while (s->taken < s->queue.count && !node_is_stopping(n)) {
		const struct uuid *id = &s->queue.ids[s->taken++];
		if (volume_due(s, id) != SCRUB_NOT_DUE &&
		    scrub_run_automatic(s->ss, id, s->settings.bytes_per_s))
			return;
		fiber_yield();
	}
}

static bool is_orphan(const struct node *n, const struct document *d)
{
	const struct facts *facts = node_facts(n);
	const struct fact_pool *pool;
	struct uuid id;
	/* A new local volume is listed a moment later. */
	if (uuid_parse(d->name, &id) != 0 || facts_volume(facts, &id) ||
	    document_u64(d->value, "finished_ms") + ORPHAN_AGE_MS > scrub_now_ms(n))
		return false;
	list_for_each (pool, &facts->pools, link)
		if (facts_local(facts, &pool->id, &id))
			return false;
	return true;
}

/* Deletes the records of deleted volumes. */
static void orphans_sweep(struct node *n)
{
	char name[UUID_TEXT_LEN + 1];
	struct id_list orphans = {0};
	struct node_why why;
	struct uuid id;
	document_for_each(d, node_facts(n), DOCUMENT_SCRUB)
	{
		if (is_orphan(n, d) && uuid_parse(d->name, &id) == 0)
			id_push(&orphans, &id);
	}
	for (size_t i = 0; i < orphans.count; i++) {
		const struct document *d = document_find_id(node_facts(n), DOCUMENT_SCRUB, &orphans.ids[i]);
		if (d && document_put(n, DOCUMENT_SCRUB, uuid_format(&orphans.ids[i], name), NULL,
				      d->revision, &why))
			break;
	}
	free(orphans.ids);
}

static void scrubber_main(void *arg)
{
	struct scrubber s = {.ss = arg};
	struct node *n = s.ss->node;
	s.started_ns = rt_now_ns(node_rt(n));
	for (uint64_t sweep_ns = s.started_ns + SWEEP_NS; !node_is_stopping(n); fiber_sleep(TICK_NS)) {
		if (!node_facts(n) || !node_meta_is_usable(n))
			continue;
		s.settings = scrub_settings_load(n);
		scrub_pools_tend(s.ss, &s.settings);
		if (node_facts(n) && !is_busy(s.ss))
			next_start(&s);
		if (rt_now_ns(node_rt(n)) >= sweep_ns && node_leads(n)) {
			orphans_sweep(n);
			sweep_ns = rt_now_ns(node_rt(n)) + SWEEP_NS;
		}
	}
	free(s.queue.ids);
	group_done(&n->keepers);
}

void scrubs_start(struct scrubs *ss)
{
	group_add(&ss->node->keepers, 1);
	fiber_spawn_big(node_rt(ss->node), "scrubber", scrubber_main, ss);
}
