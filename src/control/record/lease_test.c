/* lease_test.c: the rules of a lease, without a node. */
#include "control/record/lease.h"

#include "base/prng.h"
#include "base/test.h"
#include "control/record/lease_user.h"

#define NONE_STALE 0u
#define ALL_STALE  UINT32_MAX

static const struct uuid nil;

static struct uuid id_of(unsigned number)
{
	return number ? (struct uuid){{0x11, 0x22, 0x33, 0x44, 0x55, [15] = (uint8_t)number}} : nil;
}

/* The token, or nil with *err set. Node and claim by number; 0: none. */
static struct uuid ask(struct lease *l, struct lease_request request, unsigned node, unsigned claim,
		       uint32_t stale, int *err)
{
	static unsigned draws;
	uint32_t index;
	request.holder.node_id = id_of(node);
	request.holder.claim = id_of(claim);
	*err = lease_acquire(l, &request, stale, id_of(++draws % 200 + 1), &index);
	return *err ? nil : lease_host(l, index)->token;
}

static struct uuid take(struct lease *l, unsigned node, unsigned claim, uint32_t stale)
{
	int err;
	struct uuid token = ask(l, (struct lease_request){0}, node, claim, stale, &err);
	CHECK_OK(err);
	return token;
}

static int refusal(struct lease *l, struct lease_request request, unsigned node, unsigned claim)
{
	int err;
	uint64_t serial = l->serial;
	ask(l, request, node, claim, NONE_STALE, &err);
	CHECK_EQ(l->serial, serial);
	return err;
}

static void release(struct lease *l, enum lease_end how, unsigned number)
{
	struct uuid id = id_of(number);
	lease_release(l, how, &id, id_of(250));
}

TEST(an_exclusive_holder_keeps_everybody_else_out_and_asking_again_changes_nothing)
{
	struct lease l = {0};
	CHECK_OK(lease_check(&l, &nil));
	struct uuid token = take(&l, 1, 11, NONE_STALE), again = take(&l, 1, 11, NONE_STALE);
	CHECK(uuid_equal(&token, &again));
	CHECK_EQ(l.serial, 1);
	CHECK_OK(lease_check(&l, &token));
	CHECK_ERR(lease_check(&l, &nil), OXE_BUSY);
	CHECK_ERR(refusal(&l, (struct lease_request){0}, 2, 12), OXE_BUSY);
	CHECK_ERR(refusal(&l, (struct lease_request){0}, 1, 13), OXE_BUSY);
	CHECK_ERR(refusal(&l, (struct lease_request){.is_shared = true}, 2, 12), OXE_BUSY);
}

TEST(a_displaced_generation_stays_refused_after_its_successor_has_left)
{
	struct lease l = {0};
	struct uuid old = take(&l, 1, 11, NONE_STALE), next = take(&l, 2, 12, ALL_STALE);
	CHECK_ERR(lease_check(&l, &old), OXE_REVOKED);
	release(&l, LEASE_DETACHED, 11);
	CHECK_OK(lease_check(&l, &next));
	release(&l, LEASE_DETACHED, 12);
	CHECK_OK(lease_check(&l, &nil));
	CHECK_ERR(lease_check(&l, &old), OXE_REVOKED);
	CHECK_ERR(refusal(&l, (struct lease_request){.holder.token = old}, 1, 11), OXE_REVOKED);
	struct uuid anew = take(&l, 1, 13, NONE_STALE);
	CHECK_EQ(lease_token_generation(&anew), 3);
	CHECK_ERR(lease_check(&l, &old), OXE_REVOKED);
}

TEST(a_token_is_not_confirmed_for_another_node)
{
	struct lease l = {0};
	const struct lease_request confirm = {.holder.token = take(&l, 1, 11, NONE_STALE)};
	CHECK_OK(refusal(&l, confirm, 1, 11));
	CHECK_ERR(refusal(&l, confirm, 2, 11), OXE_REVOKED);
}

