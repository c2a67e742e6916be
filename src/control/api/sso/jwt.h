/*
 * jwt.h: what a JSON Web Token says, and whether that admits its holder (OpenID Connect Core 3.1.3.7, RFC 8725).
 *
 * The signature is checked elsewhere, with a key that jwt_key_fits has chosen. Nothing here suspends or reads a clock.
 */
#ifndef OXBOW_CONTROL_API_SSO_JWT_H
#define OXBOW_CONTROL_API_SSO_JWT_H

#include "control/api/api.h"
#include "control/js.h"

struct jwt {
	struct js *header, *claims;
};

/* Returns NULL, or a constant text that says why it is refused; jwt_free follows either way. Only signatures with a public key are accepted. */
const char *jwt_parse(const char *text, struct jwt *out);
void jwt_free(struct jwt *jwt);
/* May this JSON Web Key have signed it? */
bool jwt_key_fits(const struct jwt *jwt, const struct js *key);

struct jwt_rules {
	const char *issuer, *client_id;
	const char *audience; /* that is accepted beside client_id; "": none */
	const char *nonce;    /* of the login whose ID token it must be; NULL: it is a bearer token */
	uint64_t wall_ns;
};
/* Returns NULL, or a constant text that says why it is refused. */
const char *jwt_claims_check(const struct js *claims, const struct jwt_rules *rules,
			     uint64_t *expires_wall_ns);

/* By its name, or else by a path with dots, like "realm_access.roles". NULL: there is none. */
const struct js *jwt_claim(const struct js *claims, const char *name);
/* Is that claim an e-mail address for which the provider does not vouch? With many providers, a user can enter anybody's. */
bool jwt_is_unverified_email(const struct js *claims, const char *name);
/* The highest role that `roles` gives to one of `groups`, which is a list or one name. */
enum api_role jwt_role(const struct js *groups, const struct js *roles);
/* The first of preferred_username, a verified email, and sub. */
void jwt_user(const struct js *claims, char out[API_USER_SIZE]);
/* Is `value` this text, or a list that has it? */
bool jwt_list_has(const struct js *value, const char *text);

#endif
