/*
 * meta_log_leases.c: granting, renewing and ending leases (L5).
 *
 * No clock is shared. An observer lists the lease objects, and counts for how long each has kept its version. It counts only time in
 * which the store answered, and starts again after any failed request, so an outage ends no lease.
 */
#include "control/meta/log/meta_log_impl.h"

#define POLL_NS	       (500 * NS_PER_MS)
#define POLL_CREDIT_NS (750 * NS_PER_MS) /* the most that one poll counts for */
#define SLOW_POLL_NS   (5 * NS_PER_S)
#define OBSERVERS                                                                                            \
	3 /* the holders of the oldest leases poll often; the others only notice when these are gone */

static uint64_t call_deadline_ns(const struct log_client *c)
{
	return log_now_ns(c) + META_CALL_LIMIT_NS;
}

/* Is there time for one more request? */
static bool has_time(const struct log_client *c, uint64_t deadline_ns)
{
	return log_now_ns(c) + LOG_REQUEST_LIMIT_MS * NS_PER_MS <= deadline_ns;
}

static int revoke_submit(struct log_client *c, uint64_t incarnation, uint64_t deadline_ns)
{
	struct text bytes = {0};
	uint64_t revision, tag = rt_random_u64(c->meta.rt);
	log_encode_revoke(&bytes, tag, incarnation);
	return log_submit(c, tag, &bytes, deadline_ns, &revision);
}

/* ---- for holders -------------------------------------------------------------------------------------------------------------- */

/* `wanted_ttl_s` 0: any. */
static int renew(struct log_client *c, uint64_t id, uint32_t wanted_ttl_s, uint32_t *ttl_s,
		 uint64_t deadline_ns)
{
	int err = log_state_lease(c->state, id) && !c->stopped ? 0 : log_sync(c, deadline_ns);
	while (!err) {
		const struct log_lease *found = log_state_lease(c->state, id);
		if (!found)
			return OXE_NOENT;
		const struct log_lease lease = *found;
		const struct log_object object = log_lease_object(lease.incarnation);
		if (wanted_ttl_s && lease.ttl_s != wanted_ttl_s)
			return OXE_EXISTS;
		if (!has_time(c, deadline_ns))
			return OXE_NOTREADY;
		/* A request that hangs on a dead connection must not use up a short lease. */
		uint32_t first_ms = (uint32_t)u64_min(lease.ttl_s * UINT64_C(1000) / 3, LOG_REQUEST_LIMIT_MS);
		err = log_count(c, c->ops->renew(c->ctx, &object, first_ms));
		if (err == OXE_INDOUBT && has_time(c, deadline_ns)) {
			int again = log_count(c, c->ops->renew(c->ctx, &object, LOG_REQUEST_LIMIT_MS));
			err = !again || again == OXE_NOENT ? again : err;
		}
		if (!err) {
			*ttl_s = lease.ttl_s;
			c->own_incarnation = lease.incarnation;
			return 0;
		}
		if (err == OXE_NOENT) /* its keys must be gone before the holder hears so */
			err = revoke_submit(c, lease.incarnation, deadline_ns);
	}
	return err == OXE_INDOUBT ? err : OXE_NOTREADY;
}

int log_lease_keep(struct meta *m, uint64_t lease, uint32_t *ttl_s)
{
	struct log_client *c = log_client_of(m);
	return renew(c, lease, 0, ttl_s, call_deadline_ns(c));
}

int log_lease_grant(struct meta *m, uint64_t lease, uint32_t ttl_s)
{
	struct log_client *c = log_client_of(m);
	uint64_t revision, deadline_ns = call_deadline_ns(c);
	int err = log_sync(c, deadline_ns);
	while (!err) {
		err = log_state_lease(c->state, lease) ? renew(c, lease, ttl_s, &ttl_s, deadline_ns)
						       : OXE_NOENT;
		if (err != OXE_NOENT)
			return err;
		struct text bytes = {0};
		uint64_t incarnation = rt_random_u64(m->rt);
		struct log_object object = log_lease_object(incarnation);
		object.ttl_s = ttl_s;
		if (!has_time(c, deadline_ns) || log_count(c, c->ops->put(c->ctx, &object)) != 0)
			return OXE_NOTREADY; /* observers delete an object that the log does not have */
		log_encode_grant(&bytes, incarnation, lease, ttl_s);
		err = log_submit(c, incarnation, &bytes, deadline_ns, &revision);
		if (!err)
			c->own_incarnation = incarnation;
		if (err != OXE_EXISTS)
			return err;
		err = 0; /* another client was faster */
	}
	return err;
}

int log_lease_revoke(struct meta *m, uint64_t lease)
{
	struct log_client *c = log_client_of(m);
	uint64_t deadline_ns = call_deadline_ns(c);
	int err = log_sync(c, deadline_ns);
	const struct log_lease *found = err ? NULL : log_state_lease(c->state, lease);
	if (!found)
		return err;
	uint64_t incarnation = found->incarnation;
	const struct log_object object = log_lease_object(incarnation);
	err = has_time(c, deadline_ns) ? log_count(c, c->ops->remove(c->ctx, &object)) : OXE_NOTREADY;
	if (err && err != OXE_NOENT)
		return err == OXE_INDOUBT ? err : OXE_NOTREADY;
	return revoke_submit(c, incarnation, deadline_ns) ? OXE_INDOUBT : 0;
}

