/*
 * errands.h: brings a volume's replicas to where the manager has placed them in its record (facts.h), one at a time.
 *
 *     placed     a replica  to do
 *     no         yes        remove it, once as many placed ones as are wanted, or all, are in sync and answer; an offline one also if the set is full.
 *                           Never one that is needed (needed.h), and an in-sync one only when another is verified (verify.h)
 *     yes        no         add it, once its pool is open
 *     yes        yes        if it was about to be removed, add it again: that takes back the order to remove it
 *
 * The engine carries out such an order when it can, which may be never. So it is waited for in a fiber of its own, which ends when the engine does.
 * Only errand_run suspends.
 */
#ifndef OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_ERRANDS_H
#define OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_ERRANDS_H

#include "control/volume/replicated/parts/state.h"

struct errand {
	bool is_add;
	bool is_new; /* the volume has no replica there yet */
	uint32_t
		members_min; /* for a removal: the engine counts again, because a replica may fail meanwhile */
	struct uuid pool_id;
};

struct errands_status {
	bool is_under_way;
	uint32_t failures; /* in a row */
	uint64_t retry_ns;
};

/* For free(). */
struct errands *errands_new();
struct errands_status errands_status(const struct replicated *v);
/* The table above; pure. False: every replica is where it should be, or has to stay a while. */
bool errand_find(const struct fact_volume *f, const struct mirror_status *s, struct errand *out);
/* With an engine. True: one is due and has begun, and the caller has to run it. */
OX_CHECKED bool errand_choose(const struct replicated *v, const struct fact_volume *f,
			      const struct mirror_status *s);
void errand_run(const struct replicated *v);
/* For a command that changes replicas itself: from the one to the other, no errand begins. None may be under way. */
void errand_begin(const struct replicated *v);
void errand_end(const struct replicated *v);
void errands_put_off(const struct replicated *v, uint64_t for_ns);

#endif
