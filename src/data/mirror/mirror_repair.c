/* mirror_repair.c: see mirror_repair.h. */
#include "data/mirror/mirror_repair.h"

#include "base/bytes.h"
#include "base/crc32c.h"

uint32_t ballot_winners(const struct ballot *b)
{
	uint32_t best = 0;
	for (uint32_t left = b->readers; left; left &= left - 1) {
		uint32_t same = 0;
		for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++)
			if ((b->readers >> i & 1) &&
			    block_hash_equal(b->hashes[i], b->hashes[__builtin_ctz(left)]))
				same |= 1u << i;
		if (__builtin_popcount(same) > __builtin_popcount(best))
			best = same;
	}
	if (best == b->readers)
		return best;
	bool overrules_checksums = !(best & b->verifiers) && (b->readers & b->verifiers);
	return 2 * __builtin_popcount(best) > __builtin_popcount(b->voters) && !overrules_checksums ? best
												    : 0;
}

/* The readers whose block lies above a snapshot that the others' block lies in, with those that hold the same. 0: there are none, or they differ. */
static uint32_t later_versions_find(struct mirror *m, const struct ballot *b, const struct uuid *layer_id,
				    uint64_t offset_bytes)
{
	uint32_t changed = 0, same = 0;
	size_t below =
		layer_id ? mirror_layer_index(m->snapshots, m->snapshot_count, layer_id) : m->snapshot_count;
	while (!changed && below-- > 0 && below < m->snapshot_count) {
		const struct uuid since_id = m->snapshots[below].id;
		for (uint32_t left = b->readers; left; left &= left - 1) {
			bool is_changed;
			if (mirror_block_is_changed(m->copies[__builtin_ctz(left)], layer_id, &since_id,
						    offset_bytes, &is_changed))
				return 0;
			changed |= is_changed ? left & -left : 0;
		}
	}
	for (uint32_t i = 0; changed && i < VIEW_REPLICAS_MAX; i++)
		same |= (uint32_t)block_hash_equal(b->hashes[i], b->hashes[__builtin_ctz(changed)]) << i;
	return changed & ~same ? 0 : same & b->readers;
}

uint32_t mirror_ballot_decide(struct mirror *m, const struct ballot *b, const struct uuid *layer_id,
			      uint64_t offset_bytes)
{
	const uint32_t winners = ballot_winners(b);
	uint32_t crcs[VIEW_REPLICAS_MAX], count = 0;
	assert(m->inside > 0);
	if (winners == b->readers)
		return winners;
	for (uint32_t left = b->readers; left; left &= left - 1, count++) {
		struct copy *c = m->copies[__builtin_ctz(left)];
		const uint64_t session = c->session_number;
		const int err = replica_run(c->replica, call_layer_checksums(layer_id, offset_bytes,
									     POOL_BLOCK_BYTES, &crcs[count]));
		if (!mirror_copy_answered(c, session, err) || err)
			return 0;
		if (crcs[count] != crcs[0])
			return winners;
	}
	/* A replica that missed a revert has later versions too, and they are wrong. */
	const uint32_t later =
		uuid_is_nil(&m->view.revert_head_id) ? later_versions_find(m, b, layer_id, offset_bytes) : 0;
	return !winners || winners == later ? later : 0;
}

uint32_t mirror_copies_verifying(const struct mirror *m)
{
	uint32_t set = 0;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		set |= (uint32_t)m->copies[i]->state.has_checksums << i;
	return set;
}

struct voter {
	struct copy *copy;
	uint64_t session;
	struct block_hash hashes[WINDOW_BLOCKS];
	bool unread[WINDOW_BLOCKS];
};

static bool voter_answered(const struct voter *who, int err)
{
	return mirror_copy_answered(who->copy, who->session, err) &&
	       who->session == who->copy->session_number;
}

static bool block_decide(struct vote *v, const struct voter *voters, struct ballot ballot, uint64_t block)
{
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++) {
		ballot.readers |= (uint32_t)(voters[i].copy && !voters[i].unread[block]) << i;
		ballot.hashes[i] = voters[i].hashes[block];
	}
	const uint32_t winners = ballot_winners(&ballot);
	const uint64_t offset_bytes = v->offset_bytes + block * REPLICA_CHECKSUM_BYTES;
	uint8_t *data = v->data + block * REPLICA_CHECKSUM_BYTES;
	v->is_undecided[block] = ballot.readers && !winners;
	if (!winners)
		return true;
	const struct voter *who = &voters[__builtin_ctz(winners)];
	if (block_hash_equal(mirror_hash(who->copy->m, data), who->hashes[block]))
		return true;
	struct replica *r = who->copy->replica;
	int err = replica_run(r, call_layer_read(v->layer_id, data, offset_bytes, REPLICA_CHECKSUM_BYTES));
	v->has_changed = true;
	return voter_answered(who, err) && !err &&
	       block_hash_equal(mirror_hash(who->copy->m, data), who->hashes[block]);
}

