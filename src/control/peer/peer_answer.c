/* peer_answer.c: who is asked (peer.h). The answer lies with the association until it ends, or the next question. */
#include "data/nvme/nvme_format.h"
#include "control/peer/peer.h"
#include "data/replica/replica_wire.h"

#define REFUSED(status) ((uint16_t)((status) | NVME_STATUS_DNR))

struct peer_session {
	const struct peer_server *server;
	struct text answer;
	bool is_unproven, is_outdated;
};

struct peer_session *peer_session_new(const struct peer_server *server)
{
	struct peer_session *s = mem_zalloc(sizeof(*s));
	s->server = server;
	return s;
}

void peer_session_set_unproven(struct peer_session *s)
{
	s->is_unproven = true;
}

void peer_session_set_outdated(struct peer_session *s)
{
	s->is_outdated = true;
}

void peer_session_end(struct peer_session *s)
{
	text_free(&s->answer);
	free(s);
}

/* ---- a question -------------------------------------------------------------------------------------------------------------- */

struct asking {
	const struct peer_session *session;
	const char *question;
	size_t len_bytes;
	struct text answer;
	uint32_t status;
	struct rt_group end;
};

static void asking_main(void *arg)
{
	struct asking *a = arg;
	const struct peer_server *server = a->session->server;
	if (a->session->is_unproven && server->answer_unproven)
		a->status = server->answer_unproven(server->ctx, a->question, a->len_bytes, &a->answer);
	else
		a->status = server->answer(server->ctx, a->question, a->len_bytes, &a->answer);
	group_done(&a->end);
}

static uint64_t ask(struct peer_session *s, const char *question, size_t len_bytes)
{
	struct asking a = {.session = s, .question = question, .len_bytes = len_bytes};
	group_init(&a.end);
	group_add(&a.end, 1);
	fiber_spawn_big(rt_current(), "peer-answer", asking_main, &a);
	group_wait(&a.end);
	while (a.answer.len_bytes % 4)
		text_add(&a.answer, " ");
	text_free(&s->answer);
	s->answer = a.answer;
	return a.answer.len_bytes | (uint64_t)a.status << 32;
}

uint16_t peer_session_command(struct peer_session *s, const struct nvme_sqe *sqe, void *data,
			      uint32_t data_bytes, uint32_t *answer_bytes, uint64_t *result)
{
	const struct replica_wire_sqe *wire = (const struct replica_wire_sqe *)sqe;
	uint64_t at = le64_get(wire->value);
	if (sqe->opcode == PEER_WIRE_ASK && s->is_outdated)
		return REFUSED(NVME_STATUS_SEQUENCE_ERROR);
	if (sqe->opcode == PEER_WIRE_ASK && data_bytes &&
	    data_bytes <= PEER_QUESTION_MAX_BYTES + PEER_DATA_MAX_BYTES) {
		*result = ask(s, data, data_bytes);
		return 0;
	}
	if (sqe->opcode != PEER_WIRE_ANSWER || at % 4 || at > s->answer.len_bytes)
		return REFUSED(NVME_STATUS_INVALID_FIELD);
	*answer_bytes = (uint32_t)u64_min(data_bytes, s->answer.len_bytes - at);
	memcpy(data, text_get(&s->answer) + at, *answer_bytes);
	return 0;
}
