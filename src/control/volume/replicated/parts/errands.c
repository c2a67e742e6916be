/* errands.c: see errands.h. */
#include "control/volume/replicated/parts/errands.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/volume/replicated/parts/needed.h"
#include "control/volume/replicated/parts/replica_orders.h"
#include "control/volume/replicated/parts/verify.h"

static constexpr uint64_t RETRY_MIN_NS = NS_PER_S;
static constexpr uint64_t RETRY_MAX_NS = 30 * NS_PER_S;

struct errands {
	struct errand next;
	bool is_under_way;
	int err; /* of the last one */
	uint32_t failures;
	uint64_t retry_ns, seen; /* not before then, unless something has changed since (facts.changes) */
};

struct errands *errands_new()
{
	return mem_zalloc(sizeof(struct errands));
}

static uint32_t members_wanted(const struct fact_volume *f)
{
	return (uint32_t)u64_min(f->wish.replicas, f->placed_count);
}

static bool has_enough(const struct fact_volume *f, const struct mirror_status *s)
{
	uint32_t members = 0;
	for (uint32_t i = 0; i < f->placed_count; i++) {
		const struct mirror_copy_status *c = replica_status_in(s, &f->placed[i]);
		members += c && c->role == VIEW_MEMBER && c->session == MIRROR_OPEN;
	}
	return members >= members_wanted(f);
}

/* A restored record may name a pool that is long gone. Without `facts`, every pool counts as open. */
static bool missing_find(const struct facts *facts, const struct fact_volume *f,
			 const struct mirror_status *s, struct errand *out)
{
	for (uint32_t i = 0; i < f->placed_count; i++) {
		const struct fact_pool *pool = facts ? facts_pool(facts, &f->placed[i]) : nullptr;
		if (!replica_status_in(s, &f->placed[i]) && (!facts || (pool && pool->is_open))) {
			*out = (struct errand){.is_add = true, .pool_id = f->placed[i]};
			return true;
		}
	}
	return false;
}

bool errand_find(const struct fact_volume *f, const struct mirror_status *s, struct errand *out)
{
	for (const struct mirror_copy_status *c = s->copies; c < s->copies + s->copy_count; c++) {
		bool is_in_the_way = s->copy_count == VIEW_REPLICAS_MAX && c->role == VIEW_ABSENT;
		if (!fact_is_placed(f, &c->pool_id) && !c->is_needed && (is_in_the_way || has_enough(f, s))) {
			*out = (struct errand){.pool_id = c->pool_id, .members_min = members_wanted(f)};
			return true;
		}
	}
	return missing_find(nullptr, f, s, out);
}

static bool recall_find(const struct facts *facts, const struct fact_volume *f, const struct mirror_status *s,
			struct errand *out)
{
	for (uint32_t i = 0; i < f->placed_count; i++) {
		if (replica_status_in(s, &f->placed[i]) && facts_reap(facts, &f->placed[i], &f->id)) {
			*out = (struct errand){.is_add = true, .pool_id = f->placed[i]};
			return true;
		}
	}
	return false;
}

/* What failed waits ever longer; but what stood in its way may be gone when this volume's record has changed, or a node's or pool's. */
static bool errand_is_due(const struct replicated *v, const struct fact_volume *f)
{
	const struct facts *facts = &v->node->meta->facts;
	if (u64_max(facts->change_of_all, f->change) > v->errands->seen) {
		v->errands->failures = 0;
		v->errands->retry_ns = 0;
	}
	v->errands->seen = facts->changes;
	return rt_now_ns(v->node->options.rt) >= v->errands->retry_ns;
}

void errand_begin(const struct replicated *v)
{
	assert(!v->errands->is_under_way);
	v->errands->is_under_way = true;
}

void errand_end(const struct replicated *v)
{
	v->errands->is_under_way = false;
}

struct errands_status errands_status(const struct replicated *v)
{
	return (struct errands_status){v->errands->is_under_way, v->errands->failures, v->errands->retry_ns};
}

void errands_put_off(const struct replicated *v, uint64_t for_ns)
{
	v->errands->retry_ns = rt_now_ns(v->node->options.rt) + for_ns;
}

static void errand_retry_later(const struct replicated *v)
{
	struct rt *rt = v->node->options.rt;
	errands_put_off(v, rt_backoff_ns(rt, RETRY_MIN_NS, RETRY_MAX_NS, v->errands->failures++));
}

void errand_run(const struct replicated *v)
{
	struct node_why why;
	int err = v->errands->next.is_add ? replica_order_add(v, &v->errands->next.pool_id, &why)
					  : replica_order_remove(v, &v->errands->next.pool_id,
								 v->errands->next.members_min, &why);
	if (!v->errands->next.is_add)
		replica_order_finish(v, &v->errands->next.pool_id, err);
	if (err && err != OXE_SHUTDOWN && err != v->errands->err)
		LOG_WARN("replica.not_placed", why.message, F_UUID("volume", &v->id),
			 F_UUID("pool", &v->errands->next.pool_id));
	if (!err && v->errands->next.is_new && v->mirror)
		verify_by_rebuild(v, &v->errands->next.pool_id);
	v->errands->err = err;
	if (err)
		errand_retry_later(v);
	else
		v->errands->failures = 0;
	errand_end(v);
}

bool errand_choose(const struct replicated *v, const struct fact_volume *f, const struct mirror_status *s)
{
	struct node *n = v->node;
	if (!f->wish.replicas || (s->waits && !engine_lacks_only_minimum(s)) || v->errands->is_under_way ||
	    !errand_is_due(v, f))
		return false;
	const struct facts *facts = &n->meta->facts;
	struct mirror_status marked = *s;
	const bool keeps_any = needed_for_differences(v, f, &marked) != nullptr;
	const bool is_removal = errand_find(f, &marked, &v->errands->next) && !v->errands->next.is_add;
	/* Or its result would let the replica go as soon as another scrub begins, which clears the findings. */
	if (keeps_any && !is_removal && !verify_is_requested(v))
		verify_end(v);
	if (!is_removal && !missing_find(facts, f, s, &v->errands->next) &&
	    !recall_find(facts, f, s, &v->errands->next))
		return false;
	/* A user's request is under way, by whose rules an offline replica would need no scrub. */
	const struct mirror_copy_status *leaving = replica_status_in(s, &v->errands->next.pool_id);
	const bool is_deferred = verify_is_requested(v) && leaving && leaving->role != VIEW_MEMBER &&
				 leaving->session != MIRROR_OPEN;
	if (!v->errands->next.is_add &&
	    (is_deferred || needed_for_loss(v, s) || verify_removal(v, s, &v->errands->next.pool_id) != 0)) {
		/* What is missing is built meanwhile: it may be what lets this one go. */
		if (!missing_find(facts, f, s, &v->errands->next) || s->copy_count == VIEW_REPLICAS_MAX)
			return false;
	}
	v->errands->next.is_new = v->errands->next.is_add && !replica_status_in(s, &v->errands->next.pool_id);
	errand_begin(v);
	return true;
}
