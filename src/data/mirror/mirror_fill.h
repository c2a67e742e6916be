/*
 * mirror_fill.h: what mirror_fill.c (layers given to a joining copy) and mirror_compare.c (those it has already) share. Private to them.
 *
 * A filling belongs to its fiber. Everything here suspends, and says how to go on: FILL_AGAIN after a pause, or with another member; FILL_OVER: the
 * copy does not join any more, or not now.
 */
#ifndef OXBOW_DATA_ENGINE_MIRROR_FILL_H
#define OXBOW_DATA_ENGINE_MIRROR_FILL_H

#include "data/mirror/mirror_skip.h"

enum { FILL_OK, FILL_AGAIN, FILL_OVER };

struct filling {
	struct mirror *m;
	struct copy *to, *from;
	uint64_t to_session, from_session;
	struct replica_layer *there, *here; /* the member's; and the copy's, below its new head */
	size_t there_count, here_count;
	const struct replica_layer *base, *next; /* base NULL: they have none in common */
	uint64_t renames;			 /* of the mirror, before these lists were made */
	uint32_t could_not; /* members, by bit, that cannot read what is being filled (V10) */
	bool may_read_yet;  /* one of them may do better next time */
	bool is_estimated;
	bool has_all_lists;  /* see mirror_departure_fetch */
	bool has_switched;   /* to another member, another session of it, or a vote */
	struct uuid twin_id; /* the last layer, if this filling has made all of it equal to that of `from` */
	bool catches_up;     /* the copy has `base` in its old head, and not as a layer */
	uint64_t departures; /* of the mirror, before the layers were last compared */
	uint64_t bookmark_ns,
		bookmark_work_bytes; /* the time and the bytes copied or compared, at the last bookmark */
	uint64_t bookmark_cost_ns;
	bool lists_head; /* the last of `there` is the member's head, in place of a join layer whose seal is deferred */
	uint8_t *data;
	uint32_t writes_behind; /* to the rebuilding replica, while later windows are read */
	bool has_failed_write;
	struct waitq write_done;
	struct read_ahead *ahead; /* or NULL */
	uint64_t run_end_bytes;	  /* of the last read, if that was a whole window */
};

/* A part of a layer, by blocks of REPLICA_CHECKSUM_BYTES. */
struct fill_window {
	uint64_t offset_bytes, len_bytes;
	bool touched[WINDOW_BLOCKS];
	bool has_any;		     /* the copy says something of a block that is touched, */
	bool has[WINDOW_BLOCKS];     /* of this one */
	bool is_hole[WINDOW_BLOCKS]; /* the member is known to store nothing there */
	uint64_t copied_bytes;
	uint64_t estimated_bytes; /* what fill_estimate counted in it */
};

/* What to ask a member for, to read one of `there`. NULL: its head. */
static inline const struct uuid *fill_source_id(const struct filling *f, const struct replica_layer *layer)
{
	return f->lists_head && layer == &f->there[f->there_count - 1] ? NULL : &layer->id;
}

/* Does it still join, in the same session? Does not suspend. */
bool fill_goes_on(const struct filling *f);
/* What the joining copy answered. */
int fill_to_said(struct filling *f, int err);
/* What the member answered: another may do better, or the layer is gone. */
int fill_from_said(struct filling *f, int err);
/* The same, when it was asked for what the layer holds there. */
int fill_read_said(struct filling *f, const struct replica_layer *layer, uint64_t offset_bytes,
		   uint64_t len_bytes, int err);
/* Go on with a member that has not said yet that it cannot read this. False: there is none. Does not suspend. */
bool fill_from_another(struct filling *f);
/* All members have said that they cannot. Does not suspend. */
bool fill_nobody_can(const struct filling *f);
/* One bad sector says nothing of the blocks beside it: `look` at each by itself, as often as a disk deserves, and then `lose`, in runs, those that
 * no member can read, and no other replica can give them (V20). */
int fill_by_block(struct filling *f, const struct uuid *layer_id, const struct fill_window *w,
		  int (*look)(void *ctx, struct fill_window *block),
		  int (*lose)(void *ctx, struct fill_window *run), void *ctx);
/* Which blocks of the window the layer (NULL: the head) of `c` says something of, beyond `base` (NULL: at all): added to `set`.
 * And to `holes` (may be NULL) those where it stores nothing, in any layer. */
