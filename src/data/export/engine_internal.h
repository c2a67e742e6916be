/*
 * engine_internal.h: what the files of this room share.
 *
 *     engine.c         engines, opened and closed; what passes through them
 *     engine_encryption.c  reads and writes of an encrypted volume
 *     engine_lease.c   which clients may write
 *     engine_hold.c    writes held back for a group snapshot
 *     engine_instant.c a volume that is served while it is fetched from a backup
 *     engine_limit.c   how much may pass
 *     engine_store.c   what is served of a pool
 *     engine_mirror.c  what is served of a mirror; which mirrors there are
 *     engine_adopt.c   from the one to the other
 *     engine_route.c   handles that follow the primary; engine_wanted.c is their other end
 *     engine_names.c   export names: resolved, listed
 *     engine_stats.c   records of what passed, which outlive the engine
 *     engine_waits.c   for how long clients have been waiting
 */
#ifndef OXBOW_DATA_ENGINE_ENGINE_INTERNAL_H
#define OXBOW_DATA_ENGINE_ENGINE_INTERNAL_H

#include "base/htab.h"
#include "data/export/engine_limit.h"
#include "data/export/engine_route.h"
#include "data/export/volume_cipher.h"
#include "rt/fairness.h"
#include "rt/pacer.h"

struct engine_pool {
	struct list link;
	struct pool *pool;
	uint64_t slow_since_ns, slow_until_ns; /* the last note that kept new clients waiting; 0: none did */
};

/* A client that waits to connect to a local volume, on its fiber's stack. */
struct engine_arrival {
	struct list link;
	const struct engine_target *target; /* NULL: it has not been found yet */
	uint64_t begin_ns;
};

struct engine_mirror {
	struct list link;
	struct hnode by_id, by_name;
	struct mirror *mirror;
	struct engine_notes *notes;
	struct volume_cipher *cipher; /* NULL: it is not encrypted */
	char name[POOL_NAME_MAX + 1], first_pool[POOL_NAME_MAX + 1];
	uint32_t users; /* calls that hold on to it beside the open engines */
};

struct engines {
	struct rt *rt;
	struct list pools, mirrors, open, records, limits;
	struct htab mirrors_by_id, mirrors_by_name;
	uint64_t records_made;
	struct record *_Atomic newly_used; /* a stack, onto which any reactor pushes */
	struct list used_records;	   /* what the control reactor has taken from it */
	struct fmutex
		opening; /* held while a pool is waited for; replicated volumes need it only during an adoption */
	struct list arrivals;		 /* those that wait for it, and its holder while that reads a note */
	const struct pool *awaited_pool; /* from which the note is read; NULL: none is */
	bool is_adopting;
	void (*heard)(void *ctx,
		      const struct uuid *volume_id); /* of each opening and closing; NULL: nobody */
	void *heard_ctx;
	struct engine_lease_policy lease;
	struct waitq drained; /* a revoked handle's write ended, or a lease changed */
	struct list reservations;
	struct list holds[RT_REACTORS_MAX]; /* by the reactor of their volumes */
	_Atomic uint64_t holds_started;
	struct keyring keyring;
	struct engine_router router;
	struct list routes, pins;
	struct waitq mirror_added;
	struct uuid first_generation;	   /* these two make engine_wanted's generation */
	_Atomic uint64_t routes_abandoned; /* with writes unanswered */
};

/* What an export name stands for: of a pool, or of a mirror. */
struct engine_target {
	struct pool *pool;
	struct engine_mirror *mirror;
	struct uuid id, volume_id;	       /* equal unless it is a snapshot */
	char name[ENGINE_EXPORT_NAME_MAX + 1]; /* in full */
};

/* What is behind an engine, as engine.h has it. */
struct engine_ops {
	int (*open)(struct engine *e);
	void (*close)(struct engine *e);
	int (*wait)(struct engine *e, uint64_t deadline_ns);
	const struct vol_info *(*info)(struct engine *e);
	int (*read)(struct engine *e, void *data, uint64_t offset_bytes, uint64_t len_bytes);
	/* Of what is not read-only. */
	int (*write)(struct engine *e, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
		     unsigned vol_flags);
	int (*zero)(struct engine *e, uint64_t offset_bytes, uint64_t len_bytes, unsigned vol_flags);
	int (*trim)(struct engine *e, uint64_t offset_bytes, uint64_t len_bytes);
	int (*flush)(struct engine *e);
	int (*extents)(struct engine *e, const char *since_snapshot, uint64_t offset_bytes,
		       uint64_t len_bytes, struct vol_extent *extents, size_t max_extents,
		       size_t *extent_count);
	void (*snapshot_walk)(const struct engine *e, bool (*fn)(void *ctx, const char *snapshot), void *ctx);
};
extern const struct engine_ops engine_store_ops, engine_mirror_ops, engine_layer_ops, engine_encrypted_ops;
/* Of what is stored, which may be ciphertext; and of what the handle's client sees, apart from an instant restore. */
const struct engine_ops *engine_target_ops(const struct engine_target *target);
const struct engine_ops *engine_ops_of(const struct engine *e);

