/*
 * engine_stats.c: what passed through each export, kept by the id of what it served for as long as that exists.
 */
#include "data/export/engine_internal.h"
#include "data/export/engine_traffic.h"

#include <stdatomic.h>

struct record {
	struct list link;
	uint64_t serial; /* grows along the list */
	struct engine_target target;
	struct engine_stats stats;
	struct waitq room;
	struct fairness fairness;

	bool is_used; /* since it was collected; it is then in newly_used or in used_records */
	struct record *next_used;
	struct list used_link;
	struct engine_traffic collected;
};

static struct record *find(struct engines *set, const struct engine_target *target)
{
	struct record *r;
	list_for_each (r, &set->records, link)
		if (engine_target_equal(&r->target, target))
			return r;
	return NULL;
}

void engine_record_used(struct engines *set, struct engine_stats *stats)
{
	struct record *r = container_of(stats, struct record, stats);
	if (likely(r->is_used))
		return;
	r->is_used = true;
	r->next_used = set->newly_used;
	while (!atomic_compare_exchange_weak(&set->newly_used, &r->next_used, r))
		continue;
}

static void newly_used_take(struct engines *set)
{
	for (struct record *r = atomic_exchange(&set->newly_used, NULL); r; r = r->next_used)
		list_add_tail(&set->used_records, &r->used_link);
}

static struct engine_traffic traffic_take(struct engines *set, struct record *r)
{
	struct engine_traffic traffic;
	RT_CLAIM(r->stats.open_count ? engine_target_reactor(&r->target) : set->rt);
	assert(r->is_used);
	r->is_used = false;
	for (int op = 0; op < ENGINE_OPS; op++) {
		traffic.ops[op] = r->stats.ops[op] - r->collected.ops[op];
		traffic.bytes[op] = r->stats.bytes[op] - r->collected.bytes[op];
		traffic.took_ns[op] = r->stats.latency_ns[op].sum - r->collected.took_ns[op];
		r->collected.ops[op] += traffic.ops[op];
		r->collected.bytes[op] += traffic.bytes[op];
		r->collected.took_ns[op] += traffic.took_ns[op];
	}
	return traffic;
}

void engines_traffic_collect(struct engines *set, engine_traffic_fn *fn, void *ctx)
{
	newly_used_take(set);
	while (!list_empty(&set->used_records)) {
		struct record *r = list_pop(&set->used_records, struct record, used_link);
		const struct engine_traffic traffic = traffic_take(set, r);
		if (!engine_target_is_snapshot(&r->target))
			fn(ctx, &r->target.id, &traffic);
	}
}

static void forget(struct engines *set, struct record *r)
{
	assert(r->stats.open_count == 0);
	if (r->is_used) {
		newly_used_take(set);
		list_del(&r->used_link);
	}
	list_del(&r->link);
	free(r);
}

bool engine_target_exists(const struct engine_target *t)
{
	struct volume_info volume;
	struct snapshot_info snapshot;
	struct replica_layer layer;
	bool is_snapshot = engine_target_is_snapshot(t);
	if (t->mirror) /* a volume's ends with its mirror */
		return !is_snapshot || engine_mirror_snapshot(t->mirror, NULL, &t->id, &layer) == 0;
	return is_snapshot ? snapshot_get(t->pool, &t->id, &snapshot) == 0
			   : volume_get(t->pool, &t->id, &volume) == 0;
}

static void forget_the_gone(struct engines *set)
{
	struct record *r, *tmp;
	list_for_each_safe (r, tmp, &set->records, link)
		if (r->stats.open_count == 0 && !engine_target_exists(&r->target))
			forget(set, r);
}

struct engine_stats *engine_record_get(struct engines *set, const struct engine_target *target,
				       struct waitq **room, struct fairness **fairness)
{
	struct record *r = find(set, target);
	if (!r) {
		forget_the_gone(set); /* so that what comes and goes does not pile up where nobody walks */
		r = mem_zalloc(sizeof(*r));
		r->serial = ++set->records_made;
		waitq_init(&r->room);
		fairness_init(&r->fairness);
		list_add_tail(&set->records, &r->link);
	}
	r->target = *target;
	*room = &r->room;
	*fairness = &r->fairness;
	return &r->stats;
}

void engine_records_forget(struct engines *set, const struct pool *pool, const struct engine_mirror *mirror)
{
	struct record *r, *tmp;
	list_for_each_safe (r, tmp, &set->records, link)
		if (r->target.pool == pool && r->target.mirror == mirror)
			forget(set, r);
}

void engine_records_free(struct engines *set)
{
	struct record *r, *tmp;
	list_for_each_safe (r, tmp, &set->records, link)
		forget(set, r);
}

void engine_records_rename(struct engines *set, const struct engine_mirror *mirror)
{
	struct record *r;
	list_for_each (r, &set->records, link)
		if (r->target.mirror == mirror)
			engine_target_rename(&r->target);
}

void engine_records_adopt(struct engines *set, const struct pool *pool, struct engine_mirror *m)
{
	struct record *r;
	list_for_each (r, &set->records, link)
		engine_target_adopt(&r->target, pool, m);
}

bool engines_was_written(struct engines *set, const struct uuid *volume_id)
{
	const struct record *r;
	list_for_each (r, &set->records, link) {
		if (!uuid_equal(&r->target.id, volume_id))
			continue;
		RT_CLAIM(r->stats.open_count ? engine_target_reactor(&r->target) : set->rt);
		if (r->stats.ops[ENGINE_WRITE] || r->stats.ops[ENGINE_ZERO] || r->stats.ops[ENGINE_TRIM])
			return true;
	}
	return false;
}

void engines_stats_walk(struct engines *set,
			bool (*fn)(void *ctx, const char *name, const struct engine_stats *s), void *ctx)
{
	uint64_t place = 0;
	(void)engines_stats_go_on(set, &place, fn, ctx);
}

bool engines_stats_go_on(struct engines *set, uint64_t *place,
			 bool (*fn)(void *ctx, const char *name, const struct engine_stats *s), void *ctx)
{
	struct record *r;
	if (*place == 0)
		forget_the_gone(set);
	list_for_each (r, &set->records, link) {
		if (r->serial <= *place)
			continue;
		*place = r->serial;
		struct engine_stats copy;
		if (r->stats.open_count) { /* else nothing changes them */
			RT_CLAIM(engine_target_reactor(&r->target));
			copy = r->stats;
		}
		if (!fn(ctx, r->target.name, r->stats.open_count ? &copy : &r->stats))
			return true;
	}
	return false;
}

const char *engine_op_name(enum engine_op op)
{
	static const char *const names[ENGINE_OPS] = {
		[ENGINE_READ] = "read", [ENGINE_WRITE] = "write", [ENGINE_ZERO] = "zero",
		[ENGINE_TRIM] = "trim", [ENGINE_FLUSH] = "flush",
	};
	return names[op];
}
