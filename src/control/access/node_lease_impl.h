/* node_lease_impl.h: what node_lease.c, which decides, needs of node_lease_table.c, which stores and enforces, and the reverse. */
#ifndef OXBOW_CONTROL_NODE_NODE_LEASE_IMPL_H
#define OXBOW_CONTROL_NODE_NODE_LEASE_IMPL_H

#include "control/access/access.h"
#include "data/export/engine_route.h"

/* It is a local volume, or this node is its primary. */
bool lease_is_served_here(const struct node *n, const struct uuid *volume_id);
/* For how long this node has served the volume without a holder disconnecting or asking for the lease. */
uint64_t lease_idle_ns(const struct node *n, const struct uuid *volume_id);
void lease_touch(struct node *n, const struct uuid *volume_id);
/* Notes that a host gets a token of the lease as it is now; and whether one has. */
void lease_tell(struct node *n, const struct uuid *volume_id);
bool lease_was_told(const struct node *n, const struct uuid *volume_id);

/* A host's arrival or departure is routine. A replicated volume's other changes need the metastore. */
enum lease_change { LEASE_CHANGE_ROUTINE, LEASE_CHANGE_OTHER };
/* As node_lease_refresh, but without an error if such a change needs no metastore. Suspends. */
OX_CHECKED int lease_change_prepare(struct node *n, const struct uuid *volume_id, enum lease_change kind,
				    struct node_why *why);
/* `next` must follow from node_lease() with no suspension in between. OXE_DIFFERS: decide again. Suspends. */
OX_CHECKED int lease_store(struct node *n, const struct uuid *volume_id, const struct lease *next,
			   enum lease_change kind, struct node_why *why);
/* Was the last change stored without the metastore? Then it counts only after lease_replicas_wait. */
bool lease_is_unkept(const struct node *n, const struct uuid *volume_id);
/* Until every in-sync replica has the lease, and this node what they know. As replicated_lease_wait. Suspends. */
OX_CHECKED int lease_replicas_wait(struct node *n, const struct uuid *volume_id, struct node_why *why);
/* Writes the data directory's copy. A failure is logged. Suspends. */
void lease_table_save(struct node *n);

/* ---- node_lease.c ---- */

/* One attempt to make the incoming host with this token the holder. 0: it is the holder, and every in-sync replica knows that. Suspends. */
OX_CHECKED int lease_hand_over_try(struct node *n, const struct uuid *volume_id, const struct uuid *token,
				   struct node_why *why);
/* After that, records it, so that a later primary need not make the holder wait. A failure costs only that wait. Suspends. */
void lease_hand_over_end(struct node *n, const struct uuid *volume_id, const struct uuid *token);

/* ---- node_writers.c ---- */

/* As in struct engine_lease_policy, whose ctx is the node. */
enum engine_writer writer_verdict(void *node, const struct uuid *volume_id,
				  const struct engine_client *client);
void writer_refresh(void *node, const struct uuid *volume_id, const struct engine_client *client);
void writer_record(void *node, const struct uuid *volume_id, const struct engine_client *client);
void writer_closed(void *node, const struct uuid *volume_id, const struct engine_client *client,
		   bool has_left);
/* For a client without a lease: has it written before, as far as can be told? */
bool writer_is_returning(struct node *n, const struct uuid *volume_id, const struct engine_client *client);
/* Is a host recorded that is not cut off? */
bool writers_are_recorded(struct node *n, const struct uuid *volume_id);
/* Cuts off in `next` every host that is recorded or connected. False: there is none, or the rule has not started. The caller revokes the unleased tokens. */
bool writers_cut_off(struct node *n, const struct uuid *volume_id, struct lease *next);
/* Waits briefly while hosts without a lease are connected, since they may just have left. Suspends. */
void writers_leaving_wait(struct node *n, const struct uuid *volume_id);

/* ---- node_superseded.c ---- */

/* Before a host gets a lease or a device. OXE_BUSY. Does not suspend. */
OX_CHECKED int superseded_check(struct node *n, const struct uuid *volume_id, struct node_why *why);
/* Before a new writer is admitted. Suspends, but only in the daemon's first seconds. */
void superseded_await(struct node *n, const struct uuid *volume_id);
/* As `bars` in struct engine_lease_policy, whose ctx is the node. */
bool superseded_bars(void *node, const struct uuid *volume_id, const struct engine_client *client);

/* ---- node_writers_upgrade.c ---- */

/* After news of a node. Does not suspend. */
void writers_upgrade_review(struct node *n);

/* ---- node_nvme.c ---- */

/* As in struct engine_lease_policy, whose ctx is the node. */
int reservation_fence_get(void *node, struct engine *e, enum engine_fence *out);

/* ---- node_lease_users.c ---- */

/* As in struct engine_lease_policy, whose ctx is the node. */
int lease_user_token(void *node, const struct uuid *volume_id, uint32_t pid, struct uuid *token);
/* A process that still uses the volume with a lease of this node, be that revoked; 0: there is none. Suspends. */
uint32_t lease_user_running(struct node *n, const struct uuid *volume_id);
struct uuid lease_user_earlier_token(void *node, const struct uuid *volume_id, uint32_t pid);
bool lease_user_has_lost_name(void *node, const struct uuid *volume_id, uint32_t pid, uint32_t name_hash);
void lease_user_note(void *node, const struct uuid *volume_id, uint32_t pid, uint32_t name_hash,
		     const struct uuid *token, enum engine_use use);
/* As in struct engine_router. */
struct engine_content lease_user_first_content(void *node, const struct uuid *volume_id, uint32_t pid,
					       const struct uuid *token, const struct engine_content *now);
/* For the data directory's copy. OXE_CORRUPT. */
struct js *lease_users_encode(const struct node *n);
OX_CHECKED int lease_users_decode(struct node *n, const struct js *list);
void lease_users_free(struct node *n);

#endif
