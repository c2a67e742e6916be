/*
 * csi_metadata.c: the SnapshotMetadata service: which ranges of a snapshot hold data, and which changed between two snapshots.
 *
 * The daemon's extents are fetched a page at a time and sent on, so memory does not grow with the volume. The driver keeps no state between calls:
 * a caller resumes with an offset.
 */
#include "control/csi/csi_backup.h"

#define BLOCK_BYTES  4096u /* the unit in which the store tracks changes */
#define PAGE_EXTENTS 4096u
#define RANGES_MAX   4096u /* in one message */

struct listing {
	const char *target; /* of the extents, without an offset */
	bool is_delta;
	uint64_t size_bytes;
	Csi__GetMetadataResponse *message; /* with the ranges that are not sent yet */
	size_t ranges_max;
};

static const struct js *snapshot_get(struct csi_call *c, const char *id, const char *role)
{
	if (!*id)
		csi_fail(c, CSI_INVALID, "a %s id is required", role);
	if (csi_is_backup_handle(id))
		csi_fail(c, CSI_PRECONDITION,
			 "%s %s is a backup, and changed blocks are known only between snapshots in the "
			 "pools: use a "
			 "VolumeSnapshotClass without the parameter target",
			 role, id);
	const struct js *snapshot = csi_snapshot_reach(c, id);
	if (!snapshot)
		csi_fail(c, CSI_NOT_FOUND, "%s %s does not exist%s", role, id,
			 csi_has_prefix(role, "base")
				 ? ": keep each snapshot until the next backup has read its changes"
				 : "");
	return snapshot;
}

static void range_add(struct csi_call *c, struct listing *l, uint64_t begin_bytes, uint64_t end_bytes)
{
	Csi__GetMetadataResponse *m = l->message;
	if (m->n_block_metadata) {
		Csi__BlockMetadata *last = m->block_metadata[m->n_block_metadata - 1];
		if ((uint64_t)(last->byte_offset + last->size_bytes) == begin_bytes) {
			last->size_bytes += (int64_t)(end_bytes - begin_bytes);
			return;
		}
	}
	if (m->n_block_metadata == l->ranges_max) {
		if (c->send && !c->send(c, &m->base))
			csi_fail(c, CSI_CANCELLED, "the caller has ended the stream");
		m->n_block_metadata = 0;
	}
	Csi__BlockMetadata *range = m->block_metadata[m->n_block_metadata++];
	range->byte_offset = (int64_t)begin_bytes;
	range->size_bytes = (int64_t)(end_bytes - begin_bytes);
}

/* A backup's page has only the ranges with data. */
static uint64_t backup_page_list(struct csi_call *c, struct listing *l, uint64_t at_bytes)
{
	const struct js *page = csi_ask(
		c, "GET",
		csi_text(c, "%slimit=1000&offset_bytes=%llu", l->target, (unsigned long long)at_bytes), NULL);
	const struct js *extents = js_get(page, "extents");
	const uint64_t next_bytes = js_is_null(js_get(page, "next_offset_bytes"))
					    ? l->size_bytes
					    : csi_number(page, "next_offset_bytes");
	bool is_sound = js_is_array(extents) && next_bytes > at_bytes && next_bytes <= l->size_bytes;
	for (size_t i = 0; is_sound && !c->code && i < js_length(extents); i++) {
		const uint64_t begin_bytes = csi_number(js_at(extents, i), "offset_bytes"),
			       len_bytes = csi_number(js_at(extents, i), "length_bytes");
		is_sound = begin_bytes >= at_bytes && begin_bytes < next_bytes && len_bytes &&
			   len_bytes <= next_bytes - begin_bytes;
		at_bytes = begin_bytes + len_bytes;
		if (is_sound)
			range_add(c, l, begin_bytes, at_bytes);
	}
	if (!is_sound)
		csi_fail(c, CSI_INTERNAL, "oxbowd returned malformed extents of the backup");
	return next_bytes;
}

/* Returns where the next page begins. */
static uint64_t page_list(struct csi_call *c, struct listing *l, uint64_t at_bytes)
{
	const struct js *page = csi_ask(c, "GET",
					csi_text(c, "%slimit=%u&offset_bytes=%llu&all=true", l->target,
						 PAGE_EXTENTS, (unsigned long long)at_bytes),
					NULL);
	const struct js *extents = js_get(page, "extents");
	if (!js_length(extents))
		csi_fail(c, CSI_INTERNAL, "oxbowd returned no extents at offset %llu",
			 (unsigned long long)at_bytes);
	for (size_t i = 0; !c->code && i < js_length(extents); i++) {
		const struct js *e = js_at(extents, i);
		uint64_t len_bytes = csi_number(e, "length_bytes");
		/* A range that is left out by mistake would make a backup silently wrong. */
		if (csi_number(e, "offset_bytes") != at_bytes || !len_bytes ||
		    len_bytes > l->size_bytes - at_bytes ||
		    !js_is_bool(js_get(e, l->is_delta ? "changed" : "zero")))
			csi_fail(c, CSI_INTERNAL, "oxbowd returned a malformed extent at offset %llu",
				 (unsigned long long)at_bytes);
		else if (l->is_delta ? js_true(js_get(e, "changed")) : !js_true(js_get(e, "zero")))
			range_add(c, l, at_bytes, at_bytes + len_bytes);
		at_bytes += len_bytes;
	}
	return at_bytes;
}

