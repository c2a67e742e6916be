/* request_sim_test.c: the rule for repeated requests (control/record/request.h), for each kind of object, local and replicated. */
#include "doubles/restore_story.h"

#define CLONE	 "{\"name\":\"clone\",\"id\":\"" ID(6) "\""
#define SNAPSHOT "{\"name\":\"s\",\"id\":\"" ID(5) "\"}"
#define CREATION "{\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":4096"

/* Only its own node knows a local volume by name. */
static void answer_check(int line, int status, const char *path, const char *body)
{
	machines_for_each (m) {
		int found;
		AWAIT((found = call(m, "POST", path, "%s", body)) < 500);
		if (found != status)
			scenario_fail(__FILE__, line, "it has another status");
		if (scenario.is_local)
			break;
	}
}
#define ANSWERS(status, path, body) answer_check(__LINE__, status, path, body)

static void both_play(void (*plot)(void), uint32_t variants)
{
	scenario_play(plot, variants);
	scenario.is_local = true;
	scenario_play(plot, variants);
	scenario.is_local = false;
}

/* With the volume's placement. The result lasts until the next call. */
static const char *placed(const char *fields)
{
	static char body[400];
	snprintf(body, sizeof(body), "%s,%s}", fields, placement());
	return body;
}

static void volume_delete_whole(const char *path)
{
	must("DELETE", path, "%s", "");
	machines_for_each (m)
		AWAIT(list_empty(&node_facts(m->node)->reaps));
}

/* ---- volumes ---- */

