/* move.c: gives a volume another primary because a person asks, and pins it there. */
#include "control/volume/replicated/replicated.h"

#include "base/liveness.h"
#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/peer/peer.h"
#include "control/peer/primary_fitness.h"
#include "control/peer/reach.h"
#include "control/pool/successor.h"
#include "control/record/node_bounds.h"

static constexpr uint64_t SIGN_WAIT_NS = 3 * NS_PER_S;
static constexpr uint64_t DEATH_WAIT_NS = 5 * NS_PER_S; /* longer than a heartbeat lasts */

struct move {
	struct fact_deed deed;
	struct uuid pinned_id;
};

static int edit_pin(struct fact_volume *f, const void *node_id, struct node_why *)
{
	f->pinned_home_id = *(const struct uuid *)node_id;
	return 0;
}

static int edit_primary(struct fact_volume *f, const void *arg, struct node_why *why)
{
	const struct move *move = arg;
	const struct fact_deed *deed = &move->deed;
	f->pinned_home_id = move->pinned_id;
	if (uuid_equal(&f->home_id, &deed->id))
		return 0;
	if (f->state != FACT_LIVE)
		return why_set(why, OXE_BUSY, "volume \"%s\" is still %s", f->name,
			       fact_state_name(f->state));
	fact_deed_add(f, deed);
	fact_home_set(f, &deed->id);
	return 0;
}

/* Refuses a node from which the volume would move on, after a pause for nothing. Suspends while that may be over in a moment. */
static int primary_check(struct node *n, const struct uuid *volume_id, const struct uuid *id,
			 const char *name, struct node_why *why)
{
	const uint32_t lasting = UNFIT_NO_KEY | UNFIT_LEAVING | UNFIT_AT_LIMIT;
	const uint64_t began_ns = rt_now_ns(n->options.rt);
	const struct fact_volume *f;
	uint32_t refusals = 0;
	/* A node that has just died still has its heartbeat. If it does not answer, that is given time to end. */
	f = facts_volume(&n->meta->facts, volume_id);
	const bool is_in_doubt =
		f && !uuid_equal(id, &n->id) && node_is_alive(n, id) &&
		!(node_obstacles(n, f, &f->home_id) & (UNFIT_OFFLINE | UNFIT_DEAD | UNFIT_CUT_OFF));
	const int probe_err = is_in_doubt ? node_probe(n, id, REACH_TIMEOUT_NS, false) : 0;
	if (probe_err)
		reach_ask(n, id);
	while ((f = facts_volume(&n->meta->facts, volume_id))) {
		const bool is_rescue = node_obstacles(n, f, &f->home_id) & (UNFIT_OFFLINE | UNFIT_CUT_OFF);
		refusals = primary_refusals(is_rescue ? MOVE_RESCUE : MOVE_ASKED, node_obstacles(n, f, id));
		/* A daemon that has started again before it served is about to prove steady, or to be in a crash loop. */
		const struct fact_sign *sign = facts_sign(&n->meta->facts, id);
		const bool may_loop = !is_rescue && !refusals && sign && sign->is_there && sign->starts > 1;
		refusals |= may_loop ? UNFIT_CRASH_LOOP : 0;
		const uint64_t wait_ns = SIGN_WAIT_NS + (may_loop ? NODE_STEADY_NS : 0);
		const bool may_be_dead =
			probe_err && !refusals && rt_now_ns(n->options.rt) < began_ns + DEATH_WAIT_NS;
		if (!may_be_dead &&
		    (!(refusals & ~lasting) || rt_now_ns(n->options.rt) >= began_ns + wait_ns))
			break;
		waitq_wait_until(&n->meta->facts_changed, rt_now_ns(n->options.rt) + REACH_HURRY_NS);
	}
	if (!f || !refusals)
		return 0;
	if (refusals & UNFIT_NO_KEY) {
		why_set(why, OXE_NOKEY, "node %s lacks the master key of volume \"%s\"", name, f->name);
		why_hint(why, "'oxbow key list' shows which nodes have it");
		return OXE_NOKEY;
	}
	if (refusals & (UNFIT_OFFLINE | UNFIT_DEAD | UNFIT_STOPPING)) {
		why_set(why, OXE_BUSY, "node %s is offline", name);
		why_hint(why, "'oxbow node list' shows which nodes are online");
	} else if (refusals & UNFIT_CRASH_LOOP) {
		why_set(why, OXE_BUSY, "the daemon of node %s keeps restarting", name);
		why_hint(why, "try again when it has run for %u s; 'journalctl -u oxbowd' there shows why",
			 (unsigned)(NODE_STEADY_NS / NS_PER_S));
	} else if (refusals & UNFIT_CUT_OFF) {
		why_set(why, OXE_BUSY, "node %s is cut off from the storage network", name);
		why_hint(why, "check its link, firewall and MTU; 'oxbow node list' shows its address");
	} else if (refusals & UNFIT_NO_REPLICAS) {
		why_set(why, OXE_BUSY, "node %s cannot reach enough in-sync replicas of volume \"%s\"", name,
			f->name);
		why_hint(why, "check its links to their nodes; 'oxbow replica list %s' shows them", f->name);
	} else if (refusals & UNFIT_LEAVING) {
		why_set(why, OXE_BUSY, "node %s is %s", name,
			facts_node(&n->meta->facts, id)->duty == DUTY_DRAINING ? "being drained"
									       : "in maintenance");
		why_hint(why, "choose another node, or run 'oxbow node uncordon %s'", name);
	} else {
		return bounds_primary_check(&n->meta->facts, id, why);
	}
	return OXE_BUSY;
}

