/*
 * writers_sim_test.c: hosts without a lease on whole simulated nodes: the condition, and the rule against a second writer
 * (control/access/node_writers.c), and that against a new one after a take-over (node_superseded.c). The volume's primary is node a.
 */
#include "control/access/node_lease.h"
#include "control/record/facts_value.h"
#include "data/export/engine_route.h"
#include "data/nvme/host/nvme_host.h"
#include "doubles/watched.h"

#include <stdio.h>

#define TRY_NS (5 * NS_PER_S)

/* How a host connects. The last two stand for NBD and ublk, whose clients all have a route. */
enum way { BY_NVME, BY_TCP_ROUTE, BY_OWN_ROUTE, WAYS };

struct host {
	enum way way;
	const char *name;
	struct machine *m; /* that its route runs on; NVMe finds the primary */
	struct uuid token; /* that the first primary has given its device */
	struct nvme_host *nvme;
	struct engine *route;
	uint32_t pid;
	uint64_t starts;
	void (*step)(struct host *h);
	bool is_done, leaves;
	int err;
};

static _Alignas(RT_IO_ALIGN) uint8_t block[POOL_BLOCK_BYTES];

static void step_main(void *arg)
{
	struct host *h = arg;
	h->step(h);
	h->is_done = true;
}

static int route_do(struct host *h, void (*step)(struct host *h))
{
	if (!h->m->rt || h->m->starts != h->starts)
		return OXE_CLOSED;
	h->step = step;
	h->is_done = false;
	fiber_spawn_big(h->m->rt, "client", step_main, h);
	AWAIT(h->is_done || !h->m->rt || h->m->starts != h->starts);
	return h->is_done ? h->err : OXE_CLOSED;
}

static void route_open(struct host *h)
{
	struct engine_client client = {.token = h->token, .pid = h->pid};
	if (h->way == BY_TCP_ROUTE)
		client.host = (struct engine_host){.is_anonymous = true,
						   .id = engine_host_id(h->name, strlen(h->name))};
	h->err = engine_connect(h->m->engines, &(struct engine_ref){.name = "v"}, &client, &h->route);
	if (h->err)
		return;
	h->err = engine_wait(h->route, sim_now_ns(w.sim) + TRY_NS) ?: engine_refusal(h->route);
	if (h->err)
		engine_close(h->route);
	else if (h->way == BY_OWN_ROUTE)
		h->token = *engine_token(h->route);
}

static void route_write(struct host *h)
{
	h->err = engine_write(h->route, block, 0, sizeof(block), VOL_FUA);
}

static void route_close(struct host *h)
{
	if (h->leaves)
		engine_sign_off(h->route);
	engine_close(h->route);
}

static int nvme_open(struct host *h, const struct machine *m)
{
	char nqn[NVMF_NQN_SIZE], host[NVMF_NQN_SIZE];
	struct uuid id;
	EXPECT(uuid_parse(ID(1), &id) == 0);
	nvmf_volume_nqn(&id, nqn);
	snprintf(host, sizeof(host), "nqn.2026-01.com.example:%s", h->name);
	const struct nvme_host_options options = {.address = m->address,
						  .subsystem_nqn = nqn,
						  .host_nqn = host,
						  .queue_depth = 4,
						  .lost = NVME_HOST_REPORT,
						  .connect_timeout_ns = 2 * NS_PER_S,
						  .command_timeout_ns = TRY_NS,
						  .reconnect_min_ns = 3600 * NS_PER_S,
						  .reconnect_max_ns = 3600 * NS_PER_S};
	EXPECT(nvme_host_new(rt_current(), &options, &h->nvme) == 0);
	const int err = nvme_host_wait(h->nvme, sim_now_ns(w.sim) + 2 * NS_PER_S);
	if (err)
		nvme_host_close(h->nvme);
	return err;
}

static struct machine *primary(void)
{
	machines_for_each (asked) {
		if (call(asked, "GET", VOLUME, "%s", "") != 200)
			continue;
		machines_for_each (m)
			if (strcmp(replied("node"), m->name) == 0)
				return m;
	}
	return A;
}

static bool connects(struct host *h)
{
	if (h->way == BY_NVME)
		return nvme_open(h, primary()) == 0;
	h->starts = h->m->starts;
	return route_do(h, route_open) == 0;
}

