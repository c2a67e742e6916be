/* repo_test.c: the repository's promises, one by one, on a store in memory. repo_sim_test.c adds chance. */
#include "backup/objects/objects_memory.h"
#include "backup/repo/repo_double.h"
#include "base/test.h"
#include "sim/sim.h"

#include <ftw.h>
#include <stdio.h>

#define URL    "s3://bucket/"
#define VOLUME 1000
#define CHUNK  ((uint64_t)REPO_CHUNK_BYTES)

static struct objects_memory *memory;
static struct objects *store;
static struct target *target;
static struct uuid volume_id;
static struct objects_why why;
static struct snapshot snapshots[4];
static struct snapshot_source source;
static struct repo_control control;
static struct repo_verified verified;
static struct repo_collected collected;

static int target_reopen(struct target_options options)
{
	target_close(target);
	objects_close(store);
	target = NULL;
	options.is_weak_kdf = true;
	MUST(objects_open(objects_memory_factory(memory), rt_current(),
			  &(struct objects_location){.url = URL}, &store, &why));
	return target_open(store, &options, &target, &why);
}

static struct repo_tuning *tuning(void)
{
	return &container_of(target, struct repo, target)->tuning;
}

static bool is_done;

static void story_main(void *arg)
{
	((void (*)(void))arg)();
	backup_list_free(&verified.backups);
	target_close(target);
	objects_close(store);
	target = NULL;
	store = NULL;
	is_done = true;
}

static void story_run(void (*story)(void))
{
	struct sim *sim = sim_new(1);
	memory = objects_memory_new(1);
	volume_id = uuid_of(VOLUME);
	control = (struct repo_control){0};
	is_done = false;
	fiber_spawn_big(sim_node_start(sim_node_new(sim, "a")), "story", story_main, story);
	CHECK_EQ(sim_run(sim, &is_done, 100000 * NS_PER_S), SIM_DONE);
	sim_free(sim);
	objects_memory_free(memory);
}

