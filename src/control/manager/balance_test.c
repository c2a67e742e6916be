/* balance_test.c: the plans for rebalancing and for full pools, on clusters that exist only as records. */
#include "control/manager/balance.h"

#include "base/prng.h"
#include "base/test.h"
#include "doubles/facts_double.h"

#include <stdio.h>

#define NOW_NS	     (1000 * NS_PER_S)
#define WALL_NS	     (1000000 * NS_PER_S)
#define THRESHOLD    (8 * BALANCE_POINT)
#define POOLS_MAX    8u
#define VOLUMES_MAX  40u
#define FIRST_POOL   100u
#define FIRST_VOLUME 200u

static const struct picture_options options = {.fail_over_ns = 20 * NS_PER_S,
					       .replace_ns = 600 * NS_PER_S,
					       .overcommit_percent = 200,
					       .fills_max = 8};

/* A test edits this, and look() turns it into records. Pool i is on node i + 1, unless the test says otherwise. */
static struct world {
	struct fact_node nodes[POOLS_MAX];
	struct fact_pool pools[POOLS_MAX];
	struct fact_volume volumes[VOLUMES_MAX];
	struct facts_double_volume views[VOLUMES_MAX];
	uint32_t pool_count, volume_count;
} w;
static struct facts facts;
static struct picture picture;
static struct balance_move moves[BALANCE_FULL_MOVES_MAX];

static void apply(void *ctx, const char *key, const void *value, size_t len_bytes)
{
	struct meta_entry e = {.key = (char *)(uintptr_t)key,
			       .value = (void *)(uintptr_t)value,
			       .value_len_bytes = len_bytes,
			       .mod_revision = 1,
			       .deleted = !value};
	CHECK_OK(facts_apply(ctx, &e, 0));
}

static const struct facts_double records = {.put = apply, .ctx = &facts};

static void put(const char *kind, const struct uuid *id, char *value)
{
	char key[FACT_KEY_SIZE];
	fact_key(key, kind, id);
	apply(&facts, key, value, value ? strlen(value) : 0);
	free(value);
}

static void pool_add(uint64_t size_mib)
{
	const uint32_t i = w.pool_count++;
	w.nodes[i] = (struct fact_node){.release = RELEASE_CURRENT};
	w.pools[i] = (struct fact_pool){.id = facts_double_id(FIRST_POOL + i),
					.node_id = facts_double_id(i + 1),
					.is_open = true,
					.size_bytes = size_mib * MiB,
					.free_bytes = size_mib * MiB,
					.name = "p"};
}

static void begin(uint32_t pool_count)
{
	memset(&w, 0, sizeof(w));
	for (uint32_t i = 0; i < pool_count; i++)
		pool_add(1000);
}

/* With a replica in each pool of the set, by bit, and its primary beside the first. */
static struct fact_volume *volume_add(uint64_t used_mib, uint32_t set)
{
	const uint32_t number = w.volume_count++;
	struct fact_volume *v = &w.volumes[number];
	struct facts_double_volume *view = &w.views[number];
	*view = (struct facts_double_volume){.number = FIRST_VOLUME + number};
	*v = (struct fact_volume){.id = facts_double_id(view->number),
				  .home_id = w.pools[__builtin_ctz(set)].node_id,
				  .size_bytes = used_mib * MiB,
				  .used_bytes = used_mib * MiB,
				  .lba_bytes = 512,
				  .state = FACT_LIVE};
	snprintf(v->name, sizeof(v->name), "v%u", number);
	for (uint32_t i = 0; i < w.pool_count; i++) {
		if (!(set >> i & 1))
			continue;
		view->roles[view->placed_count] = VIEW_MEMBER;
		view->placed[view->placed_count++] = FIRST_POOL + i;
		fact_place(v, &w.pools[i].id, 0);
		v->wish.replicas++;
		w.pools[i].free_bytes -= u64_min(w.pools[i].free_bytes, v->used_bytes);
	}
	return v;
}

