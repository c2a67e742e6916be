/*
 * meta_log_impl.h: what the files of the log form share. A client has three fibers:
 *
 *     meta_log_sync.c     the only one that reads or swaps the head, and changes the state
 *     meta_log_leases.c   ends the leases that nobody renews
 *     meta_log_upkeep.c   takes snapshots, and deletes parts that are no longer needed
 */
#ifndef OXBOW_CONTROL_META_META_LOG_IMPL_H
#define OXBOW_CONTROL_META_META_LOG_IMPL_H

#include "control/meta/log/meta_log_format.h"

/* Written parts that wait to enter the head. */
struct log_snapshot {
	struct log_head head; /* only epoch, snapshot_position, snapshot_log_crc and the parts are set */
	bool drops_all;	      /* keep no segment for clients that lag */
};

struct log_client {
	struct meta meta;
	const struct log_objects_ops *ops;
	void *ctx;
	struct meta_log_options options;

	/* The state is always that at the end of this head. */
	struct log_head head;
	char version[LOG_VERSION_SIZE]; /* "": nothing is loaded yet */
	struct log_state *state;
	int stopped;	 /* L6: the error for watches; 0 while the client works */
	char damage[96]; /* what is wrong with the stored objects; "" */

	struct list commands;	       /* struct log_command, oldest first */
	struct log_snapshot *snapshot; /* NULL: none waits */
	/* Readers take numbers. Those up to `served` have their answer (L2), those up to `refused` give up. */
	uint64_t asked, served, refused;
	uint64_t failures; /* requests of any kind that failed */

	char heard_version[LOG_VERSION_SIZE];
	bool has_news, watch_has_ended;
	uint64_t heard_count;

	uint64_t own_incarnation; /* of the lease that this client renewed last */
	bool wants_snapshot, is_closing;
	struct waitq work;    /* wakes the sync fiber */
	struct waitq changed; /* it has finished a round */
	struct waitq idle;    /* where the other two fibers sleep */
	struct rt_group fibers;
};

static inline struct log_client *log_client_of(struct meta *m)
{
	return container_of(m, struct log_client, meta);
}

static inline uint64_t log_now_ns(const struct log_client *c)
{
	return rt_now_exact_ns(c->meta.rt);
}

/* Counts `err` if it says that the store failed, and returns it. */
static inline int log_count(struct log_client *c, int err)
{
	c->failures += err && err != OXE_NOENT && err != OXE_EXISTS && err != OXE_DIFFERS;
	return err;
}

/* ---- meta_log_sync.c ---- */

void log_sync_main(void *client);
/* Until the state has every command that took effect before the call. OXE_NOTREADY. */
OX_CHECKED int log_sync(struct log_client *c, uint64_t deadline_ns);
/* Appends one command and frees `bytes`. Returns what it came to, OXE_NOTREADY or OXE_INDOUBT. */
OX_CHECKED int log_submit(struct log_client *c, uint64_t tag, struct text *bytes, uint64_t deadline_ns,
			  uint64_t *revision);
/* Writes `data` as parts of `head`'s store and epoch, with ids from `first_id` on, and adds them to it. */
OX_CHECKED int log_parts_write(struct log_client *c, struct log_head *head, uint64_t first_id,
			       const struct text *data);

/* ---- meta_log_leases.c ---- */

void log_leases_main(void *client);
int log_lease_grant(struct meta *m, uint64_t lease, uint32_t ttl_s);
int log_lease_keep(struct meta *m, uint64_t lease, uint32_t *ttl_s);
int log_lease_revoke(struct meta *m, uint64_t lease);

/* ---- meta_log_upkeep.c ---- */

void log_upkeep_main(void *client);

#endif
