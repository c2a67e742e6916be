/*
 * provider.c: the provider's configuration and keys, and the check of its tokens. See sso.h.
 *
 * Anybody can show a token with an unknown key. So one fiber fetches for all, at most every FETCH_GAP_NS, and only WAITERS_MAX callers wait for it.
 */
#include "control/api/sso/sso.h"

#include "base/log.h"
#include "control/api/guard.h"

#include <stdio.h>

#define FETCH_GAP_NS   (2 * NS_PER_S)
#define FRESH_NS       (10 * 60 * NS_PER_S) /* a key that the provider has withdrawn is accepted for so long */
#define USABLE_NS      (24 * 3600 * NS_PER_S) /* and for so long while the provider is unreachable */
#define WAITERS_MAX    16u
#define TRIED_KEYS_MAX 8u /* for one token */

void api_sso_start(struct api *api, const struct api_sso_platform *platform)
{
	api->sso = mem_zalloc(sizeof(*api->sso));
	api->sso->platform = platform;
	waitq_init(&api->sso->fetch_ended);
}

int sso_settings(struct api *api, struct js **out, struct node_why *why)
{
	const struct facts *facts = node_facts(api->node);
	const struct document *record = document_find(facts, DOCUMENT_SSO, SSO_SETTINGS_NAME);
	*out = record && api->sso ? js_copy(record->value) : NULL;
	if (*out)
		return 0;
	if (api->sso && !facts)
		return node_meta_away(api->node, why);
	why_set(why, OXE_NOENT, "single sign-on is not set up");
	why_hint(why, "see 'oxbow sso set --help'");
	return OXE_NOENT;
}

static bool is_https(const char *url)
{
	return strncmp(url, "https://", strlen("https://")) == 0;
}

bool sso_url_is_safe(const char *url)
{
	static const char *const loopback[] = {"http://127.0.0.1", "http://localhost", "http://[::1]"};
	if (!text_is_printable(url) || strpbrk(url, " #\\"))
		return false;
	for (size_t i = 0; i < ARRAY_COUNT(loopback); i++) {
		if (strncmp(url, loopback[i], strlen(loopback[i])) != 0)
			continue;
		const char *rest = url + strlen(loopback[i]);
		if (*rest == ':')
			rest += 1 + strspn(rest + 1, "0123456789");
		return !*rest || *rest == '/';
	}
	return is_https(url);
}

int provider_ask(struct api *api, const struct js *settings, struct api_fetch request, struct js **out,
		 struct node_why *why)
{
	char cause[120];
	int err = 0;
	*out = NULL;
	if (!sso_url_is_safe(request.url) ||
	    (is_https(document_text(settings, "issuer")) && !is_https(request.url)))
		return why_set(why, OXE_NOTREADY,
			       "the identity provider names an endpoint without HTTPS: \"%.200s\"",
			       request.url);
	request.ca = document_text(settings, "ca");
	api->sso->platform->fetch(&request);
	if (js_parse(text_get(&request.body), request.body.len_bytes, out, cause, sizeof(cause)) != 0)
		*out = NULL;
	if (!request.status)
		err = why_set(why, OXE_NOTREADY, "the identity provider is unreachable at %.160s: %s",
			      request.url, request.why);
	else if (request.status >= 400 && request.status < 500 && *document_text(*out, "error") &&
		 !strstr(request.url, "/.well-known/"))
		err = why_set(why, OXE_PERM, "the identity provider refused: %.60s (%.200s)",
			      document_text(*out, "error"), document_text(*out, "error_description"));
	else if (request.status != 200 || !js_is_object(*out))
		err = why_set(why, OXE_NOTREADY,
			      "the identity provider answered %.160s with HTTP status %d%s", request.url,
			      request.status, request.status == 200 ? ", but not with a JSON object" : "");
	if (err) {
		why_hint(why, "%s",
			 request.is_unverified ? "if a private CA signed its certificate, give that with "
						 "'oxbow sso set --issuer-ca FILE'"
					       : "check the provider, and 'oxbow sso show'");
		js_free(*out);
		*out = NULL;
	}
	text_free(&request.body);
	return err;
}

