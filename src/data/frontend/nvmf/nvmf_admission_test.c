/*
 * nvmf_admission_test.c: the target at its limits on commands and connections, in virtual time.
 */
#include "doubles/nvmf_frame_double.h"
#include "data/nvme/nvme_nqn.h"

#define COMMANDS 100

static struct nvmf_stats stats(void)
{
	struct nvmf_stats s;
	nvmf_server_stats(target.server, &s);
	return s;
}

static struct pair pair_new(void)
{
	struct pair p = {.admin = host_begin(ADDRESS, target.nqn, 0), .io = host_open(ADDRESS, 0, 0)};
	CHECK_EQ(host_connect(&p.io, 1, p.admin.cntlid, target.nqn, 128), 0);
	return p;
}

/* Block n of 4 KiB is filled with n + 1. */
static void writes_send(struct host *h)
{
	uint8_t data[4 * KiB];
	for (unsigned n = 0; n < COMMANDS; n++) {
		struct nvme_sqe sqe = {.opcode = NVME_IO_WRITE, .nsid = le32_of(1)};
		nvme_rw_set(&sqe, 8 * (uint64_t)n, 8, 0);
		memset(data, (int)n + 1, sizeof(data));
		host_command(h, &sqe, data, sizeof(data), true);
	}
}

static void commands_await(uint64_t count)
{
	while (stats().commands < count)
		fiber_sleep(NS_PER_MS);
}

static uint8_t first_byte(struct host *h, unsigned block)
{
	uint8_t data[4 * KiB];
	CHECK_EQ(host_io(h, NVME_IO_READ, 8 * (uint64_t)block, 8, 0, data, NULL, sizeof(data)), 0);
	return data[0];
}

WITH_OPTIONS(commands_beyond_the_limit_wait_and_are_all_carried_out, .requests_max = 8)
{
	struct pair p = pair_new(), other = pair_new();
	uint64_t before = stats().commands;
	pool_double_delay(frame.pool, NS_PER_S);
	writes_send(&p.io);
	commands_await(before + COMMANDS);
	CHECK_EQ(stats().requests_running, 4);		  /* as many as it leaves */
	CHECK_EQ(first_byte(&other.io, COMMANDS - 1), 0); /* another host is served meanwhile */
	for (unsigned n = 0; n < COMMANDS; n++) {
		struct host_pdu in;
		CHECK(host_pdu(&p.io, &in));
		CHECK_EQ(in.pdu.type, NVMETCP_RESPONSE);
		CHECK(stats().requests_running <= 8);
		free(in.data);
	}
	CHECK_EQ(stats().errors, 0);
	CHECK_EQ(stats().requests_running, 0);
	for (unsigned n = 0; n < COMMANDS; n++)
		CHECK_EQ(first_byte(&other.io, n), n + 1);
	detach(&p);
	detach(&other);
}

WITH_OPTIONS(waiting_commands_of_a_host_that_left_are_never_carried_out, .requests_max = 1)
{
	struct pair p = pair_new();
	uint64_t before = stats().commands;
	pool_double_delay(frame.pool, NS_PER_S);
	writes_send(&p.io);
	commands_await(before + COMMANDS);
	detach(&p);
	p = pair_new(); /* waits until the old commands have ended */
	CHECK_EQ(first_byte(&p.io, 0), 1);
	CHECK_EQ(first_byte(&p.io, 1), 0);
	detach(&p);
}

static uint64_t queues_granted(struct host *admin)
{
	uint64_t result;
	CHECK_EQ(host_admin(admin, NVME_ADMIN_SET_FEATURES, 0, NVME_FEATURE_QUEUES, 63 | 63 << 16, NULL, 0,
			    &result),
		 0);
	return (result & 0xffff) + 1;
}

static uint16_t connect_status(const char *nqn)
{
	struct host h = host_open(ADDRESS, 0, 0);
	uint16_t status = host_connect(&h, NVME_ADMIN_QUEUE, NVME_CNTLID_ANY, nqn, 32);
	host_close(&h);
	return status;
}

WITH_OPTIONS(hosts_get_fewer_queues_and_are_then_refused_as_connections_run_out, .client_connections_max = 24)
{
	struct pair pairs[10];
	for (size_t i = 0; i < ARRAY_COUNT(pairs); i++) {
		CHECK(!stats().is_full);
		pairs[i] = pair_new();
		CHECK_EQ(queues_granted(&pairs[i].admin), 2 * i < 24 / 4 ? NVMF_QUEUES_MAX : NVMF_QUEUES_FEW);
	}
	CHECK(stats().is_full); /* 20 are taken, and a host would need five */
	CHECK_EQ(connect_status(target.nqn), NVME_STATUS_CONNECT_BUSY);
	CHECK_EQ(stats().clients_refused, 1);
	CHECK_EQ(connect_status(NVME_NQN_DISCOVERY), 0);
	CHECK_EQ(queues_granted(&pairs[0].admin), NVMF_QUEUES_MAX); /* a controller keeps its answer */
	for (size_t i = 0; i < ARRAY_COUNT(pairs); i++)
		detach(&pairs[i]);
	while (stats().connections)
		fiber_sleep(NS_PER_MS);
	CHECK_EQ(stats().client_connections, 0);
	CHECK_EQ(connect_status(target.nqn), 0);
}

