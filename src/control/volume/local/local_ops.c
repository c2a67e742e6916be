/* local_ops.c: the operations on a volume that lies in one pool: enter the pool, call the store, explain. */
#include "control/volume/local/local.h"

#include "base/log.h"
#include "base/size.h"
#include "control/context/node_impl.h"
#include "control/record/settings.h"
#include "control/record/trash_record.h"
#include "data/export/engine_incomplete.h"
#include "data/replication/incomplete.h"
#include "data/store/pool_trash.h"

#include <stdio.h>

/* ---- volumes ------------------------------------------------------------------------------------------- */

int not_a_mirrored_name(struct node *n, const char *name, struct node_why *why)
{
	/* Another node may have given the name away. */
	if (node_is_in_cluster(n) && !pool_name_is_system(name) &&
	    !(node_records_wait(n) && node_facts_are_current(n))) {
		const int err = node_meta_away(n, why);
		const size_t used_bytes = strlen(why->message);
		snprintf(why->message + used_bytes, sizeof(why->message) - used_bytes,
			 ". Without it, this node cannot tell whether the name \"%s\" is free", name);
		return err;
	}
	if (!facts_volume_named(&n->meta->facts, name))
		return 0;
	why_set(why, OXE_EXISTS, "a replicated volume named \"%s\" already exists", name);
	why_hint(why, "choose another name: a replicated volume's name must be unique");
	return OXE_EXISTS;
}

static int local_get(const struct volume_ref *v, struct node_volume *out, struct node_why *why)
{
	(void)why;
	volume_out(v->local.p, &v->local.volume, out);
	return 0;
}

static void name_keep(struct volume_requests *r, const void *found)
{
	const struct found *f = found;
	if (f->is_snapshot)
		former_name_add(r, &INCARNATION_OF(&f->snapshot), f->snapshot.name);
	else
		former_name_add(r, NULL, f->volume.name);
}

static int volume_change(const struct found *f, const char *name, uint64_t size_bytes, struct node_why *why)
{
	int err = 0;
	if (name && f->volume.snapshot_count && !incomplete_name_is(f->volume.name))
		local_requests_edit(f->p, &f->volume.id, name_keep, f);
	if (name) {
		err = volume_rename(f->p->pool, &f->volume.id, name);
		why_failed(why, err, "cannot rename \"%s\" to \"%s\"", f->volume.name, name);
	}
	if (!err && size_bytes && size_bytes < f->volume.size_bytes)
		err = why_set(why, OXE_INVAL, "volumes cannot shrink: \"%s\" is %s", f->volume.name,
			      size_format(f->volume.size_bytes, (char[SIZE_TEXT_MAX]){0}));
	else if (!err && size_bytes)
		err = why_failed(why, volume_grow(f->p->pool, &f->volume.id, size_bytes),
				 "cannot grow \"%s\" to %s", f->volume.name,
				 size_format(size_bytes, (char[SIZE_TEXT_MAX]){0}));
	if (!err)
		LOG_INFO("volume.changed",
			 incomplete_name_is(f->volume.name) ? "the new volume got its name"
							    : "volume renamed or grown",
			 F_UUID("volume", &f->volume.id), F_STR("volume_name", name ? name : f->volume.name),
			 F_U64("size_bytes", size_bytes));
	return err;
}

static int local_change(const struct volume_ref *v, const char *name, uint64_t size_bytes,
			struct node_volume *out, struct node_why *why)
{
	const struct found *f = &v->local;
	int err = size_bytes ? volume_complete_check(v->node, &v->id, v->name, "grow", why) : 0;
	if (!err)
		err = pool_enter_to_change(f->p, why);
	if (err)
		return err;
	err = name ? not_a_mirrored_name(v->node, name, why) : 0;
	if (!err)
		err = volume_change(f, name, size_bytes, why);
	if (!err && size_bytes)
		node_volume_grown(v->node, &f->volume.id);
	return volume_reread(f->p, err, &f->volume.id, out, why);
}

