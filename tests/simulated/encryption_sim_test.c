/*
 * encryption_sim_test.c: an encrypted volume on whole simulated nodes (V18). Its master key is rotated again and again while nodes are killed or
 * lose power, and the metastore is restored to before the old key was destroyed. Edits of the key files are undone (V21). OXBOW_SEED=N runs
 * one seed.
 */
#include "base/test.h"
#include "control/context/node_impl.h"
#include "control/volume/master_keys.h"
#include "doubles/nodes_double.h"

#include <stdio.h>

#define SEEDS	  12u
#define ROTATIONS 3u
#define BYTES	  (16 * KiB)
#define SECTOR	  512u
#define SETTLE_NS (120 * NS_PER_S)
#define VOLUME	  "01010000-0000-4000-8000-000000000000"

#define AWAIT(condition)                                                                                     \
	for (uint64_t until_ns = sim_now_ns(w.sim) + SETTLE_NS; !(condition); fiber_sleep(50 * NS_PER_MS))   \
	CHECK(sim_now_ns(w.sim) < until_ns)

static const struct uuid volume_id = {{1, 1, 0, 0, 0, 0, 0x40, 0, 0x80}};
static struct story {
	_Alignas(RT_IO_ALIGN) uint8_t model[BYTES], read[BYTES];
	/* Each machine's key file has the keys from `newest` down to `oldest`. */
	struct {
		uint8_t newest, oldest;
	} files[3];
	uint64_t offset_bytes, len_bytes; /* of the next write */
	int err;
	struct volume_key early_key;
	bool has_created;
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

static bool reply_has(struct machine *m, const char *method, const char *target, const char *body,
		      const char *wanted)
{
	char *reply = NULL;
	int status = world_call_end(world_call_begin(m, method, target, body),
				    sim_now_ns(w.sim) + 30 * NS_PER_S, &reply);
	bool has = status / 100 == 2 && strstr(reply, wanted);
	free(reply);
	return has;
}

/* On a node: repeats the next write, and reads everything. */
static void io_main(void *machine)
{
	struct machine *m = machine;
	struct engine *e;
	story.err = engine_open_volume(m->engines, &volume_id, &e);
	if (story.err)
		return;
	story.err = engine_wait(e, rt_now_ns(m->rt) + NS_PER_S);
	if (!story.err)
		story.err = engine_write(e, story.model + story.offset_bytes, story.offset_bytes,
					 story.len_bytes, VOL_FUA);
	if (!story.err)
		story.err = engine_read(e, story.read, 0, BYTES);
	engine_close(e);
}

static bool is_served(void)
{
	machines_for_each (m) {
		if (m->rt && m->is_ready && (rt_call(m->rt, io_main, m), !story.err))
			return true;
	}
	return false;
}

static void write_and_check(void)
{
	story.offset_bytes = world_chance(BYTES / SECTOR) * SECTOR;
	story.len_bytes = (1 + world_chance((BYTES - story.offset_bytes) / SECTOR)) * SECTOR;
	memset(story.model + story.offset_bytes, 1 + (int)world_chance(255), story.len_bytes);
	AWAIT(is_served());
	CHECK(memcmp(story.read, story.model, BYTES) == 0);
}

static void replica_check(void *machine)
{
	struct machine *m = machine;
	struct vol *vol;
	CHECK_OK(vol_open(list_first(&m->node->pools->list, struct node_pool, link)->pool, &volume_id, &vol));
	CHECK_OK(vol_read(vol, story.read, 0, BYTES));
	vol_close(vol);
	for (size_t at = 0; at < BYTES; at += SECTOR) /* only holes are stored as they read */
		CHECK((memcmp(story.read + at, story.model + at, SECTOR) == 0) == (story.model[at] == 0));
}

static void health_await(void)
{
	machines_for_each (m)
		AWAIT(reply_has(m, "GET", "/v1/volumes/v", NULL, "\"health\":\"healthy\""));
}

static void metastore_restore(uint64_t revision)
{
	meta_memory_outage(w.store, NS_PER_S);
	meta_memory_restore(w.store, revision);
}

static void rotate(uint8_t number)
{
	uint64_t revision = meta_memory_revision(w.store);
	struct machine *victim = &w.machines[world_chance(3)];
	for (size_t i = 0; i < 3; i++) {
		story.files[i].newest = number;
		fiber_sleep(world_chance(NS_PER_S));
	}
	fiber_sleep(world_chance(3 * NS_PER_S));
	(void)reply_has(&w.machines[world_chance(3)], "POST", "/v1/master-keys/rotate", NULL, "");
	fiber_sleep(world_chance(100 * NS_PER_MS));
	(world_chance(2) ? machine_kill : machine_power_cut)(victim, 1);
	write_and_check();
	machine_start(victim);
	AWAIT(reply_has(victim, "POST", "/v1/master-keys/rotate?wait=5", NULL, "\"pending_volume_count\":0"));
	health_await();
	write_and_check();

	for (size_t i = 0; i < 3; i++)
		story.files[i].oldest = number;
	fiber_sleep(world_chance(4 * NS_PER_S));
	bool is_running = world_chance(2);
	if (is_running) { /* the primary has to repair the record before the next start */
		metastore_restore(revision);
		fiber_sleep(world_chance(4 * NS_PER_S));
	}
	machines_for_each (m)
		machine_kill(m, 1);
	if (!is_running)
		metastore_restore(revision);
	machines_for_each (m)
		machine_start(m);
	write_and_check();
	health_await();
}

/* One node gets a new key, and a rotation is refused. Then all get it, and volumes are created. Then the key is taken out again. */
static void edit_and_undo(uint8_t number)
{
	static const char *const bodies[] = {
		"{\"name\":\"local\",\"size_bytes\":16384,\"encrypted\":true}",
		"{\"name\":\"second\",\"size_bytes\":16384,\"replicas\":1,\"encrypted\":true}"};
	struct machine *first = &w.machines[0];
	story.files[0].newest = number + 1;
	CHECK(reply_has(first, "POST", "/v1/master-keys/rotate?wait=5", NULL, "nodes disagree"));
	for (size_t i = 0; i < 3; i++)
		story.files[i].newest = number + 1;
	fiber_sleep(10 * NS_PER_S);
	CHECK(reply_has(first, "POST", "/v1/volumes", bodies[number > 0], "\"encrypted\":true"));
	fiber_sleep(10 * NS_PER_S);
	for (size_t i = 0; i < 3; i++)
		story.files[i].newest = number;
	machines_for_each (m)
		machine_kill(m, 1);
	machines_for_each (m)
		machine_start(m);
	write_and_check();
	health_await();
	CHECK(reply_has(first, "GET", "/v1/master-keys", NULL, "\"pending_volume_count\":0"));
}

/* The new key replaces the old one, so the rotation fails, and the old key is put back. */
static void rotation_abandon(uint8_t number)
{
	for (size_t i = 0; i < 3; i++)
		story.files[i].newest = story.files[i].oldest = number + 1;
	fiber_sleep(5 * NS_PER_S);
	CHECK(reply_has(&w.machines[0], "POST", "/v1/master-keys/rotate?wait=5", NULL,
			"\"is_complete\":false"));
	CHECK(key_rotation_requested(node_facts(w.machines[0].node), MASTER_KEY_DEFAULT_NAME));
	for (size_t i = 0; i < 3; i++)
		story.files[i].newest = story.files[i].oldest = number;
	fiber_sleep(10 * NS_PER_S);
}

/* On a node: creates a replicated volume with a data key that was made before a rotation. */
static void late_create_main(void *machine)
{
	struct node *n = ((struct machine *)machine)->node;
	char pool[UUID_TEXT_LEN + 1];
	struct node_volume v;
	struct node_why why;
	bool created, has_old_key = keyring_find(master_keys(n), story.early_key.master_id);
	uuid_format(&list_first(&n->pools->list, struct node_pool, link)->id, pool);
	struct volume_spec spec = {
		.id = {{2, has_old_key}}, .size_bytes = BYTES, .lba_bytes = SECTOR, .key = story.early_key};
	snprintf(spec.name, sizeof(spec.name), "late-%d", has_old_key);
	int err = node_volume_create_mirrored(n, pool, NULL, &spec, &created, &v, &why);
	CHECK(err == (has_old_key ? 0 : OXE_NOKEY));
	CHECK(err || v.info.key.master_id == master_keys(n)->keys[0].id);
	story.has_created = true;
}

static void late_create_start(void *machine)
{
	fiber_spawn_big(rt_current(), "create", late_create_main, machine);
}

static void late_create(struct machine *m)
{
	story.has_created = false;
	rt_call(m->rt, late_create_start, m);
	AWAIT(story.has_created);
}

/* A rotation finishes while volumes are being created, and then the old key is destroyed too. */
static void rotate_during_creation(uint8_t number)
{
	struct machine *m = &w.machines[0];
	story.early_key = volume_key_generate(sim_node_rt(w.host), &master_keys(m->node)->keys[0]);
	for (size_t i = 0; i < 3; i++)
		story.files[i].newest = number;
	AWAIT(reply_has(m, "POST", "/v1/master-keys/rotate?wait=5", NULL, "\"is_complete\":true"));
	late_create(m);
	for (size_t i = 0; i < 3; i++)
		story.files[i].oldest = number;
	AWAIT(master_keys(m->node)->count == 1);
	late_create(m);
}

static void story_main(void *arg)
{
	(void)arg;
	AWAIT(reply_has(&w.machines[0], "POST", "/v1/volumes",
			"{\"name\":\"v\",\"id\":\"" VOLUME
			"\",\"size_bytes\":16384,\"replicas\":3,\"encrypted\":true}",
			"\"encrypted\":true"));
	write_and_check();
	rotation_abandon(0);
	edit_and_undo(0);
	for (uint8_t number = 1; number <= ROTATIONS; number++)
		rotate(number);
	edit_and_undo(ROTATIONS);
	rotate_during_creation(ROTATIONS + 1);
	machines_for_each (m)
		rt_call(m->rt, replica_check, m);
	w.is_done = true;
}

TEST(no_kill_or_restored_metastore_during_a_rotation_loses_the_key)
{
	const char *only = getenv("OXBOW_SEED");
	uint64_t first = only ? strtoull(only, NULL, 10) : 1;
	for (uint64_t seed = first; seed < first + (only ? 1 : SEEDS); seed++) {
		story = (struct story){0};
		printf("seed %llu\n", (unsigned long long)seed);
		world_new(&(struct world_options){
			.seed = seed, .machine_count = 3, .master_keys_load = keys_load});
		fiber_spawn_big(sim_node_rt(w.host), "story", story_main, NULL);
		world_end(w.host);
	}
}
