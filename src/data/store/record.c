/*
 * record.c: the fold: what each record makes true. The live pool and recovery run exactly this.
 *
 * For every type there is a row: what to bring in before (prepare), and what it does (apply). Apply finds
 * every page resident and changes only memory. In recovery what a record is about may be lost (store.h): then a leaf is NULL.
 */
#include "base/log.h"
#include "data/store/cow/cow.h"
#include "data/store/flush.h"
#include "data/store/journal.h"
#include "data/store/store.h"
#include "data/store/trash.h"

void pins_release(struct pins *pins)
{
	while (pins->count > 0)
		page_unpin(pins->pages[--pins->count]);
}

/* ---- volumes and layers --------------------------------------------------------------------------------------------------- */

static void name_copy(char out[POOL_NAME_MAX + 1], const uint8_t name[64])
{
	memcpy(out, name, POOL_NAME_MAX);
	out[POOL_NAME_MAX] = '\0';
}

static bool number_is_new(const struct pool *pool, struct number_disk n)
{
	uint64_t number = number_get(n);
	return number > 0 && number < NUMBER_END && !catalog_layer(pool->catalog, number) &&
	       !catalog_volume(pool->catalog, number);
}

static int prepare_volume_create(struct pool *pool, const void *record, struct pins *pins)
{
	(void)pins;
	const struct record_volume_create *r = record;
	int err = catalog_slot_prepare(pool->catalog, r->slot);
	return err ? err : catalog_slot_prepare(pool->catalog, r->head_slot);
}

static void key_apply(struct pool *pool, struct volume *v, const struct record_head *head, size_t bare_bytes)
{
	if (head->len_bytes == bare_bytes)
		return;
	memcpy(&v->key, (const char *)head + bare_bytes, sizeof(v->key));
	pool->features |= SUPER_HAS_KEYS;
}

static int apply_volume_create(struct pool *pool, uint64_t seq, const void *record)
{
	(void)seq;
	const struct record_volume_create *r = record;
	struct uuid id, head_id;
	char name[POOL_NAME_MAX + 1];
	struct layer *parent = catalog_layer_refer(pool->catalog, number_get(r->parent));
	memcpy(id.b, r->id, sizeof(id.b));
	memcpy(head_id.b, r->head_id, sizeof(head_id.b));
	name_copy(name, r->name);
	if ((number_get(r->parent) && !parent) || catalog_volume_by_id(pool->catalog, &id))
		return OXE_CORRUPT;
	if (!number_is_new(pool, r->number) || !number_is_new(pool, r->head_number))
		return OXE_CORRUPT;
	struct volume *v = catalog_volume_add(pool->catalog, number_get(r->number), r->slot, &id, name);
	v->size_bytes = number_get(r->size_bytes);
	v->created_wall_ns = number_get(r->created_wall_ns);
	v->lba_bytes = r->lba_bytes;
	v->flags = r->flags;
	pool->may_have_flattens |= v->flags & VOLUME_FLATTEN;
	key_apply(pool, v, &r->head, sizeof(*r));
	v->head = catalog_layer_add(pool->catalog, number_get(r->head_number), r->head_slot, &head_id, v,
				    parent);
	v->head->size_bytes = v->size_bytes;
	return 0;
}

/* Nothing to change: it is as lost as before. */
static int was_lost(struct pool *pool)
{
	pool->records_lost++;
	return 0;
}

static int apply_volume_set(struct pool *pool, uint64_t seq, const void *record)
{
	(void)seq;
	const struct record_volume_set *r = record;
	struct volume *v = catalog_volume_refer(pool->catalog, number_get(r->number));
	char name[POOL_NAME_MAX + 1];
	if (!v)
		return OXE_CORRUPT;
	if (v->lost)
		return was_lost(pool);
	name_copy(name, r->name);
	if (strcmp(name, v->name) != 0)
		catalog_volume_set_name(pool->catalog, v, name);
	v->size_bytes = number_get(r->size_bytes);
	v->head->size_bytes = v->size_bytes;
	v->flags = r->flags;
	pool->may_have_flattens |= v->flags & VOLUME_FLATTEN;
	key_apply(pool, v, &r->head, sizeof(*r));
	catalog_volume_touch(pool->catalog, v);
	catalog_layer_touch(v->head);
	return 0;
}

