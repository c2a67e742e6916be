/*
 * nvmf_status.c: who is here, for people: counts, associations, reservations. Looks, and changes nothing.
 */
#include "data/frontend/nvmf/nvmf_conn.h"

#include "base/lease_token.h"

#include <stdio.h>

void nvmf_server_admission(const struct nvmf_server *server, struct nvmf_stats *out)
{
	const struct listener *l;
	out->requires_listing = server->options.listed_only || server->options.authenticated_only;
	out->is_open = out->takes_clear_replication = false;
	list_for_each (l, &server->listeners.all, link) {
		const struct where bound = where_of(l->address);
		if (nvmf_tls_is_required(server, l->address))
			continue;
		out->is_open |= !out->requires_listing;
		out->takes_clear_replication |=
			!where_is_loopback(&bound) && !server->foreign.tls_required &&
			(nvme_secret_is_set(&server->foreign_secret) || server->foreign.insecure);
	}
}

void nvmf_server_stats(const struct nvmf_server *server, struct nvmf_stats *out)
{
	*out = server->stats;
	nvmf_server_admission(server, out);
	out->connections = server->listeners.connections + server->node_connections;
	out->is_full = nvmf_is_full(server);
	out->connections_accepted = server->listeners.accepted;
	out->connections_refused = server->listeners.refused + server->stats.clients_refused;
	const struct shard_counts counts = shards_count(server->shards);
	out->commands = counts.requests;
	out->errors = counts.errors;
	out->requests_running = counts.requests_running;
	out->requests_delayed = counts.requests_delayed;
	out->payloads_delayed = counts.payloads_delayed;
	out->payload_bytes = counts.lent_bytes;
	out->payload_bytes_max = shards_budget_bytes(server->shards);
}

void nvmf_server_delays_walk(const struct nvmf_server *server, delay_fn fn, void *ctx)
{
	const struct nvmf_conn *c;
	list_for_each (c, &server->connections, link_in_server) {
		const struct nvmf_controller *ctrl = c->controller;
		if (ctrl)
			delays_report(c->delays, rt_now_ns(server->rt),
				      ctrl->subsystem ? &ctrl->subsystem->volume_id : &ctrl->foreign_id, fn,
				      ctx);
	}
}

static uint32_t io_queues_of(const struct nvmf_controller *ctrl)
{
	uint32_t count = 0;
	for (size_t qid = NVME_ADMIN_QUEUE + 1; qid <= NVMF_QUEUES_MAX; qid++)
		count += ctrl->queues[qid] != NULL;
	return count;
}

static void describe_volume(const struct nvmf_controller *ctrl, struct nvmf_association *out)
{
	const struct nvmf_reservation *r = &ctrl->subsystem->fence.reservation;
	out->id = nvmf_info(ctrl)->id;
	out->volume_id = ctrl->subsystem->volume_id;
	snprintf(out->name, sizeof(out->name), "%s", nvmf_name(ctrl));
	out->is_elsewhere = !ctrl->engine;
	if (out->is_elsewhere)
		return;
	out->is_registrant = nvmf_reservation_is_registrant(r, ctrl->hostid);
	out->is_holder = nvmf_reservation_is_holder(r, ctrl->hostid);
}

/* By what its name ends with. */
static void describe_foreign(const char *subnqn, const struct uuid *id, struct nvmf_association *out)
{
	const char *colon = strchr(subnqn, ':');
	out->id = *id;
	snprintf(out->name, sizeof(out->name), "%.*s", ENGINE_EXPORT_NAME_MAX, colon ? colon + 1 : subnqn);
}

