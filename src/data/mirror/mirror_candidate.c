/*
 * mirror_candidate.c: keeps a version of a lost block that matches its checksum, but that nothing proves to be the latest (V20).
 *
 * It is nearly always right, so a resync or a rebuild must not destroy it. But it may be old, so only a person may have it served. It therefore goes
 * into a placeholder, from which accept-damage takes it: at once on the damaged replicas, and later on each replica that is told of the loss.
 * The engine's list only carries it to those.
 */
#include "base/crc32c.h"
#include "base/log.h"
#include "data/mirror/mirror_repair.h"
#include "data/store/placeholder.h"

#define CANDIDATES_MAX 1024u /* 4 MiB; then the oldest goes */

struct candidate {
	uint64_t offset_bytes;
	uint32_t sum;
	uint8_t data[POOL_BLOCK_BYTES];
};

/* Valid until the fiber suspends. */
static const struct candidate *candidate_find(const struct mirror *m, uint64_t offset_bytes, uint32_t sum)
{
	for (uint64_t i = 0; i < u64_min(m->candidates.noted, CANDIDATES_MAX); i++)
		if (m->candidates.ring[i].offset_bytes == offset_bytes && m->candidates.ring[i].sum == sum)
			return &m->candidates.ring[i];
	return NULL;
}

uint32_t mirror_wanted_sum(struct mirror *m, struct wanted_block *w)
{
	if (!w->sum &&
	    !mirror_stored_checksums(m, w->damaged, w->layer_id, w->offset_bytes, POOL_BLOCK_BYTES, &w->sum))
		w->sum = 0;
	return w->sum;
}

void mirror_candidate_offer(struct copy *from, struct wanted_block *w, const uint8_t *data)
{
	if (!w->candidate_from && mirror_wanted_sum(from->m, w) &&
	    w->sum == crc32c(0, data, POOL_BLOCK_BYTES)) {
		w->candidate_from = from;
		memcpy(w->candidate, data, POOL_BLOCK_BYTES);
	}
}

void mirror_candidate_unpack(struct copy *c, struct wanted_block *w, const struct uuid *layer_id,
			     uint8_t *raw)
{
	const uint64_t session = c->session_number;
	uint32_t sum = 0;
	if (w->candidate_from || c->session != MIRROR_OPEN || !placeholder_has_candidate(raw))
		return;
	mirror_copy_read_begin(c);
	const int err = replica_run(c->replica,
				    call_stored_checksums(layer_id, w->offset_bytes, POOL_BLOCK_BYTES, &sum));
	mirror_copy_read_end(c);
	if (mirror_copy_answered(c, session, err) && !err && sum) {
		placeholder_unpack(raw, sum);
		mirror_candidate_offer(c, w, raw);
	}
}

static void candidate_note(struct mirror *m, const struct wanted_block *w)
{
	const uint64_t index = m->candidates.noted++;
	if (index < CANDIDATES_MAX)
		m->candidates.ring = mem_realloc(m->candidates.ring, (index + 1) * sizeof(struct candidate));
	struct candidate *kept = &m->candidates.ring[index % CANDIDATES_MAX];
	kept->offset_bytes = w->offset_bytes;
	kept->sum = w->sum;
	memcpy(kept->data, w->candidate, POOL_BLOCK_BYTES);
}

static int candidate_send(struct copy *c, const struct uuid *layer_id, uint64_t offset_bytes,
			  const uint8_t *candidate)
{
	uint8_t *data = memcpy(mem_alloc(POOL_BLOCK_BYTES), candidate, POOL_BLOCK_BYTES);
	placeholder_pack(data);
	const int err = replica_run(c->replica, call_repair(layer_id, data, offset_bytes, POOL_BLOCK_BYTES));
	free(data);
	/* OXE_DIFFERS: its own bytes are worth keeping, or it runs 0.3.0. */
	return err == OXE_DIFFERS || err == OXE_UNSUPPORTED ? 0 : err;
}

/* Those of w->damaged whose placeholders carry a candidate. */
static uint32_t keepers_find(struct mirror *m, struct wanted_block *w)
{
	uint32_t set = 0;
	mirror_raw_read(m, w, w->damaged);
	for (uint32_t left = w->raw_read; left; left &= left - 1)
		set |= placeholder_has_candidate(w->raw[__builtin_ctz(left)]) ? left & -left : 0;
	return set;
}

void mirror_candidate_keep(struct mirror *m, struct wanted_block *w)
{
	if (m->view.replica_count == 1)
		return;
	const uint32_t keepers = keepers_find(m, w);
	for (uint32_t left = keepers; left; left &= left - 1)
		mirror_candidate_unpack(m->copies[__builtin_ctz(left)], w, w->layer_id,
					w->raw[__builtin_ctz(left)]);
	if (!w->candidate_from)
		return;
	if (!candidate_find(m, w->offset_bytes, w->sum)) {
		candidate_note(m, w);
		if (!keepers)
			LOG_WARN("block.unproven",
				 "a replica has a version of a damaged block that matches its checksum, but "
				 "may be older; "
				 "only 'oxbow volume accept-damage' uses it",
				 F_UUID("volume", &m->options.volume_id),
				 F_UUID("pool", &w->candidate_from->pool_id),
				 F_U64("offset", w->offset_bytes));
	}
	for (uint32_t left = w->raw_read & ~keepers; left; left &= left - 1) {
		struct copy *c = m->copies[__builtin_ctz(left)];
		const uint64_t session = c->session_number;
		if (c->session == MIRROR_OPEN)
			(void)mirror_copy_answered(
				c, session, candidate_send(c, w->layer_id, w->offset_bytes, w->candidate));
	}
}

int mirror_candidate_store(struct copy *c, const struct uuid *layer_id, uint64_t offset_bytes, uint32_t sum)
{
	const struct candidate *kept = candidate_find(c->m, offset_bytes, sum);
	return kept ? candidate_send(c, layer_id, offset_bytes, kept->data) : 0;
}

uint32_t mirror_candidate_keepers(struct mirror *m, const struct uuid *layer_id, uint64_t offset_bytes)
{
	struct wanted_block *w = mem_zalloc(sizeof(*w));
	w->layer_id = layer_id;
	w->offset_bytes = offset_bytes;
	w->damaged = mirror_copies_members(m);
	const uint32_t keepers = keepers_find(m, w);
	free(w);
	return keepers;
}
