/*
 * manager_move.c: a person wants a copy that the manager has placed to be in another pool. That is one change of the volume's record: its home makes
 * the new copy, and gives up the old one when every placed one is a member (node/mirrored_place.c).
 */
#include "control/manager/manager_impl.h"

/* The record as it is to be. OXE_EXISTS: it is so already. */
static int placed_change(struct fact_volume *v, const struct fact_deed *d, uint64_t now_ns, const char *from,
			 const char *to, struct node_why *why)
{
	bool is_there = fact_is_placed(v, &d->id);
	if (!v->wish.replicas) {
		why_set(why, OXE_INVAL, "the copies of \"%s\" are placed by hand", v->name);
		why_hint(why, "'oxbow copy add', and when that one is a member 'oxbow copy forget'");
		return OXE_INVAL;
	}
	if (!fact_is_placed(v, &d->from_id) && is_there)
		return OXE_EXISTS;
	if (!fact_is_placed(v, &d->from_id)) {
		why_set(why, OXE_NOENT, "\"%s\" has no copy in pool %s", v->name, from);
		why_hint(why, "'oxbow volume show' says where they are");
		return OXE_NOENT;
	}
	if (is_there) {
		why_set(why, OXE_INVAL, "\"%s\" has a copy in pool %s", v->name, to);
		why_hint(why, "choose a pool that has none");
		return OXE_INVAL;
	}
	fact_unplace(v, &d->from_id);
	fact_place(v, &d->id, now_ns); /* as the last: it is the one that is too near another, if any is */
	fact_deed_add(v, d);
	return 0;
}

/* Would the manager take it away again, or wait for the pool? */
static int suits(const struct manager *m, const struct fact_volume *next, const struct uuid *pool_id,
		 const char *to, struct node_why *why)
{
	struct manager_facts f;
	struct managed_copy c = {0};
	manager_facts_now(m, next, &f);
	for (uint32_t i = 0; i < f.copy_count; i++) {
		if (uuid_equal(&f.copies[i].pool_id, pool_id))
			c = f.copies[i];
	}
	if (!c.lives) {
		why_set(why, OXE_NOTREADY, "pool %s is away", to);
		why_hint(why, "'oxbow node pools' shows them");
		return OXE_NOTREADY;
	}
	if (c.must_go) {
		why_set(why, OXE_INVAL,
			"the copy could not stay in pool %s: it is to be empty, lacks a tag, or another copy "
			"is too near",
			to);
		why_hint(why, "see 'oxbow node pools', and what is wanted: 'oxbow volume show'");
		return OXE_INVAL;
	}
	if (f.home_may_take) {
		why_set(why, OXE_INVAL,
			"\"%s\" is to have a copy on the node that serves it, and would be given one there "
			"again",
			next->name);
		why_hint(why,
			 "'oxbow volume move', and the copy follows; or 'oxbow volume set --locality none'");
		return OXE_INVAL;
	}
	if (c.room_bytes < next->size_bytes) {
		why_set(why, OXE_NOSPC, "pool %s has no room for \"%s\"", to, next->name);
		why_hint(why, "choose a larger one");
		return OXE_NOSPC;
	}
	return 0;
}

int manager_copy_move(struct manager *m, const char *ref, const char *from, const char *to,
		      struct node_volume *out, struct node_why *why)
{
	struct fact_deed deed = {.wall_ns = rt_wall_ns(node_rt(m->node)), .kind = DEED_COPY_ASKED};
	int err = node_volume_get(m->node, ref, out, why);
	if (!err)
		err = node_pool_resolve(m->node, from, &deed.from_id, why);
	if (!err)
		err = node_pool_resolve(m->node, to, &deed.id, why);
	if (err)
		return err;
	const struct facts *facts = node_facts(m->node); /* a plain volume is found before they are known */
	const struct fact_volume *f = facts ? facts_volume(facts, &out->info.id) : NULL;
	if (!f)
		return why_set(why, OXE_INVAL, "\"%s\" lies in one pool, and has no copies", out->info.name);
	struct fact_volume next = *f;
	err = placed_change(&next, &deed, rt_now_exact_ns(node_rt(m->node)), from, to, why);
	if (err == OXE_EXISTS)
		return 0;
	if (!err)
		err = suits(m, &next, &deed.id, to, why);
	if (!err)
		err = node_volume_record_swap(m->node, &next, why);
	return err ? err : node_volume_get(m->node, ref, out, why);
}
