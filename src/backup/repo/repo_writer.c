/*
 * repo_writer.c: the pipeline of a backup.
 *
 * The calling fiber walks the base's index in disk order, and plans steps: "store this chunk" and "close this node". Steps are grouped in batches.
 * Each batch is read, hashed and compressed by a fiber of its own. The calling fiber retires batches in order, into packs and the new index.
 */
#include "backup/repo/repo_writer.h"

#include "base/bytes.h"

#include <inttypes.h>

#define BATCH_STEPS   32
#define BATCHES	      8
#define CURSOR_RANGES 256
#define NO_CHUNK      UINT64_MAX

/* A node of the new index: at first a copy of the base's. */
struct draft {
	struct index_node node;
	struct draft *parent; /* NULL for the root */
	unsigned level, slot;
	bool is_changed;
	struct list link;
};

struct step {
	struct draft *draft;
	bool closes_draft, is_lost;
	uint32_t chunk;
	struct entry entry;  /* the base's if it may be reused, else a hole; then the result */
	size_t stored_bytes; /* not 0: the chunk is new, and this long in compressed form */
};

struct batch {
	struct writer *writer;
	struct step steps[BATCH_STEPS];
	size_t count, chunk_count;
	uint8_t *plain, *stored; /* a slot for each step */
	struct cipher *cipher;
	struct compressor compressor;
	struct rt_group running;
	int err;
	uint64_t failed_offset_bytes;
};

/* Reads the source's extents, in ascending order. */
struct cursor {
	bool changed_only;
	struct image_range ranges[CURSOR_RANGES];
	size_t next, count;
	uint64_t asked_end_bytes;
};

/* How many are in use. Each holds its chunks twice: as they were read, and as they are stored. */
static uint64_t batch_count(void)
{
	const uint64_t batch_bytes = UINT64_C(2) * BATCH_STEPS * REPO_CHUNK_BYTES;
	return budget_fit(BATCHES * batch_bytes, 16) / batch_bytes;
}

struct writer {
	struct writer_options options;
	uint64_t size_bytes, chunk_count;
	struct cursor data, changed;
	struct index_cache cache;
	struct resume *resume;
	struct packer *packer;
	struct list drafts;
	struct batch batches[BATCHES];
	uint64_t started_count, retired_count; /* of batches */
	struct entry root;
	uint64_t unrecorded_chunks; /* read since the last checkpoint */
	struct writer_added added;
	uint64_t packed_chunks, packed_bytes; /* new ones that count as done, whether sent yet or not */
};

/* What the plan for a subtree may assume. */
struct scope {
	bool reads_all;	    /* the base's content is not known, or has all changed */
	uint64_t end_chunk; /* of the range to which that applies */
	bool is_base_lost;  /* a node above was unreadable */
};

/* ---- the source ---- */

/* The first run of chunks that ends after `chunk`, cut to begin no earlier. *first is NO_CHUNK if there is none before end_chunk. */
static int cursor_seek(struct writer *w, struct cursor *c, uint64_t chunk, uint64_t end_chunk,
		       uint64_t *first, uint64_t *end, struct objects_why *why)
{
	const struct repo_source *source = w->options.source;
	uint64_t offset_bytes = chunk * REPO_CHUNK_BYTES,
		 end_bytes = u64_min(end_chunk * REPO_CHUNK_BYTES, w->size_bytes);
	for (;;) {
		for (; c->next < c->count; c->next++) {
			const struct image_range *r = &c->ranges[c->next];
			*first = u64_max(chunk, r->offset_bytes / REPO_CHUNK_BYTES);
			*end = u64_div_up(u64_min(r->offset_bytes + r->len_bytes, w->size_bytes),
					  REPO_CHUNK_BYTES);
			if (*end > *first)
				return 0;
		}
		uint64_t from = u64_max(offset_bytes, u64_align_up(c->asked_end_bytes, REPO_CHUNK_BYTES));
		*first = *end = NO_CHUNK;
		if (from >= end_bytes)
			return 0;
		c->next = c->count = 0;
		int err = source->extents(source->ctx, c->changed_only, from, end_bytes - from, c->ranges,
					  CURSOR_RANGES, &c->count);
		if (err)
			return objects_fail(why, err, "Cannot list the data of volume %s: %s.",
					    w->options.backup->info.volume_name, err_text(err));
		const struct image_range *last = &c->ranges[CURSOR_RANGES - 1];
		c->asked_end_bytes =
			c->count == CURSOR_RANGES ? last->offset_bytes + last->len_bytes : end_bytes;
		assert(c->asked_end_bytes > from);
		err = task_pace(w->options.task, 0, why);
		if (err)
			return err;
		fiber_yield();
	}
}

