/*
 * mirror_layers.c: the copies in the view agree on which layers they have.
 *
 * A snapshot was acknowledged when every copy in the view had sealed it, and its deletion when every one had let it go. So a layer that
 * some have and others have not, when an engine starts, is one whose making or deletion nobody was told of: it goes everywhere.
 * A joining copy is asked only for what is above its join layer; the rest is being filled. A name that differs was being changed: nobody was
 * told of either outcome, and the first copy's is taken. But a snapshot that any replica holds as deleted (mirror_hold.c) is deleted.
 */
#include "base/log.h"
#include "data/mirror/mirror_impl.h"

#define LAYERS_MOST_HAVE NARROW(16, 2)

struct lists {
	struct replica_layer *layers[VIEW_REPLICAS_MAX];
	size_t first[VIEW_REPLICAS_MAX], count[VIEW_REPLICAS_MAX]; /* from the first on they count */
	bool has_held;
};

static bool is_named_in(const struct lists *ls, uint32_t index, const struct uuid *id)
{
	return mirror_layer_index(ls->layers[index], ls->count[index], id) < ls->count[index];
}

/* Of a joining copy the new head's; of a member all, or from the join layer on, as `after` says. */
static size_t index_after(const struct lists *ls, uint32_t index, const struct uuid *after)
{
	size_t i = mirror_layer_index(ls->layers[index], ls->count[index], after);
	return i < ls->count[index] ? i + 1 : 0;
}

static int list_ask(struct copy *c, uint32_t index, size_t max, struct lists *ls, size_t *filled)
{
	free(ls->layers[index]);
	ls->layers[index] = mem_zalloc(max * sizeof(struct replica_layer));
	return replica_run(c->replica, call_layers(ls->layers[index], max, &ls->count[index], filled));
}

static bool list_get(struct mirror *m, uint32_t index, struct lists *ls)
{
	struct copy *c = m->copies[index];
	uint64_t session = c->session_number;
	size_t filled = 0;
	int err = list_ask(c, index, LAYERS_MOST_HAVE, ls, &filled);
	if (err == OXE_TOOBIG)
		err = list_ask(c, index, REPLICA_LAYERS_MAX, ls, &filled);
	if (!mirror_copy_answered(c, session, err))
		return false;
	if (err)
		mirror_copy_fail(c, err, "the replica did not return its list of layers");
	for (size_t i = 0; !err && i < ls->count[index]; i++)
		ls->has_held |= layer_name_is_held(ls->layers[index][i].name);
	if (ls->has_held)
		mirror_hold_seen(m);
	if (m->view.replicas[index].role == VIEW_JOINING)
		ls->first[index] =
			c->was_grafted ? index_after(ls, index, &m->view.replicas[index].join_id) : filled;
	return !err;
}

static bool lists_get(struct mirror *m, struct lists *ls)
{
	uint32_t in_view = mirror_copies_in_view(m);
	bool done = true;
	for (uint32_t i = 0; done && i < m->view.replica_count; i++)
		if (in_view >> i & 1)
			done = list_get(m, i, ls);
	return done;
}

/* V8: an earlier snapshot in a joining copy's old chain must not count as one that was sealed since the join. Its rebuild may be deleting it. */
static bool old_chains_check(struct mirror *m, const struct lists *ls)
{
	const uint32_t member = (uint32_t)__builtin_ctz(mirror_copies_members(m));
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		for (size_t j = index_after(ls, member, &m->view.replicas[i].join_id);
		     j > 0 && j < ls->count[member]; j++)
			if (!m->copies[i]->was_grafted &&
			    mirror_layer_index(ls->layers[i], ls->first[i], &ls->layers[member][j].id) <
				    ls->first[i]) {
				mirror_copy_fail(
					m->copies[i], OXE_EXISTS,
					"the replica has an older snapshot with the id of a new one");
				return false;
			}
	return true;
}

/* One copy has it; has this other one, if it should? */
static bool should_have(const struct mirror *m, const struct lists *ls, uint32_t owner, size_t layer,
			uint32_t other)
{
	const struct view_replica *e = &m->view.replicas[other];
	return e->role == VIEW_MEMBER || layer >= index_after(ls, owner, &e->join_id);
}

static bool is_in_all(const struct mirror *m, const struct lists *ls, uint32_t owner, size_t layer)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (ls->layers[i] && i != owner && should_have(m, ls, owner, layer, i) &&
		    !is_named_in(ls, i, &ls->layers[owner][layer].id))
			return false;
	return true;
}

static bool layer_drop_everywhere(struct mirror *m, const struct replica_layer *layer)
{
	struct request q = {
		.kind = REQUEST_LAYER_DELETE, .layer_id = &layer->id, .pending = mirror_copies_in_view(m)};
	LOG_INFO("layer.dropped", "deleted a snapshot that existed on only some replicas",
		 F_UUID("volume", &m->options.volume_id), F_UUID("layer", &layer->id),
		 F_STR("name", layer->name), F_U64("epoch", m->view.epoch));
	mirror_request_ask(m, &q, q.pending);
	if (q.is_left_to_rebuild && !q.pending) {
		q.pending = mirror_copies_in_view(m);
		mirror_request_ask(m, &q, q.pending);
	}
	return !q.pending && !q.refused;
}

