/* engine_wanted.c: the primary's end of a route, whichever node the client is on. See engine_route.h. */
#include "data/export/engine_internal.h"

#include "base/lease_token.h"

#include <stdio.h>

/* ---- reactors ---- */

struct rt *engines_pinned_reactor(const struct engines *set, const struct uuid *volume_id)
{
	const struct engine_pin *pin;
	list_for_each (pin, &set->pins, link)
		if (uuid_equal(&pin->volume_id, volume_id))
			return pin->rt;
	return NULL;
}

void engines_pin(struct engines *set, const struct uuid *volume_id, struct engine_pin *pin)
{
	struct engine_target target;
	struct rt *rt = engines_pinned_reactor(set, volume_id);
	if (!rt && engine_resolve_volume(set, volume_id, &target) == 0)
		rt = engine_target_reactor(&target);
	if (!rt && set->router.reactor)
		rt = set->router.reactor(set->router.ctx, volume_id);
	if (!rt) {
		uint32_t loads[RT_REACTORS_MAX] = {0};
		const struct engine_pin *other;
		list_for_each (other, &set->pins, link)
			loads[rt_index(other->rt)]++;
		rt = rt_least_loaded(set->rt, loads);
	}
	*pin = (struct engine_pin){.volume_id = *volume_id, .rt = rt};
	list_add_tail(&set->pins, &pin->link);
}

void engines_unpin(struct engine_pin *pin)
{
	list_del(&pin->link);
}

/* ---- opening ---- */

void engines_records_wait(struct engines *set)
{
	if (set->router.records_wait)
		set->router.records_wait(set->router.ctx);
}

void engines_await(struct engines *set, const struct uuid *volume_id)
{
	if (set->router.awaited)
		set->router.awaited(set->router.ctx, volume_id);
}

static int mirror_served_wait(struct engine_mirror *m, uint64_t deadline_ns)
{
	m->users++;
	int err = mirror_wait(m->mirror, deadline_ns);
	m->users--;
	return err;
}

int engines_mirror_wait(struct engines *set, const struct uuid *volume_id, uint64_t deadline_ns)
{
	for (;;) {
		struct engine_mirror *m = engine_mirror_find(set, volume_id);
		int err = m ? mirror_served_wait(m, deadline_ns) : OXE_SHUTDOWN;
		if (!engine_is_lost(err))
			return err;
		engines_await(set, volume_id);
		if (!waitq_wait_until(&set->mirror_added, deadline_ns))
			return OXE_TIMEOUT;
	}
}

/* No revert or restore begins while the handle is open, but one may be under way: OXE_NOTREADY. */
static int content_note(struct engine *e, const struct uuid *volume_id)
{
	const struct engine_router *router = &e->set->router;
	const struct engine_mirror *m = engine_mirror_find(e->set, volume_id);
	struct engine_primary primary = {0};
	char why[ENGINE_WHY_SIZE];
	e->content.stamp = incarnation_stamp(e->snapshot);
	if (!m || !router->locate || !uuid_equal(&e->target.id, volume_id))
		return 0;
	(void)router->locate(router->ctx, volume_id, &primary, why);
	e->content.stamp = incarnation_stamp(primary.incarnation);
	e->content.replaced_ns = primary.replaced_ns;
	return mirror_last_revert(m->mirror, &e->content.revert_id) ? 0 : OXE_NOTREADY;
}

int engine_open_wanted(struct engines *set, const struct engine_wanted *wanted, uint64_t deadline_ns,
		       struct engine **out)
{
	struct engine_mirror *m = engine_mirror_find(set, &wanted->volume_id);
	struct replica_layer layer = {.id = wanted->id};
	struct engine *e;
	int err = m ? mirror_served_wait(m, deadline_ns) : 0; /* only then does it know its snapshots */
	if (!err && uuid_is_nil(&layer.id))
		err = m ? engine_mirror_snapshot(m, wanted->snapshot, NULL, &layer) : OXE_SHUTDOWN;
	if (!err)
		err = engine_open_id(set, &layer.id, &e);
	if (err)
		return err;

	err = engine_is_of_volume(e, &wanted->volume_id) ? engine_wait(e, deadline_ns) : OXE_NOENT;
	if (!err)
		err = content_note(e, &wanted->volume_id);
	if (!err)
		err = engine_fence_join(e);
	if (!err && !wanted->client.is_read_only)
		engines_lease_refresh(set, &wanted->volume_id, &wanted->client.token);
	struct engine_client client = wanted->client;
	client.host.is_set = true;
	if (!err && !engine_target_is_snapshot(&e->target))
		engines_writer_refresh(set, &wanted->volume_id, &client);
	if (uuid_is_nil(&client.token) && !client.is_read_only && set->lease.unleased_token)
		client.token = set->lease.unleased_token(set->lease.ctx, &wanted->volume_id);
	if (!err && engine_admit(e, &client) == OXE_NOTREADY)
		err = OXE_NOTREADY;
	if (err)
		engine_close(e);
	else
		*out = e;
	return err;
}

void engine_grant_get(const struct engine *e, struct engine_grant *out)
{
	RT_CLAIM(e->rt);
	assert(!e->route);
	const char *at = strchr(e->target.name, '@');
	*out = (struct engine_grant){.info = *engine_info(e),
				     .content = e->content,
				     .is_read_only = e->read_only,
				     .refusal = e->refusal};
	if (lease_token_is_unleased(&e->client.token))
		out->unleased_token = e->client.token;
	snprintf(out->snapshot, sizeof(out->snapshot), "%s", at ? at + 1 : "");
}

void engine_layers_walk(const struct engine *e, bool (*fn)(void *ctx, const struct replica_layer *layer),
			void *ctx)
{
	RT_CLAIM(e->rt);
	mirror_snapshot_walk(e->target.mirror->mirror, fn, ctx);
}

/* ---- requests ---- */

int engine_request_run(struct engine *e, const struct engine_request *q)
{
	switch (q->kind) {
	case ENGINE_REQUEST_READ:
		return engine_read(e, q->data, q->offset_bytes, q->len_bytes);
	case ENGINE_REQUEST_WRITE:
		return engine_write(e, q->data, q->offset_bytes, q->len_bytes, q->vol_flags);
	case ENGINE_REQUEST_ZERO:
		return engine_zero(e, q->offset_bytes, q->len_bytes, q->vol_flags);
	case ENGINE_REQUEST_TRIM:
		return engine_trim(e, q->offset_bytes, q->len_bytes);
	case ENGINE_REQUEST_FLUSH:
		return engine_flush(e);
	case ENGINE_REQUEST_EXTENTS:
		return engine_extents(e, q->since_snapshot, q->offset_bytes, q->len_bytes, q->extents,
				      q->max_extents, q->extent_count);
	case ENGINE_REQUEST_SNAPSHOTS: {
		RT_VISIT(e->rt);
		engine_snapshot_walk(e, q->each_snapshot, q->data);
		return 0;
	}
	}
	return OXE_INVAL;
}
