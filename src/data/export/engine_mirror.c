/*
 * engine_mirror.c: what is served of a mirror: the volume and its snapshots, whose every call is the mirror's own; and which mirrors there
 * are.
 *
 * A mirror that is over (fenced, or stopped) opens nothing any more: whoever comes next is to find the one that comes in its place, and
 * not to be thrown out by this one again and again.
 */
#include "data/export/engine_internal.h"

#include "base/prng.h"
#include "data/replication/incomplete.h"
#include "data/replication/mirror_changes.h"

#include <stdio.h>

/* ---- which there are ----------------------------------------------------------------------------------------------------- */

struct engine_mirror *engine_mirror_find(const struct engines *set, const struct uuid *volume_id)
{
	for (struct hnode *n = htab_first(&set->mirrors_by_id, uuid_hash(volume_id)); n; n = htab_next(n)) {
		struct engine_mirror *m = container_of(n, struct engine_mirror, by_id);
		if (uuid_equal(mirror_volume_id(m->mirror), volume_id))
			return m;
	}
	return NULL;
}

struct engine_mirror *engine_mirror_named(const struct engines *set, const char *name)
{
	uint64_t hash = hash_bytes(name, strlen(name));
	for (struct hnode *n = htab_first(&set->mirrors_by_name, hash); n; n = htab_next(n)) {
		struct engine_mirror *m = container_of(n, struct engine_mirror, by_name);
		if (strcmp(m->name, name) == 0)
			return m;
	}
	return NULL;
}

static void name_set(struct engines *set, struct engine_mirror *m, const char *name)
{
	snprintf(m->name, sizeof(m->name), "%s", name);
	htab_insert(&set->mirrors_by_name, &m->by_name, hash_bytes(m->name, strlen(m->name)));
}

int engines_add_mirror(struct engines *set, const struct engine_mirror_options *o)
{
	struct engine_target found;
	if (pool_name_check(o->name) || !o->notes)
		return OXE_INVAL;
	if (engine_mirror_named(set, o->name) ||
	    engine_resolve_volume(set, mirror_volume_id(o->mirror), &found) != OXE_NOENT)
		return OXE_EXISTS;
	struct volume_cipher *cipher;
	int err = volume_cipher_new(mirror_reactor(o->mirror), &set->keyring, &o->key, &cipher);
	if (err)
		return err;
	struct engine_mirror *m = mem_zalloc(sizeof(*m));
	m->cipher = cipher;
	m->mirror = o->mirror;
	m->notes = o->notes;
	name_set(set, m, o->name);
	htab_insert(&set->mirrors_by_id, &m->by_id, uuid_hash(mirror_volume_id(m->mirror)));
	snprintf(m->first_pool, sizeof(m->first_pool), "%s", o->first_pool ? o->first_pool : "");
	list_add_tail(&set->mirrors, &m->link);
	waitq_wake_all(&set->mirror_added);
	return 0;
}

int engines_rename_mirror(struct engines *set, const struct uuid *volume_id, const char *name)
{
	struct engine_mirror *m = engine_mirror_find(set, volume_id), *other = engine_mirror_named(set, name);
	struct engine *e;
	if (!m)
		return OXE_NOENT;
	if (pool_name_check(name))
		return OXE_INVAL;
	if (other && other != m)
		return OXE_EXISTS;
	htab_remove(&set->mirrors_by_name, &m->by_name);
	name_set(set, m, name);
	RT_CLAIM(mirror_reactor(m->mirror));
	list_for_each (e, &set->open, link)
		if (e->target.mirror == m)
			engine_target_rename(&e->target);
	engine_records_rename(set, m);
	return 0;
}

static bool is_in_use(const struct engines *set, const struct engine_mirror *m)
{
	const struct engine *e;
	if (m->users > 0)
		return true;
	list_for_each (e, &set->open, link)
		if (e->target.mirror == m)
			return true;
	return false;
}

