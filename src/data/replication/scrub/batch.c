/*
 * batch.c: compares many runs of a layer at once, while the scrub may go at full speed.
 *
 * By windows, each scattered page of a database costs several round trips and a wait for the disks. A batch lists what the replicas have
 * touched once, and then keeps many hashes under way. It only ever finds that blocks are equal. From the first run that is not plainly so,
 * the windows take over, so a batch repairs and reports nothing.
 *
 * A batch is inside the gate. It begins no run once the gate is closing or a client has come, and has only so many under way as the
 * slowest disk answers within RUN_NS.
 */
#include "data/replication/scrub/private.h"

#define EXTENTS_MAX	 512u
#define STRIDE_MIN_BYTES NARROW(16 * MiB, 512 * KiB)
#define STRIDE_MAX_BYTES NARROW(4 * GiB, 8 * MiB) /* bounds the metadata that one call reads */
#define BATCH_BYTES	 NARROW(8 * MiB, 512 * KiB)
#define RUNS_MAX	 32u
#define FLIGHT_BYTES_MAX (8 * WINDOW_BYTES)
#define RUN_NS		 (PACER_CYCLE_NS / 2)

struct batch {
	struct scrub *s;
	const struct uuid *below_id;
	uint64_t begin_bytes, end_bytes; /* all have listed their extents in between */
	uint64_t unequal_bytes;		 /* the first run that is not plainly equal; UINT64_MAX: none */
	uint64_t read_bytes, flight_bytes;
	uint32_t runs; /* under way */
	struct waitq run_ended;
	struct rt_group listed;
	uint32_t side_count;
	struct side {
		struct batch *batch;
		struct mirror_replica *replica;
		struct vol_extent extents[EXTENTS_MAX];
		size_t count, next;
	} sides[VIEW_REPLICAS_MAX];
};

static bool may_hurry(const struct scrub *s)
{
	return scrub_goes_on(s) && !s->all->options.bytes_per_s && pacer_allows_full_speed(PACER_SCRUB);
}

/* ---- one run ---- */

struct run {
	struct batch *batch;
	uint64_t offset_bytes, len_bytes, began_ns;
	uint32_t answered;
	bool has_failed;
	struct share {
		struct run *run;
		struct mirror_replica *replica;
		struct block_hash hashes[WINDOW_BLOCKS];
	} shares[];
};

/* The last answer ends the run. */
static void share_hash(void *arg)
{
	struct share *share = arg;
	struct run *run = share->run;
	struct batch *b = run->batch;
	struct scrub *s = b->s;
	if (hashes_ask(share->replica, s->layer_id, run->offset_bytes, run->len_bytes, share->hashes))
		run->has_failed = true;
	if (++run->answered < b->side_count)
		return;
	bool is_equal = !run->has_failed;
	for (uint32_t i = 1; i < b->side_count; i++)
		for (uint64_t k = 0; is_equal && k < run->len_bytes / POOL_BLOCK_BYTES; k++)
			is_equal = block_hash_equal(run->shares[0].hashes[k], run->shares[i].hashes[k]);
	if (!is_equal)
		b->unequal_bytes = u64_min(b->unequal_bytes, run->offset_bytes);
	const bool was_prompt = mirror_now_ns(s->m) - run->began_ns < RUN_NS;
	s->extra_runs = was_prompt ? (uint32_t)u64_min(s->extra_runs + 1, RUNS_MAX - 1) : s->extra_runs / 2;
	b->flight_bytes -= run->len_bytes;
	b->runs--;
	free(run);
	waitq_wake_all(&b->run_ended);
}

/* Waits for its turn. False: the batch is over, and the run was not begun. The first always is, so that the scrub advances. */
static bool run_begin(struct batch *b, uint64_t offset_bytes, uint64_t len_bytes, uint64_t deadline_ns)
{
	struct mirror *m = b->s->m;
	while (b->runs > b->s->extra_runs || b->flight_bytes + len_bytes > FLIGHT_BYTES_MAX)
		waitq_wait(&b->run_ended);
	if (b->read_bytes && (b->read_bytes >= BATCH_BYTES || b->unequal_bytes != UINT64_MAX ||
			      !m->gate->is_open || mirror_now_ns(m) >= deadline_ns || !may_hurry(b->s)))
		return false;
	struct run *run = mem_alloc(sizeof(*run) + b->side_count * sizeof(*run->shares));
	*run = (struct run){b, offset_bytes, len_bytes, mirror_now_ns(m)};
	b->runs++;
	b->flight_bytes += len_bytes;
	b->read_bytes += len_bytes;
	for (uint32_t i = 0; i < b->side_count; i++) {
		run->shares[i].run = run;
		run->shares[i].replica = b->sides[i].replica;
		fiber_spawn(m->rt, "mirror-sums", share_hash, &run->shares[i]);
	}
	return true;
}

/* ---- which runs ---- */

static void side_list(void *arg)
{
	struct side *side = arg;
	struct batch *b = side->batch;
	struct replica_call call = *call_layer_extents(b->s->layer_id, b->below_id, b->begin_bytes,
						       b->end_bytes - b->begin_bytes, side->extents,
						       NARROW(EXTENTS_MAX, 4u), &side->count);
	if (b->below_id) /* it reads no map below that layer */
		call.verb = VERB_LAYER_CHANGES;
	if (session_call(side->replica, &call))
		side->count = 0;
	group_done(&b->listed);
}

