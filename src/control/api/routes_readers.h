/*
 * routes_readers.h: the commands that have a snapshot or a backup open, so that a deletion can name them. They hold nothing back.
 *
 * `oxbow snapshot mount`, `backup mount` and `backup serve` report to their node every few seconds (cli/readers.h). It keeps the reports in
 * memory, and forgets one that is not repeated. A list asks every node that is alive.
 */
#ifndef OXBOW_CONTROL_API_ROUTES_READERS_H
#define OXBOW_CONTROL_API_ROUTES_READERS_H

#include "control/api/route.h"

struct readers *readers_new(void);
void readers_free(struct readers *rs);

int readers_list(struct call *c);
int reader_put(struct call *c);
int reader_delete(struct call *c);

#endif
