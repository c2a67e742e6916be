/*
 * failover_sim_test.c: whole nodes at their default settings. A volume finds a working primary (Progress), and its latest replicas after a
 * restore of the metastore (V14). OXBOW_TELL=1 prints their logs.
 */
#include "base/log.h"
#include "base/liveness.h"
#include "base/test.h"
#include "control/context/node_impl.h"
#include "control/peer/reach.h"
#include "control/record/document.h"
#include "control/volume/replicated/replicated.h"
#include "data/export/engine_internal.h"
#include "doubles/nodes_double.h"

#include <stdio.h>

#define BLOCK	  4096u
#define POLL_NS	  (10 * NS_PER_MS)
#define SETTLE_NS (60 * NS_PER_S)
#define NO_ANSWER (-1)

static struct machine *const a = &w.machines[0], *const b = &w.machines[1], *const c = &w.machines[2];
static const struct volume_spec spec = {
	.id = {{1, 1, 0, 0, 0, 0, 0x40, 0, 0x80}}, .name = "v", .size_bytes = 4 * MiB, .lba_bytes = BLOCK};
static uint64_t variant; /* of the story that runs */

static uint64_t now_ns(void)
{
	return sim_now_ns(w.sim);
}

#define AWAIT(limit_ns, condition)                                                                           \
	for (uint64_t until_ns = now_ns() + (limit_ns); !(condition); fiber_sleep(POLL_NS))                  \
	CHECK(now_ns() < until_ns)

static void story_main(void *story)
{
	((void (*)(void))story)();
	w.is_done = true;
}

static void log_print(void *ctx, const struct log_event *event)
{
	char text[700];
	const char *name = "-";
	(void)ctx;
	machines_for_each (m)
		name = m->rt && m->rt == rt_current() ? m->name : name;
	log_format_text(event, text, sizeof(text));
	printf("%llu %10.3f %s %s\n", (unsigned long long)variant, (double)now_ns() / NS_PER_S, name, text);
}

static void story_run_on(uint32_t machine_count, void (*story)(void), uint64_t variants)
{
	for (variant = 0; variant < variants; variant++) {
		world_new(&(struct world_options){.seed = 1 + variant, .machine_count = machine_count});
		if (getenv("OXBOW_TELL"))
			log_sink_set(log_print, NULL, LOG_LEVEL_INFO);
		fiber_spawn_big(sim_node_rt(w.host), "story", story_main, (void *)story);
		world_end(w.host);
	}
}

static void story_run(void (*story)(void), uint64_t variants)
{
	story_run_on(3, story, variants);
}

/* ---- orders ---- */

struct order {
	enum { CREATE, CREATE_WITHOUT_MINIMUM, ADD, REMOVE } kind;
	const char *pools;
	int err;
};

static void order_main(void *arg)
{
	struct order *o = arg;
	struct node_volume volume;
	struct node_why why;
	bool created;
	const struct volume_wish wish = {.has_chosen_minimum = o->kind == CREATE_WITHOUT_MINIMUM};
	if (o->kind == CREATE || o->kind == CREATE_WITHOUT_MINIMUM)
		o->err =
			node_volume_create_mirrored(a->node, o->pools, &wish, &spec, &created, &volume, &why);
	else
		o->err = (o->kind == ADD ? node_copy_add : node_copy_forget)(a->node, "v", o->pools, &volume,
									     &why);
}

/* On a, until it succeeds. */
static void order(int kind, const char *pools)
{
	struct order o = {.kind = kind, .pools = pools};
	AWAIT(SETTLE_NS, (rt_call(a->rt, order_main, &o), o.err == 0));
}

/* ---- what the nodes know ---- */

static struct mirror_status status_on(const struct machine *m)
{
	struct mirror_status s = {0};
	const struct replicated *v = m->rt ? replicated_find(m->node, &spec.id) : NULL;
	if (v && v->mirror)
		mirror_status(v->mirror, &s);
	return s;
}

static uint32_t in_sync_on(const struct machine *m)
{
	struct mirror_status s = status_on(m);
	uint32_t count = 0;
	for (uint32_t i = 0; i < s.copy_count; i++)
		count += s.copies[i].role == VIEW_MEMBER;
	return s.serves ? count : 0;
}

static bool has_replica(const struct machine *m)
{
	struct volume_info info;
	const struct node_pool *p = list_first(&m->node->pools->list, struct node_pool, link);
	return volume_get_any(p->pool, &spec.id, &info) == 0;
}

/* NULL: it has none. */
static const struct fact_volume *record_on(const struct machine *m)
{
	return m->rt && node_facts(m->node) ? facts_volume(node_facts(m->node), &spec.id) : NULL;
}

static struct machine *primary_known_to(const struct machine *m)
{
	const struct fact_volume *f = record_on(m);
	const struct fact_node *node = f ? facts_node(node_facts(m->node), &f->home_id) : NULL;
	return node ? &w.machines[node->name[0] - 'a'] : NULL;
}

/* ---- requests to the first block ---- */

struct io {
	struct machine *m;
	int byte; /* 0: read */
	bool is_done, has_failed;
};

static void io_main(void *arg)
{
	struct io *io = arg;
	struct engine *e;
	uint8_t *block = memset(mem_alloc_aligned(RT_IO_ALIGN, BLOCK), io->byte, BLOCK);
	int err = engine_open_volume(io->m->engines, &spec.id, &e);
	if (!err) {
		err = engine_wait(e, UINT64_MAX);
		if (!err)
			err = io->byte ? engine_write(e, block, 0, BLOCK, VOL_FUA)
				       : engine_read(e, block, 0, BLOCK);
		engine_close(e);
	}
	io->byte = block[0];
	io->has_failed = err != 0;
	io->is_done = true;
	free(block);
}

/* Returns what the block holds, or NO_ANSWER. */
static int io_on(struct machine *m, int byte, uint64_t deadline_ns)
{
	if (!m || !m->rt || !m->is_ready)
		return NO_ANSWER;
	struct io *io = mem_alloc(sizeof(*io));
	uint64_t starts = m->starts;
	*io = (struct io){.m = m, .byte = byte};
	fiber_spawn_big(m->rt, "io", io_main, io);
	while (!io->is_done && m->rt && m->starts == starts && now_ns() < deadline_ns)
		fiber_sleep(POLL_NS);
	if (!io->is_done) /* its fiber may still use it */
		return NO_ANSWER;
	byte = io->has_failed ? NO_ANSWER : io->byte;
	free(io);
	return byte;
}