static int local_limit(const struct volume_ref *v, const struct engine_limits *limits, struct node_why *why)
{
	struct node *n = v->node;
	struct node_pool *p = v->local.p;
	int err = pool_enter_to_change(p, why);
	fmutex_lock(&n->pools->notes_lock); /* note and engine change in one order */
	if (!err) {
		err = local_limits_store(p, &v->id, limits);
		why_failed(why, err, "cannot store the I/O limits of \"%s\"", v->name);
		if (!err)
			err = why_failed(why, engines_limit_set(n->options.engines, &v->id, limits),
					 "cannot limit \"%s\"", v->name);
		pool_leave(p, err);
	}
	fmutex_unlock(&n->pools->notes_lock);
	return err;
}

static int local_flatten(const struct volume_ref *v, bool start, struct node_volume *out,
			 struct node_why *why)
{
	const struct found *f = &v->local;
	int err = pool_enter_to_change(f->p, why);
	if (err)
		return err;
	err = volume_flatten(f->p->pool, &f->volume.id, start);
	if (!err)
		LOG_INFO("volume.flatten", start ? "flattening started" : "flattening cancelled",
			 F_UUID("volume", &f->volume.id), F_STR("volume_name", f->volume.name));
	why_failed(why, err, "cannot flatten volume \"%s\"", f->volume.name);
	return volume_reread(f->p, err, &f->volume.id, out, why);
}

static void revert_keep(struct volume_requests *r, const void *arg)
{
	const struct volume_requests *done = arg;
	r->revert_id = done->revert_id;
	r->revert = done->revert;
}

static bool layer_note(void *id, const struct layer_info *layer)
{
	*(struct uuid *)id = layer->id;
	return true;
}

/* With its pool entered. */
static int revert_entered(const struct volume_ref *v, const char *snapshot, const struct uuid *head_id,
			  struct node_why *why)
{
	const struct found *f = &v->local;
	struct volume_requests requests;
	struct snapshot_info s = {0};
	struct incarnation own = {0};
	local_requests_get(f->p, &f->volume.id, &requests);
	const bool has_digest = uuid_equal(&requests.revert_id, head_id);
	const bool is_used = has_digest || uuid_equal(&f->volume.head_id, head_id);
	/* A head keeps the id that a revert gave it until the next snapshot, so it still stands on the snapshot of that revert. */
	int err = is_used && !has_digest ? volume_chain(f->p->pool, &f->volume.id, layer_note, &own.id) : 0;
	if (err)
		return why_failed(why, err, "cannot revert \"%s\"", f->volume.name);
	err = find_snapshot_of(v->node, f, snapshot, &s.id, why) ?: snapshot_get(f->p->pool, &s.id, &s);
	const struct request_match r = revert_request(snapshot, err ? NULL : &INCARNATION_OF(&s), own);
	if (is_used && (!err || err == OXE_NOENT) &&
	    request_is_repeat(&r, has_digest ? &requests.revert : &(struct request_digest){0}))
		return 0;
	if (err || is_used)
		return err ? err : revert_refuse(f->volume.name, why);

	err = volume_complete_check(v->node, &v->id, v->name, "revert", why);
	if (err)
		return err;
	err = local_volume_revert(f->p, &f->volume.id, &s.id, head_id);
	if (err)
		return why_failed(why, err, "cannot revert \"%s\" to \"%.80s\"", f->volume.name, snapshot);
	LOG_INFO("volume.reverted", "volume reverted to a snapshot", F_UUID("volume", &f->volume.id),
		 F_STR("volume_name", f->volume.name), F_UUID("snapshot", &s.id), F_UUID("head", head_id));
	local_requests_edit(f->p, &f->volume.id, revert_keep,
			    &(struct volume_requests){.revert_id = *head_id, .revert = r.digest});
	return 0;
}

static int local_revert(const struct volume_ref *v, const char *snapshot, const struct uuid *head_id,
			struct node_volume *out, struct node_why *why)
{
	const struct found *f = &v->local;
	const int err = pool_enter_to_change(f->p, why);
	return err ? err
		   : volume_reread(f->p, revert_entered(v, snapshot, head_id, why), &f->volume.id, out, why);
}

