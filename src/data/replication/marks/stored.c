/* stored.c: one replica's metadata copy: what goes into it, and what is known to be there. */
#include "data/replication/marks/private.h"

void marks_replica_init(struct mirror_replica *r)
{
	r->marks = part_new(&r->parts, sizeof(struct replica_marks_private));
}

/* ---- for whom replicas cache writes ---- */

/* Each in-sync replica stores for which boot of which machine it caches writes, before the first of them. */

static bool cache_equal(const struct view_cache *a, const struct view_cache *b)
{
	return a->is_known == b->is_known && uuid_equal(&a->pool_id, &b->pool_id) &&
	       uuid_equal(&a->boot_id, &b->boot_id);
}

void cache_renew(struct mirror *m)
{
	const struct mirror_replica *holder = replica_in_pool(m, &marks_of(m)->cache.pool_id);
	assert(gate_is_held(m));
	if (!holder || !replica_is_in_sync(holder))
		marks_of(m)->cache = (struct view_cache){.is_known = true};
}

/* A replica that is still owed cached writes keeps saying for whom. */
static struct view_cache cache_for(const struct mirror_replica *r)
{
	const struct view_cache *wanted = &marks_of(r->m)->cache;
	if (!replica_is_in_sync(r))
		return (struct view_cache){0};
	return !wanted->is_known || (r->trust->has_lost_cache && r->trust->owed) ? replica_marks_of(r)->cache
										 : *wanted;
}

bool cache_is_told(const struct mirror_replica *r)
{
	const struct view_cache wanted = cache_for(r);
	return cache_equal(&replica_marks_of(r)->cache_told, &wanted);
}

bool marks_cache_allow(const struct mirror_replica *local)
{
	const struct mirror *m = local->m;
	struct view_cache *cache = &marks_of(m)->cache;
	for_each_replica (r, m, m->set->in_sync)
		if (r->trust->has_lost_cache)
			return false;
	if (!cache->is_known)
		return true;
	if (uuid_is_nil(&cache->pool_id)) /* it is stored with the mark that follows this write */
		*cache = (struct view_cache){true, local->pool_id, local->session->state.boot_id};
	for_each_replica (r, m, m->set->in_sync)
		if (!cache_equal(&replica_marks_of(r)->cache_told, cache))
			return false;
	return true;
}

uint32_t marks_without_clients(const struct mirror *m)
{
	uint32_t set = 0;
	for_each_replica (r, m, m->set->all) {
		const struct view_cache *cache = &replica_marks_of(r)->cache;
		const struct mirror_replica *holder = replica_in_pool(m, &cache->pool_id);
		const bool has_rebooted =
			holder && session_is_open(holder) &&
			replica_machine_has_rebooted(&cache->boot_id, &holder->session->state.boot_id);
		if (cache->is_known && (uuid_is_nil(&cache->pool_id) || has_rebooted))
			set |= r->bit;
	}
	return set;
}

/* ---- the mark at which a replica left ---- */

/* It is kept in the id of the layer that is sealed then. The set holds that id for as long as it believes
 * anything of the offline replica. Such an id is a UUID of version 8, which is
 * for custom layouts; one of version 4 has no mark. */
#define ID_VERSION_BYTE 6
#define ID_VERSION	0x80u
static const uint8_t id_mark_bytes[8] = {7, 9, 10, 11, 12, 13, 14, 15}; /* the highest first */

uint64_t lowest_mark(const struct mirror *m)
{
	uint64_t mark = UINT64_MAX;
	for_each_replica (r, m, m->set->in_sync)
		if (r->marks->is_known && r->session->stage != MIRROR_STALE)
			mark = u64_min(mark, r->marks->mark);
	return mark;
}

struct uuid marks_departure_id(struct mirror *m)
{
	struct uuid id = rt_random_uuid(m->rt);
	const uint64_t mark = lowest_mark(m);
	if (mark == UINT64_MAX)
		return id;
	id.b[ID_VERSION_BYTE] = (uint8_t)(ID_VERSION | (id.b[ID_VERSION_BYTE] & 0x0fu));
	for (unsigned i = 0; i < sizeof(id_mark_bytes); i++)
		id.b[id_mark_bytes[i]] = (uint8_t)(mark >> (56 - 8 * i));
	return id;
}

bool marks_departure_mark(const struct mirror_replica *r, uint64_t *mark)
{
	const struct uuid *id = &replica_entry(r)->seal_id;
	*mark = 0;
	for (unsigned i = 0; i < sizeof(id_mark_bytes); i++)
		*mark = *mark << 8 | id->b[id_mark_bytes[i]];
	return (id->b[ID_VERSION_BYTE] & 0xf0u) == ID_VERSION;
}

bool replica_went_back(const struct mirror_replica *r)
{
	uint64_t left_at;
	return r->marks->is_known && marks_departure_mark(r, &left_at) && r->marks->mark < left_at;
}

/* ---- bookmarks ---- */

static void bookmark_load(struct mirror_replica *r)
{
	struct replica_marks *own = &replica_marks_of(r)->pub;
	const struct replica_state *state = &r->session->state;
	const uint32_t recorded = replica_entry(r)->bookmark.series, known = own->bookmark_stored.series;
	own->bookmark = own->bookmark_stored = (struct bookmark){0};
	if (!recorded && !known)
		return;
	struct keepsake *k = mem_alloc(sizeof(*k));
	if (keepsake_decode(state->keepsake, state->keepsake_bytes, k) == 0 &&
	    (k->bookmark.series == recorded || k->bookmark.series == known))
		own->bookmark = own->bookmark_stored = k->bookmark;
	free(k);
}

