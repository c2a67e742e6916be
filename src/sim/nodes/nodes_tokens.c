/*
 * nodes_tokens.c: API tokens, made and revoked on any node. Once the faults have stopped, the seed fails if
 *
 *     a node refuses a token that was handed out and never revoked
 *     a node accepts one whose revocation was confirmed
 *     two nodes disagree about one whose revocation failed
 */
#include "control/api/tokens.h"
#include "sim/nodes/nodes_private.h"

#define ISSUED_MAX 6u

static struct {
	bool is_drawn;
	struct issued {
		char name[8], text[TOKEN_TEXT_SIZE]; /* text "": its creation was not confirmed */
		bool may_be_revoked, is_revoked;
	} issued[ISSUED_MAX];
	uint32_t count;
	struct token_files {
		struct api_token_store store;
		char *saved;
		struct tokens admitted; /* as the HTTP server would have them */
	} files[WORLD_MACHINES_MAX];
} state;

static int file_load(void *ctx, char **text)
{
	const struct token_files *f = ctx;
	*text = f->saved ? mem_strdup(f->saved) : NULL;
	return f->saved ? 0 : OXE_NOENT;
}

static int file_save(void *ctx, const char *text)
{
	struct token_files *f = ctx;
	free(f->saved);
	f->saved = mem_strdup(text);
	return 0;
}

static void admitted_set(void *ctx, const struct tokens *tokens)
{
	struct token_files *f = ctx;
	tokens_free(&f->admitted);
	tokens_copy(tokens, &f->admitted);
}

void tokens_process_begin(struct machine *m)
{
	struct token_files *f = &state.files[m - w.machines];
	if (!state.is_drawn)
		return;
	f->store = (struct api_token_store){f, file_load, file_save, admitted_set};
	if (api_tokens_open(m->api, &f->store) != 0)
		nodes_fail("tokens: node %s cannot read its own file", m->name);
	api_tokens_share_start(m->api);
}

void tokens_world_end(void)
{
	for (struct token_files *f = state.files; f < state.files + WORLD_MACHINES_MAX; f++) {
		free(f->saved);
		tokens_free(&f->admitted);
	}
	memset(&state, 0, sizeof(state));
}

static void tokens_reset(bool is_drawn)
{
	state.is_drawn = is_drawn;
}

static void tokens_order(struct volume *v)
{
	(void)v;
	struct issued *t = state.count ? &state.issued[world_chance(state.count)] : NULL;
	if (t && *t->text && (state.count == ISSUED_MAX || world_chance(2))) {
		t->may_be_revoked = true;
		const bool is_confirmed = api(NULL, "DELETE", NULL, "/v1/tokens/%s", t->name) / 100 == 2;
		t->is_revoked |= is_confirmed;
	} else if (state.count < ISSUED_MAX) {
		struct js *reply;
		t = &state.issued[state.count++];
		snprintf(t->name, sizeof(t->name), "t%u", (uint8_t)state.count);
		if (api(&reply, "PUT", "{\"role\":\"read\"}", "/v1/tokens/%s", t->name) / 100 == 2)
			snprintf(t->text, sizeof(t->text), "%s", json_text(reply, "token"));
		js_free(reply);
	}
}

static const char *tokens_verify(void)
{
	for (const struct issued *t = state.issued; t < state.issued + state.count; t++) {
		const struct machine *accepting = NULL, *refusing = NULL;
		machines_for_each (m) {
			if (!m->rt || !*t->text)
				continue;
			const bool accepts = tokens_find(&state.files[m - w.machines].admitted, t->text,
							 rt_wall_ns(m->rt));
			*(accepts ? &accepting : &refusing) = m;
		}
		if (accepting && t->is_revoked)
			return complaint("token %s was revoked, and node %s accepts it", t->name,
					 accepting->name);
		if (refusing && !t->may_be_revoked)
			return complaint("token %s was never revoked, and node %s refuses it", t->name,
					 refusing->name);
		if (accepting && refusing)
			return complaint("node %s accepts token %s, and node %s refuses it", accepting->name,
					 t->name, refusing->name);
	}
	return NULL;
}

const struct feature feature_tokens = {
	.name = "tokens", .reset = tokens_reset, .order = tokens_order, .verify = tokens_verify};