static void changed_volume_plot(void)
{
	must("POST", "/v1/volumes", "%s", placed(CREATION));
	must("PATCH", VOLUME, "{\"name\":\"w\",\"size_bytes\":8192}");
	must("PUT", VOLUME "/limits", "{\"iops\":100}");
	must("PUT", VOLUME "/limits", "{}");
	if (scenario.variant == 1) {
		fault_inject(BLACKOUT, w.machines);
		fault_await_end();
	} else if (scenario.variant == 2) { /* a local one becomes replicated */
		must("PATCH", VOLUME "/wish", "{\"replicas\":2}");
	}
	machines_for_each (m) {
		AWAIT(call(m, "POST", "/v1/volumes", "%s", placed(CREATION)) < 500);
		EXPECT(strcmp(replied("name"), "w") == 0);
		EXPECT(strstr(replied("differences"), "name is w, not v; size_bytes is 8192, not 4096"));
	}
	ANSWERS(200, "/v1/volumes",
		placed("{\"encrypted\":false,\"size_bytes\":4096,\"block_size_bytes\":512,\"min_in_sync\":1,"
		       "\"id\":\"" ID(1) "\",\"name\":\"v\""));
	/* Another request, which is true of the volume as it is now. */
	ANSWERS(200, "/v1/volumes", "{\"name\":\"w\",\"id\":\"" ID(1) "\",\"size_bytes\":8192}");
	EXPECT(!*replied("differences"));
	ANSWERS(409, "/v1/volumes", placed("{\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":8192"));
	ANSWERS(409, "/v1/volumes", placed("{\"name\":\"x\",\"id\":\"" ID(1) "\",\"size_bytes\":4096"));
	ANSWERS(409, "/v1/volumes", CREATION ",\"replicas\":1}");
	ANSWERS(409, "/v1/imports", placed(CREATION));
	EXPECT(strcmp(replied("reason"), "OtherSettings") == 0);
	EXPECT(call(w.machines, "GET", "/v1/volumes/v", "%s", "") == 404);
}

TEST(the_request_that_made_a_volume_succeeds_after_a_rename_and_a_resize_and_no_other_does)
{
	both_play(changed_volume_plot, 3);
}

static void record_strip_main(void *is_done)
{
	struct node *n = w.machines[0].node;
	struct node_why why;
	struct uuid id;
	EXPECT(uuid_parse(ID(1), &id) == 0);
	struct fact_volume next = *facts_volume(node_facts(n), &id);
	next.requests = (struct volume_requests){0};
	EXPECT(node_volume_record_swap(n, &next, &why) == 0);
	*(bool *)is_done = true;
}

/* An older node has changed the record, and so has dropped the digest. */
static void older_record_plot(void)
{
	bool is_done = false;
	must("POST", "/v1/volumes", CREATION ",\"replicas\":1}");
	must("PATCH", VOLUME "/wish", "{\"replicas\":2}");
	fiber_sleep(30 * NS_PER_S);
	fiber_spawn_big(w.machines[0].rt, "strip", record_strip_main, &is_done);
	AWAIT(is_done);
	ANSWERS(200, "/v1/volumes", CREATION ",\"replicas\":1}");
	EXPECT(strcmp(replied("differences"), "replicas is 2, not 1") == 0);
	ANSWERS(409, "/v1/volumes", "{\"name\":\"x\",\"id\":\"" ID(1) "\",\"size_bytes\":4096}");
	ANSWERS(409, "/v1/volumes", "{\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":8192}");
	ANSWERS(409, "/v1/volumes", CREATION ",\"block_size_bytes\":4096}");
	must("POST", VOLUME "/snapshots", SNAPSHOT);
	ANSWERS(409, "/v1/snapshots/v@s/clone", "{\"name\":\"v\",\"id\":\"" ID(1) "\"}");
}

TEST(a_volume_without_a_digest_is_compared_as_it_is_now)
{
	scenario_play(older_record_plot, 1);
}

#define DRESSED(label) CREATION ",\"iops\":1000,\"labels\":{\"a\":\"" label "\",\"c\":\"d\"}"

static void changed_limits_plot(void)
{
	ANSWERS(400, "/v1/volumes", placed(CREATION ",\"iops\":1"));
	must("POST", "/v1/volumes", "%s", placed(DRESSED("b")));
	ANSWERS(409, "/v1/volumes", placed(DRESSED("c")));
	ANSWERS(409, "/v1/volumes", placed(CREATION ",\"iops\":2000"));
	must("PUT", VOLUME "/limits", "%s", scenario.variant ? "{}" : "{\"iops\":5000}");
	must("PATCH", VOLUME "/labels", "{\"labels\":{\"a\":\"prod\",\"c\":null}}");
	ANSWERS(200, "/v1/volumes", placed(DRESSED("b")));
	EXPECT(strstr(replied("differences"), "not 1000; label a is prod, not b; it has no label c"));
	EXPECT(shows(VOLUME, "\"labels\":{\"a\":\"prod\"}"));
	EXPECT(shows(VOLUME, scenario.variant ? "\"limits\":null" : "\"iops\":5000"));
}

TEST(a_repeat_leaves_limits_and_labels_as_they_were_changed_and_other_ones_are_refused)
{
	both_play(changed_limits_plot, 2);
}

/* The metastore goes while the pool makes the volume. Its labels need the metastore. */
static void cut_short_plot(void)
{
	const struct sim_disk *disk = sim_disk_find(w.machines->sim_node, WORLD_DISK_PATH);
	const uint64_t flushes = sim_disk_counts(disk)->flushes;
	struct world_call *first = world_call_begin(w.machines, "POST", "/v1/volumes", placed(DRESSED("b")));
	while (sim_disk_counts(disk)->flushes == flushes)
		fiber_sleep(NS_PER_US);
	fault_inject(NO_METASTORE, w.machines);
	EXPECT(world_call_end(first, UINT64_MAX, NULL) == 503);
	fault_await_end();
	must("PUT", VOLUME "/limits", "{\"iops\":5000}");
	must("PATCH", VOLUME "/labels", "{\"labels\":{\"a\":\"prod\"}}");
	ANSWERS(200, "/v1/volumes", placed(DRESSED("b")));
	EXPECT(strcmp(replied("differences"), "iops is 5000, not 1000; label a is prod, not b") == 0);
	EXPECT(shows(VOLUME, "\"c\":\"d\""));
}

TEST(a_repeat_adds_what_a_first_attempt_left_missing)
{
	scenario.is_local = true;
	scenario_play(cut_short_plot, 1);
	scenario.is_local = false;
}

/* ---- clones and snapshots ---- */

/* The volumes share a primary, only a pool, or nothing. The last is local. */
static void taken_id_plot(void)
{
	static const char *const places[] = {
		"\"copies\":\"a,c\",\"node\":\"a\"", "\"copies\":\"c,b\",\"node\":\"c\"",
		"\"copies\":\"c\",\"node\":\"c\"", "\"pool\":\"c\",\"node\":\"c\""};
	static const char path[] = "/v1/volumes/" ID(2) "/snapshots";
	struct machine *c = &w.machines[2];
	must("POST", "/v1/volumes", CREATION ",\"copies\":\"a,b\",\"node\":\"a\"}");
	must("POST", "/v1/volumes", "{\"name\":\"w\",\"id\":\"" ID(2) "\",\"size_bytes\":4096,%s}",
	     places[scenario.variant]);
	must("POST", VOLUME "/snapshots", SNAPSHOT);
	AWAIT(call(c, "POST", path, "{\"name\":\"own\",\"id\":\"" ID(7) "\"}") / 100 == 2);
	EXPECT(call(c, "POST", path, SNAPSHOT) == 409 && strstr(scenario.reply, "this id belongs to"));
	EXPECT(call(c, "POST", path, "{\"name\":\"s\",\"id\":\"" ID(1) "\"}") == 409);
	EXPECT(call(c, "POST", path, "{\"name\":\"s\",\"id\":\"" ID(2) "\"}") == 409);
	EXPECT(call(c, "POST", "/v1/snapshots/" ID(2) "@own/clone",
		    "{\"name\":\"x\",\"id\":\"" ID(5) "\"}") == 409);
	ANSWERS(409, VOLUME "/snapshots", "{\"name\":\"t\",\"id\":\"" ID(2) "\"}");
	ANSWERS(409, VOLUME "/snapshots", "{\"name\":\"own\",\"id\":\"" ID(7) "\"}");
	ANSWERS(409, "/v1/volumes",
		"{\"name\":\"x\",\"id\":\"" ID(7) "\",\"size_bytes\":4096,\"copies\":\"b\"}");
	ANSWERS(409, "/v1/imports",
		"{\"name\":\"x\",\"id\":\"" ID(7) "\",\"size_bytes\":4096,\"copies\":\"b\"}");
	ANSWERS(200, VOLUME "/snapshots", SNAPSHOT);
	must("DELETE", "/v1/snapshots/v@s", "%s", "");
	EXPECT(call(c, "POST", path, SNAPSHOT) == 201);
	fiber_sleep(FAULT_NS);
	EXPECT(shows(VOLUME "/why", "\"in_sync\":2"));
	EXPECT(scenario.variant > 1 || shows("/v1/volumes/w/why", "\"in_sync\":2"));
}

TEST(a_snapshot_shares_its_id_with_no_other_snapshot_and_no_volume)
{
	scenario_play(taken_id_plot, 4);
}

static void changed_clone_plot(void)
{
	static const char path[] = "/v1/snapshots/v@s/clone";
	volume_make(POOL_BLOCK_BYTES);
	must("POST", VOLUME "/snapshots", SNAPSHOT);
	must("POST", VOLUME "/snapshots", "{\"name\":\"other\"}");
	must("POST", path, CLONE "}");
	must("PATCH", "/v1/volumes/clone", "{\"name\":\"w\",\"size_bytes\":8192}");
	ANSWERS(200, "/v1/snapshots/" ID(1) "@" ID(5) "/clone", CLONE ",\"size_bytes\":4096}");
	ANSWERS(409, path, CLONE ",\"size_bytes\":12288}");
	ANSWERS(409, "/v1/snapshots/v@other/clone", CLONE "}");
	if (scenario.variant == 0)
		must("PATCH", "/v1/snapshots/v@s", "{\"name\":\"t\"}");
	else if (scenario.variant == 1)
		must("PATCH", VOLUME, "{\"name\":\"x\"}");
	else
		volume_delete_whole(VOLUME);
	ANSWERS(200, path, CLONE "}");
	ANSWERS(404, "/v1/snapshots/v@none/clone", CLONE "}");
	if (scenario.variant < 2)
		return;
	/* The origin is made again under its id, and has no snapshot yet. */
	volume_make(POOL_BLOCK_BYTES);
	ANSWERS(404, path, CLONE "}");
	must("POST", VOLUME "/snapshots", SNAPSHOT);
	ANSWERS(409, path, CLONE "}");
}

TEST(the_request_that_made_a_clone_succeeds_until_its_words_name_another_origin)
{
	both_play(changed_clone_plot, 3);
}

/* The new origin has its snapshot, and no node can say so. */
static void unavailable_origin_plot(void)
{
	static const char path[] = "/v1/snapshots/v@s/clone";
	must("POST", "/v1/volumes", CREATION ",\"copies\":\"a\"}");
	must("POST", VOLUME "/snapshots", SNAPSHOT);
	must("POST", path, CLONE "}");
	volume_delete_whole(VOLUME);
	must("POST", "/v1/volumes", CREATION ",\"copies\":\"c\",\"node\":\"c\"}");
	must("POST", VOLUME "/snapshots", SNAPSHOT);
	machine_kill(&w.machines[2], 0);
	fiber_sleep(FAULT_NS);
	EXPECT(call(w.machines, "POST", path, CLONE "}") == 503);
	machine_start(&w.machines[2]);
	ANSWERS(409, path, CLONE "}");
}

TEST(an_old_clone_does_not_pass_for_one_of_an_unavailable_volume_that_has_its_origins_id)
{
	scenario_play(unavailable_origin_plot, 1);
}

static void renamed_snapshot_plot(void)
{
	static const char path[] = "/v1/volumes/v/snapshots";
	volume_make(POOL_BLOCK_BYTES);
	must("POST", path, SNAPSHOT);
	must("PATCH", "/v1/snapshots/v@s", "{\"name\":\"t\"}");
	must("PATCH", "/v1/snapshots/v@t", "{\"name\":\"u\"}");
	must("POST", path, "{\"name\":\"s\"}");
	ANSWERS(200, path, SNAPSHOT);
	EXPECT(strcmp(replied("name"), "u") == 0 && *replied("differences"));
	ANSWERS(409, path, "{\"name\":\"t\",\"id\":\"" ID(5) "\"}");
	must("PATCH", VOLUME, "{\"name\":\"w\"}");
	ANSWERS(200, path, SNAPSHOT);
	EXPECT(strcmp(replied("volume"), "w") == 0);
	ANSWERS(404, path, "{\"name\":\"new\",\"id\":\"" ID(7) "\"}");
	ANSWERS(404, "/v1/volumes/never/snapshots", SNAPSHOT);
	must("POST", "/v1/volumes", "{\"name\":\"v\",\"size_bytes\":4096,%s}",
	     scenario.is_local ? placement() : "\"copies\":\"c\",\"node\":\"c\"");
	ANSWERS(409, path, SNAPSHOT);
	EXPECT(strstr(scenario.reply, "a snapshot of another volume"));
}

TEST(the_request_that_made_a_snapshot_succeeds_after_it_and_its_volume_were_renamed)
{
	both_play(renamed_snapshot_plot, 1);
}

static void used_revert_plot(void)
{
#define REVERT_TO(name) "{\"snapshot\":\"" name "\",\"head_id\":\"" ID(6) "\"}"
	static const char path[] = "/v1/volumes/v/revert";
	story_begin();
	volume_make(POOL_BLOCK_BYTES);
	content_write("v", &story.versions[0]);
	must("POST", VOLUME "/snapshots", SNAPSHOT);
	must("POST", path, REVERT_TO("s"));
	content_write("v", &story.versions[1]);
	ANSWERS(404, path, REVERT_TO("never"));
	if (scenario.variant == 0) {
		must("POST", VOLUME "/snapshots", "{\"name\":\"later\"}");
		ANSWERS(200, path, REVERT_TO("s"));
		must("DELETE", "/v1/snapshots/v@s", "%s", "");
		ANSWERS(200, path, REVERT_TO("s"));
		must("POST", VOLUME "/snapshots", SNAPSHOT);
		ANSWERS(409, path, REVERT_TO("s"));
	} else {
		must("PATCH", VOLUME, "{\"name\":\"w\"}");
		ANSWERS(200, path, REVERT_TO("s"));
		must("POST", "/v1/volumes", "%s",
		     placed("{\"name\":\"v\",\"size_bytes\":4096,\"node\":\"a\""));
		must("POST", "/v1/volumes/v/snapshots", "{\"name\":\"s\"}");
		ANSWERS(409, path, REVERT_TO("s"));
	}
	EXPECT(export_holds(scenario.variant ? "w" : "v", &story.versions[1]));
}

TEST(a_used_revert_id_reverts_nothing_and_succeeds_only_for_its_own_snapshot)
{
	both_play(used_revert_plot, 2);
}

/* ---- what names volumes ---- */

static void reused_name_plot(void)
{
	static const struct {
		const char *path, *first, *respelled, *other;
		int after_reuse;
	} requests[] = {
		{"/v1/snapshot-groups", "{\"name\":\"g\",\"id\":\"" ID(5) "\",\"volumes\":[\"v\",\"src\"]}",
		 "{\"name\":\"g\",\"id\":\"" ID(5) "\",\"volumes\":[\"src\",\"" ID(1) "\"]}",
		 "{\"name\":\"g\",\"id\":\"" ID(5) "\",\"volumes\":[\"never\",\"src\"]}", 409},
		{"/v1/volumes/v/backups", "{\"name\":\"b\",\"id\":\"" JOB "\"}",
		 "{\"target\":\"t\",\"name\":\"b\",\"id\":\"" JOB "\"}",
		 "{\"name\":\"x\",\"id\":\"" JOB "\"}", 409},
		{"/v1/volumes/v/restore", "{\"backup\":\"src@b0\",\"job_id\":\"" JOB "\"}",
		 "{\"backup\":\"src@b0\",\"target\":\"t\",\"job_id\":\"" JOB "\"}",
		 "{\"backup\":\"src@never\",\"job_id\":\"" JOB "\"}", 409},
		{"/v1/schedules",
		 "{\"name\":\"n\",\"id\":\"" ID(
			 5) "\",\"action\":\"snapshot\",\"cron\":\"0 3 * * *\",\"volumes\":[\"v\",\"src\"]}",
		 "{\"name\":\"n\",\"id\":\"" ID(
			 5) "\",\"action\":\"snapshot\",\"cron\":\"0 3 * * *\",\"volumes\":[\"src\",\"v\"],"
			    "\"time_zone\":\"UTC\",\"parallel\":4,\"keep_last\":0,\"is_paused\":false}",
		 "{\"name\":\"n\",\"id\":\"" ID(
			 5) "\",\"action\":\"snapshot\",\"cron\":\"0 3 * * *\",\"volumes\":[\"src\"]}",
		 200}};
	const char *path = requests[scenario.variant].path, *first = requests[scenario.variant].first;
	story_begin();
	backup_make(0);
	volume_make(POOL_BLOCK_BYTES);
	must("POST", path, "%s", first);
	if (strstr(first, JOB))
		job_await_done(JOB);
	must("PATCH", VOLUME, "{\"name\":\"w\"}");
	ANSWERS(200, path, first);
	ANSWERS(200, path, requests[scenario.variant].respelled);
	ANSWERS(409, path, requests[scenario.variant].other);
	must("POST", "/v1/volumes", "%s", placed("{\"name\":\"v\",\"size_bytes\":4096"));
	ANSWERS(requests[scenario.variant].after_reuse, path, first);
}

TEST(a_group_a_backup_a_restore_and_a_schedule_are_repeated_after_their_volume_was_renamed)
{
	both_play(reused_name_plot, 4);
}

static void changed_restore_plot(void)
{
	static const char path[] = "/v1/backups/src@b0/restore";
	story_begin();
	backup_make(0);
	backup_make(1);
	must("POST", path, "%s", placed("{" NEW));
	job_await_done(JOB);
	must("PATCH", VOLUME, "{\"name\":\"w\",\"size_bytes\":16777216}");
	ANSWERS(200, path, placed("{" NEW));
	/* As the command line sends it: the job's id differs every time. */
	ANSWERS(200, path, placed("{\"name\":\"v\",\"id\":\"" ID(1) "\""));
	EXPECT(strcmp(replied("id"), JOB) == 0);
	ANSWERS(409, "/v1/backups/src@b1/restore", placed("{\"name\":\"v\",\"id\":\"" ID(1) "\""));
	ANSWERS(409, path, placed("{\"name\":\"x\",\"id\":\"" ID(1) "\""));
	ANSWERS(409, "/v1/volumes", placed("{\"name\":\"w\",\"id\":\"" ID(1) "\",\"size_bytes\":16777216"));
}

TEST(a_restore_is_repeated_after_its_new_volume_was_renamed_and_resized)
{
	both_play(changed_restore_plot, 1);
}

/* Its job has expired. In the variant, the volume was made again under a clock that is behind. */
static void expired_backup_plot(void)
{
	static const char backup[] = "{\"name\":\"b\",\"id\":\"" JOB "\"}";
	story_begin();
	backup_make(0);
	volume_make(POOL_BLOCK_BYTES);
	content_write("v", &story.versions[0]);
	must("POST", VOLUME "/backups", "%s", backup);
	job_await_done(JOB);
	job_expire("/v1/jobs/" JOB);
	if (scenario.variant) {
		volume_delete_whole(VOLUME);
		machines_for_each (m)
			sim_node_set_wall(m->sim_node, rt_wall_ns(m->rt) - 30ull * 86400 * NS_PER_S);
		volume_make(POOL_BLOCK_BYTES);
	}
	must("POST", VOLUME "/backups", "%s", backup);
	AWAIT(shows("/v1/jobs/" JOB, "\"ended\":\""));
	EXPECT(strcmp(replied("state"), scenario.variant ? "failed" : "done") == 0);
	EXPECT(!scenario.variant || strstr(replied("message"), "this id belongs to backup v@b"));
}

TEST(a_backup_of_a_deleted_volume_does_not_pass_for_one_of_the_next_whatever_the_clocks_say)
{
	both_play(expired_backup_plot, 2);
}

static void updated_settings_plot(void)
{
#define TARGET                                                                                               \
	"{\"name\":\"t\",\"id\":\"" ID(                                                                      \
		5) "\",\"encrypt\":false,\"url\":\"s3://bucket/sim\",\"endpoint\":\"http://"
#define SCHEDULE                                                                                             \
	"{\"name\":\"n\",\"id\":\"" ID(6) "\",\"action\":\"snapshot\",\"cron\":\"0 3 * * *\",\"keep_last\":"
	must("POST", "/v1/targets", TARGET "first\"}");
	must("PATCH", "/v1/targets/t", "{\"endpoint\":\"http://second\"}");
	must("POST", "/v1/schedules", SCHEDULE "1}");
	must("PATCH", "/v1/schedules/n", "{\"keep_last\":2}");
	ANSWERS(200, "/v1/targets", TARGET "first\"}");
	ANSWERS(200, "/v1/targets", TARGET "second\"}");
	ANSWERS(409, "/v1/targets", TARGET "third\"}");
	ANSWERS(200, "/v1/schedules", SCHEDULE "1}");
	ANSWERS(200, "/v1/schedules", SCHEDULE "2}");
	ANSWERS(409, "/v1/schedules", SCHEDULE "3}");
}

TEST(an_update_of_a_target_or_a_schedule_does_not_let_every_request_with_its_id_pass)
{
	scenario_play(updated_settings_plot, 1);
}

static void secrets_plot(void)
{
	char digests[2][REQUEST_TEXT_SIZE];
	for (unsigned i = 0; i < 2; i++) {
		must("POST", "/v1/targets",
		     "{\"name\":\"t\",\"encrypt\":false,\"url\":\"s3://bucket/"
		     "sim\",\"credentials\":\"secret%u\",\"proxy\":\"http://u:%u@p\"}",
		     i, i);
		const struct document *d = document_find(node_facts(w.machines->node), DOCUMENT_TARGET, "t");
		snprintf(digests[i], sizeof(digests[i]), "%s", document_text(d->value, "request_digest"));
		must("DELETE", "/v1/targets/t", "%s", "");
	}
	EXPECT(*digests[0] && strcmp(digests[0], digests[1]) == 0);
}

TEST(a_targets_digest_does_not_depend_on_its_secrets)
{
	scenario_play(secrets_plot, 1);
}

/* ---- pools ---- */

static void pool_plot(void)
{
#define POOL "{\"name\":\"p\",\"id\":\"" ID(5) "\",\"path\":\"/spare\",\"size_bytes\":"
	struct machine *a = w.machines, *b = a + 1;
	for (uint64_t round = 0; round < 2; round++) {
		struct machine *owner = round ? b : a, *other = round ? a : b;
		AWAIT(call(owner, "POST", "/v1/pools", POOL "100663296}") == 201);
		EXPECT(call(owner, "POST", "/v1/pools/p/grow", "{\"size_bytes\":134217728}") == 200);
		fault_inject(POWER_CUT, owner);
		fault_await_end();
		AWAIT(call(owner, "GET", "/v1/ready", "%s", "") == 200);
		EXPECT(call(owner, "POST", "/v1/pools", POOL "100663296}") == 200);
		EXPECT(call(owner, "POST", "/v1/pools", POOL "134217728}") == 200);
		EXPECT(call(owner, "POST", "/v1/pools", POOL "268435456}") == 409);
		fiber_sleep(5 * NS_PER_S);
		EXPECT(call(other, "POST", "/v1/pools", POOL "100663296}") == 409);
		EXPECT(strstr(scenario.reply, "this id belongs to pool"));
		/* The pool of the next round has its id, and none of its volumes. */
		EXPECT(call(owner, "POST", "/v1/volumes", CREATION ",\"pool\":\"p\"}") == 201);
		EXPECT(call(owner, "POST", "/v1/pools/p/export", "%s", "") == 204);
		AWAIT(!facts_pool(node_facts(other->node),
				  &(struct uuid){{5, 0, 0, 0, 0, 0, 0x40, 0, 0x80}}));
	}
}

TEST(a_pools_id_belongs_to_one_request_and_one_node_until_it_is_exported)
{
	scenario_play(pool_plot, 1);
}

/* Node d dies with a replica, and may be forgotten. An empty pool of node c takes its pool's id, and gets a replica. Then d returns. */
static void pool_again_plot(void)
{
	struct machine *heir = &w.machines[2], *owner = heir + 1;
	struct content content = {0};
	AWAIT(call(owner, "POST", "/v1/pools", POOL "100663296}") == 201);
	must("POST", "/v1/volumes", CREATION ",\"copies\":\"%s\"}", scenario.variant % 2 ? "p,a,b" : "a,b,p");
	content_set(&content, 0, 1, 1);
	content_write("v", &content);
	machine_power_cut(owner, 0);
	fiber_sleep(FAULT_NS);
	content_set(&content, 0, 1, 2);
	content_write("v", &content);
	if (scenario.variant / 2) {
		must("DELETE", VOLUME "/copies/p?force=true", "%s", "");
		AWAIT(call(heir, "DELETE", "/v1/nodes/d", "%s", "") == 204);
	}

	moments_begin(AT_RECORDS, heir);
	AWAIT(call(heir, "POST", "/v1/pools", POOL "100663296}") / 100 == 2);
	AWAIT(call(heir, "PUT", VOLUME "/copies/p", "%s", "") / 100 ==
	      2); /* the old replica may still be being deleted */
	AWAIT(shows(VOLUME "/why", "\"in_sync\":3"));
	moments_end();
	fault_await_end();
	if (!owner->rt)
		machine_start(owner);
	fiber_sleep(FAULT_NS);
	content_set(&content, 0, 1, 3);
	content_write("v", &content);
	AWAIT(shows(VOLUME "/why", "\"in_sync\":3"));
	/* Whichever of the two pools has the id now must have the last write. */
	must("DELETE", VOLUME "/copies/a", "%s", "");
	must("DELETE", VOLUME "/copies/b", "%s", "");
	for (struct machine *m = heir; m <= owner; m++) {
		fault_inject(POWER_CUT, m);
		fault_await_end();
		AWAIT(export_holds("v", &content));
	}
}

TEST(a_pool_that_takes_the_id_of_a_lost_one_is_never_mistaken_for_it)
{
	scenario.options.machine_count = 4;
	scenario_play(pool_again_plot, 4);
	scenario_sweep(pool_again_plot, CRASHES);
	scenario.options.machine_count = 0;
}

/* ---- jobs ---- */

/* Node b has the end of the first run, and misses the second. */
static void outdated_list_plot(void)
{
	static const char backup[] = "{\"name\":\"b\",\"id\":\"" JOB "\",\"limit_bytes_per_s\":4096}";
	struct machine *b = &w.machines[1];
	story_begin();
	backup_make(0);
	volume_make(POOL_BLOCK_BYTES);
	must("POST", VOLUME "/backups", "%s", backup);
	job_await_done(JOB);
	EXPECT(call(b, "GET", "/v1/jobs?ended=true&all=true", "%s", "") == 200 &&
	       !strstr(scenario.reply, "may have"));
	fault_inject(NO_METASTORE, b);
	AWAIT(!node_meta_is_usable(b->node));
	EXPECT(call(b, "GET", "/v1/jobs?ended=true&all=true", "%s", "") == 200);
	EXPECT(strstr(scenario.reply, "cannot read the metastore, so jobs may have begun"));
	EXPECT(call(b, "GET", "/v1/jobs/" JOB "?wait=1", "%s", "") == 503);
	fault_await_end();
}

TEST(a_list_of_jobs_says_when_it_may_show_an_earlier_run_and_a_wait_does_not_end_on_one)
{
	scenario_play(outdated_list_plot, 1);
}
