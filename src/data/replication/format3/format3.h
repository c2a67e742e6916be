/*
 * format3.h: what the engine does only for pools of format 3. Other parts reach it through format3_ops.h.
 *
 * Such a pool overwrites in place, and lists no changes. An overwrite and its checksum reach the disk separately, so
 * after a power cut a mismatch may be an interrupted write, or damage. Such a block is *unverified*. Its replica
 * refuses to read it, so any replica that can verify it wins.
 *
 *     bitmap.c       every replica stores a region before that is written (V6)
 *     rewrite.c      a block has fewer unflushed versions than the volume has in-sync replicas (V19)
 *     unverified.c   the replicas decide together about a block that none can verify (V19)
 *     doubts.c       such blocks are searched for while the evidence lasts (V19)
 *
 * Invariants: a region is stored on every active replica before it is written, and stays so while a replica may
 * have unverified blocks in it. No unverified block is accepted without a report.
 */
#ifndef OXBOW_DATA_REPLICATION_FORMAT3_H
#define OXBOW_DATA_REPLICATION_FORMAT3_H

#include "data/replication/format3_ops.h"

void format3_init(struct mirror *m);
void format3_free(struct mirror *m);

#endif
