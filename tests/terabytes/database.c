/* database.c: see database.h. */
#include "database.h"

#include "data/frontend/nbd/nbd_format.h"
#include "sim/nodes/nodes_world.h"

#include <err.h>
#include <inttypes.h>

#define COMMIT_PAGES 10u
#define BATCH_MAX    128u
#define RUN_BYTES    (256 * KiB) /* of a sequential request */
#define RETRY_NS     (10 * NS_PER_MS)

struct database_counts database;

static struct {
	uint64_t size_bytes, interval_ns, waiting_since_ns, longest_wait_ns;
	uint16_t *versions; /* of each page */
	bool is_running, is_stopping;

	/* Requests that are sent together. */
	uint64_t offsets[BATCH_MAX];
	uint32_t count, len_bytes;
	uint16_t command;
	bool is_done;
	struct waitq done;

	const char *volume;
	struct machine *machine;
	uint64_t starts;
	struct rt_conn *conn;
	uint8_t buffer[RUN_BYTES];
} db = {.volume = "db"};

static uint64_t seed_at(uint64_t offset_bytes)
{
	return offset_bytes / POOL_BLOCK_BYTES << 16 | db.versions[offset_bytes / DATABASE_PAGE_BYTES];
}

/* ---- on the node's machine ---- */

static int receive(void *data, size_t len_bytes)
{
	for (size_t at = 0, got_bytes; at < len_bytes; at += got_bytes)
		if (rt_recv(db.conn, (char *)data + at, len_bytes - at, &got_bytes) != 0 || !got_bytes)
			return OXE_CLOSED;
	return 0;
}

static int export_open(void)
{
	char address[32];
	const uint32_t name_bytes = (uint32_t)strlen(db.volume);
	struct nbd_greeting_wire greeting;
	struct nbd_export_name_reply_wire reply;
	struct {
		be32 flags;
		struct nbd_option_wire option;
	} hello = {be32_of(NBD_FLAG_C_FIXED_NEWSTYLE | NBD_FLAG_C_NO_ZEROES),
		   {be64_of(NBD_OPTS_MAGIC), be32_of(NBD_OPT_EXPORT_NAME), be32_of(name_bytes)}};
	const struct rt_iovec parts[] = {{&hello, sizeof(hello)}, {(char *)db.volume, name_bytes}};
	snprintf(address, sizeof(address), "tcp:127.0.0.1:%d", WORLD_NBD_PORT);
	int error = rt_connect(rt_current(), address, sim_now_ns(w.sim) + NS_PER_S, &db.conn);
	if (!error)
		error = receive(&greeting, sizeof(greeting));
	if (!error)
		error = rt_send(db.conn, parts, ARRAY_COUNT(parts));
	return error ? error : receive(&reply, sizeof(reply));
}

static int request_send(uint16_t command, uint64_t offset_bytes, uint32_t len_bytes)
{
	struct nbd_request_wire request = {.magic = be32_of(NBD_REQUEST_MAGIC),
					   .type = be16_of(command),
					   .offset = be64_of(offset_bytes),
					   .length = be32_of(len_bytes)};
	const struct rt_iovec parts[] = {{&request, sizeof(request)}, {db.buffer, len_bytes}};
	for (uint32_t at = 0; command == NBD_CMD_WRITE && at < len_bytes; at += POOL_BLOCK_BYTES)
		sim_block_generate(db.buffer + at, seed_at(offset_bytes + at));
	return rt_send(db.conn, parts, command == NBD_CMD_WRITE ? 2 : 1);
}

static int replies_receive(uint32_t count)
{
	bool is_full = false;
	for (struct nbd_simple_reply_wire reply; count > 0; count--) {
		if (receive(&reply, sizeof(reply)) != 0 || be32_get(reply.error) == NBD_ESHUTDOWN)
			return OXE_CLOSED;
		if (be32_get(reply.error) == NBD_ENOSPC)
			is_full = true;
		else if (be32_get(reply.error))
			errx(1, "a request of the database failed with NBD error %u", be32_get(reply.error));
	}
	database.refusals += is_full;
	return is_full ? OXE_NOSPC : 0;
}

static int batch_try(void)
{
	int error = db.conn ? 0 : export_open();
	for (uint32_t i = 0; !error && i < db.count; i++)
		error = request_send(db.command, db.offsets[i], db.len_bytes);
	if (!error)
		error = replies_receive(db.count);
	if (error)
		return error;
	if (db.command == NBD_CMD_READ)
		return receive(db.buffer, db.len_bytes);
	error = request_send(NBD_CMD_FLUSH, 0, 0);
	return error ? error : replies_receive(1);
}

