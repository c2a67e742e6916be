/* resync.c: which blocks are made equal next: for a request, and in the background. See resync.h. */
#include "data/replication/resync/private.h"

#define SHOWN_AFTER_NS	  NS_PER_S
#define EMPTY_REGIONS_MAX 64u /* in one step, for which writes to them wait */

void resync_init(struct mirror *m)
{
	struct resync_private *s = part_new(&m->parts, sizeof(*s));
	turn_init(&s->turn, m);
	m->resync = &s->pub;
}

void resync_restart(struct mirror *m)
{
	struct resync_private *s = resync_of(m);
	s->began_ns = s->done_regions = s->slow_ns = 0;
}

struct mirror_resync_status mirror_resync_status(const struct mirror *m)
{
	const struct resync_private *s = resync_of(m);
	if (!s->began_ns)
		return (struct mirror_resync_status){0};
	RT_CLAIM(m->rt);
	const uint64_t now_ns = mirror_now_ns(m), took_ns = now_ns - s->began_ns;
	if (!s->began_ns || took_ns < SHOWN_AFTER_NS || !has_unsettled(m))
		return (struct mirror_resync_status){0};
	struct mirror_resync_status out = {
		.done_bytes = (s->done_regions << region_shift(m)) + s->region_done_bytes,
		.total_bytes = (s->done_regions + regions_count(&m->changes->unsettled)) << region_shift(m),
		.holds_requests = s->waiters && now_ns < s->advanced_ns + 4 * PROMPT_NS};
	assert(out.done_bytes <= out.total_bytes);
	if (out.done_bytes)
		out.left_s = 1 + (uint64_t)((unsigned __int128)(out.total_bytes - out.done_bytes) * took_ns /
					    NS_PER_S / out.done_bytes);
	return out;
}

/* ---- for a request ---- */

void resync_await(struct mirror *m, uint64_t until_ns)
{
	resync_of(m)->waiters++;
	mirror_pause(m, until_ns);
	resync_of(m)->waiters--;
}

static bool is_unsettled(const struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	return range_has_unsettled_region(m, offset_bytes, len_bytes) &&
	       unsettled_next(m, offset_bytes, offset_bytes + len_bytes).begin_bytes <
		       offset_bytes + len_bytes;
}

void resync_blocks_lock(struct mirror *m, struct range *range, uint64_t offset_bytes, uint64_t len_bytes,
			bool changes)
{
	const uint64_t end_bytes = offset_bytes + len_bytes;
	const uint64_t first = u64_align_down(offset_bytes, POOL_BLOCK_BYTES),
		       last = u64_align_up(end_bytes, POOL_BLOCK_BYTES);
	for (;;) {
		changes |= is_unsettled(m, offset_bytes, len_bytes);
		gate_range_lock(m, range, first, last, changes);
		if (likely(!is_unsettled(m, offset_bytes, len_bytes)) || mirror_over(m))
			return;
		/* A region names one source for the writes that have failed in it, so it takes no further ones. */
		const uint32_t first_region = region_of(m, offset_bytes),
			       last_region = region_of(m, end_bytes - 1);
		const bool has_failed_write =
			end_bytes <= volume_size(m) &&
			(unsettled_source(m, first_region) || unsettled_source(m, last_region));
		const bool waits = has_failed_write || len_bytes >> region_shift(m);
		const uint64_t generation = m->trust->generation;
		if (changes && !waits) {
			blocks_resync(m, first, last);
			if (generation == m->trust->generation)
				return;
		}
		gate_range_unlock(m, range);
		/* The resync's fiber needs no kick, which would wake everybody else who waits. */
		while (waits && regions_any(&m->changes->unsettled, first_region, last_region) &&
		       !mirror_over(m)) {
			resync_of(m)->first = regions_next(&m->changes->unsettled, first_region);
			resync_of(m)->has_first = true;
			resync_await(m, UINT64_MAX);
		}
	}
}

