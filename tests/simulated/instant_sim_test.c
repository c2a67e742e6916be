/*
 * instant_sim_test.c: clients use a volume while it is fetched from a backup (V17), on simulated machines that are killed and lose power,
 * and whose primary moves. A model says what each sector may hold. The backup is a function of the offset, and is slow, away or damaged.
 *
 * OXBOW_SEED=N runs one seed; OXBOW_SEEDS=N runs more than `make test` does.
 */
#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/log.h"
#include "base/test.h"
#include "control/context/node_impl.h"
#include "control/node/node.h"
#include "control/volume/volume_io.h"
#include "data/export/engine_instant_impl.h"
#include "doubles/nodes_double.h"
#include "sim/mutant.h"

#include <stdarg.h>
#include <stdio.h>

#define SEEDS	       24u
#define MACHINE_COUNT  3u
#define CLIENTS	       4u
#define SECTOR	       512u
#define SECTORS_PER(x) ((uint32_t)((x) / SECTOR))
#define VOLUME_BYTES   (4 * MiB + 76 * KiB) /* it ends within a MiB and within a cluster */
#define SECTORS	       SECTORS_PER(VOLUME_BYTES)
#define BLOCK_SECTORS  SECTORS_PER(POOL_BLOCK_BYTES)
#define REQUEST_BYTES  (384 * KiB)
#define FAULTS	       4u

#define UNTIL(is_so)                                                                                         \
	while (!(is_so))                                                                                     \
	fiber_sleep(5 * NS_PER_MS)

/* What a sector holds. The other values up to 63 are clients' writes. */
enum { ZEROES, BACKUP, FIRST_WRITTEN };

struct sector {
	uint64_t possible, possible_after_power_loss; /* sets of values */
	uint64_t changed_at;			      /* story.clock */
	const struct machine *user;		      /* whose client has a request in flight */
};

static const struct uuid volume_id = {{1, 7}};

static struct story {
	struct sector sectors[SECTORS];
	uint64_t clock, size_bytes, damaged_bytes, away_until_ns, pace_ns;
	bool is_replicated, is_over, is_restored, has_no_job;
	uint32_t clients[MACHINE_COUNT];
	int fetch_err;
	struct instant_fetch fetch;
	const char *violation;
	char detail[200];
} story;

static struct {
	uint64_t requests, faults_in_pass[2], errors_of_damage;
} seen;

OX_PRINTF(2, 3) static void violate(const char *check, const char *format, ...)
{
	va_list args;
	if (story.violation)
		return;
	va_start(args, format);
	vsnprintf(story.detail, sizeof(story.detail), format, args);
	va_end(args);
	story.violation = check;
	w.is_done = true;
}

/* ---- the backup ---- */

static bool backup_has_cluster(uint64_t cluster)
{
	if (story.size_bytes > VOLUME_BYTES) /* a few, far apart */
		return cluster % ((uint64_t)1 << 28) == ((uint64_t)1 << 28) - 1;
	return cluster < 2 || cluster == story.damaged_bytes / POOL_CLUSTER_BYTES ||
	       hash_u64(w.seed << 32 | cluster / 3) % 4 != 0;
}

static bool is_damaged(uint64_t sector)
{
	return u64_align_down(sector * SECTOR, POOL_CLUSTER_BYTES) == story.damaged_bytes;
}

static unsigned backup_value(uint64_t sector)
{
	bool has_data =
		backup_has_cluster(sector / SECTORS_PER(POOL_CLUSTER_BYTES)) && hash_u64(sector) % 16 != 0;
	return has_data || is_damaged(sector) ? BACKUP : ZEROES;
}

/* Mostly zeroes, with one word at a place that varies. */
static void sector_fill(uint8_t *data, uint64_t sector, unsigned value)
{
	uint64_t word = sector << 8 | value;
	memset(data, 0, SECTOR);
	if (value != ZEROES)
		memcpy(data + sector % 64 * sizeof(word), &word, sizeof(word));
}

/* 64: nothing that was ever written there. */
static unsigned sector_value(const uint8_t *data, uint64_t sector)
{
	uint8_t expected[SECTOR];
	unsigned value = data[sector % 64 * sizeof(uint64_t)] % 64;
	sector_fill(expected, sector, value);
	return memcmp(data, expected, SECTOR) == 0 ? value : 64;
}

static int backup_reach(void)
{
	fiber_sleep(world_chance(world_chance(8) ? 10 * NS_PER_MS : 400 * NS_PER_MS));
	return sim_now_ns(w.sim) < story.away_until_ns ? OXE_NOTREADY : 0;
}

static int backup_read(void *ctx, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	(void)ctx;
	int err = backup_reach();
	for (uint64_t at = 0; !err && at < len_bytes; at += SECTOR) {
		uint64_t sector = (offset_bytes + at) / SECTOR;
		sector_fill((uint8_t *)data + at, sector, backup_value(sector));
		err = is_damaged(sector) ? OXE_CORRUPT : 0;
	}
	return err;
}

