/*
 * core.h: what every part of the replication engine shares: the engine, its replicas, and the one wait queue.
 *
 * The parts are folders. Each calls only those before it in the order of docs/internals/replication.md, and
 * tests/check_includes.py enforces that. A part publishes a struct of facts, to which the others have only a
 * pointer to const. That struct is the first member, `pub`, of a private one that holds the rest.
 *
 * News for a later part is an event, and one function tells every part of it:
 *
 *     a replica was opened       replica_opened() in membership/replica.c
 *     the set has changed        set_changed() in membership/install.c
 *     a sample is due            sample() in stall/stall.c
 *     anything else              mirror_kick(): whoever waits looks at the facts again
 *
 * Everything runs on one reactor, so nothing changes until a fiber suspends. A function suspends only if its
 * header says so. A *set of replicas* is a uint32_t with a bit for each, in the order of the recorded set.
 */
#ifndef OXBOW_DATA_REPLICATION_CORE_H
#define OXBOW_DATA_REPLICATION_CORE_H

#include "base/log.h"
#include "data/replica/call.h"
#include "data/replication/mirror.h"

/* The unit in which replicas are compared and copied. */
#define WINDOW_BYTES  (256 * KiB)
#define WINDOW_BLOCKS (WINDOW_BYTES / POOL_BLOCK_BYTES)

/* Of one block, with pauses between: about a second. After that a disk is not expected to read it. */
#define READ_TRIES 5u

#define F_VOLUME(m) F_UUID("volume", &(m)->options.volume_id)
#define F_POOL(r)   F_UUID("pool", &(r)->pool_id)
#define F_EPOCH(m)  F_U64("epoch", (m)->set->view.epoch)

/* moves[stage] has a bit for each stage that may follow. */
#define STAGE(stage)		       (1u << (stage))
#define STAGE_MOVE(stage, next, moves) (assert((moves)[stage] & STAGE(next)), (stage) = (next))

/* The memory of the parts' structs, which is freed with their owner. */
struct parts {
	void *blocks[24];
	uint32_t count;
};

struct mirror {
	struct rt *rt;
	struct mirror_options options;
	struct replica_times times;
	struct rt_group fibers;	      /* mirror_close waits for them */
	struct waitq changed;	      /* woken by mirror_kick */
	struct waitq intents_changed; /* writes that wait for the write-intent bitmap */
	struct rt_timer sample_timer;
	struct rt_bufpool *buffers; /* never wait for one inside the gate: its holder may wait for the gate */
	struct parts parts;

	const struct mirror_step *step; /* what the plan said last */
	const struct set *set;
	const struct gate *gate;
	const struct sessions *sessions;
	const struct trust *trust;
	const struct requests *requests;
	const struct marks *marks;
	const struct changes *changes;
	const struct repair *repair;
	const struct rebuilds *rebuilds;
	const struct resync *resync;
	struct io *io;
	const struct scrubs *scrubs;
	const struct stalls *stalls;
	const struct layers *layers;
	struct rollback *rollback;
	struct membership *membership;
};

/* One replica of the set. To keep it across a suspension outside the gate, use replica_hold. */
struct mirror_replica {
	struct mirror *m;
	struct uuid pool_id;
	uint32_t bit; /* 0: it was removed from the set */
	uint32_t holders;
	struct parts parts;

	const struct session *session;
	const struct replica_trust *trust;
	const struct replica_requests *requests;
	const struct replica_marks *marks;
	const struct replica_changes *changes;
	struct doubts *doubts;
	const struct rebuild_history *history;
	const struct rebuild *rebuild; /* NULL: it is not being rebuilt */
	const struct replica_io *io;
	struct replica_scrub *scrub;
	const struct replica_stall *stall;
	struct replica_rollback *rollback;
};

/* Zeroed. */
void *part_new(struct parts *parts, size_t bytes);
void parts_free(struct parts *parts);

static inline void mirror_kick(struct mirror *m)
{
	waitq_wake_all(&m->changed);
}

/* Suspends until a kick, or that time. UINT64_MAX: no time. */
void mirror_pause(struct mirror *m, uint64_t until_ns);
/* The same, for a pause that grows with the number of failed tries. */
void mirror_back_off(struct mirror *m, uint32_t tries);
uint64_t mirror_backoff_ns(struct mirror *m, uint32_t tries);
/* The fiber ends with group_done(&m->fibers). */
void mirror_spawn(struct mirror *m, const char *name, void (*fn)(void *arg), void *arg);
/* Something is in flight, so a sample is due soon. */
void mirror_watch(struct mirror *m);
/* Tells the engine's owner to look at mirror_status again. */
void mirror_status_changed(const struct mirror *m);
/* As the pool last reported it. free_bytes is UINT64_MAX if it has not. */
struct mirror_pool_space replica_pool_space(const struct mirror_replica *r);

static inline uint64_t mirror_now_ns(const struct mirror *m)
{
	return rt_now_ns(m->rt);
}

/* The replica has the block and cannot read it. Another one may (V10). */
static inline bool is_unreadable(int err)
{
	return err == OXE_IO || err == OXE_CORRUPT;
}

static inline bool at_most_one(uint32_t set)
{
	return (set & (set - 1)) == 0;
}

/* Moves *first to the next flag that is set, and returns how many are set in a row from there. 0: none is. */
static inline uint64_t run_next(const bool *flags, uint64_t count, uint64_t *first)
{
	while (*first < count && !flags[*first])
		++*first;
	uint64_t end = *first;
	while (end < count && flags[end])
		end++;
	return end - *first;
}

#endif
