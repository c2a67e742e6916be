/*
 * nvmf_relay.c: encrypts the connections of this machine's kernel to other nodes, for a kernel that has no TLS of its own.
 *
 *     kernel --- in the clear, on loopback ---> relay --- TLS, keyed from the cluster secret ---> that node's target
 *
 * Each node has a loopback address here (nvmf_paths.h). The relay passes bytes on without reading them, and either end's close ends the other. So the
 * kernel keeps one path for each node, and fail-overs, leases and reservations work as on a direct connection.
 *
 * While this node reaches that one only through a third, the relay connects to the third and first names the node that it wants. That relays once more.
 *
 * The target takes the key as this node's word that the host is its root (nvmf_gate.c), so no other user is relayed.
 */
#include "data/frontend/nvmf/nvmf_conn.h"

#include "base/log.h"
#include "data/nvme/nvme_psk.h"

#include <stdio.h>

#define CONNECT_NS	 (3 * NS_PER_S) /* while it waits, the kernel connects to nothing else */
#define BUFFER_MIN_BYTES (2 * KiB)	/* most paths are idle */
#define BUFFER_MAX_BYTES (256 * KiB)
#define SOCKETS		 2 /* of one relayed connection */

/* Sent before the kernel's first byte. */
struct onward_wire {
	uint8_t type; /* NVMF_RELAY_ONWARD */
	char address[127];
};

struct nvmf_relay {
	struct list link_in_server;
	struct nvmf_server *server;
	struct link host, node; /* both on one reactor; node.conn is NULL until it is connected */
	struct link *from;	/* `host`, or the connection of another node's relay */
	struct rt_group answers;
	uint64_t since_ns;
	const char *listener;
	char address[NVMF_PEER_SIZE]; /* of the node */
	char via[NVMF_PEER_SIZE];     /* of the one in between; "": none */
};

/* ---- a connection --------------------------------------------------------------------------------------------------------- */

static void pass_on(struct link *from, struct link *to)
{
	while (link_fill(from, 1, false) == 0) {
		const size_t bytes = link_buffered(from);
		if (link_send(to, &(struct rt_iovec){(void *)link_bytes(from), bytes}, 1) != 0)
			break;
		link_take(from, bytes);
		if (bytes == from->capacity && bytes < BUFFER_MAX_BYTES)
			link_resize(from, 2 * bytes);
	}
	link_shutdown(from);
	link_shutdown(to);
}

static void answers_main(void *arg)
{
	struct nvmf_relay *r = arg;
	pass_on(&r->node, r->from);
	group_done(&r->answers);
}

static void both_pass_on(struct nvmf_relay *r)
{
	group_init(&r->answers);
	group_add(&r->answers, 1);
	fiber_spawn(rt_current(), "nvmf-relay-answers", answers_main, r);
	pass_on(r->from, &r->node);
	group_wait(&r->answers);
}

static const char *via_of(const struct nvmf_relay *r)
{
	const struct nvmf_paths *paths = &r->server->paths;
	return (paths->detour ? paths->detour(paths->ctx, r->address) : nullptr) ?: "";
}

static int node_connect(struct nvmf_relay *r)
{
	struct nvmf_server *server = r->server;
	struct rt_conn *conn;
	int err = rt_connect(server->rt, *r->via ? r->via : r->address, rt_now_ns(server->rt) + CONNECT_NS,
			     &conn);
	if (err)
		return err; /* the kernel tries each second, and the node's health says why */
	link_init(&r->node, server->rt, conn, BUFFER_MIN_BYTES, server->options.stall_timeout_ns);

	struct tls_psk psk;
	const char *because = "the cluster has no secret";
	link_deadline(&r->node, rt_now_ns(server->rt) + server->options.handshake_timeout_ns);
	err = nvme_secret_is_set(&server->foreign_tls_key)
		      ? nvme_psk_make(&server->foreign_tls_key, 1, NVME_NQN_RELAY, NVME_NQN_RELAY, &psk)
		      : OXE_INVAL;
	if (!err)
		err = tls_connect_key(&psk, conn, &r->node.tls, &because);
	explicit_bzero(&psk, sizeof(psk));
	struct onward_wire onward = {NVMF_RELAY_ONWARD};
	memcpy(onward.address, r->address, sizeof(onward.address));
	if (!err && *r->via)
		err = link_send(&r->node, &(struct rt_iovec){&onward, sizeof(onward)}, 1);
	link_deadline(&r->node, 0);
	if (err)
		LOG_WARN("nvmf.relay_failed", "cannot relay this machine's NVMe connection to a node",
			 F_STR("address", r->address), F_STR("because", because));
	return err;
}

