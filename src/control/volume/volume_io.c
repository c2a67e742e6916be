/* volume_io.c: see volume_io.h. */
#include "control/volume/volume_io.h"

#include "base/prng.h"
#include "control/context/node_impl.h"
#include "control/volume/point_snapshot.h"
#include "control/volume/trash.h"
#include "data/export/engine_encryption.h"
#include "data/replication/mirror_changes.h"
#include "data/replication/mirror_points.h"
#include "data/store/pool_trash.h"
#include "data/store/vol_changes.h"

#define IN_FLIGHT_BYTES (5 * MiB) /* more than a copy from the trash has under way */

/* Ends the id of a marker that holds a whole content. The marker of a new volume does not, nor one that is taken again after a salvage. */
static const uint8_t undoable_tag[] = {'u', 'n', 'd', 'o'};
#define UNDOABLE_TAG_AT (sizeof(struct uuid) - sizeof(undoable_tag))

/* Ends the id of a dated marker. */
struct date_tag {
	le32 time, source;
};

/* The volume for the length of one call: its engine, or its pool and a handle. */
struct entered {
	const struct replicated *keeper;
	struct mirror *mirror;
	uint64_t history; /* of that */
	struct node_pool *pool;
	struct vol *vol;
	struct volume_cipher *cipher; /* only for reads and writes */
	bool is_point_call;
};

static int leave(struct entered *e, int err)
{
	volume_cipher_put(e->cipher);
	if (e->vol)
		vol_close(e->vol);
	if (e->is_point_call && !--e->pool->point_calls)
		waitq_wake_all(&e->pool->points_changed);
	return e->keeper ? replicated_release(e->keeper, err) : pool_leave(e->pool, err);
}

/* Does not suspend once it checks, so the call that follows is made in the state that was checked. */
static int enter(const struct volume_io *io, const struct uuid *snapshot_id, struct entered *e)
{
	struct incomplete marker;
	struct node_why why;
	*e = (struct entered){0};
	for (struct node_pool *p;
	     io->gives_way && (p = pool_by_id(io->node, &io->pool_id)) && p->point_stops;)
		waitq_wait(&p->points_changed);
	(void)engines_incomplete_get(io->node->options.engines, &io->id, &marker);
	if (!uuid_equal(&marker.snapshot_id, &io->marker.snapshot_id) || marker.kind != io->marker.kind ||
	    !uuid_equal(&marker.source_id, &io->marker.source_id))
		return OXE_FENCED;
	const bool is_entry = snapshot_id && uuid_equal(snapshot_id, &io->entry_id);
	if (!is_entry && uuid_is_nil(&io->pool_id)) {
		const struct replicated *v = replicated_find(io->node, &io->id);
		if (!v || !v->mirror || mirror_history(v->mirror) != io->history)
			return OXE_FENCED;
		*e = (struct entered){.keeper = v, .mirror = v->mirror, .history = io->history};
		replicated_hold(v);
		return 0;
	}
	e->pool = is_entry ? trash_pool_with(io->node, snapshot_id) : pool_by_id(io->node, &io->pool_id);
	if (!e->pool && is_entry)
		return OXE_NOENT;
	if (!e->pool || (!is_entry && e->pool->opens != io->history) || pool_enter(e->pool, &why))
		return OXE_FENCED;
	e->is_point_call = io->gives_way;
	e->pool->point_calls += e->is_point_call;
	int err = vol_open(e->pool->pool, snapshot_id ? snapshot_id : &io->id, &e->vol);
	return err ? leave(e, err) : 0;
}

/* After a call that has changed the size, and returned 0. */
static int size_update(struct volume_io *io, struct entered *e)
{
	struct volume_info info;
	struct node_why why;
	if (!e->keeper) {
		int err = volume_get(e->pool->pool, &io->id, &info);
		io->size_bytes = err ? io->size_bytes : info.size_bytes;
		return err;
	}
	if (!e->keeper->mirror)
		return OXE_FENCED;
	io->size_bytes = mirror_size_bytes(e->keeper->mirror);
	return replicated_size_record(e->keeper, &why) ? OXE_NOTREADY : 0;
}

