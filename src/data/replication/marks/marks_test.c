/* marks_test.c: when marks, the floor and the set are stored, and what that costs. rollback/ tests what they reveal. */
#include "doubles/mirror_world.h"

/* Of the last view that the copy was told. */
static uint32_t members_by_keepsake(struct world *w, uint32_t index)
{
	static struct keepsake keepsake;
	uint8_t bytes[KEEPSAKE_BYTES_MAX];
	uint32_t len_bytes;
	struct uuid id = an_id(VOLUME_ID);
	CHECK_OK(pool_note_get(w->places[index].pool, &id, KEEPSAKE_NOTE, bytes, &len_bytes));
	CHECK_OK(keepsake_decode(bytes, len_bytes, &keepsake));
	return view_count(&keepsake.view, VIEW_MEMBER);
}

/* Or, with all records lost, the one that was put out would be taken for one that has everything. */
MIRROR_TEST(2, when_a_write_is_answered_each_copy_that_has_it_keeps_a_view_without_those_that_have_not)
{
	mirror_keep(w->m, KEEPSAKE_NOTE, "record", 6);
	writes(w, 0, BLOCK, 1);
	fiber_sleep(NS_PER_S);
	CHECK_EQ(members_by_keepsake(w, 0), 2);
	w->places[1].away = true;
	writes(w, 0, BLOCK, 2);
	CHECK_EQ(members_by_keepsake(w, 0), 1);
	CHECK_EQ(members_by_keepsake(w, 1), 2);
}

MIRROR_TEST(2, a_copy_whose_older_program_kept_no_view_is_told_it_when_a_newer_one_serves)
{
	w->places[1].answer[KEEP] = OXE_UNSUPPORTED;
	mirror_keep(w->m, KEEPSAKE_NOTE, "record", 6);
	fiber_sleep(NS_PER_S);
	w->places[1].answer[KEEP] = 0;
	w->places[1].away = true;
	replica_tell_lost(w->places[1].replica);
	fiber_sleep(NS_PER_MS);
	w->places[1].away = false;
	fiber_sleep(NS_PER_S);
	CHECK_EQ(members_by_keepsake(w, 1), 2);
}

MIRROR_TEST(2, a_cached_write_is_followed_by_a_mark_and_waits_for_none)
{
	struct mirror_status before, after;
	marks_begin(w);
	caching_begins(w);
	is_written(w, 1);
	mirror_status(w->m, &before);
	uint64_t keeps = w->places[0].calls[KEEP];
	for (int i = 0; i < 100; i++)
		writes(w, 0, BLOCK, 2);
	CHECK_EQ(w->places[0].calls[KEEP], keeps);
	fiber_sleep(NS_PER_S);
	mirror_status(w->m, &after);
	CHECK(after.is_marked && after.progress > before.progress);
	CHECK_EQ(w->places[0].calls[KEEP], keeps + 2);
}

/* One of many volumes in the world's pools, with a client that never flushes. */
struct neighbour {
	struct view_store store;
	struct view view;
	uint64_t revision;
	struct mirror *m;
	bool is_stopping;
	struct rt_group client;
};

static int neighbour_view_get(struct view_store *s, const struct uuid *, struct view *out, uint64_t *revision)
{
	const struct neighbour *n = container_of(s, struct neighbour, store);
	*out = n->view;
	*revision = n->revision;
	return 0;
}

static int neighbour_view_swap(struct view_store *s, const struct view *v, uint64_t revision,
			       uint64_t *new_revision)
{
	struct neighbour *n = container_of(s, struct neighbour, store);
	CHECK_EQ(revision, n->revision);
	n->view = *v;
	*new_revision = ++n->revision;
	return 0;
}

static struct replica *neighbour_replica_new(void *, const struct uuid *pool_id, const struct uuid *volume_id)
{
	const struct place *p = the_world->places;
	while (!uuid_equal(&p->pool_id, pool_id))
		p++;
	return replica_local_new(p->door, volume_id);
}

static void neighbour_writes(void *arg)
{
	static const _Alignas(RT_IO_ALIGN) uint8_t data[BLOCK] = {1};
	struct neighbour *n = arg;
	for (; !n->is_stopping; fiber_sleep(100 * NS_PER_MS))
		CHECK_OK(mirror_write(n->m, data, 0, sizeof(data), 0));
	group_done(&n->client);
}

