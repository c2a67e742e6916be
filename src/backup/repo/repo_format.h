/*
 * repo_format.h: the stored structures of backup format 1 in memory, with their encoders and decoders (docs/internals/backup-format.md).
 * Nothing here does I/O or suspends, so worker threads may call it. Decoders take any bytes.
 */
#ifndef OXBOW_BACKUP_REPO_REPO_FORMAT_H
#define OXBOW_BACKUP_REPO_REPO_FORMAT_H

#include "backup/repo/repo.h"
#include "backup/repo/repo_compress.h"
#include "backup/repo/repo_crypto.h"
#include "base/text.h"

#define REPO_FORMAT_VERSION 1
#define REPO_SIZE_MAX	    (128 * TiB)

/* ---- packs ---- */

#define PACK_NAME_SIZE	    35
#define PACK_BYTES_MAX	    (256 * MiB)
#define PACK_INDEX_NUMBER   0x80000000u /* the first number of a pack that holds index nodes */
#define PACK_ROWS_MAX	    16384u
#define PACK_ROW_BYTES	    28u
#define PACK_TRAILER_BYTES  12u
#define BLOB_OVERHEAD_BYTES (1 + SEAL_TAG_BYTES) /* the compression method and the tag */

struct pack_id {
	uint32_t session; /* the number of the log record that opened the session */
	uint32_t number;  /* of a backup's data pack: its first chunk */
	uint64_t writer;  /* random for each attempt, so that no name is written twice */
};

/* The order of their names. */
int pack_id_compare(const struct pack_id *a, const struct pack_id *b);
void pack_name_format(const struct pack_id *id, char name[PACK_NAME_SIZE]);
OX_CHECKED bool pack_name_parse(const char *name, struct pack_id *out);
/* Makes `cipher` seal and open the blobs of this pack. A blob's nonce is its offset. */
void pack_key_select(struct cipher *cipher, const struct uuid *volume_id, const struct pack_id *id);

/* ---- the index ---- */

#define NODE_SLOTS     256u
#define LEVEL_CHUNK    0u
#define LEVEL_LEAF     1u
#define LEVEL_ROOT     4u
#define NODE_BYTES_MAX (1 + NODE_SLOTS * 45)

/* Points to a chunk or a node. All zero: a hole. */
struct entry {
	struct pack_id pack;
	uint32_t offset_bytes, len_bytes;
	uint32_t chunks;	  /* stored in it or below it */
	uint8_t hash[HASH_BYTES]; /* of the content alone, wherever that is stored (B7) */
};

struct index_node {
	struct entry entries[NODE_SLOTS];
};

/* How many chunks an entry of this level covers. */
static inline uint64_t level_span(unsigned level)
{
	return (uint64_t)1 << (8 * level);
}

static inline bool entry_is_hole(const struct entry *e)
{
	return e->len_bytes == 0;
}

/* A chunk that could not be read from the volume points to a pack that no writer makes, so any reader sees it as damaged. */
#define ENTRY_LOST                                                                                           \
	((struct entry){.pack.session = 1, .len_bytes = BLOB_OVERHEAD_BYTES + 1, .chunks = 1, .hash = "lost"})

static inline bool pack_is_of_lost_chunks(const struct pack_id *id)
{
	return id->session && !id->writer;
}

static inline bool entry_same_content(const struct entry *a, const struct entry *b)
{
	return entry_is_hole(a) == entry_is_hole(b) && !memcmp(a->hash, b->hash, HASH_BYTES);
}

static inline bool entry_same_blob(const struct entry *a, const struct entry *b)
{
	return a->offset_bytes == b->offset_bytes && a->len_bytes == b->len_bytes &&
	       !memcmp(&a->pack, &b->pack, sizeof(a->pack)) && entry_same_content(a, b);
}

void node_encode(const struct index_node *node, unsigned level, struct text *out);
OX_CHECKED bool node_decode(const void *data, size_t len_bytes, unsigned level, struct index_node *out);
/* Sets `hash` and `chunks` of the entry that points to the node. */
void node_summarise(struct cipher *cipher, const struct index_node *node, unsigned level, struct entry *out);

/* ---- a pack's table of contents, from which a backup resumes ---- */

struct pack_row {
	uint32_t chunk;
	struct entry entry;
};

void pack_row_encode(const struct pack_row *row, struct text *out);
/* *rows is to be free()d, also on failure. */
OX_CHECKED bool pack_rows_decode(const void *data, size_t len_bytes, const struct pack_id *pack,
				 struct pack_row **rows, size_t *count);
void pack_trailer_encode(uint32_t table_bytes, uint8_t out[PACK_TRAILER_BYTES]);
OX_CHECKED bool pack_trailer_decode(const uint8_t data[PACK_TRAILER_BYTES], uint64_t pack_bytes,
				    uint32_t *table_bytes);

/* ---- the log ---- */

#define RECORD_BYTES_MAX  (40 * MiB)
#define RECORD_BLANK	  "OXBLANK\n" /* what an old record is replaced with */
#define DAMAGED_PACKS_MAX 8192u

struct backup_record {
	struct backup_info info; /* `sequence` is its session */
	struct entry
		root; /* of an unfinished one: its own content below next_chunk, and its base's from there on */
	bool is_suspect; /* it may use a damaged blob, so the next backup must not rely on it */

	/* While it is unfinished. */
	uint64_t writer; /* the attempt that may complete it */
	uint32_t next_chunk;
	struct uuid base_snapshot_id; /* the content from next_chunk on; nil: compare everything */
};

struct damaged_packs {
	struct pack_id *packs; /* ascending */
	size_t count;
	uint32_t
		through_session; /* when the list overflows: every pack up to this session counts as damaged */
};

/* All that is known about a volume's backups. Each log record holds the whole of it. */
struct volume_state {
	uint32_t number;	       /* of the record; 0: there is none yet */
	struct backup_record *backups; /* by session */
	size_t count;
	uint64_t rewriter;     /* the attempt that may replace roots; 0: none */
	uint32_t damage_epoch; /* counts the changes to what is known about damage */
	bool needs_healing;
	struct damaged_packs damaged;

	uint32_t
		unreadable_number; /* not stored: the newest record, if it is damaged and this is an older one */
};

bool damaged_packs_has(const struct damaged_packs *set, const struct pack_id *id);
void damaged_packs_add(struct damaged_packs *set, const struct pack_id *id);
void volume_state_free(struct volume_state *state);

void volume_state_encode(const struct volume_state *state, struct text *out);
/* Free `out` in any case. */
OX_CHECKED bool volume_state_decode(const void *data, size_t len_bytes, const struct uuid *volume_id,
				    uint32_t number, struct volume_state *out);

/* `salt` is random. */
void record_encode(const struct repo_keys *keys, const struct uuid *volume_id,
		   const struct volume_state *state, const uint8_t salt[KEY_ID_BYTES], struct text *out);
/* OXE_CORRUPT or OXE_VERSION. Free `out` in any case. */
OX_CHECKED int record_decode(const struct repo_keys *keys, const struct uuid *volume_id, uint32_t number,
			     const uint8_t *data, size_t len_bytes, struct volume_state *out);

/* ---- repo.json ---- */

#define CONFIG_BYTES_MAX (16 * KiB)

struct repo_config {
	struct uuid id;
	struct uuid owner_id; /* nil: none */
	struct wrapped_key key;
};

/* To be free()d. */
char *config_encode(const struct repo_config *config);
/* OXE_CORRUPT or OXE_VERSION. */
OX_CHECKED int config_decode(const void *data, size_t len_bytes, struct repo_config *out);

#endif
