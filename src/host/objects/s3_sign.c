/* s3_sign.c: AWS Signature Version 4, in the Authorization header. */
#include "host/objects/s3.h"

#include "base/hex.h"
#include "base/secret_text.h"

#include <openssl/hmac.h>
#include <stdio.h>

#define HASH_BYTES 32

void s3_encode(struct text *out, const char *text, bool keeps_slashes)
{
	for (; *text; text++) {
		bool is_alphanumeric = (*text >= 'a' && *text <= 'z') || (*text >= 'A' && *text <= 'Z') ||
				       (*text >= '0' && *text <= '9');
		if (is_alphanumeric || strchr("-._~", *text) || (*text == '/' && keeps_slashes))
			text_add_bytes(out, text, 1);
		else
			text_printf(out, "%%%02X", (unsigned char)*text);
	}
}

void s3_sha256_hex(const void *data, size_t len_bytes, char hex[65])
{
	uint8_t hash[HASH_BYTES];
	if (!EVP_Digest(data, len_bytes, hash, NULL, EVP_sha256(), NULL))
		mem_exhausted("a digest");
	hex_encode(hash, sizeof(hash), hex);
}

/* `out` may be the key. */
static void hmac(const void *key, size_t key_bytes, const char *text, uint8_t out[HASH_BYTES])
{
	if (!HMAC(EVP_sha256(), key, (int)key_bytes, (const uint8_t *)text, strlen(text), out, NULL))
		mem_exhausted("a signature");
}

void s3_sign(const struct s3_signing *s, struct text *out)
{
	struct text canonical = {0}, names = {0};
	text_printf(&canonical, "%s\n%s\n%s\n", s->method, s->path, s->query);
	for (size_t i = 0; i < s->header_count; i++) {
		assert(i == 0 || strcmp(s->headers[i - 1].name, s->headers[i].name) < 0);
		if (!s->headers[i].value)
			continue;
		text_printf(&canonical, "%s:%s\n", s->headers[i].name, s->headers[i].value);
		text_printf(&names, "%s%s", names.len_bytes ? ";" : "", s->headers[i].name);
	}
	text_printf(&canonical, "\n%s\n%s", text_get(&names), s->payload_hash);

	char hex[65], day[9];
	s3_sha256_hex(canonical.data, canonical.len_bytes, hex);
	snprintf(day, sizeof(day), "%.8s", s->time);
	char *scope = mem_printf("%s/%s/s3/aws4_request", day, s->region);
	char *to_sign = mem_printf("AWS4-HMAC-SHA256\n%s\n%s\n%s", s->time, scope, hex);
	char *secret = mem_printf("AWS4%s", s->secret_key);

	uint8_t key[HASH_BYTES];
	hmac(secret, strlen(secret), day, key);
	hmac(key, sizeof(key), s->region, key);
	hmac(key, sizeof(key), "s3", key);
	hmac(key, sizeof(key), "aws4_request", key);
	hmac(key, sizeof(key), to_sign, key);
	hex_encode(key, sizeof(key), hex);
	text_printf(out, "AWS4-HMAC-SHA256 Credential=%s/%s, SignedHeaders=%s, Signature=%s", s->access_key,
		    scope, text_get(&names), hex);

	secret_text_free(secret);
	free(to_sign);
	free(scope);
	text_free(&names);
	text_free(&canonical);
}
