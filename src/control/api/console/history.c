/*
 * history.c: the recent past of this node's I/O and pool usage, in memory, so that graphs need no Prometheus.
 *
 * Time is cut into slots of the wall clock, and a slot holds sums. So the history of the cluster, or of a volume whose primary has moved, is
 * the sum of the nodes' slots.
 */
#include "base/budget.h"
#include "control/api/console/routes_console.h"
#include "control/api/health/survey.h"

#include <stdio.h>

#define SLOT_S		 5u
#define SLOTS		 (3600 / SLOT_S)
#define VOLUMES_MAX	 512u /* with a ring of 17 KiB; further ones count only in the node's total */
#define POOL_STEP_NS	 (300 * NS_PER_S)
#define POOL_SAMPLES	 288u /* a day */
#define FORECAST_WINDOWS 5u   /* a forecast reaches so many times as far ahead as it has looked back */

enum series { READ_OPS, WRITE_OPS, READ_BYTES, WRITE_BYTES, READ_US, WRITE_US, SERIES };
static const char *const series_names[SERIES] = {"read_ops",	"write_ops", "read_bytes",
						 "write_bytes", "read_us",   "write_us"};

struct ring {
	uint64_t last_slot; /* that was written; the SLOTS up to it are valid */
	float sums[SLOTS][SERIES];
};

/* A volume that has served requests in the last hour. */
struct watched {
	struct list link;
	struct hnode by_id;
	struct uuid id;
	struct ring ring;
};

struct pool_usage {
	struct list link;
	struct uuid id;
	uint64_t seen_slot, sample_count;
	struct {
		uint64_t ns, used_bytes;
	} samples[POOL_SAMPLES], latest;
};

struct history {
	struct api *api;
	uint64_t slot; /* the latest that was sampled */
	struct ring total;
	struct list watched; /* the longest idle first */
	struct list pools;
	struct htab by_id;
};

static void ring_add(struct ring *r, uint64_t slot, const uint64_t amounts[SERIES])
{
	if (slot < r->last_slot || slot - r->last_slot >= SLOTS) /* also when the clock was set back */
		memset(r->sums, 0, sizeof(r->sums));
	else
		for (uint64_t s = r->last_slot + 1; s <= slot; s++)
			memset(r->sums[s % SLOTS], 0, sizeof(r->sums[0]));
	r->last_slot = slot;
	for (int i = 0; i < SERIES; i++)
		r->sums[slot % SLOTS][i] += (float)amounts[i];
}

static uint64_t ring_get(const struct ring *r, uint64_t slot, enum series series)
{
	return r && slot <= r->last_slot && r->last_slot - slot < SLOTS
		       ? (uint64_t)r->sums[slot % SLOTS][series]
		       : 0;
}

static struct watched *watched_find(const struct history *h, const struct uuid *id)
{
	for (struct hnode *n = htab_first(&h->by_id, uuid_hash(id)); n; n = htab_next(n)) {
		struct watched *w = container_of(n, struct watched, by_id);
		if (uuid_equal(&w->id, id))
			return w;
	}
	return NULL;
}

/* ---- sampling ---- */

static void volume_sample(void *ctx, const struct uuid *id, const struct engine_traffic *t)
{
	struct history *h = ctx;
	const uint64_t amounts[SERIES] = {t->ops[ENGINE_READ],
					  t->ops[ENGINE_WRITE],
					  t->bytes[ENGINE_READ],
					  t->bytes[ENGINE_WRITE],
					  t->took_ns[ENGINE_READ] / NS_PER_US,
					  t->took_ns[ENGINE_WRITE] / NS_PER_US};
	if (!(amounts[READ_OPS] | amounts[WRITE_OPS]))
		return;
	ring_add(&h->total, h->slot, amounts);
	struct watched *w = watched_find(h, id);
	if (w) {
		list_del(&w->link);
	} else if (h->by_id.count < VOLUMES_MAX && !budget_is_full()) {
		w = mem_zalloc(sizeof(*w));
		w->id = *id;
		htab_insert(&h->by_id, &w->by_id, uuid_hash(id));
	} else {
		return;
	}
	list_add_tail(&h->watched, &w->link);
	ring_add(&w->ring, h->slot, amounts);
}

