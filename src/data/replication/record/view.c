/* view.c: see view.h. Records checked, counted, and turned to bytes and back. */
#include "data/replication/record/view.h"

#include "base/crc32c.h"
#include "data/replication/record/view_format.h"

const char *view_role_name(enum view_role role)
{
	switch (role) {
	case VIEW_MEMBER:
		return "member";
	case VIEW_JOINING:
		return "joining";
	case VIEW_ABSENT:
		return "absent";
	}
	return "unknown";
}

uint32_t view_count(const struct view *v, enum view_role role)
{
	uint32_t count = 0;
	for (uint32_t i = 0; i < v->replica_count; i++)
		count += v->replicas[i].role == role;
	return count;
}

uint64_t view_members_hash(const struct view *v)
{
	uint64_t hash = 0;
	for (uint32_t i = 0; i < v->replica_count; i++)
		hash += v->replicas[i].role == VIEW_MEMBER ? uuid_hash(&v->replicas[i].pool_id) : 0;
	return hash;
}

bool bookmark_equal(const struct bookmark *a, const struct bookmark *b)
{
	return a->series == b->series && a->layer_stamp == b->layer_stamp &&
	       uuid_equal(&a->layer_id, &b->layer_id) && a->offset_bytes == b->offset_bytes &&
	       a->is_in_head == b->is_in_head && a->is_rescued == b->is_rescued;
}

void view_replica_unknown(struct view_replica *r)
{
	*r = (struct view_replica){.pool_id = r->pool_id, .role = VIEW_ABSENT, .is_reserved = r->is_reserved};
}

uint32_t view_reserved(const struct view *v)
{
	uint32_t set = 0;
	for (uint32_t i = 0; i < v->replica_count; i++)
		set |= (uint32_t)v->replicas[i].is_reserved << i;
	return set;
}

void view_reserved_restore(struct view *v)
{
	if (!view_reserved(v))
		return;
	v->seal_count = 0;
	memset(v->seals, 0, sizeof(v->seals));
	for (struct view_replica *r = v->replicas; r < v->replicas + v->replica_count; r++) {
		const bool is_member = r->is_reserved || r->role == VIEW_MEMBER;
		*r = (struct view_replica){.pool_id = r->pool_id,
					   .role = is_member ? VIEW_MEMBER : VIEW_ABSENT};
	}
}

void view_dropped_remove(struct view *v)
{
	for (uint32_t i = 0; i < v->replica_count; i++)
		if (v->dropped >> i & 1)
			view_replica_unknown(&v->replicas[i]);
	v->dropped = 0;
}

struct view_replica *view_find(struct view *v, const struct uuid *pool_id)
{
	for (uint32_t i = 0; i < v->replica_count; i++)
		if (uuid_equal(&v->replicas[i].pool_id, pool_id))
			return &v->replicas[i];
	return NULL;
}

int view_store_has_copy(struct view_store *s, const struct uuid *volume_id, const struct uuid *pool_id,
			bool *yes)
{
	struct view *v = mem_zalloc(sizeof(*v));
	uint64_t revision;
	int err = s->get(s, volume_id, v, &revision);
	*yes = !err && view_find(v, pool_id);
	free(v);
	return err == OXE_NOENT ? 0 : err;
}

/* ---- is it one? ------------------------------------------------------------------------------------------------------- */

static bool seal_is_sound(const struct view *v, uint32_t index)
{
	for (uint32_t i = 0; i < index; i++)
		if (uuid_equal(&v->seals[i], &v->seals[index]))
			return false;
	return !uuid_is_nil(&v->seals[index]);
}

static bool replica_is_sound(const struct view *v, uint32_t index)
{
	const struct view_replica *r = &v->replicas[index];
	for (uint32_t i = 0; i < index; i++)
		if (uuid_equal(&v->replicas[i].pool_id, &r->pool_id))
			return false;
	if (uuid_is_nil(&r->pool_id) || r->role < VIEW_MEMBER || r->role > VIEW_ABSENT)
		return false;
	if (r->is_reserved && (r->role != VIEW_ABSENT || view_is_reverting(v)))
		return false;
	if ((r->role == VIEW_JOINING) == uuid_is_nil(&r->join_id))
		return false;
	if (r->role == VIEW_MEMBER || uuid_is_nil(&r->seal_id))
		return uuid_is_nil(&r->seal_id) && r->missed_shift == 0 && regions_empty(&r->missed);
	return r->missed_shift >= REPLICA_REGION_SHIFT_MIN && r->missed_shift < 64;
}

