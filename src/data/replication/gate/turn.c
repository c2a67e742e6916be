/* turn.c: the queues that the engines of a reactor share. See gate.h. */
#include "data/replication/gate/gate.h"

#define LAPSE_NS (10 * NS_PER_S)

void mirror_queues_init(struct mirror_queue queues[MIRROR_QUEUES], uint32_t max)
{
	for (struct mirror_queue *q = queues; q < queues + MIRROR_QUEUES; q++) {
		*q = (struct mirror_queue){.max = max};
		list_init(&q->waiting);
	}
}

static void grant(struct turn *t)
{
	assert(!t->is_held && t->queue->running < t->queue->max);
	t->queue->running++;
	t->is_held = true;
	turn_renew(t);
	timer_arm(t->m->rt, &t->timer, t->progress_ns + LAPSE_NS);
}

static void lapse_check(struct rt_timer *timer)
{
	struct turn *t = container_of(timer, struct turn, timer);
	if (mirror_now_ns(t->m) < t->progress_ns + LAPSE_NS)
		timer_arm(t->m->rt, timer, t->progress_ns + LAPSE_NS);
	else
		turn_end(t);
}

void turn_init(struct turn *t, struct mirror *m)
{
	*t = (struct turn){.m = m};
	list_init(&t->link);
	timer_init(&t->timer, lapse_check);
}

bool turn_request(struct turn *t, unsigned queue)
{
	if (!t->m->options.queues || t->is_held)
		return true;
	if (t->queue != &t->m->options.queues[queue])
		list_del(&t->link);
	t->queue = &t->m->options.queues[queue];
	if (list_linked(&t->link))
		return false;
	if (t->queue->running < t->queue->max)
		grant(t);
	else if (gate_is_used(t->m)) /* its replicas drift further apart while it waits */
		list_add_head(&t->queue->waiting, &t->link);
	else
		list_add_tail(&t->queue->waiting, &t->link);
	return t->is_held;
}

void turn_end(struct turn *t)
{
	list_del(&t->link);
	if (!t->is_held)
		return;
	t->is_held = false;
	t->queue->running--;
	timer_cancel(t->m->rt, &t->timer);
	struct turn *next = list_pop(&t->queue->waiting, struct turn, link);
	if (next) {
		grant(next);
		mirror_kick(next->m);
	}
}