static bool pool_sample(void *ctx, const struct node_pool_info *info)
{
	struct history *h = ctx;
	struct pool_usage *p, *found = NULL;
	if (!info->has_stats)
		return true;
	list_for_each (p, &h->pools, link)
		if (uuid_equal(&p->id, &info->id))
			found = p;
	if (!found) {
		found = mem_zalloc(sizeof(*found));
		found->id = info->id;
		list_add_tail(&h->pools, &found->link);
	}
	p = found;
	p->seen_slot = h->slot;
	p->latest.ns = rt_now_ns(node_rt(h->api->node));
	p->latest.used_bytes =
		info->stats.total_bytes - u64_min(info->stats.total_bytes, info->stats.free_bytes);
	if (!p->sample_count ||
	    p->latest.ns >= p->samples[(p->sample_count - 1) % POOL_SAMPLES].ns + POOL_STEP_NS)
		p->samples[p->sample_count++ % POOL_SAMPLES] = p->latest;
	return true;
}

static void history_prune(struct history *h)
{
	struct watched *w, *next;
	struct pool_usage *p, *next_pool;
	list_for_each_safe (w, next, &h->watched, link) {
		if (h->slot - w->ring.last_slot < SLOTS)
			break;
		list_del(&w->link);
		htab_remove(&h->by_id, &w->by_id);
		free(w);
	}
	list_for_each_safe (p, next_pool, &h->pools, link) {
		if (p->seen_slot == h->slot)
			continue;
		list_del(&p->link);
		free(p);
	}
}

static void history_main(void *arg)
{
	struct history *h = arg;
	struct node *n = h->api->node;
	const uint64_t slot_ns = SLOT_S * NS_PER_S;
	for (;;) {
		fiber_sleep(slot_ns - rt_wall_ns(node_rt(n)) % slot_ns + 10 * NS_PER_MS);
		h->slot = rt_wall_ns(node_rt(n)) / slot_ns - 1;
		node_traffic_collect(n, volume_sample, h);
		node_pool_walk(n, pool_sample, h);
		history_prune(h);
	}
}

void api_history_start(struct api *api)
{
	struct history *h = api->history = mem_zalloc(sizeof(*h));
	h->api = api;
	list_init(&h->watched);
	list_init(&h->pools);
	fiber_spawn_big(node_rt(api->node), "history", history_main, h);
}

/* ---- the forecast ---- */

/* Between the samples that are `first` and `last` places before the newest. */
static uint64_t growth_per_day(const struct pool_usage *p, size_t first, size_t last)
{
	const size_t from = (p->sample_count - 1 - first) % POOL_SAMPLES,
		     to = (p->sample_count - 1 - last) % POOL_SAMPLES;
	const uint64_t grown_bytes =
		u64_max(p->samples[to].used_bytes, p->samples[from].used_bytes) - p->samples[from].used_bytes;
	return (uint64_t)((double)grown_bytes / (double)(p->samples[to].ns - p->samples[from].ns) * 86400 *
			  NS_PER_S);
}

/* A burst is no trend, so growth counts only as far as each quarter of a window has had it. The whole day may have one quiet quarter. */
uint64_t history_pool_fills_up(const struct history *h, const struct uuid *pool_id, uint64_t left_bytes)
{
	static const struct {
		size_t quarter_samples, quiet_quarters;
	} windows[] = {{6, 0}, {24, 0}, {(POOL_SAMPLES - 1) / 4, 1}};
	const struct pool_usage *p, *found = NULL;
	if (!h)
		return 0;
	list_for_each (p, &h->pools, link)
		if (uuid_equal(&p->id, pool_id))
			found = p;
	for (size_t w = 0;
	     found && w < ARRAY_COUNT(windows) && 4 * windows[w].quarter_samples < found->sample_count; w++) {
		const size_t step = windows[w].quarter_samples;
		const double days_ahead =
			(double)(FORECAST_WINDOWS * 4 * step * POOL_STEP_NS) / (86400.0 * NS_PER_S);
		const uint64_t enough = (uint64_t)((double)left_bytes / days_ahead),
			       whole = growth_per_day(found, 4 * step, 0);
		size_t quiet = 0;
		for (size_t q = 0; q < 4; q++)
			quiet += growth_per_day(found, (q + 1) * step, q * step) <= enough / 2;
		if (whole > enough && quiet <= windows[w].quiet_quarters)
			return whole;
	}
	return 0;
}

