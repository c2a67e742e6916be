/*
 * meta_pace.h: how a client and its user adapt to a store that others share, where requests are costly and may take seconds.
 *
 * Such a store ends a lease late if it has been slow, or if the holder can be shown to run. That is within meta.h, which promises
 * only how long a lease lasts at least. So a holder may renew rarely, and go on with a lease whose promised time has passed.
 *
 * All of it belongs to the client's reactor, and no function here suspends.
 */
#ifndef OXBOW_CONTROL_META_META_PACE_H
#define OXBOW_CONTROL_META_META_PACE_H

#include "control/meta/meta.h"

enum meta_holder {
	META_HOLDER_UNKNOWN, /* it cannot be asked */
	META_HOLDER_RUNS,
	META_HOLDER_SILENT,
};

struct meta_pace {
	/* Set by the user, until the client is closed. Asks the holder of an overdue lease directly, and suspends. NULL: UNKNOWN. */
	enum meta_holder (*holder_ask)(void *ctx, uint64_t lease, uint64_t timeout_ns);
	void *ctx;
	uint64_t
		patience_ns; /* for how long a holder that runs may fail to renew, if that is longer than its lease */

	/* Set by the form. */
	bool is_failing; /* the store cannot be used, and not just because it is slow */
	uint32_t calls;	 /* reads and changes that wait for it */
	uint64_t call_ended_ns;
	uint64_t answered_ns;		    /* when the store last answered a request */
	uint64_t slowest_ns, slowest_at_ns; /* a slow request, and when it ended */
};

/* NULL: this form needs none of this. It lives as long as the client. */
struct meta_pace *meta_pace_of(const struct meta *m);

/* For forms: a request has taken so long. */
void meta_pace_note(struct meta_pace *pace, uint64_t took_ns, uint64_t now_ns);
/* How long the slowest recent request took. It halves every 15 s. */
uint64_t meta_pace_slowest_ns(const struct meta_pace *pace, uint64_t now_ns);
/* What a holder is given on top of its time, because requests are slow. */
uint64_t meta_pace_slack_ns(const struct meta_pace *pace, uint64_t now_ns);

/* Is a slow store being waited for, or was it a moment ago? */
bool meta_pace_is_delaying(const struct meta_pace *pace, uint64_t now_ns);

/* The client is about to be closed: calls that wait for a slow store end within a few seconds. Harmless for any form, and if repeated. */
void meta_hurry(struct meta *m);

#endif
