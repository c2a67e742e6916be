/* routes_sso.c: the settings of single sign-on. The client secret goes in here, and is in no answer. */
#include "control/api/sso/sso.h"

#include "control/api/guard.h"

#define GROUPS_MAX	   100u
#define GROUP_MAX_BYTES	   255u
#define SETTINGS_MAX_BYTES (60 * KiB)

static void settings_show(struct call *c, const struct js *settings)
{
	static const char *const texts[] = {"issuer", "client_id", "audience", "groups_claim", "scopes"};
	struct js *roles = js_get(settings, "roles");
	c->result = js_object();
	js_set_bool(c->result, "is_enabled", settings != NULL);
	for (size_t i = 0; i < ARRAY_COUNT(texts); i++)
		js_set_text(c->result, texts[i],
			    *document_text(settings, texts[i]) ? document_text(settings, texts[i]) : NULL);
	js_set_bool(c->result, "has_client_secret", *document_text(settings, "client_secret"));
	js_set_bool(c->result, "has_ca", *document_text(settings, "ca"));
	js_set(c->result, "roles", js_is_object(roles) ? js_copy(roles) : js_object());
}

int sso_get(struct call *c)
{
	struct js *settings;
	node_facts_catch_up(c->api->node);
	int err = sso_settings(c->api, &settings, &c->why);
	settings_show(c, settings);
	js_free(settings);
	return err == OXE_NOENT ? 0 : err;
}

/* A session keeps the role that it began with, and nobody knows its user's groups any more. */
static int sessions_end(struct call *c)
{
	struct tokens next;
	bool is_everywhere;
	int err = tokens_change_begin(c, &next);
	if (err)
		return err;
	for (size_t i = 0; i < next.count; i++)
		if (token_is_of_sso(&next.list[i]))
			token_set_revoked(&next.list[i]);
	return tokens_change_end(c, &next, 0, &is_everywhere);
}

struct role_change {
	struct call *c;
	struct js *roles;
	bool lowers; /* a group gets less than it had */
	int err;
};

static bool role_keep(void *ctx, const char *group, struct js *role)
{
	struct role_change *r = ctx;
	if (!js_get(r->c->object, group))
		js_set_also(r->roles, group, role);
	return true;
}

static bool role_take(void *ctx, const char *group, struct js *value)
{
	struct role_change *r = ctx;
	enum api_role role;
	char word[32];
	text_value_trim(word, sizeof(word), js_text(value) ? js_text(value) : "");
	text_keyword_tidy(word);
	if (!*group || strlen(group) > GROUP_MAX_BYTES || !text_is_printable(group))
		r->err = why_set(&r->c->why, OXE_INVAL, "a group's name must be 1 to %u printable characters",
				 GROUP_MAX_BYTES);
	else if (!js_is_null(value) && api_role_parse(word, &role) != 0)
		r->err = why_set(&r->c->why, OXE_INVAL,
				 "the role of group \"%s\" must be read, operate or admin", group);
	else if (!js_is_null(value))
		js_set_text(r->roles, group, word);
	return !r->err;
}

static bool role_compare(void *ctx, const char *group, struct js *value)
{
	struct role_change *r = ctx;
	enum api_role before, now;
	r->lowers |= !js_text(value) || api_role_parse(js_text(value), &before) != 0 ||
		     api_role_parse(document_text(r->roles, group), &now) != 0 || now < before;
	return true;
}

static bool differ(const struct js *a, const struct js *b, const char *key)
{
	return strcmp(document_text(a, key), document_text(b, key)) != 0;
}

#define DISCOVERY_PATH "/.well-known/openid-configuration"

