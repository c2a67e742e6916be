/* decisions.c: see decisions.h. */
#include "control/record/decisions.h"

#include "base/prng.h"
#include "control/record/document.h"

static const char *const digest_names[NOTES_VERSIONED] = {
	[POOL_NOTE_ACCESS] = "hosts", [POOL_NOTE_RESERVATION] = "reservation"};

/* A number in JSON has 63 bits. */
static uint64_t hash_fit(uint64_t hash)
{
	return hash >> 1 | 1;
}

uint64_t note_digest(const void *note, size_t len_bytes)
{
	return len_bytes ? hash_fit(hash_bytes(note, len_bytes)) : 0;
}

struct js *notes_version_encode(const struct notes_version *version)
{
	struct js *o = js_object();
	js_set_u64(o, "serial", version->serial);
	for (unsigned kind = 0; kind < NOTES_VERSIONED; kind++)
		if (version->digests[kind])
			js_set_u64(o, digest_names[kind], version->digests[kind]);
	if (version->is_kept)
		js_set_bool(o, "is_kept", true);
	return o;
}

struct notes_version notes_version_decode(const struct js *object)
{
	struct notes_version version = {.serial = document_u64(object, "serial"),
					.is_kept = js_true(js_get(object, "is_kept"))};
	for (unsigned kind = 0; kind < NOTES_VERSIONED; kind++)
		version.digests[kind] = document_u64(object, digest_names[kind]);
	return version;
}

uint64_t overruled_members(uint64_t members_hash)
{
	return hash_fit(members_hash);
}

bool overruled_covers(const struct overruled *o, const struct view *kept)
{
	return kept->epoch <= o->epoch && overruled_members(view_members_hash(kept)) == o->members;
}

void overruled_encode(const struct overruled *o, struct js *record)
{
	if (!o->epoch)
		return;
	js_set_u64(record, "overruled_epoch", o->epoch);
	js_set_u64(record, "overruled", o->members);
}

struct overruled overruled_decode(const struct js *record)
{
	return (struct overruled){document_u64(record, "overruled_epoch"), document_u64(record, "overruled")};
}

struct decisions decisions_of(const struct fact_volume *f, const struct notes_version *notes)
{
	struct decisions d = {f->created_wall_ns, f->replaced_wall_ns, f->overruled};
	if (notes)
		d.notes = *notes;
	d.notes.is_kept = false;
	return d;
}

struct decisions decisions_of_keepsake(const struct keepsake *kept)
{
	struct js *record = js_load((const char *)kept->record, kept->record_bytes);
	const struct decisions d = {document_u64(record, "created_wall_ns"),
				    document_u64(record, "replaced_wall_ns"), overruled_decode(record),
				    notes_version_decode(js_get(record, "notes"))};
	js_free(record);
	return d;
}

bool decisions_merge(struct decisions *d, const struct decisions *other)
{
	if (other->created_wall_ns < d->created_wall_ns)
		return false;
	if (other->created_wall_ns > d->created_wall_ns) {
		*d = *other;
		return true;
	}
	const struct decisions was = *d;
	d->replaced_wall_ns = u64_max(d->replaced_wall_ns, other->replaced_wall_ns);
	if (other->overruled.epoch > d->overruled.epoch)
		d->overruled = other->overruled;
	if (other->notes.serial > d->notes.serial)
		d->notes = other->notes;
	return d->replaced_wall_ns != was.replaced_wall_ns || d->overruled.epoch != was.overruled.epoch ||
	       d->notes.serial != was.notes.serial;
}

bool decisions_apply(const struct decisions *d, struct fact_volume *f)
{
	struct decisions merged = decisions_of(f, &d->notes);
	if (d->created_wall_ns != f->created_wall_ns || !decisions_merge(&merged, d))
		return false;
	f->replaced_wall_ns = merged.replaced_wall_ns;
	f->overruled = merged.overruled;
	return true;
}
