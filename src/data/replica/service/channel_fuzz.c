/*
 * channel_fuzz.c: both decoders of a channel, on virtual time behind the real NVMe/TCP target. Byte 0 says which.
 *
 *     the server   gets frames on both lanes: mostly well-formed ones with fields from the input, and sometimes raw bytes
 *     the client   gets, for each frame that it sends, a reply that the input shapes, delays, repeats or leaves out
 */
#include "base/fuzz.h"
#include "data/export/engine.h"
#include "data/nvme/nvme_nqn.h"
#include "data/replica/channel_client.h"
#include "data/replica/channel_sender.h"
#include "data/replica/replica_remote.h"
#include "data/replica/replica_server_impl.h"
#include "data/replica/service/copy_service.h"
#include "doubles/engine_testrt.h"
#include "doubles/replica_double.h"

#define ADDRESS	       "tcp:10.0.0.2:4420"
#define STEPS_MAX      40u
#define REPLICAS       3u
#define DATA_MAX_BYTES (160 * KiB)

static struct {
	struct input in;
	struct channel_peers channels;
	struct rt_group fibers;
} f;

static const struct uuid pool_id = {{1}}, no_volume;
/* All data. It begins as the state of a server that the client accepts. */
static uint8_t zeroes[DATA_MAX_BYTES] = {REPLICA_WIRE_MAJOR, 0, REPLICA_WIRE_MINOR};

static bool has_input(void)
{
	return f.in.at < f.in.end;
}

static int send_two(struct link *link, void *head, size_t head_bytes, void *body, size_t body_bytes)
{
	struct rt_iovec parts[] = {{head, head_bytes}, {body, body_bytes}};
	return link_send(link, parts, body_bytes ? 2 : 1);
}

/* ---- any client ---- */

static int replica_answer(void *ctx)
{
	uint8_t n = (uint8_t)take(&f.in, 1);
	(void)ctx;
	if (n & 0x80)
		fiber_sleep((n & 7) * NS_PER_S);
	return n % 8 == 1 ? OXE_IO : 0;
}

static struct replica *replica_new(struct replica_server *server, const struct uuid *pool,
				   const struct uuid *volume_id)
{
	(void)server;
	(void)pool;
	(void)volume_id;
	return replica_double_new(replica_answer, NULL);
}

static void drain_main(void *arg)
{
	while (link_skip(arg, UINT32_MAX) == 0)
		continue;
	group_done(&f.fibers);
}

static int frame_send(struct link *lane)
{
	uint8_t how = (uint8_t)take(&f.in, 1);
	struct channel_request request = {.type = CHANNEL_ATTACH + how % 4, .session = le64_of(how >> 2 & 3)};
	struct replica_wire_sqe sqe = {.nsid = le32_of(1),
				       .version = {le16_of(REPLICA_WIRE_MAJOR), le16_of(REPLICA_WIRE_MINOR)}};
	struct channel_attach attach = {.client_id = {how >> 4 & 1}};
	if (how >= 240) {
		take_into(&f.in, &sqe, sizeof(sqe));
		return send_two(lane, &sqe, 1 + take(&f.in, 1) % sizeof(sqe), NULL, 0);
	}
	if (request.type != CHANNEL_COMMAND)
		return send_two(lane, &request, sizeof(request), &attach,
				request.type == CHANNEL_ATTACH ? sizeof(attach) : 0);
	sqe.opcode = how & 0x10 ? REPLICA_WIRE_OPEN : (uint8_t)take(&f.in, 1);
	uint32_t data_bytes = how & 0x10 ? sizeof(struct replica_wire_open) : (uint32_t)take(&f.in, how >> 6);
	request.data_bytes = le32_of(data_bytes);
	int err = send_two(lane, &request, sizeof(request), &sqe, sizeof(sqe));
	if (!err && sqe.opcode & NVME_OPCODE_DATA_TO_CONTROLLER && data_bytes > 0)
		err = send_two(lane, zeroes, u64_min(data_bytes, sizeof(zeroes)), NULL, 0);
	return err;
}

static void raw_connect(struct link lanes[CHANNEL_LANES])
{
	char nqn[NVME_NQN_FIELD];
	struct nvme_host_options options = {.address = ADDRESS,
					    .subsystem_nqn = nvme_nqn_of_copy(&pool_id, &no_volume, nqn),
					    .is_copy = true};
	struct nvme_host_stream streams[CHANNEL_LANES];
	struct nvme_host *host;
	if (nvme_host_new(rt_current(), &options, &host) || nvme_host_wait(host, UINT64_MAX) ||
	    nvme_host_upgrade(host, streams))
		abort();
	nvme_host_close(host);
	for (size_t i = 0; i < CHANNEL_LANES; i++) {
		link_init(&lanes[i], rt_current(), streams[i].conn, 16 * KiB, 600 * NS_PER_S);
		group_add(&f.fibers, 1);
		fiber_spawn(rt_current(), "drain", drain_main, &lanes[i]);
	}
}

static void any_client(void)
{
	struct link lanes[2 * CHANNEL_LANES];
	raw_connect(lanes);
	raw_connect(lanes + CHANNEL_LANES);
	for (unsigned i = 0; i < STEPS_MAX && has_input(); i++) {
		uint8_t where = (uint8_t)take(&f.in, 1);
		(void)!frame_send(&lanes[where % ARRAY_COUNT(lanes)]);
		fiber_sleep((where >> 5) * 200 * NS_PER_MS);
	}
	for (size_t i = 0; i < ARRAY_COUNT(lanes); i++)
		link_shutdown(&lanes[i]);
	group_wait(&f.fibers);
	for (size_t i = 0; i < ARRAY_COUNT(lanes); i++)
		link_fini(&lanes[i]);
}

