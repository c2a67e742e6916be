/*
 * making.c: creates one replica of a new volume.
 *
 * A disk that hangs does not give a request back. So the calls run in a fiber of their own, which is left behind once the pool's node reports the
 * disk as stalled. The volume's keeper can then say why it waits, and can delete the volume.
 */
#include "control/volume/replicated/keeper/private.h"

#include "control/context/node_impl.h"
#include "data/replica/call.h"
#include "data/store/pool_trash.h"

static constexpr uint64_t LOOK_NS = 250 * NS_PER_MS; /* at the pool's record */

/* Freed by its fiber if it is abandoned, and else by the caller. */
struct making {
	struct node *node;
	struct replica *replica;
	struct volume_spec spec;
	struct uuid origin_layer_id, entry_id;
	uint64_t epoch;
	struct waitq ended;
	bool is_done, is_abandoned;
	int err;
};

/* To clone an entry of the trash is to take it over. If the volume has a new id, the replica's keepsake gets it too: an engine believes no
 * other, and needs it for V14 and V22. */
static int undelete(const struct making *m, struct replica_state *state)
{
	struct replica *r = m->replica;
	int err = state->exists ? 0 : replica_run(r, call_clone(&m->spec, &m->entry_id));
	if (!err && !state->exists)
		err = replica_run(r, call_open(m->epoch, &m->spec.id, state));
	struct keepsake *k = mem_alloc(sizeof(*k));
	if (!err && keepsake_decode(state->keepsake, state->keepsake_bytes, k) == 0 &&
	    !uuid_equal(&k->view.volume_id, &m->spec.id)) {
		if (view_is_reverting(&k->view))
			k->view.revert_layer_id =
				layer_id_follow(k->view.revert_layer_id, &k->view.volume_id, &m->spec.id);
		k->view.volume_id = m->spec.id;
		const uint32_t len_bytes =
			keepsake_encode(&k->view, k->record, k->record_bytes, state->keepsake);
		err = replica_run(r, call_keep(KEEPSAKE_NOTE, state->keepsake, len_bytes));
	}
	free(k);
	return err;
}

/* With the volume's own id as engine and the first view's epoch, a repeat is the same engine opening again, and every real engine is newer. */
static void making_main(void *arg)
{
	struct making *m = arg;
	struct node *n = m->node;
	struct replica *r = m->replica;
	struct replica_state *state = mem_zalloc(sizeof(*state));
	m->err = replica_run(r, call_open(m->epoch, &m->spec.id, state));
	if (!m->err && !m->is_abandoned) /* else the volume may have been deleted meanwhile */
		m->err = !uuid_is_nil(&m->entry_id) ? undelete(m, state)
			 : uuid_is_nil(&m->origin_layer_id)
				 ? replica_run(r, call_create(&m->spec))
				 : replica_run(r, call_clone(&m->spec, &m->origin_layer_id));
	m->replica = nullptr;
	r->ops->close(r);
	free(state);
	m->is_done = true;
	if (m->is_abandoned)
		free(m);
	else
		waitq_wake_all(&m->ended);
	group_done(&n->keepers);
}

static bool is_stalled(const struct node *n, const struct uuid *pool_id)
{
	const struct fact_pool *pool = facts_pool(&n->meta->facts, pool_id);
	return pool && pool->is_stalled;
}

int replica_make(const struct replicated *v, const struct fact_volume *f, const struct uuid *pool_id)
{
	struct node *n = v->node;
	if (is_stalled(n, pool_id))
		return OXE_TIMEOUT;
	const struct fact_view *view = facts_view(&n->meta->facts, &v->id);
	const bool undeletes = !uuid_is_nil(&f->undeleted_from);
	if (undeletes && (!view || !uuid_is_nil(&view->engine_id)))
		return OXE_NOTREADY;
	struct making *m = mem_alloc(sizeof(*m));
	*m = (struct making){.node = n,
			     .replica = pool_way_new(n, n->options.rt, pool_id, &v->id),
			     .spec = {.id = v->id, .size_bytes = f->size_bytes, .lba_bytes = f->lba_bytes},
			     .origin_layer_id = f->origin_layer_id,
			     .entry_id = f->undeleted_from,
			     .epoch = undeletes ? view->epoch : CREATE_EPOCH};
	memcpy(m->spec.name, f->name, sizeof(m->spec.name));
	waitq_init(&m->ended);
	group_add(&n->keepers, 1);
	fiber_spawn(n->options.rt, "mirrored.make", making_main, m);
	while (!m->is_done && !is_stalled(n, pool_id))
		(void)waitq_wait_until(&m->ended, rt_now_ns(n->options.rt) + LOOK_NS);
	if (!m->is_done) {
		m->is_abandoned = true;
		if (m->replica)
			m->replica->ops->abort(m->replica);
		return OXE_TIMEOUT;
	}
	int err = m->err;
	free(m);
	return err;
}
