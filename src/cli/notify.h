/* notify.h: the verbs of notification channels. */
#ifndef OXBOW_CLI_NOTIFY_H
#define OXBOW_CLI_NOTIFY_H

#include "oxbow.h"

int notify_add(struct cli *cli);
int notify_update(struct cli *cli);
int notify_show(struct cli *cli);
int notify_list(struct cli *cli);
int notify_test(struct cli *cli);
int notify_remove(struct cli *cli);

#endif
