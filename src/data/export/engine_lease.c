/*
 * engine_lease.c: enforces a volume's lease for every frontend (V13).
 *
 * Each client's handle has a gate that every request passes:
 *
 *     UNCHECKED --admit--> [INCOMING --the lease has passed to it-->] DRAINING --no refused handle has a write in flight--> OPEN
 *         |                     |                                        |                                                   |
 *         +---------------------+------ the policy refuses its token ----+---------------------------------------------------+--> REFUSED, for good
 *
 * INCOMING lets reads and flushes pass. A write there asks for the hand-over, and waits.
 * A client without a lease passes through INCOMING too while its host has yet to be recorded as a writer.
 * Nothing suspends between passing the gate and counting a write as in flight, so a drain misses none.
 *
 * Behind the gate, the handle of a route has a fence, which follows the volume's NVMe reservation. Unlike a refusal, it can be lifted.
 */
#include "data/export/engine_internal.h"

#include "base/lease_token.h"
#include "base/prng.h"

#define HAND_OVER_LOOK_NS                                                                                    \
	(100 * NS_PER_MS) /* how late a waiting write notices that its handle is of no use */

void engines_lease_policy_set(struct engines *set, const struct engine_lease_policy *policy)
{
	set->lease = policy ? *policy : (struct engine_lease_policy){0};
}

int engines_lease_check(const struct engines *set, const struct uuid *volume_id, const struct uuid *token)
{
	return set->lease.check ? set->lease.check(set->lease.ctx, volume_id, token) : 0;
}

void engines_lease_refresh(struct engines *set, const struct uuid *volume_id, const struct uuid *token)
{
	if (engines_lease_check(set, volume_id, token) && set->lease.refresh)
		set->lease.refresh(set->lease.ctx, volume_id);
}

uint32_t engine_host_id(const char *name, size_t len_bytes)
{
	return (uint32_t)hash_bytes(name, len_bytes) ?: 1;
}

static bool is_unleased_writer(const struct engines *set, const struct engine_client *client)
{
	return set->lease.writer_verdict && client->host.is_set && !client->is_read_only &&
	       lease_token_grants_nothing(&client->token);
}

enum engine_writer engines_writer_verdict(const struct engines *set, const struct uuid *volume_id,
					  const struct engine_client *client)
{
	return is_unleased_writer(set, client) ? set->lease.writer_verdict(set->lease.ctx, volume_id, client)
					       : ENGINE_WRITER_ADMITTED;
}

void engines_writer_refresh(struct engines *set, const struct uuid *volume_id,
			    const struct engine_client *client)
{
	if (is_unleased_writer(set, client))
		set->lease.writer_refresh(set->lease.ctx, volume_id, client);
}

bool engines_bar(const struct engines *set, const struct uuid *volume_id, const struct engine_client *client)
{
	return set->lease.bars && client->host.is_set && set->lease.bars(set->lease.ctx, volume_id, client);
}

static enum engine_writer verdict_of(const struct engine *e)
{
	return engines_writer_verdict(e->set, &e->target.volume_id, &e->client);
}

static bool is_admitted_to(const struct engine *e, const struct uuid *volume_id)
{
	return e->is_writer && uuid_equal(&e->target.volume_id, volume_id);
}

/* V13: no request passes the old gate once this has returned. */
static void gate_set(struct engine *e, enum engine_gate gate, int refusal)
{
	RT_CLAIM(e->rt);
	e->gate = gate;
	e->refusal = refusal;
	e->is_writer = !refusal;
}

static void handle_revoke(struct engine *e, int refusal)
{
	gate_set(e, ENGINE_GATE_REFUSED, refusal);
	waitq_wake_all(&e->set->drained); /* its requests may be waiting at the gate */
	if (e->client.revoked)
		e->client.revoked(e->client.ctx);
}

/* It was admitted before the rule applied to it, or its host's record has gone meanwhile. */
static void record_late(struct engine *e)
{
	gate_set(e, ENGINE_GATE_INCOMING, 0);
	if (e->has_written)
		e->set->lease.writer_record(e->set->lease.ctx, &e->target.volume_id, &e->client);
}

void engines_lease_changed(struct engines *set, const struct uuid *volume_id)
{
	struct engine *e;
	list_for_each (e, &set->open, link) {
		if (!e->is_writer || (volume_id && !is_admitted_to(e, volume_id)))
			continue;
		int err = engines_lease_check(set, &e->target.volume_id, &e->client.token);
		const enum engine_writer verdict = verdict_of(e);
		if (err || verdict == ENGINE_WRITER_CUT_OFF)
			handle_revoke(e, err ?: OXE_REVOKED);
		else if (e->gate == ENGINE_GATE_INCOMING)
			waitq_wake_all(&set->drained);
		else if (e->gate == ENGINE_GATE_OPEN && verdict == ENGINE_WRITER_UNRECORDED)
			record_late(e);
	}
}

