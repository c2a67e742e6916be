/* volume_cipher.c: see volume_cipher.h. AES-256-XTS comes from libgcrypt, which uses VAES; OpenSSL does only from 3.5. */
#include "data/export/volume_cipher.h"

#include "base/bytes.h"
#include "rt/bulk.h"

#include <gcrypt.h>

#define PIECE_BYTES  MiB
#define BUDGET_BYTES (32 * MiB)
#define TWEAK_BYTES  16

struct volume_cipher {
	struct rt *rt; /* owns all but `users`, which is the control reactor's */
	uint32_t users;
	uint32_t requests, offloaded; /* in flight; those of them that are with the workers */
	/* A context serves one thread at a time, so a worker borrows a spare. Those are made from `key` when they are first needed. */
	gcry_cipher_hd_t own, spares[CIPHER_OFFLOADED_MAX];
	uint32_t spare_count;
	uint8_t key[DATA_KEY_BYTES];
	struct rt_bufpool *buffers;
};

static gcry_cipher_hd_t context_new(const struct volume_cipher *c)
{
	gcry_cipher_hd_t ctx;
	if (gcry_cipher_open(&ctx, GCRY_CIPHER_AES256, GCRY_CIPHER_MODE_XTS, 0) ||
	    gcry_cipher_setkey(ctx, c->key, sizeof(c->key)))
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
	**out = (struct volume_cipher){.rt = rt, .users = 1, .buffers = rt_bufpool_new(rt, BUDGET_BYTES)};
	memcpy((*out)->key, data_key, sizeof(data_key));
	gcry_check_version(NULL); /* the first call sets the library up */
	(*out)->own = context_new(*out);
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
	gcry_cipher_close(c->own); /* which wipes it */
	while (c->spare_count)
		gcry_cipher_close(c->spares[--c->spare_count]);
	explicit_bzero(c->key, sizeof(c->key));
	rt_bufpool_free(c->buffers);
	free(c);
}

/* Sectors of one block. `out` may be `in`. */
static void block_run(gcry_cipher_hd_t ctx, typeof(gcry_cipher_encrypt) *run, uint8_t *out, const uint8_t *in,
		      uint64_t offset_bytes, uint64_t len_bytes)
{
	uint8_t tweak[TWEAK_BYTES] = {0}, block[POOL_BLOCK_BYTES];
	size_t lead_bytes = offset_bytes % POOL_BLOCK_BYTES;
	assert(len_bytes && lead_bytes + len_bytes <= POOL_BLOCK_BYTES);
	memcpy(tweak, le64_of(offset_bytes / POOL_BLOCK_BYTES).b, sizeof(le64));
	/* The library starts only at the beginning of a unit, so filler brings it to the right place. */
	if (lead_bytes) {
		memset(block, 0, lead_bytes);
		memcpy(block + lead_bytes, in, len_bytes);
	}
	if (gcry_cipher_setiv(ctx, tweak, sizeof(tweak)) ||
	    run(ctx, lead_bytes ? block : out, lead_bytes + len_bytes, lead_bytes ? block : in,
		lead_bytes + len_bytes))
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
	gcry_cipher_hd_t ctx;
	uint8_t *out;
	const uint8_t *in;
	uint64_t offset_bytes, len_bytes;
};

static void span_encrypt(void *arg)
{
	const struct span *s = arg;
	for (uint64_t at = s->offset_bytes, end = at + s->len_bytes; at < end; at = block_end(at, end))
		block_run(s->ctx, gcry_cipher_encrypt, s->out + (at - s->offset_bytes),
			  s->in + (at - s->offset_bytes), at, block_end(at, end) - at);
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
			block_run(s->ctx, gcry_cipher_decrypt, run, run, at, run_bytes);
		at += run_bytes ? run_bytes : CIPHER_SECTOR_BYTES;
	}
}

/* A worker pays only if the reactor has other requests to go on with. Once the workers have enough, the reactor does its share. */
static void span_run(struct volume_cipher *c, void (*fn)(void *span), struct span s)
{
	assert(c->requests > 0 && c->offloaded <= CIPHER_OFFLOADED_MAX);
	const bool is_large = s.len_bytes >= CIPHER_OFFLOAD_BYTES;
	if (is_large && c->requests == 1)
		fiber_yield(); /* reads that were read ahead never suspend, so each would seem to be alone */
	if (!is_large || c->requests == 1 || c->offloaded == CIPHER_OFFLOADED_MAX) {
		s.ctx = c->own;
		fn(&s);
		return;
	}
	s.ctx = c->spare_count ? c->spares[--c->spare_count] : context_new(c);
	c->offloaded++;
	rt_offload_request(fn, &s);
	c->offloaded--;
	assert(c->spare_count < ARRAY_COUNT(c->spares));
	c->spares[c->spare_count++] = s.ctx;
}

void volume_cipher_decrypt(struct volume_cipher *c, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	RT_VISIT(c->rt);
	span_decrypt(&(struct span){c->own, data, data, offset_bytes, len_bytes});
}

int volume_cipher_read(struct volume_cipher *c, void *data, uint64_t offset_bytes, uint64_t len_bytes,
		       int (*load)(void *ctx, void *data, uint64_t offset_bytes, uint64_t len_bytes),
		       void *ctx)
{
	RT_VISIT(c->rt);
	c->requests++;
	int err = load(ctx, data, offset_bytes, len_bytes);
	if (!err)
		span_run(c, span_decrypt, (struct span){NULL, data, data, offset_bytes, len_bytes});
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
		span_run(c, span_encrypt, (struct span){NULL, buffer, plain, piece, piece_bytes});
		err = store(ctx, buffer, piece, piece_bytes);
	}
	c->requests--;
	rt_buf_put(c->buffers, buffer, buffer_bytes);
	return err;
}
