/*
 * mirror_tell.c: what copies are told besides requests, and once each: they are at it by themselves then, or have it for good.
 *
 *     flatten     members of a clone copy, each in its pool, what they share with the volume it was cloned from
 *     keepsakes   what the control path has on record of the volume, for the day on which that is lost (keepsake.h)
 *
 * Level-triggered: a copy that has not been told yet is told when it answers. The keepsake with the view in it is written with the progress
 * marks alone (mirror_progress.c), so that an older one never overtakes a newer one.
 */
#include "base/log.h"
#include "data/mirror/keepsake.h"
#include "data/mirror/mirror_impl.h"

#define LOOK_AGAIN_NS (NS_PER_S)

/* ---- flatten --------------------------------------------------------------------------------------------------------------- */

static bool wants_flatten(const struct copy *c)
{
	return c->m->flatten && c->flatten_told != c->m->flatten && mirror_copy_entry(c)->role == VIEW_MEMBER;
}

/* False: again later. A copy behind an older program stays as it is. */
static bool tell_flatten(struct copy *c)
{
	struct mirror *m = c->m;
	uint64_t session = c->session_number;
	enum mirror_flatten wanted = m->flatten;
	int err = replica_run(c->replica, call_flatten(wanted == MIRROR_FLATTEN_START));
	bool answered = mirror_copy_answered(c, session, err);
	bool is_done = answered && (!err || err == OXE_UNSUPPORTED);
	if (is_done)
		c->flatten_told = wanted;
	if (answered && err)
		LOG_WARN("copy.not_flattened",
			 "cannot flatten a replica; it still shares data with the clone's origin",
			 F_UUID("volume", &m->options.volume_id), F_UUID("pool", &c->pool_id), F_ERR(err));
	return is_done;
}

void mirror_flatten(struct mirror *m, bool start)
{
	RT_CLAIM(m->rt);
	m->flatten = start ? MIRROR_FLATTEN_START : MIRROR_FLATTEN_STOP;
	mirror_kick(m);
}

/* ---- keepsakes -------------------------------------------------------------------------------------------------------------- */

/* A copy that has no room for it, or runs an older program, has none at all, and then nothing is made anew from it. */
static bool keep(struct copy *c, enum pool_note_kind kind)
{
	struct mirror *m = c->m;
	struct mirror_kept *kept = &m->kept[kind];
	uint8_t bytes[KEEPSAKE_BYTES_MAX];
	uint64_t session = c->session_number, version = kept->version;
	uint32_t len_bytes = kept->len_bytes;
	if (len_bytes)
		memcpy(bytes, kept->bytes, len_bytes);
	int err = replica_run(c->replica, call_keep(kind, bytes, len_bytes));
	if (!mirror_copy_answered(c, session, err))
		return false;
	c->kept[kind] = version;
	return true;
}

static bool is_wanted(const struct copy *c, enum pool_note_kind kind)
{
	return kind != KEEPSAKE_NOTE && c->m->kept[kind].version != c->kept[kind];
}

/* Inside the gate: what a hold has told copies comes after it. */
static bool tell_keepsakes(struct copy *c)
{
	struct mirror *m = c->m;
	bool done = true;
	if (mirror_gate_enter(m))
		return false;
	for (unsigned kind = 0; done && kind < POOL_NOTE_REPLICA; kind++)
		if (is_wanted(c, kind) && view_role_is_in(mirror_copy_entry(c)->role))
			done = keep(c, kind);
	mirror_gate_leave(m);
	return done;
}

void mirror_keep(struct mirror *m, enum pool_note_kind kind, const void *data, uint32_t len_bytes)
{
	RT_CLAIM(m->rt);
	struct mirror_kept *kept = &m->kept[kind];
	assert(kind < POOL_NOTE_REPLICA && len_bytes <= POOL_NOTE_BYTES_MAX);
	bool is_same = kept->version && kept->len_bytes == len_bytes;
	if (is_same && (!len_bytes || memcmp(kept->bytes, data, len_bytes) == 0))
		return;
	free(kept->bytes);
	kept->bytes = mem_alloc(len_bytes + 1);
	if (len_bytes)
		memcpy(kept->bytes, data, len_bytes);
	kept->len_bytes = len_bytes;
	kept->version++;
	if (kind == KEEPSAKE_NOTE && m->claimed) /* else it is written before the gate opens */
		mirror_progress_changed(m);
	mirror_kick(m);
}

/* ---- the fiber -------------------------------------------------------------------------------------------------------------- */

static bool has_to_hear(const struct copy *c)
{
	bool any = wants_flatten(c);
	for (unsigned kind = 0; kind < POOL_NOTE_REPLICA; kind++)
		any |= is_wanted(c, kind);
	return any;
}

/* Each begins with another one, so that who cannot do what it is told keeps nobody else from hearing. */
static struct copy *one_to_tell(const struct mirror *m, uint32_t turn)
{
	uint32_t set = m->serves ? mirror_copies_in_view(m) & mirror_copies_open(m) : 0;
	for (uint32_t k = 0; k < m->view.replica_count; k++) {
		uint32_t i = (turn + k) % m->view.replica_count;
		if ((set >> i & 1) && has_to_hear(m->copies[i]))
			return m->copies[i];
	}
	return NULL;
}

static bool copy_tell(struct copy *c)
{
	mirror_copy_hold(c);
	bool done = tell_keepsakes(c);
	if (done && !c->is_forgotten && wants_flatten(c))
		done = tell_flatten(c);
	mirror_copy_release(c);
	return done;
}

void mirror_tell_opened(struct copy *c)
{
	c->flatten_told = MIRROR_FLATTEN_NOT_ASKED;
	memset(c->kept, 0, sizeof(c->kept)); /* it may be another program, or made anew */
}

void mirror_tell_admitted(struct copy *c)
{
	c->flatten_told = MIRROR_FLATTEN_NOT_ASKED;
}

void mirror_tell_keepsake_written(struct copy *c, uint64_t version)
{
	c->kept[KEEPSAKE_NOTE] = version;
}

void mirror_tell_fiber(void *arg)
{
	struct mirror *m = arg;
	for (uint32_t turn = 0; !mirror_over(m); turn++) {
		struct copy *c = one_to_tell(m, turn);
		if (!c)
			mirror_pause(m, UINT64_MAX);
		else if (!copy_tell(c))
			mirror_rest(m, rt_now_ns(m->rt) + LOOK_AGAIN_NS);
	}
	group_done(&m->fibers);
}
