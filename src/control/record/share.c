/* share.c: see share.h. */
#include "control/record/share.h"

#include "control/record/document.h"

#define SWAP_TRIES 8u

const struct js *share_of(const struct node *n, const struct uuid *volume_id)
{
	const struct document *d = document_find_id(node_facts(n), DOCUMENT_SHARE, volume_id);
	return d ? d->value : NULL;
}

static bool is_called(const struct fact_node *node, const char *ref)
{
	struct uuid id;
	return !ref ||
	       (uuid_parse(ref, &id) == 0 ? uuid_equal(&id, &node->id) : strcmp(node->name, ref) == 0);
}

/* A machine that replaces a lost one has its name, until the lost one is removed. The name then means the one that is online. */
static const struct fact_node *joiner_find(const struct node *n, const char *ref)
{
	const struct fact_node *node, *found = NULL;
	list_for_each (node, &node_facts(n)->nodes, link)
		if (is_called(node, ref) && (!found || node_is_alive(n, &node->id)))
			found = node;
	return found;
}

static struct js *client_joined(struct node *n, const struct js *was, const struct fact_node *node,
				const struct share_change *change)
{
	bool is_new = !was || (change->readmits && js_true(js_get(was, "is_revoked")));
	struct js *client = was ? js_copy(was) : js_object();
	if (is_new) {
		const struct uuid grant = rt_random_uuid(node_rt(n));
		js_set_uuid(client, "node", &node->id);
		js_set_uuid(client, "grant", &grant);
		js_set_bool(client, "is_revoked", false);
	}
	if (change->address) {
		js_set_text(client, "address", change->address);
		js_set_uuid(client, "boot", &node->boot_id);
	}
	return client;
}

static int change_once(struct node *n, const struct uuid *volume_id, const struct share_change *change,
		       struct node_why *why)
{
	char name[UUID_TEXT_LEN + 1];
	const struct document *d = document_find_id(node_facts(n), DOCUMENT_SHARE, volume_id);
	const struct js *old = d ? js_get(d->value, "clients") : NULL, *own = NULL;
	const struct fact_node *joiner = change->kind == SHARE_JOIN ? joiner_find(n, change->node) : NULL;
	if (change->kind == SHARE_JOIN && !joiner)
		return why_set(why, OXE_NOENT, "node %.100s does not exist", change->node);

	struct js *clients = js_array();
	for (size_t i = 0; js_is_array(old) && i < js_length(old); i++) {
		const struct js *was = js_at(old, i);
		const struct uuid id = document_uuid(was, "node");
		const struct fact_node *node = facts_node(node_facts(n), &id);
		bool is_meant = node && (joiner ? node == joiner : is_called(node, change->node));
		bool makes_way = joiner && !is_meant && js_length(old) >= SHARE_CLIENTS_MAX &&
				 js_true(js_get(was, "is_revoked"));
		if (!node || makes_way || (is_meant && change->kind == SHARE_LEAVE))
			continue;
		struct js *client =
			is_meant && joiner ? client_joined(n, own = was, joiner, change) : js_copy(was);
		if (is_meant && change->kind == SHARE_REVOKE)
			js_set_bool(client, "is_revoked", true);
		js_push(clients, client);
	}
	if (joiner && !own)
		js_push(clients, client_joined(n, NULL, joiner, change));

	size_t count = js_length(clients);
	uint64_t old_bytes = d ? document_u64(d->value, "file_system_bytes") : 0;
	uint64_t bytes = change->file_system_bytes ? change->file_system_bytes : old_bytes;
	bool is_same = d ? js_equal(clients, old) && bytes == old_bytes : count == 0;
	struct js *value = js_object();
	js_set(value, "clients", clients);
	js_set_u64(value, "file_system_bytes", bytes);
	if (is_same || count == 0 || count > SHARE_CLIENTS_MAX) {
		js_free(value);
		value = NULL;
	}
	if (count > SHARE_CLIENTS_MAX)
		return why_set(why, OXE_BUSY, "the volume is shared by %u nodes already, which is the limit",
			       SHARE_CLIENTS_MAX);
	return is_same ? 0
		       : document_put(n, DOCUMENT_SHARE, uuid_format(volume_id, name), value,
				      d ? d->revision : 0, why);
}

int share_change(struct node *n, const struct uuid *volume_id, const struct share_change *change,
		 struct node_why *why)
{
	assert(change->node || change->kind != SHARE_JOIN);
	node_facts_catch_up(n);
	int err = OXE_DIFFERS;
	for (unsigned i = 0; err == OXE_DIFFERS && i < SWAP_TRIES; i++)
		err = node_facts(n) ? change_once(n, volume_id, change, why) : node_meta_away(n, why);
	return err;
}

void share_forget(struct node *n, const struct uuid *volume_id)
{
	struct node_why why;
	if (share_of(n, volume_id))
		(void)!share_change(n, volume_id, &(struct share_change){.kind = SHARE_LEAVE}, &why);
}
