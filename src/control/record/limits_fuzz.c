/* limits_fuzz.c: any bytes as a volume's note of its limits and requests: refused, or such whose own note says the same again. */
#include "control/record/limits.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct engine_limits first, again;
	if (limits_note_decode(data, size, &first) != 0)
		return 0;
	struct volume_requests requests, requests_again;
	struct js *o = js_load((const char *)data, size);
	volume_requests_decode(o, &requests);
	js_free(o);
	char *note = limits_note_encode(&first, &requests);
	int err = limits_note_decode(note, strlen(note), &again);
	assert(err == 0 && memcmp(&first, &again, sizeof(first)) == 0);
	o = js_load(note, strlen(note));
	volume_requests_decode(o, &requests_again);
	/* In two parts, around the padding after `is_set_up`. */
	const size_t gap = offsetof(struct volume_requests, is_set_up) + sizeof(bool);
	const size_t rest = offsetof(struct volume_requests, image_hash);
	assert(memcmp(&requests, &requests_again, gap) == 0);
	assert(memcmp((char *)&requests + rest, (char *)&requests_again + rest, sizeof(requests) - rest) ==
	       0);
	js_free(o);
	free(note);
	return 0;
}
