/*
 * nbd_linger.c: a client that is slower than we are is served by the handful.
 *
 * The usual client reads one reply and sends one request. Served at once, each costs a receive, a send and a wake-up on both sides, and its reply
 * then lies in the socket behind all the others. But replies are read in order: who has not read the old ones is not waiting for a new one. So
 * the receiver sleeps for LINGER_NS before it asks the socket again, and takes what has gathered in one go.
 *
 * That is a bet (base/bet.h):
 *
 *     the client has read everything                        lost: it waits for us, or did while we slept
 *     fewer than LINGER_REQUESTS_MIN gathered               lost: nothing was saved
 *     a handful gathered                                    won
 *     more than that, or large ones                         lost: they come cheaply as it is, and the client may have filled its socket
 *
 * A client with one request at a time has always read everything when its next one comes, and is never kept waiting.
 */
#include "data/frontend/nbd/nbd_conn.h"

#define LINGER_NS	    (80 * NS_PER_US) /* 30 saved half as much processor time, 200 no more */
#define LINGER_REQUESTS_MIN 2
#define LINGER_REQUESTS_MAX 32
#define LINGER_BYTES_MAX    (128 * KiB)

static bool is_a_handful(const struct nbd_linger *l)
{
	return l->requests > 0 && l->requests <= LINGER_REQUESTS_MAX && l->bytes <= LINGER_BYTES_MAX;
}

/* Not through TLS: what has come may lie in the library, of which the socket knows nothing. */
void nbd_linger(struct nbd_conn *c)
{
	struct nbd_linger *l = &c->linger;
	bool was_handful = is_a_handful(l);
	if (l->is_open)
		bet_learn(&l->bet, was_handful && l->requests >= LINGER_REQUESTS_MIN);
	l->is_open = false;
	l->requests = l->bytes = 0;
	if (c->link.tls || !was_handful || !bet_wanted(&l->bet))
		return;
	if (!rt_conn_is_behind(c->link.conn)) {
		bet_learn(&l->bet, false);
		return;
	}
	l->is_open = true;
	c->shard->counts.lingers++;
	fiber_sleep(LINGER_NS);
}

void nbd_linger_count(struct nbd_conn *c, const struct nbd_command *command)
{
	c->linger.requests++;
	if (command->type == NBD_CMD_READ || command->type == NBD_CMD_WRITE)
		c->linger.bytes += u64_min(command->length, NBD_PAYLOAD_MAX);
}