static void look(void)
{
	const struct uuid self = facts_double_id(1);
	facts_init(&facts);
	for (uint32_t i = 0; i < w.pool_count; i++) {
		facts_double_node_as(&records, i + 1, &w.nodes[i]);
		put("pool", &w.pools[i].id, fact_pool_value(&w.pools[i]));
	}
	for (uint32_t i = 0; i < w.volume_count; i++) {
		put("volume", &w.volumes[i].id, fact_volume_value(&w.volumes[i]));
		facts_double_view(&records, &w.views[i]);
	}
	picture_make(&picture, &options, &facts, &self, NOW_NS);
}

static void end(void)
{
	picture_free(&picture);
	facts_clear(&facts);
}

static uint32_t pool_of(const struct placement_pool *pool)
{
	return pool->id.b[0] - FIRST_POOL;
}

static uint32_t volume_of(const struct balance_move *move)
{
	return move->volume->id.b[0] - FIRST_VOLUME;
}

/* The set of pools, by bit, that rebalancing takes replicas from. */
static uint32_t sources(void)
{
	uint32_t set = 0;
	look();
	const size_t count = balance_plan(&picture, THRESHOLD, WALL_NS, moves, ARRAY_COUNT(moves));
	for (size_t i = 0; i < count; i++)
		set |= 1u << pool_of(moves[i].from);
	end();
	return set;
}

/* ---- rebalancing ---- */

TEST(a_fourth_node_takes_its_share)
{
	begin(4);
	for (unsigned i = 0; i < 12; i++)
		volume_add(60, 0x7);
	look();
	CHECK_EQ(balance_spread(&picture), 72 * BALANCE_POINT);
	CHECK_EQ(balance_plan(&picture, THRESHOLD, WALL_NS, moves, ARRAY_COUNT(moves)), 9);
	CHECK_EQ(balance_spread(&picture), 0);
	end();
}

/* Two pools are 40 % used and a third is empty. Only the volume that this returns is known to hold anything. */
static struct fact_volume *one_to_move(void)
{
	begin(3);
	volume_add(200, 0x3)->used_bytes = 0;
	return volume_add(200, 0x3);
}

TEST(the_replica_on_the_primary_moves_last_and_never_against_locality)
{
	struct fact_volume *v = one_to_move();
	w.pools[0].free_bytes -= MiB;
	CHECK_EQ(sources(), 0x1);
	v->pinned_home_id = v->home_id;
	CHECK_EQ(sources(), 0x2);
	v->pinned_home_id = (struct uuid){0};
	v->wish.locality = LOCALITY_BEST_EFFORT;
	CHECK_EQ(sources(), 0x2);

	begin(3);
	volume_add(200, 0x3);
	volume_add(100, 0x3)->home_id = w.pools[1].node_id;
	w.pools[0].free_bytes -= 100 * MiB;
	look();
	CHECK_EQ(balance_plan(&picture, THRESHOLD, WALL_NS, moves, 1), 1);
	CHECK(pool_of(moves[0].from) == 0 && volume_of(&moves[0]) == 1);
	end();
}

TEST(nothing_moves_below_the_threshold_or_without_narrowing_the_gap)
{
	begin(2);
	volume_add(40, 0x1);
	volume_add(40, 0x1);
	CHECK_EQ(sources(), 0);
	volume_add(10, 0x1);
	CHECK_EQ(sources(), 0x1);
	begin(2);
	volume_add(500, 0x1);
	CHECK_EQ(sources(), 0);
}

TEST(what_a_user_placed_stays)
{
	one_to_move()->wish.replicas = 0;
	CHECK_EQ(sources(), 0);
	struct fact_volume *v = one_to_move();
	v->is_pinned[0] = true;
	CHECK_EQ(sources(), 0x2);
	v->is_pinned[1] = true;
	CHECK_EQ(sources(), 0);
	fact_deed_add(one_to_move(), &(struct fact_deed){.kind = DEED_COPY_REMOVED, .id = w.pools[2].id});
	CHECK_EQ(sources(), 0);
}

