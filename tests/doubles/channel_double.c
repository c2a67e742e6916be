/* channel_double.c: see channel_double.h. */
#include "doubles/channel_double.h"

#include "data/replica/channel_wire.h"
#include "data/tls/link.h"

static channel_double_fn *command_answer;

static bool knows(void *, const char *subnqn)
{
	return strstr(subnqn, ":copy:") != nullptr;
}

static void *attach(void *, const char *, struct uuid *)
{
	return &command_answer;
}

static void detach(void *)
{
}

static uint16_t run(void *, const struct nvme_sqe *, void *, uint32_t, uint32_t *, uint64_t *)
{
	return NVME_STATUS_INVALID_OPCODE | NVME_STATUS_DNR;
}

static uint64_t size_bytes(const void *)
{
	return 0;
}

static bool can_upgrade(const void *, uint16_t qid)
{
	return qid < CHANNEL_LANES;
}

static int request_serve(struct link *link, const struct channel_request *request)
{
	struct channel_reply reply = {.type = request->type,
				      .tag = request->tag,
				      .window_bytes = le32_of(CHANNEL_WINDOW_MIN_BYTES)};
	if (request->type == CHANNEL_ATTACH)
		return link_skip(link, sizeof(struct channel_attach));
	if (request->type == CHANNEL_DETACH)
		return 0;
	if (request->type == CHANNEL_ECHO)
		return link_send(link, &(struct rt_iovec){&reply, sizeof(reply)}, 1);

	struct nvme_sqe sqe;
	const uint32_t data_bytes = le32_get(request->data_bytes);
	void *data = mem_zalloc(u64_max(data_bytes, 1));
	int err = link_read(link, &sqe, sizeof(sqe));
	if (!err && data_bytes && sqe.opcode & NVME_OPCODE_DATA_TO_CONTROLLER)
		err = link_read(link, data, data_bytes);
	if (!err) {
		uint32_t answer_bytes = 0;
		uint64_t result = 0;
		const uint16_t status = command_answer(&sqe, data, data_bytes, &answer_bytes, &result);
		if (status || !(sqe.opcode & NVME_OPCODE_DATA_TO_HOST))
			answer_bytes = 0;
		reply.status = le16_of(status);
		reply.result = le64_of(result);
		reply.data_bytes = le32_of(answer_bytes);
		err = link_send(link, (struct rt_iovec[]){{&reply, sizeof(reply)}, {data, answer_bytes}},
				answer_bytes ? 2 : 1);
	}
	free(data);
	return err;
}

static void serve_upgraded(void *, uint16_t, struct link *link)
{
	struct channel_request request;
	link_deadline(link, 0);
	while (link_read(link, &request, sizeof(request)) == 0 && request_serve(link, &request) == 0)
		continue;
}

static void carried_walk(const void *, nvmf_carried_fn, void *)
{
}

struct nvmf_foreign channel_double_service(channel_double_fn *answer)
{
	command_answer = answer;
	return (struct nvmf_foreign){.model = "channel double",
				     .insecure = true,
				     .knows = knows,
				     .attach = attach,
				     .detach = detach,
				     .run = run,
				     .size_bytes = size_bytes,
				     .can_upgrade = can_upgrade,
				     .serve_upgraded = serve_upgraded,
				     .carried_walk = carried_walk};
}
