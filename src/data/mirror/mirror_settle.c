/*
 * mirror_settle.c: members made equal where they may differ (V6): after an engine crashed, after a copy's machine was off, after a write that some
 * copies refused, after a read that one could not answer.
 *
 * Window by window. If the members' hashes differ, it is read from one member, whole; the others are asked for hashes, and what differs
 * anywhere is written everywhere; a joining copy also gets what it would have wrong after its rebuild. If most members agree
 * against the one that was read, their version is taken. A request in such a region does this for its own blocks, each time. mirror_resync.c does the rest.
 *
 * A block that nobody can read who surely has what was acknowledged there is lost: an error to whoever reads it, until it is written. It stays as it is
 * where it cannot be read, for that may pass; a copy that may lack something, or that joins, is told that it is lost, rather than believed. But not for
 * one failure, and not before the other replicas were asked for a block that matches the stored checksum (V20, mirror_rescue.c).
 *
 * Everywhere: also where it is right already, and there first. Members may have sealed while they differed. Then their layers differ, and a
 * copy that is filled with one layer from one of them and the next from another must find in some later layer of each what is right.
 *
 * A replica that has no space for a block keeps its own version, and the others take that (V24). It has every acknowledged write, so the version
 * that it refuses was promised to nobody. And the others hold that block in their heads, so overwriting it needs no space.
 */
#include "base/bytes.h"
#include "base/log.h"
#include "data/mirror/mirror_fill.h"
#include "data/mirror/mirror_repair.h"

/* ---- a window ------------------------------------------------------------------------------------------------------------- */

struct window {
	struct mirror *m;
	uint64_t offset_bytes, len_bytes;
	uint8_t *data;
	struct copy *source;
	bool differs[WINDOW_BLOCKS];   /* in somebody */
	uint8_t unread[WINDOW_BLOCKS]; /* how often in a row nobody could read it who has it */
	uint32_t differing;	       /* who that is */
	bool needs_flush;	       /* a window differed */
	bool is_spared[WINDOW_BLOCKS]; /* the joining copy at hand need not get it */

	uint32_t lost_sums[WINDOW_BLOCKS]; /* of the unread blocks, as the sources have stored them */

	/* V24. Sets of members, for each block. */
	uint8_t lacking[WINDOW_BLOCKS];	 /* have another version than `data` */
	uint8_t no_space[WINDOW_BLOCKS]; /* and have refused that one */
	bool is_undo;			 /* of a refused write, before which the members were equal */
	uint64_t lacks_seen;		 /* when that undo began */
	bool has_last_try;		 /* the pools have said that no merge is under way */
};
static_assert(VIEW_REPLICAS_MAX <= 8, "a set of replicas fits a byte");

static int blocks_write(const struct window *w, struct copy *c, uint64_t first, uint64_t count)
{
	uint64_t at = first * REPLICA_CHECKSUM_BYTES,
		 len_bytes = u64_min(count * REPLICA_CHECKSUM_BYTES, w->len_bytes - at);
	struct replica *r = c->replica;
	if (bytes_are_zero(w->data + at, len_bytes))
		return replica_run(r, call_zero(w->offset_bytes + at, len_bytes, 0));
	return replica_run(r, call_write(w->data + at, w->offset_bytes + at, len_bytes, 0));
}

static uint64_t block_count(const struct window *w)
{
	return u64_div_up(w->len_bytes, REPLICA_CHECKSUM_BYTES);
}

/* What cannot even be read for comparing differs. Blocks that no source could read are not asked for: each would cost many round trips. */
static int differences_look(struct window *w, struct copy *c)
{
	struct block_hash hashes[WINDOW_BLOCKS];
	bool was_read[WINDOW_BLOCKS], unread[WINDOW_BLOCKS];
	int err = 0;
	for (uint64_t b = 0; b < block_count(w); b++)
		was_read[b] = !w->unread[b];
	for (uint64_t first = 0, run; !err && (run = mirror_run_next(was_read, block_count(w), &first));
	     first += run) {
		const uint64_t at = first * REPLICA_CHECKSUM_BYTES;
		err = mirror_sums(c, NULL, w->offset_bytes + at,
				  u64_min(run * REPLICA_CHECKSUM_BYTES, w->len_bytes - at), hashes, unread);
		for (uint64_t i = 0; !err && i < run; i++) {
			if (!unread[i] &&
			    block_hash_equal(hashes[i],
					     mirror_hash(w->m, w->data + at + i * POOL_BLOCK_BYTES)))
				continue;
			w->differs[first + i] = true;
			w->lacking[first + i] |= (uint8_t)mirror_copy_bit(c);
			w->differing |= mirror_copy_bit(c);
		}
	}
	return err;
}