static int backup_data_find(void *ctx, uint64_t offset_bytes, uint64_t len_bytes, uint64_t *run_offset_bytes,
			    uint64_t *run_bytes)
{
	(void)ctx;
	uint64_t end_bytes = offset_bytes + len_bytes, first = offset_bytes / POOL_CLUSTER_BYTES;
	if (story.size_bytes > VOLUME_BYTES)
		first |= ((uint64_t)1 << 28) - 1;
	while (first * POOL_CLUSTER_BYTES < end_bytes && !backup_has_cluster(first))
		first++;
	uint64_t last = first;
	while (last * POOL_CLUSTER_BYTES < end_bytes && backup_has_cluster(last))
		last++;
	*run_offset_bytes = u64_min(u64_max(first * POOL_CLUSTER_BYTES, offset_bytes), end_bytes);
	*run_bytes = u64_min(last * POOL_CLUSTER_BYTES, end_bytes) - *run_offset_bytes;
	return backup_reach();
}

/* ---- the job ---- */

static int job_pace(void *ctx, uint64_t bytes)
{
	(void)ctx, (void)bytes;
	fiber_sleep(world_chance(story.pace_ns + 1));
	return 0;
}

static void job_main(void *arg)
{
	static const struct instant_source source = {.read = backup_read, .data_find = backup_data_find};
	struct machine *m = arg;
	struct engine *e;
	for (; !story.is_restored; fiber_sleep(100 * NS_PER_MS)) {
		struct instant_fetch fetch = {.pace = job_pace,
					      .window_bytes = 64 * KiB << w.seed % 3,
					      .checkpoint_ns = 20 * NS_PER_MS};
		if (story.has_no_job ||
		    engine_instant_open(m->engines, &volume_id, rt_now_ns(m->rt) + NS_PER_S, &e))
			continue;
		engine_instant_source_set(e, &source);
		do {
			story.fetch_err = engine_instant_fetch(e, &fetch);
			story.fetch = fetch;
			fiber_sleep(50 * NS_PER_MS);
		} while (story.fetch_err && !engine_instant_check(e));
		engine_instant_source_set(e, NULL);
		engine_close(e);
	}
}

/* ---- clients ---- */

static void event_check(void *ctx, const struct log_event *event)
{
	(void)ctx;
	if (strcmp(event->event, "block.undecided") != 0)
		return;
	CHECK_STR(event->fields[1].key, "offset");
	violate("torn", "block %llu is undecided, and no disk is damaged",
		(unsigned long long)(event->fields[1].u64 / POOL_BLOCK_BYTES));
}

static bool is_wrong_error(int err)
{
	return err && !engine_is_lost(err);
}

static void read_check(struct engine *e, uint8_t *data, uint32_t first, uint32_t count, int *err)
{
	bool may_fail = false;
	*err = engine_read(e, data, (uint64_t)first * SECTOR, (uint64_t)count * SECTOR);
	for (uint32_t s = first; s < first + count; s++) {
		struct sector *sector = &story.sectors[s];
		may_fail |= is_damaged(s) && (sector->possible >> BACKUP & 1);
		if (*err)
			continue;
		unsigned value = sector_value(data + (size_t)(s - first) * SECTOR, s);
		if (value == 64)
			violate("garbage", "sector %u holds what nobody wrote", s);
		else if (!(sector->possible >> value & 1))
			violate("wrong", "sector %u holds %u, not one of %#llx", s, value,
				(unsigned long long)sector->possible);
		else
			sector->possible = (uint64_t)1 << value;
	}
	seen.errors_of_damage += *err == OXE_IO && may_fail;
	if (*err == OXE_IO && may_fail)
		*err = 0;
}

static int extents_check(struct engine *e, uint32_t first, uint32_t count)
{
	struct vol_extent extents[8];
	size_t found = 0;
	int err = engine_extents(e, NULL, (uint64_t)first * SECTOR, (uint64_t)count * SECTOR, extents,
				 ARRAY_COUNT(extents), &found);
	for (const struct vol_extent *x = extents; !err && x < extents + found; x++)
		for (uint32_t i = 0; (x->flags & VOL_EXTENT_ZERO) && i < SECTORS_PER(x->len_bytes); i++)
			if (!(story.sectors[SECTORS_PER(x->offset_bytes) + i].possible >> ZEROES & 1))
				violate("extents", "sector %u is called zero",
					SECTORS_PER(x->offset_bytes) + i);
	return err;
}

static int flush(struct engine *e)
{
	uint64_t began_at = ++story.clock;
	int err = engine_flush(e);
	for (struct sector *s = story.sectors; !err && s < story.sectors + SECTORS; s++)
		if (s->changed_at < began_at)
			s->possible_after_power_loss = s->possible;
	return err;
}

static int change(struct engine *e, enum engine_op op, uint8_t *data, uint32_t first, uint32_t count)
{
	uint8_t values[SECTORS_PER(REQUEST_BYTES)];
	uint64_t offset_bytes = (uint64_t)first * SECTOR, len_bytes = (uint64_t)count * SECTOR;
	unsigned flags = op != ENGINE_TRIM && world_chance(6) == 0 ? VOL_FUA : 0;
	unsigned value = FIRST_WRITTEN + (unsigned)(++story.clock % (64 - FIRST_WRITTEN));
	uint64_t zero_one_in = 1 + world_chance(12);
	if (op == ENGINE_TRIM) {
		count = (uint32_t)(u64_max(u64_align_down(first + count, BLOCK_SECTORS),
					   u64_align_up(first, BLOCK_SECTORS)) -
				   u64_align_up(first, BLOCK_SECTORS));
		first = (uint32_t)u64_align_up(first, BLOCK_SECTORS);
	}
	for (uint32_t i = 0; i < count; i++) {
		struct sector *s = &story.sectors[first + i];
		values[i] = (uint8_t)(op == ENGINE_WRITE && world_chance(zero_one_in) ? value : ZEROES);
		sector_fill(data + (size_t)i * SECTOR, first + i, values[i]);
		s->possible |= (uint64_t)1 << values[i];
		s->possible_after_power_loss |= s->possible;
		s->changed_at = UINT64_MAX;
	}
	int err = op == ENGINE_WRITE  ? engine_write(e, data, offset_bytes, len_bytes, flags)
		  : op == ENGINE_ZERO ? engine_zero(e, offset_bytes, len_bytes, flags)
				      : engine_trim(e, offset_bytes, len_bytes);
	for (uint32_t i = 0; !err && i < count; i++) {
		struct sector *s = &story.sectors[first + i];
		s->possible = (uint64_t)1 << values[i];
		s->changed_at = ++story.clock;
		if (flags)
			s->possible_after_power_loss = s->possible;
	}
	return err;
}

