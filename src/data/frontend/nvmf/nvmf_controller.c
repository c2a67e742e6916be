/*
 * nvmf_controller.c: subsystems and controllers.
 *
 *     Connect on queue 0 makes a controller --- Connect on queue n joins it --- its admin connection goes: all go, it is freed
 *                                                                             with the last of them
 *
 * Controllers are dynamic: an association gets a new id each time, which no other of its subsystem has. Of a volume that more than one
 * node answers for each node has 256 ids of its own.
 */
#include "data/frontend/nvmf/nvmf_conn.h"

#include "base/log.h"
#include "data/export/engine_route.h"
#include "base/prng.h"
#include "data/nvme/nvme_status.h"

#define CNTLID_MAX	0xffef /* above are reserved ones */
#define CNTLIDS_OF_NODE 256
static_assert((NVMF_NODES_MAX + 1) * CNTLIDS_OF_NODE <= CNTLID_MAX, "each node has its own");
#define DISCOVERY_KATO_MS 120000
#define WAIT_STEP_NS	  (NS_PER_S / 2) /* how late a broken connection is noticed by who waits for a mirror */
#define ANSWER(result_value, status)                                                                         \
	({                                                                                                   \
		*result = (result_value);                                                                    \
		(uint16_t)(status);                                                                          \
	})

/* ---- found ---------------------------------------------------------------------------------------------------------------- */

struct nvmf_subsystem *nvmf_subsystem_find(struct nvmf_server *server, const struct uuid *id)
{
	for (struct hnode *n = htab_first(&server->subsystems, uuid_hash(id)); n; n = htab_next(n)) {
		struct nvmf_subsystem *s = container_of(n, struct nvmf_subsystem, by_id);
		if (uuid_equal(&s->id, id))
			return s;
	}
	return NULL;
}

static uint64_t name_hash(const char *subnqn)
{
	return hash_bytes(subnqn, strlen(subnqn));
}

struct nvmf_controller *nvmf_controller_next(const struct nvmf_server *server, const char *subnqn,
					     struct nvmf_controller *after)
{
	struct hnode *n = after ? htab_next(&after->by_name)
				: htab_first(&server->controllers_by_name, name_hash(subnqn));
	while (n && strcmp(container_of(n, struct nvmf_controller, by_name)->subnqn, subnqn) != 0)
		n = htab_next(n);
	return n ? container_of(n, struct nvmf_controller, by_name) : NULL;
}

static struct nvmf_controller *controller_find(struct nvmf_server *server, const char *subnqn,
					       uint16_t cntlid)
{
	struct nvmf_controller *ctrl = NULL;
	while ((ctrl = nvmf_controller_next(server, subnqn, ctrl)) && ctrl->cntlid != cntlid)
		;
	return ctrl;
}

bool nvmf_is_of_host(const struct nvmf_controller *ctrl, const struct nvme_connect_data *data)
{
	return memcmp(ctrl->hostid, data->hostid, sizeof(ctrl->hostid)) == 0 &&
	       strcmp(ctrl->hostnqn, data->hostnqn) == 0 && strcmp(ctrl->subnqn, data->subnqn) == 0;
}

/* Has the host left commands behind that have not ended? A broken queue stays with its controller until they have. */
static bool has_left_commands(struct nvmf_server *server, const struct nvme_connect_data *data)
{
	struct nvmf_controller *ctrl = NULL;
	while ((ctrl = nvmf_controller_next(server, data->subnqn, ctrl)))
		for (size_t qid = 0; qid <= NVMF_QUEUES_MAX; qid++)
			if (ctrl->queues[qid] && ctrl->queues[qid]->is_broken && nvmf_is_of_host(ctrl, data))
				return true;
	return false;
}

/* A kernel discards what it has not sent when it gives a connection up. A relay's socket may deliver that much later, after the host's newer writes. */
static void relayed_end(struct nvmf_server *server, const struct nvme_connect_data *data)
{
	for (struct nvmf_controller *ctrl = NULL; (ctrl = nvmf_controller_next(server, data->subnqn, ctrl));)
		if (ctrl->origin == NVMF_FROM_RELAY && nvmf_is_volume(ctrl) && nvmf_is_of_host(ctrl, data))
			nvmf_controller_end(ctrl, "the same host reconnected");
}