bool mirror_vote(struct mirror *m, uint32_t set, struct vote *v)
{
	assert(v->len_bytes <= WINDOW_BYTES && u64_is_aligned(v->len_bytes, REPLICA_CHECKSUM_BYTES));
	if (set & ~mirror_copies_open(m))
		return false;
	const struct ballot ballot = {.voters = set, .verifiers = mirror_copies_verifying(m)};
	struct voter *voters = mem_zalloc(VIEW_REPLICAS_MAX * sizeof(*voters));
	bool ok = true;
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		if (!(set >> i & 1))
			continue;
		voters[i].copy = mirror_copy_hold(m->copies[i]);
		voters[i].session = m->copies[i]->session_number;
	}
	for (struct voter *who = voters; ok && who < voters + VIEW_REPLICAS_MAX; who++) {
		if (!who->copy)
			continue;
		int err = mirror_sums(who->copy, v->layer_id, v->offset_bytes, v->len_bytes, who->hashes,
				      who->unread);
		ok = voter_answered(who, err);
		if (err) /* it has merged the layer away already */
			memset(who->unread, true, sizeof(who->unread));
	}
	for (uint64_t block = 0; ok && block < v->len_bytes / REPLICA_CHECKSUM_BYTES; block++)
		ok = block_decide(v, voters, ballot, block);
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++)
		if (voters[i].copy)
			mirror_copy_release(voters[i].copy);
	free(voters);
	return ok;
}

uint32_t mirror_repair(struct mirror *m, uint32_t set, const struct uuid *layer_id, const void *data,
		       uint64_t offset_bytes, uint64_t len_bytes)
{
	uint32_t repaired = 0;
	assert(m->inside > 0);
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		struct copy *c = m->copies[i];
		if (!((set & mirror_copies_members(m)) >> i & 1) || c->session != MIRROR_OPEN)
			continue;
		uint64_t session = c->session_number;
		int err = replica_run(c->replica, call_repair(layer_id, data, offset_bytes, len_bytes));
		if (mirror_copy_answered(c, session, err) && !err)
			repaired |= 1u << i;
	}
	return repaired;
}

/* A pool would keep the bytes of an unverified block. But the replicas have found that no write explains them, so they may be another volume's. */
bool mirror_damage_accept(struct copy *c, const struct uuid *layer_id, uint64_t offset_bytes)
{
	static const uint8_t zeroes[POOL_BLOCK_BYTES];
	struct replica *r = c->replica;
	const uint64_t session = c->session_number;
	uint32_t found = 0;
	if (c->session != MIRROR_OPEN)
		return false;
	int err = replica_run(r, call_unverified(layer_id, offset_bytes, POOL_BLOCK_BYTES, &found));
	if (!mirror_copy_answered(c, session, err))
		return false;
	if (err || !found)
		return mirror_repair(c->m, mirror_copy_bit(c), layer_id, NULL, offset_bytes,
				     POOL_BLOCK_BYTES) != 0;
	err = replica_run(r, call_replace(layer_id, zeroes, offset_bytes, POOL_BLOCK_BYTES));
	if (!layer_id && (err == OXE_DIFFERS || err == OXE_UNSUPPORTED)) /* C10: another volume shares it */
		err = replica_run(r, call_zero(offset_bytes, POOL_BLOCK_BYTES, VOL_FUA));
	return mirror_copy_answered(c, session, err) && !err;
}

bool mirror_stored_checksums(struct mirror *m, uint32_t set, const struct uuid *layer_id,
			     uint64_t offset_bytes, uint64_t len_bytes, uint32_t *sums)
{
	assert(!(set & ~mirror_copies_members(m)) && u64_is_aligned(len_bytes, REPLICA_CHECKSUM_BYTES));
	const uint64_t count = len_bytes / REPLICA_CHECKSUM_BYTES;
	if (!set || (set & ~mirror_copies_open(m)))
		return false;
	struct copy *copies[VIEW_REPLICAS_MAX];
	uint32_t copy_count = 0, *theirs = mem_alloc(count * sizeof(*theirs));
	bool ok = true, *is_disputed = mem_zalloc(count * sizeof(*is_disputed));
	memset(sums, 0, count * sizeof(*sums));
	for (; set; set &= set - 1)
		copies[copy_count++] = mirror_copy_hold(m->copies[__builtin_ctz(set)]);
	for (uint32_t i = 0; i < copy_count; i++) {
		struct copy *c = copies[i];
		const uint64_t session = c->session_number;
		int err = ok && c->session == MIRROR_OPEN
				  ? replica_run(c->replica, call_stored_checksums(layer_id, offset_bytes,
										  len_bytes, theirs))
				  : OXE_BUSY;
		ok = err != OXE_BUSY && mirror_copy_answered(c, session, err) &&
		     session == c->session_number && (mirror_copies_members(m) & mirror_copy_bit(c)) &&
		     (!err || err == OXE_UNSUPPORTED || mirror_is_unreadable(err));
		for (uint64_t b = 0; ok && !err && b < count; b++) {
			is_disputed[b] |= sums[b] && theirs[b] && sums[b] != theirs[b];
			sums[b] = is_disputed[b] ? 0 : sums[b] ?: theirs[b];
		}
		mirror_copy_release(c);
	}
	free(is_disputed);
	free(theirs);
	return ok;
}

