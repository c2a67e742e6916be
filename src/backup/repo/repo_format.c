/* repo_format.c: pack names, index nodes, tables of contents and log records, to and from bytes. Integers are little-endian. */
#include "backup/repo/repo_format.h"

#include "base/bytes.h"

#include <inttypes.h>
#include <stdio.h>

#define MAGIC_BYTES	8
#define STATE_BYTES_MAX (16 * MiB)

static const uint8_t pack_magic[MAGIC_BYTES] = {'O', 'X', 'B', 'P', 'A', 'C', 'K', '1'};
static const char record_magic[] = "OXBOWLOG";

/* ---- fields ---- */

/* Reading past the end yields zeroes and sets is_bad, so a decoder checks once. */
struct reader {
	const uint8_t *at;
	size_t left_bytes;
	bool is_bad;
};

static void bytes_read(struct reader *r, void *out, size_t len_bytes)
{
	if (len_bytes > r->left_bytes) {
		r->is_bad = true;
		r->left_bytes = 0;
		memset(out, 0, len_bytes);
		return;
	}
	memcpy(out, r->at, len_bytes);
	r->at += len_bytes;
	r->left_bytes -= len_bytes;
}

static uint64_t number_read(struct reader *r, size_t width_bytes)
{
	le64 value = {0};
	bytes_read(r, value.b, width_bytes);
	return le64_get(value);
}

static uint32_t u32_read(struct reader *r)
{
	return (uint32_t)number_read(r, 4);
}

static bool flag_read(struct reader *r)
{
	uint64_t value = number_read(r, 1);
	r->is_bad |= value > 1;
	return value;
}

static void number_write(struct text *out, uint64_t value, size_t width_bytes)
{
	text_add_bytes(out, le64_of(value).b, width_bytes);
}

static void string_read(struct reader *r, char *out, size_t size_bytes)
{
	size_t len = number_read(r, 2);
	if (len >= size_bytes) {
		r->is_bad = true;
		len = 0;
	}
	bytes_read(r, out, len);
	out[len] = '\0';
	r->is_bad |= strlen(out) != len || !text_is_utf8(out);
}

static void string_write(struct text *out, const char *string)
{
	number_write(out, strlen(string), 2);
	text_add(out, string);
}

/* ---- packs ---- */

int pack_id_compare(const struct pack_id *a, const struct pack_id *b)
{
	if (a->session != b->session)
		return a->session < b->session ? -1 : 1;
	if (a->number != b->number)
		return a->number < b->number ? -1 : 1;
	return a->writer < b->writer ? -1 : a->writer > b->writer;
}

void pack_name_format(const struct pack_id *id, char name[PACK_NAME_SIZE])
{
	snprintf(name, PACK_NAME_SIZE, "%08" PRIx32 "-%08" PRIx32 "-%016" PRIx64, id->session, id->number,
		 id->writer);
}

bool pack_name_parse(const char *name, struct pack_id *out)
{
	char again[PACK_NAME_SIZE];
	if (strlen(name) != PACK_NAME_SIZE - 1)
		return false;
	*out = (struct pack_id){.session = (uint32_t)strtoull(name, NULL, 16),
				.number = (uint32_t)strtoull(name + 9, NULL, 16),
				.writer = strtoull(name + 18, NULL, 16)};
	pack_name_format(out, again);
	return out->session && !strcmp(name, again);
}

void pack_key_select(struct cipher *cipher, const struct uuid *volume_id, const struct pack_id *id)
{
	struct {
		le32 session, number;
		le64 writer;
	} stored = {le32_of(id->session), le32_of(id->number), le64_of(id->writer)};
	static_assert(sizeof(stored) == KEY_ID_BYTES, "a pack's id names its key");
	cipher_key_select(cipher, "pack", volume_id, (const uint8_t *)&stored);
}

static void pack_id_write(struct text *out, const struct pack_id *id)
{
	number_write(out, id->session, 4);
	number_write(out, id->number, 4);
	number_write(out, id->writer, 8);
}

