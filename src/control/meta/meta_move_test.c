/*
 * meta_move_test.c: a move that dies at any of its steps, or of which there are two, leaves one store that is used, with all there was; and those who count on it
 * while it moves count right.
 */
#include "control/meta/meta_move.h"

#include "base/prng.h"
#include "base/test.h"
#include "meta/meta_contract.h"
#include "control/meta/meta_form.h"
#include "control/meta/meta_guard.h"
#include "control/meta/meta_memory.h"
#include "sim/sim.h"

#include <stdio.h>

#define RECORDS 70u
#define USERS	3u
#define COUNTS	40u /* of each user */

static const struct uuid the_move = {{7}}, the_cluster = {{8}}, another = {{9}};
static const char *const lonely[] = {"volume/", NULL};

struct world {
	struct sim *sim;
	struct rt *rt;
	struct meta_memory *old_store, *new_store;
	struct meta *old, *new; /* clients without faults */
	struct prng rng;
	unsigned running;
	bool done;
	void (*fn)(struct world *w);
};

static void world_main(void *arg)
{
	struct world *w = arg;
	w->fn(w);
	w->done = true;
}

static void world_run(uint64_t seed, void (*fn)(struct world *w))
{
	struct world w = {.sim = sim_new(seed), .fn = fn};
	prng_seed(&w.rng, seed);
	struct rt *server = sim_node_start(sim_node_new(w.sim, "stores"));
	w.old_store = meta_memory_new(server, seed, 0);
	w.new_store = meta_memory_new(server, seed + 1, 0);
	w.rt = sim_node_start(sim_node_new(w.sim, "daemons"));
	w.old = meta_memory_client(w.old_store, w.rt);
	w.new = meta_memory_client(w.new_store, w.rt);
	fiber_spawn(w.rt, "test", world_main, &w);
	CHECK(sim_run(w.sim, &w.done, 3600 * NS_PER_S) == SIM_DONE);
	sim_free(w.sim);
	meta_memory_free(w.old_store);
	meta_memory_free(w.new_store);
}

static int put(struct meta *m, const char *key, const char *value)
{
	uint64_t revision;
	return meta_put(m, key, value, strlen(value), META_ANY, 0, &revision);
}

static void records_make(struct world *w)
{
	CHECK_OK(put(w->old, "format", "one"));
	for (unsigned i = 0; i < RECORDS; i++) {
		char key[32];
		snprintf(key, sizeof(key), "volume/%u", i);
		CHECK_OK(put(w->old, key, key));
	}
}

/* All but what is about the move itself. */
static uint64_t records_hash(struct meta *m)
{
	struct meta_list list;
	uint64_t hash = 0;
	CHECK_OK(meta_range(m, &(struct meta_range){.prefix = ""}, &list));
	for (size_t i = 0; i < list.count; i++) {
		const struct meta_entry *e = &list.entries[i];
		if (strcmp(e->key, "moved") != 0 && strcmp(e->key, "cluster") != 0)
			hash = hash_u64(hash ^ hash_bytes(e->key, strlen(e->key))) ^
			       hash_bytes(e->value, e->value_len_bytes);
	}
	meta_list_free(&list);
	return hash;
}

static int move_go_on(struct meta *old, struct meta *new_store)
{
	struct meta_move move;
	char why[META_MOVE_WHY_BYTES];
	int err = meta_move_look(old, &move);
	if (!err)
		err = meta_move_run(old, &move, new_store, &the_cluster, lonely, why);
	meta_move_free(&move);
	return err;
}

/* ---- dying at each step ------------------------------------------------------------------------------------------------------ */

/* A client whose process dies at its nth call, before the store has it or after. */
struct mortal {
	struct meta meta;
	struct meta *inner;
	unsigned *left; /* shared by the clients of a process */
	bool dies_after;
};

static bool is_dead(struct mortal *m, bool *dies_now)
{
	bool was_dead = *m->left == 0;
	*dies_now = *m->left == 1;
	*m->left -= !was_dead;
	return was_dead || (*dies_now && !m->dies_after);
}

static int mortal_read(struct meta *base, const struct meta_query *query, struct meta_list *out)
{
	struct mortal *m = container_of(base, struct mortal, meta);
	bool dies_now;
	if (is_dead(m, &dies_now) || dies_now)
		return OXE_NOTREADY;
	return m->inner->ops->read(m->inner, query, out);
}

static int mortal_commit(struct meta *base, const struct meta_txn *txn, uint64_t *revision)
{
	struct mortal *m = container_of(base, struct mortal, meta);
	bool dies_now;
	if (is_dead(m, &dies_now))
		return OXE_NOTREADY;
	int err = m->inner->ops->commit(m->inner, txn, revision);
	return dies_now ? OXE_INDOUBT : err;
}

