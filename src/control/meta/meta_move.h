/*
 * meta_move.h: all records of a store go to another one, and whoever uses the old one follows.
 *
 *     `moved` in the old store    `cluster` in the new one
 *     -                           -                           the old one is used
 *     moving                      -                           nothing changes in the old one any more (meta_guard.h)
 *     moving                      filling                     its records are copied, after what an earlier try left has gone
 *     moving                      whole, from this store      they are all there, and so is `format`
 *     over                        whole                       the new one is used, by everybody who looks into the old one
 *
 * Who finds a move under way goes on with it, after a crash anywhere. Each who does takes `cluster` anew, by a swap, and copies only while it is
 * still so: of two the later one goes on, and nothing of the other can arrive any more. The new store is used only when the old one can never be again.
 *
 * A store that comes to a cluster which is there already brings nothing: there may be no record in it of what it would leave behind (`lonely`).
 *
 *   which reactor     that of the clients; all of it suspends
 *   errors            of meta.h. Whatever is no refusal is tried again, from the start: OXE_DIFFERS, OXE_INDOUBT, OXE_NOTREADY ...
 */
#ifndef OXBOW_CONTROL_META_META_MOVE_H
#define OXBOW_CONTROL_META_META_MOVE_H

#include "base/uuid.h"
#include "control/meta/meta.h"

struct meta_move {
	struct uuid id; /* of this move */
	char *ticket;	/* how to reach the new store; a secret (control/ticket.h) */
	bool is_over;
	uint64_t revision; /* of the record */
};

/* OXE_NOENT: this store is the one to use. OXE_CORRUPT: the record is not understood. */
OX_CHECKED int meta_move_look(struct meta *old, struct meta_move *out);
void meta_move_free(struct meta_move *move);
/* From now on the store is frozen. OXE_DIFFERS: it was before. */
OX_CHECKED int meta_move_order(struct meta *old, const struct uuid *id, const char *ticket);
/* The new store is reached by another ticket from now on. OXE_DIFFERS: the record has changed since it was read. */
OX_CHECKED int meta_move_renew(struct meta *old, const struct meta_move *move, const char *ticket);
/* Not after all: only after meta_move_run has refused it. */
OX_CHECKED int meta_move_cancel(struct meta *old, const struct meta_move *move);

/* The store is used again, and everything in it is forgotten: its records are where they went. */
OX_CHECKED int meta_move_undo(struct meta *old, const struct meta_move *move);

#define META_MOVE_WHY_BYTES 200

/* To the end. `lonely` are the beginnings of keys that a store must not have if it comes to a cluster that is there; NULL ends them.
 * OXE_EXISTS: it is refused, for good, and `why` says it in words: the new store is another cluster's, or the old one has such records. */
OX_CHECKED int meta_move_run(struct meta *old, const struct meta_move *move, struct meta *new_store,
			     const struct uuid *cluster_id, const char *const *lonely,
			     char why[META_MOVE_WHY_BYTES]);

/* What is on record in a store of its cluster. OXE_NOENT: nothing, and it is empty; OXE_EXISTS: nothing, and it is not. */
OX_CHECKED int meta_cluster_look(struct meta *m, struct uuid *cluster_id, bool *is_whole);

#endif
