/* repo_verify.c: checks backups, and records their damage in the log. */
#include "backup/repo/repo_walk.h"

#include "base/bytes.h"
#include "base/prng.h"

#define VERIFY_ATTEMPTS 8

struct verification {
	struct repo_volume volume;
	struct volume_state state;
	struct pack_table table;
	struct walk walk;
	struct task task;
	bool is_deep;
	struct repo_check check;
	struct repo_inventory found;
	uint32_t damage_epoch; /* when the walk began */
	uint64_t wall_ns;
	bool is_clean;	  /* the walk found no damage, and the log records none */
	bool is_outdated; /* the walk's findings no longer describe the target */
};

static bool is_read_only(int err)
{
	return err == OXE_PERM || err == OXE_ROFS || err == OXE_UNSUPPORTED;
}

/* Continues the log from the record before a damaged one. That one may have closed sessions, and packs may have been deleted since. */
static int log_repair(void *ctx, struct volume_state *state, struct objects_why *why)
{
	(void)ctx;
	(void)why;
	if (!state->unreadable_number)
		return LOG_UNCHANGED;
	state->unreadable_number = 0;
	state->rewriter = 0;
	state->damage_epoch++;
	for (size_t i = state->count; i-- > 0;) {
		state->backups[i].is_suspect = true;
		if (!state->backups[i].info.is_complete)
			volume_state_remove(state, &state->backups[i]);
	}
	/* Other clusters have only the target to tell them. */
	static const char mark[] = BACKUP_OPTION_RECORD_LOST "=1\n";
	struct backup_record *newest = state_newest(state);
	const size_t used_bytes = newest ? strlen(newest->info.options) : 0;
	if (newest && !strstr(newest->info.options, mark) && used_bytes + sizeof(mark) <= BACKUP_OPTIONS_SIZE)
		memcpy(newest->info.options + used_bytes, mark, sizeof(mark));
	return 0;
}

static int findings_change(void *ctx, struct volume_state *state, struct objects_why *why)
{
	struct verification *v = ctx;
	bool is_changed = false;
	(void)why;
	/* A pack that is gone is damage only if its backup still has the same root (B6). */
	v->is_outdated = false;
	for (const struct walk_root *root = v->walk.roots; root < v->walk.roots + v->walk.root_count;
	     root++) {
		struct backup_record *backup = state_find(state, &root->backup_id);
		bool is_same = backup && entry_same_blob(&backup->root, &root->before);
		v->is_outdated |= root->damaged_chunks && !is_same;
		if (is_same && v->is_deep && backup->info.verified_wall_ns != v->wall_ns) {
			backup->info.verified_wall_ns = v->wall_ns;
			is_changed = true;
		}
	}
	/* These findings must not undo what another verification has recorded meanwhile. */
	bool is_overtaken = state->damage_epoch != v->damage_epoch;
	if (walk_damage_record(&v->walk, state)) {
		v->is_outdated |= is_overtaken;
		is_changed = true;
	}
	return is_changed && !v->is_outdated ? 0 : LOG_UNCHANGED;
}

static uint64_t table_digest(const struct pack_table *table, uint32_t session)
{
	uint64_t digest = 0;
	for (size_t i = 0; i < table->count && table->packs[i].id.session <= session; i++) {
		const struct table_pack *pack = &table->packs[i];
		const le64 fields[] = {le64_of(digest),
				       le64_of((uint64_t)pack->id.session << 32 | pack->id.number),
				       le64_of(pack->id.writer), le64_of(pack->size_bytes)};
		digest = hash_bytes(fields, sizeof(fields));
	}
	return digest;
}

static int backups_walk(struct verification *v, const struct uuid *backup_id, struct objects_why *why)
{
	uint64_t chunks = 0;
	walk_free(&v->walk);
	v->walk = (struct walk){.volume = &v->volume,
				.mode = v->is_deep ? WALK_DEEP : WALK_QUICK,
				.task = &v->task,
				.table = &v->table,
				.percent = v->check.percent,
				.first_percent = v->check.first_percent,
				.suspect = v->check.suspect,
				.known_damaged = &v->state.damaged};
	bool is_sound = !v->state.damaged.count && !v->state.damaged.through_session,
	     is_idle = !v->state.rewriter;
	for (const struct backup_record *b = v->state.backups; b < v->state.backups + v->state.count; b++) {
		is_sound &= !b->is_suspect;
		is_idle &= b->info.is_complete;
		if (!b->info.is_complete || (backup_id && !uuid_equal(backup_id, &b->info.id)))
			continue;
		walk_root_add(&v->walk, b);
		chunks = u64_max(chunks, b->root.chunks);
	}
	char id[UUID_TEXT_LEN + 1];
	if (backup_id && !v->walk.root_count)
		return objects_fail(why, OXE_NOENT, "Backup %s is not in %s, or is unfinished.",
				    uuid_format(backup_id, id), objects_url(v->volume.repo->target.store));
	v->task.control->progress.total_bytes = chunks * REPO_CHUNK_BYTES;
	v->task.control->progress.done_bytes = 0;
	v->damage_epoch = v->state.damage_epoch;
	v->table.count = 0;
	int err = pack_table_next(&v->volume, &v->table, why);
	if (err)
		return err;

	/* With every session closed, later trees reach only those older packs that these trees reach (B5). */
	const struct repo_inventory *known = &v->check.inventory;
	is_sound &= v->table.is_last;
	if (is_sound && !v->check.percent && !v->check.suspect.len_bytes &&
	    known->session <= v->state.number && known->digest == table_digest(&v->table, known->session))
		v->walk.sound_session = known->session;
	err = walk_run(&v->walk, why);
	v->found = (struct repo_inventory){0};
	v->is_clean = is_sound && !v->walk.has_unlisted && !*v->walk.first_damage.text;
	if (v->is_clean) {
		v->found.session = is_idle ? v->state.number : v->walk.sound_session;
		v->found.digest = table_digest(&v->table, v->found.session);
	}
	return err;
}