/* As a host that follows the primary. c tells it where that is. */
static int io_within(uint64_t limit_ns, int byte)
{
	for (uint64_t deadline_ns = now_ns() + limit_ns; now_ns() < deadline_ns; fiber_sleep(POLL_NS)) {
		struct machine *m = primary_known_to(c);
		int answer = m && !sim_node_is_paused(m->sim_node) ? io_on(m, byte, deadline_ns) : NO_ANSWER;
		if (answer != NO_ANSWER)
			return answer;
	}
	return NO_ANSWER;
}

/* ---- faults ---- */

static void link_set(struct machine *from, struct machine *to, bool works)
{
	(works ? sim_net_heal : sim_net_cut)(w.sim, from->sim_node, to->sim_node);
	(works ? sim_net_heal : sim_net_cut)(w.sim, to->sim_node, from->sim_node);
}

static void isolate(struct machine *m, bool is_isolated)
{
	machines_for_each (other)
		if (other != m)
			link_set(m, other, !is_isolated);
	m->is_cut_from_metastore = is_isolated;
	machine_faults_set(m);
}

static void resume_now(void *machine)
{
	sim_node_resume(((struct machine *)machine)->sim_node);
}

static void resume(struct machine *m)
{
	sim_at(w.sim, now_ns(), resume_now, m);
	fiber_sleep(POLL_NS);
}

static struct sim_disk *disk_of(const struct machine *m)
{
	return sim_disk_find(m->sim_node, WORLD_DISK_PATH);
}

static void restore(uint64_t revision)
{
	meta_memory_outage(w.store, NS_PER_MS);
	meta_memory_restore(w.store, revision);
}

static void all_kill(void)
{
	machines_for_each (m)
		machine_kill(m, 0);
}

static void all_start(void)
{
	machines_for_each (m)
		machine_start(m);
}

/* With a as its primary. Returns a revision of the metastore at which the first block holds 1. */
static uint64_t volume_make_as(int kind, const char *pools)
{
	order(kind, pools);
	CHECK_EQ(io_within(SETTLE_NS, 1), 1);
	fiber_sleep(2 * NS_PER_S);
	return meta_memory_revision(w.store);
}

static uint64_t volume_make(const char *pools)
{
	return volume_make_as(CREATE, pools);
}

/* ---- restores ---- */

/* a has lost b, and is at some point of removing it. b's daemon forgets what it knew, so that only its replica is a witness. */
static void deposed_primary_story(void)
{
	uint64_t backup = volume_make("a,b");
	isolate(a, true);
	fiber_sleep(variant / 2 * NS_PER_S);
	if (variant % 2)
		sim_node_pause(a->sim_node);
	AWAIT(SETTLE_NS, in_sync_on(b) == 1);
	CHECK_EQ(io_within(SETTLE_NS, 2), 2);
	machine_kill(b, 0);
	restore(backup);
	machine_start(b);
	fiber_sleep(NS_PER_S / 2);
	isolate(a, false);
	resume(a);
	CHECK(io_on(a, 0, now_ns() + SETTLE_NS) != 1);
	CHECK_EQ(io_within(SETTLE_NS, 0), 2);
	AWAIT(SETTLE_NS, in_sync_on(primary_known_to(c)) == 2);
}

TEST(a_deposed_primary_that_continues_after_a_restore_does_not_drop_the_newer_replica)
{
	story_run(deposed_primary_story, 16);
}

/* The restored record names a as the primary. If b just stopped, a would start from a set in which it is in sync. */
static void running_primary_story(void)
{
	uint64_t backup = volume_make("a,b");
	machine_kill(a, 0);
	CHECK_EQ(io_within(SETTLE_NS, 2), 2);
	uint64_t epoch = status_on(b).epoch;
	restore(backup);
	fiber_sleep(NS_PER_S);
	CHECK(facts_view(node_facts(c->node), &spec.id)->epoch >= epoch);
}

TEST(a_primary_that_a_restore_deposes_first_writes_its_replica_set_again)
{
	story_run(running_primary_story, 1);
}

/* The metastore stops answering while the new primary is starting, and returns without the fail-over. */
static void starting_primary_story(void)
{
	uint64_t backup = volume_make("a,b");
	machine_kill(a, 0);
	while (!status_on(b).copy_count)
		fiber_sleep(NS_PER_MS / 10);
	meta_memory_outage(w.store, (1 + variant) * 100 * NS_PER_MS);
	meta_memory_restore(w.store, backup);
	CHECK_EQ(io_within(SETTLE_NS, 2), 2);
}

TEST(a_primary_that_a_restore_deposes_while_it_starts_does_not_spin)
{
	story_run(starting_primary_story, 12);
}

static void replica_move(struct machine *from, struct machine *to)
{
	uint32_t count = in_sync_on(a);
	order(ADD, to->name);
	AWAIT(SETTLE_NS, in_sync_on(a) == count + 1);
	order(REMOVE, from->name);
	AWAIT(SETTLE_NS, !has_replica(from));
}

static void moved_replicas_story(void)
{
	uint64_t backup = volume_make("a");
	replica_move(a, b);
	if (variant)
		replica_move(b, c);
	CHECK_EQ(io_within(SETTLE_NS, 2), 2);
	all_kill();
	restore(backup);
	all_start();
	CHECK_EQ(io_within(SETTLE_NS, 0), 2);
}

TEST(a_volume_whose_replicas_all_moved_after_the_backup_finds_them)
{
	story_run(moved_replicas_story, 2);
}

