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

void volume_notes_free(struct volume_notes *notes)
{
	explicit_bzero(notes, sizeof(*notes));
	free(notes);
}

static void entry_take(const struct meta_entry *e, unsigned kind, struct volume_notes *notes)
{
	notes->revisions[kind] = e->mod_revision;
	if (kind == NOTES_VERSION_KIND) {
		struct js *o = js_load(e->value, e->value_len_bytes);
		notes->version = notes_version_decode(o);
		js_free(o);
	} else if (kind < NOTES_VERSIONED) { /* one that is too long is cut, and then fails its checksum */
		notes->of[kind].len_bytes = (uint32_t)u64_min(e->value_len_bytes, POOL_NOTE_BYTES_MAX);
		if (e->value_len_bytes)
			memcpy(notes->of[kind].bytes, e->value, notes->of[kind].len_bytes);
	}
}

int volume_notes_read(struct node *n, const struct uuid *volume_id, struct volume_notes **out)
{
	char key[FACT_KEY_SIZE];
	struct meta_list found;
	struct meta *m = node_meta_enter(n);
	if (!m)
		return OXE_NOTREADY;
	fact_note_key(key, volume_id, 0);
	key[strlen(key) - 1] = '\0';
	const int err = meta_range(m, &(struct meta_range){.prefix = key}, &found);
	node_meta_leave(n, err);
	if (err)
		return err == OXE_FAILED || err == OXE_BUSY ? OXE_NOTREADY : err;
	*out = mem_zalloc(sizeof(**out));
	for (unsigned kind = 0; kind < POOL_NOTE_KINDS; kind++) {
		fact_note_key(key, volume_id, kind);
		for (const struct meta_entry *e = found.entries; e < found.entries + found.count; e++)
			if (strcmp(e->key, key) == 0)
				entry_take(e, kind, *out);
	}
	meta_list_free(&found);
	return 0;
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
	struct volume_notes *notes;
	if (facts_is_adopting(&n->meta->facts, volume_id))
		return note_from_pool(n, volume_id, kind, data, len_bytes);
	assert(kind < NOTES_VERSIONED);
	int err = volume_notes_read(n, volume_id, &notes);
	if (err)
		return err;
	const struct mirrored *v = mirrored_find(n, volume_id);
	const struct volume_note *note = &notes->of[kind];
	err = v ? mirrored_note_correct(v, notes, kind) : 0; /* V25 */
	if (!err && !note->len_bytes)
		err = OXE_NOENT;
	if (!err) {
		*len_bytes = note->len_bytes;
		memcpy(data, note->bytes, *len_bytes);
	}
	volume_notes_free(notes);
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

int volume_notes_write(struct node *n, const struct uuid *volume_id, const struct volume_notes *notes,
		       const struct notes_version *version)
{
	enum { VERSION = NOTES_VERSIONED, VOLUME, KEYS };
	char keys[KEYS][FACT_KEY_SIZE];
	struct meta_compare compares[KEYS];
	struct meta_write writes[KEYS];
	struct meta_txn txn = {.compares = compares, .compare_count = KEYS, .writes = writes};
	const struct fact_volume *f = facts_volume(&n->meta->facts, volume_id);
	if (!f || !uuid_equal(&f->home_id, &n->id))
		return OXE_DIFFERS;
	for (unsigned kind = 0; kind < NOTES_VERSIONED; kind++) {
		const struct volume_note *note = &notes->of[kind];
		fact_note_key(keys[kind], volume_id, kind);
		compares[kind] =
			(struct meta_compare){.key = keys[kind], .mod_revision = notes->revisions[kind]};
		if (notes->is_changed[kind])
			writes[txn.write_count++] = (struct meta_write){.key = keys[kind],
									.value = note->bytes,
									.value_len_bytes = note->len_bytes,
									.is_delete = !note->len_bytes};
	}
	struct js *o = notes_version_encode(version);
	char *text = js_print(o, false);
	js_free(o);
	fact_note_key(keys[VERSION], volume_id, NOTES_VERSION_KIND);
	fact_key(keys[VOLUME], "volume", volume_id);
	compares[VERSION] = (struct meta_compare){.key = keys[VERSION],
						  .mod_revision = notes->revisions[NOTES_VERSION_KIND]};
	compares[VOLUME] = (struct meta_compare){.key = keys[VOLUME], .mod_revision = f->revision};
	writes[txn.write_count++] =
		(struct meta_write){.key = keys[VERSION], .value = text, .value_len_bytes = strlen(text)};
	const int err = node_meta_commit(n, &txn, "the volume's settings", &(struct node_why){0});
	free(text);
	return err;
}

/* Compared with what was there when it was asked: of two who write at once one does, and the other says so. `was` NULL: whatever that is. */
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
	const struct mirrored *v = mirrored_find(n, volume_id);
	const struct volume_note *found = &notes->of[kind];
	fact_note_key(key, volume_id, kind);
	const struct meta_compare compare = {.key = key, .mod_revision = notes->revisions[kind]};
	const struct meta_write write = {
		.key = key, .value = data, .value_len_bytes = len_bytes, .is_delete = len_bytes == 0};
	const struct meta_txn txn = {
		.compares = &compare, .compare_count = 1, .writes = &write, .write_count = 1};
	if (v && notes->version.serial < v->decided.latest.notes.serial)
		err = OXE_NOTREADY; /* V25: the keeper is about to correct them */
	else if (was && (found->len_bytes != was_bytes || memcmp(found->bytes, was, was_bytes) != 0))
		err = OXE_DIFFERS;
	else if (len_bytes || compare.mod_revision)
		err = node_meta_commit(n, &txn, "the volume's settings", &why);
	volume_notes_free(notes);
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
	return facts_is_adopting(&n->meta->facts, volume_id)
		       ? OXE_NOTREADY
		       : note_write(n, volume_id, kind, was, was_bytes, data, len_bytes);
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
