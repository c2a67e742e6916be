/* repo_point_test.c: restore points on a store in memory. Every moment that a window offers is restored, and compared with a model. */
#include "backup/objects/objects_memory.h"
#include "backup/repo/repo_double.h"
#include "backup/repo/repo_point_impl.h"
#include "base/prng.h"
#include "base/test.h"
#include "sim/sim.h"
#include "sim/sim_wall.h"

#include <stdio.h>

#define URL	   "s3://bucket/"
#define BLOCK	   4096u
#define BLOCKS_MAX 12288u
#define STATES_MAX 40u
#define FIRST_MS   1800000000000u
#define EVERY_MS   600000u /* so that a history spans several folders */

/* Version 0 of a block is zeroes. */
struct state {
	struct point_position at;
	int64_t clock_step_ms;
	uint32_t blocks, versions[BLOCKS_MAX];
};

static struct objects_memory *memory;
static struct objects *store;
static struct target *target;
static struct uuid volume_id;
static struct objects_why why;
static struct prng rng;
static struct state states[STATES_MAX], restored;
static size_t state_count;
static struct backup_info infos[STATES_MAX];
static struct backup_list backups;
static const char *passphrase;
static uint32_t noise_bytes;

static void reopen(void)
{
	target_close(target);
	objects_close(store);
	MUST(objects_open(objects_memory_factory(memory), rt_current(),
			  &(struct objects_location){.url = URL}, &store, &why));
	const struct target_options options = {
		.passphrase = passphrase, .may_create = true, .is_weak_kdf = true};
	MUST(target_open(store, &options, &target, &why));
}

static void block_fill(uint8_t *data, uint32_t block, uint32_t version)
{
	struct prng content;
	memset(data, 0, BLOCK);
	prng_seed(&content, (uint64_t)block << 32 | version);
	prng_fill(&content, data, noise_bytes);
	memcpy(data, &version, sizeof(version));
	memcpy(data + sizeof(version), (const char[]){'s', 'e', 'c', 'r', 'e', 't'}, 6);
}

/* ---- the volume ---- */

/* The next state has `count` more writes or trims. With none it is the same content. */
static struct state *change(uint32_t count, uint32_t growth_blocks)
{
	CHECK(state_count < STATES_MAX);
	struct state *s = &states[state_count++];
	*s = s[-1];
	s->at.wall_ms += EVERY_MS;
	s->at.place = u64_max(s->at.wall_ms, point_place(&s[-1].at) + 1);
	s->clock_step_ms = 0;
	s->blocks += growth_blocks;
	if (count || growth_blocks)
		s->at.content_id = rt_random_uuid(rt_current());
	while (count-- > 0)
		s->versions[prng_below(&rng, s->blocks)] = prng_one_in(&rng, 8) ? 0 : (uint32_t)state_count;
	return s;
}

static void back_up(const struct state *s)
{
	struct backup_info *info = &infos[backups.count++];
	*info = (struct backup_info){.volume_id = volume_id,
				     .snapshot_id = s->at.content_id,
				     .is_complete = true,
				     .sequence = (uint64_t)(s - states)};
	snprintf(info->options, sizeof(info->options), "point=%llu\n", (unsigned long long)s->at.wall_ms);
}

struct pair {
	const struct state *from, *to;
	uint32_t slack; /* replicas differ in which unchanged blocks they list */
	uint64_t read_bytes;
};

static int pair_changes(void *ctx, uint64_t offset_bytes, struct point_range *ranges, size_t max,
			size_t *count, uint64_t *next_bytes)
{
	const struct pair *p = ctx;
	uint64_t b = offset_bytes / BLOCK;
	for (*count = 0; b < p->to->blocks; b++) {
		const bool is_zero = !p->to->versions[b];
		struct point_range *last = *count ? &ranges[*count - 1] : NULL;
		if (p->from->versions[b] == p->to->versions[b] && !(p->slack && b % p->slack == 0))
			continue;
		if (last && last->offset_bytes + last->len_bytes == b * BLOCK && last->is_zero == is_zero)
			last->len_bytes += BLOCK;
		else if (*count == max)
			break;
		else
			ranges[(*count)++] = (struct point_range){b * BLOCK, BLOCK, is_zero};
	}
	*next_bytes = b * BLOCK;
	return 0;
}