#define STORY(name)                                                                                          \
	static void name##_story(void);                                                                      \
	TEST(name)                                                                                           \
	{                                                                                                    \
		story_run(name##_story);                                                                     \
	}                                                                                                    \
	static void name##_story(void)

/* A new target, and snapshots[0] with `count` chunks of data, `stride` apart. */
static void begin(const char *passphrase, size_t count, uint32_t stride, uint32_t noise_bytes)
{
	MUST(target_reopen((struct target_options){.passphrase = passphrase, .may_create = true}));
	struct snapshot *s = &snapshots[0];
	*s = (struct snapshot){.id = uuid_of(2000),
			       .size_bytes = count * stride * CHUNK,
			       .noise_bytes = noise_bytes,
			       .count = count};
	for (uint32_t i = 0; i < count; i++) {
		s->places[i] = i * stride;
		s->tags[i] = TAG_FIRST;
	}
}

/* snapshots[n] is the one before it with every `step`th chunk rewritten, from `first` on. */
static struct snapshot *change(size_t n, size_t first, size_t step)
{
	struct snapshot *s = &snapshots[n];
	*s = s[-1];
	s->id = uuid_of(2000 + n);
	for (size_t i = first; i < s->count; i += step)
		s->tags[i] = TAG_FIRST + (uint32_t)n;
	return s;
}

/* Backup n is of snapshots[n]. */
static int backup(size_t n, const struct snapshot *base)
{
	struct backup_info info = snapshot_info(&snapshots[n], VOLUME, n);
	snapshot_source_init(&source, &snapshots[n], base);
	return repo_backup(target, &info, &source.source, &control, NULL, &why);
}

static struct image *image_open(size_t n)
{
	struct image *image;
	struct uuid id = uuid_of(n);
	MUST(target_image_open(target, &volume_id, &id, &image, &why));
	return image;
}

static int restore(size_t n)
{
	struct image *image = image_open(n);
	int err = snapshot_compare(&snapshots[n], image, &why);
	image_close(image);
	return err;
}

static void delete_and_collect(size_t n)
{
	struct uuid id = uuid_of(n);
	MUST(repo_delete(target, &volume_id, NULL, &id, 1, &why));
	MUST(repo_collect(target, NULL, NULL, &collected, &why));
}

static size_t verify(bool is_deep)
{
	backup_list_free(&verified.backups);
	MUST(repo_verify(target, &volume_id, NULL, is_deep, NULL, &verified, &why));
	return verified.damaged_count;
}

static struct backup_info find(const char *reference)
{
	struct backup_info info;
	MUST(target_find(target, reference, &info, &why));
	return info;
}

/* The name of the nth object that contains `part`. */
static const char *object(const char *part, size_t nth)
{
	static char name[OBJECTS_KEY_MAX];
	for (size_t i = 0; i < objects_memory_count(memory); i++) {
		snprintf(name, sizeof(name), "%s", objects_memory_name(memory, i));
		if (strstr(name, part) && !nth--)
			return name;
	}
	return NULL;
}

static uint64_t bytes_stored(const char *part)
{
	uint64_t sum = 0;
	size_t len;
	for (size_t i = 0; object(part, i); i++, sum += len)
		objects_memory_peek(memory, object(part, i), &len);
	return sum;
}

static void byte_flip(const char *name, size_t offset)
{
	size_t len;
	uint8_t *data = objects_memory_peek(memory, name, &len);
	CHECK(offset < len);
	data[offset] ^= 1;
}

/* ---- writing and reading ---- */

STORY(a_new_handle_lists_and_restores_everything)
{
	begin("pass", 40, 1, 3000);
	snapshots[0].size_bytes -= CHUNK - 4096;
	snapshots[0].tags[3] = TAG_HOLE;
	snapshots[0].tags[4] = TAG_ZEROES;
	MUST(backup(0, NULL));
	CHECK_EQ(control.progress.done_bytes, control.progress.total_bytes);
	MUST(target_reopen((struct target_options){.passphrase = "pass"}));
	MUST(restore(0));

	struct backup_info info = find("secret-volume@b0"), given = snapshot_info(&snapshots[0], VOLUME, 0);
	char value[4];
	CHECK(info.is_complete && !memcmp(&info, &given, offsetof(struct backup_info, size_bytes)));
	CHECK(info.size_bytes == given.size_bytes && info.block_bytes == 4096 &&
	      info.data_bytes == 38 * CHUNK);
	CHECK(backup_option_get(&info, "replicas", value, sizeof(value)) && !strcmp(value, "3"));
	CHECK(!backup_option_get(&info, "replica", value, sizeof(value)));
	CHECK_STR(find("shop/database").name, "b0");

	static uint8_t got[5 * CHUNK], wanted[5 * CHUNK];
	struct image *image = image_open(0);
	for (uint64_t len = 1; len < sizeof(got); len = len * 7 + 3) {
		snapshot_read(&snapshots[0], wanted, 2 * CHUNK + 77, len);
		MUST(image_read(image, got, 2 * CHUNK + 77, len, NULL, &why));
		CHECK(!memcmp(got, wanted, len));
	}
	CHECK_ERR(image_read(image, got, info.size_bytes - 1, 2, NULL, &why), OXE_RANGE);
	image_close(image);
}

STORY(an_encrypted_target_shows_no_name_and_no_data)
{
	begin("pass", 4, 1, CHUNK);
	MUST(backup(0, NULL));
	uint8_t sample[32];
	size_t len;
	snapshot_read(&snapshots[0], sample, CHUNK, sizeof(sample));
	for (size_t i = 0; object("", i); i++) {
		const uint8_t *data = objects_memory_peek(memory, object("", i), &len);
		CHECK(!memmem(data, len, sample, sizeof(sample)) && !memmem(data, len, "secret", 6));
	}
	CHECK_ERR(target_reopen((struct target_options){0}), OXE_PERM);
	CHECK_ERR(target_reopen((struct target_options){.passphrase = "other", .may_create = true}),
		  OXE_PERM);
	CHECK(strstr(why.text, "wrong"));
}

STORY(only_the_expected_target_is_opened_and_none_is_overwritten)
{
	CHECK_ERR(target_reopen((struct target_options){0}), OXE_NOENT);
	begin(NULL, 4, 1, 100);
	CHECK_EQ(verify(true), 0); /* of a volume that has no log yet */
	MUST(repo_collect(target, &volume_id, NULL, NULL, &why));
	MUST(backup(0, NULL));
	struct uuid id = target->id;
	CHECK_ERR(target_reopen((struct target_options){.passphrase = "pass"}), OXE_PERM);
	CHECK_ERR(target_reopen((struct target_options){.expected_id = volume_id}), OXE_DIFFERS);
	MUST(target_reopen((struct target_options){.expected_id = id}));

	objects_memory_damage(memory, URL "repo.json", OBJECTS_REMOVE);
	CHECK_ERR(repo_collect(target, NULL, NULL, NULL, &why), OXE_NOTREADY);
	CHECK_ERR(backup(0, NULL), OXE_NOTREADY);
	CHECK_ERR(target_reopen((struct target_options){.may_create = true}), OXE_CORRUPT);
	size_t len;
	char *copy = (char *)objects_memory_peek(memory, object("keys/", 0), &len);
	copy = strndup(copy, len);
	objects_memory_set(memory, URL "repo.json", copy, len);
	MUST(target_reopen((struct target_options){.expected_id = id}));
	MUST(restore(0));
	strstr(copy, "\"version\": 1")[11] = '2';
	objects_memory_set(memory, URL "repo.json", copy, len);
	CHECK_ERR(target_reopen((struct target_options){0}), OXE_VERSION);
	free(copy);
}

STORY(a_new_passphrase_opens_the_old_backups_and_changes_only_the_two_key_files)
{
	size_t len, copy_len;
	begin("old", 4, 1, 100);
	MUST(backup(0, NULL));
	uint64_t puts = objects_stats(store)->puts;
	MUST(repo_passphrase_set(target, "new", &why));
	CHECK_EQ(objects_stats(store)->puts - puts, 2);
	const uint8_t *copy = objects_memory_peek(memory, object("keys/", 0), &copy_len);
	const uint8_t *config = objects_memory_peek(memory, URL "repo.json", &len);
	CHECK(len == copy_len && !memcmp(config, copy, len));
	change(1, 0, 2);
	MUST(backup(1, &snapshots[0]));
	CHECK_ERR(target_reopen((struct target_options){.passphrase = "old"}), OXE_PERM);
	MUST(target_reopen((struct target_options){.passphrase = "new"}));
	MUST(restore(0));
	MUST(restore(1));
}

STORY(a_server_that_ignores_conditions_is_only_read)
{
	objects_memory_faults(memory)->ignores_conditions = true;
	CHECK_ERR(target_reopen((struct target_options){.may_create = true}), OXE_UNSUPPORTED);
	CHECK_EQ(objects_memory_count(memory), 0);
	objects_memory_faults(memory)->ignores_conditions = false;
	begin(NULL, 4, 1, 100);
	MUST(backup(0, NULL));
	objects_memory_faults(memory)->ignores_conditions = true;
	MUST(target_reopen((struct target_options){.may_create = true}));
	change(1, 0, 2);
	CHECK_ERR(backup(1, NULL), OXE_UNSUPPORTED);
	MUST(restore(0));
	CHECK_EQ(verify(true), 0);
}

STORY(only_changes_are_sent_with_or_without_the_base_snapshot)
{
	begin(NULL, 600, 1, 4096);
	MUST(backup(0, NULL));
	change(1, 5, 100)->tags[7] = TAG_HOLE;
	MUST(backup(1, &snapshots[0]));
	CHECK_EQ(source.read_bytes, 7 * CHUNK);
	CHECK(control.progress.sent_bytes < 6 * 4096 + 20000);
	change(2, 9, 100)->tags[8] = TAG_HOLE;
	MUST(backup(2, NULL));
	CHECK_EQ(source.read_bytes, 598 * CHUNK);
	CHECK(control.progress.sent_bytes < 6 * 4096 + 20000);
	for (size_t n = 0; n < 3; n++)
		MUST(restore(n));

	struct image *old = image_open(0), *new = image_open(1);
	struct image_range ranges[8];
	size_t count;
	MUST(image_diff(new, old, 0, 600 * CHUNK, ranges, 8, &count, &why));
	CHECK(count == 7 && ranges[1].offset_bytes == 7 * CHUNK && ranges[6].offset_bytes == 505 * CHUNK);
	MUST(image_diff(new, old, 6 * CHUNK, 594 * CHUNK, ranges, 2, &count, &why));
	CHECK(count == 2 && ranges[1].offset_bytes == 105 * CHUNK && ranges[1].len_bytes == CHUNK);

	static uint8_t data[4 * CHUNK];
	bool same[4];
	snapshot_read(&snapshots[0], data, 4 * CHUNK, sizeof(data));
	MUST(image_matches(new, data, 4 * CHUNK, sizeof(data), same, &why));
	CHECK(same[0] && !same[1] && same[2] && !same[3]);
	image_close(old);
	image_close(new);
}

STORY(a_volume_may_grow_shrink_and_be_trimmed_whole)
{
	begin(NULL, 600, 1, 100);
	snapshots[0].size_bytes = 300 * CHUNK;
	memset(&snapshots[0].tags[300], 0, 300 * sizeof(uint32_t));
	MUST(backup(0, NULL));
	change(1, 290, 1)->size_bytes = 600 * CHUNK;
	MUST(backup(1, &snapshots[0]));
	memset(change(2, 0, 1)->tags, 0, sizeof(snapshots[2].tags));
	MUST(backup(2, &snapshots[1]));
	CHECK_EQ(source.read_bytes, 0);
	change(3, 0, 2)->size_bytes = 10 * CHUNK;
	MUST(backup(3, &snapshots[2]));
	for (size_t n = 0; n < 4; n++)
		MUST(restore(n));
}

STORY(the_largest_volume_opens_and_reads_in_a_few_requests)
{
	begin(NULL, 64, 1u << 25, 100);
	snapshots[0].places[63] = (1u << 31) - 1;
	CHECK_EQ(snapshots[0].size_bytes, 128 * TiB);
	MUST(backup(0, NULL));
	uint64_t before = objects_memory_requests(memory);
	uint8_t data[512];
	struct image *image = image_open(0);
	MUST(image_read(image, data, 128 * TiB - sizeof(data), sizeof(data), NULL, &why));
	CHECK(objects_memory_requests(memory) - before <= 7);
	image_close(image);
	MUST(restore(0));
}

STORY(volumes_of_one_name_are_told_apart_by_id)
{
	begin(NULL, 2, 1, 100);
	MUST(backup(0, NULL));
	struct backup_info info = snapshot_info(&snapshots[0], VOLUME + 1, 0), found;
	MUST(repo_backup(target, &info, &source.source, NULL, NULL, &why));
	CHECK_ERR(target_find(target, "secret-volume@b0", &found, &why), OXE_INVAL);
	char id[UUID_TEXT_LEN + 1];
	CHECK(strstr(why.text, uuid_format(&info.volume_id, id)));
	memcpy(id + 8, "@b0", sizeof("@b0"));
	found = find(id);
	CHECK(uuid_equal(&found.volume_id, &info.volume_id));
	CHECK_ERR(target_find(target, "secret-volume@none", &found, &why), OXE_NOENT);
	CHECK_ERR(target_find(target, "@b0", &found, &why), OXE_INVAL);

	MUST(repo_backup(target, &info, &source.source, NULL, NULL, &why));
	info.id = uuid_of(77);
	CHECK_ERR(repo_backup(target, &info, &source.source, NULL, NULL, &why), OXE_EXISTS);
}

/* Release 0.4.0 writes such a backup unchecked, which a change of the record stands in for. */
static int term_drop(void *ctx, struct volume_state *state, struct objects_why *cause)
{
	(void)ctx, (void)cause;
	snprintf(state_newest(state)->info.options, BACKUP_OPTIONS_SIZE, BACKUP_OPTION_NEW_SNAPSHOT "=1\n");
	return 0;
}

STORY(a_backup_without_a_term_is_not_the_latest_once_the_volume_was_promoted)
{
	begin(NULL, 2, 1, 100);
	snapshot_source_init(&source, &snapshots[0], NULL);
	const struct repo_volume volume = {container_of(target, struct repo, target), volume_id};
	for (uint64_t n = 0; n < 4; n++) {
		struct backup_info info = snapshot_info(&snapshots[0], VOLUME, n);
		struct volume_state state = {0};
		snprintf(info.options, sizeof(info.options), "%s",
			 n < 2 ? "term=1@a.00000000\n" : "term=2@b.0000000f\n");
		MUST(repo_backup(target, &info, &source.source, NULL, NULL, &why));
		MUST(log_load(&volume, &state, &why));
		if (n % 2)
			MUST(log_commit(&volume, &state, term_drop, NULL, &why));
		volume_state_free(&state);
		const struct backup_info latest = find("secret-volume");
		CHECK(strcmp(latest.name, n == 3 ? "b2" : info.name) == 0);
	}
}

STORY(a_promotion_undoes_the_mark_of_a_deletion_and_bars_another)
{
	uint64_t deleted_ns;
	begin(NULL, 2, 1, 100);
	MUST(backup(0, NULL));
	const struct backup_info source_info = find("secret-volume");
	const struct repo_take_over record = {.term = term_new(2, "b", 7),
					      .source = INCARNATION_OF(&source_info),
					      .id = uuid_of(9),
					      .name = "over"};
	MUST(repo_deletion_set(target, &volume_id, &(struct term){0}, 5, &why));
	MUST(repo_take_over(target, &volume_id, &record, &why));
	CHECK_ERR(repo_deletion_set(target, &volume_id, &(struct term){0}, 6, &why), OXE_REVOKED);
	MUST(repo_deletion_get(target, &volume_id, &deleted_ns, &why));
	CHECK_EQ(deleted_ns, 0);
	MUST(repo_deletion_set(target, &volume_id, &record.term, 7, &why));
}

STORY(listing_takes_the_same_requests_for_any_number_of_backups)
{
	begin(NULL, 1, 1, 100);
	snapshot_source_init(&source, &snapshots[0], NULL);
	for (uint64_t n = 0; n < 100; n++) {
		struct backup_info info = snapshot_info(&snapshots[0], VOLUME, n);
		MUST(repo_backup(target, &info, &source.source, NULL, NULL, &why));
	}
	CHECK(bytes_stored("/log/") < 8 * 100 * 200);
	for (uint32_t is_listing_empty = 0; is_listing_empty < 2; is_listing_empty++) {
		struct backup_list list;
		MUST(target_reopen((struct target_options){0}));
		objects_memory_faults(memory)->empty_listing_one_in = is_listing_empty;
		uint64_t before = objects_memory_requests(memory);
		MUST(target_list(target, is_listing_empty ? &volume_id : NULL, &list, &why));
		CHECK(is_listing_empty || objects_memory_requests(memory) - before == 6);
		CHECK(list.count == 100 && !strcmp(list.backups[99].name, "b99"));
		backup_list_free(&list);
	}
}

/* Backup n of snapshots[0], as of that time. */
static void named_backup(uint64_t volume, const char *name, uint64_t n, uint64_t wall_ns,
			 bool is_new_snapshot)
{
	struct backup_info info = snapshot_info(&snapshots[0], volume, n);
	snprintf(info.volume_name, sizeof(info.volume_name), "%s", name);
	snprintf(info.options, sizeof(info.options), "%s",
		 is_new_snapshot ? BACKUP_OPTION_NEW_SNAPSHOT "=1\n" : "");
	info.created_wall_ns = wall_ns;
	snapshot_source_init(&source, &snapshots[0], NULL);
	MUST(repo_backup(target, &info, &source.source, NULL, NULL, &why));
}

STORY(the_latest_backup_has_the_newest_data_whatever_the_names_and_clocks)
{
	begin(NULL, 1, 1, 100);
	named_backup(VOLUME, "db", 0, 100, true);
	named_backup(VOLUME, "app", 1, 200, true);
	named_backup(VOLUME, "app", 2, 150, false);
	CHECK(!strcmp(find("db").name, "b1") && !strcmp(find("app").name, "b1"));
	struct backup_info found;
	CHECK_ERR(target_find(target, "app@b0", &found, &why), OXE_NOENT);
	CHECK(strstr(why.text, "There is db@b0") && !strcmp(find("db@b0").name, "b0"));
	named_backup(VOLUME, "app", 3, 9000, true);
	named_backup(VOLUME, "app", 4, 300, true);
	CHECK(!strcmp(find("app").name, "b4"));
	named_backup(VOLUME, "app", 5, 400, false);
	CHECK(!strcmp(find("app").name, "b5"));

	named_backup(VOLUME + 1, "db", 5, 500, true);
	CHECK_ERR(target_find(target, "db", &found, &why), OXE_INVAL);
	CHECK_EQ(find("db@b5").created_wall_ns, 500);
}

STORY(finding_a_volume_by_name_reads_no_other_volume)
{
	uint64_t requests[2];
	begin("passphrase", 1, 1, 100);
	named_backup(VOLUME, "db", 0, 1, true);
	for (size_t round = 0; round < 2; round++) {
		MUST(target_reopen((struct target_options){.passphrase = "passphrase"}));
		uint64_t before = objects_memory_requests(memory);
		CHECK(!strcmp(find("db").name, "b0"));
		requests[round] = objects_memory_requests(memory) - before;
		for (uint64_t n = 1; !round && n < 30; n++)
			named_backup(VOLUME + n, "other", n, 1, true);
	}
	CHECK_EQ(requests[0], requests[1]);

	/* As release 0.2.0 leaves it: a new name is not stored, and then a volume has none at all. */
	char id[UUID_TEXT_LEN + 1], key[OBJECTS_KEY_MAX];
	snprintf(key, sizeof(key), "names/%s", uuid_format(&volume_id, id));
	snprintf(key, sizeof(key), "%s", object(key, 0) + strlen(URL));
	named_backup(VOLUME, "app", 1, 2, true);
	MUST(objects_delete(store, key, &why));
	CHECK(!strcmp(find("db@b0").name, "b0"));
	while (object("names/", 0))
		MUST(objects_delete(store, object("names/", 0) + strlen(URL), &why));
	named_backup(VOLUME + 99, "app", 7, 3, true);
	CHECK(!strcmp(find("app@b1").name, "b1"));
}

STORY(scattered_parts_share_a_request_and_damage_in_one_is_never_returned)
{
	static uint8_t got[10 * CHUNK], wanted[CHUNK];
	struct image_part parts[10];
	begin("pass", 40, 2, 3000);
	MUST(backup(0, NULL));
	for (size_t i = 0; i < 10; i++) /* the odd ones are holes */
		parts[i] = (struct image_part){got + i * CHUNK, 7 * i * CHUNK, CHUNK};
	struct image *image = image_open(0);
	MUST(image_read(image, got, 0, CHUNK, NULL, &why)); /* the index is cached now */
	memset(got, 1, sizeof(got));
	const uint64_t before = objects_memory_requests(memory);
	MUST(image_read_parts(image, parts, 10, &why));
	CHECK_EQ(objects_memory_requests(memory) - before, 1);
	parts[2].offset_bytes += 77;
	MUST(image_read_parts(image, parts + 2, 1, &why));
	for (size_t i = 0; i < 10; i++) {
		snapshot_read(&snapshots[0], wanted, parts[i].offset_bytes, CHUNK);
		CHECK(!memcmp(parts[i].data, wanted, CHUNK));
	}
	byte_flip(object("/packs/", 0), 5);
	CHECK_ERR(image_read_parts(image, parts, 10, &why), OXE_CORRUPT);
	parts[0].offset_bytes = snapshots[0].size_bytes;
	CHECK_ERR(image_read_parts(image, parts, 1, &why), OXE_RANGE);
	image_close(image);
}

static size_t listed_count(uint64_t *requests)
{
	struct backup_list list;
	MUST(target_reopen((struct target_options){0}));
	*requests = objects_memory_requests(memory);
	MUST(target_list(target, NULL, &list, &why));
	*requests = objects_memory_requests(memory) - *requests;
	const size_t count = list.count;
	backup_list_free(&list);
	return count;
}

static uint32_t requests_until_backup;

/* The backup keeps its name, and leaves a mark alone, as an older release does. */
static enum objects_fate backup_between(void *ctx, enum objects_op op, const char *name)
{
	char id[UUID_TEXT_LEN + 1], mark[OBJECTS_KEY_MAX];
	const struct uuid *volume = ctx;
	(void)op;
	(void)name;
	if (!requests_until_backup || --requests_until_backup)
		return OBJECTS_SERVED;
	snprintf(mark, sizeof(mark), URL "names/%s.empty", uuid_format(volume, id));
	const bool was_marked = object(mark, 0);
	named_backup(VOLUME + 1, "other", 1, 1, true);
	if (was_marked)
		objects_memory_set(memory, mark, "", 0);
	return OBJECTS_SERVED;
}

static void volume_empty(uint64_t n)
{
	const struct uuid volume = uuid_of(VOLUME + n), id = uuid_of(n);
	MUST(repo_delete(target, &volume, NULL, &id, 1, &why));
}

STORY(volumes_whose_backups_are_gone_cost_a_listing_nothing_and_a_new_backup_is_never_hidden)
{
	uint64_t alone, requests;
	begin(NULL, 1, 1, 100);
	named_backup(VOLUME, "db", 0, 1, true);
	MUST(repo_empty_mark(target, &volume_id, &why));
	CHECK_EQ(listed_count(&alone), 1);
	for (uint64_t n = 1; n < 20; n++) {
		const struct uuid id = uuid_of(VOLUME + n);
		named_backup(VOLUME + n, "other", n, 1, true);
		volume_empty(n);
		MUST(repo_empty_mark(target, &id, &why));
	}
	CHECK_EQ(listed_count(&requests), 1);
	CHECK_EQ(requests, alone);

	/* A backup comes before each request of the marking in turn, and at last after it. */
	struct uuid id = uuid_of(VOLUME + 1);
	objects_memory_faults(memory)->hook = backup_between;
	objects_memory_faults(memory)->hook_ctx = &id;
	for (uint32_t step = 1, is_last = false; !is_last; step++) {
		requests_until_backup = step;
		MUST(repo_empty_mark(target, &id, &why));
		is_last = requests_until_backup > 0;
		requests_until_backup = is_last;
		(void)backup_between(&id, OBJECTS_GET, "");
		CHECK_EQ(listed_count(&requests), 2);
		CHECK(!strcmp(find("other").name, "b1"));
		volume_empty(1);
	}
}

/* ---- interruptions ---- */

static void cancel_halfway(struct repo_control *c)
{
	c->is_cancelled = c->progress.done_bytes >= c->progress.total_bytes / 2;
}

static void backup_interrupt(size_t n, const struct snapshot *base)
{
	control.on_progress = cancel_halfway;
	CHECK_ERR(backup(n, base), OXE_CANCELLED);
	control = (struct repo_control){0};
}

static void resumes_with(uint32_t checkpoint_chunks)
{
	begin("pass", 1000, 1, 1000);
	tuning()->pack_bytes = 50000;
	tuning()->checkpoint_chunks = checkpoint_chunks;
	backup_interrupt(0, NULL);
	struct image *image;
	CHECK(!find("secret-volume@b0").is_complete);
	CHECK_ERR(target_image_find(target, "secret-volume@b0", &image, &why), OXE_BUSY);
	CHECK_ERR(target_image_find(target, "secret-volume", &image, &why), OXE_NOENT);

	MUST(target_reopen((struct target_options){.passphrase = "pass"}));
	MUST(repo_collect(target, NULL, NULL, &collected, &why));
	MUST(backup(0, NULL));
	CHECK(control.progress.resumed_bytes >= 450 * CHUNK);
	CHECK_EQ(source.read_bytes + control.progress.resumed_bytes, 1000 * CHUNK);
	MUST(restore(0));
}

STORY(a_backup_resumes_from_its_packs)
{
	resumes_with(UINT32_MAX);
}

STORY(a_backup_resumes_from_a_checkpoint)
{
	resumes_with(100);
}

STORY(a_rate_limit_holds)
{
	begin(NULL, 320, 1, 100);
	control.rate_bytes_per_s = MiB;
	uint64_t start_ns = rt_now_ns(rt_current());
	MUST(backup(0, NULL));
	CHECK_EQ((rt_now_ns(rt_current()) - start_ns + NS_PER_S / 2) / NS_PER_S, 20);
}

static enum objects_fate packs_vanish(void *ctx, enum objects_op op, const char *name)
{
	(void)ctx;
	if (op == OBJECTS_STAT && strstr(name, "/packs/"))
		objects_memory_damage(memory, name, OBJECTS_REMOVE);
	return OBJECTS_SERVED;
}

STORY(a_backup_whose_packs_vanished_is_not_complete)
{
	begin(NULL, 4, 1, 100);
	objects_memory_faults(memory)->hook = packs_vanish;
	CHECK_ERR(backup(0, NULL), OXE_NOTREADY);
	CHECK(!find("secret-volume@b0").is_complete);
	objects_memory_faults(memory)->hook = NULL;
	MUST(backup(0, NULL));
	MUST(restore(0));
}

/* ---- collecting ---- */

STORY(collection_frees_deleted_and_abandoned_backups)
{
	begin(NULL, 600, 1, 1000);
	tuning()->pack_bytes = 50000;
	tuning()->table_packs = 5;
	backup_interrupt(0, NULL);
	change(1, 0, 1);
	MUST(backup(1, NULL));
	MUST(repo_collect(target, &volume_id, NULL, &collected, &why));
	CHECK(collected.abandoned_backups == 1 && collected.deleted_bytes > 250 * 1000);
	CHECK(collected.kept_bytes == bytes_stored("/packs/") && collected.kept_bytes < 600 * 1100);
	MUST(restore(1));
	delete_and_collect(1);
	CHECK_EQ(bytes_stored("/packs/"), 0);
}

STORY(packs_that_are_mostly_unused_are_rewritten_under_an_open_image)
{
	begin("pass", 600, 1, 1000);
	tuning()->pack_bytes = 50000;
	MUST(backup(0, NULL));
	struct snapshot *s = change(1, 0, 1);
	for (size_t i = 0; i < 600; i += 4)
		s->tags[i] = TAG_FIRST;
	MUST(backup(1, &snapshots[0]));
	change(2, 0, 100);
	MUST(backup(2, &snapshots[1]));
	struct image *deleted = image_open(0), *moved = image_open(1);
	delete_and_collect(0);
	CHECK(collected.rewritten_packs >= 12 && bytes_stored("/packs/") < 606 * 1150);
	MUST(snapshot_compare(s, moved, &why));
	CHECK_ERR(snapshot_compare(&snapshots[0], deleted, &why), OXE_NOENT);
	MUST(restore(2));
	MUST(repo_collect(target, NULL, NULL, &collected, &why));
	CHECK(!collected.rewritten_packs && !collected.deleted_packs);
	image_close(deleted);
	image_close(moved);
}

STORY(short_listings_delete_nothing_and_are_no_damage)
{
	begin(NULL, 300, 1, 1000);
	tuning()->pack_bytes = 20000;
	MUST(backup(0, NULL));
	uint64_t before = bytes_stored("/packs/");
	for (uint32_t round = 0; round < 20; round++) {
		*objects_memory_faults(memory) = (struct objects_faults){
			.empty_listing_one_in = 1 + round % 4, .partial_listing_one_in = 1};
		MUST(target_reopen((struct target_options){0}));
		MUST(repo_collect(target, &volume_id, NULL, NULL, &why));
		CHECK_EQ(verify(false), 0);
	}
	CHECK_EQ(bytes_stored("/packs/"), before);
}

/* ---- damage ---- */

/* Backups 0 and 1 share their first pack, except for its first chunk. */
static void two_backups_make(void)
{
	begin("pass", 600, 1, 1000);
	tuning()->pack_bytes = 50000;
	MUST(backup(0, NULL));
	change(1, 0, 300);
	MUST(backup(1, &snapshots[0]));
	CHECK_EQ(verify(true), 0);
	CHECK(find("secret-volume@b1").verified_wall_ns && !*verified.first_damage.text);
}

STORY(a_bad_chunk_costs_its_range_and_the_next_backup_heals_all)
{
	two_backups_make();
	byte_flip(object("/packs/", 0), 2500);
	static uint8_t data[8 * CHUNK];
	struct image_range damaged;
	struct image *image = image_open(1);
	CHECK_ERR(image_read(image, data, 0, sizeof(data), &damaged, &why), OXE_CORRUPT);
	CHECK(damaged.offset_bytes == 2 * CHUNK && damaged.len_bytes == CHUNK &&
	      strstr(why.text, "bytes 131072 to 196607"));
	MUST(image_read(image, data, 3 * CHUNK, sizeof(data), NULL, &why));
	image_close(image);

	CHECK_EQ(verify(false), 0);
	CHECK_EQ(verify(true), 2);
	CHECK(verified.damaged_packs == 1 && strstr(verified.first_damage.text, "checksum"));
	CHECK_EQ(verify(false), 2);
	CHECK_EQ(find("secret-volume@b0").damaged_bytes, CHUNK);

	change(2, 400, 300);
	MUST(backup(2, &snapshots[1]));
	CHECK(control.progress.sent_bytes < 100000);
	CHECK_EQ(find("secret-volume@b0").damaged_bytes, 0);
	MUST(repo_collect(target, NULL, NULL, &collected, &why));
	CHECK(collected.deleted_packs);
	CHECK_EQ(verify(true), 0);
	for (size_t n = 0; n < 3; n++)
		MUST(restore(n));
	change(3, 0, 600);
	MUST(backup(3, &snapshots[2]));
	CHECK_EQ(source.read_bytes, CHUNK);
}

STORY(verification_names_only_the_affected_backups)
{
	two_backups_make();
	byte_flip(object("/packs/", 0), 10);
	struct uuid id = uuid_of(1);
	backup_list_free(&verified.backups);
	MUST(repo_verify(target, &volume_id, &id, true, NULL, &verified, &why));
	CHECK(verified.backups.count == 1 && !verified.damaged_count);
	id = uuid_of(0);
	backup_list_free(&verified.backups);
	MUST(repo_verify(target, &volume_id, &id, true, NULL, &verified, &why));
	CHECK(verified.backups.count == 2 && verified.damaged_count == 1 &&
	      verified.backups.backups[0].damaged_bytes);

	/* Its content is in no later snapshot. */
	change(2, 400, 300);
	MUST(backup(2, &snapshots[1]));
	CHECK_EQ(verify(true), 1);
	delete_and_collect(0);
	CHECK_EQ(verify(true), 0);
}

STORY(a_quick_check_finds_missing_and_truncated_packs)
{
	two_backups_make();
	objects_memory_set(memory, object("/packs/", 1), "short", 5);
	objects_memory_damage(memory, object("/packs/", 3), OBJECTS_REMOVE);
	CHECK_EQ(verify(false), 2);
	CHECK(verified.damaged_packs == 2 && strstr(verified.first_damage.text, "truncated"));
	change(2, 400, 300);
	MUST(backup(2, &snapshots[1]));
	CHECK_EQ(verify(true), 0);
}

static size_t check(struct repo_check *c)
{
	backup_list_free(&verified.backups);
	MUST(repo_check(target, &volume_id, c, &control, &verified, &why));
	return verified.damaged_count;
}

STORY(a_check_reads_only_the_new_index_unless_a_pack_has_gone)
{
	struct repo_check c = {0};
	two_backups_make();
	CHECK_EQ(check(&c), 0);
	const uint64_t whole_bytes = control.progress.read_bytes;
	CHECK_EQ(check(&c), 0);
	CHECK_EQ(control.progress.read_bytes, 0);
	change(2, 400, 300);
	MUST(backup(2, &snapshots[1]));
	CHECK_EQ(check(&c), 0);
	CHECK(control.progress.read_bytes && control.progress.read_bytes < whole_bytes / 2);

	/* A pack that one listing lacked must not go unnoticed later. */
	struct repo_check blind = {0};
	objects_memory_faults(memory)->empty_listing_one_in = 1;
	CHECK_EQ(check(&blind), 0);
	objects_memory_damage(memory, object("/packs/", 3), OBJECTS_REMOVE);
	CHECK(!blind.inventory.session);
	objects_memory_faults(memory)->empty_listing_one_in = 0;
	CHECK_EQ(check(&c), 3);
}

STORY(the_shares_of_checks_add_up_to_all_data)
{
	uint64_t read_bytes = 0, finder_count = 0;
	two_backups_make();
	for (uint32_t first = 0; first < 100; first += 25) {
		CHECK_EQ(check(&(struct repo_check){.percent = 25, .first_percent = first}), 0);
		CHECK(control.progress.read_bytes < 600 * 1000 / 2);
		read_bytes += control.progress.read_bytes;
	}
	CHECK(read_bytes > 600 * 1000);
	byte_flip(object("/packs/", 5), 2500);
	for (uint32_t first = 0; first < 100; first += 25)
		finder_count += check(&(struct repo_check){.percent = 25, .first_percent = first}) > 0;
	CHECK(finder_count > 0);
}

static struct repo_source sound_source;

static int read_but_chunk_40(void *ctx, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	return 40 * CHUNK - offset_bytes < len_bytes ? OXE_CORRUPT
						     : sound_source.read(ctx, data, offset_bytes, len_bytes);
}

STORY(a_chunk_that_the_volume_cannot_read_is_lost_in_that_backup_alone)
{
	begin("pass", 100, 1, 1000);
	struct backup_info info = snapshot_info(&snapshots[0], VOLUME, 0);
	snapshot_source_init(&source, &snapshots[0], NULL);
	sound_source = source.source;
	source.source.read = read_but_chunk_40;
	CHECK_ERR(repo_backup(target, &info, &source.source, NULL, NULL, &why), OXE_CORRUPT);
	source.source.skips_damage = true;
	MUST(repo_backup(target, &info, &source.source, NULL, NULL, &why));
	CHECK_EQ(find("secret-volume@b0").damaged_bytes, CHUNK);
	CHECK(verify(false) == 1 && verify(true) == 1 && !verified.damaged_packs);

	static uint8_t data[16 * CHUNK];
	struct image_range damaged;
	struct image *image = image_open(0);
	CHECK_ERR(image_read(image, data, 32 * CHUNK, sizeof(data), &damaged, &why), OXE_CORRUPT);
	CHECK(damaged.offset_bytes == 40 * CHUNK && damaged.len_bytes == CHUNK && !damaged.may_return);
	image_close(image);
	change(1, 0, 100);
	MUST(backup(1, &snapshots[0]));
	MUST(restore(1));
	delete_and_collect(0);
	CHECK_EQ(verify(true), 0);
}

STORY(a_lost_index_is_not_inherited_and_frees_no_pack)
{
	two_backups_make();
	objects_memory_damage(memory, object("-80000000-", 1), OBJECTS_REMOVE);
	MUST(repo_collect(target, NULL, NULL, &collected, &why));
	CHECK_EQ(collected.deleted_packs, 0);
	CHECK_ERR(restore(1), OXE_CORRUPT);
	change(2, 600, 1);
	MUST(backup(2, &snapshots[1]));
	MUST(restore(2));
	CHECK_EQ(verify(false), 1);
	CHECK_EQ(verified.backups.backups[1].damaged_bytes, 600 * CHUNK);
	MUST(repo_collect(target, NULL, NULL, &collected, &why));
	MUST(restore(1));
}

STORY(a_damaged_log_record_costs_at_most_its_change)
{
	two_backups_make();
	size_t len;
	const uint8_t *record = objects_memory_peek(memory, object("/log/", 0), &len);
	for (size_t at = 0; record && at < len; at += 7) {
		byte_flip(object("/log/", 0), at);
		CHECK(find("secret-volume@b1").verified_wall_ns);
		byte_flip(object("/log/", 0), at);
	}
	objects_memory_set(memory, object("/log/", 0), "", 0);
	MUST(restore(1));
	change(2, 400, 300);
	CHECK_ERR(backup(2, &snapshots[1]), OXE_CORRUPT);
	CHECK(strstr(why.text, "oxbow backup verify"));
	CHECK_ERR(repo_collect(target, NULL, NULL, NULL, &why), OXE_CORRUPT);
	CHECK(verify(false) == 0 && verified.was_log_damaged);
	struct backup_info latest = find("secret-volume");
	CHECK(!latest.is_log_damaged && backup_may_lack_successor(&latest));
	MUST(backup(2, &snapshots[1]));
	latest = find("secret-volume");
	CHECK(!backup_may_lack_successor(&latest));
	MUST(restore(2));
}

STORY(the_list_of_damaged_packs_overflows_to_whole_sessions)
{
	struct damaged_packs set = {0};
	for (uint32_t i = 0; i <= DAMAGED_PACKS_MAX; i++)
		damaged_packs_add(&set, &(struct pack_id){5 + i % 2, i, 1});
	CHECK(damaged_packs_has(&set, &(struct pack_id){6, 1, 1}) &&
	      !damaged_packs_has(&set, &(struct pack_id){7, 1, 1}));
	free(set.packs);
}

/* ---- the stored fixture of format 1 ---- */

static char fixture_folder[512];

static int fixture_file_load(const char *path, const struct stat *status, int kind)
{
	if (kind != FTW_F)
		return 0;
	char *name = mem_printf(URL "%s", path + strlen(fixture_folder) + 1),
	     *data = mem_alloc((size_t)status->st_size);
	FILE *file = fopen(path, "rb");
	CHECK(file && fread(data, (size_t)status->st_size, 1, file) == 1);
	fclose(file);
	objects_memory_set(memory, name, data, (size_t)status->st_size);
	free(name);
	free(data);
	return 0;
}

/* Backup 0 was deleted. Backups 1 and 2 are complete, and one chunk that only 1 has is known to be damaged. Backup 3 is unfinished. */
static void fixture_snapshots_make(void)
{
	struct snapshot *s = &snapshots[0];
	*s = (struct snapshot){
		.id = uuid_of(2000), .size_bytes = 128 * TiB - 4096, .noise_bytes = 40, .count = 300};
	for (uint32_t i = 0; i < s->count; i++) {
		s->places[i] = i < 299 ? 200 + i : (1u << 31) - 1;
		s->tags[i] = TAG_FIRST;
	}
	change(1, 0, 7);
	change(2, 0, 5)->tags[9] = TAG_HOLE;
	change(3, 0, 1);
}

static void fixture_check(const char *name, const char *passphrase)
{
	CHECK(getenv("OXBOW_FIXTURES"));
	snprintf(fixture_folder, sizeof(fixture_folder), "%s/%s", getenv("OXBOW_FIXTURES"), name);
	CHECK_EQ(ftw(fixture_folder, fixture_file_load, 8), 0);
	fixture_snapshots_make();
	MUST(target_reopen((struct target_options){.passphrase = passphrase}));

	struct backup_info info = find("secret-volume"), given = snapshot_info(&snapshots[2], VOLUME, 2);
	CHECK(!memcmp(&info, &given, offsetof(struct backup_info, size_bytes)));
	CHECK(info.created_wall_ns == given.created_wall_ns && info.data_bytes == 299 * CHUNK);
	MUST(restore(2));
	CHECK_EQ(find("secret-volume@b1").damaged_bytes, CHUNK);
	CHECK_ERR(restore(1), OXE_CORRUPT);
	CHECK_EQ(verify(true), 1);

	MUST(backup(3, &snapshots[2]));
	CHECK(control.progress.resumed_bytes >= 100 * CHUNK);
	delete_and_collect(1);
	CHECK_EQ(verify(true), 0);
	MUST(restore(2));
	MUST(restore(3));
}

STORY(a_stored_plain_target_of_format_1_still_works)
{
	fixture_check("plain", NULL);
}

STORY(a_stored_encrypted_target_of_format_1_still_works)
{
	fixture_check("encrypted", "correct horse battery stäple");
}
