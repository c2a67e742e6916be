/* pool_forge.c: see pool_forge.h. */
#include "sim/pool/pool_forge.h"

#include "base/crc32c.h"
#include "base/log.h"
#include "data/store/journal_format.h"
#include "data/store/pool_checksums.h"
#include "data/store/pool_upkeep.h"
#include "sim/machine.h"

#define DISK	    "/dev/sda"
#define DISK_BYTES  (2 * GiB)  /* two leaves of the bitmap */
#define USED_BYTES  (8 * MiB)  /* all that the original has lies below */
#define FAR_BYTES   (20 * MiB) /* of a volume: under the second leaf of its map */
#define IO_BYTES    (68 * KiB)
#define RING_BYTES  (768 * KiB)
#define FIELDS_MAX  4096u
#define OBJECTS_MAX 16u
#define JOURNAL_AT  (JOURNAL_FIRST_CLUSTER * (uint64_t)POOL_CLUSTER_BYTES)

#define ID(n) (&(struct uuid){{(uint8_t)(n)}})
enum { POOL = 1, VOLUME, OLDER, YOUNGER, CLONE, SPARE, NEWEST, HEAD, FRESH, LATER };

struct field {
	uint64_t offset_bytes;
	uint32_t value;
	const char *where;
};

struct forge {
	struct sim_frozen *original;
	struct field fields[FIELDS_MAX];
	uint32_t field_count, pool_format;
	uint64_t replay_seq;
};

/* A machine that has the pool. */
struct life {
	struct sim_disk *disk;
	struct pool *pool;
	struct forge *making;
	struct uuid ids[OBJECTS_MAX]; /* of its volumes and snapshots */
	unsigned id_count;
	int err; /* the first */
};

static _Alignas(RT_IO_ALIGN) uint8_t payload[IO_BYTES];

static bool note(struct life *l, int err)
{
	l->err = l->err ? l->err : err;
	return err == 0;
}

static bool life_open(struct life *l)
{
	struct rt_disk *disk;
	return note(l, rt_disk_open(rt_current(), DISK, 0, 0, &disk)) &&
	       note(l, pool_open(disk, &(struct pool_options){.cache_bytes = 4 * MiB}, &l->pool));
}

/* ---- the fields -------------------------------------------------------------------------------------------------------- */

static bool is_in_journal(uint64_t offset_bytes)
{
	return offset_bytes >= JOURNAL_AT && offset_bytes < JOURNAL_AT + RING_BYTES;
}

static le32 crc_of(const uint8_t *image, uint64_t page_bytes, size_t *at)
{
	*at = page_bytes < JOURNAL_AT ? offsetof(struct super_disk, crc) : 0;
	return le32_of(crc32c_around(image, PAGE_BYTES, *at));
}

static bool is_sealed(const uint8_t *image, uint64_t page_bytes)
{
	size_t at;
	le32 crc = crc_of(image, page_bytes, &at);
	return memcmp(image + at, &crc, sizeof(crc)) == 0;
}

static void fields_add(struct forge *f, const uint32_t *words, uint64_t page_bytes, size_t from_bytes,
		       const char *where)
{
	for (size_t i = from_bytes / sizeof(*words); i + 1 < PAGE_BYTES / sizeof(*words); i++) {
		if (!(words[i - 1] | words[i] | words[i + 1]))
			continue;
		assert(f->field_count < FIELDS_MAX);
		f->fields[f->field_count++] =
			(struct field){page_bytes + i * sizeof(*words), words[i], where};
	}
}

