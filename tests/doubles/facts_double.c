/* facts_double.c: see facts_double.h. */
#include "doubles/facts_double.h"

#include <stdio.h>

struct uuid facts_double_id(uint32_t n)
{
	if (!n)
		return (struct uuid){0};
	return (struct uuid){{(uint8_t)n, (uint8_t)(n >> 8), (uint8_t)(n >> 16), 1, 1, 1, 0x41, 1, 0x81}};
}

static void put(const struct facts_double *d, const char *kind, uint32_t number, char *value)
{
	char key[FACT_KEY_SIZE];
	const struct uuid id = facts_double_id(number);
	fact_key(key, kind, &id);
	d->put(d->ctx, key, value, value ? strlen(value) : 0);
	free(value);
}

void facts_double_node_as(const struct facts_double *d, uint32_t number, struct fact_node *node)
{
	const struct uuid id = facts_double_id(number);
	snprintf(node->name, sizeof(node->name), "n%u", number);
	put(d, "node", number, fact_node_value(node));
	put(d, "alive", number, fact_sign_value(&id, 1, 0, 0, false));
}

void facts_double_node(const struct facts_double *d, uint32_t number, enum node_duty duty)
{
	facts_double_node_as(d, number, &(struct fact_node){.duty = duty});
}

void facts_double_pool_as(const struct facts_double *d, uint32_t number, struct fact_pool *pool)
{
	pool->size_bytes = pool->free_bytes = GiB;
	snprintf(pool->name, sizeof(pool->name), "p%u", number);
	put(d, "pool", number, fact_pool_value(pool));
}

void facts_double_pool(const struct facts_double *d, uint32_t number, uint32_t node, const char *tags,
		       bool is_evacuating, bool is_damaged)
{
	struct fact_pool pool = {.node_id = facts_double_id(node),
				 .is_open = true,
				 .is_evacuating = is_evacuating,
				 .is_damaged = is_damaged};
	snprintf(pool.tags, sizeof(pool.tags), "%s", tags);
	facts_double_pool_as(d, number, &pool);
}

void facts_double_view(const struct facts_double *d, const struct facts_double_volume *v)
{
	char key[FACT_KEY_SIZE];
	struct view *view = mem_zalloc(sizeof(*view));
	uint8_t *bytes = mem_alloc(VIEW_BYTES_MAX);
	*view = (struct view){.volume_id = facts_double_id(v->number), .epoch = 1};
	for (uint32_t i = 0; i < v->placed_count; i++) {
		if (v->roles[i])
			view->replicas[view->replica_count++] = (struct view_replica){
				.pool_id = facts_double_id(v->placed[i]),
				.role = v->roles[i],
				.join_id = facts_double_id(v->roles[i] == VIEW_JOINING ? v->placed[i] : 0)};
	}
	fact_key(key, "view", &view->volume_id);
	d->put(d->ctx, key, bytes, view_encode(view, bytes));
	free(bytes);
	free(view);
}

void facts_double_volume(const struct facts_double *d, const struct facts_double_volume *v)
{
	struct fact_volume record = {.home_id = facts_double_id(v->home),
				     .size_bytes = v->size_bytes ? v->size_bytes : MiB,
				     .used_bytes = v->used_bytes,
				     .lba_bytes = 512,
				     .state = FACT_LIVE,
				     .wish = v->wish,
				     .placed_count = v->placed_count};
	snprintf(record.name, sizeof(record.name), "v%u", v->number);
	for (uint32_t i = 0; i < v->placed_count; i++)
		record.placed[i] = facts_double_id(v->placed[i]);
	put(d, "volume", v->number, fact_volume_value(&record));
	facts_double_view(d, v);
}

void facts_double_volume_gone(const struct facts_double *d, uint32_t number)
{
	put(d, "volume", number, NULL);
	put(d, "view", number, NULL);
}
