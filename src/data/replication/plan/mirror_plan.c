/* mirror_plan.c: see mirror_plan.h, whose table this is. */
#include "data/replication/plan/mirror_plan.h"

const char *mirror_todo_name(enum mirror_todo todo)
{
	static const char *const names[MIRROR_TODOS] = {"stop",	  "ask",  "claim", "salvage", "put out",
							"revert", "seal", "serve", "tidy",    "admit",
							"order",  "join", "wait"};
	return todo < MIRROR_TODOS ? names[todo] : "unknown";
}

const char *mirror_wait_name(enum mirror_wait wait)
{
	static const char *const names[MIRROR_WAITS] = {[MIRROR_RESTS] = "",
							[MIRROR_AWAITS_ANY_MEMBER] = "any-replica",
							[MIRROR_AWAITS_DATA] = "replica-data",
							[MIRROR_AWAITS_MAJORITY] = "majority",
							[MIRROR_AWAITS_LATER_WRITES] = "later-writes",
							[MIRROR_AWAITS_CONFIRMATION] = "confirmation",
							[MIRROR_AWAITS_MINIMUM] = "min-in-sync",
							[MIRROR_AWAITS_GRACE] = "grace",
							[MIRROR_AWAITS_SHUT_DOWN] = "shut-down",
							[MIRROR_AWAITS_LEASE] = "previous-primary",
							[MIRROR_AWAITS_RECORDING] = "recording",
							[MIRROR_AWAITS_REQUESTS] = "requests",
							[MIRROR_AWAITS_TURN] = "turn"};
	return names[wait];
}

const char *mirror_removal_name(enum mirror_removal removal)
{
	static const char *const names[] = {[REMOVAL_SALVAGE] = "salvage",
					    [REMOVAL_PLANNED] = "planned",
					    [REMOVAL_ERROR] = "error",
					    [REMOVAL_STALE] = "stale",
					    [REMOVAL_EARLIER_PRIMARY] = "earlier-primary",
					    [REMOVAL_REFUSED] = "refused",
					    [REMOVAL_TIMEOUT] = "timeout"};
	return names[removal];
}

/* ---- sets of copies, as bits ------------------------------------------------------------------------------------------- */

/* The bound is said twice so that a compiler sees it, too. */
static uint32_t copies_count(const struct mirror_facts *f)
{
	return f->view->replica_count < VIEW_REPLICAS_MAX ? f->view->replica_count : VIEW_REPLICAS_MAX;
}

static uint32_t copies_of(const struct mirror_facts *f, enum view_role role)
{
	uint32_t set = 0;
	for (uint32_t i = 0; i < copies_count(f); i++)
		set |= (uint32_t)(f->view->replicas[i].role == role) << i;
	return set;
}

static uint32_t plan_open(const struct mirror_facts *f)
{
	uint32_t set = 0;
	for (uint32_t i = 0; i < copies_count(f); i++)
		set |= (uint32_t)(f->copies[i].session == MIRROR_OPEN) << i;
	return set;
}

static uint32_t copies_stale(const struct mirror_facts *f)
{
	uint32_t set = 0;
	for (uint32_t i = 0; i < copies_count(f); i++)
		set |= (uint32_t)(f->copies[i].session == MIRROR_STALE) << i;
	return set | f->dropped;
}

/* V14: after the store of views went back in time, the members that have not said yet whether they know a later view. */
static uint32_t members_unheard(const struct mirror_facts *f)
{
	uint32_t set = 0;
	for (uint32_t i = 0; f->view->progress.restored_epoch && i < copies_count(f); i++) {
		const struct mirror_copy_facts *c = &f->copies[i];
		bool has_answered =
			c->session == MIRROR_STALE || (c->session == MIRROR_OPEN && !c->hides_view);
		set |= (uint32_t)!has_answered << i;
	}
	return set & copies_of(f, VIEW_MEMBER);
}

static uint32_t copies_announced(const struct mirror_facts *f)
{
	uint32_t set = 0;
	for (uint32_t i = 0; i < copies_count(f); i++)
		set |= (uint32_t)(f->copies[i].verdict.kind == VERDICT_STOPPING) << i;
	return set;
}

