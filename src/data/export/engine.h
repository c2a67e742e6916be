/*
 * engine.h: what frontends serve. One engine a served volume or snapshot, of a pool of this process or of a mirror (mirror.h).
 *
 * The engine is the frontends' only way in: it finds things by export name, counts and times what passes, and bounds what is
 * in flight. What is behind it, one copy or several, they need not know.
 *
 *   names             of a pool's: "VOLUME", "VOLUME@SNAPSHOT", either with "POOL/" in front; without it the name must be unique.
 *                     Of a mirrored one: "VOLUME", "VOLUME@SNAPSHOT", and that must be unique, too. A copy in a pool, whose name
 *                     is a system's (pool.h), is not to be had by name, by id, or by listing
 *   which reactor     the control reactor. Reads, writes, zeroes, trims and flushes come from any, and are cheapest on engine_reactor, where
 *                     engine_extents and the calls that only look work too. Calls Suspend unless they say otherwise
 *   errors            those of data/store/pool.h, and of a mirrored volume OXE_FENCED; see engine_is_lost
 *   waiting           a call on a mirrored volume waits for as long as no copy answers (V9): it never fails for that
 */
#ifndef OXBOW_DATA_ENGINE_ENGINE_H
#define OXBOW_DATA_ENGINE_ENGINE_H

#include "base/hist.h"
#include "data/replication/mirror.h"
#include "data/store/pool.h"

#define ENGINE_EXPORT_NAME_MAX (3 * POOL_NAME_MAX + 2)

struct engines; /* everything this process serves */
struct engine;

struct engines *engines_new(struct rt *rt);
void engines_free(struct engines *set); /* no engine may be open */
/* Do not suspend. A pool is removed before it is closed: OXE_BUSY while an engine of it is open. */
void engines_add_pool(struct engines *set, struct pool *pool);
OX_CHECKED int engines_remove_pool(struct engines *set, struct pool *pool);

/* ---- mirrored volumes -------------------------------------------------------------------------------------------------- */

/* A mirrored volume's notes, which lie in no pool. Calls suspend, for as long as it takes to know what came of them: as pool_note_set and
 * pool_note_get, so an error of set means that the note is what it was, for good, whatever a frontend does next. An engine whose
 * volume another has taken sets none. Of what cannot be asked now get is OXE_NOTREADY, and soon: hosts are kept out meanwhile. */
struct engine_notes {
	int (*set)(struct engine_notes *n, const struct uuid *volume_id, enum pool_note_kind kind,
		   const void *data, uint32_t len_bytes);
	int (*get)(struct engine_notes *n, const struct uuid *volume_id, enum pool_note_kind kind, void *data,
		   uint32_t *len_bytes);
};

struct engine_mirror_options {
	const char *name; /* what people call the volume */
	const char *
		first_pool; /* it was a volume of that pool, and is "POOL/VOLUME" still; NULL or "": it never was */
	/* The caller's, until the volume is removed here. */
	struct mirror *mirror;
	struct engine_notes *notes;
	struct volume_key key; /* if it is encrypted (engine_encryption.h) */
};
/* Served from now on, once the mirror serves. OXE_INVAL: no volume can have such a name. OXE_EXISTS: another mirrored volume is
 * called so, or anything here has that id. Does not suspend. */
OX_CHECKED int engines_add_mirror(struct engines *set, const struct engine_mirror_options *o);
/* The same for a mirror that serves, and whose only copy is a volume of `pool`. That is called `copy_name` from now on, a system's name, durably; who
 * has it or a snapshot of it open goes on through the mirror, and when this returns 0 no call is left that went past it. Errors of
 * volume_rename, too. */
OX_CHECKED int engines_adopt(struct engines *set, const struct engine_mirror_options *o, struct pool *pool,
			     const char *copy_name);
/* Who has it open goes on. OXE_NOENT, OXE_INVAL, OXE_EXISTS. Does not suspend. */
OX_CHECKED int engines_rename_mirror(struct engines *set, const struct uuid *volume_id, const char *name);
/* OXE_BUSY while an engine of it, or of a snapshot, is open. To take it away from clients: mirror_stop, whereupon nobody opens it any
 * more; then engines_evict, let the NVMe target evict the volume, and try this, until it is 0; then mirror_close. 0 if it is not here. Does not suspend. */