/* Often near where the fetch is, and near where the other clients are. False: the range is in use. */
static bool range_take(const struct machine *m, uint32_t *first, uint32_t *count)
{
	struct instant_status status;
	uint64_t near = hash_u64(sim_now_ns(w.sim) / (100 * NS_PER_MS)) % SECTORS;
	if (world_chance(2) && engines_instant_status(m->engines, &volume_id, &status))
		near = SECTORS_PER(status.done_bytes) + SECTORS - 192;
	*first = (uint32_t)((world_chance(3) ? near + world_chance(192) : world_chance(SECTORS)) % SECTORS);
	uint64_t end = u64_min(
		*first + 1 + world_chance(world_chance(40) ? 12 : SECTORS_PER(REQUEST_BYTES) - 16), SECTORS);
	/* A block cannot be lost in part, so part of a damaged one is not written here. */
	bool is_aligned = world_chance(3) == 0;
	if (is_aligned || is_damaged(*first))
		*first = (uint32_t)u64_align_down(*first, BLOCK_SECTORS);
	if (is_aligned || is_damaged(end - 1))
		end = u64_align_up(end, BLOCK_SECTORS);
	*count = (uint32_t)end - *first;
	for (uint32_t s = *first; s < end; s++)
		if (story.sectors[s].user)
			return false;
	for (uint32_t s = *first; s < end; s++)
		story.sectors[s].user = m;
	return true;
}

static struct engine *served(struct machine *m)
{
	struct engine *e;
	if (engine_open_volume(m->engines, &volume_id, &e))
		return NULL;
	if (engine_wait(e, rt_now_ns(m->rt) + NS_PER_S) == 0)
		return e;
	engine_close(e);
	return NULL;
}

static void client_main(void *arg)
{
	struct machine *m = arg;
	uint8_t *data = mem_alloc_aligned(RT_IO_ALIGN, REQUEST_BYTES);
	story.clients[m - w.machines]++;
	for (; !story.is_over; fiber_sleep(50 * NS_PER_MS)) {
		struct engine *e = served(m);
		int err = 0;
		for (; e && !err && !story.is_over;
		     fiber_sleep(world_chance(world_chance(8) ? NS_PER_MS : 400 * NS_PER_MS))) {
			uint32_t first, count;
			uint64_t kind = world_chance(40);
			if (!range_take(m, &first, &count))
				continue;
			if (kind < 22)
				read_check(e, data, first, count, &err);
			else if (kind < 24)
				err = extents_check(e, first, count);
			else if (kind < 25)
				err = flush(e);
			else
				err = change(e,
					     kind < 35	 ? ENGINE_WRITE
					     : kind < 38 ? ENGINE_ZERO
							 : ENGINE_TRIM,
					     data, first, count);
			for (uint32_t s = first; s < first + count; s++)
				story.sectors[s].user = NULL;
			if (is_wrong_error(err))
				violate("error", "request %llu at sector %u: %s", (unsigned long long)kind,
					first, err_name(err));
			seen.requests++;
		}
		if (e)
			engine_close(e);
	}
	free(data);
	story.clients[m - w.machines]--;
}

/* ---- the story ---- */

static struct node_why why;
static struct node_volume volume;

static void volume_make(void *arg)
{
	struct machine *m = arg;
	const struct volume_spec spec = {
		.id = volume_id, .name = "v", .size_bytes = story.size_bytes, .lba_bytes = SECTOR};
	struct volume_io io;
	bool created;
	fiber_sleep(FAIL_OVER_NS);				  /* a manager leads */
	if (story.is_replicated && story.size_bytes > DISK_BYTES) /* the manager would refuse it */
		CHECK_OK(node_volume_create_mirrored(m->node, "a,b", NULL, &spec, &created, &volume, &why));
	else
		CHECK_OK(story.is_replicated
				 ? manager_volume_create(
					   m->manager, &(struct volume_wish){.replicas = 2 + w.seed / 4 % 2},
					   &spec, &created, &volume, &why)
				 : node_volume_create(m->node, "a", &spec, &created, &volume, &why));
	CHECK_OK(volume_io_open(m->node, &volume_id, &io, &why));
	CHECK_OK(volume_io_mark(&io, INCOMPLETE_INSTANT, &(struct uuid){{9}}, &why));
}

static void work_start(struct machine *m)
{
	fiber_spawn_big(m->rt, "job", job_main, m);
	for (uint32_t i = 0; i < CLIENTS; i++)
		fiber_spawn_big(m->rt, "client", client_main, m);
}