/* V12: who has been silent for long enough. */
static uint32_t copies_silent(const struct mirror_facts *f)
{
	uint32_t set = 0;
	for (uint32_t i = 0; i < copies_count(f); i++)
		set |= (uint32_t)(f->now_ns >= f->copies[i].verdict.until_ns) << i;
	return set & ~plan_open(f);
}

static uint32_t copies_failed(const struct mirror_facts *f)
{
	uint32_t set = 0;
	for (uint32_t i = 0; i < copies_count(f); i++)
		set |= (uint32_t)f->copies[i].failed << i;
	return set;
}

static uint32_t copies_that_may_lack(const struct mirror_facts *f)
{
	uint32_t set = 0;
	for (uint32_t i = 0; i < copies_count(f); i++)
		set |= (uint32_t)f->copies[i].may_lack << i;
	return set;
}

/* Do enough stay in sync without the replicas that are unreachable or about to stop? With only two replicas no majority is left, so that is worth
 * it only for a volume that is in use. */
static bool enough_stay(const struct mirror_facts *f, bool is_in_use)
{
	const uint32_t count = copies_count(f);
	const uint32_t staying = copies_size(copies_of(f, VIEW_MEMBER) & plan_open(f) & ~copies_announced(f) &
					     ~copies_failed(f) & ~copies_that_may_lack(f));
	const bool is_pair = count == 2 && staying == 1 && f->min_in_sync <= 1;
	return mirror_plan_are_enough(staying, count, f->min_in_sync) || (is_pair && is_in_use);
}

/* The replicas whose nodes are about to stop, if the volume does without them. */
static uint32_t copies_dispensable(const struct mirror_facts *f, bool is_in_use)
{
	return enough_stay(f, is_in_use) ? copies_announced(f) : 0;
}

/* V12: the dead replicas that get no grace. One that holds nobody up keeps it, because a restart within it costs no resync at all. So does one that
 * no majority can drop, until its death is confirmed: the store of views might hang, and the refusal might come from this node's own firewall. */
static uint32_t copies_dead(const struct mirror_facts *f)
{
	const bool write_waits = f->has_client && f->has_unfinished, start_waits = !f->serves && !f->is_idle;
	uint32_t set = 0, confirmed = 0;
	for (uint32_t i = 0; i < copies_count(f); i++) {
		const struct replica_verdict *v = &f->copies[i].verdict;
		set |= (uint32_t)(v->kind == VERDICT_DEAD && write_waits) << i;
		confirmed |= (uint32_t)(v->is_confirmed && (write_waits || start_waits)) << i;
	}
	return confirmed | (set && enough_stay(f, false) && mirror_plan_may_drop(f, set) ? set : 0);
}

static uint64_t grace_ends_ns(const struct mirror_facts *f, uint32_t silent)
{
	uint64_t until_ns = UINT64_MAX;
	for (uint32_t i = 0; i < copies_count(f); i++)
		if (silent >> i & 1)
			until_ns = u64_min(until_ns, f->copies[i].verdict.until_ns);
	return until_ns;
}

static uint32_t first_of(uint32_t set)
{
	return set & (~set + 1);
}

/* ---- steps ------------------------------------------------------------------------------------------------------------- */

static struct mirror_step step_of(enum mirror_todo todo, uint32_t copies)
{
	return (struct mirror_step){.todo = todo, .copies = copies, .until_ns = UINT64_MAX};
}

static struct mirror_step wait_for(enum mirror_wait wait, uint32_t awaited, uint64_t until_ns)
{
	return (struct mirror_step){
		.todo = MIRROR_WAIT, .wait = wait, .awaited = awaited, .until_ns = until_ns};
}

static bool must_wait_still(const struct mirror_facts *f)
{
	return f->view->must_wait && f->now_ns < f->wait_until_ns;
}

