/* history.c: see history.h. */
#include "backup/history.h"

#include <stdio.h>

#define TIME_DIGITS_MAX 14

bool history_read(const struct backup_info *info, struct history *out)
{
	char text[UUID_TEXT_LEN + 1 + TIME_DIGITS_MAX + 1];
	struct uuid id;
	*out = (struct history){.id = info->volume_id};
	char *time = backup_option_get(info, "history", text, sizeof(text)) ? strchr(text, '@') : NULL;
	if (!time)
		return false;
	*time++ = '\0';
	if (uuid_parse(text, &id) != 0 || !*time || time[strspn(time, "0123456789")])
		return false;
	*out = (struct history){id, strtoull(time, NULL, 10)};
	return true;
}

char *history_format(const struct history *history, char out[HISTORY_OPTION_SIZE])
{
	char id[UUID_TEXT_LEN + 1];
	snprintf(out, HISTORY_OPTION_SIZE, "history=%s@%llu\n", uuid_format(&history->id, id),
		 (unsigned long long)history->since_ms);
	return out;
}

bool history_is_superseded(const struct backup_list *list, const struct uuid *volume_id, const char *name)
{
	struct history own = {.id = *volume_id}, other;
	uint64_t last_ms = 0;
	for (size_t i = 0; i < list->count; i++) {
		const struct backup_info *b = &list->backups[i];
		if (!uuid_equal(&b->volume_id, volume_id))
			continue;
		if (history_read(b, &other))
			own = other;
		/* With since_ms in it, no clock can make volumes supersede each other in a circle. */
		last_ms = u64_max(last_ms, other.since_ms);
		if (backup_is_of_volume(b, name))
			last_ms = u64_max(last_ms, b->created_wall_ns / NS_PER_MS);
	}
	for (size_t i = 0; i < list->count; i++) {
		const struct backup_info *b = &list->backups[i];
		if (b->is_complete && history_read(b, &other) && uuid_equal(&other.id, &own.id) &&
		    other.since_ms > last_ms && backup_is_of_volume(b, name))
			return true;
	}
	return false;
}
