/* repo_walk.c: visits every distinct blob of a set of backups, a level and a batch at a time. */
#include "backup/repo/repo_walk.h"

#include "base/array.h"

#define LINKS_MAX    65536
#define SIZES_CACHED 1024
#define SLICE_CHUNKS 16 /* read together when a share of the data is verified */
#define SLICE_STEP   61 /* coprime with 100, and spreads any share evenly over the volume */

/* One distinct blob. The visits of a batch are in disk order, and a batch has all the visits of each of its places. */
struct visit {
	struct entry entry; /* WALK_REWRITE may replace it */
	uint32_t first_chunk;
	uint32_t damaged_chunks;
	enum blob_fault fault;
	bool is_read;	 /* `fault` is known */
	bool is_changed; /* one of a node's entries was replaced */
};

/* That a parent's slot points to a child. */
struct link {
	uint32_t parent, slot, child;
};

struct children {
	struct visit *visits;
	struct link *links;
	size_t visit_count, link_count;
};

struct walker {
	struct walk *walk;
	struct listed_pack sizes[SIZES_CACHED]; /* of packs that the table lacks; UINT64_MAX: missing */
};

/* ---- the table of packs ---- */

int pack_table_next(const struct repo_volume *volume, struct pack_table *table, struct objects_why *why)
{
	struct pack_listing *listing = mem_alloc(sizeof(*listing));
	struct listed_pack pack = {.id = table->count ? table->packs[table->count - 1].id
						      : (struct pack_id){0}};
	size_t capacity = 0;
	int err = 0;
	pack_listing_init(listing, volume, &pack.id);
	table->count = 0;
	while (table->count < volume->repo->tuning.table_packs) {
		struct pack_id previous = pack.id;
		err = pack_listing_next(listing, &pack, why);
		table->is_last = !pack.id.session;
		if (err || table->is_last)
			break;
		/* A pack that a search missed would count as unused. */
		if (pack_id_compare(&previous, &pack.id) >= 0) {
			err = objects_fail(why, OXE_IO,
					   "%s lists its objects out of order, which Oxbow does not support.",
					   objects_url(listing->store));
			break;
		}
		ARRAY_MAKE_SPACE(table->packs, table->count, capacity);
		table->packs[table->count++] = (struct table_pack){
			.id = pack.id, .size_bytes = (uint32_t)u64_min(pack.size_bytes, UINT32_MAX)};
	}
	pack_listing_free(listing);
	free(listing);
	return err;
}

static int table_compare(const void *id, const void *pack)
{
	return pack_id_compare(id, &((const struct table_pack *)pack)->id);
}

static struct table_pack *table_find(const struct pack_table *table, const struct pack_id *id)
{
	return table->count ? bsearch(id, table->packs, table->count, sizeof(table->packs[0]), table_compare)
			    : NULL;
}

/* A listing may lack a pack, so only the store's answer about the pack itself counts as damage. */
static int place_check(struct walker *w, struct visit *v, struct objects_why *why)
{
	const struct repo_volume *volume = w->walk->volume;
	const struct pack_id *id = &v->entry.pack;
	const struct table_pack *listed = table_find(w->walk->table, id);
	struct listed_pack *asked =
		&w->sizes[(id->writer + id->number + id->number / SIZES_CACHED) % SIZES_CACHED];
	uint64_t end_bytes = (uint64_t)v->entry.offset_bytes + v->entry.len_bytes;
	char key[OBJECTS_KEY_MAX];
	if (listed && listed->size_bytes >= end_bytes)
		return 0;
	if (pack_id_compare(&asked->id, id) != 0) {
		int err = objects_stat(volume->repo->target.store, pack_key(volume, id, key),
				       &asked->size_bytes, why);
		if (err && err != OXE_NOENT)
			return err;
		asked->id = *id;
		if (err)
			asked->size_bytes = UINT64_MAX;
	}
	if (asked->size_bytes == UINT64_MAX)
		v->fault = BLOB_PACK_MISSING;
	else if (asked->size_bytes < end_bytes)
		v->fault = BLOB_PACK_SHORT;
	return 0;
}

