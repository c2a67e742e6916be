/* write_cache_test.c: no flush is left out that a change needs, and small commits need none. */
#include "base/prng.h"
#include "base/test.h"
#include "host/write_cache.h"

/* Returns whether it took a flush. */
static bool commit(struct write_cache *c, unsigned writes, unsigned *fua_writes)
{
	*fua_writes = 0;
	for (unsigned i = 0; i < writes; i++) {
		const bool is_fua = write_cache_write_begin(c, 4 * KiB);
		write_cache_change_end(c, is_fua);
		*fua_writes += is_fua;
	}
	const uint64_t covered = write_cache_flush_begin(c);
	write_cache_flush_end(c, covered);
	return covered != 0;
}

TEST(a_write_through_disk_gets_one_flush_for_its_earlier_holder_and_no_other)
{
	struct write_cache c = WRITE_CACHE_INIT;
	unsigned fua_writes;
	write_cache_kind_set(&c, CACHE_WRITES_THROUGH);
	CHECK(commit(&c, 0, &fua_writes));
	CHECK(!commit(&c, 100, &fua_writes) && fua_writes == 100);
	write_cache_kind_set(&c, CACHE_NEEDS_FLUSH);
	CHECK(commit(&c, 0, &fua_writes));
	CHECK(commit(&c, 2, &fua_writes) && fua_writes == 0);
}

TEST(a_series_of_small_commits_uses_fua_and_a_stream_uses_the_cache)
{
	struct write_cache c = WRITE_CACHE_INIT;
	unsigned fua_writes;
	write_cache_kind_set(&c, CACHE_HAS_FUA);
	for (unsigned i = 0; i < 4; i++)
		CHECK(commit(&c, 2, &fua_writes) && fua_writes == 0);
	CHECK(!commit(&c, 2, &fua_writes) && fua_writes == 2);
	CHECK(commit(&c, 100, &fua_writes) && fua_writes == 4);
	CHECK(commit(&c, 100, &fua_writes) && fua_writes == 0);
}

/* Requests overlap and fail, and the disk changes its kind. Steps are the model's time. */
TEST(a_flush_is_left_out_only_when_the_cache_holds_nothing)
{
	struct {
		uint64_t began, covered;
		bool is_fua;
	} requests[3] = {0};
	struct write_cache c = WRITE_CACHE_INIT;
	uint64_t dirtied = 1, clean_before = 0, left_out = 0;
	struct prng rng;
	prng_seed(&rng, 1);
	for (uint64_t now = 2; now < 200000; now++) {
		__auto_type r = &requests[prng_below(&rng, ARRAY_COUNT(requests))];
		const bool succeeds = !prng_one_in(&rng, 10);
		if (prng_one_in(&rng, 100)) {
			write_cache_kind_set(&c, (enum cache_kind)prng_below(&rng, 3));
		} else if (!r->began && prng_one_in(&rng, 3)) {
			r->covered = write_cache_flush_begin(&c);
			r->began = r->covered ? now : 0;
			left_out += !r->covered;
			CHECK(r->covered || dirtied < clean_before);
		} else if (!r->began) {
			r->is_fua = write_cache_write_begin(&c, 4 * KiB);
			r->began = now;
		} else {
			if (!r->covered) {
				write_cache_change_end(&c, r->is_fua && succeeds);
				dirtied = r->is_fua && succeeds ? dirtied : now;
			} else if (succeeds) {
				write_cache_flush_end(&c, r->covered);
				clean_before = u64_max(clean_before, r->began);
			}
			r->began = r->covered = 0;
		}
	}
	CHECK(left_out > 1000);
}
