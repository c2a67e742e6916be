/* cow_leaf_test.c: a leaf against an array with one entry for each cluster. */
#include "base/prng.h"
#include "base/test.h"
#include "data/store/cow/cow_leaf.h"

#define CLUSTERS      600u
#define FIRST_ADDRESS 64u
#define END_ADDRESS   (1ull << 36)

static struct prng rng;
static struct cow_entry model[CLUSTERS];
static uint32_t base; /* the index of model[0] */

static uint16_t mask_draw(void)
{
	const uint16_t masks[] = {0, UINT16_MAX, UINT16_MAX, (uint16_t)(1u << prng_below(&rng, COW_BLOCKS)),
				  (uint16_t)prng_u64(&rng)};
	return masks[prng_below(&rng, ARRAY_COUNT(masks))];
}

static struct cow_entry entry_draw(bool is_run)
{
	const bool is_contiguous = prng_one_in(&rng, 2);
	struct cow_entry e = {.defined = mask_draw()};
	e.zero = is_run ? e.defined : e.defined & (uint16_t)~mask_draw();
	e.lost = e.zero & (uint16_t)~mask_draw();
	for (unsigned b = 0; b < COW_BLOCKS; b++) {
		e.sum[b] = (uint32_t)prng_u64(&rng);
		e.address[b] =
			b && is_contiguous
				? e.address[0] + b
				: FIRST_ADDRESS + prng_below(&rng, END_ADDRESS - FIRST_ADDRESS - COW_BLOCKS);
	}
	return e;
}

static bool are_equal(const struct cow_entry *a, const struct cow_entry *b)
{
	if (a->defined != b->defined || a->zero != b->zero || a->lost != b->lost)
		return false;
	FOR_EACH_BLOCK (i, entry_data(a))
		if (a->sum[i] != b->sum[i] || a->address[i] != b->address[i])
			return false;
	return true;
}

/* It has the model's clusters [first, end) and no others, in as few entries as can be. */
static void leaf_check(const struct leaf_disk *leaf, uint32_t first, uint32_t end)
{
	const size_t used_bytes = le16_get(leaf->used_bytes);
	struct leaf_cursor c = {0};
	CHECK(!leaf_fault(leaf, base + first, FIRST_ADDRESS, END_ADDRESS));
	CHECK(bytes_are_zero(leaf->entries + used_bytes, sizeof(leaf->entries) - used_bytes));
	for (uint32_t i = first, next; i < end; i = next) {
		struct cow_entry e;
		for (next = i + 1; next < end && are_equal(&model[i], &model[next]);)
			next++;
		if (model[i].defined)
			CHECK(leaf_next(leaf, &c) && c.index == base + i && c.end == base + next &&
			      are_equal(&c.entry, &model[i]));
		if (!prng_one_in(&rng, 8))
			continue;
		const uint32_t found_end =
			leaf_find(leaf, base + i + (uint32_t)prng_below(&rng, next - i), &e);
		CHECK(are_equal(&e, &model[i]));
		CHECK_EQ(found_end, next == end && !e.defined ? COW_INDEX_END : base + next);
	}
	CHECK(!leaf_next(leaf, &c));
}

/* Goes on with one of the halves. */
static void split(struct leaf_disk *leaf, uint32_t index)
{
	const uint32_t point = leaf_split_point(leaf, base + index) * LEAF_CLUSTERS - base;
	struct leaf_disk upper = *leaf;
	leaf_cut_before(&upper, base + point);
	leaf_cut_from(leaf, base + point);
	leaf_check(leaf, 0, point);
	leaf_check(&upper, point, CLUSTERS);
	CHECK(le16_get(leaf->used_bytes) && le16_get(upper.used_bytes));
	if (index >= point)
		*leaf = upper;
	for (uint32_t i = 0; i < CLUSTERS; i++)
		if ((i >= point) != (index >= point))
			entry_clear(&model[i]);
}

TEST(a_leaf_has_what_was_set_through_any_changes_and_splits)
{
	unsigned splits = 0;
	for (uint64_t seed = 0; seed < 18; seed++) {
		const uint32_t span = (const uint32_t[]){LEAF_CLUSTERS, 150, CLUSTERS}[seed % 3];
		struct leaf_disk leaf = {0};
		prng_seed(&rng, seed);
		memset(model, 0, sizeof(model));
		base = seed % 2 ? COW_INDEX_END - CLUSTERS : 0;
		for (unsigned step = 0; step < 1500; step++) {
			const struct cow_entry e = entry_draw(prng_below(&rng, 18) < seed);
			const uint32_t index = (uint32_t)prng_below(&rng, span);
			const uint64_t most = entry_data(&e) ? 1 : prng_one_in(&rng, 300) ? span : 4;
			const uint32_t end = (uint32_t)u64_min(span, index + 1 + prng_below(&rng, most));
			for (; !leaf_has_room(&leaf); splits++)
				split(&leaf, index);
			leaf_set(&leaf, base + index, base + end, &e);
			for (uint32_t i = index; i < end; i++)
				model[i] = e;
			leaf_check(&leaf, 0, CLUSTERS);
		}
	}
	CHECK(splits > 20);
}

TEST(a_leaf_is_refused_if_it_lies_outside_its_place_or_its_pool_or_is_cut_off)
{
	struct leaf_disk leaf = {0};
	leaf_set(&leaf, 30, 31, &(struct cow_entry){.defined = 3, .address = {100, 101}});
	CHECK(!leaf_fault(&leaf, 30, 100, 102));
	CHECK(leaf_fault(&leaf, 31, 100, 102));
	CHECK(leaf_fault(&leaf, 30, 101, 102));
	CHECK(leaf_fault(&leaf, 30, 100, 101));
	for (uint16_t used_bytes = le16_get(leaf.used_bytes); --used_bytes;) {
		leaf.used_bytes = le16_of(used_bytes);
		CHECK(leaf_fault(&leaf, 30, 100, 102));
	}
}
