/* meta_etcd_call_test.c: the etcd form says what became of a call, whatever its members do; and reads what etcd says. */
#include "base/test.h"
#include "control/meta/etcd/meta_etcd_codec.h"
#include "meta/meta_etcd_contract.h"
#include "control/meta/meta_form.h"

TEST(a_change_that_is_not_answered_is_in_doubt_and_was_sent_once)
{
	etcd_run_broken_connection();
}

TEST(a_read_that_is_not_answered_is_asked_of_the_next)
{
	etcd_run_broken_read();
}

TEST(a_silent_member_holds_nobody_up_for_long)
{
	etcd_run_silent_member();
}

TEST(a_crowd_of_calls_takes_turns_and_a_renewal_passes_them)
{
	etcd_run_crowded();
}

TEST(a_key_under_a_lease_passes_a_crowd_of_calls)
{
	etcd_run_leased_key();
}

TEST(renewals_have_a_connection_that_no_other_call_takes)
{
	etcd_run_renewal_connection();
}

TEST(a_second_burst_of_calls_makes_no_new_connections)
{
	etcd_run_bursts();
}

TEST(time_in_which_the_client_stood_still_is_not_held_against_a_member)
{
	etcd_run_stall();
}

TEST(a_member_that_never_answers_a_watch_is_unreachable)
{
	etcd_run_silent_watch();
}

TEST(where_nobody_listens_nothing_was_done)
{
	etcd_run_nobody();
}

TEST(a_refusal_is_no_doubt_and_ignorance_is_one)
{
	etcd_run_refusals();
}

/* ---- the codec ------------------------------------------------------------------------------------------------------------- */

TEST(a_range_is_asked_for_and_read)
{
	struct meta_list list = {0};
	struct meta_query query = {.prefix = "v/", .after = "v/1", .limit = 5};
	char *text = etcd_range_text("o/", &query, query.after, 7, 5);
	CHECK_STR(text,
		  "{\"key\":\"by92LzEB\",\"range_end\":\"by92L38=\",\"limit\":\"5\",\"revision\":\"7\"}");
	free(text);
	const char *answer = "{\"header\":{\"revision\":\"12\"},\"more\":true,\"kvs\":[{\"key\":\"by92LzI=\","
			     "\"mod_revision\":\"9\",\"value\":\"aGk=\",\"lease\":\"77\"}]}";
	CHECK_OK(etcd_range_read("o/", answer, strlen(answer), &list));
	CHECK(list.revision == 12 && list.count == 1 && list.more);
	CHECK_STR(list.entries[0].key, "v/2");
	CHECK(list.entries[0].value_len_bytes == 2 && memcmp(list.entries[0].value, "hi", 2) == 0);
	CHECK(list.entries[0].mod_revision == 9 && list.entries[0].lease == 77);
	meta_list_free(&list);
}

TEST(what_no_etcd_would_say_is_refused)
{
	static const char *const wrong[] = {
		"",
		"[]",
		"{}",
		"{\"header\":{\"revision\":\"0\"}}",
		"{\"header\":{\"revision\":\"-4\"}}",
		"{\"header\":{\"revision\":\"99999999999999999999\"}}",
		"{\"header\":{\"revision\":\"5\"},\"kvs\":[1]}",
		"{\"header\":{\"revision\":\"5\"},\"kvs\":[{\"key\":\"?\",\"mod_revision\":\"5\"}]}",
		"{\"header\":{\"revision\":\"5\"},\"kvs\":[{\"key\":\"by8=\",\"mod_revision\":\"5\"}]"
		"}", /* only the space */
		"{\"header\":{\"revision\":\"5\"},\"kvs\":[{\"key\":\"cC92\",\"mod_revision\":\"5\"}]"
		"}", /* another's */
		"{\"header\":{\"revision\":\"5\"},\"kvs\":[{\"key\":\"by92\"}]}",
		"{\"header\":{\"revision\":\"5\"},\"kvs\":[{\"key\":\"by8g\",\"mod_revision\":\"5\"}]"
		"}", /* a blank */
	};
	for (size_t i = 0; i < ARRAY_COUNT(wrong); i++) {
		struct meta_list list = {0};
		CHECK_ERR(etcd_range_read("o/", wrong[i], strlen(wrong[i]), &list), OXE_PROTO);
		CHECK(!list.entries && !list.count);
	}
}

