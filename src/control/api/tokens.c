/* tokens.c: the table of tokens, as text and in memory. See tokens.h. */
#include "control/api/tokens.h"

#include "control/js.h"

#include <stdio.h>

#define TOKENS_FORMAT 1

void tokens_free(struct tokens *t)
{
	free(t->list);
	*t = (struct tokens){0};
}

void tokens_copy(const struct tokens *from, struct tokens *to)
{
	to->count = from->count;
	to->list = mem_alloc((from->count + 1) * sizeof(*to->list));
	if (from->count)
		memcpy(to->list, from->list, from->count * sizeof(*to->list));
}

/* ---- as text --------------------------------------------------------------------------------------------------------- */

static int hex_digit(char c)
{
	return c >= '0' && c <= '9' ? c - '0' : c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
}

static int digest_parse(const char *text, uint8_t out[DIGEST_BYTES])
{
	if (!text || strlen(text) != 2 * DIGEST_BYTES)
		return OXE_CORRUPT;
	for (size_t i = 0; i < DIGEST_BYTES; i++) {
		int high = hex_digit(text[2 * i]), low = hex_digit(text[2 * i + 1]);
		if (high < 0 || low < 0)
			return OXE_CORRUPT;
		out[i] = (uint8_t)(high << 4 | low);
	}
	return 0;
}

char *tokens_print(const struct tokens *t)
{
	struct js *root = js_object(), *list = js_array();
	char hex[2 * DIGEST_BYTES + 1];
	for (size_t i = 0; i < t->count; i++) {
		struct js *o = js_object();
		hex_print(t->list[i].digest, DIGEST_BYTES, hex);
		js_set_text(o, "name", t->list[i].name);
		js_set_text(o, "role", api_role_name(t->list[i].role));
		js_set_text(o, "digest", hex);
		js_set_u64(o, "created_wall_ns", t->list[i].created_wall_ns);
		js_set_u64(o, "expires_wall_ns", t->list[i].expires_wall_ns);
		if (t->list[i].parent_id)
			js_set_u64(o, "parent", t->list[i].parent_id);
		js_push(list, o);
	}
	js_set_u64(root, "format", TOKENS_FORMAT);
	js_set(root, "tokens", list);
	char *text = js_print(root, true);
	js_free(root);
	return text;
}

static int token_parse(const struct js *o, struct token *out)
{
	const char *name = js_text(js_get(o, "name")), *role = js_text(js_get(o, "role"));
	if (!name || !node_name_is_valid(name) || !role || api_role_parse(role, &out->role) != 0 ||
	    !js_u64(js_get(o, "created_wall_ns"), &out->created_wall_ns) ||
	    !js_u64(js_get(o, "expires_wall_ns"), &out->expires_wall_ns))
		return OXE_CORRUPT;
	out->parent_id = 0;
	if (js_get(o, "parent") && !js_u64(js_get(o, "parent"), &out->parent_id))
		return OXE_CORRUPT;
	snprintf(out->name, sizeof(out->name), "%s", name);
	return digest_parse(js_text(js_get(o, "digest")), out->digest);
}

static int tokens_read(const struct js *root, struct tokens *out)
{
	const struct js *list = js_get(root, "tokens");
	struct token token;
	uint64_t format;
	if (!js_u64(js_get(root, "format"), &format) || !js_is_array(list))
		return OXE_CORRUPT;
	int err = format == TOKENS_FORMAT ? 0 : OXE_VERSION;
	for (size_t i = 0; !err && i < js_length(list); i++) {
		err = token_parse(js_at(list, i), &token);
		if (!err)
			err = tokens_put(out, &token);
	}
	return err;
}

int tokens_parse(const char *text, struct tokens *out)
{
	struct js *root;
	char why[120];
	*out = (struct tokens){0};
	if (js_parse(text, strlen(text), &root, why, sizeof(why)) != 0)
		return OXE_CORRUPT;
	int err = tokens_read(root, out);
	js_free(root);
	if (err)
		tokens_free(out);
	return err;
}

/* ---- the table ------------------------------------------------------------------------------------------------------- */

void token_make(struct token *token, const uint8_t secret[TOKEN_SECRET_BYTES], char text[TOKEN_TEXT_SIZE])
{
	int used = snprintf(text, TOKEN_TEXT_SIZE, "%s.", token->name);
	hex_print(secret, TOKEN_SECRET_BYTES, text + used);
	digest(text, strlen(text), token->digest);
}

/* By a name that need not be terminated. */
static struct token *token_named(const struct tokens *t, const char *name, size_t len_bytes)
{
	for (size_t i = 0; i < t->count; i++) {
		if (strlen(t->list[i].name) == len_bytes && memcmp(t->list[i].name, name, len_bytes) == 0)
			return &t->list[i];
	}
	return NULL;
}

int tokens_put(struct tokens *t, const struct token *token)
{
	struct token *old = token_named(t, token->name, strlen(token->name));
	if (!old && t->count == TOKENS_MAX)
		return OXE_BUSY;
	if (!old) {
		t->list = mem_realloc(t->list, (t->count + 1) * sizeof(*t->list));
		old = &t->list[t->count++];
	}
	*old = *token;
	return 0;
}

bool tokens_remove(struct tokens *t, const char *name)
{
	struct token *token = token_named(t, name, strlen(name));
	if (token)
		*token = t->list[--t->count];
	return token != NULL;
}

uint64_t token_id(const struct token *token)
{
	uint64_t id = 1; /* of 57 bits, so that JSON holds it as an integer */
	for (size_t i = 0; i < 7; i++)
		id = id << 8 | token->digest[i];
	return id;
}

static bool is_expired(const struct token *token, uint64_t wall_ns)
{
	return token->expires_wall_ns && wall_ns >= token->expires_wall_ns;
}

const struct token *tokens_by_id(const struct tokens *t, uint64_t id, uint64_t wall_ns)
{
	for (size_t i = 0; i < t->count; i++)
		if (token_id(&t->list[i]) == id)
			return is_expired(&t->list[i], wall_ns) ? NULL : &t->list[i];
	return NULL;
}

void tokens_remove_orphans(struct tokens *t)
{
	for (size_t before = SIZE_MAX; t->count < before;) {
		before = t->count;
		for (size_t i = t->count; i-- > 0;)
			if (t->list[i].parent_id && !tokens_by_id(t, t->list[i].parent_id, 0))
				t->list[i] = t->list[--t->count];
	}
}

/* Looks at every byte, wherever the first one differs. */
static bool digest_equal(const uint8_t *a, const uint8_t *b)
{
	volatile uint8_t differs = 0;
	for (size_t i = 0; i < DIGEST_BYTES; i++)
		differs |= a[i] ^ b[i];
	return differs == 0;
}

const struct token *tokens_find(const struct tokens *t, const char *text, uint64_t wall_ns)
{
	uint8_t shown[DIGEST_BYTES];
	const char *dot = strrchr(text, '.');
	const struct token *token = dot ? token_named(t, text, (size_t)(dot - text)) : NULL;
	if (strlen(text) >= TOKEN_TEXT_SIZE || !token)
		return NULL;
	digest(text, strlen(text), shown);
	bool is_right = digest_equal(shown, token->digest);
	return is_right && !is_expired(token, wall_ns) ? token : NULL;
}
