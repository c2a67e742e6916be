/*
 * cluster_progress.c: half-dead nodes, and the Progress invariant.
 *
 * An ailment leaves a node reachable and nearly useless for a fixed time, whatever else is healed meanwhile. The checker runs in every seed: while
 * one in-sync replica has worked without a break, and the store of views too, no request may take longer than PROGRESS_NS.
 * The majority rule and a minimum change how many replicas that takes, and whether it takes the store (cluster_quorum.c).
 * And whatever the faults, none may wait that long while the engine's status names no cause.
 */
#include "base/liveness.h"
#include "sim/cluster/cluster_private.h"

#define SLOW_REQUEST_NS	   (3 * NS_PER_S) /* the longest that a slow disk takes */
#define REJOIN_AT_LEAST_NS (8 * NS_PER_S) /* after a second stall, by the fastest clock */
#define SLOW_CALL_NS	   (20 * NS_PER_MS)
/* A longer trim takes time in proportion. A narrow one goes in pieces of 16 KiB. */
#define TIMED_BYTES_MAX (narrow_active ? 4 * MiB : 64 * MiB)

/* ---- ailments ---- */

uint64_t ailment_begin(struct run *r, struct cluster_volume *v)
{
	static const char *const texts[AILMENTS] = {
		[AILMENT_SMALL_MESSAGES] = "only small messages reach a node",
		[AILMENT_LOSS] = "a third of the packets to a node are lost",
		[AILMENT_CRASH_LOOP] = "a process dies of every write",
		[AILMENT_HUNG_DISK] = "a disk hangs",
		[AILMENT_SLOW_DISK] = "a disk takes seconds for each request"};
	struct cluster_node *n = &r->cluster.nodes[chance(r, CLUSTER_NODES)];
	for (uint32_t tries = 0; tries < 4 && !is_member(v, n); tries++)
		n = &r->cluster.nodes[chance(r, CLUSTER_NODES)];
	if (n->ailment)
		return 0;
	uint64_t ns = 4 * NS_PER_S + chance(r, 36 * NS_PER_S);
	n->ailment = (enum ailment)(1 + chance(r, AILMENTS - 1));
	n->ailing_until_ns = now_ns(r) + ns;
	r->has_ailed = true;
	for (uint32_t i = 0; i < r->engine_count; i++)
		r->engines[i]->progress[n->index].stalls = 0;
	LOG_INFO("world.ailment", texts[n->ailment], F_STR("node", n->name), F_U64("ms", ns / NS_PER_MS));
	return ns;
}

bool any_ails(const struct run *r)
{
	bool any = false;
	for (uint32_t i = 0; i < CLUSTER_NODES; i++)
		any |= r->cluster.nodes[i].ailment != AILMENT_NONE;
	return any;
}

static void crash(void *arg)
{
	struct cluster_node *n = arg;
	struct run *r = the_run;
	if (r->is_done || n->ailment != AILMENT_CRASH_LOOP || !n->is_up)
		return;
	node_down(r, n, false);
	n->restart_ns = now_ns(r) + 1 + chance(r, 500 * NS_PER_MS);
}

void ailment_write(struct cluster_engine *e, uint32_t node)
{
	struct cluster_node *n = &the_run->cluster.nodes[node];
	if (n->ailment == AILMENT_CRASH_LOOP && n != e->node)
		sim_at(the_run->cluster.sim, now_ns(the_run), crash, n);
}

static void ailment_keep_up(struct run *r, struct cluster_node *n)
{
	struct sim_disk_faults *f = sim_disk_faults(disk_of_node(n));
	bool is_of_disk = n->ailment == AILMENT_HUNG_DISK || n->ailment == AILMENT_SLOW_DISK;
	if (now_ns(r) >= n->ailing_until_ns) {
		LOG_INFO("world.cured", "a node works again", F_STR("node", n->name));
		n->ailment = AILMENT_NONE;
	}
	if (is_of_disk) {
		f->stall_one_in = n->ailment != AILMENT_NONE;
		f->stall_ns = n->ailment == AILMENT_HUNG_DISK
				      ? n->ailing_until_ns - now_ns(r)
				      : SLOW_REQUEST_NS / (1 + n->ailing_until_ns % 8);
	}
	sim_net_degrade(n->machine, n->ailment == AILMENT_SMALL_MESSAGES ? SMALL_MESSAGE_BYTES : 0,
			n->ailment == AILMENT_LOSS ? LOSS_PERCENT : 0);
}

/* ---- the checker ---- */

static bool works_for(const struct run *r, const struct cluster_engine *e, const struct cluster_node *n)
{
	const struct cluster *cl = &r->cluster;
	bool is_reachable = !cl->cut[n->index][e->node->index] && !cl->cut[e->node->index][n->index] &&
			    !cl->faults.call_lost_one_in && e->node->ailment != AILMENT_SMALL_MESSAGES &&
			    e->node->ailment != AILMENT_LOSS;
	return is_member(e->volume, n) && e->volume->has_all[n->index] && n->pool && !n->ailment &&
	       !sim_node_is_paused(n->machine) && (n == e->node || is_reachable);
}

