/* path_keeper.c: see path_keeper.h. */
#include "control/primaries/path_keeper.h"

#include "base/lease_token.h"
#include "base/liveness.h"
#include "base/log.h"
#include "base/prng.h"
#include "control/context/node_impl.h"
#include "control/record/host_paths.h"
#include "data/frontend/where.h"

#include <stdio.h>

#define VOLUMES_MAX 1024u /* with a record of this node */
/* Nodes look at different moments, so for a while their records disagree about every host that comes or goes. */
#define STRANDED_NS (3 * REACH_PATROL_NS)

struct path_keeper {
	struct node *node;
	struct js *wanted;   /* the values of this node's records, by their names */
	struct js *suspects; /* since when a host has lacked a path to this primary, by the same names */
	struct js *
		others; /* the hosts of other nodes' records, by their names, also of those that died with their node */
	bool has_dead; /* there are some of the latter */
	uint64_t hash; /* of the connections that are being counted */
};

struct uuid nvme_host_node(const struct facts *facts, const struct nvmf_association *a)
{
	struct uuid token, found = {0};
	const struct fact_node *node;
	const struct fact_lease *lease = facts_lease(facts, &a->volume_id);
	const struct where peer = where_of(a->peer);
	if (where_is_loopback(&peer))
		return found;
	lease_token_split(a->hostnqn, &token);
	const struct lease_holder *holder =
		lease ? lease_host(&lease->lease, lease_index_of(&lease->lease, &token)) : NULL;
	if (holder && !uuid_is_nil(&holder->node_id))
		return holder->node_id;
	list_for_each (node, &facts->nodes, link) {
		for (uint32_t i = 0; i < node->address_count; i++) {
			const struct where own = where_of(node->addresses[i]);
			if (!where_is_same_host(&own, &peer))
				continue;
			if (!uuid_is_nil(&found) && !uuid_equal(&found, &node->id))
				return (struct uuid){0};
			found = node->id;
		}
	}
	return found;
}

static bool is_path(const struct path_keeper *k, const struct nvmf_association *a)
{
	return a->io_queues && uuid_equal(&a->id, &a->volume_id) && facts_volume(node_facts(k->node), &a->id);
}

static bool path_count(void *ctx, const struct nvmf_association *a)
{
	struct path_keeper *k = ctx;
	if (is_path(k, a))
		k->hash += hash_u64(uuid_hash(&a->id) + a->since_wall_ns);
	return true;
}

/* NULL: there are too many. */
static struct js *record_get(struct path_keeper *k, const struct uuid *volume_id)
{
	char name[HOST_PATHS_NAME_SIZE];
	struct js *record = js_get(k->wanted, host_paths_name(&k->node->id, volume_id, name));
	if (record)
		return record;
	const bool is_full = js_length(k->wanted) >= VOLUMES_MAX;
	if (is_full && js_get(k->wanted, host_paths_name(&k->node->id, &(struct uuid){0}, name)))
		return NULL;
	record = js_object();
	js_set_u64(record, "format", FACT_FORMAT);
	js_set(record, "hosts", js_array());
	js_set(k->wanted, name, record);
	return is_full ? NULL : record;
}

/* A host on a node is left out: it gets a path to every node that could become the primary. */
static bool path_note(void *ctx, const struct nvmf_association *a)
{
	struct path_keeper *k = ctx;
	if (!is_path(k, a))
		return true;
	const struct where peer = where_of(a->peer);
	const struct uuid node_id = nvme_host_node(node_facts(k->node), a);
	if (where_is_loopback(&peer) || facts_node(node_facts(k->node), &node_id))
		return true;
	char id[17], address[NVMF_PEER_SIZE];
	snprintf(address, sizeof(address), "%.*s", (int)peer.host_bytes, peer.host);
	snprintf(id, sizeof(id), "%016llx", (unsigned long long)hash_bytes(a->hostnqn, strlen(a->hostnqn)));
	struct js *hosts = js_get(record_get(k, &a->id), "hosts");
	if (!hosts || js_length(hosts) >= HOST_PATHS_HOSTS_MAX || document_element(hosts, "id", id))
		return true;
	struct js *host = js_object();
	js_set_text(host, "id", id);
	js_set_text(host, "address", address);
	js_push(hosts, host);
	return true;
}