TEST(shared_holders_admit_each_other_up_to_the_limit_and_block_an_exclusive_one)
{
	const struct lease_request shared = {.is_shared = true};
	struct lease l = {0};
	int err;
	for (unsigned i = 1; i <= LEASE_HOLDERS_MAX; i++)
		ask(&l, shared, i, 10 + i, ALL_STALE, &err);
	CHECK_EQ(l.count, LEASE_HOLDERS_MAX);
	CHECK_OK(lease_check(&l, &nil));
	CHECK_ERR(refusal(&l, shared, 9, 19), OXE_TOOBIG);
	ask(&l, shared, 9, 19, 1u, &err);
	CHECK_OK(err);
	ask(&l, (struct lease_request){0}, 10, 20, ALL_STALE << 1, &err);
	CHECK_ERR(err, OXE_BUSY);
	take(&l, 10, 20, ALL_STALE);
	CHECK(l.count == 1 && lease_is_exclusive(&l));
}

TEST(a_reservation_goes_to_a_host_of_its_node_and_is_not_released_from_under_it)
{
	struct lease l = {0};
	take(&l, 1, 0, NONE_STALE);
	CHECK_ERR(refusal(&l, (struct lease_request){0}, 2, 12), OXE_BUSY);
	release(&l, LEASE_UNRESERVED, 1);
	CHECK_EQ(l.count, 0);
	take(&l, 1, 0, NONE_STALE);
	struct uuid token = take(&l, 1, 11, NONE_STALE);
	release(&l, LEASE_UNRESERVED, 1);
	CHECK_OK(lease_check(&l, &token));
}

TEST(an_assigned_node_keeps_the_lease_between_attachments_under_a_new_generation)
{
	struct lease l = {0};
	int err;
	ask(&l, (struct lease_request){.holder.is_assigned = true}, 1, 0, NONE_STALE, &err);
	struct uuid first = take(&l, 1, 11, NONE_STALE);
	release(&l, LEASE_DETACHED, 11);
	release(&l, LEASE_UNRESERVED, 1);
	CHECK_ERR(lease_check(&l, &first), OXE_REVOKED);
	CHECK_ERR(refusal(&l, (struct lease_request){0}, 2, 12), OXE_BUSY);
	struct uuid second = take(&l, 1, 13, NONE_STALE);
	release(&l, LEASE_UNASSIGNED, 1);
	release(&l, LEASE_REVOKED, 2);
	CHECK_OK(lease_check(&l, &second));
	release(&l, LEASE_DETACHED, 13);
	CHECK_EQ(l.count, 0);
}

TEST(a_read_only_assignment_stays_so_through_attachments_and_reboots)
{
	struct lease l = {0}, stored;
	int err;
	ask(&l, (struct lease_request){.holder = {.is_assigned = true, .is_read_only = true}}, 1, 0,
	    NONE_STALE, &err);
	take(&l, 1, 11, NONE_STALE);
	release(&l, LEASE_DETACHED, 11);
	take(&l, 1, 12, NONE_STALE);
	take(&l, 1, 13, ALL_STALE);
	struct js *object = js_object();
	lease_encode(&l, object);
	CHECK_OK(lease_decode(object, &stored));
	js_free(object);
	CHECK(stored.count == 1 && stored.holders[0].is_read_only);
	release(&l, LEASE_UNASSIGNED, 1);
	CHECK(l.count == 1 && !l.holders[0].is_read_only);
}

TEST(a_token_that_is_newer_than_the_record_waits_until_its_host_confirms_it)
{
	struct lease l = {0};
	int err;
	struct uuid old = take(&l, 1, 11, NONE_STALE);
	struct lease restored = l, lost = {0};
	struct uuid next = take(&l, 2, 12, ALL_STALE);
	CHECK_OK(lease_check(&lost, &next));
	CHECK_ERR(lease_check(&restored, &next), OXE_NOTREADY);
	ask(&restored, (struct lease_request){.holder.token = next}, 2, 12, NONE_STALE, &err);
	CHECK_OK(err);
	CHECK_OK(lease_check(&restored, &next));
	CHECK_ERR(lease_check(&restored, &old), OXE_REVOKED);
}

TEST(a_record_reads_back_and_one_that_breaks_the_rules_is_refused)
{
	struct lease l = {0}, read;
	struct uuid token = take(&l, 1, 11, NONE_STALE);
	for (unsigned damage = 0; damage < 3; damage++) {
		struct lease written = l;
		struct js *o = js_object();
		if (damage == 1)
			written.generation = 0;
		if (damage == 2)
			written.holders[written.count++] = written.holders[0];
		lease_encode(&written, o);
		CHECK_ERR(lease_decode(o, &read), damage ? OXE_CORRUPT : 0);
		CHECK(damage || (read.serial == l.serial && lease_holder_of(&read, &token)));
		js_free(o);
	}
}

