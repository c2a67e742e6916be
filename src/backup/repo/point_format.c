/* point_format.c: see point_format.h. */
#include "backup/repo/point_format.h"

#include "backup/repo/repo_compress.h"
#include "base/bytes.h"
#include "rt/rt.h"

#include <inttypes.h>
#include <stdio.h>

#define VERSION	     1u
#define NOTE_PREFIX  ".clock-"
#define NOTED_WRITER 0x6e6f7465u /* in its lower half */
#define KEY_KIND     "point"
#define BLOB_BYTES   (256 * KiB)
#define MS_PER_HOUR  3600000u

static const uint8_t magic[] = {'O', 'X', 'B', 'P', 'O', 'I', 'N', 'T'};

#define PREFIX_BYTES (sizeof(magic) + sizeof(struct uuid))

struct stored_header {
	le32 version;
	struct uuid from_id, to_id;
	le64 place, size_bytes, begin_bytes, end_bytes;
};

struct stored_range {
	le64 offset_bytes, len_bytes;
	uint8_t is_zero;
};

struct stored_beat {
	struct uuid volume_id;
	le64 place, tag, until_ms;
	le32 every_s;
};

static_assert(sizeof(struct stored_header) == 68 && sizeof(struct stored_range) == 17 &&
		      sizeof(struct stored_beat) == 44,
	      "the format");
static_assert(PREFIX_BYTES + sizeof(struct stored_header) + POINT_RANGES_MAX * sizeof(struct stored_range) +
			      (1 + POINT_DATA_BYTES_MAX / BLOB_BYTES) * (sizeof(le32) + 1 + SEAL_TAG_BYTES) <
		      POINT_OVERHEAD_BYTES,
	      "an object that is encoded in place does not overtake its data");
static_assert(sizeof(struct stored_header) + POINT_RANGES_MAX * sizeof(struct stored_range) <= BLOB_BYTES,
	      "a header is one blob");

void point_part_free(struct point_part *part)
{
	free(part->ranges);
	free(part->data);
	*part = (struct point_part){0};
}

/* ---- names ---- */

uint64_t point_tag(const struct uuid *content_id)
{
	le64 halves[2];
	memcpy(halves, content_id->b, sizeof(halves));
	return le64_get(halves[0]) * 0x9e3779b97f4a7c15u + le64_get(halves[1]);
}

struct point_name point_name_of(const struct point_part *part, uint64_t writer)
{
	return (struct point_name){.place = part->step.place,
				   .from_tag = point_tag(&part->step.from_id),
				   .to_tag = point_tag(&part->step.to_id),
				   .begin_bytes = part->begin_bytes,
				   .end_bytes = part->end_bytes,
				   .writer = writer};
}

char *point_name_format(const struct point_name *name, char out[POINT_NAME_SIZE])
{
	const uint64_t place = u64_min(name->place, POINT_WALL_MS_MAX);
	snprintf(out, POINT_NAME_SIZE,
		 "%08" PRIu64 "/%014" PRIu64 "-%016" PRIx64 "-%016" PRIx64 "-%016" PRIx64 "-%016" PRIx64
		 "-%016" PRIx64,
		 place / MS_PER_HOUR, place, name->from_tag, name->to_tag, name->begin_bytes, name->end_bytes,
		 name->writer);
	return out;
}

const char *point_name_parse(const char *text, struct point_name *out)
{
	enum { TIME_AT = 9, FIELDS_AT = 24, FIELD_LEN = 17, NAME_LEN = FIELDS_AT + 5 * FIELD_LEN - 1 };
	uint64_t *const fields[] = {&out->from_tag, &out->to_tag, &out->begin_bytes, &out->end_bytes,
				    &out->writer};
	char again[POINT_NAME_SIZE];
	if (strlen(text) < NAME_LEN)
		return NULL;
	out->place = strtoull(text + TIME_AT, NULL, 10);
	for (size_t i = 0; i < ARRAY_COUNT(fields); i++)
		*fields[i] = strtoull(text + FIELDS_AT + i * FIELD_LEN, NULL, 16);
	const bool is_name = out->place <= POINT_WALL_MS_MAX && out->begin_bytes < out->end_bytes &&
			     memcmp(text, point_name_format(out, again), NAME_LEN) == 0;
	return is_name ? text + NAME_LEN : NULL;
}

