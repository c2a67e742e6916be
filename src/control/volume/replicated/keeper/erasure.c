/*
 * erasure.c: one transaction takes a deleted volume off the record with its replica set, its name and its notes, and puts each of its replicas on
 * record to be reaped (node_reap.c). It fails if any of that has changed meanwhile, and is then made again from what is there.
 */
#include "control/volume/replicated/keeper/private.h"

#include "base/base64.h"
#include "control/context/node_impl.h"
#include "control/record/key_record.h"
#include "control/record/trash_record.h"

/* What one transaction takes away. Keys and values live in here. */
struct erasure {
	char keys[META_TXN_MAX_COUNT][FACT_KEY_SIZE];
	char *values[META_TXN_MAX_COUNT];
	struct meta_compare compares[META_TXN_MAX_COUNT];
	struct meta_write writes[META_TXN_MAX_COUNT];
	size_t count;
	uint64_t read_revision; /* 0: nothing was read yet */
};

static char *erasure_key(struct erasure *e)
{
	return e->keys[e->count];
}

/* The key that was written last. */
static void erasure_add(struct erasure *e, uint64_t revision, char *value)
{
	size_t i = e->count++;
	e->values[i] = value;
	e->compares[i] = (struct meta_compare){.key = e->keys[i], .mod_revision = revision};
	e->writes[i] = (struct meta_write){.key = e->keys[i],
					   .value = value,
					   .value_len_bytes = value ? strlen(value) : 0,
					   .is_delete = !value};
}

/* What the metastore itself has of a key. All keys are read as of one moment, which some forms can do with one request. */
static int erasure_add_as_is(struct node *n, struct erasure *e)
{
	struct meta_list found;
	struct meta *m = node_meta_enter(n);
	if (!m)
		return OXE_NOTREADY;
	const struct meta_range range = {.prefix = erasure_key(e), .revision = e->read_revision, .limit = 1};
	int err = meta_range(m, &range, &found);
	node_meta_leave(n, err);
	if (err)
		return err;
	e->read_revision = found.revision;
	if (found.count && strcmp(found.entries[0].key, erasure_key(e)) == 0)
		erasure_add(e, found.entries[0].mod_revision, nullptr);
	meta_list_free(&found);
	return 0;
}

/* What an in-sync replica takes into the trash (pool/reap_order.h). The clone that a revert leaves goes there as the reverted volume. */
static int trash_order_make(struct node *n, const struct fact_volume *f, const struct view *view,
			    struct js **out)
{
	struct fact_volume kept = *f;
	const struct fact_volume *reverted = facts_volume(&n->meta->facts, &f->disposal.reverted_id);
	if (reverted) {
		kept.id = reverted->id;
		kept.limits = reverted->limits;
		kept.origin_volume_id = kept.origin_layer_id = (struct uuid){0};
		memcpy(kept.name, reverted->name, sizeof(kept.name));
		memcpy(kept.claim, reverted->claim, sizeof(kept.claim));
	}
	uint8_t bytes[POOL_NOTE_BYTES_MAX];
	uint32_t len_bytes = 0;
	const int err = node_note_get(n, &kept.id, POOL_NOTE_ACCESS, bytes, &len_bytes);
	if (err && err != OXE_NOENT)
		return err == OXE_CORRUPT ? 0 : err;
	char *text = mem_alloc(BASE64_TEXT_SIZE(sizeof(bytes)));
	*out = js_object();
	js_set_uuid(*out, "entry", &f->disposal.entry_id);
	js_set_u64(*out, "keep_s", f->disposal.keep_s);
	js_set_text(*out, "hosts", base64_encode(bytes, len_bytes, text));
	key_record_encode(*out, &f->key); /* the pool holds it, where rotations reach it */

	struct js *note = trash_note_begin(kept.name, &kept.id, &f->disposal, f->is_incomplete);
	js_set_text(note, "view", base64_encode(bytes, keepsake_encode(view, nullptr, 0, bytes), text));
	free(text);
	kept.key = (struct volume_key){0};
	kept.disposal = (struct disposal){0};
	kept.leaving_id = kept.pinned_home_id = kept.full_pool_id = kept.undeleted_from = (struct uuid){0};
	kept.deed_count = kept.homes_lost = 0;
	memset(kept.is_pinned, 0, sizeof(kept.is_pinned));
	text = fact_volume_value(&kept);
	js_set(note, "record", js_load(text, strlen(text)));
	free(text);
	text = trash_note_end(n, note);
	js_set_text(*out, "note", text);
	free(text);
	return 0;
}

static int erasure_fill(struct node *n, struct erasure *e, const struct fact_volume *f,
			const struct view *view, uint64_t view_revision)
{
	struct js *trash = nullptr;
	int err = view && f->disposal.keep_s ? trash_order_make(n, f, view, &trash) : 0;
	if (err)
		return err;
	for (uint32_t i = 0; view && f->state == FACT_DELETING && i < view->replica_count; i++) {
		const struct uuid *pool_id = &view->replicas[i].pool_id;
		const struct fact_reap *reap = facts_reap(&n->meta->facts, pool_id, &f->id);
		const struct reap_order order = {.epoch = view->epoch, .created_wall_ns = f->created_wall_ns};
		fact_reap_key(erasure_key(e), pool_id, &f->id);
		const bool is_in_sync =
			view->replicas[i].role == VIEW_MEMBER || view->replicas[i].is_reserved;
		erasure_add(e, reap ? reap->revision : 0,
			    reap_order_encode_with(&order, is_in_sync ? trash : nullptr));
	}
	js_free(trash);
	fact_key(erasure_key(e), "volume", &f->id);
	erasure_add(e, f->revision, nullptr);
	if (view) {
		fact_key(erasure_key(e), "view", &f->id);
		erasure_add(e, view_revision, nullptr);
	}
	fact_name_key(erasure_key(e), f->name);
	err = erasure_add_as_is(n, e);
	fact_key(erasure_key(e), "lease", &f->id);
	if (!err)
		err = erasure_add_as_is(n, e);
	for (unsigned kind = 0; !err && kind < POOL_NOTE_KINDS; kind++) {
		fact_note_key(erasure_key(e), &f->id, kind);
		err = erasure_add_as_is(n, e);
	}
	return err;
}

int erasure_step(struct node *n, const struct fact_volume *known)
{
	struct fact_volume f = *known; /* the table may change while we wait */
	struct view *view = mem_zalloc(sizeof(*view));
	struct erasure *e = mem_zalloc(sizeof(*e));
	struct view_store *views = &n->meta->views.store;
	struct node_why why;
	uint64_t revision = 0;
	int err = views->get(views, &f.id, view, &revision);
	bool has_view = err != OXE_NOENT;
	if (!has_view)
		err = 0;
	if (!err)
		err = erasure_fill(n, e, &f, has_view ? view : nullptr, revision);
	const struct meta_txn txn = {.compares = e->compares,
				     .compare_count = e->count,
				     .writes = e->writes,
				     .write_count = e->count};
	if (!err)
		err = node_meta_commit(n, &txn, "the deleted volume", &why);
	for (size_t i = 0; i < e->count; i++)
		free(e->values[i]);
	free(e);
	free(view);
	return err;
}
