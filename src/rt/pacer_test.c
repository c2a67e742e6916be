/* pacer_test.c: background work and a client share a disk that serves one request at a time, in simulated time. */
#include "rt/pacer.h"

#include "base/hist.h"
#include "base/test.h"
#include "sim/machine.h"

#define REQUEST_NS	 (50 * NS_PER_US)
#define PIECE_BYTES	 (256 * KiB)
#define PIECE_NS	 (500 * NS_PER_US)
#define FULL_BYTES_PER_S (PIECE_BYTES * NS_PER_S / PIECE_NS)
#define RUN_S		 20u

struct trial {
	uint32_t works;
	uint64_t client_pause_ns, asked_rest_ns;
	bool has_client, client_has_own_disk, has_hung_piece;

	struct fmutex disks[2];
	struct rt_group fibers;
	bool is_over;
	struct hist latency_ns;
	uint64_t bytes_per_s, least_bytes_per_s; /* of all works, and of the slowest */
};

static void disk_use(struct fmutex *disk, uint64_t ns)
{
	fmutex_lock(disk);
	fiber_sleep(ns);
	fmutex_unlock(disk);
}

static void client_main(void *arg)
{
	struct trial *t = arg;
	struct pacer_client client = {0};
	while (t->has_client && !t->is_over) {
		const uint64_t arrival_ns = pacer_arrival_ns(rt_current());
		disk_use(&t->disks[t->client_has_own_disk], REQUEST_NS);
		pacer_request_end(&client, arrival_ns, rt_now_ns(rt_current()));
		hist_add(&t->latency_ns, rt_now_ns(rt_current()) - arrival_ns);
		fiber_sleep(t->client_pause_ns);
	}
	group_done(&t->fibers);
}

static void work_main(void *arg)
{
	struct trial *t = arg;
	uint64_t bytes = 0;
	for (; !t->is_over; bytes += PIECE_BYTES) {
		pacer_piece_begin();
		disk_use(&t->disks[0], PIECE_NS);
		pacer_piece_end();
		pacer_rest(t->asked_rest_ns);
		pacer_yield(PIECE_BYTES);
	}
	t->bytes_per_s += bytes / RUN_S;
	t->least_bytes_per_s = u64_min(t->least_bytes_per_s, bytes / RUN_S);
	group_done(&t->fibers);
}

static void trial_main(void *arg)
{
	struct trial *t = arg;
	fmutex_init(&t->disks[0]);
	fmutex_init(&t->disks[1]);
	group_init(&t->fibers);
	group_add(&t->fibers, 1 + t->works);
	t->least_bytes_per_s = UINT64_MAX;
	if (t->has_hung_piece)
		pacer_piece_begin();
	fiber_spawn(rt_current(), "client", client_main, t);
	for (uint32_t i = 0; i < t->works; i++)
		fiber_spawn(rt_current(), "work", work_main, t);
	fiber_sleep(RUN_S * NS_PER_S);
	t->is_over = true;
	group_wait(&t->fibers);
}

static struct trial trial_run(struct trial t)
{
	const struct machine m = machine_begin(1);
	machine_run(&m, trial_main, &t);
	machine_end(&m);
	return t;
}

TEST(without_a_client_work_runs_at_full_speed)
{
	CHECK(trial_run((struct trial){.works = 1}).bytes_per_s > FULL_BYTES_PER_S * 99 / 100);
}

TEST(a_client_keeps_its_99th_percentile_beside_one_work_or_many)
{
	for (uint32_t works = 1; works <= 64; works *= 8) {
		const struct trial t = trial_run((struct trial){.works = works, .has_client = true});
		CHECK(hist_quantile(&t.latency_ns, 990) < 2 * REQUEST_NS);
		CHECK(t.bytes_per_s >= PACER_FLOOR_BYTES_PER_S);
	}
}

TEST(a_client_that_is_not_delayed_leaves_work_far_more_than_the_floor)
{
	const struct trial t =
		trial_run((struct trial){.works = 1, .has_client = true, .client_has_own_disk = true});
	CHECK(t.bytes_per_s > FULL_BYTES_PER_S / 4);
}

TEST(a_piece_that_hangs_does_not_hold_other_work_at_the_floor)
{
	const struct trial t = trial_run((struct trial){
		.works = 1, .has_client = true, .client_has_own_disk = true, .has_hung_piece = true});
	CHECK(t.bytes_per_s > FULL_BYTES_PER_S / 5);
}

TEST(a_nearly_idle_client_costs_little_speed)
{
	const struct trial t =
		trial_run((struct trial){.works = 1, .has_client = true, .client_pause_ns = NS_PER_S});
	CHECK(t.bytes_per_s > FULL_BYTES_PER_S * 3 / 4);
}

TEST(in_an_endless_rest_all_works_share_the_floor)
{
	const struct trial t = trial_run((struct trial){.works = 8, .asked_rest_ns = UINT64_MAX});
	CHECK(t.least_bytes_per_s >= PACER_FLOOR_BYTES_PER_S / 8);
	CHECK(t.bytes_per_s < PACER_FLOOR_BYTES_PER_S * 11 / 10);
}
