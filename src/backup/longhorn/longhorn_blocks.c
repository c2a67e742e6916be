/*
 * longhorn_blocks.c: a .cfg file's list of blocks as readable bytes, in bounded memory.
 *
 * Opening reads the whole list once, to check it, and notes where each page of entries lies in the file. Pages that do not fit in memory are read from
 * there again. Blocks that are read in part are cached, since each costs a request and a hash of the whole.
 */
#include "backup/longhorn/longhorn_impl.h"

#include "base/hex.h"
#include "base/prng.h"
#include "rt/bulk.h"

#include <inttypes.h>
#include <stdio.h>

#define PAGE_ENTRIES	   4096
#define PAGES_LOADED_MAX   64 /* 10 MiB, for half a TiB of data */
#define PAGE_MAX_BYTES	   (4 * MiB)
#define CFG_MAX_BYTES	   (16 * GiB)
#define CFG_PEEK_BYTES	   (8 * KiB)
#define CFG_PIECE_BYTES	   (4 * MiB)
#define FETCH_BUDGET_BYTES (32 * MiB)
#define CACHE_SLOTS_MAX	   16

struct page {
	uint64_t first_byte, end_byte; /* in the file */
	uint64_t last_offset_bytes, digest, last_use;
	uint32_t count;
	struct longhorn_block *entries; /* NULL unless it is loaded */
};

struct slot {
	uint8_t hash[LONGHORN_HASH_BYTES];
	uint8_t *data;
	uint64_t len_bytes, last_use;
	enum { SLOT_EMPTY, SLOT_LOADING, SLOT_READY } state;
};

struct longhorn_blocks {
	struct objects *store;
	char key[OBJECTS_KEY_MAX], prefix[OBJECTS_KEY_MAX];
	uint64_t block_bytes, file_bytes; /* file_bytes: where the last block ends at the latest */
	uint64_t count, offset_bits, uses;
	struct page *pages;
	size_t page_count, loaded_count;
	struct fmutex page_lock;

	unsigned slot_count, fetches; /* as many fetches may run as there are slots */
	struct slot slots[CACHE_SLOTS_MAX];
	struct waitq changed;
};

/* ---- reading a .cfg file ---- */

struct feeding {
	struct longhorn_parser *parser;
	char *bytes;
	size_t len_bytes;
};

static void feed(void *arg)
{
	struct feeding *f = arg;
	longhorn_parser_feed(f->parser, f->bytes, f->len_bytes);
}

static int range_feed(struct objects *store, const char *key, uint64_t first_byte, uint64_t len_bytes,
		      struct longhorn_parser *parser, struct objects_why *why)
{
	struct feeding f = {parser, mem_alloc(len_bytes), len_bytes};
	int err = objects_get_range(store, key, f.bytes, len_bytes, first_byte, why);
	if (!err && len_bytes > CFG_PEEK_BYTES)
		rt_offload_bulk(feed, &f);
	else if (!err)
		feed(&f);
	free(f.bytes);
	if (err == OXE_RANGE)
		return objects_fail(why, OXE_NOTREADY, "Longhorn's %s changed while it was read.", key);
	return err;
}

static int cfg_damaged(const char *key, const char *problem, struct objects_why *why)
{
	return objects_fail(why, OXE_CORRUPT, "Longhorn's %s is damaged: %s.", key, problem);
}

static int cfg_stream(struct objects *store, const char *key, uint64_t file_bytes,
		      struct longhorn_parser *parser, struct longhorn_cfg *out, struct objects_why *why)
{
	int err = 0;
	if (file_bytes > CFG_MAX_BYTES)
		parser->problem = "it is larger than 16 GiB";
	bool has_enough = false;
	for (uint64_t done = 0, len_bytes; !err && !parser->problem && !has_enough && done < file_bytes;
	     done += len_bytes) {
		len_bytes = u64_min(file_bytes - done,
				    !parser->take && done == 0 ? CFG_PEEK_BYTES : CFG_PIECE_BYTES);
		err = range_feed(store, key, done, len_bytes, parser, why);
		has_enough = !err && !parser->take && longhorn_parser_peek(parser, out);
	}
	struct longhorn_cfg ignored;
	const char *problem = longhorn_parser_finish(parser, has_enough ? &ignored : out);
	return err || has_enough || !problem ? err : cfg_damaged(key, problem, why);
}