static int result_fill(const struct verification *v, struct repo_verified *result, struct objects_why *why)
{
	backup_list_free(&result->backups);
	result->damaged_count = 0;
	result->damaged_packs = v->walk.damaged.through_session ? DAMAGED_PACKS_MAX : v->walk.damaged.count;
	result->unrecorded = v->walk.damaged_span;
	result->first_damage = v->walk.first_damage;
	int err = 0;
	for (size_t i = 0; !err && i < v->walk.root_count; i++) {
		struct backup_info info = state_find(&v->state, &v->walk.roots[i].backup_id)->info;
		info.damaged_bytes =
			u64_min(v->walk.roots[i].damaged_chunks * REPO_CHUNK_BYTES, info.size_bytes);
		if (v->is_deep)
			info.verified_wall_ns = v->wall_ns;
		result->damaged_count += info.damaged_bytes > 0;
		err = backup_list_add(&result->backups, &info, why);
	}
	return err;
}

static int change_commit(struct verification *v, log_change_fn *change, struct objects_why *why)
{
	if (!v->task.control->is_read_only)
		return log_commit(&v->volume, &v->state, change, v, why);
	return change(v, &v->state, why) == LOG_UNCHANGED ? 0 : OXE_ROFS;
}

static int verification_try(struct verification *v, const struct uuid *backup_id,
			    struct repo_verified *result, struct objects_why *why)
{
	int err = log_load(&v->volume, &v->state, why);
	/* The volume has no log yet, or its folder is no longer mounted. */
	if (!err && !v->state.number && !v->state.unreadable_number && !backup_id && !v->walk.root_count)
		return repo_identity_check(v->volume.repo, why);
	if (!err && v->state.unreadable_number) {
		result->was_log_damaged = true;
		err = change_commit(v, log_repair, why);
		if (is_read_only(err))
			err = log_load(&v->volume, &v->state, why);
	}
	if (!err)
		err = backups_walk(v, result->was_log_damaged ? NULL : backup_id, why);
	if (!err && backup_id && !result->was_log_damaged && *v->walk.first_damage.text)
		err = backups_walk(v, NULL, why);
	if (!err)
		err = result_fill(v, result, why);
	if (!err && v->is_clean && v->walk.root_count && !v->is_deep)
		return 0; /* nothing is to be recorded */
	if (!err)
		err = repo_identity_check(v->volume.repo, why);
	if (!err)
		err = log_load(&v->volume, &v->state, why);
	if (err || v->state.unreadable_number)
		return err;
	err = change_commit(v, findings_change, why);
	if (!err)
		result->unrecorded = (struct image_range){0};
	return is_read_only(err) ? 0 : err;
}

static int verification_run(struct target *target, const struct uuid *volume_id, const struct uuid *backup_id,
			    bool is_deep, struct repo_check *check, struct repo_control *control,
			    struct repo_verified *result, struct objects_why *why)
{
	struct verification *v = mem_zalloc(sizeof(*v));
	*result = (struct repo_verified){0};
	v->volume.id = *volume_id;
	assert(check->percent <= 100 && check->first_percent < 100);
	v->is_deep = is_deep;
	v->check = *check;
	v->wall_ns = rt_wall_ns(rt_current());
	v->is_outdated = true;
	task_init(&v->task, control);

	int err = repo_enter(target, &v->volume.repo, why);
	for (int attempt = 0; !err && v->is_outdated && attempt < VERIFY_ATTEMPTS; attempt++) {
		v->is_outdated = false;
		err = verification_try(v, backup_id, result, why);
	}
	if (!err && v->is_outdated)
		err = objects_fail(
			why, OXE_NOTREADY,
			"The volume's backups in %s kept changing while they were verified. Try again.",
			objects_url(target->store));
	if (!err && result->was_log_damaged && !*result->first_damage.text)
		objects_fail(&result->first_damage, 0,
			     "The volume's newest log record in %s was damaged, so its last change is lost.",
			     objects_url(target->store));
	if (!err) {
		check->inventory = v->found;
		task_finish(&v->task);
	}
	walk_free(&v->walk);
	free(v->table.packs);
	volume_state_free(&v->state);
	free(v);
	return err;
}

int repo_verify(struct target *target, const struct uuid *volume_id, const struct uuid *backup_id,
		bool is_deep, struct repo_control *control, struct repo_verified *result,
		struct objects_why *why)
{
	return verification_run(target, volume_id, backup_id, is_deep, &(struct repo_check){0}, control,
				result, why);
}

int repo_check(struct target *target, const struct uuid *volume_id, struct repo_check *check,
	       struct repo_control *control, struct repo_verified *result, struct objects_why *why)
{
	return verification_run(target, volume_id, NULL, check->percent == 100, check, control, result, why);
}
