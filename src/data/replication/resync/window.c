/*
 * window.c: makes one window equal on all active replicas.
 *
 * If the in-sync replicas' hashes differ, the window is read from one source. If most of them agree against that one,
 * their version is taken. What differs anywhere is then written everywhere, first where it is right already: replicas
 * may have sealed while they differed, and a rebuild that takes one layer from one of them and the next from another
 * must find what is right in some later layer of each.
 *
 * A block that no source can read is lost. It stays as it is there, because that may pass. A replica that may lack it,
 * or is being rebuilt, is told that it is lost. But that takes several failures, and a rescue in vain (V20).
 *
 * A replica that has no space for a block keeps its own version, and the others take that (V24). It has every
 * acknowledged write, so the version that it refuses was promised to nobody. And the others hold that block in their
 * heads, so overwriting it needs no space. One that may lack an acknowledged write cannot keep its version, and fails.
 */
#include "data/replication/resync/private.h"

struct window {
	struct mirror *m;
	uint64_t offset_bytes, len_bytes, count; /* the last in blocks */
	uint32_t region;
	uint8_t *data;
	struct mirror_replica *source; /* of all of `data`; NULL: it is from several */
	bool differs[WINDOW_BLOCKS];   /* in somebody */
	uint32_t differing;	       /* who that is */
	bool needs_flush;	       /* this window differed, or one before it */

	uint8_t unread[WINDOW_BLOCKS];	   /* how often in a row no source could read it */
	uint32_t lost_sums[WINDOW_BLOCKS]; /* of those blocks, as the sources have stored them */

	/* V24. Sets of replicas, for each block. */
	uint8_t lacking[WINDOW_BLOCKS];	 /* have another version than `data` */
	uint8_t no_space[WINDOW_BLOCKS]; /* and have refused that one */
	bool is_undo;			 /* of a refused write, before which the replicas were equal */
	uint64_t generation;		 /* when that undo began */
	bool has_last_try;		 /* the pools have said that no merge is under way */
};

/* False: there is none left. */
static bool window_next(struct window *w, uint64_t end_bytes)
{
	w->offset_bytes += w->len_bytes;
	if (w->offset_bytes >= end_bytes)
		return false;
	w->len_bytes = u64_min(WINDOW_BYTES - w->offset_bytes % WINDOW_BYTES, end_bytes - w->offset_bytes);
	w->count = u64_div_up(w->len_bytes, POOL_BLOCK_BYTES);
	w->has_last_try = false;
	memset(w->unread, 0, sizeof(w->unread));
	return true;
}

static uint64_t offset_of(const struct window *w, uint64_t block)
{
	return w->offset_bytes + block * POOL_BLOCK_BYTES;
}

static uint8_t *data_of(const struct window *w, uint64_t block)
{
	return w->data + block * POOL_BLOCK_BYTES;
}

static bool has_unread(const struct window *w)
{
	return !bytes_are_zero(w->unread, sizeof(w->unread));
}

static bool is_done(struct mirror_replica *r, int err)
{
	if (err && !call_is_lost(err))
		replica_fail(r, err, "the resync failed");
	return !err;
}

/* ---- comparing ---- */

struct hashing {
	const struct window *w;
	struct mirror_replica *replica;
	struct rt_group *group;
	int err;
	struct block_hash hashes[WINDOW_BLOCKS];
};

static void hashing_run(void *arg)
{
	struct hashing *h = arg;
	h->err = hashes_ask(h->replica, NULL, h->w->offset_bytes, h->w->len_bytes, h->hashes);
	group_done(h->group);
}

/* Nearly always they are. All are asked at once, so that none looks slow beside an idle one (V12). */
static bool all_are_equal(const struct window *w)
{
	struct mirror *m = w->m;
	struct rt_group group;
	uint32_t count = 0;
	if (replicas_rebuilding(m))
		return false;
	struct hashing *all = mem_alloc(copies_size(m->set->in_sync) * sizeof(*all));
	group_init(&group);
	for_each_replica (r, m, m->set->in_sync) {
		all[count] = (struct hashing){w, r, &group};
		group_add(&group, 1);
		fiber_spawn(m->rt, "mirror-hashes", hashing_run, &all[count++]);
	}
	group_wait(&group);
	bool are_equal = true;
	for (uint32_t i = 0; i < count; i++)
		are_equal &= !all[i].err &&
			     memcmp(all[i].hashes, all->hashes, w->count * sizeof(*all->hashes)) == 0;
	free(all);
	return are_equal;
}

