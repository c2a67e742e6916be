/* read.c: reads that go on to another replica, and repair the one that failed (V10). */
#include "data/replication/repair/private.h"

#define READ_PARTS 16u /* into which a read that fails is divided */

/* The block is repaired where it lies. If that fails, the head is resynced, and a snapshot
 * waits for a scrub. */
static void read_repair(struct mirror *m, const struct reading *reading)
{
	const struct replica_call *call = reading->call;
	const uint64_t offset_bytes = call->offset_bytes, len_bytes = call->len_bytes,
		       end_bytes = offset_bytes + len_bytes;
	/* V3: the one that answered may have lost power since the range was locked. The resync repairs it. */
	if (!call->id && unsettled_next(m, offset_bytes, end_bytes).begin_bytes < end_bytes)
		return;
	if (u64_is_aligned(offset_bytes | len_bytes, POOL_BLOCK_BYTES) &&
	    repair_verified(m, reading->could_not, call->id, call->out, offset_bytes, len_bytes) ==
		    reading->could_not)
		LOG_INFO("block.repaired", "repaired unreadable data from another replica", F_VOLUME(m),
			 F_U64("offset", offset_bytes), F_U64("bytes", len_bytes));
	else if (call->verb == VERB_READ && replica_to_read(m, reading->could_not, false))
		unsettled_mark_damage(m, offset_bytes, len_bytes);
}

int reading_run(struct mirror *m, struct reading *reading)
{
	const bool has_data = reading->call->verb == VERB_READ || reading->call->verb == VERB_LAYER_READ;
	for (;;) {
		const int err = mirror_gate_enter(m);
		if (err)
			return err;
		for_each_replica (r, m, m->set->in_sync)
			assert(r->marks->mark >= m->marks->floor || !r->marks->is_known ||
			       !session_is_open(r) || !r->session->state.exists); /* V14 */
		reading_try(m, reading);
		if (unlikely(reading->could_not) && reading->is_done && !reading->err && has_data)
			read_repair(m, reading);
		mirror_gate_leave(m);
		if (reading->is_done)
			return reading->err;
		mirror_pause(m, mirror_now_ns(m) + m->options.lease_ns / 4);
	}
}

int reading_call(struct mirror *m, const struct replica_call *call)
{
	return reading_run(m, &(struct reading){call});
}

/* Another request may have had the block repaired, so it is read again even without a rescue. A power cut can
 * undo either. */
static int block_read(struct mirror *m, const struct replica_call *call)
{
	struct reading reading = {call};
	int err = reading_run(m, &reading);
	bool may_succeed = true;
	for (uint32_t tries = 0; may_succeed && is_unreadable(err) && tries < READ_TRIES; tries++) {
		const uint16_t sessions_ended = m->sessions->ended;
		may_succeed =
			rescue_for_all(m, call->id, u64_align_down(call->offset_bytes, POOL_BLOCK_BYTES));
		reading.could_not = 0;
		err = reading_run(m, &reading);
		may_succeed |= sessions_ended != m->sessions->ended;
	}
	if (is_unreadable(err))
		mirror_lost_blocks_note(m);
	return err;
}

/* The damage is narrowed down, because a call for each block of a long read would take many seconds. */
int reading_data(struct mirror *m, struct reading *reading)
{
	int err = reading_run(m, reading);
	if (likely(!is_unreadable(err)))
		return err;
	struct replica_call part = *reading->call;
	const uint64_t end_bytes = part.offset_bytes + part.len_bytes;
	uint64_t part_bytes = POOL_BLOCK_BYTES;
	while (part_bytes * READ_PARTS < part.len_bytes)
		part_bytes *= READ_PARTS;
	for (err = 0; !err && part.offset_bytes < end_bytes; part.offset_bytes += part.len_bytes) {
		part.len_bytes =
			u64_min(part_bytes - part.offset_bytes % part_bytes, end_bytes - part.offset_bytes);
		err = part_bytes == POOL_BLOCK_BYTES ? block_read(m, &part)
						     : reading_data(m, &(struct reading){&part});
		part.out = (uint8_t *)part.out + part.len_bytes;
	}
	return err;
}
