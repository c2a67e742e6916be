/* block_hash.c: see block_hash.h. */
#include "base/block_hash.h"

#include <xxhash.h>

static_assert(XXH_VERSION_NUMBER >= 800, "XXH3 gives the same values from version 0.8.0 on");

/* The same function with the processor's widest vectors, three times as fast with AVX2. Only some builds of the library have it. */
__attribute__((weak)) XXH128_hash_t XXH3_128bits_withSeed_dispatch(const void *data, size_t len_bytes,
								   XXH64_hash_t seed);

struct block_hash block_hash(uint64_t seed, const void *data, size_t len_bytes)
{
	const XXH128_hash_t hash =
		(XXH3_128bits_withSeed_dispatch ?: XXH3_128bits_withSeed)(data, len_bytes, seed);
	return (struct block_hash){le64_of(hash.low64), le64_of(hash.high64)};
}
