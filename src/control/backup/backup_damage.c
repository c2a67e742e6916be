/* backup_damage.c: see backup_damage.h. */
#include "control/backup/backup_damage.h"

#include "control/backup/backup_impl.h"

void backup_damage_walk(const struct node *n, void (*fn)(void *ctx, const struct backup_damage *damage),
			void *ctx)
{
	document_for_each(d, node_facts(n), DOCUMENT_TARGET)
	{
		const struct js *entries = js_get(d->value, "damaged");
		for (size_t i = 0; i < js_length(entries); i++) {
			const struct js *e = js_at(entries, i);
			fn(ctx,
			   &(struct backup_damage){d->name, document_text(e, "volume_name"),
						   document_uuid(e, "volume"), document_u64(e, "count")});
		}
	}
}

static const struct document *record_of(const struct open_target *t)
{
	return target_document(t->backups, t->public.name);
}

static const struct js *entries_of(const struct open_target *t)
{
	const struct document *d = record_of(t);
	return d ? js_get(d->value, "damaged") : NULL;
}

static bool is_of_volume(const struct js *entry, const struct uuid *volume_id)
{
	const struct uuid id = document_uuid(entry, "volume");
	return uuid_equal(&id, volume_id);
}

static const struct js *entry_find(const struct document *target, const struct uuid *volume_id)
{
	const struct js *entries = target ? js_get(target->value, "damaged") : NULL;
	for (size_t i = 0; i < js_length(entries); i++)
		if (is_of_volume(js_at(entries, i), volume_id))
			return js_at(entries, i);
	return NULL;
}

bool damage_is_noted(const struct document *target, const struct uuid *volume_id)
{
	return entry_find(target, volume_id) != NULL;
}

struct image_range damage_unrecorded(const struct open_target *t, const struct uuid *volume_id)
{
	const struct js *entry = entry_find(record_of(t), volume_id);
	return (struct image_range){.offset_bytes = document_u64(entry, "unrecorded_offset_bytes"),
				    .len_bytes = document_u64(entry, "unrecorded_bytes")};
}

/* Takes `entries`. The caller has not suspended since it read the old ones. */
static int entries_store(struct open_target *t, struct js *entries, struct node_why *why)
{
	const struct document *d = record_of(t);
	const struct js *old = entries_of(t);
	if (!d || (js_length(entries) == js_length(old) && (!old || js_equal(entries, old)))) {
		js_free(entries);
		return 0;
	}
	struct js *record = js_copy(d->value);
	js_set(record, "damaged", entries);
	int err = document_put(t->backups->node, DOCUMENT_TARGET, t->public.name, record, d->revision, why);
	return err == OXE_DIFFERS ? OXE_NOTREADY : err;
}

int damage_note(struct open_target *t, const struct uuid *volume_id, const struct repo_verified *found,
		struct image_range read, struct node_why *why)
{
	const struct backup_list *backups = &found->backups;
	const struct image_range known = damage_unrecorded(t, volume_id);
	struct image_range unrecorded = found->unrecorded;
	const char *name = "";
	uint64_t count = 0;
	for (size_t i = 0; i < backups->count; i++) {
		count += backups->backups[i].damaged_bytes != 0;
		name = backups->backups[i].volume_name;
	}
	if (image_range_span(known, read).len_bytes > read.len_bytes) {
		const uint64_t known_count = document_u64(entry_find(record_of(t), volume_id), "count");
		count = u64_max(count, u64_min(known_count, backups->count));
		unrecorded = image_range_span(unrecorded, known);
	}
	const struct js *old = entries_of(t);
	struct js *entries = js_array();
	for (size_t i = 0; i < js_length(old); i++)
		if (!is_of_volume(js_at(old, i), volume_id))
			js_push(entries, js_copy(js_at(old, i)));
	if (count && js_length(entries) < DAMAGED_VOLUMES_MAX) {
		struct js *entry = js_object();
		js_set_uuid(entry, "volume", volume_id);
		js_set_text(entry, "volume_name", name);
		js_set_u64(entry, "count", count);
		if (unrecorded.len_bytes) {
			js_set_u64(entry, "unrecorded_offset_bytes", unrecorded.offset_bytes);
			js_set_u64(entry, "unrecorded_bytes", unrecorded.len_bytes);
		}
		js_push(entries, entry);
	}
	return entries_store(t, entries, why);
}

int damage_recount(struct open_target *t, const struct uuid *volume_id, struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	struct backup_list list;
	struct node_why ignored;
	bool is_noted = damage_is_noted(record_of(t), volume_id);
	/* The listing of a read-only target may lack what a verification has found. */
	if (!is_noted || target_writable_check(t->backups, t->public.name, &ignored) != 0)
		return 0;
	int err = catalog_list(t, uuid_format(volume_id, id), &list, why);
	if (!err)
		err = damage_note(t, volume_id, &(struct repo_verified){.backups = list},
				  (struct image_range){0}, why);
	backup_list_free(&list);
	return err;
}

int damage_forget_unlisted(struct open_target *t, const struct backup_list *all, struct node_why *why)
{
	const struct js *old = entries_of(t);
	struct js *entries = js_array();
	for (size_t i = 0; i < js_length(old); i++) {
		bool is_listed = false;
		const struct uuid id = document_uuid(js_at(old, i), "volume");
		for (size_t k = 0; k < all->count && !is_listed; k++)
			is_listed = uuid_equal(&all->backups[k].volume_id, &id);
		if (is_listed)
			js_push(entries, js_copy(js_at(old, i)));
	}
	return entries_store(t, entries, why);
}