static bool writes(struct host *h)
{
	return (h->way == BY_NVME ? nvme_host_write(h->nvme, block, 0, sizeof(block), NVME_HOST_FUA)
				  : route_do(h, route_write)) == 0;
}

/* `leaves`: in order. Else its connection breaks, and it keeps its device. */
static void disconnect(struct host *h, bool leaves)
{
	h->leaves = leaves;
	if (h->way == BY_NVME && leaves)
		nvme_host_shut_down(h->nvme);
	if (h->way == BY_NVME)
		nvme_host_close(h->nvme);
	else
		(void)route_do(h, route_close);
	if (leaves)
		h->token = (struct uuid){0};
}

static bool returns_and_writes(struct host *h)
{
	if (!connects(h))
		return false;
	const bool has_written = writes(h);
	disconnect(h, false);
	return has_written;
}

static struct fact_node other_node;
static bool is_stored;

static void other_node_store(void *arg)
{
	char key[FACT_KEY_SIZE];
	const struct fact_node *was = facts_node(node_facts(A->node), &other_node.id);
	(void)arg;
	fact_key(key, "node", &other_node.id);
	char *value = other_node.release ? fact_node_value(&other_node) : NULL;
	EXPECT(node_meta_put(A->node, key, value, was ? was->revision : 0, "a node", &(struct node_why){0}) ==
	       0);
	is_stored = true;
}

enum upgrade { NOT_BEGUN, CLIENTS_RETURN, ENDED };

/* By the record of a fourth node, which is removed in the end. */
static void upgrade_set(enum upgrade step)
{
	other_node = (struct fact_node){.id = {{9}}, .name = "last", .is_upgrading = step == CLIENTS_RETURN};
	if (step != ENDED)
		other_node.release = step == NOT_BEGUN ? RELEASE_0_5 : RELEASE_CURRENT;
	is_stored = false;
	fiber_spawn_big(A->rt, "record", other_node_store, NULL);
	AWAIT(is_stored);
	machines_for_each (m)
		AWAIT(node_refuses_second_writer(m->node) == (step == ENDED));
}

static void shared_set(bool is_shared)
{
	must("PATCH", VOLUME "/labels", "{\"labels\":{\"writers/shared\":%s}}",
	     is_shared ? "\"true\"" : "null");
}

static struct host first, second;

/* The variant chooses both ways. Neither host is on the primary. */
static void hosts_make(void)
{
	first = (struct host){.way = scenario.variant % WAYS, .name = "first", .m = B};
	second = (struct host){.way = scenario.variant / WAYS % WAYS, .name = "second", .m = C};
	volume_make(MiB);
	must("POST", VOLUME "/snapshots", "{\"name\":\"s\"}"); /* from now on it serves */
}

WATCHED(two_writers_are_told_until_the_volume_is_declared_shared)
{
	hosts_make();
	second.way = BY_OWN_ROUTE;
	shared_set(true);
	EXPECT(connects(&first) && writes(&first) && connects(&second));
	shared_set(false);
	EXPECT(shows("/v1/health/cluster", "several hosts can write"));
	all_stays_quiet(); /* it may be a reader */
	shared_set(true);
	EXPECT(writes(&second));
	shared_set(false);
	condition_begins("SeveralWriters");
	shared_set(true);
	condition_ends("SeveralWriters");
	shared_set(false);
	EXPECT(writes(&first) && writes(&second)); /* the rule cuts off nobody who is there */
	condition_begins("SeveralWriters");
	disconnect(&second, true);
	condition_ends("SeveralWriters");
	disconnect(&first, true);
}

static void second_plot(void)
{
	hosts_make();
	EXPECT(connects(&first) && !connects(&second));
	EXPECT(writes(&first) && !connects(&second));
	struct host same = first; /* another path or process of the same host */
	same.token = (struct uuid){0};
	EXPECT(connects(&same) && writes(&same) && writes(&first));
	disconnect(&same, true);
	EXPECT(!connects(&second));
	EXPECT(connects(&same));
	disconnect(&first, true);
	disconnect(&same, true); /* this connection has not written */
	EXPECT(connects(&second) && writes(&second) && !connects(&first)); /* at once, after an orderly end */
	shared_set(true);
	EXPECT(connects(&first) && writes(&first) && writes(&second));
	disconnect(&first, true);
	disconnect(&second, true);
}

