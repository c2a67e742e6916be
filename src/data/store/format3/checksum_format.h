/*
 * checksum_format.h: the table of data checksums on disk.
 *
 * The table is a sequence of 4 KiB slots, in runs of clusters that the superblock lists. Slot 0 is the header, and slot p + 1 is page p, which has
 * the checksums of 63 physical clusters. Both are overwritten in place.
 *
 * The checksum journal lies behind the two superblocks, in the rest of their clusters. Release 0.2.0 ignores it.
 */
#ifndef OXBOW_DATA_STORE_CHECKSUM_FORMAT_H
#define OXBOW_DATA_STORE_CHECKSUM_FORMAT_H

#include "base/bytes.h"

#define CHECKSUM_SLOT_BYTES    4096u
#define CHECKSUM_PAGE_CLUSTERS 63u
#define CHECKSUM_BLOCKS	       16u /* of a cluster */
#define CHECKSUM_UNKNOWN                                                                                     \
	0u /* none was stored, or it is lost. A block whose CRC-32C is 0 has the checksum 1 */
#define CHECKSUM_INTERRUPTED 0xfffffffeu /* a write may have left anything there */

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

struct checksum_regions {
	uint8_t bits[CHECKSUM_REGIONS / 8];
};

/* It fits one sector, so that a power cut does not tear it. It is in its slot twice, and the rest is zero. */
#define CHECKSUM_HEADER_COPY_BYTES 2048u
#define CHECKSUM_AFTER_POWER_CUT   1u /* no checksum of a finished write has been lost since a power cut */
struct checksum_header_disk {
	le32 crc; /* of the header with this field zero */
	le32 region_pages;
	le64 nonce;    /* of the first run */
	le64 session;  /* the log in scratch memory that continues this table */
	le64 sequence; /* counts writes of the header */
	le64 generation; /* the journal's batches of this generation and the next continue the pages. 0: none does */
	le32 summed_pages; /* from this page on, data may never have had a checksum */
	le32 boot;	   /* a hash of the machine's boot id, or 0, and CHECKSUM_AFTER_POWER_CUT */
	struct checksum_regions dirty;	 /* its pages may lack what the log has */
	struct checksum_regions suspect; /* its pages may be wrong, and no log helps */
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
