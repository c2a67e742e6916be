/*
 * mirror_test.c: a mirror over three copies in pools of one simulated machine, each of which can be away, refuse, or be unable to read, when a
 * test says so. Whole clusters under a seed are in src/sim/cluster/cluster_run.c; here each story is told once, by name.
 * The program runs once for each pool format (either_format_test.h).
 */
#include "base/prng.h"
#include "base/test.h"
#include "data/mirror/incomplete.h"
#include "data/mirror/mirror_repair.h"
#include "data/store/checksum_impl.h"
#include "data/store/either_format_test.h"
#include "data/store/pool_checksums.h"
#include "data/store/pool_upkeep.h"
#include "sim/sim.h"
#include "sim/sim_own_crc.h"
#include "rt/pacer.h"

#include <stdio.h>

#define PLACES	     3u
#define DISK_BYTES   (96 * MiB)
#define VOLUME_BYTES (4 * MiB)
#define BLOCK	     4096u
#define CHUNK	     (64 * KiB)

enum verb {
	OPEN,
	PING,
	READ,
	WRITE,
	FLUSH,
	INTENTS,
	LIST_CUT,
	SEAL,
	DELETE,
	GROW,
	RENAME,
	REVERT,
	LAYERS,
	LAYER_READ,
	SUMS,
	EXTENTS,
	CHANGES,
	FILL,
	ERASE,
	KEEP,
	STORED_SUMS,
	REPLACE,
	LOSE_WITH_SUMS,
	CREATE,
	VERBS
};

struct place {
	struct replica *replica;    /* made last */
	const struct replica *only; /* the one way to it that works; NULL: each does */
	struct pool *pool;
	struct replica_door *door;
	struct uuid pool_id;
	struct mirror_pool_space space; /* as reported; nothing is, without free bytes */
	enum replica_space told_space;	/* what it answers instead of REPLICA_HAS_SPACE */
	bool away;			/* since it was told so, or to answer OXE_CLOSED */
	bool refuses;			/* and nothing listens on its node */
	uint64_t bad_end;		/* it cannot read the byte before; 0: it can read all */
	bool lost_power;		/* its machine did: it may lack what it has intents for */
	bool was_lost;			/* the same, and nobody has opened it since */
	uint64_t lost_epoch;
	unsigned losses;
	bool is_blank;	    /* it answers as a disk without the volume does */
	bool is_stuck;	    /* it answers, but no write, until it is away */
	bool is_unheard;    /* when it is told to grow or to seal next it does, and the answer is lost */
	bool is_damaged;    /* nothing can be filled into what it has, until that is erased */
	bool holds_extents; /* a question about its extents waits meanwhile */
	bool garbles_reads; /* of the head; its checksums are right */
	int answer[VERBS];  /* instead of its own; 0: its own */
	uint64_t calls[VERBS];
	const int *read_errors;	      /* of its next reads, up to a 0 */
	uint64_t cached_changes;      /* writes, zeroes and trims without VOL_FUA */
	bool stays_up;		      /* in a power cut only its daemon is killed, and loses its log */
	bool only_its_disk_fails;     /* in a power cut, so its machine's clients go on */
	bool is_old;		      /* its node runs release 0.1.0 */
	uint64_t asked_ns;	      /* when it was asked last whether it is there */
	struct replica_regions noted; /* the intents it was told last */
	uint64_t open_ns, seal_ns;    /* how long it takes to be opened, and to seal */
	uint64_t sums_ns;	      /* how long it takes to sum a window */
	uint64_t layers_ns;	      /* and to list its layers */
	uint64_t next_delete_ns;
	uint64_t heard_ns; /* when it answered about others; 0: that is not known */
};

struct world {
	struct sim *sim;
	struct sim_node *node;
	struct place places[PLACES];
	struct view_store store;
	struct view view;
	uint64_t revision, swap_ns;			    /* how long a swap takes */
	bool swaps_are_in_doubt;			    /* and not done */
	uint32_t copies;				    /* in the first view */
	uint64_t grace_ns, absent_max_ns, absent_max_bytes; /* the same */
	uint64_t flushes_at_swap; /* of the first place, when the view was changed last */
	struct mirror *m;
	unsigned volume, origin_layer; /* of the next mirror; 0: VOLUME_ID, none */
	bool reads_have_a_lease;       /* it is checked when a copy is asked for one */
	bool checks_first_intent;      /* a replica must have it when it gets a write */
	unsigned told;		       /* that something about it has changed */
	unsigned alone;		       /* fibers of a test's own that have ended */
	unsigned power_cuts;	       /* each place has another disk, and another boot, after each */
	unsigned claims_refused;
	bool refuses_claims, estimates_fills, expects_checksums, skips_grace_if_refused;
	struct mirror_queue *queues; /* of the next mirror */
	bool has_keepsakes;	     /* the next mirror keeps them, and so gives progress marks */
	bool power_cut_tears;
	struct prng rng; /* for KEPT_BY_CHANCE */
	void (*body)(struct world *w);
	bool done;
};

static struct world *the_world;
static unsigned cow_places; /* by bit: their pools get format 4 */
static bool all_are_far;    /* but the second, of the copies that are made now */
static const struct replica_ops *real_ops;

static struct uuid an_id(unsigned n)
{
	struct uuid id = {{0x0d, (uint8_t)(n >> 8), (uint8_t)n}};
	id.b[6] = 0x40;
	id.b[8] = 0x80;
	return id;
}

#define VOLUME_ID 2u
#define POOL_ID	  10u  /* and on */
#define BOOT	  100u /* and on */
#define LAYER	  200u /* and on */
#define HEAD	  300u /* and on */

/* ---- copies that do as they are told ---------------------------------------------------------------------------------------- */

static struct place *place_of(const struct uuid *pool_id)
{
	for (uint32_t i = 0; i < PLACES; i++)
		if (uuid_equal(&the_world->places[i].pool_id, pool_id))
			return &the_world->places[i];
	CHECK(false);
	return NULL;
}

/* 0: it shall answer by itself. */
static int told(struct replica *r, enum verb verb)
{
	struct place *p = place_of(&r->pool_id);
	p->calls[verb]++;
	if (verb == OPEN || verb == PING)
		p->asked_ns = rt_now_exact_ns(rt_current());
	p->away |= p->answer[verb] == OXE_CLOSED;
	return p->away || (p->only && p->only != r) ? OXE_CLOSED : p->answer[verb];
}

#define TOLD(verb, ...)                                                                                      \
	int err = told(r, verb);                                                                             \
	return err ? err : real_ops->__VA_ARGS__

static int told_open(struct replica *r, uint64_t epoch, const struct uuid *engine_id,
		     struct replica_state *out)
{
	struct place *p = place_of(&r->pool_id);
	fiber_sleep(p->open_ns);
	int err = told(r, OPEN);
	if (!err)
		err = p->is_old && epoch == 0 ? OXE_FENCED : real_ops->open(r, epoch, engine_id, out);
	out->is_refused = err && p->refuses;
	if (p->is_blank)
		out->exists = false;
	if (!err && p->is_old) {
		out->keepsake_is_known = false;
		out->keepsake_bytes = 0;
		out->lease_wait_ns = 0;
	}
	if (err || !p->losses)
		return err;
	if (p->lost_power)
		out->may_lack = out->intents;
	p->lost_epoch = p->was_lost ? epoch : p->lost_epoch;
	p->was_lost = false;
	out->lacks_the_last = p->lost_epoch == epoch;
	out->boot_id.b[15] = (uint8_t)p->losses;
	return 0;
}

static int told_space(struct replica *r, enum replica_space *out)
{
	const int err = real_ops->space(r, out);
	if (!err && *out == REPLICA_HAS_SPACE)
		*out = place_of(&r->pool_id)->told_space;
	return err;
}

static int told_made_good(struct replica *r)
{
	struct place *p = place_of(&r->pool_id);
	if (p->away)
		return OXE_CLOSED;
	p->lost_power = false;
	return real_ops->made_good(r);
}

static int told_ping(struct replica *r, uint64_t lease_ns)
{
	TOLD(PING, ping(r, lease_ns));
}

/* V5. */
static void lease_check(const struct world *w)
{
	for (uint32_t i = 0; w->reads_have_a_lease && i < w->copies; i++)
		CHECK(rt_now_exact_ns(rt_current()) - w->places[i].asked_ns <= 2 * NS_PER_S);
}

static bool is_bad(const struct replica *r, uint64_t offset_bytes, uint64_t len_bytes)
{
	uint64_t bad_end = place_of(&r->pool_id)->bad_end;
	return bad_end > offset_bytes && bad_end <= offset_bytes + len_bytes;
}

static int told_read(struct replica *r, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	lease_check(the_world);
	if (is_bad(r, offset_bytes, len_bytes))
		return OXE_IO;
	struct place *p = place_of(&r->pool_id);
	if (p->read_errors && *p->read_errors)
		return *p->read_errors++;
	if (p->garbles_reads) {
		memset(data, 0x66, len_bytes);
		return 0;
	}
	TOLD(READ, read(r, data, offset_bytes, len_bytes));
}

static int told_write(struct replica *r, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
		      unsigned vol_flags)
{
	struct place *p = place_of(&r->pool_id);
	p->cached_changes += !(vol_flags & VOL_FUA);
	CHECK(!the_world->checks_first_intent || regions_has(&p->noted, 0));
	while (p->is_stuck && !p->away)
		fiber_sleep(NS_PER_MS);
	TOLD(WRITE, write(r, data, offset_bytes, len_bytes, vol_flags));
}

static int told_zero(struct replica *r, uint64_t offset_bytes, uint64_t len_bytes, unsigned vol_flags)
{
	place_of(&r->pool_id)->cached_changes += !(vol_flags & VOL_FUA);
	return real_ops->zero(r, offset_bytes, len_bytes, vol_flags);
}

static int told_trim(struct replica *r, uint64_t offset_bytes, uint64_t len_bytes)
{
	place_of(&r->pool_id)->cached_changes++;
	return real_ops->trim(r, offset_bytes, len_bytes);
}

static int told_keep(struct replica *r, unsigned kind, const void *data, uint32_t len_bytes)
{
	TOLD(KEEP, keep(r, kind, data, len_bytes));
}

static int told_flush(struct replica *r)
{
	TOLD(FLUSH, flush(r));
}

static int told_intents_set(struct replica *r, const struct replica_regions *regions)
{
	place_of(&r->pool_id)->noted = *regions;
	TOLD(INTENTS, intents_set(r, regions));
}

static int told_list_cut(struct replica *r, const struct replica_cut *cut)
{
	TOLD(LIST_CUT, list_cut(r, cut));
}

static int told_seal(struct replica *r, uint64_t epoch, const struct uuid *layer_id, const char *name,
		     uint64_t created_wall_ns)
{
	struct place *p = place_of(&r->pool_id);
	if (p->seal_ns)
		fiber_sleep(p->seal_ns);
	if (p->is_unheard) {
		p->is_unheard = false;
		CHECK_OK(real_ops->seal(r, epoch, layer_id, name, created_wall_ns));
		return OXE_INDOUBT;
	}
	TOLD(SEAL, seal(r, epoch, layer_id, name, created_wall_ns));
}

static int told_layer_delete(struct replica *r, const struct uuid *layer_id)
{
	struct place *p = place_of(&r->pool_id);
	const uint64_t delete_ns = p->next_delete_ns;
	p->next_delete_ns = 0;
	if (delete_ns)
		fiber_sleep(delete_ns);
	TOLD(DELETE, layer_delete(r, layer_id));
}

static int told_grow(struct replica *r, uint64_t size_bytes)
{
	struct place *p = place_of(&r->pool_id);
	if (p->is_unheard) {
		p->is_unheard = false;
		CHECK_OK(real_ops->grow(r, size_bytes));
		return OXE_INDOUBT;
	}
	TOLD(GROW, grow(r, size_bytes));
}

static int told_layer_rename(struct replica *r, const struct uuid *layer_id, const char *name)
{
	TOLD(RENAME, layer_rename(r, layer_id, name));
}

static int told_revert(struct replica *r, const struct uuid *layer_id, const struct uuid *head_id)
{
	TOLD(REVERT, revert(r, layer_id, head_id));
}

static int told_layers(struct replica *r, struct replica_layer *layers, size_t max, size_t *count,
		       size_t *filled_count)
{
	if (place_of(&r->pool_id)->layers_ns)
		fiber_sleep(place_of(&r->pool_id)->layers_ns);
	TOLD(LAYERS, layers(r, layers, max, count, filled_count));
}

static int told_layer_read(struct replica *r, const struct uuid *layer_id, void *data, uint64_t offset_bytes,
			   uint64_t len_bytes)
{
	TOLD(LAYER_READ, layer_read(r, layer_id, data, offset_bytes, len_bytes));
}

static int told_layer_checksums(struct replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
				uint64_t len_bytes, uint32_t *crcs)
{
	if (is_bad(r, offset_bytes, len_bytes))
		return OXE_IO;
	if (place_of(&r->pool_id)->sums_ns)
		fiber_sleep(place_of(&r->pool_id)->sums_ns);
	TOLD(SUMS, layer_checksums(r, layer_id, offset_bytes, len_bytes, crcs));
}

static int told_layer_hashes(struct replica *r, const struct uuid *layer_id, uint64_t seed,
			     uint64_t offset_bytes, uint64_t len_bytes, struct block_hash *hashes)
{
	if (is_bad(r, offset_bytes, len_bytes))
		return OXE_IO;
	if (place_of(&r->pool_id)->sums_ns)
		fiber_sleep(place_of(&r->pool_id)->sums_ns);
	TOLD(SUMS, layer_hashes(r, layer_id, seed, offset_bytes, len_bytes, hashes));
}

static int told_layer_extents(struct replica *r, const struct uuid *layer_id, const struct uuid *since_id,
			      uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents,
			      size_t max, size_t *count)
{
	while (place_of(&r->pool_id)->holds_extents)
		fiber_sleep(NS_PER_MS);
	TOLD(EXTENTS, layer_extents(r, layer_id, since_id, offset_bytes, len_bytes, extents, max, count));
}

static int told_layer_changes(struct replica *r, const struct uuid *layer_id, const struct uuid *since_id,
			      uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents,
			      size_t max_extents, size_t *extent_count)
{
	TOLD(CHANGES, layer_changes(r, layer_id, since_id, offset_bytes, len_bytes, extents, max_extents,
				    extent_count));
}

static int told_create(struct replica *r, const struct volume_spec *spec)
{
	TOLD(CREATE, create(r, spec));
}

static int told_erase(struct replica *r)
{
	struct place *p = place_of(&r->pool_id);
	if (!p->answer[ERASE]) {
		p->is_damaged = false;
		p->answer[SUMS] = p->answer[WRITE] = 0;
	}
	TOLD(ERASE, erase(r));
}

static int told_fill(struct replica *r, const void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	if (place_of(&r->pool_id)->is_damaged)
		return OXE_CORRUPT;
	TOLD(FILL, fill(r, data, offset_bytes, len_bytes));
}

static int told_stored_checksums(struct replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
				 uint64_t len_bytes, uint32_t *sums)
{
	TOLD(STORED_SUMS, stored_checksums(r, layer_id, offset_bytes, len_bytes, sums));
}

static int told_replace(struct replica *r, const struct uuid *layer_id, const void *data,
			uint64_t offset_bytes, uint64_t len_bytes)
{
	TOLD(REPLACE, replace(r, layer_id, data, offset_bytes, len_bytes));
}

static int told_lose_with_checksums(struct replica *r, const uint32_t *sums, uint64_t offset_bytes,
				    uint64_t len_bytes, bool is_fill)
{
	TOLD(LOSE_WITH_SUMS, lose_with_checksums(r, sums, offset_bytes, len_bytes, is_fill));
}

static struct replica *copy_find(void *ctx, const struct uuid *pool_id, const struct uuid *volume_id)
{
	static struct replica_ops ops;
	struct replica *r = replica_local_new(place_of(pool_id)->door, volume_id);
	(void)ctx;
	real_ops = r->ops == &ops ? real_ops : r->ops;
	ops = *real_ops;
	ops.open = told_open;
	ops.ping = told_ping;
	ops.read = told_read;
	ops.write = told_write;
	ops.zero = told_zero;
	ops.trim = told_trim;
	ops.keep = told_keep;
	ops.flush = told_flush;
	ops.intents_set = told_intents_set;
	ops.list_cut = told_list_cut;
	ops.space = told_space;
	ops.made_good = told_made_good;
	ops.seal = told_seal;
	ops.layer_delete = told_layer_delete;
	ops.grow = told_grow;
	ops.layer_rename = told_layer_rename;
	ops.revert = told_revert;
	ops.layers = told_layers;
	ops.layer_read = told_layer_read;
	ops.layer_checksums = told_layer_checksums;
	ops.layer_hashes = told_layer_hashes;
	ops.layer_extents = told_layer_extents;
	ops.layer_changes = told_layer_changes;
	ops.create = told_create;
	ops.erase = told_erase;
	ops.fill = told_fill;
	ops.stored_checksums = told_stored_checksums;
	ops.replace = told_replace;
	ops.lose_with_checksums = told_lose_with_checksums;
	r->ops = &ops;
	place_of(pool_id)->replica = r;
	r->is_local = !all_are_far || place_of(pool_id) == &the_world->places[1];
	if (place_of(pool_id)->heard_ns)
		r->peer_heard_ns = &place_of(pool_id)->heard_ns;
	return r;
}

/* ---- views ------------------------------------------------------------------------------------------------------------------ */

static int view_get(struct view_store *s, const struct uuid *volume_id, struct view *out, uint64_t *revision)
{
	struct world *w = container_of(s, struct world, store);
	(void)volume_id;
	*out = w->view;
	*revision = w->revision;
	return 0;
}

static int view_swap(struct view_store *s, const struct view *v, uint64_t revision, uint64_t *new_revision)
{
	struct world *w = container_of(s, struct world, store);
	if (w->swap_ns)
		fiber_sleep(w->swap_ns);
	if (w->swaps_are_in_doubt)
		return OXE_INDOUBT;
	if (w->revision != revision)
		return OXE_DIFFERS;
	w->view = *v;
	w->flushes_at_swap = w->places[0].calls[FLUSH];
	*new_revision = ++w->revision;
	return 0;
}

/* ---- the world -------------------------------------------------------------------------------------------------------------- */

static void disk_path(uint32_t index, char path[20])
{
	snprintf(path, 20, "/dev/sd%c", (int)('a' + index + PLACES * the_world->power_cuts));
}

static void place_up(struct world *w, uint32_t index)
{
	struct place *p = &w->places[index];
	struct uuid boot_id = an_id(BOOT + w->power_cuts - p->stays_up);
	boot_id.b[14] = p->only_its_disk_fails ? 0 : (uint8_t)(w->power_cuts - p->stays_up);
	struct pool_format_spec spec = {.id = an_id(POOL_ID + index),
					.name = "p",
					.version = cow_places >> index & 1 ? POOL_FORMAT_COW
									   : test_pool_format()};
	struct volume_spec volume = {
		.id = an_id(VOLUME_ID), .name = "v", .size_bytes = VOLUME_BYTES, .lba_bytes = 512};
	struct rt_disk *disk;
	char path[20];
	disk_path(index, path);
	p->pool_id = spec.id;
	CHECK_OK(rt_disk_open(rt_current(), path, 0, 0, &disk));
	CHECK_OK(pool_format(disk, &spec, false));
	CHECK_OK(pool_open(disk, &(struct pool_options){.boot_id = boot_id}, &p->pool));
	p->door = replica_door_new(p->pool, &boot_id);
	if (index < w->copies)
		CHECK_OK(volume_create(p->pool, &volume));
}

static void look_again(void *ctx, const struct uuid *volume_id)
{
	struct world *w = ctx;
	(void)volume_id;
	w->told++;
}

static bool may_claim(void *ctx, const struct uuid *volume_id, uint64_t revision)
{
	struct world *w = ctx;
	(void)volume_id, (void)revision;
	w->claims_refused += w->refuses_claims;
	return !w->refuses_claims;
}

static void pool_space(void *ctx, const struct uuid *pool_id, struct mirror_pool_space *out)
{
	(void)ctx;
	if (place_of(pool_id)->space.free_bytes)
		*out = place_of(pool_id)->space;
}

static size_t pools_list(void *ctx, struct uuid **out)
{
	const struct world *w = ctx;
	*out = mem_alloc(PLACES * sizeof(**out));
	for (uint32_t i = 0; i < PLACES; i++)
		(*out)[i] = w->places[i].pool_id;
	return PLACES;
}

static bool is_own_keepsake(void *ctx, const struct keepsake *kept)
{
	(void)ctx, (void)kept;
	return true;
}

static void mirror_up(struct world *w)
{
	struct mirror_options options = {.volume_id = an_id(w->volume ? w->volume : VOLUME_ID),
					 .origin_layer_id = w->origin_layer ? an_id(w->origin_layer)
									    : (struct uuid){{0}},
					 .views = &w->store,
					 .replica_new = copy_find,
					 .ctx = w,
					 .changed = look_again,
					 .may_claim = may_claim,
					 .pool_space = pool_space,
					 .pools_list = pools_list,
					 .is_own_keepsake = is_own_keepsake,
					 .estimates_fills = w->estimates_fills,
					 .expects_checksums = w->expects_checksums,
					 .intent_idle_ns = NS_PER_S,
					 .grace_ns = w->grace_ns,
					 .skips_grace_if_refused = w->skips_grace_if_refused,
					 .policy.has_majority_rule = w->skips_grace_if_refused,
					 .queues = w->queues,
					 .absent_max_ns = w->absent_max_ns,
					 .absent_max_bytes = w->absent_max_bytes};
	CHECK_OK(mirror_new(rt_current(), &options, &w->m));
	if (w->has_keepsakes)
		mirror_keep(w->m, KEEPSAKE_NOTE, "record", 6);
}

static void serves(struct world *w)
{
	CHECK_OK(mirror_wait(w->m, rt_now_ns(rt_current()) + 60 * NS_PER_S));
}

static void mirror_again(struct world *w)
{
	mirror_close(w->m);
	mirror_up(w);
	serves(w);
}

static void place_down(struct world *w, uint32_t index)
{
	replica_door_free(w->places[index].door);
	CHECK_OK(pool_close(w->places[index].pool));
}

static void world_main(void *arg)
{
	struct world *w = arg;
	w->store = (struct view_store){.get = view_get, .swap = view_swap};
	w->revision = 1;
	w->view = (struct view){.volume_id = an_id(VOLUME_ID), .epoch = 1, .replica_count = w->copies};
	for (uint32_t i = 0; i < PLACES; i++) {
		place_up(w, i);
		if (i < w->copies)
			w->view.replicas[i] =
				(struct view_replica){.pool_id = w->places[i].pool_id, .role = VIEW_MEMBER};
	}
	mirror_up(w);
	serves(w);
	w->body(w);
	mirror_close(w->m);
	for (uint32_t i = 0; i < PLACES; i++) {
		fiber_sleep(w->places[i].open_ns); /* an aborted open outlives its mirror */
		place_down(w, i);
	}
	w->done = true;
}

static void world_run(uint32_t copies, void (*body)(struct world *w))
{
	struct world *w = mem_zalloc(sizeof(*w));
	*w = (struct world){.sim = sim_new(7), .body = body, .copies = copies};
	struct sim_node *node = w->node = sim_node_new(w->sim, "a");
	char path[20];
	the_world = w;
	for (uint32_t i = 0; i < PLACES; i++) {
		disk_path(i, path);
		sim_disk_new(node, path, DISK_BYTES, 512);
	}
	fiber_spawn_big(sim_node_start(node), "test", world_main, w);
	CHECK(sim_run(w->sim, &w->done, 3600 * NS_PER_S) == SIM_DONE);
	sim_node_stop(node);
	sim_free(w->sim);
	free(w);
}

#define MIRROR_TEST(copies, name)                                                                            \
	static void name##_body(struct world *w);                                                            \
	TEST(name)                                                                                           \
	{                                                                                                    \
		world_run(copies, name##_body);                                                              \
	}                                                                                                    \
	static void name##_body(struct world *w)

/* Of write intents, writes in place, or unverified blocks. */
#define FORMAT_3_TEST(copies, name)                                                                          \
	static void name##_body(struct world *w);                                                            \
	FORMAT_TEST(3, name)                                                                                 \
	{                                                                                                    \
		world_run(copies, name##_body);                                                              \
	}                                                                                                    \
	static void name##_body(struct world *w)

/* ---- small words ------------------------------------------------------------------------------------------------------------ */

static void writes(struct world *w, uint64_t offset_bytes, uint64_t len_bytes, int value)
{
	uint8_t *data = aligned_alloc(BLOCK, u64_align_up(len_bytes, BLOCK));
	memset(data, value, len_bytes);
	CHECK_OK(mirror_write(w->m, data, offset_bytes, len_bytes, 0));
	free(data);
}

static bool all_are(const uint8_t *data, uint64_t len_bytes, int value)
{
	return len_bytes == 0 || (data[0] == (uint8_t)value && memcmp(data, data + 1, len_bytes - 1) == 0);
}

static bool reads_as(struct world *w, uint64_t offset_bytes, uint64_t len_bytes, int value)
{
	uint8_t *data = aligned_alloc(BLOCK, u64_align_up(len_bytes, BLOCK));
	CHECK_OK(mirror_read(w->m, data, offset_bytes, len_bytes));
	bool same = all_are(data, len_bytes, value);
	free(data);
	return same;
}

static bool snapshot_reads_as(struct world *w, unsigned layer, uint64_t offset_bytes, int value)
{
	uint8_t data[BLOCK];
	struct uuid id = an_id(layer);
	CHECK_OK(mirror_layer_read(w->m, &id, data, offset_bytes, sizeof(data)));
	return all_are(data, sizeof(data), value);
}

static void snapshot(struct world *w, unsigned layer, const char *name)
{
	struct uuid id = an_id(layer);
	CHECK_OK(mirror_snapshot(w->m, &id, name, NULL));
}

/* For as long as the first place cannot read its layers. */
static void second_joins(struct world *w)
{
	w->places[0].answer[LAYER_READ] = OXE_BUSY; /* OXE_IO would be given up after about a second */
	CHECK_OK(mirror_copy_add(w->m, &w->places[1].pool_id));
	fiber_sleep(NS_PER_S);
	CHECK_EQ(view_count(&w->view, VIEW_JOINING), 1);
}

/* What the copy itself has; its session ends, and the mirror opens it anew. */
static bool copy_reads_as(struct world *w, uint32_t index, uint64_t offset_bytes, int value)
{
	uint8_t data[BLOCK];
	struct vol *vol;
	struct uuid id = an_id(VOLUME_ID);
	CHECK_OK(vol_open(w->places[index].pool, &id, &vol));
	CHECK_OK(vol_read(vol, data, offset_bytes, sizeof(data)));
	vol_close(vol);
	return all_are(data, sizeof(data), value);
}

/* Behind the mirror's back. */
static void copy_changes(struct world *w, uint32_t index, uint64_t offset_bytes, int value)
{
	uint8_t data[BLOCK];
	struct vol *vol;
	struct uuid id = an_id(VOLUME_ID);
	memset(data, value, sizeof(data));
	CHECK_OK(vol_open(w->places[index].pool, &id, &vol));
	CHECK_OK(vol_write(vol, data, offset_bytes, sizeof(data), 0));
	vol_close(vol);
}

/* As a write of the mirror's that only this replica got, or lost: its recent list names the block, if it keeps one. */
static void copy_diverges(struct world *w, uint32_t index, uint64_t offset_bytes, int value)
{
	struct vol *vol;
	CHECK_OK(vol_open(w->places[index].pool, &w->view.volume_id, &vol));
	CHECK_ERR(vol_recent_add(vol, offset_bytes, BLOCK, 0, &(bool){false}), test_is_cow() ? 0 : OXE_NOENT);
	vol_close(vol);
	copy_changes(w, index, offset_bytes, value);
}

static bool list_add(void *ctx, const struct replica_layer *layer)
{
	char *text = ctx;
	size_t used = strlen(text);
	snprintf(text + used, 200 - used, "%s%s", used ? " " : "", layer->name);
	return true;
}

static const char *snapshots(struct world *w)
{
	static char text[200];
	text[0] = 0;
	mirror_snapshot_walk(w->m, list_add, text);
	return text;
}

static void waits_for(struct world *w, bool (*is_so)(struct world *w))
{
	uint64_t until_ns = rt_now_ns(rt_current()) + 120 * NS_PER_S;
	while (!is_so(w) && rt_now_ns(rt_current()) < until_ns)
		fiber_sleep(10 * NS_PER_MS);
	CHECK(is_so(w));
}

static bool writes_are_cached(struct world *w)
{
	writes(w, VOLUME_BYTES - BLOCK, BLOCK, 1);
	return w->m->lists.has_flag;
}

/* With recent lists, the first changes after a rest are written through. */
static void caching_begins(struct world *w)
{
	if (test_is_cow())
		waits_for(w, writes_are_cached);
}

static bool lists_are_empty(struct world *w)
{
	return !w->m->lists.has_grown && !w->m->lists.cut.number;
}

/* Until then they name the latest writes, although a mark has followed those. */
static void lists_are_trimmed(struct world *w)
{
	if (test_is_cow())
		waits_for(w, lists_are_empty);
}

static bool all_are_members(struct world *w)
{
	return view_count(&w->view, VIEW_MEMBER) == w->view.replica_count && w->view.seal_count == 0;
}

static bool one_is_out(struct world *w)
{
	return view_count(&w->view, VIEW_ABSENT) == 1 && w->view.seal_count == 0;
}

static void goes_away(struct world *w, uint32_t index)
{
	w->places[index].away = true;
	waits_for(w, one_is_out);
}

#define KEPT_BY_CHANCE (SIZE_MAX - 1)

/* Of what it has not flushed only the last `kept` writes have reached it. */
static void disk_loses_power(struct world *w, uint32_t index, struct sim_frozen *frozen, size_t kept)
{
	size_t count = sim_frozen_unflushed(frozen);
	uint8_t *fates = mem_zalloc(count + 1);
	char path[20];
	for (size_t i = 0; i < count; i++)
		fates[i] =
			kept == KEPT_BY_CHANCE
				? (uint8_t)prng_below(&w->rng, w->power_cut_tears ? SIM_TORN + 1 : SIM_TORN)
			: count - i <= kept ? SIM_KEPT
					    : SIM_LOST;
	disk_path(index, path);
	sim_disk_fork_power_cut(w->node, path, frozen, fates);
	free(fates);
}

static void disks_freeze(struct world *w, struct sim_frozen *frozen[PLACES])
{
	char path[20];
	for (uint32_t i = 0; i < PLACES; i++) {
		disk_path(i, path);
		frozen[i] = sim_disk_freeze(sim_disk_find(w->node, path));
	}
}

/* Everywhere, in the engine's machine, too. So many unflushed writes are kept by the first disk, and by the others. */
static void power_went(struct world *w, struct sim_frozen *frozen[PLACES], size_t first_kept,
		       size_t others_kept)
{
	mirror_close(w->m);
	for (uint32_t i = 0; i < PLACES; i++)
		place_down(w, i);
	w->power_cuts++;
	for (uint32_t i = 0; i < PLACES; i++) {
		disk_loses_power(w, i, frozen[i], i ? others_kept : first_kept);
		sim_frozen_free(frozen[i]);
		place_up(w, i);
	}
	mirror_up(w);
}

static void power_goes(struct world *w, size_t first_kept, size_t others_kept)
{
	struct sim_frozen *frozen[PLACES];
	disks_freeze(w, frozen);
	power_went(w, frozen, first_kept, others_kept);
}

/* Its machine goes off, and what was written there since is gone: it is what it was before. */
static void loses_power(struct world *w, uint32_t index, uint64_t offset_bytes, int value)
{
	uint8_t data[BLOCK];
	struct vol *vol;
	struct uuid id = an_id(VOLUME_ID);
	w->places[index].lost_power = w->places[index].was_lost = w->places[index].away = true;
	w->places[index].losses++;
	memset(data, value, sizeof(data));
	CHECK_OK(vol_open(w->places[index].pool, &id, &vol));
	CHECK_OK(vol_write(vol, data, offset_bytes, sizeof(data), 0));
	vol_close(vol);
}

static bool nobody_may_lack(struct world *w)
{
	struct mirror_status status;
	mirror_status(w->m, &status);
	for (uint32_t i = 0; i < status.copy_count; i++)
		if (status.copies[i].may_lack || status.copies[i].session != MIRROR_OPEN)
			return false;
	return status.unsettled_count == 0 && status.serves;
}

static void comes_back(struct world *w, uint32_t index)
{
	w->places[index].away = false;
	waits_for(w, all_are_members);
}

/* Which may have more copies than this engine knows, or others. */
MIRROR_TEST(1, an_engine_that_finds_anothers_view_is_over_and_still_tells_of_its_own_copies)
{
	struct mirror_status status;
	w->view.engine_id = an_id(99);
	w->view.epoch++;
	w->view.replicas[w->view.replica_count++] =
		(struct view_replica){.pool_id = w->places[1].pool_id, .role = VIEW_ABSENT};
	w->revision++;
	CHECK_ERR(mirror_copy_add(w->m, &w->places[2].pool_id), OXE_FENCED);
	mirror_status(w->m, &status);
	CHECK(status.was_fenced && status.copy_count == 1);
	fiber_sleep(NS_PER_S);
}

/* ---- power ------------------------------------------------------------------------------------------------------------------ */

MIRROR_TEST(2, a_new_engine_makes_a_copy_that_lost_power_equal_to_the_one_that_did_not)
{
	writes(w, 0, BLOCK, 1);
	CHECK_OK(mirror_flush(w->m));
	writes(w, 0, BLOCK, 2);
	mirror_close(w->m);
	loses_power(w, 0, 0, 1);
	w->places[0].away = false;
	mirror_up(w);
	serves(w);
	CHECK(reads_as(w, 0, BLOCK, 2));
	waits_for(w, nobody_may_lack);
	CHECK(!w->places[0].lost_power);
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 1, 0, 2));
}

MIRROR_TEST(2, a_copy_that_lost_power_is_not_gone_on_with_while_the_other_may_come_back)
{
	struct mirror_status status;
	writes(w, 0, BLOCK, 2);
	mirror_close(w->m);
	loses_power(w, 0, 0, 1);
	w->places[0].away = false;
	w->places[1].away = true;
	mirror_up(w);
	CHECK_ERR(mirror_wait(w->m, rt_now_ns(rt_current()) + 60 * NS_PER_S), OXE_TIMEOUT);
	mirror_status(w->m, &status);
	CHECK_EQ(status.awaited, 2);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 2);
	w->places[1].away = false;
	serves(w);
	CHECK(reads_as(w, 0, BLOCK, 2));
}

MIRROR_TEST(2, copies_that_all_lost_power_are_made_equal_and_serve)
{
	writes(w, 0, BLOCK, 1);
	CHECK_OK(mirror_flush(w->m));
	writes(w, BLOCK, BLOCK, 2);
	mirror_close(w->m);
	loses_power(w, 0, BLOCK, 0);
	loses_power(w, 1, BLOCK, 3);
	w->places[0].away = w->places[1].away = false;
	mirror_up(w);
	serves(w);
	CHECK(reads_as(w, 0, BLOCK, 1));
	waits_for(w, nobody_may_lack);
	CHECK(copy_reads_as(w, 0, BLOCK, 0) == copy_reads_as(w, 1, BLOCK, 0));
}

MIRROR_TEST(2, a_copy_that_lost_power_is_put_out_like_any_when_the_other_has_everything)
{
	writes(w, 0, BLOCK, 2);
	loses_power(w, 0, 0, 1);
	waits_for(w, one_is_out);
	CHECK(reads_as(w, 0, BLOCK, 2));
	comes_back(w, 0);
	waits_for(w, nobody_may_lack);
	CHECK(copy_reads_as(w, 0, 0, 2));
}

static void write_alone(void *arg)
{
	struct world *w = arg;
	writes(w, 0, BLOCK, 2);
	w->alone++;
}

static void flush_alone(void *arg)
{
	struct world *w = arg;
	CHECK_OK(mirror_flush(w->m));
	CHECK(copy_reads_as(w, 0, 0, 2));
	w->alone++;
}

static bool one_alone_is_done(struct world *w)
{
	return w->alone == 1;
}

MIRROR_TEST(2, a_flush_is_not_answered_before_what_a_copy_lost_has_been_given_back_to_it)
{
	writes(w, 0, BLOCK, 2);
	loses_power(w, 0, 0, 1);
	fiber_spawn_big(rt_current(), "flush", flush_alone, w);
	fiber_sleep(100 * NS_PER_MS);
	w->places[0].away = false;
	waits_for(w, one_alone_is_done);
}

MIRROR_TEST(2, those_that_stay_are_flushed_before_a_copy_is_put_out)
{
	writes(w, 0, BLOCK, 2);
	uint64_t flushes = w->places[0].calls[FLUSH];
	w->places[1].away = true;
	waits_for(w, one_is_out);
	CHECK(w->flushes_at_swap > flushes);
}

MIRROR_TEST(2, nobody_is_put_out_when_the_one_that_was_to_stay_is_lost_before_it_is_flushed)
{
	writes(w, 0, BLOCK, 1);
	w->places[0].is_stuck = true;
	fiber_spawn_big(rt_current(), "write", write_alone, w);
	fiber_sleep(10 * NS_PER_MS);
	w->places[1].away = true;
	fiber_sleep(3 * NS_PER_S); /* longer than its grace: it is to go when the write has ended */
	w->places[0].away = true;
	fiber_sleep(5 * NS_PER_S);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 2);
	w->places[0].is_stuck = w->places[0].away = w->places[1].away = false;
	waits_for(w, one_alone_is_done);
	CHECK(reads_as(w, 0, BLOCK, 2));
}

MIRROR_TEST(2, what_differed_is_written_also_where_it_is_right_already)
{
	writes(w, 0, BLOCK, 2);
	mirror_close(w->m);
	loses_power(w, 0, 0, 1);
	w->places[0].away = false;
	uint64_t written = w->places[1].calls[WRITE];
	mirror_up(w);
	serves(w);
	waits_for(w, nobody_may_lack);
	CHECK_EQ(w->places[1].calls[WRITE], written + 1);
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 1, 0, 2));
}

static void read_alone(void *arg)
{
	struct world *w = arg;
	CHECK(reads_as(w, 2 * MiB, BLOCK, 0));
	w->alone++;
}

MIRROR_TEST(2, a_read_is_not_answered_when_one_member_has_not_been_heard_for_a_lease)
{
	writes(w, 0, BLOCK, 2);
	loses_power(w, 1, 0, 1);
	w->places[0].away = true;
	fiber_sleep(NS_PER_S);
	w->places[1].away = false; /* it answers, and may lack something: the other is waited for */
	fiber_sleep(4 * NS_PER_S);
	fiber_spawn_big(rt_current(), "read", read_alone, w);
	fiber_sleep(4 * NS_PER_S);
	CHECK_EQ(w->alone, 0);
	w->places[0].away = false;
	waits_for(w, one_alone_is_done);
}

MIRROR_TEST(2, what_was_written_through_is_there_after_power_was_lost_everywhere)
{
	uint8_t data[BLOCK];
	writes(w, 0, BLOCK, 1);
	memset(data, 2, sizeof(data));
	CHECK_OK(mirror_write(w->m, data, 0, BLOCK, VOL_FUA));
	power_goes(w, 0, 0);
	CHECK(reads_as(w, 0, BLOCK, 2));
}

/* A disk may keep a younger write and lose an older one. */
FORMAT_3_TEST(2, what_was_written_is_flushed_before_a_copy_forgets_that_it_may_lack_it)
{
	char path[20];
	writes(w, 0, BLOCK, 1);
	CHECK_OK(mirror_flush(w->m));
	writes(w, 0, BLOCK, 2);
	disk_path(0, path);
	sim_disk_faults(sim_disk_find(w->node, path))->flush_ns = NS_PER_S;
	uint64_t noted = w->places[0].calls[INTENTS];
	while (w->places[0].calls[INTENTS] == noted)
		fiber_sleep(10 * NS_PER_MS);
	fiber_sleep(100 * NS_PER_MS); /* the note is written, and its flush under way */
	power_goes(w, 1, SIZE_MAX);
	waits_for(w, nobody_may_lack);
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 1, 0, 2));
}

static void write_alone_into_both(void *arg)
{
	struct world *w = arg;
	writes(w, 0, BLOCK, 2);
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 1, 0, 2));
	w->alone++;
}

/* It did it, and was off before the other one did: should that one be lost next, nobody would have it. */
MIRROR_TEST(2, a_copy_whose_machine_was_off_before_a_write_was_answered_has_it_when_it_is)
{
	writes(w, 0, BLOCK, 1);
	w->places[1].is_stuck = true;
	fiber_spawn_big(rt_current(), "write", write_alone_into_both, w);
	fiber_sleep(10 * NS_PER_MS);
	CHECK(copy_reads_as(w, 0, 0, 2));
	loses_power(w, 0, 0, 1);
	fiber_sleep(NS_PER_S);
	w->places[0].away = false;
	fiber_sleep(NS_PER_S);
	w->places[1].is_stuck = false;
	waits_for(w, one_alone_is_done);
}

static void process_stops(void *arg)
{
	sim_node_pause(((struct world *)arg)->node);
}

static void process_goes_on(void *arg)
{
	sim_node_resume(((struct world *)arg)->node);
}

MIRROR_TEST(2, a_process_that_was_stopped_answers_no_read_by_the_lease_it_had_before)
{
	writes(w, 0, BLOCK, 2);
	uint64_t now_ns = sim_now_ns(w->sim);
	sim_at(w->sim, now_ns + 100 * NS_PER_MS, process_stops, w);
	sim_at(w->sim, now_ns + 5 * NS_PER_S, process_goes_on, w);
	w->reads_have_a_lease = true;
	while (sim_now_ns(w->sim) < now_ns + 6 * NS_PER_S)
		CHECK(reads_as(w, 0, BLOCK, 2));
}

/* ---- one engine after another ----------------------------------------------------------------------------------------------- */

/* It has both copies to itself. Returned is the one before. */
static struct mirror *next_engine_begins(struct world *w)
{
	struct mirror *before = w->m;
	writes(w, 0, BLOCK, 1);
	for (uint32_t i = 0; i < 2; i++)
		w->places[i].only = w->places[i].replica;
	mirror_up(w);
	return before;
}

/* From now on each has one copy to itself, and the one before reads in the first for as long as its lease lasts. */
static void next_engine_takes_writes(struct world *w, struct mirror *before)
{
	uint8_t data[BLOCK];
	w->places[1].only = w->places[1].replica;
	serves(w);
	writes(w, 0, BLOCK, 2);
	CHECK_ERR(mirror_read(before, data, 0, BLOCK), OXE_FENCED);
	mirror_close(before);
}

MIRROR_TEST(2, an_engine_that_is_cut_off_reads_nothing_any_more_when_the_next_one_takes_writes)
{
	struct mirror *before = next_engine_begins(w);
	fiber_sleep(3 * NS_PER_S); /* longer than its grace: the first is to go */
	next_engine_takes_writes(w, before);
}

/* It waits for a lost copy for less long than a lease lasts, and for the lease all the same. */
MIRROR_TEST(2, an_engine_without_patience_takes_no_writes_while_the_one_before_may_read)
{
	w->grace_ns = 100 * NS_PER_MS;
	struct mirror *before = next_engine_begins(w);
	while (w->places[1].replica == w->places[1].only)
		fiber_sleep(NS_PER_MS);
	next_engine_takes_writes(w, before);
}

/* How long after the last pings an engine serves that has the replicas from `first` on, while the one before keeps the others. */
static uint64_t takeover_ms(struct world *w, uint32_t first)
{
	struct mirror *before = w->m;
	uint8_t data[BLOCK];
	writes(w, 0, BLOCK, 1);
	fiber_sleep(3 * NS_PER_S); /* the leases of the opens end */
	for (uint32_t i = 0; i < w->copies; i++)
		w->places[i].only = w->places[i].replica;
	const uint64_t asked_ns = w->places[w->copies - 1].asked_ns;
	w->grace_ns = 300 * NS_PER_MS;
	mirror_up(w);
	for (uint32_t i = first; i < w->copies; i++) {
		while (w->places[i].replica == w->places[i].only)
			fiber_sleep(NS_PER_MS);
		w->places[i].only = w->places[i].replica;
	}
	serves(w);
	const uint64_t took_ns = rt_now_ns(rt_current()) - asked_ns;
	writes(w, 0, BLOCK, 2);
	CHECK_ERR(mirror_read(before, data, 0, BLOCK), OXE_FENCED);
	mirror_close(before);
	return took_ns / NS_PER_MS;
}

MIRROR_TEST(3, an_engine_that_fences_all_but_one_waits_only_for_the_short_lease)
{
	const uint64_t took_ms = takeover_ms(w, 1);
	CHECK(took_ms >= 1500 && took_ms < 1600);
}

MIRROR_TEST(3, an_engine_that_leaves_two_unfenced_waits_for_the_longest_lease)
{
	CHECK(takeover_ms(w, 2) >= 2500);
}

MIRROR_TEST(3, an_engine_waits_for_the_longest_lease_if_a_replica_does_not_say_what_it_granted)
{
	w->places[1].is_old = true;
	CHECK(takeover_ms(w, 1) >= 2500);
}

/* Should the view still have it as a member, the next engine may go on with it alone. */
MIRROR_TEST(2, a_write_that_a_copy_missed_is_not_answered_while_nobody_knows_whether_the_view_says_so)
{
	writes(w, 0, BLOCK, 1);
	w->swaps_are_in_doubt = true;
	w->places[1].away = true;
	fiber_spawn_big(rt_current(), "write", write_alone, w);
	fiber_sleep(10 * NS_PER_S);
	CHECK_EQ(w->alone, 0);
	w->swaps_are_in_doubt = false;
	waits_for(w, one_alone_is_done);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 1);
}

static void write_cut_short(void *arg)
{
	struct world *w = arg;
	uint8_t data[BLOCK];
	memset(data, 2, sizeof(data));
	CHECK_ERR(mirror_write(w->m, data, 0, sizeof(data), 0), OXE_SHUTDOWN);
}

MIRROR_TEST(2, a_write_that_took_long_and_reached_one_copy_is_made_the_same_in_both_by_the_next_engine)
{
	w->grace_ns = 60 * NS_PER_S;
	mirror_again(w);
	writes(w, 0, BLOCK, 1);
	w->places[1].is_stuck = true;
	fiber_spawn_big(rt_current(), "write", write_cut_short, w);
	fiber_sleep(10 * NS_PER_S); /* by then nobody would have noted it, were it not under way */
	w->places[1].away = true;
	mirror_close(w->m);
	w->places[1].is_stuck = w->places[1].away = false;
	mirror_up(w);
	waits_for(w, nobody_may_lack);
	CHECK(copy_reads_as(w, 0, 0, 2) == copy_reads_as(w, 1, 0, 2));
}

/* Only that copy knows where the engine before was writing. */
MIRROR_TEST(2, what_an_engine_wrote_last_in_a_copy_that_was_away_ever_since_is_undone_when_it_returns)
{
	writes(w, 0, BLOCK, 1);
	mirror_close(w->m);
	copy_changes(w, 1, 0, 3);
	w->places[1].away = true;
	mirror_up(w);
	waits_for(w, one_is_out);
	comes_back(w, 1);
	CHECK(copy_reads_as(w, 0, 0, 1) && copy_reads_as(w, 1, 0, 1));
}

MIRROR_TEST(2, a_copy_that_may_or_may_not_have_a_write_is_asked_until_it_has_it)
{
	w->places[1].answer[WRITE] = OXE_INDOUBT;
	fiber_spawn_big(rt_current(), "write", write_alone, w);
	fiber_sleep(NS_PER_S);
	w->places[1].answer[WRITE] = 0;
	waits_for(w, one_alone_is_done);
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 1, 0, 2));
}

/* ---- nobody there ----------------------------------------------------------------------------------------------------------- */

static uint64_t asked_in(struct world *w, uint64_t pause_ns)
{
	uint64_t before = w->places[0].calls[PING];
	fiber_sleep(pause_ns);
	return w->places[0].calls[PING] - before;
}

MIRROR_TEST(2, a_volume_that_nobody_uses_asks_its_copies_seldom_and_is_read_at_once_all_the_same)
{
	writes(w, 0, BLOCK, 2);
	CHECK(asked_in(w, 4 * NS_PER_S) >= 7);
	fiber_sleep(10 * NS_PER_S);
	CHECK(asked_in(w, 80 * NS_PER_S) <= 11);
	w->reads_have_a_lease = true;
	uint64_t now_ns = rt_now_ns(rt_current());
	CHECK(reads_as(w, 0, BLOCK, 2));
	CHECK(rt_now_ns(rt_current()) - now_ns < 10 * NS_PER_MS);
	CHECK(asked_in(w, 4 * NS_PER_S) >= 7);
}

MIRROR_TEST(2, a_copy_whose_way_says_that_it_is_lost_is_opened_anew_though_nobody_uses_the_volume)
{
	fiber_sleep(20 * NS_PER_S);
	struct place *p = &w->places[1];
	uint64_t opened = p->calls[OPEN];
	p->answer[PING] = OXE_CLOSED;
	replica_tell_lost(p->replica);
	fiber_sleep(100 * NS_PER_MS);
	p->answer[PING] = 0;
	p->away = false;
	fiber_sleep(NS_PER_S);
	CHECK(p->calls[OPEN] > opened);
	CHECK(w->view.replicas[1].role == VIEW_MEMBER);
}

MIRROR_TEST(2, whoever_keeps_a_volume_is_told_when_a_copy_goes_and_comes_and_not_for_nothing)
{
	fiber_sleep(NS_PER_S);
	unsigned told = w->told;
	CHECK(told > 0);
	writes(w, 0, BLOCK, 2);
	fiber_sleep(600 * NS_PER_S);
	CHECK_EQ(w->told, told);
	w->places[1].away = true;
	replica_tell_lost(w->places[1].replica);
	fiber_sleep(10 * NS_PER_S);
	CHECK(w->told > told);
	told = w->told;
	w->places[1].away = false;
	fiber_sleep(10 * NS_PER_S);
	CHECK(w->told > told);
}

/* Whoever read the status meanwhile saw the replica offline, and would go on believing that. */
MIRROR_TEST(3, a_replica_that_goes_and_comes_while_the_metastore_is_asked_is_announced)
{
	w->swap_ns = 20 * NS_PER_S;
	w->swaps_are_in_doubt = true;
	w->places[1].away = true;
	replica_tell_lost(w->places[1].replica);
	fiber_sleep(50 * NS_PER_S);
	const unsigned told = w->told;
	w->places[2].away = true;
	replica_tell_lost(w->places[2].replica);
	fiber_sleep(NS_PER_MS);
	w->places[2].away = false;
	fiber_sleep(25 * NS_PER_S);
	CHECK(w->told > told);
}

/* ---- intents ------------------------------------------------------------------------------------------------------------------- */

/* Else the next engine would not know that it may differ there. */
FORMAT_3_TEST(3, an_intent_that_a_lost_copy_has_not_noted_is_still_noted_in_the_others_when_it_is_put_out)
{
	uint64_t offset_bytes = VOLUME_BYTES / 2;
	uint32_t region = (uint32_t)(offset_bytes >> replica_region_shift(VOLUME_BYTES));
	writes(w, 0, BLOCK, 1);
	w->places[2].away = true;
	writes(w, offset_bytes, BLOCK, 2);
	CHECK(w->view.replicas[2].role == VIEW_ABSENT);
	CHECK(regions_has(&w->places[0].noted, region) && regions_has(&w->places[1].noted, region));
}

/* ---- late copies --------------------------------------------------------------------------------------------------------------- */

#define ALWAYS_NS (3600 * NS_PER_S)

static uint64_t again_ns(struct world *w)
{
	uint64_t begin_ns = rt_now_ns(rt_current());
	mirror_again(w);
	return rt_now_ns(rt_current()) - begin_ns;
}

static void second_is_back_later(void *arg)
{
	struct world *w = arg;
	fiber_sleep(500 * NS_PER_MS);
	w->places[1].away = false;
}

MIRROR_TEST(2, copies_that_were_all_away_come_back_one_after_the_other_and_none_is_put_out)
{
	w->places[0].away = w->places[1].away = true;
	fiber_sleep(60 * NS_PER_S);
	uint64_t epoch = w->view.epoch;
	w->places[0].away = false;
	fiber_spawn(rt_current(), "later", second_is_back_later, w);
	writes(w, 0, BLOCK, 7);
	CHECK_EQ(w->view.epoch, epoch);
	CHECK(copy_reads_as(w, 1, 0, 7));
}

MIRROR_TEST(2, a_copy_that_is_late_while_its_node_answers_about_others_is_waited_for)
{
	w->places[1].open_ns = 5 * NS_PER_S;
	w->places[1].heard_ns = ALWAYS_NS;
	uint64_t epoch = w->view.epoch;
	CHECK(again_ns(w) < 6 * NS_PER_S);
	CHECK_EQ(w->view.epoch, epoch + 1); /* it was never put out */
	CHECK(w->view.replicas[1].role == VIEW_MEMBER);
}

MIRROR_TEST(2, a_copy_that_is_late_is_put_out_when_its_node_answers_about_nobody)
{
	w->places[1].open_ns = 5 * NS_PER_S;
	w->places[1].heard_ns = 1;
	CHECK(again_ns(w) < 3 * NS_PER_S);
}

MIRROR_TEST(2, a_copy_that_says_no_is_put_out_in_time_whomever_else_its_node_answers_about)
{
	w->places[1].heard_ns = ALWAYS_NS;
	w->places[1].away = true;
	CHECK(again_ns(w) < 3 * NS_PER_S);
}

MIRROR_TEST(2, a_copy_that_never_answers_is_not_waited_for_for_ever)
{
	w->places[1].open_ns = 100 * NS_PER_S;
	w->places[1].heard_ns = ALWAYS_NS;
	uint64_t begin_ns = rt_now_ns(rt_current());
	mirror_close(w->m);
	mirror_up(w);
	while (mirror_wait(w->m, 0) != 0) /* no client waits */
		fiber_sleep(100 * NS_PER_MS);
	uint64_t waited_ns = rt_now_ns(rt_current()) - begin_ns;
	CHECK(waited_ns > 20 * NS_PER_S && waited_ns < 25 * NS_PER_S);
}

MIRROR_TEST(2, a_late_replica_keeps_a_connecting_client_waiting_for_less_than_ten_seconds)
{
	w->places[1].open_ns = 100 * NS_PER_S;
	w->places[1].heard_ns = ALWAYS_NS;
	CHECK(again_ns(w) < 10 * NS_PER_S);
	CHECK(w->view.replicas[1].role == VIEW_ABSENT);
}

MIRROR_TEST(2, a_copy_whose_node_answers_about_others_is_asked_once_a_minute_while_nobody_uses_its_volume)
{
	w->places[0].heard_ns = ALWAYS_NS;
	all_are_far = true;
	again_ns(w);
	all_are_far = false;
	fiber_sleep(10 * NS_PER_S);
	uint64_t asked = asked_in(w, 640 * NS_PER_S);
	CHECK(asked >= 9 && asked <= 11);
}

/* ---- salvage ---------------------------------------------------------------------------------------------------------------- */

#define MIB_AT (2 * MiB)

static void back_in_a_second(void *arg)
{
	struct world *w = arg;
	fiber_sleep(NS_PER_S);
	w->places[1].away = false;
	w->alone++;
}

static void write_far_alone(void *arg)
{
	struct world *w = arg;
	writes(w, MIB_AT, BLOCK, 5);
	w->alone++;
}

/* The same layer in each copy, whatever is in it. */
static void seals_there(struct world *w, uint32_t index)
{
	struct uuid volume_id = an_id(VOLUME_ID), layer_id = an_id(LAYER + 9);
	uint64_t pause_ns;
	CHECK_OK(snapshot_create(w->places[index].pool, &volume_id, &layer_id, "both", &pause_ns));
}

static int salvage(struct world *w, uint32_t index)
{
	return mirror_salvage(w->m, &w->places[index].pool_id);
}

/* The first lost power, and has 1 where 2 was acknowledged; the second, which has it, is gone. */
static void the_sure_one_is_gone(struct world *w)
{
	writes(w, 0, BLOCK, 1);
	CHECK_OK(mirror_flush(w->m));
	writes(w, 0, BLOCK, 2);
	mirror_close(w->m);
	loses_power(w, 0, 0, 1);
	w->places[0].away = false;
	w->places[1].away = true;
	mirror_up(w);
}

MIRROR_TEST(2, a_copy_that_lost_power_serves_alone_when_a_person_says_salvage)
{
	the_sure_one_is_gone(w);
	CHECK_ERR(mirror_wait(w->m, rt_now_ns(rt_current()) + 30 * NS_PER_S), OXE_TIMEOUT);
	CHECK_OK(salvage(w, 0));
	serves(w);
	CHECK(reads_as(w, 0, BLOCK, 1));
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 1);
	CHECK_OK(mirror_flush(w->m));
	CHECK(!w->places[0].lost_power);
	uint64_t revision = w->revision;
	CHECK_OK(salvage(w, 0));
	CHECK_EQ(w->revision, revision);
}

/* What it sealed since, and under which ids, is believed of nothing: every difference is found, also where nobody wrote again. */
MIRROR_TEST(2, who_returns_after_a_salvage_becomes_what_was_salvaged)
{
	the_sure_one_is_gone(w);
	CHECK_OK(salvage(w, 0));
	serves(w);
	writes(w, MIB_AT, BLOCK, 7);
	comes_back(w, 1);
	CHECK(reads_as(w, 0, BLOCK, 1) && reads_as(w, MIB_AT, BLOCK, 7));
	CHECK(copy_reads_as(w, 1, 0, 1) && copy_reads_as(w, 1, MIB_AT, 7));
}

/* Both sealed it when they differed already, and neither wrote there since: only the doubt says that they have to be compared. */
MIRROR_TEST(2, after_a_salvage_a_layer_that_both_copies_have_proves_nothing)
{
	writes(w, 0, BLOCK, 2);
	mirror_close(w->m);
	loses_power(w, 0, 0, 1);
	seals_there(w, 0);
	seals_there(w, 1);
	w->places[0].away = false;
	w->places[1].away = true;
	mirror_up(w);
	CHECK_OK(salvage(w, 0));
	serves(w);
	comes_back(w, 1);
	CHECK(copy_reads_as(w, 0, 0, 1) && copy_reads_as(w, 1, 0, 1));
}

MIRROR_TEST(2, salvage_is_refused_when_a_member_that_answers_has_everything)
{
	CHECK_ERR(salvage(w, 0), OXE_EXISTS);
	goes_away(w, 1);
	CHECK_OK(salvage(w, 0)); /* it is the only one already */
	CHECK_ERR(salvage(w, 1), OXE_EXISTS);
	CHECK_ERR(salvage(w, 2), OXE_NOENT);
	w->places[0].away = true;
	fiber_sleep(NS_PER_S);
	CHECK_ERR(salvage(w, 0), OXE_NOTREADY);
}

MIRROR_TEST(2, salvage_is_refused_for_a_copy_that_does_not_answer)
{
	w->places[0].away = w->places[1].away = true;
	fiber_sleep(NS_PER_S);
	CHECK_ERR(salvage(w, 0), OXE_NOTREADY);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 2);
}

MIRROR_TEST(2, salvage_does_not_go_on_with_what_is_left_when_the_other_is_back_within_its_grace)
{
	the_sure_one_is_gone(w);
	fiber_spawn_big(rt_current(), "back", back_in_a_second, w);
	CHECK_ERR(salvage(w, 0), OXE_EXISTS);
	serves(w);
	CHECK(reads_as(w, 0, BLOCK, 2));
	waits_for(w, one_alone_is_done);
}

MIRROR_TEST(2, an_absent_copy_serves_alone_when_all_members_are_gone_and_a_person_says_salvage)
{
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "old");
	goes_away(w, 1);
	writes(w, 0, BLOCK, 2);
	snapshot(w, LAYER + 1, "new");
	w->places[0].away = true;
	fiber_spawn_big(rt_current(), "write", write_far_alone, w);
	fiber_sleep(4 * NS_PER_S);
	w->places[1].away = false;
	fiber_sleep(4 * NS_PER_S);
	CHECK_EQ(w->alone, 0);
	CHECK_OK(salvage(w, 1));
	serves(w);
	CHECK(reads_as(w, 0, BLOCK, 1));
	CHECK_STR(snapshots(w), "old");
	waits_for(w, one_alone_is_done); /* and what was asked before is asked of it */
	CHECK(copy_reads_as(w, 1, MIB_AT, 5));
	comes_back(w, 0);
	CHECK(copy_reads_as(w, 0, 0, 1) && copy_reads_as(w, 0, MIB_AT, 5));
	CHECK_STR(snapshots(w), "old");
}

MIRROR_TEST(2, an_empty_copy_is_not_salvaged)
{
	struct volume_spec volume = {
		.id = an_id(VOLUME_ID), .name = "v", .size_bytes = VOLUME_BYTES, .lba_bytes = 512};
	writes(w, 0, BLOCK, 1);
	mirror_close(w->m);
	CHECK_OK(volume_create(w->places[2].pool, &volume));
	w->view.replicas[w->view.replica_count++] =
		(struct view_replica){.pool_id = w->places[2].pool_id, .role = VIEW_ABSENT};
	w->places[0].away = w->places[1].away = true;
	mirror_up(w);
	CHECK_ERR(salvage(w, 2), OXE_NOENT);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 2);
	w->places[0].away = w->places[1].away = false;
	serves(w);
}

MIRROR_TEST(1, a_joining_copy_without_its_chain_is_not_salvaged)
{
	writes(w, 0, CHUNK, 1);
	w->places[1].answer[FILL] = OXE_CLOSED;
	CHECK_OK(mirror_copy_add(w->m, &w->places[1].pool_id));
	fiber_sleep(200 * NS_PER_MS);
	w->places[0].away = true;
	w->places[1].answer[FILL] = 0;
	w->places[1].away = false;
	fiber_sleep(4 * NS_PER_S);
	CHECK_ERR(salvage(w, 1), OXE_BUSY);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 1);
	comes_back(w, 0);
	CHECK(reads_as(w, 0, CHUNK, 1));
}

/* What a copy's own snapshot has. */
static bool snapshot_is(struct world *w, uint32_t index, unsigned layer, int value)
{
	uint8_t data[BLOCK];
	struct vol *vol;
	struct uuid id = an_id(layer);
	CHECK_OK(vol_open(w->places[index].pool, &id, &vol));
	CHECK_OK(vol_read(vol, data, 0, sizeof(data)));
	vol_close(vol);
	return all_are(data, sizeof(data), value);
}

static void lose_power_and_be_back(void *arg)
{
	struct world *w = arg;
	w->places[1].answer[SEAL] = 0;
	loses_power(w, 1, 0, 1);
	w->places[1].away = false;
}

static void second_is_back_without_its_last_write(void *arg)
{
	struct world *w = arg;
	fiber_spawn_big(sim_node_rt(w->node), "back", lose_power_and_be_back, w);
}

/* ---- layers ----------------------------------------------------------------------------------------------------------------- */

/* It had everything when the snapshot was asked for, and has not when it is back. */
MIRROR_TEST(2, a_snapshot_is_the_same_in_a_copy_whose_machine_was_off_while_it_was_taken)
{
	writes(w, 0, BLOCK, 1);
	CHECK_OK(mirror_flush(w->m));
	writes(w, 0, BLOCK, 2);
	w->places[1].answer[SEAL] = OXE_CLOSED;
	sim_at(w->sim, sim_now_ns(w->sim) + 500 * NS_PER_MS, second_is_back_without_its_last_write, w);
	snapshot(w, LAYER, "s");
	waits_for(w, all_are_members);
	CHECK(snapshot_is(w, 0, LAYER, 2) && snapshot_is(w, 1, LAYER, 2));
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 1, 0, 2));
}

MIRROR_TEST(2, a_copy_that_does_not_say_which_layers_it_has_costs_no_snapshot)
{
	snapshot(w, LAYER, "s");
	mirror_close(w->m);
	w->places[1].answer[LAYERS] = OXE_CLOSED;
	mirror_up(w);
	fiber_sleep(NS_PER_S);
	w->places[1].answer[LAYERS] = 0;
	w->places[1].away = false;
	serves(w);
	CHECK_STR(snapshots(w), "s");
}

/* ---- media ------------------------------------------------------------------------------------------------------------------ */

MIRROR_TEST(2, a_joining_copy_that_cannot_read_what_it_had_is_filled_all_the_same)
{
	writes(w, 0, CHUNK, 1);
	goes_away(w, 1);
	writes(w, 0, CHUNK, 2);
	w->places[1].answer[SUMS] = OXE_IO;
	comes_back(w, 1);
	w->places[1].answer[SUMS] = 0;
	CHECK(copy_reads_as(w, 1, 0, 2));
}

MIRROR_TEST(2, a_read_is_answered_when_each_block_of_it_can_be_read_in_some_member)
{
	writes(w, 0, CHUNK, 1);
	w->places[0].bad_end = BLOCK;
	w->places[1].bad_end = 3 * BLOCK;
	CHECK(reads_as(w, 0, CHUNK, 1));
}

MIRROR_TEST(2, a_long_read_with_damaged_blocks_takes_few_calls)
{
	_Alignas(BLOCK) static uint8_t written[VOLUME_BYTES], data[VOLUME_BYTES];
	for (size_t i = 0; i < sizeof(written); i++)
		written[i] = (uint8_t)(i % 251);
	CHECK_OK(mirror_write(w->m, written, 0, sizeof(written), 0));
	w->places[0].bad_end = 3 * MiB + BLOCK;
	w->places[1].bad_end = 3 * MiB + 3 * BLOCK;
	CHECK_OK(mirror_read(w->m, data, 512, VOLUME_BYTES - 1024));
	CHECK(memcmp(data, written + 512, VOLUME_BYTES - 1024) == 0);
	CHECK(w->places[0].calls[READ] + w->places[1].calls[READ] < 64);
}

MIRROR_TEST(3, a_joining_copy_gets_from_another_member_what_one_cannot_read)
{
	writes(w, 0, CHUNK, 1);
	goes_away(w, 2);
	writes(w, 0, CHUNK, 2);
	w->places[0].answer[SUMS] = w->places[0].answer[LAYER_READ] = OXE_IO;
	comes_back(w, 2);
	w->places[0].answer[SUMS] = w->places[0].answer[LAYER_READ] = 0;
	CHECK(copy_reads_as(w, 2, 0, 2));
}

/* ---- snapshots -------------------------------------------------------------------------------------------------------------- */

MIRROR_TEST(3, snapshots_are_listed_oldest_first_without_the_system_s_and_after_a_start_as_before)
{
	struct uuid id = an_id(LAYER);
	snapshot(w, LAYER, "one");
	goes_away(w, 2);
	snapshot(w, LAYER + 1, "two");
	comes_back(w, 2);
	snapshot(w, LAYER + 2, "three");
	CHECK_STR(snapshots(w), "one two three");
	mirror_again(w);
	CHECK_STR(snapshots(w), "one two three");
	CHECK_OK(mirror_layer_delete(w->m, &id));
	CHECK_STR(snapshots(w), "two three");
	mirror_again(w);
	CHECK_STR(snapshots(w), "two three");
}

MIRROR_TEST(3, a_snapshot_is_as_old_in_a_copy_that_was_away_when_it_was_taken)
{
	struct snapshot_info s[3];
	struct uuid id = an_id(LAYER);
	goes_away(w, 2);
	snapshot(w, LAYER, "s");
	fiber_sleep(5 * NS_PER_S);
	comes_back(w, 2);
	for (unsigned i = 0; i < 3; i++)
		CHECK_OK(layer_get_any(w->places[i].pool, &id, &s[i]));
	CHECK_EQ(s[0].created_wall_ns, s[1].created_wall_ns);
	CHECK_EQ(s[0].created_wall_ns, s[2].created_wall_ns);
}

MIRROR_TEST(2, a_snapshot_that_one_member_cannot_read_is_read_from_another)
{
	uint8_t data[BLOCK];
	struct uuid id = an_id(LAYER), nobody_s = an_id(LAYER + 9);
	writes(w, 0, CHUNK, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, CHUNK, 2);
	w->places[0].answer[LAYER_READ] = OXE_IO;
	CHECK(snapshot_reads_as(w, LAYER, 0, 1));
	CHECK_EQ(w->places[1].calls[LAYER_READ], 1);
	w->places[1].answer[LAYER_READ] = OXE_IO;
	CHECK_ERR(mirror_layer_read(w->m, &id, data, 0, BLOCK), OXE_IO);
	memset(w->places[0].answer, 0, sizeof(w->places[0].answer));
	CHECK_ERR(mirror_layer_read(w->m, &nobody_s, data, 0, BLOCK), OXE_NOENT);
	CHECK_ERR(mirror_layer_read(w->m, &id, data, VOLUME_BYTES, BLOCK), OXE_RANGE);
}

static void snapshot_alone(void *arg)
{
	struct world *w = arg;
	snapshot(w, LAYER, "s");
	w->alone++;
}

static bool both_alone_are_done(struct world *w)
{
	return w->alone == 2;
}

static bool layer_reads_as(struct world *w, uint32_t index, unsigned layer, int value)
{
	uint8_t data[BLOCK];
	struct vol *vol;
	struct uuid id = an_id(layer);
	CHECK_OK(vol_open(w->places[index].pool, &id, &vol));
	CHECK_OK(vol_read(vol, data, 0, sizeof(data)));
	vol_close(vol);
	return all_are(data, sizeof(data), value);
}

MIRROR_TEST(3, a_snapshot_that_a_lost_copy_has_not_made_is_made_there_before_anything_more_is_written)
{
	w->swap_ns = 20 * NS_PER_MS;
	writes(w, 0, BLOCK, 1);
	w->places[1].answer[SEAL] = OXE_CLOSED;
	fiber_spawn(rt_current(), "snapshot", snapshot_alone, w);
	fiber_sleep(100 * NS_PER_MS);
	fiber_spawn(rt_current(), "write", write_alone, w);
	fiber_sleep(100 * NS_PER_MS);
	w->places[2].away =
		true; /* for good: it is put out, and the view changed before the snapshot is gone on with */
	fiber_sleep(500 * NS_PER_MS);
	w->places[1].answer[SEAL] = 0;
	w->places[1].away = false;
	waits_for(w, both_alone_are_done);
	CHECK(layer_reads_as(w, 0, LAYER, 1));
	CHECK(layer_reads_as(w, 1, LAYER, 1));
	CHECK(reads_as(w, 0, BLOCK, 2));
}

/* Its engine died before the other had made it, and whoever wanted it asks again. */
MIRROR_TEST(2, a_snapshot_that_one_copy_alone_has_at_a_start_is_made_anew_when_it_is_asked_for_again)
{
	writes(w, 0, BLOCK, 1);
	mirror_close(w->m);
	seals_there(w, 1);
	mirror_up(w);
	writes(w, 0, BLOCK, 2);
	snapshot(w, LAYER + 9, "both");
	CHECK(layer_reads_as(w, 0, LAYER + 9, 2) && layer_reads_as(w, 1, LAYER + 9, 2));
}

static void write_refused(void *arg)
{
	struct world *w = arg;
	uint8_t data[BLOCK];
	memset(data, 2, sizeof(data));
	CHECK_ERR(mirror_write(w->m, data, 0, sizeof(data), 0), OXE_NOSPC);
	w->alone++;
}

MIRROR_TEST(2, a_snapshot_waits_until_what_a_full_pool_refused_is_settled)
{
	writes(w, 0, BLOCK, 1);
	w->places[1].answer[WRITE] = OXE_NOSPC;
	fiber_spawn_big(rt_current(), "write", write_refused, w);
	fiber_yield();
	snapshot(w, LAYER, "s");
	CHECK_EQ(w->alone, 1);
	CHECK(layer_reads_as(w, 0, LAYER, 1) && layer_reads_as(w, 1, LAYER, 1));
}

MIRROR_TEST(2, what_changed_since_a_snapshot_is_told_of_the_volume_and_of_a_later_one)
{
	struct vol_extent extents[4];
	struct uuid first = an_id(LAYER), second = an_id(LAYER + 1);
	size_t count = 0;
	snapshot(w, LAYER, "one");
	writes(w, CHUNK, CHUNK, 1);
	snapshot(w, LAYER + 1, "two");
	CHECK_OK(mirror_extents(w->m, NULL, &second, 0, 4 * CHUNK, extents, 4, &count));
	CHECK_EQ(count, 3);
	for (size_t i = 0; i < count; i++)
		CHECK(!(extents[i].flags & VOL_EXTENT_CHANGED));
	CHECK_OK(mirror_extents(w->m, &second, &first, 0, 4 * CHUNK, extents, 4, &count));
	CHECK_EQ(count, 3);
	CHECK_EQ(extents[1].offset_bytes, CHUNK);
	CHECK_EQ(extents[1].len_bytes, CHUNK);
	CHECK(extents[1].flags & VOL_EXTENT_CHANGED);
	CHECK_ERR(mirror_extents(w->m, NULL, NULL, VOLUME_BYTES, BLOCK, extents, 4, &count), OXE_RANGE);
}

MIRROR_TEST(3, a_snapshot_is_renamed_on_every_member_and_on_one_that_was_away_when_it_is_filled)
{
	struct uuid one = an_id(LAYER), two = one;
	struct snapshot_info info;
	two.b[15]++;
	snapshot(w, LAYER, "one");
	CHECK_OK(mirror_snapshot(w->m, &two, "two", NULL));
	CHECK_ERR(mirror_layer_rename(w->m, &one, "two"), OXE_EXISTS);
	CHECK_ERR(mirror_layer_rename(w->m, &one, "~two"), OXE_INVAL);
	CHECK_ERR(mirror_layer_rename(w->m, &(struct uuid){{1}}, "x"), OXE_NOENT);
	goes_away(w, 1);
	CHECK_OK(mirror_layer_rename(w->m, &one, "three"));
	CHECK_OK(mirror_layer_rename(w->m, &two, "one"));
	CHECK_OK(mirror_layer_rename(w->m, &one, "two"));
	CHECK_OK(mirror_layer_rename(w->m, &one, "two"));
	CHECK_STR(snapshots(w), "two one");
	comes_back(w, 1);
	for (uint32_t i = 0; i < PLACES; i++) {
		CHECK_OK(snapshot_get(w->places[i].pool, &one, &info));
		CHECK_STR(info.name, "two");
		CHECK_OK(snapshot_get(w->places[i].pool, &two, &info));
		CHECK_STR(info.name, "one");
	}
}

MIRROR_TEST(2, a_name_that_only_one_copy_has_when_an_engine_starts_is_made_the_name_in_all)
{
	struct uuid one = an_id(LAYER);
	struct snapshot_info info[2];
	snapshot(w, LAYER, "one");
	mirror_close(w->m);
	CHECK_OK(snapshot_rename(w->places[1].pool, &one, "uno"));
	mirror_up(w);
	serves(w);
	for (uint32_t i = 0; i < 2; i++)
		CHECK_OK(snapshot_get(w->places[i].pool, &one, &info[i]));
	CHECK_STR(info[0].name, info[1].name);
	CHECK_STR(snapshots(w), info[0].name);
}

/* ---- going back ------------------------------------------------------------------------------------------------------------- */

static int goes_back(struct world *w, unsigned layer, unsigned head)
{
	struct uuid layer_id = an_id(layer), head_id = an_id(head);
	return mirror_revert(w->m, &layer_id, &head_id, NULL);
}

MIRROR_TEST(3, a_volume_that_goes_back_has_the_content_and_size_of_its_youngest_snapshot)
{
	struct mirror_status status;
	writes(w, 0, CHUNK, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, 2 * CHUNK, 2);
	CHECK_OK(mirror_grow(w->m, 2 * VOLUME_BYTES));
	writes(w, VOLUME_BYTES, CHUNK, 3);
	CHECK_OK(goes_back(w, LAYER, HEAD));
	CHECK(reads_as(w, 0, CHUNK, 1));
	CHECK(reads_as(w, CHUNK, CHUNK, 0));
	mirror_status(w->m, &status);
	CHECK_EQ(status.size_bytes, VOLUME_BYTES);
	CHECK_OK(mirror_grow(w->m, 2 * VOLUME_BYTES));
	CHECK(reads_as(w, VOLUME_BYTES, CHUNK, 0));
	for (uint32_t i = 0; i < PLACES; i++)
		CHECK(copy_reads_as(w, i, 0, 1) && copy_reads_as(w, i, CHUNK, 0));
}

MIRROR_TEST(2, going_back_asked_for_again_changes_nothing_whatever_was_written_and_started_since)
{
	writes(w, 0, CHUNK, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, CHUNK, 2);
	CHECK_OK(goes_back(w, LAYER, HEAD));
	writes(w, 0, CHUNK, 3);
	CHECK_OK(goes_back(w, LAYER, HEAD));
	CHECK(reads_as(w, 0, CHUNK, 3));
	goes_away(w, 1);
	comes_back(w, 1);
	mirror_again(w);
	CHECK_OK(goes_back(w, LAYER, HEAD));
	CHECK(reads_as(w, 0, CHUNK, 3));
	CHECK_OK(goes_back(w, LAYER, HEAD + 1));
	CHECK(reads_as(w, 0, CHUNK, 1));
}

MIRROR_TEST(2, a_snapshot_that_has_younger_ones_is_gone_back_to_when_they_are_deleted)
{
	struct uuid younger = an_id(LAYER + 1);
	snapshot(w, LAYER, "one");
	writes(w, 0, CHUNK, 2);
	snapshot(w, LAYER + 1, "two");
	CHECK_ERR(goes_back(w, LAYER, HEAD), OXE_BUSY);
	CHECK_ERR(goes_back(w, LAYER + 5, HEAD), OXE_NOENT);
	CHECK_OK(mirror_layer_delete(w->m, &younger));
	CHECK_OK(goes_back(w, LAYER, HEAD));
	CHECK(reads_as(w, 0, CHUNK, 0));
}

static bool view_goes_back(struct world *w)
{
	return view_is_reverting(&w->view);
}

static void revert_alone(void *arg)
{
	CHECK_ERR(goes_back(arg, LAYER, HEAD), OXE_SHUTDOWN);
}

MIRROR_TEST(2, a_revert_that_one_member_has_made_and_the_other_has_not_is_made_by_the_next_start)
{
	writes(w, 0, CHUNK, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, CHUNK, 2);
	w->places[1].answer[REVERT] = OXE_BUSY;
	fiber_spawn(rt_current(), "revert", revert_alone, w);
	waits_for(w, view_goes_back);
	fiber_sleep(100 * NS_PER_MS); /* virtual: the other has made it */
	CHECK(copy_reads_as(w, 0, 0, 1) && copy_reads_as(w, 1, 0, 2));
	mirror_close(w->m);
	w->places[1].answer[REVERT] = 0;
	mirror_up(w);
	serves(w);
	CHECK(!view_is_reverting(&w->view));
	CHECK(copy_reads_as(w, 0, 0, 1) && copy_reads_as(w, 1, 0, 1));
	CHECK_OK(goes_back(w, LAYER, HEAD));
	CHECK(reads_as(w, 0, CHUNK, 1));
}

MIRROR_TEST(2, a_session_that_ends_while_its_replica_is_created_does_not_end_the_engine)
{
	w->places[2].answer[CREATE] = OXE_FENCED;
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	while (!w->places[2].calls[CREATE])
		fiber_sleep(NS_PER_MS);
	w->places[2].answer[CREATE] = 0;
	waits_for(w, all_are_members);
}

MIRROR_TEST(3, a_member_that_is_lost_while_the_volume_goes_back_is_compared_whole_when_it_returns)
{
	writes(w, 0, CHUNK, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, CHUNK, 2);
	writes(w, 2 * MiB, CHUNK, 2);
	fiber_sleep(20 * NS_PER_S); /* virtual: no intent says where to look */
	w->places[2].answer[REVERT] = OXE_CLOSED;
	CHECK_OK(goes_back(w, LAYER, HEAD));
	w->places[2].answer[REVERT] = 0;
	comes_back(w, 2);
	CHECK(copy_reads_as(w, 2, 0, 1));
	CHECK(copy_reads_as(w, 2, 2 * MiB, 0));
}

MIRROR_TEST(3, a_copy_that_was_away_before_the_volume_went_back_is_compared_whole_when_it_returns)
{
	writes(w, 0, CHUNK, 1);
	snapshot(w, LAYER, "s");
	writes(w, 2 * MiB, CHUNK, 2);
	goes_away(w, 2);
	CHECK_OK(goes_back(w, LAYER, HEAD));
	writes(w, 3 * MiB, CHUNK, 4);
	comes_back(w, 2);
	CHECK(copy_reads_as(w, 2, 0, 1));
	CHECK(copy_reads_as(w, 2, 2 * MiB, 0));
	CHECK(copy_reads_as(w, 2, 3 * MiB, 4));
}

MIRROR_TEST(2, a_revert_that_no_copy_will_make_is_taken_back_and_the_asker_told)
{
	writes(w, 0, CHUNK, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, CHUNK, 2);
	w->places[0].answer[REVERT] = w->places[1].answer[REVERT] = OXE_NOSPC;
	CHECK_ERR(goes_back(w, LAYER, HEAD), OXE_NOSPC);
	CHECK(reads_as(w, 0, CHUNK, 2));
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 2);
	w->places[0].answer[REVERT] = w->places[1].answer[REVERT] = 0;
	CHECK_OK(goes_back(w, LAYER, HEAD));
	CHECK(reads_as(w, 0, CHUNK, 1));
}

/* ---- growing ---------------------------------------------------------------------------------------------------------------- */

MIRROR_TEST(2, a_volume_is_larger_when_every_copy_is_also_if_one_was_lost_while_it_grew)
{
	w->places[1].away = true;
	fiber_spawn_big(rt_current(), "back", back_in_a_second, w);
	CHECK_OK(mirror_grow(w->m, 2 * VOLUME_BYTES));
	writes(w, VOLUME_BYTES, BLOCK, 3);
	CHECK(copy_reads_as(w, 0, VOLUME_BYTES, 3) && copy_reads_as(w, 1, VOLUME_BYTES, 3));
}

/* It has grown on some: there is no way back, whoever is put out. */
MIRROR_TEST(3, a_volume_serves_and_is_larger_when_a_copy_is_lost_for_good_while_it_grows)
{
	w->places[1].away = true;
	CHECK_OK(mirror_grow(w->m, 2 * VOLUME_BYTES));
	writes(w, VOLUME_BYTES, BLOCK, 3);
	CHECK(copy_reads_as(w, 0, VOLUME_BYTES, 3) && copy_reads_as(w, 2, VOLUME_BYTES, 3));
}

/* What the joining copy has done would else have to be done by the only member, too, which cannot: and the volume would serve no more. */
MIRROR_TEST(1, what_the_only_member_has_no_room_for_is_refused_and_not_begun_while_another_copy_joins)
{
	struct mirror_status status;
	struct uuid layer_id = an_id(LAYER);
	writes(w, 0, CHUNK, 1);
	second_joins(w);
	w->places[0].answer[GROW] = OXE_NOSPC;
	CHECK_ERR(mirror_grow(w->m, 2 * VOLUME_BYTES), OXE_NOSPC);
	w->places[0].answer[GROW] = 0;
	w->places[0].answer[SEAL] = OXE_NOSPC;
	CHECK_ERR(mirror_snapshot(w->m, &layer_id, "s", NULL), OXE_NOSPC);
	writes(w, 0, CHUNK, 2);
	CHECK(reads_as(w, 0, CHUNK, 2));
	mirror_status(w->m, &status);
	CHECK_EQ(status.size_bytes, VOLUME_BYTES);
}

MIRROR_TEST(1, a_joining_copy_grows_with_the_member_whose_answer_was_lost)
{
	writes(w, 0, CHUNK, 1);
	second_joins(w);
	w->places[0].is_unheard = true;
	CHECK_OK(mirror_grow(w->m, 2 * VOLUME_BYTES));
	writes(w, VOLUME_BYTES, BLOCK, 3);
	CHECK(reads_as(w, VOLUME_BYTES, BLOCK, 3));
}

/* ---- keepsakes -------------------------------------------------------------------------------------------------------------- */

/* Of the last view that the copy was told. */
static uint32_t members_by_keepsake(struct world *w, uint32_t index)
{
	static struct keepsake keepsake;
	uint8_t bytes[KEEPSAKE_BYTES_MAX];
	uint32_t len_bytes;
	struct uuid id = an_id(VOLUME_ID);
	CHECK_OK(pool_note_get(w->places[index].pool, &id, KEEPSAKE_NOTE, bytes, &len_bytes));
	CHECK_OK(keepsake_decode(bytes, len_bytes, &keepsake));
	return view_count(&keepsake.view, VIEW_MEMBER);
}

/* Or, with all records lost, the one that was put out would be taken for one that has everything. */
MIRROR_TEST(2, when_a_write_is_answered_each_copy_that_has_it_keeps_a_view_without_those_that_have_not)
{
	mirror_keep(w->m, KEEPSAKE_NOTE, "record", 6);
	writes(w, 0, BLOCK, 1);
	fiber_sleep(NS_PER_S);
	CHECK_EQ(members_by_keepsake(w, 0), 2);
	w->places[1].away = true;
	writes(w, 0, BLOCK, 2);
	CHECK_EQ(members_by_keepsake(w, 0), 1);
	CHECK_EQ(members_by_keepsake(w, 1), 2);
}

MIRROR_TEST(2, a_copy_whose_older_program_kept_no_view_is_told_it_when_a_newer_one_serves)
{
	w->places[1].answer[KEEP] = OXE_UNSUPPORTED;
	mirror_keep(w->m, KEEPSAKE_NOTE, "record", 6);
	fiber_sleep(NS_PER_S);
	w->places[1].answer[KEEP] = 0;
	w->places[1].away = true;
	replica_tell_lost(w->places[1].replica);
	fiber_sleep(NS_PER_MS);
	w->places[1].away = false;
	fiber_sleep(NS_PER_S);
	CHECK_EQ(members_by_keepsake(w, 1), 2);
}

/* ---- members compared ------------------------------------------------------------------------------------------------------- */

static struct mirror_scrub_status scrubbed;

static bool scrub_is_over(struct world *w)
{
	mirror_scrub_status(w->m, &scrubbed);
	return !scrubbed.is_running;
}

static void scrubs(struct world *w)
{
	mirror_scrub_start(w->m, 0);
	waits_for(w, scrub_is_over);
	waits_for(w, all_are_members);
}

static void bit_flips(struct sim_disk *disk, uint64_t at)
{
	sim_disk_flip_bit(disk, at + 100, 3);
}

static void block_is_lost(struct sim_disk *disk, uint64_t at)
{
	sim_disk_make_unreadable(disk, at, BLOCK);
}

/* Wherever on the disk a block of this value lies. */
static void disk_is_hurt(struct world *w, uint32_t index, int value,
			 void (*hurt)(struct sim_disk *disk, uint64_t at))
{
	uint8_t found[BLOCK];
	char path[20];
	uint32_t count = 0;
	disk_path(index, path);
	struct sim_disk *disk = sim_disk_find(w->node, path);
	for (uint64_t at = 0; at < DISK_BYTES; at += BLOCK) {
		sim_disk_peek(disk, found, BLOCK, at);
		if (!all_are(found, BLOCK, value))
			continue;
		hurt(disk, at);
		count++;
	}
	CHECK(count > 0);
}

static void disk_rots(struct world *w, uint32_t index, int value)
{
	disk_is_hurt(w, index, value, bit_flips);
}

/* No intent says so: nobody has written there for long. */
MIRROR_TEST(2, what_a_copy_could_not_read_when_it_left_is_written_to_it_when_it_returns)
{
	writes(w, 0, BLOCK, 0xa7);
	fiber_sleep(20 * NS_PER_S);
	disk_is_hurt(w, 0, 0xa7, block_is_lost);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
	goes_away(w, 0); /* before it could be repaired */
	comes_back(w, 0);
	goes_away(w, 1);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
}

static bool copy_snapshot_reads_as(struct world *w, uint32_t index, unsigned layer, uint64_t offset_bytes,
				   int value)
{
	uint8_t data[BLOCK];
	struct vol *vol;
	struct uuid id = an_id(layer);
	CHECK_OK(vol_open(w->places[index].pool, &id, &vol));
	CHECK_OK(vol_read(vol, data, offset_bytes, sizeof(data)));
	vol_close(vol);
	return all_are(data, sizeof(data), value);
}

MIRROR_TEST(3, of_three_members_the_one_that_differs_is_repaired_from_the_others)
{
	writes(w, 0, 4 * CHUNK, 1);
	copy_changes(w, 1, CHUNK, 9);
	copy_changes(w, 1, CHUNK + BLOCK, 9);
	copy_changes(w, 2, 3 * MiB, 9);
	scrubs(w);
	CHECK_EQ(scrubbed.finding_count, 2);
	CHECK_EQ(scrubbed.findings[0].offset_bytes, CHUNK);
	CHECK_EQ(scrubbed.findings[0].len_bytes, 2 * BLOCK);
	CHECK_EQ(scrubbed.findings[0].pool_count, 1);
	CHECK(uuid_equal(&scrubbed.findings[0].pool_ids[0], &w->places[1].pool_id));
	CHECK(scrubbed.findings[0].is_repaired && scrubbed.findings[1].is_repaired);
	CHECK(copy_reads_as(w, 1, CHUNK, 1) && copy_reads_as(w, 1, CHUNK + BLOCK, 1));
	CHECK(copy_reads_as(w, 2, 3 * MiB, 0));
	scrubs(w);
	CHECK_EQ(scrubbed.differed_bytes, 0);
	CHECK_EQ(scrubbed.runs_done, 2);
}

MIRROR_TEST(2, of_two_members_that_differ_nobody_knows_who_is_right_and_both_are_left_and_named)
{
	writes(w, 0, CHUNK, 1);
	copy_changes(w, 1, 2 * BLOCK, 9);
	scrubs(w);
	CHECK_EQ(scrubbed.finding_count, 1);
	CHECK_EQ(scrubbed.findings[0].offset_bytes, 2 * BLOCK);
	CHECK_EQ(scrubbed.findings[0].pool_count, 2);
	CHECK(!scrubbed.findings[0].is_repaired);
	CHECK_EQ(scrubbed.repaired_bytes, 0);
	CHECK(copy_reads_as(w, 0, 2 * BLOCK, 1) && copy_reads_as(w, 1, 2 * BLOCK, 9));
}

MIRROR_TEST(3, when_three_members_say_three_things_all_are_left)
{
	writes(w, 0, CHUNK, 1);
	copy_changes(w, 1, 0, 8);
	copy_changes(w, 2, 0, 9);
	scrubs(w);
	CHECK_EQ(scrubbed.findings[0].pool_count, 3);
	CHECK(!scrubbed.findings[0].is_repaired);
	CHECK(copy_reads_as(w, 0, 0, 1) && copy_reads_as(w, 1, 0, 8) && copy_reads_as(w, 2, 0, 9));
}

MIRROR_TEST(2, what_one_of_two_members_cannot_read_is_written_again_from_the_other)
{
	writes(w, 0, CHUNK, 1);
	w->places[1].answer[SUMS] = OXE_IO;
	uint64_t before = w->places[1].calls[WRITE];
	scrubs(w);
	CHECK(scrubbed.finding_count > 0 && scrubbed.findings[0].is_repaired);
	CHECK(scrubbed.findings[0].is_unreadable);
	CHECK(uuid_equal(&scrubbed.findings[0].pool_ids[0], &w->places[1].pool_id));
	CHECK(w->places[1].calls[WRITE] > before);
	w->places[1].answer[SUMS] = 0;
	CHECK(copy_reads_as(w, 1, 0, 1));
}

MIRROR_TEST(3, a_bit_that_rots_in_a_snapshot_of_one_of_three_has_that_copy_filled_anew_from_there)
{
	struct uuid two = an_id(LAYER + 1);
	writes(w, 0, CHUNK, 1);
	snapshot(w, LAYER, "one");
	writes(w, CHUNK, CHUNK, 0xa7);
	snapshot(w, LAYER + 1, "two");
	writes(w, CHUNK, CHUNK, 3);
	snapshot(w, LAYER + 2, "three");
	disk_rots(w, 2, 0xa7);
	CHECK(!copy_snapshot_reads_as(w, 2, LAYER + 1, CHUNK, 0xa7));
	scrubs(w);
	CHECK_EQ(scrubbed.finding_count, 1);
	CHECK(uuid_equal(&scrubbed.findings[0].layer_id, &two));
	waits_for(w, all_are_members);
	CHECK(copy_snapshot_reads_as(w, 2, LAYER, 0, 1));
	CHECK(copy_snapshot_reads_as(w, 2, LAYER + 1, CHUNK, 0xa7));
	CHECK(copy_snapshot_reads_as(w, 2, LAYER + 2, CHUNK, 3));
	CHECK(copy_reads_as(w, 2, CHUNK, 3) && copy_reads_as(w, 2, 0, 1));
	scrubs(w);
	CHECK_EQ(scrubbed.differed_bytes, 0);
}

/* Blocks 0 and 5 have values of their own, to be found on a disk by. */
static void writes_two_marked(struct world *w)
{
	writes(w, 0, CHUNK, 1);
	writes(w, 0, BLOCK, 0xa7);
	writes(w, 5 * BLOCK, BLOCK, 0xa8);
}

MIRROR_TEST(2, a_snapshot_is_read_when_each_block_of_it_can_be_read_in_some_member)
{
	uint8_t data[8 * BLOCK];
	struct uuid id = an_id(LAYER);
	writes_two_marked(w);
	snapshot(w, LAYER, "one");
	disk_is_hurt(w, 0, 0xa7, block_is_lost);
	disk_is_hurt(w, 1, 0xa8, block_is_lost);
	CHECK_OK(mirror_layer_read(w->m, &id, data, 0, sizeof(data)));
	CHECK(all_are(data, BLOCK, 0xa7) && all_are(data + 5 * BLOCK, BLOCK, 0xa8));
}

MIRROR_TEST(2, two_members_that_each_cannot_read_another_block_nearby_get_it_from_each_other)
{
	writes_two_marked(w);
	disk_is_hurt(w, 0, 0xa7, block_is_lost);
	disk_is_hurt(w, 1, 0xa8, block_is_lost);
	scrubs(w);
	CHECK_EQ(scrubbed.differed_bytes, 2 * BLOCK);
	CHECK_EQ(scrubbed.repaired_bytes, 2 * BLOCK);
	CHECK(copy_reads_as(w, 0, 0, 0xa7) && copy_reads_as(w, 1, 5 * BLOCK, 0xa8));
	scrubs(w);
	CHECK_EQ(scrubbed.differed_bytes, 0);
}

MIRROR_TEST(2, beside_a_block_that_one_of_two_cannot_read_what_differs_is_left)
{
	writes_two_marked(w);
	copy_changes(w, 1, 2 * BLOCK, 9);
	disk_is_hurt(w, 1, 0xa7, block_is_lost);
	scrubs(w);
	CHECK_EQ(scrubbed.differed_bytes, 2 * BLOCK);
	CHECK_EQ(scrubbed.repaired_bytes, BLOCK);
	CHECK_EQ(scrubbed.findings[1].pool_count, 2);
	CHECK(!scrubbed.findings[1].is_unreadable);
	CHECK(copy_reads_as(w, 1, 0, 0xa7));
	CHECK(copy_reads_as(w, 0, 2 * BLOCK, 1) && copy_reads_as(w, 1, 2 * BLOCK, 9));
}

MIRROR_TEST(2, what_is_unreadable_over_many_windows_is_one_finding)
{
	writes(w, 0, VOLUME_BYTES, 1);
	w->places[1].answer[SUMS] = OXE_IO;
	scrubs(w);
	CHECK_EQ(scrubbed.finding_count, 1);
	CHECK_EQ(scrubbed.findings[0].len_bytes, VOLUME_BYTES);
}

static bool all_is_repaired(struct world *w)
{
	return scrub_is_over(w) && scrubbed.repaired_bytes == scrubbed.differed_bytes;
}

/* They are in the snapshot alone. */
static void snapshot_of_two_marked(struct world *w)
{
	writes_two_marked(w);
	snapshot(w, LAYER, "one");
	writes(w, 0, CHUNK, 3);
}

static void a_snapshot_that_one_cannot_read(struct world *w)
{
	snapshot_of_two_marked(w);
	disk_is_hurt(w, 1, 0xa7, block_is_lost);
	scrubs(w);
	CHECK_EQ(scrubbed.finding_count, 1);
	CHECK(scrubbed.findings[0].is_unreadable && scrubbed.findings[0].is_repaired);
	CHECK_EQ(scrubbed.differed_bytes, BLOCK);
	CHECK_EQ(scrubbed.repaired_bytes, 0); /* it was put out just then */
	waits_for(w, all_is_repaired);
	CHECK(copy_snapshot_reads_as(w, 1, LAYER, 0, 0xa7) && copy_reads_as(w, 1, 0, 3));
	scrubs(w);
	CHECK_EQ(scrubbed.differed_bytes, 0);
}

MIRROR_TEST(3, a_copy_that_cannot_read_a_snapshot_is_filled_anew_from_there)
{
	a_snapshot_that_one_cannot_read(w);
}

MIRROR_TEST(2, also_one_of_two_that_cannot_read_a_snapshot_is_filled_anew_from_there)
{
	a_snapshot_that_one_cannot_read(w);
}

static bool second_was_rebuilt(struct world *w)
{
	struct mirror_status s;
	mirror_status(w->m, &s);
	return all_are_members(w) && s.copies[1].filled_bytes > 0;
}

MIRROR_TEST(2, a_block_that_every_replica_has_lost_does_not_stop_the_repair_of_a_snapshot)
{
	snapshot_of_two_marked(w);
	disk_is_hurt(w, 0, 0xa8, block_is_lost);
	disk_is_hurt(w, 1, 0xa8, block_is_lost);
	disk_is_hurt(w, 1, 0xa7, block_is_lost);
	scrubs(w);
	waits_for(w, second_was_rebuilt);
	CHECK(copy_snapshot_reads_as(w, 1, LAYER, 0, 0xa7));
}

MIRROR_TEST(3, of_two_copies_that_cannot_read_a_snapshot_one_at_a_time_is_filled_anew)
{
	snapshot_of_two_marked(w);
	disk_is_hurt(w, 0, 0xa7, block_is_lost);
	disk_is_hurt(w, 1, 0xa8, block_is_lost);
	for (unsigned left = 2; left > 0; left--) {
		scrubs(w);
		CHECK_EQ(scrubbed.differed_bytes, left * BLOCK);
		CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 3);
	}
	scrubs(w);
	CHECK_EQ(scrubbed.differed_bytes, 0);
}

/* Each has what the other lacks: filled anew, a copy would lose it. */
MIRROR_TEST(2, two_copies_that_each_cannot_read_another_block_of_a_snapshot_are_left)
{
	snapshot_of_two_marked(w);
	disk_is_hurt(w, 0, 0xa7, block_is_lost);
	disk_is_hurt(w, 1, 0xa8, block_is_lost);
	scrubs(w);
	CHECK_EQ(scrubbed.differed_bytes, 2 * BLOCK);
	CHECK_EQ(scrubbed.repaired_bytes, 0);
	CHECK(!scrubbed.findings[0].is_repaired && !scrubbed.findings[1].is_repaired);
	CHECK(snapshot_reads_as(w, LAYER, 0, 0xa7) && snapshot_reads_as(w, LAYER, 5 * BLOCK, 0xa8));
}

/* The other version of what differs would be gone. */
MIRROR_TEST(2, a_copy_that_cannot_read_a_snapshot_is_left_while_nobody_knows_who_is_right_elsewhere)
{
	snapshot_of_two_marked(w);
	copy_changes(w, 1, 2 * BLOCK, 9);
	disk_is_hurt(w, 1, 0xa7, block_is_lost);
	scrubs(w);
	CHECK_EQ(scrubbed.differed_bytes, 2 * BLOCK);
	CHECK_EQ(scrubbed.repaired_bytes, 0);
	CHECK(copy_reads_as(w, 1, 2 * BLOCK, 9));
}

MIRROR_TEST(2, a_bit_that_rots_in_a_snapshot_of_one_of_two_is_reported_and_left)
{
	writes(w, CHUNK, CHUNK, 0xa7);
	snapshot(w, LAYER, "one");
	writes(w, CHUNK, CHUNK, 3);
	disk_rots(w, 1, 0xa7);
	scrubs(w);
	CHECK_EQ(scrubbed.finding_count, 1);
	CHECK_EQ(scrubbed.findings[0].pool_count, 2);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 2);
	CHECK(copy_snapshot_reads_as(w, 0, LAYER, CHUNK, 0xa7));
	CHECK(!copy_snapshot_reads_as(w, 1, LAYER, CHUNK, 0xa7));
}

MIRROR_TEST(2, another_limit_on_comparing_holds_at_once)
{
	mirror_scrub_start(w->m, 1);
	fiber_sleep(NS_PER_S);
	mirror_scrub_start(w->m, 0);
	fiber_sleep(NS_PER_S);
	CHECK(scrub_is_over(w));
}

static bool writers_stop, writers_are_paced;
static unsigned writers;
static uint64_t writes_done;

static void writer(void *arg)
{
	uint8_t *data = aligned_alloc(BLOCK, BLOCK);
	struct world *w = arg;
	struct pacer_client client = {0};
	for (unsigned i = 0; !writers_stop; i++, writes_done++) {
		const uint64_t arrival_ns = pacer_arrival_ns(rt_current());
		memset(data, (int)i, BLOCK);
		CHECK_OK(mirror_write(w->m, data, i % 61 * BLOCK, BLOCK, 0));
		if (writers_are_paced)
			pacer_request_end(&client, arrival_ns, rt_now_ns(rt_current()));
	}
	free(data);
	writers--;
}

static void writers_begin(struct world *w)
{
	writers_stop = false;
	writes_done = 0;
	for (writers = 0; writers < 4; writers++)
		fiber_spawn(rt_current(), "writer", writer, w);
}

static void writers_end(void)
{
	writers_stop = true;
	while (writers > 0)
		fiber_sleep(NS_PER_MS);
}

MIRROR_TEST(2, what_is_written_while_members_are_compared_is_not_taken_for_different)
{
	writers_begin(w);
	for (int i = 0; i < 20; i++) {
		scrubs(w);
		CHECK_EQ(scrubbed.differed_bytes, 0);
	}
	writers_end();
	CHECK(writes_done > 100);
}

MIRROR_TEST(2, comparing_keeps_to_its_limit_and_ends_when_it_is_told_to)
{
	writes(w, 0, VOLUME_BYTES, 1);
	uint64_t begin_ns = rt_now_ns(rt_current());
	mirror_scrub_start(w->m, MiB);
	waits_for(w, scrub_is_over);
	CHECK(rt_now_ns(rt_current()) - begin_ns >= (VOLUME_BYTES / MiB) * NS_PER_S);
	mirror_scrub_start(w->m, MiB);
	mirror_scrub_stop(w->m);
	waits_for(w, scrub_is_over);
	CHECK_EQ(scrubbed.runs_done, 1);
	mirror_scrub_start(w->m, KiB); /* it would go on when the mirror is closed */
	fiber_sleep(NS_PER_S);
}

/* ---- filling ---------------------------------------------------------------------------------------------------------------- */

static uint64_t added_within_ns(struct world *w)
{
	uint64_t begin_ns = rt_now_ns(rt_current());
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	waits_for(w, all_are_members);
	return rt_now_ns(rt_current()) - begin_ns;
}

MIRROR_TEST(2, a_new_copy_is_filled_without_comparing_what_it_cannot_have)
{
	struct mirror_status status;
	writes(w, 0, 2 * MiB, 1);
	snapshot(w, LAYER, "s");
	writes(w, MiB, CHUNK, 2);
	(void)added_within_ns(w);
	CHECK_EQ(w->places[0].calls[SUMS] + w->places[1].calls[SUMS] + w->places[2].calls[SUMS], 0);
	mirror_status(w->m, &status);
	CHECK_EQ(status.copies[2].compared_bytes, 0);
	CHECK_EQ(status.copies[2].filled_bytes, 2 * MiB + CHUNK);
	CHECK_EQ(status.copies[2].fill_done_bytes, 2 * MiB + CHUNK);
	CHECK_EQ(status.copies[2].fill_todo_bytes, 2 * MiB + CHUNK);
	CHECK(copy_snapshot_reads_as(w, 2, LAYER, MiB, 1) && copy_reads_as(w, 2, MiB, 2));
}

/* The new copy has the write, and the only member has not: that is for the client to hear, and nobody waits for it. */
MIRROR_TEST(1, what_the_only_member_refuses_while_another_joins_is_the_client_s_answer)
{
	uint8_t data[BLOCK] = {5};
	writes(w, 0, CHUNK, 1);
	second_joins(w);
	w->places[0].answer[WRITE] = OXE_IO;
	CHECK_ERR(mirror_write(w->m, data, 0, BLOCK, 0), OXE_IO);
	w->places[0].answer[WRITE] = w->places[0].answer[LAYER_READ] = 0;
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 0, 0, 1) && copy_reads_as(w, 1, 0, 1));
}

MIRROR_TEST(1, what_is_written_in_parts_of_blocks_while_a_copy_joins_is_in_it_with_all_around_it)
{
	writes(w, 0, CHUNK, 1);
	second_joins(w);
	writes(w, 512, 512, 2);
	w->places[0].answer[LAYER_READ] = 0;
	waits_for(w, all_are_members);
	goes_away(w, 0);
	CHECK(reads_as(w, 0, 512, 1) && reads_as(w, 512, 512, 2) && reads_as(w, 1024, CHUNK - 1024, 1));
}

MIRROR_TEST(2, what_one_member_cannot_read_a_new_copy_gets_from_another)
{
	writes(w, 0, CHUNK, 1);
	w->places[0].answer[LAYER_READ] = OXE_IO;
	(void)added_within_ns(w);
	CHECK(copy_reads_as(w, 2, 0, 1));
}

/* The other was being read, and the engine died before it could be asked again. What is younger than the snapshot was missed by nobody. */
MIRROR_TEST(2, a_copy_that_left_when_it_alone_had_deleted_a_snapshot_has_what_was_written_after_it)
{
	struct uuid id = an_id(LAYER);
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, BLOCK, 2);
	fiber_sleep(10 * NS_PER_S);
	CHECK_OK(snapshot_delete(w->places[1].pool, &id));
	CHECK_OK(pool_jobs_wait(w->places[1].pool));
	goes_away(w, 1);
	comes_back(w, 1);
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 1, 0, 2));
	CHECK(layer_reads_as(w, 1, LAYER, 1));
}

/* All that is left to do is to put its new head there; and then the layer is not what the member has. */
MIRROR_TEST(1, a_joining_copy_whose_join_layer_differs_joins_anew_and_is_not_waited_for_for_ever)
{
	struct replica_state state;
	struct uuid id = an_id(VOLUME_ID);
	writes(w, 0, CHUNK, 1);
	second_joins(w);
	mirror_close(w->m);
	struct replica *r = copy_find(w, &w->places[1].pool_id, &id);
	CHECK_OK(r->ops->open(r, w->view.epoch, &w->view.engine_id, &state));
	CHECK_OK(r->ops->fill_seal(r, &w->view.replicas[1].join_id, "~empty", 0));
	r->ops->close(r);
	w->places[0].answer[LAYER_READ] = 0;
	mirror_up(w);
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 1, 0, 1));
}

/* Its machine stood still meanwhile: what it knows is what was. */
MIRROR_TEST(2, an_engine_that_was_replaced_does_not_say_that_a_snapshot_is_not_there)
{
	struct mirror *old = w->m;
	struct uuid id = an_id(LAYER);
	mirror_up(w);
	serves(w);
	snapshot(w, LAYER, "s");
	CHECK_ERR(mirror_layer_rename(old, &id, "t"), OXE_FENCED);
	mirror_close(old);
}

MIRROR_TEST(3, a_copy_that_lost_a_snapshot_while_it_was_away_gets_it_back)
{
	struct uuid id = an_id(LAYER);
	writes(w, 0, CHUNK, 1);
	snapshot(w, LAYER, "one");
	writes(w, 0, CHUNK, 2);
	snapshot(w, LAYER + 1, "two");
	goes_away(w, 2);
	writes(w, 2 * MiB, CHUNK, 3);
	CHECK_OK(snapshot_delete(w->places[2].pool, &id));
	comes_back(w, 2);
	CHECK(copy_snapshot_reads_as(w, 2, LAYER, 0, 1));
	CHECK(copy_snapshot_reads_as(w, 2, LAYER + 1, 0, 2));
	CHECK(copy_reads_as(w, 2, 2 * MiB, 3) && copy_reads_as(w, 2, 0, 2));
}

MIRROR_TEST(2, a_rebuild_that_reads_ahead_puts_each_window_in_its_place_and_wastes_one_for_each_run)
{
	static const uint8_t values[] = {1, 2, 3, 4, 0, 5, 0, 6, 7, 0, 0, 8, 9, 10, 11, 12};
	static_assert(sizeof(values) * WINDOW_BYTES == VOLUME_BYTES, "the last run has nothing after it");
	for (size_t i = 0; i < sizeof(values); i++)
		if (values[i])
			writes(w, i * WINDOW_BYTES, WINDOW_BYTES, values[i]);
	(void)added_within_ns(w);
	CHECK_EQ(w->places[0].calls[LAYER_READ] + w->places[1].calls[LAYER_READ], 12 + 2);
	for (size_t i = 0; i < sizeof(values); i++)
		CHECK(copy_reads_as(w, 2, i * WINDOW_BYTES, values[i]));
}

MIRROR_TEST(2, a_copy_that_is_being_filled_keeps_to_the_limit_as_it_is_now)
{
	writes(w, 0, VOLUME_BYTES, 1);
	mirror_fill_limit(w->m, 1); /* after the first window the next would come in days */
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	fiber_sleep(10 * NS_PER_S);
	CHECK_EQ(view_count(&w->view, VIEW_JOINING), 1);
	mirror_fill_limit(w->m, MiB);
	uint64_t changed_ns = rt_now_ns(rt_current());
	waits_for(w, all_are_members);
	uint64_t took_ns = rt_now_ns(rt_current()) - changed_ns;
	CHECK(took_ns > (VOLUME_BYTES / MiB - 1) * NS_PER_S && took_ns < (VOLUME_BYTES / MiB + 1) * NS_PER_S);
}

/* How long it takes while others write all the time. */
static uint64_t added_under_load_ns(struct world *w, bool is_paced)
{
	writers_are_paced = is_paced;
	writes(w, 0, 4 * MiB, 1);
	writers_begin(w);
	uint64_t ns = added_within_ns(w);
	writers_end();
	writers_are_paced = false;
	return ns;
}

static void disks_become_slow(struct world *w)
{
	char path[20];
	for (uint32_t i = 0; i < PLACES; i++) {
		disk_path(i, path);
		struct sim_disk_faults *f = sim_disk_faults(sim_disk_find(w->node, path));
		f->latency_min_ns = f->latency_max_ns = 20 * NS_PER_MS;
	}
}

static struct rebuild_trial {
	bool is_paced;
	bool has_slow_disks;
	uint64_t took_ns;
} trial;

static void trial_body(struct world *w)
{
	if (trial.has_slow_disks)
		disks_become_slow(w);
	pacer_share_set(0); /* so small a volume would fit into one slice */
	trial.took_ns = added_under_load_ns(w, trial.is_paced);
}

/* In a world of its own. */
static uint64_t rebuild_under_load_ns(bool is_paced, bool has_slow_disks)
{
	trial = (struct rebuild_trial){is_paced, has_slow_disks};
	world_run(2, trial_body);
	return trial.took_ns;
}

TEST(filling_rests_while_clients_write_so_that_it_has_no_more_than_its_share)
{
	uint64_t at_once_ns = rebuild_under_load_ns(false, false);
	CHECK(rebuild_under_load_ns(true, false) > 3 * at_once_ns);
}

/* A window takes longer than at its least rate: it does not rest on top of that. */
TEST(filling_gets_on_beside_clients_also_where_everything_takes_long)
{
	uint64_t at_once_ns = rebuild_under_load_ns(false, true);
	CHECK(rebuild_under_load_ns(true, true) < at_once_ns * 3 / 2);
}

/* ---- layers that no user named ---------------------------------------------------------------------------------------------- */

static bool system_layer_count(void *ctx, const struct layer_info *layer)
{
	*(uint32_t *)ctx += pool_name_is_system(layer->name);
	return true;
}

static uint32_t system_layers(struct world *w, uint32_t index)
{
	uint32_t count = 0;
	struct uuid id = an_id(VOLUME_ID);
	CHECK_OK(volume_chain(w->places[index].pool, &id, system_layer_count, &count));
	return count;
}

static bool none_is_left(struct world *w)
{
	return system_layers(w, 0) == 0 && system_layers(w, 1) == 0;
}

MIRROR_TEST(3, layers_are_kept_for_a_copy_that_is_away_and_merged_when_it_is_back)
{
	struct mirror_status status;
	writes(w, 0, 2 * MiB, 1);
	fiber_sleep(20 * NS_PER_S); /* virtual: until nothing is at risk any more */
	goes_away(w, 2);
	writes(w, 0, CHUNK, 2);
	fiber_sleep(60 * NS_PER_S);
	CHECK_EQ(system_layers(w, 0), 1);
	comes_back(w, 2);
	mirror_status(w->m, &status);
	CHECK(status.copies[2].compared_bytes + status.copies[2].filled_bytes <= MiB);
	waits_for(w, none_is_left);
	CHECK_EQ(system_layers(w, 2), 0);
	CHECK(copy_reads_as(w, 2, 0, 2) && copy_reads_as(w, 2, MiB, 1));
}

MIRROR_TEST(2, an_internal_layer_that_only_one_replica_still_has_is_merged_by_the_next_engine)
{
	struct uuid volume_id = an_id(VOLUME_ID), layer_id = an_id(LAYER);
	writes(w, 0, CHUNK, 1);
	mirror_close(w->m);
	CHECK_OK(layer_seal(w->places[1].pool, &volume_id, &layer_id, "~left-over", 0, NULL));
	mirror_up(w);
	serves(w);
	fiber_sleep(5 * NS_PER_S);
	CHECK(none_is_left(w));
	CHECK(copy_reads_as(w, 1, 0, 1));
}

static void mirror_with_limits(struct world *w, uint64_t max_ns, uint64_t max_bytes)
{
	mirror_close(w->m);
	w->absent_max_ns = max_ns;
	w->absent_max_bytes = max_bytes;
	mirror_up(w);
	serves(w);
}

/* Somebody wrote to it meanwhile, whom the mirror knows nothing of: only who looks everywhere sees it. */
static void returns_and_is_compared_whole(struct world *w)
{
	CHECK(uuid_is_nil(&w->view.replicas[2].seal_id));
	copy_changes(w, 2, 3 * MiB, 9);
	comes_back(w, 2);
	CHECK(copy_reads_as(w, 2, 0, 2) && copy_reads_as(w, 2, MiB, 1) && copy_reads_as(w, 2, 3 * MiB, 0));
}

MIRROR_TEST(3, layers_are_let_go_of_when_a_copy_has_been_away_for_too_long_and_it_is_compared_whole)
{
	mirror_with_limits(w, 10 * NS_PER_S, 0);
	writes(w, 0, 2 * MiB, 1);
	goes_away(w, 2);
	writes(w, 0, CHUNK, 2);
	CHECK_EQ(system_layers(w, 0), 1);
	waits_for(w, none_is_left);
	returns_and_is_compared_whole(w);
}

MIRROR_TEST(3, layers_are_let_go_of_when_too_much_was_written_since_a_copy_left_and_it_is_compared_whole)
{
	mirror_with_limits(w, 0, MiB);
	writes(w, 0, 2 * MiB, 1);
	goes_away(w, 2);
	writes(w, 0, CHUNK, 2);
	fiber_sleep(20 * NS_PER_S);
	CHECK_EQ(system_layers(w, 0), 1);
	writes(w, 0, MiB, 2);
	waits_for(w, none_is_left);
	returns_and_is_compared_whole(w);
}

/* ---- lost blocks ------------------------------------------------------------------------------------------------------------ */

static int read_err(struct world *w, uint64_t offset_bytes)
{
	uint8_t data[BLOCK];
	return mirror_read(w->m, data, offset_bytes, sizeof(data));
}

MIRROR_TEST(1, a_volume_moves_off_a_disk_with_a_bad_sector_and_that_block_alone_is_lost)
{
	writes_two_marked(w);
	snapshot(w, LAYER, "s");
	writes(w, 5 * BLOCK, BLOCK, 2);
	disk_is_hurt(w, 0, 0xa7, block_is_lost);
	(void)added_within_ns(w);
	CHECK_OK(mirror_copy_forget(w->m, &w->places[0].pool_id, 0));
	CHECK_ERR(read_err(w, 0), OXE_IO);
	CHECK(reads_as(w, BLOCK, 4 * BLOCK, 1) && reads_as(w, 5 * BLOCK, BLOCK, 2));
	CHECK(copy_snapshot_reads_as(w, 2, LAYER, 5 * BLOCK, 0xa8));
	writes(w, 0, BLOCK, 3);
	CHECK(reads_as(w, 0, BLOCK, 3));
}

MIRROR_TEST(2, what_those_cannot_read_who_have_it_is_an_error_and_not_what_another_had_before)
{
	writes_two_marked(w);
	mirror_close(w->m);
	loses_power(w, 1, 0, 1);
	w->places[1].away = false;
	disk_is_hurt(w, 0, 0xa7, block_is_lost);
	mirror_up(w);
	serves(w);
	CHECK_ERR(read_err(w, 0), OXE_IO);
	CHECK(reads_as(w, 5 * BLOCK, BLOCK, 0xa8));
	waits_for(w, nobody_may_lack);
	CHECK_OK(mirror_flush(w->m));
	writes(w, 0, BLOCK, 3);
	CHECK(copy_reads_as(w, 0, 0, 3) && copy_reads_as(w, 1, 0, 3));
}

MIRROR_TEST(2, a_copy_that_returns_brings_back_what_no_member_can_read_of_a_snapshot)
{
	mirror_with_limits(w, 10 * NS_PER_S, 0);
	writes_two_marked(w);
	snapshot(w, LAYER, "s");
	goes_away(w, 1);
	writes(w, BLOCK, BLOCK, 2);
	waits_for(w, none_is_left);
	disk_is_hurt(w, 0, 0xa7, block_is_lost);
	CHECK_ERR(read_err(w, 0), OXE_IO);
	comes_back(w, 1);
	CHECK(reads_as(w, 0, BLOCK, 0xa7) && reads_as(w, BLOCK, BLOCK, 2));
}

static bool the_second_was_let_go(struct world *w)
{
	return w->view.replicas[1].role == VIEW_ABSENT && uuid_is_nil(&w->view.replicas[1].seal_id) &&
	       w->view.seal_count == 0;
}

static bool the_second_is_a_member(struct world *w)
{
	return w->view.replicas[1].role == VIEW_MEMBER;
}

/* An engine dies while it writes, so that two members differ; they seal, because a third has gone; and one of them goes, too, before they have
 * been made equal. Then it has a layer like the other's in which it differs, and no other says so. */
MIRROR_TEST(3, who_left_with_a_layer_that_differs_is_made_equal_also_when_nobody_knows_what_it_missed)
{
	writes(w, 0, BLOCK, 2);
	mirror_close(w->m);
	copy_changes(w, 1, 0, 3);
	w->places[2].away = true;
	w->places[1].answer[SUMS] = OXE_CLOSED;
	w->places[0].answer[DELETE] = OXE_BUSY; /* somebody reads the layer, and it stays */
	w->absent_max_ns = 10 * NS_PER_S;
	mirror_up(w);
	waits_for(w, the_second_was_let_go);
	w->places[1].answer[SUMS] = 0;
	w->places[1].away = false;
	waits_for(w, the_second_is_a_member);
	CHECK(reads_as(w, 0, BLOCK, 2));
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 1, 0, 2));
	w->places[0].answer[DELETE] = 0;
}

/* ---- clones ----------------------------------------------------------------------------------------------------------------- */

#define CLONE_ID 90u

/* The mirror is from now on that of a clone: members share with the volume's copy in their pool, and one more copy is to be made in each other pool. */
static void becomes_a_clone(struct world *w, uint32_t members)
{
	struct volume_spec spec = {
		.id = an_id(CLONE_ID), .name = "~clone", .size_bytes = VOLUME_BYTES, .lba_bytes = 512};
	struct uuid layer_id = an_id(LAYER);
	mirror_close(w->m);
	w->volume = CLONE_ID;
	w->origin_layer = LAYER;
	w->view = (struct view){.volume_id = spec.id, .epoch = 1, .replica_count = PLACES};
	w->revision++;
	for (uint32_t i = 0; i < PLACES; i++) {
		if (i < members)
			CHECK_OK(volume_clone_any(w->places[i].pool, &spec, &layer_id, false));
		w->view.replicas[i] = (struct view_replica){.pool_id = w->places[i].pool_id,
							    .role = i < members ? VIEW_MEMBER : VIEW_ABSENT};
	}
	mirror_up(w);
	serves(w);
}

static uint64_t filled_bytes(struct world *w, uint32_t index)
{
	struct mirror_status status;
	mirror_status(w->m, &status);
	return status.copies[index].filled_bytes;
}

static struct volume_info info_of(struct world *w, uint32_t index, unsigned id)
{
	struct uuid volume_id = an_id(id);
	struct volume_info info;
	CHECK_OK(volume_get_any(w->places[index].pool, &volume_id, &info));
	return info;
}

static void origin_is_deleted(struct world *w, uint32_t copies)
{
	struct uuid id = an_id(VOLUME_ID);
	for (uint32_t i = 0; i < copies; i++)
		CHECK_OK(replica_local_delete(w->places[i].door, &id));
}

MIRROR_TEST(3, a_clone_s_new_copy_shares_what_is_in_its_pool_already_and_nothing_is_moved)
{
	writes(w, 0, MiB, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, CHUNK, 2);
	becomes_a_clone(w, 2);
	waits_for(w, all_are_members);
	CHECK_EQ(filled_bytes(w, 2), 0);
	CHECK(info_of(w, 2, CLONE_ID).is_clone);
	CHECK(reads_as(w, 0, MiB, 1));
	writes(w, 0, CHUNK, 3);
	snapshot(w, LAYER + 1, "own");
	goes_away(w, 1);
	writes(w, CHUNK, CHUNK, 4);
	origin_is_deleted(w, 3);
	comes_back(w, 1);
	CHECK_STR(snapshots(w), "own");
	for (uint32_t i = 0; i < PLACES; i++) {
		struct uuid id = an_id(CLONE_ID);
		uint8_t data[BLOCK];
		struct vol *vol;
		CHECK_OK(vol_open(w->places[i].pool, &id, &vol));
		for (uint32_t j = 0; j < 3; j++) {
			CHECK_OK(vol_read(vol, data, j * CHUNK, sizeof(data)));
			CHECK(all_are(data, sizeof(data), j == 0 ? 3 : j == 1 ? 4 : 1));
		}
		vol_close(vol);
	}
}

MIRROR_TEST(2, a_clone_s_copy_where_its_origin_has_none_is_filled_with_all_that_is_read)
{
	writes(w, 0, MiB, 1);
	snapshot(w, LAYER, "s");
	becomes_a_clone(w, 2);
	waits_for(w, all_are_members);
	CHECK_EQ(filled_bytes(w, 2), MiB);
	CHECK(!info_of(w, 2, CLONE_ID).is_clone);
	goes_away(w, 0);
	goes_away(w, 1);
	CHECK(reads_as(w, 0, MiB, 1) && reads_as(w, MiB, MiB, 0));
}

static bool none_is_a_clone(struct world *w)
{
	for (uint32_t i = 0; i < PLACES; i++)
		if (info_of(w, i, CLONE_ID).is_clone)
			return false;
	return true;
}

MIRROR_TEST(3, a_clone_is_flattened_in_every_pool_also_where_a_copy_was_away_when_it_was_asked_for)
{
	writes(w, 0, MiB, 1);
	snapshot(w, LAYER, "s");
	becomes_a_clone(w, 3);
	goes_away(w, 2);
	mirror_flatten(w->m, true);
	fiber_sleep(NS_PER_S);
	CHECK(!info_of(w, 0, CLONE_ID).is_clone && info_of(w, 2, CLONE_ID).is_clone);
	comes_back(w, 2);
	waits_for(w, none_is_a_clone);
	origin_is_deleted(w, 3);
	CHECK(reads_as(w, 0, MiB, 1));
}

MIRROR_TEST(2, what_a_snapshot_takes_is_what_a_member_says)
{
	struct snapshot_usage usage;
	struct uuid id = an_id(LAYER), none = an_id(LAYER + 1);
	writes(w, 0, MiB, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, CHUNK, 2);
	CHECK_OK(mirror_layer_usage(w->m, &id, &usage));
	CHECK_EQ(usage.referenced_bytes, MiB);
	CHECK_EQ(usage.exclusive_bytes, CHUNK);
	CHECK_ERR(mirror_layer_usage(w->m, &none, &usage), OXE_NOENT);
}

/* ---- a copy whose own metadata is damaged -------------------------------------------------------------------------------------- */

static struct mirror_copy_status copy_status(struct world *w, uint32_t index)
{
	struct mirror_status status;
	mirror_status(w->m, &status);
	return status.copies[index];
}

/* It left with a snapshot, and missed something. */
static void comes_back_damaged(struct world *w, uint32_t index)
{
	writes(w, 0, MiB, 1);
	snapshot(w, LAYER, "s");
	goes_away(w, index);
	writes(w, CHUNK, MiB, 2);
	w->places[index].is_damaged = true;
	w->places[index].away = false;
}

MIRROR_TEST(3, a_copy_whose_metadata_is_damaged_is_made_anew_once_and_is_a_member_again)
{
	comes_back_damaged(w, 2);
	uint64_t epoch = w->view.epoch;
	waits_for(w, all_are_members);
	CHECK_EQ(w->places[2].calls[ERASE], 1);
	CHECK(w->view.epoch <= epoch + 6);
	CHECK_EQ(copy_status(w, 2).refused_since_wall_ns, 0);
	CHECK(copy_reads_as(w, 2, 0, 1) && copy_reads_as(w, 2, CHUNK, 2));
	goes_away(w, 0);
	goes_away(w, 1);
	CHECK(reads_as(w, 0, CHUNK, 1) && reads_as(w, CHUNK, MiB, 2));
	CHECK(snapshot_reads_as(w, LAYER, CHUNK, 1));
}

/* A member, when it is written to. */
static void calls_itself_damaged(struct world *w, uint32_t index)
{
	writes(w, 0, MiB, 1);
	w->places[index].answer[WRITE] = OXE_CORRUPT;
	writes(w, 0, BLOCK, 2);
	w->places[index].answer[WRITE] = 0;
}

MIRROR_TEST(2, a_member_that_calls_its_own_metadata_damaged_is_made_anew)
{
	calls_itself_damaged(w, 1);
	waits_for(w, all_are_members);
	CHECK_EQ(w->places[1].calls[ERASE], 1);
	CHECK(copy_reads_as(w, 1, 0, 2) && copy_reads_as(w, 1, BLOCK, 1));
}

MIRROR_TEST(2, a_member_whose_metadata_is_damaged_is_made_anew_when_members_are_compared)
{
	writes(w, 0, MiB, 1);
	w->places[1].answer[SUMS] = w->places[1].answer[WRITE] = OXE_CORRUPT;
	mirror_scrub_start(w->m, 0);
	fiber_sleep(10 * NS_PER_S);
	CHECK(all_are_members(w));
	CHECK_EQ(w->places[1].calls[ERASE], 1);
	CHECK(copy_reads_as(w, 1, 0, 1));
}

MIRROR_TEST(3, a_damaged_copy_that_cannot_be_made_anew_is_left_in_peace_and_the_status_says_since_when)
{
	w->places[2].answer[ERASE] = OXE_CORRUPT;
	comes_back_damaged(w, 2);
	fiber_sleep(60 * NS_PER_S);
	uint64_t epoch = w->view.epoch, since_wall_ns = copy_status(w, 2).refused_since_wall_ns;
	fiber_sleep(1800 * NS_PER_S);
	CHECK_EQ(w->view.epoch, epoch);
	CHECK(w->places[2].calls[ERASE] < 30);
	CHECK(since_wall_ns && copy_status(w, 2).refused_since_wall_ns == since_wall_ns);
	CHECK_ERR(copy_status(w, 2).refused_err, OXE_CORRUPT);
	w->places[2].answer[ERASE] = 0;
	fiber_sleep(200 * NS_PER_S);
	CHECK(all_are_members(w));
}

MIRROR_TEST(3, a_copy_that_cannot_be_filled_joins_again_later_each_time)
{
	comes_back_damaged(w, 2);
	w->places[2].answer[FILL] = OXE_NOSPC;
	w->places[2].is_damaged = false;
	fiber_sleep(300 * NS_PER_S);
	uint64_t epoch = w->view.epoch;
	fiber_sleep(1200 * NS_PER_S);
	CHECK(w->view.epoch <= epoch + 40);
	CHECK_EQ(w->places[2].calls[ERASE], 0);
	w->places[2].answer[FILL] = 0;
	fiber_sleep(200 * NS_PER_S);
	CHECK(all_are_members(w));
}

MIRROR_TEST(3, a_replica_that_keeps_failing_beside_a_long_rebuild_does_not_use_up_the_layers)
{
	writes(w, 0, BLOCK, 1);
	goes_away(w, 1);
	goes_away(w, 2);
	writes(w, 0, VOLUME_BYTES, 2);
	mirror_fill_limit(w->m, 1);
	w->places[1].away = false;
	for (unsigned i = 0; i < 100; i++) {
		w->places[2].away = false;
		fiber_sleep(20 * NS_PER_S);
		goes_away(w, 2);
	}
	CHECK(system_layers(w, 0) < REPLICA_LAYERS_MAX - MIRROR_SNAPSHOTS_MAX);
	CHECK_EQ(w->view.replicas[1].role, VIEW_JOINING);
	w->places[2].away = false;
	mirror_fill_limit(w->m, 0);
	fiber_sleep(200 * NS_PER_S);
	CHECK(all_are_members(w));
}

/* Another volume takes all but this much of the pool. */
static void pool_fills_up(struct world *w, uint32_t index, uint64_t left_bytes)
{
	static const uint8_t data[CHUNK] = {1};
	struct volume_spec spec = {.id = an_id(99), .name = "other", .size_bytes = DISK_BYTES};
	struct vol *vol;
	CHECK_OK(volume_create(w->places[index].pool, &spec));
	CHECK_OK(vol_open(w->places[index].pool, &spec.id, &vol));
	for (uint64_t at = 0; vol_write(vol, data, at, CHUNK, 0) == 0;)
		at += CHUNK;
	CHECK_OK(vol_trim(vol, 0, left_bytes));
	vol_close(vol);
}

static uint64_t data_bytes(struct world *w, uint32_t index)
{
	struct pool_stats stats;
	pool_stats(w->places[index].pool, &stats);
	return stats.data_bytes;
}

static void overwrites_all(struct world *w, int value)
{
	for (uint64_t at = 0; at < VOLUME_BYTES; at += CHUNK)
		writes(w, at, CHUNK, value);
}

MIRROR_TEST(3, overwrites_fit_into_a_full_pool_while_a_replica_is_offline)
{
	overwrites_all(w, 1);
	pool_fills_up(w, 1, MiB);
	goes_away(w, 2);
	overwrites_all(w, 2);
	CHECK(none_is_left(w) && !copy_status(w, 1).full_ns);
	comes_back(w, 2);
	CHECK(copy_reads_as(w, 1, VOLUME_BYTES - BLOCK, 2) && copy_reads_as(w, 2, VOLUME_BYTES - BLOCK, 2));
}

MIRROR_TEST(3, a_write_that_a_group_snapshot_has_held_waits_that_much_less_for_space)
{
	uint8_t data[BLOCK] = {2};
	writes(w, 0, BLOCK, 1);
	goes_away(w, 2);
	w->places[1].answer[WRITE] = OXE_NOSPC;
	const uint64_t began_ns = rt_now_ns(rt_current());
	fiber_sleep(3 * NS_PER_S);
	mirror_client_waited(w->m, began_ns);
	CHECK_ERR(mirror_write(w->m, data, 0, BLOCK, 0), OXE_NOSPC);
	const uint64_t waited_ns = rt_now_ns(rt_current()) - began_ns;
	CHECK(waited_ns > 7 * NS_PER_S && waited_ns < 10 * NS_PER_S);
}

/* A replica that is being rebuilt records zeroes explicitly, so its layer calls all of them changed. */
MIRROR_TEST(1, a_rebuild_and_a_scrub_skip_zeroes_that_every_replica_has)
{
	CHECK_OK(mirror_grow(w->m, GiB));
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "s");
	second_joins(w);
	CHECK_OK(mirror_zero(w->m, MiB, GiB - MiB, 0));
	w->places[0].answer[LAYER_READ] = 0;
	waits_for(w, all_are_members);
	const uint64_t calls_before = w->places[1].calls[EXTENTS] + w->places[1].calls[SUMS];
	mirror_scrub_start(w->m, 0);
	waits_for(w, scrub_is_over);
	goes_away(w, 0);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	while (view_count(&w->view, VIEW_MEMBER) < 2)
		fiber_sleep(NS_PER_MS);
	CHECK(w->places[1].calls[EXTENTS] + w->places[1].calls[SUMS] - calls_before < 100);
	CHECK(copy_reads_as(w, 2, 0, 1) && copy_reads_as(w, 2, GiB - BLOCK, 0));
}

MIRROR_TEST(2, an_internal_layer_that_one_member_lacks_does_not_make_a_rebuild_compare_the_whole_volume)
{
	const struct uuid volume_id = an_id(VOLUME_ID), odd_ids[] = {an_id(LAYER), an_id(LAYER + 1)};
	CHECK_OK(mirror_grow(w->m, GiB));
	writes(w, 0, BLOCK, 1);
	mirror_close(w->m);
	for (uint32_t i = 0; i < 2; i++)
		CHECK_OK(layer_seal(w->places[i].pool, &volume_id, &odd_ids[i], "~odd", 0, NULL));
	w->view.replicas[w->view.replica_count++] =
		(struct view_replica){.pool_id = w->places[2].pool_id, .role = VIEW_ABSENT};
	mirror_up(w);
	serves(w);
	CHECK_EQ(system_layers(w, 0) + system_layers(w, 1), 0);
	waits_for(w, all_are_members);
	CHECK(w->places[2].calls[EXTENTS] < 100 && copy_reads_as(w, 2, 0, 1));
}

MIRROR_TEST(3, a_replica_that_left_for_a_planned_stop_gets_only_what_was_written_meanwhile)
{
	overwrites_all(w, 1);
	mirror_testify(w->m,
		       &(struct mirror_testimony){0, 1, {w->places[2].pool_id}, {{.is_stopping = true}}});
	while (copy_status(w, 2).role != VIEW_ABSENT)
		fiber_sleep(NS_PER_MS);
	writes(w, 0, BLOCK, 2);
	CHECK(copy_reads_as(w, 2, 0, 1));
	mirror_testify(w->m, &(struct mirror_testimony){0});
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 2, 0, 2) && copy_reads_as(w, 2, VOLUME_BYTES - BLOCK, 1));
	CHECK_EQ(copy_status(w, 2).compared_bytes, 0);
	CHECK_EQ(copy_status(w, 2).filled_bytes, BLOCK);
}

MIRROR_TEST(1, a_rebuild_gives_way_to_overwrites_and_ends_later)
{
	overwrites_all(w, 1);
	pool_fills_up(w, 0, MiB);
	second_joins(w);
	overwrites_all(w, 2);
	w->places[0].answer[LAYER_READ] = 0;
	waits_for(w, all_are_members);
	CHECK_EQ(w->places[1].calls[ERASE], 0);
	CHECK(copy_reads_as(w, 1, 0, 2) && copy_reads_as(w, 1, VOLUME_BYTES - BLOCK, 2));
}

static void file_system_fills_up(struct world *w, uint32_t index)
{
	w->places[index].answer[WRITE] = OXE_NOSPC;
	w->places[index].told_space = REPLICA_FILE_SYSTEM_FULL;
}

static void write_is_refused_and_no_replica_leaves(struct world *w)
{
	const uint8_t data[BLOCK] = {2};
	const uint32_t before = view_count(&w->view, VIEW_MEMBER);
	CHECK_ERR(mirror_write(w->m, data, MiB, BLOCK, 0), OXE_NOSPC);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), before);
}

MIRROR_TEST(3, a_replica_on_a_full_file_system_leaves_and_is_not_rebuilt_until_there_is_space)
{
	for (uint32_t i = 0; i < 3; i++) {
		struct place *p = &w->places[i];
		file_system_fills_up(w, i);
		writes(w, 0, CHUNK, 1 + (int)i);
		CHECK_EQ(w->view.replicas[i].role, VIEW_ABSENT);
		const uint64_t attempts = copy_status(w, i).joins_failed;
		fiber_sleep(2 * NS_PER_S); /* its record lags */
		p->space = (struct mirror_pool_space){
			.free_bytes = 1, .is_full = true, .file_system_is_full = true};
		fiber_sleep(60 * NS_PER_S);
		CHECK(w->view.replicas[i].role == VIEW_ABSENT && copy_status(w, i).joins_failed == attempts);
		p->space = (struct mirror_pool_space){0};
		p->answer[WRITE] = 0;
		p->told_space = REPLICA_HAS_SPACE;
		waits_for(w, all_are_members);
		CHECK(copy_reads_as(w, i, 0, 1 + (int)i));
	}
}

MIRROR_TEST(2, a_full_file_system_does_not_leave_a_volume_with_one_replica)
{
	file_system_fills_up(w, 1);
	write_is_refused_and_no_replica_leaves(w);
}

MIRROR_TEST(3, a_full_file_system_does_not_take_a_volume_below_its_minimum)
{
	mirror_policy_set(w->m, (struct mirror_policy){.min_in_sync = 3});
	file_system_fills_up(w, 1);
	write_is_refused_and_no_replica_leaves(w);
}

MIRROR_TEST(3, a_replica_on_a_full_file_system_stays_if_another_is_about_to_refuse_too)
{
	file_system_fills_up(w, 1);
	w->places[2].told_space = REPLICA_POOL_FULL;
	write_is_refused_and_no_replica_leaves(w);
}

MIRROR_TEST(3, a_pool_that_is_itself_full_refuses_the_write_although_two_others_have_space)
{
	pool_fills_up(w, 1, 0);
	write_is_refused_and_no_replica_leaves(w);
}

MIRROR_TEST(1, writes_that_would_not_fit_anyway_fail_and_stop_no_rebuild)
{
	uint8_t data[BLOCK] = {2};
	writes(w, 0, MiB, 1);
	pool_fills_up(w, 0, 0);
	CHECK_ERR(mirror_write(w->m, data, 2 * MiB, BLOCK, 0), OXE_NOSPC);
	CHECK(copy_status(w, 0).full_ns);
	second_joins(w);
	CHECK_ERR(mirror_write(w->m, data, 2 * MiB, BLOCK, 0), OXE_NOSPC);
	fiber_sleep(NS_PER_S);
	CHECK_EQ(copy_status(w, 1).joins_failed, 0);
}

/* Slowly, so that the test acts while the first part of the head is copied and the rest is not. */
static void third_joins_beside_low_pools(struct world *w)
{
	w->places[0].space = w->places[1].space =
		(struct mirror_pool_space){.free_bytes = MiB, .is_low = true};
	mirror_fill_limit(w->m, VOLUME_BYTES / 60);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	while (copy_status(w, 2).filled_bytes < VOLUME_BYTES / 4)
		fiber_sleep(100 * NS_PER_MS);
	CHECK_EQ(view_count(&w->view, VIEW_JOINING), 1);
	CHECK_EQ(system_layers(w, 0) + system_layers(w, 1), 0);
}

MIRROR_TEST(2, overwrites_need_no_space_in_full_pools_while_a_new_replica_is_rebuilt)
{
	uint8_t data[BLOCK] = {2};
	writes(w, 0, VOLUME_BYTES - CHUNK, 1);
	pool_fills_up(w, 0, 0);
	pool_fills_up(w, 1, 0);
	CHECK_ERR(mirror_write(w->m, data, VOLUME_BYTES - BLOCK, BLOCK, 0), OXE_NOSPC);
	third_joins_beside_low_pools(w);
	CHECK_ERR(mirror_write(w->m, data, VOLUME_BYTES - BLOCK, BLOCK, 0), OXE_NOSPC);
	writes(w, 0, BLOCK, 2);
	writes(w, VOLUME_BYTES / 2, VOLUME_BYTES / 4, 3);
	CHECK_EQ(view_count(&w->view, VIEW_JOINING), 1);
	mirror_fill_limit(w->m, 0);
	waits_for(w, all_are_members);
	CHECK_EQ(w->places[0].calls[SEAL] + w->places[1].calls[SEAL], 0);
	CHECK(copy_reads_as(w, 2, 0, 2) && copy_reads_as(w, 2, BLOCK, 1));
	CHECK(copy_reads_as(w, 2, VOLUME_BYTES / 2, 3) &&
	      copy_reads_as(w, 2, VOLUME_BYTES - CHUNK - BLOCK, 1));
	CHECK(copy_reads_as(w, 2, VOLUME_BYTES - BLOCK, 0));
}

MIRROR_TEST(2, overwrites_need_no_space_in_full_pools_after_a_rebuild_has_failed)
{
	uint8_t data[BLOCK] = {2};
	writes(w, 0, VOLUME_BYTES - CHUNK, 1);
	pool_fills_up(w, 0, 0);
	pool_fills_up(w, 1, 0);
	CHECK_ERR(mirror_write(w->m, data, VOLUME_BYTES - BLOCK, BLOCK, 0), OXE_NOSPC);
	third_joins_beside_low_pools(w);
	writes(w, 0, BLOCK, 2);
	w->places[2].answer[FILL] = OXE_IO;
	while (!copy_status(w, 2).joins_failed)
		fiber_sleep(NS_PER_MS);
	writes(w, BLOCK, BLOCK, 3);
	w->places[2].answer[FILL] = 0;
	mirror_fill_limit(w->m, 0);
	waits_for(w, all_are_members);
	CHECK_EQ(w->places[0].calls[SEAL] + w->places[1].calls[SEAL], 0);
	CHECK(copy_reads_as(w, 2, 0, 2) && copy_reads_as(w, 2, BLOCK, 3) &&
	      copy_reads_as(w, 2, 2 * BLOCK, 1));
}

MIRROR_TEST(2, a_snapshot_during_a_rebuild_from_the_head_shows_no_later_write)
{
	overwrites_all(w, 1);
	third_joins_beside_low_pools(w);
	writes(w, 0, BLOCK, 2);
	snapshot(w, LAYER, "s");
	overwrites_all(w, 3);
	mirror_fill_limit(w->m, 0);
	waits_for(w, all_are_members);
	CHECK(copy_snapshot_reads_as(w, 2, LAYER, 0, 2) && copy_snapshot_reads_as(w, 2, LAYER, BLOCK, 1));
	CHECK(copy_snapshot_reads_as(w, 2, LAYER, VOLUME_BYTES - BLOCK, 1));
	CHECK(copy_reads_as(w, 2, VOLUME_BYTES - BLOCK, 3));
}

MIRROR_TEST(2, a_new_primary_makes_the_deferred_seal_and_keeps_the_snapshots)
{
	snapshot(w, LAYER, "s");
	overwrites_all(w, 1);
	third_joins_beside_low_pools(w);
	writes(w, 0, BLOCK, 2);
	CHECK_EQ(w->view.seal_count, 1);
	mirror_again(w);
	waits_for(w, all_are_members);
	CHECK(copy_snapshot_reads_as(w, 2, LAYER, 0, 0));
	CHECK(copy_reads_as(w, 2, 0, 2) && copy_reads_as(w, 2, VOLUME_BYTES - BLOCK, 1));
}

MIRROR_TEST(2, a_power_loss_during_a_rebuild_from_the_head_makes_the_members_seal)
{
	overwrites_all(w, 1);
	third_joins_beside_low_pools(w);
	writes(w, 0, BLOCK, 2);
	loses_power(w, 1, 0, 1);
	while (copy_status(w, 1).session == MIRROR_OPEN)
		fiber_sleep(NS_PER_MS);
	w->places[1].away = false;
	waits_for(w, nobody_may_lack);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 2);
	CHECK(system_layers(w, 0) > 0);
	mirror_fill_limit(w->m, 0);
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 1, 0, 2) && copy_reads_as(w, 2, 0, 2));
}

MIRROR_TEST(3, layers_for_an_offline_replica_go_when_a_pool_is_low_and_they_take_space)
{
	writes(w, 0, MiB, 1);
	w->places[1].space = (struct mirror_pool_space){.free_bytes = MiB, .is_low = true};
	goes_away(w, 2);
	fiber_sleep(20 * NS_PER_S);
	CHECK_EQ(system_layers(w, 0), 1);
	writes(w, 0, CHUNK, 2);
	waits_for(w, none_is_left);
}

static bool second_was_erased(struct world *w)
{
	return w->places[1].calls[ERASE] > 0;
}

MIRROR_TEST(1, a_new_replica_that_does_not_fit_leaves_the_last_space_to_others_and_is_deleted)
{
	overwrites_all(w, 1);
	pool_fills_up(w, 1, 3 * MiB);
	uint64_t before_bytes = data_bytes(w, 1);
	CHECK_OK(mirror_copy_add(w->m, &w->places[1].pool_id));
	for (unsigned i = 0; i < 100000 && !second_was_erased(w); i++) {
		CHECK(data_bytes(w, 1) < before_bytes + 2 * MiB);
		fiber_sleep(NS_PER_MS / 10);
	}
	CHECK(second_was_erased(w));
	CHECK_ERR(copy_status(w, 1).refused_err, OXE_NOSPC);
	w->places[1].answer[FILL] = OXE_NOSPC;
	fiber_sleep(10 * NS_PER_S);
	CHECK_EQ(data_bytes(w, 1), before_bytes);
}

MIRROR_TEST(1, nothing_is_copied_to_a_new_replica_until_its_pool_reports_enough_space)
{
	overwrites_all(w, 1);
	w->estimates_fills = true;
	mirror_again(w);
	w->places[1].space.free_bytes = VOLUME_BYTES - CHUNK;
	CHECK_OK(mirror_copy_add(w->m, &w->places[1].pool_id));
	fiber_sleep(10 * NS_PER_S);
	CHECK_EQ(w->places[1].calls[FILL], 0);
	w->places[1].space.free_bytes = VOLUME_BYTES;
	waits_for(w, all_are_members);
}

MIRROR_TEST(2, a_damaged_copy_is_kept_while_the_only_member_cannot_say_where_everything_is)
{
	w->places[0].answer[EXTENTS] = OXE_CORRUPT;
	calls_itself_damaged(w, 1);
	fiber_sleep(300 * NS_PER_S);
	CHECK_EQ(w->places[1].calls[ERASE], 0);
	CHECK(copy_status(w, 1).is_needed);
	w->places[0].answer[EXTENTS] = 0;
	fiber_sleep(200 * NS_PER_S);
	CHECK(all_are_members(w) && !copy_status(w, 1).is_needed);
}

/* With its copy that has everything. */
static void the_other_loses_power(struct world *w)
{
	mirror_close(w->m);
	loses_power(w, 1, 0, 9);
	w->places[1].away = false;
	mirror_up(w);
}

MIRROR_TEST(2, a_copy_is_given_what_it_lost_though_the_one_that_has_it_cannot_be_written_any_more)
{
	writes(w, 0, MiB, 1);
	w->places[0].answer[WRITE] = OXE_CORRUPT;
	the_other_loses_power(w);
	waits_for(w, nobody_may_lack);
	CHECK(reads_as(w, 0, MiB, 1) && copy_reads_as(w, 1, 0, 1));
	writes(w, 0, BLOCK, 2);
	waits_for(w, all_are_members);
	CHECK_EQ(w->places[0].calls[ERASE], 1);
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 0, BLOCK, 1));
}

/* The first is the last that has all of it; of one block it has nothing any more, which only the second can read. */
MIRROR_TEST(2, copies_are_settled_though_the_last_that_has_everything_can_neither_read_nor_write_a_block)
{
	writes(w, 2 * MiB, MiB, 1);
	fiber_sleep(30 * NS_PER_S);
	writes(w, 0, MiB, 1);
	w->places[0].bad_end = 2 * MiB + BLOCK;
	w->places[0].answer[WRITE] = OXE_CORRUPT;
	the_other_loses_power(w);
	CHECK(reads_as(w, 2 * MiB, MiB, 1));
	waits_for(w, nobody_may_lack);
	CHECK(copy_reads_as(w, 1, 0, 1) && copy_reads_as(w, 1, 2 * MiB, 1));
}

static bool the_first_may_lack(struct world *w)
{
	return copy_status(w, 0).session == MIRROR_OPEN && copy_status(w, 0).may_lack;
}

/* For as long as it cannot be read it may lack something. */
MIRROR_TEST(1, what_the_only_member_refuses_is_the_client_s_answer_also_when_it_may_lack_something)
{
	uint8_t data[BLOCK] = {5};
	writes(w, 0, CHUNK, 1);
	second_joins(w);
	writes(w, 0, CHUNK, 1);
	w->places[0].answer[READ] = OXE_IO;
	loses_power(w, 0, 0, 1);
	fiber_sleep(NS_PER_S);
	w->places[0].away = false;
	waits_for(w, the_first_may_lack);
	w->places[0].answer[WRITE] = OXE_CORRUPT;
	CHECK_ERR(mirror_write(w->m, data, 2 * MiB, BLOCK, 0), OXE_CORRUPT);
	memset(w->places[0].answer, 0, sizeof(w->places[0].answer));
	waits_for(w, all_are_members);
}

static void write_to_the_damaged_alone(void *arg)
{
	uint8_t data[BLOCK] = {5};
	struct world *w = arg;
	CHECK_ERR(mirror_write(w->m, data, 0, BLOCK, 0), OXE_CORRUPT);
	w->alone++;
}

MIRROR_TEST(2, of_two_members_that_fail_one_after_the_other_one_is_put_out_and_nobody_waits_for_either)
{
	writes(w, 0, CHUNK, 2);
	w->places[0].is_stuck = true;
	w->places[0].answer[WRITE] = OXE_CORRUPT;
	fiber_spawn(rt_current(), "write", write_to_the_damaged_alone, w);
	fiber_sleep(100 * NS_PER_MS);
	w->places[1].answer[FLUSH] = OXE_IO;
	fiber_spawn(rt_current(), "flush", flush_alone, w);
	fiber_sleep(100 * NS_PER_MS);
	w->places[0].is_stuck = false;
	waits_for(w, both_alone_are_done);
	w->places[0].answer[WRITE] = w->places[1].answer[FLUSH] = 0;
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 1, BLOCK, 2));
}

/* A snapshot is being deleted. */
MIRROR_TEST(3, a_layer_that_one_member_cannot_read_and_another_has_no_more_is_asked_for_now_and_then)
{
	writes(w, 0, CHUNK, 1);
	goes_away(w, 2);
	writes(w, 0, CHUNK, 2);
	w->places[0].answer[EXTENTS] = w->places[0].answer[SUMS] = w->places[0].answer[LAYER_READ] =
		OXE_CORRUPT;
	w->places[1].answer[EXTENTS] = w->places[1].answer[SUMS] = w->places[1].answer[LAYER_READ] =
		OXE_NOENT;
	w->places[2].away = false;
	fiber_sleep(60 * NS_PER_S);
	CHECK(w->places[1].calls[SUMS] + w->places[1].calls[EXTENTS] < 200);
	memset(w->places[0].answer, 0, sizeof(w->places[0].answer));
	memset(w->places[1].answer, 0, sizeof(w->places[1].answer));
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 2, 0, 2));
}

/* ---- what a request costs --------------------------------------------------------------------------------------------------- */

static void reader(void *arg)
{
	uint8_t data[BLOCK];
	struct world *w = arg;
	CHECK_OK(mirror_read(w->m, data, 0, BLOCK));
	w->alone++;
}

static void reads_at_once(struct world *w, unsigned count)
{
	unsigned before = w->alone;
	for (uint32_t i = 0; i < PLACES; i++)
		w->places[i].calls[READ] = 0;
	for (unsigned i = 0; i < count; i++)
		fiber_spawn(rt_current(), "reader", reader, w);
	while (w->alone < before + count)
		fiber_sleep(NS_PER_MS);
}

MIRROR_TEST(3, reads_at_once_are_shared_by_members_that_are_equally_near)
{
	writes(w, 0, BLOCK, 1);
	reads_at_once(w, 30);
	for (uint32_t i = 0; i < PLACES; i++)
		CHECK_EQ(w->places[i].calls[READ], 10);
}

MIRROR_TEST(3, a_member_on_this_node_is_read_before_all_others)
{
	writes(w, 0, BLOCK, 1);
	all_are_far = true;
	mirror_again(w);
	all_are_far = false;
	reads_at_once(w, 30);
	CHECK(w->places[1].calls[READ] >= 30);
	CHECK_EQ(w->places[0].calls[READ] + w->places[2].calls[READ], 0);
}

/* Regions noted once: an overwrite of what was written lately is one call and one device write a copy, as if nothing were noted. */
FORMAT_3_TEST(2, an_overwrite_of_what_is_warm_costs_each_copy_one_device_write_and_nothing_else)
{
	char path[20];
	uint64_t writes_before[2], calls_before[2][VERBS], count = 200;
	writes(w, 0, MiB, 1);
	CHECK_OK(mirror_flush(w->m));
	for (uint32_t i = 0; i < 2; i++) {
		disk_path(i, path);
		CHECK_OK(pool_checkpoint(w->places[i].pool));
		writes_before[i] = sim_disk_counts(sim_disk_find(w->node, path))->writes;
		memcpy(calls_before[i], w->places[i].calls, sizeof(calls_before[i]));
	}
	for (uint64_t i = 0; i < count; i++)
		writes(w, i * BLOCK % MiB, BLOCK, 2);
	for (uint32_t i = 0; i < 2; i++) {
		disk_path(i, path);
		uint64_t made = sim_disk_counts(sim_disk_find(w->node, path))->writes - writes_before[i];
		CHECK(made >= count && made <= count + 1); /* the pool's own, after its checkpoint */
		CHECK_EQ(w->places[i].calls[WRITE] - calls_before[i][WRITE], count);
		CHECK_EQ(w->places[i].calls[INTENTS], calls_before[i][INTENTS]);
		CHECK_EQ(w->places[i].calls[FLUSH], calls_before[i][FLUSH]);
	}
}

/* ---- power, twice ----------------------------------------------------------------------------------------------------------------- */

static bool second_answers(struct world *w)
{
	struct mirror_status status;
	mirror_status(w->m, &status);
	return status.copies[1].session == MIRROR_OPEN;
}

/* The second copy was off, and has its first region again, and not the others, when a write to that is answered. */
static void writes_while_the_second_is_given_back(struct world *w)
{
	disks_become_slow(w);
	writes(w, 0, BLOCK, 1);
	writes(w, 2 * MiB, 2 * MiB, 1);
	CHECK_OK(mirror_flush(w->m));
	loses_power(w, 1, 0, 1);
	fiber_sleep(NS_PER_S);
	w->places[1].away = false;
	waits_for(w, second_answers);
	writes(w, 0, BLOCK, 2);
}

MIRROR_TEST(2, a_write_that_both_copies_have_when_it_is_answered_outlives_the_power_of_one)
{
	writes_while_the_second_is_given_back(w);
	loses_power(w, 0, 0, 1);
	fiber_sleep(NS_PER_S);
	w->places[0].away = false;
	waits_for(w, nobody_may_lack);
	CHECK(reads_as(w, 0, BLOCK, 2));
}

MIRROR_TEST(2, a_write_that_both_copies_have_when_it_is_answered_outlives_the_power_of_the_engine_and_of_one)
{
	writes_while_the_second_is_given_back(w);
	mirror_close(w->m);
	loses_power(w, 0, 0, 1);
	w->places[0].away = false;
	mirror_up(w);
	waits_for(w, nobody_may_lack);
	CHECK(reads_as(w, 0, BLOCK, 2));
}

MIRROR_TEST(2, what_a_copy_loses_while_its_region_is_given_back_is_given_back_again)
{
	disks_become_slow(w);
	writes(w, 0, MiB, 2);
	loses_power(w, 1, 0, 1);
	fiber_sleep(NS_PER_S);
	w->places[1].away = false;
	while (!copy_reads_as(w, 1, 0, 2))
		;
	CHECK(w->places[1].lost_power);
	loses_power(w, 1, 0, 1);
	fiber_sleep(NS_PER_S);
	w->places[1].away = false;
	waits_for(w, nobody_may_lack);
	CHECK(copy_reads_as(w, 1, 0, 2));
}

/* ---- large and thin ----------------------------------------------------------------------------------------------------------- */

#define THIN_BYTES     (64 * GiB)
#define FAR_BYTES      (41 * GiB + 5 * BLOCK)
#define THIN_CALLS_MAX 1000u /* a layer has 262,144 windows */

static uint64_t looks(const struct world *w)
{
	uint64_t count = 0;
	for (const struct place *p = w->places; p < w->places + PLACES; p++)
		count += p->calls[READ] + p->calls[LAYER_READ] + p->calls[SUMS] + p->calls[EXTENTS];
	return count;
}

static void thin_make(struct world *w)
{
	CHECK_OK(mirror_grow(w->m, THIN_BYTES));
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "s");
	writes(w, FAR_BYTES, BLOCK, 2);
}

MIRROR_TEST(2, a_thin_volume_is_filled_by_what_it_holds_and_not_by_its_size)
{
	thin_make(w);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 2, 0, 1) && copy_reads_as(w, 2, FAR_BYTES, 2));
	CHECK(looks(w) < THIN_CALLS_MAX);
}

MIRROR_TEST(2,
	    a_copy_that_left_while_all_of_a_thin_volume_was_trimmed_is_compared_where_either_holds_something)
{
	thin_make(w);
	w->places[1].answer[WRITE] = OXE_CLOSED;
	CHECK_OK(mirror_trim(w->m, 0, THIN_BYTES));
	copy_changes(w, 1, FAR_BYTES, 3);
	writes(w, GiB, BLOCK, 4);
	w->places[1].answer[WRITE] = 0;
	w->places[1].away = false;
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 1, GiB, 4) && copy_reads_as(w, 1, FAR_BYTES, 0));
	CHECK(looks(w) < THIN_CALLS_MAX);
}

MIRROR_TEST(3, a_scrub_of_a_thin_volume_finds_what_one_member_alone_holds_and_passes_over_the_rest)
{
	thin_make(w);
	copy_changes(w, 2, 7 * GiB, 3);
	scrubs(w);
	CHECK_EQ(scrubbed.repaired_bytes, BLOCK);
	CHECK_EQ(scrubbed.done_bytes, scrubbed.todo_bytes);
	CHECK(looks(w) < THIN_CALLS_MAX);
}

MIRROR_TEST(2, a_scrub_reads_once_what_snapshots_share)
{
	writes(w, 0, VOLUME_BYTES, 1);
	scrubs(w);
	uint64_t once = w->places[0].calls[SUMS];
	snapshot(w, LAYER, "a");
	snapshot(w, LAYER + 1, "b");
	scrubs(w);
	CHECK_EQ(w->places[0].calls[SUMS], 2 * once);
}

MIRROR_TEST(2, an_engine_that_dies_after_a_long_trim_is_followed_by_one_that_reads_no_holes)
{
	thin_make(w);
	CHECK_OK(mirror_trim(w->m, 40 * GiB, 2 * GiB));
	copy_changes(w, 1, FAR_BYTES, 2); /* it had not got so far */
	mirror_again(w);
	snapshot(w, LAYER + 1, "settled");
	CHECK(copy_reads_as(w, 0, FAR_BYTES, 0) == copy_reads_as(w, 1, FAR_BYTES, 0));
	CHECK(w->places[0].calls[READ] + w->places[1].calls[READ] < 20);
}

MIRROR_TEST(1, a_copy_that_joins_when_the_engine_dies_is_told_of_holes_and_none_is_read)
{
	thin_make(w);
	second_joins(w);
	CHECK_OK(mirror_trim(w->m, 41 * GiB, 256 * MiB));
	_Alignas(BLOCK) static const uint8_t nobody_else_got[BLOCK] = {3};
	CHECK_OK(real_ops->write(w->places[1].replica, nobody_else_got, FAR_BYTES, BLOCK, 0));
	mirror_again(w);
	snapshot(w, LAYER + 1, "settled");
	CHECK(w->places[0].calls[READ] < 20);
	w->places[0].answer[LAYER_READ] = 0;
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 1, FAR_BYTES, 0));
}

MIRROR_TEST(1, a_resync_gives_a_rebuilding_replica_only_what_it_would_have_wrong)
{
	_Alignas(BLOCK) static const uint8_t data[BLOCK] = {3};
	overwrites_all(w, 1);
	second_joins(w);
	writes(w, MiB, MiB, 2);
	snapshot(w, LAYER, "s");
	for (uint64_t at = 0; at < VOLUME_BYTES; at += MiB)
		writes(w, at, BLOCK, 4);
	/* Requests that the crash cuts short. */
	CHECK_OK(real_ops->write(w->places[1].replica, data, BLOCK, BLOCK, 0));
	CHECK_OK(real_ops->trim(w->places[1].replica, 2 * BLOCK, BLOCK));
	CHECK_OK(real_ops->trim(w->places[0].replica, 3 * BLOCK, BLOCK));
	copy_diverges(w, 0, 4 * BLOCK, 5);
	copy_diverges(w, 0, 0, 6);
	const uint64_t before_bytes = data_bytes(w, 1);
	mirror_again(w);
	waits_for(w, nobody_may_lack);
	/* Blocks 2 to 4 are new, in a cluster that it has. */
	CHECK_EQ(data_bytes(w, 1), before_bytes + (test_is_cow() ? 3 * BLOCK : 0));
	w->places[0].answer[LAYER_READ] = 0;
	waits_for(w, all_are_members);
	const int expected[] = {6, 1, 1, 0, 5, 1};
	for (uint64_t b = 0; b < ARRAY_COUNT(expected); b++)
		CHECK(copy_reads_as(w, 1, b * BLOCK, expected[b]));
	CHECK(copy_reads_as(w, 1, MiB, 4) && copy_reads_as(w, 1, MiB + BLOCK, 2));
}

MIRROR_TEST(1, a_range_that_was_trimmed_during_one_rebuild_is_not_read_for_the_next)
{
	struct mirror_status status;
	thin_make(w);
	second_joins(w);
	CHECK_OK(mirror_trim(w->m, 41 * GiB, 256 * MiB));
	w->places[0].answer[LAYER_READ] = 0;
	waits_for(w, all_are_members);
	CHECK_OK(mirror_copy_forget(w->m, &w->places[0].pool_id, 0));
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	waits_for(w, all_are_members);
	mirror_status(w->m, &status);
	CHECK(status.copies[1].filled_bytes > 0 && status.copies[1].filled_bytes < 8 * MiB);
	CHECK(w->places[1].calls[LAYER_READ] < 40);
}

MIRROR_TEST(1, a_write_of_20_mib_that_ends_inside_a_block_reaches_a_copy_that_joins)
{
	CHECK_OK(mirror_grow(w->m, 32 * MiB));
	writes(w, 0, BLOCK, 1);
	second_joins(w);
	writes(w, 512, 20 * MiB, 1);
	w->places[0].answer[LAYER_READ] = 0;
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 1, 0, 1) && copy_reads_as(w, 1, 20 * MiB + 512 - BLOCK, 1));
	CHECK(copy_reads_as(w, 1, 20 * MiB + 512, 0));
}

/* ---- requests that wait while a machine is off --------------------------------------------------------------------------------- */

static void first_two_return_in_turn(void *arg)
{
	struct world *w = arg;
	for (uint32_t i = 0; i < 2; i++) {
		fiber_sleep(700 * NS_PER_MS);
		w->places[i].away = false;
	}
}

/* The first block holds 2, but for the first member; and nobody has noticed. */
static void first_loses_a_write_and_both_go(struct world *w)
{
	writes(w, 0, BLOCK, 2);
	loses_power(w, 0, 0, 1);
	w->places[1].away = true;
	fiber_spawn(rt_current(), "return", first_two_return_in_turn, w);
}

MIRROR_TEST(2, a_read_that_waited_while_a_machine_was_off_does_not_find_what_is_left_there)
{
	first_loses_a_write_and_both_go(w);
	CHECK(reads_as(w, 0, BLOCK, 2));
}

MIRROR_TEST(2, a_write_that_waited_while_a_machine_was_off_is_not_filled_up_with_what_is_left_there)
{
	writes(w, 0, BLOCK, 1);
	w->places[0].answer[LAYER_READ] = w->places[1].answer[LAYER_READ] = OXE_BUSY;
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	fiber_sleep(NS_PER_S);
	first_loses_a_write_and_both_go(w);
	writes(w, 0, 512, 3);
	CHECK_EQ(view_count(&w->view, VIEW_JOINING), 1);
	CHECK(reads_as(w, 512, BLOCK - 512, 2));
}

/* ---- what a power cut leaves -------------------------------------------------------------------------------------------------- */

static void snapshot_is_tried(void *arg)
{
	struct world *w = arg;
	struct uuid id = an_id(LAYER);
	(void)!mirror_snapshot(w->m, &id, "s", NULL);
}

MIRROR_TEST(1, a_snapshot_whose_record_alone_has_survived_a_power_cut_has_all_that_was_written_before)
{
	struct sim_disk *disk = sim_disk_find(w->node, "/dev/sda");
	struct uuid id = an_id(LAYER);
	struct snapshot_info info;
	sim_disk_faults(disk)->flush_ns = 100 * NS_PER_MS;
	writes(w, 0, BLOCK, 1);
	CHECK_OK(mirror_flush(w->m));
	fiber_sleep(500 * NS_PER_MS);
	writes(w, 0, BLOCK, 2);
	fiber_spawn(rt_current(), "snapshot", snapshot_is_tried, w);
	while (layer_get_any(w->places[0].pool, &id, &info) != 0)
		fiber_sleep(10 * NS_PER_MS);
	fiber_sleep(10 * NS_PER_MS);
	power_goes(w, 1, 0);
	CHECK_OK(layer_get_any(w->places[0].pool, &id, &info));
	CHECK(reads_as(w, 0, BLOCK, 2));
}

MIRROR_TEST(1, what_was_trimmed_does_not_return_when_the_only_member_is_elsewhere_and_loses_its_power)
{
	all_are_far = true;
	mirror_again(w);
	all_are_far = false;
	writes(w, 0, BLOCK, 1);
	CHECK_OK(mirror_trim(w->m, 0, BLOCK));
	power_goes(w, 0, 0);
	CHECK(reads_as(w, 0, BLOCK, 0));
}

/* ---- a snapshot is the same in every copy ---------------------------------------------------------------------------------------- */

static void nothing_differs(struct world *w)
{
	waits_for(w, all_are_members);
	scrubs(w);
	CHECK_EQ(scrubbed.differed_bytes, 0);
}

MIRROR_TEST(2, a_snapshot_that_one_member_made_unheard_is_not_made_by_the_other_after_more_was_written)
{
	writes(w, 0, VOLUME_BYTES, 1);
	w->places[0].is_unheard = true;
	loses_power(w, 1, 0, 1);
	fiber_spawn(rt_current(), "snapshot", snapshot_is_tried, w);
	fiber_sleep(100 * NS_PER_MS);
	w->places[1].away = false;
	writes(w, 0, BLOCK, 2);
	fiber_sleep(NS_PER_S);
	nothing_differs(w);
}

MIRROR_TEST(1, a_joining_copy_whose_machine_was_off_while_the_member_sealed_does_not_seal_what_is_left)
{
	struct place *p = &w->places[1];
	writes(w, 0, BLOCK, 1);
	second_joins(w);
	writes(w, BLOCK, BLOCK, 2);
	w->places[0].seal_ns = NS_PER_S;
	fiber_spawn(rt_current(), "snapshot", snapshot_is_tried, w);
	fiber_sleep(NS_PER_MS);
	CHECK_OK(real_ops->zero(p->replica, BLOCK, BLOCK, 0));
	loses_power(w, 1, 0, 0);
	replica_tell_lost(p->replica);
	fiber_sleep(NS_PER_MS);
	p->away = false;
	w->places[0].answer[LAYER_READ] = 0;
	nothing_differs(w);
}

MIRROR_TEST(1, a_snapshot_that_is_asked_for_again_while_a_copy_joins_does_not_keep_it_from_becoming_whole)
{
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "s");
	second_joins(w);
	uint64_t seals = w->places[1].calls[SEAL];
	snapshot(w, LAYER, "s");
	CHECK_EQ(w->places[1].calls[SEAL], seals);
	w->places[0].answer[LAYER_READ] = 0;
	nothing_differs(w);
}

MIRROR_TEST(3, a_copy_that_is_filled_from_two_members_in_turn_keeps_nothing_that_only_the_first_ever_had)
{
	copy_changes(w, 0, 0, 3);
	w->places[2].away = true;
	writes(w, 512 * KiB, BLOCK, 1); /* they seal while they differ */
	CHECK_OK(mirror_zero(w->m, 0, BLOCK, 0));
	snapshot(w, LAYER, "s");
	w->places[2].away = false;
	while (w->places[2].calls[FILL] == 0)
		fiber_sleep(100 * NS_PER_US);
	w->places[0].answer[LAYERS] = OXE_CLOSED; /* before the next layer */
	fiber_sleep(NS_PER_S);
	w->places[0].answer[LAYERS] = 0;
	w->places[0].away = false;
	nothing_differs(w);
}

/* ---- copies given up ---------------------------------------------------------------------------------------------------------- */

MIRROR_TEST(2, a_member_is_not_given_up_when_the_other_has_just_died_unnoticed)
{
	writes(w, 0, BLOCK, 1);
	w->places[1].away = true;
	CHECK_ERR(mirror_copy_forget(w->m, &w->places[0].pool_id, 0), OXE_BUSY);
	CHECK(reads_as(w, 0, BLOCK, 1));
}

static void stops_soon(void *arg)
{
	struct world *w = arg;
	fiber_sleep(w->swap_ns / 2);
	mirror_stop(w->m);
}

/* Or its door, which is freed in the end, still has it. */
MIRROR_TEST(2, a_copy_that_is_given_up_just_as_the_engine_ends_is_closed)
{
	w->swap_ns = NS_PER_S;
	fiber_spawn(rt_current(), "stop", stops_soon, w);
	CHECK_ERR(mirror_copy_forget(w->m, &w->places[1].pool_id, 0), OXE_SHUTDOWN);
	CHECK_EQ(w->view.replica_count, 1);
}

MIRROR_TEST(2, the_member_that_a_copy_is_filled_from_may_be_given_up_meanwhile)
{
	writes(w, 0, VOLUME_BYTES, 1);
	mirror_fill_limit(w->m, MiB);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	fiber_sleep(NS_PER_S);
	struct place *source = &w->places[w->places[0].calls[LAYER_READ] ? 0 : 1];
	CHECK_OK(mirror_copy_forget(w->m, &source->pool_id, 0));
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 2, VOLUME_BYTES - BLOCK, 1));
}

MIRROR_TEST(2, a_copy_that_was_given_up_unknown_to_this_engine_is_not_made_again)
{
	struct volume_info info;
	w->places[2].away = true;
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	w->view.replicas[--w->view.replica_count] = (struct view_replica){0};
	w->revision++;
	w->places[2].away = false;
	fiber_sleep(10 * NS_PER_S);
	CHECK_ERR(volume_get_any(w->places[2].pool, mirror_volume_id(w->m), &info), OXE_NOENT);
}

MIRROR_TEST(2, an_engine_that_may_not_claim_its_volume_yet_asks_ever_more_seldom)
{
	mirror_close(w->m);
	w->refuses_claims = true;
	mirror_up(w);
	fiber_sleep(30 * NS_PER_S);
	CHECK(w->claims_refused > 10 && w->claims_refused < 70);
	w->refuses_claims = false;
	serves(w);
}

/* ---- volatile caches (V11) ---------------------------------------------------------------------------------------------------- */

static void marks_begin(struct world *w)
{
	w->has_keepsakes = true;
	mirror_again(w);
}

/* Only the second place is on the engine's machine from now on. */
static void second_is_local(struct world *w)
{
	all_are_far = true;
	mirror_again(w);
	all_are_far = false;
}

/* Of a write, a zero and a trim: how many the first place may hold in its cache. */
static uint64_t changes_cached(struct world *w)
{
	uint64_t before = w->places[0].cached_changes;
	writes(w, 0, BLOCK, 1);
	CHECK_OK(mirror_zero(w->m, BLOCK, BLOCK, 0));
	CHECK_OK(mirror_trim(w->m, 2 * BLOCK, BLOCK));
	return w->places[0].cached_changes - before;
}

static bool one_joins(struct world *w)
{
	return view_count(&w->view, VIEW_JOINING) == 1 && w->view.seal_count == 0;
}

MIRROR_TEST(3, changes_are_cached_only_while_the_local_replica_is_in_sync)
{
	w->places[2].losses = 1; /* another machine than the first */
	second_is_local(w);
	caching_begins(w);
	CHECK_EQ(changes_cached(w), 3);

	goes_away(w, 1);
	CHECK_EQ(changes_cached(w), 0);

	w->places[0].answer[SUMS] = w->places[2].answer[SUMS] = OXE_BUSY; /* the rebuild gets nowhere */
	w->places[1].away = false;
	waits_for(w, one_joins);
	CHECK_EQ(changes_cached(w), 0);
	CHECK(one_joins(w));

	w->places[0].answer[SUMS] = w->places[2].answer[SUMS] = 0;
	waits_for(w, all_are_members);
	caching_begins(w);
	CHECK_EQ(changes_cached(w), 3);

	CHECK_OK(mirror_copy_forget(w->m, &w->places[1].pool_id, 0));
	CHECK_EQ(changes_cached(w), 0);
}

MIRROR_TEST(2, a_local_replica_that_lost_power_allows_no_cache_until_it_is_resynced)
{
	writes(w, 3 * MiB, BLOCK, 2);
	mirror_close(w->m);
	loses_power(w, 1, 3 * MiB, 1);
	w->places[1].away = false;
	w->places[0].bad_end = 3 * MiB + 1; /* the resync has to try again */
	all_are_far = true;
	mirror_up(w);
	serves(w);
	all_are_far = false;
	CHECK_EQ(changes_cached(w), 0);
	w->places[0].bad_end = 0;
	waits_for(w, nobody_may_lack);
	CHECK_EQ(changes_cached(w), 3);
}

/* The second has the write, and is flushed while the first still lacks it. Then its machine goes off, too. */
static void second_outlives_the_first(struct world *w)
{
	marks_begin(w);
	writes(w, 3 * MiB, BLOCK, 2);
	mirror_close(w->m);
	loses_power(w, 0, 3 * MiB, 1);
	w->places[0].away = false;
	w->places[1].bad_end = 3 * MiB + 1; /* the resync gets nowhere */
	w->places[2].away = true;
	mirror_up(w);
	serves(w);
	mirror_close(w->m);
	w->places[1].bad_end = 0;
	loses_power(w, 1, 3 * MiB, 2);
	w->places[1].away = false;
	mirror_up(w);
	serves(w);
	CHECK(reads_as(w, 3 * MiB, BLOCK, 2));
	CHECK(copy_reads_as(w, 0, 3 * MiB, 2));
}

MIRROR_TEST(2, what_a_new_engine_could_read_survives_the_power_cut_of_the_last_replica_that_had_it)
{
	second_outlives_the_first(w);
}

MIRROR_TEST(3, what_a_replica_held_when_it_was_put_out_survives_the_power_cut_of_those_that_stayed)
{
	second_outlives_the_first(w);
}

MIRROR_TEST(2, a_region_that_differed_is_flushed_before_it_is_read)
{
	writes(w, 0, BLOCK, 1);
	mirror_close(w->m);
	copy_changes(w, 0, 0, 2);
	uint64_t flushes = w->places[1].calls[FLUSH];
	mirror_up(w);
	serves(w);
	CHECK(reads_as(w, 0, BLOCK, 2));
	CHECK(w->places[1].calls[FLUSH] > flushes);
}

/* Its disk failed and came back, say: the machine, and the client on it, stayed up. */
MIRROR_TEST(1, a_flush_fails_once_when_the_only_cache_that_held_a_write_was_lost)
{
	caching_begins(w);
	writes(w, 0, BLOCK, 2);
	loses_power(w, 0, 0, 1);
	fiber_sleep(NS_PER_S);
	w->places[0].away = false;
	CHECK_ERR(mirror_flush(w->m), OXE_IO);
	CHECK_OK(mirror_flush(w->m));

	loses_power(w, 0, 0, 1); /* with nothing unflushed */
	fiber_sleep(NS_PER_S);
	w->places[0].away = false;
	CHECK_OK(mirror_flush(w->m));
}

/* ---- going back in time (V14) -------------------------------------------------------------------------------------------------- */

/* What a replica's disk holds, as far as these tests change it: its first block, its keepsake, and its own note. */
struct image {
	int value;
	uint8_t notes[2][POOL_NOTE_BYTES_MAX];
	uint32_t note_bytes[2];
};
static const enum pool_note_kind image_kinds[2] = {KEEPSAKE_NOTE, POOL_NOTE_REPLICA};

static void is_written(struct world *w, int value)
{
	writes(w, 0, BLOCK, value);
	CHECK_OK(mirror_flush(w->m));
}

static void image_notes_take(struct world *w, uint32_t index, struct image *out)
{
	struct uuid id = an_id(VOLUME_ID);
	for (unsigned i = 0; i < 2; i++)
		CHECK_OK(pool_note_get(w->places[index].pool, &id, image_kinds[i], out->notes[i],
				       &out->note_bytes[i]));
}

/* Of a volume that reads 1, and then reads 2. */
static void image_take(struct world *w, uint32_t index, struct image *out)
{
	marks_begin(w);
	is_written(w, out->value = 1);
	fiber_sleep(10 * NS_PER_S); /* an intent would give away where it differs */
	image_notes_take(w, index, out);
	is_written(w, 2);
}

/* The replica is away afterwards. */
static void image_restore(struct world *w, uint32_t index, const struct image *image)
{
	struct uuid id = an_id(VOLUME_ID);
	w->places[index].away = true;
	copy_changes(w, index, 0, image->value);
	for (unsigned i = 0; i < 2; i++)
		CHECK_OK(pool_note_set(w->places[index].pool, &id, image_kinds[i], image->notes[i],
				       image->note_bytes[i]));
}

static void is_resynced(struct world *w, uint32_t index, int value)
{
	CHECK(reads_as(w, 0, BLOCK, value));
	fiber_sleep(5 * NS_PER_S);
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, index, 0, value));
	CHECK(reads_as(w, 0, BLOCK, value));
}

static void stays_unavailable(struct world *w, struct mirror_status *status)
{
	fiber_sleep(30 * NS_PER_S);
	mirror_status(w->m, status);
	CHECK(status->waits && !status->was_fenced);
}

/* As a node does it: an engine that ends is followed by another. */
static void engines_run(struct world *w)
{
	unsigned count = 0;
	mirror_up(w);
	while (mirror_wait(w->m, rt_now_ns(rt_current()) + 30 * NS_PER_S) == OXE_FENCED) {
		CHECK(++count <= 3); /* the epoch is not counted up one by one */
		mirror_close(w->m);
		mirror_up(w);
	}
}

MIRROR_TEST(2, a_replica_that_goes_back_under_a_running_engine_is_not_read)
{
	static struct image image;
	image_take(w, 0, &image);
	image_restore(w, 0, &image);
	replica_tell_lost(w->places[0].replica);
	fiber_sleep(NS_PER_MS);
	w->places[0].away = false;
	fiber_sleep(100 * NS_PER_MS);
	is_resynced(w, 0, 2);
}

MIRROR_TEST(2, a_replica_that_went_back_one_flush_is_told_by_the_other_when_the_engine_starts)
{
	static struct image image;
	image_take(w, 0, &image);
	mirror_close(w->m);
	w->view.progress.floor = 0; /* the view is no witness */
	image_restore(w, 0, &image);
	w->places[0].away = false;
	w->places[1].open_ns = NS_PER_S; /* the stale one is taken for good at first */
	mirror_up(w);
	is_resynced(w, 0, 2);
}

MIRROR_TEST(2, a_replica_that_went_back_one_flush_is_no_source_although_a_power_cut_took_the_floor)
{
	static struct image image;
	for (uint32_t stale = 0; stale < 2; stale++) {
		image_take(w, stale, &image);
		w->places[0].away = w->places[1].away = true;
		power_goes(w, 0, 0);
		mirror_close(w->m);
		w->view.progress.floor = 0; /* the view is no witness */
		image_restore(w, stale, &image);
		w->places[0].away = w->places[1].away = false;
		mirror_up(w);
		is_resynced(w, stale, 2);
	}
}

MIRROR_TEST(2, a_cached_write_is_followed_by_a_mark_and_waits_for_none)
{
	struct mirror_status before, after;
	marks_begin(w);
	caching_begins(w);
	is_written(w, 1);
	mirror_status(w->m, &before);
	uint64_t keeps = w->places[0].calls[KEEP];
	for (int i = 0; i < 100; i++)
		writes(w, 0, BLOCK, 2);
	CHECK_EQ(w->places[0].calls[KEEP], keeps);
	fiber_sleep(NS_PER_S);
	mirror_status(w->m, &after);
	CHECK(after.is_marked && after.progress > before.progress);
	CHECK_EQ(w->places[0].calls[KEEP], keeps + 2);
}

static void checksums_enable(struct world *w, uint32_t first);

static uint64_t device_flushes(const struct world *w, uint32_t index)
{
	struct pool_stats stats;
	pool_stats(w->places[index].pool, &stats);
	return stats.device_flushes;
}

/* A durable write, or a write and a flush. */
static void commits(struct world *w, int value, bool is_one_request)
{
	static _Alignas(RT_IO_ALIGN) uint8_t data[BLOCK];
	memset(data, value, sizeof(data));
	CHECK_OK(mirror_write(w->m, data, 0, sizeof(data), is_one_request ? VOL_FUA : 0));
	if (!is_one_request)
		CHECK_OK(mirror_flush(w->m));
}

MIRROR_TEST(3, an_occasional_commit_has_its_mark_before_its_reply_and_costs_one_flush)
{
	struct mirror_status before, after;
	checksums_enable(w, 0);
	marks_begin(w);
	w->m->options.intent_idle_ns = 5 * NS_PER_S; /* as in the daemon */
	commits(w, 1, true);
	for (int is_one_request = 0; is_one_request < 2; is_one_request++) {
		fiber_sleep(1200 * NS_PER_MS);
		const uint64_t flushes = device_flushes(w, 2);
		for (int value = 2; value < 52; value++) {
			mirror_status(w->m, &before);
			commits(w, value, is_one_request);
			mirror_status(w->m, &after);
			CHECK(after.is_marked && after.progress > before.progress);
			fiber_sleep(1200 * NS_PER_MS);
		}
		const uint64_t each = 1 + test_is_cow(); /* the flush mark's, in the background */
		CHECK(device_flushes(w, 2) - flushes >= 50 * each &&
		      device_flushes(w, 2) - flushes <= 55 * each);
	}
}

MIRROR_TEST(2, a_commit_that_carries_a_mark_survives_a_power_cut_also_if_the_mark_is_refused)
{
	marks_begin(w);
	for (int round = 0; round < 4; round++) {
		commits(w, 100, true);
		fiber_sleep(3 * NS_PER_S);
		w->places[1].answer[KEEP] = round / 2 ? OXE_NOSPC : 0;
		commits(w, round, round % 2);
		w->places[1].answer[KEEP] = 0;
		const uint64_t epoch = w->view.epoch;
		power_goes(w, 0, 0);
		CHECK(copy_reads_as(w, 0, 0, round) && copy_reads_as(w, 1, 0, round));
		serves(w);
		fiber_sleep(5 * NS_PER_S);
		CHECK_EQ(w->view.epoch, epoch + 1); /* neither is taken for stale */
	}
}

MIRROR_TEST(2, the_floor_of_the_last_commit_is_flushed_if_the_metastore_does_not_get_it)
{
	marks_begin(w);
	w->m->options.intent_idle_ns = 60 * NS_PER_S; /* clearing intents would flush too */
	w->swaps_are_in_doubt = true;
	for (int value = 1; value < 4; value++) {
		fiber_sleep(1200 * NS_PER_MS);
		commits(w, value, true);
	}
	const uint64_t flushes = device_flushes(w, 1);
	fiber_sleep(3 * NS_PER_S);
	CHECK(w->view.progress.floor < w->m->progress.floor);
	CHECK_EQ(device_flushes(w, 1), flushes + 1 + test_is_cow()); /* and the flush mark's */
	w->swaps_are_in_doubt = false;
}

MIRROR_TEST(3, a_client_that_flushes_each_write_costs_one_call_of_each_replica_and_others_stay_cached)
{
	second_is_local(w);
	for (int i = 0; i < 40; i++)
		commits(w, i, false);
	const uint64_t flushes = w->places[0].calls[FLUSH], cached = w->places[0].cached_changes;
	for (int i = 0; i < 100; i++) {
		commits(w, i, false);
		if (i % 4 == 0) /* a page of the database */
			writes(w, MiB, BLOCK, i);
	}
	CHECK(w->places[0].calls[FLUSH] == flushes && w->places[0].cached_changes == cached);
	for (uint64_t i = 0; i < 100; i++)
		writes(w, i * BLOCK, BLOCK, 1);
	CHECK(w->places[0].cached_changes - cached >= 100 - 16);
	CHECK_OK(mirror_flush(w->m));
	CHECK_EQ(w->places[0].calls[FLUSH], flushes + 1);
}

static struct {
	uint64_t until_ns, commits;
	struct rt_group fibers;
} committers;

static void committer(void *arg)
{
	static _Alignas(RT_IO_ALIGN) uint8_t data[BLOCK];
	struct world *w = the_world;
	for (; rt_now_ns(rt_current()) < committers.until_ns; committers.commits++) {
		CHECK_OK(mirror_write(w->m, data, (uintptr_t)arg * BLOCK, BLOCK, VOL_FUA));
		fiber_sleep(prng_below(&w->rng, 500 * NS_PER_US));
	}
	group_done(&committers.fibers);
}

/* In a second, on disks whose flushes take 2 ms. */
static uint64_t commits_of(struct world *w, uintptr_t clients)
{
	char path[20];
	for (uint32_t i = 0; i < w->copies; i++) {
		disk_path(i, path);
		*sim_disk_faults(sim_disk_find(w->node, path)) =
			(struct sim_disk_faults){.latency_min_ns = 30 * NS_PER_US,
						 .latency_max_ns = 100 * NS_PER_US,
						 .flush_ns = 2 * NS_PER_MS};
	}
	committers.until_ns = rt_now_ns(rt_current()) + NS_PER_S;
	committers.commits = 0;
	group_init(&committers.fibers);
	group_add(&committers.fibers, (uint32_t)clients);
	for (uintptr_t i = 0; i < clients; i++)
		fiber_spawn_big(rt_current(), "committer", committer, (void *)i);
	group_wait(&committers.fibers);
	return committers.commits;
}

MIRROR_TEST(3, clients_share_a_slow_flush_and_a_lone_one_waits_for_nobody)
{
	checksums_enable(w, 0);
	prng_seed(&w->rng, 1);
	writes(w, 0, MiB, 1);
	CHECK_OK(mirror_flush(w->m));
	const uint64_t alone = commits_of(w, 1), flushes = device_flushes(w, 0), together = commits_of(w, 16);
	CHECK(together >= 14 * (device_flushes(w, 0) - flushes) && together >= 12 * alone);
	CHECK(100 * commits_of(w, 1) >= 98 * alone);
}

FORMAT_3_TEST(2, a_stream_has_its_intents_marked_ahead_and_scattered_writes_have_not)
{
	CHECK_OK(mirror_grow(w->m, 1024 * MiB));
	fiber_sleep(10 * NS_PER_S);
	for (uint64_t at = 512 * MiB; at < 552 * MiB; at += 2 * MiB)
		writes(w, at, BLOCK, 1);
	CHECK_EQ(regions_count(&w->places[0].noted), 20);
	fiber_sleep(10 * NS_PER_S);
	const uint64_t updates = w->places[0].calls[INTENTS];
	for (uint64_t at = 0; at < 256 * MiB; at += MiB)
		writes(w, at, BLOCK, 1);
	CHECK(w->places[0].calls[INTENTS] - updates <= 12);
	CHECK(regions_count(&w->places[0].noted) <= 256 + 64);
}

MIRROR_TEST(2, marks_and_their_records_are_bounded_and_end_when_the_volume_is_idle)
{
	marks_begin(w);
	uint64_t keeps = w->places[0].calls[KEEP], revision = w->revision;
	for (int i = 0; i < 12000; i++) { /* two minutes */
		is_written(w, i);
		fiber_sleep(10 * NS_PER_MS);
	}
	CHECK(w->places[0].calls[KEEP] - keeps < 1000);
	CHECK(w->revision > revision && w->revision - revision <= 11);
	fiber_sleep(20 * NS_PER_S);
	keeps = w->places[0].calls[KEEP], revision = w->revision;
	CHECK_OK(mirror_flush(w->m));
	fiber_sleep(600 * NS_PER_S);
	CHECK(w->places[0].calls[KEEP] == keeps && w->revision == revision);
}

MIRROR_TEST(2, a_new_engine_on_a_volume_at_rest_costs_one_swap_and_one_keepsake)
{
	marks_begin(w);
	is_written(w, 1);
	fiber_sleep(10 * NS_PER_S);
	uint64_t keeps = w->places[0].calls[KEEP], revision = w->revision;
	mirror_again(w);
	fiber_sleep(120 * NS_PER_S);
	CHECK_EQ(w->places[0].calls[KEEP], keeps + 1);
	CHECK_EQ(w->revision, revision + 1);
}

MIRROR_TEST(2, a_mark_that_reached_only_one_replica_makes_no_other_stale)
{
	marks_begin(w);
	fiber_sleep(NS_PER_S);
	for (int i = 0; i < 3; i++) {
		writes(w, 0, BLOCK, 1); /* an engine's first one waits for its mark */
		caching_begins(w);
		w->places[1].answer[KEEP] = OXE_CLOSED;
		writes(w, 0, BLOCK, 1);
		fiber_sleep(NS_PER_S);
		mirror_close(w->m);
		w->places[1].answer[KEEP] = w->places[1].away = false;
		uint64_t epoch = w->view.epoch;
		mirror_up(w);
		serves(w);
		fiber_sleep(5 * NS_PER_S);
		CHECK_EQ(w->view.epoch, epoch + 1);
	}
}

MIRROR_TEST(2, a_replica_that_went_back_while_it_was_absent_is_compared_whole)
{
	static struct image image;
	image_take(w, 0, &image);
	fiber_sleep(10 * NS_PER_S); /* no intent is left */
	goes_away(w, 0);
	image_restore(w, 0, &image);
	mirror_again(w);
	w->places[0].away = false;
	is_resynced(w, 0, 2);
}

MIRROR_TEST(2, a_replica_that_returns_as_it_left_is_resynced_only_where_it_missed_writes)
{
	struct mirror_status status;
	marks_begin(w);
	writes(w, 0, VOLUME_BYTES, 1);
	fiber_sleep(10 * NS_PER_S);
	goes_away(w, 0);
	is_written(w, 2);
	mirror_again(w);
	comes_back(w, 0);
	mirror_status(w->m, &status);
	CHECK(status.copies[0].compared_bytes < MiB);
	CHECK(copy_reads_as(w, 0, 0, 2));
}

/* Every region has an intent, and a mark follows all of these writes. */
static void all_is_written_and_marked(struct world *w)
{
	marks_begin(w);
	overwrites_all(w, 1);
	CHECK_OK(mirror_flush(w->m));
}

MIRROR_TEST(3, a_replica_that_dies_under_load_is_compared_only_where_writes_followed_the_last_mark)
{
	all_is_written_and_marked(w);
	lists_are_trimmed(w);
	writes(w, MiB + 3 * BLOCK, BLOCK, 2);
	writes(w, MiB + 5 * BLOCK + 512, 512, 3);
	w->places[2].away = true;
	copy_changes(w, 2, MiB + 3 * BLOCK, 1); /* as a power cut may leave it */
	writes(w, 3 * MiB, BLOCK, 4);		/* under way when it leaves */
	CHECK(regions_count(&w->view.replicas[2].missed) == VOLUME_BYTES / MiB);
	comes_back(w, 2);
	CHECK_EQ(copy_status(w, 2).compared_bytes, 4 * BLOCK);
	CHECK_EQ(copy_status(w, 2).filled_bytes, 2 * BLOCK);
	CHECK(copy_reads_as(w, 2, MiB + 3 * BLOCK, 2) && copy_reads_as(w, 2, 3 * MiB, 4));
}

MIRROR_TEST(3, a_replica_that_returns_without_the_last_floor_is_compared_wherever_there_were_intents)
{
	const struct uuid id = an_id(VOLUME_ID);
	struct keepsake *k = mem_alloc(sizeof(*k));
	uint8_t note[POOL_NOTE_BYTES_MAX];
	uint32_t note_bytes;
	all_is_written_and_marked(w);
	w->places[2].away = true;
	/* As a copy of its disk, made after the mark had reached it and before the flush had ended. */
	CHECK_OK(pool_note_get(w->places[2].pool, &id, KEEPSAKE_NOTE, note, &note_bytes));
	CHECK_OK(keepsake_decode(note, note_bytes, k));
	k->view.progress.floor--;
	note_bytes = keepsake_encode(&k->view, "record", 6, note);
	CHECK_OK(pool_note_set(w->places[2].pool, &id, KEEPSAKE_NOTE, note, note_bytes));
	copy_diverges(w, 2, 2 * MiB, 0);
	writes(w, 0, BLOCK, 2);
	comes_back(w, 2);
	CHECK(copy_reads_as(w, 2, 2 * MiB, 1) && copy_reads_as(w, 2, 0, 2));
	free(k);
}

MIRROR_TEST(3, a_replica_that_leaves_just_after_a_resync_is_compared_wherever_there_were_intents)
{
	all_is_written_and_marked(w);
	w->places[1].answer[WRITE] = OXE_NOSPC;
	CHECK_EQ(mirror_write(w->m, (const uint8_t[BLOCK]){0}, 0, BLOCK, 0), OXE_NOSPC);
	w->places[1].answer[WRITE] = 0;
	CHECK(reads_as(w, 0, BLOCK, 1)); /* which waits for the resync */
	w->places[2].away = true;
	writes(w, 3 * MiB, BLOCK, 4);
	comes_back(w, 2);
	CHECK(copy_status(w, 2).compared_bytes >= MiB);
}

MIRROR_TEST(3, a_write_does_not_wait_for_a_replica_whose_node_refuses_connections)
{
	w->skips_grace_if_refused = true;
	all_is_written_and_marked(w);
	w->places[2].away = w->places[2].refuses = true;
	fiber_sleep(NS_PER_S);
	CHECK(reads_as(w, 0, BLOCK, 1) && all_are_members(w)); /* nothing needs it yet */
	uint64_t begin_ns = rt_now_ns(rt_current());
	writes(w, 0, BLOCK, 2);
	CHECK(rt_now_ns(rt_current()) - begin_ns < 100 * NS_PER_MS);
	waits_for(w, one_is_out);

	/* The second would leave no majority in sync, and the whole cluster may be going down. */
	w->places[1].away = w->places[1].refuses = true;
	begin_ns = rt_now_ns(rt_current());
	writes(w, 0, BLOCK, 3);
	CHECK(rt_now_ns(rt_current()) - begin_ns >= 2 * NS_PER_S);
}

MIRROR_TEST(3, a_flush_after_durable_writes_flushes_no_replica)
{
	static const _Alignas(BLOCK) uint8_t block[BLOCK] = {1};
	caching_begins(w);
	CHECK_OK(mirror_flush(w->m)); /* for an earlier engine's writes */
	CHECK_EQ(w->places[1].calls[FLUSH], 1);
	CHECK_OK(mirror_write(w->m, block, 0, BLOCK, VOL_FUA));
	CHECK_OK(mirror_flush(w->m));
	CHECK_EQ(w->places[1].calls[FLUSH], 1);
	CHECK_OK(mirror_trim(w->m, 0, BLOCK));
	CHECK_OK(mirror_flush(w->m));
	CHECK_EQ(w->places[1].calls[FLUSH], 2);
	writes(w, 0, BLOCK, 2);
	CHECK_OK(mirror_flush(w->m));
	CHECK_EQ(w->places[1].calls[FLUSH], 3);

	struct mirror *deposed = w->m;
	mirror_up(w);
	serves(w);
	writes(w, 0, BLOCK, 3);
	CHECK_ERR(mirror_flush(deposed), OXE_FENCED);
	mirror_close(deposed);
}

static void first_block_write(void *arg)
{
	struct world *w = arg;
	writes(w, 0, BLOCK, 2);
	w->alone++;
}

MIRROR_TEST(3, a_write_that_has_to_be_durable_only_on_its_retry_is_repeated_on_all_replicas)
{
	second_is_local(w);
	writes(w, 0, BLOCK, 1);
	w->places[2].away = true;
	fiber_spawn_big(rt_current(), "write", first_block_write, w);
	fiber_sleep(NS_PER_MS * 10);
	const uint64_t calls = w->places[0].calls[WRITE], cached = w->places[0].cached_changes;
	w->places[1].away = true;
	while (copy_status(w, 1).session == MIRROR_OPEN)
		fiber_sleep(NS_PER_MS);
	w->places[2].away = false;
	while (copy_status(w, 2).session != MIRROR_OPEN)
		fiber_sleep(NS_PER_MS);
	fiber_sleep(NS_PER_MS * 10);
	w->places[1].away = false;
	while (!w->alone)
		fiber_sleep(NS_PER_MS);
	CHECK(w->places[0].calls[WRITE] == calls + 1 && w->places[0].cached_changes == cached);
}

MIRROR_TEST(2, a_dead_replica_that_only_the_metastore_can_remove_keeps_its_grace)
{
	w->skips_grace_if_refused = true;
	all_is_written_and_marked(w);
	w->places[1].away = w->places[1].refuses = true;
	const uint64_t begin_ns = rt_now_ns(rt_current());
	writes(w, 0, BLOCK, 2);
	CHECK(rt_now_ns(rt_current()) - begin_ns >= 2 * NS_PER_S);
}

MIRROR_TEST(3, a_replica_that_is_only_silent_keeps_its_grace)
{
	w->skips_grace_if_refused = true;
	all_is_written_and_marked(w);
	w->places[2].away = true;
	const uint64_t begin_ns = rt_now_ns(rt_current());
	writes(w, 0, BLOCK, 2);
	CHECK(rt_now_ns(rt_current()) - begin_ns >= 2 * NS_PER_S);
}

MIRROR_TEST(2, a_replica_that_went_back_to_before_a_snapshot_does_not_take_it_away)
{
	static struct image image;
	struct uuid id = an_id(LAYER);
	image_take(w, 0, &image);
	image.value = 2;
	CHECK_OK(pool_note_get(w->places[0].pool, mirror_volume_id(w->m), KEEPSAKE_NOTE, image.notes[0],
			       &image.note_bytes[0]));
	snapshot(w, LAYER, "one");
	mirror_close(w->m);
	w->view.progress.floor = 0;
	CHECK_OK(snapshot_delete(w->places[0].pool, &id));
	image_restore(w, 0, &image);
	w->places[0].away = false;
	mirror_up(w);
	is_resynced(w, 0, 2);
	CHECK(strcmp(snapshots(w), "one") == 0);
}

static void is_salvaged_for_the_next_engine(struct world *w, uint32_t index)
{
	CHECK_OK(mirror_salvage_and_stop(w->m, &w->places[index].pool_id));
	CHECK_ERR(mirror_wait(w->m, 0), OXE_FENCED);
	mirror_again(w);
}

MIRROR_TEST(1, the_only_replica_that_went_back_is_told_by_the_view_and_waits_for_a_salvage)
{
	static struct image image;
	struct mirror_status status;
	struct mirror_loss loss;
	image_take(w, 0, &image);
	fiber_sleep(2 * NS_PER_S);
	mirror_close(w->m);
	image_restore(w, 0, &image);
	w->places[0].away = false;
	mirror_up(w);
	stays_unavailable(w, &status);
	CHECK_EQ(status.copies[0].session, MIRROR_STALE);
	CHECK_OK(mirror_salvage_look(w->m, &w->places[0].pool_id, &loss));
	CHECK(loss.is_stale && !loss.is_alone);
	is_salvaged_for_the_next_engine(w, 0);
	CHECK(reads_as(w, 0, BLOCK, 1));
	mirror_again(w);
	CHECK(reads_as(w, 0, BLOCK, 1));
}

MIRROR_TEST(2, a_stale_replica_is_not_served_in_place_of_one_that_is_offline)
{
	static struct image image;
	struct mirror_status status;
	image_take(w, 0, &image);
	fiber_sleep(2 * NS_PER_S);
	mirror_close(w->m);
	image_restore(w, 0, &image);
	w->places[0].away = false;
	w->places[1].away = true;
	mirror_up(w);
	stays_unavailable(w, &status);
	w->places[1].away = false;
	is_resynced(w, 0, 2);
}

static void stale_replica_is_served_and_the_other_returns(struct world *w)
{
	static struct image image;
	struct mirror_status status;
	image_take(w, 0, &image);
	mirror_close(w->m);
	w->view.progress.floor = 0; /* there is no witness */
	image_restore(w, 0, &image);
	w->places[0].away = false;
	w->places[1].away = true;
	mirror_up(w);
	is_written(w, 3);
	mirror_again(w);
	w->places[1].away = false;
	stays_unavailable(w, &status);
	CHECK(status.copies[1].is_ahead && copy_reads_as(w, 1, 0, 2));
	mirror_close(w->m);
	w->places[1].away = true;
	mirror_up(w);
	stays_unavailable(w, &status); /* the view knows it now */
	w->places[1].away = false;
	fiber_sleep(5 * NS_PER_S);
}

MIRROR_TEST(2, a_replica_that_returns_with_later_writes_is_not_overwritten_and_can_be_salvaged)
{
	stale_replica_is_served_and_the_other_returns(w);
	is_salvaged_for_the_next_engine(w, 1);
	is_resynced(w, 0, 2);
}

MIRROR_TEST(2, a_replica_that_returns_with_later_writes_is_overwritten_when_the_other_is_salvaged)
{
	stale_replica_is_served_and_the_other_returns(w);
	is_salvaged_for_the_next_engine(w, 0);
	is_resynced(w, 1, 3);
}

/* The view lists both, though the first has missed a write since. */
static void store_goes_back(struct world *w)
{
	static struct view old;
	marks_begin(w);
	is_written(w, 1);
	old = w->view;
	for (int i = 0; i < 10; i++)
		mirror_again(w);
	goes_away(w, 0);
	is_written(w, 2);
	w->view = old;
	w->revision += 100;
}

MIRROR_TEST(2, a_view_that_went_back_is_replaced_by_the_one_that_the_replicas_keep)
{
	store_goes_back(w);
	mirror_close(w->m);
	w->places[0].away = false;
	engines_run(w);
	is_resynced(w, 0, 2);
	CHECK_EQ(w->view.progress.restored_epoch, 0);
}

/* The first replica was replaced by the third. The restored view names the first two, and the second's disk has forgotten that, too. */
MIRROR_TEST(2, a_replica_that_went_back_with_the_view_does_not_leave_a_removed_one_in_sync)
{
	static struct image image;
	static struct view old;
	image_take(w, 1, &image);
	goes_away(w, 1);
	comes_back(w, 1);
	waits_for(w, all_are_members);
	fiber_sleep(10 * NS_PER_S);
	old = w->view;
	CHECK_OK(mirror_copy_forget(w->m, &w->places[0].pool_id, 0));
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	waits_for(w, all_are_members);
	is_written(w, 3);
	mirror_close(w->m);
	w->view = old;
	w->revision += 100;
	image_restore(w, 1, &image);
	w->places[1].away = false;
	engines_run(w);
	is_resynced(w, 1, 3);
}

MIRROR_TEST(1, a_forgotten_view_is_found_after_engines_have_used_up_its_epoch)
{
	static struct view old;
	marks_begin(w);
	is_written(w, 1);
	old = w->view;
	CHECK_OK(mirror_copy_add(w->m, &w->places[1].pool_id));
	waits_for(w, all_are_members);
	is_written(w, 2);
	goes_away(w, 0);
	is_written(w, 3);
	mirror_close(w->m);
	const uint64_t epoch = w->view.epoch;
	w->view = old;
	w->revision += 100;
	while (w->view.epoch <= epoch) {
		mirror_up(w);
		fiber_sleep(NS_PER_S);
		mirror_close(w->m);
	}
	w->places[0].away = false;
	engines_run(w);
	is_resynced(w, 0, 3);
}

MIRROR_TEST(2, after_the_view_went_back_a_member_that_is_offline_is_waited_for_by_every_engine)
{
	struct mirror_status status;
	store_goes_back(w);
	mirror_close(w->m);
	w->places[0].away = false;
	w->places[1].away = true;
	for (int i = 0; i < 5; i++) {
		engines_run(w);
		stays_unavailable(w, &status);
		CHECK(status.view_was_restored && status.awaited == 2);
		mirror_close(w->m);
	}
	w->places[1].away = false;
	engines_run(w);
	is_resynced(w, 0, 2);
}

MIRROR_TEST(2, after_the_view_went_back_a_replica_that_cannot_report_its_own_is_waited_for)
{
	struct mirror_status status;
	static struct view old;
	marks_begin(w);
	old = w->view;
	goes_away(w, 0);
	is_written(w, 2);
	mirror_close(w->m);
	w->view = old;
	w->places[0].away = false;
	w->places[1].is_old = true;
	engines_run(w);
	stays_unavailable(w, &status);
	CHECK(status.view_was_restored && status.awaited == 2);
	is_salvaged_for_the_next_engine(w, 1);
	is_resynced(w, 0, 2);
}

MIRROR_TEST(2, a_view_that_went_back_unnoticed_stops_the_volume_when_the_witness_returns)
{
	static struct view old;
	struct mirror_status status;
	marks_begin(w);
	is_written(w, 1);
	old = w->view;
	goes_away(w, 0);
	for (int i = 0; i < 10; i++)
		mirror_again(w);
	is_written(w, 2);
	mirror_close(w->m);
	w->view = old;
	w->places[0].away = false;
	w->places[1].away = true;
	engines_run(w);
	is_written(w, 3);
	w->places[1].away = false;
	fiber_sleep(5 * NS_PER_S);
	CHECK_ERR(mirror_wait(w->m, 0), OXE_FENCED);
	mirror_close(w->m);
	engines_run(w);
	stays_unavailable(w, &status);
	CHECK(status.copies[1].is_ahead && copy_reads_as(w, 0, 0, 3) && copy_reads_as(w, 1, 0, 2));
	is_salvaged_for_the_next_engine(w, 1);
	is_resynced(w, 0, 2);
}

MIRROR_TEST(2, an_image_from_before_there_were_marks_is_stale_without_another_write)
{
	struct uuid id = an_id(VOLUME_ID);
	is_written(w, 2);
	fiber_sleep(10 * NS_PER_S);
	marks_begin(w);
	fiber_sleep(NS_PER_S);
	mirror_close(w->m);
	copy_changes(w, 0, 0, 1);
	CHECK_OK(pool_note_set(w->places[0].pool, &id, KEEPSAKE_NOTE, "", 0));
	mirror_up(w);
	is_resynced(w, 0, 2);
}

/* No replica was opened under the forgotten epoch, so none refuses the new engine. */
MIRROR_TEST(2, a_view_that_went_back_by_one_epoch_is_told_by_the_keepsakes_alone)
{
	static struct view old;
	marks_begin(w);
	old = w->view;
	w->places[2].away = true;
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	is_written(w, 1);
	CHECK_EQ(w->view.epoch, old.epoch + 1);
	mirror_close(w->m);
	w->view = old;
	engines_run(w);
	CHECK_EQ(w->view.replica_count, 3);
}

MIRROR_TEST(2, a_running_engine_puts_its_view_back_when_the_store_went_back)
{
	store_goes_back(w);
	if (test_is_cow()) /* its floor is recorded by now, and only the next swap tells */
		is_written(w, 2);
	fiber_sleep(5 * NS_PER_S);
	CHECK(one_is_out(w));
	w->places[0].away = false;
	is_resynced(w, 0, 2);
}

/* Behind the mirror's back. */
static void marks_edit(struct world *w, uint32_t index, void (*edit)(struct view_progress *progress))
{
	static struct keepsake k;
	struct uuid id = an_id(VOLUME_ID);
	uint8_t bytes[KEEPSAKE_BYTES_MAX];
	uint32_t len_bytes;
	CHECK_OK(pool_note_get(w->places[index].pool, &id, KEEPSAKE_NOTE, bytes, &len_bytes));
	CHECK_OK(keepsake_decode(bytes, len_bytes, &k));
	edit(&k.view.progress);
	len_bytes = keepsake_encode(&k.view, k.record, k.record_bytes, bytes);
	CHECK_OK(pool_note_set(w->places[index].pool, &id, KEEPSAKE_NOTE, bytes, len_bytes));
}

static void floor_forget(struct view_progress *progress)
{
	progress->floor = 0;
}

static void mark_advance(struct view_progress *progress)
{
	progress->mark += 1000;
}

/* Only the claim changes the view. */
static void starts_with_all_in_sync(struct world *w)
{
	uint64_t epoch = w->view.epoch;
	mirror_up(w);
	serves(w);
	fiber_sleep(10 * NS_PER_S);
	CHECK_EQ(w->view.epoch, epoch + 1);
}

MIRROR_TEST(2, a_replica_that_has_the_last_mark_and_missed_only_the_floor_is_not_stale)
{
	marks_begin(w);
	is_written(w, 1);
	fiber_sleep(10 * NS_PER_S);
	mirror_close(w->m);
	marks_edit(w, 0, floor_forget);
	w->view.progress.floor = 0;
	w->places[1].open_ns = NS_PER_S;
	starts_with_all_in_sync(w);
}

MIRROR_TEST(2, a_replica_behind_release_0_1_0_is_not_stale_for_reporting_no_mark)
{
	marks_begin(w);
	is_written(w, 1);
	fiber_sleep(10 * NS_PER_S);
	mirror_close(w->m);
	w->places[1].is_old = true;
	starts_with_all_in_sync(w);
}

MIRROR_TEST(2, an_engine_that_finds_a_mark_which_it_never_gave_went_back_in_time_and_ends)
{
	struct mirror_status status;
	marks_begin(w);
	is_written(w, 1);
	fiber_sleep(10 * NS_PER_S);
	marks_edit(w, 0, mark_advance);
	w->places[0].away = true;
	replica_tell_lost(w->places[0].replica);
	fiber_sleep(NS_PER_MS);
	w->places[0].away = false;
	fiber_sleep(NS_PER_S);
	mirror_status(w->m, &status);
	CHECK(status.was_fenced);
}

MIRROR_TEST(2, an_engine_that_cannot_repair_a_restored_store_of_views_still_closes)
{
	store_goes_back(w);
	mirror_close(w->m);
	w->places[0].away = false;
	w->places[0].open_ns = w->places[1].open_ns = NS_PER_S;
	w->swap_ns = 100 * NS_PER_MS;
	mirror_up(w);
	fiber_sleep(500 * NS_PER_MS); /* it has claimed the volume */
	w->swaps_are_in_doubt = true;
	CHECK_ERR(mirror_wait(w->m, rt_now_ns(rt_current()) + 60 * NS_PER_S), OXE_FENCED);
	mirror_close(w->m);
	w->swaps_are_in_doubt = false;
	engines_run(w);
	is_resynced(w, 0, 2);
}

/* ---- a second fault in the middle of a repair ---------------------------------------------------------------------------------- */

MIRROR_TEST(3, a_scrub_repairs_nothing_from_a_read_that_does_not_match_its_checksum)
{
	writes(w, 0, CHUNK, 1);
	copy_changes(w, 2, 0, 9);
	w->places[0].garbles_reads = true;
	scrubs(w);
	CHECK(scrubbed.finding_count == 1 && !scrubbed.findings[0].is_repaired);
	CHECK(copy_reads_as(w, 2, 0, 9));
}

MIRROR_TEST(3, a_scrub_repeats_a_repair_that_a_lost_connection_interrupted)
{
	writes(w, 0, CHUNK, 1);
	copy_changes(w, 2, 0, 9);
	w->places[2].answer[WRITE] = OXE_INDOUBT;
	const uint64_t calls = w->places[2].calls[WRITE];
	mirror_scrub_start(w->m, 0);
	while (w->places[2].calls[WRITE] == calls)
		fiber_sleep(NS_PER_MS);
	w->places[2].answer[WRITE] = 0;
	waits_for(w, scrub_is_over);
	CHECK(scrubbed.repaired_bytes && !scrubbed.left_bytes);
	CHECK(copy_reads_as(w, 2, 0, 1));
}

static void resync_is_refused(struct world *w, int err)
{
	writes(w, 0, BLOCK, 2);
	mirror_close(w->m);
	copy_changes(w, 1, 0, 9);
	w->places[1].answer[WRITE] = err;
	mirror_up(w);
	CHECK(reads_as(w, 0, BLOCK, 2));
	fiber_sleep(5 * NS_PER_S);
	w->places[1].answer[WRITE] = 0;
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 1, 0, 2));
}

MIRROR_TEST(2, a_replica_that_differs_and_refuses_its_resync_does_not_stay_in_sync_as_it_is)
{
	resync_is_refused(w, OXE_NOSPC);
	resync_is_refused(w, OXE_IO);
	resync_is_refused(w, OXE_CORRUPT);
}

MIRROR_TEST(2, no_replica_is_marked_failed_while_the_one_that_stays_cannot_be_flushed)
{
	writes(w, 0, BLOCK, 1);
	w->places[0].answer[FLUSH] = OXE_IO;
	w->places[1].away = true;
	fiber_sleep(20 * NS_PER_S);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 2);
	w->places[0].answer[FLUSH] = 0;
	waits_for(w, one_is_out);
}

MIRROR_TEST(3, a_replica_that_keeps_reconnecting_does_not_prolong_the_grace_of_a_silent_one)
{
	writes(w, 0, BLOCK, 1);
	w->places[1].answer[PING] = OXE_INDOUBT;
	w->places[2].away = true;
	fiber_sleep(5 * NS_PER_S);
	CHECK(w->view.replicas[1].role == VIEW_MEMBER && w->view.replicas[2].role == VIEW_ABSENT);
}

static void power_goes_after_the_seal(void *arg)
{
	struct world *w = arg;
	fiber_sleep(200 * NS_PER_MS);
	loses_power(w, 1, 0, 2);
	w->places[1].away = false;
}

MIRROR_TEST(2, a_replica_that_made_a_snapshot_before_it_lost_power_is_not_rebuilt_for_it)
{
	uint64_t epoch = w->view.epoch;
	writes(w, 0, BLOCK, 2);
	w->places[1].is_unheard = true;
	w->places[1].open_ns = 500 * NS_PER_MS;
	fiber_spawn_big(rt_current(), "power", power_goes_after_the_seal, w);
	snapshot(w, LAYER, "s");
	waits_for(w, nobody_may_lack);
	CHECK_EQ(w->view.epoch, epoch);
	CHECK(snapshot_is(w, 1, LAYER, 2));
}

MIRROR_TEST(3, an_offline_replica_that_lost_power_causes_no_resync_of_the_others)
{
	writes(w, 0, BLOCK, 1);
	loses_power(w, 2, 0, 0);
	waits_for(w, one_is_out);
	uint64_t reads = w->places[0].calls[READ];
	comes_back(w, 2);
	CHECK_EQ(w->places[0].calls[READ], reads);
	CHECK(copy_reads_as(w, 2, 0, 1));
}

static void write_and_count(void *arg)
{
	struct world *w = arg;
	writes(w, 0, BLOCK, 1);
	w->alone++;
}

MIRROR_TEST(1, no_more_requests_are_inside_than_the_bound_and_the_rest_follow)
{
	struct mirror_status status;
	w->places[0].away = true;
	for (uint32_t i = 0; i < MIRROR_REQUESTS_MAX + 2; i++)
		fiber_spawn(rt_current(), "write", write_and_count, w);
	fiber_sleep(5 * NS_PER_S);
	mirror_status(w->m, &status);
	CHECK_EQ(status.held_requests, MIRROR_REQUESTS_MAX);
	w->places[0].away = false;
	fiber_sleep(30 * NS_PER_S);
	CHECK_EQ(w->alone, MIRROR_REQUESTS_MAX + 2);
}

MIRROR_TEST(2, writes_that_wait_for_the_minimum_do_not_keep_a_damaged_replica_from_being_rebuilt)
{
	writes(w, 0, MiB, 1);
	mirror_policy_set(w->m, (struct mirror_policy){.min_in_sync = 2});
	fiber_sleep(NS_PER_S);
	w->places[1].answer[WRITE] = OXE_CORRUPT;
	for (uint32_t i = 0; i < 2 * MIRROR_REQUESTS_MAX; i++)
		fiber_spawn(rt_current(), "write", write_and_count, w);
	while (all_are_members(w))
		fiber_sleep(NS_PER_MS);
	w->places[1].answer[WRITE] = 0;
	fiber_sleep(300 * NS_PER_S);
	CHECK_EQ(w->alone, 2 * MIRROR_REQUESTS_MAX);
	CHECK(all_are_members(w));
}

static void snapshot_unanswered(void *arg)
{
	struct world *w = arg;
	const struct uuid id = an_id(LAYER);
	CHECK(mirror_snapshot(w->m, &id, "s", NULL) != 0);
}

/* To a size with larger regions. */
static void growth_unanswered(void *arg)
{
	struct world *w = arg;
	CHECK(mirror_grow(w->m, 64 * GiB) != 0);
}

static bool one_is_reserved(struct world *w)
{
	return view_reserved(&w->view) != 0;
}

static void starts_with_minimum(struct world *w, uint32_t min_in_sync)
{
	mirror_up(w);
	mirror_policy_set(w->m, (struct mirror_policy){.min_in_sync = min_in_sync});
	fiber_sleep(NS_PER_S);
}

/* A write reaches only the first of two in-sync replicas. Then each has an engine to itself, which gets `order` and never ends its rebuild. */
static void replicas_that_differ_are_reserved_in_turn(struct world *w, void (*order)(void *w))
{
	writes(w, 0, BLOCK, 1);
	goes_away(w, 2);
	writes(w, BLOCK, BLOCK, 3); /* for the rebuild to read */
	w->places[1].is_stuck = true;
	fiber_spawn_big(rt_current(), "write", write_cut_short, w);
	fiber_sleep(10 * NS_PER_MS);
	w->places[1].away = true;
	mirror_close(w->m);
	CHECK(copy_reads_as(w, 0, 0, 2) && copy_reads_as(w, 1, 0, 1));

	w->places[1].is_stuck = w->places[2].away = false;
	for (uint32_t i = 0; i < 2; i++) {
		w->places[i].away = false;
		w->places[i].answer[LAYER_READ] = OXE_BUSY;
		w->places[!i].away = true;
		starts_with_minimum(w, 2);
		waits_for(w, one_is_reserved);
		if (order)
			fiber_spawn_big(rt_current(), "order", order, w);
		fiber_sleep(10 * NS_PER_S); /* ten times as long as a region takes to be idle */
		CHECK_EQ(view_reserved(&w->view), 1u << !i);
		mirror_close(w->m);
		w->places[i].answer[LAYER_READ] = 0;
	}

	w->places[0].away = false;
	mirror_up(w);
	waits_for(w, nobody_may_lack);
	CHECK(copy_reads_as(w, 0, 0, 2) == copy_reads_as(w, 1, 0, 2));
}

MIRROR_TEST(3, no_intent_is_cleared_while_a_replica_is_reserved)
{
	replicas_that_differ_are_reserved_in_turn(w, NULL);
}

MIRROR_TEST(3, growth_clears_no_intent_while_a_replica_is_reserved)
{
	replicas_that_differ_are_reserved_in_turn(w, growth_unanswered);
}

/* Both would have it, each with other content, and the next engine would take it for whole. */
MIRROR_TEST(3, no_snapshot_is_taken_while_a_replica_is_reserved)
{
	replicas_that_differ_are_reserved_in_turn(w, snapshot_unanswered);
	CHECK_EQ(strlen(snapshots(w)), 0);
}

MIRROR_TEST(3, a_replica_that_went_back_gets_no_mark_that_would_hide_it_from_a_reserved_one)
{
	static struct image image;
	goes_away(w, 2);
	image_take(w, 0, &image);
	fiber_sleep(10 * NS_PER_S); /* the last intent is cleared */
	mirror_close(w->m);
	w->view.progress.floor = 0; /* the view is no witness */
	image_restore(w, 0, &image);

	w->places[0].away = w->places[2].away = false;
	w->places[0].answer[LAYER_READ] = OXE_BUSY;
	w->places[1].away = true;
	starts_with_minimum(w, 2);
	waits_for(w, one_is_reserved);
	fiber_sleep(10 * NS_PER_S);
	CHECK(one_is_reserved(w));
	mirror_close(w->m);

	w->places[0].answer[LAYER_READ] = 0;
	w->places[1].away = false;
	mirror_up(w);
	is_resynced(w, 0, 2);
}

/* Any order to add a replica makes the engine reserve a silent one. */
static void placement_ordered(void *arg)
{
	struct world *w = arg;
	fiber_sleep(10 * NS_PER_S); /* until the engine has noticed the silence */
	(void)!mirror_copy_add(w->m, &w->places[0].pool_id);
}

/* No mark tells, because none is given meanwhile. */
MIRROR_TEST(3, a_replica_that_goes_back_while_another_is_reserved_is_found_stale)
{
	static struct image image;
	struct mirror_status status;
	goes_away(w, 2);
	image_take(w, 0, &image);
	fiber_sleep(10 * NS_PER_S);
	mirror_policy_set(w->m, (struct mirror_policy){.min_in_sync = 2});
	w->places[1].away = true;
	fiber_spawn_big(rt_current(), "order", placement_ordered, w);
	image_notes_take(w, 0, &image);
	waits_for(w, one_is_reserved);
	fiber_sleep(10 * NS_PER_S);

	image_restore(w, 0, &image);
	replica_tell_lost(w->places[0].replica);
	fiber_sleep(NS_PER_MS);
	w->places[0].away = false;
	fiber_sleep(10 * NS_PER_S);
	mirror_status(w->m, &status);
	CHECK_EQ(status.copies[0].session, MIRROR_STALE);
}

/* The reserved one may know of a floor that the engine does not. */
MIRROR_TEST(3, a_replica_that_is_rebuilt_beside_a_reserved_one_gets_the_mark_of_its_source)
{
	marks_begin(w);
	goes_away(w, 2);
	is_written(w, 1);
	mirror_policy_set(w->m, (struct mirror_policy){.min_in_sync = 3});
	w->m->progress.floor--; /* as if the second round had reached only the second replica */
	w->places[1].away = true;
	w->places[0].answer[LAYER_READ] = OXE_BUSY;
	fiber_spawn_big(rt_current(), "order", placement_ordered, w);
	waits_for(w, one_is_reserved);
	w->places[0].answer[LAYER_READ] = 0;
	w->places[2].away = false;
	fiber_sleep(30 * NS_PER_S);
	CHECK(one_is_reserved(w) && w->view.replicas[2].role == VIEW_MEMBER);
	CHECK_EQ(w->m->copies[2]->mark, w->m->copies[0]->mark);
}

/* Once the first is lost, the third would pass for the best there is, and a later engine would take it and the second for equal. */
MIRROR_TEST(3, a_replica_that_may_lack_writes_does_not_stay_in_sync_beside_a_reserved_one)
{
	mirror_policy_set(w->m, (struct mirror_policy){.min_in_sync = 3});
	writes(w, 0, BLOCK, 2);
	mirror_close(w->m);
	loses_power(w, 2, 0, 1);
	w->places[2].away = false;
	w->places[1].away = true;
	w->places[0].answer[READ] = w->places[0].answer[LAYER_READ] = OXE_BUSY; /* no resync ends */
	starts_with_minimum(w, 3);
	fiber_spawn_big(rt_current(), "order", placement_ordered, w);
	waits_for(w, one_is_reserved);
	CHECK(w->view.replicas[2].role != VIEW_MEMBER);
}

MIRROR_TEST(3, a_write_that_waits_for_the_minimum_is_done_again_after_a_salvage)
{
	writes(w, 0, BLOCK, 1);
	goes_away(w, 2);
	mirror_policy_set(w->m, (struct mirror_policy){.min_in_sync = 2});
	w->places[0].answer[LAYER_READ] = OXE_BUSY;
	w->places[1].answer[WRITE] = OXE_CORRUPT;
	fiber_spawn_big(rt_current(), "write", write_alone, w);
	fiber_sleep(10 * NS_PER_S);
	CHECK(!w->alone && copy_reads_as(w, 0, 0, 2));

	w->places[0].away = w->places[1].away = true;
	fiber_sleep(10 * NS_PER_S);
	w->places[2].away = false;
	fiber_sleep(10 * NS_PER_S);
	CHECK_OK(salvage(w, 2));
	w->places[1].answer[WRITE] = 0;
	w->places[1].away = false;
	waits_for(w, one_alone_is_done);
	CHECK(reads_as(w, 0, BLOCK, 2));
}

/* A restore that is under way has to begin again then. */
MIRROR_TEST(1, the_salvage_of_a_stale_member_changes_the_history)
{
	static struct image image;
	image_take(w, 0, &image);
	image_restore(w, 0, &image);
	replica_tell_lost(w->places[0].replica);
	fiber_sleep(NS_PER_MS);
	w->places[0].away = false;
	fiber_sleep(10 * NS_PER_S);
	const uint64_t history = mirror_history(w->m);
	CHECK_OK(salvage(w, 0));
	CHECK(reads_as(w, 0, BLOCK, 1) && mirror_history(w->m) != history);
}

/* The layers that are kept for the dropped replica cannot be merged until the store has the view. */
MIRROR_TEST(3, a_full_pool_is_waited_for_only_once_while_the_store_of_views_is_away)
{
	uint8_t data[BLOCK] = {1};
	w->skips_grace_if_refused = true; /* and the majority rule */
	marks_begin(w);
	fiber_sleep(NS_PER_S);
	is_written(w, 1);
	fiber_sleep(60 * NS_PER_S); /* the floor is recorded */
	w->swaps_are_in_doubt = w->places[2].away = true;
	is_written(w, 2);
	CHECK(w->m->majority.is_recording);

	w->places[0].answer[WRITE] = OXE_NOSPC;
	CHECK_ERR(mirror_write(w->m, data, 0, BLOCK, 0), OXE_NOSPC);
	const uint64_t began_ns = rt_now_ns(rt_current());
	CHECK_ERR(mirror_write(w->m, data, 0, BLOCK, 0), OXE_NOSPC);
	CHECK(rt_now_ns(rt_current()) - began_ns < NS_PER_S);
}

/* Removing it would need the store of views, which may be away. */
MIRROR_TEST(3, a_replica_that_the_majority_needs_stays_although_it_lost_power_during_a_snapshot)
{
	w->skips_grace_if_refused = true; /* and the majority rule */
	marks_begin(w);
	goes_away(w, 2);
	is_written(w, 1);
	fiber_sleep(10 * NS_PER_S);
	CHECK(w->view.has_majority_rule && !w->m->majority.is_recording);
	const uint64_t epoch = w->view.epoch;
	writes(w, 0, BLOCK, 2);
	w->places[1].answer[SEAL] = OXE_CLOSED;
	sim_at(w->sim, sim_now_ns(w->sim) + 500 * NS_PER_MS, second_is_back_without_its_last_write, w);
	snapshot(w, LAYER, "s");
	CHECK_EQ(w->view.epoch, epoch);
	CHECK(snapshot_is(w, 0, LAYER, 2) && snapshot_is(w, 1, LAYER, 2));
}

/* The third leaves with the first try, which lacks the later write. */
MIRROR_TEST(3, a_snapshot_is_taken_again_by_the_majority_although_a_dropped_replica_has_made_it)
{
	w->skips_grace_if_refused = true; /* and the majority rule */
	marks_begin(w);
	is_written(w, 1);
	fiber_sleep(60 * NS_PER_S); /* the floor is recorded */
	caching_begins(w);
	writes(w, 0, BLOCK, 2);
	w->swaps_are_in_doubt = w->places[2].is_unheard = true;
	w->places[1].answer[SEAL] = OXE_CLOSED;
	sim_at(w->sim, sim_now_ns(w->sim) + 500 * NS_PER_MS, second_is_back_without_its_last_write, w);
	fiber_spawn_big(rt_current(), "snapshot", snapshot_alone, w);
	while (w->places[2].is_unheard)
		fiber_sleep(NS_PER_US);
	w->places[2].away = true;
	writes(w, 0, BLOCK, 3);
	waits_for(w, one_alone_is_done);
	CHECK(snapshot_is(w, 0, LAYER, 3) && snapshot_is(w, 2, LAYER, 2));

	w->swaps_are_in_doubt = false;
	waits_for(w, one_is_out);
	comes_back(w, 2);
	for (uint32_t i = 0; i < 3; i++)
		CHECK(snapshot_is(w, i, LAYER, 3));
	nothing_differs(w);
}

/* If it took the old one for the new, it would be admitted with neither, and the next engine would drop the snapshot everywhere. */
MIRROR_TEST(2, a_snapshot_survives_although_a_rebuilding_replica_has_an_older_one_of_its_id)
{
	const struct uuid id = an_id(LAYER);
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "s");
	goes_away(w, 1);
	CHECK_OK(mirror_layer_delete(w->m, &id));
	writes(w, 0, BLOCK, 2);
	w->places[0].sums_ns = 10 * NS_PER_S; /* the members are verified before it loses a layer */
	mirror_close(w->m);
	view_replica_unknown(&w->view.replicas[1]); /* as after a day away */
	w->places[1].away = false;
	mirror_up(w);
	fiber_sleep(5 * NS_PER_S);
	CHECK_EQ(view_count(&w->view, VIEW_JOINING), 1);

	snapshot(w, LAYER, "s");
	w->places[0].sums_ns = 0;
	waits_for(w, all_are_members);
	mirror_again(w);
	CHECK_STR(snapshots(w), "s");
	CHECK(snapshot_is(w, 0, LAYER, 2) && snapshot_is(w, 1, LAYER, 2));
}

MIRROR_TEST(2, a_snapshot_from_an_interrupted_rebuild_is_replaced_if_its_id_was_used_again)
{
	const struct uuid id = an_id(LAYER);
	struct snapshot_info info;
	goes_away(w, 1);
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, BLOCK, 2);
	w->places[1].layers_ns = 100 * NS_PER_MS;
	w->places[1].away = false;
	while (layer_get_any(w->places[1].pool, &id, &info) != 0)
		fiber_sleep(NS_PER_MS);
	goes_away(w, 1);
	CHECK_OK(mirror_layer_delete(w->m, &id));
	fiber_sleep(5 * NS_PER_S);
	snapshot(w, LAYER, "s");
	comes_back(w, 1);
	CHECK(copy_reads_as(w, 1, 0, 2));
	CHECK(snapshot_is(w, 1, LAYER, 2));
}

MIRROR_TEST(2, a_snapshot_made_unheard_survives_although_a_rebuilding_replica_has_an_older_one)
{
	const struct uuid id = an_id(LAYER);
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "s");
	goes_away(w, 1);
	CHECK_OK(mirror_layer_delete(w->m, &id));
	writes(w, 0, BLOCK, 2);
	w->places[0].sums_ns = 10 * NS_PER_S;
	mirror_close(w->m);
	view_replica_unknown(&w->view.replicas[1]);
	w->places[1].away = false;
	mirror_up(w);
	fiber_sleep(5 * NS_PER_S);
	CHECK_EQ(view_count(&w->view, VIEW_JOINING), 1);

	w->places[0].is_unheard = true;
	w->places[0].sums_ns = 0;
	snapshot(w, LAYER, "s");
	waits_for(w, all_are_members);
	mirror_again(w);
	CHECK_STR(snapshots(w), "s");
	CHECK(snapshot_is(w, 0, LAYER, 2) && snapshot_is(w, 1, LAYER, 2));
}

MIRROR_TEST(2, a_returning_replicas_snapshot_of_the_same_id_and_another_size_is_replaced)
{
	const struct uuid id = an_id(LAYER);
	w->absent_max_ns = NS_PER_S;
	mirror_again(w);
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "s");
	goes_away(w, 1);
	CHECK_OK(mirror_layer_delete(w->m, &id));
	fiber_sleep(10 * NS_PER_S);
	CHECK_OK(mirror_grow(w->m, 2 * VOLUME_BYTES));
	snapshot(w, LAYER, "s");
	comes_back(w, 1);
	struct snapshot_info info;
	CHECK_OK(layer_get_any(w->places[1].pool, &id, &info));
	CHECK_EQ(info.size_bytes, 2 * VOLUME_BYTES);
}

MIRROR_TEST(2, an_older_snapshot_of_the_same_id_is_not_believed_where_no_member_can_read)
{
	const struct uuid id = an_id(LAYER);
	w->absent_max_ns = NS_PER_S;
	mirror_again(w);
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "s");
	goes_away(w, 1);
	CHECK_OK(mirror_layer_delete(w->m, &id));
	fiber_sleep(10 * NS_PER_S);
	writes(w, 0, BLOCK, 2);
	snapshot(w, LAYER, "s");
	w->places[0].bad_end = BLOCK;
	comes_back(w, 1);
	uint8_t data[BLOCK];
	CHECK(mirror_read(w->m, data, 0, BLOCK) != 0 || all_are(data, BLOCK, 2));
}

MIRROR_TEST(2, a_rebuild_does_not_delete_a_new_snapshot_for_an_older_one_that_it_had_listed)
{
	const struct uuid other_id = an_id(LAYER + 1), id = an_id(LAYER);
	snapshot(w, LAYER + 1, "other");
	snapshot(w, LAYER, "s");
	goes_away(w, 1);
	CHECK_OK(mirror_layer_delete(w->m, &other_id));
	CHECK_OK(mirror_layer_delete(w->m, &id));
	w->places[1].next_delete_ns = 500 * NS_PER_MS;
	w->places[1].away = false;
	while (w->places[1].next_delete_ns)
		fiber_sleep(NS_PER_MS);
	CHECK_OK(mirror_layer_delete(w->m, &id));
	snapshot(w, LAYER, "s");
	waits_for(w, all_are_members);
	mirror_again(w);
	CHECK_STR(snapshots(w), "s");
}

MIRROR_TEST(2, an_older_snapshot_that_a_rebuild_is_about_to_delete_does_not_count_as_the_new_one)
{
	const struct uuid other_id = an_id(LAYER + 1), id = an_id(LAYER);
	snapshot(w, LAYER + 1, "other");
	snapshot(w, LAYER, "s");
	goes_away(w, 1);
	CHECK_OK(mirror_layer_delete(w->m, &other_id));
	CHECK_OK(mirror_layer_delete(w->m, &id));
	w->places[1].next_delete_ns = 500 * NS_PER_MS;
	w->places[1].away = false;
	while (w->places[1].next_delete_ns)
		fiber_sleep(NS_PER_MS);
	w->places[0].is_unheard = true;
	snapshot(w, LAYER, "s");
	waits_for(w, all_are_members);
	mirror_again(w);
	CHECK_STR(snapshots(w), "s");
}

MIRROR_TEST(2, a_rebuilds_late_deletion_of_an_older_snapshot_does_not_hit_the_new_one)
{
	const struct uuid id = an_id(LAYER);
	snapshot(w, LAYER, "s");
	goes_away(w, 1);
	CHECK_OK(mirror_layer_delete(w->m, &id));
	w->places[1].next_delete_ns = 500 * NS_PER_MS;
	w->places[1].away = false;
	while (w->places[1].next_delete_ns)
		fiber_sleep(NS_PER_MS);
	CHECK_OK(mirror_layer_delete(w->m, &id));
	snapshot(w, LAYER, "s");
	waits_for(w, all_are_members);
	mirror_again(w);
	CHECK_STR(snapshots(w), "s");
}

MIRROR_TEST(2, an_older_snapshot_of_the_same_id_is_replaced_although_its_data_is_equal)
{
	const struct uuid id = an_id(LAYER);
	w->absent_max_ns = NS_PER_S;
	mirror_again(w);
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "s");
	goes_away(w, 1);
	CHECK_OK(mirror_layer_delete(w->m, &id));
	fiber_sleep(10 * NS_PER_S);
	snapshot(w, LAYER, "s");
	comes_back(w, 1);
	struct snapshot_info a, b;
	CHECK_OK(layer_get_any(w->places[0].pool, &id, &a));
	CHECK_OK(layer_get_any(w->places[1].pool, &id, &b));
	CHECK_EQ(a.created_wall_ns, b.created_wall_ns);
}

MIRROR_TEST(2, a_salvage_right_after_a_start_waits_for_the_member_that_is_being_opened)
{
	goes_away(w, 1);
	writes(w, 0, BLOCK, 1);
	mirror_close(w->m);
	w->places[1].away = false;
	w->places[0].open_ns = NS_PER_S;
	mirror_up(w);
	CHECK_ERR(salvage(w, 1), OXE_EXISTS);
	CHECK(reads_as(w, 0, BLOCK, 1));
}

/* Two writes wait for the only in-sync replica. The other replica returns meanwhile, and would hang. */
static void second_returns_to_waiting_writes(struct world *w, uint64_t after_ns)
{
	goes_away(w, 1);
	w->places[0].is_stuck = w->places[1].is_stuck = true;
	fiber_spawn(rt_current(), "write", write_and_count, w);
	fiber_spawn(rt_current(), "write", write_and_count, w);
	fiber_sleep(after_ns);
	w->places[1].away = false;
	fiber_sleep(9 * NS_PER_S - after_ns);
}

MIRROR_TEST(2, requests_that_have_waited_long_end_before_a_replica_joins)
{
	for (uint64_t after_s = 0; after_s <= 6; after_s += 6) {
		w->alone = 0;
		second_returns_to_waiting_writes(w, after_s * NS_PER_S);
		w->places[0].is_stuck = false;
		fiber_sleep(NS_PER_S);
		CHECK_EQ(w->alone, 2);
		w->places[1].is_stuck = false;
		waits_for(w, all_are_members);
	}
}

MIRROR_TEST(2, slow_requests_do_not_put_a_rebuild_off_for_ever)
{
	struct mirror_status status;
	second_returns_to_waiting_writes(w, 6 * NS_PER_S);
	fiber_sleep(10 * NS_PER_S);
	mirror_status(w->m, &status);
	CHECK_EQ(status.doing, MIRROR_JOIN);
	w->places[0].is_stuck = w->places[1].is_stuck = false;
	waits_for(w, all_are_members);
}

MIRROR_TEST(3, a_replica_that_stalls_during_a_step_is_removed_without_a_pause)
{
	struct mirror_status status;
	w->places[1].seal_ns = 20 * NS_PER_S;
	w->places[2].away = true;
	fiber_spawn(rt_current(), "write", write_and_count, w);
	do {
		fiber_sleep(NS_PER_MS);
		mirror_status(w->m, &status);
	} while (status.copies[1].session == MIRROR_OPEN);
	CHECK(status.doing == MIRROR_PUT_OUT || status.copies[1].role == VIEW_ABSENT);
	w->places[1].seal_ns = w->places[2].away = 0;
	waits_for(w, all_are_members);
}

FORMAT_3_TEST(2, write_intents_that_one_replica_missed_are_sent_again_only_to_that_one)
{
	uint64_t calls = w->places[0].calls[INTENTS];
	w->places[1].answer[INTENTS] = OXE_CLOSED;
	fiber_spawn(rt_current(), "write", write_and_count, w);
	fiber_sleep(200 * NS_PER_MS);
	w->places[1].answer[INTENTS] = w->places[1].away = false;
	waits_for(w, one_alone_is_done);
	CHECK_EQ(w->places[0].calls[INTENTS], calls + 1);
	CHECK(regions_has(&w->places[1].noted, 0));
}

FORMAT_3_TEST(2, a_write_whose_intent_no_replica_has_room_for_gets_that_error)
{
	_Alignas(BLOCK) static const uint8_t data[BLOCK] = {1};
	w->places[0].answer[INTENTS] = w->places[1].answer[INTENTS] = OXE_NOSPC;
	CHECK_ERR(mirror_write(w->m, data, 0, BLOCK, 0), OXE_NOSPC);
	w->places[0].answer[INTENTS] = w->places[1].answer[INTENTS] = 0;
	CHECK(reads_as(w, 0, BLOCK, 0));
}

static bool no_intent_is_stored(struct world *w)
{
	static struct replica_state state;
	const struct uuid volume_id = an_id(VOLUME_ID);
	bool none = true;
	for (uint32_t i = 0; i < w->copies; i++) {
		struct replica *r = replica_local_new(w->places[i].door, &volume_id);
		CHECK_OK(r->ops->open(r, 0, &(struct uuid){0}, &state));
		r->ops->close(r);
		none &= regions_empty(&state.intents);
	}
	return none;
}

MIRROR_TEST(2, a_revert_that_a_power_cut_interrupted_leaves_no_write_intent)
{
	snapshot(w, LAYER, "s");
	writes(w, 0, CHUNK, 2);
	w->places[1].answer[REVERT] = OXE_BUSY;
	fiber_spawn(rt_current(), "revert", revert_alone, w);
	waits_for(w, view_goes_back);
	power_goes(w, 0, 0);
	w->places[1].answer[REVERT] = 0;
	serves(w);
	waits_for(w, no_intent_is_stored);
}

FORMAT_3_TEST(2, a_write_intent_that_one_replica_refused_is_cleared_on_the_other)
{
	_Alignas(BLOCK) static const uint8_t data[BLOCK] = {1};
	w->places[1].answer[INTENTS] = OXE_NOSPC;
	CHECK_ERR(mirror_write(w->m, data, 0, BLOCK, 0), OXE_NOSPC);
	w->places[1].answer[INTENTS] = 0;
	waits_for(w, no_intent_is_stored);
}

MIRROR_TEST(2, an_idle_volume_tries_again_to_clear_its_last_write_intent)
{
	writes(w, 0, BLOCK, 1);
	w->places[0].answer[FLUSH] = w->places[1].answer[FLUSH] = OXE_IO;
	fiber_sleep(60 * NS_PER_S);
	w->places[0].answer[FLUSH] = w->places[1].answer[FLUSH] = 0;
	fiber_sleep(5 * NS_PER_S);
	CHECK(no_intent_is_stored(w));
}

MIRROR_TEST(2, a_region_keeps_its_write_intent_while_it_cannot_be_flushed)
{
	struct mirror_status status;
	writes(w, 0, BLOCK, 1);
	w->places[0].answer[FLUSH] = w->places[1].answer[FLUSH] = OXE_IO;
	fiber_sleep(10 * NS_PER_S);
	mirror_status(w->m, &status);
	CHECK(w->places[0].calls[FLUSH] > 0 && status.intent_count == 1);
}

MIRROR_TEST(3, internal_layers_are_looked_for_again_when_a_replica_could_not_list_them)
{
	struct uuid volume_id = an_id(VOLUME_ID), layer_id = an_id(LAYER);
	fiber_sleep(NS_PER_S);
	CHECK_OK(layer_seal(w->places[1].pool, &volume_id, &layer_id, "~left-over", 0, NULL));
	w->places[1].answer[LAYERS] = OXE_IO;
	CHECK_OK(mirror_copy_forget(w->m, &w->places[2].pool_id, 0));
	fiber_sleep(5 * NS_PER_S);
	w->places[1].answer[LAYERS] = 0;
	waits_for(w, none_is_left);
}

static void write_until_the_close(void *arg)
{
	_Alignas(BLOCK) static const uint8_t data[BLOCK] = {1};
	struct world *w = arg;
	CHECK_OK(mirror_write(w->m, data, 0, BLOCK, 0));
	w->alone++;
}

static void first_is_unstuck(void *arg)
{
	struct world *w = arg;
	w->places[0].is_stuck = false;
}

MIRROR_TEST(1, a_close_waits_for_a_write_that_a_replica_is_carrying_out)
{
	w->places[0].is_stuck = true;
	fiber_spawn(rt_current(), "write", write_until_the_close, w);
	fiber_sleep(100 * NS_PER_MS);
	sim_at(w->sim, sim_now_ns(w->sim) + NS_PER_S, first_is_unstuck, w);
	mirror_close(w->m);
	CHECK_EQ(w->alone, 1);
	mirror_up(w);
}

/* ---- beyond 4 GiB -------------------------------------------------------------------------------------------------------------- */

static void write_at_5_gib(void *arg)
{
	writes(arg, 5 * GiB, BLOCK, 2);
}

MIRROR_TEST(2, each_region_beyond_4_gib_that_a_replica_missed_is_copied_when_it_returns)
{
	CHECK_OK(mirror_grow(w->m, 8 * GiB));
	writes(w, 5 * GiB, BLOCK, 1);
	writes(w, 6 * GiB, BLOCK, 1);
	w->places[1].away = true;
	fiber_spawn(rt_current(), "write", write_at_5_gib, w);
	writes(w, 6 * GiB, BLOCK, 2);
	copy_diverges(w, 1, 6 * GiB + BLOCK, 9); /* a write that only it got */
	comes_back(w, 1);
	CHECK(copy_reads_as(w, 1, 5 * GiB, 2) && copy_reads_as(w, 1, 6 * GiB, 2));
	CHECK(copy_reads_as(w, 1, 6 * GiB + BLOCK, 0));
}

MIRROR_TEST(2, a_read_beyond_4_gib_is_put_together_from_the_blocks_that_each_replica_can_read)
{
	CHECK_OK(mirror_grow(w->m, 8 * GiB));
	writes(w, 5 * GiB, CHUNK, 1);
	w->places[0].bad_end = 5 * GiB + BLOCK;
	w->places[1].bad_end = 5 * GiB + 3 * BLOCK;
	CHECK(reads_as(w, 5 * GiB, CHUNK, 1));
}

MIRROR_TEST(3, neighbouring_blocks_beyond_4_gib_that_differ_are_one_finding)
{
	CHECK_OK(mirror_grow(w->m, 8 * GiB));
	copy_changes(w, 1, 5 * GiB, 9);
	copy_changes(w, 1, 5 * GiB + BLOCK, 9);
	scrubs(w);
	CHECK(scrubbed.finding_count == 1 && scrubbed.findings[0].len_bytes == 2 * BLOCK);
}

FORMAT_3_TEST(2, a_growth_that_makes_regions_larger_leaves_no_write_intent_of_the_old_size)
{
	struct mirror_status status;
	writes(w, 3 * MiB, BLOCK, 1);
	CHECK_OK(mirror_grow(w->m, 64 * GiB));
	mirror_status(w->m, &status);
	CHECK_EQ(status.intent_count, 0);
}

static void grow_far_and_count(void *arg)
{
	struct world *w = arg;
	CHECK_OK(mirror_grow(w->m, 64 * GiB));
	w->alone++;
}

FORMAT_3_TEST(2, write_intents_that_an_interrupted_growth_cleared_are_back_before_the_next_write)
{
	writes(w, 0, BLOCK, 1);
	w->checks_first_intent = true;
	w->places[1].answer[INTENTS] = OXE_CLOSED;
	fiber_spawn(rt_current(), "grow", grow_far_and_count, w);
	fiber_sleep(100 * NS_PER_MS);
	CHECK(w->places[1].away && !regions_has(&w->places[0].noted, 0));
	fiber_spawn(rt_current(), "write", write_and_count, w);
	fiber_sleep(100 * NS_PER_MS);
	w->places[1].answer[INTENTS] = 0;
	loses_power(w, 1, 0, 1); /* so the growth waits for a resync, and writes go on meanwhile */
	w->places[1].away = false;
	while (w->alone < 2)
		fiber_sleep(NS_PER_MS);
}

/* ---- pools with checksums ------------------------------------------------------------------------------------------------------ */

/* Pools from `first` on get them, and the next engine hears of it. */
static void checksums_enable(struct world *w, uint32_t first)
{
	for (uint32_t i = first; i < PLACES; i++)
		CHECK_OK(pool_checksums_enable(w->places[i].pool));
	fiber_sleep(NS_PER_S);
	mirror_again(w);
}

static bool nothing_is_unsettled(struct world *w)
{
	struct mirror_status status;
	mirror_status(w->m, &status);
	return status.serves && status.unsettled_count == 0;
}

/* The region has an intent, so the next engine resyncs it. The first replica is the nearest. */
static void a_resync_keeps_the_right_data(struct world *w)
{
	writes_two_marked(w);
	disk_rots(w, 0, 0xa7);
	mirror_again(w);
	waits_for(w, nothing_is_unsettled);
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK(copy_reads_as(w, i, 0, 0xa7));
}

MIRROR_TEST(2, a_resync_repairs_the_replica_that_fails_its_checksum)
{
	checksums_enable(w, 0);
	a_resync_keeps_the_right_data(w);
}

MIRROR_TEST(2, a_resync_reads_from_the_pool_that_has_checksums)
{
	checksums_enable(w, 1);
	a_resync_keeps_the_right_data(w);
}

MIRROR_TEST(3, a_resync_without_checksums_follows_the_majority)
{
	a_resync_keeps_the_right_data(w);
}

MIRROR_TEST(2, a_read_of_a_snapshot_repairs_it_in_place)
{
	checksums_enable(w, 0);
	snapshot_of_two_marked(w);
	disk_rots(w, 0, 0xa7);
	uint64_t epoch = w->view.epoch;
	for (uint32_t i = 0; i < 2; i++)
		CHECK(snapshot_reads_as(w, LAYER, 0, 0xa7));
	CHECK(copy_snapshot_reads_as(w, 0, LAYER, 0, 0xa7));
	CHECK_EQ(w->view.epoch, epoch);
}

MIRROR_TEST(2, two_replicas_with_different_damage_in_a_snapshot_repair_each_other_without_a_rebuild)
{
	checksums_enable(w, 0);
	snapshot_of_two_marked(w);
	disk_rots(w, 0, 0xa7);
	disk_rots(w, 1, 0xa8);
	uint64_t epoch = w->view.epoch;
	scrubs(w);
	CHECK(scrubbed.repaired_bytes == 2 * BLOCK && scrubbed.left_bytes == 0);
	CHECK(copy_snapshot_reads_as(w, 0, LAYER, 0, 0xa7) &&
	      copy_snapshot_reads_as(w, 1, LAYER, 5 * BLOCK, 0xa8));
	CHECK_EQ(w->view.epoch, epoch);
}

/* As a power cut leaves a block that matches nothing, or as the loss of its page of checksums does. */
static void rots_and_loses_its_checksum(struct world *w, uint32_t index, int value, uint32_t sum)
{
	uint64_t at = 0;
	char path[20];
	disk_path(index, path);
	struct sim_disk *disk = sim_disk_find(w->node, path);
	struct pool *pool = w->places[index].pool;
	CHECK_OK(mirror_flush(w->m));
	for (uint8_t found[BLOCK] = {0}; !all_are(found, BLOCK, value);)
		sim_disk_peek(disk, found, BLOCK, at += BLOCK);
	bit_flips(disk, at);
	const uint32_t cluster = (uint32_t)(at / POOL_CLUSTER_BYTES);
	struct checksum_page *p = checksum_page_get(pool->checksums, cluster / CHECKSUM_PAGE_CLUSTERS);
	checksum_page_set(p, cluster, at / BLOCK % CHECKSUM_BLOCKS, sum);
	checksum_page_unpin(p);
	CHECK_OK(pool_checksums_settle(pool));
}

static void each_has_an_unverified_block_in_a_snapshot(struct world *w)
{
	checksums_enable(w, 0);
	snapshot_of_two_marked(w);
	rots_and_loses_its_checksum(w, 0, 0xa7, CHECKSUM_INTERRUPTED);
	rots_and_loses_its_checksum(w, 1, 0xa8, CHECKSUM_INTERRUPTED);
}

FORMAT_3_TEST(2, two_replicas_with_different_unverified_blocks_in_a_snapshot_repair_each_other)
{
	each_has_an_unverified_block_in_a_snapshot(w);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	serves(w);
	uint64_t epoch = w->view.epoch;
	scrubs(w);
	CHECK(scrubbed.repaired_bytes == 2 * BLOCK && scrubbed.left_bytes == 0);
	CHECK_EQ(w->view.epoch, epoch);
	power_goes(w, 0, 0);
	serves(w);
	CHECK(copy_snapshot_reads_as(w, 0, LAYER, 0, 0xa7) &&
	      copy_snapshot_reads_as(w, 1, LAYER, 5 * BLOCK, 0xa8));
}

FORMAT_3_TEST(2, an_older_release_neither_verifies_nor_takes_a_replacement)
{
	each_has_an_unverified_block_in_a_snapshot(w);
	w->places[1].answer[STORED_SUMS] = w->places[1].answer[REPLACE] = OXE_UNSUPPORTED;
	scrubs(w);
	CHECK_EQ(scrubbed.left_bytes, 2 * BLOCK);
	CHECK_EQ(w->places[0].calls[REPLACE], 0);
}

FORMAT_3_TEST(2, a_read_of_a_clone_replaces_a_shared_block_that_has_lost_its_checksum)
{
	checksums_enable(w, 0);
	snapshot_of_two_marked(w);
	becomes_a_clone(w, 2);
	waits_for(w, all_are_members);
	rots_and_loses_its_checksum(w, 0, 0xa7, CHECKSUM_UNKNOWN);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
	CHECK(copy_snapshot_reads_as(w, 0, LAYER, 0, 0xa7) && copy_reads_as(w, 0, 0, 3));
}

/* The first replica has lost a write, so its head still shows the snapshot's block. */
FORMAT_3_TEST(2, a_newer_write_does_not_replace_the_snapshot_block_of_a_replica_that_lost_it)
{
	uint8_t data[BLOCK];
	struct range range;
	struct vol *vol;
	const struct uuid id = an_id(VOLUME_ID);
	checksums_enable(w, 0);
	writes_two_marked(w);
	snapshot(w, LAYER, "one");
	rots_and_loses_its_checksum(w, 0, 0xa7, CHECKSUM_INTERRUPTED);
	writes(w, 9 * BLOCK, BLOCK, 2); /* the region has an intent */
	mirror_blocks_lock(w->m, &range, 0, BLOCK, false);
	CHECK_OK(vol_open(w->places[1].pool, &id, &vol));
	CHECK_OK(vol_write(vol, memset(data, 0xa9, BLOCK), 0, BLOCK, 0));
	vol_close(vol);
	w->places[0].lost_power = w->places[0].was_lost = true;
	w->places[0].losses++;
	mirror_copy_open_again(w->m->copies[0]);
	fiber_sleep(NS_PER_S);
	CHECK(mirror_members_may_lack(w->m));
	CHECK_OK(mirror_gate_enter(w->m));
	CHECK_EQ(mirror_repair_verified(w->m, 1, NULL, data, 0, BLOCK), 0);
	mirror_gate_leave(w->m);
	mirror_range_unlock(&w->m->ranges, &range);
	scrubs(w);
	CHECK(copy_snapshot_reads_as(w, 0, LAYER, 0, 0xa7) && copy_reads_as(w, 0, 0, 0xa9));
}

MIRROR_TEST(2, a_rebuild_takes_each_block_from_the_replica_that_verifies)
{
	checksums_enable(w, 0);
	snapshot_of_two_marked(w);
	disk_rots(w, 0, 0xa7);
	disk_rots(w, 1, 0xa8);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	waits_for(w, all_are_members);
	CHECK(copy_snapshot_reads_as(w, 2, LAYER, 0, 0xa7) &&
	      copy_snapshot_reads_as(w, 2, LAYER, 5 * BLOCK, 0xa8));
}

MIRROR_TEST(2, a_rebuild_gives_no_majority_to_one_of_two_versions)
{
	writes_two_marked(w);
	fiber_sleep(20 * NS_PER_S);
	disk_rots(w, 0, 0xa7);
	scrubs(w);
	CHECK_EQ(scrubbed.left_bytes, BLOCK);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	waits_for(w, all_are_members);
	scrubs(w);
	CHECK(scrubbed.left_bytes == BLOCK && scrubbed.repaired_bytes == 0);
	CHECK(copy_reads_as(w, 1, 0, 0xa7) && copy_reads_as(w, 2, 5 * BLOCK, 0xa8));
}

/* A vote would call blocks lost in which the replicas rightly differ: in a layer that they sealed before a resync. */
MIRROR_TEST(2, a_scrub_that_found_only_lost_blocks_puts_no_rebuild_to_the_vote)
{
	checksums_enable(w, 0);
	writes_two_marked(w);
	fiber_sleep(20 * NS_PER_S);
	disk_rots(w, 0, 0xa7);
	disk_rots(w, 1, 0xa7);
	scrubs(w);
	CHECK(scrubbed.lost_bytes == BLOCK && scrubbed.left_bytes == BLOCK);
	copy_changes(w, 1, 5 * BLOCK, 2);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, 2, 5 * BLOCK, 0xa8));
}

MIRROR_TEST(3, replicas_without_checksums_do_not_outvote_one_that_has_them)
{
	checksums_enable(w, 2);
	writes_two_marked(w);
	disk_rots(w, 0, 0xa7);
	disk_rots(w, 1, 0xa7);
	scrubs(w);
	CHECK_EQ(scrubbed.left_bytes, BLOCK);
	CHECK(copy_reads_as(w, 2, 0, 0xa7));
}

MIRROR_TEST(1, a_scrub_of_one_replica_finds_its_damage)
{
	checksums_enable(w, 0);
	writes_two_marked(w);
	disk_rots(w, 0, 0xa8);
	scrubs(w);
	CHECK(scrubbed.lost_bytes == BLOCK && scrubbed.findings[0].offset_bytes == 5 * BLOCK);
}

MIRROR_TEST(2, damage_is_accepted_only_where_no_replica_has_the_block)
{
	checksums_enable(w, 0);
	writes_two_marked(w);
	disk_rots(w, 0, 0xa7);
	disk_rots(w, 0, 0xa8);
	disk_rots(w, 1, 0xa8);
	CHECK_ERR(read_err(w, 5 * BLOCK), OXE_IO);
	mirror_scrub_start_with(w->m, &(struct scrub_options){.accepts_damage = true});
	waits_for(w, scrub_is_over);
	CHECK(scrubbed.accepted_bytes == BLOCK && scrubbed.left_bytes == 0);
	CHECK(copy_reads_as(w, 0, 0, 0xa7));
	CHECK(!copy_reads_as(w, 0, 5 * BLOCK, 0xa8) && !copy_reads_as(w, 1, 5 * BLOCK, 0xa8));
}

static void first_reconnects(struct world *w, bool is_blank)
{
	struct place *p = &w->places[0];
	p->away = true;
	replica_tell_lost(p->replica);
	fiber_sleep(NS_PER_MS);
	p->is_blank = is_blank;
	p->answer[WRITE] = is_blank ? OXE_NOENT : 0;
	p->away = false;
	fiber_sleep(5 * NS_PER_S);
}

MIRROR_TEST(1, a_write_waits_while_the_last_replica_is_missing_from_its_pool)
{
	first_reconnects(w, true);
	fiber_spawn_big(rt_current(), "writer", write_alone, w);
	fiber_sleep(20 * NS_PER_S);
	CHECK_EQ(w->alone, 0);
	first_reconnects(w, false);
	waits_for(w, one_alone_is_done);
}

MIRROR_TEST(2, an_engine_that_reaches_no_replica_stops_when_a_later_set_is_stored)
{
	struct mirror_status status;
	mirror_close(w->m);
	w->places[0].away = w->places[1].away = true;
	mirror_up(w);
	fiber_sleep(10 * NS_PER_S);
	w->view.engine_id = an_id(HEAD);
	w->view.epoch += 5;
	w->revision++;
	mirror_stored_epoch_seen(w->m, w->view.epoch);
	fiber_sleep(NS_PER_S);
	mirror_status(w->m, &status);
	CHECK(status.was_fenced);
}

/* ---- V20: a good copy is never overwritten or dropped for a bad one ---- */

static void both_have_it(struct world *w, int value)
{
	waits_for(w, all_are_members);
	waits_for(w, nobody_may_lack);
	CHECK(copy_reads_as(w, 0, 0, value) && copy_reads_as(w, 1, 0, value));
}

/* The second replica leaves while the region is being written, so all of it is compared when it returns. */
static void second_leaves_and_first_rots_unnoticed(struct world *w)
{
	checksums_enable(w, 0);
	writes_two_marked(w);
	w->places[1].away = true;
	writes(w, 9 * BLOCK, BLOCK, 2);
	waits_for(w, one_is_out);
	disk_rots(w, 0, 0xa7);
}

static void second_leaves_and_first_rots(struct world *w)
{
	second_leaves_and_first_rots_unnoticed(w);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

MIRROR_TEST(2, a_returning_replica_repairs_the_block_that_only_it_has)
{
	second_leaves_and_first_rots(w);
	comes_back(w, 1);
	both_have_it(w, 0xa7);
}

static void writes_last_block(void *arg)
{
	struct world *w = arg;
	writes(w, VOLUME_BYTES - BLOCK, BLOCK, 2);
	w->alone++;
}

/* That replica may be removed once the scrub has ended. */
MIRROR_TEST(2, a_scrub_takes_a_block_from_a_slow_offline_replica_although_a_request_is_overdue)
{
	second_leaves_and_first_rots_unnoticed(w);
	w->m->copies[1]->join_not_before_ns = ALWAYS_NS;
	w->places[1].away = false;
	w->places[1].layers_ns = 500 * NS_PER_MS;
	w->places[0].is_stuck = true;
	fiber_spawn_big(rt_current(), "write", writes_last_block, w);
	fiber_sleep(10 * NS_PER_S);
	mirror_scrub_start(w->m, 0);
	fiber_sleep(5 * NS_PER_S);
	w->places[1].away = true;
	w->places[0].is_stuck = false;
	waits_for(w, one_alone_is_done);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
}

static void power_goes_after_the_first_rots(struct world *w)
{
	checksums_enable(w, 0);
	writes_two_marked(w);
	w->places[1].away = true;
	writes(w, 9 * BLOCK, BLOCK, 2);
	waits_for(w, one_is_out);
	CHECK_OK(mirror_flush(w->m));
	disk_rots(w, 0, 0xa7);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	serves(w);
}

MIRROR_TEST(2, damage_from_before_a_power_cut_is_not_copied_over_a_returning_replica)
{
	power_goes_after_the_first_rots(w);
	comes_back(w, 1);
	both_have_it(w, 0xa7);
}

MIRROR_TEST(2, an_engine_that_knows_of_no_power_cut_asks_a_returning_replica_before_it_accepts_a_block)
{
	power_goes_after_the_first_rots(w);
	mirror_again(w);
	comes_back(w, 1);
	both_have_it(w, 0xa7);
}

/* The engine no longer knows where the second replica left, as after a rebuild that had to start again. */
MIRROR_TEST(2, a_replica_remembers_its_power_cut_for_later_engines_that_decide_a_block)
{
	power_goes_after_the_first_rots(w);
	waits_for(w, nothing_is_unsettled);
	mirror_close(w->m);
	view_replica_unknown(&w->view.replicas[1]);
	mirror_up(w);
	serves(w);
	comes_back(w, 1);
	both_have_it(w, 0xa7);
}

#define SECTORS	     (VOLUME_BYTES / 512)
#define VERSIONS_MAX 60

/* Each write fills its sectors with the next version. */
static struct overwrites {
	uint64_t trial, errors;
	enum { BLOCKS_STAY_WHOLE, BLOCKS_TEAR, BLOCKS_ROT } fault;
	uint8_t version, acknowledged[SECTORS], flushed[SECTORS];
	uint64_t written[SECTORS]; /* a bit for each version */
	bool is_over;
	struct rt_group fibers;
} overwrites;

/* In its own half: the same few sectors and blocks again and again, and runs of more clusters than a page of checksums can mark. */
static void overwriter(void *arg)
{
	struct world *w = the_world;
	struct overwrites *o = &overwrites;
	while (!o->is_over && o->version < VERSIONS_MAX) {
		const uint64_t kind = prng_below(&w->rng, 4), count = kind == 0	  ? 1
								      : kind == 1 ? SECTORS / 3
										  : 8;
		const uint64_t first = (uintptr_t)arg * SECTORS / 2 + prng_below(&w->rng, 3) * (kind ? 8 : 1);
		const uint8_t version = ++o->version;
		for (uint64_t s = first; s < first + count; s++)
			o->written[s] |= (uint64_t)1 << version;
		writes(w, first * 512, count * 512, version);
		memset(o->acknowledged + first, version, count);
	}
	group_done(&o->fibers);
}

static void overwrites_flusher(void *arg)
{
	struct world *w = arg;
	struct overwrites *o = &overwrites;
	uint8_t *covered = mem_alloc(SECTORS);
	for (fiber_sleep(prng_below(&w->rng, 20 * NS_PER_MS)); !o->is_over;
	     fiber_sleep(prng_below(&w->rng, 20 * NS_PER_MS))) {
		memcpy(covered, o->acknowledged, SECTORS);
		CHECK_OK(mirror_flush(w->m));
		if (!o->is_over)
			memcpy(o->flushed, covered, SECTORS);
	}
	free(covered);
	group_done(&o->fibers);
}

/* A quarter of the blocks with a writer's bytes, and on each disk another bit of them. */
static void data_rots_everywhere(struct world *w, uint32_t index)
{
	char path[20];
	disk_path(index, path);
	struct sim_disk *disk = sim_disk_find(w->node, path);
	for (uint64_t at = 0; at < DISK_BYTES; at += BLOCK) {
		uint8_t sector[512];
		sim_disk_peek(disk, sector, sizeof(sector), at);
		if (*sector && all_are(sector, sizeof(sector), *sector) && *sector <= VERSIONS_MAX &&
		    prng_one_in(&w->rng, 4))
			sim_disk_flip_bit(disk, at + 100, index);
	}
}

static void power_goes_under_overwrites(struct world *w)
{
	struct overwrites *o = &overwrites;
	struct sim_frozen *frozen[PLACES];
	*o = (struct overwrites){.trial = o->trial, .errors = o->errors, .fault = o->fault, .version = 1};
	prng_seed(&w->rng, o->trial);

	w->has_keepsakes = o->trial % 2;
	checksums_enable(w, 0);
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK_OK(pool_checksums_settle(w->places[i].pool));
	writes(w, 0, VOLUME_BYTES, 1);
	CHECK_OK(mirror_flush(w->m));
	memset(o->acknowledged, 1, SECTORS);
	memset(o->flushed, 1, SECTORS);
	group_init(&o->fibers);
	group_add(&o->fibers, 3);
	fiber_spawn_big(rt_current(), "first half", overwriter, (void *)0);
	fiber_spawn_big(rt_current(), "second half", overwriter, (void *)1);
	fiber_spawn_big(rt_current(), "flusher", overwrites_flusher, w);
	w->power_cut_tears = o->fault == BLOCKS_TEAR;
	fiber_sleep(prng_below(&w->rng, 40 * NS_PER_MS));
	disks_freeze(w, frozen);
	o->is_over = true;
	w->swaps_are_in_doubt = true; /* the metastore must not hear of what follows */
	group_wait(&o->fibers);
	const size_t kept[] = {KEPT_BY_CHANCE, KEPT_BY_CHANCE, SIZE_MAX, 1};
	power_went(w, frozen, kept[prng_below(&w->rng, ARRAY_COUNT(kept))], KEPT_BY_CHANCE);

	for (uint32_t i = 0; o->fault == BLOCKS_ROT && i < w->copies; i++)
		data_rots_everywhere(w, i);

	uint8_t *data = aligned_alloc(BLOCK, BLOCK);
	w->swaps_are_in_doubt = false;
	serves(w);
	for (uint64_t first = 0; first < SECTORS; first += BLOCK / 512) {
		int err = mirror_read(w->m, data, first * 512, BLOCK);
		o->errors += err != 0;
		CHECK(!err || o->fault == BLOCKS_ROT);
		for (uint64_t s = first; !err && s < first + BLOCK / 512; s++) {
			const uint8_t *sector = data + (s - first) * 512;
			CHECK(all_are(sector, 512, *sector) && *sector >= o->flushed[s] &&
			      *sector <= VERSIONS_MAX);
			CHECK(*sector == 1 || o->written[s] >> *sector & 1);
		}
	}
	free(data);
}

static void power_cut_trials(int fault, uint64_t count)
{
	overwrites = (struct overwrites){.fault = fault};
	if (getenv("OXBOW_MUTANT")) /* the whole program is run for each planted bug, and none needs these */
		count = 1;
	for (; overwrites.trial < count; overwrites.trial += test_sweep_step())
		world_run(overwrites.trial % 3 ? 2 : 3, power_goes_under_overwrites);
}

TEST(a_power_cut_of_all_replicas_under_overwrites_leaves_no_block_undecided)
{
	power_cut_trials(BLOCKS_STAY_WHOLE, 90);
}

TEST(a_block_that_a_power_cut_tears_keeps_its_flushed_sectors)
{
	power_cut_trials(BLOCKS_TEAR, 20);
}

TEST(damage_on_all_replicas_does_not_pass_for_writes_that_a_power_cut_interrupted)
{
	power_cut_trials(BLOCKS_ROT, 3);
	CHECK(overwrites.errors > 0);
}

FORMAT_3_TEST(2, a_stale_replica_does_not_confirm_what_a_lost_write_has_left)
{
	uint8_t old[BLOCK];
	uint64_t at = 0;
	struct sim_disk *disk = sim_disk_find(w->node, "/dev/sda");
	checksums_enable(w, 0);
	writes(w, 0, BLOCK, 0xa6);
	w->places[1].away = true;
	writes(w, 0, BLOCK, 0xa7);
	waits_for(w, one_is_out);
	writes(w, 0, BLOCK, 0xa8);
	CHECK_OK(mirror_flush(w->m));
	for (uint8_t found[BLOCK] = {0}; !all_are(found, BLOCK, 0xa8);)
		sim_disk_peek(disk, found, BLOCK, at += BLOCK);
	sim_disk_poke(disk, memset(old, 0xa7, BLOCK), BLOCK, at);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	serves(w);
	comes_back(w, 1);
	waits_for(w, all_are_members);
	CHECK_EQ(w->m->unverified_accepted, 1); /* so it was reported */
}

static uint64_t flushes_for(struct world *w, void (*change)(struct world *w))
{
	CHECK_OK(mirror_flush(w->m));
	writes(w, 0, BLOCK, 2);
	const uint64_t flushes = w->places[0].calls[FLUSH];
	change(w);
	return w->places[0].calls[FLUSH] - flushes;
}

static void writes_next_block(struct world *w)
{
	writes(w, BLOCK, BLOCK, 3);
}

static void stores_zeroes(struct world *w)
{
	CHECK_OK(mirror_zero(w->m, 0, BLOCK, VOL_NO_HOLE));
}

FORMAT_3_TEST(2, stored_zeroes_count_as_an_overwrite_also_in_pools_that_have_just_gained_checksums)
{
	w->expects_checksums = true;
	mirror_again(w);
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK_OK(pool_checksums_enable(w->places[i].pool));
	CHECK_EQ(flushes_for(w, writes_next_block), 0);
	CHECK_EQ(flushes_for(w, stores_zeroes), 1);
}

/* Block 0 is flushed, and after a power cut both disks return the same wrong bytes. Only another region was being written. */
MIRROR_TEST(2, equal_damage_on_two_disks_is_no_write_where_none_was_under_way)
{
	checksums_enable(w, 0);
	writes_two_marked(w);
	CHECK_OK(mirror_flush(w->m));
	fiber_sleep(60 * NS_PER_S);
	writes(w, VOLUME_BYTES - BLOCK, BLOCK, 2);
	disk_rots(w, 0, 0xa7);
	disk_rots(w, 1, 0xa7);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	serves(w);
	uint32_t sum;
	struct vol *vol;
	const struct uuid id = an_id(VOLUME_ID);
	CHECK_OK(vol_open(w->places[0].pool, &id, &vol));
	CHECK_OK(vol_unverified(vol, 0, BLOCK, &sum));
	vol_close(vol);
	CHECK_EQ(sum != 0, !test_is_cow());
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

static void first_loses_its_log_and_second_its_power(struct world *w)
{
	checksums_enable(w, 0);
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK_OK(pool_checksums_settle(w->places[i].pool));
	writes(w, 0, BLOCK, 0xa6);
	CHECK_OK(mirror_flush(w->m));
	writes(w, 0, BLOCK, 0xa7);
	w->places[0].stays_up = true;
	power_goes(w, SIZE_MAX, 0);
	serves(w);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
	CHECK_EQ(w->m->unverified_accepted, 0); /* the checksum journal has it */
	both_have_it(w, 0xa7);
}

MIRROR_TEST(2, an_acknowledged_write_whose_log_is_lost_does_not_give_way_to_the_version_before)
{
	first_loses_its_log_and_second_its_power(w);
}

MIRROR_TEST(2, an_earlier_power_cut_does_not_let_an_acknowledged_write_give_way_either)
{
	checksums_enable(w, 0);
	writes(w, MiB, BLOCK, 1);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	waits_for(w, nobody_may_lack);
	first_loses_its_log_and_second_its_power(w);
}

FORMAT_3_TEST(2,
	      rot_that_a_power_cut_left_unverified_is_repaired_after_a_restart_from_a_replica_that_lost_power)
{
	checksums_enable(w, 0);
	writes(w, 0, BLOCK, 0xa7);
	CHECK_OK(mirror_flush(w->m));
	fiber_sleep(20 * NS_PER_S);
	writes(w, 2 * MiB, BLOCK, 1); /* near it in the pool, but in another region of the volume */
	disk_rots(w, 0, 0xa7);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	waits_for(w, nobody_may_lack);
	fiber_sleep(20 * NS_PER_S);

	writes(w, 9 * BLOCK, BLOCK, 2);
	mirror_close(w->m);
	place_down(w, 0);
	place_up(w, 0);
	loses_power(w, 1, 9 * BLOCK, 0);
	w->places[1].away = false;
	mirror_up(w);
	both_have_it(w, 0xa7);
}

/* The resync waits until the caller unlocks `held`. */
static void power_goes_and_third_is_filled_before_the_resync(struct world *w, struct range *held)
{
	w->places[2].away = true;
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	w->places[0].away = true; /* the one that answers first becomes the source */
	power_goes(w, SIZE_MAX, SIZE_MAX);
	mirror_range_lock(&w->m->ranges, held, 0, BLOCK, true);
	mirror_policy_set(w->m, (struct mirror_policy){.min_in_sync = 3}); /* or the rebuild would wait */
	while (!(mirror_copies_open(w->m) & 1u << 1))
		fiber_sleep(NS_PER_MS);
	w->places[0].away = w->places[2].away = false;
	serves(w);
	while (!w->m->copies[2]->has_chain)
		fiber_sleep(NS_PER_MS);
	mirror_policy_set(w->m, (struct mirror_policy){0});
}

FORMAT_3_TEST(2, a_block_is_not_undecided_while_the_next_source_of_its_resync_can_read_it)
{
	struct range held;
	checksums_enable(w, 0);
	writes_two_marked(w);
	loses_power(w, 1, 0, 0xa6);
	w->places[1].away = false;
	CHECK_OK(mirror_flush(w->m));
	disk_rots(w, 1, 0xa6); /* as an interrupted write would leave it */
	power_goes_and_third_is_filled_before_the_resync(w, &held);
	CHECK_EQ(mirror_settle_sources(w->m, 0), 1u << 1);
	CHECK(mirror_rescue_all(w->m->copies[2]));
	CHECK(mirror_lost_blocks(w->m) != LOST_BLOCKS_FOUND);
	CHECK(mirror_rescue_for_members(w->m, NULL, 0)); /* as if the first had only just accepted it */
	mirror_range_unlock(&w->m->ranges, &held);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
}

MIRROR_TEST(2, a_rebuild_leaves_an_unverified_block_to_the_resync_that_is_still_to_come)
{
	struct range held;
	checksums_enable(w, 0);
	writes_two_marked(w);
	CHECK_OK(mirror_flush(w->m));
	disk_rots(w, 0, 0xa7); /* as the same interrupted write would leave both */
	disk_rots(w, 1, 0xa7);
	power_goes_and_third_is_filled_before_the_resync(w, &held);
	mirror_range_unlock(&w->m->ranges, &held);
	waits_for(w, all_are_members);
	CHECK(mirror_lost_blocks(w->m) != LOST_BLOCKS_FOUND);
	CHECK_OK(mirror_copy_forget(w->m, &w->places[0].pool_id, 0));
	CHECK_OK(mirror_copy_forget(w->m, &w->places[1].pool_id, 0));
	CHECK_OK(read_err(w, 0));
}

static void reads_first_block_later(void *arg)
{
	fiber_sleep((uintptr_t)arg * 20 * NS_PER_US);
	CHECK_OK(read_err(the_world, 0));
	the_world->alone++;
}

MIRROR_TEST(1, reads_succeed_while_another_has_their_unverified_block_accepted)
{
	checksums_enable(w, 0);
	writes_two_marked(w);
	CHECK_OK(mirror_flush(w->m));
	disk_rots(w, 0, 0xa7); /* as an interrupted write would leave it */
	power_goes(w, SIZE_MAX, SIZE_MAX);
	serves(w);
	waits_for(w, nobody_may_lack);
	for (uintptr_t i = 0; i < 100; i++)
		fiber_spawn_big(rt_current(), "reader", reads_first_block_later, (void *)i);
	while (w->alone < 100)
		fiber_sleep(NS_PER_MS);
}

/* Another request has had the block accepted, so there is nothing to decide. Then a power cut undoes that. */
MIRROR_TEST(1, a_read_that_fails_in_a_new_session_has_its_block_decided_again)
{
	writes(w, 0, BLOCK, 1);
	w->places[0].read_errors = (const int[]){OXE_IO, OXE_IO, OXE_CLOSED, OXE_IO, 0};
	CHECK(reads_as(w, 0, BLOCK, 1));
	CHECK_EQ(*w->places[0].read_errors, 0);
}

FORMAT_3_TEST(2, a_replica_that_goes_away_while_its_block_is_decided_is_asked_again)
{
	checksums_enable(w, 0);
	goes_away(w, 1);
	writes_two_marked(w);
	CHECK_OK(mirror_flush(w->m));
	disk_rots(w, 0, 0xa7); /* as an interrupted write would leave it */
	power_goes(w, SIZE_MAX, SIZE_MAX);
	serves(w);
	waits_for(w, nothing_is_unsettled);
	w->places[0].answer[EXTENTS] = OXE_CLOSED;
	fiber_spawn_big(rt_current(), "reader", reads_first_block_later, NULL);
	fiber_sleep(200 * NS_PER_MS);
	CHECK(w->places[0].away && !w->alone);
	w->places[0].answer[EXTENTS] = w->places[0].away = false;
	waits_for(w, one_alone_is_done);
}

MIRROR_TEST(2, a_returning_replica_repairs_stored_zeroes_that_are_damaged)
{
	checksums_enable(w, 0);
	writes(w, 0, BLOCK, 0xa7);
	uint64_t at = 0;
	struct sim_disk *disk = sim_disk_find(w->node, "/dev/sda");
	for (uint8_t found[BLOCK] = {0}; !all_are(found, BLOCK, 0xa7);)
		sim_disk_peek(disk, found, BLOCK, at += BLOCK);
	writes(w, 0, BLOCK, 0);
	at += test_is_cow() ? BLOCK : 0; /* the next free block */
	w->places[1].away = true;
	writes(w, 9 * BLOCK, BLOCK, 2);
	waits_for(w, one_is_out);
	bit_flips(disk, at);
	CHECK_ERR(read_err(w, 0), OXE_IO);
	comes_back(w, 1);
	both_have_it(w, 0);
}

MIRROR_TEST(2, a_returning_replica_does_not_pass_an_older_version_off_as_the_block)
{
	checksums_enable(w, 0);
	writes(w, 0, BLOCK, 0xa6);
	w->places[1].away = true;
	writes(w, 0, BLOCK, 0xa7);
	waits_for(w, one_is_out);
	disk_rots(w, 0, 0xa7);
	comes_back(w, 1);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

MIRROR_TEST(2, a_block_that_was_lost_in_a_rebuild_is_back_when_a_replica_returns_with_it)
{
	second_leaves_and_first_rots(w);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	fiber_sleep(10 * NS_PER_S);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 2);
	mirror_scrub_start(w->m, 0);
	waits_for(w, scrub_is_over);
	CHECK_EQ(scrubbed.lost_bytes, BLOCK);
	comes_back(w, 1);
	scrubs(w);
	CHECK_EQ(scrubbed.left_bytes, 0);
	CHECK(copy_reads_as(w, 2, 0, 0xa7));
}

FORMAT_3_TEST(2, a_returning_replica_does_not_replace_a_block_that_has_lost_its_checksum)
{
	checksums_enable(w, 0);
	writes(w, 0, BLOCK, 0xa6);
	w->places[1].away = true;
	writes(w, 0, BLOCK, 0xa7);
	waits_for(w, one_is_out);
	rots_and_loses_its_checksum(w, 0, 0xa7, CHECKSUM_UNKNOWN);
	comes_back(w, 1);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

static bool two_are_members(struct world *w)
{
	return view_count(&w->view, VIEW_MEMBER) == 2;
}

static bool rebuild_finds_a_loss_after_an_overwrite(struct world *w)
{
	writes(w, 0, BLOCK, 0xa9);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	waits_for(w, two_are_members);
	CHECK(copy_reads_as(w, 2, 0, 0xa9));
	return mirror_lost_blocks(w->m) == LOST_BLOCKS_FOUND;
}

static void first_rots_in_an_internal_layer(struct world *w)
{
	checksums_enable(w, 0);
	writes_two_marked(w);
	goes_away(w, 1);
	disk_rots(w, 0, 0xa7);
}

MIRROR_TEST(2, an_unreadable_block_of_an_internal_layer_is_not_lost_once_it_is_overwritten)
{
	first_rots_in_an_internal_layer(w);
	CHECK(!rebuild_finds_a_loss_after_an_overwrite(w));
}

MIRROR_TEST(2, an_unreadable_block_of_an_internal_layer_is_lost_if_a_snapshot_shows_it)
{
	first_rots_in_an_internal_layer(w);
	snapshot(w, LAYER, "one");
	CHECK(rebuild_finds_a_loss_after_an_overwrite(w));
}

static void third_replaces_the_first(struct world *w)
{
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	waits_for(w, two_are_members);
	CHECK_OK(mirror_copy_forget(w->m, &w->places[0].pool_id, 0));
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

MIRROR_TEST(2, a_rebuilt_replica_keeps_the_checksum_that_proves_a_lost_block)
{
	struct pool_checksum_stats stats;
	checksums_enable(w, 0);
	writes_two_marked(w);
	fiber_sleep(60 * NS_PER_S); /* its intent is cleared */
	goes_away(w, 1);
	disk_rots(w, 0, 0xa7);
	third_replaces_the_first(w);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	serves(w);
	CHECK_ERR(read_err(w, 0), OXE_IO);
	comes_back(w, 1);
	scrubs(w);
	CHECK(copy_reads_as(w, 1, 0, 0xa7) && copy_reads_as(w, 2, 0, 0xa7));
	pool_checksum_stats(w->places[2].pool, &stats);
	CHECK_EQ(stats.errors, 0);
}

MIRROR_TEST(2, the_checksum_of_a_lost_block_does_not_prove_an_older_version)
{
	checksums_enable(w, 0);
	writes(w, 0, BLOCK, 0xa6);
	w->places[1].away = true;
	writes(w, 0, BLOCK, 0xa7);
	waits_for(w, one_is_out);
	disk_rots(w, 0, 0xa7);
	third_replaces_the_first(w);
	comes_back(w, 1);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

MIRROR_TEST(2, a_replica_of_an_older_release_gets_the_mark_of_a_lost_block)
{
	second_leaves_and_first_rots(w);
	w->places[2].answer[LOSE_WITH_SUMS] = OXE_UNSUPPORTED;
	third_replaces_the_first(w);
	CHECK(w->places[2].calls[LOSE_WITH_SUMS] > 0);
}

MIRROR_TEST(3, a_resync_passes_on_the_checksum_of_a_lost_block)
{
	checksums_enable(w, 0);
	writes(w, 0, BLOCK, 0xa6);
	writes(w, 0, BLOCK, 0xa7);
	w->places[1].away = true;
	writes(w, 9 * BLOCK, BLOCK, 2);
	waits_for(w, one_is_out);
	mirror_close(w->m);
	loses_power(w, 2, 0, 0xa6);
	disk_rots(w, 0, 0xa7);
	disk_rots(w, 2, 0xa7);
	w->places[2].away = false;
	mirror_up(w);
	serves(w);
	CHECK_ERR(read_err(w, 0), OXE_IO);
	CHECK_OK(mirror_flush(w->m));
	uint32_t sums[2];
	CHECK(mirror_stored_checksums(w->m, 1, NULL, 0, BLOCK, &sums[0]) &&
	      mirror_stored_checksums(w->m, 4, NULL, 0, BLOCK, &sums[1]));
	CHECK(sums[0] && sums[0] == sums[1]);
	comes_back(w, 1);
	scrubs(w);
	CHECK(copy_reads_as(w, 1, 0, 0xa7) && copy_reads_as(w, 2, 0, 0xa7));
}

/* The third replica seals the version before, and is told in a later layer that the block is lost. The first has nothing in that layer. */
static void third_seals_what_it_lacks(struct world *w)
{
	checksums_enable(w, 0);
	writes(w, 0, BLOCK, 0xa6);
	writes(w, 0, BLOCK, 0xa7);
	mirror_close(w->m);
	loses_power(w, 1, 0, 0xa6);
	loses_power(w, 2, 0, 0xa6);
	disk_rots(w, 0, 0xa7);
	w->places[2].away = false;
	mirror_up(w);
	waits_for(w, one_is_out);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

MIRROR_TEST(3, a_rebuild_does_not_take_a_lost_block_from_the_layer_of_a_replica_that_lacked_it)
{
	third_seals_what_it_lacks(w);
	comes_back(w, 1);
	waits_for(w, all_are_members);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

static bool second_has_replaced_third(struct world *w)
{
	return w->view.replicas[1].role == VIEW_MEMBER && w->view.replicas[2].role == VIEW_ABSENT;
}

/* Under a primary that does not know of the lost block. */
static void second_takes_the_first_layer(struct world *w)
{
	fiber_sleep(60 * NS_PER_S); /* until the region is no longer noted as being written */
	mirror_again(w);
	struct place *second = &w->places[1];
	second->away = false;
	const uint64_t asked = second->calls[LAYERS];
	while (second->calls[LAYERS] < asked + 2) /* until it has the first layer */
		fiber_sleep(10 * NS_PER_US);
	CHECK(mirror_lost_blocks(w->m) != LOST_BLOCKS_FOUND);
}

MIRROR_TEST(3, a_rebuild_compares_its_layers_again_when_the_replica_that_lacked_a_lost_block_fails)
{
	third_seals_what_it_lacks(w);
	second_takes_the_first_layer(w);
	w->places[2].away = true;
	waits_for(w, second_has_replaced_third);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

MIRROR_TEST(3, a_rebuild_compares_every_block_where_a_replica_cannot_tell_what_it_has_changed)
{
	third_seals_what_it_lacks(w);
	second_takes_the_first_layer(w);
	w->places[2].answer[EXTENTS] = OXE_IO;
	waits_for(w, all_are_members);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

/* The rebuild is interrupted before its next layer, and the internal layer that it could compare is merged meanwhile. */
MIRROR_TEST(3, a_rebuild_seals_no_snapshot_that_it_began_before_the_replica_that_lacked_a_lost_block_left)
{
	struct place *second = &w->places[1];
	third_seals_what_it_lacks(w);
	snapshot(w, LAYER, "one");
	second_takes_the_first_layer(w);
	second->holds_extents = true;
	CHECK_OK(mirror_copy_forget(w->m, &w->places[2].pool_id, 0));
	second->answer[LAYERS] = OXE_CLOSED;
	second->holds_extents = false;
	waits_for(w, one_is_out);
	w->absent_max_ns = NS_PER_S;
	mirror_again(w);
	fiber_sleep(60 * NS_PER_S);
	second->answer[LAYERS] = 0;
	comes_back(w, 1);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

MIRROR_TEST(1, accepted_damage_is_taken_from_the_damaged_disk_and_not_from_a_placeholder)
{
	uint8_t data[BLOCK];
	checksums_enable(w, 0);
	writes_two_marked(w);
	disk_rots(w, 0, 0xa7);
	CHECK_OK(mirror_copy_add(w->m, &w->places[1].pool_id));
	waits_for(w, two_are_members);
	mirror_close(w->m);
	const struct view_replica first = w->view.replicas[0];
	w->view.replicas[0] = w->view.replicas[1];
	w->view.replicas[1] = first;
	mirror_up(w);
	serves(w);
	mirror_scrub_start_with(w->m, &(struct scrub_options){.accepts_damage = true});
	waits_for(w, scrub_is_over);
	CHECK(scrubbed.accepted_bytes == BLOCK && scrubbed.left_bytes == 0);
	CHECK_OK(mirror_read(w->m, data, 0, BLOCK));
	CHECK(all_are(data + 512, BLOCK - 512, 0xa7));
}

MIRROR_TEST(2, the_layer_that_proves_a_lost_block_is_kept_until_its_replica_returns)
{
	w->places[2].answer[LOSE_WITH_SUMS] = OXE_UNSUPPORTED; /* so nothing else proves it */
	w->absent_max_ns = 60 * NS_PER_S;
	mirror_again(w);
	checksums_enable(w, 0);
	writes_two_marked(w);
	CHECK_OK(mirror_flush(w->m));
	fiber_sleep(60 * NS_PER_S); /* until the region is no longer noted as being written */
	goes_away(w, 1);
	disk_rots(w, 0, 0xa7);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	fiber_sleep(10 * NS_PER_S);
	CHECK_EQ(mirror_lost_blocks(w->m), LOST_BLOCKS_FOUND);
	CHECK_OK(mirror_copy_forget(w->m, &w->places[0].pool_id, 0));
	fiber_sleep(2 * w->absent_max_ns);
	CHECK_ERR(read_err(w, 0), OXE_IO);
	comes_back(w, 1);
	scrubs(w);
	CHECK(copy_reads_as(w, 1, 0, 0xa7) && copy_reads_as(w, 2, 0, 0xa7));
	CHECK_EQ(mirror_lost_blocks(w->m), LOST_BLOCKS_NONE);
}

MIRROR_TEST(2, a_returning_replica_keeps_a_block_of_a_shared_snapshot_that_cannot_be_repaired)
{
	writes_two_marked(w);
	snapshot(w, LAYER, "one");
	w->places[1].away = true;
	writes(w, 9 * BLOCK, BLOCK, 2);
	waits_for(w, one_is_out);
	disk_is_hurt(w, 0, 0xa7, block_is_lost);
	comes_back(w, 1);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
}

static void second_answers_and_cannot_join(struct world *w)
{
	w->places[1].answer[INTENTS] = w->places[1].answer[LIST_CUT] = OXE_NOSPC;
	w->places[1].away = false;
	fiber_sleep(20 * NS_PER_S);
	CHECK_EQ(view_count(&w->view, VIEW_MEMBER), 1);
}

MIRROR_TEST(2, a_read_takes_a_block_from_a_replica_that_is_not_in_sync)
{
	second_leaves_and_first_rots_unnoticed(w);
	second_answers_and_cannot_join(w);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
}

/* The second replica misses a revert, so it has the head's block only in a snapshot. */
static void second_misses_a_revert_and_first_rots(struct world *w)
{
	checksums_enable(w, 0);
	writes_two_marked(w);
	snapshot(w, LAYER, "one");
	writes(w, 0, BLOCK, 3);
	CHECK_OK(mirror_flush(w->m));
	w->places[1].away = true;
	writes(w, 9 * BLOCK, BLOCK, 2);
	waits_for(w, one_is_out);
	CHECK_OK(goes_back(w, LAYER, LAYER + 1));
	disk_rots(w, 0, 0xa7);
}

MIRROR_TEST(2, a_read_takes_a_block_from_a_snapshot_of_a_replica_that_missed_a_revert)
{
	second_misses_a_revert_and_first_rots(w);
	second_answers_and_cannot_join(w);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
}

MIRROR_TEST(2, a_returning_replica_repairs_a_block_from_a_snapshot_that_the_volume_has_deleted)
{
	const struct uuid layer_id = an_id(LAYER);
	second_misses_a_revert_and_first_rots(w);
	CHECK_OK(mirror_layer_delete(w->m, &layer_id));
	comes_back(w, 1);
	both_have_it(w, 0xa7);
}

MIRROR_TEST(2, a_replica_supplies_a_lost_block_before_it_joins_and_snapshots_are_deleted_on_it)
{
	second_misses_a_revert_and_first_rots(w);
	CHECK_ERR(read_err(w, 0), OXE_IO);
	second_answers_and_cannot_join(w);
	CHECK(copy_reads_as(w, 0, 0, 0xa7));
}

MIRROR_TEST(2,
	    a_snapshot_that_is_deleted_during_a_rebuild_first_supplies_blocks_that_nobody_knew_were_damaged)
{
	const struct uuid layer_id = an_id(LAYER);
	second_misses_a_revert_and_first_rots(w);
	w->places[0].answer[LAYER_READ] = w->places[0].answer[SUMS] = OXE_BUSY;
	w->places[1].away = false;
	fiber_sleep(20 * NS_PER_S);
	CHECK_EQ(view_count(&w->view, VIEW_JOINING), 1);
	CHECK_OK(mirror_layer_delete(w->m, &layer_id));
	snapshot(w, LAYER + 2, "one");
	w->places[0].answer[LAYER_READ] = w->places[0].answer[SUMS] = 0;
	waits_for(w, all_are_members);
	both_have_it(w, 0xa7);
	CHECK(copy_snapshot_reads_as(w, 1, LAYER + 2, 0, 0xa7));
	struct snapshot_info info;
	CHECK_ERR(snapshot_get(w->places[1].pool, &layer_id, &info), OXE_NOENT);
}

/* Returns when the volume is being verified, so that the second replica can be erased. Only that one has the snapshot's last block right. */
static void second_is_about_to_be_erased(struct world *w)
{
	checksums_enable(w, 0);
	writes(w, 0, VOLUME_BYTES, 1);
	writes(w, VOLUME_BYTES - BLOCK, BLOCK, 0xa7);
	snapshot(w, LAYER, "s");
	disk_rots(w, 0, 0xa7);
	const uint64_t sums_before = w->places[0].calls[SUMS];
	w->places[0].sums_ns = 100 * NS_PER_MS;
	w->places[1].answer[WRITE] = OXE_CORRUPT;
	writes(w, 0, BLOCK, 2);
	while (w->places[0].calls[SUMS] < sums_before + 6)
		fiber_sleep(NS_PER_MS);
	CHECK_EQ(w->places[1].calls[ERASE], 0);
}

MIRROR_TEST(2, a_replica_supplies_the_blocks_of_a_snapshot_that_is_deleted_just_before_it_is_erased)
{
	const struct uuid layer_id = an_id(LAYER);
	second_is_about_to_be_erased(w);
	CHECK_OK(mirror_layer_delete(w->m, &layer_id));
	waits_for(w, all_are_members);
	CHECK_EQ(w->places[1].calls[ERASE], 1);
	CHECK(reads_as(w, VOLUME_BYTES - BLOCK, BLOCK, 0xa7));
}

MIRROR_TEST(2, a_replica_supplies_the_blocks_of_a_snapshot_whose_deletion_is_still_under_way)
{
	const struct uuid layer_id = an_id(LAYER);
	second_is_about_to_be_erased(w);
	int err;
	while ((err = real_ops->layer_delete(w->places[0].replica, &layer_id)) == OXE_BUSY)
		fiber_sleep(NS_PER_MS);
	CHECK_OK(err);
	waits_for(w, all_are_members);
	CHECK(reads_as(w, VOLUME_BYTES - BLOCK, BLOCK, 0xa7));
}

MIRROR_TEST(2, a_scrub_takes_a_block_from_a_replica_that_is_not_in_sync)
{
	second_leaves_and_first_rots_unnoticed(w);
	second_answers_and_cannot_join(w);
	mirror_scrub_start(w->m, 0);
	waits_for(w, scrub_is_over);
	CHECK(scrubbed.repaired_bytes == BLOCK && scrubbed.left_bytes == 0);
	CHECK(copy_reads_as(w, 0, 0, 0xa7));
}

MIRROR_TEST(2, a_scrub_repairs_a_snapshot_that_is_taken_while_it_runs)
{
	checksums_enable(w, 0);
	writes(w, 0, VOLUME_BYTES, 1);
	writes(w, VOLUME_BYTES - BLOCK, BLOCK, 0xa7);
	disk_rots(w, 0, 0xa7);
	mirror_scrub_start(w->m, MiB);
	fiber_sleep(NS_PER_S);
	snapshot(w, LAYER, "deleted");
	snapshot(w, LAYER + 1, "kept");
	writes(w, VOLUME_BYTES - BLOCK, BLOCK, 2);
	fiber_sleep(2 * NS_PER_S);
	CHECK(!scrub_is_over(w));
	const struct uuid deleted = an_id(LAYER);
	CHECK_OK(mirror_layer_delete(w->m, &deleted));
	waits_for(w, scrub_is_over);
	CHECK(copy_snapshot_reads_as(w, 0, LAYER + 1, VOLUME_BYTES - BLOCK, 0xa7));
}

MIRROR_TEST(2, a_scrub_misses_no_block_of_a_snapshot_that_only_one_replica_has_deleted_so_far)
{
	const struct uuid layer_id = an_id(LAYER);
	checksums_enable(w, 0);
	writes(w, VOLUME_BYTES - BLOCK, BLOCK, 0xa7);
	snapshot(w, LAYER, "s");
	disk_rots(w, 0, 0xa7);
	CHECK_OK(real_ops->layer_delete(w->places[0].replica, &layer_id));
	const uint64_t sums_before = w->places[1].calls[SUMS];
	mirror_scrub_start(w->m, 0);
	waits_for(w, scrub_is_over);
	CHECK(w->places[1].calls[SUMS] - sums_before < VOLUME_BYTES / WINDOW_BYTES);
	CHECK(copy_reads_as(w, 0, VOLUME_BYTES - BLOCK, 0xa7));
}

MIRROR_TEST(2, a_resync_takes_a_block_from_the_replica_that_lost_power)
{
	checksums_enable(w, 0);
	writes_two_marked(w);
	mirror_close(w->m);
	loses_power(w, 1, 9 * BLOCK, 0);
	disk_rots(w, 0, 0xa7);
	w->places[1].away = false;
	mirror_up(w);
	both_have_it(w, 0xa7);
}

static void first_rots_where_only_a_rebuilding_replica_was_written(struct world *w)
{
	checksums_enable(w, 0);
	writes(w, MiB, BLOCK, 1);
	second_joins(w);
	writes(w, 0, BLOCK, 0xa7);
	disk_rots(w, 0, 0xa7);
}

MIRROR_TEST(1, a_read_takes_a_block_from_the_new_writes_of_a_rebuilding_replica)
{
	first_rots_where_only_a_rebuilding_replica_was_written(w);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
}

MIRROR_TEST(1, a_rebuild_that_starts_again_discards_no_write_that_is_damaged_elsewhere)
{
	first_rots_where_only_a_rebuilding_replica_was_written(w);
	goes_away(w, 1);
	CHECK_OK(mirror_grow(w->m, TiB)); /* what the replica never had is not gone through */
	w->places[0].answer[LAYER_READ] = 0;
	comes_back(w, 1);
	CHECK(w->places[0].calls[SUMS] < 1000);
	both_have_it(w, 0xa7);
}

MIRROR_TEST(2, a_write_of_part_of_a_damaged_block_repairs_it_and_fails_no_replica)
{
	checksums_enable(w, 0);
	writes_two_marked(w);
	disk_rots(w, 0, 0xa7);
	disk_rots(w, 1, 0xa8);
	uint64_t epoch = w->view.epoch;
	writes(w, 512, 5 * BLOCK, 0xa7); /* it begins in the first damaged block, and ends in the second */
	CHECK_OK(mirror_zero(w->m, 5 * BLOCK, 512, 0));
	writes(w, 5 * BLOCK, 512, 0xa8);
	CHECK_EQ(w->view.epoch, epoch);
	for (uint32_t i = 0; i < 2; i++)
		CHECK(copy_reads_as(w, i, 0, 0xa7) && copy_reads_as(w, i, 5 * BLOCK, 0xa8));
}

MIRROR_TEST(2, a_write_of_part_of_a_lost_block_fails_and_leaves_the_replicas_equal)
{
	static uint8_t data[2 * BLOCK];
	checksums_enable(w, 0);
	writes_two_marked(w);
	disk_rots(w, 0, 0xa7);
	disk_rots(w, 1, 0xa7);
	CHECK_ERR(mirror_write(w->m, data, 512, sizeof(data), 0), OXE_IO);
	waits_for(w, nothing_is_unsettled);
	CHECK_ERR(read_err(w, 0), OXE_IO);
	scrubs(w);
	CHECK(scrubbed.left_bytes == BLOCK && all_are_members(w));
}

MIRROR_TEST(2, a_replica_with_damaged_metadata_gives_its_good_blocks_before_it_is_deleted)
{
	checksums_enable(w, 0);
	snapshot_of_two_marked(w);
	writes(w, 2 * MiB, BLOCK, 0xa9);
	disk_rots(w, 0, 0xa7);
	disk_rots(w, 0, 0xa9);
	calls_itself_damaged(w, 1);
	waits_for(w, all_are_members);
	CHECK_EQ(w->places[1].calls[ERASE], 1);
	CHECK(snapshot_reads_as(w, LAYER, 0, 0xa7) && reads_as(w, 2 * MiB, BLOCK, 0xa9));
}

MIRROR_TEST(3, the_search_for_good_blocks_does_not_go_through_holes_while_an_in_sync_replica_is_away)
{
	checksums_enable(w, 0);
	CHECK_OK(mirror_grow(w->m, 4 * GiB));
	w->places[1].answer[EXTENTS] = OXE_CLOSED;
	calls_itself_damaged(w, 2);
	while (!w->places[2].calls[ERASE])
		fiber_sleep(10 * NS_PER_MS);
	CHECK(w->places[1].away && w->places[0].calls[SUMS] < 1000);
}

/* The second is rebuilt from its damaged snapshot on, which writes that snapshot's data over its head. */
MIRROR_TEST(2, a_replica_gives_its_good_blocks_before_it_is_rebuilt_from_a_lower_layer)
{
	w->absent_max_ns = NS_PER_S;
	checksums_enable(w, 0);
	snapshot_of_two_marked(w);
	writes(w, 0, BLOCK, 0xa9);
	goes_away(w, 1);
	fiber_sleep(10 * NS_PER_S);
	disk_rots(w, 1, 0xa8);
	disk_rots(w, 0, 0xa9);
	comes_back(w, 1);
	both_have_it(w, 0xa9);
	CHECK(copy_snapshot_reads_as(w, 1, LAYER, 5 * BLOCK, 0xa8));
}

MIRROR_TEST(2, another_engine_resumes_a_scrub_where_it_was)
{
	writes(w, 0, VOLUME_BYTES, 1);
	writes(w, VOLUME_BYTES - BLOCK, BLOCK, 0xa7);
	fiber_sleep(20 * NS_PER_S);
	disk_is_hurt(w, 1, 0xa7, block_is_lost);
	mirror_scrub_start(w->m, MiB);
	fiber_sleep(3 * NS_PER_S);
	CHECK(!scrub_is_over(w));
	const struct scrub_options rest = {.from_bytes = scrubbed.position_bytes};
	mirror_again(w);
	uint64_t before = w->places[0].calls[SUMS];
	mirror_scrub_start_with(w->m, &rest);
	waits_for(w, scrub_is_over);
	CHECK(scrubbed.repaired_bytes == BLOCK && scrubbed.done_bytes == VOLUME_BYTES);
	CHECK(w->places[0].calls[SUMS] - before <= 7); /* of 16 windows */
}

/* ---- taking turns ---- */

static struct mirror_queue queues[MIRROR_QUEUES];
static struct mirror other; /* only holds turns */

static struct turn *other_takes(struct world *w, unsigned queue)
{
	mirror_queues_init(queues, 1);
	w->queues = queues;
	mirror_again(w);
	fiber_sleep(20 * NS_PER_S); /* it is idle */
	other = (struct mirror){.rt = rt_current(), .options.queues = queues};
	mirror_turns_init(&other);
	CHECK(mirror_turn_take(&other.turns[queue]));
	return &other.turns[queue];
}

static void other_works(struct turn *turn)
{
	for (unsigned s = 0; s < 60; s++) {
		mirror_turn_renew(turn);
		fiber_sleep(NS_PER_S);
	}
	CHECK(turn->is_held);
}

MIRROR_TEST(3, an_idle_volume_waits_for_its_turn_to_remove_a_replica_and_a_write_does_not)
{
	struct turn *turn = other_takes(w, MIRROR_QUEUE_CHANGES);
	struct mirror_status s;
	w->places[2].away = true;
	other_works(turn);
	other_works(turn);
	mirror_status(w->m, &s);
	CHECK(all_are_members(w) && s.is_dormant && !s.waits && s.needs_store_to_wake);
	writes(w, 0, BLOCK, 1);
	CHECK(one_is_out(w) && turn->is_held);
	mirror_turn_end(turn);
	CHECK_EQ(queues[MIRROR_QUEUE_CHANGES].running, 0);
}

MIRROR_TEST(3, a_dormant_volume_needs_the_metastore_only_without_a_majority)
{
	w->skips_grace_if_refused = true; /* and the majority rule */
	struct turn *turn = other_takes(w, MIRROR_QUEUE_CHANGES);
	struct mirror_status s;
	for (unsigned away = 1; away <= 2; away++) {
		w->places[3 - away].away = true;
		other_works(turn);
		other_works(turn);
		mirror_status(w->m, &s);
		CHECK(s.is_dormant && s.needs_store_to_wake == (away == 2));
	}
	mirror_turn_end(turn);
}

MIRROR_TEST(3, a_replica_that_returns_before_its_idle_volume_has_a_turn_stays_in_sync)
{
	struct turn *turn = other_takes(w, MIRROR_QUEUE_CHANGES);
	uint64_t epoch = w->view.epoch;
	w->places[2].away = true;
	other_works(turn);
	other_works(turn);
	CHECK(w->m->step.is_dormant);
	w->places[2].away = false;
	other_works(turn);
	CHECK(list_empty(&queues[MIRROR_QUEUE_CHANGES].waiting));
	mirror_turn_end(turn);
	fiber_sleep(NS_PER_S);
	CHECK_EQ(w->view.epoch, epoch);
}

static void rejoins_in_its_turn(struct world *w, unsigned queue, enum view_role waits_as)
{
	struct turn *turn = other_takes(w, queue);
	w->places[2].away = true;
	writes(w, 0, BLOCK, 7);
	w->places[2].away = false;
	other_works(turn);
	CHECK_EQ(w->view.replicas[2].role, waits_as);
	fiber_sleep(11 * NS_PER_S); /* the other volume makes no more progress */
	CHECK(!turn->is_held && all_are_members(w) && copy_reads_as(w, 2, 0, 7));
	CHECK_EQ(queues[queue].running, 0);
}

MIRROR_TEST(3, a_replica_joins_in_its_turn_which_a_stuck_volume_cannot_keep)
{
	rejoins_in_its_turn(w, MIRROR_QUEUE_CHANGES, VIEW_ABSENT);
}

MIRROR_TEST(3, a_replica_is_rebuilt_in_its_turn_which_a_stuck_volume_cannot_keep)
{
	rejoins_in_its_turn(w, MIRROR_QUEUE_REBUILDS, VIEW_JOINING);
}

MIRROR_TEST(3, a_queued_volume_that_is_down_to_one_replica_no_longer_waits_for_a_degraded_one)
{
	struct turn *turn = other_takes(w, MIRROR_QUEUE_REBUILDS);
	w->places[2].away = true;
	writes(w, 0, BLOCK, 7);
	w->places[2].away = false;
	other_works(turn);
	CHECK_EQ(w->view.replicas[2].role, VIEW_JOINING);
	w->places[1].away = true;
	writes(w, 0, BLOCK, 8);
	other_works(turn);
	CHECK_EQ(w->view.replicas[2].role, VIEW_MEMBER);
	CHECK(list_empty(&queues[MIRROR_QUEUE_REBUILDS].waiting));
	CHECK_EQ(queues[MIRROR_QUEUE_CRITICAL].running, 0);
	mirror_turn_end(turn);
}

MIRROR_TEST(3, an_engine_that_is_closed_leaves_the_queue)
{
	struct turn *turn = other_takes(w, MIRROR_QUEUE_REBUILDS);
	w->places[2].away = true;
	writes(w, 0, BLOCK, 7);
	w->places[2].away = false;
	other_works(turn);
	CHECK(!list_empty(&queues[MIRROR_QUEUE_REBUILDS].waiting));
	w->queues = NULL;
	mirror_again(w);
	CHECK(list_empty(&queues[MIRROR_QUEUE_REBUILDS].waiting));
	mirror_turn_end(turn);
	waits_for(w, all_are_members);
}

/* ---- versions of a block that have one CRC ---- */

static const uint8_t *version_of(int value)
{
	static uint8_t data[BLOCK];
	memset(data, 0xb0, BLOCK);
	data[BLOCK - 100] = (uint8_t)value;
	own_crc_put(data + BLOCK - 512, OWN_CRC_SECTOR, 0, 0);
	return data;
}

static void writes_version(struct world *w, int value)
{
	CHECK_OK(mirror_write(w->m, version_of(value), 0, BLOCK, VOL_FUA));
}

/* Behind the mirror's back, as an older release may have left it. */
static void copy_gets_version(struct world *w, uint32_t index, int value)
{
	struct vol *vol;
	const struct uuid id = an_id(VOLUME_ID);
	CHECK_OK(vol_open(w->places[index].pool, &id, &vol));
	CHECK_OK(vol_write(vol, version_of(value), 0, BLOCK, VOL_FUA));
	vol_close(vol);
}

static bool copy_has_version(struct world *w, uint32_t index, int value)
{
	uint8_t data[BLOCK];
	struct vol *vol;
	const struct uuid id = an_id(VOLUME_ID);
	CHECK_OK(vol_open(w->places[index].pool, &id, &vol));
	CHECK_OK(vol_read(vol, data, 0, BLOCK));
	vol_close(vol);
	return memcmp(data, version_of(value), BLOCK) == 0;
}

/* Replaces so many bytes at the start of that version. */
static void version_rots(struct world *w, uint32_t index, int value, size_t len_bytes)
{
	char path[20];
	uint8_t found[BLOCK] = {0};
	uint64_t at = 0;
	disk_path(index, path);
	struct sim_disk *disk = sim_disk_find(w->node, path);
	while (memcmp(found, version_of(value), BLOCK) != 0)
		sim_disk_peek(disk, found, BLOCK, at += BLOCK);
	sim_disk_poke(disk, memset(found, 1 + (int)index, len_bytes), BLOCK, at);
}

static void second_misses_a_version(struct world *w)
{
	checksums_enable(w, 0);
	writes_version(w, 1);
	w->places[1].away = true;
	writes_version(w, 2);
	waits_for(w, one_is_out);
}

MIRROR_TEST(2, a_returning_replica_gets_a_version_with_the_same_crc)
{
	second_misses_a_version(w);
	comes_back(w, 1);
	CHECK(copy_has_version(w, 1, 2));
}

MIRROR_TEST(2, a_replica_that_knows_no_hashes_gets_a_version_with_the_same_crc)
{
	second_misses_a_version(w);
	w->places[1].answer[SUMS] = OXE_UNSUPPORTED;
	comes_back(w, 1);
	CHECK(copy_has_version(w, 1, 2));
}

MIRROR_TEST(2, a_resync_tells_versions_with_the_same_crc_apart)
{
	writes_version(w, 1);
	copy_gets_version(w, 1, 2);
	mirror_again(w);
	waits_for(w, nothing_is_unsettled);
	CHECK_EQ(copy_has_version(w, 0, 2), copy_has_version(w, 1, 2));
}

MIRROR_TEST(2, a_stale_version_with_the_same_crc_repairs_no_block_that_was_being_written)
{
	second_misses_a_version(w);
	version_rots(w, 0, 2, 1);
	comes_back(w, 1);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

/* It has the latest version, but to the next engine it looks as it does after second_misses_a_version. */
static void second_leaves_without_a_proof(struct world *w)
{
	checksums_enable(w, 0);
	writes_version(w, 1);
	w->places[1].away = true;
	writes(w, BLOCK, BLOCK, 2);
	waits_for(w, one_is_out);
	version_rots(w, 0, 1, BLOCK);
	mirror_again(w);
}

static void only_a_user_restores_it(struct world *w, uint32_t index)
{
	power_goes(w, 0, 0);
	serves(w);
	scrubs(w);
	CHECK_ERR(read_err(w, 0), OXE_IO);
	mirror_again(w);
	mirror_scrub_start_with(w->m, &(struct scrub_options){.accepts_damage = true});
	waits_for(w, scrub_is_over);
	CHECK(scrubbed.accepted_bytes == BLOCK && scrubbed.left_bytes == 0);
	CHECK(copy_has_version(w, index, 1));
}

MIRROR_TEST(2, a_returning_replica_keeps_a_version_that_nothing_proves)
{
	second_leaves_without_a_proof(w);
	comes_back(w, 1);
	only_a_user_restores_it(w, 0);
}

MIRROR_TEST(2, a_version_that_nothing_proves_outlives_the_replica_that_had_it)
{
	second_leaves_without_a_proof(w);
	comes_back(w, 1);
	CHECK_OK(mirror_copy_forget(w->m, &w->places[1].pool_id, 0));
	only_a_user_restores_it(w, 0);
}

MIRROR_TEST(2, a_version_that_nothing_proves_moves_to_a_later_replica)
{
	second_leaves_without_a_proof(w);
	comes_back(w, 1);
	CHECK_OK(mirror_copy_forget(w->m, &w->places[0].pool_id, 0));
	mirror_again(w);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	waits_for(w, two_are_members);
	CHECK_OK(mirror_copy_forget(w->m, &w->places[1].pool_id, 0));
	only_a_user_restores_it(w, 2);
}

MIRROR_TEST(2, a_version_that_nothing_proves_moves_to_an_earlier_placeholder)
{
	second_leaves_without_a_proof(w);
	third_replaces_the_first(w);
	comes_back(w, 1);
	CHECK_OK(mirror_copy_forget(w->m, &w->places[1].pool_id, 0));
	only_a_user_restores_it(w, 2);
}

MIRROR_TEST(2, a_replica_that_lost_power_keeps_a_version_that_nothing_proves)
{
	checksums_enable(w, 0);
	writes_version(w, 1);
	mirror_close(w->m);
	loses_power(w, 1, BLOCK, 0);
	version_rots(w, 0, 1, BLOCK);
	w->places[1].away = false;
	mirror_up(w);
	serves(w);
	waits_for(w, nobody_may_lack);
	fiber_sleep(60 * NS_PER_S); /* until the damaged block is no longer among the recent writes */
	only_a_user_restores_it(w, 0);
}

static void second_leaves_with_a_version(struct world *w)
{
	checksums_enable(w, 0);
	writes_version(w, 1);
	fiber_sleep(60 * NS_PER_S);
	goes_away(w, 1);
}

MIRROR_TEST(2, a_stale_version_with_the_same_crc_repairs_no_block_that_was_written_later)
{
	second_leaves_with_a_version(w);
	writes_version(w, 2);
	version_rots(w, 0, 2, 1);
	comes_back(w, 1);
	CHECK_ERR(read_err(w, 0), OXE_IO);
}

MIRROR_TEST(2, a_stale_replica_repairs_a_block_that_was_not_written_since_it_left)
{
	second_leaves_with_a_version(w);
	version_rots(w, 0, 1, BLOCK);
	w->m->copies[1]->join_not_before_ns = ALWAYS_NS;
	w->places[1].away = false;
	fiber_sleep(10 * NS_PER_S);
	CHECK_OK(read_err(w, 0));
	CHECK(copy_has_version(w, 0, 1));
}

MIRROR_TEST(2, a_replica_that_lost_power_repairs_a_block_from_a_snapshot_that_both_have)
{
	checksums_enable(w, 0);
	writes_version(w, 1);
	snapshot(w, LAYER, "one");
	writes(w, BLOCK, BLOCK, 2);
	mirror_close(w->m);
	loses_power(w, 1, BLOCK, 0);
	version_rots(w, 0, 1, BLOCK);
	w->places[1].away = false;
	mirror_up(w);
	CHECK_OK(read_err(w, 0));
	CHECK(copy_has_version(w, 0, 1));
}

MIRROR_TEST(3, two_stale_replicas_do_not_outvote_a_version_with_the_same_crc)
{
	checksums_enable(w, 0);
	writes_version(w, 1);
	copy_gets_version(w, 2, 2);
	scrubs(w);
	CHECK(scrubbed.left_bytes == BLOCK && copy_has_version(w, 2, 2));
}

MIRROR_TEST(2, a_scrub_takes_the_version_that_was_written_after_a_snapshot)
{
	checksums_enable(w, 0);
	writes_version(w, 1);
	snapshot(w, LAYER, "one");
	copy_gets_version(w, 1, 2);
	scrubs(w);
	CHECK(scrubbed.repaired_bytes == BLOCK && copy_has_version(w, 0, 2));
}

MIRROR_TEST(2, a_flushed_neighbour_that_both_disks_have_lost_is_no_torn_write)
{
	checksums_enable(w, 0);
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK_OK(pool_checksums_settle(w->places[i].pool));
	writes_version(w, 1);
	writes(w, BLOCK, BLOCK, 2);
	version_rots(w, 0, 1, BLOCK);
	version_rots(w, 1, 1, BLOCK);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	CHECK_ERR(read_err(w, 0), OXE_IO);
	mirror_scrub_start_with(w->m, &(struct scrub_options){.accepts_damage = true});
	waits_for(w, scrub_is_over);
	both_have_it(w, 0); /* the bytes may be another volume's */
}

/* ---- a kill that loses the log of checksums ---- */

static void first_is_left_alone_without_its_log(struct world *w)
{
	uint8_t data[BLOCK];
	checksums_enable(w, 0);
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK_OK(pool_checksums_settle(w->places[i].pool));
	memset(data, 0xa7, BLOCK);
	data[0] ^= 1; /* so the write looks like rot, as one to a file system's bitmap does */
	CHECK_OK(mirror_write(w->m, data, 0, BLOCK, VOL_FUA));
	w->places[1].away = true;
	for (int i = 0; i < 3; i++) /* it leaves, the new head gets the block, and that is settled */
		CHECK_OK(mirror_write(w->m, data, 0, BLOCK, VOL_FUA));
	writes(w, 0, BLOCK, 0xa7);
	w->places[0].stays_up = true;
	power_goes(w, SIZE_MAX, 0);
}

MIRROR_TEST(2, a_write_that_is_flushed_after_its_checksum_was_lost_survives_a_power_cut_and_a_stale_replica)
{
	first_is_left_alone_without_its_log(w);
	CHECK_OK(mirror_flush(w->m));
	CHECK_EQ(w->m->unverified_accepted, !test_is_cow());
	writes(w, BLOCK, BLOCK, 2);
	w->places[0].stays_up = false;
	power_goes(w, 0, 0);
	serves(w);
	comes_back(w, 1);
	both_have_it(w, 0xa7);
}

MIRROR_TEST(2, a_clone_reads_a_write_whose_checksum_was_lost_before_its_snapshot)
{
	first_is_left_alone_without_its_log(w);
	snapshot(w, LAYER, "one");
	CHECK_EQ(w->m->unverified_accepted, !test_is_cow());
	becomes_a_clone(w, 1);
	CHECK(reads_as(w, 0, BLOCK, 0xa7));
}

FORMAT_3_TEST(2, a_search_that_was_put_off_still_precedes_a_snapshot_after_a_restart)
{
	power_goes_after_the_first_rots(w);
	fiber_sleep(20 * NS_PER_S);
	CHECK_EQ(w->m->unverified_accepted, 0);
	mirror_close(w->m);
	place_down(w, 0);
	place_up(w, 0);
	mirror_up(w);
	snapshot(w, LAYER, "one");
	CHECK_EQ(w->m->unverified_accepted, 1);
}

static int read_after_the_second_lost_power(struct world *w, int unflushed)
{
	checksums_enable(w, 0);
	marks_begin(w);
	caching_begins(w);
	writes_version(w, 1);
	CHECK_OK(mirror_flush(w->m));
	writes(w, BLOCK, BLOCK, 2);
	if (unflushed)
		CHECK_OK(mirror_write(w->m, version_of(unflushed), 0, BLOCK, 0));
	version_rots(w, 0, unflushed ?: 1, BLOCK);
	copy_gets_version(w, 1, 1);
	loses_power(w, 1, BLOCK, 0);
	w->places[1].away = false;
	mirror_copy_open_again(w->m->copies[1]);
	fiber_sleep(NS_PER_S);
	CHECK_OK(mirror_flush(w->m));
	CHECK_EQ(w->m->departures, 0);
	return read_err(w, 0);
}

MIRROR_TEST(2, a_replica_that_lost_power_repairs_a_block_that_its_primary_had_flushed)
{
	CHECK_OK(read_after_the_second_lost_power(w, 0));
	CHECK(copy_has_version(w, 0, 1));
}

MIRROR_TEST(2, a_replica_that_lost_power_does_not_bring_back_the_version_before_an_unflushed_write)
{
	CHECK_ERR(read_after_the_second_lost_power(w, 2), OXE_IO);
}

MIRROR_TEST(2, a_replica_that_lost_its_log_keeps_a_cached_write_and_does_not_spread_rot_beside_it)
{
	checksums_enable(w, 0);
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK_OK(pool_checksums_settle(w->places[i].pool));
	writes_version(w, 1);
	writes(w, BLOCK, BLOCK, 2);
	CHECK_OK(mirror_flush(w->m));
	writes(w, BLOCK, BLOCK, 3);
	version_rots(w, 0, 1, BLOCK);
	w->places[0].stays_up = true;
	power_goes(w, SIZE_MAX, 0);
	CHECK(reads_as(w, BLOCK, BLOCK, 3));
	CHECK_OK(read_err(w, 0));
	CHECK(copy_has_version(w, 0, 1) && copy_has_version(w, 1, 1));
}

MIRROR_TEST(2, a_stale_replica_repairs_rot_in_a_region_that_was_marked_when_it_left)
{
	checksums_enable(w, 0);
	writes_version(w, 1);
	lists_are_trimmed(w);
	w->places[1].away = true;
	writes(w, BLOCK, BLOCK, 2);
	CHECK_EQ(w->m->departures, 1);
	writes(w, BLOCK, BLOCK, 3);
	version_rots(w, 0, 1, BLOCK);
	power_goes(w, SIZE_MAX, SIZE_MAX);
	serves(w);
	comes_back(w, 1);
	CHECK_OK(read_err(w, 0));
	CHECK(copy_has_version(w, 0, 1) && copy_has_version(w, 1, 1));
}

/* ---- serving during a resync ---- */

#define SLOW_SUMS_NS                                                                                         \
	(450 * NS_PER_MS) /* a resync of the whole volume then takes longer than a request may wait */

/* With the second place on the engine's machine. The last write is to the last block. */
static void all_is_written(struct world *w, unsigned vol_flags)
{
	static uint8_t data[BLOCK];
	w->has_keepsakes = all_are_far = true;
	mirror_again(w);
	for (uint64_t end = WINDOW_BYTES; end <= VOLUME_BYTES; end += WINDOW_BYTES)
		CHECK_OK(mirror_write(w->m, memset(data, 7, BLOCK), end - BLOCK, BLOCK, vol_flags));
	all_are_far = false;
	w->places[0].sums_ns = w->places[2].sums_ns = SLOW_SUMS_NS;
}

static bool serves_without(struct world *w, uint32_t index)
{
	w->places[index].away = true;
	power_goes(w, 0, 0);
	CHECK_ERR(mirror_wait(w->m, rt_now_ns(rt_current()) + 10 * NS_PER_S), OXE_TIMEOUT);
	return mirror_wait(w->m, rt_now_ns(rt_current()) + (w->copies == 3 ? 20 : 150) * NS_PER_S) == 0;
}

MIRROR_TEST(3, a_commit_after_a_power_cut_waits_only_for_its_own_block)
{
	all_is_written(w, 0);
	power_goes(w, SIZE_MAX, 0);
	serves(w);
	const uint64_t sums = w->places[2].calls[SUMS];
	writes(w, VOLUME_BYTES - 2 * BLOCK, BLOCK, 8);
	CHECK_OK(mirror_flush(w->m));
	CHECK(w->places[2].calls[SUMS] <= sums + 3 && regions_count(&w->m->unsettled) == VOLUME_BYTES / MiB);
	power_goes(w, 0, 0);
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK(copy_reads_as(w, i, VOLUME_BYTES - 2 * BLOCK, 8));
}

MIRROR_TEST(3, what_is_read_during_a_resync_is_on_every_disk)
{
	all_is_written(w, 0);
	power_goes(w, SIZE_MAX, 0);
	CHECK(copy_reads_as(w, 0, VOLUME_BYTES - BLOCK, 7) && copy_reads_as(w, 2, VOLUME_BYTES - BLOCK, 0));
	serves(w);
	const int value = reads_as(w, VOLUME_BYTES - BLOCK, BLOCK, 7) ? 7 : 0;
	CHECK(regions_has(&w->m->unsettled, region_of(w->m, VOLUME_BYTES - BLOCK)));
	power_goes(w, 0, 0);
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK(copy_reads_as(w, i, VOLUME_BYTES - BLOCK, value));
}

MIRROR_TEST(3, a_flush_waits_only_for_the_writes_that_a_replica_has_lost)
{
	all_is_written(w, 0);
	CHECK_OK(mirror_flush(w->m));
	writes(w, VOLUME_BYTES - BLOCK, BLOCK, 8);
	loses_power(w, 2, VOLUME_BYTES - BLOCK, 7);
	w->places[2].away = false;
	mirror_copy_open_again(w->m->copies[2]);
	CHECK_OK(mirror_flush(w->m));
	CHECK(copy_reads_as(w, 2, VOLUME_BYTES - BLOCK, 8));
	CHECK_EQ(regions_count(&w->m->unsettled), VOLUME_BYTES / MiB);
}

static void flushes_alone(void *arg)
{
	CHECK_OK(mirror_flush(((struct world *)arg)->m));
	the_world->alone++;
}

FORMAT_3_TEST(3, a_flush_that_needs_the_whole_resync_is_reported_and_costs_no_replica)
{
	all_is_written(w, 0);
	mirror_close(w->m);
	loses_power(w, 2, VOLUME_BYTES - BLOCK, 0);
	w->places[2].away = false;
	mirror_up(w);
	serves(w);
	fiber_spawn(rt_current(), "flush", flushes_alone, w);
	fiber_sleep(8 * SLOW_SUMS_NS + SLOW_SUMS_NS / 2);
	const struct mirror_resync_status s = mirror_resync_status(w->m);
	CHECK(s.holds_requests && s.done_bytes == VOLUME_BYTES / 2 && s.total_bytes == VOLUME_BYTES);
	CHECK_EQ(s.left_s, 4);
	while (!w->alone)
		fiber_sleep(NS_PER_MS);
	CHECK(copy_reads_as(w, 2, VOLUME_BYTES - BLOCK, 7));
	CHECK(w->m->departures == 0 && mirror_resync_status(w->m).total_bytes == 0);
}

MIRROR_TEST(3, a_resync_keeps_its_place_when_a_replica_reconnects)
{
	all_is_written(w, 0);
	power_goes(w, SIZE_MAX, 0);
	serves(w);
	while (regions_count(&w->m->unsettled) > 1)
		fiber_sleep(NS_PER_MS);
	mirror_copy_open_again(w->m->copies[2]);
	while (w->m->copies[2]->session != MIRROR_OPEN)
		fiber_sleep(NS_PER_MS);
	CHECK_EQ(regions_count(&w->m->unsettled), 1);
}

MIRROR_TEST(3, a_running_primary_gives_machines_that_lost_power_together_time_to_start)
{
	all_is_written(w, VOL_FUA);
	for (uint32_t i = 0; i < w->copies; i++)
		loses_power(w, i, 0, 0);
	for (uint32_t i = 0; i < w->copies; i++) {
		fiber_sleep(6 * NS_PER_S); /* the last comes 12 s after the first, of the 16 s that it has */
		w->places[i].away = false;
	}
	writes(w, 0, BLOCK, 8);
	CHECK_EQ(w->m->departures, 0);
}

MIRROR_TEST(3, a_snapshot_that_waits_for_a_resync_costs_no_replica)
{
	all_is_written(w, 0);
	mirror_again(w);
	snapshot(w, LAYER, "one");
	CHECK_EQ(w->m->departures, 0);
}

MIRROR_TEST(3, a_replica_that_fails_during_the_resync_after_a_power_cut_stops_no_client)
{
	all_is_written(w, 0);
	power_goes(w, 0, 0);
	serves(w);
	w->places[1].away = true;
	writes(w, 0, BLOCK, 8);
	CHECK_OK(mirror_flush(w->m));
}

MIRROR_TEST(3, two_serve_after_a_power_cut_if_the_clients_machine_has_started_again)
{
	all_is_written(w, 0);
	CHECK(serves_without(w, 2));
}

MIRROR_TEST(3, two_serve_after_a_power_cut_without_the_primary_if_no_write_was_cached)
{
	all_is_written(w, VOL_FUA);
	CHECK(serves_without(w, 1));
	CHECK(reads_as(w, VOLUME_BYTES - BLOCK, BLOCK, 7));
}

MIRROR_TEST(2, one_of_two_serves_after_a_power_cut_once_the_other_has_had_time_to_start)
{
	all_is_written(w, 0);
	CHECK(serves_without(w, 0));
}

MIRROR_TEST(3, two_wait_after_a_power_cut_while_the_client_of_a_cached_write_may_be_running)
{
	all_is_written(w, 0);
	CHECK(!serves_without(w, 1));
}

MIRROR_TEST(3, a_pool_that_has_failed_does_not_show_that_its_machines_clients_are_gone)
{
	all_is_written(w, 0);
	w->places[1].only_its_disk_fails = true;
	CHECK(!serves_without(w, 2));
}

/* ---- bookmarks ---- */

/* The last place gets a replica, which is at about 2 MiB on return. */
static void rebuild_gets_half_way(struct world *w)
{
	w->has_keepsakes = true;
	mirror_keep(w->m, KEEPSAKE_NOTE, "record", 6);
	fiber_sleep(20 * NS_PER_S);
	mirror_fill_limit(w->m, WINDOW_BYTES);
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	fiber_sleep(9 * NS_PER_S);
	mirror_fill_limit(w->m, 1);
	CHECK(view_find(&w->view, &w->places[2].pool_id)->bookmark.series != 0);
}

static void rebuild_ends(struct world *w)
{
	mirror_fill_limit(w->m, 0);
	comes_back(w, 2);
}

MIRROR_TEST(2, a_bookmark_stops_where_the_members_differ_in_an_internal_layer)
{
	const struct uuid volume_id = an_id(VOLUME_ID), layer_id = an_id(LAYER);
	writes(w, 0, VOLUME_BYTES, 1);
	fiber_sleep(20 * NS_PER_S);
	copy_changes(w, 0, MiB / 2, 7);
	w->places[0].answer[DELETE] = w->places[1].answer[DELETE] = OXE_BUSY;
	for (uint32_t i = 0; i < 2; i++)
		CHECK_OK(layer_seal(w->places[i].pool, &volume_id, &layer_id, "~old", 0, NULL));
	copy_changes(w, 0, MiB / 2, 1); /* as a scrub repairs it */
	rebuild_gets_half_way(w);
	CHECK(copy_reads_as(w, 2, MiB / 2, 7));
	CHECK_OK(mirror_copy_forget(w->m, &w->places[0].pool_id, 1));
	rebuild_ends(w);
	CHECK(copy_reads_as(w, 2, MiB / 2, 1));
}

MIRROR_TEST(2, a_bookmark_that_the_view_has_dropped_does_not_count)
{
	writes(w, 0, VOLUME_BYTES, 1);
	snapshot(w, LAYER, "s");
	rebuild_gets_half_way(w);
	mirror_close(w->m);
	w->view.replicas[2].bookmark = (struct bookmark){0}; /* as an older release writes it */
	copy_changes(w, 2, 0, 7);
	mirror_up(w);
	rebuild_ends(w);
	CHECK(copy_snapshot_reads_as(w, 2, LAYER, 0, 1));
}

static bool has_layer(struct world *w, uint32_t index, unsigned layer)
{
	const struct uuid id = an_id(layer);
	return layer_get_any(w->places[index].pool, &id, &(struct snapshot_info){0}) == 0;
}

static void snapshot_is_held(struct world *w)
{
	const struct uuid id = an_id(LAYER);
	writes(w, 0, VOLUME_BYTES, 1);
	snapshot(w, LAYER, "s");
	writes(w, 0, BLOCK, 2);
	rebuild_gets_half_way(w);
	CHECK_OK(mirror_layer_delete(w->m, &id));
	CHECK(!*snapshots(w) && has_layer(w, 0, LAYER));
}

MIRROR_TEST(2, the_id_and_name_of_a_held_snapshot_can_be_used_again)
{
	snapshot_is_held(w);
	snapshot(w, LAYER, "s");
	writes(w, 0, BLOCK, 3);
	rebuild_ends(w);
	for (uint32_t i = 0; i < PLACES; i++)
		CHECK(copy_snapshot_reads_as(w, i, LAYER, 0, 2) && copy_reads_as(w, i, 0, 3));
}

MIRROR_TEST(2, a_snapshot_that_only_one_replica_holds_as_deleted_is_deleted)
{
	const struct uuid id = an_id(LAYER);
	snapshot_is_held(w);
	CHECK_OK(layer_rename(w->places[0].pool, &id, "s"));
	mirror_again(w);
	CHECK_STR(snapshots(w), "");
	rebuild_ends(w);
	fiber_sleep(5 * NS_PER_S);
	for (uint32_t i = 0; i < PLACES; i++)
		CHECK(!has_layer(w, i, LAYER) && copy_reads_as(w, i, 0, 2));
}

MIRROR_TEST(2, a_held_snapshot_is_merged_during_the_rebuild_if_a_pool_is_full)
{
	snapshot_is_held(w);
	w->places[1].space = (struct mirror_pool_space){.free_bytes = 1, .is_full = true};
	mirror_fill_limit(w->m, WINDOW_BYTES);
	fiber_sleep(5 * NS_PER_S);
	CHECK(!has_layer(w, 1, LAYER) && view_count(&w->view, VIEW_JOINING) == 1);
	rebuild_ends(w);
	CHECK(copy_reads_as(w, 2, 0, 2));
}

MIRROR_TEST(2, a_snapshot_is_held_for_an_offline_replica_until_a_pool_needs_the_space)
{
	snapshot_is_held(w);
	goes_away(w, 2);
	mirror_again(w);
	fiber_sleep(20 * NS_PER_S);
	CHECK(has_layer(w, 0, LAYER));
	w->places[0].space = (struct mirror_pool_space){.free_bytes = 1, .is_full = true};
	fiber_sleep(5 * NS_PER_S);
	CHECK(!has_layer(w, 0, LAYER));
	rebuild_ends(w);
	CHECK(copy_reads_as(w, 2, 0, 2));
}

/* The rebuild is half way through the oldest of four snapshots. Each later one changes something before and after that place. */
static void rebuild_is_in_the_oldest_snapshot(struct world *w)
{
	writes(w, 0, VOLUME_BYTES, 1);
	snapshot(w, LAYER, "0");
	CHECK_OK(mirror_trim(w->m, WINDOW_BYTES, 2 * WINDOW_BYTES));
	for (unsigned i = 1; i < 4; i++) {
		for (uint64_t at = 0; at < VOLUME_BYTES; at += MiB)
			writes(w, at + i * BLOCK, BLOCK, 2);
		snapshot(w, LAYER + i, (char[]){(char)('0' + i), 0});
	}
	rebuild_gets_half_way(w);
}

static void snapshot_expires(struct world *w, unsigned layer)
{
	const struct uuid id = an_id(layer);
	CHECK_OK(mirror_layer_delete(w->m, &id));
}

static void rebuild_ends_with_the_last_two_snapshots(struct world *w)
{
	rebuild_ends(w);
	for (unsigned i = 2; i < 4; i++) {
		CHECK(copy_snapshot_reads_as(w, 2, LAYER + i, WINDOW_BYTES, 0));
		for (uint64_t at = 0; at < VOLUME_BYTES; at += MiB)
			for (unsigned b = 0; b < 4; b++)
				CHECK(copy_snapshot_reads_as(w, 2, LAYER + i, at + b * BLOCK,
							     b && b <= i ? 2 : 1));
	}
}

MIRROR_TEST(2, expired_snapshots_are_merged_while_the_rebuild_keeps_its_place_in_their_data)
{
	rebuild_is_in_the_oldest_snapshot(w);
	snapshot_expires(w, LAYER);
	snapshot_expires(w, LAYER + 1);
	mirror_fill_limit(w->m, WINDOW_BYTES);
	while (has_layer(w, 0, LAYER) || has_layer(w, 1, LAYER))
		fiber_sleep(10 * NS_PER_MS);
	CHECK(copy_status(w, 2).filled_bytes < VOLUME_BYTES);
	rebuild_ends_with_the_last_two_snapshots(w);
	CHECK_EQ(copy_status(w, 2).compared_bytes, 0);
}

MIRROR_TEST(1, a_rebuild_ends_although_it_outlasts_the_snapshots_and_the_pool_cannot_keep_their_data)
{
	enum { KEPT = 3, HOURS_MAX = 120, CHUNKS = VOLUME_BYTES / CHUNK, HOUR_CHUNKS = 4 };
	int values[CHUNKS];
	w->has_keepsakes = true;
	mirror_keep(w->m, KEEPSAKE_NOTE, "record", 6);
	CHECK_OK(mirror_grow(w->m, 8 * VOLUME_BYTES));
	for (uint64_t at = 0; at < 8 * VOLUME_BYTES; at += MiB)
		writes(w, at, MiB, 1);
	pool_fills_up(w, 0, 3 * MiB);
	mirror_fill_limit(w->m, WINDOW_BYTES);
	w->places[1].sums_ns = NS_PER_S / 4; /* so that comparing is slow too */
	unsigned hour = 0;
	for (; hour <= KEPT || !all_are_members(w); hour++) {
		char name[16];
		CHECK(hour < HOURS_MAX);
		for (unsigned i = hour * HOUR_CHUNKS; i < (hour + 1) * HOUR_CHUNKS; i++)
			writes(w, i % CHUNKS * CHUNK, BLOCK, values[i % CHUNKS] = (int)hour + 2);
		snprintf(name, sizeof(name), "h%u", hour);
		snapshot(w, LAYER + hour, name);
		if (hour >= KEPT)
			snapshot_expires(w, LAYER + hour - KEPT);
		if (hour == KEPT)
			CHECK_OK(mirror_copy_add(w->m, &w->places[1].pool_id));
		fiber_sleep(2 * NS_PER_S);
	}
	CHECK(hour * HOUR_CHUNKS >= CHUNKS);
	for (unsigned i = 0; i < CHUNKS; i++)
		CHECK(copy_reads_as(w, 1, i * CHUNK, values[i]) && copy_reads_as(w, 1, i * CHUNK + BLOCK, 1));
}

static void catching_up_stops_half_way(struct world *w)
{
	rebuild_is_in_the_oldest_snapshot(w);
	snapshot_expires(w, LAYER);
	mirror_fill_limit(w->m, CHUNK);
	while (!copy_reads_as(w, 2, BLOCK, 2))
		fiber_sleep(NS_PER_MS);
	mirror_fill_limit(w->m, 1);
	CHECK(copy_reads_as(w, 2, MiB + BLOCK, 1) && !has_layer(w, 2, LAYER));
}

MIRROR_TEST(2, a_new_primary_goes_on_catching_up_with_a_snapshot_that_has_expired_too)
{
	catching_up_stops_half_way(w);
	snapshot_expires(w, LAYER + 1);
	mirror_again(w);
	rebuild_ends_with_the_last_two_snapshots(w);
	CHECK(copy_status(w, 2).compared_bytes < MiB);
}

MIRROR_TEST(2, a_rebuild_that_loses_the_older_snapshot_while_it_catches_up_compares_what_it_has)
{
	const struct uuid id = an_id(LAYER);
	catching_up_stops_half_way(w);
	CHECK(mirror_layer_drop(w->m, &id));
	rebuild_ends_with_the_last_two_snapshots(w);
}

MIRROR_TEST(1, the_new_writes_of_a_stopped_rebuild_are_not_verified_again_for_each_snapshot)
{
	enum { SNAPSHOTS = 12 };
	writes(w, 0, BLOCK, 1);
	second_joins(w);
	overwrites_all(w, 2);
	for (unsigned i = 0; i < SNAPSHOTS; i++) {
		writes(w, i * CHUNK, BLOCK, 3);
		snapshot(w, LAYER + i, (char[]){(char)('a' + i), 0});
	}
	goes_away(w, 1);
	w->places[0].calls[SUMS] = 0;
	w->places[1].away = false;
	while (!view_count(&w->view, VIEW_JOINING))
		fiber_sleep(NS_PER_MS);
	/* The head, the newest snapshot, and one block of each other. */
	CHECK_EQ(w->places[0].calls[SUMS], 2 * VOLUME_BYTES / WINDOW_BYTES + SNAPSHOTS - 1);
}

/* ---- recent lists ---- */

/* It chooses the formats of its pools, so one run is enough. */
#define LISTS_TEST(copies, cow, name)                                                                        \
	static void name##_body(struct world *w);                                                            \
	FORMAT_TEST(3, name)                                                                                 \
	{                                                                                                    \
		cow_places = cow;                                                                            \
		world_run(copies, name##_body);                                                              \
		cow_places = 0;                                                                              \
	}                                                                                                    \
	static void name##_body(struct world *w)

static struct sim_disk *present_disk(struct world *w, uint32_t index)
{
	char path[20];
	disk_path(index, path);
	return sim_disk_find(w->node, path);
}

static bool lists_rest(struct world *w)
{
	return w->m->serves && !(w->m->lists.is_on && w->m->lists.is_busy) && regions_empty(&w->m->active);
}

static void lists_begin(struct world *w)
{
	writes(w, 0, VOLUME_BYTES, 1);
	waits_for(w, lists_rest);
}

/* Flips a bit of the block that is full of `value`. */
static void newest_rots(struct world *w, uint32_t index, int value)
{
	uint8_t found[BLOCK] = {0};
	uint64_t at = 0;
	while (!all_are(found, BLOCK, value))
		sim_disk_peek(present_disk(w, index), found, BLOCK, at += BLOCK);
	sim_disk_flip_bit(present_disk(w, index), at, 0);
}

static void all_have(struct world *w, uint64_t offset_bytes, int value)
{
	serves(w);
	waits_for(w, nobody_may_lack);
	CHECK(reads_as(w, offset_bytes, BLOCK, value));
	for (uint32_t i = 0; i < w->copies; i++)
		CHECK(copy_reads_as(w, i, offset_bytes, value));
}

/* A write of the primary's that reaches only this replica. */
static void one_gets(struct world *w, uint32_t index, uint64_t offset_bytes, int value, uint64_t number)
{
	static _Alignas(BLOCK) uint8_t data[BLOCK];
	memset(data, value, BLOCK);
	CHECK_OK(real_ops->write(w->places[index].replica, data, offset_bytes, BLOCK,
				 (unsigned)number << REPLICA_TAG_SHIFT));
}

static uint64_t flushes_of_commit(struct world *w, uint64_t offset_bytes, int value)
{
	static _Alignas(BLOCK) uint8_t data[BLOCK];
	const uint64_t before = sim_disk_counts(present_disk(w, 0))->flushes;
	CHECK_OK(mirror_write(w->m, memset(data, value, BLOCK), offset_bytes, BLOCK, VOL_FUA));
	return sim_disk_counts(present_disk(w, 0))->flushes - before;
}

LISTS_TEST(3, 7, with_lists_a_commit_takes_one_flush_and_a_rewrite_none)
{
	w->expects_checksums = true;
	mirror_again(w);
	lists_begin(w);
	for (uint64_t at = 0; at < VOLUME_BYTES; at += MiB)
		CHECK_EQ(flushes_of_commit(w, at, 2), 1);
	waits_for(w, writes_are_cached);
	const uint64_t before = sim_disk_counts(present_disk(w, 0))->flushes;
	for (int i = 0; i < 20; i++)
		writes(w, 0, BLOCK, i);
	CHECK_EQ(sim_disk_counts(present_disk(w, 0))->flushes, before);
	CHECK_EQ(w->places[0].calls[INTENTS], 0);
}

LISTS_TEST(3, 7, with_lists_a_new_primary_compares_only_what_was_being_written)
{
	lists_begin(w);
	one_gets(w, 2, MiB + BLOCK, 2, ++w->m->lists.number);
	mirror_again(w);
	all_have(w, MiB + BLOCK, 2);
	CHECK(w->places[1].calls[SUMS] <= 4);
	const uint64_t before = sim_disk_counts(present_disk(w, 1))->read_bytes;
	mirror_again(w);
	waits_for(w, lists_rest);
	CHECK_EQ(sim_disk_counts(present_disk(w, 1))->read_bytes - before, BLOCK);
}

LISTS_TEST(2, 7, with_lists_a_replica_that_lost_a_write_and_its_entry_is_no_source)
{
	lists_begin(w);
	waits_for(w, writes_are_cached);
	CHECK_OK(mirror_flush(w->m));
	CHECK_OK(mirror_trim(w->m, 0, BLOCK)); /* it has no number */
	w->places[1].stays_up = true;
	power_goes(w, 0, SIZE_MAX);
	CHECK(copy_reads_as(w, 0, 0, 1));
	all_have(w, 0, 0);
}

LISTS_TEST(3, 7, with_lists_a_commit_that_rots_on_a_majority_at_a_power_cut_survives)
{
	lists_begin(w);
	flushes_of_commit(w, 0, 0xb2);
	newest_rots(w, 0, 0xb2);
	newest_rots(w, 1, 0xb2);
	power_goes(w, 0, 0);
	CHECK(copy_reads_as(w, 0, 0, 1));
	power_goes(w, 0, 0); /* before the resync */
	all_have(w, 0, 0xb2);
}

/* Damage to the last block of a journal leaves the same traces. */
LISTS_TEST(2, 7, with_lists_a_write_wins_over_a_replica_that_has_no_trace_of_it)
{
	w->has_keepsakes = true;
	mirror_again(w);
	one_gets(w, 1, 0, 0xb2, ++w->m->lists.number);
	power_goes(w, 0, SIZE_MAX);
	all_have(w, 0, 0xb2);
}

LISTS_TEST(2, 7, with_lists_the_later_of_two_rejections_wins)
{
	lists_begin(w);
	flushes_of_commit(w, 0, 0xb2);
	newest_rots(w, 0, 0xb2);
	one_gets(w, 1, 0, 0xb3, ++w->m->lists.number);
	newest_rots(w, 1, 0xb3); /* as if it had not arrived */
	power_goes(w, 0, SIZE_MAX);
	CHECK(copy_reads_as(w, 0, 0, 1));
	all_have(w, 0, 0xb2);
}

LISTS_TEST(2, 7, with_lists_a_rejection_does_not_cost_a_cached_write_that_the_other_has_lost)
{
	lists_begin(w);
	waits_for(w, writes_are_cached);
	writes(w, 0, BLOCK, 0xb2);
	one_gets(w, 0, 0, 0xb3, ++w->m->lists.number);
	newest_rots(w, 0, 0xb3);
	w->places[0].stays_up = true;
	power_goes(w, SIZE_MAX, 0);
	CHECK(copy_reads_as(w, 1, 0, 1));
	all_have(w, 0, 0xb2);
}

LISTS_TEST(3, 7, with_lists_a_replica_returns_cheaply_under_another_primary)
{
	lists_begin(w);
	one_gets(w, 2, 0, 2, ++w->m->lists.number);
	one_gets(w, 0, MiB, 3, ++w->m->lists.number);
	w->places[2].away = true;
	mirror_again(w);
	waits_for(w, lists_rest);
	mirror_again(w);
	comes_back(w, 2);
	CHECK(w->m->copies[2]->compared_bytes <= 3 * BLOCK);
	all_have(w, 0, 1);
	all_have(w, MiB, 3);
}

LISTS_TEST(2, 7, with_lists_what_a_replica_could_not_read_when_it_left_is_written_to_it_when_it_returns)
{
	what_a_copy_could_not_read_when_it_left_is_written_to_it_when_it_returns_body(w);
}

static void misses_scattered_writes(struct world *w)
{
	lists_begin(w);
	w->places[2].away = true;
	w->estimates_fills = true;
	mirror_again(w);
	for (uint64_t at = 0; at < 2 * MiB; at += 8 * BLOCK)
		writes(w, at, BLOCK, 2);
	waits_for(w, lists_rest);
}

static void gets_scattered_writes(struct world *w)
{
	comes_back(w, 2);
	for (uint64_t at = 0; at < 2 * MiB; at += 8 * BLOCK)
		all_have(w, at, 2);
}

LISTS_TEST(3, 7, with_lists_a_return_walks_no_map_of_the_older_layers)
{
	misses_scattered_writes(w);
	for (uint32_t i = 0; i < 3; i++)
		w->places[i].calls[EXTENTS] = 0;
	gets_scattered_writes(w);
	CHECK_EQ(w->m->copies[2]->filled_bytes, 2 * MiB / 8);
	for (uint32_t i = 0; i < 3; i++)
		CHECK_EQ(w->places[i].calls[EXTENTS], 0);
}

LISTS_TEST(3, 7, with_lists_scattered_changes_that_the_source_cannot_read_come_from_another)
{
	misses_scattered_writes(w);
	w->places[0].answer[LAYER_READ] = OXE_IO;
	gets_scattered_writes(w);
	CHECK(w->places[0].calls[CHANGES] > 0 && w->places[1].calls[LAYER_READ] > 0);
}

LISTS_TEST(3, 7, with_lists_changes_that_cannot_be_listed_are_copied_by_windows)
{
	misses_scattered_writes(w);
	w->places[0].answer[CHANGES] = OXE_IO;
	gets_scattered_writes(w);
}

LISTS_TEST(3, 7, with_lists_a_rebuild_from_two_sources_keeps_nothing_that_only_one_ever_had)
{
	writes(w, 0, BLOCK, 1);
	one_gets(w, 0, 0, 2, ++w->m->lists.number);
	one_gets(w, 1, 0, 2, w->m->lists.number);
	one_gets(w, 1, BLOCK, 3, ++w->m->lists.number);
	w->places[2].away = true;
	writes(w, MiB, BLOCK, 1); /* they seal while they differ */
	waits_for(w, one_is_out);
	CHECK_OK(mirror_zero(w->m, BLOCK, BLOCK, 0)); /* which the first need not record */
	snapshot(w, LAYER, "s");
	waits_for(w, lists_rest);
	w->places[0].answer[SUMS] = OXE_IO; /* so the first layer comes from the second */
	comes_back(w, 2);
	CHECK(copy_snapshot_reads_as(w, 2, LAYER, BLOCK, 0));
	all_have(w, BLOCK, 0);
}

LISTS_TEST(2, 7, lists_that_overflow_still_name_every_change)
{
	struct recent_list list;
	struct vol *vol;
	lists_begin(w);
	one_gets(w, 1, MiB + BLOCK, 2, ++w->m->lists.number);
	for (uint32_t i = 0; i < RECENT_ENTRIES_MAX; i++)
		CHECK_OK(real_ops->trim(w->places[1].replica, 0, BLOCK));
	CHECK_OK(real_ops->flush(w->places[1].replica));
	power_goes(w, 0, 0);
	all_have(w, MiB + BLOCK, 1);
	all_have(w, 0, 1);
	waits_for(w, lists_rest);
	CHECK_OK(vol_open(w->places[1].pool, &w->view.volume_id, &vol));
	CHECK_OK(vol_recent_read(vol, NULL, &list));
	CHECK_EQ(list.count, 1); /* the floor */
	free(list.entries);
	vol_close(vol);
}

static bool lists_are_on(struct world *w)
{
	writes(w, MiB, BLOCK, 5);
	return w->m->lists.is_on;
}

LISTS_TEST(2, 1, lists_wait_for_the_conversion_of_the_last_pool)
{
	checksums_enable(w, 0);
	checksums_enable(w, 1);
	lists_begin(w);
	w->checks_first_intent = true;
	flushes_of_commit(w, 0, 0xb1);
	CHECK_EQ(flushes_of_commit(w, 0, 0xb2), 2);
	w->checks_first_intent = false;
	newest_rots(w, 0, 0xb2);
	power_goes(w, 0, 0);
	all_have(w, 0, 0xb2);
	int err = OXE_BUSY;
	for (int i = 0; err == OXE_BUSY && i < 100; i++, fiber_sleep(NS_PER_S))
		err = pool_convert(w->places[1].pool);
	CHECK_OK(err);
	waits_for(w, lists_are_on);
	waits_for(w, lists_rest);
	CHECK_EQ(flushes_of_commit(w, 0, 0xb3), 1);
}