void engines_evict(const struct engines *set, const struct uuid *volume_id)
{
	const struct engine *e;
	list_for_each (e, &set->open, link)
		if (engine_is_of_volume(e, volume_id) && e->client.lost)
			e->client.lost(e->client.ctx);
}

int engines_remove_mirror(struct engines *set, const struct uuid *volume_id)
{
	struct engine_mirror *m = engine_mirror_find(set, volume_id);
	if (!m)
		return 0;
	if (set->is_adopting || is_in_use(set, m))
		return OXE_BUSY;
	engine_holds_break(set, NULL, volume_id);
	engine_limits_forget(set, NULL, m);
	engine_records_forget(set, NULL, m);
	htab_remove(&set->mirrors_by_id, &m->by_id);
	htab_remove(&set->mirrors_by_name, &m->by_name);
	list_del(&m->link);
	volume_cipher_put(m->cipher);
	free(m);
	return 0;
}

int engine_mirror_over(const struct engine_mirror *m)
{
	int err = mirror_wait(m->mirror, 0);
	return err == OXE_TIMEOUT ? 0 : err;
}

bool engine_mirror_serves(const struct engine_mirror *m)
{
	struct mirror_status status;
	mirror_status(m->mirror, &status);
	if (!status.serves)
		mirror_wake(m->mirror); /* the caller tries again until it does */
	return status.serves;
}

/* ---- an engine of the volume ------------------------------------------------------------------------------------------------------ */

static struct mirror *mirror_of(const struct engine *e)
{
	return e->target.mirror->mirror;
}

bool engine_needs_flush(const struct engine *e)
{
	assert(!e->route);
	return !e->target.mirror || mirror_needs_flush(mirror_of(e));
}

/* Does not wait until it serves: that is for whoever opens it (engine_wait). */
static int head_open(struct engine *e)
{
	e->info.id = e->target.id;
	return 0;
}

static void mirrored_close(struct engine *e)
{
	(void)e;
}

static int mirrored_wait(struct engine *e, uint64_t deadline_ns)
{
	return mirror_wait(mirror_of(e), deadline_ns);
}

static const struct vol_info *head_info(struct engine *e)
{
	e->info.size_bytes = mirror_size_bytes(mirror_of(e));
	e->info.lba_bytes = mirror_lba_bytes(mirror_of(e));
	return &e->info;
}

/* V16: a salvage can bring a marker back under a client. It is then dropped, and refused when it returns. */
static int head_answer(struct engine *e, int err)
{
	if (!err && unlikely(mirror_is_incomplete(mirror_of(e))) &&
	    (engine_is_incomplete(&e->target) || engine_instant_is_missed(e)))
		return OXE_FENCED;
	return err;
}

static int head_read(struct engine *e, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	return head_answer(e, mirror_read(mirror_of(e), data, offset_bytes, len_bytes));
}

static int head_write(struct engine *e, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
		      unsigned vol_flags)
{
	return head_answer(e, mirror_write(mirror_of(e), data, offset_bytes, len_bytes, vol_flags));
}

static int head_zero(struct engine *e, uint64_t offset_bytes, uint64_t len_bytes, unsigned vol_flags)
{
	return head_answer(e, mirror_zero(mirror_of(e), offset_bytes, len_bytes, vol_flags));
}

static int head_trim(struct engine *e, uint64_t offset_bytes, uint64_t len_bytes)
{
	return head_answer(e, mirror_trim(mirror_of(e), offset_bytes, len_bytes));
}

static int head_flush(struct engine *e)
{
	return mirror_flush(mirror_of(e));
}

/* ---- snapshots ------------------------------------------------------------------------------------------------------------- */

struct layer_search {
	const char *name;
	const struct uuid *id;
	struct replica_layer *out;
	bool is_found;
};

static bool look_at(void *ctx, const struct replica_layer *layer)
{
	struct layer_search *s = ctx;
	s->is_found = s->name ? strcmp(layer->name, s->name) == 0 : uuid_equal(&layer->id, s->id);
	if (s->is_found)
		*s->out = *layer;
	return !s->is_found;
}

