/* forward_client.c: see forward_client.h. */
#include "data/forward/forward_client.h"

#include "data/forward/forward_wire.h"
#include "data/nvme/host/nvme_host.h"
#include "data/nvme/nvme_nqn.h"

#include <stdio.h>

#define CONNECT_NS     (3 * NS_PER_S)
#define KEEP_ALIVE_NS  (3 * NS_PER_S) /* after which both ends give up a silent connection */
#define CLOSE_NS       NS_PER_S
#define SNAPSHOTS_PAGE 512u
/* A request waits for as long as the volume is unavailable (V9). Only Keep Alive judges the connection. */
#define REQUEST_NS (3600 * NS_PER_S)

struct client {
	struct engine_remote remote;
	struct rt *rt;
	struct forward_options options; /* the texts are owned */
	struct nvme_host *host;		/* NULL: not connected yet */
	bool is_open, is_aborted;
	struct forward_snapshot_wire *snapshots; /* as last listed */
	size_t snapshot_count;
};

static struct client *client_of(struct engine_remote *remote)
{
	return container_of(remote, struct client, remote);
}

/* `got_bytes` may be NULL if all of `data` is to be filled, or none. */
static int command_run(struct client *c, const struct forward_command *command, void *data, size_t data_bytes,
		       size_t *got_bytes)
{
	struct nvme_sqe sqe;
	forward_command_encode(command, &sqe);
	struct nvme_host_io io = {.op = NVME_HOST_OTHER,
				  .entry = &sqe,
				  .data = data,
				  .len_bytes = data_bytes,
				  .timeout_ns = command->opcode == FORWARD_CLOSE ? CLOSE_NS : REQUEST_NS};
	if (c->is_aborted || nvme_host_do(c->host, &io))
		return OXE_SHUTDOWN;
	int err = forward_error_decode(io.value);
	if (got_bytes)
		*got_bytes = io.got_bytes;
	else if (!err && (sqe.opcode & NVME_OPCODE_DATA_TO_HOST) && io.got_bytes != data_bytes)
		err = OXE_PROTO;
	return err;
}

/* ---- the connection ---- */

static int client_status(struct engine_remote *remote, bool is_abandoned, struct engine_grant *out)
{
	const struct forward_command command = {.opcode = FORWARD_STATUS,
						.flags = is_abandoned ? FORWARD_ABANDONED : 0};
	struct forward_status_wire status;
	size_t got_bytes;
	int err = command_run(client_of(remote), &command, &status, sizeof(status), &got_bytes);
	return err ? err : forward_status_decode(&status, got_bytes, out);
}

static int client_connect(struct client *c)
{
	char subsystem[NVME_NQN_FIELD];
	const struct forward_options *o = &c->options;
	const struct nvme_host_options options = {.address = o->address,
						  .subsystem_nqn =
							  nvme_nqn_of_forward(&o->volume_id, subsystem),
						  .host_id = o->route_id,
						  .secret = o->secret,
						  .controller_secret = o->secret,
						  .tls_by_secret = o->tls,
						  .lost = NVME_HOST_REPORT,
						  .is_copy = true,
						  .connect_timeout_ns = CONNECT_NS,
						  .keep_alive_ns = KEEP_ALIVE_NS};
	int err = nvme_host_new(c->rt, &options, &c->host);
	return err ? err : nvme_host_wait(c->host, rt_now_ns(c->rt) + CONNECT_NS + NS_PER_S);
}

