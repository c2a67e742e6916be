/* manager_plan.c: see manager_plan.h. */
#include "control/manager/manager_plan.h"

#include "base/liveness.h"

#define NONE		  UINT32_MAX
#define HOMES_LOST_MAX	  6u /* that make the wait longer */
#define PROMPT_FAIL_OVERS 3u /* in a row, before an unanswered probe is no longer enough */
#define PROBE_POLL_NS	  (200 * NS_PER_MS)

static struct manager_step step(enum manager_todo todo, enum manager_cause cause, uint32_t copy)
{
	return (struct manager_step){.todo = todo, .cause = cause, .copy = copy, .until_ns = UINT64_MAX};
}

static struct manager_step wait(enum manager_cause cause, uint32_t copy, uint64_t until_ns)
{
	return (struct manager_step){
		.todo = MANAGER_WAIT, .cause = cause, .copy = copy, .until_ns = until_ns};
}

static bool is_home(const struct manager_facts *f, const struct managed_copy *c)
{
	return uuid_equal(&c->node_id, &f->home_id);
}

static bool is_awaited_for_a_time(const struct managed_copy *c)
{
	return (c->role == COPY_ABSENT || c->role == COPY_NOT_YET || c->is_kept_offline) &&
	       (!c->in_maintenance || c->is_lost);
}

/* It was waited for long enough. */
static bool is_given_up(const struct manager_facts *f, const struct managed_copy *c)
{
	return is_awaited_for_a_time(c) && (c->is_lost || f->now_ns - c->since_ns >= f->replace_ns);
}

bool manager_copy_stays(const struct manager_facts *f, const struct managed_copy *c)
{
	return c->is_placed && !c->must_go && !is_given_up(f, c);
}

/* ---- homes -------------------------------------------------------------------------------------------------------------- */

static bool is_better_home(const struct managed_copy *a, const struct managed_copy *b)
{
	if (a->obstacles != b->obstacles)
		return a->obstacles < b->obstacles;
	if (a->must_go != b->must_go)
		return b->must_go;
	if (a->homes != b->homes)
		return a->homes < b->homes;
	return memcmp(&a->node_id, &b->node_id, sizeof(a->node_id)) < 0;
}

/* The copy on the node that is the best home but the present one. */
static uint32_t home_find(const struct manager_facts *f, enum primary_move move)
{
	uint32_t best = NONE;
	for (uint32_t i = 0; i < f->copy_count; i++) {
		const struct managed_copy *c = &f->copies[i];
		if (c->role != COPY_MEMBER || !c->lives || is_home(f, c) ||
		    primary_refusals(move, c->obstacles))
			continue;
		if (best == NONE || is_better_home(c, &f->copies[best]))
			best = i;
	}
	return best;
}

const struct managed_copy *manager_member_on(const struct manager_facts *f, const struct uuid *node_id)
{
	for (const struct managed_copy *c = f->copies; c < f->copies + f->copy_count; c++) {
		if (c->role == COPY_MEMBER && c->lives && !is_home(f, c) && uuid_equal(&c->node_id, node_id))
			return c;
	}
	return NULL;
}

/* The replica whose node takes over from a primary in a crash loop. NONE: there is no such loop, or no better node. */
static uint32_t crash_loop_successor(const struct manager_facts *f)
{
	uint32_t doublings = f->crash_loops >= PROMPT_FAIL_OVERS ? f->crash_loops - PROMPT_FAIL_OVERS + 1 : 0;
	if (!f->home_starts || f->home_starts >> doublings < f->starts_max)
		return NONE;
	return home_find(f, MOVE_ESCAPE);
}