/* Whatever Connect waits for, it is answered: well before the time is over that the host has to connect in. */
static uint64_t answer_by_ns(const struct nvmf_conn *c)
{
	uint64_t now_ns = rt_now_ns(c->server->rt), deadline_ns = c->link.overall_deadline_ns;
	return deadline_ns > now_ns ? now_ns + (deadline_ns - now_ns) / 2 : now_ns;
}

/* False if that takes too long. */
static bool wait_for_departures(struct nvmf_conn *c, const struct nvme_connect_data *data, uint64_t until_ns)
{
	while (!c->is_broken && has_left_commands(c->server, data))
		if (!waitq_wait_until(&c->server->departures, until_ns))
			return false;
	return !c->is_broken;
}

/* ---- made ------------------------------------------------------------------------------------------------------------------ */

static struct nvmf_subsystem *subsystem_take(struct nvmf_server *server, const struct uuid *id,
					     const struct uuid *volume_id)
{
	struct nvmf_subsystem *s = nvmf_subsystem_find(server, id);
	if (s)
		return s;
	s = mem_zalloc(sizeof(*s));
	s->server = server;
	s->id = *id;
	s->volume_id = *volume_id;
	list_init(&s->controllers);
	list_init(&s->writes);
	list_init(&s->fused);
	waitq_init(&s->ranges);
	nvmf_fence_init(&s->fence);
	htab_insert(&server->subsystems, &s->by_id, uuid_hash(id));
	return s;
}

static void subsystem_drop(struct nvmf_subsystem *s)
{
	if (!list_empty(&s->controllers) || s->users > 0)
		return;
	assert(list_empty(&s->writes) && list_empty(&s->fused) && list_empty(&s->fence.inside));
	assert(s->lent_bytes == 0);
	htab_remove(&s->server->subsystems, &s->by_id);
	free(s);
}

struct nvmf_subsystem *nvmf_subsystem_get(struct nvmf_server *server, const struct engine *engine)
{
	struct nvmf_subsystem *s = subsystem_take(server, &engine_info(engine)->id, engine_volume_id(engine));
	s->users++;
	return s;
}

void nvmf_subsystem_put(struct nvmf_subsystem *s)
{
	s->users--;
	subsystem_drop(s);
}

/* 0: this node has none left for the subsystem. `node_number` 0: only this node answers for it. */
static uint16_t cntlid_next(struct nvmf_server *server, const char *subnqn, uint32_t node_number)
{
	uint32_t possible = node_number ? CNTLIDS_OF_NODE : CNTLID_MAX;
	for (uint32_t i = 0; i < possible; i++) {
		server->last_cntlid = (uint16_t)(server->last_cntlid % CNTLID_MAX + 1);
		uint32_t id = node_number
				      ? node_number * CNTLIDS_OF_NODE + server->last_cntlid % CNTLIDS_OF_NODE
				      : server->last_cntlid;
		if (!controller_find(server, subnqn, (uint16_t)id))
			return (uint16_t)id;
	}
	return 0;
}

static uint64_t keep_alive_ns(const struct nvmf_controller *ctrl)
{
	return u64_div_up(ctrl->kato_ms, NVMF_KATO_UNIT_MS) * NVMF_KATO_UNIT_MS * NS_PER_MS;
}

/* A host may count on the end of an association that has heard nothing for twice the time, even where this process itself
 * stood still for a while: what it has in its sockets then is nothing it may carry out any more. */
static void keep_alive_fired(struct rt_timer *timer)
{
	struct nvmf_controller *ctrl = container_of(timer, struct nvmf_controller, keep_alive);
	uint64_t late_ns = rt_now_ns(ctrl->server->rt) - timer->deadline_ns;
	if (ctrl->was_heard && late_ns < keep_alive_ns(ctrl)) {
		nvmf_keep_alive_set(ctrl, ctrl->kato_ms);
		return;
	}
	/* The receiver of the admin queue then ends the controller, on the control reactor. */
	ctrl->has_expired = true;
	for (size_t qid = 0; qid <= NVMF_QUEUES_MAX; qid++) {
		struct nvmf_conn *c = ctrl->queues[qid];
		if (c && rt_may_change(c->shard->rt))
			nvmf_conn_break(c);
		else if (c)
			link_shutdown(&c->link);
	}
}