int volume_io_open(struct node *n, const struct uuid *volume_id, struct volume_io *out, struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	struct volume_ref ref;
	const struct replicated *v;
	int err = volume_resolve(n, uuid_format(volume_id, id), &ref, why);
	if (err)
		return err;
	*out = (struct volume_io){.node = n, .id = ref.id};
	memcpy(out->name, ref.name, sizeof(out->name));
	if (!ref.ops->is_cluster_wide) {
		out->pool_id = ref.local.p->id;
		out->history = ref.local.p->opens;
		out->created_wall_ns = ref.local.volume.created_wall_ns;
		out->size_bytes = ref.local.volume.size_bytes;
		out->lba_bytes = ref.local.volume.lba_bytes;
		(void)engines_incomplete_get(n->options.engines, &out->id, &out->marker);
		return 0;
	}
	err = replicated_engine_enter(n, &out->id, &v, why);
	if (err)
		return err;
	out->history = mirror_history(v->mirror);
	out->created_wall_ns = data_key_get(v)->created_wall_ns;
	out->size_bytes = mirror_size_bytes(v->mirror);
	out->lba_bytes = mirror_lba_bytes(v->mirror);
	if (engines_incomplete_get(n->options.engines, &out->id, &out->marker))
		err = replicated_incomplete_record(v, why);
	return replicated_release(v, err);
}

/* ---- the marker ---- */

/* A change of the marker that waited through a salvage was made on a replica that may lack the writes it speaks for, and must be taken back. */
static bool was_salvaged(const struct volume_io *io, const struct entered *e)
{
	return e->keeper && e->keeper->mirror == e->mirror && mirror_history(e->mirror) != io->history;
}

/* The name of that marker with nothing done. */
static const char *restart_name(const struct incomplete *marker, char name[POOL_NAME_MAX + 1])
{
	incomplete_encode(&(struct incomplete){.kind = marker->kind, .source_id = marker->source_id}, name);
	return name;
}

static int marker_rename(struct volume_io *io, const struct incomplete *next)
{
	char name[POOL_NAME_MAX + 1];
	struct entered e;
	int err = enter(io, NULL, &e);
	if (err)
		return err;
	incomplete_encode(next, name);
	err = e.mirror ? mirror_layer_rename(e.mirror, &next->snapshot_id, name)
		       : snapshot_rename(e.pool->pool, &next->snapshot_id, name);
	if (!err && was_salvaged(io, &e)) {
		err = mirror_layer_rename(e.keeper->mirror, &next->snapshot_id, restart_name(next, name));
		err = err ? err : OXE_FENCED;
	}
	if (!err)
		io->marker = *next;
	return leave(&e, err);
}

static int marker_create(struct volume_io *io, const struct incomplete *next, struct node_why *why)
{
	struct engines *engines = io->node->options.engines;
	struct engine_reservation reservation;
	char name[POOL_NAME_MAX + 1];
	struct entered e;
	if (engines_is_open(engines, &io->id) || engines_is_reserved(engines, &io->id)) {
		why_set(why, OXE_BUSY, "volume \"%s\" is in use", io->name);
		why_hint(why, "disconnect its clients first; see 'oxbow volume clients %s'", io->name);
		return OXE_BUSY;
	}
	int err = enter(io, NULL, &e);
	if (err)
		return replicated_engine_said(why, err, io->name, "change the content of");
	incomplete_encode(next, name);
	engines_reserve(engines, &io->id, &reservation);
	err = e.mirror ? mirror_snapshot(e.mirror, &next->snapshot_id, name, NULL)
		       : snapshot_create(e.pool->pool, &io->id, &next->snapshot_id, name, NULL);
	engines_unreserve(&reservation);
	err = replicated_engine_said(why, err, io->name, "take a snapshot of");
	if (!err)
		io->marker = *next;
	if (!err && e.keeper)
		err = replicated_incomplete_record(e.keeper, why);
	node_volumes_changed(io->node);
	return leave(&e, err);
}

