/*
 * repo_sim_test.c: the repository in the simulator: a crash at every request, and backups, deletions, collections, verifications and restores
 * that race on a faulty store. A checker restores every listed backup and compares it.
 *
 *     OXBOW_SEEDS=1..20000 repo_sim_test races      more seeds; a failure names its seed
 */
#include "backup/objects/objects_memory.h"
#include "backup/repo/repo_double.h"
#include "base/test.h"
#include "sim/mutant.h"
#include "sim/sim.h"

#include <inttypes.h>
#include <stdio.h>

#define VOLUME		 1000
#define BACKUPS_MAX	 64
#define ROUNDS		 3
#define CLUSTERS	 3
#define SEEDS_DEFAULT	 40
#define MUTANT_SEEDS_MAX 1000

/* Both sides of the boundaries of leaves and of the nodes above them. */
static const uint32_t places[] = {0,   1,   2,	 3,	4,     5,	 254,
				  255, 256, 257, 65535, 65536, 1u << 24, (1u << 24) + 1};

enum harm {
	HARM_NONE,
	HARM_FLICKER, /* packs vanish and come back */
	HARM_ROT,     /* packs are damaged for good */
};

struct model_backup {
	struct snapshot snapshot;
	uint64_t name;
	uint32_t running;
	bool is_acknowledged;
	bool may_be_deleted;
	bool is_deleted; /* for certain */

	struct term term;
	bool may_not_begin, may_not_complete; /* a record had a later term, and this one not yet */
	uint32_t guard_term;		      /* the highest of a record in which it was complete */
	uint32_t deleter_term;		      /* the highest that has tried to delete it */
};

struct world {
	uint64_t seed;
	struct sim *sim;
	struct prng *prng;
	struct objects_memory *memory;
	struct objects_faults *faults;
	const char *passphrase;
	struct repo_tuning tuning;
	enum harm harm;
	uint32_t stall_one_in;
	struct model_backup backups[BACKUPS_MAX];
	size_t count;
	struct rt_group actors;
	bool has_owner;			       /* the server ignores conditions */
	struct repo_claim claim, late_claim;   /* of the one volume */
	struct term terms[CLUSTERS], log_term; /* the latter as far as it was seen */
	bool is_done;
	char violation[1024];
};

/* One process's view of the target. */
struct client {
	struct objects *store;
	struct target *target;
	struct objects_why why;
};

static struct world w;
static struct uuid volume_id;

/* What the seeds came to, so that a sweep that exercises nothing fails. */
static struct {
	uint64_t completed, resumed, fenced, deleted_packs, rewritten_packs, abandoned, restored, damaged;
	uint64_t taken_over, refused;
} seen;

#define VIOLATION(...) ((void)(w.violation[0] || snprintf(w.violation, sizeof(w.violation), __VA_ARGS__)))

/* ---- the owner's lock: it is slow, and leaves swaps in doubt ---- */

static void lock_delay(void)
{
	if (w.faults->hook && prng_one_in(w.prng, 4))
		fiber_sleep(prng_below(w.prng, 400 * NS_PER_MS));
	if (*w.late_claim.key && w.late_claim.revision == w.claim.revision && w.faults->hook &&
	    prng_one_in(w.prng, 2)) {
		w.claim = w.late_claim;
		w.claim.revision++;
	}
}

static int claim_get(void *ctx, uint32_t index, struct repo_claim *out, struct objects_why *why)
{
	(void)ctx, (void)index, (void)why;
	lock_delay();
	*out = w.claim;
	lock_delay();
	return 0;
}

static int claim_swap(void *ctx, uint32_t index, const struct repo_claim *next, struct objects_why *why)
{
	(void)ctx, (void)index;
	lock_delay();
	if (next->revision != w.claim.revision)
		return OXE_DIFFERS;
	if (w.faults->hook && prng_one_in(w.prng, 10)) {
		w.late_claim = *next;
		return objects_fail(why, OXE_INDOUBT, "the lock did not reply");
	}
	w.claim = *next;
	w.claim.revision++;
	lock_delay();
	return 0;
}

static const struct repo_lock lock = {.owner_id = {{1}}, .get = claim_get, .swap = claim_swap};

