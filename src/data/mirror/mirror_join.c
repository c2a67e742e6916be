/*
 * mirror_join.c: the stages of a rebuilding replica (V8).
 *
 *     begun      it takes new writes in a layer of their own, the join layer
 *     has_chain  every layer below that has been copied to it
 *     grafted    the join layer has been put upon them, or may have been
 */
#include "data/mirror/mirror_impl.h"

void mirror_join_role_changed(struct copy *c, enum view_role now)
{
	if (now != VIEW_MEMBER)
		c->has_chain = c->was_grafted = false;
}

/* Its new head may be on its chain already: then the join was ended, and the view does not know yet. */
bool mirror_join_begin(struct copy *c, const struct uuid *join_id)
{
	uint64_t session = c->session_number;
	const struct replica_state *s = &c->state;
	if (s->is_joining && uuid_equal(&s->join_id, join_id))
		return true;
	int err = replica_run(c->replica, call_join_begin(join_id, c->m->size_bytes));
	if (!mirror_copy_answered(c, session, err))
		return false;
	if (err)
		mirror_copy_fail(c, err, "the replica could not start a new layer");
	mirror_copy_join_set(c, !err, join_id);
	return !err;
}

void mirror_join_chain_copied(struct copy *c)
{
	c->has_chain = true;
}

bool mirror_join_end(struct copy *c)
{
	const uint64_t session = c->session_number;
	c->was_grafted = true;
	const int err = replica_run(c->replica, call_join_end());
	if (!mirror_copy_answered(c, session, err))
		return false;
	if (err)
		mirror_copy_fail(c, err, "cannot link the replica's new writes to its rebuilt layers");
	else
		mirror_copy_join_set(c, false, NULL);
	return !err;
}

int mirror_join_end_if_whole(struct copy *c)
{
	uint64_t session = c->session_number;
	bool was_grafted = c->was_grafted;
	if (!c->state.is_joining)
		return 0;
	c->was_grafted = true;
	int err = replica_run(c->replica, call_join_end());
	if (!mirror_copy_answered(c, session, err) || c->session == MIRROR_STALE)
		return OXE_NOTREADY;
	mirror_copy_join_set(c, err != 0, NULL);
	c->was_grafted = was_grafted || !err;
	return err == OXE_INVAL ? OXE_BUSY : err;
}

bool mirror_copy_has_layer(struct copy *c, const struct uuid *id, bool *has)
{
	struct replica_layer *layers = mem_zalloc(REPLICA_LAYERS_MAX * sizeof(*layers));
	uint64_t session = c->session_number;
	size_t count = 0;
	int err = replica_run(c->replica, call_layers(layers, REPLICA_LAYERS_MAX, &count, NULL));
	bool answered = mirror_copy_answered(c, session, err);
	*has = answered && !err && mirror_layer_index(layers, count, id) < count;
	if (answered && err)
		mirror_copy_fail(c, err, "the replica did not return its list of layers");
	free(layers);
	return answered && !err;
}

/* A joining copy without a new head has it on its chain already, unless its pool is not the one it was. */
bool mirror_join_is_sound(struct copy *c)
{
	struct view_replica *e = mirror_copy_entry(c);
	bool has;
	if (e->role != VIEW_JOINING || (c->state.is_joining && uuid_equal(&c->state.join_id, &e->join_id)))
		return true;
	if (!mirror_copy_has_layer(c, &e->join_id, &has))
		return false;
	c->was_grafted |= has;
	c->has_chain |= c->was_grafted;
	if (!c->was_grafted)
		mirror_copy_fail(c, OXE_NOENT, "the layer that held the replica's new writes is missing");
	return c->was_grafted;
}
