/*
 * node_alive.c: a node that shares its metastore shows the others that it lives, by a key under a lease that vanishes with it; and the first to put
 * its name down, under the same lease, leads: its manager is the one that acts (control/manager).
 *
 * The lease ends after part of the time for which a node may be silent (fail_over_ns), and the rest is waited for by whoever would
 * act on it. So a store that was away, after which every lease begins anew, makes no node look dead; and when nothing happens the store
 * hears of leases alone.
 *
 * The lease is renewed by a fiber that waits for nothing else. Kubernetes' API server is shared with others, and may be slow (meta/meta_pace.h).
 * There that happens just before it is overdue. A node that is late is probed, and keeps its heartbeat for half of the fail-over time if it answers.
 *
 * A daemon that restarts faster than its lease ends never looks dead. So its heartbeat counts such starts, until it has served for a while.
 */
#include "control/cluster/cluster.h"

#include "base/liveness.h"
#include "control/context/node_impl.h"
#include "control/meta/meta_pace.h"
#include "control/peer/peer.h"
#include "control/peer/reach.h"
#include "control/volume/replicated/replicated.h"

#define RETRY_NS (200 * NS_PER_MS)

bool node_has_lease(const struct node *n)
{
	return n->cluster->lease && rt_now_ns(n->options.rt) < n->cluster->lease_until_ns;
}

/* Enough for what is harmless if the lease has ended after all. */
static bool probably_has_lease(const struct node *n)
{
	const struct meta_pace *pace = node_meta_pace(n);
	uint64_t now_ns = rt_now_ns(n->options.rt), until_ns = n->cluster->lease_until_ns;
	if (!pace || !until_ns)
		return node_has_lease(n);
	return now_ns < until_ns + node_heartbeat_overtime_ns(n) + meta_pace_slack_ns(pace, now_ns);
}

/* Another one if it has ended: whatever hung on it has gone. */
static int lease_keep(struct node *n, struct meta *m)
{
	uint64_t until_ns = 0;
	bool may_last = node_has_lease(n) || (meta_pace_of(m) && n->cluster->lease_until_ns);
	int err = may_last ? meta_lease_keep(m, n->cluster->lease, &until_ns) : OXE_NOENT;
	if (err == OXE_NOENT) {
		n->cluster->lease = rt_random_u64(n->options.rt) % META_LEASE_MAX_ID + 1;
		n->cluster->lease_until_ns = 0;
		err = meta_lease_grant(m, n->cluster->lease, node_heartbeat_ttl_s(n), &until_ns);
	}
	if (!err)
		n->cluster->lease_until_ns = until_ns;
	return err;
}

/* Under this lease, in place of what is known to be there. Who was faster has it. */
static int sign_put(struct node *n, const char *key, uint64_t revision)
{
	struct node_why why;
	char *value = fact_sign_value(&n->id, n->cluster->lease, n->cluster->starts,
				      n->cluster->first_wall_ns, node_fails_over_early(n));
	const struct meta_compare compare = {.key = key, .mod_revision = revision};
	const struct meta_write write = {
		.key = key, .value = value, .value_len_bytes = strlen(value), .lease = n->cluster->lease};
	const struct meta_txn txn = {
		.compares = &compare, .compare_count = 1, .writes = &write, .write_count = 1};
	int err = node_meta_commit(n, &txn, "the heartbeat", &why);
	free(value);
	return err;
}

static void starts_count(struct node *n, const struct fact_sign *sign)
{
	struct node_membership *c = n->cluster;
	uint64_t now_ns = rt_now_ns(n->options.rt);
	if (!c->steady_ns) {
		uint64_t wall_ns = rt_wall_ns(n->options.rt);
		c->starts = 1 + (sign && sign->is_there ? sign->starts : 0);
		c->first_wall_ns = c->starts > 1 ? u64_min(sign->first_wall_ns, wall_ns) : wall_ns;
		if (wall_ns - c->first_wall_ns < NODE_LOOP_NS)
			c->starts = (uint32_t)u64_min(c->starts, FACT_RESTARTING_STARTS - 1);
		c->steady_ns = now_ns + NODE_STEADY_NS;
	}
	if (now_ns >= c->steady_ns) {
		c->starts = 0;
		return;
	}
	const struct replicated *v;
	replicated_for_each (v, n)
		if (!v->was_served)
			return;
	c->steady_ns = u64_min(c->steady_ns, now_ns + NODE_SERVED_NS);
}

/* Two leaders for a moment are harmless, so a dead one's lease is not waited for. */
static bool lacks_leader(struct node *n)
{
	const struct uuid *id = &n->meta->facts.leader_id;
	return uuid_is_nil(id) || reach_is_dead(n, id);
}

