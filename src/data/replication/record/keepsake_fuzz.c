/* keepsake_fuzz.c: any bytes as a keepsake: refused, or one that can be written again. */
#include "base/bytes.h"
#include "base/crc32c.h"
#include "data/replication/record/keepsake.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* With the CRC put right, or nothing would get past it. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static uint8_t bytes[KEEPSAKE_BYTES_MAX], again[KEEPSAKE_BYTES_MAX];
	static struct keepsake k;
	if (size > sizeof(bytes))
		return 0;
	memcpy(bytes, data, size);
	if (size >= 8) {
		le32 crc = le32_of(crc32c_around(bytes, size, 4));
		memcpy(bytes + 4, &crc, sizeof(crc));
	}
	if (keepsake_decode(bytes, size, &k) == 0)
		assert(keepsake_encode(&k.view, k.record, k.record_bytes, again) <= KEEPSAKE_BYTES_MAX);
	return 0;
}
