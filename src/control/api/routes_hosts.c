/* routes_hosts.c: who may connect to a volume over NVMe, who is connected, who has reserved it; and who has what open, by any way. */
#include "control/api/route.h"

#include <stdio.h>

/* ---- who may connect ---- */

static void push_host(void *ctx, const struct node_host *host)
{
	js_push(ctx, show_host(host));
}

int volume_hosts_list(struct call *c)
{
	struct js *list = js_array();
	int err = node_volume_hosts(c->api->node, param(c, 0), push_host, list, &c->why);
	result_list(c, "hosts", list);
	return err;
}

int volume_host_put(struct call *c)
{
	struct node_host host;
	bool created;
	const struct node_host_secrets secrets = {.secret = arg_text(c, "secret"),
						  .controller_secret = arg_text(c, "controller_secret"),
						  .tls_key = arg_text(c, "tls_key"),
						  .is_name_only = arg_bool(c, "name_only")};
	char nqn[REF_TEXT_MAX];
	int err = masked_host_resolve(c, param(c, 0), param(c, 1), false, nqn);
	if (!err)
		err = node_volume_allow(c->api->node, param(c, 0), nqn, &secrets, &created, &host, &c->why);
	if (!err)
		result_created(c, created, show_host(&host));
	return err;
}

int volume_host_delete(struct call *c)
{
	char nqn[REF_TEXT_MAX];
	int err = masked_host_resolve(c, param(c, 0), param(c, 1), true, nqn);
	if (!err)
		err = node_volume_disallow(c->api->node, param(c, 0), nqn, arg_bool(c, "to_anyone"), &c->why);
	const bool is_not_listed = err && c->why.reason && strcmp(c->why.reason, HOST_NOT_LISTED) == 0;
	return result_none(c, is_not_listed && arg_bool(c, "if_listed") ? 0 : err);
}

int volume_hosts_delete(struct call *c)
{
	return result_none(
		c, node_volume_disallow_all(c->api->node, param(c, 0), arg_bool(c, "to_anyone"), &c->why));
}

/* ---- who is connected, and who has reserved ---- */

static bool push_association(void *ctx, const struct nvmf_association *a)
{
	js_push(ctx, show_association(a));
	return true;
}

static void push_refused(void *ctx, const char *hostnqn)
{
	js_push_text(ctx, hostnqn);
}

int nvme_get(struct call *c)
{
	struct nvmf_stats stats = {0};
	struct uuid id;
	bool is_one = arg_is_set(c, "volume"), is_served = node_nvme_stats(c->api->node, &stats);
	/* A primary asks other nodes which hosts have a path to them (control/primaries). */
	bool is_from_node = is_one && c->request->is_passed_on &&
			    uuid_parse(arg_text(c, "volume"), &id) == 0 && node_facts(c->api->node) &&
			    facts_volume(node_facts(c->api->node), &id);
	int err = is_one && !is_from_node ? node_export_id(c->api->node, arg_text(c, "volume"), &id, &c->why)
					  : 0;
	if (err)
		return err;
	struct js *list = js_array();
	node_nvme_walk(c->api->node, is_one ? &id : NULL, push_association, list);
	result_list(c, "associations", list);
	js_set_bool(c->result, "is_served", is_served);
	js_set_bool(c->result, "requires_listing", stats.requires_listing);
	js_set(c->result, "stats", show_nvme_stats(&stats));
	js_set(c->result, "refused_hosts", js_array());
	node_refused_hosts_walk(c->api->node, push_refused, js_get(c->result, "refused_hosts"));
	return 0;
}

static void push_host_path(void *ctx, const char *address, bool is_alive, bool can_serve)
{
	struct js *path = js_object();
	js_set_text(path, "address", strchr(address, ':') + 1);
	js_set_bool(path, "is_alive", is_alive);
	js_set_bool(path, "can_serve", can_serve);
	js_push(ctx, path);
}

static void push_route(void *ctx, const char *address, const char *relay)
{
	struct js *route = js_object();
	js_set_text(route, "address", strchr(address, ':') + 1);
	if (relay)
		js_set_text(route, "relay", strchr(relay, ':') + 1);
	js_push(ctx, route);
}