OX_CHECKED int engines_remove_mirror(struct engines *set, const struct uuid *volume_id);
/* Calls `lost` of each client of the volume and its snapshots. Does not suspend. */
void engines_evict(const struct engines *set, const struct uuid *volume_id);

/* ---- limits -------------------------------------------------------------------------------------------------------------- */

/* What a volume may be asked for a second: by all its clients together, of whatever frontend, and those of its snapshots. A request that is too
 * much waits (engine_limit.h), at most 10 s, and never fails for that. Trims and zeroes count as writes of no bytes; flushes pass. */
enum engine_way { ENGINE_BOTH, ENGINE_READS, ENGINE_WRITES, ENGINE_WAYS };
struct engine_limits {
	uint64_t iops[ENGINE_WAYS], bytes_per_s[ENGINE_WAYS]; /* 0: no limit */
	uint64_t burst_ms; /* for how long what is not used is saved up, to pass at once later */
};
/* From now on, and for those who wait already. They are not kept: whoever opens the pool, or adds the mirror, sets them anew. No limit in it:
 * there is none. OXE_NOENT: no such volume; OXE_INVAL: it is here twice. Do not suspend. */
OX_CHECKED int engines_limit_set(struct engines *set, const struct uuid *volume_id,
				 const struct engine_limits *limits);
void engines_limit_get(const struct engines *set, const struct uuid *volume_id, struct engine_limits *out);
bool engine_limits_any(const struct engine_limits *limits);

/* ---- leases: which clients may write (V13, engine_lease.c). Calls suspend only if they say so ------------- */

/* What has become of a connection under the node's own lease. */
enum engine_use {
	ENGINE_USE_BEGINS,
	ENGINE_USE_BREAKS, /* this side has ended it, so the client may connect again */
	ENGINE_USE_ENDS,   /* the client has closed it */
};

/* What an NVMe reservation refuses, with OXE_PERM, to clients of routes (NBD and ublk), which cannot register. */
enum engine_fence { ENGINE_FENCE_NONE, ENGINE_FENCE_WRITES, ENGINE_FENCE_ALL };

/* Tells the hosts of clients without a lease apart. */
struct engine_host {
	bool is_set;	   /* else the handle is the daemon's own */
	bool is_anonymous; /* it shows no token when it reconnects, and so looks like a new client */
	uint32_t id;	   /* engine_host_id of its NQN or its address; 0: it is the client's node */
	char address[48];  /* for people; "": not known */
};
uint32_t engine_host_id(const char *name, size_t len_bytes);

/* What the rule against second writers says of a client that the lease admits. */
enum engine_writer {
	ENGINE_WRITER_ADMITTED,
	ENGINE_WRITER_UNRECORDED, /* it may read, and its writes wait until its host is recorded */
	ENGINE_WRITER_SECOND,	  /* another host writes: OXE_BUSY */
	ENGINE_WRITER_CUT_OFF,	  /* OXE_REVOKED */
};

struct engine_client;