/* What a replica cannot read differs. Blocks that no source could read are not asked for: each would cost many round
 * trips. */
static int differences_find(struct window *w, struct mirror_replica *r)
{
	struct block_hash hashes[WINDOW_BLOCKS];
	bool was_read[WINDOW_BLOCKS], unread[WINDOW_BLOCKS];
	int err = 0;
	for (uint64_t b = 0; b < w->count; b++)
		was_read[b] = !w->unread[b];
	for (uint64_t first = 0, run; !err && (run = run_next(was_read, w->count, &first)); first += run) {
		err = hashes_ask_each(r, NULL, offset_of(w, first), run * POOL_BLOCK_BYTES, hashes, unread);
		for (uint64_t i = 0; !err && i < run; i++) {
			if (!unread[i] && block_hash_equal(hashes[i], hash_of(w->m, data_of(w, first + i))))
				continue;
			w->differs[first + i] = true;
			w->lacking[first + i] |= (uint8_t)r->bit;
			w->differing |= r->bit;
		}
	}
	return err;
}

static bool in_sync_compare(struct window *w)
{
	memset(w->lacking, 0, sizeof(w->lacking));
	w->differing = 0;
	for_each_replica (r, w->m, w->m->set->in_sync)
		if (r != w->source && !is_done(r, differences_find(w, r)))
			return false;
	return true;
}

/* ---- reading ---- */

/* The source that was named, as long as it lacks nothing: it alone may have what was acknowledged. Else one that lacks
 * nothing. What those cannot read is not taken from the others, which may have what was there before. */
static struct mirror_replica *source_choose(const struct window *w, uint32_t except)
{
	const struct mirror *m = w->m;
	const uint32_t named = unsettled_source(m, w->region) & ~except, whole = sources_whole(m, w->region);
	/* After a power cut of all, one that is owed nothing is as good. */
	if (named & (whole ?: replicas_complete(m)))
		return named & replicas_open(m) ? replica_first(m, named) : NULL;
	return whole ? replica_to_read(m, except | ~whole, false) : source_best(m, except);
}

/* V10. OXE_IO: no source can read it; OXE_CORRUPT: nor will any next time; OXE_NOTREADY: not all of them answer. */
static int block_read(struct window *w, uint64_t block)
{
	const uint64_t offset_bytes = offset_of(w, block);
	uint32_t except = 0;
	int could_not = OXE_CORRUPT;
	for (struct mirror_replica *r; (r = source_choose(w, except)); except |= r->bit) {
		const int err = session_call(r, call_read(data_of(w, block), offset_bytes, POOL_BLOCK_BYTES));
		if (!err || call_is_lost(err))
			return err ? OXE_NOTREADY : 0;
		session_error_note(r, err);
		if (block_may_be_read_yet(r, NULL, offset_bytes, POOL_BLOCK_BYTES, err))
			could_not = OXE_IO;
	}
	return (sources_whole(w->m, w->region) ?: w->m->set->in_sync) & ~except ? OXE_NOTREADY : could_not;
}

/* One source reads all of it, or else each block is read where it can be. False: not yet. */
static bool window_read(struct window *w)
{
	struct mirror *m = w->m;
	struct mirror_replica *r = w->source = source_choose(w, 0);
	if (!r)
		return false;
	assert(replica_is_in_sync(r) && session_is_open(r));				      /* V8, V14 */
	assert(!regions_has(&r->trust->may_lack, w->region) || !sources_whole(m, w->region)); /* V3, V10 */
	int err = session_call(r, call_read(w->data, w->offset_bytes, w->len_bytes));
	if (!err)
		memset(w->unread, 0, sizeof(w->unread));
	if (!err || call_is_lost(err))
		return !err;

	bool may_read_yet = false;
	w->source = NULL;
	for (uint64_t b = 0; b < w->count; b++) {
		err = block_read(w, b);
		if (err == OXE_IO && rescue_block(m, sources_whole(m, w->region) ?: m->set->in_sync, NULL,
						  offset_of(w, b), true)) {
			w->needs_flush = true; /* V19: the block's new checksum, before it is overwritten */
			err = block_read(w, b);
		}
		const unsigned tries = err == OXE_CORRUPT ? READ_TRIES : w->unread[b] + 1u;
		w->unread[b] = is_unreadable(err) ? (uint8_t)u64_min(tries, READ_TRIES) : 0;
		if (err && !is_unreadable(err))
			return false;
		may_read_yet |= w->unread[b] > 0 && w->unread[b] < READ_TRIES;
	}
	return !may_read_yet;
}

