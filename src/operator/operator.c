/* operator.c: starts the operator, and makes its passes. */
#include "operator/operator_impl.h"

#include "client/oxbow_client.h"
#include "host/host.h"

#include <signal.h>
#include <stdio.h>

#define DAEMON_LIMIT_MS 20000
#define PUBLISH_NS	(3 * NS_PER_S)

/* A pass reads every volume from the daemons, so the pause between passes grows with their number. */
#define BUSY_NS		    NS_PER_S
#define BUSY_PER_VOLUME_NS  (2 * NS_PER_MS)
#define QUIET_NS	    (4 * NS_PER_S)
#define QUIET_PER_VOLUME_NS (50 * NS_PER_MS)
#define QUIET_MAX_NS	    (30 * NS_PER_S)

static struct rt *signalled_rt;

/* Returns the number of volumes. */
static uint32_t pass_run(struct kube_operator *op)
{
	struct pass p = {.op = op, .garbage = js_array(), .publish_until_ns = UINT64_MAX};
	if (facts_gather(&p)) {
		op->daemon_answered_ns = rt_now_exact_ns(op->rt);
		for (enum kind kind = 0; kind < KINDS; kind++)
			p.names[kind] = pass_keep(&p, js_object());
		p.notices = js_object();
		p.plans = mem_alloc(p.facts.node_count * sizeof(*p.plans));
		plan_nodes(&p.facts, p.plans);
		forecasts_refresh(&p);
		nodes_reconcile(&p);
		pods_fail_over(&p);
		pods_restart(&p);

		p.publish_until_ns = rt_now_exact_ns(op->rt) + PUBLISH_NS;
		claims_record(&p);
		volumes_reclaim(&p);
		empty_claims_warn(&p);
		schedules_reconcile(&p);
		statuses_publish(&p);
		affinities_set(&p);
		leftovers_collect(&p);
		profiles_fill(&p);
		nodes_remove(&p);
		op->has_news |= p.is_unfinished;
		js_free(op->notices);
		op->notices = p.notices;
	}
	free(p.plans);
	facts_free(&p);
	js_free(p.garbage);
	return p.facts.volume_count;
}

/* Another leader may have acted since this one last did. */
static void term_end(struct kube_operator *op)
{
	for (enum kind kind = 0; kind < KINDS; kind++)
		cache_drop(&op->caches[kind]);
	js_free(op->node_states);
	js_free(op->forecasts);
	js_free(op->leftovers);
	op->node_states = op->forecasts = op->leftovers = NULL;
	op->sets_affinity = false;
}

static void daemon_probe(struct kube_operator *op)
{
	struct js *report = daemon_read(op, "/v1/health/report?volumes=none");
	if (js_true(js_get(report, "has_metastore")))
		op->daemon_answered_ns = rt_now_exact_ns(op->rt);
	js_free(report);
}

static void operator_main(void *arg)
{
	struct kube_operator *op = arg;
	uint64_t passed_ns = 0, probed_ns, volumes = 0;
	op->kube = kube_client_new(&op->options.kube);
	fiber_spawn_big(op->rt, "affinity", affinity_main, op);
	daemon_probe(op);
	probed_ns = rt_now_exact_ns(op->rt);
	fiber_spawn_big(op->rt, "leader", leader_main, op);
	fiber_spawn_big(op->rt, "empty-claims", empty_claims_main, op);
	while (!op->is_stopping) {
		if (rt_now_exact_ns(op->rt) - probed_ns >= TICK_NS) {
			daemon_probe(op);
			probed_ns = rt_now_exact_ns(op->rt);
		}
		if (!leader_is_here(op) || op->pass_term != op->term) {
			op->pass_term = op->term;
			term_end(op);
		}
		bool is_busy = op->has_news || kubelets_are_in_doubt(op);
		uint64_t pause_ns = is_busy ? BUSY_NS + volumes * BUSY_PER_VOLUME_NS
					    : u64_min(QUIET_NS + volumes * QUIET_PER_VOLUME_NS, QUIET_MAX_NS);
		uint64_t due_ns = leader_is_here(op) ? passed_ns + pause_ns : UINT64_MAX;
		if (rt_now_exact_ns(op->rt) >= due_ns) {
			op->has_news = false;
			volumes = pass_run(op);
			passed_ns = rt_now_exact_ns(op->rt);
		} else {
			(void)waitq_wait_until(&op->wake, u64_min(due_ns, probed_ns + TICK_NS));
		}
	}
}

static void on_signal(int number)
{
	(void)number;
	host_rt_stop(signalled_rt);
}

static void stop_main(void *arg)
{
	struct kube_operator *op = arg;
	op->is_stopping = true;
	waitq_wake_all(&op->wake);
}

int operator_run(const struct operator_options *options)
{
	static struct kube_operator op;
	op = (struct kube_operator){
		.options = *options,
		.rt = host_rt_new(&(struct host_options){.ring_entries = 64, .worker_threads = 3})};
	if (!op.rt) {
		fprintf(stderr, "oxbow-csi: cannot start the operator: %s\n", host_rt_refusal());
		return 1;
	}
	op.daemon = client_new(options->socket);
	client_time_limit_set(op.daemon, DAEMON_LIMIT_MS);
	op.identity = mem_printf("%s_%08x", options->name, (unsigned)rt_random_u64(op.rt));
	op.complaints = js_object();
	waitq_init(&op.wake);
	caches_init(&op);

	signalled_rt = op.rt;
	const struct sigaction stop = {.sa_handler = on_signal};
	sigaction(SIGTERM, &stop, NULL);
	sigaction(SIGINT, &stop, NULL);
	signal(SIGPIPE, SIG_IGN);
	fiber_spawn_big(op.rt, "operator", operator_main, &op);
	host_rt_run(op.rt);

	/* Once more, to give the Lease up, so that a successor need not wait for it to expire. */
	fiber_spawn(op.rt, "stop", stop_main, &op);
	host_rt_run(op.rt);
	return 0;
}
