/* repair.c: votes, and repairs in place. See repair.h. */
#include "data/replication/repair/private.h"
#include "data/store/block_checksum.h"

void repair_init(struct mirror *m)
{
	m->repair = part_new(&m->parts, sizeof(struct repair_private));
}

void repair_free(struct mirror *m)
{
	free(repair_of(m)->candidates);
}

void repair_scrub_report(struct mirror *m, bool accepts_damage, bool has_differences)
{
	repair_of(m)->pub.accepts_damage = accepts_damage;
	repair_of(m)->pub.has_differences = has_differences;
}

/* ---- votes ---- */

/* The readers that hold the same as the first of `set`. */
static uint32_t readers_like(const struct ballot *b, uint32_t set)
{
	uint32_t same = 0;
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++)
		same |= (uint32_t)block_hash_equal(b->hashes[i], b->hashes[__builtin_ctz(set)]) << i;
	return same & b->readers;
}

uint32_t ballot_winners(const struct ballot *b)
{
	uint32_t best = 0;
	for (uint32_t left = b->readers; left; left &= left - 1)
		if (copies_size(readers_like(b, left)) > copies_size(best))
			best = readers_like(b, left);
	if (best == b->readers)
		return best;
	return copies_are_majority(best, b->voters) ? best : 0;
}

/* The readers whose block lies above a snapshot that the others' block lies in, with those that hold the same.
 * 0: there are none, or they differ. */
static uint32_t later_versions_find(struct mirror *m, const struct ballot *b, const struct uuid *layer_id,
				    uint64_t offset_bytes)
{
	const struct set *s = m->set;
	uint32_t changed = 0;
	size_t below = layer_id ? layer_index(s->snapshots, s->snapshot_count, layer_id) : s->snapshot_count;
	while (!changed && below-- > 0 && below < s->snapshot_count) {
		const struct uuid since_id = s->snapshots[below].id;
		for_each_replica (r, m, b->readers) {
			bool is_changed;
			if (block_change_ask(r, layer_id, &since_id, offset_bytes, &is_changed))
				return 0;
			changed |= is_changed ? r->bit : 0;
		}
	}
	return changed && !(changed & ~readers_like(b, changed)) ? readers_like(b, changed) : 0;
}

uint32_t ballot_decide(struct mirror *m, const struct ballot *b, const struct uuid *layer_id,
		       uint64_t offset_bytes)
{
	const uint32_t winners = ballot_winners(b);
	uint32_t crcs[VIEW_REPLICAS_MAX], count = 0;
	assert(m->gate->inside > 0);
	if (winners == b->readers)
		return winners;
	for_each_replica (r, m, b->readers) {
		if (session_call(
			    r, call_layer_checksums(layer_id, offset_bytes, POOL_BLOCK_BYTES, &crcs[count])))
			return 0;
		if (crcs[count++] != crcs[0])
			return winners;
	}
	/* A replica that missed a revert has later versions too, and they are wrong. */
	const uint32_t later = uuid_is_nil(&m->set->view.revert_head_id)
				       ? later_versions_find(m, b, layer_id, offset_bytes)
				       : 0;
	return !winners || winners == later ? later : 0;
}

struct voter {
	struct mirror_replica *replica; /* held; NULL: this one does not vote */
	uint64_t session;
	struct block_hash hashes[WINDOW_BLOCKS];
	bool unread[WINDOW_BLOCKS];
};

static bool block_decide(struct vote *v, const struct voter *voters, struct ballot ballot, uint64_t block)
{
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++) {
		ballot.readers |= (uint32_t)(voters[i].replica && !voters[i].unread[block]) << i;
		ballot.hashes[i] = voters[i].hashes[block];
	}
	const uint32_t winners = ballot_winners(&ballot);
	v->is_undecided[block] = ballot.readers && !winners;
	if (!winners)
		return true;
	const struct voter *winner = &voters[__builtin_ctz(winners)];
	struct mirror_replica *r = winner->replica;
	const uint64_t at = block * POOL_BLOCK_BYTES;
	if (block_hash_equal(hash_of(r->m, v->data + at), winner->hashes[block]))
		return true;
	v->has_changed = true;
	return !session_call(r, call_layer_read(v->layer_id, v->data + at, v->offset_bytes + at,
						POOL_BLOCK_BYTES)) &&
	       session_lasts(r, winner->session) &&
	       block_hash_equal(hash_of(r->m, v->data + at), winner->hashes[block]);
}

bool vote_run(struct mirror *m, uint32_t set, struct vote *v)
{
	assert(v->len_bytes <= WINDOW_BYTES && u64_is_aligned(v->len_bytes, POOL_BLOCK_BYTES));
	if (set & ~replicas_open(m))
		return false;
	const struct ballot ballot = {.voters = set};
	struct voter *voters = mem_zalloc(VIEW_REPLICAS_MAX * sizeof(*voters));
	bool ok = true;
	for_each_replica (r, m, set) {
		voters[replica_index(r)].replica = replica_hold(r);
		voters[replica_index(r)].session = r->session->number;
	}
	for (struct voter *who = voters; ok && who < voters + VIEW_REPLICAS_MAX; who++) {
		if (!who->replica)
			continue;
		const int err = hashes_ask_each(who->replica, v->layer_id, v->offset_bytes, v->len_bytes,
						who->hashes, who->unread);
		ok = !call_is_lost(err) && session_lasts(who->replica, who->session);
		if (err) /* it has merged the layer already */
			memset(who->unread, true, sizeof(who->unread));
	}
	for (uint64_t block = 0; ok && block < v->len_bytes / POOL_BLOCK_BYTES; block++)
		ok = block_decide(v, voters, ballot, block);
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++)
		if (voters[i].replica)
			replica_release(voters[i].replica);
	free(voters);
	return ok;
}

