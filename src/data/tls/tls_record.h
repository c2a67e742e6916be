/*
 * tls_record.h: the record layer of TLS 1.3 with AES-GCM (RFC 8446, 4.6, 5 and 7), for a session whose handshake libssl has ended.
 *
 * libssl copies each byte twice on its way out, and twice on its way in. Here the cipher (aes_gcm.h) reads and writes the caller's own buffers.
 * It does no I/O, and nothing suspends. One thread may seal while another opens.
 */
#ifndef OXBOW_DATA_TLS_TLS_RECORD_H
#define OXBOW_DATA_TLS_TLS_RECORD_H

#include "data/tls/tls.h"

#define TLS_RECORD_BYTES    (16 * KiB) /* the most data that a record holds */
#define TLS_SEAL_EXTRA	    64u	       /* that a seal may add to it: its own frame, and a key update */
#define TLS_RECORDS_PER_KEY (1u << 24) /* RFC 8446, 5.5 allows 2^24.5 */

struct tls_records;

/* The secrets are the first application traffic secrets, of tls_hash_bytes(). After records_per_key in either direction, the next
 * seal replaces that key, or asks the peer to. NULL: no memory. */
struct tls_records *tls_records_new(enum tls_hash hash, const uint8_t *send_secret,
				    const uint8_t *receive_secret, uint64_t records_per_key);
void tls_records_free(struct tls_records *r);

/* Where the next byte to seal is. */
struct tls_cursor {
	const struct rt_iovec *part;
	size_t at;
};

/* Writes one record with the next len_bytes to `out`, and returns its size. 0: the cipher has failed, and nothing more can be sealed. */
size_t tls_records_seal(struct tls_records *r, struct tls_cursor *from, size_t len_bytes, uint8_t *out);
/* Likewise the alert close_notify. */
size_t tls_records_seal_goodbye(struct tls_records *r, uint8_t *out);

/*
 * Opens the whole records at the start of `in`, until `data` is full. *used_bytes of `in` are done with, but must stay where they are until a call
 * gets nothing. That means that more input is needed, unless the peer has said goodbye.
 *
 * OXE_PROTO, from then on: a record is forged or malformed, or the peer has sent a fatal alert. All of `data` may have been overwritten.
 */
OX_CHECKED int tls_records_open(struct tls_records *r, uint8_t *in, size_t in_bytes, size_t *used_bytes,
				uint8_t *data, size_t len_bytes, size_t *got_bytes);
bool tls_records_have_ended(const struct tls_records *r);

#endif
