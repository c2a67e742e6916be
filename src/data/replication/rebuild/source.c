/* source.c: whom a copier asks, and what their answers mean for it. */
#include "data/replication/rebuild/copier.h"

bool copier_goes_on(const struct copier *c)
{
	if (c->from &&
	    (!c->from->bit || c->from->session->stage == MIRROR_STALE)) /* the next copier has another */
		return false;
	return !mirror_over(c->m) && replica_entry(c->to)->role == VIEW_JOINING &&
	       session_lasts(c->to, c->to_session) && !c->to->trust->failed;
}

enum copy_result target_result(struct copier *c, int err)
{
	if (err && !call_is_lost(err))
		replica_fail(c->to, err, "the rebuild failed");
	return err ? COPY_OVER : COPY_OK;
}

enum copy_result target_call(struct copier *c, const struct replica_call *call)
{
	return target_result(c, session_call(c->to, call));
}

void source_set(struct copier *c, struct mirror_replica *r)
{
	struct mirror_replica *before = c->from;
	assert(!r || (session_is_open(r) && replica_is_in_sync(r))); /* V8 */
	c->has_switched |= !r || (before && (r != before || r->session->number != c->from_session));
	c->from = r ? replica_hold(r) : NULL;
	c->from_session = r ? r->session->number : 0;
	if (before)
		replica_release(before);
}

static enum copy_result source_judge(struct copier *c, int err)
{
	if (c->from->session->number != c->from_session)
		return COPY_AGAIN; /* V14: it was opened again meanwhile, and may have gone back in time */
	if (!call_is_lost(err))
		session_error_note(c->from, err);
	if (is_unreadable(err))
		c->could_not |= c->from->bit;
	return err ? COPY_AGAIN : COPY_OK;
}

enum copy_result source_result(struct copier *c, int err)
{
	c->may_read_yet |= err == OXE_IO;
	return source_judge(c, err);
}

enum copy_result source_read_result(struct copier *c, const struct replica_layer *layer,
				    uint64_t offset_bytes, uint64_t len_bytes, int err)
{
	const enum copy_result result = source_judge(c, err);
	if (block_may_be_read_yet(c->from, &layer->id, offset_bytes, len_bytes, err))
		c->may_read_yet = true;
	return result;
}

/* V10. A source that only lacks the layer by now is not switched, or the next would be asked again and again. */
bool source_switch(struct copier *c)
{
	struct mirror_replica *next =
		c->could_not & c->from->bit ? replica_to_read(c->m, c->could_not, false) : NULL;
	if (next)
		source_set(c, next);
	return next != NULL;
}

bool sources_cannot_read(const struct copier *c)
{
	return c->could_not && !(c->m->set->in_sync & ~c->could_not);
}

/* Lost blocks are no difference. Nor is a vote free of harm: replicas that sealed an internal layer before a resync
 * differ in it. */
bool sources_may_differ(const struct mirror *m)
{
	const struct mirror_options *o = &m->options;
	return !at_most_one(m->set->in_sync) &&
	       (m->repair->has_differences ||
		(o->is_known_to_differ && o->is_known_to_differ(o->ctx, &o->volume_id)));
}

enum copy_result seal_ask(struct copier *c)
{
	rebuild_of(c->to)->needs_seal = true;
	mirror_kick(c->m);
	return COPY_AGAIN;
}

/* What the set says of the replica's differences is of its head as it was, and has to be forgotten first. And its
 * new head is to stand on the join layer. In either case it fails, and joins again. */
enum copy_result layer_suspect(struct copier *c, const struct uuid *layer_id, int err, const char *why)
{
	const struct view_replica *e = replica_entry(c->to);
	history_of(c->to)->suspect_id = *layer_id;
	if (!uuid_is_nil(&e->seal_id) || copier_has(c, &e->join_id))
		replica_fail(c->to, err, why);
	return COPY_AGAIN;
}

int changes_ask(struct mirror_replica *r, const struct uuid *layer_id, const struct replica_layer *base,
		uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents, size_t max,
		size_t *count)
{
	struct replica_call call = *call_layer_extents(layer_id, layer_id_of(base), offset_bytes, len_bytes,
						       extents, max, count);
	if (base)
		call.verb = VERB_LAYER_CHANGES;
	return session_call(r, &call);
}

bool piece_begin(struct copier *c, struct rate_limit *limit)
{
	if (copier_goes_on(c))
		rebuild_space_check(c->to);
	if (!copier_goes_on(c))
		return false;
	history_of(c->to)->is_empty = false;
	*limit = (struct rate_limit){.begin_ns = mirror_now_ns(c->m)};
	pacer_piece_begin();
	return true;
}

void piece_end(struct copier *c, const struct rate_limit *limit, uint64_t paced_bytes)
{
	struct rebuilds_private *all = rebuilds_of(c->m);
	turn_renew(&all->turn);
	pacer_piece_end();
	pacer_yield(rebuild_work(c->m), paced_bytes);
	while (copier_goes_on(c) && rate_limit_wait(limit, all->limit_bytes_per_s, &c->m->changed))
		continue;
}
