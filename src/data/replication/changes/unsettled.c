/*
 * unsettled.c: the regions in which the replicas may differ now, narrowed by their lists.
 *
 * Whatever adds to them behind a comparison's back tells that comparison: by is_marked_again for one region, and
 * by trust->generation for all.
 */
#include "data/replication/changes/private.h"

static struct gathered *gathered_get(struct mirror *m)
{
	struct changes_private *c = changes_of(m);
	return c->gathered ?: (c->gathered = mem_zalloc(sizeof(*c->gathered)));
}

void gathered_free(struct mirror *m)
{
	struct gathered *g = changes_of(m)->gathered;
	if (!g)
		return;
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++)
		free(g->lists[i].entries);
	free(g->extents.extents);
	free(g);
	changes_of(m)->gathered = NULL;
}

/* ---- they grow ---- */

static void region_add(struct mirror *m, uint32_t region, const struct mirror_replica *source)
{
	struct changes_private *c = changes_of(m);
	regions_add(&c->pub.unsettled, region);
	regions_add(&gathered_get(m)->exempt, region);
	c->pub.is_marked_again |=
		region >= c->compared_first && region - c->compared_first < c->compared_count;
	if (!c->sources && source)
		c->sources = mem_zalloc(REPLICA_REGIONS);
	if (c->sources)
		c->sources[region] = source ? (uint8_t)source->bit : 0;
}

void unsettled_mark(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes,
		    const struct mirror_replica *source)
{
	for (uint32_t region = region_of(m, offset_bytes);
	     region <= region_of(m, offset_bytes + len_bytes - 1); region++)
		region_add(m, region, source);
	mirror_kick(m);
}

void unsettled_mark_damage(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	unsettled_mark(m, offset_bytes, len_bytes, NULL);
	gathered_get(m)->has_damage = true;
}

uint32_t unsettled_source(const struct mirror *m, uint32_t region)
{
	return changes_of(m)->sources ? changes_of(m)->sources[region] : 0;
}

bool unsettled_prefer(struct mirror *m, uint32_t region, const struct mirror_replica *source)
{
	if (unsettled_source(m, region) == source->bit)
		return true;
	region_add(m, region, source);
	return false;
}

/* Each replica counts in regions of its own size. Nothing is added until the volume's size is known. */
void unsettled_mark_lacking(struct mirror *m, uint32_t set)
{
	for_each_replica (r, m, set) {
		const unsigned shift = replica_region_shift(r->session->state.size_bytes);
		regions_for_each (theirs, &r->trust->may_lack)
			regions_add_range(&changes_of(m)->pub.unsettled, region_shift(m),
					  (uint64_t)theirs << shift,
					  u64_min((uint64_t)(theirs + 1) << shift, volume_size(m)));
	}
	mirror_kick(m);
}

/* ---- the lists narrow them ---- */

int list_fetch(struct mirror_replica *r, const struct uuid *layer_id, struct recent_list *list,
	       struct extent_list *extents)
{
	int err = session_is_open(r) ? 0 : OXE_CLOSED;
	list->count = 0;
	for (size_t count = REPLICA_LIST_PIECE; !err && count == REPLICA_LIST_PIECE;) {
		list->entries = mem_realloc(list->entries, (list->count + count) * sizeof(*list->entries));
		err = session_call(
			r, call_list_read(layer_id, list->count, list->entries + list->count, &count));
		if (!err && list->count + count > RECENT_ENTRIES_MAX)
			err = OXE_PROTO;
		list->count = err ? 0 : list->count + count;
	}
	list->entries = mem_realloc(list->entries, (list->count + 1) * sizeof(*list->entries));
	for (const struct recent_entry *e = list->entries; e < list->entries + list->count; e++)
		if (recent_len_bytes(e))
			extent_list_add(extents, recent_begin_bytes(e), recent_len_bytes(e));
	return err;
}

