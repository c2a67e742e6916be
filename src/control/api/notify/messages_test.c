/* messages_test.c: which messages a history of health gives, second by second. */
#include "control/api/notify/messages.h"

#include "base/test.h"
#include "control/api/notify/parsed_test.h"
#include "control/conditions/conditions.h"

#define WELL	     "{}"
#define NODE(health) "'nodes':[{'id':'1','name':'a','address':'tcp:192.0.2.1:4420','health':'" health "'}]"
#define POOL	     "'pools':[{'node_id':'1','node':'a','name':'p','health':'unavailable'}]"
#define DOWN	     "{" NODE("unavailable") "," POOL ",'metastore_members':[{'endpoint':'https://192.0.2.1:4423'}]}"

struct story {
	struct js *outbox, *timers;
	uint64_t now_ns;
};

/* With a delay of 10 s. Returns the number of events so far. */
static uint64_t live(struct story *s, const char *health_text, unsigned seconds)
{
	struct js *health = parsed(health_text);
	struct findings all = {js_array(), s->now_ns};
	health_findings(&all, health, NULL);
	conditions_set(health, &all);
	js_free(all.list);
	struct js *causes = causes_find(health);
	while (seconds--) {
		s->now_ns += NS_PER_S;
		struct js *next = outbox_plan(s->outbox, &s->timers,
					      &(struct outbox_look){causes, "c", 10 * NS_PER_S, s->now_ns,
								    s->now_ns, js_get(health, "problems")});
		js_free(s->outbox);
		s->outbox = next;
	}
	js_free(causes);
	js_free(health);
	return document_u64(s->outbox, "serial");
}

static void story_end(struct story *s)
{
	js_free(s->outbox);
	js_free(s->timers);
}

TEST(a_node_with_its_pool_and_etcd_member_is_one_cause_and_a_blip_is_none)
{
	struct story s = {0};
	live(&s, DOWN, 7);
	CHECK(live(&s, WELL, 30) == 0);
	CHECK(live(&s, DOWN, 7) == 0);
	CHECK(live(&s, DOWN, 100) == 1);
	CHECK(live(&s, "{'causes':[{'node':'a','volume_counts':{'unavailable':1}}]," NODE("unavailable") "}",
		   50) == 2);
	CHECK(live(&s, DOWN, 50) == 2);
	CHECK(live(&s, WELL, 100) == 3);
	story_end(&s);
}

#define TROUBLED(reason) "{'problems':[{'id':'v','status':{'needs_attention':true,'reason':'" reason "'}}]}"

TEST(a_volumes_fault_has_not_ended_while_a_worse_one_hides_it)
{
	struct story s = {0};
	CHECK(live(&s, TROUBLED("FileSystemBroken"), 50) == 1);
	CHECK(live(&s, TROUBLED("PoolFull"), 50) == 2);
	CHECK(live(&s, WELL, 50) == 4);
	story_end(&s);
}

TEST(a_cause_that_flaps_stays_open)
{
	struct story fast = {0}, slow = {0};
	for (int i = 0; i < 50; i++) {
		live(&fast, DOWN, 3);
		live(&fast, WELL, 3);
		live(&slow, DOWN, 15);
		live(&slow, WELL, 15);
	}
	CHECK(live(&fast, WELL, 100) == 2);
	CHECK(live(&slow, WELL, 100) == 4);
	story_end(&fast);
	story_end(&slow);
}

TEST(a_dead_disk_is_not_resolved_by_the_loss_of_its_node)
{
	struct story s = {0};
	CHECK(live(&s, "{" NODE("degraded") "," POOL "}", 20) == 1);
	CHECK(live(&s, DOWN, 100) == 2);
	CHECK(live(&s, WELL, 20) == 4);
	story_end(&s);
}

#define ORPHANED(name)                                                                                       \
	"{'node_id':'1','name':'" name "','health':'healthy','conditions':[{'reason':'CopiesUnknown'}]}"

TEST(the_orphans_of_all_pools_are_one_cause)
{
	struct story s = {0};
	CHECK(live(&s, "{" NODE("healthy") ",'pools':[" ORPHANED("p") "," ORPHANED("q") "]}", 20) == 1);
	CHECK(live(&s, WELL, 20) == 2);
	story_end(&s);
}

TEST(a_full_queue_drops_its_oldest_events_and_counts_them)
{
	struct story s = {0};
	for (int i = 0; i < 40; i++) {
		char *health = mem_printf("{'failing_schedules':[{'name':'s%d'}]}", i);
		live(&s, health, 12);
		free(health);
	}
	CHECK(live(&s, WELL, 12) == 80);
	CHECK(js_length(js_get(s.outbox, "queue")) == OUTBOX_QUEUE_MAX);
	CHECK(document_u64(s.outbox, "dropped") == 80 - OUTBOX_QUEUE_MAX);
	story_end(&s);
}

TEST(a_name_stays_text_in_every_format)
{
	struct story s = {0};
	CHECK(live(&s, "{'failing_schedules':[{'name':'x\\r\\nBcc: y\\r\\n.\\r\\n<!channel>'}]}", 12) == 1);
	struct js *channels = parsed("[{'kind':'slack'},{'kind':'ntfy'},{'kind':'smtp'},{'kind':'webhook'}]");
	for (size_t i = 0; i < js_length(channels); i++) {
		struct message m =
			message_compose(js_at(channels, i), &(struct news){"<c>\r\nBcc: z", "", s.outbox});
		CHECK(!strstr(text_get(&m.headers), "\nBcc") && !strstr(text_get(&m.body), "\n."));
		CHECK(i ||
		      (!strchr(text_get(&m.body), '<') && strstr(text_get(&m.body), "&lt;!channel&gt;")));
		message_free(&m);
	}
	js_free(channels);
	story_end(&s);
}
