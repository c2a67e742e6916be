/* frees_test.c: what the store says about space, against what deleting really frees. */
#include "base/prng.h"
#include "base/test.h"
#include "data/store/pool_usage.h"
#include "data/store/trash.h"
#include "host/host.h"

#include <stdio.h>

#define WINDOW_BYTES (252 * 64 * KiB)
#define VOLUMES	     4u
#define DAY	     24u

static struct pool *pool;
static struct prng rng;
static uint32_t serial;

static struct uuid id_new(char name[POOL_NAME_MAX + 1])
{
	struct uuid id = {{[6] = 0x40, [8] = 0x80}};
	snprintf(name, POOL_NAME_MAX + 1, "n%u", ++serial);
	memcpy(&id, &serial, sizeof(serial));
	return id;
}

static void pool_start(bool is_new)
{
	struct rt_disk *disk;
	struct pool_format_spec spec = {};
	spec.id = id_new(spec.name);
	CHECK_OK(rt_disk_open(rt_current(), "mem:1073741824:frees", 0, 0, &disk));
	if (is_new)
		CHECK_OK(pool_format(disk, &spec, true));
	CHECK_OK(pool_open(disk, NULL, &pool));
}

static void test_main(void *body)
{
	pool_start(true);
	((void (*)(void))body)();
	CHECK_OK(pool_close(pool));
	host_rt_stop(rt_current());
}

