/*
 * scrub_pools.c: what this node's pools need of scrubs.
 *
 * A pool with checksums adds its errors to its record, and asks for a scrub, because a disk seldom damages only the blocks that were read.
 * A pool without them asks for a scrub too, and gains them once that is done: summing makes whatever is on the disk the truth, so replicas
 * are compared first. A pool of format 4 that stores CRCs goes over to hashes, which needs no scrub: its blocks keep their CRCs until they are written.
 */
#include "control/scrub/scrub_impl.h"

#include "base/log.h"
#include "control/context/node_impl.h"

#include <stdio.h>

#define REQUEST_PAUSE_MS (SCRUB_DAY_S * 1000) /* damage that cannot be repaired is found by every scrub */

uint64_t pool_uncleared_errors(const struct node *n, const struct uuid *pool_id)
{
	const struct fact_pool *f = node_facts(n) ? facts_pool(node_facts(n), pool_id) : NULL;
	return f ? f->checksum_errors : 0;
}

int pool_errors_clear(struct node *n, const char *pool_ref, struct node_why *why)
{
	struct uuid id;
	int err = node_facts(n) ? node_pool_resolve(n, pool_ref, &id, why) : node_meta_away(n, why);
	if (err)
		return err;
	const struct fact_pool *f = facts_pool(node_facts(n), &id);
	if (!f)
		return why_set(why, OXE_NOTREADY, "the pool is not registered in the metastore yet");
	struct fact_pool next = *f;
	next.checksum_errors = 0;
	next.disk_errors_cleared = next.disk_errors;
	err = node_pool_record_swap(n, &next, why);
	if (!err)
		LOG_INFO("pool.errors_cleared", "the pool's checksum errors were cleared",
			 F_UUID("pool", &id), F_STR("pool_name", next.name));
	return err;
}

/* A volume hears a request that is later than its creation, and than the last one that it answered. Other clocks have dated those. */
static uint64_t request_time_ms(struct node *n, const struct fact_pool *f)
{
	const struct facts *facts = node_facts(n);
	const struct fact_volume *volume;
	struct scrub_subject here;
	struct node_why why;
	struct uuid *ids = NULL;
	size_t count = 0;
	uint64_t ms = u64_max(scrub_now_ms(n), f->scrub_request_ms + 1);
	list_for_each (volume, &facts->volumes, link)
		ms = u64_max(ms, volume->created_wall_ns / NS_PER_MS);
	(void)!node_volume_ids(n, "", &ids, &count, &why);
	for (size_t i = 0; i < count; i++)
		if (scrub_subject_here(n, &ids[i], &here))
			ms = u64_max(ms, here.created_ms);
	free(ids);
	document_for_each(d, facts, DOCUMENT_SCRUB)
	{
		ms = u64_max(ms, document_u64(d->value, "request_ms") + 1);
		ms = u64_max(ms, document_u64(js_get(d->value, "run"), "request_ms") + 1);
	}
	return ms;
}

static void errors_record(struct node_pool *p, struct scrub_pool *state, const struct fact_pool *f,
			  uint64_t errors, const struct scrub_settings *settings)
{
	struct node_why why;
	struct fact_pool next = *f;
	const uint64_t now_ms = scrub_now_ms(p->node), now_ns = rt_now_ns(node_rt(p->node));
	const bool has_paused = now_ms >= f->scrub_request_ms
					? now_ms - f->scrub_request_ms >= REQUEST_PAUSE_MS
					: !state->requested_ns || now_ns - state->requested_ns >=
									  REQUEST_PAUSE_MS * NS_PER_MS;
	const bool asks = settings->interval_s && (!f->checksum_errors || has_paused);
	const bool was_failing = fact_pool_is_failing(f);
	if (errors == state->errors_recorded)
		return;
	next.checksum_errors += errors - state->errors_recorded;
	if (asks)
		next.scrub_request_ms = request_time_ms(p->node, f);
	if (node_pool_record_swap(p->node, &next, &why) != 0)
		return;
	state->errors_recorded = errors;
	state->requested_ns = asks ? now_ns : state->requested_ns;
	if (!was_failing && fact_pool_is_failing(&next))
		LOG_WARN("pool.failing",
			 "the pool's disk keeps returning wrong data, so it gets no new replicas",
			 F_UUID("pool", &p->id), F_STR("pool_name", p->name),
			 F_U64("errors", next.checksum_errors));
}

/* A crash has left unverified blocks in the volume. A scrub reads them, so they are decided and reported now, and not whenever a client gets to them. */
static int unverified_request(struct node_pool *p, const struct fact_pool *f, const struct uuid *volume_id)
{
	struct node *n = p->node;
	struct node_why why;
	struct scrub_record record;
	const struct fact_node *node;
	list_for_each (node, &node_facts(n)->nodes, link) {
		if (release_has(node->release, FEATURE_VOLUME_SCRUB_REQUESTS))
			continue;
		struct fact_pool next = *f; /* as a primary it would hear only a request for the whole pool */
		next.scrub_request_ms = request_time_ms(n, f);
		return node_pool_record_swap(n, &next, &why);
	}
	scrub_record_load(n, volume_id, &record);
	record.asked_ms =
		u64_max(scrub_now_ms(n), u64_max(record.last.request_ms, record.progress.request_ms) + 1);
	return scrub_record_store(n, volume_id, &record, &why);
}

