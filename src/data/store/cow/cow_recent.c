/* cow_recent.c: see recent.h. The leaves change by NOTE_PATCH records, in an order in which every prefix leaves a true list. */
#include "data/store/cow/cow_recent.h"

#include "base/array.h"
#include "data/store/cow/cow_impl.h"
#include "data/store/flush.h"

#define ENTRY_BYTES_MAX TiB
#define KEPT_BYTES_MAX	((size_t)RECENT_KEPT_LEAVES * NOTE_BYTES_MAX)
#define KEPT_RANGES_MAX ((KEPT_BYTES_MAX - sizeof(struct recent_kept_disk)) / sizeof(le64))

/* ---- leaves ---- */

static int leaf_read(struct volume *v, uint64_t leaf, size_t offset_bytes, void *data, size_t len_bytes)
{
	struct page *page;
	int err = page_get(&v->notes, 0, leaf, false, &page);
	if (err)
		return err;
	const struct note_disk *note = page_view(page);
	memcpy(data, note->data + offset_bytes, len_bytes);
	err = le32_get(note->len_bytes) ? 0 : OXE_NOENT;
	page_unpin(page);
	return err;
}

/* Waits for no write. With `replaces` the rest of the leaf becomes zeroes, and a leaf without bytes goes. */
static int leaf_write(struct volume *v, uint64_t leaf, size_t offset_bytes, const void *data,
		      size_t len_bytes, bool replaces)
{
	struct pool *pool = v->notes.pool;
	/* Every change makes two short ones. */
	alignas(struct record_note_patch)
		uint8_t brief[sizeof(struct record_note_patch) + sizeof(struct recent_state_disk)];
	const bool is_brief = len_bytes <= sizeof(struct recent_state_disk);
	struct record_note_patch *r = is_brief ? (void *)brief : mem_alloc(sizeof(*r) + len_bytes);
	struct record_try t;
	assert(leaf < NOTE_LEAVES && offset_bytes + len_bytes <= NOTE_BYTES_MAX);
	*r = (struct record_note_patch){
		.head = {.type = RECORD_NOTE_PATCH, .len_bytes = (uint16_t)(sizeof(*r) + len_bytes)},
		.volume = number_of(v->number),
		.leaf = (uint8_t)leaf,
		.replaces = replaces,
		.offset_bytes = (uint16_t)offset_bytes};
	if (len_bytes)
		memcpy(r->data, data, len_bytes);
	int err =
		pool->recovering ? record_prepare(pool, &r->head, &t.pins) : record_begin(pool, &r->head, &t);
	if (!err && pool->recovering) {
		err = record_apply(pool, 0, &r->head);
		pins_release(&t.pins);
	} else if (!err) {
		record_finish(pool, &r->head, &t);
	}
	if (!is_brief)
		free(r);
	return err;
}

static int leaves_free(struct volume *v, uint64_t first, uint64_t end)
{
	int err = 0;
	for (uint64_t leaf = first; !err && leaf < end; leaf++)
		if (leaf_read(v, leaf, 0, &(uint8_t){0}, 1) != OXE_NOENT)
			err = leaf_write(v, leaf, 0, NULL, 0, true);
	return err;
}

static int leaves_flush(const struct volume *v)
{
	const struct pool *pool = v->notes.pool;
	return journal_wait(pool->journal, v->note_seq) ?: flush_wait(pool->flush);
}

static uint64_t ring_leaf(uint64_t position)
{
	return RECENT_RING_LEAF + position / RECENT_PER_LEAF % RECENT_RING_LEAVES;
}

static uint64_t leaf_begin(uint64_t position)
{
	return position - position % RECENT_PER_LEAF;
}

static int entry_read(struct volume *v, uint64_t position, struct recent_entry *e)
{
	const int err =
		leaf_read(v, ring_leaf(position), position % RECENT_PER_LEAF * sizeof(*e), e, sizeof(*e));
	return err == OXE_NOENT || (!err && !recent_len_bytes(e)) ? OXE_CORRUPT : err;
}

