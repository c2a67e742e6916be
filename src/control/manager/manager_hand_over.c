/*
 * manager_hand_over.c: what a daemon does before it stops on request, so that clients on other nodes do not notice.
 *
 *     1. It announces the stop. Each primary elsewhere then takes this node's replica out of its in-sync set (planned_stop.h).
 *     2. It moves its own primaries. No leader can do that for it, because only this node knows their clients.
 *     3. It waits until both have happened.
 */
#include "control/manager/manager_impl.h"

#include "base/liveness.h"
#include "base/log.h"
#include "control/pool/successor.h"
#include "control/record/planned_stop.h"

#define ANNOUNCE_NS   NS_PER_S
#define RECONNECT_NS  (1200 * NS_PER_MS)    /* in which a host has found a node that has just started */
#define PREPARE_NS    (PRIMARY_STOP_NS / 2) /* the rest is kept for the moves themselves */
#define RETRY_NS      (50 * NS_PER_MS)
#define POLL_NS	      (10 * NS_PER_MS) /* nothing tells when a replica was opened */
#define MOVES_AT_ONCE 16u

/* A volume that has its primary or a replica here. */
struct concern {
	struct uuid volume_id;
	bool was_served_here;
	bool is_decided;       /* its primary has moved, or stays */
	struct uuid engine_id; /* that had it at first */
	uint64_t rank;	       /* the highest goes first */
};

/* Another node's NVMe/TCP connections. */
struct neighbour {
	struct list link;
	struct uuid node_id;
	struct js *answer; /* NULL: it gave none */
	struct fmutex asking;
	bool was_asked;
};

struct hand_over {
	struct manager *manager;
	struct js *(*get)(void *ctx, const struct uuid *node_id, const char *target);
	void *ctx;
	uint64_t began_ns;
	struct concern *concerns;
	size_t count, next, done_count;
	struct list neighbours;
	struct rt_group movers;
	struct waitq ended;
	bool has_ended;
};

static bool has_time(const struct hand_over *h)
{
	const struct node *n = h->manager->node;
	return rt_now_exact_ns(node_rt(n)) < h->began_ns + PRIMARY_STOP_NS && node_meta_answers(n);
}

/* ---- moving primaries ---- */

/* One question to each node serves all volumes of a pass. NULL: it does not answer, although it may still have its heartbeat. */
static const struct js *neighbour_ask(struct hand_over *h, const struct uuid *node_id)
{
	struct neighbour *other = NULL, *each;
	list_for_each (each, &h->neighbours, link)
		if (uuid_equal(&each->node_id, node_id))
			other = each;
	if (!other) {
		other = mem_zalloc(sizeof(*other));
		other->node_id = *node_id;
		fmutex_init(&other->asking);
		list_add_tail(&h->neighbours, &other->link);
	}
	fmutex_lock(&other->asking);
	if (!other->was_asked)
		other->answer = h->get(h->ctx, node_id, "/v1/nvme");
	other->was_asked = true;
	fmutex_unlock(&other->asking);
	return other->answer;
}