static int client_open(struct engine_remote *remote, const struct engine_wanted *wanted,
		       struct engine_grant *out, char why[ENGINE_WHY_SIZE])
{
	struct client *c = client_of(remote);
	struct forward_open_wrapped wire;
	struct nvme_secret secret;
	if (c->is_aborted)
		return OXE_CANCELLED;
	const bool is_new = !c->host;
	int err = is_new ? client_connect(c) : 0;
	if (err) {
		struct nvme_host_status status = {0};
		if (c->host)
			nvme_host_status(c->host, &status);
		snprintf(why, ENGINE_WHY_SIZE, "%s", *status.why ? status.why : err_text(err));
		return OXE_CLOSED;
	}
	if (is_new && !uuid_is_nil(&c->options.beyond_id)) {
		struct forward_detour_wire detour;
		memcpy(detour.primary_id, c->options.beyond_id.b, sizeof(detour.primary_id));
		memcpy(detour.route_id, c->options.route_id.b, sizeof(detour.route_id));
		if (command_run(c, &(struct forward_command){.opcode = FORWARD_DETOUR}, &detour,
				sizeof(detour), NULL))
			return OXE_SHUTDOWN;
	}
	forward_open_encode(wanted, &c->options.key, &wire.open);
	if (c->options.secret) {
		err = nvme_secret_parse(c->options.secret, &secret);
		assert(!err); /* it has connected with it */
		nvme_wrap(c->rt, &secret, &wire.open, sizeof(wire.open), &wire.wrap);
		explicit_bzero(&secret, sizeof(secret));
	}
	err = command_run(c, &(struct forward_command){.opcode = FORWARD_OPEN}, &wire,
			  c->options.secret ? sizeof(wire) : sizeof(wire.open), NULL);
	if (err == OXE_PERM)
		snprintf(why, ENGINE_WHY_SIZE, "it does not accept this node as a member of its cluster");
	if (err == OXE_CLOSED)
		snprintf(why, ENGINE_WHY_SIZE, "the node in between cannot reach it either");
	c->is_open = !err;
	return err ? err : client_status(remote, false, out);
}

static void client_abort(struct engine_remote *remote)
{
	struct client *c = client_of(remote);
	c->is_aborted = true;
	if (c->host)
		nvme_host_cancel(c->host);
}

static void client_close(struct engine_remote *remote)
{
	struct client *c = client_of(remote);
	/* The end of the connection would close the handle too, but only after the caller has gone on, perhaps to delete the volume. */
	const struct forward_command command = {.opcode = FORWARD_CLOSE,
						.flags = remote->has_left ? FORWARD_LEFT : 0};
	if (c->is_open)
		(void)command_run(c, &command, NULL, 0, NULL);
	if (c->host)
		nvme_host_close(c->host);
	if (c->options.secret)
		explicit_bzero((char *)c->options.secret, strlen(c->options.secret));
	free((char *)c->options.secret);
	free((char *)c->options.address);
	free(c->snapshots);
	free(c);
}

/* ---- requests ---- */

static int data_move(struct client *c, enum forward_opcode opcode, const struct engine_request *q)
{
	const uint64_t piece_bytes =
		u64_align_down(nvme_host_max_bytes(c->host, NVME_HOST_OTHER), POOL_BLOCK_BYTES);
	int err = piece_bytes ? 0 : OXE_PROTO;
	if (q->len_bytes % 4) /* NVMe moves whole dwords */
		return OXE_ALIGN;
	for (uint64_t at = 0; !err && at < q->len_bytes; at += piece_bytes) {
		const struct forward_command command = {.opcode = opcode,
							.offset_bytes = q->offset_bytes + at,
							.len_bytes = u64_min(q->len_bytes - at, piece_bytes)};
		err = command_run(c, &command, (uint8_t *)q->data + at, command.len_bytes, NULL);
	}
	return err;
}

static int snapshots_fetch(struct client *c)
{
	struct forward_snapshot_wire *all = NULL;
	const size_t page_bytes = SNAPSHOTS_PAGE * sizeof(*all);
	size_t count = 0, got_bytes = page_bytes;
	int err = 0;
	while (!err && got_bytes == page_bytes && count <= MIRROR_SNAPSHOTS_MAX) {
		all = mem_realloc(all, count * sizeof(*all) + page_bytes);
		err = command_run(
			c, &(struct forward_command){.opcode = FORWARD_SNAPSHOTS, .offset_bytes = count},
			all + count, page_bytes, &got_bytes);
		if (!err)
			err = forward_snapshots_check(all + count, got_bytes);
		count += got_bytes / sizeof(*all);
	}
	if (err) {
		free(all);
		return err;
	}
	free(c->snapshots);
	c->snapshots = all;
	c->snapshot_count = count;
	return 0;
}