void nvmf_keep_alive_set(struct nvmf_controller *ctrl, uint32_t kato_ms)
{
	struct rt *rt = ctrl->rt;
	RT_CLAIM(rt);
	ctrl->kato_ms = kato_ms;
	ctrl->was_heard = false;
	if (kato_ms && !ctrl->is_ending)
		timer_arm(rt, &ctrl->keep_alive, rt_now_ns(rt) + keep_alive_ns(ctrl));
	else
		timer_cancel(rt, &ctrl->keep_alive);
}

/* A reactor fires its timers before it runs its fibers, but this queue may not be on the timer's reactor yet. */
bool nvmf_keep_alive_has_expired(struct nvmf_controller *ctrl)
{
	RT_CLAIM(ctrl->rt);
	if (unlikely(ctrl->keep_alive.heap_index && ctrl->keep_alive.deadline_ns <= rt_now_ns(ctrl->rt)))
		keep_alive_fired(&ctrl->keep_alive);
	return ctrl->has_expired;
}

void nvmf_controller_place(struct nvmf_controller *ctrl)
{
	const struct nvmf_foreign *foreign = &ctrl->server->foreign;
	struct rt *to = NULL;
	assert(ctrl->rt == ctrl->server->rt);
	if (ctrl->engine)
		to = engine_reactor(ctrl->engine);
	else if (ctrl->foreign && foreign->reactor)
		to = foreign->reactor(ctrl->foreign);
	if (!to)
		return;
	RT_CLAIM(to);
	if (ctrl->keep_alive.heap_index) {
		timer_cancel(ctrl->rt, &ctrl->keep_alive);
		timer_arm(to, &ctrl->keep_alive, ctrl->keep_alive.deadline_ns);
	}
	ctrl->rt = to;
}

/* Who only asks for the list has an end, too, as the specification wants it; so has who reads and writes a copy. */
static uint32_t kato_of(const struct nvmf_controller *ctrl, uint32_t asked_ms)
{
	return asked_ms == 0 && !nvmf_is_volume(ctrl) ? DISCOVERY_KATO_MS : asked_ms;
}

/* What Connect names. */
struct subject {
	struct engine *engine; /* NULL: discovery, what is foreign, and */
	bool is_away;	       /* a volume that is served elsewhere */
	struct nvmf_path_volume away;
	uint16_t cntlid; /* for its next controller */
};

static const struct uuid *subject_volume_id(const struct subject *s)
{
	if (s->engine)
		return engine_volume_id(s->engine);
	return uuid_is_nil(&s->away.volume_id) ? &s->away.info.id : &s->away.volume_id;
}

static void subsystem_join(struct nvmf_controller *ctrl, const struct subject *s)
{
	const struct uuid *id = &nvmf_info(ctrl)->id;
	ctrl->size_told = nvmf_info(ctrl)->size_bytes;
	ctrl->subsystem = subsystem_take(ctrl->server, id, subject_volume_id(s));
	list_add_tail(&ctrl->subsystem->controllers, &ctrl->link_in_subsystem);
}

/*
 * V11: a host that outlives our power loss would never learn that acknowledged writes are gone. So there is a volatile cache only for one
 * that is on this machine, by evidence.
 *
 * Where no replica's disk has a cache, a flush would only cost a second round trip, so none is reported. But the host may have unflushed
 * writes from an earlier association, and must then be left a reason to flush them.
 *
 * The host of a replicated volume may have been told of no cache before, on another path or in an earlier association. Linux goes on
 * believing that for a moment after it reconnects, and before 6.11 for ever. So its writes are durable until it has flushed.
 */
