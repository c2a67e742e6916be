/*
 * decided.h: how a restored metastore undoes no decision about hosts (V13, V25, decisions.h).
 *
 * The keeper knows the latest decisions: the metastore's, and those that a new engine finds in the replicas before it serves. If a replica knows more,
 * the engine is stopped, because requests of a host that was cut off may wait in it. The next starts once the metastore has been corrected.
 * So it is with the lease: no host gets a token before every in-sync replica keeps that, and the next engine starts with the merged one.
 *
 *     the metastore's version of the notes is older, and a note     then
 *     is the one that the keeper knows                              it stays
 *     is as that older version says                                 the later one replaces it, from memory or a replica here
 *     the same, and this node has no replica or an older one        a node that has one, or the later one, becomes the primary
 *     has changed too, or the later one is nowhere                  it is undecided: see note_undecided
 */
#ifndef OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_DECIDED_H
#define OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_DECIDED_H

#include "control/volume/replicated/parts/state.h"

struct decided *decided_new();
void decided_free(const struct replicated *v);
/* Which may be more than the metastore knows. */
const struct decisions *decided_latest(const struct replicated *v);
/* Gives a copy of the volume's record what the keeper knows better. */
void decided_apply(const struct replicated *v, struct fact_volume *f);

/* False: that replica knows more. The engine must not serve, and is replaced after decided_refusal_end. */
bool decided_accepts(const struct replicated *v, const struct uuid *pool_id, const struct keepsake *kept);
bool decided_lease_accepts(const struct replicated *v, const struct keepsake *kept);
bool decided_has_refused(const struct replicated *v);
void decided_refusal_end(const struct replicated *v);

/* The metastore lacks some, and no engine starts before they are stored. Only the second suspends. */
bool decided_is_ahead(const struct replicated *v, const struct fact_volume *f);
OX_CHECKED int decided_store(const struct replicated *v, const struct fact_volume *f);

/* Does this node know later notes than the metastore? */
bool decided_notes_are_later(const struct replicated *v);
/* Replaces a note that was read from a restored metastore with the later one. OXE_NOTREADY: that takes decided_store. */
OX_CHECKED int decided_note_correct(const struct replicated *v, struct volume_notes *stored,
				    enum pool_note_kind kind);
/* Corrects the metastore's notes or gives them a version, and has the replicas keep them. Suspends. */
OX_CHECKED int decided_notes_keep(const struct replicated *v);
/* When they were last given a version. */
uint64_t decided_numbered_ns(const struct replicated *v);
/* The metastore does not say yet that the replicas keep them; and storing that, once they do. Only the second suspends. */
bool decided_notes_are_unconfirmed(const struct replicated *v);
OX_CHECKED int decided_notes_confirm(const struct replicated *v);
/* The metastore and the replicas had different access lists, and a person has to choose. */
bool decided_hosts_conflict(const struct replicated *v);

#endif