void point_salt_mark(struct uuid *salt)
{
	le64 *half = (le64 *)(salt->b + sizeof(le64));
	*half = le64_of(le64_get(*half) + NOTED_WRITER - (uint32_t)point_tag(salt));
}

bool point_name_needs_note(const struct point_name *name)
{
	return (uint32_t)name->writer == NOTED_WRITER;
}

char *point_note_format(const struct point_note *note, char out[POINT_NOTE_SIZE])
{
	const int len = snprintf(out, POINT_NOTE_SIZE, NOTE_PREFIX "%014" PRIu64 "%+" PRId64, note->wall_ms,
				 note->clock_step_ms);
	if (note->skew_ms)
		snprintf(out + len, POINT_NOTE_SIZE - (size_t)len, "%+" PRId64, note->skew_ms);
	return out;
}

bool point_note_parse(const char *suffix, struct point_note *out)
{
	char *rest;
	if (strncmp(suffix, NOTE_PREFIX, strlen(NOTE_PREFIX)) != 0)
		return false;
	out->wall_ms = strtoull(suffix + strlen(NOTE_PREFIX), &rest, 10);
	out->clock_step_ms = strtoll(rest, &rest, 10);
	out->skew_ms = strtoll(rest, nullptr, 10);
	constexpr int64_t most_ms = POINT_WALL_MS_MAX;
	return out->wall_ms && out->wall_ms <= POINT_WALL_MS_MAX && out->clock_step_ms >= -most_ms &&
	       out->clock_step_ms <= most_ms && out->skew_ms >= -most_ms && out->skew_ms <= most_ms &&
	       !strcmp(suffix, point_note_format(out, (char[POINT_NOTE_SIZE]){}));
}

/* ---- the header ---- */

void point_header_encode(const struct point_part *part, struct text *out)
{
	const struct stored_header header = {.version = le32_of(VERSION),
					     .from_id = part->step.from_id,
					     .to_id = part->step.to_id,
					     .place = le64_of(part->step.place),
					     .size_bytes = le64_of(part->step.size_bytes),
					     .begin_bytes = le64_of(part->begin_bytes),
					     .end_bytes = le64_of(part->end_bytes)};
	text_add_bytes(out, &header, sizeof(header));
	for (const struct point_range *r = part->ranges; r && r < part->ranges + part->count; r++) {
		const struct stored_range range = {le64_of(r->offset_bytes), le64_of(r->len_bytes),
						   r->is_zero};
		text_add_bytes(out, &range, sizeof(range));
	}
}

int point_header_decode(const uint8_t *bytes, size_t len_bytes, struct point_part *out)
{
	const struct stored_header *header = (const void *)bytes;
	*out = (struct point_part){0};
	if (len_bytes >= sizeof(header->version) && le32_get(*(const le32 *)bytes) > VERSION)
		return OXE_VERSION;
	if (len_bytes < sizeof(*header) || le32_get(header->version) != VERSION)
		return OXE_CORRUPT;
	const struct stored_range *stored = (const void *)(header + 1);
	const size_t count = (len_bytes - sizeof(*header)) / sizeof(*stored);
	if (count > POINT_RANGES_MAX || len_bytes != sizeof(*header) + count * sizeof(*stored))
		return OXE_CORRUPT;
	*out = (struct point_part){.step = {header->from_id, header->to_id, le64_get(header->place),
					    le64_get(header->size_bytes), le64_get(header->place)},
				   .begin_bytes = le64_get(header->begin_bytes),
				   .end_bytes = le64_get(header->end_bytes),
				   .ranges = mem_alloc((count + 1) * sizeof(*out->ranges)),
				   .count = count};
	if (!out->step.size_bytes || !u64_is_aligned(out->step.size_bytes, POINT_BLOCK_BYTES))
		return OXE_CORRUPT;
	const uint64_t end_bytes = u64_min(out->end_bytes, out->step.size_bytes);
	uint64_t at = out->begin_bytes;
	for (size_t i = 0; i < count; i++) {
		const struct point_range r = {le64_get(stored[i].offset_bytes), le64_get(stored[i].len_bytes),
					      stored[i].is_zero};
		if (stored[i].is_zero > 1 || !r.len_bytes || r.offset_bytes < at ||
		    !u64_is_aligned(r.offset_bytes | r.len_bytes, POINT_BLOCK_BYTES) ||
		    r.offset_bytes > end_bytes || r.len_bytes > end_bytes - r.offset_bytes ||
		    (!r.is_zero && r.len_bytes > POINT_DATA_BYTES_MAX - out->data_bytes))
			return OXE_CORRUPT;
		out->ranges[i] = r;
		out->data_bytes += r.is_zero ? 0 : r.len_bytes;
		at = r.offset_bytes + r.len_bytes;
	}
	return 0;
}

