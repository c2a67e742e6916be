/*
 * format_3.h: what only pool format 3 has on disk: its maps, their journal records, and the table of data checksums.
 *
 * The table is a sequence of 4 KiB slots, in runs of clusters that the superblock lists. Slot 0 is the header, and slot p + 1 is page p, which has
 * the checksums of 63 physical clusters. The checksum journal lies behind the two superblocks, in the rest of their clusters.
 */
#ifndef OXBOW_DATA_STORE_MIGRATE_FORMAT_3_H
#define OXBOW_DATA_STORE_MIGRATE_FORMAT_3_H

#include "data/store/journal_format.h"

/* ---- maps ---- */

/* S1. What one layer says about one cluster. Bit i of a mask is the 4 KiB block i of the cluster. */
struct map_entry {
	uint32_t cluster; /* physical; 0: none */
	uint16_t defined; /* this layer says what the block is */
	uint16_t zero;	  /* and it says: zeroes. A subset of `defined` */
	uint16_t lost;	  /* and not even that: nobody knows what was there. A subset of `zero` */
	uint16_t pad0;
	uint32_t pad1;
};
static_assert(sizeof(struct map_entry) == 16, "layout");

/* ---- records ---- */

enum {
	RECORD_DEFINE = 1,	 /* blocks of one cluster get data */
	RECORD_REJECT,		 /* blocks that were defined turn out not to be */
	RECORD_ZERO,		 /* blocks of consecutive clusters read as zeroes */
	RECORD_MERGE,		 /* one cluster moves from a layer into its only child */
	RECORD_DROP,		 /* consecutive clusters of a layer that nobody reads are given back */
	RECORD_DEFINE_OVER = 16, /* as DEFINE, of blocks whose data is about to go over unsettled data */
};

/*
 * What a DEFINE or DEFINE_OVER says about its data. A CRC does not prove that the data arrived, because a stale block in a reused cluster can have
 * the same one.
 */
enum define_proof {
	PROOF_CRC,	    /* only CRCs */
	PROOF_CRC_AND_HASH, /* each block must also match a hash: in a DEFINE_OVER, those of its sectors; for a DEFINE, the next record's */
	PROOF_HASH, /* a repeated DEFINE that has the hash of each block in place of its CRC (first_writes.c) */
};

struct record_define {
	struct record_head head;
	struct number_disk layer;
	uint32_t index;	  /* of the cluster in the volume */
	uint32_t cluster; /* physical */
	uint16_t mask;
	uint16_t proof;
	uint32_t crc[]; /* CRC-32C of each block of the mask, lowest first */
};
static_assert(sizeof(struct record_define) == 24, "layout");

#define SECTOR_BYTES	  512u /* of which a device error may leave some old and some new */
#define SECTORS_PER_BLOCK 8u
#define OVER_BLOCKS_MAX	  3u

/* A block that is neither the old data nor the new is both, sector by sector, if each sector is one of the two. */
struct over_block {
	uint32_t crc; /* of the new block */
	uint32_t old_sums
		[SECTORS_PER_BLOCK]; /* the hash of each sector as it lies there; with PROOF_CRC, its CRC-32C */
	uint32_t new_sums[SECTORS_PER_BLOCK];
};

struct record_define_over {
	struct record_head head;
	struct number_disk layer;
	uint32_t index;
	uint32_t cluster;
	uint16_t mask; /* up to OVER_BLOCKS_MAX blocks */
	uint16_t proof;
	struct over_block blocks[]; /* lowest first */
};
static_assert(sizeof(struct record_define_over) == sizeof(struct record_define), "the same up to the CRCs");
static_assert(sizeof(struct over_block) == 68, "layout");

struct record_reject {
	struct record_head head;
	struct number_disk layer;
	uint32_t index;
	uint16_t undefined; /* these become undefined */
	uint16_t zero;	    /* these become zero again; those in `undefined` as well: lost again */
};
static_assert(sizeof(struct record_reject) == 20, "layout");

struct record_zero {
	struct record_head head;
	struct number_disk layer;
	uint32_t index, count; /* clusters, all under one leaf page */
	uint16_t mask;	       /* in each */
	uint16_t flags;	       /* ZERO_SAID, ZERO_LOST */
};
static_assert(sizeof(struct record_zero) == 24, "layout");