/* ---- one blob ---- */

static bool is_moving(const struct walk *walk, const struct entry *e)
{
	if (walk->mode != WALK_REWRITE)
		return false;
	const struct table_pack *pack = table_find(walk->table, &e->pack);
	return (pack && pack->is_moving) || damaged_packs_has(walk->known_damaged, &e->pack);
}

static void liveness_count(struct walk *walk, const struct entry *e, unsigned level)
{
	struct table_pack *pack = walk->mode == WALK_REWRITE ? NULL : table_find(walk->table, &e->pack);
	uint64_t bytes = e->len_bytes + (level == LEVEL_CHUNK ? PACK_ROW_BYTES : 0);
	walk->has_unlisted |= !pack || pack->size_bytes < (uint64_t)e->offset_bytes + e->len_bytes;
	if (pack)
		pack->live_bytes = (uint32_t)u64_min(pack->live_bytes + bytes, UINT32_MAX);
}

static void damage_note(struct walk *walk, struct visit *v)
{
	v->damaged_chunks = v->entry.chunks;
	if (!*walk->first_damage.text)
		blob_fault_describe(walk->volume, &v->entry.pack, v->fault, &walk->first_damage);
	if (pack_is_of_lost_chunks(&v->entry.pack))
		return;
	damaged_packs_add(&walk->damaged, &v->entry.pack);
	const struct image_range chunk = {(uint64_t)v->first_chunk * REPO_CHUNK_BYTES, REPO_CHUNK_BYTES};
	walk->damaged_span = image_range_span(walk->damaged_span, chunk);
}

/* Another blob with the same content at the same place, in a pack that stays, and not known to be damaged. */
static struct visit *twin_find(const struct walk *walk, struct visit *visits, size_t count, size_t index)
{
	const struct visit *v = &visits[index];
	size_t i = index;
	while (i > 0 && visits[i - 1].first_chunk == v->first_chunk)
		i--;
	for (; i < count && visits[i].first_chunk == v->first_chunk; i++)
		if (i != index && entry_same_content(&visits[i].entry, &v->entry) && !visits[i].fault &&
		    !visits[i].damaged_chunks && !is_moving(walk, &visits[i].entry))
			return &visits[i];
	return NULL;
}

/* ---- chunks ---- */

/* Reads the chosen chunks. With `is_copying`, the sound ones go to new packs. */
static int chunks_read(struct walk *walk, struct visit **chosen, size_t count, bool is_copying,
		       struct objects_why *why)
{
	size_t batch = walk->volume->repo->tuning.walk_batch;
	struct blob_read *reads = mem_alloc(batch * sizeof(*reads));
	int err = 0;
	for (size_t first = 0; !err && first < count; first += batch) {
		size_t n = u64_min(batch, count - first);
		uint64_t bytes = 0;
		for (size_t i = 0; i < n; i++) {
			const struct entry *e = &chosen[first + i]->entry;
			reads[i] = (struct blob_read){.entry = *e,
						      .stored = is_copying ? mem_alloc(e->len_bytes) : NULL};
			bytes += e->len_bytes;
		}
		err = task_pace(walk->task, bytes, why);
		if (!err)
			err = blobs_read(walk->volume, LEVEL_CHUNK, reads, n, why);
		for (size_t i = 0; i < n; i++) {
			struct visit *v = chosen[first + i];
			v->fault = reads[i].fault;
			if (!err && is_copying && !v->fault)
				err = packer_chunk_add(walk->packer, v->first_chunk, reads[i].stored,
						       v->entry.len_bytes - SEAL_TAG_BYTES, &v->entry, why);
		}
		if (is_copying)
			packer_chunks_copy(walk->packer);
		for (size_t i = 0; i < n; i++)
			free(reads[i].stored);
	}
	free(reads);
	return err;
}

