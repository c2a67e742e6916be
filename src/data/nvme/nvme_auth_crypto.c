/* nvme_auth_crypto.c: see nvme_auth_crypto.h. The hashes, the primes and the exponentiation are OpenSSL's. */
#include "data/nvme/nvme_auth_crypto.h"

#include "base/err.h"

#include <openssl/bn.h>
#include <openssl/core_names.h>
#include <openssl/evp.h>

size_t auth_group_bytes(uint8_t group)
{
	static const uint16_t bytes[NVME_AUTH_GROUPS] = {0, 256, 384, 512, 768, 1024};
	return group < NVME_AUTH_GROUPS ? bytes[group] : 0;
}

size_t auth_hash_bytes(uint8_t hash)
{
	static const uint8_t bytes[] = {0, 32, 48, 64};
	return hash < ARRAY_COUNT(bytes) ? bytes[hash] : 0;
}

static const char *hash_name(uint8_t hash)
{
	static const char *const names[] = {
		[NVME_AUTH_SHA256] = "SHA256",
		[NVME_AUTH_SHA384] = "SHA384",
		[NVME_AUTH_SHA512] = "SHA512",
	};
	assert(auth_hash_bytes(hash) > 0);
	return names[hash];
}

int auth_digest(uint8_t hash, const void *data, size_t len_bytes, uint8_t *out)
{
	return EVP_Q_digest(NULL, hash_name(hash), NULL, data, len_bytes, out, NULL) ? 0 : OXE_NOMEM;
}

int auth_hmac(uint8_t hash, const void *key, size_t key_bytes, const struct auth_part *parts,
	      size_t part_count, uint8_t *out)
{
	const OSSL_PARAM params[] = {
		OSSL_PARAM_construct_utf8_string(OSSL_MAC_PARAM_DIGEST, (char *)hash_name(hash), 0),
		OSSL_PARAM_END};
	size_t out_bytes;
	EVP_MAC *hmac = EVP_MAC_fetch(NULL, "HMAC", NULL);
	EVP_MAC_CTX *ctx = hmac ? EVP_MAC_CTX_new(hmac) : NULL;
	bool ok = ctx && EVP_MAC_init(ctx, key, key_bytes, params);
	for (size_t i = 0; ok && i < part_count; i++)
		ok = parts[i].len_bytes == 0 || EVP_MAC_update(ctx, parts[i].data, parts[i].len_bytes);
	ok = ok && EVP_MAC_final(ctx, out, &out_bytes, auth_hash_bytes(hash));
	EVP_MAC_CTX_free(ctx);
	EVP_MAC_free(hmac);
	return ok ? 0 : OXE_NOMEM;
}

/* ---- groups ----------------------------------------------------------------------------------------------------------------- */

/* OpenSSL hands out the primes of RFC 7919 only as the parameters of a key. NULL: it failed. */
static BIGNUM *prime_new(uint8_t group)
{
	static const char *const names[NVME_AUTH_GROUPS] = {
		[NVME_AUTH_FFDHE2048] = "ffdhe2048", [NVME_AUTH_FFDHE3072] = "ffdhe3072",
		[NVME_AUTH_FFDHE4096] = "ffdhe4096", [NVME_AUTH_FFDHE6144] = "ffdhe6144",
		[NVME_AUTH_FFDHE8192] = "ffdhe8192",
	};
	assert(auth_group_bytes(group) > 0);
	OSSL_PARAM params[] = {
		OSSL_PARAM_construct_utf8_string(OSSL_PKEY_PARAM_GROUP_NAME, (char *)names[group], 0),
		OSSL_PARAM_END};
	EVP_PKEY *key = NULL;
	BIGNUM *prime = NULL;
	EVP_PKEY_CTX *ctx = EVP_PKEY_CTX_new_from_name(NULL, "DH", NULL);
	if (ctx && EVP_PKEY_fromdata_init(ctx) > 0 &&
	    EVP_PKEY_fromdata(ctx, &key, EVP_PKEY_KEY_PARAMETERS, params) > 0)
		EVP_PKEY_get_bn_param(key, OSSL_PKEY_PARAM_FFC_P, &prime);
	EVP_PKEY_free(key);
	EVP_PKEY_CTX_free(ctx);
	return prime;
}

/* In a time that does not depend on the exponent. OXE_INVAL: the base is not from 2 to p - 2, which would make the result a known one. */
static int power(uint8_t group, const uint8_t *base_bytes, size_t base_len_bytes,
		 const uint8_t exponent[AUTH_PRIVATE_BYTES], uint8_t *out)
{
	BN_CTX *ctx = BN_CTX_new();
	BIGNUM *prime = prime_new(group), *most = BN_dup(prime), *result = BN_new();
	BIGNUM *base = BN_bin2bn(base_bytes, (int)base_len_bytes, NULL);
	BIGNUM *e = BN_bin2bn(exponent, AUTH_PRIVATE_BYTES, NULL);
	/* With its top bit set, the exponent is never zero and always has the same length. */
	bool ok = ctx && most && result && base && e && BN_sub_word(most, 2) &&
		  BN_set_bit(e, 8 * AUTH_PRIVATE_BYTES - 1);
	int err = ok ? 0 : OXE_NOMEM;
	if (!err && (BN_cmp(base, BN_value_one()) <= 0 || BN_cmp(base, most) > 0))
		err = OXE_INVAL;
	if (!err && (!BN_mod_exp_mont_consttime(result, base, e, prime, ctx, NULL) ||
		     BN_bn2binpad(result, out, (int)auth_group_bytes(group)) < 0))
		err = OXE_NOMEM;
	BN_clear_free(e);
	BN_clear_free(result);
	BN_free(base);
	BN_free(most);
	BN_free(prime);
	BN_CTX_free(ctx);
	return err;
}

int auth_public_key(uint8_t group, const uint8_t exponent[AUTH_PRIVATE_BYTES], uint8_t *out)
{
	static const uint8_t generator = 2;
	return power(group, &generator, 1, exponent, out);
}

int auth_shared_key(uint8_t group, const uint8_t exponent[AUTH_PRIVATE_BYTES], const uint8_t *peer_public,
		    uint8_t *out)
{
	return power(group, peer_public, auth_group_bytes(group), exponent, out);
}
