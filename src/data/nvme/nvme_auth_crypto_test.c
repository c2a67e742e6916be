/*
 * nvme_auth_crypto_test.c: known answers. Host and target share this code, so a test of one against the other would not
 * notice a wrong prime. The keys were computed with GMP and the primes of GnuTLS.
 */
#include "data/nvme/nvme_auth_crypto.h"

#include "base/err.h"
#include "base/test.h"

#include <gnutls/gnutls.h>
#include <stdio.h>

static void expect_hex(const uint8_t *bytes, size_t len_bytes, const char *hex)
{
	char text[2 * 64 + 1] = "";
	for (size_t i = 0; i < len_bytes; i++)
		snprintf(text + 2 * i, 3, "%02x", bytes[i]);
	CHECK_STR(text, hex);
}

static void expect_sha256(const uint8_t *key, size_t len_bytes, const char *hex)
{
	uint8_t digest[32];
	CHECK_OK(auth_digest(NVME_AUTH_SHA256, key, len_bytes, digest));
	expect_hex(digest, sizeof(digest), hex);
}

/* Test case 2 of RFC 4231. */
TEST(an_hmac_over_parts_is_that_of_the_whole)
{
	static const char *const wanted[] = {
		[NVME_AUTH_SHA256] = "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843",
		[NVME_AUTH_SHA384] = "af45d2e376484031617f78d2b58a6b1b9c7ef464f5a01b47e42ec3736322445e"
				     "8e2240ca5e69e2c78b3239ecfab21649",
		[NVME_AUTH_SHA512] = "164b7a7bfcf819e2e395fbe73b56e0a387bd64222e831fd610270cd7ea250554"
				     "9758bf75c05a994a6d034f65f8f0e6fdcaeab1a34d4a6b4b636e070a38bce737",
	};
	const struct auth_part parts[] = {{"what do ya want ", 16}, {NULL, 0}, {"for nothing?", 12}};
	for (unsigned hash = NVME_AUTH_SHA256; hash <= NVME_AUTH_SHA512; hash++) {
		uint8_t out[64];
		CHECK_OK(auth_hmac(hash, "Jefe", 4, parts, ARRAY_COUNT(parts), out));
		expect_hex(out, auth_hash_bytes(hash), wanted[hash]);
	}
}

TEST(every_group_gives_the_keys_of_another_library)
{
	static const struct {
		uint8_t group;
		const char *public_sha256, *shared_sha256;
	} wanted[] = {
		{NVME_AUTH_FFDHE2048, "199bcdf604104f8a943b5ac65d0d71de4d0a18a716f5bb0932c81303e13abb75",
		 "47105f2d25544373b11cc4d297eb0041ff7a1f8a98584929a5980f55c5461a23"},
		{NVME_AUTH_FFDHE3072, "4535ab50dea35185c6e5fc8d8e1cadb0f62bc33e7abdcfe62f065960a2735658",
		 "441b73222dcd6c6753bbfcf35c4126d5cb94db32549d45cd7a06c778c145ab51"},
		{NVME_AUTH_FFDHE4096, "7db51ff39e51318ac7ca11ca2e1b8375362ff185b8e9ba15f28a8a8d7de41472",
		 "0be00171bbf4c5fad07cf4fa29260f90066906e6613c4e28438a40e3bd32516c"},
		{NVME_AUTH_FFDHE6144, "1624ef91acc884ba4d9f870e1e31eb7e300f620dbb25aff7417b824228bff36e",
		 "e8ec4afc235424b8339b5dcafbac7f2a904aa7a8d58cc1d41bd7df618219a217"},
		{NVME_AUTH_FFDHE8192, "ab1255cc5c28915f815b283c243f6da41f5966cd49c1ba50c2420106c0e3d6d7",
		 "abf5ae1a6d1388290445202df16c1c84da5382f04f068e0ecb16b9e7ef16d191"},
	};
	uint8_t ours[AUTH_PRIVATE_BYTES], theirs[AUTH_PRIVATE_BYTES] = {0};
	uint8_t public_key[NVME_AUTH_GROUP_BYTES_MAX], shared[NVME_AUTH_GROUP_BYTES_MAX];
	for (size_t i = 0; i < sizeof(ours); i++)
		ours[i] = (uint8_t)i;
	for (size_t i = 0; i < ARRAY_COUNT(wanted); i++) {
		uint8_t group = wanted[i].group;
		CHECK_OK(auth_public_key(group, ours, public_key));
		expect_sha256(public_key, auth_group_bytes(group), wanted[i].public_sha256);
		CHECK_OK(auth_shared_key(group, theirs, public_key, shared));
		expect_sha256(shared, auth_group_bytes(group), wanted[i].shared_sha256);
	}
}

TEST(a_public_key_must_be_from_two_to_the_prime_less_two)
{
	const gnutls_datum_t *prime = &gnutls_ffdhe_2048_group_prime;
	uint8_t exponent[AUTH_PRIVATE_BYTES] = {0}, small[256] = {0}, large[256], shared[256];
	memcpy(large, prime->data + prime->size - sizeof(large), sizeof(large));
	for (uint8_t distance = 0; distance <= 2; distance++) {
		int wanted = distance < 2 ? OXE_INVAL : 0;
		small[255] = distance;
		large[255] = 0xff - distance; /* the prime ends in 0xff */
		CHECK_EQ(auth_shared_key(NVME_AUTH_FFDHE2048, exponent, small, shared), wanted);
		CHECK_EQ(auth_shared_key(NVME_AUTH_FFDHE2048, exponent, large, shared), wanted);
	}
}
