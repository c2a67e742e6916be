/*
 * login.c: the console's login, by the authorization code flow with PKCE.
 *
 * The browser keeps the PKCE verifier, and the state and the nonce are digests of it. So any node can finish a login that another began,
 * only the browser that began it can, and a stranger who begins logins fills nothing.
 */
#include "control/api/sso/sso.h"

#include "base/base64.h"
#include "base/secret_text.h"
#include "control/api/console/routes_console.h"
#include "control/record/record.h"

#define VERIFIER_BYTES 32
#define EXCHANGES_MAX  8u /* at once */

/* To be free()d. With an empty label it is PKCE's code challenge. */
static char *digest_of(const char *label, const char *verifier)
{
	uint8_t bytes[DIGEST_BYTES];
	struct text out = {0};
	char *text = mem_printf("%s%s", label, verifier);
	digest(text, strlen(text), bytes);
	secret_text_free(text);
	base64url_add(&out, bytes, sizeof(bytes));
	return out.data;
}

int sso_login_get(struct call *c)
{
	struct js *settings;
	c->result = js_object();
	js_set_bool(c->result, "is_enabled", sso_settings(c->api, &settings, &c->why) == 0);
	js_free(settings);
	return 0;
}

static void login_begin(struct call *c, const struct js *settings, const struct js *configuration)
{
	static const char *const scopes[] = {"profile", "email", "groups"};
	const struct js *supported = js_get(configuration, "scopes_supported");
	const char *endpoint = document_text(configuration, "authorization_endpoint");
	struct text url = {0}, verifier = {0};
	uint8_t random[VERIFIER_BYTES];
	rt_random(node_rt(c->api->node), random, sizeof(random));
	base64url_add(&verifier, random, sizeof(random));
	char *challenge = digest_of("", verifier.data), *state = digest_of("state ", verifier.data),
	     *nonce = digest_of("nonce ", verifier.data);
	text_printf(&url, "%s%cresponse_type=code&scope=openid", endpoint, strchr(endpoint, '?') ? '&' : '?');
	char *chosen = mem_strdup(document_text(settings, "scopes"));
	const bool has_chosen = *chosen;
	for (char *rest = chosen, *scope; (scope = strsep(&rest, ", "));)
		if (*scope && strcmp(scope, "openid") != 0)
			query_add(&url, "%20", scope);
	free(chosen);
	for (size_t i = 0; !has_chosen && i < ARRAY_COUNT(scopes);
	     i++) /* some providers refuse a scope that they do not know */
		if (supported ? jwt_list_has(supported, scopes[i]) : strcmp(scopes[i], "groups") != 0)
			text_printf(&url, "%%20%s", scopes[i]);
	query_add(&url, "&client_id=", document_text(settings, "client_id"));
	query_add(&url, "&redirect_uri=", arg_text(c, "redirect_uri"));
	text_printf(&url, "&state=%s&nonce=%s&code_challenge=%s&code_challenge_method=S256", state, nonce,
		    challenge);
	c->result = js_object();
	c->is_secret = true;
	js_set_text(c->result, "url", url.data);
	js_set_text(c->result, "state", state);
	js_set_text(c->result, "verifier", verifier.data);
	text_free(&url);
	secret_text_free(verifier.data);
	free(challenge);
	free(state);
	free(nonce);
}

int sso_login_post(struct call *c)
{
	struct js *settings, *configuration = NULL;
	int err = sso_settings(c->api, &settings, &c->why);
	if (!err)
		err = provider_configuration(c->api, settings, &configuration, &c->why);
	if (!err && !sso_url_is_safe(document_text(configuration, "authorization_endpoint")))
		err = why_set(&c->why, OXE_NOTREADY,
			      "the identity provider has no authorization_endpoint with HTTPS");
	if (!err)
		login_begin(c, settings, configuration);
	js_free(settings);
	js_free(configuration);
	return err;
}

/* The provider's answer has the ID token. */
static int code_exchange(struct call *c, const struct js *settings, const struct js *configuration,
			 struct js **out)
{
	const struct js *methods = js_get(configuration, "token_endpoint_auth_methods_supported");
	const char *client_id = document_text(settings, "client_id"),
		   *secret = document_text(settings, "client_secret");
	struct js *body = js_load(c->tidy_body, strlen(c->tidy_body));
	struct text form = {0}, pair = {0};
	char *authorization = NULL;
	query_add(&form, "grant_type=authorization_code&code=", document_text(body, "code"));
	query_add(&form, "&redirect_uri=", arg_text(c, "redirect_uri"));
	query_add(&form, "&code_verifier=", arg_text(c, "verifier"));
	js_free(body);
	if (*secret && (!methods || jwt_list_has(methods, "client_secret_basic"))) {
		query_add(&pair, "", client_id);
		query_add(&pair, ":", secret);
		char *encoded =
			base64_encode(pair.data, pair.len_bytes, mem_alloc(BASE64_TEXT_SIZE(pair.len_bytes)));
		authorization = mem_printf("Basic %s", encoded);
		secret_text_free(encoded);
	} else {
		query_add(&form, "&client_id=", client_id);
		if (*secret)
			query_add(&form, "&client_secret=", secret);
	}
	const struct api_fetch request = {.url = document_text(configuration, "token_endpoint"),
					  .form = form.data,
					  .authorization = authorization};
	int err = provider_ask(c->api, settings, request, out, &c->why);
	secret_text_free(authorization);
	secret_text_free(pair.data);
	secret_text_free(form.data);
	return err;
}