TEST(a_degraded_volume_stays)
{
	one_to_move();
	w.views[1].roles[1] = VIEW_ABSENT;
	CHECK_EQ(sources(), 0);
}

TEST(a_move_keeps_tags_and_failure_domains)
{
	strcpy(one_to_move()->wish.tags, "ssd");
	strcpy(w.pools[0].tags, "ssd");
	strcpy(w.pools[1].tags, "ssd");
	CHECK_EQ(sources(), 0);
	one_to_move();
	w.pools[2].node_id = w.pools[1].node_id;
	CHECK_EQ(sources(), 0x2);
	one_to_move(); /* the policy asks only for separate nodes, but separate zones are not given up */
	strcpy(w.nodes[1].zone, "a");
	strcpy(w.nodes[2].zone, "a");
	CHECK_EQ(sources(), 0x2);
}

TEST(nothing_is_rebalanced_to_an_outdated_node)
{
	one_to_move();
	CHECK(sources());
	w.nodes[2].is_outdated = true;
	CHECK_EQ(sources(), 0);
}

TEST(a_clone_moves_only_to_its_origin_and_an_origin_stays)
{
	struct fact_volume *clone = one_to_move();
	w.volumes[0].used_bytes = 200 * MiB;
	clone->origin_volume_id = w.volumes[0].id;
	clone->origin_layer_id = facts_double_id(1);
	CHECK_EQ(sources(), 0);
	clone->origin_volume_id = volume_add(10, 0x4)->id;
	w.volumes[0].used_bytes = 0;
	CHECK(sources());
}

TEST(the_cool_down_is_read_from_the_record)
{
	struct fact_volume *v = one_to_move();
	fact_deed_add(v, &(struct fact_deed){WALL_NS - BALANCE_COOL_DOWN_NS + 1, DEED_COPY_BALANCED,
					     w.pools[0].id});
	CHECK_EQ(sources(), 0);
	v->deeds[0].wall_ns = WALL_NS + NS_PER_S;
	CHECK_EQ(sources(), 0);
	v->deeds[0].wall_ns = WALL_NS - BALANCE_COOL_DOWN_NS;
	CHECK(sources());
}

static int obstacle(void)
{
	look();
	const int kind = balance_obstacle(&picture).kind;
	end();
	return kind;
}

TEST(rebalancing_waits_for_nodes_and_repairs)
{
	one_to_move();
	CHECK_EQ(obstacle(), OBSTACLE_NONE);
	look();
	put("alive", &w.pools[2].node_id, NULL);
	CHECK_EQ(balance_obstacle(&picture).kind, OBSTACLE_NODE_DOWN);
	end();
	w.views[0].roles[1] = VIEW_JOINING;
	CHECK_EQ(obstacle(), OBSTACLE_REBUILD);
	w.pools[1].is_open = false;
	CHECK_EQ(obstacle(), OBSTACLE_POOL_OFFLINE);
	w.nodes[1].duty = DUTY_MAINTENANCE;
	CHECK_EQ(obstacle(), OBSTACLE_NODE_STOPS);
}

TEST(rebalancing_waits_for_a_removal_unless_that_is_held_because_the_replicas_differ)
{
	one_to_move();
	fact_unplace(&w.volumes[0], &w.pools[1].id);
	look();
	CHECK_EQ(balance_obstacle(&picture).kind, OBSTACLE_REMOVAL);
	put("scrub", &w.volumes[0].id,
	    mem_strdup("{\"format\":1,\"finished_ms\":1,\"differing_bytes\":4096}"));
	CHECK_EQ(balance_obstacle(&picture).kind, OBSTACLE_NONE);
	end();
}

/* The records once the manager has ordered the move, and the rebuild has begun. */
static void move_begin(uint32_t volume, uint32_t from, uint32_t to, enum fact_deed_kind kind)
{
	struct facts_double_volume *view = &w.views[volume];
	fact_unplace(&w.volumes[volume], &w.pools[from].id);
	fact_place(&w.volumes[volume], &w.pools[to].id, 0);
	fact_deed_add(&w.volumes[volume],
		      &(struct fact_deed){WALL_NS, kind, w.pools[to].id, w.pools[from].id});
	view->roles[view->placed_count] = VIEW_JOINING;
	view->placed[view->placed_count++] = FIRST_POOL + to;
}