/* Fills `next` from the old settings, which may be NULL, and the request. */
static int settings_change(struct call *c, const struct js *old, struct js *next, bool *ends_sessions)
{
	static const char *const texts[] = {"issuer",	"client_id",	"client_secret", "ca",
					    "audience", "groups_claim", "scopes"};
	struct js *body = c->tidy_body ? js_load(c->tidy_body, strlen(c->tidy_body)) : NULL;
	for (size_t i = 0; i < ARRAY_COUNT(texts); i++)
		js_set_text(next, texts[i], document_text(js_get(body, texts[i]) ? body : old, texts[i]));
	js_free(body);
	char *issuer_given =
		mem_strdup(document_text(next, "issuer")); /* providers show it with this suffix */
	char *suffix = strstr(issuer_given, DISCOVERY_PATH);
	if (suffix) {
		suffix[1] = '\0';
		if (!document_is(old, "issuer", issuer_given))
			suffix[0] = '\0';
	}
	js_set_text(next, "issuer", issuer_given);
	free(issuer_given);
	if (!*document_text(next, "groups_claim"))
		js_set_text(next, "groups_claim", "groups");
	if (differ(old, next, "issuer") && !arg_is_set(c, "client_secret"))
		js_set_text(next, "client_secret", ""); /* one provider's secret is not sent to another */

	struct role_change change = {.c = c, .roles = js_object()};
	js_set(next, "roles", change.roles);
	js_walk(js_get(old, "roles"), role_keep, &change);
	js_walk(c->object, role_take, &change);
	js_walk(js_get(old, "roles"), role_compare, &change);
	*ends_sessions = old && (change.lowers || differ(old, next, "issuer") ||
				 differ(old, next, "client_id") || differ(old, next, "groups_claim"));
	if (change.err)
		return change.err;
	for (size_t i = 0; i < ARRAY_COUNT(texts); i++)
		if (strcmp(texts[i], "ca") != 0 && !text_is_printable(document_text(next, texts[i])))
			return why_set(&c->why, OXE_INVAL,
				       "\"%s\" must be one line, without a line break or control character",
				       texts[i]);

	const char *issuer = document_text(next, "issuer");
	char *text = js_print(next, false);
	const bool is_too_large = strlen(text) > SETTINGS_MAX_BYTES || js_length(change.roles) > GROUPS_MAX;
	explicit_bzero(text, strlen(text));
	free(text);
	if (is_too_large)
		return why_set(&c->why, OXE_INVAL,
			       "single sign-on takes at most %u groups, and 60 KiB of settings", GROUPS_MAX);
	if (!*issuer || !*document_text(next, "client_id"))
		return why_set(&c->why, OXE_INVAL, "single sign-on needs an issuer and a client id");
	if (!sso_url_is_safe(issuer) || strpbrk(issuer, "?@"))
		return why_set(&c->why, OXE_INVAL,
			       "the issuer must be an https:// URL without a query or a password; http:// "
			       "works only on loopback");
	if (*document_text(next, "ca") && !strstr(document_text(next, "ca"), "-----BEGIN CERTIFICATE-----"))
		return why_set(&c->why, OXE_INVAL, "the provider's CA is not a certificate in PEM form");
	return 0;
}

/* Takes `next`; NULL turns it off. The sessions end first, so that a repeated request cannot skip that, and again for logins that came between. */
static int settings_store(struct call *c, struct js *next, uint64_t revision, bool ends_sessions)
{
	int err = !node_meta_is_usable(c->api->node) ? node_meta_away(c->api->node, &c->why)
		  : ends_sessions		     ? sessions_end(c)
						     : 0;
	if (err) {
		js_free(next);
		return err;
	}
	err = document_put(c->api->node, DOCUMENT_SSO, SSO_SETTINGS_NAME, next, revision, &c->why);
	return !err && ends_sessions ? sessions_end(c) : err;
}

/* The URL of a provider's configuration does not tell whether its issuer ends in a slash. */
static int issuer_confirm(struct call *c, struct js *next, struct js **configuration, struct js **keys)
{
	struct node_why ignored;
	if (provider_discover(c->api, next, configuration, keys, &c->why) == 0)
		return 0;
	if (!arg_is_set(c, "issuer") || !strstr(arg_text(c, "issuer"), DISCOVERY_PATH))
		return OXE_INVAL;
	char *issuer = mem_printf("%s/", document_text(next, "issuer"));
	js_set_text(next, "issuer", issuer);
	free(issuer);
	if (provider_discover(c->api, next, configuration, keys, &ignored) != 0)
		return OXE_INVAL;
	c->why = (struct node_why){0};
	return 0;
}

int sso_patch(struct call *c)
{
	struct node *n = c->api->node;
	node_facts_catch_up(n);
	if (!node_facts(n) || !c->api->sso)
		return node_meta_away(n, &c->why);
	const struct document *record = document_find(node_facts(n), DOCUMENT_SSO, SSO_SETTINGS_NAME);
	const struct js *old = record ? record->value : NULL;
	const uint64_t revision = record ? record->revision : 0;
	struct js *next = js_object(), *configuration = NULL, *keys = NULL;
	bool ends_sessions;
	int err = settings_change(c, old, next, &ends_sessions);
	if (!err && (differ(old, next, "issuer") || differ(old, next, "ca")))
		err = issuer_confirm(c, next, &configuration, &keys);
	if (!err)
		err = settings_store(c, js_copy(next), revision, ends_sessions);
	if (!err) {
		settings_show(c, next);
		if (!js_length(js_get(next, "roles")))
			result_warn(
				c, "no group has a role, so nobody can log in yet: oxbow sso set GROUP=ROLE");
	}
	js_free(next);
	js_free(configuration);
	js_free(keys);
	return err;
}

int sso_delete(struct call *c)
{
	node_facts_catch_up(c->api->node);
	const struct document *record =
		document_find(node_facts(c->api->node), DOCUMENT_SSO, SSO_SETTINGS_NAME);
	if (!record && node_meta_is_usable(c->api->node))
		return result_none(c, 0);
	return result_none(c, settings_store(c, NULL, record ? record->revision : 0, true));
}
