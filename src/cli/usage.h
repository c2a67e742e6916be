/* usage.h: the commands about space: what holds it, what deleting snapshots would free, and snapshot caps. */
#ifndef OXBOW_CLI_USAGE_H
#define OXBOW_CLI_USAGE_H

#include "oxbow_verbs.h"

/* Adds "frees_bytes" and "frees_is_exact" to each snapshot. False: --wait would learn more. */
bool snapshots_frees_add(struct cli *cli, const struct js *snapshots);
int snapshot_range_usage(struct cli *cli);
int snapshot_cap(struct cli *cli);
int pool_usage(struct cli *cli);

#endif