/* ---- observing ---------------------------------------------------------------------------------------------------------------- */

struct sighting {
	uint64_t incarnation;
	struct log_object object; /* version "": the log has the lease, and its object is gone */
	uint64_t since_ns;	  /* when this version was first seen */
	uint64_t quiet_ns;	  /* the part of that time that counts */
};

struct observer {
	struct sighting *sightings;
	size_t count;
	uint64_t polled_ns, failures;
};

static struct sighting *sighting_find(const struct observer *o, uint64_t incarnation)
{
	for (size_t i = 0; i < o->count; i++)
		if (o->sightings[i].incarnation == incarnation)
			return &o->sightings[i];
	return NULL;
}

static struct sighting *sighting_add(struct observer *o, uint64_t incarnation)
{
	o->sightings = mem_realloc(o->sightings, (o->count + 1) * sizeof(*o->sightings));
	o->sightings[o->count] =
		(struct sighting){.incarnation = incarnation, .object = log_lease_object(incarnation)};
	return &o->sightings[o->count++];
}

static void observer_poll(struct log_client *c, struct observer *o)
{
	struct observer next = {0};
	struct log_object *listed = NULL;
	size_t count = 0;
	/* Before the list: these objects were created earlier, so one that it lacks is gone for good. */
	for (size_t i = 0; i < c->state->lease_count; i++)
		sighting_add(&next, c->state->leases[i].incarnation)->object.ttl_s =
			c->state->leases[i].ttl_s;
	if (log_count(c, c->ops->list(c->ctx, LOG_LEASE, &listed, &count)) != 0)
		next.count = count = 0;
	for (size_t i = 0; i < count; i++) {
		uint64_t incarnation;
		if (!log_lease_name_parse(listed[i].name, &incarnation))
			continue;
		struct sighting *s = sighting_find(&next, incarnation);
		if (!s)
			s = sighting_add(&next, incarnation);
		listed[i].ttl_s = (uint32_t)u64_max(listed[i].ttl_s, s->object.ttl_s);
		s->object = listed[i];
	}
	free(listed);
	next.polled_ns = log_now_ns(c);
	next.failures = c->failures;
	for (size_t i = 0; i < next.count; i++) {
		struct sighting *s = &next.sightings[i];
		const struct sighting *before = sighting_find(o, s->incarnation);
		s->since_ns = next.polled_ns;
		if (before && o->failures == c->failures &&
		    strcmp(before->object.version, s->object.version) == 0) {
			s->since_ns = before->since_ns;
			s->quiet_ns =
				before->quiet_ns + u64_min(next.polled_ns - o->polled_ns, POLL_CREDIT_NS);
		}
	}
	free(o->sightings);
	*o = next;
}

static void observer_expire(struct log_client *c, const struct observer *o)
{
	for (size_t i = 0; i < o->count && o->failures == c->failures && !c->is_closing; i++) {
		const struct sighting *s = &o->sightings[i];
		if (s->quiet_ns < s->object.ttl_s * NS_PER_S)
			continue;
		if (*s->object.version && log_count(c, c->ops->remove(c->ctx, &s->object)) != 0)
			continue;
		/* If this fails, the lease is seen without its object, and ends after its time once more. */
		(void)!revoke_submit(c, s->incarnation, call_deadline_ns(c));
	}
}

static uint64_t observer_next_ns(const struct log_client *c, const struct observer *o)
{
	size_t rank = 0;
	while (rank < c->state->lease_count && c->state->leases[rank].incarnation != c->own_incarnation)
		rank++;
	bool is_observer = c->state->lease_count && (rank < OBSERVERS || rank == c->state->lease_count);
	uint64_t wait_ns = is_observer ? POLL_NS : SLOW_POLL_NS;
	for (size_t i = 0; i < o->count; i++) {
		const struct sighting *s = &o->sightings[i];
		uint64_t ttl_ns = s->object.ttl_s * NS_PER_S;
		if (o->polled_ns - s->since_ns >= ttl_ns / 2)
			wait_ns =
				u64_min(wait_ns, s->quiet_ns < ttl_ns ? u64_min(ttl_ns - s->quiet_ns, POLL_NS)
								      : POLL_NS);
	}
	return o->polled_ns + wait_ns;
}

void log_leases_main(void *client)
{
	struct log_client *c = client;
	struct observer o = {.polled_ns = log_now_ns(c)};
	while (!c->is_closing && !c->stopped) {
		uint64_t now_ns = log_now_ns(c), next_ns = observer_next_ns(c, &o);
		if (now_ns < next_ns) {
			waitq_wait_until(&c->idle, u64_min(next_ns, now_ns + POLL_NS));
			continue;
		}
		observer_poll(c, &o);
		observer_expire(c, &o);
	}
	free(o.sightings);
	group_done(&c->fibers);
}