/* A client that has no lease has a nil token or an unleased one (base/lease_token.h). */
struct engine_lease_policy {
	void *ctx;
	/* 0: it may write. OXE_BUSY: another host holds the volume. OXE_REVOKED: the token was revoked. OXE_NOTREADY: not known yet. */
	int (*check)(void *ctx, const struct uuid *volume_id, const struct uuid *token);
	/* Optional. Brings what `check` knows up to date. Suspends. */
	void (*refresh)(void *ctx, const struct uuid *volume_id);
	/* Optional. A lease holder closed a handle. */
	void (*disconnected)(void *ctx, const struct uuid *volume_id);
	/* Optional, both or neither. `check` admits the token, but its writes must wait until the lease has passed to it. */
	bool (*is_incoming)(void *ctx, const struct uuid *volume_id, const struct uuid *token);
	/* Such a write waits. Repeated for as long as it does; engines_lease_changed tells of the result. */
	void (*hand_over)(void *ctx, const struct uuid *volume_id, const struct uuid *token);
	/* Optional, all or none. The token for a process that asks for this node's own lease; nil: the node has none. OXE_NOTREADY. All suspend. */
	int (*node_token)(void *ctx, const struct uuid *volume_id, uint32_t pid, struct uuid *token);
	/* The unleased token that a process had when an earlier daemon ended; nil: none. */
	struct uuid (*earlier_token)(void *ctx, const struct uuid *volume_id, uint32_t pid);
	/* Is the process reconnecting after a restart, to an export name that meant another volume then? */
	bool (*has_lost_name)(void *ctx, const struct uuid *volume_id, uint32_t pid, uint32_t name_hash);
	void (*node_token_use)(void *ctx, const struct uuid *volume_id, uint32_t pid, uint32_t name_hash,
			       const struct uuid *token, enum engine_use use);
	/* Optional. For a client without a lease that is admitted now. */
	struct uuid (*unleased_token)(void *ctx, const struct uuid *volume_id);
	/* Optional, all or none. Only for clients whose host is set. */
	enum engine_writer (*writer_verdict)(void *ctx, const struct uuid *volume_id,
					     const struct engine_client *client);
	/* Before an admission: brings the verdict up to date. Suspends. */
	void (*writer_refresh)(void *ctx, const struct uuid *volume_id, const struct engine_client *client);
	/* As `hand_over`, for an unrecorded client. */
	void (*writer_record)(void *ctx, const struct uuid *volume_id, const struct engine_client *client);
	/* Its handle was closed. `has_left`: after engine_sign_off. */
	void (*writer_closed)(void *ctx, const struct uuid *volume_id, const struct engine_client *client,
			      bool has_left);
	/* Optional. Another cluster has taken the volume over, and this client is new: OXE_BUSY. It is asked only at an admission. */
	bool (*bars)(void *ctx, const struct uuid *volume_id, const struct engine_client *client);
	/* Optional. The fence of the volume's stored reservation. OXE_NOTREADY. Suspends. */
	int (*fence_get)(void *ctx, struct engine *e, enum engine_fence *out);
};
/* NULL: every client may write. */
void engines_lease_policy_set(struct engines *set, const struct engine_lease_policy *policy);
OX_CHECKED int engines_lease_check(const struct engines *set, const struct uuid *volume_id,
				   const struct uuid *token);
/* Call before admitting a client, so that it is not refused on old information. Suspends. */
void engines_lease_refresh(struct engines *set, const struct uuid *volume_id, const struct uuid *token);
/* The same for the rule against second writers. Suspends. */
void engines_writer_refresh(struct engines *set, const struct uuid *volume_id,
			    const struct engine_client *client);
enum engine_writer engines_writer_verdict(const struct engines *set, const struct uuid *volume_id,
					  const struct engine_client *client);
bool engines_bar(const struct engines *set, const struct uuid *volume_id, const struct engine_client *client);
/* Revokes the handles of this volume (NULL: of all) that the policy now refuses. */
void engines_lease_changed(struct engines *set, const struct uuid *volume_id);
/* Waits until no revoked handle of the volume has a write in flight. OXE_TIMEOUT. Suspends. */
OX_CHECKED int engines_lease_drain(struct engines *set, const struct uuid *volume_id, uint64_t deadline_ns);
/* After a reservation was stored. Returns once no write that it refuses is in flight. Suspends. */
void engines_fence_set(struct engines *set, const struct uuid *volume_id, enum engine_fence fence);
/* The token of each handle that may write to the volume. */
void engines_writers_walk(const struct engines *set, const struct uuid *volume_id,
			  void (*fn)(void *ctx, const struct uuid *token), void *ctx);

struct engine_client {
	struct uuid token;
	struct uuid node_id; /* of the node that it runs on or comes through; nil: not known */
	struct engine_host host;
	bool has_written;	/* only in engines_clients_walk */
	bool is_near;		/* it runs on this machine */
	bool accepts_read_only; /* instead of OXE_BUSY */
	bool is_read_only;	/* it will not write, so the lease does not concern it */
	/* For engine_connect, instead of a token. */
	bool uses_node_lease; /* without one it is read-only */
	uint32_t pid;	      /* it keeps its token through a restart of the daemon; 0: not known */
	/* All optional. None may suspend or close the handle. */
	void (*revoked)(void *ctx);
	void (*lost)(void *ctx);    /* the handle is of no more use (engine_is_lost), and is to be closed */
	void (*changed)(void *ctx); /* of a route: its size, its name or engine_trouble */
	void *ctx;
};
/* Says whose handle this is, once. After a refusal, here or by a later revocation, every request fails with the policy's error. Requests
 * of an admitted client wait until the writes of revoked ones have ended. A handle that writes without this call has no token. */
