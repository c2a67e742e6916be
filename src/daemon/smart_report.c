/* smart_report.c: see smart_report.h. */
#include "daemon/smart_report.h"

#include "control/js.h"

#define COUNT_MAX UINT32_MAX /* so that no sum overflows */

static uint64_t count_of(const struct js *object, const char *key)
{
	uint64_t count;
	return js_u64(js_get(object, key), &count) ? u64_min(count, COUNT_MAX) : 0;
}

static const char *text_of(const struct js *object, const char *key)
{
	return js_text(js_get(object, key)) ?: "";
}

/* Vendors give an id different meanings, and smartctl's name says which one this model has. */
static void attribute_add(const struct js *attribute, struct disk_health *h)
{
	static const struct {
		uint64_t id;
		const char *name;
		bool is_life_left; /* else a number of errors */
	} known[] = {{5, "Reallocated_Sector_Ct"},	     {187, "Reported_Uncorrect"},
		     {187, "Uncorrectable_Error_Cnt"},	     {197, "Current_Pending_Sector"},
		     {198, "Offline_Uncorrectable"},	     {177, "Wear_Leveling_Count", true},
		     {202, "Percent_Lifetime_Remain", true}, {233, "Media_Wearout_Indicator", true}};
	h->is_failing |= strcmp(text_of(attribute, "when_failed"), "now") == 0 &&
			 js_true(js_get(js_get(attribute, "flags"), "prefailure"));
	for (size_t i = 0; i < ARRAY_COUNT(known); i++) {
		if (count_of(attribute, "id") != known[i].id ||
		    strcmp(text_of(attribute, "name"), known[i].name) != 0)
			continue;
		const uint64_t left = count_of(attribute, "value");
		if (!known[i].is_life_left) /* raw.value may have other counters in its upper bytes */
			h->errors += u64_min(strtoull(text_of(js_get(attribute, "raw"), "string"), NULL, 10),
					     COUNT_MAX);
		else if (left && left <= 100) /* 0: the disk does not keep it */
			h->wear_percent = u64_max(h->wear_percent, 100 - left);
	}
}

bool smart_report_decode(const char *text, size_t len_bytes, struct disk_health *out)
{
	struct js *root;
	char why[120];
	if (js_parse(text, len_bytes, &root, why, sizeof(why)) != 0)
		return false;
	const struct js *passed = js_get(js_get(root, "smart_status"), "passed");
	const struct js *attributes = js_get(js_get(root, "ata_smart_attributes"), "table");
	const struct js *nvme = js_get(root, "nvme_smart_health_information_log");
	const struct js *scsi = js_get(root, "scsi_error_counter_log");
	const bool has_health = js_is_bool(passed) || js_is_array(attributes);
	if (has_health) {
		out->is_failing = js_is_bool(passed) && !js_true(passed);
		out->wear_percent = u64_max(count_of(nvme, "percentage_used"),
					    count_of(root, "scsi_percentage_used_endurance_indicator"));
		out->wear_percent = u64_max(out->wear_percent,
					    count_of(js_get(root, "endurance_used"), "current_percent"));
		out->errors = count_of(nvme, "media_errors") + count_of(root, "scsi_grown_defect_list") +
			      count_of(js_get(scsi, "read"), "total_uncorrected_errors") +
			      count_of(js_get(scsi, "write"), "total_uncorrected_errors") +
			      count_of(js_get(scsi, "verify"), "total_uncorrected_errors");
		for (size_t i = 0; i < js_length(attributes); i++)
			attribute_add(js_at(attributes, i), out);
	}
	js_free(root);
	return has_health;
}