/* Replicas that have every acknowledged write are equally good sources, unless a disk has changed data unnoticed. */
static bool majority_take(struct window *w)
{
	const uint32_t voters = sources_whole(w->m, w->region);
	struct vote vote = {NULL, w->offset_bytes, w->len_bytes, w->data};
	if (!w->differing || unsettled_source(w->m, w->region) || copies_size(voters) < 3)
		return true;
	if (!vote_run(w->m, voters, &vote))
		return false;
	if (vote.has_changed)
		w->source = NULL;
	return !vote.has_changed || in_sync_compare(w);
}

/* V19: the source's recovery may have rejected a flushed write that another replica has, and so may a majority's. */
static bool newest_take(struct window *w)
{
	struct mirror *m = w->m;
	bool has_changed = false, has_answers = true;
	uint8_t *block = mem_alloc(POOL_BLOCK_BYTES);
	for (uint64_t b = 0; has_answers && sources_may_be_ranked(m) && b < w->count; b++) {
		/* Where the flush mark was durable, the same rot is damage. The next newest is asked then. */
		for (uint32_t except = 0; w->differs[b];) {
			struct mirror_replica *r = source_choose(w, except);
			has_answers = r || except || !m->changes->has_lists;
			r = r ? source_newest(r, offset_of(w, b), except) : NULL;
			if (!r || r == w->source)
				break;
			const int err = session_call(r, call_read(block, offset_of(w, b), POOL_BLOCK_BYTES));
			has_answers = !call_is_lost(err);
			if (!err)
				memcpy(data_of(w, b), block, POOL_BLOCK_BYTES);
			has_changed |= !err;
			if (!is_unreadable(err))
				break;
			except |= r->bit;
		}
	}
	free(block);
	if (has_changed)
		w->source = NULL;
	return has_answers && (!has_changed || in_sync_compare(w)) && !m->changes->must_gather;
}

/* ---- writing ---- */

static int blocks_write(const struct window *w, struct mirror_replica *r, uint64_t first, uint64_t count)
{
	const uint64_t len_bytes = count * POOL_BLOCK_BYTES;
	if (bytes_are_zero(data_of(w, first), len_bytes))
		return session_call(r, call_zero(offset_of(w, first), len_bytes, 0));
	return session_call(r, call_write(data_of(w, first), offset_of(w, first), len_bytes, 0));
}

static int runs_write(const struct window *w, struct mirror_replica *r, const bool *wanted)
{
	int err = 0;
	for (uint64_t b = 0, run; !err && (run = run_next(wanted, w->count, &b)); b += run)
		err = blocks_write(w, r, b, run);
	return err;
}

static int unread_lose(const struct window *w, struct mirror_replica *r)
{
	bool is_lost[WINDOW_BLOCKS];
	int err = 0;
	for (uint64_t b = 0; b < w->count; b++)
		is_lost[b] = w->unread[b] > 0;
	for (uint64_t b = 0, run; !err && (run = run_next(is_lost, w->count, &b)); b += run) {
		mirror_lost_blocks_note(w->m);
		LOG_WARN("block.lost",
			 "no up-to-date replica can read these blocks; they return errors until rewritten",
			 F_VOLUME(w->m), F_POOL(r), F_U64("offset", offset_of(w, b)), F_U64("blocks", run));
		err = repair_lose(r, &w->lost_sums[b], offset_of(w, b), run * POOL_BLOCK_BYTES, false);
	}
	return err;
}

static bool in_sync_write(struct window *w, struct mirror_replica *r)
{
	int err = runs_write(w, r, w->differs);
	/* A pool refuses a run of blocks whole, so each block that the replica lacks is offered by itself. Where it is
	 * right already, it need not have space to say so again. */
	for (uint64_t b = 0, count = err == OXE_NOSPC ? w->count : 0; b < count && (!err || err == OXE_NOSPC);
	     b++) {
		err = w->lacking[b] & r->bit ? blocks_write(w, r, b, 1) : 0;
		w->no_space[b] |= err == OXE_NOSPC ? (uint8_t)r->bit : 0;
	}
	err = err == OXE_NOSPC ? 0 : err;
	/* Pages of its map are lost there, and it is still needed. So the others are made equal to it. */
	if (err == OXE_CORRUPT && replica_is_the_last(r) && unsettled_prefer(w->m, w->region, r))
		err = 0;
	if (!err && regions_has(&r->trust->may_lack, w->region) && sources_whole(w->m, w->region))
		err = unread_lose(w, r);
	return is_done(r, err);
}

