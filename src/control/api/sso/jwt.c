/* jwt.c: see jwt.h. */
#include "control/api/sso/jwt.h"

#include "control/api/digest.h"
#include "control/record/document.h"

#include <stdio.h>

#define JWT_MAX_BYTES  (24 * KiB)
#define CLOCK_SKEW_S   60 /* by which the provider's clock may be ahead */
#define TIME_MAX_S     (UINT64_MAX / NS_PER_S)
#define RSA_MIN_DIGITS 342  /* 2,048 bits in base64 */
#define RSA_MAX_DIGITS 1368 /* 8,192 bits */

static const struct algorithm {
	const char *name, *key_type, *curve;
} algorithms[] = {
	{"RS256", "RSA", ""},	  {"RS384", "RSA", ""},	    {"RS512", "RSA", ""},
	{"PS256", "RSA", ""},	  {"PS384", "RSA", ""},	    {"PS512", "RSA", ""},
	{"ES256", "EC", "P-256"}, {"ES384", "EC", "P-384"}, {"ES512", "EC", "P-521"},
};

static const struct algorithm *algorithm_of(const struct jwt *jwt)
{
	for (size_t i = 0; i < ARRAY_COUNT(algorithms); i++)
		if (document_is(jwt->header, "alg", algorithms[i].name))
			return &algorithms[i];
	return NULL;
}

/* NULL: it is not JSON in base64. */
static struct js *part_parse(const char *text, size_t length)
{
	struct text bytes = {0};
	struct js *value = NULL;
	char why[120];
	if (!base64url_decode(text, length, &bytes) ||
	    js_parse(text_get(&bytes), bytes.len_bytes, &value, why, sizeof(why)) != 0)
		value = NULL;
	text_free(&bytes);
	return value;
}

const char *jwt_parse(const char *text, struct jwt *out)
{
	const char *first = strchr(text, '.'), *second = first ? strchr(first + 1, '.') : NULL;
	*out = (struct jwt){0};
	if (!second || strchr(second + 1, '.') || strlen(text) > JWT_MAX_BYTES)
		return "it is not a signed JWT of at most 24 KiB";
	out->header = part_parse(text, (size_t)(first - text));
	out->claims = part_parse(first + 1, (size_t)(second - first - 1));
	if (!js_is_object(out->header) || !js_is_object(out->claims))
		return "it is not a signed JWT";
	if (!algorithm_of(out))
		return "its algorithm is not accepted: use RS, PS or ES with 256, 384 or 512 bits";
	if (js_get(out->header, "crit"))
		return "its header requires an extension";
	struct text signature = {0};
	const bool is_signed =
		base64url_decode(second + 1, strlen(second + 1), &signature) && signature.len_bytes;
	text_free(&signature);
	return is_signed ? NULL : "its signature is missing or malformed";
}

void jwt_free(struct jwt *jwt)
{
	js_free(jwt->header);
	js_free(jwt->claims);
	*jwt = (struct jwt){0};
}

bool jwt_key_fits(const struct jwt *jwt, const struct js *key)
{
	const struct algorithm *algorithm = algorithm_of(jwt);
	const size_t digits = strlen(document_text(key, "n"));
	assert(algorithm);
	return document_is(key, "kty", algorithm->key_type) &&
	       (*algorithm->curve ? document_is(key, "crv", algorithm->curve)
				  : digits >= RSA_MIN_DIGITS && digits <= RSA_MAX_DIGITS) &&
	       (!js_get(key, "use") || document_is(key, "use", "sig")) &&
	       (!js_get(key, "alg") || document_is(key, "alg", algorithm->name)) &&
	       (!js_get(jwt->header, "kid") || js_equal(js_get(key, "kid"), js_get(jwt->header, "kid")));
}

bool jwt_list_has(const struct js *value, const char *text)
{
	return js_text(value) ? strcmp(js_text(value), text) == 0 : js_has_text(value, text);
}

const char *jwt_claims_check(const struct js *claims, const struct jwt_rules *rules,
			     uint64_t *expires_wall_ns)
{
	const struct js *audiences = js_get(claims, "aud"), *not_before = js_get(claims, "nbf");
	const uint64_t now_s = rules->wall_ns / NS_PER_S;
	uint64_t expires_s, issued_s, not_before_s = 0;
	if (!document_is(claims, "iss", rules->issuer))
		return "it has another issuer";
	const bool is_for_api = !rules->nonce && *rules->audience && jwt_list_has(audiences, rules->audience);
	if (!is_for_api && !jwt_list_has(audiences, rules->client_id))
		return "it has another audience";
	if (!is_for_api && (js_get(claims, "azp") || js_length(audiences) > 1) &&
	    !document_is(claims, "azp", rules->client_id))
		return "it was issued to another client";
	if (!*document_text(claims, "sub") || !js_whole_number(js_get(claims, "exp"), &expires_s) ||
	    !js_whole_number(js_get(claims, "iat"), &issued_s) ||
	    (not_before && !js_whole_number(not_before, &not_before_s)))
		return "it lacks one of the claims sub, exp and iat, or a time in it is not a whole number";
	if (expires_s <= now_s)
		return "it has expired";
	if (u64_max(issued_s, not_before_s) > now_s + CLOCK_SKEW_S)
		return "it is not valid yet; compare the clocks of this node and the provider";
	if (rules->nonce && !document_is(claims, "nonce", rules->nonce))
		return "it belongs to another login";
	*expires_wall_ns = u64_min(expires_s, TIME_MAX_S) * NS_PER_S;
	return NULL;
}

const struct js *jwt_claim(const struct js *claims, const char *name)
{
	while (!js_get(claims, name) && strchr(name, '.')) {
		char *first = mem_printf("%.*s", (int)strcspn(name, "."), name);
		claims = js_get(claims, first);
		name += strlen(first) + 1;
		free(first);
	}
	return js_get(claims, name);
}

bool jwt_is_unverified_email(const struct js *claims, const char *name)
{
	/* Cognito sends a text, and Entra ID has a claim of its own. */
	const struct js *said =
		js_get(claims, js_get(claims, "email_verified") ? "email_verified" : "xms_edov");
	const struct js *value = jwt_claim(claims, name);
	if (!value || js_true(said) || jwt_list_has(said, "true"))
		return false;
	return strcmp(name, "email") == 0 || (said && js_equal(value, js_get(claims, "email")));
}

enum api_role jwt_role(const struct js *groups, const struct js *roles)
{
	enum api_role highest = API_NOBODY, role;
	for (size_t i = 0; i < (js_is_array(groups) ? js_length(groups) : 1); i++) {
		const char *group = js_text(js_is_array(groups) ? js_at(groups, i) : groups);
		if (group && api_role_parse(document_text(roles, group), &role) == 0 && role > highest)
			highest = role;
	}
	return highest;
}

void jwt_user(const struct js *claims, char out[API_USER_SIZE])
{
	const char *name = document_text(claims, "preferred_username");
	const struct js *is_verified = js_get(claims, "email_verified");
	char escaped[API_USER_SIZE];
	if (!*name && (!is_verified || js_true(is_verified)))
		name = document_text(claims, "email");
	text_escape(escaped, sizeof(escaped), *name ? name : document_text(claims, "sub"), "");
	text_utf8(out, API_USER_SIZE, escaped);
}