static int client_open(struct client *c)
{
	*c = (struct client){0};
	CHECK_OK(objects_open(objects_memory_factory(w.memory), rt_current(),
			      &(struct objects_location){.url = "s3://bucket"}, &c->store, NULL));
	struct target_options options = {
		.passphrase = w.passphrase, .may_create = !w.count, .is_weak_kdf = true};
	w.faults->ignores_conditions = w.has_owner;
	if (w.has_owner)
		options.owner_id = lock.owner_id;
	int err = target_open(c->store, &options, &c->target, &c->why);
	if (!err && w.has_owner)
		repo_lock_set(c->target, &lock);
	if (!err)
		container_of(c->target, struct repo, target)->tuning = w.tuning;
	return err;
}

static void client_close(struct client *c)
{
	target_close(c->target);
	objects_close(c->store);
}

/* ---- the model ---- */

static struct model_backup *model_add(uint32_t change_one_in)
{
	assert(w.count < BACKUPS_MAX);
	struct model_backup *b = &w.backups[w.count];
	struct snapshot *s = &b->snapshot;
	if (w.count) {
		*s = b[-1].snapshot;
	} else {
		*s = (struct snapshot){.size_bytes = TiB + REPO_CHUNK_BYTES + 4096,
				       .noise_bytes = 600,
				       .count = ARRAY_COUNT(places)};
		memcpy(s->places, places, sizeof(places));
	}
	s->id = uuid_of(2000 + w.count);
	for (size_t i = 0; i < s->count; i++)
		if (!w.count || prng_one_in(w.prng, change_one_in))
			s->tags[i] = (uint32_t)prng_below(w.prng,
							  8); /* few tags, so that old content comes back */
	b->name = w.count++;
	return b;
}

static struct model_backup *model_find(const struct uuid *id)
{
	for (size_t n = 0; n < w.count; n++) {
		struct uuid own = uuid_of(n);
		if (uuid_equal(&own, id))
			return &w.backups[n];
	}
	return NULL;
}

static int backup_run(struct client *c, struct model_backup *b, const struct model_backup *base)
{
	struct backup_info info = snapshot_info(&b->snapshot, VOLUME, (uint64_t)(b - w.backups));
	struct snapshot_source source;
	struct repo_control control = {0};
	snprintf(info.name, sizeof(info.name), "b%" PRIu64, b->name);
	if (b->term.number)
		snprintf(info.options, sizeof(info.options), "term=%s\n",
			 term_format(&b->term, (char[TERM_TEXT_SIZE]){0}));
	snapshot_source_init(&source, &b->snapshot, base ? &base->snapshot : NULL);
	b->is_deleted = false;
	b->running++;
	int err = repo_backup(c->target, &info, &source.source, &control, NULL, &c->why);
	b->running--;
	seen.completed += !err;
	seen.resumed += !err && control.progress.resumed_bytes;
	seen.fenced += err == OXE_FENCED;
	b->is_acknowledged |= !err;
	return err;
}

static int delete_run(struct client *c, struct model_backup *b)
{
	struct uuid id = uuid_of((uint64_t)(b - w.backups));
	bool is_settled = b->is_acknowledged && !b->running; /* nobody will make it again */
	b->may_be_deleted = true;
	int err = repo_delete(c->target, &volume_id, NULL, &id, 1, &c->why);
	b->is_deleted |= !err && is_settled;
	return err;
}

static int collect_run(struct client *c)
{
	struct repo_collected collected;
	int err = repo_collect(c->target, &volume_id, NULL, &collected, &c->why);
	seen.deleted_packs += collected.deleted_packs;
	seen.rewritten_packs += collected.rewritten_packs;
	seen.abandoned += collected.abandoned_backups;
	return err;
}

static int verify_run(struct client *c, bool is_deep)
{
	struct repo_verified verified;
	int err = repo_verify(c->target, &volume_id, NULL, is_deep, NULL, &verified, &c->why);
	if (!err && verified.damaged_count && w.harm == HARM_NONE)
		VIOLATION("verification finds damage: %s", verified.first_damage.text);
	backup_list_free(&verified.backups);
	return err;
}

