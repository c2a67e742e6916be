/* copy_service.c: see copy_service.h. */
#include "copy_service.h"

#include "base/text.h"
#include "data/nvme/nvme_nqn.h"
#include "data/replica/channel_server.h"
#include "data/replica/channel_wire.h"

/* An association names a pool and no volume, and becomes a channel. */
struct association {
	struct channel_server *channel;
	struct uuid pool_id;
};

static void secret_set(void *ctx, const struct nvme_secret *secret)
{
	replica_server_set_secret(ctx, secret);
}

static bool knows(void *ctx, const char *subnqn)
{
	struct uuid pool_id, volume_id;
	(void)ctx;
	return nvme_nqn_to_copy(subnqn, &pool_id, &volume_id) == 0 && uuid_is_nil(&volume_id);
}

static void *attach(void *ctx, const char *subnqn, struct uuid *id)
{
	struct uuid pool_id;
	int err = nvme_nqn_to_copy(subnqn, &pool_id, id);
	assert(err == 0);
	struct association *a = mem_zalloc(sizeof(*a));
	a->pool_id = pool_id;
	a->channel = channel_server_new(ctx, &pool_id);
	return a;
}

static void detach(void *session)
{
	struct association *a = session;
	channel_server_free(a->channel);
	free(a);
}

static uint16_t run(void *, const struct nvme_sqe *, void *, uint32_t, uint32_t *, uint64_t *)
{
	return NVME_STATUS_INVALID_OPCODE | NVME_STATUS_DNR;
}

static uint64_t size_bytes(const void *)
{
	return 0;
}

static struct rt *reactor(const void *session)
{
	const struct association *a = session;
	return channel_server_reactor(a->channel);
}

static bool can_upgrade(const void *, uint16_t qid)
{
	return qid < CHANNEL_LANES;
}

static void serve_upgraded(void *session, uint16_t qid, struct link *link)
{
	const struct association *a = session;
	channel_server_serve(a->channel, qid, link);
}

static void carried_walk(const void *session, nvmf_carried_fn fn, void *ctx)
{
	const struct association *a = session;
	char nqn[NVME_NQN_FIELD];
	struct text copies = {0}; /* so that the channel's reactor does not wait for `fn` */
	{
		RT_CLAIM(channel_server_reactor(a->channel));
		for (const struct channel_session_info *s = NULL; (s = channel_server_next(a->channel, s));)
			text_add_bytes(&copies, s, sizeof(*s));
	}
	const struct channel_session_info *s = (const void *)copies.data;
	for (size_t left = copies.len_bytes / sizeof(*s); left > 0; left--, s++)
		fn(ctx, &(struct nvmf_carried){.subnqn = nvme_nqn_of_copy(&a->pool_id, &s->volume_id, nqn),
					       .id = s->volume_id,
					       .host_id = s->client_id,
					       .since_wall_ns = s->since_wall_ns,
					       .commands = s->commands,
					       .errors = s->errors});
	text_free(&copies);
}

struct nvmf_foreign copy_service(struct replica_server *server)
{
	return (struct nvmf_foreign){
		.model = "Oxbow copy",
		.ctx = server,
		.secret_set = secret_set,
		.knows = knows,
		.attach = attach,
		.detach = detach,
		.run = run,
		.size_bytes = size_bytes,
		.reactor = reactor,
		.can_upgrade = can_upgrade,
		.serve_upgraded = serve_upgraded,
		.carried_walk = carried_walk,
	};
}
