/*
 * forward_server.c: see forward_server.h.
 *
 * A session opens its handle once. When that is lost the session has ended, and never gets another, so a command that arrives late cannot
 * reach a later engine of the volume.
 */
#include "data/forward/forward_server.h"

#include "data/forward/forward_client.h"
#include "data/nvme/nvme_nqn.h"

#include <stdio.h>

#define OPEN_STEP_NS                                                                                         \
	(250 * NS_PER_MS) /* then the client asks again, so one that has gone is soon forgotten */

struct forward_server {
	struct engines *engines;
	struct rt *rt;
	struct forward_server_options options;
	struct nvme_secret secret;
	struct list open;    /* sessions that have a handle, or are a detour */
	struct waitq closed; /* one has left that list */
};

/* Commands change `running`. The control reactor changes the rest, under a claim if commands read it. */
struct session {
	struct list link;
	struct forward_server *server;
	struct engine_pin pin;
	struct uuid node_id, generation;
	struct nvme_secret secret;	  /* that its connections proved */
	struct engine *handle;		  /* NULL: not open yet, or closed */
	struct uuid primary_id, route_id; /* of a detour; else nil */
	struct engine_remote *onward;	  /* to that primary */
	bool is_opening, is_ended, is_passing;
	struct rt_group running;
};

/* ---- opening and closing ---- */

static void close_main(void *arg)
{
	struct session *s = arg;
	struct engine *handle = s->handle;
	{
		RT_VISIT(s->pin.rt);
		group_wait(&s->running);
		if (s->onward)
			s->onward->close(s->onward);
	}
	if (handle)
		engine_close(handle);
	list_del(&s->link);
	waitq_wake_all(&s->server->closed);
}

/* No command begins after this. */
static void session_end(void *session)
{
	struct session *s = session;
	if (s->is_ended)
		return;
	{
		RT_CLAIM(s->pin.rt);
		s->is_ended = true;
		if (s->onward && (s->running.pending || !s->is_passing)) /* or the primary is told in order */
			s->onward->abort(s->onward);
	}
	if (!s->handle && !s->onward)
		return;
	if (s->handle)
		engine_abandon(s->handle);
	fiber_spawn(s->server->rt, "forward-close", close_main, s);
}

static void session_close(struct session *s, bool has_left)
{
	RT_VISIT(s->server->rt);
	if (has_left && s->handle && !s->is_ended)
		engine_sign_off(s->handle);
	if (s->onward && !s->is_ended)
		s->onward->has_left = has_left;
	session_end(s);
	while (list_linked(&s->link))
		waitq_wait(&s->server->closed);
}

/* The client may be about to repeat a write whose first copy is in one of them. */
static int other_generations_end(const struct session *s, uint64_t deadline_ns)
{
	for (;;) {
		struct session *other;
		bool is_any_open = false;
		list_for_each (other, &s->server->open, link) {
			if (!uuid_equal(&other->pin.volume_id, &s->pin.volume_id) ||
			    !uuid_equal(&other->node_id, &s->node_id) ||
			    uuid_equal(&other->generation, &s->generation))
				continue;
			session_end(other);
			is_any_open = true;
		}
		if (!is_any_open)
			return 0;
		if (!waitq_wait_until(&s->server->closed, deadline_ns))
			return OXE_TIMEOUT;
	}
}

static int detour_set(struct session *s, const struct forward_detour_wire *wire)
{
	RT_VISIT(s->server->rt);
	if (s->handle || s->onward || s->is_opening || s->is_ended)
		return OXE_PROTO;
	memcpy(s->primary_id.b, wire->primary_id, sizeof(wire->primary_id));
	memcpy(s->route_id.b, wire->route_id, sizeof(wire->route_id));
	return 0;
}

/* The primary sees the client's own node, generation and route. So it ends the route's older connections, whichever way they came. */
static int detour_open(struct session *s, const struct engine_wanted *wanted)
{
	struct forward_server *server = s->server;
	struct engine_remote *onward = s->onward;
	if (!onward) {
		onward = server->options.onward_new(server->options.ctx, s->pin.rt, &s->pin.volume_id,
						    &s->primary_id, &s->route_id);
		if (!onward)
			return OXE_CLOSED;
		list_add_tail(&server->open, &s->link);
	}
	s->is_opening = true;
	int err;
	{
		RT_CLAIM(s->pin.rt);
		s->onward = onward;
		group_add(&s->running, 1);
	}
	{
		RT_VISIT(s->pin.rt);
		err = onward->open(onward, wanted, &(struct engine_grant){}, (char[ENGINE_WHY_SIZE]){});
		s->is_passing = !err;
		group_done(&s->running);
	}
	s->is_opening = false;
	if (err && err != OXE_TIMEOUT)
		session_end(s);
	return err == OXE_CANCELLED ? OXE_SHUTDOWN : err;
}