static void pack_id_read(struct reader *r, struct pack_id *out)
{
	out->session = u32_read(r);
	out->number = u32_read(r);
	out->writer = number_read(r, 8);
}

/* ---- the index ---- */

static void entry_write(struct text *out, const struct entry *e)
{
	pack_id_write(out, &e->pack);
	number_write(out, e->offset_bytes, 4);
	number_write(out, e->len_bytes, 4);
	number_write(out, e->chunks, 4);
	text_add_bytes(out, e->hash, HASH_BYTES);
}

static bool entry_is_valid(const struct entry *e, unsigned level)
{
	uint32_t content_max = level == LEVEL_CHUNK ? REPO_CHUNK_BYTES : NODE_BYTES_MAX;
	if (entry_is_hole(e))
		return entry_same_blob(e, &(struct entry){0}) && !e->chunks;
	return e->pack.session && e->len_bytes > BLOB_OVERHEAD_BYTES &&
	       e->len_bytes <= content_max + BLOB_OVERHEAD_BYTES &&
	       e->offset_bytes <= PACK_BYTES_MAX - e->len_bytes && e->chunks &&
	       e->chunks <= level_span(level);
}

static void entry_read(struct reader *r, unsigned level, struct entry *out)
{
	pack_id_read(r, &out->pack);
	out->offset_bytes = u32_read(r);
	out->len_bytes = u32_read(r);
	out->chunks = u32_read(r);
	bytes_read(r, out->hash, HASH_BYTES);
	r->is_bad |= !entry_is_valid(out, level);
}

void node_encode(const struct index_node *node, unsigned level, struct text *out)
{
	number_write(out, level, 1);
	for (unsigned slot = 0; slot < NODE_SLOTS; slot++) {
		if (entry_is_hole(&node->entries[slot]))
			continue;
		number_write(out, slot, 1);
		entry_write(out, &node->entries[slot]);
	}
}

bool node_decode(const void *data, size_t len_bytes, unsigned level, struct index_node *out)
{
	struct reader r = {.at = data, .left_bytes = len_bytes};
	uint64_t lowest_free = 0;
	assert(level >= LEVEL_LEAF && level <= LEVEL_ROOT);
	memset(out, 0, sizeof(*out));
	r.is_bad |= number_read(&r, 1) != level;
	while (r.left_bytes && !r.is_bad) {
		uint64_t slot = number_read(&r, 1);
		entry_read(&r, level - 1, &out->entries[slot]);
		r.is_bad |= slot < lowest_free || entry_is_hole(&out->entries[slot]) ||
			    slot * level_span(level - 1) >= REPO_SIZE_MAX / REPO_CHUNK_BYTES;
		lowest_free = slot + 1;
	}
	return !r.is_bad && lowest_free;
}

void node_summarise(struct cipher *cipher, const struct index_node *node, unsigned level, struct entry *out)
{
	uint8_t content[1 + NODE_SLOTS * (1 + HASH_BYTES)];
	size_t len = 0;
	content[len++] = (uint8_t)level;
	out->chunks = 0;
	for (unsigned slot = 0; slot < NODE_SLOTS; slot++) {
		const struct entry *e = &node->entries[slot];
		if (entry_is_hole(e))
			continue;
		content[len++] = (uint8_t)slot;
		memcpy(content + len, e->hash, HASH_BYTES);
		len += HASH_BYTES;
		out->chunks += e->chunks;
	}
	cipher_hash(cipher, content, len, out->hash);
}

/* ---- tables of contents ---- */

void pack_row_encode(const struct pack_row *row, struct text *out)
{
	number_write(out, row->chunk, 4);
	number_write(out, row->entry.offset_bytes, 4);
	number_write(out, row->entry.len_bytes, 4);
	text_add_bytes(out, row->entry.hash, HASH_BYTES);
}

