/* pool_keep.c: see pool_keep.h. Numbers are LEB128. */
#include "sim/pool/pool_keep.h"

#include "base/bytes.h"
#include "sim/pool/pool_value.h"

#include <fcntl.h>
#include <unistd.h>

const char *keep_path;

void keep_number(struct text *state, uint64_t number)
{
	do {
		const uint8_t byte = (uint8_t)((number & 127) | (number > 127 ? 128 : 0));
		text_add_bytes(state, &byte, 1);
	} while (number >>= 7);
}

void keep_disk(struct text *state, const struct sim_disk *disk, uint64_t size_bytes)
{
	uint64_t last_tag = 0, next_number = 0;
	uint8_t page[POOL_BLOCK_BYTES];
	for (uint64_t at = 0, gap = 1; at < size_bytes; at += sizeof(page), gap++) {
		if (!sim_disk_was_written(disk, at))
			continue;
		keep_number(state, gap);
		gap = 0;
		sim_disk_peek(disk, page, sizeof(page), at);
		for (const uint8_t *sector = page; sector < page + sizeof(page); sector += VALUE_BYTES) {
			const uint64_t tag = value_tag_of(sector);
			uint64_t number;
			memcpy(&number, sector + 2 * sizeof(number), sizeof(number));
			if (bytes_are_zero(sector, VALUE_BYTES)) {
				keep_number(state, 0);
			} else if (!tag || !value_is(sector, number, tag)) {
				keep_number(state, 1);
				text_add_bytes(state, sector, VALUE_BYTES);
			} else if (tag == last_tag && number == next_number) {
				keep_number(state, 2);
				next_number++;
			} else {
				keep_number(state, 3);
				keep_number(state, last_tag = tag);
				keep_number(state, number);
				next_number = number + 1;
			}
		}
	}
	keep_number(state, 0);
}

static void runs_keep(struct text *state, const uint64_t *values, uint64_t count)
{
	for (uint64_t i = 0, end; i < count; i = end) {
		for (end = i; end < count && values[end] == values[i];)
			end++;
		keep_number(state, end - i);
		keep_number(state, values[i]);
	}
}

static void object_keep(struct text *state, const struct uuid *id, const char *name, uint32_t ancestors,
			const struct content *c)
{
	text_add_bytes(state, id, sizeof(*id));
	keep_number(state, strlen(name));
	text_add(state, name);
	keep_number(state, ancestors);
	keep_number(state, c->is_fresh);
	keep_number(state, c->sector_count);
	runs_keep(state, c->tags, c->sector_count);
	runs_keep(state, c->stamps, content_block_count(c));
	runs_keep(state, c->touched, content_cluster_count(c));
}

void keep_end(struct text *state, const struct model *found)
{
	const uint64_t numbers[] = {found->clock,      found->version,	 found->serial,
				    found->pool_bytes, found->flattened, found->spread.count};
	for (size_t i = 0; i < ARRAY_COUNT(numbers); i++)
		keep_number(state, numbers[i]);
	for (uint32_t i = 0; i < found->spread.count; i++) {
		keep_number(state, found->spread.bands[i].first);
		keep_number(state, found->spread.bands[i].offset_bytes);
	}
	for (const struct model_volume *v = found->volumes; v < found->volumes + MODEL_VOLUMES; v++) {
		keep_number(state, v->presence == PRESENT);
		if (v->presence != PRESENT)
			continue;
		object_keep(state, &v->id, v->name, v->ancestors, v->content);
		keep_number(state, v->serial);
		keep_number(state, v->lba_bytes);
		for (size_t kind = 0; kind < POOL_NOTE_KINDS; kind++)
			keep_number(state, v->notes[kind]);
		for (const struct model_snapshot *s = v->snapshots; s < v->snapshots + MODEL_SNAPSHOTS; s++) {
			keep_number(state, s->presence == PRESENT);
			if (s->presence == PRESENT)
				object_keep(state, &s->id, s->name, s->ancestors, s->content);
		}
	}
	struct text whole = {0};
	keep_number(&whole, state->len_bytes);
	text_add_bytes(&whole, state->data, state->len_bytes);
	const int fd = open(keep_path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
	if (fd < 0 || write(fd, whole.data, whole.len_bytes) != (ssize_t)whole.len_bytes)
		abort();
	close(fd);
	text_free(&whole);
	text_free(state);
}