static int restore_run(struct client *c, const struct model_backup *b, uint64_t pause_ns)
{
	struct uuid id = uuid_of((uint64_t)(b - w.backups));
	struct image *image;
	int err = target_image_open(c->target, &volume_id, &id, &image, &c->why);
	if (err)
		return err;
	fiber_sleep(pause_ns);
	err = snapshot_compare(&b->snapshot, image, &c->why);
	image_close(image);
	seen.restored += !err;
	/* Where an index is damaged, the extents claim data, and reading it fails. */
	if (err == OXE_DIFFERS || (err == OXE_CORRUPT && w.harm == HARM_NONE) ||
	    (err == OXE_NOENT && !b->may_be_deleted))
		VIOLATION("backup %td does not restore: %s", b - w.backups, c->why.text);
	return err;
}

/* ---- the checker: it runs alone, on a store without faults ---- */

static void must(int err, const char *what, const struct client *c)
{
	if (err)
		VIOLATION("%s fails without a fault: %s: %s", what, err_name(err), c->why.text);
}

static void listed_check(struct client *c, const struct backup_list *list, bool is_verified)
{
	bool is_listed[BACKUPS_MAX] = {0};
	for (size_t i = 0; i < list->count; i++) {
		const struct backup_info *info = &list->backups[i];
		const struct model_backup *b = model_find(&info->id);
		CHECK(b);
		if (!info->is_complete)
			continue;
		is_listed[b - w.backups] = true;
		int err = restore_run(c, b, 0);
		seen.damaged += err == OXE_CORRUPT;
		if (w.harm != HARM_ROT || err != OXE_CORRUPT)
			must(err, "a restore", c);
		if (is_verified && (err == OXE_CORRUPT) != (info->damaged_bytes > 0))
			VIOLATION("backup %s is listed with %" PRIu64
				  " damaged bytes, but its restore says %s",
				  info->name, info->damaged_bytes, err_name(err));
	}
	for (size_t n = 0; n < w.count; n++) {
		if (w.backups[n].is_acknowledged && !w.backups[n].may_be_deleted && !is_listed[n])
			VIOLATION("backup %zu was acknowledged, and is not listed", n);
		if (w.backups[n].is_deleted && is_listed[n])
			VIOLATION("backup %zu was deleted, and is listed", n);
	}
}

static void target_check(void)
{
	struct objects_faults faults = *w.faults;
	struct backup_list list = {0};
	struct client c;
	*w.faults = (struct objects_faults){.ignores_conditions = w.has_owner};
	objects_memory_deliver_late(w.memory);
	must(client_open(&c), "opening", &c);
	if (c.target && w.harm != HARM_NONE)
		must(verify_run(&c, true), "verifying", &c);
	if (c.target) {
		must(target_list(c.target, NULL, &list, &c.why), "listing", &c);
		listed_check(&c, &list, w.harm != HARM_NONE);
	}
	backup_list_free(&list);
	client_close(&c);
	*w.faults = faults;
}

/* The next backup inherits no known damage, and without backups no pack is left. */
static void ending_check(void)
{
	struct client c;
	*w.faults = (struct objects_faults){0};
	if (w.violation[0])
		return;
	CHECK_OK(client_open(&c));
	struct model_backup *last = model_add(8);
	must(backup_run(&c, last, last - 1), "the last backup", &c);
	must(collect_run(&c), "collecting", &c);
	must(restore_run(&c, last, 0), "restoring the last backup", &c);
	for (size_t n = 0; n < w.count; n++)
		must(delete_run(&c, &w.backups[n]), "deleting", &c);
	must(collect_run(&c), "collecting", &c);
	client_close(&c);
	for (size_t i = 0; i < objects_memory_count(w.memory); i++)
		if (strstr(objects_memory_name(w.memory, i), "/packs/"))
			VIOLATION("%s is left without any backup", objects_memory_name(w.memory, i));
}

