/* backups.h: the verbs about backup targets and backups, and what other verbs share with them. Errors end the program. */
#ifndef OXBOW_CLI_BACKUPS_H
#define OXBOW_CLI_BACKUPS_H

#include "oxbow_verbs.h"

/* ---- backup_targets.c ---- */

int backup_target_add(struct cli *cli);
int backup_target_list(struct cli *cli);
int backup_target_show(struct cli *cli);
int backup_target_check(struct cli *cli);
int backup_target_update(struct cli *cli);
int backup_target_remove(struct cli *cli);

/* A file's content as UTF-8, for secret_text_free; "-" is standard input. `what` names it in errors, which never quote it. */
char *text_file_value(const char *path, const char *what);
/* The one line of a passphrase file, without its line ending; for secret_text_free. */
char *passphrase_value(const struct cli *cli, const char *path);

/* ---- backups.c ---- */

int backup_create_run(struct cli *cli);
int backup_list_run(struct cli *cli);
int backup_show_run(struct cli *cli);
int backup_verify_run(struct cli *cli);
int backup_delete_run(struct cli *cli);
int backup_cancel_run(struct cli *cli);
int backup_throttle_run(struct cli *cli);

/* Prints the answer's "backups". */
/* Appends a field to a request's query, unless `value` is NULL. */
void query_add(struct text *path, const char *field, const char *value);
/* What an answer with "backups" and "windows" says about restore points. */
void windows_remark(const struct cli *cli, const struct js *listing);
/* Refuses what does not go with the --at of a restore. */
void point_options_check(const struct cli *cli);
/* "TIME: backup NAME and 3 points", to be free()d. */
char *point_describe(uint64_t point_ns, const char *backup, uint64_t count);
void backups_table(const struct cli *cli, const struct answer *answer);

/* ---- offline/ ---- */

#define LOCATION_OPTIONS                                                                                     \
	OPT_FROM_URL, OPT_ENDPOINT, OPT_CREDENTIALS_FILE, OPT_PASSPHRASE_FILE, OPT_PROFILE, OPT_REGION,      \
		OPT_ADDRESSING, OPT_TARGET_CA, OPT_PROXY, OPT_RECOVER

/* Is the target given by --from? Refuses the options that belong to the other way of naming it. */
bool target_is_by_url(const struct cli *cli);
int backup_list_offline(struct cli *cli);
int backup_export_run(struct cli *cli);
int backup_serve_run(struct cli *cli);
int backup_mount_run(struct cli *cli);
int snapshot_mount_run(struct cli *cli);

/* ---- job_await.c ---- */

bool job_is_active(const struct js *job);
/* Follows a durable job, with a bar on a terminal and a remark whenever it waits, also while the daemon restarts. Returns the completed
 * job; if it failed or was cancelled, that is the program's error. */
struct answer job_await(struct cli *cli, const char *job_id, const char *label);
/* The same, but it returns the last answer, whatever that says. */
struct answer job_end_await(struct cli *cli, const char *job_id, const char *label);
/* --limit, if it is given, as "limit_bytes_per_s". */
void body_set_limit(const struct cli *cli, struct js *body);
/* Sets a durable job's own limit from text such as "100M" or "none", and says so. */
int job_limit_set(struct cli *cli, const char *job_id, const char *rate);

#endif