/* Never passed on: a host needs this most while the primary is changing. */
int host_paths_get(struct call *c)
{
	struct js *list = js_array();
	if (arg_is_set(c, "volume")) {
		struct uuid id = arg_uuid_or_new(c, "volume");
		node_host_paths_walk(c->api->node, &id, push_host_path, list);
	}
	result_list(c, "paths", list);
	const struct facts *facts = node_facts(c->api->node);
	js_set_bool(c->result, "takes_own_keys",
		    !facts || !facts_peer_without(facts, FEATURE_RELAYED_HOSTS, node_id(c->api->node)));
	js_set(c->result, "routes", js_array());
	node_routes_walk(c->api->node, push_route, js_get(c->result, "routes"));
	js_set_u64(c->result, "version", node_host_paths_version(c->api->node));
	struct nvmf_stats stats = {0};
	node_nvme_admission(c->api->node, &stats);
	js_set_bool(c->result, "requires_listing", stats.requires_listing);
	js_set_uuid(c->result, "node_id", node_id(c->api->node));
	return 0;
}

int volume_reservation_get(struct call *c)
{
	struct node_reservation r;
	int err = node_volume_reservation(c->api->node, param(c, 0), &r, &c->why);
	if (!err)
		c->result = show_reservation(&r);
	return err;
}

int volume_reservation_delete(struct call *c)
{
	return result_none(c, node_volume_unreserve(c->api->node, param(c, 0), &c->why));
}

/* ---- clients ------------------------------------------------------------------------------------------------------------------ */

struct client_list {
	struct js *list;
	const char *node_name;
};

/* One more connection of the client that was told of last? */
static bool is_counted(const struct client_list *l, const struct node_client *c)
{
	struct js *last = js_length(l->list) ? js_at(l->list, js_length(l->list) - 1) : NULL;
	uint64_t count = 0;
	bool is_same = last && strcmp(js_text(js_get(last, "from")), c->from) == 0 &&
		       strcmp(js_text(js_get(last, "volume")), c->volume) == 0 &&
		       js_u64(js_get(last, "connections"), &count);
	if (is_same)
		js_set_u64(last, "connections", count + 1);
	return is_same;
}

static void push_client(void *ctx, const struct node_client *c)
{
	struct client_list *l = ctx;
	if (!c->is_away && is_counted(l, c))
		return;
	struct js *o = js_object();
	js_set_text(o, "volume", c->volume);
	js_set_uuid(o, "volume_id", &c->volume_id);
	js_set_text(o, "by", c->by);
	js_set_text(o, "host", c->host);
	js_set_text(o, "from", c->from);
	js_set_text(o, "node", l->node_name);
	js_set_u64(o, "connections", !c->is_away);
	js_set_time(o, "since", c->since_wall_ns);
	js_push(l->list, o);
}

/* Those of one volume; takes `all`. */
static struct js *clients_of(struct js *all, const struct uuid *volume_id)
{
	char id[UUID_TEXT_LEN + 1];
	struct js *some = js_array();
	uuid_format(volume_id, id);
	for (size_t i = 0; i < js_length(all); i++) {
		const char *its = js_text(js_get(js_at(all, i), "volume_id"));
		if (its && strcmp(its, id) == 0)
			js_push_also(some, js_at(all, i));
	}
	js_free(all);
	return some;
}

struct silent {
	const struct elsewhere *others;
	struct js *names;
};

static bool push_silent(void *ctx, const struct node_info *i)
{
	const struct silent *s = ctx;
	/* its heartbeat may have ended while we waited for it */
	bool was_alive = i->is_alive || elsewhere_find(s->others, &i->id);
	if (was_alive && !i->is_this && !elsewhere_answer(s->others, &i->id))
		js_push_text(s->names, i->name);
	return true;
}

/* Any node may serve some; one that is asked by another says what it serves itself. */
int clients_list(struct call *c)
{
	struct node_volume v;
	char here[NODE_NAME_SIZE];
	bool is_one = arg_is_set(c, "volume");
	int err = is_one ? node_volume_get(c->api->node, arg_text(c, "volume"), &v, &c->why) : 0;
	if (err)
		return err;
	struct elsewhere *others = elsewhere_all(c->api->node, here);
	struct client_list l = {js_array(), here};
	struct silent silent = {others, js_array()};
	node_client_walk(c->api->node, push_client, &l);
	node_absent_client_walk(c->api->node, push_client, &l);
	elsewhere_get(c, others, "/v1/clients");
	for (uint32_t i = 0; i < others->count; i++)
		js_push_all(l.list, js_get(others->of[i].answer, "clients"));
	if (!c->request->is_passed_on)
		node_walk(c->api->node, push_silent, &silent);
	result_list(c, "clients", is_one ? clients_of(l.list, &v.info.id) : l.list);
	js_set(c->result, "left_out", elsewhere_unknown_add(c->api, silent.names));
	elsewhere_free(others);
	return 0;
}
