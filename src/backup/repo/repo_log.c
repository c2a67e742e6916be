/* repo_log.c: a volume's log: finding its newest record, and appending one by conditional PUT. */
#include "backup/repo/repo_impl.h"

#include "base/log.h"

#include <inttypes.h>
#include <stdio.h>

#define RECOVERY_WIDTH	8
#define NAME_DIGITS	10
#define RECORDS_KEPT	8 /* older ones are blanked */
#define LOAD_ATTEMPTS	4
#define COMMIT_ATTEMPTS 64
#define DOUBT_ATTEMPTS	3 /* the store has already retried each */

/* Names count down, so that the first page of a listing has the newest record. */
static char *record_key(const struct repo_volume *volume, uint32_t number, char key[OBJECTS_KEY_MAX])
{
	char name[NAME_DIGITS + 1];
	snprintf(name, sizeof(name), "%010" PRIu32, UINT32_MAX - number);
	return volume_key(volume, "log", name, key);
}

static struct log_hint *hint_of(const struct repo_volume *volume)
{
	return &volume->repo->log_hints[uuid_hash(&volume->id) % LOG_HINTS];
}

uint32_t record_number_of(const char *key)
{
	const char *name = strrchr(key, '/') + 1;
	uint64_t value = strtoull(name, NULL, 10);
	return strspn(name, "0123456789") == NAME_DIGITS && !name[NAME_DIGITS] && value < UINT32_MAX
		       ? UINT32_MAX - (uint32_t)value
		       : 0;
}

/* The newest record that a listing shows; 0 if none. */
static int newest_listed(const struct repo_volume *volume, uint32_t *number, struct objects_why *why)
{
	char prefix[OBJECTS_KEY_MAX];
	struct objects_listing listing = {.prefix = volume_key(volume, "log", "", prefix), .page_max = 4};
	int err = 0;
	*number = 0;
	while (!err && !*number && !listing.is_complete) {
		err = objects_list(volume->repo->target.store, &listing, why);
		for (size_t i = 0; !err && !*number && i < listing.count; i++)
			*number = strchr(listing.entries[i].key + strlen(prefix), '/')
					  ? 0
					  : record_number_of(listing.entries[i].key);
	}
	objects_listing_free(&listing);
	return err;
}

/* Advances *number to the last record. The log has no gaps (B1), so this needs no listing: it doubles its step, then bisects. */
static int newest_probe(const struct repo_volume *volume, uint32_t *number, struct objects_why *why)
{
	uint64_t absent = (uint64_t)UINT32_MAX + 1, size_bytes;
	char key[OBJECTS_KEY_MAX];
	for (uint64_t step = 1; absent - *number > 1; step = u64_min(2 * step, UINT32_MAX)) {
		uint32_t tried = *number + (uint32_t)u64_min(step, (absent - *number) / 2);
		int err = objects_stat(volume->repo->target.store, record_key(volume, tried, key),
				       &size_bytes, why);
		if (err == OXE_NOENT)
			absent = tried;
		else if (err)
			return err;
		else
			*number = tried;
	}
	return 0;
}

struct record_work {
	const struct repo_volume *volume;
	struct volume_state *state;
	uint32_t number;
	uint8_t salt[KEY_ID_BYTES];
	struct text bytes;
	int err;
};

static void record_decode_work(void *arg)
{
	struct record_work *w = arg;
	w->err = record_decode(&w->volume->repo->keys, &w->volume->id, w->number, (uint8_t *)w->bytes.data,
			       w->bytes.len_bytes, w->state);
}

static void record_encode_work(void *arg)
{
	struct record_work *w = arg;
	record_encode(&w->volume->repo->keys, &w->volume->id, w->state, w->salt, &w->bytes);
}

/* Record 0 is the empty state. OXE_NOENT also for a blank record. */
static int record_load(const struct repo_volume *volume, uint32_t number, struct volume_state *state,
		       struct objects_why *why)
{
	struct objects *store = volume->repo->target.store;
	struct record_work work = {.volume = volume, .state = state, .number = number};
	char key[OBJECTS_KEY_MAX];
	void *data;
	volume_state_free(state);
	if (!number) {
		state->backups = mem_zalloc(sizeof(state->backups[0]));
		return 0;
	}
	int err = objects_get(store, record_key(volume, number, key), RECORD_BYTES_MAX, &data,
			      &work.bytes.len_bytes, why);
	if (!err) {
		work.bytes.data = data;
		if (work.bytes.len_bytes == strlen(RECORD_BLANK) && !strcmp(data, RECORD_BLANK))
			work.err = OXE_NOENT;
		else
			rt_offload(record_decode_work, &work);
		free(data);
		err = work.err;
	}
	if (err == OXE_VERSION)
		return objects_fail(
			why, err,
			"Log record %s of %s was written by a newer version of Oxbow. Upgrade Oxbow.", key,
			objects_url(store));
	if (err == OXE_CORRUPT || err == OXE_TOOBIG)
		return objects_fail(why, OXE_CORRUPT, "Log record %s of %s is damaged.", key,
				    objects_url(store));
	return err;
}