static bool has_refused_writes(const struct engines *set, const struct uuid *volume_id)
{
	const struct engine *e;
	list_for_each (e, &set->open, link) {
		if (e->gate != ENGINE_GATE_REFUSED || !uuid_equal(&e->target.volume_id, volume_id))
			continue;
		RT_CLAIM(e->rt);
		if (e->writes_in_flight)
			return true;
	}
	return false;
}

static bool is_incoming(const struct engine *e)
{
	const struct engine_lease_policy *policy = &e->set->lease;
	return policy->is_incoming &&
	       policy->is_incoming(policy->ctx, &e->target.volume_id, &e->client.token);
}

int engine_admit(struct engine *e, const struct engine_client *client)
{
	assert(!e->route && !e->is_writer && e->gate != ENGINE_GATE_REFUSED);
	e->client = *client;
	if (engine_target_is_snapshot(&e->target))
		return 0;
	/* V13: predecessors are refused first, even if the change that admits this client was not announced yet. */
	engines_lease_changed(e->set, &e->target.volume_id);
	int err = engines_lease_check(e->set, &e->target.volume_id, &client->token);
	const enum engine_writer verdict = verdict_of(e);
	if (verdict == ENGINE_WRITER_CUT_OFF)
		err = OXE_REVOKED;
	else if (!err &&
		 (verdict == ENGINE_WRITER_SECOND || engines_bar(e->set, &e->target.volume_id, client)))
		err = OXE_BUSY;
	if (client->is_read_only || (err == OXE_BUSY && client->accepts_read_only)) {
		RT_CLAIM(e->rt);
		e->read_only = true;
		e->gate = ENGINE_GATE_OPEN;
		return 0;
	}
	/* Opened here if it can be, so that the first request does not need the control reactor. */
	bool must_drain = has_refused_writes(e->set, &e->target.volume_id);
	if (!err && (is_incoming(e) || verdict == ENGINE_WRITER_UNRECORDED))
		gate_set(e, ENGINE_GATE_INCOMING, 0);
	else
		gate_set(e,
			 err	      ? ENGINE_GATE_REFUSED
			 : must_drain ? ENGINE_GATE_DRAINING
				      : ENGINE_GATE_OPEN,
			 err);
	return err;
}

void engine_refuse(struct engine *e)
{
	assert(!e->is_writer);
	if (e->route)
		engine_route_refuse(e, OXE_REVOKED);
	else
		gate_set(e, ENGINE_GATE_REFUSED, OXE_REVOKED);
}

void engine_sign_off(struct engine *e)
{
	e->has_left = true;
}

bool engine_is_read_only(const struct engine *e)
{
	return e->read_only;
}

bool engines_has_near_client(const struct engines *set, const struct uuid *volume_id)
{
	const struct engine *e;
	list_for_each (e, &set->open, link)
		if (e->client.is_near && is_admitted_to(e, volume_id))
			return true;
	return false;
}

void engines_clients_walk(const struct engines *set, const struct uuid *volume_id,
			  void (*fn)(void *ctx, const struct uuid *volume_id,
				     const struct engine_client *client),
			  void *ctx)
{
	const struct engine *e;
	list_for_each (e, &set->open, link)
		if (volume_id ? is_admitted_to(e, volume_id) : e->is_writer) {
			struct engine_client client = e->client;
			client.has_written = e->has_written;
			fn(ctx, &e->target.volume_id, &client);
		}
}

int engines_lease_drain(struct engines *set, const struct uuid *volume_id, uint64_t deadline_ns)
{
	while (has_refused_writes(set, volume_id))
		if (!waitq_wait_until(&set->drained, deadline_ns))
			return OXE_TIMEOUT;
	return 0;
}

static bool has_fenced_writes(const struct engines *set, const struct uuid *volume_id)
{
	const struct engine *e;
	list_for_each (e, &set->open, link) {
		if (e->fence == ENGINE_FENCE_NONE || !uuid_equal(&e->target.id, volume_id))
			continue;
		RT_CLAIM(e->rt);
		if (e->writes_in_flight)
			return true;
	}
	return false;
}

void engines_fence_set(struct engines *set, const struct uuid *volume_id, enum engine_fence fence)
{
	struct engine *e;
	list_for_each (e, &set->open, link) {
		if (!e->is_routed || !uuid_equal(&e->target.id, volume_id))
			continue;
		RT_CLAIM(e->rt);
		e->fence = fence;
		e->fence_changes++;
	}
	while (has_fenced_writes(set, volume_id))
		waitq_wait(&set->drained);
}