TEST(a_user_that_0_4_0_stored_is_read)
{
	static const char stored[] =
		"{\"volume\":\"11223344-5500-0000-0000-000000000001\","
		"\"token\":\"11223344-5500-0000-0000-000000000002\",\"name_hash\":5,"
		"\"volume_stamp\":4000000000,\"boot\":\"11223344-5500-0000-0000-000000000003\","
		"\"pid\":6,\"started\":7}";
	const struct uuid volume_id = id_of(1), token = id_of(2), boot_id = id_of(3);
	struct js *o = js_load(stored, strlen(stored));
	struct lease_user u;
	CHECK_OK(lease_user_decode(o, &u));
	CHECK(uuid_equal(&u.volume_id, &volume_id) && uuid_equal(&u.token, &token));
	CHECK(u.name_hash == 5 && u.volume_stamp == 4000000000u);
	CHECK(uuid_equal(&u.boot_id, &boot_id) && u.pid == 6 && u.started == 7);
	js_free(o);
}

TEST(only_a_whole_suffix_is_a_token)
{
	struct uuid token;
	CHECK_EQ(lease_token_split("db:lease:00000102-0000-4000-8000-000000000000", &token), 2);
	CHECK_EQ(lease_token_generation(&token), 258);
	const char *const others[] = {"", "db", "db:lease:", ":lease:00000102-0000-4000-8000-000000000000",
				      "db:lease:00000102-0000-4000-8000-00000000000x"};
	for (size_t i = 0; i < ARRAY_COUNT(others); i++) {
		CHECK_EQ(lease_token_split(others[i], &token), strlen(others[i]));
		CHECK(uuid_is_nil(&token));
	}
}

TEST(an_older_record_adds_nothing_to_a_newer_one_and_a_brief_one_admits_the_same_hosts)
{
	struct lease newer = {0}, brief;
	const struct uuid first = take(&newer, 1, 1, NONE_STALE);
	struct lease older = newer;
	const struct uuid second = take(&newer, 2, 2, ALL_STALE);
	const uint64_t serial = newer.serial;
	CHECK(!lease_merge(&newer, &older) && newer.serial == serial);
	struct js *o = js_object();
	lease_encode_brief(&newer, o);
	CHECK_OK(lease_decode(o, &brief));
	js_free(o);
	CHECK(lease_merge(&older, &brief) && older.serial == serial);
	CHECK_ERR(lease_check(&older, &first), OXE_REVOKED);
	CHECK_OK(lease_check(&older, &second));
}

TEST(records_that_have_diverged_keep_every_revocation_and_get_a_later_serial)
{
	struct lease a = {0};
	struct uuid tokens[3];
	int err;
	for (unsigned i = 0; i < 3; i++)
		tokens[i] =
			ask(&a, (struct lease_request){.is_shared = true}, i + 1, i + 1, NONE_STALE, &err);
	struct lease b = a;
	release(&a, LEASE_REVOKED, 1);
	release(&b, LEASE_REVOKED, 2);
	CHECK(lease_merge(&a, &b) && a.serial == b.serial + 1);
	CHECK(!lease_merge(&a, &b) && a.serial == b.serial + 1);
	for (unsigned i = 0; i < 3; i++)
		CHECK_EQ(lease_check(&a, &tokens[i]), i < 2 ? OXE_REVOKED : 0);
}

/* ---- the hand-over ---- */

static struct uuid arrive(struct lease *l, unsigned node, unsigned claim, uint32_t stale)
{
	int err;
	struct uuid token = ask(l, (struct lease_request){.is_incoming = true}, node, claim, stale, &err);
	CHECK_OK(err);
	return token;
}

static bool hosts_are(const struct lease *l, struct uuid holder, struct uuid incoming)
{
	return l->count == 1 && lease_holder_of(l, &holder) && uuid_equal(&l->incoming.token, &incoming);
}

