/*
 * channel_client.c: see channel_client.h.
 *
 * Flow control is the client's job, so that the server can read its sockets unless it is out of memory: a command is sent only within the window.
 *
 *     submit -> the session's queue -> a tag and a share of the window -> a lane's sender -> the reply frees the tag and the share
 *
 * A command whose session has ended is an *orphan*: its caller has been told, but it keeps its tag and its share until the server replies.
 */
#include "data/replica/channel_client.h"

#include "base/log.h"
#include "data/nvme/nvme_nqn.h"
#include "data/replica/channel_sender.h"
#include "rt/fairness.h"

#include <stdio.h>

#define SESSION_COMMANDS_MAX 128u
#define SHORT_MAX_BYTES	     (64 * KiB)
#define RECEIVE_STEP_BYTES   (128 * KiB) /* each shows that a slow connection is alive */
#define KEEP_ALIVE_NS	     (60 * NS_PER_S)
#define STALL_NS	     (30 * NS_PER_S)
/* A buffer that the kernel is using cannot be returned to the caller of an ended session. After this long the connections are closed to free it. */
#define RELEASE_NS (500 * NS_PER_MS)

struct channel_peer {
	struct list link;
	struct channel_peers *peers;
	struct rt *rt;
	struct uuid pool_id;
	struct nvme_host_options options; /* the texts are owned */
	char subsystem_nqn[NVME_NQN_FIELD];
	uint64_t silence_ns;
	uint32_t users;
	struct channel *channel; /* NULL: none is live */
	bool is_connecting, has_refused;
	struct waitq connected;
	struct rt_group fibers; /* of all its channels */
	char why[CHANNEL_WHY_SIZE];
};

struct lane {
	struct channel *channel;
	struct link link;
	struct channel_sender sender;
	uint32_t expected;	 /* replies to commands */
	uint64_t quiet_since_ns; /* the last frame came, or the first of those commands was queued */
	struct channel_frame echo;
	bool is_echoing;
};

/* What commands in flight take, pings apart. */
struct load {
	uint32_t commands;
	uint64_t bytes;
};

struct channel {
	struct channel_peer *peer; /* valid while it has fibers */
	struct rt *rt;
	struct lane lanes[CHANNEL_LANES];
	uint32_t fibers;
	bool is_failed;
	struct list sessions;
	struct list turns;    /* sessions that wait for the window, first come first served */
	uint64_t progress_ns; /* when the window last moved, or the wait for it began */
	struct load load;
	uint64_t window_bytes;
	struct command **commands; /* by tag; allocated when first needed */
	uint32_t command_count, command_capacity;
	struct list free_commands;
	struct rt_timer timer;
};

struct channel_session {
	struct list link, turn;
	struct channel *channel;
	struct channel_user user;
	uint64_t number;
	uint32_t references; /* the user, commands, and the two frames */
	struct list waiting; /* of struct nvme_host_io */
	struct list commands;
	struct load load;
	struct channel_frame attach, detach;
	bool is_ended;
	char why[CHANNEL_WHY_SIZE];
};

struct command {
	struct list link;
	struct channel_session *session; /* NULL: the tag is free */
	struct nvme_host_io *io;	 /* NULL: an orphan */
	struct lane *lane;
	struct channel_frame frame;
	struct nvme_dsm_range range;
	uint64_t deadline_ns;
	uint32_t reply_max_bytes, cost_bytes;
	uint16_t tag;
	bool is_ping, is_receiving, is_answered;
};

/* ---- lifetimes ---- */

static void channel_free_if_unused(struct channel *ch)
{
	if (ch->fibers > 0 || !list_empty(&ch->sessions))
		return;
	for (uint32_t tag = 0; tag < ch->command_count; tag++)
		free(ch->commands[tag]);
	free(ch->commands);
	free(ch);
}

static void session_put(struct channel_session *s)
{
	struct channel *ch = s->channel;
	if (--s->references > 0)
		return;
	assert(s->is_ended && list_empty(&s->commands) && list_empty(&s->waiting));
	list_del(&s->link);
	free(s);
	channel_free_if_unused(ch);
}

