/*
 * record.h: what the metastore has of a replicated volume, and what follows from that or from an engine's status. Nothing here knows a keeper.
 *
 *   which reactor     the control reactor; a function suspends only if it says so
 *   who owns memory   facts (const struct fact_volume *) are good until the caller suspends
 */
#ifndef OXBOW_CONTROL_VOLUME_REPLICATED_RECORD_RECORD_H
#define OXBOW_CONTROL_VOLUME_REPLICATED_RECORD_RECORD_H

#include "control/record/views.h"
#include "control/volume/local/local.h"

static constexpr uint64_t CREATE_EPOCH = 1; /* of a volume's first replica set: an engine's is higher */

/* ---- find.c ---- */

/* By name, UUID or claim; nullptr: there is none. */
const struct fact_volume *replicated_by_ref(const struct node *n, const char *ref);
/* By NAMESPACE/CLAIM alone. Only the first gives way to a local volume that is called POOL/VOLUME. */
const struct fact_volume *replicated_by_claim(const struct node *n, const char *ref);
const struct fact_volume *replicated_claimed(const struct node *n, const char *claim);
/* OXE_NOENT: it is no replicated volume, and `why` says nothing. OXE_INVAL: a local volume has the same name. */
OX_CHECKED int replicated_find_ref(struct node *n, const char *ref, struct uuid *id, struct node_why *why);
/* Why a reference names no replicated volume: there is no such volume, or it is a local one (OXE_INVAL). Suspends. */
OX_CHECKED int replicated_missing(struct node *n, const char *ref, struct node_why *why);
/* For what only the primary knows: OXE_NOTREADY, and `why` says who that is. */
OX_CHECKED int replicated_elsewhere(struct node *n, const struct fact_volume *f, struct node_why *why);
OX_CHECKED int node_volume_is_elsewhere(struct node *n, const struct node_volume *v, struct node_why *why);
/* OXE_EXISTS: a replicated volume has that name, or a local one in an open pool that has not this id (nullptr: none). */
OX_CHECKED int replicated_name_is_free(struct node *n, const char *name, const struct uuid *except_id,
				       struct node_why *why);
/* OXE_BUSY: the replicas of a deleted volume with this id are not gone yet. */
OX_CHECKED int replicated_reaps_are_over(struct node *n, const struct uuid *id, struct node_why *why);
/* A creation has found the record `f` under its id, which the API had not seen. OXE_EXISTS unless the same request has made it. */
OX_CHECKED int replicated_rival_check(const struct fact_volume *f, const struct volume_spec *spec,
				      struct node_why *why);

/* ---- store.c: all suspend ---- */

/* Changes the record as `edit` says, from whatever it is now. `edit` returns 0, or why not, having filled `why`. */
OX_CHECKED int replicated_record_edit(struct node *n, const struct uuid *id,
				      int (*edit)(struct fact_volume *f, const void *arg,
						  struct node_why *why),
				      const void *arg, struct node_why *why);
/* Stores a volume, its name and its first replica set, or nothing. OXE_DIFFERS: one of them is there, or `also` (nullptr: none) does not hold. */
OX_CHECKED int replicated_records_store(struct node *n, const struct fact_volume *f, const struct view *view,
					const struct meta_compare *also, struct node_why *why);
/* The same, only while the record of a clone's origin is this one (nullptr: none). */
OX_CHECKED int replicated_record_create(struct node *n, const struct fact_volume *f, const struct view *view,
					const struct fact_volume *origin, struct node_why *why);
/* Marks a volume that is still being created for deletion. False: it is past that, or its record could not be changed. */
bool replicated_record_cancel(struct node *n, const struct uuid *id);
/* Records that it is about to grow to that size, if `fence` holds; else OXE_DIFFERS. The reservation lasts until the size is recorded, or no command
 * holds the volume any more. */
OX_CHECKED int replicated_growth_reserve(struct node *n, const struct fact_volume *f, uint64_t size_bytes,
					 const struct meta_compare *fence, struct node_why *why);

/* ---- notes.c ---- */

/* A volume's notes in the metastore, read at one moment. */
struct volume_notes {
	struct volume_note {
		uint32_t len_bytes; /* 0: there is none */
		uint8_t bytes[POOL_NOTE_BYTES_MAX];
	} of[NOTES_VERSIONED];
	struct notes_version version;
	uint64_t revisions[POOL_NOTE_KINDS];
	bool is_changed[NOTES_VERSIONED]; /* by the caller */
};
uint64_t volume_note_digest(const struct volume_note *note);
/* OXE_NOTREADY. Suspends. */
OX_CHECKED int volume_notes_read(struct node *n, const struct uuid *volume_id, struct volume_notes **out);
/* Stores the changed ones and that version, if all is still as it was read and this node is the primary. OXE_DIFFERS, OXE_NOTREADY. Suspends. */
OX_CHECKED int volume_notes_write(struct node *n, const struct uuid *volume_id,
				  const struct volume_notes *notes, const struct notes_version *version);
void volume_notes_free(struct volume_notes *notes);
/* On any node: waits until the in-sync replicas keep the present access list, but only for some seconds, and not for a primary that is offline.
 * False: they are not known to keep it. */
OX_CHECKED bool replicated_hosts_kept_wait(struct node *n, struct uuid id);

/* ---- replicas.c ---- */

/* nullptr: it has none there. */
const struct mirror_copy_status *replica_status_in(const struct mirror_status *s, const struct uuid *pool_id);
/* Has this in-sync replica refused a client's write for lack of space in the last seconds? */
bool replica_has_just_refused(const struct node *n, const struct mirror_copy_status *c);
/* It could go on with a lower minimum of in-sync replicas, or rebuild another. */
bool engine_lacks_only_minimum(const struct mirror_status *s);
/* What its engine is to be told now. */
struct mirror_policy replicated_policy(const struct node *n, const struct fact_volume *f);
/* An open pool of this node that has an in-sync replica of it; nullptr: none has. */
const struct pool *replicated_member_here(const struct node *n, const struct uuid *volume_id);
/* The pool of a local volume that is being converted, to be left again. */
OX_CHECKED int replicated_adopted_pool_enter(struct node *n, const struct uuid *volume_id,
					     struct node_pool **out, struct node_why *why);
/* The ids of all pools of the cluster, for the caller to free. */
size_t replicated_pools_list(const struct node *n, struct uuid **out);
/* What an engine answered to `what` ("grow"), as a sentence. Returns err, or OXE_NOTREADY if it was fenced meanwhile. */
OX_CHECKED int replicated_engine_said(struct node_why *why, int err, const char *name, const char *what);

#endif
