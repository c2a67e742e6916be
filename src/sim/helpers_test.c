/*
 * helpers_test.c: who helps a busy reactor, what links and pools leave to helpers, and reads into a request's own buffer.
 *
 * Each story says whether all went right. It is told as the product is, and then with each bug of tests/planted/helpers.patch that it must find.
 */
#include "doubles/mirror_world.h"

#include "data/tls/link.h"
#include "rt/helpers.h"
#include "rt/read_loan.h"
#include "rt/rt_platform.h"
#include "sim/machine.h"
#include "sim/mutant.h"
#include "sim/sim_load.h"

#define ENOUGH_NS (200 * NS_PER_MS) /* for several reviews */
#define READERS	  8u

/* ---- a node whose reactors are as busy as a story says ---- */

static struct {
	struct machine machine;
	struct sim_disk *disk;
	struct rt_ops ops;
	uint64_t busy_ns[RT_REACTORS_MAX];
	bool (*story)(void);
	bool is_right;
} t;

static uint64_t busy_ns(struct rt *rt)
{
	return t.busy_ns[rt_index(rt)];
}

static void work(uint64_t percent)
{
	t.busy_ns[rt_index(rt_current())] += NS_PER_MS * percent / 100;
	fiber_sleep(NS_PER_MS);
}

static void work_for_a_while(uint64_t percent)
{
	for (uint64_t ns = 0; ns < ENOUGH_NS; ns += NS_PER_MS)
		work(percent);
}

static void story_main(void *)
{
	RT_VISIT(rt_reactor(rt_current(), 1));
	t.is_right = t.story();
}

static bool told_with(unsigned reactors, bool (*story)(void), unsigned mutant)
{
	t = (typeof(t)){.machine.sim = sim_new(1), .story = story};
	t.machine.node = sim_node_new(t.machine.sim, "a");
	t.disk = sim_disk_new(t.machine.node, "/dev/sda", 32 * MiB, 512);
	sim_node_set_reactors(t.machine.node, reactors);
	struct rt *control = sim_node_start(t.machine.node);
	t.ops = *control->ops;
	t.ops.busy_ns = busy_ns;
	for (unsigned i = 0; i <= reactors; i++)
		rt_reactor(control, i)->ops = &t.ops;
	mutant_active = mutant;
	machine_run(&t.machine, story_main, nullptr);
	mutant_active = 0;
	machine_end(&t.machine);
	return t.is_right;
}

static bool told(bool (*story)(void), unsigned mutant)
{
	return told_with(4, story, mutant);
}

static struct rt *any_helper(void)
{
	return rt_helper(MiB, &(uint8_t){0});
}

/* ---- who helps (H2) ---- */

static bool help_follows_the_load(void)
{
	work_for_a_while(60);
	const bool was_alone = !any_helper();
	work_for_a_while(100);
	uint8_t chosen = 0, other = 0;
	const struct rt *first = rt_helper(MiB, &chosen), *second = rt_helper(MiB, &other);
	const bool is_helped = first && second && first != second && first != rt_current() &&
			       rt_helper(MiB, &chosen) == first && !rt_helper(16 * KiB, &chosen);
	work_for_a_while(10);
	return was_alone && is_helped && !any_helper();
}

TEST(a_reactor_has_helpers_only_while_it_is_busy_and_only_for_work_that_is_worth_it)
{
	CHECK(told(help_follows_the_load, 0));
	CHECK(!told(help_follows_the_load, HELPER_MUTANT_HELPS_ALWAYS));
}

static bool is_helped_when_busy(void)
{
	work_for_a_while(100);
	return any_helper() != nullptr;
}

TEST(a_node_with_two_data_reactors_has_no_helpers)
{
	CHECK(!told_with(2, is_helped_when_busy, 0));
	CHECK(told_with(3, is_helped_when_busy, 0));
	CHECK(told_with(2, is_helped_when_busy, HELPER_MUTANT_SMALL_MACHINE));
}

static bool is_over;
static struct rt_group others;

static void other_main(void *rt)
{
	{
		RT_VISIT(rt);
		while (!is_over)
			work(rt_index(rt) == 1 ? 100 : 15);
	}
	group_done(&others);
}

/* The story's own reactor is kept busy, and any other has a light client. */
static void other_begin(unsigned index)
{
	is_over = false;
	group_init(&others);
	group_add(&others, 1);
	fiber_spawn(rt_current(), "other", other_main, rt_reactor(rt_current(), index));
	fiber_sleep(ENOUGH_NS);
}

