/*
 * mirrored_place.c: the copies of a volume with a wish come to be where its record places them (facts.h): the manager has decided, and its home
 * carries it out, one copy at a time.
 *
 *     placed     a copy     to do
 *     no         yes        give it up, once as many placed ones as are wanted, or all, are members that answer; an absent one also if the view is full.
 *                           Never a damaged one that may have what the members cannot read, and an in-sync one only when another is verified (mirrored_verify.c)
 *     yes        no         add it, once its pool is open: it is filled, and becomes a member
 *     yes        yes        if it was about to be given up, add it again: that takes back the order to remove it
 *
 * The engine carries out such an order when it can, which may be never. So it is waited for in a fiber of its own, which ends when the engine does.
 */
#include "control/volume/mirrored/mirrored.h"

#include "base/log.h"
#include "control/context/node_impl.h"

#define RETRY_MIN_NS NS_PER_S
#define RETRY_MAX_NS (30 * NS_PER_S)

const struct mirror_copy_status *mirrored_copy_in(const struct mirror_status *s, const struct uuid *pool_id)
{
	for (uint32_t i = 0; i < s->copy_count; i++) {
		if (uuid_equal(&s->copies[i].pool_id, pool_id))
			return &s->copies[i];
	}
	return NULL;
}

bool mirrored_lacks_only_minimum(const struct mirror_status *s)
{
	bool has_source = false;
	for (const struct mirror_copy_status *c = s->copies; c < s->copies + s->copy_count; c++)
		has_source |= c->role == VIEW_MEMBER && c->session == MIRROR_OPEN && !c->is_incomplete;
	return s->lacks_minimum && has_source && !s->lacks_majority && !s->view_was_restored;
}

static uint32_t members_wanted(const struct fact_volume *f)
{
	return (uint32_t)u64_min(f->wish.replicas, f->placed_count);
}

static bool has_enough(const struct fact_volume *f, const struct mirror_status *s)
{
	uint32_t members = 0;
	for (uint32_t i = 0; i < f->placed_count; i++) {
		const struct mirror_copy_status *c = mirrored_copy_in(s, &f->placed[i]);
		members += c && c->role == VIEW_MEMBER && c->session == MIRROR_OPEN;
	}
	return members >= members_wanted(f);
}

/* A restored record may name a pool that is long gone. Without `facts`, every pool counts as open. */
static bool missing_find(const struct facts *facts, const struct fact_volume *f,
			 const struct mirror_status *s, struct mirrored_errand *out)
{
	for (uint32_t i = 0; i < f->placed_count; i++) {
		const struct fact_pool *pool = facts ? facts_pool(facts, &f->placed[i]) : NULL;
		if (!mirrored_copy_in(s, &f->placed[i]) && (!facts || (pool && pool->is_open))) {
			*out = (struct mirrored_errand){.is_add = true, .pool_id = f->placed[i]};
			return true;
		}
	}
	return false;
}

bool mirrored_errand_find(const struct fact_volume *f, const struct mirror_status *s,
			  struct mirrored_errand *out)
{
	for (const struct mirror_copy_status *c = s->copies; c < s->copies + s->copy_count; c++) {
		bool is_in_the_way = s->copy_count == VIEW_REPLICAS_MAX && c->role == VIEW_ABSENT;
		if (!fact_is_placed(f, &c->pool_id) && !c->is_needed && (is_in_the_way || has_enough(f, s))) {
			*out = (struct mirrored_errand){.pool_id = c->pool_id,
							.members_min = members_wanted(f)};
			return true;
		}
	}
	return missing_find(NULL, f, s, out);
}

static bool recall_find(const struct facts *facts, const struct fact_volume *f, const struct mirror_status *s,
			struct mirrored_errand *out)
{
	for (uint32_t i = 0; i < f->placed_count; i++) {
		if (mirrored_copy_in(s, &f->placed[i]) && facts_reap(facts, &f->placed[i], &f->id)) {
			*out = (struct mirrored_errand){.is_add = true, .pool_id = f->placed[i]};
			return true;
		}
	}
	return false;
}

