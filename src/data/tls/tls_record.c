/* tls_record.c: see tls_record.h. */
#include "data/tls/tls_record.h"

#include "data/tls/aes_gcm.h"

#include <stdatomic.h>

#define HEAD_BYTES	   5u
#define TAG_BYTES	   AES_GCM_TAG_BYTES
#define IV_BYTES	   AES_GCM_NONCE_BYTES
#define MESSAGE_HEAD_BYTES 4u
#define GATHER_BYTES_MAX   4096u

enum { TYPE_ALERT = 21, TYPE_HANDSHAKE = 22, TYPE_DATA = 23 };
enum { ALERT_WARNING = 1, ALERT_CLOSE_NOTIFY = 0, ALERT_USER_CANCELED = 90 };
enum { MESSAGE_NEW_SESSION_TICKET = 4, MESSAGE_KEY_UPDATE = 24 };

struct direction {
	struct aes_gcm *cipher;
	uint8_t secret[TLS_KEY_MAX], iv[IV_BYTES];
	uint64_t number; /* of the next record under this key */
	bool has_failed;
};

struct tls_records {
	enum tls_hash hash;
	uint64_t records_per_key;
	struct direction sealing, opening;
	/* All that opening tells sealing, which may run on another thread: the peer has asked for a new key; its own is worn; it has failed. */
	atomic_bool owes_update, wants_update, is_broken;
	bool has_ended;
	const uint8_t *rest; /* of a record that did not fit, and was opened in place */
	size_t rest_bytes;
	uint8_t message[MESSAGE_HEAD_BYTES]; /* a handshake message may come in several records */
	size_t message_bytes;		     /* that have come, of its head and body */
};

/* ---- keys ---- */

/* HKDF-Expand-Label with an empty context, for at most one block of the hash. */
static bool expand(enum tls_hash hash, const uint8_t *secret, const char *label, uint8_t *out,
		   size_t len_bytes)
{
	const size_t label_bytes = strlen(label);
	uint8_t info[32] = {0, (uint8_t)len_bytes, (uint8_t)label_bytes}, block[TLS_KEY_MAX];
	memcpy(info + 3, label, label_bytes + 1); /* its NUL is the length of the context */
	info[label_bytes + 4] = 1;
	const bool is_done = tls_hmac(hash, secret, tls_hash_bytes(hash), info, label_bytes + 5, block) == 0;
	memcpy(out, block, len_bytes);
	explicit_bzero(block, sizeof(block));
	return is_done;
}

static bool keys_derive(struct tls_records *r, struct direction *d)
{
	const size_t key_bytes = r->hash == TLS_SHA256 ? 16 : 32;
	uint8_t key[TLS_KEY_MAX];
	const bool is_done = expand(r->hash, d->secret, "tls13 key", key, key_bytes) &&
			     expand(r->hash, d->secret, "tls13 iv", d->iv, IV_BYTES);
	aes_gcm_free(d->cipher);
	d->cipher = is_done ? aes_gcm_new(key, key_bytes, d == &r->sealing) : NULL;
	explicit_bzero(key, sizeof(key));
	d->number = 0;
	return d->cipher != NULL;
}

static bool keys_update(struct tls_records *r, struct direction *d)
{
	return expand(r->hash, d->secret, "tls13 traffic upd", d->secret, tls_hash_bytes(r->hash)) &&
	       keys_derive(r, d);
}

struct tls_records *tls_records_new(enum tls_hash hash, const uint8_t *send_secret,
				    const uint8_t *receive_secret, uint64_t records_per_key)
{
	struct tls_records *r = mem_alloc(sizeof(*r));
	assert(records_per_key > 0);
	*r = (struct tls_records){.hash = hash, .records_per_key = records_per_key};
	memcpy(r->sealing.secret, send_secret, tls_hash_bytes(hash));
	memcpy(r->opening.secret, receive_secret, tls_hash_bytes(hash));
	if (keys_derive(r, &r->sealing) && keys_derive(r, &r->opening))
		return r;
	tls_records_free(r);
	return NULL;
}

void tls_records_free(struct tls_records *r)
{
	if (!r)
		return;
	aes_gcm_free(r->sealing.cipher);
	aes_gcm_free(r->opening.cipher);
	explicit_bzero(r, sizeof(*r));
	free(r);
}

