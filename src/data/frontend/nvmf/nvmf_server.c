/*
 * nvmf_server.c: a connection's life from accept to close, and the server's.
 *
 * A connection is a fiber that receives until there is no more. Closing the server cuts
 * every connection and waits for the fibers.
 */
#include "data/frontend/nvmf/nvmf_conn.h"

#include "base/log.h"

#define BUDGET_MIN_BYTES     (16 * MiB) /* a few of the largest commands, and as much left for others */
#define CONNECTION_MIN_BYTES (4 * MiB)

/* ---- a connection --------------------------------------------------------------------------------------------------------- */

int nvmf_drop(struct nvmf_conn *c, const char *because)
{
	RT_CLAIM(c->shard->rt);
	if (!c->dropped_because)
		c->dropped_because = because;
	return OXE_PROTO;
}

void nvmf_conn_break(struct nvmf_conn *c)
{
	RT_CLAIM(c->shard->rt);
	if (c->is_broken)
		return;
	c->is_broken = true;
	c->shard->extra_bytes -= c->extra_bytes;
	link_shutdown(&c->link); /* the receiver ends */
	nvmf_requests_give_up(c);
}

static void shard_set(struct nvmf_conn *c, struct rt *to)
{
	RT_CLAIM(c->shard->rt);
	RT_CLAIM(to);
	assert(c->in_flight_bytes == 0 && c->extra_bytes == 0 && !c->is_sending);
	c->shard = &c->server->shards[rt_index(to)];
	list_del(&c->link_in_shard);
	list_add_tail(&c->shard->connections, &c->link_in_shard);
	link_move(&c->link, to);
}

void nvmf_conn_hand_over(struct nvmf_conn *c)
{
	const struct nvmf_controller *ctrl = c->controller;
	/* A command that has not been answered may wait for the receiver. The next one tries again. */
	if (likely(!ctrl || ctrl->rt == c->shard->rt) || c->running || c->fused_first ||
	    !list_empty(&c->waiting))
		return;
	assert(c->shard->rt == c->server->rt);
	if (c->qid != NVME_ADMIN_QUEUE || list_empty(&ctrl->event_requests))
		group_wait(&c->requests);
	if (c->is_sending || c->in_flight_bytes || c->extra_bytes)
		return;
	shard_set(c, ctrl->rt);
	fiber_move(ctrl->rt);
}

static void log_end(struct nvmf_conn *c)
{
	const struct nvmf_controller *ctrl = c->controller;
	const char *peer = rt_conn_peer(c->link.conn);
	const char *host = ctrl ? ctrl->hostnqn : "", *subsystem = ctrl ? ctrl->subnqn : "";
	if (c->dropped_because) {
		c->server->stats.connections_dropped++;
		LOG_WARN("nvmf.dropped", "host dropped", F_STR("peer", peer), F_STR("host", host),
			 F_STR("subsystem", subsystem), F_U64("queue", c->qid),
			 F_STR("because", c->dropped_because));
	} else if (ctrl && c->qid == NVME_ADMIN_QUEUE) {
		LOG_AT(nvme_nqn_log_level(subsystem), "nvmf.left", "host disconnected", F_STR("peer", peer),
		       F_STR("host", host), F_STR("subsystem", subsystem), F_U64("controller", ctrl->cntlid));
	}
}

static void conn_free(struct nvmf_conn *c)
{
	for (uint32_t i = 0; i < c->slot_count; i++)
		free(c->slots[i]);
	log_end(c);
	nvmf_auth_free(c);
	nvmf_connection_release(c);
	if (c->controller)
		nvmf_controller_leave(c);
	link_fini(&c->link);
	free(c->tls_peer);
	list_del(&c->link_in_server);
	list_del(&c->link_in_shard);
	free(c);
}

static void conn_run(void *arg)
{
	struct nvmf_conn *c = arg;
	struct nvmf_server *server = c->server;
	nvmf_receive(c);
	nvmf_conn_break(c);
	fiber_move(server->rt);
	{
		RT_CLAIM(c->shard->rt);
		if (c->controller)
			nvmf_controller_part(c);
		if (c->fused_first)
			nvmf_request_free(c->fused_first);
		group_wait(&c->requests);
		shard_set(c, server->rt);
	}
	conn_free(c);
	group_done(&server->fibers);
}

static struct nvmetcp_terms terms_at_first(void)
{
	return (struct nvmetcp_terms){
		.side = NVMETCP_SIDE_CONTROLLER,
		.rx_capsule_data_max = NVMF_CAPSULE_SMALL,
		.rx_data_max = NVMF_DATA_MAX,
	};
}