int longhorn_cfg_read(struct objects *store, const char *key, uint64_t file_bytes, struct longhorn_cfg *out,
		      struct objects_why *why)
{
	struct longhorn_parser parser = {0};
	if (file_bytes > CFG_PEEK_BYTES)
		return cfg_stream(store, key, file_bytes, &parser, out, why);
	/* Whole, because Longhorn may have rewritten it since it was listed. */
	void *bytes;
	size_t len_bytes;
	int err = objects_get(store, key, 32 * CFG_PEEK_BYTES, &bytes, &len_bytes, why);
	if (err == OXE_TOOBIG && !(err = objects_stat(store, key, &file_bytes, why)))
		return cfg_stream(store, key, file_bytes, &parser, out, why);
	if (err)
		return err;
	longhorn_parser_feed(&parser, bytes, len_bytes);
	free(bytes);
	const char *problem = longhorn_parser_finish(&parser, out);
	return problem ? cfg_damaged(key, problem, why) : 0;
}

/* ---- the list ---- */

static uint64_t digest_add(uint64_t digest, const struct longhorn_block *block)
{
	uint64_t words[sizeof(*block) / sizeof(uint64_t)];
	memcpy(words, block, sizeof(words));
	for (size_t i = 0; i < ARRAY_COUNT(words); i++)
		digest = hash_u64(digest ^ words[i]) + 1;
	return digest;
}

/* On a worker thread, while nothing else knows `ctx`. */
static bool list_take(void *ctx, const struct longhorn_block *block, uint64_t first_byte, uint64_t end_byte)
{
	struct longhorn_blocks *b = ctx;
	struct page *page = b->page_count ? &b->pages[b->page_count - 1] : NULL;
	if (page && block->offset_bytes <= page->last_offset_bytes)
		return false;
	if (!page || page->count == PAGE_ENTRIES || end_byte - page->first_byte > PAGE_MAX_BYTES) {
		b->pages = mem_realloc(b->pages, ++b->page_count * sizeof(*page));
		page = &b->pages[b->page_count - 1];
		*page = (struct page){.first_byte = first_byte};
		if (b->loaded_count < PAGES_LOADED_MAX) {
			page->entries = mem_alloc(PAGE_ENTRIES * sizeof(*block));
			b->loaded_count++;
		}
	}
	if (page->entries)
		page->entries[page->count] = *block;
	page->count++;
	page->end_byte = end_byte;
	page->last_offset_bytes = block->offset_bytes;
	page->digest = digest_add(page->digest, block);
	b->offset_bits |= block->offset_bytes;
	b->count++;
	return true;
}

static bool page_take(void *ctx, const struct longhorn_block *block, uint64_t first_byte, uint64_t end_byte)
{
	(void)first_byte, (void)end_byte;
	struct page *page = ctx;
	if (page->count == PAGE_ENTRIES)
		return false;
	page->entries[page->count++] = *block;
	page->digest = digest_add(page->digest, block);
	return true;
}

static int list_deleted(const struct longhorn_blocks *b, struct objects_why *why)
{
	return objects_fail(why, OXE_NOENT,
			    "The backup was deleted in Longhorn while it was read: %s is gone.", b->key);
}

static int page_load(struct longhorn_blocks *b, struct page *page, struct objects_why *why)
{
	struct page fresh = {.entries = mem_alloc(PAGE_ENTRIES * sizeof(*fresh.entries))};
	struct longhorn_parser parser = {.take = page_take, .ctx = &fresh, .is_in_list = true};
	int err = range_feed(b->store, b->key, page->first_byte, page->end_byte - page->first_byte, &parser,
			     why);
	text_free(&parser.rest);
	if (!err && (fresh.count != page->count || fresh.digest != page->digest))
		err = objects_fail(why, OXE_NOTREADY, "Longhorn's %s changed while it was read.", b->key);
	if (err) {
		free(fresh.entries);
		return err == OXE_NOENT ? list_deleted(b, why) : err;
	}
	struct page *oldest = NULL;
	for (size_t i = 0; i < b->page_count; i++)
		if (b->pages[i].entries && (!oldest || b->pages[i].last_use <= oldest->last_use))
			oldest = &b->pages[i];
	if (b->loaded_count < PAGES_LOADED_MAX) {
		b->loaded_count++;
	} else {
		assert(oldest);
		free(oldest->entries);
		oldest->entries = NULL;
	}
	page->entries = fresh.entries;
	return 0;
}

int longhorn_blocks_find(struct longhorn_blocks *b, uint64_t offset_bytes, struct longhorn_block *out,
			 struct objects_why *why)
{
	offset_bytes = u64_align_down(offset_bytes, b->block_bytes);
	size_t low = 0, high = b->page_count;
	while (low < high) {
		size_t middle = low + (high - low) / 2;
		if (b->pages[middle].last_offset_bytes < offset_bytes)
			low = middle + 1;
		else
			high = middle;
	}
	*out = (struct longhorn_block){.offset_bytes = UINT64_MAX};
	if (low == b->page_count)
		return 0;

