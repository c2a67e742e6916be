/*
 * mirror_anew.c: a copy whose own metadata is damaged, made anew.
 *
 *     in the view --- says OXE_CORRUPT ---> ABSENT, damaged --- erased in its pool ---> there is none: made, and filled whole like any new copy
 *                                             ^         |
 *                                             +---------+ cannot be, or fails in the same way: later each time, up to minutes
 *
 * Nothing repairs a page of metadata in place, and a copy that has one can neither be filled nor compared: to let it join as it is would be a
 * loop. It is deleted only when nobody can need it: the view believes nothing of what it has, a member that answers has everything, and the members
 * can say of each block of the volume and of its snapshots where it is. Two copies may be damaged in two places. So before it goes, the members
 * get from it the data blocks that they cannot read (V20).
 */
#include "base/log.h"
#include "data/mirror/mirror_impl.h"

#define PIECE_BYTES (256 * MiB) /* looked at in one call, which holds up writes there */
#define EXTENTS	    128u

bool mirror_anew_is_due(const struct copy *c)
{
	const struct mirror *m = c->m;
	if (!c->is_damaged || c->is_ahead || c->is_forgotten || c->session != MIRROR_OPEN || !m->serves ||
	    !mirror_view_is_recorded(m))
		return false;
	const struct view_replica *e = mirror_copy_entry(c);
	return e->role == VIEW_ABSENT && !m->minimum.has_reserved && uuid_is_nil(&e->seal_id) &&
	       mirror_members_with_all(m) && rt_now_ns(m->rt) >= c->join_not_before_ns;
}

/* NULL: the volume as it is. Only metadata is read. */
static int extents_look(struct mirror *m, const struct uuid *layer_id, uint64_t size_bytes)
{
	struct vol_extent extents[EXTENTS];
	int err = 0;
	for (uint64_t at = 0; !err && at < size_bytes;) {
		size_t count = 0;
		err = mirror_extents_now(m, layer_id, NULL, at, u64_min(PIECE_BYTES, size_bytes - at),
					 extents, EXTENTS, &count);
		if (!err && count == 0)
			err = OXE_PROTO;
		if (!err)
			at = extents[count - 1].offset_bytes + extents[count - 1].len_bytes;
	}
	return err;
}

/* The youngest first: one that is deleted meanwhile makes none be passed over. */
static int members_look(struct mirror *m)
{
	int err = extents_look(m, NULL, m->size_bytes);
	for (size_t i = m->snapshot_count; !err && i-- > 0;) {
		if (i >= m->snapshot_count)
			continue;
		struct replica_layer layer = m->snapshots[i];
		err = extents_look(m, &layer.id, layer.size_bytes);
		err = err == OXE_NOENT ? 0 : err;
	}
	return err;
}

/* Its session is over first, so that nobody goes on with it meanwhile, not even a person who says salvage. */
int mirror_copy_erase(struct copy *c)
{
	assert(mirror_copy_entry(c)->role == VIEW_ABSENT && mirror_members_with_all(c->m)); /* V9, V10 */
	uint64_t session = c->session_number;
	mirror_copy_session_end(c, MIRROR_LOST);
	mirror_kick(c->m);
	int err = replica_run(c->replica, call_erase());
	(void)mirror_copy_judge(c, session, err);
	c->has_answered |= mirror_copy_answered(c, session, err);
	if (!err)
		mirror_copy_suspect(c, NULL);
	return err;
}

void mirror_make_anew(struct copy *c)
{
	struct mirror *m = c->m;
	int err = members_look(m);
	if (!err && !(mirror_anew_is_due(c) && mirror_rescue_all(c) && mirror_anew_is_due(c)))
		return;
	c->is_needed = err != 0;
	err = err ? err : mirror_copy_erase(c);
	if (mirror_over(m))
		return;
	if (err)
		mirror_copy_join_later(c, OXE_CORRUPT);
	LOG_WARN("copy.damaged",
		 c->is_needed ? "a replica is damaged, but is kept because the in-sync replicas cannot read "
				"all data"
		 : err	      ? "a replica is damaged and could not be deleted from its pool"
			      : "deleted a damaged replica from its pool; it will be rebuilt",
		 F_UUID("volume", &m->options.volume_id), F_UUID("pool", &c->pool_id), F_ERR(err));
}

void mirror_anew_admitted(struct copy *c)
{
	c->is_needed = false;
}