static struct manager_step step_silent(const struct manager_facts *f)
{
	uint32_t copy = home_find(f, MOVE_FAIL_OVER);
	uint64_t until_ns = f->home_silent_ns + (f->fail_over_ns << u64_min(f->homes_lost, HOMES_LOST_MAX));
	if (copy == NONE)
		return wait(CAUSE_HOME_ALONE, 0, UINT64_MAX);
	if (f->home_probe == PROBE_UNANSWERED || f->home_probe == PROBE_REFUSED) {
		uint64_t early_ns = u64_max(f->home_silent_ns, f->probes_count_from_ns);
		if (f->home_probe == PROBE_UNANSWERED && f->homes_lost >= PROMPT_FAIL_OVERS)
			early_ns += NODE_BACK_OFF_NS;
		until_ns = u64_min(until_ns, early_ns);
	}
	if (f->now_ns >= until_ns) {
		struct manager_step due = step(MANAGER_HOME, CAUSE_HOME_SILENT, copy);
		due.fail_over_at_ns = until_ns;
		return due;
	}
	struct manager_step waiting = wait(CAUSE_HOME_SILENT, copy, until_ns);
	waiting.fail_over_at_ns = until_ns;
	if (f->home_probe != PROBE_NONE)
		waiting.until_ns = u64_min(until_ns, f->now_ns + PROBE_POLL_NS);
	return waiting;
}

/* ---- copies ------------------------------------------------------------------------------------------------------------- */

static uint32_t must_go_find(const struct manager_facts *f)
{
	for (uint32_t i = 0; i < f->copy_count; i++) {
		if (f->copies[i].must_go)
			return i;
	}
	return NONE;
}

static uint32_t coming_find(const struct manager_facts *f)
{
	for (uint32_t i = 0; i < f->copy_count; i++) {
		const struct managed_copy *c = &f->copies[i];
		bool is_coming = c->role == COPY_JOINING || (c->role == COPY_NOT_YET && !is_given_up(f, c));
		if (c->is_placed && c->lives && is_coming)
			return i;
	}
	return NONE;
}

static bool has_source(const struct manager_facts *f)
{
	for (uint32_t i = 0; i < f->copy_count; i++) {
		if (f->copies[i].role == COPY_MEMBER && f->copies[i].lives)
			return true;
	}
	return false;
}

/* When the next absent copy is given up. */
static uint64_t next_ns(const struct manager_facts *f)
{
	uint64_t next = UINT64_MAX;
	for (uint32_t i = 0; i < f->copy_count; i++) {
		const struct managed_copy *c = &f->copies[i];
		if (c->is_placed && is_awaited_for_a_time(c) && !is_given_up(f, c))
			next = u64_min(next, c->since_ns + f->replace_ns);
	}
	return next;
}

static struct manager_step step_add(const struct manager_facts *f, enum manager_cause cause, uint32_t copy)
{
	if (!has_source(f))
		return wait(CAUSE_NO_SOURCE, copy, UINT64_MAX);
	if (!f->may_fill)
		return wait(CAUSE_QUEUED, copy, UINT64_MAX);
	/* If it cannot be placed now, it may be once an offline replica is given up. */
	struct manager_step add = step(MANAGER_ADD, cause, copy);
	add.until_ns = next_ns(f);
	return add;
}

static struct manager_step step_more(const struct manager_facts *f)
{
	for (uint32_t i = 0; i < f->copy_count; i++) {
		if (f->copies[i].is_placed && !manager_copy_stays(f, &f->copies[i]))
			return step_add(f, CAUSE_MOVED, i);
	}
	return step_add(f, CAUSE_MISSING, NONE);
}

bool manager_copy_is_local(const struct manager_facts *f, const struct managed_copy *c)
{
	return f->locality != LOCALITY_NONE && is_home(f, c) && manager_copy_stays(f, c);
}

bool manager_lacks_local(const struct manager_facts *f)
{
	for (uint32_t i = 0; i < f->copy_count; i++) {
		if (manager_copy_is_local(f, &f->copies[i]))
			return false;
	}
	return f->locality != LOCALITY_NONE;
}

/* The larger the less is lost with it. One that is wanted on the home counts before it is a member: it would be made again at once. */
static unsigned uselessness(const struct manager_facts *f, const struct managed_copy *c)
{
	return !manager_copy_stays(f, c) * 16u + !manager_copy_is_local(f, c) * 8u +
	       (c->role != COPY_MEMBER) * 4u + !c->lives * 2u + c->shares_domain;
}