static void other_end(void)
{
	is_over = true;
	group_wait(&others);
}

static bool the_occupied_one_is_spared(void)
{
	uint32_t asked = 0;
	other_begin(3);
	work_for_a_while(100);
	for (unsigned i = 0; i < 8; i++)
		asked |= 1u << rt_index(any_helper());
	other_end();
	return asked == (1u << 2 | 1u << 4);
}

TEST(a_reactor_with_a_client_of_its_own_does_not_help)
{
	CHECK(told(the_occupied_one_is_spared, 0));
	CHECK(!told(the_occupied_one_is_spared, HELPER_MUTANT_OCCUPIED_HELPS));
}

#define BUSY 3u
static uint64_t helpers_of[1 + BUSY];

static void busy_main(void *rt)
{
	{
		RT_VISIT(rt);
		work_for_a_while(100);
		work_for_a_while(100);
		helpers_of[rt_index(rt)] = rt_current()->load.helpers;
	}
	group_done(&others);
}

/* The first is busy earlier than the others, and has taken them all by then. */
static bool helpers_are_divided(void)
{
	const int idle = (int)(rt_data_count(rt_current()) - BUSY);
	uint64_t all = 0;
	work_for_a_while(100);
	group_init(&others);
	group_add(&others, BUSY);
	for (unsigned i = 1; i <= BUSY; i++)
		fiber_spawn(rt_current(), "busy", busy_main, rt_reactor(rt_current(), i));
	group_wait(&others);
	for (unsigned i = 1; i <= BUSY; i++) {
		if ((all & helpers_of[i]) || __builtin_popcountll(helpers_of[i]) < idle / (int)BUSY)
			return false;
		all |= helpers_of[i];
	}
	return __builtin_popcountll(all) == idle;
}

TEST(busy_reactors_divide_the_idle_ones_and_share_none)
{
	for (unsigned idle = 1; idle <= 5; idle++)
		CHECK(told_with(BUSY + idle, helpers_are_divided, 0));
	CHECK(!told_with(2 * BUSY, helpers_are_divided, HELPER_MUTANT_HELPS_SEVERAL));
}

static bool help_lasts(void)
{
	uint8_t chosen = 0;
	work_for_a_while(100);
	for (uint64_t ns = 0; ns < 5 * ENOUGH_NS; ns += NS_PER_MS) {
		struct rt *helper = rt_helper(MiB, &chosen);
		if (!helper)
			return false;
		t.busy_ns[1] += NS_PER_MS / 4;
		RT_HELP(helper);
		work(75);
	}
	return true;
}

TEST(a_reactor_keeps_the_helpers_that_have_relieved_it)
{
	CHECK(told(help_lasts, 0));
	CHECK(!told(help_lasts, HELPER_MUTANT_HELP_NOT_BOOKED));
}

/* ---- links ---- */

static struct link near, far;
static uint8_t sent[MiB], received[MiB];

static void links_begin(void)
{
	struct rt *rt = rt_current();
	struct rt_listener *listener;
	struct rt_conn *conns[2];
	CHECK_OK(rt_listen(rt, "tcp:127.0.0.1:1", &listener));
	CHECK_OK(rt_connect(rt, "tcp:127.0.0.1:1", UINT64_MAX, &conns[0]));
	CHECK_OK(rt_accept(listener, &conns[1]));
	rt_listener_close(listener);
	link_init(&near, rt, conns[0], 64 * KiB, NS_PER_S);
	link_init(&far, rt, conns[1], 64 * KiB, NS_PER_S);
	rt_random(rt, sent, sizeof(sent));
	other_begin(1);
}

static void links_end(void)
{
	other_end();
	link_fini(&near);
	link_fini(&far);
}

static void send_main(void *sending)
{
	CHECK_OK(link_send(&far, &(struct rt_iovec){sent, sizeof(sent)}, 1));
	group_done(sending);
}

static bool a_payload_crosses(void)
{
	struct rt_group sending;
	links_begin();
	CHECK_OK(link_send(&far, &(struct rt_iovec){sent, 4 * KiB}, 1));
	CHECK_OK(link_read(&near, received, 4 * KiB));
	CHECK_EQ(sim_helps(t.machine.sim), 0);
	group_init(&sending);
	group_add(&sending, 1);
	fiber_spawn(rt_current(), "send", send_main, &sending);
	memset(received, 0, sizeof(received));
	const bool is_whole =
		!link_read(&near, received, sizeof(received)) && !memcmp(received, sent, sizeof(sent));
	link_shutdown(&near);
	group_wait(&sending);
	links_end();
	return is_whole && sim_helps(t.machine.sim) == 2;
}

