/* digest.c: see digest.h. */
#include "control/api/digest.h"

#include <openssl/evp.h>
#include <stdio.h>

void digest(const void *data, size_t len_bytes, uint8_t out[DIGEST_BYTES])
{
	if (!EVP_Digest(data, len_bytes, out, NULL, EVP_sha256(), NULL))
		mem_exhausted("a digest");
}

void hex_print(const uint8_t *bytes, size_t count, char *out)
{
	for (size_t i = 0; i < count; i++)
		snprintf(out + 2 * i, 3, "%02x", bytes[i]);
}
