/*
 * manager_move.c: a user names the pool for a replica that the manager would otherwise place. That is one change of the volume's record: its
 * primary builds the new replica, and removes the one it replaces once every placed replica is in sync (replicated/parts/errands.h).
 */
#include "control/manager/manager_impl.h"
#include "control/record/node_bounds.h"
#include "control/record/pool_ref.h"

#define RECORD_TRIES 5u

/* Would the manager take it away again, or wait for the pool? */
static int suits(const struct manager *m, const struct fact_volume *next, const struct uuid *pool_id,
		 struct node_why *why)
{
	struct manager_facts f;
	struct managed_copy c = {0};
	char to[POOL_REF_SIZE];
	facts_pool_ref(node_facts(m->node), pool_id, to);
	manager_facts_now(m, next, &f);
	for (uint32_t i = 0; i < f.copy_count; i++) {
		if (uuid_equal(&f.copies[i].pool_id, pool_id))
			c = f.copies[i];
	}
	if (!c.lives) {
		why_set(why, OXE_NOTREADY, "pool %s is offline", to);
		why_hint(why, "choose another; 'oxbow node pools' lists them");
		return OXE_NOTREADY;
	}
	if (c.must_go) {
		why_set(why, OXE_INVAL,
			"pool %s cannot hold a replica of %s: it is being emptied, lacks a required tag, or "
			"is "
			"in the same failure domain as another replica",
			to, next->name);
		why_hint(why, "compare 'oxbow node pools' with the policy in 'oxbow volume show %s'",
			 next->name);
		return OXE_INVAL;
	}
	if (f.home_may_take) {
		why_set(why, OXE_INVAL, "%s keeps a replica on its primary, so Oxbow would rebuild one there",
			next->name);
		why_hint(why, "move the primary instead, or first run 'oxbow volume set %s --locality none'",
			 next->name);
		return OXE_INVAL;
	}
	if (c.room_bytes < next->size_bytes) {
		why_set(why, OXE_NOSPC, "pool %s has too little free space for %s", to, next->name);
		why_hint(why, "choose a larger one; 'oxbow node pools' lists them");
		return OXE_NOSPC;
	}
	return bounds_replicas_check(node_facts(m->node), &next->home_id, pool_id, 1, why);
}

/* The record with a replica in d->id, in place of the one in d->from_id unless that is nil. */
static int place_in(const struct manager *m, const struct fact_volume *v, const struct fact_deed *d,
		    struct fact_volume *next, struct node_why *why)
{
	*next = *v;
	if (!uuid_is_nil(&d->from_id))
		fact_unplace(next, &d->from_id);
	if (next->placed_count == VIEW_REPLICAS_MAX || next->wish.replicas > VOLUME_REPLICAS_MAX)
		return why_set(why, OXE_INVAL, "a volume can have at most %u replicas", VOLUME_REPLICAS_MAX);
	/* As the last: of two in one failure domain, the later is the one that cannot stay. */
	fact_place(next, &d->id, rt_now_exact_ns(node_rt(m->node)));
	next->is_pinned[next->placed_count - 1] = true;
	fact_deed_add(next, d);
	return suits(m, next, &d->id, why);
}

/* Makes the next record from the present one. OXE_EXISTS: nothing has to change. Does not suspend. */
typedef int (*order_fn)(const struct manager *m, const struct fact_volume *v, struct fact_deed deed,
			struct fact_volume *next, struct node_why *why);

static int order_record(struct manager *m, order_fn order, struct fact_deed deed, const char *ref,
			struct node_volume *out, struct node_why *why)
{
	int err = OXE_DIFFERS;
	deed.wall_ns = rt_wall_ns(node_rt(m->node));
	for (unsigned i = 0; err == OXE_DIFFERS && i < RECORD_TRIES; i++) {
		struct fact_volume next;
		const struct facts *facts = node_facts(m->node);
		const struct fact_volume *v = facts ? facts_volume(facts, &out->info.id) : NULL;
		if (!v)
			return why_set(why, OXE_NOENT, "%s has just been deleted", out->info.name);
		err = order(m, v, deed, &next, why);
		if (!err)
			err = node_volume_record_swap(m->node, &next, why);
	}
	return err && err != OXE_EXISTS ? err : node_volume_get(m->node, ref, out, why);
}

/* ---- adding ---------------------------------------------------------------------------------------------------------- */

/* In sync, or about to be. A replica that was just added is absent until its rebuild begins. */
static bool is_sound(const struct manager *m, const struct fact_volume *v, const struct manager_facts *f,
		     const struct managed_copy *c)
{
	const struct fact_view *view = facts_view(node_facts(m->node), &v->id);
	bool is_new = false;
	for (uint32_t i = 0; view && i < view->count; i++)
		is_new |= view->is_new[i] && uuid_equal(&view->pools[i], &c->pool_id);
	return manager_copy_stays(f, c) && c->lives && (c->role != COPY_ABSENT || is_new);
}