/* Sets the progress bar's total, and what an earlier attempt has recorded of it. */
static int work_measure(struct writer *w, struct cursor *c, struct objects_why *why)
{
	struct repo_progress *progress = &w->options.task->control->progress;
	uint64_t next_chunk = w->options.backup->next_chunk, first, end = 0, chunks = 0, resumed = 0;
	for (;;) {
		int err = cursor_seek(w, c, end, w->chunk_count, &first, &end, why);
		if (err)
			return err;
		if (first == NO_CHUNK)
			break;
		chunks += end - first;
		resumed += u64_min(end, next_chunk) - u64_min(first, next_chunk);
	}
	c->next = c->count = c->asked_end_bytes = 0;
	progress->total_bytes = u64_min(chunks * REPO_CHUNK_BYTES, w->size_bytes);
	progress->resumed_bytes = u64_min(resumed * REPO_CHUNK_BYTES, progress->total_bytes);
	task_advance(w->options.task, progress->resumed_bytes, 0);
	return 0;
}

/* ---- batches ---- */

static uint8_t *stored_slot(const struct batch *b, size_t step)
{
	return b->stored + step * (REPO_CHUNK_BYTES + 1);
}

static void batch_compress(void *arg)
{
	struct batch *b = arg;
	if (!b->cipher)
		b->cipher = cipher_new(&b->writer->options.volume->repo->keys);
	for (size_t i = 0; i < b->count; i++) {
		struct step *step = &b->steps[i];
		const uint8_t *plain = b->plain + i * REPO_CHUNK_BYTES;
		uint8_t hash[HASH_BYTES];
		if (step->closes_draft)
			continue;
		if (step->is_lost || bytes_are_zero(plain, REPO_CHUNK_BYTES)) {
			step->entry = step->is_lost ? ENTRY_LOST : (struct entry){0};
			continue;
		}
		cipher_hash(b->cipher, plain, REPO_CHUNK_BYTES, hash);
		if (!entry_is_hole(&step->entry) && !memcmp(hash, step->entry.hash, HASH_BYTES))
			continue;
		memcpy(step->entry.hash, hash, HASH_BYTES);
		step->stored_bytes =
			blob_compress(&b->compressor, plain, REPO_CHUNK_BYTES, stored_slot(b, i));
	}
}

static void batch_main(void *arg)
{
	struct batch *b = arg;
	const struct repo_source *source = b->writer->options.source;
	if (!b->plain) {
		b->plain = mem_alloc_aligned(RT_IO_ALIGN, (size_t)BATCH_STEPS * REPO_CHUNK_BYTES);
		b->stored = mem_alloc((size_t)BATCH_STEPS * (REPO_CHUNK_BYTES + 1));
		/* Or the first read would take the page faults on a reactor that serves clients. */
		bulk_copy(b->plain, NULL, b->count * REPO_CHUNK_BYTES);
	}
	for (size_t i = 0, run = 1; !b->err && i < b->count; i += run) {
		struct step *step = &b->steps[i];
		run = 1;
		if (step->closes_draft)
			continue;
		while (i + run < b->count && !step[run].closes_draft && step[run].chunk == step->chunk + run)
			run++;
		uint8_t *plain = b->plain + i * REPO_CHUNK_BYTES;
		uint64_t offset_bytes = (uint64_t)step->chunk * REPO_CHUNK_BYTES;
		uint64_t len_bytes = u64_min(run * REPO_CHUNK_BYTES, b->writer->size_bytes - offset_bytes);
		memset(plain + len_bytes, 0, run * REPO_CHUNK_BYTES - len_bytes);
		b->failed_offset_bytes = offset_bytes;
		b->err = source->read(source->ctx, plain, offset_bytes, len_bytes);
		if (b->err != OXE_CORRUPT || !source->skips_damage)
			continue;
		b->err = 0;
		for (uint64_t at = 0; !b->err && at < len_bytes; at += REPO_CHUNK_BYTES, step++) {
			int err = source->read(source->ctx, plain + at, offset_bytes + at,
					       u64_min(REPO_CHUNK_BYTES, len_bytes - at));
			step->is_lost = err == OXE_CORRUPT;
			b->err = step->is_lost ? 0 : err;
		}
	}
	packer_chunks_copy(b->writer->packer); /* what this batch held before */
	if (!b->err && b->chunk_count)
		rt_offload_bulk(batch_compress, b);
	group_done(&b->running);
}