static int pair_read(void *ctx, const struct point_part *part)
{
	struct pair *p = ctx;
	uint8_t *data = part->data;
	for (const struct point_range *r = part->ranges; r < part->ranges + part->count; r++)
		for (uint64_t b = r->offset_bytes / BLOCK;
		     !r->is_zero && b < (r->offset_bytes + r->len_bytes) / BLOCK; b++, data += BLOCK)
			block_fill(data, (uint32_t)b, p->to->versions[b]);
	CHECK(data == part->data + part->data_bytes);
	p->read_bytes += part->data_bytes;
	return 0;
}

static int pair_send(struct pair *p, bool may_be_begun)
{
	const struct point_step step = {p->from->at.content_id,	 p->to->at.content_id,
					p->to->at.wall_ms,	 (uint64_t)p->to->blocks * BLOCK,
					point_place(&p->to->at), p->to->clock_step_ms};
	return repo_point_send(target, &volume_id, &step, may_be_begun,
			       &(struct point_source){pair_changes, pair_read, p}, NULL, &why);
}

static void send(const struct state *s)
{
	MUST(pair_send(&(struct pair){s - 1, s}, false));
}

/* ---- the checker ---- */

static int part_apply(void *ctx, const struct point_part *part, struct objects_why *unused)
{
	uint8_t wanted[BLOCK];
	(void)ctx, (void)unused;
	const uint8_t *data = part->data;
	restored.blocks = (uint32_t)(part->step.size_bytes / BLOCK);
	for (const struct point_range *r = part->ranges; r < part->ranges + part->count; r++) {
		for (uint64_t b = r->offset_bytes / BLOCK; b < (r->offset_bytes + r->len_bytes) / BLOCK;
		     b++) {
			restored.versions[b] = 0;
			if (r->is_zero)
				continue;
			memcpy(&restored.versions[b], data, sizeof(uint32_t));
			block_fill(wanted, (uint32_t)b, restored.versions[b]);
			CHECK(!memcmp(data, wanted, BLOCK));
			data += BLOCK;
		}
	}
	return 0;
}

static const struct state *restored_state(void)
{
	for (const struct state *s = states; s < states + state_count; s++) {
		if (memcmp(&s->at, &restored.at, sizeof(s->at)) != 0)
			continue;
		CHECK(s->blocks == restored.blocks &&
		      !memcmp(s->versions, restored.versions, sizeof(s->versions)));
		return s;
	}
	test_fail(__FILE__, __LINE__, "the volume never had the restored position");
}

static int point_reached(void *ctx, const struct point_position *at, struct objects_why *unused)
{
	(void)ctx, (void)unused;
	CHECK(at == &restored.at && restored_state());
	return 0;
}

static int restore(uint64_t at_ms)
{
	const struct backup_info *base;
	struct point_list chain;
	int err = repo_point_find(target, &backups, at_ms, &base, &chain, &why);
	if (!err) {
		restored = states[base->sequence];
		err = repo_points_replay(target, &volume_id, &chain, &restored.at,
					 &(struct point_sink){part_apply, point_reached}, NULL, &why);
	}
	point_list_free(&chain);
	return err;
}

/* Returns the windows as indexes of states, such as "0-3 5-9". Exactly the moments in them can be restored. */
static const char *windows_check(void)
{
	static char text[200];
	struct point_window *windows;
	size_t count, used = 0;
	MUST(repo_point_windows(target, &backups, &windows, &count, &why));
	*text = '\0';
	for (const struct point_window *w = windows; w < windows + count; w++)
		used += (size_t)snprintf(text + used, sizeof(text) - used, "%s%u-%u", used ? " " : "",
					 (unsigned)((w->first_ms - FIRST_MS) / EVERY_MS),
					 (unsigned)((w->last_ms - FIRST_MS) / EVERY_MS));
	for (size_t i = 0; i < 2 * state_count; i++) {
		const struct state *s = &states[i / 2];
		const uint64_t at_ms = s->at.wall_ms + i % 2 * (EVERY_MS - 1);
		bool is_offered = false;
		for (const struct point_window *w = windows; w < windows + count; w++)
			is_offered |= w->first_ms <= at_ms && at_ms <= w->last_ms;
		CHECK_ERR(restore(at_ms), is_offered ? 0 : OXE_RANGE);
		CHECK(!is_offered || uuid_equal(&restored_state()->at.content_id, &s->at.content_id));
	}
	free(windows);
	return text;
}

