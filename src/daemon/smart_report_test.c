/* smart_report_test.c: the members of smartctl's JSON that say how a disk is. In these texts ' stands for ". */
#include "daemon/smart_report.h"

#include "base/test.h"

#include <stdio.h>

#define PASSED "{'smart_status':{'passed':true},"
#define ATA    PASSED "'ata_smart_attributes':{'table':["

static struct disk_health h;

static bool decodes(const char *text)
{
	char *json = mem_strdup(text);
	for (char *quote; (quote = strchr(json, '\''));)
		*quote = '"';
	const bool has_health = smart_report_decode(json, strlen(json), &h);
	free(json);
	return has_health;
}

TEST(an_nvme_disk_reports_wear_and_media_errors_and_its_other_errors_do_not_count)
{
	CHECK(decodes(PASSED "'nvme_smart_health_information_log':{'percentage_used':93,'media_errors':7,"
			     "'num_err_log_entries':62}}"));
	CHECK(!h.is_failing && h.wear_percent == 93 && h.errors == 7);
	CHECK(decodes("{'smart_status':{'passed':false,'nvme':{'value':4}}}"));
	CHECK(h.is_failing && !h.wear_percent && !h.errors);
}

TEST(a_scsi_disk_reports_defects_and_the_errors_that_it_could_not_correct)
{
	CHECK(decodes(PASSED "'scsi_grown_defect_list':5,'scsi_percentage_used_endurance_indicator':4,"
			     "'scsi_error_counter_log':{'read':{'total_errors_corrected':1410362924,"
			     "'total_uncorrected_errors':2},'write':{'total_uncorrected_errors':1}}}"));
	CHECK(!h.is_failing && h.wear_percent == 4 && h.errors == 8);
}

TEST(an_ata_attribute_counts_only_under_its_known_name_and_heat_is_no_failure)
{
	CHECK(decodes(ATA
		      "{'id':1,'name':'Raw_Read_Error_Rate','raw':{'value':83905456,'string':'83905456'}},"
		      "{'id':5,'name':'Reallocated_Sector_Ct','raw':{'value':4294967299,'string':'3 (0 1)'}},"
		      "{'id':177,'name':'Wear_Leveling_Count','value':8},"
		      "{'id':190,'name':'Airflow_Temperature_Cel','when_failed':'now','flags':{'prefailure':"
		      "false}},"
		      "{'id':198,'name':'Host_Reads_GiB','raw':{'value':900,'string':'900'}},"
		      "{'id':230,'name':'Media_Wearout_Indicator','value':1}]}}"));
	CHECK(!h.is_failing && h.wear_percent == 92 && h.errors == 3);
	CHECK(decodes(
		ATA
		"{'id':10,'name':'Spin_Retry_Count','when_failed':'now','flags':{'prefailure':true}}]}}"));
	CHECK(h.is_failing);
}