static void timer_need(struct channel *ch, uint64_t deadline_ns)
{
	if (!ch->is_failed && (ch->timer.heap_index == 0 || deadline_ns < ch->timer.deadline_ns))
		timer_arm(ch->rt, &ch->timer, deadline_ns);
}

static void frame_prepare(struct channel_frame *frame, const struct channel_request *request,
			  const void *body, uint32_t body_bytes)
{
	memcpy(frame->head, request, sizeof(*request));
	if (body_bytes)
		memcpy(frame->head + sizeof(*request), body, body_bytes);
	frame->head_bytes = (uint32_t)sizeof(*request) + body_bytes;
}

/* ---- starting commands ---- */

static uint32_t data_bytes_of(const struct nvme_host_io *io)
{
	if (io->op == NVME_HOST_TRIM)
		return sizeof(struct nvme_dsm_range);
	return io->op == NVME_HOST_ZERO || io->op == NVME_HOST_FLUSH ? 0 : (uint32_t)io->len_bytes;
}

static void command_sent(struct channel_frame *frame);

static bool has_free_tag(const struct channel *ch)
{
	return !list_empty(&ch->free_commands) || ch->command_count < CHANNEL_TAGS;
}

static struct command *command_take(struct channel *ch)
{
	struct command *c = list_pop(&ch->free_commands, struct command, link);
	if (c)
		return c;
	if (ch->command_count == ch->command_capacity) {
		ch->command_capacity = 2 * ch->command_capacity + 16;
		ch->commands = mem_realloc(ch->commands, ch->command_capacity * sizeof(struct command *));
	}
	c = mem_zalloc(sizeof(*c));
	c->tag = (uint16_t)ch->command_count;
	c->frame.done = command_sent;
	ch->commands[ch->command_count++] = c;
	return c;
}

static void command_start(struct channel_session *s, struct nvme_host_io *io)
{
	struct channel *ch = s->channel;
	struct command *c = command_take(ch);
	uint64_t now_ns = rt_now_ns(ch->rt);
	uint32_t data_bytes = data_bytes_of(io);
	struct nvme_sqe sqe;
	nvme_host_encode(io, REPLICA_WIRE_LBA, &sqe, &c->range);
	bool is_read = sqe.opcode & NVME_OPCODE_DATA_TO_HOST;
	bool is_bulk = data_bytes > SHORT_MAX_BYTES || sqe.opcode == REPLICA_WIRE_FILL ||
		       sqe.opcode == REPLICA_WIRE_LAYER_READ;
	enum channel_priority priority = s->load.commands ? CHANNEL_HEAVY : CHANNEL_LIGHT;

	c->session = s;
	c->io = io;
	c->lane = &ch->lanes[is_bulk ? CHANNEL_LANE_BULK : CHANNEL_LANE_SHORT];
	c->deadline_ns = now_ns + u64_or(io->timeout_ns, ch->peer->options.command_timeout_ns);
	c->reply_max_bytes = is_read ? data_bytes : 0;
	c->cost_bytes = channel_cost_bytes(data_bytes);
	c->is_ping = io->is_urgent;
	c->is_answered = false;
	s->references++;
	list_add_tail(&s->commands, &c->link);
	if (!c->is_ping) {
		s->load = (struct load){s->load.commands + 1, s->load.bytes + c->cost_bytes};
		ch->load = (struct load){ch->load.commands + 1, ch->load.bytes + c->cost_bytes};
	}
	if (c->lane->expected++ == 0) {
		c->lane->quiet_since_ns = now_ns;
		timer_need(ch, now_ns + ch->peer->silence_ns / 3);
	}
	timer_need(ch, c->deadline_ns);

	struct channel_request request = {.type = CHANNEL_COMMAND,
					  .flags =
						  fairness_is_signalled(FAIRNESS_OWN) ? CHANNEL_CONGESTED : 0,
					  .tag = le16_of(c->tag),
					  .data_bytes = le32_of(data_bytes),
					  .session = le64_of(s->number)};
	frame_prepare(&c->frame, &request, &sqe, sizeof(sqe));
	c->frame.data = io->op == NVME_HOST_TRIM ? &c->range : io->data;
	c->frame.data_bytes = is_read ? 0 : data_bytes;
	channel_sender_push(&c->lane->sender, &c->frame, c->is_ping ? CHANNEL_URGENT : priority);
}

