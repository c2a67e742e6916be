/* nodes_story_test.c: whole nodes on simulated machines: each story is told once, by name, on the first of them. */
#include "base/test.h"
#include "control/api/api.h"
#include "control/api/metrics/metrics.h"
#include "doubles/facts_double.h"
#include "control/context/node_impl.h"
#include "control/node/node.h"
#include "doubles/nodes_double.h"

#define VOLUME_BYTES (4 * MiB)

static struct node *n; /* the first */
static struct node_why why;
static struct node_volume volume;

static const struct volume_spec spec = {.id = {{1, 1, 0, 0, 0, 0, 0x40, 0, 0x80}},
					.name = "v",
					.size_bytes = VOLUME_BYTES,
					.lba_bytes = 4096};

static void story_run(uint32_t machines, void (*story)(void *arg))
{
	struct sim_node *director = world_begin(1, machines);
	n = w.machines[0].node;
	fiber_spawn_big(w.machines[0].rt, "story", story, NULL);
	world_end(director);
}

static void waits_for(bool (*is_so)(void))
{
	uint64_t until_ns = sim_now_ns(w.sim) + 300 * NS_PER_S;
	while (!is_so() && sim_now_ns(w.sim) < until_ns)
		fiber_sleep(10 * NS_PER_MS);
	CHECK(is_so());
}

/* Nodes and pools come on record one after the other. */
static bool is_created(void)
{
	bool created;
	return node_volume_create_mirrored(n, "a,b", NULL, &spec, &created, &volume, &why) == 0;
}

static void is_written(void)
{
	struct engine *e;
	uint8_t *data = mem_alloc_aligned(RT_IO_ALIGN, VOLUME_BYTES);
	memset(data, 1, VOLUME_BYTES);
	CHECK_OK(engine_open_volume(w.machines[0].engines, &spec.id, &e));
	CHECK_OK(engine_write(e, data, 0, VOLUME_BYTES, 0));
	engine_close(e);
	free(data);
}

/* ---- copies that are filled are jobs --------------------------------------------------------------------------------------------- */

static struct node_job job;

static bool job_take(void *ctx, const struct node_job *j)
{
	(void)ctx;
	job = *j;
	return false;
}

static bool a_job_gets_on(void)
{
	job = (struct node_job){.kind = ""};
	node_job_walk(n, job_take, NULL);
	return job.done_bytes > 0;
}

static bool no_job_is_left(void)
{
	struct node_job gone;
	return node_job_get(n, &job.id, &gone, &why) == OXE_NOENT;
}

/* What was given up there before may still be on its way out. */
static bool third_is_added(void)
{
	return node_copy_add(n, "v", "c", &volume, &why) == 0;
}

static void fill_main(void *arg)
{
	(void)arg;
	waits_for(is_created);
	is_written();
	CHECK_OK(node_job_rate_set(n, 1, &why)); /* after the first window the next would come in days */
	waits_for(third_is_added);
	waits_for(a_job_gets_on);
	struct node_job first = job;
	CHECK_STR(node_job_end(n, &first), "running");
	CHECK_OK(node_copy_forget(n, "v", "c", &volume, &why));
	waits_for(no_job_is_left);
	CHECK_STR(node_job_end(n, &first), "cancelled");
	waits_for(third_is_added);
	waits_for(a_job_gets_on);
	CHECK(uuid_equal(&job.id, &first.id) && job.done_bytes < job.total_bytes);
	CHECK_OK(node_job_rate_set(n, 0, &why));
	waits_for(no_job_is_left);
	CHECK_STR(node_job_end(n, &first), "done");
	w.is_done = true;
}

TEST(the_filling_of_a_copy_is_a_job_that_is_done_when_it_is_a_member_and_cancelled_when_it_is_given_up)
{
	story_run(3, fill_main);
}

/* ---- a user removes a replica ---------------------------------------------------------------------------------------- */

static bool is_created_with_two(void)
{
	bool created;
	const struct volume_wish wish = {.replicas = 2};
	return node_volume_create_mirrored(n, "a,b", &wish, &spec, &created, &volume, &why) == 0;
}

static bool second_is_being_replaced(void)
{
	return manager_copy_move(w.machines[0].manager, "v", "b", "c/c", &volume, &why) == 0;
}