static struct mirror_step plan_join(const struct mirror_facts *f, uint32_t absent)
{
	uint64_t until_ns = UINT64_MAX;
	for (uint32_t i = 0; i < copies_count(f); i++) {
		const struct mirror_copy_facts *c = &f->copies[i];
		if (!(absent >> i & 1) || !c->may_join || c->session != MIRROR_OPEN)
			continue;
		if (f->now_ns >= c->join_not_before_ns)
			return step_of(MIRROR_JOIN, 1u << i);
		until_ns = u64_min(until_ns, c->join_not_before_ns);
	}
	return wait_for(until_ns == UINT64_MAX ? MIRROR_RESTS : MIRROR_AWAITS_TURN, 0, until_ns);
}

/* Everybody in the view answers. */
static struct mirror_step plan_whole(const struct mirror_facts *f)
{
	uint32_t ready = 0, let_go = 0;
	if (view_is_reverting(f->view))
		return step_of(f->is_recording ? MIRROR_ASK : MIRROR_REVERT, 0);
	if (!f->seals_done)
		return step_of(MIRROR_SEAL, 0);
	if (must_wait_still(f))
		return wait_for(MIRROR_AWAITS_LEASE, 0, f->wait_until_ns);
	if (!f->serves)
		return step_of(MIRROR_SERVE, 0);
	if (f->is_recording)
		return f->has_order && !f->has_unfinished ? step_of(MIRROR_ORDER, 0)
							  : wait_for(MIRROR_AWAITS_RECORDING, 0, UINT64_MAX);
	if (f->view->seal_count > f->defers_seal || f->view->must_wait || f->view->progress.restored_epoch ||
	    f->has_new_policy)
		return step_of(MIRROR_TIDY, 0);
	for (uint32_t i = 0; i < copies_count(f); i++)
		let_go |= (uint32_t)f->copies[i].must_let_go << i;
	if (let_go)
		return step_of(MIRROR_TIDY, let_go);
	if (f->has_unfinished)
		return wait_for(MIRROR_AWAITS_REQUESTS, 0, UINT64_MAX);
	for (uint32_t i = 0; i < copies_count(f); i++)
		ready |= (uint32_t)(f->view->replicas[i].role == VIEW_JOINING && f->copies[i].has_chain) << i;
	if (ready)
		return step_of(MIRROR_ADMIT, first_of(ready));
	if (f->has_order)
		return step_of(MIRROR_ORDER, 0);
	return plan_join(f, copies_of(f, VIEW_ABSENT) & ~copies_dispensable(f, true));
}

static uint32_t copies_empty(const struct mirror_facts *f)
{
	uint32_t set = 0;
	for (uint32_t i = 0; i < copies_count(f); i++)
		set |= (uint32_t)f->copies[i].is_empty << i;
	return set;
}

/* Members that answer have everything, or as much as anybody: all are here. */
static bool is_whole_without(const struct mirror_facts *f)
{
	uint32_t members = copies_of(f, VIEW_MEMBER), open = plan_open(f);
	uint32_t here = members & open & ~copies_empty(f);
	if (members_unheard(f) || f->unheard)
		return false;
	return (here & ~copies_that_may_lack(f)) || (here && !(members & ~open & ~copies_stale(f)));
}

int mirror_salvage_check(const struct mirror_facts *f)
{
	if (!f->salvage)
		return OXE_NOENT;
	if (is_whole_without(f))
		return OXE_EXISTS;
	const struct mirror_copy_facts *c = &f->copies[__builtin_ctz(f->salvage) % VIEW_REPLICAS_MAX];
	if (c->session != MIRROR_OPEN && c->session != MIRROR_STALE)
		return OXE_NOTREADY;
	return c->is_empty ? OXE_NOENT : c->is_partial ? OXE_BUSY : 0;
}

/* Who has just fallen silent, or has not been asked yet, may be back in a moment, and nothing be lost. */
static struct mirror_step plan_salvage(const struct mirror_facts *f)
{
	uint32_t away = (copies_of(f, VIEW_MEMBER) | f->salvage) & ~plan_open(f) & ~copies_silent(f);
	if (away && f->salvage && !is_whole_without(f))
		return wait_for(MIRROR_AWAITS_GRACE, away, grace_ends_ns(f, away));
	return f->is_recording && !is_whole_without(f) ? step_of(MIRROR_ASK, 0)
						       : step_of(MIRROR_SALVAGE, f->salvage);
}

