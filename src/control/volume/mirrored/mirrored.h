/*
 * mirrored.h: what the files about mirrored volumes share among themselves; what others in this room may ask is in node_impl.h.
 *
 *     node_mirrored.c       finding, entering, leaving, the record
 *     mirrored_show.c       what is shown
 *     mirrored_create.c     create                      mirrored_clone.c   clones of their snapshots
 *     mirrored_adopt.c      a volume of one pool becomes one
 *     mirrored_change.c     rename, grow, delete, move
 *     mirrored_copies.c     copies added and given up, compared
 *     mirrored_place.c      the same, as the manager has placed them
 *     mirrored_wish.c       what is wanted of its copies
 *     mirrored_notes.c      notes, for whoever serves
 *     mirrored_snapshot.c   snapshots, extents, ids
 *     mirrored_erase.c      the record of a deleted one, for its keeper (node_mirror.c)
 *     mirrored_start.c      how many engines start at once, for the same
 *
 * Nothing here owns anything. Facts (const struct fact_volume *) are good until the caller suspends.
 */
#ifndef OXBOW_CONTROL_NODE_MIRRORED_H
#define OXBOW_CONTROL_NODE_MIRRORED_H

#include "control/context/node_impl.h"

/* ---- node_mirrored.c ---------------------------------------------------------------------------------------------------- */

/* Why a reference that names no mirrored volume cannot be meant: there is no such volume, or it is one of one pool (OXE_INVAL). */
OX_CHECKED int mirrored_missing(struct node *n, const char *ref, struct node_why *why);
/* Where its home is. OXE_NOTREADY. */
OX_CHECKED int mirrored_elsewhere(struct node *n, const struct fact_volume *f, struct node_why *why);
/* Its engine runs here and serves: it may have paused for a change a moment ago. Leave it again. OXE_NOTREADY, OXE_NOENT. */
OX_CHECKED int mirrored_engine_enter(struct node *n, const struct uuid *id, struct mirrored **out,
				     struct node_why *why);
/* Returns err. */
int mirrored_engine_leave(struct mirrored *v, int err);
/* What the engine answered to `what` ("grow"), as a sentence; it may have been fenced, or stopped, in the middle of it. Returns err, or
 * OXE_NOTREADY for a fenced one. */
OX_CHECKED int mirrored_engine_said(struct node_why *why, int err, const char *name, const char *what);
/* Until it serves; or until its copies were refused, which waiting may not mend. */
OX_CHECKED int mirrored_serve_wait(struct node *n, const struct uuid *id, struct node_why *why);

/* Change the record as `edit` says, from whatever it is now. `edit` returns 0, or why not, having filled `why`. */
OX_CHECKED int mirrored_record_edit(struct node *n, const struct uuid *id,
				    int (*edit)(struct fact_volume *f, const void *arg, struct node_why *why),
				    const void *arg, struct node_why *why);

/* ---- mirrored_change.c ------------------------------------------------------------------------------------------------- */

/* The size that its engine knows is put on record, and clients are told. */
OX_CHECKED int mirrored_size_record(struct mirrored *v, struct node_why *why);

/* ---- mirrored_snapshot.c ----------------------------------------------------------------------------------------------- */

/* The snapshot, and the engine of its volume entered. */
OX_CHECKED int mirrored_snapshot_enter(struct node *n, const char *ref, struct mirrored **v,
				       struct replica_layer *layer, struct node_why *why);

/* ---- mirrored_clone.c -------------------------------------------------------------------------------------------------- */

/* The members' copies of a clone that is being created, and the view without those that cannot be made. 0, or why not yet: *failed is one copy's index. */
OX_CHECKED int mirrored_clone_make(struct mirrored *v, const struct fact_volume *f, struct view *view,
				   uint64_t revision, uint32_t *failed);
/* Does not suspend. */
void mirrored_clone_describe(const struct node *n, const struct fact_volume *f, struct volume_info *out);

/* ---- node_mirror.c ----------------------------------------------------------------------------------------------------- */

/* One copy of a volume that is being created; of a clone on its origin's layer. */
OX_CHECKED int mirrored_copy_make(struct mirrored *v, const struct fact_volume *f,
				  const struct uuid *pool_id);
/* An engine starts in two halves, between which it is given to the engines' room as *out says. The second takes what came of all that, and returns
 * it: a mirror that is not served is closed. With v->lock. */
OX_CHECKED int mirrored_engine_new(struct mirrored *v, const struct fact_volume *f,
				   struct engine_mirror_options *out);
OX_CHECKED int mirrored_engine_keep(struct mirrored *v, const struct fact_volume *f, struct mirror *m,
				    int err);

