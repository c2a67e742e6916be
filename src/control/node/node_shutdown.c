/* node_shutdown.c: an orderly exit. See node_shutdown() in node.h. */
#include "control/node/node.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "data/replica/replica_shutdown.h"

/* Short, because the other replicas' nodes may be shutting down too. */
#define DRAIN_NS (250 * NS_PER_MS)
#define LOOK_NS	 (5 * NS_PER_MS)

/* No later primary may come to give the replicas a record that has just changed. Does not suspend. */
static bool records_hurry(struct node *n)
{
	const struct replicated *v;
	bool are_stored = true;
	replicated_for_each (v, n) {
		const struct fact_volume *f = facts_volume(&n->meta->facts, &v->id);
		if (v->mirror && !v->waits_since_wall_ns && f && f->state == FACT_LIVE &&
		    uuid_equal(&f->home_id, &n->id) && replicated_record_keep(v, f))
			are_stored &= mirror_notes_hurry(v->mirror);
	}
	return are_stored;
}

/* A volume whose keeper is busy is skipped: that may be waiting for the metastore. The next primary compares whatever was not drained. */
static void volumes_drain(struct node *n, uint64_t deadline_ns)
{
	const struct replicated *v;
	replicated_for_each (v, n) {
		if (!v->mirror || replicated_is_locked(v))
			continue;
		replicated_hold(v);
		replicated_lock(v);
		int err = v->mirror ? mirror_drain(v->mirror, deadline_ns) : 0;
		replicated_unlock(v);
		(void)replicated_release(v, err);
	}
}

struct pool_shutdown {
	struct node_pool *pool;
	struct rt_group *all;
};

static void pool_shutdown_main(void *arg)
{
	struct pool_shutdown *s = arg;
	struct node_pool *p = s->pool;
	/* Without a door it is on hold, or another fiber is still closing its replicas. */
	bool has_replicas = p->door != NULL;
	pool_door_shut(p);
	int err = has_replicas ? replica_shutdown(p->pool, &p->identity.boot_id) : 0;
	if (!err)
		err = pool_shutdown(p->pool);
	if (err)
		LOG_WARN("pool.shutdown_unclean",
			 "cannot record a clean shutdown: a reboot will count as a power loss",
			 F_UUID("pool", &p->id), F_STR("pool_name", p->name), F_ERR(err));
	(void)pool_leave(p, err);
	group_done(s->all);
	free(s);
}

void node_shutdown(struct node *n)
{
	struct rt *rt = n->options.rt;
	struct rt_group all;
	struct node_pool *p;
	struct node_why why;
	for (const uint64_t until_ns = rt_now_exact_ns(rt) + DRAIN_NS;
	     !records_hurry(n) && rt_now_exact_ns(rt) < until_ns;)
		fiber_sleep(LOOK_NS);
	volumes_drain(n, 0); /* all begin at once */
	volumes_drain(n, rt_now_exact_ns(rt) + DRAIN_NS);

	group_init(&all);
	list_for_each (p, &n->pools->list, link) {
		p->is_shut_down = true;
		if (pool_enter(p, &why) != 0)
			continue;
		struct pool_shutdown *s = mem_alloc(sizeof(*s));
		*s = (struct pool_shutdown){.pool = p, .all = &all};
		group_add(&all, 1);
		fiber_spawn(rt, "pool-shutdown", pool_shutdown_main, s); /* a hung disk delays no other */
	}
	group_wait(&all);
}
