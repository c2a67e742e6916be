/*
 * nodes_sim_test.c: whole nodes under a seed: pools on simulated disks, copies over the simulated network, the metastore in memory with
 * answers that are lost or late, and on each node a manager. Machines are killed, stand still or lose their power, for a moment or for long, and are cut off from the metastore
 * and from each other; disks are slow or fail; nodes are drained and used again, pools evacuated, volumes moved and given other wishes; and clients check all the while what
 * they were promised (nodes_clients.h). Then all of that stops, and
 *
 *     every volume is served, with as many members as are wanted, apart from each other, and nowhere where they should not be
 *     what was written to it at the start is there
 *     the record does not change any more: nothing is done again and again
 *     and it has not changed more often than there were reasons to: the crash-loop detector
 *     with every volume deleted, nothing is left in any pool or on record
 *
 * OXBOW_SEED=N runs one seed (of the test `whatever`), OXBOW_TELL=1 prints what the nodes log.
 */
#include "base/log.h"
#include "base/test.h"
#include "control/context/node_impl.h"
#include "control/node/node.h"
#include "nodes_clients.h"

#include <stdio.h>

#define SEEDS	     12u
#define VOLUMES	     NODES_VOLUMES
#define PLAIN	     2u /* of them begin as volumes of one pool */
#define VOLUME_BYTES (1 * MiB)
#define STEPS	     60u
#define PEACE_NS     (300 * NS_PER_S) /* within which all must be as it was asked */
#define QUIET_NS     (60 * NS_PER_S)  /* for which nothing may change then */
#define CHANGES_MAX  4u		      /* by managers, for each disturbance */

static struct uuid volumes[VOLUMES];
static uint32_t wanted[VOLUMES];

/* ---- what people ask of any node that runs -------------------------------------------------------------------------------------- */

static struct machine *any_machine(void)
{
	for (uint32_t i = (uint32_t)world_chance(MACHINES), k = 0; k < MACHINES; k++) {
		struct machine *m = &w.machines[(i + k) % MACHINES];
		if (m->rt && m->is_ready)
			return m;
	}
	return NULL;
}

struct ask {
	struct machine *m;
	uint32_t volume, number;
	const char *text;
	int err;
};

static void ask_create(void *arg)
{
	struct ask *a = arg;
	struct node_volume *out = mem_alloc(sizeof(*out));
	struct node_why why = {""};
	bool created;
	const struct volume_wish wish = {.replicas = wanted[a->volume]};
	struct volume_spec spec = {.id = volumes[a->volume],
				   .size_bytes = NODES_CLIENTS_BYTES + VOLUME_BYTES,
				   .lba_bytes = 4096};
	snprintf(spec.name, sizeof(spec.name), "v%u", a->volume);
	a->err = a->volume < PLAIN ? node_volume_create(a->m->node, "", &spec, &created, out, &why)
				   : manager_volume_create(a->m->manager, &wish, &spec, &created, out, &why);
	free(out);
}

static void ask_replicas(void *arg)
{
	struct ask *a = arg;
	struct node_volume *out = mem_alloc(sizeof(*out));
	struct node_why why;
	char id[UUID_TEXT_LEN + 1];
	const struct volume_wish wish = {.replicas = a->number,
					 .locality = (enum wish_locality)world_chance(3)};
	a->err = node_volume_wish_set(a->m->node, uuid_format(&volumes[a->volume], id), &wish, out, &why);
	free(out);
}

static void ask_move(void *arg)
{
	struct ask *a = arg;
	struct node_volume *out = mem_alloc(sizeof(*out));
	struct node_why why;
	char id[UUID_TEXT_LEN + 1];
	a->err = node_volume_move(a->m->node, uuid_format(&volumes[a->volume], id), a->text, out, &why);
	free(out);
}

/* In a fiber of its own: it may wait for a machine that only the director can start. */
static void remove_main(void *arg)
{
	struct ask a = *(struct ask *)arg;
	struct node_volume out;
	struct node_why why;
	char id[UUID_TEXT_LEN + 1];
	free(arg);
	(void)!node_copy_forget(a.m->node, uuid_format(&volumes[a.volume], id), a.text, &out, &why);
}

/* Every node is asked; the primary does it. */
static void remove_everywhere(struct ask a)
{
	for (uint32_t i = 0; i < MACHINES; i++) {
		a.m = &w.machines[i];
		if (!a.m->rt || !a.m->is_ready)
			continue;
		struct ask *own = mem_alloc(sizeof(*own));
		*own = a;
		fiber_spawn_big(a.m->rt, "remove", remove_main, own);
	}
}