/* Returns the number of requests. */
static uint64_t world_run(uint64_t seed, void (*main_fn)(void *arg), void *arg)
{
	memset(&w, 0, sizeof(w));
	volume_id = uuid_of(VOLUME);
	w.seed = seed;
	w.sim = sim_new(seed);
	w.prng = sim_prng(w.sim);
	w.memory = objects_memory_new(seed);
	w.faults = objects_memory_faults(w.memory);
	w.passphrase = seed % 2 ? "pass" : NULL;
	w.tuning = (struct repo_tuning){.pack_bytes = 2400,
					.index_pack_bytes = 1000,
					.checkpoint_chunks = 7,
					.walk_batch = 5,
					.table_packs = 1000};
	group_init(&w.actors);
	fiber_spawn_big(sim_node_start(sim_node_new(w.sim, "a")), "main", main_fn, arg);
	CHECK_EQ(sim_run(w.sim, &w.is_done, 1000000 * NS_PER_S), SIM_DONE);
	uint64_t requests = objects_memory_requests(w.memory);
	sim_free(w.sim);
	objects_memory_free(w.memory);
	return requests;
}

/* A random pack's name, to be free()d; NULL if there is none. */
static char *pack_choose(void)
{
	const char *chosen = NULL;
	for (size_t i = 0, packs = 0; i < objects_memory_count(w.memory); i++)
		if (strstr(objects_memory_name(w.memory, i), "/packs/") && prng_one_in(w.prng, ++packs))
			chosen = objects_memory_name(w.memory, i);
	return chosen ? mem_strdup(chosen) : NULL;
}

/* ---- a crash at every request ---- */

enum script_step { FULL, INCREMENTAL, DELETE_FIRST, COLLECT, VERIFY_DAMAGE, HEAL, COLLECT_AGAIN, SCRIPT_END };

static int script_step_run(struct client *c, enum script_step step, bool is_repeated)
{
	switch (step) {
	case FULL:
	case INCREMENTAL:
	case HEAL:
		if (w.count == (step == HEAL ? 2 : step))
			model_add(step == HEAL ? 1000 : 1);
		return backup_run(c, &w.backups[w.count - 1], w.count > 1 ? &w.backups[w.count - 2] : NULL);
	case DELETE_FIRST:
		return delete_run(c, &w.backups[0]);
	case VERIFY_DAMAGE:
		if (w.harm == HARM_NONE) {
			char *name = pack_choose();
			objects_memory_damage(w.memory, name, OBJECTS_REMOVE);
			free(name);
		}
		w.harm = HARM_ROT;
		return verify_run(c, is_repeated);
	default:
		return collect_run(c);
	}
}

struct script {
	uint64_t crash_at;
	bool has_crashed;
};

static void script_main(void *arg)
{
	struct script *script = arg;
	w.faults->crash_at = script->crash_at;
	for (enum script_step step = FULL; step < SCRIPT_END && !w.violation[0]; step++) {
		for (bool is_repeated = false;; is_repeated = true) {
			struct client c;
			int err = client_open(&c);
			if (!err)
				err = script_step_run(&c, step, is_repeated);
			client_close(&c);
			if (!script->has_crashed && objects_memory_requests(w.memory) >= script->crash_at) {
				/* In half of the runs, the dead process's late request lands while its successor works. */
				script->has_crashed = true;
				if (w.seed % 4 < 2)
					target_check();
			}
			if (err != OXE_CANCELLED || is_repeated) {
				must(err, "a step", &c);
				break;
			}
		}
	}
	w.faults->crash_at = 0;
	target_check();
	ending_check();
	w.is_done = true;
}

TEST(a_crash_at_any_request_loses_nothing_and_the_call_can_be_repeated)
{
	struct script script = {.crash_at = 1, .has_crashed = true};
	uint64_t runs = 0, last_crash = 0;
	/* The seed decides the content, and so the number of requests: go on until many runs in a row end before their crash. */
	for (uint64_t at = 1; at < last_crash + 20; at += test_sweep_step(), runs++) {
		script = (struct script){.crash_at = at};
		world_run(at, script_main, &script);
		if (w.violation[0])
			test_fail(__FILE__, __LINE__, "crash at request %" PRIu64 ": %s", at, w.violation);
		last_crash = script.has_crashed ? at : last_crash;
	}
	printf("  %" PRIu64 " runs, with crashes up to request %" PRIu64 "\n", runs, last_crash);
	CHECK(last_crash > 100 && seen.resumed && seen.deleted_packs);
}