/* A session may hold as much of the window as it leaves free, so one that is slow or rebuilding never takes all of it. */
static bool exceeds_share(const struct channel_session *s, uint64_t cost_bytes)
{
	const struct channel *ch = s->channel;
	if (s->load.commands == 0)
		return false;
	return s->load.commands >= SESSION_COMMANDS_MAX ||
	       s->load.commands + ch->load.commands >= CHANNEL_COMMANDS_MAX ||
	       s->load.bytes + ch->load.bytes + 2 * cost_bytes > ch->window_bytes;
}

/* Starts one command of each waiting session in turn. A session that has its share gets another turn when one of its own commands ends. */
static void dispatch(struct channel *ch)
{
	while (!list_empty(&ch->turns) && !ch->is_failed) {
		struct channel_session *s = list_first(&ch->turns, struct channel_session, turn);
		struct nvme_host_io *io = list_first(&s->waiting, struct nvme_host_io, link);
		uint64_t cost_bytes = channel_cost_bytes(data_bytes_of(io));
		if (exceeds_share(s, cost_bytes)) {
			list_del(&s->turn);
			continue;
		}
		if (ch->load.commands == CHANNEL_COMMANDS_MAX || !has_free_tag(ch) ||
		    ch->load.bytes + cost_bytes > ch->window_bytes) {
			timer_need(ch, ch->progress_ns + ch->peer->options.command_timeout_ns);
			return;
		}
		list_del(&io->link);
		list_del(&s->turn);
		if (!list_empty(&s->waiting))
			list_add_tail(&ch->turns, &s->turn);
		command_start(s, io);
	}
}

static void turn_ask(struct channel_session *s)
{
	struct channel *ch = s->channel;
	if (list_empty(&s->waiting) || list_linked(&s->turn))
		return;
	if (list_empty(&ch->turns))
		ch->progress_ns = rt_now_ns(ch->rt);
	list_add_tail(&ch->turns, &s->turn);
}

uint64_t channel_max_bytes(enum nvme_host_op op)
{
	/* The widths of the commands' block counts. */
	if (op == NVME_HOST_ZERO)
		return (UINT16_MAX + 1ull) * REPLICA_WIRE_LBA;
	return op == NVME_HOST_TRIM ? (uint64_t)UINT32_MAX * REPLICA_WIRE_LBA : CHANNEL_DATA_MAX_BYTES;
}

int channel_submit(struct channel_session *s, struct nvme_host_io *io)
{
	assert(!io->is_urgent || io->len_bytes == 0);
	if (s->is_ended)
		return OXE_CLOSED;
	if (io->op != NVME_HOST_OTHER && (io->offset_bytes | io->len_bytes) % REPLICA_WIRE_LBA)
		return OXE_ALIGN;
	if (io->len_bytes > channel_max_bytes(io->op))
		return OXE_TOOBIG;
	io->value = io->got_bytes = 0;
	if (io->is_urgent && has_free_tag(s->channel)) {
		command_start(s, io);
		return 0;
	}
	list_add_tail(&s->waiting, &io->link);
	turn_ask(s);
	dispatch(s->channel);
	return 0;
}

/* ---- ending commands and sessions ---- */

/* Tells the caller, and frees the tag, as soon as each is possible. May free the session. The caller dispatches. */
static void command_settle(struct command *c)
{
	struct channel_session *s = c->session;
	struct channel *ch = s->channel;
	struct nvme_host_io *io = c->io;
	if (c->frame.is_sending || c->is_receiving || !(c->is_answered || s->is_ended))
		return;
	if (io) {
		if (!c->is_answered)
			io->result = c->frame.is_begun ? OXE_INDOUBT : OXE_CLOSED;
		c->io = NULL;
		io->done(io);
	}
	if (!c->is_answered && c->frame.is_begun && !ch->is_failed)
		return;

	list_del(&c->frame.link);
	c->lane->expected--;
	if (!c->is_ping) {
		s->load = (struct load){s->load.commands - 1, s->load.bytes - c->cost_bytes};
		ch->load = (struct load){ch->load.commands - 1, ch->load.bytes - c->cost_bytes};
		ch->progress_ns = rt_now_ns(ch->rt);
	}
	c->session = NULL;
	list_del(&c->link);
	list_add_head(&ch->free_commands, &c->link);
	turn_ask(s);
	session_put(s);
}

