/*
 * backup_source.c: a snapshot as the source of a backup: its data, and which parts changed since an earlier one.
 *
 * Each call finds the snapshot anew and holds nothing in between, so a backup never keeps a volume from moving or a pool from closing. Reads
 * bypass the export layer, so they use up none of the volume's I/O limits.
 *
 * Replicas may differ in what they call changed, but each keeps the promise of vol_extents: what it does not call changed reads as in the
 * base. A base that is no ancestor, as after a revert, is refused there.
 */
#include "control/backup/backup_impl.h"

#include "control/runner/paced_io.h"
#include "data/replication/mirror_changes.h"
#include "data/store/vol_changes.h"

#include <stdio.h>

#define READ_PIECE_BYTES (1 * MiB)
#define WINDOW_BYTES	 (16 * MiB) /* as far as a skip may stop before a change */
#define EXTENTS_BATCH	 256u

const char *snapshot_ref_of(struct node *n, const struct uuid *volume_id, const struct uuid *snapshot_id,
			    char out[SNAPSHOT_REF_SIZE])
{
	char volume[UUID_TEXT_LEN + 1], snapshot[UUID_TEXT_LEN + 1];
	bool is_replicated = node_facts(n) && facts_volume(node_facts(n), volume_id);
	snprintf(out, SNAPSHOT_REF_SIZE, "%s%s%s", is_replicated ? uuid_format(volume_id, volume) : "",
		 is_replicated ? "@" : "", uuid_format(snapshot_id, snapshot));
	return out;
}

static int source_failed(struct backup_source *s, int err, const struct node_why *why)
{
	if (err && !s->err) {
		s->err = err;
		s->why = *why;
	}
	return err;
}

static int volume_call_end(struct backup_source *s, int err, struct node_why *why)
{
	int stopped = job_volume_leave(s->run, why);
	return stopped ? stopped : err;
}

int source_base_check(struct backup_source *s, const struct uuid *base_id, struct node_why *why)
{
	char ref[SNAPSHOT_REF_SIZE], base[UUID_TEXT_LEN + 1];
	struct vol_extent extent;
	size_t count;
	uint64_t end_bytes;
	job_volume_enter(s->run);
	int err = node_extents(s->node, snapshot_ref_of(s->node, &s->volume_id, &s->snapshot_id, ref),
			       uuid_format(base_id, base), 0, POOL_BLOCK_BYTES, &extent, 1, &count,
			       &end_bytes, why);
	return volume_call_end(s, err, why);
}

static int unchanged_skip(struct backup_source *s, uint64_t *offset_bytes, struct node_why *why)
{
	char ref[SNAPSHOT_REF_SIZE];
	struct volume_ref v;
	int err = snapshot_resolve(s->node, snapshot_ref_of(s->node, &s->volume_id, &s->snapshot_id, ref), &v,
				   why);
	if (err)
		return err;
	if (v.ops->is_cluster_wide) {
		struct replica_layer layer;
		const struct replicated *replicated;
		if ((err = replicated_snapshot_enter(s->node, ref, &replicated, &layer, why)) != 0)
			return err;
		err = mirror_unchanged_skip(replicated->mirror, &layer.id, &s->base_id, offset_bytes);
		replicated_release(replicated, 0);
	} else {
		struct vol *vol;
		if ((err = pool_enter(v.local.p, why)) != 0)
			return err;
		if ((err = vol_open(v.local.p->pool, &s->snapshot_id, &vol)) == 0) {
			err = vol_unchanged_skip(vol, &s->base_id, offset_bytes);
			vol_close(vol);
		}
		err = pool_leave(v.local.p, err);
	}
	return why_failed(why, err, "cannot find the volume's changes since its last backup");
}

/* Adds what restore points have changed in that span. False if there is no space for all of it. */
static bool point_changes_add(const struct point_changes *changes, uint64_t at, uint64_t end_bytes,
			      struct image_range *ranges, size_t max, size_t *count)
{
	for (uint64_t next; at < end_bytes; at = next) {
		next = end_bytes;
		if (point_changes_at(changes, at, &next) &&
		    !image_ranges_add(ranges, max, count, at, next - at))
			return false;
	}
	return true;
}

