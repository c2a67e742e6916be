/*
 * private.h: the keeper's own state, and its files. Each calls only those before it:
 *
 *     table.c  notes.c  callbacks.c  engine.c  shape.c  making.c  creation.c  erasure.c  adoption.c  keeper.c  news.c
 */
#ifndef OXBOW_CONTROL_VOLUME_REPLICATED_KEEPER_PRIVATE_H
#define OXBOW_CONTROL_VOLUME_REPLICATED_KEEPER_PRIVATE_H

#include "base/htab.h"
#include "control/volume/replicated/keeper/keeper.h"

/* Allocated with an engine, so that the next one begins without any of it. */
struct running {
	struct replicated_engine shown;
	struct engine_limits limits; /* that it has */
	bool was_incomplete;	     /* at the last step */
	bool has_tried_regrowth, are_notes_kept, is_deposed;
	uint64_t kept_revision, kept_lease_serial, kept_labels_revision,
		kept_notes_serial; /* of the record that its replicas keep */
};

struct volume_keeper {
	struct replicated v;
	struct list link;
	struct hnode by_id;
	struct running *running; /* nullptr: no engine runs here */
	struct fmutex lock;	 /* a step, or a command that stops the engine */
	struct waitq changed;
	bool is_poked;
	uint64_t retry_ns; /* no step is taken before */
	uint64_t
		previous_until_ns; /* the previous primary has until then to let go; 0: it is not waited for */
	bool may_start_degraded;
	struct list suspecting; /* on keepers.suspecting */
	bool has_reviewer;	/* a fiber is about to review the suspects in the keeper's place */

	/* What a start waits for. */
	bool is_stopping;	  /* the engine takes no more requests, and those under way have not ended */
	bool was_fenced;	  /* the last engine, and no other has started yet */
	bool is_letting_go;	  /* the metastore has yet to record the end of a hand-over */
	uint32_t metastore_calls; /* under way */

	/* For its engines. */
	struct engine_notes notes;
	struct views views;
	_Atomic bool is_known_to_differ, is_recovering, is_change_posted;
};

struct keepers {
	struct list list;
	struct htab by_id;
	struct list suspecting; /* those whose engines have suspects */
	struct start_line *start_line;
	uint32_t verifying; /* scrubs that a removal waits for */
	uint32_t engine_count, engines_on[RT_REACTORS_MAX];
	struct published_pools *pools[RT_REACTORS_MAX]; /* each reactor's pointer to the same table */
	struct mirror_queue queues[RT_REACTORS_MAX][MIRROR_QUEUES]; /* by reactor */
	struct list windows[RT_REACTORS_MAX];
	uint64_t blame_hash, blame_due_ns;   /* of keepers_blame_review */
	uint64_t review_hash, review_due_ns; /* of keepers_review */
	uint64_t steps;
	uint64_t changes_seen; /* facts.changes, when keepers were last told */
};

static inline struct volume_keeper *keeper_of(const struct replicated *v)
{
	return container_of(v, struct volume_keeper, v);
}

/* ---- table.c: none suspends ---- */

/* Shown until a step has gone well. Logged if its reason is new. */
OX_PRINTF(4, 5)
void keeper_condition(struct volume_keeper *k, const char *reason, const char *hint, const char *format, ...);
void keeper_condition_clear(struct volume_keeper *k);
void keeper_retry_later(struct volume_keeper *k);
void keeper_went_well(struct volume_keeper *k);

/* ---- notes.c ---- */

/* As node_note_set, also while the volume is being converted. */
OX_CHECKED int replicated_note_put(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind,
				   const void *data, uint32_t len_bytes);

/* ---- callbacks.c: none suspends ---- */

void keeper_callbacks_init(struct volume_keeper *k);
void keeper_callbacks_set(struct volume_keeper *k, struct mirror_options *o);
/* After a change of the records: makes what engines may ask about the pools, or about this volume, known to the data reactors. */
void keepers_pools_publish(struct node *n);
void keeper_publish(struct volume_keeper *k);
void keeper_suspects_review(struct volume_keeper *k, const struct fact_volume *f,
			    const struct mirror_status *s);
/* Pokes the keeper. If that is busy, the suspects are reviewed without it: it may wait for the metastore for longer than their grace lasts. */
void keeper_suspects_poke(struct volume_keeper *k);

/* ---- With the keeper's lock. All but the last suspend ---- */

/* An engine starts in two halves, between which it is exported as *out says. The second takes what came of all that, and returns it. It closes
 * an engine that is not served. */
OX_CHECKED int keeper_engine_new(struct volume_keeper *k, const struct fact_volume *f,
				 struct engine_mirror_options *out);
OX_CHECKED int keeper_engine_keep(struct volume_keeper *k, const struct fact_volume *f, struct mirror *m,
				  int err);
/* One replica of a new volume; of a clone, on its origin's layer. OXE_TIMEOUT: the pool's disk is stalled. */
OX_CHECKED int replica_make(const struct replicated *v, const struct fact_volume *f,
			    const struct uuid *pool_id);
/* Makes the replicas of a new volume, and records that it is live. */
void creation_step(struct volume_keeper *k, const struct fact_volume *known);
/* Takes a volume's record away. The replicas of a deleted one are then on record to be reaped; a local volume that was not converted after all
 * stays. OXE_DIFFERS, OXE_NOTREADY: again later. */
OX_CHECKED int erasure_step(struct node *n, const struct fact_volume *known);
/* All that is left of a conversion. */
OX_CHECKED int adoption_step(struct volume_keeper *k, const struct fact_volume *known, struct node_why *why);
bool replicated_incomplete_is_recorded(const struct replicated *v, const struct fact_volume *f);

/* ---- keeper.c ---- */

/* Starts a keeper if the volume needs one here, and has none. Does not suspend. */
void keeper_meet(struct node *n, const struct fact_volume *f);

#endif
