/*
 * aes_gcm.h: AES-GCM for one message after another, from the library that is fastest at it.
 *
 * That is intel-ipsec-mb if Oxbow was built with it, and libcrypto otherwise. Before OpenSSL 3.1, libcrypto uses no VAES.
 * An object serves one thread at a time, which may change between any two calls. Nothing suspends. False means that the library has failed.
 */
#ifndef OXBOW_DATA_TLS_AES_GCM_H
#define OXBOW_DATA_TLS_AES_GCM_H

#include "base/base.h"

#define AES_GCM_NONCE_BYTES 12u
#define AES_GCM_TAG_BYTES   16u

struct aes_gcm;

/* `key_bytes` is 16 or 32. The first call of a process takes some milliseconds, and a big stack. NULL: no memory. */
struct aes_gcm *aes_gcm_new(const uint8_t *key, size_t key_bytes, bool seals);
/* Wipes the key. NULL is harmless. */
void aes_gcm_free(struct aes_gcm *g);

/* `head` is authenticated, and not encrypted. */
OX_CHECKED bool aes_gcm_begin(struct aes_gcm *g, const uint8_t nonce[AES_GCM_NONCE_BYTES],
			      const uint8_t *head, size_t head_bytes);
/* The next bytes of the message, any number of them. `to` may be `from`. */
OX_CHECKED bool aes_gcm_run(struct aes_gcm *g, uint8_t *to, const uint8_t *from, size_t len_bytes);
/* Writes the tag if `g` seals. Otherwise it checks the tag, and is false for a forged message too. */
OX_CHECKED bool aes_gcm_end(struct aes_gcm *g, uint8_t tag[AES_GCM_TAG_BYTES]);

#endif