/* With the newest record damaged, the backups of the one before it can still be listed and restored. */
static int older_load(const struct repo_volume *volume, uint32_t damaged, struct volume_state *state,
		      struct objects_why *why)
{
	for (uint32_t number = damaged - 1; damaged - number < RECORDS_KEPT; number--) {
		struct objects_why cause;
		int err = record_load(volume, number, state, &cause);
		if (!err) {
			state->unreadable_number = damaged;
			for (size_t i = 0; i < state->count; i++)
				state->backups[i].info.is_log_damaged = true;
			return 0;
		}
		if (err != OXE_CORRUPT && err != OXE_NOENT)
			return objects_fail(why, err, "%s", cause.text);
	}
	return OXE_CORRUPT;
}

struct recovery {
	const struct repo_volume *volume;
	uint32_t numbers[RECOVERY_WIDTH];
	struct volume_state states[RECOVERY_WIDTH];
};

/* An attacker may have added anything, also objects that the server refuses to return. */
static int recovery_load(void *ctx, size_t index, struct objects_why *why)
{
	struct recovery *r = ctx;
	int err = record_load(r->volume, r->numbers[index], &r->states[index], why);
	if (err)
		volume_state_free(&r->states[index]);
	return err == OXE_NOENT || err == OXE_CORRUPT || err == OXE_VERSION || err == OXE_PERM ||
			       err == OXE_IO || err == OXE_INVAL
		       ? 0
		       : err;
}

/* The oldest record says what a backup holds, since a later one may be forged. The newest one that agrees says where that is (B6). */
static void older_record_merge(struct volume_state *state, const struct volume_state *older)
{
	state->number = (uint32_t)u64_max(state->number, older->number);
	for (const struct backup_record *b = older->backups; b && b < older->backups + older->count; b++) {
		struct backup_record *known = state_find(state, &b->info.id);
		if (!b->info.is_complete)
			continue;
		if (known && !entry_same_content(&known->root, &b->root)) {
			*known = *b;
		} else if (known) {
			/* What a verification recorded later is damage to current versions, which a recovery does not read. */
			known->info.damaged_bytes = u64_min(known->info.damaged_bytes, b->info.damaged_bytes);
		} else if (state->count < TARGET_BACKUPS_MAX) {
			state->backups = mem_realloc(state->backups, (state->count + 1) * sizeof(*b));
			state->backups[state->count++] = *b;
		}
	}
}

static int sequence_compare(const void *a, const void *b)
{
	const struct backup_record *x = a, *y = b;
	return (x->info.sequence > y->info.sequence) - (x->info.sequence < y->info.sequence);
}

/* The complete backups of all records (B11). */
static int log_recover(const struct repo_volume *volume, struct volume_state *state, struct objects_why *why)
{
	char prefix[OBJECTS_KEY_MAX];
	struct objects_listing listing = {.prefix = volume_key(volume, "log", "", prefix)};
	struct recovery r = {.volume = volume};
	int err = record_load(volume, 0, state, why);
	while (!err && !listing.is_complete) {
		err = objects_list(volume->repo->target.store, &listing, why);
		for (size_t next = 0; !err && next < listing.count;) {
			size_t count = 0;
			for (; next < listing.count && count < RECOVERY_WIDTH; next++)
				if (listing.entries[next].size_bytes != strlen(RECORD_BLANK))
					r.numbers[count++] = record_number_of(listing.entries[next].key);
			err = parallel_run(count, RECOVERY_WIDTH, recovery_load, &r, why);
			for (size_t i = 0; i < count; i++) {
				older_record_merge(state, &r.states[i]);
				volume_state_free(&r.states[i]);
			}
		}
	}
	objects_listing_free(&listing);
	qsort(state->backups, state->count, sizeof(*state->backups), sequence_compare);
	return err;
}

int log_load(const struct repo_volume *volume, struct volume_state *state, struct objects_why *why)
{
	if (objects_shows_first_versions(volume->repo->target.store))
		return log_recover(volume, state, why);
	struct log_hint *hint = hint_of(volume);
	uint32_t number = uuid_equal(&hint->volume_id, &volume->id) ? hint->number : 0, damaged = 0;
	char key[OBJECTS_KEY_MAX];
	for (int attempt = 0, damaged_reads = 0; attempt < 2 * LOAD_ATTEMPTS; attempt++) {
		int err = attempt || !number ? newest_listed(volume, &number, why) : 0;
		if (!err)
			err = newest_probe(volume, &number, why);
		if (!err)
			err = record_load(volume, number, state, why);
		if (!err)
			*hint = (struct log_hint){volume->id, number};
		if (err != OXE_NOENT && err != OXE_CORRUPT)
			return err;
		if (err == OXE_CORRUPT) {
			damaged_reads = number == damaged ? damaged_reads + 1 : 1;
			damaged = number;
		}
		if (damaged_reads == LOAD_ATTEMPTS)
			return older_load(volume, damaged, state, why);
	}
	return objects_fail(why, OXE_NOTREADY,
			    "The newest log record in %s of %s is missing, or keeps changing.",
			    volume_key(volume, "log", "", key), objects_url(volume->repo->target.store));
}

