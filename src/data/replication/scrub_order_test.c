/* scrub_order_test.c: a model of layers, in which snapshots come and go and the scrub is resumed at random. */
#include "base/prng.h"
#include "base/test.h"
#include "data/replication/scrub_order.h"

#define BLOCKS	   32u
#define LAYERS_MAX 6u

static struct model {
	struct replica_layer snapshots[LAYERS_MAX];
	uint32_t shown[LAYERS_MAX + 1][BLOCKS]; /* which version each layer reads; the head is last */
	size_t count;
	uint32_t versions;
	uint8_t ids;
	struct prng rng;
} v;

static void volume_change(void)
{
	const uint64_t what = prng_below(&v.rng, 8);
	if (what == 0 && v.count > 0) {
		const size_t i = prng_below(&v.rng, v.count--);
		memmove(&v.snapshots[i], &v.snapshots[i + 1], (v.count - i) * sizeof(*v.snapshots));
		memmove(v.shown[i], v.shown[i + 1], (v.count + 1 - i) * sizeof(*v.shown));
	} else if (what == 1 && v.count < LAYERS_MAX && v.ids < UINT8_MAX) {
		v.snapshots[v.count++] = (struct replica_layer){.id = {{++v.ids}}, .size_bytes = BLOCKS};
		memcpy(v.shown[v.count], v.shown[v.count - 1], sizeof(*v.shown));
	} else {
		v.shown[v.count][prng_below(&v.rng, BLOCKS)] = ++v.versions;
	}
}

/* NULL: it is gone. */
static const uint32_t *shown_by(const struct replica_layer *layer)
{
	for (size_t i = 0; layer && i <= v.count; i++)
		if (i < v.count ? uuid_equal(&v.snapshots[i].id, &layer->id) : uuid_is_nil(&layer->id))
			return v.shown[i];
	return NULL;
}

TEST(a_scrub_skips_no_block_that_was_stored_throughout)
{
	for (uint64_t seed = 1; seed <= 2000; seed++) {
		bool was_read[200] = {true};
		v = (struct model){0};
		prng_seed(&v.rng, seed);
		while (v.versions < ARRAY_COUNT(was_read) - 1)
			volume_change();
		struct scrub_order o = {0};
		struct scrub_turn turn;
		scrub_order_update(&o, v.snapshots, v.count, BLOCKS);
		while (scrub_order_next(&o, &turn)) {
			for (uint64_t left = 1 + prng_below(&v.rng, 5);
			     left && turn.of->offset_bytes < turn.end_bytes; left--) {
				volume_change();
				const uint32_t *own = shown_by(&turn.of->layer),
					       *below = shown_by(turn.below);
				const uint64_t at = turn.of->offset_bytes++;
				turn.of->is_gone = !own;
				if (own && (!below || below[at] != own[at]) &&
				    own[at] < ARRAY_COUNT(was_read))
					was_read[own[at]] = true;
			}
			const bool is_head = uuid_is_nil(&turn.of->layer.id);
			if (prng_one_in(&v.rng, 20)) {
				free(o.layers);
				o = (struct scrub_order){.position_bytes = o.position_bytes};
			}
			if (is_head || !o.layers)
				scrub_order_update(&o, v.snapshots, v.count, BLOCKS);
		}
		CHECK_EQ(o.done_bytes, o.total_bytes);
		for (size_t i = 0; i <= v.count; i++)
			for (size_t at = 0; at < BLOCKS; at++)
				CHECK(v.shown[i][at] >= ARRAY_COUNT(was_read) || was_read[v.shown[i][at]]);
		free(o.layers);
	}
}