static int blocks_lose(const struct window *w, struct copy *c, uint64_t first, uint64_t count)
{
	uint64_t offset_bytes = w->offset_bytes + first * REPLICA_CHECKSUM_BYTES;
	mirror_lost_blocks_note(w->m);
	LOG_WARN("block.lost",
		 "no up-to-date replica can read these blocks; they return errors until rewritten",
		 F_UUID("volume", &w->m->options.volume_id), F_UUID("pool", &c->pool_id),
		 F_U64("offset", offset_bytes), F_U64("blocks", count));
	return mirror_copy_lose(c, &w->lost_sums[first], offset_bytes, count * REPLICA_CHECKSUM_BYTES, false);
}

enum { THE_UNSPARED, THE_DIFFERENT, THE_LOST };

static bool is_wanted(const struct window *w, uint64_t block, int which)
{
	if (which == THE_UNSPARED)
		return !w->unread[block] && !w->is_spared[block];
	return which == THE_DIFFERENT ? w->differs[block] : w->unread[block] > 0;
}

static int runs_write(const struct window *w, struct copy *c, int which)
{
	bool wanted[WINDOW_BLOCKS];
	int err = 0;
	for (uint64_t b = 0; b < block_count(w); b++)
		wanted[b] = is_wanted(w, b, which);
	for (uint64_t b = 0, run; !err && (run = mirror_run_next(wanted, block_count(w), &b)); b += run)
		err = which == THE_LOST ? blocks_lose(w, c, b, run) : blocks_write(w, c, b, run);
	return err;
}

static bool even_said(struct copy *c, uint64_t session, int err)
{
	if (!mirror_copy_answered(c, session, err))
		return false;
	if (err)
		(void)mirror_copy_fail(c, err, "the resync failed");
	return !err;
}

static bool member_compare(struct window *w, struct copy *c)
{
	uint64_t session = c->session_number;
	return even_said(c, session, differences_look(w, c));
}

/* One failure may be the last. */
static bool may_be_read_yet(const struct window *w)
{
	bool any = false;
	for (uint64_t b = 0; b < block_count(w); b++)
		any |= w->unread[b] > 0 && w->unread[b] < MIRROR_READ_TRIES;
	return any;
}

/* Members that have all that was acknowledged there, as far as is known. */
static uint32_t members_that_have(const struct mirror *m, uint32_t region)
{
	uint32_t set = mirror_copies_members(m);
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if (regions_has(&m->copies[i]->state.may_lack, region))
			set &= ~(1u << i);
	return set;
}

/* Pages of its map are lost there, and it is needed still. So the others are made equal to it, and what it cannot read it goes on not to read.
 * False: it was not what they were compared with this time. */
static bool is_as_even_as_it_gets(const struct window *w, uint32_t region, const struct copy *c)
{
	struct mirror *m = w->m;
	if (!mirror_copy_is_the_last(c))
		return false;
	return mirror_unsettled_prefer(m, region, c);
}

/* Adds to `set` what the head has changed since the join layer. False: the replica does not say. */
static bool changes_ask(const struct window *w, struct copy *c, const struct uuid *head_id,
			const struct replica_layer *join, bool *set)
{
	const struct fill_window range = {.offset_bytes = w->offset_bytes, .len_bytes = w->len_bytes};
	const uint64_t session = c->session_number;
	if (c->session != MIRROR_OPEN)
		return false;
	const int err = fill_touched_by(c, head_id, join, &range, set, NULL);
	return mirror_copy_answered(c, session, err) && !err;
}

/* V8. A block takes space twice if both the resync and the rebuild bring it. So a joining copy is spared what its new head has right, and what
 * nobody has changed since the join layer. Hashes alone cannot tell: a block reads as zeroes in that head whether it was trimmed or never written. */