static int mark(struct volume_io *io, enum incomplete_kind kind, const struct uuid *source_id,
		const void *tag, size_t tag_bytes, struct node_why *why)
{
	struct incomplete next = {
		.kind = kind, .source_id = *source_id, .snapshot_id = io->marker.snapshot_id};
	if (volume_io_is_marked(io) && io->marker.kind == kind &&
	    uuid_equal(&io->marker.source_id, source_id))
		return 0;
	if (volume_io_is_marked(io))
		return replicated_engine_said(why, marker_rename(io, &next), io->name,
					      "rename a snapshot of");
	next.snapshot_id = rt_random_uuid(io->node->options.rt);
	if (tag)
		memcpy(next.snapshot_id.b + sizeof(struct uuid) - tag_bytes, tag, tag_bytes);
	return marker_create(io, &next, why);
}

int volume_io_mark(struct volume_io *io, enum incomplete_kind kind, const struct uuid *source_id,
		   struct node_why *why)
{
	return mark(io, kind, source_id, NULL, 0, why);
}

int volume_io_mark_undoable(struct volume_io *io, enum incomplete_kind kind, const struct uuid *source_id,
			    struct node_why *why)
{
	assert(kind == INCOMPLETE_RESTORE || kind == INCOMPLETE_REVERT); /* no client writes meanwhile */
	return mark(io, kind, source_id, undoable_tag, sizeof(undoable_tag), why);
}

/* The top bit keeps it from ending as undoable_tag does. */
static struct date_tag date_tag_of(struct incarnation source)
{
	assert(!source.is_in_ms);
	return (struct date_tag){le32_of((uint32_t)hash_u64(source.created_wall_ns)),
				 le32_of((uint32_t)uuid_hash(&source.id) | 1u << 31)};
}

int volume_io_mark_dated(struct volume_io *io, enum incomplete_kind kind, struct incarnation source,
			 struct node_why *why)
{
	const struct date_tag tag = date_tag_of(source);
	return mark(io, kind, &source.id, &tag, sizeof(tag), why);
}

enum marker_date volume_io_date_compare(const struct volume_io *io, struct incarnation source)
{
	const struct date_tag wanted = date_tag_of(source);
	struct date_tag own;
	memcpy(&own, io->marker.snapshot_id.b + sizeof(struct uuid) - sizeof(own), sizeof(own));
	if (le32_get(own.source) != le32_get(wanted.source))
		return MARKER_DATE_UNKNOWN;
	return le32_get(own.time) == le32_get(wanted.time) ? MARKER_DATE_SAME : MARKER_DATE_OTHER;
}

bool volume_io_can_undo(const struct incomplete *marker)
{
	return (marker->kind == INCOMPLETE_RESTORE || marker->kind == INCOMPLETE_REVERT) &&
	       memcmp(marker->snapshot_id.b + UNDOABLE_TAG_AT, undoable_tag, sizeof(undoable_tag)) == 0;
}

struct undoable_search {
	struct engines *engines;
	struct id_list *found;
};

static void undoable_add(const struct undoable_search *s, const struct uuid *volume_id)
{
	struct incomplete marker;
	if (engines_incomplete_get(s->engines, volume_id, &marker) && volume_io_can_undo(&marker))
		id_push(s->found, volume_id);
}

static bool local_undoable_add(void *search, const struct volume_info *v)
{
	if (v->snapshot_count)
		undoable_add(search, &v->id);
	return true;
}

