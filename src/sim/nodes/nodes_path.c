/*
 * nodes_path.c: a client's connection to a volume or snapshot on one machine, by NBD or NVMe/TCP as the seed chooses.
 *
 * Like a multipath host, it waits without a limit for the primary, and gives a request up once the volume is served elsewhere.
 * One that *stays* is like a virtual machine: its node forwards its requests, and the seed fails if that node disconnects it without a cause.
 */
#include "base/lease_token.h"
#include "data/frontend/nbd/nbd_format.h"
#include "data/nvme/host/nvme_host.h"
#include "sim/nodes/nodes_private.h"

#define CONNECT_NS NS_PER_S
#define LOOK_NS	   (500 * NS_PER_MS)

static struct machine *running_primary(const struct volume *v)
{
	struct mirror_status s;
	machines_for_each (m)
		if (engine_status(m, &v->id, &s) && s.serves && !sim_node_is_paused(m->sim_node))
			return m;
	return NULL;
}

/* A restored metastore may name a stopped node that has been replaced. A host does not read the metastore, and uses the path that answers. */
struct machine *path_target(const struct volume *v)
{
	struct machine *recorded = primary_of(v);
	const bool is_stopped = recorded && recorded->rt && sim_node_is_paused(recorded->sim_node);
	return is_stopped ? running_primary(v) ?: recorded : recorded;
}

/* An old primary goes on serving until the new one has claimed the volume. */
static bool is_served_elsewhere(const struct path *p)
{
	struct mirror_status s;
	if (path_target(p->follows) != p->m)
		return true;
	return !(engine_status(p->m, &p->follows->id, &s) && s.copy_count) && running_primary(p->follows);
}

static bool can_forward(const struct path *p)
{
	const struct machine *primary = path_target(p->follows);
	return primary && primary == primary_of(p->follows) && machine_is_sound(p->m) &&
	       !p->m->is_cut_from_metastore && now_ns() >= fault_of(p->m)->metastore_since_ns &&
	       now_ns() >= run.metastore_since_ns && (primary == p->m || !link_is_impaired(p->m, primary));
}

/* A restored metastore may forget the volume, or its lease. */
static void disconnection_check(const struct path *p)
{
	const struct volume *v = p->follows;
	bool has_cause = !p->m->rt || p->m->starts != p->starts ||
			 (has_had_fault(p->m) && !links_are_only_fault()) || v->awaits_lease ||
			 !uuid_equal(&p->token, &v->token) || run.was_restored;
	if (!has_cause)
		nodes_fail("forwarding: node %s has disconnected a client of %s", p->m->name, v->name);
}

static void path_look(struct rt_timer *timer)
{
	struct path *p = container_of(timer, struct path, timer);
	bool is_over = p->follows ? is_served_elsewhere(p) : now_ns() >= p->deadline_ns;
	if (p->stays && (can_forward(p) || links_are_only_fault()))
		is_over = false;
	if (!is_over && p->m->rt && p->m->starts == p->starts) {
		timer_arm(sim_node_rt(w.host), timer, now_ns() + LOOK_NS);
		return;
	}
	p->stays = false;
	if (p->nbd)
		rt_conn_shutdown(p->nbd);
	else
		nvme_host_drop(p->nvme, "the volume is served elsewhere");
}

/* The name by which a host shows its lease. */
static const char *name_with_token(const struct path *p, const char *name, char out[NVMF_NQN_SIZE])
{
	char token[UUID_TEXT_LEN + 1];
	if (uuid_is_nil(&p->token))
		return name;
	snprintf(out, NVMF_NQN_SIZE, "%s" LEASE_SUFFIX "%s", name, uuid_format(&p->token, token));
	return out;
}

/* ---- NBD ---- */

static int nbd_receive(struct path *p, void *data, size_t len_bytes)
{
	for (size_t at = 0, got_bytes; at < len_bytes; at += got_bytes)
		if (rt_recv(p->nbd, (char *)data + at, len_bytes - at, &got_bytes) != 0 || !got_bytes)
			return OXE_CLOSED;
	return 0;
}