static struct recent_entry entry_of(uint64_t offset_bytes, uint64_t len_bytes, uint64_t rank)
{
	const uint64_t first = offset_bytes / POOL_BLOCK_BYTES,
		       end = u64_div_up(offset_bytes + len_bytes, POOL_BLOCK_BYTES);
	return (struct recent_entry){le64_of(first | (end - first) << RECENT_BLOCK_BITS), le64_of(rank)};
}

/* ---- the header ---- */

static int state_read(struct volume *v, struct recent_state_disk *s)
{
	const int err = leaf_read(v, RECENT_HEADER_LEAF, 0, s, sizeof(*s));
	if (err)
		return err;
	const uint64_t first = le64_get(s->first), end = le64_get(s->end);
	const bool is_sane = first <= end && le64_get(s->cut) <= end && end < NUMBER_END &&
			     end - leaf_begin(first) <= RECENT_RING_LEAVES * RECENT_PER_LEAF &&
			     s->shift >= RECENT_SHIFT_MIN && s->shift <= RECENT_SHIFT_MAX;
	return is_sane ? 0 : OXE_CORRUPT;
}

static int header_read(struct volume *v, struct recent_header_disk *h)
{
	return state_read(v, &h->state) ?: leaf_read(v, RECENT_HEADER_LEAF, 0, h, sizeof(*h));
}

static int header_write(struct volume *v, const struct recent_header_disk *h)
{
	const bool is_short = bytes_are_zero(h->spilled, sizeof(h->spilled));
	return leaf_write(v, RECENT_HEADER_LEAF, 0, h, is_short ? sizeof(h->state) : sizeof(*h), true);
}

static bool bit_get(const uint8_t *bits, uint64_t i)
{
	return bits[i / 8] >> i % 8 & 1;
}

/* False: the header had those regions already. */
static bool header_spill(struct recent_header_disk *h, uint64_t offset_bytes, uint64_t len_bytes)
{
	const uint64_t last_bytes = u64_min(offset_bytes + len_bytes, VOLUME_SIZE_MAX) - 1;
	bool is_new = false;
	for (; last_bytes >> h->state.shift >= RECENT_REGIONS; h->state.shift++) {
		for (uint32_t n = 0; n < 2 * RECENT_REGIONS; n++) {
			uint8_t *bits = h->spilled[n / RECENT_REGIONS];
			const uint32_t i = n % RECENT_REGIONS, bit = bit_get(bits, i);
			bits[i / 8] &= (uint8_t) ~(1u << i % 8);
			bits[i / 16] |= (uint8_t)(bit << i / 2 % 8);
		}
	}
	for (uint64_t i = offset_bytes >> h->state.shift; i <= last_bytes >> h->state.shift; i++) {
		is_new |= !bit_get(h->spilled[1], i);
		h->spilled[1][i / 8] |= (uint8_t)(1u << i % 8);
	}
	return is_new;
}

/* What stands in for a list with a damaged page. No change has a number until the next cut. */
static void header_assume_the_worst(const struct volume *v, struct recent_header_disk *h)
{
	*h = (struct recent_header_disk){.state = {.flag = true, .shift = RECENT_SHIFT_MIN}};
	header_spill(h, 0, v->size_bytes);
}

static int list_renew(struct volume *v)
{
	struct recent_header_disk *h = mem_alloc(sizeof(*h));
	header_assume_the_worst(v, h);
	const int err = header_write(v, h) ?: leaves_free(v, RECENT_RING_LEAF, RECENT_KEPT_LEAF);
	free(h);
	return err;
}

/* ---- adding ---- */

/* Moves the oldest leaf's entries to the header, or else `e` itself. The oldest go first, because the latest entry for a block gives its rank. */
static int ring_spill(struct volume *v, const struct recent_entry *e)
{
	struct recent_header_disk *h = mem_zalloc(sizeof(*h));
	int err = header_read(v, h);
	const uint64_t first = le64_get(h->state.first), end = leaf_begin(first) + RECENT_PER_LEAF;
	if (!err && e && header_spill(h, recent_begin_bytes(e), recent_len_bytes(e)))
		err = header_write(v, h);
	for (uint64_t at = first; !err && !e && at < end; at++) {
		struct recent_entry old;
		err = entry_read(v, at, &old);
		if (!err)
			header_spill(h, recent_begin_bytes(&old), recent_len_bytes(&old));
	}
	h->state.first = le64_of(end);
	if (!err && !e)
		err = header_write(v, h) ?: leaves_free(v, ring_leaf(first), ring_leaf(first) + 1);
	free(h);
	return err;
}

