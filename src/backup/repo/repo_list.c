/*
 * repo_list.c: lists a target's backups, and finds a volume by its name.
 *
 * The empty object names/VOLUME-HASH says that a backup of that volume has a name or claim with that keyed hash. These objects only save reading:
 * a volume that has none is always read, and so are all volumes if no other has the name.
 * The object names/VOLUME.deleted says when that volume, or its claim, was deleted.
 * The empty object names/VOLUME.empty says that its backups are all gone, so listings skip it. It counts only while the volume has no name
 * here, because a writer may store a backup and its name without removing it.
 */
#include "backup/repo/repo_impl.h"

#include "base/hex.h"
#include "base/prng.h"

#include <stdio.h>

#define VOLUMES_MAX    1000000
#define LIST_WIDTH     16
#define NAMES_PREFIX   "names/"
#define EMPTY_SUFFIX   ".empty"
#define DELETION_SIZE  128
#define NAME_HASH_SIZE (2 * HASH_BYTES + 1)

int repo_volumes_list(struct repo *repo, struct uuid **ids, size_t *count, struct objects_why *why)
{
	struct objects_listing listing = {.prefix = "volumes/", .is_delimited = true};
	int err = objects_list_all(repo->target.store, &listing, VOLUMES_MAX, why);
	*ids = mem_alloc((listing.count + 1) * sizeof(**ids));
	*count = 0;
	for (size_t i = 0; !err && i < listing.count; i++) {
		const char *name = listing.entries[i].key + strlen(listing.prefix);
		char id[UUID_TEXT_LEN + 1];
		if (strlen(name) != UUID_TEXT_LEN + 1 || name[UUID_TEXT_LEN] != '/')
			continue;
		memcpy(id, name, UUID_TEXT_LEN);
		id[UUID_TEXT_LEN] = '\0';
		*count += !uuid_parse(id, &(*ids)[*count]);
	}
	objects_listing_free(&listing);
	return err;
}

/* ---- names ---- */

static char *name_hash(const struct repo *repo, const char *name, char out[NAME_HASH_SIZE])
{
	uint8_t hash[HASH_BYTES];
	struct cipher *cipher = cipher_new(&repo->keys);
	cipher_hash(cipher, name, strlen(name), hash);
	cipher_free(cipher);
	return hex_encode(hash, HASH_BYTES, out);
}

static int name_store(const struct repo_volume *volume, const char *name, struct objects_why *why)
{
	char key[OBJECTS_KEY_MAX], id[UUID_TEXT_LEN + 1], hash[NAME_HASH_SIZE];
	uint64_t size_bytes;
	snprintf(key, sizeof(key), NAMES_PREFIX "%s-%s", uuid_format(&volume->id, id),
		 name_hash(volume->repo, name, hash));
	int err = objects_stat(volume->repo->target.store, key, &size_bytes, why);
	return err == OXE_NOENT ? objects_put(volume->repo->target.store, key, "", 0, why) : err;
}

static char *names_key(const struct repo_volume *volume, const char *suffix, char key[OBJECTS_KEY_MAX])
{
	char id[UUID_TEXT_LEN + 1];
	snprintf(key, OBJECTS_KEY_MAX, NAMES_PREFIX "%s%s", uuid_format(&volume->id, id), suffix);
	return key;
}

static int empty_mark_remove(const struct repo_volume *volume, struct objects_why *why)
{
	char key[OBJECTS_KEY_MAX];
	uint64_t size_bytes;
	int err = objects_stat(volume->repo->target.store, names_key(volume, EMPTY_SUFFIX, key), &size_bytes,
			       why);
	return err == OXE_NOENT ? 0 : err ? err : objects_delete(volume->repo->target.store, key, why);
}

int repo_names_store(const struct repo_volume *volume, const struct volume_state *state,
		     struct objects_why *why)
{
	int err = state_newest(state) ? 0 : empty_mark_remove(volume, why);
	for (size_t i = state->count; !err && i-- > 0;) {
		const struct backup_info *info = &state->backups[i].info;
		const struct backup_info *later = i + 1 < state->count ? &state->backups[i + 1].info : NULL;
		if (!later || strcmp(later->volume_name, info->volume_name) != 0)
			err = name_store(volume, info->volume_name, why);
		if (!err && *info->claim && (!later || strcmp(later->claim, info->claim) != 0))
			err = name_store(volume, info->claim, why);
	}
	return err;
}

