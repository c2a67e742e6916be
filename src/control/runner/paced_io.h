/* paced_io.h: volume_io.h's reads and writes for background work, in pieces that give way to clients (rt/pacer.h). All suspend. */
#ifndef OXBOW_CONTROL_RUNNER_PACED_IO_H
#define OXBOW_CONTROL_RUNNER_PACED_IO_H

#include "control/volume/volume_io.h"

#define PACED_WRITE_MAX_BYTES (16 * MiB)

OX_CHECKED int paced_read(const struct volume_io *io, const struct uuid *snapshot_id, void *data,
			  uint64_t offset_bytes, uint64_t len_bytes);
/* volume_io_gather as one piece. Only a lone extent may exceed PACER_PIECE_BYTES. */
OX_CHECKED int paced_gather(const struct volume_io *io, const struct uuid *snapshot_id, void *data,
			    const struct vol_extent *extents, size_t count);
/* Clusters of zeroes become holes, or are skipped unless it `overwrites`. A change that can be undone gets OXE_NOSPC before clients do. */
OX_CHECKED int paced_write(const struct volume_io *io, const void *data, uint64_t offset_bytes,
			   uint64_t len_bytes, bool overwrites);

#endif
