/* redact_fuzz.c: a secret is taken out whatever stands before and behind it. */
#include "base/redact.h"

#include "base/host_mask.h"

#define SECRET "DHHC-1:00:c2VjcmV0"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes);

/* The first byte says where in the rest it stands. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct text in = {0}, out = {0};
	size_t rest = len_bytes ? len_bytes - 1 : 0, at = rest ? data[0] % (rest + 1) : 0;
	text_add_bytes(&in, data + (len_bytes > 0), at);
	text_add(&in, SECRET);
	text_add_bytes(&in, data + (len_bytes > 0) + at, rest - at);
	redact(text_get(&in), &out);
	assert(strlen(text_get(&in)) < in.len_bytes || !strstr(text_get(&out), SECRET));
	host_mask(in.data, in.len_bytes);
	text_free(&in);
	text_free(&out);
	return 0;
}
