/* schedules.h: the verbs of `oxbow schedule`. */
#ifndef OXBOW_CLI_SCHEDULES_H
#define OXBOW_CLI_SCHEDULES_H

#include "oxbow_verbs.h"

int schedule_create(struct cli *cli);
int schedule_list(struct cli *cli);
int schedule_show(struct cli *cli);
int schedule_update(struct cli *cli);
int schedule_pause(struct cli *cli);
int schedule_resume(struct cli *cli);
int schedule_run(struct cli *cli);
int schedule_delete(struct cli *cli);

#endif
