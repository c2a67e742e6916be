/* wording_test.c: errors as records have them. */
#include "base/wording.h"

#include "base/test.h"

#define LACKS_KEY "target t: node b lacks master key 01, which wraps the target's secrets"

TEST(an_error_that_was_stored_without_a_reason_has_the_one_that_its_words_mean)
{
	CHECK_STR(reason_of_stored("", LACKS_KEY, ""), "TargetKeyMissing");
	CHECK_STR(reason_of_stored("", "", "to save the rest, repeat the command with --skip-damaged"),
		  "VolumeUnreadable");
	CHECK(!reason_of_stored("", "node b lacks master key 01", ""));
	CHECK(!reason_of_stored("", "the pool is full", ""));
}

TEST(a_reason_that_is_given_counts_whatever_the_words)
{
	char stored[] = "VolumeUnreadable";
	CHECK(!reason_of_stored("Other", LACKS_KEY, ""));
	const char *reason = reason_of_stored(stored, "", "");
	stored[0] = '\0';
	CHECK_STR(reason, "VolumeUnreadable");
}
