/* peer_service.c: see peer_service.h. */
#include "control/peer/peer_service.h"

#include "data/nvme/nvme_nqn.h"

static bool knows(void *ctx, const char *subnqn)
{
	const struct peer_server *server = ctx;
	struct uuid id;
	return nvme_nqn_to_node(subnqn, &id) == 0 && server->is_node(server->ctx, &id);
}

static void *attach(void *ctx, const char *subnqn, struct uuid *id)
{
	int err = nvme_nqn_to_node(subnqn, id);
	assert(err == 0);
	return peer_session_new(ctx);
}

static void doubt(void *session, enum nvmf_doubt which)
{
	if (which == NVMF_OUTDATED)
		peer_session_set_outdated(session);
	else
		peer_session_set_unproven(session);
}

static void detach(void *session)
{
	peer_session_end(session);
}

static uint16_t run(void *session, const struct nvme_sqe *sqe, void *data, uint32_t data_bytes,
		    uint32_t *answer_bytes, uint64_t *result)
{
	return peer_session_command(session, sqe, data, data_bytes, answer_bytes, result);
}

static uint64_t size_bytes(const void *session)
{
	(void)session;
	return 0;
}

struct nvmf_foreign peer_service(struct peer_server *server)
{
	return (struct nvmf_foreign){.ctx = server,
				     .knows = knows,
				     .attach = attach,
				     .doubt = doubt,
				     .detach = detach,
				     .run = run,
				     .size_bytes = size_bytes};
}