static struct machine *primary(void)
{
	const struct fact_volume *f = facts_volume(&w.machines[0].node->meta->facts, &volume_id);
	machines_for_each (m)
		if (f && uuid_equal(&f->home_id, node_id(m->node)))
			return m;
	return w.machines;
}

static void machine_fail(struct machine *m, bool loses_power)
{
	(loses_power ? machine_power_cut : machine_kill)(m, 0);
	story.clients[m - w.machines] = 0;
	for (struct sector *s = story.sectors; s < story.sectors + SECTORS; s++) {
		if (s->user == m)
			s->user = NULL;
		if (loses_power)
			s->possible |= s->possible_after_power_loss;
	}
}

static void fault(void)
{
	struct machine *m = primary(),
		       *other = &w.machines[(m - w.machines + 1 + world_chance(2)) % MACHINE_COUNT];
	struct incomplete marker;
	char body[40];
	if (engines_incomplete_get(m->engines, &volume_id, &marker))
		seen.faults_in_pass[marker.kind == INCOMPLETE_INSTANT_CLEANUP]++;
	switch (world_chance(story.is_replicated ? 8 : 4)) {
	case 0:
		story.away_until_ns = sim_now_ns(w.sim) + world_chance(3 * NS_PER_S);
		return;
	case 1:
	case 4:
		machine_fail(m, false);
		break;
	case 2:
	case 3:
		machines_for_each (each)
			machine_fail(each, true);
		break;
	case 5:
		machine_fail(m, true);
		break;
	case 6:
		machine_fail(other, world_chance(2));
		break;
	default:
		snprintf(body, sizeof(body), "{\"node\": \"%s\"}", other->name);
		(void)world_call_end(world_call_begin(m, "POST", "/v1/volumes/v/move", body),
				     sim_now_ns(w.sim) + 5 * NS_PER_S, NULL);
		return;
	}
	/* At once, after a fail-over, or after a rebuild elsewhere. */
	static const uint64_t outages_ns[] = {0, 0, FAIL_OVER_NS + 3 * NS_PER_S, REPLACE_NS + FAIL_OVER_NS};
	fiber_sleep(story.is_replicated ? outages_ns[world_chance(ARRAY_COUNT(outages_ns))] : 0);
	machines_for_each (each) {
		if (each->rt)
			continue;
		machine_start(each);
		work_start(each);
	}
}

/* Once nothing is left of the restore, the volume must be right as it is stored. */
static void result_check(void *arg)
{
	struct machine *m = arg;
	struct incomplete marker;
	struct engine *e = served(m);
	if (!e)
		return;
	if (!engines_incomplete_get(m->engines, &volume_id, &marker)) {
		uint8_t *data = mem_alloc_aligned(RT_IO_ALIGN, POOL_CLUSTER_BYTES);
		int err = 0;
		for (uint32_t s = 0, count; !err && s < SECTORS; s += count) {
			count = is_damaged(s)
					? BLOCK_SECTORS
					: (uint32_t)u64_min(SECTORS_PER(POOL_CLUSTER_BYTES), SECTORS - s);
			read_check(e, data, s, count, &err);
			if (is_wrong_error(err))
				violate("error", "the restored volume cannot be read: %s", err_name(err));
		}
		story.is_restored = !err;
		free(data);
	}
	engine_close(e);
}

/* The marker as its primary has it; kind INCOMPLETE_KINDS while that does not serve. */
static struct incomplete marker_now(void)
{
	struct machine *m = primary();
	struct incomplete marker = {.kind = INCOMPLETE_KINDS};
	struct volume_ref ref;
	const struct replicated *v = replicated_find(m->node, &volume_id);
	if (story.is_replicated ? v && v->mirror && mirror_snapshots_are_known(v->mirror)
				: volume_resolve(m->node, "v", &ref, &why) == 0)
		(void)engines_incomplete_get(m->engines, &volume_id, &marker);
	return marker;
}

static void job_check(void)
{
	if (story.fetch.is_unreadable)
		violate("error", "the job cannot read sector %u",
			SECTORS_PER(story.fetch.stuck_offset_bytes));
}

static void director_main(void *arg)
{
	(void)arg;
	rt_call(w.machines[0].rt, volume_make, w.machines);
	machines_for_each (m) {
		struct sim_disk_faults *disk = sim_disk_faults(sim_disk_find(m->sim_node, WORLD_DISK_PATH));
		disk->torn_bytes = 512;
		disk->stall_one_in = 50;
		disk->stall_ns = 30 * NS_PER_MS;
		work_start(m);
	}
	for (uint32_t i = 0; i < FAULTS; i++) {
		/* Half of them come right after the position was stored. */
		UNTIL(marker_now().kind != INCOMPLETE_KINDS);
		const struct incomplete before = marker_now();
		uint64_t until_ns = sim_now_ns(w.sim) + world_chance(4 * NS_PER_S);
		bool is_aimed = world_chance(2);
		UNTIL(sim_now_ns(w.sim) >= until_ns ||
		      (is_aimed &&
		       (marker_now().done_bytes != before.done_bytes || marker_now().kind != before.kind)));
		fault();
	}
	uint64_t deadline_ns = sim_now_ns(w.sim) + 300 * NS_PER_S;
	for (; marker_now().kind != INCOMPLETE_UNKNOWN && sim_now_ns(w.sim) <= deadline_ns;
	     fiber_sleep(5 * NS_PER_MS))
		job_check();
	story.is_over = true;
	UNTIL(story.clients[0] + story.clients[1] + story.clients[2] == 0 || sim_now_ns(w.sim) > deadline_ns);
	if (world_chance(2)) {
		machines_for_each (m)
			machine_fail(m, true);
		machines_for_each (m) {
			machine_start(m);
			work_start(m); /* the marker's deletion may not have been durable yet */
		}
	}
	for (; !story.is_restored && sim_now_ns(w.sim) < deadline_ns; fiber_sleep(100 * NS_PER_MS)) {
		job_check();
		rt_call(primary()->rt, result_check, primary());
	}
	if (!story.is_restored)
		violate("progress", "the restore did not end: %s", err_name(story.fetch_err));
	w.is_done = true;
}