/* Waits that safety requires, and disks that fail. */
static bool is_exempt(const struct run *r, const struct cluster_engine *e, const struct mirror_status *s)
{
	bool awaits_resync = s->unsettled_count > 0;
	for (uint32_t i = 0; i < s->copy_count; i++)
		awaits_resync |= view_role_is_in(s->copies[i].role) && s->copies[i].may_lack;
	const bool disks_work =
		r->fills || ((r->climate == FAIR || r->climate == LOST_SECTORS) && !r->was_short_of_space);
	return awaits_resync || !is_owner(e) || sim_node_is_paused(e->node->machine) || !disks_work ||
	       r->report->rollbacks;
}

/* Returns since when enough replicas have worked for the engine; now or later if they do not. */
static uint64_t good_since_ns(struct run *r, struct cluster_engine *e, const struct mirror_status *s)
{
	uint64_t earliest_ns = UINT64_MAX;
	const uint32_t needed = quorum_needed(r, e, s);
	bool exempt = is_exempt(r, e, s);
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		const struct cluster_node *n = &r->cluster.nodes[i];
		const struct sim_disk_faults *f = sim_disk_faults(disk_of_node(n));
		struct replica_progress *p = &e->progress[i];
		if (f->stall_one_in || f->latency_max_ns > NS_PER_MS)
			p->good_since_ns = now_ns(r) + SLOW_REQUEST_NS; /* what it has begun stays slow */
		if (exempt || !works_for(r, e, n) || n->refuses_one_in || p->incarnation != n->incarnation)
			p->good_since_ns = u64_max(p->good_since_ns, now_ns(r));
		p->incarnation = n->incarnation;
	}
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		uint32_t working = 0;
		for (uint32_t j = 0; j < CLUSTER_NODES; j++)
			working += e->progress[j].good_since_ns <= e->progress[i].good_since_ns;
		if (working >= needed)
			earliest_ns = u64_min(earliest_ns, e->progress[i].good_since_ns);
	}
	if (earliest_ns >= now_ns(r))
		e->excused_ns = now_ns(r);
	return u64_max(earliest_ns, e->excused_ns);
}

/* A replica that has stalled twice in one ailment is left alone for a while. */
static void rejoin_check(struct run *r, struct cluster_engine *e, const struct mirror_copy_status *c)
{
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		struct replica_progress *p = &e->progress[i];
		bool is_in = view_role_is_in(c->role);
		if (!uuid_equal(&c->pool_id, &r->cluster.nodes[i].pool_id) || is_in == p->is_in)
			continue;
		p->is_in = is_in;
		if (!is_in && (c->trouble == MIRROR_TROUBLE_HUNG || c->trouble == MIRROR_TROUBLE_SLOW)) {
			p->stalls++;
			p->left_ns = now_ns(r);
		} else if (is_in && p->stalls > 1 && r->cluster.nodes[i].ailment && !r->moves_copies &&
			   !r->loses_machines && now_ns(r) < p->left_ns + REJOIN_AT_LEAST_NS) {
			cluster_fail(&r->cluster,
				     "engine %llu does not back off from node %u, which keeps stalling",
				     (unsigned long long)e->number, i);
		}
	}
}

static bool names_a_cause(const struct mirror_status *s)
{
	bool any =
		s->awaited || s->metastore_wait_ns || s->unsettled_count || s->was_fenced || s->lacks_minimum;
	for (const struct mirror_copy_status *c = s->copies; c < s->copies + s->copy_count; c++)
		any |= view_role_is_in(c->role) && (c->session != MIRROR_OPEN || c->may_lack || c->last_err ||
						    c->full_ns || c->call_age_ns >= SLOW_CALL_NS);
	return any;
}

static void engine_check(struct run *r, struct cluster_engine *e)
{
	struct mirror_status s;
	struct doing *d;
	mirror_status(e->mirror, &s);
	uint64_t since_ns = good_since_ns(r, e, &s);
	for (uint32_t i = 0; i < s.copy_count; i++)
		rejoin_check(r, e, &s.copies[i]);
	if (names_a_cause(&s) || sim_node_is_paused(e->node->machine))
		e->cause_ns = now_ns(r);
	list_for_each (d, &r->doing, link) {
		if (d->engine == e && d->needs_store && e->volume->options.policy.has_majority_rule &&
		    (views_are_away(r, e->node) || r->cluster.faults.views_absent_one_in))
			d->begin_ns = now_ns(r);
		if (d->engine != e || d->len_bytes > TIMED_BYTES_MAX ||
		    now_ns(r) <= u64_max(d->begin_ns, u64_min(since_ns, e->cause_ns)) + PROGRESS_NS)
			continue;
		cluster_fail(&r->cluster,
			     "Progress: a request to engine %llu on node %u has waited for 10 s while %s "
			     "(next step: %s)",
			     (unsigned long long)e->number, e->node->index,
			     since_ns < e->cause_ns ? "an in-sync replica works"
						    : "its status names no cause",
			     mirror_todo_name(s.doing));
	}
}

void progress_look(struct run *r)
{
	for (uint32_t i = 0; i < CLUSTER_NODES; i++)
		if (r->cluster.nodes[i].ailment)
			ailment_keep_up(r, &r->cluster.nodes[i]);
	for (uint32_t i = 0; i < r->engine_count && !r->clients_stop; i++)
		if (!r->engines[i]->is_over && r->engines[i]->mirror)
			engine_check(r, r->engines[i]);
}