static void cancel_main(void *arg)
{
	(void)arg;
	waits_for(is_created_with_two);
	is_written();
	CHECK_OK(node_job_rate_set(n, 1, &why));
	waits_for(second_is_being_replaced);
	waits_for(a_job_gets_on);
	CHECK_EQ(job.total_bytes, VOLUME_BYTES);
	CHECK_OK(node_copy_forget(n, "v", "c", &volume, &why));
	CHECK_EQ(facts_volume(node_facts(n), &spec.id)->placed_count, 2);
	fiber_sleep(2 * REPLACE_NS);
	CHECK_OK(node_volume_get(n, "v", &volume, &why));
	CHECK_EQ(volume.mirror.copies[1].compared_bytes + volume.mirror.copies[1].filled_bytes,
		 0); /* it never left */
	CHECK_EQ(volume.mirror.copy_count, 2);
	CHECK_STR(volume.mirror.copies[1].pool_name, "b");
	CHECK_STR(volume.mirror.copies[1].role, "member");
	w.is_done = true;
}

TEST(removing_an_unfinished_replacement_keeps_the_replica_that_it_was_to_replace)
{
	story_run(3, cancel_main);
}

/* ---- a clone whose snapshot has gone --------------------------------------------------------------------------------- */

static bool clone_is_gone(void)
{
	return !facts_volume_named(node_facts(n), "clone");
}

/* As if the origin's replicas had left their pools just after the clone was recorded. */
static void orphan_main(void *arg)
{
	(void)arg;
	waits_for(is_created);
	const struct fact_view *origin = facts_view(node_facts(n), &spec.id);
	struct fact_volume clone = *facts_volume(node_facts(n), &spec.id);
	struct view *view = mem_zalloc(sizeof(*view));
	clone.id = facts_double_id(7);
	clone.state = FACT_CREATING;
	clone.origin_volume_id = spec.id;
	clone.origin_layer_id = facts_double_id(8);
	memcpy(clone.name, "clone", sizeof("clone"));
	*view = (struct view){.volume_id = clone.id, .epoch = 1, .replica_count = origin->count};
	for (uint32_t i = 0; i < origin->count; i++)
		view->replicas[i] = (struct view_replica){.pool_id = origin->pools[i], .role = VIEW_MEMBER};
	CHECK_OK(replicated_record_create(n, &clone, view, NULL, &why));
	free(view);
	CHECK(!clone_is_gone());
	waits_for(clone_is_gone);
	CHECK_OK(node_volume_delete(n, "v", &why));
	w.is_done = true;
}

TEST(a_clone_whose_snapshot_is_in_none_of_its_pools_is_cancelled_and_does_not_block_its_origin)
{
	story_run(2, orphan_main);
}

/* ---- a disk that is away for a while --------------------------------------------------------------------------------------------- */

static bool first_is_given_up(void)
{
	return node_copy_forget(n, "v", "a", &volume, &why) == 0;
}

static void loose_main(void *arg)
{
	(void)arg;
	struct engine *e;
	struct sim_disk_faults *disk = sim_disk_faults(sim_disk_find(w.machines[0].sim_node, "/dev/sda"));
	waits_for(is_created);
	is_written();
	CHECK_OK(node_copy_forget(n, "v", "b", &volume, &why));
	CHECK_OK(node_job_rate_set(n, 128 * KiB, &why));
	waits_for(third_is_added);
	fiber_sleep(15 * NS_PER_S); /* nothing is written to it any more, which would fail the pool */
	disk->read_error_one_in = disk->write_error_one_in = disk->flush_error_one_in = 1;
	fiber_sleep(8 * NS_PER_S);
	disk->read_error_one_in = disk->write_error_one_in = disk->flush_error_one_in = 0;
	waits_for(first_is_given_up);
	uint8_t *data = mem_alloc_aligned(RT_IO_ALIGN, VOLUME_BYTES);
	CHECK_OK(engine_open_volume(w.machines[0].engines, &spec.id, &e));
	CHECK_OK(engine_read(e, data, 0, VOLUME_BYTES));
	CHECK(!memchr(data, 0, VOLUME_BYTES));
	engine_close(e);
	free(data);
	w.is_done = true;
}

TEST(a_volume_loses_nothing_when_the_disk_that_it_leaves_is_away_for_a_while)
{
	story_run(3, loose_main);
}

/* ---- a growth that is not on record ---------------------------------------------------------------------------------------------- */

static bool others_know_it_has_grown(void)
{
	const struct fact_volume *f = facts_volume(&w.machines[1].node->meta->facts, &spec.id);
	return f && f->size_bytes == 2 * VOLUME_BYTES;
}