int view_check(const struct view *v)
{
	if (uuid_is_nil(&v->volume_id) || v->seal_count > VIEW_SEALS_MAX ||
	    v->replica_count > VIEW_REPLICAS_MAX)
		return OXE_INVAL;
	for (uint32_t i = 0; i < v->seal_count; i++)
		if (!seal_is_sound(v, i))
			return OXE_INVAL;
	for (uint32_t i = 0; i < v->replica_count; i++)
		if (!replica_is_sound(v, i))
			return OXE_INVAL;
	if (view_is_reverting(v) && (uuid_is_nil(&v->revert_head_id) || view_count(v, VIEW_JOINING) > 0))
		return OXE_INVAL;
	for (uint32_t i = 0; i < v->replica_count; i++)
		if (v->replicas[i].role == VIEW_MEMBER && !(v->dropped >> i & 1))
			return 0;
	return OXE_INVAL;
}

/* ---- bytes ------------------------------------------------------------------------------------------------------------ */

static void head_put(const struct view *v, struct view_head_disk *head)
{
	bool reverts = !uuid_is_nil(&v->revert_head_id);
	uint32_t version = reverts ? VIEW_VERSION_REVERT : VIEW_VERSION_FIRST;
	if (v->has_majority_rule || v->dropped || view_reserved(v))
		version = VIEW_VERSION;
	*head = (struct view_head_disk){.magic = le32_of(VIEW_MAGIC),
					.version = le32_of(version),
					.flags = le32_of((v->must_wait ? VIEW_FLAG_MUST_WAIT : 0u) |
							 (v->has_majority_rule ? VIEW_FLAG_MAJORITY : 0u) |
							 (reverts ? VIEW_FLAG_REVERT : 0u)),
					.epoch = le64_of(v->epoch),
					.seal_count = le32_of(v->seal_count),
					.replica_count = le32_of(v->replica_count)};
	memcpy(head->volume_id, v->volume_id.b, 16);
	memcpy(head->engine_id, v->engine_id.b, 16);
	for (uint32_t i = 0; i < v->seal_count; i++)
		memcpy(head->seals[i], v->seals[i].b, 16);
	const struct view_progress_disk progress = {.floor = le64_of(v->progress.floor),
						    .restored_epoch = le64_of(v->progress.restored_epoch),
						    .mark = le64_of(v->progress.mark),
						    .whole_mark = le64_of(v->progress.whole_mark)};
	if (v->seal_count > VIEW_PROGRESS_SLOT || bytes_are_zero(&progress, sizeof(progress)))
		return;
	head->flags = le32_of(le32_get(head->flags) | VIEW_FLAG_PROGRESS);
	memcpy((uint8_t *)head + VIEW_PROGRESS_OFFSET, &progress, sizeof(progress));
	if (v->seal_count || !v->progress.cache.is_known)
		return;
	head->flags = le32_of(le32_get(head->flags) | VIEW_FLAG_CACHE);
	memcpy(head->seals[0], v->progress.cache.pool_id.b, 16);
	memcpy(head->seals[1], v->progress.cache.boot_id.b, 16);
}

/* Returns how many bytes. */
static size_t revert_put(const struct view *v, uint8_t *bytes)
{
	struct view_revert_disk revert;
	if (uuid_is_nil(&v->revert_head_id))
		return 0;
	memcpy(revert.layer_id, v->revert_layer_id.b, 16);
	memcpy(revert.head_id, v->revert_head_id.b, 16);
	memcpy(bytes, &revert, sizeof(revert));
	return sizeof(revert);
}

static void replica_put(const struct view_replica *r, bool is_dropped, struct view_replica_disk *out)
{
	*out = (struct view_replica_disk){.role = le32_of(r->role),
					  .missed_shift = (uint8_t)r->missed_shift,
					  .flags = (uint8_t)((r->is_reserved ? VIEW_REPLICA_RESERVED : 0) |
							     (is_dropped ? VIEW_REPLICA_DROPPED : 0)),
					  .has_missed = !regions_empty(&r->missed)};
	memcpy(out->pool_id, r->pool_id.b, 16);
	memcpy(out->seal_id, r->seal_id.b, 16);
	memcpy(out->join_id, r->join_id.b, 16);
}

