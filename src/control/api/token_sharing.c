/*
 * token_sharing.c: keeps the tables of tokens (tokens.h) the same on all nodes.
 *
 *     token/DIGEST      a token, valid or revoked
 *     token/forgotten   a revocation was removed before its token expired
 *
 * A change counts once it is in this node's file. It then goes to the metastore, and straight to the other nodes, so that it is in force everywhere
 * when the call returns, even without the metastore. Each node merges the records into its table, and writes back what they lack.
 * That repairs a restored or emptied metastore, and shares the tokens of a node that joins or is upgraded.
 * Once a revocation has been forgotten, a token that the metastore had and has no longer may be that one, so it is dropped instead.
 */
#include "control/api/route.h"

#include "base/log.h"
#include "control/record/document.h"

#define FORGOTTEN    "forgotten"
#define BATCH_TOKENS 32u
#define BATCH_TRIES  4u
#define PUSH_TOKENS  400u /* they fit into a question */
#define PUSH_VOLUMES 4u	  /* take less of it than a token */
#define PUSH_NS	     (2 * NS_PER_S)
#define LOOK_NS	     (5 * NS_PER_S)
/* A node whose clock is ahead deletes a record early. The others do not write it back for its last minutes. */
#define SKEW_NS (300 * NS_PER_S)
/* An expired token's record goes this much earlier than its entry in the table, which the record would bring back. */
#define PRUNE_LEAD_NS (300 * NS_PER_S)

static uint64_t wall_now_ns(const struct api *api)
{
	return rt_wall_ns(node_rt(api->node));
}

static void table_tidy(const struct api *api, struct tokens *t)
{
	tokens_tidy(t, wall_now_ns(api), rt_now_ns(node_rt(api->node)));
}

/* Are the facts those of a metastore that is open? Just after a node has joined or left, they are still the former one's. */
static bool metastore_is_current(struct node *n)
{
	if (!node_meta_is_usable(n) || !node_meta_enter(n))
		return false;
	node_meta_leave(n, 0);
	return true;
}

static const struct document *record_of(const struct api *api, const struct token *token)
{
	char name[2 * DIGEST_BYTES + 1];
	hex_print(token->digest, DIGEST_BYTES, name);
	return document_find(node_facts(api->node), DOCUMENT_TOKEN, name);
}

static bool record_is_revoked(const struct document *record)
{
	return js_true(js_get(record->value, "is_revoked"));
}

/* ---- this node's table ---- */

static int table_save(struct api *api, const struct tokens *table)
{
	char *text = tokens_print(table);
	int err = api->token_store->save(api->token_store->ctx, text);
	free(text);
	return err;
}

static void table_take(struct api *api, struct tokens *next)
{
	tokens_free(&api->tokens);
	api->tokens = *next;
	api->token_store->changed(api->token_store->ctx, &api->tokens);
}

static void records_merge(const struct api *api, struct tokens *t)
{
	const struct facts *facts = node_facts(api->node);
	const struct uuid *self = node_id(api->node);
	const bool has_moved = !uuid_equal(node_meta_cluster_id(api->node), &t->cluster_id);
	const bool has_left = has_moved && !uuid_is_nil(&t->cluster_id);
	t->cluster_id = *node_meta_cluster_id(api->node);

	const bool has_forgotten = document_find(facts, DOCUMENT_TOKEN, FORGOTTEN) != NULL;
	size_t kept = 0;
	for (size_t i = 0; i < t->count; i++) {
		struct token *token = &t->list[i];
		if (has_left && !token->is_from_before_join)
			continue;
		token->is_shared &= !has_moved;
		if (uuid_is_nil(&token->node_id) && !record_of(api, token))
			token->node_id = *self;
		if (!has_forgotten || !token->is_shared || record_of(api, token))
			t->list[kept++] = *token;
	}
	t->count = kept;

	document_for_each(d, facts, DOCUMENT_TOKEN)
	{
		struct token token;
		if (token_decode(d->value, &token) != 0)
			continue;
		struct token *known = tokens_by_digest(t, token.digest);
		token.is_shared = true;
		token.is_from_before_join = false;
		if (known && uuid_is_nil(&known->node_id)) { /* the file had it without these fields */
			known->node_id = token.node_id;
			known->parent_id = token.parent_id;
			memcpy(known->user, token.user, sizeof(token.user));
		}
		if (!known && t->lacks_revocations && uuid_equal(&token.node_id, self))
			token_set_revoked(&token);
		(void)!tokens_put(t, &token); /* a full table admits no more */
	}
	for (size_t i = 0; has_moved && !has_left && i < t->count; i++)
		t->list[i].is_from_before_join |= uuid_equal(&t->list[i].node_id, self);
	t->lacks_revocations = false;
}

