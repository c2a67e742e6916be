/*
 * routes_readers.h: the commands that have a snapshot or a backup open, which only a forced deletion cuts off.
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

/* OXE_BUSY if a reader has one of these ids as its `field`, which is "volume_id" or "image_id". `target`: that of a backup; "": of a snapshot.
 * 0 with the argument "force". Suspends. */
OX_CHECKED int readers_refuse(struct call *c, const char *field, const struct uuid *ids, size_t count,
			      const char *target);

#endif
