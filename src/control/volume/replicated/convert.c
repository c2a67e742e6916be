/* convert.c: stores the record by which a local volume becomes a replicated one. keeper/adoption.c does the rest. */
#include "control/volume/replicated/replicated.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/record/node_bounds.h"

static struct fact_volume record_of(struct node *n, const struct found *from, const struct volume_wish *wish)
{
	struct fact_volume f = {.id = from->volume.id,
				.home_id = n->id,
				.size_bytes = from->volume.size_bytes,
				.lba_bytes = from->volume.lba_bytes,
				.state = FACT_ADOPTING,
				.key = from->volume.key,
				.created_wall_ns = from->volume.created_wall_ns,
				.wish = *wish,
				.placed = {from->p->id},
				.placed_count = wish->replicas > 0};
	memcpy(f.name, from->volume.name, sizeof(f.name));
	memcpy(f.first_pool, from->p->name, sizeof(f.first_pool));
	engines_limit_get(n->options.engines, &f.id, &f.limits);
	return f;
}

static int record_write(struct node *n, const struct found *from, const struct volume_wish *wish,
			const struct volume_requests *requests, struct node_why *why)
{
	if (!from->p->has_limits)
		return why_set(why, OXE_NOTREADY, "pool \"%s\" is still being opened", from->p->name);
	if (from->p->identity.hold != POOL_HOLD_NONE) {
		why_set(why, OXE_BUSY, "%s", from->p->condition.message);
		why_hint(why, "%s", from->p->condition.hint);
		return OXE_BUSY;
	}
	struct fact_volume f = record_of(n, from, wish);
	f.requests = *requests;
	f.requests.revert_id = (struct uuid){0};
	if (data_key_is_missing(n, &f))
		return why_failed(why, OXE_NOKEY, "cannot replicate \"%s\"", f.name);
	struct view *view = mem_zalloc(sizeof(*view));
	*view = (struct view){.volume_id = f.id, .epoch = 1, .replica_count = 1};
	view->replicas[0] = (struct view_replica){.pool_id = from->p->id, .role = VIEW_MEMBER};
	int err = bounds_volume_check(&n->meta->facts, &n->id, view, why);
	if (!err)
		err = replicated_record_create(n, &f, view, nullptr, why);
	free(view);
	if (!err)
		LOG_INFO("volume.adopting", "converting a local volume to a replicated volume",
			 F_UUID("volume", &f.id), F_STR("volume_name", f.name), F_UUID("pool", &from->p->id));
	return err;
}

int replicated_adopt(struct node *n, const char *ref, const struct volume_wish *wish, struct uuid *id,
		     struct node_why *why)
{
	struct volume_requests requests;
	struct found from;
	if (!n->meta->is_known)
		return node_meta_away(n, why);
	int err = volume_enter(n, ref, &from, why);
	if (err)
		return err;
	*id = from.volume.id;
	local_requests_get(from.p, id, &requests);
	err = volume_get(from.p->pool, id, &from.volume); /* it may have changed meanwhile */
	why_failed(why, err, "cannot replicate \"%s\"", ref);
	if (!err)
		err = replicated_adoption_check(from.p->pool, id, why);
	if (!err)
		err = volume_complete_check(n, id, from.volume.name, "replicate", why);
	if (!err)
		err = replicated_name_is_free(n, from.volume.name, id, why);
	if (!err)
		err = replicated_reaps_are_over(n, id, why);
	if (!err)
		err = record_write(n, &from, wish, &requests, why);
	pool_leave(from.p, err);
	return err ? err : replicated_serve_wait(n, id, why);
}