/* Not what says which page it is: that is damage as pool_damage.h does it. */
static void fields_find(struct forge *f, const struct sim_disk *disk)
{
	static const char *const kinds[] = {[PAGE_MAP] = "a map page",
					    [PAGE_BITMAP] = "a bitmap page",
					    [PAGE_CATALOG] = "a catalog page",
					    [PAGE_USAGE] = "a usage page",
					    [PAGE_NOTE] = "a note",
					    [PAGE_BLOCKS] = "a map page",
					    [PAGE_HOLES] = "a page of holes"};
	union {
		uint8_t bytes[PAGE_BYTES];
		uint32_t words[PAGE_BYTES / sizeof(uint32_t)];
		struct super_disk super;
		struct journal_block_disk block;
		struct page_header_disk page;
	} u;
	for (uint64_t at = 0; at < USED_BYTES; at += PAGE_BYTES) {
		sim_disk_peek(disk, &u, PAGE_BYTES, at);
		if (!is_sealed(u.bytes, at))
			continue;
		if (at < JOURNAL_AT) {
			f->replay_seq = u64_max(f->replay_seq, le64_get(u.super.replay_seq));
			fields_add(f, u.words, at, offsetof(struct super_disk, version), "a superblock");
		} else if (!is_in_journal(at)) {
			fields_add(f, u.words, at, PAGE_HEADER_BYTES, kinds[u.page.kind]);
		} else if (le64_get(u.block.seq) >= f->replay_seq) {
			fields_add(f, u.words, at, offsetof(struct journal_block_disk, settled_seq),
				   "a journal block");
		}
	}
}

uint32_t forge_field_count(const struct forge *f)
{
	return f->field_count;
}

uint32_t forge_field_value(const struct forge *f, uint32_t field)
{
	return f->fields[field].value;
}

const char *forge_field_text(const struct forge *f, uint32_t field, char *text, size_t size_bytes)
{
	const struct field *at = &f->fields[field];
	snprintf(text, size_bytes, "byte %u of %s at %#llx", (unsigned)(at->offset_bytes % PAGE_BYTES),
		 at->where, (unsigned long long)u64_align_down(at->offset_bytes, PAGE_BYTES));
	return text;
}

/* The blocks of the journal that follow are made to fit: each has the checksum of the one before. */
static void word_set(struct sim_disk *disk, uint64_t offset_bytes, le32 value)
{
	uint8_t image[PAGE_BYTES];
	uint64_t page_bytes = u64_align_down(offset_bytes, PAGE_BYTES);
	size_t crc_at;
	sim_disk_peek(disk, image, PAGE_BYTES, page_bytes);
	if (!is_sealed(image, page_bytes))
		return;
	memcpy(image + offset_bytes % PAGE_BYTES, &value, sizeof(value));
	le32 crc = crc_of(image, page_bytes, &crc_at);
	memcpy(image + crc_at, &crc, sizeof(crc));
	sim_disk_poke(disk, image, PAGE_BYTES, page_bytes);
	if (is_in_journal(page_bytes + PAGE_BYTES))
		word_set(disk, page_bytes + PAGE_BYTES + offsetof(struct journal_block_disk, prev_crc), crc);
}

/* ---- the original ------------------------------------------------------------------------------------------------------ */

static void blocks_write(struct life *l, const struct uuid *id, uint64_t offset_bytes)
{
	struct vol *vol;
	if (!note(l, vol_open(l->pool, id, &vol)))
		return;
	note(l, vol_write(vol, payload, offset_bytes, 2 * POOL_BLOCK_BYTES, 0));
	note(l, vol_write(vol, payload, FAR_BYTES + offset_bytes, POOL_BLOCK_BYTES, 0));
	note(l, vol_trim(vol, offset_bytes + POOL_BLOCK_BYTES, POOL_BLOCK_BYTES));
	vol_close(vol);
}

static void original_format(struct life *l)
{
	struct pool_format_spec spec = {
		.id = *ID(POOL), .name = "p", .journal_bytes = RING_BYTES, .version = l->making->pool_format};
	struct rt_disk *disk;
	if (!note(l, rt_disk_open(rt_current(), DISK, 0, 0, &disk)))
		return;
	note(l, pool_format(disk, &spec, false));
	rt_disk_close(disk);
}

