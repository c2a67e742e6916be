/*
 * wishes_sim_test.c: whatever is wanted of a volume, in whatever cluster, and wherever its copies are to begin with: the manager comes to rest, and the
 * volume is then as it was asked, if there is any way to be so.
 *
 * A whole node, simulated, leads a cluster that is only on record. The test plays the engines: it does what each home would order
 * (errand_find), one change of the view at a time. What could have been is found by trying every set of pools.
 *
 * OXBOW_SEED=N runs one seed.
 */
#include "base/test.h"
#include "doubles/facts_double.h"
#include "control/context/node_impl.h"
#include "control/node/node.h"
#include "doubles/nodes_double.h"

#include <stdio.h>

#define SEEDS	     320u
#define NODES	     5u
#define POOLS	     10u /* pool i is of node i % NODES; sets of pools are bits */
#define VOLUMES	     24u
#define FILLS	     8u /* at a time, in the whole cluster */
#define FIRST_NODE   10u
#define FIRST_POOL   20u
#define FIRST_VOLUME 100u
#define TURN_NS	     (100 * NS_PER_MS)
#define QUIET_NS     (3 * REPLACE_NS)
#define REST_NS	     (20 * REPLACE_NS) /* by then it has been quiet */

static struct meta *meta; /* the way of the test to the record */
static struct fact_node nodes[NODES];
static struct fact_pool pools[POOLS];

static void record_put(void *ctx, const char *key, const void *value, size_t len_bytes)
{
	uint64_t revision;
	(void)ctx;
	CHECK_OK(meta_put(meta, key, value, len_bytes, META_ANY, 0, &revision));
}

static const struct facts_double records = {.put = record_put};

static const struct facts *facts(void)
{
	return node_facts(w.machines[0].node);
}

static const struct fact_volume *volume_of(uint32_t index)
{
	const struct uuid id = facts_double_id(FIRST_VOLUME + index);
	return facts_volume(facts(), &id);
}

static uint32_t pool_index(const struct uuid *id)
{
	return id->b[0] - FIRST_POOL;
}

/* ---- how it begins ---------------------------------------------------------------------------------------------------------------- */

static void node_draw(uint32_t i)
{
	nodes[i] =
		(struct fact_node){.duty = world_chance(5) ? DUTY_SERVES : (enum node_duty)world_chance(3)};
	snprintf(nodes[i].zone, sizeof(nodes[i].zone), "z%u", (unsigned)world_chance(3));
	facts_double_node_as(&records, FIRST_NODE + i, &nodes[i]);
}

/* All have a tag that the leader's own pool lacks. One that is not open is dead for good. */
static void pool_draw(uint32_t i)
{
	pools[i] = (struct fact_pool){.node_id = facts_double_id(FIRST_NODE + i % NODES),
				      .is_open = i == 0 || world_chance(5)};
	pools[i].is_evacuating = !world_chance(6);
	strcpy(pools[i].tags, world_chance(3) ? "any,ssd" : "any");
	facts_double_pool_as(&records, FIRST_POOL + i, &pools[i]);
}

static void volume_draw(uint32_t index)
{
	struct facts_double_volume v = {.number = FIRST_VOLUME + index,
					.home = FIRST_NODE + (uint32_t)world_chance(NODES)};
	v.wish.replicas = 1 + (uint32_t)world_chance(world_chance(3) ? 3 : VIEW_REPLICAS_MAX - 1);
	v.wish.spread = (enum wish_spread)world_chance(3);
	v.wish.locality = (enum wish_locality)world_chance(3);
	strcpy(v.wish.tags, world_chance(3) ? "any" : "ssd");
	uint64_t one_in = 1 + world_chance(5), i = world_chance(POOLS);
	while (!pools[i].is_open)
		i = world_chance(POOLS);
	for (uint32_t k = 0; k < POOLS && v.placed_count < VIEW_REPLICAS_MAX - 1; k++, i = (i + 3) % POOLS) {
		if (k > 0 && world_chance(one_in))
			continue;
		v.roles[v.placed_count] = pools[i].is_open ? VIEW_MEMBER : VIEW_ABSENT;
		v.placed[v.placed_count++] = FIRST_POOL + (uint32_t)i;
	}
	facts_double_volume(&records, &v);
}

/* ---- the engines ------------------------------------------------------------------------------------------------------------------ */

