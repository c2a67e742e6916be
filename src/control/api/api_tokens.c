/*
 * api_tokens.c: tokens made, listed and taken away. A change is in the file before it counts, and counts for who asks next. A request that was
 * made before goes on, but a token's event streams, login links and sessions end with it.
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
	tokens_remove_orphans(&api->tokens);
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

int tokens_usable(struct call *c)
{
	return c->api->token_store
		       ? 0
		       : cannot(c, OXE_NOTREADY, "the token list could not be read", "see the daemon's log");
}

void tokens_publish(struct api *api)
{
	struct tokens all;
	tokens_copy(&api->tokens, &all);
	for (size_t i = 0; i < LOGIN_LINKS_MAX; i++)
		if (*api->links[i].code.name && tokens_put(&all, &api->links[i].code) != 0)
			break; /* no session could be stored either */
	tokens_remove_orphans(&all);
	api->token_store->changed(api->token_store->ctx, &all);
	tokens_free(&all);
}

/* Takes `next`, which is `now` with a change. */
static int tokens_become(struct call *c, struct tokens *next)
{
	struct api *api = c->api;
	const struct api_token_store *store = api->token_store;
	tokens_remove_orphans(next);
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
	tokens_publish(api);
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

int token_add(struct call *c, struct token *token)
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
	int err = tokens_usable(c);
	if (!err)
		err = token_from(c, &token);
	if (err)
		return err;
	fmutex_lock(&c->api->tokens_change);
	err = token_add(c, &token);
	fmutex_unlock(&c->api->tokens_change);
	return err;
}

int token_remove(struct call *c, const char *name)
{
	struct tokens next;
	int err = tokens_usable(c);
	if (err)
		return err;
	fmutex_lock(&c->api->tokens_change);
	tokens_copy(&c->api->tokens, &next);
	if (tokens_remove(&next, name)) {
		err = tokens_become(c, &next);
	} else {
		tokens_free(&next);
		err = cannot(c, OXE_NOENT, "no such token", "see 'oxbow token list'");
	}
	fmutex_unlock(&c->api->tokens_change);
	return err;
}

int token_delete(struct call *c)
{
	return result_none(c, token_remove(c, param(c, 0)));
}