static void bookmarks_put(const struct view *v, struct view_head_disk *head)
{
	size_t slot = v->seal_count;
	for (uint32_t i = 0; i < v->replica_count && slot + 2 <= VIEW_PROGRESS_SLOT; i++) {
		const struct bookmark *b = &v->replicas[i].bookmark;
		if (!b->series || v->replicas[i].role == VIEW_MEMBER)
			continue;
		struct view_bookmark_disk disk = {
			.series = le32_of(b->series),
			.layer_stamp = le32_of(b->layer_stamp),
			.offset = le32_of((uint32_t)(b->offset_bytes / BOOKMARK_UNIT_BYTES)),
			.replica = (uint8_t)i,
			.flags = (uint8_t)((b->is_in_head ? VIEW_BOOKMARK_IN_HEAD : 0) |
					   (b->is_rescued ? VIEW_BOOKMARK_RESCUED : 0))};
		memcpy(disk.layer_id, b->layer_id.b, 16);
		memcpy((uint8_t *)head->seals + 16 * slot, &disk, sizeof(disk));
		head->flags = le32_of(le32_get(head->flags) | VIEW_FLAG_BOOKMARKS);
		slot += 2;
	}
}

size_t view_encode(const struct view *v, uint8_t *bytes)
{
	struct view_head_disk head;
	struct view_replica_disk replica;
	size_t len_bytes = sizeof(head);
	assert(view_check(v) == 0);
	head_put(v, &head);
	if (!(le32_get(head.flags) & VIEW_FLAG_CACHE))
		bookmarks_put(v, &head);
	len_bytes += revert_put(v, bytes + len_bytes);
	for (uint32_t i = 0; i < v->replica_count; i++) {
		replica_put(&v->replicas[i], v->dropped >> i & 1, &replica);
		memcpy(bytes + len_bytes, &replica, sizeof(replica));
		len_bytes += sizeof(replica);
	}
	for (uint32_t i = 0; i < v->replica_count; i++) {
		if (regions_empty(&v->replicas[i].missed))
			continue;
		memcpy(bytes + len_bytes, &v->replicas[i].missed, sizeof(struct replica_regions));
		len_bytes += sizeof(struct replica_regions);
	}
	memcpy(bytes, &head, sizeof(head));
	head.crc = le32_of(crc32c_around(bytes, len_bytes, offsetof(struct view_head_disk, crc)));
	memcpy(bytes, &head, sizeof(head));
	return len_bytes;
}

struct reader {
	const uint8_t *at;
	size_t left_bytes;
};

static bool take(struct reader *in, void *out, size_t len_bytes)
{
	if (in->left_bytes < len_bytes)
		return false;
	memcpy(out, in->at, len_bytes);
	in->at += len_bytes;
	in->left_bytes -= len_bytes;
	return true;
}

static int head_take(const struct view_head_disk *head, struct view *v)
{
	uint32_t version = le32_get(head->version);
	if (version < VIEW_VERSION_FIRST || version > VIEW_VERSION)
		return OXE_VERSION;
	v->must_wait = le32_get(head->flags) & VIEW_FLAG_MUST_WAIT;
	v->has_majority_rule = le32_get(head->flags) & VIEW_FLAG_MAJORITY;
	v->epoch = le64_get(head->epoch);
	v->seal_count = le32_get(head->seal_count);
	v->replica_count = le32_get(head->replica_count);
	memcpy(v->volume_id.b, head->volume_id, 16);
	memcpy(v->engine_id.b, head->engine_id, 16);
	if (v->seal_count > VIEW_SEALS_MAX || v->replica_count > VIEW_REPLICAS_MAX)
		return OXE_CORRUPT;
	for (uint32_t i = 0; i < v->seal_count; i++)
		memcpy(v->seals[i].b, head->seals[i], 16);
	if (!(le32_get(head->flags) & VIEW_FLAG_PROGRESS))
		return 0;
	if (v->seal_count > VIEW_PROGRESS_SLOT)
		return OXE_CORRUPT;
	struct view_progress_disk progress;
	memcpy(&progress, (const uint8_t *)head + VIEW_PROGRESS_OFFSET, sizeof(progress));
	v->progress = (struct view_progress){.floor = le64_get(progress.floor),
					     .restored_epoch = le64_get(progress.restored_epoch),
					     .mark = le64_get(progress.mark),
					     .whole_mark = le64_get(progress.whole_mark)};
	if (!(le32_get(head->flags) & VIEW_FLAG_CACHE))
		return 0;
	v->progress.cache.is_known = true;
	memcpy(v->progress.cache.pool_id.b, head->seals[0], 16);
	memcpy(v->progress.cache.boot_id.b, head->seals[1], 16);
	return v->seal_count ? OXE_CORRUPT : 0;
}

