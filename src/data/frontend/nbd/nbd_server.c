/*
 * nbd_server.c: a client's life from accept to close, and the server's.
 *
 * A client is a fiber that shakes hands and then receives requests until there are no more. Closing the server cuts every
 * connection and waits for the fibers.
 */
#include "data/frontend/nbd/nbd_conn.h"

#include "base/liveness.h"
#include "base/log.h"
#include "data/frontend/nbd/nbd_tls.h"
#include "data/frontend/where.h"

#define EXIT_NS		(100 * NS_PER_MS) /* from a program's closing of its socket to its end */
#define EXIT_LOOK_NS	(10 * NS_PER_MS)
#define HANDSHAKE_BYTES (NBD_OPTION_MAX + 1 * KiB)
#define BUDGET_MIN_BYTES                                                                                     \
	(UINT64_C(2) * nbd_buffer_max()) /* the largest buffer, and as much left for others */

/* ---- a client ----------------------------------------------------------------------------------------------------------- */

int nbd_drop(struct nbd_conn *c, const char *because)
{
	RT_CLAIM(c->link.rt);
	if (!c->dropped_because)
		c->dropped_because = because;
	return OXE_PROTO;
}

void nbd_conn_break(struct nbd_conn *c)
{
	RT_CLAIM(c->link.rt);
	c->is_broken = true;
	if (c->engine)
		engine_abandon(c->engine);
	link_shutdown(&c->link);
}

static void log_end(struct nbd_conn *c)
{
	const char *peer = rt_conn_peer(c->link.conn), *export = c->engine ? engine_name(c->engine) : "";
	if (c->dropped_because) {
		c->server->stats.connections_dropped++;
		LOG_WARN("nbd.dropped", "client dropped", F_STR("peer", peer), F_STR("export", export),
			 F_STR("because", c->dropped_because));
	} else if (c->engine) {
		LOG_INFO("nbd.detached", "client disconnected", F_STR("peer", peer), F_STR("export", export));
	}
}

static struct nbd_share *share_find(struct nbd_server *server, const struct uuid *id)
{
	struct nbd_share *s;
	list_for_each (s, &server->shares, link)
		if (uuid_equal(&s->id, id))
			return s;
	s = mem_zalloc(sizeof(*s));
	s->id = *id;
	list_add_tail(&server->shares, &s->link);
	return s;
}

void nbd_conn_attach(struct nbd_conn *c, struct engine *e)
{
	c->engine = e;
	c->share = share_find(c->server, &engine_info(e)->id);
	c->share->users++;
	c->since_wall_ns = rt_wall_ns(c->server->rt);
}

static void conn_detach(struct nbd_conn *c)
{
	if (--c->share->users == 0) {
		assert(c->share->lent_bytes == 0);
		list_del(&c->share->link);
		free(c->share);
	}
	engine_close(c->engine);
}

static void conn_free(struct nbd_conn *c)
{
	struct nbd_request *r;
	while ((r = list_pop(&c->free_requests, struct nbd_request, link)))
		free(r);
	log_end(c);
	if (!c->dropped_because)
		link_bye(&c->link);
	if (c->engine)
		conn_detach(c);
	listener_guest_leave(&c->guest);
	link_fini(&c->link);
	list_del(&c->link_in_server);
	listeners_left(&c->server->listeners);
	free(c);
}

/* A connection that merely ends may be a tunnel's, or be made again, and the client's caches outlast it. */
static bool client_has_left(const struct nbd_conn *c)
{
	bool (*has_ended)(uint32_t pid) = c->server->options.has_ended;
	if (c->has_said_goodbye || !c->is_local || !has_ended)
		return c->has_said_goodbye;
	const uint64_t until_ns =
		rt_now_ns(c->server->rt) + (c->is_broken || engine_is_read_only(c->engine) ? 0 : EXIT_NS);
	while (!has_ended(c->pid)) {
		if (rt_now_ns(c->server->rt) >= until_ns)
			return false;
		fiber_sleep(EXIT_LOOK_NS);
	}
	return true;
}