static void describe(const struct nvmf_controller *ctrl, const struct nvmf_conn *admin,
		     struct nvmf_association *out)
{
	RT_CLAIM(ctrl->rt);
	static_assert(sizeof(out->hostnqn) == sizeof(ctrl->hostnqn), "a name's field");
	*out = (struct nvmf_association){
		.controller = ctrl->cntlid,
		.io_queues = io_queues_of(ctrl),
		.keep_alive_ms = ctrl->kato_ms,
		.since_wall_ns = ctrl->since_wall_ns,
		.commands = ctrl->command_count,
		.errors = ctrl->error_count,
		.is_tls = ctrl->is_tls || ctrl->origin == NVMF_FROM_RELAY,
		.is_authenticated = nvmf_auth_has_proved(admin),
		.header_digest = admin->terms.header_digest,
		.data_digest = admin->terms.data_digest,
	};
	memcpy(out->hostnqn, ctrl->hostnqn, sizeof(out->hostnqn));
	struct uuid token;
	const size_t name_bytes = lease_token_split(ctrl->hostnqn, &token);
	if (lease_token_is_unleased(&token)) /* it would be taken for a lease */
		out->hostnqn[name_bytes] = '\0';
	memcpy(out->subnqn, ctrl->subnqn, sizeof(out->subnqn));
	memcpy(out->host_id.b, ctrl->hostid, sizeof(out->host_id.b));
	snprintf(out->peer, sizeof(out->peer), "%s", rt_conn_peer(admin->link.conn));
	if (nvmf_is_volume(ctrl))
		describe_volume(ctrl, out);
	else if (ctrl->foreign)
		describe_foreign(ctrl->subnqn, &ctrl->foreign_id, out);
}

struct carried_walk {
	struct nvmf_association a; /* of the connections */
	bool (*fn)(void *ctx, const struct nvmf_association *a);
	void *ctx;
	bool goes_on;
};

/* Programs find a replica's primary in this list, so each replica is listed as if it had an association. */
static void carried_tell(void *ctx, const struct nvmf_carried *carried)
{
	struct carried_walk *w = ctx;
	snprintf(w->a.subnqn, sizeof(w->a.subnqn), "%s", carried->subnqn);
	describe_foreign(carried->subnqn, &carried->id, &w->a);
	w->a.host_id = carried->host_id;
	w->a.since_wall_ns = carried->since_wall_ns;
	w->a.commands = carried->commands;
	w->a.errors = carried->errors;
	w->goes_on = w->goes_on && w->fn(w->ctx, &w->a);
}

void nvmf_server_near_walk(const struct nvmf_server *server,
			   void (*fn)(void *ctx, const struct uuid *volume_id), void *ctx)
{
	const struct nvmf_controller *ctrl;
	list_for_each (ctrl, &server->controllers, link_in_server)
		if (ctrl->is_near && !ctrl->is_ending && nvmf_is_volume(ctrl) && ctrl->queues[1])
			fn(ctx, &ctrl->subsystem->volume_id);
}

void nvmf_server_walk(const struct nvmf_server *server,
		      bool (*fn)(void *ctx, const struct nvmf_association *a), void *ctx)
{
	const struct nvmf_controller *ctrl;
	struct carried_walk w = {.fn = fn, .ctx = ctx, .goes_on = true};
	list_for_each (ctrl, &server->controllers, link_in_server) {
		const struct nvmf_conn *admin = ctrl->queues[NVME_ADMIN_QUEUE];
		if (ctrl->is_ending || !admin)
			continue;
		describe(ctrl, admin, &w.a);
		const struct nvmf_foreign *foreign = &server->foreign;
		if (ctrl->foreign && foreign->can_upgrade &&
		    foreign->can_upgrade(ctrl->foreign, NVME_ADMIN_QUEUE))
			foreign->carried_walk(ctrl->foreign, carried_tell, &w);
		else
			w.goes_on = fn(ctx, &w.a);
		if (!w.goes_on)
			break;
	}
}

static int reservation_noted(struct nvmf_server *server, const struct uuid *volume_id,
			     struct nvmf_reservation *out)
{
	uint8_t *note = mem_alloc(POOL_NOTE_BYTES_MAX);
	uint32_t len_bytes;
	struct uuid boot_id = nvmf_boot_of(server, volume_id);
	int err = nvmf_note_get(server, volume_id, POOL_NOTE_RESERVATION, note, &len_bytes);
	if (err == 0)
		err = nvmf_reservation_note_decode(note, len_bytes, &boot_id, out);
	free(note);
	return err;
}

int nvmf_server_reservation(struct nvmf_server *server, const struct uuid *volume_id,
			    struct nvmf_reservation *out)
{
	const struct nvmf_subsystem *s = nvmf_subsystem_find(server, volume_id);
	memset(out, 0, sizeof(*out));
	if (s && s->fence.is_read) {
		memcpy(out, &s->fence.reservation, sizeof(*out));
		return 0;
	}
	int err = reservation_noted(server, volume_id, out);
	return err == OXE_NOENT ? 0 : err;
}
