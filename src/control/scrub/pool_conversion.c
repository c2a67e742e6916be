/*
 * pool_conversion.c: converts this node's pools to format 4, once the cluster or the pool has been told to. They need checksums first (scrub_pools.c).
 *
 *     pool-format/cluster    {"format", "version", "pool"}
 *     pool-format/POOL_ID    {"format"}: the order for one pool, until that has format 4. It takes no turn, since a person chose the time
 *
 * Version 3 says that an older release has run here (pool/format_choice.c), and 4 is the order to convert. A new cluster has no record.
 * `pool` has the turn, so that a volume's replicas are not all slowed at once. Safety does not depend on that.
 */
#include "control/scrub/scrub_impl.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "data/store/pool_upkeep.h"

#define POLL_NS		NS_PER_S
#define RETRY_NS	(15 * NS_PER_S)	 /* doubling, since each attempt writes to the metastore */
#define COSTLY_RETRY_NS (300 * NS_PER_S) /* the attempt has read all checksums */

static const struct document *record_find(const struct node *n)
{
	return document_find(node_facts(n), DOCUMENT_POOL_FORMAT, DOCUMENT_POOL_FORMAT_NAME);
}

static int record_store(struct node *n, const struct uuid *turn, struct node_why *why)
{
	const struct document *d = record_find(n);
	struct js *value = js_object();
	js_set_u64(value, "version", POOL_FORMAT_COW);
	if (turn)
		js_set_uuid(value, "pool", turn);
	return document_put(n, DOCUMENT_POOL_FORMAT, DOCUMENT_POOL_FORMAT_NAME, value, d ? d->revision : 0,
			    why);
}

static bool is_ordered(const struct node *n)
{
	return document_pool_format(node_facts(n)) == POOL_FORMAT_COW;
}

static const struct fact_node *old_node_find(const struct node *n)
{
	const struct fact_node *node;
	list_for_each (node, &node_facts(n)->nodes, link)
		if (!release_has(node->release, FEATURE_FORMAT_4))
			return node;
	return NULL;
}

static int old_node_refuse(const struct node *n, struct node_why *why)
{
	const struct fact_node *old = old_node_find(n);
	return old ? why_set(why, OXE_INVAL,
			     "node %s runs a release that cannot open format 4; upgrade it first", old->name)
		   : 0;
}

static const struct document *pool_order_find(const struct node *n, const struct uuid *pool_id)
{
	return document_find_id(node_facts(n), DOCUMENT_POOL_FORMAT, pool_id);
}

int pool_format_set(struct node *n, uint64_t version, struct node_why *why)
{
	if (!node_facts(n))
		return node_meta_away(n, why);
	if (version == POOL_FORMAT_COW ? is_ordered(n) : version == cluster_pool_format(n))
		return 0;
	if (version != POOL_FORMAT_COW)
		return why_set(why, OXE_INVAL, "pools can only be converted to format 4, not %llu",
			       (unsigned long long)version);
	int err = old_node_refuse(n, why) ?: record_store(n, NULL, why);
	/* Another node has given the order too, or has stored version 3, which happens once. */
	if (err == OXE_DIFFERS && node_facts_catch_up(n) == 0 && !old_node_find(n))
		err = is_ordered(n) ? 0 : record_store(n, NULL, why);
	return err;
}

bool pool_conversion_is_suggested(const struct node *n, const struct js *pools)
{
	if (!node_facts(n) || is_ordered(n) || old_node_find(n))
		return false;
	for (size_t i = 0; i < js_length(pools); i++) {
		const struct js *format = js_get(js_at(pools, i), "format");
		if (document_u64(format, "version") == 3 && !js_true(js_get(format, "is_kept")))
			return true;
	}
	return false;
}

bool pool_is_to_convert(const struct node_pool *p)
{
	return (is_ordered(p->node) || pool_order_find(p->node, &p->id)) && !pool_is_cow(p->pool) &&
	       !pool_keeps_format_3(p->node, p->name);
}

