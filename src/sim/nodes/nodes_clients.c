/*
 * nodes_clients.c: the clients of a volume. Each cell has one writer, which counts its version upwards and repeats a write until it is durable.
 *
 * nodes_model.c judges what they read. The seed also fails if a volume is smaller than it was said to have grown, or a client gets an error that no
 * fault explains.
 */
#include "base/lease_token.h"
#include "sim/nodes/nodes_private.h"

#define RETRY_NS   (250 * NS_PER_MS)
#define CONTENT_NS (5 * NS_PER_S)

static void error_check(const struct volume *v, const struct uuid *volume_id, const char *what, uint32_t cell,
			int err, uint64_t since_ns)
{
	if (err && err != OXE_CLOSED && !fault_explains_error(volume_id, err, since_ns))
		nodes_fail("data: a client gets %s for cell %u of the %s of %s, which no fault explains",
			   err_name(err), cell, what, v->name);
}

/* ---- clients ---- */

/* To the primary, to another node that believes it is, or to any node to stay there. The last two never twice in a row: a multipath host tries all
 * its paths. These nodes have no secret, and so do not forward an encrypted volume. */
static bool client_connect(struct client *c)
{
	struct volume *v = c->v;
	struct mirror_status status;
	struct machine *other = machine_random();
	uint64_t size_bytes = v->size_bytes;
	struct machine *primary = path_target(v);
	c->path.stays = !c->has_tried_other && v->was_replicated && !v->is_encrypted &&
			(world_chance(2) || run.has_episode) &&
			(v->use != USED_BY_NVME || !uuid_is_nil(&v->token));
	c->has_tried_other = c->path.stays || (!c->has_tried_other && other != primary &&
					       engine_status(other, &v->id, &status));
	c->path.token = v->token;
	if (!path_open(&c->path, c->has_tried_other ? other : primary, &v->id, v->name))
		return false;
	/* A deposed primary may tell an old size, but serves no read. */
	_Alignas(RT_IO_ALIGN) uint64_t block[CELL_WORDS];
	uint64_t told_bytes = c->path.size_bytes;
	bool had_engine = engine_status(c->path.m, &v->id, &status);
	if (told_bytes < size_bytes && path_io(&c->path, PATH_READ, 0, block) == 0 && had_engine &&
	    engine_status(c->path.m, &v->id, &status) && status.size_bytes < size_bytes)
		nodes_fail("data: %s has shrunk", v->name);
	return c->path.m != NULL;
}

/* After a lost connection a client looks first, as recovery does, or the repeated write would hide what a crash has left. If the data is there,
 * a flush is enough, unless a node forwards it, perhaps to another primary than the read. But only a write takes an incoming lease. */
static int write_try(struct client *c, enum path_op op, uint32_t cell, uint64_t *block, bool is_in_doubt)
{
	struct volume *v = c->v;
	if (is_in_doubt && !damage_explains_error(v, cell, v->head.least[cell], v->head.most[cell], false)) {
		_Alignas(RT_IO_ALIGN) uint64_t found[CELL_WORDS];
		int err = path_io(&c->path, PATH_READ, cell, found);
		if (err)
			return err;
		c->waiting_ns = now_ns();
		head_block_check(found, v, cell, v->head.least[cell]);
		if (!c->path.stays && v->written_generation >= lease_token_generation(&c->path.token) &&
		    memcmp(found, block, CELL_BYTES) == 0)
			return path_io(&c->path, PATH_FLUSH, 0, NULL);
	}
	const uint32_t sector = cell_appended_sector(v, cell);
	if (sector && v->lba_bytes == SECTOR_BYTES && world_chance(2))
		return path_sectors_io(&c->path, op, cell, block, sector, 1);
	return path_io(&c->path, op, cell, block);
}

/* Until it succeeds, or else returns false for a damaged block. PATH_WRITE is followed by a flush, because machines lose power. */
static bool request(struct client *c, enum path_op op, uint32_t cell, uint64_t *block)
{
	struct volume *v = c->v;
	const uint32_t least = v->head.least[cell];
	int err = 0;
	c->began_ns = c->waiting_ns = now_ns();
	for (;; fiber_sleep(RETRY_NS)) {
		if (!c->path.m && !client_connect(c))
			continue;
		uint64_t sent_ns = now_ns();
		err = op == PATH_READ ? path_io(&c->path, op, cell, block)
				      : write_try(c, op, cell, block, err == OXE_CLOSED);
		if (!err && op == PATH_WRITE) {
			c->waiting_ns = now_ns(); /* the flush is a request of its own */
			err = path_io(&c->path, PATH_FLUSH, 0, NULL);
		}
		if (!err && op != PATH_READ) {
			c->wrote_ns = sent_ns;
			v->written_generation = (uint32_t)u64_max(v->written_generation,
								  lease_token_generation(&c->path.token));
		}
		if (!err || (op == PATH_READ && err == OXE_IO &&
			     damage_explains_error(v, cell, least, v->head.most[cell], true)))
			break;
		if (v->awaits_lease || !uuid_equal(&c->path.token, &v->token)) {
			path_close(&c->path);
			err = OXE_CLOSED;
		}
		/* The first flush after a disk has failed reports what its cache lost, however late that is. */
		error_check(v, &v->id, "head", cell, err, op == PATH_READ ? sent_ns : c->wrote_ns);
		if (err == OXE_CLOSED) {
			v->is_frozen[cell] |= op != PATH_READ;
			continue;
		}
		if (!c->failed_ns)
			LOG_INFO("world.request_failed", "a client got an error", F_STR("volume", c->v->name),
				 F_ERR(err));
		c->err = err;
		c->waiting_ns = c->failed_ns = now_ns();
	}
	c->began_ns = c->failed_ns = 0;
	c->err = 0;
	return !err;
}

