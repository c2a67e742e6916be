/* scrubs.h: the commands for scrubs and checksum errors, and how other commands show their results. */
#ifndef OXBOW_CLI_SCRUBS_H
#define OXBOW_CLI_SCRUBS_H

#include "oxbow_verbs.h"

int volume_accept_damage(struct cli *cli);
int pool_clear_errors(struct cli *cli);

/* Sets the volume's "scrub_progress" and "scrub_result" to text. */
void volume_add_scrub(struct js *volume);
/* The ranges that its last scrub left, if any. */
void damage_print(const struct js *volume);

#endif