TEST(each_family_of_sata_disks_has_its_own_way_to_count_wear)
{
	enum { UNKNOWN = 999 };
	static const char phison[] = "{'id':218,'name':'CRC_Error_Count'},";
	static const struct {
		size_t id;
		const char *name;
		unsigned value, raw, wear_percent;
		const char *before;
	} disks[] = {
		{202, "Percent_Lifetime_Remain", 100, 0, 0},
		{202, "Percent_Lifetime_Remain", 5, 95, 95},
		{202, "Percent_Lifetime_Remain", 0, 100, 100},
		{202, "Percent_Lifetime_Remain", 0, 140, 100},
		{202, "Perc_Rated_Life_Used", 8, 92, 92},
		{231, "SSD_Life_Left", 3, 3, 97},
		{231, "SSD_Life_Left", 96, 0, 4},
		{231, "SSD_Life_Left", 100, 0, 0},
		{231, "SSD_Life_Left", 0, 0, 100},
		{231, "SSD_Life_Left", 3, 97, 3, phison},
		{231, "SSD_Life_Left", 0, 100, 0, phison},
		{231, "SSD_Life_Left", 100, 6, 94, phison},
		{169, "Remaining_Lifetime_Perc", 100, 7, 93},
		{169, "Remaining_Lifetime_Perc", 100, 0, 100},
		{209, "Remaining_Lifetime_Perc", 0, 100, 0},
		{245, "Percent_Life_Remaining", 9, 9, 91},
		{248, "Remaining_Life", 100, 4, 96},
		{233, "Media_Wearout_Indicator", 1, 0, 99},
		{233, "Media_Wearout_Indicator", 0, 31000, UNKNOWN},
		{177, "Wear_Leveling_Count", 0, 3, UNKNOWN},
		{231, "Temperature_Celsius", 3, 3, UNKNOWN},
	};
	for (size_t i = 0; i < ARRAY_COUNT(disks); i++) {
		char text[400];
		snprintf(text, sizeof(text),
			 ATA "%s{'id':%zu,'name':'%s','value':%u,'raw':{'string':'%u'}}]},'endurance_used':{'"
			     "current_percent':55}}",
			 disks[i].before ?: "", disks[i].id, disks[i].name, disks[i].value, disks[i].raw);
		CHECK(decodes(text) && !h.is_failing);
		CHECK_EQ(h.has_wear ? h.wear_percent : UNKNOWN, disks[i].wear_percent);
	}
	CHECK(decodes(
		ATA
		"]},'ata_device_statistics':{'pages':[{'number':7,'table':[{'offset':8,'value':91}]}]}}"));
	CHECK_EQ(h.wear_percent, 91);
}

TEST(retired_blocks_count_under_each_vendors_name_but_a_counter_that_flips_does_not)
{
	CHECK(decodes(ATA "{'id':5,'name':'Reallocate_NAND_Blk_Cnt','raw':{'string':'40'}},"
			  "{'id':197,'name':'Current_Pending_ECC_Cnt','raw':{'string':'1'}}]}}"));
	CHECK_EQ(h.errors, 40);
	CHECK(decodes(ATA "{'id':5,'name':'Retired_Block_Count','raw':{'string':'2'}}]}}"));
	CHECK_EQ(h.errors, 2);
}

TEST(a_hot_disk_of_any_kind_is_not_failing_unless_it_has_another_fault)
{
#define FAILED "{'smart_status':{'passed':false,"
	CHECK(decodes(FAILED "'nvme':{'value':2}},'temperature':{'current':84}}"));
	CHECK(h.is_hot && !h.is_failing && h.temperature_celsius == 84);
	CHECK(decodes(FAILED "'nvme':{'value':3}},'temperature':{'current':84}}") && h.is_hot &&
	      h.is_failing);
	CHECK(decodes(FAILED "'nvme':{'value':2}},'temperature':{'current':-9}}") && !h.is_hot &&
	      !h.is_failing);
	CHECK(decodes(FAILED "'scsi':{'asc':11,'ascq':1}}}") && h.is_hot && !h.is_failing);
	CHECK(decodes(FAILED "'scsi':{'asc':93,'ascq':1}}}") && !h.is_hot && h.is_failing);
	CHECK(decodes(PASSED "'temperature':{'current':66,'drive_trip':65}}") && h.is_hot);
	CHECK(decodes(PASSED "'temperature':{'current':30,'drive_trip':0}}") && !h.is_hot);
	CHECK(decodes("{'smart_status':{'passed':false},'ata_smart_attributes':{'table':["
		      "{'id':194,'name':'Temperature_Celsius','when_failed':'now','flags':{'prefailure':true}"
		      "}]}}"));
	CHECK(h.is_hot && !h.is_failing);
	CHECK(decodes(ATA "{'id':190,'name':'Airflow_Temperature_Cel','when_failed':'past'}]}}") &&
	      !h.is_hot);
}

TEST(a_disk_that_sleeps_keeps_its_last_report)
{
	h = (struct disk_health){.errors = 3};
	CHECK(!decodes("{'smartctl':{'messages':[{'string':'Device is in STANDBY mode, "
		       "exit(2)'}],'exit_status':2}}"));
	CHECK(!decodes("") && !decodes("[1]") && !decodes("=======> UNRECOGNIZED OPTION: json"));
	CHECK_EQ(h.errors, 3);
}