static void grown_main(void *arg)
{
	(void)arg;
	waits_for(is_created);
	/* And there it ended: by a kill, or a metastore that was away. */
	CHECK_OK(mirror_grow(replicated_find(n, &spec.id)->mirror, 2 * VOLUME_BYTES));
	waits_for(others_know_it_has_grown);
	w.is_done = true;
}

TEST(the_size_on_record_follows_that_of_the_copies_when_a_growth_was_cut_short)
{
	story_run(2, grown_main);
}

/* ---- a home that is one no longer -------------------------------------------------------------------------------------------------- */

static const struct fact_view *view_at_the_second(void)
{
	return facts_view(&w.machines[1].node->meta->facts, &spec.id);
}

static bool the_second_serves(void)
{
	const struct replicated *v = replicated_find(w.machines[1].node, &spec.id);
	return v && v->was_served;
}

/* It finds its engine fenced, and starts another; that may reach the metastore before the news reach the node. */
static void former_main(void *arg)
{
	(void)arg;
	struct engine *e;
	waits_for(is_created);
	meta_memory_faults(w.machines[0].meta)->cut = true;
	waits_for(the_second_serves);
	struct uuid engine_id = view_at_the_second()->engine_id;
	CHECK_OK(engine_open_volume(w.machines[0].engines, &spec.id, &e));
	CHECK_EQ(engine_flush(e), OXE_FENCED);
	engine_close(e);
	meta_memory_faults(w.machines[0].meta)->cut = false;
	fiber_sleep(60 * NS_PER_S);
	CHECK(uuid_equal(&view_at_the_second()->engine_id, &engine_id));
	w.is_done = true;
}

TEST(a_home_that_has_not_heard_of_the_next_one_does_not_take_the_volume_back)
{
	story_run(2, former_main);
}

/* ---- a volume whose home is gone ------------------------------------------------------------------------------------------------- */

struct scrape {
	struct machine *m;
	const char *line;
	bool has_line;
};

static void scrape_main(void *arg)
{
	struct scrape *s = arg;
	struct metrics metrics = {0};
	struct text out = {0};
	struct events *events = events_new(s->m->rt, 1);
	struct api *api = api_new(s->m->node, s->m->manager, events);
	metrics_collect(api, &metrics);
	metrics_format(&metrics, &out);
	s->has_line = strstr(text_get(&out), s->line) != NULL;
	text_free(&out);
	api_free(api);
	events_free(events);
}

static uint32_t told_by(const char *line)
{
	uint32_t set = 0;
	for (uint32_t i = 0; i < w.machine_count; i++) {
		struct scrape s = {.m = &w.machines[i], .line = line};
		if (s.m->rt)
			rt_call(s.m->rt, scrape_main, &s);
		set |= (uint32_t)s.has_line << i;
	}
	return set;
}

static uint32_t leader(void)
{
	uint32_t set = 0;
	for (uint32_t i = 0; i < w.machine_count; i++)
		set |= (uint32_t)(w.machines[i].rt && node_leads(w.machines[i].node)) << i;
	return set;
}

#define WAITS	    "\noxbow_mirror_serves{volume=\"v\"} 0\n"
#define SERVES	    "\noxbow_mirror_serves{volume=\"v\"} 1\n"
#define LOST	    "\noxbow_condition{kind=\"volume\",name=\"v\",reason=\"HomeLost\"} 1\n"
#define UNAVAILABLE "\noxbow_volume_health{volume=\"v\",node=\"b\",health=\"unavailable\"} 1\n"

static bool the_leader_says_that_it_waits(void)
{
	return leader() && told_by(WAITS) == leader() && told_by(LOST) == leader();
}

static bool the_home_says_that_it_serves(void)
{
	return told_by(SERVES) == 2 && !told_by(WAITS) && !told_by(LOST);
}

static void create_alone(void *arg)
{
	bool created;
	int *err = arg;
	*err = node_volume_create_mirrored(w.machines[1].node, "b", NULL, &spec, &created, &volume, &why);
}

static bool second_is_home(void)
{
	int err;
	rt_call(w.machines[1].rt, create_alone, &err);
	return err == 0;
}

static void home_gone_main(void *arg)
{
	(void)arg;
	waits_for(second_is_home);
	waits_for(the_home_says_that_it_serves);
	machine_kill(&w.machines[1], 0);
	waits_for(the_leader_says_that_it_waits);
	CHECK_EQ(told_by(UNAVAILABLE), 1 | 4); /* both nodes that are left */
	machine_start(&w.machines[1]);
	waits_for(the_home_says_that_it_serves);
	w.is_done = true;
}

TEST(a_volume_whose_home_is_gone_is_told_to_wait_by_the_node_that_leads_until_the_home_is_back)
{
	story_run(3, home_gone_main);
}

