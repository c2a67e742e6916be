/*
 * longhorn_target.c: finds the volumes and backups of a Longhorn target, without ever listing blocks.
 *
 * Longhorn has only names, so ids are made from them. A volume's is the hash of its name, whose first two bytes are also its folders. A backup's begins
 * with the hash of its name, which finds it, and ends with that of its snapshot, so that a name used again is another backup.
 */
#include "backup/longhorn/longhorn_impl.h"

#include <stdio.h>

#define LIST_FIBERS	   16
#define FOLDER_ENTRIES_MAX 100000
#define ID_NAME_BYTES	   8

static struct uuid id_of(const char *text)
{
	uint8_t hash[LONGHORN_HASH_BYTES];
	longhorn_hash(text, strlen(text), hash);
	return uuid_from_random(hash);
}

static struct uuid backup_name_id(const char *volume, const char *name)
{
	char text[2 * BACKUP_NAME_SIZE];
	snprintf(text, sizeof(text), "%s/%s", volume, name);
	return id_of(text);
}

static void option_add(struct backup_info *info, const char *key, const char *value)
{
	size_t length = strlen(info->options);
	if (value[0] && length + strlen(key) + strlen(value) + strlen("=\n") < sizeof(info->options))
		snprintf(info->options + length, sizeof(info->options) - length, "%s=%s\n", key, value);
}

void longhorn_info_fill(const struct longhorn_volume *volume, const char *name,
			const struct longhorn_cfg *cfg, struct backup_info *info)
{
	/* Backups of snapshots of the same second are ordered by when they finished. */
	enum { DURATION_BITS = 20 };
	uint64_t duration_s = cfg->created_s > cfg->snapshot_s ? cfg->created_s - cfg->snapshot_s : 0;
	char *snapshot = mem_printf("%s/%s/%s/%llu", volume->name, name, cfg->snapshot,
				    (unsigned long long)cfg->snapshot_s);
	*info = (struct backup_info){
		.id = backup_name_id(volume->name, name),
		.volume_id = id_of(volume->name),
		.snapshot_id = id_of(snapshot),
		.size_bytes = volume->cfg.size_bytes,
		.block_bytes = 512,
		.created_wall_ns = cfg->snapshot_s * NS_PER_S,
		.is_complete = cfg->has_created,
		.sequence = cfg->snapshot_s << DURATION_BITS | u64_min(duration_s, (1U << DURATION_BITS) - 1),
		.finished_wall_ns = cfg->created_s * NS_PER_S,
		.data_bytes = cfg->size_bytes,
		.stored_bytes = cfg->uploaded_bytes,
	};
	free(snapshot);
	memcpy(info->id.b + ID_NAME_BYTES, info->snapshot_id.b + ID_NAME_BYTES,
	       sizeof(info->id.b) - ID_NAME_BYTES);
	snprintf(info->name, sizeof(info->name), "%s", name);
	snprintf(info->volume_name, sizeof(info->volume_name), "%s", volume->name);
	snprintf(info->schedule, sizeof(info->schedule), "%s", cfg->recurring_job);
	snprintf(info->claim, sizeof(info->claim), "%s", cfg->claim[0] ? cfg->claim : volume->cfg.claim);
	option_add(info, "encrypted", cfg->is_encrypted ? "luks" : "");
	option_add(info, "access_mode", cfg->access_mode);
	option_add(info, "pv", cfg->pv);
	option_add(info, "storage_class", volume->cfg.storage_class);
	option_add(info, "data_engine", volume->cfg.data_engine[0] ? volume->cfg.data_engine : "v1");
	option_add(info, "backing_image", volume->cfg.backing_image);
}

