/* meta_pace.c: see meta_pace.h. */
#include "control/meta/meta_pace.h"

#include "control/meta/meta_form.h"

#define HALF_LIFE_NS (15 * NS_PER_S)
#define MOMENT_NS    (2 * NS_PER_S)    /* longer than a caller pauses between two steps */
#define NORMAL_NS    (100 * NS_PER_MS) /* every lease has room for such a request */

struct meta_pace *meta_pace_of(const struct meta *m)
{
	return m->pace;
}

uint64_t meta_pace_slowest_ns(const struct meta_pace *pace, uint64_t now_ns)
{
	uint64_t age_ns = now_ns - u64_min(now_ns, pace->slowest_at_ns);
	return pace->slowest_ns >> u64_min(age_ns / HALF_LIFE_NS, 63);
}

void meta_pace_note(struct meta_pace *pace, uint64_t took_ns, uint64_t now_ns)
{
	if (took_ns < meta_pace_slowest_ns(pace, now_ns))
		return;
	pace->slowest_ns = took_ns;
	pace->slowest_at_ns = now_ns;
}

/* One renewal may return, a second one time out, and a third one arrive. */
uint64_t meta_pace_slack_ns(const struct meta_pace *pace, uint64_t now_ns)
{
	uint64_t slowest_ns = meta_pace_slowest_ns(pace, now_ns);
	return slowest_ns > NORMAL_NS ? 3 * slowest_ns : 0;
}

bool meta_pace_is_delaying(const struct meta_pace *pace, uint64_t now_ns)
{
	return !pace->is_failing && meta_pace_slack_ns(pace, now_ns) &&
	       (pace->calls || now_ns < pace->call_ended_ns + MOMENT_NS);
}

void meta_hurry(struct meta *m)
{
	if (m->ops->hurry)
		m->ops->hurry(m);
}
