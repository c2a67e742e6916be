/*
 * meta_log_requests.c: how long a request may take, and how long a call waits.
 *
 * A request that hangs on a dead connection must be given up soon, and one to a slow store must not be. So the limit is short while
 * the store is fast, and long after a request has run into it.
 */
#include "control/meta/log/meta_log_impl.h"

#define LIMIT_MAX_MS 15000
#define CALL_MAX_NS  (300 * NS_PER_S)

uint32_t log_limit_ms(const struct log_client *c, uint32_t least_ms)
{
	uint64_t slack_ms = meta_pace_slack_ns(&c->pace, log_now_ns(c)) / NS_PER_MS;
	return (uint32_t)u64_min(u64_max(least_ms, slack_ms), LIMIT_MAX_MS);
}

uint64_t log_deadline_ns(const struct log_client *c, uint64_t began_ns)
{
	return began_ns + (c->pace.is_failing ? META_CALL_LIMIT_NS : CALL_MAX_NS);
}

struct request {
	uint64_t began_ns;
	uint32_t limit_ms;
};

static struct request request_begin(const struct log_client *c, uint32_t least_ms)
{
	return (struct request){log_now_ns(c), log_limit_ms(c, least_ms)};
}

static int request_end(struct log_client *c, struct request r, int err)
{
	uint64_t now_ns = log_now_ns(c), took_ns = now_ns - r.began_ns;
	bool has_failed = err && err != OXE_NOENT && err != OXE_EXISTS && err != OXE_DIFFERS;
	c->failures += has_failed;
	if (!has_failed)
		c->pace.answered_ns = now_ns;
	/* The server that has gone may be the one with the watch. */
	if (err == OXE_NOTREADY || err == OXE_INDOUBT) {
		c->must_read = true;
		waitq_wake_all(&c->work);
	}
	if (has_failed && err != OXE_BUSY && took_ns >= r.limit_ms * NS_PER_MS)
		took_ns = u64_max(took_ns, LOG_PATIENT_LIMIT_MS * NS_PER_MS / 3);
	meta_pace_note(&c->pace, took_ns, now_ns);
	return err;
}

int log_get(struct log_client *c, struct log_object *object)
{
	struct request r = request_begin(c, LOG_REQUEST_LIMIT_MS);
	return c->is_closing ? OXE_NOTREADY : request_end(c, r, c->ops->get(c->ctx, object, r.limit_ms));
}

int log_put(struct log_client *c, struct log_object *object)
{
	struct request r = request_begin(c, LOG_REQUEST_LIMIT_MS);
	return c->is_closing ? OXE_NOTREADY : request_end(c, r, c->ops->put(c->ctx, object, r.limit_ms));
}

int log_renew(struct log_client *c, const struct log_object *lease, uint32_t least_ms)
{
	struct request r = request_begin(c, least_ms);
	int err = c->is_closing ? OXE_NOTREADY : request_end(c, r, c->ops->renew(c->ctx, lease, r.limit_ms));
	if (!err && log_turn_speed_up(&c->turn, log_now_ns(c) - r.began_ns, log_now_ns(c)))
		waitq_wake_all(&c->work);
	return err;
}

int log_remove(struct log_client *c, const struct log_object *object)
{
	struct request r = request_begin(c, LOG_REQUEST_LIMIT_MS);
	return c->is_closing ? OXE_NOTREADY : request_end(c, r, c->ops->remove(c->ctx, object, r.limit_ms));
}

int log_list(struct log_client *c, enum log_object_kind kind, struct log_object **out, size_t *count)
{
	struct request r = request_begin(c, LOG_REQUEST_LIMIT_MS);
	return c->is_closing ? OXE_NOTREADY
			     : request_end(c, r, c->ops->list(c->ctx, kind, out, count, r.limit_ms));
}