static void spared_find(struct window *w, struct copy *c)
{
	struct mirror *m = w->m;
	const struct replica_layer join = {.id = mirror_copy_entry(c)->join_id};
	const struct uuid *new_head_id = &m->options.volume_id;
	const uint64_t session = c->session_number;
	bool is_own[WINDOW_BLOCKS] = {false}, is_changed[WINDOW_BLOCKS] = {false}, unread[WINDOW_BLOCKS];
	struct block_hash hashes[WINDOW_BLOCKS];
	memset(w->is_spared, false, sizeof(w->is_spared));
	/* The rebuild has left blocks out, or will not look again at what a former member gave it. */
	if (c->rebuild.awaits_resync || (c->has_chain && c->compared_departures != m->departures))
		return;
	if (!changes_ask(w, c, new_head_id, &join, is_own))
		return;
	/* While the seal is deferred, the members have no join layer, and the copy has missed no write (mirror_seal.c). */
	for (uint32_t set = c->rebuild.defers_seal ? 0 : mirror_copies_members(m); set; set &= set - 1)
		if (!changes_ask(w, m->copies[__builtin_ctz(set)], NULL, &join, is_changed))
			return;
	const int err = mirror_sums(c, new_head_id, w->offset_bytes, w->len_bytes, hashes, unread);
	if (!mirror_copy_answered(c, session, err) || err)
		return;
	for (uint64_t b = 0; b < block_count(w); b++) {
		if (w->differs[b] || w->unread[b] || unread[b])
			continue;
		w->is_spared[b] = is_own[b] ? block_hash_equal(hashes[b],
							       mirror_hash(m, w->data + b * POOL_BLOCK_BYTES))
					    : !is_changed[b];
	}
}

/* A pool refuses a run of blocks whole, so each block that the member lacks is offered by itself. Where it is right already, it need not have
 * space to say so again. */
static int lacking_write(struct window *w, struct copy *c)
{
	const uint32_t bit = mirror_copy_bit(c);
	for (uint64_t b = 0; b < block_count(w); b++) {
		const int err = w->lacking[b] & bit ? blocks_write(w, c, b, 1) : 0;
		if (err == OXE_NOSPC)
			w->no_space[b] |= (uint8_t)bit;
		else if (err)
			return err;
	}
	return 0;
}

static bool copy_even(struct window *w, uint32_t region, uint32_t index)
{
	struct copy *c = w->m->copies[index];
	uint64_t session = c->session_number;
	bool joins = w->m->view.replicas[index].role == VIEW_JOINING;
	if (joins)
		spared_find(w, c);
	int err = runs_write(w, c, joins ? THE_UNSPARED : THE_DIFFERENT);
	if (err == OXE_NOSPC && !joins)
		err = lacking_write(w, c);
	if (err == OXE_CORRUPT && !joins && is_as_even_as_it_gets(w, region, c))
		err = 0;
	if (!err && (joins || (regions_has(&c->state.may_lack, region) && members_that_have(w->m, region))))
		err = runs_write(w, c, THE_LOST);
	return even_said(c, session, err);
}

/* Of two replicas that both lost power, the one that was flushed last while it still had everything has every write that must survive (V11).
 * Where that is equal or not known, the one that was off first has what is newest. */
static bool is_better_source(const struct copy *c, const struct copy *than)
{
	if (c->mark_is_known && than->mark_is_known && c->whole_mark != than->whole_mark)
		return c->whole_mark > than->whole_mark;
	return c->lost_nth < than->lost_nth;
}

/* Nobody has everything. */
static struct copy *first_lost(struct mirror *m, uint32_t except)
{
	struct copy *first = NULL;
	uint32_t set = mirror_copies_members(m) & ~except;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		if ((set >> i & 1) && (!first || is_better_source(m->copies[i], first)))
			first = m->copies[i];
	return first && first->session == MIRROR_OPEN ? first : NULL;
}

uint32_t mirror_settle_next_sources(struct mirror *m, uint64_t offset_bytes, uint32_t tried)
{
	uint32_t region = region_of(m, offset_bytes);
	if (!regions_has(&m->unsettled, region))
		return mirror_copies_members(m) & ~tried;
	uint32_t have = members_that_have(m, region);
	const struct copy *first = have ? NULL : first_lost(m, tried);
	return first ? mirror_copy_bit(first) : have & ~tried;
}

uint32_t mirror_settle_sources(struct mirror *m, uint64_t offset_bytes)
{
	return mirror_settle_next_sources(m, offset_bytes, 0);
}

