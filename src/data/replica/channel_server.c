/* channel_server.c: see channel_server.h. */
#include "data/replica/channel_server.h"

#include "base/budget.h"
#include "base/log.h"
#include "data/replica/channel_sender.h"
#include "data/replica/replica_server_impl.h"
#include "rt/fairness.h"

#define IDLE_NS	      (240 * NS_PER_S) /* a client sends something every minute */
#define DRAIN_WAIT_NS (3 * NS_PER_S)   /* of an open, for the commands of its client's older sessions */
/* A client may have seen replies that are still being sent here, on each lane, and used their share of the window again. */
#define WINDOWS_MAX   (1 + CHANNEL_LANES)
#define COMMAND_BYTES (16 * KiB) /* what a command holds besides its payload: mostly a stack */
#define LANE_BYTES    (64 * KiB + COMMAND_BYTES) /* that a lane may always hold */
#define MEMORY_PARTS  8				 /* of the process's limit, for all commands */

/* What the channels to one pool share. */
struct intake {
	struct list link;
	struct uuid pool_id;
	uint32_t channel_count;
	uint64_t held_bytes; /* the sum over their lanes */
	struct list waiting; /* lanes, first come first served */
};

struct lane {
	uint64_t held_bytes;
	struct list turn; /* in its intake's queue */
	struct waitq memory;
	struct channel_sender sender;
	bool is_served;
	struct rt_group sending;
	struct channel_frame echo;
	uint32_t echoes; /* to be answered, that one included */
	struct channel_server *channel;
};

struct channel_server {
	struct replica_server *server;
	struct replica_shard *shard;
	struct intake *intake;
	struct uuid pool_id;
	struct nvme_secret secret; /* that its connections proved */
	uint64_t secret_hash;
	struct lane lanes[CHANNEL_LANES];
	bool is_broken, is_misplaced;
	struct list sessions; /* that have not ended */
	struct htab by_number;
	struct rt_group unfreed; /* sessions */
	uint32_t commands;
	uint64_t cost_bytes;
};

struct session {
	struct list link;
	struct hnode by_number, by_client;
	struct channel_server *channel;
	struct replica_session *replica;
	struct channel_session_info info;
	uint64_t number;
	uint32_t running; /* commands */
	bool is_ended;
};

struct command {
	struct channel_frame reply;
	struct lane *lane;
	struct session *session; /* NULL: unknown, or ended */
	struct nvme_sqe sqe;
	le16 tag;
	void *data;
	uint32_t data_bytes;
	bool is_pooled;
};

/* ---- sessions ---- */

static struct session *session_find(const struct channel_server *ch, uint64_t number)
{
	struct hnode *n = htab_first(&ch->by_number, number);
	return n ? container_of(n, struct session, by_number) : NULL;
}

/* Suspends. */
static void session_free(void *arg)
{
	struct session *s = arg;
	struct channel_server *ch = s->channel;
	assert(s->is_ended && s->running == 0);
	htab_remove(&ch->shard->sessions_by_client, &s->by_client);
	waitq_wake_all(&ch->shard->drained);
	replica_session_end(s->replica);
	free(s);
	group_done(&ch->unfreed);
}

/* No more commands begin. The last one that is running frees it. Suspends, but never for the disk. */
static void session_end(struct session *s)
{
	assert(!s->is_ended);
	s->is_ended = true;
	list_del(&s->link);
	htab_remove(&s->channel->by_number, &s->by_number);
	if (s->running == 0)
		fiber_begin("channel-detach", session_free, s);
	else
		waitq_wake_all(&s->channel->shard->drained); /* it may be waiting in an open */
}