static int session_open(struct session *s, struct forward_open_wrapped *wire, uint32_t data_bytes)
{
	struct forward_server *server = s->server;
	struct engine_wanted wanted;
	struct engine *handle;
	struct uuid key;
	RT_VISIT(server->rt);
	if (nvme_secret_is_set(&s->secret) &&
	    (data_bytes < sizeof(*wire) ||
	     nvme_unwrap(&s->secret, &wire->open, sizeof(wire->open), &wire->wrap)))
		return OXE_PROTO;
	if (forward_open_decode(&wire->open, &wanted, &key) || s->handle || s->is_opening || s->is_ended ||
	    s->is_passing)
		return OXE_PROTO;
	if (!server->options.is_key(server->options.ctx, &key))
		return OXE_PERM;
	if (!uuid_is_nil(&s->primary_id))
		return detour_open(s, &wanted);
	s->node_id = wanted.client.node_id;
	s->generation = wanted.generation;
	wanted.volume_id = s->pin.volume_id;
	wanted.client.lost = session_end;
	wanted.client.ctx = s;

	const uint64_t deadline_ns = rt_now_ns(server->rt) + OPEN_STEP_NS;
	s->is_opening = true;
	int err = other_generations_end(s, deadline_ns);
	if (!err)
		err = engines_mirror_wait(server->engines, &wanted.volume_id, deadline_ns);
	if (!err)
		err = engine_open_wanted(server->engines, &wanted, deadline_ns, &handle);
	s->is_opening = false;
	if (err)
		return err;
	if (s->is_ended) {
		engine_close(handle);
		return OXE_SHUTDOWN;
	}
	list_add_tail(&server->open, &s->link);
	RT_CLAIM(s->pin.rt);
	s->handle = handle;
	return 0;
}

/* ---- commands ---- */

struct snapshot_page {
	struct forward_snapshot_wire *entries;
	uint64_t skip, count, capacity;
};

static bool page_add(void *ctx, const struct replica_layer *layer)
{
	struct snapshot_page *page = ctx;
	if (page->skip > 0) {
		page->skip--;
		return true;
	}
	if (page->count == page->capacity)
		return false;
	struct forward_snapshot_wire *entry = &page->entries[page->count++];
	memset(entry, 0, sizeof(*entry));
	memcpy(entry->id, layer->id.b, sizeof(entry->id));
	snprintf(entry->name, sizeof(entry->name), "%s", layer->name);
	return true;
}

static bool layer_name_fill(void *ctx, const struct replica_layer *layer)
{
	struct replica_layer *wanted = ctx;
	if (uuid_equal(&layer->id, &wanted->id))
		*wanted = *layer;
	return !*wanted->name;
}

static int extents_answer(struct engine *e, const struct forward_command *c, void *data, uint32_t data_bytes,
			  uint32_t *answer_bytes)
{
	struct replica_layer since = {.id = c->since_id};
	if (!uuid_is_nil(&since.id)) {
		engine_layers_walk(e, layer_name_fill, &since);
		if (!*since.name)
			return OXE_NOENT;
	}
	size_t count = 0,
	       most = u64_min(data_bytes / sizeof(struct forward_extent_wire), FORWARD_EXTENTS_MAX);
	struct vol_extent *extents = mem_alloc(most * sizeof(*extents));
	int err = engine_extents(e, *since.name ? since.name : NULL, c->offset_bytes, c->len_bytes, extents,
				 most, &count);
	if (!err) {
		forward_extents_encode(extents, count, data);
		*answer_bytes = (uint32_t)(count * sizeof(struct forward_extent_wire));
	}
	free(extents);
	return err;
}

