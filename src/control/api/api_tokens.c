/*
 * api_tokens.c: tokens made, listed and revoked; token_sharing.c takes them to the other nodes. A request that was made before a revocation goes on,
 * but a token's event streams, login links and sessions end with it.
 */
#include "control/api/route.h"

#include "base/log.h"
#include "control/cluster/ticket.h"
#include "control/record/record.h"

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
	tokens_tidy(&api->tokens, 0, 0); /* the clock may not be set yet */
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
	js_set_text(o, "user", *t->user ? t->user : NULL);
	if (t->volume_count)
		js_set(o, "volumes", token_volumes_encode(t));
	return o;
}

static bool is_valid_now(const struct call *c, const struct token *token)
{
	return token_is_valid(token, rt_wall_ns(node_rt(c->api->node)));
}

static int by_age(const void *a_arg, const void *b_arg)
{
	const struct token *a = a_arg, *b = b_arg;
	if (a->created_wall_ns != b->created_wall_ns)
		return a->created_wall_ns < b->created_wall_ns ? -1 : 1;
	return memcmp(a->digest, b->digest, DIGEST_BYTES);
}

int tokens_list(struct call *c)
{
	struct tokens all;
	struct js *list = js_array();
	tokens_catch_up(c->api);
	tokens_copy(&c->api->tokens, &all);
	qsort(all.list, all.count, sizeof(*all.list), by_age);
	for (size_t i = 0; i < all.count; i++)
		if (!all.list[i].is_link && is_valid_now(c, &all.list[i]))
			js_push(list, show_token(&all.list[i]));
	tokens_free(&all);
	result_list(c, "tokens", list);
	return 0;
}

static int cannot(struct call *c, int err, const char *message, const char *hint)
{
	snprintf(c->why.message, sizeof(c->why.message), "%s", message);
	snprintf(c->why.hint, sizeof(c->why.hint), "%s", hint);
	return err;
}

static int token_from(struct call *c, struct token *out)
{
	uint64_t now_ns = rt_wall_ns(node_rt(c->api->node)), expires_s = arg_number(c, "expires_s", 0);
	if (!node_name_is_valid(param(c, 0)))
		return cannot(c, OXE_INVAL, "invalid token name",
			      "use 1 to 63 characters from [A-Za-z0-9._-], not starting with . or -");
	if (token_role_parse(arg_text(c, "role"), &out->role) != 0)
		return cannot(c, OXE_INVAL, "\"role\" must be read, operate or admin, or attach", "");
	if ((out->role == API_ATTACH) != arg_is_set(c, "volumes"))
		return cannot(c, OXE_INVAL, "the role attach needs volumes, and no other role takes them",
			      "use 'oxbow token create NAME --role attach --volume VOLUME'");
	if (js_length(c->refs) > TOKEN_VOLUMES_MAX)
		return why_set(&c->why, OXE_INVAL, "a token can have at most %u volumes", TOKEN_VOLUMES_MAX);
	if (expires_s > 100 * UINT64_C(366) * 86400)
		return cannot(c, OXE_INVAL, "\"expires_s\" exceeds 100 years",
			      "omit it for a token that never expires");
	snprintf(out->name, sizeof(out->name), "%s", param(c, 0));
	out->created_wall_ns = now_ns;
	out->expires_wall_ns = expires_s ? now_ns + expires_s * NS_PER_S : 0;
	return out->role == API_ATTACH ? attach_role_volumes_take(c, out) : 0;
}

static bool comes_from_join_token(const struct token *token)
{
	const char *id = token->name + strlen(JOIN_TOKEN_START);
	return token->is_of_join_token ||
	       (strncmp(token->name, JOIN_TOKEN_START, strlen(JOIN_TOKEN_START)) == 0 && strlen(id) == 8 &&
		strspn(id, "0123456789abcdef") == 8);
}

int token_add(struct call *c, struct tokens *next, struct token *token)
{
	struct rt *rt = node_rt(c->api->node);
	uint8_t secret[TOKEN_SECRET_BYTES];
	char text[TOKEN_TEXT_SIZE];
	size_t valid = 0;
	bool is_everywhere;
	const uint64_t maker_id = c->request->caller ? c->request->caller->token_id : 0;
	for (const struct token *t = next->list; t < next->list + next->count; t++) {
		valid += is_valid_now(c, t) && !t->is_link;
		if (token_id(t) == maker_id || token_id(t) == token->parent_id)
			token->is_of_join_token |= comes_from_join_token(t);
	}
	assert(token->created_wall_ns); /* from the same reading of the clock as its expiry */
	token->node_id = *node_id(c->api->node);
	rt_random(rt, secret, sizeof(secret));
	token_make(token, secret, text);
	explicit_bzero(secret, sizeof(secret));
	int err = valid < TOKENS_MAX ? tokens_put(next, token) : OXE_BUSY;
	if (err)
		cannot(c, err, "the maximum number of tokens is reached",
		       "revoke unused tokens; see 'oxbow token list'");
	err = tokens_change_end(c, next, err, &is_everywhere);
	if (!err) {
		c->result = token->is_link ? js_object() : show_token(token);
		js_set_text(c->result, token->is_link ? "code" : "token", text);
		c->is_secret = true;
	}
	if (!err && !is_everywhere)
		result_warn(c,
			    "the metastore is unavailable, so some nodes learn of this only when it is back");
	explicit_bzero(text, sizeof(text));
	return err;
}