static struct neighbour *neighbour_new(struct world *w, unsigned number)
{
	struct volume_spec spec = {.id = an_id(1000 + number), .size_bytes = MiB, .lba_bytes = 512};
	struct neighbour *n = mem_zalloc(sizeof(*n));
	snprintf(spec.name, sizeof(spec.name), "n%u", number);
	n->store = (struct view_store){.get = neighbour_view_get, .swap = neighbour_view_swap};
	n->view = (struct view){.volume_id = spec.id, .epoch = 1, .replica_count = w->copies};
	n->revision = 1;
	for (uint32_t i = 0; i < w->copies; i++) {
		CHECK_OK(volume_create(w->places[i].pool, &spec));
		n->view.replicas[i] =
			(struct view_replica){.pool_id = w->places[i].pool_id, .role = VIEW_MEMBER};
	}
	const struct mirror_options options = {
		.volume_id = spec.id, .views = &n->store, .replica_new = neighbour_replica_new};
	CHECK_OK(mirror_new(rt_current(), &options, &n->m));
	mirror_keep(n->m, KEEPSAKE_NOTE, "record", 6);
	group_init(&n->client);
	group_add(&n->client, 1);
	fiber_spawn_big(rt_current(), "client", neighbour_writes, n);
	return n;
}

static uint64_t steady_flushes(struct world *w)
{
	fiber_sleep(2 * NS_PER_S); /* the first writes are durable ones */
	const uint64_t before = device_flushes(w, 1);
	fiber_sleep(2 * NS_PER_S);
	return device_flushes(w, 1) - before;
}

MIRROR_TEST(2, the_marks_of_many_volumes_share_their_flushes)
{
	struct neighbour *all[16] = {neighbour_new(w, 0)};
	const uint64_t of_one = steady_flushes(w);
	for (unsigned i = 1; i < ARRAY_COUNT(all); i++) {
		fiber_sleep(37 * NS_PER_MS);
		all[i] = neighbour_new(w, i);
	}
	const uint64_t of_all = steady_flushes(w);
	CHECK(of_one >= 8 && of_all <= 6 * of_one);
	for (unsigned i = 0; i < ARRAY_COUNT(all); i++) {
		all[i]->is_stopping = true;
		group_wait(&all[i]->client);
		mirror_close(all[i]->m);
		free(all[i]);
	}
}

/* A durable write, or a write and a flush. */
static void commits(struct world *w, int value, bool is_one_request)
{
	static _Alignas(RT_IO_ALIGN) uint8_t data[BLOCK];
	memset(data, value, sizeof(data));
	CHECK_OK(mirror_write(w->m, data, 0, sizeof(data), is_one_request ? VOL_FUA : 0));
	if (!is_one_request)
		CHECK_OK(mirror_flush(w->m));
}

MIRROR_TEST(3, an_occasional_commit_has_its_mark_before_its_reply_and_costs_one_flush)
{
	struct mirror_status before, after;
	marks_begin(w);
	w->m->options.intent_idle_ns = 5 * NS_PER_S; /* as in the daemon */
	commits(w, 1, true);
	for (int is_one_request = 0; is_one_request < 2; is_one_request++) {
		fiber_sleep(1200 * NS_PER_MS);
		const uint64_t flushes = device_flushes(w, 2);
		for (int value = 2; value < 52; value++) {
			mirror_status(w->m, &before);
			commits(w, value, is_one_request);
			mirror_status(w->m, &after);
			CHECK(after.is_marked && after.progress > before.progress);
			fiber_sleep(1200 * NS_PER_MS);
		}
		const uint64_t each = 2; /* with the flush mark's, in the background */
		CHECK(device_flushes(w, 2) - flushes >= 50 * each &&
		      device_flushes(w, 2) - flushes <= 55 * each);
	}
}

MIRROR_TEST(2, a_commit_that_carries_a_mark_survives_a_power_cut_also_if_the_mark_is_refused)
{
	marks_begin(w);
	for (int round = 0; round < 4; round++) {
		commits(w, 100, true);
		fiber_sleep(3 * NS_PER_S);
		w->places[1].answer[KEEP] = round / 2 ? OXE_NOSPC : 0;
		commits(w, round, round % 2);
		w->places[1].answer[KEEP] = 0;
		const uint64_t epoch = w->view.epoch;
		power_goes(w, 0, 0);
		CHECK(copy_reads_as(w, 0, 0, round) && copy_reads_as(w, 1, 0, round));
		serves(w);
		fiber_sleep(5 * NS_PER_S);
		CHECK_EQ(w->view.epoch, epoch + 1); /* neither is taken for stale */
	}
}

MIRROR_TEST(2, the_floor_of_the_last_commit_is_flushed_if_the_metastore_does_not_get_it)
{
	marks_begin(w);
	w->m->options.intent_idle_ns = 60 * NS_PER_S; /* clearing intents would flush too */
	w->swaps_are_in_doubt = true;
	for (int value = 1; value < 4; value++) {
		fiber_sleep(1200 * NS_PER_MS);
		commits(w, value, true);
	}
	const uint64_t flushes = device_flushes(w, 1);
	fiber_sleep(3 * NS_PER_S);
	CHECK(w->view.progress.floor < w->m->marks->floor);
	CHECK_EQ(device_flushes(w, 1), flushes + 2); /* with the flush mark's */
	w->swaps_are_in_doubt = false;
}