int engine_fence_join(struct engine *e)
{
	const struct engine_lease_policy *policy = &e->set->lease;
	enum engine_fence fence = ENGINE_FENCE_NONE;
	assert(!e->is_routed);
	e->is_routed = true;
	if (!policy->fence_get || engine_target_is_snapshot(&e->target))
		return 0;
	struct engine_call call = {.begin_ns = rt_now_ns(e->set->rt)};
	{
		RT_CLAIM(e->rt); /* health counts this wait like that of a request */
		list_add_tail(&e->calls, &call.link);
		engine_wait_publish(e);
	}
	const int err = policy->fence_get(policy->ctx, e, &fence);
	RT_CLAIM(e->rt);
	list_del(&call.link);
	engine_wait_publish(e);
	if (!e->fence_changes) /* else what was read may be older */
		e->fence = fence;
	return err;
}

/* Returns 0 once the gate has left INCOMING, for better or worse. */
static int hand_over_wait(struct engine *e)
{
	struct engines *set = e->set;
	const uint64_t since_ns = rt_now_ns(set->rt);
	while (e->gate == ENGINE_GATE_INCOMING) {
		const enum engine_writer verdict = verdict_of(e);
		if (verdict == ENGINE_WRITER_SECOND) {
			handle_revoke(e, OXE_BUSY);
			break;
		}
		if (!is_incoming(e) && verdict != ENGINE_WRITER_UNRECORDED) {
			/* V13: the former holder is refused first. So is this handle, if it is no longer incoming because it was revoked. */
			engines_lease_changed(set, &e->target.volume_id);
			if (e->gate == ENGINE_GATE_INCOMING)
				gate_set(e, ENGINE_GATE_DRAINING, 0);
			break;
		}
		int err = e->target.mirror ? engine_mirror_over(e->target.mirror) : 0;
		if (!err && e->is_abandoned && rt_now_ns(set->rt) >= since_ns + ENGINE_ABANDONED_NS)
			err = OXE_SHUTDOWN;
		if (err)
			return err;
		if (verdict == ENGINE_WRITER_UNRECORDED)
			set->lease.writer_record(set->lease.ctx, &e->target.volume_id, &e->client);
		else
			set->lease.hand_over(set->lease.ctx, &e->target.volume_id, &e->client.token);
		waitq_wait_until(&set->drained, rt_now_ns(set->rt) + HAND_OVER_LOOK_NS);
	}
	return 0;
}

/* Admission looks at other handles, so it runs on the control reactor. What counts is the gate as it is after the way back. */
int engine_gate_wait(struct engine *e, bool is_write)
{
	if ((e->gate == ENGINE_GATE_UNCHECKED || e->gate == ENGINE_GATE_INCOMING) && !is_write)
		return 0;
	if (e->gate != ENGINE_GATE_REFUSED) {
		RT_VISIT(e->set->rt);
		int err = e->gate == ENGINE_GATE_UNCHECKED ? engine_admit(e, &(struct engine_client){0}) : 0;
		const int lost = hand_over_wait(e);
		if (lost)
			return lost;
		while (!err && e->gate == ENGINE_GATE_DRAINING) {
			if (has_refused_writes(e->set, &e->target.volume_id))
				waitq_wait(&e->set->drained);
			else
				gate_set(e, ENGINE_GATE_OPEN, 0);
		}
	}
	assert((e->gate == ENGINE_GATE_REFUSED) == (e->refusal != 0));
	return e->refusal;
}

void engine_gate_drained(struct engine *e)
{
	RT_VISIT(e->set->rt);
	waitq_wake_all(&e->set->drained);
}

void engine_gate_close(struct engine *e)
{
	const struct engine_lease_policy *policy = &e->set->lease;
	assert(e->writes_in_flight == 0); /* V13: a drain would miss them */
	const bool was_writer = e->is_writer;
	e->is_writer = false;
	if (was_writer && !lease_token_grants_nothing(&e->client.token) && policy->disconnected)
		policy->disconnected(policy->ctx, &e->target.volume_id);
	else if (was_writer && is_unleased_writer(e->set, &e->client))
		policy->writer_closed(policy->ctx, &e->target.volume_id, &e->client, e->has_left);
}

void engines_writers_walk(const struct engines *set, const struct uuid *volume_id,
			  void (*fn)(void *ctx, const struct uuid *token), void *ctx)
{
	const struct engine *e;
	list_for_each (e, &set->open, link)
		if (is_admitted_to(e, volume_id))
			fn(ctx, &e->client.token);
}