/* An attach that is not honoured leaves the session unknown, and its open fails. Suspends. */
static int session_attach(struct channel_server *ch, uint64_t number, const struct channel_attach *attach)
{
	struct uuid volume_id, client_id;
	struct session *older = NULL;
	memcpy(volume_id.b, attach->volume_id, sizeof(volume_id.b));
	memcpy(client_id.b, attach->client_id, sizeof(client_id.b));
	if (session_find(ch, number))
		return OXE_PROTO;
	if (ch->is_misplaced)
		return OXE_CLOSED; /* the pool came after the channel, and the next channel will be beside it */
	if (ch->unfreed.pending >= CHANNEL_SESSIONS_MAX || ch->secret_hash != ch->server->secret_hash)
		return 0;
	for (struct hnode *n = htab_first(&ch->shard->sessions_by_client, uuid_hash(&client_id)); n;
	     n = htab_next(n)) {
		struct session *other = container_of(n, struct session, by_client);
		if (!uuid_equal(&other->info.client_id, &client_id))
			continue;
		if (other->number >= number)
			return 0; /* it comes late, by a channel that the client has given up */
		if (!other->is_ended)
			older = other;
	}

	struct session *s = mem_zalloc(sizeof(*s));
	s->channel = ch;
	s->info = (struct channel_session_info){
		.volume_id = volume_id, .client_id = client_id, .since_wall_ns = rt_wall_ns(rt_current())};
	s->number = number;
	s->replica = replica_session_new(ch->server, ch->shard, &ch->pool_id, &volume_id, &ch->secret);
	list_add_tail(&ch->sessions, &s->link);
	htab_insert(&ch->by_number, &s->by_number, number);
	htab_insert(&ch->shard->sessions_by_client, &s->by_client, uuid_hash(&client_id));
	group_add(&ch->unfreed, 1);
	if (older)
		session_end(older);
	return 0;
}

static bool has_older_commands(const struct session *s)
{
	const struct htab *by_client = &s->channel->shard->sessions_by_client;
	for (struct hnode *n = htab_first(by_client, uuid_hash(&s->info.client_id)); n; n = htab_next(n)) {
		const struct session *other = container_of(n, struct session, by_client);
		if (uuid_equal(&other->info.client_id, &s->info.client_id) && other->number < s->number &&
		    other->running > 0)
			return true;
	}
	return false;
}

/* Nothing that a client sent earlier may run after its open. The replica's fence covers writes, but not an older open with the same epoch. */
static bool older_commands_wait(struct session *s)
{
	uint64_t deadline_ns = rt_now_ns(rt_current()) + DRAIN_WAIT_NS;
	while (!s->is_ended && has_older_commands(s))
		if (!waitq_wait_until(&s->channel->shard->drained, deadline_ns))
			return false;
	return !s->is_ended;
}

const struct channel_session_info *channel_server_next(const struct channel_server *ch,
						       const struct channel_session_info *s)
{
	assert(rt_may_change(ch->shard->rt));
	const struct list *next = s ? container_of(s, struct session, info)->link.next : ch->sessions.next;
	return next == &ch->sessions ? NULL : &list_entry(next, struct session, link)->info;
}

/* ---- memory ---- */

/*
 * A window has a minimum, so the windows of many primaries can add up to more than the node has. A lane then stops reading, and TCP holds its
 * primary back. It waits only for commands to its own pool, so a hung disk stops no other pool. Those commands need no memory on any other node
 * and no later frame, so nodes that replicate to each other cannot deadlock.
 */
static bool must_wait(const struct lane *lane, uint64_t bytes)
{
	const struct channel_server *ch = lane->channel;
	const struct intake *in = ch->intake;
	if (ch->is_broken || lane->held_bytes + bytes <= LANE_BYTES)
		return false;
	if (!list_empty(&in->waiting) && in->waiting.next != &lane->turn)
		return true;
	return in->held_bytes > CHANNEL_WINDOW_MIN_BYTES &&
	       (budget_is_short() ||
		ch->shard->held_bytes > rt_share(ch->shard->rt, budget_limit_bytes() / MEMORY_PARTS, 0));
}

static void intake_wake(struct intake *in)
{
	if (!list_empty(&in->waiting))
		waitq_wake_one(&list_first(&in->waiting, struct lane, turn)->memory);
}

/* Suspends, except for a ping. */
static void memory_take(struct lane *lane, uint64_t bytes, bool is_ping)
{
	struct channel_server *ch = lane->channel;
	if (!is_ping && must_wait(lane, bytes)) {
		list_add_tail(&ch->intake->waiting, &lane->turn);
		do
			waitq_wait(&lane->memory);
		while (must_wait(lane, bytes));
		list_del(&lane->turn);
		intake_wake(ch->intake);
	}
	lane->held_bytes += bytes;
	ch->intake->held_bytes += bytes;
	ch->shard->held_bytes += bytes;
}

