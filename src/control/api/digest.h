/* digest.h: SHA-256, of secrets that only have to be recognised and of requests that are compared. From any thread. */
#ifndef OXBOW_CONTROL_API_DIGEST_H
#define OXBOW_CONTROL_API_DIGEST_H

#include "base/base.h"

#define DIGEST_BYTES 32

void digest(const void *data, size_t len_bytes, uint8_t out[DIGEST_BYTES]);
/* `out` gets 2 * count lower-case digits and a NUL. `count` is at least 1. */
void hex_print(const uint8_t *bytes, size_t count, char *out);

#endif
