/* gate.c: see gate.h. */
#include "data/replication/gate/gate.h"

#define USED_LEASES    4		 /* after a request, for which the volume counts as used */
#define RECORD_WAIT_NS (500 * NS_PER_MS) /* for which one gate_record_wait counts */

struct gate_private {
	struct gate pub;
	struct waitq opened, emptied, room;
	uint32_t room_waiters;
	struct ranges ranges;
	uint64_t closed_ns, requested_ns, awake_until_ns;
	uint64_t connect_began_ns, connect_ended_ns; /* the last wait to connect */
	uint64_t record_since_ns, record_until_ns;
};

static struct gate_private *own(const struct mirror *m)
{
	return (struct gate_private *)m->gate;
}

void gate_init(struct mirror *m)
{
	struct gate_private *g = part_new(&m->parts, sizeof(*g));
	list_init(&g->pub.waits);
	list_init(&g->pub.orders);
	waitq_init(&g->opened);
	waitq_init(&g->emptied);
	waitq_init(&g->room);
	mirror_ranges_init(&g->ranges);
	m->gate = &g->pub;
}

void gate_requests_await(struct mirror *m)
{
	while (m->gate->requests > 0 || own(m)->room_waiters > 0)
		waitq_wait(&own(m)->room);
}

/* ---- the end ---- */

static void waits_end(struct mirror *m)
{
	own(m)->pub.is_open = false;
	waitq_wake_all(&own(m)->opened);
	waitq_wake_all(&m->intents_changed);
	waitq_wake_all(&own(m)->room);
	mirror_kick(m);
}

void gate_fence(struct mirror *m, const char *seen_at)
{
	if (m->gate->is_fenced)
		return;
	own(m)->pub.is_fenced = true;
	if (seen_at)
		LOG_WARN("engine.fenced", "another primary has taken over the volume", F_VOLUME(m),
			 F_EPOCH(m), F_STR("seen_at", seen_at));
	waits_end(m);
}

void gate_stop(struct mirror *m)
{
	own(m)->pub.is_stopped = true;
	for (struct order *o; (o = gate_order_first(m));)
		gate_order_end(o, mirror_over(m));
	waits_end(m);
}

void mirror_rest(struct mirror *m, uint64_t until_ns)
{
	while (!mirror_over(m) && mirror_now_ns(m) < until_ns)
		mirror_pause(m, until_ns);
}

/* ---- the gate ---- */

int mirror_gate_enter(struct mirror *m)
{
	while (!m->gate->is_open && !mirror_over(m))
		waitq_wait(&own(m)->opened);
	own(m)->pub.inside += !mirror_over(m);
	return mirror_over(m);
}

void mirror_gate_leave(struct mirror *m)
{
	assert(m->gate->inside > 0);
	if (--own(m)->pub.inside == 0)
		waitq_wake_all(&own(m)->emptied);
}

void mirror_gate_open(struct mirror *m)
{
	struct gate_private *g = own(m);
	assert(!g->pub.is_open && uuid_equal(&m->set->view.engine_id, &m->options.engine_id)); /* V3 */
	assert(m->set->stage != SET_IN_DOUBT && !view_is_reverting(&m->set->view));	       /* V2 */
	if (g->closed_ns)
		g->pub.hold_ns_max = u64_max(g->pub.hold_ns_max, rt_now_exact_ns(m->rt) - g->closed_ns);
	g->pub.is_open = g->pub.has_served = true;
	waitq_wake_all(&g->opened);
	mirror_kick(m);
}

void mirror_gate_close(struct mirror *m)
{
	struct gate_private *g = own(m);
	if (!g->pub.is_open)
		return;
	g->pub.is_open = false;
	g->pub.holds++;
	g->closed_ns = rt_now_exact_ns(m->rt);
}

void mirror_gate_hold(struct mirror *m)
{
	mirror_gate_close(m);
	while (m->gate->inside > 0)
		waitq_wait(&own(m)->emptied);
}

void gate_range_lock(struct mirror *m, struct range *range, uint64_t begin_bytes, uint64_t end_bytes,
		     bool changes)
{
	mirror_range_lock(&own(m)->ranges, range, begin_bytes, end_bytes, changes);
}

void gate_range_unlock(struct mirror *m, struct range *range)
{
	mirror_range_unlock(&own(m)->ranges, range);
}

/* ---- requests ---- */

void gate_wait_begin(struct mirror *m, struct client_wait *wait)
{
	wait->since_ns = mirror_now_ns(m);
	list_add_tail(&own(m)->pub.waits, &wait->link);
	if (unlikely(m->step->is_dormant))
		mirror_kick(m);
	mirror_watch(m);
}

static bool has_room(const struct gate *g)
{
	return g->requests < MIRROR_REQUESTS_MAX && !g->is_draining;
}

int gate_request_begin(struct mirror *m)
{
	struct gate_private *g = own(m);
	if (unlikely(!has_room(&g->pub))) {
		g->room_waiters++;
		while (!has_room(&g->pub) && !mirror_over(m))
			waitq_wait(&g->room);
		if (--g->room_waiters == 0 && g->pub.is_stopped)
			waitq_wake_all(&g->room);
	}
	if (mirror_over(m))
		return mirror_over(m);
	/* An idle volume pings its replicas seldom, and may keep one in the set that it would now remove. */
	const bool is_awaited = m->step->ends_on_request || m->step->is_dormant;
	g->pub.wake_ups += is_awaited;
	if (is_awaited || !gate_is_used(m))
		mirror_kick(m);
	g->pub.requests++;
	g->requested_ns = mirror_now_ns(m);
	return 0;
}