/* The pool with the turn, unless it cannot use the turn or give it back. */
static const struct fact_pool *turn_holder(const struct node *n)
{
	const struct document *d = record_find(n);
	const struct uuid id = d ? document_uuid(d->value, "pool") : (struct uuid){{0}};
	const struct fact_pool *f = d ? facts_pool(node_facts(n), &id) : NULL;
	const struct fact_node *node = f ? facts_node(node_facts(n), &f->node_id) : NULL;
	return node && release_has(node->release, FEATURE_FORMAT_4) && node_is_alive(n, &node->id) &&
			       !f->is_stalled
		       ? f
		       : NULL;
}

/* What a look shows, so that the pool need not take the turn to find out. */
static int checksums_obstacle(const struct node_pool *p)
{
	struct pool_checksum_stats sums;
	pool_checksum_stats(p->pool, &sums);
	return !sums.is_enabled ? OXE_UNSUPPORTED : sums.unverified_bytes ? OXE_BUSY : 0;
}

/* `err` has stopped the last attempt, or is 0. False: nothing is in the way. */
static bool wait_explain(const struct node_pool *p, int err, struct node_why *why)
{
	if (conversion_obstacle(p, why) != 0)
		return true;
	if (err)
		why_set(why, err, "its conversion waits: %s",
			err == OXE_UNSUPPORTED ? "it gets checksums first"
			: err == OXE_BUSY      ? "its checksums are still being computed"
			: err == OXE_DIFFERS ? "a crash has left unverified blocks; run 'oxbow volume scrub' "
					       "on its volumes"
					     : err_text(err));
	return err != 0;
}

/* The pool is entered. Unless it is refused or `*err` is set, it has format 4 or can get it. */
static bool order_is_refused(struct scrubs *ss, struct node_pool *p, int *err, struct node_why *why)
{
	*err = 0;
	if (pool_is_cow(p->pool) || ss->converting_pool == p)
		return false;
	if (pool_keeps_format_3(ss->node, p->name)) {
		why_set(why, OXE_BUSY, "its daemon runs with --keep-format-3");
		why_hint(why, "unless it is on a hard disk, restart that oxbowd without the option");
		why->reason = "FormatKept";
		return true;
	}
	const int probe_err = pool_convert_probe(p->pool);
	if (conversion_obstacle(p, why) != 0)
		return true;
	*err = probe_err == OXE_BUSY ? OXE_NOTREADY : probe_err; /* another check is running */
	if (old_node_refuse(ss->node, why) == 0)
		return false;
	why->reason = "OlderRelease";
	return true;
}

static int pool_examine(struct scrubs *ss, const char *ref, struct uuid *id, struct node_why *obstacle,
			struct node_why *why)
{
	int err;
	struct node_pool *p = pool_by_ref(ss->node, ref, &err, why);
	if (!p)
		return err;
	err = node_facts(ss->node) ? pool_enter_to_change(p, why) : node_meta_away(ss->node, why);
	if (err)
		return err;
	*id = p->id;
	if (!order_is_refused(ss, p, &err, obstacle))
		*obstacle = (struct node_why){0};
	return pool_leave(p, why_failed(why, err, "cannot check pool \"%s\" for its conversion", p->name));
}

int pool_conversion_check(struct scrubs *ss, const char *ref, struct node_why *obstacle, struct node_why *why)
{
	struct uuid id;
	return pool_examine(ss, ref, &id, obstacle, why);
}