	struct page *page = &b->pages[low];
	if (!page->entries) {
		fmutex_lock(&b->page_lock);
		int err = page->entries ? 0 : page_load(b, page, why);
		fmutex_unlock(&b->page_lock);
		if (err)
			return err;
	}
	assert(page->entries);
	page->last_use = ++b->uses;
	for (low = 0, high = page->count - 1; low < high;) {
		size_t middle = low + (high - low) / 2;
		if (page->entries[middle].offset_bytes < offset_bytes)
			low = middle + 1;
		else
			high = middle;
	}
	*out = page->entries[low];
	return 0;
}

uint64_t longhorn_blocks_last(const struct longhorn_blocks *b)
{
	return b->page_count ? b->pages[b->page_count - 1].last_offset_bytes : 0;
}

int longhorn_blocks_open(struct objects *store, const char *key, const char *blocks_prefix, bool is_file,
			 struct longhorn_cfg *cfg, struct longhorn_blocks **out, struct objects_why *why)
{
	struct longhorn_blocks *b = mem_zalloc(sizeof(*b));
	b->store = store;
	snprintf(b->key, sizeof(b->key), "%s", key);
	snprintf(b->prefix, sizeof(b->prefix), "%s", blocks_prefix);
	fmutex_init(&b->page_lock);
	waitq_init(&b->changed);

	uint64_t cfg_bytes;
	int err = objects_stat(store, key, &cfg_bytes, why);
	if (!err)
		err = cfg_stream(store, key, cfg_bytes,
				 &(struct longhorn_parser){.take = list_take, .ctx = b}, cfg, why);
	if (!err && !u64_is_aligned(b->offset_bits, cfg->block_bytes))
		err = cfg_damaged(key, "a block's offset is not a multiple of the block size", why);
	if (!err && is_file && b->count > 0 && longhorn_blocks_last(b) >= cfg->size_bytes)
		err = cfg_damaged(key, "a block lies beyond its Size", why);
	if (!err && !is_file && cfg->has_created && !cfg->is_single_file &&
	    b->count * cfg->block_bytes != cfg->size_bytes)
		err = objects_fail(why, OXE_CORRUPT,
				   "Longhorn's %s is damaged: it lists %" PRIu64 " blocks of %" PRIu64
				   " bytes, but its Size is %" PRIu64 ".",
				   key, b->count, cfg->block_bytes, cfg->size_bytes);
	if (err) {
		longhorn_blocks_close(b);
		return err;
	}
	b->block_bytes = cfg->block_bytes;
	b->file_bytes = is_file ? cfg->size_bytes : UINT64_MAX;
	b->slot_count =
		u64_min(CACHE_SLOTS_MAX, u64_div_up(budget_fit(FETCH_BUDGET_BYTES, 32), b->block_bytes));
	*out = b;
	return 0;
}

uint64_t longhorn_blocks_cached_bytes(const struct longhorn_blocks *b)
{
	if (!b)
		return 0;
	uint64_t bytes = b->loaded_count * PAGE_ENTRIES * sizeof(struct longhorn_block);
	for (size_t i = 0; i < b->slot_count; i++)
		bytes += b->slots[i].data ? b->block_bytes : 0;
	return bytes;
}

void longhorn_blocks_cache_drop(struct longhorn_blocks *b)
{
	if (!b)
		return;
	for (size_t i = 0; i < b->page_count; i++) {
		free(b->pages[i].entries);
		b->pages[i].entries = NULL;
	}
	b->loaded_count = 0;
	for (struct slot *slot = b->slots; slot < b->slots + b->slot_count; slot++) {
		if (slot->state == SLOT_LOADING)
			continue;
		free(slot->data);
		*slot = (struct slot){.state = SLOT_EMPTY};
	}
}

void longhorn_blocks_close(struct longhorn_blocks *b)
{
	if (!b)
		return;
	assert(b->fetches == 0);
	longhorn_blocks_cache_drop(b);
	free(b->pages);
	free(b);
}

/* ---- blocks ---- */

bool longhorn_block_is_zero(const struct longhorn_blocks *b, const struct longhorn_block *block)
{
	static const char of_2_mib[] = "731859029215873fdac1c9f2f8bd25a334abf0f3a9e1b057cf2cacc2826d86b0";
	static const char of_16_mib[] = "7e208b53e5c541b23906ef8ed8f5e12e4f1b470fbd0d3e907b1fc0c0b8d78eb1";
	char hex[2 * LONGHORN_HASH_BYTES + 1];
	hex_encode(block->hash, LONGHORN_HASH_BYTES, hex);
	return (b->block_bytes == 2 * MiB && strcmp(hex, of_2_mib) == 0) ||
	       (b->block_bytes == 16 * MiB && strcmp(hex, of_16_mib) == 0);
}

