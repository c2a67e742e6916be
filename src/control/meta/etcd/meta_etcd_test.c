/*
 * meta_etcd_test.c: the etcd form keeps the contract, against etcd itself. tests/cluster/etcd_test.py starts its members, says where they are, and kills and
 * freezes them meanwhile:
 *
 *     OXBOW_ETCD=https://...,https://... OXBOW_ETCD_PEM=FILE [OXBOW_ETCD_SECONDS=N] [OXBOW_META_MUTANT=N] meta_etcd_test [TEST]
 */
#include "control/meta/etcd/meta_etcd.h"

#include "base/test.h"
#include "meta/meta_chaos_contract.h"
#include "meta/meta_contract.h"
#include "control/meta/meta_form.h"
#include "host/host.h"
#include "sim/mutant.h"

#include <stdio.h>
#include <unistd.h>

#define CLIENTS	   3u
#define CALLS	   18u		  /* of each client and pair of registers */
#define PAIRS	   6u		  /* at a time */
#define SETTLE_NS  (8 * NS_PER_S) /* what was sent cannot arrive after that: etcd gives a request 7 s */
#define KEYS	   3u
#define ROUNDS_MAX 40u

static struct prng rng;

static uint64_t now_ns(void)
{
	return rt_now_exact_ns(rt_current());
}

/* A store of its own in the same etcd. */
static struct meta *client_open(const char *space, uint64_t keep_revisions)
{
	char why[META_ETCD_WHY_BYTES];
	const char *pem = getenv("OXBOW_ETCD_PEM");
	struct meta *m;
	struct meta_etcd_options options = {.endpoints = getenv("OXBOW_ETCD"),
					    .space = space,
					    .tls = {pem, pem, pem},
					    .keep_revisions = keep_revisions};
	CHECK_OK(meta_etcd_open(rt_current(), &options, &m, why));
	return m;
}

