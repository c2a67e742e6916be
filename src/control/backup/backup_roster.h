/*
 * backup_roster.h: notices that targets and schedules were lost with the metastore, so that backups do not stop in silence.
 *
 *     background/backup-roster    {"id", "serial", "present": {KEY: DETAIL}, "lost": {KEY: DETAIL}, "written": {REPOSITORY: true}}
 *
 * KEY is "target/NAME" or "schedule/NAME", and DETAIL its URL or cron expression. Each node keeps a copy in its data directory. A record with
 * another id or a lower serial than the copy shows a new or restored metastore. What it lacks is lost until it is made again or given up.
 *
 * "written" has the repositories that were this cluster's to write, so that it knows them again under a new metastore.
 *
 * The copy also has the record `settings`, and puts only that back: targets would need their secrets, and an old retention could delete backups.
 */
#ifndef OXBOW_CONTROL_BACKUP_BACKUP_ROSTER_H
#define OXBOW_CONTROL_BACKUP_BACKUP_ROSTER_H

#include "control/backup/backup.h"

struct backup_roster {
	/* As state_load and state_save of struct node_platform, for the file of that name. */
	int (*load)(const char *name, char **text);
	int (*save)(const char *name, const char *text);
	struct js *copy; /* NULL until it is loaded */
	struct duty duty;
};

/* None of these suspends. */
void backup_roster_start(struct backups *b, int (*load)(const char *name, char **text),
			 int (*save)(const char *name, const char *text));
struct js *backup_roster_lost(const struct backups *b); /* {KEY: DETAIL}, for js_free */
bool backup_roster_has_written(const struct backups *b, const char *repository);

/* Gives up a lost target or schedule. OXE_NOENT, and `why` stays as it is, if that one is not lost. Suspends. */
OX_CHECKED int backup_roster_dismiss(struct backups *b, enum document_kind kind, const char *name,
				     struct node_why *why);

#endif