uint32_t mirror_settle_all_sources(struct mirror *m, uint64_t offset_bytes)
{
	const uint32_t region = region_of(m, offset_bytes);
	const uint32_t have = regions_has(&m->unsettled, region) ? members_that_have(m, region) : 0;
	return have ?: mirror_copies_members(m);
}

/* The one named, as long as it is a member and lacks nothing: it alone may have what was acknowledged. Else one that has it. What those cannot
 * read who have it is not taken from others: they may have what was there before. */
static struct copy *source_choose(struct mirror *m, uint32_t region, uint32_t except)
{
	uint32_t named = m->settle_from ? m->settle_from[region] : 0, all = members_that_have(m, region),
		 have = all & ~except;
	uint32_t bit = named ? 1u << (named - 1) : 0;
	/* After a power cut of all, one that is owed nothing is as good. */
	if ((bit & have) || (!all && (bit & mirror_members_with_all(m) & ~except)))
		return (bit & mirror_copies_open(m)) ? m->copies[named - 1] : NULL;
	if (have)
		return mirror_copy_to_read(m, ~have);
	return all ? NULL : first_lost(m, except);
}

/* V10. What cannot be read in one copy another has. Returns 0, OXE_IO: nobody can; OXE_CORRUPT: nor will anybody the next time; OXE_NOTREADY: not
 * all of them answer. */
static int read_from_any(struct window *w, uint32_t region, uint64_t at, uint64_t len_bytes)
{
	uint32_t except = 0;
	int could_not = OXE_CORRUPT;
	struct copy *c;
	while ((c = source_choose(w->m, region, except))) {
		uint64_t session = c->session_number;
		int err = replica_run(c->replica, call_read(w->data + at, w->offset_bytes + at, len_bytes));
		if (!err)
			return 0;
		if (!mirror_copy_answered(c, session, err))
			return OXE_NOTREADY;
		mirror_copy_error_note(c, err);
		if (mirror_may_read_yet(c, NULL, w->offset_bytes + at, len_bytes, err))
			could_not = OXE_IO;
		except |= mirror_copy_bit(c);
	}
	uint32_t have = members_that_have(w->m, region);
	return (have ? have : mirror_copies_members(w->m)) & ~except ? OXE_NOTREADY : could_not;
}

static int blocks_read(struct window *w, uint32_t region)
{
	int err = 0;
	for (uint64_t b = 0; (!err || mirror_is_unreadable(err)) && b < block_count(w); b++) {
		uint64_t at = b * REPLICA_CHECKSUM_BYTES;
		uint64_t len_bytes = u64_min(REPLICA_CHECKSUM_BYTES, w->len_bytes - at);
		err = read_from_any(w, region, at, len_bytes);
		if (err == OXE_IO &&
		    mirror_rescue(w->m, members_that_have(w->m, region) ?: mirror_copies_members(w->m), NULL,
				  w->offset_bytes + at, true)) {
			w->needs_flush = true; /* V19: the block's new checksum, before it is overwritten */
			err = read_from_any(w, region, at, len_bytes);
		}
		unsigned tries = err == OXE_CORRUPT ? MIRROR_READ_TRIES : w->unread[b] + 1u;
		w->unread[b] = mirror_is_unreadable(err) ? (uint8_t)u64_min(tries, MIRROR_READ_TRIES) : 0;
	}
	w->source = NULL; /* of all of it nobody is */
	return mirror_is_unreadable(err) ? 0 : err;
}

/* The nearest that has what was acknowledged there reads all of it, or each block is read where it can be. */
static bool window_read(struct window *w, uint32_t region)
{
	struct copy *c = source_choose(w->m, region, 0);
	if (!c)
		return false;
	assert(mirror_copy_entry(c)->role == VIEW_MEMBER && c->session == MIRROR_OPEN);	      /* V8, V14 */
	assert(!regions_has(&c->state.may_lack, region) || !members_that_have(w->m, region)); /* V3, V10 */
	uint64_t session = c->session_number;
	int err = replica_run(c->replica, call_read(w->data, w->offset_bytes, w->len_bytes));
	w->source = c;
	if (!err)
		memset(w->unread, 0, sizeof(w->unread));
	else if (mirror_copy_answered(c, session, err))
		err = blocks_read(w, region);
	return !err && !may_be_read_yet(w);
}

static bool copies_even(struct window *w, uint32_t region, uint32_t set)
{
	for (uint32_t i = 0; i < w->m->view.replica_count; i++)
		if ((set >> i & 1) && !copy_even(w, region, i))
			return false;
	return true;
}