static int extents_ask(struct client *c, const struct engine_request *q)
{
	struct forward_command command = {
		.opcode = FORWARD_EXTENTS, .offset_bytes = q->offset_bytes, .len_bytes = q->len_bytes};
	for (size_t i = 0; q->since_snapshot && i < c->snapshot_count; i++)
		if (strcmp(c->snapshots[i].name, q->since_snapshot) == 0)
			memcpy(command.since_id.b, c->snapshots[i].id, sizeof(command.since_id.b));
	if (q->since_snapshot && uuid_is_nil(&command.since_id))
		return OXE_NOENT;
	size_t got_bytes;
	const size_t most_bytes =
		u64_min(q->max_extents, FORWARD_EXTENTS_MAX) * sizeof(struct forward_extent_wire);
	struct forward_extent_wire *extents = mem_alloc(most_bytes);
	int err = command_run(c, &command, extents, most_bytes, &got_bytes);
	if (!err)
		err = forward_extents_decode(extents, got_bytes, q);
	free(extents);
	return err;
}

static int client_request(struct engine_remote *remote, const struct engine_request *q)
{
	struct client *c = client_of(remote);
	struct forward_command command = {.flags = q->vol_flags & VOL_NO_HOLE ? FORWARD_NO_HOLE : 0,
					  .offset_bytes = q->offset_bytes,
					  .len_bytes = q->len_bytes};
	int err;
	switch (q->kind) {
	case ENGINE_REQUEST_READ:
		return data_move(c, FORWARD_READ, q);
	case ENGINE_REQUEST_WRITE:
		return data_move(c, FORWARD_WRITE, q);
	case ENGINE_REQUEST_EXTENTS:
		err = extents_ask(c, q);
		if (err != OXE_NOENT || !q->since_snapshot)
			return err;
		err = snapshots_fetch(c);
		return err ? err : extents_ask(c, q);
	case ENGINE_REQUEST_SNAPSHOTS:
		err = snapshots_fetch(c);
		for (size_t i = 0; !err && i < c->snapshot_count; i++)
			if (!q->each_snapshot(q->data, c->snapshots[i].name))
				break;
		return err;
	case ENGINE_REQUEST_ZERO:
		command.opcode = FORWARD_ZERO;
		break;
	case ENGINE_REQUEST_TRIM:
		command.opcode = FORWARD_TRIM;
		break;
	case ENGINE_REQUEST_FLUSH:
		command.opcode = FORWARD_FLUSH;
		break;
	}
	return command_run(c, &command, NULL, 0, NULL);
}

int forward_client_pass(struct engine_remote *remote, const struct forward_command *command, void *data,
			uint32_t data_bytes, uint32_t *answer_bytes)
{
	size_t got_bytes = 0;
	const int err = command_run(client_of(remote), command, data, data_bytes, &got_bytes);
	*answer_bytes = command->opcode & NVME_OPCODE_DATA_TO_HOST ? (uint32_t)got_bytes : 0;
	return err;
}

struct engine_remote *forward_client_new(struct rt *rt, const struct forward_options *options)
{
	struct client *c = mem_zalloc(sizeof(*c));
	c->remote = (struct engine_remote){.open = client_open,
					   .request = client_request,
					   .status = client_status,
					   .abort = client_abort,
					   .close = client_close};
	c->rt = rt;
	c->options = *options;
	c->options.address = mem_strdup(options->address);
	c->options.secret = options->secret ? mem_strdup(options->secret) : NULL;
	return &c->remote;
}
