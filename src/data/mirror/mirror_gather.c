/*
 * mirror_gather.c: what the replicas' recent lists say: where a resync or a returning replica is compared (V6), and whose version wins (V19).
 *
 * Lists only narrow regions. Wherever one is missing, the regions are compared whole.
 */
#include "data/mirror/mirror_impl.h"

struct narrowing {
	struct replica_regions narrowed; /* in these only the extents are unsettled */
	struct replica_regions exempt;
	bool has_damage;
	struct extent_list extents;
	struct recent_list lists[VIEW_REPLICAS_MAX]; /* no replica is added or removed during a resync */
};

/* Also adds its ranges to `extents`. OXE_CLOSED: the replica did not answer. */
static int list_fetch(struct copy *c, const struct uuid *layer_id, struct recent_list *list,
		      struct extent_list *extents)
{
	const uint64_t session = c->session_number;
	int err = c->session == MIRROR_OPEN ? 0 : OXE_CLOSED;
	list->count = 0;
	for (size_t count = REPLICA_LIST_PIECE; !err && count == REPLICA_LIST_PIECE;) {
		list->entries = mem_realloc(list->entries, (list->count + count) * sizeof(*list->entries));
		err = c->state.can_list
			      ? replica_run(c->replica, call_list_read(layer_id, list->count,
								       list->entries + list->count, &count))
			      : OXE_UNSUPPORTED;
		if (!mirror_copy_answered(c, session, err) || session != c->session_number)
			err = OXE_CLOSED;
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

/* ---- a resync ---- */

static struct narrowing *narrowing_get(struct mirror *m)
{
	if (!m->lists.found)
		m->lists.found = mem_zalloc(sizeof(*m->lists.found));
	return m->lists.found;
}

void mirror_narrowing_end(struct mirror *m)
{
	struct narrowing *n = m->lists.found;
	if (!n)
		return;
	for (uint32_t i = 0; i < VIEW_REPLICAS_MAX; i++)
		free(n->lists[i].entries);
	free(n->extents.extents);
	free(n);
	m->lists.found = NULL;
}

void mirror_narrowing_exempt(struct mirror *m, uint32_t region)
{
	regions_add(&narrowing_get(m)->exempt, region);
}

void mirror_narrowing_damage_note(struct mirror *m)
{
	narrowing_get(m)->has_damage = true;
}

bool mirror_lists_gather(struct mirror *m)
{
	struct mirror_lists *l = &m->lists;
	if (!l->must_gather)
		return true;
	const uint32_t in_view = mirror_copies_in_view(m);
	const uint64_t sessions = mirror_sessions_sum(m, in_view);
	struct narrowing *n = mem_zalloc(sizeof(*n));
	bool has_all = true, has_answers = true;
	assert(!m->serves && m->inside == 0);
	for (uint32_t i = 0; has_answers && i < m->view.replica_count; i++) {
		const int err =
			in_view >> i & 1 ? list_fetch(m->copies[i], NULL, &n->lists[i], &n->extents) : 0;
		/* While lists are kept, only a replica that has just begun or ended its rebuild has none, and it has had no write since. */
		has_all &= !err || (err == OXE_NOENT && l->is_on);
		if (err && err != OXE_NOENT && err != OXE_UNSUPPORTED)
			has_answers =
				err != OXE_CLOSED &&
				!mirror_copy_fail(m->copies[i], err,
						  "the replica did not return its list of recent writes");
		for (size_t k = 0; k < n->lists[i].count; k++)
			mirror_lists_number_seen(m, le64_get(n->lists[i].entries[k].rank) / 2);
	}

	/* The list of a replica that has left meanwhile still counts: a rebuild may have copied its version. */
	const struct narrowing *old = narrowing_get(m);
	n->exempt = old->exempt;
	n->has_damage = old->has_damage;
	for (uint32_t i = 0; i < old->extents.count; i++)
		extent_list_add(&n->extents, old->extents.extents[i].begin_bytes,
				old->extents.extents[i].end_bytes - old->extents.extents[i].begin_bytes);
	extent_list_merge(&n->extents);
	mirror_narrowing_end(m);
	l->found = n;
	if (!has_answers || !mirror_sessions_have_lasted(m, in_view, sessions))
		return false;

	for (uint32_t i = 0; i < n->extents.count; i++)
		regions_add_range(&n->narrowed, replica_region_shift(m->size_bytes),
				  n->extents.extents[i].begin_bytes,
				  u64_min(n->extents.extents[i].end_bytes, m->size_bytes));
	if (!has_all)
		regions_or(&n->exempt, &m->unsettled);
	mirror_unsettled_narrow(m, &n->exempt, &n->narrowed);
	mirror_lists_gathered(m);
	if (regions_empty(&m->unsettled))
		mirror_narrowing_end(m);
	return true;
}

struct recent_extent mirror_unsettled_next(const struct mirror *m, uint64_t begin_bytes, uint64_t end_bytes)
{
	const struct narrowing *n = m->lists.is_on && !m->lists.must_gather ? m->lists.found : NULL;
	const unsigned shift = replica_region_shift(m->size_bytes);
	for (uint64_t at = begin_bytes, next; at < end_bytes; at = next) {
		const uint32_t region = region_of(m, at);
		next = u64_min(((at >> shift) + 1) << shift, end_bytes);
		if (!regions_has(&m->unsettled, region))
			continue;
		if (!n || !regions_has(&n->narrowed, region) || regions_has(&n->exempt, region))
			return (struct recent_extent){at, next};
		const uint32_t i = extent_list_find(&n->extents, at);
		if (i < n->extents.count && n->extents.extents[i].begin_bytes < next)
			return (struct recent_extent){u64_max(at, n->extents.extents[i].begin_bytes),
						      u64_min(next, n->extents.extents[i].end_bytes)};
	}
	return (struct recent_extent){end_bytes, end_bytes};
}

/* ---- whose version ---- */

struct standing {
	uint64_t rank;
	bool is_rejected;
	bool may_be_further; /* an entry without a number follows, such as that of a region */
};

static struct standing standing_of(const struct copy *c, uint64_t offset_bytes)
{
	const struct recent_list *list = &c->m->lists.found->lists[__builtin_ctz(mirror_copy_bit(c))];
	bool may_be_further = false;
	for (size_t i = list->count; i-- > 0;) {
		const struct recent_entry *e = &list->entries[i];
		if (le64_get(e->rank) == RECENT_UNNUMBERED)
			may_be_further |= recent_covers(e, offset_bytes);
		else if (recent_covers(e, offset_bytes) || !recent_len_bytes(e))
			return (struct standing){le64_get(e->rank), recent_is_rejection(e), may_be_further};
	}
	return (struct standing){.may_be_further = may_be_further};
}

struct copy *mirror_newest_source(struct copy *source, uint64_t offset_bytes, uint32_t except)
{
	const struct mirror *m = source->m;
	const uint32_t region = region_of(m, offset_bytes);
	if (!m->lists.found || !regions_has(&m->unsettled, region))
		return NULL;
	const struct standing first = standing_of(source, offset_bytes);
	const bool all_may_lack = regions_has(&source->state.may_lack, region);
	if (m->settle_from && m->settle_from[region] && !first.is_rejected)
		return NULL; /* it has refused the newest write */
	if (!source->state.can_list && !all_may_lack)
		return NULL; /* it has every write, however far the lists of the others go */
	struct standing best = first;
	bool differ = false;
	bool is_underrated = false; /* the best is a good source that may be further than its rank */
	for (uint32_t set = mirror_copies_members(m) & ~except; set; set &= set - 1) {
		struct copy *c = m->copies[__builtin_ctz(set)];
		const struct standing s = standing_of(c, offset_bytes);
		const bool may_lack = regions_has(&c->state.may_lack, region), is_ahead = s.rank > best.rank;
		const bool has_all =
			!s.is_rejected && !(may_lack && mirror_copy_is_owed_block(c, offset_bytes));
		/* One that lost power is owed no cached write here, but may have the flushed one that the source has rejected. */
		const bool is_as_good = has_all && (!may_lack || all_may_lack || s.may_be_further);
		differ |= s.rank != first.rank || s.is_rejected != first.is_rejected;
		/* It has all that the source has; or it is as good a source, and has rejected nothing; or it has an entry that the source may have lost
		 * with the end of its journal. */
		if ((first.is_rejected && best.rank && is_ahead && !is_underrated) ||
		    (is_as_good && best.is_rejected) || (has_all && is_ahead && s.rank % 2)) {
			source = c;
			best = s;
			is_underrated = is_as_good && s.may_be_further;
		}
	}
	return differ ? source : NULL;
}

/* ---- a replica that leaves ---- */

bool mirror_lists_keep(struct mirror *m, const struct uuid *seal_id)
{
	struct request q = {.kind = REQUEST_LIST_KEEP, .layer_id = seal_id};
	bool is_departure = false;
	if (m->lists.found && m->lists.found->has_damage)
		return true; /* without kept lists, its return compares the regions that the view names */
	for (uint32_t i = 0; i < m->view.replica_count; i++) {
		is_departure |= uuid_equal(&m->view.replicas[i].seal_id, seal_id);
		q.pending |=
			(uint32_t)(m->view.replicas[i].role == VIEW_MEMBER && m->copies[i]->state.can_list)
			<< i;
	}
	if (is_departure && q.pending)
		mirror_request_ask(m, &q, q.pending);
	return !is_departure || !q.pending;
}

/* Its own list and that of one member tell where it differs from that member's layer. Where the members' layers differ, their resync has written
 * to a later one of each. */
bool mirror_departure_fetch(struct copy *c)
{
	struct mirror *m = c->m;
	const uint64_t epoch = m->view.epoch, departures = m->departures, session = c->session_number;
	struct departure d = {
		.seal_id = mirror_copy_entry(c)->seal_id, .mark = m->progress.floor, .is_listed = true};
	struct recent_list list = {0};
	if (uuid_is_nil(&d.seal_id) || !c->state.can_list ||
	    (c->departure.is_listed && uuid_equal(&c->departure.seal_id, &d.seal_id)))
		return false;
	bool has_one = false, has_all = true,
	     is_known = regions_empty(&m->unsettled) && list_fetch(c, &d.seal_id, &list, &d.list) == 0;
	for (uint32_t i = 0; is_known && i < m->view.replica_count; i++) {
		if (m->view.replicas[i].role != VIEW_MEMBER)
			continue;
		struct copy *member = mirror_copy_hold(m->copies[i]);
		const bool has_list = list_fetch(member, &d.seal_id, &list, &d.list) == 0;
		has_one |= has_list;
		has_all &= has_list;
		mirror_copy_release(member);
	}
	free(list.entries);
	if (!has_one || epoch != m->view.epoch || departures != m->departures ||
	    session != c->session_number) {
		free(d.list.extents);
		return false;
	}
	extent_list_merge(&d.list);
	mirror_departure_set(c, d);
	return has_all;
}
