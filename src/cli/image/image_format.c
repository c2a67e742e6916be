/* image_format.c: see image_format.h. */
#include "image_format.h"

#include "base/bytes.h"

#include <stdio.h>
#include <strings.h>

#define SIGNATURE(offset, text, format, what)                                                                \
	{                                                                                                    \
		(text), (offset), sizeof(text) - 1,                                                          \
		{                                                                                            \
			(format), (what)                                                                     \
		}                                                                                            \
	}

static const struct {
	const char *bytes;
	size_t offset, len_bytes;
	struct image_probe probe;
} signatures[] = {
	SIGNATURE(0, "COWD", IMAGE_CONVERTIBLE, "a VMDK image of an ESX snapshot"),
	SIGNATURE(0, "# Disk DescriptorFile", IMAGE_CONVERTIBLE,
		  "a VMDK descriptor that refers to other files"),
	SIGNATURE(0, "vhdxfile", IMAGE_VHDX, "a VHDX image"),	     /* QEMU refuses one that has a parent */
	SIGNATURE(64, "\x7f\x10\xda\xbe", IMAGE_VDI, "a VDI image"), /* likewise */
	SIGNATURE(0, "QED\0", IMAGE_CONVERTIBLE, "a QED image"),
	SIGNATURE(0, "WithoutFreeSpace", IMAGE_CONVERTIBLE, "a Parallels image"),
	SIGNATURE(0, "WithouFreSpacExt", IMAGE_CONVERTIBLE, "a Parallels image"),
	SIGNATURE(0, "\x1f\x8b\x08", IMAGE_GZIP, "compressed with gzip"),
	SIGNATURE(0, "\xfd\x37zXZ\0", IMAGE_XZ, "compressed with xz"),
	SIGNATURE(0, "\x28\xb5\x2f\xfd", IMAGE_ZSTD, "compressed with zstd"),
	SIGNATURE(0, "\x50\x2a\x4d\x18", IMAGE_ZSTD, "compressed with zstd"), /* as pzstd writes it */
	SIGNATURE(4, "1AY&SY", IMAGE_BZIP2, "compressed with bzip2"),
	SIGNATURE(0, "\x04\x22\x4d\x18", IMAGE_PACKED, "compressed with lz4"),
	SIGNATURE(0, "\x89LZO\0", IMAGE_PACKED, "compressed with lzop"),
	SIGNATURE(0, "PK\x03\x04", IMAGE_PACKED, "a zip archive"),
	SIGNATURE(0, "7z\xbc\xaf\x27\x1c", IMAGE_PACKED, "a 7z archive"),
	SIGNATURE(257, "ustar", IMAGE_PACKED, "a tar or OVA archive"),
	SIGNATURE(0, "VMA\0", IMAGE_PACKED, "a Proxmox VMA archive"),
};

/* The header's layout is in QEMU's docs/interop/qcow2.txt. An image that names another file is never handed to QEMU, which would open that. */
static struct image_probe qcow_probe(const uint8_t *head)
{
	struct {
		be32 magic, version;
		be64 backing_file_offset;
		be32 backing_file_bytes, cluster_bits;
		be64 size_bytes;
		be32 crypt_method;
		uint8_t tables[36];
		be64 incompatible_features;
	} h;
	static_assert(sizeof(h) == 80, "as in the file");
	memcpy(&h, head, sizeof(h));
	uint32_t version = be32_get(h.version);
	if (version < 2)
		return (struct image_probe){IMAGE_CONVERTIBLE, "a qcow image of version 1"};
	if (be64_get(h.backing_file_offset) != 0)
		return (struct image_probe){IMAGE_CONVERTIBLE, "a qcow2 image with a backing file"};
	if (be32_get(h.crypt_method) != 0)
		return (struct image_probe){IMAGE_CONVERTIBLE, "an encrypted qcow2 image"};
	if (version >= 3 && (be64_get(h.incompatible_features) & 4))
		return (struct image_probe){IMAGE_CONVERTIBLE, "a qcow2 image with an external data file"};
	return (struct image_probe){IMAGE_QCOW2, "a qcow2 image"};
}

static bool head_has(const uint8_t *head, const char *text)
{
	return memmem(head, IMAGE_HEAD_BYTES, text, strlen(text)) != NULL;
}

