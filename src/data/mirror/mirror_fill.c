/*
 * mirror_fill.c: a joining copy gets what is below its new head (V8), layer by layer, the lowest first.
 *
 *     while the newest layer that both have is not the join layer:
 *         next = the layer above it, in the chain of a member
 *         the old head of the joining copy becomes equal to it: where they may differ is compared, what differs is copied
 *         it is sealed as that layer, which flushes it
 *
 * Where they may differ: if the copy left the view at that very layer, the regions it missed (intents at its departure, and its own). Else
 * wherever the layer or the copy's old head says something that the layer below does not. Both are derived each time from what the disks say, so
 * that a filling which is interrupted can go on from any block, and its bookmark says from which. That the layer below is the same in both
 * is seen first (mirror_compare.c).
 *
 * What is compared: the blocks that the copy's old head says something of. Of others it has nothing of its own, and they are just copied.
 *
 * What no member can read, and no other replica can give them (V20), is lost there, too, rather than a reason to wait for ever: a copy can be moved off a disk that fails.
 * The block keeps the checksum that the members have stored, so it can still be repaired when they are gone.
 * What the members are known to differ in is lost without a checksum, unless most of them agree: a guess would give one version a majority.
 *
 * The member it is copied from may change at any time; its layers are the same in each. A layer that is deleted meanwhile is not there any
 * more, and the one above it has what it had, unless it is held (mirror_hold.c).
 *
 * While the seal of the join layer is deferred (mirror_seal.c), the member's head stands in for that layer.
 */
#include "base/bytes.h"
#include "base/log.h"
#include "base/uuid_derive.h"
#include "data/mirror/mirror_fill.h"
#include "data/mirror/mirror_repair.h"

#define EXTENTS_MAX	  128
#define WRITES_BEHIND_MAX 4u

/* ---- who says what --------------------------------------------------------------------------------------------------------- */

bool fill_goes_on(const struct filling *f)
{
	struct view_replica *e = mirror_copy_entry(f->to);
	if (f->from &&
	    (f->from->is_forgotten || f->from->session == MIRROR_STALE)) /* the next filling has another */
		return false;
	return !mirror_over(f->m) && !f->to->is_forgotten && e && e->role == VIEW_JOINING &&
	       f->to->session == MIRROR_OPEN && f->to->session_number == f->to_session && !f->to->failed;
}

/* Filling goes on outside the gate, where a member may be given up at any time: it is held. NULL: from nobody. */
static void from_set(struct filling *f, struct copy *c)
{
	struct copy *before = f->from;
	assert(!c || (c->session == MIRROR_OPEN && mirror_copy_entry(c)->role == VIEW_MEMBER)); /* V8 */
	f->has_switched |= !c || (before && (c != before || c->session_number != f->from_session));
	f->from = c ? mirror_copy_hold(c) : NULL;
	f->from_session = c ? c->session_number : 0;
	if (before)
		mirror_copy_release(before);
}

int fill_to_said(struct filling *f, int err)
{
	if (!mirror_copy_answered(f->to, f->to_session, err))
		return FILL_OVER;
	if (err)
		mirror_copy_fail(f->to, err, "the rebuild failed");
	return err ? FILL_OVER : FILL_OK;
}

static int from_said(struct filling *f, int err)
{
	if (f->from->session_number != f->from_session)
		return FILL_AGAIN; /* V14: it was opened again meanwhile, and may have gone back in time */
	if (mirror_copy_answered(f->from, f->from_session, err))
		mirror_copy_error_note(f->from, err);
	if (mirror_is_unreadable(err))
		f->could_not |= mirror_copy_bit(f->from);
	return err ? FILL_AGAIN : FILL_OK;
}

int fill_from_said(struct filling *f, int err)
{
	f->may_read_yet |= err == OXE_IO;
	return from_said(f, err);
}

int fill_read_said(struct filling *f, const struct replica_layer *layer, uint64_t offset_bytes,
		   uint64_t len_bytes, int err)
{
	int said = from_said(f, err);
	f->may_read_yet |= mirror_may_read_yet(f->from, &layer->id, offset_bytes, len_bytes, err);
	return said;
}

/* ---- which layer is next ----------------------------------------------------------------------------------------------------- */

static size_t index_there(const struct filling *f, const struct uuid *id)
{
	return mirror_layer_index(f->there, f->there_count, id);
}

/* Of one of the copy's layers. Mostly it is at the same place, and that matters: it is asked of all of them before each that is filled. */
static size_t twin_index(const struct filling *f, size_t here)
{
	const struct uuid *id = &f->here[here].id;
	return here < f->there_count && uuid_equal(&f->there[here].id, id) ? here : index_there(f, id);
}

/* The member was asked while the seal was deferred, so its list ends below the join layer. */
static int head_list(struct filling *f)
{
	struct copy *c = f->to;
	if (!fill_goes_on(f) || !c->rebuild.defers_seal)
		return FILL_AGAIN;
	assert(f->there_count < REPLICA_LAYERS_MAX);
	c->rebuild.has_internal_layer = false;
	for (size_t i = 0; i < f->there_count; i++)
		c->rebuild.has_internal_layer |= pool_name_is_system(f->there[i].name);
	struct replica_layer *head = &f->there[f->there_count++];
	*head = (struct replica_layer){.id = mirror_copy_entry(c)->join_id, .size_bytes = f->m->size_bytes};
	mirror_seal_name(&head->id, head->name);
	f->lists_head = true;
	return FILL_OK;
}

/* It copies from the head, which no longer stands for the join layer. */
static bool head_is_past(const struct filling *f)
{
	return !fill_source_id(f, f->next) && !f->to->rebuild.defers_seal;
}

/* Damage and differences are decided upon layers that stand still. FILL_AGAIN. */
static int seal_ask(struct filling *f)
{
	f->to->rebuild.needs_seal = true;
	mirror_kick(f->m);
	return FILL_AGAIN;
}