static void memory_return(struct lane *lane, uint64_t bytes)
{
	struct channel_server *ch = lane->channel;
	assert(lane->held_bytes >= bytes);
	lane->held_bytes -= bytes;
	ch->intake->held_bytes -= bytes;
	ch->shard->held_bytes -= bytes;
	if (!waitq_empty(&lane->memory))
		waitq_wake_one(&lane->memory);
	intake_wake(ch->intake);
}

static struct intake *intake_of(struct replica_shard *shard, const struct uuid *pool_id)
{
	struct intake *in;
	list_for_each (in, &shard->intakes, link)
		if (uuid_equal(&in->pool_id, pool_id))
			return in;
	in = mem_zalloc(sizeof(*in));
	in->pool_id = *pool_id;
	list_init(&in->waiting);
	list_add_tail(&shard->intakes, &in->link);
	return in;
}

/* ---- commands ---- */

static uint64_t budget_bytes(const struct channel_server *ch)
{
	return rt_share(ch->shard->rt, ch->server->payload_budget_bytes, CHANNEL_WINDOW_MAX_BYTES);
}

static void reply_prepare(const struct channel_server *ch, struct channel_frame *frame,
			  struct channel_reply *reply)
{
	uint64_t share_bytes = budget_bytes(ch) / ch->shard->channel_count;
	reply->window_bytes = le32_of(
		(uint32_t)u64_min(u64_max(share_bytes, CHANNEL_WINDOW_MIN_BYTES), CHANNEL_WINDOW_MAX_BYTES));
	reply->flags = fairness_is_signalled(FAIRNESS_BY_REQUEST) ? CHANNEL_CONGESTED : 0;
	memcpy(frame->head, reply, sizeof(*reply));
	frame->head_bytes = sizeof(*reply);
}

static void payload_put(struct command *c)
{
	struct channel_server *ch = c->lane->channel;
	const uint32_t cost_bytes = channel_cost_bytes(c->data_bytes);
	if (c->is_pooled) {
		rt_buf_put(ch->shard->payloads, c->data, c->data_bytes);
	} else if (c->data) {
		free(c->data);
		budget_return(BUDGET_PAYLOADS, cost_bytes);
	}
	ch->cost_bytes -= cost_bytes;
	memory_return(c->lane, cost_bytes);
	c->data = NULL;
	c->data_bytes = 0;
	c->is_pooled = false;
}

static void command_free(struct channel_frame *reply)
{
	struct command *c = container_of(reply, struct command, reply);
	payload_put(c);
	memory_return(c->lane, COMMAND_BYTES);
	c->lane->channel->commands--;
	free(c);
}

/* Takes the command. */
static void command_reply(struct command *c, uint16_t status, uint32_t data_bytes, uint64_t result)
{
	struct channel_server *ch = c->lane->channel;
	if (ch->is_broken) {
		command_free(&c->reply);
		return;
	}
	assert(data_bytes <= c->data_bytes);
	if (data_bytes == 0)
		payload_put(c); /* the next command gets it while it is in the processor's cache */
	struct channel_reply reply = {.type = CHANNEL_COMMAND,
				      .tag = c->tag,
				      .data_bytes = le32_of(data_bytes),
				      .result = le64_of(result),
				      .status = le16_of(status)};
	reply_prepare(ch, &c->reply, &reply);
	c->reply.data = c->data;
	c->reply.data_bytes = data_bytes;
	c->reply.done = command_free;
	bool is_heavy = data_bytes > 0 && c->session && c->session->running > 1;
	channel_sender_push(&c->lane->sender, &c->reply, is_heavy ? CHANNEL_HEAVY : CHANNEL_LIGHT);
}