/* ---- repairs ---- */

uint32_t repair_offer(struct mirror *m, uint32_t set, const struct uuid *layer_id, const void *data,
		      uint64_t offset_bytes, uint64_t len_bytes)
{
	uint32_t repaired = 0;
	assert(m->gate->inside > 0);
	for_each_replica (r, m, set & m->set->in_sync)
		if (session_call(r, call_repair(layer_id, data, offset_bytes, len_bytes)) == 0)
			repaired |= r->bit;
	return repaired;
}

/* A pool would keep the bytes of an interrupted block. But no write explains them, or it would have been accepted,
 * so they may be another volume's. */
bool repair_damage_accept(struct mirror_replica *r, const struct uuid *layer_id, uint64_t offset_bytes)
{
	static const uint8_t zeroes[POOL_BLOCK_BYTES];
	uint32_t found = 0;
	int err = session_call(r, call_unverified(layer_id, offset_bytes, POOL_BLOCK_BYTES, &found));
	if (call_is_lost(err))
		return false;
	if (err || !found)
		return repair_offer(r->m, r->bit, layer_id, NULL, offset_bytes, POOL_BLOCK_BYTES) != 0;
	return session_call(r, call_replace(layer_id, zeroes, offset_bytes, POOL_BLOCK_BYTES)) == 0;
}

bool stored_checksums_ask(struct mirror *m, uint32_t set, const struct uuid *layer_id, uint64_t offset_bytes,
			  uint64_t len_bytes, uint32_t *sums)
{
	assert(!(set & ~m->set->in_sync) && u64_is_aligned(len_bytes, POOL_BLOCK_BYTES));
	const uint64_t count = len_bytes / POOL_BLOCK_BYTES;
	if (!set || (set & ~replicas_open(m)))
		return false;
	struct mirror_replica *held[VIEW_REPLICAS_MAX];
	uint32_t held_count = 0, *theirs = mem_alloc(count * sizeof(*theirs));
	bool ok = true;
	memset(sums, 0, count * sizeof(*sums));
	for_each_replica (r, m, set)
		held[held_count++] = replica_hold(r);
	for (uint32_t i = 0; i < held_count; i++) {
		const int err = ok ? session_call(held[i], call_stored_checksums(layer_id, offset_bytes,
										 len_bytes, theirs))
				   : OXE_BUSY;
		ok = replica_is_in_sync(held[i]) && (!err || is_unreadable(err));
		for (uint64_t b = 0; ok && !err && b < count; b++)
			sums[b] = sums[b] ?: theirs[b];
		replica_release(held[i]);
	}
	free(theirs);
	return ok;
}

/* A block is replaced where it lies, perhaps in an older snapshot or in a clone's origin. That is right only if
 * both replicas mean the same write. One that has lost a write still maps the older block. Replicas may differ in
 * an unsettled region, and in internal layers. And accepted damage is not what was written. */
static bool all_mean_the_same(const struct mirror *m, const struct uuid *layer_id, uint64_t offset_bytes,
			      uint64_t len_bytes)
{
	if (replicas_lacking(m) || m->repair->accepts_damage)
		return false;
	return layer_id ? snapshot_by_id(m, layer_id) != NULL
			: !range_has_unsettled_region(m, offset_bytes, len_bytes);
}

/* Has one of `set` stored a checksum for each block of `data`, and none the checksum of something else? */
static bool checksums_confirm(struct mirror *m, uint32_t set, const struct uuid *layer_id,
			      const uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	const uint64_t count = len_bytes / POOL_BLOCK_BYTES;
	uint32_t *sums = mem_alloc(count * sizeof(*sums));
	bool *is_confirmed = mem_zalloc(count * sizeof(*is_confirmed));
	bool ok = !(set & ~replicas_open(m));
	for_each_replica (r, m, set) {
		ok = ok && stored_checksums_ask(m, r->bit, layer_id, offset_bytes, len_bytes, sums);
		for (uint64_t b = 0; ok && b < count; b++) {
			ok = !sums[b] || checksum_matches(sums[b], data + b * POOL_BLOCK_BYTES);
			is_confirmed[b] |= sums[b] != 0;
		}
	}
	ok = ok && !memchr(is_confirmed, false, count);
	free(is_confirmed);
	free(sums);
	return ok;
}

uint32_t repair_verified(struct mirror *m, uint32_t set, const struct uuid *layer_id, const void *data,
			 uint64_t offset_bytes, uint64_t len_bytes)
{
	uint32_t repaired = repair_offer(m, set, layer_id, data, offset_bytes, len_bytes);
	const uint32_t left = set & m->set->in_sync & ~repaired;
	if (!left || !len_bytes ||
	    !checksums_confirm(m, m->set->in_sync & ~set, layer_id, data, offset_bytes, len_bytes))
		return repaired;
	for_each_replica (r, m, left)
		if (all_mean_the_same(m, layer_id, offset_bytes, len_bytes) &&
		    session_call(r, call_replace(layer_id, data, offset_bytes, len_bytes)) == 0)
			repaired |= r->bit;
	return repaired;
}