static void deleted_volume_story(void)
{
	volume_make("a,b,c");
	const char *rule = variant ? "{\"quorum\":\"majority\"}" : "{\"quorum\":\"metastore\"}";
	CHECK_EQ(world_call_end(world_call_begin(a, "PATCH", "/v1/volumes/v/wish", rule), UINT64_MAX, NULL),
		 200);
	fiber_sleep(2 * NS_PER_S);
	uint64_t backup = meta_memory_revision(w.store);
	machine_kill(c, 0);
	CHECK_EQ(world_call_end(world_call_begin(a, "DELETE", "/v1/volumes/v", NULL), UINT64_MAX, NULL), 204);
	AWAIT(SETTLE_NS, !has_replica(a) && !has_replica(b));
	restore(backup);
	AWAIT(SETTLE_NS, status_on(a).copy_count && status_on(a).copies[1].is_empty);
	machine_start(c);
	if (variant) { /* V22: a and b may have gone on without c, so a person decides */
		char *why;
		CHECK_EQ(io_within(SETTLE_NS, 0), NO_ANSWER);
		world_call_end(world_call_begin(a, "GET", "/v1/volumes/v/why?all=true", NULL), UINT64_MAX,
			       &why);
		CHECK(strstr(why, "oxbow volume salvage v --pool c"));
		free(why);
		CHECK_EQ(world_call_end(world_call_begin(primary_known_to(a), "POST", "/v1/volumes/v/salvage",
							 "{\"pool\":\"c\",\"accept_loss\":true}"),
					UINT64_MAX, NULL),
			 200);
	}
	AWAIT(SETTLE_NS, in_sync_on(variant ? primary_known_to(a) : a) == 3);
	CHECK_EQ(io_within(SETTLE_NS, 0), 1);
}

TEST(in_sync_replicas_that_are_gone_from_their_pools_are_rebuilt_from_the_one_that_is_left)
{
	story_run(deleted_volume_story, 2);
}

/* The backup has b as offline. a is then deleted, or its disk goes back to before the backup. */
static void rejoined_replica_story(void)
{
	volume_make("a,b");
	struct sim_frozen *image = sim_disk_freeze(disk_of(a));
	machine_kill(b, 0);
	CHECK_EQ(io_within(SETTLE_NS, 2), 2);
	fiber_sleep(SETTLE_NS);
	uint64_t backup = meta_memory_revision(w.store);
	machine_start(b);
	AWAIT(SETTLE_NS, in_sync_on(a) == 2);
	if (variant) {
		order(REMOVE, "a");
		AWAIT(SETTLE_NS, !has_replica(a));
	}
	CHECK_EQ(io_within(SETTLE_NS, 3), 3);
	all_kill();
	restore(backup);
	if (!variant)
		sim_disk_restore(disk_of(a), image, false);
	sim_frozen_free(image);
	all_start();
	CHECK_EQ(io_within(SETTLE_NS, 0), 3);
}

TEST(a_replica_that_rejoined_after_the_backup_takes_over_from_rolled_back_or_deleted_ones)
{
	story_run(rejoined_replica_story, 2);
}

/* Of the restored set, a missed writes and b is deleted. Nothing shows whether a has served since, so a person chooses. */
static void stale_and_deleted_story(void)
{
	volume_make_as(CREATE_WITHOUT_MINIMUM, "b,c");
	uint64_t backup = meta_memory_revision(w.store);
	machine_kill(c, 0);
	AWAIT(SETTLE_NS, io_on(a, 2, now_ns() + SETTLE_NS) == 2);
	machine_kill(a, 0); /* with another engine, nothing proves that c has only fallen behind */
	machine_start(a);
	AWAIT(SETTLE_NS, io_on(a, 2, now_ns() + SETTLE_NS) == 2);
	replica_move(b, a);
	all_kill();
	restore(backup);
	all_start();
	CHECK_EQ(io_within(SETTLE_NS, 0), NO_ANSWER);
	struct mirror_status s = status_on(a);
	CHECK(s.copy_count == 3 && s.copies[1].session == MIRROR_STALE && s.copies[2].is_ahead);
}

TEST(a_stale_replica_is_not_served_while_a_later_one_is_in_a_pool_that_the_restored_set_does_not_name)
{
	story_run(stale_and_deleted_story, 1);
}

/* The restored set is a and b. Meanwhile c has become the only in-sync replica, under the same engine. */
static void fallen_behind_story(void)
{
	volume_make_as(CREATE_WITHOUT_MINIMUM, "a,b,c");
	machine_kill(c, 0);
	AWAIT(SETTLE_NS, io_on(a, 2, now_ns() + SETTLE_NS) == 2 && in_sync_on(a) == 2);
	fiber_sleep(SETTLE_NS);
	uint64_t backup = meta_memory_revision(w.store);
	machine_kill(b, 0);
	AWAIT(SETTLE_NS, io_on(a, 3, now_ns() + SETTLE_NS) == 3);
	machine_start(c);
	AWAIT(SETTLE_NS, in_sync_on(a) == 2);
	order(REMOVE, "a");
	AWAIT(SETTLE_NS, !has_replica(a));
	CHECK_EQ(io_within(SETTLE_NS, 4), 4);
	machine_kill(a, 0);
	machine_kill(c, 0);
	restore(backup);
	machine_start(c);
	machine_start(b);
	machine_start(a);
	CHECK_EQ(io_within(SETTLE_NS, 0), 4);
}

TEST(a_later_set_is_taken_from_an_offline_replica_if_a_member_has_only_fallen_behind_it)
{
	story_run(fallen_behind_story, 1);
}

/* The restored set has b as offline, and b has since come back. Engines that end before they hear of that use up the forgotten epochs. */
static void used_up_epochs_story(void)
{
	volume_make("b,c");
	machine_kill(b, 0);
	AWAIT(SETTLE_NS, io_on(a, 2, now_ns() + SETTLE_NS) == 2 && in_sync_on(a) == 1);
	fiber_sleep(SETTLE_NS);
	uint64_t backup = meta_memory_revision(w.store);
	machine_start(b);
	AWAIT(SETTLE_NS, in_sync_on(a) == 2);
	CHECK_EQ(io_within(SETTLE_NS, 3), 3);
	uint64_t epoch = status_on(a).epoch;
	all_kill();
	restore(backup);
	for (uint64_t claimed = 0; claimed < epoch; machine_kill(a, 0)) {
		machine_start(a);
		AWAIT(SETTLE_NS, status_on(a).copy_count);
		claimed = status_on(a).epoch;
	}
	machine_start(variant ? b : c);
	machine_start(a);
	fiber_sleep(NS_PER_S);
	machine_start(variant ? c : b);
	fiber_sleep(PROGRESS_NS);
	CHECK_EQ(io_within(SETTLE_NS, 0), 3);
	AWAIT(SETTLE_NS, in_sync_on(primary_known_to(c)) == 2);
}

TEST(a_forgotten_set_is_found_after_short_lived_engines_have_used_up_its_epoch)
{
	story_run(used_up_epochs_story, 2);
}

