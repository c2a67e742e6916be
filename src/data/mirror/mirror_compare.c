/*
 * mirror_compare.c: a joining copy's own layers, compared with a member's of the same ids before anything is built upon them (V8).
 *
 *     what the view says of it          what is compared, by hash
 *     where it was when it left         layers that no user named, in the regions it missed; all of those that it was given since
 *     nothing                           each layer, where it or the member's says something that the one below does not: all there is, once
 *
 * That both have a layer proves little. Members may seal while they differ, for their regions are settled after that; who leaves before has a
 * layer with its own version, and nothing above it that says what is right. A layer may have been made again under the same id by an engine that
 * knew nothing of the first try, or by one that went on with what a person had salvaged.
 *
 * What its bookmark covers is not compared again. The lowest that differs, and what is above it, is filled anew: the suspect of mirror_impl.h.
 */
#include "base/log.h"
#include "data/mirror/mirror_fill.h"

struct comparison {
	struct filling *f;
	const struct replica_layer *layer, *below; /* the member's; below NULL: it is the lowest */
	bool is_known; /* the view says where the copy missed something, and only there; else everywhere */
	bool differs;
};

/* Hashes of both, where either says something. What the copy cannot read is not the same. */
static int sums_compare(struct comparison *c, struct fill_window *w)
{
	struct block_hash theirs[WINDOW_BLOCKS], ours[WINDOW_BLOCKS];
	struct filling *f = c->f;
	int err = mirror_hashes(f->from, &c->layer->id, w->offset_bytes, w->len_bytes, theirs),
	    said = fill_read_said(f, c->layer, w->offset_bytes, w->len_bytes, err);
	if (said != FILL_OK)
		return said;
	err = mirror_hashes(f->to, &c->layer->id, w->offset_bytes, w->len_bytes, ours);
	bool unreadable = mirror_is_unreadable(err);
	said = fill_to_said(f, unreadable ? 0 : err);
	fill_count_compared(f->to, w->len_bytes);
	for (uint64_t b = 0; said == FILL_OK && b < w->len_bytes / REPLICA_CHECKSUM_BYTES; b++)
		c->differs |= w->touched[b] && (unreadable || !block_hash_equal(theirs[b], ours[b]));
	return said;
}

static int window_compare(struct comparison *c, struct fill_window *w)
{
	struct filling *f = c->f;
	bool any = false;
	memset(w->touched, 0, sizeof(w->touched));
	int said = fill_from_said(f, fill_touched_by(f->from, &c->layer->id, c->below, w, w->touched, NULL));
	if (said == FILL_OK)
		said = fill_to_said(f, fill_touched_by(f->to, &c->layer->id, c->below, w, w->touched, NULL));
	for (uint64_t b = 0; b < WINDOW_BLOCKS; b++)
		any |= w->touched[b];
	return said == FILL_OK && any ? sums_compare(c, w) : said;
}

static int window_look(void *ctx, struct fill_window *w)
{
	struct comparison *c = ctx;
	struct filling *f = c->f;
	int said;
	f->could_not = 0;
	f->may_read_yet = false;
	do {
		if (!fill_goes_on(f))
			return FILL_OVER;
		pacer_piece_begin();
		said = window_compare(c, w);
		mirror_turn_renew(&f->m->turns[MIRROR_QUEUE_REBUILDS]);
		pacer_piece_end();
		pacer_yield(mirror_rebuild_work(f->m),
			    memchr(w->touched, true, WINDOW_BLOCKS) ? w->len_bytes : 0);
	} while (said == FILL_AGAIN && fill_from_another(f));
	return said;
}

/* No member can say what is right there. A snapshot that a user made was the same everywhere when it was made, so the copy's own is: that may be all
 * that is left of it. Others may have been sealed while copies differed. */
static int block_believe(void *ctx, struct fill_window *w)
{
	struct comparison *c = ctx;
	(void)w;
	c->differs |= layer_may_differ(c->layer);
	return FILL_OK;
}

