/*
 * lost.c: blocks that nobody can supply: their placeholders, and their candidates (V20).
 *
 * A candidate is nearly always right, so a resync or a rebuild must not destroy it. It goes into the placeholders: at
 * once on the damaged replicas, and later on each replica that is told of the loss. The engine's ring only carries
 * it to those.
 */
#include "base/crc32c.h"
#include "data/replication/repair/private.h"
#include "data/replication/repair/torn_block.h"
#include "data/store/placeholder.h"

#define CANDIDATES_MAX 1024u /* 4 MiB; then the oldest goes */

struct candidate {
	uint64_t offset_bytes;
	uint32_t sum;
	uint8_t data[POOL_BLOCK_BYTES];
};

static void lost_blocks_set(struct mirror *m, enum lost_blocks now)
{
	const bool is_news = (m->repair->lost_blocks == LOST_BLOCKS_FOUND) != (now == LOST_BLOCKS_FOUND);
	repair_of(m)->pub.lost_blocks = now;
	if (is_news)
		mirror_status_changed(m);
}

enum lost_blocks mirror_lost_blocks(const struct mirror *m)
{
	RT_CLAIM(m->rt);
	return m->repair->lost_blocks;
}

void mirror_lost_blocks_note(struct mirror *m)
{
	RT_CLAIM(m->rt);
	repair_of(m)->pub.losses++;
	lost_blocks_set(m, LOST_BLOCKS_FOUND);
}

void repair_loss_rule_out(struct mirror *m)
{
	lost_blocks_set(m, LOST_BLOCKS_NONE);
}

/* ---- what the damaged replicas have ---- */

struct wanted_block *wanted_new(uint32_t damaged, const struct uuid *layer_id, uint64_t offset_bytes)
{
	struct wanted_block *w = mem_zalloc(sizeof(*w));
	w->layer_id = layer_id;
	w->offset_bytes = offset_bytes;
	w->damaged = damaged;
	return w;
}

uint32_t wanted_sum(struct mirror *m, struct wanted_block *w)
{
	uint32_t agreed = 0;
	bool is_disputed = false;
	if (w->has_sums || (w->damaged & ~replicas_open(m)))
		return w->sum;
	for_each_replica (r, m, w->damaged) {
		uint32_t sum;
		if (!stored_checksums_ask(m, r->bit, w->layer_id, w->offset_bytes, POOL_BLOCK_BYTES, &sum))
			return 0;
		w->stored[replica_index(r)] = sum;
		is_disputed |= agreed && sum && sum != agreed;
		agreed = agreed ?: sum;
	}
	w->has_sums = true;
	w->sum = is_disputed ? 0 : agreed;
	return w->sum;
}

void rescue_raw_read(struct mirror *m, struct wanted_block *w, uint32_t set)
{
	for_each_replica (r, m, set & ~w->raw_asked) {
		w->raw_asked |= r->bit;
		if (!session_is_open(r))
			continue;
		const int err = session_call(
			r, call_raw_read(w->layer_id, w->raw[replica_index(r)], w->offset_bytes));
		w->raw_read |= err ? 0 : r->bit;
	}
}

struct torn_block *torn_block_gather(struct mirror *m, const struct wanted_block *w, uint32_t set)
{
	struct torn_block *t = mem_zalloc(sizeof(*t));
	for_each_replica (r, m, set & w->raw_read) {
		memcpy(t->found[t->count], w->raw[replica_index(r)], POOL_BLOCK_BYTES);
		t->stored[t->count++] = w->stored[replica_index(r)];
	}
	return t;
}

/* ---- candidates ---- */

/* Valid until the fiber suspends. */
static const struct candidate *candidate_find(const struct mirror *m, uint64_t offset_bytes, uint32_t sum)
{
	const struct repair_private *p = repair_of(m);
	for (uint64_t i = 0; i < u64_min(p->candidate_count, CANDIDATES_MAX); i++)
		if (p->candidates[i].offset_bytes == offset_bytes && p->candidates[i].sum == sum)
			return &p->candidates[i];
	return NULL;
}

void candidate_offer(const struct mirror_replica *from, struct wanted_block *w, const uint8_t *data)
{
	if (!w->candidate_from && wanted_sum(from->m, w) && w->sum == crc32c(0, data, POOL_BLOCK_BYTES)) {
		w->candidate_from = from;
		memcpy(w->candidate, data, POOL_BLOCK_BYTES);
	}
}

void candidate_unpack(struct mirror_replica *r, struct wanted_block *w, const struct uuid *layer_id,
		      uint8_t *raw)
{
	uint32_t sum = 0;
	if (w->candidate_from || !placeholder_has_candidate(raw) ||
	    session_read(r, call_stored_checksums(layer_id, w->offset_bytes, POOL_BLOCK_BYTES, &sum)) || !sum)
		return;
	placeholder_unpack(raw, sum);
	candidate_offer(r, w, raw);
}