/* The batch ends where the shortest answer does. */
static void sides_list(struct batch *b)
{
	struct mirror *m = b->s->m;
	group_init(&b->listed);
	for_each_replica (r, m, m->set->in_sync) {
		struct side *side = &b->sides[b->side_count++];
		side->batch = b;
		side->replica = r;
		side->count = side->next = 0;
		group_add(&b->listed, 1);
		fiber_spawn(m->rt, "mirror-extents", side_list, side);
	}
	group_wait(&b->listed);
	for (const struct side *side = b->sides; side < b->sides + b->side_count; side++)
		b->end_bytes = u64_min(b->end_bytes, side->count ? extent_end(&side->extents[side->count - 1])
								 : b->begin_bytes);
}

/* Begins a run wherever some replica has touched the layer. Returns how far it got. */
static uint64_t runs_begin(struct batch *b)
{
	struct scrub *s = b->s;
	const uint64_t deadline_ns = mirror_now_ns(s->m) + PACER_CYCLE_NS;
	uint64_t at = b->begin_bytes;
	while (at < b->end_bytes) {
		uint64_t end_bytes = b->end_bytes;
		uint32_t touched = 0, holes = 0;
		for (struct side *side = b->sides; side < b->sides + b->side_count; side++) {
			while (extent_end(&side->extents[side->next]) <= at)
				side->next++;
			assert(side->next < side->count);
			const struct vol_extent *e = &side->extents[side->next];
			end_bytes = u64_min(end_bytes, extent_end(e));
			touched += extent_is_touched(e, b->below_id);
			holes += (e->flags & VOL_EXTENT_HOLE) != 0;
		}
		if (!touched || holes == b->side_count) {
			at = end_bytes;
			continue;
		}
		/* A resync can record terabytes of holes in one replica. Only the windows learn that the others have them too. */
		if (b->below_id && holes && end_bytes - at > WINDOW_BYTES) {
			s->windows_end_bytes = end_bytes;
			break;
		}
		const uint64_t len_bytes = u64_min(end_bytes - at, WINDOW_BYTES - at % WINDOW_BYTES);
		if (!run_begin(b, at, len_bytes, deadline_ns))
			break;
		at += len_bytes;
	}
	return at;
}

uint64_t scrub_batch(struct scrub *s, const struct scrub_turn *turn, uint64_t *read_bytes)
{
	struct mirror *m = s->m;
	const uint64_t begin_bytes = turn->of->offset_bytes;
	const uint32_t wrong = regions_next(&s->wrong, scrub_region_of(s, begin_bytes));
	const uint64_t end_bytes =
		u64_min(u64_min(turn->end_bytes, begin_bytes + u64_max(s->stride_bytes, STRIDE_MIN_BYTES)),
			wrong < REPLICA_REGIONS ? (uint64_t)wrong << s->region_shift : UINT64_MAX);
	if (begin_bytes < s->windows_end_bytes || end_bytes <= begin_bytes || !may_hurry(s) ||
	    mirror_gate_enter(m))
		return 0;
	const uint32_t asked = m->set->in_sync;
	const bool is_there =
		s->layer_id ? snapshot_by_id(m, s->layer_id) != NULL : turn->end_bytes <= volume_size(m);
	if (!is_there || (turn->below && !snapshot_by_id(m, &turn->below->id)) || !asked ||
	    (asked & ~replicas_open(m)) || (!s->layer_id && has_unsettled(m))) {
		mirror_gate_leave(m);
		return 0;
	}

	struct batch *b = mem_alloc(sizeof(*b));
	memset(b, 0, offsetof(struct batch, sides));
	b->s = s;
	b->below_id = turn->below ? &turn->below->id : NULL;
	b->begin_bytes = begin_bytes;
	b->end_bytes = end_bytes;
	b->unequal_bytes = UINT64_MAX;
	waitq_init(&b->run_ended);
	pacer_piece_begin();
	sides_list(b);
	const uint64_t begun_bytes = runs_begin(b);
	while (b->runs)
		waitq_wait(&b->run_ended);
	pacer_piece_end();
	if (b->read_bytes)
		replicas_unasked_note(m, asked);
	mirror_gate_leave(m);

	const uint64_t len_bytes = u64_min(begun_bytes, b->unequal_bytes) - begin_bytes,
		       batch_bytes = b->read_bytes;
	if (b->end_bytes == begin_bytes) /* a replica could not list its extents */
		s->windows_end_bytes = turn->end_bytes;
	else if (b->unequal_bytes != UINT64_MAX)
		s->windows_end_bytes = u64_max(s->windows_end_bytes, begun_bytes);
	/* A replica reads the map of the whole stride, even if the batch gets through a part of it. */
	s->stride_bytes = u64_min((begun_bytes == end_bytes ? 8 : 2) * len_bytes, STRIDE_MAX_BYTES);
	free(b);
	*read_bytes += batch_bytes;
	if (batch_bytes)
		pacer_yield(PACER_SCRUB, u64_min(batch_bytes, WINDOW_BYTES));
	return len_bytes;
}
