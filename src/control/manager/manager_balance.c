/* manager_balance.c: see manager_balance.h. */
#include "control/manager/manager_balance.h"

#include "base/log.h"
#include "control/manager/balance.h"
#include "control/manager/manager_impl.h"
#include "control/record/document.h"
#include "control/record/pool_ref.h"

#include <stdio.h>

#define SETTINGS_NAME	    "cluster"
#define THRESHOLD	    (8 * BALANCE_POINT) /* pools report to within a point, so the true spread is under 10 */
#define REQUESTED_THRESHOLD (2 * BALANCE_POINT)
#define STEADY_NS	    (60 * NS_PER_S) /* since a node came or came back; the next may be about to reboot */
#define PAUSE_NS	    (12 * NS_PER_S) /* after a move or a repair; pools report every 10 s */
#define LOOK_NS		    (2 * NS_PER_S)
#define SHOWN_MAX	    2000u

struct rebalance_settings rebalance_settings_load(const struct node *n)
{
	const struct document *d = document_find(node_facts(n), DOCUMENT_REBALANCE, SETTINGS_NAME);
	if (!d)
		return (struct rebalance_settings){0};
	return (struct rebalance_settings){.revision = d->revision,
					   .is_off = js_true(js_get(d->value, "is_off")),
					   .is_requested = js_true(js_get(d->value, "is_requested"))};
}

int rebalance_settings_store(struct node *n, const struct rebalance_settings *s, struct node_why *why)
{
	struct js *value = js_object();
	js_set_bool(value, "is_off", s->is_off);
	js_set_bool(value, "is_requested", s->is_requested);
	return document_put(n, DOCUMENT_REBALANCE, SETTINGS_NAME, value, s->revision, why);
}

/* ---- acting ---- */

/* The old replica stays in sync until its replacement is (replicated/parts/errands.h). */
static void move_order(struct manager *m, struct picture *p, const struct fact_volume *v,
		       const struct uuid *from_id, const struct uuid *to_id, enum fact_deed_kind kind)
{
	struct order *o = manager_order_add(m, v, MANAGER_ADD, kind);
	o->deed.id = *to_id;
	o->deed.from_id = *from_id;
	fact_unplace(&o->next, from_id);
	fact_place(&o->next, to_id, p->now_ns);
	picture_promise(p, to_id, v->size_bytes);
	picture_incoming(p, to_id, v->used_bytes);
	p->filling++;
}

static bool may_order(const struct manager *m, const struct picture *p, const struct fact_volume *v)
{
	for (size_t i = 0; i < m->order_count; i++)
		if (uuid_equal(&m->orders[i].next.id, &v->id))
			return false;
	return p->filling < m->options.fills_max && !manager_is_backing_off(m, &v->id, p->now_ns);
}

void manager_relieve(struct manager *m, struct picture *p)
{
	struct balance_move moves[BALANCE_FULL_MOVES_MAX];
	const struct fact_volume *v;
	bool is_under_way;
	const size_t count = balance_plan_full(p, moves, &is_under_way);
	for (const struct balance_move *move = moves; move < moves + count; move++)
		if (may_order(m, p, move->volume) && balance_may_start(p, move->volume, move->to))
			move_order(m, p, move->volume, &move->from->id, &move->to->id, DEED_COPY_FULL);
	if (count || is_under_way)
		return;
	/* The pools stay full, as when local volumes fill them. A volume can still get away from them. */
	list_for_each (v, &p->facts->volumes, link) {
		struct manager_facts f;
		if (v->state != FACT_LIVE || !fact_is_placed(v, &v->full_pool_id) || !may_order(m, p, v))
			continue;
		picture_ask(p, v, &f);
		const struct placement_pool *to =
			manager_plan(&f).todo == MANAGER_REST ? picture_place_full(p, v, &f) : NULL;
		if (to && balance_may_start(p, v, to))
			move_order(m, p, v, &v->full_pool_id, &to->id, DEED_COPY_FULL);
	}
}