/* ---- adding checksums ---- */

#define NOTE(state, ...) snprintf((state)->note, sizeof((state)->note), __VA_ARGS__)

/* False, and the pool's note says why. */
static bool adding_is_allowed(const struct scrubs *ss, struct scrub_pool *state,
			      const struct scrub_settings *settings, bool is_to_convert)
{
	const struct fact_node *old = facts_node_without(node_facts(ss->node), FEATURE_POOL_CHECKSUMS);
	if (ss->node->options.no_checksums && !is_to_convert)
		NOTE(state, "its daemon runs with --no-checksums");
	else if (!settings->adds_checksums && !is_to_convert)
		NOTE(state, "adding them is turned off for the cluster");
	else if (old)
		NOTE(state, "node %.100s still runs Oxbow 0.1.0", old->name);
	else
		return true;
	return false;
}

static bool replicas_are_compared(const struct node_pool *p, struct scrub_pool *state, uint64_t request_ms)
{
	const struct facts *facts = node_facts(p->node);
	const struct fact_load *load = facts_load(facts, &p->id);
	const struct fact_use *use;
	struct scrub_record r;
	if (!load)
		return true;
	list_for_each (use, &load->uses, link) {
		const struct fact_volume *v = use->volume;
		const struct fact_view *view = facts_view(facts, &v->id);
		if (!view || view->count < 2 || v->created_wall_ns / NS_PER_MS > request_ms)
			continue;
		scrub_record_load(p->node, &v->id, &r);
		if (r.last.request_ms < request_ms)
			NOTE(state, "waiting for a scrub of volume %s with all its replicas in sync",
			     v->name);
		else if (r.last.differing_bytes)
			NOTE(state, "the replicas of volume %s differ; see 'oxbow volume why'", v->name);
		else
			continue;
		return false;
	}
	return true;
}

static void checksums_add(struct scrubs *ss, struct node_pool *p, struct scrub_pool *state,
			  const struct fact_pool *f, const struct scrub_settings *settings)
{
	struct node *n = ss->node;
	struct node_why why;
	struct fact_pool next = *f;
	const uint64_t now_ns = rt_now_ns(node_rt(n));
	const uint64_t allowed_ns = ss->upgraded_since_ns + settings->add_after_s * NS_PER_S;
	const bool is_to_convert = pool_is_to_convert(p); /* which needs them, and ends the way back anyway */
	if (!adding_is_allowed(ss, state, settings, is_to_convert)) {
		next.scrub_request_ms = 0; /* by the time that it is allowed again, the comparison is old */
	} else if (!f->scrub_request_ms && now_ns < allowed_ns && !is_to_convert) {
		NOTE(state, "they will be added in %llu min, and then 0.1.0 cannot open the pool",
		     (unsigned long long)u64_div_up(allowed_ns - now_ns, 60 * NS_PER_S));
	} else if (!f->scrub_request_ms) {
		next.scrub_request_ms = request_time_ms(n, f);
	} else if (replicas_are_compared(p, state, f->scrub_request_ms)) {
		int err = pool_checksums_enable(p->pool);
		if (err == OXE_NOSPC)
			NOTE(state, "the pool is too full for them; they take a thousandth of its size");
		else
			NOTE(state, "%s", err ? err_text(err) : "");
		return;
	}
	if (next.scrub_request_ms != f->scrub_request_ms)
		(void)!node_pool_record_swap(n, &next, &why);
}

static void hashes_add(struct scrubs *ss, struct node_pool *p, struct scrub_pool *state,
		       const struct scrub_settings *settings)
{
	const struct fact_node *old = facts_node_without(node_facts(ss->node), FEATURE_HASHED_CHECKSUMS);
	const uint64_t now_ns = rt_now_ns(node_rt(ss->node));
	const uint64_t allowed_ns =
		u64_or(ss->hashes_known_since_ns, now_ns) + settings->add_after_s * NS_PER_S;
	if (!settings->adds_checksums) {
		NOTE(state, "adding them is turned off for the cluster");
	} else if (old) {
		NOTE(state, "node %.100s still runs Oxbow 0.4.0 or older", old->name);
	} else if (now_ns < allowed_ns) {
		NOTE(state, "it gets them in %llu min, and then 0.4.0 cannot open the pool",
		     (unsigned long long)u64_div_up(allowed_ns - now_ns, 60 * NS_PER_S));
	} else {
		const int err = pool_hashes_enable(p->pool);
		NOTE(state, "%s", err ? err_text(err) : "");
		if (!err)
			LOG_INFO(
				"pool.hashes_enabled",
				"the pool stores hashes as checksums from now on; Oxbow 0.4.0 cannot open it",
				F_UUID("pool", &p->id), F_STR("pool_name", p->name));
	}
}

