/*
 * verify.h: an in-sync replica leaves only once another is known to read every block that it can, snapshots included.
 *
 *     a replica is verified by                                      unless
 *     a whole scrub, which repairs it from the one that leaves      the scrub left a block wrong on it that another replica has right
 *     its own rebuild, as the replacement for another               the volume is a clone: what it shares with its origin was not read
 *
 * Either counts only if the replica that leaves was in sync all the while, and only for the removal that was wanted when it began: older results say
 * nothing of damage since. Nothing is stored. The wait follows from the volume's record, so the next engine takes it up, and scrubs from the start.
 *
 * Damage may follow any verification, so a result is used within seconds or not at all. If one is needed later, as by a program that repeats its request
 * every minute, the next is valid for twice that delay, so that scrubs do not follow each other for ever.
 *
 * A replica that is not in sync waits for a scrub or a rebuild too, whatever its result; an offline one only if the manager removes it.
 *
 * Only verify_state and verify_describe may be called without an engine. Nothing here suspends.
 */
#ifndef OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_VERIFY_H
#define OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_VERIFY_H

#include "control/volume/replicated/parts/state.h"

enum verify_state { VERIFY_NONE, VERIFY_REBUILT, VERIFY_QUEUED, VERIFY_SCRUBBING, VERIFY_SCRUBBED };

/* For free(), after verify_end. `node_scrubs` counts the scrubs of this kind on the whole node. */
struct verify *verify_new(uint32_t *node_scrubs);
enum verify_state verify_state(const struct replicated *v);
/* May the replica in that pool be removed? OXE_NOTREADY: the others are being verified from now on; ask again. OXE_BUSY: they could not be repaired. */
OX_CHECKED int verify_removal(const struct replicated *v, const struct mirror_status *s,
			      const struct uuid *pool_id);
/* The same, for a user who waits. */
OX_CHECKED int verify_request(const struct replicated *v, const struct mirror_status *s,
			      const struct uuid *pool_id);
bool verify_is_requested(const struct replicated *v);
/* A replica that the volume did not have was just added in that pool. */
void verify_by_rebuild(const struct replicated *v, const struct uuid *pool_id);
/* Takes the scrub's result, and forgets what is too old or no longer wanted. Due whenever something has changed, and at verify_next_ns. */
void verify_review(const struct replicated *v, const struct fact_volume *f, const struct mirror_status *s);
uint64_t verify_next_ns(const struct replicated *v, uint64_t now_ns);
void verify_end(const struct replicated *v);
/* Did this finished scrub of so many in-sync replicas leave the one in that pool with everything that any of them can read? */
bool verify_scrub_covers(const struct mirror_scrub_status *scrub, const struct uuid *pool_id,
			 uint32_t members);
/* False: no removal waits. */
bool verify_describe(const struct replicated *v, struct node_condition *out);

#endif