static void cache_decide(struct nvmf_controller *ctrl, const struct subject *s)
{
	const struct nvmf_options *o = &ctrl->server->options;
	struct nvmf_path_volume known;
	const bool is_replicated = nvmf_path_find(ctrl->server, subject_volume_id(s), &known);
	const bool is_local = ctrl->is_near && o->is_local_host && o->is_local_host(ctrl->hostnqn);
	const bool needs_none =
		is_replicated && known.is_write_through && !(s->engine && engine_needs_flush(s->engine));
	ctrl->has_cache = is_local && !needs_none && !nvmf_info(ctrl)->read_only;
	ctrl->knows_cache = !is_replicated;
}

static struct nvmf_controller *controller_make(struct nvmf_conn *c, const struct nvme_connect_data *data,
					       const struct subject *subject)
{
	struct nvmf_server *server = c->server;
	struct nvmf_controller *ctrl = mem_zalloc(sizeof(*ctrl));
	ctrl->server = server;
	ctrl->rt = server->rt;
	ctrl->engine = subject->engine;
	ctrl->away = subject->away;
	ctrl->cntlid = subject->cntlid;
	ctrl->queues_granted = nvmf_queues_to_grant(server);
	ctrl->since_wall_ns = rt_wall_ns(server->rt);
	ctrl->is_tls = c->tls_peer != NULL;
	ctrl->origin = c->origin;
	ctrl->is_near = where_is_near(rt_conn_local(c->link.conn), rt_conn_peer(c->link.conn));
	memcpy(ctrl->hostid, data->hostid, sizeof(ctrl->hostid));
	memcpy(ctrl->hostnqn, data->hostnqn, sizeof(ctrl->hostnqn));
	memcpy(ctrl->subnqn, data->subnqn, sizeof(ctrl->subnqn));
	timer_init(&ctrl->keep_alive, keep_alive_fired);
	list_init(&ctrl->event_requests);
	list_init(&ctrl->link_in_subsystem);
	list_add_tail(&server->controllers, &ctrl->link_in_server);
	htab_insert(&server->controllers_by_name, &ctrl->by_name, name_hash(ctrl->subnqn));
	server->stats.controllers++;
	if (subject->engine || subject->is_away) {
		cache_decide(ctrl, subject);
		subsystem_join(ctrl, subject);
	}
	return ctrl;
}

static void queue_add(struct nvmf_controller *ctrl, struct nvmf_conn *c, const struct nvme_connect *sqe)
{
	RT_CLAIM(ctrl->rt);
	c->controller = ctrl;
	c->qid = le16_get(sqe->qid);
	c->entries = (uint16_t)(le16_get(sqe->sqsize) + 1);
	if (c->qid != NVME_ADMIN_QUEUE)
		c->terms.rx_capsule_data_max = NVMF_CAPSULE_MAX;
	c->sq_head = 1; /* Connect was the first */
	c->no_flow_control = sqe->cattr & NVME_CATTR_NO_SQ_FLOW_CONTROL;
	ctrl->queues[c->qid] = c;
	ctrl->conn_count++;
}

/* A snapshot's name opens no volume. */
static int open_snapshot(struct nvmf_server *server, const struct uuid *id, struct subject *out)
{
	int err = engine_open_id(server->engines, id, &out->engine);
	if (err) {
		out->engine = NULL;
		out->is_away = nvmf_path_find_snapshot(server, id, &out->away);
		return out->is_away ? 0 : err;
	}
	if (!uuid_equal(engine_volume_id(out->engine), id))
		return 0;
	engine_close(out->engine);
	out->engine = NULL;
	return OXE_NOENT;
}

/* Here, or at another node. */
static int open_volume(struct nvmf_server *server, const struct uuid *id, struct subject *out)
{
	int err = engine_open_volume(server->engines, id, &out->engine);
	if (err == OXE_NOENT) {
		engines_records_wait(server->engines); /* a host that is refused waits a second or more */
		err = engine_open_volume(server->engines, id, &out->engine);
	}
	if (err)
		out->engine = NULL;
	out->is_away = err && nvmf_path_find(server, id, &out->away);
	return out->is_away ? 0 : err;
}

