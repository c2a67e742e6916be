/*
 * inventory.c: a node that shares its metastore lists its local volumes there, so that the others can show them while it or their pool is down.
 *
 * The pool stays the only truth: the inventory follows it in the background, is written only when a volume comes, goes, or changes its name,
 * size or master key, and is used for showing and for passing requests on.
 */
#include "base/prng.h"
#include "control/cluster/cluster.h"
#include "control/context/node_impl.h"
#include "data/store/pool_changes.h"

#define BATCH_MAX (META_TXN_MAX_COUNT / 2) /* the metastore's guard adds a compare of its own */
#define GATHER_NS                                                                                            \
	(100 * NS_PER_MS) /* so that a burst of changes shares transactions and passes over the pools */
#define AWAIT_NS (2 * NS_PER_S)

struct batch {
	size_t found; /* volumes in the pools that have an entry */
	const struct facts *facts;
	const struct node_pool *pool;
	size_t count;
	char keys[BATCH_MAX][FACT_KEY_SIZE];
	char *values[BATCH_MAX];
	struct meta_compare compares[BATCH_MAX];
	struct meta_write writes[BATCH_MAX];
};

/* Takes the value; NULL deletes. */
static void batch_add(struct batch *b, const struct fact_local *entry, char *value)
{
	size_t i = b->count++;
	assert(i < BATCH_MAX);
	fact_local_key(b->keys[i], &entry->pool_id, &entry->volume_id);
	b->values[i] = value;
	b->compares[i] = (struct meta_compare){.key = b->keys[i], .mod_revision = entry->revision};
	b->writes[i] = (struct meta_write){.key = b->keys[i],
					   .value = value,
					   .value_len_bytes = value ? strlen(value) : 0,
					   .is_delete = !value};
}

static bool volume_compare(void *ctx, const struct volume_info *v)
{
	struct batch *b = ctx;
	const struct fact_local *was = facts_local(b->facts, &b->pool->id, &v->id);
	b->found += was != NULL;
	if (was && was->size_bytes == v->size_bytes && strcmp(was->name, v->name) == 0 &&
	    was->master_key_id == v->key.master_id &&
	    incarnation_equal(incarnation_of(was->volume_id, was->created_wall_ns), INCARNATION_OF(v)))
		return true;
	struct fact_local is = {.volume_id = v->id,
				.pool_id = b->pool->id,
				.revision = was ? was->revision : 0,
				.size_bytes = v->size_bytes,
				.lba_bytes = v->lba_bytes,
				.master_key_id = v->key.master_id,
				.created_wall_ns = v->created_wall_ns};
	memcpy(is.name, v->name, sizeof(is.name));
	batch_add(b, &is, fact_local_value(&is));
	return b->count < BATCH_MAX;
}

bool inventory_is_here(const struct node *n, const struct fact_local *entry)
{
	struct volume_info info;
	const struct node_pool *p = pool_by_id(n, &entry->pool_id);
	return p && pool_is_open(p) && volume_get(p->pool, &entry->volume_id, &info) == 0;
}

/* The open pool, if the metastore agrees that it is this node's. */
static const struct node_pool *own_pool(const struct node *n, const struct fact_pool *record)
{
	const struct node_pool *p = uuid_equal(&record->node_id, &n->id) ? pool_by_id(n, &record->id) : NULL;
	return p && pool_is_open(p) ? p : NULL;
}

static bool is_obsolete(const struct node *n, const struct fact_local *entry, bool all_were_found)
{
	struct pool_stats stats;
	const struct fact_pool *record = facts_pool(&n->meta->facts, &entry->pool_id);
	if (!record) /* exported, or its node was removed */
		return node_leads(n);
	const struct node_pool *p = own_pool(n, record);
	if (!p || all_were_found || inventory_is_here(n, entry))
		return false;
	pool_stats(p->pool, &stats);
	return !stats.catalog_damaged; /* else it is lost, and people should see that */
}