/* The restore forgets that b came in sync, and a lease. For all that a knows, b has served alone since. */
static void forgotten_lease_story(void)
{
	volume_make("a,b");
	machine_kill(b, 0);
	AWAIT(SETTLE_NS, io_on(a, 2, now_ns() + SETTLE_NS) == 2 && in_sync_on(a) == 1);
	machine_start(b);
	while (status_on(a).copies[1].role != VIEW_JOINING)
		fiber_sleep(NS_PER_MS / 10);
	uint64_t backup = meta_memory_revision(w.store);
	AWAIT(SETTLE_NS, in_sync_on(a) == 2);
	const char *body = "{\"node\":\"c\",\"claim\":\"01020000-0000-4000-8000-000000000000\"}";
	CHECK_EQ(world_call_end(world_call_begin(a, "POST", "/v1/volumes/v/lease", body), UINT64_MAX, NULL),
		 200);
	fiber_sleep(NS_PER_S);
	all_kill();
	restore(backup);
	machines_for_each (m) {
		free(m->leases);
		m->leases = NULL;
	}
	machine_start(a);
	machine_start(c);
	fiber_sleep(SETTLE_NS);
	CHECK(!status_on(a).serves && status_on(a).view_was_restored);
	machine_start(b);
	AWAIT(SETTLE_NS, in_sync_on(a) == 2);
}

TEST(a_forgotten_lease_does_not_hide_a_forgotten_set)
{
	story_run(forgotten_lease_story, 1);
}

/* The restore undoes a fail-over to b, which had not served yet. */
static void forgotten_claim_story(void)
{
	uint64_t backup = volume_make("a,b");
	fiber_sleep(SETTLE_NS);
	machine_kill(a, 0);
	AWAIT(SETTLE_NS, status_on(b).copies[1].session == MIRROR_OPEN);
	meta_memory_outage(w.store, 8 * NS_PER_S); /* so b cannot remove a */
	fiber_sleep(7 * NS_PER_S);
	CHECK(!status_on(b).serves);
	machine_kill(b, 0);
	restore(backup);
	machine_start(a);
	CHECK_EQ(io_within(SETTLE_NS, 2), 2);
	machine_start(b);
	AWAIT(SETTLE_NS, in_sync_on(a) == 2);
	CHECK_EQ(io_within(SETTLE_NS, 0), 2);
}

TEST(a_replica_is_not_ahead_for_keeping_a_forgotten_set_under_which_nothing_was_served)
{
	story_run(forgotten_claim_story, 1);
}

/* ---- primaries that have a heartbeat and do not serve ---- */

static void crash_loop_main(void *arg)
{
	(void)arg;
	for (;;) {
		machine_kill(a, 0);
		fiber_sleep(NS_PER_S);
		machine_start(a);
		fiber_sleep((1 + variant) * 300 * NS_PER_MS);
	}
}

static void crash_loop_story(void)
{
	volume_make("a,b");
	fiber_spawn(rt_current(), "crashes", crash_loop_main, NULL);
	AWAIT(PROGRESS_NS, in_sync_on(b));
	fiber_sleep(SETTLE_NS);
	CHECK(primary_known_to(c) == b);
	CHECK_EQ(record_on(c)->deed_count, 1);
}

TEST(a_primary_that_restarts_faster_than_its_heartbeat_expires_loses_its_volumes)
{
	story_run(crash_loop_story, 3);
}

static void early_move_story(void)
{
	char *reply;
	volume_make("a,b");
	for (unsigned i = 0; i < 2; i++) {
		machine_kill(b, 0);
		machine_start(b);
		fiber_sleep(300 * NS_PER_MS);
	}
	struct world_call *move = world_call_begin(a, "POST", "/v1/volumes/v/move", "{\"node\":\"b\"}");
	for (unsigned i = 0; variant && i < 20; i++) {
		fiber_sleep(300 * NS_PER_MS);
		machine_kill(b, 0);
		machine_start(b);
	}
	CHECK_EQ(world_call_end(move, UINT64_MAX, &reply), variant ? 409 : 200);
	CHECK(!variant || (strstr(reply, "keeps restarting") && record_on(c)->deed_count == 0));
	free(reply);
}

TEST(a_move_to_a_node_that_has_restarted_twice_waits_to_see_whether_that_is_a_crash_loop)
{
	story_run(early_move_story, 2);
}

static void restarts_story(void)
{
	volume_make("a,b");
	for (int byte = 2; byte < 8; byte++) {
		machine_kill(a, 0);
		machine_start(a);
		CHECK_EQ(io_within(PROGRESS_NS, byte), byte);
		fiber_sleep(variant * 2 * NS_PER_S);
	}
	CHECK_EQ(record_on(c)->deed_count, 0);
}

TEST(a_primary_that_restarts_only_briefly_or_serves_in_between_keeps_its_volumes)
{
	story_run(restarts_story, 2);
}

/* ---- dead daemons ---- */

static void move(const char *body)
{
	CHECK_EQ(world_call_end(world_call_begin(c, "POST", "/v1/volumes/v/move", body), UINT64_MAX, NULL),
		 200);
}

/* Until the leases of the opens have ended, and then a part of the time between two pings. */
static void keep_in_use(void)
{
	CHECK_EQ(io_within(SETTLE_NS, 0), 1);
	fiber_sleep(3 * NS_PER_S + variant * 130 * NS_PER_MS);
}

static void leader_make(struct machine *leader)
{
	while (!node_leads(leader->node)) {
		machines_for_each (m) {
			if (m == leader || !node_leads(m->node))
				continue;
			sim_node_pause(m->sim_node);
			fiber_sleep(4 * NS_PER_S);
			resume(m);
		}
		fiber_sleep(NS_PER_S);
	}
}

static void killed_story(void)
{
	const bool is_pair = variant & 2;
	fiber_sleep(NS_PER_S);
	leader_make(variant & 1 ? a : c);
	volume_make(is_pair ? "a,b" : "a,b,c");
	keep_in_use();
	machine_kill(a, 0);
	fiber_sleep(POLL_NS);
	CHECK_EQ(io_within((is_pair ? 2600 : 1600) * NS_PER_MS, 2), 2);
	machine_start(a);
	AWAIT(SETTLE_NS, in_sync_on(primary_known_to(c)) == (is_pair ? 2 : 3));
	CHECK_EQ(record_on(c)->deed_count, 1);
}

TEST(a_killed_primary_is_replaced_before_its_heartbeat_ends_also_if_it_was_the_leader)
{
	story_run(killed_story, 4);
}