/* Reads the layer that is next, or with `sums` its hashes. A write to the head must not tear what is read. */
static int source_read(struct filling *f, uint64_t offset_bytes, uint64_t len_bytes, struct block_hash *sums)
{
	struct range range;
	struct replica *from = f->from->replica;
	const struct uuid *id = fill_source_id(f, f->next);
	if (!id)
		mirror_range_lock(&f->m->ranges, &range, offset_bytes, offset_bytes + len_bytes, false);
	int err = sums ? mirror_hashes(f->from, id, offset_bytes, len_bytes, sums)
		       : replica_run(from, call_layer_read(id, f->data, offset_bytes, len_bytes));
	if (!id)
		mirror_range_unlock(&f->m->ranges, &range);
	return fill_read_said(f, f->next, offset_bytes, len_bytes, err);
}

static int layers_look(struct filling *f)
{
	struct replica *from = f->from->replica, *to = f->to->replica;
	size_t all = 0;
	f->renames = f->m->renames;
	const bool defers_seal = f->to->rebuild.defers_seal;
	f->lists_head = false;
	int said = fill_from_said(
		f, replica_run(from, call_layers(f->there, REPLICA_LAYERS_MAX, &f->there_count, NULL)));
	if (said == FILL_OK && defers_seal)
		said = f->there_count < REPLICA_LAYERS_MAX ? head_list(f) : seal_ask(f);
	if (said != FILL_OK)
		return said;
	return fill_to_said(f,
			    replica_run(to, call_layers(f->here, REPLICA_LAYERS_MAX, &all, &f->here_count)));
}

/* 1: none, the chain is whole. */
static int layer_choose(struct filling *f, const struct uuid *join_id)
{
	size_t first = 0;
	f->base = NULL;
	for (size_t i = 0; i < f->here_count; i++) {
		size_t at = twin_index(f, i);
		if (at < f->there_count) {
			f->base = &f->there[at];
			first = at + 1;
		}
	}
	if (f->base && uuid_equal(&f->base->id, join_id))
		return 1;
	f->next = first < f->there_count ? &f->there[first] : NULL;
	return f->next ? 0 : OXE_NOENT;
}

/* ---- writes that overlap the reading of later windows ---- */

struct write_behind {
	struct filling *f;
	uint8_t *data; /* a window of m->buffers */
	uint64_t offset_bytes, len_bytes;
};

static void write_behind_run(void *arg)
{
	struct write_behind *w = arg;
	struct filling *f = w->f;
	struct replica *to = f->to->replica;
	int err = replica_run(to, call_fill(w->data, w->offset_bytes, w->len_bytes));
	f->has_failed_write |= fill_to_said(f, err) != FILL_OK;
	rt_buf_put(f->m->buffers, w->data, WINDOW_BYTES);
	free(w);
	f->writes_behind--;
	waitq_wake_all(&f->write_done);
}

/* Waits until at most `count` are under way. FILL_OVER if any has failed. */
static int writes_behind_wait(struct filling *f, uint32_t count)
{
	while (f->writes_behind > count)
		waitq_wait(&f->write_done);
	return f->has_failed_write ? FILL_OVER : FILL_OK;
}

/* Starts to write f->data, and replaces that buffer. Only at full speed, because the write outlasts its piece (pacer.h). */
static bool write_behind_start(struct filling *f, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct mirror *m = f->m;
	uint8_t *next =
		pacer_allows_full_speed(mirror_rebuild_work(m)) ? rt_buf_try(m->buffers, WINDOW_BYTES) : NULL;
	if (!next)
		return false;
	struct write_behind *w = mem_alloc(sizeof(*w));
	*w = (struct write_behind){f, f->data, offset_bytes, len_bytes};
	f->data = next;
	f->writes_behind++;
	fiber_begin("mirror-fill-write", write_behind_run, w);
	return true;
}

/* ---- a window ------------------------------------------------------------------------------------------------------------------ */

/* Lost blocks are no difference. Nor is a vote free of harm: replicas that sealed an internal layer before a resync differ in it. */
static bool members_may_differ(const struct mirror *m)
{
	const struct mirror_options *o = &m->options;
	return !copies_at_most_one(mirror_copies_members(m)) &&
	       (m->scrub.status.left_bytes > m->scrub.status.lost_bytes ||
		(o->is_known_to_differ && o->is_known_to_differ(o->ctx, &o->volume_id)));
}

static int undecided_lose(struct filling *f, const struct vote *vote)
{
	struct replica *to = f->to->replica;
	int said = FILL_OK;
	for (uint64_t b = 0, run;
	     said == FILL_OK && (run = mirror_run_next(vote->is_undecided, WINDOW_BLOCKS, &b)); b += run) {
		uint64_t offset_bytes = vote->offset_bytes + b * REPLICA_CHECKSUM_BYTES;
		LOG_WARN("block.undecided",
			 "the in-sync replicas differ in these blocks, so the rebuilding replica gets "
			 "neither version",
			 F_UUID("volume", &f->m->options.volume_id), F_UUID("pool", &f->to->pool_id),
			 F_U64("offset", offset_bytes), F_U64("blocks", run));
		said = fill_to_said(
			f, replica_run(to, call_lose(offset_bytes, run * REPLICA_CHECKSUM_BYTES, true)));
	}
	return said;
}

