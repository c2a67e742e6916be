/* guard.c: who is let in from elsewhere. See guard.h. */
#include "control/api/guard.h"

#include <stdio.h>
#include <strings.h>

/* Each address has three counts, under three numbers. */
#define ENDED_MASK UINT64_C(0x5555555555555555)
#define SSO_MASK   UINT64_C(0xaaaaaaaaaaaaaaaa)

void guard_tokens(struct guard *g, const struct tokens *tokens)
{
	tokens_free(&g->tokens);
	tokens_copy(tokens, &g->tokens);
}

/* The entry of this address, or the one that matters least. */
static struct guard_peer *peer_of(struct guard *g, uint64_t address)
{
	struct guard_peer *least = &g->peers[0];
	for (size_t i = 0; i < GUARD_PEERS; i++) {
		if (g->peers[i].due_ns && g->peers[i].address == address)
			return &g->peers[i];
		if (g->peers[i].due_ns < least->due_ns)
			least = &g->peers[i];
	}
	return least;
}

static void wrong_count(struct guard *g, uint64_t address, uint64_t now_ns)
{
	struct guard_peer *p = peer_of(g, address);
	uint64_t saved_ns = (GUARD_WRONG_AT_ONCE - 1) * GUARD_WRONG_NS;
	uint64_t full_ns = now_ns > saved_ns ? now_ns - saved_ns : 0;
	uint64_t due_ns = p->address == address ? u64_max(p->due_ns, full_ns) : full_ns;
	*p = (struct guard_peer){address, due_ns + GUARD_WRONG_NS};
}

static bool has_to_wait(struct guard *g, uint64_t address, uint64_t now_ns)
{
	const struct guard_peer *p = peer_of(g, address);
	return p->address == address && p->due_ns > now_ns;
}

void guard_sso_failed(struct guard *g, uint64_t address, uint64_t now_ns)
{
	wrong_count(g, address ^ SSO_MASK, now_ns);
}

bool guard_sso_has_to_wait(struct guard *g, uint64_t address, uint64_t now_ns)
{
	return has_to_wait(g, address ^ SSO_MASK, now_ns);
}

/* JSON in base64, and three parts. */
static bool is_like_jwt(const char *text)
{
	return strncmp(text, "ey", 2) == 0 && strchr(text, '.') != strrchr(text, '.');
}

enum guard_answer guard_ask(struct guard *g, uint64_t address, const char *authorization, uint64_t wall_ns,
			    uint64_t now_ns, struct api_caller *out)
{
	const struct token *token = NULL;
	if (!authorization)
		return GUARD_NOBODY;
	if (strncasecmp(authorization, "Bearer ", 7) == 0) {
		token = tokens_by_text(&g->tokens, authorization + 7);
		if (!token && is_like_jwt(authorization + 7))
			return guard_sso_has_to_wait(g, address, now_ns) ? GUARD_LATER : GUARD_JWT;
	}
	if (has_to_wait(g, address, now_ns))
		return GUARD_LATER;
	if (!token || !token_is_valid(token, wall_ns)) {
		/* A token that has ended is no guess, and must not shut out others behind the same proxy. It is counted only to bound the log. */
		const bool has_ended = token || strncasecmp(authorization, "Bearer " SESSION_PREFIX,
							    strlen("Bearer " SESSION_PREFIX)) == 0;
		if (has_ended && has_to_wait(g, address ^ ENDED_MASK, now_ns))
			return GUARD_NOBODY;
		wrong_count(g, has_ended ? address ^ ENDED_MASK : address, now_ns);
		return GUARD_UNKNOWN;
	}
	out->role = token->is_link ? API_NOBODY : token->role;
	if (token_is_of_sso(token))
		snprintf(out->name, sizeof(out->name), "user %s", token->user);
	else
		snprintf(out->name, sizeof(out->name), "token %s%s%s", token->name, *token->user ? ", " : "",
			 token->user);
	snprintf(out->user, sizeof(out->user), "%s", token_is_of_sso(token) ? token->user : "");
	memcpy(out->token, token->name, sizeof(out->token));
	out->token_id = token_id(token);
	return GUARD_PASSES;
}
