/* report_fuzz.c: whatever another node replies can be decoded, and a plain volume is the same after it was shown and decoded again. */
#include "control/api/health/report.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	const struct uuid from = {{1}};
	struct volume_report first, second;
	struct js *reply = js_load((const char *)data, len_bytes);
	assert(node_report_decode(reply).limit_reached);
	assert(strlen(pool_report_decode(reply, &from).name) <= POOL_NAME_MAX);
	volume_report_decode(reply, &from, &first);
	if (volume_report_is_plain(&first) && pool_name_check(first.name) == 0) {
		struct js *shown = volume_report_show(&first);
		volume_report_decode(shown, &from, &second);
		assert(volume_report_hash(&first) == volume_report_hash(&second));
		js_free(shown);
	}
	volume_report_clear(&first);
	js_free(reply);
	return 0;
}