static int names_remove(const struct repo_volume *volume, struct objects_why *why)
{
	char start[OBJECTS_KEY_MAX];
	struct objects_listing listing = {
		.prefix = NAMES_PREFIX, .after = names_key(volume, "-", start), .page_max = 16};
	bool is_own = true;
	int err = 0;
	while (!err && is_own && !listing.is_complete) {
		err = objects_list(volume->repo->target.store, &listing, why);
		for (size_t i = 0; !err && is_own && i < listing.count; i++) {
			is_own = strncmp(listing.entries[i].key, start, strlen(start)) == 0;
			if (is_own)
				err = objects_delete(volume->repo->target.store, listing.entries[i].key, why);
		}
	}
	objects_listing_free(&listing);
	return err;
}

static bool state_is_empty(const struct volume_state *state)
{
	return state->number && !state->count && !state->unreadable_number;
}

/* A backup that begins before the second reading of the log is seen by it. A later one finds its name gone, and stores it, which voids the mark. */
int repo_empty_mark(struct target *target, const struct uuid *volume_id, struct objects_why *why)
{
	struct repo_volume volume = {.id = *volume_id};
	struct volume_state state = {0};
	char key[OBJECTS_KEY_MAX];
	int err = repo_enter(target, &volume.repo, why);
	if (!err)
		err = log_load(&volume, &state, why);
	if (!err && state_is_empty(&state)) {
		err = empty_mark_remove(&volume, why);
		if (!err)
			err = names_remove(&volume, why);
		if (!err)
			err = log_load(&volume, &state, why);
		if (!err)
			err = state_is_empty(&state)
				      ? objects_put(target->store, names_key(&volume, EMPTY_SUFFIX, key), "",
						    0, why)
				      : repo_names_store(&volume, &state, why);
	}
	volume_state_free(&state);
	return err;
}

static int id_compare(const void *a, const void *b)
{
	return memcmp(a, b, sizeof(struct uuid));
}

struct listing_run {
	struct repo *repo;
	const struct target_query *query;
	struct uuid *ids; /* ascending */
	bool *is_other, *is_named, *is_marked, reads_others;
	uint64_t *digests; /* of each volume's objects in names/ */
	struct backup_list *out;
};

static int log_lost(const struct uuid *volume_id, struct objects_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	return objects_fail(why, OXE_CORRUPT, "The log in volumes/%s is missing or damaged.",
			    uuid_format(volume_id, id));
}

/* Sets is_other[i] for each volume that is known to have other names only, and is_named[i] for each that has this one. Without a name to find, any
 * name counts. Sets is_marked[i] for each that has the mark of an empty one. */
static int names_search(struct listing_run *run, size_t count, struct objects_why *why)
{
	struct repo *repo = run->repo;
	const char *volume = run->query->volume;
	const struct uuid *ids = run->ids;
	struct objects_listing listing = {.prefix = NAMES_PREFIX};
	struct backup_info nameless = {0};
	char wanted[NAME_HASH_SIZE], id[UUID_TEXT_LEN + 1];
	int err = 0;
	name_hash(repo, volume ? volume : "", wanted);
	while (!err && !listing.is_complete) {
		err = objects_list(repo->target.store, &listing, why);
		for (size_t i = 0; !err && i < listing.count; i++) {
			const char *name = listing.entries[i].key + strlen(NAMES_PREFIX);
			snprintf(id, sizeof(id), "%.36s", name);
			if (uuid_parse(id, &nameless.volume_id))
				continue;
			const struct uuid *found =
				bsearch(&nameless.volume_id, ids, count, sizeof(*ids), id_compare);
			if (found)
				run->digests[found - ids] += hash_bytes(name, strlen(name));
			if (found && strlen(id) == UUID_TEXT_LEN &&
			    !strcmp(name + UUID_TEXT_LEN, EMPTY_SUFFIX))
				run->is_marked[found - ids] = true;
			if (strlen(name) != UUID_TEXT_LEN + NAME_HASH_SIZE)
				continue;
			const bool matches = !volume || !strcmp(name + UUID_TEXT_LEN + 1, wanted) ||
					     backup_is_of_volume(&nameless, volume);
			if (found) {
				run->is_named[found - ids] |= matches;
				run->is_other[found - ids] = !run->is_named[found - ids];
			} else if (matches && run->query->trusts_index && !run->out->unreadable_count++) {
				log_lost(&nameless.volume_id, &run->out->unreadable_why);
			}
		}
	}
	objects_listing_free(&listing);
	return err;
}