/* V8. A block takes space twice if both the resync and the rebuild bring it. So a rebuilding replica is spared what its
 * new head has right, and what nobody has changed since the join layer. Hashes alone cannot tell: a block reads as
 * zeroes in that head whether it was trimmed or never written. */
static void spared_clear(const struct window *w, struct mirror_replica *r, bool *wanted)
{
	struct mirror *m = w->m;
	const struct uuid join_id = replica_entry(r)->join_id, *new_head_id = &m->options.volume_id;
	bool is_own[WINDOW_BLOCKS] = {false}, is_changed[WINDOW_BLOCKS] = {false}, unread[WINDOW_BLOCKS];
	struct block_hash hashes[WINDOW_BLOCKS];
	/* The rebuild has left blocks out, or will not look again at what a former source gave it. */
	if (r->rebuild->awaits_resync ||
	    (r->rebuild->stage == REBUILD_COPIED && r->changes->compared_departures != m->set->departures))
		return;
	if (touched_ask(r, new_head_id, &join_id, w->offset_bytes, w->len_bytes, is_own, NULL))
		return;
	/* Under a deferred seal the others have no join layer, and the replica has missed no write. */
	const uint32_t sealed = r->rebuild->defers_seal ? 0 : m->set->in_sync;
	for_each_replica (other, m, sealed)
		if (touched_ask(other, NULL, &join_id, w->offset_bytes, w->len_bytes, is_changed, NULL))
			return;
	if (hashes_ask_each(r, new_head_id, w->offset_bytes, w->len_bytes, hashes, unread))
		return;
	for (uint64_t b = 0; b < w->count; b++)
		if (wanted[b] && !w->differs[b] && !unread[b])
			wanted[b] = is_own[b] ? !block_hash_equal(hashes[b], hash_of(m, data_of(w, b)))
					      : is_changed[b];
}

static bool rebuilding_write(const struct window *w, struct mirror_replica *r)
{
	bool wanted[WINDOW_BLOCKS];
	for (uint64_t b = 0; b < w->count; b++)
		wanted[b] = !w->unread[b];
	spared_clear(w, r, wanted);
	return is_done(r, runs_write(w, r, wanted) ?: unread_lose(w, r));
}

/* ---- a version that fits (V24) ---- */

/* May all take this replica's version of a block? Not if it may lack an acknowledged write there (V3, V14). */
static bool version_may_stand(const struct window *w, struct mirror_replica *r, uint64_t b)
{
	if (w->is_undo) /* they were equal before the write, unless one has lost its cache since */
		return w->generation == w->m->trust->generation;
	return !(regions_has(&r->trust->may_lack, w->region) && replica_is_owed_block(r, offset_of(w, b))) &&
	       !regions_has(&r->trust->doubted, w->region);
}

/* V19. After a crash, a write that never reached a replica looks like a last commit that has rotted there.
 * The pool's reserve is there to copy it in either case. If that is used up, failing the replica would cost up to two
 * of three at every power cut in full pools. So the block goes back, and that is reported. */
static void revert_log(const struct window *w, struct mirror_replica *r, uint64_t offset_bytes)
{
	const struct mirror_replica *newest = w->is_undo ? NULL : source_newest(r, offset_bytes, 0);
	if (newest && newest != r && (r->trust->has_lost_cache || r->session->state.has_rejections))
		LOG_WARN("block.reverted",
			 "a replica has no space for a write from just before a crash, so its block keeps "
			 "the version before",
			 F_VOLUME(w->m), F_POOL(r), F_U64("offset", offset_bytes), F_U64("blocks", 1));
}

/* Replaces each refused block of w->data with the version of a replica that has refused it. `tried` has the replicas
 * whose versions each block has had, so that this ends. False: one has not answered. */