static void world_run(uint64_t seed, void (*director)(void *arg))
{
	struct sim_node *host = world_begin(seed, MACHINE_COUNT);
	for (uint32_t s = 0; s < SECTORS; s++)
		story.sectors[s].possible = story.sectors[s].possible_after_power_loss = (uint64_t)1
											 << backup_value(s);
	fiber_spawn_big(sim_node_rt(host), "director", director, NULL);
	log_sink_set(event_check, NULL, LOG_LEVEL_WARN);
	world_end(host);
}

/* True: a check failed. */
static bool seed_run(uint64_t seed)
{
	story = (struct story){.size_bytes = VOLUME_BYTES,
			       .is_replicated = seed % 2,
			       .pace_ns = (100 + hash_u64(seed) % 200) * NS_PER_MS << seed % 3,
			       .damaged_bytes =
				       seed % 5 < 2 ? hash_u64(seed) % 64 * POOL_CLUSTER_BYTES : UINT64_MAX};
	world_run(seed, director_main);
	return story.violation != NULL;
}

TEST(clients_see_the_backup_and_their_own_changes_through_crashes_and_fail_overs)
{
	const char *one = getenv("OXBOW_SEED"), *many = getenv("OXBOW_SEEDS");
	uint64_t first = one ? strtoull(one, NULL, 10) : 1, last = one	  ? first
								   : many ? strtoull(many, NULL, 10)
									  : SEEDS;
	for (uint64_t seed = first; seed <= last; seed++)
		if (seed_run(seed))
			test_fail(__FILE__, __LINE__, "OXBOW_SEED=%llu: %s: %s", (unsigned long long)seed,
				  story.violation, story.detail);
	printf("%llu requests; %llu faults in the first pass and %llu in the second; %llu reads of damage\n",
	       (unsigned long long)seen.requests, (unsigned long long)seen.faults_in_pass[0],
	       (unsigned long long)seen.faults_in_pass[1], (unsigned long long)seen.errors_of_damage);
	CHECK(one || (seen.faults_in_pass[0] && seen.faults_in_pass[1] && seen.errors_of_damage));
}

TEST(each_planted_bug_is_caught)
{
	/* The search begins at the seed that caught it last. */
	static const struct {
		const char *name;
		unsigned mutant;
		uint64_t seed;
	} bugs[] = {
		{"a write stores zero sectors as they are", INSTANT_MUTANT_WRITE_KEEPS_ZEROES, 1},
		{"a zero or trim leaves no tombstones", INSTANT_MUTANT_ZERO_WITHOUT_TOMBSTONES, 1},
		{"the fetch overwrites what is there", INSTANT_MUTANT_FETCH_OVERWRITES, 1},
		{"the fetch does not lock its range", INSTANT_MUTANT_NO_RANGE_LOCK, 22},
		{"the position counts without being stored", INSTANT_MUTANT_POSITION_NOT_STORED, 1},
		{"an earlier primary's tombstones are left", INSTANT_MUTANT_FORGETS_OLD_TOMBSTONES, 1},
		{"absent ranges are reported as holes", INSTANT_MUTANT_ABSENT_IS_A_HOLE, 1},
		{"damage becomes zeroes", INSTANT_MUTANT_DAMAGE_IS_ZEROES, 1},
		{"damage costs blocks that were written", INSTANT_MUTANT_LOSES_WRITTEN_BLOCKS, 1},
	};
	static_assert(ARRAY_COUNT(bugs) + 1 == INSTANT_MUTANTS_END - INSTANT_MUTANT_WRITE_KEEPS_ZEROES,
		      "all but the one of overtaken()");
	for (size_t i = 0; i < ARRAY_COUNT(bugs); i += test_sweep_step()) {
		uint64_t seed = bugs[i].seed;
		mutant_active = bugs[i].mutant;
		while (seed < bugs[i].seed + 100 && !seed_run(seed))
			seed++;
		mutant_active = 0;
		if (!story.violation)
			test_fail(__FILE__, __LINE__, "not caught: %s", bugs[i].name);
		printf("%s: seed %llu: %s\n", bugs[i].name, (unsigned long long)seed, story.detail);
	}
}

/* ---- directed stories, on the first machine ---- */

static struct machine *const home = &w.machines[0];
static void (*directed)(struct engine *e, uint8_t *data);

static void directed_main(void *arg)
{
	uint8_t *data = mem_alloc_aligned(RT_IO_ALIGN, POOL_CLUSTER_BYTES);
	volume_make(arg);
	fiber_spawn_big(home->rt, "job", job_main, home);
	struct engine *e = served(home);
	CHECK(e);
	directed(e, data);
	free(data);
	w.is_done = true;
}