static int run_copy(struct filling *f, struct fill_window *w, uint64_t first, uint64_t count)
{
	uint64_t at = first * REPLICA_CHECKSUM_BYTES,
		 len_bytes = u64_min(count * REPLICA_CHECKSUM_BYTES, w->len_bytes - at);
	struct replica *to = f->to->replica;
	/* A trim or a resync can mark gigabytes as changed and empty. Reading them would send all those zeroes over the network. */
	bool is_hole = !memchr(&w->is_hole[first], false, count);
	struct vote vote = {.layer_id = &f->next->id,
			    .offset_bytes = w->offset_bytes + at,
			    .len_bytes = len_bytes,
			    .data = f->data};
	int said = FILL_OK;
	if (!is_hole) {
		said = fill_source_id(f, f->next) && !members_may_differ(f->m)
			       ? fill_read_sealed(f, w->offset_bytes + at, len_bytes)
			       : source_read(f, w->offset_bytes + at, len_bytes, NULL);
		if (said != FILL_OK)
			return said;
		if (!fill_source_id(f, f->next) && members_may_differ(f->m))
			return seal_ask(f);
		f->has_switched |= members_may_differ(f->m);
		if (members_may_differ(f->m) && !mirror_vote(f->m, mirror_copies_members(f->m), &vote))
			return FILL_AGAIN;
		fill_count_copied(f->to, len_bytes);
		w->copied_bytes += len_bytes;
		/* In the same step, or the reported total would be too large until the window ends. */
		uint64_t counted_bytes = u64_min(len_bytes, w->estimated_bytes);
		w->estimated_bytes -= counted_bytes;
		fill_estimate_reduce(f->to, counted_bytes);
	}
	bool zero = is_hole || bytes_are_zero(f->data, len_bytes);
	uint64_t offset_bytes = w->offset_bytes + at;
	bool is_decided = !memchr(vote.is_undecided, true, WINDOW_BLOCKS);
	if (!zero && is_decided && write_behind_start(f, offset_bytes, len_bytes))
		return writes_behind_wait(f, WRITES_BEHIND_MAX - 1);
	said = fill_to_said(f, replica_run(to, call_fill(zero ? NULL : f->data, offset_bytes, len_bytes)));
	return said == FILL_OK ? undecided_lose(f, &vote) : said;
}

/* Hashes of both: what the copy has, and has right, is not touched any more. */
static int window_compare(struct filling *f, struct fill_window *w)
{
	struct block_hash theirs[WINDOW_BLOCKS], ours[WINDOW_BLOCKS];
	uint64_t count = u64_div_up(w->len_bytes, REPLICA_CHECKSUM_BYTES);
	int said = source_read(f, w->offset_bytes, w->len_bytes, theirs);
	int err = said ? 0 : mirror_hashes(f->to, NULL, w->offset_bytes, w->len_bytes, ours);
	bool unreadable = mirror_is_unreadable(err); /* then it gets all of it */
	if (said == FILL_OK)
		said = fill_to_said(f, unreadable ? 0 : err);
	fill_count_compared(f->to, w->len_bytes);
	for (uint64_t b = 0; said == FILL_OK && b < count; b++)
		w->touched[b] &= !w->has[b] || unreadable || !block_hash_equal(theirs[b], ours[b]);
	return said;
}

static int window_even(struct filling *f, struct fill_window *w)
{
	uint64_t count = u64_div_up(w->len_bytes, REPLICA_CHECKSUM_BYTES), run;
	int said = w->has_any ? window_compare(f, w) : FILL_OK;
	for (uint64_t b = 0; said == FILL_OK && (run = mirror_run_next(w->touched, count, &b)); b += run)
		said = run_copy(f, w, b, run);
	return said;
}

/* ---- which windows ------------------------------------------------------------------------------------------------------------- */

static void extent_note(const struct fill_window *w, bool *set, const struct vol_extent *e)
{
	uint64_t first = (e->offset_bytes - w->offset_bytes) / REPLICA_CHECKSUM_BYTES;
	uint64_t last = (e->offset_bytes + e->len_bytes - w->offset_bytes - 1) / REPLICA_CHECKSUM_BYTES;
	for (uint64_t b = first; b <= last; b++)
		set[b] = true;
}

int fill_touched_by(struct copy *c, const struct uuid *layer_id, const struct replica_layer *base,
		    const struct fill_window *w, bool *set, bool *holes)
{
	struct vol_extent extents[EXTENTS_MAX];
	uint64_t at = w->offset_bytes, end = w->offset_bytes + w->len_bytes;
	while (at < end) {
		size_t count = 0;
		int err = replica_run(c->replica, call_layer_extents(layer_id, base ? &base->id : NULL, at,
								     end - at, extents, EXTENTS_MAX, &count));
		if (err)
			return err;
		for (size_t i = 0; i < count; i++) {
			if (extent_is_touched(&extents[i], base))
				extent_note(w, set, &extents[i]);
			if (holes && extents[i].flags & VOL_EXTENT_HOLE)
				extent_note(w, holes, &extents[i]);
			at = extents[i].offset_bytes + extents[i].len_bytes;
		}
		if (count == 0)
			return OXE_PROTO;
	}
	return 0;
}

int fill_changes_ask(struct copy *c, const struct uuid *layer_id, const struct replica_layer *base,
		     uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents,
		     size_t max_extents, size_t *extent_count)
{
	struct replica_call call = *call_layer_extents(layer_id, base ? &base->id : NULL, offset_bytes,
						       len_bytes, extents, max_extents, extent_count);
	if (base && c->state.can_list)
		call.verb = VERB_LAYER_CHANGES;
	return replica_run(c->replica, &call);
}

/* Members may have sealed the layer below while they differed, and the copy have another's. What is right there is in a later layer of each
 * (mirror_settle.c), unless it is zeroes: a pool that has nothing to hide notes none. So what the copy stores in a hole of the member is looked at. */
static bool may_have_surplus(const struct filling *f)
{
	return f->base && layer_may_differ(f->base);
}

/* For the same reason what any member has changed is looked at. A resync marks a lost block only on those that had another version of it, and
 * the copy may have got that version. A member that cannot tell may have changed any block. */
static int others_touched(struct filling *f, const struct fill_window *w, bool *set)
{
	struct mirror *m = f->m;
	const uint64_t epoch = m->view.epoch, departures = m->departures;
	for (uint32_t i = 0; may_have_surplus(f) && i < m->view.replica_count; i++) {
		struct copy *c = m->copies[i];
		if (c == f->from || m->view.replicas[i].role != VIEW_MEMBER)
			continue;
		if (c->session != MIRROR_OPEN)
			return FILL_AGAIN;
		const uint64_t session = mirror_copy_hold(c)->session_number;
		int err = fill_touched_by(c, fill_source_id(f, f->next), f->base, w, set, NULL);
		const bool has_answered = mirror_copy_answered(c, session, err);
		mirror_copy_release(c);
		if (!has_answered || m->view.epoch != epoch || m->departures != departures)
			return FILL_AGAIN;
		if (err)
			memset(set, true, WINDOW_BLOCKS);
	}
	return FILL_OK;
}