static int local_delete_check(const struct volume_ref *v, bool *has_begun, struct node_why *why)
{
	(void)v;
	(void)why;
	*has_begun = false;
	return 0;
}

/* The clone that a revert leaves goes there as the reverted volume, with its allowed hosts and limits. */
static int local_trash(const struct volume_ref *v, const struct disposal *how)
{
	static const enum pool_note_kind inherited[] = {POOL_NOTE_ACCESS, POOL_NOTE_LIMITS};
	struct pool *pool = v->local.p->pool;
	struct volume_info as = v->local.volume;
	struct incomplete marker;
	const bool is_revert = !uuid_is_nil(&how->reverted_id);
	int err = is_revert ? volume_get(pool, &how->reverted_id, &as) : 0;
	for (size_t i = 0; is_revert && !err && i < ARRAY_COUNT(inherited); i++) {
		uint8_t bytes[POOL_NOTE_BYTES_MAX];
		uint32_t len_bytes = 0;
		err = pool_note_get(pool, &as.id, inherited[i], bytes, &len_bytes);
		if (!err || err == OXE_NOENT)
			err = pool_note_set(pool, &v->id, inherited[i], bytes, len_bytes);
		explicit_bzero(bytes, sizeof(bytes));
	}
	if (err)
		return err;
	const bool is_incomplete = engines_incomplete_get(v->node->options.engines, &v->id, &marker);
	char *note = trash_note_end(v->node, trash_note_begin(as.name, &as.id, how, is_incomplete));
	err = volume_trash(pool, &v->id, &(struct trash_spec){how->entry_id, how->keep_s, note});
	free(note);
	return err;
}

static int local_destroy(const struct volume_ref *v, const struct disposal *how, struct node_why *why)
{
	const struct found *f = &v->local;
	int err = pool_enter_to_change(f->p, why);
	if (err)
		return err;
	point_calls_stop(f->p);
	err = point_calls_resume(f->p, how->keep_s ? local_trash(v, how)
						   : volume_delete(f->p->pool, &f->volume.id));
	if (!err)
		LOG_INFO("volume.deleted", "a volume was deleted", F_UUID("volume", &f->volume.id),
			 F_STR("volume_name", f->volume.name), F_UUID("pool", &f->p->id));
	node_volumes_changed(v->node);
	return pool_leave(f->p, why_failed(why, err, "cannot delete volume \"%s\"", f->volume.name));
}

/* ---- snapshots ----------------------------------------------------------------------------------------- */

static int local_snapshot_create(const struct volume_ref *v, const struct uuid *id, const char *name,
				 bool *created, uint64_t *pause_ns, struct node_snapshot *out,
				 struct node_why *why)
{
	const struct found *f = &v->local;
	struct snapshot_info before;
	int err = pool_enter_to_change(f->p, why);
	if (err)
		return err;
	*created = snapshot_get(f->p->pool, id, &before) != 0;
	if (*created && volume_complete_check(v->node, &v->id, v->name, "take a snapshot of", why))
		return pool_leave(f->p, OXE_BUSY);
	err = snapshot_create(f->p->pool, &f->volume.id, id, name, pause_ns);
	if (!err && *created)
		LOG_INFO("snapshot.created", "a snapshot was taken", F_UUID("snapshot", id),
			 F_STR("snapshot_name", name), F_UUID("volume", &f->volume.id),
			 F_STR("volume_name", f->volume.name), F_U64("pause_us", *pause_ns / NS_PER_US));
	why_failed(why, err, "cannot create snapshot \"%s@%s\"", f->volume.name, name);
	return snapshot_reread(f->p, err, id, out, why);
}

struct snapshot_walk {
	struct node_pool *p;
	const char *volume_name;
	bool (*fn)(void *ctx, const struct node_snapshot *s);
	void *ctx;
};

static bool snapshot_walked(void *ctx, const struct snapshot_info *info)
{
	struct snapshot_walk *w = ctx;
	struct node_snapshot s;
	snapshot_out(w->p, info, w->volume_name, &s);
	return w->fn(w->ctx, &s);
}