static void command_main(void *arg)
{
	struct command *c = arg;
	struct session *s = c->session;
	uint16_t status = replica_wire_status_of(OXE_CLOSED);
	uint32_t answer_bytes = 0;
	uint64_t result = 0;
	if (c->sqe.opcode == REPLICA_WIRE_OPEN && !older_commands_wait(s))
		status = replica_wire_status_of(OXE_NOTREADY);
	else if (!s->is_ended)
		status = replica_session_command(s->replica, &c->sqe, c->data, c->data_bytes, &answer_bytes,
						 &result);
	s->channel->is_misplaced |= status && replica_session_is_misplaced(s->replica);
	s->info.commands++;
	s->info.errors += status != 0;
	command_reply(c, status, answer_bytes, result);
	if (--s->running == 0 && s->is_ended)
		session_free(s);
}

static int command_receive(struct lane *lane, const struct channel_request *request)
{
	struct channel_server *ch = lane->channel;
	struct link *link = lane->sender.link;
	uint32_t data_bytes = le32_get(request->data_bytes);
	struct nvme_sqe sqe;
	int err = link_read(link, &sqe, sizeof(sqe));
	if (err)
		return err;
	if (request->flags & CHANNEL_CONGESTED)
		fairness_signal(FAIRNESS_BY_REQUEST);
	bool is_write = sqe.opcode & NVME_OPCODE_DATA_TO_CONTROLLER;
	bool is_read = sqe.opcode & NVME_OPCODE_DATA_TO_HOST;
	if (data_bytes > CHANNEL_DATA_MAX_BYTES || (data_bytes > 0 && is_write == is_read))
		return OXE_PROTO;
	if (ch->commands >= WINDOWS_MAX * CHANNEL_TAGS ||
	    ch->cost_bytes + channel_cost_bytes(data_bytes) > WINDOWS_MAX * CHANNEL_WINDOW_MAX_BYTES)
		return OXE_PROTO;

	memory_take(lane, COMMAND_BYTES + channel_cost_bytes(data_bytes), sqe.opcode == REPLICA_WIRE_PING);
	struct command *c = mem_alloc(sizeof(*c));
	*c = (struct command){.lane = lane, .sqe = sqe, .tag = request->tag, .data_bytes = data_bytes};
	ch->commands++;
	ch->cost_bytes += channel_cost_bytes(data_bytes);
	if (data_bytes > 0) {
		c->data = rt_buf_try(ch->shard->payloads, data_bytes);
		c->is_pooled = c->data != NULL;
		if (!c->is_pooled) { /* windows shrink only as replies are sent, and have a minimum */
			c->data = mem_alloc_aligned(RT_IO_ALIGN, channel_cost_bytes(data_bytes));
			budget_take(BUDGET_PAYLOADS, channel_cost_bytes(data_bytes));
		}
	}
	err = is_write && data_bytes > 0 ? link_read(link, c->data, data_bytes) : 0;
	if (err) {
		command_free(&c->reply);
		return err;
	}

	c->session = session_find(ch, le64_get(request->session));
	if (!c->session) {
		command_reply(c, replica_wire_status_of(OXE_CLOSED), 0, 0);
		return 0;
	}
	c->session->running++;
	fiber_begin("channel-command", command_main, c);
	return 0;
}

/* ---- lanes ---- */

static void echo_send(struct lane *lane)
{
	reply_prepare(lane->channel, &lane->echo, &(struct channel_reply){.type = CHANNEL_ECHO});
	channel_sender_push(&lane->sender, &lane->echo, CHANNEL_URGENT);
}

static void echo_sent(struct channel_frame *frame)
{
	struct lane *lane = container_of(frame, struct lane, echo);
	if (--lane->echoes > 0 && !lane->channel->is_broken)
		echo_send(lane);
}

static int frame_receive(struct lane *lane)
{
	struct channel_server *ch = lane->channel;
	struct link *link = lane->sender.link;
	struct channel_request request;
	struct channel_attach attach;
	struct session *s;
	link_deadline(link, rt_now_ns(link->rt) + IDLE_NS);
	int err = link_fill(link, sizeof(request), false);
	if (err || ch->is_broken)
		return err ? err : OXE_CLOSED;
	memcpy(&request, link_bytes(link), sizeof(request));
	link_take(link, sizeof(request));
	switch (request.type) {
	case CHANNEL_COMMAND:
		return command_receive(lane, &request);
	case CHANNEL_ATTACH:
		err = link_read(link, &attach, sizeof(attach));
		if (err || ch->is_broken)
			return err ? err : OXE_CLOSED;
		return session_attach(ch, le64_get(request.session), &attach);
	case CHANNEL_DETACH:
		s = session_find(ch, le64_get(request.session));
		if (s)
			session_end(s);
		return 0;
	case CHANNEL_ECHO:
		if (lane->echoes++ == 0)
			echo_send(lane);
		return lane->echoes > 2 ? OXE_PROTO : 0; /* a client waits for each answer */
	default:
		return OXE_PROTO;
	}
}

