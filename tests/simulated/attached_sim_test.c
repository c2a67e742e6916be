/*
 * attached_sim_test.c: a node is killed while clients have its volumes, and comes back before they do: what may be deleted then, and when.
 */
#include "base/test.h"
#include "doubles/nodes_double.h"

#include <stdio.h>

#define SERVED_S 20 /* by then volumes are made and served, mirrored ones too */

enum { OF_A_POOL, MIRRORED, UNUSED, VOLUMES };
static const char *const names[VOLUMES] = {"a/pooled", "mirrored", "a/unused"};
static struct uuid ids[VOLUMES];

static struct machine *const daemon_node = &w.machines[0];

/* ---- what is asked, on the node's reactor ------------------------------------------------------------------------------------ */

static void make_all(void *arg)
{
	struct node_volume *out = mem_alloc(sizeof(*out));
	struct node_why why = {""};
	bool created;
	for (unsigned i = 0; i < VOLUMES; i++) {
		const char *slash = strchr(names[i], '/');
		struct volume_spec spec = {.id = ids[i], .size_bytes = MiB, .lba_bytes = 4096};
		snprintf(spec.name, sizeof(spec.name), "%s", slash ? slash + 1 : names[i]);
		int err = slash ? node_volume_create(daemon_node->node, "a", &spec, &created, out, &why)
				: manager_volume_create(daemon_node->manager,
							&(struct volume_wish){.replicas = 1}, &spec, &created,
							out, &why);
		if (err)
			test_fail(__FILE__, __LINE__, "%s: %s", names[i], why.message);
	}
	(void)arg;
	free(out);
}

static void clients_come(void *arg)
{
	struct engine **clients = arg;
	CHECK_OK(engine_open_volume(daemon_node->engines, &ids[OF_A_POOL], &clients[OF_A_POOL]));
	CHECK_OK(engine_open_volume(daemon_node->engines, &ids[MIRRORED], &clients[MIRRORED]));
}

static void clients_leave(void *arg)
{
	struct engine **clients = arg;
	engine_close(clients[OF_A_POOL]);
	engine_close(clients[MIRRORED]);
}

struct deletion {
	unsigned volume;
	int err;
	struct node_why why;
};

static void volume_delete_ask(void *arg)
{
	struct deletion *d = arg;
	d->err = node_volume_delete(daemon_node->node, names[d->volume], &d->why);
}

static int deletion(unsigned volume)
{
	struct deletion d = {.volume = volume};
	rt_call(daemon_node->rt, volume_delete_ask, &d);
	if (d.err)
		CHECK(strstr(d.why.message, "was in use when the daemon stopped") &&
		      strstr(d.why.hint, "try again in"));
	return d.err;
}

static void killed_and_back(void)
{
	machine_kill(daemon_node, 0);
	fiber_sleep(NS_PER_S);
	machine_start(daemon_node);
	fiber_sleep(SERVED_S * NS_PER_S);
	CHECK(daemon_node->is_ready);
}

/* ---- the tests ------------------------------------------------------------------------------------------------------------- */

static void begin(void)
{
	static struct engine *clients[VOLUMES];
	fiber_sleep(SERVED_S * NS_PER_S);
	rt_call(daemon_node->rt, make_all, NULL);
	rt_call(daemon_node->rt, clients_come, clients);
	fiber_sleep(NS_PER_S);
	killed_and_back();
}

static void who_comes_back(void *arg)
{
	struct engine *clients[VOLUMES];
	(void)arg;
	begin();
	CHECK_ERR(deletion(OF_A_POOL), OXE_BUSY);
	CHECK_ERR(deletion(MIRRORED), OXE_BUSY);
	CHECK_OK(deletion(UNUSED));
	rt_call(daemon_node->rt, clients_come, clients);
	rt_call(daemon_node->rt, clients_leave, clients);
	CHECK_OK(deletion(OF_A_POOL));
	CHECK_OK(deletion(MIRRORED));
	w.is_done = true;
}

static void who_stays_away(void *arg)
{
	(void)arg;
	begin();
	killed_and_back();
	CHECK_ERR(deletion(OF_A_POOL), OXE_BUSY);
	killed_and_back();
	fiber_sleep(5 * NS_PER_S); /* a kill loses the last second of the count */
	CHECK_OK(deletion(OF_A_POOL));
	CHECK_STR(daemon_node->attached, "");
	killed_and_back();
	CHECK_OK(deletion(MIRRORED));
	w.is_done = true;
}

static void damage(void *arg)
{
	(void)arg;
	begin();
	free(daemon_node->attached);
	daemon_node->attached = mem_strdup("\n{\"format\": 7}\n0000\n\xff\n");
	killed_and_back();
	CHECK_OK(deletion(OF_A_POOL));
	w.is_done = true;
}

static void run(void (*fn)(void *arg))
{
	struct sim_node *director = world_begin(1, 1);
	for (unsigned i = 0; i < VOLUMES; i++)
		ids[i] = (struct uuid){{1, (uint8_t)(i + 1), 0, 0, 0, 0, 0x40, 0, 0x80}};
	fiber_spawn_big(sim_node_rt(director), "director", fn, NULL);
	world_end(director);
}

TEST(after_a_kill_a_volume_is_not_deleted_until_the_client_it_had_is_back_and_gone)
{
	run(who_comes_back);
}

TEST(a_client_that_does_not_come_back_keeps_its_volume_until_daemons_have_run_for_a_minute)
{
	run(who_stays_away);
}

TEST(a_damaged_list_of_volumes_that_clients_had_costs_nothing_but_their_protection)
{
	run(damage);
}