int longhorn_volume_read(struct objects *store, struct longhorn_volume *volume, struct objects_why *why)
{
	char key[OBJECTS_KEY_MAX];
	snprintf(key, sizeof(key), "%svolume.cfg", volume->prefix);
	int err = longhorn_cfg_read(store, key, 0, &volume->cfg, why);
	if (err == OXE_NOENT)
		return objects_fail(why, OXE_CORRUPT,
				    "Longhorn's %s is missing, and only it has the volume's size.", key);
	if (!err && (volume->cfg.size_bytes == 0 || volume->cfg.size_bytes % 512))
		return objects_fail(why, OXE_CORRUPT,
				    "Longhorn's %s is damaged: its Size is 0, or not a multiple of 512.",
				    key);
	return err;
}

static int folder_list(struct objects *store, const char *prefix, struct objects_listing *listing,
		       struct objects_why *why)
{
	*listing = (struct objects_listing){.prefix = prefix, .is_delimited = true};
	return objects_list_all(store, listing, FOLDER_ENTRIES_MAX, why);
}

/* NAME, if the entry is the listing's prefix + before + NAME + after. */
static bool name_of(const struct objects_listing *listing, size_t index, const char *before,
		    const char *after, char name[BACKUP_NAME_SIZE])
{
	const char *rest = listing->entries[index].key + strlen(listing->prefix);
	size_t length = strlen(rest), around = strlen(before) + strlen(after);
	if (length <= around || length - around >= BACKUP_NAME_SIZE ||
	    strncmp(rest, before, strlen(before)) != 0 || strcmp(rest + length - strlen(after), after) != 0)
		return false;
	snprintf(name, BACKUP_NAME_SIZE, "%.*s", (int)(length - around), rest + strlen(before));
	return longhorn_name_is_valid(name);
}

static bool is_hash_folder(const struct objects_listing *listing, size_t index)
{
	char name[BACKUP_NAME_SIZE];
	return name_of(listing, index, "", "/", name) && strlen(name) == 2 &&
	       strspn(name, "0123456789abcdef") == 2;
}

/* ---- listing ---- */

struct folders {
	char **prefixes;
	size_t count;
};

static void folders_free(struct folders *folders)
{
	while (folders->count > 0)
		free(folders->prefixes[--folders->count]);
	free((void *)folders->prefixes);
	folders->prefixes = NULL;
}

static void folders_add(struct folders *folders, char *prefix)
{
	folders->prefixes =
		(char **)mem_realloc((void *)folders->prefixes, (folders->count + 1) * sizeof(char *));
	folders->prefixes[folders->count++] = prefix;
}

struct descent {
	struct objects *store;
	const struct uuid *volume_id;
	bool is_last;
	struct folders above, below;
};

static int folder_descend(void *ctx, size_t index, struct objects_why *why)
{
	struct descent *d = ctx;
	struct objects_listing listing;
	int err = folder_list(d->store, d->above.prefixes[index], &listing, why);
	for (size_t i = 0; !err && i < listing.count; i++) {
		char name[BACKUP_NAME_SIZE];
		if (d->is_last ? !name_of(&listing, i, "", "/", name) || strcmp(name, "BACKINGIMAGE") == 0
			       : !is_hash_folder(&listing, i))
			continue;
		if (d->is_last && d->volume_id &&
		    memcmp(id_of(name).b, d->volume_id->b, sizeof(d->volume_id->b)) != 0)
			continue;
		if (d->below.count == TARGET_BACKUPS_MAX)
			err = objects_fail(why, OXE_TOOBIG, "The target has more than %d volumes.",
					   TARGET_BACKUPS_MAX);
		else
			folders_add(&d->below, mem_strdup(listing.entries[i].key));
	}
	objects_listing_free(&listing);
	return err;
}