void volume_io_undoable_list(struct node *n, struct id_list *volume_ids)
{
	struct undoable_search search = {n->options.engines, volume_ids};
	const struct replicated *v;
	const struct node_pool *p;
	replicated_for_each (v, n)
		if (v->mirror && mirror_is_incomplete(v->mirror))
			undoable_add(&search, &v->id);
	list_for_each (p, &n->pools->list, link)
		if (pool_is_open(p))
			volume_walk(p->pool, local_undoable_add, &search);
}

/* A flush that reports lost writes does so once, so the volume has to be opened again. */
int volume_io_flush(const struct volume_io *io)
{
	struct entered e;
	assert(volume_io_is_marked(io));
	int err = enter(io, NULL, &e);
	if (!err)
		err = leave(&e, e.mirror ? mirror_flush(e.mirror) : vol_flush(e.vol));
	return err == OXE_IO ? OXE_FENCED : err;
}

int volume_io_checkpoint(struct volume_io *io, uint64_t done_bytes)
{
	struct incomplete next = io->marker;
	next.done_bytes = u64_align_down(done_bytes, INCOMPLETE_STEP_BYTES);
	int err = volume_io_flush(io);
	return err ? err : marker_rename(io, &next);
}

int volume_io_complete(struct volume_io *io)
{
	char name[POOL_NAME_MAX + 1];
	struct engine_reservation reservation;
	struct node_why why;
	struct entered e;
	int err = volume_io_flush(io);
	if (!err)
		err = enter(io, NULL, &e);
	if (err)
		return err;
	/* A pool forgets the name before that is durable. A crash would resume the restore over a client's writes. */
	engines_reserve(io->node->options.engines, &io->id, &reservation);
	err = e.mirror ? mirror_layer_delete(e.mirror, &io->marker.snapshot_id)
		       : snapshot_delete(e.pool->pool, &io->marker.snapshot_id);
	if (!err && was_salvaged(io, &e)) {
		const struct uuid id = rt_random_uuid(io->node->options.rt);
		err = mirror_snapshot(e.keeper->mirror, &id, restart_name(&io->marker, name), NULL);
		err = err ? err : OXE_FENCED;
	}
	engines_unreserve(&reservation);
	if (!err)
		io->marker = (struct incomplete){0};
	if (!err && e.keeper && replicated_incomplete_record(e.keeper, &why))
		replicated_poke(e.keeper); /* it tries again */
	node_volumes_changed(io->node);
	return leave(&e, err);
}

/* ---- its replicas and pools ---- */

bool volume_io_is_in_sync(const struct volume_io *io)
{
	const struct replicated *v = uuid_is_nil(&io->pool_id) ? replicated_find(io->node, &io->id) : NULL;
	struct mirror_status s = {0};
	if (v && v->mirror)
		mirror_status(v->mirror, &s);
	for (uint32_t i = 0; i < s.copy_count; i++)
		if (s.copies[i].role != VIEW_MEMBER)
			return false;
	return true;
}

bool volume_io_is_unavailable(struct node *n, const struct uuid *volume_id)
{
	const struct replicated *v = replicated_find(n, volume_id);
	struct mirror_status s = {0};
	if (v && v->mirror)
		mirror_status(v->mirror, &s);
	return v && (!v->mirror || (s.waits && !s.is_dormant));
}

/* Of another node's pool, only its record is known. */
static bool pool_is_crowded(const struct node *n, const struct uuid *pool_id)
{
	const struct node_pool *p = pool_by_id(n, pool_id);
	const struct fact_pool *record = facts_pool(&n->meta->facts, pool_id);
	struct pool_stats stats;
	if (!p || !pool_is_open(p))
		return record && record->is_full;
	pool_stats(p->pool, &stats);
	return pool_space_is_full(stats.total_bytes - stats.unbacked_bytes, stats.free_bytes,
				  stats.reserve_bytes);
}

