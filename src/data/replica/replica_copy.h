/*
 * replica_copy.h: the copy behind the local replicas of one volume: its handles, its note, and whose session is the last. What
 * replica_copy.c (sessions, the fence, the note), replica_local.c (the verbs) and replica_join.c (those of joining) share.
 *
 *     control verbs   open, create, seal ... join_end: one at a time, under `control`
 *     calls           read, write ... fill, intents_set, layer_read: any number; counted, so that an open can wait for those of the session
 *                     before it, and a control verb that needs the handles closed for those under way
 *
 * An open holds `control` when it waits for the calls, and no call waits for `control`.
 */
#ifndef OXBOW_DATA_REPLICA_REPLICA_COPY_H
#define OXBOW_DATA_REPLICA_REPLICA_COPY_H

#include "base/htab.h"
#include "data/replica/call.h"
#include "data/replica/replica_note.h"

enum session { SESSION_NONE, SESSION_OPEN, SESSION_FENCED, SESSION_OVER };

struct local {
	struct replica base;
	struct copy *copy;
	enum session session;
	uint64_t serial; /* of the session: another one since a call began, and the call is fenced */
};

/* Changes that have ended, and how many of them no recovery can reject. */
struct unsettled_count {
	uint64_t changes, settled;
};

struct copy {
	struct replica_door *door;
	struct pool *pool;
	struct hnode node;
	struct uuid volume_id, fresh_id; /* fresh: what has the new head of a joining copy */
	uint32_t replicas;
	struct local *current; /* who has the last session; NULL: nobody */
	struct fmutex control;
	struct rt_group calls;
	bool held; /* calls wait at the door */
	struct waitq released;
	struct vol *vol;	  /* NULL: there is no such volume, or nobody has a session */
	struct vol *fresh;	  /* NULL: it is not joining */
	struct replica_note note; /* as it is, or is about to be, on disk */
	struct replica_regions
		left; /* of a joining copy: intents of earlier sessions, which stay until they are filled over */
	bool was_off;		/* the machine was, and nobody has opened it since */
	uint64_t off_epoch;	/* with which it was opened then; 0: before this process's time */
	uint64_t leases_end_ns; /* V5: of all that it has granted, with the margin for other clocks */
	bool fill_begun_durable;
	struct unsettled_count unnumbered, fills;
	uint64_t note_wanted, note_written; /* versions of `note` */
	bool note_busy;
	struct waitq note_turn;
};

struct local *local_of(struct replica *r);

/* A call begins: 0 or why not. Suspends while the copy is held. */
OX_CHECKED int call_enter(struct local *l);
/* It has ended. Turns the pool's answer into a replica's: `changes` if it was to change something. Does not suspend. */
int call_leave(struct local *l, int err, bool changes);
/* The same for control verbs. */
OX_CHECKED int control_enter(struct local *l);
int control_leave(struct local *l, int err, bool changes);
/* As call_enter, for a call that changes the old head of a rebuilding replica. */
OX_CHECKED int fill_enter(struct local *l);

/* Before the answer that grants it is sent. Does not suspend. */
void copy_lease_grant(struct copy *c, uint64_t lease_ns);

/* With `control` held: calls wait, and none is under way, until it is released. */
void copy_hold(struct copy *c);
void copy_release(struct copy *c);

void copy_unload(struct copy *c);

/* `note` is durable when this returns 0. Those who ask meanwhile share one write. Suspends. */
OX_CHECKED int copy_note_store(struct copy *c);

/* The intents, in regions of the size that follows from the volume's. What is on disk says of which size its own are. */
void copy_follow_size(struct copy *c);

/* Where new writes go. */
static inline struct vol *copy_top(const struct copy *c)
{
	return c->fresh ? c->fresh : c->vol;
}

static inline const struct uuid *copy_top_id(const struct copy *c)
{
	return c->fresh ? &c->fresh_id : &c->volume_id;
}

bool copy_has_failed(const struct copy *c); /* its pool has */

/* Is it a named layer that the volume, or the new head of a joining one, stands on? With `own` only its own, no origin's. */
bool copy_has_layer(const struct copy *c, const struct uuid *id, bool own);

int local_open(struct replica *r, const struct replica_call *call);
int local_create(struct replica *r, const struct replica_call *call); /* or clone */
int local_erase(struct replica *r, const struct replica_call *call);
int local_join_begin(struct replica *r, const struct replica_call *call);
/* Would this write of a rebuilding replica take the last space of a pool that other volumes use? Suspends. */
bool copy_would_crowd(const struct copy *c, struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes);
int local_fill(struct replica *r, const struct replica_call *call);
int local_fill_grow(struct replica *r, const struct replica_call *call);
int local_fill_seal(struct replica *r, const struct replica_call *call);
int local_join_end(struct replica *r, const struct replica_call *call);
/* The extents of the new head since the join layer, which is not below it yet: whole blocks, at most 1 MiB, and no flag but VOL_EXTENT_CHANGED. */
int copy_fresh_extents(struct copy *c, uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents,
		       size_t max_extents, size_t *extent_count);
void local_close(struct replica *r);

/* ---- replica_list.c. All suspend ---- */

struct copy_change {
	bool is_numbered, is_durable;
	bool is_resync; /* it has an entry and no number: another replica has accepted it before */
};
/* Around each change of the head that takes the writes. */
OX_CHECKED int copy_change_begin(struct copy *c, struct copy_change *change, uint64_t offset_bytes,
				 uint64_t len_bytes, unsigned flags);
OX_CHECKED int copy_change_end(struct copy *c, const struct copy_change *change, int err);
/* V19: before such changes are called durable. No other replica could prove that it has them. */
OX_CHECKED int copy_settle(struct copy *c, struct unsettled_count *count);
/* These two change may_lack in `note`, and do not store it. */
OX_CHECKED int copy_list_lost_power(struct copy *c);
void copy_lacks_end(struct copy *c);
void copy_lacks_end_below(struct copy *c, uint64_t offset_bytes);
/* Adds to a state that has the note's intents. */
OX_CHECKED int copy_list_tell(const struct copy *c, struct replica_state *out);
/* Once intents that cover the list are durable. */
OX_CHECKED int copy_list_end(struct copy *c);
int local_list_cut(struct replica *r, const struct replica_call *call);
int local_list_keep(struct replica *r, const struct replica_call *call);
int local_list_read(struct replica *r, const struct replica_call *call);

extern const struct replica_ops replica_local_ops;

#endif