static void command_sent(struct channel_frame *frame)
{
	struct command *c = container_of(frame, struct command, frame);
	struct channel *ch = c->session->channel;
	command_settle(c);
	dispatch(ch);
}

static void attach_sent(struct channel_frame *frame)
{
	session_put(container_of(frame, struct channel_session, attach));
}

static void detach_sent(struct channel_frame *frame)
{
	session_put(container_of(frame, struct channel_session, detach));
}

/* Called again when the channel fails, for the orphans. May free the session. The caller dispatches. */
static void session_end(struct channel_session *s, const char *why)
{
	struct channel *ch = s->channel;
	struct nvme_host_io *io;
	struct command *c, *next;
	bool is_news = !s->is_ended;
	s->references++;
	s->is_ended = true;
	if (is_news)
		snprintf(s->why, sizeof(s->why), "%s", why);

	list_del(&s->turn);
	while ((io = list_pop(&s->waiting, struct nvme_host_io, link))) {
		io->result = OXE_CLOSED;
		io->done(io);
	}
	list_for_each_safe (c, next, &s->commands, link) {
		c->deadline_ns = rt_now_ns(ch->rt) + RELEASE_NS;
		if (c->frame.is_sending || c->is_receiving)
			timer_need(ch, c->deadline_ns);
		command_settle(c);
	}

	if (is_news && !ch->is_failed) {
		struct channel_request request = {.type = CHANNEL_DETACH, .session = le64_of(s->number)};
		frame_prepare(&s->detach, &request, NULL, 0);
		s->references++;
		channel_sender_push(&ch->lanes[CHANNEL_LANE_SHORT].sender, &s->detach, CHANNEL_LIGHT);
	}
	if (is_news && s->user.on_lost)
		s->user.on_lost(s->user.ctx);
	session_put(s);
}

void channel_abort(struct channel_session *s, const char *why)
{
	if (s->is_ended)
		return;
	session_end(s, why);
	dispatch(s->channel);
}

void channel_detach(struct channel_session *s)
{
	s->user.on_lost = NULL;
	channel_abort(s, "the replica was closed");
	session_put(s);
}

const char *channel_why(const struct channel_session *s)
{
	return s->is_ended ? s->why : NULL;
}

/* With err 0, nobody needs the channel any more. Its fibers keep it allocated. */
static void channel_fail(struct channel *ch, int err, const char *why)
{
	struct channel_session *s, *next;
	if (ch->is_failed)
		return;
	if (err)
		LOG_WARN("nvme.host_lost", "lost the connection to the target",
			 F_STR("address", ch->peer->options.address),
			 F_STR("subsystem", ch->peer->subsystem_nqn), F_STR("why", why), F_ERR(err),
			 F_U64("in_flight", ch->load.commands));
	ch->is_failed = true;
	ch->peer->channel = NULL;
	timer_cancel(ch->rt, &ch->timer);
	for (size_t i = 0; i < CHANNEL_LANES; i++)
		channel_sender_stop(&ch->lanes[i].sender);
	list_for_each_safe (s, next, &ch->sessions, link)
		session_end(s, why);
}

/* ---- deadlines ---- */

/* A slow disk is not a dead node (V12), so a quiet lane is asked for an echo before it is given up. Returns when to look again. */
static uint64_t lane_check(struct lane *lane, uint64_t now_ns)
{
	uint64_t step_ns = lane->expected ? lane->channel->peer->silence_ns / 3 : KEEP_ALIVE_NS;
	if (!lane->is_echoing && !lane->echo.is_sending && now_ns >= lane->quiet_since_ns + step_ns) {
		lane->is_echoing = true;
		lane->quiet_since_ns = now_ns;
		channel_sender_push(&lane->sender, &lane->echo, CHANNEL_URGENT);
	}
	if (lane->is_echoing && now_ns >= lane->quiet_since_ns + 2 * step_ns)
		channel_fail(lane->channel, OXE_TIMEOUT, "the node stopped answering");
	/* An echo that is answered meanwhile is followed by the next after one step. */
	return lane->quiet_since_ns + (now_ns < lane->quiet_since_ns + step_ns ? 1 : 2) * step_ns;
}

