/* node_delete.c: a volume is deleted only if no host has it or is about to, which is known in this folder. */
#include "control/access/access.h"

#include "control/record/labels.h"
#include "control/record/share.h"
#include "data/export/engine_incomplete.h"
#include "data/export/engine_instant.h"

static int volume_delete_unused(struct node *n, const char *ref, const struct disposal *how,
				struct node_why *why)
{
	struct volume_ref v;
	bool has_begun = false;
	int err = volume_resolve(n, ref, &v, why);
	if (err == OXE_NOENT && ref_is_deleted(n, ref))
		return 0;
	if (!err)
		err = v.ops->delete_check(&v, &has_begun, why);
	if (!err && !has_begun)
		err = attached_check(n, &v.id, v.name, why);
	if (!err)
		err = v.ops->destroy(&v, how, why);
	if (!err)
		lease_forget_local(n, &v.id);
	if (!err)
		labels_forget(n, &v.id);
	if (!err)
		share_forget(n, &v.id);
	if (!err && how->keep_s) /* so that the trash lists it, and its id is free */
		replicated_reaps_wait(n, &v.id);
	return err;
}

/* The job of an instant restore has the volume open, and must give way first. */
int node_volume_dispose(struct node *n, const char *ref, const struct disposal *how, struct node_why *why)
{
	struct engines *engines = node_engines(n);
	struct engine_reservation reservation;
	struct incomplete marker;
	struct volume_ref v;
	struct node_why ignored;
	if (volume_resolve(n, ref, &v, &ignored) || !engines_incomplete_get(engines, &v.id, &marker) ||
	    !incomplete_is_instant(marker.kind) || engines_open_count(engines, &v.id) > 0)
		return volume_delete_unused(n, ref, how, why);
	engines_reserve(engines, &v.id, &reservation);
	engines_instant_release(engines, &v.id);
	int err = volume_delete_unused(n, ref, how, why);
	engines_unreserve(&reservation);
	return err;
}

struct open_count {
	const struct uuid *volume_id;
	uint32_t handles;
};

static void handle_count(void *ctx, const struct uuid *volume_id)
{
	struct open_count *o = ctx;
	o->handles += uuid_equal(volume_id, o->volume_id);
}

uint32_t node_volume_handles(struct node *n, const struct uuid *volume_id)
{
	struct open_count o = {volume_id};
	engines_open_walk(node_engines(n), handle_count, &o);
	return o.handles;
}

int node_volume_delete(struct node *n, const char *ref, struct node_why *why)
{
	return node_volume_dispose(n, ref, &(struct disposal){0}, why);
}