/* No nonce is used twice, because the number only grows under one key. */
static bool record_begin(struct direction *d, const uint8_t *head)
{
	uint8_t nonce[IV_BYTES];
	memcpy(nonce, d->iv, sizeof(nonce));
	for (unsigned i = 0; i < sizeof(d->number); i++)
		nonce[IV_BYTES - 1 - i] ^= (uint8_t)(d->number >> 8 * i);
	d->number++;
	return aes_gcm_begin(d->cipher, nonce, head, HEAD_BYTES);
}

/* ---- sealing ---- */

static size_t record_seal(struct direction *d, uint8_t type, struct tls_cursor *from, size_t len_bytes,
			  uint8_t *out)
{
	const size_t body_bytes = len_bytes + 1 + TAG_BYTES;
	uint8_t *to = out + HEAD_BYTES, *end = to + len_bytes;
	uint8_t *plain =
		to; /* up to `to`: short parts, gathered because a call of the cipher costs more than their copy */
	memcpy(out, (uint8_t[]){TYPE_DATA, 3, 3, (uint8_t)(body_bytes >> 8), (uint8_t)body_bytes},
	       HEAD_BYTES);
	bool is_done = !d->has_failed && record_begin(d, out);
	while (is_done && to < end) {
		for (; from->at == from->part->len_bytes; from->at = 0)
			from->part++;
		const size_t step_bytes = u64_min((size_t)(end - to), from->part->len_bytes - from->at);
		const uint8_t *data = (const uint8_t *)from->part->data + from->at;
		if (from->part->len_bytes <= GATHER_BYTES_MAX) {
			memcpy(to, data, step_bytes);
		} else {
			is_done = aes_gcm_run(d->cipher, plain, plain, (size_t)(to - plain)) &&
				  aes_gcm_run(d->cipher, to, data, step_bytes);
			plain = to + step_bytes;
		}
		from->at += step_bytes;
		to += step_bytes;
	}
	*end = type;
	d->has_failed = !is_done || !aes_gcm_run(d->cipher, plain, plain, (size_t)(end + 1 - plain)) ||
			!aes_gcm_end(d->cipher, end + 1);
	return d->has_failed ? 0 : HEAD_BYTES + body_bytes;
}

size_t tls_records_seal(struct tls_records *r, struct tls_cursor *from, size_t len_bytes, uint8_t *out)
{
	struct direction *d = &r->sealing;
	size_t update_bytes = 0;
	assert(len_bytes <= TLS_RECORD_BYTES);
	if (unlikely(r->wants_update || r->owes_update || d->number >= r->records_per_key)) {
		const bool asks = atomic_exchange(&r->wants_update, false);
		uint8_t update[] = {MESSAGE_KEY_UPDATE, 0, 0, 1, asks};
		r->owes_update = false;
		const struct rt_iovec part = {update, sizeof(update)};
		update_bytes =
			record_seal(d, TYPE_HANDSHAKE, &(struct tls_cursor){&part}, sizeof(update), out);
		d->has_failed |= !keys_update(r, d);
	}
	const size_t record_bytes = record_seal(d, TYPE_DATA, from, len_bytes, out + update_bytes);
	return record_bytes ? update_bytes + record_bytes : 0;
}

size_t tls_records_seal_goodbye(struct tls_records *r, uint8_t *out)
{
	uint8_t alert[] = {ALERT_WARNING, ALERT_CLOSE_NOTIFY};
	const struct rt_iovec part = {alert, sizeof(alert)};
	return r->is_broken ? 0
			    : record_seal(&r->sealing, TYPE_ALERT, &(struct tls_cursor){&part}, sizeof(alert),
					  out);
}

/* ---- opening ---- */

/* `to` gets all but the last byte, which is the type unless the record is padded. *len_bytes goes from that size to the content's. */
static bool record_open(struct direction *d, uint8_t *head, uint8_t *to, size_t *len_bytes, uint8_t *type)
{
	uint8_t *body = head + HEAD_BYTES, *end = body + *len_bytes;
	if (!record_begin(d, head) || !aes_gcm_run(d->cipher, to, body, *len_bytes) ||
	    !aes_gcm_run(d->cipher, type, end, 1) || !aes_gcm_end(d->cipher, end + 1))
		return false;
	while (*type == 0 && *len_bytes > 0)
		*type = to[--*len_bytes];
	return true;
}

