/* smart_report.c: see smart_report.h. */
#include "daemon/smart_report.h"

#include "base/text.h"
#include "control/js.h"

#define COUNT_MAX UINT32_MAX /* so that no sum overflows */

#define NVME_WARNS_OF_TEMPERATURE 0x02u /* too high or too low */
#define SCSI_ASC_WARNING	  0x0bu
#define COLD_CELSIUS		  20u  /* no disk's upper limit is below it */
#define CELSIUS_MAX		  200u /* more is a sensor's fault */

static uint64_t count_of(const struct js *object, const char *key)
{
	uint64_t count;
	return js_u64(js_get(object, key), &count) ? u64_min(count, COUNT_MAX) : 0;
}

static const char *text_of(const struct js *object, const char *key)
{
	return js_text(js_get(object, key)) ?: "";
}

static bool is_one_of(const char *name, const char *const *names)
{
	while (*names && strcmp(name, *names) != 0)
		names++;
	return *names != NULL;
}

#define IS_ONE_OF(name, ...) is_one_of(name, (const char *const[]){__VA_ARGS__, NULL})

static void wear_add(struct disk_health *h, uint64_t percent)
{
	h->has_wear = true;
	h->wear_percent = u64_max(h->wear_percent, percent);
}

static void wear_add_member(struct disk_health *h, const struct js *object, const char *key)
{
	uint64_t percent;
	if (js_u64(js_get(object, key), &percent))
		wear_add(h, u64_min(percent, UINT8_MAX));
}

/* ---- ATA. Vendors give an id different meanings, and its name in smartmontools' drivedb.h says which one this model has. ---- */

struct attribute {
	uint64_t id, value, raw;
	const char *name;
	bool is_prefailure, fails_now;
};

static struct attribute attribute_of(const struct js *o)
{
	/* raw.value may have other counters in its upper bytes. */
	const uint64_t raw = strtoull(text_of(js_get(o, "raw"), "string"), NULL, 10);
	return (struct attribute){.id = count_of(o, "id"),
				  .value = count_of(o, "value"),
				  .raw = u64_min(raw, COUNT_MAX),
				  .name = text_of(o, "name"),
				  .is_prefailure = js_true(js_get(js_get(o, "flags"), "prefailure")),
				  .fails_now = strcmp(text_of(o, "when_failed"), "now") == 0};
}

/* Not Current_Pending_ECC_Cnt, which flips between 0 and 1 on a healthy Crucial MX500. */
static bool counts_errors(const struct attribute *a)
{
	switch (a->id) {
	case 5:
		return IS_ONE_OF(a->name, "Reallocated_Sector_Ct", "Reallocated_Block_Count",
				 "Reallocate_NAND_Blk_Cnt", "Realloc_Flash_Blocks_Ct", "Retired_Block_Count",
				 "Retried_Blk_Ct", "New_Bad_Blk_Count", "New_Bad_Block_Count",
				 "Later_Bad_Block", "Runtime_Bad_Block");
	case 160:
	case 187:
		return IS_ONE_OF(a->name, "Reported_Uncorrect", "Reported_Uncorr_Errors",
				 "Reported_UE_Counts", "Uncorrectable_Error_Cnt", "Uncorrectable_ECC_Ct",
				 "Uncorrectable_Sectors", "Total_Unc_NAND_Reads");
	case 197:
	case 198:
		return IS_ONE_OF(a->name, "Current_Pending_Sector", "Pending_Sector_Count",
				 "Total_Unc_Read_Failures", "Offline_Uncorrectable",
				 "Offline_UErr_Media_Scan", "Uncor_Read_Error_Ct", "Uncorrectable_Sector_Ct");
	default:
		return false;
	}
}

static void attribute_wear_add(const struct attribute *a, bool is_phison, struct disk_health *h)
{
	if ((a->id == 177 && IS_ONE_OF(a->name, "Wear_Leveling_Count")) ||
	    (a->id == 233 && IS_ONE_OF(a->name, "Media_Wearout_Indicator"))) {
		/* smartctl gives these names to unknown models too, which may keep another counter there, with a value of 0. */
		if (a->value <= 100 && (a->value || (a->is_prefailure && a->raw)))
			wear_add(h, 100 - a->value);
	} else if (IS_ONE_OF(a->name, "Percent_Lifetime_Used", "Perc_Rated_Life_Used", "Percent_Life_Used",
			     "Drive_Life_Used%", "DriveLife_Used%")) {
		if (a->raw <= UINT8_MAX)
			wear_add(h, a->raw);
	} else if (IS_ONE_OF(a->name, "SSD_Life_Left", "SSD_Life_Left_Perc", "SSD_Remaining_Life_Perc",
			     "Percent_Lifetime_Remain", "Percent_Life_Remaining", "Perc_Rated_Life_Remain",
			     "PCT_Life_Remaining", "Remaining_Lifetime_Perc", "Remaining_Life",
			     "Life_Remaining_Percent", "Lifetime_Left", "Lifetime_Remaining%",
			     "Drive_Life_Remaining%", "DriveLife_Remaining%", "Sys_Percent_Life_Remain")) {
		/* Most count the value down to 0. Some have the life left in the raw number, and a value that is fixed or counts up. */
		const bool prefers_raw = is_phison || IS_ONE_OF(a->name, "Remaining_Lifetime_Perc");
		const bool value_is_fixed = !a->value || a->value >= 100;
		const bool raw_is_left = a->raw ? prefers_raw || (a->id == 248 && value_is_fixed) ||
							  (!a->value && a->raw < 100)
						: prefers_raw && value_is_fixed;
		if (raw_is_left && a->raw <= 100)
			wear_add(h, 100 - a->raw);
		else if (a->value <= 100)
			wear_add(h, 100 - a->value);
	}
}

