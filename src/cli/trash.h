/* trash.h: the verbs of the trash, and the protection of volumes. */
#ifndef OXBOW_CLI_TRASH_H
#define OXBOW_CLI_TRASH_H

#include "oxbow_verbs.h"

int trash_list_run(struct cli *cli);
int trash_purge_run(struct cli *cli);
int volume_undelete(struct cli *cli);
int volume_protect(struct cli *cli);
int volume_unprotect(struct cli *cli);

/* Before a deletion or a revert: will the trash keep the data? */
bool goes_to_trash(struct cli *cli);
/* Afterwards, if so: says how to undo it. */
void undelete_tell(struct cli *cli, const char *name);
void revert_undo_tell(struct cli *cli, const char *name, const struct js *reverted);
/* After a deletion with --purge, which leaves what earlier reverts have put into the trash. */
void revert_entries_warn(struct cli *cli, const char *id, const char *name);
/* Asks, with the time of the revert. */
bool undo_confirm(struct cli *cli, const char *id, const char *name);

#endif