int fill_touched_by(struct copy *c, const struct uuid *layer_id, const struct replica_layer *base,
		    const struct fill_window *w, bool *set, bool *holes);
/* Extents for extent_is_touched, by the cheapest call that the replica has. Only the flags of touched ones count. */
int fill_changes_ask(struct copy *c, const struct uuid *layer_id, const struct replica_layer *base,
		     uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents,
		     size_t max_extents, size_t *extent_count);
/* Around a piece of copying; set limit->bytes in between. False: the filling is over, and no piece has begun. */
bool fill_piece_begin(struct filling *f, struct rate_limit *limit);
void fill_piece_end(struct filling *f, const struct rate_limit *limit, uint64_t paced_bytes);
/* How many bytes from there on need no look: neither `layer` of the member has touched them, nor `own_id` of the copy (NULL: its old head); or,
 * `by_regions`, the view says that the copy has missed nothing there. */
uint64_t fill_skip(struct filling *f, struct skip *s, const struct replica_layer *layer,
		   const struct uuid *own_id, bool by_regions, uint64_t offset_bytes);

/* Had the copy this layer when it was looked at? Does not suspend. */
bool fill_copy_has(const struct filling *f, const struct uuid *id);

/* The copy is filled anew from this layer on (suspect_id). What the view says of where it may differ is of its head as it was, and has to be
 * forgotten first; and upon the layer at which it joins its new head will stand: then it fails, and joins anew. FILL_AGAIN. Does not suspend. */
int fill_suspect(struct filling *f, const struct uuid *layer_id, int err, const char *why);

/* The old head has f->next up to there. Copies what the layer above has changed in that part. */
int fill_changes_copy(struct filling *f, uint64_t end_bytes);

/* ---- mirror_estimate.c ---- */

/* Sets the target's fill_left_bytes for the layers from that offset of f->next on, unless that is done. */
void fill_estimate(struct filling *f, uint64_t offset_bytes);
/* Sets the counters for a new attempt. After a pause for space, the progress goes on from where it was. */
void fill_counters_begin(struct copy *c);
void fill_count_copied(struct copy *c, uint64_t bytes);
void fill_count_compared(struct copy *c, uint64_t bytes);
/* So much of the estimate has been dealt with, by copying or not. */
void fill_estimate_reduce(struct copy *c, uint64_t bytes);
void fill_counters_end(struct copy *c);

/* ---- mirror_bookmark.c. Layers are those of f->there ---- */

/* How much of a layer that the replica has sealed is known to be right. Does not suspend. */
uint64_t fill_bookmarked_bytes(const struct filling *f, const struct replica_layer *layer);
bool fill_bookmark_is_due(const struct filling *f);
/* All before this place has been copied or compared, and no write is under way. */
int fill_bookmark_advance(struct filling *f, const struct replica_layer *layer, uint64_t offset_bytes);
/* Before the first write for f->next: where to begin. */
int fill_bookmark_resume(struct filling *f, uint64_t *offset_bytes);
/* Is f->next a deleted snapshot that the rebuild can leave for the one above? Does not suspend. */
bool fill_catch_up_is_due(const struct filling *f);
/* Does that, or what is left of it after a crash, and has f->next merged. False: there is nothing to do, and it has not suspended. */
bool fill_catch_up(struct filling *f, int *said);

/* ---- mirror_compare.c ---- */

/* Are the layers that both have the same? Once for each time it joins, and again when a member has left.
 * FILL_AGAIN, FILL_OVER also when they are not: it has been seen to. */
int fill_compare_layers(struct filling *f);
void fill_comparison_forget(struct copy *c);

/* ---- mirror_scatter.c ---- */

/* One walk through f->next. The first is given, and the rest begins as zero. */
struct scatter {
	uint64_t end_bytes;
	uint64_t windows_end_bytes;
	size_t extents; /* that the last batch got through */
};

/* Returns how many bytes from there on it has dealt with. 0: go by windows, up to s->windows_end_bytes. */
uint64_t fill_scattered(struct filling *f, struct scatter *s, uint64_t offset_bytes);

/* ---- mirror_read_ahead.c ---- */

/* Reads from f->next, which must be sealed, into f->data. It may leave a read of the next window under way. */
int fill_read_sealed(struct filling *f, uint64_t offset_bytes, uint64_t len_bytes);
/* Waits for that read, and drops it. Before f->next changes. */
void fill_read_ahead_end(struct filling *f);

#endif
