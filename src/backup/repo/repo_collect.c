/* repo_collect.c: deletes packs that no backup needs (B5), and rewrites those that are mostly unused or are damaged (B6). */
#include "backup/repo/repo_walk.h"

#define DELETE_WIDTH 16
/* A rewrite also copies index nodes, so it waits until it frees this share of the volume's packs. */
#define REWRITE_GAIN_ONE_IN 50
/* Another collection ends a rewrite, so one rewrite copies no more than this. */
#define REWRITE_BYTES_MAX (16 * GiB)
#define REWRITE_ROUNDS	  64

/* ---- rewriting ---- */

struct rewrite {
	struct walk walk;
	uint64_t writer;
	uint32_t session, damage_epoch;
	bool is_applied;
};

static int rewrite_begin(void *ctx, struct volume_state *state, struct objects_why *why)
{
	struct rewrite *r = ctx;
	(void)why;
	/* After a lost reply it is written again, so that the session's number and its roots come from one record. */
	state->rewriter = r->writer;
	return 0;
}

static int rewrite_end(void *ctx, struct volume_state *state, struct objects_why *why)
{
	struct rewrite *r = ctx;
	(void)why;
	if (state->rewriter != r->writer)
		return LOG_UNCHANGED;
	state->rewriter = 0;
	for (const struct walk_root *root = r->walk.roots; root < r->walk.roots + r->walk.root_count;
	     root++) {
		struct backup_record *backup = state_find(state, &root->backup_id);
		assert(entry_same_content(&root->before, &root->after));
		if (backup && backup->info.is_complete && entry_same_blob(&backup->root, &root->before))
			backup->root = root->after;
	}
	if (state->damage_epoch == r->damage_epoch) {
		/* Once a sound newest backup has been used for healing, more can only come from a later verification. */
		const struct backup_record *newest = state_newest(state);
		if (newest && !newest->is_suspect && newest->info.sequence < r->session)
			state->needs_healing = false;
		walk_damage_record(&r->walk, state);
	}
	r->is_applied = true;
	return 0;
}

static int rewrite_run(const struct repo_volume *volume, struct volume_state *state, struct pack_table *table,
		       struct task *task, bool *is_applied, struct objects_why *why)
{
	struct rewrite r = {.writer = rt_random_u64(rt_current()) | 1};
	int err = log_commit(volume, state, rewrite_begin, &r, why);
	if (err)
		return err;
	r.session = state->number;
	r.damage_epoch = state->damage_epoch;
	r.walk = (struct walk){.volume = volume,
			       .mode = WALK_REWRITE,
			       .task = task,
			       .table = table,
			       .known_damaged = &state->damaged,
			       .packer = packer_new(volume, r.session, r.writer, task)};
	for (size_t i = 0; i < state->count; i++)
		if (state->backups[i].info.is_complete)
			walk_root_add(&r.walk, &state->backups[i]);
	err = walk_run(&r.walk, why);
	if (!err)
		err = packer_flush(r.walk.packer, why);
	packer_free(r.walk.packer);
	if (!err)
		err = log_commit(volume, state, rewrite_end, &r, why);
	*is_applied = r.is_applied;
	walk_free(&r.walk);
	return err;
}

int repo_heal(const struct repo_volume *volume, struct volume_state *state, struct task *task,
	      struct objects_why *why)
{
	bool is_applied;
	return rewrite_run(volume, state, &(struct pack_table){0}, task, &is_applied, why);
}

/* ---- collecting ---- */

struct collection {
	struct repo_volume volume;
	struct volume_state state;
	struct task *task;
	struct repo_collected *result;
	uint64_t abandoned_count;
	struct pack_table table;  /* the part of the listing that is being swept */
	struct pack_table moving; /* the packs to rewrite */
	uint64_t kept_bytes, moving_live_bytes, moving_dead_bytes;
};

