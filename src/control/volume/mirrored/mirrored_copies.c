/*
 * mirrored_copies.c: a mirrored volume is given a copy more, or gives one up; its copies are compared. All of it is the engine's work, in the
 * background; here it is ordered. What a copy that was given up leaves in its pool is on record to be freed (node_reap.c) before the engine
 * lets go of it, and is taken off the record again before a new copy is made there.
 */
#include "control/volume/mirrored/mirrored.h"

#include "base/log.h"
#include "control/context/node_impl.h"

static int copy_verb_enter(struct node *n, const char *ref, const char *pool_ref, struct uuid *pool_id,
			   struct mirrored **v, struct node_why *why)
{
	const struct fact_volume *f = mirrored_by_ref(n, ref);
	if (!f)
		return mirrored_missing(n, ref, why);
	struct uuid id = f->id;
	if (f->wish.replicas) {
		why_set(why, OXE_INVAL,
			"where the copies of \"%s\" are is not said by hand: it is to have %u", f->name,
			f->wish.replicas);
		why_hint(
			why,
			"say how many: 'oxbow volume set %s --replicas N', or 0, and they are placed by hand",
			f->name);
		return OXE_INVAL;
	}
	int err = node_pool_resolve(n, pool_ref, pool_id, why);
	return err ? err : mirrored_engine_enter(n, &id, v, why);
}

static int copy_verb_leave(struct node *n, struct mirrored *v, int err, struct node_volume *out,
			   struct node_why *why)
{
	struct uuid id = v->id;
	mirrored_engine_leave(v, err);
	return err ? err : mirrored_get(n, &id, out, why);
}

int node_volume_scrub(struct node *n, const char *ref, bool start, uint64_t bytes_per_s,
		      struct node_volume *out, struct node_why *why)
{
	const struct fact_volume *f = mirrored_by_ref(n, ref);
	struct mirrored *v;
	if (!f)
		return mirrored_missing(n, ref, why);
	struct uuid id = f->id;
	int err = mirrored_engine_enter(n, &id, &v, why);
	if (err)
		return err;
	if (start)
		mirror_scrub_start(v->mirror, bytes_per_s);
	else
		mirror_scrub_stop(v->mirror);
	LOG_INFO("volume.scrub", start ? "scrub started" : "scrub stopped", F_UUID("volume", &id),
		 F_STR("volume_name", v->name), F_U64("bytes_per_s", bytes_per_s));
	return copy_verb_leave(n, v, 0, out, why);
}

/* What a copy that was forgotten left there must not be removed under the new one. */
static int reap_cancel_once(struct node *n, const struct uuid *pool_id, const struct uuid *volume_id,
			    struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	const struct fact_reap *r = facts_reap(&n->meta->facts, pool_id, volume_id);
	if (!r)
		return 0;
	if (r->begun) {
		why_set(why, OXE_BUSY, "a removed replica is still being deleted from that pool");
		why_hint(why, "try again in a moment");
		return OXE_BUSY;
	}
	fact_reap_key(key, pool_id, volume_id);
	return node_meta_put(n, key, NULL, r->revision, "a replica", why);
}

/* The pool's node may have begun at the same moment: then that is the answer. */
static int reap_cancel(struct node *n, const struct uuid *pool_id, const struct uuid *volume_id,
		       struct node_why *why)
{
	int err = reap_cancel_once(n, pool_id, volume_id, why);
	return err == OXE_DIFFERS ? reap_cancel_once(n, pool_id, volume_id, why) : err;
}

int mirrored_copy_add(struct mirrored *v, const struct uuid *pool_id, struct node_why *why)
{
	int err = reap_cancel(v->node, pool_id, &v->id, why);
	if (!err) {
		err = v->mirror ? mirror_copy_add(v->mirror, pool_id) : OXE_SHUTDOWN;
		err = mirrored_engine_said(why, err, v->name, "add a replica to");
		if (err == OXE_NOSPC)
			err = why_set(why, OXE_INVAL, "\"%s\" already has %u replicas, which is the limit",
				      v->name, VIEW_REPLICAS_MAX);
	}
	if (!err)
		LOG_INFO("copy.added", "replica added; rebuild started", F_UUID("volume", &v->id),
			 F_UUID("pool", pool_id));
	return err;
}

