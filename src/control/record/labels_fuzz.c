/* labels_fuzz.c: any text as a label selector, and as changes of labels. A selector that is accepted is in its final form. */
#include "control/record/labels.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	char first[LABEL_SELECTOR_SIZE], again[LABEL_SELECTOR_SIZE];
	struct node_why why;
	char *text = mem_printf("%.*s", (int)size, size ? (const char *)data : "");
	struct js *labels = js_load(text, strlen(text));
	if (labels && labels_check(labels, &why) == 0)
		assert(label_selector_matches("", labels));
	struct js *record = js_object();
	js_set_u64(record, "format", 1);
	const size_t max_bytes = 20 + size % 300, left_out = labels_keep(record, labels, max_bytes);
	char *kept = js_print(record, false);
	assert(strlen(kept) <= max_bytes);
	if (js_get(record, "labels"))
		assert(labels_check(js_get(record, "labels"), &why) == 0 &&
		       js_length(js_get(record, "labels")) + left_out == js_length(labels));
	free(kept);
	js_free(record);
	if (label_selector_parse(text, first, &why) == 0) {
		int err = label_selector_parse(first, again, &why);
		assert(err == 0 && strcmp(first, again) == 0);
		assert(strchr(first, '!') || !label_selector_matches(first, NULL));
	}
	js_free(labels);
	free(text);
	return 0;
}