static int layer_compare(struct comparison *c)
{
	struct fill_window w;
	struct skip skip = {c->below ? &c->below->id : NULL, c->layer->size_bytes};
	int said = FILL_OK;
	for (w.offset_bytes = fill_bookmarked_bytes(c->f, c->layer);
	     said == FILL_OK && !c->differs && w.offset_bytes < c->layer->size_bytes;
	     w.offset_bytes += w.len_bytes) {
		const struct copy *to = c->f->to;
		const struct view_replica *e = mirror_copy_entry(to);
		const bool is_listed = e && c->is_known && to->departure.is_listed;
		const struct uuid seal_id = is_listed ? e->seal_id : (struct uuid){0};
		w.len_bytes =
			is_listed ? mirror_departure_skip(to, &seal_id, w.offset_bytes, c->layer->size_bytes)
				  : 0;
		if (w.len_bytes > 0)
			continue;
		w.len_bytes = fill_skip(c->f, &skip, c->layer, &c->layer->id, c->is_known, w.offset_bytes);
		if (w.len_bytes > 0)
			continue;
		w.len_bytes = u64_min(WINDOW_BYTES - w.offset_bytes % WINDOW_BYTES,
				      c->layer->size_bytes - w.offset_bytes);
		if (is_listed)
			w.len_bytes = mirror_departure_span(to, &seal_id, w.offset_bytes, w.len_bytes);
		said = window_look(c, &w);
		if (said == FILL_AGAIN && fill_nobody_can(c->f))
			said = fill_by_block(c->f, &c->layer->id, &w, window_look, block_believe, c);
		if (said == FILL_OK && !c->differs && fill_bookmark_is_due(c->f))
			said = fill_bookmark_advance(c->f, c->layer, w.offset_bytes + w.len_bytes);
	}
	return said;
}

static int layer_suspect(struct filling *f, const struct replica_layer *layer)
{
	LOG_WARN("layer.differs",
		 "a layer of a returning replica differs from the in-sync replicas; rebuilding from that "
		 "layer",
		 F_UUID("volume", &f->m->options.volume_id), F_UUID("pool", &f->to->pool_id),
		 F_UUID("layer", &layer->id), F_STR("name", layer->name));
	return fill_suspect(f, &layer->id, OXE_DIFFERS, "a layer differs from the other replicas");
}

/* The copy's are the lowest of the member's by now, without a gap (mirror_fill.c). */
int fill_compare_layers(struct filling *f)
{
	int said = FILL_OK;
	/* A member that has left may have given it an older version of a lost block, and only that one knew to mark it in a later layer.
	 * This engine need not have heard of the loss. */
	const uint64_t departures = f->departures = f->m->departures;
	bool was_filled = false; /* the layer lies above the one at which the copy left */
	if (f->to->is_compared && departures == f->to->compared_departures)
		return FILL_OK;
	for (size_t i = 0; said == FILL_OK && i < f->there_count && fill_copy_has(f, &f->there[i].id); i++) {
		const struct view_replica *e = mirror_copy_entry(f->to);
		if (!e)
			return FILL_OVER;
		bool is_known = !uuid_is_nil(&e->seal_id);
		const struct replica_layer *own =
			&f->here[mirror_layer_index(f->here, f->here_count, &f->there[i].id)];
		struct comparison c = {.f = f,
				       .layer = &f->there[i],
				       .below = i ? &f->there[i - 1] : NULL,
				       .is_known = is_known && !was_filled};
		const bool is_another = !layer_may_differ(c.layer) &&
					!incarnation_equal(INCARNATION_OF(own), INCARNATION_OF(c.layer));
		was_filled |= uuid_equal(&c.layer->id, &e->seal_id);
		/* No seal is kept above what an interrupted rebuild has copied, so a new snapshot can take the very place of an older one. */
		const bool is_same = c.is_known || (is_known && !is_another);
		if ((is_same || f->to->is_compared) && !layer_may_differ(c.layer))
			continue;
		c.differs = is_another || (!layer_may_differ(own) && own->size_bytes != c.layer->size_bytes);
		said = layer_compare(&c);
		if (said == FILL_OK && c.differs)
			return layer_suspect(f, c.layer);
	}
	f->to->is_compared = said == FILL_OK;
	f->to->compared_departures = departures;
	return said;
}

void fill_comparison_forget(struct copy *c)
{
	c->is_compared = false;
}
