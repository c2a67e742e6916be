/*
 * mirror_janitor.c: layers that no user named are merged away when no copy needs them any more.
 *
 *     the view's seals       until all have sealed
 *     a copy's join layer    until it is a member
 *     an absent copy's seal  until it is back; at the latest until it has been away for absent_max_ns, or absent_max_bytes were written since
 *                            it left, as far as this engine knows, or a pool needs the space (mirror_space.c).
 *                            Then the view lets go of it: should the copy return, it is compared whole
 *     an interrupted rebuild's join layer, and the two at its bookmark: like an absent copy's seal
 *
 * While somebody joins all of them stay: one may be the last that both have. What is wanted of them besides (who differs where) is in the view,
 * so that merging one too early costs time, and no data.
 */
#include "base/log.h"
#include "data/mirror/mirror_impl.h"

#define LOOK_AGAIN_NS (NS_PER_S)
#define LAYERS_FEW    32u /* every volume that starts is cleaned, and a list of REPLICA_LAYERS_MAX has 400 KiB */

bool mirror_layer_is_needed(const struct mirror *m, const struct uuid *id)
{
	for (uint32_t i = 0; i < m->view.seal_count; i++)
		if (uuid_equal(&m->view.seals[i], id))
			return true;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		const struct view_replica *e = &m->view.replicas[i];
		if (uuid_equal(&e->seal_id, id) || uuid_equal(&e->join_id, id))
			return true;
		if (e->bookmark.series && uuid_equal(&m->copies[i]->left_join_id, id))
			return true;
	}
	return false;
}

static bool may_clean(const struct mirror *m)
{
	return m->serves && mirror_view_is_recorded(m) && m->view.seal_count == 0 &&
	       view_count(&m->view, VIEW_JOINING) == 0;
}

/* ---- what absent copies need ----------------------------------------------------------------------------------------------- */

void mirror_absence_begin(struct copy *c)
{
	c->absent_since_ns = rt_now_ns(c->m->rt);
	c->absent_since_bytes = c->m->written_bytes;
	c->must_let_go = false;
}

void mirror_layers_give_up(struct copy *c)
{
	c->must_let_go = true;
}

void mirror_janitor_look_again(struct mirror *m)
{
	m->cleaned_epoch = 0;
}

static bool is_over_the_limit(const struct mirror *m, const struct copy *c)
{
	uint64_t max_bytes = m->options.absent_max_bytes ? m->options.absent_max_bytes : m->size_bytes;
	bool is_long_gone = rt_now_ns(m->rt) - c->absent_since_ns >= m->options.absent_max_ns ||
			    m->written_bytes - c->absent_since_bytes >= max_bytes;
	/* V20: the seal may be all that proves this replica's copy of a lost block. */
	return c->is_damaged || (is_long_gone && m->lost_blocks != LOST_BLOCKS_FOUND) ||
	       mirror_space_is_short(c);
}

/* Not an order, because those wait for unfinished writes, and these may be waiting for the space. */
void mirror_step_let_go(struct mirror *m, uint32_t copies)
{
	mirror_gate_hold(m);
	struct view *next = mirror_change_begin(m, true);
	for (uint32_t i = 0; i < next->replica_count; i++) {
		if (!(copies >> i & 1))
			continue;
		assert(next->replicas[i].role == VIEW_ABSENT);
		view_replica_unknown(&next->replicas[i]);
	}
	(void)mirror_change_end(m, next, "view.let_go",
				"stopped keeping layers for an offline replica; it needs a full comparison "
				"if it returns");
}

static void limits_check(struct mirror *m)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		struct copy *c = m->copies[i];
		if (mirror_holds_layers(&m->view.replicas[i]) && !c->must_let_go && is_over_the_limit(m, c)) {
			c->must_let_go = true;
			mirror_kick(m);
		}
	}
}

static bool somebody_holds_layers(const struct mirror *m)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (mirror_holds_layers(&m->view.replicas[i]))
			return true;
	return false;
}

