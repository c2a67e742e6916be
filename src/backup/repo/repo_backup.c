/* repo_backup.c: the life of a backup in the log: begun, continued, completed, deleted. */
#include "backup/repo/repo_writer.h"

#include "base/log.h"

#include <inttypes.h>

struct attempt {
	struct repo_volume volume;
	struct volume_state state;
	struct backup_info info;
	struct term term;
	const struct repo_source *source;
	uint64_t writer;
	bool is_resumed;

	/* What the next record is to say. */
	struct entry root;
	uint32_t next_chunk;
	struct writer_added added;
	bool is_complete;
};

/* The backup of the caller's base snapshot, or else the newest. A tree must not reach beyond the new size. */
static void base_choose(const struct attempt *a, const struct volume_state *state,
			struct backup_record *backup)
{
	const struct uuid *wanted = &a->source->base_snapshot_id;
	const struct backup_record *newest = NULL;
	for (size_t i = state->count; i-- > 0;) {
		const struct backup_record *b = &state->backups[i];
		if (!b->info.is_complete || b->info.size_bytes > a->info.size_bytes)
			continue;
		if (!uuid_is_nil(wanted) && uuid_equal(wanted, &b->info.snapshot_id) && !b->is_suspect) {
			backup->root = b->root;
			backup->base_snapshot_id = *wanted;
			return;
		}
		newest = newest ? newest : b;
	}
	if (newest)
		backup->root = newest->root;
}

static bool is_same_snapshot(const struct backup_info *a, const struct backup_info *b)
{
	return !uuid_is_nil(&a->snapshot_id) && uuid_equal(&a->snapshot_id, &b->snapshot_id) &&
	       a->size_bytes == b->size_bytes;
}

static int begin_change(void *ctx, struct volume_state *state, struct objects_why *why)
{
	struct attempt *a = ctx;
	struct backup_record *own = state_find(state, &a->info.id);
	const int err = state_term_check(state, &a->term, why);
	if (err)
		return err;
	if (own && (own->info.is_complete || own->writer == a->writer))
		return LOG_UNCHANGED;

	a->is_resumed = false;
	for (size_t i = state->count; i-- > 0;) {
		struct backup_record *b = &state->backups[i];
		if (!uuid_equal(&b->info.id, &a->info.id) && strcmp(b->info.name, a->info.name) != 0)
			continue;
		if (b->info.is_complete)
			return objects_fail(
				why, OXE_EXISTS,
				"Backup %s@%s already exists in %s. Choose another name, or delete it.",
				a->info.volume_name, a->info.name, objects_url(a->volume.repo->target.store));
		if (a->is_resumed || !is_same_snapshot(&b->info, &a->info)) {
			volume_state_remove(state, b);
			continue;
		}
		struct backup_info info = a->info;
		info.sequence = b->info.sequence;
		info.stored_bytes = b->info.stored_bytes;
		info.damaged_bytes = b->info.damaged_bytes;
		b->info = info;
		b->writer = a->writer;
		a->is_resumed = true;
	}
	if (a->is_resumed)
		return 0;

	if (state->count == REPO_BACKUPS_MAX)
		return objects_fail(
			why, OXE_TOOBIG, "Volume %s has %u backups in %s, which is the limit. Delete some.",
			a->info.volume_name, REPO_BACKUPS_MAX, objects_url(a->volume.repo->target.store));
	state->backups = mem_realloc(state->backups, (state->count + 1) * sizeof(state->backups[0]));
	own = &state->backups[state->count];
	*own = (struct backup_record){.info = a->info, .writer = a->writer};
	own->info.sequence = state->number;
	base_choose(a, state, own);
	state->count++;
	return 0;
}

/* B4: only the attempt that holds an open session may advance it. */
static int advance_change(void *ctx, struct volume_state *state, struct objects_why *why)
{
	struct attempt *a = ctx;
	struct backup_record *own = state_find(state, &a->info.id);
	if (!own)
		return objects_fail(why, OXE_NOTREADY,
				    "Backup %s@%s was deleted or replaced in the target while it ran.",
				    a->info.volume_name, a->info.name);
	if (own->info.is_complete && a->is_complete && entry_same_content(&own->root, &a->root))
		return LOG_UNCHANGED;
	const int err = state_term_check(state, &a->term, why);
	if (err)
		return err;
	if (own->info.is_complete || own->writer != a->writer)
		return objects_fail(why, OXE_FENCED, "Backup %s@%s was taken over by another node.",
				    a->info.volume_name, a->info.name);
	if (!a->is_complete && own->next_chunk == a->next_chunk)
		return LOG_UNCHANGED;

	own->root = a->root;
	own->next_chunk = a->next_chunk;
	own->info.stored_bytes += a->added.stored_bytes;
	own->info.damaged_bytes =
		u64_min(own->info.damaged_bytes + a->added.lost_bytes, own->info.size_bytes);
	own->is_suspect |= own->info.damaged_bytes > 0;
	own->info.is_complete = a->is_complete;
	if (a->is_complete) {
		own->info.finished_wall_ns = rt_wall_ns(rt_current());
		own->info.data_bytes =
			u64_min((uint64_t)a->root.chunks * REPO_CHUNK_BYTES, own->info.size_bytes);
	}
	return 0;
}

