/* wording_test.c: errors as records have them. */
#include "base/wording.h"

#include "base/test.h"

TEST(only_its_own_target_is_cut_from_a_stored_error)
{
	CHECK_STR(stored_error_without_target("target t: it is gone", "t"), "it is gone");
	CHECK_STR(stored_error_without_target("target tt: it is gone", "t"), "target tt: it is gone");
}