/* Brings the table up to date with the facts, the clock and `pushed`, which may be NULL. A revocation counts even if the file cannot be written. */
static void table_refresh(struct api *api, const struct js *pushed)
{
	struct tokens next;
	struct token token;
	fmutex_lock(&api->tokens_change);
	tokens_copy(&api->tokens, &next);
	const bool has_records = metastore_is_current(api->node);
	if (has_records)
		records_merge(api, &next);
	for (size_t i = 0; i < js_length(pushed); i++) {
		if (token_decode(js_at(pushed, i), &token) != 0)
			continue;
		token.is_from_before_join = false;
		(void)!tokens_put(&next, &token);
	}
	table_tidy(api, &next);
	const bool has_changed =
		next.count != api->tokens.count || next.lacks_revocations != api->tokens.lacks_revocations ||
		(next.count && (!uuid_equal(&next.cluster_id, &api->tokens.cluster_id) ||
				memcmp(next.list, api->tokens.list, next.count * sizeof(*next.list)) != 0));
	table_take(api, &next);
	/* Tidying alone can wait, so a daemon that may not start beside its peers leaves the file as it found it. */
	if ((has_changed && (has_records || pushed)) || api->tokens_are_unsaved) {
		int err = table_save(api, &api->tokens);
		if (err && !api->tokens_are_unsaved)
			LOG_WARN("api.tokens_not_saved", "cannot write the token list; Oxbow keeps trying",
				 F_ERR(err));
		api->tokens_are_unsaved = err != 0;
	}
	fmutex_unlock(&api->tokens_change);
}

/* ---- the metastore ---- */

struct batch {
	char keys[BATCH_TOKENS + 1][FACT_KEY_SIZE];
	char *values[BATCH_TOKENS + 1];
	struct meta_compare compares[BATCH_TOKENS + 1];
	struct meta_write writes[BATCH_TOKENS + 1];
	size_t count;
};

/* Takes `value`; NULL deletes. */
static void batch_add(struct api *api, struct batch *b, const char *name, struct js *value)
{
	const struct document *old = document_find(node_facts(api->node), DOCUMENT_TOKEN, name);
	const size_t i = b->count++;
	assert(i < ARRAY_COUNT(b->keys));
	if (value) { /* so that of two nodes that write the same, only one has written it */
		const struct uuid write_id = rt_random_uuid(node_rt(api->node));
		js_set_uuid(value, "write", &write_id);
	}
	document_key(b->keys[i], DOCUMENT_TOKEN, name);
	b->values[i] = value ? document_encode(value) : NULL;
	b->compares[i] = (struct meta_compare){b->keys[i], old ? old->revision : 0};
	b->writes[i] = (struct meta_write){.key = b->keys[i],
					   .value = b->values[i],
					   .value_len_bytes = value ? strlen(b->values[i]) : 0,
					   .is_delete = !value};
}

static void batch_add_token(struct api *api, struct batch *b, const struct token *token)
{
	char name[2 * DIGEST_BYTES + 1];
	hex_print(token->digest, DIGEST_BYTES, name);
	batch_add(api, b, name, token_encode(token));
}

/* Empties it. */
static int batch_commit(struct api *api, struct batch *b, struct node_why *why)
{
	int err = node_meta_commit(api->node, &(struct meta_txn){b->compares, b->count, b->writes, b->count},
				   "the tokens", why);
	while (b->count)
		free(b->values[--b->count]);
	return err;
}

