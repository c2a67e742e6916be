/* reach_report_fuzz.c: any JSON as a node's report. What is decoded survives a round trip, and one report alone blames nobody. */
#include "control/peer/reach_report.h"

#include "control/js.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static const struct uuid author_id = {{1}};
	struct reach_report report, again;
	const struct reach_reports all = {1, &report};
	struct js *value = js_load(size ? (const char *)data : "", size);
	reach_report_decode(value, &author_id, &report);
	js_free(value);
	value = reach_report_encode(&report);
	reach_report_decode(value, &author_id, &again);
	js_free(value);
	assert(again.count == report.count && reach_verdict(&all, &author_id) == REACH_NOT_BLAMED);
	assert(again.denies_death == report.denies_death);
	for (uint32_t i = 0; i < report.count; i++) {
		const struct reach_entry *a = &report.entries[i], *b = &again.entries[i];
		assert(uuid_equal(&a->id, &b->id) && a->link == b->link && a->is_asked == b->is_asked);
		assert(a->is_dead == b->is_dead && a->refused_lease == b->refused_lease);
		assert(reach_verdict(&all, &a->id) == REACH_NOT_BLAMED);
	}
	return 0;
}
