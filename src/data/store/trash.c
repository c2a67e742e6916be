/*
 * trash.c: what the trash holds, and when it gives that up. See pool_trash.h; volume.c moves volumes in and out.
 *
 * An entry's name has all that is needed here, in hex: ~trash-DELETED_MS-KEEP_S-ID. So names sort by age.
 */
#include "data/store/trash.h"

#include "base/log.h"
#include "data/store/backing.h"
#include "data/store/job.h"

#include <stdio.h>

#define MARGIN_PARTS	 25u /* of the pool are kept really free, so that writes seldom wait for the trash */
#define MARGIN_MAX_BYTES (2 * GiB)
#define DISCARD_LOOK_NS	 (20 * NS_PER_MS)
#define CLOCK_SETTLES_NS (600 * NS_PER_S)

struct uuid layer_id_follow(struct uuid layer_id, const struct uuid *was, const struct uuid *is)
{
	for (size_t i = 0; i < sizeof(layer_id.b); i++)
		layer_id.b[i] ^= was->b[i] ^ is->b[i];
	return layer_id;
}

/* ---- time ---- */

void trash_name(const struct pool *pool, const struct trash_spec *spec, char name[POOL_NAME_MAX + 1])
{
	snprintf(name, POOL_NAME_MAX + 1, TRASH_PREFIX "%012llx-%08x-%016llx",
		 (unsigned long long)(rt_wall_ns(pool->rt) / NS_PER_MS), spec->keep_s,
		 (unsigned long long)uuid_hash(&spec->id));
}

/* A clock that jumps must neither empty the trash nor keep it for ever. So the wall clock only says how old an entry was when the pool was
 * opened. That is believed after CLOCK_SETTLES_NS, and only as far as the clock still agrees. */
static struct trash_entry entry_of(const struct pool *pool, struct volume *v)
{
	char *end;
	const uint64_t deleted_ns = strtoull(v->name + strlen(TRASH_PREFIX), &end, 16) * NS_PER_MS;
	const uint64_t keep_ns = *end ? strtoull(end + 1, NULL, 16) * NS_PER_S : 0;
	const uint64_t now_ns = rt_now_ns(pool->rt), wall_ns = rt_wall_ns(pool->rt);
	const uint64_t wall_age_ns = wall_ns - u64_min(wall_ns, deleted_ns);
	if (!v->trash.seen_ns) {
		v->trash.seen_ns = now_ns;
		v->trash.age_then_ns = wall_age_ns;
	}
	const uint64_t watched_ns = now_ns - u64_min(now_ns, v->trash.seen_ns);
	const uint64_t before_ns =
		u64_min(v->trash.age_then_ns, keep_ns - u64_min(keep_ns, CLOCK_SETTLES_NS));
	const uint64_t age_ns = u64_max(watched_ns, u64_min(wall_age_ns, before_ns + watched_ns));
	return (struct trash_entry){v->id, deleted_ns, keep_ns - u64_min(keep_ns, age_ns),
				    v->trash.held_bytes};
}

/* ---- space ---- */

/* Marks the layers that the volume reads, and returns the size of those that no other has marked in this count. */
static uint64_t layers_mark(struct volume *v, uint64_t count, bool is_trash)
{
	struct layer *own;
	uint64_t bytes = 0;
	list_for_each (own, &v->layers, in_volume) {
		assert(own->volume == v);
		for (struct layer *l = own; l && l->trash_count != count; l = l->parent) {
			l->trash_count = count;
			l->is_trash_only = is_trash;
			l->is_evicted = l->is_evicted && !is_trash;
			bytes += layer_bytes(l);
		}
	}
	return bytes;
}

void trash_count(const struct pool *pool)
{
	struct pool_trash *t = (void *)(uintptr_t)&pool->trash; /* only a cache changes */
	struct volume *v;
	if (t->is_counted)
		return;
	t->is_counted = true;
	t->held_bytes = t->snapshot_count = 0;
	if (!t->entry_count)
		return;
	t->counts++;
	list_for_each (v, catalog_volumes(pool->catalog), age)
		if (!pool_name_is_trash(v->name))
			(void)layers_mark(v, t->counts, false);
	list_for_each (v, catalog_volumes(pool->catalog), age) {
		if (!pool_name_is_trash(v->name))
			continue;
		v->trash.held_bytes = layers_mark(v, t->counts, true);
		t->held_bytes += v->trash.held_bytes;
		t->snapshot_count += v->snapshot_count;
	}
}

/* Are the jobs still at an entry that was deleted here? *bytes are sure to come of that. */
static bool is_evicting(const struct pool *pool, uint64_t *bytes)
{
	const struct jobs *j = pool->jobs;
	const struct layer *l;
	bool has_work = false;
	*bytes = 0;
	if (!pool->trash.is_evicting || j->stopped || (j->idle && !j->kicked))
		return false;
	list_for_each (l, catalog_nameless(pool->catalog), nameless) {
		has_work |= l->is_evicted && layer_may_be_reaped(l);
		*bytes += l->is_evicted && l->is_trash_only ? layer_bytes(l) : 0;
	}
	return has_work;
}

bool trash_is_evicting(const struct pool *pool)
{
	return is_evicting(pool, &(uint64_t){0});
}

void trash_discount(const struct pool *pool, struct pool_stats *s)
{
	uint64_t coming_bytes;
	trash_count(pool);
	(void)is_evicting(pool, &coming_bytes);
	s->snapshot_count -= pool->trash.snapshot_count;
	const uint64_t bytes = u64_min(s->data_bytes, pool->trash.held_bytes + coming_bytes);
	if (!bytes || s->catalog_damaged) /* S9: such a pool gives nothing back */
		return;
	s->data_bytes -= bytes;
	s->free_bytes += bytes;
	s->disk_is_full = s->disk_is_full && backing_is_full(pool, s);
}

