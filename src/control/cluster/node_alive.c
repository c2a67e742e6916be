/*
 * node_alive.c: a node that shares its metastore shows the others that it lives, by a key under a lease that vanishes with it; and the first to put
 * its name down, under the same lease, leads: its manager is the one that acts (control/manager).
 *
 * The lease ends after part of the time for which a node may be silent (fail_over_ns), and the rest is waited for by whoever would
 * act on it. So a store that was away, after which every lease begins anew, makes no node look dead; and when nothing happens the store
 * hears of leases alone.
 *
 * A daemon that restarts faster than its lease ends never looks dead. So its heartbeat counts such starts, until it has served for a while.
 */
#include "control/cluster/cluster.h"

#include "control/context/node_impl.h"
#include "control/peer/reach.h"
#include "control/volume/mirrored/mirrored.h"

#define RETRY_NS     (200 * NS_PER_MS)
#define LAPSE_MIN_NS (2 * NS_PER_S)
#define LATE_NS	     (750 * NS_PER_MS) /* of a renewal; etcd takes longer to elect a leader */
#define KEEPS	     4		       /* times in the life of a lease */
#define SERVED_NS    NS_PER_S	       /* a start has succeeded once all volumes have served for so long, */
#define STEADY_NS    (10 * NS_PER_S)   /* or the daemon has run for so long */
#define LOOP_NS	     (4 * NS_PER_S)    /* quick restarts that are over sooner are no crash loop */

bool node_has_lease(const struct node *n)
{
	return n->cluster->lease && rt_now_ns(n->options.rt) < n->cluster->lease_until_ns;
}

/* Another one if it has ended: whatever hung on it has gone. */
static int lease_keep(struct node *n, struct meta *m)
{
	uint64_t until_ns = 0;
	int err = node_has_lease(n) ? meta_lease_keep(m, n->cluster->lease, &until_ns) : OXE_NOENT;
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
	char *value =
		fact_sign_value(&n->id, n->cluster->lease, n->cluster->starts, n->cluster->first_wall_ns);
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
		if (wall_ns - c->first_wall_ns < LOOP_NS)
			c->starts = (uint32_t)u64_min(c->starts, FACT_RESTARTING_STARTS - 1);
		c->steady_ns = now_ns + STEADY_NS;
	}
	if (now_ns >= c->steady_ns) {
		c->starts = 0;
		return;
	}
	const struct mirrored *v;
	list_for_each (v, &n->mirrors->list, link)
		if (!v->was_served)
			return;
	c->steady_ns = u64_min(c->steady_ns, now_ns + SERVED_NS);
}

static int signs_put(struct node *n)
{
	char key[FACT_KEY_SIZE];
	const struct facts *f = &n->meta->facts;
	const struct fact_sign *sign = facts_sign(f, &n->id);
	int err = 0;
	fact_key(key, "alive", &n->id);
	starts_count(n, sign);
	if (!sign || !sign->is_there || sign->lease != n->cluster->lease ||
	    sign->starts != n->cluster->starts)
		err = sign_put(n, key, sign ? sign->revision : 0);
	if (!err && !identity_is_held(n))
		err = OXE_NOTREADY;
	if (!err)
		n->cluster->identity.heartbeat_lease = n->cluster->lease;
	bool is_free = uuid_is_nil(&f->leader_id) || uuid_equal(&f->leader_id, &n->id);
	if (!err && is_free && f->leader_lease != n->cluster->lease)
		err = sign_put(n, "leader", f->leader_revision);
	return err;
}

struct lapse {
	struct rt_timer timer;
	struct node *node;
};

static void lapse_note(struct rt_timer *timer)
{
	container_of(timer, struct lapse, timer)->node->meta->is_silent = true;
}

static void lateness_note(struct node *n, uint64_t began_ns, int err)
{
	struct node_membership *c = n->cluster;
	if (!err && (c->renewal_failed || rt_now_ns(n->options.rt) - began_ns >= LATE_NS)) {
		c->late_renewals++;
		waitq_wake_all(&n->meta->facts_changed);
	}
	c->renewal_failed = err != 0;
}

static void alive_step(struct node *n)
{
	struct meta *m = n->meta->is_known ? node_meta_enter(n) : NULL;
	if (!m) { /* a client that was just opened has seen no fault yet, and may never be answered */
		n->meta->is_silent |= n->meta->is_known && n->cluster->lease && !node_has_lease(n);
		return;
	}
	/* A lost call takes longer to fail than the lease lasts, and status must not wait for that. */
	struct lapse lapse = {.node = n};
	timer_init(&lapse.timer, lapse_note);
	timer_arm(n->options.rt, &lapse.timer,
		  u64_max(n->cluster->lease_until_ns, rt_now_ns(n->options.rt) + LAPSE_MIN_NS));
	uint64_t began_ns = rt_now_ns(n->options.rt);
	int err = lease_keep(n, m);
	node_meta_leave(n, err);
	lateness_note(n, began_ns, err);
	n->meta->is_silent = err && !node_has_lease(n);
	if (!err)
		timer_arm(n->options.rt, &lapse.timer, n->cluster->lease_until_ns);
	if (!err && identity_is_held(n))
		(void)!signs_put(n);
	timer_cancel(n->options.rt, &lapse.timer);
}

/* Is there something to be put on record? */
static bool is_missing(const struct node *n)
{
	const struct facts *f = &n->meta->facts;
	const struct fact_sign *sign = facts_sign(f, &n->id);
	return !sign || !sign->is_there || uuid_is_nil(&f->leader_id);
}

static void alive_main(void *arg)
{
	struct node *n = arg;
	uint64_t keep_ns = node_heartbeat_ttl_s(n) * NS_PER_S / KEEPS;
	while (!n->meta->leaving) {
		bool was_held = identity_is_held(n);
		alive_step(n);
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

void node_alive_start(struct node *n)
{
	group_add(&n->keepers, 1);
	fiber_spawn(n->options.rt, "alive", alive_main, n);
	reach_start(n, mirrored_blame_review);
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
	return node_has_lease(n) && uuid_equal(&f->leader_id, &n->id) && f->leader_lease == n->cluster->lease;
}
