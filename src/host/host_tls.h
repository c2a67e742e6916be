/* host_tls.h: the kernel's TLS, for what a TCP connection sends. */
#ifndef OXBOW_HOST_HOST_TLS_H
#define OXBOW_HOST_HOST_TLS_H

#include "rt/rt.h"

/* From now on rt_send makes TLS 1.3 records with AES-128-GCM, numbered from 0. No send may be under way.
 * False: the kernel cannot, which is logged once, and sends stay as they were. Does not suspend. */
bool host_conn_encrypt(struct rt_conn *conn, const uint8_t key[16], const uint8_t iv[12]);

#endif
