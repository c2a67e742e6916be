/*
 * sessions.c: login links, and the sessions that they start.
 *
 * A link's code is a token without a role: the guard lets it in, and the one route that it may call exchanges it for a session. A session is an
 * ordinary token that expires, so it is valid on every node, and is listed and revoked like any other. Both end with the token that they came from.
 */
#include "control/api/console/routes_console.h"
#include "control/api/guard.h"
#include "control/record/record.h"

#include <stdio.h>

#define LINK_NS		  (10 * 60 * NS_PER_S)
#define SESSION_NS	  (12 * 3600 * NS_PER_S)
#define ID_DIGITS	  16
#define LINKS_MAX	  32u /* unused ones */
#define USER_SESSIONS_MAX 20u /* so that no user of single sign-on can fill the table */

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

static int login_refuse(struct call *c, const char *message)
{
	why_set(&c->why, OXE_PERM, "%s", message);
	why_hint(&c->why, "get a new link with 'oxbow ui'");
	return OXE_PERM;
}

/* Adds a link or a session to `next`, and ends that change. It ends with its parent at the latest, and takes the place of the oldest of its
 * kind if there are too many. */
static int login_add(struct call *c, struct tokens *next, struct token *token)
{
	const struct token *parent = tokens_by_id(next, token->parent_id, rt_wall_ns(node_rt(c->api->node)));
	bool is_everywhere;
	if (token->parent_id && !parent)
		return tokens_change_end(
			c, next, login_refuse(c, "the token behind this login was revoked, or has expired"),
			&is_everywhere);
	if (parent && parent->expires_wall_ns)
		token->expires_wall_ns = u64_min(token->expires_wall_ns, parent->expires_wall_ns);

	struct token *oldest = NULL;
	size_t count = 0;
	for (size_t i = 0; i < next->count; i++) {
		struct token *other = &next->list[i];
		if (other->is_revoked || other->is_link != token->is_link ||
		    (!token->is_link && (!token_is_of_sso(token) || strcmp(other->user, token->user) != 0)))
			continue;
		count++;
		if (!oldest || other->created_wall_ns < oldest->created_wall_ns)
			oldest = other;
	}
	if (oldest && count >= (token->is_link ? LINKS_MAX : USER_SESSIONS_MAX))
		token_set_revoked(oldest);
	name_make(c->api, token->is_link ? "link-" : SESSION_PREFIX, token);
	c->status = 201;
	return token_add(c, next, token);
}

/* Who is behind the caller. A chain of links and sessions keeps the name that it began with. */
static void maker_name(const struct call *c, char out[API_USER_SIZE])
{
	const struct api_caller *caller = c->request->caller;
	const struct token *shown =
		tokens_by_id(&c->api->tokens, caller->token_id, rt_wall_ns(node_rt(c->api->node)));
	if (*caller->user || (shown && *shown->user)) {
		memcpy(out, *caller->user ? caller->user : shown->user, API_USER_SIZE);
		return;
	}
	char *maker = mem_printf(MAKER_PREFIX "%.*s", (int)api_caller_who_bytes(caller), caller->name);
	text_utf8(out, API_USER_SIZE, maker);
	free(maker);
}

/* A link or a session that comes from the caller. */
static struct token login_of_caller(const struct call *c, uint64_t lifetime_ns)
{
	const struct api_caller *caller = c->request->caller;
	const uint64_t now_ns = rt_wall_ns(node_rt(c->api->node));
	struct token token = {.role = caller->role,
			      .parent_id = caller->token_id,
			      .created_wall_ns = now_ns,
			      .expires_wall_ns = now_ns + lifetime_ns};
	maker_name(c, token.user);
	if (caller->expires_wall_ns)
		token.expires_wall_ns = u64_min(token.expires_wall_ns, caller->expires_wall_ns);
	return token;
}

bool caller_has_login_link(const struct api *api, const struct api_caller *caller)
{
	const struct token *token =
		tokens_by_id(&api->tokens, caller->token_id, rt_wall_ns(node_rt(api->node)));
	return token && token->is_link;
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
	struct token link = login_of_caller(c, LINK_NS);
	struct tokens next;
	link.is_link = true;
	if (arg_is_set(c, "role") && api_role_parse(arg_text(c, "role"), &link.role) != 0)
		return why_set(&c->why, OXE_INVAL, "\"role\" must be read, operate or admin");
	int err = tokens_change_begin(c, &next);
	if (!err)
		err = login_add(c, &next, &link);
	if (err)
		return err;
	js_set_text(c->result, "role", api_role_name(link.role));
	js_set_time(c->result, "expires", link.expires_wall_ns);
	js_set(c->result, "urls", c->api->urls ? js_copy(c->api->urls) : js_array());
	return 0;
}

/* Of several requests with one link, the metastore lets one through. Without it, this node does. */
static int session_of_link(struct call *c)
{
	static const char used[] = "this login link was already used, or has expired";
	const uint64_t now_ns = rt_wall_ns(node_rt(c->api->node)), link_id = c->request->caller->token_id;
	const struct token *found = tokens_by_id(&c->api->tokens, link_id, now_ns);
	struct tokens next;
	bool is_everywhere;
	if (!found || !found->is_link)
		return login_refuse(c, used);
	const struct token link = *found;
	const int claim_err = login_link_claim(c->api, link);
	int err = claim_err == OXE_DIFFERS ? login_refuse(c, used) : tokens_change_begin(c, &next);
	if (err)
		return err;
	if (claim_err && !tokens_by_id(&next, link_id, now_ns))
		return tokens_change_end(c, &next, login_refuse(c, used), &is_everywhere);
	tokens_revoke(&next, link.name);
	struct token session = {.role = link.role,
				.parent_id = link.parent_id,
				.created_wall_ns = now_ns,
				.expires_wall_ns = now_ns + SESSION_NS};
	memcpy(session.user, link.user, sizeof(session.user));
	return login_add(c, &next, &session);
}

int session_create(struct call *c)
{
	if (c->request->caller->role == API_NOBODY)
		return session_of_link(c);
	struct token session = login_of_caller(c, SESSION_NS);
	struct tokens next;
	int err = tokens_change_begin(c, &next);
	return err ? err : login_add(c, &next, &session);
}

int session_of_user(struct call *c, const struct api_caller *user)
{
	const uint64_t now_ns = rt_wall_ns(node_rt(c->api->node));
	struct token session = {
		.role = user->role, .created_wall_ns = now_ns, .expires_wall_ns = now_ns + SESSION_NS};
	struct tokens next;
	memcpy(session.user, user->user, sizeof(session.user));
	int err = tokens_change_begin(c, &next);
	return err ? err : login_add(c, &next, &session);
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
	char *who = mem_printf("%.*s", (int)api_caller_who_bytes(caller), caller->name);
	js_set_text(c->result, "who", who);
	free(who);
	js_set_bool(c->result, "has_token", *caller->token || caller->expires_wall_ns);
	js_set_text(c->result, "user", *caller->user ? caller->user : NULL);
	js_set_bool(c->result, "is_session", is_session_name(caller->token));
	js_set_text(c->result, "node", node_call(c->api->node, node_id(c->api->node), node));
	js_set_text(c->result, "version", OXBOW_VERSION);
	return 0;
}