static void directed_start(void *arg)
{
	(void)arg;
	fiber_spawn_big(home->rt, "directed", directed_main, home);
}

static void directed_run(void (*fn)(struct engine *e, uint8_t *data), uint64_t size_bytes,
			 uint64_t damaged_bytes)
{
	directed = fn;
	for (uint64_t seed = 1; seed <= 2; seed++) {
		story = (struct story){.size_bytes = size_bytes,
				       .is_replicated = seed == 2,
				       .damaged_bytes = damaged_bytes,
				       .has_no_job = true};
		world_run(seed, directed_start);
		CHECK_STR(story.detail, "");
	}
}

static void largest(struct engine *e, uint8_t *data)
{
	const uint64_t last = VOLUME_SIZE_MAX / SECTOR - 1, trimmed = VOLUME_SIZE_MAX / 2 / SECTOR - 1;
	story.has_no_job = false;
	story.pace_ns = 10 * NS_PER_S;
	CHECK(backup_value(last) == BACKUP && backup_value(trimmed) == BACKUP);
	CHECK_OK(engine_read(e, data, last * SECTOR, SECTOR));
	CHECK_EQ(sector_value(data, last), BACKUP);
	CHECK_OK(engine_trim(e, VOLUME_SIZE_MAX / 2 - GiB, 2 * GiB));
	CHECK_EQ(marker_now().kind, INCOMPLETE_INSTANT);
	UNTIL(marker_now().kind == INCOMPLETE_UNKNOWN);
	CHECK_OK(engine_read(e, data, trimmed * SECTOR, SECTOR));
	CHECK_EQ(sector_value(data, trimmed), ZEROES);
	CHECK_OK(node_volume_get(home->node, "v", &volume, &why));
	CHECK(volume.info.own_bytes <= 8 * (uint64_t)POOL_CLUSTER_BYTES);
}

TEST(the_largest_volume_is_served_at_once_and_stays_sparse)
{
	directed_run(largest, VOLUME_SIZE_MAX, UINT64_MAX);
}

static void partly_written(struct engine *e, uint8_t *data)
{
	const uint64_t block = story.damaged_bytes + POOL_BLOCK_BYTES;
	sector_fill(data, block / SECTOR, FIRST_WRITTEN);
	CHECK_OK(engine_write(e, data, block, SECTOR, 0));
	story.has_no_job = false;
	UNTIL(story.fetch_err == OXE_CORRUPT);
	CHECK_EQ(story.fetch.stuck_offset_bytes, block);
	CHECK_OK(engine_read(e, data, block, SECTOR));
	CHECK_EQ(sector_value(data, block / SECTOR), FIRST_WRITTEN);
	CHECK_ERR(engine_read(e, data, block + SECTOR, SECTOR), OXE_IO);
	CHECK_OK(engine_zero(e, block + SECTOR, POOL_BLOCK_BYTES - SECTOR, 0));
	UNTIL(marker_now().kind == INCOMPLETE_UNKNOWN);
	CHECK_OK(engine_read(e, data, block, POOL_BLOCK_BYTES));
	CHECK_EQ(sector_value(data, block / SECTOR), FIRST_WRITTEN);
	CHECK(bytes_are_zero(data + SECTOR, POOL_BLOCK_BYTES - SECTOR));
	CHECK_ERR(engine_read(e, data, block + POOL_BLOCK_BYTES, SECTOR), OXE_IO);
}

TEST(a_write_to_part_of_a_damaged_block_is_kept_and_the_restore_ends_once_the_rest_is_written)
{
	directed_run(partly_written, VOLUME_BYTES, MiB);
}

/* On every disk that has this block. A second call undoes it. */
static void block_rot(const uint8_t *data)
{
	uint8_t page[POOL_BLOCK_BYTES];
	uint32_t count = 0;
	machines_for_each (m) {
		struct sim_disk *disk = sim_disk_find(m->sim_node, WORLD_DISK_PATH);
		for (uint64_t at = 0; at < DISK_BYTES; at += sizeof(page)) {
			if (!sim_disk_was_written(disk, at))
				continue;
			sim_disk_peek(disk, page, sizeof(page), at);
			if (memcmp(page, data, SECTOR) != 0)
				continue;
			sim_disk_flip_bit(disk, at + SECTOR, 0);
			count++;
		}
	}
	CHECK(count > 0);
}

static enum incomplete_kind aimed_pass;

