/*
 * migrate_test.c: records as the releases stored them. They are lines of "KEY JSON", taken from the archives in tests/released.
 *
 * A form that no archive has is made from the nearest record, as that release's encoder wrote it.
 */
#include "base/test.h"
#include "control/meta/meta_memory.h"
#include "control/migrate/migrate.h"
#include "control/migrate/private.h"
#include "sim/sim.h"

#include <stdio.h>

/* clang-format off */
static const char of_0_1_0[] = {
#embed "../../../tests/corpora/migrate_fuzz/0.1.0" suffix(, 0)
};
static const char of_0_2_0[] = {
#embed "../../../tests/corpora/migrate_fuzz/0.2.0" suffix(, 0)
};
static const char of_0_3_0[] = {
#embed "../../../tests/corpora/migrate_fuzz/0.3.0" suffix(, 0)
};
static const char of_0_4_0[] = {
#embed "../../../tests/corpora/migrate_fuzz/0.4.0" suffix(, 0)
};
static const char of_0_5_0[] = {
#embed "../../../tests/corpora/migrate_fuzz/0.5.0" suffix(, 0)
};
/* clang-format on */

#define AN_ID	"01020304-0506-4708-890a-0b0c0d0e0f10"
#define WALL_MS UINT64_C(1900000000000)

static void js_release(struct js **value)
{
	js_free(*value);
}
#define OWNED [[gnu::cleanup(js_release)]] struct js *

/* By key. */
static struct js *records_of(const char *lines)
{
	struct js *all = js_object();
	char *copy = mem_strdup(lines);
	for (char *rest = copy, *line; *(line = strsep(&rest, "\n"));) {
		const char *key = strsep(&line, " ");
		js_set(all, key, js_load(line, strlen(line)));
	}
	free(copy);
	return all;
}

struct search {
	const char *kind, *member, *text;
	const char *key;
};

static bool search_step(void *ctx, const char *key, struct js *value)
{
	struct search *s = ctx;
	if (begins_with(key, s->kind) && member_is(value, s->member, s->text))
		s->key = key;
	return !s->key;
}

static const char *key_of(const struct js *all, const char *kind, const char *member, const char *text)
{
	struct search s = {kind, member, text};
	js_walk(all, search_step, &s);
	CHECK(s.key);
	return s.key;
}

static struct js *named(const struct js *all, const char *kind, const char *name)
{
	return js_get(all, key_of(all, kind, "name", name));
}

static struct js *parsed(const char *text)
{
	struct js *value = js_load(text, strlen(text));
	CHECK(value);
	return value;
}

/* ---- one record ---- */

static bool changes_count(void *count, const char *key, struct js *value)
{
	*(unsigned *)count += migrate_record(key, value);
	CHECK(!migrate_record(key, value));
	return true;
}

static unsigned changes_in(const char *lines)
{
	OWNED all = records_of(lines);
	unsigned count = 0;
	js_walk(all, changes_count, &count);
	return count;
}

TEST(a_result_is_final_and_what_0_5_0_wrote_is_one)
{
	CHECK_EQ(changes_in(of_0_1_0) + changes_in(of_0_2_0) + changes_in(of_0_3_0), 0);
	CHECK_EQ(changes_in(of_0_4_0), 11);
	CHECK_EQ(changes_in(of_0_5_0), 0);
}

TEST(a_record_of_a_later_format_is_left_alone)
{
	OWNED all = records_of(of_0_4_0);
	struct js *volume = named(all, "volume/", "torn");
	js_set_u64(volume, "format", 2);
	CHECK(!migrate_record("volume/", volume) && !migrate_record("volume/", nullptr));
}

TEST(a_move_by_hand_is_a_pin_unless_the_record_says_otherwise)
{
	OWNED all = records_of(of_0_3_0);
	struct js *volume = named(all, "volume/", "plain");
	js_set_text(volume, "pinned_home", "");
	CHECK(!migrate_record("volume/", volume));
	js_unset(volume, "pinned_home");
	CHECK(migrate_record("volume/", volume));
	CHECK_STR(member_text(volume, "pinned_home"), member_text(volume, "home"));
}

static void deed_add(struct js *volume, const char *did, size_t replica)
{
	struct js *deed = js_object();
	js_set_text(deed, "did", did);
	js_set_text(deed, "id", js_text(js_at(js_get(volume, "placed"), replica)));
	js_push(js_get(volume, "deeds"), deed);
}