TEST(a_second_host_is_refused_whichever_way_either_connects)
{
	scenario_play(second_plot, WAYS * WAYS);
}

static void reader_plot(void)
{
	hosts_make();
	first.way = BY_OWN_ROUTE;
	struct host reader = first;
	reader.pid = 2;
	EXPECT(connects(&first) && writes(&first) && connects(&reader));
	disconnect(&first, true);
	disconnect(&reader, true);
	EXPECT(connects(&second) && writes(&second));
	disconnect(&second, true);
}

TEST(a_reader_that_outlasts_its_hosts_writer_does_not_keep_the_volume)
{
	scenario_play(reader_plot, 1);
}

/* The second host tries all the time, and the first is slow to return. */
static void gap_plot(void)
{
	hosts_make();
	EXPECT(connects(&first) && writes(&first));
	fault_inject(scenario.variant / (WAYS * WAYS) ? KILL : RESTART, A);
	disconnect(&first, false);
	AWAIT(call(C, "GET", VOLUME "/writers", "%s", "") == 200 &&
	      js_length(js_get(scenario.json, "writers")) == 1);
	EXPECT(!returns_and_writes(&second));
	AWAIT(returns_and_writes(&first));
}

TEST(a_restart_or_a_fail_over_does_not_let_the_second_host_in_first)
{
	scenario.options.fail_over_ns = 20 * NS_PER_S;
	scenario_play(gap_plot, 2 * WAYS * WAYS);
	scenario.options.fail_over_ns = 0;
}

static void lease_pass(void)
{
	AWAIT(call(A, "POST", VOLUME "/lease", "{\"node\":\"c\",\"claim\":\"" ID(c) "\"}") / 100 == 2);
	must("POST", VOLUME "/lease/release", "{\"claim\":\"" ID(c) "\"}");
}

static void revert(void)
{
	AWAIT(call(A, "POST", VOLUME "/revert", "{\"snapshot\":\"s\"}") / 100 == 2);
}

static void revocation(void)
{
	must("DELETE", VOLUME "/lease", "%s", "");
}

static void displacement(void)
{
	AWAIT(connects(&second));
	EXPECT(writes(&second));
	disconnect(&second, true);
}

/* Only c's replica is left, and it has missed a write. */
static void salvage(void)
{
	machine_kill(C, 0);
	AWAIT(returns_and_writes(&first));
	AWAIT(shows(VOLUME, "degraded"));
	machine_kill(A, 0);
	machine_kill(B, 0);
	machine_start(C);
	AWAIT(call(C, "POST", VOLUME "/move", "{\"node\":\"c\"}") / 100 == 2 || primary() == C);
	AWAIT(call(C, "POST", VOLUME "/salvage", "{\"pool\":\"c\",\"accept_loss\":true,\"force\":true}") /
		      100 ==
	      2);
	machine_start(A);
	machine_start(B);
	AWAIT(shows(VOLUME, "\"health\":\"healthy\""));
}

/* As at a site that has crashed, where the writer never says goodbye. */
static void demotion_and_back(void)
{
	must("POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}");
	AWAIT(call(A, "POST", VOLUME "/demote", "{}") == 200 && strcmp(replied("state"), "done") == 0);
	AWAIT(call(A, "POST", VOLUME "/promote", "{}") == 200 && strcmp(replied("state"), "done") == 0);
}

static void (*const causes[])(void) = {lease_pass,   revert,  revocation,
				       displacement, salvage, demotion_and_back};

static void stays_out(void)
{
	for (unsigned i = 0; i < 3; i++, fiber_sleep(FAIL_OVER_NS))
		EXPECT(!returns_and_writes(&first));
}