/* One block has a client's data with the CRC of the backup's, and the next has a client's sector, a tombstone, and in the first pass absent sectors. */
static void rotted(struct engine *e, uint8_t *data)
{
	uint32_t fetched = BLOCK_SECTORS;
	while (backup_value(fetched) != BACKUP)
		fetched += BLOCK_SECTORS;
	const uint32_t written = fetched + BLOCK_SECTORS;
	uint8_t *written_data = data + POOL_BLOCK_BYTES;
	for (uint32_t i = 0; i < BLOCK_SECTORS; i++)
		sector_fill(data + (size_t)i * SECTOR, fetched + i, backup_value(fetched + i));
	sector_fill(written_data, written, FIRST_WRITTEN);
	sector_fill(written_data + SECTOR, written + 1, ZEROES);
	story.sectors[written].possible = 1u << FIRST_WRITTEN;
	story.sectors[written + 1].possible = 1u << ZEROES;
	uint8_t *later = data + (size_t)2 * POOL_BLOCK_BYTES;
	static const uint8_t polynomial[] = {0xf1, 0x76, 0xec, 0x05, 0x01};
	memcpy(later, data, POOL_BLOCK_BYTES);
	for (size_t i = 0; i < sizeof(polynomial); i++)
		later[i] ^= polynomial[i];
	CHECK_EQ(crc32c(0, later, POOL_BLOCK_BYTES), crc32c(0, data, POOL_BLOCK_BYTES));
	CHECK_OK(instant_stored(e)->write(e, later, (uint64_t)fetched * SECTOR, POOL_BLOCK_BYTES, VOL_FUA));
	CHECK_OK(engine_write(e, written_data, (uint64_t)written * SECTOR, (uint64_t)2 * SECTOR, VOL_FUA));
	story.has_no_job = false;
	story.pace_ns = NS_PER_S;
	UNTIL(marker_now().kind == aimed_pass);
	block_rot(later);
	block_rot(written_data);

	UNTIL(story.fetch_err);
	CHECK_EQ(story.fetch.stuck_offset_bytes, (uint64_t)fetched * SECTOR);
	CHECK_ERR(engine_read(e, later, (uint64_t)fetched * SECTOR, SECTOR), OXE_IO);
	CHECK_OK(engine_write(e, data, (uint64_t)fetched * SECTOR, POOL_BLOCK_BYTES, VOL_FUA));

	UNTIL(story.fetch.stuck_offset_bytes > (uint64_t)fetched * SECTOR);
	CHECK_ERR(story.fetch_err, OXE_CORRUPT);
	CHECK(story.fetch.is_unreadable);
	CHECK_EQ(story.fetch.stuck_offset_bytes, (uint64_t)written * SECTOR);
	CHECK_EQ(marker_now().kind, aimed_pass);
	CHECK_ERR(engine_read(e, data, (uint64_t)written * SECTOR, SECTOR), OXE_IO);

	block_rot(written_data);
	UNTIL(marker_now().kind == INCOMPLETE_UNKNOWN);
	result_check(home);
	CHECK(story.is_restored);
}

TEST(a_block_that_rots_in_the_volume_is_waited_for_even_if_the_backup_has_a_version_with_the_same_crc)
{
	for (unsigned i = 0; i < 4; i++) {
		world_stores_crcs = i < 2;
		aimed_pass = i % 2 ? INCOMPLETE_INSTANT_CLEANUP : INCOMPLETE_INSTANT;
		directed_run(rotted, VOLUME_BYTES, UINT64_MAX);
	}
}

/* The block has the backup's data, as after a read by a client. */
static void rotted_unchanged(struct engine *e, uint8_t *data)
{
	uint32_t fetched = BLOCK_SECTORS;
	while (backup_value(fetched) != BACKUP)
		fetched += BLOCK_SECTORS;
	for (uint32_t i = 0; i < BLOCK_SECTORS; i++)
		sector_fill(data + (size_t)i * SECTOR, fetched + i, backup_value(fetched + i));
	CHECK_OK(instant_stored(e)->write(e, data, (uint64_t)fetched * SECTOR, POOL_BLOCK_BYTES, VOL_FUA));
	block_rot(data);
	story.has_no_job = false;
	UNTIL(marker_now().kind == INCOMPLETE_UNKNOWN);
	result_check(home);
	CHECK(story.is_restored);
}

TEST(a_block_that_rots_in_a_plain_volume_is_repaired_from_the_backup_if_a_hash_proves_it)
{
	directed_run(rotted_unchanged, VOLUME_BYTES, UINT64_MAX);
}

static void neighbour_read(void *e)
{
	_Alignas(RT_IO_ALIGN) uint8_t data[SECTOR];
	fiber_sleep(NS_PER_MS);
	sim_disk_faults(sim_disk_find(home->sim_node, WORLD_DISK_PATH))->stall_one_in = 0;
	CHECK_OK(engine_read(e, data, 0, SECTOR));
}

/* A read finds one block absent and the next written. While the disk keeps it, another read fills the first one's cluster. */
static void overtaken(struct engine *e, uint8_t *data)
{
	struct sim_disk_faults *disk = sim_disk_faults(sim_disk_find(home->sim_node, WORLD_DISK_PATH));
	const uint32_t first = SECTORS_PER(POOL_CLUSTER_BYTES) - BLOCK_SECTORS;
	int err;
	story.has_no_job = false;
	story.pace_ns = 3000 * NS_PER_S;
	CHECK_OK(change(e, ENGINE_ZERO, data, first + BLOCK_SECTORS, BLOCK_SECTORS));
	CHECK_OK(engine_flush(e));
	fiber_sleep(
		1370 *
		NS_PER_MS); /* the job gives it the backup; timers of whole seconds have no request in flight */
	disk->stall_one_in = 1;
	disk->stall_ns = NS_PER_S;
	fiber_spawn_big(home->rt, "neighbour", neighbour_read, e);
	read_check(e, data, first, 2 * BLOCK_SECTORS, &err);
	CHECK_OK(err);
}

TEST(a_slow_read_does_not_take_what_was_absent_for_zeroes)
{
	directed_run(overtaken, VOLUME_BYTES, UINT64_MAX);
	mutant_active = INSTANT_MUTANT_TRUSTS_LATER_POSITION;
	story = (struct story){.size_bytes = VOLUME_BYTES, .damaged_bytes = UINT64_MAX, .has_no_job = true};
	world_run(1, directed_start);
	mutant_active = 0;
	CHECK(story.violation);
}