bool node_heartbeat_is_of_another_release(const struct node *n)
{
	const struct fact_sign *sign = facts_sign(&n->meta->facts, &n->id);
	return n->options.meta_is_shared && sign && sign->is_there && sign->release != RELEASE_CURRENT;
}

static int signs_put(struct node *n)
{
	char key[FACT_KEY_SIZE];
	const struct facts *f = &n->meta->facts;
	const struct fact_sign *sign = facts_sign(f, &n->id);
	const bool holds_up_registrar = node_heartbeat_is_of_another_release(n);
	int err = 0;
	fact_key(key, "alive", &n->id);
	starts_count(n, sign);
	if (!sign || !sign->is_there || sign->lease != n->cluster->lease ||
	    sign->starts != n->cluster->starts)
		err = sign_put(n, key, sign ? sign->revision : 0);
	if (!err && holds_up_registrar)
		node_register_kick(n);
	if (!err && !identity_is_held(n))
		err = OXE_NOTREADY;
	if (!err)
		n->cluster->identity.heartbeat_lease = n->cluster->lease;
	bool is_free = lacks_leader(n) || uuid_equal(&f->leader_id, &n->id);
	if (!err && is_free && f->leader_lease != n->cluster->lease)
		err = sign_put(n, "leader", f->leader_revision);
	return err;
}

struct lapse {
	struct rt_timer timer;
	struct node *node;
	uint64_t wait_ns;
};

/* A store that answers this node's other requests is slow, and not silent. */
static void lapse_note(struct rt_timer *timer)
{
	struct lapse *lapse = container_of(timer, struct lapse, timer);
	struct node *n = lapse->node;
	const struct meta_pace *pace = node_meta_pace(n);
	if (pace && pace->answered_ns + lapse->wait_ns > rt_now_exact_ns(n->options.rt))
		timer_arm(n->options.rt, timer, pace->answered_ns + lapse->wait_ns);
	else
		n->meta->is_silent = true;
}

/* Every node answers a late renewal by probing all primaries, so a store that stays slow counts only once. */
static void lateness_note(struct node *n, uint64_t began_ns, bool was_slow, int err)
{
	struct node_membership *c = n->cluster;
	if (!err &&
	    (c->renewal_failed || (!was_slow && rt_now_ns(n->options.rt) - began_ns >= HEARTBEAT_LATE_NS))) {
		c->late_renewals++;
		waitq_wake_all(&n->meta->facts_changed);
	}
	c->renewal_failed = err != 0;
}

/* The caller cancels the timer of `lapse`. */
static int lease_renew(struct node *n, struct lapse *lapse)
{
	*lapse = (struct lapse){.node = n, .wait_ns = HEARTBEAT_LAPSE_NS};
	timer_init(&lapse->timer, lapse_note);
	struct meta *m = n->meta->is_known ? node_meta_enter(n) : NULL;
	if (!m) { /* a client that was just opened has seen no fault yet, and may never be answered */
		n->meta->is_silent |= n->meta->is_known && n->cluster->lease && !node_has_lease(n);
		return OXE_NOTREADY;
	}
	/* A lost call takes longer to fail than the lease lasts, and status must not wait for that. */
	uint64_t began_ns = rt_now_ns(n->options.rt);
	if (meta_pace_of(m))
		lapse->wait_ns =
			u64_max(HEARTBEAT_PACED_LAPSE_NS, meta_pace_slack_ns(meta_pace_of(m), began_ns));
	timer_arm(n->options.rt, &lapse->timer,
		  u64_max(n->cluster->lease_until_ns, began_ns + lapse->wait_ns));
	bool was_slow =
		meta_pace_of(m) && meta_pace_slowest_ns(meta_pace_of(m), began_ns) >= HEARTBEAT_LATE_NS / 2;
	int err = lease_keep(n, m);
	node_meta_leave(n, err);
	lateness_note(n, began_ns, was_slow, err);
	n->meta->is_silent = err && !node_has_lease(n);
	return err;
}

/* ---- with a store that is shared and may be slow ---- */

/* A lease that no heartbeat names is that of a node which is about to store one, or has nothing left that matters. */
static enum meta_holder holder_ask(void *ctx, uint64_t lease, uint64_t timeout_ns)
{
	struct node *n = ctx;
	const struct fact_sign *sign;
	list_for_each (sign, &n->meta->facts.signs, link) {
		if (!sign->is_there || sign->lease != lease || uuid_equal(&sign->id, &n->id))
			continue;
		const struct uuid id = sign->id;
		const struct fact_node *f = facts_node(&n->meta->facts, &id);
		if (!f || !f->address_count || node_lacks_address(n, f))
			return META_HOLDER_UNKNOWN;
		uint64_t began_ns = rt_now_exact_ns(n->options.rt);
		int err = node_probe(n, &id, timeout_ns, false);
		bool has_stood_still =
			rt_now_exact_ns(n->options.rt) - began_ns > timeout_ns + timeout_ns / 2;
		return !err || has_stood_still ? META_HOLDER_RUNS : META_HOLDER_SILENT;
	}
	return META_HOLDER_RUNS;
}