/* ---- races ---- */

static enum objects_fate request_stall(void *ctx, enum objects_op op, const char *name)
{
	(void)ctx;
	(void)op;
	(void)name;
	if (prng_one_in(w.prng, w.stall_one_in))
		fiber_sleep(prng_below(w.prng, 400 * NS_PER_MS));
	return OBJECTS_SERVED;
}

static struct model_backup *backup_choose(void)
{
	size_t span = prng_one_in(w.prng, 2) ? u64_min(w.count, 3) : w.count;
	return &w.backups[w.count - 1 - prng_below(w.prng, span)];
}

static int writer_act(struct client *c)
{
	struct model_backup *b = backup_choose();
	/* Repeating one that still runs makes a former primary of its first writer. */
	if (b->is_acknowledged || prng_one_in(w.prng, 3)) {
		const struct model_backup *earlier = b;
		b = model_add(1 + (uint32_t)prng_below(w.prng, 3));
		if (prng_one_in(w.prng, 4))
			b->name = earlier->name;
	}
	return backup_run(c, b, prng_one_in(w.prng, 4) ? NULL : backup_choose());
}

static int deleter_act(struct client *c)
{
	int err = delete_run(c, backup_choose());
	return err ? err : collect_run(c);
}

static int reader_act(struct client *c)
{
	if (prng_one_in(w.prng, 3))
		return verify_run(c, prng_one_in(w.prng, 2));
	return restore_run(c, backup_choose(), prng_below(w.prng, 500 * NS_PER_MS));
}

static int harm_act(struct client *c)
{
	char *name = w.harm == HARM_NONE ? NULL : pack_choose();
	(void)c;
	if (name && w.harm == HARM_ROT && prng_one_in(w.prng, 2))
		objects_memory_damage(w.memory, name, (enum objects_damage)prng_below(w.prng, 3));
	if (name && w.harm == HARM_FLICKER) {
		size_t len;
		const uint8_t *stored = objects_memory_peek(w.memory, name, &len);
		uint8_t *data = memcpy(mem_alloc(len), stored, len);
		objects_memory_damage(w.memory, name, OBJECTS_REMOVE);
		fiber_sleep(prng_below(w.prng, 400 * NS_PER_MS));
		objects_memory_set(w.memory, name, data, len);
		free(data);
	}
	free(name);
	return 0;
}

static const struct actor {
	int (*act)(struct client *c);
	uint32_t turns;
} actors[] = {{writer_act, 3},	{writer_act, 2}, {deleter_act, 3},
	      {collect_run, 3}, {reader_act, 3}, {harm_act, 3}};

static void actor_main(void *arg)
{
	const struct actor *actor = arg;
	for (uint32_t turn = 0; turn < actor->turns && !w.violation[0]; turn++) {
		struct client c;
		fiber_sleep(prng_below(w.prng, 300 * NS_PER_MS));
		if (prng_one_in(w.prng, 4))
			w.faults->crash_at = objects_memory_requests(w.memory) + 1 + prng_below(w.prng, 40);
		int err = client_open(&c);
		if (!err) {
			err = actor->act(&c);
			bool is_expected = !err || err == OXE_NOTREADY || err == OXE_CANCELLED ||
					   err == OXE_FENCED || err == OXE_EXISTS ||
					   (actor->act == reader_act &&
					    (err == OXE_NOENT || err == OXE_BUSY || err == OXE_CORRUPT));
			if (!is_expected)
				VIOLATION("unexpected %s: %s", err_name(err), c.why.text);
		}
		client_close(&c);
	}
	group_done(&w.actors);
}

/* Each fault is off in half of the seeds. */
static uint32_t fault_choose(uint32_t one_in)
{
	return prng_one_in(w.prng, 2) ? 0 : one_in + (uint32_t)prng_below(w.prng, 4 * (uint64_t)one_in);
}

