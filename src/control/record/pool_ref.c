/* pool_ref.c: see pool_ref.h. */
#include "control/record/pool_ref.h"

#include <stdio.h>

#define SHELL_SAFE "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-/"

bool facts_pool_matches(const struct facts *facts, const struct uuid *pool_id, const char *ref)
{
	struct uuid id;
	if (uuid_parse(ref, &id) == 0 && uuid_equal(&id, pool_id))
		return true;
	const struct fact_pool *pool = facts_pool(facts, pool_id);
	const char *slash = strrchr(ref, '/'); /* a node's name may contain one, a pool's cannot */
	if (!pool || strcmp(pool->name, slash ? slash + 1 : ref) != 0)
		return false;
	if (!slash)
		return true;
	const struct fact_node *node = facts_node(facts, &pool->node_id);
	size_t len_bytes = (size_t)(slash - ref);
	return node && strlen(node->name) == len_bytes && memcmp(node->name, ref, len_bytes) == 0;
}

const char *facts_pool_ref(const struct facts *facts, const struct uuid *pool_id, char out[POOL_REF_SIZE])
{
	const struct fact_pool *pool = facts_pool(facts, pool_id), *other;
	const struct fact_node *node = pool ? facts_node(facts, &pool->node_id) : NULL;
	if (!node || snprintf(out, POOL_REF_SIZE, "%s/%s", node->name, pool->name) >= POOL_REF_SIZE ||
	    out[strspn(out, SHELL_SAFE)] || *out == '-')
		return uuid_format(pool_id, out);
	list_for_each (other, &facts->pools, link) {
		if (other != pool && strcmp(other->name, pool->name) == 0 &&
		    facts_pool_matches(facts, &other->id, out))
			return uuid_format(pool_id, out);
	}
	return out;
}