void gate_request_end(struct mirror *m)
{
	assert(m->gate->requests > 0);
	own(m)->pub.requests--;
	waitq_wake_all(&own(m)->room);
}

int gate_reserved_wait(struct mirror *m)
{
	while (m->set->has_reserved && !mirror_over(m))
		mirror_pause(m, UINT64_MAX);
	return mirror_over(m);
}

bool gate_is_used(const struct mirror *m)
{
	return m->gate->requests > 0 ||
	       mirror_now_ns(m) - own(m)->requested_ns < USED_LEASES * m->options.lease_ns;
}

bool gate_is_awaited(const struct mirror *m)
{
	const struct gate *g = m->gate;
	const bool has_orders = !list_empty(&g->orders) || g->orders_put_off;
	return has_orders || !list_empty(&g->waits) || g->connect_since_ns ||
	       mirror_now_ns(m) < own(m)->awake_until_ns;
}

void gate_wake(struct mirror *m, bool is_queued)
{
	own(m)->awake_until_ns = mirror_now_ns(m) + m->times.grace_ns;
	if (m->step->is_dormant || is_queued)
		mirror_kick(m);
}

/* ---- how long clients have waited ---- */

void mirror_client_waited(struct mirror *m, uint64_t since_ns)
{
	struct gate_private *g = own(m);
	const uint64_t now_ns = mirror_now_ns(m);
	assert(rt_may_change(m->rt));
	/* A host connects several queues. A short wait for the second must not hide a long one for the first. */
	if (now_ns >= g->connect_ended_ns + HOST_CONNECT_NS ||
	    now_ns - since_ns >= g->connect_ended_ns - g->connect_began_ns) {
		g->connect_began_ns = since_ns;
		g->connect_ended_ns = now_ns;
	}
}

void gate_connect_wait(struct mirror *m, bool is_waiting)
{
	if (is_waiting)
		mirror_watch(m);
	else
		mirror_client_waited(m, m->gate->connect_since_ns);
	own(m)->pub.connect_since_ns = is_waiting ? mirror_now_ns(m) : 0;
}

void gate_record_wait(struct mirror *m)
{
	struct gate_private *g = own(m);
	if (mirror_now_ns(m) >= g->record_until_ns)
		g->record_since_ns = mirror_now_ns(m);
	g->record_until_ns = mirror_now_ns(m) + RECORD_WAIT_NS;
}

void gate_waits_restart(struct mirror *m)
{
	struct client_wait *wait;
	list_for_each (wait, &m->gate->waits, link)
		wait->since_ns = mirror_now_ns(m);
}

uint64_t gate_waited_ns(const struct mirror *m)
{
	const struct gate_private *g = own(m);
	const uint64_t now_ns = mirror_now_ns(m), connect_ns = g->pub.connect_since_ns;
	const bool has_request = !list_empty(&g->pub.waits);
	uint64_t since_ns = connect_ns ? u64_min(connect_ns + VOLUME_START_NS, now_ns) : now_ns;
	/* V23: below the minimum, requests wait for a whole rebuild, and no replica is to blame. */
	if (has_request && !m->set->is_below_minimum)
		since_ns = u64_min(since_ns, list_first(&g->pub.waits, struct client_wait, link)->since_ns);
	if (now_ns < g->record_until_ns && !m->set->is_below_minimum)
		since_ns = u64_min(since_ns, g->record_since_ns);
	const bool follows_connect = g->connect_ended_ns && since_ns < g->connect_ended_ns + HOST_CONNECT_NS;
	if (follows_connect && (connect_ns || has_request))
		return u64_max(now_ns - since_ns, now_ns - g->connect_began_ns);
	return now_ns - since_ns;
}

/* ---- drains ---- */

void gate_drain_begin(struct mirror *m, bool is_for_good)
{
	struct gate *g = &own(m)->pub;
	g->drains += !g->is_draining;
	g->is_draining = true;
	g->is_handing_over |= is_for_good;
}

bool gate_drain_wait(struct mirror *m, uint64_t until_ns)
{
	return waitq_wait_until(&own(m)->room, until_ns);
}

void gate_drain_end(struct mirror *m)
{
	mirror_gate_close(m);
	own(m)->pub.is_draining = m->gate->is_handing_over;
	waitq_wake_all(&own(m)->room);
}

/* ---- orders ---- */

void gate_order_wait(struct mirror *m, struct order *o)
{
	o->is_done = false;
	own(m)->pub.requests++;
	list_add_tail(&own(m)->pub.orders, &o->link);
	mirror_kick(m);
	while ((!o->is_done && !m->gate->is_fenced) || o->is_running)
		mirror_pause(m, UINT64_MAX);
	if (!o->is_done)
		gate_order_end(o, OXE_FENCED);
}

struct order *gate_order_first(const struct mirror *m)
{
	return list_empty(&m->gate->orders) ? NULL : list_first(&m->gate->orders, struct order, link);
}

void gate_order_end(struct order *o, int result)
{
	list_del(&o->link);
	o->result = result;
	o->is_done = true;
}

void gate_order_put_off(struct mirror *m, bool begins)
{
	own(m)->pub.orders_put_off += begins ? 1 : -1;
	if (begins)
		mirror_kick(m);
}