static uint64_t steady_at_ns(const struct picture *p)
{
	const struct fact_node *node;
	uint64_t since_ns = p->facts->known_ns;
	list_for_each (node, &p->facts->nodes, link) {
		const struct fact_sign *sign = facts_sign(p->facts, &node->id);
		since_ns = u64_max(since_ns, u64_max(sign ? sign->since_ns : 0, node->maintenance_ended_ns));
	}
	return since_ns + STEADY_NS;
}

uint64_t manager_rebalance(struct manager *m, struct picture *p)
{
	struct manager_rebalancing *r = &m->rebalancing;
	const struct rebalance_settings s = rebalance_settings_load(m->node);
	if (!r->has_led || m->order_count || p->filling)
		r->not_before_ns = p->now_ns + PAUSE_NS;
	r->has_led = m->stats.leads;
	if (!m->stats.leads || (!s.is_requested && (s.is_off || !balance_may_be_due(p, THRESHOLD))))
		return UINT64_MAX;
	if (p->now_ns < r->look_ns)
		return r->look_ns;
	/* Without a change, only the end of a cool-down can make a move possible. */
	if (r->found_none_at == p->facts->changes && r->found_none_revision == s.revision &&
	    p->now_ns < r->retry_ns)
		return r->retry_ns;
	r->look_ns = p->now_ns + LOOK_NS;

	const struct balance_obstacle obstacle = balance_obstacle(p);
	if (obstacle.kind)
		r->not_before_ns = p->now_ns + PAUSE_NS;
	if (obstacle.kind || p->now_ns < r->not_before_ns)
		return r->look_ns;
	if (!s.is_requested && p->now_ns < steady_at_ns(p))
		return steady_at_ns(p);

	struct balance_move move;
	const uint32_t spread = balance_spread(p);
	if (balance_plan(p, s.is_requested ? REQUESTED_THRESHOLD : THRESHOLD, rt_wall_ns(node_rt(m->node)),
			 &move, 1)) {
		move_order(m, p, move.volume, &move.from->id, &move.to->id, DEED_COPY_BALANCED);
		r->not_before_ns = p->now_ns + PAUSE_NS;
		return r->look_ns;
	}
	r->look_ns = p->now_ns + (s.is_requested ? LOOK_NS : PAUSE_NS);
	r->found_none_at = p->facts->changes;
	r->found_none_revision = s.revision;
	r->ends_request = s.is_requested;
	r->spread_percent = spread / BALANCE_POINT;
	r->retry_ns = p->now_ns + (s.is_requested ? PAUSE_NS : BALANCE_COOL_DOWN_NS / 4);
	return r->retry_ns;
}

void manager_rebalance_end(struct manager *m)
{
	struct manager_rebalancing *r = &m->rebalancing;
	struct node_why why;
	if (!r->ends_request)
		return;
	r->ends_request = false;
	struct rebalance_settings s = rebalance_settings_load(m->node);
	s.is_requested = false;
	if (s.revision == r->found_none_revision && rebalance_settings_store(m->node, &s, &why) == 0)
		LOG_INFO("cluster.rebalanced",
			 "rebalancing finished: no further move would even out used space",
			 F_U64("spread_percent", r->spread_percent));
}

/* ---- showing ---- */

static const char *obstacle_text(const struct node *n, const struct picture *p, char *text, size_t size_bytes)
{
	static_assert(NODE_NAME_SIZE >= POOL_REF_SIZE, "one buffer serves both");
	static const char *const says[] = {[OBSTACLE_NODE_DOWN] = "is down",
					   [OBSTACLE_NODE_STOPS] = "is in maintenance or stopping",
					   [OBSTACLE_POOL_OFFLINE] = "is offline",
					   [OBSTACLE_REBUILD] =
						   "has a replica that is being rebuilt or moved",
					   [OBSTACLE_REMOVAL] = "has a replica that is being removed"};
	char name[NODE_NAME_SIZE];
	const struct balance_obstacle o = balance_obstacle(p);
	const struct fact_volume *v = facts_volume(p->facts, &o.id);
	if (!o.kind)
		return NULL;
	if (o.kind < OBSTACLE_POOL_OFFLINE)
		snprintf(text, size_bytes, "node %s %s", node_call(n, &o.id, name), says[o.kind]);
	else if (o.kind == OBSTACLE_POOL_OFFLINE)
		snprintf(text, size_bytes, "pool %s %s", facts_pool_ref(p->facts, &o.id, name), says[o.kind]);
	else
		snprintf(text, size_bytes, "%s%s %s", v ? "volume " : "a deleted volume", v ? v->name : "",
			 says[o.kind]);
	return text;
}

