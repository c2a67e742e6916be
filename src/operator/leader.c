/*
 * leader.c: the Lease that makes one operator the active one, and the Leases by which kubelets show that they live.
 *
 * No clock of another machine is trusted. A Lease has expired when this process has seen it unchanged for long enough, and any break in
 * its own contact with the API server starts that count again.
 */
#include "operator/operator_impl.h"

#include "base/log.h"
#include "host/host.h"

#include <stdio.h>

#define LEASE_NAME  "oxbow-operator"
#define LEASE_S	    15u
#define LEADS_NS    (9 * NS_PER_S) /* after a renewal was sent; the rest of LEASE_S is for requests under way */
#define DAEMON_NS   (30 * NS_PER_S) /* a leader whose daemon has not answered for so long makes way */
#define GAP_NS	    (4 * TICK_NS)
#define IN_DOUBT_NS (120 * NS_PER_S)

struct election {
	struct kube_operator *op;
	char *leases, *path;
	struct js *lease; /* as last read or written; NULL: not known, or there is none */
	uint64_t changed_ns;
};

bool leader_is_here(const struct kube_operator *op)
{
	return rt_now_exact_ns(op->rt) < op->leads_until_ns;
}

/* ---- kubelets ---- */

static void kubelets_forget(struct kube_operator *op)
{
	js_free(op->kubelets);
	op->kubelets = NULL;
}

static void kubelets_observe(struct kube_operator *op)
{
	uint64_t asked_ns = rt_now_exact_ns(op->rt);
	struct js *list =
		kube_read_list(op, "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases");
	uint64_t now_ns = rt_now_exact_ns(op->rt);
	if (!list || now_ns - op->kubelets_read_ns > GAP_NS)
		kubelets_forget(op);
	if (!list)
		return;
	const struct js *items = js_get(list, "items");
	struct js *kubelets = js_object();
	for (size_t i = 0; i < js_length(items); i++) {
		const char *name = kube_metadata(js_at(items, i), "name");
		const char *renewed = field_text(js_at(items, i), "spec.renewTime");
		struct js *known = js_get(op->kubelets, name);
		if (known && field_is(known, "renewed", renewed)) {
			js_set_also(kubelets, name, known);
			continue;
		}
		struct js *kubelet = child_add(kubelets, name);
		js_set_text(kubelet, "renewed", renewed);
		js_set_u64(kubelet, "since_ns", now_ns);
		js_set_bool(kubelet, "has_renewed", known != NULL);
	}
	js_free(list);
	js_free(op->kubelets);
	op->kubelets = kubelets;
	op->kubelets_read_ns = asked_ns;
}

static uint64_t silence_ns(const struct kube_operator *op, const struct js *kubelet)
{
	return op->kubelets_read_ns - u64_min(op->kubelets_read_ns, field_u64(kubelet, "since_ns"));
}

void kubelet_facts(const struct kube_operator *op, struct plan_node *node)
{
	const struct js *kubelet = js_get(op->kubelets, node->name);
	bool is_known = kubelet && rt_now_exact_ns(op->rt) - op->kubelets_read_ns <= GAP_NS;
	node->kubelet_silent_ns = is_known ? silence_ns(op, kubelet) : 0;
	node->kubelet_renewed = is_known && js_true(js_get(kubelet, "has_renewed"));
}

bool kubelets_are_in_doubt(const struct kube_operator *op)
{
	struct js *kubelets = values_of(op->kubelets);
	bool is_any = false;
	for (size_t i = 0; i < js_length(kubelets); i++) {
		uint64_t silent_ns = silence_ns(op, js_at(kubelets, i));
		is_any |= silent_ns >= op->options.fail_over_ns &&
			  silent_ns < op->options.fail_over_ns + IN_DOUBT_NS;
	}
	js_free(kubelets);
	return is_any;
}

/* ---- the election ---- */

