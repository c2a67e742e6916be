/* meta_etcd_contract.c: see meta_etcd_contract.h. The members speak plain HTTP and know two answers. */
#include "meta/meta_etcd_contract.h"

#include "base/test.h"
#include "control/meta/etcd/meta_etcd.h"
#include "host/host.h"

#include <stdio.h>
#include <unistd.h>

#define MEMBERS	      2u
#define REQUEST_BYTES 4096u
#define HEADER	      "{\"header\":{\"member_id\":\"1\",\"revision\":\"5\"},\"leader\":\"1\",\"succeeded\":true}"

enum manner {
	ANSWERS,
	BREAKS,
	IS_SILENT,
	REFUSES,
	REFUSES_CHANGES,
	HOLDS_CHANGES,
	DELAYS_CHANGES,
	HOLDS_WATCHES
};

struct member {
	struct rt_listener *listener;
	char endpoint[64];
	enum manner manner;  /* with the keys; its own state it always tells */
	const char *refusal; /* "error" of REFUSES */
	unsigned renewals;
	unsigned changes;   /* that it took */
	unsigned leased_at; /* how many it had taken with the last one that named a lease */
	unsigned renewal_connections, change_connections; /* that have carried one */
	struct waitq manner_changed;
	struct rt_group serving;
};

struct world {
	struct member members[MEMBERS];
	struct meta *m;
};

struct guest {
	struct member *member;
	struct rt_conn *conn;
	bool had_renewal, had_change;
};

/* One request, to its end; false: none came. */
static bool request_take(struct rt_conn *conn, char request[REQUEST_BYTES])
{
	size_t len_bytes = 0, got_bytes;
	for (;;) {
		request[len_bytes] = '\0';
		const char *body = strstr(request, "\r\n\r\n"), *length = strstr(request, "Content-Length: ");
		if (body && length && strlen(body + 4) >= (size_t)atoi(length + 16))
			return true;
		if (rt_recv(conn, request + len_bytes, REQUEST_BYTES - 1 - len_bytes, &got_bytes) ||
		    !got_bytes)
			return false;
		len_bytes += got_bytes;
	}
}

static void answer_send(struct rt_conn *conn, int status, const char *body)
{
	char answer[512];
	int len_bytes = snprintf(answer, sizeof(answer), "HTTP/1.1 %d So\r\nContent-Length: %zu\r\n\r\n%s",
				 status, strlen(body), body);
	(void)!rt_send(conn, &(struct rt_iovec){answer, (size_t)len_bytes}, 1);
}

/* False: this connection is over. */
static bool request_answer(struct guest *g, const char *request)
{
	struct member *member = g->member;
	struct rt_conn *conn = g->conn;
	char refusal[256];
	bool is_status = strstr(request, "/maintenance/status");
	enum manner manner = is_status && member->manner != IS_SILENT ? ANSWERS : member->manner;
	if (manner == REFUSES_CHANGES)
		manner = strstr(request, "/kv/txn") ? REFUSES : ANSWERS;
	if (manner == HOLDS_CHANGES)
		manner = strstr(request, "/kv/txn") ? IS_SILENT : ANSWERS;
	if (manner == HOLDS_WATCHES)
		manner = strstr(request, "/v3/watch") ? IS_SILENT : ANSWERS;
	if (strstr(request, "/lease/keepalive")) {
		member->renewals++;
		member->renewal_connections += !g->had_renewal;
		g->had_renewal = true;
	}
	if (strstr(request, "/kv/txn")) {
		member->changes++;
		member->change_connections += !g->had_change;
		g->had_change = true;
		if (strstr(request, "\"lease\":\"7\""))
			member->leased_at = member->changes;
		while (member->manner == DELAYS_CHANGES)
			waitq_wait(&member->manner_changed);
	}
	snprintf(refusal, sizeof(refusal), "{\"error\":\"%s\"}", member->refusal ? member->refusal : "");
	if (manner == ANSWERS || manner == DELAYS_CHANGES)
		answer_send(conn, 200, HEADER);
	else if (manner == REFUSES)
		answer_send(conn, 503, refusal);
	return manner != BREAKS;
}

