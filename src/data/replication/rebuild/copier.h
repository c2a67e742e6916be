/*
 * copier.h: what the files of a rebuild's copier share.
 *
 *     copier.c     which layer is next                       compare.c    the layers that the replica has already
 *     layer.c      the walk through one layer                bookmark.c   where the next attempt goes on
 *     window.c     one window compared and copied            scatter.c    many small changes at once
 *     source.c     who is asked, and what the answers mean   estimate.c   how much is left
 *
 * A copier belongs to its fiber, and works outside the gate. Nearly everything suspends, and says how to go on.
 */
#ifndef OXBOW_DATA_REPLICATION_REBUILD_COPIER_H
#define OXBOW_DATA_REPLICATION_REBUILD_COPIER_H

#include "data/replication/rebuild/private.h"

enum copy_result {
	COPY_OK,
	COPY_AGAIN, /* after a pause, or with another source */
	COPY_OVER,  /* the replica is no longer being rebuilt, or not in this session */
};

struct copier {
	struct mirror *m;
	struct mirror_replica *to, *from; /* both held. The source may change at any time */
	uint64_t to_session, from_session;
	bool has_switched;  /* to another source, another session of it, or a vote */
	uint32_t could_not; /* sources that cannot read what is being copied (V10) */
	bool may_read_yet;  /* one of them may do better next time */
	bool is_complete;

	/* The source's layers, and the replica's own below its new head; and some counts from before these were listed. */
	struct replica_layer *theirs, *own;
	size_t their_count, own_count;
	uint64_t renames, departures;
	bool lists_head; /* the last of `theirs` is the source's head, under a deferred seal */
	const struct replica_layer *base,
		*next;	     /* of `theirs`: the last that both have, or NULL; and the one above */
	bool catches_up;     /* the replica has `base` in its old head, and not as a layer */
	struct uuid twin_id; /* the last layer, if this copier has made all of it equal to the source's */
	bool has_all_lists;  /* see departure_fetch */
	bool is_estimated;

	uint64_t bookmark_ns, bookmark_work_bytes, bookmark_cost_ns; /* at the last bookmark */

	uint8_t *data;		/* a window of m->buffers */
	uint32_t writes_behind; /* under way, while later windows are read */
	bool has_failed_write;
	struct waitq write_done;
	struct read_ahead *ahead; /* or NULL */
	uint64_t run_end_bytes;	  /* of the last read, if that was a whole window */
};

struct copy_window {
	uint64_t offset_bytes, len_bytes;
	bool touched[WINDOW_BLOCKS];
	bool has[WINDOW_BLOCKS];     /* the replica has a version of its own, which is compared first */
	bool has_any;		     /* of those */
	bool is_hole[WINDOW_BLOCKS]; /* the source is known to store nothing there */
	uint64_t copied_bytes;
	uint64_t estimated_bytes; /* what the estimate counted in it */
};

static inline const struct uuid *layer_id_of(const struct replica_layer *layer)
{
	return layer ? &layer->id : NULL;
}

/* What to ask the source for, to read one of `theirs`. NULL: its head. */
static inline const struct uuid *source_id(const struct copier *c, const struct replica_layer *layer)
{
	return c->lists_head && layer == &c->theirs[c->their_count - 1] ? NULL : &layer->id;
}

static inline size_t their_index(const struct copier *c, const struct uuid *id)
{
	return layer_index(c->theirs, c->their_count, id);
}

/* Had the replica this layer when it was listed? */
static inline bool copier_has(const struct copier *c, const struct uuid *id)
{
	return layer_index(c->own, c->own_count, id) < c->own_count;
}

/* In-sync replicas may have sealed the layer below while they differed, and the replica have another one's. What is
 * right there is in a later layer of each (resync/), unless it is zeroes: a pool that has nothing to hide notes none.
 * So what the replica stores in a hole of the source is looked at, and what any in-sync replica has changed. */
static inline bool may_have_surplus(const struct copier *c)
{
	return c->base && layer_may_differ(c->base);
}

/* The replica left the set at the very layer that it is given now, so only the regions that it missed can differ. */
static inline bool goes_by_regions(const struct copier *c)
{
	return uuid_equal(&replica_entry(c->to)->seal_id, &c->next->id);
}

/* ---- source.c ---- */

/* These do not suspend. */
bool copier_goes_on(const struct copier *c);
/* What the replica answered; and what the source did. */
enum copy_result target_result(struct copier *c, int err);
enum copy_result source_result(struct copier *c, int err);
/* Go on with a source that has not said yet that it cannot read this. False: there is none. */
bool source_switch(struct copier *c);
bool sources_cannot_read(const struct copier *c);
/* Has a scrub left differences between them? */
bool sources_may_differ(const struct mirror *m);
/* Damage and differences are decided upon layers that stand still, so a deferred seal is made after all. */
enum copy_result seal_ask(struct copier *c);
/* The replica is copied again from this layer on. */
enum copy_result layer_suspect(struct copier *c, const struct uuid *layer_id, int err, const char *why);