TEST(a_replica_is_pinned_if_a_person_was_the_last_to_place_it)
{
	OWNED all = records_of(of_0_2_0);
	struct js *volume = named(all, "volume/", "secret");
	deed_add(volume, "copy-added", 0);
	deed_add(volume, "copy-asked", 1);
	deed_add(volume, "copy-asked", 2);
	deed_add(volume, "copy-missing", 1);
	CHECK(migrate_record("volume/", volume) && !migrate_record("volume/", volume));
	const struct js *pinned = js_get(volume, "pinned"), *placed = js_get(volume, "placed");
	CHECK_EQ(js_length(pinned), 2);
	CHECK(js_equal(js_at(pinned, 0), js_at(placed, 0)) && js_equal(js_at(pinned, 1), js_at(placed, 2)));
}

/* The same commands made these volumes under both releases. */
TEST(a_volume_with_its_first_policy_gets_the_digest_of_that_policy)
{
	OWNED old = records_of(of_0_4_0);
	OWNED later = records_of(of_0_5_0);
	static const char *const names[] = {"automatic", "torn", "plain"};
	for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
		struct js *volume = named(old, "volume/", names[i]);
		char wanted[48];
		snprintf(wanted, sizeof(wanted), "00000001%.8s000000000000000100000000",
			 member_text(named(later, "volume/", names[i]), "request_digest") + 8);
		CHECK(migrate_record("volume/", volume) && !js_get(volume, "first_placement"));
		CHECK_STR(member_text(volume, "request_digest"), wanted);
	}
}

TEST(a_volume_whose_policy_has_changed_and_a_clone_get_no_digest)
{
	OWNED all = records_of(of_0_4_0);
	struct js *changed = named(all, "volume/", "torn"), *clone = named(all, "volume/", "twin");
	js_set_u64(changed, "replicas", 2);
	CHECK(migrate_record("volume/", changed) && migrate_record("volume/", clone));
	CHECK(!js_get(changed, "request_digest") && !js_get(changed, "first_placement"));
	CHECK(!js_get(clone, "request_digest") && !js_get(clone, "origin_stamp"));
}

TEST(an_error_without_a_reason_gets_that_of_its_words)
{
	OWNED all = records_of(of_0_3_0);
	const char *key = key_of(all, "job/", "kind", "backup");
	struct js *job = js_get(all, key);
	js_set_text(job, "hint", "to save the rest, repeat the command with --skip-damaged");
	CHECK(migrate_record(key, job));
	CHECK_STR(member_text(job, "reason"), "VolumeUnreadable");

	OWNED last =
		parsed("{\"format\":1,\"check_failure\":{\"message\":"
		       "\"target t: node n0 lacks master key 78b8387fb3585635, which wraps its secrets\"}}");
	CHECK(migrate_record("last-backup/", last));
	CHECK_STR(member_text(js_get(last, "check_failure"), "reason"), "TargetKeyMissing");
	js_set_text(js_get(last, "check_failure"), "reason", "Other");
	CHECK(!migrate_record("last-backup/", last));
}

TEST(an_export_of_0_2_0_names_the_snapshot_that_it_must_delete)
{
	OWNED job = parsed(
		"{\"format\":1,\"kind\":\"export\",\"checkpoint\":{\"snapshot\":\"export-9f3a11c0\"}}");
	CHECK(!migrate_record("job/" AN_ID, job));
	js_set_text(js_get(job, "checkpoint"), "snapshot", "export-01020304");
	CHECK(migrate_record("job/" AN_ID, job));
	CHECK_STR(member_text(js_get(job, "checkpoint"), "snapshot_id"),
		  "01020304-0506-4708-890a-0b0c0d0e0f11");
}

TEST(only_the_default_share_to_verify_becomes_a_daily_one)
{
	OWNED all = records_of(of_0_4_0);
	struct js *usual = js_get(all, "schedule/pair");
	CHECK(migrate_record("schedule/", usual) && js_true(js_get(usual, "verifies_daily")));
	js_set_bool(usual, "verifies_daily", false);
	CHECK(!migrate_record("schedule/", usual));
	js_unset(usual, "verifies_daily");
	js_set_u64(usual, "verify_percent", 5);
	CHECK(!migrate_record("schedule/", usual));
}

TEST(an_offset_within_one_snapshot_is_no_position_of_a_scrub)
{
	OWNED first = parsed("{\"format\":1,\"run\":{\"done\":null,\"layer\":null,\"offset_bytes\":4096}}");
	OWNED later = parsed("{\"format\":1,\"run\":{\"done\":null,\"layer\":\"" AN_ID
			     "\",\"offset_bytes\":4096}}");
	CHECK(migrate_record("scrub/", first) && migrate_record("scrub/", later));
	CHECK_EQ(member_u64(js_get(first, "run"), "offset_bytes"), 4096);
	CHECK_EQ(member_u64(js_get(later, "run"), "offset_bytes"), 0);
	CHECK_EQ(js_length(js_get(later, "run")), 1);
}

