/* blame_sim_test.c: whole nodes at their default settings, with faults of the storage network alone (V12). OXBOW_TELL=1 prints their logs. */
#include "base/log.h"
#include "base/liveness.h"
#include "base/test.h"
#include "control/context/node_impl.h"
#include "control/peer/reach.h"
#include "control/record/document.h"
#include "control/record/host_paths.h"
#include "control/volume/replicated/replicated.h"
#include "data/frontend/nvmf/nvmf.h"
#include "data/replica/replica_copy.h"
#include "doubles/nodes_double.h"
#include "doubles/nvmf_host_double.h"

#include <stdio.h>

#define BLOCK	  4096u
#define POLL_NS	  (10 * NS_PER_MS)
#define SETTLE_NS (40 * NS_PER_S)

static struct machine *const a = &w.machines[0], *const b = &w.machines[1], *const c = &w.machines[2];
static const struct uuid volume_id = {{1, 0, 0, 0, 0, 0, 0x40, 0, 0x80}};
static uint64_t variant;	    /* of the story that runs */
static char removed[16];	    /* the pools that were marked failed, in order */
static uint32_t steps_to_admission; /* after the last of them, a loses the metastore */
static bool admission_was_in_doubt, has_moved;

static uint64_t now_ns(void)
{
	return sim_now_ns(w.sim);
}

#define AWAIT(limit_ns, condition)                                                                           \
	for (uint64_t until_ns = now_ns() + (limit_ns); !(condition); fiber_sleep(POLL_NS))                  \
	CHECK(now_ns() < until_ns)

static void log_take(void *ctx, const struct log_event *event)
{
	char text[700];
	(void)ctx;
	for (size_t i = 0; strcmp(event->event, "replica.offline") == 0 && i < event->field_count; i++)
		if (strcmp(event->fields[i].key, "pool") == 0 && strlen(removed) + 1 < sizeof(removed))
			removed[strlen(removed)] =
				facts_pool(node_facts(b->node), event->fields[i].uuid)->name[0];
	for (size_t i = 0; strcmp(event->event, "replica_set.admitted") == 0 && i < event->field_count; i++)
		if (event->fields[i].type == LOG_FIELD_ERR && event->fields[i].err == OXE_INDOUBT)
			admission_was_in_doubt = true;
	has_moved |= !strcmp(event->event, "volume.primary_changed");
	const bool is_step =
		!strcmp(event->event, "replica.layers_copied") || !strcmp(event->event, "replica_set.sealed");
	if (is_step && steps_to_admission && --steps_to_admission == 0) {
		a->is_cut_from_metastore = true;
		machine_faults_set(a);
	}
	if (!getenv("OXBOW_TELL"))
		return;
	log_format_text(event, text, sizeof(text));
	printf("%llu %10.3f %s\n", (unsigned long long)variant, (double)now_ns() / NS_PER_S, text);
}

static void story_main(void *story)
{
	((void (*)(void))story)();
	w.is_done = true;
}

static void story_run(void (*story)(void), uint64_t variants, struct world_options options)
{
	for (variant = 0; variant < variants; variant++) {
		memset(removed, 0, sizeof(removed));
		has_moved = false;
		options.seed = 1 + variant;
		world_new(&options);
		log_sink_set(log_take, NULL, LOG_LEVEL_INFO);
		fiber_spawn_big(sim_node_rt(w.host), "story", story_main, (void *)story);
		world_end(w.host);
	}
}