/* Of the part that has `skipped` before it, in the point that leads to `s`. */
static const char *part_name(const struct state *s, size_t skipped)
{
	static char name[OBJECTS_KEY_MAX];
	char time[24];
	snprintf(time, sizeof(time), "/%014llu-", (unsigned long long)s->at.wall_ms);
	for (size_t i = 0; i < objects_memory_count(memory); i++)
		if (strstr(objects_memory_name(memory, i), time) && skipped-- == 0)
			return snprintf(name, sizeof(name), "%s", objects_memory_name(memory, i)) > 0 ? name
												      : NULL;
	return NULL;
}

static bool is_done;
static struct sim_node *node;

static void story_main(void *arg)
{
	states[0] = (struct state){{uuid_of(1), FIRST_MS, FIRST_MS}, .blocks = BLOCKS_MAX / 2};
	state_count = 1;
	backups = (struct backup_list){infos};
	back_up(states);
	reopen();
	((void (*)(void))arg)();
	target_close(target);
	objects_close(store);
	target = NULL;
	store = NULL;
	is_done = true;
}

static void story_run(void (*story)(void), uint64_t seed)
{
	struct sim *sim = sim_new(seed);
	memory = objects_memory_new(seed);
	prng_seed(&rng, seed);
	volume_id = uuid_of(1000);
	passphrase = seed % 2 ? "a passphrase" : NULL;
	noise_bytes = 64;
	is_done = false;
	node = sim_node_new(sim, "a");
	sim_node_set_wall(node, (FIRST_MS + 1000 * EVERY_MS) * NS_PER_MS);
	fiber_spawn_big(sim_node_start(node), "story", story_main, story);
	CHECK_EQ(sim_run(sim, &is_done, 100000 * NS_PER_S), SIM_DONE);
	sim_free(sim);
	objects_memory_free(memory);
}

