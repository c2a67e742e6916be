/* routes_cluster.c: the cluster this node is one of. Its ticket is a secret: it comes and goes here, and is in no other answer. */
#include "control/api/route.h"
#include "control/cluster/cluster.h"
#include "control/cluster/ticket.h"

#define EXPIRING_NS (NS_PER_S * 14 * 86400) /* as in oxbow-alerts.yml */

static struct js *show_member(const struct node_cluster_member *member)
{
	struct js *value = js_object();
	js_set_text(value, "endpoint", member->endpoint);
	js_set_bool(value, "answers", member->answers);
	js_set_bool(value, "is_leader", member->is_leader);
	js_set_bool(value, "is_local", member->is_local);
	js_set_text(value, "message", member->words);
	return value;
}

struct js *show_metastore_members(const struct node *n)
{
	struct node_cluster now;
	struct js *members = js_array();
	node_cluster_look(n, &now);
	for (size_t i = 0; i < now.member_count; i++)
		js_push(members, show_member(&now.members[i]));
	return members;
}

struct js *show_metastore_fault(const struct node *n)
{
	struct meta_fault fault;
	if (!node_meta_fault(n, &fault))
		return js_null();
	struct js *value = js_object();
	js_set_text(value, "reason", fault.reason);
	js_set_text(value, "message", fault.message);
	js_set_text(value, "hint", fault.hint);
	return value;
}

struct js *show_certificates(const struct node *n)
{
	struct node_certificate all[NODE_CERTIFICATES_MAX];
	struct js *list = js_array();
	size_t count = node_certificates(n, all);
	uint64_t now_ns = rt_wall_ns(node_rt(n));
	for (size_t i = 0; i < count; i++) {
		struct js *value = js_object();
		js_set_text(value, "use", all[i].use);
		js_set_time(value, "expires", all[i].expires_wall_ns);
		js_set_text(value, "state",
			    all[i].expires_wall_ns < now_ns		    ? "expired"
			    : all[i].expires_wall_ns < now_ns + EXPIRING_NS ? "expiring"
									    : "valid");
		js_set_bool(value, "reload_failed", all[i].reload_failed);
		js_push(list, value);
	}
	return list;
}

int cluster_get(struct call *c)
{
	struct node_cluster now;
	node_cluster_look(c->api->node, &now);
	c->result = js_object();
	js_set_uuid(c->result, "id", &now.id);
	js_set_text(c->result, "name", now.name);
	js_set_text(c->result, "metastore",
		    now.is_kubernetes ? "kubernetes"
		    : now.has_etcd    ? "etcd"
				      : "file");
	js_set(c->result, "members", show_metastore_members(c->api->node));
	js_set(c->result, "fault", show_metastore_fault(c->api->node));
	if (node_managed_etcd(c->api->node))
		node_managed_etcd(c->api->node)->show(c->result);
	return 0;
}

int cluster_put(struct call *c)
{
	if (strncmp(c->ticket, INVITATION_PREFIX, strlen(INVITATION_PREFIX)) == 0) {
		why_set(&c->why, OXE_INVAL,
			"this join token must first be exchanged for the cluster's credentials");
		why_hint(&c->why, "use 'oxbow cluster join', or send what GET /v1/cluster/ticket returns on "
				  "a node of the cluster");
		return OXE_INVAL;
	}
	int err = node_cluster_enter(c->api->node, c->ticket, arg_bool(c, "create"), NULL,
				     arg_text_or_null(c, "address"), &c->why);
	return err ? err : cluster_get(c);
}

int cluster_post(struct call *c)
{
	int err = node_cluster_enter(c->api->node, NULL, true, arg_text_or_null(c, "name"),
				     arg_text_or_null(c, "address"), &c->why);
	return err ? err : cluster_get(c);
}

static int no_managed_etcd(struct call *c)
{
	return why_set(&c->why, OXE_UNSUPPORTED, "this daemon cannot manage an etcd");
}

int cluster_recover_post(struct call *c)
{
	const struct node_managed_etcd *managed = node_managed_etcd(c->api->node);
	c->result = js_object();
	return managed ? managed->recover(arg_text_or_null(c, "address"), c->result, &c->why)
		       : no_managed_etcd(c);
}

int cluster_readdress_post(struct call *c)
{
	const struct node_managed_etcd *managed = node_managed_etcd(c->api->node);
	c->result = js_object();
	return managed ? managed->readdress(c->refs, arg_text_or_null(c, "address"), c->result, &c->why)
		       : no_managed_etcd(c);
}

int cluster_survey_post(struct call *c)
{
	const struct node_managed_etcd *managed = node_managed_etcd(c->api->node);
	const struct node_survey question = {arg_text(c, "address"), arg_text(c, "ports"), c->refs};
	c->result = js_object();
	return managed ? managed->survey_answer(&question, c->result, &c->why) : no_managed_etcd(c);
}

/* A join token would fetch the new secret. */
static int tokens_end(void *call)
{
	return join_tokens_revoke(call);
}

int cluster_rotate_post(struct call *c)
{
	const struct node_managed_etcd *managed = node_managed_etcd(c->api->node);
	c->status = 204;
	return managed ? managed->rotate(tokens_end, c, &c->why) : no_managed_etcd(c);
}

int cluster_delete(struct call *c)
{
	struct node_cluster now;
	if (node_cluster_look(c->api->node, &now) && !uuid_is_nil(&now.id))
		api_audit_announce(c);
	int err = node_cluster_leave(c->api->node, &c->why);
	if (!err)
		audit_copies_drop(c->api);
	return result_none(c, err);
}

int cluster_ticket_get(struct call *c)
{
	char *ticket;
	if (c->request->caller->token_id && elsewhere_is_unknown(c->api))
		return node_meta_away(c->api->node, &c->why); /* the token may have been revoked meanwhile */
	int err = node_cluster_ticket(c->api->node, &ticket, &c->why);
	if (err)
		return err;
	c->result = js_object();
	js_set_text(c->result, "ticket", ticket);
	ticket_text_free(ticket);
	return 0;
}
