/*
 * rt_platform.h: the other side of the door: what host/ and sim/ supply, and what the core in rt/ gives them.
 *
 * Only rt/, host/ and sim/ include this. A platform embeds `struct rt` first in its own reactor, fills the ops, calls
 * rt_core_init, and then loops:
 *
 *     host:  set now -> rt_core_run -> submit and wait for completions until rt_core_next_deadline_ns
 *     sim:   rt_core_run -> pop the earliest event -> advance the virtual clock
 *
 * The core never blocks, makes no syscall and reads no clock: `nm` over librt.a proves it in the test run.
 */
#ifndef OXBOW_RT_RT_PLATFORM_H
#define OXBOW_RT_RT_PLATFORM_H

#include "rt/blk_nbd.h"
#include "rt/pacer.h"
#include "rt/reactors.h"

#include <stdatomic.h>

/* Block devices that we serve; see rt.h. */
struct rt_blk_ops {
	int (*probe)(struct rt *rt, bool *can_grow);
	int (*list)(struct rt *rt, struct rt_blk_info **infos, size_t *count);
	int (*make)(struct rt *rt, const struct rt_blk_spec *spec, struct rt_blk **out);
	/* The NBD driver's, in place of make. */
	int (*make_for)(struct rt *rt, const struct rt_blk_spec *spec, const struct uuid *id,
			struct rt_blk **out);
	int (*recover)(struct rt *rt, uint32_t number, uint64_t deadline_ns, struct rt_blk **out);
	int (*start)(struct rt_blk *blk);
	int (*grow)(struct rt_blk *blk, uint64_t size_bytes);
	int (*next)(struct rt_blk *blk, struct rt_blk_request *out);
	int (*payload_get)(struct rt_blk *blk, const struct rt_blk_request *r, void *data);
	int (*payload_put)(struct rt_blk *blk, const struct rt_blk_request *r, const void *data);
	void (*done)(struct rt_blk *blk, const struct rt_blk_request *r, int err);
	int (*held)(struct rt *rt, uint32_t number);
	int (*stop)(struct rt_blk *blk);
	void (*close)(struct rt_blk *blk);
	int (*remove)(struct rt *rt, uint32_t number);
};

/* A fiber on its way to a reactor. */
struct rt_transfer {
	void *platform[2];
};

#define RT_LARGE_BUFFER_MIN (64 * KiB)
#define RT_LARGE_BUFFER_MAX (1 * MiB)

struct rt_disk_space;

struct rt_ops {
	uint64_t (*now_exact_ns)(struct rt *rt);
	uint64_t (*wall_ns)(struct rt *rt);
	void (*random)(struct rt *rt, void *data, size_t len_bytes);

	/* A stack with a gap below it; returns its lowest usable address, or NULL. */
	void *(*stack_map)(struct rt *rt, size_t size_bytes);
	void (*stack_unmap)(struct rt *rt, void *low, size_t size_bytes);
	/* The size of that gap if touching it does not fault: it is zero then, and the core checks that it stays so. Else 0. Or NULL. */
	size_t (*stack_unguarded_bytes)(const void *low);
	/* A range of any alignment whose content nobody needs: free the whole pages inside it, which stay mapped. Or NULL. */
	void (*memory_unneeded)(struct rt *rt, void *low, size_t size_bytes);
	/* Memory that suits a disk better than the heap's, for powers of two between the RT_LARGE_BUFFER limits. Never fails. Or both NULL. */
	void *(*large_buffer_new)(size_t size_bytes);
	void (*large_buffer_free)(void *buffer, size_t size_bytes);

	void (*post)(struct rt *target, void (*fn)(void *arg), void *arg);
	/* Has rt_core_receive() called on `target`, in order with posts. May be NULL where no node has several reactors. */
	void (*transfer)(struct rt *target, struct rt_transfer *transfer);
	/* From the control reactor: waits until `data` is between two turns, and keeps it there. Both NULL if the reactors share a thread. */
	void (*claim)(struct rt *data);
	void (*release)(struct rt *data);
	struct rt_reactor_stats (*stats)(struct rt *rt); /* or NULL */
	/* On that reactor: for how long its thread has had work so far, running or waiting for a processor. NULL: nobody helps. */
	uint64_t (*busy_ns)(struct rt *rt);
	bool checks_invariants; /* see struct rt_invariant */
	void (*offload)(struct rt *rt, void (*fn)(void *arg), void *arg);
	void (*offload_bulk)(struct rt *rt, void (*fn)(void *arg), void *arg);	  /* NULL: offload */
	void (*offload_request)(struct rt *rt, void (*fn)(void *arg), void *arg); /* NULL: offload */

