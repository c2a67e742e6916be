/* manager_what_if.c: see manager_what_if.h. */
#include "control/manager/manager_what_if.h"

#include "control/manager/manager_impl.h"
#include "control/record/key_record.h"

#include <stdio.h>

#define STEPS_MAX (4 * VIEW_REPLICAS_MAX) /* every replica is added and dropped, with steps to spare */
#define NO_KEY	  "no other node with an in-sync replica has its master key"

static bool uses_node(const struct manager_facts *f, const struct uuid *id)
{
	for (uint32_t i = 0; i < f->copy_count; i++)
		if (uuid_equal(&f->copies[i].node_id, id))
			return true;
	return uuid_equal(&f->home_id, id);
}

/* The facts once the event has happened and every wait has passed. The pools are already marked in the picture. */
static void event_apply(struct manager_facts *f, const struct uuid *id, enum what_if_event event)
{
	for (struct managed_copy *c = f->copies; c < f->copies + f->copy_count; c++) {
		/* A loss is judged as if no offline replica returned. A drain waits for them: the operator would
		 * otherwise have a node added whenever a peer reboots. */
		if (!c->lives && event == WHAT_IF_LOST)
			c->since_ns = f->now_ns - f->replace_ns;
		if (!uuid_equal(&c->node_id, id))
			continue;
		c->obstacles |= UNFIT_LEAVING;
		c->in_maintenance = false;
		c->must_go = true;
		if (event == WHAT_IF_LOST)
			c->role = COPY_ABSENT;
	}
	if (uuid_equal(&f->home_id, id)) {
		f->home_must_go = true;
		f->home_lives &= event == WHAT_IF_DRAINED;
	}
	f->home_silent_ns = f->fail_over_ns = f->cut_off_until_ns = 0;
	f->home_probe = PROBE_NONE;
	f->may_fill = true;
}

/* Carries out each step of the plan on `v` and `f`, as if it succeeded at once. Returns false if the plan gets stuck, with the reason. */
static bool plan_follow(struct picture *p, struct fact_volume *v, struct manager_facts *f,
			struct what_if *out)
{
	for (unsigned steps = 0; steps < STEPS_MAX; steps++) {
		f->home_may_take = manager_lacks_local(f) && picture_place(p, v, f, &f->home_id, NULL);
		struct manager_step step = manager_plan(f);
		if (step.todo == MANAGER_HOME) {
			out->primary_id = v->home_id = f->home_id = f->copies[step.copy].node_id;
			f->home_lives = true;
			f->home_must_go = false;
			f->home_starts = 0;
			picture_home(p, &f->home_id);
		} else if (step.todo == MANAGER_DROP) {
			f->copies[step.copy] = f->copies[--f->copy_count];
		} else if (step.cause == CAUSE_FILLING) {
			f->copies[step.copy].role = COPY_MEMBER;
		} else if (step.todo == MANAGER_ADD) {
			struct placement_tally tally;
			char why[320];
			const struct placement_pool *pool = picture_place(
				p, v, f, step.cause == CAUSE_LOCAL ? &f->home_id : NULL, &tally);
			if (!pool || f->copy_count == MANAGER_COPIES_MAX ||
			    out->pool_count == VIEW_REPLICAS_MAX) {
				placement_tally_text(&tally, &v->wish, why, sizeof(why));
				snprintf(out->reason, sizeof(out->reason),
					 "no pool can take a new replica: %s", why);
				out->lacks_pool = true;
				return false;
			}
			picture_promise(p, &pool->id, v->size_bytes);
			picture_incoming(p, &pool->id, v->used_bytes);
			f->copies[f->copy_count++] = (struct managed_copy){
				.pool_id = pool->id,
				.node_id = pool->node_id,
				.role = COPY_MEMBER,
				.is_placed = true,
				.lives = true,
				.obstacles = picture_obstacles(p, v, &pool->node_id) & UNFIT_NO_KEY};
			out->pools[out->pool_count++] = pool->id;
			out->moved_bytes += v->used_bytes;
		} else if (step.cause == CAUSE_HOST_LACKS_PATH) {
			snprintf(out->reason, sizeof(out->reason),
				 "an NVMe/TCP host has no path to another node with an in-sync replica");
			return false;
		} else if (step.cause == CAUSE_BY_HAND) {
			snprintf(out->reason, sizeof(out->reason), "its replicas are placed manually");
			return false;
		} else if (step.todo == MANAGER_WAIT) {
			snprintf(out->reason, sizeof(out->reason),
				 "no other reachable node has an in-sync replica");
			return false;
		} else {
			break;
		}
	}
	return true;
}