bool mirror_members_may_lack(const struct mirror *m)
{
	for (uint32_t set = mirror_copies_members(m) & mirror_copies_open(m); set; set &= set - 1)
		if (mirror_copy_may_lack(m->copies[__builtin_ctz(set)]))
			return true;
	return false;
}

/*
 * A block is replaced where it lies, perhaps in an older snapshot or in a clone's origin. That is right only if both replicas mean the same write.
 * One that has lost a write still maps the older block. Replicas may differ in a region that waits for its resync, and in internal layers. And
 * accepted damage is not what was written.
 */
static bool members_hold_the_same(struct mirror *m, const struct uuid *layer_id, uint64_t offset_bytes,
				  uint64_t len_bytes)
{
	if (mirror_members_may_lack(m) || (m->scrub.status.is_running && m->scrub.options.accepts_damage))
		return false;
	return layer_id ? mirror_snapshot_find(m, layer_id) != NULL
			: !regions_any(&m->unsettled, region_of(m, offset_bytes),
				       region_last(m, offset_bytes, len_bytes));
}

uint32_t mirror_repair_verified(struct mirror *m, uint32_t set, const struct uuid *layer_id, const void *data,
				uint64_t offset_bytes, uint64_t len_bytes)
{
	uint32_t repaired = mirror_repair(m, set, layer_id, data, offset_bytes, len_bytes);
	const uint32_t left = set & mirror_copies_members(m) & ~repaired;
	const uint64_t count = len_bytes / REPLICA_CHECKSUM_BYTES;
	if (!left || !count)
		return repaired;
	uint32_t *sums = mem_alloc(count * sizeof(*sums));
	bool is_verified = mirror_stored_checksums(m, mirror_copies_members(m) & ~set, layer_id, offset_bytes,
						   len_bytes, sums);
	for (uint64_t b = 0; is_verified && b < count; b++) /* a pool stores a CRC of 0 as 1 */
		is_verified = sums[b] == (crc32c(0, (const uint8_t *)data + b * REPLICA_CHECKSUM_BYTES,
						 REPLICA_CHECKSUM_BYTES)
						  ?: 1);
	free(sums);
	for (uint32_t i = 0; is_verified && i < m->view.replica_count; i++) {
		struct copy *c = m->copies[i];
		if (!(left >> i & 1) || c->session != MIRROR_OPEN ||
		    !members_hold_the_same(m, layer_id, offset_bytes, len_bytes))
			continue;
		const uint64_t session = c->session_number;
		int err = replica_run(c->replica, call_replace(layer_id, data, offset_bytes, len_bytes));
		if (mirror_copy_answered(c, session, err) && !err)
			repaired |= 1u << i;
	}
	return repaired;
}

static int blocks_lose(struct copy *c, const uint32_t *sums, uint64_t offset_bytes, uint64_t len_bytes,
		       bool is_fill)
{
	int err = OXE_UNSUPPORTED;
	if (!bytes_are_zero(sums, len_bytes / REPLICA_CHECKSUM_BYTES * sizeof(*sums)))
		err = replica_run(c->replica,
				  call_lose_with_checksums(sums, offset_bytes, len_bytes, is_fill));
	/* The volume's id names the new head of a replica that is being rebuilt. */
	const struct uuid *head_id = !is_fill && c->state.is_joining ? &c->m->options.volume_id : NULL;
	if (!err)
		err = mirror_candidate_store(c, head_id, offset_bytes, sums[0]);
	/* A mark needs no space, so a full pool costs an in-sync replica only the proof. */
	return err == OXE_UNSUPPORTED || (err == OXE_NOSPC && !is_fill)
		       ? replica_run(c->replica, call_lose(offset_bytes, len_bytes, is_fill))
		       : err;
}

int mirror_copy_lose(struct copy *c, const uint32_t *sums, uint64_t offset_bytes, uint64_t len_bytes,
		     bool is_fill)
{
	/* Between its two steps a block's candidate may be only in memory, so no other block waits there. */
	const uint64_t step_bytes = c->m->candidates.noted ? POOL_BLOCK_BYTES : len_bytes;
	int err = 0;
	for (uint64_t at = 0; !err && at < len_bytes; at += step_bytes)
		err = blocks_lose(c, &sums[at / POOL_BLOCK_BYTES], offset_bytes + at, step_bytes, is_fill);
	return err;
}
