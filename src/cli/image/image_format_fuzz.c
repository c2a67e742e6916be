/* image_format_fuzz.c: any bytes get a format and a name, and an image that is accepted has no backing file. */
#include "image_format.h"

#include "base/bytes.h"
#include "base/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct input in = {data, data + len_bytes};
	uint8_t head[IMAGE_HEAD_BYTES], tail[IMAGE_TAIL_BYTES];
	take_into(&in, head, sizeof(head));
	take_into(&in, tail, sizeof(tail));
	struct image_probe probe = image_format_probe(head, tail);
	assert(probe.what && *probe.what);
	assert(probe.format != IMAGE_QCOW2 || bytes_are_zero(head + 8, 8));
	assert(probe.format != IMAGE_VMDK || !memmem(head, sizeof(head), "parentFileNameHint", 18));
	char extent[IMAGE_EXTENT_NAME_SIZE];
	assert(!image_format_flat_extent(head, extent) || (*extent && !strchr(extent, '/')));
	assert(!image_format_is_cut_signature(head, len_bytes) || len_bytes < IMAGE_TAIL_BYTES);
	const uint64_t disk_bytes = image_format_needed_bytes(head),
		       max_bytes = image_format_file_max_bytes(head, disk_bytes);
	assert(!max_bytes || max_bytes >= u64_min(disk_bytes, INT64_MAX));
	return 0;
}
