/*
 * adopt_sim_test.c: a volume of one pool becomes a mirrored one (replicated/keeper/adoption.c), on simulated machines. It is a clone, with a snapshot,
 * limits, a list of hosts and a reservation, and clients write and read it all the while. In the end it is in other pools alone, and has all of that.
 *
 * OXBOW_SEED=N runs one seed of the kills.
 */
#include "base/test.h"
#include "control/context/node_impl.h"
#include "control/node/node.h"
#include "data/frontend/nvmf/nvmf_reservation.h"
#include "doubles/nodes_double.h"

#include <stdio.h>

#define SEEDS	    36u
#define CLIENTS	    3u
#define BLOCKS	    24u /* that clients write, each its own; and one after them that only the origin has */
#define WORDS	    (POOL_BLOCK_BYTES / sizeof(uint64_t))
#define ADOPTION_NS (60 * NS_PER_MS) /* a little more than it takes */
#define HOSTS	    "a list"

enum { OF_ORIGIN = 1, OF_SNAPSHOT };

static const struct volume_spec origin = {.id = {{1, 1}}, .name = "origin", .size_bytes = MiB},
				spec = {.id = {{1, 2}}, .name = "v"};
static const struct engine_limits limits = {.iops = {20000}};
static const struct nvmf_reservation reservation = {.count = 1, .registrants = {{.hostid = {1}, .key = 7}}};

static struct machine *const home = &w.machines[0];
static struct node_why why;
static struct node_volume volume;

static struct story {
	uint64_t asked[BLOCKS], acknowledged[BLOCKS];
	uint32_t clients; /* of the present process */
	bool is_over;
} story;

#define UNTIL(is_so)                                                                                         \
	while (!(is_so))                                                                                     \
	fiber_sleep(NS_PER_MS)

/* ---- clients ------------------------------------------------------------------------------------------------------------------- */

static struct engine *opened(const char *name)
{
	struct engine *e;
	UNTIL(engine_open(home->engines, name, &e) == 0);
	return e;
}

static void block_write(struct engine *e, uint64_t block, uint64_t value)
{
	_Alignas(RT_IO_ALIGN) const uint64_t data[WORDS] = {value};
	CHECK_OK(engine_write(e, data, block * sizeof(data), sizeof(data), 0));
}

static uint64_t block_read(struct engine *e, uint64_t block)
{
	_Alignas(RT_IO_ALIGN) uint64_t data[WORDS];
	CHECK_OK(engine_read(e, data, block * sizeof(data), sizeof(data)));
	return data[0];
}

static void block_check(struct engine *e, uint64_t block)
{
	uint64_t value = block_read(e, block);
	CHECK(value >= story.acknowledged[block] && value <= story.asked[block]);
}

/* It may not be to be had for a moment. But a volume without a list lets in anybody. */
static int hosts_check(void)
{
	char note[POOL_NOTE_BYTES_MAX] = "";
	uint32_t len_bytes;
	int err = engines_note_get(home->engines, &spec.id, POOL_NOTE_ACCESS, note, &len_bytes);
	CHECK(err != OXE_NOENT);
	CHECK_STR(note, err ? "" : HOSTS);
	return err;
}

static void client_main(void *arg)
{
	(void)arg;
	uint32_t number = story.clients++;
	struct engine *e = opened("a/v"), *snapshot = opened("a/v@s");
	for (uint64_t block = number; !story.is_over; block = (block + CLIENTS) % BLOCKS) {
		block_check(e, block);
		block_write(e, block, ++story.asked[block]);
		story.acknowledged[block] = story.asked[block];
		CHECK_EQ(block_read(snapshot, 0), OF_SNAPSHOT);
		if (number == 0)
			(void)hosts_check();
		bool is_thrilling = facts_is_adopting(&home->node->meta->facts, &spec.id);
		fiber_sleep(is_thrilling ? 0 : 5 * NS_PER_MS);
	}
	engine_close(snapshot);
	engine_close(e);
	story.clients--;
}

/* ---- before, and after ---------------------------------------------------------------------------------------------------------- */

static void snapshot_take(const char *of, const char *name)
{
	struct uuid id = rt_random_uuid(home->rt);
	CHECK_OK(node_volume_get(home->node, of, &volume, &why));
	CHECK_OK(snapshot_create(pool_by_id(home->node, &volume.pool_id)->pool, &volume.info.id, &id, name,
				 NULL));
}

static void written_and_sealed(const char *name, uint64_t block, uint64_t value)
{
	struct engine *e = opened(name);
	block_write(e, block, value);
	engine_close(e);
	snapshot_take(name, "s");
}

static void notes_set(void)
{
	uint8_t note[NVMF_RESERVATION_NOTE_MAX];
	uint32_t len_bytes = nvmf_reservation_encode(&reservation, &home->boot_id, note);
	struct engine *e = opened("v");
	CHECK_OK(engine_note_set(e, POOL_NOTE_RESERVATION, note, len_bytes));
	CHECK_OK(engine_note_set(e, POOL_NOTE_ACCESS, HOSTS, sizeof(HOSTS)));
	engine_close(e);
}

