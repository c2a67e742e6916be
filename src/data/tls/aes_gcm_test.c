/* aes_gcm_test.c: the cipher against GnuTLS. It is built twice, so that libcrypto is tested also where intel-ipsec-mb does the work. */
#include "base/prng.h"
#include "base/test.h"
#include "data/tls/aes_gcm.h"

#include <gnutls/crypto.h>

#define MESSAGE_BYTES_MAX (17 * KiB)

static struct prng rng;

static struct {
	uint8_t key[32], nonce[AES_GCM_NONCE_BYTES], head[5], plain[MESSAGE_BYTES_MAX];
} given;

/* In place, and in random pieces. The tag follows the message. */
static bool message_run(struct aes_gcm *g, uint8_t *data, size_t len_bytes)
{
	CHECK(aes_gcm_begin(g, given.nonce, given.head, sizeof(given.head)));
	for (size_t at = 0, step; at < len_bytes; at += step) {
		step = prng_below(&rng, 1 + u64_min(len_bytes - at, prng_below(&rng, 2) ? 40 : len_bytes));
		CHECK(aes_gcm_run(g, data + at, data + at, step));
	}
	return aes_gcm_end(g, data + len_bytes);
}

TEST(a_message_in_any_pieces_is_sealed_as_gnutls_does_it_and_opens_only_unchanged)
{
	static uint8_t wanted[MESSAGE_BYTES_MAX + AES_GCM_TAG_BYTES], got[sizeof(wanted)];
	prng_seed(&rng, 1);
	for (size_t i = 0; i < 3000; i++) {
		const size_t key_bytes = i % 2 ? 16 : 32;
		const size_t len_bytes = i < 2400 ? i / 2 : prng_below(&rng, MESSAGE_BYTES_MAX);
		size_t sealed_bytes = sizeof(wanted);
		gnutls_aead_cipher_hd_t peer;
		prng_fill(&rng, &given, offsetof(typeof(given), plain) + len_bytes);
		CHECK_EQ(gnutls_aead_cipher_init(
				 &peer, i % 2 ? GNUTLS_CIPHER_AES_128_GCM : GNUTLS_CIPHER_AES_256_GCM,
				 &(gnutls_datum_t){given.key, (unsigned)key_bytes}),
			 0);
		CHECK_EQ(gnutls_aead_cipher_encrypt(peer, given.nonce, sizeof(given.nonce), given.head,
						    sizeof(given.head), AES_GCM_TAG_BYTES, given.plain,
						    len_bytes, wanted, &sealed_bytes),
			 0);
		gnutls_aead_cipher_deinit(peer);

		struct aes_gcm *sealer = aes_gcm_new(given.key, key_bytes, true);
		struct aes_gcm *opener = aes_gcm_new(given.key, key_bytes, false);
		memcpy(got, given.plain, len_bytes);
		CHECK(message_run(sealer, got, len_bytes) && memcmp(got, wanted, sealed_bytes) == 0);
		CHECK(message_run(opener, got, len_bytes) && memcmp(got, given.plain, len_bytes) == 0);
		wanted[prng_below(&rng, sealed_bytes)] ^= (uint8_t)(1u << prng_below(&rng, 8));
		CHECK(!message_run(opener, wanted, len_bytes));
		aes_gcm_free(sealer);
		aes_gcm_free(opener);
	}
}