/* Sealed, nameless and of no volume: the layer stays for as long as others need it, and is then reaped (job.c). */
static void layer_orphan(struct pool *pool, struct layer *l)
{
	l->sealed = true;
	catalog_layer_set_name(pool->catalog, l, NULL);
	catalog_layer_set_volume(l, NULL);
}

/* Notes that are not resident could not be given back. The pins go before anything can suspend, and nothing else evicts. */
static int bring_notes(struct volume *v, struct pins *pins)
{
	int err = v ? 0 : OXE_CORRUPT;
	for (unsigned kind = 0; !err && kind < NOTE_LEAVES; kind++) {
		err = page_get(&v->notes, 0, kind, false, &pins->pages[pins->count]);
		pins->count += !err;
		if (err == OXE_NOENT || err == OXE_CORRUPT)
			err = 0;
	}
	pins_release(pins);
	return err;
}

static int prepare_volume_delete(struct pool *pool, const void *record, struct pins *pins)
{
	const struct record_volume_delete *r = record;
	return bring_notes(catalog_volume_refer(pool->catalog, number_get(r->number)), pins);
}

static int apply_volume_delete(struct pool *pool, uint64_t seq, const void *record)
{
	(void)seq;
	const struct record_volume_delete *r = record;
	struct volume *v = catalog_volume_refer(pool->catalog, number_get(r->number));
	if (!v)
		return OXE_CORRUPT;
	pool->records_lost += v->lost;
	if (!pool->replaying && pool_name_is_trash(v->name))
		trash_entry_going(pool, v);
	while (!list_empty(&v->layers))
		layer_orphan(pool, list_first(&v->layers, struct layer, in_volume));
	tree_give_back_lost(&v->notes);
	cow_volume_forget(pool, v);
	catalog_volume_remove(pool->catalog, v);
	return 0;
}

static void head_set(struct pool *pool, struct volume *v, struct layer *head)
{
	head->size_bytes = v->size_bytes;
	if (v->lost)
		return;
	v->head = head;
	catalog_volume_touch(pool->catalog, v);
}

static int prepare_snapshot(struct pool *pool, const void *record, struct pins *pins)
{
	(void)pins;
	const struct record_snapshot *r = record;
	const struct volume *v = catalog_volume_refer(pool->catalog, number_get(r->volume));
	return v && !volume_head(v) ? 0 : catalog_slot_prepare(pool->catalog, r->new_head_slot);
}

/* What was a layer of this id, and is kept for clones, or not merged yet, is known by its number from now on. */
static void id_make_free(struct pool *pool, const struct uuid *id)
{
	struct layer *l = catalog_layer_by_id(pool->catalog, id);
	struct uuid other = {{0}};
	if (!l || !l->sealed || l->named)
		return;
	memcpy(other.b, &l->number, sizeof(l->number));
	memcpy(other.b + sizeof(l->number), "nameless", 8);
	catalog_layer_set_id(pool->catalog, l, &other);
}

static void head_seal(struct pool *pool, struct layer *l, const struct record_snapshot *r)
{
	struct uuid id;
	char name[POOL_NAME_MAX + 1];
	l->sealed = true; /* or volume_head() finds a lost one again */
	if (l->map.lost)
		return;
	memcpy(id.b, r->id, sizeof(id.b));
	name_copy(name, r->name);
	id_make_free(pool, &id);
	catalog_layer_set_name(pool->catalog, l, name);
	l->size_bytes = number_get(r->size_bytes);
	l->created_wall_ns = number_get(r->created_wall_ns);
	catalog_layer_set_id(pool->catalog, l, &id);
}

