/* node_context.c: the part of a node that no folder owns, and what it asks of the daemon. See context.h. */
#include "control/context/context.h"

#include "base/liveness.h"
#include "control/context/node_impl.h"

struct node *node_context_new(const struct node_options *options)
{
	struct node *n = mem_zalloc(sizeof(*n));
	n->options = *options;
	n->fails_over_early = !n->options.fail_over_ns;
	if (n->fails_over_early)
		n->options.fail_over_ns = NODE_FAIL_OVER_NS;
	group_init(&n->keepers);
	list_init(&n->duties);
	n->signals = mem_zalloc(sizeof(*n->signals));
	list_init(&n->signals->holds);
	waitq_init(&n->signals->ready_changed);
	waitq_init(&n->signals->register_kick);
	waitq_init(&n->signals->reap_changed);
	return n;
}

void node_context_free(struct node *n)
{
	struct node_hold *h, *next;
	list_for_each_safe (h, next, &n->signals->holds, link)
		free(h);
	free(n->signals);
	free(n);
}

struct rt *node_rt(const struct node *n)
{
	return n->options.rt;
}

const struct uuid *node_id(const struct node *n)
{
	return &n->id;
}

void node_process_stats(struct node *n, struct node_process *out)
{
	*out = (struct node_process){0};
	n->options.platform.process_stats(n->options.platform.ctx, out);
}

void id_push(struct id_list *l, const struct uuid *id)
{
	if (l->count == l->room) {
		l->room = l->room ? 2 * l->room : 64;
		l->ids = mem_realloc(l->ids, l->room * sizeof(*l->ids));
	}
	l->ids[l->count++] = *id;
}

const char *node_cluster_secret(const struct node *n)
{
	return n->options.platform.cluster ? n->options.platform.cluster->secret()
					   : n->options.cluster_secret;
}

bool node_cluster_look(const struct node *n, struct node_cluster *out)
{
	*out = (struct node_cluster){.name = "", .refusal = ""};
	if (!n->options.platform.cluster)
		return false;
	n->options.platform.cluster->look(out);
	return true;
}

void node_cluster_confirm(const struct node *n)
{
	if (n->options.platform.cluster)
		n->options.platform.cluster->confirm();
}

size_t node_certificates(const struct node *n, struct node_certificate out[NODE_CERTIFICATES_MAX])
{
	return n->options.platform.certificates ? n->options.platform.certificates(out) : 0;
}

struct node_system_disk node_system_disk(const struct node *n)
{
	return n->options.platform.system_disk ? n->options.platform.system_disk()
					       : (struct node_system_disk){0};
}

struct node_load node_load(const struct node *n)
{
	return n->options.platform.load ? n->options.platform.load() : (struct node_load){0};
}

uint64_t node_wall_distance_ns(const struct node *n, uint64_t wall_ns)
{
	const uint64_t now_ns = rt_wall_ns(n->options.rt);
	return u64_max(now_ns, wall_ns) - u64_min(now_ns, wall_ns);
}
