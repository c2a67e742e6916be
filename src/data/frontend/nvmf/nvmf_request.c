/*
 * nvmf_request.c: a command, from the entry that names it to the answer.
 *
 *     its fiber   memory -> (a write: R2T, and sleep until the receiver has put the data there) -> run -> answer
 *
 * The receiver brings the data that lets others end. So it waits for memory only while a command that needs nothing more from it
 * will return some: those who wait wait for commands that can end. Commands of one connection wait in a line, so that only the first of them
 * is woken when memory comes back.
 *
 * A command that there is no capacity to run waits without a fiber. It holds nothing of the payload pool meanwhile: the running
 * commands that it waits for may need that.
 */
#include "data/frontend/nvmf/nvmf_conn.h"

#define LARGE_BYTES (32 * KiB) /* data that deserves a receive of its own */

/* ---- the pool of requests --------------------------------------------------------------------------------------------- */

static struct nvmf_request *slot_new(struct nvmf_conn *c)
{
	assert(c->slot_count < NVMF_SLOTS_MAX);
	struct nvmf_request *r = mem_zalloc(sizeof(*r));
	r->slot = (uint16_t)c->slot_count;
	list_init(&r->link);
	list_init(&r->range_link);
	list_init(&r->fence_link);
	list_init(&r->r2t.link);
	list_init(&r->answer.link);
	r->r2t.request = r->answer.request = r;
	r->answer.is_answer = true;
	c->slots[c->slot_count++] = r;
	return r;
}

struct nvmf_request *nvmf_request_new(struct nvmf_conn *c, const struct nvme_sqe *sqe)
{
	struct nvmf_request *r = list_pop(&c->free_requests, struct nvmf_request, link);
	if (!r)
		r = slot_new(c);
	r->conn = c;
	r->sqe = *sqe;
	r->state = NVMF_RUNNING;
	r->status = 0;
	r->payload = NULL;
	r->payload_bytes = 0;
	r->received_bytes = r->answer_bytes = 0;
	r->result = 0;
	r->may_wait = !list_empty(&c->waiting) || !nvmf_command_fits(c);
	r->data_is_bad = false;
	r->waiter = NULL;
	r->fused = NULL;
	c->outstanding++;
	group_add(&c->requests, 1);
	return r;
}

static void payload_return(struct nvmf_request *r)
{
	struct nvmf_conn *c = r->conn;
	if (r->payload_is_extra) {
		free(r->payload);
		c->extra_bytes -= r->payload_bytes;
		c->shard->extra_bytes -= c->is_broken ? 0 : r->payload_bytes;
		if (c->large_extra == r) {
			c->large_extra = NULL;
			waitq_wake_all(&c->shard->memory);
		}
	} else {
		rt_buf_put(c->shard->payloads, r->payload, r->payload_bytes);
		c->in_flight_bytes -= r->payload_bytes;
		c->shard->counts.lent_bytes -= r->payload_bytes;
		if (r->payload_of)
			r->payload_of->lent_bytes -= r->payload_bytes;
		if (!waitq_empty(&c->shard->memory))
			waitq_wake_all(&c->shard->memory);
	}
	r->payload = NULL;
	r->payload_is_extra = false;
}

void nvmf_request_free(struct nvmf_request *r)
{
	struct nvmf_conn *c = r->conn;
	assert(r->state == NVMF_RUNNING);
	if (r->payload)
		payload_return(r);
	r->state = NVMF_FREE;
	list_add_head(&c->free_requests, &r->link);
	group_done(&c->requests);
}

/* ---- memory ------------------------------------------------------------------------------------------------------------ */

/* Only the volume's reactor keeps its account. */
static struct nvmf_subsystem *subsystem_of(const struct nvmf_conn *c)
{
	const struct nvmf_controller *ctrl = c->controller;
	return ctrl && ctrl->engine && ctrl->rt == c->shard->rt ? ctrl->subsystem : NULL;
}

static bool has_own_share(const struct nvmf_conn *c, uint64_t bytes)
{
	return c->in_flight_bytes > 0 && c->in_flight_bytes + bytes > c->server->options.connection_bytes_max;
}

