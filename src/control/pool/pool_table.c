/* pool_table.c: the entries for the known pools, and the condition of each. See pools.h. */
#include "control/pool/pools.h"

#include "base/log.h"
#include "control/context/node_impl.h"

#include <stdio.h>

void pools_init(struct node *n)
{
	n->pools = mem_zalloc(sizeof(*n->pools));
	list_init(&n->pools->list);
	fmutex_init(&n->pools->membership);
	fmutex_init(&n->pools->search);
	fmutex_init(&n->pools->notes_lock);
	fmutex_init(&n->pools->review_lock);
	cache_reserve_init(&n->pools->cache_reserve, n->options.cache_reserve_bytes);
	pool_ways_init(n);
}

void node_caches_shrink(struct node *n)
{
	cache_reserve_shrink(&n->pools->cache_reserve);
}

void pools_free(struct node *n)
{
	assert(list_empty(&n->pools->list));
	for (size_t i = 0; i < n->pools->place_count; i++)
		free(n->pools->places[i]);
	for (unsigned i = 0; i < rt_reactor_count(n->options.rt); i++)
		ways_fini(&n->pools->ways[i]);
	free(n->pools);
}

struct rt *pool_reactor_choose(const struct node *n)
{
	uint32_t pools[RT_REACTORS_MAX] = {0};
	const struct node_pool *p;
	list_for_each (p, &n->pools->list, link)
		pools[rt_index(p->rt)]++;
	return rt_least_loaded(n->options.rt, pools);
}

struct rt *node_pool_reactor_find(void *ctx, const struct uuid *pool_id)
{
	const struct node *n = ctx;
	const struct node_pool *p = pool_by_id(n, pool_id);
	return p ? p->rt : rt_first_data(n->options.rt);
}

struct node_pool *node_pool_new(struct node *n, const struct uuid *id, const char *name, const char *path)
{
	struct node_pool *p = mem_zalloc(sizeof(*p));
	list_init(&p->link);
	waitq_init(&p->changed);
	waitq_init(&p->points_changed);
	p->node = n;
	p->rt = pool_reactor_choose(n);
	p->id = *id;
	snprintf(p->name, sizeof(p->name), "%s", name);
	snprintf(p->path, sizeof(p->path), "%s", path);
	return p;
}

void node_pool_free(struct node_pool *p)
{
	assert(!p->pool && !p->users && !p->keeper_running);
	list_del(&p->link);
	free(p);
}

bool pools_are_tried(const struct node *n)
{
	const struct node_pool *p;
	list_for_each (p, &n->pools->list, link) {
		if (!p->attempts)
			return false;
	}
	return true;
}

bool pool_has_volumes(const struct node_pool *p)
{
	struct pool_stats stats;
	pool_stats(p->pool, &stats);
	return stats.volume_count || stats.catalog_damaged;
}

void pool_unregister(struct node *n, const struct uuid *pool_id)
{
	struct node_why why;
	char key[FACT_KEY_SIZE];
	const struct fact_pool *was = facts_pool(&n->meta->facts, pool_id);
	if (!was || !uuid_equal(&was->node_id, &n->id))
		return;
	fact_key(key, "pool", pool_id);
	int err = node_meta_put(n, key, NULL, was->revision, "a pool", &why);
	was = facts_pool(&n->meta->facts, pool_id);
	if (err == OXE_DIFFERS && was && uuid_equal(&was->node_id, &n->id)) /* the registrar was quicker */
		err = node_meta_put(n, key, NULL, was->revision, "a pool", &why);
	if (err)
		LOG_WARN("pool.still_registered", why.message, F_UUID("pool", pool_id));
}

/* Logged once for each new reason, not for each attempt. */
void pool_condition_set(struct node_pool *p, const char *reason, const char *message, const char *hint)
{
	bool is_new = !p->has_condition || strcmp(p->condition.reason, reason) != 0;
	if (!p->has_condition)
		p->condition.reason = NULL;
	condition_fill(p->node, &p->condition, reason, message, hint);
	p->has_condition = true;
	if (!is_new)
		return;
	node_register_kick(p->node);
	LOG_WARN("pool.condition", p->condition.message, F_STR("pool_name", p->name), F_UUID("pool", &p->id),
		 F_STR("reason", reason), F_STR("hint", p->condition.hint));
}

void pool_condition_clear(struct node_pool *p)
{
	if (p->has_condition)
		LOG_INFO("pool.condition_cleared", "the pool serves again", F_STR("pool_name", p->name),
			 F_UUID("pool", &p->id), F_STR("reason", p->condition.reason));
	p->has_condition = false;
}

/* ---- damage -------------------------------------------------------------------------------------------------------- */

