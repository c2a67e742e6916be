/*
 * nvme_wrap.h: encrypts a short message for another node that has the cluster secret, so that it can cross a connection without TLS.
 *
 * AES-256-GCM with a zero nonce. Each message has its own key: the HMAC-SHA-256 of "oxbow.wrap" and a random salt, keyed with the secret's bytes.
 * Nothing that is stored is wrapped, so the secret can be replaced. Nothing here suspends.
 */
#ifndef OXBOW_DATA_NVME_NVME_WRAP_H
#define OXBOW_DATA_NVME_NVME_WRAP_H

#include "data/nvme/nvme_secret.h"

struct rt;

/* Is sent with the message. */
struct nvme_wrap {
	uint8_t salt[16], tag[16];
};
static_assert(sizeof(struct nvme_wrap) == 32, "layout");

/* Encrypts `data` in place. The secret is set. */
void nvme_wrap(struct rt *rt, const struct nvme_secret *secret, void *data, size_t len_bytes,
	       struct nvme_wrap *out);
/* Decrypts it in place. OXE_PROTO: there is no secret, it is another one, or the message was changed. `data` is then zeroes. */
OX_CHECKED int nvme_unwrap(const struct nvme_secret *secret, void *data, size_t len_bytes,
			   const struct nvme_wrap *wrap);

#endif