/* Either side says something that the layer below does not. */
static int window_touched(struct filling *f, struct fill_window *w, bool *any)
{
	bool our_holes[WINDOW_BLOCKS] = {false}, elsewhere[WINDOW_BLOCKS] = {false};
	memset(w->touched, 0, sizeof(w->touched));
	memset(w->has, 0, sizeof(w->has));
	int said = fill_from_said(
		f, fill_touched_by(f->from, fill_source_id(f, f->next), f->base, w, w->touched, w->is_hole));
	if (said == FILL_OK && !f->catches_up)
		said = fill_to_said(f, fill_touched_by(f->to, NULL, f->base, w, w->has, our_holes));
	if (said == FILL_OK)
		said = others_touched(f, w, elsewhere);
	*any = w->has_any = false;
	for (uint64_t b = 0; b < WINDOW_BLOCKS; b++) {
		w->estimated_bytes += w->touched[b] && !w->is_hole[b] ? REPLICA_CHECKSUM_BYTES : 0;
		w->has[b] |= w->is_hole[b] && !our_holes[b] && may_have_surplus(f);
		w->has[b] |= elsewhere[b] && !w->touched[b] && !w->is_hole[b];
		w->has_any |= w->has[b];
		w->touched[b] |= w->has[b];
		*any |= w->touched[b];
	}
	return said;
}

/* The first byte from there on in a region that the copy missed, as the view has it; UINT64_MAX: none. No window lies in two regions. */
static uint64_t missed_next(const struct view_replica *e, uint64_t offset_bytes)
{
	uint64_t region =
		regions_next(&e->missed, (uint32_t)u64_min(offset_bytes >> e->missed_shift, REPLICA_REGIONS));
	return region == REPLICA_REGIONS ? UINT64_MAX : u64_max(offset_bytes, region << e->missed_shift);
}

uint64_t fill_skip(struct filling *f, struct skip *s, const struct replica_layer *layer,
		   const struct uuid *own_id, bool by_regions, uint64_t offset_bytes)
{
	struct mirror *m = f->m;
	struct skip_side sides[VIEW_REPLICAS_MAX + 1] = {{f->from, fill_source_id(f, layer)},
							 {f->to, own_id}};
	uint32_t count = 2;
	if (!fill_goes_on(f))
		return 0;
	uint64_t next_bytes = by_regions ? missed_next(mirror_copy_entry(f->to), offset_bytes) : offset_bytes;
	if (next_bytes > offset_bytes)
		return u64_min(next_bytes, s->end_bytes) - offset_bytes;
	/* Looking for holes would cost more than comparing a short extent. */
	if (by_regions && f->to->departure.is_listed &&
	    mirror_departure_span(f->to, &mirror_copy_entry(f->to)->seal_id, offset_bytes, WINDOW_BYTES) <
		    WINDOW_BYTES)
		return 0;
	for (uint32_t i = 0; s->minds_surplus && s->since_id && i < m->view.replica_count;
	     i++) /* see others_touched */
		if (m->copies[i] != f->from && m->view.replicas[i].role == VIEW_MEMBER)
			sides[count++] =
				(struct skip_side){mirror_copy_hold(m->copies[i]), sides[0].layer_id};
	const uint64_t len_bytes = mirror_skip(s, sides, count, offset_bytes);
	while (count > 2)
		mirror_copy_release(sides[--count].copy);
	return len_bytes;
}

/* It left the view at the very layer that it is given now. */
static bool goes_by_regions(const struct filling *f)
{
	const struct view_replica *e = mirror_copy_entry(f->to);
	return e && uuid_equal(&e->seal_id, &f->next->id);
}

static int window_missed(struct fill_window *w, const struct view_replica *e, bool *any)
{
	*any = w->has_any = missed_next(e, w->offset_bytes) == w->offset_bytes;
	memset(w->touched, *any, sizeof(w->touched));
	memset(w->has, *any, sizeof(w->has));
	return FILL_OK;
}

bool fill_piece_begin(struct filling *f, struct rate_limit *limit)
{
	if (fill_goes_on(f))
		mirror_space_rebuild_check(f->to);
	if (!fill_goes_on(f))
		return false;
	mirror_copy_fill_began(f->to);
	*limit = (struct rate_limit){.begin_ns = rt_now_ns(f->m->rt)};
	pacer_piece_begin();
	return true;
}

void fill_piece_end(struct filling *f, const struct rate_limit *limit, uint64_t paced_bytes)
{
	mirror_turn_renew(&f->m->turns[MIRROR_QUEUE_REBUILDS]);
	pacer_piece_end();
	pacer_yield(mirror_rebuild_work(f->m), paced_bytes);
	while (fill_goes_on(f) && rate_limit_wait(limit, f->m->options.fill_bytes_per_s, &f->m->changed))
		continue;
}

/* Nothing that is looked at costs nothing: only what is compared or copied is work. */
static int window_fill(struct filling *f, struct fill_window *w)
{
	struct view_replica *e = mirror_copy_entry(f->to);
	bool any = false;
	struct rate_limit limit;
	if (!fill_piece_begin(f, &limit))
		return FILL_OVER;
	w->copied_bytes = w->estimated_bytes = 0;
	memset(w->is_hole, 0, sizeof(w->is_hole));
	int said = goes_by_regions(f) ? window_missed(w, e, &any) : window_touched(f, w, &any);
	if (said == FILL_OK && any)
		said = window_even(f, w);
	if (said != FILL_OK && writes_behind_wait(f, 0) != FILL_OK) /* a retry compares what they wrote */
		said = FILL_OVER;
	if (said == FILL_OK)
		fill_estimate_reduce(f->to, w->estimated_bytes);
	mirror_skip_piece_timed(f->m, limit.begin_ns);
	limit.bytes = w->copied_bytes;
	fill_piece_end(f, &limit, any && w->has_any ? w->len_bytes : w->copied_bytes);
	return said;
}