static int chunks_move(struct walk *walk, struct visit *visits, size_t count, struct visit **chosen,
		       struct objects_why *why)
{
	/* A twin is used only once it has been read. */
	size_t n = 0;
	for (size_t i = 0; i < count; i++) {
		struct visit *twin =
			is_moving(walk, &visits[i].entry) ? twin_find(walk, visits, count, i) : NULL;
		if (twin && !twin->is_read) {
			twin->is_read = true;
			chosen[n++] = twin;
		}
	}
	int err = chunks_read(walk, chosen, n, false, why);

	n = 0;
	for (size_t i = 0; !err && i < count; i++) {
		if (!is_moving(walk, &visits[i].entry))
			continue;
		const struct visit *twin = twin_find(walk, visits, count, i);
		if (twin && twin->is_read)
			visits[i].entry = twin->entry;
		else
			chosen[n++] = &visits[i];
	}
	return err ? err : chunks_read(walk, chosen, n, true, why);
}

static int chunks_visit(struct walker *w, struct visit *visits, size_t count, struct objects_why *why)
{
	struct walk *walk = w->walk;
	struct visit **chosen = mem_alloc(count * sizeof(struct visit *));
	size_t n = 0;
	int err = 0;
	for (struct visit *v = visits; !err && v < visits + count; v++) {
		liveness_count(walk, &v->entry, LEVEL_CHUNK);
		uint64_t slice = (uint64_t)v->first_chunk / SLICE_CHUNKS * SLICE_STEP;
		const uint64_t offset_bytes = (uint64_t)v->first_chunk * REPO_CHUNK_BYTES;
		const bool is_suspect = offset_bytes < walk->suspect.offset_bytes + walk->suspect.len_bytes &&
					offset_bytes + REPO_CHUNK_BYTES > walk->suspect.offset_bytes;
		if (walk->mode == WALK_DEEP || is_suspect ||
		    (slice + 100 - walk->first_percent) % 100 < walk->percent ||
		    (walk->mode == WALK_QUICK && damaged_packs_has(walk->known_damaged, &v->entry.pack)))
			chosen[n++] = v;
		else if (walk->mode == WALK_QUICK)
			err = place_check(w, v, why);
	}
	if (!err)
		err = walk->mode == WALK_REWRITE ? chunks_move(walk, visits, count, chosen, why)
						 : chunks_read(walk, chosen, n, false, why);
	for (size_t i = 0; !err && i < count; i++) {
		if (pack_is_of_lost_chunks(&visits[i].entry.pack))
			visits[i].fault = BLOB_PACK_MISSING;
		if (visits[i].fault)
			damage_note(walk, &visits[i]);
	}
	free(chosen);
	return err;
}

/* ---- nodes ---- */

static int nodes_visit(struct walker *w, unsigned level, struct visit *visits, size_t count,
		       struct objects_why *why);

/* Adds a child, unless one of those from `first_of_place` on is the same. Returns its index. */
static uint32_t child_add(struct children *c, size_t first_of_place, const struct entry *e,
			  uint64_t first_chunk)
{
	for (size_t i = c->visit_count; i-- > first_of_place;)
		if (entry_same_blob(&c->visits[i].entry, e))
			return (uint32_t)i;
	c->visits[c->visit_count] = (struct visit){.entry = *e, .first_chunk = (uint32_t)first_chunk};
	return (uint32_t)c->visit_count++;
}

