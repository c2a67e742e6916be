/* target.c: what both formats share: sorted listings, and finding a backup by what a user typed. */
#include "backup/target.h"

#include "backup/history.h"
#include "backup/term.h"
#include "base/text.h"

#include <stdio.h>
#include <strings.h>

#define ID_PREFIX_MIN 8

bool backup_option_get(const struct backup_info *info, const char *key, char *value, size_t size_bytes)
{
	size_t key_len = strlen(key);
	for (const char *line = info->options; *line;) {
		size_t len = strcspn(line, "\n");
		if (len > key_len && !memcmp(line, key, key_len) && line[key_len] == '=') {
			size_t value_len = len - key_len - 1;
			if (value_len >= size_bytes)
				return false;
			memcpy(value, line + key_len + 1, value_len);
			value[value_len] = '\0';
			return true;
		}
		line += len + (line[len] == '\n');
	}
	return false;
}

bool backup_may_lack_successor(const struct backup_info *info)
{
	char value[2];
	return info->is_log_damaged ||
	       backup_option_get(info, BACKUP_OPTION_RECORD_LOST, value, sizeof(value));
}

int backup_list_add(struct backup_list *list, const struct backup_info *info, struct objects_why *why)
{
	if (list->count == TARGET_BACKUPS_MAX)
		return objects_fail(why, OXE_TOOBIG, "The target has more than %d backups. Name a volume.",
				    TARGET_BACKUPS_MAX);
	if (list->count == list->capacity) {
		size_t capacity = list->capacity ? 2 * list->capacity : 8;
		struct backup_info *grown = mem_try_realloc(list->backups, capacity * sizeof(*grown));
		if (!grown)
			return objects_fail(why, OXE_NOMEM, "Out of memory for a list of %zu backups.",
					    capacity);
		list->backups = grown;
		list->capacity = capacity;
	}
	list->backups[list->count++] = *info;
	return 0;
}

void backup_list_free(struct backup_list *list)
{
	free(list->backups);
	*list = (struct backup_list){0};
}

int backup_age_compare(const struct backup_info *a, const struct backup_info *b)
{
	if (a->rank != b->rank)
		return a->rank < b->rank ? -1 : 1;
	return a->sequence != b->sequence ? (a->sequence < b->sequence ? -1 : 1) : strcmp(a->name, b->name);
}

static int by_id_and_age(const void *left, const void *right)
{
	const struct backup_info *a = left, *b = right;
	int order = memcmp(&a->volume_id, &b->volume_id, sizeof(a->volume_id));
	return order ? order : backup_age_compare(a, b);
}

static int by_name_and_age(const void *left, const void *right)
{
	const struct backup_info *a = left, *b = right;
	int order = strcmp(a->volume_name, b->volume_name);
	return order ? order : by_id_and_age(a, b);
}

/* By volume id and age. A clock decides only where a backup of an existing snapshot belongs, so a wrong one does not hide later backups. */
static int list_ranked(struct target *target, const struct target_query *query, struct backup_list *out,
		       struct objects_why *why)
{
	*out = (struct backup_list){0};
	int err = target->ops->list(target, query, out, why);
	if (err || !out->count)
		return err;
	qsort(out->backups, out->count, sizeof(out->backups[0]),
	      by_id_and_age); /* no ranks yet: by sequence */
	const struct backup_info *latest = NULL;
	struct term log = {0};
	for (struct backup_info *b = out->backups; b < out->backups + out->count; b++) {
		char value[2];
		if (latest && !uuid_equal(&latest->volume_id, &b->volume_id))
			latest = NULL;
		log = latest ? log : (struct term){0};
		b->rank = b->created_wall_ns;
		const struct term term = term_of_backup(b);
		if (latest && !term_may_write(&term, &log)) { /* by a release that ignores terms */
			b->rank = u64_min(b->rank, u64_max(latest->rank, 1) - 1);
			continue;
		}
		const bool is_of_later_term = term.number > u64_max(log.number, 1);
		term_raise(&log, b);
		if (latest && !is_of_later_term && b->created_wall_ns < latest->created_wall_ns &&
		    !backup_option_get(b, BACKUP_OPTION_NEW_SNAPSHOT, value, sizeof(value)))
			continue;
		b->rank = u64_max(b->rank, latest ? latest->rank : 0);
		latest = b->is_complete ? b : latest;
	}
	qsort(out->backups, out->count, sizeof(out->backups[0]), by_id_and_age);
	return 0;
}