static int order_add(const struct manager *m, const struct fact_volume *v, struct fact_deed deed,
		     struct fact_volume *next, struct node_why *why)
{
	struct manager_facts f;
	uint32_t sound = 0;
	if (!v->wish.replicas)
		return why_set(why, OXE_NOTREADY, "the placement policy of %s has just been changed",
			       v->name);
	if (fact_is_placed(v, &deed.id))
		return OXE_EXISTS;
	manager_facts_now(m, v, &f);
	for (uint32_t i = 0; i < f.copy_count; i++)
		sound += is_sound(m, v, &f, &f.copies[i]);
	if (sound >= v->wish.replicas) {
		struct fact_volume raised = *v;
		raised.wish.replicas++;
		node_minimum_follow(m->node, &v->id, &raised.wish);
		return place_in(m, &raised, &deed, next, why);
	}
	int err = v->placed_count < v->wish.replicas ? place_in(m, v, &deed, next, why) : OXE_INVAL;
	/* It replaces one that is offline or has to go. Which one matters if that shares its failure domain. */
	deed.kind = DEED_COPY_ASKED;
	for (uint32_t i = 0; err && i < f.copy_count; i++) {
		if (!f.copies[i].is_placed || is_sound(m, v, &f, &f.copies[i]))
			continue;
		deed.from_id = f.copies[i].pool_id;
		err = place_in(m, v, &deed, next, why);
	}
	return err;
}

int manager_copy_add(struct manager *m, const char *ref, const char *pool_ref, struct node_volume *out,
		     struct node_why *why)
{
	struct fact_deed deed = {.kind = DEED_COPY_ADDED};
	if (node_volume_get(m->node, ref, out, why) || !out->is_mirrored || !out->mirror.wish.replicas)
		return node_copy_add(m->node, ref, pool_ref, out, why);
	int err = node_pool_resolve(m->node, pool_ref, &deed.id, why);
	return err ? err : order_record(m, order_add, deed, ref, out, why);
}

/* ---- replacing ------------------------------------------------------------------------------------------------------- */

/* The pool that the manager would choose if the replica in d->from_id had to go. */
static int target_choose(const struct manager *m, const struct fact_volume *v, struct fact_deed *d,
			 const char *from, struct node_why *why)
{
	struct picture p;
	struct manager_facts f;
	struct placement_tally tally;
	char reasons[240];
	manager_picture_make(m, &p);
	picture_ask(&p, v, &f);
	for (uint32_t i = 0; i < f.copy_count; i++)
		f.copies[i].must_go |= uuid_equal(&f.copies[i].pool_id, &d->from_id);
	const struct placement_pool *pool = picture_place(&p, v, &f, NULL, &tally);
	if (pool)
		d->id = pool->id;
	picture_free(&p);
	if (!uuid_is_nil(&d->id))
		return 0;
	placement_tally_text(&tally, &v->wish, reasons, sizeof(reasons));
	why_set(why, OXE_NOSPC, "no other pool is eligible for a replica of %s: %s", v->name, reasons);
	why_hint(why, "add a pool, or discard the replica first and rebuild it: oxbow replica remove %s %s",
		 v->name, from);
	return OXE_NOSPC;
}

static int order_move(const struct manager *m, const struct fact_volume *v, struct fact_deed deed,
		      struct fact_volume *next, struct node_why *why)
{
	char from[POOL_REF_SIZE], to[POOL_REF_SIZE] = "POOL";
	bool is_named = !uuid_is_nil(&deed.id), is_there = is_named && fact_is_placed(v, &deed.id);
	facts_pool_ref(node_facts(m->node), &deed.from_id, from);
	if (is_named)
		facts_pool_ref(node_facts(m->node), &deed.id, to);
	if (!v->wish.replicas) {
		why_set(why, OXE_INVAL, "the replicas of %s are placed manually", v->name);
		why_hint(why, "%soxbow replica replace %s %s %s",
			 is_named ? "" : "name the new pool: ", v->name, from, to);
		return OXE_INVAL;
	}
	if (!fact_is_placed(v, &deed.from_id)) {
		if (is_named ? is_there : mirrored_has_copy(m->node, &v->id, &deed.from_id))
			return OXE_EXISTS;
		why_set(why, OXE_NOENT, "%s has no replica in pool %s", v->name, from);
		why_hint(why, "'oxbow replica list %s' shows its replicas", v->name);
		return OXE_NOENT;
	}
	if (is_there) {
		why_set(why, OXE_INVAL, "%s already has a replica in pool %s", v->name, to);
		why_hint(why, "choose another; 'oxbow node pools' lists them");
		return OXE_INVAL;
	}
	int err = is_named ? 0 : target_choose(m, v, &deed, from, why);
	return err ? err : place_in(m, v, &deed, next, why);
}

int manager_copy_move(struct manager *m, const char *ref, const char *from, const char *to,
		      struct node_volume *out, struct node_why *why)
{
	struct fact_deed deed = {.kind = DEED_COPY_ASKED};
	int err = node_volume_get(m->node, ref, out, why);
	if (!err && !out->is_mirrored)
		return why_set(why, OXE_INVAL, "%s is a local volume, and has no replicas", out->info.name);
	if (!err)
		err = node_replica_resolve(m->node, &out->info.id, from, true, &deed.from_id, why);
	if (!err && to)
		err = node_pool_resolve(m->node, to, &deed.id, why);
	return err ? err : order_record(m, order_move, deed, ref, out, why);
}
