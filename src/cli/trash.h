/* trash.h: the verbs of the trash, and the protection of volumes. */
#ifndef OXBOW_CLI_TRASH_H
#define OXBOW_CLI_TRASH_H

#include "oxbow_verbs.h"

int trash_list_run(struct cli *cli);
int trash_purge_run(struct cli *cli);
int volume_undelete(struct cli *cli);
int volume_protect(struct cli *cli);
int volume_unprotect(struct cli *cli);

/* After a deletion or a revert of that volume: says how to undo it, if there is a trash. */
void undo_tell(struct cli *cli, const char *name, bool is_revert);

#endif