static const struct meta_ops mortal_ops = {.read = mortal_read, .commit = mortal_commit};

static void check_one_store(struct world *w, uint64_t wanted_hash)
{
	struct meta_move move;
	uint64_t told = 0, revision;
	struct meta *guarded = meta_guard_new(meta_memory_client(w->old_store, w->rt), 0, &told);
	CHECK_OK(meta_move_look(w->old, &move));
	CHECK_ERR(meta_put(guarded, "late", "", 0, META_ANY, 0, &revision), OXE_NOTREADY);
	CHECK(records_hash(w->old) == wanted_hash);
	if (move.is_over)
		CHECK(records_hash(w->new) == wanted_hash);
	meta_move_free(&move);
	meta_close(guarded);
}

/* False: it did not live to see the nth call. */
static bool die_at(struct world *w, unsigned nth, bool dies_after, uint64_t hash)
{
	unsigned left = nth;
	struct mortal clients[] = {{{&mortal_ops, w->rt}, w->old, &left, dies_after},
				   {{&mortal_ops, w->rt}, w->new, &left, dies_after}};
	int err = move_go_on(&clients[0].meta, &clients[1].meta);
	CHECK(!err == (left > 0) || dies_after);
	check_one_store(w, hash);
	return left == 0;
}

static unsigned the_step;
static bool the_side, has_died;

static void dying(struct world *w)
{
	records_make(w);
	uint64_t hash = records_hash(w->old);
	CHECK_OK(put(w->new, "cluster.not", "")); /* goes: see below */
	CHECK_OK(meta_delete(w->new, "cluster.not", META_ANY, &(uint64_t){0}));
	CHECK_OK(meta_move_order(w->old, &the_move, "ticket"));
	has_died = die_at(w, the_step, the_side, hash);
	CHECK_OK(move_go_on(w->old, w->new));
	CHECK_OK(move_go_on(w->old, w->new)); /* once more is no harm */
	check_one_store(w, hash);
	CHECK(records_hash(w->new) == hash);
}

TEST(a_move_that_dies_at_any_step_leaves_one_store_and_is_gone_on_with)
{
	unsigned steps = 0;
	for (the_step = 1, has_died = true; has_died; the_step++) {
		for (unsigned side = 0; side < 2; side++, steps++) {
			the_side = side;
			world_run(the_step, dying);
		}
	}
	CHECK(steps > 20);
	printf("   %u deaths\n", steps - 2);
}

/* ---- who may come --------------------------------------------------------------------------------------------------------------- */

static void refusing(struct world *w)
{
	struct meta_move move;
	char why[META_MOVE_WHY_BYTES];
	records_make(w);
	CHECK_OK(put(w->new, "format", "one"));
	CHECK_OK(meta_move_order(w->old, &the_move, "ticket"));
	CHECK_ERR(meta_move_order(w->old, &another, "ticket"), OXE_DIFFERS);
	CHECK_ERR(move_go_on(w->old, w->new), OXE_EXISTS); /* used without a record of a cluster */
	CHECK_OK(meta_delete(w->new, "format", META_ANY, &(uint64_t){0}));
	CHECK_OK(move_go_on(w->old, w->new));

	/* Another store comes to the cluster: */
	struct meta_memory *third_store = meta_memory_new(w->rt, 5, 0);
	struct meta *third = meta_memory_client(third_store, w->rt);
	CHECK_OK(put(third, "volume/own", ""));
	CHECK_OK(meta_move_order(third, &another, "ticket"));
	CHECK_ERR(move_go_on(third, w->new), OXE_EXISTS);
	CHECK_OK(meta_move_look(third, &move));
	CHECK_ERR(meta_move_run(third, &move, w->new, &another, lonely, why),
		  OXE_EXISTS); /* not that cluster */
	CHECK_OK(meta_move_cancel(third, &move));
	meta_move_free(&move);
	CHECK_OK(meta_delete(third, "volume/own", META_ANY, &(uint64_t){0}));
	CHECK_OK(meta_move_order(third, &another, "ticket"));
	uint64_t hash = records_hash(w->new);
	CHECK_OK(move_go_on(third, w->new));
	CHECK(records_hash(w->new) == hash);
	meta_close(third);
	meta_memory_free(third_store);
}

TEST(a_store_comes_to_its_own_cluster_alone_and_leaves_no_volume_behind)
{
	world_run(1, refusing);
}

/* ---- counting meanwhile ------------------------------------------------------------------------------------------------------------ */

struct user {
	struct world *w;
	struct meta *m; /* guarded; NULL: to be opened */
	bool is_new;
	uint64_t told;
	unsigned sure, unsure;
};

