/* conditions_pools_test.c: the rows of the table of conditions about pools and their disks begin and end in all outputs. */
#include "data/store/page_format.h"
#include "doubles/watched.h"

#define ON_A   "\"pool\":\"a\""
#define ON_ALL "\"copies\":\"a,b,c\""

/* ---- disks ---- */

WATCHED(a_pool_whose_disk_is_gone_is_one_condition)
{
	volume_add("v", MiB, ON_ALL);
	load_start(&(struct load){A, "v", .writes = true});
	disk_faults(B)->write_error_one_in = disk_faults(B)->read_error_one_in =
		disk_faults(B)->flush_error_one_in = 1;
	condition_begins("PoolOffline");
	conditions_become("PoolOffline pool/b/b");
	disk_faults(B)->write_error_one_in = disk_faults(B)->read_error_one_in =
		disk_faults(B)->flush_error_one_in = 0;
	condition_ends("PoolOffline");
}

WATCHED(a_disk_that_hangs_is_one_condition)
{
	volume_add("v", MiB, ON_ALL);
	load_start(&(struct load){A, "v", .writes = true});
	disk_faults(B)->stall_one_in = 1;
	disk_faults(B)->stall_ns = 200 * NS_PER_S;
	condition_begins("DiskStalled");
	conditions_become("DiskStalled pool/b/b");
	disk_faults(B)->stall_one_in = 0;
	condition_ends("DiskStalled");
}

WATCHED(a_disk_whose_reads_fail_is_one_condition)
{
	volume_add("v", MiB, ON_A);
	EXPECT(volume_fill(A, "v", 0, MiB) == 0);
	disk_faults(A)->read_error_one_in = 1;
	load_start(&(struct load){A, "v", .step_bytes = 4096, .span_bytes = MiB});
	condition_begins("DiskFailing");
	conditions_become("DiskFailing pool/a/a");
	disk_faults(A)->read_error_one_in = 0;
	condition_ends("DiskFailing");
}

WATCHED(a_disk_that_returns_wrong_data_is_told_until_its_errors_are_cleared)
{
	volume_add("v", MiB, ON_ALL);
	EXPECT(volume_fill(A, "v", 0, MiB) == 0);
	fiber_sleep(30 * NS_PER_S);
	blocks_damage(B, 200);
	must("POST", "/v1/volumes/v/scrub", "{}");
	condition_begins("ChecksumErrors");
	must("DELETE", "/v1/pool-records/b/errors", "%s", "");
	condition_ends("ChecksumErrors");
}

/* A second call undoes it. */
static void restart_with_pages_flipped(struct machine *m, uint8_t kind)
{
	struct content found;
	struct page_header_disk header;
	machine_kill(m, 0);
	for (uint64_t at = PAGE_BYTES; at < DISK_BYTES; at += PAGE_BYTES) {
		sim_disk_peek(disk_of(m), &header, sizeof(header), at);
		if (header.kind == kind && le64_get(header.page) == at / PAGE_BYTES)
			sim_disk_flip_bit(disk_of(m), at + PAGE_HEADER_BYTES, 0);
	}
	machine_start(m);
	fiber_sleep(30 * NS_PER_S);
	(void)client_run(m, "v", content_read, &found);
}

/* Each check begins with a checkpoint. After these, the journal cannot make the pages again. */
static void checkpoints_take(void)
{
	for (int i = 0; i < 3; i++)
		EXPECT(call(A, "POST", "/v1/pools/a/check", "%s", "") == 200);
}

WATCHED(a_volume_whose_map_is_damaged_is_told_as_faulted)
{
	volume_add("v", MiB, ON_A);
	EXPECT(volume_fill(A, "v", 0, 4096) == 0);
	checkpoints_take();
	restart_with_pages_flipped(A, PAGE_BLOCKS);
	condition_begins("VolumeFaulted");
	restart_with_pages_flipped(A, PAGE_BLOCKS);
	condition_ends("VolumeFaulted");
}

WATCHED(a_pool_whose_catalog_is_damaged_is_told)
{
	volume_add("v", MiB, ON_A);
	checkpoints_take();
	restart_with_pages_flipped(A, PAGE_CATALOG);
	condition_begins("MetadataDamaged");
	restart_with_pages_flipped(A, PAGE_CATALOG);
	condition_ends("MetadataDamaged");
}

WATCHED(replicas_that_a_restored_metastore_does_not_know_are_told)
{
	const uint64_t revision = meta_memory_revision(w.store);
	volume_add("v", MiB, ON_ALL);
	EXPECT(volume_fill(A, "v", 0, MiB) == 0);
	meta_memory_outage(w.store, NS_PER_MS);
	meta_memory_restore(w.store, revision);
	condition_begins("OrphanedReplicas");
	conditions_become("OrphanedReplicas orphans");
	must("POST", "/v1/metastore/rebuild", "{\"accept\":true}");
	condition_ends("OrphanedReplicas");
}

