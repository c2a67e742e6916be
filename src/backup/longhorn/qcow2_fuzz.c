/* qcow2_fuzz.c: any bytes as a qcow2 file. Nothing outside the file is read, and what has no data reads as zeroes. */
#include "backup/longhorn/longhorn_impl.h"
#include "backup/longhorn/qcow2_cut.h"
#include "base/bytes.h"
#include "base/fuzz.h"
#include "doubles/engine_testrt.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes);

static int input_read(void *ctx, void *data, uint64_t offset_bytes, uint64_t len_bytes,
		      struct objects_why *why)
{
	(void)why;
	const struct input *in = ctx;
	uint64_t size_bytes = (uint64_t)(in->end - in->at);
	assert(len_bytes > 0 && offset_bytes < size_bytes && len_bytes <= size_bytes - offset_bytes);
	memcpy(data, in->at + offset_bytes, len_bytes);
	return 0;
}

static void table_read(void *ctx, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	(void)input_read(ctx, data, offset_bytes, len_bytes, NULL);
}

static void disk_read(void *arg)
{
	static uint8_t data[5000];
	const struct input *in = arg;
	struct qcow2 *disk;
	if (qcow2_open(&(struct target_backing_image){(uint64_t)(in->end - in->at), input_read, arg}, &disk,
		       NULL) != 0 ||
	    !disk)
		return;
	for (uint64_t at = 0; at < qcow2_size(disk); at = at * 2 + 700) {
		uint64_t len_bytes = u64_min(sizeof(data), qcow2_size(disk) - at);
		bool has_data;
		if (qcow2_has_data(disk, at, len_bytes, &has_data, NULL) == 0 &&
		    qcow2_read(disk, data, at, len_bytes, NULL) == 0)
			assert(has_data || bytes_are_zero(data, len_bytes));
	}
	qcow2_close(disk);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct input in = {data, data + len_bytes};
	(void)qcow2_is_cut_off(&(struct qcow2_file){len_bytes, table_read, &in});
	struct rt *rt = testrt_new(1, false);
	fiber_spawn(rt, "fuzz", disk_read, &in);
	testrt_run(rt);
	testrt_free(rt);
	return 0;
}
