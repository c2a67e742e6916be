/*
 * lease_sim_test.c: hosts compete for one replicated volume on whole simulated nodes, which are killed, lose power and are
 * cut off, while the primary moves and the metastore loses requests and answers.
 *
 * No host ever gives up a device: each grant keeps trying to write, through every node, until the seed ends. The checks (V13):
 *
 *     no two grants have one generation
 *     no write that began after a later generation was admitted succeeds
 *     what a holder first read of an older generation never changes afterwards
 *     a holder whose node has been up and connected all along is never displaced
 *     when the faults end, a host can take the volume and write
 *
 * OXBOW_SEED=N runs one seed; OXBOW_SEEDS=N runs more than `make test` does.
 */
#include "base/test.h"
#include "doubles/nodes_double.h"

#define NODES	   3u
#define SEEDS	   24u
#define GRANTS_MAX 64u
#define SLOTS	   4u /* blocks; a generation writes its own, so that a successor hides no late write */
#define STORY_NS   (150 * NS_PER_S)
#define WORDS	   (POOL_BLOCK_BYTES / sizeof(uint64_t))

#define WRONG(format, ...)                                                                                   \
	test_fail(__FILE__, __LINE__, "OXBOW_SEED=%llu: " format, (unsigned long long)w.seed, ##__VA_ARGS__)

struct grant {
	struct uuid token; /* nil: no host has heard of this generation */
	uint32_t host;
	uint64_t writes, acknowledged;
	bool has_baseline;
	uint64_t baseline[SLOTS];
};

struct host {
	struct uuid claim;    /* nil: it is not asking */
	bool is_cut;	      /* from the other nodes and the metastore */
	bool is_idle;	      /* its devices make no connections */
	uint64_t troubled_ns; /* when its node was last down or cut off */
};

static struct story {
	struct grant grants[GRANTS_MAX]; /* by generation */
	struct host hosts[NODES];
	uint32_t admitted,
		granted;  /* the latest generation that has completed a request; that a host has heard of */
	uint32_t revoked; /* generations up to this one may have been revoked on request */
} story;

static struct totals {
	uint64_t displacements, refusals, writes;
} totals;

static const struct uuid volume_id = {{1, 1, 0, 0, 0, 0, 0x40, 0, 0x80}};

static uint32_t index_of(const struct machine *m)
{
	return (uint32_t)(m - w.machines);
}

static bool can_reach(uint32_t host, const struct machine *m)
{
	return host == index_of(m) || (!story.hosts[host].is_cut && !story.hosts[index_of(m)].is_cut);
}

/* ---- devices ------------------------------------------------------------------------------------------------------------- */

static int slots_check(struct engine *e, uint32_t generation)
{
	_Alignas(RT_IO_ALIGN) uint64_t blocks[SLOTS][WORDS];
	struct grant *g = &story.grants[generation];
	bool had_baseline = g->has_baseline;
	int err = engine_read(e, blocks, 0, sizeof(blocks));
	if (err)
		return err;
	for (uint32_t i = 0; i < SLOTS; i++) {
		uint64_t stamp = blocks[i][0];
		/* A read that was under way when a successor came may see anything from then on. */
		if (had_baseline && stamp >> 32 < generation && stamp != g->baseline[i] &&
		    story.granted == generation)
			WRONG("generation %llu wrote after generation %u was admitted",
			      (unsigned long long)(stamp >> 32), generation);
		if (!g->has_baseline)
			g->baseline[i] = stamp;
	}
	g->has_baseline = true;
	story.admitted = (uint32_t)u64_max(story.admitted, generation);
	return 0;
}

static int slot_write(struct engine *e, uint32_t generation)
{
	struct grant *g = &story.grants[generation];
	_Alignas(RT_IO_ALIGN) uint64_t block[WORDS] = {(uint64_t)generation << 32 | ++g->writes};
	uint32_t admitted = story.admitted;
	int err = engine_write(e, block, (uint64_t)(generation % SLOTS) * sizeof(block), sizeof(block),
			       VOL_FUA);
	if (!err && admitted > generation)
		WRONG("generation %u wrote although generation %u had been admitted", generation, admitted);
	g->acknowledged += !err;
	totals.writes += !err;
	return err;
}

struct connection {
	struct machine *m;
	uint32_t generation;
};

static void device_main(void *arg)
{
	const struct connection *c = arg;
	const struct grant *g = &story.grants[c->generation];
	for (;;) {
		struct engine *e;
		fiber_sleep(world_chance(NS_PER_S));
		if (story.hosts[g->host].is_idle || !can_reach(g->host, c->m) ||
		    engine_open_volume(c->m->engines, &volume_id, &e))
			continue;
		int err = engine_wait(e, rt_now_ns(c->m->rt) + NS_PER_S);
		if (!err)
			err = engine_admit(e, &(struct engine_client){.token = g->token});
		if (!err)
			err = slots_check(e, c->generation);
		while (!err && !story.hosts[g->host].is_idle && can_reach(g->host, c->m)) {
			err = world_chance(3) ? slot_write(e, c->generation) : slots_check(e, c->generation);
			fiber_sleep(world_chance(NS_PER_S / 4));
		}
		totals.refusals += err == OXE_REVOKED;
		engine_close(e);
	}
}

/* Connects every grant that there is, or will be, to this node. */
static void frontend_main(void *arg)
{
	struct machine *m = arg;
	struct connection connections[GRANTS_MAX] = {0};
	for (;; fiber_sleep(NS_PER_S / 10)) {
		for (uint32_t i = 1; i <= story.granted; i++) {
			if (connections[i].m || uuid_is_nil(&story.grants[i].token))
				continue;
			connections[i] = (struct connection){m, i};
			fiber_spawn_big(m->rt, "device", device_main, &connections[i]);
		}
	}
}

/* ---- asking -------------------------------------------------------------------------------------------------------------- */

static void grant_record(uint32_t host, const struct uuid *token)
{
	uint32_t generation = lease_token_generation(token);
	CHECK(generation < GRANTS_MAX);
	struct grant *g = &story.grants[generation];
	if (!uuid_is_nil(&g->token) && !uuid_equal(&g->token, token))
		WRONG("generation %u was granted twice", generation);
	const struct grant *before = &story.grants[generation - 1];
	if (uuid_is_nil(&g->token) && !uuid_is_nil(&before->token) && generation - 1 > story.revoked) {
		totals.displacements++;
		if (!story.hosts[before->host].troubled_ns && !w.has_faults)
			WRONG("generation %u was displaced although its node never failed", generation - 1);
	}
	g->token = *token;
	g->host = host;
	story.granted = (uint32_t)u64_max(story.granted, generation);
}

/* Every node is asked, as the API would pass the request on: only the primary may grant it. */
static void api_main(void *arg)
{
	struct machine *m = arg;
	for (;; fiber_sleep(world_chance(NS_PER_S / 2))) {
		uint32_t i = (uint32_t)world_chance(NODES);
		struct host *h = &story.hosts[i];
		const struct lease_request request = {.holder.claim = h->claim};
		struct lease_holder granted;
		struct node_why why;
		if (uuid_is_nil(&h->claim) || !w.machines[i].rt || !can_reach(i, m) ||
		    node_lease_acquire(m->node, &volume_id, machine_names[i], false, &request, &granted,
				       &why))
			continue;
		grant_record(i, &granted.token);
		h->claim = (struct uuid){0};
	}
}

static void revoke_main(void *arg)
{
	struct machine *m = arg;
	struct node_why why;
	story.revoked = UINT32_MAX; /* a request whose outcome is in doubt may take effect later */
	(void)!node_lease_release(m->node, &volume_id, LEASE_REVOKED, NULL, &why);
}

static void move_main(void *arg)
{
	struct machine *m = arg;
	struct node_volume *out = mem_alloc(sizeof(*out));
	struct node_why why;
	(void)!node_volume_move(m->node, "v", machine_names[index_of(m)], out, &why);
	free(out);
}

static void create_main(void *arg)
{
	struct machine *m = arg;
	struct node_volume *out = mem_alloc(sizeof(*out));
	const struct volume_spec spec = {.id = volume_id, .name = "v", .size_bytes = MiB, .lba_bytes = 4096};
	struct node_why why;
	bool created;
	CHECK_OK(manager_volume_create(m->manager, &(struct volume_wish){.replicas = NODES}, &spec, &created,
				       out, &why));
	free(out);
}

/* ---- the director -------------------------------------------------------------------------------------------------------- */

static void clients_start(struct machine *m)
{
	fiber_spawn_big(m->rt, "frontend", frontend_main, m);
	fiber_spawn_big(m->rt, "api", api_main, m);
}

/* Restarts what is due, and applies the cuts, also to a metastore client that was opened since. */
static void world_keep(void)
{
	sim_net_heal_all(w.sim);
	for (uint32_t i = 0; i < NODES; i++) {
		struct machine *m = &w.machines[i];
		struct host *h = &story.hosts[i];
		if (!m->rt || h->is_cut)
			h->troubled_ns = sim_now_ns(w.sim);
		if (!m->rt && m->restart_ns <= sim_now_ns(w.sim)) {
			machine_start(m);
			clients_start(m);
		}
		machine_faults_set(m);
		if (m->meta)
			meta_memory_faults(m->meta)->cut = h->is_cut;
		for (uint32_t other = 0; other < NODES; other++)
			if (!can_reach(i, &w.machines[other]))
				sim_net_cut(w.sim, m->sim_node, w.machines[other].sim_node);
	}
}

static void time_pass(uint64_t for_ns)
{
	for (uint64_t until_ns = sim_now_ns(w.sim) + for_ns; sim_now_ns(w.sim) < until_ns;
	     fiber_sleep(NS_PER_S / 4))
		world_keep();
}

static void host_ask(uint32_t i)
{
	if (uuid_is_nil(&story.hosts[i].claim))
		story.hosts[i].claim = rt_random_uuid(rt_current());
}

static void event_draw(void)
{
	/* Half of what happens is aimed at the holder. */
	uint32_t i = world_chance(2) ? story.grants[story.granted].host : (uint32_t)world_chance(NODES);
	struct machine *m = &w.machines[i];
	struct host *h = &story.hosts[i];
	uint64_t away_ns = world_chance(4 * FAIL_OVER_NS);
	host_ask((uint32_t)world_chance(NODES));
	switch (world_chance(7)) {
	case 0:
		machine_kill(m, away_ns);
		break;
	case 1:
		machine_power_cut(m, away_ns);
		break;
	case 2:
	case 3:
		for (uint32_t other = 0; other < NODES; other++)
			story.hosts[other].is_cut = other == i && !h->is_cut;
		break;
	case 4:
		h->is_idle = !h->is_idle;
		break;
	case 5:
		if (m->rt && w.seed % 4 >= 2)
			fiber_spawn_big(m->rt, "revoke", revoke_main, m);
		break;
	default:
		if (m->rt)
			fiber_spawn_big(m->rt, "move", move_main, m);
	}
}

static void director_main(void *arg)
{
	(void)arg;
	fiber_sleep(10 * NS_PER_S);
	rt_call(w.machines[0].rt, create_main, &w.machines[0]);
	w.has_faults = w.seed % 2;
	for (uint32_t i = 0; i < NODES; i++) {
		*sim_disk_faults(sim_disk_find(w.machines[i].sim_node, "/dev/sda")) =
			(struct sim_disk_faults){
				.latency_max_ns = 5 * NS_PER_MS, .stall_one_in = 40, .stall_ns = NS_PER_S};
		clients_start(&w.machines[i]);
		host_ask(i);
	}
	for (uint64_t until_ns = sim_now_ns(w.sim) + STORY_NS; sim_now_ns(w.sim) < until_ns;) {
		time_pass(world_chance(2 * FAIL_OVER_NS));
		event_draw();
	}

	for (uint32_t i = 0; i < NODES; i++)
		story.hosts[i].is_cut = story.hosts[i].is_idle = false;
	story.revoked = UINT32_MAX;
	w.has_faults = false;
	time_pass(10 * FAIL_OVER_NS);
	uint32_t before = story.granted;
	rt_call(w.machines[0].rt, revoke_main, &w.machines[0]);
	host_ask(0);
	time_pass(2 * FAIL_OVER_NS);
	if (story.granted == before || !story.grants[story.granted].acknowledged)
		WRONG("no host could take the volume and write after the faults had ended");
	w.is_done = true;
}

static void seed_run(uint64_t seed)
{
	story = (struct story){0};
	struct sim_node *director = world_begin(seed, NODES);
	fiber_spawn_big(sim_node_rt(director), "director", director_main, NULL);
	world_end(director);
}

TEST(no_write_of_a_revoked_host_is_applied_after_its_successor_was_admitted)
{
	const char *one = getenv("OXBOW_SEED"), *many = getenv("OXBOW_SEEDS");
	if (one) {
		seed_run(strtoull(one, NULL, 10));
		return;
	}
	for (uint64_t seed = 1; seed <= (many ? strtoull(many, NULL, 10) : SEEDS); seed += test_sweep_step())
		seed_run(seed);
	printf("%llu writes, %llu displacements, %llu refusals of revoked devices\n",
	       (unsigned long long)totals.writes, (unsigned long long)totals.displacements,
	       (unsigned long long)totals.refusals);
	CHECK(totals.writes && totals.refusals && (totals.displacements || test_sweep_step() > 1));
}