/* What failed waits ever longer; but what stood in its way may be gone when this volume's record has changed, or a node's or pool's. */
static bool errand_is_due(struct mirrored *v, const struct fact_volume *f)
{
	const struct facts *facts = &v->node->meta->facts;
	if (u64_max(facts->change_of_all, f->change) > v->errand_seen) {
		v->errand_failures = 0;
		v->errand_retry_ns = 0;
	}
	v->errand_seen = facts->changes;
	return rt_now_ns(v->node->options.rt) >= v->errand_retry_ns;
}

void mirrored_errand_begin(struct mirrored *v)
{
	assert(!v->is_on_errand);
	v->is_on_errand = true;
}

void mirrored_errand_end(struct mirrored *v)
{
	v->is_on_errand = false;
	mirrored_poke(v);
}

void mirrored_errand_put_off(struct mirrored *v, uint64_t for_ns)
{
	v->errand_retry_ns = rt_now_ns(v->node->options.rt) + for_ns;
}

static void errand_retry_later(struct mirrored *v)
{
	struct rt *rt = v->node->options.rt;
	mirrored_errand_put_off(v, rt_backoff_ns(rt, RETRY_MIN_NS, RETRY_MAX_NS, v->errand_failures++));
}

static void errand_main(void *arg)
{
	struct mirrored *v = arg;
	struct node *n = v->node;
	struct node_why why;
	int err = v->errand.is_add
			  ? mirrored_copy_add(v, &v->errand.pool_id, &why)
			  : mirrored_copy_forget(v, &v->errand.pool_id, v->errand.members_min, NULL, &why);
	if (err && err != OXE_SHUTDOWN && err != v->errand_err)
		LOG_WARN("replica.not_placed", why.message, F_UUID("volume", &v->id),
			 F_UUID("pool", &v->errand.pool_id));
	if (!err && v->errand.is_new && v->mirror)
		mirrored_verify_by_rebuild(v, &v->errand.pool_id);
	v->errand_err = err;
	if (err)
		errand_retry_later(v);
	else
		v->errand_failures = 0;
	mirrored_errand_end(v);
	(void)mirrored_engine_leave(v, err);
	group_done(&n->keepers);
}

void mirrored_place(struct mirrored *v, const struct fact_volume *f, const struct mirror_status *s)
{
	struct node *n = v->node;
	if (!f->wish.replicas || (s->waits && !mirrored_lacks_only_minimum(s)) || v->is_on_errand ||
	    !errand_is_due(v, f))
		return;
	const struct facts *facts = &n->meta->facts;
	struct mirror_status marked = *s;
	const bool keeps_any = mirrored_differing_keep(v, f, &marked) != NULL;
	const bool is_removal = mirrored_errand_find(f, &marked, &v->errand) && !v->errand.is_add;
	/* Or its result would let the replica go as soon as another scrub begins, which clears the findings. */
	if (keeps_any && !is_removal && !v->verify.is_requested)
		mirrored_verify_end(v);
	if (!is_removal && !missing_find(facts, f, s, &v->errand) && !recall_find(facts, f, s, &v->errand))
		return;
	/* A user's request is under way, by whose rules an offline replica would need no scrub. */
	const struct mirror_copy_status *leaving = mirrored_copy_in(s, &v->errand.pool_id);
	const bool is_deferred = v->verify.is_requested && leaving && leaving->role != VIEW_MEMBER &&
				 leaving->session != MIRROR_OPEN;
	if (!v->errand.is_add && (is_deferred || mirrored_loss_awaits(v, s) ||
				  mirrored_verify_removal(v, s, &v->errand.pool_id) != 0)) {
		/* What is missing is built meanwhile: it may be what lets this one go. */
		if (!missing_find(facts, f, s, &v->errand) || s->copy_count == VIEW_REPLICAS_MAX)
			return;
	}
	v->errand.is_new = v->errand.is_add && !mirrored_copy_in(s, &v->errand.pool_id);
	mirrored_errand_begin(v);
	mirrored_hold(v);
	group_add(&n->keepers, 1);
	fiber_spawn(n->options.rt, "errand", errand_main, v);
}
