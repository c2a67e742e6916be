/* enter.c: waits for a volume's engine on behalf of a command, or says why it does not serve. */
#include "control/volume/replicated/replicated.h"

#include "control/context/node_impl.h"

#include <stdio.h>

static constexpr uint64_t SERVE_WAIT_NS = 15 * NS_PER_S;
static constexpr uint64_t PAUSE_NS =
	3 * NS_PER_S; /* for which a call waits for an engine that does not serve */
static constexpr uint64_t LOOK_NS = 2 * NS_PER_MS;
static constexpr uint64_t LEASE_WAIT_NS = 10 * NS_PER_S;
static constexpr uint64_t POLL_MAX_NS = 50 * NS_PER_MS;

int replicated_waits(struct node *n, const struct fact_volume *f, struct node_why *why)
{
	struct node_volume *out = mem_alloc(sizeof(*out));
	replicated_info_fill(n, f, out);
	const struct node_condition *c = &out->mirror.condition;
	/* The messages of these go on from the volume's name, and say that it is unavailable or starting. */
	static const char *const reasons[] = {"VolumeWaits", "ReplicaStalled", "HostsRefused",
					      "MasterKeyMissing"};
	bool says_so = false;
	for (size_t i = 0; out->mirror.has_condition && i < ARRAY_COUNT(reasons); i++)
		says_so |= strcmp(c->reason, reasons[i]) == 0;
	why_set(why, OXE_NOTREADY, "volume \"%s\" %s%.380s", f->name,
		says_so ? "" : "is unavailable: ", out->mirror.has_condition ? c->message : "it is starting");
	why->reason = out->mirror.has_condition ? c->reason : nullptr;
	if (out->mirror.has_condition && *c->hint)
		why_hint(why, "%s", c->hint);
	else
		why_hint(why, "see 'oxbow volume why %s'", f->name);
	free(out);
	return OXE_NOTREADY;
}

static bool serves(struct node *n, const struct uuid *id)
{
	struct mirror_status s;
	const struct replicated *v = replicated_find(n, id);
	replicated_start_hurry(n, id);
	if (!v || !v->mirror || facts_is_adopting(&n->meta->facts, id))
		return false;
	mirror_status(v->mirror, &s);
	if (!s.serves)
		mirror_wake(v->mirror); /* every caller waits for it */
	return s.serves;
}

int replicated_engine_enter(struct node *n, const struct uuid *id, const struct replicated **out,
			    struct node_why *why)
{
	struct uuid volume_id = *id;
	uint64_t deadline_ns = rt_now_ns(n->options.rt) + PAUSE_NS;
	const struct fact_volume *f;
	while ((f = facts_volume(&n->meta->facts, &volume_id)) && uuid_equal(&f->home_id, &n->id)) {
		if (serves(n, &volume_id)) {
			*out = replicated_find(n, &volume_id);
			replicated_hold(*out);
			return 0;
		}
		const struct replicated *v = replicated_find(n, &volume_id);
		if (v && v->is_replaced && !uuid_is_nil(&v->successor_id)) {
			struct fact_volume learned = *f;
			learned.home_id = v->successor_id;
			return replicated_elsewhere(n, &learned, why);
		}
		if (rt_now_ns(n->options.rt) >= node_meta_deadline_ns(n, deadline_ns))
			return replicated_waits(n, f, why);
		fiber_sleep(LOOK_NS);
	}
	return f ? replicated_elsewhere(n, f, why) : why_set(why, OXE_NOENT, "the volume was just deleted");
}

int replicated_serve_wait(struct node *n, const struct uuid *id, struct node_why *why)
{
	uint64_t deadline_ns = rt_now_ns(n->options.rt) + SERVE_WAIT_NS;
	/* The metastore may have stored the record, and been cut off before its watch brought that here. */
	if (!facts_volume(&n->meta->facts, id)) {
		why_set(why, OXE_NOTREADY,
			"the volume was stored in the metastore, but this node has not read it back");
		why_hint(why, "see 'oxbow ready' on this node, and 'oxbow volume list' on another");
		return OXE_NOTREADY;
	}
	for (;;) {
		/* Asked once for each decision: the engine runs on another thread, and pauses for every snapshot and change of replicas. */
		const bool is_served = serves(n, id);
		const struct fact_volume *f = facts_volume(&n->meta->facts, id);
		const struct replicated *v = replicated_find(n, id);
		const bool is_ours = f && uuid_equal(&f->home_id, &n->id);
		const bool gives_up = !is_ours || (v && v->has_condition && v->failures > 3) ||
				      rt_now_ns(n->options.rt) >= node_meta_deadline_ns(n, deadline_ns);
		/* Until the record says that it is created, its origin's snapshot cannot be deleted. */
		if (is_served && (gives_up || f->state != FACT_CREATING))
			return 0;
		if (!f)
			return why_set(why, OXE_NOENT, "the volume was just deleted");
		if (gives_up)
			return is_ours ? replicated_waits(n, f, why) : replicated_elsewhere(n, f, why);
		fiber_sleep(LOOK_NS);
	}
}

int replicated_lease_wait(struct node *n, const struct uuid *id, struct node_why *why)
{
	const uint64_t deadline_ns = rt_now_ns(n->options.rt) + LEASE_WAIT_NS;
	for (unsigned tries = 0;; tries++) {
		const struct fact_volume *f = facts_volume(&n->meta->facts, id);
		const struct replicated *v = replicated_find(n, id);
		if (!f || f->state != FACT_LIVE)
			return 0;
		if (!uuid_equal(&f->home_id, &n->id))
			return replicated_elsewhere(n, f, why);
		if (v && v->mirror && replicated_record_keep(v, f) && mirror_record_hurry(v->mirror))
			return 0;
		if (rt_now_ns(n->options.rt) >= node_meta_deadline_ns(n, deadline_ns) || node_is_stopping(n))
			return replicated_waits(n, f, why);
		fiber_sleep(rt_backoff_ns(n->options.rt, NS_PER_MS, POLL_MAX_NS, tries));
	}
}

int replicated_resync_check(struct node *n, const struct uuid *id, uint64_t patience_s, const char *verb,
			    struct node_why *why)
{
	const struct replicated *v = replicated_find(n, id);
	const uint64_t left_s = v && v->mirror ? mirror_resync_status(v->mirror).left_s : 0;
	if (!v || left_s <= patience_s)
		return 0;
	why_set(why, OXE_NOTREADY, "cannot %s \"%s\" until its resync ends, in about %llu min", verb, v->name,
		(unsigned long long)u64_div_up(left_s, 60));
	why_hint(why, "'oxbow job list' shows its progress");
	return OXE_NOTREADY;
}
