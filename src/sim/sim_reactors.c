/*
 * sim_reactors.c: a simulated node's data reactors, and the messages between its reactors.
 *
 * Each message takes a time that the seed chooses, and those for one reactor keep their order, as on the host. The reactors take turns, so the
 * simulator finds wrong orders of events and, through the runtime's asserts, a use of another reactor's objects. Data races are ThreadSanitizer's.
 */
#include "rt/helpers.h"
#include "sim/sim_private.h"

#define DELAY_MAX_NS	  (30 * NS_PER_US) /* a sleeping thread is woken */
#define LONG_DELAY_MAX_NS (5 * NS_PER_MS)  /* it had to wait for a processor */
#define LONG_DELAY_ONE_IN 200

struct message {
	struct list link;
	struct rt_transfer *transfer; /* or else a post: */
	void (*fn)(void *arg);
	void *arg;
};

/* Delivers whichever message is the oldest, which keeps the order under any delays. */
struct delivery {
	struct sim_node *node;
	uint64_t incarnation;
	unsigned index;
};

void sim_node_set_reactors(struct sim_node *node, unsigned count)
{
	assert(count >= 1 && count <= RT_DATA_REACTORS_MAX);
	node->data_reactors = count;
}

void sim_node_make_busy(struct sim_node *node)
{
	node->is_busy = true;
}

uint64_t sim_helps(const struct sim *sim)
{
	uint64_t helps = sim->helps;
	struct sim_node *node;
	list_for_each (node, &sim->nodes, link)
		for (unsigned i = 0; node->runs && i < node->rt.reactor_count; i++)
			helps += rt_helps(node->rt.reactors[i]);
	return helps;
}

/* Code takes no time here. So a reactor that has run a fiber is said to have been busy all the while, and so is one that pauses while it has helpers. */
uint64_t reactors_op_busy_ns(struct rt *rt)
{
	const struct sim_node *node = node_of(rt);
	const bool has_run = rt->switches != rt->load.switches;
	const bool is_busy = node->is_busy && (has_run ? !sim_chance(node->sim, 16) : rt->load.helpers != 0);
	return rt->load.busy_ns + (is_busy ? rt->now_ns - rt->load.reviewed_ns : 0);
}

void node_reactors_start(struct sim_node *node)
{
	for (unsigned i = 0; i < node->data_reactors; i++) {
		struct rt *data = mem_alloc(sizeof(*data));
		rt_core_init(data, node->rt.ops);
		data->now_ns = node->rt.now_ns;
		rt_core_join(&node->rt, data);
	}
	const bool helps_with_all = node->is_busy && !sim_chance(node->sim, 4);
	for (unsigned i = 0; i < node->rt.reactor_count; i++) {
		list_init(&node->mail[i]);
		if (helps_with_all)
			node->rt.reactors[i]->load.cost_min_bytes = 0;
	}
}

void node_reactors_end(struct sim_node *node, bool is_crash)
{
	for (unsigned i = node->rt.reactor_count; i-- > 0;) {
		struct rt *rt = node->rt.reactors[i];
		struct message *m, *next;
		list_for_each_safe (m, next, &node->mail[i], link) {
			if (m->transfer) /* so that its stack is reclaimed with the others */
				rt_core_receive(m->transfer);
			free(m);
		}
		list_init(&node->mail[i]);
		node->sim->helps += rt_helps(rt);
		if (is_crash)
			rt_core_abandon(rt);
		if (i > 0) {
			rt_core_fini(rt);
			free(rt);
		}
	}
	node->rt.reactor_count = 1;
}

static void deliver(void *arg)
{
	struct delivery d = *(struct delivery *)arg;
	free(arg);
	if (!d.node->runs || d.node->incarnation != d.incarnation)
		return;
	struct message *m = list_pop(&d.node->mail[d.index], struct message, link);
	if (m->transfer)
		rt_core_receive(m->transfer);
	else
		fiber_spawn(d.node->rt.reactors[d.index], "posted", m->fn, m->arg);
	free(m);
}

static void message_send(struct rt *target, struct message message)
{
	struct sim_node *node = node_of(target);
	struct sim *sim = node->sim;
	if (!node->runs)
		return;
	struct message *m = mem_alloc(sizeof(*m));
	struct delivery *d = mem_alloc(sizeof(*d));
	*m = message;
	*d = (struct delivery){node, node->incarnation, target->index};
	list_add_tail(&node->mail[target->index], &m->link);
	uint64_t delay_ns = NS_PER_US;
	if (node->rt.reactor_count > 1)
		delay_ns = sim_between(sim, 1,
				       sim_chance(sim, LONG_DELAY_ONE_IN) ? LONG_DELAY_MAX_NS : DELAY_MAX_NS);
	sim_after(sim, delay_ns, deliver, d);
}

void reactors_op_post(struct rt *target, void (*fn)(void *arg), void *arg)
{
	message_send(target, (struct message){.fn = fn, .arg = arg});
}

void reactors_op_transfer(struct rt *target, struct rt_transfer *transfer)
{
	message_send(target, (struct message){.transfer = transfer});
}
