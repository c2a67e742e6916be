/* node_snapshot.c: what people ask of snapshots, and which parts of either have data: extents. */
#include "control/volume/volume.h"

#include "base/log.h"
#include "control/context/node_impl.h"

/* ---- extents --------------------------------------------------------------------------------------------------------- */

static int extents_range(uint64_t size_bytes, uint64_t offset_bytes, uint64_t *len_bytes,
			 struct node_why *why)
{
	if (offset_bytes <= size_bytes) {
		*len_bytes = u64_min(*len_bytes, size_bytes - offset_bytes);
		return 0;
	}
	return why_set(why, OXE_RANGE, "offset %llu lies behind the end, %llu",
		       (unsigned long long)offset_bytes, (unsigned long long)size_bytes);
}

int node_extents(struct node *n, const char *ref, const char *since, uint64_t offset_bytes,
		 uint64_t len_bytes, struct vol_extent *extents, size_t max_extents, size_t *extent_count,
		 uint64_t *end_bytes, struct node_why *why)
{
	struct found f;
	struct uuid since_id;
	struct vol *vol;
	*extent_count = 0;
	if (mirrored_by_ref(n, ref) || mirrored_has_snapshot(n, ref))
		return mirrored_extents(n, ref, since, offset_bytes, len_bytes, extents, max_extents,
					extent_count, end_bytes, why);
	int err = find_any(n, ref, &f, why);
	if (!err && *since)
		err = find_snapshot_of(n, &f, since, &since_id, why);
	if (!err)
		err = extents_range(f.is_snapshot ? f.snapshot.size_bytes : f.volume.size_bytes, offset_bytes,
				    &len_bytes, why);
	if (!err)
		err = pool_enter(f.p, why);
	if (err)
		return err;
	*end_bytes = offset_bytes + len_bytes;
	err = vol_open(f.p->pool, f.is_snapshot ? &f.snapshot.id : &f.volume.id, &vol);
	if (!err) {
		if (len_bytes)
			err = vol_extents(vol, *since ? &since_id : NULL, offset_bytes, len_bytes, extents,
					  max_extents, extent_count);
		vol_close(vol);
	}
	if (!err && *extent_count)
		*end_bytes = extents[*extent_count - 1].offset_bytes + extents[*extent_count - 1].len_bytes;
	why_failed(why, err, "cannot list the extents of \"%s\"", ref);
	if (err == OXE_NOENT && *since)
		why_hint(why,
			 "'since' must be a snapshot below it in its own chain: 'oxbow snapshot list %s'",
			 f.volume.name);
	return pool_leave(f.p, err);
}

/* ---- snapshots ------------------------------------------------------------------------------------------------------- */

int node_snapshot_create(struct node *n, const char *volume_ref, const struct uuid *id, const char *name,
			 bool *created, uint64_t *pause_ns, struct node_snapshot *out, struct node_why *why)
{
	struct found f;
	struct snapshot_info before;
	struct uuid volume_id;
	*pause_ns = 0;
	int err = volume_name_check(name, why);
	if (err)
		return err;
	err = mirrored_find_ref(n, volume_ref, &volume_id, why);
	if (err != OXE_NOENT)
		return err ? err
			   : mirrored_snapshot_create(n, &volume_id, id, name, created, pause_ns, out, why);
	err = volume_enter(n, volume_ref, &f, why);
	if (err)
		return err;
	*created = snapshot_get(f.p->pool, id, &before) != 0;
	err = snapshot_create(f.p->pool, &f.volume.id, id, name, pause_ns);
	if (!err && *created)
		LOG_INFO("snapshot.created", "a snapshot was taken", F_UUID("snapshot", id),
			 F_STR("snapshot_name", name), F_UUID("volume", &f.volume.id),
			 F_STR("volume_name", f.volume.name), F_U64("pause_us", *pause_ns / NS_PER_US));
	why_failed(why, err, "cannot take the snapshot \"%s@%s\"", f.volume.name, name);
	return snapshot_reread(f.p, err, id, out, why);
}

int node_snapshot_get(struct node *n, const char *ref, struct node_snapshot *out, struct node_why *why)
{
	struct found f;
	if (mirrored_has_snapshot(n, ref))
		return mirrored_snapshot_get(n, ref, out, why);
	int err = find_snapshot(n, ref, &f, why);
	if (!err)
		snapshot_out(f.p, &f.snapshot, f.volume.name, out);
	return err;
}

int node_snapshot_rename(struct node *n, const char *ref, const char *name, struct node_snapshot *out,
			 struct node_why *why)
{
	struct found f;
	int err = volume_name_check(name, why);
	if (!err && mirrored_has_snapshot(n, ref))
		return mirrored_snapshot_rename(n, ref, name, out, why);
	if (!err)
		err = snapshot_enter(n, ref, &f, why);
	if (err)
		return err;
	err = snapshot_rename(f.p->pool, &f.snapshot.id, name);
	if (!err)
		LOG_INFO("snapshot.renamed", "a snapshot was renamed", F_UUID("snapshot", &f.snapshot.id),
			 F_STR("snapshot_name", name), F_STR("old_name", f.snapshot.name));
	why_failed(why, err, "cannot rename the snapshot \"%s\"", ref);
	return snapshot_reread(f.p, err, &f.snapshot.id, out, why);
}

int node_snapshot_delete(struct node *n, const char *ref, struct node_why *why)
{
	struct found f;
	bool gone;
	if (mirrored_has_snapshot(n, ref))
		return mirrored_snapshot_delete(n, ref, why);
	int err = delete_enter(n, ref, snapshot_enter, &f, &gone, why);
	if (err || gone)
		return err;
	err = snapshot_delete(f.p->pool, &f.snapshot.id);
	if (!err)
		LOG_INFO("snapshot.deleted", "a snapshot was deleted; its layer is merged in the background",
			 F_UUID("snapshot", &f.snapshot.id), F_STR("snapshot_name", f.snapshot.name),
			 F_UUID("volume", &f.volume.id), F_STR("volume_name", f.volume.name));
	return pool_leave(f.p, why_failed(why, err, "cannot delete the snapshot \"%s\"", ref));
}

int node_snapshot_usage(struct node *n, const char *ref, struct node_snapshot *out,
			struct snapshot_usage *usage, struct node_why *why)
{
	struct found f;
	if (mirrored_has_snapshot(n, ref))
		return mirrored_snapshot_usage(n, ref, out, usage, why);
	int err = snapshot_enter(n, ref, &f, why);
	if (err)
		return err;
	err = snapshot_usage(f.p->pool, &f.snapshot.id, usage);
	why_failed(why, err, "cannot count what \"%s\" uses", ref);
	return snapshot_reread(f.p, err, &f.snapshot.id, out, why);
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

int node_snapshot_walk(struct node *n, const char *volume_ref,
		       bool (*fn)(void *ctx, const struct node_snapshot *s), void *ctx, struct node_why *why)
{
	struct found f;
	struct uuid id;
	int err = mirrored_find_ref(n, volume_ref, &id, why);
	if (err != OXE_NOENT)
		return err ? err : mirrored_snapshot_walk(n, &id, fn, ctx, why);
	err = find_volume(n, volume_ref, &f, why);
	if (err)
		return err;
	struct snapshot_walk w = {.p = f.p, .volume_name = f.volume.name, .fn = fn, .ctx = ctx};
	if (f.volume.snapshot_count)
		snapshot_walk(f.p->pool, &f.volume.id, snapshot_walked, &w);
	return 0;
}