static void sender_main(void *arg)
{
	struct lane *lane = arg;
	channel_sender_run(&lane->sender);
	group_done(&lane->sending);
}

void channel_server_serve(struct channel_server *ch, unsigned lane_index, struct link *link)
{
	assert(rt_may_change(ch->shard->rt));
	assert(lane_index < CHANNEL_LANES && !ch->lanes[lane_index].is_served);
	struct lane *lane = &ch->lanes[lane_index];
	if (ch->is_broken)
		return;
	lane->is_served = true;
	link_resize(link, u64_max(budget_fit(CHANNEL_RECEIVE_BYTES, 2048), link_buffered(link)));
	channel_sender_init(&lane->sender, link);
	group_add(&lane->sending, 1);
	fiber_spawn_big(link->rt, "channel-send", sender_main, lane);

	int err = 0;
	while (!err)
		err = frame_receive(lane);
	if (!ch->is_broken && (err == OXE_PROTO || err == OXE_TIMEOUT))
		LOG_WARN("replica.channel_dropped", "closed a primary's connections",
			 F_STR("peer", rt_conn_peer(link->conn)), F_UUID("pool", &ch->pool_id), F_ERR(err));

	ch->is_broken = true;
	for (size_t i = 0; i < CHANNEL_LANES; i++) {
		if (ch->lanes[i].is_served)
			channel_sender_stop(&ch->lanes[i].sender);
		waitq_wake_one(&ch->lanes[i].memory);
	}
	struct uuid volume_id = {0};
	while (!list_empty(&ch->sessions)) {
		struct session *s = list_first(&ch->sessions, struct session, link);
		volume_id = s->info.volume_id;
		session_end(s);
	}
	group_wait(&lane->sending);
	if (!uuid_is_nil(&volume_id) && ch->server->primary_lost) {
		RT_VISIT(rt_control(ch->shard->rt));
		ch->server->primary_lost(ch->server->ctx, &volume_id);
	}
}

struct channel_server *channel_server_new(struct replica_server *server, const struct uuid *pool_id)
{
	struct channel_server *ch = mem_zalloc(sizeof(*ch));
	ch->server = server;
	ch->shard = replica_server_shard(server, pool_id);
	ch->pool_id = *pool_id;
	ch->secret = server->secret;
	ch->secret_hash = server->secret_hash;
	list_init(&ch->sessions);
	group_init(&ch->unfreed);
	for (size_t i = 0; i < CHANNEL_LANES; i++) {
		ch->lanes[i].channel = ch;
		ch->lanes[i].echo.done = echo_sent;
		group_init(&ch->lanes[i].sending);
		waitq_init(&ch->lanes[i].memory);
	}
	RT_CLAIM(ch->shard->rt);
	ch->intake = intake_of(ch->shard, pool_id);
	ch->intake->channel_count++;
	if (ch->shard->channel_count++ == 0)
		ch->shard->payloads = rt_bufpool_new(ch->shard->rt, budget_bytes(ch));
	return ch;
}

struct rt *channel_server_reactor(const struct channel_server *ch)
{
	return ch->shard->rt;
}

void channel_server_free(struct channel_server *ch)
{
	RT_VISIT(ch->shard->rt);
	group_wait(&ch->unfreed);
	assert(ch->commands == 0 && ch->cost_bytes == 0);
	if (--ch->intake->channel_count == 0) {
		assert(ch->intake->held_bytes == 0 && list_empty(&ch->intake->waiting));
		list_del(&ch->intake->link);
		free(ch->intake);
	}
	if (--ch->shard->channel_count == 0)
		rt_bufpool_free(ch->shard->payloads);
	htab_free(&ch->by_number);
	explicit_bzero(&ch->secret, sizeof(ch->secret));
	free(ch);
}
