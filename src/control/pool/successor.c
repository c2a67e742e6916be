/* successor.c: see successor.h. */
#include "control/pool/successor.h"

#include "control/context/node_impl.h"
#include "control/js.h"
#include "control/peer/peer.h"
#include "control/peer/primary_fitness.h"
#include "control/peer/recent_hints.h"
#include "control/pool/pools.h"
#include "data/replica/replica_remote.h"

#define WAIT_NS (500 * NS_PER_MS)
#define HOLD_NS (2 * HINT_VALID_NS)

/* ---- on the successor ---- */

/* Channels belong to a reactor, and the engine's is chosen only when it starts. So every data reactor connects. */
struct hold {
	struct node *node;
	struct held {
		struct hold *hold;
		struct rt *rt;
		struct replica *replica; /* never opened; it keeps its channel alive */
	} of[VIEW_REPLICAS_MAX * RT_DATA_REACTORS_MAX];
	uint32_t count;
	struct rt_group connecting, asker;
	struct waitq connected;
};

static void connect_main(void *arg)
{
	struct held *held = arg;
	{
		RT_VISIT(held->rt);
		replica_remote_connect(held->replica);
	}
	group_done(&held->hold->connecting);
}

static void hold_main(void *arg)
{
	struct hold *h = arg;
	struct node *n = h->node;
	group_wait(&h->connecting);
	waitq_wake_all(&h->connected);
	group_wait(&h->asker);
	const uint64_t until_ns = rt_now_ns(n->options.rt) + HOLD_NS;
	while (!n->meta->leaving && rt_now_ns(n->options.rt) < until_ns)
		waitq_wait_until(&n->meta->changed, until_ns);
	for (struct held *held = h->of; held < h->of + h->count; held++) {
		RT_VISIT(held->rt);
		held->replica->ops->close(held->replica);
	}
	free(h);
	group_done(&n->keepers);
}

void successor_connect(struct node *n, const struct js *pool_ids)
{
	struct rt *rt = n->options.rt;
	if (n->meta->leaving)
		return;
	struct hold *h = mem_zalloc(sizeof(*h));
	h->node = n;
	group_init(&h->connecting);
	group_init(&h->asker);
	waitq_init(&h->connected);
	for (size_t i = 0; i < VIEW_REPLICAS_MAX; i++) {
		const char *text = js_text(js_at(pool_ids, i));
		struct uuid pool_id;
		if (!text || uuid_parse(text, &pool_id) != 0)
			break;
		for (unsigned k = rt_index(rt_first_data(rt)); k < rt_reactor_count(rt); k++) {
			struct ways *ways = &n->pools->ways[k];
			struct way_place place = {0};
			ways->look(ways->ctx, &pool_id, &place);
			if (!*place.address)
				break;
			RT_CLAIM(ways->rt);
			struct replica *r =
				ways->remote_new(ways->ctx, ways, place.address, &pool_id, &(struct uuid){0});
			if (r)
				h->of[h->count++] = (struct held){h, ways->rt, r};
		}
	}
	group_add(&h->connecting, h->count);
	for (uint32_t i = 0; i < h->count; i++)
		fiber_spawn_big(rt, "successor-connect", connect_main, &h->of[i]);
	group_add(&h->asker, 1);
	group_add(&n->keepers, 1);
	fiber_spawn(rt, "successor-hold", hold_main, h);
	waitq_wait_until(&h->connected, rt_now_ns(rt) + WAIT_NS);
	group_done(&h->asker);
}

/* ---- on the node that moves the volume ---- */

static bool is_out_of_reach(struct node *n, const struct uuid *node_id)
{
	return node_obstacles(n, NULL, node_id) & (UNFIT_OFFLINE | UNFIT_DEAD | UNFIT_CUT_OFF);
}

static void successor_ask(struct node *n, const struct uuid *successor_id, const struct js *question,
			  uint64_t deadline_ns)
{
	struct text answer = {0};
	struct node_why why = {0};
	uint32_t status;
	char *text = js_print(question, false);
	(void)!node_ask(n, successor_id, false, text, NULL, WAIT_NS, WAIT_NS, deadline_ns, &answer, &status,
			&why);
	text_free(&answer);
	free(text);
}

void successor_prepare(struct node *n, struct uuid volume_id, struct uuid successor_id)
{
	const struct facts *facts = &n->meta->facts;
	const struct fact_volume *f = facts_volume(facts, &volume_id);
	const struct fact_view *view = facts_view(facts, &volume_id);
	/* Without a working primary, the clients are waiting already. */
	if (!f || !view || !facts_node(facts, &successor_id) || is_out_of_reach(n, &f->home_id) ||
	    is_out_of_reach(n, &successor_id))
		return;

	const uint64_t deadline_ns = rt_now_ns(n->options.rt) + WAIT_NS;
	struct hint *hints[VIEW_REPLICAS_MAX];
	uint32_t count = 0;
	struct js *question = js_object(), *pool_ids = js_array();
	js_set(question, SUCCESSOR_FIELD, pool_ids);
	for (uint32_t i = 0; i < view->count; i++) {
		const struct fact_pool *p = facts_pool(facts, &view->pools[i]);
		if (!p || view->roles[i] == VIEW_ABSENT || uuid_equal(&p->node_id, &successor_id) ||
		    is_out_of_reach(n, &p->node_id))
			continue;
		hints[count] = hint_begin(n, &successor_id, &p->id);
		if (!hints[count])
			continue;
		count++;
		js_push_text(pool_ids, uuid_format(&p->id, (char[UUID_TEXT_LEN + 1]){0}));
	}
	if (count && uuid_equal(&successor_id, &n->id))
		successor_connect(n, pool_ids);
	else if (count)
		successor_ask(n, &successor_id, question, deadline_ns);
	js_free(question);
	for (uint32_t i = 0; i < count; i++)
		hint_end(n, hints[i]);
	hints_await(n, &successor_id, deadline_ns);
}