static int apply_snapshot(struct pool *pool, uint64_t seq, const void *record)
{
	(void)seq;
	const struct record_snapshot *r = record;
	struct volume *v = catalog_volume_refer(pool->catalog, number_get(r->volume));
	struct uuid head_id;
	if (!v || !number_is_new(pool, r->new_head))
		return OXE_CORRUPT;
	struct layer *sealed = volume_head(v);
	pool->records_lost += !sealed || v->lost;
	if (!sealed)
		return 0; /* and the new head, which nobody lists, is as lost as the old one */
	memcpy(head_id.b, r->new_head_id, sizeof(head_id.b));
	head_seal(pool, sealed, r);
	head_set(pool, v,
		 catalog_layer_add(pool->catalog, number_get(r->new_head), r->new_head_slot, &head_id, v,
				   sealed));
	return 0;
}

static int apply_layer_set(struct pool *pool, uint64_t seq, const void *record)
{
	(void)seq;
	const struct record_layer_set *r = record;
	struct layer *l = catalog_layer_refer(pool->catalog, number_get(r->number));
	bool named = r->flags & LAYER_NAMED;
	char name[POOL_NAME_MAX + 1];
	if (l && l->map.lost)
		return was_lost(pool);
	if (!l || !l->sealed || (named && !l->volume))
		return OXE_CORRUPT;
	name_copy(name, r->name);
	catalog_layer_set_name(pool->catalog, l, named ? name : NULL);
	catalog_layer_touch(l);
	return 0;
}

static int prepare_revert(struct pool *pool, const void *record, struct pins *pins)
{
	(void)pins;
	return catalog_slot_prepare(pool->catalog, ((const struct record_revert *)record)->new_head_slot);
}

static int apply_revert(struct pool *pool, uint64_t seq, const void *record)
{
	(void)seq;
	const struct record_revert *r = record;
	struct volume *v = catalog_volume_refer(pool->catalog, number_get(r->volume));
	struct layer *to = catalog_layer_refer(pool->catalog, number_get(r->layer));
	struct uuid head_id;
	if (!v || !to || !number_is_new(pool, r->new_head) ||
	    (!to->map.lost && (to->volume != v || !to->sealed)))
		return OXE_CORRUPT;
	struct layer *old = volume_head(v);
	pool->records_lost += v->lost;
	memcpy(head_id.b, r->new_head_id, sizeof(head_id.b));
	if (old)
		layer_orphan(pool, old);
	if (!to->map.lost)
		v->size_bytes = to->size_bytes;
	head_set(
		pool, v,
		catalog_layer_add(pool->catalog, number_get(r->new_head), r->new_head_slot, &head_id, v, to));
	return 0;
}

static int prepare_graft(struct pool *pool, const void *record, struct pins *pins)
{
	const struct record_graft *r = record;
	return bring_notes(catalog_volume_refer(pool->catalog, number_get(r->fresh)), pins);
}

/* Names are a volume's. */
static void layer_adopt(struct pool *pool, struct layer *l, struct volume *v)
{
	char name[POOL_NAME_MAX + 1];
	bool named = l->named;
	memcpy(name, l->name, sizeof(name));
	if (named)
		catalog_layer_set_name(pool->catalog, l, NULL);
	catalog_layer_set_volume(l, v);
	if (named)
		catalog_layer_set_name(pool->catalog, l, name);
}

/* The root of a fresh volume stands on nothing; beside something lost, on a layer that was merged into it and removed, but could not be
 * (apply_layer_remove). It has no need of that, and leaves it. */
static bool is_fresh_root(const struct pool *pool, const struct layer *l, const struct volume *fresh)
{
	return l->map.lost || (l->volume == fresh && (!l->parent || pool->records_lost));
}