/* ---- mirrored_adopt.c -------------------------------------------------------------------------------------------------- */

/* A volume of a pool here is a mirrored one with that wish, and serves, when this returns 0. OXE_BUSY: its snapshots are in the way; OXE_EXISTS: its
 * name is. OXE_NOTREADY: it may be on record, and then goes on by itself. */
OX_CHECKED int mirrored_adopt(struct node *n, const char *ref, const struct volume_wish *wish,
			      struct uuid *id, struct node_why *why);
/* Of one that is on record as adopting: all that is left to do, with v->lock; and the pool that it lies in, to be left again. */
OX_CHECKED int mirrored_adopt_step(struct mirrored *v, const struct fact_volume *known, struct node_why *why);
OX_CHECKED int mirrored_adopted_pool_enter(struct node *n, const struct uuid *volume_id,
					   struct node_pool **out, struct node_why *why);

/* ---- mirrored_show.c ------------------------------------------------------------------------------------------------- */

/* Does not suspend. */
void mirrored_info_fill(struct node *n, const struct fact_volume *f, struct node_volume *out);
/* Has the view, as it is known here, a copy of it in this pool, whatever that one's role? */
bool mirrored_has_copy(const struct node *n, const struct uuid *volume_id, const struct uuid *pool_id);
/* An open pool of this node that has a member of it; NULL: none has. */
const struct pool *mirrored_member_here(const struct node *n, const struct uuid *volume_id);

/* ---- mirrored_create.c ----------------------------------------------------------------------------------------------- */

/* No mirrored volume is called so, and none in a pool that is open here, unless it has that id (NULL: none). OXE_EXISTS. */
OX_CHECKED int mirrored_name_is_free(struct node *n, const char *name, const struct uuid *except_id,
				     struct node_why *why);
/* Of deletions that are not over nothing is made anew under the same id. OXE_BUSY. */
OX_CHECKED int mirrored_reaps_are_over(struct node *n, const struct uuid *id, struct node_why *why);
/* Volume, name and first view: all of it or nothing; of a clone only while its origin's record is this one (NULL: none). OXE_DIFFERS: one of them is
 * there, or the origin was changed. */
OX_CHECKED int mirrored_record_create(struct node *n, const struct fact_volume *f, const struct view *view,
				      const struct fact_volume *origin, struct node_why *why);

/* ---- mirrored_copies.c --------------------------------------------------------------------------------------------- */

/* Of a volume whose engine runs here, and does not end meanwhile. As node_copy_add and node_copy_forget. */
OX_CHECKED int mirrored_copy_add(struct mirrored *v, const struct uuid *pool_id, struct node_why *why);
OX_CHECKED int mirrored_copy_forget(struct mirrored *v, const struct uuid *pool_id, struct node_why *why);

/* ---- mirrored_place.c ------------------------------------------------------------------------------------------------ */

/* NULL: it has none there. */
const struct mirror_copy_status *mirrored_copy_in(const struct mirror_status *s, const struct uuid *pool_id);
/* The table of that file; pure. False: every copy is where it should be, or has to stay a while. */
bool mirrored_errand_find(const struct fact_volume *f, const struct mirror_status *s,
			  struct mirrored_errand *out);
/* Begins the next step, if one is due, by which the copies of a volume with a wish come to be where its record places them. With v->lock, and an
 * engine. Does not suspend. */
void mirrored_place(struct mirrored *v, const struct fact_volume *f, const struct mirror_status *s);

/* ---- mirrored_notes.c ---------------------------------------------------------------------------------------------- */

/* Its copies are to keep its notes, as they are now; later changes they are told by whoever makes them. With v->lock, and an engine. False: they cannot be
 * read now. Suspends. */
bool mirrored_notes_keep(struct mirrored *v);
/* As node_note_set, into the metastore and nowhere else. */
OX_CHECKED int mirrored_note_put(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind,
				 const void *data, uint32_t len_bytes);

/* ---- mirrored_erase.c ------------------------------------------------------------------------------------------------ */

/* Take the record of a deleted volume away; its copies are then on record to be reaped. Of one that was not adopted after all
 * the pool's volume stays. OXE_DIFFERS, OXE_NOTREADY: again later. */
OX_CHECKED int mirrored_erase(struct node *n, const struct fact_volume *known);

/* ---- mirrored_start.c: of v's keeper; none suspends ---------------------------------------------------------------------- */

/* May its engine start now? If not its keeper is woken when it may. */
bool mirrored_start_take(struct mirrored *v);
/* The next one may, once this one has started, as far as it will: `is_over`. */
void mirrored_start_review(struct mirrored *v, bool is_over);
/* The keeper ends. */
void mirrored_start_forget(struct mirrored *v);

#endif