static void draft_set(struct draft *draft, unsigned slot, const struct entry *entry)
{
	draft->is_changed |= !entry_same_blob(&draft->node.entries[slot], entry);
	draft->node.entries[slot] = *entry;
}

/* Stores the node if it has changed, and points its parent to it. */
static int draft_store(struct writer *w, struct draft *draft, struct objects_why *why)
{
	struct entry entry;
	if (!draft->is_changed)
		return 0;
	int err = packer_node_add(w->packer, &draft->node, draft->level, &entry, why);
	if (err)
		return err;
	draft->is_changed = false;
	w->added.stored_bytes += entry.len_bytes;
	if (draft->parent)
		draft_set(draft->parent, draft->slot, &entry);
	else
		w->root = entry;
	return 0;
}

static int batch_retire(struct writer *w, struct objects_why *why)
{
	struct batch *b = &w->batches[w->retired_count++ % batch_count()];
	group_wait(&b->running);
	if (b->err)
		return objects_fail(why, b->err, "Cannot read volume %s at offset %" PRIu64 ": %s.",
				    w->options.backup->info.volume_name, b->failed_offset_bytes,
				    err_text(b->err));
	for (size_t i = 0; i < b->count; i++) {
		struct step *step = &b->steps[i];
		int err = 0;
		if (step->closes_draft) {
			err = draft_store(w, step->draft, why);
			list_del(&step->draft->link);
			free(step->draft);
		} else {
			if (step->stored_bytes) {
				err = packer_chunk_add(w->packer, step->chunk, stored_slot(b, i),
						       step->stored_bytes, &step->entry, why);
				w->added.stored_bytes += step->entry.len_bytes;
			}
			w->added.lost_bytes += step->is_lost ? REPO_CHUNK_BYTES : 0;
			draft_set(step->draft, step->chunk % NODE_SLOTS, &step->entry);
		}
		if (err)
			return err;
	}
	for (size_t i = 0; i < b->count; i++) {
		w->packed_chunks += b->steps[i].stored_bytes != 0;
		w->packed_bytes += b->steps[i].stored_bytes;
	}
	task_advance(w->options.task, b->chunk_count * REPO_CHUNK_BYTES, 0);
	b->count = b->chunk_count = 0;
	return 0;
}

/* Starts the batch that is being planned. Then retires those that are ready, and at least enough to plan another. */
static int batch_start(struct writer *w, struct objects_why *why)
{
	struct batch *b = &w->batches[w->started_count % batch_count()];
	int err = task_pace(w->options.task, b->chunk_count * REPO_CHUNK_BYTES, why);
	if (err)
		return err;
	w->started_count++;
	group_add(&b->running, 1);
	fiber_spawn(rt_current(), "backup read", batch_main, b);
	while (!err && w->retired_count < w->started_count) {
		if (w->started_count - w->retired_count < batch_count() &&
		    w->batches[w->retired_count % batch_count()].running.pending)
			break;
		err = batch_retire(w, why);
	}
	return err;
}

static int step_add(struct writer *w, const struct step *step, struct objects_why *why)
{
	struct batch *b = &w->batches[w->started_count % batch_count()];
	b->steps[b->count++] = *step;
	b->chunk_count += !step->closes_draft;
	return b->count == BATCH_STEPS ? batch_start(w, why) : 0;
}