/* V3: the blocks were equal when they were locked. But the read may have waited for as long as a replica's machine was
 * off, and have asked that one. */
int resync_head_read(struct mirror *m, const struct replica_call *call)
{
	struct range range;
	uint64_t generation;
	int err;
	do {
		struct reading reading = {call};
		resync_blocks_lock(m, &range, call->offset_bytes, call->len_bytes, false);
		assert(mirror_over(m) || range.changes ||
		       !is_unsettled(m, call->offset_bytes, call->len_bytes)); /* V6 */
		generation = m->trust->generation;
		err = call->verb == VERB_READ ? reading_data(m, &reading) : reading_run(m, &reading);
		gate_range_unlock(m, &range);
	} while (unlikely(generation != m->trust->generation));
	return err;
}

int resync_extents_read(struct mirror *m, const struct replica_call *call)
{
	uint64_t end_bytes;
	if (call->id)
		return reading_call(m, call);
	if (!u64_add_checked(call->offset_bytes, call->len_bytes, &end_bytes) || end_bytes > volume_size(m))
		return OXE_RANGE;
	return resync_head_read(m, call);
}

/* ---- one region ---- */

/* Where no in-sync replica stores anything they are equal. But a rebuilding replica has to be told so. */
static uint64_t holes_skip(struct mirror *m, struct skip *skip, uint64_t offset_bytes)
{
	struct range range;
	uint64_t len_bytes = 0;
	if (offset_bytes < skip->next_bytes)
		return 0;
	/* A write that is under way may not have reached any of them yet. */
	gate_range_lock(m, &range, offset_bytes, skip->end_bytes, false);
	if (mirror_gate_enter(m) == 0) {
		const uint64_t began_ns = mirror_now_ns(m);
		len_bytes = at_most_one(m->set->active) ? skip->end_bytes - offset_bytes
							: skip_in_sync(skip, m, NULL, offset_bytes);
		for_each_replica (r, m, len_bytes ? replicas_rebuilding(m) : 0)
			if (session_call(r, call_zero(offset_bytes, len_bytes, 0)))
				len_bytes = 0;
		if (len_bytes > 0)
			resync_stepped(m, began_ns);
		mirror_gate_leave(m);
	}
	gate_range_unlock(m, &range);
	return len_bytes;
}

/* The next window or hole. Returns its length. */
static uint64_t step_take(struct mirror *m, struct skip *skip, uint64_t offset_bytes)
{
	struct range range;
	const uint64_t skipped_bytes = holes_skip(m, skip, offset_bytes);
	if (skipped_bytes > 0)
		return skipped_bytes;
	const uint64_t end_bytes =
		u64_min(u64_align_down(offset_bytes, WINDOW_BYTES) + WINDOW_BYTES, skip->end_bytes);
	gate_range_lock(m, &range, offset_bytes, end_bytes, true);
	pacer_piece_begin();
	blocks_resync(m, offset_bytes, end_bytes);
	pacer_piece_end();
	gate_range_unlock(m, &range);
	if (!resync_is_awaited(m))
		pacer_yield(u64_max(rebuild_work(m), PACER_DEGRADED), end_bytes - offset_bytes);
	return end_bytes - offset_bytes;
}

/* Else windows that were equal already may differ again. */
static bool comparison_holds(const struct mirror *m, uint64_t generation)
{
	return !mirror_over(m) && !m->changes->is_marked_again && m->trust->generation == generation;
}

static void region_end(struct mirror *m, uint32_t region)
{
	changes_region_settled(m, region);
	resync_of(m)->done_regions++;
}