static void races_begin(void)
{
	struct client c;
	CHECK_OK(client_open(&c));
	must(backup_run(&c, model_add(1), NULL), "the first backup", &c);
	client_close(&c);

	sim_shuffle(w.sim, prng_one_in(w.prng, 2));
	w.harm = prng_one_in(w.prng, 2) ? HARM_NONE : (enum harm)(1 + prng_below(w.prng, 2));
	w.stall_one_in = 10 + (uint32_t)prng_below(w.prng, 100);
	w.tuning.pack_bytes = 1000 + (uint32_t)prng_below(w.prng, 6000);
	w.tuning.checkpoint_chunks = 2 + (uint32_t)prng_below(w.prng, 20);
	w.tuning.table_packs = prng_one_in(w.prng, 4) ? 7 : 1000;
	w.faults->hook = request_stall;
	w.faults->latency_max_ns = 2 * NS_PER_MS;
	w.faults->refuse_one_in = fault_choose(60);
	w.faults->lose_reply_one_in = fault_choose(40);
	w.faults->late_one_in = fault_choose(40);
	w.faults->late_requests_max = 1 + (uint32_t)prng_below(w.prng, 200);
	w.faults->empty_listing_one_in = fault_choose(1);
	w.faults->partial_listing_one_in = fault_choose(1);
	w.faults->page_max = fault_choose(2);
	w.faults->garble_one_in = fault_choose(400); /* three in a row would be damage */
}

static void races_main(void *arg)
{
	w.has_owner = arg != NULL;
	races_begin();
	for (int round = 0; round < ROUNDS && !w.violation[0]; round++) {
		for (size_t i = 0; i < ARRAY_COUNT(actors); i++) {
			group_add(&w.actors, 1);
			fiber_spawn_big(rt_current(), "actor", actor_main, (void *)&actors[i]);
		}
		group_wait(&w.actors);
		target_check();
	}
	ending_check();
	w.is_done = true;
}

static void races_sweep(bool has_owner)
{
	uint64_t first = 1, last = u64_max(SEEDS_DEFAULT / test_sweep_step(), 40);
	const char *range = getenv("OXBOW_SEEDS");
	if (range) {
		CHECK(strstr(range, ".."));
		first = strtoull(range, NULL, 10);
		last = strtoull(strstr(range, "..") + 2, NULL, 10);
		CHECK(first <= last);
	}
	memset(&seen, 0, sizeof(seen));
	for (uint64_t seed = first; seed <= last; seed++) {
		world_run(seed, races_main, has_owner ? &w : NULL);
		if (w.violation[0])
			test_fail(__FILE__, __LINE__, "seed %" PRIu64 ": %s", seed, w.violation);
	}
	printf("  backups: %" PRIu64 " completed, %" PRIu64 " resumed, %" PRIu64 " fenced, %" PRIu64
	       " abandoned, %" PRIu64 " restored, %" PRIu64 " damaged; packs: %" PRIu64 " deleted, %" PRIu64
	       " rewritten\n",
	       seen.completed, seen.resumed, seen.fenced, seen.abandoned, seen.restored, seen.damaged,
	       seen.deleted_packs, seen.rewritten_packs);
	CHECK(range ||
	      (seen.resumed && seen.fenced && seen.abandoned && seen.damaged && seen.rewritten_packs));
}

TEST(races_on_a_faulty_store_lose_nothing)
{
	races_sweep(false);
}

TEST(races_on_a_store_that_ignores_conditions_lose_nothing_under_its_owners_lock)
{
	races_sweep(true);
}

TEST(a_seed_always_gives_the_same_run)
{
	uint64_t requests = world_run(7, races_main, NULL);
	CHECK(world_run(8, races_main, NULL) != requests);
	CHECK_EQ(world_run(7, races_main, NULL), requests);
}

/* ---- three clusters that each want the volume (F1) ---- */

static const struct backup_info *listed(const struct backup_list *list, size_t n)
{
	const struct uuid id = uuid_of(n);
	for (size_t i = 0; i < list->count; i++)
		if (uuid_equal(&list->backups[i].id, &id))
			return &list->backups[i];
	return NULL;
}

/* Not the product's rule, which is what is being checked. */
static bool is_excluded(const struct term *own, const struct term *log)
{
	return log->number > 1 &&
	       (own->number < log->number || (own->number == log->number && own->tag != log->tag));
}