bool volume_io_would_crowd(const struct volume_io *io)
{
	const struct node_pool *holder =
		uuid_is_nil(&io->entry_id) ? NULL : trash_pool_with(io->node, &io->entry_id);
	if (holder && !pool_trash_outlasts(holder->pool, IN_FLIGHT_BYTES))
		return true;
	if (!uuid_is_nil(&io->pool_id))
		return pool_is_crowded(io->node, &io->pool_id);
	const struct fact_view *view = facts_view(&io->node->meta->facts, &io->id);
	for (uint32_t i = 0; view && i < view->count; i++)
		if (view->roles[i] == VIEW_MEMBER && pool_is_crowded(io->node, &view->pools[i]))
			return true;
	return false;
}

/* ---- data ---- */

int volume_io_gather(const struct volume_io *io, const struct uuid *snapshot_id, void *data,
		     const struct vol_extent *extents, size_t count)
{
	struct entered e;
	int err = enter(io, snapshot_id, &e);
	if (err)
		return err;
	err = engines_cipher_get(io->node->options.engines, &io->id, &e.cipher);
	if (!err) {
		RT_VISIT(e.mirror ? mirror_reactor(e.mirror) : pool_reactor(e.pool->pool));
		uint8_t *at = data;
		for (const struct vol_extent *x = extents; !err && x < extents + count; at += x++->len_bytes)
			err = !e.mirror	    ? vol_read(e.vol, at, x->offset_bytes, x->len_bytes)
			      : snapshot_id ? mirror_layer_read(e.mirror, snapshot_id, at, x->offset_bytes,
								x->len_bytes)
					    : mirror_read(e.mirror, at, x->offset_bytes, x->len_bytes);
	}
	uint8_t *at = data;
	for (const struct vol_extent *x = extents; !err && e.cipher && x < extents + count;
	     at += x++->len_bytes)
		volume_cipher_decrypt(e.cipher, at, x->offset_bytes, x->len_bytes);
	return leave(&e, err);
}

int volume_io_read(const struct volume_io *io, const struct uuid *snapshot_id, void *data,
		   uint64_t offset_bytes, uint64_t len_bytes)
{
	return volume_io_gather(io, snapshot_id, data,
				&(struct vol_extent){.offset_bytes = offset_bytes, .len_bytes = len_bytes},
				1);
}

int volume_io_extents(const struct volume_io *io, const struct uuid *snapshot_id, const struct uuid *since_id,
		      uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents,
		      size_t max_extents, size_t *extent_count)
{
	struct entered e;
	int err = enter(io, snapshot_id, &e);
	if (err)
		return err;
	return leave(&e, e.mirror ? mirror_extents(e.mirror, snapshot_id, since_id, offset_bytes, len_bytes,
						   extents, max_extents, extent_count)
				  : vol_extents(e.vol, since_id, offset_bytes, len_bytes, extents,
						max_extents, extent_count));
}

static bool is_in_sync_in(const struct volume_io *io, const struct uuid *pool_id)
{
	const struct replicated *v = uuid_is_nil(&io->pool_id) ? replicated_find(io->node, &io->id) : NULL;
	struct mirror_status s = {0};
	if (v && v->mirror)
		mirror_status(v->mirror, &s);
	for (uint32_t i = 0; i < s.copy_count; i++)
		if (uuid_equal(&s.copies[i].pool_id, pool_id))
			return s.copies[i].role == VIEW_MEMBER;
	return uuid_equal(&io->pool_id, pool_id);
}

/* The entry began as a clone, so only what either has got since they parted can differ. If its pool has no in-sync replica, or one that was
 * rebuilt from nothing, everything may. */
