/* rpc_drain_fuzz.c: a drain comes to the same, whatever the pieces in which the bytes arrive. */
#include "csi_server/rpc_drain.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct rpc_drain whole = {0}, bytewise = {0};
	uint8_t probe[RPC_PROBE_BYTES];
	for (size_t at = 0; at < len_bytes;) {
		const uint8_t step = data[at++];
		const size_t piece_bytes = u64_min(step >> 2, len_bytes - at);
		if (step & 2) {
			rpc_drain_begin(&whole);
			rpc_drain_begin(&bytewise);
		}
		if (step & 1) {
			rpc_drain_from_server(&whole, data + at, piece_bytes);
			for (size_t i = 0; i < piece_bytes; i++)
				rpc_drain_from_server(&bytewise, data + at + i, 1);
		} else {
			const size_t passed_bytes = rpc_drain_from_client(&whole, data + at, piece_bytes);
			for (size_t i = 0; i < piece_bytes; i++)
				if (rpc_drain_from_client(&bytewise, data + at + i, 1) != (i < passed_bytes))
					abort();
		}
		at += piece_bytes;
		rpc_drain_probe(&whole, probe);
		rpc_drain_probe(&bytewise, probe);
		assert(whole.phase == bytewise.phase && whole.open_calls == bytewise.open_calls);
	}
	return 0;
}