static bool members_compare(struct window *w)
{
	struct mirror *m = w->m;
	uint32_t members = mirror_copies_members(m);
	bool answered = true;
	memset(w->lacking, 0, sizeof(w->lacking));
	w->differing = 0;
	for (uint32_t i = 0; answered && i < m->view.replica_count; i++)
		if ((members >> i & 1) && m->copies[i] != w->source)
			answered = member_compare(w, m->copies[i]);
	return answered;
}

/* Replicas that have every acknowledged write are equally good sources, unless a disk has changed the data unnoticed. */
static bool majority_take(struct window *w, uint32_t region)
{
	struct mirror *m = w->m;
	uint32_t voters = members_that_have(m, region);
	bool is_named = m->settle_from && m->settle_from[region];
	if (!w->differing || is_named || __builtin_popcount(voters) < 3)
		return true;
	struct vote vote = {.offset_bytes = w->offset_bytes, .len_bytes = w->len_bytes, .data = w->data};
	if (!mirror_vote(m, voters, &vote))
		return false;
	if (!vote.has_changed)
		return true;
	w->source = NULL;
	return members_compare(w);
}

/* V19: the source's recovery may have rejected a flushed write that another replica has, and so may that of a majority. */
static bool newest_take(struct window *w, uint32_t region)
{
	struct mirror *m = w->m;
	bool has_changed = false, has_answers = true;
	uint8_t *block = mem_alloc(POOL_BLOCK_BYTES);
	for (uint64_t b = 0; has_answers && m->lists.found && b < block_count(w); b++) {
		const uint64_t at = b * POOL_BLOCK_BYTES;
		/* Where the flush mark was durable, the same rot is damage. The next newest is asked then. */
		for (uint32_t except = 0; has_answers && w->differs[b];) {
			struct copy *c = source_choose(m, region, except);
			has_answers = c || except || !m->lists.is_on;
			c = c ? mirror_newest_source(c, w->offset_bytes + at, except) : NULL;
			if (!c || c == w->source)
				break;
			const uint64_t session = c->session_number;
			const int err =
				c->session == MIRROR_OPEN
					? replica_run(c->replica, call_read(block, w->offset_bytes + at,
									    POOL_BLOCK_BYTES))
					: OXE_CLOSED;
			has_answers = mirror_copy_answered(c, session, err);
			if (!err)
				memcpy(w->data + at, block, POOL_BLOCK_BYTES);
			has_changed |= !err;
			if (!mirror_is_unreadable(err))
				break;
			except |= mirror_copy_bit(c);
		}
	}
	free(block);
	if (has_changed)
		w->source = NULL;
	return has_answers && (!has_changed || members_compare(w)) && !m->lists.must_gather;
}

/* ---- a version that fits (V24) ---- */

/* The members were equal before the write, and none has lost its cache since. */
static bool undo_is_safe(const struct window *w)
{
	return w->is_undo && w->lacks_seen == w->m->lacks_seen;
}

/* Without checksums, only the others tell a block that has rotted. A block that is not stored cannot have. */
static bool may_have_rotted(const struct window *w, struct copy *c, uint64_t b)
{
	const uint32_t members = mirror_copies_members(w->m);
	struct vol_extent extent;
	size_t count = 0;
	if (c->state.has_checksums || !copies_are_majority(members & ~(uint32_t)w->lacking[b], members))
		return false;
	const int err =
		replica_run(c->replica, call_layer_extents(NULL, NULL, w->offset_bytes + b * POOL_BLOCK_BYTES,
							   POOL_BLOCK_BYTES, &extent, 1, &count));
	return err || !count || !(extent.flags & VOL_EXTENT_ZERO);
}

/* May all take this member's version of a block? Not if it may lack an acknowledged write there (V3, V14). */
static bool version_may_stand(const struct window *w, struct copy *c, uint64_t b)
{
	const uint64_t offset_bytes = w->offset_bytes + b * POOL_BLOCK_BYTES;
	const uint32_t region = region_of(w->m, offset_bytes);
	if (w->is_undo)
		return undo_is_safe(w);
	if (regions_has(&c->state.may_lack, region) && mirror_copy_is_owed_block(c, offset_bytes))
		return false;
	return !regions_has(&c->doubted, region) && !may_have_rotted(w, c, b);
}