TEST(news_in_parts_and_ends_are_told)
{
	struct etcd_news news;
	const char *part = "{\"result\":{\"header\":{},\"fragment\":true,\"events\":[{\"kv\":{\"key\":"
			   "\"by92\",\"mod_revision\":\"5\"}},"
			   "{\"type\":\"DELETE\",\"kv\":{\"key\":\"by93\",\"mod_revision\":\"6\"}}]}}";
	CHECK_OK(etcd_news_read("o/", part, strlen(part), &news));
	CHECK(news.changes.count == 2 && news.is_part && !news.is_over && news.changes.revision == 6);
	CHECK(!news.changes.entries[0].deleted && news.changes.entries[1].deleted);
	meta_list_free(&news.changes);
	const char *over = "{\"result\":{\"header\":{},\"canceled\":true,\"compact_revision\":\"4\"}}";
	CHECK_OK(etcd_news_read("o/", over, strlen(over), &news));
	CHECK(news.is_over && news.is_compacted && !news.changes.count);
	const char *error = "{\"error\":{\"message\":\"etcdserver: no leader\"}}";
	CHECK_ERR(etcd_news_read("o/", error, strlen(error), &news), OXE_PROTO);
}

TEST(a_lease_that_is_none_has_no_time)
{
	uint32_t ttl_s;
	const char *texts[] = {"{\"ID\":\"7\",\"TTL\":\"-1\"}", "{\"result\":{\"ID\":\"7\"}}",
			       "{\"result\":{\"ID\":\"7\",\"TTL\":\"9\"}}",
			       "{\"grantedTTL\":\"60\",\"TTL\":\"3\"}"};
	const uint32_t wanted[] = {0, 0, 9, 60};
	for (size_t i = 0; i < ARRAY_COUNT(texts); i++) {
		CHECK_OK(etcd_lease_read(texts[i], strlen(texts[i]), &ttl_s));
		CHECK_EQ(ttl_s, wanted[i]);
	}
}

TEST(refusals_are_understood_in_the_form_of_every_version)
{
	static const struct {
		long status;
		const char *text;
		int err;
		enum meta_fault_kind fault;
	} all[] = {
		{429, "{\"error\":\"etcdserver: mvcc: database space exceeded\",\"code\":8}", OXE_NOSPC,
		 META_FAULT_QUOTA},
		{429, "{\"code\":8,\"message\":\"etcdserver: mvcc: database space exceeded\"}", OXE_NOSPC,
		 META_FAULT_QUOTA},
		{404, "{\"code\":5,\"message\":\"etcdserver: requested lease not found\"}", OXE_NOENT},
		{503, "{\"error\":{\"code\":14,\"message\":\"etcdserver: no leader\"}}", OXE_NOTREADY},
		{503, "{\"code\":14,\"message\":\"etcdserver: request timed out\"}", OXE_INDOUBT},
		{500, "{\"code\":15,\"message\":\"etcdserver: corrupt cluster\"}", OXE_INDOUBT,
		 META_FAULT_CORRUPT},
		{400, "{\"code\":3,\"message\":\"etcdserver: user name is empty\"}", OXE_PERM,
		 META_FAULT_DENIED},
		{404, "404 page not found\n", OXE_NOTREADY, META_FAULT_NO_GATEWAY},
		{502, "<html>permission denied</html>", OXE_INDOUBT},
	};
	for (size_t i = 0; i < ARRAY_COUNT(all); i++) {
		char words[ETCD_WORDS_SIZE];
		enum meta_fault_kind fault;
		CHECK_ERR(etcd_refusal_read(all[i].status, all[i].text, strlen(all[i].text), words, &fault),
			  all[i].err);
		CHECK_EQ(fault, all[i].fault);
	}
}

TEST(a_failed_keepalive_stream_does_not_say_that_the_lease_has_ended)
{
	uint32_t ttl_s;
	const char *text = "{\"error\":{\"code\":14,\"message\":\"etcdserver: no leader\"}}";
	CHECK_ERR(etcd_lease_read(text, strlen(text), &ttl_s), OXE_INDOUBT);
}

TEST(alarms_are_read_from_a_status)
{
	bool is_leader;
	enum meta_fault_kind alarm;
	const char *both = "{\"header\":{\"member_id\":\"1\"},\"leader\":\"1\",\"errors\":[\"memberID:1 "
			   "alarm:CORRUPT \",\"memberID:1 alarm:NOSPACE \"]}";
	CHECK_OK(etcd_status_read(both, strlen(both), &is_leader, &alarm));
	CHECK_EQ(alarm, META_FAULT_CORRUPT);
	const char *none = "{\"header\":{\"member_id\":\"1\"},\"leader\":\"1\"}";
	CHECK_OK(etcd_status_read(none, strlen(none), &is_leader, &alarm));
	CHECK_EQ(alarm, META_FAULT_NONE);
}
