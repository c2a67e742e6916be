/*
 * meta_kube_test.c: the Kubernetes form keeps the contract, against kube-apiserver itself. tests/kubernetes/metastore_test.py starts one,
 * and puts a proxy with faults in front of it:
 *
 *     OXBOW_KUBE_SERVER=https://... OXBOW_KUBE_CA=FILE OXBOW_KUBE_TOKEN_FILE=FILE OXBOW_KUBE_NAMESPACE=NAME meta_kube_test [TEST]
 */
#include "control/meta/kubernetes/meta_kube.h"

#include "base/test.h"
#include "host/host.h"
#include "meta/meta_chaos_contract.h"
#include "meta/meta_contract.h"

#include <stdio.h>
#include <unistd.h>

#define CLIENTS 3u

static struct kube_config config;

/* Stores of one namespace differ by name. Small parts and frequent snapshots, so that short tests have both. */
static struct meta *client_open(const char *kind, unsigned number, uint64_t keep_revisions)
{
	char *name = mem_printf("%s%u.%d", kind, number, getpid());
	struct meta *m = meta_kube_open(&(struct meta_kube_options){
		.config = config,
		.name = name,
		.holder = "test",
		.log = {.keep_revisions = keep_revisions, .tail_bytes = 2 * KiB, .snapshot_segments = 8}});
	free(name);
	return m;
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
	config = (struct kube_config){getenv("OXBOW_KUBE_SERVER"), getenv("OXBOW_KUBE_CA"),
				      getenv("OXBOW_KUBE_TOKEN_FILE"), getenv("OXBOW_KUBE_NAMESPACE")};
	if (!config.server) {
		printf("OXBOW_KUBE_SERVER is not set: tests/kubernetes/metastore_test.py starts a server\n");
		exit(77);
	}
	struct run run = {host_rt_new(&(struct host_options){0}), fn};
	fiber_spawn(run.rt, "test", run_main, &run);
	host_rt_run(run.rt);
	host_rt_free(run.rt);
}

static void contracts(void)
{
	unsigned count = 0;
	for (const struct meta_contract *c = meta_contracts; c->name; c++, count++) {
		struct meta *a = client_open("contract", count, META_CONTRACT_KEEP),
			    *b = client_open("contract", count, META_CONTRACT_KEEP);
		uint64_t began_ns = rt_now_exact_ns(rt_current());
		c->run(a, b);
		printf("   %5.1f s %s\n", (double)(rt_now_exact_ns(rt_current()) - began_ns) / NS_PER_S,
		       c->name);
		meta_close(a);
		meta_close(b);
	}
}

TEST(the_contract_is_kept)
{
	run_on_host(contracts);
}

/* ---- through a proxy that throttles, loses replies and expires watches -------------------------------------------------------- */

#define PAIRS 4u

struct user {
	struct registers *registers;
	struct meta *m;
	struct rt_group *group;
};

static void user_main(void *arg)
{
	struct user *u = arg;
	registers_use(u->registers, u->m, 18);
	group_done(u->group);
}

static void registers_run(void)
{
	struct registers *pairs[PAIRS];
	struct meta *clients[CLIENTS];
	struct user users[PAIRS * CLIENTS];
	struct rt_group group;
	struct prng rng;
	uint64_t revision;
	prng_seed(&rng, rt_random_u64(rt_current()));
	for (unsigned i = 0; i < CLIENTS; i++)
		clients[i] = client_open("registers", 0, 0);
	for (unsigned i = 0; i < PAIRS; i++) {
		char prefix[32];
		snprintf(prefix, sizeof(prefix), "r/%u/", i);
		pairs[i] = registers_new(&rng, i, prefix);
	}
	group_init(&group);
	group_add(&group, PAIRS * CLIENTS);
	for (unsigned i = 0; i < PAIRS * CLIENTS; i++) {
		users[i] = (struct user){pairs[i / CLIENTS], clients[i % CLIENTS], &group};
		fiber_spawn(rt_current(), "user", user_main, &users[i]);
	}
	group_wait(&group);
	/* After this swap, no earlier one can arrive. */
	const struct meta_compare absent = {"last", 0};
	const struct meta_write last = {.key = "last", .value = "x", .value_len_bytes = 1};
	CHECK_OK(meta_commit_settled(clients[0], &(struct meta_txn){&absent, 1, &last, 1}, UINT64_MAX,
				     &revision));
	CHECK(revision > PAIRS);
	for (unsigned i = 0; i < PAIRS; i++) {
		registers_use(pairs[i], clients[i % CLIENTS], 4);
		registers_check(pairs[i]);
		registers_free(pairs[i]);
	}
	for (unsigned i = 0; i < CLIENTS; i++)
		meta_close(clients[i]);
}

