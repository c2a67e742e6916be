/* rpc_drain_test.c: see rpc_drain.h. */
#include "csi_server/rpc_drain.h"

#include "base/test.h"

/* The call has two fragments, and its kind lies across them. */
static const uint8_t call[] = {0, 0, 0, 6, 0, 0, 0, 7, 0, 0, 0x80, 0, 0, 5, 0, 0, 'a', 'b', 'c'};
static const uint8_t reply[] = {0x80, 0, 0, 10, 0, 0, 0, 7, 0, 0, 0, 1, 'o', 'k'};
static uint8_t probe[RPC_PROBE_BYTES];

static void probe_answer(struct rpc_drain *d)
{
	probe[11] = 1;
	CHECK_EQ(rpc_drain_from_client(d, probe, sizeof(probe)), 0);
}

TEST(a_call_that_has_begun_is_answered_and_the_next_is_dropped)
{
	uint8_t two[2 * sizeof(call)];
	memcpy(two, call, sizeof(call));
	memcpy(two + sizeof(call), call, sizeof(call));
	for (size_t cut = 1; cut <= sizeof(call); cut++) {
		struct rpc_drain d = {0};
		CHECK_EQ(rpc_drain_from_client(&d, two, cut), cut);
		rpc_drain_begin(&d);
		CHECK(!rpc_drain_probe(&d, probe));
		CHECK_EQ(rpc_drain_from_client(&d, two + cut, sizeof(two) - cut), sizeof(call) - cut);
		for (size_t i = 0; i < sizeof(reply); i++) {
			CHECK(!rpc_drain_probe(&d, probe));
			rpc_drain_from_server(&d, reply + i, 1);
		}
		CHECK(rpc_drain_probe(&d, probe));
		CHECK(!rpc_drain_probe(&d, probe) && d.phase == RPC_PROBED);
		probe_answer(&d);
		CHECK_EQ(d.phase, RPC_DRAINED);
	}
}

TEST(the_servers_own_callbacks_are_not_counted_or_interrupted)
{
	struct rpc_drain d = {0};
	rpc_drain_from_client(&d, call, sizeof(call));
	rpc_drain_from_server(&d, call, sizeof(call));
	CHECK_EQ(d.open_calls, 1);
	CHECK_EQ(rpc_drain_from_client(&d, reply, sizeof(reply)), sizeof(reply));
	rpc_drain_from_server(&d, reply, sizeof(reply));
	rpc_drain_from_server(&d, call, 10);
	rpc_drain_begin(&d);
	CHECK(!rpc_drain_probe(&d, probe));
	rpc_drain_from_server(&d, call + 10, sizeof(call) - 10);
	CHECK(rpc_drain_probe(&d, probe));
	rpc_drain_from_client(&d, reply, sizeof(reply));
	CHECK_EQ(d.phase, RPC_PROBED);
}

TEST(the_clients_relay_does_not_wait_for_a_call_that_the_servers_has_dropped)
{
	struct rpc_drain near = {0}, far = {0};
	rpc_drain_begin(&far);
	CHECK_EQ(rpc_drain_from_client(&near, call, sizeof(call)), sizeof(call));
	CHECK_EQ(rpc_drain_from_client(&far, call, sizeof(call)), 0);
	rpc_drain_begin(&near);
	CHECK(rpc_drain_probe(&far, probe));
	rpc_drain_from_server(&near, probe, sizeof(probe));
	probe_answer(&near);
	CHECK_EQ(near.phase, RPC_DRAINED);
}
