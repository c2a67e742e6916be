/* routes_share.c: see routes_share.h. */
#include "control/api/routes_share.h"

#include "base/address.h"
#include "control/api/digest.h"
#include "control/record/document.h"
#include "control/record/share.h"

/* NULL: its node was removed. */
static const struct fact_node *node_of(const struct node *n, const struct js *client)
{
	const struct uuid id = document_uuid(client, "node");
	return facts_node(node_facts(n), &id);
}

struct js *show_share_names(const struct node *n, const struct uuid *volume_id)
{
	const struct js *clients = js_get(share_of(n, volume_id), "clients");
	struct js *names = js_array();
	for (size_t i = 0; i < js_length(clients); i++) {
		const struct fact_node *node = node_of(n, js_at(clients, i));
		if (node && !js_true(js_get(js_at(clients, i), "is_revoked")))
			js_push_text(names, node->name);
	}
	return names;
}

static struct js *show_client(const struct node *n, const struct js *client, const struct fact_node *node)
{
	const struct uuid boot_id = document_uuid(client, "boot");
	bool has_rebooted = !uuid_is_nil(&boot_id) && !uuid_is_nil(&node->boot_id) &&
			    !uuid_equal(&boot_id, &node->boot_id);
	/* The metastore alone does not give the key away. */
	const char *secret = node_cluster_secret(n);
	char *seed =
		mem_printf("oxbow-share-key\n%s\n%s", document_text(client, "grant"), secret ? secret : "");
	uint8_t key[DIGEST_BYTES];
	char hex[2 * DIGEST_BYTES + 1];
	digest(seed, strlen(seed), key);
	free(seed);
	hex_print(key, DIGEST_BYTES, hex);

	struct js *o = js_object();
	js_set_text(o, "node", node->name);
	js_set_uuid(o, "node_id", &node->id);
	js_set_text(o, "state",
		    has_rebooted		  ? "rebooted"
		    : node_is_alive(n, &node->id) ? "online"
		    : node->is_restarting	  ? "restarting"
						  : "offline");
	js_set_bool(o, "is_in_service", node->duty != DUTY_DRAINING && node->duty != DUTY_MAINTENANCE);
	js_set_bool(o, "is_revoked", js_true(js_get(client, "is_revoked")));
	js_set_text(o, "address", js_text(js_get(client, "address")));
	js_set_text(o, "key", hex);
	return o;
}

/* This node is being drained, and a replacement for its replica has been placed. */
static bool replica_is_leaving(const struct node *n, const struct uuid *volume_id)
{
	const struct facts *facts = node_facts(n);
	const struct fact_volume *f = facts_volume(facts, volume_id);
	const struct fact_node *self = facts_node(facts, node_id(n));
	if (!f || !self || self->duty != DUTY_DRAINING || f->placed_count <= f->wish.replicas)
		return false;
	for (uint32_t i = 0; i < f->placed_count; i++) {
		const struct fact_pool *pool = facts_pool(facts, &f->placed[i]);
		if (pool && uuid_equal(&pool->node_id, &self->id))
			return true;
	}
	return false;
}

int volume_share_get(struct call *c)
{
	struct node *n = c->api->node;
	struct node_volume v;
	int err = node_volume_get(n, param(c, 0), &v, &c->why);
	if (err || !node_facts(n))
		return err ? err : node_meta_away(n, &c->why);
	const struct js *share = share_of(n, &v.info.id), *clients = js_get(share, "clients");
	struct js *list = js_array();
	for (size_t i = 0; i < js_length(clients); i++) {
		const struct fact_node *node = node_of(n, js_at(clients, i));
		if (node)
			js_push(list, show_client(n, js_at(clients, i), node));
	}
	const struct lease *lease = node_lease(n, &v.info.id);
	result_list(c, "clients", list);
	js_set_uuid(c->result, "this_node_id", node_id(n));
	js_set_uuid(c->result, "server_id",
		    lease_is_exclusive(lease) ? &lease->holders[0].node_id : &(struct uuid){0});
	js_set_u64(c->result, "generation", lease->generation);
	js_set_bool(c->result, "replica_is_leaving", replica_is_leaving(n, &v.info.id));
	js_set_u64(c->result, "size_bytes", v.info.size_bytes);
	js_set_u64(c->result, "file_system_bytes", document_u64(share, "file_system_bytes"));
	return 0;
}

static int change(struct call *c, const struct share_change *wanted)
{
	struct node_volume v;
	int err = node_volume_get(c->api->node, param(c, 0), &v, &c->why);
	return result_none(c, err ? err : share_change(c->api->node, &v.info.id, wanted, &c->why));
}

int volume_share_put(struct call *c)
{
	struct net_address parsed;
	const char *address = arg_text_or_null(c, "address");
	if (address && *address && address_read(address, (struct address_form){0}, &parsed))
		return why_set(&c->why, OXE_INVAL, "\"address\": %s", parsed.message);
	return change(c, &(struct share_change){.kind = SHARE_JOIN,
						.node = param(c, 1),
						.readmits = arg_bool(c, "readmit"),
						.address = address,
						.file_system_bytes = arg_number(c, "file_system_bytes", 0)});
}

int volume_share_delete(struct call *c)
{
	return change(c, &(struct share_change){.kind = SHARE_LEAVE, .node = param(c, 1)});
}