/* Also true of a volume that needs no key, if another reachable node has an in-sync replica. */
static bool is_key_elsewhere(const struct manager_facts *f, const struct uuid *id)
{
	for (const struct managed_copy *c = f->copies; c < f->copies + f->copy_count; c++)
		if (c->role == COPY_MEMBER && c->lives && !(c->obstacles & UNFIT_NO_KEY) &&
		    !uuid_equal(&c->node_id, id))
			return true;
	return false;
}

static void volume_predict(struct picture *p, const struct fact_volume *record, struct manager_facts *f,
			   const struct uuid *id, enum what_if_event event, struct what_if *out)
{
	struct fact_volume v = *record;
	bool has_other = false, loses_replica = false, is_measured = false;
	*out = (struct what_if){0};
	for (const struct managed_copy *c = f->copies; c < f->copies + f->copy_count; c++)
		is_measured |= c->role == COPY_MEMBER && uuid_equal(&c->node_id, &f->home_id);
	event_apply(f, id, event);
	for (const struct managed_copy *c = f->copies; c < f->copies + f->copy_count; c++) {
		out->sources_left += c->role == COPY_MEMBER && c->lives;
		has_other |= c->role == COPY_MEMBER;
		loses_replica |= uuid_equal(&c->node_id, id);
	}
	if (event == WHAT_IF_LOST && !out->sources_left) {
		out->loses_data = loses_replica && !has_other;
		out->outcome = OUTCOME_UNAVAILABLE;
		snprintf(out->reason, sizeof(out->reason), "no other reachable node has an in-sync replica");
		return;
	}
	if (event == WHAT_IF_LOST && out->sources_left < v.wish.min_in_sync) {
		out->outcome = OUTCOME_UNAVAILABLE;
		snprintf(out->reason, sizeof(out->reason),
			 "writes would wait until %u replicas are in sync again", v.wish.min_in_sync);
		return;
	}
	/* The manager would fail over all the same, to a node that cannot serve the volume. */
	if (event == WHAT_IF_LOST && uuid_equal(&f->home_id, id) && !is_key_elsewhere(f, id)) {
		out->outcome = OUTCOME_UNAVAILABLE;
		snprintf(out->reason, sizeof(out->reason), NO_KEY);
		return;
	}
	bool is_at_rest = plan_follow(p, &v, f, out);
	out->is_unmeasured = out->pool_count && !is_measured;
	if (event == WHAT_IF_LOST) {
		/* A replica that is being rebuilt already needs no new pool, but gives no redundancy yet. */
		const bool is_degraded = loses_replica && (out->pool_count || out->sources_left < f->wanted);
		out->outcome = !is_at_rest ? OUTCOME_DEGRADED : is_degraded ? OUTCOME_REBUILT : OUTCOME_MOVED;
		return;
	}
	out->outcome = uses_node(f, id) ? OUTCOME_STAYS : OUTCOME_MOVED;
	if (out->outcome == OUTCOME_MOVED)
		*out->reason = '\0';
	else if (is_at_rest && !uuid_equal(&f->home_id, id))
		snprintf(out->reason, sizeof(out->reason),
			 "this replica is needed until an offline one returns or is replaced");
	else if (is_at_rest && volume_key_is_set(&v.key) && !is_key_elsewhere(f, id))
		snprintf(out->reason, sizeof(out->reason), NO_KEY);
	else if (is_at_rest)
		snprintf(out->reason, sizeof(out->reason),
			 "no other node can take over until its other replicas are in sync");
}

void manager_what_if(const struct manager *m, const struct uuid *subject_id, enum what_if_event event,
		     void (*fn)(void *ctx, const struct fact_volume *v, const struct what_if *result),
		     void *ctx)
{
	const struct facts *facts = node_facts(m->node);
	struct picture_options options = m->options;
	const struct fact_volume *v;
	struct picture p;
	assert(facts);
	options.probes = NULL; /* asking for a probe's result would start one */
	picture_make(&p, &options, facts, node_id(m->node), rt_now_ns(node_rt(m->node)));
	for (struct placement_pool *pool = p.pools; pool < p.pools + p.pool_count; pool++) {
		if (!uuid_equal(&pool->node_id, subject_id))
			continue;
		pool->is_away |= event == WHAT_IF_LOST;
		pool->is_closed = true;
		pool->closure = CLOSED_DRAINING;
	}
	list_for_each (v, &facts->volumes, link) {
		struct manager_facts f;
		struct what_if result;
		picture_ask(&p, v, &f);
		if (v->state != FACT_LIVE || !uses_node(&f, subject_id))
			continue;
		volume_predict(&p, v, &f, subject_id, event, &result);
		fn(ctx, v, &result);
	}
	picture_free(&p);
}