/* ---- GET /v1/history ---- */

static struct js *show_pools(const struct history *h)
{
	struct js *list = js_array();
	const struct pool_usage *p;
	if (!h)
		return list;
	list_for_each (p, &h->pools, link) {
		size_t oldest = p->sample_count > POOL_SAMPLES ? p->sample_count % POOL_SAMPLES : 0;
		uint64_t before_bytes = p->samples[oldest].used_bytes;
		struct js *o = js_object();
		js_set_uuid(o, "id", &p->id);
		js_set_u64(o, "window_s", (p->latest.ns - p->samples[oldest].ns) / NS_PER_S);
		js_set_u64(o, "grown_bytes", u64_max(p->latest.used_bytes, before_bytes) - before_bytes);
		js_push(list, o);
	}
	return list;
}

int history_get(struct call *c)
{
	const struct history *h = c->api->history;
	const struct ring *ring = h ? &h->total : NULL;
	char here[NODE_NAME_SIZE], id[UUID_TEXT_LEN + 1], target[128];
	/* The slot that has just ended is left out until every node has had a second to sample it. */
	uint64_t end = (rt_wall_ns(node_rt(c->api->node)) / NS_PER_S - !c->request->is_passed_on) / SLOT_S;
	uint64_t start =
		u64_min(end, u64_max(arg_number(c, "since_s", 0) / SLOT_S, end - u64_min(end, SLOTS)));
	size_t used = (size_t)snprintf(target, sizeof(target), "/v1/history?since_s=%llu",
				       (unsigned long long)start * SLOT_S);
	if (arg_is_set(c, "volume"))
		snprintf(target + used, sizeof(target) - used, "&volume=%s",
			 uuid_format(&arg(c, "volume")->uuid, id));
	struct elsewhere *others = elsewhere_all(c->api->node, here);
	others->deadline_ns = rt_now_ns(node_rt(c->api->node)) + SURVEY_PROMPT_NS;
	elsewhere_get(c, others, target);
	if (h && arg_is_set(c, "volume")) {
		const struct watched *w = watched_find(h, &arg(c, "volume")->uuid);
		ring = w ? &w->ring : NULL;
	}

	struct js *pools = show_pools(h);
	c->result = js_object();
	js_set_u64(c->result, "start_s", start * SLOT_S);
	js_set_u64(c->result, "interval_s", SLOT_S);
	for (enum series series = 0; series < SERIES; series++) {
		struct js *values = js_array();
		for (uint64_t slot = start; slot < end; slot++) {
			uint64_t sum = ring_get(ring, slot, series), theirs;
			for (uint32_t i = 0; i < others->count; i++) {
				const struct js *answer = others->of[i].answer;
				uint64_t first = document_u64(answer, "start_s") / SLOT_S;
				if (slot >= first &&
				    js_u64(js_at(js_get(answer, series_names[series]), slot - first),
					   &theirs))
					sum += theirs;
			}
			js_push(values, js_number(sum));
		}
		js_set(c->result, series_names[series], values);
	}
	for (uint32_t i = 0; i < others->count; i++)
		js_push_all(pools, js_get(others->of[i].answer, "pools"));
	js_set(c->result, "pools", pools);
	js_set(c->result, "left_out", elsewhere_left_out(c->api, others));
	elsewhere_free(others);
	return 0;
}