static int lease_call(struct election *e, const char *method, const char *path, const struct js *body)
{
	struct kube_reply reply;
	int err = kube_call(e->op->kube, &(struct kube_request){.method = method, .path = path, .body = body},
			    &reply);
	if (err && err != OXE_DIFFERS && err != OXE_EXISTS && (err != OXE_NOENT || body))
		complain(e->op, path, reply.message);
	if (!e->lease ||
	    !field_is(reply.body, "metadata.resourceVersion", kube_metadata(e->lease, "resourceVersion")))
		e->changed_ns = rt_now_exact_ns(e->op->rt);
	js_free(e->lease);
	e->lease = reply.body;
	return err;
}

/* By compare-and-swap. `holder` "" gives it up. */
static int lease_write(struct election *e, const char *holder)
{
	char now[JS_TIME_MAX], micro[JS_TIME_MAX + 3];
	js_time_format(rt_wall_ns(e->op->rt), now);
	snprintf(micro, sizeof(micro), "%.*s000Z", (int)strlen(now) - 1, now);
	struct js *lease = js_object(), *metadata = child_add(lease, "metadata"),
		  *spec = child_add(lease, "spec");
	js_set_text(metadata, "name", LEASE_NAME);
	if (e->lease)
		js_set_text(metadata, "resourceVersion", kube_metadata(e->lease, "resourceVersion"));
	js_set_text(spec, "holderIdentity", holder);
	js_set_u64(spec, "leaseDurationSeconds", LEASE_S);
	js_set_text(spec, "renewTime", micro);
	int err = e->lease ? lease_call(e, "PUT", e->path, lease) : lease_call(e, "POST", e->leases, lease);
	js_free(lease);
	return err;
}

static bool is_holder(const struct election *e)
{
	return field_is(e->lease, "spec.holderIdentity", e->op->identity);
}

static void lease_give_up(struct election *e)
{
	e->op->leads_until_ns = 0;
	if (is_holder(e) && lease_write(e, "") == 0)
		LOG_INFO("operator.standby", "this operator is no longer the active one");
}

/* False: the API server did not answer. */
static bool election_step(struct election *e)
{
	struct kube_operator *op = e->op;
	int err = is_holder(e) ? 0 : lease_call(e, "GET", e->path, NULL);
	if (err && err != OXE_NOENT)
		return false;
	uint64_t now_ns = rt_now_exact_ns(op->rt);
	bool is_free =
		field_is(e->lease, "spec.holderIdentity", "") || now_ns - e->changed_ns >= LEASE_S * NS_PER_S;
	if (!op->daemon_answered_ns || now_ns - op->daemon_answered_ns > DAEMON_NS ||
	    (!is_free && !is_holder(e))) {
		lease_give_up(e);
		return true;
	}
	err = lease_write(e, op->identity);
	if (err == OXE_DIFFERS || err == OXE_EXISTS) {
		op->leads_until_ns = 0;
		return true;
	}
	if (err)
		return false;
	if (!leader_is_here(op)) {
		LOG_INFO("operator.active", "this operator is the active one",
			 F_STR("identity", op->identity));
		op->term++;
		op->has_news = true;
		waitq_wake_all(&op->wake);
	}
	op->leads_until_ns = now_ns + LEADS_NS;
	return true;
}

void leader_main(void *arg)
{
	struct kube_operator *op = arg;
	struct election e = {.op = op};
	e.leases =
		mem_printf("/apis/coordination.k8s.io/v1/namespaces/%s/leases", op->options.kube.namespace);
	e.path = mem_printf("%s/" LEASE_NAME, e.leases);
	while (!op->is_stopping) {
		uint64_t next_ns = rt_now_exact_ns(op->rt) + TICK_NS;
		bool has_contact = election_step(&e);
		/* A standby starts as soon as the leader is late: the node that died may be the leader's. */
		bool is_late = rt_now_exact_ns(op->rt) - e.changed_ns > TICK_NS + TICK_NS / 2;
		if (has_contact && op->options.fail_over_ns && (leader_is_here(op) || is_late))
			kubelets_observe(op);
		else
			kubelets_forget(op);
		while (!op->is_stopping && waitq_wait_until(&op->wake, next_ns))
			continue;
	}
	lease_give_up(&e);
	js_free(e.lease);
	free(e.leases);
	free(e.path);
	host_rt_stop(op->rt);
}
