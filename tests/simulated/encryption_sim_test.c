/*
 * encryption_sim_test.c: scenarios of an encrypted volume and its master keys on whole simulated nodes (V18, V21). `oxbow-sim --nodes` mixes
 * rotations with random faults.
 */
#include "control/context/node_impl.h"
#include "control/meta/meta_form.h"
#include "control/volume/master_keys.h"
#include "doubles/scenario.h"

#define BYTES  (16 * KiB)
#define SECTOR 512u
#define ROTATE "/v1/master-keys/rotate?wait=5"

static struct machine *const a = &w.machines[0];

static struct story {
	_Alignas(RT_IO_ALIGN) uint8_t model[BYTES], read[BYTES];
	/* Each machine's key file has the keys from `newest` down to `oldest`. */
	struct {
		uint8_t newest, oldest;
	} files[3];
	uint64_t writes;
	struct volume_key early_key;
} story;

static void keys_load(void *machine, bool is_urgent, struct keyring *out, char *words)
{
	size_t i = (size_t)((struct machine *)machine - w.machines);
	uint8_t key[MASTER_KEY_BYTES] = {0xff};
	(void)is_urgent;
	words[0] = '\0';
	for (int number = story.files[i].newest; number >= story.files[i].oldest; number--) {
		key[1] = (uint8_t)number;
		CHECK(!keyring_parse(out, MASTER_KEY_DEFAULT_NAME, key, sizeof(key)));
	}
}

__attribute__((constructor)) static void options_set(void)
{
	scenario.options.master_keys_load = keys_load;
}

static void key_files_set(uint8_t newest, uint8_t oldest)
{
	for (size_t i = 0; i < ARRAY_COUNT(story.files); i++) {
		story.files[i].newest = newest;
		story.files[i].oldest = oldest;
	}
}

static bool rotation_says(const char *wanted)
{
	return call(a, "POST", ROTATE, "%s", "") / 100 == 2 && strstr(scenario.reply, wanted);
}

/* The write begins and ends within a block. */
static int write_and_read(struct engine *e, void *ctx)
{
	const uint64_t offset_bytes = (3 + 2 * story.writes) * SECTOR, len_bytes = 10 * SECTOR;
	(void)ctx;
	memset(story.model + offset_bytes, 1 + (int)story.writes, len_bytes);
	int err = engine_write(e, story.model + offset_bytes, offset_bytes, len_bytes, VOL_FUA);
	return err ? err : engine_read(e, story.read, 0, BYTES);
}

static void volume_check(void)
{
	client_insist("v", write_and_read, NULL);
	story.writes++;
	EXPECT(memcmp(story.read, story.model, BYTES) == 0);
}

static void replica_check(void *machine)
{
	struct machine *m = machine;
	struct uuid id;
	struct vol *vol;
	CHECK_OK(uuid_parse(ID(1), &id));
	CHECK_OK(vol_open(list_first(&m->node->pools->list, struct node_pool, link)->pool, &id, &vol));
	CHECK_OK(vol_read(vol, story.read, 0, BYTES));
	vol_close(vol);
	for (size_t at = 0; at < BYTES; at += SECTOR) /* only holes are stored as they read */
		EXPECT((memcmp(story.read + at, story.model + at, SECTOR) == 0) == (story.model[at] == 0));
}

static void health_await(void)
{
	fault_await_end();
	machines_for_each (m)
		AWAIT(call(m, "GET", VOLUME, "%s", "") == 200 && strcmp(replied("health"), "healthy") == 0);
}

static void story_begin(void)
{
	must("POST", "/v1/volumes",
	     "{\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":16384,\"encrypted\":true,%s}", placement());
	volume_check();
}

/* Every node starts again, with only the keys that its file has now. */
static void story_end(void)
{
	machines_for_each (m)
		machine_kill(m, 0);
	machines_for_each (m)
		machine_start(m);
	volume_check();
	health_await();
	EXPECT(shows("/v1/master-keys", "\"pending_volume_count\":0"));
	machines_for_each (m)
		rt_call(m->rt, replica_check, m);
	story = (struct story){0}; /* the next world reads the key files as it starts */
}