static void guest_main(void *arg)
{
	struct guest *g = arg;
	char *request = mem_alloc(REQUEST_BYTES);
	while (request_take(g->conn, request) && request_answer(g, request))
		;
	rt_conn_close(g->conn);
	group_done(&g->member->serving);
	free(request);
	free(g);
}

static void member_main(void *arg)
{
	struct member *member = arg;
	struct rt_conn *conn;
	while (rt_accept(member->listener, &conn) == 0) {
		struct guest *g = mem_zalloc(sizeof(*g));
		*g = (struct guest){member, conn};
		group_add(&member->serving, 1);
		fiber_spawn(rt_current(), "guest", guest_main, g);
	}
	group_done(&member->serving);
}

static void member_start(struct member *member)
{
	CHECK_OK(rt_listen(rt_current(), "tcp:127.0.0.1:0", &member->listener));
	snprintf(member->endpoint, sizeof(member->endpoint), "http://%s",
		 rt_listener_address(member->listener) + strlen("tcp:"));
	waitq_init(&member->manner_changed);
	group_init(&member->serving);
	group_add(&member->serving, 1);
	fiber_spawn(rt_current(), "member", member_main, member);
}

/* With the first `count` members. */
static void client_start(struct world *w, unsigned count)
{
	char endpoints[128], why[META_ETCD_WHY_BYTES];
	snprintf(endpoints, sizeof(endpoints), count > 1 ? "%s,%s" : "%s", w->members[0].endpoint,
		 w->members[1].endpoint);
	CHECK_OK(meta_etcd_open(rt_current(), &(struct meta_etcd_options){.endpoints = endpoints}, &w->m,
				why));
}

static struct world *world_new(unsigned count)
{
	struct world *w = mem_zalloc(sizeof(*w));
	for (unsigned i = 0; i < MEMBERS; i++)
		member_start(&w->members[i]);
	client_start(w, count);
	return w;
}

static void world_free(struct world *w)
{
	meta_close(w->m); /* and with it all connections */
	for (unsigned i = 0; i < MEMBERS; i++) {
		rt_listener_close(w->members[i].listener);
		group_wait(&w->members[i].serving);
	}
	free(w);
}

struct run {
	struct rt *rt;
	void (*fn)(void);
};

static void run_main(void *arg)
{
	struct run *run = arg;
	run->fn();
	host_rt_stop(run->rt);
}

static void run_on_host(void (*fn)(void))
{
	struct run run = {host_rt_new(&(struct host_options){0}), fn};
	fiber_spawn(run.rt, "test", run_main, &run);
	host_rt_run(run.rt);
	host_rt_free(run.rt);
}

static int put(struct meta *m)
{
	uint64_t revision;
	return meta_put(m, "k", "v", 1, 0, 0, &revision);
}

static int get(struct meta *m)
{
	struct meta_list list;
	int err = meta_get(m, "k", &list);
	if (!err)
		meta_list_free(&list);
	return err;
}

/* ---- the runs --------------------------------------------------------------------------------------------------------------- */

static void broken_connection(void)
{
	struct world *w = world_new(1);
	CHECK_OK(put(w->m));
	w->members[0].manner = BREAKS;
	CHECK_ERR(put(w->m), OXE_INDOUBT);
	CHECK_EQ(w->members[0].changes, 2);
	world_free(w);
}

void etcd_run_broken_connection(void)
{
	run_on_host(broken_connection);
}

static void broken_read(void)
{
	struct world *w = world_new(2);
	for (unsigned i = 0; i < MEMBERS; i++) {
		w->members[i].manner = BREAKS;
		CHECK_OK(get(w->m));
		w->members[i].manner = ANSWERS;
	}
	world_free(w);
}

void etcd_run_broken_read(void)
{
	run_on_host(broken_read);
}

static void silent_member(void)
{
	struct world *w = world_new(2);
	struct meta_etcd_member seen[META_ETCD_MEMBERS_MAX];
	w->members[0].manner = IS_SILENT;
	for (unsigned i = 0; i < 3; i++) {
		uint64_t began_ns = rt_now_exact_ns(rt_current());
		CHECK_OK(get(w->m));
		CHECK(rt_now_exact_ns(rt_current()) - began_ns < 5 * NS_PER_S);
	}
	w->members[1].manner = IS_SILENT;
	uint64_t began_ns = rt_now_exact_ns(rt_current());
	CHECK_ERR(put(w->m), OXE_INDOUBT);
	CHECK_ERR(get(w->m), OXE_NOTREADY);
	CHECK(rt_now_exact_ns(rt_current()) - began_ns < 10 * NS_PER_S);
	CHECK_EQ(meta_etcd_members(w->m, seen), MEMBERS);
	CHECK(!seen[0].answers && !seen[1].answers && *seen[1].words);
	world_free(w);
}