static void cut_off_plot(void)
{
	hosts_make();
	second.way = BY_OWN_ROUTE;
	EXPECT(connects(&first) && writes(&first));
	disconnect(&first, false);
	causes[scenario.variant / WAYS]();
	stays_out();
	fault_inject(RESTART, primary());
	fault_await_end();
	stays_out();
	fault_inject(KILL, primary());
	fault_await_end();
	stays_out();

	/* A new device shows that it is new. For any other client, a person says so. */
	first.token = (struct uuid){0};
	must("GET", VOLUME "/lease", "%s", "");
	const struct js *listed = js_at(js_get(scenario.json, "unleased_writers"), 0);
	EXPECT(js_true(js_get(listed, "is_cut_off")) == (first.way != BY_OWN_ROUTE));
	if (listed) {
		char claim[UUID_TEXT_LEN + 1];
		snprintf(claim, sizeof(claim), "%s", document_text(listed, "claim"));
		must("POST", VOLUME "/lease/release", "{\"claim\":\"%s\",\"only_cut_off\":true}", claim);
	}
	AWAIT(returns_and_writes(&first));
}

TEST(a_host_that_was_cut_off_stays_out_through_a_restart_and_a_fail_over)
{
	scenario_play(cut_off_plot, WAYS * ARRAY_COUNT(causes));
}

static void unflushed_close(void *arg)
{
	struct host *h = arg;
	EXPECT(engine_write(h->route, block, 0, sizeof(block), 0) == 0);
	engine_close(h->route);
}

/* The volume is local, and so is flushed as its last handle closes. */
static void closing_plot(void)
{
	first = (struct host){.way = BY_TCP_ROUTE, .name = "first", .m = A};
	must("POST", "/v1/volumes",
	     "{\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":1048576,\"pool\":\"a\"}");
	must("POST", VOLUME "/snapshots", "{\"name\":\"s\"}");
	EXPECT(connects(&first) && writes(&first));
	fiber_spawn_big(A->rt, "client", unflushed_close, &first);
	fiber_sleep(scenario.variant * 100 * NS_PER_US);
	revert();
	EXPECT(shows(VOLUME "/lease", "\"is_cut_off\":true"));
}

TEST(a_revert_cuts_off_a_host_whose_connection_breaks_at_that_moment)
{
	scenario_play(closing_plot, 30);
}

static void upgrade_plot(void)
{
	hosts_make();
	upgrade_set(NOT_BEGUN);
	const bool is_idle = scenario.variant / (WAYS * WAYS);
	EXPECT(connects(&first) && writes(&first) && connects(&second) && (is_idle || writes(&second)));
	upgrade_set(CLIENTS_RETURN);
	if (!is_idle)
		AWAIT(shows(VOLUME, "unconfirmed"));
	upgrade_set(ENDED);
	AWAIT(shows(VOLUME, "unconfirmed"));
	EXPECT(writes(&first) && writes(&second));
	disconnect(&first, false);
	disconnect(&second, false);
	EXPECT(returns_and_writes(&second) && returns_and_writes(&first));
	AWAIT(shows("/v1/health/cluster", "SeveralWriters"));
	shared_set(true);
	AWAIT(!shows("/v1/health/cluster", "SeveralWriters"));
}

TEST(two_hosts_go_on_through_an_upgrade_and_a_person_is_asked_to_confirm_that)
{
	scenario_play(upgrade_plot, 2 * WAYS * WAYS);
}

static void metastore_cut(bool is_cut)
{
	machines_for_each (m) {
		m->is_cut_from_metastore = is_cut;
		machine_faults_set(m);
	}
}

static void outage_plot(void)
{
	hosts_make();
	first.way = scenario.variant ? BY_OWN_ROUTE : BY_TCP_ROUTE; /* an NVMe host needs the access list */
	second.way = BY_OWN_ROUTE;
	AWAIT(shows(VOLUME, "\"health\":\"healthy\""));
	EXPECT(connects(&first) && writes(&first));
	disconnect(&first, true);
	AWAIT(shows(VOLUME "/lease", "\"unleased_writers\":[]"));
	metastore_cut(true);
	AWAIT(!node_meta_is_usable(A->node));
	EXPECT(connects(&first) && writes(&first) && !connects(&second));
	machine_kill(A, 0); /* so only the replicas know of it */
	metastore_cut(false);
	disconnect(&first, false);
	AWAIT(call(C, "GET", VOLUME "/lease", "%s", "") == 200 &&
	      js_length(js_get(scenario.json, "unleased_writers")) == 1);
	machine_start(A);
	AWAIT(returns_and_writes(&first));
}

