/*
 * request.h: calls that go to all active replicas (V1), to any one in-sync replica (V5), and the questions by
 * which replicas are compared.
 *
 *              +----- a replica is lost: leave the gate, and wait until it is back or offline -----+
 *              v                                                                                   |
 *     ---> request_enter ---> ask those that are pending, all at once ---> judge ---> leave ---> pending?
 *
 * A replica that was lost may have carried the call out. In its next session it is asked again, which changes
 * nothing if it has, because no overlapping request begins before this one ends. A replica that has gone offline
 * no longer counts. One that refuses what others accept has failed, unless the mistake is the caller's or its
 * pool is full.
 *
 * Replicas are compared by 128-bit XXH3, under a seed of the engine. A CRC only finds damage: a block that
 * carries its own CRC32C has the same one in every version.
 *
 * Rebuilds and scrubs work in windows of 256 KiB, under the pacer (rt/pacer.h). Beside clients they take
 * 64 KiB, except for a rebuild in its slice, or on a disk or link so slow that small pieces would not reach
 * the pacer's floor.
 *
 * Invariants: a request succeeds only when every active replica has done it (V1). An offline replica gets
 * nothing. A read is answered only by an in-sync replica, under the lease (V5, V8).
 *
 * Everything suspends, unless it says otherwise.
 */
#ifndef OXBOW_DATA_REPLICATION_REQUEST_H
#define OXBOW_DATA_REPLICATION_REQUEST_H

#include "data/replication/trust/trust.h"
#include "rt/pacer.h"

struct requests {
	uint32_t unfinished; /* some replicas have done them, and others may not have */
};

struct replica_requests {
	uint64_t file_system_full_ns; /* when it last failed for that; 0: never */
};

/* Does not suspend. */
void requests_init(struct mirror *m);

/* ---- all active replicas ---- */

/* The caller sets the first three fields, as it needs them, and zeroes the rest. */
struct request {
	const struct replica_call *call;
	/* In place of session_call(r, call), where one replica's share takes more than that. */
	int (*send)(struct mirror_replica *r, struct request *q);
	/* For request_run: inside the gate, before each round. An error ends the request. */
	int (*prepare)(struct mirror *m, struct request *q);

	uint32_t pending, done, refused; /* pending: not asked, or not answered */
	uint32_t refused_by;		 /* the first that refused, */
	int err;			 /* and what it said */
	uint32_t lacks_space; /* these have refused it for now, and are asked again after a pause */
	uint32_t space_tries;
	bool has_begun, is_unfinished;
	uint64_t generation, salvages; /* of the engine, when the answers were given */
};

/* From outside the gate, until every active replica has it. 0, a replica's own error, or mirror_over(). */
OX_CHECKED int request_run(struct mirror *m, struct request *q);
OX_CHECKED int request_flush(struct mirror *m);

/* The steps of request_run, for callers that have their own between them. Only request_enter passes the gate,
 * and the caller leaves it. */
OX_CHECKED int request_enter(struct mirror *m, struct request *q);
void request_round_begin(struct mirror *m, struct request *q);
/* Asks those of `set` that are pending and open. */
void request_ask(struct mirror *m, struct request *q, uint32_t set);
void request_judge(struct mirror *m, struct request *q);
void request_round_end(struct mirror *m, struct request *q);
OX_CHECKED int request_end(struct mirror *m, struct request *q, int err);

static inline bool request_goes_on(const struct request *q, int err)
{
	return !err && (!q->has_begun || q->pending);
}

/* Those that have done it are to do it again, because it has changed. Does not suspend. */
static inline void request_repeat(struct request *q)
{
	q->pending |= q->done;
	q->done = 0;
}

/* Once, inside the gate or a hold. Those that do not answer stay pending. */
void request_once(struct mirror *m, struct request *q, uint32_t set);
/* In a hold: have all of `set` done it? Those that refused have failed. Does not suspend. */
bool request_is_done(struct mirror *m, const struct request *q, uint32_t set);
/* Both. */
bool request_require(struct mirror *m, struct request *q, uint32_t set);
bool request_require_call(struct mirror *m, const struct replica_call *call, uint32_t set);

/* ---- full pools ---- */

/* Can it take new data? The replica itself is asked, because its record lags. False: it did not answer. */
bool replica_space_ask(struct mirror_replica *r, enum replica_space *out);
/* Would two of these, and the minimum, stay in sync? Does not suspend. */
bool replicas_can_spare_one(const struct mirror *m, uint32_t staying);