/* V19: the lists cannot tell a write that never reached a replica from a commit that has rotted there. */
static void revert_log(const struct window *w, struct copy *c, uint64_t offset_bytes)
{
	const struct copy *newest = w->is_undo ? NULL : mirror_newest_source(c, offset_bytes, 0);
	if (newest && newest != c && (c->lost_cache || c->state.has_rejections))
		LOG_WARN(
			"block.reverted",
			"a replica has no space for a write from just before a crash, so its block keeps the "
			"version before",
			F_UUID("volume", &w->m->options.volume_id), F_UUID("pool", &c->pool_id),
			F_U64("offset", offset_bytes), F_U64("blocks", 1));
}

/* Replaces each refused block of w->data with the version of a member that has refused it. `tried` has the members whose versions each block has
 * had, so that this ends. False: a replica has not answered. */
static bool refused_blocks_replace(struct window *w, uint8_t *tried, bool *has_changed)
{
	uint8_t *block = mem_alloc(POOL_BLOCK_BYTES);
	bool has_answers = true;
	for (uint64_t b = 0; has_answers && b < block_count(w); b++) {
		const uint64_t at = b * POOL_BLOCK_BYTES, offset_bytes = w->offset_bytes + at;
		for (uint32_t set = w->no_space[b] & ~tried[b]; has_answers && set; set &= set - 1) {
			struct copy *c = w->m->copies[__builtin_ctz(set)];
			const uint64_t session = c->session_number;
			int err = c->session == MIRROR_OPEN
					  ? replica_run(c->replica,
							call_read(block, offset_bytes, POOL_BLOCK_BYTES))
					  : OXE_CLOSED;
			if (!err && session == c->session_number && c->session == MIRROR_OPEN &&
			    version_may_stand(w, c, b) && session == c->session_number) {
				memcpy(w->data + at, block, POOL_BLOCK_BYTES);
				tried[b] |= (uint8_t)mirror_copy_bit(c);
				*has_changed = true;
				revert_log(w, c, offset_bytes);
				break;
			}
			/* It has no version to keep. A mark that the block is lost there needs no space, and sends reads to the others. */
			if (mirror_is_unreadable(err)) {
				err = replica_run(c->replica,
						  call_lose(offset_bytes, POOL_BLOCK_BYTES, false));
				w->no_space[b] &= (uint8_t) ~(err ? 0 : mirror_copy_bit(c));
			}
			has_answers = mirror_copy_answered(c, session, err) && session == c->session_number;
		}
	}
	free(block);
	return has_answers;
}

/* No version fits every member. After a seal even going back needs space, until that layer is merged. If there is no such layer, those that have
 * refused lack acknowledged writes, or no pool can take even a map page. Then they cannot be in sync. */
static void misfit_resolve(struct window *w)
{
	const bool was_last_try = w->has_last_try;
	uint32_t set = 0;
	for (uint64_t b = 0; b < block_count(w); b++)
		set |= w->no_space[b];
	/* A merge may have ended between the refusal and the question. */
	w->has_last_try = !w->is_undo && !mirror_space_give_back(w->m, set);
	for (; was_last_try && w->has_last_try && set; set &= set - 1)
		(void)mirror_copy_fail(w->m->copies[__builtin_ctz(set)], OXE_NOSPC,
				       "the replica's pool has no space for blocks that it lacks");
}

/* Gives every replica w->data, or in a block for which one has no space, a version that fits all. */
static bool window_write(struct window *w, uint32_t region)
{
	const uint32_t members = mirror_copies_members(w->m);
	uint8_t tried[WINDOW_BLOCKS] = {0};
	for (;;) {
		bool has_changed = false;
		w->needs_flush |= w->differing != 0;
		memset(w->no_space, 0, sizeof(w->no_space));
		if (!copies_even(w, region, w->is_undo ? 0 : members & ~w->differing) ||
		    !copies_even(w, region, w->differing) || !refused_blocks_replace(w, tried, &has_changed))
			return false;
		if (!has_changed)
			break;
		w->source = NULL;
		if (!members_compare(w))
			return false;
	}
	if (bytes_are_zero(w->no_space, sizeof(w->no_space)))
		return copies_even(w, region, mirror_copies_in_view(w->m) & ~members);
	misfit_resolve(w);
	return false;
}