/* The head that goes is given back like that of a revert. */
static int apply_graft(struct pool *pool, uint64_t seq, const void *record)
{
	(void)seq;
	const struct record_graft *r = record;
	struct catalog *c = pool->catalog;
	struct volume *v = catalog_volume_refer(c, number_get(r->volume));
	struct volume *fresh = catalog_volume_refer(c, number_get(r->fresh));
	struct layer *base = catalog_layer_refer(c, number_get(r->base));
	struct layer *root = catalog_layer_refer(c, number_get(r->root));
	struct layer *top = catalog_layer_refer(c, number_get(r->top));
	if (!v || !fresh || v == fresh || !base || !root || !top)
		return OXE_CORRUPT;
	if ((!base->map.lost && (base->volume != v || !base->sealed)) || !is_fresh_root(pool, root, fresh) ||
	    (!top->map.lost && (top->volume != fresh || top->sealed)))
		return OXE_CORRUPT;
	struct layer *old = volume_head(v);
	pool->records_lost += v->lost || fresh->lost || base->map.lost || root->map.lost || top->map.lost;
	if (old)
		layer_orphan(pool, old);
	while (!list_empty(&fresh->layers))
		layer_adopt(pool, list_first(&fresh->layers, struct layer, in_volume), v);
	if (!root->map.lost)
		catalog_layer_set_parent(root, base);
	if (top->map.lost && top->volume != v)
		catalog_layer_set_volume(top, v);
	v->size_bytes = number_get(r->size_bytes);
	head_set(pool, v, top);
	tree_give_back_lost(&fresh->notes);
	catalog_volume_remove(c, fresh);
	pool->chain_changes++;
	return 0;
}

static int apply_layer_remove(struct pool *pool, uint64_t seq, const void *record)
{
	(void)seq;
	const struct record_layer_one *r = record;
	struct layer *l = catalog_layer_refer(pool->catalog, number_get(r->number));
	if (l && l->map.lost)
		return was_lost(pool);
	if (l && pool->records_lost && (layer_bytes(l) || l->child_count > 1))
		return 0; /* what it, or a child of it, has left could not be given back */
	if (!l || l->named || !l->sealed || layer_bytes(l) || l->child_count > 1)
		return OXE_CORRUPT;
	if (l->child_count == 1)
		catalog_layer_set_parent(list_first(&l->children, struct layer, sibling), l->parent);
	catalog_layer_remove(pool->catalog, l);
	pool->chain_changes++;
	return 0;
}

static int apply_layer_detach(struct pool *pool, uint64_t seq, const void *record)
{
	(void)seq;
	const struct record_layer_one *r = record;
	struct layer *l = catalog_layer_refer(pool->catalog, number_get(r->number));
	if (!l)
		return OXE_CORRUPT;
	pool->records_lost += l->map.lost;
	catalog_layer_set_parent(l, NULL);
	pool->chain_changes++;
	return 0;
}

/* ---- notes ---------------------------------------------------------------------------------------------------------------- */

/* If the record says all of the leaf, what cannot be believed of it does not matter, unless it is other notes, too. */
static int pin_note(struct pool *pool, struct number_disk volume, unsigned leaf, bool replaces,
		    struct pins *pins)
{
	struct volume *v = catalog_volume_refer(pool->catalog, number_get(volume));
	if (!v)
		return OXE_CORRUPT;
	int err = tree_raise(&v->notes, leaf + 1u);
	if (!err)
		err = page_get(&v->notes, 0, leaf, true, &pins->pages[0]);
	if (err == OXE_CORRUPT && !v->lost && replaces)
		err = page_renew(&v->notes, leaf, &pins->pages[0]);
	if (err == OXE_CORRUPT && pool->replaying) {
		pool->records_lost++;
		return v->lost ? 0 : page_disown(&v->notes, leaf);
	}
	pins->count += !err;
	return err;
}

static int prepare_note_set(struct pool *pool, const void *record, struct pins *pins)
{
	const struct record_note_set *r = record;
	return pin_note(pool, r->volume, r->kind, true, pins);
}