int volume_io_entry_changes(const struct volume_io *io, uint64_t offset_bytes, uint64_t len_bytes,
			    struct vol_extent *extents, size_t max_extents, size_t *extent_count)
{
	struct vol_extent sides[2][128];
	size_t counts[2] = {0};
	struct vol *own = NULL;
	struct entered e;
	int err = enter(io, &io->entry_id, &e);
	if (err)
		return err;
	const bool is_known = is_in_sync_in(io, &e.pool->id) && vol_open(e.pool->pool, &io->id, &own) == 0 &&
			      vol_changes_apart(own, e.vol, offset_bytes, len_bytes, sides[0],
						ARRAY_COUNT(sides[0]), &counts[0]) == 0 &&
			      vol_changes_apart(e.vol, own, offset_bytes, len_bytes, sides[1],
						ARRAY_COUNT(sides[1]), &counts[1]) == 0 &&
			      is_in_sync_in(io, &e.pool->id);
	if (own)
		vol_close(own);
	*extent_count = !is_known;
	extents[0] = (struct vol_extent){offset_bytes, len_bytes, VOL_EXTENT_CHANGED};
	for (const struct vol_extent *a = sides[0], *b = sides[1]; is_known && a < sides[0] + counts[0] &&
								   b < sides[1] + counts[1] &&
								   *extent_count < max_extents;) {
		const uint64_t a_end = a->offset_bytes + a->len_bytes, b_end = b->offset_bytes + b->len_bytes,
			       end_bytes = u64_min(a_end, b_end);
		extents[(*extent_count)++] =
			(struct vol_extent){offset_bytes, end_bytes - offset_bytes, a->flags | b->flags};
		offset_bytes = end_bytes;
		a += a_end == end_bytes;
		b += b_end == end_bytes;
	}
	return leave(&e, 0);
}

static int change_enter(const struct volume_io *io, struct entered *e)
{
	assert(volume_io_is_marked(io)); /* V16 */
	return enter(io, NULL, e);
}

static int store(void *entered, const void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	const struct entered *e = entered;
	RT_VISIT(rt_control(rt_current()));
	/* An encrypted write suspends before it gets here, and its engine may have ended meanwhile. */
	if (e->keeper && (!e->keeper->mirror || mirror_history(e->keeper->mirror) != e->history))
		return OXE_FENCED;
	return e->mirror ? mirror_write(e->mirror, data, offset_bytes, len_bytes, 0)
			 : vol_write(e->vol, data, offset_bytes, len_bytes, 0);
}

int volume_io_write(const struct volume_io *io, const void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct entered e;
	int err = change_enter(io, &e);
	if (err)
		return err;
	err = engines_cipher_get(io->node->options.engines, &io->id, &e.cipher);
	if (!err)
		err = e.cipher ? volume_cipher_write(e.cipher, data, offset_bytes, len_bytes, store, &e)
			       : store(&e, data, offset_bytes, len_bytes);
	return leave(&e, err);
}

int volume_io_zero(const struct volume_io *io, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct entered e;
	int err = change_enter(io, &e);
	if (err)
		return err;
	return leave(&e, e.mirror ? mirror_zero(e.mirror, offset_bytes, len_bytes, 0)
				  : vol_zero(e.vol, offset_bytes, len_bytes, 0));
}

int volume_io_lose(const struct volume_io *io, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct entered e;
	int err = change_enter(io, &e);
	if (err)
		return err;
	return leave(&e, e.mirror ? mirror_lose(e.mirror, offset_bytes, len_bytes)
				  : vol_lose(e.vol, offset_bytes, len_bytes));
}

/* ---- size and snapshots ---- */

int volume_io_grow(struct volume_io *io, uint64_t size_bytes)
{
	struct entered e;
	int err = change_enter(io, &e);
	if (err)
		return err;
	err = e.mirror ? mirror_grow(e.mirror, size_bytes) : volume_grow(e.pool->pool, &io->id, size_bytes);
	return leave(&e, err ? err : size_update(io, &e));
}