/* QEMU's block/vmdk.c opens other files in two cases: the extents of the descriptor if the capacity is 0, and a parent that sectors 1 to 20 name. */
static struct image_probe vmdk_probe(const uint8_t *head)
{
	const bool has_capacity = !bytes_are_zero(head + 12, 8);
	if (head_has(head, "parentFileNameHint"))
		return (struct image_probe){IMAGE_CONVERTIBLE, "a VMDK image with a parent file"};
	if (!has_capacity ||
	    (!head_has(head, "\"monolithicSparse\"") && !head_has(head, "\"streamOptimized\"")))
		return (struct image_probe){IMAGE_CONVERTIBLE, "one of several files of a VMDK image"};
	return (struct image_probe){IMAGE_VMDK, "a VMDK image"};
}

/* QEMU's block/vpc.c would read a differencing image as if its parent were empty. */
static struct image_probe vhd_probe(const uint8_t *footer)
{
	return memcmp(footer + 60, "\0\0\0\2", 4) == 0 || memcmp(footer + 60, "\0\0\0\3", 4) == 0
		       ? (struct image_probe){IMAGE_VHD, "a VHD image"}
		       : (struct image_probe){IMAGE_CONVERTIBLE, "a VHD image with a parent file"};
}

static bool is_page(const uint8_t *head)
{
	static const char *const starts[] = {"<!doctype html", "<html", "<?xml"};
	size_t at = memcmp(head, "\xef\xbb\xbf", 3) == 0 ? 3 : 0;
	while (at < KiB && head[at] && strchr(" \t\r\n", head[at]))
		at++;
	for (size_t i = 0; i < ARRAY_COUNT(starts); i++)
		if (strncasecmp((const char *)head + at, starts[i], strlen(starts[i])) == 0)
			return true;
	return false;
}

uint64_t image_format_flat_extent(const uint8_t head[IMAGE_HEAD_BYTES], char name[IMAGE_EXTENT_NAME_SIZE])
{
	if (head[IMAGE_HEAD_BYTES - 1] || strncmp((const char *)head, "# Disk DescriptorFile", 21) != 0 ||
	    head_has(head, "parentFileNameHint"))
		return 0;
	char *text = mem_strdup((const char *)head), *rest, access[12], sectors[16], type[12];
	uint64_t disk_bytes = 0;
	unsigned count = 0;
	for (char *line = strtok_r(text, "\r\n", &rest); line; line = strtok_r(NULL, "\r\n", &rest)) {
		int end = 0;
		if (sscanf(line, " %11[A-Z] %15[0-9] %11s \"%255[^\"/]\"%n", access, sectors, type, name,
			   &end) < 2)
			continue;
		count++;
		/* What follows is the offset in the file. */
		if (end && !line[end + strspn(line + end, " \t0")] &&
		    (strcmp(type, "FLAT") == 0 || strcmp(type, "VMFS") == 0))
			disk_bytes = strtoull(sectors, NULL, 10) * 512;
	}
	free(text);
	return count == 1 ? disk_bytes : 0;
}

const char *image_format_name(enum image_format format)
{
	static const char *const names[] = {
		[IMAGE_RAW] = "raw",   [IMAGE_QCOW2] = "qcow2", [IMAGE_VMDK] = "vmdk", [IMAGE_VHDX] = "vhdx",
		[IMAGE_GZIP] = "gzip", [IMAGE_XZ] = "xz",	[IMAGE_ZSTD] = "zstd", [IMAGE_VHD] = "vhd",
		[IMAGE_VDI] = "vdi",   [IMAGE_BZIP2] = "bzip2"};
	assert(format < ARRAY_COUNT(names));
	return names[format];
}

struct image_probe image_format_probe(const uint8_t head[IMAGE_HEAD_BYTES],
				      const uint8_t tail[IMAGE_TAIL_BYTES])
{
	if (memcmp(head, "QFI\xfb", 4) == 0)
		return qcow_probe(head);
	if (memcmp(head, "KDMV", 4) == 0)
		return vmdk_probe(head);
	if (memcmp(head, "conectix", 8) == 0)
		return vhd_probe(head);
	for (size_t i = 0; i < ARRAY_COUNT(signatures); i++)
		if (memcmp(head + signatures[i].offset, signatures[i].bytes, signatures[i].len_bytes) == 0)
			return signatures[i].probe;
	/* This format has no magic number. xz writes the usual properties, a dictionary's size, and an unknown length. */
	if (memcmp(head, "\x5d\0\0", 3) == 0 && memcmp(head + 5, "\xff\xff\xff\xff\xff\xff\xff\xff", 8) == 0)
		return (struct image_probe){IMAGE_PACKED, "compressed with lzma"};
	if (memcmp(tail, "conectix", 8) == 0)
		return vhd_probe(tail);
	if (is_page(head))
		return (struct image_probe){IMAGE_PAGE, "a web page or another XML text"};
	if (memcmp(tail, "koly", 4) == 0)
		return (struct image_probe){IMAGE_CONVERTIBLE, "a DMG image"};
	return (struct image_probe){IMAGE_RAW, "a raw image"};
}

