/* cow_leaf.c: see cow_leaf.h. Entries differ in length, so they are searched from the front. */
#include "data/store/cow/cow_leaf.h"

#define HEAD_BYTES sizeof(struct leaf_entry_disk)
#define RUN_BYTES  (HEAD_BYTES + sizeof(le32))
#define DATA_BYTES(blocks, addresses)                                                                        \
	(HEAD_BYTES + (blocks) * sizeof(le32) + (addresses) * sizeof(struct address_disk))
#define ENTRY_BYTES_MAX DATA_BYTES(COW_BLOCKS, COW_BLOCKS)
#define GROWTH_BYTES	(ENTRY_BYTES_MAX + 2 * RUN_BYTES)
#define ROOMY_BYTES	(PAGE_PAYLOAD_BYTES - sizeof(le16) - GROWTH_BYTES)
static_assert(24 * ENTRY_BYTES_MAX <= ROOMY_BYTES, "a leaf that cannot be split has room");

static const struct cow_entry undefined;

void entry_copy(struct cow_entry *to, const struct cow_entry *from, uint16_t mask)
{
	to->defined = (uint16_t)((to->defined & ~mask) | (from->defined & mask));
	to->zero = (uint16_t)((to->zero & ~mask) | (from->zero & mask));
	to->lost = (uint16_t)((to->lost & ~mask) | (from->lost & mask));
	FOR_EACH_BLOCK (b, entry_data(from) & mask) {
		to->sum[b] = from->sum[b];
		to->address[b] = from->address[b];
	}
}

bool entry_is_contiguous(const struct cow_entry *e)
{
	FOR_EACH_BLOCK (b, entry_data(e)) {
		const unsigned first = (unsigned)__builtin_ctz(entry_data(e));
		if (e->address[b] != e->address[first] + (b - first))
			return false;
	}
	return true;
}

/* ---- one entry ---- */

static const struct leaf_entry_disk *stored_at(const struct leaf_disk *leaf, size_t offset_bytes)
{
	return (const void *)(leaf->entries + offset_bytes);
}

static uint64_t stored_end(const struct leaf_entry_disk *d)
{
	return (uint64_t)le32_get(d->index) +
	       (d->len_bytes == RUN_BYTES ? le32_get(*(const le32 *)(d + 1)) : 1);
}

static void decode(const struct leaf_entry_disk *restrict d, struct cow_entry *restrict e)
{
	e->defined = le16_get(d->defined);
	e->zero = le16_get(d->zero);
	e->lost = le16_get(d->lost);
	const uint16_t data = entry_data(e);
	const le32 *sum = (const void *)(d + 1);
	const struct address_disk *address = (const void *)(sum + mask_count(data));
	const bool is_contiguous = d->len_bytes == DATA_BYTES(mask_count(data), 1);
	if (data == UINT16_MAX) { /* the usual entry, in loops that the compiler can unroll */
		for (unsigned b = 0; b < COW_BLOCKS; b++)
			e->sum[b] = le32_get(sum[b]);
		for (unsigned b = 0; b < COW_BLOCKS; b++)
			e->address[b] = is_contiguous ? address_get(address) + b : address_get(address + b);
		return;
	}
	FOR_EACH_BLOCK (b, data) {
		e->sum[b] = le32_get(*sum++);
		e->address[b] = is_contiguous ? address_get(address) + (b - (unsigned)__builtin_ctz(data))
					      : address_get(address++);
	}
}