/* Visits the gathered children of nodes at `level`, and passes the results up. */
static int children_flush(struct walker *w, unsigned level, struct children *c, struct visit *parents,
			  struct index_node *nodes, struct objects_why *why)
{
	if (!c->visit_count)
		return 0;
	int err = level == LEVEL_LEAF ? chunks_visit(w, c->visits, c->visit_count, why)
				      : nodes_visit(w, level - 1, c->visits, c->visit_count, why);
	for (const struct link *link = c->links; !err && link < c->links + c->link_count; link++) {
		const struct visit *child = &c->visits[link->child];
		struct entry *slot = &nodes[link->parent].entries[link->slot];
		parents[link->parent].damaged_chunks += child->damaged_chunks;
		parents[link->parent].is_changed |= !entry_same_blob(slot, &child->entry);
		*slot = child->entry;
	}
	if (level == LEVEL_LEAF && w->walk->mode != WALK_REWRITE) {
		uint64_t places = 0;
		for (size_t i = 0; i < c->visit_count; i++)
			places += !i || c->visits[i].first_chunk != c->visits[i - 1].first_chunk;
		task_advance(w->walk->task, places * REPO_CHUNK_BYTES, 0);
	}
	c->visit_count = c->link_count = 0;
	fiber_yield();
	return err;
}

static int children_visit(struct walker *w, unsigned level, struct visit *visits, struct index_node *nodes,
			  size_t count, struct objects_why *why)
{
	size_t batch = w->walk->volume->repo->tuning.walk_batch,
	       link_limit = u64_min(LINKS_MAX, count * NODE_SLOTS);
	struct children c = {.visits = mem_alloc((batch + count) * sizeof(struct visit)),
			     .links = mem_alloc((link_limit + count) * sizeof(struct link))};
	int err = 0;
	for (size_t first = 0, end = 0; !err && first < count; first = end) {
		while (end < count && visits[end].first_chunk == visits[first].first_chunk)
			end++;
		for (uint32_t slot = 0; !err && slot < NODE_SLOTS; slot++) {
			uint64_t first_chunk = visits[first].first_chunk + slot * level_span(level - 1);
			size_t first_of_place = c.visit_count;
			for (size_t i = first; i < end; i++) {
				const struct entry *e = &nodes[i].entries[slot];
				if (!visits[i].fault &&
				    e->pack.session > w->walk->sound_session) /* no hole either */
					c.links[c.link_count++] =
						(struct link){(uint32_t)i, slot,
							      child_add(&c, first_of_place, e, first_chunk)};
			}
			if (c.visit_count >= batch || c.link_count >= link_limit)
				err = children_flush(w, level, &c, visits, nodes, why);
		}
	}
	if (!err)
		err = children_flush(w, level, &c, visits, nodes, why);
	free(c.visits);
	free(c.links);
	return err;
}

static int nodes_visit(struct walker *w, unsigned level, struct visit *visits, size_t count,
		       struct objects_why *why)
{
	struct walk *walk = w->walk;
	struct index_node *nodes = mem_alloc(count * sizeof(*nodes));
	struct blob_read *reads = mem_alloc(count * sizeof(*reads));
	uint64_t bytes = 0;
	for (size_t i = 0; i < count; i++) {
		liveness_count(walk, &visits[i].entry, level);
		reads[i] = (struct blob_read){.entry = visits[i].entry, .out = &nodes[i]};
		bytes += visits[i].entry.len_bytes;
	}
	int err = task_pace(walk->task, bytes, why);
	if (!err)
		err = blobs_read(walk->volume, level, reads, count, why);
	for (size_t i = 0; i < count; i++)
		visits[i].fault = reads[i].fault;
	free(reads);

	if (!err)
		err = children_visit(w, level, visits, nodes, count, why);
	for (size_t i = 0; !err && i < count; i++)
		if (!visits[i].fault && (visits[i].is_changed || is_moving(walk, &visits[i].entry)))
			err = packer_node_add(walk->packer, &nodes[i], level, &visits[i].entry, why);
	for (size_t i = 0; !err && i < count; i++) {
		struct visit *v = &visits[i];
		const struct visit *twin =
			v->fault && walk->mode == WALK_REWRITE ? twin_find(walk, visits, count, i) : NULL;
		if (twin) {
			v->entry = twin->entry;
		} else if (v->fault) {
			damage_note(walk, v);
			walk->unreadable_session =
				(uint32_t)u64_max(walk->unreadable_session, v->entry.pack.session);
		}
	}
	free(nodes);
	return err;
}