TEST(an_incoming_host_keeps_its_token_when_it_becomes_the_holder)
{
	for (unsigned by_release = 0; by_release < 2; by_release++) {
		struct lease l = {0};
		const struct uuid source = arrive(&l, 1, 11, NONE_STALE),
				  target = arrive(&l, 2, 12, NONE_STALE);
		CHECK(hosts_are(&l, source, target) && lease_check(&l, &target) == 0);
		CHECK_ERR(refusal(&l, (struct lease_request){.is_incoming = true}, 1, 11), 0);
		CHECK_ERR(refusal(&l, (struct lease_request){.is_incoming = true}, 2, 12), 0);
		CHECK_ERR(refusal(&l, (struct lease_request){.holder.token = target}, 2, 12), 0);
		CHECK_ERR(refusal(&l, (struct lease_request){0}, 2, 12), OXE_BUSY);
		if (by_release)
			release(&l, LEASE_DETACHED, 11);
		else
			lease_hand_over(&l);
		CHECK(hosts_are(&l, target, nil) && l.holders[0].was_incoming && l.serial == 3);
		CHECK_ERR(lease_check(&l, &source), OXE_REVOKED);
	}
}

TEST(an_incoming_host_that_leaves_or_is_replaced_is_revoked)
{
	struct lease l = {0};
	const struct uuid source = take(&l, 1, 11, NONE_STALE), first = arrive(&l, 2, 12, NONE_STALE);
	const struct uuid second = arrive(&l, 3, 13, NONE_STALE);
	CHECK(hosts_are(&l, source, second) && lease_check(&l, &first) == OXE_REVOKED);
	release(&l, LEASE_DETACHED, 13);
	CHECK(hosts_are(&l, source, nil) && lease_check(&l, &second) == OXE_REVOKED);
	arrive(&l, 2, 12, NONE_STALE);
	release(&l, LEASE_REVOKED, 0);
	CHECK(l.count == 0 && !lease_host(&l, LEASE_INCOMING));
}

TEST(a_live_incoming_host_is_protected_when_the_holder_is_gone_except_from_force)
{
	struct lease l = {0};
	int err;
	take(&l, 1, 11, NONE_STALE);
	const struct uuid target = arrive(&l, 2, 12, NONE_STALE);
	ask(&l, (struct lease_request){0}, 3, 13, 1u, &err);
	CHECK_ERR(err, OXE_BUSY);
	const struct uuid third = arrive(&l, 3, 13, 1u);
	CHECK(hosts_are(&l, target, third));
	const struct uuid forced =
		ask(&l, (struct lease_request){.is_forced = true}, 4, 14, NONE_STALE, &err);
	CHECK(!err && hosts_are(&l, forced, nil));
}

TEST(no_host_is_incoming_beside_shared_holders)
{
	struct lease l = {0};
	int err;
	ask(&l, (struct lease_request){.is_shared = true}, 1, 11, NONE_STALE, &err);
	CHECK_ERR(refusal(&l, (struct lease_request){.is_incoming = true}, 2, 12), OXE_BUSY);
}

TEST(a_node_that_has_rebooted_does_not_take_its_lease_back_from_the_incoming_host)
{
	struct lease l = {0};
	int err;
	const struct lease_request rebooted = {.holder.boot_id = id_of(102)};
	const struct uuid before =
		ask(&l, (struct lease_request){.holder.boot_id = id_of(101)}, 1, 1, NONE_STALE, &err);
	arrive(&l, 2, 2, NONE_STALE);
	CHECK_ERR(refusal(&l, rebooted, 1, 1), OXE_BUSY);
	release(&l, LEASE_DETACHED, 2);
	const struct uuid after = ask(&l, rebooted, 1, 1, NONE_STALE, &err);
	CHECK(!err && hosts_are(&l, after, nil) && lease_check(&l, &before) == OXE_REVOKED);
}

TEST(no_record_from_before_a_hand_over_undoes_it)
{
	struct lease before = {0}, brief;
	take(&before, 1, 1, NONE_STALE);
	const struct uuid target = arrive(&before, 2, 2, NONE_STALE);
	struct lease after = before;
	lease_hand_over(&after);
	for (before.serial = 2; before.serial < 5;
	     before.serial++) { /* it may have gone on after a restore */
		struct lease one = before, other = after;
		CHECK(lease_merge(&one, &after) && hosts_are(&one, target, nil) &&
		      one.holders[0].was_incoming);
		CHECK(!lease_merge(&other, &before) && other.serial == one.serial);
	}
	struct js *o = js_object();
	lease_encode_brief(&before, o);
	CHECK_OK(lease_decode(o, &brief));
	CHECK(lease_is_nodes_own(&brief.incoming) && uuid_equal(&brief.incoming.token, &target));
	js_set(o, "incoming", js_null()); /* as release 0.2.0 reads it */
	CHECK_OK(lease_decode(o, &brief));
	CHECK_ERR(lease_check(&brief, &target), OXE_REVOKED);
	js_free(o);
}