static void conn_start(struct listener *l, struct rt_conn *conn)
{
	struct nvmf_server *server = l->set->server;
	struct nvmf_conn *c = mem_zalloc(sizeof(*c));
	c->server = server;
	c->shard = &server->shards[rt_index(server->rt)];
	list_add_tail(&c->shard->connections, &c->link_in_shard);
	c->terms = terms_at_first();
	c->tls_required = nvmf_tls_is_required(server, l->address);
	c->origin = nvmf_origin_of(server, conn);
	c->entries = 1;
	link_init(&c->link, server->rt, conn, NVMF_RECEIVE_MIN, server->options.stall_timeout_ns);
	fmutex_init(&c->memory_turn);
	list_init(&c->free_requests);
	list_init(&c->out);
	list_init(&c->waiting);
	group_init(&c->requests);
	listeners_guest(l->set, &c->guest, conn);
	list_add_tail(&server->connections, &c->link_in_server);
	group_add(&server->fibers, 1);
	if (server->options.tls != NVMF_TLS_OFF || nvme_secret_is_set(&server->foreign_tls_key))
		fiber_spawn_big(server->rt, "nvmf-conn", conn_run, c);
	else
		fiber_spawn(server->rt, "nvmf-conn", conn_run, c);
}

static void conn_turn_out(struct listener_guest *guest)
{
	nvmf_conn_break(container_of(guest, struct nvmf_conn, guest));
}

/* ---- listening ------------------------------------------------------------------------------------------------------------- */

static const struct listener_ops listening = {
	.fiber_name = "nvmf-listen",
	.full_event = "nvmf.full",
	.start = conn_start,
	.turn_out = conn_turn_out,
};

int nvmf_server_listen(struct nvmf_server *server, const char *address, const char **bound)
{
	const struct listener *l;
	if (strncmp(address, "tcp:", 4) != 0)
		return OXE_INVAL;
	int err = listeners_listen(&server->listeners, address, &l);
	if (err)
		return err;
	if (bound)
		*bound = l->address;
	LOG_INFO("nvmf.listening", "listening for NVMe/TCP", F_STR("address", l->address));
	nvmf_server_changed(server);
	return 0;
}

/* ---- the server --------------------------------------------------------------------------------------------------------------- */

static struct nvmf_options with_defaults(const struct nvmf_options *given)
{
	static const struct nvmf_options none = {0};
	const struct nvmf_options *o = given ? given : &none;
	struct nvmf_options filled = {
		.buffer_budget_bytes = u64_max(u64_or(o->buffer_budget_bytes, 256 * MiB), BUDGET_MIN_BYTES),
		.connection_bytes_max =
			u64_max(u64_or(o->connection_bytes_max, 32 * MiB), CONNECTION_MIN_BYTES),
		.handshake_timeout_ns = u64_or(o->handshake_timeout_ns, 30 * NS_PER_S),
		.stall_timeout_ns = u64_or(o->stall_timeout_ns, 30 * NS_PER_S),
		.connections_max = (uint32_t)u64_or(o->connections_max, 2048),
		.client_connections_max = (uint32_t)u64_or(o->client_connections_max, UINT32_MAX),
		.requests_max = (uint32_t)u64_or(o->requests_max, 16384),
		.auth_group = o->auth_group,
		.discovers_snapshots = o->discovers_snapshots,
		.authenticated_only = o->authenticated_only,
		.listed_only = o->listed_only,
		.admits_plaintext_nodes = o->admits_plaintext_nodes,
		.tls = o->tls,
		.boot_id = o->boot_id,
		.is_local_host = o->is_local_host,
		.is_own_socket = o->is_own_socket,
		.is_being_listed = o->is_being_listed,
		.referral_count = o->referral_count,
	};
	assert(o->referral_count <= NVMF_REFERRALS_MAX);
	memcpy(filled.referrals, o->referrals, sizeof(filled.referrals));
	return filled;
}

struct nvmf_server *nvmf_server_new(struct engines *engines, const struct nvmf_options *options)
{
	struct nvmf_server *server = mem_zalloc(sizeof(*server));
	server->rt = rt_current();
	server->engines = engines;
	server->options = with_defaults(options);
	nvmf_foreign_init(server, options ? options->foreign : NULL);
	if (options && options->paths)
		server->paths = *options->paths;
	server->shards =
		shards_new(server->rt, &(struct shard_budget){.bytes = server->options.buffer_budget_bytes,
							      .least_bytes = BUDGET_MIN_BYTES,
							      .reserve_parts = NVMF_RESERVE_PARTS,
							      .requests = server->options.requests_max});
	server->last_cntlid = (uint16_t)rt_random_u64(server->rt);
	waitq_init(&server->changes);
	waitq_init(&server->departures);
	list_init(&server->connections);
	listeners_init(&server->listeners, server->rt, &listening, server, server->options.connections_max);
	nvmf_relays_init(server);
	list_init(&server->controllers);
	group_init(&server->fibers);
	return server;
}

