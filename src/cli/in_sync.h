/* in_sync.h: `oxbow ready --in-sync`, which tells a rolling restart when the next node may follow. */
#ifndef OXBOW_CLI_IN_SYNC_H
#define OXBOW_CLI_IN_SYNC_H

#include "oxbow_verbs.h"

/* Rewrites the daemon's answer to GET /v1/ready: it is ready if no volume lags that waiting can help. The first few that lag are its
 * "reasons", or are "skipped". A daemon that is not ready for another cause than a volume keeps its answer. */
void in_sync_check(struct cli *cli, struct answer *ready);

#endif