/* It is made everywhere before the next write (mirror_seal.c). One that no copy was heard to make is not, though some may have. */
static bool is_ordered(const struct mirror *m, const struct uuid *id)
{
	const struct order *o;
	list_for_each (o, &m->orders, link)
		if (o->kind == ORDER_SNAPSHOT && uuid_equal(o->id, id))
			return o->has_begun;
	return false;
}

static bool may_be_dropped(const struct mirror *m, const struct lists *ls, uint32_t owner, size_t layer)
{
	const struct replica_layer *l = &ls->layers[owner][layer];
	return l->name[0] != '~' && !is_in_all(m, ls, owner, layer) && !is_ordered(m, &l->id);
}

static bool lists_compare(struct mirror *m, const struct lists *ls)
{
	bool done = true;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		for (size_t j = ls->first[i]; done && ls->layers[i] && j < ls->count[i]; j++)
			if (may_be_dropped(m, ls, i, j))
				done = layer_drop_everywhere(m, &ls->layers[i][j]);
	return done;
}

/* The janitor would merge these, but a rebuild may begin first, and then has to compare the whole volume (mirror_fill.c). Errors are left to it. */
static void odd_internal_layers_drop(struct mirror *m, const struct lists *ls)
{
	if (view_count(&m->view, VIEW_JOINING) || !mirror_view_is_recorded(m))
		return;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		for (size_t j = 0; j < ls->count[i]; j++) {
			const struct replica_layer *l = &ls->layers[i][j];
			struct request q = {
				.kind = REQUEST_LAYER_DELETE, .layer_id = &l->id, .pending = 1u << i};
			if (pool_name_is_system(l->name) && !is_in_all(m, ls, i, j) &&
			    !mirror_layer_is_needed(m, &l->id))
				mirror_request_ask(m, &q, q.pending);
		}
}

/* ---- names ----------------------------------------------------------------------------------------------------------------- */

static const struct replica_layer *named_first(const struct lists *ls, const struct uuid *id)
{
	const struct replica_layer *first = NULL;
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX && (!first || ls->has_held); i++)
		for (size_t j = ls->first[i]; j < ls->count[i]; j++) {
			if (!uuid_equal(&ls->layers[i][j].id, id))
				continue;
			if (!first || layer_name_is_held(ls->layers[i][j].name))
				first = &ls->layers[i][j];
			break;
		}
	return first;
}

static bool rename_one(struct mirror *m, uint32_t index, const struct replica_layer *wanted)
{
	struct request q = {.kind = REQUEST_RENAME,
			    .layer_id = &wanted->id,
			    .name = wanted->name,
			    .pending = 1u << index};
	mirror_names_changed(m);
	LOG_INFO("layer.renamed", "completed a snapshot rename that had reached only some replicas",
		 F_UUID("volume", &m->options.volume_id), F_UUID("layer", &wanted->id),
		 F_STR("name", wanted->name), F_U64("epoch", m->view.epoch));
	mirror_request_ask(m, &q, q.pending);
	return mirror_all_answered(m, &q, 1u << index);
}

static bool names_even(struct mirror *m, const struct lists *ls)
{
	bool done = true;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		for (size_t j = ls->first[i]; done && j < ls->count[i]; j++) {
			const struct replica_layer *l = &ls->layers[i][j], *first = named_first(ls, &l->id);
			if (strcmp(l->name, first->name) != 0)
				done = rename_one(m, i, first);
		}
	return done;
}

/* ---- the snapshots that there are ------------------------------------------------------------------------------------------ */

static void snapshots_take(struct mirror *m, const struct lists *ls)
{
	uint32_t i = (uint32_t)__builtin_ctz(mirror_copies_members(m));
	mirror_snapshots_forget(m);
	m->snapshots_are_known = true;
	for (size_t j = 0; j < ls->count[i]; j++) {
		const struct replica_layer *l = &ls->layers[i][j];
		if (!pool_name_is_system(named_first(ls, &l->id)->name) && is_in_all(m, ls, i, j))
			mirror_snapshot_note(m, &l->id, l->name, l->size_bytes, l->created_wall_ns);
	}
}

bool mirror_layers_agree(struct mirror *m)
{
	struct lists *ls = mem_zalloc(sizeof(*ls));
	bool done = lists_get(m, ls) && old_chains_check(m, ls) && lists_compare(m, ls) && names_even(m, ls);
	if (done) {
		snapshots_take(m, ls);
		odd_internal_layers_drop(m, ls);
	}
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++)
		free(ls->layers[i]);
	free(ls);
	return done;
}
