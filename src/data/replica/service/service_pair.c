/* service_pair.c: see service_pair.h. */
#include "data/replica/service/service_pair.h"

struct pair_session {
	const struct nvmf_foreign *service;
	void *inner;
};

static void secret_set(void *ctx, const struct nvme_secret *secret)
{
	const struct service_pair *pair = ctx;
	if (pair->first.secret_set)
		pair->first.secret_set(pair->first.ctx, secret);
	if (pair->second.secret_set)
		pair->second.secret_set(pair->second.ctx, secret);
}

static bool knows(void *ctx, const char *subnqn)
{
	const struct service_pair *pair = ctx;
	return pair->first.knows(pair->first.ctx, subnqn) || pair->second.knows(pair->second.ctx, subnqn);
}

static void *attach(void *ctx, const char *subnqn, struct uuid *id)
{
	const struct service_pair *pair = ctx;
	struct pair_session *s = mem_alloc(sizeof(*s));
	s->service = pair->first.knows(pair->first.ctx, subnqn) ? &pair->first : &pair->second;
	s->inner = s->service->attach(s->service->ctx, subnqn, id);
	return s;
}

static void doubt(void *session, enum nvmf_doubt which)
{
	const struct pair_session *s = session;
	if (s->service->doubt)
		s->service->doubt(s->inner, which);
}

static void detach(void *session)
{
	struct pair_session *s = session;
	s->service->detach(s->inner);
	free(s);
}

static uint16_t run(void *session, const struct nvme_sqe *sqe, void *data, uint32_t data_bytes,
		    uint32_t *answer_bytes, uint64_t *result)
{
	const struct pair_session *s = session;
	return s->service->run(s->inner, sqe, data, data_bytes, answer_bytes, result);
}

static uint64_t size_bytes(const void *session)
{
	const struct pair_session *s = session;
	return s->service->size_bytes(s->inner);
}

static struct rt *reactor(const void *session)
{
	const struct pair_session *s = session;
	return s->service->reactor ? s->service->reactor(s->inner) : NULL;
}

static bool can_upgrade(const void *session, uint16_t qid)
{
	const struct pair_session *s = session;
	return s->service->can_upgrade && s->service->can_upgrade(s->inner, qid);
}

static void serve_upgraded(void *session, uint16_t qid, struct link *link)
{
	const struct pair_session *s = session;
	s->service->serve_upgraded(s->inner, qid, link);
}

static void carried_walk(const void *session, nvmf_carried_fn fn, void *ctx)
{
	const struct pair_session *s = session;
	s->service->carried_walk(s->inner, fn, ctx);
}

struct nvmf_foreign service_pair(struct service_pair *pair)
{
	return (struct nvmf_foreign){.model = pair->first.model,
				     .ctx = pair,
				     .secret_set = secret_set,
				     .knows = knows,
				     .attach = attach,
				     .doubt = doubt,
				     .detach = detach,
				     .run = run,
				     .size_bytes = size_bytes,
				     .reactor = reactor,
				     .can_upgrade = can_upgrade,
				     .serve_upgraded = serve_upgraded,
				     .carried_walk = carried_walk};
}
