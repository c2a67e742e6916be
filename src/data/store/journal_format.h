/*
 * journal_format.h: the journal ring: 4 KiB blocks of whole records.
 *
 * Block `seq` lies at ring position seq % journal_blocks. Each block carries the CRC of the one before, so a block left over
 * from another life of the ring can never continue the chain. `settled_seq` is the flush mark (S2): every record of blocks
 * up to it, and the data those records describe, were on stable storage before this block was written.
 *
 * A record is absolute: it says what becomes true, so that the state is the fold of the records over the checkpoint, and
 * the live pool and recovery run the same fold (record.h).
 */
#ifndef OXBOW_DATA_STORE_JOURNAL_FORMAT_H
#define OXBOW_DATA_STORE_JOURNAL_FORMAT_H

#include "data/store/page_format.h"

#define JOURNAL_BLOCK_BYTES   4096u
#define JOURNAL_HEADER_BYTES  64u
#define JOURNAL_PAYLOAD_BYTES (JOURNAL_BLOCK_BYTES - JOURNAL_HEADER_BYTES)
#define JOURNAL_MAGIC	      0x4a42584fu /* "OXBJ" */
#define JOURNAL_BYTES_MIN     (256 * KiB)
#define JOURNAL_BYTES_MAX     (1 * GiB)

struct journal_block_disk {
	le32 crc; /* CRC-32C of the 4096 bytes with this field zero */
	le32 magic;
	uint8_t pool_id[16];
	le64 seq;
	le64 settled_seq;
	le64 incarnation; /* random, one for each time the pool was opened */
	le32 prev_crc;	  /* crc of block seq - 1 */
	le16 used_bytes;  /* of the payload */
	uint8_t pad[10];
};
static_assert(sizeof(struct journal_block_disk) == JOURNAL_HEADER_BYTES, "layout");

enum record_type {
	/* 1 to 5 and 16 are those of format 3 (migrate/format_3.h), and cow_format.h has 32 to 47. */
	RECORD_VOLUME_CREATE = 6, /* with its head; also clones */
	RECORD_VOLUME_SET,	  /* name, size, flags */
	RECORD_VOLUME_DELETE,	  /* with the names of all its snapshots */
	RECORD_SNAPSHOT,	  /* seal the head, name it, new head */
	RECORD_LAYER_SET,	  /* name and flags of a sealed layer */
	RECORD_REVERT,		  /* new head on a snapshot; the old one becomes nameless */
	RECORD_LAYER_REMOVE,	  /* an empty layer goes; its child, if any, is joined to its parent */
	RECORD_LAYER_DETACH,	  /* a flattened layer forgets its parent */
	RECORD_POOL_GROW,	  /* the disk has more clusters */
	RECORD_NOTE_SET,	  /* a volume has this note, or none of this kind */
	RECORD_GRAFT =
		17, /* the chain of a fresh volume goes upon a layer of another, in place of its head */
	RECORD_NOTE_PATCH = 48, /* some bytes of a NOTE leaf change */
	RECORD_VOLUME_MOVE,	/* into the trash, or out of it */
};

/* Every record starts so; len_bytes counts the whole record and is a multiple of 4. */
struct record_head {
	uint8_t type;
	uint8_t pad;
	uint16_t len_bytes;
};

/* Volume and layer numbers are uint64_t split in two so that records are packed on 4 bytes. */
struct number_disk {
	uint32_t low, high;
};

/* A struct volume_key_disk follows this if the volume is encrypted, and the next record if it replaces the key. */
struct record_volume_create {
	struct record_head head;
	struct number_disk number, head_number, parent;
	uint32_t slot, head_slot; /* in the catalog */
	uint8_t id[16], head_id[16];
	uint8_t name[64];
	struct number_disk size_bytes, created_wall_ns;
	uint32_t lba_bytes;
	uint32_t flags; /* VOLUME_ */
};
static_assert(sizeof(struct record_volume_create) == 156, "layout");

struct record_volume_set {
	struct record_head head;
	struct number_disk number;
	uint8_t name[64];
	struct number_disk size_bytes;
	uint32_t flags;
};
static_assert(sizeof(struct record_volume_set) == 88, "layout");

struct record_volume_delete {
	struct record_head head;
	struct number_disk number;
};

struct record_snapshot {
	struct record_head head;
	struct number_disk volume, new_head;
	uint32_t new_head_slot;
	uint8_t id[16], new_head_id[16];
	uint8_t name[64];
	struct number_disk created_wall_ns;
	struct number_disk size_bytes; /* of the volume */
};
static_assert(sizeof(struct record_snapshot) == 136, "layout");

struct record_layer_set {
	struct record_head head;
	struct number_disk number;
	uint8_t name[64];
	uint32_t flags; /* LAYER_ */
};

struct record_revert {
	struct record_head head;
	struct number_disk volume, layer, new_head;
	uint32_t new_head_slot;
	uint8_t new_head_id[16];
};

struct record_layer_one { /* LAYER_REMOVE, LAYER_DETACH */
	struct record_head head;
	struct number_disk number;
};

struct record_pool_grow {
	struct record_head head;
	uint32_t cluster_count;
};

struct record_note_set {
	struct record_head head;
	struct number_disk volume;
	uint8_t kind;
	uint8_t pad;
	uint16_t len_bytes; /* 0: it is gone */
	uint8_t data[];	    /* zeroes up to a multiple of 4 */
};
static_assert(sizeof(struct record_note_set) == 16, "layout");

/* The volume gets this id and name, and its layers' ids follow (pool_trash.h). A whole NOTE_SET comes after it, and names the volume. */
struct record_volume_move {
	struct record_head head;
	uint8_t id[16];
	uint8_t name[64];
	struct volume_key_disk key;
};
static_assert(sizeof(struct record_volume_move) == 164, "layout");

static inline const struct record_note_set *record_move_note(const struct record_volume_move *r)
{
	return (const void *)(r + 1);
}

struct record_note_patch {
	struct record_head head;
	struct number_disk volume;
	uint8_t leaf;
	uint8_t replaces; /* the other bytes become zeroes; without data, the leaf goes */
	uint16_t offset_bytes;
	uint8_t data[];
};
static_assert(sizeof(struct record_note_patch) == sizeof(struct record_note_set), "layout");

struct record_graft {
	struct record_head head;
	struct number_disk volume, fresh; /* volumes */
	struct number_disk base;	  /* the layer of `volume` that its head stands on */
	struct number_disk root,
		top; /* layers of `fresh`: its lowest, which stands on nothing, and its head */
	struct number_disk size_bytes; /* of `fresh` */
};
static_assert(sizeof(struct record_graft) == 52, "layout");

#define RECORD_BYTES_USUAL 256u /* all but NOTE_SET are smaller */
#define RECORD_BYTES_MAX   (sizeof(struct record_note_set) + NOTE_BYTES_MAX)
static_assert(RECORD_BYTES_MAX <= JOURNAL_PAYLOAD_BYTES, "a record is never split");

#endif