static uint64_t revision_now(struct meta *m)
{
	struct meta_list list;
	int err; /* the members are being killed and frozen already */
	for (uint64_t until_ns = now_ns() + 60 * NS_PER_S;
	     (err = meta_range(m, &(struct meta_range){.prefix = "", .limit = 1}, &list)) == OXE_NOTREADY &&
	     now_ns() < until_ns;)
		fiber_sleep(10 * NS_PER_MS);
	CHECK_OK(err);
	uint64_t revision = list.revision;
	meta_list_free(&list);
	return revision;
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

enum meta_mutant meta_mutant_active;

/* As a fiber of a new reactor. Without an etcd there is nothing to do. */
static void run_on_host(void (*fn)(void))
{
	struct run run = {host_rt_new(&(struct host_options){0}), fn};
	const char *mutant = getenv("OXBOW_META_MUTANT");
	if (!getenv("OXBOW_ETCD")) {
		printf("OXBOW_ETCD does not say where an etcd is: tests/cluster/etcd_test.py starts one\n");
		exit(77);
	}
#ifdef OXBOW_MUTANTS
	meta_mutant_active = mutant ? (enum meta_mutant)atoi(mutant) : META_NO_MUTANT;
#else
	CHECK(!mutant);
#endif
	prng_seed(&rng, rt_random_u64(run.rt));
	fiber_spawn(run.rt, "test", run_main, &run);
	host_rt_run(run.rt);
	host_rt_free(run.rt);
}

/* ---- the contract -------------------------------------------------------------------------------------------------------- */

static void contracts(void)
{
	unsigned count = 0;
	for (const struct meta_contract *c = meta_contracts; c->name; c++) {
		char space[64];
		snprintf(space, sizeof(space), "contract.%d.%u/", getpid(), count++);
		struct meta *a = client_open(space, META_CONTRACT_KEEP),
			    *b = client_open(space, META_CONTRACT_KEEP);
		uint64_t began_ns = now_ns();
		c->run(a, b);
		printf("   %5.1f s %s\n", (double)(now_ns() - began_ns) / NS_PER_S, c->name);
		meta_close(a);
		meta_close(b);
	}
}

TEST(the_contract_is_kept)
{
	run_on_host(contracts);
}

/* ---- while members are killed and frozen ------------------------------------------------------------------------------------ */

static uint64_t end_ns(void)
{
	const char *seconds = getenv("OXBOW_ETCD_SECONDS");
	return now_ns() + (seconds ? (uint64_t)atoi(seconds) : 2) * NS_PER_S;
}

struct user {
	struct registers *registers;
	struct meta *m;
	struct rt_group *group;
};

static void user_main(void *arg)
{
	struct user *u = arg;
	registers_use(u->registers, u->m, CALLS);
	group_done(u->group);
}

/* Each pair has each client once, all at the same time. */
static void pairs_use(struct registers **pairs, struct meta **clients)
{
	struct user users[PAIRS * CLIENTS];
	struct rt_group group;
	group_init(&group);
	group_add(&group, PAIRS * CLIENTS);
	for (unsigned i = 0; i < PAIRS * CLIENTS; i++) {
		users[i] = (struct user){pairs[i / CLIENTS], clients[i % CLIENTS], &group};
		fiber_spawn(rt_current(), "user", user_main, &users[i]);
	}
	group_wait(&group);
}

static void clients_open(struct meta **clients, const char *kind)
{
	char space[64];
	snprintf(space, sizeof(space), "%s.%d/", kind, getpid());
	for (unsigned i = 0; i < CLIENTS; i++)
		clients[i] = client_open(space, 0);
}

static void clients_close(struct meta **clients)
{
	for (unsigned i = 0; i < CLIENTS; i++)
		meta_close(clients[i]);
}

static void registers_run(void)
{
	struct registers *pairs[ROUNDS_MAX * PAIRS];
	struct meta *clients[CLIENTS];
	unsigned count = 0, unknown = 0;
	uint64_t until_ns = end_ns();
	clients_open(clients, "registers");
	while (now_ns() < until_ns && count < ARRAY_COUNT(pairs)) {
		for (unsigned i = 0; i < PAIRS; i++) {
			char prefix[32];
			snprintf(prefix, sizeof(prefix), "r/%u/", count + i);
			pairs[count + i] = registers_new(&rng, count + i, prefix);
		}
		pairs_use(&pairs[count], clients);
		count += PAIRS;
	}
	fiber_sleep(SETTLE_NS);
	for (unsigned i = 0; i < count; i++) {
		registers_read(pairs[i], clients[i % CLIENTS]);
		unknown += registers_check(pairs[i]);
		registers_free(pairs[i]);
	}
	printf("   %u registers, %u outcomes unknown\n", 2 * count, unknown);
	clients_close(clients);
}

TEST(each_key_is_one_register_whatever_happens_to_the_members)
{
	run_on_host(registers_run);
}

#define LAST_KEY "w/last"

struct listener {
	struct heard heard;
	struct meta *m;
	struct rt_group *group;
};

static void listener_main(void *arg)
{
	struct listener *l = arg;
	heard_all(&l->heard, l->m, &rng, LAST_KEY);
	group_done(l->group);
}

/* Each transaction writes a few keys, or tries to. */
static void changes_make(struct meta *m, uint64_t until_ns)
{
	static const char *const keys[KEYS] = {"w/a", "w/b", "x/c"};
	struct meta_compare absent = {LAST_KEY, 0};
	struct meta_write last = {.key = LAST_KEY, .value = "", .value_len_bytes = 0};
	uint64_t revision;
	for (unsigned i = 0; now_ns() < until_ns; i++) {
		struct meta_write writes[KEYS];
		for (unsigned k = 0; k < KEYS; k++)
			writes[k] = prng_one_in(&rng, 4)
					    ? (struct meta_write){.key = keys[k], .is_delete = true}
					    : (struct meta_write){.key = keys[k],
								  .value = &i,
								  .value_len_bytes = sizeof(i)};
		(void)!meta_commit(m, &(struct meta_txn){NULL, 0, writes, KEYS}, &revision);
		fiber_sleep(prng_below(&rng, 20) * NS_PER_MS);
	}
	fiber_sleep(SETTLE_NS); /* what is late comes before the last */
	CHECK_OK(meta_commit_settled(m, &(struct meta_txn){&absent, 1, &last, 1}, UINT64_MAX, &revision));
}

static void watches_run(void)
{
	struct meta *clients[CLIENTS];
	struct listener listeners[CLIENTS - 1];
	struct rt_group group;
	clients_open(clients, "watches");
	uint64_t before = revision_now(clients[0]);
	struct heard truth = {.revision = before};
	group_init(&group);
	group_add(&group, CLIENTS - 1);
	for (unsigned i = 0; i < CLIENTS - 1; i++) {
		listeners[i] = (struct listener){{.revision = before}, clients[i], &group};
		fiber_spawn(rt_current(), "listener", listener_main, &listeners[i]);
	}
	changes_make(clients[CLIENTS - 1], end_ns());
	group_wait(&group);
	heard_all(&truth, clients[CLIENTS - 1], &rng, LAST_KEY);
	for (unsigned i = 0; i < CLIENTS - 1; i++) {
		CHECK_EQ(listeners[i].heard.count, truth.count);
		CHECK(listeners[i].heard.hash == truth.hash);
	}
	printf("   %llu changes heard\n", (unsigned long long)truth.count);
	clients_close(clients);
}

TEST(a_watch_hears_each_change_once_whatever_happens_to_the_members)
{
	run_on_host(watches_run);
}
