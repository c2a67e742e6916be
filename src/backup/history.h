/*
 * history.h: which of the volumes that had one name stands for that name now.
 *
 * A restored volume has an id of its own, and continues the history of the backup's volume. Its backups say so in the option
 * "history=ID@MILLISECONDS": the first volume of the line, and when this one took over. Without it, a volume is the first of its own line.
 * All functions are pure.
 */
#ifndef OXBOW_BACKUP_HISTORY_H
#define OXBOW_BACKUP_HISTORY_H

#include "backup/target.h"

#define HISTORY_OPTION_SIZE 72

struct history {
	struct uuid id;
	uint64_t since_ms; /* since 1970; 0 for the first volume */
};

/* Always fills `out`. False: the backup has no valid option. */
bool history_read(const struct backup_info *info, struct history *out);
/* A line for a backup's options. Returns `out`. */
char *history_format(const struct history *history, char out[HISTORY_OPTION_SIZE]);

/* Has another volume of the list taken this one's place under `name`? It must continue the same history, have a complete backup under that
 * name, and have taken over after this volume's last. So two volumes that were in use side by side do not supersede each other. */
bool history_is_superseded(const struct backup_list *list, const struct uuid *volume_id, const char *name);

#endif