/* V10: what one member cannot read another may. Its layers are the same. But one that has the layer no longer is not asked again and again. */
bool fill_from_another(struct filling *f)
{
	bool could_not = f->could_not & mirror_copy_bit(f->from);
	struct copy *c = could_not ? mirror_copy_to_read(f->m, f->could_not) : NULL;
	if (!c)
		return false;
	from_set(f, c);
	return true;
}

bool fill_nobody_can(const struct filling *f)
{
	return f->could_not && !(mirror_copies_members(f->m) & ~f->could_not);
}

static struct fill_window blocks_of(const struct fill_window *w, uint64_t first, uint64_t count)
{
	uint64_t at = first * REPLICA_CHECKSUM_BYTES;
	return (struct fill_window){.offset_bytes = w->offset_bytes + at,
				    .len_bytes = u64_min(count * REPLICA_CHECKSUM_BYTES, w->len_bytes - at)};
}

/* Once at each that is open. FILL_AGAIN: other members have to be asked first. */
static int blocks_look(struct filling *f, const struct uuid *layer_id, const struct fill_window *w,
		       bool *is_open, bool *is_lost, bool is_last,
		       int (*look)(void *ctx, struct fill_window *block), void *ctx)
{
	for (uint64_t b = 0; b < u64_div_up(w->len_bytes, REPLICA_CHECKSUM_BYTES); b++) {
		struct fill_window block = blocks_of(w, b, 1);
		if (!is_open[b])
			continue;
		int said = look(ctx, &block);
		if (said == FILL_AGAIN && fill_nobody_can(f) && f->may_read_yet &&
		    mirror_rescue_for_members(f->m, layer_id, block.offset_bytes))
			said = look(ctx, &block);
		if (said == FILL_OVER || (said == FILL_AGAIN && !fill_nobody_can(f)))
			return said;
		is_lost[b] = said != FILL_OK && (is_last || !f->may_read_yet);
		is_open[b] = said != FILL_OK && !is_lost[b];
	}
	return FILL_OK;
}

int fill_by_block(struct filling *f, const struct uuid *layer_id, const struct fill_window *w,
		  int (*look)(void *ctx, struct fill_window *block),
		  int (*lose)(void *ctx, struct fill_window *run), void *ctx)
{
	bool is_open[WINDOW_BLOCKS], is_lost[WINDOW_BLOCKS] = {false};
	uint64_t count = u64_div_up(w->len_bytes, REPLICA_CHECKSUM_BYTES), run;
	memset(is_open, true, sizeof(is_open));
	int said = blocks_look(f, layer_id, w, is_open, is_lost, false, look, ctx);
	for (uint32_t tries = 1; said == FILL_OK && mirror_run_next(is_open, count, &(uint64_t){0});
	     tries++) {
		mirror_rest(f->m, rt_now_ns(f->m->rt) + mirror_backoff_ns(f->m, tries));
		said = blocks_look(f, layer_id, w, is_open, is_lost, tries + 1 == MIRROR_READ_TRIES, look,
				   ctx);
	}
	for (uint64_t b = 0; said == FILL_OK && (run = mirror_run_next(is_lost, count, &b)); b += run) {
		struct fill_window lost = blocks_of(w, b, run);
		said = lose(ctx, &lost);
	}
	return said;
}

/* From whichever member can read it. */
static int window_from_any(void *ctx, struct fill_window *w)
{
	struct filling *f = ctx;
	int said;
	f->could_not = 0;
	f->may_read_yet = false;
	do
		said = window_fill(f, w);
	while (said == FILL_AGAIN && fill_from_another(f));
	return said;
}

/* Which blocks of the layer no client can read. A replica may seal an interrupted write in an internal layer, and its resync overwrites that in a
 * later one. A resync that is still to come writes to the rebuilding replica too, and reports what it cannot read. */
static int hidden_find(struct filling *f, const struct fill_window *w, bool is_hidden[WINDOW_BLOCKS])
{
	struct mirror *m = f->m;
	if (!pool_name_is_system(f->next->name))
		return FILL_OK;
	const size_t count = m->snapshot_count;
	size_t above = 0;
	while (above < count && f->there + index_there(f, &m->snapshots[above].id) < f->next)
		above++;
	const struct recent_extent unsettled =
		mirror_unsettled_next(m, w->offset_bytes, w->offset_bytes + w->len_bytes);
	if (above == count && unsettled.end_bytes - unsettled.begin_bytes == w->len_bytes) {
		memset(is_hidden, true, WINDOW_BLOCKS);
		f->to->rebuild.awaits_resync = true;
		return FILL_OK;
	}
	const struct uuid id = above < count ? m->snapshots[above].id : (struct uuid){{0}};
	int err = fill_touched_by(f->from, above < count ? &id : NULL, f->next, w, is_hidden, NULL);
	return count != m->snapshot_count ? FILL_AGAIN : from_said(f, mirror_is_unreadable(err) ? 0 : err);
}

static int run_lose(struct filling *f, const struct fill_window *w, bool is_hidden)
{
	uint32_t sums[WINDOW_BLOCKS];
	if (!is_hidden)
		mirror_lost_blocks_note(f->m);
	if (!mirror_stored_checksums(f->m, mirror_copies_members(f->m), &f->next->id, w->offset_bytes,
				     w->len_bytes, sums))
		return FILL_AGAIN;
	if (!fill_goes_on(f))
		return FILL_OVER;
	if (!is_hidden)
		LOG_WARN("block.lost",
			 "no in-sync replica can read these blocks; on the rebuilding replica they return "
			 "errors until rewritten",
			 F_UUID("volume", &f->m->options.volume_id), F_UUID("pool", &f->to->pool_id),
			 F_UUID("layer", &f->next->id), F_U64("offset", w->offset_bytes),
			 F_U64("blocks", u64_div_up(w->len_bytes, REPLICA_CHECKSUM_BYTES)));
	return fill_to_said(f, mirror_copy_lose(f->to, sums, w->offset_bytes, w->len_bytes, true));
}

