/* digest.h: SHA-256, of secrets that only have to be recognised and of requests that are compared, and bytes as text. From any thread. */
#ifndef OXBOW_CONTROL_API_DIGEST_H
#define OXBOW_CONTROL_API_DIGEST_H

#include "base/text.h"

#define DIGEST_BYTES 32

void digest(const void *data, size_t len_bytes, uint8_t out[DIGEST_BYTES]);
/* `out` gets 2 * count lower-case digits and a NUL. `count` is at least 1. */
void hex_print(const uint8_t *bytes, size_t count, char *out);
/* False unless `text` is exactly that. */
bool hex_parse(const char *text, uint8_t *bytes, size_t count);

/* Appends base64 for URLs, without padding (RFC 4648, section 5). */
void base64url_add(struct text *out, const void *data, size_t len_bytes);
/* Appends the bytes. False: it is not such text. */
bool base64url_decode(const char *text, size_t length, struct text *out);

#endif