static void relay_main(void *arg)
{
	struct nvmf_relay *r = arg;
	struct nvmf_server *server = r->server;
	if (node_connect(r) == 0) {
		const unsigned first = rt_index(rt_first_data(server->rt));
		struct rt *rt =
			rt_reactor(server->rt, first + server->relay_turn++ % rt_data_count(server->rt));
		link_move(&r->host, rt);
		link_move(&r->node, rt);
		fiber_move(rt);
		both_pass_on(r);
		fiber_move(server->rt);
		link_move(&r->host, server->rt);
		link_move(&r->node, server->rt);
	}
	if (r->node.conn)
		link_fini(&r->node);
	link_fini(&r->host);
	list_del(&r->link_in_server);
	free(r);
	server->stats.client_connections -= SOCKETS;
	listeners_left(&server->relay_listeners);
	group_done(&server->fibers);
}

static void address_find(void *ctx, const char *relay, const char *address)
{
	struct nvmf_relay *r = ctx;
	if (strcmp(relay, r->listener) == 0)
		snprintf(r->address, sizeof(r->address), "%s", address);
}

static void relay_start(struct listener *l, struct rt_conn *conn)
{
	struct nvmf_server *server = l->set->server;
	struct nvmf_relay *r = mem_zalloc(sizeof(*r));
	r->listener = l->address;
	server->paths.relays_walk(server->paths.ctx, address_find, r);
	const bool is_full =
		(uint64_t)server->stats.client_connections + SOCKETS > server->options.client_connections_max;
	if (!*r->address || is_full || nvmf_origin_of(server, conn) != NVMF_FROM_ROOT) {
		server->stats.clients_refused += is_full;
		rt_conn_close(conn);
		listeners_left(l->set);
		free(r);
		return;
	}
	r->server = server;
	r->since_ns = rt_now_ns(server->rt);
	link_init(&r->host, server->rt, conn, BUFFER_MIN_BYTES, server->options.stall_timeout_ns);
	r->from = &r->host;
	snprintf(r->via, sizeof(r->via), "%s", via_of(r));
	list_add_tail(&server->relays, &r->link_in_server);
	server->stats.client_connections += SOCKETS;
	group_add(&server->fibers, 1);
	fiber_spawn_big(server->rt, "nvmf-relay", relay_main, r);
}

static void node_find(void *relay, const char *, const char *address)
{
	struct nvmf_relay *r = relay;
	const struct onward_wire *wire = (const void *)link_bytes(r->from);
	if (strlen(address) < sizeof(wire->address) &&
	    !strncmp(address, wire->address, sizeof(wire->address)))
		snprintf(r->address, sizeof(r->address), "%s", address);
}

/* It stays on the control reactor, where the target can break `c`. */
int nvmf_relay_onward(struct nvmf_conn *c)
{
	struct nvmf_server *server = c->server;
	struct nvmf_relay r = {.server = server, .from = &c->link};
	if (link_fill(&c->link, sizeof(struct onward_wire), false) == 0 && server->paths.relays_walk)
		server->paths.relays_walk(server->paths.ctx, node_find, &r);
	if (!*r.address || nvmf_is_full(server))
		return nvmf_drop(c, "another node's relay wants a node that this one cannot relay to");
	link_take(&c->link, sizeof(struct onward_wire));
	link_deadline(&c->link, 0);
	nvmf_connection_admit(c);
	if (node_connect(&r) == 0)
		both_pass_on(&r);
	if (r.node.conn)
		link_fini(&r.node);
	return OXE_CLOSED;
}

