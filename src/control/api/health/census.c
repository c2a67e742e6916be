/* census.c: see census.h. */
#include "control/api/health/census.h"

#define AGE_NS		  (3 * NS_PER_S)
#define AGE_PER_VOLUME_NS (9 * NS_PER_MS)
#define CHANGED_DIVISOR	  15

static int by_id(const void *a, const void *b)
{
	static_assert(offsetof(struct census_entry, id) == 0, "an id is a key");
	return memcmp(a, b, sizeof(struct uuid));
}

void census_entry_add(struct census_cache *cache, const struct uuid *id, enum health health)
{
	if (cache->count == cache->capacity) {
		cache->capacity = cache->capacity ? 2 * cache->capacity : 64;
		cache->entries = mem_realloc(cache->entries, cache->capacity * sizeof(*cache->entries));
	}
	cache->entries[cache->count++] = (struct census_entry){*id, health};
}

const struct census_cache *census_recent(struct call *c)
{
	struct node *n = c->api->node;
	if (!c->api->census) {
		c->api->census = mem_zalloc(sizeof(*c->api->census));
		fmutex_init(&c->api->census->taking);
	}
	struct census_cache *cache = c->api->census;
	uint64_t asked_ns = rt_now_ns(node_rt(n));
	fmutex_lock(&cache->taking);
	uint64_t changes = node_facts(n) ? node_facts(n)->changes : 0;
	uint64_t age_max_ns = (AGE_NS + cache->count * AGE_PER_VOLUME_NS) /
			      (changes == cache->changes ? 1 : CHANGED_DIVISOR);
	if (!cache->result || asked_ns > cache->taken_ns + age_max_ns) {
		js_free(cache->result);
		cache->count = 0;
		cache->changes = changes;
		cache->result = census_take(c, cache);
		cache->taken_ns = rt_now_ns(node_rt(n));
		js_set_time(cache->result, "checked", rt_wall_ns(node_rt(n)));
		if (cache->count)
			qsort(cache->entries, cache->count, sizeof(*cache->entries), by_id);
	}
	fmutex_unlock(&cache->taking);
	return cache;
}

enum health census_health(const struct census_cache *cache, const struct uuid *volume_id)
{
	const struct census_entry *entry =
		cache->count ? bsearch(volume_id, cache->entries, cache->count, sizeof(*entry), by_id) : NULL;
	return entry ? entry->health : HEALTH_UNKNOWN;
}

void census_cache_free(struct census_cache *cache)
{
	if (!cache)
		return;
	js_free(cache->result);
	free(cache->entries);
	free(cache);
}