int target_list(struct target *target, const struct uuid *volume_id, struct backup_list *out,
		struct objects_why *why)
{
	int err = list_ranked(target, &(struct target_query){.volume_id = volume_id}, out, why);
	if (!err && !volume_id && out->count)
		qsort(out->backups, out->count, sizeof(out->backups[0]), by_name_and_age);
	return err;
}

int target_list_named(struct target *target, const char *volume, struct backup_list *out,
		      struct objects_why *why)
{
	struct uuid id;
	if (!uuid_parse(volume, &id)) {
		int err = target_list(target, &id, out, why);
		if (err || out->count)
			return err;
		backup_list_free(out); /* a volume's name may look like an id */
	}
	return list_ranked(target, &(struct target_query){.volume = volume}, out, why);
}

int target_list_indexed(struct target *target, const char *volume, struct backup_list *out,
			struct objects_why *why)
{
	return list_ranked(target, &(struct target_query){.volume = volume, .trusts_index = true}, out, why);
}

int target_list_volumes(struct target *target, struct backup_list *out, struct objects_why *why)
{
	int err = list_ranked(target, &(struct target_query){.is_summary = true}, out, why);
	size_t count = 0;
	for (size_t i = 0; !err && i < out->count; i++) {
		if (count && uuid_equal(&out->backups[count - 1].volume_id, &out->backups[i].volume_id))
			out->backups[i].stored_bytes += out->backups[--count].stored_bytes;
		out->backups[count++] = out->backups[i];
	}
	out->count = count;
	return err;
}

bool backup_is_of_volume(const struct backup_info *info, const char *volume)
{
	char id[UUID_TEXT_LEN + 1];
	size_t len = strlen(volume);
	return !strcmp(info->volume_name, volume) || (len && !strcmp(info->claim, volume)) ||
	       (len >= ID_PREFIX_MIN && !strncasecmp(uuid_format(&info->volume_id, id), volume, len));
}

/* Without a name, any complete backup fits. */
static bool backup_fits(const struct backup_info *info, const char *name)
{
	char id[UUID_TEXT_LEN + 1];
	return name ? !strcmp(info->name, name) || !strcasecmp(uuid_format(&info->id, id), name)
		    : info->is_complete;
}

/* `list` is from target_list_named(). */
static int list_find(const struct backup_list *list, const char *volume, const char *name,
		     struct backup_info *out, struct objects_why *why)
{
	const struct backup_info *found = NULL, *renamed = NULL;
	struct text choices = {0};
	bool is_ambiguous = false, is_superseded = false, has_volume = list->count;
	/* A backup that was made under this name goes before one that its volume made under another. */
	for (int is_exact = 1; has_volume && is_exact >= 0 && !found; is_exact--) {
		for (const struct backup_info *b = list->backups; b < list->backups + list->count; b++) {
			char id[UUID_TEXT_LEN + 1];
			bool is_same_volume = found && uuid_equal(&found->volume_id, &b->volume_id);
			bool is_later = is_same_volume && !name;
			if (!name && (b == list->backups || !uuid_equal(&b[-1].volume_id, &b->volume_id)))
				is_superseded = history_is_superseded(list, &b->volume_id, volume);
			if (is_superseded || !backup_fits(b, name) ||
			    (is_exact && !is_later && !backup_is_of_volume(b, volume)))
				continue;
			/* Only suggested: VOLUME@NAME may have been another volume's backup, deleted by the request that this one repeats. */
			if (!is_exact && name) {
				renamed = b;
				continue;
			}
			if (!is_same_volume)
				text_printf(&choices, "%s%s%s%s", found ? " or " : "",
					    uuid_format(&b->volume_id, id), name ? "@" : "",
					    name ? name : "");
			is_ambiguous |= found && !is_same_volume;
			found = b;
		}
	}

