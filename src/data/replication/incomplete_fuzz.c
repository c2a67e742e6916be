/* incomplete_fuzz.c: any text as a snapshot's name: no marker, one of unknown kind, or one that encodes to the same name. */
#include "data/replication/incomplete.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	char name[POOL_NAME_MAX + 1] = INCOMPLETE_PREFIX, again[POOL_NAME_MAX + 1];
	struct incomplete marker;
	memcpy(name + strlen(name), data, u64_min(size, POOL_NAME_MAX - strlen(name)));
	assert(incomplete_decode(name, &(struct uuid){0}, &marker));
	incomplete_encode(&marker, again);
	assert(marker.kind == INCOMPLETE_UNKNOWN || strcmp(name, again) == 0);
	return 0;
}
