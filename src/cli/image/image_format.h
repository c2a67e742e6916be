/* image_format.h: tells a disk image's format from its first and last bytes, so that no container or archive is imported as if it were a disk. No I/O. */
#ifndef OXBOW_CLI_IMAGE_IMAGE_FORMAT_H
#define OXBOW_CLI_IMAGE_IMAGE_FORMAT_H

#include "base/base.h"

#define IMAGE_HEAD_BYTES	     (16 * KiB) /* more than QEMU searches for the parent of a VMDK image */
#define IMAGE_TAIL_BYTES	     512u
#define IMAGE_COMPRESSED_MAGIC_BYTES 10u /* that tell gzip, xz, zstd and bzip2 */
#define IMAGE_EXTENT_NAME_SIZE	     256u

enum image_format {
	IMAGE_RAW,
	IMAGE_QCOW2,
	IMAGE_VMDK,
	IMAGE_VHDX,
	IMAGE_VHD,
	IMAGE_VDI,
	IMAGE_GZIP,
	IMAGE_XZ,
	IMAGE_ZSTD,
	IMAGE_BZIP2,
	IMAGE_CONVERTIBLE, /* qemu-img can make a qcow2 image of it */
	IMAGE_PACKED,	   /* compressed in another way, or an archive */
	IMAGE_PAGE,	   /* what a web server sent in place of an image */
};

struct image_probe {
	enum image_format format;
	const char *what; /* static: "a VMDK image" */
};

/* `head` and `tail` are the file's first and last bytes, filled up with zeroes if it is shorter. */
struct image_probe image_format_probe(const uint8_t head[IMAGE_HEAD_BYTES],
				      const uint8_t tail[IMAGE_TAIL_BYTES]);
static inline bool image_format_is_compressed(enum image_format format)
{
	return format >= IMAGE_GZIP && format <= IMAGE_BZIP2;
}
/* For a VMDK descriptor whose whole disk is the start of one raw file in its own folder: that file's name, and the disk's size. Else 0. */
uint64_t image_format_flat_extent(const uint8_t head[IMAGE_HEAD_BYTES], char name[IMAGE_EXTENT_NAME_SIZE]);
/* Whether a file that consists of the first `file_bytes` of `head` ends within the signature of a format. */
bool image_format_is_cut_signature(const uint8_t head[IMAGE_HEAD_BYTES], uint64_t file_bytes);
/* The longest file that begins with `head` and has a disk of at most `disk_bytes`. 0: its header names a larger disk. */
uint64_t image_format_file_max_bytes(const uint8_t head[IMAGE_HEAD_BYTES], uint64_t disk_bytes);
/* The size that the partition table, ext4 or XFS in a disk's first bytes needs. 0: it has none of them. */
uint64_t image_format_needed_bytes(const uint8_t head[IMAGE_HEAD_BYTES]);
/* As users name it, or the program that decompresses it. For formats before IMAGE_CONVERTIBLE. */
const char *image_format_name(enum image_format format);

#endif
