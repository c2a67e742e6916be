/* volume_entries.c: see volume_entries.h. */
#include "control/api/health/volume_entries.h"

#include "control/record/record.h"

struct volume_entry *volume_entries(struct node *n, size_t *count)
{
	const struct facts *facts = node_facts(n);
	const struct fact_local *local;
	struct node_why why;
	struct uuid *ids;
	size_t id_count;
	int err = node_volume_ids(n, "", &ids, &id_count, &why);
	assert(!err); /* no pool was named */
	size_t most = id_count + 1;
	if (facts)
		list_for_each (local, &facts->locals, link)
			most++;
	struct volume_entry *all = mem_alloc(most * sizeof(*all)), *e = all;
	struct node_volume *own = mem_zalloc(sizeof(*own));
	for (size_t i = 0; i < id_count; i++) {
		char text[UUID_TEXT_LEN + 1];
		const struct fact_volume *f = facts ? facts_volume(facts, &ids[i]) : NULL;
		if (f) {
			*e = (struct volume_entry){f->id, f->home_id, f->size_bytes, .is_replicated = true};
			memcpy(e++->name, f->name, sizeof(f->name));
		} else if (node_volume_get(n, uuid_format(&ids[i], text), own, &why) == 0) {
			*e = (struct volume_entry){ids[i], *node_id(n), own->info.size_bytes};
			memcpy(e++->name, own->info.name, sizeof(own->info.name));
		}
	}
	if (facts) {
		list_for_each (local, &facts->locals, link) {
			const struct fact_pool *pool = facts_pool(facts, &local->pool_id);
			const struct node_pool *here = pool_by_id(n, &local->pool_id);
			if (!pool || (here && pool_is_open(here)) || facts_volume(facts, &local->volume_id))
				continue;
			*e = (struct volume_entry){local->volume_id, pool->node_id, local->size_bytes};
			memcpy(e++->name, local->name, sizeof(local->name));
		}
	}
	free(own);
	free(ids);
	*count = (size_t)(e - all);
	return all;
}