static bool has_any_path(const struct facts *facts, const struct uuid *volume_id, const char *host_id)
{
	const struct fact_node *node;
	list_for_each (node, &facts->nodes, link)
		if (document_element(host_paths_to(facts, &node->id, volume_id), "id", host_id))
			return true;
	return false;
}

/* A record ends with its node's heartbeat. Its hosts still wait, until they have another path or that node is back. */
static bool dead_path_keep(void *ctx, const char *name, struct js *hosts)
{
	struct path_keeper *k = ctx;
	const struct facts *facts = node_facts(k->node);
	struct uuid node_id, volume_id;
	if (!host_paths_name_parse(name, &node_id, &volume_id) || !facts_node(facts, &node_id) ||
	    node_is_alive(k->node, &node_id) || !facts_volume(facts, &volume_id))
		return true;
	struct js *left = js_array();
	for (size_t i = 0; i < js_length(hosts); i++)
		if (!has_any_path(facts, &volume_id, document_text(js_at(hosts, i), "id")))
			js_push(left, js_copy(js_at(hosts, i)));
	k->has_dead |= js_length(left) > 0;
	if (js_length(left))
		js_set(k->others, name, left);
	else
		js_free(left);
	return true;
}

static void others_read(struct path_keeper *k)
{
	struct js *before = k->others;
	k->others = js_object();
	k->has_dead = false;
	js_walk(before, dead_path_keep, k);
	js_free(before);
	document_for_each(d, node_facts(k->node), DOCUMENT_HOST_PATHS)
	{
		struct uuid node_id, volume_id;
		const struct js *hosts = js_get(d->value, "hosts");
		if (host_paths_name_parse(d->name, &node_id, &volume_id) &&
		    !uuid_equal(&node_id, &k->node->id) && js_is_array(hosts))
			js_set(k->others, d->name, js_copy(hosts));
	}
}

struct stranded_search {
	struct path_keeper *keeper;
	struct js *suspects;
};

static bool stranded_note(void *ctx, const char *other_name, struct js *hosts)
{
	const struct stranded_search *s = ctx;
	struct path_keeper *k = s->keeper;
	const uint64_t now_ns = rt_now_ns(node_rt(k->node));
	char name[HOST_PATHS_NAME_SIZE];
	struct uuid node_id, volume_id;
	if (!host_paths_name_parse(other_name, &node_id, &volume_id))
		return true;
	const struct fact_volume *v = facts_volume(node_facts(k->node), &volume_id);
	if (!v || !uuid_equal(&v->home_id, &k->node->id))
		return true;
	const struct js *own =
		js_get(js_get(k->wanted, host_paths_name(&k->node->id, &volume_id, name)), "hosts");
	if (js_length(own) == HOST_PATHS_HOSTS_MAX)
		return true;
	for (size_t i = 0; i < js_length(hosts) && !js_get(s->suspects, name); i++) {
		if (document_element(own, "id", document_text(js_at(hosts, i), "id")))
			continue;
		const uint64_t since_ms = u64_or(document_u64(k->suspects, name), now_ns / NS_PER_MS);
		struct js *record =
			now_ns >= since_ms * NS_PER_MS + STRANDED_NS ? record_get(k, &volume_id) : NULL;
		js_set_u64(s->suspects, name, since_ms);
		if (record)
			js_set_text(record, "stranded", document_text(js_at(hosts, i), "address"));
	}
	return true;
}

/* Notes the hosts of this node's volumes that have paths only to other nodes. */
static void stranded_find(struct path_keeper *k)
{
	struct stranded_search s = {k, js_object()};
	others_read(k);
	js_walk(k->others, stranded_note, &s);
	js_free(k->suspects);
	k->suspects = s.suspects;
}