static int apply_note_set(struct pool *pool, uint64_t seq, const void *record)
{
	const struct record_note_set *r = record;
	struct volume *v = catalog_volume(pool->catalog, number_get(r->volume));
	v->note_seq = seq;
	struct page *p = page_peek(&v->notes, 0, r->kind, NULL);
	assert(p || pool->replaying);
	if (!p)
		return 0; /* lost */
	struct note_disk *note = page_edit(p);
	memset(note, 0, sizeof(*note));
	note->len_bytes = le32_of(r->len_bytes);
	memcpy(note->data, r->data, r->len_bytes);
	return 0;
}

static int prepare_volume_move(struct pool *pool, const void *record, struct pins *pins)
{
	return prepare_note_set(pool, record_move_note(record), pins);
}

static int apply_volume_move(struct pool *pool, uint64_t seq, const void *record)
{
	const struct record_volume_move *r = record;
	struct volume *v = catalog_volume(pool->catalog, number_get(record_move_note(r)->volume));
	struct layer *l;
	struct uuid id;
	char name[POOL_NAME_MAX + 1];
	memcpy(id.b, r->id, sizeof(id.b));
	name_copy(name, r->name);
	if (v->lost)
		return was_lost(pool);
	if (catalog_volume_by_id(pool->catalog, &id) || catalog_volume_by_name(pool->catalog, name))
		return OXE_CORRUPT;
	list_for_each (l, &v->layers, in_volume) {
		const struct uuid layer_id = layer_id_follow(l->id, &v->id, &id);
		if (l->map.lost || (l->sealed && !l->named))
			continue;
		id_make_free(pool, &layer_id);
		catalog_layer_set_id(pool->catalog, l, &layer_id);
	}
	catalog_volume_set_id(pool->catalog, v, &id);
	catalog_volume_set_name(pool->catalog, v, name);
	v->flags &= ~(uint32_t)VOLUME_FLATTEN;
	v->key = r->key;
	pool->features |= be64_get(r->key.master_id) ? SUPER_HAS_KEYS : 0;
	v->trash = (struct volume_trash){.seen_ns = pool->replaying ? 0 : rt_now_ns(pool->rt)};
	return apply_note_set(pool, seq, record_move_note(r));
}

static int prepare_note_patch(struct pool *pool, const void *record, struct pins *pins)
{
	const struct record_note_patch *r = record;
	return pin_note(pool, r->volume, r->leaf, r->replaces, pins);
}

static int apply_note_patch(struct pool *pool, uint64_t seq, const void *record)
{
	const struct record_note_patch *r = record;
	const size_t len_bytes = r->head.len_bytes - sizeof(*r);
	struct volume *v = catalog_volume(pool->catalog, number_get(r->volume));
	v->note_seq = u64_max(v->note_seq, seq);
	struct page *p = page_peek(&v->notes, 0, r->leaf, NULL);
	assert(p || pool->replaying);
	if (!p)
		return 0; /* lost */
	struct note_disk *note = page_edit(p);
	if (r->replaces)
		memset(note, 0, sizeof(*note));
	if (len_bytes)
		note->len_bytes = le32_of(NOTE_BYTES_MAX);
	memcpy(note->data + r->offset_bytes, r->data, len_bytes);
	return 0;
}

static int prepare_pool_grow(struct pool *pool, const void *record, struct pins *pins)
{
	const struct record_pool_grow *r = record;
	uint64_t disk_clusters = rt_disk_info(pool->disk)->size_bytes / POOL_CLUSTER_BYTES;
	if (r->cluster_count < pool->cluster_count || r->cluster_count > disk_clusters)
		return OXE_CORRUPT;
	int err = space_grow_prepare(pool->space, r->cluster_count, &pins->pages[0]);
	pins->count += pins->pages[0] != NULL;
	return err;
}

static int apply_pool_grow(struct pool *pool, uint64_t seq, const void *record)
{
	(void)seq;
	const struct record_pool_grow *r = record;
	uint64_t old = pool->cluster_count;
	pool->cluster_count = r->cluster_count;
	pool->ident.size_bytes = pool->cluster_count * POOL_CLUSTER_BYTES;
	pool_size_limits(pool);
	space_grow(pool->space, old);
	return 0;
}