TEST(the_last_writer_returns_without_the_metastore_and_the_next_primary_knows_of_it)
{
	scenario_play(outage_plot, 2);
}

static void earlier_plot(void)
{
	hosts_make();
	upgrade_set(NOT_BEGUN);
	EXPECT(connects(&first) && writes(&first));
	upgrade_set(ENDED);
	AWAIT(shows(VOLUME "/lease", "\"is_cut_off\":false"));
	disconnect(&first, false);
	revert();
	stays_out();
}

TEST(a_host_that_wrote_before_the_rule_started_is_covered_too)
{
	scenario_play(earlier_plot, WAYS);
}

static void recording_plot(void)
{
	hosts_make();
	first.way = BY_TCP_ROUTE;
	moments_begin(AT_RECORDS, A);
	AWAIT(returns_and_writes(&first));
	revocation();
	moments_end();
	fault_await_end();
	stays_out();
}

TEST(a_first_write_and_a_revocation_that_meet_a_fault_at_any_step_leave_the_host_out)
{
	scenario_sweep(recording_plot, NO_FAULT | RESTART | KILL | POWER_CUT | PAUSE | CUT | NO_METASTORE |
					       FLAKY_METASTORE | MOVE);
}

/* ---- after another cluster has taken the volume over ---- */

static void standby_make(void)
{
	must("POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}");
	must("POST", VOLUME "/backups", "{\"name\":\"one\",\"id\":\"" ID(b) "\"}");
	job_await_done(ID(b));
	world_other_start();
	AWAIT(call(&w.other, "POST", "/v1/targets",
		   "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}") == 201);
	AWAIT(call(&w.other, "POST", "/v1/backups/v/restore",
		   "{\"name\":\"v\",\"standby\":true,\"keep_id\":true,\"pool\":\"other\"}") == 201);
	fiber_sleep(40 * NS_PER_S); /* the check after a backup reads the term too */
}

static void standby_promote(void)
{
	AWAIT(call(&w.other, "POST", VOLUME "/promote", "{\"accept_loss\":true}") == 200 &&
	      *replied("ended"));
}

static void take_over(void)
{
	standby_make();
	standby_promote();
	const uint64_t promoted_ns = sim_now_ns(w.sim);
	AWAIT(call(A, "GET", VOLUME, "%s", "") == 200 &&
	      document_is(js_get(scenario.json, "status"), "reason", "TakenOver"));
	EXPECT(sim_now_ns(w.sim) - promoted_ns < 60 * NS_PER_S && strcmp(replied("health"), "degraded") == 0);
}

static void take_back(void)
{
	AWAIT(call(A, "POST", VOLUME "/promote", "{\"accept_loss\":true}") == 200);
}

static void superseded_plot(void)
{
	hosts_make();
	shared_set(true);
	struct host idle = {.way = BY_OWN_ROUTE, .m = A};
	EXPECT(connects(&first) && writes(&first) && connects(&idle));
	take_over();
	struct host process = {.way = BY_OWN_ROUTE, .m = B, .pid = 2};
	EXPECT(!connects(&second) && !connects(&process));
	EXPECT(call(A, "POST", VOLUME "/lease", "{\"node\":\"c\",\"shared\":true}") == 409 &&
	       strcmp(replied("reason"), "VolumeTakenOver") == 0);
	EXPECT(writes(&first) && !writes(&idle));
	disconnect(&idle, true);

	fault_inject(scenario.variant & 1 ? KILL : RESTART, A);
	disconnect(&first, false);
	fiber_sleep(NS_PER_S);
	AWAIT(returns_and_writes(&first));
	EXPECT(!returns_and_writes(&second));
	fault_await_end();
	fiber_sleep(2 * scenario.options.fail_over_ns);
	EXPECT(returns_and_writes(&first) ==
	       (first.way == BY_OWN_ROUTE)); /* only a token shows that it is not new */
	take_back();
	EXPECT(returns_and_writes(&second));
}

TEST(a_running_site_learns_of_a_take_over_within_a_minute_and_then_admits_no_new_writer)
{
	scenario.options.fail_over_ns = 20 * NS_PER_S;
	scenario_play(superseded_plot, WAYS * WAYS);
	scenario.options.fail_over_ns = 0;
}