/* What is named, but for its next controller's id. A volume that is not here may be tomorrow: its pool is not open yet, say. So the
 * host may try again. */
static uint16_t open_subsystem(struct nvmf_conn *c, const struct nvme_connect_data *data, struct subject *out,
			       uint64_t *result)
{
	struct uuid id;
	int err;
	if (strcmp(data->subnqn, NVME_NQN_DISCOVERY) == 0 || nvmf_foreign_knows(c->server, data->subnqn))
		return 0;
	if (nvme_nqn_to_volume(data->subnqn, &id) == 0)
		err = open_volume(c->server, &id, out);
	else if (nvme_nqn_to_snapshot(data->subnqn, &id) == 0)
		err = open_snapshot(c->server, &id, out);
	else
		return ANSWER(NVME_CONNECT_IN_DATA(subnqn), NVME_STATUS_CONNECT_INVALID | NVME_STATUS_DNR);
	if (err)
		return ANSWER(NVME_CONNECT_IN_DATA(subnqn), NVME_STATUS_CONNECT_INVALID);
	return 0;
}

static void host_wait_tell(const struct nvmf_conn *c, const char *subnqn, const char *hostnqn)
{
	const struct nvmf_paths *paths = &c->server->paths;
	struct uuid id;
	if (paths->host_waits && nvme_nqn_to_volume(subnqn, &id) == 0)
		paths->host_waits(paths->ctx, &id, hostnqn, rt_conn_peer(c->link.conn));
}

/* A mirror that no copy has answered yet may serve in a moment: a host's first attempt then succeeds. Else the host is told to try
 * again. */
static uint16_t wait_until_served(struct nvmf_conn *c, const struct nvme_connect_data *data, struct engine *e,
				  uint64_t until_ns)
{
	struct rt *rt = c->server->rt;
	int err;
	do {
		err = engine_wait(e, u64_min(until_ns, rt_now_ns(rt) + WAIT_STEP_NS));
		if (err)
			host_wait_tell(c, data->subnqn, data->hostnqn);
	} while (err == OXE_TIMEOUT && !c->is_broken && rt_now_ns(rt) < until_ns);
	return err ? NVME_STATUS_CONNECT_BUSY : 0;
}

static void controller_free(struct nvmf_controller *ctrl);

/* Whoever is let in to one volume leaves room for those of others. */
static bool has_too_many(const struct nvmf_controller *ctrl)
{
	const struct nvmf_controller *other;
	uint32_t count = 0;
	if (!ctrl->subsystem)
		return false;
	list_for_each (other, &ctrl->subsystem->controllers, link_in_subsystem)
		count += memcmp(other->hostid, ctrl->hostid, sizeof(ctrl->hostid)) == 0;
	return count > NVMF_HOST_CONTROLLERS_MAX;
}

/* Who may use the volume is known before anybody does. Without it there is no controller, and the host may try again. */
static uint16_t settle(struct nvmf_controller *ctrl, const char *peer)
{
	uint16_t status = 0;
	if (has_too_many(ctrl))
		status = NVME_STATUS_CONNECT_BUSY;
	else if (ctrl->foreign)
		status = nvmf_foreign_check(ctrl, peer);
	else if (ctrl->engine && nvmf_fence_read(ctrl->subsystem, ctrl->engine))
		status = NVME_STATUS_INTERNAL;
	else if (nvmf_is_volume(ctrl))
		status = nvmf_gate_check(ctrl, peer);
	if (status == 0 && nvmf_is_volume(ctrl))
		status = nvmf_lease_check(ctrl, peer);
	if (status == 0 && ctrl->is_ending) /* meanwhile */
		status = NVME_STATUS_CONNECT_BUSY;
	if (status)
		controller_free(ctrl);
	return status;
}

static uint16_t cntlid_choose(struct nvmf_server *server, const char *subnqn, struct subject *s)
{
	struct nvmf_path_volume known;
	const struct uuid *id = subject_volume_id(s);
	bool is_shared = (s->engine || s->is_away) && nvmf_path_find(server, id, &known);
	uint32_t number = is_shared ? server->paths.number(server->paths.ctx, id) : 0;
	if (!is_shared || number)
		s->cntlid = cntlid_next(server, subnqn, number);
	return s->cntlid ? 0 : NVME_STATUS_CONNECT_BUSY;
}

