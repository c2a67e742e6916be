/*
 * replica_list.c: a replica's recent list, which stands in for its write intents (replica.h, V6).
 *
 * The list belongs to the volume that takes the writes. So during a rebuild the old head still has the one with which the replica left.
 */
#include "data/replica/replica_copy.h"

/* ---- changes ---- */

int copy_change_begin(struct copy *c, struct copy_change *change, uint64_t offset_bytes, uint64_t len_bytes,
		      unsigned flags)
{
	const uint32_t tag = flags >> REPLICA_TAG_SHIFT & RECENT_TAG_MASK;
	bool caches = true;
	const int err = vol_recent_add(copy_top(c), offset_bytes, len_bytes, tag, &caches);
	change->is_numbered = tag && !err;
	change->is_resync = !tag && !err && !c->fresh;
	/* Without the flag, the loss of a cached change would go unnoticed. The primary sees to that only for those that it numbers. */
	change->is_durable = (flags & VOL_FUA) || !caches;
	return err == OXE_NOENT ? 0 : err;
}

int copy_change_end(struct copy *c, const struct copy_change *change, int err)
{
	if (change->is_numbered)
		return err;
	c->unnumbered.changes++;
	return err || !change->is_durable ? err : copy_settle(c, &c->unnumbered);
}

int copy_settle(struct copy *c, struct unsettled_count *count)
{
	const uint64_t changes = count->changes;
	const int err = count->settled < changes ? vol_settle(c->vol) : 0;
	if (!err)
		count->settled = u64_max(count->settled, changes);
	return err;
}

/* ---- as regions ---- */

static int regions_listed(const struct copy *c, struct vol *vol, struct replica_regions *regions,
			  bool *has_rejections)
{
	const uint64_t size_bytes = vol_info(copy_top(c))->size_bytes;
	struct recent_list list;
	const int err = vol_recent_read(vol, NULL, &list);
	for (size_t i = 0; i < list.count; i++) {
		const struct recent_entry *e = &list.entries[i];
		regions_add_range(regions, c->note.shift, recent_begin_bytes(e),
				  u64_min(recent_begin_bytes(e) + recent_len_bytes(e), size_bytes));
		*has_rejections |= recent_is_rejection(e);
	}
	free(list.entries);
	return err;
}

int copy_list_lost_power(struct copy *c)
{
	bool caches = false;
	int err = vol_recent_add(copy_top(c), 0, 0, 0, &caches);
	if (!err && caches)
		regions_add_range(&c->note.may_lack, c->note.shift, 0, vol_info(copy_top(c))->size_bytes);
	else if (!err)
		err = regions_listed(c, copy_top(c), &c->note.may_lack, &(bool){false});
	regions_or(&c->note.intents, &c->note.may_lack);
	return err == OXE_NOENT ? 0 : err;
}

static bool has_list(struct vol *vol)
{
	return vol_recent_add(vol, 0, 0, 0, &(bool){false}) == 0;
}

void copy_lacks_end(struct copy *c)
{
	if (!c->fresh && has_list(c->vol))
		regions_subtract(&c->note.intents, &c->note.may_lack);
	c->note.may_lack = (struct replica_regions){{0}};
}

/* The last region stays, because a replica that lacks nothing counts as having kept its cache. */
void copy_lacks_end_below(struct copy *c, uint64_t offset_bytes)
{
	const struct replica_regions lacking = c->note.may_lack;
	if (c->fresh || has_list(c->vol))
		return;
	uint32_t left = regions_count(&lacking);
	regions_for_each (region, &lacking) {
		if (region >= offset_bytes >> c->note.shift || left-- == 1)
			break;
		regions_remove(&c->note.may_lack, region);
	}
}

int copy_list_tell(const struct copy *c, struct replica_state *out)
{
	if (!c->vol)
		return 0;
	if (!c->fresh && has_list(c->vol)) /* what it has lost is in the lists of the others */
		regions_subtract(&out->intents, &out->may_lack);
	int err = regions_listed(c, copy_top(c), &out->intents, &out->has_rejections);
	out->has_list = !err;
	if (c->fresh && (!err || err == OXE_NOENT))
		err = regions_listed(c, c->vol, &out->intents, &(bool){false});
	return err == OXE_NOENT ? 0 : err;
}

int copy_list_end(struct copy *c)
{
	const int err = vol_recent_add(copy_top(c), 0, 0, 0, &(bool){false});
	return err == OXE_NOENT ? 0 : vol_settle(c->vol) ?: vol_recent_end(copy_top(c), false);
}

/* ---- the verbs ---- */

static int list_cut(struct copy *c, const struct replica_cut *cut)
{
	struct vol *top = copy_top(c);
	const uint32_t flags = le32_get(cut->flags);
	bool cached = false;
	if (le64_get(cut->number) >= RECENT_NUMBER_END)
		return OXE_INVAL;
	const bool had_list = has_list(top);
	/* The flag, or the intents that the list replaces, tell of cached writes. The order of the journal says nothing about their data. */
	int err = had_list || regions_empty(&c->note.intents) ? 0 : vol_settle(top);
	err = err ?: vol_recent_begin(top, cut->regions.bits, REPLICA_REGIONS, c->note.shift);
	err = err ?: vol_recent_add(top, 0, 0, 0, &cached);
	if (!err && cached && !(flags & REPLICA_CUT_CACHES))
		err = vol_settle(top);
	err = err
		      ?: vol_recent_cut(top, le64_get(cut->floor), le64_get(cut->number),
					flags & REPLICA_CUT_CACHES, flags & REPLICA_CUT_FLUSH);
	if (!err && (flags & REPLICA_CUT_FLUSH))
		err = copy_settle(c, &c->unnumbered);

	struct replica_regions intents = c->note.may_lack;
	if (c->fresh)
		regions_or(&intents, &c->left);
	if (err || memcmp(&intents, &c->note.intents, sizeof(intents)) == 0)
		return err;
	c->note.intents = intents;
	return copy_note_store(c);
}

int local_list_cut(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	return call_enter(l) ?: call_leave(l, list_cut(l->copy, call->in), true);
}

int local_list_keep(struct replica *r, const struct replica_call *call)
{
	struct local *l = local_of(r);
	struct copy *c = l->copy;
	int err = control_enter(l);
	if (err)
		return err;
	if (!c->fresh && !copy_has_layer(c, call->id, true))
		err = vol_recent_keep(c->vol, call->id);
	return control_leave(l, err == OXE_NOENT ? 0 : err, true);
}

int local_list_read(struct replica *r, const struct replica_call *call)
{
	struct recent_entry *entries = call->out;
	struct local *l = local_of(r);
	struct copy *c = l->copy;
	struct recent_list list = {0};
	int err = call_enter(l);
	*call->count = 0;
	if (err)
		return err;
	if (call->id && c->fresh)
		err = c->note.fill_begun || copy_has_layer(c, call->id, true)
			      ? OXE_NOENT
			      : vol_recent_read(c->vol, NULL, &list);
	else
		err = vol_recent_read(copy_top(c), call->id, &list);
	if (call->number < list.count) {
		*call->count = u64_min(list.count - call->number, REPLICA_LIST_PIECE);
		memcpy(entries, list.entries + call->number, *call->count * sizeof(*entries));
	}
	free(list.entries);
	return call_leave(l, err, false);
}