enum engine_gate {
	ENGINE_GATE_OPEN,
	ENGINE_GATE_UNCHECKED,
	ENGINE_GATE_INCOMING,
	ENGINE_GATE_DRAINING,
	ENGINE_GATE_REFUSED
};

/* A request in flight, on its fiber's stack. */
struct engine_call {
	struct list link;
	uint64_t arrival_ns, begin_ns;
	struct rt *caller;
};

/* One a client. What requests change belongs to `rt`; the control reactor changes the rest, under a claim. */
struct engine {
	struct list link;
	struct engines *set;
	struct rt *rt;
	struct engine_route *route; /* not NULL: it is one, and is on no list of the set */
	const struct engine_ops *ops;
	struct engine_target target;
	struct vol *vol;	      /* of a pool's; shared by those who have the same open */
	struct vol_info info;	      /* of a mirror's */
	struct vol_info control_info; /* the copy that engine_info gives to the control reactor */
	bool read_only;
	struct volume_cipher *cipher; /* NULL: it is not encrypted */
	struct engine_stats *stats;   /* shared; counts opens and calls in flight, too */
	struct waitq *room;	      /* shared */
	struct fairness *fairness;    /* shared */
	struct engine_limit *limit;   /* the volume's; NULL: none */
	struct limit_flow reads, writes;
	struct pacer_client paced[2]; /* reads, and the rest */
	enum engine_gate gate;
	uint32_t writes_in_flight;
	int refusal;	/* of ENGINE_GATE_REFUSED */
	bool is_writer; /* admitted, and not revoked */
	bool is_routed; /* engine_open_wanted has opened it, so `fence` is kept current */
	enum engine_fence fence;
	uint32_t fence_changes;
	struct engine_client client;
	struct engine_content content;	/* of a route, or of engine_open_wanted */
	struct engine_instant *instant; /* shared; NULL unless the volume was being fetched from a backup */
	bool is_job;			/* engine_instant_open */
	_Atomic bool is_abandoned, has_left, has_written;
	struct incarnation snapshot;	       /* that it reads; nil for a volume */
	struct list calls;		       /* the oldest first */
	uint64_t slow_since_ns, slow_until_ns; /* the last run of slow calls; 0: there was none */
	_Atomic uint64_t waiting_since_ns;     /* what follows from those; UINT64_MAX: no call is in flight */
};

static inline bool engine_target_is_snapshot(const struct engine_target *t)
{
	return !uuid_equal(&t->id, &t->volume_id);
}

static inline struct rt *engine_target_reactor(const struct engine_target *t)
{
	return t->mirror ? mirror_reactor(t->mirror->mirror) : pool_reactor(t->pool);
}

static inline bool engine_target_equal(const struct engine_target *a, const struct engine_target *b)
{
	return a->pool == b->pool && a->mirror == b->mirror && uuid_equal(&a->id, &b->id);
}

/* For how long the waiting request of an abandoned handle goes on: a client that has only stopped sending may still want its answers. */
#define ENGINE_ABANDONED_NS (2 * NS_PER_S)

/* ---- engine.c ---- */

OX_CHECKED int engine_open_for_job(struct engines *set, const struct uuid *volume_id, struct engine **out);

/* By export name or, with NULL, by id. Waits for an adoption to end, during which a volume has no name. */
OX_CHECKED int engine_resolve_settled(struct engines *set, const char *export_name, const struct uuid *id,
				      struct engine_target *out);

/* ---- engine_route.c: what the calls of engine.h do with a route ---- */

OX_CHECKED int engine_route_request(struct engine *e, const struct engine_request *q);
OX_CHECKED int engine_route_wait(struct engine *e, uint64_t deadline_ns);
void engine_route_refuse(struct engine *e, int refusal);
void engine_route_abandon(struct engine *e);
void engine_route_close(struct engine *e);
/* The handle in this process that takes its requests; NULL: none does. */
const struct engine *engine_route_local(const struct engine *e);

/* ---- engine_encryption.c ---- */

/* As engines_cipher_get. */
OX_CHECKED int engine_cipher_get(struct engines *set, const struct engine_target *t,
				 struct volume_cipher **out);

/* ---- engine_lease.c ---- */

/* For a request that finds the gate not open: 0 once it may go on, the refusal, or an error of engine_is_lost. Suspends. */
OX_CHECKED int engine_gate_wait(struct engine *e, bool is_write);
/* Subjects a new handle to the volume's reservation. OXE_NOTREADY. Suspends. */
OX_CHECKED int engine_fence_join(struct engine *e);
/* The last write of a refused or fenced handle has ended. Suspends. */
void engine_gate_drained(struct engine *e);
void engine_gate_close(struct engine *e);

