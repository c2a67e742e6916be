/* local_points.c: keeps restore points out of the way of calls that a pool refuses while something is open. See local.h. */
#include "control/volume/local/local.h"

#include "data/store/point_layer.h"

void point_calls_stop(struct node_pool *p)
{
	p->point_stops++;
	while (p->point_calls)
		waitq_wait(&p->points_changed);
}

int point_calls_resume(struct node_pool *p, int err)
{
	p->point_stops--;
	waitq_wake_all(&p->points_changed);
	return err;
}

struct later {
	const struct uuid *snapshot_id;
	struct id_list hidden;
};

static bool later_add(void *ctx, const struct layer_info *l)
{
	struct later *later = ctx;
	if (uuid_equal(&l->id, later->snapshot_id))
		later->hidden.count = 0;
	else if (!l->is_origins && point_snapshot_name_is(l->name))
		id_push(&later->hidden, &l->id);
	return true;
}

int local_volume_revert(struct node_pool *p, const struct uuid *volume_id, const struct uuid *snapshot_id,
			const struct uuid *head_id)
{
	struct later later = {snapshot_id};
	struct volume_info now;
	point_calls_stop(p);
	int err = volume_get(p->pool, volume_id, &now);
	/* A damaged chain is often the reason for the revert. The sender then finds that its snapshots are of another line. */
	if (!err && !now.open_count)
		(void)!volume_chain(p->pool, volume_id, later_add, &later);
	for (size_t i = 0; !err && i < later.hidden.count; i++)
		err = snapshot_delete(p->pool, &later.hidden.ids[i]);
	free(later.hidden.ids);
	return point_calls_resume(p, err ?: volume_revert(p->pool, volume_id, snapshot_id, head_id));
}