void nvmf_tell_size(struct nvmf_controller *ctrl)
{
	uint64_t size_bytes = nvmf_info(ctrl)->size_bytes;
	if (size_bytes == ctrl->size_told)
		return;
	ctrl->size_told = size_bytes;
	ctrl->namespace_changed = true;
	nvmf_event_raise(ctrl, NVMF_EVENT_NAMESPACE);
}

/* *hash is what there is now; 0: nobody has looked yet. */
static void tell_volumes(struct nvmf_controller *ctrl, uint64_t *hash)
{
	if (*hash == 0)
		*hash = nvmf_discovery_hash(ctrl->server);
	if (*hash != ctrl->server->discovery_hash)
		nvmf_event_raise(ctrl, NVMF_EVENT_DISCOVERY);
}

/* Volumes are walked only if there is somebody who wants to know: they may be many, and made one after another. */
void nvmf_server_changed(struct nvmf_server *server)
{
	struct nvmf_controller *ctrl;
	uint64_t hash = 0;
	waitq_wake_all(&server->changes);
	nvmf_relays_update(server);
	list_for_each (ctrl, &server->controllers, link_in_server) {
		if (nvmf_is_volume(ctrl) && !ctrl->engine)
			nvmf_path_look(ctrl);
		else if (nvmf_is_volume(ctrl))
			nvmf_tell_size(ctrl);
		else if (nvmf_is_discovery(ctrl) && ctrl->events_wanted)
			tell_volumes(ctrl, &hash);
	}
}

void nvmf_server_evict(struct nvmf_server *server, const char *pool_name)
{
	struct nvmf_controller *ctrl;
	list_for_each (ctrl, &server->controllers, link_in_server)
		if (ctrl->engine && engine_is_of_pool(ctrl->engine, pool_name))
			nvmf_controller_end(ctrl, "the volume's pool is being closed");
}

void nvmf_server_evict_volume(struct nvmf_server *server, const struct uuid *volume_id)
{
	struct nvmf_controller *ctrl;
	list_for_each (ctrl, &server->controllers, link_in_server)
		if (ctrl->engine && engine_is_of_volume(ctrl->engine, volume_id))
			nvmf_controller_end(ctrl, "the volume is no longer served on this node");
}

/* A host that is refused its first I/O queue gives up at once. One that has had none for long wants none. */
static bool is_connecting(const struct nvmf_conn *c)
{
	const struct nvmf_controller *ctrl = c->controller;
	return !ctrl || (ctrl->subsystem && !ctrl->queues[1] &&
			 rt_wall_ns(c->server->rt) < ctrl->since_wall_ns + 10 * NS_PER_S);
}

void nvmf_server_quiesce(struct nvmf_server *server, uint64_t deadline_ns)
{
	listeners_close(&server->listeners);
	listeners_close(&server->relay_listeners);
	while (rt_now_ns(server->rt) < deadline_ns) {
		const struct nvmf_conn *c;
		bool any = nvmf_relays_are_connecting(server);
		list_for_each (c, &server->connections, link_in_server)
			any |= is_connecting(c);
		if (!any)
			return;
		fiber_sleep(10 * NS_PER_MS);
	}
}

void nvmf_server_close(struct nvmf_server *server)
{
	struct nvmf_conn *c;
	listeners_close(&server->listeners);
	list_for_each (c, &server->connections, link_in_server)
		nvmf_conn_break(c);
	nvmf_relays_close(server);
	group_wait(&server->fibers);
	listeners_fini(&server->relay_listeners);
	timer_cancel(server->rt, &server->outdated);
	listeners_fini(&server->listeners);
	shards_free(server->shards);
	htab_free(&server->controllers_by_name);
	htab_free(&server->subsystems);
	explicit_bzero(server, sizeof(*server));
	free(server);
}

void nvmf_volume_nqn(const struct uuid *volume_id, char nqn[NVMF_NQN_SIZE])
{
	static_assert(NVMF_NQN_SIZE == NVME_NQN_FIELD, "a name's field");
	nvme_nqn_of_volume(volume_id, nqn);
}

void nvmf_snapshot_nqn(const struct uuid *snapshot_id, char nqn[NVMF_NQN_SIZE])
{
	nvme_nqn_of_snapshot(snapshot_id, nqn);
}