static void conn_run(void *arg)
{
	struct nbd_conn *c = arg;
	struct nbd_server *server = c->server;
	if (nbd_handshake(c) == 0) {
		listener_guest_leave(&c->guest);
		LOG_INFO("nbd.attached", "client connected", F_STR("peer", rt_conn_peer(c->link.conn)),
			 F_STR("export", engine_name(c->engine)), F_U64("tls", c->link.tls != NULL),
			 F_U64("local", c->is_local));
		engine_use_note(c->engine, ENGINE_USE_BEGINS);
		if (c->reconnects_by_itself)
			engine_process_content_check(c->engine);
		c->shard = &server->shards[rt_index(engine_reactor(c->engine))];
		link_move(&c->link, c->shard->rt);
		fiber_move(c->shard->rt);
		nbd_transmission(c);
		fiber_move(server->rt);
		link_move(&c->link, server->rt);
		const bool has_left = client_has_left(c);
		if (has_left)
			engine_sign_off(c->engine);
		const bool may_return = !has_left && (c->is_broken || c->reconnects_by_itself);
		engine_use_note(c->engine, may_return ? ENGINE_USE_BREAKS : ENGINE_USE_ENDS);
	}
	conn_free(c);
	group_done(&server->fibers);
}

static void conn_start(struct listener *l, struct rt_conn *conn)
{
	struct nbd_server *server = l->set->server;
	struct nbd_conn *c = mem_zalloc(sizeof(*c));
	c->server = server;
	c->tls_required = server->options.tls.mode == NBD_TLS_REQUIRED && !l->is_unix;
	c->is_unix = l->is_unix;
	c->is_near = l->is_unix || where_is_near(rt_conn_local(conn), rt_conn_peer(conn));
	if (!l->is_unix && server->options.silence_limit_set)
		server->options.silence_limit_set(conn, server->options.silence_ns);
	link_init(&c->link, server->rt, conn, HANDSHAKE_BYTES, server->options.stall_timeout_ns);
	waitq_init(&c->room);
	list_init(&c->replies);
	list_init(&c->free_requests);
	group_init(&c->requests);
	listeners_guest(l->set, &c->guest, conn);
	list_add_tail(&server->connections, &c->link_in_server);
	group_add(&server->fibers, 1);
	if (server->tls)
		fiber_spawn_big(server->rt, "nbd-conn", conn_run, c);
	else
		fiber_spawn(server->rt, "nbd-conn", conn_run, c);
}

static void conn_turn_out(struct listener_guest *guest)
{
	link_shutdown(&container_of(guest, struct nbd_conn, guest)->link);
}

/* ---- listening ------------------------------------------------------------------------------------------------------------ */

static const struct listener_ops listening = {
	.fiber_name = "nbd-listen",
	.full_event = "nbd.full",
	.start = conn_start,
	.turn_out = conn_turn_out,
};

int nbd_server_listen(struct nbd_server *server, const char *address, const char **bound)
{
	const struct listener *l;
	int err = listeners_listen(&server->listeners, address, &l);
	if (err)
		return err;
	if (bound)
		*bound = l->address;
	LOG_INFO("nbd.listening", "listening for NBD", F_STR("address", l->address));
	return 0;
}

/* ---- the server ----------------------------------------------------------------------------------------------------------- */

static struct nbd_options with_defaults(const struct nbd_options *given)
{
	static const struct nbd_options none = {0};
	const struct nbd_options *o = given ? given : &none;
	return (struct nbd_options){
		.tls.mode = o->tls.mode,
		.buffer_budget_bytes = u64_max(u64_or(o->buffer_budget_bytes, 256 * MiB), BUDGET_MIN_BYTES),
		.connection_bytes_max = u64_or(o->connection_bytes_max, 64 * MiB),
		.handshake_timeout_ns = u64_or(o->handshake_timeout_ns, 60 * NS_PER_S),
		.stall_timeout_ns = u64_or(o->stall_timeout_ns, 30 * NS_PER_S),
		.connections_max = (uint32_t)u64_or(o->connections_max, 512),
		.requests_max = (uint32_t)u64_or(o->requests_max, 256),
		.all_requests_max = (uint32_t)u64_or(o->all_requests_max, 16384),
		.options_max = (uint32_t)u64_or(o->options_max, 256),
		.is_local_client = o->is_local_client,
		.reconnects_by_itself = o->reconnects_by_itself,
		.has_ended = o->has_ended,
		.silence_limit_set = o->silence_limit_set,
		.silence_ns = u64_or(o->silence_ns, NODE_FAIL_OVER_NS),
	};
}