/* One transaction. */
struct changes {
	const struct facts *facts;
	uint64_t lease;
	size_t count;
	struct meta_compare compares[META_TXN_MAX_COUNT];
	struct meta_write writes[META_TXN_MAX_COUNT];
	char keys[META_TXN_MAX_COUNT][FACT_KEY_SIZE], *values[META_TXN_MAX_COUNT];
};

/* `record` NULL deletes. False: the transaction is full. */
static bool change_add(void *ctx, const char *name, struct js *record)
{
	struct changes *c = ctx;
	const struct document *stored = document_find(c->facts, DOCUMENT_HOST_PATHS, name);
	if (c->count == META_TXN_MAX_COUNT)
		return false;
	if (record && stored && js_equal(stored->value, record))
		return true;
	char *value = c->values[c->count] = record ? document_encode(js_copy(record)) : NULL;
	document_key(c->keys[c->count], DOCUMENT_HOST_PATHS, name);
	c->compares[c->count] = (struct meta_compare){.key = c->keys[c->count],
						      .mod_revision = stored ? stored->revision : 0};
	c->writes[c->count] = (struct meta_write){.key = c->keys[c->count],
						  .value = value,
						  .value_len_bytes = value ? strlen(value) : 0,
						  .lease = value ? c->lease : 0,
						  .is_delete = !value};
	c->count++;
	return true;
}

/* True: the records were as wanted already. */
static bool records_store(struct path_keeper *k, uint64_t lease)
{
	struct node *n = k->node;
	struct changes *c = mem_zalloc(sizeof(*c));
	struct node_why why;
	c->facts = node_facts(n);
	c->lease = lease;
	document_for_each(d, c->facts, DOCUMENT_HOST_PATHS)
	{
		struct uuid node_id, volume_id;
		if (host_paths_name_parse(d->name, &node_id, &volume_id) && uuid_equal(&node_id, &n->id) &&
		    !js_get(k->wanted, d->name))
			change_add(c, d->name, NULL);
	}
	js_walk(k->wanted, change_add, c);
	const size_t count = c->count;
	const struct meta_txn txn = {
		.compares = c->compares, .compare_count = count, .writes = c->writes, .write_count = count};
	if (count) /* the next look finds what has failed */
		(void)!node_meta_commit(n, &txn, "the hosts' paths", &why);
	for (size_t i = 0; i < count; i++)
		free(c->values[i]);
	free(c);
	return count == 0;
}

static void keeper_main(void *arg)
{
	struct path_keeper k = {.node = arg, .others = js_object()};
	struct node *n = k.node;
	uint64_t stored_hash = 0;
	while (!node_is_stopping(n)) {
		const struct fact_sign *sign = node_facts(n) ? facts_sign(node_facts(n), &n->id) : NULL;
		if (sign && sign->is_there && node_meta_is_usable(n)) {
			k.hash = document_changes(node_facts(n), DOCUMENT_HOST_PATHS);
			if (document_count(node_facts(n), DOCUMENT_HOST_PATHS))
				k.hash += hash_u64(node_facts(n)->change_of_placement);
			node_nvme_walk(n, NULL, path_count, &k);
			if (k.hash != stored_hash || js_length(k.suspects) || k.has_dead) {
				k.wanted = js_object();
				node_nvme_walk(n, NULL, path_note, &k);
				stranded_find(&k);
				stored_hash = records_store(&k, sign->lease) ? k.hash : ~k.hash;
				js_free(k.wanted);
			}
		}
		const uint64_t until_ns = rt_now_ns(node_rt(n)) + REACH_PATROL_NS;
		while (!node_is_stopping(n) && waitq_wait_until(&n->meta->facts_changed, until_ns))
			continue;
	}
	js_free(k.suspects);
	js_free(k.others);
	group_done(&n->keepers);
}

void path_keeper_start(struct node *n)
{
	group_add(&n->keepers, 1);
	fiber_spawn_big(node_rt(n), "paths", keeper_main, n);
}
