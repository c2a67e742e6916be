/* node_snapshot.c: what people ask of snapshots, and which parts of either have data: extents. */
#include "control/volume/volume.h"

int node_extents(struct node *n, const char *ref, const char *since, uint64_t offset_bytes,
		 uint64_t len_bytes, struct vol_extent *extents, size_t max_extents, size_t *extent_count,
		 uint64_t *end_bytes, struct node_why *why)
{
	struct volume_ref v;
	*extent_count = 0;
	int err = export_resolve(n, ref, &v, why);
	return err ? err
		   : v.ops->extents(&v, since, offset_bytes, len_bytes, extents, max_extents, extent_count,
				    end_bytes, why);
}

int node_snapshot_create(struct node *n, const char *volume_ref, const struct uuid *id, const char *name,
			 bool *created, uint64_t *pause_ns, struct node_snapshot *out, struct node_why *why)
{
	struct volume_ref v;
	*pause_ns = 0;
	int err = snapshot_name_check(name, why);
	if (!err)
		err = volume_resolve(n, volume_ref, &v, why);
	if (!err)
		err = v.ops->snapshot_create(&v, id, name, created, pause_ns, out, why);
	if (err == OXE_EXISTS)
		why_hint(why, "choose another name; see 'oxbow snapshot list'");
	return err;
}

int node_snapshot_get(struct node *n, const char *ref, struct node_snapshot *out, struct node_why *why)
{
	struct volume_ref v;
	int err = snapshot_resolve(n, ref, &v, why);
	return err ? err : v.ops->snapshot_get(&v, out, why);
}

int node_snapshot_rename(struct node *n, const char *ref, const char *name, struct node_snapshot *out,
			 struct node_why *why)
{
	struct volume_ref v;
	int err = snapshot_name_check(name, why);
	if (!err)
		err = snapshot_resolve(n, ref, &v, why);
	return err ? err : v.ops->snapshot_rename(&v, name, out, why);
}

int node_snapshot_delete(struct node *n, const char *ref, struct node_why *why)
{
	struct volume_ref v;
	int err = snapshot_resolve(n, ref, &v, why);
	if (err == OXE_NOENT && ref_is_deleted(n, ref))
		return 0;
	return err ? err : v.ops->snapshot_delete(&v, why);
}

int node_snapshot_usage(struct node *n, const char *ref, struct node_snapshot *out,
			struct snapshot_usage *usage, struct node_why *why)
{
	struct volume_ref v;
	int err = snapshot_resolve(n, ref, &v, why);
	return err ? err : v.ops->snapshot_usage(&v, out, usage, why);
}

int node_snapshot_walk(struct node *n, const char *volume_ref,
		       bool (*fn)(void *ctx, const struct node_snapshot *s), void *ctx, struct node_why *why)
{
	struct volume_ref v;
	int err = volume_resolve(n, volume_ref, &v, why);
	return err ? err : v.ops->snapshot_walk(&v, fn, ctx, why);
}
