/* target_secrets.c: see target_secrets.h. */
#include "control/volume/target_secrets.h"

#include "base/log.h"
#include "base/secret_text.h"
#include "base/text.h"
#include "control/volume/master_keys.h"
#include "data/export/secret_wrap.h"

#include <stdio.h>

#define LABEL_SIZE 100

static const struct secret {
	const char *field;
	const char *option; /* NULL: it is stored only together with the one before it */
} secrets[] = {{"credentials", "--credentials-file"},
	       {"proxy", "--proxy"},
	       {"passphrase", "--passphrase-file"},
	       {"new_passphrase", NULL}};

static const char *label_of(const struct js *record, const char *field, char label[LABEL_SIZE])
{
	snprintf(label, LABEL_SIZE, "target.%.36s.%s", document_text(record, "id"), field);
	return label;
}

/* NULL: there is none, or one in the record itself replaces it. */
static const char *wrapped_of(const struct js *record, const char *field)
{
	return js_text(js_get(record, field)) ? NULL : js_text(js_get(js_get(record, "wrapped"), field));
}

static bool has_clear_text(const struct js *record)
{
	for (const struct secret *s = secrets; s < secrets + ARRAY_COUNT(secrets); s++) {
		if (*document_text(record, s->field))
			return true;
	}
	return false;
}

const char *target_key_user(const char *user)
{
	const size_t length = strlen(TARGET_KEY_USER_PREFIX);
	return strncmp(user, TARGET_KEY_USER_PREFIX, length) == 0 ? user + length : NULL;
}

bool target_secret_is_set(const struct js *record, const char *field)
{
	return *document_text(record, field) || wrapped_of(record, field);
}

uint64_t target_secrets_key_id(const struct js *record)
{
	for (const struct secret *s = secrets; s < secrets + ARRAY_COUNT(secrets); s++) {
		if (wrapped_of(record, s->field))
			return master_key_id_parse(document_text(js_get(record, "wrapped"), "master_key"));
	}
	return 0;
}

int target_secrets_unwrap(const struct node *n, const char *name, struct js *record, struct node_why *why)
{
	char label[LABEL_SIZE], node[NODE_NAME_SIZE], id[MASTER_KEY_ID_TEXT_SIZE];
	const uint64_t key_id = target_secrets_key_id(record);
	const struct master_key *master = keyring_find(master_keys(n), key_id);
	struct text options = {0};
	for (const struct secret *s = secrets; s < secrets + ARRAY_COUNT(secrets); s++) {
		const char *wrapped = wrapped_of(record, s->field);
		char *secret = wrapped && master
				       ? secret_unwrap(master, label_of(record, s->field, label), wrapped)
				       : NULL;
		if (secret)
			js_set_text(record, s->field, secret);
		else if (wrapped && !s->option)
			js_set_text(record, s->field, "");
		else if (wrapped)
			text_printf(&options, " %s ...", s->option);
		secret_text_free(secret);
	}
	if (!options.len_bytes)
		return 0;
	if (master)
		why_set(why, OXE_NOKEY, "target %s: its secrets in the metastore are damaged", name);
	else
		why_set(why, OXE_NOKEY,
			"target %s: node %.60s lacks master key %s, which wraps the target's secrets", name,
			node_call(n, node_id(n), node), master_key_id_format(key_id, id));
	why->reason = master ? NULL : "TargetKeyMissing";
	why_hint(why, "%sgive them again with 'oxbow target update %s%s'",
		 master ? "" : "add that key to the node, or ", name, text_get(&options));
	text_free(&options);
	return OXE_NOKEY;
}

/* ---- choosing the key ---- */

/* The default key, or else the first by name, so that all nodes choose the same. NULL: this node has none. */
static const struct master_key *key_preferred(const struct node *n)
{
	const struct keyring *ring = master_keys(n);
	const struct master_key *first = NULL, *usual = master_keys_in_use(n, MASTER_KEY_DEFAULT_NAME);
	for (const struct master_key *k = ring->keys; k < ring->keys + ring->count; k++)
		if (!first || strcmp(k->name, first->name) < 0)
			first = k;
	return usual || !first ? usual : master_keys_in_use(n, first->name);
}

/* Another node that could not unwrap with this key; NULL if there is none. */
static const struct fact_node *node_left_out(const struct node *n, uint64_t key_id)
{
	const struct fact_node *f;
	list_for_each (f, &node_facts(n)->nodes, link)
		if (!uuid_equal(&f->id, node_id(n)) && !fact_node_has_key(f, key_id))
			return f;
	return NULL;
}

/* The key that replaces `key`, once every running node that has the one has the other; until then, `key`. */
static const struct master_key *key_rotated(const struct node *n, const struct master_key *key)
{
	const struct master_key *next = key_rotation_successor(node_facts(n), master_keys(n), key->id);
	const struct fact_node *f;
	list_for_each (f, &node_facts(n)->nodes, link)
		if (next && !uuid_equal(&f->id, node_id(n)) && node_is_alive(n, &f->id) &&
		    fact_node_has_key(f, key->id) && !fact_node_has_key(f, next->id))
			return key;
	return next ? next : key;
}

/* For what replaces the record `stored`, which is NULL for a new target. NULL: the secrets cannot be wrapped. */
static const struct master_key *key_choose(const struct node *n, const struct js *stored)
{
	const uint64_t id = has_clear_text(stored) ? 0 : target_secrets_key_id(stored);
	const struct master_key *key = keyring_find(master_keys(n), id);
	if (key)
		return key_rotated(n, key);
	key = key_preferred(n);
	return key && (id || !node_left_out(n, key->id)) ? key : NULL;
}

