/* checksum_state.c: whether a block is right, unverified or damaged (C5 to C7, C9), and the marks in its page that remember it. */
#include "data/store/format3/checksum_impl.h"

#define EVIDENCE_PAGES_MAX 1024u /* 4 MiB, for up to 4 GiB of data: more than a disk caches */

static_assert(CHECKSUM_PAGE_CLUSTERS <= 64, "a mark has six bits for its cluster");

static uint8_t place_of(uint32_t cluster, enum checksum_mark_kind kind)
{
	return (uint8_t)(cluster % CHECKSUM_PAGE_CLUSTERS + 64 * kind);
}

bool checksum_block_is_marked(const struct checksum_page *p, uint32_t cluster, unsigned block,
			      enum checksum_mark_kind kind)
{
	for (const struct checksum_mark_disk *m = p->image->marks; m < p->image->marks + CHECKSUM_MARKS; m++)
		if (m->place == place_of(cluster, kind) && le16_get(m->mask) >> block & 1)
			return true;
	return false;
}

bool checksum_block_mark_in_page(struct checksum_page *p, uint32_t cluster, unsigned block,
				 enum checksum_mark_kind kind)
{
	struct checksum_mark_disk *chosen = NULL;
	assert(kind != CHECKSUM_MARK_FREE);
	for (struct checksum_mark_disk *m = p->image->marks; m < p->image->marks + CHECKSUM_MARKS; m++)
		if (m->place == place_of(cluster, kind) || (!chosen && !le16_get(m->mask)))
			chosen = m;
	if (!chosen)
		return false;
	chosen->place = place_of(cluster, kind);
	chosen->mask = le16_of((uint16_t)(le16_get(chosen->mask) | 1u << block));
	checksum_page_dirty(p);
	return true;
}

bool checksum_block_mark(struct checksum_page *p, uint32_t cluster, unsigned block,
			 enum checksum_mark_kind kind)
{
	if (checksum_block_is_marked(p, cluster, block, kind))
		return true;
	if (!checksum_block_mark_in_page(p, cluster, block, kind))
		return false;
	checksum_journal_bypass(p->cs);
	return true;
}

bool checksum_page_has_marks(const struct checksum_page *p)
{
	static const struct checksum_mark_disk none[CHECKSUM_MARKS];
	return memcmp(p->image->marks, none, sizeof(none)) != 0;
}

void checksum_block_unmark(struct checksum_page *p, uint32_t cluster, unsigned block)
{
	if (likely(!checksum_page_has_marks(p)))
		return;
	for (struct checksum_mark_disk *m = p->image->marks; m < p->image->marks + CHECKSUM_MARKS; m++) {
		if (m->place == place_of(cluster, CHECKSUM_MARK_DAMAGED) && le16_get(m->mask) >> block & 1)
			checksum_journal_bypass(p->cs); /* a replay keeps such a mark */
		if (m->place % 64 == cluster % CHECKSUM_PAGE_CLUSTERS)
			m->mask = le16_of((uint16_t)(le16_get(m->mask) & ~(1u << block)));
		if (!le16_get(m->mask))
			m->place = CHECKSUM_MARK_FREE;
	}
}

static struct checksum_evidence *evidence_find(const struct checksum_page *p)
{
	struct checksum_evidence *e;
	list_for_each (e, &p->cs->evidence, link)
		if (e->page_index == p->index)
			return e;
	return NULL;
}

uint32_t checksum_block_evidence(const struct checksum_page *p, uint32_t cluster, unsigned block)
{
	const uint32_t sum = checksum_page_sum(p, cluster, block);
	const struct checksum_evidence *e = sum == CHECKSUM_INTERRUPTED ? evidence_find(p) : NULL;
	return e ? e->sums[cluster % CHECKSUM_PAGE_CLUSTERS][block] ?: sum : sum;
}

void checksum_evidence_keep(struct checksum_page *p, uint32_t cluster, unsigned block, uint32_t sum)
{
	struct checksums *cs = p->cs;
	struct checksum_evidence *e = evidence_find(p);
	if (!e && sum != CHECKSUM_INTERRUPTED && cs->evidence_count < EVIDENCE_PAGES_MAX) {
		e = mem_zalloc(sizeof(*e));
		e->page_index = p->index;
		list_add_tail(&cs->evidence, &e->link);
		cs->evidence_count++;
	}
	if (e)
		e->sums[cluster % CHECKSUM_PAGE_CLUSTERS][block] = sum;
}

bool checksum_block_is_in_doubt(const struct checksum_page *p, uint32_t cluster, unsigned block)
{
	return checksum_page_sum(p, cluster, block) == CHECKSUM_INTERRUPTED ||
	       regions_have(&p->cs->suspect, region_of_page(p->cs, p->index)) ||
	       (checksum_page_has_marks(p) &&
		checksum_block_is_marked(p, cluster, block, CHECKSUM_MARK_UNVERIFIED));
}

enum block_state checksum_block_state(const struct checksum_page *p, uint32_t cluster, unsigned block,
				      uint32_t found)
{
	const struct checksums *cs = p->cs;
	const uint32_t expected = checksum_page_sum(p, cluster, block);
	assert(p->pins && !p->is_loading && cluster / CHECKSUM_PAGE_CLUSTERS == p->index);
	if (found == expected)
		return BLOCK_RIGHT;
	if (checksum_block_is_marked(p, cluster, block, CHECKSUM_MARK_DAMAGED))
		return BLOCK_DAMAGED;
	if (expected == CHECKSUM_UNKNOWN && p->index >= cs->summed_pages)
		return BLOCK_RIGHT;
	if (checksum_is_placeholder(found))
		return BLOCK_DAMAGED;
	return checksum_block_is_in_doubt(p, cluster, block) ? BLOCK_UNVERIFIED : BLOCK_DAMAGED;
}
