/* cluster_history.c: see cluster_history.h. */
#include "sim/cluster/cluster_history.h"

#include "base/bytes.h"
#include "base/prng.h"

#include <stdio.h>

#define NOT_ENDED UINT64_MAX
#define MARK	  0x6174616420737469ull /* the second word of what a client wrote */

struct entry {
	uint64_t value, asked, ended;
	uint32_t machine; /* of its client */
	bool acknowledged, durable;
	bool is_orphan; /* that machine has lost its power since */
	uint64_t
		seen_over; /* a read that ended then showed that it is over; a loss of power may show otherwise. 0: none */
	uint64_t unread_since; /* the moment of that, until a later read finds it */
	bool is_past;	       /* while pruning */
};

struct sector {
	struct entry *entries;
	uint32_t count, room;
	bool is_fresh;	/* something in it is not durable */
	bool is_listed; /* in the history's `fresh` */
};

struct history {
	const struct history_zone *zones;
	uint32_t zone_count;
	struct sector *sectors; /* those of all zones, one zone after the other */
	uint64_t sector_count, now;
	bool awaits_resync;
	uint64_t loss;	 /* the moment of the last loss of power */
	uint32_t *fresh; /* indices of the sectors that are fresh, or were at the last flush */
	uint32_t fresh_count;
	struct list readers; /* the one that was asked first is the first */
};

struct history *history_new(const struct history_zone *zones, uint32_t zone_count)
{
	struct history *h = mem_zalloc(sizeof(*h));
	h->zones = zones;
	h->zone_count = zone_count;
	for (uint32_t i = 0; i < zone_count; i++) {
		assert(i == 0 || zones[i].first >= zones[i - 1].first + zones[i - 1].count);
		h->sector_count += zones[i].count;
	}
	h->sectors = mem_zalloc(h->sector_count * sizeof(*h->sectors));
	h->fresh = mem_alloc(h->sector_count * sizeof(*h->fresh));
	list_init(&h->readers);
	return h;
}

void history_free(struct history *h)
{
	for (uint64_t i = 0; i < h->sector_count; i++)
		free(h->sectors[i].entries);
	free(h->sectors);
	free(h->fresh);
	free(h);
}

/* How many sectors of the zones lie below this sector of the volume: its index in `sectors`, if it is in a zone. */
static uint64_t index_of(const struct history *h, uint64_t number)
{
	uint64_t index = 0;
	for (uint32_t i = 0; i < h->zone_count && h->zones[i].first < number; i++)
		index += u64_min(h->zones[i].count, number - h->zones[i].first);
	return index;
}

/* The reverse. */
static uint64_t number_of(const struct history *h, uint64_t index)
{
	const struct history_zone *zone = h->zones;
	for (; index >= zone->count; zone++)
		index -= zone->count;
	return zone->first + index;
}

static void sector_freshen(struct history *h, uint64_t index)
{
	struct sector *s = &h->sectors[index];
	if (!s->is_listed)
		h->fresh[h->fresh_count++] = (uint32_t)index;
	s->is_fresh = s->is_listed = true;
}

uint64_t history_now(struct history *h)
{
	return ++h->now;
}

void history_reader_begin(struct history *h, struct history_reader *reader)
{
	reader->asked = history_now(h);
	list_add_tail(&h->readers, &reader->link);
}

void history_reader_end(struct history_reader *reader)
{
	list_del(&reader->link);
}

/* ---- values ------------------------------------------------------------------------------------------------------------------- */

enum own_crc history_own_crc(uint64_t value)
{
	return value % 10 < OWN_CRC_KINDS ? (enum own_crc)(value % 10)
					  : OWN_CRC_NONE; /* a failure's text shows it */
}

void history_fill(uint8_t sector[HISTORY_SECTOR_BYTES], uint64_t value, uint64_t number)
{
	uint64_t words[HISTORY_SECTOR_BYTES / 8];
	memset(words, 0, sizeof(words));
	if (value) {
		words[0] = value;
		words[1] = MARK;
		words[2] = number;
		uint64_t step = hash_u64(value * 131 + number * 7), word = 0;
		for (size_t i = 3; i < ARRAY_COUNT(words); i++)
			words[i] = word += step;
		own_crc_put(words, history_own_crc(value), value, number);
	}
	memcpy(sector, words, sizeof(words));
}

bool history_is_data(const uint8_t *sector)
{
	uint64_t mark;
	memcpy(&mark, sector + 8, sizeof(mark));
	return mark == MARK;
}

uint64_t history_number(const uint8_t *sector)
{
	uint64_t number;
	memcpy(&number, sector + 16, sizeof(number));
	return number;
}

uint64_t history_value(const uint8_t *sector)
{
	uint64_t value;
	memcpy(&value, sector, sizeof(value));
	return value;
}