/* ---- merging away ---------------------------------------------------------------------------------------------------------- */

static int janitor_inside(struct mirror *m, struct request *q)
{
	/* A new snapshot may have taken the id of a held layer since that was listed. */
	if (m->hold.may_exist &&
	    (mirror_snapshot_find(m, q->layer_id) || (!q->has_begun && !list_empty(&m->orders))))
		return OXE_BUSY;
	return !mirror_view_is_recorded(m) || mirror_layer_is_needed(m, q->layer_id) ? OXE_BUSY : 0;
}

bool mirror_layer_drop(struct mirror *m, const struct uuid *id)
{
	struct request q = {.kind = REQUEST_LAYER_DELETE, .layer_id = id, .inside = janitor_inside};
	int err = mirror_request_run(m, &q);
	if (err && err != OXE_BUSY && err != OXE_FENCED && err != OXE_SHUTDOWN)
		LOG_INFO("layer.kept", "cannot delete an unused layer yet",
			 F_UUID("volume", &m->options.volume_id), F_UUID("layer", id), F_ERR(err));
	if (!err)
		mirror_space_merge_began(m);
	return !err;
}

/* Inside the gate. SIZE_MAX: nobody said. *list is replaced, and the caller's to free. */
static size_t layers_not_needed(struct mirror *m, uint32_t index, struct replica_layer **list)
{
	size_t count = 0, kept = 0;
	if (!(mirror_copies_members(m) >> index & 1))
		return 0;
	struct copy *c = m->copies[index];
	if (c->session != MIRROR_OPEN)
		return SIZE_MAX;
	uint64_t session = c->session_number;
	struct replica_layer *layers = *list = mem_realloc(*list, LAYERS_FEW * sizeof(*layers));
	int err = replica_run(c->replica, call_layers(layers, LAYERS_FEW, &count, NULL));
	if (err == OXE_TOOBIG) {
		layers = *list = mem_realloc(*list, REPLICA_LAYERS_MAX * sizeof(*layers));
		err = replica_run(c->replica, call_layers(layers, REPLICA_LAYERS_MAX, &count, NULL));
	}
	if (!mirror_copy_answered(c, session, err) || err)
		return SIZE_MAX;
	for (size_t i = 0; i < count; i++)
		if (pool_name_is_system(layers[i].name) && !mirror_layer_is_needed(m, &layers[i].id) &&
		    !mirror_layer_is_bookmarked(m, layers, count, i))
			layers[kept++] = layers[i];
	return kept;
}

/* Every member is asked: a deletion that a crash cut short leaves the layer in only some. False: there is something left to do, later. */
static bool clean(struct mirror *m)
{
	struct replica_layer *layers = NULL;
	bool done = true;
	for (uint32_t index = 0; done && index < m->view.replica_count; index++) {
		size_t count = SIZE_MAX;
		if (mirror_gate_enter(m) == 0) {
			count = layers_not_needed(m, index, &layers);
			mirror_gate_leave(m);
		}
		done = count != SIZE_MAX;
		for (size_t i = 0; done && i < count; i++)
			done = may_clean(m) && mirror_layer_drop(m, &layers[i].id);
	}
	free(layers);
	return done;
}

/* After each change of the view there may be layers that nobody needs any more. */
void mirror_janitor_fiber(void *arg)
{
	struct mirror *m = arg;
	while (!mirror_over(m)) {
		uint64_t epoch = m->view.epoch, holds = m->hold.count;
		if (!may_clean(m) || (m->cleaned_epoch == epoch && !somebody_holds_layers(m))) {
			mirror_pause(m, UINT64_MAX);
			continue;
		}
		limits_check(m);
		if (m->cleaned_epoch != epoch && clean(m) && holds == m->hold.count)
			m->cleaned_epoch = epoch;
		else if (!mirror_over(m))
			mirror_pause(m, rt_now_ns(m->rt) + LOOK_AGAIN_NS);
	}
	group_done(&m->fibers);
}