	int (*disk_open)(struct rt *rt, const char *path, unsigned flags, uint64_t size_bytes,
			 struct rt_disk **out);
	void (*disk_close)(struct rt_disk *disk);
	/* A reader (helpers.h), with the platform's own fields set and the rest zero. It is only ever given to free(). */
	struct rt_disk *(*disk_reader_new)(struct rt_disk *disk);
	void (*disk_leave)(struct rt_disk *disk);      /* before it moves to another reactor; or NULL */
	bool (*disk_is_deleted)(struct rt_disk *disk); /* or NULL */
	bool (*disk_space)(struct rt_disk *disk, struct rt_disk_space *out); /* or NULL */
	int (*disk_allocate)(struct rt_disk *disk, uint64_t len_bytes, uint64_t offset_bytes);
	int (*disk_grow)(struct rt_disk *disk, uint64_t size_bytes);
	void (*disk_expect)(struct rt_disk *disk, uint64_t len_bytes, uint64_t offset_bytes); /* or NULL */
	void *(*scratch_attach)(struct rt_disk *disk, size_t *len_bytes);		      /* or NULL */
	void (*scratch_remove)(struct rt_disk *disk);
	int (*disk_probe)(struct rt *rt, const char *path, char *what, size_t what_size_bytes);
	void (*io_submit)(struct rt_io *io);
	bool (*io_try)(struct rt_io *io); /* or NULL */

	int (*listen)(struct rt *rt, const char *address, struct rt_listener **out);
	const char *(*listener_address)(const struct rt_listener *l);
	int (*accept)(struct rt_listener *l, struct rt_conn **out);
	void (*listener_close)(struct rt_listener *l);
	int (*connect)(struct rt *rt, const char *address, uint64_t deadline_ns, struct rt_conn **out);
	int (*recv)(struct rt_conn *c, void *data, size_t len_bytes, size_t *got_bytes);
	int (*send)(struct rt_conn *c, const struct rt_iovec *parts, size_t part_count);
	bool (*conn_is_behind)(const struct rt_conn *c);
	void (*conn_shutdown)(struct rt_conn *c);
	void (*conn_close)(struct rt_conn *c);
	const char *(*conn_peer)(const struct rt_conn *c);
	const char *(*conn_local)(const struct rt_conn *c);

	const struct rt_blk_ops *blk, *nbd; /* or NULL: not here */
};

#define RT_STACK_BYTES	   (64 * 1024)
#define RT_BIG_STACK_BYTES (256 * 1024)

/* What a node's reactors share for pacer.c and fairness.c. */
struct rt_pacer {
	_Atomic uint32_t pieces; /* under way */
	_Atomic uint64_t busy_since_ns, piece_ended_ns, clients_until_ns, rest_until_ns;
	_Atomic uint32_t share_percent;
	struct rt_pacer_work {
		_Atomic uint64_t resumed_ns, floor_booked_ns, outranked_until_ns;
		_Atomic uint32_t waiting;
	} works[PACER_WORKS];
	_Atomic uint64_t congested_until_ns[3]; /* by enum fairness_hops */
};

/* Less work is done sooner than a thread is woken and the fiber is back. */
#define RT_HELP_COST_MIN_BYTES (32 * KiB)

/* A reactor's own part of helpers.c. */
struct rt_load {
	uint64_t helpers; /* by index */
	uint64_t review_ns;
	uint64_t cost_min_bytes;		 /* the simulator lowers it */
	uint64_t reviewed_ns, busy_ns, switches; /* at the last review */
	uint64_t percent; /* of a thread that its work takes, wherever it runs; smoothed */
	_Atomic uint64_t helps;
	uint8_t last;			    /* the helper that was given out */
	uint32_t runs[1 + RT_REACTORS_MAX]; /* since the review, by fiber.guest */
};

/* The common head of a reactor. The fields are the core's; a platform sets now_ns and lag_ns, and reads the rest. */
struct rt {
	const struct rt_ops *ops;
	uint64_t now_ns;
	uint64_t lag_ns;       /* for how long before now_ns it was too busy to look for events */
	struct list run_queue; /* fibers that are ready, in order */
	struct list fibers;    /* all that have not ended, except */
	struct list trimmed;   /* those that have not run since rt_core_trim took their spare stack */
	uint64_t trimmed_count;
	struct list invariants;
	struct list loans, read_loans, spoiled_loans; /* of payload buffers (bufpool.c) */
	struct list free_stacks[2];		      /* pooled: normal, big */
	uint32_t free_stack_count[2];
	struct fiber *current;	  /* NULL on the loop's stack */
	struct rt_timer **timers; /* binary heap by deadline, from index 1 */
	size_t timer_count, timer_capacity;
	uint64_t timer_order;		/* of the last one armed */
	uint64_t fibers_live, switches; /* for metrics and leak checks */
	uint64_t tried_switches;	/* at the last rt_io_try() */
	void *loop_context[8];		/* where the loop's own registers rest, and sanitizer handles */
	struct rt_load load;

