/* nvme_directory.c: see nvme_directory.h. */
#include "data/nvme/nvme_directory.h"

#include "base/crc32c.h"
#include "base/err.h"

uint16_t nvme_directory_key(const char *name)
{
	return (uint16_t)crc32c(0, name, strlen(name));
}

int nvme_directory_check(const struct nvme_directory_entry page[NVME_DIRECTORY_ENTRIES], unsigned *count)
{
	/* An address goes into the kernel's options and an attachment's record, where a comma, a space or a newline would say more. */
	static const char allowed[] =
		"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-/:[]%";
	for (*count = 0; *count < NVME_DIRECTORY_ENTRIES; ++*count) {
		const struct nvme_directory_entry *e = &page[*count];
		if (uuid_is_nil(&e->id))
			return 0;
		if (e->text[sizeof(e->text) - 1] || e->text[strspn(e->text, allowed)])
			break;
	}
	*count = 0;
	return OXE_PROTO;
}