static bool is_created_elsewhere(void)
{
	bool created;
	return node_volume_create_mirrored(n, "b", NULL, &spec, &created, &volume, &why) == 0;
}

static void member_gone_main(void *arg)
{
	(void)arg;
	waits_for(is_created_elsewhere);
	is_written();
	machine_kill(&w.machines[1], 0);
	fiber_sleep(10 * NS_PER_S);
	CHECK_EQ(told_by(WAITS), 1);
	CHECK_OK(node_volume_get(n, "v", &volume, &why));
	CHECK(strstr(volume.mirror.condition.message, "waits for pool b") &&
	      volume.mirror.condition.since_wall_ns);
	CHECK_OK(node_volume_get(w.machines[2].node, "v", &volume, &why));
	CHECK(volume.mirror.has_condition);
	machine_start(&w.machines[1]);
	is_written();
	CHECK_EQ(told_by(SERVES), 1);
	w.is_done = true;
}

TEST(a_volume_that_served_and_has_lost_its_last_member_says_that_it_waits_and_for_whom)
{
	story_run(3, member_gone_main);
}

/* ---- what is tried in vain --------------------------------------------------------------------------------------------------------- */

/* The way of the test to the record. */
static struct meta *meta;

static void record_put(void *ctx, const char *key, const void *value, size_t len_bytes)
{
	uint64_t revision;
	(void)ctx;
	CHECK_OK(value ? meta_put(meta, key, value, len_bytes, META_ANY, 0, &revision)
		       : meta_delete(meta, key, META_ANY, &revision));
}

static const struct facts_double records = {.put = record_put};

static void reap_put(const struct uuid *pool_id, const struct uuid *volume_id, bool begun)
{
	char key[FACT_KEY_SIZE];
	char *value = mem_printf("{\"format\":1,\"begun\":%s}", begun ? "true" : "false");
	fact_reap_key(key, pool_id, volume_id);
	record_put(NULL, key, value, strlen(value));
	free(value);
}

static bool is_created_in_one(void)
{
	bool created;
	return node_volume_create(n, "a", &spec, &created, &volume, &why) == 0;
}

static bool nothing_is_to_be_reaped(void)
{
	return !facts_reap(node_facts(n), &volume.pool_id, &spec.id);
}

static void reap_main(void *arg)
{
	struct engine *holds_it;
	struct node_meta_info info;
	(void)arg;
	meta = meta_memory_client(w.store, w.machines[0].rt);
	waits_for(is_created_in_one);
	CHECK_OK(engine_open_volume(w.machines[0].engines, &spec.id, &holds_it));
	char name[POOL_NAME_MAX + 1]; /* only replicas are reaped */
	CHECK_OK(volume_rename_any(pool_by_id(n, &volume.pool_id)->pool, &spec.id,
				   way_copy_name(&spec.id, name)));
	fiber_sleep(60 * NS_PER_S);
	reap_put(&volume.pool_id, &spec.id, true);
	fiber_sleep(100 * NS_PER_S);
	CHECK(node_meta_look(n, &info) && info.reap_failures >= 6 && info.reap_failures <= 12);
	engine_close(holds_it);
	fiber_sleep(NS_PER_MS);
	CHECK(!nothing_is_to_be_reaped());
	facts_double_node(&records, 2, DUTY_SERVES); /* something changes */
	fiber_sleep(100 * NS_PER_MS);
	CHECK(nothing_is_to_be_reaped());
	meta_close(meta);
	w.is_done = true;
}

TEST(a_copy_that_cannot_be_removed_is_tried_ever_more_seldom_and_at_once_when_something_changes)
{
	story_run(1, reap_main);
}

static void departed_main(void *arg)
{
	enum { EXCESS = 3, AWAY_POOL = 100 };
	const struct uuid departed_id = {{0xde}}, away_id = facts_double_id(AWAY_POOL);
	(void)arg;
	meta = meta_memory_client(w.store, w.machines[0].rt);
	waits_for(is_created_in_one);
	facts_double_node(&records, 2, DUTY_SERVES);
	facts_double_pool(&records, AWAY_POOL, 2, "", false, false);
	reap_put(&away_id, &spec.id, false);
	for (unsigned i = 0; i < REAP_DEPARTED_MAX + EXCESS; i++)
		reap_put(&departed_id, &(struct uuid){{1, (uint8_t)(i >> 8), (uint8_t)i}}, false);
	fiber_sleep(10 * NS_PER_S);
	for (unsigned i = 0; i < REAP_DEPARTED_MAX + EXCESS; i++) {
		const struct uuid volume_id = {{1, (uint8_t)(i >> 8), (uint8_t)i}};
		CHECK_EQ(facts_reap(node_facts(n), &departed_id, &volume_id) != NULL, i >= EXCESS);
	}
	CHECK(facts_reap(node_facts(n), &away_id, &spec.id)); /* the oldest, but its pool is only away */
	meta_close(meta);
	w.is_done = true;
}