static void prompt_restart_story(void)
{
	volume_make("a,b,c");
	keep_in_use();
	machine_kill(a, 0);
	fiber_sleep(700 * NS_PER_MS);
	machine_start(a);
	CHECK_EQ(io_within(NS_PER_S, 2), 2);
	fiber_sleep(PROGRESS_NS);
	CHECK_EQ(record_on(c)->deed_count, 0);
	CHECK_EQ(document_count(node_facts(c->node), DOCUMENT_REACH), 0);
}

TEST(a_killed_primary_that_is_restarted_at_once_keeps_its_volumes)
{
	story_run(prompt_restart_story, 2);
}

enum { GIVEN_TO_PRIMARY, GIVEN_TO_OTHERS, GIVEN_TO_ALL, GIVEN_KINDS };
constexpr uint64_t GIVEN_PHASES = 10;

/* The time runs from the last heartbeat. Its first part is the primary's lease, and the others wait for the rest if they were given it. */
static void given_time_story(void)
{
	const uint64_t given_to = variant % GIVEN_KINDS, given_ns = 20 * NS_PER_S;
	fiber_sleep(NS_PER_S);
	w.options.fail_over_ns = given_ns;
	machines_for_each (m) {
		if (given_to != (m == a ? GIVEN_TO_OTHERS : GIVEN_TO_PRIMARY)) {
			machine_kill(m, 0);
			machine_start(m);
		}
	}
	fiber_sleep(PROGRESS_NS);
	volume_make("a,b,c");
	const uint64_t lease_ns =
		given_to == GIVEN_TO_OTHERS ? node_heartbeat_ttl_s(a->node) * NS_PER_S : given_ns / 2;
	const uint64_t silence_ns = lease_ns + (given_to == GIVEN_TO_PRIMARY ? 0 : given_ns / 2);
	const uint64_t renewal_ns = lease_ns / HEARTBEAT_RENEWALS;
	fiber_sleep(variant / GIVEN_KINDS * renewal_ns / GIVEN_PHASES);
	const uint64_t heartbeat_ns = a->node->cluster->lease_until_ns - lease_ns;
	CHECK(now_ns() - heartbeat_ns <= renewal_ns + POLL_NS);
	machine_kill(a, 0);
	fiber_sleep(heartbeat_ns + silence_ns - now_ns());
	CHECK(primary_known_to(c) == a);
	AWAIT(NS_PER_S, primary_known_to(c) != a);
}

TEST(a_fail_over_time_that_was_given_applies_to_a_killed_primary)
{
	story_run(given_time_story, GIVEN_KINDS * GIVEN_PHASES);
}

static void repeated_kills_story(void)
{
	volume_make("a,b,c");
	for (int turn = 0; turn < 4; turn++) {
		move("{\"node\":\"a\"}");
		AWAIT(SETTLE_NS, in_sync_on(a) == 3);
		fiber_sleep(2 * NS_PER_S);
		machine_kill(a, 0);
		fiber_sleep(2 * NS_PER_S);
		CHECK_EQ(primary_known_to(c) == a, turn == 3);
		AWAIT(PROGRESS_NS, primary_known_to(c) != a);
		machine_start(a);
		AWAIT(SETTLE_NS, in_sync_on(primary_known_to(c)) == 3);
	}
}

TEST(a_volume_that_keeps_losing_its_primary_waits_for_the_heartbeat_again)
{
	story_run(repeated_kills_story, 1);
}

static void primary_lost_main(void *machine)
{
	reach_primary_lost(((struct machine *)machine)->node, &spec.id);
}

static void moves_story(void)
{
	volume_make("a,b,c");
	move("{\"node\":\"b\"}");
	rt_call(c->rt, primary_lost_main, c);
	for (uint64_t until_ns = now_ns() + 3 * NS_PER_S; now_ns() < until_ns; fiber_sleep(POLL_NS))
		CHECK_EQ(document_count(node_facts(c->node), DOCUMENT_REACH), 0);
}

TEST(a_connection_that_ends_in_a_healthy_cluster_causes_no_report)
{
	story_run(moves_story, 1);
}

static bool is_refusal_reported(const struct machine *by, const struct machine *m)
{
	const struct reach_entry *e = reach_entry_find(reach_reports(by->node)->of, node_id(m->node));
	return e && e->is_dead;
}

static void rejecting_story(void)
{
	volume_make("a,b,c");
	sim_net_reject(a->sim_node, true);
	AWAIT(SETTLE_NS, is_refusal_reported(b, a) || is_refusal_reported(c, a));
	for (uint64_t until_ns = now_ns() + SETTLE_NS; now_ns() < until_ns; fiber_sleep(POLL_NS))
		CHECK(!reach_is_dead(b->node, node_id(a->node)) && !reach_is_dead(c->node, node_id(a->node)));
	CHECK_EQ(record_on(c)->deed_count, 1);
	CHECK_EQ(record_on(c)->deeds[0].kind, DEED_HOME_NO_NETWORK);
}

TEST(a_primary_behind_a_firewall_that_rejects_is_not_taken_for_dead)
{
	story_run(rejecting_story, 2);
}

static bool denial_is_known(void)
{
	const struct reach_reports *all = reach_reports(b->node);
	for (size_t i = 0; i < all->count; i++)
		if (all->of[i].denies_death)
			return true;
	return false;
}

static void deaf_story(void)
{
	volume_make("a,b,c");
	fiber_sleep(PROGRESS_NS);
	sim_net_reject(a->sim_node, true);
	AWAIT(SETTLE_NS, denial_is_known());
	meta_memory_faults(a->meta)->is_deaf = true;
	AWAIT(SETTLE_NS, reach_is_dead(b->node, node_id(a->node)));
	AWAIT(PROGRESS_NS, primary_known_to(c) != a);
	CHECK(node_is_alive(b->node, node_id(a->node)));
}

TEST(the_denial_of_a_primary_that_hears_nothing_more_from_the_metastore_lapses)
{
	story_run(deaf_story, 3);
}