TEST(an_outbox_forgets_what_may_be_a_targets_effect_and_keeps_its_queue)
{
	OWNED all = records_of(of_0_4_0);
	struct js *outbox = js_get(all, "outbox/hook");
	const size_t queued = js_length(js_get(outbox, "queue"));
	CHECK(js_length(js_get(outbox, "open")) == 3 && migrate_record("outbox/hook", outbox));
	const struct js *told = js_get(outbox, "open");
	CHECK(js_length(told) == 2 && member_is(js_at(told, 0), "cause", "pool/n0/p0") &&
	      member_is(js_at(told, 1), "cause", "node/n2"));
	CHECK_EQ(js_length(js_get(outbox, "queue")), queued);
}

/* ---- tokens ---- */

TEST(the_lists_of_tokens_become_one)
{
	OWNED all = records_of(of_0_4_0);
	struct js *file = js_get(all, "tokens");
	CHECK(migrate_tokens(file) && !migrate_tokens(file));
	const struct js *tokens = js_get(file, "tokens");
	CHECK(js_length(tokens) == 6 && js_true(js_get(js_at(tokens, 4), "is_revoked")) &&
	      member_is(js_at(tokens, 5), "role", "attach"));
	CHECK(!js_true(js_get(file, "lacks_revocations")) && !js_get(file, "others") &&
	      !js_get(file, "limited"));
}

TEST(a_session_whose_token_was_deleted_is_revoked)
{
	OWNED all = records_of(of_0_1_0);
	struct js *file = js_get(all, "tokens"), *tokens = js_get(file, "tokens");
	js_push(tokens, js_object());
	js_push(tokens, js_object());
	js_set_u64(js_at(tokens, 2), "parent", 0x01dc32e1b8b96be5); /* the first token */
	js_set_u64(js_at(tokens, 3), "parent", 0x01dc32e1b8b96be6);
	CHECK(migrate_tokens(file) && js_true(js_get(file, "lacks_revocations")));
	for (size_t i = 0; i < 4; i++)
		CHECK_EQ(js_true(js_get(js_at(tokens, i), "is_revoked")), i == 3);
}

/* ---- the pass ---- */

struct world {
	struct rt *rt;
	struct meta_memory *store;
	struct meta *client;
	struct js *records;
	const char *const *nodes; /* the names of those that migrate at once, until NULL */
	uint32_t faults_one_in, started, running;
	uint64_t last_revisions; /* that a further pass of a new node has added */
	bool is_done;
};

static bool record_put(void *ctx, const char *key, struct js *value)
{
	const struct world *w = ctx;
	char *text = js_print(value, false);
	uint64_t revision;
	CHECK_OK(meta_put(w->client, key, text, strlen(text), 0, 0, &revision));
	free(text);
	return true;
}

static bool record_get(void *ctx, const char *key, struct js *unused)
{
	struct world *w = ctx;
	struct meta_list found;
	(void)unused;
	CHECK_OK(meta_get(w->client, key, &found));
	js_set(w->records, key, parsed(found.entries[0].value));
	meta_list_free(&found);
	return true;
}

static void node_main(void *arg)
{
	struct world *w = arg;
	struct meta *m = meta_memory_client(w->store, w->rt);
	struct uuid id;
	CHECK_OK(uuid_parse(key_of(w->records, "node/", "name", w->nodes[w->started++]) + strlen("node/"),
			    &id));
	*meta_memory_faults(m) = (struct meta_memory_faults){.delay_max_ns = NS_PER_MS,
							     .refused_one_in = w->faults_one_in,
							     .lost_answer_one_in = w->faults_one_in,
							     .lost_request_one_in = w->faults_one_in};
	for (int err; (err = migrate_metastore(m, &id, WALL_MS));)
		CHECK(w->faults_one_in && (err == OXE_NOTREADY || err == OXE_INDOUBT));
	w->running--;
}

static void world_main(void *arg)
{
	struct world *w = arg;
	OWNED keys = js_copy(w->records);
	js_walk(keys, record_put, w);
	for (size_t i = 0; w->nodes[i]; i++, w->running++)
		fiber_spawn_big(w->rt, "node", node_main, w);
	while (w->running)
		fiber_sleep(NS_PER_S);
	const uint64_t revision = meta_memory_revision(w->store);
	CHECK_OK(migrate_metastore(w->client, &(struct uuid){{1}}, WALL_MS + 1));
	w->last_revisions = meta_memory_revision(w->store) - revision;
	js_walk(keys, record_get, w);
	w->is_done = true;
}

