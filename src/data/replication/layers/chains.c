/*
 * chains.c: the active replicas agree on which snapshots they have, and on their names.
 *
 * A rebuilding replica counts only for what is above its join layer. A name that differs was being changed: nobody was told of
 * either outcome, and the first replica's is taken. But a snapshot that any replica holds as deleted is deleted.
 */
#include "data/replication/layers/private.h"
#include "data/store/point_layer.h"

#define LAYERS_FEW NARROW(16, 2)

struct chain {
	struct replica_layer *layers;
	size_t first, count; /* those before the first do not count */
};

struct chains {
	struct mirror *m;
	struct chain of[VIEW_REPLICAS_MAX];
	bool has_held;
};

/* 0: the chain lacks that layer. */
static size_t index_after(const struct chain *chain, const struct uuid *id)
{
	const size_t i = layer_index(chain->layers, chain->count, id);
	return i < chain->count ? i + 1 : 0;
}

static bool chain_fetch(struct chains *all, struct mirror_replica *r)
{
	struct chain *chain = &all->of[replica_index(r)];
	size_t filled = 0;
	const int err = layers_list(r, LAYERS_FEW, &chain->layers, &chain->count, &filled);
	if (err && !call_is_lost(err))
		replica_fail(r, err, "the replica did not return its list of layers");
	for (size_t i = 0; !err && i < chain->count; i++)
		all->has_held |= layer_name_is_held(chain->layers[i].name);
	if (!err && !replica_is_in_sync(r))
		chain->first =
			r->rebuild->is_attached ? index_after(chain, &replica_entry(r)->join_id) : filled;
	return !err;
}

/* V8: an earlier snapshot in a rebuilding replica's old chain must not count as one that was sealed since it joined. Its copier
 * may be deleting it. */
static bool old_chain_check(const struct chains *all, struct mirror_replica *r)
{
	const struct chain *own = &all->of[replica_index(r)],
			   *theirs = &all->of[__builtin_ctz(all->m->set->in_sync)];
	for (size_t i = index_after(theirs, &replica_entry(r)->join_id); i > 0 && i < theirs->count; i++) {
		if (!r->rebuild->is_attached &&
		    layer_index(own->layers, own->first, &theirs->layers[i].id) < own->first) {
			replica_fail(r, OXE_EXISTS,
				     "the replica has an older snapshot with the id of a new one");
			return false;
		}
	}
	return true;
}

/* ---- layers that only some have ---- */

/* Does every replica have this layer of one chain, if it should? */
static bool is_in_all(const struct chains *all, const struct chain *chain, size_t index)
{
	for_each_replica (r, all->m, all->m->set->active) {
		const bool should_have =
			replica_is_in_sync(r) || index >= index_after(chain, &replica_entry(r)->join_id);
		if (should_have && !index_after(&all->of[replica_index(r)], &chain->layers[index].id))
			return false;
	}
	return true;
}

/* Such a one is made everywhere before the next write. One that no replica was heard to make is not, though some may have it. */
static bool is_begun(const struct mirror *m, const struct uuid *id)
{
	const struct order *o;
	list_for_each (o, &m->gate->orders, link)
		if (o->kind == ORDER_SNAPSHOT && uuid_equal(o->id, id))
			return o->has_begun;
	return false;
}

static bool snapshot_drop(struct mirror *m, const struct replica_layer *layer)
{
	struct deletion d = {{.send = deletion_send}, &layer->id};
	if (!point_snapshot_name_is(layer->name))
		LOG_INFO("layer.dropped", "deleted a snapshot that existed on only some replicas",
			 F_VOLUME(m), F_UUID("layer", &layer->id), F_STR("name", layer->name), F_EPOCH(m));
	request_once(m, &d.q, m->set->active);
	if (d.is_left_to_rebuild && !d.q.pending)
		request_once(m, &d.q, m->set->active);
	return !d.q.pending && !d.q.refused;
}

static bool odd_snapshots_drop(const struct chains *all, const struct chain *chain)
{
	for (size_t i = chain->first; i < chain->count; i++) {
		const struct replica_layer *layer = &chain->layers[i];
		if (layer->name[0] != '~' && !is_in_all(all, chain, i) && !is_begun(all->m, &layer->id) &&
		    !snapshot_drop(all->m, layer))
			return false;
	}
	return true;
}

/* They would be merged anyway, but a rebuild may begin first, and then has to compare the whole volume. */
static void odd_internal_layers_drop(const struct chains *all, struct mirror_replica *r)
{
	const struct chain *chain = &all->of[replica_index(r)];
	for (size_t i = 0; i < chain->count; i++) {
		struct deletion d = {{.send = deletion_send}, &chain->layers[i].id};
		if (pool_name_is_system(chain->layers[i].name) && !is_in_all(all, chain, i) &&
		    !layer_is_needed(all->m, d.layer_id))
			request_once(all->m, &d.q, r->bit);
	}
}

/* ---- names ---- */

static const char *name_agreed(const struct chains *all, const struct uuid *id)
{
	const char *name = NULL;
	for (const struct chain *c = all->of; c < all->of + VIEW_REPLICAS_MAX && (!name || all->has_held);
	     c++) {
		size_t i = c->first;
		while (i < c->count && !uuid_equal(&c->layers[i].id, id))
			i++;
		if (i < c->count && (!name || layer_name_is_held(c->layers[i].name)))
			name = c->layers[i].name;
	}
	return name;
}

static bool names_agree(const struct chains *all, struct mirror_replica *r)
{
	const struct chain *chain = &all->of[replica_index(r)];
	for (const struct replica_layer *layer = chain->layers + chain->first;
	     layer < chain->layers + chain->count; layer++) {
		const char *name = name_agreed(all, &layer->id);
		if (strcmp(layer->name, name) == 0)
			continue;
		struct request q = {call_layer_rename(&layer->id, name)};
		LOG_INFO("layer.renamed", "completed a snapshot rename that had reached only some replicas",
			 F_VOLUME(all->m), F_UUID("layer", &layer->id), F_STR("name", name), F_EPOCH(all->m));
		layer_rename_ask(all->m, &q, r->bit);
		if (!request_is_done(all->m, &q, r->bit))
			return false;
	}
	return true;
}

bool chains_agree(struct mirror *m)
{
	struct chains all = {m};
	bool is_done = true;
	for_each_replica (r, m, is_done ? m->set->active : 0)
		is_done = chain_fetch(&all, r);
	for_each_replica (r, m, is_done ? replicas_rebuilding(m) : 0)
		is_done = old_chain_check(&all, r);
	for_each_replica (r, m, is_done ? m->set->active : 0)
		is_done = odd_snapshots_drop(&all, &all.of[replica_index(r)]);
	for_each_replica (r, m, is_done ? m->set->active : 0)
		is_done = names_agree(&all, r);

	const struct chain *first = &all.of[__builtin_ctz(m->set->in_sync)];
	if (is_done)
		snapshots_reset(m);
	for (size_t i = 0; is_done && i < first->count; i++) {
		const struct replica_layer *layer = &first->layers[i];
		if (!pool_name_is_system(name_agreed(&all, &layer->id)) && is_in_all(&all, first, i))
			snapshot_add(m, &layer->id, layer->name, layer->size_bytes, layer->created_wall_ns);
	}
	const bool drops = is_done && !replicas_rebuilding(m) && set_is_recorded(m);
	for_each_replica (r, m, drops ? m->set->active : 0)
		odd_internal_layers_drop(&all, r);
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++)
		free(all.of[i].layers);
	return is_done;
}