/* A replica in the named pool, or another in its place. */
static void ask_place(void *arg)
{
	struct ask *a = arg;
	struct node_volume *out = mem_alloc(sizeof(*out));
	struct node_why why;
	char id[UUID_TEXT_LEN + 1];
	uuid_format(&volumes[a->volume], id);
	if (a->number || a->volume < PLAIN)
		a->err = manager_copy_move(a->m->manager, id, a->text, NULL, out, &why);
	else
		a->err = manager_copy_add(a->m->manager, id, a->text, out, &why);
	free(out);
}

/* So that copies are being filled for long enough to be met by a fault. */
static void ask_rate(void *arg)
{
	struct ask *a = arg;
	struct node_why why;
	a->err = node_job_rate_set(a->m->node, a->number * 64 * KiB, &why);
}

static void ask_duty(void *arg)
{
	struct ask *a = arg;
	struct node_info out;
	struct node_why why;
	a->err = node_duty_set(a->m->node, a->text, (enum node_duty)a->number, &out, &why);
}

static void ask_evacuate(void *arg)
{
	struct ask *a = arg;
	struct node_pool_record out;
	struct node_why why;
	const bool is_evacuating = a->number;
	a->err = node_pool_wish_set(a->m->node, a->text, NULL, &is_evacuating, &out, &why);
}

static int ask(void (*fn)(void *arg), struct ask a)
{
	a.m = any_machine();
	if (!a.m)
		return OXE_NOTREADY;
	rt_call(a.m->rt, fn, &a);
	return a.err;
}

/* Until it is so: people do not give up. */
static void ask_until(void (*fn)(void *arg), struct ask a)
{
	while (ask(fn, a))
		fiber_sleep(100 * NS_PER_MS);
}

/* ---- data ----------------------------------------------------------------------------------------------------------------------------- */

static void pattern(uint32_t volume, uint8_t *data)
{
	for (size_t i = 0; i < VOLUME_BYTES; i++)
		data[i] = (uint8_t)(i / 4096 * 7 + volume + i % 251);
}

/* On whichever node serves it. */
static void data_ask(void *arg)
{
	struct ask *a = arg;
	struct engine *e;
	uint8_t *data = mem_alloc_aligned(RT_IO_ALIGN, VOLUME_BYTES),
		*right = mem_alloc_aligned(RT_IO_ALIGN, VOLUME_BYTES);
	pattern(a->volume, right);
	a->err = engine_open_volume(a->m->engines, &volumes[a->volume], &e);
	if (!a->err) {
		a->err = a->number ? engine_write(e, right, NODES_CLIENTS_BYTES, VOLUME_BYTES, VOL_FUA)
				   : engine_read(e, data, NODES_CLIENTS_BYTES, VOLUME_BYTES);
		engine_close(e);
	}
	if (!a->err && !a->number && memcmp(data, right, VOLUME_BYTES) != 0)
		test_fail(__FILE__, __LINE__, "seed %llu: volume %u does not hold what was written",
			  (unsigned long long)w.seed, a->volume);
	free(data);
	free(right);
}

static void data_everywhere(bool write)
{
	for (uint32_t i = 0; i < VOLUMES; i++) {
		struct ask a = {.volume = i, .number = write, .err = OXE_NOENT};
		while (a.err) {
			for (uint32_t k = 0; k < MACHINES && a.err; k++) {
				a.m = &w.machines[k];
				if (a.m->rt)
					rt_call(a.m->rt, data_ask, &a);
			}
			if (a.err)
				fiber_sleep(100 * NS_PER_MS);
		}
	}
}

/* ---- what goes wrong -------------------------------------------------------------------------------------------------------------------- */

static void machines_back(bool all)
{
	for (uint32_t i = 0; i < MACHINES; i++) {
		struct machine *m = &w.machines[i];
		if (m->rt || (!all && sim_now_ns(w.sim) < m->restart_ns))
			continue;
		machine_start(m);
		nodes_clients_start(m);
	}
}

/* Not the last two: of a volume with one copy nothing else is to be expected than that it waits. */
static struct machine *victim(void)
{
	uint32_t up = 0;
	for (uint32_t i = 0; i < MACHINES; i++)
		up += w.machines[i].rt != NULL;
	return up > 3 ? &w.machines[world_chance(MACHINES)] : NULL;
}

/* Most of the time nothing is going on: half of all harm waits for a change of the record, and comes in the middle of what that began. */
static struct machine *victim_aimed(void)
{
	uint64_t revision = meta_memory_revision(w.store), until_ns = sim_now_ns(w.sim) + 4 * NS_PER_S;
	while (meta_memory_revision(w.store) == revision && sim_now_ns(w.sim) < until_ns)
		fiber_sleep(NS_PER_MS);
	fiber_sleep(world_chance(40 * NS_PER_MS));
	return victim();
}

