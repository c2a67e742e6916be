/* routes_cluster.c: the cluster this node is one of. Its ticket is a secret: it comes and goes here, and is in no other answer. */
#include "control/api/route.h"
#include "control/cluster/cluster.h"
#include "control/cluster/ticket.h"

static struct js *show_member(const struct node_cluster_member *member)
{
	struct js *value = js_object();
	js_set_text(value, "endpoint", member->endpoint);
	js_set_bool(value, "answers", member->answers);
	js_set_bool(value, "is_leader", member->is_leader);
	js_set_text(value, "message", member->words);
	return value;
}

int cluster_get(struct call *c)
{
	struct node_cluster now;
	struct js *members = js_array();
	node_cluster_look(c->api->node, &now);
	for (size_t i = 0; i < now.member_count; i++)
		js_push(members, show_member(&now.members[i]));
	c->result = js_object();
	js_set_uuid(c->result, "id", &now.id);
	js_set_text(c->result, "name", now.name);
	js_set_text(c->result, "metastore", now.has_etcd ? "etcd" : "file");
	js_set(c->result, "members", members);
	return 0;
}

int cluster_put(struct call *c)
{
	int err = node_cluster_join(c->api->node, c->ticket, arg_bool(c, "create"), &c->why);
	return err ? err : cluster_get(c);
}

int cluster_delete(struct call *c)
{
	c->status = 204;
	return node_cluster_leave(c->api->node, &c->why);
}

int cluster_ticket_get(struct call *c)
{
	char *ticket;
	int err = node_cluster_ticket(c->api->node, &ticket, &c->why);
	if (err)
		return err;
	c->result = js_object();
	js_set_text(c->result, "ticket", ticket);
	ticket_text_free(ticket);
	return 0;
}