int pool_conversion_order(struct scrubs *ss, const char *ref, struct node_why *why)
{
	char name[UUID_TEXT_LEN + 1];
	struct node *n = ss->node;
	struct node_why obstacle = {0};
	struct uuid id;
	int err = pool_examine(ss, ref, &id, &obstacle, why);
	if (err)
		return err;
	if (*obstacle.message) {
		why_set(why, OXE_BUSY, "the pool stays in format 3: %.400s", obstacle.message);
		why_hint(why, "%s", obstacle.hint);
		why->reason = obstacle.reason;
		return OXE_BUSY;
	}
	struct scrub_pool *state = scrub_pool_state(ss, &id);
	if (state)
		state->conversion_due_ns = 0;
	if (is_ordered(n) || pool_order_find(n, &id))
		return 0;
	err = document_put(n, DOCUMENT_POOL_FORMAT, uuid_format(&id, name), js_object(), 0, why);
	return err == OXE_DIFFERS ? 0 : err; /* another request has stored it */
}

void pool_conversion_show(const struct scrubs *ss, const struct uuid *pool_id, struct js *pool)
{
	struct node_pool *p = pool_by_id(ss->node, pool_id);
	const struct scrub_pool *state = scrub_pool_state(ss, pool_id);
	struct pool_upkeep_stats stats;
	struct node_why why;
	const char *note = "";
	if (!p || pool_enter(p, &why) != 0)
		return;
	const bool is_cow = pool_is_cow(p->pool);
	pool_upkeep_stats(p->pool, &stats);
	const bool is_kept = !is_cow && pool_keeps_format_3(ss->node, p->name);
	const bool waits = pool_is_to_convert(p) && ss->converting_pool != p;
	const int err = !waits ? stats.conversion_err : checksums_obstacle(p) ?: state ? state->conversion_err : 0;
	if (pool_is_to_convert(p))
		stats.unconverted_bytes = document_u64(js_get(pool, "space"), "data_bytes");
	why = (struct node_why){0};
	if ((waits || err) && wait_explain(p, err, &why))
		note = why.message;
	else if (stats.is_converting || ss->converting_pool == p)
		note = "it is being converted";
	else if (is_kept)
		note = "its daemon runs with --keep-format-3";
	else if (waits)
		note = "it waits for its turn to be converted";
	pool_leave(p, 0);
	struct js *format = js_object();
	js_set_u64(format, "version", is_cow ? POOL_FORMAT_COW : 3);
	js_set_text(format, "note", note);
	js_set_text(format, "hint", why.hint);
	js_set_bool(format, "is_kept", is_kept);
	js_set_bool(format, "is_converting", stats.is_converting);
	js_set_u64(format, "unconverted_bytes", stats.unconverted_bytes);
	js_set_bool(format, "is_defragmenting", stats.is_defragmenting);
	js_set_u64(format, "defragmented_bytes", stats.defragmented_bytes);
	js_set(pool, "format", format);
}

/* Does the pool still need the turn? */
static bool pool_advance(struct scrubs *ss, struct node_pool *p)
{
	struct pool_upkeep_stats stats;
	struct node_why why;
	if (!p || pool_enter(p, &why) != 0)
		return p && !p->has_condition; /* after a restart it goes on as soon as it is recovered */
	ss->converting_pool = p;
	int err = 0;
	/* The checksums do not cover a pool that was full when it grew. */
	if (pool_is_to_convert(p) && !checksums_obstacle(p))
		err = pool_checksums_enable(p->pool)
			      ?: node_is_stopping(ss->node) ? OXE_SHUTDOWN
							    : pool_convert(p->pool);
	ss->converting_pool = NULL;
	pool_upkeep_stats(p->pool, &stats);
	struct scrub_pool *state = scrub_pool_state(ss, &p->id);
	if (state && err && err != OXE_SHUTDOWN && err != state->conversion_err) {
		wait_explain(p, err, &why);
		LOG_WARN("pool.conversion_waits", "the pool stays in format 3 for now",
			 F_UUID("pool", &p->id), F_STR("pool_name", p->name), F_STR("reason", why.message),
			 F_STR("hint", why.hint));
	}
	if (state) {
		state->conversion_err = err;
		state->had_obstacle = err && conversion_obstacle(p, &why) == err;
		state->conversion_pause_ns =
			err == OXE_DIFFERS
				? COSTLY_RETRY_NS
				: u64_min(COSTLY_RETRY_NS, u64_max(RETRY_NS, 2 * state->conversion_pause_ns));
		state->conversion_due_ns = rt_now_ns(node_rt(ss->node)) + state->conversion_pause_ns;
	}
	pool_leave(p, pool_has_failed(p->pool) ? OXE_FAILED : 0);
	return stats.is_converting && !stats.conversion_err;
}

