/* nvme_directory_fuzz.c: any bytes as a page of names or nodes: refused, or each text is one word. */
#include "data/nvme/nvme_directory.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const size_t page_bytes = NVME_DIRECTORY_ENTRIES * sizeof(struct nvme_directory_entry);
	struct nvme_directory_entry *page = mem_zalloc(page_bytes);
	unsigned count;
	memcpy(page, data, u64_min(size, page_bytes));
	const int err = nvme_directory_check(page, &count);
	assert(err ? count == 0 : count < NVME_DIRECTORY_ENTRIES);
	for (unsigned i = 0; i < count; i++)
		assert(strlen(page[i].text) < sizeof(page[i].text) && !strpbrk(page[i].text, ", \n="));
	free(page);
	return 0;
}
