/*
 * mirror_resync.c: goes through the regions in which the replicas may differ, in the background (V6). mirror_settle.c makes each window equal.
 *
 * What a flush waits for comes first, then the regions that requests wait for. Only one window is locked while data is read.
 */
#include "base/log.h"
#include "data/mirror/mirror_repair.h"
#include "data/mirror/mirror_skip.h"

#define PROMPT_NS	  (500 * NS_PER_MS) /* for a window: the least speed that is back-pressure, and no stall */
#define SHOWN_AFTER_NS	  NS_PER_S
#define EMPTY_REGIONS_MAX 64u /* in one step, for which writes to them wait */

static bool is_awaited(const struct mirror *m)
{
	return m->resync.waiters || !list_empty(&m->orders);
}

void mirror_resync_restart(struct mirror *m)
{
	m->resync.began_ns = m->resync.done_regions = m->resync.slow_ns = 0;
}

void mirror_resync_stepped(struct mirror *m, uint64_t began_ns)
{
	const uint64_t now_ns = rt_now_ns(m->rt), took_ns = now_ns - began_ns;
	mirror_turn_renew(&m->turns[MIRROR_QUEUE_RESYNCS]);
	if (!is_awaited(m)) {
		m->resync.slow_ns = 0;
	} else if (took_ns >= PROMPT_NS) {
		m->resync.slow_ns += took_ns;
	} else {
		/* On a lossy link some steps get through at once. They must not excuse the others (Progress). */
		m->resync.slow_ns -= u64_min(m->resync.slow_ns, took_ns);
		m->resync.advanced_ns = now_ns;
		m->resync.excused_ns = now_ns - m->resync.slow_ns;
	}
}

struct mirror_resync_status mirror_resync_status(const struct mirror *m)
{
	if (!m->resync.began_ns)
		return (struct mirror_resync_status){0};
	RT_CLAIM(m->rt);
	const uint64_t now_ns = rt_now_ns(m->rt), took_ns = now_ns - m->resync.began_ns;
	if (!m->resync.began_ns || took_ns < SHOWN_AFTER_NS || regions_empty(&m->unsettled))
		return (struct mirror_resync_status){0};
	const unsigned shift = replica_region_shift(m->size_bytes);
	struct mirror_resync_status s = {
		.done_bytes = (m->resync.done_regions << shift) + m->resync.region_done_bytes,
		.total_bytes = (m->resync.done_regions + regions_count(&m->unsettled)) << shift,
		.holds_requests = m->resync.waiters && now_ns < m->resync.advanced_ns + 4 * PROMPT_NS};
	assert(s.done_bytes <= s.total_bytes);
	if (s.done_bytes)
		s.left_s = 1 + (uint64_t)((unsigned __int128)(s.total_bytes - s.done_bytes) * took_ns /
					  NS_PER_S / s.done_bytes);
	return s;
}

/* ---- a region ---- */

/* False: not all of them have taken it. */
static bool joining_zero(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		struct copy *c = m->copies[i];
		uint64_t session = c->session_number;
		if (m->view.replicas[i].role != VIEW_JOINING)
			continue;
		if (c->session != MIRROR_OPEN)
			return false;
		const int err = replica_run(c->replica, call_zero(offset_bytes, len_bytes, 0));
		if (!mirror_copy_answered(c, session, err) || err)
			return false;
	}
	return true;
}

/* Where no member stores anything they are equal. But a copy that joins has to be told so. */
static uint64_t windows_skip(struct mirror *m, struct skip *skip, uint64_t offset_bytes)
{
	struct range range;
	uint64_t len_bytes = 0;
	if (offset_bytes < skip->next_bytes)
		return 0;
	/* A write that is under way may not have reached any of them yet. */
	mirror_range_lock(&m->ranges, &range, offset_bytes, skip->end_bytes, false);
	if (mirror_gate_enter(m) == 0) {
		const uint64_t began_ns = rt_now_ns(m->rt);
		len_bytes = copies_at_most_one(mirror_copies_in_view(m))
				    ? skip->end_bytes - offset_bytes
				    : mirror_skip_members(skip, m, NULL, offset_bytes);
		if (len_bytes > 0 && !joining_zero(m, offset_bytes, len_bytes))
			len_bytes = 0;
		if (len_bytes > 0)
			mirror_resync_stepped(m, began_ns);
		mirror_gate_leave(m);
	}
	mirror_range_unlock(&m->ranges, &range);
	return len_bytes;
}