bool target_secrets_are_exposed(const struct node *n, const struct js *record, struct node_why *why)
{
	char id[MASTER_KEY_ID_TEXT_SIZE], own_name[NODE_NAME_SIZE];
	const struct master_key *key = key_preferred(n);
	const struct fact_node *f, *left_out = key ? node_left_out(n, key->id) : NULL;
	uint64_t key_id = key ? key->id : 0;
	list_for_each (f, &node_facts(n)->nodes, link)
		if (!uuid_equal(&f->id, node_id(n)))
			key_id = u64_or(key_id, f->master_key_ids[0]);
	if (!has_clear_text(record) || (!key_id && !*master_keys_error(n)))
		return false;
	if (!key_id)
		why_set(why, OXE_NOKEY, "the node has no master key: %.400s", master_keys_error(n));
	else if (left_out || !key)
		why_set(why, OXE_NOKEY, "node %.60s lacks master key %s",
			left_out ? left_out->name : node_call(n, node_id(n), own_name),
			master_key_id_format(key_id, id));
	else
		why_set(why, OXE_NOKEY, "they have not been wrapped yet");
	return true;
}

/* ---- storing ---- */

static int secrets_put(struct node *n, enum document_kind kind, const char *name, struct js *record,
		       uint64_t revision, struct node_why *why)
{
	char label[LABEL_SIZE], id[MASTER_KEY_ID_TEXT_SIZE], key[FACT_KEY_SIZE], rotation_key[FACT_KEY_SIZE];
	const struct document *stored = document_find(node_facts(n), kind, name);
	const struct master_key *master =
		has_clear_text(record) ? key_choose(n, stored ? stored->value : NULL) : NULL;
	assert(!target_secrets_key_id(record));
	if (!master && has_clear_text(record) && master_keys_are_loading(n)) {
		js_free(record);
		return why_set(why, OXE_NOTREADY,
			       "oxbowd has just started, and is still reading its master keys");
	}
	js_set(record, "wrapped", master ? js_object() : js_null());
	if (!master)
		return document_put(n, kind, name, record, revision, why);

	struct js *wrapped = js_get(record, "wrapped");
	js_set_text(wrapped, "master_key", master_key_id_format(master->id, id));
	for (const struct secret *s = secrets; s < secrets + ARRAY_COUNT(secrets); s++) {
		const char *secret = document_text(record, s->field);
		char *text = *secret ? secret_wrap(master, label_of(record, s->field, label), secret) : NULL;
		js_set_text(wrapped, s->field, text);
		js_set(record, s->field, js_null());
		free(text);
	}
	assert(!has_clear_text(record));

	/* V18: a rotation that is requested meanwhile either sees this record, or makes it fail. */
	const struct document *rotation = document_find(node_facts(n), DOCUMENT_KEY_ROTATION, master->name);
	document_key(key, kind, name);
	document_key(rotation_key, DOCUMENT_KEY_ROTATION, master->name);
	char *value = document_encode(record);
	const struct meta_compare compares[] = {{key, revision},
						{rotation_key, rotation ? rotation->revision : 0}};
	const struct meta_write write = {.key = key, .value = value, .value_len_bytes = strlen(value)};
	int err =
		node_meta_commit(n, &(struct meta_txn){compares, ARRAY_COUNT(compares), &write, 1}, key, why);
	free(value);
	return err;
}

int target_secrets_put(struct node *n, const char *name, struct js *record, uint64_t revision,
		       struct node_why *why)
{
	return secrets_put(n, DOCUMENT_TARGET, name, record, revision, why);
}

int channel_secrets_put(struct node *n, const char *name, struct js *record, uint64_t revision,
			struct node_why *why)
{
	return secrets_put(n, DOCUMENT_CHANNEL, name, record, revision, why);
}

static bool is_outdated(const struct node *n, const struct document *d)
{
	const bool is_wrapped = target_secrets_key_id(d->value) != 0, is_clear = has_clear_text(d->value);
	const struct master_key *key = is_wrapped || is_clear ? key_choose(n, d->value) : NULL;
	return key && (is_clear || key->id != target_secrets_key_id(d->value));
}

static void secrets_rotate(struct node *n, enum document_kind kind)
{
	struct js *names = js_array();
	document_for_each(d, node_facts(n), kind)
	{
		if (is_outdated(n, d))
			js_push_text(names, d->name);
	}
	for (size_t i = 0; i < js_length(names) && node_meta_is_usable(n) && !node_is_stopping(n); i++) {
		const char *name = js_text(js_at(names, i));
		const struct document *d = document_find(node_facts(n), kind, name);
		struct node_why why;
		if (!d || !is_outdated(n, d))
			continue;
		const bool was_clear = has_clear_text(d->value);
		struct js *record = js_copy(d->value);
		if (target_secrets_unwrap(n, name, record, &why) != 0)
			js_free(record);
		else if (secrets_put(n, kind, name, record, d->revision, &why) == 0)
			LOG_INFO("target.secrets_wrapped",
				 was_clear ? "the target's secrets are now wrapped by a master key; replace "
					     "them, because the metastore's history and snapshots still have "
					     "them"
					   : "the target's secrets are now wrapped by the new master key",
				 F_STR(kind == DOCUMENT_TARGET ? "target" : "channel", name));
	}
	js_free(names);
}

void target_secrets_rotate(struct node *n)
{
	secrets_rotate(n, DOCUMENT_TARGET);
	secrets_rotate(n, DOCUMENT_CHANNEL);
}