int volume_io_snapshot(const struct volume_io *io, const char *name)
{
	struct uuid id = rt_random_uuid(io->node->options.rt);
	struct entered e;
	int err = volume_io_flush(io);
	if (!err)
		err = change_enter(io, &e);
	if (err)
		return err;
	err = e.mirror ? mirror_snapshot(e.mirror, &id, name, NULL)
		       : snapshot_create(e.pool->pool, &io->id, &id, name, NULL);
	node_volumes_changed(io->node);
	return leave(&e, err);
}

int volume_io_revert(struct volume_io *io, const struct uuid *snapshot_id)
{
	struct uuid head_id = rt_random_uuid(io->node->options.rt);
	struct entered e;
	assert(uuid_is_nil(&io->marker.source_id));
	int err = change_enter(io, &e);
	if (err)
		return err;
	if (e.vol) /* a pool reverts no volume that is open */
		vol_close(e.vol);
	e.vol = NULL;
	err = e.mirror ? mirror_revert(e.mirror, snapshot_id, &head_id, NULL)
		       : local_volume_revert(e.pool, &io->id, snapshot_id, &head_id);
	return leave(&e, err ? err : size_update(io, &e));
}

int volume_io_changes_count(const struct volume_io *io, const struct uuid *since_id, uint64_t enough_bytes,
			    uint64_t *bytes)
{
	struct vol_extent extents[256];
	int err = 0;
	*bytes = 0;
	for (uint64_t at = 0; !err && at < io->size_bytes && *bytes < enough_bytes;) {
		size_t count;
		err = node_is_stopping(io->node) ? OXE_SHUTDOWN
						 : volume_io_extents(io, NULL, since_id, at,
								     u64_min(io->size_bytes - at, 16 * GiB),
								     extents, ARRAY_COUNT(extents), &count);
		for (const struct vol_extent *e = extents; !err && e < extents + count; e++) {
			*bytes += e->flags & VOL_EXTENT_CHANGED ? e->len_bytes : 0;
			at = e->offset_bytes + e->len_bytes;
		}
	}
	return err;
}

/* ---- the snapshots of restore points ---- */

int point_snapshot_take(const struct volume_io *io)
{
	char name[POOL_NAME_MAX + 1];
	const struct uuid id = rt_random_uuid(io->node->options.rt);
	point_snapshot_name(uuid_hash(&id) | POINT_NUMBER_RANDOM, name);
	return point_snapshot_take_as(io, &id, name);
}

int point_snapshot_take_as(const struct volume_io *io, const struct uuid *id, const char *name)
{
	struct entered e;
	const int err = enter(io, NULL, &e);
	/* A marker is being taken, so this snapshot might have a part of what replaces the content. */
	if (!err && engines_is_reserved(io->node->options.engines, &io->id))
		return leave(&e, OXE_FENCED);
	return err ? err
		   : leave(&e, e.mirror ? mirror_snapshot(e.mirror, id, name, NULL)
					: snapshot_create(e.pool->pool, &io->id, id, name, NULL));
}

int point_snapshot_delete(const struct volume_io *io, const struct uuid *snapshot_id)
{
	struct entered e;
	const int err = enter(io, NULL, &e);
	return err ? err
		   : leave(&e, e.mirror ? mirror_layer_delete(e.mirror, snapshot_id)
					: snapshot_delete(e.pool->pool, snapshot_id));
}

struct point_walk {
	const struct volume_io *io;
	bool (*fn)(void *ctx, const struct node_snapshot *s);
	void *ctx;
};

static bool snapshot_pass(void *ctx, const struct snapshot_info *info)
{
	const struct point_walk *w = ctx;
	return w->fn(w->ctx, &(struct node_snapshot){.info = *info, .pool_id = w->io->pool_id});
}

static bool layer_pass(void *ctx, const struct replica_layer *l)
{
	const struct point_walk *w = ctx;
	struct snapshot_info info = {l->id, w->io->id, .size_bytes = l->size_bytes,
				     .created_wall_ns = l->created_wall_ns};
	memcpy(info.name, l->name, sizeof(info.name));
	return snapshot_pass(ctx, &info);
}

