/* manager_forecast.c: see manager_forecast.h. */
#include "control/manager/manager_forecast.h"

#include "control/manager/manager_impl.h"

static struct forecast fail_over(const struct manager *m, struct manager_facts *f,
				 const struct forecast_faults *faults)
{
	/* A heartbeat outlives its node. */
	if (f->home_lives)
		f->home_silent_ns = u64_max(f->now_ns, faults->primary_since_ns +
							       node_heartbeat_ttl_s(m->node) * NS_PER_S);
	f->home_lives = false;
	if (m->options.probes && f->home_probe != PROBE_UNANSWERED)
		f->home_probe = PROBE_REFUSED; /* the usual outcome; only the leader knows */
	struct manager_step step = manager_plan(f);
	if (step.cause != CAUSE_HOME_SILENT)
		return (struct forecast){.next = NEXT_NOTHING};
	return (struct forecast){.next = NEXT_FAIL_OVER,
				 .target_id = f->copies[step.copy].node_id,
				 .wait_ns = step.todo == MANAGER_WAIT ? step.fail_over_at_ns - f->now_ns : 0};
}

static struct forecast rebuild(const struct picture *p, const struct fact_volume *v, struct manager_facts *f)
{
	struct forecast out = {.next = NEXT_NOTHING};
	struct placement_tally tally;
	const struct managed_copy *next = NULL; /* to be replaced */
	uint32_t staying = 0;
	for (const struct managed_copy *c = f->copies; c < f->copies + f->copy_count; c++) {
		staying += manager_copy_stays(f, c);
		if (!c->lives && !c->in_maintenance && manager_copy_stays(f, c) &&
		    (!next || c->since_ns < next->since_ns))
			next = c;
	}
	if (staying >= f->wanted) {
		if (!next || staying > f->wanted)
			return out;
		out.replaced_id = next->pool_id;
		out.wait_ns = u64_max(next->since_ns + f->replace_ns, f->now_ns) - f->now_ns;
		f->now_ns += out.wait_ns;
	}
	const struct placement_pool *pool = picture_place(p, v, f, NULL, &tally);
	out.next = pool ? NEXT_REBUILD : NEXT_NO_POOL;
	if (pool)
		out.target_id = pool->id;
	return out;
}

struct forecast manager_forecast(const struct manager *m, const struct uuid *volume_id,
				 const struct forecast_faults *faults)
{
	struct forecast out = {.next = NEXT_NOTHING};
	struct picture p;
	struct manager_facts f;
	const struct facts *facts = node_facts(m->node);
	const struct fact_volume *v = facts ? facts_volume(facts, volume_id) : NULL;
	if (!v || v->state != FACT_LIVE)
		return out;
	manager_picture_make(m, &p);
	picture_ask(&p, v, &f);
	for (struct managed_copy *c = f.copies; c < f.copies + f.copy_count; c++) {
		bool is_faulty = false;
		for (uint32_t i = 0; i < faults->pool_count; i++)
			is_faulty |= uuid_equal(&faults->pools[i], &c->pool_id);
		if (!is_faulty && c->role != COPY_NOT_YET)
			c->lives |= !faults->primary_is_unreachable; /* the primary reaches it */
		if (!is_faulty)
			continue;
		c->lives = false;
		if (c->role == COPY_MEMBER || c->role == COPY_JOINING) {
			c->role = COPY_ABSENT;
			c->since_ns = f.now_ns;
		}
	}
	if (faults->primary_is_unreachable)
		out = fail_over(m, &f, faults);
	else if (f.wanted)
		out = rebuild(&p, v, &f);
	picture_free(&p);
	return out;
}

static bool is_rebuild_due(const struct picture *p, const struct fact_volume *v)
{
	struct manager_facts f;
	picture_ask(p, v, &f);
	/* A new replica is out of the set until its primary has opened it, as is one that has returned. */
	for (const struct managed_copy *c = f.copies;
	     f.state == FACT_LIVE && f.home_lives && c < f.copies + f.copy_count; c++)
		if (c->role == COPY_ABSENT && c->lives && !c->in_maintenance && (c->is_placed || !f.wanted) &&
		    f.now_ns - c->since_ns < f.replace_ns)
			return true;
	const struct manager_step step = manager_plan(&f);
	if (step.todo == MANAGER_ADD)
		return v->placed_count < VIEW_REPLICAS_MAX &&
		       picture_place(p, v, &f, step.cause == CAUSE_LOCAL ? &v->home_id : NULL, NULL);
	/* The last two take a moment, and the plan may add a replica next. */
	return step.cause == CAUSE_FILLING || step.cause == CAUSE_QUEUED || step.cause == CAUSE_SURPLUS ||
	       step.cause == CAUSE_HOME_DRAINED;
}

const struct fact_volume *manager_rebuild_due(const struct manager *m)
{
	struct picture p;
	const struct fact_volume *v, *due = NULL;
	if (!node_facts(m->node) || !node_meta_is_usable(m->node))
		return NULL;
	manager_picture_make(m, &p);
	list_for_each (v, &p.facts->volumes, link)
		if (!due && is_rebuild_due(&p, v))
			due = v;
	picture_free(&p);
	return due;
}