static void deadlines_check(struct rt_timer *timer)
{
	struct channel *ch = container_of(timer, struct channel, timer);
	uint64_t now_ns = rt_now_ns(ch->rt);
	for (size_t i = 0; i < CHANNEL_LANES && !ch->is_failed; i++)
		timer_need(ch, u64_max(lane_check(&ch->lanes[i], now_ns), now_ns + NS_PER_MS));

	for (uint32_t tag = 0; tag < ch->command_count && !ch->is_failed; tag++) {
		struct command *c = ch->commands[tag];
		if (!c->io)
			continue;
		if (now_ns < c->deadline_ns)
			timer_need(ch, c->deadline_ns);
		else if (c->session->is_ended)
			channel_fail(ch, OXE_TIMEOUT, "the connection is not moving data");
		else
			session_end(c->session, "a command timed out");
	}

	/* Orphans on a hung disk can fill the window, and they have no deadline. */
	if (!ch->is_failed && now_ns >= ch->progress_ns + ch->peer->options.command_timeout_ns) {
		struct list late;
		list_init(&late);
		list_splice_tail(&late, &ch->turns);
		while (!list_empty(&late))
			session_end(list_first(&late, struct channel_session, turn),
				    "a command timed out waiting for the pool's earlier commands");
	}
	dispatch(ch);
}

/* ---- replies ---- */

static int reply_data_receive(struct lane *lane, struct command *c, uint32_t data_bytes)
{
	int err = 0;
	for (uint32_t at = 0; !err && at < data_bytes; at += RECEIVE_STEP_BYTES) {
		size_t len_bytes = u64_min(data_bytes - at, RECEIVE_STEP_BYTES);
		err = c->io ? link_read(&lane->link, (uint8_t *)c->io->data + at, len_bytes)
			    : link_skip(&lane->link, len_bytes);
		lane->quiet_since_ns = rt_now_ns(lane->channel->rt);
	}
	return err;
}

static int reply_receive(struct lane *lane)
{
	struct channel *ch = lane->channel;
	struct channel_reply reply;
	int err = link_fill(&lane->link, sizeof(reply), false);
	if (err || ch->is_failed)
		return err ? err : OXE_CLOSED;
	memcpy(&reply, link_bytes(&lane->link), sizeof(reply));
	link_take(&lane->link, sizeof(reply));
	lane->quiet_since_ns = rt_now_ns(ch->rt);

	uint32_t data_bytes = le32_get(reply.data_bytes), window_bytes = le32_get(reply.window_bytes);
	uint16_t tag = le16_get(reply.tag), status = le16_get(reply.status);
	if (window_bytes < CHANNEL_WINDOW_MIN_BYTES)
		return OXE_PROTO;
	ch->window_bytes = u64_min(window_bytes, CHANNEL_WINDOW_MAX_BYTES);
	if (reply.flags & CHANNEL_CONGESTED)
		fairness_signal(FAIRNESS_BY_REPLY);
	if (reply.type == CHANNEL_ECHO && data_bytes == 0 && lane->is_echoing && lane->echo.is_begun) {
		lane->is_echoing = false;
		return 0;
	}

	struct command *c = tag < ch->command_count ? ch->commands[tag] : NULL;
	if (reply.type != CHANNEL_COMMAND || !c || !c->session || c->lane != lane || !c->frame.is_begun ||
	    c->is_answered || data_bytes > c->reply_max_bytes)
		return OXE_PROTO;
	int result =
		replica_wire_status_is_ours(status) ? replica_wire_error_of(status) : nvme_host_error(status);
	if (c->io && c->io->op == NVME_HOST_READ && !result && data_bytes != c->reply_max_bytes)
		return OXE_PROTO;

	c->is_receiving = true;
	err = reply_data_receive(lane, c, data_bytes);
	c->is_receiving = false;
	c->is_answered = !err;
	if (c->io) {
		c->io->result = result;
		c->io->value = le64_get(reply.result);
		c->io->got_bytes = data_bytes;
	}
	command_settle(c);
	dispatch(ch);
	return err;
}