struct decoding {
	void *file, *out;
	size_t file_bytes, out_bytes;
	const uint8_t *hash;
	bool is_good;
};

static void decode(void *arg)
{
	struct decoding *d = arg;
	d->is_good = longhorn_block_decode(d->file, d->file_bytes, d->hash, d->out, d->out_bytes);
}

static int block_fetch(struct longhorn_blocks *b, const struct longhorn_block *block, void *data,
		       uint64_t len_bytes, struct objects_why *why)
{
	char hex[2 * LONGHORN_HASH_BYTES + 1], key[OBJECTS_KEY_MAX + 2 * sizeof(hex)];
	hex_encode(block->hash, LONGHORN_HASH_BYTES, hex);
	snprintf(key, sizeof(key), "%s%.2s/%.2s/%s.blk", b->prefix, hex, hex + 2, hex);
	while (b->fetches == b->slot_count)
		waitq_wait(&b->changed);
	b->fetches++;
	struct decoding d = {.out = data, .out_bytes = len_bytes, .hash = block->hash};
	int err = 0;
	/* Twice, so that one bad transfer is not taken for damage. Data that does not compress grows a little. */
	for (int attempt = 0; attempt < 2 && !err && !d.is_good; attempt++) {
		err = objects_get(b->store, key, len_bytes + len_bytes / 8 + 4 * KiB, &d.file, &d.file_bytes,
				  why);
		if (!err)
			rt_offload_bulk(decode, &d);
		free(d.file);
	}
	b->fetches--;
	waitq_wake_all(&b->changed);

	if (err == OXE_NOENT) {
		uint64_t size_bytes;
		err = objects_stat(b->store, b->key, &size_bytes, why);
		if (err)
			return err == OXE_NOENT ? list_deleted(b, why) : err;
		return objects_fail(why, LONGHORN_ABSENT, "%s is missing", key);
	}
	if (err == OXE_TOOBIG || (!err && !d.is_good))
		return objects_fail(why, OXE_CORRUPT, "%s does not match its checksum", key);
	return err;
}

/* The slot that has the block or is loading it; else the best one to reuse, or NULL. */
static struct slot *slot_choose(struct longhorn_blocks *b, const struct longhorn_block *block,
				uint64_t len_bytes, bool *is_hit)
{
	struct slot *oldest = NULL;
	for (struct slot *slot = b->slots; slot < b->slots + b->slot_count; slot++) {
		*is_hit = slot->state != SLOT_EMPTY && slot->len_bytes == len_bytes &&
			  memcmp(slot->hash, block->hash, sizeof(slot->hash)) == 0;
		if (*is_hit)
			return slot;
		if (slot->state != SLOT_LOADING && (!oldest || slot->last_use < oldest->last_use))
			oldest = slot;
	}
	return oldest;
}

int longhorn_block_read(struct longhorn_blocks *b, const struct longhorn_block *block, void *data,
			uint64_t offset_bytes, uint64_t len_bytes, struct objects_why *why)
{
	uint64_t whole_bytes = u64_min(b->block_bytes, b->file_bytes - block->offset_bytes);
	assert(offset_bytes >= block->offset_bytes &&
	       offset_bytes + len_bytes <= block->offset_bytes + whole_bytes);
	if (longhorn_block_is_zero(b, block)) {
		bulk_copy(data, NULL, len_bytes);
		return 0;
	}
	bool is_hit = false;
	struct slot *slot;
	for (;;) {
		slot = slot_choose(b, block, whole_bytes, &is_hit);
		if (!is_hit && len_bytes == whole_bytes)
			return block_fetch(b, block, data, len_bytes, why);
		if (slot && slot->state != SLOT_LOADING)
			break;
		waitq_wait(&b->changed);
	}
	if (!is_hit) {
		slot->data = slot->data ? slot->data : mem_alloc(b->block_bytes);
		slot->state = SLOT_LOADING;
		slot->len_bytes = whole_bytes;
		memcpy(slot->hash, block->hash, sizeof(slot->hash));
		int err = block_fetch(b, block, slot->data, whole_bytes, why);
		slot->state = err ? SLOT_EMPTY : SLOT_READY;
		waitq_wake_all(&b->changed);
		if (err)
			return err;
	}
	slot->last_use = ++b->uses;
	memcpy(data, slot->data + (offset_bytes - block->offset_bytes), len_bytes);
	return 0;
}
