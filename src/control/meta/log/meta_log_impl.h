/*
 * meta_log_impl.h: what the files of the log form share. A client has three fibers:
 *
 *     meta_log_sync.c     the only one that reads or swaps the head, and changes the state
 *     meta_log_observer.c ends the leases that nobody renews
 *     meta_log_upkeep.c   takes snapshots, and deletes parts that are no longer needed
 */
#ifndef OXBOW_CONTROL_META_META_LOG_IMPL_H
#define OXBOW_CONTROL_META_META_LOG_IMPL_H

#include "control/meta/log/meta_log_format.h"
#include "control/meta/log/meta_log_turn.h"

#define LOG_NEWS_MAX  8
#define LOG_OBSERVERS 3 /* the holders of the oldest leases */

/* A command that waits for its result, on its caller's stack. */
struct log_command {
	struct list link; /* unlinked once it has a result */
	uint64_t tag, revision;
	struct text bytes;
	uint32_t swaps; /* of the head's present version that carry it, and may have succeeded or still may */
	bool is_in_batch;
	int result;
};

/* A head that the watch has reported. */
struct log_news {
	struct log_head head;
	char version[LOG_VERSION_SIZE];
};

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

	struct meta_pace pace;
	struct log_turn turn;

	struct log_news news[LOG_NEWS_MAX]; /* oldest first */
	uint32_t news_count;
	char heard_version[LOG_VERSION_SIZE];
	bool is_stale; /* a swap of the known version would probably fail */
	bool must_read, watch_has_ended;
	uint64_t heard_ns;
	uint64_t
		hinted_position; /* another client has come so far, so a watch that brings less has fallen silent */

	struct log_observer *observer;
	uint64_t own_incarnation; /* of the lease that this client renewed last */
	bool wants_snapshot, is_closing;
	struct rt_timer hurry; /* after it the client is closing */
	bool is_hurried;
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

/* ---- meta_log_requests.c: those of log_objects_ops, with a limit that follows the store's speed ---- */

OX_CHECKED int log_get(struct log_client *c, struct log_object *object);
OX_CHECKED int log_put(struct log_client *c, struct log_object *object);
OX_CHECKED int log_renew(struct log_client *c, const struct log_object *lease, uint32_t least_ms);
OX_CHECKED int log_remove(struct log_client *c, const struct log_object *object);
OX_CHECKED int log_list(struct log_client *c, enum log_object_kind kind, struct log_object **out,
			size_t *count);
uint32_t log_limit_ms(const struct log_client *c, uint32_t least_ms);
/* Of a call that began then. It changes when the store begins to fail, which wakes `changed`. */
uint64_t log_deadline_ns(const struct log_client *c, uint64_t began_ns);

/* ---- meta_log_sync.c; began_ns is when the call began ---- */

void log_sync_main(void *client);
void log_sync_hear(struct log_client *c, const struct log_object *object);
/* Until the state has every command that took effect before the call. OXE_NOTREADY. */
OX_CHECKED int log_sync(struct log_client *c, uint64_t began_ns);
/* Appends commands, the last of which has this tag, and frees `bytes`. Returns what that came to, OXE_NOTREADY or OXE_INDOUBT. */
OX_CHECKED int log_submit(struct log_client *c, uint64_t tag, struct text *bytes, uint64_t began_ns,
			  uint64_t *revision);
/* The same in steps. The wait returns false if until_ns has come first. */
void log_command_add(struct log_client *c, struct log_command *command);
bool log_command_wait(struct log_client *c, const struct log_command *command, uint64_t began_ns,
		      uint64_t until_ns);
OX_CHECKED int log_command_finish(struct log_command *command, uint64_t *revision);
/* Writes `data` as parts of `head`'s store and epoch, with ids from `first_id` on, and adds them to it. */
OX_CHECKED int log_parts_write(struct log_client *c, struct log_head *head, uint64_t first_id,
			       const struct text *data);

/* ---- meta_log_leases.c ---- */

/* How many leases are older than this client's; all, if it has none. */
size_t log_lease_rank(const struct log_client *c);
int log_lease_grant(struct meta *m, uint64_t lease, uint32_t ttl_s);
int log_lease_keep(struct meta *m, uint64_t lease, uint32_t *ttl_s);
int log_lease_revoke(struct meta *m, uint64_t lease);

/* ---- meta_log_observer.c ---- */

struct log_observer *log_observer_new(struct log_client *c);
void log_observer_free(struct log_observer *o);
void log_observer_main(void *client);
void log_observer_hear(struct log_observer *o, const struct log_object *object);

/* ---- meta_log_upkeep.c ---- */

void log_upkeep_main(void *client);

#endif
