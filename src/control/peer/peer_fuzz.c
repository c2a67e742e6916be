/* peer_fuzz.c: any command of another node, many at once; no answer is longer than there is room for. */
#include "base/fuzz.h"
#include "doubles/engine_testrt.h"
#include "data/nvme/nvme_format.h"
#include "control/peer/peer.h"
#include "data/replica/replica_wire.h"

#define COMMANDS_MAX 40u

static struct {
	struct rt *rt;
	struct input in;
	struct peer_session *session;
	struct rt_group commands;
} f;

/* Looks at all that was asked, and takes its time. */
static uint32_t answer(void *ctx, const char *question, size_t len_bytes, struct text *out)
{
	(void)ctx;
	fiber_sleep(question[len_bytes - 1] & 7);
	text_add_bytes(out, question, (uint8_t)question[0] % (len_bytes + 1));
	return (uint8_t)question[0];
}

struct command {
	struct nvme_sqe sqe;
	uint32_t data_bytes;
	uint8_t data[];
};

static void command_run(void *arg)
{
	struct command *c = arg;
	uint32_t answer_bytes = 0;
	uint64_t result = 0;
	uint16_t status =
		peer_session_command(f.session, &c->sqe, c->data, c->data_bytes, &answer_bytes, &result);
	if (answer_bytes > c->data_bytes || answer_bytes % 4 || (status && answer_bytes))
		abort();
	free(c);
	group_done(&f.commands);
}

static void command_start(void)
{
	uint32_t data_bytes = (uint32_t)take(&f.in, 1) * 4;
	struct command *c = mem_zalloc(sizeof(*c) + data_bytes);
	uint8_t what = (uint8_t)take(&f.in, 1);
	c->data_bytes = data_bytes;
	c->sqe.opcode = what % 8 ? what & 1 ? PEER_WIRE_ASK : PEER_WIRE_ANSWER : what;
	((struct replica_wire_sqe *)&c->sqe)->value =
		le64_of(what < 128 ? take(&f.in, 1) * 4 : take(&f.in, 8));
	take_into(&f.in, c->data, data_bytes);
	group_add(&f.commands, 1);
	fiber_spawn(f.rt, "command", command_run, c);
	if (what & 16)
		fiber_sleep(what);
}

static void main_fiber(void *arg)
{
	const struct peer_server server = {.answer = answer};
	(void)arg;
	f.session = peer_session_new(&server);
	for (unsigned i = 0; i < COMMANDS_MAX && f.in.at < f.in.end; i++)
		command_start();
	group_wait(&f.commands);
	peer_session_end(f.session);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size_bytes);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size_bytes)
{
	f.in = (struct input){data, data + size_bytes};
	f.rt = testrt_new(1, false);
	group_init(&f.commands);
	fiber_spawn(f.rt, "main", main_fiber, NULL);
	testrt_run(f.rt);
	testrt_free(f.rt);
	return 0;
}