uint16_t nvmf_controller_new(struct nvmf_conn *c, const struct nvme_connect *sqe,
			     const struct nvme_connect_data *data, uint64_t *result)
{
	struct subject subject = {0};
	uint64_t until_ns = answer_by_ns(c);
	if (le16_get(data->cntlid) != NVME_CNTLID_ANY)
		return ANSWER(NVME_CONNECT_IN_DATA(cntlid), NVME_STATUS_CONNECT_INVALID | NVME_STATUS_DNR);
	uint16_t status = open_subsystem(c, data, &subject, result);
	bool is_foreign = nvmf_foreign_knows(c->server, data->subnqn);
	if (status == 0 && subject.engine)
		status = wait_until_served(c, data, subject.engine, until_ns);
	if (status == 0 && (c->origin == NVMF_FROM_RELAY || c->tls_peer))
		relayed_end(c->server, data);
	if (status == 0 && !(is_foreign ? nvmf_foreign_end_older(c, data, until_ns)
					: wait_for_departures(c, data, until_ns)))
		status = NVME_STATUS_CONNECT_BUSY;
	if (status == 0)
		status = cntlid_choose(c->server, data->subnqn, &subject);
	if (status) {
		if (subject.engine)
			engine_close(subject.engine);
		return status;
	}
	struct nvmf_controller *ctrl = controller_make(c, data, &subject);
	ctrl->is_forwarded = is_foreign && nvmf_is_forwarded(data->subnqn);
	if (is_foreign)
		ctrl->foreign =
			c->server->foreign.attach(c->server->foreign.ctx, data->subnqn, &ctrl->foreign_id);
	nvmf_controller_place(ctrl);
	status = settle(ctrl, rt_conn_peer(c->link.conn));
	if (status == (NVME_STATUS_CONNECT_HOST | NVME_STATUS_DNR))
		return ANSWER(NVME_CONNECT_IN_DATA(hostnqn), status);
	if (status)
		return status;
	queue_add(ctrl, c, sqe);
	nvmf_keep_alive_set(ctrl, kato_of(ctrl, le32_get(sqe->kato_ms)));
	if (subject.is_away && !ctrl->engine) /* the volume may have arrived meanwhile */
		nvmf_path_look(ctrl);
	*result = ctrl->cntlid;
	return 0;
}

/* A host that does not follow paths (nvmf_path.c) waits for its volume to be served here. */
static bool must_wait(struct nvmf_conn *c, const struct nvme_connect_data *data)
{
	const struct nvmf_controller *ctrl = controller_find(c->server, data->subnqn, le16_get(data->cntlid));
	return ctrl && !ctrl->is_ending && nvmf_is_volume(ctrl) && !ctrl->engine && !ctrl->follows_paths;
}

static bool wait_for_volume(struct nvmf_conn *c, const struct nvme_connect_data *data, uint64_t until_ns)
{
	while (!c->is_broken && must_wait(c, data))
		if (!waitq_wait_until(&c->server->departures, until_ns))
			return false;
	return !c->is_broken;
}

