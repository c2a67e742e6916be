/*
 * volume_cipher.h: encrypts and decrypts one volume's data with AES-256-XTS (docs/internals/format.md, "Encryption").
 *
 * The data unit is the 4 KiB block, and the tweak is its number. XTS treats each 16 bytes of a unit alone, so a sector is written without reading
 * its neighbours. A sector that is stored as zeroes reads as zeroes, so holes, trims and zeroes pass unchanged.
 *
 *   who owns memory   it is counted; the last volume_cipher_put wipes the key
 *   which reactor     that of `rt`; reads and writes suspend. A large one that is not alone is ciphered by a worker (rt/bulk.h)
 *   bounds            32 MiB of ciphertext in flight. Each volume has its own, so one that hangs holds up no other
 */
#ifndef OXBOW_DATA_EXPORT_VOLUME_CIPHER_H
#define OXBOW_DATA_EXPORT_VOLUME_CIPHER_H

#include "data/export/keyring.h"

#define CIPHER_SECTOR_BYTES  512u
#define CIPHER_OFFLOAD_BYTES (64 * KiB) /* less is done sooner than a worker wakes */
#define CIPHER_OFFLOADED_MAX 8u		/* of one volume */

struct volume_cipher;

/* *out is NULL for a volume that is not encrypted. OXE_NOKEY. */
OX_CHECKED int volume_cipher_new(struct rt *rt, const struct keyring *ring, const struct volume_key *key,
				 struct volume_cipher **out);
/* NULL is harmless to both. */
struct volume_cipher *volume_cipher_get(struct volume_cipher *c);
void volume_cipher_put(struct volume_cipher *c);

/* In place, of whole sectors that were read at this offset. */
void volume_cipher_decrypt(struct volume_cipher *c, void *data, uint64_t offset_bytes, uint64_t len_bytes);
/* Decrypts what `load` reads, unless that fails. */
OX_CHECKED int volume_cipher_read(
	struct volume_cipher *c, void *data, uint64_t offset_bytes, uint64_t len_bytes,
	int (*load)(void *ctx, void *data, uint64_t offset_bytes, uint64_t len_bytes), void *ctx);
/* Hands the ciphertext to `store` in pieces of up to 1 MiB, until one fails. OXE_ALIGN unless it is whole sectors. */
OX_CHECKED int volume_cipher_write(
	struct volume_cipher *c, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
	int (*store)(void *ctx, const void *data, uint64_t offset_bytes, uint64_t len_bytes), void *ctx);

#endif
