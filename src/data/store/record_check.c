/*
 * record_check.c: whether a record from disk can be one at all, by itself. Whether it fits the state is for the fold to say (record.c).
 *
 * For every type there is a row: its least length, how much may follow, and what must hold of its fields.
 */
#include "data/store/cow/cow.h"
#include "data/store/migrate/migrate.h"
#include "data/store/store.h"

static bool size_is_sane(struct number_disk size)
{
	uint64_t size_bytes = number_get(size);
	return size_bytes >= VOLUME_SIZE_MIN && size_bytes <= VOLUME_SIZE_MAX &&
	       size_bytes % POOL_BLOCK_BYTES == 0;
}

static bool name_is_sane(const uint8_t name[POOL_NAME_MAX + 1])
{
	return name[POOL_NAME_MAX] == '\0' && pool_any_name_check((const char *)name) == 0;
}

static bool key_is_whole(const struct record_head *head, size_t bare_bytes)
{
	const struct volume_key_disk *key = (const void *)((const char *)head + bare_bytes);
	return head->len_bytes == bare_bytes ||
	       (head->len_bytes == bare_bytes + sizeof(*key) && be64_get(key->master_id) != 0);
}

static bool volume_create_is_sane(const void *record)
{
	const struct record_volume_create *r = record;
	return name_is_sane(r->name) && size_is_sane(r->size_bytes) &&
	       (r->lba_bytes == 512 || r->lba_bytes == 4096) && r->slot != r->head_slot &&
	       key_is_whole(&r->head, sizeof(*r));
}

static bool volume_set_is_sane(const void *record)
{
	const struct record_volume_set *r = record;
	return name_is_sane(r->name) && size_is_sane(r->size_bytes) && key_is_whole(&r->head, sizeof(*r));
}

static bool snapshot_is_sane(const void *record)
{
	const struct record_snapshot *r = record;
	return name_is_sane(r->name) && size_is_sane(r->size_bytes);
}

static bool layer_set_is_sane(const void *record)
{
	const struct record_layer_set *r = record;
	return !(r->flags & LAYER_NAMED) || name_is_sane(r->name);
}

static bool note_set_is_sane(const void *record)
{
	const struct record_note_set *r = record;
	return r->kind < NOTE_KINDS && r->head.len_bytes == sizeof(*r) + u64_align_up(r->len_bytes, 4);
}

static bool volume_move_is_sane(const void *record)
{
	const struct record_volume_move *r = record;
	const struct record_note_set *note = record_move_note(r);
	return name_is_sane(r->name) && r->head.len_bytes == sizeof(*r) + note->head.len_bytes &&
	       note_set_is_sane(note);
}

static bool note_patch_is_sane(const void *record)
{
	const struct record_note_patch *r = record;
	return r->leaf >= NOTE_KINDS && r->leaf < NOTE_LEAVES &&
	       r->offset_bytes + r->head.len_bytes - sizeof(*r) <= NOTE_BYTES_MAX;
}

static bool graft_is_sane(const void *record)
{
	const struct record_graft *r = record;
	return size_is_sane(r->size_bytes);
}

static const struct shape {
	uint32_t len_bytes, more_bytes;
	bool (*is_sane)(const void *record); /* NULL: any fields will do */
} shapes[] = {
	[RECORD_VOLUME_CREATE] = {sizeof(struct record_volume_create), sizeof(struct volume_key_disk),
				  volume_create_is_sane},
	[RECORD_VOLUME_SET] = {sizeof(struct record_volume_set), sizeof(struct volume_key_disk),
			       volume_set_is_sane},
	[RECORD_VOLUME_DELETE] = {sizeof(struct record_volume_delete)},
	[RECORD_SNAPSHOT] = {sizeof(struct record_snapshot), 0, snapshot_is_sane},
	[RECORD_LAYER_SET] = {sizeof(struct record_layer_set), 0, layer_set_is_sane},
	[RECORD_REVERT] = {sizeof(struct record_revert)},
	[RECORD_LAYER_REMOVE] = {sizeof(struct record_layer_one)},
	[RECORD_LAYER_DETACH] = {sizeof(struct record_layer_one)},
	[RECORD_POOL_GROW] = {sizeof(struct record_pool_grow)},
	[RECORD_NOTE_SET] = {sizeof(struct record_note_set), NOTE_BYTES_MAX, note_set_is_sane},
	[RECORD_GRAFT] = {sizeof(struct record_graft), 0, graft_is_sane},
	[RECORD_NOTE_PATCH] = {sizeof(struct record_note_patch), NOTE_BYTES_MAX, note_patch_is_sane},
	[RECORD_VOLUME_MOVE] = {sizeof(struct record_volume_move) + sizeof(struct record_note_set),
				NOTE_BYTES_MAX, volume_move_is_sane},
};

int record_check(const struct record_head *head)
{
	if (record_is_cow(head))
		return cow_record_is_sane(head) ? 0 : OXE_CORRUPT;
	if (record_is_old(head))
		return old_record_is_sane(head) ? 0 : OXE_CORRUPT;
	if (head->type >= ARRAY_COUNT(shapes) || !shapes[head->type].len_bytes)
		return OXE_CORRUPT;
	const struct shape *s = &shapes[head->type];
	if (head->len_bytes < s->len_bytes || head->len_bytes > s->len_bytes + s->more_bytes)
		return OXE_CORRUPT;
	return !s->is_sane || s->is_sane(head) ? 0 : OXE_CORRUPT;
}