static bool is_less_useful(const struct manager_facts *f, const struct managed_copy *a,
			   const struct managed_copy *b)
{
	unsigned useless_a = uselessness(f, a), useless_b = uselessness(f, b);
	if (useless_a != useless_b)
		return useless_a > useless_b;
	if (a->zone_mates != b->zone_mates)
		return a->zone_mates > b->zone_mates;
	if (is_home(f, a) != is_home(f, b)) /* the primary reads its own replica without the network */
		return is_home(f, b);
	if (a->room_bytes != b->room_bytes)
		return a->room_bytes < b->room_bytes;
	return memcmp(&a->pool_id, &b->pool_id, sizeof(a->pool_id)) < 0;
}

/* NONE: every one of them is needed. */
static uint32_t surplus_find(const struct manager_facts *f)
{
	uint32_t worst = NONE, members = 0, placed = 0;
	for (uint32_t i = 0; i < f->copy_count; i++) {
		const struct managed_copy *c = &f->copies[i];
		if (!c->is_placed)
			continue;
		placed++;
		members += c->role == COPY_MEMBER && c->lives;
		if (worst == NONE || is_less_useful(f, c, &f->copies[worst]))
			worst = i;
	}
	if (placed <= f->wanted)
		return NONE;
	if (placed == VIEW_REPLICAS_MAX && is_given_up(f, &f->copies[worst]))
		return worst; /* or there is no place for the one that replaces it */
	members -= f->copies[worst].role == COPY_MEMBER && f->copies[worst].lives;
	return members >= f->wanted ? worst : NONE;
}

static struct manager_step step_copies(const struct manager_facts *f)
{
	uint32_t copy = coming_find(f), staying = 0;
	if (copy != NONE)
		return wait(CAUSE_FILLING, copy, next_ns(f));
	bool lacks_local = manager_lacks_local(f);
	if (lacks_local && f->home_may_take)
		return step_add(f, CAUSE_LOCAL, NONE);
	copy = surplus_find(f);
	if (copy != NONE)
		return step(MANAGER_DROP, CAUSE_SURPLUS, copy);
	for (uint32_t i = 0; i < f->copy_count; i++)
		staying += manager_copy_stays(f, &f->copies[i]);
	if (staying < f->wanted)
		return step_more(f);
	struct manager_step rest =
		step(MANAGER_REST,
		     lacks_local && f->locality == LOCALITY_STRICT ? CAUSE_NOT_LOCAL : CAUSE_NONE, NONE);
	rest.until_ns = next_ns(f);
	rest.wants_room = lacks_local;
	return rest;
}

/* ---- the whole ------------------------------------------------------------------------------------------------------------ */

struct manager_step manager_plan(const struct manager_facts *f)
{
	if (f->state != FACT_LIVE)
		return step(MANAGER_REST, CAUSE_NONE, NONE);
	if (!f->home_lives)
		return step_silent(f);
	uint32_t copy =
		f->home_is_dead && f->homes_lost < PROMPT_FAIL_OVERS ? home_find(f, MOVE_ESCAPE) : NONE;
	if (copy != NONE)
		return step(MANAGER_HOME, CAUSE_HOME_DEAD, copy);
	copy = crash_loop_successor(f);
	if (copy != NONE)
		return step(MANAGER_HOME, CAUSE_HOME_RESTARTING, copy);
	copy = f->home_must_go ? home_find(f, f->home_may_stay ? MOVE_OPTIONAL : MOVE_PLANNED) : NONE;
	/* A drain is to stop no host's I/O. Replicas move meanwhile, perhaps to a node that the host reaches. */
	if (copy != NONE && f->home_has_hosts && f->copies[copy].obstacles & UNFIT_NO_PATH) {
		struct manager_step next = f->wanted ? step_copies(f) : step(MANAGER_REST, CAUSE_NONE, NONE);
		if (next.todo == MANAGER_REST) {
			next.cause = CAUSE_HOST_LACKS_PATH;
			next.copy = copy;
		}
		return next;
	}
	if (copy != NONE && f->now_ns < f->cut_off_until_ns &&
	    uuid_equal(&f->copies[copy].node_id, &f->cut_off_id))
		return wait(CAUSE_NONE, copy, f->cut_off_until_ns);
	if (copy != NONE)
		return step(MANAGER_HOME, CAUSE_HOME_DRAINED, copy);
	if (f->wanted)
		return step_copies(f);
	copy = must_go_find(f);
	return step(MANAGER_REST, copy == NONE ? CAUSE_NONE : CAUSE_BY_HAND, copy);
}