int engine_mirror_snapshot(const struct engine_mirror *m, const char *name, const struct uuid *id,
			   struct replica_layer *out)
{
	struct layer_search s = {.name = name, .id = id, .out = out};
	mirror_snapshot_walk(m->mirror, look_at, &s);
	return s.is_found ? 0 : OXE_NOENT;
}

struct name_walk {
	bool (*fn)(void *ctx, const char *snapshot);
	void *ctx;
};

static bool pass_name(void *ctx, const struct replica_layer *layer)
{
	struct name_walk *w = ctx;
	return w->fn(w->ctx, layer->name);
}

static void mirror_names_walk(const struct engine *e, bool (*fn)(void *ctx, const char *snapshot), void *ctx)
{
	struct name_walk w = {fn, ctx};
	mirror_snapshot_walk(mirror_of(e), pass_name, &w);
}

static int mirror_extents_since(struct engine *e, const struct uuid *layer_id, const char *since_snapshot,
				uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents,
				size_t max_extents, size_t *extent_count)
{
	struct replica_layer since;
	int err = since_snapshot ? engine_mirror_snapshot(e->target.mirror, since_snapshot, NULL, &since) : 0;
	if (err)
		return err;
	return mirror_extents(mirror_of(e), layer_id, since_snapshot ? &since.id : NULL, offset_bytes,
			      len_bytes, extents, max_extents, extent_count);
}

static int head_extents(struct engine *e, const char *since_snapshot, uint64_t offset_bytes,
			uint64_t len_bytes, struct vol_extent *extents, size_t max_extents,
			size_t *extent_count)
{
	return mirror_extents_since(e, NULL, since_snapshot, offset_bytes, len_bytes, extents, max_extents,
				    extent_count);
}

const struct engine_ops engine_mirror_ops = {
	.open = head_open,
	.close = mirrored_close,
	.wait = mirrored_wait,
	.info = head_info,
	.read = head_read,
	.write = head_write,
	.zero = head_zero,
	.trim = head_trim,
	.flush = head_flush,
	.extents = head_extents,
	.snapshot_walk = mirror_names_walk,
};

/* ---- an engine of a snapshot: it is never written, and stays as large as it was ------------------------------------------------------ */

static int layer_open(struct engine *e)
{
	struct replica_layer layer;
	int err = engine_mirror_snapshot(e->target.mirror, NULL, &e->target.id, &layer);
	if (err)
		return err;
	e->info = (struct vol_info){.id = layer.id, .size_bytes = layer.size_bytes, .read_only = true};
	return 0;
}

static const struct vol_info *layer_info(struct engine *e)
{
	e->info.lba_bytes = mirror_lba_bytes(mirror_of(e));
	return &e->info;
}

/* The mirror finds a snapshot by its id, which another may have by now. */
static int layer_answer(const struct engine *e, int err)
{
	return err || mirror_has_snapshot(mirror_of(e), e->snapshot) ? err : OXE_NOENT;
}

static int layer_read(struct engine *e, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	return layer_answer(e, mirror_layer_read(mirror_of(e), &e->target.id, data, offset_bytes, len_bytes));
}

/* What it holds was durable before it was there. */
static int layer_flush(struct engine *e)
{
	(void)e;
	return 0;
}

static int layer_extents(struct engine *e, const char *since_snapshot, uint64_t offset_bytes,
			 uint64_t len_bytes, struct vol_extent *extents, size_t max_extents,
			 size_t *extent_count)
{
	int err = mirror_extents_since(e, &e->target.id, since_snapshot, offset_bytes, len_bytes, extents,
				       max_extents, extent_count);
	return layer_answer(e, err);
}

const struct engine_ops engine_layer_ops = {
	.open = layer_open,
	.close = mirrored_close,
	.wait = mirrored_wait,
	.info = layer_info,
	.read = layer_read,
	.flush = layer_flush,
	.extents = layer_extents,
	.snapshot_walk = mirror_names_walk,
};
