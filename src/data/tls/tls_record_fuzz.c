/*
 * tls_record_fuzz.c: a peer with the key sends any records, and the network may damage them. We deliver the same data as libssl, and end the same way.
 * The exceptions: libssl parses tickets, counts empty records and warnings, and lets an alert come between the parts of a message.
 */
/* NOLINTNEXTLINE(bugprone-suspicious-include): the peer seals records of any type */
#include "data/tls/tls_record.c"
#include "doubles/tls_peer.h"

#define RECORDS_MAX 4u /* fewer than libssl's limits on empty records and warnings */
#define WIRE_BYTES  (RECORDS_MAX * (TLS_RECORD_BYTES + 1024))

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Each record is: its type, what else to do, its length, and its content. */
static size_t wire_make(struct tls_records *peer, const uint8_t *data, size_t size, uint8_t *wire,
			bool *may_differ)
{
	static uint8_t content[TLS_RECORD_BYTES + 512];
	size_t wire_bytes = 0;
	for (unsigned count = 0; count < RECORDS_MAX && size >= 3; count++) {
		const uint8_t type = data[0], how = data[1];
		const size_t given_bytes = u64_min(data[2], size - 3),
			     len_bytes = given_bytes + (how & 1 ? TLS_RECORD_BYTES - 8 : 0);
		const struct rt_iovec part = {content, len_bytes};
		memset(content, 0, len_bytes);
		memcpy(content, data + 3, given_bytes);
		*may_differ |= memchr(content, MESSAGE_NEW_SESSION_TICKET, given_bytes) != NULL;
		const size_t record_bytes = record_seal(&peer->sealing, type, &(struct tls_cursor){&part},
							len_bytes, wire + wire_bytes);
		assert(record_bytes > 0);
		if (how & 2)
			keys_update(peer, &peer->sealing);
		if (how & 4)
			wire[wire_bytes + (how >> 3) % record_bytes] ^= 1;
		wire_bytes += record_bytes;
		data += 3 + given_bytes;
		size -= 3 + given_bytes;
	}
	return wire_bytes;
}

/* RFC 8446, 5.4, bounds a record with its padding, so we refuse one by its header. libssl waits for the rest, and bounds only the content. */
static bool is_overlong(const uint8_t *head)
{
	return ((size_t)head[3] << 8 | head[4]) > TLS_RECORD_BYTES + 1 + TAG_BYTES;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static uint8_t wire[WIRE_BYTES], ours[WIRE_BYTES], theirs[WIRE_BYTES];
	struct tls_pair pair;
	bool may_differ = false;
	size_t our_bytes = 0, their_bytes, at = 0, used_bytes, got_bytes;
	int err;
	if (size < 1)
		return 0;
	tls_pair_begin(&pair, data[0] & 1 ? TLS_SHA384 : TLS_SHA256);
	struct tls_records *peer = tls_pair_records(&pair, PEER_SERVER, UINT64_MAX),
			   *r = tls_pair_records(&pair, PEER_CLIENT, UINT64_MAX);
	const size_t wire_bytes = wire_make(peer, data + 1, size - 1, wire, &may_differ);
	peer_input(&pair, PEER_CLIENT, wire, wire_bytes);
	const int their_err = peer_read(&pair, PEER_CLIENT, theirs, sizeof(theirs), &their_bytes);

	const size_t step_bytes = data[0] & 2 ? WIRE_BYTES : 1u + (data[0] >> 2);
	do {
		err = tls_records_open(r, wire + at, wire_bytes - at, &used_bytes, ours + our_bytes,
				       u64_min(step_bytes, sizeof(ours) - our_bytes), &got_bytes);
		at += used_bytes;
		our_bytes += got_bytes;
	} while (got_bytes);
	/* A record that has not come whole is not judged yet, and neither is a message. */
	may_differ |= r->message_bytes || (!err && !r->has_ended && at < wire_bytes);
	size_t head = 0;
	while (head + HEAD_BYTES <= wire_bytes && !is_overlong(wire + head))
		head += HEAD_BYTES + ((size_t)wire[head + 3] << 8 | wire[head + 4]);
	may_differ |= err && head + HEAD_BYTES <= wire_bytes && our_bytes <= their_bytes;
	err = r->has_ended ? OXE_CLOSED : err;
	if (memcmp(ours, theirs, u64_min(our_bytes, their_bytes)) != 0 ||
	    (!may_differ && (our_bytes != their_bytes || err != their_err)))
		abort();
	tls_records_free(peer);
	tls_records_free(r);
	tls_pair_end(&pair);
	return 0;
}