struct hashing {
	const struct window *w;
	struct copy *copy;
	struct rt_group *group;
	bool is_done;
	struct block_hash hashes[WINDOW_BLOCKS];
};

static void hashing_run(void *arg)
{
	struct hashing *h = arg;
	const uint64_t session = h->copy->session_number;
	if (h->copy->session == MIRROR_OPEN) {
		const int err = mirror_hashes(h->copy, NULL, h->w->offset_bytes, h->w->len_bytes, h->hashes);
		h->is_done = mirror_copy_answered(h->copy, session, err) && !err;
	}
	group_done(h->group);
}

/* Nearly always they are. All are asked at once, so that none looks slow beside an idle one (V12). */
static bool members_are_equal(const struct window *w)
{
	struct mirror *m = w->m;
	uint32_t set = mirror_copies_members(m);
	const uint32_t count = copies_size(set);
	struct hashing *all = mem_alloc(count * sizeof(*all));
	struct rt_group group;
	group_init(&group);
	group_add(&group, count);
	for (struct hashing *h = all; set; set &= set - 1, h++) {
		*h = (struct hashing){.w = w, .copy = m->copies[__builtin_ctz(set)], .group = &group};
		fiber_spawn(m->rt, "mirror-hashes", hashing_run, h);
	}
	group_wait(&group);
	bool are_equal = true;
	for (const struct hashing *h = all; h < all + count; h++)
		are_equal &= h->is_done &&
			     memcmp(h->hashes, all->hashes, block_count(w) * sizeof(h->hashes[0])) == 0;
	free(all);
	return are_equal;
}

/* Inside the gate. False: not all of them answered, or nobody can read it. */
static bool window_even(struct window *w, uint32_t region)
{
	struct mirror *m = w->m;
	uint32_t in_view = mirror_copies_in_view(m);
	if (in_view & ~mirror_copies_open(m))
		return false;
	if (copies_at_most_one(in_view))
		return true;
	if (!regions_has(&m->unsettled, region) ||
	    (in_view == mirror_copies_members(m) && bytes_are_zero(w->unread, sizeof(w->unread)) &&
	     members_are_equal(w)))
		return true;
	if ((in_view & ~mirror_copies_open(m)) || !window_read(w, region))
		return false;
	if (!bytes_are_zero(w->unread, sizeof(w->unread)) &&
	    !mirror_stored_checksums(m, mirror_settle_sources(m, w->offset_bytes), NULL, w->offset_bytes,
				     w->len_bytes, w->lost_sums))
		return false;
	memset(w->differs, 0, sizeof(w->differs));
	bool even = members_compare(w) && majority_take(w, region);
	even = even && newest_take(w, region);
	w->needs_flush |= w->differing != 0;
	return even && window_write(w, region);
}

/* ---- a range -------------------------------------------------------------------------------------------------------------- */

/* One try. Then, if need be, another when something has changed, but not at once: no loop without progress. */
static int window_settle(struct window *w)
{
	struct mirror *m = w->m;
	for (uint32_t tries = 0;; tries++) {
		int err = mirror_gate_enter(m);
		if (err)
			return err;
		const uint64_t began_ns = rt_now_ns(m->rt);
		/* The resync may have ended, and a revert have made the volume smaller. */
		bool even = w->offset_bytes + w->len_bytes > m->size_bytes ||
			    window_even(w, region_of(m, w->offset_bytes));
		mirror_gate_leave(m);
		if (even) {
			mirror_resync_stepped(m, began_ns);
			return 0;
		}
		mirror_turn_end(&m->turns[MIRROR_QUEUE_RESYNCS]); /* it may wait for a replica for ever */
		mirror_pause(m, rt_now_ns(m->rt) + mirror_backoff_ns(m, tries));
	}
}

struct settling {
	struct mirror *m;
	uint64_t begin_bytes, end_bytes;
	struct rt_group group;
};