bool lists_gather(struct mirror *m)
{
	struct changes_private *c = changes_of(m);
	const uint64_t sessions = sessions_sum(m, m->set->active);
	struct gathered *g = mem_zalloc(sizeof(*g));
	bool has_all = true, has_answers = true;
	assert(gate_is_held(m));
	for_each_replica (r, m, has_answers ? m->set->active : 0) {
		struct recent_list *list = &g->lists[replica_index(r)];
		const int err = list_fetch(r, NULL, list, &g->extents);
		/* While lists are kept, only a replica that has just begun or ended its rebuild has none, and it has had no
		 * write since. */
		has_all &= !err || (err == OXE_NOENT && c->pub.has_lists);
		if (err && err != OXE_NOENT)
			has_answers =
				!call_is_lost(err) &&
				!replica_fail(r, err, "the replica did not return its list of recent writes");
		for (size_t i = 0; i < list->count; i++)
			c->lists.number = u64_max(c->lists.number, le64_get(list->entries[i].rank) / 2);
	}

	/* The list of a replica that has left meanwhile still counts: a rebuild may have copied its version. */
	const struct gathered *old = gathered_get(m);
	g->exempt = old->exempt;
	g->has_damage = old->has_damage;
	extent_list_append(&g->extents, &old->extents);
	extent_list_merge(&g->extents);
	gathered_free(m);
	c->gathered = g;
	if (!has_answers || !sessions_last(m, m->set->active, sessions))
		return false;

	for (uint32_t i = 0; i < g->extents.count; i++)
		regions_add_range(&g->narrowed, region_shift(m), g->extents.extents[i].begin_bytes,
				  u64_min(g->extents.extents[i].end_bytes, volume_size(m)));
	if (!has_all)
		regions_or(&g->exempt, &c->pub.unsettled);
	regions_for_each (region, &c->pub.unsettled)
		if (!regions_has(&g->exempt, region))
			regions_remove(&c->pub.unsettled, region);
	regions_or(&c->pub.unsettled, &g->narrowed);
	trust_comparisons_void(m);
	c->pub.must_gather = false;
	if (!has_unsettled(m))
		gathered_free(m);
	return true;
}

struct block_range unsettled_next(const struct mirror *m, uint64_t begin_bytes, uint64_t end_bytes)
{
	const struct gathered *g =
		m->changes->has_lists && !m->changes->must_gather ? changes_of(m)->gathered : NULL;
	const unsigned shift = region_shift(m);
	for (uint64_t at = begin_bytes, next; at < end_bytes; at = next) {
		const uint32_t region = region_of(m, at);
		next = u64_min(((at >> shift) + 1) << shift, end_bytes);
		if (!region_is_unsettled(m, region))
			continue;
		if (!g || !regions_has(&g->narrowed, region) || regions_has(&g->exempt, region))
			return (struct block_range){at, next};
		const uint32_t i = extent_list_find(&g->extents, at);
		if (i < g->extents.count && g->extents.extents[i].begin_bytes < next)
			return (struct block_range){u64_max(at, g->extents.extents[i].begin_bytes),
						    u64_min(next, g->extents.extents[i].end_bytes)};
	}
	return (struct block_range){end_bytes, end_bytes};
}

/* ---- they shrink ---- */

void changes_compare_begin(struct mirror *m, uint32_t first, uint32_t count)
{
	struct changes_private *c = changes_of(m);
	assert(count > 0 && first + count <= REPLICA_REGIONS);
	c->compared_first = first;
	c->compared_count = count;
	c->pub.is_marked_again = false;
}

void changes_region_settled(struct mirror *m, uint32_t region)
{
	struct changes_private *c = changes_of(m);
	regions_remove(&c->pub.unsettled, region);
	if (c->sources)
		c->sources[region] = 0;
	marks_recent_add(m, 0, 0);
	changes_own_write(m);
	if (!has_unsettled(m))
		gathered_free(m);
}
