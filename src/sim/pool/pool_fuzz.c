/*
 * pool_fuzz.c: a whole pool with several lies at once in its metadata, and all checksums right. See pool_forge.h.
 *
 * store_fuzz.c has the decoders of single pages; this is about what they say together.
 */
#include "base/bytes.h"
#include "sim/pool/pool_forge.h"

#define LIES_MAX 6u

struct input {
	le16 field;
	uint8_t how;
	le32 number;
};

static struct forge_lie lie_of(const struct forge *f, const struct input *in)
{
	uint32_t field = le16_get(in->field) % forge_field_count(f);
	uint32_t truth = forge_field_value(f, field), number = le32_get(in->number);
	const uint32_t values[] = {number, number % 24, truth ^ 1u << number % 32, truth + number % 9 - 4,
				   forge_field_value(f, number % forge_field_count(f))};
	return (struct forge_lie){field, values[in->how % ARRAY_COUNT(values)]};
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size_bytes);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size_bytes)
{
	static struct forge *forges[2];
	const bool is_cow = size_bytes % sizeof(struct input) % 2;
	struct forge_lie lies[LIES_MAX];
	size_t count = u64_min(size_bytes / sizeof(struct input), LIES_MAX);
	if (!forges[is_cow])
		forges[is_cow] = forge_new(!is_cow);
	const struct forge *forge = forges[is_cow];
	for (size_t i = 0; i < count; i++)
		lies[i] = lie_of(forge, (const struct input *)data + i);
	if (count > 0)
		forge_try(forge, lies, count);
	return 0;
}