TEST(a_move_for_balance_takes_no_turn_from_a_repair)
{
	const struct uuid self = facts_double_id(1);
	for (unsigned is_balance = 0; is_balance < 2; is_balance++) {
		one_to_move();
		move_begin(1, 1, 2, is_balance ? DEED_COPY_BALANCED : DEED_COPY_FULL);
		look();
		picture_free(&picture);
		picture_make(&picture, &options, &facts, &self, NS_PER_S);
		CHECK_EQ(picture.filling, !is_balance);
		CHECK_EQ(balance_obstacle(&picture).kind, OBSTACLE_REBUILD);
		end();
	}
}

static uint32_t set_draw(struct prng *rng, uint32_t pool_count)
{
	return 1 + (uint32_t)prng_below(rng, (1u << pool_count) - 1);
}

/* Without any cool-down, and with usage that is recorded an eighth too low. */
TEST(rebalancing_ends_and_never_widens_the_spread_by_its_records)
{
	for (uint64_t seed = 1; seed <= 200; seed++) {
		struct prng rng;
		prng_seed(&rng, seed);
		begin(0);
		for (uint64_t left = 3 + prng_below(&rng, 4); left > 0; left--)
			pool_add(4000 + 4000 * prng_below(&rng, 4));
		for (uint64_t left = 1 + prng_below(&rng, 20); left > 0; left--) {
			struct fact_volume *v = volume_add(8 * (1 + prng_below(&rng, 20)), set_draw(&rng, 3));
			v->used_bytes -= prng_below(&rng, 2) * v->used_bytes / 9;
		}
		for (uint32_t count = 0;; count++) {
			CHECK(count <= 3 * w.volume_count);
			look();
			const uint32_t before = balance_spread(&picture);
			if (!balance_plan(&picture, BALANCE_POINT, WALL_NS, moves, 1))
				break;
			CHECK(balance_spread(&picture) <= before);
			const uint32_t from = pool_of(moves[0].from), to = pool_of(moves[0].to);
			struct fact_volume *v = &w.volumes[volume_of(&moves[0])];
			struct facts_double_volume *view = &w.views[volume_of(&moves[0])];
			for (uint32_t i = 0; i < v->placed_count; i++) {
				CHECK(view->placed[i] != FIRST_POOL + to);
				view->placed[i] = view->placed[i] == FIRST_POOL + from ? FIRST_POOL + to
										       : view->placed[i];
				v->placed[i] = facts_double_id(view->placed[i]);
			}
			w.pools[from].free_bytes += v->size_bytes;
			w.pools[to].free_bytes -= v->size_bytes;
			end();
		}
		end();
	}
}

/* ---- provisioned size ---- */

static struct fact_volume *thin_add(uint64_t size_mib, uint64_t used_mib, uint32_t set)
{
	struct fact_volume *v = volume_add(used_mib, set);
	v->size_bytes = size_mib * MiB;
	return v;
}

/* Carries out one move after another, each from new records, all at the same time of day. Returns how many there were. */
static uint32_t moves_make(uint32_t threshold, bool cools_down)
{
	for (uint32_t count = 0;; count++) {
		CHECK(count <= 6 * w.volume_count);
		look();
		const bool is_due = balance_may_be_due(&picture, threshold);
		if (!balance_plan(&picture, threshold, WALL_NS, moves, 1)) {
			end();
			return count;
		}
		CHECK(is_due);
		const uint32_t from = pool_of(moves[0].from), to = pool_of(moves[0].to);
		struct fact_volume *v = &w.volumes[volume_of(&moves[0])];
		struct facts_double_volume *view = &w.views[volume_of(&moves[0])];
		for (uint32_t i = 0; i < v->placed_count; i++) {
			view->placed[i] =
				view->placed[i] == FIRST_POOL + from ? FIRST_POOL + to : view->placed[i];
			v->placed[i] = facts_double_id(view->placed[i]);
		}
		if (cools_down)
			fact_deed_add(v, &(struct fact_deed){WALL_NS, DEED_COPY_BALANCED, w.pools[to].id,
							     w.pools[from].id});
		w.pools[from].free_bytes += v->used_bytes;
		w.pools[to].free_bytes -= v->used_bytes;
		end();
	}
}