static bool is_to_be_written(const struct api *api, const struct token *token)
{
	const struct document *record = record_of(api, token);
	if (record)
		return token->is_revoked && !record_is_revoked(record);
	return !token->is_shared || !token->expires_wall_ns ||
	       token->expires_wall_ns > wall_now_ns(api) + SKEW_NS;
}

static bool has_any_to_write(const struct api *api)
{
	for (size_t i = 0; i < api->tokens.count; i++)
		if (is_to_be_written(api, &api->tokens.list[i]))
			return true;
	return false;
}

/* 0: the metastore has all that the table has. */
static int records_write(struct api *api, struct node_why *why)
{
	struct batch *b = mem_zalloc(sizeof(*b));
	int err = 0;
	fmutex_lock(&api->tokens_sharing);
	for (unsigned conflicts = 0; !err && has_any_to_write(api);) {
		node_facts_catch_up(api->node); /* another node may just have written it */
		table_refresh(api, NULL);
		if (!metastore_is_current(api->node))
			break;
		for (size_t i = 0; i < api->tokens.count && b->count < BATCH_TOKENS; i++)
			if (is_to_be_written(api, &api->tokens.list[i]))
				batch_add_token(api, b, &api->tokens.list[i]);
		err = b->count ? batch_commit(api, b, why) : 0;
		if (err == OXE_DIFFERS && ++conflicts < BATCH_TRIES)
			err = 0;
		table_refresh(api, NULL);
	}
	fmutex_unlock(&api->tokens_sharing);
	free(b);
	return err || metastore_is_current(api->node) ? err : node_meta_away(api->node, why);
}

/* The leader deletes the records that tokens_tidy has removed from its table. Returns whether there may be more. */
static bool records_prune(struct api *api)
{
	const struct facts *facts = node_facts(api->node);
	struct node_why why;
	struct token token;
	if (!metastore_is_current(api->node) ||
	    (!uuid_is_nil(&facts->leader_id) && !uuid_equal(&facts->leader_id, node_id(api->node))))
		return false;
	struct tokens kept;
	struct batch *b = mem_zalloc(sizeof(*b));
	bool forgets = false;
	tokens_copy(&api->tokens, &kept);
	records_merge(api, &kept);
	tokens_tidy(&kept, wall_now_ns(api), rt_now_ns(node_rt(api->node)) + PRUNE_LEAD_NS);
	document_for_each(d, facts, DOCUMENT_TOKEN)
	{
		if (b->count == BATCH_TOKENS || token_decode(d->value, &token) != 0 ||
		    tokens_by_digest(&kept, token.digest))
			continue;
		const bool has_expired = token.expires_wall_ns && token.expires_wall_ns <= wall_now_ns(api);
		if (has_expired || token.is_revoked)
			batch_add(api, b, d->name, NULL);
		forgets |= !has_expired && token.is_revoked;
	}
	tokens_free(&kept);
	if (forgets)
		batch_add(api, b, FORGOTTEN, js_object());
	const bool is_full = b->count >= BATCH_TOKENS;
	const bool has_deleted =
		b->count && batch_commit(api, b, &why) == 0; /* else the next look tries again */
	free(b);
	return is_full && has_deleted;
}

static void sharing_main(void *arg)
{
	struct api *api = arg;
	struct node *n = api->node;
	struct node_why why;
	uint64_t seen_change = 0, look_ns = 0;
	while (!node_is_stopping(n)) {
		const uint64_t revision = node_facts_revision(n), now_ns = rt_now_ns(node_rt(n));
		const uint64_t change = document_changes(node_facts(n), DOCUMENT_TOKEN);
		if (change != seen_change || now_ns >= look_ns) {
			seen_change = change;
			table_refresh(api, NULL);
			if (metastore_is_current(n))
				(void)!records_write(api, &why); /* the next look tries again */
		}
		if (now_ns >= look_ns)
			look_ns = now_ns + (records_prune(api) ? 0 : LOOK_NS);
		node_facts_wait(n, revision, look_ns);
	}
}

void api_tokens_share_start(struct api *api)
{
	if (api->token_store)
		fiber_spawn_big(node_rt(api->node), "tokens", sharing_main, api);
}