static int prepare_nothing(struct pool *pool, const void *record, struct pins *pins)
{
	(void)pool;
	(void)record;
	(void)pins;
	return 0;
}

/* ---- the table ------------------------------------------------------------------------------------------------------------ */

static const struct {
	int (*prepare)(struct pool *pool, const void *record, struct pins *pins);
	int (*apply)(struct pool *pool, uint64_t seq, const void *record);
} types[] = {
	[RECORD_VOLUME_CREATE] = {prepare_volume_create, apply_volume_create},
	[RECORD_VOLUME_SET] = {prepare_nothing, apply_volume_set},
	[RECORD_VOLUME_DELETE] = {prepare_volume_delete, apply_volume_delete},
	[RECORD_SNAPSHOT] = {prepare_snapshot, apply_snapshot},
	[RECORD_LAYER_SET] = {prepare_nothing, apply_layer_set},
	[RECORD_REVERT] = {prepare_revert, apply_revert},
	[RECORD_LAYER_REMOVE] = {prepare_nothing, apply_layer_remove},
	[RECORD_LAYER_DETACH] = {prepare_nothing, apply_layer_detach},
	[RECORD_POOL_GROW] = {prepare_pool_grow, apply_pool_grow},
	[RECORD_NOTE_SET] = {prepare_note_set, apply_note_set},
	[RECORD_GRAFT] = {prepare_graft, apply_graft},
	[RECORD_NOTE_PATCH] = {prepare_note_patch, apply_note_patch},
	[RECORD_VOLUME_MOVE] = {prepare_volume_move, apply_volume_move},
};

int record_prepare(struct pool *pool, const struct record_head *record, struct pins *pins)
{
	pins->count = 0;
	int err = types[record->type].prepare(pool, record, pins);
	if (err)
		pins_release(pins);
	return err;
}

int record_apply(struct pool *pool, uint64_t seq, const struct record_head *record)
{
	return types[record->type].apply(pool, seq, record);
}

uint64_t record_commit(struct pool *pool, const struct record_head *record)
{
	uint64_t seq = journal_append(pool->journal, record);
	int err = record_apply(pool, seq, record);
	assert(!err); /* the operation that made the record checked what it says */
	if (record->type != RECORD_NOTE_SET && record->type != RECORD_NOTE_PATCH)
		flush_changed(pool->flush, seq);
	checkpoint_poll(pool);
	return seq;
}

int record_begin(struct pool *pool, const struct record_head *record, struct record_try *t)
{
	struct journal_room room = journal_room_of(record);
	int err = checkpoint_throttle(pool);
	if (!err)
		err = journal_reserve(pool->journal, room);
	if (err)
		return err;
	t->reserved_blocks = room.blocks;
	t->reserved_records = room.records;
	err = record_prepare(pool, record, &t->pins);
	if (err)
		journal_unreserve(pool->journal, room);
	return err;
}

void record_give_up(struct pool *pool, struct record_try *t)
{
	pins_release(&t->pins);
	journal_unreserve(pool->journal, (struct journal_room){t->reserved_records, t->reserved_blocks});
}

uint64_t record_finish(struct pool *pool, const struct record_head *record, struct record_try *t)
{
	uint64_t seq = record_commit(pool, record);
	journal_unreserve(pool->journal, (struct journal_room){.blocks = t->reserved_blocks});
	pins_release(&t->pins);
	return seq;
}

int record_end(struct pool *pool, const struct record_head *record, struct record_try *t, bool durable)
{
	int err = journal_wait(pool->journal, record_finish(pool, record, t));
	return err || !durable ? err : flush_promise(pool->flush, flush_next(pool->flush));
}

int record_do(struct pool *pool, const struct record_head *record, bool durable)
{
	struct record_try t;
	int err = record_begin(pool, record, &t);
	return err ? err : record_end(pool, record, &t, durable);
}