/* ---- engine_hold.c ---- */

/* For a write that has just arrived: waits for the holds of its volume. Suspends. */
void engine_holds_pass(struct engine *e);
/* The volumes of this pool, or (NULL) this one, may be written elsewhere from now on. */
void engine_holds_break(struct engines *set, const struct pool *pool, const struct uuid *volume_id);

/* ---- engine_waits.c ---- */

#define ENGINE_SLOW_CALL_NS (2 * NS_PER_S)
/* For a call that has ended after at least that time. */
void engine_slow_call_note(struct engine *e, uint64_t begin_ns, uint64_t end_ns);
/* After the oldest call, or the run of slow calls, has changed. */
void engine_wait_publish(struct engine *e);
/* pool_note_get, for the holder of `opening`. Suspends. */
OX_CHECKED int engine_arrival_note_get(struct engines *set, const struct engine_target *t,
				       enum pool_note_kind kind, void *data, uint32_t *len_bytes);
/* For a new handle: its first request continues a long wait to connect. */
void engine_arrival_continue(struct engine *e);

/* ---- engine_incomplete.c ---- */

/* OXE_BUSY: it is not to be served (V16). Does not suspend. */
OX_CHECKED int engine_incomplete_check(const struct engines *set, const struct engine_target *t);

/* The same by its marker alone, which any reactor that owns the volume may ask. */
bool engine_is_incomplete(const struct engine_target *t);

struct incomplete;
bool engine_marker_find(const struct engine_target *t, struct incomplete *out);

/* ---- engine_instant.c. None suspends ---- */

/* If the volume has the marker of an instant restore, the handle's requests go through that from now on (V17). */
void engine_instant_attach(struct engine *e);
void engine_instant_detach(struct engine *e);
/* `err`, or else the error that a flush of the job took from the clients. It is owed even after the restore has ended. */
OX_CHECKED int engine_instant_flush_result(struct engine *e, int err);
/* The volume has such a marker, and the handle knows nothing of it, or only what it said before a salvage. */
bool engine_instant_is_missed(const struct engine *e);

/* ---- engine_names.c ---- */

OX_CHECKED int engine_resolve(struct engines *set, const char *export_name, struct engine_target *out);
OX_CHECKED int engine_resolve_volume(struct engines *set, const struct uuid *volume_id,
				     struct engine_target *out);
OX_CHECKED int engine_resolve_id(struct engines *set, const struct uuid *id, struct engine_target *out);
/* A mirror is called otherwise now: the name in full of what is served of it. */
void engine_target_rename(struct engine_target *t);
/* If it is of the mirror's volume in that pool, it is of the mirror from now on. */
void engine_target_adopt(struct engine_target *t, const struct pool *pool, struct engine_mirror *m);

/* ---- engine_mirror.c ---- */

/* NULL: there is none. */
struct engine_mirror *engine_mirror_find(const struct engines *set, const struct uuid *volume_id);
struct engine_mirror *engine_mirror_named(const struct engines *set, const char *name);
/* OXE_FENCED or OXE_SHUTDOWN, once it is over. Suspends. */
OX_CHECKED int engine_mirror_over(const struct engine_mirror *m);
/* Else its snapshots may not be known yet. Does not suspend. */
bool engine_mirror_serves(const struct engine_mirror *m);
/* A named layer, by name or by id (the other NULL). OXE_NOENT. Does not suspend. */
OX_CHECKED int engine_mirror_snapshot(const struct engine_mirror *m, const char *name, const struct uuid *id,
				      struct replica_layer *out);

/* ---- engine_stats.c ---- */

/* The record of a target, new or from an earlier open; and where those wait for whom there is no room. */
struct engine_stats *engine_record_get(struct engines *set, const struct engine_target *target,
				       struct waitq **room, struct fairness **fairness);
/* Does the pool, or the mirror, still have it? Does not suspend. */
bool engine_target_exists(const struct engine_target *t);
/* On the export's reactor, for each request. */
void engine_record_used(struct engines *set, struct engine_stats *stats);
/* Forget what is of this pool, or of this mirror (the other NULL). None may be in use. */
void engine_records_forget(struct engines *set, const struct pool *pool, const struct engine_mirror *mirror);
void engine_records_free(struct engines *set);
/* The mirror is called otherwise now. */
void engine_records_rename(struct engines *set, const struct engine_mirror *mirror);
/* engine_target_adopt, of each record and (engine_limit.c) of each limit. */
void engine_records_adopt(struct engines *set, const struct pool *pool, struct engine_mirror *m);
void engine_limits_adopt(struct engines *set, const struct pool *pool, struct engine_mirror *m);

#endif