/* Keeps *since_ns at the time from which every node has had the feature; 0 while one lacks it. */
static void upgrade_follow(const struct node *n, enum release_feature feature, uint64_t *since_ns)
{
	if (facts_node_without(node_facts(n), feature))
		*since_ns = 0;
	else if (!*since_ns)
		*since_ns = rt_now_ns(node_rt(n));
}

/* ---- each pool ---- */

struct scrub_pool *scrub_pool_state(const struct scrubs *ss, const struct uuid *pool_id)
{
	struct scrub_pool *state;
	list_for_each (state, &ss->pools, link)
		if (uuid_equal(&state->id, pool_id))
			return state;
	return NULL;
}

static void states_prune(struct scrubs *ss)
{
	struct scrub_pool *state, *next;
	list_for_each_safe (state, next, &ss->pools, link) {
		if (pool_by_id(ss->node, &state->id))
			continue;
		list_del(&state->link);
		free(state);
	}
}

void scrub_pool_show(const struct scrubs *ss, const struct node_pool_info *info, struct js *pool)
{
	const struct scrub_pool *state = scrub_pool_state(ss, &info->id);
	const uint64_t errors = pool_uncleared_errors(ss->node, &info->id);
	const bool is_failing = errors >= FACT_FAILING_ERRORS;
	struct js *checksums = js_get(pool, "checksums");
	if (!checksums)
		return;
	pool_conversion_show(ss, &info->id, pool);
	js_set_u64(checksums, "uncleared_errors", errors);
	js_set_bool(checksums, "is_failing", is_failing);
	js_set_text(checksums, "note", state && !info->checksums.is_enabled ? state->note : "");
	js_set_text(checksums, "hashes_note",
		    state && info->checksums.is_enabled && !info->checksums.stores_hashes ? state->note : "");
	if (!errors)
		return;
	char text[300];
	struct js *condition = js_object();
	js_set_text(condition, "reason", "ChecksumErrors");
	snprintf(text, sizeof(text), "its disk has returned wrong data for %llu block%s%s",
		 (unsigned long long)errors, errors == 1 ? "" : "s",
		 is_failing ? ", so the pool gets no new replicas" : "");
	js_set_text(condition, "message", text);
	snprintf(text, sizeof(text),
		 "replace the disk with 'oxbow pool replace %s PATH' on its node, or keep it with "
		 "'oxbow pool clear-errors %s'",
		 info->name, info->name);
	js_set_text(condition, "hint", text);
	js_set_time(condition, "since", 0);
	js_push(js_get(pool, "conditions"), condition);
}

void scrub_pools_tend(struct scrubs *ss, const struct scrub_settings *settings)
{
	struct node *n = ss->node;
	struct id_list pools = {0};
	upgrade_follow(n, FEATURE_POOL_CHECKSUMS, &ss->upgraded_since_ns);
	upgrade_follow(n, FEATURE_HASHED_CHECKSUMS, &ss->hashes_known_since_ns);
	states_prune(ss);
	const struct node_pool *each;
	list_for_each (each, &n->pools->list, link)
		id_push(&pools, &each->id);
	for (size_t i = 0; i < pools.count && node_facts(n); i++) {
		const struct fact_pool *f = facts_pool(node_facts(n), &pools.ids[i]);
		struct node_pool *p = pool_by_id(n, &pools.ids[i]);
		struct pool_checksum_stats stats;
		struct node_why why;
		if (!f || !p || !uuid_equal(&f->node_id, node_id(n)) || pool_enter(p, &why) != 0)
			continue;
		struct scrub_pool *state = scrub_pool_state(ss, &p->id);
		if (!state) {
			state = mem_zalloc(sizeof(*state));
			state->id = p->id;
			list_add_tail(&ss->pools, &state->link);
		}
		if (state->opens != p->opens) {
			state->errors_recorded = 0;
			state->unverified_asked = 0;
		}
		state->opens = p->opens;
		pool_checksum_stats(p->pool, &stats);
		if (stats.errors < state->errors_recorded) /* exported and imported since the last look */
			state->errors_recorded = 0;
		struct uuid volume_id;
		if (settings->interval_s &&
		    pool_unverified_volume(p->pool, state->unverified_asked, &volume_id))
			state->unverified_asked += unverified_request(p, f, &volume_id) == 0;
		else if (stats.is_enabled)
			errors_record(p, state, f, stats.errors, settings);
		else
			checksums_add(ss, p, state, f, settings);
		if (stats.is_enabled && !stats.stores_hashes && pool_is_cow(p->pool) && node_facts(n))
			hashes_add(ss, p, state, settings);
		pool_leave(p, pool_has_failed(p->pool) ? OXE_FAILED : 0);
	}
	free(pools.ids);
}