#define STORY(name, variants, ...)                                                                           \
	static void name##_story(void);                                                                      \
	TEST(name)                                                                                           \
	{                                                                                                    \
		story_run(name##_story, variants, (struct world_options){.machine_count = __VA_ARGS__});     \
	}                                                                                                    \
	static void name##_story(void)

/* ---- what the nodes say ---- */

static bool says(struct machine *m, const char *target, const char *text)
{
	char *reply;
	CHECK_EQ(world_call_end(world_call_begin(m, "GET", target, NULL), UINT64_MAX, &reply), 200);
	bool is_said = strstr(reply, text) != NULL;
	if (!is_said)
		printf("%s on %s: %s\n", target, m->name, reply);
	free(reply);
	return is_said;
}

static struct machine *primary(void)
{
	const struct facts *facts = node_facts((b->rt ? b : c)->node);
	return &w.machines[facts_node(facts, &facts_volume(facts, &volume_id)->home_id)->name[0] - 'a'];
}

static bool is_whole(void)
{
	const struct fact_view *view = facts_view(node_facts(b->node), &volume_id);
	for (uint32_t i = 0; i < view->count; i++)
		if (view->roles[i] != VIEW_MEMBER)
			return false;
	return document_count(node_facts(b->node), DOCUMENT_REACH) == 0;
}

/* ---- clients ---- */

struct write {
	uint64_t offset_bytes, len_bytes;
	struct machine *m;
	bool is_near; /* its client runs on the primary's machine */
	bool is_done;
	int err;
};

static void write_main(void *arg)
{
	struct write *io = arg;
	struct engine *e;
	uint8_t *data = memset(mem_alloc_aligned(RT_IO_ALIGN, io->len_bytes), 1, io->len_bytes);
	io->err = engine_open_volume(io->m->engines, &volume_id, &e);
	if (!io->err) {
		io->err = engine_admit(e, &(struct engine_client){.is_near = io->is_near});
		if (!io->err)
			io->err = engine_wait(e, UINT64_MAX);
		if (!io->err)
			io->err = engine_write(e, data, io->offset_bytes, io->len_bytes, VOL_FUA);
		engine_close(e);
	}
	io->is_done = true;
	free(data);
}

static void write_start(struct write *io)
{
	io->m = primary();
	fiber_spawn_big(io->m->rt, "write", write_main, io);
}

/* As a host that follows the primary. */
static void write_within(uint64_t limit_ns, bool is_near)
{
	const uint64_t deadline_ns = now_ns() + limit_ns;
	static struct write io;
	do {
		CHECK(now_ns() < deadline_ns);
		io = (struct write){.len_bytes = BLOCK, .is_near = is_near};
		write_start(&io);
		AWAIT(deadline_ns - now_ns(), io.is_done);
	} while (io.err);
}

/* The same, but a write is given up as soon as the volume has another primary. */
static void write_follows_within(uint64_t limit_ns)
{
	static struct write ios[32];
	const uint64_t deadline_ns = now_ns() + limit_ns;
	for (struct write *io = ios;; io++, fiber_sleep(10 * POLL_NS)) {
		CHECK(io < ios + ARRAY_COUNT(ios) && now_ns() < deadline_ns);
		*io = (struct write){.len_bytes = BLOCK};
		write_start(io);
		AWAIT(deadline_ns - now_ns(), io->is_done || primary() != io->m);
		if (io->is_done && !io->err)
			return;
	}
}

/* With a as its primary. */
static void volume_make(const char *pools)
{
	char body[200], id[UUID_TEXT_LEN + 1];
	snprintf(body, sizeof(body), "{\"name\":\"v\",\"id\":\"%s\",\"size_bytes\":%llu,\"copies\":\"%s\"}",
		 uuid_format(&volume_id, id), 16ull * MiB, pools);
	fiber_sleep(NS_PER_S);
	CHECK_EQ(world_call_end(world_call_begin(a, "POST", "/v1/volumes", body), UINT64_MAX, NULL), 201);
	fiber_sleep(NS_PER_S);
	write_within(PROGRESS_NS, false);
	fiber_sleep(world_chance(4 * NS_PER_S));
}

static void minimum_drop(void)
{
	CHECK_EQ(world_call_end(world_call_begin(a, "PATCH", "/v1/volumes/v/wish", "{\"min_in_sync\":1}"),
				UINT64_MAX, NULL),
		 200);
	fiber_sleep(NS_PER_S);
}

/* ---- faults ---- */

/* In both directions or in one, by the variant. */
static void link_cut(struct machine *m, struct machine *other)
{
	if (variant % 3 != 1)
		sim_net_cut(w.sim, m->sim_node, other->sim_node);
	if (variant % 3 != 2)
		sim_net_cut(w.sim, other->sim_node, m->sim_node);
}

static void storage_cut(struct machine *m)
{
	machines_for_each (other)
		if (other != m)
			link_cut(m, other);
}

static void heal(void)
{
	sim_net_heal_all(w.sim);
	sim_net_firewall(a->sim_node, false);
	AWAIT(SETTLE_NS, is_whole());
}

/* ---- the primary is at fault ---- */

STORY(a_primary_without_its_storage_network_hands_over_and_only_its_replica_leaves, 12, 3)
{
	volume_make(variant / 3 % 2 ? "a,b" : "a,b,c");
	storage_cut(a);
	if (variant / 6) /* idle */
		AWAIT(PROGRESS_NS, primary() != a);
	write_within(PROGRESS_NS, false);
	CHECK(says(b, "/v1/volumes/v/why", "node cut off from the storage network"));
	CHECK(says(variant % 2 ? a : c, "/v1/health/cluster",
		   "it runs, but is cut off from the storage network"));
	heal();
	CHECK_STR(removed, "a");
}

STORY(a_primary_behind_a_firewall_hands_over_in_a_cluster_of_more_nodes_than_referees, 3, 7)
{
	volume_make("a,b,c");
	sim_net_firewall(a->sim_node, true);
	AWAIT(PROGRESS_NS, primary() != a);
	write_within(PROGRESS_NS, false);
	heal();
	CHECK_STR(removed, "a");
}

/* As behind a lossy link, its probes work again while a write still waits. */
STORY(a_primary_that_was_blamed_a_moment_ago_hands_over_instead_of_removing_a_replica, 3, 4)
{
	static struct write io;
	volume_make("a,b");
	storage_cut(a);
	io = (struct write){.len_bytes = BLOCK};
	write_start(&io);
	AWAIT(PROGRESS_NS, reach_verdict(reach_reports(c->node), node_id(a->node)) != REACH_NOT_BLAMED);
	sim_net_heal_all(w.sim);
	link_cut(a, b);
	AWAIT(PROGRESS_NS, io.is_done);
	CHECK(primary() == b && !strchr(removed, 'b'));
	write_within(PROGRESS_NS, false);
}

static void node_pause(void *node)
{
	sim_node_pause(node);
}

static void node_resume(void *node)
{
	sim_node_resume(node);
}

/* The only referee's report takes longer than a replica's grace. */
STORY(a_primary_that_reaches_nobody_waits_for_a_late_referee_before_it_removes_a_replica, 3, 3)
{
	volume_make("a,b");
	storage_cut(a);
	AWAIT(PROGRESS_NS, document_count(node_facts(b->node), DOCUMENT_REACH));
	sim_at(w.sim, now_ns(), node_pause, c->sim_node);
	sim_at(w.sim, now_ns() + REPLICA_GRACE_NS + 2 * NS_PER_S, node_resume, c->sim_node);
	AWAIT(PROGRESS_NS, primary() == b);
	write_within(PROGRESS_NS, false);
	CHECK_STR(removed, "a");
}

/* Each start takes its report back. */
STORY(a_primary_behind_a_firewall_hands_over_although_a_referee_keeps_restarting, 3, 3)
{
	volume_make("a,b");
	sim_net_firewall(a->sim_node, true);
	AWAIT(PROGRESS_NS, reach_self(a->node).verdict == REACH_CUT_OFF);
	for (const uint64_t deadline_ns = now_ns() + PRIMARY_CUT_OFF_NS + 2 * REACH_PROBE_NS;
	     primary() == a;) {
		CHECK(now_ns() < deadline_ns);
		machine_kill(c, 0);
		machine_start(c);
		fiber_sleep((2 + variant) * NS_PER_S / 2);
	}
}

/* While no link worked, each node gave the volume to the next, and the pause before it may return has grown. */
STORY(a_primary_that_stays_cut_off_gives_the_volume_back_as_soon_as_the_others_reach_each_other, 6, 3)
{
	static struct write ios[16];
	volume_make("a,b,c");
	machines_for_each (m)
		storage_cut(m);
	for (uint64_t i = 0; i < 10 + variant; i++, fiber_sleep(4 * NS_PER_S)) {
		ios[i] = (struct write){.len_bytes = BLOCK};
		write_start(&ios[i]);
	}
	sim_net_heal_all(w.sim);
	storage_cut(primary());
	write_follows_within(PROGRESS_NS);
}

STORY(a_primary_behind_a_firewall_hands_over_to_the_only_other_node, 1, 2)
{
	volume_make("a,b");
	sim_net_firewall(a->sim_node, true);
	AWAIT(PROGRESS_NS, primary() == b);
}

STORY(an_idle_primary_behind_a_firewall_hands_over_although_a_replica_was_shut_down, 3, 3)
{
	volume_make("b,c");
	machine_shut_down(c);
	AWAIT(PROGRESS_NS, !c->rt);
	CHECK(primary() == a);
	sim_net_firewall(a->sim_node, true);
	AWAIT(PROGRESS_NS, primary() == b);
	write_within(PROGRESS_NS, false);
}

STORY(a_cut_of_the_primary_that_ends_at_any_moment_costs_no_other_replica, 14, 3)
{
	static struct write io;
	volume_make("a,b,c");
	storage_cut(a);
	a->is_cut_from_metastore = variant % 2;
	machine_faults_set(a);
	io = (struct write){.len_bytes = BLOCK};
	write_start(&io);
	fiber_sleep((4 + variant) * NS_PER_S / 2);
	sim_net_heal_all(w.sim);
	a->is_cut_from_metastore = false;
	machine_faults_set(a);
	fiber_sleep(2 * PROGRESS_NS);
	CHECK(io.is_done && !strpbrk(removed, "bc"));
}

static void replica_add_until_its_admission(void)
{
	steps_to_admission = 2;
	admission_was_in_doubt = false;
	CHECK_EQ(world_call_end(world_call_begin(a, "PUT", "/v1/volumes/v/copies/b", NULL), UINT64_MAX, NULL),
		 200);
	AWAIT(PROGRESS_NS, a->is_cut_from_metastore);
	fiber_sleep(100 * NS_PER_MS);
}

/* b is lost while it still counts as rebuilding, and is in sync once the metastore answers. */
static void primary_cut_during_admission(struct write *io, uint64_t metastore_away_ns)
{
	volume_make("a");
	replica_add_until_its_admission();
	storage_cut(a);
	*io = (struct write){.len_bytes = BLOCK, .is_done = variant % 2};
	if (!io->is_done)
		write_start(io);
	fiber_sleep(metastore_away_ns);
	a->is_cut_from_metastore = false;
	machine_faults_set(a);
}

STORY(a_cut_of_the_primary_while_it_admits_a_replica_does_not_cost_that_replica, 24, 3)
{
	static struct write io;
	primary_cut_during_admission(&io, (4 + variant) * NS_PER_S / 2);
	heal();
	fiber_sleep(PROGRESS_NS);
	CHECK(admission_was_in_doubt && io.is_done && is_whole());
	CHECK(!io.err || has_moved); /* a client's route would have sent the write again */
	CHECK_STR(removed, "");
}

STORY(a_primary_that_stays_cut_off_after_it_admits_a_replica_hands_over_to_that_replica, 12, 3)
{
	static struct write io;
	primary_cut_during_admission(&io, (2 + variant) * NS_PER_S);
	AWAIT(PROGRESS_NS, primary() == b);
	write_within(PROGRESS_NS, false);
	heal();
	CHECK(admission_was_in_doubt && io.is_done);
	CHECK_STR(removed, "a");
}

/* The write has used up its time on the metastore, and a lost call holds up a's report for a time that depends on the phase. */
STORY(a_replica_that_is_admitted_late_is_spared_until_the_referees_have_reported, 240, 3)
{
	static struct write io;
	primary_cut_during_admission(&io, 4 * NS_PER_S + variant % 80 * NS_PER_S / 8);
	AWAIT(PROGRESS_NS, primary() == b);
	CHECK(admission_was_in_doubt && !strchr(removed, 'b'));
}

STORY(a_replica_that_is_admitted_late_is_not_spared_beyond_the_progress_bound, 40, 3)
{
	static struct write io;
	volume_make("a");
	replica_add_until_its_admission();
	storage_cut(a);
	storage_cut(b);
	io = (struct write){.len_bytes = BLOCK};
	write_start(&io);
	fiber_sleep(4 * NS_PER_S + variant * NS_PER_S / 4);
	a->is_cut_from_metastore = false;
	machine_faults_set(a);
	AWAIT(PROGRESS_NS, strchr(removed, 'b') || primary() == b); /* a's heartbeat may come back too late */
	CHECK(admission_was_in_doubt);
}

STORY(a_replica_that_dies_while_it_is_admitted_leaves_within_the_progress_bound, 6, 3)
{
	static struct write io;
	volume_make("a");
	replica_add_until_its_admission();
	machine_power_cut(b, 0);
	io = (struct write){.len_bytes = BLOCK};
	write_start(&io);
	fiber_sleep((2 + 2 * variant) * NS_PER_S);
	a->is_cut_from_metastore = false;
	machine_faults_set(a);
	const uint64_t deadline_ns = now_ns() + PROGRESS_NS;
	AWAIT(PROGRESS_NS, io.is_done);
	CHECK(admission_was_in_doubt && (!io.err || has_moved));
	if (io.err) /* as a client's route does */
		write_within(deadline_ns - now_ns(), false);
	CHECK_STR(removed, "b");
}

/* The write has waited for c before the cut, which uses up much of the time for which b is spared. */
STORY(a_primary_that_is_cut_off_while_a_write_waits_for_a_hung_disk_keeps_its_successors_replica, 50, 4)
{
	static struct write io;
	struct sim_disk_faults *disk = sim_disk_faults(sim_disk_find(c->sim_node, WORLD_DISK_PATH));
	volume_make("a,b,c");
	minimum_drop(); /* b will be alone */
	disk->stall_one_in = 1;
	disk->stall_ns = 3 * PROGRESS_NS;
	io = (struct write){.len_bytes = BLOCK};
	write_start(&io);
	const uint64_t deadline_ns = now_ns() + PROGRESS_NS;
	fiber_sleep(variant * 100 * NS_PER_MS);
	storage_cut(a);
	AWAIT(deadline_ns - now_ns(), io.is_done && primary() == b);
	if (!*removed) /* b must hear from a or c, which are a majority (V22) */
		sim_net_heal_all(w.sim);
	write_within(PROGRESS_NS, false);
	CHECK(!strchr(removed, 'b'));
}

/* Only c works from a. In the later variants nobody reaches b, so no node could do better, and the volume must come to rest. */
STORY(a_primary_with_a_hung_disk_hands_over_if_only_another_node_reaches_the_minimum, 6, 3)
{
	static struct write io;
	struct sim_disk_faults *disk = sim_disk_faults(sim_disk_find(a->sim_node, WORLD_DISK_PATH));
	volume_make("a,b,c");
	CHECK_EQ(world_call_end(world_call_begin(a, "PATCH", "/v1/volumes/v/wish", "{\"min_in_sync\":2}"),
				UINT64_MAX, NULL),
		 200);
	fiber_sleep(NS_PER_S);
	disk->stall_one_in = 1;
	disk->stall_ns = 2 * SETTLE_NS;
	link_cut(a, b);
	if (variant / 3)
		link_cut(c, b);
	io = (struct write){.len_bytes = BLOCK};
	write_start(&io);
	AWAIT(PROGRESS_NS, primary() == c);
	if (variant / 3) {
		static struct write again;
		again = (struct write){.len_bytes = BLOCK};
		fiber_sleep(2 * NS_PER_S);
		write_start(&again);
		fiber_sleep(SETTLE_NS);
		CHECK(!again.is_done && primary() == c);
		sim_net_heal_all(w.sim);
	}
	write_within(PROGRESS_NS, false);
	CHECK_STR(removed, "a");
}

static const struct uuid remote_id = {{2, 0, 0, 0, 0, 0, 0x40, 0, 0x80}};

static void remote_read_main(void *arg)
{
	struct engine *e;
	uint8_t *data = mem_alloc_aligned(RT_IO_ALIGN, BLOCK);
	CHECK_EQ(engine_open_volume(a->engines, &remote_id, &e), 0);
	if (engine_admit(e, &(struct engine_client){0}) == 0 && engine_wait(e, UINT64_MAX) == 0)
		(void)!engine_read(e, data, 0, BLOCK);
	engine_close(e);
	free(data);
	*(bool *)arg = true;
}

/* Another volume's read blocks the connection to c. The session with b stays open, because only small packets come from there. */
STORY(a_primary_that_gets_no_large_packets_while_it_lacks_the_metastore_costs_no_other_replica, 6, 3)
{
	static struct write io;
	static bool has_read;
	const char *remote = "{\"name\":\"r\",\"id\":\"02000000-0000-4000-8000-000000000000\",\"size_bytes\":"
			     "1048576,\"copies\":\"c\"}";
	volume_make("a,b,c");
	CHECK_EQ(world_call_end(world_call_begin(a, "POST", "/v1/volumes", remote), UINT64_MAX, NULL), 201);
	a->is_cut_from_metastore = true;
	machine_faults_set(a);
	fiber_sleep(4 * NS_PER_S);
	sim_net_degrade(a->sim_node, 1500, 0);
	has_read = false;
	fiber_spawn_big(a->rt, "read", remote_read_main, &has_read);
	fiber_sleep(2 * NS_PER_S);
	io = (struct write){.len_bytes = BLOCK};
	write_start(&io);
	fiber_sleep((6 + variant) * NS_PER_S / 2);
	sim_net_degrade(a->sim_node, 0, 0);
	a->is_cut_from_metastore = false;
	machine_faults_set(a);
	fiber_sleep(2 * PROGRESS_NS);
	CHECK(io.is_done && has_read && !strpbrk(removed, "bc"));
}

STORY(a_given_fail_over_time_delays_the_hand_over_and_costs_no_other_replica, 1, 3,
      .fail_over_ns = 2 * PROGRESS_NS)
{
	volume_make("a,b,c");
	const uint64_t cut_ns = now_ns();
	storage_cut(a);
	write_within(3 * PROGRESS_NS, false);
	CHECK(now_ns() >= cut_ns + 2 * PROGRESS_NS);
	CHECK_STR(removed, "a");
}

STORY(with_a_minimum_of_one_a_primary_keeps_serving_a_client_on_its_own_machine_and_names_itself, 1, 3)
{
	volume_make("a,b,c");
	minimum_drop();
	storage_cut(a);
	write_within(PROGRESS_NS, true);
	CHECK(primary() == a);
	CHECK(says(a, "/v1/volumes/v/why", "a runs, but is cut off from the storage network"));
	CHECK(says(b, "/v1/volumes/v/why", "a runs, but is cut off from the storage network"));
}

STORY(a_volume_that_is_moved_to_a_node_that_is_cut_off_leaves_it_again, 3, 4)
{
	struct machine *d = &w.machines[3];
	volume_make("a,b,c");
	storage_cut(d);
	(void)world_call_end(world_call_begin(d, "POST", "/v1/volumes/v/move", "{\"node\":\"d\"}"),
			     now_ns() + NS_PER_S, NULL);
	AWAIT(NS_PER_S / 10, primary() == d);
	AWAIT(PROGRESS_NS, primary() != d);
	write_within(PROGRESS_NS, false);
	CHECK_STR(removed, "");
}

STORY(a_move_to_a_node_that_has_just_died_is_refused, 6, 3)
{
	volume_make("a,b,c");
	(variant % 2 ? machine_kill : machine_power_cut)(c, 0);
	CHECK_EQ(world_call_end(world_call_begin(variant % 3 ? a : b, "POST", "/v1/volumes/v/move",
						 "{\"node\":\"c\"}"),
				UINT64_MAX, NULL),
		 409);
	CHECK(primary() == a);
	CHECK_EQ(facts_volume(node_facts(b->node), &volume_id)->deed_count, 0);
}

/* Only b can gather a majority, because it reaches c and c does not reach it. */
STORY(a_volume_whose_primary_dies_goes_to_the_node_behind_a_firewall_in_time, 12, 3)
{
	volume_make("a,b,c");
	const uint64_t deadline_ns = now_ns() + PROGRESS_NS;
	machine_power_cut(a, 0);
	sim_net_firewall(b->sim_node, true);
	AWAIT(deadline_ns - now_ns(), primary() == b);
	write_within(deadline_ns - now_ns(), false);
}

/* Hosts cannot reach b, so it must not keep the volume for the whole pause. */
STORY(a_last_resort_behind_a_firewall_hands_over_once_another_node_can_serve, 6, 3)
{
	volume_make("a,b,c");
	machine_power_cut(a, 0);
	sim_net_firewall(b->sim_node, true);
	AWAIT(PROGRESS_NS, primary() == b);
	machine_start(a);
	AWAIT(PRIMARY_RETURN_NS - 2 * NS_PER_S, primary() != b);
	write_within(PROGRESS_NS, false);
}

/* With c's disk hung, only a can gather a majority. */
STORY(a_primary_behind_a_firewall_keeps_a_volume_that_no_other_node_can_serve, 6, 3)
{
	struct sim_disk_faults *disk = sim_disk_faults(sim_disk_find(c->sim_node, WORLD_DISK_PATH));
	volume_make("a,b,c");
	sim_net_firewall(a->sim_node, true);
	disk->stall_one_in = 1;
	disk->stall_ns = 2 * SETTLE_NS;
	write_follows_within(2 * PROGRESS_NS);
	CHECK_STR(removed, "c");
}

STORY(a_move_to_a_node_that_is_known_to_be_cut_off_is_refused, 1, 4)
{
	volume_make("a,b,c,d");
	storage_cut(&w.machines[3]);
	AWAIT(PROGRESS_NS, reach_is_cut_off(a->node, node_id(w.machines[3].node)));
	char *reply;
	CHECK_EQ(world_call_end(world_call_begin(a, "POST", "/v1/volumes/v/move", "{\"node\":\"d\"}"),
				UINT64_MAX, &reply),
		 409);
	CHECK(strstr(reply, "node d is cut off from the storage network") && primary() == a);
	free(reply);
}

/* No request shows the fault. */
STORY(an_idle_primary_whose_link_drops_large_frames_is_named_and_replaced, 4, 3)
{
	volume_make("a,b,c");
	sim_net_degrade(a->sim_node, 1500, 0);
	AWAIT(2 * PROGRESS_NS, primary() != a);
	CHECK(says(b, "/v1/health/cluster", "its link drops large frames"));
	write_within(PROGRESS_NS, false);
	sim_net_degrade(a->sim_node, 0, 0);
	heal();
	CHECK(!strpbrk(removed, "bc"));
}

/* ---- hosts outside the cluster ---- */

static void primaries_start_on(struct machine *m)
{
	api_primaries_start(m->api);
}

struct path {
	struct host admin, io;
};

/* Only a host that has read the ANA log gets an I/O queue on a node that is not the primary. */
static struct path path_open_as(const struct machine *m, unsigned number)
{
	static char names[HOST_PATHS_HOSTS_MAX + 1][64];
	char nqn[NVMF_NQN_SIZE];
	uint8_t log[64];
	nvmf_volume_nqn(&volume_id, nqn);
	struct path p = {.admin = host_open(m->address, 0, 0)};
	snprintf(names[number], sizeof(names[number]), "nqn.2026-11.dev.oxbow:host:%u", number);
	p.admin.hostnqn = names[number];
	p.admin.hostid = (uint8_t)(1 + number);
	CHECK_EQ(host_connect(&p.admin, NVME_ADMIN_QUEUE, NVME_CNTLID_ANY, nqn, 32), 0);
	CHECK_EQ(host_property_set(&p.admin, NVME_PROPERTY_CC, NVME_CC_EN | NVME_CC_ENTRY_SIZES), 0);
	CHECK_EQ(host_log(&p.admin, NVME_LOG_ANA, log, sizeof(log), 0), 0);
	p.io = host_queue(m->address, &p.admin, nqn, 1, 0);
	return p;
}

static struct path path_open(const struct machine *m)
{
	return path_open_as(m, 0);
}

static void path_close(struct path *p)
{
	host_close(&p->io);
	host_close(&p->admin);
}

STORY(a_fail_over_prefers_the_node_that_a_host_has_a_path_to, 2, 3, .process_begin = primaries_start_on)
{
	struct machine *known = variant ? b : c;
	volume_make("a,b,c");
	struct path paths[] = {path_open(a), path_open(known)};
	AWAIT(PROGRESS_NS, document_count(node_facts(b->node), DOCUMENT_HOST_PATHS) == 2);
	machine_power_cut(a, 0);
	AWAIT(2 * PROGRESS_NS, primary() != a);
	CHECK(primary() == known);
	for (size_t i = 0; i < ARRAY_COUNT(paths); i++)
		path_close(&paths[i]);
}

static bool has_stranded_host(void)
{
	const struct facts *facts = node_facts(b->node);
	return *host_stranded(facts, facts_volume(facts, &volume_id));
}

STORY(a_host_without_a_path_to_the_primary_is_named_until_it_has_one, 1, 3,
      .process_begin = primaries_start_on)
{
	volume_make("a,b,c");
	struct path other = path_open(b);
	AWAIT(2 * PROGRESS_NS, has_stranded_host());
	CHECK(says(b, "/v1/volumes/v/why", "has no path to its primary, a,"));
	struct path direct = path_open(a);
	AWAIT(PROGRESS_NS, !has_stranded_host());
	path_close(&other);
	path_close(&direct);
}

STORY(a_host_whose_only_path_led_to_a_dead_node_is_named_until_it_has_another, 1, 3,
      .process_begin = primaries_start_on)
{
	volume_make("a,b,c");
	struct path dead = path_open(a);
	AWAIT(PROGRESS_NS, document_count(node_facts(b->node), DOCUMENT_HOST_PATHS));
	fiber_sleep(2 * REACH_PATROL_NS); /* for the other nodes to look */
	machine_power_cut(a, 0);
	AWAIT(3 * PROGRESS_NS, has_stranded_host());
	CHECK(says(b, "/v1/volumes/v/why", "has no path to its primary"));
	struct path direct = path_open(primary());
	AWAIT(PROGRESS_NS, !has_stranded_host());
	path_close(&direct);
	fiber_sleep(2 * PROGRESS_NS);
	CHECK(!has_stranded_host());
	path_close(&dead);
}

STORY(maintenance_waits_for_a_host_to_get_a_path_and_says_so, 1, 3, .process_begin = primaries_start_on)
{
	volume_make("a,b,c");
	struct path first = path_open(a);
	AWAIT(PROGRESS_NS, document_count(node_facts(b->node), DOCUMENT_HOST_PATHS));
	CHECK_EQ(world_call_end(world_call_begin(b, "PATCH", "/v1/nodes/a", "{\"duty\":\"maintenance\"}"),
				UINT64_MAX, NULL),
		 200);
	fiber_sleep(SETTLE_NS);
	CHECK(primary() == a && says(b, "/v1/volumes/v/why", "host has no path to"));
	struct path second = path_open(c);
	AWAIT(2 * PROGRESS_NS, primary() == c);
	path_close(&first);
	path_close(&second);
}

/* Its record lists other hosts than the primary's does. */
STORY(a_node_with_more_hosts_than_it_lists_lacks_no_path, 1, 3, .process_begin = primaries_start_on)
{
	static struct path paths[2][HOST_PATHS_HOSTS_MAX + 1];
	volume_make("a,b,c");
	const char *shared = "{\"labels\":{\"writers/shared\":\"true\"}}";
	CHECK_EQ(world_call_end(world_call_begin(a, "PATCH", "/v1/volumes/v/labels", shared), UINT64_MAX,
				NULL),
		 200);
	for (unsigned i = 0; i <= HOST_PATHS_HOSTS_MAX; i++) {
		paths[0][i] = path_open_as(a, i);
		paths[1][i] = path_open_as(b, HOST_PATHS_HOSTS_MAX - i);
	}
	fiber_sleep(PROGRESS_NS);
	const struct facts *facts = node_facts(b->node);
	CHECK(!host_path_is_missing(facts, facts_volume(facts, &volume_id), node_id(b->node)));
	CHECK(host_path_is_missing(facts, facts_volume(facts, &volume_id), node_id(c->node)));
	for (unsigned i = 0; i <= HOST_PATHS_HOSTS_MAX; i++) {
		path_close(&paths[0][i]);
		path_close(&paths[1][i]);
	}
}

/* ---- it is not ---- */

STORY(a_replica_that_nobody_reaches_leaves_on_time_and_the_primary_stays, 6, 3)
{
	volume_make("a,b,c");
	storage_cut(c);
	if (variant / 3)
		AWAIT(SETTLE_NS, *removed);
	write_within(5500 * NS_PER_MS, false);
	fiber_sleep(PROGRESS_NS);
	CHECK(primary() == a);
	CHECK_STR(removed, "c");
}

STORY(an_idle_volume_keeps_a_replica_that_another_node_reaches, 9, 3)
{
	volume_make("a,b,c");
	link_cut(a, c);
	fiber_sleep(4 * SETTLE_NS);
	CHECK(says(b, "/v1/volumes/v/why", "unreachable from the primary; other nodes reach it"));
	CHECK_STR(removed, "");
	if (variant / 3 == 0)
		heal();
	if (variant / 3 == 1) {
		machine_power_cut(c, 0);
		AWAIT(PROGRESS_NS, *removed);
	}
	write_within(2 * NS_PER_S, false);
	CHECK(primary() == a);
	CHECK_STR(removed, variant / 3 ? "c" : "");
}

STORY(a_storage_network_that_is_down_everywhere_moves_no_volume, 1, 3)
{
	volume_make("a,b,c");
	storage_cut(a);
	storage_cut(b);
	fiber_sleep(SETTLE_NS);
	heal();
	CHECK_EQ(facts_volume(node_facts(b->node), &volume_id)->deed_count, 0);
}

/* ---- nobody is ---- */

/* Many writes, or one long one. In the last variant the link then fails altogether. */
STORY(a_busy_writer_is_slowed_down_to_the_speed_of_a_link, 3, 3)
{
	static struct write ios[64];
	const uint64_t count = variant == 1 ? 1 : ARRAY_COUNT(ios), len_bytes = 16 * MiB / count;
	volume_make("a,b,c");
	sim_net_throttle(c->sim_node, MiB);
	for (uint64_t i = 0; i < count; i++) {
		ios[i] = (struct write){.offset_bytes = i * len_bytes, .len_bytes = len_bytes};
		write_start(&ios[i]);
	}
	fiber_sleep(PROGRESS_NS);
	CHECK(says(b, "/v1/volumes/v", "\"health\":\"healthy\""));
	CHECK(count == 1 || says(b, "/v1/volumes/v/why", "the link to it is saturated"));
	if (variant == 2)
		storage_cut(c);
	for (uint64_t i = 0; i < count; i++)
		AWAIT(PROGRESS_NS, ios[i].is_done && !ios[i].err);
	CHECK_STR(removed, variant == 2 ? "c" : "");
}

static void session_end(void *machine)
{
	const struct machine *m = machine;
	struct replica *r = replica_local_new(list_first(&m->node->pools->list, struct node_pool, link)->door,
					      &volume_id);
	local_of(r)->copy->current->session = SESSION_OVER;
	r->ops->close(r);
}

/* The link is too slow to release the buffers of the session in time, which ends the next session too. */
STORY(a_session_that_ends_behind_a_saturated_link_removes_no_replica, 3, 3)
{
	static struct write ios[16];
	volume_make("a,b");
	sim_net_throttle((variant ? a : b)->sim_node, MiB);
	for (uint64_t i = 0; i < ARRAY_COUNT(ios); i++) {
		ios[i] = (struct write){.offset_bytes = i * MiB, .len_bytes = MiB};
		write_start(&ios[i]);
	}
	fiber_sleep(2 * NS_PER_S);
	CHECK(!ios[ARRAY_COUNT(ios) - 1].is_done);
	rt_call(b->rt, session_end, b);
	for (uint64_t i = 0; i < ARRAY_COUNT(ios); i++)
		AWAIT(SETTLE_NS, ios[i].is_done && !ios[i].err);
	CHECK_STR(removed, "");
}
