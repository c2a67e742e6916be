/* smart_report_fuzz.c: whatever smartctl prints can be decoded, and a text without a verdict changes nothing. */
#include "daemon/smart_report.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct disk_health h = {.errors = 7};
	const bool has_health = smart_report_decode((const char *)data, len_bytes, &h);
	assert(has_health || (h.errors == 7 && !h.wear_percent && !h.is_failing));
	assert(h.errors <= INT64_MAX && !*h.device);
	assert((h.has_wear || !h.wear_percent) && h.wear_percent <= UINT8_MAX);
	assert(strlen(h.model) < sizeof(h.model) && strlen(h.serial) < sizeof(h.serial));
	return 0;
}
