/*
 * notes.c: reads and changes one of a replicated volume's notes: its access list, or its reservation. That needs the metastore: OXE_NOTREADY.
 *
 * Those of a volume that is being converted (adoption.c) are read from its pool, and not changed.
 */
#include "control/volume/replicated/keeper/private.h"

#include "control/context/node_impl.h"
#include "control/volume/replicated/parts/admissions.h"
#include "control/volume/replicated/parts/decided.h"

static int note_from_pool(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind, void *data,
			  uint32_t *len_bytes)
{
	struct node_pool *p;
	struct node_why why;
	int err = replicated_adopted_pool_enter(n, volume_id, &p, &why);
	return err ? OXE_NOTREADY : pool_leave(p, pool_note_get(p->pool, volume_id, kind, data, len_bytes));
}

int node_note_get(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind, void *data,
		  uint32_t *len_bytes)
{
	struct volume_notes *notes;
	if (facts_is_adopting(&n->meta->facts, volume_id))
		return note_from_pool(n, volume_id, kind, data, len_bytes);
	assert(kind < NOTES_VERSIONED);
	int err = volume_notes_read(n, volume_id, &notes);
	if (err)
		return err;
	const struct replicated *v = replicated_find(n, volume_id);
	const struct volume_note *note = &notes->of[kind];
	err = v ? decided_note_correct(v, notes, kind) : 0; /* V25 */
	if (!err && !note->len_bytes)
		err = OXE_NOENT;
	if (!err) {
		*len_bytes = note->len_bytes;
		memcpy(data, note->bytes, *len_bytes);
	}
	volume_notes_free(notes);
	return err;
}

bool replicated_notes_are_behind(const struct node *n, const struct uuid *id)
{
	const struct replicated *v = replicated_find(n, id);
	return v && decided_notes_are_later(v);
}

void replicated_host_refused(struct node *n, const struct uuid *volume_id)
{
	const struct replicated *v = replicated_find(n, volume_id);
	if (v)
		admission_refused(v);
}

int replicated_host_note_get(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind,
			     void *data, uint32_t *len_bytes)
{
	const struct replicated *v = replicated_find(n, volume_id);
	if (!v || facts_is_adopting(&n->meta->facts, volume_id))
		return node_note_get(n, volume_id, kind, data, len_bytes);
	admission_begin(v);
	const int err = node_note_get(n, volume_id, kind, data, len_bytes);
	v = replicated_find(n, volume_id); /* the volume may have left meanwhile */
	if (v)
		admission_end(v, !err || err == OXE_NOENT || err == OXE_CORRUPT);
	return err;
}

/* Compared with what was there when it was asked: of two who write at once one does, and the other says so. `was` nullptr: whatever that is. */
static int note_write(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind, const void *was,
		      uint32_t was_bytes, const void *data, uint32_t len_bytes)
{
	char key[FACT_KEY_SIZE];
	struct volume_notes *notes;
	struct node_why why;
	if (len_bytes > POOL_NOTE_BYTES_MAX || kind >= NOTES_VERSIONED)
		return OXE_INVAL;
	int err = volume_notes_read(n, volume_id, &notes);
	if (err)
		return err;
	const struct replicated *v = replicated_find(n, volume_id);
	const struct volume_note *found = &notes->of[kind];
	fact_note_key(key, volume_id, kind);
	const struct meta_compare compare = {.key = key, .mod_revision = notes->revisions[kind]};
	const struct meta_write write = {
		.key = key, .value = data, .value_len_bytes = len_bytes, .is_delete = len_bytes == 0};
	const struct meta_txn txn = {
		.compares = &compare, .compare_count = 1, .writes = &write, .write_count = 1};
	if (v && notes->version.serial < decided_latest(v)->notes.serial)
		err = OXE_NOTREADY; /* V25: the keeper is about to correct them */
	else if (was && (found->len_bytes != was_bytes || memcmp(found->bytes, was, was_bytes) != 0))
		err = OXE_DIFFERS;
	else if (len_bytes || compare.mod_revision)
		err = node_meta_commit(n, &txn, "the volume's settings", &why);
	volume_notes_free(notes);
	return err;
}

int replicated_note_put(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind,
			const void *data, uint32_t len_bytes)
{
	return note_write(n, volume_id, kind, nullptr, 0, data, len_bytes);
}

static int note_change(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind,
		       const void *was, uint32_t was_bytes, const void *data, uint32_t len_bytes)
{
	return facts_is_adopting(&n->meta->facts, volume_id)
		       ? OXE_NOTREADY
		       : note_write(n, volume_id, kind, was, was_bytes, data, len_bytes);
}

int node_note_set(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind, const void *data,
		  uint32_t len_bytes)
{
	return note_change(n, volume_id, kind, nullptr, 0, data, len_bytes);
}

int replicated_note_replace(const struct volume_ref *v, enum pool_note_kind kind, const void *was,
			    uint32_t was_bytes, const void *data, uint32_t len_bytes)
{
	return note_change(v->node, &v->id, kind, was, was_bytes, data, len_bytes);
}
