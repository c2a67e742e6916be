/* digest.c: see digest.h. */
#include "control/api/digest.h"

#include <gnutls/crypto.h>

void digest(const void *data, size_t len_bytes, uint8_t out[DIGEST_BYTES])
{
	int error = gnutls_hash_fast(GNUTLS_DIG_SHA256, data, len_bytes, out);
	if (error)
		mem_exhausted("a digest");
}
