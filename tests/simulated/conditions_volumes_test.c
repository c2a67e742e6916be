/* conditions_volumes_test.c: the rows of the table of conditions about volumes and their replicas begin and end in all outputs. */
#include "control/context/node_impl.h"
#include "doubles/watched.h"

#define ON_A   "\"pool\":\"a\""
#define ON_AB  "\"copies\":\"a,b\""
#define ON_ALL "\"copies\":\"a,b,c\""
#define WISH   "/v1/volumes/v/wish"

/* ---- placement ---- */

WATCHED(a_volume_that_lacks_a_pool_for_a_replica_is_told)
{
	volume_add("v", MiB, ON_ALL);
	must("PATCH", WISH, "{\"replicas\":4}");
	condition_begins("VolumeDegraded");
	must("PATCH", WISH, "{\"replicas\":3}");
	condition_ends("VolumeDegraded");
}

WATCHED(a_volume_with_one_replica_left_is_told, .machine_count = 1)
{
	volume_add("v", MiB, "\"copies\":\"a\"");
	must("PATCH", WISH, "{\"replicas\":2}");
	condition_begins("LastReplica");
	must("PATCH", WISH, "{\"replicas\":1}");
	condition_ends("LastReplica");
}

WATCHED(a_volume_below_its_minimum_is_told_as_stopped)
{
	volume_add("v", MiB, "\"replicas\":3,\"min_in_sync\":3");
	must("PATCH", WISH, "{\"replicas\":4,\"min_in_sync\":4}");
	condition_begins("VolumeUnavailable");
	must("PATCH", WISH, "{\"replicas\":2,\"min_in_sync\":2}");
	condition_ends("VolumeUnavailable");
}

WATCHED(a_placement_that_cannot_be_met_is_told)
{
	volume_add("v", MiB, ON_ALL);
	must("PATCH", WISH, "{\"replicas\":3,\"tags\":\"fast\"}");
	condition_begins("PlacementUnmet");
	must("PATCH", WISH, "{\"tags\":\"\"}");
	condition_ends("PlacementUnmet");
}

/* ---- rebuilds ---- */

WATCHED(a_rebuild_is_only_shown_until_it_stands_still)
{
	volume_add("v", 16 * MiB, ON_AB);
	EXPECT(volume_fill(A, "v", 0, 16 * MiB) == 0);
	must("PUT", "/v1/jobs/rate?all=true", "{\"bytes_per_s\":1024}");
	must("PATCH", WISH, "{\"replicas\":3}");
	condition_begins("VolumeRecovering");
	clocks_advance(15 * MINUTE_S);
	condition_begins("RebuildStalled");
	must("PUT", "/v1/jobs/rate?all=true", "{\"bytes_per_s\":0}");
	condition_ends("RebuildStalled");
	condition_ends("VolumeRecovering");
}

/* ---- data ---- */

WATCHED(a_block_that_no_replica_has_is_told_until_it_is_written)
{
	volume_add("v", MiB, "\"copies\":\"a\"");
	EXPECT(volume_fill(A, "v", 0, 64 * KiB) == 0);
	fiber_sleep(30 * NS_PER_S);
	blocks_damage(A, 1);
	must("POST", "/v1/volumes/v/scrub", "{}");
	condition_begins("BlocksDamaged");
	EXPECT(volume_fill(A, "v", 0, 64 * KiB) == 0);
	must("POST", "/v1/volumes/v/scrub", "{}");
	must("DELETE", "/v1/pool-records/a/errors", "%s", "");
	condition_ends("BlocksDamaged");
}

/* Behind the engine's back, so the block gets a checksum that fits. */
static void replica_change(void *machine)
{
	static _Alignas(RT_IO_ALIGN) const uint8_t block[POOL_BLOCK_BYTES] = {1};
	const struct node *n = ((struct machine *)machine)->node;
	struct vol *vol;
	CHECK_OK(vol_open(list_first(&n->pools->list, struct node_pool, link)->pool,
			  &facts_volume_named(node_facts(n), "v")->id, &vol));
	CHECK_OK(vol_write(vol, block, 0, sizeof(block), VOL_FUA));
	vol_close(vol);
}

WATCHED(replicas_that_differ_are_told)
{
	volume_add("v", MiB, ON_AB);
	EXPECT(volume_fill(A, "v", 0, 64 * KiB) == 0);
	rt_call(B->rt, replica_change, B);
	must("POST", "/v1/volumes/v/scrub", "{}");
	condition_begins("ReplicasDiffer");
	EXPECT(volume_fill(A, "v", 0, 64 * KiB) == 0);
	must("POST", "/v1/volumes/v/scrub", "{}");
	condition_ends("ReplicasDiffer");
}

/* ---- what only counters show ---- */

WATCHED(a_replica_that_is_much_slower_than_the_others_is_told)
{
	volume_add("v", MiB, ON_ALL);
	load_start(&(struct load){A, "v", .writes = true});
	const struct sim_disk_faults before = *disk_faults(B);
	disk_faults(B)->latency_min_ns = disk_faults(B)->latency_max_ns = 70 * NS_PER_MS;
	condition_begins("ReplicaSlow");
	conditions_become("ReplicaSlow pool/b/b");
	*disk_faults(B) = before;
	condition_ends("ReplicaSlow");
}