/* All regions of a thin volume can be unsettled. Those from `first` on that are empty cost one step together. */
static void empty_regions_resync(struct mirror *m, uint32_t first)
{
	const unsigned shift = region_shift(m);
	const uint64_t begin_bytes = (uint64_t)first << shift, region_bytes = (uint64_t)1 << shift;
	const uint64_t generation = m->trust->generation, size_bytes = volume_size(m);
	struct skip skip = {.end_bytes = begin_bytes};
	uint32_t count = 0;
	for (; count < EMPTY_REGIONS_MAX && skip.end_bytes + region_bytes <= size_bytes; count++) {
		const struct block_range next =
			unsettled_next(m, skip.end_bytes, skip.end_bytes + region_bytes);
		if (next.end_bytes - next.begin_bytes < region_bytes)
			break;
		skip.end_bytes += region_bytes;
	}
	if (count < 2)
		return;
	changes_compare_begin(m, first, count);
	const uint64_t empty_count = holes_skip(m, &skip, begin_bytes) >> shift;
	assert(empty_count <= count);
	if (comparison_holds(m, generation) && volume_size(m) == size_bytes)
		for (uint32_t i = 0; i < empty_count; i++)
			region_end(m, first + i);
}

static void region_resync(struct mirror *m)
{
	struct resync_private *s = resync_of(m);
	const uint32_t region = s->has_first && region_is_unsettled(m, s->first)
					? s->first
					: regions_next(&m->changes->unsettled, 0);
	const unsigned shift = region_shift(m);
	const uint64_t begin_bytes = (uint64_t)region << shift, generation = m->trust->generation;
	const uint64_t end_bytes = u64_min(begin_bytes + ((uint64_t)1 << shift), volume_size(m));
	struct skip skip = {0};
	uint64_t step_bytes = 0;
	s->has_first = false;
	changes_compare_begin(m, region, 1);
	for (uint64_t at = begin_bytes; at < end_bytes && comparison_holds(m, generation); at += step_bytes) {
		skip.end_bytes = end_bytes;
		if (m->changes->has_lists) {
			const struct block_range next = unsettled_next(m, at, end_bytes);
			at = next.begin_bytes;
			skip.end_bytes = next.end_bytes;
			if (at == end_bytes)
				break;
			if (next.end_bytes - at <
			    WINDOW_BYTES) /* looking for holes would cost as much as comparing */
				skip.next_bytes = next.end_bytes;
		}
		s->region_done_bytes = at - begin_bytes;
		step_bytes = step_take(m, &skip, at);
	}
	s->region_done_bytes = 0;
	if (!comparison_holds(m, generation))
		return;
	region_end(m, region);
	if (step_bytes >> shift &&
	    !s->has_first) /* only a hole is passed in one step, and holes come in runs */
		empty_regions_resync(m, region + 1);
}

/* ---- before and after the regions ---- */

static void owed_repay(struct mirror *m)
{
	const struct extent_list *owed = &m->trust->owed;
	const uint64_t generation = m->trust->generation;
	for (uint32_t i = 0; i < owed->count && has_unsettled(m); i++) {
		struct skip skip = {.end_bytes = u64_min(owed->extents[i].end_bytes, volume_size(m))};
		for (uint64_t at = owed->extents[i].begin_bytes; at < skip.end_bytes && !mirror_over(m);)
			at += step_take(m, &skip, at);
	}
	const int err = request_flush(m);
	if (m->trust->generation == generation)
		trust_owed_paid(m, !err);
}

static struct mirror_replica *replica_to_restore(const struct mirror *m)
{
	for_each_replica (r, m, has_unsettled(m) ? 0 : m->set->active & replicas_open(m))
		if (!regions_empty(&r->trust->may_lack))
			return r;
	return NULL;
}

/* Each has what any has, and says so from now on, also to the next engine. */
static void replicas_restore(struct mirror *m, uint32_t *tries)
{
	int err = 0;
	if (mirror_gate_enter(m))
		return;
	for (struct mirror_replica *r; !err && (r = replica_to_restore(m));) {
		err = session_call(r, call_made_good());
		/* Until now it kept the intents of what it may lack, whatever it was told. A failed call may have been done. */
		changes_regions_resend(m, err && !call_is_lost(err) ? m->options.intent_idle_ns : 0);
		if (!err)
			trust_restore(r);
		else if (!call_is_lost(err))
			session_error_note(r, err);
	}
	mirror_gate_leave(m);
	*tries = err ? *tries + 1 : 0;
	if (err)
		mirror_back_off(m, *tries);
	mirror_kick(m);
}