/* The folder of one volume, if there is one, or of all. Free them in any case. */
static int volumes_find(const struct longhorn_target *t, const struct uuid *id, struct folders *out,
			struct objects_why *why)
{
	struct descent d = {.store = t->target.store, .volume_id = id};
	folders_add(&d.above, id ? mem_printf("%svolumes/%02x/%02x/", t->root, id->b[0], id->b[1])
				 : mem_printf("%svolumes/", t->root));
	int err = 0;
	for (int levels = id ? 1 : 3; !err && levels > 0; levels--) {
		d.is_last = levels == 1;
		err = parallel_run(d.above.count, LIST_FIBERS, folder_descend, &d, why);
		folders_free(&d.above);
		d.above = d.below;
		d.below = (struct folders){0};
	}
	*out = d.above;
	return err;
}

static int backups_find(struct objects *store, const char *prefix, struct longhorn_volume *volume,
			char backups[OBJECTS_KEY_MAX], struct objects_listing *listing,
			struct objects_why *why)
{
	size_t length = strlen(prefix) - 1;
	const char *name = (const char *)memrchr(prefix, '/', length) + 1;
	snprintf(volume->name, sizeof(volume->name), "%.*s", (int)(prefix + length - name), name);
	snprintf(volume->prefix, sizeof(volume->prefix), "%s", prefix);
	snprintf(backups, OBJECTS_KEY_MAX, "%sbackups/", prefix);
	return folder_list(store, backups, listing, why);
}

struct survey {
	struct objects *store;
	struct folders volumes;
	struct backup_list *out;
	const char *wanted; /* NULL: every volume */
};

struct volume_survey {
	struct survey *survey;
	struct longhorn_volume volume;
	struct objects_listing listing;
	bool is_unreadable;
};

/* One damaged file must not hide the other backups. */
static int damage_note(struct volume_survey *v, int err, const struct objects_why *why)
{
	struct backup_list *out = v->survey->out;
	if (err != OXE_CORRUPT)
		return err;
	if (!v->is_unreadable && out->unreadable_count++ == 0)
		out->unreadable_why = *why;
	v->is_unreadable = true;
	return 0;
}

static int backup_survey(void *ctx, size_t index, struct objects_why *why)
{
	struct volume_survey *v = ctx;
	const struct objects_entry *entry = &v->listing.entries[index];
	char name[BACKUP_NAME_SIZE];
	if (!name_of(&v->listing, index, "backup_", ".cfg", name))
		return 0;
	struct longhorn_cfg cfg;
	int err = longhorn_cfg_read(v->survey->store, entry->key, entry->size_bytes, &cfg, why);
	if (err)
		return err == OXE_NOENT ? 0 : damage_note(v, err, why);
	struct backup_info info;
	longhorn_info_fill(&v->volume, name, &cfg, &info);
	if (v->survey->wanted && !backup_is_of_volume(&info, v->survey->wanted))
		return 0;
	return backup_list_add(v->survey->out, &info, why);
}

static int volume_survey(void *ctx, size_t index, struct objects_why *why)
{
	struct survey *s = ctx;
	struct volume_survey v = {.survey = s};
	char backups[OBJECTS_KEY_MAX];
	int err = backups_find(s->store, s->volumes.prefixes[index], &v.volume, backups, &v.listing, why);
	if (!err && v.listing.count > 0)
		err = longhorn_volume_read(s->store, &v.volume, why);
	if (!err)
		err = parallel_run(v.listing.count, LIST_FIBERS / u64_min(s->volumes.count, LIST_FIBERS),
				   backup_survey, &v, why);
	objects_listing_free(&v.listing);
	return damage_note(&v, err, why);
}

static int longhorn_list(struct target *target, const struct target_query *query, struct backup_list *out,
			 struct objects_why *why)
{
	const struct longhorn_target *t = container_of(target, struct longhorn_target, target);
	const struct uuid *volume_id = query->volume_id;
	struct survey s = {.store = target->store, .out = out, .wanted = query->volume};
	int err = 0;
	if (query->volume) { /* Longhorn's own name of a volume leads to its folder, and a claim does not */
		const struct uuid id = id_of(query->volume);
		err = volumes_find(t, &id, &s.volumes, why);
	}
	if (!err && !s.volumes.count) {
		folders_free(&s.volumes);
		err = volumes_find(t, volume_id, &s.volumes, why);
	}
	if (!err)
		err = parallel_run(s.volumes.count, LIST_FIBERS, volume_survey, &s, why);
	folders_free(&s.volumes);
	/* The unreadable backup may be the newest, and the one before it must not be taken for that. */
	if (!err && volume_id && out->unreadable_count > 0)
		return objects_fail(why, OXE_CORRUPT, "%s", out->unreadable_why.text);
	return err;
}

