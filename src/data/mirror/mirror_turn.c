/*
 * mirror_turn.c: the engines of a reactor take turns at work that no client waits for.
 *
 * When a node fails or returns, thousands of volumes have the same steps to take. All at once, each of their calls would wait behind all the others
 * until it timed out. Healthy replicas would be marked failed, and their rebuilds would add to the load.
 *
 * A turn lapses if its holder makes no progress, so that volumes that wait for a hung disk, say, cannot stop the queue. The holder is not interrupted.
 */
#include "data/mirror/mirror_impl.h"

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
	t->progress_ns = rt_now_ns(t->m->rt);
	timer_arm(t->m->rt, &t->timer, t->progress_ns + LAPSE_NS);
}

static void lapse_check(struct rt_timer *timer)
{
	struct turn *t = container_of(timer, struct turn, timer);
	if (rt_now_ns(t->m->rt) < t->progress_ns + LAPSE_NS)
		timer_arm(t->m->rt, timer, t->progress_ns + LAPSE_NS);
	else
		mirror_turn_end(t);
}

void mirror_turns_init(struct mirror *m)
{
	for (unsigned i = 0; i < MIRROR_TURNS; i++) {
		struct turn *t = &m->turns[i];
		*t = (struct turn){.m = m, .queue = m->options.queues ? &m->options.queues[i] : NULL};
		list_init(&t->link);
		timer_init(&t->timer, lapse_check);
	}
}

bool mirror_turn_take(struct turn *t)
{
	if (!t->queue || t->is_held)
		return true;
	if (list_linked(&t->link))
		return false;
	if (t->queue->running < t->queue->max)
		grant(t);
	else if (mirror_is_used(t->m)) /* its replicas drift further apart while it waits */
		list_add_head(&t->queue->waiting, &t->link);
	else
		list_add_tail(&t->queue->waiting, &t->link);
	return t->is_held;
}

enum pacer_work mirror_rebuild_work(const struct mirror *m)
{
	const struct mirror_policy *policy = &m->options.policy;
	const uint32_t in_sync =
		(uint32_t)__builtin_popcount(mirror_copies_members(m) & mirror_copies_open(m));
	if (in_sync >= u64_or(policy->replicas, m->view.replica_count))
		return PACER_MOVE;
	return in_sync <= 1 || in_sync < policy->min_in_sync ? PACER_CRITICAL : PACER_DEGRADED;
}

/* A rebuild can hold its turn for hours, so a place at the head of one queue would not do. The pacer slows the less urgent ones. */
bool mirror_rebuild_turn_take(struct mirror *m)
{
	static const uint8_t queue_of[PACER_WORKS] = {[PACER_MOVE] = MIRROR_QUEUE_MOVES,
						      [PACER_DEGRADED] = MIRROR_QUEUE_REBUILDS,
						      [PACER_CRITICAL] = MIRROR_QUEUE_CRITICAL};
	struct turn *t = &m->turns[MIRROR_QUEUE_REBUILDS];
	if (t->queue && !t->is_held) {
		struct mirror_queue *queue = &m->options.queues[queue_of[mirror_rebuild_work(m)]];
		if (queue != t->queue)
			list_del(&t->link);
		t->queue = queue;
	}
	return mirror_turn_take(t);
}

void mirror_turn_renew(struct turn *t)
{
	t->progress_ns = rt_now_ns(t->m->rt);
}

void mirror_turn_end(struct turn *t)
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