static void freeze(void *node)
{
	if (sim_node_rt(node))
		sim_node_pause(node);
}

static void thaw(void *node)
{
	sim_node_resume(node);
}

static void disk_mend(void *node)
{
	struct sim_disk_faults *f = sim_disk_faults(sim_disk_find(node, "/dev/sda"));
	f->read_error_one_in = f->write_error_one_in = f->flush_error_one_in = f->stall_one_in = 0;
}

/* It is slow; or its cable is loose, and all that it holds is there again afterwards. */
static void disk_harm(struct sim_node *node, uint64_t for_ns)
{
	struct sim_disk_faults *f = sim_disk_faults(sim_disk_find(node, "/dev/sda"));
	f->stall_ns = world_chance(10 * NS_PER_S);
	if (w.disks_fail)
		f->read_error_one_in = f->write_error_one_in = f->flush_error_one_in = 1;
	else
		f->stall_one_in = 20;
	sim_at(w.sim, sim_now_ns(w.sim) + for_ns, disk_mend, node);
}

static void harm(void)
{
	struct machine *m = world_chance(2) ? victim() : victim_aimed(),
		       *other = &w.machines[world_chance(MACHINES)];
	uint64_t for_ns = world_chance(world_chance(3) ? 2 * NS_PER_S : 2 * REPLACE_NS);
	switch (m ? world_chance(13) : 0) {
	case 0:
		sim_net_heal_all(w.sim);
		break;
	case 1 ... 2:
		machine_kill(m, for_ns);
		break;
	case 3 ... 4:
		machine_power_cut(m, for_ns);
		break;
	case 5 ... 6:
		sim_net_cut(w.sim, m->sim_node, other->sim_node);
		break;
	case 7:
		if (m->meta)
			meta_memory_faults(m->meta)->cut = true;
		break;
	case 8 ... 9:
		sim_at(w.sim, sim_now_ns(w.sim), freeze, m->sim_node);
		sim_at(w.sim, sim_now_ns(w.sim) + for_ns, thaw, m->sim_node);
		break;
	case 10 ... 11:
		disk_harm(m->sim_node, for_ns);
		break;
	default:
		meta_memory_outage(w.store, world_chance(10 * NS_PER_S));
	}
}

static void order(void)
{
	static const struct {
		void (*fn)(void *arg);
		uint32_t least, choices; /* of its number */
	} orders[] = {{ask_duty, 0, 3},	    {ask_evacuate, 0, 2}, {ask_replicas, 1, 3},
		      {ask_replicas, 1, 3}, {ask_move, 0, 1},	  {ask_rate, 0, 3},
		      {ask_place, 0, 2},    {NULL, 0, 1},	  {NULL, 0, 1}};
	size_t i = world_chance(ARRAY_COUNT(orders));
	struct ask a = {.text = machine_names[world_chance(MACHINES)]};
	a.volume = (uint32_t)world_chance(VOLUMES);
	a.number = orders[i].least + (uint32_t)world_chance(orders[i].choices);
	if (orders[i].fn)
		(void)!ask(orders[i].fn, a);
	else
		remove_everywhere(a);
}

/* Two of five are to be left alone: there is room for three copies. */
static void peace(void)
{
	w.has_faults = false;
	machines_back(true);
	sim_net_heal_all(w.sim);
	for (uint32_t i = 0; i < MACHINES; i++)
		machine_faults_set(&w.machines[i]);
	fiber_sleep(2 *
		    REPLACE_NS); /* nobody stands still any more; what was in doubt arrives, or never will */
	for (uint32_t i = 0; i < MACHINES; i++) {
		ask_until(ask_duty, (struct ask){.text = machine_names[i],
						 .number = i == 0 ? DUTY_DRAINING : DUTY_SERVES});
		rt_call(w.machines[i].rt, ask_rate, &(struct ask){.m = &w.machines[i]});
		ask_until(ask_evacuate, (struct ask){.text = machine_names[i], .number = i == 1});
	}
	for (uint32_t i = 0; i < VOLUMES; i++) {
		wanted[i] = 1 + (uint32_t)world_chance(3);
		ask_until(ask_replicas, (struct ask){.volume = i, .number = wanted[i]});
	}
}

/* ---- what must be so then ------------------------------------------------------------------------------------------------------------------ */