MIRROR_TEST(3, a_client_that_flushes_each_write_costs_one_call_of_each_replica_and_others_stay_cached)
{
	second_is_local(w);
	for (int i = 0; i < 40; i++)
		commits(w, i, false);
	const uint64_t flushes = w->places[0].calls[FLUSH], cached = w->places[0].cached_changes;
	for (int i = 0; i < 100; i++) {
		commits(w, i, false);
		if (i % 4 == 0) /* a page of the database */
			writes(w, MiB, BLOCK, i);
	}
	CHECK(w->places[0].calls[FLUSH] == flushes && w->places[0].cached_changes == cached);
	for (uint64_t i = 0; i < 100; i++)
		writes(w, i * BLOCK, BLOCK, 1);
	CHECK(w->places[0].cached_changes - cached >= 100 - 16);
	CHECK_OK(mirror_flush(w->m));
	CHECK_EQ(w->places[0].calls[FLUSH], flushes + 1);
}

MIRROR_TEST(2, marks_and_their_records_are_bounded_and_end_when_the_volume_is_idle)
{
	marks_begin(w);
	uint64_t keeps = w->places[0].calls[KEEP], revision = w->revision;
	for (int i = 0; i < 12000; i++) { /* two minutes */
		is_written(w, i);
		fiber_sleep(10 * NS_PER_MS);
	}
	CHECK(w->places[0].calls[KEEP] - keeps < 1000);
	CHECK(w->revision > revision && w->revision - revision <= 11);
	fiber_sleep(20 * NS_PER_S);
	keeps = w->places[0].calls[KEEP], revision = w->revision;
	CHECK_OK(mirror_flush(w->m));
	fiber_sleep(600 * NS_PER_S);
	CHECK(w->places[0].calls[KEEP] == keeps && w->revision == revision);
}

MIRROR_TEST(2, a_new_engine_on_a_volume_at_rest_costs_one_swap_and_one_keepsake)
{
	marks_begin(w);
	is_written(w, 1);
	fiber_sleep(10 * NS_PER_S);
	uint64_t keeps = w->places[0].calls[KEEP], revision = w->revision;
	mirror_again(w);
	fiber_sleep(120 * NS_PER_S);
	CHECK_EQ(w->places[0].calls[KEEP], keeps + 1);
	CHECK_EQ(w->revision, revision + 1);
}

/* ---- the invariants of marks.h, directly ---- */

MIRROR_TEST(2, nothing_is_stored_until_the_owner_has_given_a_record)
{
	is_written(w, 1);
	marks_change_wait(w->m);
	CHECK(w->m->marks->last == 0 && w->places[0].calls[KEEP] == 0);
	mirror_keep(w->m, KEEPSAKE_NOTE, "record", 6);
	marks_change_wait(w->m);
	CHECK(w->m->marks->floor > 0 && marks_record_is_stored(w->m));
}

static uint64_t mark_of(const struct world *w, uint32_t index)
{
	return replica_in_pool(w->m, &w->places[index].pool_id)->marks->mark;
}

MIRROR_TEST(2, the_floor_does_not_pass_a_replica_that_refuses_its_mark)
{
	marks_begin(w);
	marks_change_wait(w->m);
	const uint64_t floor = w->m->marks->floor;
	w->places[1].answer[KEEP] = OXE_NOSPC;
	marks_change_wait(w->m);
	CHECK(mark_of(w, 0) > floor && mark_of(w, 1) == floor);
	CHECK_EQ(w->m->marks->floor, floor);
	w->places[1].answer[KEEP] = 0;
	marks_change_wait(w->m);
	CHECK(w->m->marks->floor > floor);
}

MIRROR_TEST(2, a_mark_has_its_epoch_in_its_high_half)
{
	for (unsigned i = 0; i < 2; i++) {
		marks_begin(w);
		marks_change_wait(w->m);
		CHECK_EQ(mark_of(w, 0) >> 32, w->view.epoch);
	}
}

MIRROR_TEST(3, the_mark_at_which_a_replica_left_is_known_to_the_next_engine)
{
	uint64_t left_at;
	marks_begin(w);
	marks_change_wait(w->m);
	const uint64_t mark = mark_of(w, 2);
	goes_away(w, 2);
	mirror_again(w);
	CHECK(marks_departure_mark(replica_first(w->m, 4), &left_at));
	CHECK_EQ(left_at, mark);
}