/* Both superblocks name the same pages, so that there is nothing to fall back to. */
static void original_checkpoint(struct life *l)
{
	struct pool *pool = l->pool;
	note(l, volume_create(pool, &(struct volume_spec){*ID(VOLUME), "v", 2 * FAR_BYTES}));
	blocks_write(l, ID(VOLUME), 0);
	note(l, snapshot_create(pool, ID(VOLUME), ID(OLDER), "s", NULL));
	blocks_write(l, ID(VOLUME), 8 * KiB);
	note(l, snapshot_create(pool, ID(VOLUME), ID(YOUNGER), "t", NULL));
	note(l, volume_clone(pool, &(struct volume_spec){*ID(CLONE), "c"}, ID(OLDER), false));
	blocks_write(l, ID(CLONE), 16 * KiB);
	note(l, pool_note_set(pool, ID(VOLUME), POOL_NOTE_LIMITS, "{}", 2));
	note(l, pool_checksums_settle(pool));
	note(l, pool_checkpoint(pool));
	note(l, pool_checkpoint(pool));
}

/* Less than a quarter of the ring, or a checkpoint would follow. */
static void original_journal(struct life *l)
{
	struct pool *pool = l->pool;
	struct volume_info fresh = {0};
	note(l, snapshot_create(pool, ID(VOLUME), ID(NEWEST), "u", NULL));
	note(l, snapshot_delete(pool, ID(YOUNGER)));
	note(l, volume_revert(pool, ID(VOLUME), ID(NEWEST), ID(HEAD)));
	note(l, volume_create_fresh(pool, &(struct volume_spec){*ID(FRESH), "~f", 2 * FAR_BYTES}));
	note(l, volume_get_any(pool, ID(FRESH), &fresh));
	note(l, volume_graft(pool, ID(VOLUME), ID(FRESH), &fresh.head_id));
	note(l, volume_clone(pool, &(struct volume_spec){*ID(SPARE), "x"}, ID(OLDER), true));
	note(l, pool_jobs_wait(pool));
	note(l, volume_delete(pool, ID(SPARE)));
	note(l, volume_clone(pool, &(struct volume_spec){*ID(SPARE), "y"}, ID(NEWEST), false));
	note(l, volume_rename(pool, ID(CLONE), "d"));
	note(l, pool_note_set(pool, ID(CLONE), POOL_NOTE_ACCESS, "a", 1));
	note(l, pool_jobs_wait(pool));
	blocks_write(l, ID(VOLUME), 24 * KiB);
	blocks_write(l, ID(VOLUME), 24 * KiB);
	note(l, volume_rename(pool, ID(CLONE), "e")); /* its flush writes the journal of checksums */
	blocks_write(l, ID(VOLUME), 40 * KiB);
	blocks_write(l, ID(VOLUME), 40 * KiB);
}

static void original_main(void *arg)
{
	struct life *l = arg;
	original_format(l);
	if (!life_open(l))
		return;
	if (l->making->pool_format == 3)
		note(l, pool_checksums_enable(l->pool));
	original_checkpoint(l);
	uint64_t generation = pool_ident(l->pool)->generation;
	original_journal(l);
	assert(pool_ident(l->pool)->generation == generation);
	fields_find(l->making, l->disk);
	l->making->original = sim_disk_freeze(l->disk);
	note(l, pool_close(l->pool));
}

struct forge *forge_new(uint32_t pool_format)
{
	struct machine m = machine_begin(1);
	struct life l = {.disk = sim_disk_new(m.node, DISK, DISK_BYTES, 4096),
			 .making = mem_zalloc(sizeof(*l.making))};
	l.making->pool_format = pool_format;
	log_sink_set(NULL, NULL, LOG_LEVEL_ERROR);
	machine_run(&m, original_main, &l);
	machine_end(&m);
	assert(l.err == 0);
	return l.making;
}

const struct sim_frozen *forge_original(const struct forge *f)
{
	return f->original;
}

void forge_free(struct forge *f)
{
	sim_frozen_free(f->original);
	free(f);
}

/* ---- every use --------------------------------------------------------------------------------------------------------- */

static bool id_add(struct life *l, const struct uuid *id)
{
	if (l->id_count < OBJECTS_MAX)
		l->ids[l->id_count++] = *id;
	return true;
}

