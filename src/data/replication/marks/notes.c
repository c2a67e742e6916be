/*
 * notes.c: the volume's records, which replicas keep for the day on which the metastore is lost, and whether a
 * clone's replicas are to flatten. A replica that has not been told yet is told when it answers.
 */
#include "data/replication/marks/private.h"

#define LOOK_AGAIN_NS NS_PER_S

void mirror_flatten(struct mirror *m, bool start)
{
	RT_CLAIM(m->rt);
	marks_of(m)->flatten = start ? FLATTEN_START : FLATTEN_STOP;
	mirror_kick(m);
}

static bool note_equals(const struct kept_note *note, const void *data, uint32_t len_bytes)
{
	return note->len_bytes == len_bytes && (!len_bytes || memcmp(note->bytes, data, len_bytes) == 0);
}

void mirror_keep(struct mirror *m, enum pool_note_kind kind, const void *data, uint32_t len_bytes)
{
	RT_CLAIM(m->rt);
	assert(kind < POOL_NOTE_REPLICA && len_bytes <= POOL_NOTE_BYTES_MAX);
	struct kept_note *note = &marks_of(m)->notes[kind];
	if (note->version && note_equals(note, data, len_bytes))
		return;
	free(note->bytes);
	*note = (struct kept_note){mem_alloc(len_bytes + 1), len_bytes, note->version + 1};
	if (len_bytes)
		memcpy(note->bytes, data, len_bytes);
	if (kind == KEEPSAKE_NOTE && m->set->is_claimed) { /* else it is stored before the gate opens */
		marks_changed(m);
		marks_hurry(m); /* once other nodes have stopped, it is too late */
	}
	mirror_kick(m);
}

bool marks_are_kept(const struct mirror *m)
{
	return marks_of(m)->notes[KEEPSAKE_NOTE].version != 0;
}

bool marks_record_differs(const struct mirror *m, const struct keepsake *kept)
{
	return kept->record_bytes &&
	       !note_equals(&marks_of(m)->notes[KEEPSAKE_NOTE], kept->record, kept->record_bytes);
}

static bool lacks_note(const struct mirror_replica *r, unsigned kind)
{
	return replica_marks_of(r)->versions[kind] != marks_of(r->m)->notes[kind].version;
}

bool marks_record_is_stored(const struct mirror *m)
{
	for_each_replica (r, m, m->set->in_sync)
		if (lacks_note(r, KEEPSAKE_NOTE))
			return false;
	return true;
}

bool mirror_notes_hurry(struct mirror *m)
{
	RT_CLAIM(m->rt);
	bool are_stored = m->gate->has_served && !mirror_over(m);
	for_each_replica (r, m, m->set->in_sync)
		for (unsigned kind = 0; kind < POOL_NOTE_REPLICA; kind++)
			are_stored &= !lacks_note(r, kind);
	if (!are_stored)
		marks_hurry(m);
	return are_stored;
}

static bool lacks_flatten(const struct mirror_replica *r)
{
	const enum flatten wanted = marks_of(r->m)->flatten;
	return wanted && replica_marks_of(r)->flatten != wanted && replica_is_in_sync(r);
}

/* False: again later. A replica that refuses a note has none, and nothing is restored from it. */
static bool replica_tell(struct mirror_replica *r)
{
	struct mirror *m = r->m;
	int err = mirror_gate_enter(m); /* so that what a hold tells the replicas comes afterwards */
	if (err)
		return false;
	for (unsigned kind = 0; !call_is_lost(err) && kind < POOL_NOTE_REPLICA; kind++) {
		const struct kept_note note = marks_of(m)->notes[kind];
		uint8_t bytes[KEEPSAKE_BYTES_MAX];
		if (kind == KEEPSAKE_NOTE || !lacks_note(r, kind))
			continue;
		if (note.len_bytes)
			memcpy(bytes, note.bytes, note.len_bytes);
		err = session_call(r, call_keep(kind, bytes, note.len_bytes));
		if (!call_is_lost(err))
			replica_marks_of(r)->versions[kind] = note.version;
	}
	mirror_gate_leave(m);
	if (call_is_lost(err) || !lacks_flatten(r))
		return !call_is_lost(err);

	const enum flatten wanted = marks_of(m)->flatten;
	err = session_call(r, call_flatten(wanted == FLATTEN_START));
	if (err && !call_is_lost(err))
		LOG_WARN("replica.not_flattened",
			 "cannot flatten a replica; it still shares data with the clone's origin",
			 F_VOLUME(m), F_POOL(r), F_ERR(err));
	if (err)
		return false;
	replica_marks_of(r)->flatten = wanted;
	return true;
}

/* Each turn begins with another replica, so that one which keeps refusing holds no other up. */
static struct mirror_replica *replica_to_tell(const struct mirror *m, uint32_t turn)
{
	const uint32_t count = m->gate->is_open ? m->set->view.replica_count : 0;
	for (uint32_t i = 0; i < count; i++) {
		struct mirror_replica *r = m->set->replicas[(turn + i) % count];
		bool lacks_any = lacks_flatten(r);
		for (unsigned kind = 0; kind < POOL_NOTE_REPLICA; kind++)
			lacks_any |= kind != KEEPSAKE_NOTE && lacks_note(r, kind);
		if (lacks_any && replica_is_active(r) && session_is_open(r))
			return r;
	}
	return NULL;
}

void marks_tell_fiber(void *arg)
{
	struct mirror *m = arg;
	for (uint32_t turn = 0; !mirror_over(m); turn++) {
		struct mirror_replica *r = replica_to_tell(m, turn);
		if (!r) {
			mirror_pause(m, UINT64_MAX);
			continue;
		}
		const bool is_done = replica_tell(replica_hold(r));
		replica_release(r);
		if (!is_done)
			mirror_rest(m, mirror_now_ns(m) + LOOK_AGAIN_NS);
	}
	group_done(&m->fibers);
}