bool pack_rows_decode(const void *data, size_t len_bytes, const struct pack_id *pack, struct pack_row **rows,
		      size_t *count)
{
	struct reader r = {.at = data, .left_bytes = len_bytes};
	*count = u64_min(len_bytes / PACK_ROW_BYTES, PACK_ROWS_MAX);
	*rows = mem_zalloc((*count + 1) * sizeof(**rows));
	for (struct pack_row *row = *rows; row < *rows + *count; row++) {
		row->chunk = u32_read(&r);
		row->entry = (struct entry){.pack = *pack, .chunks = 1};
		row->entry.offset_bytes = u32_read(&r);
		row->entry.len_bytes = u32_read(&r);
		bytes_read(&r, row->entry.hash, HASH_BYTES);
		r.is_bad |= !entry_is_valid(&row->entry, LEVEL_CHUNK);
	}
	return !r.is_bad && !r.left_bytes;
}

void pack_trailer_encode(uint32_t table_bytes, uint8_t out[PACK_TRAILER_BYTES])
{
	memcpy(out, le32_of(table_bytes).b, 4);
	memcpy(out + 4, pack_magic, MAGIC_BYTES);
}

bool pack_trailer_decode(const uint8_t data[PACK_TRAILER_BYTES], uint64_t pack_bytes, uint32_t *table_bytes)
{
	*table_bytes = u32_read(&(struct reader){.at = data, .left_bytes = 4});
	return !memcmp(data + 4, pack_magic, MAGIC_BYTES) && *table_bytes >= BLOB_OVERHEAD_BYTES &&
	       *table_bytes <= PACK_ROWS_MAX * PACK_ROW_BYTES + BLOB_OVERHEAD_BYTES &&
	       *table_bytes + PACK_TRAILER_BYTES <= pack_bytes;
}

/* ---- a volume's state ---- */