static int local_snapshot_walk(const struct volume_ref *v,
			       bool (*fn)(void *ctx, const struct node_snapshot *s), void *ctx,
			       struct node_why *why)
{
	const struct found *f = &v->local;
	(void)why;
	struct snapshot_walk w = {.p = f->p, .volume_name = f->volume.name, .fn = fn, .ctx = ctx};
	if (f->volume.snapshot_count)
		snapshot_walk(f->p->pool, &f->volume.id, snapshot_walked, &w);
	return 0;
}

static int local_snapshot_get(const struct volume_ref *v, struct node_snapshot *out, struct node_why *why)
{
	const struct found *f = &v->local;
	(void)why;
	snapshot_out(f->p, &f->snapshot, f->volume.name, out);
	return 0;
}

static int local_snapshot_rename(const struct volume_ref *v, const char *name, struct node_snapshot *out,
				 struct node_why *why)
{
	const struct found *f = &v->local;
	int err = snapshot_marker_check(f->volume.name, f->snapshot.name, why);
	if (!err)
		err = pool_enter_to_change(f->p, why);
	if (err)
		return err;
	local_requests_edit(f->p, &f->volume.id, name_keep, f);
	err = snapshot_rename(f->p->pool, &f->snapshot.id, name);
	if (!err)
		LOG_INFO("snapshot.renamed", "a snapshot was renamed", F_UUID("snapshot", &f->snapshot.id),
			 F_STR("snapshot_name", name), F_STR("old_name", f->snapshot.name));
	why_failed(why, err, "cannot rename snapshot \"%s\"", v->text);
	return snapshot_reread(f->p, err, &f->snapshot.id, out, why);
}

static int local_snapshot_delete(const struct volume_ref *v, struct node_why *why)
{
	const struct found *f = &v->local;
	int err = snapshot_marker_check(f->volume.name, f->snapshot.name, why);
	if (!err)
		err = pool_enter_to_change(f->p, why);
	if (err)
		return err;
	point_calls_stop(f->p); /* points pass through the snapshots of backups */
	err = point_calls_resume(f->p, snapshot_delete(f->p->pool, &f->snapshot.id));
	if (!err && !standby_point_name_is(f->snapshot.name))
		LOG_INFO("snapshot.deleted", "snapshot deleted; its layer is being merged in the background",
			 F_UUID("snapshot", &f->snapshot.id), F_STR("snapshot_name", f->snapshot.name),
			 F_UUID("volume", &f->volume.id), F_STR("volume_name", f->volume.name));
	return pool_leave(f->p, why_failed(why, err, "cannot delete snapshot \"%s\"", v->text));
}

static int local_snapshot_usage(const struct volume_ref *v, struct node_snapshot *out,
				struct snapshot_usage *usage, struct node_why *why)
{
	const struct found *f = &v->local;
	int err = pool_enter(f->p, why);
	if (err)
		return err;
	err = snapshot_usage(f->p->pool, &f->snapshot.id, usage);
	why_failed(why, err, "cannot count the space used by \"%s\"", v->text);
	return snapshot_reread(f->p, err, &f->snapshot.id, out, why);
}

static int local_clone(const struct volume_ref *v, const struct volume_spec *spec, bool full_copy,
		       bool *created, struct node_volume *out, struct node_why *why)
{
	const struct found *f = &v->local;
	struct volume_info before;
	int err = snapshot_marker_check(f->volume.name, f->snapshot.name, why);
	if (!err)
		err = pool_enter_to_change(f->p, why);
	if (err)
		return err;
	err = not_a_mirrored_name(v->node, spec->name, why);
	if (err)
		return pool_leave(f->p, err);
	*created = volume_get(f->p->pool, &spec->id, &before) != 0;
	err = volume_clone(f->p->pool, spec, &f->snapshot.id, full_copy);
	if (!err && *created)
		local_request_store(f->p, spec);
	if (!err && *created)
		LOG_INFO("volume.cloned", "volume cloned from a snapshot", F_UUID("volume", &spec->id),
			 F_STR("volume_name", spec->name), F_UUID("snapshot", &f->snapshot.id),
			 F_UUID("pool", &f->p->id));
	why_failed(why, err, "cannot clone \"%s\" as \"%s\"", v->text, spec->name);
	return volume_reread(f->p, err, &spec->id, out, why);
}

