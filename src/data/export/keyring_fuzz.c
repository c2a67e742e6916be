/* keyring_fuzz.c: any bytes as a file of master keys. It gives keys, of which the first is current, or a cause and no key. */
#include "base/fuzz.h"
#include "data/export/secret_wrap.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static struct keyring ring;
	ring.count = 0;
	const char *cause = keyring_parse(&ring, MASTER_KEY_DEFAULT_NAME, data, size);
	assert(ring.count <= KEYRING_KEYS_MAX && (cause != NULL) == (ring.count == 0));
	for (uint32_t i = 0; i < ring.count; i++) {
		char id[MASTER_KEY_ID_TEXT_SIZE];
		assert(master_key_id_parse(master_key_id_format(ring.keys[i].id, id)) == ring.keys[i].id);
		assert(!keyring_successor(&ring, ring.keys[i].id) == (ring.keys[i].id == ring.keys[0].id));
	}

	static const struct master_key master = {.id = 1};
	char *text = strndup((const char *)data, size);
	assert(!secret_unwrap(&master, "label", text));
	if (*text) {
		char *wrapped = secret_wrap(&master, "label", text),
		     *again = secret_unwrap(&master, "label", wrapped);
		assert(again && strcmp(again, text) == 0 && !secret_unwrap(&master, "other", wrapped));
		free(again);
		free(wrapped);
	}
	free(text);
	return 0;
}