/* ---- opening ---- */

static int longhorn_backup_open(struct target *target, const struct uuid *volume_id,
				const struct uuid *backup_id, struct image **out, struct objects_why *why)
{
	struct longhorn_target *t = container_of(target, struct longhorn_target, target);
	struct longhorn_volume volume;
	struct objects_listing listing = {0};
	struct folders folders;
	struct image *image = NULL;
	char backups[OBJECTS_KEY_MAX], name[BACKUP_NAME_SIZE], id[UUID_TEXT_LEN + 1];
	int err = volumes_find(t, volume_id, &folders, why);
	if (!err && folders.count > 0)
		err = backups_find(target->store, folders.prefixes[0], &volume, backups, &listing, why);
	for (size_t i = 0; !err && !image && i < listing.count; i++)
		if (name_of(&listing, i, "backup_", ".cfg", name) &&
		    memcmp(backup_name_id(volume.name, name).b, backup_id->b, ID_NAME_BYTES) == 0)
			err = longhorn_image_open(t, &volume, name, &image, why);
	objects_listing_free(&listing);
	folders_free(&folders);
	if (err)
		return err;
	if (!image || !uuid_equal(&image->info.id, backup_id)) {
		image_close(image);
		return objects_fail(why, OXE_NOENT, "Longhorn's target has no backup %s. Was it deleted?",
				    uuid_format(backup_id, id));
	}
	*out = image;
	return 0;
}

static void longhorn_target_close(struct target *target)
{
	free(container_of(target, struct longhorn_target, target));
}

int longhorn_open(struct objects *store, const struct target_options *options, struct target **out,
		  struct objects_why *why)
{
	static const struct target_ops ops = {longhorn_list, longhorn_backup_open, longhorn_target_close};
	const char *root = "backupstore/";
	struct objects_listing listing;
	int err = folder_list(store, root, &listing, why);
	bool is_longhorn = false;
	for (size_t i = 0; i < listing.count; i++) {
		const char *name = listing.entries[i].key + strlen(root);
		is_longhorn |= strcmp(name, "volumes/") == 0 || strcmp(name, "backing-images/") == 0 ||
			       strcmp(name, "system-backups/") == 0;
	}
	objects_listing_free(&listing);
	/* People who browse the bucket copy the path with its last folder. */
	if (!err && !is_longhorn && strcmp(strrchr(objects_url(store), '/'), "/backupstore") == 0) {
		root = "";
		err = folder_list(store, "volumes/", &listing, why);
		for (size_t i = 0; i < listing.count; i++)
			is_longhorn |= is_hash_folder(&listing, i);
		objects_listing_free(&listing);
	}
	if (err)
		return err;
	if (!is_longhorn)
		return objects_fail(why, OXE_NOENT, "%s holds no backups of Oxbow or Longhorn.",
				    objects_url(store));
	if (options->passphrase && options->passphrase[0]) {
		objects_fail(why, OXE_PERM,
			     "%s is a Longhorn target, which has no passphrase. An encrypted volume "
			     "is restored as it is, and opened with cryptsetup.",
			     objects_url(store));
		return objects_blame_passphrase(why, false, OXE_PERM);
	}

	struct longhorn_target *t = mem_alloc(sizeof(*t));
	*t = (struct longhorn_target){
		{.ops = &ops, .store = store, .format = TARGET_LONGHORN}, root, options->backing_image};
	*out = &t->target;
	return 0;
}
