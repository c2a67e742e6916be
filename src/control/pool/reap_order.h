/*
 * reap_order.h: the value of "reap/POOL/VOLUME", an order to delete a replica, and whether it still applies. Pure: no I/O, no clock.
 *
 *     {"format": 1, "begun": false, "epoch": 9, "created_wall_ns": 1700000000000000000}
 *
 * With "trash": {"entry", "keep_s", "note", "hosts", "encryption"}, the replica goes to its pool's trash (node_reap.c).
 *
 * A metastore that is restored from a backup brings back orders that were carried out or cancelled long ago. The pool may
 * since have been given a new replica of that volume, or of a new volume with the same id. So an order says which replica it
 * means, and is checked against the replica's own copy of the volume's metadata (data/engine/keepsake.h).
 */
#ifndef OXBOW_CONTROL_NODE_REAP_ORDER_H
#define OXBOW_CONTROL_NODE_REAP_ORDER_H

#include "data/replication/record/keepsake.h"

#define REAP_DEPARTED_MAX 4096u /* orders that are kept for pools that have left the cluster */

struct reap_order {
	bool has_begun;
	/* 0: not known. The removal of one replica gets its epoch when the replica has left. */
	uint64_t epoch;		  /* of a view that the replica was no longer in */
	uint64_t created_wall_ns; /* of the volume */
};

/* Text, to be free()d. */
char *reap_order_encode(const struct reap_order *order);
struct js;
char *reap_order_encode_with(const struct reap_order *order, const struct js *trash); /* which may be NULL */
/* OXE_CORRUPT, OXE_VERSION. */
OX_CHECKED int reap_order_decode(const void *value, size_t len_bytes, struct reap_order *out);

/* Is the replica that keeps `kept` newer than the order? `view_epoch` is that of the view in the metastore, which does not
 * have the replica; 0: there is no view. */
bool reap_order_is_outdated(const struct reap_order *order, uint64_t view_epoch, const struct keepsake *kept);

#endif