WATCHED(a_replica_whose_link_keeps_hanging_is_told)
{
	volume_add("v", MiB, ON_ALL);
	load_start(&(struct load){A, "v", .writes = true});
	disk_faults(B)->stall_one_in = 4;
	disk_faults(B)->stall_ns = 4 * NS_PER_S;
	condition_begins("ReplicaHangs");
	disk_faults(B)->stall_one_in = 0;
	condition_ends("ReplicaHangs");
}

WATCHED(a_rebuild_that_fails_again_and_again_is_told)
{
	volume_add("v", MiB, ON_ALL);
	load_start(&(struct load){A, "v", .writes = true});
	sim_net_degrade(B->sim_node, 1200, 0);
	condition_begins("RetriesFail");
	sim_net_degrade(B->sim_node, 0, 0);
	condition_ends("RetriesFail");
}

static bool b_flaps;

static void flaps_main(void *arg)
{
	(void)arg;
	for (; b_flaps; fiber_sleep(25 * NS_PER_S))
		disk_faults(B)->fail_write_nth = 1;
}

WATCHED(replicas_that_keep_failing_and_returning_are_told)
{
	volume_add("v", MiB, ON_ALL);
	load_start(&(struct load){A, "v", .writes = true, .pause_ns = 2 * NS_PER_S});
	b_flaps = true;
	fiber_spawn_big(rt_current(), "flaps", flaps_main, NULL);
	fiber_sleep(200 * NS_PER_S);
	clocks_advance(15 * MINUTE_S);
	condition_begins("ReplicasFlap");
	b_flaps = false;
	load_stop();
	condition_ends("ReplicasFlap");
}

WATCHED(clients_that_keep_getting_errors_are_told, .machine_count = 1)
{
	volume_add("v", MiB, ON_A);
	EXPECT(volume_fill(A, "v", 0, MiB) == 0);
	disk_faults(A)->read_error_one_in = 4;
	load_start(&(struct load){A, "v", .pause_ns = NS_PER_S / 10});
	condition_begins("ClientsGetErrors");
	disk_faults(A)->read_error_one_in = 0;
	condition_ends("ClientsGetErrors");
}

WATCHED(a_slow_volume_is_told, .machine_count = 1)
{
	volume_add("v", MiB, ON_A);
	EXPECT(volume_fill(A, "v", 0, MiB) == 0);
	const struct sim_disk_faults before = *disk_faults(A);
	disk_faults(A)->latency_min_ns = disk_faults(A)->latency_max_ns = 400 * NS_PER_MS;
	load_start(&(struct load){A, "v"});
	all_stays_quiet();
	clocks_advance(10 * MINUTE_S);
	condition_begins("VolumeSlow");
	*disk_faults(A) = before;
	condition_ends("VolumeSlow");
}

/* ---- what was asked for ---- */

WATCHED(an_attachment_that_its_host_does_not_make_is_told)
{
	volume_add("v", MiB, ON_ALL);
	must("PUT", "/v1/attachments/v/b", "{}");
	condition_begins("NotAttached");
	must("DELETE", "/v1/attachments/v/b", "%s", "");
	condition_ends("NotAttached");
}

WATCHED(a_volume_at_its_snapshot_cap_is_told)
{
	volume_add("v", MiB, ON_ALL);
	must("POST", "/v1/volumes/v/snapshots", "{\"name\":\"s\"}");
	must("PATCH", "/v1/volumes/v/snapshot-cap", "{\"max_count\":1}");
	condition_begins("SnapshotCapReached");
	must("DELETE", "/v1/snapshots/v@s", "%s", "");
	condition_ends("SnapshotCapReached");
}

WATCHED(an_unfinished_import_is_only_shown, .machine_count = 1)
{
	must("POST", "/v1/imports", "{\"name\":\"v\",\"size_bytes\":1048576," ON_A "}");
	condition_begins("ImportUnfinished");
	volume_remove("v");
	condition_ends("ImportUnfinished");
}

WATCHED(what_is_unprotected_gets_advice)
{
	volume_add("v", MiB, "\"replicas\":1");
	condition_begins("OneReplica");
	must("PATCH", WISH, "{\"replicas\":3}");
	condition_ends("OneReplica");
}

/* ---- access lists ---- */

/* The entry is what a primary adds when it cannot decide; decisions_sim_test.c has how that comes about. */
WATCHED(an_access_list_that_waits_for_a_person_is_told)
{
	volume_add("v", MiB, ON_ALL);
	must("PUT", "/v1/volumes/v/hosts/nqn.2026-11.dev.oxbow:undecided", "%s", "{\"name_only\": true}");
	condition_begins("AccessListUndecided");
	must("DELETE", "/v1/volumes/v/hosts/nqn.2026-11.dev.oxbow:undecided?to_anyone=true", "%s", "");
	condition_ends("AccessListUndecided");
}