static int candidate_send(struct mirror_replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
			  const uint8_t *candidate)
{
	uint8_t *data = memcpy(mem_alloc(POOL_BLOCK_BYTES), candidate, POOL_BLOCK_BYTES);
	placeholder_pack(data);
	const int err = session_call(r, call_repair(layer_id, data, offset_bytes, POOL_BLOCK_BYTES));
	free(data);
	/* OXE_DIFFERS: its own bytes are worth keeping. OXE_UNSUPPORTED: it has no checksum there. */
	return err == OXE_DIFFERS || err == OXE_UNSUPPORTED ? 0 : err;
}

/* Those of w->damaged whose placeholders carry a candidate. */
static uint32_t keepers_find(struct mirror *m, struct wanted_block *w)
{
	uint32_t set = 0;
	rescue_raw_read(m, w, w->damaged);
	for_each_replica (r, m, w->raw_read)
		set |= placeholder_has_candidate(w->raw[replica_index(r)]) ? r->bit : 0;
	return set;
}

uint32_t repair_candidate_keepers(struct mirror *m, const struct uuid *layer_id, uint64_t offset_bytes)
{
	struct wanted_block *w = wanted_new(m->set->in_sync, layer_id, offset_bytes);
	const uint32_t keepers = keepers_find(m, w);
	free(w);
	return keepers;
}

void candidate_keep(struct mirror *m, struct wanted_block *w)
{
	struct repair_private *p = repair_of(m);
	if (at_most_one(m->set->all))
		return;
	const uint32_t keepers = keepers_find(m, w);
	for_each_replica (r, m, keepers)
		candidate_unpack(r, w, w->layer_id, w->raw[replica_index(r)]);
	if (!w->candidate_from)
		return;
	if (!candidate_find(m, w->offset_bytes, w->sum)) {
		const uint64_t index = p->candidate_count++;
		if (index < CANDIDATES_MAX)
			p->candidates = mem_realloc(p->candidates, (index + 1) * sizeof(*p->candidates));
		struct candidate *kept = &p->candidates[index % CANDIDATES_MAX];
		kept->offset_bytes = w->offset_bytes;
		kept->sum = w->sum;
		memcpy(kept->data, w->candidate, POOL_BLOCK_BYTES);
		if (!keepers)
			LOG_WARN("block.unproven",
				 "a replica has a version of a damaged block that matches its checksum, but "
				 "may be older; "
				 "only 'oxbow volume accept-damage' uses it",
				 F_VOLUME(m), F_POOL(w->candidate_from), F_U64("offset", w->offset_bytes));
	}
	for_each_replica (r, m, w->raw_read & ~keepers)
		(void)candidate_send(r, w->layer_id, w->offset_bytes, w->candidate);
}

/* ---- placeholders ---- */

static int blocks_lose(struct mirror_replica *r, const uint32_t *sums, uint64_t offset_bytes,
		       uint64_t len_bytes, bool is_fill)
{
	if (bytes_are_zero(sums, len_bytes / POOL_BLOCK_BYTES * sizeof(*sums)))
		return session_call(r, call_lose(offset_bytes, len_bytes, is_fill));
	int err = session_call(r, call_lose_with_checksums(sums, offset_bytes, len_bytes, is_fill));
	/* The volume's id names the new head of a replica that is being rebuilt. */
	const struct uuid *head_id =
		!is_fill && r->session->state.is_joining ? &r->m->options.volume_id : NULL;
	const struct candidate *kept = err ? NULL : candidate_find(r->m, offset_bytes, sums[0]);
	if (kept)
		err = candidate_send(r, head_id, offset_bytes, kept->data);
	/* A mark needs no space, so a full pool costs an in-sync replica only the proof. */
	if (err == OXE_NOSPC && !is_fill)
		err = session_call(r, call_lose(offset_bytes, len_bytes, is_fill));
	return err;
}

int repair_lose(struct mirror_replica *r, const uint32_t *sums, uint64_t offset_bytes, uint64_t len_bytes,
		bool is_fill)
{
	/* Between its two steps a block's candidate may be only in memory, so no other block waits there. */
	const uint64_t step_bytes = repair_of(r->m)->candidate_count ? POOL_BLOCK_BYTES : len_bytes;
	int err = 0;
	for (uint64_t at = 0; !err && at < len_bytes; at += step_bytes)
		err = blocks_lose(r, &sums[at / POOL_BLOCK_BYTES], offset_bytes + at, step_bytes, is_fill);
	return err;
}
