/*
 * where.h: addresses as text, taken apart and compared; and whether a connection comes from this machine. Pure.
 */
#ifndef OXBOW_DATA_FRONTEND_WHERE_H
#define OXBOW_DATA_FRONTEND_WHERE_H

#include "base/base.h"

/* tcp:HOST:PORT or tcp:[HOST]:PORT taken apart, and the same without "tcp:". Points into the text. */
struct where {
	const char *host, *port;
	size_t host_bytes;
	bool is_v6;
};
struct where where_of(const char *address);
bool where_is_loopback(const struct where *w);
bool where_is_wildcard(const struct where *w); /* every address of the machine */
bool where_is_host(const struct where *w, const char *host);
bool where_is_same_host(const struct where *a, const struct where *b);

/* Does the peer come from an address of ours (rt_conn_local, rt_conn_peer)? It may be a proxy for a client elsewhere. */
bool where_is_near(const char *local, const char *peer);

#endif
