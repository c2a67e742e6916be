/*
 * guard.h: lets people in who ask from elsewhere, or not. It runs on the threads that read requests, so that who is not let in costs the reactor, and
 * whoever is served by it, nothing.
 *
 * Who shows wrong tokens is not heard any more for a while: ten may be wrong at once, and then one every six seconds, by address (of IPv6: by
 * the network, 64 bits). Until then the right one is not heard either, or it would be found by trying.
 *
 * Nothing here locks, suspends, or reads a clock: http_server.c does.
 */
#ifndef OXBOW_CONTROL_API_GUARD_H
#define OXBOW_CONTROL_API_GUARD_H

#include "control/api/tokens.h"

#define GUARD_WRONG_AT_ONCE 10u
#define GUARD_WRONG_NS	    (6 * NS_PER_S)
#define GUARD_PEERS	    1024u /* addresses remembered; the one that was wrong least lately is forgotten */

/* A link or a session that does not come from single sign-on has this and its maker as its `user`: "made by token ci". */
#define MAKER_PREFIX "made by "

static inline bool user_is_maker(const char *user)
{
	return strncmp(user, MAKER_PREFIX, strlen(MAKER_PREFIX)) == 0;
}

static inline bool token_is_of_sso(const struct token *token)
{
	return *token->user && !user_is_maker(token->user);
}

struct guard_peer {
	uint64_t address, due_ns;
};

struct guard {
	struct tokens tokens;
	struct guard_peer peers[GUARD_PEERS];
};

enum guard_answer {
	GUARD_PASSES,
	GUARD_NOBODY,  /* no token, or one that has ended and is not worth another event */
	GUARD_UNKNOWN, /* a wrong one */
	GUARD_LATER,   /* too many were wrong */
	GUARD_JWT,     /* it looks like the identity provider's: api_jwt_prove decides */
};

/* In place of those it had; the table is copied. */
void guard_tokens(struct guard *g, const struct tokens *tokens);
/* `authorization` is the header, or NULL. `address` is any number that stands for where it comes from. Fills `out` if it passes. */
enum guard_answer guard_ask(struct guard *g, uint64_t address, const char *authorization, uint64_t wall_ns,
			    uint64_t now_ns, struct api_caller *out);

/* Forged JWTs and failed logins are limited in the same way, and apart from wrong tokens. */
void guard_sso_failed(struct guard *g, uint64_t address, uint64_t now_ns);
bool guard_sso_has_to_wait(struct guard *g, uint64_t address, uint64_t now_ns);

#endif
