/*
 * sites_clients.c: each volume has a client at each site, who keeps trying it, whatever the operator has said.
 *
 * A visit opens the volume in a node's process, reads it, writes one block and leaves. So no write outlives its visit, and the model sees what a
 * promotion has brought before anything is written over it. --nodes tests the frontends.
 */
#include "sim/sites/sites_private.h"

constexpr size_t BLOCK_BYTES = 4096;
constexpr size_t BLOCK_WORDS = BLOCK_BYTES / sizeof(uint64_t);

struct visit {
	const struct volume *volume;
	const char *id;
	struct copy *copy; /* nullptr: it is no business of the model's */
	bool writes, is_of_stranger;

	const struct machine *machine;
	uint32_t state; /* NO_STATE: it was not served */
	bool is_over;
	struct waitq over;
};

static int engine_use(struct visit *visit, struct engine *e)
{
	alignas(RT_IO_ALIGN) uint64_t words[BLOCK_WORDS];
	uint64_t cells[CELLS];
	struct copy *c = visit->copy;
	int err = engine_wait(e, rt_now_ns(rt_current()) + NS_PER_S);
	if (!err && visit->is_of_stranger)
		err = engine_admit(
			e, &(struct engine_client){
				   .host = {.is_set = true, .is_anonymous = true, .id = ++net.serial}});
	/* Or a power cut could take back what it has read. */
	if (!err && c && c->in_doubt != NO_STATE)
		err = engine_flush(e);
	for (uint32_t cell = 0; !err && cell < CELLS; cell++) {
		err = engine_read(e, words, cell * CELL_STRIDE_BYTES, BLOCK_BYTES);
		cells[cell] = memcmp(words, words + 1, BLOCK_BYTES - sizeof(*words)) ? UINT64_MAX : *words;
	}
	if (err)
		return err;
	visit->state = model_state_of(visit->volume, cells, c ? c->site->name : visit->id);
	if (c)
		model_served(c, visit->state);
	if (!c || !visit->writes)
		return 0;
	const uint32_t cell = (uint32_t)world_chance(CELLS), number = model_write_begin(c, cell);
	for (size_t i = 0; i < BLOCK_WORDS; i++)
		words[i] = number;
	if ((err = engine_write(e, words, cell * CELL_STRIDE_BYTES, BLOCK_BYTES, 0)) ||
	    (err = engine_flush(e)))
		return err;
	model_write_acknowledged(c);
	return 0;
}

static void visit_main(void *arg)
{
	struct visit *visit = arg;
	struct engine *e;
	struct uuid id;
	if (uuid_parse(visit->id, &id) == 0 && engine_open_id(visit->machine->engines, &id, &e) == 0) {
		(void)engine_use(visit, e);
		engine_close(e);
	}
	visit->is_over = true;
	waitq_wake_all(&visit->over);
}

static uint32_t site_visit(const struct site *site, struct visit visit)
{
	visit.state = NO_STATE;
	waitq_init(&visit.over);
	for (const struct machine *m = site->machines;
	     m < site->machines + site->machine_count && visit.state == NO_STATE; m++) {
		const uint64_t starts = m->starts;
		if (!m->rt || !m->is_ready)
			continue;
		visit.machine = m;
		visit.is_over = false;
		fiber_spawn_big(m->rt, "client", visit_main, &visit);
		while (!visit.is_over && m->rt && m->starts == starts)
			waitq_wait_until(&visit.over, now_ns() + NS_PER_S);
	}
	return visit.state;
}

static void visit_await(const struct copy *c)
{
	for (const uint64_t since_ns = now_ns(); c->is_visited;)
		if (!patience_lasts(since_ns))
			breach("ends", "a request to %s at site %s hangs", c->volume->label, c->site->name);
}

bool client_visit(struct copy *c, bool writes)
{
	visit_await(c);
	c->is_visited = true;
	const uint32_t state = site_visit(c->site, (struct visit){c->volume, c->volume->id, c, writes});
	c->is_visited = false;
	return state != NO_STATE;
}

void client_detach(struct copy *c)
{
	c->is_detached = true;
	visit_await(c);
}

static void client_main(void *copy)
{
	struct copy *c = copy;
	while (c->volume->exists) {
		if (!c->is_detached && !c->is_visited)
			client_visit(c, !c->volume->is_still && (!c->volume->is_idle || !world_chance(30)));
		/* It hurries during an order, whose steps are short. */
		fiber_sleep(world_chance(c->service == UNSURE && net.order_count && world_chance(8)
						 ? NS_PER_S / 10
						 : 4 * NS_PER_S));
	}
}

void client_start(struct copy *c)
{
	fiber_spawn_big(rt_current(), "client", client_main, c);
}

bool stranger_is_admitted(const struct copy *c)
{
	return site_visit(c->site, (struct visit){c->volume, c->volume->id, .is_of_stranger = true}) !=
	       NO_STATE;
}

uint32_t export_state_now(const struct site *site, const struct volume *v, const char *id)
{
	return site_visit(site, (struct visit){v, id});
}

uint32_t export_state(const struct site *site, const struct volume *v, const char *id)
{
	uint32_t state;
	for (const uint64_t since_ns = now_ns(); (state = export_state_now(site, v, id)) == NO_STATE;)
		if (!patience_lasts(since_ns))
			breach("done", "site %s does not serve %s, which it made from %s", site->name, id,
			       v->label);
	return state;
}