struct js *manager_rebalance_show(const struct manager *m)
{
	struct picture p;
	char text[NODE_NAME_SIZE + POOL_NAME_MAX + 80];
	struct rt *rt = node_rt(m->node);
	const struct rebalance_settings s = rebalance_settings_load(m->node);
	struct balance_move *moves = mem_alloc(SHOWN_MAX * sizeof(*moves));
	struct js *o = js_object(), *list = js_array();
	manager_picture_make(m, &p);
	js_set_bool(o, "is_automatic", !s.is_off);
	js_set_bool(o, "is_requested", s.is_requested);
	js_set_text(o, "waits_for", obstacle_text(m->node, &p, text, sizeof(text)));
	js_set_u64(o, "threshold_percent", THRESHOLD / BALANCE_POINT);
	js_set_u64(o, "spread_percent", balance_spread(&p) / BALANCE_POINT);
	js_set_u64(o, "provisioned_spread_percent", balance_provisioned_spread(&p) / BALANCE_POINT);

	const size_t count = balance_plan(&p, REQUESTED_THRESHOLD, rt_wall_ns(rt), moves, SHOWN_MAX);
	uint64_t moved_bytes = 0;
	for (const struct balance_move *move = moves; move < moves + count; move++) {
		struct js *one = js_object();
		js_set_uuid(one, "volume_id", &move->volume->id);
		js_set_text(one, "volume", move->volume->name);
		js_set_text(one, "from", facts_pool_ref(p.facts, &move->from->id, text));
		js_set_text(one, "to", facts_pool_ref(p.facts, &move->to->id, text));
		js_set_u64(one, "bytes", move->volume->used_bytes);
		js_push(list, one);
		moved_bytes += move->volume->used_bytes;
	}
	js_set_u64(o, "planned_spread_percent", balance_spread(&p) / BALANCE_POINT);
	js_set_u64(o, "planned_provisioned_spread_percent", balance_provisioned_spread(&p) / BALANCE_POINT);
	js_set_u64(o, "moved_bytes", moved_bytes);
	js_set_bool(o, "has_more", count == SHOWN_MAX);
	js_set(o, "moves", list);
	picture_free(&p);
	free(moves);
	return o;
}

bool manager_provisioning(const struct manager *m, const struct uuid *pool_id, struct provisioning *out)
{
	const struct facts *facts = node_facts(m->node);
	const struct fact_pool *pool = facts ? facts_pool(facts, pool_id) : NULL;
	const struct fact_local *local;
	if (!pool)
		return false;
	const struct fact_load *load = facts_load(facts, pool_id);
	out->provisioned_bytes = load ? load->promised_bytes : 0;
	out->limit_bytes = pool->size_bytes / 100 * m->options.overcommit_percent;
	/* As placement.c counts. */
	const uint64_t taken_bytes = u64_max(
		out->provisioned_bytes,
		pool->size_bytes - u64_min(pool->free_bytes + pool->unbacked_bytes, pool->size_bytes));
	out->left_bytes = out->limit_bytes - u64_min(out->limit_bytes, taken_bytes);
	list_for_each (local, &facts->locals, link)
		if (uuid_equal(&local->pool_id, pool_id) && !facts_volume(facts, &local->volume_id))
			out->provisioned_bytes += local->size_bytes;
	return true;
}
