/* address_fuzz.c: any text is an address or is refused, and a TCP address reads back from its own form. */
#include "base/address.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	const struct address_form form = {"unix", 4420, true};
	struct text input = {0}, urls = {0};
	struct net_address a, back;
	char text[ADDRESS_TEXT_SIZE];
	text_add_bytes(&input, data, len_bytes);
	if (address_read(text_get(&input), form, &a) != 0) {
		assert(*a.message && text_is_printable(a.message));
	} else if (!address_is_unix(&a)) {
		int err = address_read(address_format(&a, "tcp:", text), form, &back);
		assert(!err && back.port == a.port && strcmp(back.host, a.host) == 0);
	}
	if (address_etcd_urls(text_get(&input), false, &urls) == 0)
		assert(strncmp(text_get(&urls), "http", 4) == 0);
	text_free(&urls);
	text_free(&input);
	return 0;
}
