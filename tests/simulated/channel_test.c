/*
 * channel_test.c: replicas that share connections: what one of them may and may not do to the others. The client, the network and the target are
 * real; each replica is a double that can be made to hang. replica_wire_test.c runs every verb over a channel.
 */
#include "base/budget.h"
#include "base/test.h"
#include "data/export/engine.h"
#include "data/nvme/nvme_nqn.h"
#include "data/replica/channel_client.h"
#include "data/replica/channel_sender.h"
#include "data/replica/replica_remote.h"
#include "data/replica/replica_server_impl.h"
#include "data/replica/service/copy_service.h"
#include "doubles/replica_double.h"
#include "sim/sim.h"
#include "rt/fairness.h"

#define ADDRESS	     "tcp:10.0.0.1:4420"
#define VOLUMES	     200u
#define SECRET	     "DHHC-1:00:ICcuNTxDSlFYX2ZtdHuCiZCXnqWss7rByM/W3eTr8vmMpzdS:"
#define OTHER_SECRET "DHHC-1:00:MDc+RUxTWmFob3Z9hIuSmaCnrrW8w8rR2N/m7fT7AgkQFx4lLDM6QUhPVl1ka3J51wkKvA==:"

struct volume {
	struct replica *remote;
	struct channel_peers *primary; /* NULL: the one that all share */
	bool is_in_other_pool;
	bool hangs;
	uint32_t hanging, losses;
	uint32_t writing, in_doubt, unsent, written; /* the client's background writes */
	uint64_t write_bytes;
	bool is_fill;
};

static struct {
	struct sim *sim;
	struct sim_node *there, *here;
	struct engines *engines;
	struct replica_server *server;
	struct nvmf_server *nvmf;
	struct channel_peers channels;
	struct volume volumes[VOLUMES];
	const char *secret;
	bool signals, was_signalled; /* the server's node, whenever it answers */
	void (*step)(void);
	bool is_done;
} w;

static const struct uuid pool_id = {{1}}, other_pool_id = {{4}}, engine_id = {{2}};
static uint8_t payload[MiB];

/* ---- the world ---- */

static int volume_answer(void *ctx)
{
	struct volume *v = ctx;
	v->hanging++;
	while (v->hangs)
		fiber_sleep(50 * NS_PER_MS);
	v->hanging--;
	w.was_signalled = fairness_is_signalled(FAIRNESS_BY_REQUEST);
	if (w.signals)
		fairness_signal(FAIRNESS_OWN);
	return 0;
}

static struct replica *volume_new(struct replica_server *server, const struct uuid *pool,
				  const struct uuid *volume_id)
{
	(void)server;
	CHECK(uuid_equal(pool, w.volumes[volume_id->b[1]].is_in_other_pool ? &other_pool_id : &pool_id));
	return replica_double_new(volume_answer, &w.volumes[volume_id->b[1]]);
}

static void serve(void)
{
	w.engines = engines_new(rt_current());
	w.server = replica_server_new(NULL, NULL);
	w.server->replica_new = volume_new;
	struct nvmf_foreign foreign = copy_service(w.server);
	foreign.insecure = true;
	foreign.secret = w.secret;
	w.nvmf = nvmf_server_new(w.engines, &(struct nvmf_options){.foreign = &foreign});
	CHECK_OK(nvmf_server_listen(w.nvmf, "tcp:0.0.0.0:4420", NULL));
}

static void unserve(void)
{
	nvmf_server_close(w.nvmf);
	replica_server_free(w.server);
	engines_free(w.engines);
	CHECK_EQ(replica_double_count(), 0);
}

static void step_main(void *arg)
{
	(void)arg;
	w.step();
	w.is_done = true;
}

static void run_on(struct sim_node *node, void (*step)(void))
{
	w.step = step;
	w.is_done = false;
	fiber_spawn_big(sim_node_rt(node), "test", step_main, NULL);
	CHECK_EQ(sim_run(w.sim, &w.is_done, sim_now_ns(w.sim) + 3600 * NS_PER_S), SIM_DONE);
}

static void world_start(uint64_t seed, const char *secret)
{
	memset(&w, 0, sizeof(w));
	w.secret = secret;
	w.sim = sim_new(seed);
	sim_shuffle(w.sim, seed & 1);
	w.there = sim_node_new(w.sim, "there");
	w.here = sim_node_new(w.sim, "here");
	sim_node_start(w.there);
	sim_node_start(w.here);
	channel_peers_init(&w.channels);
	run_on(w.there, serve);
}

