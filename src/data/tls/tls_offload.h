/*
 * tls_offload.h: lets the kernel encrypt what clients with a SHA-256 key send, which in the daemon are its connections to other nodes.
 *
 * The kernel takes over right after the handshake, before the first record of data. The library still receives, but must never send again: it would
 * reuse a nonce. So such a session sends no alert and no goodbye, and its sends fail once the peer has asked for a key update, which no node does.
 */
#ifndef OXBOW_DATA_TLS_TLS_OFFLOAD_H
#define OXBOW_DATA_TLS_TLS_OFFLOAD_H

#include "rt/rt.h"

/* As host_conn_encrypt. */
typedef bool tls_offload_fn(struct rt_conn *conn, const uint8_t key[16], const uint8_t iv[12]);
/* For the whole process, before its reactors start. */
void tls_offload_set(tls_offload_fn *fn);

#endif
