/* routes_lease.c: /v1/volumes/{volume}/lease: which hosts may write to a volume (node_lease.h). */
#include "control/api/route.h"
#include "control/api/routes_share.h"
#include "control/record/record.h"
#include "control/record/share.h"

#include <stdio.h>

static struct js *show_holder(const struct node *n, const struct lease_holder *h)
{
	char node[NODE_NAME_SIZE];
	struct js *o = js_object();
	js_set_text(o, "node", uuid_is_nil(&h->node_id) ? NULL : node_call(n, &h->node_id, node));
	js_set_uuid(o, "node_id", &h->node_id);
	js_set_text(o, "host", *h->host ? h->host : NULL);
	js_set_u64(o, "generation", lease_token_generation(&h->token));
	js_set_uuid(o, "claim", &h->claim);
	js_set_uuid(o, "token", &h->token);
	js_set_bool(o, "is_assigned", h->is_assigned);
	js_set_bool(o, "is_read_only", h->is_read_only);
	js_set_time(o, "since", h->since_wall_ns);
	return o;
}

static struct js *show_recorded_writers(const struct node *n, const struct lease_writers *all)
{
	struct js *list = js_array();
	for (uint32_t i = 0; node_refuses_second_writer(n) && i < all->count; i++) {
		const struct uuid claim = lease_writer_claim(&all->hosts[i]);
		struct js *o = js_object();
		js_set_text(o, "name", *all->hosts[i].name ? all->hosts[i].name : "an earlier host");
		js_set_uuid(o, "claim", &claim);
		js_set_bool(o, "is_cut_off", all->hosts[i].is_cut_off);
		js_push(list, o);
	}
	return list;
}

struct js *show_lease(struct node *n, const struct uuid *volume_id)
{
	const struct lease *l = node_lease(n, volume_id);
	struct js *o = js_object(), *holders = js_array();
	for (uint32_t i = 0; i < l->count; i++)
		js_push(holders, show_holder(n, &l->holders[i]));
	js_set_text(o, "mode", !l->count ? "none" : lease_is_exclusive(l) ? "exclusive" : "shared");
	js_set_u64(o, "generation", l->generation);
	js_set(o, "holders", holders);
	js_set(o, "incoming", lease_host(l, LEASE_INCOMING) ? show_holder(n, &l->incoming) : js_null());
	struct js *cut_off = js_array();
	js_set(o, "cut_off", js_null());
	for (uint32_t i = 0; i < l->cut_off.count; i++) {
		const struct lease_holder *h = &l->cut_off.hosts[i];
		if (!node_lease_guest_may_run(n, h))
			continue;
		if (!js_length(cut_off))
			js_set(o, "cut_off", show_holder(n, h));
		js_push(cut_off, show_holder(n, h));
	}
	js_set(o, "cut_off_hosts", cut_off);
	js_set(o, "shared_with", show_share_names(n, volume_id));
	js_set(o, "warnings", js_array());
	js_set_u64(o, "exclusive_generation", l->exclusive_generation);
	js_set(o, "unleased_writers", show_recorded_writers(n, &l->writers));
	return o;
}

static int volume_id_of(struct call *c, struct uuid *id)
{
	struct node_volume v;
	int err = node_volume_get(c->api->node, param(c, 0), &v, &c->why);
	if (!err)
		*id = v.info.id;
	return err;
}

int volume_lease_get(struct call *c)
{
	struct uuid id;
	struct node_why why;
	int err = volume_id_of(c, &id);
	if (err)
		return err;
	(void)!node_lease_refresh(c->api->node, &id, &why); /* without a metastore, what is known is shown */
	c->result = show_lease(c->api->node, &id);
	const struct uuid token = node_lease_unleased_token(c->api->node, &id);
	js_set_uuid(c->result, "unleased_token", &token);
	return 0;
}

int volume_lease_post(struct call *c)
{
	struct uuid id;
	struct lease_holder granted;
	struct lease_request request = {.holder = {.token = arg(c, "token")->uuid,
						   .claim = arg(c, "claim")->uuid,
						   .is_assigned = arg_bool(c, "assign"),
						   .is_read_only = arg_bool(c, "read_only")},
					.is_shared = arg_bool(c, "shared"),
					.is_incoming = arg_bool(c, "incoming"),
					.is_forced = arg_bool(c, "force")};
	bool has_claim = !uuid_is_nil(&request.holder.claim);
	if (!arg_is_set(c, "node") && (!has_claim || request.holder.is_assigned))
		return why_set(&c->why, OXE_INVAL, "\"node\" is required unless a host sends its \"claim\"");
	if (request.holder.is_read_only && !request.holder.is_assigned)
		return why_set(&c->why, OXE_INVAL, "\"read_only\" requires \"assign\"");
	if (arg_is_set(c, "token") && !has_claim)
		return why_set(&c->why, OXE_INVAL, "\"token\" requires \"claim\"");
	if (request.is_shared + request.is_incoming + request.is_forced > 1)
		return why_set(&c->why, OXE_INVAL,
			       "only one of \"shared\", \"incoming\" and \"force\" can be true");
	if (request.is_incoming && (!has_claim || request.holder.is_assigned))
		return why_set(&c->why, OXE_INVAL,
			       "\"incoming\" requires \"claim\", and cannot be combined with \"assign\"");
	if (strlen(arg_text(c, "host")) >= LEASE_HOST_SIZE)
		return why_set(&c->why, OXE_INVAL, "\"host\" is longer than %u bytes", LEASE_HOST_SIZE - 1);
	snprintf(request.holder.host, LEASE_HOST_SIZE, "%s", arg_text(c, "host"));
	int err = volume_id_of(c, &id);
	if (!err)
		err = node_lease_acquire(c->api->node, &id, arg_text_or_null(c, "node"),
					 arg_bool(c, "until_reboot"), &request, &granted, &c->why);
	if (err)
		return err;
	c->result = show_lease(c->api->node, &id);
	js_set_uuid(c->result, "token", &granted.token);
	return 0;
}

static int release(struct call *c, enum lease_end how, const char *ref)
{
	struct uuid id;
	int err = volume_id_of(c, &id);
	return result_none(c, err ? err : node_lease_release(c->api->node, &id, how, ref, &c->why));
}

int volume_lease_release_post(struct call *c)
{
	char claim[UUID_TEXT_LEN + 1];
	if (arg_is_set(c, "claim") == arg_is_set(c, "node"))
		return why_set(&c->why, OXE_INVAL, "exactly one of \"claim\" and \"node\" is required");
	if (arg_is_set(c, "node") && arg_bool(c, "only_cut_off"))
		return why_set(&c->why, OXE_INVAL, "\"only_cut_off\" requires \"claim\"");
	if (arg_is_set(c, "node"))
		return release(c, LEASE_UNRESERVED, arg_text(c, "node"));
	return release(c, arg_bool(c, "only_cut_off") ? LEASE_FORGOTTEN : LEASE_DETACHED,
		       uuid_format(&arg(c, "claim")->uuid, claim));
}

/* A node that mounts the volume over NFS can write to it too. It is cut off first, or it would take the lease that becomes free. */
int volume_lease_delete(struct call *c)
{
	const struct share_change cut = {.kind = SHARE_REVOKE, .node = arg_text_or_null(c, "node")};
	struct uuid id;
	int err = volume_id_of(c, &id);
	if (!err && !arg_bool(c, "keep_share") && !c->request->is_passed_on)
		err = share_change(c->api->node, &id, &cut, &c->why);
	return err ? err : release(c, LEASE_REVOKED, cut.node);
}