static void settling_run(void *arg)
{
	struct settling *s = arg;
	struct mirror *m = s->m;
	const uint64_t begin_bytes = s->begin_bytes, end_bytes = s->end_bytes;
	const uint64_t buffer_bytes = u64_min(WINDOW_BYTES, end_bytes - begin_bytes);
	const bool is_long = end_bytes - begin_bytes > WINDOW_BYTES;
	struct window w = {.m = m, .data = rt_buf_get(m->buffers, buffer_bytes)};
	int err = 0;
	assert(u64_is_aligned(begin_bytes, POOL_BLOCK_BYTES));
	if (is_long)
		mirror_resync_await_begin(m);
	for (w.offset_bytes = begin_bytes; !err && w.offset_bytes < end_bytes;
	     w.offset_bytes += w.len_bytes) {
		w.len_bytes =
			u64_min(WINDOW_BYTES - w.offset_bytes % WINDOW_BYTES, end_bytes - w.offset_bytes);
		memset(w.unread, 0, sizeof(w.unread));
		w.has_last_try = false;
		err = window_settle(&w);
	}
	if (is_long)
		mirror_resync_await_end(m);
	rt_buf_put(m->buffers, w.data, buffer_bytes);
	/* V11: what clients read here from now on must not be taken back by a power cut. */
	if (!err && w.needs_flush) {
		struct request flush = {.kind = REQUEST_FLUSH};
		(void)!mirror_request_run(m, &flush); /* a failed flush fails the pool, and is waited for */
	}
	group_done(&s->group);
}

/* In a fiber of its own, because a client's has little stack left. */
void mirror_settle_blocks(struct mirror *m, uint64_t begin_bytes, uint64_t end_bytes)
{
	struct settling s = {m, begin_bytes, u64_min(end_bytes, m->size_bytes)};
	if (s.begin_bytes >= s.end_bytes)
		return;
	group_init(&s.group);
	group_add(&s.group, 1);
	fiber_spawn(m->rt, "mirror-settle", settling_run, &s);
	group_wait(&s.group);
}

/* ---- a write that some members have refused for space ---- */

struct undo {
	struct mirror *m;
	struct copy *refuser;
	uint64_t begin_bytes, end_bytes;
	bool is_done;
	struct rt_group group;
};

static bool window_undo(struct window *w, struct copy *refuser)
{
	struct mirror *m = w->m;
	const uint32_t in_view = mirror_copies_in_view(m);
	if (in_view == mirror_copies_members(m) && members_are_equal(w))
		return true;
	const uint64_t session = refuser->session_number;
	if (in_view & ~mirror_copies_open(m))
		return false;
	const int err = replica_run(refuser->replica, call_read(w->data, w->offset_bytes, w->len_bytes));
	w->source = refuser;
	memset(w->differs, 0, sizeof(w->differs));
	return mirror_copy_answered(refuser, session, err) && !err && undo_is_safe(w) && members_compare(w) &&
	       window_write(w, region_of(m, w->offset_bytes));
}

static void undo_run(void *arg)
{
	struct undo *u = arg;
	struct mirror *m = u->m;
	/* Whoever holds one of m->buffers may be waiting for the gate, so none is waited for inside it. */
	struct window w = {.m = m,
			   .data = mem_alloc_aligned(RT_IO_ALIGN, WINDOW_BYTES),
			   .is_undo = true,
			   .lacks_seen = m->lacks_seen};
	u->is_done = true;
	for (w.offset_bytes = u->begin_bytes; u->is_done && w.offset_bytes < u->end_bytes;
	     w.offset_bytes += w.len_bytes) {
		w.len_bytes =
			u64_min(WINDOW_BYTES - w.offset_bytes % WINDOW_BYTES, u->end_bytes - w.offset_bytes);
		u->is_done = window_undo(&w, u->refuser);
	}
	free(w.data);
	mirror_lists_written(m);
	/* V11: a power cut must not bring back what a client has seen undone. */
	if (u->is_done && w.needs_flush) {
		struct request flush = {.kind = REQUEST_FLUSH, .pending = mirror_copies_in_view(m)};
		mirror_request_ask(m, &flush, flush.pending);
		u->is_done = !flush.pending && !flush.refused;
	}
	group_done(&u->group);
}

bool mirror_settle_undo(struct copy *refuser, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct mirror *m = refuser->m;
	struct undo u = {m, refuser, u64_align_down(offset_bytes, POOL_BLOCK_BYTES),
			 u64_min(u64_align_up(offset_bytes + len_bytes, POOL_BLOCK_BYTES), m->size_bytes)};
	assert(m->inside > 0 && mirror_copy_entry(refuser)->role == VIEW_MEMBER);
	group_init(&u.group);
	group_add(&u.group, 1);
	fiber_spawn(m->rt, "mirror-undo", undo_run, &u); /* a client's fiber has little stack left */
	group_wait(&u.group);
	return u.is_done;
}