/* ---- rotations ---- */

static void rotation_play(struct machine *victim)
{
	story_begin();
	key_files_set(1, 0);
	moments_begin(AT_RECORDS | AT_FLUSHES, victim);
	AWAIT(rotation_says("\"is_complete\":true") && !js_length(js_get(scenario.json, "silent_nodes")));
	moments_end();
	key_files_set(1, 1);
	volume_check();
	fault_await_end();
}

static void primary_plot(void)
{
	rotation_play(a);
	story_end();
}

static void replica_plot(void)
{
	rotation_play(&w.machines[1]);
	story_end();
}

TEST(no_fault_at_any_step_of_a_rotation_loses_the_key)
{
	scenario_sweep(primary_plot, CRASHES | KILL | MOVE);
	scenario_sweep(replica_plot, RESTART | POWER_CUT);
}

/* To before the rotation, once the old key is destroyed. The nodes are killed at once, or while or after the primary repairs the record. */
static void restore_plot(void)
{
	static const uint64_t running_ms[] = {0, 500, 1500, 2500, 4000};
	story_begin();
	const uint64_t revision = meta_memory_revision(w.store);
	key_files_set(1, 0);
	AWAIT(rotation_says("\"is_complete\":true"));
	key_files_set(1, 1);
	if (scenario.variant % 2)
		AWAIT(master_keys(a->node)->count == 1);
	meta_memory_outage(w.store, NS_PER_S);
	meta_memory_restore(w.store, revision);
	fiber_sleep(running_ms[scenario.variant / 2] * NS_PER_MS);
	story_end();
}

TEST(a_metastore_that_is_restored_to_before_a_rotation_loses_no_key)
{
	scenario_play(restore_plot, 10);
}

/* The restored record can be unwrapped, because the old key is destroyed only after the nodes have served the volume again. */
static void restore_with_both_keys_plot(void)
{
	story_begin();
	const uint64_t revision = meta_memory_revision(w.store);
	key_files_set(1, 0);
	AWAIT(rotation_says("\"is_complete\":true"));
	if (scenario.variant % 2) { /* so the replicas also know a later in-sync set */
		fault_inject(KILL, a);
		health_await();
	}
	machines_for_each (m)
		machine_kill(m, 0);
	meta_memory_outage(w.store, NS_PER_S);
	meta_memory_restore(w.store, revision);
	if (scenario.variant == 4) /* the next rotation is being prepared */
		key_files_set(2, 0);
	for (uint32_t i = 1; i <= w.machine_count; i++) {
		machine_start(&w.machines[i % w.machine_count]);
		fiber_sleep(scenario.variant & 2 ? FAULT_NS : 0);
	}
	volume_check();
	health_await();
	key_files_set(1, 1);
	story_end();
}

TEST(a_metastore_that_is_restored_while_both_keys_are_present_does_not_undo_a_rotation)
{
	scenario_play(restore_with_both_keys_plot, 5);
}

static void target_restore_plot(void)
{
	must("POST", "/v1/targets",
	     "{\"name\":\"t\",\"url\":\"s3://bucket/t\",\"encrypt\":false,\"credentials\":\"%s\"}",
	     "AWS_ACCESS_KEY_ID=a\\nAWS_SECRET_ACCESS_KEY=b");
	AWAIT(shows("/v1/master-keys", "\"targets\":[\"t\"]"));
	const uint64_t revision = meta_memory_revision(w.store);
	key_files_set(1, 0);
	AWAIT(rotation_says("\"is_complete\":true"));
	meta_memory_outage(w.store, NS_PER_S);
	meta_memory_restore(w.store, revision);
	fiber_sleep(scenario.variant * 250 * NS_PER_MS);
	AWAIT(rotation_says("\"is_complete\":true"));
	key_files_set(1, 1);
	fiber_sleep(10 * NS_PER_S);
	EXPECT(shows("/v1/master-keys", "\"is_complete\":true"));
	story = (struct story){0};
}

TEST(a_rotation_just_after_a_metastore_restore_does_not_overlook_a_target)
{
	scenario_play(target_restore_plot, 8);
}