/* NULL: it is as it was asked. */
static const char *wrong_with(const struct facts *f, uint32_t volume)
{
	const struct fact_volume *v = facts_volume(f, &volumes[volume]);
	const struct fact_view *view = facts_view(f, &volumes[volume]);
	if (!v || !view)
		return "is not on record";
	const struct fact_node *home = facts_node(f, &v->home_id);
	if (!home || home->duty == DUTY_DRAINING)
		return "is served by a node that is being drained";
	if (view->count != wanted[volume])
		return "has another number of copies";
	for (uint32_t i = 0; i < view->count; i++) {
		const struct fact_pool *p = facts_pool(f, &view->pools[i]);
		const struct fact_node *n = p ? facts_node(f, &p->node_id) : NULL;
		if (view->roles[i] != VIEW_MEMBER)
			return "has a copy that is no member";
		if (!n || n->duty == DUTY_DRAINING || p->is_evacuating)
			return "has a copy where none should be"; /* and a node has one pool */
	}
	return NULL;
}

static const char *wrong_with_any(uint32_t *volume)
{
	const struct facts *f = node_facts(w.machines[2].node);
	const char *wrong = f ? NULL : "is not known";
	for (*volume = 0; f && *volume < VOLUMES; ++*volume) {
		wrong = wrong_with(f, *volume);
		if (wrong)
			break;
	}
	return wrong;
}

/* For people: what is on record, and what its home's manager thinks. */
static void volume_print(uint32_t volume)
{
	static const char *const roles[] = {"", "member", "joining", "absent"};
	const struct facts *f = node_facts(w.machines[2].node);
	const struct fact_volume *v = facts_volume(f, &volumes[volume]);
	const struct fact_view *view = facts_view(f, &volumes[volume]);
	struct node_condition c;
	char *value = v ? fact_volume_value(v) : mem_strdup("no record");
	printf("   %s\n", value);
	free(value);
	for (uint32_t i = 0; view && i < view->count; i++)
		printf("   %s: %s\n", facts_pool(f, &view->pools[i])->name, roles[view->roles[i]]);
	if (manager_condition(w.machines[2].manager, &volumes[volume], &c))
		printf("   %s\n", c.message);
}

/* No decision is taken twice in a row: it had no effect then. */
static void nothing_is_repeated(void)
{
	for (uint32_t i = 0; i < VOLUMES; i++) {
		const struct fact_volume *v = facts_volume(node_facts(w.machines[2].node), &volumes[i]);
		for (uint32_t k = 1; k < v->deed_count; k++) {
			const struct fact_deed *a = &v->deeds[k - 1], *b = &v->deeds[k];
			CHECK(a->kind == DEED_HOME_ASKED || a->kind == DEED_COPY_ADDED ||
			      a->kind != b->kind || !uuid_equal(&a->id, &b->id));
		}
	}
}

static uint64_t changes(void)
{
	uint64_t sum = 0;
	for (uint32_t i = 0; i < MACHINES; i++) {
		struct manager_stats stats;
		manager_stats(w.machines[i].manager, &stats);
		sum += w.machines[i].changes + stats.changes;
	}
	return sum;
}

static void all_is_well(void)
{
	uint32_t volume;
	const char *wrong;
	uint64_t began_ns = sim_now_ns(w.sim);
	while ((wrong = wrong_with_any(&volume))) {
		if (sim_now_ns(w.sim) > began_ns + PEACE_NS) {
			volume_print(volume);
			fflush(stdout);
			test_fail(__FILE__, __LINE__, "seed %llu: volume %u %s, after %llu s of peace",
				  (unsigned long long)w.seed, volume, wrong,
				  (unsigned long long)(PEACE_NS / NS_PER_S));
			return;
		}
		fiber_sleep(100 * NS_PER_MS);
	}
	printf("   seed %llu: as it was asked after %.1f s of peace, %llu changes\n",
	       (unsigned long long)w.seed, (double)(sim_now_ns(w.sim) - began_ns) / NS_PER_S,
	       (unsigned long long)changes());
	CHECK(changes() <= (uint64_t)CHANGES_MAX * STEPS);
	nothing_is_repeated();
}

/* Copies that are none any more are taken off the record, and then nothing is left to be written. One that a machine had open when its power went
 * goes when that connection has timed out, and a clone's next copy there waits for that. */
