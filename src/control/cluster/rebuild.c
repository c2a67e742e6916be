/* rebuild.c: see rebuild.h, whose table this is. */
#include "control/cluster/rebuild.h"

/* Within an epoch, replicas are only ever dropped (V22). */
static bool is_newer(const struct view *v, const struct view *than)
{
	return v->epoch != than->epoch ? v->epoch > than->epoch : v->dropped > than->dropped;
}

static const struct rebuild_claim *newest_of(const struct rebuild_claim *claims, size_t count,
					     const struct uuid *volume_id, uint32_t *found)
{
	const struct rebuild_claim *newest = NULL;
	*found = 0;
	for (size_t i = 0; i < count; i++) {
		const struct rebuild_claim *c = &claims[i];
		if (!uuid_equal(&c->volume_id, volume_id))
			continue;
		++*found;
		if (c->keepsake && uuid_equal(&c->keepsake->view.volume_id, volume_id) &&
		    (!newest || is_newer(&c->keepsake->view, &newest->keepsake->view)))
			newest = c;
	}
	return newest;
}

/* It has to say something, too: a copy that lost its keepsake may have lost more. */
static bool was_found(const struct rebuild_claim *claims, size_t count, const struct uuid *volume_id,
		      const struct uuid *pool_id)
{
	for (size_t i = 0; i < count; i++)
		if (claims[i].keepsake && uuid_equal(&claims[i].volume_id, volume_id) &&
		    uuid_equal(&claims[i].pool_id, pool_id))
			return true;
	return false;
}

/* No engine has it, and one of before may still have a lease to read (V5). */
static void view_begin(struct view *view)
{
	view->engine_id = (struct uuid){{0}};
	view->epoch++;
	view_dropped_remove(view);
	view->must_wait = true;
	view->progress.cache = (struct view_cache){0};
	view->progress.members_epoch = view->progress.whole_mark =
		0; /* a keepsake has its replica's marks there */
}

void rebuild_plan(const struct rebuild_claim *claims, size_t count, const struct uuid *volume_id,
		  struct rebuild_plan *out)
{
	*out = (struct rebuild_plan){.verdict = REBUILD_UNKNOWN};
	out->newest = newest_of(claims, count, volume_id, &out->copies_found);
	if (!out->newest)
		return;
	out->view = out->newest->keepsake->view;
	view_begin(&out->view);
	for (uint32_t i = 0; i < out->view.replica_count; i++)
		if (!was_found(claims, count, volume_id, &out->view.replicas[i].pool_id))
			*(out->view.replicas[i].role == VIEW_MEMBER ? &out->missing : &out->unheard) |= 1u
													<< i;
	out->verdict = out->missing || out->unheard ? REBUILD_MISSING : REBUILD_CAN;
}
