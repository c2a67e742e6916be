/*
 * keeper.h: each replicated volume whose primary is this node has a *keeper*: one fiber that makes what runs here match the volume's record.
 * keeper_plan.h decides its steps. It needs nothing from before a crash.
 *
 * All of it runs on the control reactor, and a function suspends only if it says so. A volume is good until the caller suspends, unless it is held.
 */
#ifndef OXBOW_CONTROL_VOLUME_REPLICATED_KEEPER_KEEPER_H
#define OXBOW_CONTROL_VOLUME_REPLICATED_KEEPER_KEEPER_H

#include "control/volume/replicated/parts/state.h"

/* ---- table.c ---- */

/* nullptr: it has no keeper here. */
const struct replicated *replicated_find(const struct node *n, const struct uuid *id);
/* The first for nullptr, and nullptr after the last. */
const struct replicated *replicated_next(const struct node *n, const struct replicated *v);
/* NOLINTNEXTLINE(bugprone-macro-parentheses): the argument is a variable */
#define replicated_for_each(v, n) for (v = replicated_next(n, nullptr); v; v = replicated_next(n, v))
/* Keeps it until the release, whether it serves or not. That returns err. */
void replicated_hold(const struct replicated *v);
int replicated_release(const struct replicated *v, int err);
/* Its keeper looks at once. With the second, it also forgets its failures. */
void replicated_poke(const struct replicated *v);
void replicated_retry_now(const struct replicated *v);
/* Until the keeper is poked, or then. Suspends. */
void replicated_news_wait(const struct replicated *v, uint64_t deadline_ns);
/* Its notes have changed, and its replicas are to be told. */
void replicated_notes_changed(const struct replicated *v);
/* Somebody waits for this volume, so it starts before those that nobody waits for. Harmless if it has an engine, or no keeper. */
void replicated_start_hurry(struct node *n, const struct uuid *id);
/* A new volume may start without the replicas that cannot be created. */
void replicated_degraded_allow(const struct replicated *v);
/* Adds to clones_begun and deletions_begun. */
void replicated_snapshot_work_count(const struct replicated *v, int clones, int deletions);
/* Its engine waits, or may soon, for a replica or the metastore. */
bool replicated_may_be_stuck(const struct replicated *v);
/* Another node serves the volume with this epoch. An engine with an earlier one stops, as if a replica had told it. */
void replicated_depose(const struct replicated *v, const struct uuid *node_id, uint64_t epoch);
/* What its start waits for, other than replicas. WAIT_OTHER: nothing. `s` is all zero without an engine. */
enum volume_wait replicated_start_wait(const struct replicated *v, const struct mirror_status *s);

/* ---- notes.c: the notes of any replicated volume, on any node. All but the last two suspend ---- */

/* As pool_note_get and pool_note_set; OXE_NOTREADY, OXE_DIFFERS. */
OX_CHECKED int node_note_get(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind,
			     void *data, uint32_t *len_bytes);
OX_CHECKED int node_note_set(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind,
			     const void *data, uint32_t len_bytes);
/* As note_replace in volume_ops.h. */
OX_CHECKED int replicated_note_replace(const struct volume_ref *v, enum pool_note_kind kind, const void *was,
				       uint32_t was_bytes, const void *data, uint32_t len_bytes);
/* node_note_get for a host that connects. What keeps it out shows in the volume's health. */
OX_CHECKED int replicated_host_note_get(struct node *n, const struct uuid *volume_id,
					enum pool_note_kind kind, void *data, uint32_t *len_bytes);
/* A host was kept out for lack of something else from the metastore. */
void replicated_host_refused(struct node *n, const struct uuid *volume_id);
/* Does this node know later notes than the metastore? */
bool replicated_notes_are_behind(const struct node *n, const struct uuid *id);

/* ---- engine.c ---- */

/* Gives its engine the record that replicas are to keep. False: its key has to be recorded first. */
bool replicated_record_keep(const struct replicated *v, const struct fact_volume *f);
/* The master key that a rotation has replaced in the volume's record, but not yet in all in-sync replicas; or 0. After a metastore restore, they
 * have the only copy of the data key (V18). */
uint64_t replicated_key_left_behind(const struct replicated *v);
/* The keeper takes no step in between. The volume must be held. The first suspends. */
void replicated_lock(const struct replicated *v);
void replicated_unlock(const struct replicated *v);
bool replicated_is_locked(const struct replicated *v);
/* With that lock. By force its clients are sent away, and come back to whoever serves then; else OXE_BUSY while there are any. Suspends. */
int replicated_engine_stop(const struct replicated *v, bool by_force);

/* ---- shape.c ---- */

/* Records the size that its engine knows, and tells clients. Suspends. */
OX_CHECKED int replicated_size_record(const struct replicated *v, struct node_why *why);
/* Records whether it has a marker (V16), for other nodes to show. Suspends. */
OX_CHECKED int replicated_incomplete_record(const struct replicated *v, struct node_why *why);
/* Waits until the volume serves, then grows the replica, which may have missed a growth while it was offline. The engine may be replaced
 * meanwhile. False: the deadline came first. */
bool replicated_regrowth_wait(const struct replicated *v, uint64_t deadline_ns);
/* The same without a deadline, in a fiber that holds the volume. */
void replicated_regrowth_begin(const struct replicated *v);

/* ---- adoption.c ---- */

/* Can this local volume become a replicated one? OXE_NOENT, OXE_BUSY, OXE_CORRUPT: no. Suspends. */
OX_CHECKED int replicated_adoption_check(struct pool *pool, const struct uuid *id, struct node_why *why);

/* ---- news.c ---- */

void keepers_init(struct node *n);
void keepers_free(struct node *n);
/* The records have changed: keepers look, and those that are missing start. */
void keepers_look(struct node *n);
/* One record has, and was just applied: the keepers that it concerns look. Other nodes' volumes are not walked. */
void keepers_hear(struct node *n, const char *key);
/* Called every few seconds: keepers look if something has changed that names no volume. */
void keepers_review(struct node *n);
/* For reach_start: wakes the keepers that news of the network concerns. */
void keepers_blame_review(struct node *n);
/* How many steps all of them have taken. */
uint64_t keepers_steps(const struct node *n);

#endif
