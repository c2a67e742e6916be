/* mirrored_minimum.c: refuses changes that would wait for as long as a volume is below its minimum of in-sync replicas (V23). */
#include "control/volume/mirrored/mirrored.h"

#define LOOK_NS	    (50 * NS_PER_MS)
#define PATIENCE_NS (30 * NS_PER_S)

int mirrored_minimum_check(struct node *n, const struct uuid *id, const char *verb, struct node_why *why)
{
	const uint64_t deadline_ns = rt_now_ns(node_rt(n)) + PATIENCE_NS;
	for (;; fiber_sleep(LOOK_NS)) {
		const struct mirrored *v = mirrored_find(n, id);
		struct mirror_status s;
		uint32_t answering = 0, awaited = 0;
		if (!v || !v->mirror || v->policy.min_in_sync < 2)
			return 0;
		mirror_status(v->mirror, &s);
		for (const struct mirror_copy_status *c = s.copies; c < s.copies + s.copy_count; c++) {
			answering += c->role == VIEW_MEMBER && c->session == MIRROR_OPEN;
			awaited += c->is_reserved || (c->role == VIEW_MEMBER && c->session != MIRROR_OPEN);
		}
		/* If all members answer, only writes wait for there to be more of them. */
		if (!awaited || answering >= v->policy.min_in_sync || s.was_fenced)
			return 0;
		if (!s.lacks_minimum && rt_now_ns(node_rt(n)) < deadline_ns)
			continue;
		why_set(why, OXE_NOTREADY,
			"cannot %s \"%s\" until %u replicas are in sync (--min-in-sync), and %u %s", verb,
			v->name, v->policy.min_in_sync, answering, answering == 1 ? "is" : "are");
		why_hint(why, "see 'oxbow volume why %s'", v->name);
		return OXE_NOTREADY;
	}
}