int provider_discover(struct api *api, const struct js *settings, struct js **configuration, struct js **keys,
		      struct node_why *why)
{
	const char *issuer = document_text(settings, "issuer");
	const size_t length = strlen(issuer);
	char *url = mem_printf("%.*s/.well-known/openid-configuration",
			       (int)(length - (length && issuer[length - 1] == '/')), issuer);
	*keys = NULL;
	int err = provider_ask(api, settings, (struct api_fetch){.url = url}, configuration, why);
	free(url);
	if (!err && strcmp(document_text(*configuration, "issuer"), issuer) != 0) {
		err = why_set(why, OXE_NOTREADY,
			      "the identity provider's issuer is \"%.200s\", not \"%.200s\"",
			      document_text(*configuration, "issuer"), issuer);
		why_hint(why, "they must match exactly, including a slash at the end");
	}
	if (!err)
		err = provider_ask(api, settings,
				   (struct api_fetch){.url = document_text(*configuration, "jwks_uri")}, keys,
				   why);
	if (!err && !js_is_array(js_get(*keys, "keys")))
		err = why_set(why, OXE_NOTREADY, "the identity provider's jwks_uri has no list of keys");
	if (err) {
		js_free(*configuration);
		js_free(*keys);
		*configuration = *keys = NULL;
	}
	return err ? OXE_NOTREADY : 0;
}

/* ---- what is kept of it ---- */

static bool is_same_provider(const struct js *a, const struct js *b)
{
	return strcmp(document_text(a, "issuer"), document_text(b, "issuer")) == 0 &&
	       strcmp(document_text(a, "ca"), document_text(b, "ca")) == 0;
}

static void provider_forget(struct sso *s)
{
	js_free(s->configuration);
	js_free(s->keys);
	s->configuration = s->keys = NULL;
}

static void fetch_main(void *arg)
{
	struct api *api = arg;
	struct sso *s = api->sso;
	struct rt *rt = node_rt(api->node);
	struct js *configuration, *keys;
	struct node_why why = {0};
	if (s->tried_ns && rt_now_ns(rt) < s->tried_ns + FETCH_GAP_NS)
		fiber_sleep(s->tried_ns + FETCH_GAP_NS - rt_now_ns(rt));
	if (provider_discover(api, s->settings, &configuration, &keys, &why) == 0) {
		provider_forget(s);
		s->configuration = configuration;
		s->keys = keys;
		s->fetched_ns = rt_now_ns(rt);
	} else if (!*s->failure.message) {
		LOG_WARN("sso.provider_failed", "cannot fetch the identity provider's keys",
			 F_STR("cause", why.message));
	}
	s->failure = why;
	s->tried_ns = rt_now_ns(rt);
	s->is_fetching = false;
	waitq_wake_all(&s->fetch_ended);
}

/* 0: api->sso has the configuration and keys for these settings, until the caller suspends. With `lacks_key`, they were fetched just now. */
static int provider_load(struct api *api, const struct js *settings, bool lacks_key, struct node_why *why)
{
	struct sso *s = api->sso;
	const uint64_t age_ns = rt_now_ns(node_rt(api->node)) - s->fetched_ns;
	if (!s->is_fetching && !is_same_provider(s->settings, settings)) {
		provider_forget(s);
		js_free(s->settings);
		s->settings = js_copy(settings);
		s->failure = (struct node_why){0};
	}
	if (age_ns > USABLE_NS)
		provider_forget(s);
	const bool is_usable = s->keys && !lacks_key && is_same_provider(s->settings, settings);
	if (is_usable && age_ns < FRESH_NS)
		return 0;
	if (!s->is_fetching) {
		s->is_fetching = true;
		fiber_spawn_big(node_rt(api->node), "sso-fetch", fetch_main, api);
	}
	if (is_usable && (*s->failure.message || s->waiters == WAITERS_MAX))
		return 0;
	if (s->waiters == WAITERS_MAX)
		return why_set(why, OXE_NOTREADY, "too many requests are waiting for the identity provider");
	s->waiters++;
	waitq_wait(&s->fetch_ended);
	s->waiters--;
	if (!is_same_provider(s->settings, settings))
		return why_set(why, OXE_NOTREADY,
			       "the settings of single sign-on have just changed; try again");
	if (s->keys && (!lacks_key || !*s->failure.message))
		return 0;
	*why = s->failure;
	return OXE_NOTREADY;
}

int provider_configuration(struct api *api, const struct js *settings, struct js **out, struct node_why *why)
{
	int err = provider_load(api, settings, false, why);
	*out = err ? NULL : js_copy(api->sso->configuration);
	return err;
}

/* ---- tokens ---- */

/* OXE_NOENT: the key may be one that this node has not fetched yet. */
static int signature_check(struct sso *s, const struct jwt *jwt, const char *text)
{
	struct js *keys = s->keys ? js_copy(js_get(s->keys, "keys")) : js_array();
	unsigned tried = 0;
	bool is_signed = false;
	for (size_t i = 0; i < js_length(keys) && !is_signed && tried < TRIED_KEYS_MAX; i++) {
		if (!jwt_key_fits(jwt, js_at(keys, i)))
			continue;
		char *key = js_print(js_at(keys, i), false);
		is_signed = s->platform->verify(text, key);
		free(key);
		tried++;
	}
	js_free(keys);
	return is_signed ? 0 : tried && js_get(jwt->header, "kid") ? OXE_CORRUPT : OXE_NOENT;
}