static void deleted_plot(void)
{
	story_begin();
	const uint64_t revision = meta_memory_revision(w.store);
	must("DELETE", "/v1/volumes/v", "%s", "");
	key_files_set(1, 1);
	fiber_sleep(10 * NS_PER_S);
	meta_memory_outage(w.store, NS_PER_S);
	meta_memory_restore(w.store, revision);
	AWAIT(shows("/v1/volumes/v/why?all=true", "ReplicasMissing"));
	memset(&story, 0, sizeof(story));
}

TEST(a_deleted_volume_that_a_restore_brings_back_does_not_ask_for_its_destroyed_key)
{
	scenario_play(deleted_plot, 1);
}

/* ---- edits of the key files ---- */

/* One node gets a new key, and a rotation is refused. Then all get it, and volumes are created. Then the key is taken out again. */
static void edit_and_undo_plot(void)
{
	const uint8_t key = scenario.variant == 2;
	story_begin();
	if (scenario.variant ==
	    1) { /* a rotation to that key has failed before, because it replaced the old one */
		key_files_set(1, 1);
		fiber_sleep(5 * NS_PER_S);
		EXPECT(rotation_says("\"is_complete\":false"));
		EXPECT(key_rotation_requested(node_facts(a->node), MASTER_KEY_DEFAULT_NAME));
	} else if (scenario.variant == 2) { /* a rotation to another key has succeeded */
		key_files_set(1, 0);
		AWAIT(rotation_says("\"is_complete\":true"));
	}
	key_files_set(key, key);
	fiber_sleep(10 * NS_PER_S);

	story.files[0].newest = key + 1;
	EXPECT(rotation_says("nodes disagree"));
	key_files_set(key + 1, key);
	fiber_sleep(10 * NS_PER_S);
	must("POST", "/v1/volumes",
	     "{\"name\":\"local\",\"size_bytes\":16384,\"replicas\":0,\"encrypted\":true}");
	must("POST", "/v1/volumes",
	     "{\"name\":\"second\",\"size_bytes\":16384,\"replicas\":1,\"encrypted\":true}");
	fiber_sleep(10 * NS_PER_S);
	key_files_set(key, key);
	story_end();
}

TEST(undoing_an_edit_of_the_key_files_locks_no_volume)
{
	scenario_play(edit_and_undo_plot, 3);
}

/* On a node: creates a replicated volume with a data key that was made before a rotation. */
static int late_create(struct engine *e, void *ctx)
{
	struct node *n = a->node;
	char pool[UUID_TEXT_LEN + 1];
	struct node_volume v;
	struct node_why why;
	bool created, has_old_key = keyring_find(master_keys(n), story.early_key.master_id);
	(void)e;
	(void)ctx;
	uuid_format(&list_first(&n->pools->list, struct node_pool, link)->id, pool);
	struct volume_spec spec = {
		.id = {{2, has_old_key}}, .size_bytes = BYTES, .lba_bytes = SECTOR, .key = story.early_key};
	snprintf(spec.name, sizeof(spec.name), "late-%d", has_old_key);
	int err = node_volume_create_mirrored(n, pool, NULL, &spec, &created, &v, &why);
	EXPECT(err || v.info.key.master_id == master_keys(n)->keys[0].id);
	return err;
}

static void creation_plot(void)
{
	story_begin();
	story.early_key = volume_key_generate(rt_current(), &master_keys(a->node)->keys[0]);
	key_files_set(1, 0);
	AWAIT(rotation_says("\"is_complete\":true"));
	EXPECT(client_run(a, "v", late_create, NULL) == 0);
	key_files_set(1, 1);
	AWAIT(master_keys(a->node)->count == 1);
	EXPECT(client_run(a, "v", late_create, NULL) == OXE_NOKEY);
	story_end();
}

TEST(a_volume_whose_creation_outlasts_a_rotation_gets_the_new_key_or_is_refused)
{
	scenario_play(creation_plot, 1);
}

static void first_volume_plot(void)
{
	key_files_set(1, 0);
	fiber_sleep(10 * NS_PER_S);
	must("POST", "/v1/volumes",
	     "{\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":16384,\"encrypted\":true,%s}", placement());
	EXPECT(strstr(scenario.reply, "Keep that key until 'oxbow key rotate'"));
	key_files_set(0, 0);
	story_end();
}