static bool value_of(const uint8_t *sector, uint64_t number, uint64_t *value)
{
	uint8_t wanted[HISTORY_SECTOR_BYTES];
	*value = history_value(sector);
	if (*value == 0)
		return bytes_are_zero(sector, HISTORY_SECTOR_BYTES);
	history_fill(wanted, *value, number);
	return memcmp(wanted, sector, sizeof(wanted)) == 0;
}

/* ---- entries ------------------------------------------------------------------------------------------------------------------- */

static void entry_add(struct sector *s, const struct entry *e)
{
	if (s->count == s->room) {
		s->room = s->room ? 2 * s->room : 4;
		s->entries = realloc(s->entries, s->room * sizeof(*e));
		assert(s->entries);
	}
	s->entries[s->count++] = *e;
}

/* Did an acknowledged write happen wholly after it, and before that moment? */
static bool is_covered(const struct sector *s, const struct entry *e, uint64_t moment, bool durably)
{
	for (uint32_t i = 0; i < s->count; i++) {
		const struct entry *u = &s->entries[i];
		if (u->acknowledged && u->asked > e->ended && u->ended < moment && (!durably || u->durable))
			return true;
	}
	return false;
}

/* The first entry of a sector is what it was made with: zeroes. */
static void sector_begin(struct sector *s)
{
	struct entry made = {.acknowledged = true, .durable = true};
	if (s->count == 0)
		entry_add(s, &made);
}

/* Who was asked before something was written over may still find it. */
static uint64_t oldest_reader(const struct history *h)
{
	return list_empty(&h->readers) ? NOT_ENDED
				       : list_first(&h->readers, struct history_reader, link)->asked;
}

/* Forget what was written over, durably, before that moment. */
static void sector_prune(struct sector *s, uint64_t moment)
{
	uint32_t kept = 0;
	s->is_fresh = false;
	for (uint32_t i = 0; i < s->count; i++)
		s->entries[i].is_past = is_covered(s, &s->entries[i], moment, true);
	for (uint32_t i = 0; i < s->count; i++) {
		if (s->entries[i].is_past)
			continue;
		s->is_fresh |= !s->entries[i].durable;
		s->entries[kept++] = s->entries[i];
	}
	s->count = kept;
}

/* ---- writes --------------------------------------------------------------------------------------------------------------------- */

void history_write_begin(struct history *h, struct history_write *w, uint64_t first, uint64_t count,
			 uint64_t value, uint32_t machine)
{
	*w = (struct history_write){.first = first, .count = count, .value = value, .asked = history_now(h)};
	struct entry e = {.value = value, .asked = w->asked, .ended = NOT_ENDED, .machine = machine};
	uint64_t begin = index_of(h, first), end = index_of(h, first + count);
	assert(value == 0 || end - begin == count);
	for (uint64_t i = begin; i < end; i++) {
		sector_begin(&h->sectors[i]);
		entry_add(&h->sectors[i], &e);
		sector_freshen(h, i);
	}
}

void history_write_pad(struct history *h, const struct history_write *w, uint64_t count)
{
	assert(count <= w->count);
	const uint64_t end = index_of(h, w->first + w->count);
	for (uint64_t i = index_of(h, w->first + w->count - count); i < end; i++) {
		struct entry *e = &h->sectors[i].entries[h->sectors[i].count - 1];
		assert(e->asked == w->asked);
		e->value = 0;
	}
}

void history_write_end(struct history *h, const struct history_write *w, bool acknowledged)
{
	uint64_t ended = history_now(h), end = index_of(h, w->first + w->count);
	for (uint64_t i = index_of(h, w->first); i < end; i++) {
		struct sector *s = &h->sectors[i];
		for (uint32_t j = 0; j < s->count; j++) {
			if (s->entries[j].asked != w->asked)
				continue;
			s->entries[j].ended = ended;
			s->entries[j].acknowledged = acknowledged;
		}
	}
}

void history_write_durable(struct history *h, const struct history_write *w)
{
	uint64_t end = index_of(h, w->first + w->count);
	for (uint64_t i = index_of(h, w->first); i < end; i++) {
		struct sector *s = &h->sectors[i];
		for (uint32_t j = 0; j < s->count; j++)
			s->entries[j].durable |= s->entries[j].asked == w->asked;
		sector_prune(s, oldest_reader(h));
	}
}

void history_flush_end(struct history *h, uint64_t asked)
{
	uint32_t kept = 0;
	for (uint32_t i = 0; i < h->fresh_count; i++) {
		struct sector *s = &h->sectors[h->fresh[i]];
		for (uint32_t j = 0; j < s->count; j++)
			s->entries[j].durable |= s->entries[j].acknowledged && s->entries[j].ended < asked &&
						 !(s->entries[j].unread_since && h->awaits_resync);
		sector_prune(s, oldest_reader(h));
		s->is_listed = s->is_fresh;
		if (s->is_fresh)
			h->fresh[kept++] = h->fresh[i];
	}
	h->fresh_count = kept;
}

