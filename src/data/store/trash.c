/*
 * trash.c: what the trash holds, and when it gives that up. See pool_trash.h; volume.c moves volumes in and out.
 *
 * An entry's name has all that is needed here, in hex: ~trash-DELETED_MS-KEEP_S-ID. So names sort by age.
 *
 * The trash holds space in two ways. The catalog says which layers only entries read. An entry also keeps a deleted snapshot under a volume from
 * being merged, and so holds the blocks that the volume has overwritten since. That *overlap* is counted from the maps, in the background.
 * It only grows while it applies, so an old count never offers space that is not there.
 */
#include "data/store/trash.h"

#include "base/log.h"
#include "base/prng.h"
#include "data/store/backing.h"
#include "data/store/job.h"
#include "data/store/layer_masks.h"
#include "data/store/pool_usage.h"

#include <stdio.h>

#define MARGIN_PARTS	  25u /* of the pool are kept really free, so that writes seldom wait for the trash */
#define MARGIN_MAX_BYTES  (2 * GiB)
#define DISCARD_LOOK_NS	  (20 * NS_PER_MS)
#define CLOCK_SETTLES_NS  (600 * NS_PER_S)
#define EMPTY_ENTRIES_FEW 64u /* take too little metadata to matter */
#define COUNT_STEP_READS  32u /* of a map, while the layers are held */
#define COUNT_TURN_NS	  (200 * NS_PER_MS)
/* Each read of a count is paid for by so much time, or so much new data, before the count is repeated. */
#define RECOUNT_READ_NS	   (50 * NS_PER_MS)
#define RECOUNT_READ_BYTES (512 * KiB)

/* Of a layer with its heir. */
struct overlap {
	uint64_t bytes;
	uint64_t floor; /* the number of the highest layer below that no merge would take; 0: none */
	uint64_t shape, heir_bytes; /* when the last count began; shape 0: there was none */
	uint64_t ended_ns, reads;
	uint64_t window, partial_bytes; /* of the count under way; FREES_END: there is none */
};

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

/* Marks a layer that a volume or snapshot reads, and its ancestors. One without a reader that only one of these walks passes has an heir. */
static void live_mark(struct layer *l, uint64_t count)
{
	for (struct layer *child = NULL; l; child = l, l = l->parent) {
		const bool is_new = l->trash_count != count;
		l->heir = is_new && !l->map.lost && !layer_has_live_reader(l) ? child : NULL;
		if (!is_new)
			return;
		l->trash_count = count;
		l->is_trash_only = false;
	}
}

/* Gives the entry the layers that nobody has marked in this count, and makes it the holder of those where it meets a volume's. */
static void entry_mark(struct volume *v, uint64_t count)
{
	struct layer *own, *l;
	list_for_each (own, &v->layers, in_volume) {
		assert(own->volume == v);
		for (l = own; l && l->trash_count != count; l = l->parent) {
			l->trash_count = count;
			l->is_trash_only = true;
			l->is_evicted = false;
			v->trash.held_bytes += layer_bytes(l);
		}
		if (l && l->heir && !l->holder && !layer_may_be_reaped(l)) {
			l->holder = v;
			l->is_evicted = false;
		}
	}
}

/* For a run of layers that would all be merged into one. An overlap may lie in any of them up to its own, so it is taken off from there down. */
static void run_count(struct layer *bottom)
{
	const uint64_t floor = bottom->parent ? bottom->parent->number : 0;
	struct layer *l;
	uint64_t bytes = 0;
	for (l = bottom; l->heir; l = l->heir) {
		if (l->holder && !l->overlap)
			l->overlap = mem_zalloc(sizeof(*l->overlap));
		if (l->overlap && (l->overlap->floor != floor || !l->overlap->shape))
			*l->overlap = (struct overlap){.floor = floor, .window = FREES_END};
	}
	for (l = l->parent; l && l->heir; l = l->parent) {
		if (l->holder) {
			l->holder->trash.held_bytes += l->overlap->bytes;
			bytes += l->overlap->bytes;
		}
		l->pinned_bytes = u64_min(bytes, layer_bytes(l));
		bytes -= l->pinned_bytes;
	}
}