/* ---- space ---- */

static uint64_t usable_bytes(void)
{
	EXPECT(call(A, "GET", "/v1/pools/a", "%s", "") == 200);
	const struct js *space = js_get(scenario.json, "space");
	return document_u64(space, "free_bytes") - document_u64(space, "reserve_bytes");
}

WATCHED(a_pool_is_told_before_it_is_full_and_again_when_it_is, .machine_count = 1, .disk_bytes = 32 * MiB)
{
	volume_add("v", 32 * MiB, ON_A);
	const uint64_t first_bytes = (usable_bytes() - 6 * MiB) / MiB * MiB;
	EXPECT(volume_fill(A, "v", 0, first_bytes) == 0);
	all_stays_quiet();
	EXPECT(volume_fill(A, "v", first_bytes, 3 * MiB) == 0);
	condition_begins("PoolNearlyFull");
	EXPECT(volume_fill(A, "v", 0, 32 * MiB) == OXE_NOSPC);
	condition_begins("PoolFull");
	AWAIT(heard.messages == 2);
	volume_remove("v");
	condition_ends("PoolFull");
	condition_ends("PoolNearlyFull");
}

WATCHED(three_full_pools_are_one_message_with_one_event_for_each, .disk_bytes = 32 * MiB)
{
	volume_add("v", 32 * MiB, ON_ALL);
	volume_add("idle", MiB, ON_ALL);
	channels_add(30);
	EXPECT(volume_fill(A, "v", 0, 32 * MiB) == OXE_NOSPC);
	load_start(&(struct load){A, "v", .writes = true, .offset_bytes = 31 * MiB});
	conditions_become("PoolFull pool/a/a, PoolFull pool/b/b, PoolFull pool/c/c");
	fiber_sleep(60 * NS_PER_S);
	messages_were(1, 3);
}

WATCHED(a_full_file_system_under_a_pool_is_told, .machine_count = 1, .pool_path = "/srv/pool")
{
	volume_add("v", 32 * MiB, ON_A);
	disk_faults(A)->space_bytes = 8 * MiB;
	EXPECT(volume_fill(A, "v", 0, 32 * MiB) == OXE_NOSPC);
	condition_begins("PoolFileSystemFull");
	disk_faults(A)->space_bytes = 0;
	condition_ends("PoolFileSystemFull");
}

/* The channels look rarely meanwhile, which keeps the test short. */
static void volume_grow_for(uint64_t hours, uint64_t step_bytes)
{
	channels_add(HOUR_S);
	for (uint64_t i = 0; i < 12 * hours; i++, fiber_sleep(300 * NS_PER_S))
		EXPECT(volume_fill(A, "v", i * step_bytes, step_bytes) == 0);
	channels_add(8);
}

WATCHED(a_pool_that_will_be_full_within_days_is_told_while_most_of_it_is_free, .machine_count = 1,
	.is_plain = true)
{
	volume_add("v", 128 * MiB, ON_A);
	volume_grow_for(24, 64 * KiB);
	condition_begins("PoolFillingUp");
	EXPECT(usable_bytes() > DISK_BYTES / 2);
	volume_remove("v");
	condition_ends("PoolFillingUp");
}

WATCHED(a_first_load_is_no_trend_if_its_volume_fits, .machine_count = 1, .is_plain = true)
{
	volume_add("v", 64 * MiB, ON_A);
	volume_grow_for(3, MiB);
	all_stays_quiet();
	must("PATCH", "/v1/volumes/v", "{\"size_bytes\":134217728}");
	condition_begins("PoolFillingUp");
}

WATCHED(a_second_warning_about_one_pool_is_news, .disk_bytes = 32 * MiB)
{
	volume_add("v", 32 * MiB, ON_ALL);
	EXPECT(volume_fill(A, "v", 0, (usable_bytes() - 3 * MiB) / MiB * MiB) == 0);
	conditions_become("PoolNearlyFull pool/a/a, PoolNearlyFull pool/b/b, PoolNearlyFull pool/c/c");
	messages_were(1, 3);
	blocks_damage(B, 1);
	must("POST", "/v1/volumes/v/scrub", "{}");
	conditions_become("ChecksumErrors pool/b/b, PoolNearlyFull pool/a/a, PoolNearlyFull pool/c/c");
	messages_were(2, 4);
}

WATCHED(a_pool_that_allows_few_more_volumes_gets_advice, .machine_count = 1)
{
	EXPECT(call(A, "GET", "/v1/pools/a", "%s", "") == 200);
	volume_add("v", document_u64(scenario.json, "provision_limit_bytes") / 10 * 9 / MiB * MiB,
		   "\"copies\":\"a\"");
	condition_begins("PoolNearProvisionLimit");
	volume_remove("v");
	condition_ends("PoolNearProvisionLimit");
}