TEST(each_key_is_one_register_whatever_the_network_does)
{
	run_on_host(registers_run);
}

/* ---- size --------------------------------------------------------------------------------------------------------------------- */

#define VOLUMES 5000u
#define WRITERS 50u

struct writer {
	struct meta *m;
	unsigned first;
	struct rt_group *group;
};

static void volumes_create(void *arg)
{
	static const char record[600];
	struct writer *w = arg;
	for (unsigned i = w->first; i < VOLUMES; i += WRITERS) {
		char keys[2][32];
		uint64_t revision;
		snprintf(keys[0], sizeof(keys[0]), "volume/%u", i);
		snprintf(keys[1], sizeof(keys[1]), "view/%u", i);
		const struct meta_compare compares[] = {{keys[0], 0}, {keys[1], 0}};
		const struct meta_write writes[] = {{keys[0], record, sizeof(record)},
						    {keys[1], record, sizeof(record) / 2}};
		CHECK_OK(meta_commit_settled(w->m, &(struct meta_txn){compares, 2, writes, 2}, UINT64_MAX,
					     &revision));
	}
	group_done(w->group);
}

static void size_run(void)
{
	const struct meta_kube_options options = {.config = config, .name = "size", .holder = "test"};
	struct meta *clients[] = {meta_kube_open(&options), meta_kube_open(&options)};
	struct writer writers[WRITERS];
	struct rt_group group;
	uint64_t began_ns = rt_now_exact_ns(rt_current());
	group_init(&group);
	group_add(&group, WRITERS);
	for (unsigned i = 0; i < WRITERS; i++) {
		writers[i] = (struct writer){clients[i % 2], i, &group};
		fiber_spawn(rt_current(), "writer", volumes_create, &writers[i]);
	}
	group_wait(&group);
	uint64_t written_ns = rt_now_exact_ns(rt_current()), revision = 0;
	struct meta *late = meta_kube_open(&options);
	char after[32] = "a";
	size_t count = 0;
	for (bool more = true; more;) {
		struct meta_list page;
		CHECK_OK(meta_range(late, &(struct meta_range){"", after, revision}, &page));
		count += page.count;
		revision = page.revision;
		more = page.more;
		snprintf(after, sizeof(after), "%s", page.entries[page.count - 1].key);
		meta_list_free(&page);
	}
	CHECK_EQ(count, 2 * VOLUMES);
	CHECK_EQ(revision, VOLUMES);
	printf("   %u volumes written in %.1f s, and read by a new client in %.1f s\n", VOLUMES,
	       (double)(written_ns - began_ns) / NS_PER_S,
	       (double)(rt_now_exact_ns(rt_current()) - written_ns) / NS_PER_S);
	meta_close(late);
	meta_close(clients[0]);
	meta_close(clients[1]);
}

TEST(a_new_client_reads_thousands_of_volumes)
{
	run_on_host(size_run);
}

/* The test's namespace has 450 Leases with this label. The second 200 are too large for one page. */
static void pages_run(void)
{
	struct kube_client *client = kube_client_new(&config);
	struct kube_reply reply;
	char *path = mem_printf("/apis/coordination.k8s.io/v1/namespaces/%s/leases?labelSelector=paged",
				config.namespace);
	CHECK_OK(kube_list(client, &(struct kube_request){.path = path, .limit_ms = 60000}, &reply));
	const struct js *items = js_get(reply.body, "items");
	CHECK_EQ(js_length(items), 450);
	for (size_t i = 1; i < js_length(items); i++)
		CHECK(strcmp(kube_metadata(js_at(items, i - 1), "name"),
			     kube_metadata(js_at(items, i), "name")) < 0);
	js_free(reply.body);
	free(path);
	kube_client_free(client);
}

TEST(a_list_has_all_pages)
{
	run_on_host(pages_run);
}
