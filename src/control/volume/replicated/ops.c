/* ops.c: the table of operations of a replicated volume (volume_ops.h). */
#include "control/volume/replicated/replicated.h"

#include "control/context/node_impl.h"

static int op_get(const struct volume_ref *v, struct node_volume *out, struct node_why *why)
{
	return replicated_get(v->node, &v->id, out, why);
}

static int op_change(const struct volume_ref *v, const char *name, uint64_t size_bytes,
		     struct node_volume *out, struct node_why *why)
{
	int err = name ? replicated_rename(v->node, &v->id, name, why) : 0;
	if (!err && size_bytes)
		err = replicated_grow(v->node, &v->id, size_bytes, why);
	return err ? err : replicated_get(v->node, &v->id, out, why);
}

static int edit_limits(struct fact_volume *f, const void *arg, struct node_why *)
{
	f->limits = *(const struct engine_limits *)arg;
	return 0;
}

static int op_limit(const struct volume_ref *v, const struct engine_limits *limits, struct node_why *why)
{
	return replicated_record_edit(v->node, &v->id, edit_limits, limits, why);
}

static int op_flatten(const struct volume_ref *v, bool start, struct node_volume *out, struct node_why *why)
{
	int err = replicated_flatten(v->node, &v->id, start, why);
	return err ? err : replicated_get(v->node, &v->id, out, why);
}

static int op_revert(const struct volume_ref *v, const char *snapshot, const struct uuid *head_id,
		     struct node_volume *out, struct node_why *why)
{
	int err = replicated_revert(v->node, &v->id, snapshot, head_id, why);
	return err ? err : replicated_get(v->node, &v->id, out, why);
}

static int op_snapshot_create(const struct volume_ref *v, const struct uuid *id, const char *name,
			      bool *created, uint64_t *pause_ns, struct node_snapshot *out,
			      struct node_why *why)
{
	return replicated_snapshot_create(v->node, &v->id, id, name, created, pause_ns, out, why);
}

static int op_snapshot_walk(const struct volume_ref *v, bool (*fn)(void *ctx, const struct node_snapshot *s),
			    void *ctx, struct node_why *why)
{
	return replicated_snapshot_walk(v->node, &v->id, fn, ctx, why);
}

static int op_delete_check(const struct volume_ref *v, bool *has_begun, struct node_why *why)
{
	return replicated_delete_check(v->node, &v->id, has_begun, why);
}

static int op_destroy(const struct volume_ref *v, const struct disposal *how, struct node_why *why)
{
	return replicated_delete(v->node, &v->id, how, why);
}

static int op_snapshot_get(const struct volume_ref *v, struct node_snapshot *out, struct node_why *why)
{
	return replicated_snapshot_get(v->node, v->text, out, why);
}

static int op_snapshot_rename(const struct volume_ref *v, const char *name, struct node_snapshot *out,
			      struct node_why *why)
{
	return replicated_snapshot_rename(v->node, v->text, name, out, why);
}

static int op_snapshot_delete(const struct volume_ref *v, struct node_why *why)
{
	return replicated_snapshot_delete(v->node, v->text, why);
}

static int op_snapshot_usage(const struct volume_ref *v, struct node_snapshot *out,
			     struct snapshot_usage *usage, struct node_why *why)
{
	return replicated_snapshot_usage(v->node, v->text, out, usage, why);
}

static int op_clone(const struct volume_ref *v, const struct volume_spec *spec, bool full_copy, bool *created,
		    struct node_volume *out, struct node_why *why)
{
	return replicated_clone(v->node, v->text, spec, full_copy, created, out, why);
}

static int op_export_id(const struct volume_ref *v, struct uuid *id, struct node_why *why)
{
	return replicated_export_id(v->node, v->text, id, why);
}

static int op_extents(const struct volume_ref *v, const char *since, uint64_t offset_bytes,
		      uint64_t len_bytes, struct vol_extent *extents, size_t max_extents,
		      size_t *extent_count, uint64_t *end_bytes, struct node_why *why)
{
	return replicated_extents(v->node, v->text, since, offset_bytes, len_bytes, extents, max_extents,
				  extent_count, end_bytes, why);
}

/* The notes are in the metastore, so there is nothing to keep open. */
static int op_notes_enter(const struct volume_ref *, struct node_why *)
{
	return 0;
}

static int op_notes_leave(const struct volume_ref *, int err)
{
	return err;
}

static int op_note_get(const struct volume_ref *v, enum pool_note_kind kind, void *data, uint32_t *len_bytes)
{
	return node_note_get(v->node, &v->id, kind, data, len_bytes);
}

static int op_note_set(const struct volume_ref *v, enum pool_note_kind kind, const void *data,
		       uint32_t len_bytes)
{
	return node_note_set(v->node, &v->id, kind, data, len_bytes);
}

const struct volume_ops replicated_volume_ops = {
	.is_cluster_wide = true,
	.get = op_get,
	.change = op_change,
	.limit = op_limit,
	.flatten = op_flatten,
	.revert = op_revert,
	.snapshot_create = op_snapshot_create,
	.snapshot_walk = op_snapshot_walk,
	.delete_check = op_delete_check,
	.destroy = op_destroy,
	.snapshot_get = op_snapshot_get,
	.snapshot_rename = op_snapshot_rename,
	.snapshot_delete = op_snapshot_delete,
	.snapshot_usage = op_snapshot_usage,
	.clone = op_clone,
	.export_id = op_export_id,
	.extents = op_extents,
	.notes_enter = op_notes_enter,
	.notes_leave = op_notes_leave,
	.note_get = op_note_get,
	.note_set = op_note_set,
	.note_replace = replicated_note_replace,
};