int provider_verify(struct api *api, const struct js *settings, const char *text, const char *nonce,
		    struct js **claims, uint64_t *expires_wall_ns, struct node_why *why)
{
	const struct jwt_rules rules = {
		document_text(settings, "issuer"), document_text(settings, "client_id"),
		document_text(settings, "audience"), nonce, rt_wall_ns(node_rt(api->node))};
	struct jwt jwt;
	const char *cause = jwt_parse(text, &jwt);
	int err = cause ? OXE_CORRUPT : 0;
	/* The claims come first, so that a token for somebody else causes no fetch. The keys at hand tell whether it is forged. */
	if (!err && (cause = jwt_claims_check(jwt.claims, &rules, expires_wall_ns)))
		err = signature_check(api->sso, &jwt, text) == 0 ? OXE_INVAL : OXE_CORRUPT;
	if (!err && (err = provider_load(api, settings, false, why)) == 0)
		err = signature_check(api->sso, &jwt, text);
	if (err == OXE_NOENT && (err = provider_load(api, settings, true, why)) == 0)
		err = signature_check(api->sso, &jwt, text);
	if (err && err != OXE_NOTREADY) {
		err = err == OXE_NOENT ? OXE_CORRUPT : err;
		why_set(why, err, "the identity provider's token is refused: %s",
			cause ? cause : "its signature matches none of the provider's keys");
		why_hint(why, "log in again; an administrator can check 'oxbow sso show'");
	}
	*claims = err ? NULL : js_copy(jwt.claims);
	jwt_free(&jwt);
	return err;
}

int sso_caller(const struct js *settings, const struct js *claims, struct api_caller *out,
	       struct node_why *why)
{
	const char *claim = document_text(settings, "groups_claim");
	const struct js *groups = jwt_claim(claims, claim);
	jwt_user(claims, out->user);
	if (user_is_maker(out->user)) /* or its sessions would outlast the loss of its role */
		*strchr(out->user, ' ') = '_';
	snprintf(out->name, sizeof(out->name), "user %s", out->user);
	const bool is_unverified = jwt_is_unverified_email(claims, claim);
	out->role = is_unverified ? API_NOBODY : jwt_role(groups, js_get(settings, "roles"));
	if (out->role)
		return 0;
	if (is_unverified) {
		why_set(why, OXE_PERM,
			"%s has no role: the identity provider has not verified the e-mail address",
			out->name);
		why_hint(why, "verify it there; the provider must send email_verified (Entra ID: xms_edov)");
	} else if (groups) {
		char *sent = js_print(groups, false), shown[200];
		text_utf8(shown, sizeof(shown), sent);
		why_set(why, OXE_PERM, "%s is in no group that has a role; the identity provider sent %s%s",
			out->name, shown, strlen(sent) > strlen(shown) ? "..." : "");
		why_hint(why, "an administrator can give a group a role, by exactly the name that was sent: "
			      "oxbow sso set GROUP=read");
		free(sent);
	} else if (js_get(js_get(claims, "_claim_names"), claim) || js_get(claims, "hasgroups")) {
		why_set(why, OXE_PERM,
			"%s has no role: the user is in too many groups, so the identity provider sent none",
			out->name);
		why_hint(why, "have it send only the groups that are assigned to the application, or use "
			      "application roles: oxbow sso set --groups-claim roles");
	} else {
		why_set(why, OXE_PERM, "%s has no role: the identity provider sent no claim \"%.100s\"",
			out->name, claim);
		why_hint(why, "an administrator can have the provider send it, or change --groups-claim or "
			      "--scopes of 'oxbow sso set'");
	}
	return OXE_PERM;
}

int api_jwt_prove(struct api *api, const char *text, struct api_caller *out, struct api_reply *refusal)
{
	struct js *settings, *claims = NULL;
	struct node_why why = {0};
	int err = sso_settings(api, &settings, &why);
	if (!err)
		err = provider_verify(api, settings, text, NULL, &claims, &out->expires_wall_ns, &why);
	if (!err)
		err = sso_caller(settings, claims, out, &why);
	if (err)
		api_reply_error(refusal,
				err == OXE_NOTREADY ? 503
				: err == OXE_PERM   ? 403
						    : 401,
				err == OXE_NOTREADY ? err : OXE_PERM, why.message, why.hint);
	js_free(settings);
	js_free(claims);
	return err;
}