/* When nodes are shut down one after another, removing each in turn would leave only the last one able to start the volume. While more than half
 * of the replicas are in sync, any majority of the nodes has one. Returns until when the silent members are kept; 0: they are not. */
static uint64_t dormant_until_ns(const struct mirror_facts *f, uint32_t silent)
{
	uint32_t staying = (uint32_t)__builtin_popcount(copies_of(f, VIEW_MEMBER) & ~silent);
	if (!f->is_idle || staying > copies_count(f) / 2 || copies_of(f, VIEW_JOINING))
		return 0;
	uint64_t until_ns = UINT64_MAX;
	for (uint32_t i = 0; i < copies_count(f); i++) {
		const struct mirror_copy_facts *c = &f->copies[i];
		if (c->may_join || ((silent >> i & 1) && !c->verdict.dormant_until_ns))
			return 0;
		if (silent >> i & 1)
			until_ns = u64_min(until_ns, c->verdict.dormant_until_ns);
	}
	return f->now_ns < until_ns ? until_ns : 0;
}

bool mirror_plan_may_drop(const struct mirror_facts *f, uint32_t leaving)
{
	const uint32_t staying = copies_of(f, VIEW_MEMBER) & plan_open(f) & ~leaving;
	return copies_are_majority(staying, f->voters) && copies_size(staying) >= f->min_in_sync;
}

/* One that has failed or is stale is not in sync, whatever the minimum, and has to leave before it can be repaired. */
uint32_t mirror_plan_needed(const struct mirror_facts *f, uint32_t leaving)
{
	const uint32_t members = copies_of(f, VIEW_MEMBER);
	if (f->min_in_sync <= 1 || copies_size(members & plan_open(f) & ~leaving) >= f->min_in_sync)
		return 0;
	return members & leaving & ~copies_failed(f) & ~copies_stale(f);
}

/* V23: is there a replica to rebuild, or about to be one? */
static bool has_replacement(const struct mirror_facts *f, uint32_t leaving)
{
	if (f->is_doubted) /* V12: it would reach a new replica no better than the healthy one that it gives up */
		return f->has_placement_order;
	bool any = f->has_placement_order || (copies_of(f, VIEW_JOINING) & ~leaving);
	for (uint32_t i = 0; i < copies_count(f); i++)
		any |= f->copies[i].is_replacement;
	return any;
}

static struct mirror_step plan_step(const struct mirror_facts *f)
{
	if (f->was_fenced)
		return step_of(MIRROR_STOP, 0);
	if (!f->view_is_known)
		return step_of(MIRROR_ASK, 0);
	if (!uuid_equal(&f->view->engine_id, &f->engine_id))
		return step_of(MIRROR_CLAIM, 0);
	if (f->has_salvage)
		return plan_salvage(f);

