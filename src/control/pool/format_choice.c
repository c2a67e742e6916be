/*
 * format_choice.c: which format, and which kind of checksums, a new pool gets.
 *
 * A new pool gets format 4 unless the daemon's options keep format 3. Where a release before 0.4.0 has run, its pools stay as they are until a
 * user converts them (scrub/pool_conversion.c).
 * Both the metastore and pools.json remember that one has run, because a cluster can lose either: its records, or by and by all its nodes.
 */
#include "control/pool/pools.h"

#include "control/context/node_impl.h"
#include "control/record/document.h"

uint32_t cluster_pool_format(const struct node *n)
{
	const struct facts *facts = node_facts(n);
	const struct fact_node *node;
	if (document_find(facts, DOCUMENT_POOL_FORMAT, DOCUMENT_POOL_FORMAT_NAME))
		return document_pool_format(facts);
	/* In doubt, the one that can still become the other. */
	if (n->pools->is_upgraded || (!facts && n->options.platform.meta_open))
		return 3;
	if (facts)
		list_for_each (node, &facts->nodes, link)
			if (!release_has(node->release, FEATURE_FORMAT_4) || node->upgraded_ms)
				return 3;
	return POOL_FORMAT_COW;
}

bool pool_keeps_format_3(const struct node *n, const char *name)
{
	for (size_t i = 0; i < n->options.kept_pool_count; i++) {
		const char *kept = n->options.kept_pools[i];
		const size_t stem = strcspn(kept, "*");
		if (strncmp(name, kept, stem) == 0 && (kept[stem] || !name[stem]))
			return true;
	}
	return false;
}

bool pool_format_is_unknown(const struct node *n, const char *name)
{
	return n->options.platform.meta_open && !node_facts(n) && !n->pools->is_upgraded &&
	       n->options.pool_format != 3 && !pool_keeps_format_3(n, name);
}

uint32_t pool_format_choose(struct node *n, const char *name)
{
	n->pools->is_upgraded |= node_facts(n) && cluster_pool_format(n) == 3;
	return pool_keeps_format_3(n, name) ? 3 : n->options.pool_format ?: POOL_FORMAT_COW;
}

bool new_pool_stores_hashes(const struct node *n)
{
	const struct facts *facts = node_facts(n);
	const struct node_pool *p;
	/* While another pool can still be opened by 0.4.0, a new disk does not end this node's way back. */
	list_for_each (p, &n->pools->list, link) {
		struct pool_checksum_stats stats;
		if (!pool_is_open(p))
			return false;
		pool_checksum_stats(p->pool, &stats);
		if (pool_is_cow(p->pool) && !stats.stores_hashes)
			return false;
	}
	if (!facts)
		return !n->options.platform.meta_open;
	const struct document *settings =
		document_find(facts, DOCUMENT_SCRUB_SETTINGS, DOCUMENT_SCRUB_SETTINGS_NAME);
	const struct js *value = settings ? settings->value : NULL;
	const struct fact_node *node;
	/* Nor does a node's only pool, such as a replaced disk, in the time that the cluster has for going back. */
	list_for_each (node, &facts->nodes, link)
		if (node->left_0_4_ms && node_wall_distance_ns(n, node->left_0_4_ms * NS_PER_MS) / NS_PER_S <
						 document_adds_checksums_after_s(value))
			return false;
	return !facts_node_without(facts, FEATURE_HASHED_CHECKSUMS) && document_adds_checksums(value);
}