/* ---- channels ---- */

static void channel_fiber_end(struct channel *ch)
{
	struct channel_peer *peer = ch->peer;
	if (--ch->fibers == 0) {
		for (size_t i = 0; i < CHANNEL_LANES; i++)
			link_fini(&ch->lanes[i].link);
		channel_free_if_unused(ch);
	}
	group_done(&peer->fibers);
}

static void receiver_main(void *arg)
{
	struct lane *lane = arg;
	char why[CHANNEL_WHY_SIZE];
	int err = 0;
	while (!err)
		err = reply_receive(lane);
	if (err == OXE_PROTO)
		snprintf(why, sizeof(why), "the node sent a malformed reply");
	else
		snprintf(why, sizeof(why), "connection lost: %s", err_text(err));
	channel_fail(lane->channel, err, why);
	channel_fiber_end(lane->channel);
}

static void sender_main(void *arg)
{
	struct lane *lane = arg;
	channel_sender_run(&lane->sender);
	channel_fiber_end(lane->channel);
}

static struct channel *channel_new(struct channel_peer *peer, const struct nvme_host_stream *streams)
{
	struct channel *ch = mem_zalloc(sizeof(*ch));
	ch->peer = peer;
	ch->rt = peer->rt;
	ch->window_bytes = CHANNEL_WINDOW_MIN_BYTES;
	list_init(&ch->sessions);
	list_init(&ch->turns);
	list_init(&ch->free_commands);
	timer_init(&ch->timer, deadlines_check);
	timer_need(ch, rt_now_ns(ch->rt) + KEEP_ALIVE_NS);
	for (size_t i = 0; i < CHANNEL_LANES; i++) {
		struct lane *lane = &ch->lanes[i];
		lane->channel = ch;
		lane->quiet_since_ns = rt_now_ns(ch->rt);
		link_init(&lane->link, ch->rt, streams[i].conn, CHANNEL_RECEIVE_BYTES, STALL_NS);
		lane->link.tls = streams[i].tls;
		channel_sender_init(&lane->sender, &lane->link);
		frame_prepare(&lane->echo, &(struct channel_request){.type = CHANNEL_ECHO}, NULL, 0);
		ch->fibers += 2;
		group_add(&peer->fibers, 2);
		fiber_spawn_big(ch->rt, "channel-receive", receiver_main, lane);
		fiber_spawn_big(ch->rt, "channel-send", sender_main, lane);
	}
	return ch;
}

/* NVMe does the TLS handshake and the authentication, and then hands over its two connections. */
static void peer_connect(struct channel_peer *peer)
{
	struct nvme_host_stream streams[CHANNEL_LANES];
	struct nvme_host_status status;
	struct nvme_host *host;
	int err = nvme_host_new(peer->rt, &peer->options, &host);
	if (err) {
		snprintf(peer->why, sizeof(peer->why), "cannot connect: %s", err_text(err));
		return;
	}
	err = nvme_host_wait(host, rt_now_ns(peer->rt) + peer->options.connect_timeout_ns + NS_PER_S);
	if (!err)
		err = nvme_host_upgrade(host, streams);
	nvme_host_status(host, &status);
	peer->has_refused = err && status.last_error == OXE_CLOSED;
	snprintf(peer->why, sizeof(peer->why), "%s",
		 *status.why ? status.why : "the connection ended as soon as it was made");
	nvme_host_close(host);
	if (!err)
		peer->channel = channel_new(peer, streams);
}

void channel_peer_connect(struct channel_peer *peer)
{
	if (peer->is_connecting) {
		waitq_wait(&peer->connected); /* one attempt, and one result, for all who need it */
	} else if (!peer->channel) {
		peer->is_connecting = true;
		peer_connect(peer);
		peer->is_connecting = false;
		waitq_wake_all(&peer->connected);
	}
}

