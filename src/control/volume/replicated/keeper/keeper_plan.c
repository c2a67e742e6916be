/* keeper_plan.c: see keeper_plan.h. */
#include "control/volume/replicated/keeper/keeper_plan.h"

static constexpr uint64_t LOOK_NS = NS_PER_S;		/* while something is still to be done */
static constexpr uint64_t LOOK_REST_NS = 60 * NS_PER_S; /* nothing is, but time alone may change that */
static constexpr uint64_t CONFIRM_MIN_NS = 2 * NS_PER_MS;

/* Each rule may assume that none before it applies, or that its step has passed the turn. */
static bool is_due(const struct keeper_facts *f, enum keeper_step step)
{
	switch (step) {
	case KEEPER_AWAIT_SET:
		return !f->is_primary && f->has_later_set;
	case KEEPER_HAND_OVER:
		return f->is_previous;
	case KEEPER_STOP:
		return f->has_engine && (!f->is_primary || f->state == FACT_DELETING);
	case KEEPER_END:
		return !f->is_primary;
	case KEEPER_RESTART:
		return f->has_refusal;
	case KEEPER_SET_LIMITS:
		return f->has_other_limits;
	case KEEPER_STOP_FENCED:
		return f->was_fenced;
	case KEEPER_AWAIT_RETRY:
		return f->now_ns < f->retry_ns;
	case KEEPER_ERASE:
		return f->state == FACT_DELETING;
	case KEEPER_CREATE:
		return f->state == FACT_CREATING;
	case KEEPER_ADOPT:
		return f->state == FACT_ADOPTING;
	case KEEPER_AWAIT_RECORD:
		return f->is_replaced;
	case KEEPER_STORE_DECISIONS:
		return f->has_later_decisions;
	case KEEPER_SEEK_KEY:
		return f->lacks_key;
	case KEEPER_AWAIT_PREVIOUS:
		return f->may_previous_let_go && (!f->previous_until_ns || f->now_ns < f->previous_until_ns);
	case KEEPER_REFUSE:
		return f->is_at_limit;
	case KEEPER_START:
		return !f->has_engine;
	case KEEPER_STORE_KEY:
		return f->has_other_key;
	case KEEPER_FORGET_PREVIOUS:
		return f->has_previous;
	case KEEPER_RENAME:
		return f->has_other_name;
	case KEEPER_STORE_SIZE:
		return f->has_other_size;
	case KEEPER_STORE_MARKER:
		return f->has_other_marker;
	case KEEPER_KEEP_NOTES:
		return !f->are_notes_kept &&
		       f->has_served; /* V25: until then a replica may know later ones */
	case KEEPER_CONFIRM_NOTES:
		return f->are_notes_unconfirmed;
	case KEEPER_REVIEW_LINKS:
	case KEEPER_REVIEW_LOSS:
	case KEEPER_REVIEW_USAGE:
	case KEEPER_REVIEW_PLACES:
		break;
	}
	return true;
}

static enum keeper_step due_from(const struct keeper_facts *f, enum keeper_step step)
{
	while (!is_due(f, step))
		step++;
	return step;
}

/* An engine tells of whatever it is waited for, and every change of the record is news. */
static uint64_t look_ns(const struct keeper_facts *f)
{
	if (!f->has_engine || f->state != FACT_LIVE || f->has_other_name)
		return f->retry_ns > f->now_ns ? f->retry_ns : f->now_ns + LOOK_NS;
	if (f->are_notes_unconfirmed) /* the engine does not tell when the replicas have them */
		return f->now_ns + u64_min(LOOK_NS, CONFIRM_MIN_NS + (f->now_ns - f->notes_numbered_ns) / 2);
	enum keeper_step left = due_from(f, KEEPER_AWAIT_SET);
	if (left == KEEPER_AWAIT_RETRY)
		left = due_from(f, left + 1);
	if (left < KEEPER_REVIEW_LINKS || f->is_usage_pending)
		return f->now_ns + LOOK_NS;
	if (f->errand_retry_ns > f->now_ns)
		return f->errand_retry_ns;
	return f->is_settled ? UINT64_MAX : f->now_ns + LOOK_REST_NS;
}

struct keeper_decision keeper_plan(const struct keeper_facts *f, enum keeper_step first)
{
	assert(first <= KEEPER_REVIEW_PLACES);
	const uint64_t previous_ns = f->previous_until_ns > f->now_ns ? f->previous_until_ns : UINT64_MAX;
	return (struct keeper_decision){due_from(f, first),
					u64_min(look_ns(f), u64_min(previous_ns, f->parts_next_ns))};
}
