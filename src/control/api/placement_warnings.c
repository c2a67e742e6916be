/* placement_warnings.c: see placement_warnings.h. */
#include "control/api/placement_warnings.h"

#include "base/log.h"
#include "base/size.h"
#include "control/pool/pools.h"
#include "control/record/pool_ref.h"

#include <stdarg.h>
#include <stdio.h>

#define CAUSE_SIZE 320

void placement_warning_add(struct call *c, const struct uuid *volume_id, const char *reason,
			   const char *format, ...)
{
	char text[800];
	va_list args;
	va_start(args, format);
	vsnprintf(text, sizeof(text), format, args);
	va_end(args);
	struct js *warning = js_object();
	js_set_text(warning, "reason", reason);
	js_set_text(warning, "message", text);
	if (!js_get(c->result, "placement_warnings"))
		js_set(c->result, "placement_warnings", js_array());
	js_push(js_get(c->result, "placement_warnings"), warning);
	result_warn(c, "%s", text);
	LOG_WARN("volume.placement_warning", text, F_UUID("volume", volume_id), F_STR("reason", reason));
}

/* ---- size ---- */

const struct fact_pool *volume_small_pool(const struct facts *facts, const struct node_volume *v,
					  uint64_t size_bytes)
{
	if (!facts)
		return NULL;
	const struct fact_view *view = v->is_mirrored ? facts_view(facts, &v->info.id) : NULL;
	const struct fact_pool *smallest = v->is_mirrored ? NULL : facts_pool(facts, &v->pool_id);
	for (uint32_t i = 0; view && i < view->count; i++) {
		const struct fact_pool *pool = facts_pool(facts, &view->pools[i]);
		if (pool && (!smallest || fact_pool_usable_bytes(pool) < fact_pool_usable_bytes(smallest)))
			smallest = pool;
	}
	return smallest && fact_pool_usable_bytes(smallest) < size_bytes ? smallest : NULL;
}

void size_warn(struct call *c, const struct node_volume *v, uint64_t size_bytes)
{
	const struct facts *facts = node_facts(c->api->node);
	struct pool_stats stats;
	/* A local volume needs no metastore. */
	const bool is_here =
		!v->is_mirrored && node_pool_stats(c->api->node, &v->pool_id, UINT64_MAX, &stats);
	const struct fact_pool *small = is_here ? NULL : volume_small_pool(facts, v, size_bytes);
	uint64_t usable_bytes = small ? fact_pool_usable_bytes(small) : UINT64_MAX;
	char ref[POOL_REF_SIZE], overcommit[400];
	if (is_here)
		usable_bytes = pool_usable_bytes(stats.total_bytes - stats.unbacked_bytes,
						 pool_overhead_bytes(&stats));
	if (usable_bytes < size_bytes)
		placement_warning_add(c, &v->info.id, "LargerThanPool",
				      "%s is %s, but pool %s can hold only %s, and %s cannot span pools. "
				      "Writes fail once it is "
				      "full. Grow the pool, or use a smaller volume",
				      v->info.name, size_format(size_bytes, (char[SIZE_TEXT_MAX]){0}),
				      small ? facts_pool_ref(facts, &small->id, ref) : v->pool_name,
				      size_format(usable_bytes, (char[SIZE_TEXT_MAX]){0}),
				      v->is_mirrored ? "a replica" : "a volume");
	if (manager_overcommit_warning(c->api->manager, &v->info.id, overcommit, sizeof(overcommit)))
		placement_warning_add(c, &v->info.id, "Overcommitted", "%s", overcommit);
}

/* ---- replicas ---- */

/* Why the volume can get no further replica. */
static const char *cause_of(struct call *c, const struct fact_volume *f, char text[CAUSE_SIZE])
{
	return manager_placement_obstacle(c->api->manager, f, text, CAUSE_SIZE)
		       ? text
		       : "a pool was not available when it was created";
}

void replication_warn(struct call *c, const struct node_volume *v)
{
	const struct facts *facts = node_facts(c->api->node);
	const struct fact_volume *f = facts ? facts_volume(facts, &v->info.id) : NULL;
	const char *name = v->info.name;
	char cause[CAUSE_SIZE];
	if (!f || !f->wish.automatic_from)
		return;
	/* Nodes without a pool may be meant to have none. But one replica in a cluster is never silent. */
	const bool has_peers = facts->nodes.next != facts->nodes.prev;
	const uint32_t expected = (uint32_t)u64_max(manager_automatic_replicas(facts), has_peers ? 2 : 1);
	if (f->placed_count < expected)
		placement_warning_add(
			c, &f->id, "FewerReplicas",
			"%s has %u replica%s instead of %u: %s. Oxbow adds the rest when a pool is "
			"eligible",
			name, f->placed_count, f->placed_count == 1 ? "" : "s", expected,
			cause_of(c, f, cause));
}

void lagging_clone_warn(struct call *c, const struct node_volume *v)
{
	const struct fact_volume *f = facts_volume(node_facts(c->api->node), &v->info.id);
	uint32_t in_sync = 0;
	for (uint32_t i = 0; i < v->mirror.copy_count; i++)
		in_sync += strcmp(v->mirror.copies[i].role, "member") == 0;
	const uint32_t count = (uint32_t)u64_max(f ? f->placed_count : 0, v->mirror.copy_count);
	if (in_sync < count)
		placement_warning_add(c, &v->info.id, "FewerReplicas",
				      "%s has %u of its %u replicas in sync, as many as its source. Oxbow "
				      "rebuilds the rest",
				      v->info.name, in_sync, count);
}
