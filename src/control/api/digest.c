/* digest.c: see digest.h. */
#include "control/api/digest.h"

#include <openssl/evp.h>

void digest(const void *data, size_t len_bytes, uint8_t out[DIGEST_BYTES])
{
	if (!EVP_Digest(data, len_bytes, out, NULL, EVP_sha256(), NULL))
		mem_exhausted("a digest");
}
