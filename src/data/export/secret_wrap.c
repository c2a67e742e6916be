/* secret_wrap.c: see secret_wrap.h. */
#include "data/export/secret_wrap.h"

#include "base/base64.h"

#include <limits.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

#define GROWTH_BYTES 16 /* padding and the integrity check */

/* `out` has room for in_bytes + GROWTH_BYTES. Returns its length; 0: the integrity check of unwrapping failed. */
static size_t wrap_run(const struct master_key *master, const char *label, bool is_wrapping, const void *in,
		       size_t in_bytes, void *out)
{
	uint8_t key[EVP_MAX_MD_SIZE];
	int out_bytes = 0;
	assert(in_bytes > 0 && in_bytes < INT_MAX - GROWTH_BYTES);
	char *purpose = mem_printf("oxbow.secret.%s", label);
	EVP_CIPHER_CTX *ctx = EVP_CIPHER_CTX_new();
	if (!ctx ||
	    !HMAC(EVP_sha256(), master->bytes, MASTER_KEY_BYTES, (const uint8_t *)purpose, strlen(purpose),
		  key, NULL) ||
	    !EVP_CipherInit_ex(ctx, EVP_aes_256_wrap_pad(), NULL, key, NULL, is_wrapping))
		mem_exhausted("a cipher");
	bool ok = EVP_CipherUpdate(ctx, out, &out_bytes, in, (int)in_bytes) > 0 && out_bytes > 0;
	EVP_CIPHER_CTX_free(ctx);
	/* TLS on this thread would take a queued error for its own. */
	ERR_clear_error();
	explicit_bzero(key, sizeof(key));
	free(purpose);
	return ok ? (size_t)out_bytes : 0;
}

char *secret_wrap(const struct master_key *master, const char *label, const char *secret)
{
	uint8_t *bytes = mem_alloc(strlen(secret) + GROWTH_BYTES);
	size_t len_bytes = wrap_run(master, label, true, secret, strlen(secret), bytes);
	if (!len_bytes)
		mem_exhausted("a cipher");
	char *text = base64_encode(bytes, len_bytes, mem_alloc(BASE64_TEXT_SIZE(len_bytes)));
	free(bytes);
	return text;
}

char *secret_unwrap(const struct master_key *master, const char *label, const char *wrapped)
{
	size_t length = strlen(wrapped), len_bytes = 0;
	uint8_t *bytes = mem_alloc(BASE64_BYTES_MAX(length) + 1);
	char *secret = mem_zalloc(BASE64_BYTES_MAX(length) + GROWTH_BYTES);
	if (base64_decode(wrapped, length, bytes, &len_bytes) != 0 || len_bytes == 0 ||
	    !wrap_run(master, label, false, bytes, len_bytes, secret)) {
		free(secret);
		secret = NULL;
	}
	free(bytes);
	return secret;
}