static void close_all(void)
{
	for (struct volume *v = w.volumes; v < w.volumes + VOLUMES; v++) {
		v->hangs = false;
		while (v->writing)
			fiber_sleep(NS_PER_MS);
		if (v->remote)
			v->remote->ops->close(v->remote);
	}
	CHECK(list_empty(&w.channels.all));
}

static void world_end(void)
{
	sim_net_heal_all(w.sim);
	run_on(w.here, close_all);
	run_on(w.there, unserve);
	CHECK_EQ(sim_run(w.sim, NULL, UINT64_MAX), SIM_DONE);
	sim_node_stop(w.here);
	sim_node_stop(w.there);
	sim_free(w.sim);
}

static void scenario(void (*step)(void))
{
	for (uint64_t seed = 1; seed <= 2; seed++) {
		world_start(seed, NULL);
		run_on(w.here, step);
		world_end();
	}
}

/* ---- the client ---- */

static void count_loss(void *ctx)
{
	((struct volume *)ctx)->losses++;
}

static int volume_open(struct volume *v)
{
	static struct replica_state state;
	if (!v->remote) {
		struct replica_remote_options options = {.address = ADDRESS,
							 .pool_id = v->is_in_other_pool ? other_pool_id
											: pool_id,
							 .volume_id = {{3, (uint8_t)(v - w.volumes)}},
							 .secret = w.secret,
							 .channels = v->primary ? v->primary : &w.channels};
		v->remote = replica_remote_new(rt_current(), &options);
		v->remote->on_lost = count_loss;
		v->remote->on_lost_ctx = v;
	}
	return replica_run(v->remote, call_open(1, &engine_id, &state));
}

static void open_first(unsigned count)
{
	for (unsigned i = 0; i < count; i++)
		CHECK_OK(volume_open(&w.volumes[i]));
}

static int volume_write(struct volume *v, uint64_t len_bytes)
{
	return replica_run(v->remote, call_write(payload, 0, len_bytes, 0));
}

static void write_main(void *arg)
{
	struct volume *v = arg;
	int err = v->is_fill ? replica_run(v->remote, call_fill(payload, 0, v->write_bytes))
			     : volume_write(v, v->write_bytes);
	v->written += err == 0;
	v->in_doubt += err == OXE_INDOUBT;
	v->unsent += err == OXE_CLOSED;
	v->writing--;
}

static void writes_start(struct volume *v, uint32_t count, uint64_t len_bytes)
{
	v->write_bytes = len_bytes;
	v->writing += count;
	for (uint32_t i = 0; i < count; i++)
		fiber_spawn(rt_current(), "write", write_main, v);
}

/* Simulated time. */
static uint64_t write_ns(struct volume *v, uint64_t len_bytes)
{
	uint64_t began_ns = rt_now_ns(rt_current());
	CHECK_OK(volume_write(v, len_bytes));
	return rt_now_ns(rt_current()) - began_ns;
}

static uint32_t connections(void)
{
	struct nvmf_stats stats;
	nvmf_server_stats(w.nvmf, &stats);
	return stats.connections;
}

/* ---- the tests ---- */

static void many_idle(void)
{
	open_first(VOLUMES);
	CHECK_EQ(connections(), 2);
	fiber_sleep(1000 * NS_PER_S);
	for (struct volume *v = w.volumes; v < w.volumes + VOLUMES; v++) {
		CHECK_EQ(v->losses, 0);
		writes_start(v, 8, 4096);
	}
	fiber_sleep(NS_PER_S);
	for (struct volume *v = w.volumes; v < w.volumes + VOLUMES; v++)
		CHECK_EQ(v->written, 8);

	w.volumes[0].remote->ops->close(w.volumes[0].remote);
	w.volumes[0].remote = NULL;
	fiber_sleep(NS_PER_S);
	CHECK_EQ(replica_double_count(), VOLUMES - 1);

	sim_net_cut(w.sim, w.here, w.there);
	sim_net_cut(w.sim, w.there, w.here);
	fiber_sleep(300 * NS_PER_S);
	CHECK_EQ(w.volumes[1].losses, 1);
	CHECK_EQ(replica_double_count(), 0);
}

TEST(replicas_share_two_connections_which_live_while_idle_and_end_when_the_other_node_is_gone)
{
	scenario(many_idle);
}