static int latest_first(const void *a, const void *b)
{
	return strcmp((*(struct volume *const *)b)->name, (*(struct volume *const *)a)->name);
}

void trash_count(const struct pool *pool)
{
	struct pool_trash *t = (void *)(uintptr_t)&pool->trash; /* only a cache changes */
	struct volume *v;
	struct layer *l;
	size_t count = 0;
	if (t->is_counted || !(t->entry_count || t->had_entries))
		return;
	*t = (struct pool_trash){.entry_count = t->entry_count,
				 .counts = t->counts + 1,
				 .is_counted = true,
				 .had_entries = t->entry_count > 0,
				 .is_evicting = t->is_evicting,
				 .is_awaited = t->is_awaited};
	list_for_each (l, catalog_layers(pool->catalog), age) {
		l->is_trash_only &= l->is_evicted;
		l->heir = NULL;
		l->holder = NULL;
		l->pinned_bytes = 0;
	}
	struct volume **entries = mem_alloc((t->entry_count + 1) * sizeof(struct volume *));
	list_for_each (v, catalog_volumes(pool->catalog), age) {
		v->trash.held_bytes = 0;
		if (pool_name_is_trash(v->name))
			entries[count++] = v;
		list_for_each (l, &v->layers, in_volume)
			if (layer_has_live_reader(l))
				live_mark(l, t->counts);
	}
	/* What entries share is freed with the last of them to go. */
	assert(count == t->entry_count);
	qsort(entries, count, sizeof(struct volume *), latest_first);
	for (size_t i = 0; i < count; i++) {
		entry_mark(entries[i], t->counts);
		t->held_bytes += entries[i]->trash.held_bytes;
		t->snapshot_count += entries[i]->snapshot_count;
	}
	free(entries);
	list_for_each (l, catalog_layers(pool->catalog), age) {
		if (!l->heir) {
			free(l->overlap);
			l->overlap = NULL;
		} else if (!l->parent || !l->parent->heir) {
			run_count(l);
		}
	}
	list_for_each (l, catalog_layers(pool->catalog), age) {
		t->held_bytes += l->pinned_bytes;
		if (l->volume && !layer_is_trashed(l))
			l->volume->trash.held_bytes += layer_bytes(l) - layer_live_bytes(l);
	}
}

uint64_t volume_live_bytes(const struct volume *v)
{
	const uint64_t bytes = v->cluster_count * POOL_CLUSTER_BYTES + v->block_count * POOL_BLOCK_BYTES;
	if (pool_name_is_trash(v->name) || !v->trash.held_bytes) /* other volumes pay for no count */
		return bytes;
	trash_count(v->head->map.pool);
	return u64_max(bytes - u64_min(bytes, v->trash.held_bytes), layer_bytes(v->head));
}

/* ---- counting overlaps ---- */

static uint64_t heir_shape(const struct layer *heir)
{
	const uint64_t facts[] = {heir->number, layer_bytes(heir),
				  heir->sealed ? UINT64_MAX : heir->volume->changes};
	return hash_bytes(facts, sizeof(facts)) | 1;
}

static bool overlap_is_due(const struct layer *l)
{
	const struct overlap *o = l->overlap;
	if (!l->holder || layer_may_be_reaped(l->heir)) /* that one's entries are on their way to another */
		return false;
	if (o->window != FREES_END)
		return true;
	const uint64_t grown_bytes = layer_bytes(l->heir) - u64_min(layer_bytes(l->heir), o->heir_bytes);
	return o->shape != heir_shape(l->heir) &&
	       (rt_now_ns(l->map.pool->rt) - o->ended_ns) / RECOUNT_READ_NS +
			       grown_bytes / RECOUNT_READ_BYTES >=
		       o->reads;
}

static struct layer *overlap_due_find(const struct pool *pool)
{
	struct layer *l;
	if (!pool->trash.entry_count || pool->failed || catalog_is_damaged(pool->catalog))
		return NULL;
	trash_count(pool);
	list_for_each (l, catalog_layers(pool->catalog), age)
		if (overlap_is_due(l))
			return l;
	return NULL;
}

