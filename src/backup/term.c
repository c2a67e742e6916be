/* term.c: see term.h. */
#include "backup/term.h"

#include <stdio.h>

#define NUMBER_MAX    999999999u
#define TAG_DIGITS    8
#define HEX	      "0123456789abcdef"
#define CLUSTER_CHARS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"

struct term term_new(uint32_t number, const char *cluster, uint32_t tag)
{
	struct term term = {.number = (uint32_t)u64_min(number, NUMBER_MAX), .tag = tag};
	for (size_t i = 0; i + 1 < sizeof(term.cluster) && cluster[i]; i++)
		term.cluster[i] = (char)(strchr(CLUSTER_CHARS, cluster[i]) ? cluster[i] : '-');
	return term;
}

struct term term_parse(const char *text)
{
	const size_t digits = strspn(text, "0123456789");
	const char *dot = strrchr(text, '.');
	if (digits > 9 || text[digits] != '@' || !dot || strspn(dot + 1, HEX) != TAG_DIGITS ||
	    !strtoul(text, NULL, 10))
		return (struct term){0};
	const char *more = dot + 1 + TAG_DIGITS;
	if (*more && (*more != '+' || strspn(more + 1, HEX) != TAG_DIGITS || more[1 + TAG_DIGITS]))
		return (struct term){0};
	char cluster[TERM_CLUSTER_SIZE];
	snprintf(cluster, sizeof(cluster), "%.*s", (int)(dot - text - digits - 1), text + digits + 1);
	struct term term =
		term_new((uint32_t)strtoul(text, NULL, 10), cluster, (uint32_t)strtoul(dot + 1, NULL, 16));
	term.source = (uint32_t)strtoul(more, NULL, 16);
	return term;
}

char *term_format(const struct term *term, char out[TERM_TEXT_SIZE])
{
	snprintf(out, TERM_TEXT_SIZE, "%u@%.20s.%08x", term->number % (NUMBER_MAX + 1), term->cluster,
		 term->tag);
	if (term->source)
		snprintf(out + strlen(out), TERM_TEXT_SIZE - strlen(out), "+%08x", term->source);
	return out;
}

uint32_t term_source_of(const struct uuid *backup_id)
{
	return (uint32_t)strtoul(uuid_format(backup_id, (char[UUID_TEXT_LEN + 1]){0}), NULL, 16);
}

bool term_equal(const struct term *a, const struct term *b)
{
	return a->number == b->number && a->tag == b->tag;
}

bool term_may_write(const struct term *own, const struct term *log)
{
	return log->number <= 1 || own->number > log->number || term_equal(own, log);
}

struct term term_of_backup(const struct backup_info *backup)
{
	char text[TERM_TEXT_SIZE];
	return term_parse(backup_option_get(backup, "term", text, sizeof(text)) ? text : "");
}

void term_raise(struct term *log, const struct backup_info *backup)
{
	const struct term term = term_of_backup(backup);
	if (backup->is_complete && term.number > log->number)
		*log = term;
}

struct term term_of_list(const struct backup_list *list)
{
	struct term log = {0};
	for (size_t i = 0; i < list->count; i++)
		term_raise(&log, &list->backups[i]);
	return log;
}

bool backup_is_of_move(const struct backup_info *backup)
{
	return strcmp(backup->schedule, BACKUP_ORIGIN_HAND_OVER) == 0 ||
	       strcmp(backup->schedule, BACKUP_ORIGIN_TAKE_OVER) == 0;
}

bool backup_is_instant_of_move(const struct backup_info *backup)
{
	if (strcmp(backup->schedule, BACKUP_ORIGIN_TAKE_OVER) != 0)
		return backup_is_of_move(backup);
	return !backup_option_get(backup, BACKUP_OPTION_BEFORE_POINTS, (char[2]){}, 2) &&
	       !strstr(backup->options, "\nrequest="); /* which no promotion's record has */
}

bool backup_is_handed_over(const struct backup_info *backup)
{
	char value[2];
	return backup->is_complete &&
	       backup_option_get(backup, BACKUP_OPTION_HANDED_OVER, value, sizeof(value)) && *value == '1';
}
