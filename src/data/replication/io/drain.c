/* drain.c: new requests wait until those under way have ended and all regions are cleared, so that no resync follows. */
#include "data/replication/io/io.h"

#define BRIEF_NS (500 * NS_PER_MS)
#define POLL_NS	 (5 * NS_PER_MS)

int mirror_drain(struct mirror *m, uint64_t deadline_ns)
{
	RT_VISIT(m->rt);
	gate_drain_begin(m, true);
	while (!mirror_over(m) && m->gate->requests > 0)
		if (!gate_drain_wait(m, deadline_ns))
			return OXE_TIMEOUT;
	mirror_kick(m);
	while (!mirror_over(m) && !changes_are_drained(m))
		if (!waitq_wait_until(&m->changed, deadline_ns))
			return OXE_TIMEOUT;
	return mirror_over(m);
}

/* Nothing ends while an in-sync replica has gone, and that wakes nobody. */
static bool is_worth_waiting(const struct mirror *m, uint64_t deadline_ns)
{
	return !(m->set->in_sync & ~replicas_open(m)) && !mirror_over(m) && mirror_now_ns(m) < deadline_ns;
}

/* A returning replica is compared in the regions that were at risk when it left. After scattered writes that is the whole
 * volume. */
void io_drain_briefly(struct mirror *m)
{
	const uint64_t deadline_ns = mirror_now_ns(m) + BRIEF_NS;
	const struct replica_regions at_risk = changes_regions_at_risk(m);
	if (!m->gate->is_open || m->gate->is_draining || regions_empty(&at_risk))
		return;
	gate_drain_begin(m, false);
	while (m->gate->requests > 0 && is_worth_waiting(m, deadline_ns))
		gate_drain_wait(m, mirror_now_ns(m) + POLL_NS);
	mirror_kick(m);
	while (!changes_are_drained(m) && is_worth_waiting(m, deadline_ns))
		mirror_pause(m, mirror_now_ns(m) + POLL_NS);
	gate_drain_end(m);
}