uint16_t nvmf_controller_join(struct nvmf_conn *c, const struct nvme_connect *sqe,
			      const struct nvme_connect_data *data, uint64_t *result)
{
	uint16_t qid = le16_get(sqe->qid), cntlid = le16_get(data->cntlid);
	uint64_t until_ns = answer_by_ns(c);
	if (!wait_for_departures(c, data, until_ns) || !wait_for_volume(c, data, until_ns))
		return NVME_STATUS_CONNECT_BUSY;
	struct nvmf_controller *ctrl = controller_find(c->server, data->subnqn, cntlid);
	if (!ctrl || ctrl->is_ending)
		return ANSWER(NVME_CONNECT_IN_DATA(cntlid), NVME_STATUS_CONNECT_INVALID | NVME_STATUS_DNR);
	if (!nvmf_is_of_host(ctrl, data) || ctrl->is_tls != (c->tls_peer != NULL))
		return NVME_STATUS_CONNECT_HOST | NVME_STATUS_DNR;
	if (ctrl->origin != c->origin) /* the gate has seen only the admin queue */
		return NVME_STATUS_CONNECT_HOST | NVME_STATUS_DNR;
	if (!(ctrl->csts & NVME_CSTS_RDY))
		return NVME_STATUS_SEQUENCE_ERROR | NVME_STATUS_DNR;
	if (nvmf_is_discovery(ctrl) || qid > NVMF_QUEUES_MAX)
		return ANSWER(NVME_CONNECT_IN_SQE(qid), NVME_STATUS_CONNECT_INVALID | NVME_STATUS_DNR);
	if (ctrl->queues[qid])
		return ANSWER(NVME_CONNECT_IN_SQE(qid), NVME_STATUS_SEQUENCE_ERROR | NVME_STATUS_DNR);
	queue_add(ctrl, c, sqe);
	*result = ctrl->cntlid;
	return 0;
}

/* ---- ended ------------------------------------------------------------------------------------------------------------------- */

void nvmf_controller_end(struct nvmf_controller *ctrl, const char *because)
{
	RT_CLAIM(ctrl->rt);
	struct nvmf_conn *admin = ctrl->queues[NVME_ADMIN_QUEUE];
	if (ctrl->is_ending)
		return;
	ctrl->is_ending = true;
	if (ctrl->engine)
		engine_abandon(ctrl->engine);
	timer_cancel(ctrl->rt, &ctrl->keep_alive);
	if (because && admin)
		nvmf_drop(admin, because);
	for (size_t qid = 0; qid <= NVMF_QUEUES_MAX; qid++)
		if (ctrl->queues[qid])
			nvmf_conn_break(ctrl->queues[qid]);
}

void nvmf_events_forget(struct nvmf_controller *ctrl)
{
	struct nvmf_request *r;
	while ((r = list_pop(&ctrl->event_requests, struct nvmf_request, link))) {
		r->conn->outstanding--; /* the host has forgotten it, too */
		nvmf_request_free(r);
	}
}

void nvmf_controller_part(struct nvmf_conn *c)
{
	struct nvmf_controller *ctrl = c->controller;
	if (c->qid != NVME_ADMIN_QUEUE)
		return;
	RT_CLAIM(ctrl->rt);
	nvmf_controller_end(ctrl, ctrl->has_expired ? "keep-alive timeout expired" : NULL);
	nvmf_events_forget(ctrl);
}

static void controller_free(struct nvmf_controller *ctrl)
{
	struct nvmf_server *server = ctrl->server;
	nvmf_keep_alive_set(ctrl, 0);
	assert(list_empty(&ctrl->event_requests));
	ctrl->is_ending = true;
	if (ctrl->foreign) /* until it is over the host, should it come again, waits */
		server->foreign.detach(ctrl->foreign);
	list_del(&ctrl->link_in_server);
	htab_remove(&server->controllers_by_name, &ctrl->by_name);
	list_del(&ctrl->link_in_subsystem);
	server->stats.controllers--;
	if (ctrl->subsystem) {
		nvmf_fence_forget(ctrl->subsystem);
		subsystem_drop(ctrl->subsystem);
	}
	if (ctrl->engine)
		engine_close(ctrl->engine);
	free(ctrl->shown);
	free(ctrl);
	waitq_wake_all(&server->departures);
}

void nvmf_controller_leave(struct nvmf_conn *c)
{
	struct nvmf_controller *ctrl = c->controller;
	c->controller = NULL;
	{
		RT_CLAIM(ctrl->rt);
		ctrl->queues[c->qid] = NULL;
	}
	waitq_wake_all(&c->server->departures);
	if (--ctrl->conn_count == 0)
		controller_free(ctrl);
}

/* ---- asynchronous events ------------------------------------------------------------------------------------------------------ */

struct event_kind {
	uint32_t wanted; /* the bit of the feature that asks for it; 0: nobody has to */
	uint32_t notice;
};

