/* tokens.c: the table of tokens, as text and in memory. See tokens.h. */
#include "control/api/tokens.h"

#include "control/migrate/migrate.h"
#include "control/record/document.h"

#include <stdio.h>

#define TOKENS_FORMAT 2
#define ID_BYTES      7 /* so that JSON holds an id as an integer */
#define SKEW_MAX_NS   (3600 * NS_PER_S)
#define NOTICED_NS                                                                                           \
	(60 * NS_PER_S) /* after its expiry, tokens_tidy has seen a token, unless the clock jumped */

void tokens_free(struct tokens *t)
{
	free(t->list);
	*t = (struct tokens){0};
}

void tokens_copy(const struct tokens *from, struct tokens *to)
{
	*to = *from;
	to->list = mem_alloc((from->count + 1) * sizeof(*to->list));
	if (from->count)
		memcpy(to->list, from->list, from->count * sizeof(*to->list));
}

/* ---- finding --------------------------------------------------------------------------------------------------------- */

/* The index of the first token whose digest does not sort before these bytes. */
static size_t position_of(const struct tokens *t, const uint8_t *prefix, size_t len_bytes)
{
	size_t low = 0, high = t->count;
	while (low < high) {
		size_t middle = low + (high - low) / 2;
		if (memcmp(t->list[middle].digest, prefix, len_bytes) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

struct token *tokens_by_digest(const struct tokens *t, const uint8_t digest[DIGEST_BYTES])
{
	size_t i = position_of(t, digest, DIGEST_BYTES);
	return i < t->count && memcmp(t->list[i].digest, digest, DIGEST_BYTES) == 0 ? &t->list[i] : NULL;
}

/* The time that this takes can give away a digest at most, and that admits nobody. */
struct token *tokens_by_text(const struct tokens *t, const char *text)
{
	uint8_t shown[DIGEST_BYTES];
	digest(text, strlen(text), shown);
	return tokens_by_digest(t, shown);
}

uint64_t token_id(const struct token *token)
{
	uint64_t id = 1;
	for (size_t i = 0; i < ID_BYTES; i++)
		id = id << 8 | token->digest[i];
	return id;
}

/* In any state. */
static const struct token *token_with_id(const struct tokens *t, uint64_t id)
{
	uint8_t prefix[ID_BYTES];
	for (size_t i = 0; i < ID_BYTES; i++)
		prefix[i] = (uint8_t)(id >> 8 * (ID_BYTES - 1 - i));
	size_t i = position_of(t, prefix, ID_BYTES);
	return i < t->count && token_id(&t->list[i]) == id ? &t->list[i] : NULL;
}

static bool is_expired(const struct token *token, uint64_t wall_ns)
{
	return token->expires_wall_ns && wall_ns >= token->expires_wall_ns;
}

/* A token that a clock far ahead has dated would outlive its term by as much. */
bool token_is_valid(const struct token *token, uint64_t wall_ns)
{
	const bool is_premature = token->expires_wall_ns && token->created_wall_ns > wall_ns + SKEW_MAX_NS;
	return !token->is_revoked && !is_expired(token, wall_ns) && !is_premature;
}

const struct token *tokens_by_id(const struct tokens *t, uint64_t id, uint64_t wall_ns)
{
	const struct token *token = token_with_id(t, id);
	return token && token_is_valid(token, wall_ns) ? token : NULL;
}

const struct token *tokens_find(const struct tokens *t, const char *text, uint64_t wall_ns)
{
	const struct token *token = tokens_by_text(t, text);
	return token && token_is_valid(token, wall_ns) ? token : NULL;
}

/* ---- changing -------------------------------------------------------------------------------------------------------- */

void token_make(struct token *token, const uint8_t secret[TOKEN_SECRET_BYTES], char text[TOKEN_TEXT_SIZE])
{
	int used = snprintf(text, TOKEN_TEXT_SIZE, "%s.", token->name);
	hex_print(secret, TOKEN_SECRET_BYTES, text + used);
	digest(text, strlen(text), token->digest);
}

void token_set_revoked(struct token *token)
{
	token->is_shared &= token->is_revoked;
	token->is_revoked = true;
}

int tokens_put(struct tokens *t, const struct token *token)
{
	struct token *old = tokens_by_digest(t, token->digest);
	if (old) {
		old->is_of_join_token |= token->is_of_join_token;
		if (token->is_revoked)
			token_set_revoked(old);
		if (token->is_shared) /* a restored metastore may lack the revocation again */
			old->is_shared = old->is_revoked == token->is_revoked;
		return 0;
	}
	if (t->count == TOKENS_HELD_MAX)
		return OXE_BUSY;
	size_t i = position_of(t, token->digest, DIGEST_BYTES);
	t->list = mem_realloc(t->list, (t->count + 1) * sizeof(*t->list));
	memmove(&t->list[i + 1], &t->list[i], (t->count++ - i) * sizeof(*t->list));
	t->list[i] = *token;
	return 0;
}

bool tokens_revoke(struct tokens *t, const char *name)
{
	bool is_news = false;
	for (struct token *token = t->list; token < t->list + t->count; token++) {
		if (strcmp(token->name, name) != 0)
			continue;
		token_set_revoked(token);
		is_news |= !token->is_shared;
	}
	return is_news;
}

/* Does a revocation of `a` matter for less long than one of `b`? All nodes agree on this order. */
static bool matters_less(const struct token *a, const struct token *b)
{
	uint64_t a_ns = a->expires_wall_ns - 1, b_ns = b->expires_wall_ns - 1; /* 0 sorts last */
	return a_ns != b_ns ? a_ns < b_ns : a->created_wall_ns < b->created_wall_ns;
}

/* If the clock has jumped over its expiry, and may be corrected, only its whole term proves that the token has expired. */
static uint64_t expired_kept_ns(const struct token *token, uint64_t wall_ns)
{
	const uint64_t term_ns =
		token->expires_wall_ns - u64_min(token->expires_wall_ns, token->created_wall_ns);
	return u64_max(TOKENS_EXPIRED_KEPT_NS, wall_ns - token->expires_wall_ns > NOTICED_NS ? term_ns : 0);
}

void tokens_tidy(struct tokens *t, uint64_t wall_ns, uint64_t now_ns)
{
	for (bool has_changed = true; has_changed;) { /* once for each generation */
		has_changed = false;
		for (size_t i = 0; i < t->count; i++) {
			struct token *token = &t->list[i];
			const struct token *parent =
				token->is_revoked ? NULL : token_with_id(t, token->parent_id);
			if (parent && parent->is_revoked) {
				token_set_revoked(token);
				has_changed = true;
			}
		}
	}

	size_t kept = 0, revoked = 0;
	for (size_t i = 0; i < t->count; i++) {
		struct token *token = &t->list[i];
		if (!is_expired(token, wall_ns))
			token->remove_ns = 0;
		else if (!token->remove_ns)
			token->remove_ns = now_ns + expired_kept_ns(token, wall_ns);
		if (token->remove_ns && (now_ns >= token->remove_ns || t->count > TOKENS_CROWDED))
			continue;
		revoked += t->list[i].is_revoked && t->list[i].is_shared;
		t->list[kept++] = t->list[i];
	}
	t->count = kept;

	for (; revoked > TOKENS_REVOKED_MAX; revoked--) {
		struct token *least = NULL, *end = t->list + t->count--;
		for (struct token *token = t->list; token < end; token++)
			if (token->is_revoked && token->is_shared && (!least || matters_less(token, least)))
				least = token;
		assert(least);
		memmove(least, least + 1, (size_t)(end - least - 1) * sizeof(*least));
	}
}

/* ---- as text --------------------------------------------------------------------------------------------------------- */

int token_role_parse(const char *name, enum api_role *out)
{
	if (strcmp(name, api_role_name(API_ATTACH)) != 0)
		return api_role_parse(name, out);
	*out = API_ATTACH;
	return 0;
}

struct js *token_volumes_encode(const struct token *token)
{
	char id[UUID_TEXT_LEN + 1];
	struct js *list = js_array();
	for (uint32_t i = 0; i < token->volume_count; i++)
		js_push_text(list, uuid_format(&token->volume_ids[i], id));
	return list;
}

struct js *token_encode(const struct token *token)
{
	struct js *o = js_object();
	char hex[2 * DIGEST_BYTES + 1];
	hex_print(token->digest, DIGEST_BYTES, hex);
	js_set_text(o, "name", token->name);
	js_set_text(o, "role", api_role_name(token->role));
	js_set_text(o, "digest", hex);
	js_set_u64(o, "created_wall_ns", token->created_wall_ns);
	js_set_u64(o, "expires_wall_ns", token->expires_wall_ns);
	js_set_uuid(o, "node", &token->node_id);
	if (token->parent_id)
		js_set_u64(o, "parent", token->parent_id);
	if (*token->user)
		js_set_text(o, "user", token->user);
	if (token->is_link)
		js_set_bool(o, "is_link", true);
	if (token->is_revoked)
		js_set_bool(o, "is_revoked", true);
	if (token->is_shared)
		js_set_bool(o, "is_shared", true);
	if (token->is_from_before_join)
		js_set_bool(o, "is_from_before_join", true);
	if (token->is_of_join_token)
		js_set_bool(o, "is_of_join_token", true);
	if (token->volume_count)
		js_set(o, "volumes", token_volumes_encode(token));
	return o;
}

int token_decode(const struct js *o, struct token *out)
{
	const char *name = document_text(o, "name");
	memset(out, 0, sizeof(*out)); /* tables are compared as bytes */
	if (!node_name_is_valid(name) || token_role_parse(document_text(o, "role"), &out->role) != 0 ||
	    !js_u64(js_get(o, "created_wall_ns"), &out->created_wall_ns) ||
	    !js_u64(js_get(o, "expires_wall_ns"), &out->expires_wall_ns) ||
	    (js_get(o, "parent") && !js_u64(js_get(o, "parent"), &out->parent_id)) ||
	    !hex_parse(document_text(o, "digest"), out->digest, DIGEST_BYTES))
		return OXE_CORRUPT;
	const struct js *volumes = js_get(o, "volumes");
	if (js_length(volumes) > TOKEN_VOLUMES_MAX || (js_length(volumes) > 0) != (out->role == API_ATTACH))
		return OXE_CORRUPT;
	for (; out->volume_count < js_length(volumes); out->volume_count++) {
		const char *text = js_text(js_at(volumes, out->volume_count));
		struct uuid *id = &out->volume_ids[out->volume_count];
		if (!text || uuid_parse(text, id) != 0 || uuid_is_nil(id))
			return OXE_CORRUPT;
	}
	snprintf(out->name, sizeof(out->name), "%s", name);
	text_utf8(out->user, sizeof(out->user), document_text(o, "user"));
	out->node_id = document_uuid(o, "node");
	out->is_link = js_true(js_get(o, "is_link"));
	out->is_revoked = js_true(js_get(o, "is_revoked"));
	out->is_of_join_token = js_true(js_get(o, "is_of_join_token"));
	out->is_shared = js_true(js_get(o, "is_shared"));
	out->is_from_before_join = js_true(js_get(o, "is_from_before_join"));
	return 0;
}

char *tokens_print(const struct tokens *t)
{
	struct js *root = js_object(), *list = js_array();
	for (size_t i = 0; i < t->count; i++)
		js_push(list, token_encode(&t->list[i]));
	js_set_u64(root, "format", TOKENS_FORMAT);
	js_set_uuid(root, "cluster", &t->cluster_id);
	js_set_bool(root, "lacks_revocations", t->lacks_revocations);
	js_set(root, "tokens", list);
	char *text = js_print(root, true);
	js_free(root);
	return text;
}

static int tokens_read(const struct js *root, struct tokens *out)
{
	const struct js *list = js_get(root, "tokens");
	struct token token;
	uint64_t format;
	if (!js_u64(js_get(root, "format"), &format) || !js_is_array(list))
		return OXE_CORRUPT;
	int err = format == TOKENS_FORMAT ? 0 : OXE_VERSION;
	for (size_t i = 0; !err && i < js_length(list); i++)
		err = token_decode(js_at(list, i), &token) ?: tokens_put(out, &token);
	out->cluster_id = document_uuid(root, "cluster");
	out->lacks_revocations = js_true(js_get(root, "lacks_revocations"));
	return err;
}

int tokens_parse(const char *text, struct tokens *out)
{
	struct js *root;
	char why[120];
	*out = (struct tokens){0};
	if (js_parse(text, strlen(text), &root, why, sizeof(why)) != 0)
		return OXE_CORRUPT;
	migrate_tokens(root);
	int err = tokens_read(root, out);
	js_free(root);
	if (err)
		tokens_free(out);
	return err;
}