static bool pool_wants_turn(const struct scrubs *ss, struct node_pool *p)
{
	const struct scrub_pool *state = scrub_pool_state(ss, &p->id);
	const struct fact_pool *f = facts_pool(node_facts(ss->node), &p->id);
	if (!state || !f || f->is_stalled || !uuid_equal(&f->node_id, node_id(ss->node)) || !pool_is_open(p))
		return false;
	struct node_why why;
	return pool_is_to_convert(p) && !checksums_obstacle(p) &&
	       (rt_now_ns(node_rt(ss->node)) >= state->conversion_due_ns ||
		(state->had_obstacle && conversion_obstacle(p, &why) == 0));
}

/* Takes one step for one pool's own order: converts the pool, or deletes an order that is done or whose pool has left. */
static void pool_orders_follow(struct scrubs *ss)
{
	char name[UUID_TEXT_LEN + 1];
	struct node *n = ss->node;
	struct node_why why;
	struct uuid id;
	document_for_each(d, node_facts(n), DOCUMENT_POOL_FORMAT)
	{
		if (uuid_parse(d->name, &id) != 0)
			continue;
		struct node_pool *p = pool_by_id(n, &id);
		if (is_ordered(n) ||
		    (p ? pool_is_open(p) && pool_is_cow(p->pool) : !facts_pool(node_facts(n), &id))) {
			(void)!document_put(n, DOCUMENT_POOL_FORMAT, uuid_format(&id, name), NULL,
					    d->revision, &why);
			return;
		}
		if (p && pool_wants_turn(ss, p)) {
			pool_advance(ss, p);
			return;
		}
	}
}

static void conversion_work(struct duty *d, const struct uuid *unused)
{
	struct node *n = d->node;
	pool_orders_follow(d->ctx);
	const struct fact_pool *holder = turn_holder(n);
	struct node_pool *p;
	struct node_why why;
	(void)unused;
	/* Whatever fails is tried again at the next poll. */
	if (!is_ordered(n)) {
		if (n->options.converts_pools)
			(void)!pool_format_set(n, POOL_FORMAT_COW, &why);
	} else if (!holder) {
		list_for_each (p, &n->pools->list, link) {
			if (pool_wants_turn(d->ctx, p)) {
				(void)!record_store(n, &p->id, &why);
				break;
			}
		}
	} else if (uuid_equal(&holder->node_id, node_id(n)) &&
		   !pool_advance(d->ctx, pool_by_id(n, &holder->id))) {
		holder = turn_holder(n);
		if (holder && uuid_equal(&holder->node_id, node_id(n)))
			(void)!record_store(n, NULL, &why);
	}
}

static void conversion_find(struct duty *d)
{
	const bool has_pool_orders =
		document_count(node_facts(d->node), DOCUMENT_POOL_FORMAT) > (record_find(d->node) ? 1 : 0);
	if (!is_ordered(d->node) && !d->node->options.converts_pools && !has_pool_orders)
		return;
	duty_offer(d, NULL, 0);
	duty_due_in(d, POLL_NS);
}

static void conversion_stop(struct duty *d)
{
	const struct scrubs *ss = d->ctx;
	if (ss->converting_pool)
		pool_convert_cancel(ss->converting_pool->pool);
}

void pool_conversion_start(struct scrubs *ss)
{
	ss->converting = (struct duty){"pool-conversion", ss,
				       conversion_find,	  conversion_work,
				       conversion_stop,	  .news = NEWS_OF(DOCUMENT_POOL_FORMAT),
				       .rest_ns = POLL_NS};
	duty_start(ss->node, &ss->converting);
}
