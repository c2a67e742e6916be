/*
 * mirror_hold.c: a snapshot that is deleted while a rebuild's bookmark rests on it loses only its name.
 *
 * The oldest snapshot holds nearly all the data. Once it is merged, nothing says where the next one differed from it, so the rebuild would compare
 * everything again. Instead it becomes an internal layer, which is merged when the rebuild has passed it. If a crash leaves that name on only
 * some replicas, it wins (mirror_layers.c).
 *
 * A layer that is held for long keeps every block that later snapshots overwrite, and would fill the pools on each attempt. So the rebuild
 * catches up: it brings what it has copied to the state of the next snapshot, and goes on in that one (mirror_bookmark.c).
 */
#include "base/log.h"
#include "data/mirror/incomplete.h"
#include "data/mirror/mirror_impl.h"

#include <stdio.h>

#define HELD_MAX 8u /* they fit in a chain beside the layers of replicas that leave and join */

static const struct bookmark *bookmark_of(const struct mirror *m, uint32_t index)
{
	const struct view_replica *e = &m->view.replicas[index];
	return e->role == VIEW_JOINING && m->copies[index]->was_opened ? &m->copies[index]->bookmark
								       : &e->bookmark;
}

bool mirror_layer_is_bookmarked(const struct mirror *m, const struct replica_layer *layers, size_t count,
				size_t index)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		for (size_t k = index; k < u64_min(index + 2, count); k++)
			if (uuid_equal(&bookmark_of(m, i)->layer_id, &layers[k].id))
				return true;
	return false;
}

/* Once a pool is low, only the rebuild that is furthest keeps its place, so that one of them ends. */
bool mirror_hold_is_shared(const struct copy *c, const struct replica_layer *layer)
{
	const struct mirror *m = c->m;
	bool is_shared = false, is_behind = false, is_low = false;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct bookmark *b = bookmark_of(m, i);
		const bool is_above = uuid_equal(&b->layer_id, &layer[1].id);
		struct mirror_pool_space space = {0};
		if (m->options.pool_space && m->view.replicas[i].role == VIEW_MEMBER)
			m->options.pool_space(m->options.ctx, &m->view.replicas[i].pool_id, &space);
		is_low |= space.is_low;
		if (m->copies[i] == c || !(is_above || uuid_equal(&b->layer_id, &layer->id)))
			continue;
		is_shared = true;
		is_behind |=
			m->copies[i]->is_filling && (is_above || b->offset_bytes > c->bookmark.offset_bytes);
	}
	return is_low ? is_behind : is_shared;
}

/* Then the space matters more than the rebuild's time. */
static bool any_pool_is_full(const struct mirror *m)
{
	for (uint32_t i = 0; m->options.pool_space && i < m->view.replica_count; i++) {
		struct mirror_pool_space space = {0};
		m->options.pool_space(m->options.ctx, &m->view.replicas[i].pool_id, &space);
		if (space.is_full && m->view.replicas[i].role == VIEW_MEMBER)
			return true;
	}
	return false;
}

static bool may_hold(const struct mirror *m)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (bookmark_of(m, i)->series)
			return !any_pool_is_full(m);
	return false;
}

struct listing {
	struct reading reading;
	struct replica_layer *layers;
};

static int layers_ask(struct replica *r, struct reading *reading)
{
	return replica_run(r, call_layers(container_of(reading, struct listing, reading)->layers,
					  REPLICA_LAYERS_MAX, reading->count, NULL));
}

struct replica_layer *mirror_layers_list(struct mirror *m, size_t *count)
{
	struct listing l = {{.ask = layers_ask, .count = count},
			    mem_alloc(REPLICA_LAYERS_MAX * sizeof(*l.layers))};
	if (mirror_reading_run(m, &l.reading) != 0)
		*count = 0;
	return l.layers;
}

int mirror_copy_layer_hold(struct copy *c, const struct request *q)
{
	struct block_hash hash;
	/* A replica of 0.3.0 or older, under a primary of its own release, would take the layer for a new snapshot with that id. */
	int err = replica_run(c->replica, call_layer_hashes(q->layer_id, 0, 0, POOL_BLOCK_BYTES, &hash));
	if (!err || mirror_is_unreadable(err))
		err = replica_run(c->replica, call_layer_rename(q->layer_id, q->name));
	mirror_names_changed(c->m);
	c->m->hold.is_refused |=
		err == OXE_UNSUPPORTED || (err == OXE_NOENT && mirror_copy_entry(c)->role == VIEW_MEMBER);
	return err == OXE_NOENT || err == OXE_UNSUPPORTED ? 0 : err;
}

void mirror_hold_seen(struct mirror *m)
{
	m->hold.may_exist = true;
}

bool mirror_snapshot_hold(struct mirror *m, const struct uuid *id)
{
	while (!uuid_is_nil(&m->hold.id) && !mirror_over(m))
		mirror_pause(m, UINT64_MAX);
	if (mirror_over(m) || !may_hold(m))
		return false;
	m->hold.id = *id;
	m->hold.is_refused = false;

	size_t count, held_count = 0;
	struct replica_layer *layers = mirror_layers_list(m, &count);
	const size_t at = mirror_layer_index(layers, count, id);
	for (size_t i = 0; i < count; i++)
		held_count += i != at && layer_name_is_held(layers[i].name);
	bool holds = at < count && held_count < HELD_MAX && !layer_may_differ(&layers[at]) &&
		     !incomplete_name_is(layers[at].name) && mirror_layer_is_bookmarked(m, layers, count, at);
	free(layers);

	char name[POOL_NAME_MAX + 1], text[UUID_TEXT_LEN + 1];
	snprintf(name, sizeof(name), HELD_LAYER_PREFIX "%s", uuid_format(id, text));
	m->hold.may_exist |= holds;
	/* Twice: the rebuild may have copied the old name from a member that the first request had yet to reach. */
	for (unsigned i = 0; holds && i < 2; i++) {
		struct request q = {.kind = REQUEST_LAYER_DELETE, .layer_id = id, .name = name};
		holds = mirror_request_run(m, &q) == 0 && !m->hold.is_refused;
	}
	if (holds)
		LOG_INFO("layer.held", "a deleted snapshot keeps its space until the rebuild has copied it",
			 F_UUID("volume", &m->options.volume_id), F_UUID("layer", id));
	m->hold.id = (struct uuid){{0}};
	m->hold.count++;
	mirror_janitor_look_again(m); /* the rebuild may have ended meanwhile */
	mirror_kick(m);
	return holds;
}

bool mirror_holds_give_way(struct mirror *m)
{
	size_t count;
	bool any = false;
	if (!m->hold.may_exist)
		return false;
	struct replica_layer *layers = mirror_layers_list(m, &count);
	for (size_t i = 0; i < count; i++) {
		if (!layer_name_is_held(layers[i].name) ||
		    (mirror_layer_is_bookmarked(m, layers, count, i) && !any_pool_is_full(m)))
			continue;
		(void)mirror_layer_drop(m, &layers[i].id);
		any = true;
	}
	free(layers);
	return any;
}

int mirror_hold_release(struct mirror *m, const struct uuid *id)
{
	struct request q = {
		.kind = REQUEST_LAYER_DELETE, .layer_id = id, .pending = mirror_copies_in_view(m)};
	assert(!m->serves && m->inside == 0 && !mirror_snapshot_find(m, id));
	if (!m->hold.may_exist)
		return 0;
	mirror_request_ask(m, &q, q.pending);
	if (!q.pending && q.err != OXE_BUSY)
		return q.err;
	mirror_retry_later(m);
	return ORDER_AGAIN;
}