/* ---- deleted claims ---- */

static char *deletion_key(const struct uuid *volume_id, char key[OBJECTS_KEY_MAX])
{
	char id[UUID_TEXT_LEN + 1];
	snprintf(key, OBJECTS_KEY_MAX, NAMES_PREFIX "%s.deleted", uuid_format(volume_id, id));
	return key;
}

/* The time and a keyed hash, so that neither damage nor a stranger can make a claim start empty. */
static size_t deletion_encode(const struct repo *repo, const char *key, uint64_t wall_ns,
			      char out[DELETION_SIZE])
{
	char hash[NAME_HASH_SIZE], *covered = mem_printf("%llu %s", (unsigned long long)wall_ns, key);
	snprintf(out, DELETION_SIZE, "%llu %s\n", (unsigned long long)wall_ns,
		 name_hash(repo, covered, hash));
	free(covered);
	return strlen(out);
}

int repo_deletion_set(struct target *target, const struct uuid *volume_id, const struct term *term,
		      uint64_t wall_ns, struct objects_why *why)
{
	char key[OBJECTS_KEY_MAX], text[DELETION_SIZE];
	struct repo *repo;
	uint64_t size_bytes;
	int err = repo_enter(target, &repo, why);
	if (err)
		return err;
	deletion_key(volume_id, key);
	if (wall_ns) {
		const struct repo_volume volume = {repo, *volume_id};
		err = volume_term_check(&volume, term, why);
		if (!err)
			err = objects_put(target->store, key, text, deletion_encode(repo, key, wall_ns, text),
					  why);
		/* A promotion removes the mark after its record, so one of the two sees the other. */
		if (err || (err = volume_term_check(&volume, term, why)) != OXE_REVOKED)
			return err;
		err = objects_delete(target->store, key, why);
		return err ? err : OXE_REVOKED;
	}
	err = objects_stat(target->store, key, &size_bytes,
			   why); /* a bucket with versions keeps every deletion */
	return err == OXE_NOENT ? 0 : err ? err : objects_delete(target->store, key, why);
}

int repo_deletion_get(struct target *target, const struct uuid *volume_id, uint64_t *wall_ns,
		      struct objects_why *why)
{
	char key[OBJECTS_KEY_MAX], expected[DELETION_SIZE];
	struct repo *repo;
	size_t len_bytes;
	void *text;
	*wall_ns = 0;
	int err = repo_enter(target, &repo, why);
	if (err || objects_shows_first_versions(target->store)) /* a recovery undoes deletions */
		return err;
	err = objects_get(target->store, deletion_key(volume_id, key), DELETION_SIZE, &text, &len_bytes, why);
	if (err)
		return err == OXE_NOENT ? 0 : err;
	const uint64_t found_ns = strtoull(text, NULL, 10);
	if (len_bytes == deletion_encode(repo, key, found_ns, expected) && !strcmp(text, expected))
		*wall_ns = found_ns;
	else
		err = objects_fail(why, OXE_CORRUPT, "%s is damaged. It says that the claim was deleted.",
				   key);
	free(text);
	return err;
}

/* ---- listing ---- */