	uint32_t members = copies_of(f, VIEW_MEMBER), in_view = members | copies_of(f, VIEW_JOINING);
	uint32_t open = plan_open(f), silent = (copies_silent(f) | copies_dead(f)) & in_view,
		 failed = copies_failed(f) & in_view;
	uint32_t have_all = members & open & ~copies_that_may_lack(f);
	uint32_t stale = copies_stale(f) & in_view;
	/* After a restore, no replica helps until all have answered. */
	const bool is_unconfirmed = members_unheard(f) != 0;
	if (!(members & ~copies_empty(f))) /* V9 */
		return wait_for(MIRROR_AWAITS_DATA, members, UINT64_MAX);
	if (!(members & open))
		return wait_for(is_unconfirmed ? MIRROR_AWAITS_CONFIRMATION : MIRROR_AWAITS_ANY_MEMBER,
				members, UINT64_MAX);
	if (f->unheard)
		return wait_for(is_unconfirmed ? MIRROR_AWAITS_CONFIRMATION : MIRROR_AWAITS_MAJORITY,
				f->unheard, UINT64_MAX);
	if (!have_all && (members & ~open & ~stale))
		return wait_for(is_unconfirmed ? MIRROR_AWAITS_CONFIRMATION : MIRROR_AWAITS_LATER_WRITES,
				members & ~open & ~stale,
				f->now_ns < f->power_wait_until_ns ? f->power_wait_until_ns : UINT64_MAX);
	if (is_unconfirmed)
		return wait_for(MIRROR_AWAITS_CONFIRMATION, members_unheard(f), UINT64_MAX);
	for (uint32_t i = 0; i < copies_count(f); i++)
		if (f->now_ns < f->copies[i].first_answer_ns)
			return wait_for(MIRROR_AWAITS_GRACE, 1u << i, f->copies[i].first_answer_ns);
	if (!have_all) /* all are here, and nobody has more: each is as good as any */
		have_all = members & open;
	/* V12: a member goes only while another is left that has everything. One that has failed is better than none. */
	if (!(have_all & ~failed))
		failed &= ~members;
	uint64_t until_ns = silent && !(failed | stale) && !mirror_plan_needed(f, silent)
				    ? dormant_until_ns(f, silent)
				    : 0;
	if (until_ns) /* nothing tells the engine that a node has started again, so it looks */
		return (struct mirror_step){.todo = MIRROR_WAIT,
					    .wait = MIRROR_AWAITS_SHUT_DOWN,
					    .awaited = silent,
					    .until_ns = u64_min(until_ns, f->now_ns + f->look_ns),
					    .is_dormant = true};
	uint32_t leaving = silent | failed | stale;
	if (!has_replacement(f, leaving))
		leaving &= ~mirror_plan_needed(f, leaving);
	if (!leaving && !(in_view & ~open) && !view_is_reverting(f->view))
		leaving = copies_dispensable(f, f->was_used) & in_view;
	if (leaving && f->is_recording && !mirror_plan_may_drop(f, leaving))
		return step_of(MIRROR_ASK, 0);
	if (leaving)
		return step_of(MIRROR_PUT_OUT, leaving);
	if (in_view & ~open)
		return wait_for(silent ? MIRROR_AWAITS_MINIMUM : MIRROR_AWAITS_GRACE, in_view & ~open,
				grace_ends_ns(f, in_view & ~open & ~silent));
	struct mirror_step step = plan_whole(f);
	step.ends_on_request = (copies_dispensable(f, true) & in_view) && !f->was_used;
	return step;
}

struct mirror_step mirror_plan(const struct mirror_facts *f)
{
	struct mirror_step step = plan_step(f);
	assert(step.todo == MIRROR_WAIT || step.wait == MIRROR_RESTS);
	assert(!step.awaited || step.wait != MIRROR_RESTS);
	/* It waits only for replicas that are spared, and would serve without them if it were asked. */
	const uint32_t members = copies_of(f, VIEW_MEMBER), open = plan_open(f);
	bool are_spared = step.awaited != 0;
	for (uint32_t i = 0; i < copies_count(f); i++)
		are_spared &= !(step.awaited >> i & 1) || f->copies[i].verdict.is_spared;
	step.is_dormant |= are_spared && f->is_idle && !(open & ~members) &&
			   (members & open & ~copies_that_may_lack(f)) && !f->view->progress.restored_epoch &&
			   !f->unheard;
	return step;
}

enum mirror_removal mirror_plan_removal(const struct mirror_facts *f, uint32_t index)
{
	const struct mirror_copy_facts *c = &f->copies[index];
	if (c->failed)
		return REMOVAL_ERROR;
	if (c->session == MIRROR_STALE)
		return REMOVAL_STALE;
	if (c->verdict.is_planned)
		return REMOVAL_PLANNED;
	if (f->dropped >> index & 1)
		return REMOVAL_EARLIER_PRIMARY;
	return c->verdict.is_refused ? REMOVAL_REFUSED : REMOVAL_TIMEOUT;
}