void etcd_run_silent_member(void)
{
	run_on_host(silent_member);
}

struct crowd {
	struct meta *m;
	struct rt_group callers;
};

static void crowd_main(void *arg)
{
	struct crowd *c = arg;
	CHECK(put(c->m) != 0);
	group_done(&c->callers);
}

static void crowded(void)
{
	struct world *w = world_new(1);
	struct crowd c = {.m = w->m};
	uint64_t until_ns;
	w->members[0].manner = HOLDS_CHANGES;
	group_init(&c.callers);
	group_add(&c.callers, 100);
	for (unsigned i = 0; i < 100; i++)
		fiber_spawn(rt_current(), "caller", crowd_main, &c);
	while (!w->members[0].changes)
		fiber_sleep(NS_PER_MS);
	(void)!meta_lease_keep(w->m, 7, &until_ns);
	CHECK_EQ(w->members[0].renewals, 1);
	group_wait(&c.callers);
	CHECK(w->members[0].changes <=
	      2 * 16); /* a call has the time for one that goes unanswered before it */
	world_free(w);
}

void etcd_run_crowded(void)
{
	run_on_host(crowded);
}

static void caller_main(void *arg)
{
	struct crowd *c = arg;
	CHECK_OK(put(c->m));
	group_done(&c->callers);
}

/* Returns when the member holds as many changes as a client sends at once. */
static void burst_begin(struct world *w, struct crowd *c, unsigned count)
{
	const unsigned before = w->members[0].changes;
	w->members[0].manner = DELAYS_CHANGES;
	c->m = w->m;
	group_init(&c->callers);
	group_add(&c->callers, count);
	for (unsigned i = 0; i < count; i++)
		fiber_spawn(rt_current(), "caller", caller_main, c);
	while (w->members[0].changes < before + 16)
		fiber_sleep(NS_PER_MS);
}

static void delay_end(struct member *member)
{
	member->manner = ANSWERS;
	waitq_wake_all(&member->manner_changed);
}

static void burst_end(struct world *w, struct crowd *c)
{
	delay_end(&w->members[0]);
	group_wait(&c->callers);
}

static void leased_put_main(void *arg)
{
	struct crowd *c = arg;
	uint64_t revision;
	CHECK_OK(meta_put(c->m, "alive", "v", 1, 0, 7, &revision));
	group_done(&c->callers);
}

static void leased_key(void)
{
	struct world *w = world_new(1);
	struct crowd c;
	burst_begin(w, &c, 40);
	group_add(&c.callers, 1);
	fiber_spawn(rt_current(), "heartbeat", leased_put_main, &c);
	while (w->members[0].changes == 16)
		fiber_sleep(NS_PER_MS);
	CHECK_EQ(w->members[0].leased_at, 17);
	burst_end(w, &c);
	world_free(w);
}

void etcd_run_leased_key(void)
{
	run_on_host(leased_key);
}

static void renewal_connection(void)
{
	struct world *w = world_new(1);
	struct crowd c;
	uint64_t until_ns;
	(void)!meta_lease_keep(w->m, 7, &until_ns);
	burst_begin(w, &c, 16);
	(void)!meta_lease_keep(w->m, 7, &until_ns);
	CHECK_EQ(w->members[0].renewals, 2);
	CHECK_EQ(w->members[0].renewal_connections, 1);
	burst_end(w, &c);
	world_free(w);
}

void etcd_run_renewal_connection(void)
{
	run_on_host(renewal_connection);
}

static void bursts(void)
{
	struct world *w = world_new(1);
	struct crowd c;
	for (unsigned i = 0; i < 3; i++) {
		burst_begin(w, &c, 16);
		burst_end(w, &c);
		CHECK_OK(get(w->m));
	}
	CHECK(w->members[0].change_connections <= 16 + 1); /* one may be in use for a look at the member */
	world_free(w);
}