static int steps_drain(struct writer *w, struct objects_why *why)
{
	int err = w->batches[w->started_count % batch_count()].count ? batch_start(w, why) : 0;
	while (!err && w->retired_count < w->started_count)
		err = batch_retire(w, why);
	return err;
}

/* ---- planning ---- */

/* `draft` and its ancestors are all the open drafts. */
static int checkpoint_make(struct writer *w, struct draft *draft, uint64_t next_chunk,
			   struct objects_why *why)
{
	int err = steps_drain(w, why);
	for (; !err && draft; draft = draft->parent)
		err = draft_store(w, draft, why);
	if (!err)
		err = packer_flush(w->packer, why);
	if (!err)
		err = w->options.checkpoint(w->options.ctx, &w->root, (uint32_t)next_chunk, w->added, why);
	w->unrecorded_chunks = 0;
	w->added = (struct writer_added){0};
	return err;
}

static bool is_damaged(const struct writer *w, const struct entry *entry)
{
	return !entry_is_hole(entry) && damaged_packs_has(w->options.damaged, &entry->pack);
}

static int chunk_plan(struct writer *w, struct draft *leaf, uint32_t chunk, struct objects_why *why)
{
	struct step step = {.draft = leaf, .chunk = chunk};
	int err = w->resume ? resume_find(w->resume, chunk, &step.entry, why) : 0;
	if (err)
		return err;
	w->unrecorded_chunks++;
	if (!entry_is_hole(&step.entry)) {
		struct repo_progress *progress = &w->options.task->control->progress;
		draft_set(leaf, chunk % NODE_SLOTS, &step.entry);
		w->added.stored_bytes += step.entry.len_bytes;
		progress->resumed_bytes =
			u64_min(progress->resumed_bytes + REPO_CHUNK_BYTES, progress->total_bytes);
		task_advance(w->options.task, REPO_CHUNK_BYTES, 0);
		return 0;
	}
	if (!is_damaged(w, &leaf->node.entries[chunk % NODE_SLOTS]))
		step.entry = leaf->node.entries[chunk % NODE_SLOTS];
	return step_add(w, &step, why);
}

static int node_plan(struct writer *w, struct draft *parent, unsigned slot, uint64_t first_chunk,
		     struct scope scope, struct objects_why *why);

static int child_plan(struct writer *w, struct draft *draft, unsigned slot, uint64_t chunk,
		      struct scope scope, struct objects_why *why)
{
	uint64_t end_chunk = u64_min(chunk + level_span(draft->level - 1), w->chunk_count), first, end;
	int err;
	if (end_chunk <= w->options.backup->next_chunk && !scope.is_base_lost)
		return 0;
	if (!scope.reads_all) {
		err = cursor_seek(w, &w->changed, chunk, w->chunk_count, &first, &end, why);
		if (err || first >= end_chunk)
			return err;
		/* A large change is often a trim, whose zeroes need not be read. */
		scope.reads_all = draft->level > LEVEL_LEAF && first == chunk && end >= end_chunk;
		scope.end_chunk = end;
	}
	if (scope.reads_all) {
		err = cursor_seek(w, &w->data, chunk, scope.end_chunk, &first, &end, why);
		if (err)
			return err;
		if (first >= end_chunk) {
			draft_set(draft, slot, &(struct entry){0});
			return 0;
		}
	}
	if (draft->level == LEVEL_LEAF)
		return chunk_plan(w, draft, (uint32_t)chunk, why);

	err = node_plan(w, draft, slot, chunk, scope, why);
	/* Below a lost node the drafts lack the base's content, so they are no tree to resume from. */
	if (!err && !scope.is_base_lost && end_chunk < w->chunk_count &&
	    w->unrecorded_chunks >= w->options.volume->repo->tuning.checkpoint_chunks)
		err = checkpoint_make(w, draft, end_chunk, why);
	return err;
}