/* NULL: none. */
void source_set(struct copier *c, struct mirror_replica *r);
enum copy_result target_call(struct copier *c, const struct replica_call *call);
/* As source_result, when it was asked for what the layer holds there. */
enum copy_result source_read_result(struct copier *c, const struct replica_layer *layer,
				    uint64_t offset_bytes, uint64_t len_bytes, int err);
/* Extents for extent_is_touched, by the cheapest call that the replica has. Only the flags of touched ones count. */
int changes_ask(struct mirror_replica *r, const struct uuid *layer_id, const struct replica_layer *base,
		uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents, size_t max,
		size_t *count);
/* Around a piece of copying; set limit->bytes in between. False: the copier is over, and no piece has begun. */
bool piece_begin(struct copier *c, struct rate_limit *limit);
void piece_end(struct copier *c, const struct rate_limit *limit, uint64_t paced_bytes);

/* ---- window.c ---- */

typedef enum copy_result window_fn(void *ctx, struct copy_window *w);

/* From whichever source can read it; if none can, block by block. */
enum copy_result window_copy(struct copier *c, struct copy_window *w);
/* `look` at each block by itself, as often as a disk deserves. Then `lose`, in runs, those that nobody can supply. */
enum copy_result window_by_block(struct copier *c, const struct uuid *layer_id, const struct copy_window *w,
				 window_fn *look, window_fn *lose, void *ctx);
/* Waits for the writes and the read that are under way. COPY_OVER if a write has failed, else `result`. */
enum copy_result writes_wait(struct copier *c, uint32_t left_max, enum copy_result result);
void read_ahead_end(struct copier *c);
/* The first byte from there on in a region that the replica missed; UINT64_MAX: none. Does not suspend. */
uint64_t missed_next(const struct mirror_replica *r, uint64_t offset_bytes);

/* ---- layer.c ---- */

/* How many bytes from there on need no look: neither the source's `layer` has touched them, nor the replica's
 * `own_id` (NULL: its old head); or, `by_regions`, the replica has missed nothing there. */
uint64_t layer_skip(struct copier *c, struct skip *s, const struct replica_layer *layer,
		    const struct uuid *own_id, bool by_regions, uint64_t offset_bytes);
/* Makes the old head equal to c->next from there on, and seals it as that. */
enum copy_result layer_copy(struct copier *c, uint64_t offset_bytes);
/* Leaves a held c->next for the snapshot above (bookmark.c, rule 5). False: there is nothing to do, and it has not
 * suspended. */
bool layer_catch_up(struct copier *c, enum copy_result *result);

/* ---- compare.c ---- */

/* Are the layers that both have the same? If not, that has been seen to, and the result is not COPY_OK. */
enum copy_result layers_compare(struct copier *c);

/* ---- bookmark.c. Layers are those of c->theirs ---- */

/* These do not suspend. How much of a layer that the replica has sealed is known to be right. */
uint64_t bookmarked_bytes(const struct copier *c, const struct replica_layer *layer);
bool bookmark_is_due(const struct copier *c);
/* Is c->next a deleted snapshot that the rebuild can leave? */
bool catch_up_is_due(const struct copier *c);
/* The bookmark is in the old head, in this layer; with `is_pair`, in a mix of it and the one below. */
void bookmark_put(struct copier *c, const struct replica_layer *layer, uint64_t offset_bytes, bool is_in_head,
		  bool is_pair);
bool bookmark_is_at(const struct copier *c, const struct replica_layer *layer, bool is_pair);

/* All before this place has been copied or compared, and no write is under way. */
enum copy_result bookmark_advance(struct copier *c, const struct replica_layer *layer, uint64_t offset_bytes);
/* Before the first write for c->next: where to begin. */
enum copy_result bookmark_resume(struct copier *c, uint64_t *offset_bytes);
/* Waits until the replica has stored it. */
enum copy_result bookmark_store(struct copier *c);

/* ---- scatter.c ---- */

/* One walk through c->next. The first field is given, and the rest begins as zero. */
struct scatter {
	uint64_t end_bytes;
	uint64_t windows_end_bytes;
	size_t extents; /* that the last batch got through */
};

/* Returns how many bytes from there on it has dealt with. 0: go by windows, up to s->windows_end_bytes. */
uint64_t scatter_copy(struct copier *c, struct scatter *s, uint64_t offset_bytes);

/* ---- estimate.c ---- */

/* Of the layers from that offset of c->next on, unless that is done. */
void estimate_make(struct copier *c, uint64_t offset_bytes);

/* So much of it has been dealt with, by copying or not. */
static inline void estimate_reduce(struct copier *c, uint64_t bytes)
{
	history_of(c->to)->left_bytes -= u64_min(c->to->history->left_bytes, bytes);
}

#endif
