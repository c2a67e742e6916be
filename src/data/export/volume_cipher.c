/* volume_cipher.c: see volume_cipher.h. AES-256-XTS comes from OpenSSL. */
#include "data/export/volume_cipher.h"

#include "base/bytes.h"
#include "rt/bulk.h"

#include <openssl/evp.h>

#define PIECE_BYTES  MiB
#define BUDGET_BYTES (32 * MiB)
#define TWEAK_BYTES  16

/* A context serves one thread at a time, so a worker borrows a copy of the reactor's. */
struct direction {
	EVP_CIPHER_CTX *own, *spares[CIPHER_OFFLOADED_MAX];
	uint32_t spare_count;
};

struct volume_cipher {
	struct rt *rt; /* owns all but `users`, which is the control reactor's */
	uint32_t users;
	uint32_t requests, offloaded; /* in flight; those of them that are with the workers */
	struct direction encrypt, decrypt;
	struct rt_bufpool *buffers;
};

static EVP_CIPHER_CTX *context_new(const uint8_t key[DATA_KEY_BYTES], bool encrypts)
{
	EVP_CIPHER_CTX *ctx = EVP_CIPHER_CTX_new();
	if (!ctx || !EVP_CipherInit_ex(ctx, EVP_aes_256_xts(), NULL, key, NULL, encrypts))
		mem_exhausted("a cipher");
	return ctx;
}

static EVP_CIPHER_CTX *context_copy(const EVP_CIPHER_CTX *from)
{
	EVP_CIPHER_CTX *ctx = EVP_CIPHER_CTX_new();
	if (!ctx || !EVP_CIPHER_CTX_copy(ctx, from))
		mem_exhausted("a cipher");
	return ctx;
}

static void direction_free(struct direction *d)
{
	EVP_CIPHER_CTX_free(d->own);
	while (d->spare_count)
		EVP_CIPHER_CTX_free(d->spares[--d->spare_count]);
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
				       .encrypt.own = context_new(data_key, true),
				       .decrypt.own = context_new(data_key, false),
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
	direction_free(&c->encrypt);
	direction_free(&c->decrypt);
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

/* Whole sectors. `out` may be `in`, and must be for decryption. */
struct span {
	EVP_CIPHER_CTX *ctx;
	uint8_t *out;
	const uint8_t *in;
	uint64_t offset_bytes, len_bytes;
};

static void span_encrypt(void *arg)
{
	const struct span *s = arg;
	for (uint64_t at = s->offset_bytes, end = at + s->len_bytes; at < end; at = block_end(at, end))
		block_run(s->ctx, s->out + (at - s->offset_bytes), s->in + (at - s->offset_bytes), at,
			  block_end(at, end) - at);
}

static void span_decrypt(void *arg)
{
	const struct span *s = arg;
	assert(s->out == s->in && u64_is_aligned(s->offset_bytes | s->len_bytes, CIPHER_SECTOR_BYTES));
	for (uint64_t at = s->offset_bytes, end = at + s->len_bytes; at < end;) {
		uint8_t *run = s->out + (at - s->offset_bytes);
		uint64_t run_bytes = 0, most_bytes = block_end(at, end) - at;
		while (run_bytes < most_bytes && !bytes_are_zero(run + run_bytes, CIPHER_SECTOR_BYTES))
			run_bytes += CIPHER_SECTOR_BYTES;
		if (run_bytes)
			block_run(s->ctx, run, run, at, run_bytes);
		at += run_bytes ? run_bytes : CIPHER_SECTOR_BYTES;
	}
}

/* A worker pays only if the reactor has other requests to go on with. Once the workers have enough, the reactor does its share. */
static void span_run(struct volume_cipher *c, struct direction *d, void (*fn)(void *span), struct span s)
{
	assert(c->requests > 0 && c->offloaded <= CIPHER_OFFLOADED_MAX);
	const bool is_large = s.len_bytes >= CIPHER_OFFLOAD_BYTES;
	if (is_large && c->requests == 1)
		fiber_yield(); /* reads that were read ahead never suspend, so each would seem to be alone */
	if (!is_large || c->requests == 1 || c->offloaded == CIPHER_OFFLOADED_MAX) {
		s.ctx = d->own;
		fn(&s);
		return;
	}
	s.ctx = d->spare_count ? d->spares[--d->spare_count] : context_copy(d->own);
	c->offloaded++;
	rt_offload_request(fn, &s);
	c->offloaded--;
	assert(d->spare_count < ARRAY_COUNT(d->spares));
	d->spares[d->spare_count++] = s.ctx;
}

void volume_cipher_decrypt(struct volume_cipher *c, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	RT_VISIT(c->rt);
	span_decrypt(&(struct span){c->decrypt.own, data, data, offset_bytes, len_bytes});
}

int volume_cipher_read(struct volume_cipher *c, void *data, uint64_t offset_bytes, uint64_t len_bytes,
		       int (*load)(void *ctx, void *data, uint64_t offset_bytes, uint64_t len_bytes),
		       void *ctx)
{
	RT_VISIT(c->rt);
	c->requests++;
	int err = load(ctx, data, offset_bytes, len_bytes);
	if (!err)
		span_run(c, &c->decrypt, span_decrypt,
			 (struct span){NULL, data, data, offset_bytes, len_bytes});
	c->requests--;
	return err;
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
	c->requests++;
	for (uint64_t piece = offset_bytes; !err && piece < end; piece += PIECE_BYTES) {
		const uint64_t piece_bytes = u64_min(PIECE_BYTES, end - piece);
		const uint8_t *plain = (const uint8_t *)data + (piece - offset_bytes);
		span_run(c, &c->encrypt, span_encrypt,
			 (struct span){NULL, buffer, plain, piece, piece_bytes});
		err = store(ctx, buffer, piece, piece_bytes);
	}
	c->requests--;
	rt_buf_put(c->buffers, buffer, buffer_bytes);
	return err;
}