TEST(the_first_encrypted_volume_survives_the_undoing_of_an_edit_of_the_keys)
{
	scenario_play(first_volume_plot, 1);
}

/* Node b's disk is slow, so the volume is in no pool for a long time after its data key was made. */
static void slow_creation_plot(void)
{
	struct machine *b = &w.machines[1];
	struct sim_disk_faults *disk = sim_disk_faults(sim_disk_find(b->sim_node, WORLD_DISK_PATH));
	struct world_call *rotations[3];
	disk->stall_one_in = 1;
	disk->stall_ns = 2 * NS_PER_S;
	struct world_call *creation = world_call_begin(
		b, "POST", "/v1/volumes",
		"{\"name\":\"late\",\"size_bytes\":16384,\"replicas\":0,\"encrypted\":true}");
	fiber_sleep(100 * NS_PER_MS);
	key_files_set(1, 0);
	for (size_t i = 0; i < 3; i++) /* they conflict, too */
		rotations[i] =
			world_call_begin(&w.machines[i], "POST", "/v1/master-keys/rotate?wait=60", NULL);
	for (size_t i = 0; i < 3; i++) {
		char *reply;
		EXPECT(world_call_end(rotations[i], UINT64_MAX, &reply) == 200);
		EXPECT(strstr(reply, "\"is_complete\":true"));
		free(reply);
		story.files[1].oldest = 1;
		EXPECT(call(a, "GET", "/v1/master-keys", "%s", "") == 200 &&
		       strstr(scenario.reply, "\"volumes\":[\"late\"]"));
	}
	EXPECT(world_call_end(creation, UINT64_MAX, NULL) == 201);
	fiber_sleep(10 * NS_PER_S);
	EXPECT(call(b, "GET", "/v1/volumes/late", "%s", "") == 200 &&
	       strstr(scenario.reply, "\"is_key_missing\":false"));
	story = (struct story){0};
}

TEST(a_rotation_waits_for_a_volume_that_another_node_is_still_creating)
{
	scenario_play(slow_creation_plot, 4);
}

static int watch_lag(struct meta_watch *watch, uint64_t deadline_ns, struct meta_list *out)
{
	(void)watch;
	(void)deadline_ns;
	(void)out;
	fiber_sleep(NS_PER_S);
	return OXE_TIMEOUT;
}

/* Node a can write to the metastore but hears of no change, so it does not know the volume that b's slow disk keeps under the old key. */
static void lagging_plot(void)
{
	static struct meta_ops lagging;
	struct machine *b = &w.machines[1];
	struct sim_disk_faults *disk = sim_disk_faults(sim_disk_find(b->sim_node, WORLD_DISK_PATH));
	story.files[0].newest = 1;
	machine_kill(a, 0);
	machine_start(a);
	fiber_sleep(10 * NS_PER_S);
	const struct meta_ops *ops = a->meta->ops;
	lagging = *ops;
	lagging.watch_next = watch_lag;
	a->meta->ops = &lagging;
	fiber_sleep(10 * NS_PER_S);
	EXPECT(call(b, "POST", "/v1/volumes",
		    "{\"name\":\"late\",\"size_bytes\":16384,\"replicas\":0,\"encrypted\":true}") == 201);
	key_files_set(1, 0);
	fiber_sleep(10 * NS_PER_S);
	disk->stall_one_in = 1;
	disk->stall_ns = 60 * NS_PER_S;
	char *reply;
	EXPECT(world_call_end(world_call_begin(a, "POST", ROTATE, NULL), UINT64_MAX, &reply) == 200);
	EXPECT(strstr(reply, "\"is_complete\":false"));
	free(reply);
	disk->stall_one_in = 0;
	a->meta->ops = ops;
	AWAIT(rotation_says("\"is_complete\":true"));
	story = (struct story){0};
}

TEST(a_node_whose_records_lag_does_not_call_a_rotation_complete)
{
	scenario_play(lagging_plot, 1);
}