/* Whatever record a listing shows, it binds all later ones. */
static int terms_observe(struct client *c, struct backup_list *list)
{
	const size_t count = w.count;
	const int err = target_list(c->target, &volume_id, list, &c->why);
	const struct term log = term_of_list(list);
	for (size_t n = 0; !err && n < count; n++) {
		struct model_backup *b = &w.backups[n];
		const struct backup_info *info = listed(list, n);
		b->may_not_begin |= !info && is_excluded(&b->term, &log);
		b->may_not_complete |= info && !info->is_complete && is_excluded(&b->term, &log);
		if (info && info->is_complete && log.number > 1)
			b->guard_term = (uint32_t)u64_max(b->guard_term, log.number);
	}
	if (!err && log.number > w.log_term.number)
		w.log_term = log;
	return err;
}

static struct model_backup *term_model_add(const struct term *term)
{
	struct model_backup *b = model_add(2);
	b->term = *term;
	b->may_not_begin = is_excluded(term, &w.log_term);
	return b;
}

static int promotion_run(struct client *c, struct term *term, const struct backup_list *list)
{
	const struct backup_info *source = &list->backups[prng_below(w.prng, list->count)];
	*term = term_new((uint32_t)u64_max(term_of_list(list).number, 1) + 1, "c", (uint32_t)w.count);
	struct model_backup *b = term_model_add(term);
	b->snapshot = model_find(&source->id)->snapshot;
	struct repo_take_over record = {.term = *term,
					.source = INCARNATION_OF(source),
					.id = uuid_of(b->name),
					.snapshot_id = source->snapshot_id,
					.wall_ns = b->name * NS_PER_S};
	snprintf(record.name, sizeof(record.name), "b%" PRIu64, b->name);
	const int err = repo_take_over(c->target, &volume_id, &record, &c->why);
	seen.taken_over += !err;
	return err == OXE_NOENT ? 0 : err;
}

static int cluster_act(struct client *c, struct term *term, const struct backup_list *list)
{
	const struct term own = *term;
	const uint64_t choice = prng_below(w.prng, 7);
	struct model_backup *b = backup_choose();
	if (choice < 2)
		return promotion_run(c, term, list);
	if (choice < 5)
		return backup_run(c, term_model_add(&own), b);
	if (b == w.backups) /* an empty log has no term */
		return collect_run(c);
	const struct uuid id = uuid_of((uint64_t)(b - w.backups));
	b->may_be_deleted = true;
	b->deleter_term = (uint32_t)u64_max(b->deleter_term, own.number);
	const int err = repo_delete(c->target, &volume_id, &own, &id, 1, &c->why);
	return err ? err : collect_run(c);
}

static void cluster_main(void *term)
{
	for (int turn = 0; turn < 3 && !w.violation[0]; turn++) {
		struct backup_list list = {0};
		struct client c;
		fiber_sleep(prng_below(w.prng, 300 * NS_PER_MS));
		int err = client_open(&c) ? OXE_NOTREADY : terms_observe(&c, &list);
		if (!err)
			err = cluster_act(&c, term, &list);
		seen.refused += err == OXE_REVOKED;
		if (err && err != OXE_REVOKED && err != OXE_NOTREADY && err != OXE_BUSY)
			VIOLATION("unexpected %s: %s", err_name(err), c.why.text);
		backup_list_free(&list);
		client_close(&c);
	}
	group_done(&w.actors);
}

static void terms_check(void)
{
	const struct objects_faults faults = *w.faults;
	struct backup_list list;
	struct client c;
	*w.faults = (struct objects_faults){0};
	CHECK_OK(client_open(&c));
	CHECK_OK(target_list(c.target, &volume_id, &list, &c.why));
	if (term_of_list(&list).number < w.log_term.number)
		VIOLATION("the log has lost term %u", w.log_term.number);
	for (size_t n = 0; n < w.count; n++) {
		const struct model_backup *b = &w.backups[n];
		const struct backup_info *info = listed(&list, n);
		if (info && b->may_not_begin)
			VIOLATION("backup %zu began under term %u, after a later one", n, b->term.number);
		if (info && info->is_complete && b->may_not_complete)
			VIOLATION("backup %zu was completed under term %u, after a later one", n,
				  b->term.number);
		if (!info && b->deleter_term < b->guard_term)
			VIOLATION("backup %zu was deleted under term %u, after a later one", n,
				  b->deleter_term);
	}
	const struct term log = term_of_list(&list);
	if (log.number > 1 &&
	    repo_deletion_set(c.target, &volume_id, &(struct term){0}, 1, &c.why) != OXE_REVOKED)
		VIOLATION("the first cluster has marked the volume as deleted");
	backup_list_free(&list);
	client_close(&c);
	*w.faults = faults;
}