static uint64_t provisioned_mib(uint32_t pool)
{
	uint64_t bytes = 0;
	for (uint32_t i = 0; i < w.volume_count; i++)
		bytes += fact_is_placed(&w.volumes[i], &w.pools[pool].id) ? w.volumes[i].size_bytes : 0;
	return bytes / MiB;
}

/* Three nodes have two pools each, and 20 volumes are all in the first ones. */
static void burst(uint64_t size_mib, uint64_t used_mib)
{
	begin(6);
	for (unsigned i = 0; i < 3; i++)
		w.pools[3 + i].node_id = w.pools[i].node_id;
	for (unsigned i = 0; i < 20; i++)
		thin_add(size_mib, used_mib, 0x7);
}

TEST(volumes_with_little_or_no_data_are_spread_by_their_sizes)
{
	for (uint64_t used_mib = 0; used_mib < 2; used_mib++) {
		burst(10, used_mib);
		CHECK_EQ(moves_make(THRESHOLD, false), 3 * 9);
		CHECK_EQ(moves_make(2 * BALANCE_POINT, false), 3);
		for (uint32_t i = 0; i < 6; i++)
			CHECK_EQ(provisioned_mib(i), 100);
	}
}

TEST(only_a_pool_beyond_the_limit_does_not_wait_for_a_volume_to_cool_down)
{
	burst(10, 0);
	CHECK_EQ(moves_make(THRESHOLD, true), 20);
	burst(190, 0);
	CHECK_EQ(moves_make(THRESHOLD, true), 30);
	for (uint32_t i = 0; i < 6; i++)
		CHECK_EQ(provisioned_mib(i), 1900);
	burst(225, 0); /* 450 %, which is more than all pools may take */
	moves_make(THRESHOLD, true);
	for (uint32_t i = 3; i < 6; i++)
		CHECK_EQ(provisioned_mib(i), 1800);
}

TEST(provisioned_size_is_not_evened_out_against_used_space_or_placement)
{
	begin(2);
	for (unsigned i = 0; i < 4; i++)
		thin_add(200, 50, 0x1);
	thin_add(200, 200, 0x2);
	CHECK_EQ(sources(), 0);

	begin(1); /* placement fills the large pool first */
	pool_add(4000);
	for (unsigned i = 0; i < 20; i++)
		thin_add(100, 0, 0x2);
	CHECK_EQ(sources(), 0);
}

TEST(volumes_without_a_recorded_usage_share_what_their_pool_holds)
{
	for (unsigned is_unexplained = 0; is_unexplained < 2; is_unexplained++) {
		begin(2);
		for (unsigned i = 0; i < 4; i++)
			thin_add(300, 0, 0x1);
		thin_add(400, 400, 0x2);
		if (is_unexplained) /* the first pool's data may be theirs */
			w.pools[0].free_bytes -= 400 * MiB;
		else
			thin_add(400, 400, 0x1);
		CHECK_EQ(sources(), !is_unexplained);
	}
	begin(2);
	for (unsigned i = 0; i < 4; i++)
		thin_add(300, 0, 0x1);
	w.pools[0].free_bytes -= 400 * MiB;
	CHECK_EQ(sources(), 0x1);
}

TEST(the_two_kinds_of_move_do_not_undo_each_other_for_ever)
{
	uint32_t count = 0;
	for (uint64_t seed = 1; seed <= 200; seed++) {
		struct prng rng;
		prng_seed(&rng, seed);
		begin(0);
		for (uint64_t left = 3 + prng_below(&rng, 4); left > 0; left--)
			pool_add(4000 + 4000 * prng_below(&rng, 3));
		for (uint64_t left = 1 + prng_below(&rng, 20); left > 0; left--)
			thin_add(200 + prng_below(&rng, 1500), 10 * prng_below(&rng, 16), set_draw(&rng, 3));
		count += moves_make(seed % 2 ? THRESHOLD : 2 * BALANCE_POINT, false);
	}
	CHECK(count > 200);
}