/* ---- one in-sync replica ---- */

struct reading {
	const struct replica_call *call;
	uint32_t could_not; /* these have the data and cannot read it, or are not to be asked */
	int err;
	bool is_done; /* a replica has answered, or all could not */
};

/* Inside the gate. It is not done if nobody could be asked, or the lease is over. */
void reading_try(struct mirror *m, struct reading *reading);
/* `err` is what the replica said of this block, in a layer or (NULL) the head. May another try do better? Not
 * if a page of metadata is gone, or the block is marked as lost. */
bool block_may_be_read_yet(struct mirror_replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
			   uint64_t len_bytes, int err);
/* Allocates *layers, which the caller frees. The counts are as for call_layers. */
OX_CHECKED int replica_layers(struct mirror_replica *r, struct replica_layer **layers, size_t *count,
			      size_t *filled_count);

/* ---- hashes. Equal checksums never show that two blocks are the same (base/block_hash.h) ---- */

/* Does not suspend. */
struct block_hash hash_of(const struct mirror *m, const void *block);
/* Of the blocks of at most a window, in a layer or (NULL) the head. */
OX_CHECKED int hashes_ask(struct mirror_replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
			  uint64_t len_bytes, struct block_hash *hashes);
/* The same, but `unread` gets the blocks that it cannot read. Both arrays have WINDOW_BLOCKS items. */
OX_CHECKED int hashes_ask_each(struct mirror_replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
			       uint64_t len_bytes, struct block_hash *hashes, bool *unread);

/* ---- what a layer has changed ---- */

static inline uint64_t extent_end(const struct vol_extent *e)
{
	return e->offset_bytes + e->len_bytes;
}

/* Does it say something that the layer below does not; or, without one, hold anything? */
static inline bool extent_is_touched(const struct vol_extent *e, bool has_below)
{
	return has_below ? e->flags & VOL_EXTENT_CHANGED : !(e->flags & VOL_EXTENT_HOLE);
}

/* Adds to `touched` the blocks of a window that a layer or (NULL) the head has touched above `below_id`, which
 * may be NULL. Adds to `holes`, unless that is NULL, those that no layer stores. */
OX_CHECKED int touched_ask(struct mirror_replica *r, const struct uuid *layer_id, const struct uuid *below_id,
			   uint64_t offset_bytes, uint64_t len_bytes, bool *touched, bool *holes);
/* Has it changed this block since that layer? *is_changed is true after an error. */
int block_change_ask(struct mirror_replica *r, const struct uuid *layer_id, const struct uuid *since_id,
		     uint64_t offset_bytes, bool *is_changed);

/*
 * A thin volume of 4 TiB has sixteen million windows in each layer, nearly all empty. So a walk asks for extents
 * ahead: the longer there was nothing the further, and where every window has something, ever more seldom.
 * After any error nothing is skipped: the window is looked at, and meets the same error.
 *
 * The caller gives the first three fields, and zeroes the rest.
 */
struct skip {
	const struct uuid *since_id; /* what is as in that layer is skipped; NULL: holes are */
	uint64_t end_bytes;
	bool minds_surplus;    /* what a later side stores in a hole of the first is not skipped */
	uint64_t stride_bytes; /* of the last question */
	uint64_t next_bytes;   /* nobody is asked before */
	uint32_t misses;       /* in a row */
	bool lacks_since;      /* a replica did not find that layer */
};

struct skip_side {
	struct mirror_replica *replica;
	const struct uuid *layer_id; /* NULL: its head */
};

/* How many bytes from there on need no look: whole windows, or all up to the end. */
uint64_t skip_ahead(struct skip *s, const struct skip_side *sides, uint32_t count, uint64_t offset_bytes);
/* The same of one layer in all in-sync replicas. Inside the gate. */
uint64_t skip_in_sync(struct skip *s, struct mirror *m, const struct uuid *layer_id, uint64_t offset_bytes);

/* Neither suspends. The length of a rebuild's or a scrub's next piece: beside clients only part of a window,
 * because a request may have to wait for it. And the end of such a piece. */
uint64_t piece_bytes(const struct mirror *m, enum pacer_work work, uint64_t offset_bytes, uint64_t end_bytes);
void piece_timed(struct mirror *m, uint64_t began_ns);

#endif