int channel_attach(struct channel_peer *peer, const struct channel_user *user, struct channel_session **out,
		   char why[CHANNEL_WHY_SIZE])
{
	channel_peer_connect(peer);
	struct channel *ch = peer->channel;
	if (!ch) {
		memcpy(why, peer->why, CHANNEL_WHY_SIZE);
		return OXE_CLOSED;
	}

	struct channel_session *s = mem_zalloc(sizeof(*s));
	s->channel = ch;
	s->user = *user;
	s->number = ++peer->peers->last_session;
	s->references = 2;
	s->attach.done = attach_sent;
	s->detach.done = detach_sent;
	list_init(&s->turn);
	list_init(&s->waiting);
	list_init(&s->commands);
	list_add_tail(&ch->sessions, &s->link);

	struct channel_request request = {.type = CHANNEL_ATTACH, .session = le64_of(s->number)};
	struct channel_attach attach;
	memcpy(attach.volume_id, user->volume_id.b, sizeof(attach.volume_id));
	memcpy(attach.client_id, user->client_id.b, sizeof(attach.client_id));
	frame_prepare(&s->attach, &request, &attach, sizeof(attach));
	channel_sender_push(&ch->lanes[CHANNEL_LANE_SHORT].sender, &s->attach, CHANNEL_LIGHT);
	*out = s;
	return 0;
}

/* ---- peers ---- */

bool channel_peer_refused(const struct channel_peer *peer)
{
	return !peer->channel && peer->has_refused;
}

static bool peer_matches(const struct channel_peer *peer, const struct uuid *pool_id,
			 const struct nvme_host_options *o)
{
	const struct nvme_host_options *mine = &peer->options;
	return uuid_equal(&peer->pool_id, pool_id) && strcmp(mine->address, o->address) == 0 &&
	       strcmp(mine->host_nqn, o->host_nqn) == 0 && mine->tls_by_secret == o->tls_by_secret &&
	       (mine->secret && o->secret ? strcmp(mine->secret, o->secret) == 0 : mine->secret == o->secret);
}

struct channel_peer *channel_peer_get(struct channel_peers *peers, struct rt *rt, const struct uuid *pool_id,
				      const struct nvme_host_options *options, uint64_t silence_ns)
{
	struct channel_peer *peer;
	list_for_each (peer, &peers->all, link) {
		if (peer_matches(peer, pool_id, options)) {
			peer->users++;
			return peer;
		}
	}
	peer = mem_zalloc(sizeof(*peer));
	peer->peers = peers;
	peer->rt = rt;
	peer->pool_id = *pool_id;
	peer->silence_ns = silence_ns;
	peer->users = 1;
	static const struct uuid no_volume;
	const char *secret = options->secret ? mem_strdup(options->secret) : NULL;
	/* The host identifier is new for each channel: with the same one, Connect would wait for the slowest replica of the channel before. */
	peer->options = (struct nvme_host_options){
		.address = mem_strdup(options->address),
		.subsystem_nqn = nvme_nqn_of_copy(pool_id, &no_volume, peer->subsystem_nqn),
		.host_nqn = mem_strdup(options->host_nqn),
		.tls_by_secret = options->tls_by_secret,
		.secret = secret,
		.controller_secret = secret,
		.queues = CHANNEL_LANES - 1,
		.is_copy = true,
		.connect_timeout_ns = options->connect_timeout_ns,
		.command_timeout_ns = options->command_timeout_ns,
		.keep_alive_ns = options->keep_alive_ns,
	};
	waitq_init(&peer->connected);
	group_init(&peer->fibers);
	list_add_tail(&peers->all, &peer->link);
	return peer;
}

void channel_peer_put(struct channel_peer *peer)
{
	if (--peer->users > 0)
		return;
	list_del(&peer->link);
	if (peer->channel)
		channel_fail(peer->channel, 0, "the replica was closed");
	group_wait(&peer->fibers);
	if (peer->options.secret)
		explicit_bzero((char *)peer->options.secret, strlen(peer->options.secret));
	free((char *)peer->options.secret);
	free((char *)peer->options.address);
	free((char *)peer->options.host_nqn);
	free(peer);
}