/* The next window or hole. Returns its length. */
static uint64_t step_take(struct mirror *m, struct skip *skip, uint64_t offset_bytes)
{
	struct range range;
	const uint64_t skipped_bytes = windows_skip(m, skip, offset_bytes);
	if (skipped_bytes > 0)
		return skipped_bytes;
	const uint64_t end_bytes =
		u64_min(u64_align_down(offset_bytes, WINDOW_BYTES) + WINDOW_BYTES, skip->end_bytes);
	mirror_range_lock(&m->ranges, &range, offset_bytes, end_bytes, true);
	pacer_piece_begin();
	mirror_settle_blocks(m, offset_bytes, end_bytes);
	pacer_piece_end();
	mirror_range_unlock(&m->ranges, &range);
	if (!is_awaited(m))
		pacer_yield(u64_max(mirror_rebuild_work(m), PACER_DEGRADED), end_bytes - offset_bytes);
	return end_bytes - offset_bytes;
}

static void region_end(struct mirror *m, uint32_t region, uint16_t sessions_ended)
{
	mirror_unsettled_remove(m, region);
	m->resync.done_regions++;
	mirror_recent_gap(m);
	mirror_lists_written(m);
	if (regions_empty(&m->unsettled))
		mirror_narrowing_end(m);
	if (sessions_ended == m->sessions_ended && !copies_at_most_one(mirror_copies_in_view(m)))
		mirror_doubts_region_read(m, region);
}

/* All regions of a thin volume can be unsettled. Those from `first` on that no member stores anything in cost one step together. */
static void empty_regions_settle(struct mirror *m, uint32_t first)
{
	const unsigned shift = replica_region_shift(m->size_bytes);
	const uint64_t begin_bytes = (uint64_t)first << shift, region_bytes = (uint64_t)1 << shift;
	const uint64_t lacks_seen = m->lacks_seen, size_bytes = m->size_bytes;
	const uint16_t sessions_ended = m->sessions_ended;
	struct skip skip = {.end_bytes = begin_bytes};
	uint32_t count = 0;
	for (; count < EMPTY_REGIONS_MAX && skip.end_bytes + region_bytes <= size_bytes; count++) {
		const struct recent_extent next =
			mirror_unsettled_next(m, skip.end_bytes, skip.end_bytes + region_bytes);
		if (next.end_bytes - next.begin_bytes < region_bytes)
			break;
		skip.end_bytes += region_bytes;
	}
	if (count < 2)
		return;
	mirror_unsettled_take_run(m, first, count);
	const uint64_t empty_count = windows_skip(m, &skip, begin_bytes) >> shift;
	assert(empty_count <= count);
	if (mirror_over(m) || m->resync.is_marked_again || m->lacks_seen != lacks_seen ||
	    m->size_bytes != size_bytes)
		return;
	for (uint32_t i = 0; i < empty_count; i++)
		region_end(m, first + i, sessions_ended);
}

static void region_settle(struct mirror *m, uint32_t region)
{
	const unsigned shift = replica_region_shift(m->size_bytes);
	const uint64_t begin_bytes = (uint64_t)region << shift, lacks_seen = m->lacks_seen;
	const uint16_t sessions_ended = m->sessions_ended;
	struct skip skip = {.end_bytes = u64_min(begin_bytes + ((uint64_t)1 << shift), m->size_bytes)};
	bool is_valid = true;
	uint64_t step_bytes = 0;
	for (uint64_t at = begin_bytes, end_bytes = skip.end_bytes; is_valid && at < end_bytes;) {
		if (m->lists.is_on) {
			const struct recent_extent next = mirror_unsettled_next(m, at, end_bytes);
			at = next.begin_bytes;
			skip.end_bytes = next.end_bytes;
			if (at == end_bytes)
				break;
			if (next.end_bytes - at <
			    WINDOW_BYTES) /* looking for holes would cost as much as comparing */
				skip.next_bytes = next.end_bytes;
		} else {
			skip.end_bytes = end_bytes;
		}
		m->resync.region_done_bytes = at - begin_bytes;
		step_bytes = step_take(m, &skip, at);
		at += step_bytes;
		/* Else windows that were equal already may differ again. */
		is_valid = !mirror_over(m) && !m->resync.is_marked_again && m->lacks_seen == lacks_seen;
	}
	m->resync.region_done_bytes = 0;
	if (!is_valid)
		return;
	region_end(m, region, sessions_ended);
	/* Only a hole is passed in one step, and holes come in runs. */
	if (step_bytes >> shift && !m->resync.first_is_awaited)
		empty_regions_settle(m, region + 1);
}