static bool is_short(const struct pool *pool)
{
	struct pool_stats s;
	uint64_t coming_bytes;
	pool_stats_with_trash(pool, &s);
	trash_count(pool);
	(void)is_evicting(pool, &coming_bytes);
	return s.free_bytes + coming_bytes <
	       s.reserve_bytes + u64_min((s.total_bytes - s.unbacked_bytes) / MARGIN_PARTS, MARGIN_MAX_BYTES);
}

/* ---- giving it up ---- */

/* One whose time is over; else, if one must go, the oldest. Those that are not known to free anything come last. NULL: none. */
static struct volume *victim_find(struct pool *pool, bool needs_space)
{
	struct volume *v, *oldest = NULL, *oldest_holder = NULL;
	if (!pool->trash.entry_count || pool->options.read_only || catalog_is_damaged(pool->catalog))
		return NULL;
	trash_count(pool);
	list_for_each (v, catalog_volumes(pool->catalog), age) {
		if (!pool_name_is_trash(v->name))
			continue;
		if (!entry_of(pool, v).left_ns)
			return v;
		if (!oldest || strcmp(v->name, oldest->name) < 0)
			oldest = v;
		if (v->trash.held_bytes && (!oldest_holder || strcmp(v->name, oldest_holder->name) < 0))
			oldest_holder = v;
	}
	if (pool->trash.entry_count > TRASH_ENTRIES_MAX)
		return oldest;
	return !needs_space ? NULL : oldest_holder ? oldest_holder : oldest;
}

void trash_entry_going(struct pool *pool, struct volume *v)
{
	struct layer *l;
	trash_count(pool);
	list_for_each (l, &v->layers, in_volume)
		l->is_evicted = true;
	for (l = v->head; l; l = l->parent) /* it may have kept these from being merged */
		l->is_evicted |= !l->named;
	pool->trash.is_evicting = true;
	jobs_kick(pool->jobs);
	if (pool_is_thin(pool) && v->trash.is_going && entry_of(pool, v).left_ns)
		discard_hurry(pool->discard);
}

/* Callers that come at the same time choose the same entry. */
static int evict(struct pool *pool, struct volume *v)
{
	const struct trash_entry e = entry_of(pool, v);
	assert(pool_name_is_trash(v->name)); /* S11 */
	if (!v->trash.is_going && e.left_ns)
		LOG_WARN("trash.evicted", "a deleted volume leaves the trash early, to make room in its pool",
			 F_UUID("pool", &pool->ident.id), F_UUID("entry", &e.id),
			 F_U64("bytes", e.held_bytes));
	else if (!v->trash.is_going)
		LOG_INFO("trash.expired", "a deleted volume's time in the trash is over",
			 F_UUID("pool", &pool->ident.id), F_UUID("entry", &e.id),
			 F_U64("bytes", e.held_bytes));
	v->trash.is_going = true;
	return volume_delete(pool, &e.id);
}

bool trash_retry(struct pool *pool, struct trash_retry *t, int err)
{
	const bool has_hurried = t->hurries != discard_hurry_count(pool->discard);
	if (err != OXE_NOSPC || !(t->may_help || has_hurried) || pool->failed)
		return false;
	const bool had_room = t->had_room;
	t->had_room = false;
	pool->trash.is_evicting = trash_is_evicting(pool);
	if (pool->trash.is_evicting) {
		pool->trash.is_awaited = true;
		waitq_wake_all(&pool->jobs->work);
		waitq_wait(&pool->jobs->changed);
	} else if (has_hurried || discard_is_hurrying(pool->discard)) {
		fiber_sleep(DISCARD_LOOK_NS);
	} else if (!had_room && !is_short(pool)) {
		t->had_room = true; /* it may have come since the refusal */
	} else if (pool->trash.entry_count) {
		struct volume *v = victim_find(pool, true);
		if (!v || evict(pool, v))
			return false;
	}
	const struct trash_retry next = trash_retry_begin(pool);
	t->may_help = next.may_help;
	t->hurries = next.hurries;
	return true;
}

bool pool_trash_is_due(struct pool *pool)
{
	RT_CLAIM(pool->rt);
	return pool->trash.entry_count && !pool->failed && victim_find(pool, is_short(pool));
}

void pool_trash_tend(struct pool *pool)
{
	RT_VISIT(pool->rt);
	for (struct volume *v; (v = victim_find(pool, is_short(pool))) && evict(pool, v) == 0;)
		continue;
}

/* ---- looking ---- */

struct trash_entry *pool_trash_list(struct pool *pool, size_t *count)
{
	RT_CLAIM(pool->rt);
	struct trash_entry *all = mem_alloc((pool->trash.entry_count + 1) * sizeof(*all));
	struct volume *v;
	*count = 0;
	trash_count(pool);
	list_for_each (v, catalog_volumes(pool->catalog), age)
		if (pool_name_is_trash(v->name))
			all[(*count)++] = entry_of(pool, v);
	assert(*count == pool->trash.entry_count);
	return all;
}

bool pool_trash_has(const struct pool *pool, const struct uuid *entry_id)
{
	RT_CLAIM(pool->rt);
	const struct volume *v = catalog_volume_by_id(pool->catalog, entry_id);
	return v && pool_name_is_trash(v->name);
}