static int entry_append(struct volume *v, const struct recent_entry *e)
{
	const struct pool *pool = v->notes.pool;
	struct recent_state_disk s;
	int err = state_read(v, &s);
	if (err)
		return err;
	const uint64_t first = le64_get(s.first), end = le64_get(s.end), slot = end % RECENT_PER_LEAF;
	const bool is_full = slot == 0 && (end - leaf_begin(first) == RECENT_RING_LEAVES * RECENT_PER_LEAF ||
					   (!pool->recovering && space_admit_metadata(pool->space) != 0));
	if (is_full)
		err = ring_spill(v, first == end ? e : NULL);
	if (!err && !(is_full && first == end)) {
		err = leaf_write(v, ring_leaf(end), slot * sizeof(*e), e, sizeof(*e), slot == 0);
		s.end = le64_of(end + 1);
	}
	s.number = le64_of(u64_max(le64_get(s.number), le64_get(e->rank) / 2));
	return err
		       ?: leaf_write(v, RECENT_HEADER_LEAF, 0, &s, offsetof(struct recent_state_disk, first),
				     false);
}

int recent_append(struct volume *v, uint64_t offset_bytes, uint64_t len_bytes, uint64_t rank)
{
	int err = 0;
	for (uint64_t at = 0; !err && at < len_bytes; at += ENTRY_BYTES_MAX) {
		const struct recent_entry e =
			entry_of(offset_bytes + at, u64_min(len_bytes - at, ENTRY_BYTES_MAX), rank);
		err = entry_append(v, &e);
	}
	return err;
}

int recent_rank_find(struct volume *v, uint64_t offset_bytes, uint64_t *rank)
{
	struct recent_state_disk s = {0};
	int err = state_read(v, &s);
	*rank = 0;
	for (uint64_t at = le64_get(s.end); !err && at > le64_get(s.first); at--) {
		struct recent_entry e;
		err = entry_read(v, at - 1, &e);
		if (!err && recent_covers(&e, offset_bytes)) {
			*rank = le64_get(e.rank);
			break;
		}
	}
	return err;
}

/* ---- calls ---- */

/* As a writer, so that a check of the pool waits for it. */
static struct volume *call_begin(struct vol *vol)
{
	assert(vol->volume);
	group_add(&vol->calls, 1);
	fmutex_lock(&vol->recent_lock);
	gate_enter(vol->volume);
	return vol->volume;
}

static int call_end(struct vol *vol, int err)
{
	gate_leave(vol->volume);
	vol->volume->changes--; /* an early flush looks for exactly one between two flushes */
	fmutex_unlock(&vol->recent_lock);
	group_done(&vol->calls);
	return err;
}

int vol_settle(struct vol *vol)
{
	return flush_settle_changes(vol->pool->flush);
}

int vol_recent_begin(struct vol *vol, const uint8_t *regions, uint32_t region_count, unsigned shift)
{
	struct volume *v = call_begin(vol);
	struct recent_header_disk *h = mem_alloc(sizeof(*h));
	int err = state_read(v, &h->state);
	if (err == OXE_NOENT) {
		*h = (struct recent_header_disk){.state.shift = RECENT_SHIFT_MIN};
		for (uint64_t i = 0; i < region_count && i << shift < v->size_bytes; i++)
			if (bit_get(regions, i))
				header_spill(h, i << shift, UINT64_C(1) << shift);
		err = space_admit_metadata(vol->pool->space) ?: header_write(v, h);
	}
	free(h);
	return call_end(vol, err == OXE_CORRUPT ? list_renew(v) : err);
}

