/* start_line.c: see start_line.h. */
#include "control/volume/replicated/parts/start_line.h"

#include "control/context/node_impl.h"

static constexpr uint32_t STARTS_MAX = 64;
static constexpr uint32_t AWAITED_MORE = 16;
static constexpr uint64_t START_NS = 100 * NS_PER_MS;
static constexpr uint64_t SLOW_NS = 2 * NS_PER_S;

struct start_line {
	struct list waiting, awaited; /* of places */
	uint32_t starts;	      /* under way */
};

struct start_place {
	struct list link;
	struct start_line *line;
	const struct replicated *volume;
	bool is_awaited; /* by a client or a command */
	uint64_t since_ns,
		until_ns; /* it has had its turn since then, which is reviewed then; 0: it has none */
};

struct start_line *start_line_new()
{
	struct start_line *line = mem_zalloc(sizeof(*line));
	list_init(&line->waiting);
	list_init(&line->awaited);
	return line;
}

struct start_place *start_place_new(struct start_line *line, const struct replicated *v)
{
	struct start_place *p = mem_alloc(sizeof(*p));
	*p = (struct start_place){.line = line, .volume = v};
	list_init(&p->link);
	return p;
}

bool start_take(const struct replicated *v)
{
	struct start_place *p = v->start;
	assert(!p->until_ns); /* the keeper reviews first */
	if (p->line->starts >= STARTS_MAX + (p->is_awaited ? AWAITED_MORE : 0)) {
		if (!list_linked(&p->link))
			list_add_tail(p->is_awaited ? &p->line->awaited : &p->line->waiting, &p->link);
		return false;
	}
	list_del(&p->link);
	p->is_awaited = false;
	p->line->starts++;
	p->since_ns = rt_now_ns(v->node->options.rt);
	p->until_ns = p->since_ns + START_NS;
	return true;
}

bool start_hurry(const struct replicated *v)
{
	if (v->start->is_awaited)
		return false;
	v->start->is_awaited = true;
	list_del(&v->start->link);
	return true;
}

/* The metastore has yet to answer, or replicas that are not known to be away. */
static bool is_only_slow(const struct replicated *v)
{
	struct mirror_status s;
	mirror_status(v->mirror, &s);
	for (const struct mirror_copy_status *c = s.copies; c < s.copies + s.copy_count; c++) {
		const struct fact_pool *pool = facts_pool(&v->node->meta->facts, &c->pool_id);
		if (c->session != MIRROR_OPEN &&
		    (c->last_err || c->role == VIEW_ABSENT || !pool || !pool_is_served(v->node, pool)))
			return false;
	}
	return true;
}

/* If the next one has nothing to start any more, the others look again in a second anyway. */
const struct replicated *start_review(const struct replicated *v, bool is_over)
{
	struct start_place *p = v->start;
	const uint64_t now_ns = rt_now_ns(v->node->options.rt);
	if (!p->until_ns || (!is_over && now_ns < p->until_ns))
		return nullptr;
	if (!is_over && now_ns < p->since_ns + SLOW_NS && is_only_slow(v)) {
		p->until_ns = now_ns + START_NS;
		return nullptr;
	}
	p->until_ns = 0;
	const struct start_place *next = list_pop(&p->line->awaited, struct start_place, link);
	assert(p->line->starts > 0);
	if (--p->line->starts < STARTS_MAX && !next)
		next = list_pop(&p->line->waiting, struct start_place, link);
	return next ? next->volume : nullptr;
}

const struct replicated *start_leave(const struct replicated *v)
{
	list_del(&v->start->link);
	return start_review(v, true);
}

uint64_t start_next_ns(const struct replicated *v)
{
	return u64_or(v->start->until_ns, UINT64_MAX);
}
