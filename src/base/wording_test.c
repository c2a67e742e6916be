/* wording_test.c: errors as released daemons word them. */
#include "base/wording.h"

#include "base/test.h"

TEST(an_older_releases_error_has_the_reason_that_its_words_meant)
{
	static const char *const errors[][3] = {
		{"AccessListFull", "the access list of \"db\" is full (32 hosts)", "remove a host"},
		{"DiskOccupied", "/dev/sdb contains ext4",
		 "to erase it: oxbow pool create /dev/sdb --name a --force"},
		{"LeaseHeld", "db is in use", "detach it there, or cut that host off: oxbow lease revoke db"},
		{"LocalVolumeElsewhere", "db is a local volume of node b, not of this node", ""},
		{"NoPool", "no pool can take a new replica: there is no pool", ""},
		{"NoSuchRoute", "no such route: GET /v1/x", "GET /v1/openapi.json lists every path"},
		{"PoolFileNeedsSize", "/p does not exist",
		 "to create a pool file, give its size: oxbow pool create"},
		{"PoolNotFound", "pool \"a\" not found", ""},
		{"SalvageLosesWrites", "", "for good: oxbow volume salvage db --pool a --accept-loss"},
		{"TargetKeyMissing", "target t: node b lacks master key 01, which wraps the target's secrets",
		 ""},
		{"UnknownField", "the query has an unknown field \"all\"", "fields: wait"},
		{"UnknownField", "the query has no \"all\"", ""},
		{"VolumeUnreadable", "", "to save the rest, repeat the command with --skip-damaged"},
		{"", "volume \"a\" not found", ""},
		{"", "pool \"a\": its disk was not found", ""},
		{"", "the pool is full", ""},
	};
	for (size_t i = 0; i < ARRAY_COUNT(errors); i++)
		CHECK_STR(reason_of("", errors[i][1], errors[i][2]), errors[i][0]);
}

TEST(a_hints_command_is_the_one_that_is_given_and_is_searched_for_only_without_one)
{
	const char *hint = "not: oxbow this. Run: journalctl";
	CHECK_STR(hint + hint_command_at("journalctl", hint), "journalctl");
	CHECK_EQ(hint_command_at("", "scrub: oxbow volume scrub db"), strlen("scrub: "));
	CHECK_EQ(hint_command_at("", "see 'oxbow status'"), 0);
	CHECK_EQ(hint_command_at("longer than the hint", "a: b"), 0);
	CHECK_EQ(hint_command_at("all", "all"), 0);
}

TEST(a_reason_that_is_given_counts_whatever_the_words)
{
	char stored[] = "VolumeUnreadable";
	CHECK_STR(reason_of("Other", "pool \"a\" not found", ""), "Other");
	CHECK(!reason_of_stored("Other", "pool \"a\" not found", ""));
	const char *reason = reason_of_stored(stored, "", "");
	stored[0] = '\0';
	CHECK_STR(reason, "VolumeUnreadable");
}

TEST(an_older_hint_leaves_out_only_the_nodes_that_it_names)
{
	const char *hint = "it may be a job of an unreachable node: \"n1\" \"n20\"";
	CHECK(older_hint_leaves_out(hint, "n20") && older_hint_leaves_out(hint, NULL));
	CHECK(!older_hint_leaves_out(hint, "n2") && !older_hint_leaves_out("see 'oxbow job list'", NULL));
}