int vol_recent_end(struct vol *vol, bool kept_too)
{
	struct volume *v = call_begin(vol);
	const int err = leaves_free(v, RECENT_HEADER_LEAF, kept_too ? NOTE_LEAVES : RECENT_KEPT_LEAF);
	return call_end(vol, err) ?: flush_records(vol->pool->flush, v->note_seq);
}

int vol_recent_add(struct vol *vol, uint64_t offset_bytes, uint64_t len_bytes, uint32_t tag, bool *flag)
{
	int err = vol_check(vol, offset_bytes, len_bytes, len_bytes > 0);
	if (err)
		return err;
	struct volume *v = call_begin(vol);
	struct recent_state_disk s = {0};
	err = state_read(v, &s);
	/* The number with these low bits that is nearest to the highest so far. */
	const uint64_t lowest = le64_get(s.number) - u64_min(le64_get(s.number), RECENT_TAG_MASK / 2);
	const uint64_t number = tag && le64_get(s.number) ? lowest + ((tag - lowest) & RECENT_TAG_MASK) : 0;
	err = err ?: recent_append(v, offset_bytes, len_bytes, 2 * number + 1);
	*flag = s.flag || err == OXE_CORRUPT;
	if (err == OXE_CORRUPT)
		err = len_bytes ? list_renew(v) : 0;
	return call_end(vol, err);
}

int vol_recent_cut(struct vol *vol, uint64_t floor, uint64_t number, bool flag, bool is_durable)
{
	struct volume *v = call_begin(vol);
	struct recent_header_disk *h = mem_zalloc(sizeof(*h));
	struct recent_state_disk *s = &h->state;
	int err = header_read(v, h);
	const uint64_t old_first = le64_get(s->first);
	uint64_t first = old_first, end = le64_get(s->end);
	if (floor && floor == le64_get(s->cut_number)) {
		first = u64_max(first, le64_get(s->cut));
		s->floor = le64_of(floor);
		memset(h->spilled[0], 0, sizeof(h->spilled[0]));
	}
	if (first == end) /* an empty list has no leaf */
		first = end = leaf_begin(end + RECENT_PER_LEAF - 1);
	for (size_t i = 0; i < sizeof(h->spilled[0]); i++)
		h->spilled[0][i] |= h->spilled[1][i];
	memset(h->spilled[1], 0, sizeof(h->spilled[1]));
	if (le64_get(s->floor) > number) /* the numbers have begun again */
		s->floor = le64_of(0);
	s->first = le64_of(first);
	s->cut = s->end = le64_of(end);
	s->cut_number = s->number = le64_of(number);
	s->flag = flag;
	err = err ?: header_write(v, h);
	for (uint64_t at = leaf_begin(old_first); !err && at < leaf_begin(first); at += RECENT_PER_LEAF)
		err = leaves_free(v, ring_leaf(at), ring_leaf(at) + 1);
	free(h);
	return call_end(vol, err) ?: is_durable ? leaves_flush(v) : 0;
}

/* ---- reading ---- */

static void list_push(struct recent_list *list, struct recent_entry e)
{
	ARRAY_MAKE_SPACE(list->entries, list->count, list->capacity);
	list->entries[list->count++] = e;
}

static int list_read(struct volume *v, struct recent_list *out)
{
	struct recent_header_disk *h = mem_zalloc(sizeof(*h));
	int err = header_read(v, h);
	list_push(out, entry_of(0, 0, 2 * le64_get(h->state.floor)));
	for (uint64_t at = le64_get(h->state.first); !err && at < le64_get(h->state.end); at++) {
		struct recent_entry e = {0};
		err = entry_read(v, at, &e);
		list_push(out, e);
	}
	if (err == OXE_CORRUPT) {
		header_assume_the_worst(v, h);
		out->count = 0;
		err = 0;
	}
	const bool has_spilled = !err && !bytes_are_zero(h->spilled, sizeof(h->spilled));
	for (uint64_t i = 0; has_spilled && i < RECENT_REGIONS; i++)
		if (bit_get(h->spilled[0], i) || bit_get(h->spilled[1], i))
			list_push(out, entry_of(i << h->state.shift, UINT64_C(1) << h->state.shift,
						RECENT_UNNUMBERED));
	assert(out->count <= RECENT_ENTRIES_MAX);
	free(h);
	return err;
}