OX_CHECKED int engine_admit(struct engine *e, const struct engine_client *client);
/* Instead of engine_admit: every request fails with OXE_REVOKED. */
void engine_refuse(struct engine *e);
/* Before engine_close, on any reactor: the client has ended its use in order, and will not reconnect. */
void engine_sign_off(struct engine *e);
bool engine_is_read_only(const struct engine *e);
/* Is a client on this machine admitted to the volume? */
bool engines_has_near_client(const struct engines *set, const struct uuid *volume_id);
/* Each client that may write to the volume (NULL: to any). One with is_near is on this node, whatever its node_id. `fn` does not suspend. */
void engines_clients_walk(const struct engines *set, const struct uuid *volume_id,
			  void (*fn)(void *ctx, const struct uuid *volume_id,
				     const struct engine_client *client),
			  void *ctx);

/* ---- what can be served ------------------------------------------------------------------------------------------------- */

struct engine_export {
	char name[ENGINE_EXPORT_NAME_MAX + 1]; /* the shortest name that is unique */
	struct uuid id, volume_id;	       /* equal unless it is a snapshot */
	uint64_t size_bytes;
	uint32_t lba_bytes;
	bool read_only, is_snapshot, is_mirrored;
};
/* Every volume, followed by its snapshots; mirrored ones last, without a size until a copy has said it. Does not suspend, nor may `fn`;
 * it returns false to stop. */
void engines_walk(struct engines *set, bool (*fn)(void *ctx, const struct engine_export *e), void *ctx);

/* One a client: by it the volume's limits know who asks. What it stands on is shared by all who open the same. OXE_NOENT; OXE_INVAL if the bare name could mean two. OXE_FENCED, OXE_SHUTDOWN: the
 * mirror is over, and another may come in its place. OXE_NOTREADY: a mirror does not serve, and says only then which snapshots it has. */
OX_CHECKED int engine_open(struct engines *set, const char *export_name, struct engine **out);
/* A volume by its id, which no rename changes. OXE_NOENT; OXE_INVAL if it is here twice. */
OX_CHECKED int engine_open_volume(struct engines *set, const struct uuid *volume_id, struct engine **out);
/* The same for a volume or a snapshot. */
OX_CHECKED int engine_open_id(struct engines *set, const struct uuid *id, struct engine **out);
void engine_close(struct engine *e);
/* Its client has gone or is being sent away: requests that wait for a backup (engine_instant.h) or a lease soon end with OXE_SHUTDOWN. Does not suspend. */
void engine_abandon(struct engine *e);
/* Is any handle or route open? Does not suspend. */
bool engines_are_in_use(const struct engines *set);
/* Does anybody have it open, a volume or a snapshot? A mirrored one that is open is not to be deleted. Does not suspend. */
bool engines_is_open(const struct engines *set, const struct uuid *id);
/* Whether the volume or its snapshots are open, but only by clients that have gone or lost their connection (engine_abandon). Does not suspend. */
bool engines_are_abandoned(const struct engines *set, const struct uuid *volume_id);
/* By how many; 0 also while the last one is closing it. Does not suspend. */
uint32_t engines_open_count(const struct engines *set, const struct uuid *id);

/* `fn` hears of each opening and closing, of a snapshot by its volume, and does not suspend. One listener; NULL: none. */
void engines_watch(struct engines *set, void (*fn)(void *ctx, const struct uuid *volume_id), void *ctx);
/* The volume of each engine that is open, once for each. Does not suspend, nor may fn. */
void engines_open_walk(const struct engines *set, void (*fn)(void *ctx, const struct uuid *volume_id),
		       void *ctx);

/* Until it is served: until then a mirrored volume may not know its size, and calls of it wait. 0 at once for a pool's. OXE_TIMEOUT,
 * OXE_FENCED, OXE_SHUTDOWN. */
OX_CHECKED int engine_wait(struct engine *e, uint64_t deadline_ns);
/* What is served so has gone, and clients may find it again, here or elsewhere: its pool failed or is being closed, its mirror was fenced or
 * stopped. What was asked may or may not have happened. A frontend does not answer, which a client would take for the end of its data:
 * it ends the client's connection, closes the engine, and lets the client come again. */
static inline bool engine_is_lost(int err)
{
	return err == OXE_FAILED || err == OXE_SHUTDOWN || err == OXE_FENCED;
}

