/*
 * tokens.h: who may ask the API from elsewhere, and what each may do: a name, a role, and a digest of the token's text.
 *
 *     text       NAME.SECRET, the secret being 32 random bytes in hex. It is told once, when it is made, and kept nowhere
 *     kept as    {"format": 1, "tokens": [{"name", "role", "digest", "created_wall_ns", "expires_wall_ns"}]}, and "parent" in a session
 *
 * Nothing here suspends or locks: the reactor has one table, and the threads that let people in have a copy (guard.h).
 */
#ifndef OXBOW_CONTROL_API_TOKENS_H
#define OXBOW_CONTROL_API_TOKENS_H

#include "control/api/api.h"
#include "control/api/digest.h"

#define TOKENS_MAX	   1000
#define TOKEN_SECRET_BYTES 32
#define TOKEN_TEXT_SIZE	   (POOL_NAME_MAX + 1 + 2 * TOKEN_SECRET_BYTES + 1) /* with the NUL */

struct token {
	char name[POOL_NAME_MAX + 1];
	enum api_role role;
	uint8_t digest[DIGEST_BYTES];
	uint64_t created_wall_ns, expires_wall_ns; /* 0: it does not expire */
	uint64_t
		parent_id; /* of a login link or a session: the token that it came from, and ends with; 0: none */
};

struct tokens {
	struct token *list;
	size_t count;
};

void tokens_free(struct tokens *t);
void tokens_copy(const struct tokens *from, struct tokens *to); /* `to` is empty */

/* Text of a file, to be free()d. */
char *tokens_print(const struct tokens *t);
/* OXE_CORRUPT, OXE_VERSION: and `out` is empty. */
OX_CHECKED int tokens_parse(const char *text, struct tokens *out);

/* One with a new secret, whose text is told here alone. */
void token_make(struct token *token, const uint8_t secret[TOKEN_SECRET_BYTES], char text[TOKEN_TEXT_SIZE]);
/* In place of the one of that name. OXE_BUSY: there are TOKENS_MAX. */
OX_CHECKED int tokens_put(struct tokens *t, const struct token *token);
bool tokens_remove(struct tokens *t, const char *name); /* false: there is none */
/* Removes those whose parent is not there, and theirs in turn. */
void tokens_remove_orphans(struct tokens *t);
/* Never 0. It comes from the digest, so a new secret makes a new id. */
uint64_t token_id(const struct token *token);
/* NULL: it was revoked or replaced, or has expired. */
const struct token *tokens_by_id(const struct tokens *t, uint64_t id, uint64_t wall_ns);
/* Whose text is this? NULL: nobody's, or not any more. Takes as long for a wrong secret as for a right one. */
const struct token *tokens_find(const struct tokens *t, const char *text, uint64_t wall_ns);

#endif
