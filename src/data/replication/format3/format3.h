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
 * The bitmap. A region is cleared when all replicas have its writes, it is idle, and they were flushed since.
 * The bitmap may cover more than is written. Once 32 updates in a row have kept it busy for a tenth of the
 * time, the whole area over which those writes are scattered is marked. A sequential writer gets as much
 * marked ahead as it has just written, up to 64 MiB.
 *
 * After a crash. These rules keep the doubt small (V19). The pool keeps the first four
 * (data/store/format3/checksum.h):
 *
 *     1  A flush makes the checksums of what it covers durable. So flushed data always has evidence, and is
 *        never summed again.
 *     2  A flush that covers first touches is answered only once a flush mark for them is durable. So
 *        recovery never takes their damage for a write that did not arrive.
 *     3  After a kill, a log in shared memory says which writes had ended, and only the others are in doubt.
 *        Without that log, a kill leaves the doubts of a power cut. An orderly stop adds none. With several
 *        replicas, each also writes the checksum journal before it acknowledges an overwrite, without a
 *        flush. So that write needs no log.
 *     4  After a power cut, a mismatch is unverified only in a part of the pool that was written in the 8 s
 *        before. The block keeps its checksum as evidence; in memory only, if its page has no free mark.
 *        Damage that was known before stays damage.
 *     5  Between two flushes a block is overwritten at most once, or twice with three or more in-sync
 *        replicas. So after a power cut one replica has the flushed version, or two have the same one. With
 *        three or more, no rebuild begins before their resync ends, because its seal can fail one of them.
 *
 * If no in-sync replica can read an unverified block, the first rows of the table in unverified.c look for
 * proof. Without any:
 *
 *   - The block is damaged and an error if the bitmap or the layer that was sealed when a replica left shows
 *     that it was not being written. So is a block of a snapshot, while several replicas are in sync.
 *   - The block is an error, and block.undecided is logged, if one of several replicas is known to be damaged
 *     there, or if no two have a sector in common although rule 5 demands that.
 *   - Otherwise each sector is taken from two disks that agree, or else from the first, and block.unverified
 *     is logged. Before a single disk is believed, the engine looks for a replica whose version matches the
 *     stored checksum. That replica must only have lost power, or have left after the block's last change.
 *
 * A local volume has only that last rule. So has a replica that runs 0.2.0 or older, or whose primary does.
 * The rule can take damage for a write in three cases, in each of which an interrupted write can leave the
 * same bytes and records:
 *
 *   - One replica is in sync, and no connected replica has a version that matches the checksum.
 *   - The same sector of the block is damaged on every disk.
 *   - The block was being written, no disk has a version that matches a checksum, and the first disk is
 *     damaged there too.
 *
 * An acknowledged write can be newer than the old checksum if a kill lost the log. So a pool stores whether
 * that or a power cut came last.
 *
 * The search (doubts.c) covers the marked regions, or on the only in-sync replica all that lies above the
 * latest snapshot. It reads the checksums, and only the data that is in doubt. Snapshots wait for it, and so
 * do clones, backups, growth and reverts. If the last in-sync replica of several lost its log in a kill,
 * flushes wait too. If it lost power, the search is put off until a snapshot needs it, because a returning
 * replica may know better. When a pool has scanned the parts that were being written, its maps say which
 * volumes still use an unverified block, and only those are scrubbed.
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
