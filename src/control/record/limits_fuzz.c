/* limits_fuzz.c: any bytes as a volume's note of its limits: refused, or limits whose own note says the same again. */
#include "control/record/limits.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct engine_limits first, again;
	if (limits_note_decode(data, size, &first) != 0)
		return 0;
	char *note = limits_note_encode(&first);
	int err = limits_note_decode(note, strlen(note), &again);
	assert(err == 0 && memcmp(&first, &again, sizeof(first)) == 0);
	free(note);
	return 0;
}
