/* libvirt_xml_fuzz.c: any bytes are a guest or are refused, and a guest that is marked stays the same guest. */
#include "libvirt_xml.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	static const char id[] = "0f0e0d0c-0b0a-4908-8706-050403020100";
	static struct guest guest, again;
	struct text marked = {0};
	if (!len_bytes || guest_xml_read((const char *)data, len_bytes, "/dev/oxbow", &guest))
		return 0;
	guest_xml_mark(&marked, (const char *)data, len_bytes, &guest, id);
	const char *error = guest_xml_read(marked.data, marked.len_bytes, "/dev/oxbow", &again);
	assert(!error && strcmp(again.migration_id, id) == 0 && strcmp(again.id, guest.id) == 0);
	assert(again.disk_count == guest.disk_count &&
	       memcmp(again.disks, guest.disks, sizeof(guest.disks)) == 0);
	text_free(&marked);
	return 0;
}