static void prepare(void *arg)
{
	(void)arg;
	bool created;
	fiber_sleep(FAIL_OVER_NS); /* a manager leads */
	story = (struct story){.asked = {OF_SNAPSHOT}, .acknowledged = {OF_SNAPSHOT}};
	CHECK_OK(node_volume_create(home->node, "a", &origin, &created, &volume, &why));
	written_and_sealed("origin", BLOCKS, OF_ORIGIN);
	CHECK_OK(node_volume_clone(home->node, "origin@s", &spec, false, &created, &volume, &why));
	written_and_sealed("v", 0, OF_SNAPSHOT);
	notes_set();
	CHECK_OK(node_volume_limit(home->node, "v", &limits, &volume, &why));
}

static int two_are_wanted(void)
{
	return node_volume_wish_set(home->node, "v", &(struct volume_wish){.replicas = 2}, &volume, &why);
}

static bool has_left_its_pool(void)
{
	if (node_volume_get(home->node, "a/v", &volume, &why) || !volume.is_mirrored)
		return false;
	const struct node_copy_info *c = volume.mirror.copies;
	return volume.mirror.copy_count == 2 && *c[0].pool_name != 'a' && *c[1].pool_name != 'a';
}

static void reservation_check(struct engine *e)
{
	uint8_t note[POOL_NOTE_BYTES_MAX];
	uint32_t len_bytes;
	struct nvmf_reservation found;
	CHECK_OK(engine_note_get(e, POOL_NOTE_RESERVATION, note, &len_bytes));
	CHECK_OK(nvmf_reservation_note_decode(note, len_bytes, &(struct uuid){0}, &found));
	CHECK_EQ(found.registrants[0].key, reservation.registrants[0].key);
}

static void all_is_there(void)
{
	struct engine_limits found;
	struct engine *e = opened("v");
	for (uint64_t block = 0; block < BLOCKS; block++)
		block_check(e, block);
	CHECK_EQ(block_read(e, BLOCKS), OF_ORIGIN);
	CHECK_OK(hosts_check());
	reservation_check(e);
	engines_limit_get(home->engines, &spec.id, &found);
	CHECK_EQ(found.iops[ENGINE_BOTH], limits.iops[ENGINE_BOTH]);
	engine_close(e);
}

static void finish(void *arg)
{
	(void)arg;
	struct node_pool_record a;
	struct pool_stats stats;
	UNTIL(node_pool_wish_set(home->node, "a", NULL, &(bool){true}, &a, &why) == 0);
	UNTIL(has_left_its_pool());
	story.is_over = true;
	UNTIL(story.clients == 0);
	all_is_there();
	pool_stats(pool_by_id(home->node, &a.id)->pool, &stats);
	CHECK_EQ(stats.volume_count, 1); /* the origin */
	w.is_done = true;
}

static void direct(uint64_t seed, void (*fn)(void *arg))
{
	struct sim_node *director = world_begin(seed, 3);
	fiber_spawn_big(sim_node_rt(director), "director", fn, NULL);
	world_end(director);
}

/* ---- killed at any moment -------------------------------------------------------------------------------------------------------- */

static void operator_main(void *arg)
{
	(void)arg;
	UNTIL(two_are_wanted() == 0);
}

static void all_begin(void)
{
	story.clients = 0;
	for (uint32_t i = 0; i < CLIENTS; i++)
		fiber_spawn_big(home->rt, "client", client_main, NULL);
	fiber_spawn_big(home->rt, "operator", operator_main, NULL);
}

/* How often it was killed: before it was on record, on record, under its new name, and when it was done. */
static uint32_t kills[4];

static void kill_count(void)
{
	const struct fact_volume *f = facts_volume(&w.machines[1].node->meta->facts, &spec.id);
	const struct replicated *v = replicated_find(home->node, &spec.id);
	kills[!f ? 0 : f->state == FACT_LIVE ? 3 : v && v->mirror ? 2 : 1]++;
}

static void kills_main(void *arg)
{
	rt_call(home->rt, prepare, arg);
	/* No faults that take time: another node would serve it, and the clients here do not follow. */
	meta_memory_faults(home->meta)->refused_one_in = meta_memory_faults(home->meta)->reset_one_in =
		w.seed % 2 * 10;
	for (uint64_t i = 0; i < w.seed % 3; i++) {
		all_begin();
		fiber_sleep(world_chance(ADOPTION_NS));
		kill_count();
		machine_kill(home, 0);
		machine_start(home);
	}
	all_begin();
	fiber_sleep(2 * ADOPTION_NS);
	machine_faults_set(home);
	fiber_spawn_big(home->rt, "finish", finish, NULL);
}