static bool claim_add(void *claims, const char *key, struct js *value)
{
	if (!js_get(claims, key))
		js_set_also(claims, key, value);
	return true;
}

/* Many providers keep the groups and the name out of the ID token. */
static int user_info_add(struct call *c, const struct js *settings, const struct js *configuration,
			 const char *access_token, struct js *claims)
{
	const char *url = document_text(configuration, "userinfo_endpoint");
	struct js *info;
	const char *claim = document_text(settings, "groups_claim");
	if ((jwt_claim(claims, claim) && !jwt_is_unverified_email(claims, claim)) || !*url ||
	    !*access_token || !text_is_printable(access_token))
		return 0;
	char *authorization = mem_printf("Bearer %s", access_token);
	int err =
		provider_ask(c->api, settings, (struct api_fetch){.url = url, .authorization = authorization},
			     &info, &c->why);
	secret_text_free(authorization);
	if (!err && !js_equal(js_get(info, "sub"), js_get(claims, "sub")))
		err = why_set(&c->why, OXE_PERM,
			      "the identity provider's UserInfo is about another user than its ID token");
	/* One source's verification says nothing about the other's address. */
	const bool is_other_address = !err && !js_equal(js_get(info, "email"), js_get(claims, "email"));
	if (is_other_address && js_get(claims, "email") && !js_get(claims, "email_verified") &&
	    js_get(info, "email_verified"))
		js_set_bool(claims, "email_verified", false);
	else if (is_other_address && !js_get(claims, "email") && js_get(claims, "email_verified"))
		js_set_bool(claims, "email_verified", js_true(js_get(info, "email_verified")));
	if (!err)
		js_walk(info, claim_add, claims);
	js_free(info);
	return err;
}

static int login_finish(struct call *c, const struct js *settings, struct api_caller *user)
{
	struct js *configuration, *tokens = NULL, *claims = NULL;
	char *nonce = digest_of("nonce ", arg_text(c, "verifier"));
	uint64_t expires_wall_ns;
	int err = provider_configuration(c->api, settings, &configuration, &c->why);
	if (!err)
		err = code_exchange(c, settings, configuration, &tokens);
	if (!err)
		err = provider_verify(c->api, settings, document_text(tokens, "id_token"), nonce, &claims,
				      &expires_wall_ns, &c->why);
	if (!err)
		err = user_info_add(c, settings, configuration, document_text(tokens, "access_token"),
				    claims);
	if (!err)
		err = sso_caller(settings, claims, user, &c->why);
	js_free(configuration);
	js_free(tokens);
	js_free(claims);
	free(nonce);
	return !err || err == OXE_NOTREADY ? err : OXE_PERM;
}

/* The session is stored by now. So a later change of the settings ends it, and an earlier one is seen here. */
static int session_confirm(struct call *c, const struct js *settings)
{
	struct node *n = c->api->node;
	struct js *settings_now = NULL;
	int err = 0;
	node_facts_catch_up(n);
	if (!node_meta_is_usable(n) || js_get(c->result, "warnings"))
		err = node_meta_away(n, &c->why);
	else if (sso_settings(c->api, &settings_now, &c->why) != 0 || !js_equal(settings, settings_now))
		err = why_set(&c->why, OXE_PERM, "the settings of single sign-on have just changed");
	if (err == OXE_PERM)
		why_hint(&c->why, "log in again");
	js_free(settings_now);
	if (err) {
		const struct node_why why = c->why;
		(void)!token_remove(
			c, document_text(c->result, "name")); /* if that fails, still nobody has its secret */
		c->why = why;
	}
	return err;
}

int sso_session_post(struct call *c)
{
	struct api_caller user = {0};
	struct js *settings;
	char *state = digest_of("state ", arg_text(c, "verifier"));
	int err = sso_settings(c->api, &settings, &c->why);
	if (!err && strcmp(state, arg_text(c, "state")) != 0)
		err = why_set(&c->why, OXE_PERM,
			      "this login was not started in this browser tab: its state differs");
	if (!err && arg_is_set(c, "iss") &&
	    strcmp(arg_text(c, "iss"), document_text(settings, "issuer")) != 0)
		err = why_set(&c->why, OXE_PERM, "this login comes from another issuer");
	if (err == OXE_PERM)
		why_hint(&c->why, "log in again");
	if (!err && !node_meta_is_usable(c->api->node)) /* the settings may be stale */
		err = node_meta_away(c->api->node, &c->why);
	if (!err && c->api->sso->exchanges == EXCHANGES_MAX)
		err = why_set(&c->why, OXE_NOTREADY, "too many logins are in progress; try again");
	if (!err) {
		c->api->sso->exchanges++;
		err = login_finish(c, settings, &user);
		c->api->sso->exchanges--;
	}
	if (!err)
		err = session_of_user(c, &user);
	if (!err)
		err = session_confirm(c, settings);
	if (!err || (*user.name && !user.role))
		api_audit_login(c, &user);
	js_free(settings);
	free(state);
	return err;
}