/* `base` is NULL for the allocated ranges, and then `snapshot` may be a backup. The last message is left in `out`, and may have no ranges. */
static void ranges_list(struct csi_call *c, const struct js *snapshot, const struct js *base,
			int64_t start_bytes, int32_t max_results, Csi__GetMetadataResponse *out)
{
	struct listing l = {.is_delta = base != NULL,
			    .size_bytes = csi_number(snapshot, "size_bytes"),
			    .message = out,
			    .ranges_max = max_results > 0 ? u64_min((uint64_t)max_results, RANGES_MAX)
							  : RANGES_MAX};
	if (max_results < 0)
		csi_fail(c, CSI_INVALID, "max_results must not be negative");
	if (start_bytes < 0 || (uint64_t)start_bytes > l.size_bytes)
		csi_fail(c, CSI_OUT_OF_RANGE,
			 "starting_offset must be between 0 and %llu, the snapshot's size",
			 (unsigned long long)l.size_bytes);
	if (c->code)
		return;
	const bool is_backup = *csi_field(snapshot, "target");
	l.target = is_backup ? csi_text(c, "/v1/backups/%s@%s/extents?target=%s&created=%s&",
					csi_field(snapshot, "volume_id"), csi_field(snapshot, "id"),
					csi_escape(c, csi_field(snapshot, "target")),
					csi_escape(c, csi_field(snapshot, "created")))
			     : csi_text(c, "/v1/volumes/%s@%s/extents?%s", csi_field(snapshot, "volume_id"),
					csi_field(snapshot, "id"),
					base ? csi_text(c, "since=%s&", csi_field(base, "id")) : "");
	out->block_metadata_type = CSI__GET_METADATA_RESPONSE__TYPE__VARIABLE_LENGTH;
	out->volume_capacity_bytes = (int64_t)l.size_bytes;
	out->block_metadata = csi_memory(c, l.ranges_max * sizeof(*out->block_metadata));
	for (size_t i = 0; i < l.ranges_max; i++)
		out->block_metadata[i] = CSI_NEW(c, block_metadata);

	uint64_t at_bytes = (uint64_t)start_bytes / BLOCK_BYTES * BLOCK_BYTES;
	while (!c->code && at_bytes < l.size_bytes) {
		const struct list *mark = csi_memory_mark(c);
		at_bytes = is_backup ? backup_page_list(c, &l, at_bytes) : page_list(c, &l, at_bytes);
		csi_memory_release(c, mark);
	}
}

CSI_VERB(metadata_allocated)
{
	const Csi__GetMetadataAllocatedRequest *q = in;
	const struct js *snapshot = csi_is_backup_handle(q->snapshot_id)
					    ? csi_backup_source(c, q->snapshot_id)
					    : snapshot_get(c, q->snapshot_id, "snapshot");
	ranges_list(c, snapshot, NULL, q->starting_offset, q->max_results, out);
}

CSI_VERB(metadata_delta)
{
	const Csi__GetMetadataDeltaRequest *q = in;
	if (!*q->target_snapshot_id)
		csi_fail(c, CSI_INVALID, "a target snapshot id is required");
	const struct js *base = snapshot_get(c, q->base_snapshot_id, "base snapshot");
	const struct js *target = snapshot_get(c, q->target_snapshot_id, "target snapshot");
	const char *volume_id = csi_field(target, "volume_id");
	if (strcmp(csi_field(base, "volume_id"), volume_id) != 0)
		csi_fail(c, CSI_INVALID, "the base and target snapshots belong to different volumes");
	ranges_list(c, target, base, q->starting_offset, q->max_results, out);
	if (c->code != CSI_NOT_FOUND || !base || !target)
		return;
	/* The daemon says the same of a snapshot that was just deleted, and of a base that the target does not descend from. */
	const struct csi_failure failure = csi_cleanup_begin(c);
	if (csi_snapshot_reach(c, q->base_snapshot_id) && csi_snapshot_reach(c, q->target_snapshot_id))
		csi_fail(c, CSI_INVALID,
			 "the base snapshot is newer than the target, or the volume was reverted past it");
	else
		csi_cleanup_end(c, failure);
}
