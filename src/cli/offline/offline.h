/* offline.h: the verbs that read a backup in this process, from a URL or through a daemon. They run on a reactor of their own. Errors end the program. */
#ifndef OXBOW_CLI_OFFLINE_OFFLINE_H
#define OXBOW_CLI_OFFLINE_OFFLINE_H

#include "backup/target.h"
#include "cli/backups.h"

/* Opens the target of --from, and returns what `verb` does, which runs in a fiber. */
int offline_run(struct cli *cli, int (*verb)(struct cli *cli, struct target *target));
/* The same with the image that the first argument names. `verb` takes `described`, the API's object, and ends by stopping the reactor or the process. */
typedef int image_verb(struct cli *cli, struct image *image, struct js *described);
int backup_image_run(struct cli *cli, image_verb *verb);
int snapshot_image_run(struct cli *cli, image_verb *verb);
/* VOLUME@NAME, or the newest complete backup of VOLUME. */
struct image *offline_image_open(const struct cli *cli, struct target *target, const char *reference);
/* The fields of a backup in the API. */
struct js *offline_backup_describe(const struct target *target, const struct backup_info *info);
/* For the show_ functions. Takes the body. */
struct answer offline_answer(struct js *body);

#endif