static int node_plan(struct writer *w, struct draft *parent, unsigned slot, uint64_t first_chunk,
		     struct scope scope, struct objects_why *why)
{
	const struct entry *base = parent ? &parent->node.entries[slot] : &w->root;
	struct draft *draft = mem_alloc(sizeof(*draft));
	draft->parent = parent;
	draft->slot = slot;
	draft->level = parent ? parent->level - 1 : LEVEL_ROOT;
	draft->is_changed = is_damaged(w, base);
	list_add_tail(&w->drafts, &draft->link);

	int err = index_node_get(&w->cache, base, parent ? NODE_SLOTS - slot : 1, draft->level, &draft->node,
				 why);
	if (err == OXE_CORRUPT) {
		memset(&draft->node, 0, sizeof(draft->node));
		draft->is_changed = true;
		scope = (struct scope){.reads_all = true,
				       .end_chunk = first_chunk + level_span(draft->level),
				       .is_base_lost = true};
		err = 0;
	}
	uint64_t span = level_span(draft->level - 1);
	for (unsigned child = 0; !err && child < NODE_SLOTS && first_chunk + child * span < w->chunk_count;
	     child++)
		err = child_plan(w, draft, child, first_chunk + child * span, scope, why);
	return err ? err : step_add(w, &(struct step){.draft = draft, .closes_draft = true}, why);
}

static void writer_free(struct writer *w)
{
	packer_chunks_copy(w->packer);
	for (struct batch *b = w->batches; b < w->batches + BATCHES; b++) {
		group_wait(&b->running);
		bulk_free(b->plain);
		bulk_free(b->stored);
		cipher_free(b->cipher);
		compressor_free(&b->compressor);
	}
	while (!list_empty(&w->drafts))
		free(list_pop(&w->drafts, struct draft, link));
	packer_free(w->packer);
	resume_free(w->resume);
	index_cache_free(&w->cache);
	free(w);
}

/* After a failure: chunks in packs that never arrived are not done. They are taken to have compressed like the others. */
static void progress_take_back(struct task *task, uint64_t packed_chunks, uint64_t packed_bytes)
{
	struct repo_progress *progress = &task->control->progress;
	if (packed_bytes <= progress->sent_bytes)
		return;
	uint64_t sent_chunks =
		(uint64_t)((unsigned __int128)packed_chunks * progress->sent_bytes / packed_bytes);
	progress->done_bytes -=
		u64_min(progress->done_bytes, (packed_chunks - sent_chunks) * REPO_CHUNK_BYTES);
	task_advance(task, 0, 0);
}

int writer_run(const struct writer_options *options, struct entry *root, struct writer_added *added,
	       struct objects_why *why)
{
	const struct backup_record *backup = options->backup;
	uint32_t session = (uint32_t)backup->info.sequence;
	struct writer *w = mem_zalloc(sizeof(*w));
	w->options = *options;
	w->size_bytes = backup->info.size_bytes;
	w->chunk_count = u64_div_up(w->size_bytes, REPO_CHUNK_BYTES);
	w->changed.changed_only = true;
	w->root = backup->root;
	w->packer = packer_new(options->volume, session, backup->writer, options->task);
	w->resume = options->is_resumed ? resume_new(options->volume, session, backup->next_chunk) : NULL;
	index_cache_init(&w->cache, options->volume);
	list_init(&w->drafts);
	for (struct batch *b = w->batches; b < w->batches + BATCHES; b++) {
		b->writer = w;
		group_init(&b->running);
	}

	struct scope scope = {
		.reads_all = uuid_is_nil(&backup->base_snapshot_id) ||
			     !uuid_equal(&backup->base_snapshot_id, &options->source->base_snapshot_id),
		.end_chunk = w->chunk_count};
	int err = work_measure(w, scope.reads_all ? &w->data : &w->changed, why);
	if (!err)
		err = node_plan(w, NULL, 0, 0, scope, why);
	if (!err)
		err = steps_drain(w, why);
	if (!err)
		err = packer_flush(w->packer, why);
	*root = w->root;
	*added = w->added;
	uint64_t packed_chunks = w->packed_chunks, packed_bytes = w->packed_bytes;
	writer_free(w); /* waits for the uploads */
	if (err)
		progress_take_back(options->task, packed_chunks, packed_bytes);
	return err;
}