TEST(a_large_payload_is_sent_and_received_with_one_visit_each_and_a_small_one_with_none)
{
	CHECK(told(a_payload_crosses, 0));
	CHECK(!told(a_payload_crosses, HELPER_MUTANT_VISIT_FOR_EACH_RECEIVE));
}

static bool a_stall_ends(void)
{
	links_begin();
	const int err = link_read(&near, received, 32 * KiB);
	links_end();
	return err == OXE_TIMEOUT && sim_helps(t.machine.sim) == 1;
}

TEST(a_receive_that_waits_on_a_helper_ends_at_the_links_deadline)
{
	CHECK(told(a_stall_ends, 0));
	CHECK(!told(a_stall_ends, HELPER_MUTANT_DEADLINE_UNSEEN));
}

/* ---- pools ---- */

static struct {
	struct rt_disk *disk;
	struct pool *pool;
	struct vol *vol;
	struct rt_group reading;
	unsigned right, failed;
} p;

static void pool_begin(void)
{
	const struct volume_spec volume = {.id = an_id(VOLUME_ID), .name = "v", .size_bytes = MiB};
	p = (typeof(p)){};
	CHECK_OK(rt_disk_open(rt_current(), "/dev/sda", 0, 0, &p.disk));
	CHECK_OK(pool_format(p.disk, &(struct pool_format_spec){.id = an_id(1), .name = "p"}, false));
	CHECK_OK(pool_open(p.disk, nullptr, &p.pool));
	CHECK_OK(volume_create(p.pool, &volume));
	CHECK_OK(vol_open(p.pool, &volume.id, &p.vol));
	rt_random(rt_current(), sent, sizeof(sent));
	CHECK_OK(vol_write(p.vol, sent, 0, sizeof(sent), VOL_FUA));
	group_init(&p.reading);
	other_begin(1);
}

static void pool_end(void)
{
	other_end();
	vol_close(p.vol);
	CHECK_OK(pool_close(p.pool));
}

static void read_main(void *wanted)
{
	uint8_t *data = mem_alloc_aligned(RT_IO_ALIGN, CHUNK);
	const int err = vol_read(p.vol, data, (uint64_t)((uint8_t *)wanted - sent), CHUNK);
	p.right += !err && !memcmp(data, wanted, CHUNK);
	p.failed += err == OXE_IO;
	free(data);
	group_done(&p.reading);
}

/* The first stays at home, since the reactor has nothing else to do yet. None follows another, so nothing is read ahead. */
static void reads_begin(void)
{
	group_add(&p.reading, READERS);
	for (size_t i = 0; i < READERS; i++)
		fiber_spawn(rt_current(), "read", read_main, sent + 2 * i * CHUNK);
}

static uint64_t last_reads_place(void)
{
	uint8_t block[BLOCK];
	for (uint64_t at = 0;; at += BLOCK) {
		sim_disk_peek(t.disk, block, BLOCK, at);
		if (!memcmp(block, sent + 2 * (READERS - 1) * CHUNK, BLOCK))
			return at;
	}
}

static bool damage_is_an_error(void)
{
	pool_begin();
	sim_disk_flip_bit(t.disk, last_reads_place(), 0);
	reads_begin();
	group_wait(&p.reading);
	pool_end();
	return p.right == READERS - 1 && p.failed == 1 && sim_helps(t.machine.sim) == READERS - 1;
}

TEST(helpers_read_and_verify_and_a_damaged_block_is_an_error)
{
	CHECK(told(damage_is_an_error, 0));
	CHECK(!told(damage_is_an_error, HELPER_MUTANT_READ_UNVERIFIED));
}

static bool a_failure_is_repeated(void)
{
	pool_begin();
	sim_disk_faults(t.disk)->fail_read_nth = READERS;
	reads_begin();
	group_wait(&p.reading);
	pool_end();
	return p.right == READERS;
}

TEST(a_read_that_fails_on_a_helper_is_repeated_by_the_pool)
{
	CHECK(told(a_failure_is_repeated, 0));
	CHECK(!told(a_failure_is_repeated, HELPER_MUTANT_FAILURE_IGNORED));
}

/* The helpers' reads reach the disk later than the first, and only they hang. */
static void reads_hang(void)
{
	struct sim_disk_faults *faults = sim_disk_faults(t.disk);
	reads_begin();
	fiber_yield();
	faults->stall_one_in = 1;
	faults->stall_ns = 10 * NS_PER_S;
	fiber_sleep(NS_PER_S);
	faults->stall_one_in = 0;
	CHECK_EQ(p.right, 1);
}