static int volume_backups_list(const struct listing_run *run, const struct uuid *volume_id, bool is_named,
			       struct objects_why *why)
{
	struct volume_state state = {0};
	int err = log_load(&(struct repo_volume){run->repo, *volume_id}, &state, why);
	/* A name is stored after the first record, and no record is ever deleted (B1). */
	if (!err && run->query->trusts_index && !state.count &&
	    (state.unreadable_number || (is_named && !state.number)))
		err = log_lost(volume_id, why);
	bool is_wanted = !run->query->volume;
	for (size_t i = 0; !err && !is_wanted && i < state.count; i++)
		is_wanted = backup_is_of_volume(&state.backups[i].info, run->query->volume);
	for (size_t i = 0; !err && is_wanted && i < state.count; i++) {
		if (run->query->is_summary && i + 1 < state.count)
			state.backups[i + 1].info.stored_bytes += state.backups[i].info.stored_bytes;
		else
			err = backup_list_add(run->out, &state.backups[i].info, why);
	}
	volume_state_free(&state);
	return err;
}

static bool is_empty(const struct listing_run *run, size_t index)
{
	return run->is_marked[index] && !run->is_named[index] && !run->is_other[index];
}

static int listing_step(void *ctx, size_t index, struct objects_why *why)
{
	struct listing_run *run = ctx;
	if (is_empty(run, index) || run->is_other[index] != run->reads_others)
		return 0;
	int err = volume_backups_list(run, &run->ids[index], run->is_named[index], why);
	if (err != OXE_CORRUPT && err != OXE_VERSION)
		return err;
	if (!run->out->unreadable_count++)
		run->out->unreadable_why = *why;
	return 0;
}

/* Finds the volumes and their names. listing_end must follow in any case. */
static int listing_begin(struct listing_run *run, size_t *count, struct objects_why *why)
{
	const int err = repo_volumes_list(run->repo, &run->ids, count, why);
	qsort(run->ids, *count, sizeof(*run->ids), id_compare);
	run->is_other = mem_zalloc(*count + 1);
	run->is_named = mem_zalloc(*count + 1);
	run->is_marked = mem_zalloc(*count + 1);
	run->digests = mem_zalloc((*count + 1) * sizeof(*run->digests));
	if (err || (!*count && !run->query->volume) ||
	    objects_shows_first_versions(run->repo->target.store)) /* names are not locked */
		return err;
	return names_search(run, *count, why);
}

static void listing_end(struct listing_run *run)
{
	free(run->digests);
	free(run->is_other);
	free(run->is_named);
	free(run->is_marked);
	free(run->ids);
}

int repo_named_list(struct target *target, struct uuid **ids, size_t *count, struct objects_why *why)
{
	struct listing_run run = {.query = &(struct target_query){0}};
	size_t all = 0;
	int err = repo_enter(target, &run.repo, why);
	if (!err)
		err = listing_begin(&run, &all, why);
	*ids = mem_alloc((all + 1) * sizeof(**ids));
	*count = 0;
	for (size_t i = 0; !err && i < all; i++)
		if (run.is_named[i])
			(*ids)[(*count)++] = run.ids[i];
	listing_end(&run);
	return err;
}

int repo_list(struct target *target, const struct target_query *query, struct backup_list *out,
	      struct objects_why *why)
{
	struct listing_run run = {.query = query, .out = out};
	size_t count;
	int err = repo_enter(target, &run.repo, why);
	if (err)
		return err;
	if (query->volume_id)
		return volume_backups_list(&run, query->volume_id, false, why);
	err = listing_begin(&run, &count, why);
	if (!err)
		err = parallel_run(count, LIST_WIDTH, listing_step, &run, why);
	run.reads_others = true; /* a backup may have stored no name */
	if (!err && query->volume && !query->trusts_index && !out->count)
		err = parallel_run(count, LIST_WIDTH, listing_step, &run, why);
	listing_end(&run);
	return err;
}

int repo_volumes_survey(struct target *target,
			void (*fn)(void *ctx, const struct uuid *volume_id, uint64_t digest), void *ctx,
			struct objects_why *why)
{
	struct listing_run run = {.query = &(struct target_query){0}};
	size_t count = 0;
	int err = repo_enter(target, &run.repo, why);
	if (!err)
		err = listing_begin(&run, &count, why);
	for (size_t i = 0; !err && i < count; i++)
		if (!is_empty(&run, i))
			fn(ctx, &run.ids[i], run.digests[i]);
	listing_end(&run);
	return err;
}
