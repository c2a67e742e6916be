/* etcd_state_fuzz.c: any bytes as the record: refused, or one that says the same when it is written again, with addresses that are safe in a command. */
#include "daemon/etcd/etcd_state.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct etcd_state first, second;
	struct js *value = js_load((const char *)data, size);
	if (etcd_state_decode(value, &first) == 0) {
		struct js *once = etcd_state_encode(&first);
		int err = etcd_state_decode(once, &second);
		assert(err == 0);
		struct js *twice = etcd_state_encode(&second);
		assert(js_equal(once, twice));
		for (size_t i = 0; i < first.member_count; i++) {
			const char *address = first.members[i].address;
			assert(*address && !address[strspn(address, "0123456789abcdef.:")]);
		}
		js_free(once);
		js_free(twice);
	}
	assert(etcd_version_parse(js_text(value)) < 100 * 100);
	js_free(value);
	return 0;
}