/* A connection may hold as much as it leaves for all others together. So a few that take and never read cannot hold
 * everything: each newcomer finds something left, and small commands find a way past large ones. All connections of a volume may hold
 * three times what they leave: one that waits for its copies keeps what was asked of it, also when those who asked are gone. */
static bool has_memory(const struct nvmf_conn *c, uint64_t bytes)
{
	const struct nvmf_subsystem *s = subsystem_of(c);
	uint64_t mine = c->in_flight_bytes + bytes, lent = c->shard->counts.lent_bytes + bytes;
	if (has_own_share(c, bytes))
		return false;
	uint64_t budget_bytes = nvmf_payload_budget(c);
	if (lent > budget_bytes)
		return false;
	uint64_t left = budget_bytes - lent;
	return mine <= left && (!s || c->qid == NVME_ADMIN_QUEUE || s->lent_bytes + bytes <= 3 * left);
}

static void payload_take(struct nvmf_request *r, uint64_t bytes)
{
	struct nvmf_conn *c = r->conn;
	r->payload = rt_buf_try(c->shard->payloads, bytes);
	assert(r->payload); /* the accounts say so */
	r->payload_bytes = bytes;
	c->in_flight_bytes += bytes;
	c->shard->counts.lent_bytes += bytes;
	r->payload_of = subsystem_of(c);
	if (r->payload_of)
		r->payload_of->lent_bytes += bytes;
}

int nvmf_payload_get(struct nvmf_request *r, uint64_t bytes)
{
	struct nvmf_conn *c = r->conn;
	bytes = shard_buffer_bytes(bytes);
	fmutex_lock(&c->memory_turn);
	for (bool is_first = true; !c->is_broken; is_first = false) {
		if (has_memory(c, bytes) && !shard_memory_is_short(c->in_flight_bytes, bytes))
			break;
		bool is_delay = !has_own_share(c, bytes); /* else it only has a deep queue */
		c->shard->counts.payloads_delayed += is_delay && is_first;
		if (is_delay)
			delay_begin(&c->delays[DELAY_PAYLOAD], rt_now_ns(c->server->rt));
		waitq_wait(&c->shard->memory);
		if (is_delay)
			delay_end(&c->delays[DELAY_PAYLOAD], rt_now_ns(c->server->rt));
	}
	fmutex_unlock(&c->memory_turn);
	if (c->is_broken)
		return OXE_CLOSED;
	payload_take(r, bytes);
	return 0;
}

/* Data in a capsule is here already, so it has a place beyond the budget: as much again. When that is gone, so does who holds most of it, which is
 * nobody that reads its answers. */
static void extra_take(struct nvmf_conn *c, uint64_t bytes)
{
	struct nvmf_conn *other, *most = c;
	c->extra_bytes += bytes;
	c->shard->extra_bytes += bytes;
	if (c->shard->extra_bytes <= c->shard->budget_bytes)
		return;
	list_for_each (other, &c->shard->connections, link_in_shard)
		if (!other->is_broken && !nvmf_is_of_node(other) &&
		    other->extra_bytes > (nvmf_is_of_node(most) ? 0 : most->extra_bytes))
			most = other;
	nvmf_drop(most, "buffer memory ran out and this host held the most");
	nvmf_conn_break(most);
}

static void payload_take_extra(struct nvmf_request *r, uint64_t bytes)
{
	r->payload = mem_alloc_aligned(RT_IO_ALIGN, bytes);
	r->payload_bytes = bytes;
	r->payload_is_extra = true;
	extra_take(r->conn, bytes);
}

void nvmf_payload_get_now(struct nvmf_request *r, uint64_t bytes)
{
	bytes = shard_buffer_bytes(bytes);
	assert(bytes <= 2 * NVMF_CAPSULE_MAX);
	if (!r->may_wait && has_memory(r->conn, bytes))
		payload_take(r, bytes);
	else
		payload_take_extra(r, bytes);
}