/* False: it is worth another try. */
static bool primary_move(struct hand_over *h, const struct uuid *volume_id)
{
	struct node *n = h->manager->node;
	const struct fact_volume *f = facts_volume(node_facts(n), volume_id);
	if (!f || !uuid_equal(&f->home_id, node_id(n)))
		return true;
	struct fact_volume next = *f;
	struct manager_facts now;
	struct node_why why;
	manager_facts_now(h->manager, f, &now);
	now.home_must_go = now.home_may_stay = true;
	/* The records of the hosts' paths lag, and this node can ask. */
	for (struct managed_copy *c = now.copies; c < now.copies + now.copy_count; c++)
		c->obstacles &= ~UNFIT_NO_PATH;

	/* An NVMe/TCP host without a path to the successor would lose its disk. Here it only waits for the restart. */
	bool lacks_path = false, is_silent = false;
	struct manager_step step;
	while ((step = manager_plan(&now)).todo == MANAGER_HOME && step.cause == CAUSE_HOME_DRAINED) {
		struct managed_copy *successor = &now.copies[step.copy];
		const struct js *answer = neighbour_ask(h, &successor->node_id);
		if (!answer || !node_nvme_hosts_are_among(n, volume_id, js_get(answer, "associations"))) {
			is_silent |= !answer;
			lacks_path |= answer != NULL;
			successor->obstacles |= UNFIT_NO_PATH;
			continue;
		}
		if (rt_now_exact_ns(node_rt(n)) < h->began_ns + PREPARE_NS)
			successor_prepare(n, *volume_id, successor->node_id);
		if (facts_is_about_to_stop(node_facts(n), &successor->node_id))
			return false;
		fact_deed_add(&next, &(struct fact_deed){.wall_ns = rt_wall_ns(node_rt(n)),
							 .kind = DEED_HOME_STOPPING,
							 .id = successor->node_id,
							 .from_id = *node_id(n)});
		fact_home_set(&next, &successor->node_id);
		if (node_volume_record_swap(n, &next, &why) != 0)
			return false;
		LOG_INFO("volume.primary_changed",
			 "the primary moved to another node because its daemon is stopping",
			 F_UUID("volume", volume_id), F_STR("volume_name", next.name),
			 F_UUID("node", &next.home_id), F_UUID("from", node_id(n)));
		return true;
	}
	if (is_silent)
		return false;
	if (lacks_path && rt_now_exact_ns(node_rt(n)) < h->began_ns + RECONNECT_NS)
		return false;
	if (lacks_path)
		LOG_WARN("volume.not_handed_over",
			 "the primary stays here, because an NVMe/TCP host has no path to a node that could "
			 "take over",
			 F_UUID("volume", volume_id), F_STR("volume_name", next.name));
	return true;
}

static void mover_main(void *arg)
{
	struct hand_over *h = arg;
	while (h->next < h->count && has_time(h)) {
		struct concern *c = &h->concerns[h->next++];
		c->is_decided = c->is_decided || primary_move(h, &c->volume_id);
	}
	group_done(&h->movers);
}

static void primaries_move(struct hand_over *h)
{
	for (;;) {
		struct neighbour *other;
		bool are_decided = true;
		h->next = 0;
		group_add(&h->movers, MOVES_AT_ONCE);
		for (uint32_t i = 0; i < MOVES_AT_ONCE; i++)
			fiber_spawn_big(node_rt(h->manager->node), "hand-over", mover_main, h);
		group_wait(&h->movers);
		while ((other = list_pop(&h->neighbours, struct neighbour, link))) {
			js_free(other->answer);
			free(other);
		}
		for (size_t i = 0; i < h->count; i++)
			are_decided &= h->concerns[i].is_decided;
		if (are_decided || !has_time(h))
			return;
		fiber_sleep(RETRY_NS);
	}
}

/* ---- waiting ---- */

/* A successor that cannot open this node's replica waits out the read lease (V5). It stores its own set there only after the open. */
static bool awaits_successor(struct node *n, const struct concern *c, const struct uuid *pool_id)
{
	struct node_why why;
	struct node_pool *p = pool_by_id(n, pool_id);
	if (!p || pool_enter(p, &why) != 0)
		return false;
	struct keepsake *kept = mem_alloc(sizeof(*kept));
	const int err = pool_leave(p, keepsake_read(p->pool, &c->volume_id, kept));
	const bool awaits = !err && uuid_equal(&kept->view.engine_id, &c->engine_id);
	free(kept);
	return awaits;
}

/* Would it help this volume's clients to keep running a little longer? */
static bool is_pending(struct node *n, const struct concern *c)
{
	const struct facts *facts = node_facts(n);
	const struct fact_volume *f = facts_volume(facts, &c->volume_id);
	const struct fact_view *view = facts_view(facts, &c->volume_id);
	if (!f || !view || facts_is_about_to_stop(facts, &f->home_id))
		return false;
	if (!node_is_alive(n,
			   &f->home_id)) /* the one after a failed successor needs this node's replica too */
		return c->was_served_here;
	if (uuid_equal(&f->leaving_id, node_id(n)))
		return true;
	struct uuid member_id = {0};
	for (uint32_t i = 0; i < view->count; i++) {
		if (!pool_by_id(n, &view->pools[i]))
			continue;
		if (facts_replica_should_leave(facts, f, &view->pools[i]))
			return true;
		if (view->roles[i] == VIEW_MEMBER)
			member_id = view->pools[i];
	}
	return c->was_served_here && awaits_successor(n, c, &member_id);
}

