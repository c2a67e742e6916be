/*
 * nodes_witness.c: the one restore that no product can detect (docs/recovery.md).
 *
 * A restored replica set may name replicas that have since missed writes, together with *witnesses* that know this. A primary that reaches no witness
 * cannot tell that from an ordinary failure, and rightly removes them. A seed ends without a verdict at that moment, and only then: every restore is
 * injected, and removing a witness that could be reached is left to the data checker.
 */
#include "sim/nodes/nodes_private.h"

#define RECONNECT_NS                                                                                         \
	(4 * NS_PER_S) /* a connection attempt that began during a fault, and the pause after it */

/* Of the engine that has got furthest. */
static bool latest_status(const struct volume *v, struct mirror_status *out)
{
	struct mirror_status s;
	*out = (struct mirror_status){0};
	machines_for_each (m)
		if (engine_status(m, &v->id, &s) && s.copy_count && s.epoch > out->epoch)
			*out = s;
	return out->epoch != 0;
}

static bool is_latest(const struct volume *v, const struct uuid *pool_id)
{
	for (uint32_t i = 0; i < v->latest.count; i++)
		if (uuid_equal(&v->latest.pools[i], pool_id))
			return true;
	return false;
}

static bool has_latest_member(const struct volume *v, const struct mirror_status *s)
{
	for (const struct mirror_copy_status *c = s->copies; c < s->copies + s->copy_count; c++)
		if (c->role == VIEW_MEMBER && is_latest(v, &c->pool_id))
			return true;
	return false;
}

void witnesses_note(struct volume *v)
{
	struct mirror_status s;
	/* A change counts at once: the replicas keep it, and the engine may serve and die before the next look. */
	if (!latest_status(v, &s) || !s.has_served || s.was_fenced || s.epoch < v->latest.epoch)
		return;
	if (v->latest.is_forgotten && !has_latest_member(v, &s))
		return;
	v->latest.epoch = s.epoch;
	v->latest.count = 0;
	for (const struct mirror_copy_status *c = s.copies; c < s.copies + s.copy_count; c++)
		if (c->role == VIEW_MEMBER)
			v->latest.pools[v->latest.count++] = c->pool_id;
}

bool was_unreachable(const struct machine *primary, const struct machine *m)
{
	const struct fault *f = fault_of(m);
	bool is_faulty = f->kind && f->kind != FAULT_METASTORE_CUT && f->kind != FAULT_FULL_POOL &&
			 f->kind != FAULT_CUT;
	return is_faulty || f->awaits_pool || link_is_impaired(primary, m) ||
	       now_ns() < u64_max(f->reachable_since_ns, fault_of(primary)->links_since_ns) + RECONNECT_NS;
}

void witnesses_removed(struct volume *v, const struct machine *primary, const struct uuid *pool_id)
{
	struct mirror_status s;
	if (!v->latest.is_forgotten || !engine_status(primary, &v->id, &s) || has_latest_member(v, &s))
		return;
	const struct machine *m = machine_of_pool(pool_id);
	v->latest.is_witness_ignored |= m && is_latest(v, pool_id) && !was_unreachable(primary, m);
	v->latest.are_witnesses_removed = true;
}

void witnesses_check(void)
{
	volumes_for_each (v)
		if (!run.has_failed && v->latest.are_witnesses_removed && !v->latest.is_witness_ignored)
			w.is_done = run.report->is_undetectable = true;
}