static void terms_main(void *arg)
{
	(void)arg;
	races_begin();
	w.harm = HARM_NONE;
	for (int round = 0; round < ROUNDS && !w.violation[0]; round++) {
		for (size_t i = 0; i < 2 * (size_t)CLUSTERS; i++) {
			group_add(&w.actors, 1);
			fiber_spawn_big(rt_current(), "cluster", cluster_main, &w.terms[i % CLUSTERS]);
		}
		group_wait(&w.actors);
		target_check();
		terms_check();
	}
	w.is_done = true;
}

TEST(clusters_that_race_for_a_volume_change_nothing_under_an_earlier_term)
{
	const char *range = getenv("OXBOW_SEEDS");
	const uint64_t last = range && strstr(range, "..") ? strtoull(strstr(range, "..") + 2, NULL, 10) : 20;
	for (uint64_t seed = range ? strtoull(range, NULL, 10) : 1; seed <= last; seed++) {
		world_run(seed, terms_main, NULL);
		if (w.violation[0])
			test_fail(__FILE__, __LINE__, "seed %" PRIu64 ": %s", seed, w.violation);
	}
	printf("  %" PRIu64 " promotions, %" PRIu64 " changes refused\n", seen.taken_over, seen.refused);
	CHECK(seen.taken_over && seen.refused);
}

/* ---- planted bugs ---- */

/* `seed` is where the search begins. It is a hint, which only saves time. */
static const struct {
	unsigned number;
	const char *name;
	uint64_t seed;
} mutants[] = {
#define PLANTED(name, seed)                                                                                  \
	{                                                                                                    \
		MUTANT_##name, #name, seed                                                                   \
	}
	PLANTED(LOG_RECORD_OVERWRITTEN, 2),    PLANTED(DOUBT_TAKEN_FOR_SUCCESS, 70),
	PLANTED(UPLOADS_NOT_AWAITED, 24),      PLANTED(CLOSED_SESSION_COMPLETES, 3),
	PLANTED(OTHER_SNAPSHOT_RESUMED, 20),   PLANTED(HOLES_NOT_CLEARED, 1),
	PLANTED(DAMAGE_INHERITED, 7),	       PLANTED(OPEN_SESSION_COLLECTED, 2),
	PLANTED(NEWER_SESSION_COLLECTED, 26),  PLANTED(BASE_NOT_PINNED, 32),
	PLANTED(UNREADABLE_INDEX_IGNORED, 19), PLANTED(CLOSED_REWRITE_COMMITS, 1),
	PLANTED(READER_KEEPS_OLD_ROOT, 6),     PLANTED(OLD_TERM_BEGINS, 2),
	PLANTED(OLD_TERM_COMPLETES, 1),	       PLANTED(OLD_TERM_DELETES, 1),
};

TEST(each_planted_bug_is_caught)
{
	for (size_t i = 0; i < ARRAY_COUNT(mutants); i++) {
		uint64_t seed = mutants[i].seed;
		mutant_active = mutants[i].number;
		void (*plot)(void *arg) = mutant_active >= MUTANT_OLD_TERM_BEGINS ? terms_main : races_main;
		for (world_run(seed, plot, NULL); !w.violation[0]; world_run(++seed, plot, NULL))
			if (seed == mutants[i].seed + MUTANT_SEEDS_MAX)
				test_fail(__FILE__, __LINE__, "%s is not caught", mutants[i].name);
		printf("  %s, seed %" PRIu64 ": %.90s\n", mutants[i].name, seed, w.violation);
		fflush(stdout);
		mutant_active = 0;
	}
}