int node_volume_move(struct node *n, const char *ref, const char *node_ref, bool pins,
		     struct node_volume *out, struct node_why *why)
{
	struct uuid home;
	const struct fact_volume *f = replicated_by_ref(n, ref);
	if (!f)
		return replicated_missing(n, ref, why);
	struct uuid id = f->id;
	int err = node_resolve(n, node_ref, &home, why);
	const struct fact_deed deed = {.wall_ns = rt_wall_ns(n->options.rt),
				       .kind = DEED_HOME_ASKED,
				       .id = home,
				       .from_id = f->home_id};
	bool is_another = !err && !uuid_equal(&home, &f->home_id);
	if (is_another) {
		successor_prepare(n, id, home);
		err = primary_check(n, &id, &home, node_ref, why);
	}
	f = facts_volume(&n->meta->facts, &id); /* the check may have waited */
	if (!f)
		return replicated_missing(n, ref, why);
	/* A move away from a node that is down is a fail-over, which this limit must not hold up. */
	if (!err && is_another && node_is_alive(n, &f->home_id))
		err = bounds_move_check(&n->meta->facts, f, &home, why);
	struct move move = {.deed = deed};
	if (pins && !err)
		move.pinned_id = home;
	if (!err && (is_another || !uuid_equal(&f->pinned_home_id, &move.pinned_id)))
		err = replicated_record_edit(n, &id, edit_primary, &move, why);
	if (!err)
		LOG_INFO("volume.moved", "the volume's primary was moved", F_UUID("volume", &id),
			 F_UUID("node", &home));
	return err ? err : replicated_get(n, &id, out, why);
}

int node_volume_unpin(struct node *n, const char *ref, struct node_volume *out, struct node_why *why)
{
	node_facts_catch_up(n); /* another node may just have pinned it */
	const struct fact_volume *f = replicated_by_ref(n, ref);
	if (!f)
		return replicated_missing(n, ref, why);
	const struct uuid id = f->id;
	if (uuid_is_nil(&f->pinned_home_id))
		return replicated_get(n, &id, out, why);
	int err = replicated_record_edit(n, &id, edit_pin, &(struct uuid){0}, why);
	if (!err)
		LOG_INFO("volume.changed", "the volume's primary is no longer pinned", F_UUID("volume", &id));
	return err ? err : replicated_get(n, &id, out, why);
}