	int err = 0;
	if (is_ambiguous)
		err = objects_fail(why, OXE_INVAL,
				   "Several volumes in the target are named %s. Use the id: %s. 'oxbow "
				   "backup list ID' shows when each was backed up",
				   volume, text_get(&choices));
	else if (found)
		*out = *found;
	else if (!has_volume && list->unreadable_count)
		err = objects_fail(why, OXE_CORRUPT, "No readable backup of volume %s was found. %s", volume,
				   list->unreadable_why.text);
	else if (!has_volume)
		err = objects_fail(why, OXE_NOENT, "The target has no backup of volume %s.", volume);
	else if (renamed)
		err = objects_fail(why, OXE_NOENT,
				   "Volume %s has no backup named %s. There is %s@%s, of a "
				   "volume that has had both names.",
				   volume, name, renamed->volume_name, renamed->name);
	else if (name)
		err = objects_fail(why, OXE_NOENT, "Volume %s has no backup named %s.", volume, name);
	else
		err = objects_fail(why, OXE_NOENT, "Volume %s has no complete backup.", volume);
	text_free(&choices);
	return err;
}

/* A Longhorn volume may be listed in part. The backup that was asked for, or the newest, may be the unreadable one. */
static int volume_check_readable(struct target *target, const struct backup_list *list, const char *volume,
				 struct objects_why *why)
{
	for (size_t i = 0; list->unreadable_count && i < list->count; i++) {
		if (!backup_is_of_volume(&list->backups[i], volume))
			continue;
		struct backup_list own;
		int err = target_list(target, &list->backups[i].volume_id, &own, why);
		backup_list_free(&own);
		return err;
	}
	return 0;
}

int target_find(struct target *target, const char *reference, struct backup_info *out,
		struct objects_why *why)
{
	char *volume = mem_strdup(reference), *name = strchr(volume, '@');
	if (name)
		*name++ = '\0';

	struct backup_list list = {0};
	int err = 0;
	if (!*volume || (name && !*name))
		err = objects_fail(why, OXE_INVAL, "\"%s\" does not name a backup. Use VOLUME@NAME.",
				   reference);
	if (!err)
		err = target_list_named(target, volume, &list, why);
	if (!err)
		err = list_find(&list, volume, name, out, why);
	if (err == OXE_NOENT || (!err && !name)) {
		int unreadable = volume_check_readable(target, &list, volume, why);
		err = unreadable ? unreadable : err;
	}
	backup_list_free(&list);
	free(volume);
	return err;
}

static int newest_find(struct target *target, const struct uuid *volume_id, struct uuid *backup_id,
		       struct objects_why *why)
{
	struct backup_list list;
	struct backup_info newest = {0};
	char id[UUID_TEXT_LEN + 1];
	int err = target_list(target, volume_id, &list, why);
	if (!err)
		err = list_find(&list, uuid_format(volume_id, id), NULL, &newest, why);
	*backup_id = newest.id;
	backup_list_free(&list);
	return err;
}

int target_image_open(struct target *target, const struct uuid *volume_id, const struct uuid *backup_id,
		      struct image **out, struct objects_why *why)
{
	struct uuid newest_id;
	int err = backup_id ? 0 : newest_find(target, volume_id, &newest_id, why);
	return err ? err
		   : target->ops->image_open(target, volume_id, backup_id ? backup_id : &newest_id, out, why);
}

int target_image_find(struct target *target, const char *reference, struct image **out,
		      struct objects_why *why)
{
	struct backup_info info = {0};
	int err = target_find(target, reference, &info, why);
	return err ? err : target_image_open(target, &info.volume_id, &info.id, out, why);
}

void target_close(struct target *target)
{
	if (target)
		target->ops->close(target);
}