void damage_condition(const struct node_pool *p, const struct pool_stats *s, struct node_condition *out)
{
	*out = (struct node_condition){.reason = "MetadataDamaged", .since_wall_ns = p->damage_since_wall_ns};
	if (s->catalog_damaged)
		snprintf(out->message, sizeof(out->message),
			 "part of the volume catalog is lost: %u known volumes are missing data, and others "
			 "may be missing entirely; nothing can be created in this pool",
			 s->damaged_volume_count);
	else
		snprintf(out->message, sizeof(out->message),
			 "%u metadata pages are damaged; the free space they track is not used until a "
			 "restart rebuilds them, which requires all volume maps to be intact",
			 s->metadata_pages_lost);
	snprintf(out->hint, sizeof(out->hint),
		 "run 'oxbow pool check %s' and 'oxbow volume list' to see what is lost; copy the readable "
		 "data to another pool, then recreate this pool or restore its disk",
		 p->name);
}

void damage_look(struct node_pool *p, const struct pool_stats *stats)
{
	struct node_condition c;
	bool is_damaged = stats->catalog_damaged || stats->metadata_pages_lost > 0;
	bool was_damaged = p->damage_since_wall_ns != 0;
	if (is_damaged == was_damaged)
		return;
	p->damage_since_wall_ns = is_damaged ? rt_wall_ns(p->node->options.rt) : 0;
	if (!is_damaged)
		return;
	damage_condition(p, stats, &c);
	LOG_WARN("pool.condition", c.message, F_STR("pool_name", p->name), F_UUID("pool", &p->id),
		 F_STR("reason", c.reason), F_STR("hint", c.hint));
}

static void disk_condition_log(const struct node_pool *p, const struct node_condition *c)
{
	if (c->reason)
		LOG_WARN("pool.condition", c->message, F_STR("pool_name", p->name), F_UUID("pool", &p->id),
			 F_STR("reason", c->reason), F_STR("hint", c->hint));
}

void node_pool_disk_health_set(struct node *n, const struct uuid *pool_id, const struct disk_health *health)
{
	struct node_pool *p = pool_by_id(n, pool_id);
	struct node_condition warning = {0}, heat = {0};
	if (!p)
		return;
	const struct disk_health was = p->disk_health;
	p->disk_health = *health;
	if (health->is_hot && !was.is_hot) {
		p->disk_hot_wall_ns = rt_wall_ns(n->options.rt);
		disk_heat_condition(p, &heat);
		disk_condition_log(p, &heat);
	}
	if (was.is_failing == health->is_failing && was.errors == health->errors &&
	    was.wear_percent == health->wear_percent)
		return;
	p->disk_health_wall_ns = rt_wall_ns(n->options.rt);
	node_register_kick(n);
	disk_condition(p, &warning);
	disk_condition_log(p, &warning);
}

void disk_heat_condition(const struct node_pool *p, struct node_condition *out)
{
	const struct disk_health *h = &p->disk_health;
	const char *device = *h->hot_device ? h->hot_device : h->device;
	char degrees[40] = "";
	if (!h->is_hot)
		return;
	if (h->temperature_celsius)
		snprintf(degrees, sizeof(degrees), " (%llu C)", (unsigned long long)h->temperature_celsius);
	out->reason = "DiskHot";
	snprintf(out->message, sizeof(out->message), "its disk, %s, is too hot%s", device, degrees);
	snprintf(out->hint, sizeof(out->hint), "cool it: check the fans, the airflow and its heat sink");
	out->since_wall_ns = p->disk_hot_wall_ns;
}

void disk_condition(const struct node_pool *p, struct node_condition *out)
{
	const struct disk_health *h = &p->disk_health;
	const struct fact_pool *record = node_facts(p->node) ? facts_pool(node_facts(p->node), &p->id) : NULL;
	if (h->is_failing) {
		out->reason = "DiskPredictsFailure";
		snprintf(out->message, sizeof(out->message), "its disk, %s, reports that it is failing",
			 h->device);
		condition_advise(out, "replace the disk now", "oxbow pool replace %s NEW_DISK", p->name);
	} else if (h->wear_percent >= DISK_WORN_PERCENT) {
		out->reason = "DiskWorn";
		snprintf(out->message, sizeof(out->message),
			 "its disk, %s, has used %llu%% of its rated endurance", h->device,
			 (unsigned long long)h->wear_percent);
		condition_advise(out, "replace the disk soon", "oxbow pool replace %s NEW_DISK", p->name);
	} else if (h->errors > (record ? record->disk_errors_cleared : 0)) {
		out->reason = "DiskReportsErrors";
		snprintf(out->message, sizeof(out->message), "its disk, %s, reports %llu media error%s",
			 h->device, (unsigned long long)h->errors, h->errors == 1 ? "" : "s");
		condition_advise(out, "replace the disk if the number grows. To be warned only then",
				 "oxbow pool clear-errors %s", p->name);
	} else {
		return;
	}
	out->since_wall_ns = p->disk_health_wall_ns;
}
