/* oxbowd_pools.c: the pools that the command line names (--pool, --init-pool). The node is not ready until each is open or created. */
#include "daemon/oxbowd.h"

#include "base/log.h"

#include <stdio.h>

/* Each attempt opens the disk, but a person who has just wiped it is waiting. */
#define RETRY_MAX_NS (10 * NS_PER_S)

struct wanted_pool {
	struct node *node;
	struct pool_option option;
	char hold[32];
};

static struct wanted_pool wanted[OPTION_LIST_MAX + 1];
static size_t wanted_count;

static void pool_hold(struct node *node, const struct pool_option *option)
{
	assert(wanted_count < ARRAY_COUNT(wanted));
	struct wanted_pool *w = &wanted[wanted_count++];
	w->node = node;
	w->option = *option;
	snprintf(w->hold, sizeof(w->hold), "init-pool-%zu", wanted_count);
	node_hold(node, w->hold, "Starting", "the initial pool is being opened", "");
}

void pools_hold(const struct daemon_options *options, struct node *node)
{
	if (options->init_pool.path)
		pool_hold(node, &options->init_pool);
	for (size_t i = 0; i < options->pool_count; i++)
		pool_hold(node, &options->pools[i]);
}

static void pool_main(void *arg)
{
	struct wanted_pool *w = arg;
	struct node_why why;
	uint64_t wait_ns = NS_PER_S;
	while (node_pool_ensure(w->node, w->option.path, w->option.size_bytes, w->option.name, &why) != 0) {
		if (wait_ns == NS_PER_S)
			LOG_ERROR("daemon.init_pool_failed", why.message, F_STR("path", w->option.path));
		node_hold(w->node, w->hold, "InitPoolFailed", why.message, why.hint);
		fiber_sleep(wait_ns);
		wait_ns = u64_min(2 * wait_ns, RETRY_MAX_NS);
	}
	node_release(w->node, w->hold);
}

void pools_start(struct rt *rt)
{
	for (size_t i = 0; i < wanted_count; i++)
		fiber_spawn(rt, "init-pool", pool_main, &wanted[i]);
}
