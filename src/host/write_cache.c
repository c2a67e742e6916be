/* write_cache.c: see write_cache.h. */
#include "host/write_cache.h"

#include "base/base.h"

#include <stdio.h>
#include <sys/sysmacros.h>
#include <unistd.h>

/* A small commit is its data, its journal block and perhaps a mark. For more, one flush is cheaper than FUA on each. */
#define COMMIT_WRITES_MAX 4u
#define COMMIT_BYTES_MAX  (128 * KiB)
#define COMMITS_IN_A_ROW  4u

static bool attribute_is(const char *disk, const char *name, const char *value)
{
	char path[128], line[32] = "";
	snprintf(path, sizeof(path), "%s/%s", disk, name);
	FILE *file = fopen(path, "re");
	if (!file)
		return false;
	const bool is_it = fgets(line, sizeof(line), file) && strcmp(line, value) == 0;
	(void)fclose(file);
	return is_it;
}

enum cache_kind cache_kind_read(dev_t device)
{
	char disk[64], path[128];
	snprintf(path, sizeof(path), "/sys/dev/block/%u:%u/partition", major(device), minor(device));
	snprintf(disk, sizeof(disk), "/sys/dev/block/%u:%u%s", major(device), minor(device),
		 access(path, F_OK) == 0 ? "/.." : "");
	if (attribute_is(disk, "queue/write_cache", "write through\n"))
		return CACHE_WRITES_THROUGH;
	/* The device mapper and md offer FUA whatever the disks under them can do. */
	snprintf(path, sizeof(path), "%s/dm", disk);
	bool is_stacked = access(path, F_OK) == 0;
	snprintf(path, sizeof(path), "%s/md", disk);
	is_stacked |= access(path, F_OK) == 0;
	return !is_stacked && attribute_is(disk, "queue/fua", "1\n") ? CACHE_HAS_FUA : CACHE_NEEDS_FLUSH;
}

void write_cache_kind_set(struct write_cache *c, enum cache_kind kind)
{
	c->cached += kind != c->kind; /* the cache may have been there before the kernel knew */
	c->kind = kind;
}

static bool commit_is_small(const struct write_cache *c)
{
	return c->writes <= COMMIT_WRITES_MAX && c->bytes <= COMMIT_BYTES_MAX;
}

bool write_cache_write_begin(struct write_cache *c, uint64_t len_bytes)
{
	if (commit_is_small(c)) {
		c->writes++;
		c->bytes += len_bytes;
	}
	return c->kind == CACHE_WRITES_THROUGH ||
	       (c->kind == CACHE_HAS_FUA && c->small_commits == COMMITS_IN_A_ROW && commit_is_small(c));
}

void write_cache_change_end(struct write_cache *c, bool is_durable)
{
	c->cached += !is_durable;
}

uint64_t write_cache_flush_begin(struct write_cache *c)
{
	assert(c->cached > 0 && c->flushed <= c->cached);
	c->small_commits = commit_is_small(c) ? (uint32_t)u64_min(c->small_commits + 1, COMMITS_IN_A_ROW) : 0;
	c->writes = 0;
	c->bytes = 0;
	return c->kind == CACHE_NEEDS_FLUSH || c->flushed < c->cached ? c->cached : 0;
}

void write_cache_flush_end(struct write_cache *c, uint64_t covered)
{
	c->flushed = u64_max(c->flushed, covered);
}
