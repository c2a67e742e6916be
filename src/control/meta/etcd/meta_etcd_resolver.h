/*
 * meta_etcd_resolver.h: the addresses of etcd's members, looked up in the background.
 *
 * getaddrinfo() cannot be interrupted, and libcurl waits for it on the thread that all calls share. So libcurl is given addresses and
 * never looks up a name. A name keeps its last addresses while the name server is silent or failing.
 *
 * The table belongs to the process, so that a slow answer reaches a client that was opened after the question. It has at most one thread for
 * each name. Any thread may call; nothing blocks.
 */
#ifndef OXBOW_CONTROL_META_META_ETCD_RESOLVER_H
#define OXBOW_CONTROL_META_META_ETCD_RESOLVER_H

#include "base/base.h"

#define ETCD_ADDRESSES_SIZE 256

enum etcd_lookup {
	ETCD_LOOKUP_NUMERIC, /* the host is an address already */
	ETCD_LOOKUP_FOUND,   /* `out` has addresses with commas between them, IPv6 in brackets */
	ETCD_LOOKUP_PENDING, /* no answer yet: ask again */
	ETCD_LOOKUP_FAILED,  /* `out` says why */
};

enum etcd_lookup etcd_resolve(const char *host, char out[ETCD_ADDRESSES_SIZE]);

#endif