/* The index of the first pack that is not below `id`. */
static size_t damaged_packs_search(const struct damaged_packs *set, const struct pack_id *id)
{
	size_t low = 0, high = set->count;
	while (low < high) {
		size_t middle = (low + high) / 2;
		if (pack_id_compare(&set->packs[middle], id) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

bool damaged_packs_has(const struct damaged_packs *set, const struct pack_id *id)
{
	size_t at = damaged_packs_search(set, id);
	return id->session <= set->through_session ||
	       (at < set->count && !pack_id_compare(&set->packs[at], id));
}

void damaged_packs_add(struct damaged_packs *set, const struct pack_id *id)
{
	if (damaged_packs_has(set, id))
		return;
	if (set->count == DAMAGED_PACKS_MAX) {
		uint64_t newest = u64_max(id->session, set->packs[set->count - 1].session);
		set->through_session = (uint32_t)u64_max(set->through_session, newest);
		set->count = 0;
		return;
	}
	size_t at = damaged_packs_search(set, id);
	set->packs = mem_realloc(set->packs, (set->count + 1) * sizeof(*id));
	memmove(&set->packs[at + 1], &set->packs[at], (set->count++ - at) * sizeof(*id));
	set->packs[at] = *id;
}

void volume_state_free(struct volume_state *state)
{
	free(state->backups);
	free(state->damaged.packs);
	memset(state, 0, sizeof(*state));
}

static void backup_write(struct text *out, const struct backup_record *b)
{
	const struct backup_info *info = &b->info;
	number_write(out, info->sequence, 4);
	text_add_bytes(out, &info->id, sizeof(info->id));
	text_add_bytes(out, &info->snapshot_id, sizeof(info->snapshot_id));
	string_write(out, info->name);
	string_write(out, info->volume_name);
	string_write(out, info->schedule);
	string_write(out, info->claim);
	string_write(out, info->labels);
	string_write(out, info->options);
	number_write(out, info->size_bytes, 8);
	number_write(out, info->block_bytes, 4);
	number_write(out, info->created_wall_ns, 8);
	number_write(out, info->finished_wall_ns, 8);
	number_write(out, info->verified_wall_ns, 8);
	number_write(out, info->stored_bytes, 8);
	number_write(out, info->damaged_bytes, 8);
	entry_write(out, &b->root);
	number_write(out, b->is_suspect, 1);
	number_write(out, info->is_complete, 1);
	if (info->is_complete)
		return;
	number_write(out, b->writer, 8);
	number_write(out, b->next_chunk, 4);
	text_add_bytes(out, &b->base_snapshot_id, sizeof(b->base_snapshot_id));
}

static void backup_read(struct reader *r, struct backup_record *b)
{
	struct backup_info *info = &b->info;
	info->sequence = u32_read(r);
	bytes_read(r, &info->id, sizeof(info->id));
	bytes_read(r, &info->snapshot_id, sizeof(info->snapshot_id));
	string_read(r, info->name, sizeof(info->name));
	string_read(r, info->volume_name, sizeof(info->volume_name));
	string_read(r, info->schedule, sizeof(info->schedule));
	string_read(r, info->claim, sizeof(info->claim));
	string_read(r, info->labels, sizeof(info->labels));
	string_read(r, info->options, sizeof(info->options));
	info->size_bytes = number_read(r, 8);
	info->block_bytes = u32_read(r);
	info->created_wall_ns = number_read(r, 8);
	info->finished_wall_ns = number_read(r, 8);
	info->verified_wall_ns = number_read(r, 8);
	info->stored_bytes = number_read(r, 8);
	info->damaged_bytes = number_read(r, 8);
	entry_read(r, LEVEL_ROOT, &b->root);
	b->is_suspect = flag_read(r);
	info->is_complete = flag_read(r);
	r->is_bad |= !info->size_bytes || info->size_bytes > REPO_SIZE_MAX;
	if (info->is_complete) {
		info->data_bytes = u64_min((uint64_t)b->root.chunks * REPO_CHUNK_BYTES, info->size_bytes);
		return;
	}
	b->writer = number_read(r, 8);
	b->next_chunk = u32_read(r);
	bytes_read(r, &b->base_snapshot_id, sizeof(b->base_snapshot_id));
}

void volume_state_encode(const struct volume_state *state, struct text *out)
{
	number_write(out, state->rewriter, 8);
	number_write(out, state->damage_epoch, 4);
	number_write(out, state->needs_healing, 1);
	number_write(out, state->damaged.through_session, 4);
	number_write(out, state->damaged.count, 4);
	for (size_t i = 0; i < state->damaged.count; i++)
		pack_id_write(out, &state->damaged.packs[i]);
	number_write(out, state->count, 4);
	for (size_t i = 0; i < state->count; i++)
		backup_write(out, &state->backups[i]);
}

bool volume_state_decode(const void *data, size_t len_bytes, const struct uuid *volume_id, uint32_t number,
			 struct volume_state *out)
{
	struct reader r = {.at = data, .left_bytes = len_bytes};
	*out = (struct volume_state){.number = number};
	out->rewriter = number_read(&r, 8);
	out->damage_epoch = u32_read(&r);
	out->needs_healing = flag_read(&r);
	out->damaged.through_session = u32_read(&r);

	uint32_t count = u32_read(&r);
	if (count > DAMAGED_PACKS_MAX)
		return false;
	struct pack_id *packs = out->damaged.packs = mem_alloc((count + 1) * sizeof(*packs));
	for (size_t i = 0; i < count && !r.is_bad; i = ++out->damaged.count) {
		pack_id_read(&r, &packs[i]);
		r.is_bad |= i && pack_id_compare(&packs[i - 1], &packs[i]) >= 0;
	}

	count = u32_read(&r);
	if (count > REPO_BACKUPS_MAX || count > r.left_bytes)
		return false;
	out->backups = mem_zalloc((count + 1) * sizeof(out->backups[0]));
	for (uint64_t previous = 0; out->count < count && !r.is_bad; out->count++) {
		struct backup_record *b = &out->backups[out->count];
		backup_read(&r, b);
		b->info.volume_id = *volume_id;
		r.is_bad |= b->info.sequence <= previous || b->info.sequence > number;
		previous = b->info.sequence;
	}
	return !r.is_bad && !r.left_bytes;
}

/* ---- log records ---- */

struct record_header {
	char magic[MAGIC_BYTES];
	le32 version;
	le32 state_bytes, blob_bytes;
	uint8_t salt[KEY_ID_BYTES];
};
static_assert(sizeof(struct record_header) == 36, "the header is stored");

/* The object holds the record twice, because every backup of the volume depends on the newest one. */
void record_encode(const struct repo_keys *keys, const struct uuid *volume_id,
		   const struct volume_state *state, const uint8_t salt[KEY_ID_BYTES], struct text *out)
{
	struct text plain = {0};
	volume_state_encode(state, &plain);
	assert(plain.len_bytes <= STATE_BYTES_MAX);

	struct compressor compressor = {0};
	struct cipher *cipher = cipher_new(keys);
	uint8_t *blob = mem_alloc(plain.len_bytes + BLOB_OVERHEAD_BYTES);
	size_t len = blob_compress(&compressor, plain.data, plain.len_bytes, blob);
	cipher_key_select(cipher, "log", volume_id, salt);
	cipher_seal(cipher, state->number, blob, len);
	len += SEAL_TAG_BYTES;

	struct record_header header = {.version = le32_of(REPO_FORMAT_VERSION),
				       .state_bytes = le32_of((uint32_t)plain.len_bytes),
				       .blob_bytes = le32_of((uint32_t)len)};
	memcpy(header.magic, record_magic, MAGIC_BYTES);
	memcpy(header.salt, salt, KEY_ID_BYTES);
	for (int copy = 0; copy < 2; copy++) {
		text_add_bytes(out, &header, sizeof(header));
		text_add_bytes(out, blob, len);
	}
	free(blob);
	cipher_free(cipher);
	compressor_free(&compressor);
	text_free(&plain);
}

static int copy_decode(const struct repo_keys *keys, const struct uuid *volume_id, uint32_t number,
		       const uint8_t *data, size_t len_bytes, struct volume_state *out)
{
	const struct record_header *header = (const void *)data;
	volume_state_free(out);
	if (len_bytes < sizeof(*header) || memcmp(header->magic, record_magic, MAGIC_BYTES) != 0)
		return OXE_CORRUPT;
	if (le32_get(header->version) > REPO_FORMAT_VERSION)
		return OXE_VERSION;
	size_t blob_bytes = le32_get(header->blob_bytes), state_bytes = le32_get(header->state_bytes), got;
	if (blob_bytes < BLOB_OVERHEAD_BYTES || blob_bytes > len_bytes - sizeof(*header) ||
	    state_bytes > STATE_BYTES_MAX)
		return OXE_CORRUPT;

	struct compressor compressor = {0};
	struct cipher *cipher = cipher_new(keys);
	uint8_t *blob = memcpy(mem_alloc(blob_bytes), header + 1, blob_bytes),
		*plain = mem_alloc(state_bytes + 1);
	cipher_key_select(cipher, "log", volume_id, header->salt);
	bool ok = cipher_open(cipher, number, blob, blob_bytes - SEAL_TAG_BYTES) &&
		  blob_expand(&compressor, blob, blob_bytes - SEAL_TAG_BYTES, plain, state_bytes, &got) &&
		  volume_state_decode(plain, got, volume_id, number, out);
	free(blob);
	free(plain);
	cipher_free(cipher);
	compressor_free(&compressor);
	return ok ? 0 : OXE_CORRUPT;
}

int record_decode(const struct repo_keys *keys, const struct uuid *volume_id, uint32_t number,
		  const uint8_t *data, size_t len_bytes, struct volume_state *out)
{
	*out = (struct volume_state){0};
	int err = copy_decode(keys, volume_id, number, data, len_bytes, out);
	if (err && !copy_decode(keys, volume_id, number, data + len_bytes / 2, len_bytes / 2, out))
		return 0;
	return err;
}