TEST(a_volume_of_one_pool_becomes_mirrored_under_its_clients_wherever_its_daemon_is_killed)
{
	const char *one = getenv("OXBOW_SEED");
	uint64_t first = one ? strtoull(one, NULL, 10) : 1, last = one ? first : SEEDS;
	for (uint64_t seed = first; seed <= last; seed++) {
		printf("   OXBOW_SEED=%llu\n", (unsigned long long)seed);
		direct(seed, kills_main);
	}
	for (size_t i = 0; !one && i < ARRAY_COUNT(kills); i++)
		CHECK(kills[i] > 0);
}

/* ---- its old name ----------------------------------------------------------------------------------------------------------------- */

/* As on another node, whose pool and volume are called the same. */
static void namesake(void *arg)
{
	const struct volume_spec other = {.id = {{1, 3}}, .name = "v", .size_bytes = MiB};
	prepare(arg);
	struct pool *pool = pool_by_id(home->node, &volume.pool_id)->pool;
	CHECK_OK(two_are_wanted());
	CHECK_OK(volume_create(pool, &other));
	CHECK_OK(node_volume_get(home->node, "a/v", &volume, &why));
	CHECK(uuid_equal(&volume.info.id, &other.id));
	w.is_done = true;
}

static void namesake_main(void *arg)
{
	fiber_spawn_big(home->rt, "namesake", namesake, arg);
}

TEST(the_old_name_of_an_adopted_volume_does_not_hide_a_volume_that_is_called_so)
{
	direct(1, namesake_main);
}

/* ---- what cannot be mirrored ------------------------------------------------------------------------------------------------------ */

static void branch(void *arg)
{
	(void)arg;
	struct uuid head_id = rt_random_uuid(home->rt);
	UNTIL(home->is_ready && node_volume_get(home->node, "v", &volume, &why) == 0);
	snapshot_take("v", "later");
	struct volume_ref v;
	CHECK_OK(volume_resolve(home->node, "v", &v, &why));
	CHECK_OK(v.ops->revert(&v, "s", &head_id, &volume, &why));
}

static void refused_until_it_is_a_chain(void *arg)
{
	CHECK_EQ(two_are_wanted(), OXE_BUSY);
	CHECK(strstr(why.message, "\"later\""));
	CHECK_OK(node_snapshot_delete(home->node, "v@later", &why));
	CHECK_OK(two_are_wanted());
	finish(arg);
}

static void branched_main(void *arg)
{
	rt_call(home->rt, prepare, arg);
	rt_call(home->rt, branch, arg);
	fiber_spawn_big(home->rt, "refused", refused_until_it_is_a_chain, arg);
}

TEST(a_volume_with_a_snapshot_beside_its_chain_is_not_mirrored_and_that_snapshot_is_named)
{
	direct(1, branched_main);
}

static void meanwhile_main(void *arg)
{
	const struct facts *facts = &w.machines[1].node->meta->facts;
	rt_call(home->rt, prepare, arg);
	fiber_spawn_big(home->rt, "operator", operator_main, NULL);
	UNTIL(facts_is_adopting(facts, &spec.id));
	machine_kill(home, 0);
	meta_memory_outage(w.store, 2 * NS_PER_S);
	machine_start(home);
	rt_call(home->rt, branch, arg);
	UNTIL(!facts_volume(facts, &spec.id));
	fiber_sleep(REPLACE_NS); /* what was to be reaped would be gone */
	fiber_spawn_big(home->rt, "refused", refused_until_it_is_a_chain, arg);
}

TEST(a_volume_that_was_made_unfit_while_the_metastore_was_away_stays_one_of_its_pool)
{
	direct(1, meanwhile_main);
}

/* ---- a restored metastore ---------------------------------------------------------------------------------------------------------- */

/* Without clients: the primary starts again, and those here do not follow. */
static void restored_main(void *arg)
{
	rt_call(home->rt, prepare, arg);
	const struct facts *facts = &w.machines[1].node->meta->facts;
	fiber_spawn_big(home->rt, "operator", operator_main, NULL);
	UNTIL(facts_is_adopting(facts, &spec.id));
	const uint64_t revision = facts_volume(facts, &spec.id)->revision;
	UNTIL(facts_notes_version(facts, &spec.id) && facts_notes_version(facts, &spec.id)->is_kept);
	meta_memory_outage(w.store, NS_PER_S);
	meta_memory_restore(w.store, revision);
	if (w.seed % 2) {
		machine_kill(home, 0);
		machine_start(home);
	}
	fiber_sleep(2 * NS_PER_S); /* of simulated time: the outage is over */
	fiber_spawn_big(home->rt, "finish", finish, NULL);
}

TEST(an_adoption_that_a_restore_of_the_metastore_has_undone_ends_again)
{
	direct(1, restored_main);
	direct(2, restored_main);
}
