/*
 * api_tokens.c: tokens made, listed and taken away. A change is in the file before it counts, and counts for who asks next; what was asked before
 * goes on.
 */
#include "control/api/route.h"

#include "base/log.h"

#include <stdio.h>

int api_tokens_open(struct api *api, const struct api_token_store *store)
{
	char *text = NULL;
	int err = store->load(store->ctx, &text);
	if (err == OXE_NOENT)
		err = 0;
	else if (!err)
		err = tokens_parse(text, &api->tokens);
	free(text);
	if (err) { /* the file is not written over, and nobody gets in by it */
		LOG_ERROR("api.tokens_unreadable",
			  "cannot read the token list: all tokens are refused until the file is repaired or "
			  "moved away and the daemon is restarted",
			  F_ERR(err));
		return err;
	}
	api->token_store = store;
	store->changed(store->ctx, &api->tokens);
	return 0;
}

static struct js *show_token(const struct token *t)
{
	struct js *o = js_object();
	js_set_text(o, "name", t->name);
	js_set_text(o, "role", api_role_name(t->role));
	js_set_time(o, "created", t->created_wall_ns);
	js_set_time(o, "expires", t->expires_wall_ns);
	return o;
}

int tokens_list(struct call *c)
{
	struct js *list = js_array();
	for (size_t i = 0; i < c->api->tokens.count; i++)
		js_push(list, show_token(&c->api->tokens.list[i]));
	c->result = js_object();
	js_set(c->result, "tokens", list);
	return 0;
}

static int cannot(struct call *c, int err, const char *message, const char *hint)
{
	snprintf(c->why.message, sizeof(c->why.message), "%s", message);
	snprintf(c->why.hint, sizeof(c->why.hint), "%s", hint);
	return err;
}

/* Takes `next`, which is `now` with a change. */
static int tokens_become(struct call *c, struct tokens *next)
{
	struct api *api = c->api;
	const struct api_token_store *store = api->token_store;
	char *text = tokens_print(next);
	int err = store->save(store->ctx, text);
	free(text);
	if (err) {
		tokens_free(next);
		return cannot(c, err, "cannot write the token list",
			      "check for free space in the data directory");
	}
	tokens_free(&api->tokens);
	api->tokens = *next;
	store->changed(store->ctx, &api->tokens);
	return 0;
}

static int token_from(struct call *c, struct token *out)
{
	uint64_t now_ns = rt_wall_ns(node_rt(c->api->node)), expires_s = arg_number(c, "expires_s", 0);
	if (!node_name_is_valid(param(c, 0)))
		return cannot(c, OXE_INVAL, "invalid token name",
			      "use 1 to 63 characters from [A-Za-z0-9._-], not starting with . or -");
	if (api_role_parse(arg_text(c, "role"), &out->role) != 0)
		return cannot(c, OXE_INVAL, "\"role\" must be read, operate or admin", "");
	if (expires_s > 100 * UINT64_C(366) * 86400)
		return cannot(c, OXE_INVAL, "\"expires_s\" exceeds 100 years",
			      "omit it for a token that never expires");
	snprintf(out->name, sizeof(out->name), "%s", param(c, 0));
	out->created_wall_ns = now_ns;
	out->expires_wall_ns = expires_s ? now_ns + expires_s * NS_PER_S : 0;
	return 0;
}

static int token_add(struct call *c, struct token *token)
{
	uint8_t secret[TOKEN_SECRET_BYTES];
	char text[TOKEN_TEXT_SIZE];
	struct tokens next;
	tokens_copy(&c->api->tokens, &next);
	size_t before = next.count;
	rt_random(node_rt(c->api->node), secret, sizeof(secret));
	token_make(token, secret, text);
	explicit_bzero(secret, sizeof(secret));
	int err = tokens_put(&next, token);
	if (err) {
		tokens_free(&next);
		return cannot(c, err, "the maximum number of tokens is reached",
			      "revoke unused tokens; see 'oxbow token list'");
	}
	c->status = next.count > before ? 201 : 200;
	err = tokens_become(c, &next);
	if (!err) {
		c->result = show_token(token);
		js_set_text(c->result, "token", text);
		c->is_secret = true;
	}
	explicit_bzero(text, sizeof(text));
	return err;
}

/* Again, it is another secret, and the one before is good for nothing: whoever lost the answer asks once more. */
int token_put(struct call *c)
{
	struct token token = {0};
	if (!c->api->token_store)
		return cannot(c, OXE_NOTREADY, "the token list could not be read", "see the daemon's log");
	int err = token_from(c, &token);
	if (err)
		return err;
	fmutex_lock(&c->api->tokens_change);
	err = token_add(c, &token);
	fmutex_unlock(&c->api->tokens_change);
	return err;
}

static int token_take(struct call *c)
{
	struct tokens next;
	tokens_copy(&c->api->tokens, &next);
	if (tokens_remove(&next, param(c, 0)))
		return tokens_become(c, &next);
	tokens_free(&next);
	return cannot(c, OXE_NOENT, "no such token", "see 'oxbow token list'");
}

int token_delete(struct call *c)
{
	c->status = 204;
	if (!c->api->token_store)
		return cannot(c, OXE_NOTREADY, "the token list could not be read", "see the daemon's log");
	fmutex_lock(&c->api->tokens_change);
	int err = token_take(c);
	fmutex_unlock(&c->api->tokens_change);
	return err;
}
