/*
 * nvmf_admission.c: which connections and commands the target has capacity for, and what it keeps back for other nodes. See nvmf.h.
 */
#include "data/frontend/nvmf/nvmf_conn.h"

#include "base/log.h"

#define FULL_QUIET_NS (10 * NS_PER_S)
/* Commands that a connection may run whatever the others do. A Keep Alive must not wait behind a shutdown's flush. */
#define IO_COMMANDS_MIN	   1u
#define ADMIN_COMMANDS_MIN 4u

/* ---- connections ---- */

/* Only two values, because Linux before 6.1 cannot reconnect to a controller whose number of queues has changed. */
uint16_t nvmf_queues_to_grant(const struct nvmf_server *server)
{
	const struct nvmf_paths *p = &server->paths;
	uint64_t needed = p->replication_connections ? p->replication_connections(p->ctx) : 0;
	bool is_short =
		server->stats.client_connections + needed >= server->options.client_connections_max / 4;
	return is_short ? NVMF_QUEUES_FEW : NVMF_QUEUES_MAX;
}

/* A host gives up an association that lacks one of its queues, so none is begun that cannot be completed. */
bool nvmf_is_full(const struct nvmf_server *server)
{
	return (uint64_t)server->stats.client_connections + 1 + nvmf_queues_to_grant(server) >
	       server->options.client_connections_max;
}

bool nvmf_connection_fits(struct nvmf_conn *c, const struct nvme_connect_data *data, uint16_t qid)
{
	struct nvmf_server *server = c->server;
	uint32_t limit = server->options.client_connections_max;
	if (strcmp(data->subnqn, NVME_NQN_DISCOVERY) == 0 ||
	    (nvmf_foreign_knows(server, data->subnqn) && !nvmf_is_forwarded(data->subnqn)))
		return true;
	if (qid == NVME_ADMIN_QUEUE ? !nvmf_is_full(server) : server->stats.client_connections < limit)
		return true;
	server->stats.clients_refused++;
	if (rt_now_ns(server->rt) < server->full_quiet_until_ns)
		return false;
	server->full_quiet_until_ns = rt_now_ns(server->rt) + FULL_QUIET_NS;
	LOG_WARN("nvmf.full",
		 "refused a host: the limit on NVMe client connections is reached; raise the daemon's "
		 "LimitNOFILE or memory, or connect with fewer I/O queues",
		 F_STR("peer", rt_conn_peer(c->link.conn)), F_STR("subsystem", data->subnqn),
		 F_U64("limit", limit));
	return false;
}

void nvmf_connection_admit(struct nvmf_conn *c)
{
	if (c->is_admitted)
		return;
	c->is_admitted = true;
	listener_guest_leave(&c->guest);
	if (nvmf_is_of_node(c)) {
		listeners_left(&c->server->listeners);
		c->server->node_connections++;
	} else {
		c->server->stats.client_connections++;
	}
}

void nvmf_connection_release(struct nvmf_conn *c)
{
	assert(c->running == 0 && list_empty(&c->waiting));
	listener_guest_leave(&c->guest);
	if (nvmf_is_of_node(c)) {
		c->server->node_connections--;
	} else {
		c->server->stats.client_connections -= c->is_admitted;
		listeners_left(&c->server->listeners);
	}
	c->is_admitted = false;
}

/* ---- commands ---- */

/* A connection's waiting commands are started when one of its own ends. So it never depends on another volume's progress. */
bool nvmf_command_fits(const struct nvmf_conn *c)
{
	if (c->running < (c->qid == NVME_ADMIN_QUEUE ? ADMIN_COMMANDS_MIN : IO_COMMANDS_MIN))
		return true;
	return nvmf_is_of_node(c) || c->shard->counts.requests_running + c->running < c->shard->requests_max;
}

/* ---- payload memory ---- */

/* Admin queues get half of the reserve: a host that cannot read a log page cannot connect, or follow a fail-over. */
uint64_t nvmf_payload_budget(const struct nvmf_conn *c)
{
	uint64_t bytes = c->shard->budget_bytes, reserve_bytes = bytes / NVMF_RESERVE_PARTS;
	if (nvmf_is_of_node(c))
		return bytes + reserve_bytes;
	bool is_admin = c->is_admitted && c->qid == NVME_ADMIN_QUEUE;
	return bytes + (is_admin ? reserve_bytes / 2 : 0);
}
