/* notes.c: a volume's access list and reservation in the metastore, where whoever serves it next finds them. */
#include "control/volume/replicated/record/record.h"

#include "control/context/node_impl.h"

static constexpr uint64_t KEPT_WAIT_NS = 5 * NS_PER_S;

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

uint64_t volume_note_digest(const struct volume_note *note)
{
	return note_digest(note->bytes, note->len_bytes);
}

bool replicated_hosts_kept_wait(struct node *n, struct uuid id)
{
	const uint64_t deadline_ns = rt_now_ns(n->options.rt) + KEPT_WAIT_NS;
	struct volume_notes *notes;
	if (volume_notes_read(n, &id, &notes))
		return false;
	const uint64_t serial = notes->version.serial,
		       digest = volume_note_digest(&notes->of[POOL_NOTE_ACCESS]);
	const bool is_numbered = notes->version.digests[POOL_NOTE_ACCESS] == digest;
	volume_notes_free(notes);
	do {
		const struct fact_volume *f = facts_volume(&n->meta->facts, &id);
		const struct fact_node *primary = f ? facts_node(&n->meta->facts, &f->home_id) : nullptr;
		const struct notes_version *stored = facts_notes_version(&n->meta->facts, &id);
		if (!f || f->state == FACT_DELETING || (is_numbered && !serial) ||
		    (stored && stored->is_kept && stored->serial >= serial + !is_numbered))
			return true;
		if (!primary || !node_is_alive(n, &primary->id))
			return false;
	} while (waitq_wait_until(&n->meta->facts_changed, deadline_ns) && !n->meta->leaving);
	return false;
}