/* Closes the sessions that nobody is expected to finish. Their writers, if they live, then cannot commit (B4). */
static int sessions_close(void *ctx, struct volume_state *state, struct objects_why *why)
{
	struct collection *c = ctx;
	size_t before = state->count;
	bool has_later_complete = false, was_rewriting = state->rewriter;
	(void)why;
	for (size_t i = state->count; i-- > 0;) {
		if (state->backups[i].info.is_complete)
			has_later_complete = true;
		else if (has_later_complete)
			volume_state_remove(state, &state->backups[i]);
	}
	state->rewriter = 0;
	c->abandoned_count = u64_max(c->abandoned_count, before - state->count);
	return was_rewriting || state->count < before ? 0 : LOG_UNCHANGED;
}

/* May a backup use this pack, now or later, although the walk did not reach it? */
static bool pack_is_protected(const struct collection *c, const struct walk *walk, const struct pack_id *id)
{
	if (id->session > c->state.number)
		return true;
	/* A node points only to packs of its own session and of earlier ones. */
	if (id->session <= walk->unreadable_session)
		return true;
	for (size_t i = c->state.count; i-- > 0 && !c->state.backups[i].info.is_complete;)
		if (c->state.backups[i].info.sequence == id->session)
			return true;
	return false;
}

struct sweep {
	struct collection *collection;
	const struct table_pack **unused;
};

static int pack_delete(void *ctx, size_t index, struct objects_why *why)
{
	const struct sweep *sweep = ctx;
	struct collection *c = sweep->collection;
	char key[OBJECTS_KEY_MAX];
	if (c->task->control->is_cancelled)
		return objects_fail(why, OXE_CANCELLED, "Cancelled.");
	int err = objects_delete(c->volume.repo->target.store,
				 pack_key(&c->volume, &sweep->unused[index]->id, key), why);
	if (!err) {
		c->result->deleted_packs++;
		c->result->deleted_bytes += sweep->unused[index]->size_bytes;
	}
	return err;
}

static void moving_consider(struct collection *c, const struct table_pack *pack)
{
	uint64_t needed_bytes = (uint64_t)pack->live_bytes + BLOB_OVERHEAD_BYTES + PACK_TRAILER_BYTES;
	struct pack_table *moving = &c->moving;
	if (2 * needed_bytes >= pack->size_bytes || damaged_packs_has(&c->state.damaged, &pack->id) ||
	    c->moving_live_bytes >= REWRITE_BYTES_MAX || moving->count == c->volume.repo->tuning.table_packs)
		return;
	moving->packs = mem_realloc(moving->packs, (moving->count + 1) * sizeof(*pack));
	moving->packs[moving->count++] = (struct table_pack){.id = pack->id, .is_moving = true};
	c->moving_live_bytes += needed_bytes;
	c->moving_dead_bytes += pack->size_bytes - needed_bytes;
}

static int table_sweep(struct collection *c, struct objects_why *why)
{
	struct walk walk = {.volume = &c->volume, .mode = WALK_COUNT, .task = c->task, .table = &c->table};
	uint64_t chunks = 0;
	for (const struct backup_record *b = c->state.backups; b < c->state.backups + c->state.count; b++) {
		walk_root_add(&walk, b);
		chunks = u64_max(chunks, b->root.chunks);
	}
	c->task->control->progress.total_bytes += chunks * REPO_CHUNK_BYTES;
	int err = walk_run(&walk, why);

	struct sweep sweep = {c, mem_alloc(c->table.count * sizeof(struct table_pack *))};
	size_t unused_count = 0;
	for (const struct table_pack *pack = c->table.packs; !err && pack < c->table.packs + c->table.count;
	     pack++) {
		bool is_protected = pack_is_protected(c, &walk, &pack->id);
		if (!is_protected && !pack->live_bytes) {
			sweep.unused[unused_count++] = pack;
			continue;
		}
		c->kept_bytes += pack->size_bytes;
		if (!is_protected)
			moving_consider(c, pack);
	}
	if (unused_count)
		err = repo_identity_check(c->volume.repo, why);
	/* Without conditional writes the log proves nothing. */
	if (!err && unused_count)
		err = repo_conditions_check(c->volume.repo, why);
	if (!err)
		err = parallel_run(unused_count, DELETE_WIDTH, pack_delete, &sweep, why);
	free(sweep.unused);
	walk_free(&walk);
	return err;
}

