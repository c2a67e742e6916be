/*
 * membership.h: every change of the replica set. plan/mirror_plan.h decides which is next, and the loop calls its step here.
 *
 *     swap      a copy of the view is edited, and stored in place of the revision that was read. While nobody knows whether that
 *               happened, nothing is sealed or changed (V2)
 *     claim     the swap by which an engine takes the volume, under a higher epoch (V3)
 *     salvage   the swap by which a person makes one replica the only one in sync (V9)
 *
 *                   it answers, and its turn has come                its layers are copied
 *     offline  -------------------------------------->  rebuilding  ----------------------->  in sync
 *        ^--------------------------------------------------+-------------------------------------+
 *                                       it has failed, is stale, or is silent for too long
 *
 * The majority rule (V22; tests/model/majority.pml is the model). An engine that has served may *drop* replicas without the
 * metastore, as long as a majority of the recorded in-sync ones stay:
 *
 *     1  They are offline in the engine's set, for good. The epoch stays, because only the metastore hands out epochs.
 *     2  Every replica that stays stores a *note*: the recorded set, and who was dropped from it. Then requests go on.
 *     3  A fiber records the set under a new epoch, as soon as it can. Until then nothing else is asked of the metastore.
 *
 * A new engine does nothing while the in-sync replicas that it has not heard are a majority. So it has read a note of every drop
 * that led to an acknowledgement, and has fenced a replica that any further one would need. It removes those replicas through the
 * metastore before it serves, and until then repeats the notes. The notes of the latest epoch are therefore complete.
 *
 * The minimum (V23). No silent replica leaves the recorded set if too few would be left, unless it holds up a revert. But it may
 * never return, and a rebuild needs a set in which everybody answers. So once there is a replica to rebuild, the silent one is
 * *reserved*: offline for this engine, and in sync for any other. That is true for as long as this engine
 *
 *     answers no client, not even a read, which might show a write that the reserved replica lacks
 *     finishes only writes that it had sent already, for which that replica has intents (V6)
 *     keeps the intents, takes no snapshot and does not grow
 *     changes nothing on that replica, and raises neither the marks nor their floor (V14)
 *     has flushed the others, and removed those that may lack writes, unless the last that has them all has failed too (V3)
 *
 * The majority rule is a flag of the recorded set, so a successor knows of it.
 *
 *   - The engine does not try the metastore before a drop, so an outage costs no timeout. A replica whose
 *     session timed out under a request gets half the grace, so a dead machine pauses writes for about 4 s.
 *   - Until step 3 has ended, there is no rebuild or revert, no internal layer is merged, and going below a
 *     majority waits.
 *   - A replica that is empty or was rolled back has forgotten its notes, and does not count as heard. A new
 *     engine waits out the read lease from the moment at which it has heard enough replicas. A replica that a
 *     note names is compared in full.
 *   - A swap that only tidies the set, adds a replica or starts a rebuild is given up once it keeps a client
 *     waiting for a second, and step 3 overwrites it. That time doubles with each such call, up to 32 s, so
 *     that a slow metastore gets its changes made. Any other swap is sent only after the metastore has
 *     answered a read. If the metastore fails just then, requests wait (V2).
 *
 * If a reserved replica returns, a new engine takes it back. A replica that fails requests, is empty or was
 * rolled back is not in sync, and leaves the set whatever the minimum. So do the others in a salvage, and one
 * that holds up a revert once another can be rebuilt. Writes then wait for a rebuild.
 *
 * Invariants: roles change only in a hold, and under a new epoch or by a drop. A replica becomes in sync only by a rebuild or a
 * salvage. One leaves only while another stays that answers and has every write, if any has (V3, V12), and after that one was
 * flushed (V11). Whenever the active replicas change, they seal a layer first (V8).
 */
#ifndef OXBOW_DATA_REPLICATION_MEMBERSHIP_H
#define OXBOW_DATA_REPLICATION_MEMBERSHIP_H

#include "data/replication/layers/layers.h"
#include "data/replication/rollback/rollback.h"

void swaps_init(struct mirror *m);
void swaps_free(struct mirror *m);

/* For the plan. */
void membership_facts(const struct mirror *m, struct mirror_facts *f);
/* As mirror_status.lacks_minimum. */
bool minimum_is_lacking(const struct mirror *m);
/* Before each step. Returns when to call it again at the latest. */
uint64_t minimum_review(struct mirror *m);

/* The steps. Each suspends, and returns when it is done or has failed. What is next is for the plan to say. */
void step_ask(struct mirror *m);
void step_claim(struct mirror *m);
void step_remove(struct mirror *m, uint32_t leaving);
void step_tidy(struct mirror *m);
void step_let_go(struct mirror *m, uint32_t offline);
void step_join(struct mirror_replica *r);
void step_admit(struct mirror_replica *r);
void step_order(struct mirror *m);
void step_revert(struct mirror *m);
void step_salvage(struct mirror *m, uint32_t chosen);

#endif
