/* node_delete.c: a volume is deleted only if no host has it or is about to, which is known in this folder. */
#include "control/access/access.h"

#include "base/log.h"
#include "control/context/node_impl.h"

static int mirrored_delete_unless_used(struct node *n, const struct uuid *id, struct node_why *why)
{
	bool has_begun;
	int err = mirrored_delete_check(n, id, &has_begun, why);
	if (!err && !has_begun)
		err = attached_check(n, id, facts_volume(&n->meta->facts, id)->name, why);
	return err ? err : mirrored_delete(n, id, why);
}

int node_volume_delete(struct node *n, const char *ref, struct node_why *why)
{
	struct found f;
	struct uuid id;
	bool gone;
	int err = mirrored_find_ref(n, ref, &id, why);
	if (err != OXE_NOENT)
		return err ? err : mirrored_delete_unless_used(n, &id, why);
	err = delete_enter(n, ref, volume_enter, &f, &gone, why);
	if (err || gone)
		return err;
	err = attached_check(n, &f.volume.id, f.volume.name, why);
	if (err)
		return pool_leave(f.p, err);
	err = volume_delete(f.p->pool, &f.volume.id);
	if (!err)
		LOG_INFO("volume.deleted", "a volume was deleted", F_UUID("volume", &f.volume.id),
			 F_STR("volume_name", f.volume.name), F_UUID("pool", &f.p->id));
	node_volumes_changed(n);
	err = pool_leave(f.p, why_failed(why, err, "cannot delete the volume \"%s\"", f.volume.name));
	if (!err)
		lease_forget_local(n, &f.volume.id);
	return err;
}
