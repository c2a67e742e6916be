/* probe.c: asks pools for their replicas' states, without a session. */
#include "data/replication/session/private.h"

struct question {
	struct mirror *m;
	struct probe *probe;
	struct rt_group *answered;
	struct calls *calls;
	struct rt_timer deadline;
};

static void question_abort(struct rt_timer *timer)
{
	calls_abort(container_of(timer, struct question, deadline)->calls);
}

static void question_fiber(void *arg)
{
	struct question *q = arg;
	struct mirror *m = q->m;
	timer_init(&q->deadline, question_abort);
	timer_arm(m->rt, &q->deadline, mirror_now_ns(m) + PROBE_NS);
	q->probe->err = calls_run(q->calls, call_open(0, &(struct uuid){0}, &q->probe->state), true);
	timer_cancel(m->rt, &q->deadline);
	group_done(q->answered);
	calls_close(q->calls); /* this can take seconds */
	free(q);
	group_done(&m->fibers);
}

bool sessions_probe(struct mirror *m, struct probe *probes, size_t count)
{
	const uint64_t began_ns = mirror_now_ns(m);
	struct rt_group answered;
	group_init(&answered);
	for (struct probe *probe = probes; probe < probes + count; probe++) {
		struct calls *calls = calls_new(m, &probe->pool_id, NULL);
		probe->err = OXE_NOTREADY;
		if (!calls)
			continue;
		struct question *q = mem_alloc(sizeof(*q));
		*q = (struct question){.m = m, .probe = probe, .answered = &answered, .calls = calls};
		group_add(&answered, 1);
		mirror_spawn(m, "mirror-witness", question_fiber, q);
	}
	group_wait(&answered);
	return mirror_now_ns(m) - began_ns < 2 * PROBE_NS;
}
