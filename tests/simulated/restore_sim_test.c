/* restore_sim_test.c: restores, standbys and reverts under faults (V16). `oxbow-sim --nodes` mixes the first two with random faults. */
#include "doubles/restore_story.h"

/* ---- restores ---- */

/* A request that is interrupted is repeated: it must find its own job, and the volume that its first attempt left. */
static void new_volume_plot(void)
{
	story_begin();
	backup_make(0);
	watchers_start(1u << 0);
	moments_begin(AT_TARGET_READS | (scenario.is_local ? AT_FLUSHES : AT_RECORDS), w.machines);
	must("POST", "/v1/backups/src@b0/restore", "{" NEW ",%s}", placement());
	job_await_done(JOB);
	story_end(0);
}

TEST(a_restore_that_meets_a_fault_at_any_step_gives_one_whole_volume)
{
	both_sweep(new_volume_plot);
}

/* The backup is dense, and the job is slow enough to store its position while pieces are under way. */
static void checkpoint_plot(void)
{
	story_begin();
	content_set(&story.versions[0], 0, 512, 1);
	must("PUT", "/v1/jobs/rate", "{\"bytes_per_s\":0}");
	backup_make(0);
	objects_memory_faults(scenario.store)->latency_max_ns = 600 * NS_PER_MS;
	watchers_start(1u << 0);
	must("POST", "/v1/backups/src@b0/restore", "{" NEW ",\"limit_bytes_per_s\":262144,%s}", placement());
	moments_begin(AT_TARGET_READS, w.machines);
	job_await_done(JOB);
	story_end(0);
}

TEST(a_restore_that_resumes_from_a_checkpoint_skips_nothing)
{
	scenario_sweep(checkpoint_plot, CRASHES);
}

/* A local volume has to grow, and a replicated one is larger than the backup. */
static void in_place_plot(void)
{
	const uint32_t before = scenario.is_local ? 0 : 2;
	story_begin();
	backup_make(0);
	backup_make(1);
	volume_make(POOL_BLOCK_BYTES);
	content_write("v", &story.versions[before]);
	moments_begin(AT_TARGET_READS | AT_RECORDS, w.machines);
	must("POST", VOLUME "/restore", "{\"backup\":\"src@b1\",\"job_id\":\"" JOB "\"}");
	watchers_start(1u << 1);
	job_await_done(JOB);
	story_end(1);
	EXPECT(export_holds("v@before-restore-2b83b938", &story.versions[before]));
}

TEST(a_restore_into_a_volume_that_meets_a_fault_at_any_step_ends_whole_and_keeps_the_old_content)
{
	both_sweep(in_place_plot);
}

/* Node b last heard that the volume was incomplete. */
static void old_records_plot(void)
{
	struct machine *b = &w.machines[1];
	story_begin();
	backup_make(0);
	must("POST", "/v1/backups/src@b0/restore", "{" NEW ",%s}", placement());
	AWAIT(call(b, "GET", VOLUME, "%s", "") == 200 && js_is_object(js_get(scenario.json, "restore")));
	fault_inject(NO_METASTORE, b);
	story.allowed = 1u << 0;
	job_await_done(JOB);
	EXPECT(call(b, "PATCH", VOLUME, "{\"size_bytes\":4194304}") == 200);
	story_end(0);
}

TEST(a_node_with_old_records_does_not_refuse_to_grow_a_volume_that_is_complete)
{
	scenario_play(old_records_plot, 1);
}

/* ---- standbys ---- */

/* It has b0, and b1 has just been made. */
static void standby_begin(void)
{
	story_begin();
	backup_make(0);
	watchers_start(0);
	must("POST", "/v1/backups/src/restore", "{" NEW ",\"standby\":true,\"interval_s\":1,%s}",
	     placement());
	AWAIT(standby_shows("backup", "b0"));
	backup_make(1);
}

static void following_plot(void)
{
	standby_begin();
	moments_begin(AT_TARGET_READS, w.machines);
	AWAIT(standby_shows("backup", "b1"));
	EXPECT(standby_promote(1));
	story_end(1);
}

TEST(a_standby_that_meets_a_fault_at_any_step_is_served_only_once_it_is_promoted)
{
	scenario_sweep(following_plot, KILL | BLACKOUT | MOVE);
	scenario.is_local = true;
	scenario_sweep(following_plot, POWER_CUT);
	scenario.is_local = false;
}

static uint32_t batch_rate; /* a batch has a quarter of this */

/* Every other chunk changes. */
static void batches_plot(void)
{
	story_begin();
	content_set(&story.versions[0], 0, CONTENT_BLOCKS_MAX, 1);
	story.versions[1] = story.versions[0];
	for (uint32_t block = 0; block < CONTENT_BLOCKS_MAX; block += 32)
		content_set(&story.versions[1], block, 1, 2);
	must("PUT", "/v1/jobs/rate", "{\"bytes_per_s\":0}");
	backup_make(0);
	watchers_start(0);
	must("POST", "/v1/backups/src/restore", "{" NEW ",\"standby\":true,\"interval_s\":1,%s}",
	     placement());
	AWAIT(standby_shows("backup", "b0"));
	must("PUT", "/v1/jobs/rate", "{\"bytes_per_s\":%u}", batch_rate);
	backup_make(1);
	objects_memory_faults(scenario.store)->latency_max_ns = 1500 * NS_PER_MS;
	AWAIT(standby_shows("applying", "b1"));
	moments_begin(AT_TARGET_READS, w.machines);
	AWAIT(standby_shows("backup", "b1"));
	moments_end();
	objects_memory_faults(scenario.store)->latency_max_ns = 0;
	EXPECT(standby_promote(1));
	story_end(1);
}

