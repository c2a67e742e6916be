/*
 * meta_log.h: the whole contract of meta.h on a store that can only compare-and-swap one object, as the Kubernetes API can.
 *
 * The metastore is a log of commands. Every client applies it to its own copy of the state (meta_state.h), so all get the same
 * results and revisions. One object, the head, has the end of the log and names the immutable parts that have the rest.
 *
 *   L1  A command takes effect when a swap of the head appends it. Nothing else changes the state.
 *   L2  A read is answered only after the head was read or swapped by a request that began after the call.
 *   L3  A command is sent again only on a head that does not have it. Two swaps of one version cannot both succeed, so it is applied once.
 *   L4  A part is written before a head names it, and enters the head only in the epoch it was written in. So a part of an earlier
 *       epoch that the head does not name can be deleted.
 *   L5  A lease is renewed in an object of its own, which is never created twice. The log revokes it only after that object is gone.
 *       An observer deletes the object only at a version that it has seen for the lease's whole time, by its own clock.
 *   L6  A client that finds the head deleted, or a log that does not continue its own, stops: its watches end with OXE_RANGE, and
 *       its calls with OXE_NOTREADY. A new client creates an empty store if there is none.
 *
 * A call waits for a store that is slow or throttles, for up to 5 minutes. Once the store is failing, it waits for 5 s or one request.
 * Leases end only while some client is open. A new client has history only since the latest snapshot.
 * All of this is deterministic; docs/internals/format.md has the stored form.
 */
#ifndef OXBOW_CONTROL_META_META_LOG_H
#define OXBOW_CONTROL_META_META_LOG_H

#include "control/meta/meta.h"
#include "control/meta/meta_fault.h"
#include "rt/rt.h"

#define LOG_NAME_SIZE	     64
#define LOG_VERSION_SIZE     64
#define LOG_REQUEST_LIMIT_MS 2400 /* while the store is fast */
#define LOG_PATIENT_LIMIT_MS 7500 /* at least, after a request has timed out */

enum log_object_kind { LOG_HEAD, LOG_PART, LOG_LEASE };

struct log_object {
	enum log_object_kind kind;
	char name[LOG_NAME_SIZE];	/* lower-case hex digits and dashes; "" for the head */
	char version[LOG_VERSION_SIZE]; /* opaque; changes with each write */
	void *data;			/* of the head or a part */
	size_t len_bytes;
	uint32_t ttl_s;	   /* of a lease */
	uint64_t position; /* of a lease: how far its holder knew the log when it last renewed. Only a hint */
};

/* Each request is linearizable, suspends, and ends within limit_ms, plus the time for which the store throttles it. OXE_INDOUBT: a
 * change may have been applied, or may still be. After any other error it never will be. OXE_BUSY: it was throttled, and the time
 * that the store asked for has passed. */
struct log_objects_ops {
	/* Fills version and data, which the caller frees. OXE_NOENT. */
	int (*get)(void *ctx, struct log_object *object, uint32_t limit_ms);
	/* Creates it if its version is "" (OXE_EXISTS), else swaps that version (OXE_DIFFERS, OXE_NOENT). Fills the new version. */
	int (*put)(void *ctx, struct log_object *object, uint32_t limit_ms);
	/* Gives a lease a new version, and this position. OXE_NOENT. */
	int (*renew)(void *ctx, const struct log_object *lease, uint32_t limit_ms);
	/* Only that version (OXE_DIFFERS), unless it is "". OXE_NOENT. */
	int (*remove)(void *ctx, const struct log_object *object, uint32_t limit_ms);
	/* All parts or leases, without data. The caller frees the array. */
	int (*list)(void *ctx, enum log_object_kind kind, struct log_object **out, size_t *count,
		    uint32_t limit_ms);
	/* Ends the earlier watch of that kind, and starts one of the head, of a lease, or of all leases if there is no name. It calls
	 * meta_log_hear() for what there is, and then for each change. It may miss anything, or lag. Suspends. */
	void (*watch)(void *ctx, struct meta *m, const struct log_object *which);
	/* Ends the requests under way soon. Does not suspend. */
	void (*abandon)(void *ctx);
	struct meta_fault (*fault)(void *ctx);
	void (*close)(void *ctx);
};

struct meta_log_options { /* 0: the default. Clients of one store may differ */
	uint64_t keep_revisions;
	uint32_t tail_bytes;	    /* a longer tail moves from the head into a part */
	uint32_t snapshot_segments; /* a snapshot is taken after so many such parts */
};

/* Takes `ctx`, which is closed with the client. Does not wait for the store. */
struct meta *meta_log_open(struct rt *rt, const struct log_objects_ops *ops, void *ctx,
			   const struct meta_log_options *options);
/* An object has had this version and data, or was deleted if the version is "". NULL: the watch has ended. Does not suspend. */
void meta_log_hear(struct meta *m, enum log_object_kind kind, const struct log_object *object);

#endif