static void one_hangs(void)
{
	struct volume *large = &w.volumes[0], *small = &w.volumes[1], *other = &w.volumes[2];
	open_first(3);
	large->hangs = small->hangs = true;
	writes_start(large, 100, MiB);
	writes_start(small, 2000, 4096);
	fiber_sleep(10 * NS_PER_S); /* longer than a node may be silent */
	CHECK(large->hanging > 1 && large->hanging * MiB <= CHANNEL_WINDOW_MAX_BYTES / 2);
	CHECK(small->hanging > 1 && small->hanging <= CHANNEL_COMMANDS_MAX / 2);
	CHECK(write_ns(other, MiB) < 100 * NS_PER_MS);

	large->remote->ops->abort(large->remote);
	fiber_sleep(NS_PER_MS);
	CHECK(large->in_doubt == large->hanging && large->unsent == 100 - large->hanging);
	CHECK_EQ(large->losses, 1);

	fiber_sleep(25 * NS_PER_S);
	CHECK(small->losses == 1 && small->writing == 0 && small->written == 0);
	CHECK(write_ns(other, MiB) < 100 * NS_PER_MS);

	uint32_t hanging = large->hanging;
	CHECK_ERR(volume_open(large), OXE_NOTREADY);
	CHECK_EQ(large->hanging, hanging); /* the open did not reach the replica */
	large->hangs = false;
	CHECK_OK(volume_open(large));
	CHECK_OK(volume_write(large, MiB));
	CHECK_EQ(other->losses, 0);
}

TEST(a_replica_that_hangs_is_aborted_or_times_out_alone_and_reopens_only_after_its_commands_have_ended)
{
	scenario(one_hangs);
}

static void all_hang(void)
{
	struct volume *last = &w.volumes[40];
	open_first(41);
	for (struct volume *v = w.volumes; v < last; v++) {
		v->hangs = true;
		writes_start(v, 1, MiB);
	}
	fiber_sleep(NS_PER_S);
	uint32_t hanging = 0;
	for (struct volume *v = w.volumes; v < last; v++) {
		hanging += v->hanging;
		v->remote->ops->abort(v->remote);
	}
	CHECK_EQ(hanging * MiB, CHANNEL_WINDOW_MAX_BYTES);
	CHECK_OK(replica_run(last->remote, call_ping(0)));
	CHECK_ERR(volume_write(last, 4096), OXE_CLOSED);

	for (struct volume *v = w.volumes; v < last; v++)
		v->hangs = false;
	CHECK_OK(volume_open(last));
	CHECK_OK(volume_write(last, MiB));
}

TEST(a_hung_pool_holds_one_window_of_memory_while_pings_pass_and_waiting_commands_time_out)
{
	scenario(all_hang);
}

static void many_primaries(void)
{
	static struct channel_peers primaries[40];
	struct volume *other = &w.volumes[ARRAY_COUNT(primaries)];
	for (size_t i = 0; i < ARRAY_COUNT(primaries); i++) {
		channel_peers_init(&primaries[i]);
		w.volumes[i].primary = &primaries[i];
	}
	other->is_in_other_pool = true;
	open_first(ARRAY_COUNT(primaries) + 2);
	for (struct volume *v = w.volumes; v < other; v++) {
		v->hangs = true;
		writes_start(v, 3, MiB);
	}
	fiber_sleep(NS_PER_S);
	uint32_t hanging = 0;
	for (struct volume *v = w.volumes; v < other; v++)
		hanging += v->hanging;
	CHECK_EQ(hanging, budget_is_short() ? 4 : 16);
	CHECK_OK(volume_write(other, MiB));
	CHECK_OK(volume_write(other + 1, 4096));

	for (struct volume *v = w.volumes; v < other; v++)
		v->hangs = false;
	fiber_sleep(10 * NS_PER_S);
	for (struct volume *v = w.volumes; v < other; v++)
		CHECK(v->written == 3 && v->losses == 0);
}

TEST(many_primaries_wait_for_memory_while_short_writes_and_other_pools_go_on)
{
	budget_limit_set(128 * MiB);
	scenario(many_primaries);
	budget_measured(GiB);
	scenario(many_primaries);
	budget_measured(0);
	budget_limit_set(BUDGET_UNLIMITED);
}

static void busy_neighbours(void)
{
	struct volume *rebuilding = &w.volumes[0], *deep = &w.volumes[1], *other = &w.volumes[2];
	open_first(3);
	struct sim_net_faults before = *sim_net_faults(w.sim);
	sim_net_faults(w.sim)->bytes_per_s = 10 * MiB;
	sim_net_faults(w.sim)->window_bytes = 64 * KiB;
	rebuilding->is_fill = true;
	writes_start(rebuilding, 20, MiB);
	fiber_sleep(100 * NS_PER_MS);
	CHECK(write_ns(other, 4096) < 10 * NS_PER_MS);

	writes_start(deep, 128, 64 * KiB);
	fiber_sleep(NS_PER_MS);
	CHECK(write_ns(other, 4096) < 200 * NS_PER_MS);
	CHECK(rebuilding->writing > 10 && deep->writing > 64);
	*sim_net_faults(w.sim) = before;
}