static bool refused_blocks_replace(struct window *w, uint8_t *tried, bool *has_changed)
{
	uint8_t *block = mem_alloc(POOL_BLOCK_BYTES);
	int err = 0;
	for (uint64_t b = 0; b < w->count; b++) {
		for_each_replica (r, w->m, call_is_lost(err) ? 0 : w->no_space[b] & ~tried[b]) {
			err = session_call(r, call_read(block, offset_of(w, b), POOL_BLOCK_BYTES));
			if (!err && version_may_stand(w, r, b)) {
				memcpy(data_of(w, b), block, POOL_BLOCK_BYTES);
				tried[b] |= (uint8_t)r->bit;
				*has_changed = true;
				revert_log(w, r, offset_of(w, b));
				break;
			}
			/* It has no version to keep. Marking the block lost there needs no space, and sends reads elsewhere. */
			if (is_unreadable(err) &&
			    !(err = session_call(r, call_lose(offset_of(w, b), POOL_BLOCK_BYTES, false))))
				w->no_space[b] &= (uint8_t)~r->bit;
		}
	}
	free(block);
	return !call_is_lost(err);
}

/* No version fits every replica. After a seal even going back needs space, until that layer is merged. If there is no
 * such layer, those that have refused lack acknowledged writes, or no pool can take even a map page. */
static void misfit_resolve(struct window *w, uint32_t refusers)
{
	struct mirror *m = w->m;
	const bool was_last_try = w->has_last_try;
	const bool space_returns =
		w->is_undo || rebuilds_give_way(m, true) || rebuilds_will_merge(m) ||
		(mirror_now_ns(m) < m->rebuilds->merging_until_ns && !replicas_stay_full(m, refusers));
	w->has_last_try = !space_returns; /* a merge may have ended between the refusal and the question */
	for_each_replica (r, m, was_last_try && w->has_last_try ? refusers : 0)
		replica_fail(r, OXE_NOSPC, "the replica's pool has no space for blocks that it lacks");
}

/* Gives every replica w->data, or in a block for which one has no space, a version that fits all. */
static bool window_write(struct window *w)
{
	struct mirror *m = w->m;
	uint8_t tried[WINDOW_BLOCKS] = {0};
	for (bool has_changed = true; has_changed;) {
		has_changed = false;
		w->needs_flush |= w->differing != 0;
		memset(w->no_space, 0, sizeof(w->no_space));
		for_each_replica (r, m, w->is_undo ? 0 : m->set->in_sync & ~w->differing)
			if (!in_sync_write(w, r))
				return false;
		for_each_replica (r, m, w->differing)
			if (!in_sync_write(w, r))
				return false;
		if (!refused_blocks_replace(w, tried, &has_changed))
			return false;
		w->source = has_changed ? NULL : w->source;
		if (has_changed && !in_sync_compare(w))
			return false;
	}
	uint32_t refusers = 0;
	for (uint64_t b = 0; b < w->count; b++)
		refusers |= w->no_space[b];
	if (refusers)
		misfit_resolve(w, refusers);
	for_each_replica (r, m, refusers ? 0 : replicas_rebuilding(m))
		if (!rebuilding_write(w, r))
			return false;
	return !refusers;
}

/* Inside the gate. False: not all replicas answered, or no source can read it yet. */
static bool window_resync(struct window *w)
{
	struct mirror *m = w->m;
	/* The resync may have ended meanwhile, and a revert have made the volume smaller. */
	if (w->offset_bytes + w->len_bytes > volume_size(m))
		return true;
	if (m->set->active & ~replicas_open(m))
		return false;
	w->region = region_of(m, w->offset_bytes);
	if (at_most_one(m->set->active) || !region_is_unsettled(m, w->region) ||
	    (!has_unread(w) && all_are_equal(w)))
		return true;
	if ((m->set->active & ~replicas_open(m)) || !window_read(w))
		return false;
	if (has_unread(w) && !stored_checksums_ask(m, sources_next(m, w->offset_bytes, 0), NULL,
						   w->offset_bytes, w->len_bytes, w->lost_sums))
		return false;
	memset(w->differs, 0, sizeof(w->differs));
	const bool is_chosen = in_sync_compare(w) && majority_take(w) && newest_take(w);
	w->needs_flush |= w->differing != 0;
	return is_chosen && window_write(w);
}

/* ---- a range ---- */

void resync_stepped(struct mirror *m, uint64_t began_ns)
{
	struct resync_private *s = resync_of(m);
	const uint64_t now_ns = mirror_now_ns(m), took_ns = now_ns - began_ns;
	turn_renew(&s->turn);
	if (!resync_is_awaited(m)) {
		s->slow_ns = 0;
	} else if (took_ns >= PROMPT_NS) {
		s->slow_ns += took_ns;
	} else { /* on a lossy link some steps get through at once, and must not excuse the others (Progress) */
		s->slow_ns -= u64_min(s->slow_ns, took_ns);
		s->advanced_ns = now_ns;
		sessions_excuse(m, now_ns - s->slow_ns);
	}
}