/* Replaces the records with what the metastore has afterwards. */
static void pass_run(struct js *records, const char *const *nodes, uint64_t seed, uint32_t faults_one_in)
{
	struct sim *sim = sim_new(seed);
	struct world w = {.records = records, .nodes = nodes, .faults_one_in = faults_one_in};
	w.store = meta_memory_new(sim_node_start(sim_node_new(sim, "meta")), seed, 0);
	w.rt = sim_node_start(sim_node_new(sim, "nodes"));
	w.client = meta_memory_client(w.store, w.rt);
	fiber_spawn_big(w.rt, "world", world_main, &w);
	CHECK(sim_run(sim, &w.is_done, 3600 * NS_PER_S) == SIM_DONE);
	CHECK_EQ(w.last_revisions, 0);
	sim_free(sim);
	meta_memory_free(w.store);
}

static const char *const only_n0[] = {"n0", nullptr}, *const all_nodes[] = {"n0", "n1", "n2", nullptr};

static uint64_t scrub_request_ms(const struct js *all, const char *pool)
{
	return member_u64(named(all, "pool/", pool), "scrub_request_ms");
}

TEST(three_nodes_store_the_same_records_whatever_the_metastore_loses)
{
	for (uint64_t seed = 1; seed <= 10; seed++) {
		OWNED stored = records_of(of_0_4_0);
		OWNED wanted = records_of(of_0_4_0);
		for (unsigned i = 0; i < 300; i++) { /* several pages and transactions */
			char key[32];
			snprintf(key, sizeof(key), "volume/%u", i);
			js_set(stored, key, js_copy(named(stored, "volume/", "torn")));
			js_set(wanted, key, js_copy(named(wanted, "volume/", "torn")));
		}
		js_walk(wanted, changes_count, &(unsigned){0});
		pass_run(stored, all_nodes, seed, seed % 2 ? 10 : 0);
		CHECK(js_equal(stored, wanted));
	}
}

TEST(a_node_that_leaves_0_3_0_or_earlier_has_its_pools_ask_for_a_scrub)
{
	static const char *const releases[] = {of_0_1_0, of_0_2_0, of_0_3_0};
	for (size_t i = 0; i < ARRAY_COUNT(releases); i++) {
		OWNED all = records_of(releases[i]);
		pass_run(all, only_n0, 1, 0);
		CHECK_EQ(scrub_request_ms(all, "p0"), WALL_MS);
		CHECK_EQ(scrub_request_ms(all, "p1"), 0);
	}
}

TEST(that_request_is_later_than_what_other_clocks_have_dated)
{
	OWNED all = records_of(of_0_3_0);
	js_set_u64(named(all, "volume/", "plain"), "created_wall_ns", (WALL_MS + 5) * NS_PER_MS);
	pass_run(all, only_n0, 1, 0);
	CHECK_EQ(scrub_request_ms(all, "p0"), WALL_MS + 5);
	js_set(all, "scrub/" AN_ID, parsed("{\"format\":1,\"run\":{\"request_ms\":1900000000010}}"));
	pass_run(all, only_n0, 1, 0);
	CHECK_EQ(scrub_request_ms(all, "p0"), WALL_MS + 11);
}

TEST(the_scrub_that_0_5_0_asked_for_keeps_its_time)
{
	OWNED all = records_of(of_0_5_0);
	js_set_u64(named(all, "node/", "n2"), "upgraded_ms", 77);
	pass_run(all, only_n0, 1, 0);
	CHECK(scrub_request_ms(all, "p0") == 77 && scrub_request_ms(all, "p1") == 77);
}

TEST(targets_that_share_an_id_get_those_that_0_5_0_shows)
{
	OWNED all = records_of(of_0_3_0);
	OWNED alone = js_copy(js_get(all, "target/holed"));
	js_set_text(js_get(all, "target/open"), "id", AN_ID);
	js_set_text(js_get(all, "target/sealed"), "id", AN_ID);
	pass_run(all, all_nodes, 1, 0);
	CHECK_STR(member_text(js_get(all, "target/open"), "id"), "3c66438c-0b8b-484b-b027-09b06638933b");
	CHECK_STR(member_text(js_get(all, "target/sealed"), "id"), "a4ccacd9-c19d-403c-9c64-43269f162cc6");
	CHECK(js_equal(js_get(all, "target/holed"), alone));
}