static int volume_sweep(struct collection *c, struct objects_why *why)
{
	c->table.count = c->moving.count = 0;
	c->table.is_last = false;
	c->kept_bytes = c->moving_live_bytes = c->moving_dead_bytes = 0;
	int err = log_load(&c->volume, &c->state, why);
	if (!err)
		err = log_commit(&c->volume, &c->state, sessions_close, c, why);
	while (!err && !c->table.is_last) {
		err = pack_table_next(&c->volume, &c->table, why);
		if (!err && c->table.count)
			err = table_sweep(c, why);
	}
	return err;
}

static bool rewrite_is_due(const struct collection *c, bool is_first)
{
	const struct backup_record *newest = state_newest(&c->state);
	/* An unfinished backup would keep the old packs, and so the data twice. */
	if (!newest || newest != &c->state.backups[c->state.count - 1])
		return false;
	if (is_first && c->state.needs_healing && !newest->is_suspect)
		return true;
	return c->moving.count && c->moving_dead_bytes >= c->kept_bytes / REWRITE_GAIN_ONE_IN;
}

static int volume_collect(struct repo *repo, const struct uuid *volume_id, struct task *task,
			  struct repo_collected *result, struct objects_why *why)
{
	struct collection c = {.volume = {repo, *volume_id}, .task = task, .result = result};
	bool has_more = true;
	int err = volume_sweep(&c, why);
	for (int round = 0; !err && has_more && round < REWRITE_ROUNDS && rewrite_is_due(&c, !round);
	     round++) {
		uint64_t sent_bytes = task->control->progress.sent_bytes;
		bool is_applied = false;
		err = rewrite_run(&c.volume, &c.state, &c.moving, task, &is_applied, why);
		/* Sweeping now would end the rewrite that took over from this one. */
		if (err || !is_applied)
			break;
		result->rewritten_packs += c.moving.count;
		result->written_bytes += task->control->progress.sent_bytes - sent_bytes;
		has_more = c.moving_live_bytes >= REWRITE_BYTES_MAX;
		err = volume_sweep(&c, why);
	}
	result->abandoned_backups += c.abandoned_count;
	result->kept_bytes += c.kept_bytes;
	free(c.table.packs);
	free(c.moving.packs);
	volume_state_free(&c.state);
	return err;
}

int repo_collect(struct target *target, const struct uuid *volume_id, struct repo_control *control,
		 struct repo_collected *result, struct objects_why *why)
{
	struct repo_collected unwatched;
	struct repo *repo;
	struct task task;
	struct uuid *ids = NULL;
	size_t count = 1;
	result = result ? result : &unwatched;
	*result = (struct repo_collected){0};
	task_init(&task, control);

	int err = repo_enter(target, &repo, why), damage_err = 0;
	if (!err && !volume_id)
		err = repo_volumes_list(repo, &ids, &count, why);
	for (size_t i = 0; !err && i < count; i++) {
		struct objects_why cause;
		err = volume_collect(repo, volume_id ? volume_id : &ids[i], &task, result, &cause);
		if (err)
			objects_fail(why, err, "%s", cause.text);
		/* One volume's damaged log does not hold up the others. */
		if (err == OXE_CORRUPT || err == OXE_VERSION) {
			damage_err = err;
			err = 0;
		}
	}
	if (!err)
		task_finish(&task);
	free(ids);
	return err ? err : damage_err;
}
