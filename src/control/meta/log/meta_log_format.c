/* meta_log_format.c: see meta_log_format.h, and docs/internals/format.md for the layout. */
#include "control/meta/log/meta_log_format.h"

#include "base/bytes.h"
#include "base/crc32c.h"

#include <inttypes.h>
#include <stdio.h>

#define HEAD_MAGIC  UINT32_C(0x474c584f) /* "OXLG" */
#define HEAD_FORMAT 1

enum command { COMMAND_TXN = 1, COMMAND_GRANT, COMMAND_REVOKE };

/* ---- little-endian integers and counted bytes --------------------------------------------------------------------------------- */

static void put_u32(struct text *out, uint64_t value)
{
	assert(value <= UINT32_MAX);
	text_add_bytes(out, le32_of((uint32_t)value).b, sizeof(le32));
}

static void put_u64(struct text *out, uint64_t value)
{
	text_add_bytes(out, le64_of(value).b, sizeof(le64));
}

static void put_bytes(struct text *out, const void *data, size_t len_bytes)
{
	put_u32(out, len_bytes);
	if (len_bytes)
		text_add_bytes(out, data, len_bytes);
}

/* With its NUL, so that a reader can use it in place. */
static void put_key(struct text *out, const char *key)
{
	put_bytes(out, key, strlen(key) + 1);
}

/* Once it has failed, it yields zeroes and empty keys. */
struct reader {
	const char *at;
	size_t left_bytes;
	bool has_failed;
};

static const void *take(struct reader *r, size_t len_bytes)
{
	r->has_failed |= len_bytes > r->left_bytes;
	if (r->has_failed)
		return NULL;
	r->at += len_bytes;
	r->left_bytes -= len_bytes;
	return r->at - len_bytes;
}

static uint32_t take_u32(struct reader *r)
{
	const le32 *value = take(r, sizeof(*value));
	return value ? le32_get(*value) : 0;
}

static uint64_t take_u64(struct reader *r)
{
	const le64 *value = take(r, sizeof(*value));
	return value ? le64_get(*value) : 0;
}

static const void *take_bytes(struct reader *r, size_t *len_bytes)
{
	*len_bytes = take_u32(r);
	const void *data = take(r, *len_bytes);
	if (!data)
		*len_bytes = 0;
	return data;
}

static const char *take_key(struct reader *r)
{
	size_t len_bytes;
	const char *key = take_bytes(r, &len_bytes);
	r->has_failed |= !len_bytes || strnlen(key, len_bytes) != len_bytes - 1;
	return r->has_failed ? "" : key;
}

/* ---- the head ----------------------------------------------------------------------------------------------------------------- */

void log_head_encode(const struct log_head *head, struct text *out)
{
	assert(!out->len_bytes);
	put_u32(out, HEAD_MAGIC);
	put_u32(out, HEAD_FORMAT);
	put_u64(out, head->store_id);
	put_u64(out, head->nonce);
	put_u64(out, head->epoch);
	put_u64(out, head->start);
	put_u64(out, head->snapshot_position);
	put_u32(out, head->snapshot_log_crc);
	put_u32(out, head->end_log_crc);
	put_u32(out, head->snapshot_count);
	put_u32(out, head->part_count);
	for (uint32_t i = 0; i < head->part_count; i++) {
		put_u64(out, head->parts[i].id);
		put_u64(out, head->parts[i].epoch);
		put_u32(out, head->parts[i].len_bytes);
		put_u32(out, head->parts[i].crc);
	}
	put_bytes(out, head->tail.data, head->tail.len_bytes);
	put_u32(out, crc32c(0, out->data, out->len_bytes));
}

int log_head_decode(const void *data, size_t len_bytes, struct log_head *out)
{
	struct reader r = {data, len_bytes};
	*out = (struct log_head){0};
	if (take_u32(&r) != HEAD_MAGIC)
		return OXE_CORRUPT;
	uint32_t format = take_u32(&r);
	if (format != HEAD_FORMAT)
		return format > HEAD_FORMAT ? OXE_VERSION : OXE_CORRUPT;
	out->store_id = take_u64(&r);
	out->nonce = take_u64(&r);
	out->epoch = take_u64(&r);
	out->start = take_u64(&r);
	out->snapshot_position = take_u64(&r);
	out->snapshot_log_crc = take_u32(&r);
	out->end_log_crc = take_u32(&r);
	out->snapshot_count = take_u32(&r);
	uint32_t count = take_u32(&r);
	r.has_failed |= count > LOG_PARTS_MAX || out->snapshot_count > count || out->start > INT64_MAX;
	for (uint32_t i = 0; i < count && !r.has_failed; i++) {
		struct log_part part;
		part.id = take_u64(&r);
		part.epoch = take_u64(&r);
		part.len_bytes = take_u32(&r);
		part.crc = take_u32(&r);
		r.has_failed |= !part.len_bytes || part.len_bytes > LOG_PART_MAX_BYTES;
		log_head_add(out, &part);
	}
	size_t tail_bytes;
	const void *tail = take_bytes(&r, &tail_bytes);
	if (tail_bytes)
		text_add_bytes(&out->tail, tail, tail_bytes);
	uint32_t crc = crc32c(0, data, len_bytes - r.left_bytes);
	if (take_u32(&r) == crc && !r.has_failed && !r.left_bytes && out->start <= out->snapshot_position &&
	    out->snapshot_position <= log_head_end(out) && (out->snapshot_count || !out->snapshot_position))
		return 0;
	log_head_free(out);
	return OXE_CORRUPT;
}