/* ---- any server ---- */

static int reply_send(struct link *link, const struct channel_request *request, uint32_t data_bytes)
{
	struct channel_reply reply = {.type = request->type,
				      .tag = request->tag,
				      .data_bytes = le32_of(data_bytes),
				      .window_bytes = le32_of(CHANNEL_WINDOW_MIN_BYTES)};
	uint8_t how = (uint8_t)take(&f.in, 1);
	if (how & 0x80)
		fiber_sleep((how & 7) * 500 * NS_PER_MS);
	if (how % 16 == 1)
		return 0;
	if (how % 16 == 2)
		take_into(&f.in, (uint8_t *)&reply + take(&f.in, 1) % sizeof(reply), 1);
	if (how % 16 == 3)
		take_into(&f.in, &reply, sizeof(reply));
	int err = send_two(link, &reply, sizeof(reply), zeroes,
			   u64_min(le32_get(reply.data_bytes), sizeof(zeroes)) / (how % 16 == 4 ? 2 : 1));
	return !err && how % 16 == 5 ? send_two(link, &reply, sizeof(reply), NULL, 0) : err;
}

static void serve_anyhow(void *session, uint16_t qid, struct link *link)
{
	struct channel_request request;
	struct nvme_sqe sqe;
	int err = 0;
	(void)session;
	(void)qid;
	link_deadline(link, 0);
	while (!err && link_read(link, &request, sizeof(request)) == 0) {
		uint32_t data_bytes = le32_get(request.data_bytes);
		if (request.type == CHANNEL_ATTACH)
			err = link_skip(link, sizeof(struct channel_attach));
		if (request.type == CHANNEL_ECHO)
			err = reply_send(link, &request, 0);
		if (request.type != CHANNEL_COMMAND || link_read(link, &sqe, sizeof(sqe)))
			continue;
		bool is_read = sqe.opcode & NVME_OPCODE_DATA_TO_HOST;
		err = is_read ? 0 : link_skip(link, data_bytes);
		if (!err)
			err = reply_send(link, &request, is_read ? data_bytes : 0);
	}
}

static void call_main(void *arg)
{
	struct replica *r = arg;
	uint8_t how = (uint8_t)take(&f.in, 1);
	size_t len_bytes = how & 4 ? DATA_MAX_BYTES : 4096;
	void *data = mem_zalloc(len_bytes); /* freed on return, so that a late use is seen */
	if (how % 4 == 0)
		(void)!replica_run(r, call_ping(0));
	else if (how % 4 == 1)
		(void)!replica_run(r, call_write(data, 0, len_bytes, 0));
	else
		(void)!replica_run(r, call_read(data, 0, len_bytes));
	free(data);
	group_done(&f.fibers);
}

static void any_server(void)
{
	static struct replica_state state;
	struct replica_remote_options options = {
		.address = ADDRESS, .pool_id = pool_id, .volume_id = {{2}}, .channels = &f.channels};
	struct replica *replicas[REPLICAS];
	for (size_t i = 0; i < REPLICAS; i++)
		replicas[i] = replica_remote_new(rt_current(), &options);
	for (unsigned i = 0; i < STEPS_MAX && has_input(); i++) {
		uint8_t what = (uint8_t)take(&f.in, 1);
		struct replica *r = replicas[what % REPLICAS];
		if (what < 64) {
			(void)!replica_run(r, call_open(1, &pool_id, &state));
		} else if (what < 80) {
			r->ops->abort(r);
		} else if (what < 128) {
			fiber_sleep((what - 80) * 20 * NS_PER_MS);
		} else {
			group_add(&f.fibers, 1);
			fiber_begin("call", call_main, r);
		}
	}
	group_wait(&f.fibers);
	for (size_t i = 0; i < REPLICAS; i++)
		replicas[i]->ops->close(replicas[i]);
}

static void main_fiber(void *arg)
{
	bool fuzzes_client = take(&f.in, 1) & 1;
	struct engines *engines = engines_new(rt_current());
	struct replica_server *server = replica_server_new(NULL, NULL);
	struct nvmf_foreign foreign = copy_service(server);
	bool *is_done = arg;
	server->replica_new = replica_new;
	foreign.insecure = true;
	if (fuzzes_client)
		foreign.serve_upgraded = serve_anyhow;
	struct nvmf_server *nvmf = nvmf_server_new(engines, &(struct nvmf_options){.foreign = &foreign});
	if (nvmf_server_listen(nvmf, ADDRESS, NULL))
		abort();
	if (fuzzes_client)
		any_server();
	else
		any_client();
	nvmf_server_close(nvmf);
	replica_server_free(server);
	engines_free(engines);
	*is_done = true;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t input_bytes);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t input_bytes)
{
	bool is_done = false;
	f.in = (struct input){data, data + input_bytes};
	channel_peers_init(&f.channels);
	group_init(&f.fibers);
	struct rt *rt = testrt_new(input_bytes, input_bytes & 1);
	fiber_spawn_big(rt, "main", main_fiber, &is_done);
	testrt_run(rt);
	if (!is_done || replica_double_count() != 0 || testrt_conns() != 0)
		abort();
	testrt_free(rt);
	return 0;
}