TEST(no_sequence_of_requests_admits_a_revoked_token_again)
{
	struct prng random;
	prng_seed(&random, 1);
	for (unsigned round = 0; round < 300; round++) {
		struct lease l = {0}, older = {0};
		struct uuid tokens[40] = {0};
		bool is_revoked[ARRAY_COUNT(tokens)] = {0};
		for (unsigned step = 0; step < ARRAY_COUNT(tokens); step++) {
			const unsigned host = 1 + (unsigned)prng_below(&random, 4),
				       kind = (unsigned)prng_below(&random, 12);
			struct lease_request request = {.is_shared = kind == 0,
							.is_forced = kind == 1,
							.is_incoming = kind >= 2 && kind < 6,
							.holder.boot_id =
								id_of(100 + (prng_below(&random, 8) == 0))};
			int err;
			if (prng_below(&random, 8) == 0) /* as after a restore of the metastore */
				request.holder.token = lease_token_make(
					l.generation + 1, prng_below(&random, 2), id_of(step + 1));
			if (kind < 8)
				tokens[step] =
					ask(&l, request, host, host, (uint32_t)prng_u64(&random), &err);
			else if (kind < 10)
				release(&l, kind == 8 ? LEASE_DETACHED : LEASE_REVOKED, host);
			else if (kind == 10 && lease_host(&l, LEASE_INCOMING))
				lease_hand_over(&l);
			else
				older = l;
			struct lease merged = older;
			(void)lease_merge(&merged, &l);
			CHECK(!lease_merge(&merged, &l) && merged.serial == l.serial);
			for (unsigned i = 0; i <= step; i++) {
				CHECK(!is_revoked[i] || lease_check(&l, &tokens[i]) == OXE_REVOKED);
				CHECK_EQ(lease_index_of(&merged, &tokens[i]), lease_index_of(&l, &tokens[i]));
				is_revoked[i] = lease_check(&l, &tokens[i]) == OXE_REVOKED;
			}
		}
	}
}

TEST(an_unleased_token_is_revoked_by_a_later_exclusive_lease_alone)
{
	struct lease l = {0}, stored, older;
	const struct uuid claim = id_of(1), before = lease_token_make_unleased(l.generation);
	int err;
	ask(&l, (struct lease_request){.is_shared = true}, 1, 1, NONE_STALE, &err);
	CHECK_OK(lease_check(&l, &before));
	older = l;
	take(&l, 1, 1, ALL_STALE);
	const struct uuid after = lease_token_make_unleased(l.generation);
	CHECK_ERR(lease_check(&l, &after), OXE_BUSY);
	lease_release(&l, LEASE_DETACHED, &claim, nil);
	ask(&l, (struct lease_request){.is_shared = true}, 1, 1, NONE_STALE, &err);
	struct js *o = js_object();
	lease_encode_brief(&l, o);
	CHECK_OK(lease_decode(o, &stored));
	js_free(o);
	lease_merge(&older, &stored);
	CHECK_ERR(lease_check(&older, &before), OXE_REVOKED);
	CHECK_OK(lease_check(&older, &after));
	CHECK_ERR(refusal(&l, (struct lease_request){.holder.token = after}, 2, 2), OXE_REVOKED);
}

TEST(hosts_that_no_longer_fit_the_list_stay_cut_off_until_a_person_forgets_them)
{
	struct lease l = {0};
	const unsigned count = LEASE_CUT_OFF_MAX + 3;
	for (unsigned host = 1; host <= count; host++) {
		const struct lease was = l;
		(void)take(&l, host, 100 + host, ALL_STALE);
		lease_cut_off_note(&l, &was);
	}
	for (unsigned host = 2; host < count; host++) {
		const struct uuid claim = id_of(100 + host);
		lease_release(&l, LEASE_DETACHED, &claim, nil);
	}
	const struct lease_holder earlier = l.cut_off.hosts[0];
	CHECK(l.cut_off.count == 1 && uuid_is_nil(&earlier.node_id));
	lease_release(&l, LEASE_FORGOTTEN, &earlier.claim, nil);
	CHECK(l.cut_off.count == 0 && l.count == 1);
}