/* Sessions are never resumed, so a ticket is passed over. The keys change only at the end of a record. */
static bool messages_take(struct tls_records *r, const uint8_t *content, size_t len_bytes)
{
	const uint8_t *m = r->message;
	for (size_t i = 0; i < len_bytes; i++) {
		if (r->message_bytes < MESSAGE_HEAD_BYTES)
			r->message[r->message_bytes] = content[i];
		if (++r->message_bytes < MESSAGE_HEAD_BYTES)
			continue;
		const size_t body_bytes = (size_t)m[1] << 16 | (size_t)m[2] << 8 | m[3];
		if (m[0] == MESSAGE_KEY_UPDATE ? body_bytes != 1 : m[0] != MESSAGE_NEW_SESSION_TICKET)
			return false;
		if (r->message_bytes < MESSAGE_HEAD_BYTES + body_bytes)
			continue;
		r->message_bytes = 0;
		if (m[0] == MESSAGE_KEY_UPDATE) {
			if (content[i] == 1)
				r->owes_update = true;
			r->wants_update = false;
			return content[i] <= 1 && i + 1 == len_bytes && keys_update(r, &r->opening);
		}
	}
	return len_bytes > 0;
}

/* False: the session ends in an error. */
static bool content_check(struct tls_records *r, uint8_t type, const uint8_t *content, size_t len_bytes)
{
	if (type == TYPE_HANDSHAKE)
		return messages_take(r, content, len_bytes);
	if (r->message_bytes) /* nothing may come between its parts */
		return false;
	if (type != TYPE_ALERT || len_bytes != 2)
		return type == TYPE_DATA;
	r->has_ended = content[1] == ALERT_CLOSE_NOTIFY;
	return r->has_ended || content[1] == ALERT_USER_CANCELED;
}

int tls_records_open(struct tls_records *r, uint8_t *in, size_t in_bytes, size_t *used_bytes, uint8_t *data,
		     size_t len_bytes, size_t *got_bytes)
{
	struct direction *d = &r->opening;
	*used_bytes = *got_bytes = 0;
	while (*got_bytes < len_bytes && !d->has_failed && !r->has_ended) {
		const size_t room_bytes = len_bytes - *got_bytes, left_bytes = in_bytes - *used_bytes;
		if (r->rest_bytes) {
			const size_t step_bytes = u64_min(room_bytes, r->rest_bytes);
			memcpy(data + *got_bytes, r->rest, step_bytes);
			r->rest += step_bytes;
			r->rest_bytes -= step_bytes;
			*got_bytes += step_bytes;
			continue;
		}
		uint8_t *head = in + *used_bytes, type;
		if (left_bytes < HEAD_BYTES)
			break;
		const size_t body_bytes = (size_t)head[3] << 8 | head[4];
		d->has_failed = head[0] != TYPE_DATA || body_bytes <= TAG_BYTES ||
				body_bytes > TLS_RECORD_BYTES + 1 + TAG_BYTES;
		if (d->has_failed || left_bytes < HEAD_BYTES + body_bytes)
			break;
		size_t content_bytes = body_bytes - 1 - TAG_BYTES;
		const bool fits = content_bytes <= room_bytes;
		uint8_t *to = fits ? data + *got_bytes : head + HEAD_BYTES;
		d->has_failed = !record_open(d, head, to, &content_bytes, &type) ||
				!content_check(r, type, to, content_bytes);
		*used_bytes += HEAD_BYTES + body_bytes;
		if (unlikely(d->number == r->records_per_key))
			r->wants_update = true;
		if (d->has_failed || type != TYPE_DATA)
			continue;
		r->rest = to;
		*(fits ? got_bytes : &r->rest_bytes) += content_bytes;
	}
	if (unlikely(d->has_failed))
		r->is_broken = true;
	return d->has_failed && !*got_bytes ? OXE_PROTO : 0;
}

bool tls_records_have_ended(const struct tls_records *r)
{
	return r->has_ended;
}