static int record_append(const struct repo_volume *volume, struct volume_state *state,
			 struct objects_why *why)
{
	struct objects *store = volume->repo->target.store;
	struct record_work work = {.volume = volume, .state = state};
	char key[OBJECTS_KEY_MAX];
	int err = repo_conditions_check(volume->repo, why);
	if (err)
		return err;
	rt_random(rt_current(), work.salt, sizeof(work.salt));
	rt_offload(record_encode_work, &work);
	record_key(volume, state->number, key);
	if (!uuid_is_nil(&volume->repo->owner_id))
		err = owned_record_create(volume, state->number, key, &work.bytes, why);
	else
		err = objects_create(store, key, work.bytes.data, work.bytes.len_bytes, why);
	if (!err)
		err = objects_first_version_confirm(store, key, work.bytes.data, work.bytes.len_bytes, why);
	text_free(&work.bytes);
	if (err)
		return err;

	*hint_of(volume) = (struct log_hint){volume->id, state->number};
	/* Deleting an old record would let a stale writer win its number again (B1). */
	if (state->number > RECORDS_KEPT &&
	    objects_put(store, record_key(volume, state->number - RECORDS_KEPT, key), RECORD_BLANK,
			strlen(RECORD_BLANK), NULL))
		LOG_DEBUG("backup.record_left", "an old log record could not be blanked", F_STR("key", key));
	return 0;
}

int log_commit(const struct repo_volume *volume, struct volume_state *state, log_change_fn *change, void *ctx,
	       struct objects_why *why)
{
	const char *url = objects_url(volume->repo->target.store);
	char key[OBJECTS_KEY_MAX];
	for (uint32_t attempt = 0, doubts = 0; attempt < COMMIT_ATTEMPTS && doubts <= DOUBT_ATTEMPTS;
	     attempt++) {
		uint32_t base = state->number,
			 newest = state->unreadable_number ? state->unreadable_number : base;
		if (newest == UINT32_MAX)
			return objects_fail(why, OXE_TOOBIG, "The log %s of %s is full. Use a new target.",
					    volume_key(volume, "log", "", key), url);
		state->number = newest + 1;
		int err = change(ctx, state, why);
		if (state->unreadable_number)
			return objects_fail(why, OXE_CORRUPT,
					    "Log record %s of %s is damaged. To continue from the record "
					    "before it, run `oxbow backup verify` "
					    "on the volume.",
					    record_key(volume, newest, key), url);
		if (err) {
			state->number = base;
			return err == LOG_UNCHANGED ? 0 : err;
		}
		err = record_append(volume, state, why);
		if (err != OXE_EXISTS && err != OXE_INDOUBT)
			return err;
		doubts += err == OXE_INDOUBT;
		if (attempt)
			fiber_sleep(rt_backoff_ns(rt_current(), 2 * NS_PER_MS, 250 * NS_PER_MS, attempt));
		err = log_load(volume, state, why);
		if (err)
			return err;
	}
	return objects_fail(why, OXE_NOTREADY,
			    "Could not append to the log %s of %s: its replies were lost, or other writers "
			    "were always first.",
			    volume_key(volume, "log", "", key), url);
}

struct backup_record *state_find(const struct volume_state *state, const struct uuid *backup_id)
{
	for (size_t i = 0; i < state->count; i++)
		if (uuid_equal(&state->backups[i].info.id, backup_id))
			return &state->backups[i];
	return NULL;
}

struct backup_record *state_newest(const struct volume_state *state)
{
	for (size_t i = state->count; i-- > 0;)
		if (state->backups[i].info.is_complete)
			return &state->backups[i];
	return NULL;
}

void volume_state_remove(struct volume_state *state, struct backup_record *backup)
{
	size_t later = (size_t)(&state->backups[--state->count] - backup);
	memmove(backup, backup + 1, later * sizeof(*backup));
}

int log_update(struct target *target, const struct uuid *volume_id, log_change_fn *change, void *ctx,
	       struct objects_why *why)
{
	struct repo_volume volume = {.id = *volume_id};
	struct volume_state state = {0};
	int err = repo_enter(target, &volume.repo, why);
	if (!err)
		err = log_load(&volume, &state, why);
	if (!err)
		err = log_commit(&volume, &state, change, ctx, why);
	volume_state_free(&state);
	return err;
}