void marks_bookmark_set(struct mirror_replica *r, const struct bookmark *bookmark)
{
	struct replica_marks *own = &replica_marks_of(r)->pub;
	own->bookmark = bookmark ? *bookmark : (struct bookmark){0};
	if (!bookmark)
		own->bookmark_stored = own->bookmark;
	else if (!bookmark_equal(bookmark, &own->bookmark_stored))
		marks_changed(r->m);
}

bool bookmarks_are_recorded(const struct mirror *m)
{
	for_each_replica (r, m, replicas_rebuilding(m)) {
		const struct bookmark *stored = &r->marks->bookmark_stored,
				      *recorded = &replica_entry(r)->bookmark;
		if (r->session->was_opened && (stored->series != recorded->series ||
					       !uuid_equal(&stored->layer_id, &recorded->layer_id)))
			return false;
	}
	return true;
}

void marks_view_update(const struct mirror *m, struct view *next)
{
	next->progress.floor = m->marks->floor;
	for_each_replica (r, m, replicas_rebuilding(m))
		if (r->session->was_opened)
			next->replicas[replica_index(r)].bookmark = r->marks->bookmark_stored;
}

/* ---- writing it ---- */

/* A replica that refuses, for lack of space say, stays active with the mark that it had. The floor waits for it. */
int marks_send(struct mirror_replica *r, struct request *request)
{
	const struct mark_request *q = container_of(request, struct mark_request, q);
	struct mirror *m = r->m;
	struct replica_marks_private *own = replica_marks_of(r);
	const struct kept_note *record = &marks_of(m)->notes[KEEPSAKE_NOTE];
	const uint64_t version = record->version, epoch = m->set->view.epoch;
	uint64_t mark = q->mark;
	/* V23: a new mark would hide from the next engine that this replica is older than a reserved one. */
	if (m->set->has_reserved)
		mark = u64_min(mark, lowest_mark(m) == UINT64_MAX ? m->marks->floor : lowest_mark(m));
	const struct view_progress progress = {
		.floor = m->marks->floor,
		.mark = u64_max(mark, own->pub.mark),
		.cache = cache_for(r),
		.whole_mark = u64_max(r->trust->has_lost_cache ? 0 : q->whole_mark, own->pub.whole_mark)};
	const struct bookmark bookmark = own->pub.bookmark;

	uint8_t bytes[KEEPSAKE_BYTES_MAX];
	struct view *view = mem_alloc(sizeof(*view));
	*view = m->set->view;
	view->progress = progress;
	for (uint32_t i = 0; i < view->replica_count; i++)
		view->replicas[i].bookmark = i == replica_index(r) ? bookmark : (struct bookmark){0};
	set_note_write(m, view);
	const uint32_t dropped = view->dropped,
		       len_bytes = keepsake_encode(view, record->bytes, record->len_bytes, bytes);
	free(view);

	/* A lease, a key or a dropped replica counts as durable once it is kept. */
	const bool has_set =
		own->versions[KEEPSAKE_NOTE] == version && own->epoch == epoch && own->dropped == dropped;
	const bool has_progress = own->pub.mark == progress.mark && cache_is_told(r) &&
				  bookmark_equal(&bookmark, &own->pub.bookmark_stored);
	const unsigned flags = q->q.call				 ? REPLICA_KEEP_FLUSH
			       : q->is_cached && has_set && has_progress ? REPLICA_KEEP_CACHED
									 : 0;
	const int err = session_call(r, call_keep(KEEPSAKE_NOTE | flags, bytes, len_bytes));
	if (call_is_lost(err))
		return err;
	if (!err || !own->cache.is_known)
		own->cache_told = progress.cache;
	if (err && flags == REPLICA_KEEP_FLUSH)
		return session_call(r, call_flush());
	own->versions[KEEPSAKE_NOTE] = version;
	own->epoch = epoch;
	if (err)
		return 0;
	own->pub.is_known |= progress.mark >= m->marks->floor;
	own->pub.mark = progress.mark;
	own->pub.whole_mark = progress.whole_mark;
	own->dropped = dropped;
	own->cache = progress.cache;
	if (bookmark.series == own->pub.bookmark.series)
		own->pub.bookmark_stored = bookmark;
	return 0;
}

/* ---- events ---- */

void marks_opened(struct mirror_replica *r)
{
	struct replica_marks_private *own = replica_marks_of(r);
	bookmark_load(r);
	/* It may run another release now, or have been created again. */
	own->flatten = FLATTEN_NOT_ASKED;
	memset(own->versions, 0, sizeof(own->versions));
	if (r->m->gate->has_served && replica_is_active(r))
		marks_changed(r->m);
}

void marks_role_changed(struct mirror_replica *r)
{
	if (r->marks->bookmark.series != replica_entry(r)->bookmark.series)
		marks_bookmark_set(r, NULL);
	if (replica_is_in_sync(r))
		replica_marks_of(r)->flatten = FLATTEN_NOT_ASKED;
}

void marks_ahead_note(struct mirror_replica *r, bool is_ahead, uint64_t mark)
{
	if (is_ahead && !r->marks->is_ahead)
		LOG_ERROR("replica.ahead",
			  "an offline replica has writes that the in-sync replicas lack: they were rolled "
			  "back, and the volume is unavailable",
			  F_VOLUME(r->m), F_POOL(r), F_EPOCH(r->m), F_U64("mark", mark));
	replica_marks_of(r)->pub.is_ahead = is_ahead;
}

void marks_hear(struct mirror_replica *r, uint64_t mark, const struct view_progress *kept)
{
	struct replica_marks_private *own = replica_marks_of(r);
	own->pub.is_known = true;
	own->pub.mark = mark;
	own->pub.whole_mark = kept->whole_mark;
	own->cache = own->cache_told = kept->cache;
}
