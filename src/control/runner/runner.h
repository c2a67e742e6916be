/*
 * runner.h: the one loop that finds a node's background work and runs it: jobs, schedules, scrubs and cleanups.
 *
 * Each kind of work is a duty. Its `find` reads the records and offers what is due, and workers call its `work` for each offer. Nothing but the
 * records says what is to be done, so work that fails or is interrupted is simply found again. `find` is called only
 *
 *     at the time that it has named, after urgent news, or after a step of the wall clock
 *     after other news, or when a worker has run out of offers; but no sooner than rest_ns after its last call
 *
 *   who owns memory   a duty is its owner's, and must stay until duty_end or node_stop
 *   which reactor     the control reactor; nothing here suspends
 */
#ifndef OXBOW_CONTROL_RUNNER_RUNNER_H
#define OXBOW_CONTROL_RUNNER_RUNNER_H

#include "control/node/node.h"
#include "control/record/document.h"

enum {
	NEWS_RECORDS = 1,   /* any record has changed */
	NEWS_PLACEMENT = 2, /* a node, a pool, the leader, or where a volume is */
	NEWS_VOLUMES = 4,   /* a volume was deleted, or one that is served here has changed */
	NEWS_CLIENTS = 8,   /* the first handle on this node was opened, or the last was closed */
};
#define NEWS_OF(document_kind) (16u << (document_kind))

struct duty {
	/* The owner's, which may change them at any time. */
	const char *name;
	void *ctx;
	void (*find)(
		struct
		duty *d); /* must not suspend; node_facts() is not NULL. Earlier offers and times are forgotten */
	void (*work)(
		struct duty *d,
		const struct uuid *id); /* on a big stack, and begun only while the metastore is usable */
	void (*stop)(struct duty *d);	/* optional: the node stops, and waits for `work` to return */
	uint32_t news, urgent_news;
	uint64_t rest_ns;
	bool needs_no_metastore; /* without one, `work` goes on, and `find` is called every rest_ns, even with no facts */
	uint32_t parallel;	  /* workers; 0: one */
	uint32_t *shared_workers; /* optional: how many more may start, in all duties that point here */

	struct node *node;
	struct list link, workers;
	uint32_t worker_count;
	struct offer *offers;
	size_t offer_count, offers_taken;
	bool is_stale;
	uint64_t news_seen, urgent_news_seen, found_ns, found_wall_ns, due_ns, due_wall_ns;
};

void duty_start(struct node *n, struct duty *d);
/* Drops its offers. False: it still has workers, and stays. Not from its own `find`. */
bool duty_end(struct duty *d);
/* News that the runner cannot see. It is noticed within a second. */
void duty_wake(struct duty *d);

/* The lowest rank goes first. An id that a worker has is left out. `id` NULL: the duty has only one thing to do. */
void duty_offer(struct duty *d, const struct uuid *id, int64_t rank);
bool duty_has_offers(const struct duty *d);
/* Has `find` called by then at the latest. The wall clock may jump either way. */
void duty_due_at(struct duty *d, uint64_t wall_ns);
/* The same by the monotonic clock. */
void duty_due_in(struct duty *d, uint64_t ns);

#endif