static bool snapshot_found(void *ctx, const struct snapshot_info *s)
{
	assert(pool_name_check(s->name) == 0);
	return id_add(ctx, &s->id);
}

static bool volume_found(void *ctx, const struct volume_info *v)
{
	struct life *l = ctx;
	assert(pool_name_check(v->name) == 0 ||
	       pool_system_name_check(v->name) == 0); /* frontends rely on these */
	assert((v->lba_bytes == 512 || v->lba_bytes == 4096) && v->size_bytes <= VOLUME_SIZE_MAX);
	snapshot_walk(l->pool, &v->id, snapshot_found, l);
	return id_add(l, &v->id);
}

static void data_use(struct life *l, const struct uuid *id)
{
	struct vol_extent extents[16];
	struct vol *vol;
	size_t count;
	if (!note(l, vol_open(l->pool, id, &vol)))
		return;
	note(l, vol_read(vol, payload, 0, IO_BYTES));
	note(l, vol_read(vol, payload, FAR_BYTES, POOL_BLOCK_BYTES));
	note(l, vol_extents(vol, NULL, 0, vol_info(vol)->size_bytes, extents, ARRAY_COUNT(extents), &count));
	if (!vol_info(vol)->read_only) {
		note(l, vol_write(vol, payload, 60 * KiB, 8 * KiB, VOL_FUA));
		note(l, vol_trim(vol, FAR_BYTES, IO_BYTES));
	}
	vol_close(vol);
}

static void check(struct life *l)
{
	struct pool_check_result result;
	struct pool_stats stats;
	note(l, pool_jobs_wait(l->pool));
	pool_stats(l->pool, &stats);
	if (note(l, pool_check(l->pool, NULL, NULL, &result)) && result.problem_count)
		note(l, OXE_CORRUPT);
}

static void change(struct life *l)
{
	struct pool *pool = l->pool;
	struct snapshot_usage usage;
	uint32_t len_bytes;
	note(l, snapshot_usage(pool, ID(OLDER), &usage));
	note(l, pool_note_get(pool, ID(VOLUME), POOL_NOTE_LIMITS, payload, &len_bytes));
	note(l, pool_note_set(pool, ID(VOLUME), POOL_NOTE_LIMITS, NULL, 0));
	note(l, snapshot_create(pool, ID(CLONE), ID(LATER), "l", NULL));
	note(l, volume_revert(pool, ID(VOLUME), ID(NEWEST), ID(LATER + 1)));
	note(l, volume_create(pool, &(struct volume_spec){*ID(LATER + 2), "n", 2 * FAR_BYTES}));
	note(l, volume_flatten(pool, ID(CLONE), true));
	note(l, snapshot_delete(pool, ID(OLDER)));
	sim_disk_enlarge(l->disk, DISK_BYTES + MiB);
	note(l, pool_grow(pool));
	note(l, pool_defragment(pool));
}

static void empty(struct life *l)
{
	for (unsigned i = 0; i < l->id_count; i++)
		note(l, volume_delete(l->pool, &l->ids[i]));
}

static void use(struct life *l, void (*what)(struct life *l))
{
	if (!life_open(l))
		return;
	l->id_count = 0;
	volume_walk_any(l->pool, volume_found, l);
	for (unsigned i = 0; i < l->id_count; i++)
		data_use(l, &l->ids[i]);
	what(l);
	check(l);
	note(l, pool_close(l->pool));
}

static void copy_main(void *arg)
{
	use(arg, change);
	use(arg, empty);
}

int forge_try(const struct forge *f, const struct forge_lie *lies, size_t lie_count)
{
	struct machine m = machine_begin(2);
	struct life l = {.disk = sim_disk_fork_kill(m.node, DISK, f->original)};
	for (size_t i = 0; i < lie_count; i++)
		word_set(l.disk, f->fields[lies[i].field].offset_bytes, le32_of(lies[i].value));
	machine_run(&m, copy_main, &l);
	machine_end(&m);
	return l.err;
}
