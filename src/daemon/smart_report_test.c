/* smart_report_test.c: the members of smartctl's JSON that say how a disk is. In these texts ' stands for ". */
#include "daemon/smart_report.h"

#include "base/test.h"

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

TEST(a_disk_that_sleeps_keeps_its_last_report)
{
	h = (struct disk_health){.errors = 3};
	CHECK(!decodes("{'smartctl':{'messages':[{'string':'Device is in STANDBY mode, "
		       "exit(2)'}],'exit_status':2}}"));
	CHECK(!decodes("") && !decodes("[1]") && !decodes("=======> UNRECOGNIZED OPTION: json"));
	CHECK_EQ(h.errors, 3);
}