/* ---- either -------------------------------------------------------------------------------------------- */

static int local_export_id(const struct volume_ref *v, struct uuid *id, struct node_why *why)
{
	const struct found *f = &v->local;
	(void)why;
	*id = f->is_snapshot ? f->snapshot.id : f->volume.id;
	return 0;
}

static int local_extents(const struct volume_ref *v, const char *since, uint64_t offset_bytes,
			 uint64_t len_bytes, struct vol_extent *extents, size_t max_extents,
			 size_t *extent_count, uint64_t *end_bytes, struct node_why *why)
{
	const struct found *f = &v->local;
	const uint64_t size_bytes = f->is_snapshot ? f->snapshot.size_bytes : f->volume.size_bytes;
	struct uuid since_id;
	struct vol *vol;
	int err = *since ? find_snapshot_of(v->node, f, since, &since_id, why) : 0;
	if (!err && !f->is_snapshot)
		err = volume_complete_check(v->node, &f->volume.id, f->volume.name, "list the extents of",
					    why);
	if (!err && offset_bytes > size_bytes)
		err = why_set(why, OXE_RANGE, "offset %llu is beyond the end of the volume (%llu bytes)",
			      (unsigned long long)offset_bytes, (unsigned long long)size_bytes);
	if (!err)
		err = pool_enter(f->p, why);
	if (err)
		return err;
	len_bytes = u64_min(len_bytes, size_bytes - offset_bytes);
	*end_bytes = offset_bytes + len_bytes;
	err = vol_open(f->p->pool, f->is_snapshot ? &f->snapshot.id : &f->volume.id, &vol);
	if (!err) {
		if (len_bytes)
			err = vol_extents(vol, *since ? &since_id : NULL, offset_bytes, len_bytes, extents,
					  max_extents, extent_count);
		vol_close(vol);
	}
	if (!err && *extent_count)
		*end_bytes = extents[*extent_count - 1].offset_bytes + extents[*extent_count - 1].len_bytes;
	why_failed(why, err, "cannot list the extents of \"%s\"", v->text);
	if (err == OXE_NOENT && *since)
		why_hint(why,
			 "'since' must be an older snapshot in the same chain; see 'oxbow snapshot list %s'",
			 f->volume.name);
	return pool_leave(f->p, err);
}

/* ---- notes --------------------------------------------------------------------------------------------- */

static int local_notes_enter(const struct volume_ref *v, struct node_why *why)
{
	return pool_enter(v->local.p, why);
}

static int local_notes_leave(const struct volume_ref *v, int err)
{
	return pool_leave(v->local.p, err);
}

static int local_note_get(const struct volume_ref *v, enum pool_note_kind kind, void *data,
			  uint32_t *len_bytes)
{
	return pool_note_get(v->local.p->pool, &v->id, kind, data, len_bytes);
}

static int local_note_set(const struct volume_ref *v, enum pool_note_kind kind, const void *data,
			  uint32_t len_bytes)
{
	return pool_note_set(v->local.p->pool, &v->id, kind, data, len_bytes);
}

const struct volume_ops local_volume_ops = {
	.is_cluster_wide = false,
	.get = local_get,
	.change = local_change,
	.limit = local_limit,
	.flatten = local_flatten,
	.revert = local_revert,
	.snapshot_create = local_snapshot_create,
	.snapshot_walk = local_snapshot_walk,
	.delete_check = local_delete_check,
	.destroy = local_destroy,
	.snapshot_get = local_snapshot_get,
	.snapshot_rename = local_snapshot_rename,
	.snapshot_delete = local_snapshot_delete,
	.snapshot_usage = local_snapshot_usage,
	.clone = local_clone,
	.export_id = local_export_id,
	.extents = local_extents,
	.notes_enter = local_notes_enter,
	.notes_leave = local_notes_leave,
	.note_get = local_note_get,
	.note_set = local_note_set,
};