#define ZERO_SAID 1u /* though nothing lies below the layer: something will */
#define ZERO_LOST 2u /* not zeroes: nobody knows what was there. With SUPER_HAS_LOST only */

struct record_merge {
	struct record_head head;
	struct number_disk layer, child;
	uint32_t index;
	uint32_t cluster;	/* the child's entry becomes this; the layer's becomes empty */
	uint16_t defined, zero; /* in `zero` and not in `defined`: lost */
};
static_assert(sizeof(struct record_merge) == 32, "layout");

struct record_drop {
	struct record_head head;
	struct number_disk layer;
	uint32_t index, count; /* under one leaf page */
};
static_assert(sizeof(struct record_drop) == 20, "layout");

/* ---- checksums: a CRC-32C, of which 0 is stored as 1; 0 for none; or CHECKSUM_INTERRUPTED ---- */

#define CHECKSUM_SLOT_BYTES    4096u
#define CHECKSUM_PAGE_CLUSTERS 63u
#define CHECKSUM_BLOCKS	       16u /* of a cluster */

enum checksum_mark_kind {
	CHECKSUM_MARK_FREE,
	CHECKSUM_MARK_UNVERIFIED, /* they did not match after a crash, and may have been written just before it */
	CHECKSUM_MARK_DAMAGED, /* they did not match at a time when no write could explain that */
};

/* Blocks of one cluster that do not match their checksums, which stay as evidence for a repair. */
struct checksum_mark_disk {
	uint8_t place; /* the cluster in the page, plus 64 times the kind */
	le16 mask;
};
#define CHECKSUM_MARKS 14u

struct checksum_page_disk {
	le32 crc; /* of the page with this field zero */
	le32 index;
	le64 nonce; /* of its run */
	struct checksum_mark_disk marks[CHECKSUM_MARKS];
	uint8_t reserved[2];
	le32 marks_crc; /* so that the marks of a torn page can be used */
	le32 sums[CHECKSUM_PAGE_CLUSTERS][CHECKSUM_BLOCKS];
};
static_assert(sizeof(struct checksum_page_disk) == CHECKSUM_SLOT_BYTES, "layout");

/* Page p belongs to region p / region_pages % CHECKSUM_REGIONS. */
#define CHECKSUM_REGIONS 1856u

/* It fits one sector, so that a power cut does not tear it. It is in its slot twice, and the rest is zero. */
#define CHECKSUM_HEADER_COPY_BYTES 2048u
struct checksum_header_disk {
	le32 crc; /* of the header with this field zero */
	le32 region_pages;
	le64 nonce;    /* of the first run */
	le64 session;  /* of a log in shared memory, which the import does without */
	le64 sequence; /* counts writes of the header */
	le64 generation; /* the journal's batches of this generation and the next continue the pages. 0: none does */
	le32 summed_pages;		     /* from this page on, data may never have had a checksum */
	le32 boot;			     /* not used */
	uint8_t dirty[CHECKSUM_REGIONS / 8]; /* regions that were being written */
	uint8_t suspect[CHECKSUM_REGIONS /
			8]; /* and those that were at an earlier crash, and have not been compared since */
};
static_assert(sizeof(struct checksum_header_disk) == 512, "layout");

/* Checksums of written blocks, in the order of the writes. Each sector is valid by itself, because a flush rewrites the last ones. */
#define CHECKSUM_SECTOR_ENTRIES 55u

struct checksum_sector_disk {
	le32 crc; /* of the sector with this field zero */
	le64 generation;
	le16 index; /* in its batch */
	le16 count;
	le32 clusters[CHECKSUM_SECTOR_ENTRIES], sums[CHECKSUM_SECTOR_ENTRIES];
	uint8_t blocks[CHECKSUM_SECTOR_ENTRIES];
	uint8_t reserved;
};
static_assert(sizeof(struct checksum_sector_disk) == 512, "layout");

/* The batch of generation g begins one slot behind superblock g % 2. */
#define CHECKSUM_BATCH_SECTORS 120u

/* How many entries a sector from the disk has for this place in the journal; 0 if it is damaged or belongs elsewhere. */
uint32_t checksum_sector_entries(const struct checksum_sector_disk *sector, uint64_t generation,
				 uint32_t index);

#endif