/* a runs, but cannot deny its death. Then it hears nothing more from the other replicas, and reads from its own until its lease ends. */
static void taken_for_dead_story(void)
{
	volume_make("a,b,c");
	fiber_sleep(PROGRESS_NS);
	keep_in_use();
	a->is_cut_from_metastore = true;
	machine_faults_set(a);
	sim_net_reject(a->sim_node, true);
	rt_call(b->rt, primary_lost_main, b);
	AWAIT(NS_PER_S, is_refusal_reported(b, a));
	sim_net_cut(w.sim, b->sim_node, a->sim_node);
	sim_net_cut(w.sim, c->sim_node, a->sim_node);
	AWAIT(NS_PER_S / 4, primary_known_to(c) != a);
	CHECK_EQ(io_on(a, 0, now_ns() + NS_PER_S / 10), 1);
	CHECK_EQ(io_within(1600 * NS_PER_MS, 2), 2);
	CHECK_EQ(io_on(a, 0, now_ns() + NS_PER_S), NO_ANSWER);
}

TEST(a_primary_that_is_wrongly_taken_for_dead_reads_nothing_stale)
{
	story_run(taken_for_dead_story, 4);
}

/* One replica stands still for most of the long lease, or all of them answer late. */
static void slow_replicas_story(void)
{
	volume_make("a,b,c");
	keep_in_use();
	if (variant < 2)
		sim_node_pause(b->sim_node);
	else
		sim_net_faults(w.sim)->latency_min_ns = sim_net_faults(w.sim)->latency_max_ns =
			300 * NS_PER_MS;
	for (uint64_t until_ns = now_ns() + (variant < 2 ? 1400 * NS_PER_MS : PROGRESS_NS);
	     now_ns() < until_ns;)
		CHECK_EQ(io_on(a, 0, now_ns() + 2 * POLL_NS), 1);
	resume(b);
}

TEST(a_short_lease_stalls_no_read_beside_a_slow_replica_or_on_a_slow_network)
{
	story_run(slow_replicas_story, 4);
}

static void killed_replica_story(void)
{
	volume_make("a,b");
	fiber_sleep(PROGRESS_NS);
	keep_in_use();
	machine_kill(b, 0);
	CHECK_EQ(io_on(a, 2, now_ns() + 1300 * NS_PER_MS), 2);
}

TEST(one_of_two_replicas_gets_no_more_grace_once_its_daemon_is_found_dead)
{
	story_run(killed_replica_story, 3);
}

/* a has no replica, or its disk hangs. */
static void cut_off_story(void)
{
	volume_make(variant ? "a,b" : "b");
	link_set(a, b, false);
	*sim_disk_faults(disk_of(a)) =
		(struct sim_disk_faults){.stall_one_in = 1, .stall_ns = 10 * SETTLE_NS};
	CHECK_EQ(io_within(PROGRESS_NS, 2), 2);
	CHECK(primary_known_to(c) == b);
}

TEST(a_primary_that_reaches_no_in_sync_replica_hands_the_volume_to_a_node_that_has_one)
{
	story_run(cut_off_story, 2);
}

static void cut_off_from_draining_story(void)
{
	volume_make("a,b");
	CHECK_EQ(world_call_end(world_call_begin(c, "PATCH", "/v1/nodes/b", "{\"duty\":\"draining\"}"),
				UINT64_MAX, NULL),
		 200);
	link_set(a, b, false);
	*sim_disk_faults(disk_of(a)) =
		(struct sim_disk_faults){.stall_one_in = 1, .stall_ns = 10 * SETTLE_NS};
	CHECK_EQ(io_within(PROGRESS_NS, 2), 2);
	fiber_sleep(60 * NS_PER_S);
	CHECK(primary_known_to(c) == b);
}

TEST(a_node_that_is_being_drained_takes_over_if_only_its_replica_works)
{
	story_run(cut_off_from_draining_story, 1);
}

static void replacement_cut_at_removal(void *ctx, const struct log_event *event)
{
	bool *was_cut = ctx;
	if (*was_cut || strcmp(event->event, "replica.removing") != 0)
		return;
	link_set(a, c, false);
	*was_cut = true;
}

static void replacement_fails_story(void)
{
	static bool was_cut;
	was_cut = false;
	volume_make("a,b");
	CHECK_EQ(world_call_end(world_call_begin(a, "PATCH", "/v1/volumes/v/wish", "{\"replicas\":2}"),
				UINT64_MAX, NULL),
		 200);
	CHECK_EQ(world_call_end(world_call_begin(a, "PATCH", "/v1/nodes/b", "{\"duty\":\"draining\"}"),
				UINT64_MAX, NULL),
		 200);
	log_sink_set(replacement_cut_at_removal, &was_cut, LOG_LEVEL_INFO);
	AWAIT(SETTLE_NS, was_cut);
	AWAIT(SETTLE_NS, !errands_status(replicated_find(a->node, &spec.id)).is_under_way);
	CHECK_EQ(io_within(PROGRESS_NS, 2), 2);
	CHECK_EQ(in_sync_on(a), 2);
	CHECK(has_replica(b));

	link_set(a, c, true);
	AWAIT(SETTLE_NS, !has_replica(b) && in_sync_on(a) == 2);
	CHECK_EQ(io_within(PROGRESS_NS, 0), 2);
}

TEST(a_drained_replica_stays_if_its_replacement_fails_just_before_the_removal)
{
	story_run(replacement_fails_story, 3);
}

/* c is slow to delete its removed replica. The primary dies while it adds one there again, after its first write to the metastore, if any. */
static void interrupted_add_story(void)
{
	static struct order add = {.kind = ADD, .pools = "c"};
	volume_make("a,b,c");
	c->is_cut_from_metastore = true;
	machine_faults_set(c);
	order(REMOVE, "c");
	CHECK(has_replica(c) && facts_reap(node_facts(b->node), NULL, &spec.id));
	AWAIT(SETTLE_NS, status_on(a).serves);
	const uint64_t revision = meta_memory_revision(w.store), deadline_ns = now_ns() + 200 * NS_PER_MS;
	fiber_spawn_big(a->rt, "add", order_main, &add);
	while (meta_memory_revision(w.store) == revision && now_ns() < deadline_ns)
		fiber_sleep(10 * NS_PER_US);
	machine_kill(a, 0);
	isolate(c, false);
	AWAIT(SETTLE_NS, !has_replica(c));
	CHECK_EQ(io_within(PROGRESS_NS, 0), 1);
}

TEST(an_interrupted_add_does_not_orphan_the_replica_that_was_removed_from_that_pool)
{
	story_run(interrupted_add_story, 3);
}