static const struct event_kind event_kinds[NVMF_EVENTS] = {
	[NVMF_EVENT_NAMESPACE] = {NVME_OAES_NAMESPACE, NVME_EVENT(NVME_EVENT_NOTICE, NVME_NOTICE_NAMESPACE,
								  NVME_LOG_CHANGED_NAMESPACES)},
	[NVMF_EVENT_ANA] = {NVME_OAES_ANA, NVME_EVENT(NVME_EVENT_NOTICE, NVME_NOTICE_ANA, NVME_LOG_ANA)},
	[NVMF_EVENT_DISCOVERY] = {NVME_OAES_DISCOVERY,
				  NVME_EVENT(NVME_EVENT_NOTICE, NVME_NOTICE_DISCOVERY, NVME_LOG_DISCOVERY)},
	[NVMF_EVENT_RESERVATION] = {0, NVME_EVENT(NVME_EVENT_COMMAND_SET, NVME_RESERVATION_AVAILABLE,
						  NVME_LOG_RESERVATION)},
};

static void events_tell(struct nvmf_controller *ctrl)
{
	for (unsigned event = 0; event < NVMF_EVENTS; event++) {
		uint32_t bit = 1u << event;
		if (!(ctrl->events_due & ~ctrl->events_told & bit) || list_empty(&ctrl->event_requests))
			continue;
		struct nvmf_request *r = list_pop(&ctrl->event_requests, struct nvmf_request, link);
		ctrl->events_due &= ~bit;
		ctrl->events_told |= bit;
		r->result = event_kinds[event].notice;
		nvmf_answer(r, 0);
	}
}

void nvmf_event_raise(struct nvmf_controller *ctrl, enum nvmf_event event)
{
	RT_CLAIM(ctrl->rt);
	uint32_t wanted = event_kinds[event].wanted;
	if (ctrl->is_ending || (ctrl->events_wanted & wanted) != wanted)
		return;
	ctrl->events_due |= 1u << event;
	events_tell(ctrl);
}

void nvmf_event_seen(struct nvmf_controller *ctrl, enum nvmf_event event)
{
	RT_CLAIM(ctrl->rt);
	ctrl->events_told &= ~(1u << event);
	events_tell(ctrl);
}

void nvmf_event_wait(struct nvmf_request *r)
{
	struct nvmf_controller *ctrl = r->conn->controller;
	const struct nvmf_request *waiting;
	size_t count = 0;
	list_for_each (waiting, &ctrl->event_requests, link)
		count++;
	if (count == NVMF_EVENTS_MAX) {
		nvmf_answer(r, NVME_STATUS_ASYNC_EVENT_LIMIT | NVME_STATUS_DNR);
		return;
	}
	list_add_tail(&ctrl->event_requests, &r->link);
	events_tell(ctrl);
}

/* ---- errors --------------------------------------------------------------------------------------------------------------------- */

void nvmf_error_note(struct nvmf_request *r, uint16_t status)
{
	struct nvmf_conn *c = r->conn;
	struct nvmf_controller *ctrl = c->controller;
	LOG_DEBUG("nvmf.command_failed", nvme_status_text(status), F_STR("peer", rt_conn_peer(c->link.conn)),
		  F_U64("queue", c->qid), F_U64("opcode", r->sqe.opcode), F_U64("status", status));
	c->shard->counts.errors++;
	if (!ctrl)
		return;
	RT_CLAIM(ctrl->rt);
	ctrl->error_count++;
	ctrl->errors[ctrl->error_count % NVMF_ERRORS_KEPT] = (struct nvme_log_error){
		.count = le64_of(ctrl->error_count),
		.sqid = le16_of(c->qid),
		.cid = r->sqe.cid,
		.status = le16_of((uint16_t)(status << 1)),
		.location = le16_of(0xffff),
		.lba = le64_of(c->qid ? nvme_rw_lba(&r->sqe) : 0),
		.nsid = c->qid ? r->sqe.nsid : le32_of(0),
		.trtype = NVME_TRTYPE_TCP,
	};
}
