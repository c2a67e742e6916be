/* etcd_state_test.c: the stored form of a managed etcd's state, which later versions must keep reading. */
#include "daemon/etcd/etcd_state.h"

#include "base/test.h"

TEST(the_fields_that_0_4_0_added_are_read)
{
	static const char stored[] =
		"{\"generation\":\"1\",\"serial\":\"9\",\"etcd_id\":\"5\",\"etcd_version\":\"304\","
		"\"rotation_steps\":\"3\",\"rotation\":\"0\",\"secret\":\"s\","
		"\"ca\":{\"certificate\":\"c\",\"key\":\"k\"},\"next_ca\":{\"certificate\":\"\",\"key\":\"\"}"
		","
		"\"members\":[{\"address\":\"10.0.13.1\",\"id\":\"2\",\"since\":\"1\",\"is_started\":true}]}";
	struct js *value = js_load(stored, strlen(stored));
	struct etcd_state state;
	CHECK_OK(etcd_state_decode(value, &state));
	CHECK_EQ(state.etcd_version, etcd_version_parse("3.4.23"));
	CHECK_EQ(state.rotation_steps, 3);
	js_free(value);
}
