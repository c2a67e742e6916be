/* restore.h: the verbs that restore a backup and promote a standby, and a volume's "restore" member as text. */
#ifndef OXBOW_CLI_RESTORE_H
#define OXBOW_CLI_RESTORE_H

#include "oxbow_verbs.h"

int backup_restore_run(struct cli *cli);
int backup_restore_all(struct cli *cli); /* restore_all.c */
/* Until it has applied a backup, or (unless it `is_patient`) meets an obstacle. */
void standby_await(struct cli *cli, const char *job_id, const char *name, bool is_patient);
int volume_promote_run(struct cli *cli);
int volume_demote_run(struct cli *cli);
/* Why a request or its job failed, to be free()d. Ends the command if the daemon did not answer. */
char *failure_describe(const struct answer *a);
/* Appends "90 s", "5 min" or "3 h". */
void lag_add(struct text *out, uint64_t lag_s);

/* For a table: "healthy", "restoring (41%)", "degraded, standby (lag 5 min)". */
void health_cell_add(struct text *out, const struct js *volume);
bool restore_refuses_clients(const struct js *volume);
/* By another cluster. */
bool is_taken_over(const struct js *volume);
/* Sentences on what the volume is waiting for, and what to do. None if its content is complete. */
struct js *restore_lines(const struct js *volume);
/* ".", or "" if the text ends a sentence already, as a target's errors may. */
const char *full_stop_after(const char *text);

#endif
