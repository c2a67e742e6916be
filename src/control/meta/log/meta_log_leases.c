/* meta_log_leases.c: granting, renewing and revoking leases, for their holders (L5). */
#include "control/meta/log/meta_log_impl.h"

size_t log_lease_rank(const struct log_client *c)
{
	size_t rank = 0;
	while (rank < c->state->lease_count && c->state->leases[rank].incarnation != c->own_incarnation)
		rank++;
	return rank;
}

static bool has_time(const struct log_client *c, uint64_t began_ns)
{
	return log_now_ns(c) < log_deadline_ns(c, began_ns);
}

static int revoke_submit(struct log_client *c, uint64_t incarnation, uint64_t began_ns)
{
	struct text bytes = {0};
	uint64_t revision, tag = rt_random_u64(c->meta.rt);
	log_encode_revoke(&bytes, tag, incarnation);
	return log_submit(c, tag, &bytes, began_ns, &revision);
}

/* `wanted_ttl_s` 0: any. */
static int renew(struct log_client *c, uint64_t id, uint32_t wanted_ttl_s, uint32_t *ttl_s, uint64_t began_ns)
{
	int err = log_state_lease(c->state, id) && !c->stopped ? 0 : log_sync(c, began_ns);
	while (!err) {
		const struct log_lease *found = log_state_lease(c->state, id);
		if (!found)
			return OXE_NOENT;
		const struct log_lease lease = *found;
		struct log_object object = log_lease_object(lease.incarnation);
		object.position = log_head_end(&c->head);
		if (wanted_ttl_s && lease.ttl_s != wanted_ttl_s)
			return OXE_EXISTS;
		if (!has_time(c, began_ns))
			return OXE_NOTREADY;
		/* A request that hangs on a dead connection must not use up a short lease. */
		uint32_t first_ms = (uint32_t)u64_min(lease.ttl_s * UINT64_C(1000) / 3, LOG_REQUEST_LIMIT_MS);
		err = log_renew(c, &object, first_ms);
		if ((err == OXE_INDOUBT || err == OXE_BUSY) && has_time(c, began_ns)) {
			int again = log_renew(c, &object, LOG_REQUEST_LIMIT_MS);
			err = !again || again == OXE_NOENT || err == OXE_BUSY ? again : err;
		}
		if (!err) {
			*ttl_s = lease.ttl_s;
			c->own_incarnation = lease.incarnation;
			return 0;
		}
		if (err == OXE_NOENT) /* its keys must be gone before the holder hears so */
			err = revoke_submit(c, lease.incarnation, began_ns);
	}
	return err == OXE_INDOUBT ? err : OXE_NOTREADY;
}

int log_lease_keep(struct meta *m, uint64_t lease, uint32_t *ttl_s)
{
	struct log_client *c = log_client_of(m);
	return renew(c, lease, 0, ttl_s, log_now_ns(c));
}

/* The grant may wait for its turn for longer than the lease lasts, so its object is renewed meanwhile. */
static int grant_submit(struct log_client *c, uint64_t lease, uint64_t incarnation,
			const struct log_object *object, uint64_t began_ns)
{
	struct log_command command = {.tag = incarnation};
	uint64_t revision;
	log_encode_grant(&command.bytes, incarnation, lease, object->ttl_s);
	log_command_add(c, &command);
	while (!log_command_wait(c, &command, began_ns, log_now_ns(c) + object->ttl_s * NS_PER_S / 2))
		(void)!log_renew(c, object, LOG_REQUEST_LIMIT_MS);
	return log_command_finish(&command, &revision);
}

int log_lease_grant(struct meta *m, uint64_t lease, uint32_t ttl_s)
{
	struct log_client *c = log_client_of(m);
	uint64_t began_ns = log_now_ns(c);
	int err = log_sync(c, began_ns);
	while (!err) {
		err = log_state_lease(c->state, lease) ? renew(c, lease, ttl_s, &ttl_s, began_ns) : OXE_NOENT;
		if (err != OXE_NOENT)
			return err;
		uint64_t incarnation = rt_random_u64(m->rt);
		struct log_object object = log_lease_object(incarnation);
		object.ttl_s = ttl_s;
		if (!has_time(c, began_ns) || log_put(c, &object) != 0)
			return OXE_NOTREADY; /* observers delete an object that the log does not have */
		object.version[0] = '\0';
		err = grant_submit(c, lease, incarnation, &object, began_ns);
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
	uint64_t began_ns = log_now_ns(c);
	int err = log_sync(c, began_ns);
	const struct log_lease *found = err ? NULL : log_state_lease(c->state, lease);
	if (!found)
		return err;
	uint64_t incarnation = found->incarnation;
	const struct log_object object = log_lease_object(incarnation);
	err = log_remove(c, &object);
	if (err && err != OXE_NOENT)
		return err == OXE_INDOUBT ? err : OXE_NOTREADY;
	return revoke_submit(c, incarnation, began_ns) ? OXE_INDOUBT : 0;
}