/* Without lists, every region with an intent is compared after a power loss, which takes long. So the replicas store how far that has got. */
static void position_store(struct mirror *m)
{
	struct resync_private *s = resync_of(m);
	if (m->changes->has_lists || m->set->has_reserved || !replicas_lacking(m) ||
	    mirror_now_ns(m) < u64_max(s->began_ns, s->stored_ns) + m->options.intent_idle_ns)
		return;
	const uint64_t generation = m->trust->generation;
	const uint64_t offset_bytes = (uint64_t)regions_next(&m->changes->unsettled, 0) << region_shift(m);
	s->stored_ns = mirror_now_ns(m);
	if (!offset_bytes || mirror_gate_enter(m))
		return;
	for_each_replica (r, m, replicas_lacking(m))
		if (m->trust->generation == generation && r->trust->owed == OWED_NOTHING)
			(void)!session_call(r, call_made_good_below(offset_bytes));
	mirror_gate_leave(m);
}

/* ---- the fiber ---- */

static void resync_move(struct mirror *m, enum resync_stage stage)
{
	static const uint8_t moves[] = {[RESYNC_IDLE] = UINT8_MAX,
					[RESYNC_REPAYING] = STAGE(RESYNC_IDLE),
					[RESYNC_COMPARING] = STAGE(RESYNC_IDLE),
					[RESYNC_RESTORING] = STAGE(RESYNC_IDLE)};
	assert(stage == RESYNC_IDLE || m->gate->is_open);
	assert(stage != RESYNC_COMPARING || has_unsettled(m));
	assert(stage != RESYNC_RESTORING || !has_unsettled(m)); /* V6 */
	STAGE_MOVE(resync_of(m)->pub.stage, stage, moves);
}

/* Also takes or gives up the turn. */
static enum resync_stage stage_choose(struct mirror *m)
{
	struct resync_private *s = resync_of(m);
	const bool is_open = m->gate->is_open, restores = is_open && replica_to_restore(m);
	const bool needs_turn = is_open && has_unsettled(m);
	if (!needs_turn)
		turn_end(&s->turn);
	s->pub.is_queued = needs_turn && !turn_request(&s->turn, MIRROR_QUEUE_RESYNCS) && !gate_is_awaited(m);
	if (!has_unsettled(m))
		resync_restart(m);
	else if (is_open && !s->began_ns)
		s->began_ns = mirror_now_ns(m);
	if (is_open && m->trust->owed.count)
		return RESYNC_REPAYING;
	if (restores)
		return RESYNC_RESTORING;
	return needs_turn && !s->pub.is_queued ? RESYNC_COMPARING : RESYNC_IDLE;
}

void resync_fiber(void *arg)
{
	struct mirror *m = arg;
	for (uint32_t tries = 0; !mirror_over(m); resync_move(m, RESYNC_IDLE)) {
		resync_move(m, stage_choose(m));
		switch (m->resync->stage) {
		case RESYNC_IDLE:
			mirror_pause(m, UINT64_MAX);
			break;
		case RESYNC_REPAYING:
			owed_repay(m);
			break;
		case RESYNC_COMPARING:
			region_resync(m);
			if (has_unsettled(m))
				position_store(m);
			else
				LOG_INFO("engine.resynced", "resync finished", F_VOLUME(m), F_EPOCH(m));
			mirror_kick(m);
			break;
		case RESYNC_RESTORING:
			replicas_restore(m, &tries);
			break;
		}
	}
	turn_end(&resync_of(m)->turn);
	group_done(&m->fibers);
}