static void relay_end(struct nvmf_relay *r)
{
	RT_CLAIM(r->host.rt);
	link_shutdown(&r->host);
	if (r->node.conn)
		link_shutdown(&r->node);
}

/* ---- listening ------------------------------------------------------------------------------------------------------------- */

struct missing {
	const struct nvmf_server *server;
	unsigned skip_count; /* that have failed in this round */
	char relay[NVMF_PEER_SIZE];
};

static void missing_note(void *ctx, const char *relay, const char *address)
{
	struct missing *m = ctx;
	const struct listener *l;
	(void)address;
	list_for_each (l, &m->server->relay_listeners.all, link)
		if (strcmp(l->address, relay) == 0)
			return;
	if (m->skip_count)
		m->skip_count--;
	else if (!*m->relay)
		snprintf(m->relay, sizeof(m->relay), "%s", relay);
}

static bool missing_find(const struct nvmf_server *server, unsigned skip_count, struct missing *out)
{
	*out = (struct missing){server, skip_count};
	if (server->paths.relays_walk && !server->relay_listeners.is_closing)
		server->paths.relays_walk(server->paths.ctx, missing_note, out);
	return *out->relay;
}

/* The listener of a node that has left stays, and closes what it accepts. */
static void listen_main(void *arg)
{
	struct nvmf_server *server = arg;
	struct missing m;
	for (bool is_first_round = true; missing_find(server, 0, &m); is_first_round = false) {
		if (!is_first_round)
			fiber_sleep(NS_PER_S);
		for (unsigned failed_count = 0; missing_find(server, failed_count, &m);) {
			const int err = listeners_listen(&server->relay_listeners, m.relay,
							 &(const struct listener *){NULL});
			failed_count += err != 0;
			if (err && is_first_round)
				LOG_ERROR("nvmf.listen_failed",
					  "cannot listen on a relay's address, so this machine's NVMe "
					  "devices cannot reach that node",
					  F_STR("address", m.relay), F_ERR(err));
		}
	}
	if (server->relay_listeners.is_closing) /* perhaps while the last one was being made */
		listeners_close(&server->relay_listeners);
	server->is_adding_relays = false;
	group_done(&server->fibers);
}

void nvmf_relays_init(struct nvmf_server *server)
{
	static const struct listener_ops ops = {"nvmf-relay-listen", "nvmf.full", relay_start};
	list_init(&server->relays);
	listeners_init(&server->relay_listeners, server->rt, &ops, server, UINT32_MAX);
}

void nvmf_relays_update(struct nvmf_server *server)
{
	struct nvmf_relay *r;
	list_for_each (r, &server->relays, link_in_server)
		if (strcmp(r->via, via_of(r)) != 0) /* the kernel connects again, and gets the new way */
			relay_end(r);
	if (server->is_adding_relays || !missing_find(server, 0, &(struct missing){0}))
		return;
	server->is_adding_relays = true;
	group_add(&server->fibers, 1);
	fiber_spawn(server->rt, "nvmf-relays", listen_main, server);
}

bool nvmf_relays_are_connecting(const struct nvmf_server *server)
{
	const struct nvmf_relay *r;
	list_for_each (r, &server->relays, link_in_server)
		if (rt_now_ns(server->rt) < r->since_ns + NS_PER_S / 2)
			return true;
	return false;
}

void nvmf_relays_close(struct nvmf_server *server)
{
	struct nvmf_relay *r;
	listeners_close(&server->relay_listeners);
	list_for_each (r, &server->relays, link_in_server)
		relay_end(r);
}