static void status_of(const struct fact_volume *v, struct mirror_status *s)
{
	const struct fact_view *view = facts_view(facts(), &v->id);
	s->copy_count = view->count;
	for (uint32_t i = 0; i < view->count; i++)
		s->copies[i] = (struct mirror_copy_status){
			.pool_id = view->pools[i], .role = view->roles[i], .session = MIRROR_OPEN};
}

static uint32_t members_of(const struct mirror_status *s)
{
	uint32_t set = 0;
	for (uint32_t i = 0; i < s->copy_count; i++)
		set |= (uint32_t)(s->copies[i].role == VIEW_MEMBER) << pool_index(&s->copies[i].pool_id);
	return set;
}

static uint32_t set_count(uint32_t set)
{
	return (uint32_t)__builtin_popcount(set);
}

/* A copy that is added is absent first, as one that was away. False: nothing changes. */
static bool errand_do(const struct fact_volume *v, struct mirror_status *s)
{
	struct errand e;
	if (!errand_find(v, s, &e) || (e.is_add && s->copy_count == VIEW_REPLICAS_MAX))
		return false;
	if (e.is_add) {
		s->copies[s->copy_count++] =
			(struct mirror_copy_status){.pool_id = e.pool_id, .role = VIEW_ABSENT};
		return true;
	}
	const struct mirror_copy_status *c = replica_status_in(s, &e.pool_id);
	CHECK(c->role != VIEW_MEMBER || set_count(members_of(s)) > v->wish.replicas);
	s->copies[c - s->copies] = s->copies[--s->copy_count];
	return true;
}

static bool join_goes_on(struct mirror_status *s)
{
	for (uint32_t i = 0; i < s->copy_count; i++) {
		struct mirror_copy_status *c = &s->copies[i];
		bool is_due = c->role == VIEW_ABSENT || (c->role == VIEW_JOINING && !world_chance(4));
		if (is_due && pools[pool_index(&c->pool_id)].is_open) {
			c->role = c->role == VIEW_ABSENT ? VIEW_JOINING : VIEW_MEMBER;
			return true;
		}
	}
	return false;
}

static void engine_turn(uint32_t index)
{
	struct mirror_status s;
	struct facts_double_volume next = {.number = FIRST_VOLUME + index};
	status_of(volume_of(index), &s);
	if (world_chance(2) ? !errand_do(volume_of(index), &s) : !join_goes_on(&s))
		return;
	for (uint32_t i = 0; i < s.copy_count; i++) {
		next.placed[next.placed_count++] = FIRST_POOL + pool_index(&s.copies[i].pool_id);
		next.roles[i] = s.copies[i].role;
	}
	facts_double_view(&records, &next);
}

/* ---- what could have been --------------------------------------------------------------------------------------------------------- */

static bool may_be_in(const struct fact_volume *v, uint32_t i, bool is_there)
{
	enum node_duty duty = nodes[i % NODES].duty;
	return pools[i].is_open && !pools[i].is_evacuating && strstr(pools[i].tags, v->wish.tags) &&
	       (duty == DUTY_SERVES || (duty == DUTY_CORDONED && is_there));
}

static bool are_apart(enum wish_spread spread, uint32_t i, uint32_t k)
{
	const struct fact_node *a = &nodes[i % NODES], *b = &nodes[k % NODES];
	return spread == SPREAD_POOL || (spread == SPREAD_NODE ? a != b : strcmp(a->zone, b->zone) != 0);
}

enum grade { UNMET, NOT_LOCAL, MET };

static enum grade grade_of(const struct fact_volume *v, uint32_t set, uint32_t members)
{
	bool is_right = set_count(set) == v->wish.replicas, is_local = v->wish.locality == LOCALITY_NONE;
	for (uint32_t i = 0; i < POOLS && is_right; i++) {
		if (!(set >> i & 1))
			continue;
		is_right = may_be_in(v, i, members >> i & 1);
		is_local |= uuid_equal(&pools[i].node_id, &v->home_id);
		for (uint32_t k = 0; k < i; k++)
			is_right &= !(set >> k & 1) || are_apart(v->wish.spread, i, k);
	}
	return !is_right ? UNMET : is_local ? MET : NOT_LOCAL;
}

