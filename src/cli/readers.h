/*
 * readers.h: a command that keeps a snapshot or a backup open tells its daemon, and a command that deletes one asks
 * (control/api/routes_readers.h). Neither fails if the daemon is away.
 */
#ifndef OXBOW_CLI_READERS_H
#define OXBOW_CLI_READERS_H

#include "oxbow_verbs.h"

/* Once in a process. `described` is the API's snapshot or backup, and `place` a directory or a URI. A thread repeats the report. */
void reader_begin(const struct cli *cli, const struct js *described, const char *place);
/* From any thread, before the process ends. Harmless without reader_begin. */
void reader_end(void);

#endif
