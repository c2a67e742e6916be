/* nvme_wrap.c: see nvme_wrap.h. */
#include "data/nvme/nvme_wrap.h"

#include "base/err.h"
#include "data/tls/tls.h"

#include <limits.h>
#include <openssl/err.h>
#include <openssl/evp.h>

#define LABEL "oxbow.wrap"

/* False: the tag is wrong. */
static bool cipher_run(const struct nvme_secret *secret, bool is_wrapping, void *data, size_t len_bytes,
		       struct nvme_wrap *wrap)
{
	static const uint8_t nonce[12];
	uint8_t salted[sizeof(LABEL) - 1 + sizeof(wrap->salt)], key[32], rest[EVP_MAX_BLOCK_LENGTH];
	int out_bytes;
	assert(nvme_secret_is_set(secret) && len_bytes < INT_MAX);
	memcpy(salted, LABEL, sizeof(LABEL) - 1);
	memcpy(salted + sizeof(LABEL) - 1, wrap->salt, sizeof(wrap->salt));

	EVP_CIPHER_CTX *ctx = EVP_CIPHER_CTX_new();
	if (!ctx || tls_hmac(TLS_SHA256, secret->key, secret->len_bytes, salted, sizeof(salted), key) ||
	    !EVP_CipherInit_ex(ctx, EVP_aes_256_gcm(), NULL, key, nonce, is_wrapping))
		mem_exhausted("a cipher");
	bool ok = (is_wrapping ||
		   EVP_CIPHER_CTX_ctrl(ctx, EVP_CTRL_AEAD_SET_TAG, sizeof(wrap->tag), wrap->tag)) &&
		  (!len_bytes || EVP_CipherUpdate(ctx, data, &out_bytes, data, (int)len_bytes)) &&
		  EVP_CipherFinal_ex(ctx, rest, &out_bytes) &&
		  (!is_wrapping ||
		   EVP_CIPHER_CTX_ctrl(ctx, EVP_CTRL_AEAD_GET_TAG, sizeof(wrap->tag), wrap->tag));
	EVP_CIPHER_CTX_free(ctx);
	ERR_clear_error(); /* TLS on this thread would take a queued error for its own */
	explicit_bzero(key, sizeof(key));
	return ok;
}

void nvme_wrap(struct rt *rt, const struct nvme_secret *secret, void *data, size_t len_bytes,
	       struct nvme_wrap *out)
{
	rt_random(rt, out->salt, sizeof(out->salt));
	if (!cipher_run(secret, true, data, len_bytes, out))
		mem_exhausted("a cipher");
}

int nvme_unwrap(const struct nvme_secret *secret, void *data, size_t len_bytes, const struct nvme_wrap *wrap)
{
	struct nvme_wrap given = *wrap;
	if (nvme_secret_is_set(secret) && cipher_run(secret, false, data, len_bytes, &given))
		return 0;
	explicit_bzero(data, len_bytes);
	return OXE_PROTO;
}
