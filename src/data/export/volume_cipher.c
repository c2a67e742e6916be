/* volume_cipher.c: see volume_cipher.h. AES-256-XTS comes from OpenSSL. */
#include "data/export/volume_cipher.h"

#include "base/bytes.h"

#include <openssl/evp.h>

#define PIECE_BYTES  MiB
#define BUDGET_BYTES (32 * MiB)
#define TWEAK_BYTES  16

struct volume_cipher {
	struct rt *rt; /* owns all but `users`, which is the control reactor's */
	uint32_t users;
	EVP_CIPHER_CTX *encrypt, *decrypt;
	struct rt_bufpool *buffers;
};

static EVP_CIPHER_CTX *context_new(const uint8_t key[DATA_KEY_BYTES], bool encrypts)
{
	EVP_CIPHER_CTX *ctx = EVP_CIPHER_CTX_new();
	if (!ctx || !EVP_CipherInit_ex(ctx, EVP_aes_256_xts(), NULL, key, NULL, encrypts))
		mem_exhausted("a cipher");
	return ctx;
}

int volume_cipher_new(struct rt *rt, const struct keyring *ring, const struct volume_key *key,
		      struct volume_cipher **out)
{
	uint8_t data_key[DATA_KEY_BYTES];
	*out = NULL;
	if (!volume_key_is_set(key))
		return 0;
	int err = keyring_unwrap(ring, key, data_key);
	if (err)
		return err;
	*out = mem_alloc(sizeof(**out));
	**out = (struct volume_cipher){.rt = rt,
				       .users = 1,
				       .encrypt = context_new(data_key, true),
				       .decrypt = context_new(data_key, false),
				       .buffers = rt_bufpool_new(rt, BUDGET_BYTES)};
	explicit_bzero(data_key, sizeof(data_key));
	return 0;
}

struct volume_cipher *volume_cipher_get(struct volume_cipher *c)
{
	if (c)
		c->users++;
	return c;
}

void volume_cipher_put(struct volume_cipher *c)
{
	if (!c || --c->users)
		return;
	EVP_CIPHER_CTX_free(c->encrypt);
	EVP_CIPHER_CTX_free(c->decrypt);
	rt_bufpool_free(c->buffers);
	free(c);
}

/* Sectors of one block. `out` may be `in`. */
static void block_run(EVP_CIPHER_CTX *ctx, uint8_t *out, const uint8_t *in, uint64_t offset_bytes,
		      uint64_t len_bytes)
{
	uint8_t tweak[TWEAK_BYTES] = {0}, block[POOL_BLOCK_BYTES];
	size_t lead_bytes = offset_bytes % POOL_BLOCK_BYTES;
	int done_bytes;
	assert(len_bytes && lead_bytes + len_bytes <= POOL_BLOCK_BYTES);
	memcpy(tweak, le64_of(offset_bytes / POOL_BLOCK_BYTES).b, sizeof(le64));
	/* OpenSSL starts only at the beginning of a unit, so filler brings it to the right place. */
	if (lead_bytes) {
		memset(block, 0, lead_bytes);
		memcpy(block + lead_bytes, in, len_bytes);
	}
	if (!EVP_CipherInit_ex2(ctx, NULL, NULL, tweak, -1, NULL) ||
	    !EVP_CipherUpdate(ctx, lead_bytes ? block : out, &done_bytes, lead_bytes ? block : in,
			      (int)(lead_bytes + len_bytes)))
		mem_exhausted("a cipher");
	if (lead_bytes)
		memcpy(out, block + lead_bytes, len_bytes);
}

static uint64_t block_end(uint64_t at, uint64_t end)
{
	return u64_min(u64_align_down(at, POOL_BLOCK_BYTES) + POOL_BLOCK_BYTES, end);
}

void volume_cipher_decrypt(struct volume_cipher *c, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	RT_VISIT(c->rt);
	assert(u64_is_aligned(offset_bytes | len_bytes, CIPHER_SECTOR_BYTES));
	for (uint64_t at = offset_bytes, end = offset_bytes + len_bytes; at < end;) {
		uint8_t *run = (uint8_t *)data + (at - offset_bytes);
		uint64_t run_bytes = 0, most_bytes = block_end(at, end) - at;
		while (run_bytes < most_bytes && !bytes_are_zero(run + run_bytes, CIPHER_SECTOR_BYTES))
			run_bytes += CIPHER_SECTOR_BYTES;
		if (run_bytes)
			block_run(c->decrypt, run, run, at, run_bytes);
		at += run_bytes ? run_bytes : CIPHER_SECTOR_BYTES;
	}
}

int volume_cipher_write(struct volume_cipher *c, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
			int (*store)(void *ctx, const void *data, uint64_t offset_bytes, uint64_t len_bytes),
			void *ctx)
{
	RT_VISIT(c->rt);
	if (!u64_is_aligned(offset_bytes | len_bytes, CIPHER_SECTOR_BYTES))
		return OXE_ALIGN;
	if (offset_bytes > VOLUME_SIZE_MAX || len_bytes > VOLUME_SIZE_MAX)
		return OXE_RANGE;
	if (!len_bytes)
		return store(ctx, data, offset_bytes, 0);
	uint64_t buffer_bytes = u64_min(len_bytes, PIECE_BYTES), end = offset_bytes + len_bytes;
	uint8_t *buffer = rt_buf_get(c->buffers, buffer_bytes);
	int err = 0;
	for (uint64_t piece = offset_bytes; !err && piece < end; piece += PIECE_BYTES) {
		uint64_t piece_end = u64_min(piece + PIECE_BYTES, end);
		for (uint64_t at = piece; at < piece_end; at = block_end(at, piece_end))
			block_run(c->encrypt, buffer + (at - piece),
				  (const uint8_t *)data + (at - offset_bytes), at,
				  block_end(at, piece_end) - at);
		err = store(ctx, buffer, piece, piece_end - piece);
	}
	rt_buf_put(c->buffers, buffer, buffer_bytes);
	return err;
}
