/* past_record_fuzz.c: whatever the metastore holds, the next lists fit into it. */
#include "control/api/console/past_record.h"

#include "control/meta/meta.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes);

/* Takes `list`. */
static void size_check(struct js *list, size_t count_max, size_t max_bytes)
{
	char *text = js_print(list, false);
	assert(js_length(list) <= count_max && strlen(text) <= max_bytes);
	free(text);
	js_free(list);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct js *input = js_load((const char *)data, len_bytes);
	const struct js *list = js_get(input, "list");
	const struct sample sample = past_sample_at(js_get(input, "now"), 0);
	const uint64_t now_s = sample.of[SAMPLE_TIME_S];
	struct js *changes[] = {past_problems_observe(list, js_get(input, "conditions"), now_s),
				past_problems_outage(list, "a", "b", now_s / 2, now_s),
				past_messages_add(list, "a", "b", "c", now_s)};
	for (size_t i = 0; i < ARRAY_COUNT(changes); i++) {
		size_check(past_merge(list, changes[i]), PAST_ENTRIES_MAX, PAST_LIST_MAX_BYTES);
		js_free(changes[i]);
	}
	size_check(past_samples_add(list, &sample), PAST_SAMPLES_MAX, META_VALUE_MAX_BYTES - KiB);
	const struct forecast f = past_forecast(list, &sample);
	assert(f.window_s || !f.growth_bytes_per_day);
	js_free(input);
	return 0;
}
