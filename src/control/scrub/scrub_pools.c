/*
 * scrub_pools.c: what this node's pools need of scrubs.
 *
 * A pool adds its checksum errors to its record, and asks for a scrub, because a disk seldom damages only the blocks that were read.
 * An imported pool asks for one too: that decides its interrupted blocks, and compares replicas that had no checksums.
 */
#include "control/scrub/scrub_impl.h"

#include "base/log.h"
#include "base/size.h"
#include "control/context/node_impl.h"
#include "data/store/pool_upkeep.h"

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

static bool scrub_request(struct node *n, const struct fact_pool *f)
{
	struct node_why why;
	struct fact_pool next = *f;
	next.scrub_request_ms = request_time_ms(n, f);
	return node_pool_record_swap(n, &next, &why) == 0;
}

/* ---- each pool ---- */

static struct scrub_pool *scrub_pool_state(const struct scrubs *ss, const struct uuid *pool_id)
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

static void upkeep_show(struct node_pool *p, struct js *pool)
{
	char note[200] = "", left[SIZE_TEXT_MAX];
	struct pool_import_stats stats;
	struct node_why why;
	if (!p || pool_enter(p, &why) != 0)
		return;
	pool_import_stats(p->pool, &stats);
	const struct pool_defragment_stats defragment = pool_defragment_stats(p->pool);
	pool_leave(p, 0);
	const int err = stats.is_unfinished ? stats.err : 0;
	if (stats.is_unfinished)
		snprintf(note, sizeof(note), "unfinished: the maps of %s are still to be rewritten%s%s",
			 size_format(stats.left_bytes, left), err ? ", which waits: " : "",
			 err == OXE_NOSPC ? "it found too little free space, and tries again each minute"
			 : err		  ? err_text(err)
					  : "");
	struct js *format = js_object();
	js_set_u64(format, "version", POOL_FORMAT);
	js_set_text(format, "note", note);
	js_set_text(format, "hint", err == OXE_NOSPC ? "delete snapshots or volumes, or grow the pool" : "");
	js_set_bool(format, "is_converting", stats.is_unfinished);
	js_set_u64(format, "unconverted_bytes", stats.left_bytes);
	js_set_bool(format, "is_defragmenting", defragment.is_running);
	js_set_u64(format, "defragmented_bytes", defragment.copied_bytes);
	js_set(pool, "format", format);
}

void scrub_pool_show(const struct scrubs *ss, const struct node_pool_info *info, struct js *pool)
{
	const uint64_t errors = pool_uncleared_errors(ss->node, &info->id);
	const bool is_failing = errors >= FACT_FAILING_ERRORS;
	struct js *checksums = js_get(pool, "checksums");
	if (!checksums)
		return;
	upkeep_show(pool_by_id(ss->node, &info->id), pool);
	js_set_u64(checksums, "uncleared_errors", errors);
	js_set_bool(checksums, "is_failing", is_failing);
	js_set_text(checksums, "note", "");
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
			state->has_asked_for_import = false;
		}
		state->opens = p->opens;
		pool_checksum_stats(p->pool, &stats);
		if (stats.errors < state->errors_recorded) /* exported and imported since the last look */
			state->errors_recorded = 0;
		struct pool_import_stats import;
		pool_import_stats(p->pool, &import);
		if (import.was_begun && !state->has_asked_for_import)
			state->has_asked_for_import = scrub_request(n, f);
		else
			errors_record(p, state, f, stats.errors, settings);
		pool_leave(p, pool_has_failed(p->pool) ? OXE_FAILED : 0);
	}
	free(pools.ids);
}
