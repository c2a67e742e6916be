/* quorum_test.c: the default follows the layout. */
#include "base/test.h"
#include "control/record/quorum.h"

static struct facts facts;
static struct fact_node node;

static void facts_make(void)
{
	facts_init(&facts);
	node = (struct fact_node){.release = RELEASE_CURRENT,
				  .addresses = {"tcp:10.0.0.1:4420", "tcp:[fd00::1]:4420"},
				  .address_count = 2};
	list_add_tail(&facts.nodes, &node.link);
}

static bool is_at_risk(const char *endpoint, size_t member_count)
{
	const struct node_cluster cluster = {
		.has_etcd = true,
		.members = {{endpoint}, {"https://10.0.1.2:2379"}, {"https://10.0.1.3:2379"}},
		.member_count = member_count};
	return quorum_metastore_is_at_risk(&facts, &cluster);
}

TEST(only_a_file_or_three_etcd_members_on_other_machines_are_known_to_be_safe)
{
	facts_make();
	CHECK(!quorum_metastore_is_at_risk(&facts, &(struct node_cluster){0}));
	CHECK(!is_at_risk("https://10.0.0.11:2379", 3) && !is_at_risk("https://[fd00::11]:2379", 3));
	CHECK(is_at_risk("https://10.0.0.11:2379", 2));
	const char *const others[] = {"https://10.0.0.1:2379",
				      "https://[fd00::1]:2379",
				      "https://127.0.0.1:2379",
				      "https://[::1]:2379",
				      "https://127.example.com:2379",
				      "https://etcd.example:2379",
				      "https://1.example:2379",
				      "https://[",
				      ""};
	for (size_t i = 0; i < ARRAY_COUNT(others); i++)
		CHECK(is_at_risk(others[i], 3));
	CHECK(quorum_metastore_is_at_risk(&facts, &(struct node_cluster){.is_kubernetes = true}));
}

TEST(the_rule_needs_three_replicas_and_a_volume_overrides_the_layout)
{
	const struct node_cluster file = {0};
	struct fact_volume v = {.wish.replicas = 3};
	facts_make();
	CHECK(quorum_wants_majority(&facts, NULL, &v) && !quorum_wants_majority(&facts, &file, &v));
	v.wish.quorum = QUORUM_METASTORE;
	CHECK(!quorum_wants_majority(&facts, NULL, &v));
	v.wish.quorum = QUORUM_MAJORITY;
	CHECK(quorum_wants_majority(&facts, &file, &v));
	v.wish.replicas = 2;
	CHECK(!quorum_wants_majority(&facts, NULL, &v));
}