/* Returns its length: 0 if it defines nothing. */
static size_t encode(uint8_t *to, uint32_t index, uint32_t end, const struct cow_entry *e)
{
	struct leaf_entry_disk *d = (void *)to;
	const uint16_t data = entry_data(e);
	if (!e->defined || index >= end)
		return 0;
	assert(!data || end == index + 1);
	le32 *sum = (void *)(d + 1);
	if (!data)
		*sum++ = le32_of(end - index);
	FOR_EACH_BLOCK (b, data)
		*sum++ = le32_of(e->sum[b]);
	struct address_disk *address = (void *)sum;
	FOR_EACH_BLOCK (b, entry_is_contiguous(e) ? data & (0u - data) : data)
		*address++ = address_of(e->address[b]);
	*d = (struct leaf_entry_disk){le32_of(index), le16_of(e->defined), le16_of(e->zero), le16_of(e->lost),
				      (uint8_t)((uint8_t *)address - to)};
	return d->len_bytes;
}

/* ---- reading ---- */

const char *leaf_fault(const struct leaf_disk *leaf, uint64_t first_index, uint64_t first_address,
		       uint64_t end_address)
{
	const size_t used_bytes = le16_get(leaf->used_bytes);
	if (used_bytes > sizeof(leaf->entries))
		return "the entries are longer than the page";
	for (size_t at = 0; at < used_bytes; at += stored_at(leaf, at)->len_bytes) {
		const struct leaf_entry_disk *d = stored_at(leaf, at);
		struct cow_entry e;
		if (used_bytes - at < RUN_BYTES || d->len_bytes > used_bytes - at)
			return "an entry is cut off";
		const unsigned count = mask_count(le16_get(d->defined) & (uint16_t)~le16_get(d->zero));
		if (count ? d->len_bytes != DATA_BYTES(count, 1) && d->len_bytes != DATA_BYTES(count, count)
			  : d->len_bytes != RUN_BYTES)
			return "an entry has the wrong length";
		decode(d, &e);
		if (!e.defined || (e.zero & ~e.defined) || (e.lost & ~e.zero))
			return "the masks of an entry disagree";
		if (le32_get(d->index) < first_index || stored_end(d) == le32_get(d->index) ||
		    stored_end(d) > COW_INDEX_END)
			return "the entries are out of order";
		first_index = stored_end(d);
		FOR_EACH_BLOCK (b, entry_data(&e))
			if (e.address[b] < first_address || e.address[b] >= end_address)
				return "a block lies outside the pool";
	}
	return NULL;
}

/* The offset of the first entry that ends after `index`. */
static size_t seek(const struct leaf_disk *leaf, uint32_t index)
{
	const size_t used_bytes = le16_get(leaf->used_bytes);
	size_t at = 0, last = 0;
	/* Each step needs the one before, so the misses of a cold leaf would come one after another. */
#pragma GCC unroll 8
	for (size_t ahead = 0; ahead < used_bytes; ahead += CACHE_LINE)
		__builtin_prefetch(leaf->entries + ahead);
	for (; at < used_bytes && le32_get(stored_at(leaf, at)->index) <= index;
	     at += stored_at(leaf, at)->len_bytes)
		last = at;
	return at && stored_end(stored_at(leaf, last)) > index ? last : at;
}

uint32_t leaf_find(const struct leaf_disk *leaf, uint32_t index, struct cow_entry *out)
{
	const size_t at = seek(leaf, index);
	const struct leaf_entry_disk *d = stored_at(leaf, at);
	entry_clear(out);
	if (at == le16_get(leaf->used_bytes))
		return COW_INDEX_END;
	if (le32_get(d->index) > index)
		return le32_get(d->index);
	decode(d, out);
	return (uint32_t)stored_end(d);
}

uint32_t leaf_end(const struct leaf_disk *leaf)
{
	const struct leaf_entry_disk *last = NULL;
	for (size_t at = 0; at < le16_get(leaf->used_bytes); at += last->len_bytes)
		last = stored_at(leaf, at);
	return last ? (uint32_t)u64_div_up(stored_end(last), LEAF_CLUSTERS) : 0;
}