void log_head_free(struct log_head *head)
{
	free(head->parts);
	text_free(&head->tail);
	*head = (struct log_head){0};
}

void log_head_add(struct log_head *head, const struct log_part *part)
{
	head->parts = mem_realloc(head->parts, (head->part_count + 1) * sizeof(*part));
	head->parts[head->part_count++] = *part;
}

uint64_t log_head_end(const struct log_head *head)
{
	uint64_t end = head->start + head->tail.len_bytes;
	for (uint32_t i = head->snapshot_count; i < head->part_count; i++)
		end += head->parts[i].len_bytes;
	return end;
}

/* ---- names -------------------------------------------------------------------------------------------------------------------- */

struct log_object log_part_object(uint64_t store_id, const struct log_part *part)
{
	struct log_object object = {.kind = LOG_PART};
	snprintf(object.name, sizeof(object.name), "%016" PRIx64 "-%" PRIx64 "-%016" PRIx64, store_id,
		 part->epoch, part->id);
	return object;
}

bool log_part_name_parse(const char *name, uint64_t *store_id, struct log_part *part)
{
	char *end;
	*store_id = strtoull(name, &end, 16);
	*part = (struct log_part){.epoch = *end ? strtoull(end + 1, &end, 16) : 0};
	part->id = *end ? strtoull(end + 1, &end, 16) : 0;
	return strcmp(log_part_object(*store_id, part).name, name) == 0;
}

struct log_object log_lease_object(uint64_t incarnation)
{
	struct log_object object = {.kind = LOG_LEASE};
	snprintf(object.name, sizeof(object.name), "%016" PRIx64, incarnation);
	return object;
}

bool log_lease_name_parse(const char *name, uint64_t *incarnation)
{
	*incarnation = strtoull(name, NULL, 16);
	return strcmp(log_lease_object(*incarnation).name, name) == 0;
}

/* ---- commands ----------------------------------------------------------------------------------------------------------------- */

static void write_encode(struct text *out, const struct meta_write *write)
{
	put_key(out, write->key);
	put_u32(out, write->is_delete);
	put_u64(out, write->lease);
	put_bytes(out, write->value, write->value_len_bytes);
}

static struct meta_write write_decode(struct reader *r)
{
	struct meta_write write = {.key = take_key(r)};
	uint32_t is_delete = take_u32(r);
	r->has_failed |= is_delete > 1;
	write.is_delete = is_delete;
	write.lease = take_u64(r);
	write.value = take_bytes(r, &write.value_len_bytes);
	return write;
}

void log_encode_txn(struct text *out, uint64_t tag, const struct meta_txn *txn)
{
	put_u32(out, COMMAND_TXN);
	put_u64(out, tag);
	put_u32(out, txn->compare_count);
	put_u32(out, txn->write_count);
	for (size_t i = 0; i < txn->compare_count; i++) {
		put_key(out, txn->compares[i].key);
		put_u64(out, txn->compares[i].mod_revision);
	}
	for (size_t i = 0; i < txn->write_count; i++)
		write_encode(out, &txn->writes[i]);
}

void log_encode_grant(struct text *out, uint64_t tag, uint64_t lease, uint32_t ttl_s)
{
	put_u32(out, COMMAND_GRANT);
	put_u64(out, tag);
	put_u64(out, lease);
	put_u32(out, ttl_s);
}

void log_encode_revoke(struct text *out, uint64_t tag, uint64_t incarnation)
{
	put_u32(out, COMMAND_REVOKE);
	put_u64(out, tag);
	put_u64(out, incarnation);
}

/* ---- the state ---------------------------------------------------------------------------------------------------------------- */

void log_state_init(struct log_state *s, uint64_t keep_revisions)
{
	*s = (struct log_state){0};
	meta_state_init(&s->keys, keep_revisions);
}

void log_state_free(struct log_state *s)
{
	meta_state_free(&s->keys);
	free(s->leases);
	*s = (struct log_state){0};
}

const struct log_lease *log_state_lease(const struct log_state *s, uint64_t id)
{
	for (size_t i = 0; i < s->lease_count; i++)
		if (s->leases[i].id == id)
			return &s->leases[i];
	return NULL;
}