/* ---- the whole ---- */

void walk_root_add(struct walk *walk, const struct backup_record *backup)
{
	walk->roots = mem_realloc(walk->roots, (walk->root_count + 1) * sizeof(walk->roots[0]));
	walk->roots[walk->root_count++] = (struct walk_root){
		.backup_id = backup->info.id, .before = backup->root, .after = backup->root};
}

int walk_run(struct walk *walk, struct objects_why *why)
{
	struct walker *w = mem_zalloc(sizeof(*w));
	struct children c = {.visits = mem_alloc((walk->root_count + 1) * sizeof(struct visit)),
			     .links = mem_alloc((walk->root_count + 1) * sizeof(struct link))};
	w->walk = walk;
	if (!walk->roots) /* callers iterate by pointer, which NULL does not allow */
		walk->roots = mem_alloc(sizeof(walk->roots[0]));
	for (uint32_t i = 0; i < walk->root_count; i++)
		if (walk->roots[i].before.pack.session > walk->sound_session)
			c.links[c.link_count++] = (struct link){
				.parent = i, .child = child_add(&c, 0, &walk->roots[i].before, 0)};
	int err = c.visit_count ? nodes_visit(w, LEVEL_ROOT, c.visits, c.visit_count, why) : 0;
	for (const struct link *link = c.links; link < c.links + c.link_count; link++) {
		walk->roots[link->parent].after = c.visits[link->child].entry;
		walk->roots[link->parent].damaged_chunks = c.visits[link->child].damaged_chunks;
	}
	free(c.visits);
	free(c.links);
	free(w);
	return err;
}

bool walk_damage_record(const struct walk *walk, struct volume_state *state)
{
	bool has_damage = walk->damaged.count || walk->damaged.through_session;
	bool is_new = walk->damaged.through_session > state->damaged.through_session;
	for (size_t i = 0; i < walk->damaged.count; i++)
		is_new |= !damaged_packs_has(&state->damaged, &walk->damaged.packs[i]);

	bool is_changed = is_new, covers_all = true;
	for (struct backup_record *b = state->backups; b < state->backups + state->count; b++) {
		const struct walk_root *root = walk->roots;
		while (root < walk->roots + walk->root_count && !uuid_equal(&root->backup_id, &b->info.id))
			root++;
		uint64_t damaged_bytes = b->info.damaged_bytes;
		bool is_suspect = b->is_suspect || has_damage;
		if (root < walk->roots + walk->root_count && b->info.is_complete &&
		    entry_same_blob(&root->after, &b->root)) {
			damaged_bytes = u64_min(root->damaged_chunks * REPO_CHUNK_BYTES, b->info.size_bytes);
			is_suspect = damaged_bytes;
		} else {
			covers_all = false;
		}
		is_changed |= damaged_bytes != b->info.damaged_bytes || is_suspect != b->is_suspect;
		b->info.damaged_bytes = damaged_bytes;
		b->is_suspect = is_suspect;
	}

	/* A backup that was not walked may still use a pack that was damaged before. */
	if (covers_all) {
		is_changed |= state->damaged.count != walk->damaged.count ||
			      state->damaged.through_session != walk->damaged.through_session;
		state->damaged.count = state->damaged.through_session = 0;
		state->needs_healing &= has_damage;
	}
	state->damaged.through_session =
		(uint32_t)u64_max(state->damaged.through_session, walk->damaged.through_session);
	for (size_t i = 0; i < walk->damaged.count; i++)
		damaged_packs_add(&state->damaged, &walk->damaged.packs[i]);
	state->needs_healing |= is_new;
	state->damage_epoch += is_changed;
	return is_changed;
}

void walk_free(struct walk *walk)
{
	free(walk->roots);
	free(walk->damaged.packs);
}
