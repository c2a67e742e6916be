/*
 * forward_wire.h: the commands by which a node forwards a client's requests to the volume's primary (docs/internals/protocol.md).
 * Little-endian. Pure functions; the decoders check everything, and return OXE_PROTO for what is malformed.
 */
#ifndef OXBOW_DATA_FORWARD_FORWARD_WIRE_H
#define OXBOW_DATA_FORWARD_FORWARD_WIRE_H

#include "data/export/engine_route.h"
#include "data/nvme/nvme_format.h"
#include "data/nvme/nvme_wrap.h"

/* As in NVMe, the two low bits say which way the data goes. */
enum forward_opcode {
	FORWARD_OPEN = 0x81,
	FORWARD_STATUS = 0x82,
	FORWARD_CLOSE = 0x80,
	FORWARD_WRITE = 0x85,
	FORWARD_READ = 0x86,
	FORWARD_ZERO = 0x84,
	FORWARD_TRIM = 0x88,
	FORWARD_FLUSH = 0x8c,
	FORWARD_EXTENTS = 0x8a,
	FORWARD_SNAPSHOTS = 0x8e,
	FORWARD_DETOUR = 0x91,
};

enum { FORWARD_NO_HOLE = 1, FORWARD_ABANDONED = 2, FORWARD_LEFT = 4 };

struct forward_command {
	enum forward_opcode opcode;
	uint32_t flags;
	uint64_t offset_bytes; /* of FORWARD_SNAPSHOTS: how many to skip */
	uint64_t len_bytes;
	struct uuid since_id; /* of FORWARD_EXTENTS; nil: none */
};

/* An unleased token. */
struct forward_unleased_wire {
	uint8_t is_set, reserved;
	le32 since_generation;
};

struct forward_open_wire {
	uint8_t key[16], node_id[16], generation[16], token[16], id[16];
	char snapshot[POOL_NAME_MAX + 1];
	uint8_t accepts_read_only, is_read_only;
	struct forward_unleased_wire unleased;
	le32 host_id; /* these two are of struct engine_host */
	uint8_t is_anonymous, reserved[3];
};

/* Where there is a cluster secret. */
struct forward_open_wrapped {
	struct forward_open_wire open;
	struct nvme_wrap wrap;
};

/* Before FORWARD_OPEN: this node is to pass that and all later commands on to another, as that route. */
struct forward_detour_wire {
	uint8_t primary_id[16], route_id[16];
};

struct forward_status_wire {
	uint8_t id[16];
	le64 size_bytes;
	le32 lba_bytes, refusal;
	union {
		char snapshot[POOL_NAME_MAX + 1];
		struct forward_unleased_wire unleased; /* of a volume, for which no release reads a name */
	};
	uint8_t is_snapshot, is_read_only, reserved[2];
	le32 stamp;
	le64 replaced_ns;
	uint8_t revert_id[16];
};

struct forward_extent_wire {
	le64 len_bytes;
	le32 flags, reserved;
};

struct forward_snapshot_wire {
	uint8_t id[16];
	char name[POOL_NAME_MAX + 1];
};

static_assert(sizeof(struct forward_open_wire) == 160 && sizeof(struct forward_status_wire) == 128 &&
		      sizeof(struct forward_extent_wire) == 16 && sizeof(struct forward_snapshot_wire) == 80,
	      "layout");

#define FORWARD_EXTENTS_MAX 2048u /* of one reply */

void forward_command_encode(const struct forward_command *c, struct nvme_sqe *out);
/* `data_bytes` is what came with the command, or may be sent back. OXE_UNSUPPORTED: an unknown opcode. */
OX_CHECKED int forward_command_decode(const struct nvme_sqe *sqe, uint32_t data_bytes,
				      struct forward_command *out);

/* A command's result is its error, so every NVMe status but success is a fault of the connection. */
uint32_t forward_error_encode(int err);
int forward_error_decode(uint64_t number);

/* `key` shows that the sender can read the metastore. The volume's id is in the subsystem's name, and is not decoded. */
void forward_open_encode(const struct engine_wanted *wanted, const struct uuid *key,
			 struct forward_open_wire *out);
OX_CHECKED int forward_open_decode(const struct forward_open_wire *w, struct engine_wanted *out,
				   struct uuid *key);

void forward_status_encode(const struct engine_grant *grant, struct forward_status_wire *out);
OX_CHECKED int forward_status_decode(const struct forward_status_wire *w, size_t len_bytes,
				     struct engine_grant *out);

void forward_extents_encode(const struct vol_extent *extents, size_t count, struct forward_extent_wire *out);
/* Into the request that they answer. */
OX_CHECKED int forward_extents_decode(const struct forward_extent_wire *w, size_t len_bytes,
				      const struct engine_request *q);

OX_CHECKED int forward_snapshots_check(const struct forward_snapshot_wire *w, size_t len_bytes);

#endif