/* ---- full pools ---- */

static void pools_fill(uint32_t count)
{
	for (uint32_t i = 0; i < count; i++)
		w.pools[i].is_full = true;
	for (uint32_t i = 0; i < w.volume_count; i++)
		w.volumes[i].full_pool_id = w.volumes[i].placed[0];
}

TEST(each_full_pool_is_left_by_another_volume_and_only_once)
{
	bool is_under_way;
	const struct uuid self = facts_double_id(1);
	begin(4);
	for (unsigned i = 0; i < 4; i++)
		volume_add(250, 0x7);
	pools_fill(3);
	look();
	CHECK_EQ(balance_plan_full(&picture, moves, &is_under_way), 3);
	CHECK(!is_under_way);
	const uint32_t volume = volume_of(&moves[0]), from = pool_of(moves[0].from);
	end();

	move_begin(volume, from, 3, DEED_COPY_FULL);
	look();
	picture_free(&picture);
	picture_make(&picture, &options, &facts, &self, NS_PER_S);
	CHECK_EQ(balance_plan_full(&picture, moves, &is_under_way), 2);
	CHECK(is_under_way && pool_of(moves[0].from) != from && pool_of(moves[1].from) != from);
	end();
}

static void look_at(uint64_t now_ns)
{
	const struct uuid self = facts_double_id(1);
	look();
	picture_free(&picture);
	picture_make(&picture, &options, &facts, &self, now_ns);
}

static struct placement_pool *pool_at(uint32_t index)
{
	return picture_pool(&picture, &w.pools[index].id);
}

/* Three full pools, and the first volume is on its way from the first to an empty one. */
static void one_leaves_a_full_pool(enum view_role role)
{
	begin(4);
	for (unsigned i = 0; i < 4; i++)
		volume_add(250, 0x7);
	pools_fill(3);
	move_begin(0, 0, 3, DEED_COPY_FULL);
	w.views[0].roles[3] = role;
}

TEST(a_move_counts_at_both_ends_when_it_is_slow_and_between_its_attempts)
{
	for (unsigned is_slow = 0; is_slow < 2; is_slow++) {
		bool is_under_way;
		one_leaves_a_full_pool(is_slow ? VIEW_JOINING : VIEW_ABSENT);
		look_at(is_slow ? 10 * options.replace_ns : options.replace_ns / 2);
		CHECK_EQ(pool_at(3)->incoming_bytes, 250 * MiB);
		CHECK_EQ(balance_plan_full(&picture, moves, &is_under_way), 2);
		CHECK(is_under_way && pool_of(moves[0].from) != 0 && pool_of(moves[1].from) != 0);
		end();
	}
}

static bool second_may_start(uint64_t now_ns)
{
	look_at(now_ns);
	const bool may = balance_may_start(&picture, &w.volumes[1], pool_at(3));
	end();
	return may;
}

TEST(moves_take_turns_unless_their_pool_has_space_for_overwrites)
{
	one_leaves_a_full_pool(VIEW_JOINING);
	CHECK(!second_may_start(NS_PER_S));
	w.pools[3].size_bytes = w.pools[3].free_bytes = 1200 * MiB;
	CHECK(second_may_start(NS_PER_S));

	one_leaves_a_full_pool(VIEW_MEMBER);
	CHECK(!second_may_start(NS_PER_S)); /* the pool has not reported the first */
	w.pools[3].free_bytes -= 250 * MiB;
	CHECK(second_may_start(NOW_NS));
}

#define FULL_COUNT 3u