/* ---- the whole ---- */

static int concern_compare(const void *a, const void *b)
{
	const struct concern *x = a, *y = b;
	if (x->rank != y->rank)
		return x->rank > y->rank ? -1 : 1;
	return memcmp(&x->volume_id, &y->volume_id, sizeof(x->volume_id));
}

static void concerns_list(struct hand_over *h)
{
	const struct node *n = h->manager->node;
	const struct fact_volume *f;
	size_t capacity = 0;
	list_for_each (f, &node_facts(n)->volumes, link) {
		const struct fact_view *view = facts_view(node_facts(n), &f->id);
		const bool is_served_here =
			uuid_equal(&f->home_id, node_id(n)) || uuid_equal(&f->leaving_id, node_id(n));
		bool has_replica = false;
		for (uint32_t i = 0; view && i < view->count; i++)
			has_replica |= pool_by_id(n, &view->pools[i]) != NULL;
		if (!view || !(is_served_here || has_replica))
			continue;
		if (h->count == capacity) {
			capacity = 2 * capacity + 16;
			h->concerns = mem_realloc(h->concerns, capacity * sizeof(*h->concerns));
		}
		/* A volume that is in use stores a progress mark in its set at least once a minute. */
		h->concerns[h->count++] = (struct concern){.volume_id = f->id,
							   .was_served_here = is_served_here,
							   .is_decided = !is_served_here,
							   .engine_id = view->engine_id,
							   .rank = view->revision};
	}
	if (h->count > 1)
		qsort(h->concerns, h->count, sizeof(*h->concerns), concern_compare);
}

/* A call to the metastore or a disk can outlast the deadline, so this has a fiber of its own. */
static void steps_main(void *arg)
{
	struct hand_over *h = arg;
	struct node *n = h->manager->node;
	primaries_move(h);
	for (const struct concern *c = h->concerns; c < h->concerns + h->count; c++) {
		bool waits;
		while ((waits = is_pending(n, c)) && has_time(h))
			node_facts_wait(n, node_facts_revision(n), rt_now_exact_ns(node_rt(n)) + POLL_NS);
		h->done_count += !waits && c->is_decided;
	}
	h->has_ended = true;
	waitq_wake_all(&h->ended);
}

void manager_hand_over(struct manager *m,
		       struct js *(*get)(void *ctx, const struct uuid *node_id, const char *target),
		       void *ctx)
{
	struct node *n = m->node;
	struct rt *rt = node_rt(n);
	if (!node_facts(n))
		return;
	struct hand_over *h = mem_alloc(sizeof(*h));
	*h = (struct hand_over){.manager = m, .get = get, .ctx = ctx, .began_ns = rt_now_exact_ns(rt)};
	list_init(&h->neighbours);
	group_init(&h->movers);
	waitq_init(&h->ended);
	concerns_list(h);
	node_announce_restart(n, h->began_ns + ANNOUNCE_NS);
	h->has_ended = !h->count || !facts_is_about_to_stop(node_facts(n), node_id(n));
	if (!h->has_ended) {
		fiber_spawn(rt, "hand-over", steps_main, h);
		waitq_wait_until(&h->ended, h->began_ns + PRIMARY_STOP_NS + RETRY_NS);
	}
	if (h->count) {
		const uint64_t took_ms = (rt_now_exact_ns(rt) - h->began_ns) / NS_PER_MS;
		if (h->done_count < h->count)
			LOG_WARN("node.hand_over_incomplete",
				 "stopping before other nodes have taken over all volumes; their clients may "
				 "pause",
				 F_U64("volumes", h->count - h->done_count), F_U64("took_ms", took_ms));
		else
			LOG_INFO("node.handed_over", "other nodes have taken over what they can",
				 F_U64("took_ms", took_ms));
		if (!h->has_ended) /* the process ends before that fiber does */
			return;
	}
	free(h->concerns);
	free(h);
}
