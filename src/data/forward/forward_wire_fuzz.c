/* forward_wire_fuzz.c: any bytes as each message of forwarding. What is accepted is safe to use, and means the same when it is encoded again. */
#include "base/fuzz.h"
#include "data/forward/forward_wire.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void command_try(const uint8_t *data, size_t size)
{
	struct nvme_sqe sqe;
	struct forward_command c, again;
	if (size < sizeof(sqe))
		return;
	const uint32_t data_bytes = (uint32_t)(size - sizeof(sqe));
	memcpy(&sqe, data, sizeof(sqe));
	if (forward_command_decode(&sqe, data_bytes, &c))
		return;
	assert(c.offset_bytes <= VOLUME_SIZE_MAX && c.offset_bytes + c.len_bytes <= VOLUME_SIZE_MAX);
	assert((c.opcode != FORWARD_READ && c.opcode != FORWARD_WRITE) || c.len_bytes == data_bytes);
	forward_command_encode(&c, &sqe);
	assert(forward_command_decode(&sqe, data_bytes, &again) == 0 && again.opcode == c.opcode &&
	       again.offset_bytes == c.offset_bytes && again.len_bytes == c.len_bytes &&
	       again.flags == c.flags && uuid_equal(&again.since_id, &c.since_id));
}

static void open_try(const uint8_t *data, size_t size)
{
	struct forward_open_wire wire;
	struct engine_wanted wanted, again;
	struct uuid key, key_again;
	if (size < sizeof(wire) || forward_open_decode((const void *)data, &wanted, &key))
		return;
	assert(!uuid_is_nil(&wanted.id) || pool_name_check(wanted.snapshot) == 0);
	assert(!wanted.client.is_near);
	forward_open_encode(&wanted, &key, &wire);
	assert(forward_open_decode(&wire, &again, &key_again) == 0 && uuid_equal(&key, &key_again) &&
	       uuid_equal(&again.client.token, &wanted.client.token) && uuid_equal(&again.id, &wanted.id) &&
	       strcmp(again.snapshot, wanted.snapshot) == 0);
}

static void status_try(const uint8_t *data, size_t size)
{
	struct forward_status_wire wire;
	struct engine_grant grant, again;
	if (forward_status_decode((const void *)data, size, &grant))
		return;
	assert(grant.is_read_only >= grant.info.read_only && strlen(grant.snapshot) <= POOL_NAME_MAX);
	forward_status_encode(&grant, &wire);
	assert(forward_status_decode(&wire, sizeof(wire), &again) == 0 && again.refusal == grant.refusal &&
	       again.info.size_bytes == grant.info.size_bytes && again.is_read_only == grant.is_read_only);
}

static void extents_try(const uint8_t *data, size_t size)
{
	struct vol_extent extents[4];
	size_t count;
	const struct engine_request q = {.offset_bytes = MiB,
					 .len_bytes = GiB,
					 .extents = extents,
					 .max_extents = ARRAY_COUNT(extents),
					 .extent_count = &count};
	if (forward_extents_decode((const void *)data, size, &q))
		return;
	uint64_t end_bytes = q.offset_bytes;
	for (size_t i = 0; i < count; end_bytes += extents[i++].len_bytes)
		assert(extents[i].offset_bytes == end_bytes && extents[i].len_bytes > 0);
	assert(count > 0 && end_bytes <= q.offset_bytes + q.len_bytes);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const struct forward_snapshot_wire *snapshots = (const void *)data;
	command_try(data, size);
	open_try(data, size);
	status_try(data, size);
	extents_try(data, size);
	if (forward_snapshots_check(snapshots, size) == 0)
		for (size_t i = 0; i < size / sizeof(*snapshots); i++)
			assert(strlen(snapshots[i].name) <= POOL_NAME_MAX);
	return 0;
}