void etcd_run_bursts(void)
{
	run_on_host(bursts);
}

#define STALL_LIMIT_MS 1000u

static void thread_stall(void *ctx, long status, const char *text, size_t len_bytes)
{
	(void)ctx;
	(void)status;
	(void)text;
	(void)len_bytes;
	usleep((STALL_LIMIT_MS + 100) * 1000);
}

static void held_over(void *ctx)
{
	group_done(ctx);
}

static void stall(void)
{
	struct world *w = world_new(1);
	struct member *member = &w->members[0];
	struct etcd_http *http = etcd_http_new(&(struct etcd_tls){0});
	struct rt_group over;
	char *change_url = mem_printf("%s/v3/kv/txn", member->endpoint);
	char *read_url = mem_printf("%s/v3/kv/range", member->endpoint);
	struct etcd_call held = {
		.url = change_url, .body = "{}", .limit_ms = STALL_LIMIT_MS, .over = held_over, .ctx = &over};
	struct etcd_call stalling = {.url = read_url, .body = "{}", .read = thread_stall};
	member->manner = DELAYS_CHANGES;
	group_init(&over);
	group_add(&over, 1);
	etcd_http_start(http, &held);
	while (!member->changes)
		fiber_sleep(NS_PER_MS);
	etcd_http_call(http, &stalling);
	CHECK_EQ(stalling.outcome, ETCD_ANSWERED);
	delay_end(member);
	group_wait(&over);
	CHECK_EQ(held.outcome, ETCD_ANSWERED);
	etcd_http_free(http);
	free(change_url);
	free(read_url);
	world_free(w);
}

void etcd_run_stall(void)
{
	run_on_host(stall);
}

static void silent_watch(void)
{
	struct world *w = world_new(1);
	struct meta_etcd_member seen[META_ETCD_MEMBERS_MAX];
	struct meta_watch *watch;
	struct meta_list changes;
	w->members[0].manner = HOLDS_WATCHES;
	CHECK_OK(meta_watch_open(w->m, "k", 1, &watch));
	do {
		CHECK_ERR(meta_watch_next(watch, rt_now_exact_ns(rt_current()) + NS_PER_MS, &changes),
			  OXE_TIMEOUT);
		fiber_sleep(100 * NS_PER_MS);
		CHECK_EQ(meta_etcd_members(w->m, seen), 1);
	} while (seen[0].answers);
	CHECK_STR(seen[0].words, "a watch timed out");
	meta_watch_close(watch);
	world_free(w);
}

void etcd_run_silent_watch(void)
{
	run_on_host(silent_watch);
}

static void nobody(void)
{
	struct world w = {
		.members = {{.endpoint = "http://127.0.0.1:1"}, {.endpoint = "http://127.0.0.1:2"}}};
	uint64_t began_ns = rt_now_exact_ns(rt_current());
	client_start(&w, 2);
	CHECK_ERR(put(w.m), OXE_NOTREADY);
	CHECK_ERR(get(w.m), OXE_NOTREADY);
	CHECK(rt_now_exact_ns(rt_current()) - began_ns < 5 * NS_PER_S);
	meta_close(w.m);
}

void etcd_run_nobody(void)
{
	run_on_host(nobody);
}

static void refusals(void)
{
	struct world *w = world_new(1);
	struct member *member = &w->members[0];
	member->manner = REFUSES;
	member->refusal = "etcdserver: permission denied";
	CHECK_ERR(put(w->m), OXE_PERM);
	CHECK_ERR(get(w->m), OXE_PERM);
	member->refusal = "etcdserver: request timed out";
	CHECK_ERR(put(w->m), OXE_INDOUBT);
	CHECK_ERR(get(w->m), OXE_NOTREADY);
	member->refusal = "something new";
	CHECK_ERR(put(w->m), OXE_INDOUBT);
	member->manner = REFUSES_CHANGES;
	member->refusal = "etcdserver: mvcc: database space exceeded";
	CHECK_ERR(put(w->m), OXE_NOSPC);
	world_free(w);
}

void etcd_run_refusals(void)
{
	run_on_host(refusals);
}
