/*
 * compare.c: a rebuilding replica's own layers are compared with the source's before anything is built upon them (V8).
 *
 *     what the set says of it      what is compared, by hash
 *     where it was when it left    internal layers, in the regions that it missed; all of those that it was given since
 *     nothing                      each layer, where either says something that the one below does not
 *
 * That both have a layer proves little. In-sync replicas may seal while they differ, because their resync comes after
 * that. One that leaves before has its own version in that layer, and nothing above it that says what is right. And
 * an engine may have made a layer again under the same id, knowing nothing of the first try, or after a salvage.
 *
 * What the bookmark covers is not compared again. The lowest layer that differs is copied again, with all above it.
 */
#include "data/replication/rebuild/copier.h"

struct comparison {
	struct copier *c;
	const struct replica_layer *layer, *below; /* the source's; `below` is NULL for the lowest */
	bool by_regions;			   /* the set says where the replica may differ */
	bool differs;
};

/* What the replica cannot read is not the same. */
static enum copy_result window_compare(struct comparison *cmp, struct copy_window *w)
{
	struct block_hash theirs[WINDOW_BLOCKS], ours[WINDOW_BLOCKS];
	struct copier *c = cmp->c;
	const struct uuid *id = &cmp->layer->id, *below_id = layer_id_of(cmp->below);
	const uint64_t offset_bytes = w->offset_bytes, len_bytes = w->len_bytes;
	memset(w->touched, 0, sizeof(w->touched));
	enum copy_result result = source_result(
		c, touched_ask(c->from, id, below_id, offset_bytes, len_bytes, w->touched, NULL));
	result = result
			 ?: target_result(c, touched_ask(c->to, id, below_id, offset_bytes, len_bytes,
							 w->touched, NULL));
	if (result != COPY_OK || !memchr(w->touched, true, WINDOW_BLOCKS))
		return result;
	result = source_read_result(c, cmp->layer, offset_bytes, len_bytes,
				    hashes_ask(c->from, id, offset_bytes, len_bytes, theirs));
	if (result != COPY_OK)
		return result;
	const int err = hashes_ask(c->to, id, offset_bytes, len_bytes, ours);
	result = target_result(c, is_unreadable(err) ? 0 : err);
	history_of(c->to)->compared_bytes += len_bytes;
	for (uint64_t b = 0; result == COPY_OK && b < len_bytes / POOL_BLOCK_BYTES; b++)
		cmp->differs |= w->touched[b] && (err || !block_hash_equal(theirs[b], ours[b]));
	return result;
}

static enum copy_result window_look(void *ctx, struct copy_window *w)
{
	struct comparison *cmp = ctx;
	struct copier *c = cmp->c;
	enum copy_result result;
	c->could_not = 0;
	c->may_read_yet = false;
	do {
		if (!copier_goes_on(c))
			return COPY_OVER;
		pacer_piece_begin();
		result = window_compare(cmp, w);
		turn_renew(&rebuilds_of(c->m)->turn);
		pacer_piece_end();
		pacer_yield(rebuild_work(c->m), memchr(w->touched, true, WINDOW_BLOCKS) ? w->len_bytes : 0);
	} while (result == COPY_AGAIN && source_switch(c));
	return result;
}

/* No source can say what is right there. A snapshot was the same everywhere when it was made, so the replica's own is
 * believed: it may be all that is left. An internal layer is not. */
static enum copy_result block_believe(void *ctx, struct copy_window *w)
{
	struct comparison *cmp = ctx;
	(void)w;
	cmp->differs |= layer_may_differ(cmp->layer);
	return COPY_OK;
}

static enum copy_result layer_compare(struct comparison *cmp)
{
	struct copier *c = cmp->c;
	const struct replica_layer *layer = cmp->layer;
	struct skip skip = {layer_id_of(cmp->below), layer->size_bytes};
	enum copy_result result = COPY_OK;
	for (struct copy_window w = {bookmarked_bytes(c, layer)};
	     result == COPY_OK && !cmp->differs && w.offset_bytes < layer->size_bytes;
	     w.offset_bytes += w.len_bytes) {
		const bool is_listed = cmp->by_regions && c->to->changes->departure.is_listed;
		const struct uuid seal_id = replica_entry(c->to)->seal_id;
		w.len_bytes =
			is_listed ? departure_skip(c->to, &seal_id, w.offset_bytes, layer->size_bytes) : 0;
		w.len_bytes =
			w.len_bytes
				?: layer_skip(c, &skip, layer, &layer->id, cmp->by_regions, w.offset_bytes);
		if (w.len_bytes > 0)
			continue;
		w.len_bytes = u64_min(WINDOW_BYTES - w.offset_bytes % WINDOW_BYTES,
				      layer->size_bytes - w.offset_bytes);
		if (is_listed)
			w.len_bytes = departure_span(c->to, &seal_id, w.offset_bytes, w.len_bytes);
		result = window_look(cmp, &w);
		if (result == COPY_AGAIN && sources_cannot_read(c))
			result = window_by_block(c, &layer->id, &w, window_look, block_believe, cmp);
		if (result == COPY_OK && !cmp->differs && bookmark_is_due(c))
			result = bookmark_advance(c, layer, w.offset_bytes + w.len_bytes);
	}
	return result;
}

/* Once for each rebuild, and again when an in-sync replica has left: that may have given it an older version of a lost
 * block, and only that one knew to mark it in a later layer. By now the replica has the lowest of the source's layers,
 * without a gap. */
enum copy_result layers_compare(struct copier *c)
{
	struct mirror_replica *r = c->to;
	enum copy_result result = COPY_OK;
	bool was_given = false; /* the layer lies above the one at which the replica left */
	c->departures = c->m->set->departures;
	if (r->changes->is_compared && c->departures == r->changes->compared_departures)
		return COPY_OK;
	for (size_t i = 0; result == COPY_OK && i < c->their_count && copier_has(c, &c->theirs[i].id); i++) {
		if (!r->bit)
			return COPY_OVER;
		const struct uuid *seal_id = &replica_entry(r)->seal_id;
		const struct replica_layer *layer = &c->theirs[i],
					   *own = &c->own[layer_index(c->own, c->own_count, &layer->id)];
		struct comparison cmp = {c, layer, i ? layer - 1 : NULL, !uuid_is_nil(seal_id) && !was_given};
		const bool is_another = !layer_may_differ(layer) &&
					!incarnation_equal(INCARNATION_OF(own), INCARNATION_OF(layer));
		was_given |= uuid_equal(&layer->id, seal_id);
		/* No seal is kept above what an interrupted rebuild has copied, so a new snapshot can take the very place of
		 * an older one. */
		const bool is_same = cmp.by_regions || (!uuid_is_nil(seal_id) && !is_another);
		if ((is_same || r->changes->is_compared) && !layer_may_differ(layer))
			continue;
		cmp.differs = is_another || (!layer_may_differ(own) && own->size_bytes != layer->size_bytes);
		result = layer_compare(&cmp);
		if (result != COPY_OK || !cmp.differs)
			continue;
		LOG_WARN("layer.differs",
			 "a layer of a returning replica differs from the in-sync replicas; rebuilding from "
			 "that layer",
			 F_VOLUME(c->m), F_POOL(r), F_UUID("layer", &layer->id), F_STR("name", layer->name));
		return layer_suspect(c, &layer->id, OXE_DIFFERS, "a layer differs from the other replicas");
	}
	changes_layers_compared(r, result == COPY_OK, c->departures);
	return result;
}
