/*
 * delay.h: for how long a connection's requests have been waiting at one of a server's limits.
 *
 * The waits of single requests say little: behind each, the client may have many more in its socket. So waits that follow each other
 * closely count as one delay.
 */
#ifndef OXBOW_DATA_FRONTEND_DELAY_H
#define OXBOW_DATA_FRONTEND_DELAY_H

#include "base/uuid.h"

#define DELAY_GAP_NS  NS_PER_S	     /* without a wait, after which a delay is over */
#define DELAY_LONG_NS (3 * NS_PER_S) /* from which on it is reported */

enum delay_limit { DELAY_REQUESTS, DELAY_PAYLOAD, DELAY_LIMITS };

/* Zero-filled: nothing has waited. The connection's reactor writes it, and any may read it. */
struct delay {
	_Atomic uint64_t since_ns;
	_Atomic uint32_t waiting;
	uint64_t until_ns;
};

/* Is given each long delay. `volume_id` is nil for a connection to no volume. Must not suspend. */
typedef void (*delay_fn)(void *ctx, enum delay_limit limit, const struct uuid *volume_id, uint64_t since_ns);

static inline void delay_begin(struct delay *d, uint64_t now_ns)
{
	if (d->waiting == 0 && now_ns >= d->until_ns)
		d->since_ns = now_ns;
	d->waiting++;
}

static inline void delay_end(struct delay *d, uint64_t now_ns)
{
	assert(d->waiting > 0);
	d->waiting--;
	d->until_ns = now_ns + DELAY_GAP_NS;
}

/* Reports those of one connection. */
static inline void delays_report(const struct delay delays[DELAY_LIMITS], uint64_t now_ns,
				 const struct uuid *volume_id, delay_fn fn, void *ctx)
{
	for (enum delay_limit limit = 0; limit < DELAY_LIMITS; limit++) {
		const uint64_t since_ns = delays[limit].waiting ? delays[limit].since_ns : now_ns;
		if (now_ns >= since_ns + DELAY_LONG_NS)
			fn(ctx, limit, volume_id, since_ns);
	}
}

#endif