/* Says by its own arithmetic whether these moves are allowed, and help every full pool. to[v][p] is 0 if that replica stays. */
static bool moves_help(uint32_t to[][FULL_COUNT], bool *are_allowed)
{
	uint64_t freed[FULL_COUNT] = {0}, taken[POOLS_MAX] = {0};
	bool helps = true;
	*are_allowed = true;
	for (uint32_t v = 0; v < w.volume_count; v++) {
		uint32_t targets = 0;
		for (uint32_t p = 0; p < FULL_COUNT; p++) {
			if (!to[v][p])
				continue;
			*are_allowed &= fact_is_placed(&w.volumes[v], &w.pools[p].id) &&
					!(targets >> to[v][p] & 1) &&
					(!*w.volumes[v].wish.tags || *w.pools[to[v][p]].tags);
			targets |= 1u << to[v][p];
			freed[p] += w.volumes[v].used_bytes;
			taken[to[v][p]] += w.volumes[v].used_bytes;
		}
	}
	for (uint32_t p = FULL_COUNT; p < w.pool_count; p++)
		*are_allowed &= taken[p] <= w.pools[p].size_bytes - w.pools[p].size_bytes / 8;
	for (uint32_t p = 0; p < FULL_COUNT; p++)
		helps &= freed[p] >= w.pools[p].size_bytes / 50;
	return helps && *are_allowed;
}

/* Counts through every choice for every replica. */
static bool some_moves_help(void)
{
	uint32_t to[VOLUMES_MAX][FULL_COUNT] = {{0}};
	for (bool are_allowed; !moves_help(to, &are_allowed);) {
		uint32_t i = 0;
		for (; i < w.volume_count * FULL_COUNT; i++) {
			uint32_t *choice = &to[i / FULL_COUNT][i % FULL_COUNT];
			if (!fact_is_placed(&w.volumes[i / FULL_COUNT], &w.pools[i % FULL_COUNT].id))
				continue;
			*choice = *choice ? (*choice + 1) % w.pool_count : FULL_COUNT;
			if (*choice)
				break;
		}
		if (i == w.volume_count * FULL_COUNT)
			return false;
	}
	return true;
}

TEST(the_plan_helps_all_full_pools_whenever_some_set_of_moves_does)
{
	uint32_t solved = 0, unsolvable = 0;
	for (uint64_t seed = 1; seed <= 600; seed++) {
		struct prng rng;
		uint32_t to[VOLUMES_MAX][FULL_COUNT] = {{0}};
		bool is_under_way, are_allowed;
		prng_seed(&rng, seed);
		begin(FULL_COUNT);
		const uint32_t new_count = seed % 4 ? 1 : 2;
		for (uint32_t i = 0; i < new_count; i++)
			pool_add((70 + prng_below(&rng, 200)) / new_count);
		for (uint32_t i = 0; i < w.pool_count; i++)
			snprintf(w.pools[i].tags, TAGS_SIZE, "%s",
				 i < FULL_COUNT || prng_below(&rng, 2) ? "ssd" : "");
		for (uint64_t left = new_count == 1 ? 3 + prng_below(&rng, 4) : 2 + prng_below(&rng, 3);
		     left > 0; left--) {
			struct fact_volume *v =
				volume_add(8 + prng_below(&rng, prng_below(&rng, 2) ? 20 : 100),
					   w.volume_count ? set_draw(&rng, FULL_COUNT) : 0x7);
			snprintf(v->wish.tags, TAGS_SIZE, "%s", prng_below(&rng, 5) ? "" : "ssd");
		}
		pools_fill(FULL_COUNT);
		look();
		const size_t count = balance_plan_full(&picture, moves, &is_under_way);
		for (const struct balance_move *m = moves; m < moves + count; m++) {
			CHECK(!to[volume_of(m)][pool_of(m->from)]);
			to[volume_of(m)][pool_of(m->from)] = pool_of(m->to);
		}
		end();
		const bool helps = moves_help(to, &are_allowed);
		CHECK(are_allowed);
		CHECK_EQ(helps, some_moves_help());
		solved += helps;
		unsolvable += !helps;
	}
	CHECK(solved > 100 && unsolvable > 100);
}