/* A new token does not end with the caller's, so the caller's must be known to be valid. */
static int maker_check(struct call *c, const struct tokens *table)
{
	const uint64_t id = c->request->caller->token_id;
	if (id && elsewhere_is_unknown(c->api))
		return cannot(c, OXE_NOTREADY,
			      "this node has not read the metastore yet, and cannot tell whether your token "
			      "was revoked",
			      "use another node, or this node's unix socket");
	if (id && !tokens_by_id(table, id, rt_wall_ns(node_rt(c->api->node))))
		return cannot(c, OXE_PERM, "your token was revoked, or has expired", "");
	return 0;
}

/* Scripts make a token of one name on each node, and expect all of them to work. */
static bool is_of_other_node(const struct node *n, const struct token *token)
{
	return !uuid_is_nil(&token->node_id) && !uuid_equal(&token->node_id, node_id(n)) &&
	       (!node_facts(n) || facts_node(node_facts(n), &token->node_id));
}

/* Again on this node, it is another secret, and the one before is good for nothing: whoever lost the answer asks once more. */
int token_put(struct call *c)
{
	struct token token = {0};
	struct tokens next;
	int err = token_from(c, &token);
	if (!err)
		err = tokens_change_begin(c, &next);
	if (err)
		return err;
	bool is_everywhere, has_namesakes = false;
	if ((err = maker_check(c, &next)) != 0)
		return tokens_change_end(c, &next, err, &is_everywhere);
	c->status = 201;
	for (struct token *old = next.list; old < next.list + next.count; old++) {
		if (strcmp(old->name, token.name) != 0)
			continue;
		if (is_of_other_node(c->api->node, old)) {
			has_namesakes |= is_valid_now(c, old);
			continue;
		}
		c->status = is_valid_now(c, old) ? 200 : c->status;
		token_set_revoked(old);
	}
	err = token_add(c, &next, &token);
	if (!err && has_namesakes)
		result_warn(c,
			    "tokens named %s that were created on other nodes stay valid; "
			    "'oxbow token revoke %s' ends them all, and this one too",
			    token.name, token.name);
	return err;
}

static int revoke_all(struct call *c, const char *name, struct js *missed)
{
	struct tokens next;
	bool is_everywhere, was_valid = false;
	int err = tokens_change_begin(c, &next);
	if (err)
		return err;
	for (size_t i = 0; i < next.count; i++)
		was_valid |= is_valid_now(c, &next.list[i]) && strcmp(next.list[i].name, name) == 0;
	if (!tokens_revoke(&next, name))
		err = OXE_NOENT;
	err = tokens_change_spread(c, &next, err, &is_everywhere, missed);
	if (!err && !is_everywhere)
		return cannot(
			c, OXE_INDOUBT,
			"the token is revoked on this node and on those that it reaches, but other nodes "
			"accept it until the metastore is back",
			"repeat the command on each node that is cut off; see 'oxbow cluster status'");
	if (err == OXE_NOENT || (!err && !was_valid))
		return cannot(c, OXE_NOENT, "no such token", "see 'oxbow token list'");
	return err;
}

int join_tokens_revoke(struct call *c)
{
	struct tokens next;
	bool is_everywhere;
	int err = tokens_change_begin(c, &next);
	if (err)
		return err;
	for (struct token *t = next.list; t < next.list + next.count; t++)
		if (comes_from_join_token(t))
			token_set_revoked(t);
	err = tokens_change_end(c, &next, 0, &is_everywhere);
	return err || is_everywhere ? err : node_meta_away(c->api->node, &c->why);
}

int token_remove(struct call *c, const char *name)
{
	return revoke_all(c, name, NULL);
}

int token_delete(struct call *c)
{
	struct js *missed = js_array();
	/* Programs that were written for one node expect 204. */
	int err = revoke_all(c, param(c, 0), arg_bool(c, "all") ? missed : NULL);
	if (!err && js_length(missed))
		c->result = js_object();
	for (size_t i = 0; !err && i < js_length(missed); i++)
		result_warn(c,
			    "node %s did not confirm the revocation, and accepts the token until "
			    "it has read the metastore",
			    js_text(js_at(missed, i)));
	js_free(missed);
	return c->result ? 0 : result_none(c, err);
}