TEST(only_the_latest_orders_are_kept_for_pools_that_have_left_the_cluster)
{
	story_run(1, departed_main);
}

static bool first_has_no_copy(void)
{
	struct uuid pool_id;
	struct volume_info info;
	CHECK_OK(node_pool_resolve(n, "a", &pool_id, &why));
	return volume_get_any(pool_by_id(n, &pool_id)->pool, &spec.id, &info) == OXE_NOENT;
}

static void cancelled_main(void *arg)
{
	char key[FACT_KEY_SIZE];
	struct uuid pool_id;
	(void)arg;
	meta = meta_memory_client(w.store, w.machines[0].rt);
	waits_for(is_created);
	CHECK_OK(node_pool_resolve(n, "a", &pool_id, &why));
	reap_put(&pool_id, &spec.id, false);
	fiber_sleep(NS_PER_S);
	struct meta_memory_faults *way = meta_memory_faults(w.machines[0].meta);
	way->delay_min_ns = way->delay_max_ns = 100 * NS_PER_MS;
	fact_reap_key(key, &pool_id, &spec.id);
	record_put(NULL, key, NULL, 0);
	CHECK(facts_reap(node_facts(n), &pool_id, &spec.id)); /* it has not heard of that */
	waits_for(first_is_given_up);
	waits_for(first_has_no_copy);
	meta_close(meta);
	w.is_done = true;
}

TEST(a_copy_that_is_given_up_just_after_its_removal_was_cancelled_is_removed)
{
	story_run(2, cancelled_main);
}

TEST(a_damaged_copy_that_may_have_what_no_member_can_read_is_not_given_up_when_it_is_replaced)
{
	struct errand errand;
	const struct fact_volume f = {.wish.replicas = 1, .placed = {facts_double_id(1)}, .placed_count = 1};
	struct mirror_status s = {
		.copy_count = 2,
		.copies = {{.pool_id = f.placed[0], .role = VIEW_MEMBER, .session = MIRROR_OPEN},
			   {.pool_id = facts_double_id(2), .role = VIEW_ABSENT}}};
	CHECK(errand_find(&f, &s, &errand) && !errand.is_add);
	s.copies[1].is_needed = true;
	CHECK(!errand_find(&f, &s, &errand));
}

#define NODE  2u
#define POOLS 3u /* and on, of that node */

static void place_in(uint32_t pool)
{
	struct fact_volume next = *facts_volume(node_facts(n), &spec.id);
	next.wish.replicas = next.placed_count = 2;
	next.placed[0] = volume.mirror.copies[0].pool_id;
	next.placed[1] = facts_double_id(pool);
	CHECK_OK(node_volume_record_swap(n, &next, &why));
}

static bool is_created_alone(void)
{
	bool created;
	return node_volume_create_mirrored(n, "a", NULL, &spec, &created, &volume, &why) == 0;
}

static void place_main(void *arg)
{
	const struct uuid pool_id = facts_double_id(POOLS);
	(void)arg;
	meta = meta_memory_client(w.store, w.machines[0].rt);
	waits_for(is_created_alone);
	facts_double_node(&records, NODE, DUTY_SERVES);
	facts_double_pool(&records, POOLS, NODE, "", false, false);
	facts_double_pool(&records, POOLS + 1, NODE, "", false, false);
	reap_put(&pool_id, &spec.id, true); /* by a node that never gets that done */
	fiber_sleep(NS_PER_S);
	place_in(POOLS);
	fiber_sleep(15 * NS_PER_S);
	uint32_t failures = errands_status(replicated_find(n, &spec.id)).failures;
	CHECK(failures >= 3 && failures <= 6);
	place_in(POOLS + 1);
	fiber_sleep(100 * NS_PER_MS);
	CHECK_EQ(facts_view(node_facts(n), &spec.id)->count, 2);
	meta_close(meta);
	w.is_done = true;
}

TEST(a_copy_that_cannot_be_made_where_it_is_placed_is_tried_ever_more_seldom_and_at_once_elsewhere)
{
	story_run(1, place_main);
}