TEST(a_standby_that_fetches_in_batches_and_meets_a_fault_at_any_step_skips_nothing)
{
	batch_rate = 1024 * KiB;
	scenario_sweep(batches_plot, POWER_CUT | REFUSED);
	batch_rate =
		300 * KiB; /* more batches than fibers, so the position is stored while some are under way */
	scenario_sweep(batches_plot, KILL);
}

static void half_applied_await(void)
{
	AWAIT(standby_shows("applying", "b1"));
	AWAIT(shows("/v1/jobs/" JOB, "done_bytes") && document_u64(scenario.json, "done_bytes") > 0 &&
	      document_u64(scenario.json, "done_bytes") < document_u64(scenario.json, "total_bytes") / 2);
}

static void target_lost_plot(void)
{
	standby_begin();
	half_applied_await();
	objects_memory_faults(scenario.store)->is_down = true;
	moments_begin(AT_RECORDS | AT_FLUSHES, w.machines);
	EXPECT(!standby_promote(0));
	story_end(0);
}

TEST(a_promotion_without_the_target_takes_back_half_a_backup_and_says_so)
{
	both_sweep(target_lost_plot);
}

/* The backup that it has is deleted, or the one that it applies. */
static void deleted_backup_plot(void)
{
	standby_begin();
	half_applied_await();
	must("DELETE", scenario.variant ? "/v1/backups/src@b1" : "/v1/backups/src@b0", "%s", "");
	backup_make(2);
	EXPECT(standby_promote(2));
	story_end(2);
}

TEST(a_standby_catches_up_although_backups_are_deleted_under_it)
{
	scenario_play(deleted_backup_plot, 2);
}

/* The id of the backup that it has goes to the latest one, or to the one before that. */
static void reused_backup_id_plot(void)
{
	story_begin();
	backup_make(0);
	must("POST", "/v1/backups/src/restore", "{" NEW ",\"standby\":true,\"interval_s\":3600,%s}",
	     placement());
	AWAIT(standby_shows("backup", "b0"));
	job_expire("/v1/jobs/" ID(3));
	must("DELETE", "/v1/backups/src@b0", "%s", "");
	content_write("src", &story.versions[1]);
	must("POST", "/v1/volumes/src/backups", "{\"name\":\"b0\",\"id\":\"" ID(3) "\"}");
	job_await_done(ID(3));
	story.versions[2] = story.versions[1];
	if (scenario.variant) {
		content_set(&story.versions[2], 0, 1, 3);
		backup_make(2);
	}
	EXPECT(standby_promote(2 * scenario.variant));
	EXPECT(export_holds("v", &story.versions[2]));
}

TEST(a_standby_does_not_take_a_new_backup_for_the_deleted_one_that_had_its_id)
{
	scenario_play(reused_backup_id_plot, 2);
}

/* ---- reverts ---- */

/* To the older of two snapshots, with writes on top; then forward again, to the latest. */
static void revert_plot(void)
{
	story_begin();
	volume_make(POOL_BLOCK_BYTES);
	for (uint32_t v = 0; v < VERSIONS; v++) {
		content_write("v", &story.versions[v]);
		if (v < 2)
			must("POST", VOLUME "/snapshots", "{\"name\":\"s%u\"}", v);
	}
	moments_begin(AT_RECORDS | AT_FLUSHES, w.machines);
	must("POST", VOLUME "/revert", "{\"snapshot\":\"s0\",\"head_id\":\"" JOB "\"}");
	watchers_start(1u << 0);
	job_await_done(JOB);
	story_end(0);
	EXPECT(export_holds("v@s0", &story.versions[0]) && export_holds("v@s1", &story.versions[1]));
}

TEST(a_revert_to_an_older_snapshot_that_meets_a_fault_at_any_step_ends_whole_and_keeps_every_snapshot)
{
	scenario_sweep(revert_plot, NODE_FAULTS | MOVE);
}

TEST(each_planted_bug_is_caught_by_the_check_that_is_there_for_it)
{
	scenario_catch(INCOMPLETE_MUTANT_IS_SERVED, new_volume_plot, 0, 0, "is_allowed");
	scenario_catch(RESTORE_MUTANT_CHECKPOINT_AHEAD, checkpoint_plot, 0, RESTART, "is_allowed");
	scenario_catch(RESTORE_MUTANT_SKIPS_ZEROES, revert_plot, 0, 0, "is_allowed");
	scenario_catch(RESTORE_MUTANT_KEEPS_PARTIAL, target_lost_plot, 0, 0, "is_allowed");
}