static int checkpoint_record(void *ctx, const struct entry *root, uint32_t next_chunk,
			     struct writer_added added, struct objects_why *why)
{
	struct attempt *a = ctx;
	a->root = *root;
	a->next_chunk = next_chunk;
	a->added = added;
	return log_commit(&a->volume, &a->state, advance_change, a, why);
}

static int attempt_write(struct attempt *a, struct task *task, struct objects_why *why)
{
	/* The writer's view must not change when a checkpoint reloads the state. */
	struct backup_record *begun = mem_alloc(sizeof(*begun));
	struct damaged_packs damaged = {.through_session = a->state.damaged.through_session};
	*begun = *state_find(&a->state, &a->info.id);
	for (size_t i = 0; i < a->state.damaged.count; i++)
		damaged_packs_add(&damaged, &a->state.damaged.packs[i]);

	struct writer_options options = {.volume = &a->volume,
					 .source = a->source,
					 .backup = begun,
					 .damaged = &damaged,
					 .is_resumed = a->is_resumed,
					 .task = task,
					 .checkpoint = checkpoint_record,
					 .ctx = a};
	int err = writer_run(&options, &a->root, &a->added, why);
	free(damaged.packs);
	free(begun);
	if (!err)
		err = task_pace(task, 0, why);
	a->is_complete = true;
	return err ? err : log_commit(&a->volume, &a->state, advance_change, a, why);
}

static int info_accept(const struct backup_info *given, struct backup_info *out, struct objects_why *why)
{
	assert(!uuid_is_nil(&given->id) && !uuid_is_nil(&given->volume_id));
	*out = (struct backup_info){.id = given->id,
				    .volume_id = given->volume_id,
				    .snapshot_id = given->snapshot_id,
				    .size_bytes = given->size_bytes,
				    .block_bytes = given->block_bytes,
				    .created_wall_ns = given->created_wall_ns};
	text_utf8(out->name, sizeof(out->name), given->name);
	text_utf8(out->volume_name, sizeof(out->volume_name), given->volume_name);
	text_utf8(out->schedule, sizeof(out->schedule), given->schedule);
	text_utf8(out->claim, sizeof(out->claim), given->claim);
	text_utf8(out->labels, sizeof(out->labels), given->labels);
	text_utf8(out->options, sizeof(out->options), given->options);
	if (!*out->name || !*out->volume_name)
		return objects_fail(why, OXE_INVAL, "A backup and its volume each need a name.");
	if (!out->size_bytes || out->size_bytes > REPO_SIZE_MAX)
		return objects_fail(why, OXE_RANGE,
				    "Cannot back up volume %s: its size, %" PRIu64
				    " bytes, is not between 1 byte and 128 TiB.",
				    out->volume_name, out->size_bytes);
	return 0;
}

int repo_backup(struct target *target, const struct backup_info *info, const struct repo_source *source,
		struct repo_control *control, struct backup_info *result, struct objects_why *why)
{
	struct attempt *a = mem_zalloc(sizeof(*a));
	struct task task;
	task_init(&task, control);
	a->volume.id = info->volume_id;
	a->source = source;
	a->term = term_of_backup(info);
	a->writer = rt_random_u64(rt_current()) | 1;

	int err = info_accept(info, &a->info, why);
	if (!err)
		err = repo_enter(target, &a->volume.repo, why);
	if (!err)
		err = log_load(&a->volume, &a->state, why);
	if (!err)
		err = log_commit(&a->volume, &a->state, begin_change, a, why);
	if (!err)
		err = repo_names_store(&a->volume, &a->state, why);
	if (!err && !state_find(&a->state, &a->info.id)->info.is_complete)
		err = attempt_write(a, &task, why);
	if (!err && result)
		*result = state_find(&a->state, &a->info.id)->info;

	/* The backup is complete whatever happens here, and the next backup or collection tries again. */
	struct objects_why cause;
	if (!err && a->state.needs_healing && repo_heal(&a->volume, &a->state, &task, &cause))
		LOG_WARN("backup.heal_failed", "older damaged backups could not be healed yet",
			 F_UUID("volume", &a->volume.id), F_STR("reason", cause.text));
	if (!err)
		task_finish(&task);
	volume_state_free(&a->state);
	free(a);
	return err;
}

struct deletion {
	const struct term *term;
	const struct uuid *ids;
	size_t count;
};

static int delete_change(void *ctx, struct volume_state *state, struct objects_why *why)
{
	const struct deletion *deletion = ctx;
	size_t before = state->count;
	const struct term log = state_term(state);
	const int err = state_term_check(state, deletion->term, why);
	if (err)
		return err;
	for (size_t i = 0; i < deletion->count; i++) {
		struct backup_record *backup = state_find(state, &deletion->ids[i]);
		if (backup)
			volume_state_remove(state, backup);
	}
	if (log.number > 1 && state_newest(state) && state_term(state).number < log.number)
		return objects_fail(why, OXE_BUSY,
				    "No other backup says that cluster %s has taken the volume over. Make a "
				    "newer one first, or delete the older ones.",
				    log.cluster);
	return state->count == before ? LOG_UNCHANGED : 0;
}

int repo_delete(struct target *target, const struct uuid *volume_id, const struct term *term,
		const struct uuid *backup_ids, size_t count, struct objects_why *why)
{
	return log_update(target, volume_id, delete_change, &(struct deletion){term, backup_ids, count}, why);
}