int nbd_server_new(struct engines *engines, const struct nbd_options *options, struct nbd_server **out)
{
	struct tls_context *tls = NULL;
	if (options && options->tls.mode != NBD_TLS_OFF) {
		int err = nbd_tls_context_new(&options->tls, &tls);
		if (err)
			return err;
	}
	struct nbd_server *server = mem_zalloc(sizeof(*server));
	server->rt = rt_current();
	server->engines = engines;
	server->options = with_defaults(options);
	server->tls = tls;
	server->shards =
		shards_new(server->rt, &(struct shard_budget){.bytes = server->options.buffer_budget_bytes,
							      .least_bytes = BUDGET_MIN_BYTES,
							      .requests = server->options.all_requests_max});
	list_init(&server->connections);
	list_init(&server->shares);
	listeners_init(&server->listeners, server->rt, &listening, server, server->options.connections_max);
	group_init(&server->fibers);
	*out = server;
	return 0;
}

static void cut_connections(struct nbd_server *server)
{
	struct nbd_conn *c;
	list_for_each (c, &server->connections, link_in_server)
		nbd_conn_break(c);
}

void nbd_server_evict(struct nbd_server *server, const char *pool_name)
{
	struct nbd_conn *c;
	list_for_each (c, &server->connections, link_in_server)
		if (c->engine && engine_is_of_pool(c->engine, pool_name))
			nbd_conn_break(c);
}

void nbd_server_close(struct nbd_server *server)
{
	listeners_close(&server->listeners);
	cut_connections(server);
	group_wait(&server->fibers);
	listeners_fini(&server->listeners);
	shards_free(server->shards);
	if (server->tls)
		tls_context_free(server->tls);
	free(server);
}

void nbd_server_walk(const struct nbd_server *server, void (*fn)(void *ctx, const struct nbd_client *c),
		     void *ctx)
{
	const struct nbd_conn *c;
	list_for_each (c, &server->connections, link_in_server) {
		if (c->engine)
			fn(ctx, &(struct nbd_client){.peer = rt_conn_peer(c->link.conn),
						     .export = engine_name(c->engine),
						     .volume_id = *engine_volume_id(c->engine),
						     .since_wall_ns = c->since_wall_ns});
	}
}

void nbd_server_stats(const struct nbd_server *server, struct nbd_stats *out)
{
	*out = server->stats;
	out->requires_tls = server->options.tls.mode == NBD_TLS_REQUIRED;
	out->requires_certificates = out->requires_tls && server->options.tls.client_ca_file;
	out->connections = server->listeners.connections;
	out->connections_accepted = server->listeners.accepted;
	out->connections_refused = server->listeners.refused;
	const struct shard_counts counts = shards_count(server->shards);
	out->requests = counts.requests;
	out->lingers = counts.lingers;
	out->requests_running = counts.requests_running;
	out->requests_delayed = counts.requests_delayed;
	out->payloads_delayed = counts.payloads_delayed;
	out->payload_bytes = counts.lent_bytes;
	out->payload_bytes_max = shards_budget_bytes(server->shards);
}

void nbd_server_delays_walk(const struct nbd_server *server, delay_fn fn, void *ctx)
{
	const struct nbd_conn *c;
	list_for_each (c, &server->connections, link_in_server) {
		if (c->engine)
			delays_report(c->delays, rt_now_ns(server->rt), engine_volume_id(c->engine), fn, ctx);
	}
}
