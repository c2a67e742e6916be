/* secret_text_fuzz.c: any file gives a secret or a cause, and a secret that was found is found again by itself. */
#include "base/secret_text.h"
#include "base/text.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	for (enum secret_kind kind = 0; kind < SECRET_KINDS; kind++) {
		const char *cause = NULL;
		char *secret = secret_text_find(kind, data, len_bytes, &cause);
		assert(!secret != !cause);
		if (!secret)
			continue;
		char *again = secret_text_find(kind, secret, strlen(secret), &cause);
		assert(text_is_printable(secret) && again && strcmp(again, secret) == 0);
		secret_text_free(again);
		secret_text_free(secret);
	}
	return 0;
}