/* ---- changes ---- */

void tokens_catch_up(struct api *api)
{
	node_facts_catch_up(api->node);
	if (api->token_store)
		table_refresh(api, NULL);
}

int tokens_change_begin(struct call *c, struct tokens *next)
{
	struct api *api = c->api;
	if (!api->token_store) {
		why_set(&c->why, OXE_NOTREADY, "the token list could not be read");
		why_hint(&c->why, "see the daemon's log");
		return OXE_NOTREADY;
	}
	tokens_catch_up(api);
	fmutex_lock(&api->tokens_change);
	tokens_copy(&api->tokens, next);
	return 0;
}

/* Have all other nodes taken it? Takes `list`, which has all changes if `have_all`. */
static bool others_tell(struct api *api, struct js *list, bool have_all, struct js *missed)
{
	static const struct api_caller caller = {API_ADMIN, "oxbowd"};
	const struct facts *facts = node_facts(api->node);
	const struct fact_node *f;
	if (!facts) {
		js_free(list);
		return !elsewhere_is_unknown(api);
	}
	struct elsewhere *others = mem_zalloc(sizeof(*others));
	list_for_each (f, &facts->nodes, link)
		if (!uuid_equal(&f->id, node_id(api->node)))
			elsewhere_put(others, &f->id);
	struct js *changes = js_object(), *body = js_object();
	js_set(changes, "tokens", list);
	js_set(body, "changes", changes);
	elsewhere_change(others, "POST", body);
	others->deadline_ns = rt_now_ns(node_rt(api->node)) + PUSH_NS;
	elsewhere_fetch(api, &caller, others, "/v1/token-changes", 0);
	struct js *names = elsewhere_left_out(api, others);
	have_all &= !js_length(names);
	if (missed)
		js_push_all(missed, names);
	js_free(names);
	elsewhere_free(others);
	return have_all;
}

int tokens_change_end(struct call *c, struct tokens *next, int err, bool *is_everywhere)
{
	return tokens_change_spread(c, next, err, is_everywhere, NULL);
}

int tokens_change_spread(struct call *c, struct tokens *next, int err, bool *is_everywhere, struct js *missed)
{
	struct api *api = c->api;
	struct node_why why;
	table_tidy(api, next);
	if (!err && (err = table_save(api, next)) != 0) {
		why_set(&c->why, err, "cannot write the token list");
		why_hint(&c->why, "check for free space in the data directory");
	}
	if (err)
		tokens_free(next);
	else
		table_take(api, next);
	fmutex_unlock(&api->tokens_change);
	if (err)
		return err;

	struct js *news = js_array();
	size_t pushed = 0;
	for (size_t i = 0; i < api->tokens.count && pushed < PUSH_TOKENS; i++) {
		const struct token *token = &api->tokens.list[i];
		if (token->is_shared)
			continue;
		js_push(news, token_encode(token));
		pushed += 1 + token->volume_count / PUSH_VOLUMES;
	}
	const bool is_stored = metastore_is_current(api->node) && records_write(api, &why) == 0;
	*is_everywhere = others_tell(api, news, pushed < PUSH_TOKENS, missed) || is_stored;
	return 0;
}

int token_changes_post(struct call *c)
{
	if (!c->request->is_passed_on)
		return why_set(&c->why, OXE_PERM, "only nodes of the cluster may pass on tokens");
	if (!c->api->token_store)
		return why_set(&c->why, OXE_NOTREADY, "the token list could not be read");
	table_refresh(c->api, js_get(c->object, "tokens"));
	c->result = js_object();
	return 0;
}

int login_link_claim(struct api *api, struct token link)
{
	struct node_why why;
	if (!metastore_is_current(api->node) || records_write(api, &why) != 0)
		return OXE_NOTREADY;
	const struct document *record = record_of(api, &link);
	if (!record || record_is_revoked(record))
		return OXE_DIFFERS;
	struct batch *b = mem_zalloc(sizeof(*b));
	token_set_revoked(&link);
	batch_add_token(api, b, &link);
	int err = batch_commit(api, b, &why);
	free(b);
	return err;
}