static bool has_sign(const struct node *n)
{
	const struct fact_sign *sign = facts_sign(&n->meta->facts, &n->id);
	return sign && sign->is_there;
}

static void renewer_main(void *arg)
{
	struct node *n = arg;
	const uint32_t ttl_s = node_heartbeat_ttl_s(n);
	const uint64_t keep_ns = ttl_s * NS_PER_S / HEARTBEAT_RENEWALS;
	uint64_t began_ns = n->cluster->lease_until_ns - ttl_s * NS_PER_S;
	bool had_sign = false;
	int err = 0;
	while (!n->meta->leaving) {
		struct meta_pace *pace = node_meta_pace(n);
		if (pace) {
			pace->holder_ask = holder_ask;
			pace->ctx = n;
			pace->patience_ns = n->options.fail_over_ns / 2;
		}
		uint64_t due_ns = began_ns + (err || !pace || ttl_s < HEARTBEAT_PACED_TTL_S
						      ? keep_ns
						      : u64_max(keep_ns, HEARTBEAT_PACED_NS));
		bool has_ended = had_sign && !has_sign(n);
		had_sign = has_sign(n);
		if (!has_ended && rt_now_ns(n->options.rt) < due_ns) {
			waitq_wait_until(&n->meta->facts_changed, due_ns);
			continue;
		}
		struct lapse lapse;
		began_ns = rt_now_ns(n->options.rt);
		err = lease_renew(n, &lapse);
		timer_cancel(n->options.rt, &lapse.timer);
		if (!err && !has_sign(n)) /* the new lease has no heartbeat yet */
			waitq_wake_all(&n->meta->facts_changed);
	}
	group_done(&n->keepers);
}

/* ---- the heartbeat ---- */

static void alive_step(struct node *n, bool *has_renewer)
{
	struct lapse lapse;
	if (*has_renewer) {
		if (probably_has_lease(n) && identity_is_held(n))
			(void)!signs_put(n);
		return;
	}
	int err = lease_renew(n, &lapse);
	timer_cancel(n->options.rt, &lapse.timer);
	if (!err) {
		*has_renewer = true;
		group_add(&n->keepers, 1);
		fiber_spawn(n->options.rt, "alive.renewer", renewer_main, n);
	}
	if (!err && identity_is_held(n))
		(void)!signs_put(n);
}

/* Is there something to be put on record? */
static bool is_missing(struct node *n)
{
	return !has_sign(n) || lacks_leader(n);
}

static void alive_main(void *arg)
{
	struct node *n = arg;
	uint64_t keep_ns = node_heartbeat_ttl_s(n) * NS_PER_S / HEARTBEAT_RENEWALS;
	bool has_renewer = false;
	while (!n->meta->leaving) {
		bool was_held = identity_is_held(n);
		alive_step(n, &has_renewer);
		uint64_t now_ns = rt_now_ns(n->options.rt),
			 until_ns = now_ns + (is_missing(n) || n->cluster->starts ? RETRY_NS : keep_ns);
		while (!n->meta->leaving && rt_now_ns(n->options.rt) < until_ns &&
		       (was_held || !identity_is_held(n))) {
			waitq_wait_until(&n->meta->facts_changed, until_ns);
			if (is_missing(n))
				until_ns = u64_min(until_ns, now_ns + RETRY_NS);
		}
	}
	group_done(&n->keepers);
}

static void links_review(struct node *n)
{
	keepers_blame_review(n);
	detours_review(n);
}

void node_alive_start(struct node *n)
{
	group_add(&n->keepers, 1);
	fiber_spawn(n->options.rt, "alive", alive_main, n);
	reach_start(n, links_review);
}

bool node_late_renewal_wait(struct node *n)
{
	uint64_t before = n->cluster->late_renewals;
	while (!n->meta->leaving && n->cluster->late_renewals == before)
		waitq_wait(&n->meta->facts_changed);
	return !n->meta->leaving;
}

bool node_leads(const struct node *n)
{
	const struct facts *f = &n->meta->facts;
	if (!n->options.meta_is_shared)
		return n->meta->is_known;
	return probably_has_lease(n) && uuid_equal(&f->leader_id, &n->id) &&
	       f->leader_lease == n->cluster->lease;
}
