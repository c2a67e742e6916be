/*
 * longhorn_impl.h: what the files of the Longhorn reader share.
 *
 *     longhorn_codec.c    hashes and decompression
 *     longhorn_cfg.c      the three kinds of .cfg file, as a stream
 *     longhorn_blocks.c   a list of blocks as readable bytes: a backup's, or a backing image's
 *     qcow2.c             a qcow2 file as the disk inside it
 *     qcow2_cut.c         whether such a file is whole, for imports
 *     longhorn_image.c    a backup over its backing image
 *     longhorn_target.c   finding volumes and backups
 */
#ifndef OXBOW_BACKUP_LONGHORN_LONGHORN_IMPL_H
#define OXBOW_BACKUP_LONGHORN_LONGHORN_IMPL_H

#include "backup/longhorn/longhorn.h"
#include "backup/parallel.h"
#include "base/text.h"

#define LONGHORN_HASH_BYTES  32
#define LONGHORN_BLOCK_BYTES (2 * MiB) /* of backing images, and of backups that name no other */
#define LONGHORN_SIZE_MAX    (1024 * TiB)

/* ---- longhorn_codec.c: pure, and safe on any thread ---- */

void longhorn_hash(const void *data, size_t len_bytes, uint8_t hash[LONGHORN_HASH_BYTES]);
/* Whatever its compression. False unless the result has exactly this length and hash. */
bool longhorn_block_decode(const void *file, size_t file_bytes, const uint8_t hash[LONGHORN_HASH_BYTES],
			   void *out, size_t out_bytes);
/* A compressed cluster, which may be followed by other bytes. False unless it fills `out`. */
bool qcow2_cluster_decode(bool is_zstd, const void *in, size_t in_bytes, void *out, size_t out_bytes);
/* The whole SHA-512 of a file. Suspends. */
OX_CHECKED int longhorn_file_checksum(const struct target_backing_image *file, char hex[129],
				      struct objects_why *why);

/* ---- longhorn_cfg.c: pure ---- */

struct longhorn_block {
	uint64_t offset_bytes;
	uint8_t hash[LONGHORN_HASH_BYTES];
};

/* The fields of all three kinds. 0 or "" where one is missing. */
struct longhorn_cfg {
	uint64_t size_bytes;  /* of the disk or backing image; in a backup, of its listed blocks */
	uint64_t block_bytes; /* never 0 */
	uint64_t uploaded_bytes;
	uint64_t snapshot_s, created_s; /* since 1970 */
	bool has_created,
		has_completed; /* the time is not empty: a backup, or a backing image, is finished */
	bool is_single_file, is_encrypted;
	char snapshot[BACKUP_NAME_SIZE], recurring_job[BACKUP_NAME_SIZE];
	char claim[BACKUP_CLAIM_SIZE], pv[BACKUP_NAME_SIZE], access_mode[8], storage_class[64],
		data_engine[8];
	char backing_image[BACKUP_NAME_SIZE];
	char checksum[129]; /* of the backing image */
};

/* Splits a file into its list of blocks, which goes to `take` one at a time, and the rest, which is small. Zero it, and set the first part. */
struct longhorn_parser {
	/* [first_byte, end_byte) is the entry's place in the file. False: the entry is out of order. NULL skips the list. */
	bool (*take)(void *ctx, const struct longhorn_block *block, uint64_t first_byte, uint64_t end_byte);
	void *ctx;
	bool is_in_list; /* set it to begin at an entry */

	const char *problem; /* after the first, nothing more is parsed */
	bool has_list, is_in_string, is_escaped;
	uint64_t position, depth;
	struct text rest;
	size_t key_start, entry_bytes;
	char entry[512];
};

void longhorn_parser_feed(struct longhorn_parser *parser, const char *bytes, size_t len_bytes);
/* The fields before the list, once it has begun. False if those are not enough for a listing. */
bool longhorn_parser_peek(const struct longhorn_parser *parser, struct longhorn_cfg *out);
/* Frees the parser. Returns NULL, or what is wrong with the file. */
const char *longhorn_parser_finish(struct longhorn_parser *parser, struct longhorn_cfg *out);
bool longhorn_name_is_valid(const char *name);