void history_awaits_resync(struct history *h, bool awaits)
{
	h->awaits_resync = awaits;
}

void history_machine_off(struct history *h, uint32_t machine)
{
	const uint64_t now = history_now(h);
	for (uint32_t i = 0; i < h->fresh_count; i++) {
		struct sector *s = &h->sectors[h->fresh[i]];
		for (uint32_t j = 0; j < s->count; j++) {
			struct entry *e = &s->entries[j];
			if (e->machine == machine && !e->is_orphan)
				e->unread_since = now;
			e->is_orphan |= e->machine == machine;
		}
	}
}

/* Is it over whatever loses power: was it written over by something that is durable, or whose client lives? */
static bool is_covered_safely(const struct sector *s, const struct entry *e)
{
	for (uint32_t i = 0; i < s->count; i++) {
		const struct entry *u = &s->entries[i];
		if (u->acknowledged && u->asked > e->ended && (u->durable || !u->is_orphan))
			return true;
	}
	return false;
}

void history_power_loss(struct history *h)
{
	uint64_t now = h->loss = history_now(h);
	for (uint32_t i = 0; i < h->fresh_count; i++) {
		struct sector *s = &h->sectors[h->fresh[i]];
		bool is_in_doubt = false;
		if (!s->is_fresh)
			continue;
		sector_prune(s, oldest_reader(h)); /* its engine may live on */
		for (uint32_t j = 0; j < s->count; j++) {
			struct entry *e = &s->entries[j];
			if (e->durable || (e->acknowledged && !e->is_orphan) || is_covered_safely(s, e))
				continue;
			is_in_doubt = true;
			e->acknowledged = false;
			e->ended = e->ended == NOT_ENDED ? NOT_ENDED : now;
		}
		for (uint32_t j = 0; is_in_doubt && j < s->count; j++)
			s->entries[j].seen_over = 0;
	}
}

/* ---- reads ---------------------------------------------------------------------------------------------------------------------- */

static bool may_be(const struct sector *s, const struct entry *e, uint64_t asked)
{
	return !(e->seen_over && e->seen_over < asked) && !is_covered(s, e, asked, false);
}

static bool sector_allows(const struct sector *s, uint64_t asked, uint64_t value)
{
	bool found = s->count == 0 && value == 0;
	for (uint32_t i = 0; i < s->count; i++)
		found |= s->entries[i].value == value && may_be(s, &s->entries[i], asked);
	return found;
}

/* What had ended before the read began, and is something else, is over. */
static void sector_seen(struct sector *s, uint64_t asked, uint64_t now, uint64_t value)
{
	for (uint32_t i = 0; i < s->count; i++)
		if (s->entries[i].value != value && s->entries[i].ended < asked && !s->entries[i].seen_over)
			s->entries[i].seen_over = now;
		else if (s->entries[i].value == value && s->entries[i].unread_since < asked)
			s->entries[i].unread_since = 0;
}

static void sector_explain(const struct sector *s, uint64_t asked, uint64_t number, const char *found,
			   char *why, size_t why_bytes)
{
	size_t used = (size_t)snprintf(why, why_bytes, "sector %llu, asked at %llu: found %s; it may be",
				       (unsigned long long)number, (unsigned long long)asked, found);
	for (uint32_t i = 0; i < s->count && used < why_bytes; i++) {
		const struct entry *e = &s->entries[i];
		if (may_be(s, e, asked))
			used += (size_t)snprintf(why + used, why_bytes - used, " %llu (%llu-%lld%s)",
						 (unsigned long long)e->value, (unsigned long long)e->asked,
						 (long long)e->ended, e->acknowledged ? "" : ", unknown");
	}
	for (uint32_t i = 0; i < s->count && used < why_bytes; i++) {
		const struct entry *e = &s->entries[i];
		if (!may_be(s, e, asked))
			used += (size_t)snprintf(why + used, why_bytes - used,
						 "; over is %llu (%llu-%lld%s%s)",
						 (unsigned long long)e->value, (unsigned long long)e->asked,
						 (long long)e->ended, e->acknowledged ? "" : ", unknown",
						 e->seen_over ? ", not seen by a read" : "");
	}
}