static void ata_add(const struct js *root, const struct js *attributes, struct disk_health *h)
{
	bool is_phison = false, fails_by_heat = false, fails_otherwise = false;
	for (size_t i = 0; i < js_length(attributes); i++) {
		const struct attribute a = attribute_of(js_at(attributes, i));
		is_phison |= a.id == 218 && IS_ONE_OF(a.name, "CRC_Error_Count");
	}
	for (size_t i = 0; i < js_length(attributes); i++) {
		const struct attribute a = attribute_of(js_at(attributes, i));
		const bool is_temperature = (a.id == 190 || a.id == 194) && strstr(a.name, "Temp");
		h->is_hot |= a.fails_now && is_temperature;
		fails_by_heat |= a.fails_now && a.is_prefailure && is_temperature;
		fails_otherwise |= a.fails_now && a.is_prefailure && !is_temperature;
		h->errors += counts_errors(&a) ? a.raw : 0;
		attribute_wear_add(&a, is_phison, h);
	}
	h->is_failing = fails_otherwise || (h->is_failing && !fails_by_heat);

	/* The standard's own indicator, which needs no knowledge of the model. */
	const struct js *pages = js_get(js_get(root, "ata_device_statistics"), "pages");
	for (size_t i = 0; i < js_length(pages); i++) {
		const struct js *first = js_at(js_get(js_at(pages, i), "table"), 0);
		if (count_of(js_at(pages, i), "number") == 7 && count_of(first, "offset") == 8)
			wear_add_member(h, first, "value");
	}
}

/* ---- NVMe and SCSI. smartctl clears `passed` for any warning, also for one about the disk's surroundings. ---- */

static void nvme_add(const struct js *root, struct disk_health *h)
{
	const struct js *log = js_get(root, "nvme_smart_health_information_log");
	const uint64_t warnings = count_of(js_get(js_get(root, "smart_status"), "nvme"), "value") |
				  count_of(log, "critical_warning");
	uint64_t celsius;
	const struct js *said = js_get(js_get(root, "temperature"), "current") ?: js_get(log, "temperature");
	const bool is_cold = said && (!js_u64(said, &celsius) || celsius < COLD_CELSIUS);
	h->is_hot |= (warnings & NVME_WARNS_OF_TEMPERATURE) && !is_cold;
	h->is_failing &= warnings != NVME_WARNS_OF_TEMPERATURE;
	h->errors += count_of(log, "media_errors");
	wear_add_member(h, log, "percentage_used");
}

static void scsi_add(const struct js *root, struct disk_health *h)
{
	const struct js *status = js_get(js_get(root, "smart_status"), "scsi");
	const struct js *log = js_get(root, "scsi_error_counter_log");
	const uint64_t ascq = count_of(status, "asc") == SCSI_ASC_WARNING ? count_of(status, "ascq") : 0;
	const uint64_t trip_celsius = count_of(js_get(root, "temperature"), "drive_trip");
	/* 1 and 0x0a to 0x11 are limits of temperature and humidity, of which 1, 0x0a and 0x0c are heat. */
	h->is_failing &= ascq != 1 && (ascq < 0x0a || ascq > 0x11);
	h->is_hot |= ascq == 1 || ascq == 0x0a || ascq == 0x0c ||
		     (trip_celsius >= COLD_CELSIUS && h->temperature_celsius >= trip_celsius);
	h->errors += count_of(root, "scsi_grown_defect_list") +
		     count_of(js_get(log, "read"), "total_uncorrected_errors") +
		     count_of(js_get(log, "write"), "total_uncorrected_errors") +
		     count_of(js_get(log, "verify"), "total_uncorrected_errors");
	wear_add_member(h, root, "scsi_percentage_used_endurance_indicator");
}

/* ---- the report ---- */

static void name_take(char *to, size_t size_bytes, const char *said)
{
	if (*said)
		(void)text_value_trim(to, size_bytes, said);
}

bool smart_report_decode(const char *text, size_t len_bytes, struct disk_health *out)
{
	struct js *root;
	char why[120];
	if (js_parse(text, len_bytes, &root, why, sizeof(why)) != 0)
		return false;
	const struct js *passed = js_get(js_get(root, "smart_status"), "passed");
	const struct js *attributes = js_get(js_get(root, "ata_smart_attributes"), "table");
	const bool has_health = js_is_bool(passed) || js_is_array(attributes);
	if (has_health) {
		const uint64_t celsius =
			count_of(js_get(root, "temperature"), "current")
				?: count_of(js_get(root, "nvme_smart_health_information_log"), "temperature");
		name_take(out->model, sizeof(out->model), text_of(root, "model_name"));
		name_take(out->serial, sizeof(out->serial), text_of(root, "serial_number"));
		out->temperature_celsius = celsius <= CELSIUS_MAX ? celsius : 0;
		out->is_failing = js_is_bool(passed) && !js_true(passed);
		out->is_hot = out->has_wear = false;
		out->wear_percent = out->errors = 0;
		nvme_add(root, out);
		scsi_add(root, out);
		ata_add(root, attributes, out);
		/* For ATA this is smartctl's guess from an attribute's value, which is wrong for the models above. */
		if (!js_length(attributes))
			wear_add_member(out, js_get(root, "endurance_used"), "current_percent");
	}
	js_free(root);
	return has_health;
}