int point_snapshots_walk(const struct volume_io *io, bool (*fn)(void *ctx, const struct node_snapshot *s),
			 void *ctx, struct node_why *why)
{
	struct point_walk w = {io, fn, ctx};
	struct entered e;
	const int err = enter(io, NULL, &e);
	if (err)
		return why_failed(why, err, "cannot list the snapshots of \"%s\"", io->name);
	if (e.mirror)
		mirror_snapshot_walk_any(e.mirror, layer_pass, &w);
	else
		snapshot_walk_any(e.pool->pool, &io->id, snapshot_pass, &w);
	return leave(&e, 0);
}

static bool hidden_add(void *ids, const struct node_snapshot *s)
{
	if (point_snapshot_name_is(s->info.name))
		id_push(ids, &s->info.id);
	return true;
}

int point_snapshots_drop(struct node *n, const struct uuid *volume_id, struct node_why *why)
{
	struct id_list hidden = {0};
	struct volume_io io;
	struct entered e;
	int err = volume_io_open(n, volume_id, &io, why);
	io.gives_way = true;
	if (err || (err = point_snapshots_walk(&io, hidden_add, &hidden, why)) || !hidden.count)
		return err;
	io.gives_way = false;
	for (size_t i = 0; !err && i < hidden.count && !(err = enter(&io, NULL, &e)); i++) {
		if (e.mirror) {
			err = leave(&e, mirror_layer_delete(e.mirror, &hidden.ids[i]));
			continue;
		}
		vol_close(e.vol);
		e.vol = NULL;
		point_calls_stop(e.pool); /* the sender may be reading it */
		err = leave(&e, point_calls_resume(e.pool, snapshot_delete(e.pool->pool, &hidden.ids[i])));
	}
	free(hidden.ids);
	return why_failed(why, err, "cannot delete a restore point's snapshot");
}

int point_snapshot_changes(const struct volume_io *io, const struct uuid *snapshot_id,
			   const struct uuid *since_id, uint64_t offset_bytes, uint64_t end_bytes,
			   struct vol_extent *extents, size_t max, size_t *count, uint64_t *next_bytes)
{
	struct entered e;
	size_t found = 0;
	const uint64_t len_bytes = end_bytes - offset_bytes;
	int err = enter(io, snapshot_id, &e);
	if (!err)
		err = leave(&e, e.mirror ? mirror_changes(e.mirror, snapshot_id, since_id, offset_bytes,
							  len_bytes, extents, max, &found)
					 : vol_changes(e.vol, since_id, offset_bytes, len_bytes, extents, max,
						       &found));
	if (err || !found)
		return err ? err : OXE_IO;
	*next_bytes = extents[found - 1].offset_bytes + extents[found - 1].len_bytes;
	*count = 0;
	for (size_t i = 0; i < found; i++)
		if (extents[i].flags & VOL_EXTENT_CHANGED)
			extents[(*count)++] = extents[i];
	return 0;
}

int point_snapshot_is_behind(const struct volume_io *io, const struct uuid *snapshot_id, uint64_t *memo,
			     bool *is_behind)
{
	struct vol_extent extents[4];
	size_t count = 0;
	int err = 0;
	const struct replicated *v = uuid_is_nil(&io->pool_id) ? replicated_find(io->node, &io->id) : NULL;
	const uint64_t state = v && v->mirror ? uuid_hash(snapshot_id) + mirror_history(v->mirror) +
							mirror_changed_bytes(v->mirror)
					      : 0;
	for (uint64_t at = 0; (!state || state != *memo) && !err && !count && at < io->size_bytes;)
		err = point_snapshot_changes(io, NULL, snapshot_id, at, io->size_bytes, extents,
					     ARRAY_COUNT(extents), &count, &at);
	*is_behind = count > 0;
	*memo = err || count ? 0 : state;
	return err;
}
