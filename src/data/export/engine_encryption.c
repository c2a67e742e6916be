/* engine_encryption.c: the requests of a handle on an encrypted volume. Only reads and writes differ. See engine_encryption.h. */
#include "data/export/engine_encryption.h"

#include "data/export/engine_internal.h"

void engines_keyring_set(struct engines *set, const struct keyring *ring)
{
	set->keyring = *ring;
}

const struct keyring *engines_keyring(const struct engines *set)
{
	return &set->keyring;
}

int engine_cipher_get(struct engines *set, const struct engine_target *t, struct volume_cipher **out)
{
	struct volume_info info;
	const struct engine *e;
	*out = NULL;
	if (t->mirror) {
		*out = volume_cipher_get(t->mirror->cipher);
		return 0;
	}
	int err = volume_get(t->pool, &t->volume_id, &info);
	if (err || !volume_key_is_set(&info.key))
		return err;
	list_for_each (e, &set->open, link) {
		if (e->target.pool == t->pool && uuid_equal(&e->target.volume_id, &t->volume_id)) {
			assert(e->cipher); /* V18 */
			*out = volume_cipher_get(e->cipher);
			return 0;
		}
	}
	return volume_cipher_new(pool_reactor(t->pool), &set->keyring, &info.key, out);
}

int engines_cipher_get(struct engines *set, const struct uuid *volume_id, struct volume_cipher **out)
{
	struct engine_target target;
	*out = NULL;
	int err = engine_resolve_volume(set, volume_id, &target);
	return err ? err : engine_cipher_get(set, &target, out);
}

/* ---- requests ---- */

/* Looked up for each call, because a local volume may become a replicated one while a write waits for its buffer. */
static const struct engine_ops *below(const struct engine *e)
{
	return engine_target_ops(&e->target);
}

static int ciphertext_load(void *e, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	return below(e)->read(e, data, offset_bytes, len_bytes);
}

static int encrypted_read(struct engine *e, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	return volume_cipher_read(e->cipher, data, offset_bytes, len_bytes, ciphertext_load, e);
}

struct write {
	struct engine *e;
	unsigned vol_flags;
};

static int ciphertext_store(void *ctx, const void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	const struct write *w = ctx;
	return below(w->e)->write(w->e, data, offset_bytes, len_bytes, w->vol_flags);
}

static int encrypted_write(struct engine *e, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
			   unsigned vol_flags)
{
	return volume_cipher_write(e->cipher, data, offset_bytes, len_bytes, ciphertext_store,
				   &(struct write){e, vol_flags});
}

static int encrypted_open(struct engine *e)
{
	return below(e)->open(e);
}

static void encrypted_close(struct engine *e)
{
	below(e)->close(e);
}

static int encrypted_wait(struct engine *e, uint64_t deadline_ns)
{
	return below(e)->wait(e, deadline_ns);
}

static const struct vol_info *encrypted_info(struct engine *e)
{
	return below(e)->info(e);
}

static int encrypted_zero(struct engine *e, uint64_t offset_bytes, uint64_t len_bytes, unsigned vol_flags)
{
	return below(e)->zero(e, offset_bytes, len_bytes, vol_flags);
}

static int encrypted_trim(struct engine *e, uint64_t offset_bytes, uint64_t len_bytes)
{
	return below(e)->trim(e, offset_bytes, len_bytes);
}

static int encrypted_flush(struct engine *e)
{
	return below(e)->flush(e);
}

static int encrypted_extents(struct engine *e, const char *since_snapshot, uint64_t offset_bytes,
			     uint64_t len_bytes, struct vol_extent *extents, size_t max_extents,
			     size_t *extent_count)
{
	return below(e)->extents(e, since_snapshot, offset_bytes, len_bytes, extents, max_extents,
				 extent_count);
}

static void encrypted_snapshot_walk(const struct engine *e, bool (*fn)(void *ctx, const char *snapshot),
				    void *ctx)
{
	below(e)->snapshot_walk(e, fn, ctx);
}

const struct engine_ops engine_encrypted_ops = {
	.open = encrypted_open,
	.close = encrypted_close,
	.wait = encrypted_wait,
	.info = encrypted_info,
	.read = encrypted_read,
	.write = encrypted_write,
	.zero = encrypted_zero,
	.trim = encrypted_trim,
	.flush = encrypted_flush,
	.extents = encrypted_extents,
	.snapshot_walk = encrypted_snapshot_walk,
};