static void owed_settle(struct mirror *m)
{
	const uint64_t lacks_seen = m->lacks_seen;
	for (uint32_t i = 0; i < m->owed.count && !regions_empty(&m->unsettled); i++) {
		struct skip skip = {.end_bytes = u64_min(m->owed.extents[i].end_bytes, m->size_bytes)};
		for (uint64_t at = m->owed.extents[i].begin_bytes; at < skip.end_bytes && !mirror_over(m);)
			at += step_take(m, &skip, at);
	}
	struct request flush = {.kind = REQUEST_FLUSH};
	const int err = mirror_request_run(m, &flush);
	if (m->lacks_seen == lacks_seen)
		mirror_owed_paid(m, !err);
}

/* ---- in the end ----------------------------------------------------------------------------------------------------------- */

static struct copy *one_to_make_good(const struct mirror *m)
{
	uint32_t set = mirror_copies_in_view(m) & mirror_copies_open(m);
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		struct copy *c = m->copies[i];
		if ((set >> i & 1) &&
		    (!regions_empty(&c->state.may_lack) || (c->state.has_doubts && !c->has_doubts)))
			return c;
	}
	return NULL;
}

/* Inside the gate. It has what any has, and says so from now on, also to the engine that comes after this one. */
static bool copy_make_good(struct copy *c)
{
	assert(regions_empty(&c->m->unsettled)); /* V6 */
	uint64_t session = c->session_number;
	int err = replica_run(c->replica, call_made_good());
	/* Until now it kept the intents of what it may lack, whatever it was told. A call that fails may have been done, too. */
	bool has_answered = mirror_copy_answered(c, session, err);
	mirror_intents_resend(c->m, err && has_answered ? c->m->options.intent_idle_ns : 0);
	if (!has_answered || session != c->session_number)
		return false;
	mirror_copy_error_note(c, err);
	if (!err) {
		mirror_copy_lacks_nothing(c);
		mirror_copy_doubts_set(c, false);
	}
	return !err;
}

/* Everything is settled. */
static void make_good(struct mirror *m, uint32_t *tries)
{
	struct copy *c;
	bool done = true;
	if (mirror_gate_enter(m))
		return;
	while (done && regions_empty(&m->unsettled) && (c = one_to_make_good(m)))
		done = copy_make_good(c);
	mirror_gate_leave(m);
	*tries = done ? 0 : *tries + 1;
	if (!done)
		mirror_pause(m, rt_now_ns(m->rt) + mirror_backoff_ns(m, *tries));
	mirror_kick(m);
}

static void settle_next(struct mirror *m)
{
	region_settle(m, mirror_unsettled_take(m));
	if (regions_empty(&m->unsettled))
		LOG_INFO("engine.settled", "resync finished", F_UUID("volume", &m->options.volume_id),
			 F_U64("epoch", m->view.epoch));
	mirror_kick(m);
}

void mirror_settle_fiber(void *arg)
{
	struct mirror *m = arg;
	struct turn *turn = &m->turns[MIRROR_QUEUE_RESYNCS];
	uint32_t tries = 0;
	while (!mirror_over(m)) {
		uint32_t region = regions_next(&m->unsettled, 0);
		const bool makes_good = m->serves && region == REPLICA_REGIONS && one_to_make_good(m);
		struct copy *doubted = makes_good ? NULL : mirror_copy_to_search(m);
		const bool needs_turn = m->serves && (region < REPLICA_REGIONS ||
						      (doubted && doubted->session == MIRROR_OPEN));
		if (!needs_turn)
			mirror_turn_end(turn);
		m->resync_is_queued = needs_turn && !mirror_turn_take(turn) && !mirror_is_awaited(m);
		if (region == REPLICA_REGIONS)
			mirror_resync_restart(m);
		else if (m->serves && !m->resync.began_ns)
			m->resync.began_ns = rt_now_ns(m->rt);
		if (m->serves && m->owed.count)
			owed_settle(m);
		else if (makes_good)
			make_good(m, &tries);
		else if (!needs_turn || m->resync_is_queued)
			mirror_pause(m, UINT64_MAX);
		else if (region < REPLICA_REGIONS)
			settle_next(m);
		else
			mirror_doubts_search(doubted);
	}
	mirror_turn_end(turn);
	group_done(&m->fibers);
}
