/*
 * host_share.h: when a reactor that has helpers (host_share.c) gives them work.
 *
 * To hand a request over costs a note each way, and to wake a thread that sleeps costs more than most requests. So whoever has time does
 * everything himself, and with one request after another a reactor has. It shares once it has been at work for SHARE_AFTER_NS, from which
 * rest is taken off three times over: three quarters of the time, that is, or more. Waiting for a helper's copies is neither work nor rest.
 *
 * A helper is given no more than it is through with soon. What is too much for all of them the reactor does itself, and so none of them
 * stands still while another has too much.
 *
 * A helper only helps if it gets a processor, and if the client has enough in flight for two. Nobody can tell beforehand, so it is measured: now and
 * then the reactor does for one window what it does not prefer, and prefers from then on what moved more. While that stays the same it tries ever
 * more seldom. Pure: no clock, no I/O.
 */
#ifndef OXBOW_HOST_HOST_SHARE_H
#define OXBOW_HOST_HOST_SHARE_H

#include "base/base.h"

#define SHARE_AFTER_NS	    (100 * NS_PER_US)
#define SHARE_WORK_MAX_NS   (2 * SHARE_AFTER_NS) /* no more is remembered */
#define SHARE_REST_TIMES    3
#define SHARE_WINDOW_NS	    (10 * NS_PER_MS)
#define SHARE_STAY_MAX	    31u		/* windows between two trials */
#define SHARE_GAIN_MIN	    1.05	/* less is not worth a second processor */
#define SHARE_BACKLOG_BYTES (256 * KiB) /* of one helper: 30 to 50 us of its time */
#define SHARE_REQUEST_BYTES (4 * KiB)	/* what a request costs beside its bytes, in bytes */

struct host_load {
	uint64_t worked_ns; /* less rest */
	uint64_t noted_ns;  /* up to when */
};

static inline void load_work(struct host_load *l, uint64_t now_ns)
{
	l->worked_ns = u64_min(l->worked_ns + now_ns - l->noted_ns, SHARE_WORK_MAX_NS);
	l->noted_ns = now_ns;
}

static inline void load_rest(struct host_load *l, uint64_t now_ns)
{
	l->worked_ns -= u64_min(l->worked_ns, SHARE_REST_TIMES * (now_ns - l->noted_ns));
	l->noted_ns = now_ns;
}

/* For copies that helpers make. */
static inline void load_wait(struct host_load *l, uint64_t now_ns)
{
	l->noted_ns = now_ns;
}

static inline bool load_is_high(const struct host_load *l)
{
	return l->worked_ns >= SHARE_AFTER_NS;
}

/* Zero-fill prefers to be alone. */
struct host_trial {
	uint64_t began_ns, bytes; /* of this window: what disks and sends were asked to move */
	double bytes_per_ns;	  /* of the one before */
	uint32_t stay, stayed;	  /* windows until the next trial, and how many of them are over */
	bool prefers_help;
	bool is_on; /* this window is a trial: of what is not preferred */
};

static inline bool trial_wants_help(const struct host_trial *t)
{
	return t->prefers_help != t->is_on;
}

static inline void trial_judge(struct host_trial *t, double bytes_per_ns)
{
	double helped = t->prefers_help ? t->bytes_per_ns : bytes_per_ns;
	double alone = t->prefers_help ? bytes_per_ns : t->bytes_per_ns;
	bool helps = helped > alone * SHARE_GAIN_MIN;
	t->stay = helps == t->prefers_help ? (uint32_t)u64_min(2 * t->stay + 1, SHARE_STAY_MAX) : 0;
	t->prefers_help = helps;
	t->stayed = 0;
}

/* Once a turn. */
static inline void trial_tick(struct host_trial *t, uint64_t now_ns)
{
	if (now_ns - t->began_ns < SHARE_WINDOW_NS)
		return;
	double bytes_per_ns = (double)t->bytes / (double)(now_ns - t->began_ns);
	if (t->is_on)
		trial_judge(t, bytes_per_ns);
	t->is_on = !t->is_on && t->stayed++ >= t->stay;
	t->bytes_per_ns = bytes_per_ns;
	t->began_ns = now_ns;
	t->bytes = 0;
}

#endif