/* a has no replica, and gets no large packets. Each replica that it tries to read fails in turn. */
static void small_packets_story(void)
{
	volume_make("b,c");
	sim_net_degrade(a->sim_node, 1500, 0);
	CHECK_EQ(io_within(PROGRESS_NS, 0), 1);
	CHECK(primary_known_to(c) != a);
}

TEST(a_primary_whose_own_network_is_at_fault_does_not_try_every_replica_first)
{
	story_run(small_packets_story, 1);
}

/* a has no replica, and each call to b takes seconds. In the second variant a's network has just lost packets, but no ping is late any more. */
static void slow_calls_story(void)
{
	volume_make("b");
	fiber_sleep(SETTLE_NS);
	CHECK_EQ(io_within(SETTLE_NS, 0), 1);
	if (variant)
		sim_net_degrade(a->sim_node, 0, 35);
	fiber_sleep(4 * NS_PER_S);
	sim_net_degrade(a->sim_node, 0, 0);
	*sim_disk_faults(disk_of(b)) =
		(struct sim_disk_faults){.stall_one_in = 1, .stall_ns = 1700 * NS_PER_MS};
	uint64_t began_ns = now_ns();
	(void)io_on(a, 2, began_ns + PROGRESS_NS);
	CHECK(variant ||
	      now_ns() >=
		      began_ns + 13 * NS_PER_S / 2); /* long enough for a hand-over, which cuts it short */
	CHECK(primary_known_to(c) == (variant ? b : a));
}

TEST(a_few_punctual_pings_do_not_make_a_lossy_network_pass_for_a_busy_disk)
{
	story_run(slow_calls_story, 2);
}

/* One of a's two remote replicas hangs. */
static void one_hung_story(void)
{
	volume_make("b,c");
	fiber_sleep(variant * SETTLE_NS);
	sim_node_pause(b->sim_node);
	CHECK_EQ(io_within(PROGRESS_NS, 2), 2);
	CHECK_EQ(record_on(c)->deed_count, 0);
}

TEST(a_primary_without_a_replica_keeps_a_volume_that_loses_only_one)
{
	story_run(one_hung_story, 2);
}

static void local_create_main(void *arg)
{
	struct node_volume volume;
	struct node_why why;
	bool created;
	CHECK_OK(node_volume_create(a->node, "a", arg, &created, &volume, &why));
}

/* As a client that connects. */
static void local_note_main(void *arg)
{
	uint8_t note[POOL_NOTE_BYTES_MAX];
	uint32_t len_bytes;
	(void)!engines_note_get(a->engines, arg, 0, note, &len_bytes);
}

/* The creation of a second local volume holds the pool, and a client of the first waits for that. */
static void hung_local_volume_story(void)
{
	static struct volume_spec first = {.id = {{1, 2, 0, 0, 0, 0, 0x40, 0, 0x80}},
					   .name = "first",
					   .size_bytes = MiB,
					   .lba_bytes = BLOCK};
	static struct volume_spec second = {.id = {{1, 3, 0, 0, 0, 0, 0x40, 0, 0x80}},
					    .name = "second",
					    .size_bytes = MiB,
					    .lba_bytes = BLOCK};
	volume_make("b");
	rt_call(a->rt, local_create_main, &first);
	*sim_disk_faults(disk_of(a)) =
		(struct sim_disk_faults){.stall_one_in = 1, .stall_ns = 10 * SETTLE_NS};
	fiber_spawn_big(a->rt, "create", local_create_main, &second);
	fiber_sleep(NS_PER_S);
	fiber_spawn_big(a->rt, "note", local_note_main, &first.id);
	AWAIT(SETTLE_NS, a->engines->opening.holder);
	CHECK_EQ(io_within(PROGRESS_NS, 2), 2);
}

TEST(a_local_volume_on_a_hung_disk_keeps_no_client_from_a_replicated_one)
{
	story_run(hung_local_volume_story, 1);
}

/* No node can do better: both disks hang, and in the second variant the link is cut too. */
static void hopeless_story(void)
{
	volume_make("a,b");
	link_set(a, b, !variant);
	*sim_disk_faults(disk_of(a)) = *sim_disk_faults(disk_of(b)) =
		(struct sim_disk_faults){.stall_one_in = 1, .stall_ns = 10 * SETTLE_NS};
	CHECK_EQ(io_within(25 * NS_PER_S, 2), NO_ANSWER);
	CHECK(variant || record_on(c)->deed_count == 0); /* they are only busy, until a command times out */
	CHECK_EQ(io_within(2 * SETTLE_NS, 2), NO_ANSWER);
	CHECK(record_on(c)->deed_count < FACT_DEEDS_MAX);
}

TEST(a_volume_that_no_node_can_serve_is_not_passed_back_and_forth)
{
	story_run(hopeless_story, 2);
}

/* The machine was etcd's leader too. Calls are slow during the election, and heartbeats start anew after it. */
static void election_story(void)
{
	const uint64_t heartbeat_ns = 3 * NS_PER_S;
	volume_make("a,b,c");
	fiber_sleep(10 * NS_PER_S + variant * 170 * NS_PER_MS);
	sim_node_pause(a->sim_node);
	for (struct machine *m = b; m <= c; m++) {
		struct meta_memory_faults *faults = meta_memory_faults(m->meta);
		faults->delay_min_ns = faults->delay_max_ns = NS_PER_S / 2;
	}
	fiber_sleep(2 * NS_PER_S);
	meta_memory_outage(w.store, 1);
	machine_faults_set(b);
	machine_faults_set(c);
	AWAIT(heartbeat_ns + NS_PER_S, primary_known_to(c) != a);
	CHECK_EQ(io_within(3 * NS_PER_S, 2), 2);
	resume(a);
}

TEST(a_primary_that_takes_the_metastore_leader_with_it_is_replaced_as_soon_as_its_heartbeat_ends)
{
	story_run(election_story, 4);
}

static void network_outage_story(void)
{
	volume_make("a,b,c");
	fiber_sleep(10 * NS_PER_S);
	machines_for_each (m)
		isolate(m, true);
	fiber_sleep(10 * NS_PER_S + variant * 700 * NS_PER_MS);
	machines_for_each (m)
		isolate(m, false);
	fiber_sleep(30 * NS_PER_S);
	CHECK_EQ(record_on(c)->deed_count, 0);
}

TEST(an_outage_of_the_whole_network_causes_no_fail_over)
{
	story_run(network_outage_story, 4);
}