/* V11: the client's machine may outlive this one, so every change is written through. */
static int handle_call(struct engine *e, const struct forward_command *c, void *data, uint32_t data_bytes,
		       uint32_t *answer_bytes)
{
	struct snapshot_page page = {.entries = data,
				     .skip = c->offset_bytes,
				     .capacity = data_bytes / sizeof(struct forward_snapshot_wire)};
	struct engine_grant grant;
	int err;
	RT_VISIT(engine_reactor(e));
	switch (c->opcode) {
	case FORWARD_READ:
		*answer_bytes = data_bytes;
		return engine_read(e, data, c->offset_bytes, c->len_bytes);
	case FORWARD_WRITE:
		return engine_write(e, data, c->offset_bytes, c->len_bytes, VOL_FUA);
	case FORWARD_ZERO:
		return engine_zero(e, c->offset_bytes, c->len_bytes,
				   VOL_FUA | (c->flags & FORWARD_NO_HOLE ? VOL_NO_HOLE : 0));
	case FORWARD_TRIM:
		err = engine_trim(e, c->offset_bytes, c->len_bytes);
		return err ? err : engine_flush(e);
	case FORWARD_FLUSH:
		return engine_flush(e);
	case FORWARD_EXTENTS:
		return extents_answer(e, c, data, data_bytes, answer_bytes);
	case FORWARD_SNAPSHOTS:
		engine_layers_walk(e, page_add, &page);
		*answer_bytes = (uint32_t)(page.count * sizeof(*page.entries));
		return 0;
	case FORWARD_STATUS:
		if (c->flags & FORWARD_ABANDONED)
			engine_abandon(e);
		engine_grant_get(e, &grant);
		forward_status_encode(&grant, data);
		*answer_bytes = sizeof(struct forward_status_wire);
		return 0;
	case FORWARD_DETOUR:
	case FORWARD_OPEN:
	case FORWARD_CLOSE:
		break;
	}
	return OXE_PROTO;
}

static int request_run(struct session *s, const struct forward_command *c, void *data, uint32_t data_bytes,
		       uint32_t *answer_bytes)
{
	RT_VISIT(s->pin.rt);
	if (s->is_ended || !(s->handle || s->is_passing))
		return OXE_SHUTDOWN;
	group_add(&s->running, 1);
	int err = s->handle ? handle_call(s->handle, c, data, data_bytes, answer_bytes)
			    : forward_client_pass(s->onward, c, data, data_bytes, answer_bytes);
	group_done(&s->running);
	return err;
}

/* ---- the subsystem ---- */

static void secret_set(void *ctx, const struct nvme_secret *secret)
{
	struct forward_server *server = ctx;
	server->secret = *secret;
}

static bool knows(void *ctx, const char *subnqn)
{
	struct uuid volume_id;
	(void)ctx;
	return nvme_nqn_to_forward(subnqn, &volume_id) == 0;
}

static void *attach(void *ctx, const char *subnqn, struct uuid *id)
{
	int err = nvme_nqn_to_forward(subnqn, id);
	assert(err == 0);
	struct session *s = mem_zalloc(sizeof(*s));
	s->server = ctx;
	s->secret = s->server->secret;
	list_init(&s->link);
	group_init(&s->running);
	engines_pin(s->server->engines, id, &s->pin);
	return s;
}

static void detach(void *session)
{
	struct session *s = session;
	session_close(s, false);
	engines_unpin(&s->pin);
	explicit_bzero(&s->secret, sizeof(s->secret));
	free(s);
}

static uint16_t run(void *session, const struct nvme_sqe *sqe, void *data, uint32_t data_bytes,
		    uint32_t *answer_bytes, uint64_t *result)
{
	struct forward_command c;
	int err = forward_command_decode(sqe, data_bytes, &c);
	if (!err && c.opcode == FORWARD_OPEN)
		err = session_open(session, data, data_bytes);
	else if (!err && c.opcode == FORWARD_DETOUR)
		err = detour_set(session, data);
	else if (!err && c.opcode == FORWARD_CLOSE)
		session_close(session, c.flags & FORWARD_LEFT);
	else if (!err)
		err = request_run(session, &c, data, data_bytes, answer_bytes);
	if (err)
		*answer_bytes = 0;
	*result = forward_error_encode(err);
	return 0;
}

static uint64_t size_bytes(const void *session)
{
	(void)session;
	return 0;
}

static struct rt *reactor(const void *session)
{
	const struct session *s = session;
	return s->pin.rt;
}

struct nvmf_foreign forward_service(struct forward_server *server)
{
	return (struct nvmf_foreign){.ctx = server,
				     .secret_set = secret_set,
				     .knows = knows,
				     .attach = attach,
				     .detach = detach,
				     .run = run,
				     .size_bytes = size_bytes,
				     .reactor = reactor};
}

struct forward_server *forward_server_new(struct engines *engines, struct rt *rt,
					  const struct forward_server_options *options)
{
	struct forward_server *server = mem_alloc(sizeof(*server));
	*server = (struct forward_server){.engines = engines, .rt = rt, .options = *options};
	list_init(&server->open);
	waitq_init(&server->closed);
	return server;
}

void forward_server_free(struct forward_server *server)
{
	assert(list_empty(&server->open));
	explicit_bzero(&server->secret, sizeof(server->secret));
	free(server);
}
