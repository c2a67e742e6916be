/* scrub_order.c: see scrub_order.h. */
#include "data/replication/scrub_order.h"

#include "base/incarnation.h"
#include "data/store/point_layer.h"

#define TURN_BYTES NARROW(4 * MiB, 256 * KiB)
#define TURN_BYTES_PER_LAYER                                                                                 \
	NARROW(512 * KiB, 0) /* after a turn, every layer above has to be asked for its changes */

void scrub_order_update(struct scrub_order *o, const struct replica_layer *snapshots, size_t count,
			uint64_t size_bytes)
{
	struct scrub_layer *layers = mem_alloc((count + 1) * sizeof(*layers));
	size_t used = 0;
	for (size_t i = 0, next = 0; i <= count; i++) {
		if (i < count && point_snapshot_name_is(snapshots[i].name))
			continue; /* what will be left of it is read through the layer above */
		const struct replica_layer layer =
			i < count ? snapshots[i] : (struct replica_layer){.size_bytes = size_bytes};
		size_t k = next;
		while (k < o->count &&
		       !incarnation_equal(INCARNATION_OF(&o->layers[k].layer), INCARNATION_OF(&layer)))
			k++;
		/* Before the position, a new snapshot holds what was read in the head, or has been written since. */
		layers[used] =
			k < o->count ? o->layers[k] : (struct scrub_layer){.offset_bytes = o->position_bytes};
		layers[used++].layer = layer;
		next = k < o->count ? k + 1 : next;
	}
	free(o->layers);
	o->layers = layers;
	o->count = used;
}

static bool is_pending(const struct scrub_layer *l)
{
	return !l->is_gone && l->offset_bytes < l->layer.size_bytes;
}

void scrub_order_count(struct scrub_order *o)
{
	uint64_t position_bytes = UINT64_MAX, done_bytes = 0, total_bytes = 0;
	for (const struct scrub_layer *l = o->layers; l < o->layers + o->count; l++) {
		if (is_pending(l))
			position_bytes = u64_min(position_bytes, l->offset_bytes);
		done_bytes += l->is_gone ? 0 : u64_min(l->offset_bytes, l->layer.size_bytes);
		total_bytes += l->is_gone ? 0 : l->layer.size_bytes;
	}
	assert(total_bytes > 0); /* the head is never gone */
	o->position_bytes =
		position_bytes == UINT64_MAX ? o->layers[o->count - 1].offset_bytes : position_bytes;
	o->total_bytes = u64_or(o->total_bytes, total_bytes);
	o->done_bytes =
		u64_max(o->done_bytes, (uint64_t)((__uint128_t)o->total_bytes * done_bytes / total_bytes));
}

bool scrub_order_next(struct scrub_order *o, struct scrub_turn *out)
{
	const struct scrub_layer *below = NULL;
	scrub_order_count(o);
	for (struct scrub_layer *l = o->layers; l < o->layers + o->count; l++) {
		if (is_pending(l) && l->offset_bytes == o->position_bytes) {
			*out = (struct scrub_turn){
				.of = l,
				.below = below ? &below->layer : NULL,
				.end_bytes = u64_min(l->layer.size_bytes, below && is_pending(below)
										  ? below->offset_bytes
										  : UINT64_MAX),
				.budget_bytes = u64_max(TURN_BYTES, o->count * TURN_BYTES_PER_LAYER)};
			assert(out->end_bytes > l->offset_bytes);
			return true;
		}
		below = l->is_gone ? below : l;
	}
	return false;
}