static void freezes_story(void)
{
	volume_make("a,b");
	for (int byte = 2; byte < 10; byte++) {
		struct machine *m = primary_known_to(c);
		AWAIT(2 * SETTLE_NS, in_sync_on(m) == 2);
		sim_node_pause(m->sim_node);
		CHECK_EQ(io_within(PROGRESS_NS, byte), byte);
		resume(m);
	}
}

TEST(a_volume_whose_primaries_keep_freezing_fails_over_in_time_every_time)
{
	story_run(freezes_story, 1);
}

static void unanswered_call_story(void)
{
	volume_make("a,b,c");
	link_set(a, b, false);
	CHECK_EQ(io_on(a, 2, now_ns() + POLL_NS), NO_ANSWER);
	uint64_t began_ns = now_ns();
	move("{\"node\":\"c\"}");
	AWAIT(SETTLE_NS, !replicated_find(a->node, &spec.id) || !replicated_find(a->node, &spec.id)->mirror);
	CHECK(now_ns() - began_ns < 2 * NS_PER_S);
}

TEST(a_former_primary_does_not_wait_for_a_silent_replica_before_it_can_serve_again)
{
	story_run(unanswered_call_story, 1);
}

/* The new primary's open holds a's replica, and waits for a's disk. */
static void hung_close_story(void)
{
	volume_make("a,b,c");
	fiber_sleep(SETTLE_NS); /* nothing is in flight */
	*sim_disk_faults(disk_of(a)) =
		(struct sim_disk_faults){.stall_one_in = 1, .stall_ns = 10 * SETTLE_NS};
	a->is_cut_from_metastore = true;
	machine_faults_set(a);
	move("{\"node\":\"c\"}");
	AWAIT(SETTLE_NS, in_sync_on(c));
	a->is_cut_from_metastore = false;
	machine_faults_set(a);
	AWAIT(SETTLE_NS, !replicated_find(a->node, &spec.id));
}

TEST(a_former_primary_does_not_wait_for_its_hung_disk_before_it_can_serve_again)
{
	story_run(hung_close_story, 4);
}

/* As a primary does that hands the volume over, before it has the metastore's answer. */
static void engine_stop_main(void *arg)
{
	(void)arg;
	mirror_stop(replicated_find(a->node, &spec.id)->mirror);
}

static void stale_list_story(void)
{
	char *list = NULL;
	volume_make("a,b,c");
	fiber_sleep(SETTLE_NS); /* an idle primary seldom pings its replicas */
	a->is_cut_from_metastore = true;
	machine_faults_set(a);
	move("{\"node\":\"c\"}");
	AWAIT(SETTLE_NS, in_sync_on(c));
	CHECK_EQ(
		world_call_end(world_call_begin(c, "POST", "/v1/volumes/v/snapshots", "{\"name\":\"fresh\"}"),
			       UINT64_MAX, NULL),
		201);
	if (variant % 2)
		rt_call(a->rt, engine_stop_main, NULL);
	int status = world_call_end(world_call_begin(a, "GET", "/v1/volumes/v/snapshots", NULL), UINT64_MAX,
				    &list);
	CHECK(status != 200 || strstr(list, "fresh"));
	free(list);
}

TEST(a_former_primary_does_not_answer_with_its_old_list_of_snapshots)
{
	story_run(stale_list_story, 4);
}

static void early_list_story(void)
{
	struct world_call *calls[200];
	volume_make("a,b,c");
	struct world_call *moving = world_call_begin(c, "POST", "/v1/volumes/v/move", "{\"node\":\"c\"}");
	for (size_t i = 0; i < ARRAY_COUNT(calls); i++, fiber_sleep(NS_PER_MS / 2))
		calls[i] = world_call_begin(c, "GET", "/v1/volumes/v/snapshots", NULL);
	CHECK_EQ(world_call_end(moving, UINT64_MAX, NULL), 200);
	for (size_t i = 0; i < ARRAY_COUNT(calls); i++)
		CHECK(world_call_end(calls[i], UINT64_MAX, NULL) >= 200);
}

TEST(a_request_for_snapshots_is_answered_at_any_step_of_a_new_primarys_start)
{
	story_run(early_list_story, 2);
}

/* The open waits for b's disk, and its answer is lost. */
static void lost_open_story(void)
{
	volume_make("b");
	*sim_disk_faults(disk_of(b)) = (struct sim_disk_faults){.stall_one_in = 1, .stall_ns = NS_PER_S};
	machine_kill(a, 0);
	machine_start(a);
	AWAIT(SETTLE_NS, status_on(a).copy_count);
	fiber_sleep(100 * NS_PER_MS);
	CHECK(status_on(a).copies[0].session == MIRROR_NEVER);
	link_set(a, b, false);
	*sim_disk_faults(disk_of(b)) = (struct sim_disk_faults){0};
	machine_power_cut(b, 0);
	link_set(a, b, true);
	machine_start(b);
	AWAIT(PROGRESS_NS, in_sync_on(a));
}

TEST(an_open_whose_connection_broke_unnoticed_is_repeated_soon)
{
	story_run(lost_open_story, 1);
}

static void deleted_member_story(void)
{
	struct machine *d = &w.machines[3];
	volume_make_as(CREATE_WITHOUT_MINIMUM, "a,b,c");
	machine_kill(c, 0);
	AWAIT(SETTLE_NS, io_on(a, 2, now_ns() + SETTLE_NS) == 2 && in_sync_on(a) == 2);
	fiber_sleep(SETTLE_NS);
	uint64_t backup = meta_memory_revision(w.store);
	machine_kill(b, 0);
	AWAIT(SETTLE_NS, io_on(a, 3, now_ns() + SETTLE_NS) == 3);
	machine_start(c);
	AWAIT(SETTLE_NS, in_sync_on(a) == 2);
	CHECK_EQ(io_within(SETTLE_NS, 4), 4);
	machine_kill(c, 0);
	AWAIT(SETTLE_NS, io_on(a, 5, now_ns() + SETTLE_NS) == 5);
	replica_move(a, d);
	all_kill();
	restore(backup);
	machine_start(a);
	machine_start(b);
	machine_start(c);
	CHECK_EQ(io_within(SETTLE_NS, 0), NO_ANSWER);
}

TEST(a_set_with_a_deleted_member_is_not_served_while_a_pool_that_may_have_a_later_one_is_offline)
{
	story_run_on(4, deleted_member_story, 1);
}