#define STORY(name, seeds)                                                                                   \
	static void name##_story(void);                                                                      \
	TEST(name)                                                                                           \
	{                                                                                                    \
		for (uint64_t seed = 1; seed <= (seeds); seed++)                                             \
			story_run(name##_story, seed);                                                       \
	}                                                                                                    \
	static void name##_story(void)

/* ---- the tests ---- */

STORY(every_moment_is_restored_through_idle_times_growth_and_later_backups, 2)
{
	send(change(100, 0));
	send(change(0, 0));
	back_up(&states[2]);
	send(change(0, 100));
	send(change(30000, 5000));
	CHECK(part_name(&states[4], 3));
	back_up(&states[4]);
	send(change(50, 0));
	send(change(0, 0));
	CHECK_STR(windows_check(), "0-6");
	MUST(restore(POINT_LATEST));
	CHECK(restored_state() == &states[6]);
	CHECK_ERR(restore(FIRST_MS - 1), OXE_RANGE);
	infos[2].damaged_bytes = 1; /* the backup before it will do */
	CHECK_STR(windows_check(), "0-6");
}

STORY(a_point_costs_what_changed_and_two_requests, 2)
{
	noise_bytes = BLOCK;
	struct pair p = {states, change(1500, 0)};
	const struct objects_stats before = *objects_stats(store);
	uint64_t requests = objects_memory_requests(memory);
	MUST(pair_send(&p, false));
	CHECK_EQ(objects_memory_requests(memory) - requests, 2);
	CHECK(objects_stats(store)->sent_bytes - before.sent_bytes < p.read_bytes + p.read_bytes / 100);
	requests = objects_memory_requests(memory);
	MUST(restore(POINT_LATEST));
	CHECK_EQ(objects_memory_requests(memory) - requests, 2 + 1); /* and a look for heartbeats */
}

/* False if they are not known. Otherwise they must be exactly the chunks that have changed on the way from `base`. */
static bool changes_check(const struct state *base, const struct state *s)
{
	const uint64_t size_bytes = (uint64_t)s->blocks * BLOCK;
	struct point_changes *changes = point_changes_find(target, &backups, &s->at.content_id, size_bytes);
	if (!changes)
		return false;
	CHECK(uuid_equal(&changes->backup_content_id, &base->at.content_id));
	for (uint64_t at = 0, end; at < size_bytes;) {
		end = size_bytes;
		const bool is_marked = point_changes_at(changes, at, &end);
		for (; at < end; at = u64_min(at + REPO_CHUNK_BYTES, size_bytes)) {
			bool has_changed = false;
			for (const struct state *step = base; step < s; step++)
				has_changed |=
					memcmp(&step[0].versions[at / BLOCK], &step[1].versions[at / BLOCK],
					       REPO_CHUNK_BYTES / BLOCK * sizeof(*step->versions)) != 0;
			CHECK_EQ(is_marked, has_changed);
		}
	}
	free(changes);
	return true;
}

STORY(the_headers_tell_where_a_point_differs_from_its_backup_or_nothing, 2)
{
	noise_bytes = BLOCK;
	send(change(3, 0));
	send(change(0, 0));
	send(change(200, 1001));
	send(change(4000, 0));
	CHECK(part_name(&states[4], 1));
	send(change(5, 0));
	back_up(&states[5]);
	send(change(5, 0));
	send(change(5, 0));
	const uint64_t before_bytes = objects_stats(store)->received_bytes;
	CHECK(changes_check(states, &states[4]));
	CHECK(objects_stats(store)->received_bytes - before_bytes < 5 * POINT_OVERHEAD_BYTES);
	for (size_t i = 0; i < state_count; i++)
		CHECK(changes_check(&states[i < 5 ? 0 : 5], &states[i]));
	CHECK(!changes_check(&states[5], change(5, 0))); /* never sent */

	CHECK(objects_memory_damage(memory, part_name(&states[4], 1), OBJECTS_REMOVE));
	CHECK(!changes_check(states, &states[4]) && changes_check(states, &states[3]));
	char name[OBJECTS_KEY_MAX];
	snprintf(name, sizeof(name), "%s", part_name(&states[6], 0));
	MUST(objects_put(store, strstr(name, "volumes/"), "OXBPOINT", 8, &why));
	CHECK(!changes_check(&states[5], &states[7]));
}

STORY(an_encrypted_point_shows_no_content, 1)
{
	size_t len_bytes;
	noise_bytes = BLOCK;
	change(0, 1)->versions[0] = 1;
	send(&states[1]);
	const uint8_t *object = objects_memory_peek(memory, part_name(&states[1], 0), &len_bytes);
	CHECK(len_bytes > BLOCK && !memmem(object, len_bytes, "secret", 6));
}

STORY(a_missing_part_ends_the_window_and_the_next_backup_begins_one, 1)
{
	for (unsigned i = 1; i <= 6; i++)
		send(change(i == 3 ? 10000 : i == 2 ? 0 : 10, 0));
	back_up(&states[5]);
	CHECK(objects_memory_damage(memory, part_name(&states[2], 0), OBJECTS_REMOVE));
	CHECK_STR(windows_check(), "0-6"); /* that one was empty */
	CHECK(objects_memory_damage(memory, part_name(&states[3], 1), OBJECTS_REMOVE));
	CHECK_STR(windows_check(), "0-1 5-6");
}

STORY(damage_gives_no_wrong_bytes_and_a_verification_ends_the_window_there, 20)
{
	uint64_t damaged_count;
	for (unsigned i = 0; i < 4; i++)
		send(change(20, 0));
	MUST(repo_points_verify(target, &volume_id, 0, NULL, &damaged_count, NULL, &why));
	CHECK_EQ(damaged_count, 0);
	CHECK(objects_memory_damage(memory, part_name(&states[3], 0),
				    prng_one_in(&rng, 2) ? OBJECTS_FLIP_BIT : OBJECTS_TRUNCATE));
	CHECK_ERR(restore(POINT_LATEST), OXE_CORRUPT);
	CHECK(restored_state() == &states[2]);
	MUST(repo_points_verify(target, &volume_id, 0, NULL, &damaged_count, NULL, &why));
	CHECK_EQ(damaged_count, 1);
	CHECK_STR(windows_check(), "0-2");
}

STORY(a_part_under_another_name_or_on_other_content_is_refused, 2)
{
	static uint8_t copy[MiB];
	size_t len_bytes;
	struct point_list chain;
	send(change(10, 0));
	send(change(10, 0));
	MUST(repo_points_follow(target, &volume_id, &states[0].at, POINT_LATEST, &chain, &why));
	restored.at = (struct point_position){uuid_of(2), FIRST_MS};
	CHECK_ERR(repo_points_replay(target, &volume_id, &chain, &restored.at,
				     &(struct point_sink){part_apply, point_reached}, NULL, &why),
		  OXE_DIFFERS);
	point_list_free(&chain);
	const uint8_t *first = objects_memory_peek(memory, part_name(&states[1], 0), &len_bytes);
	objects_memory_set(memory, part_name(&states[2], 0), memcpy(copy, first, len_bytes), len_bytes);
	CHECK_ERR(restore(POINT_LATEST), OXE_CORRUPT);
}

STORY(a_replay_can_mark_the_damage_that_it_meets, 1)
{
	struct point_list chain;
	for (unsigned i = 0; i < 3; i++)
		send(change(20, 0));
	CHECK(objects_memory_damage(memory, part_name(&states[2], 0), OBJECTS_FLIP_BIT));
	CHECK_ERR(restore(POINT_LATEST), OXE_CORRUPT);
	MUST(repo_points_follow(target, &volume_id, &states[0].at, POINT_LATEST, &chain, &why));
	CHECK_EQ(chain.count, 3);
	restored = states[0];
	CHECK_ERR(repo_points_replay(target, &volume_id, &chain, &restored.at,
				     &(struct point_sink){part_apply, .marks_damage = true}, NULL, &why),
		  OXE_CORRUPT);
	point_list_free(&chain);
	CHECK_STR(windows_check(), "0-1");
}

STORY(the_outcome_of_a_chain_is_that_of_its_last_change, 1)
{
	struct point_list chain;
	struct point_step step = {0};
	send(change(0, 0));
	send(change(5000, 100));
	send(change(0, 0));
	MUST(repo_points_follow(target, &volume_id, &states[0].at, POINT_LATEST, &chain, &why));
	MUST(repo_points_outcome(target, &volume_id, &chain, 1, &step, &why));
	CHECK_EQ(step.size_bytes, 0);
	MUST(repo_points_outcome(target, &volume_id, &chain, 3, &step, &why));
	CHECK(step.size_bytes == (uint64_t)states[2].blocks * BLOCK &&
	      uuid_equal(&step.to_id, &states[2].at.content_id));
	point_list_free(&chain);
}

STORY(a_point_that_shrinks_the_volume_is_refused, 1)
{
	send(change(10, 0));
	change(0, 1)->blocks -= 2;
	send(&states[2]);
	CHECK_ERR(restore(POINT_LATEST), OXE_DIFFERS);
}

/* Stored names, as commit dc34b792 writes them. Never edit these. */
TEST(a_stored_note_keeps_its_skew_and_its_point_still_needs_it)
{
	struct point_name name;
	struct point_note note;
	const char *rest = point_name_parse("00499875/01799550000000-00000000000000a1-00000000000000b2-"
					    "0000000000000000-ffffffffffffffff-1234abcd6e6f7465",
					    &name);
	CHECK(rest && !*rest && point_name_needs_note(&name));
	CHECK(point_note_parse(".clock-01799549400000-600000+600250", &note));
	CHECK(note.wall_ms == 1799549400000 && note.clock_step_ms == -600000 && note.skew_ms == 600250);
	CHECK(point_note_parse(".clock-01799549400000+0", &note) && !note.skew_ms);
}

TEST(a_header_with_a_part_of_a_block_is_damaged)
{
	const uint64_t cases[][3] = {
		{MiB, BLOCK, BLOCK}, {MiB + 512, BLOCK, BLOCK}, {MiB, 512, BLOCK}, {MiB, BLOCK, 512}};
	for (size_t i = 0; i < ARRAY_COUNT(cases); i++) {
		struct point_range range = {cases[i][1], cases[i][2]};
		struct point_part part = {.step.size_bytes = cases[i][0],
					  .end_bytes = POINT_VOLUME_END,
					  .ranges = &range,
					  .count = 1};
		struct text header = {0};
		point_header_encode(&part, &header);
		CHECK_ERR(point_header_decode((const uint8_t *)header.data, header.len_bytes, &part),
			  i ? OXE_CORRUPT : 0);
		point_part_free(&part);
		text_free(&header);
	}
}

STORY(of_two_lines_from_one_content_the_later_is_followed, 1)
{
	send(change(10, 0));
	send(change(10, 0));
	send(change(10, 0));
	struct state *again = change(0, 1); /* as after the restore of a machine */
	memcpy(again->versions, states[1].versions, sizeof(again->versions));
	again->versions[7] = 99;
	MUST(pair_send(&(struct pair){&states[1], again}, false));
	send(change(10, 0));
	MUST(restore(POINT_LATEST));
	CHECK(restored_state() == &states[5]);
	MUST(restore(states[3].at.wall_ms));
	CHECK(restored_state() == &states[1]);
}

static uint64_t cut_ms(void)
{
	uint64_t good_ms;
	MUST(repo_points_cut(target, &backups, &good_ms, &why));
	return good_ms;
}

STORY(a_lost_point_cuts_the_chain_and_an_upload_or_a_line_that_was_given_up_does_not, 1)
{
	send(change(10, 0));
	send(change(10000, 0));
	CHECK(objects_memory_damage(memory, part_name(&states[2], 1), OBJECTS_REMOVE));
	CHECK_EQ(cut_ms(), 0);
	send(change(10, 0));
	CHECK_EQ(cut_ms(), states[1].at.wall_ms);
	back_up(change(10, 0)); /* of another site, while the first goes on */
	CHECK_EQ(cut_ms(), 0);
	MUST(pair_send(&(struct pair){&states[3], change(10, 0)}, false));
	send(change(10, 0));
	CHECK_EQ(cut_ms(), 0);
}

/* The next point, after the clock was changed by so many intervals. A step that is not measured is between two nodes. */
static const struct state *step_send(int intervals, bool is_measured)
{
	struct state *s = change(10, 0);
	const int64_t step_ms = intervals * (int64_t)EVERY_MS + (intervals > 0 ? 1 : -1);
	s->at.wall_ms += (uint64_t)step_ms;
	s->at.place = u64_max(s->at.wall_ms, s[-1].at.place + 1);
	s->clock_step_ms = is_measured ? step_ms : 0;
	send(s);
	return s;
}

/* Of what a time gives; -1: it is refused. */
static long state_at(uint64_t at_ms)
{
	const int err = restore(at_ms);
	CHECK(!err || err == OXE_RANGE);
	return err ? -1 : restored_state() - states;
}

STORY(only_the_times_of_a_wrong_clock_are_in_doubt_and_each_point_keeps_its_own, 4)
{
	const int intervals = passphrase ? 100 : -100;
	send(change(10, 0));
	step_send(intervals, true);
	send(change(10, 0));
	back_up(&states[3]);
	step_send(-intervals, true);
	send(change(0, 0));
	send(change(10, 0));
	back_up(&states[6]);
	send(change(10, 0));
	for (long i = 0; i <= 7; i++) {
		CHECK(state_at(states[i].at.wall_ms) == i);
		CHECK(state_at(states[i].at.wall_ms + 10000) == (i == 2 || i == 3 || i == 7 ? -1 : i));
	}
	CHECK(state_at(FIRST_MS + 2 * EVERY_MS + 10000) == -1 && state_at(POINT_LATEST) == 7 && !cut_ms());
}

STORY(a_time_that_two_clocks_have_shown_is_the_present_ones, 1)
{
	for (unsigned i = 0; i < 4; i++)
		send(change(10, 0));
	step_send(-3, false);
	send(change(10, 0));
	CHECK(state_at(states[5].at.wall_ms + 10000) == 5);
	CHECK(state_at(states[1].at.wall_ms + 10000) == -1 && state_at(states[3].at.wall_ms + 10000) == -1);
	CHECK(state_at(states[2].at.wall_ms) == 2);
}

STORY(a_clock_that_is_ahead_of_the_readers_is_in_doubt, 1)
{
	send(change(10, 0));
	send(change(10, 0));
	sim_node_set_wall(node, (states[2].at.wall_ms - 60000) * NS_PER_MS);
	CHECK(state_at(FIRST_MS + 10000) == 0); /* by either clock */
	CHECK(state_at(states[1].at.wall_ms - 10000) == -1 && state_at(states[1].at.wall_ms) == 1);
	sim_node_set_wall(node, (states[2].at.wall_ms + 60000) * NS_PER_MS);
	step_send(100, true);
	CHECK(state_at(states[1].at.wall_ms - 10000) == 0 && state_at(POINT_LATEST) == 3);
}

STORY(points_that_have_only_their_places_give_no_time_but_the_latest_data, 1)
{
	send(change(10, 0));
	step_send(100, false);
	for (unsigned i = 0; i < 3; i++) {
		struct state *s = change(10, 0);
		s->at.wall_ms = s->at.place = s[-1].at.place + 1;
		send(s);
	}
	CHECK(state_at(FIRST_MS + 10000) == 0 && state_at(FIRST_MS + 5 * EVERY_MS) == -1);
	CHECK(state_at(POINT_LATEST) == 5);
}

STORY(a_chain_stays_when_a_later_one_has_earlier_times, 1)
{
	for (unsigned i = 0; i < 3; i++)
		send(change(10, 0));
	struct state *s = change(10, 0);
	s->at.wall_ms = s->at.place = FIRST_MS - 5 * EVERY_MS;
	back_up(s);
	send(change(10, 0));
	CHECK(state_at(POINT_LATEST) == 5 && state_at(s->at.wall_ms + 10000) == 4);
	CHECK(state_at(states[3].at.wall_ms) == 3 && state_at(states[2].at.wall_ms + 10000) == -1);
}

STORY(a_successor_sends_only_the_parts_that_are_missing, 1)
{
	struct pair first = {states, change(60000, BLOCKS_MAX / 2)}, second = first;
	MUST(pair_send(&first, false));
	CHECK(objects_memory_damage(memory, part_name(&states[1], 2), OBJECTS_REMOVE));
	CHECK_STR(windows_check(), "0-0");
	second.slack = 3;
	MUST(pair_send(&second, true));
	CHECK(first.read_bytes > 4 * POINT_DATA_BYTES_MAX && second.read_bytes <= 2 * POINT_DATA_BYTES_MAX);
	CHECK_STR(windows_check(), "0-1");
}

STORY(deleting_old_points_leaves_the_window_of_the_next_backup, 1)
{
	for (unsigned i = 0; i < 8; i++)
		send(change(10, 0));
	back_up(&states[5]);
	objects_memory_faults(memory)->page_max = 2;
	MUST(repo_points_delete(target, &volume_id, NULL, states[5].at.wall_ms, &why));
	CHECK(!part_name(&states[1], 0) && !part_name(&states[5], 0));
	CHECK_STR(windows_check(), "0-0 5-8");
}

STORY(senders_that_crash_and_requests_that_are_late_leave_every_moment_right, 12)
{
	struct objects_faults *faults = objects_memory_faults(memory);
	for (unsigned i = 0; i < 12; i++) {
		const uint32_t count = (uint32_t[]){0, 5, 5, 300, 300, 6000}[prng_below(&rng, 6)];
		const struct state *s = change(count, prng_one_in(&rng, 6) ? 10 : 0);
		bool is_again = false;
		for (int err = OXE_IO; err; is_again = true) {
			*faults = (struct objects_faults){.refuse_one_in = 10,
							  .lose_reply_one_in = 10,
							  .late_one_in = 6,
							  .partial_listing_one_in = 4,
							  .crash_at = objects_memory_requests(memory) + 1 +
								      prng_below(&rng, 12)};
			err = pair_send(&(struct pair){s - 1, s, (uint32_t)prng_below(&rng, 3) * 50},
					is_again);
			*faults = (struct objects_faults){0};
			reopen();
		}
		if (prng_one_in(&rng, 4))
			back_up(s);
	}
	objects_memory_deliver_late(memory);
	CHECK_STR(windows_check(), "0-12");
}