static int txn_apply(struct log_state *s, struct reader *r)
{
	struct meta_compare compares[META_TXN_MAX_COUNT + 1]; /* meta_guard.h adds one */
	struct meta_write writes[META_TXN_MAX_COUNT];
	struct meta_txn txn = {.compares = compares, .writes = writes};
	uint64_t revision;
	txn.compare_count = take_u32(r);
	txn.write_count = take_u32(r);
	if (txn.compare_count > ARRAY_COUNT(compares) || txn.write_count > META_TXN_MAX_COUNT)
		return OXE_CORRUPT;
	for (size_t i = 0; i < txn.compare_count; i++) {
		compares[i].key = take_key(r);
		compares[i].mod_revision = take_u64(r);
	}
	for (size_t i = 0; i < txn.write_count; i++)
		writes[i] = write_decode(r);
	if (r->has_failed || meta_txn_check(&(struct meta_txn){NULL, 0, writes, txn.write_count}) != 0)
		return OXE_CORRUPT;
	return meta_state_commit(&s->keys, &txn, &revision);
}

static int grant_apply(struct log_state *s, struct reader *r, uint64_t incarnation)
{
	struct log_lease lease = {.incarnation = incarnation, .id = take_u64(r)};
	lease.ttl_s = take_u32(r);
	if (r->has_failed || !lease.id || !lease.ttl_s || lease.ttl_s > META_LEASE_MAX_S)
		return OXE_CORRUPT;
	if (log_state_lease(s, lease.id))
		return OXE_EXISTS;
	s->leases = mem_realloc(s->leases, (s->lease_count + 1) * sizeof(lease));
	s->leases[s->lease_count++] = lease;
	return meta_state_lease_grant(&s->keys, lease.id, lease.ttl_s, 0); /* its clock is never used */
}

static int revoke_apply(struct log_state *s, struct reader *r)
{
	uint64_t incarnation = take_u64(r);
	if (r->has_failed)
		return OXE_CORRUPT;
	for (size_t i = 0; i < s->lease_count; i++) {
		if (s->leases[i].incarnation != incarnation)
			continue;
		meta_state_lease_revoke(&s->keys, s->leases[i].id);
		memmove(&s->leases[i], &s->leases[i + 1], (--s->lease_count - i) * sizeof(s->leases[0]));
		break;
	}
	return 0;
}

int log_state_apply(struct log_state *s, const void *data, size_t len_bytes,
		    void (*done)(void *ctx, uint64_t tag, int result), void *ctx)
{
	struct reader r = {data, len_bytes};
	while (r.left_bytes) {
		uint32_t command = take_u32(&r);
		uint64_t tag = take_u64(&r);
		int result = command == COMMAND_TXN	 ? txn_apply(s, &r)
			     : command == COMMAND_GRANT	 ? grant_apply(s, &r, tag)
			     : command == COMMAND_REVOKE ? revoke_apply(s, &r)
							 : OXE_CORRUPT;
		if (result == OXE_CORRUPT)
			return result;
		done(ctx, tag, result);
	}
	return 0;
}

/* ---- snapshots ---------------------------------------------------------------------------------------------------------------- */

void log_snapshot_encode(struct log_state *s, struct text *out)
{
	char after[META_KEY_MAX_BYTES + 1] = "";
	put_u64(out, s->keys.revision);
	put_u32(out, s->lease_count);
	for (size_t i = 0; i < s->lease_count; i++) {
		put_u64(out, s->leases[i].incarnation);
		put_u64(out, s->leases[i].id);
		put_u32(out, s->leases[i].ttl_s);
	}
	for (bool more = true; more;) {
		struct meta_list page = {0};
		const struct meta_query query = {.prefix = "", .after = after, .limit = META_PAGE_MAX_COUNT};
		int err = meta_state_read(&s->keys, &query, &page);
		assert(!err);
		for (size_t i = 0; i < page.count; i++) {
			const struct meta_entry *e = &page.entries[i];
			put_u64(out, e->mod_revision);
			write_encode(out,
				     &(struct meta_write){e->key, e->value, e->value_len_bytes, e->lease});
		}
		more = page.more;
		if (more)
			snprintf(after, sizeof(after), "%s", page.entries[page.count - 1].key);
		meta_list_free(&page);
	}
}

int log_snapshot_decode(struct log_state *s, const void *data, size_t len_bytes)
{
	struct reader r = {data, len_bytes};
	uint64_t revision = take_u64(&r);
	uint32_t lease_count = take_u32(&r);
	if (r.has_failed || revision > INT64_MAX)
		return OXE_CORRUPT;
	s->keys.revision = s->keys.compacted = revision;
	for (uint32_t i = 0; i < lease_count; i++)
		if (grant_apply(s, &r, take_u64(&r)) != 0)
			return OXE_CORRUPT;
	for (const char *last = ""; r.left_bytes;) {
		uint64_t mod_revision = take_u64(&r);
		const struct meta_write write = write_decode(&r);
		if (r.has_failed || meta_txn_check(&(struct meta_txn){NULL, 0, &write, 1}) != 0 ||
		    write.is_delete || strcmp(last, write.key) >= 0 || !mod_revision ||
		    mod_revision > revision || (write.lease && !log_state_lease(s, write.lease)))
			return OXE_CORRUPT;
		meta_state_load(&s->keys, &write, mod_revision);
		last = write.key;
	}
	return 0;
}
