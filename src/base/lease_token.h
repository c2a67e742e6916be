/*
 * lease_token.h: the token that a host shows to use its lease on a volume (docs/attaching.md).
 *
 * A token is a UUID: the generation of the grant, a flag for the mode, and random bits. A host appends it to a name
 * that its protocol carries anyway, the NVMe host NQN or the NBD export name. The kernel repeats that name on every
 * reconnect, so a token stays with the block device that was made under it. It is an identity, not a secret.
 *
 * A device without a lease can have an *unleased* token, which names the lease's generation when the device was made. It grants nothing, and
 * is revoked by any later exclusive lease: the device's caches are outdated then. It has the highest generation.
 */
#ifndef OXBOW_BASE_LEASE_TOKEN_H
#define OXBOW_BASE_LEASE_TOKEN_H

#include "base/bytes.h"
#include "base/uuid.h"

#define LEASE_SUFFIX	 ":lease:"
#define LEASE_SUFFIX_LEN (sizeof(LEASE_SUFFIX) - 1 + UUID_TEXT_LEN)
/* Ends an NBD export name that is the same on every node. The node then supplies the token of its own lease. */
#define LEASE_SUFFIX_NODE LEASE_SUFFIX "node"

enum lease_token_field { LEASE_TOKEN_GENERATION = 0, LEASE_TOKEN_SINCE = 12 }; /* offsets in bytes */

static inline void lease_token_put(struct uuid *token, enum lease_token_field field, uint32_t value)
{
	memcpy(token->b + field, be32_of(value).b, sizeof(be32));
}

static inline uint32_t lease_token_get(const struct uuid *token, enum lease_token_field field)
{
	be32 value;
	memcpy(value.b, token->b + field, sizeof(value));
	return be32_get(value);
}

static inline struct uuid lease_token_make(uint32_t generation, bool is_shared, struct uuid random)
{
	lease_token_put(&random, LEASE_TOKEN_GENERATION, generation);
	random.b[4] = (uint8_t)((random.b[4] & 0xfeu) | is_shared);
	return random;
}

static inline uint32_t lease_token_generation(const struct uuid *token)
{
	return lease_token_get(token, LEASE_TOKEN_GENERATION);
}

static inline bool lease_token_is_shared(const struct uuid *token)
{
	return token->b[4] & 1u;
}

static inline struct uuid lease_token_make_unleased(uint32_t since_generation)
{
	struct uuid token = lease_token_make(UINT32_MAX, false, (struct uuid){0});
	lease_token_put(&token, LEASE_TOKEN_SINCE, since_generation);
	return token;
}

static inline uint32_t lease_token_unleased_since(const struct uuid *token)
{
	return lease_token_get(token, LEASE_TOKEN_SINCE);
}

static inline bool lease_token_is_unleased(const struct uuid *token)
{
	const struct uuid unleased = lease_token_make_unleased(lease_token_unleased_since(token));
	return uuid_equal(token, &unleased);
}

static inline bool lease_token_grants_nothing(const struct uuid *token)
{
	return uuid_is_nil(token) || lease_token_is_unleased(token);
}

/* Linux wants another host identifier for each host NQN, but reservations know a host by its own. So the host applies its unleased token to the
 * identifier, and the target applies it again, which undoes that. */
static inline void lease_token_mask_host_id(const struct uuid *token, uint8_t host_id[16])
{
	for (unsigned i = 0; lease_token_is_unleased(token) && i < 16; i++)
		host_id[i] ^= token->b[i];
}

/* Returns the length of `name` without its suffix. The token is nil if it has none. */
static inline size_t lease_token_split(const char *name, struct uuid *token)
{
	size_t len = strlen(name);
	if (len > LEASE_SUFFIX_LEN &&
	    memcmp(name + len - LEASE_SUFFIX_LEN, LEASE_SUFFIX, sizeof(LEASE_SUFFIX) - 1) == 0 &&
	    uuid_parse(name + len - UUID_TEXT_LEN, token) == 0)
		return len - LEASE_SUFFIX_LEN;
	*token = (struct uuid){0};
	return len;
}

#endif
