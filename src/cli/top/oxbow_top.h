/*
 * oxbow_top.h: who is busy, and who waits, again and again.
 *
 *     oxbow_top.c         the loop: keys, the terminal, and what a program gets
 *     oxbow_top_read.c    the daemon's metrics, and what they say of the time since the last look
 *     oxbow_top_draw.c    a screen of text of any size
 *
 * It reads /metrics, because that costs the daemon's clients nothing to speak of, however many volumes there are.
 */
#ifndef OXBOW_CMD_OXBOW_TOP_H
#define OXBOW_CMD_OXBOW_TOP_H

#include "cli/oxbow_verbs.h"

#define TOP_NAME_MAX	256
#define TOP_BUCKETS_MAX 32

enum { TOP_READ, TOP_WRITE, TOP_DIRECTIONS };

struct top_volume {
	char name[TOP_NAME_MAX]; /* also of a snapshot that somebody reads */
	/* Since the daemon started, both directions together in the buckets. */
	double ops[TOP_DIRECTIONS], bytes[TOP_DIRECTIONS], seconds[TOP_DIRECTIONS], below[TOP_BUCKETS_MAX];
	/* Now */
	double in_flight, held, fill_done, fill_size;
	unsigned copies, copies_good; /* good: in sync, and it answers. 0: it lies in one pool */
	uint32_t members;	      /* by bit */
	unsigned asked;		      /* copies of which is known whether they answer */
	bool waits;
	char health[16], node[TOP_NAME_MAX]; /* "": a snapshot */
	bool is_elsewhere;		     /* another node serves it: only its health is known */
	/* Since the last look, a second; latencies in seconds, 0: nothing passed */
	double ops_s[TOP_DIRECTIONS], bytes_s[TOP_DIRECTIONS], latency[TOP_DIRECTIONS], latency_99;
};

struct top_pool {
	char name[TOP_NAME_MAX];
	double free, size;
	bool is_up;
};

struct top_look {
	double at_s; /* on a clock that only goes forward */
	double cpu_seconds, resident, cpu_share;
	double bounds[TOP_BUCKETS_MAX]; /* of the buckets, in seconds */
	unsigned bound_count;
	struct top_volume *volumes;
	struct top_pool *pools;
	size_t volume_count, pool_count, last_volume;
	struct text reasons; /* a line for whatever is not served */
	bool is_ready;
	char node[TOP_NAME_MAX]; /* that was asked */
};

/* ---- oxbow_top_read.c ---- */

/* The HTTP status, or 0 if the daemon did not answer. Unless it is 200, `why` says more. `before` may be NULL. */
int top_look_take(struct client *client, const struct top_look *before, struct top_look *out, char why[256]);
void top_look_free(struct top_look *look);

/* ---- oxbow_top_draw.c ---- */

enum top_order { TOP_BY_OPS, TOP_BY_BYTES, TOP_BY_LATENCY, TOP_BY_NAME, TOP_ORDERS };
extern const char *const top_order_names[TOP_ORDERS];

struct top_view {
	enum top_order order;
	size_t first; /* volume on the screen */
	unsigned columns, rows;
	bool is_screen;	  /* bold words, and as many lines as there are rows; else all volumes, as text */
	const char *away; /* why the daemon does not answer; NULL: it does */
};
/* The volumes in that order, the busiest first; to be free()d. */
const struct top_volume **top_sorted(const struct top_look *look, enum top_order order);
/* Lines that are no longer than the columns, each ended with a newline. Moves view->first if it is beyond the end. */
void top_draw(const struct top_look *look, struct top_view *view, struct text *out);

#endif