TEST(a_short_write_does_not_wait_behind_a_rebuild_or_another_replicas_deep_queue)
{
	scenario(busy_neighbours);
}

static void abort_in_send(void)
{
	struct volume *v = &w.volumes[0];
	open_first(1);
	sim_net_faults(w.sim)->window_bytes = 64 * KiB;
	sim_net_cut(w.sim, w.here, w.there);
	writes_start(v, 1, MiB);
	fiber_sleep(100 * NS_PER_MS);
	v->remote->ops->abort(v->remote);
	fiber_sleep(100 * NS_PER_MS);
	CHECK_EQ(v->writing, 1); /* its buffer is still being read */
	fiber_sleep(NS_PER_S);
	CHECK_EQ(v->in_doubt, 1);
}

TEST(an_aborted_write_returns_soon_but_only_when_its_buffer_is_free)
{
	scenario(abort_in_send);
}

static void large_packets_dropped(void)
{
	open_first(2);
	sim_net_degrade(w.there, 1500, 0);
	writes_start(&w.volumes[0], 1, MiB);
	CHECK_OK(replica_run(w.volumes[0].remote, call_ping(0)));
	fiber_sleep(4 * NS_PER_S);
	CHECK_EQ(w.volumes[0].in_doubt, 1);
	CHECK_EQ(w.volumes[1].losses, 1);
	sim_net_degrade(w.there, 0, 0);
}

TEST(a_connection_that_passes_only_small_packets_is_given_up_although_pings_are_answered)
{
	scenario(large_packets_dropped);
}

static void open_three_and_write(void)
{
	fiber_sleep(NS_PER_S);
	open_first(3);
	CHECK_OK(volume_write(&w.volumes[2], MiB));
	fiber_sleep(NS_PER_S);
	CHECK_EQ(connections(), 2);
}

static void secret_set(void)
{
	nvmf_server_foreign_secret(w.nvmf, w.secret);
}

static void open_is_refused(void)
{
	fiber_sleep(NS_PER_S);
	CHECK_ERR(volume_open(&w.volumes[0]), OXE_CLOSED);
}

TEST(no_session_begins_on_a_channel_that_proved_an_earlier_secret)
{
	world_start(1, SECRET);
	run_on(w.here, open_three_and_write);
	run_on(w.there, secret_set);
	run_on(w.here, open_three_and_write);
	CHECK_EQ(w.volumes[0].losses, 0);
	w.secret = OTHER_SECRET;
	run_on(w.there, secret_set);
	run_on(w.here, open_is_refused);
	world_end();
}

static void signals_cross(void)
{
	open_first(1);
	CHECK_OK(volume_write(&w.volumes[0], 4 * KiB));
	CHECK(!w.was_signalled && !fairness_is_signalled(FAIRNESS_BY_REPLY));
	fairness_signal(FAIRNESS_OWN);
	CHECK_OK(volume_write(&w.volumes[0], 4 * KiB));
	CHECK(w.was_signalled);

	fiber_sleep(NS_PER_S);
	w.signals = true;
	CHECK_OK(volume_write(&w.volumes[0], 4 * KiB));
	CHECK(fairness_is_signalled(FAIRNESS_BY_REPLY) && !fairness_is_signalled(FAIRNESS_BY_REQUEST));
	w.signals = false;
	for (unsigned i = 0; i < 1000; i++)
		CHECK_OK(volume_write(&w.volumes[0], 4 * KiB));
	CHECK(!w.was_signalled && !fairness_is_signalled(FAIRNESS_BY_REPLY));
}

TEST(a_congestion_signal_goes_with_commands_and_replies_and_does_not_circle)
{
	world_start(1, NULL);
	run_on(w.here, signals_cross);
	world_end();
}

static void write_and_keep(void)
{
	struct replica *r = w.volumes[1].remote;
	fiber_sleep(NS_PER_S);
	CHECK_OK(volume_write(&w.volumes[1], MiB));
	CHECK_OK(replica_run(r, call_keep(POOL_NOTE_ACCESS, "a list", 6)));
	CHECK_EQ(w.volumes[1].losses, 0);
}

static void wait_for_the_end(void)
{
	fiber_sleep(NVMF_OUTDATED_NS);
	CHECK_EQ(w.volumes[1].losses, 1);
}