/* NULL: nothing. */
static const char *wrong_with(const struct fact_volume *v)
{
	struct mirror_status s;
	struct node_condition condition;
	status_of(v, &s);
	uint32_t members = members_of(&s);
	enum grade grade = grade_of(v, members, members);
	for (uint32_t set = 0; set < 1u << POOLS; set++)
		if (grade_of(v, set, members) > grade)
			return grade == UNMET ? "could be as it was asked" : "could have a copy on its home";
	if (grade != UNMET && s.copy_count != v->wish.replicas)
		return "keeps a copy that is not needed";
	bool is_unmet = grade == UNMET || (grade == NOT_LOCAL && v->wish.locality == LOCALITY_STRICT);
	if (manager_condition(w.machines[0].manager, &v->id, &condition) != is_unmet)
		return is_unmet ? "does not say what it lacks" : "has a condition, and lacks nothing";
	return NULL;
}

/* ---- one seed --------------------------------------------------------------------------------------------------------------------- */

static void fail(const struct fact_volume *v, const char *what)
{
	char text[200];
	int len = snprintf(text, sizeof(text), "%u copies by %s, %s, %s, placed in", v->wish.replicas,
			   wish_spread_name(v->wish.spread), wish_locality_name(v->wish.locality),
			   v->wish.tags);
	for (uint32_t i = 0; i < v->placed_count; i++)
		len += sprintf(text + len, " %u", pool_index(&v->placed[i]));
	for (uint32_t i = 0; i < POOLS; i++)
		fprintf(stderr, "   pool %u: %s %s %s %s%s%s%s\n", i, nodes[i % NODES].name,
			nodes[i % NODES].zone, node_duty_name(nodes[i % NODES].duty), pools[i].tags,
			pools[i].is_open ? "" : " dead", pools[i].is_evacuating ? " evacuating" : "",
			uuid_equal(&pools[i].node_id, &v->home_id) ? " home" : "");
	test_fail(__FILE__, __LINE__, "OXBOW_SEED=%llu: a volume %s: %s", (unsigned long long)w.seed, what,
		  text);
}

static uint32_t being_filled(void)
{
	uint32_t count = 0;
	const struct fact_view *view;
	list_for_each (view, &facts()->views, link) {
		bool is_joined = false;
		for (uint32_t i = 0; i < view->count; i++)
			is_joined |= view->roles[i] == VIEW_JOINING;
		count += is_joined;
	}
	return count;
}

static void comes_to_rest(void)
{
	uint64_t began_ns = sim_now_ns(w.sim), changed_ns = began_ns;
	while (sim_now_ns(w.sim) < changed_ns + QUIET_NS) {
		uint64_t changes = facts()->changes;
		for (uint32_t i = 0; i < VOLUMES; i++)
			engine_turn(i);
		fiber_sleep(TURN_NS);
		if (being_filled() > FILLS)
			test_fail(__FILE__, __LINE__, "OXBOW_SEED=%llu: too many are filled at once",
				  (unsigned long long)w.seed);
		const struct fact_volume *changed = facts_volume_changed(facts(), changes);
		if (changed)
			changed_ns = sim_now_ns(w.sim);
		if (changed_ns > began_ns + REST_NS)
			fail(changed, "does not come to rest");
	}
}

static void seed_main(void *rt)
{
	meta = meta_memory_client(w.store, rt);
	for (uint32_t i = 0; i < NODES; i++)
		node_draw(i);
	for (uint32_t i = 0; i < POOLS; i++)
		pool_draw(i);
	for (uint32_t i = 0; i < VOLUMES; i++)
		volume_draw(i);
	fiber_sleep(5 * NS_PER_S);
	comes_to_rest();
	for (uint32_t i = 0; i < VOLUMES; i++) {
		const char *wrong = wrong_with(volume_of(i));
		if (wrong)
			fail(volume_of(i), wrong);
	}
	w.is_done = true;
}

static void seed_run(uint64_t seed)
{
	struct sim_node *director = world_begin(seed, 1);
	fiber_spawn_big(sim_node_rt(director), "test", seed_main, sim_node_rt(director));
	world_end(director);
}

TEST(whatever_is_wanted_the_manager_comes_to_rest_and_it_is_so_if_it_can_be)
{
	const char *seed = getenv("OXBOW_SEED");
	for (uint64_t i = 1; !seed && i <= SEEDS; i += test_sweep_step())
		seed_run(i);
	if (seed)
		seed_run(strtoull(seed, NULL, 10));
}
