/* point_format_fuzz.c: any bytes as a point's name, note, header and object, and as a heartbeat: refused, or something that encodes to the same. */
#include "backup/repo/point_format.h"

#include "base/err.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const struct uuid volume_id = {{1}};
static const struct repo_keys keys = {.is_encrypted = true};

static void name_try(const uint8_t *data, size_t size)
{
	char *text = strndup((const char *)data, size), again[POINT_NAME_SIZE];
	struct point_name name;
	const char *rest = point_name_parse(text, &name);
	if (rest)
		assert((size_t)(rest - text) == strlen(point_name_format(&name, again)));
	struct point_note note;
	if (point_note_parse(rest ? rest : text, &note))
		assert(!strcmp(rest ? rest : text, point_note_format(&note, again)));
	free(text);
}

/* Random bytes pass no tag, so an object is made around each valid header, and then cut where the input says. */
static void object_try(struct point_part *part, const uint8_t *data, size_t size)
{
	struct point_part decoded;
	struct text object = {0};
	part->data = mem_zalloc(part->data_bytes + 1);
	memcpy(part->data, data, u64_min(size, part->data_bytes));
	point_encode(&keys, &volume_id, &volume_id, part, &object);
	const size_t cut_bytes = data[size - 1] % 2 ? data[size - 2] % object.len_bytes : 0;
	const int err = point_decode(&keys, &volume_id, (uint8_t *)object.data, object.len_bytes - cut_bytes,
				     &decoded);
	assert(err == (cut_bytes ? OXE_CORRUPT : 0));
	assert(err || !part->data_bytes || !memcmp(decoded.data, part->data, part->data_bytes));
	point_part_free(&decoded);
	text_free(&object);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct point_part part;
	struct text again = {0};
	name_try(data, size);
	if (point_header_decode(data, size, &part) == 0) {
		point_header_encode(&part, &again);
		assert(again.len_bytes == size && !memcmp(again.data, data, size));
		object_try(&part, data, size);
	}
	point_part_free(&part);
	text_free(&again);

	struct point_beat *beats;
	size_t count;
	if (point_beats_decode(data, size, &beats, &count) == 0) {
		point_beats_encode(beats, count, &again);
		assert(again.len_bytes == size && !memcmp(again.data, data, size));
	}
	free(beats);
	text_free(&again);

	text_add_bytes(&again, data, size);
	const int err = point_decode(&keys, &volume_id, (uint8_t *)again.data, size, &part);
	assert(err == OXE_CORRUPT);
	point_part_free(&part);
	text_free(&again);
	return 0;
}
