/*
 * sessions.c: login links, and the sessions that they start.
 *
 * A link's code is a token without a role, kept only in memory: the guard lets it in, and the one route that it may call exchanges it for a
 * session. A session is an ordinary token that expires, so it survives a restart, and is listed and revoked like any other.
 * Both end with the token that they came from.
 */
#include "control/api/console/routes_console.h"
#include "control/record/record.h"

#include <stdio.h>

#define LINK_NS	       (10 * 60 * NS_PER_S)
#define SESSION_NS     (12 * 3600 * NS_PER_S)
#define SESSION_PREFIX "console-"
#define ID_DIGITS      16

static void name_make(struct api *api, const char *prefix, struct token *token)
{
	uint64_t id;
	rt_random(node_rt(api->node), &id, sizeof(id));
	snprintf(token->name, sizeof(token->name), "%s%0*llx", prefix, ID_DIGITS, (unsigned long long)id);
}

static bool is_session_name(const char *name)
{
	const size_t prefix_bytes = strlen(SESSION_PREFIX);
	return strlen(name) == prefix_bytes + ID_DIGITS && strncmp(name, SESSION_PREFIX, prefix_bytes) == 0 &&
	       strspn(name + prefix_bytes, "0123456789abcdef") == ID_DIGITS;
}

/* Makes `token` end with its parent at the latest. Fails if that has ended since the guard let the request in. */
static int parent_set(struct call *c, struct token *token, uint64_t parent_id)
{
	const struct token *parent =
		tokens_by_id(&c->api->tokens, parent_id, rt_wall_ns(node_rt(c->api->node)));
	if (parent_id && !parent) {
		why_set(&c->why, OXE_PERM, "the token behind this login was revoked, or has expired");
		why_hint(&c->why, "get a new link with 'oxbow ui'");
		return OXE_PERM;
	}
	token->parent_id = parent_id;
	if (parent && parent->expires_wall_ns)
		token->expires_wall_ns = u64_min(token->expires_wall_ns, parent->expires_wall_ns);
	return 0;
}

/* LOGIN_LINKS_MAX: the caller has none. */
static size_t link_index(const struct api *api, const struct api_caller *caller)
{
	size_t i = 0;
	while (i < LOGIN_LINKS_MAX &&
	       !(*caller->token && strcmp(api->links[i].code.name, caller->token) == 0))
		i++;
	return i;
}

bool caller_has_login_link(const struct api *api, const struct api_caller *caller)
{
	return link_index(api, caller) < LOGIN_LINKS_MAX;
}

bool caller_has_session(const struct api *api, const struct api_caller *caller)
{
	(void)api;
	return is_session_name(caller->token);
}

void api_url_add(struct api *api, const char *url)
{
	if (!api->urls)
		api->urls = js_array();
	js_push_text(api->urls, url);
}

int login_links_create(struct call *c)
{
	struct api *api = c->api;
	enum api_role role = API_ADMIN;
	uint8_t secret[TOKEN_SECRET_BYTES];
	char text[TOKEN_TEXT_SIZE];
	if (arg_is_set(c, "role") && api_role_parse(arg_text(c, "role"), &role) != 0)
		return why_set(&c->why, OXE_INVAL, "\"role\" must be read, operate or admin");
	struct token code = {.expires_wall_ns = rt_wall_ns(node_rt(api->node)) + LINK_NS};
	int err = tokens_usable(c);
	if (!err)
		err = parent_set(c, &code, c->request->caller->token_id);
	if (err)
		return err;
	struct login_link *link = &api->links[api->links_made++ % LOGIN_LINKS_MAX];
	*link = (struct login_link){.role = role, .code = code};
	name_make(api, "link-", &link->code);
	rt_random(node_rt(api->node), secret, sizeof(secret));
	token_make(&link->code, secret, text);
	tokens_publish(api);
	result_created(c, true, js_object());
	c->is_secret = true;
	js_set_text(c->result, "code", text);
	js_set_text(c->result, "role", api_role_name(role));
	js_set_time(c->result, "expires", link->code.expires_wall_ns);
	js_set(c->result, "urls", api->urls ? js_copy(api->urls) : js_array());
	explicit_bzero(secret, sizeof(secret));
	explicit_bzero(text, sizeof(text));
	return 0;
}

int session_create(struct call *c)
{
	struct api *api = c->api;
	size_t index = link_index(api, c->request->caller);
	uint64_t now_ns = rt_wall_ns(node_rt(api->node));
	struct token token = {.role = index < LOGIN_LINKS_MAX ? api->links[index].role
							      : c->request->caller->role,
			      .created_wall_ns = now_ns,
			      .expires_wall_ns = now_ns + SESSION_NS};
	const uint64_t parent_id =
		index < LOGIN_LINKS_MAX ? api->links[index].code.parent_id : c->request->caller->token_id;
	int err = tokens_usable(c);
	if (err)
		return err;
	/* Before the first suspension, so that of two requests with one link only one gets here. */
	if (index < LOGIN_LINKS_MAX) {
		api->links[index] = (struct login_link){0};
		tokens_publish(api);
	}
	name_make(api, SESSION_PREFIX, &token);
	fmutex_lock(&api->tokens_change);
	/* The next save takes expired sessions out of the file too. */
	for (size_t i = api->tokens.count; i-- > 0;) {
		struct token old = api->tokens.list[i];
		if (is_session_name(old.name) && old.expires_wall_ns && old.expires_wall_ns < now_ns)
			tokens_remove(&api->tokens, old.name);
	}
	err = parent_set(c, &token, parent_id);
	if (!err)
		err = token_add(c, &token);
	fmutex_unlock(&api->tokens_change);
	return err;
}

int session_delete(struct call *c)
{
	const struct api_caller *caller = c->request->caller;
	return result_none(c, is_session_name(caller->token) ? token_remove(c, caller->token) : 0);
}

int session_get(struct call *c)
{
	char node[NODE_NAME_SIZE];
	const struct api_caller *caller = c->request->caller;
	c->result = js_object();
	js_set_text(c->result, "role", api_role_name(caller->role));
	js_set_text(c->result, "caller", caller->name);
	js_set_bool(c->result, "is_session", is_session_name(caller->token));
	js_set_text(c->result, "node", node_call(c->api->node, node_id(c->api->node), node));
	js_set_text(c->result, "version", OXBOW_VERSION);
	return 0;
}