/* By when some of the data that is expected must come. It cannot while the receiver pauses. */
static void watch_data(struct nvmf_conn *c)
{
	uint64_t now_ns = rt_now_ns(c->server->rt);
	link_deadline(&c->link,
		      c->awaiting && !c->is_paused ? now_ns + c->server->options.stall_timeout_ns : 0);
}

/* Will the command of `large_extra` end without the receiver? Not if it has no fiber yet, and those that have one wait for data. */
static bool may_pause(const struct nvmf_conn *c)
{
	return c->large_extra && (list_empty(&c->waiting) || !c->awaiting);
}

/* A host that fills its queues with large capsules would soon use up the extra memory, and be dropped. So a connection takes that for
 * one of them at a time, and the others stay in the socket. They do not pass a command that waits for memory either. */
int nvmf_payload_get_capsule(struct nvmf_request *r, uint32_t capsule_bytes)
{
	struct nvmf_conn *c = r->conn;
	const uint64_t bytes = shard_buffer_bytes(u64_max(capsule_bytes, nvmf_payload_need(r)));
	if (capsule_bytes <= NVMF_CAPSULE_SMALL || nvmf_fuse(&r->sqe)) {
		nvmf_payload_get_now(r, bytes);
		return 0;
	}
	for (bool is_first = true; !c->is_broken; is_first = false) {
		r->may_wait = !list_empty(&c->waiting) || !nvmf_command_fits(c);
		if (!r->may_wait && !c->memory_turn.holder && has_memory(c, bytes) &&
		    !shard_memory_is_short(c->in_flight_bytes, bytes)) {
			payload_take(r, bytes);
			return 0;
		}
		if (!may_pause(c)) {
			c->large_extra = r;
			payload_take_extra(r, bytes);
			return 0;
		}
		c->shard->counts.payloads_delayed += is_first && !r->may_wait && !has_own_share(c, bytes);
		c->is_paused = true;
		watch_data(c);
		waitq_wait(&c->shard->memory);
		c->is_paused = false;
		watch_data(c);
	}
	return OXE_CLOSED;
}

/* ---- its fiber ----------------------------------------------------------------------------------------------------------- */

static int receive_asked_data(struct nvmf_request *r)
{
	struct nvmf_conn *c = r->conn;
	if (c->is_broken)
		return OXE_CLOSED;
	bool is_large = r->command.data_bytes >= LARGE_BYTES;
	r->received_bytes = 0;
	r->state = NVMF_AWAITING_DATA;
	r->waiter = fiber_current();
	c->awaiting++;
	c->awaiting_large += is_large;
	if (c->is_paused && !may_pause(c))
		waitq_wake_all(&c->shard->memory);
	watch_data(c);
	nvmf_ask_data(r);
	fiber_park();
	c->awaiting_large -= is_large;
	c->awaiting--;
	watch_data(c);
	return r->received_bytes == r->command.data_bytes ? 0 : OXE_CLOSED;
}

void nvmf_request_data_done(struct nvmf_request *r)
{
	struct fiber *waiter = r->waiter;
	r->state = NVMF_RUNNING;
	r->waiter = NULL;
	fiber_ready(waiter);
}

static void waiting_advance(struct nvmf_conn *c);

void nvmf_requests_give_up(struct nvmf_conn *c)
{
	assert(c->is_broken);
	waiting_advance(c);
	for (uint32_t i = 0; i < c->slot_count; i++)
		if (c->slots[i]->state == NVMF_AWAITING_DATA)
			nvmf_request_data_done(c->slots[i]);
	waitq_wake_all(&c->shard->memory);
}

uint64_t nvmf_payload_need(const struct nvmf_request *r)
{
	bool is_compare = r->sqe.opcode == NVME_IO_COMPARE && r->conn->qid != NVME_ADMIN_QUEUE;
	return (is_compare ? 2 : 1) * (uint64_t)r->command.data_bytes;
}

int nvmf_fetch_data(struct nvmf_request *r)
{
	bool is_wanted = r->command.data == NVMF_DATA_TO_CONTROLLER && !r->command.in_capsule;
	return is_wanted ? receive_asked_data(r) : 0;
}