static void holder_plot(void)
{
	hosts_make();
	first.way = BY_OWN_ROUTE;
	AWAIT(call(A, "POST", VOLUME "/lease", "{\"node\":\"b\",\"claim\":\"" ID(c) "\"}") == 200);
	first.token = document_uuid(scenario.json, "token");
	const struct uuid b_id = *node_id(B->node);
	take_over();
	EXPECT(returns_and_writes(&first));
	struct host direct = first; /* as by NVMe, which does not pass its node's daemon */
	direct.m = A;
	machine_power_cut(B, 0);
	if (scenario.variant) {
		AWAIT(!node_is_alive(A->node, &b_id));
		EXPECT(!returns_and_writes(&direct));
	}
	machine_start(B);
	AWAIT(B->node && node_facts(B->node));
	EXPECT(!returns_and_writes(&first));
	fiber_sleep(FAIL_OVER_NS);
	EXPECT(!returns_and_writes(&direct));
	take_back();
	AWAIT(returns_and_writes(&first));
}

TEST(after_a_take_over_a_lease_admits_its_holder_only_until_that_reboots)
{
	scenario_play(holder_plot, 2);
}

/* The site is without power when it is replaced, and its client starts with its daemons. In variant 1 it has a lease, and in 2 the target hangs. */
static void power_returns_plot(void)
{
	hosts_make();
	first = (struct host){.way = BY_OWN_ROUTE, .m = A};
	const bool is_leased = scenario.variant == 1, hangs = scenario.variant == 2;
	static const char lease[] = "{\"node\":\"a\",\"claim\":\"" ID(c) "\"%s%s%s}";
	char token[UUID_TEXT_LEN + 1];
	if (is_leased) {
		AWAIT(call(A, "POST", VOLUME "/lease", lease, "", "", "") == 200);
		first.token = document_uuid(scenario.json, "token");
	}
	standby_make();
	machines_for_each (m)
		machine_power_cut(m, 0);
	standby_promote();
	fiber_sleep(10 * NS_PER_S);
	objects_memory_faults(scenario.store)->latency_max_ns = hangs ? 3600 * NS_PER_S : 100 * NS_PER_MS;
	machines_for_each (m)
		machine_start(m);
	const uint64_t started_ns = sim_now_ns(w.sim);
	AWAIT(A->node && node_facts(A->node));
	if (is_leased)
		AWAIT(call(A, "POST", VOLUME "/lease", lease, ",\"token\":\"",
			   uuid_format(&first.token, token), "\"") == 200);
	bool is_admitted = false;
	for (; !is_admitted && sim_now_ns(w.sim) < started_ns + 15 * NS_PER_S; fiber_sleep(20 * NS_PER_MS))
		is_admitted = returns_and_writes(&first);
	EXPECT(is_admitted == hangs);
}

TEST(a_site_that_was_down_when_it_was_replaced_admits_no_writer_at_its_start_unless_the_target_hangs)
{
	scenario_play(power_returns_plot, 3);
}

static bool is_admitted_without_metastore(struct host *h)
{
	fiber_sleep(2 * NS_PER_S); /* for the data directory to get the news */
	machine_kill(A, 0);
	A->is_cut_from_metastore = true;
	machine_start(A);
	machine_faults_set(A);
	struct content ignored;
	AWAIT(client_run(A, "v", content_read, &ignored) == 0);
	EXPECT(!node_facts(A->node));
	const bool is_admitted = returns_and_writes(h);
	A->is_cut_from_metastore = false;
	machine_faults_set(A);
	return is_admitted;
}

static void local_superseded_plot(void)
{
	hosts_make();
	first = (struct host){.way = BY_OWN_ROUTE, .m = A};
	take_over();
	EXPECT(!is_admitted_without_metastore(&first));
	take_back();
	EXPECT(is_admitted_without_metastore(&first));
}

TEST(a_local_volume_that_was_taken_over_admits_no_writer_after_a_restart_without_the_metastore)
{
	scenario.is_local = true;
	scenario_play(local_superseded_plot, 1);
	scenario.is_local = false;
}