static void batch_fill(const struct node *n, struct batch *b)
{
	const struct fact_pool *record;
	const struct fact_local *entry;
	b->facts = &n->meta->facts;
	b->count = b->found = 0;
	list_for_each (record, &b->facts->pools, link) {
		b->pool = own_pool(n, record);
		if (b->pool && b->count < BATCH_MAX && pool_has_volumes(b->pool))
			volume_walk(b->pool->pool, volume_compare, b);
	}
	size_t listed = 0;
	list_for_each (entry, &b->facts->locals, link)
		listed += (record = facts_pool(b->facts, &entry->pool_id)) && own_pool(n, record);
	list_for_each (entry, &b->facts->locals, link) {
		if (b->count < BATCH_MAX && is_obsolete(n, entry, listed == b->found))
			batch_add(b, entry, NULL);
	}
}

int inventory_publish(struct node *n)
{
	struct node_why why;
	const struct node_pool *p;
	/* Not a sum, because a restore of the metastore lowers its revision. A request that fails may change a pool and tell nobody. */
	uint64_t stamp = hash_u64(2 * n->signals->local_changes + node_leads(n)) + n->meta->revision;
	list_for_each (p, &n->pools->list, link)
		stamp += pool_is_open(p) ? pool_volume_changes(p->pool) : 0;
	if (!n->options.meta_is_shared || !identity_is_held(n) || stamp == n->cluster->inventory_stamp)
		return 0;
	struct batch *b = mem_alloc(sizeof(*b));
	n->cluster->is_inventory_awaited = false;
	batch_fill(n, b);
	n->cluster->inventory_stamp = b->count ? 0 : stamp;
	int err = 0;
	if (b->count) {
		err = node_meta_commit(n,
				       &(struct meta_txn){.compares = b->compares,
							  .compare_count = b->count,
							  .writes = b->writes,
							  .write_count = b->count},
				       "the list of local volumes", &why);
		/* There may be more, or something changed meanwhile. The registrar's other duties get their turn in between. */
		n->signals->register_kicks += !err;
		const uint64_t until_ns = rt_now_ns(n->options.rt) + GATHER_NS;
		while (!err && b->count < BATCH_MAX && !n->cluster->is_inventory_awaited &&
		       waitq_wait_until(&n->signals->register_kick, until_ns))
			continue;
	}
	for (size_t i = 0; i < b->count; i++)
		free(b->values[i]);
	free(b);
	return err;
}

/* The entry of a deleted volume with that id does not count. Whoever empties a pool that is down goes by the pool's record, so that must show it too. */
static bool is_listed(const struct node *n, const struct uuid *pool_id, const struct uuid *volume_id)
{
	struct volume_info info;
	const struct fact_local *entry = facts_local(&n->meta->facts, pool_id, volume_id);
	const struct node_pool *p = entry ? pool_by_id(n, pool_id) : NULL;
	if (!p || !pool_is_open(p) || volume_get(p->pool, volume_id, &info) != 0)
		return entry != NULL;
	const struct fact_pool *record = facts_pool(&n->meta->facts, pool_id);
	return record && record->has_volumes &&
	       incarnation_equal(incarnation_of(*volume_id, entry->created_wall_ns), INCARNATION_OF(&info));
}

void inventory_await(struct node *n, const struct uuid *pool_id, const struct uuid *volume_id)
{
	const uint64_t deadline_ns = rt_now_ns(n->options.rt) + AWAIT_NS;
	if (!n->options.meta_is_shared || is_listed(n, pool_id, volume_id))
		return;
	n->cluster->is_inventory_awaited = true;
	node_register_kick(n);
	while (!is_listed(n, pool_id, volume_id) && node_meta_is_usable(n) && identity_is_held(n) &&
	       rt_now_ns(n->options.rt) < node_meta_deadline_ns(n, deadline_ns))
		waitq_wait_until(&n->meta->facts_changed, node_meta_deadline_ns(n, deadline_ns));
}

void inventory_refresh(struct node *n)
{
	if (n->options.meta_is_shared)
		node_facts_catch_up(n);
}