/* Every other block gets one sector of data and four of zeroes, so both passes rewrite it. */
static void blocks_write_partly(void *arg)
{
	_Alignas(RT_IO_ALIGN) uint8_t data[2 * SECTOR] = {0};
	struct engine *e = served(arg);
	CHECK(e);
	for (uint32_t s = 0; s < SECTORS_PER(MiB); s += 2 * BLOCK_SECTORS) {
		sector_fill(data + SECTOR, s + 1, FIRST_WRITTEN);
		CHECK_OK(engine_write(e, data, (uint64_t)s * SECTOR, sizeof(data), 0));
		CHECK_OK(engine_zero(e, (uint64_t)(s + 2) * SECTOR, (uint64_t)3 * SECTOR, 0));
		for (uint32_t i = 0; i < 5; i++)
			story.sectors[s + i].possible = 1u << (i == 1 ? FIRST_WRITTEN : ZEROES);
	}
	CHECK_OK(flush(e));
	engine_close(e);
}

/* Whether a disk has, perhaps only in its cache, the first block as that pass leaves it. */
static bool is_rewritten(struct sim_disk *disk)
{
	uint8_t page[POOL_BLOCK_BYTES];
	for (uint64_t at = 0; at < DISK_BYTES; at += sizeof(page)) {
		if (!sim_disk_was_written(disk, at))
			continue;
		sim_disk_peek(disk, page, sizeof(page), at);
		if (sector_value(page + SECTOR, 1) == FIRST_WRITTEN &&
		    (aimed_pass == INCOMPLETE_INSTANT
			     ? !bytes_are_zero(page + (size_t)5 * SECTOR, (size_t)3 * SECTOR)
			     : bytes_are_zero(page, SECTOR)))
			return true;
	}
	return false;
}

static void torn_main(void *arg)
{
	uint8_t sector[SECTOR];
	uint64_t at = 0;
	(void)arg;
	rt_call(home->rt, volume_make, home);
	rt_call(home->rt, blocks_write_partly, home);
	struct machine *holder = home;
	for (;; at += POOL_BLOCK_BYTES) {
		if (at == DISK_BYTES) {
			holder++;
			at = 0;
		}
		sim_disk_peek(sim_disk_find(holder->sim_node, WORLD_DISK_PATH), sector, SECTOR, at + SECTOR);
		if (sector_value(sector, 1) == FIRST_WRITTEN)
			break;
	}
	fiber_spawn_big(home->rt, "job", job_main, home);
	struct sim_disk *disk = sim_disk_find(holder->sim_node, WORLD_DISK_PATH);
	while (!is_rewritten(disk))
		for (const uint64_t writes = sim_disk_counts(disk)->writes;
		     sim_disk_counts(disk)->writes == writes;)
			fiber_sleep(100 * NS_PER_US);
	fiber_sleep(world_chance(5 * NS_PER_MS));
	machines_for_each (m) {
		sim_disk_faults(sim_disk_find(m->sim_node, WORLD_DISK_PATH))->torn_bytes = SECTOR;
		machine_fail(m, true);
	}
	machines_for_each (m) {
		machine_start(m);
		fiber_spawn_big(m->rt, "job", job_main, m);
	}
	for (; !story.is_restored; fiber_sleep(100 * NS_PER_MS)) {
		CHECK(!story.fetch.is_unreadable);
		rt_call(primary()->rt, result_check, primary());
	}
	w.is_done = true;
}

TEST(a_power_cut_that_tears_the_writes_of_either_pass_costs_no_flushed_data)
{
	for (uint64_t seed = 0; seed < 64; seed += test_sweep_step()) {
		story = (struct story){
			.size_bytes = VOLUME_BYTES, .is_replicated = true, .damaged_bytes = UINT64_MAX};
		aimed_pass = seed % 2 ? INCOMPLETE_INSTANT_CLEANUP : INCOMPLETE_INSTANT;
		world_run(seed, torn_main);
		CHECK_STR(story.detail, "");
	}
}

static void abandon_later(void *e)
{
	struct instant_status status;
	fiber_sleep(60 * NS_PER_S);
	CHECK(engines_instant_status(home->engines, &volume_id, &status));
	CHECK(status.waiting_count == 1 && status.waiting_ns > 50 * NS_PER_S);
	engine_abandon(e);
}

static void target_unreachable(struct engine *e, uint8_t *data)
{
	story.away_until_ns = UINT64_MAX;
	story.has_no_job = false;
	CHECK_OK(engine_zero(e, 0, SECTOR, 0));
	CHECK_OK(engine_read(e, data, 0, SECTOR));
	CHECK(bytes_are_zero(data, SECTOR));
	fiber_spawn(home->rt, "abandon", abandon_later, e);
	CHECK_ERR(engine_read(e, data, SECTOR, SECTOR), OXE_SHUTDOWN);
	CHECK_ERR(node_volume_delete(home->node, "v", &why), OXE_BUSY);
	engine_close(e);
	CHECK_OK(node_volume_get(home->node, "v", &volume, &why));
	CHECK_EQ(volume.info.open_count, 0);
	CHECK_OK(node_volume_delete(home->node, "v", &why));
}

TEST(without_the_backup_writes_go_on_and_reads_wait_until_their_client_leaves_and_the_volume_can_be_deleted)
{
	directed_run(target_unreachable, VOLUME_BYTES, UINT64_MAX);
}
