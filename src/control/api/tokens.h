/*
 * tokens.h: a table of API tokens, console sessions and login links, each known by the digest of its text.
 *
 *     text       NAME.SECRET, the secret being 32 random bytes in hex. It is told once, when it is made, and kept nowhere
 *     kept as    {"format": 2, "cluster", "lacks_revocations", "tokens": [TOKEN]}
 *     TOKEN      {"name", "role", "digest", "created_wall_ns", "expires_wall_ns", "parent", "node", "user", "is_link", "is_revoked", "is_shared",
 *                "is_from_before_join", "is_of_join_token", "volumes"}
 *
 * A token changes only once, from valid to revoked, and stays in the table until after it has expired. So tables can be merged in any order, and
 * an old one never brings a revoked token back. Several tokens may have one name.
 *
 * Nothing here suspends or locks: the reactor has one table, and the threads that let people in have a copy (guard.h).
 */
#ifndef OXBOW_CONTROL_API_TOKENS_H
#define OXBOW_CONTROL_API_TOKENS_H

#include "control/api/api.h"
#include "control/api/digest.h"
#include "control/js.h"

#define TOKENS_MAX	   1000u /* valid ones; no further one is made */
#define TOKENS_REVOKED_MAX 2000u /* beyond it, those are forgotten that would expire first */
#define TOKENS_HELD_MAX	   8000u /* of all kinds, with those that joining nodes bring */
/* An expired token is removed after this much monotonic time, because the wall clock may be wrong for a while. */
#define TOKENS_EXPIRED_KEPT_NS (65 * 60 * NS_PER_S)
#define TOKENS_CROWDED	       4000u	  /* in a table of more, it is removed at once */
#define SESSION_PREFIX	       "console-" /* of a session's name */
#define TOKEN_VOLUMES_MAX      32u
#define TOKEN_SECRET_BYTES     32
#define TOKEN_TEXT_SIZE	       (POOL_NAME_MAX + 1 + 2 * TOKEN_SECRET_BYTES + 1) /* with the NUL */

struct token {
	char name[POOL_NAME_MAX + 1];
	char user[API_USER_SIZE]; /* of a session that began with single sign-on; else "" */
	enum api_role role;	  /* of a login link: that of the session that it starts */
	uint8_t digest[DIGEST_BYTES];
	uint64_t created_wall_ns, expires_wall_ns; /* 0: it does not expire */
	uint64_t
		parent_id; /* of a login link or a session: the token that it came from, and ends with; 0: none */
	struct uuid
		node_id; /* that made it; nil: not known, and this one unless the metastore says otherwise */
	bool is_link, is_revoked;
	bool is_of_join_token;	  /* it was made with one, directly or through other tokens */
	bool is_shared;		  /* the metastore has had it in this state */
	bool is_from_before_join; /* this node had it before it joined a cluster, and keeps it when it leaves */
	uint64_t remove_ns;	  /* monotonic, and not stored; 0: it was not seen expired */
	uint32_t volume_count;	  /* not 0 exactly if its role is API_ATTACH */
	struct uuid volume_ids[TOKEN_VOLUMES_MAX];
};

struct tokens {
	struct token *list; /* sorted by digest, none twice */
	size_t count;
	struct uuid cluster_id; /* whose tokens these are; nil: the node has joined none */
	bool lacks_revocations; /* so a token of this node that only the metastore has was revoked */
};

void tokens_free(struct tokens *t);
void tokens_copy(const struct tokens *from, struct tokens *to); /* `to` is empty */

/* As api_role_parse, and "attach". */
OX_CHECKED int token_role_parse(const char *name, enum api_role *out);
struct js *token_volumes_encode(const struct token *token); /* an array of UUIDs */
struct js *token_encode(const struct token *token);
OX_CHECKED int token_decode(const struct js *value, struct token *out); /* OXE_CORRUPT */
/* Text of a file, to be free()d. */
char *tokens_print(const struct tokens *t);
/* OXE_CORRUPT, OXE_VERSION: and `out` is empty. */
OX_CHECKED int tokens_parse(const char *text, struct tokens *out);

/* One with a new secret, whose text is told here alone. */
void token_make(struct token *token, const uint8_t secret[TOKEN_SECRET_BYTES], char text[TOKEN_TEXT_SIZE]);
/* Never 0. It comes from the digest, so a new secret makes a new id. */
uint64_t token_id(const struct token *token);
bool token_is_valid(const struct token *token, uint64_t wall_ns);
void token_set_revoked(struct token *token);

/* Adds it, or merges it with the one of its digest. OXE_BUSY: there are TOKENS_HELD_MAX. */
OX_CHECKED int tokens_put(struct tokens *t, const struct token *token);
/* All of that name. False: none was valid, and the metastore has heard of all earlier revocations of that name. */
bool tokens_revoke(struct tokens *t, const char *name);
/* Revokes what came from a revoked token, and removes what has long expired or exceeds TOKENS_REVOKED_MAX. */
void tokens_tidy(struct tokens *t, uint64_t wall_ns, uint64_t now_ns);

/* In any state. NULL: there is none. */
struct token *tokens_by_digest(const struct tokens *t, const uint8_t digest[DIGEST_BYTES]);
struct token *tokens_by_text(const struct tokens *t, const char *text);
/* NULL: it was revoked or replaced, or has expired. */
const struct token *tokens_by_id(const struct tokens *t, uint64_t id, uint64_t wall_ns);
const struct token *tokens_find(const struct tokens *t, const char *text, uint64_t wall_ns);

#endif