static int nbd_open(struct path *p, const char *name)
{
	char address[64], text[NVMF_NQN_SIZE];
	const char *export_name = name_with_token(p, name, text);
	struct nbd_greeting_wire greeting;
	struct nbd_export_name_reply_wire reply;
	size_t name_bytes = strlen(export_name);
	struct {
		be32 flags;
		struct nbd_option_wire option;
	} hello = {be32_of(NBD_FLAG_C_FIXED_NEWSTYLE | NBD_FLAG_C_NO_ZEROES),
		   {be64_of(NBD_OPTS_MAGIC), be32_of(NBD_OPT_EXPORT_NAME), be32_of((uint32_t)name_bytes)}};
	const struct rt_iovec parts[] = {{&hello, sizeof(hello)},
					 {(void *)(uintptr_t)export_name, name_bytes}};
	snprintf(address, sizeof(address), "tcp:%s:%d", sim_node_address(p->m->sim_node), WORLD_NBD_PORT);
	int err = rt_connect(rt_current(), address, now_ns() + CONNECT_NS, &p->nbd);
	if (err)
		return err;
	timer_arm(rt_current(), &p->timer, now_ns() + LOOK_NS);
	err = nbd_receive(p, &greeting, sizeof(greeting));
	if (!err)
		err = rt_send(p->nbd, parts, ARRAY_COUNT(parts));
	if (!err)
		err = nbd_receive(p, &reply, sizeof(reply));
	timer_cancel(rt_current(), &p->timer);
	p->size_bytes = err ? 0 : be64_get(reply.size);
	return err;
}

static int nbd_io(struct path *p, enum path_op op, uint64_t offset_bytes, void *block, uint32_t len_bytes)
{
	bool writes = op == PATH_WRITE || op == PATH_WRITE_FUA;
	struct nbd_simple_reply_wire reply;
	struct nbd_request_wire request = {.magic = be32_of(NBD_REQUEST_MAGIC),
					   .flags = be16_of(op == PATH_WRITE_FUA ? NBD_CMD_FLAG_FUA : 0),
					   .type = be16_of(writes	     ? NBD_CMD_WRITE
							   : op == PATH_READ ? NBD_CMD_READ
							   : op == PATH_TRIM ? NBD_CMD_TRIM
									     : NBD_CMD_FLUSH),
					   .offset = be64_of(offset_bytes),
					   .length = be32_of(op == PATH_FLUSH ? 0 : len_bytes)};
	const struct rt_iovec parts[] = {{&request, sizeof(request)}, {block, len_bytes}};
	if (rt_send(p->nbd, parts, writes ? 2 : 1) != 0 || nbd_receive(p, &reply, sizeof(reply)) != 0)
		return OXE_CLOSED;
	switch (be32_get(reply.error)) {
	case 0:
		return op == PATH_READ ? nbd_receive(p, block, len_bytes) : 0;
	case NBD_ESHUTDOWN:
		return OXE_CLOSED;
	case NBD_ENOSPC:
		return OXE_NOSPC;
	case NBD_EIO:
		return OXE_IO;
	default:
		return OXE_INVAL;
	}
}

/* ---- NVMe/TCP ---- */

static int nvme_open(struct path *p, const struct uuid *id, bool is_snapshot)
{
	char nqn[NVMF_NQN_SIZE], host[NVMF_NQN_SIZE];
	(is_snapshot ? nvmf_snapshot_nqn : nvmf_volume_nqn)(id, nqn);
	const struct nvme_host_options options = {
		.address = p->m->address,
		.subsystem_nqn = nqn,
		.host_nqn = name_with_token(p, p->host_nqn ?: PATH_HOST_NQN, host),
		.host_id = p->token,
		.queue_depth = 4,
		.lost = NVME_HOST_REPORT,
		.connect_timeout_ns = CONNECT_NS,
		.command_timeout_ns = 3600 * NS_PER_S,
		.keep_alive_ns = 120 * NS_PER_S,
		.reconnect_min_ns = 2 * CONNECT_NS};
	int err = nvme_host_new(rt_current(), &options, &p->nvme);
	assert(!err);
	err = nvme_host_wait(p->nvme, now_ns() + CONNECT_NS);
	p->size_bytes = nvme_host_info(p->nvme)->size_bytes;
	return err;
}