/* It runs in a fiber of its own, because a client's has little stack left. */
struct job {
	struct mirror *m;
	uint64_t begin_bytes, end_bytes;
	struct mirror_replica *refuser; /* of an undo */
	bool is_done;
	struct rt_group group;
};

static bool job_run(struct job *job, const char *name, void (*fn)(void *arg))
{
	group_init(&job->group);
	group_add(&job->group, 1);
	fiber_spawn(job->m->rt, name, fn, job);
	group_wait(&job->group);
	return job->is_done;
}

static void resync_run(void *arg)
{
	struct job *job = arg;
	struct mirror *m = job->m;
	const uint64_t len_bytes = job->end_bytes - job->begin_bytes,
		       buffer_bytes = u64_min(WINDOW_BYTES, len_bytes);
	struct window w = {
		.m = m, .offset_bytes = job->begin_bytes, .data = rt_buf_get(m->buffers, buffer_bytes)};
	int err = 0;
	resync_of(m)->waiters += len_bytes > WINDOW_BYTES;
	while (!err && window_next(&w, job->end_bytes)) {
		for (uint32_t tries = 0; !(err = mirror_gate_enter(m)); tries++) {
			const uint64_t began_ns = mirror_now_ns(m);
			const bool is_equal = window_resync(&w);
			mirror_gate_leave(m);
			if (is_equal) {
				resync_stepped(m, began_ns);
				break;
			}
			turn_end(&resync_of(m)->turn); /* it may wait for a replica for ever */
			mirror_back_off(m, tries);
		}
	}
	resync_of(m)->waiters -= len_bytes > WINDOW_BYTES;
	rt_buf_put(m->buffers, w.data, buffer_bytes);
	/* V11: a power cut must not take back what clients read here from now on. A failed flush fails the pool. */
	if (!err && w.needs_flush)
		(void)!request_flush(m);
	group_done(&job->group);
}

void blocks_resync(struct mirror *m, uint64_t begin_bytes, uint64_t end_bytes)
{
	struct job job = {m, begin_bytes, u64_min(end_bytes, volume_size(m))};
	assert(u64_is_aligned(job.begin_bytes | job.end_bytes, POOL_BLOCK_BYTES));
	if (job.begin_bytes < job.end_bytes)
		job_run(&job, "mirror-settle", resync_run);
}

static bool window_undo(struct window *w, struct mirror_replica *refuser)
{
	struct mirror *m = w->m;
	if (all_are_equal(w))
		return true;
	if ((m->set->active & ~replicas_open(m)) ||
	    session_call(refuser, call_read(w->data, w->offset_bytes, w->len_bytes)))
		return false;
	w->source = refuser;
	memset(w->differs, 0, sizeof(w->differs));
	w->region = region_of(m, w->offset_bytes);
	return w->generation == m->trust->generation && in_sync_compare(w) && window_write(w);
}

static void undo_run(void *arg)
{
	struct job *job = arg;
	struct mirror *m = job->m;
	struct window w = {.m = m,
			   .offset_bytes = job->begin_bytes,
			   .data = mem_alloc_aligned(RT_IO_ALIGN, WINDOW_BYTES),
			   .is_undo = true,
			   .generation = m->trust->generation};
	for (job->is_done = true; job->is_done && window_next(&w, job->end_bytes);)
		job->is_done = window_undo(&w, job->refuser);
	free(w.data);
	changes_own_write(m);
	if (job->is_done &&
	    w.needs_flush) { /* V11: a power cut must not bring back what a client has seen undone */
		struct request flush = {call_flush()};
		request_once(m, &flush, m->set->active);
		job->is_done = !flush.pending && !flush.refused;
	}
	group_done(&job->group);
}

bool resync_undo(struct mirror_replica *refuser, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct mirror *m = refuser->m;
	struct job job = {m, u64_align_down(offset_bytes, POOL_BLOCK_BYTES),
			  u64_min(u64_align_up(offset_bytes + len_bytes, POOL_BLOCK_BYTES), volume_size(m)),
			  refuser};
	assert(m->gate->inside > 0 && replica_is_in_sync(refuser));
	return job_run(&job, "mirror-undo", undo_run);
}