/* With the layers held. A map that cannot be read ends the count with what is known. */
static void overlap_advance(struct pool *pool, struct layer *l)
{
	assert(l->heir && l->overlap);
	struct layer *const heir = l->heir, *floor = l;
	struct overlap o = *l->overlap; /* a trash_count may come by */
	while (floor && floor->heir)
		floor = floor->parent;
	if (o.window == FREES_END)
		o = (struct overlap){o.bytes, o.floor, heir_shape(heir), layer_bytes(heir)};
	for (const uint64_t end = o.reads + COUNT_STEP_READS; o.window != FREES_END && o.reads < end;)
		if (layers_overlap_step(heir, floor, &o.window, &o.partial_bytes, &o.reads))
			o.window = FREES_END;
	const uint64_t bytes = o.window == FREES_END ? o.partial_bytes : u64_max(o.bytes, o.partial_bytes);
	pool->trash.is_counted &= bytes == o.bytes;
	o.bytes = bytes;
	o.ended_ns = rt_now_ns(pool->rt);
	o.reads = u64_max(o.reads, 1);
	if (l->overlap)
		*l->overlap = o;
}

static void overlaps_count(struct pool *pool)
{
	const uint64_t end_ns = rt_now_exact_ns(pool->rt) + COUNT_TURN_NS;
	while (overlap_due_find(pool) && rt_now_exact_ns(pool->rt) < end_ns) {
		layers_hold(pool);
		struct layer *l = overlap_due_find(pool);
		if (l)
			overlap_advance(pool, l);
		layers_release(pool);
	}
}

/* ---- free space ---- */

/* What the jobs have yet to free of a layer that a deleted entry had. A merge is taken to free its overlap at an even pace. */
static uint64_t layer_coming_bytes(const struct jobs *j, const struct layer *l)
{
	if (l->is_trash_only || !l->overlap)
		return l->is_trash_only ? layer_bytes(l) : 0;
	if (j->number != l->number || !j->total_clusters)
		return l->overlap->bytes;
	return l->overlap->bytes / j->total_clusters *
	       (j->total_clusters - u64_min(j->total_clusters, j->done_clusters));
}

/* Are the jobs still at an entry that was deleted here? *bytes will come of that, as of the last trash_count. */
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
		*bytes += l->is_evicted ? layer_coming_bytes(j, l) : 0;
	}
	return has_work;
}

bool trash_is_evicting(const struct pool *pool)
{
	return is_evicting(pool, &(uint64_t){0});
}

/* What the trash is to give way to. */
struct pressure {
	bool is_short;	      /* the pool's really free space is below its margin, */
	bool is_nearly_short; /* or below twice that */
	bool lacks_headroom;  /* the file system under it */
};

/* `s` counts the trash as used, and `freed_bytes` of that are gone. */
static struct pressure pressure_after(const struct pool_stats *s, uint64_t freed_bytes)
{
	const uint64_t margin_bytes =
		u64_min((s->total_bytes - s->unbacked_bytes) / MARGIN_PARTS, MARGIN_MAX_BYTES);
	return (struct pressure){s->free_bytes + freed_bytes < s->reserve_bytes + margin_bytes,
				 s->free_bytes + freed_bytes < s->reserve_bytes + 2 * margin_bytes,
				 freed_bytes < s->lacking_bytes};
}

static struct pressure pressure_now(const struct pool *pool)
{
	struct pool_stats s;
	uint64_t coming_bytes;
	pool_stats_with_trash(pool, &s);
	trash_count(pool);
	(void)is_evicting(pool, &coming_bytes);
	struct pressure p = pressure_after(&s, coming_bytes);
	p.lacks_headroom &= pool->trash.held_bytes > s.negligible_bytes;
	return p;
}

void trash_discount(const struct pool *pool, struct pool_stats *s)
{
	uint64_t coming_bytes;
	trash_count(pool);
	(void)is_evicting(pool, &coming_bytes);
	s->snapshot_count -= pool->trash.snapshot_count;
	const uint64_t bytes = u64_min(s->data_bytes, pool->trash.held_bytes + coming_bytes);
	const struct pressure left = pressure_after(s, bytes);
	const bool takes_none =
		left.is_short || (space_admit_metadata(pool->space) && !space_has_quarantine(pool->space));
	s->trash_limit_bytes = takes_none ? 0 : left.lacks_headroom ? s->negligible_bytes : UINT64_MAX;
	if (!bytes || s->catalog_damaged) /* S9: such a pool gives nothing back */
		return;
	s->data_bytes -= bytes;
	s->free_bytes += bytes;
	s->disk_is_full = s->disk_is_full && backing_is_full(pool, s);
}