/* On record first, so that its space is freed whatever happens; while a view has it the record does nothing. Written also if it seems to be there: it
 * may just have been cancelled, or be about to. */
static int reap_promise(struct node *n, const struct uuid *pool_id, const struct uuid *volume_id,
			uint64_t epoch, struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	const struct fact_reap *r = facts_reap(&n->meta->facts, pool_id, volume_id);
	if (r && r->begun)
		return 0;
	fact_reap_key(key, pool_id, volume_id);
	const struct fact_volume *f = facts_volume(&n->meta->facts, volume_id);
	const struct reap_order order = {.epoch = epoch, .created_wall_ns = f ? f->created_wall_ns : 0};
	return node_meta_put(n, key, reap_order_encode(&order), r ? r->revision : 0, "a replica", why);
}

/* The engine knows before the table does. */
static bool is_a_copy(const struct mirrored *v, const struct uuid *pool_id)
{
	struct mirror_status s = {0};
	if (v->mirror)
		mirror_status(v->mirror, &s);
	return mirrored_copy_in(&s, pool_id) != NULL;
}

/* Gives the order the epoch by which the replica has left (reap_order.h). If that fails, the view's epoch stands in for it. */
static void reap_date(struct mirrored *v, const struct uuid *pool_id)
{
	struct node_why ignored;
	struct mirror_status s = {0};
	if (v->mirror)
		mirror_status(v->mirror, &s);
	if (s.epoch && !mirrored_copy_in(&s, pool_id) && facts_reap(&v->node->meta->facts, pool_id, &v->id))
		(void)reap_promise(v->node, pool_id, &v->id, s.epoch, &ignored);
}

int mirrored_copy_forget(struct mirrored *v, const struct uuid *pool_id, struct node_why *why)
{
	struct node *n = v->node;
	struct node_why ignored;
	int err = is_a_copy(v, pool_id) ? reap_promise(n, pool_id, &v->id, 0, why) : 0;
	if (!err) {
		err = v->mirror ? mirror_copy_forget(v->mirror, pool_id) : OXE_SHUTDOWN;
		err = mirrored_engine_said(why, err, v->name, "remove a replica of");
	}
	if (err == OXE_BUSY) {
		why_set(why, err, "the copy of \"%s\" there is the last that is up to date", v->name);
		why_hint(why, "wait until another one is a member: 'oxbow volume show %s'", v->name);
		(void)reap_cancel(n, pool_id, &v->id, &ignored);
	}
	if (!err)
		LOG_INFO("copy.forgotten", "replica removed; its data is being deleted",
			 F_UUID("volume", &v->id), F_UUID("pool", pool_id));
	if (!err)
		reap_date(v, pool_id);
	reaper_kick(n);
	return err;
}

static int copy_verb(struct node *n, const char *ref, const char *pool_ref,
		     int (*verb)(struct mirrored *v, const struct uuid *pool_id, struct node_why *why),
		     struct node_volume *out, struct node_why *why)
{
	struct uuid pool_id;
	struct mirrored *v;
	int err = copy_verb_enter(n, ref, pool_ref, &pool_id, &v, why);
	return err ? err : copy_verb_leave(n, v, verb(v, &pool_id, why), out, why);
}

/* A volume of one pool becomes a mirrored one, but not for a pool that there is not. */
static int copy_add_second(struct node *n, const char *ref, const char *pool_ref, struct node_volume *out,
			   struct node_why *why)
{
	struct uuid pool_id, id;
	char text[UUID_TEXT_LEN + 1];
	int err = node_pool_resolve(n, pool_ref, &pool_id, why);
	if (!err)
		err = mirrored_adopt(n, ref, &(struct volume_wish){0}, &id, why);
	return err ? err : copy_verb(n, uuid_format(&id, text), pool_ref, mirrored_copy_add, out, why);
}

int node_copy_add(struct node *n, const char *ref, const char *pool_ref, struct node_volume *out,
		  struct node_why *why)
{
	if (!mirrored_by_ref(n, ref))
		return copy_add_second(n, ref, pool_ref, out, why);
	return copy_verb(n, ref, pool_ref, mirrored_copy_add, out, why);
}

int node_copy_forget(struct node *n, const char *ref, const char *pool_ref, struct node_volume *out,
		     struct node_why *why)
{
	return copy_verb(n, ref, pool_ref, mirrored_copy_forget, out, why);
}
