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
	uint32_t works, share_percent;
	enum pacer_work kinds[2]; /* of the first work, and of the others */
	uint64_t piece_ns;	  /* [PIECE_NS] */
	uint64_t client_pause_ns, asked_rest_ns;
	bool has_client, client_has_own_disk, has_hung_piece;

	struct fmutex disks[2];
	struct rt_group fibers;
	bool is_over;
	uint32_t started;
	struct hist latency_ns;
	uint64_t bytes_per_s, least_bytes_per_s,
		first_bytes_per_s; /* of all works, the slowest and the first */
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
	const bool is_first = t->started++ == 0;
	uint64_t bytes = 0;
	for (; !t->is_over; bytes += PIECE_BYTES) {
		pacer_piece_begin();
		disk_use(&t->disks[0], u64_or(t->piece_ns, PIECE_NS));
		pacer_piece_end();
		pacer_rest(t->asked_rest_ns);
		pacer_yield(t->kinds[!is_first], PIECE_BYTES);
	}
	if (is_first)
		t->first_bytes_per_s = bytes / RUN_S;
	t->bytes_per_s += bytes / RUN_S;
	t->least_bytes_per_s = u64_min(t->least_bytes_per_s, bytes / RUN_S);
	group_done(&t->fibers);
}

static void trial_main(void *arg)
{
	struct trial *t = arg;
	fmutex_init(&t->disks[0]);
	fmutex_init(&t->disks[1]);
	pacer_share_set(t->share_percent);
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

TEST(with_a_share_of_0_a_client_keeps_its_99th_percentile_beside_one_work_or_many)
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

/* The floor comes on top of the share, and the client's own requests take a little of it. */
static void share_check(enum pacer_work kind, uint32_t works, uint32_t share_percent, uint64_t piece_ns,
			uint64_t percent)
{
	const struct trial t = trial_run((struct trial){.works = works,
							.kinds = {kind, kind},
							.share_percent = share_percent,
							.piece_ns = piece_ns,
							.has_client = true,
							.client_pause_ns = NS_PER_MS,
							.asked_rest_ns = UINT64_MAX});
	const uint64_t one_percent = PIECE_BYTES * NS_PER_S / piece_ns / 100;
	CHECK(t.bytes_per_s > one_percent * percent * 9 / 10);
	CHECK(t.bytes_per_s < one_percent * (percent + (works > 1 ? 6 : 3)) + PACER_FLOOR_BYTES_PER_S);
	CHECK(t.least_bytes_per_s >= PACER_FLOOR_BYTES_PER_S / works);
	CHECK(hist_quantile(&t.latency_ns, 990) < (u64_min(works, 10) + 1) * piece_ns);
}

TEST(each_kind_of_work_gets_its_share_of_a_slow_disk_and_of_a_fast_one)
{
	static const uint8_t percents[PACER_WORKS] = {5, 25, 50, 25, 50, 50};
	for (enum pacer_work kind = 0; kind < PACER_WORKS; kind++)
		for (uint64_t piece_ns = PIECE_NS / 4; piece_ns <= PIECE_NS * 4; piece_ns *= 4)
			share_check(kind, 1, PACER_SHARE_PERCENT, piece_ns, percents[kind]);
}

TEST(one_rebuild_or_many_get_the_share_that_is_set)
{
	for (uint32_t works = 1; works <= 64; works *= 8)
		for (uint32_t percent = 20; percent <= 80; percent += 30)
			share_check(PACER_DEGRADED, works, percent, PIECE_NS, percent);
}

TEST(the_most_endangered_volume_gets_most_of_the_disk_and_the_others_still_advance)
{
	for (enum pacer_work kind = PACER_DEGRADED; kind <= PACER_CRITICAL; kind++) {
		for (unsigned clients = 0; clients <= 1; clients++) {
			const struct trial t = trial_run((struct trial){.works = 8,
									.kinds = {kind, kind - 1},
									.share_percent = PACER_SHARE_PERCENT,
									.has_client = clients,
									.client_pause_ns = NS_PER_MS});
			CHECK(t.first_bytes_per_s > t.bytes_per_s * 2 / 3);
			CHECK(t.least_bytes_per_s >= PACER_FLOOR_BYTES_PER_S / 8);
		}
	}
}
