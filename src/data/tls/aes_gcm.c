/* aes_gcm.c: see aes_gcm.h. */
#include "data/tls/aes_gcm.h"

#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <stdatomic.h>

#ifdef OXBOW_IPSEC_MB
#define NO_COMPAT_IMB_API_053
#include <intel-ipsec-mb.h>
#endif

struct aes_gcm {
#ifdef OXBOW_IPSEC_MB
	alignas(64) struct gcm_key_data keys;
	struct gcm_context_data message;
	aes_gcm_init_t begin;
	aes_gcm_enc_dec_update_t run;
	aes_gcm_enc_dec_finalize_t end;
#endif
	EVP_CIPHER_CTX *evp; /* NULL: intel-ipsec-mb does the work */
	bool seals;
};

#ifdef OXBOW_IPSEC_MB

/* The library's functions for this processor, which never change. NULL: it cannot be used here. */
static const IMB_MGR *ipsec_mb(void)
{
	static IMB_MGR *_Atomic shared;
	/* Its structures grow from one minor version to the next under the same soname. And it needs AES-NI, which a guest may lack. */
	if (imb_get_version() >> 8 != IMB_VERSION_NUM >> 8 || !__builtin_cpu_supports("aes") ||
	    !__builtin_cpu_supports("pclmul") || !__builtin_cpu_supports("sse4.2"))
		return NULL;
	IMB_MGR *first = shared;
	if (first)
		return first;
	IMB_MGR *own = alloc_mb_mgr(0);
	IMB_ARCH arch = IMB_ARCH_NONE;
	if (!own)
		return NULL;
	init_mb_mgr_auto(own, &arch);
	if (arch >= IMB_ARCH_SSE && !imb_get_errno(own) &&
	    atomic_compare_exchange_strong(&shared, &first, own))
		return own;
	free_mb_mgr(own);
	return first;
}

static bool ipsec_mb_key_set(struct aes_gcm *g, const uint8_t *key, size_t key_bytes)
{
	const IMB_MGR *m = ipsec_mb();
	if (!m)
		return false;
	if (key_bytes == 16) {
		m->gcm128_pre(key, &g->keys);
		g->begin = m->gcm128_init;
		g->run = g->seals ? m->gcm128_enc_update : m->gcm128_dec_update;
		g->end = g->seals ? m->gcm128_enc_finalize : m->gcm128_dec_finalize;
	} else {
		m->gcm256_pre(key, &g->keys);
		g->begin = m->gcm256_init;
		g->run = g->seals ? m->gcm256_enc_update : m->gcm256_dec_update;
		g->end = g->seals ? m->gcm256_enc_finalize : m->gcm256_dec_finalize;
	}
	return true;
}

#endif

struct aes_gcm *aes_gcm_new(const uint8_t *key, size_t key_bytes, bool seals)
{
	assert(key_bytes == 16 || key_bytes == 32);
	struct aes_gcm *g = mem_alloc_aligned(alignof(struct aes_gcm), sizeof(*g));
	*g = (struct aes_gcm){.seals = seals};
#ifdef OXBOW_IPSEC_MB
	if (ipsec_mb_key_set(g, key, key_bytes))
		return g;
#endif
	const EVP_CIPHER *aes = key_bytes == 16 ? EVP_aes_128_gcm() : EVP_aes_256_gcm();
	g->evp = EVP_CIPHER_CTX_new();
	if (g->evp && EVP_CipherInit_ex2(g->evp, aes, key, NULL, seals, NULL) == 1)
		return g;
	aes_gcm_free(g);
	return NULL;
}

void aes_gcm_free(struct aes_gcm *g)
{
	if (!g)
		return;
	EVP_CIPHER_CTX_free(g->evp);
	explicit_bzero(g, sizeof(*g));
	free(g);
}

bool aes_gcm_begin(struct aes_gcm *g, const uint8_t nonce[AES_GCM_NONCE_BYTES], const uint8_t *head,
		   size_t head_bytes)
{
#ifdef OXBOW_IPSEC_MB
	if (!g->evp) {
		g->begin(&g->keys, &g->message, nonce, head, head_bytes);
		return true;
	}
#endif
	int n;
	return EVP_CipherInit_ex2(g->evp, NULL, NULL, nonce, -1, NULL) == 1 &&
	       EVP_CipherUpdate(g->evp, NULL, &n, head, (int)head_bytes) == 1;
}

bool aes_gcm_run(struct aes_gcm *g, uint8_t *to, const uint8_t *from, size_t len_bytes)
{
	if (!len_bytes)
		return true;
#ifdef OXBOW_IPSEC_MB
	if (!g->evp) {
		g->run(&g->keys, &g->message, to, from, len_bytes);
		return true;
	}
#endif
	int n;
	return EVP_CipherUpdate(g->evp, to, &n, from, (int)len_bytes) == 1;
}

bool aes_gcm_end(struct aes_gcm *g, uint8_t tag[AES_GCM_TAG_BYTES])
{
#ifdef OXBOW_IPSEC_MB
	if (!g->evp) {
		uint8_t own[AES_GCM_TAG_BYTES];
		g->end(&g->keys, &g->message, g->seals ? tag : own, AES_GCM_TAG_BYTES);
		return g->seals || CRYPTO_memcmp(own, tag, sizeof(own)) == 0;
	}
#endif
	OSSL_PARAM params[] = {OSSL_PARAM_octet_string(OSSL_CIPHER_PARAM_AEAD_TAG, tag, AES_GCM_TAG_BYTES),
			       OSSL_PARAM_END};
	int n;
	if (g->seals)
		return EVP_EncryptFinal_ex(g->evp, tag, &n) == 1 &&
		       EVP_CIPHER_CTX_get_params(g->evp, params) == 1;
	return EVP_CIPHER_CTX_set_params(g->evp, params) == 1 && EVP_DecryptFinal_ex(g->evp, tag, &n) == 1;
}