/* V20: what neither side has changed since the layer that they share is right in the rebuilding replica, and stays. */
static int changed_lose(void *ctx, struct fill_window *w)
{
	struct filling *f = ctx;
	uint64_t count = u64_div_up(w->len_bytes, REPLICA_CHECKSUM_BYTES), run;
	bool is_known = f->base && !fill_touched_by(f->from, &f->next->id, f->base, w, w->touched, NULL) &&
			!fill_touched_by(f->to, NULL, f->base, w, w->touched, NULL);
	int said = is_known ? others_touched(f, w, w->touched) : FILL_OK;
	if (!is_known)
		memset(w->touched, true, sizeof(w->touched));
	bool is_hidden[WINDOW_BLOCKS] = {false};
	if (said == FILL_OK)
		said = hidden_find(f, w, is_hidden);
	for (uint64_t b = 0; said == FILL_OK && (run = mirror_run_next(w->touched, count, &b)); b += run) {
		const bool *other = memchr(&is_hidden[b], !is_hidden[b], run);
		run = other ? (uint64_t)(other - &is_hidden[b]) : run;
		struct fill_window lost = blocks_of(w, b, run);
		said = run_lose(f, &lost, is_hidden[b]);
	}
	return said;
}

/* Returns how many bytes need no windows. Only the maps of all layers show a surplus, but there is none above a layer that is known to equal the
 * source's. `skip` reads those maps too, so it is kept to what is left to the windows. */
static uint64_t scattered_try(struct filling *f, struct scatter *s, struct skip *skip, uint64_t offset_bytes)
{
	skip->end_bytes = s->end_bytes;
	if (!f->base || !skip->since_id || !fill_source_id(f, f->next) || goes_by_regions(f) ||
	    !f->from->state.can_list || !f->to->state.can_list || members_may_differ(f->m) ||
	    (may_have_surplus(f) && (f->has_switched || !uuid_equal(&f->twin_id, &f->base->id))))
		return 0;
	const uint64_t len_bytes = fill_scattered(f, s, offset_bytes);
	if (s->windows_end_bytes > offset_bytes)
		skip->end_bytes = s->windows_end_bytes;
	return len_bytes;
}

int fill_changes_copy(struct filling *f, uint64_t end_bytes)
{
	struct fill_window w;
	int said = FILL_OK;
	if (!f->to->filled_bytes) /* an attempt can begin here */
		fill_estimate(f, end_bytes);
	f->base = f->next++;
	assert(!layer_may_differ(f->base) && !layer_may_differ(f->next));
	struct skip skip = {&f->base->id, end_bytes};
	struct scatter scatter = {end_bytes};
	f->catches_up = true;
	for (w.offset_bytes = 0; said == FILL_OK && w.offset_bytes < end_bytes;
	     w.offset_bytes += w.len_bytes) {
		const struct skip_side sides[] = {{f->from, &f->next->id}, {f->from, &f->base->id}};
		w.len_bytes = scattered_try(f, &scatter, &skip, w.offset_bytes);
		if (w.len_bytes == 0 && fill_goes_on(f))
			w.len_bytes = mirror_skip(&skip, sides, ARRAY_COUNT(sides), w.offset_bytes);
		if (w.len_bytes > 0)
			continue;
		w.len_bytes = mirror_piece_bytes(f->m, mirror_rebuild_work(f->m), w.offset_bytes, end_bytes);
		said = window_from_any(f, &w);
		if (said == FILL_AGAIN && fill_nobody_can(f))
			said = fill_by_block(f, &f->next->id, &w, window_from_any, changed_lose, f);
	}
	if (writes_behind_wait(f, 0) != FILL_OK)
		said = FILL_OVER;
	fill_read_ahead_end(f);
	f->catches_up = f->is_estimated = false;
	return said;
}

static int window_passed(struct filling *f, const struct fill_window *w)
{
	if (!fill_bookmark_is_due(f))
		return FILL_OK;
	const int said = writes_behind_wait(f, 0) == FILL_OK
				 ? fill_bookmark_advance(f, f->next, w->offset_bytes + w->len_bytes)
				 : FILL_OVER;
	return said == FILL_OK && fill_catch_up_is_due(f) ? FILL_AGAIN : said;
}

static int layer_fill(struct filling *f, uint64_t offset_bytes)
{
	struct replica *to = f->to->replica;
	struct fill_window w;
	struct skip skip = {f->base && !goes_by_regions(f) ? &f->base->id : NULL, f->next->size_bytes,
			    may_have_surplus(f)};
	struct scatter scatter = {f->next->size_bytes};
	const bool makes_twin = offset_bytes == 0 && (f->has_all_lists || !goes_by_regions(f));
	int said = fill_to_said(f, replica_run(to, call_fill_grow(f->next->size_bytes)));
	const bool is_head = !fill_source_id(f, f->next);
	for (w.offset_bytes = offset_bytes;
	     said == FILL_OK && !head_is_past(f) && w.offset_bytes < f->next->size_bytes;
	     w.offset_bytes += w.len_bytes) {
		w.len_bytes = scattered_try(f, &scatter, &skip, w.offset_bytes);
		if (w.len_bytes > 0) {
			said = window_passed(f, &w);
			continue;
		}
		w.len_bytes = goes_by_regions(f) ? mirror_departure_skip(f->to, &f->next->id, w.offset_bytes,
									 f->next->size_bytes)
						 : 0;
		if (w.len_bytes == 0)
			w.len_bytes = fill_skip(f, &skip, f->next, NULL, goes_by_regions(f), w.offset_bytes);
		if (w.len_bytes > 0)
			continue;
		w.len_bytes = mirror_piece_bytes(f->m, mirror_rebuild_work(f->m), w.offset_bytes,
						 f->next->size_bytes);
		if (goes_by_regions(f))
			w.len_bytes = mirror_departure_span(f->to, &f->next->id, w.offset_bytes, w.len_bytes);
		said = window_from_any(f, &w);
		if (said == FILL_AGAIN && fill_nobody_can(f))
			said = is_head ? seal_ask(f)
				       : fill_by_block(f, &f->next->id, &w, window_from_any, changed_lose, f);
		if (said == FILL_OK)
			said = window_passed(f, &w);
	}
	if (writes_behind_wait(f, 0) != FILL_OK)
		said = FILL_OVER;
	fill_read_ahead_end(f);
	/* What a member that has left had changed was not looked at. Once this is a snapshot, it is believed. */
	if (said == FILL_OK && may_have_surplus(f) && f->to->compared_departures != f->m->departures)
		said = FILL_AGAIN;
	if (said == FILL_OK && head_is_past(f))
		said = FILL_AGAIN;
	f->is_estimated &= said == FILL_OK; /* the layer is begun again */
	if (said == FILL_OK && !fill_goes_on(f))
		return FILL_OVER;
	if (said != FILL_OK)
		return said;
	f->twin_id = makes_twin && !is_head ? f->next->id : (struct uuid){0};
	f->to->rebuild.has_sealed_head |= is_head;
	return fill_to_said(
		f, replica_run(to, call_fill_seal(&f->next->id, f->next->name, f->next->created_wall_ns)));
}