static int nvme_io(struct path *p, enum path_op op, uint64_t offset_bytes, void *block, uint32_t len_bytes)
{
	int err = op == PATH_READ    ? nvme_host_read(p->nvme, block, offset_bytes, len_bytes)
		  : op == PATH_TRIM  ? nvme_host_trim(p->nvme, offset_bytes, len_bytes)
		  : op == PATH_FLUSH ? nvme_host_flush(p->nvme)
				     : nvme_host_write(p->nvme, block, offset_bytes, len_bytes,
						       op == PATH_WRITE_FUA ? NVME_HOST_FUA : 0);
	bool is_path_error = err == OXE_INDOUBT || err == OXE_NOTREADY || err == OXE_TIMEOUT;
	return is_path_error ? OXE_CLOSED : err;
}

static void nvme_close_main(void *host)
{
	nvme_host_close(host);
}

/* ---- either ---- */

bool path_open(struct path *p, struct machine *m, const struct uuid *id, const char *export_name)
{
	assert(!p->m);
	if (!m || !m->rt)
		return false;
	p->m = m;
	p->starts = m->starts;
	timer_init(&p->timer, path_look);
	bool is_by_nbd = export_name && (p->stays || world_chance(2));
	volumes_for_each (v)
		if (export_name && uuid_equal(&v->id, id) && uuid_is_nil(&p->token) && v->use != USED_BY_BOTH)
			is_by_nbd = v->use == USED_BY_NBD;
	int err = is_by_nbd ? nbd_open(p, export_name)
			    : nvme_open(p, id, export_name && strchr(export_name, '@'));
	if (err)
		path_close(p);
	return p->m != NULL;
}

int path_io(struct path *p, enum path_op op, uint32_t cell, void *block)
{
	return path_sectors_io(p, op, cell, block, 0, CELL_SECTORS);
}

int path_sectors_io(struct path *p, enum path_op op, uint32_t cell, void *block, uint32_t first,
		    uint32_t count)
{
	assert(count && first + count <= CELL_SECTORS);
	const uint32_t skipped_bytes = first * SECTOR_BYTES, len_bytes = count * SECTOR_BYTES;
	const uint64_t offset_bytes = op == PATH_FLUSH ? 0 : cell * CELL_STRIDE + skipped_bytes;
	return path_bytes_io(p, op, offset_bytes, op == PATH_FLUSH ? NULL : (uint8_t *)block + skipped_bytes,
			     len_bytes);
}

int path_bytes_io(struct path *p, enum path_op op, uint64_t offset_bytes, void *data, uint32_t len_bytes)
{
	run.report->requests++;
	timer_arm(rt_current(), &p->timer, now_ns() + LOOK_NS);
	int err = p->nbd ? nbd_io(p, op, offset_bytes, data, len_bytes)
			 : nvme_io(p, op, offset_bytes, data, len_bytes);
	timer_cancel(rt_current(), &p->timer);
	if (err == OXE_CLOSED && p->stays)
		disconnection_check(p);
	if (err == OXE_CLOSED)
		path_close(p);
	return err;
}

void path_close(struct path *p)
{
	if (p->nbd)
		rt_conn_close(p->nbd);
	if (p->nvme) /* closing may take a while, which must not count against the volume */
		fiber_spawn(rt_current(), "nvme-close", nvme_close_main, p->nvme);
	p->nbd = NULL;
	p->nvme = NULL;
	p->m = NULL;
}