/* ---- the object ---- */

/* A blob's nonce is where it stands, so none can be moved, and the header says how many follow. */
struct blobs {
	struct cipher *cipher;
	struct compressor compressor;
	uint8_t *buffer;
};

static struct blobs blobs_begin(const struct repo_keys *keys, const struct uuid *volume_id,
				const uint8_t salt[KEY_ID_BYTES])
{
	struct blobs b = {.cipher = cipher_new(keys), .buffer = mem_alloc(1 + BLOB_BYTES + SEAL_TAG_BYTES)};
	cipher_key_select(b.cipher, KEY_KIND, volume_id, salt);
	return b;
}

static void blobs_end(struct blobs *b)
{
	cipher_free(b->cipher);
	compressor_free(&b->compressor);
	free(b->buffer);
}

static void blob_add(struct blobs *b, const void *content, size_t content_bytes, struct text *object)
{
	const size_t len_bytes = blob_compress(&b->compressor, content, content_bytes, b->buffer);
	cipher_seal(b->cipher, object->len_bytes, b->buffer, len_bytes);
	text_add_bytes(object, le32_of((uint32_t)len_bytes).b, sizeof(le32));
	text_add_bytes(object, b->buffer, len_bytes + SEAL_TAG_BYTES);
}

/* Returns the length of its content, or 0 if it is damaged. */
static size_t blob_take(struct blobs *b, uint8_t *object, size_t object_bytes, size_t *at, void *out,
			size_t max_bytes)
{
	size_t content_bytes;
	if (object_bytes - *at < sizeof(le32) + SEAL_TAG_BYTES)
		return 0;
	const size_t len_bytes = le32_get(*(const le32 *)(object + *at));
	uint8_t *blob = object + *at + sizeof(le32);
	if (len_bytes > object_bytes - *at - sizeof(le32) - SEAL_TAG_BYTES ||
	    !cipher_open(b->cipher, *at, blob, len_bytes) ||
	    !blob_expand(&b->compressor, blob, len_bytes, out, max_bytes, &content_bytes))
		return 0;
	*at += sizeof(le32) + len_bytes + SEAL_TAG_BYTES;
	return content_bytes;
}

void point_encode(const struct repo_keys *keys, const struct uuid *volume_id, const struct uuid *salt,
		  const struct point_part *part, struct text *out)
{
	assert(!out->len_bytes && part->count <= POINT_RANGES_MAX &&
	       part->data_bytes <= POINT_DATA_BYTES_MAX);
	struct blobs b = blobs_begin(keys, volume_id, salt->b);
	struct text header = {0};
	text_add_bytes(out, magic, sizeof(magic));
	text_add_bytes(out, salt->b, sizeof(salt->b));
	point_header_encode(part, &header);
	blob_add(&b, header.data, header.len_bytes, out);
	for (size_t done = 0; done < part->data_bytes; done += BLOB_BYTES)
		blob_add(&b, part->data + done, u64_min(part->data_bytes - done, BLOB_BYTES), out);
	assert(out->len_bytes <= POINT_OBJECT_BYTES_MAX);
	text_free(&header);
	blobs_end(&b);
}

