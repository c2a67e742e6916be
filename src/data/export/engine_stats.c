/*
 * engine_stats.c: what passed through each export, kept by the id of what it served for as long as that exists.
 */
#include "data/export/engine_internal.h"

struct record {
	struct list link;
	uint64_t serial; /* grows along the list */
	struct engine_target target;
	struct engine_stats stats;
	struct waitq room;
};

static struct record *find(struct engines *set, const struct engine_target *target)
{
	struct record *r;
	list_for_each (r, &set->records, link)
		if (engine_target_equal(&r->target, target))
			return r;
	return NULL;
}

static void forget(struct record *r)
{
	assert(r->stats.open_count == 0);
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
			forget(r);
}

struct engine_stats *engine_record_get(struct engines *set, const struct engine_target *target,
				       struct waitq **room)
{
	struct record *r = find(set, target);
	if (!r) {
		forget_the_gone(set); /* so that what comes and goes does not pile up where nobody walks */
		r = mem_zalloc(sizeof(*r));
		r->serial = ++set->records_made;
		waitq_init(&r->room);
		list_add_tail(&set->records, &r->link);
	}
	r->target = *target;
	*room = &r->room;
	return &r->stats;
}

void engine_records_forget(struct engines *set, const struct pool *pool, const struct engine_mirror *mirror)
{
	struct record *r, *tmp;
	list_for_each_safe (r, tmp, &set->records, link)
		if (r->target.pool == pool && r->target.mirror == mirror)
			forget(r);
}

void engine_records_free(struct engines *set)
{
	struct record *r, *tmp;
	list_for_each_safe (r, tmp, &set->records, link)
		forget(r);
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
