/*
 * mirrored_notes.c: the notes of mirrored volumes, as a pool keeps those of its own: who may connect, reservations. They are in the metastore, so that
 * whoever serves the volume next knows them. Who is away from the metastore can neither read nor change one: OXE_NOTREADY.
 *
 * Those of a volume that is being adopted (mirrored_adopt.c) are read from its pool, and not changed.
 */
#include "control/volume/mirrored/mirrored.h"

#include "control/context/node_impl.h"

#define ADMISSION_SLOW_NS NS_PER_S
#define RECONNECT_NS	  (2 * NS_PER_S)  /* within which a host that was refused usually tries again */
#define RECONNECT_MAX_NS  (15 * NS_PER_S) /* Linux waits 10 s by default */

struct note {
	char key[FACT_KEY_SIZE];
	struct meta_list found;
};

static int note_read(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind, struct note *out)
{
	struct meta *m = node_meta_enter(n);
	if (!m)
		return OXE_NOTREADY;
	fact_note_key(out->key, volume_id, kind);
	int err = meta_get(m, out->key, &out->found);
	node_meta_leave(n, err);
	return err == OXE_FAILED || err == OXE_BUSY ? OXE_NOTREADY : err;
}

static int note_from_pool(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind, void *data,
			  uint32_t *len_bytes)
{
	struct node_pool *p;
	struct node_why why;
	int err = mirrored_adopted_pool_enter(n, volume_id, &p, &why);
	return err ? OXE_NOTREADY : pool_leave(p, pool_note_get(p->pool, volume_id, kind, data, len_bytes));
}

int node_note_get(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind, void *data,
		  uint32_t *len_bytes)
{
	struct note note;
	if (facts_is_adopting(&n->meta->facts, volume_id))
		return note_from_pool(n, volume_id, kind, data, len_bytes);
	int err = note_read(n, volume_id, kind, &note);
	if (err)
		return err;
	err = !note.found.count						    ? OXE_NOENT
	      : note.found.entries[0].value_len_bytes > POOL_NOTE_BYTES_MAX ? OXE_CORRUPT
									    : 0;
	if (!err) {
		*len_bytes = (uint32_t)note.found.entries[0].value_len_bytes;
		memcpy(data, note.found.entries[0].value, *len_bytes);
	}
	meta_list_free(&note.found);
	return err;
}

/* ---- hosts that wait to be admitted ---- */

static bool admission_goes_on(const struct mirrored *v)
{
	uint64_t memory_ns = node_meta_is_usable(v->node) ? RECONNECT_NS : RECONNECT_MAX_NS;
	return v->admissions.waiting ||
	       (v->admissions.refused_ns &&
		rt_now_ns(v->node->options.rt) < v->admissions.refused_ns + memory_ns);
}

bool mirrored_hosts_wait(const struct mirrored *v)
{
	return admission_goes_on(v) &&
	       (v->admissions.refused_ns ||
		rt_now_ns(v->node->options.rt) >= v->admissions.since_ns + ADMISSION_SLOW_NS);
}

void mirrored_host_refused(struct node *n, const struct uuid *volume_id)
{
	struct mirrored *v = mirrored_find(n, volume_id);
	if (v)
		v->admissions.refused_ns = rt_now_ns(n->options.rt);
}

int mirrored_host_note_get(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind, void *data,
			   uint32_t *len_bytes)
{
	struct mirrored *v = mirrored_find(n, volume_id);
	if (!v || facts_is_adopting(&n->meta->facts, volume_id))
		return node_note_get(n, volume_id, kind, data, len_bytes);
	if (!admission_goes_on(v))
		v->admissions.refused_ns = 0;
	if (v->admissions.waiting++ == 0)
		v->admissions.since_ns = rt_now_ns(n->options.rt);
	int err = node_note_get(n, volume_id, kind, data, len_bytes);
	v = mirrored_find(n, volume_id); /* the volume may have left meanwhile, and even come back */
	if (!v || !v->admissions.waiting)
		return err;
	bool is_answered = !err || err == OXE_NOENT || err == OXE_CORRUPT;
	v->admissions.refused_ns = is_answered ? 0 : rt_now_ns(n->options.rt);
	v->admissions.since_ns = is_answered ? rt_now_ns(n->options.rt) : v->admissions.since_ns;
	v->admissions.waiting--;
	return err;
}

/* ---- changes ---- */

/* Compared with what was there when it was asked: of two who write at once one does, and the other says so. `was` NULL: whatever that is. */
static int note_write(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind, const void *was,
		      uint32_t was_bytes, const void *data, uint32_t len_bytes)
{
	struct note note;
	struct node_why why;
	if (len_bytes > POOL_NOTE_BYTES_MAX || kind >= POOL_NOTE_KINDS)
		return OXE_INVAL;
	int err = note_read(n, volume_id, kind, &note);
	if (err)
		return err;
	const struct meta_compare compare = {
		.key = note.key, .mod_revision = note.found.count ? note.found.entries[0].mod_revision : 0};
	const struct meta_write write = {
		.key = note.key, .value = data, .value_len_bytes = len_bytes, .is_delete = len_bytes == 0};
	const struct meta_txn txn = {
		.compares = &compare, .compare_count = 1, .writes = &write, .write_count = 1};
	size_t found_bytes = note.found.count ? note.found.entries[0].value_len_bytes : 0;
	if (was && (found_bytes != was_bytes ||
		    (was_bytes && memcmp(note.found.entries[0].value, was, was_bytes) != 0)))
		err = OXE_DIFFERS;
	else if (len_bytes || note.found.count)
		err = node_meta_commit(n, &txn, "the volume's settings", &why);
	meta_list_free(&note.found);
	return err;
}

int mirrored_note_put(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind,
		      const void *data, uint32_t len_bytes)
{
	return note_write(n, volume_id, kind, NULL, 0, data, len_bytes);
}

static int note_change(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind,
		       const void *was, uint32_t was_bytes, const void *data, uint32_t len_bytes)
{
	int err = facts_is_adopting(&n->meta->facts, volume_id)
			  ? OXE_NOTREADY
			  : note_write(n, volume_id, kind, was, was_bytes, data, len_bytes);
	struct mirrored *v = mirrored_find(n, volume_id);
	if (!err && v && v->mirror && kind < KEEPSAKE_NOTE)
		mirror_keep(v->mirror, kind, data, len_bytes);
	return err;
}

int node_note_set(struct node *n, const struct uuid *volume_id, enum pool_note_kind kind, const void *data,
		  uint32_t len_bytes)
{
	return note_change(n, volume_id, kind, NULL, 0, data, len_bytes);
}

int mirrored_note_replace(const struct volume_ref *v, enum pool_note_kind kind, const void *was,
			  uint32_t was_bytes, const void *data, uint32_t len_bytes)
{
	return note_change(v->node, &v->id, kind, was, was_bytes, data, len_bytes);
}

bool mirrored_notes_keep(struct mirrored *v)
{
	uint8_t data[POOL_NOTE_BYTES_MAX];
	for (unsigned kind = 0; kind < KEEPSAKE_NOTE; kind++) {
		uint32_t len_bytes = 0;
		int err = node_note_get(v->node, &v->id, kind, data, &len_bytes);
		if (err && err != OXE_NOENT)
			return false;
		mirror_keep(v->mirror, kind, data, err ? 0 : len_bytes);
	}
	return true;
}