static void all_is_quiet(void)
{
	const struct facts *f = node_facts(w.machines[2].node);
	for (uint64_t waited_ns = 0; !list_empty(&f->reaps) || !list_empty(&f->arriving);
	     waited_ns += NS_PER_S) {
		CHECK(waited_ns < PEACE_NS);
		fiber_sleep(NS_PER_S);
	}
	fiber_sleep(20 * NS_PER_S);
	uint64_t revision = meta_memory_revision(w.store);
	fiber_sleep(QUIET_NS);
	if (meta_memory_revision(w.store) != revision)
		test_fail(__FILE__, __LINE__,
			  "seed %llu: the record changed %llu times while nothing was asked",
			  (unsigned long long)w.seed,
			  (unsigned long long)(meta_memory_revision(w.store) - revision));
}

/* Those of other homes are refused, and so are those whose clients may still come back. */
static void ask_delete_all(void *arg)
{
	struct ask *a = arg;
	struct node_why why;
	struct uuid *ids;
	size_t count;
	char text[UUID_TEXT_LEN + 1];
	CHECK_OK(node_volume_ids(a->m->node, "", &ids, &count, &why));
	for (size_t i = 0; i < count; i++)
		(void)!node_volume_delete(a->m->node, uuid_format(&ids[i], text), &why);
	free(ids);
}

static bool is_empty(const struct machine *m)
{
	struct pool_stats stats;
	const struct facts *f = node_facts(m->node);
	pool_stats(list_first(&m->node->pools->list, struct node_pool, link)->pool, &stats);
	return !stats.layer_count && !stats.data_bytes && list_empty(&f->volumes) && list_empty(&f->views) &&
	       list_empty(&f->reaps);
}

static void nothing_is_left(void)
{
	uint64_t until_ns = sim_now_ns(w.sim) + PEACE_NS;
	for (uint32_t i = 0; i < MACHINES; i++) {
		while (!is_empty(&w.machines[i])) {
			if (sim_now_ns(w.sim) > until_ns)
				test_fail(__FILE__, __LINE__,
					  "seed %llu: all is deleted, and node %s has something left",
					  (unsigned long long)w.seed, machine_names[i]);
			(void)!ask(ask_delete_all, (struct ask){0});
			fiber_sleep(NS_PER_S);
		}
	}
}

/* ---- one seed ----------------------------------------------------------------------------------------------------------------------------- */

static void director_main(void *arg)
{
	(void)arg;
	fiber_sleep(5 * NS_PER_S);
	for (uint32_t i = 0; i < VOLUMES; i++)
		ask_until(ask_create, (struct ask){.volume = i});
	data_everywhere(true);
	w.has_faults = true;
	w.disks_fail = w.seed % 2;
	nodes_clients_reset();
	for (uint32_t i = 0; i < MACHINES; i++) {
		machine_faults_set(&w.machines[i]);
		nodes_clients_start(&w.machines[i]);
	}
	for (uint32_t i = 0; i < STEPS; i++) {
		if (world_chance(3))
			harm();
		else
			order();
		fiber_sleep(world_chance(world_chance(3) ? 8 * NS_PER_S : 100 * NS_PER_MS));
		machines_back(false);
	}
	peace();
	all_is_well();
	w.disks_fail = false;
	nodes_clients_finish();
	data_everywhere(false);
	all_is_quiet();
	nothing_is_left();
	w.is_done = true;
}

static void tell(void *ctx, const struct log_event *event)
{
	char line[1000];
	(void)ctx;
	log_format_text(event, line, sizeof(line));
	printf("%10.3f %s %s\n", (double)sim_now_ns(w.sim) / NS_PER_S, log_level_name(event->level), line);
}

static void seed_run(uint64_t seed)
{
	struct sim_node *director = world_begin(seed, MACHINES);
	for (uint32_t i = 0; i < VOLUMES; i++) {
		volumes[i] = (struct uuid){{1, (uint8_t)(i + 1), 0, 0, 0, 0, 0x40, 0, 0x80}};
		wanted[i] = 1 + i % 3;
	}
	fiber_spawn_big(sim_node_rt(director), "director", director_main, NULL);
	world_end(director);
}

TEST(whatever_happens_to_nodes_and_metastore_all_is_in_the_end_as_it_was_asked_and_stays_so)
{
	const char *seed = getenv("OXBOW_SEED");
	if (getenv("OXBOW_TELL"))
		log_sink_set(tell, NULL, LOG_LEVEL_INFO);
	for (uint64_t i = 1; !seed && i <= SEEDS; i += test_sweep_step())
		seed_run(i);
	if (seed)
		seed_run(strtoull(seed, NULL, 10));
}

TEST(a_seed_tells_the_same_story_twice)
{
	seed_run(SEEDS + 1);
	uint64_t hash = w.hash;
	seed_run(SEEDS + 1);
	CHECK_EQ(w.hash, hash);
}