static bool primary_has_to_move(const struct volume *v)
{
	const struct facts *f = records();
	const struct fact_volume *record = f ? facts_volume(f, &v->id) : NULL;
	const struct fact_node *primary = record ? facts_node(f, &record->home_id) : NULL;
	return primary && (primary->duty == DUTY_DRAINING || primary->duty == DUTY_MAINTENANCE);
}

static void client_loop(void *arg)
{
	struct client *c = arg;
	struct volume *v = c->v;
	_Alignas(RT_IO_ALIGN) uint64_t block[CELL_WORDS];
	while (!run.clients_stop) {
		uint32_t cell = cell_draw((uint32_t)(c - v->clients));
		if (now_ns() < v->hurry_until_ns || world_chance(2)) {
			if (v->head.least[cell] && !v->is_frozen[cell])
				waitq_wake_all(&v->overwritten);
			write_begin(v, cell, block);
			request(c, world_chance(2) ? PATH_WRITE : PATH_WRITE_FUA, cell, block);
			write_acknowledged(v, cell);
			v->last_cell = cell;
		} else {
			cell = world_chance(2) ? cell : v->last_cell;
			uint32_t least = v->head.least[cell];
			if (request(c, PATH_READ, cell, block))
				head_block_check(block, v, cell, least);
		}
		if (v->awaits_lease) /* no lease is granted while a host without one is connected */
			path_close(&c->path);
		if (c->path.nvme &&
		    primary_has_to_move(v)) /* a drain waits while this is the host's only path */
			path_close(&c->path);
		if (run.has_episode && !links_are_broken() && !c->path.stays &&
		    !v->is_encrypted) /* it settles on a node */
			path_close(&c->path);
		uint64_t pause_ns =
			now_ns() < v->hurry_until_ns || world_chance(3) == 0 ? 20 * NS_PER_MS : 6 * NS_PER_S;
		waitq_wait_until(&v->pausing, now_ns() + world_chance(pause_ns));
	}
	path_close(&c->path);
	group_done(&run.clients);
}

void clients_start(struct volume *v)
{
	waitq_init(&v->pausing);
	waitq_init(&v->overwritten);
	for (struct client *c = v->clients; c < v->clients + CLIENTS; c++) {
		*c = (struct client){.v = v, .path.follows = v};
		group_add(&run.clients, 1);
		fiber_spawn_big(rt_current(), "client", client_loop, c);
	}
}

void clients_hurry(struct volume *v, uint64_t for_ns)
{
	v->hurry_until_ns = u64_max(v->hurry_until_ns, now_ns() + for_ns);
	waitq_wake_all(&v->pausing);
}

/* ---- whole volumes and snapshots ---- */

bool content_check(const struct volume *v, const struct content *c, struct versions *expected,
		   uint32_t stride)
{
	_Alignas(RT_IO_ALIGN) uint64_t block[CELL_WORDS];
	char name[80];
	const bool is_head = uuid_equal(&c->id, &v->id), is_own = is_head || c->snapshot;
	struct path path = {.deadline_ns = now_ns() + CONTENT_NS};
	if (is_head)
		path.token = v->token;
	snprintf(name, sizeof(name), "%s%s%s", v->name, c->snapshot ? "@" : "",
		 c->snapshot ? c->snapshot : "");
	if (!path_open(&path, is_own ? primary_of(v) : machine_serving(&c->id), &c->id, is_own ? name : NULL))
		return false;
	int err = 0;
	for (uint32_t cell = (uint32_t)world_chance(stride); !err && cell < CELLS; cell += stride) {
		if (!expected->most[cell] && world_chance(8)) /* never written */
			continue;
		uint64_t sent_ns = now_ns();
		err = path_io(&path, PATH_READ, cell, block);
		if (!err)
			block_check(block, v, c->what, cell, expected);
		else if (err == OXE_IO &&
			 damage_explains_error(v, cell, expected->least[cell], expected->most[cell], is_own))
			err = 0;
		error_check(v, is_own ? &v->id : &c->id, c->what, cell, err, sent_ns);
	}
	path_close(&path);
	return !err;
}

bool snapshot_check(struct volume *v, uint32_t stride)
{
	char name[16], text[UUID_TEXT_LEN + 1];
	snprintf(name, sizeof(name), "s%.8s", uuid_format(&v->snapshot_id, text));
	return content_check(v, &(struct content){"snapshot", v->snapshot_id, name}, &v->snapshot, stride);
}
