/* replica_note_test.c: a replica's note with a right checksum and a header that no program writes is refused. */
#include "base/crc32c.h"
#include "base/test.h"
#include "data/replica/replica_note.h"

static int decode_with(size_t offset, uint8_t value)
{
	_Alignas(8) uint8_t data[REPLICA_NOTE_BYTES_MAX];
	struct replica_note note = {.epoch = 1, .shift = REPLICA_REGION_SHIFT_MIN};
	uint32_t len_bytes = replica_note_encode(&note, data);
	data[offset] = value;
	le32 crc = le32_of(crc32c_around(data, len_bytes, offsetof(struct replica_note_wire, crc)));
	memcpy(data + offsetof(struct replica_note_wire, crc), &crc, sizeof(crc));
	return replica_note_decode(data, len_bytes, &note);
}

TEST(each_field_of_a_header_is_checked_by_itself)
{
	size_t shift = offsetof(struct replica_note_wire, shift);
	CHECK_OK(decode_with(shift, REPLICA_REGION_SHIFT_MIN));
	CHECK_OK(decode_with(shift, REPLICA_REGION_SHIFT_MAX));
	CHECK_ERR(decode_with(shift, REPLICA_REGION_SHIFT_MIN - 1), OXE_CORRUPT);
	CHECK_ERR(decode_with(shift, REPLICA_REGION_SHIFT_MAX + 1), OXE_CORRUPT);
	CHECK_ERR(decode_with(offsetof(struct replica_note_wire, flags), 0x80), OXE_CORRUPT);
	CHECK_ERR(decode_with(offsetof(struct replica_note_wire, reserved), 1), OXE_CORRUPT);
	CHECK_ERR(decode_with(offsetof(struct replica_note_wire, reserved2), 1), OXE_CORRUPT);
}
