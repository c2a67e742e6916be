/*
 * write_cache.h: which writes to a block device go past its cache (FUA), and which flushes it therefore does not need.
 *
 * A flush costs two changes of thread, even where the kernel then drops it. One is left out only if every write and discard that has ended
 * since the last real flush began was a successful FUA write. That holds whatever the device is or becomes: Linux drops FUA where there is no
 * cache, and turns it into a flush where the device lacks it. The kind of cache only decides when FUA is the faster way.
 *
 * It belongs to the disk's reactor.
 */
#ifndef OXBOW_HOST_WRITE_CACHE_H
#define OXBOW_HOST_WRITE_CACHE_H

#include <stdint.h>
#include <sys/types.h>

enum cache_kind {
	CACHE_NEEDS_FLUSH, /* also a file, and whatever is not known */
	CACHE_HAS_FUA,
	CACHE_WRITES_THROUGH,
};

struct write_cache {
	uint64_t cached, flushed; /* changes that ended in the cache; how many of them a flush has covered */
	uint64_t bytes;		  /* written since a flush was last asked for */
	uint32_t writes;	  /* the same */
	uint32_t small_commits;	  /* in a row */
	enum cache_kind kind;
};

/* What an earlier holder wrote may be in the cache still. */
#define WRITE_CACHE_INIT ((struct write_cache){.cached = 1})

/* Asks sysfs, which can block. Any thread may. */
enum cache_kind cache_kind_read(dev_t device);
void write_cache_kind_set(struct write_cache *c, enum cache_kind kind);

/* Whether to send this write with FUA, although nobody asked for that. */
bool write_cache_write_begin(struct write_cache *c, uint64_t len_bytes);
/* Of every write and discard. */
void write_cache_change_end(struct write_cache *c, bool is_durable);
/* 0: no flush is needed. Otherwise send one, and if it succeeds, pass this to write_cache_flush_end(). */
uint64_t write_cache_flush_begin(struct write_cache *c);
void write_cache_flush_end(struct write_cache *c, uint64_t covered);

#endif