static struct meta *faulty_client(struct world *w, struct meta_memory *store)
{
	struct meta *m = meta_memory_client(store, w->rt);
	*meta_memory_faults(m) = (struct meta_memory_faults){.delay_max_ns = 5 * NS_PER_MS,
							     .limit_ns = 100 * NS_PER_MS,
							     .refused_one_in = 20,
							     .lost_answer_one_in = 20,
							     .late_one_in = 20,
							     .late_ns = 200 * NS_PER_MS};
	return m;
}

/* As a daemon does: into the old store first, and from there where it went. */
static void user_open(struct user *u)
{
	struct meta_move move;
	struct meta *old = faulty_client(u->w, u->w->old_store);
	int err = meta_move_look(old, &move);
	if (err == OXE_NOENT) {
		u->m = meta_guard_new(old, 0, &u->told);
		return;
	}
	struct meta *new_store = faulty_client(u->w, u->w->new_store);
	if (!err)
		err = move_go_on(old, new_store);
	CHECK(err != OXE_EXISTS); /* nobody may take the work of another for somebody else's */
	meta_move_free(&move);
	meta_close(old);
	if (err) {
		meta_close(new_store);
		fiber_sleep(10 * NS_PER_MS);
		return;
	}
	u->m = meta_guard_new(new_store, u->told, &u->told);
	u->is_new = true;
}

/* With a revision that was read some time ago, perhaps in the other store. */
static void user_count(struct user *u)
{
	struct meta_list found;
	char text[16];
	uint64_t revision;
	if (meta_get(u->m, "count", &found))
		return;
	unsigned count = found.count ? (unsigned)atoi(found.entries[0].value) : 0;
	uint64_t seen = found.count ? found.entries[0].mod_revision : 0;
	meta_list_free(&found);
	fiber_sleep(prng_below(&u->w->rng, 20) * NS_PER_MS);
	if (!u->is_new && prng_one_in(&u->w->rng, 4)) {
		meta_close(u->m);
		for (u->m = NULL; !u->m;)
			user_open(u);
	}
	snprintf(text, sizeof(text), "%u", count + 1);
	int err = meta_put(u->m, "count", text, strlen(text) + 1, seen, 0, &revision);
	u->sure += err == 0;
	u->unsure += err == OXE_INDOUBT;
	if (err == OXE_NOTREADY && !u->is_new) {
		meta_close(u->m);
		u->m = NULL;
	}
}

static void user_main(void *arg)
{
	struct user *u = arg;
	while (u->sure < COUNTS) {
		if (u->m)
			user_count(u);
		else
			user_open(u);
	}
	meta_close(u->m);
	u->w->running--;
}

static void counting(struct world *w)
{
	struct user users[USERS];
	unsigned sure = 0, unsure = 0;
	struct meta_list found;
	CHECK_OK(put(w->old, "format", "one"));
	CHECK_OK(put(w->old, "count", "0"));
	w->running = USERS;
	for (unsigned i = 0; i < USERS; i++) {
		users[i] = (struct user){.w = w};
		fiber_spawn(w->rt, "user", user_main, &users[i]);
	}
	/* Early, revisions of the two stores are alike, and one could be taken for the other. */
	fiber_sleep(prng_below(&w->rng, prng_one_in(&w->rng, 2) ? 60 : 600) * NS_PER_MS);
	CHECK_OK(meta_move_order(w->old, &the_move, "ticket"));
	while (w->running)
		fiber_sleep(10 * NS_PER_MS);
	fiber_sleep(NS_PER_S); /* what is late has arrived */
	for (unsigned i = 0; i < USERS; i++) {
		CHECK(users[i].is_new);
		sure += users[i].sure;
		unsure += users[i].unsure;
	}
	CHECK_OK(meta_get(w->new, "count", &found));
	unsigned count = (unsigned)atoi(found.entries[0].value);
	CHECK(count >= sure && count <= sure + unsure);
	meta_list_free(&found);
}

TEST(who_counts_while_the_store_moves_counts_right)
{
	for (uint64_t seed = 1; seed <= 400; seed++)
		world_run(seed, counting);
}

/* ---- the guard ------------------------------------------------------------------------------------------------------------------------ */

static const struct meta_contract *the_contract;

static void guarded_contract(struct world *w)
{
	uint64_t told = 0;
	struct meta_memory *store = meta_memory_new(w->rt, 3, META_CONTRACT_KEEP);
	struct meta *a = meta_guard_new(meta_memory_client(store, w->rt), 1000, &told),
		    *b = meta_guard_new(meta_memory_client(store, w->rt), 1000, &told);
	the_contract->run(a, b);
	meta_close(a);
	meta_close(b);
	meta_memory_free(store);
}

TEST(a_guarded_store_keeps_the_contract)
{
	for (the_contract = meta_contracts; the_contract->name; the_contract++)
		world_run(1, guarded_contract);
}
