/* repo_double.h: made-up snapshots to back up, and the comparison of an image with one. For tests only. */
#ifndef OXBOW_BACKUP_REPO_REPO_DOUBLE_H
#define OXBOW_BACKUP_REPO_REPO_DOUBLE_H

#include "backup/repo/repo_impl.h"

#define PLACES_MAX 1024

/* Shows the sentence of a call that should have worked. */
#define MUST(call)                                                                                           \
	do {                                                                                                 \
		int must_err = (call);                                                                       \
		if (must_err)                                                                                \
			test_fail(__FILE__, __LINE__, "%s: %s: %s", #call, err_name(must_err), why.text);    \
	} while (0)

/* A chunk's content is made from its tag. The stored fixture depends on how: do not change it. */
enum { TAG_HOLE, TAG_ZEROES, TAG_FIRST };

/* Only the chunks at `places` (ascending) ever hold anything. */
struct snapshot {
	struct uuid id;
	uint64_t size_bytes;
	uint32_t noise_bytes; /* of each chunk are incompressible; the rest are zeroes */
	size_t count;
	uint32_t places[PLACES_MAX], tags[PLACES_MAX];
};

struct snapshot_source {
	struct repo_source source;
	const struct snapshot *snapshot, *base;
	uint64_t read_bytes;
};

struct uuid uuid_of(uint64_t number);
void snapshot_read(const struct snapshot *s, uint8_t *data, uint64_t offset_bytes, uint64_t len_bytes);
/* `base` may be NULL. */
void snapshot_source_init(struct snapshot_source *out, const struct snapshot *s, const struct snapshot *base);
/* Backup `number` of volume uuid_of(volume): its id is uuid_of(number), and its name "bNUMBER". */
struct backup_info snapshot_info(const struct snapshot *s, uint64_t volume, uint64_t number);
/* Reads all of the image that either holds data. OXE_DIFFERS, or the error of a read. */
int snapshot_compare(const struct snapshot *s, struct image *image, struct objects_why *why);

#endif