/* ---- the whole ------------------------------------------------------------------------------------------------------------------ */

/* Layers of the copy that no member has any more; a new one may have the name of such a one. */
static int stray_delete(struct copy *c, const struct uuid *id, bool *busy)
{
	c->stray_id = *id;
	int err = replica_run(c->replica, call_layer_delete(id));
	c->stray_id = (struct uuid){0};
	*busy |= err == OXE_BUSY; /* somebody reads it: the next round sees */
	return err == OXE_BUSY ? 0 : err;
}

/* V20. Going back to a lower layer writes older data over what the replica has, before the members are asked for the newer. */
static int rescue_first(struct filling *f)
{
	mirror_rescued_set(f->to, fill_goes_on(f) && mirror_rescue_all(f->to) && fill_goes_on(f));
	return FILL_AGAIN; /* the lists of layers are old by now */
}

static int strays_delete(struct filling *f)
{
	int said = FILL_OK;
	bool suspect = false, busy = false;
	/* Without a seal it may have missed a revert. Then a stray can hold a block of today's volume that its own later layers hide. */
	bool may_lose_blocks = fill_copy_has(f, &f->to->suspect_id);
	const struct view_replica *e = mirror_copy_entry(f->to);
	for (size_t i = 0; e && uuid_is_nil(&e->seal_id) && !f->to->bookmark.is_rescued && i < f->here_count;
	     i++)
		may_lose_blocks |= twin_index(f, i) == f->there_count;
	if (may_lose_blocks && !f->to->is_rescued)
		return rescue_first(f);
	for (size_t i = 0; said == FILL_OK && i < f->here_count; i++) {
		suspect |= uuid_equal(&f->here[i].id, &f->to->suspect_id);
		if (!suspect && twin_index(f, i) < f->there_count)
			continue;
		if (f->renames != f->m->renames)
			return FILL_AGAIN; /* a new snapshot may have that id by now */
		said = fill_to_said(f, stray_delete(f->to, &f->here[i].id, &busy));
	}
	if (said == FILL_OK && suspect) {
		if (!busy)
			mirror_copy_suspect(f->to, NULL);
		said = FILL_AGAIN; /* it has fewer layers now */
	}
	return said;
}

bool fill_copy_has(const struct filling *f, const struct uuid *id)
{
	return mirror_layer_index(f->here, f->here_count, id) < f->here_count;
}

int fill_suspect(struct filling *f, const struct uuid *layer_id, int err, const char *why)
{
	const struct view_replica *e = mirror_copy_entry(f->to);
	mirror_copy_suspect(f->to, layer_id);
	if (e && (!uuid_is_nil(&e->seal_id) || fill_copy_has(f, &e->join_id)))
		mirror_copy_fail(f->to, err, why);
	return FILL_AGAIN;
}

/* A layer that the members have, and the copy not, although it has one above it: a member that was put out may have deleted a snapshot for
 * the engine before, which nobody was told of. What is above is filled anew from there. */
static int hole_look(struct filling *f)
{
	size_t have = 0; /* layers of the member's chain, from the root on, that the copy has */
	for (size_t i = 0; i < f->here_count; i++) {
		size_t at = twin_index(f, i);
		if (at == f->there_count)
			continue;
		if (at == have) {
			have++;
			continue;
		}
		return fill_suspect(f, &f->here[i].id, OXE_NOENT,
				    "the replica is missing a layer in the middle of its chain");
	}
	return FILL_OK;
}

/* V8: what was sealed since the join began belongs in the copy's new chain. If its old chain has that id, it has missed the seal, and no filling
 * makes up for that. It would have refused, but it may not have been asked, or run an older release. */
static int missed_seal_look(struct filling *f, const struct uuid *join_id)
{
	for (size_t i = index_there(f, join_id) + 1; i < f->there_count; i++)
		if (fill_copy_has(f, &f->there[i].id) && !fill_copy_has(f, join_id))
			return fill_to_said(f, OXE_EXISTS);
	return FILL_OK;
}

static bool name_differs(const struct filling *f, size_t here)
{
	size_t at = twin_index(f, here);
	return at < f->there_count && strcmp(f->there[at].name, f->here[here].name) != 0;
}

/* What was renamed while the copy was away. All go out of each other's way first. */
static int names_even(struct filling *f, bool out_of_the_way)
{
	struct replica *to = f->to->replica;
	int said = FILL_OK;
	for (size_t i = 0; said == FILL_OK && i < f->here_count; i++) {
		char name[POOL_NAME_MAX + 1];
		if (!name_differs(f, i))
			continue;
		const struct uuid spread = uuid_derive(&f->here[i].id); /* users' ids may begin alike */
		mirror_seal_name(&spread, name);
		const char *wanted = f->there[twin_index(f, i)].name;
		said = fill_to_said(f, replica_run(to, call_layer_rename(&f->here[i].id,
									 out_of_the_way ? name : wanted)));
	}
	return said;
}

