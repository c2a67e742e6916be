/*
 * sso.h: single sign-on with an OpenID Connect provider.
 *
 *     sso/cluster    {"issuer", "client_id", "client_secret", "ca", "audience", "groups_claim", "scopes", "roles": {GROUP: ROLE}}
 *
 * Each node fetches the provider's configuration and keys by itself. A login leaves no state on any node until it has succeeded.
 *
 *   which reactor     the node's; everything suspends unless it says otherwise
 */
#ifndef OXBOW_CONTROL_API_SSO_SSO_H
#define OXBOW_CONTROL_API_SSO_SSO_H

#include "control/api/route.h"
#include "control/api/sso/jwt.h"
#include "control/record/document.h"

#define SSO_SETTINGS_NAME "cluster"

struct sso {
	const struct api_sso_platform *platform;
	struct js *settings;		 /* that the rest was fetched for; NULL: none yet */
	struct js *configuration, *keys; /* both, or neither */
	uint64_t fetched_ns, tried_ns;
	struct node_why failure; /* of the last try; no message: it succeeded */
	bool is_fetching;
	struct waitq fetch_ended;
	uint32_t waiters, exchanges;
};

/* ---- provider.c ---- */

/* The settings, for js_free(). OXE_NOENT: single sign-on is off. OXE_NOTREADY: that is not known. Does not suspend. */
OX_CHECKED int sso_settings(struct api *api, struct js **out, struct node_why *why);
/* HTTPS, or HTTP on loopback. Does not suspend. */
bool sso_url_is_safe(const char *url);
/* A JSON object from the provider, for js_free(). OXE_PERM: it refuses. OXE_NOTREADY: anything else. */
OX_CHECKED int provider_ask(struct api *api, const struct js *settings, struct api_fetch request,
			    struct js **out, struct node_why *why);
/* Asks the provider now, and keeps nothing. Both results are for js_free(). */
OX_CHECKED int provider_discover(struct api *api, const struct js *settings, struct js **configuration,
				 struct js **keys, struct node_why *why);
/* The provider's configuration, for js_free(); as a rule from memory. OXE_NOTREADY. */
OX_CHECKED int provider_configuration(struct api *api, const struct js *settings, struct js **out,
				      struct node_why *why);
/* The claims of a JWT that is valid now, for js_free(); `nonce` as in struct jwt_rules. OXE_CORRUPT: the provider has not signed it.
 * OXE_INVAL: its claims are wrong. OXE_NOTREADY: the keys cannot be fetched. */
OX_CHECKED int provider_verify(struct api *api, const struct js *settings, const char *text,
			       const char *nonce, struct js **claims, uint64_t *expires_wall_ns,
			       struct node_why *why);
/* Fills the role, the user and the name. OXE_PERM: no group has a role. Does not suspend. */
OX_CHECKED int sso_caller(const struct js *settings, const struct js *claims, struct api_caller *out,
			  struct node_why *why);

/* ---- login.c ---- */

int sso_login_get(struct call *c);
int sso_login_post(struct call *c);
int sso_session_post(struct call *c);

/* ---- routes_sso.c ---- */

int sso_get(struct call *c);
int sso_patch(struct call *c);
int sso_delete(struct call *c);

#endif
