/* meta_log.c: the calls of meta.h, answered from the client's copy of the state. See meta_log.h. */
#include "control/meta/log/meta_log_impl.h"

#include <stdio.h>

#define TAIL_BYTES	  (16 * KiB)
#define SNAPSHOT_SEGMENTS 32

static int log_read(struct meta *m, const struct meta_query *query, struct meta_list *out)
{
	struct log_client *c = log_client_of(m);
	bool is_known = query->revision && query->revision <= c->state->keys.revision && !c->stopped;
	int err = is_known ? 0 : log_sync(c, log_now_ns(c));
	return err ? err : meta_state_read(&c->state->keys, query, out);
}

static int log_commit(struct meta *m, const struct meta_txn *txn, uint64_t *revision)
{
	struct log_client *c = log_client_of(m);
	uint64_t began_ns = log_now_ns(c);
	const struct meta_txn compares = {txn->compares, txn->compare_count};
	/* What will change nothing is answered like a read, and stays out of the log. */
	if (c->stopped || !txn->write_count || meta_state_commit(&c->state->keys, &compares, revision) != 0) {
		int err = log_sync(c, began_ns);
		if (!err)
			err = meta_state_commit(&c->state->keys, &compares, revision);
		if (err || !txn->write_count)
			return err;
	}
	struct text bytes = {0};
	uint64_t tag = rt_random_u64(m->rt);
	log_encode_txn(&bytes, tag, txn);
	return log_submit(c, tag, &bytes, began_ns, revision);
}

/* ---- watches ------------------------------------------------------------------------------------------------------------------ */

struct log_watch {
	struct meta_watch base;
	char *prefix;
	uint64_t from_revision;
	uint64_t asked; /* its number as a reader, if it starts beyond the state */
	bool is_cancelled;
};

static int log_watch_open(struct meta *m, const char *prefix, uint64_t from_revision, struct meta_watch **out)
{
	struct log_watch *w = mem_alloc(sizeof(*w));
	*w = (struct log_watch){.base = {m}, .prefix = mem_strdup(prefix), .from_revision = from_revision};
	*out = &w->base;
	return 0;
}

static int log_watch_next(struct meta_watch *base, uint64_t deadline_ns, struct meta_list *out)
{
	struct log_watch *w = container_of(base, struct log_watch, base);
	struct log_client *c = log_client_of(base->meta);
	do {
		if (w->is_cancelled || c->stopped)
			return w->is_cancelled ? OXE_CANCELLED : c->stopped;
		int err = meta_state_events(&c->state->keys, w->prefix, w->from_revision, out);
		if (err == OXE_RANGE && !w->asked) {
			w->asked = ++c->asked;
			waitq_wake_all(&c->work);
		}
		if (err && (err != OXE_RANGE || c->served >= w->asked))
			return err;
		if (!err)
			w->from_revision = out->revision + 1;
		if (out->count)
			return 0;
	} while (log_now_ns(c) < deadline_ns && waitq_wait_until(&c->changed, deadline_ns));
	return OXE_TIMEOUT;
}

static void log_watch_cancel(struct meta_watch *base)
{
	container_of(base, struct log_watch, base)->is_cancelled = true;
	waitq_wake_all(&log_client_of(base->meta)->changed);
}

static void log_watch_close(struct meta_watch *base)
{
	struct log_watch *w = container_of(base, struct log_watch, base);
	free(w->prefix);
	free(w);
}

/* ---- the client --------------------------------------------------------------------------------------------------------------- */

static struct meta_fault log_fault(const struct meta *m)
{
	const struct log_client *c = (const struct log_client *)m;
	if (!*c->damage)
		return c->ops->fault(c->ctx);
	struct meta_fault fault = meta_fault_of(META_FAULT_CORRUPT, "");
	snprintf(fault.message, sizeof(fault.message), "the metastore's Secrets cannot be used: %s",
		 c->damage);
	fault.hint = "a running node replaces missing parts within a minute. If none does, and no node runs "
		     "a newer "
		     "Oxbow, delete the Secret oxbow-meta: volumes are then recovered from the pools";
	return fault;
}

static void closing_begin(struct rt_timer *timer)
{
	struct log_client *c = container_of(timer, struct log_client, hurry);
	c->is_closing = true;
	c->ops->abandon(c->ctx);
	waitq_wake_all(&c->work);
	waitq_wake_all(&c->changed);
	waitq_wake_all(&c->idle);
}

static void log_hurry(struct meta *m)
{
	struct log_client *c = log_client_of(m);
	if (!c->is_hurried)
		timer_arm(m->rt, &c->hurry, log_now_ns(c) + LOG_REQUEST_LIMIT_MS * NS_PER_MS);
	c->is_hurried = true;
}

static void log_close(struct meta *m)
{
	struct log_client *c = log_client_of(m);
	c->is_hurried = true;
	timer_cancel(m->rt, &c->hurry);
	closing_begin(&c->hurry);
	group_wait(&c->fibers);
	c->ops->close(c->ctx);
	log_observer_free(c->observer);
	for (uint32_t i = 0; i < c->news_count; i++)
		log_head_free(&c->news[i].head);
	assert(list_empty(&c->commands));
	log_head_free(&c->head);
	log_state_free(c->state);
	free(c->state);
	free(c);
}

static const struct meta_ops log_ops = {
	.read = log_read,
	.commit = log_commit,
	.watch_open = log_watch_open,
	.watch_next = log_watch_next,
	.watch_cancel = log_watch_cancel,
	.watch_close = log_watch_close,
	.lease_grant = log_lease_grant,
	.lease_keep = log_lease_keep,
	.lease_revoke = log_lease_revoke,
	.close = log_close,
	.fault = log_fault,
	.hurry = log_hurry,
};

void meta_log_hear(struct meta *m, enum log_object_kind kind, const struct log_object *object)
{
	struct log_client *c = log_client_of(m);
	if (kind == LOG_HEAD)
		log_sync_hear(c, object);
	else
		log_observer_hear(c->observer, object);
}

struct meta *meta_log_open(struct rt *rt, const struct log_objects_ops *ops, void *ctx,
			   const struct meta_log_options *options)
{
	struct log_client *c = mem_alloc(sizeof(*c));
	*c = (struct log_client){
		.meta = {&log_ops, rt, &c->pace}, .ops = ops, .ctx = ctx, .options = *options};
	if (!c->options.keep_revisions)
		c->options.keep_revisions = META_KEEP_REVISIONS;
	if (!c->options.tail_bytes)
		c->options.tail_bytes = TAIL_BYTES;
	if (!c->options.snapshot_segments)
		c->options.snapshot_segments = SNAPSHOT_SEGMENTS;
	c->state = mem_alloc(sizeof(*c->state));
	log_state_init(c->state, c->options.keep_revisions);
	c->observer = log_observer_new(c);
	timer_init(&c->hurry, closing_begin);
	list_init(&c->commands);
	waitq_init(&c->work);
	waitq_init(&c->changed);
	waitq_init(&c->idle);
	group_init(&c->fibers);
	group_add(&c->fibers, 3);
	fiber_spawn(rt, "meta-sync", log_sync_main, c);
	fiber_spawn(rt, "meta-observer", log_observer_main, c);
	fiber_spawn(rt, "meta-upkeep", log_upkeep_main, c);
	return &c->meta;
}
