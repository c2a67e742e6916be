/* jwt_fuzz.c: any bytes as a JWT, and as the claims and the key of one. */
#include "control/api/sso/jwt.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static const struct jwt_rules rules = {"https://id.test", "oxbow", "api", NULL, 1000 * NS_PER_S};
	char *text = mem_zalloc(size + 1), user[API_USER_SIZE], why[120];
	struct js *value;
	struct jwt jwt;
	uint64_t expires_wall_ns;
	memcpy(text, data, size);
	if (!jwt_parse(text, &jwt))
		jwt_key_fits(&jwt, jwt.claims);
	jwt_free(&jwt);
	if (js_parse(text, size, &value, why, sizeof(why)) == 0) {
		if (!jwt_claims_check(value, &rules, &expires_wall_ns))
			assert(expires_wall_ns > rules.wall_ns);
		jwt_role(jwt_claim(value, "a.groups"), js_get(value, "roles"));
		jwt_user(value, user);
		assert(text_is_utf8(user));
		js_free(value);
	}
	free(text);
	return 0;
}