static bool is_cut_from(const uint8_t *head, uint64_t file_bytes, const char *signature, size_t len_bytes)
{
	return file_bytes && file_bytes < len_bytes && memcmp(head, signature, file_bytes) == 0;
}

bool image_format_is_cut_signature(const uint8_t head[IMAGE_HEAD_BYTES], uint64_t file_bytes)
{
	bool is_cut = is_cut_from(head, file_bytes, "QFI\xfb", 4) ||
		      is_cut_from(head, file_bytes, "KDMV", 4) ||
		      is_cut_from(head, file_bytes, "conectix", 8) ||
		      is_cut_from(head, file_bytes, "BZh91AY&SY", 10);
	for (size_t i = 0; i < ARRAY_COUNT(signatures); i++)
		is_cut |= !signatures[i].offset &&
			  is_cut_from(head, file_bytes, signatures[i].bytes, signatures[i].len_bytes);
	return is_cut;
}

/* ---- sizes ---- */

#define SECTOR_BYTES	     512u
#define TABLES_MAX_BYTES     (64 * MiB) /* of a container, beyond those that grow with its disk */
#define VHDX_BLOCK_MAX_BYTES (256 * MiB)

static uint64_t little(const uint8_t *at, size_t len_bytes)
{
	uint64_t value = 0;
	memcpy(&value, at, len_bytes);
	return value;
}

static uint64_t big(const uint8_t *at, size_t len_bytes)
{
	return __builtin_bswap64(little(at, len_bytes)) >> (64 - 8 * len_bytes);
}

static uint64_t product(uint64_t a, uint64_t b)
{
	uint64_t result;
	return u64_mul_checked(a, b, &result) ? result : UINT64_MAX;
}

uint64_t image_format_file_max_bytes(const uint8_t head[IMAGE_HEAD_BYTES], uint64_t disk_bytes)
{
	const enum image_format format = image_format_probe(head, (uint8_t[IMAGE_TAIL_BYTES]){0}).format;
	if (format == IMAGE_RAW) /* or a fixed VHD image, which only its footer tells */
		return disk_bytes + IMAGE_TAIL_BYTES;
	if ((format == IMAGE_QCOW2 && big(head + 24, 8) > disk_bytes) ||
	    (format == IMAGE_VMDK && little(head + 12, 8) > disk_bytes / SECTOR_BYTES))
		return 0;
	/* Twice the disk allows for tables and unused space. Each snapshot can hold it again. */
	const uint64_t snapshot_count = format == IMAGE_QCOW2 ? big(head + 60, 4) : 0;
	return u64_min(product(disk_bytes, 2 + snapshot_count), INT64_MAX) + TABLES_MAX_BYTES +
	       (format == IMAGE_VHDX ? VHDX_BLOCK_MAX_BYTES : 0);
}

/* The boot sectors of FAT and NTFS end like an MBR, but have code in place of its entries. */
static uint64_t mbr_end_bytes(const uint8_t *head)
{
	uint64_t end = 0;
	for (const uint8_t *entry = head + 446; entry < head + 510; entry += 16) {
		if (entry[0] & 0x7f)
			return 0;
		if (entry[4] && entry[4] != 0xee) /* that one only protects a GPT */
			end = u64_max(end, little(entry + 8, 4) + little(entry + 12, 4));
	}
	return end * SECTOR_BYTES;
}

uint64_t image_format_needed_bytes(const uint8_t head[IMAGE_HEAD_BYTES])
{
	const uint8_t *ext = head + KiB;
	for (size_t sector_bytes = SECTOR_BYTES; sector_bytes <= 4 * KiB; sector_bytes *= 8)
		if (memcmp(head + sector_bytes, "EFI PART", 8) == 0) /* up to its backup header */
			return product(little(head + sector_bytes + 32, 8) + 1, sector_bytes);
	if (memcmp(head, "XFSB", 4) == 0)
		return product(big(head + 8, 8), big(head + 4, 4));
	if (little(head + 510, 2) == 0xaa55)
		return mbr_end_bytes(head);
	if (little(ext + 0x38, 2) != 0xef53 || little(ext + 0x18, 4) > 6)
		return 0;
	const uint64_t high = ext[0x60] & 0x80 ? little(ext + 0x150, 4) : 0; /* the feature "64bit" */
	return product(high << 32 | little(ext + 4, 4), KiB << ext[0x18]);
}