#define POOL_TEST(name)                                                                                      \
	static void name##_body(void);                                                                       \
	TEST(name)                                                                                           \
	{                                                                                                    \
		struct rt *rt = host_rt_new(&(struct host_options){0});                                      \
		fiber_spawn(rt, "test", test_main, (void *)name##_body);                                     \
		host_rt_run(rt);                                                                             \
		host_rt_free(rt);                                                                            \
	}                                                                                                    \
	static void name##_body(void)

static struct uuid volume_new(uint64_t size_bytes, const struct uuid *origin)
{
	struct volume_spec spec = {.size_bytes = size_bytes};
	spec.id = id_new(spec.name);
	CHECK_OK(origin ? volume_clone(pool, &spec, origin, false) : volume_create(pool, &spec));
	return spec.id;
}

static struct uuid snapshot_new(const struct uuid *volume)
{
	char name[POOL_NAME_MAX + 1];
	const struct uuid id = id_new(name);
	CHECK_OK(snapshot_create(pool, volume, &id, name, NULL));
	return id;
}

static void change(const struct uuid *volume, uint64_t offset_bytes, uint64_t len_bytes, bool trims)
{
	static _Alignas(4096) uint8_t data[128 * KiB];
	struct vol *vol;
	memset(data, 1, len_bytes);
	CHECK_OK(vol_open(pool, volume, &vol));
	CHECK_OK(trims ? vol_trim(vol, offset_bytes, len_bytes)
		       : vol_write(vol, data, offset_bytes, len_bytes, 0));
	vol_close(vol);
}

static struct pool_stats stats(void)
{
	struct pool_stats s;
	pool_stats(pool, &s);
	return s;
}

/* Also checks that all of it is in an account. */
static uint64_t settled_data_bytes(void)
{
	size_t count;
	uint64_t bytes = 0;
	CHECK_OK(pool_jobs_wait(pool));
	struct space_account *all = pool_accounts(pool, &count);
	for (size_t i = 0; i < count * SPACE_USES; i++)
		bytes += all[i / SPACE_USES].bytes[i % SPACE_USES];
	free(all);
	CHECK_EQ(bytes, stats().data_bytes);
	return bytes;
}

static uint64_t range_frees(const struct uuid *ids, size_t count)
{
	uint64_t bytes = 0;
	for (uint64_t offset_bytes = 0; offset_bytes != FREES_END;)
		CHECK_OK(snapshots_frees_step(pool, ids, count, &offset_bytes, &bytes));
	return bytes;
}

static uint64_t one_frees(const struct uuid *id)
{
	struct snapshot_frees f = {FREES_UNKNOWN};
	while (f.state != FREES_EXACT)
		CHECK_OK(snapshot_frees_step(pool, id, &f));
	return f.bytes;
}

POOL_TEST(deleting_frees_what_was_counted_among_clones_reverts_and_trims)
{
	struct uuid volumes[VOLUMES];
	char name[POOL_NAME_MAX + 1];
	unsigned freeing = 0;
	prng_seed(&rng, 1);
	for (unsigned i = 0; i < VOLUMES; i++)
		volumes[i] = volume_new(8 * WINDOW_BYTES, NULL);
	for (unsigned step = 0; step < 2500; step++) {
		struct uuid *v = &volumes[prng_below(&rng, VOLUMES)],
			    *other = &volumes[prng_below(&rng, VOLUMES)];
		size_t count;
		struct uuid *ids = volume_snapshot_ids(pool, v, &count);
		const uint64_t roll = prng_below(&rng, 100), at = prng_below(&rng, count ? count : 1);
		const uint64_t before_bytes = settled_data_bytes();
		if (count) /* what was remembered must not outlive a change */
			CHECK_EQ(one_frees(&ids[at]), range_frees(&ids[at], 1));
		if (roll < 60) {
			const uint64_t edge_bytes = (1 + 3 * prng_below(&rng, 3)) * WINDOW_BYTES;
			const uint64_t offset_bytes = edge_bytes - prng_below(&rng, 32) * 4 * KiB;
			change(v, offset_bytes, (1 + prng_below(&rng, 24)) * 4 * KiB, roll < 12);
		} else if (roll < 84 || !count) {
			snapshot_new(v);
		} else if (roll < 88) {
			const struct uuid head = id_new(name);
			CHECK_OK(volume_revert(pool, v, &ids[at], &head));
		} else if (roll < 91) {
			const struct uuid clone = volume_new(0, &ids[at]);
			CHECK_OK(volume_delete(pool, other));
			*other = clone;
		} else if (roll < 92) {
			CHECK_OK(volume_flatten(pool, v, true));
		} else {
			const size_t length = 1 + prng_below(&rng, count - at);
			const uint64_t bytes = range_frees(&ids[at], length);
			for (size_t i = 0; i < length; i++)
				CHECK_OK(snapshot_delete(pool, &ids[at + i]));
			CHECK_EQ(before_bytes - settled_data_bytes(), bytes);
			freeing += bytes > 0;
		}
		free(ids);
	}
	CHECK(freeing > 50);
}

POOL_TEST(a_deletion_that_is_under_way_is_not_counted_again)
{
	const struct uuid v = volume_new(GiB, NULL);
	struct uuid s[2];
	for (unsigned i = 0; i < 3; i++) {
		for (uint64_t at = 0; at < 64; at++)
			change(&v, at * MiB, 64 * KiB, false);
		if (i < 2)
			s[i] = snapshot_new(&v);
	}
	CHECK_EQ(volume_space(pool, &v).delta_bytes, 8 * MiB);
	CHECK_OK(snapshot_delete(pool, &s[1]));
	CHECK(stats().data_bytes > 8 * MiB);
	CHECK_EQ(one_frees(&s[0]), 4 * MiB);
}

POOL_TEST(a_day_of_snapshots_of_2_tib_is_counted_at_the_cost_of_its_changes)
{
	const struct uuid v = volume_new(2 * TiB, NULL);
	struct uuid s[DAY];
	for (uint64_t at = 0; at < 2 * TiB; at += GiB)
		change(&v, at, 4 * KiB, false);
	for (unsigned i = 0; i < DAY; i++) {
		s[i] = snapshot_new(&v);
		change(&v, TiB, 4 * KiB, false);
	}
	CHECK_OK(pool_close(pool));
	pool_start(false);
	const uint64_t before = stats().cache_misses;
	for (unsigned i = 0; i < DAY; i++) {
		struct snapshot_frees f;
		CHECK_OK(snapshot_frees_step(pool, &s[i], &f));
		CHECK_EQ(f.state, FREES_EXACT);
		CHECK_EQ(f.bytes, 4 * KiB);
	}
	CHECK(stats().cache_misses - before <= UINT64_C(5) * DAY);
}

static void scattered_count(uint64_t gap_bytes)
{
	const uint64_t places = 2000, bytes = places / 2 * 4 * KiB;
	const struct uuid v = volume_new(places * gap_bytes, NULL);
	struct snapshot_frees f;
	for (uint64_t i = 0; i < places; i++)
		change(&v, i * gap_bytes, 4 * KiB, false);
	const struct uuid s = snapshot_new(&v);
	for (uint64_t i = places / 2; i < places; i++)
		change(&v, i * gap_bytes, 4 * KiB, false);
	for (unsigned i = 0; i < 8; i++)
		CHECK_OK(snapshot_frees_step(pool, &s, &f));
	CHECK_EQ(f.state, FREES_ESTIMATED);
	CHECK(f.bytes > bytes * 9 / 10 && f.bytes < bytes * 11 / 10);
	for (uint64_t steps = 0; f.state != FREES_EXACT; steps++) {
		CHECK(steps < places);
		change(&v, MiB, 4 * KiB, false);
		CHECK_OK(snapshot_frees_step(pool, &s, &f));
	}
	CHECK_EQ(f.bytes, bytes);
	snapshot_new(&v);
	CHECK_EQ(one_frees(&s), bytes);
	change(&v, 0, 4 * KiB, false);
	CHECK_OK(snapshot_frees_step(pool, &s, &f));
	CHECK(f.state == FREES_EXACT && f.bytes == bytes);
}

POOL_TEST(scattered_changes_are_estimated_early_and_counted_once_beside_a_writer)
{
	scattered_count(WINDOW_BYTES);
	scattered_count(GiB);
}

POOL_TEST(a_rebuilt_replica_has_its_snapshots_in_the_order_of_its_chain)
{
	const struct uuid v = volume_new(GiB, NULL);
	struct volume_spec fresh = {.size_bytes = GiB};
	struct volume_info info;
	struct uuid s[3];
	char name[POOL_NAME_MAX + 1];
	size_t count;
	fresh.id = id_new(fresh.name);
	fresh.name[0] = '~';
	CHECK_OK(volume_create_fresh(pool, &fresh));
	s[2] = id_new(name);
	CHECK_OK(layer_seal(pool, &fresh.id, &s[2], name, 0, NULL));
	s[0] = snapshot_new(&v);
	s[1] = snapshot_new(&v);
	CHECK_OK(volume_get_any(pool, &fresh.id, &info));
	CHECK_OK(volume_graft(pool, &v, &fresh.id, &info.head_id));
	struct uuid *ids = volume_snapshot_ids(pool, &v, &count);
	CHECK(count == 3 && memcmp(ids, s, sizeof(s)) == 0);
	free(ids);
}

/* ---- the trash (S11) ---- */

static struct uuid trashed(const struct uuid *volume)
{
	const struct trash_spec spec = {.id = rt_random_uuid(rt_current()), .keep_s = 3600, .note = "note"};
	CHECK_OK(volume_trash(pool, volume, &spec));
	return spec.id;
}

#define WRITERS	   8u
#define PART_BYTES (4 * MiB)

static void writer_main(void *writers)
{
	const struct uuid volume = volume_new(PART_BYTES, NULL);
	for (uint64_t at = 0; at < PART_BYTES; at += 64 * KiB)
		change(&volume, at, 64 * KiB, false);
	group_done(writers);
}

/* Nobody calls pool_trash_tend, and the only other job would never end. */
POOL_TEST(writers_get_the_space_of_the_trash_and_no_more_of_it)
{
	struct rt_disk *disk;
	struct rt_group writers;
	struct pool_format_spec spec = {};
	spec.id = id_new(spec.name);
	CHECK_OK(pool_close(pool));
	CHECK_OK(rt_disk_open(rt_current(), "mem:100663296:trash", 0, 0, &disk));
	CHECK_OK(pool_format(disk, &spec, true));
	CHECK_OK(pool_open(disk, &(struct pool_options){.background_bytes_per_s = 1}, &pool));
	const struct uuid large = volume_new(GiB, NULL), template = volume_new(GiB, NULL);
	for (uint64_t at = 0; at < 2 * MiB; at += 128 * KiB)
		change(&template, at, 128 * KiB, false);
	const struct uuid snapshot = snapshot_new(&template), clone = volume_new(GiB, &snapshot);
	CHECK_OK(volume_flatten(pool, &clone, true));
	const struct uuid shared_entry = trashed(&template);
	for (uint64_t at = 0; stats().free_bytes > stats().reserve_bytes + PART_BYTES; at += 128 * KiB)
		change(&large, at, 128 * KiB, false);
	const struct uuid large_entry = trashed(&large);
	CHECK(pool_trash_has(pool, &large_entry) && stats().data_bytes < 3 * MiB && !stats().snapshot_count);

	group_init(&writers);
	group_add(&writers, WRITERS);
	for (unsigned i = 0; i < WRITERS; i++)
		fiber_spawn(rt_current(), "writer", writer_main, &writers);
	group_wait(&writers);
	CHECK(!pool_trash_has(pool, &large_entry));

	struct snapshot_info found;
	struct volume_info info;
	CHECK_OK(volume_untrash(pool, &shared_entry, &template, "back"));
	CHECK_OK(snapshot_get(pool, &snapshot, &found));
	pool_set_background_rate(pool, 0);
	CHECK_EQ(settled_data_bytes(), WRITERS * PART_BYTES + 4 * MiB);
	CHECK_OK(volume_get(pool, &clone, &info));
	CHECK(!info.is_clone); /* the job that gave way has gone on */
}

static void pool_replace(const char *path)
{
	struct rt_disk *disk;
	struct pool_format_spec spec = {};
	spec.id = id_new(spec.name);
	CHECK_OK(pool_close(pool));
	CHECK_OK(rt_disk_open(rt_current(), path, 0, 0, &disk));
	CHECK_OK(pool_format(disk, &spec, true));
	CHECK_OK(pool_open(disk, NULL, &pool));
}

static void trash_settle(void)
{
	do {
		pool_trash_tend(pool);
		CHECK_OK(pool_jobs_wait(pool));
	} while (pool_trash_is_due(pool));
}

/* A count is repeated only after a while, and a start makes it anew. */
static void trash_recount(void)
{
	CHECK_OK(pool_close(pool));
	pool_start(false);
	trash_settle();
}

static uint64_t really_used_bytes(void)
{
	struct pool_stats s;
	CHECK_OK(pool_jobs_wait(pool));
	pool_stats_with_trash(pool, &s);
	return s.data_bytes;
}

/* NULL: of all entries. */
static uint64_t listed_bytes(const struct uuid *entry)
{
	size_t count;
	uint64_t bytes = 0;
	struct trash_entry *all = pool_trash_list(pool, &count);
	for (size_t i = 0; i < count; i++)
		bytes += !entry || uuid_equal(&all[i].id, entry) ? all[i].held_bytes : 0;
	free(all);
	return bytes;
}

static uint64_t own_bytes(const struct uuid *volume)
{
	struct volume_info info;
	CHECK_OK(volume_get(pool, volume, &info));
	return info.own_bytes;
}

static void write_all(const struct uuid *volume, uint64_t len_bytes)
{
	for (uint64_t at = 0; at < len_bytes; at += 128 * KiB)
		change(volume, at, 128 * KiB, false);
}

/* As a backup program leaves it. */
static struct uuid clone_trashed(const struct uuid *volume)
{
	const struct uuid snapshot = snapshot_new(volume), clone = volume_new(0, &snapshot),
			  entry = trashed(&clone);
	CHECK_OK(snapshot_delete(pool, &snapshot));
	return entry;
}

POOL_TEST(snapshots_that_only_the_trash_pins_are_free_space_and_listed)
{
	const struct uuid volume = volume_new(GiB, NULL);
	struct uuid entries[4];
	write_all(&volume, 8 * MiB);
	for (unsigned i = 0; i < ARRAY_COUNT(entries); i++) {
		entries[i] = clone_trashed(&volume);
		write_all(&volume, (i + 1) * MiB);
	}
	trash_settle();
	CHECK_EQ(settled_data_bytes(), 8 * MiB);
	CHECK_EQ(own_bytes(&volume), 8 * MiB);
	for (unsigned i = 0; i < ARRAY_COUNT(entries); i++)
		CHECK_EQ(listed_bytes(&entries[i]), (i + 1) * MiB);

	write_all(&volume, 8 * MiB); /* which pays for a new count */
	trash_settle();
	CHECK_EQ(listed_bytes(&entries[3]), 8 * MiB);

	for (unsigned i = 0; i < 2; i++) {
		const uint64_t expected_bytes = really_used_bytes() - listed_bytes(&entries[i]);
		CHECK_OK(volume_delete(pool, &entries[i]));
		CHECK_EQ(stats().data_bytes, 8 * MiB);
		CHECK_EQ(really_used_bytes(), expected_bytes);
	}

	/* The last overlap reached down into what this one reads again. */
	const struct uuid back = rt_random_uuid(rt_current());
	CHECK_OK(volume_untrash(pool, &entries[2], &back, "back"));
	CHECK(listed_bytes(NULL) <= 3 * MiB);
	trash_settle();
	CHECK_EQ(listed_bytes(NULL), 3 * MiB);
}

POOL_TEST(purging_frees_what_the_trash_counted_among_clones_reverts_and_trims)
{
	struct uuid volumes[VOLUMES], entries[40];
	char name[POOL_NAME_MAX + 1];
	unsigned pinning = 0;
	prng_seed(&rng, 2);
	for (unsigned i = 0; i < VOLUMES; i++)
		volumes[i] = volume_new(4 * WINDOW_BYTES, NULL);
	for (unsigned round = 0; round < 12; round++) {
		unsigned entry_count = 0;
		for (unsigned step = 0; step < 150 && entry_count < ARRAY_COUNT(entries); step++) {
			struct uuid *v = &volumes[prng_below(&rng, VOLUMES)],
				    *other = &volumes[prng_below(&rng, VOLUMES)];
			size_t count;
			struct uuid *ids = volume_snapshot_ids(pool, v, &count);
			const uint64_t roll = prng_below(&rng, 100), at = prng_below(&rng, count ? count : 1);
			if (roll < 65) {
				change(v,
				       (1 + prng_below(&rng, 3)) * WINDOW_BYTES - 128 * KiB +
					       prng_below(&rng, 48) * 4096,
				       (1 + prng_below(&rng, 32)) * 4096, roll < 10);
			} else if (roll < 75) {
				entries[entry_count++] = clone_trashed(v);
			} else if (roll < 85 || !count) {
				(void)snapshot_new(v);
			} else if (roll < 92) {
				CHECK_OK(snapshot_delete(pool, &ids[at]));
			} else if (roll < 95) {
				const struct uuid head = id_new(name);
				entries[entry_count++] = clone_trashed(v);
				CHECK_OK(volume_revert(pool, v, &ids[at], &head));
			} else {
				const struct uuid clone = volume_new(0, &ids[at]);
				entries[entry_count++] = trashed(other);
				*other = clone;
			}
			free(ids);
			if (step % 10 == 0)
				trash_settle();
		}
		const uint64_t early_bytes = settled_data_bytes();
		trash_recount();
		const uint64_t used_bytes = settled_data_bytes();
		CHECK_EQ(really_used_bytes() - listed_bytes(NULL), used_bytes);
		CHECK(early_bytes >= used_bytes);
		for (unsigned i = 0; i < VOLUMES; i++)
			pinning += catalog_volume_by_id(pool->catalog, &volumes[i])->trash.held_bytes > 0;
		while (entry_count)
			CHECK_OK(volume_delete(pool, &entries[--entry_count]));
		CHECK_EQ(really_used_bytes(), used_bytes);
	}
	CHECK(pinning >= 12);
}

POOL_TEST(a_full_pool_gives_up_no_more_pinned_snapshots_than_it_must)
{
	pool_replace("mem:100663296:pinned");
	const struct uuid volume = volume_new(GiB, NULL);
	struct uuid entries[20];
	for (unsigned i = 0; i < ARRAY_COUNT(entries); i++) {
		write_all(&volume, 8 * MiB);
		trash_settle();
		entries[i] = clone_trashed(&volume);
	}
	unsigned oldest = 0;
	while (!pool_trash_has(pool, &entries[oldest]))
		oldest++;
	CHECK(oldest > 0 && oldest + 5 <= ARRAY_COUNT(entries) && stats().trash_limit_bytes == UINT64_MAX);

	/* So far, writers have made space for themselves. This one never has to. */
	const struct uuid other = volume_new(GiB, NULL);
	for (uint64_t at = 0; pool_trash_has(pool, &entries[oldest]); at += 128 * KiB) {
		change(&other, at, 128 * KiB, false);
		trash_settle();
	}
	CHECK(pool_trash_has(pool, &entries[oldest + 1]));
}

POOL_TEST(what_the_trash_pins_of_2_tib_is_counted_at_the_cost_of_the_changes)
{
	const struct uuid volume = volume_new(2 * TiB, NULL);
	for (uint64_t at = 0; at < 2 * TiB; at += GiB)
		change(&volume, at, 64 * KiB, false);
	const struct uuid entry = clone_trashed(&volume);
	for (uint64_t at = 0; at < 2 * TiB; at += 512 * GiB)
		change(&volume, at, 64 * KiB, false);
	CHECK_OK(pool_close(pool));
	pool_start(false);
	const uint64_t misses = stats().cache_misses;
	trash_settle();
	CHECK_EQ(listed_bytes(&entry), 4 * 64 * KiB);
	CHECK(stats().cache_misses - misses <= 40);
}

POOL_TEST(empty_entries_push_out_none_that_has_data)
{
	const struct uuid template = volume_new(GiB, NULL), volume = volume_new(GiB, NULL);
	size_t count;
	write_all(&template, MiB);
	write_all(&volume, MiB);
	const struct uuid snapshot = snapshot_new(&template), pinning = clone_trashed(&volume);
	const struct uuid clone = volume_new(0, &snapshot), sharing = trashed(&template);
	write_all(&volume, MiB);
	for (unsigned i = 0; i < TRASH_ENTRIES_MAX + 10; i++) {
		const struct uuid empty = volume_new(GiB, NULL);
		(void)trashed(&empty);
	}
	(void)trashed(&clone); /* the template's data counts for this one */
	trash_settle();
	free(pool_trash_list(pool, &count));
	CHECK(count == TRASH_ENTRIES_MAX && pool_trash_has(pool, &pinning) && pool_trash_has(pool, &sharing));
}

POOL_TEST(the_metadata_of_empty_entries_pushes_out_none_that_has_data)
{
	pool_replace("mem:67108864:empties");
	const struct uuid volume = volume_new(GiB, NULL);
	write_all(&volume, stats().free_bytes - stats().reserve_bytes - 6 * MiB);
	const struct uuid entry = trashed(&volume);
	for (unsigned i = 0; i < 2000; i++) {
		const struct uuid empty = volume_new(GiB, NULL);
		(void)trashed(&empty);
		if (i % 20 == 0) {
			CHECK_OK(pool_checkpoint(pool));
			trash_settle();
		}
	}
	CHECK(pool_trash_has(pool, &entry));
}