/* The payload buffer, and in it the data the command brings. */
static int prepare(struct nvmf_request *r)
{
	int err = 0;
	if (r->command.data != NVMF_NO_DATA && !r->payload)
		err = nvmf_payload_get(r, nvmf_payload_need(r));
	return err ? err : nvmf_fetch_data(r);
}

static uint16_t carry_out(struct nvmf_request *r)
{
	if (r->data_is_bad)
		return NVME_STATUS_TRANSIENT_TRANSPORT;
	const struct nvmf_controller *ctrl = r->conn->controller;
	if (likely(r->sqe.opcode != NVME_FABRICS && r->conn->qid != NVME_ADMIN_QUEUE))
		return ctrl->foreign ? nvmf_foreign_run(r) : nvmf_io_run(r);
	if (r->sqe.opcode == NVME_ADMIN_KEEP_ALIVE)
		return 0; /* any command is heard */
	RT_VISIT(ctrl->server->rt);
	RT_CLAIM(ctrl->rt);
	return r->sqe.opcode == NVME_FABRICS ? nvmf_fabrics_run(r) : nvmf_admin_run(r);
}

static void request_run(void *arg)
{
	struct nvmf_request *r = arg;
	struct nvmf_conn *c = r->conn;
	if (r->fused)
		nvmf_pair_run(r);
	else if (prepare(r))
		nvmf_request_free(r); /* the connection is broken: there is nobody to answer */
	else
		nvmf_answer(r, carry_out(r));
	/* Nothing has suspended since the request was handed on, so the connection is still there. */
	c->running--;
	c->shard->counts.requests_running -= !c->controller->foreign || c->controller->is_forwarded;
	if (unlikely(!list_empty(&c->waiting)))
		waiting_advance(c);
}

/* With `runs_first`, an I/O command is begun at once, and this suspends. */
static void fiber_start(struct nvmf_request *r, bool runs_first)
{
	struct nvmf_conn *c = r->conn;
	struct rt *rt = c->shard->rt;
	uint8_t fctype = ((const struct nvme_connect *)&r->sqe)->fctype;
	bool is_auth = r->sqe.opcode == NVME_FABRICS &&
		       (fctype == NVME_FABRICS_AUTH_SEND || fctype == NVME_FABRICS_AUTH_RECEIVE);
	c->running++;
	c->shard->counts.requests_running += !c->controller->foreign || c->controller->is_forwarded;
	if (is_auth) /* foreign libraries, where offloading is a plain call */
		fiber_spawn_big(rt, "nvmf-auth", request_run, r);
	else if (c->qid == NVME_ADMIN_QUEUE)
		fiber_spawn(rt, "nvmf-admin", request_run, r);
	else if (runs_first)
		fiber_begin("nvmf-request", request_run, r);
	else
		fiber_spawn(rt, "nvmf-request", request_run, r);
}

/* Starts the waiting commands that fit. Those of a broken connection are dropped: the host will send them again. */
static void waiting_advance(struct nvmf_conn *c)
{
	while (!list_empty(&c->waiting) && (c->is_broken || nvmf_command_fits(c))) {
		struct nvmf_request *r = list_pop(&c->waiting, struct nvmf_request, link);
		delay_end(&c->delays[DELAY_REQUESTS], rt_now_ns(c->server->rt));
		if (!c->is_broken) {
			fiber_start(r, false);
			continue;
		}
		if (r->fused)
			nvmf_request_free(r->fused);
		nvmf_request_free(r);
	}
}

void nvmf_request_start(struct nvmf_request *r)
{
	struct nvmf_conn *c = r->conn;
	if (likely(!r->may_wait) || (r->fused && !r->fused->may_wait)) {
		fiber_start(r, true);
		return;
	}
	c->shard->counts.requests_delayed++;
	delay_begin(&c->delays[DELAY_REQUESTS], rt_now_ns(c->server->rt));
	list_add_tail(&c->waiting, &r->link);
	waiting_advance(c);
}
