/* sources.c: whose version of a block counts, where the replicas may differ. */
#include "data/replication/changes/private.h"

uint32_t sources_whole(const struct mirror *m, uint32_t region)
{
	uint32_t set = 0;
	for_each_replica (r, m, m->set->in_sync)
		set |= regions_has(&r->trust->may_lack, region) ? 0 : r->bit;
	return set;
}

/* Of two replicas that both lost power, the one that was flushed last while it still had everything has every
 * write that must survive (V11). Where that is equal or not known, the one that was off first has the newest. */
static bool is_better_source(const struct mirror_replica *r, const struct mirror_replica *than)
{
	if (r->marks->is_known && than->marks->is_known && r->marks->whole_mark != than->marks->whole_mark)
		return r->marks->whole_mark > than->marks->whole_mark;
	return r->trust->lost_nth < than->trust->lost_nth;
}

struct mirror_replica *source_best(const struct mirror *m, uint32_t except)
{
	struct mirror_replica *best = NULL;
	for_each_replica (r, m, m->set->in_sync & ~except)
		if (!best || is_better_source(r, best))
			best = r;
	return best && session_is_open(best) ? best : NULL;
}

uint32_t sources_next(const struct mirror *m, uint64_t offset_bytes, uint32_t tried)
{
	const uint32_t region = region_of(m, offset_bytes);
	if (!region_is_unsettled(m, region))
		return m->set->in_sync & ~tried;
	const uint32_t whole = sources_whole(m, region);
	const struct mirror_replica *best = whole ? NULL : source_best(m, tried);
	return best ? best->bit : whole & ~tried;
}

uint32_t sources_all(const struct mirror *m, uint64_t offset_bytes)
{
	const uint32_t region = region_of(m, offset_bytes);
	return (region_is_unsettled(m, region) ? sources_whole(m, region) : 0) ?: m->set->in_sync;
}

/* ---- by the lists (rules 5 and 6) ---- */

/* How far a replica has got with one block. */
struct standing {
	uint64_t
		rank; /* twice the number of its last write; odd if it has that write, and even if it is the first it lacks */
	bool is_rejected;
	bool may_be_further; /* an entry without a number follows, such as that of a region */
};

static struct standing standing_of(const struct mirror_replica *r, uint64_t offset_bytes)
{
	const struct recent_list *list = &changes_of(r->m)->gathered->lists[replica_index(r)];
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

bool sources_may_be_ranked(const struct mirror *m)
{
	return changes_of(m)->gathered != NULL;
}

struct mirror_replica *source_newest(struct mirror_replica *source, uint64_t offset_bytes, uint32_t except)
{
	const struct mirror *m = source->m;
	const uint32_t region = region_of(m, offset_bytes);
	if (!sources_may_be_ranked(m) || !region_is_unsettled(m, region))
		return NULL;
	const struct standing first = standing_of(source, offset_bytes);
	const bool all_may_lack = regions_has(&source->trust->may_lack, region);
	if (unsettled_source(m, region) && !first.is_rejected)
		return NULL; /* it has refused the newest write */

	struct standing best = first;
	bool differ = false;
	bool is_underrated = false; /* the best is a good source that may be further than its rank */
	for_each_replica (r, m, m->set->in_sync & ~except) {
		const struct standing s = standing_of(r, offset_bytes);
		const bool may_lack = regions_has(&r->trust->may_lack, region), is_ahead = s.rank > best.rank;
		const bool has_all = !s.is_rejected && !(may_lack && replica_is_owed_block(r, offset_bytes));
		/* One that lost power is owed no cached write here, but may have the flushed one that the source rejected. */
		const bool is_as_good = has_all && (!may_lack || all_may_lack || s.may_be_further);
		const bool has_all_of_source = first.is_rejected && best.rank && is_ahead && !is_underrated;
		/* The source may have lost that entry with the end of its journal. */
		const bool has_later_write = has_all && is_ahead && s.rank % 2;
		differ |= s.rank != first.rank || s.is_rejected != first.is_rejected;
		if (has_all_of_source || (is_as_good && best.is_rejected) || has_later_write) {
			source = r;
			best = s;
			is_underrated = is_as_good && s.may_be_further;
		}
	}
	return differ ? source : NULL;
}