	uint64_t claims;	/* that it holds, by index; only the control reactor has any */
	uint64_t claim_count;	/* ever made on it */
	_Atomic bool is_wanted; /* a claim waits, so the turn ends after the running fiber */

	char apart[RT_CACHE_LINE_BYTES]; /* every reactor reads what follows */
	struct rt *control;		 /* of its node; may be itself */
	unsigned index;
	unsigned reactor_count; /* this and the next only in the control reactor */
	struct rt *reactors[RT_REACTORS_MAX];
	struct rt_pacer pacer; /* likewise */
	char pacer_apart[RT_CACHE_LINE_BYTES];
	struct {				    /* what the reviews of other reactors use (helpers.c) */
		_Atomic uint64_t occupied_until_ns; /* with work of its own */
		_Atomic uint64_t busy_until_ns;	    /* it wants helpers */
		_Atomic uint64_t
			owner; /* until when it is a reactor's helper, with that one's index in the low bits */
		_Atomic uint64_t helped_ns; /* that others have worked for it since its last review */
	} shown;
	char shown_apart[RT_CACHE_LINE_BYTES];
};

/* Common heads, embedded first by the platform's own structs. */
struct rt_disk {
	struct rt *rt;
	struct rt_disk_info info;
	uint64_t refused_ns;
	struct rt_disk_queue {
		uint32_t pending;
		uint32_t errors;		   /* in a row */
		uint64_t first_error_ns, error_ns; /* of those, and the last one */
		uint64_t error_from_bytes, error_to_bytes;
		uint64_t since_ns; /* the last completion, or the submission that found it empty */
	} queues[RT_IO_DISCARD + 1];
	struct rt_disk_trial { /* a read of another place, while one place keeps failing */
		struct rt_io io;
		struct rt_io *failed; /* ends after it, which keeps the disk open. NULL: there is no trial */
		uint8_t room[2 * RT_IO_ALIGN];
	} trial;
	struct rt_disk *readers[RT_REACTORS_MAX]; /* by helper; made at their first use */
	uint8_t chosen[3], turn;		  /* more helpers would each be woken for less */
};
struct rt_conn {
	struct rt *rt;
	_Atomic uint64_t steps; /* as in rt_conn_steps */
};

/* A platform's send calls this each time that the peer has taken some of it. */
static inline void rt_conn_step(struct rt_conn *c)
{
	atomic_fetch_add_explicit(&c->steps, 1, memory_order_relaxed);
}

struct rt_listener {
	struct rt *rt;
};
struct rt_blk {
	struct rt *rt;
	struct rt_blk_spec spec;
};

/* Ends a submitted request whose result is set. */
void rt_io_complete(struct rt_io *io);
/* For a disk that ends without rt_disk_close(). */
void rt_disk_readers_free(struct rt_disk *disk);

void rt_core_init(struct rt *rt, const struct rt_ops *ops);
/* Before either runs: `data` becomes a data reactor of `control`. */
void rt_core_join(struct rt *control, struct rt *data);
/* On the reactor that a fiber was sent to: makes it ready. */
void rt_core_receive(struct rt_transfer *transfer);
/* Frees pooled stacks. Fibers still alive are a bug in the caller's shutdown: asserts fibers_live == 0, except that a
 * simulated crash first calls rt_core_abandon. */
void rt_core_fini(struct rt *rt);
/* A crash: forget every fiber where it stands (its stack is reclaimed, nothing on it is run or freed) and every timer. */
void rt_core_abandon(struct rt *rt);

/* Give back the stack memory that the next `count` untrimmed fibers, in rotation, have touched below where they wait. A fiber that keeps running is
 * skipped for more and more rounds, since it would only fault the pages in again. */
void rt_core_trim(struct rt *rt, uint64_t count);

/* Fire due timers, then run fibers until none is ready or `max_switches` have run (0: no limit). True if some are still
 * ready. Sets rt_current() for the duration. */
bool rt_core_run(struct rt *rt, uint64_t max_switches);
/* When the next timer is due; UINT64_MAX if none is armed. */
uint64_t rt_core_next_deadline_ns(const struct rt *rt);
/* Set rt_current() around a completion callback run outside rt_core_run. Pass NULL to unset. */
void rt_core_enter(struct rt *rt);

#endif
