/* nvme_vendor.h: the block size and the vendor-specific status codes of replica connections, which the initiator needs too. */
#ifndef OXBOW_DATA_NVME_NVME_VENDOR_H
#define OXBOW_DATA_NVME_NVME_VENDOR_H

#include "base/err.h"
#include "data/nvme/nvme_format.h"

#define REPLICA_WIRE_LBA 512u

/* A command without data, on any queue. Once it is answered, the connection carries another protocol (docs/internals/protocol.md). */
#define NVME_VENDOR_UPGRADE 0xc4u

#define REPLICA_WIRE_STATUS                                                                                  \
	0x700u /* status code type 7h; the low byte is the number in err.h's list, from 1 */
#define REPLICA_WIRE_STATUS_TYPE 0x700u

static_assert(OX_ERR_END - OX_ERR_BASE <= 0xff, "every error has a status");

static inline uint16_t replica_wire_status_of(int err)
{
	assert(err > OX_ERR_BASE && err < OX_ERR_END);
	return (uint16_t)(NVME_STATUS_DNR | REPLICA_WIRE_STATUS | (unsigned)(err - OX_ERR_BASE));
}

static inline bool replica_wire_status_is_ours(uint16_t status)
{
	return (status & REPLICA_WIRE_STATUS_TYPE) == REPLICA_WIRE_STATUS;
}

/* OXE_PROTO: a number that this program does not know. */
static inline int replica_wire_error_of(uint16_t status)
{
	int err = OX_ERR_BASE + (status & 0xff);
	return err > OX_ERR_BASE && err < OX_ERR_END ? err : OXE_PROTO;
}

#endif
