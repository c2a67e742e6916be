/* runner.c: see runner.h. */
#include "control/runner/runner.h"

#include "base/prng.h"
#include "control/context/node_impl.h"

#define TICK_NS	    NS_PER_S /* to read the clocks, and the counters that wake nobody */
#define GATHER_NS   (10 * NS_PER_MS)
#define OFFERS_STEP 64u

static_assert(DOCUMENT_KIND_COUNT <= 29, "each has a bit of news");

struct offer {
	struct uuid id;
	int64_t rank;
};

struct worker {
	struct list link;
	struct duty *duty;
	uint32_t *shared_workers; /* that it counts in */
	struct uuid id;
};

void duty_wake(struct duty *d)
{
	d->is_stale = true;
}

void duty_due_at(struct duty *d, uint64_t wall_ns)
{
	d->due_wall_ns = u64_min(d->due_wall_ns, wall_ns);
}

void duty_due_in(struct duty *d, uint64_t ns)
{
	d->due_ns = u64_min(d->due_ns, rt_now_ns(node_rt(d->node)) + ns);
}

void duty_offer(struct duty *d, const struct uuid *id, int64_t rank)
{
	const struct worker *w;
	assert(!d->offers_taken && (id || d->parallel <= 1));
	list_for_each (w, &d->workers, link)
		if (id && uuid_equal(&w->id, id))
			return;
	if (d->offer_count % OFFERS_STEP == 0)
		d->offers = mem_realloc(d->offers, (d->offer_count + OFFERS_STEP) * sizeof(*d->offers));
	d->offers[d->offer_count++] = (struct offer){id ? *id : (struct uuid){{0}}, rank};
}

bool duty_has_offers(const struct duty *d)
{
	return d->offers_taken < d->offer_count && !node_is_stopping(d->node) &&
	       (d->needs_no_metastore || node_meta_is_usable(d->node));
}

static void offers_drop(struct duty *d)
{
	free(d->offers);
	d->offers = NULL;
	d->offer_count = d->offers_taken = 0;
}

static int offer_compare(const void *a, const void *b)
{
	const struct offer *x = a, *y = b;
	return x->rank != y->rank ? (x->rank > y->rank) - (x->rank < y->rank)
				  : memcmp(&x->id, &y->id, sizeof(x->id));
}

static void worker_main(void *arg)
{
	struct worker *w = arg;
	struct duty *d = w->duty;
	while (duty_has_offers(d) && d->shared_workers == w->shared_workers) {
		w->id = d->offers[d->offers_taken++].id;
		d->work(d, &w->id);
		fiber_yield();
	}
	duty_wake(d); /* for what failed, and what became due meanwhile */
	if (w->shared_workers)
		++*w->shared_workers;
	d->worker_count--;
	list_del(&w->link);
	free(w);
	group_done(&d->node->keepers);
}

static void workers_start(struct duty *d)
{
	size_t wanted = duty_has_offers(d) ? d->offer_count - d->offers_taken : 0;
	for (;
	     wanted && d->worker_count < u64_or(d->parallel, 1) && (!d->shared_workers || *d->shared_workers);
	     wanted--) {
		struct worker *w = mem_alloc(sizeof(*w));
		*w = (struct worker){.duty = d, .shared_workers = d->shared_workers};
		if (w->shared_workers)
			--*w->shared_workers;
		d->worker_count++;
		list_add_tail(&d->workers, &w->link);
		group_add(&d->node->keepers, 1);
		fiber_spawn_big(node_rt(d->node), d->name, worker_main, w);
	}
}

/* Differs whenever there is such news. */
static uint64_t news_digest(const struct node *n, uint32_t news)
{
	const struct facts *facts = &n->meta->facts;
	const struct node_pool *p;
	struct {
		uint64_t change, revision, leads, openings, volumes, is_in_use;
	} now = {facts->change_of_table};
	if (news & NEWS_RECORDS)
		now.revision = node_facts_revision(n);
	if (news & NEWS_PLACEMENT) {
		now.change = u64_max(facts->change_of_all, facts->change_of_placement);
		now.leads = node_leads(n);
		list_for_each (p, &n->pools->list, link)
			now.openings += pool_is_open(p) ? p->opens : 0;
	}
	if (news & NEWS_VOLUMES)
		now.volumes = facts->deletions + n->signals->volume_changes;
	if (news & NEWS_CLIENTS)
		now.is_in_use = engines_are_in_use(n->options.engines);
	for (enum document_kind kind = 0; kind < DOCUMENT_KIND_COUNT; kind++)
		if (news & NEWS_OF(kind))
			now.change = u64_max(now.change, document_changes(facts, kind));
	return hash_bytes(&now, sizeof(now));
}

/* Returns by when it needs its next step. */
static uint64_t duty_step(struct duty *d)
{
	struct rt *rt = node_rt(d->node);
	const uint64_t now_ns = rt_now_ns(rt), wall_ns = rt_wall_ns(rt);
	d->is_stale |= d->news_seen != news_digest(d->node, d->news);
	d->is_stale |= d->needs_no_metastore && !node_meta_is_usable(d->node);
	const int64_t stepped_ns = (int64_t)((wall_ns - d->found_wall_ns) - (now_ns - d->found_ns));
	if (now_ns >= d->due_ns || wall_ns >= d->due_wall_ns || llabs(stepped_ns) > (int64_t)TICK_NS ||
	    (d->is_stale && now_ns >= d->found_ns + d->rest_ns) ||
	    (d->urgent_news && d->urgent_news_seen != news_digest(d->node, d->urgent_news))) {
		offers_drop(d);
		d->is_stale = false;
		d->found_ns = now_ns;
		d->found_wall_ns = wall_ns;
		d->due_ns = d->due_wall_ns = UINT64_MAX;
		d->find(d);
		d->news_seen = news_digest(d->node, d->news);
		d->urgent_news_seen = news_digest(d->node, d->urgent_news);
		if (d->offers)
			qsort(d->offers, d->offer_count, sizeof(*d->offers), offer_compare);
		fiber_yield();
	}
	workers_start(d);
	const uint64_t due_ns =
		u64_min(d->due_ns, now_ns + u64_min(u64_max(d->due_wall_ns, wall_ns) - wall_ns, TICK_NS));
	return d->is_stale ? u64_min(due_ns, d->found_ns + d->rest_ns) : due_ns;
}

static void runner_main(void *arg)
{
	struct node *n = arg;
	struct duty *d;
	while (!node_is_stopping(n)) {
		const uint64_t revision = node_facts_revision(n);
		uint64_t deadline_ns = rt_now_ns(node_rt(n)) + TICK_NS;
		list_for_each (d, &n->duties, link)
			if (node_facts(n) || d->needs_no_metastore)
				deadline_ns = u64_min(deadline_ns, duty_step(d));
		fiber_sleep(GATHER_NS);
		node_facts_wait(n, revision, deadline_ns);
	}
	list_for_each (d, &n->duties, link) {
		offers_drop(d);
		if (d->stop)
			d->stop(d);
	}
	group_done(&n->keepers);
}

void duty_start(struct node *n, struct duty *d)
{
	assert(!d->node);
	if (list_empty(&n->duties)) {
		group_add(&n->keepers, 1);
		fiber_spawn_big(node_rt(n), "runner", runner_main, n);
	}
	d->node = n;
	list_init(&d->workers);
	list_add_tail(&n->duties, &d->link);
}

bool duty_end(struct duty *d)
{
	offers_drop(d);
	if (!d->worker_count)
		list_del(&d->link);
	return !d->worker_count;
}