/* ---- kept copies. The first leaf of each is written last, and freed first ---- */

static uint64_t kept_leaf(unsigned copy)
{
	return RECENT_KEPT_LEAF + copy * RECENT_KEPT_LEAVES;
}

/* *unused is a copy that is free now, or RECENT_KEPT_COPIES. */
static int kept_prune(struct volume *v, unsigned *unused)
{
	*unused = RECENT_KEPT_COPIES;
	for (unsigned copy = RECENT_KEPT_COPIES; copy-- > 0;) {
		struct uuid id;
		int err = leaf_read(v, kept_leaf(copy), 0, &id, sizeof(id));
		const struct layer *l = err ? NULL : catalog_layer_by_id(v->notes.pool->catalog, &id);
		if (l && l->named)
			continue;
		err = leaves_free(v, kept_leaf(copy), kept_leaf(copy + 1));
		if (err)
			return err;
		*unused = copy;
	}
	return 0;
}

int vol_recent_prune(struct vol *vol)
{
	unsigned unused;
	return call_end(vol, kept_prune(call_begin(vol), &unused));
}

int vol_recent_keep(struct vol *vol, const struct uuid *layer_id)
{
	struct volume *v = call_begin(vol);
	struct recent_list list = {0};
	unsigned copy;
	int err = kept_prune(v, &copy) ?: list_read(v, &list);
	if (!err && copy < RECENT_KEPT_COPIES && list.count <= KEPT_RANGES_MAX) {
		const size_t len_bytes = sizeof(struct recent_kept_disk) + list.count * sizeof(le64);
		struct recent_kept_disk *kept = mem_alloc(len_bytes);
		memcpy(kept->layer_id, layer_id, sizeof(kept->layer_id));
		kept->count = le64_of(list.count);
		for (size_t i = 0; i < list.count; i++)
			kept->ranges[i] = list.entries[i].range;
		for (uint64_t i = u64_div_up(len_bytes, NOTE_BYTES_MAX);
		     !err && i-- > 0 && space_admit_metadata(vol->pool->space) == 0;)
			err = leaf_write(v, kept_leaf(copy) + i, 0, (uint8_t *)kept + i * NOTE_BYTES_MAX,
					 u64_min(len_bytes - i * NOTE_BYTES_MAX, NOTE_BYTES_MAX), true);
		free(kept);
	}
	free(list.entries);
	return call_end(vol, err);
}

static int kept_read(struct volume *v, const struct uuid *layer_id, struct recent_list *out)
{
	for (unsigned copy = 0; copy < RECENT_KEPT_COPIES; copy++) {
		struct recent_kept_disk kept;
		int err = leaf_read(v, kept_leaf(copy), 0, &kept, sizeof(kept));
		if (err || memcmp(kept.layer_id, layer_id, sizeof(kept.layer_id)) != 0 ||
		    le64_get(kept.count) > KEPT_RANGES_MAX)
			continue;
		for (size_t at = sizeof(kept); !err && out->count < le64_get(kept.count);
		     at += sizeof(le64)) {
			struct recent_entry e = {.rank = le64_of(RECENT_UNNUMBERED)};
			err = leaf_read(v, kept_leaf(copy) + at / NOTE_BYTES_MAX, at % NOTE_BYTES_MAX,
					&e.range, sizeof(e.range));
			list_push(out, e);
		}
		return err;
	}
	return OXE_NOENT;
}

int vol_recent_read(struct vol *vol, const struct uuid *layer_id, struct recent_list *out)
{
	*out = (struct recent_list){0};
	struct volume *v = call_begin(vol);
	const int err = layer_id ? kept_read(v, layer_id, out) : list_read(v, out);
	if (err) {
		free(out->entries);
		*out = (struct recent_list){0};
	}
	return call_end(vol, err);
}
