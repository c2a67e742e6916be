/* qcow2_cut.h: tells whether a qcow2 file was cut off. QEMU reads zeroes beyond a file's end, so it takes a table that is missing for an empty one. */
#ifndef OXBOW_BACKUP_LONGHORN_QCOW2_CUT_H
#define OXBOW_BACKUP_LONGHORN_QCOW2_CUT_H

#include "base/base.h"

struct qcow2_file {
	uint64_t size_bytes;
	void (*read)(void *ctx, void *data, uint64_t offset_bytes,
		     uint64_t len_bytes); /* never beyond the size */
	void *ctx;
};

/* Whether its header, a table, a reference count or a cluster of the disk or of a snapshot reaches beyond its end. It reads the tables, and no
 * data but a compressed cluster at the very end. Other faults are for whoever reads the disk. Needs no reactor. */
bool qcow2_is_cut_off(const struct qcow2_file *file);

#endif