bool history_read_end(struct history *h, uint64_t asked, uint64_t first, uint64_t count, const uint8_t *data,
		      char *why, size_t why_bytes)
{
	uint64_t now = history_now(h), index = index_of(h, first), end = index_of(h, first + count);
	bool is_in_zones = end - index == count;
	struct sector outside = {0};
	for (uint64_t i = 0; i < count; i++) {
		bool is_in_zone = is_in_zones || (index < end && number_of(h, index) == first + i);
		struct sector *s = is_in_zone ? &h->sectors[index++] : &outside;
		uint64_t value;
		char found[40];
		bool is_ours = value_of(data + i * HISTORY_SECTOR_BYTES, first + i, &value);
		if (is_ours && sector_allows(s, asked, value)) {
			if (asked > h->loss) /* else the replica may have answered before it lost its power */
				sector_seen(s, asked, now, value);
			continue;
		}
		snprintf(found, sizeof(found), is_ours ? "%llu" : "garbage that begins with %llx",
			 (unsigned long long)value);
		sector_explain(s, asked, first + i, found, why, why_bytes);
		return false;
	}
	return true;
}

/* ---- images --------------------------------------------------------------------------------------------------------------------- */

struct choice {
	uint64_t number, value;
};

struct history_image {
	struct choice *choices; /* by number */
	size_t count, room;
};

static void choice_add(struct history_image *image, uint64_t number, uint64_t value)
{
	if (image->count == image->room) {
		image->room = image->room ? 2 * image->room : 256;
		image->choices = realloc(image->choices, image->room * sizeof(*image->choices));
		assert(image->choices);
	}
	image->choices[image->count++] = (struct choice){number, value};
}

struct history_image *history_image_new(struct history *h, uint64_t asked)
{
	struct history_image *image = mem_zalloc(sizeof(*image));
	for (uint64_t i = 0; i < h->sector_count; i++) {
		const struct sector *s = &h->sectors[i];
		for (uint32_t j = 0; j < s->count; j++)
			if (may_be(s, &s->entries[j], asked))
				choice_add(image, number_of(h, i), s->entries[j].value);
	}
	return image;
}

void history_image_free(struct history_image *image)
{
	free(image->choices);
	free(image);
}

static size_t choice_first(const struct history_image *image, uint64_t number)
{
	size_t low = 0, high = image->count;
	while (low < high) {
		size_t middle = (low + high) / 2;
		if (image->choices[middle].number < number)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

/* It settles what was not known, as a read does. */
static bool choice_settle(struct history_image *image, size_t *at, uint64_t number, uint64_t value)
{
	size_t first = *at, end = first;
	bool found = false;
	for (; end < image->count && image->choices[end].number == number; end++)
		found |= image->choices[end].value == value;
	for (size_t i = first; found && i < end; i++)
		image->choices[i].value = value;
	*at = end;
	return end == first ? value == 0 : found;
}

bool history_image_check(struct history_image *image, uint64_t first, uint64_t count, const uint8_t *data,
			 char *why, size_t why_bytes)
{
	size_t at = choice_first(image, first);
	for (uint64_t i = 0; i < count; i++) {
		uint64_t value;
		bool is_ours = value_of(data + i * HISTORY_SECTOR_BYTES, first + i, &value);
		if (choice_settle(image, &at, first + i, value) && is_ours)
			continue;
		snprintf(why, why_bytes, "sector %llu of the snapshot has %s%llu, which it cannot",
			 (unsigned long long)(first + i), is_ours ? "" : "garbage that begins with ",
			 (unsigned long long)value);
		return false;
	}
	return true;
}

/* ---- going back ------------------------------------------------------------------------------------------------------------- */

/* Of a sector that was never written, too: somebody may write it before the revert happens. */
void history_revert_begin(struct history *h, struct history_write *w, const struct history_image *image)
{
	size_t at = 0;
	*w = (struct history_write){.count = UINT64_MAX, .asked = history_now(h)};
	for (uint64_t i = 0; i < h->sector_count; i++) {
		struct sector *s = &h->sectors[i];
		struct entry e = {.asked = w->asked, .ended = NOT_ENDED};
		size_t first = at;
		uint64_t number = number_of(h, i);
		sector_begin(s);
		for (; at < image->count && image->choices[at].number == number; at++) {
			e.value = image->choices[at].value;
			if (at == first || e.value != image->choices[at - 1].value)
				entry_add(s, &e);
		}
		if (at == first)
			entry_add(s, &e);
		sector_freshen(h, i);
	}
}

void history_revert_end(struct history *h, const struct history_write *w, bool acknowledged)
{
	history_write_end(h, w, acknowledged);
	for (uint64_t i = 0; acknowledged && i < h->sector_count; i++) {
		struct sector *s = &h->sectors[i];
		for (uint32_t j = 0; j < s->count; j++)
			s->entries[j].durable |= s->entries[j].asked == w->asked;
		sector_prune(s, oldest_reader(h));
	}
}