/* ---- giving it up ---- */

/* It has no data of its own, and keeps none that a volume has lost. */
static bool entry_is_empty(const struct volume *v)
{
	if (v->trash.held_bytes || v->cluster_count || v->block_count)
		return false;
	const struct layer *origin = volume_origin(v);
	return !origin || origin->holder != v ||
	       (origin->overlap->shape && origin->overlap->window == FREES_END);
}

static void oldest_keep(struct volume **oldest, struct volume *v)
{
	if (!*oldest || strcmp(v->name, (*oldest)->name) < 0)
		*oldest = v;
}

/* One whose time is over; else, if one must go, the oldest of those whose going helps. NULL: none. */
static struct volume *victim_find(struct pool *pool, struct pressure p)
{
	struct volume *v, *oldest = NULL, *oldest_holder = NULL, *oldest_empty = NULL;
	uint32_t empty_count = 0;
	if (!pool->trash.entry_count || pool->options.read_only || catalog_is_damaged(pool->catalog))
		return NULL;
	trash_count(pool);
	list_for_each (v, catalog_volumes(pool->catalog), age) {
		if (!pool_name_is_trash(v->name))
			continue;
		if (!entry_of(pool, v).left_ns)
			return v;
		oldest_keep(&oldest, v);
		if (v->trash.held_bytes)
			oldest_keep(&oldest_holder, v);
		if (entry_is_empty(v)) {
			oldest_keep(&oldest_empty, v);
			empty_count++;
		}
	}
	const bool has_too_many = pool->trash.entry_count > TRASH_ENTRIES_MAX;
	if (oldest_holder && (p.is_short || p.lacks_headroom))
		return oldest_holder;
	/* Early, so that it is not their metadata that makes the pool short. */
	if (oldest_empty && (has_too_many || (p.is_nearly_short && empty_count > EMPTY_ENTRIES_FEW)))
		return oldest_empty;
	return has_too_many || p.is_short ? oldest : NULL;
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
		LOG_WARN("trash.evicted",
			 "a deleted volume leaves the trash early, to free space in its pool or the file "
			 "system under it",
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
	} else if (!had_room && !pressure_now(pool).is_short) {
		t->had_room = true; /* it may have come since the refusal */
	} else if (pool->trash.entry_count) {
		struct volume *v = victim_find(pool, (struct pressure){.is_short = true});
		if (!v || evict(pool, v))
			return false;
	}
	const struct trash_retry next = trash_retry_begin(pool);
	t->may_help = next.may_help;
	t->hurries = next.hurries;
	return true;
}

bool pool_trash_outlasts(struct pool *pool, uint64_t bytes)
{
	RT_CLAIM(pool->rt);
	struct pool_stats s;
	pool_stats_with_trash(pool, &s);
	trash_count(pool);
	s.reserve_bytes += bytes;
	return !pressure_after(&s, 0).is_short &&
	       (pool->trash.held_bytes <= s.negligible_bytes || backing_space(pool).surplus_bytes >= bytes);
}

bool pool_trash_is_due(struct pool *pool)
{
	RT_CLAIM(pool->rt);
	return pool->trash.entry_count && !pool->failed &&
	       (overlap_due_find(pool) || victim_find(pool, pressure_now(pool)));
}

void pool_trash_tend(struct pool *pool)
{
	RT_VISIT(pool->rt);
	overlaps_count(pool);
	/* The file system's figures are right only when it has what earlier entries gave up. */
	const bool is_settled = !discard_is_hurrying(pool->discard);
	for (;;) {
		struct pressure p = pressure_now(pool);
		p.lacks_headroom &= is_settled;
		struct volume *v = victim_find(pool, p);
		if (!v || evict(pool, v))
			return;
	}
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