static bool a_hang_is_seen(void)
{
	pool_begin();
	reads_hang();
	const bool is_seen = rt_disk_stalled_ns(p.disk) > NS_PER_S / 2;
	group_wait(&p.reading);
	const bool has_passed = rt_disk_stalled_ns(p.disk) == 0;
	pool_end();
	return is_seen && has_passed;
}

TEST(a_disk_that_keeps_the_reads_of_helpers_is_stalled)
{
	CHECK(told(a_hang_is_seen, 0));
	CHECK(!told(a_hang_is_seen, HELPER_MUTANT_HANG_UNSEEN));
}

/* ---- reads into the request's buffer ---- */

static struct rt_bufpool *buffers;

static uint8_t *buffer_begin(struct world *w)
{
	second_is_local(w);
	writes(w, 0, CHUNK, 1);
	buffers = rt_bufpool_new(rt_current(), CHUNK);
	return memset(rt_buf_get(buffers, CHUNK), 0, CHUNK);
}

static void buffer_end(uint8_t *data)
{
	rt_buf_put(buffers, data, CHUNK);
	rt_bufpool_free(buffers);
}

static struct sim_disk_faults *local_faults(struct world *w)
{
	char path[20];
	disk_path(1, path);
	return sim_disk_faults(sim_disk_find(w->node, path));
}

/* As engine_read_lent() does. The buffer then gets newer data, which the late disk must not overwrite. */
static void late_read_story(struct world *w)
{
	uint8_t *lent = buffer_begin(w);
	local_faults(w)->stall_one_in = 1;
	local_faults(w)->stall_ns = 60 * NS_PER_S;
	struct rt_loan *loan = rt_read_loan_begin(buffers, lent, CHUNK);
	const uint64_t others_reads = w->places[0].calls[READ] + w->places[2].calls[READ];
	const int err = mirror_read(w->m, lent, 0, CHUNK);
	const bool is_left_alone = others_reads == w->places[0].calls[READ] + w->places[2].calls[READ];
	const bool is_spoiled = rt_read_loan_is_spoiled(rt_current(), lent);
	uint8_t *own = rt_loan_end(loan);
	local_faults(w)->stall_one_in = 0;
	writes(w, 0, CHUNK, 2);
	CHECK_OK(mirror_read(w->m, own, 0, CHUNK));
	fiber_sleep(120 * NS_PER_S);
	t.is_right =
		err == OXE_CANCELLED && is_spoiled && is_left_alone && own != lent && all_are(own, CHUNK, 2);
	buffer_end(own);
}

static bool told_of_replicas(void (*story)(struct world *), unsigned mutant)
{
	mutant_active = mutant;
	world_run(3, story);
	mutant_active = 0;
	return t.is_right;
}

TEST(nobody_uses_a_buffer_that_a_hung_local_disk_may_still_fill)
{
	CHECK(told_of_replicas(late_read_story, 0));
	CHECK(!told_of_replicas(late_read_story, LOAN_MUTANT_NOT_SPOILED));
	CHECK(!told_of_replicas(late_read_story, LOAN_MUTANT_SPOILED_IS_READ_INTO));
}

static const void *read_to;
static int (*call_as_before)(struct replica *r, const struct replica_call *call);

static int call_watched(struct replica *r, const struct replica_call *call)
{
	if (call->verb == VERB_READ)
		read_to = call->out;
	return call_as_before(r, call);
}

static void direct_read_story(struct world *w)
{
	uint8_t *lent = buffer_begin(w);
	struct replica *local = w->places[1].replica;
	const struct replica_ops *before = local->ops;
	struct replica_ops watched = *before;
	call_as_before = before->call;
	watched.call = call_watched;
	local->ops = &watched;
	struct rt_loan *loan = rt_read_loan_begin(buffers, lent, CHUNK);
	CHECK_OK(mirror_read(w->m, lent, 0, CHUNK));
	local->ops = before;
	CHECK(rt_loan_end(loan) == lent && all_are(lent, CHUNK, 1));
	t.is_right = read_to == lent;
	buffer_end(lent);
}

TEST(the_local_replica_reads_into_the_requests_own_buffer)
{
	CHECK(told_of_replicas(direct_read_story, 0));
	CHECK(!told_of_replicas(direct_read_story, LOAN_MUTANT_NEVER_BORROWED));
}