TEST(open_sessions_go_on_for_a_while_when_the_secret_is_replaced)
{
	world_start(1, SECRET);
	run_on(w.here, open_three_and_write);
	w.secret = OTHER_SECRET;
	run_on(w.there, secret_set);
	run_on(w.here, write_and_keep);
	run_on(w.here, wait_for_the_end);
	world_end();
}

static void tls_require(void)
{
	nvmf_server_foreign_tls_require(w.nvmf, true);
}

TEST(sessions_in_clear_end_a_while_after_tls_becomes_required)
{
	world_start(1, SECRET);
	run_on(w.here, open_three_and_write);
	run_on(w.there, tls_require);
	run_on(w.here, write_and_keep);
	run_on(w.here, wait_for_the_end);
	world_end();
}

/* ---- frames written by hand ---- */

static void raw_connect(struct link lanes[CHANNEL_LANES])
{
	static const struct uuid no_volume;
	char nqn[NVME_NQN_FIELD];
	struct nvme_host_options options = {.address = ADDRESS,
					    .subsystem_nqn = nvme_nqn_of_copy(&pool_id, &no_volume, nqn),
					    .is_copy = true};
	struct nvme_host_stream streams[CHANNEL_LANES];
	struct nvme_host *host;
	CHECK_OK(nvme_host_new(rt_current(), &options, &host));
	CHECK_OK(nvme_host_wait(host, UINT64_MAX));
	CHECK_OK(nvme_host_upgrade(host, streams));
	nvme_host_close(host);
	for (size_t i = 0; i < CHANNEL_LANES; i++)
		link_init(&lanes[i], rt_current(), streams[i].conn, CHANNEL_RECEIVE_BYTES, NS_PER_S);
}

static void raw_send(struct link *lane, struct channel_request request, void *body, size_t body_bytes)
{
	CHECK_OK(link_send(lane, (struct rt_iovec[]){{&request, sizeof(request)}, {body, body_bytes}}, 2));
}

/* What the replica answered, or OXE_PROTO if the server closed the connection. */
static int raw_command(struct link *lane, uint64_t session, uint8_t opcode, uint32_t data_bytes)
{
	struct replica_wire_sqe sqe = {.opcode = opcode, .nsid = le32_of(1), .value = le64_of(1)};
	struct channel_request request = {
		.type = CHANNEL_COMMAND, .data_bytes = le32_of(data_bytes), .session = le64_of(session)};
	struct channel_reply reply;
	sqe.version = (struct replica_wire_version){le16_of(REPLICA_WIRE_MAJOR), le16_of(REPLICA_WIRE_MINOR)};
	raw_send(lane, request, &sqe, sizeof(sqe));
	if (link_read(lane, &reply, sizeof(reply)))
		return OXE_PROTO;
	CHECK_OK(link_skip(lane, le32_get(reply.data_bytes)));
	return le16_get(reply.status) ? replica_wire_error_of(le16_get(reply.status)) : 0;
}

static int raw_open(struct link *lane, uint64_t session)
{
	struct channel_attach attach = {.volume_id = {3}, .client_id = {4}};
	raw_send(lane, (struct channel_request){.type = CHANNEL_ATTACH, .session = le64_of(session)}, &attach,
		 sizeof(attach));
	return raw_command(lane, session, REPLICA_WIRE_OPEN, sizeof(struct replica_wire_open));
}

static void late_frames(void)
{
	struct link old[CHANNEL_LANES], new[CHANNEL_LANES];
	raw_connect(old);
	raw_connect(new);
	CHECK_OK(raw_open(old, 1));
	CHECK_OK(raw_open(new, 3));
	CHECK_ERR(raw_command(old, 1, NVME_IO_FLUSH, 0), OXE_CLOSED);
	CHECK_ERR(raw_open(old, 2), OXE_CLOSED);
	CHECK_ERR(raw_command(old, 3, NVME_IO_FLUSH, 0), OXE_CLOSED); /* it belongs to the other channel */

	CHECK_ERR(raw_command(old, 1, NVME_IO_READ, CHANNEL_DATA_MAX_BYTES + 512), OXE_PROTO);
	CHECK_OK(raw_command(&new[CHANNEL_LANE_BULK], 3, NVME_IO_FLUSH, 0));
	for (size_t i = 0; i < CHANNEL_LANES; i++) {
		link_fini(&old[i]);
		link_fini(&new[i]);
	}
}

TEST(what_comes_late_or_malformed_on_an_old_channel_does_not_touch_the_clients_newer_session)
{
	scenario(late_frames);
}
