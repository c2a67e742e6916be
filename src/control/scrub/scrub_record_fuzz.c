/* scrub_record_fuzz.c: any JSON as the record of a scrub, and as the settings. */
#include "control/scrub/scrub_record.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static struct scrub_record r, again;
	char *text = mem_printf("%.*s", (int)size, size ? (const char *)data : "");
	struct js *value = js_load(text, strlen(text));
	const struct scrub_settings settings = scrub_settings_decode(value);
	uint64_t due_ms;
	scrub_record_decode(value, &r);
	(void)scrub_due(&settings, &(struct scrub_subject){0}, &r, 1800000000000, &due_ms);
	assert(due_ms <= UINT64_MAX / NS_PER_MS);
	struct js *stored = scrub_record_encode(&r);
	scrub_record_decode(stored, &again);
	assert(again.finished_ms == r.finished_ms && again.last.range_count == r.last.range_count);
	js_free(stored);
	js_free(value);
	free(text);
	return 0;
}