/* ---- longhorn_blocks.c ---- */

/* The fields alone; of a large file it reads only the beginning. file_bytes is from a listing, or 0. OXE_CORRUPT. */
OX_CHECKED int longhorn_cfg_read(struct objects *store, const char *key, uint64_t file_bytes,
				 struct longhorn_cfg *out, struct objects_why *why);

struct longhorn_blocks;

/* Reads and checks the whole file. With `is_file` it is a backing image's, whose last block may be short. */
OX_CHECKED int longhorn_blocks_open(struct objects *store, const char *key, const char *blocks_prefix,
				    bool is_file, struct longhorn_cfg *cfg, struct longhorn_blocks **out,
				    struct objects_why *why);
void longhorn_blocks_close(struct longhorn_blocks *blocks); /* NULL is harmless */
/* As image_cached_bytes and image_cache_drop. NULL is harmless. */
uint64_t longhorn_blocks_cached_bytes(const struct longhorn_blocks *blocks);
void longhorn_blocks_cache_drop(struct longhorn_blocks *blocks);
/* Where the last block begins, or 0. */
uint64_t longhorn_blocks_last(const struct longhorn_blocks *blocks);
/* The block that contains the offset, or else the next. Its offset is UINT64_MAX if there is none. */
OX_CHECKED int longhorn_blocks_find(struct longhorn_blocks *blocks, uint64_t offset_bytes,
				    struct longhorn_block *out, struct objects_why *why);
bool longhorn_block_is_zero(const struct longhorn_blocks *blocks, const struct longhorn_block *block);
/* A block whose file is missing. Users of an image get OXE_CORRUPT instead. */
#define LONGHORN_ABSENT OXE_BUSY
/* A range inside one block. OXE_CORRUPT, LONGHORN_ABSENT; OXE_NOENT if the whole list was deleted. */
OX_CHECKED int longhorn_block_read(struct longhorn_blocks *blocks, const struct longhorn_block *block,
				   void *data, uint64_t offset_bytes, uint64_t len_bytes,
				   struct objects_why *why);

/* ---- qcow2.c ---- */

struct qcow2;

/* *out is NULL if the file is not qcow2. OXE_UNSUPPORTED names the feature; OXE_CORRUPT. */
OX_CHECKED int qcow2_open(const struct target_backing_image *file, struct qcow2 **out,
			  struct objects_why *why);
void qcow2_close(struct qcow2 *qcow2); /* NULL is harmless */
uint64_t qcow2_size(const struct qcow2 *qcow2);
OX_CHECKED int qcow2_read(struct qcow2 *qcow2, void *data, uint64_t offset_bytes, uint64_t len_bytes,
			  struct objects_why *why);
OX_CHECKED int qcow2_has_data(struct qcow2 *qcow2, uint64_t offset_bytes, uint64_t len_bytes, bool *has_data,
			      struct objects_why *why);

/* ---- longhorn_image.c and longhorn_target.c ---- */

struct longhorn_target {
	struct target target;
	const char *root; /* "backupstore/", or "" if the URL names that folder itself */
	const struct target_backing_image *backing_image;
};

struct longhorn_volume {
	char name[BACKUP_NAME_SIZE];
	char prefix[BACKUP_NAME_SIZE + 32]; /* of its keys */
	struct longhorn_cfg cfg;
};

/* Reads volume->cfg. A missing file is OXE_CORRUPT. */
OX_CHECKED int longhorn_volume_read(struct objects *store, struct longhorn_volume *volume,
				    struct objects_why *why);
void longhorn_info_fill(const struct longhorn_volume *volume, const char *name,
			const struct longhorn_cfg *cfg, struct backup_info *info);
OX_CHECKED int longhorn_image_open(struct longhorn_target *target, struct longhorn_volume *volume,
				   const char *name, struct image **out, struct objects_why *why);

#endif