static void quiesce_main(void *has_ended)
{
	nvmf_server_quiesce(target.server, UINT64_MAX);
	*(bool *)has_ended = true;
}

WITH_OPTIONS(a_stop_waits_only_for_hosts_that_are_still_connecting, .requests_max = 8)
{
	struct pair connected = pair_new();
	struct host before_connect = host_open(ADDRESS, 0, 0), before_io = host_begin(ADDRESS, target.nqn, 0);
	bool has_ended = false;
	fiber_spawn(rt_current(), "quiesce", quiesce_main, &has_ended);
	fiber_sleep(NS_PER_S);
	CHECK_EQ(host_connect(&before_connect, NVME_ADMIN_QUEUE, NVME_CNTLID_ANY, NVME_NQN_DISCOVERY, 32), 0);
	fiber_sleep(NS_PER_S);
	CHECK(!has_ended);
	host_close(&before_io);
	fiber_sleep(NS_PER_S);
	CHECK(has_ended);
	host_close(&before_connect);
	detach(&connected);
}

/* ---- another node, whose commands wait until the test lets them end ---- */

#define NODE_NQN "nqn.2026-11.test:replica"

static struct {
	uint32_t running;
	bool is_held;
} node;

static bool node_knows(void *ctx, const char *subnqn)
{
	(void)ctx;
	return strcmp(subnqn, NODE_NQN) == 0;
}

static void *node_attach(void *ctx, const char *subnqn, struct uuid *id)
{
	(void)ctx;
	(void)subnqn;
	*id = (struct uuid){{1}};
	return &node;
}

static void node_detach(void *session)
{
	(void)session;
}

static uint16_t node_run(void *session, const struct nvme_sqe *sqe, void *data, uint32_t data_bytes,
			 uint32_t *answer_bytes, uint64_t *result)
{
	(void)session;
	(void)sqe;
	(void)data;
	(void)data_bytes;
	*answer_bytes = 0;
	*result = 0;
	node.running++;
	while (node.is_held)
		fiber_sleep(NS_PER_MS);
	node.running--;
	return 0;
}

static uint64_t node_size_bytes(const void *session)
{
	(void)session;
	return SIZE;
}

static const struct nvmf_foreign nodes = {.model = "test",
					  .insecure = true,
					  .knows = node_knows,
					  .attach = node_attach,
					  .detach = node_detach,
					  .run = node_run,
					  .size_bytes = node_size_bytes};

/* Of 1 MiB each. The data of writes is never sent. */
static void large_commands_send(struct host *h, uint8_t opcode, unsigned count)
{
	uint64_t before = stats().commands;
	for (unsigned n = 0; n < count; n++) {
		struct nvme_sqe sqe = {.opcode = opcode, .nsid = le32_of(1)};
		nvme_rw_set(&sqe, 0, MiB / 512, 0);
		host_command(h, &sqe, NULL, MiB, false);
	}
	commands_await(before + count);
}

WITH_OPTIONS(another_node_has_connections_commands_and_memory_that_hosts_cannot_take, .foreign = &nodes,
	     .connections_max = 26, .requests_max = 1, .buffer_budget_bytes = 16 * MiB)
{
	struct pair hosts[12], others[3];
	for (size_t i = 0; i < ARRAY_COUNT(hosts); i++) {
		hosts[i] = pair_new();
		large_commands_send(&hosts[i].io, NVME_IO_WRITE, 2);
	}
	for (size_t i = 0; i < ARRAY_COUNT(others); i++) {
		others[i] = (struct pair){.admin = host_open(ADDRESS, 0, 0)};
		others[i].admin.hostid = (uint8_t)(10 + i);
		CHECK_EQ(host_connect(&others[i].admin, NVME_ADMIN_QUEUE, NVME_CNTLID_ANY, NODE_NQN, 32), 0);
		CHECK_EQ(host_property_set(&others[i].admin, NVME_PROPERTY_CC, 0x460001), 0);
		others[i].io = host_open(ADDRESS, 0, 0);
		others[i].io.hostid = others[i].admin.hostid;
		CHECK_EQ(host_connect(&others[i].io, 1, others[i].admin.cntlid, NODE_NQN, 128), 0);
	}
	CHECK_EQ(stats().connections, 30);
	node.is_held = true;
	large_commands_send(&others[0].io, NVME_IO_READ, 8);
	CHECK_EQ(node.running, 4); /* half of the 4 MiB that the hosts left, and of the reserve of 4 MiB */
	node.is_held = false;
	for (size_t i = 0; i < ARRAY_COUNT(hosts); i++)
		detach(&hosts[i]);
	for (size_t i = 0; i < ARRAY_COUNT(others); i++)
		detach(&others[i]);
}
