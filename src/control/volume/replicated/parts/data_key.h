/*
 * data_key.h: an encrypted volume's data key (V18).
 *
 * The wrapped key is in the volume's record, and so in every replica's copy of that. A restored metastore may have an outdated one. So no engine
 * starts without a key that it can unwrap, and from then on the engine's key is the right one.
 *
 *     engine   facts                                                        to do
 *     none     the record's key cannot be unwrapped, and a replica's can    record that one: the restore undid a rotation
 *              nor can any replica's, and a live node has the master key    make that node the primary
 *     runs     an in-sync replica is of a later volume with this id         record its key, or that it has none, and start again
 *              an in-sync replica has it under a newer master key           record that one, and start again: the restore undid a rotation
 *              the record has another key                                   record the engine's
 *              a successor was requested, and all live nodes have it        wrap the data key with that
 */
#ifndef OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_DATA_KEY_H
#define OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_DATA_KEY_H

#include "control/volume/replicated/parts/state.h"

/* A data key, and of which volume: an id can be used again. */
struct kept_key {
	struct volume_key key;
	uint64_t created_wall_ns;
};

/* For free(). */
struct data_key *data_key_new();
/* No engine can start here. */
bool data_key_is_missing(const struct node *n, const struct fact_volume *f);
/* Then: 0 if it has changed the record, OXE_NOKEY if it can do nothing. Suspends. */
OX_CHECKED int data_key_seek(const struct replicated *v, const struct fact_volume *f);
/* That search found no replica, and every recorded pool answered. */
bool data_key_has_no_replicas(const struct replicated *v);

/* For an engine that is about to start with that record. */
void data_key_take(const struct replicated *v, const struct fact_volume *f);
/* That of the present or the last engine. */
const struct kept_key *data_key_get(const struct replicated *v);
/* False: that replica has a later key. The engine must not serve, and data_key_is_due says so. */
bool data_key_accepts(const struct replicated *v, const struct keepsake *kept);
bool data_key_is_recorded(const struct replicated *v, const struct fact_volume *f);
bool data_key_is_due(const struct replicated *v, const struct fact_volume *f);
/* Suspends. */
OX_CHECKED int data_key_store(const struct replicated *v, const struct fact_volume *f,
			      bool *needs_new_engine);
/* The master key under which replicas may still keep it, after a rotation; 0: none. */
uint64_t data_key_replaced_master(const struct replicated *v);
void data_key_replaced_master_forget(const struct replicated *v);

#endif