static int revert_take(const struct view_head_disk *head, struct reader *in, struct view *v)
{
	struct view_revert_disk revert;
	if (!(le32_get(head->flags) & VIEW_FLAG_REVERT))
		return 0;
	if (le32_get(head->version) == VIEW_VERSION_FIRST || !take(in, &revert, sizeof(revert)))
		return OXE_CORRUPT;
	memcpy(v->revert_layer_id.b, revert.layer_id, 16);
	memcpy(v->revert_head_id.b, revert.head_id, 16);
	return uuid_is_nil(&v->revert_head_id) ? OXE_CORRUPT : 0;
}

static void replica_take(const struct view_replica_disk *in, struct view_replica *r)
{
	r->role = (enum view_role)le32_get(in->role);
	r->missed_shift = in->missed_shift;
	r->is_reserved = in->flags & VIEW_REPLICA_RESERVED;
	memcpy(r->pool_id.b, in->pool_id, 16);
	memcpy(r->seal_id.b, in->seal_id, 16);
	memcpy(r->join_id.b, in->join_id, 16);
}

static int replicas_take(struct reader *in, struct view *v)
{
	struct view_replica_disk replica[VIEW_REPLICAS_MAX];
	for (uint32_t i = 0; i < v->replica_count; i++) {
		if (!take(in, &replica[i], sizeof(replica[i])))
			return OXE_CORRUPT;
		replica_take(&replica[i], &v->replicas[i]);
		if (replica[i].flags & VIEW_REPLICA_DROPPED)
			v->dropped |= (uint8_t)(1u << i);
	}
	for (uint32_t i = 0; i < v->replica_count; i++)
		if (replica[i].has_missed &&
		    !take(in, &v->replicas[i].missed, sizeof(struct replica_regions)))
			return OXE_CORRUPT;
	return in->left_bytes == 0 ? 0 : OXE_CORRUPT;
}

static int bookmarks_take(const struct view_head_disk *head, struct view *v)
{
	for (size_t slot = v->seal_count; slot + 2 <= VIEW_PROGRESS_SLOT; slot += 2) {
		struct view_bookmark_disk disk;
		memcpy(&disk, (const uint8_t *)head->seals + 16 * slot, sizeof(disk));
		if (!le32_get(disk.series))
			continue;
		if (disk.replica >= v->replica_count || v->replicas[disk.replica].role == VIEW_MEMBER)
			return OXE_CORRUPT;
		struct bookmark *b = &v->replicas[disk.replica].bookmark;
		*b = (struct bookmark){.series = le32_get(disk.series),
				       .layer_stamp = le32_get(disk.layer_stamp),
				       .offset_bytes = le32_get(disk.offset) * BOOKMARK_UNIT_BYTES,
				       .is_in_head = disk.flags & VIEW_BOOKMARK_IN_HEAD,
				       .is_rescued = disk.flags & VIEW_BOOKMARK_RESCUED};
		memcpy(b->layer_id.b, disk.layer_id, 16);
	}
	return 0;
}

int view_decode(const uint8_t *bytes, size_t len_bytes, struct view *out)
{
	struct view_head_disk head;
	struct reader in = {bytes, len_bytes};
	memset(out, 0, sizeof(*out));
	if (!take(&in, &head, sizeof(head)) || le32_get(head.magic) != VIEW_MAGIC)
		return OXE_CORRUPT;
	if (crc32c_around(bytes, len_bytes, offsetof(struct view_head_disk, crc)) != le32_get(head.crc))
		return OXE_CORRUPT;
	int err = head_take(&head, out);
	if (!err)
		err = revert_take(&head, &in, out);
	if (!err)
		err = replicas_take(&in, out);
	if (!err && le32_get(head.flags) & VIEW_FLAG_BOOKMARKS)
		err = bookmarks_take(&head, out);
	return err ? err : view_check(out) ? OXE_CORRUPT : 0;
}