static int source_extents(void *ctx, bool changed_only, uint64_t offset_bytes, uint64_t len_bytes,
			  struct image_range *ranges, size_t max, size_t *count)
{
	struct backup_source *s = ctx;
	if (s->was_replaced)
		return source_failed(s, OXE_NOENT, &(struct node_why){0});
	char ref[SNAPSHOT_REF_SIZE], base[UUID_TEXT_LEN + 1] = "";
	struct vol_extent *extents = mem_alloc(EXTENTS_BATCH * sizeof(*extents));
	struct node_why why = {0};
	uint64_t window_bytes = changed_only ? WINDOW_BYTES / 2 : len_bytes;
	const struct point_changes *beyond_base = changed_only ? s->beyond_base : nullptr;
	uint64_t told_bytes = offset_bytes;
	bool has_room = true;
	int err = 0;
	assert(!changed_only || !uuid_is_nil(&s->base_id));
	if (changed_only)
		uuid_format(&s->base_id, base);
	*count = 0;
	for (uint64_t at = offset_bytes, end = offset_bytes + len_bytes; !err && has_room && at < end;) {
		size_t found = 0;
		uint64_t next = at;
		err = job_check(s->run, &why);
		/* Extents cost time for all that is allocated, so they are asked for only near changes. Where nothing is skipped, the window grows. */
		if (!err && changed_only) {
			job_volume_enter(s->run);
			err = volume_call_end(s, unchanged_skip(s, &next, &why), &why);
			window_bytes = next > at ? WINDOW_BYTES : u64_min(2 * window_bytes, len_bytes);
			at = next;
		}
		if (at >= end)
			break;
		if (!err) {
			job_volume_enter(s->run);
			err = node_extents(s->node,
					   snapshot_ref_of(s->node, &s->volume_id, &s->snapshot_id, ref),
					   base, at, u64_min(window_bytes, end - at), extents, EXTENTS_BATCH,
					   &found, &next, &why);
			err = volume_call_end(s, err, &why);
		}
		if (!err && (!found || next <= at))
			err = why_set(&why, OXE_IO, "the snapshot's extents end at byte %llu of %llu",
				      (unsigned long long)at, (unsigned long long)end);
		for (size_t i = 0; !err && has_room && i < found; i++) {
			unsigned flags = extents[i].flags;
			bool has_data =
				(flags & VOL_EXTENT_LOST) || !(flags & (VOL_EXTENT_HOLE | VOL_EXTENT_ZERO));
			if (!(changed_only ? flags & VOL_EXTENT_CHANGED : has_data))
				continue;
			has_room = point_changes_add(beyond_base, told_bytes, extents[i].offset_bytes, ranges,
						     max, count) &&
				   image_ranges_add(ranges, max, count, extents[i].offset_bytes,
						    extents[i].len_bytes);
			told_bytes = extents[i].offset_bytes + extents[i].len_bytes;
		}
		at = next;
	}
	if (!err && has_room)
		(void)point_changes_add(beyond_base, told_bytes, offset_bytes + len_bytes, ranges, max,
					count);
	free(extents);
	s->has_lost_base |= err == OXE_NOENT && changed_only;
	return source_failed(s, err, &why);
}

static int snapshot_read(struct backup_source *s, void *data, uint64_t offset_bytes, uint64_t len_bytes,
			 struct node_why *why)
{
	struct volume_io io;
	int err = volume_io_open(s->node, &s->volume_id, &io, why);
	if (err)
		return err;
	err = paced_read(&io, &s->snapshot_id, data, offset_bytes, len_bytes);
	return why_failed(why, err, "cannot read %llu bytes of the volume at offset %llu",
			  (unsigned long long)len_bytes, (unsigned long long)offset_bytes);
}

static int source_read(void *ctx, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct backup_source *s = ctx;
	struct node_why why = {0};
	int err = s->was_replaced ? OXE_NOENT : 0;
	for (uint64_t done = 0; !err && done < len_bytes; done += READ_PIECE_BYTES) {
		uint64_t piece = u64_min(len_bytes - done, READ_PIECE_BYTES);
		err = job_pace(s->run, piece, &why);
		if (err)
			break;
		job_volume_enter(s->run);
		err = volume_call_end(
			s, snapshot_read(s, (char *)data + done, offset_bytes + done, piece, &why), &why);
	}
	const bool is_damage = err == OXE_IO || err == OXE_CORRUPT;
	if (is_damage && s->skips_damage)
		return OXE_CORRUPT;
	if (is_damage) {
		why_hint(&why, "to save the rest, repeat the command with --skip-damaged");
		why.reason = "VolumeUnreadable";
	}
	return source_failed(s, err, &why);
}

struct repo_source source_for_repo(struct backup_source *s, const struct uuid *base_content_id)
{
	return (struct repo_source){source_extents, source_read, s, *base_content_id, s->skips_damage};
}