bool leaf_next(const struct leaf_disk *leaf, struct leaf_cursor *c)
{
	if (c->offset_bytes >= le16_get(leaf->used_bytes))
		return false;
	const struct leaf_entry_disk *d = stored_at(leaf, c->offset_bytes);
	decode(d, &c->entry);
	c->index = le32_get(d->index);
	c->end = (uint32_t)stored_end(d);
	c->offset_bytes += d->len_bytes;
	return true;
}

/* ---- changing ---- */

bool leaf_has_room(const struct leaf_disk *leaf)
{
	return le16_get(leaf->used_bytes) <= NARROW(ROOMY_BYTES, LEAF_CLUSTERS * ENTRY_BYTES_MAX);
}

static bool runs_join(const struct cow_entry *a, const struct cow_entry *b)
{
	return !entry_data(a) && a->defined == b->defined && a->zero == b->zero && a->lost == b->lost;
}

void leaf_set(struct leaf_disk *leaf, uint32_t index, uint32_t end, const struct cow_entry *e)
{
	/* A run takes in the neighbours that it touches, if they are like it. */
	const uint32_t reach = e->defined && !entry_data(e);
	const size_t used_bytes = le16_get(leaf->used_bytes), from = seek(leaf, index ? index - reach : 0);
	struct leaf_cursor c = {.offset_bytes = from};
	uint8_t bytes[3 * ENTRY_BYTES_MAX];
	size_t len_bytes = 0;
	/* Nothing stays of an entry with data that is overwritten, so it is not decoded. */
	const struct leaf_entry_disk *old = stored_at(leaf, from);
	if (entry_data(e) && from < used_bytes && le32_get(old->index) == index &&
	    old->len_bytes != RUN_BYTES)
		c.offset_bytes += old->len_bytes;
	for (const uint32_t limit = end + reach; c.offset_bytes < used_bytes &&
						 le32_get(stored_at(leaf, c.offset_bytes)->index) < limit &&
						 leaf_next(leaf, &c);) {
		if (runs_join(e, &c.entry)) {
			index = (uint32_t)u64_min(index, c.index);
			end = (uint32_t)u64_max(end, c.end);
		}
		len_bytes += encode(bytes + len_bytes, c.index, index, &c.entry);
	}
	len_bytes += encode(bytes + len_bytes, index, end, e);
	len_bytes += encode(bytes + len_bytes, end, c.end, &c.entry);

	const size_t rest_bytes = used_bytes - c.offset_bytes, new_bytes = from + len_bytes + rest_bytes;
	assert(new_bytes <= sizeof(leaf->entries));
	if (new_bytes != used_bytes)
		memmove(leaf->entries + from + len_bytes, leaf->entries + c.offset_bytes, rest_bytes);
	memcpy(leaf->entries + from, bytes, len_bytes);
	if (new_bytes < used_bytes)
		memset(leaf->entries + new_bytes, 0, used_bytes - new_bytes);
	leaf->used_bytes = le16_of((uint16_t)new_bytes);
}

/* In the middle; but a writer that appends leaves full leaves behind. */
uint32_t leaf_split_point(const struct leaf_disk *leaf, uint32_t index)
{
	const size_t used_bytes = le16_get(leaf->used_bytes);
	const uint32_t first = le32_get(stored_at(leaf, 0)->index) / LEAF_CLUSTERS;
	uint32_t middle = first, last = first;
	for (size_t at = 0; at < used_bytes; at += stored_at(leaf, at)->len_bytes) {
		last = le32_get(stored_at(leaf, at)->index) / LEAF_CLUSTERS;
		if (middle == first || at <= used_bytes / 2)
			middle = last;
	}
	assert(middle > first);
	return index / LEAF_CLUSTERS >= last ? last : middle;
}

void leaf_cut_before(struct leaf_disk *leaf, uint32_t index)
{
	leaf_set(leaf, 0, index, &undefined);
}

void leaf_cut_from(struct leaf_disk *leaf, uint32_t index)
{
	leaf_set(leaf, index, COW_INDEX_END, &undefined);
}
