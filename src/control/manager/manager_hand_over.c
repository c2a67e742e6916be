/*
 * manager_hand_over.c: what a daemon does before it stops on request, so that clients on other nodes do not notice.
 *
 * It only announces the stop and waits. The manager's plan moves the primaries, and each primary takes this node's replica out of its in-sync set.
 */
#include "control/manager/manager_impl.h"

#include "base/log.h"
#include "control/record/planned_stop.h"

#define ANNOUNCE_NS  NS_PER_S
#define HAND_OVER_NS (3 * NS_PER_S)
#define POLL_NS	     (10 * NS_PER_MS) /* nothing tells when a replica was opened */

/* A volume that has its primary or a replica here. */
struct concern {
	struct uuid volume_id;
	bool was_served_here;
	struct uuid engine_id; /* that had it then */
};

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
static bool is_pending(struct manager *m, const struct concern *c)
{
	struct node *n = m->node;
	const struct facts *facts = node_facts(n);
	const struct fact_volume *f = facts_volume(facts, &c->volume_id);
	const struct fact_view *view = facts_view(facts, &c->volume_id);
	if (!f || !view)
		return false;
	if (uuid_equal(&f->home_id, node_id(n))) {
		struct manager_facts now;
		manager_facts_now(m, f, &now);
		return manager_plan(&now).todo == MANAGER_HOME;
	}
	if (!node_is_alive(n, &f->home_id) || facts_is_about_to_stop(facts, &f->home_id))
		return false;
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

void manager_hand_over(struct manager *m)
{
	struct node *n = m->node;
	struct rt *rt = node_rt(n);
	const struct facts *facts = node_facts(n);
	const uint64_t began_ns = rt_now_exact_ns(rt), deadline_ns = began_ns + HAND_OVER_NS;
	const struct fact_volume *f;
	struct concern *concerns = NULL;
	size_t count = 0, capacity = 0, pending = 0;
	if (!facts)
		return;
	list_for_each (f, &facts->volumes, link) {
		const struct fact_view *view = facts_view(facts, &f->id);
		const bool is_served_here =
			uuid_equal(&f->home_id, node_id(n)) || uuid_equal(&f->leaving_id, node_id(n));
		bool has_replica = false;
		for (uint32_t i = 0; view && i < view->count; i++)
			has_replica |= pool_by_id(n, &view->pools[i]) != NULL;
		if (!view || !(is_served_here || has_replica))
			continue;
		if (count == capacity) {
			capacity = 2 * capacity + 16;
			concerns = mem_realloc(concerns, capacity * sizeof(*concerns));
		}
		concerns[count++] = (struct concern){f->id, is_served_here, view->engine_id};
	}

	node_announce_restart(n, began_ns + ANNOUNCE_NS);
	const bool is_announced = facts_is_about_to_stop(facts, node_id(n));
	for (size_t i = 0; is_announced && i < count; i++) {
		while (is_pending(m, &concerns[i])) {
			if (rt_now_exact_ns(rt) >= deadline_ns || !node_meta_answers(n)) {
				pending++;
				break;
			}
			node_facts_wait(n, node_facts_revision(n), rt_now_exact_ns(rt) + POLL_NS);
		}
	}
	free(concerns);
	if (pending)
		LOG_WARN("node.hand_over_incomplete",
			 "stopping before other nodes have taken over all volumes; their clients may pause",
			 F_U64("volumes", pending),
			 F_U64("waited_ms", (rt_now_exact_ns(rt) - began_ns) / NS_PER_MS));
	else if (is_announced && count)
		LOG_INFO("node.handed_over", "other nodes have taken over what they can",
			 F_U64("took_ms", (rt_now_exact_ns(rt) - began_ns) / NS_PER_MS));
}
