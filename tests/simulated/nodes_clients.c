/* nodes_clients.c: see nodes_clients.h. Each machine counts upwards in a block of its own, and everybody reads all of them. */
#include "nodes_clients.h"

#include "base/test.h"

#include <stdio.h>

#define WORDS	(POOL_BLOCK_BYTES / sizeof(uint64_t))
#define REST_NS NS_PER_S	/* between visits, at most; */
#define IDLE_NS (60 * NS_PER_S) /* now and then for as long as it takes a volume to be idle */

struct counts {
	uint64_t of[MACHINES];
};

struct snapshot {
	struct uuid id; /* nil: there is none that is sure to be there */
	struct counts least, most;
};

static struct ledger {
	char name[8];
	struct counts asked, acknowledged;
	struct snapshot snapshot;
	uint64_t size_bytes, visits;
} ledgers[NODES_VOLUMES];

static struct client {
	struct machine *m;
	struct ledger *l;
} clients[MACHINES][NODES_VOLUMES];

static bool is_over;

#define WRONG(c, format, ...)                                                                                \
	test_fail(__FILE__, __LINE__, "OXBOW_SEED=%llu: %s on node %s: " format, (unsigned long long)w.seed, \
		  (c)->l->name, machine_names[(c)->m - w.machines], ##__VA_ARGS__)

static bool went_well(const struct client *c, int err)
{
	if (err && !engine_is_lost(err) && !(err == OXE_IO && w.disks_fail))
		WRONG(c, "a client is told %s", err_text(err));
	return !err;
}

/* ---- data ---------------------------------------------------------------------------------------------------------------------- */

static int counts_read(struct engine *e, struct counts *out)
{
	_Alignas(RT_IO_ALIGN) uint64_t blocks[MACHINES][WORDS];
	int err = engine_read(e, blocks, 0, sizeof(blocks));
	for (uint32_t i = 0; !err && i < MACHINES; i++)
		out->of[i] = blocks[i][0];
	return err;
}

static void counts_check(const struct client *c, const char *what, const struct counts *found,
			 const struct counts *least, const struct counts *most)
{
	for (uint32_t i = 0; i < MACHINES; i++)
		if (found->of[i] < least->of[i] || found->of[i] > most->of[i])
			WRONG(c, "block %u of the %s has %llu, and not %llu to %llu", i, what,
			      (unsigned long long)found->of[i], (unsigned long long)least->of[i],
			      (unsigned long long)most->of[i]);
}

static bool head_check(const struct client *c, struct engine *e)
{
	struct counts found, least = c->l->acknowledged;
	uint64_t size_bytes = c->l->size_bytes;
	if (!went_well(c, counts_read(e, &found)))
		return false;
	counts_check(c, "head", &found, &least, &c->l->asked);
	if (engine_info(e)->size_bytes < size_bytes)
		WRONG(c, "it has shrunk");
	return true;
}

/* Durably, by one way or the other: machines lose their power. */
static bool count_write(const struct client *c, struct engine *e)
{
	size_t own = (size_t)(c->m - w.machines);
	_Alignas(RT_IO_ALIGN) const uint64_t block[WORDS] = {++c->l->asked.of[own]};
	bool flushes = world_chance(2);
	if (!went_well(c,
		       engine_write(e, block, own * sizeof(block), sizeof(block), flushes ? 0 : VOL_FUA)) ||
	    (flushes && !went_well(c, engine_flush(e))))
		return false;
	c->l->acknowledged.of[own] = block[0];
	return true;
}

/* ---- snapshots, clones, growth---------------------------------------------------------------------------------------------------- */

/* `id` was there before this node last answered a read. */
static void snapshot_check(const struct client *c, const struct uuid *id, struct engine *head)
{
	struct snapshot *s = &c->l->snapshot;
	struct counts found;
	struct engine *e;
	int err = engine_open_id(c->m->engines, id, &e);
	if (!err) {
		err = counts_read(e, &found);
		engine_close(e);
	}
	if ((err && !head_check(c, head)) || !uuid_equal(id, &s->id) || !went_well(c, err))
		return;
	counts_check(c, "snapshot", &found, &s->least, &s->most);
	s->least = s->most = found;
}

static void snapshot_replace(const struct client *c)
{
	char name[UUID_TEXT_LEN + 1];
	struct node_snapshot out;
	struct node_why why;
	uint64_t pause_ns;
	bool created;
	struct snapshot s = {.id = rt_random_uuid(c->m->rt), .least = c->l->acknowledged};
	if (node_snapshot_create(c->m->node, c->l->name, &s.id, uuid_format(&s.id, name), &created, &pause_ns,
				 &out, &why))
		return;
	s.most = c->l->asked;
	uuid_format(&c->l->snapshot.id, name);
	c->l->snapshot = s;
	(void)!node_snapshot_delete(c->m->node, name, &why);
}

static void clone_replace(const struct client *c)
{
	char from[UUID_TEXT_LEN + 1];
	struct node_volume out;
	struct node_why why;
	struct counts found;
	struct engine *e;
	bool created;
	const struct snapshot s = c->l->snapshot;
	const struct volume_spec spec = {.id = rt_random_uuid(c->m->rt), .name = {'c', c->l->name[1]}};
	(void)!node_volume_delete(c->m->node, spec.name, &why);
	if (node_volume_clone(c->m->node, uuid_format(&s.id, from), &spec, world_chance(4) == 0, &created,
			      &out, &why) ||
	    engine_open_volume(c->m->engines, &spec.id, &e))
		return;
	if (went_well(c, counts_read(e, &found)))
		counts_check(c, "clone", &found, &s.least, &s.most);
	engine_close(e);
}

static void grow(const struct client *c, struct engine *e)
{
	struct node_volume out;
	struct node_why why;
	uint64_t size_bytes = engine_info(e)->size_bytes + POOL_BLOCK_BYTES;
	if (node_volume_change(c->m->node, c->l->name, NULL, size_bytes, &out, &why) == 0)
		c->l->size_bytes = u64_max(c->l->size_bytes, size_bytes);
}

/* ---- a client -------------------------------------------------------------------------------------------------------------------- */

static void visit(const struct client *c, struct engine *e)
{
	struct uuid snapshot_id = c->l->snapshot.id;
	if (!head_check(c, e) || !count_write(c, e))
		return;
	if (!uuid_is_nil(&snapshot_id))
		snapshot_check(c, &snapshot_id, e);
	if (world_chance(8) == 0)
		snapshot_replace(c);
	if (world_chance(16) == 0)
		clone_replace(c);
	if (world_chance(32) == 0)
		grow(c, e);
	c->l->visits++;
}

static void client_main(void *arg)
{
	const struct client *c = arg;
	struct engine *e;
	for (; !is_over; fiber_sleep(world_chance(world_chance(64) ? REST_NS : IDLE_NS))) {
		if (engine_open(c->m->engines, c->l->name, &e))
			continue;
		visit(c, e);
		engine_close(e);
	}
}

void nodes_clients_reset(void)
{
	is_over = false;
	for (uint32_t i = 0; i < NODES_VOLUMES; i++)
		ledgers[i] = (struct ledger){.name = {'v', (char)('0' + i)}};
}

void nodes_clients_start(struct machine *m)
{
	for (uint32_t i = 0; i < NODES_VOLUMES; i++) {
		struct client *c = &clients[m - w.machines][i];
		*c = (struct client){m, &ledgers[i]};
		fiber_spawn_big(m->rt, "client", client_main, c);
	}
}

void nodes_clients_finish(void)
{
	for (struct ledger *l = ledgers; l < ledgers + NODES_VOLUMES; l++)
		for (uint64_t before = l->visits; l->visits < before + 2;)
			fiber_sleep(REST_NS);
	is_over = true;
}