static int object_decode(const struct repo_keys *keys, const struct uuid *volume_id, uint8_t *bytes,
			 size_t len_bytes, bool skips_data, struct point_part *out)
{
	if (len_bytes < PREFIX_BYTES || memcmp(bytes, magic, sizeof(magic)) != 0) {
		*out = (struct point_part){0};
		return OXE_CORRUPT;
	}
	struct blobs b = blobs_begin(keys, volume_id, bytes + sizeof(magic));
	size_t at = PREFIX_BYTES;
	int err = point_header_decode(b.buffer, blob_take(&b, bytes, len_bytes, &at, b.buffer, BLOB_BYTES),
				      out);
	if (skips_data) {
		blobs_end(&b);
		return err;
	}
	if (!err && out->data_bytes)
		out->data = mem_alloc_aligned(RT_IO_ALIGN, out->data_bytes);
	for (size_t done = 0; !err && done < out->data_bytes; done += BLOB_BYTES) {
		const size_t wanted_bytes = u64_min(out->data_bytes - done, BLOB_BYTES);
		if (blob_take(&b, bytes, len_bytes, &at, out->data + done, wanted_bytes) != wanted_bytes)
			err = OXE_CORRUPT;
	}
	blobs_end(&b);
	return err ? err : at == len_bytes ? 0 : OXE_CORRUPT;
}

int point_decode(const struct repo_keys *keys, const struct uuid *volume_id, uint8_t *bytes, size_t len_bytes,
		 struct point_part *out)
{
	return object_decode(keys, volume_id, bytes, len_bytes, false, out);
}

int point_decode_ranges(const struct repo_keys *keys, const struct uuid *volume_id, uint8_t *bytes,
			size_t len_bytes, struct point_part *out)
{
	return object_decode(keys, volume_id, bytes, len_bytes, true, out);
}

/* ---- heartbeats ---- */

int point_beat_compare(const void *a, const void *b)
{
	return memcmp(a, b, sizeof(struct uuid));
}

void point_beats_encode(struct point_beat *beats, size_t count, struct text *out)
{
	const le32 version = le32_of(VERSION);
	qsort(beats, count, sizeof(*beats), point_beat_compare);
	text_add_bytes(out, &version, sizeof(version));
	for (const struct point_beat *b = beats; b < beats + count; b++) {
		const struct stored_beat stored = {b->volume_id, le64_of(b->place), le64_of(b->tag),
						   le64_of(b->until_ms), le32_of((uint32_t)b->every_s)};
		text_add_bytes(out, &stored, sizeof(stored));
	}
}

int point_beats_decode(const uint8_t *bytes, size_t len_bytes, struct point_beat **out, size_t *count)
{
	*out = mem_alloc((len_bytes / sizeof(struct stored_beat) + 1) * sizeof(**out));
	*count = 0;
	const uint32_t version = len_bytes >= sizeof(le32) ? le32_get(*(const le32 *)bytes) : 0;
	if (version > VERSION)
		return OXE_VERSION;
	if (!version || len_bytes % sizeof(struct stored_beat) != sizeof(le32))
		return OXE_CORRUPT;
	const struct stored_beat *s = (const struct stored_beat *)(bytes + sizeof(le32));
	for (struct point_beat *b = *out; (const uint8_t *)s < bytes + len_bytes; s++, b++) {
		*b = (struct point_beat){s->volume_id, le64_get(s->place), le64_get(s->tag),
					 le64_get(s->until_ms), le32_get(s->every_s)};
		if (b->place > POINT_WALL_MS_MAX || b->until_ms >= POINT_WALL_MS_MAX ||
		    (b > *out && point_beat_compare(b - 1, b) >= 0))
			return OXE_CORRUPT;
	}
	*count = len_bytes / sizeof(*s);
	return 0;
}