/* The regions that the view has say where the copy's old head differs from the seal at which it left. To fill a layer below that one is to
 * write over that head, and they would say nothing any more: so the view forgets them first. Such a layer was a snapshot: the copy had
 * deleted it, and the member, from which it was just read, not yet. */
static bool regions_mislead(const struct filling *f)
{
	const struct view_replica *e = mirror_copy_entry(f->to);
	size_t seal = e ? index_there(f, &e->seal_id) : f->there_count;
	return seal < f->there_count && f->next < &f->there[seal];
}

static int one_layer(struct filling *f)
{
	struct uuid join_id = mirror_copy_entry(f->to)->join_id;
	from_set(f, mirror_copy_to_read(f->m, 0));
	if (!f->from)
		return FILL_AGAIN;
	int said = layers_look(f);
	if (said != FILL_OK)
		return said;
	said = missed_seal_look(f, &join_id);
	if (said == FILL_OK)
		said = strays_delete(f);
	if (said == FILL_OK)
		said = hole_look(f);
	if (said == FILL_OK)
		said = fill_compare_layers(f);
	if (said == FILL_OK)
		said = names_even(f, true);
	if (said == FILL_OK)
		said = names_even(f, false);
	if (said != FILL_OK)
		return said;
	int none = layer_choose(f, &join_id);
	if (none < 0)
		return FILL_AGAIN;
	if (none) {
		if (f->renames != f->m->renames || f->departures != f->m->departures)
			return FILL_OK; /* the lists, or the comparison, may be of before it: once more */
		mirror_join_chain_copied(f->to);
		return FILL_OVER;
	}
	if (regions_mislead(f)) {
		if (!f->to->is_rescued)
			return rescue_first(f);
		mirror_copy_fail(f->to, OXE_DIFFERS,
				 "the replica is missing a layer from before it went offline");
		return FILL_OVER;
	}
	if (fill_catch_up(f, &said))
		return said;
	uint64_t offset_bytes;
	said = fill_bookmark_resume(f, &offset_bytes);
	if (said != FILL_OK)
		return said;
	fill_estimate(f, offset_bytes);
	return layer_fill(f, offset_bytes);
}

static void fill_fiber(void *arg)
{
	struct filling *f = arg;
	struct mirror *m = f->m;
	uint32_t tries = 0;
	f->there = mem_alloc(REPLICA_LAYERS_MAX * sizeof(*f->there));
	f->here = mem_alloc(REPLICA_LAYERS_MAX * sizeof(*f->here));
	f->data = rt_buf_get(m->buffers, WINDOW_BYTES);
	if (fill_goes_on(f))
		f->has_all_lists = mirror_departure_fetch(f->to);
	while (fill_goes_on(f)) {
		int said = one_layer(f);
		if (said == FILL_OVER)
			break;
		tries = said == FILL_AGAIN ? tries + 1 : 0;
		if (tries)
			mirror_pause(m, rt_now_ns(m->rt) + mirror_backoff_ns(m, tries));
	}
	LOG_INFO("copy.filled",
		 f->to->has_chain ? "all layers were copied to the rebuilding replica"
				  : "the rebuild was interrupted",
		 F_UUID("volume", &m->options.volume_id), F_UUID("pool", &f->to->pool_id),
		 F_U64("copied_bytes", f->to->filled_bytes), F_U64("compared_bytes", f->to->compared_bytes));
	assert(f->writes_behind == 0);
	f->to->is_filling = false;
	fill_counters_end(f->to);
	from_set(f, NULL);
	mirror_copy_release(f->to);
	assert(!f->ahead);
	rt_buf_put(m->buffers, f->data, WINDOW_BYTES);
	free(f->there);
	free(f->here);
	free(f);
	mirror_kick(m);
	group_done(&m->fibers);
}

static uint32_t fillings(const struct mirror *m)
{
	uint32_t count = 0;
	for (uint32_t i = 0; i < m->view.replica_count; i++)
		count += m->copies[i]->is_filling;
	return count;
}

void mirror_fill_limit(struct mirror *m, uint64_t bytes_per_s)
{
	RT_CLAIM(m->rt);
	m->options.fill_bytes_per_s = bytes_per_s;
	mirror_kick(m);
}

void mirror_fill_role_changed(struct copy *c, enum view_role now)
{
	c->rebuild.awaits_resync = false;
	if (now == VIEW_JOINING) {
		c->rebuild.needs_seal = c->rebuild.has_sealed_head = c->rebuild.has_internal_layer = false;
		fill_comparison_forget(c);
	}
}

void mirror_fill_start(struct mirror *m)
{
	struct turn *turn = &m->turns[MIRROR_QUEUE_REBUILDS];
	bool needs_turn = false;
	for (uint32_t i = 0; m->serves && i < m->view.replica_count; i++) {
		struct copy *c = m->copies[i];
		if (fillings(m) >= m->options.fills_max)
			break;
		if (m->view.replicas[i].role != VIEW_JOINING || c->is_filling || c->has_chain || c->failed ||
		    c->session != MIRROR_OPEN)
			continue;
		needs_turn = true;
		if (!mirror_rebuild_turn_take(m))
			break;
		struct filling *f = mem_zalloc(sizeof(*f));
		*f = (struct filling){.m = m, .to = mirror_copy_hold(c), .to_session = c->session_number};
		waitq_init(&f->write_done);
		f->bookmark_ns = rt_now_ns(m->rt);
		c->is_filling = true;
		fill_counters_begin(c);
		group_add(&m->fibers, 1);
		fiber_spawn(m->rt, "mirror-fill", fill_fiber, f);
	}
	if (!needs_turn && fillings(m) == 0)
		mirror_turn_end(turn);
}