/* Do not suspend; valid until the caller does. */
struct rt *engine_reactor(
	const struct engine *e); /* always the same, and the same for all engines of a volume */
const struct vol_info *engine_info(const struct engine *e);
const char *engine_name(
	const struct engine *e); /* "POOL/VOLUME[@SNAPSHOT]"; of a mirrored volume without "POOL/" */
const struct uuid *engine_volume_id(const struct engine *e);	       /* of a snapshot: its volume's */
bool engine_is_of_pool(const struct engine *e, const char *pool_name); /* no mirrored volume is */
/* False only for a replicated volume whose acknowledged writes are all durable. Not of a route. Does not suspend. */
bool engine_needs_flush(const struct engine *e);
bool engine_is_of_volume(const struct engine *e, const struct uuid *volume_id);
/* The names of the volume's snapshots in order of age, of a snapshot those of its volume. Not all need be ancestors:
 * engine_extents says. Does not suspend, nor may `fn`; it returns false to stop. */
void engine_snapshot_walk(const struct engine *e, bool (*fn)(void *ctx, const char *snapshot), void *ctx);

OX_CHECKED int engine_read(struct engine *e, void *data, uint64_t offset_bytes, uint64_t len_bytes);
OX_CHECKED int engine_write(struct engine *e, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
			    unsigned vol_flags);
OX_CHECKED int engine_zero(struct engine *e, uint64_t offset_bytes, uint64_t len_bytes, unsigned vol_flags);
OX_CHECKED int engine_trim(struct engine *e, uint64_t offset_bytes, uint64_t len_bytes);
OX_CHECKED int engine_flush(struct engine *e);
/* As vol_extents, with `since` by snapshot name (NULL: none). */
OX_CHECKED int engine_extents(struct engine *e, const char *since_snapshot, uint64_t offset_bytes,
			      uint64_t len_bytes, struct vol_extent *extents, size_t max_extents,
			      size_t *extent_count);

/* A note of the volume (pool_note_set, pool_note_get): what a frontend must know of it after a restart. Durable when set returns 0;
 * up to POOL_NOTE_BYTES_MAX bytes. Of a mirrored volume it is where engine_mirror_options say. A snapshot has none: OXE_ROFS, OXE_NOENT. */
OX_CHECKED int engine_note_set(struct engine *e, enum pool_note_kind kind, const void *data,
			       uint32_t len_bytes);
OX_CHECKED int engine_note_get(struct engine *e, enum pool_note_kind kind, void *data, uint32_t *len_bytes);
/* The same of a volume that nobody has to have open. OXE_NOENT: it has none, or there is no such volume. */
OX_CHECKED int engines_note_get(struct engines *set, const struct uuid *volume_id, enum pool_note_kind kind,
				void *data, uint32_t *len_bytes);

/* The volume that a snapshot is of; a volume is its own. OXE_NOENT. */
OX_CHECKED int engines_volume_of(struct engines *set, const struct uuid *id, struct uuid *volume_id);

enum engine_op { ENGINE_READ, ENGINE_WRITE, ENGINE_ZERO, ENGINE_TRIM, ENGINE_FLUSH, ENGINE_OPS };
const char *engine_op_name(enum engine_op op); /* "read" ... */

struct engine_stats {
	uint64_t ops[ENGINE_OPS], bytes[ENGINE_OPS], errors[ENGINE_OPS];
	struct hist latency_ns[ENGINE_OPS]; /* without what the volume's limits held them */
	struct hist held_ns;		    /* of those that were */
	uint64_t
		yielded_ns; /* that requests waited for the sake of a light neighbour; part of their latency */
	uint32_t in_flight, held, open_count;
};
/* Has a client changed the volume through this node, as far as its statistics go back? Does not suspend. */
bool engines_was_written(struct engines *set, const struct uuid *volume_id);
/* Statistics outlive engine_close, per export name, until the volume, or its mirror, is gone. Does not suspend. */
void engines_stats_walk(struct engines *set,
			bool (*fn)(void *ctx, const char *name, const struct engine_stats *s), void *ctx);
/* The same in pieces, so that others have their turn between: *place is 0 at first, and each call goes on after the one at which fn returned
 * false. False: there are no more. Does not suspend. */
bool engines_stats_go_on(struct engines *set, uint64_t *place,
			 bool (*fn)(void *ctx, const char *name, const struct engine_stats *s), void *ctx);

#endif