static void batch_main(void *arg)
{
	(void)arg;
	for (int error; (error = batch_try()) != 0; fiber_sleep(RETRY_NS)) {
		if (db.conn && error != OXE_NOSPC) {
			rt_conn_close(db.conn);
			db.conn = NULL;
		}
	}
	db.is_done = true;
	waitq_wake_all(&db.done);
}

/* ---- on the host, which outlives the nodes ---- */

static bool has_machine(void)
{
	return db.machine && db.machine->rt && db.machine->starts == db.starts;
}

static void batch_run(uint16_t command, uint32_t count, uint32_t len_bytes)
{
	assert(count <= (command == NBD_CMD_READ ? 1 : BATCH_MAX));
	db.command = command;
	db.count = count;
	db.len_bytes = len_bytes;
	for (db.is_done = false; !db.is_done;) {
		machines_for_each (m) {
			if (!has_machine()) {
				db.machine = m;
				db.starts = m->starts;
				db.conn = NULL;
			}
		}
		assert(has_machine());
		fiber_spawn(db.machine->rt, "database", batch_main, NULL);
		while (!db.is_done && has_machine())
			waitq_wait_until(&db.done, sim_now_ns(w.sim) + RETRY_NS);
	}
}

static void commit(uint32_t pages)
{
	for (uint32_t i = 0; i < pages; i++) {
		const uint64_t page = world_chance(db.size_bytes / DATABASE_PAGE_BYTES);
		db.versions[page]++;
		db.offsets[i] = page * DATABASE_PAGE_BYTES;
	}
	batch_run(NBD_CMD_WRITE, pages, DATABASE_PAGE_BYTES);
	database.pages += pages;
}

void database_fill(uint64_t size_bytes)
{
	assert(size_bytes % MiB == 0);
	db.size_bytes = size_bytes;
	db.versions = mem_zalloc(size_bytes / DATABASE_PAGE_BYTES * sizeof(*db.versions));
	waitq_init(&db.done);
	for (uint64_t at = 0; at < size_bytes; at += MiB) {
		for (uint32_t i = 0; i < MiB / RUN_BYTES; i++)
			db.offsets[i] = at + i * RUN_BYTES;
		batch_run(NBD_CMD_WRITE, MiB / RUN_BYTES, RUN_BYTES);
	}
}

void database_scatter(uint64_t pages)
{
	for (const uint64_t end = database.pages + pages; database.pages < end;)
		commit((uint32_t)u64_min(end - database.pages, BATCH_MAX));
}

static void steady_main(void *arg)
{
	(void)arg;
	while (!db.is_stopping) {
		db.waiting_since_ns = sim_now_ns(w.sim);
		commit(COMMIT_PAGES);
		const uint64_t took_ns = sim_now_ns(w.sim) - db.waiting_since_ns;
		db.waiting_since_ns = 0;
		db.longest_wait_ns = u64_max(db.longest_wait_ns, took_ns);
		if (took_ns < db.interval_ns)
			fiber_sleep(db.interval_ns - took_ns);
	}
	db.is_running = false;
}

void database_start(uint64_t pages_per_s)
{
	db.interval_ns = COMMIT_PAGES * NS_PER_S / pages_per_s;
	db.is_running = true;
	fiber_spawn(rt_current(), "steady", steady_main, NULL);
}

uint64_t database_longest_wait_ns(void)
{
	const uint64_t ns = db.longest_wait_ns;
	db.longest_wait_ns = 0;
	return db.waiting_since_ns ? u64_max(ns, sim_now_ns(w.sim) - db.waiting_since_ns) : ns;
}

void database_stop(void)
{
	for (db.is_stopping = true; db.is_running;)
		fiber_sleep(RETRY_NS);
}

void database_verify(const char *volume)
{
	assert(!db.is_running);
	db.volume = volume;
	db.machine = NULL; /* so that it connects again */
	for (uint64_t at = 0, seed; at < db.size_bytes; at += POOL_BLOCK_BYTES) {
		if (at % RUN_BYTES == 0) {
			db.offsets[0] = at;
			batch_run(NBD_CMD_READ, 1, RUN_BYTES);
		}
		if (!sim_block_seed(db.buffer + at % RUN_BYTES, &seed) || seed != seed_at(at))
			errx(1, "the block at %" PRIu64 " does not hold what was committed", at);
	}
}
