/* meta_etcd_codec.c: see meta_etcd_codec.h. */
#include "control/meta/etcd/meta_etcd_codec.h"

#include "base/base64.h"
#include "base/crc32c.h"
#include "base/text.h"
#include "base/wording.h"
#include "control/js.h"
#include "control/meta/meta_form.h"

#include <stdio.h>

#define KEYS_END "\x7f" /* after a prefix: greater than every key that has it */
#define KEY_NEXT "\x01" /* after a key: greater than it, and not than any other key that is */

/* ---- requests ---------------------------------------------------------------------------------------------------------- */

static void bytes_add(struct text *t, const char *name, const void *bytes, size_t len_bytes)
{
	char *shown = mem_alloc(BASE64_TEXT_SIZE(len_bytes));
	text_printf(t, "\"%s\":\"", name);
	text_add(t, base64_encode(bytes, len_bytes, shown));
	text_add(t, "\"");
	free(shown);
}

static void key_add(struct text *t, const char *name, const char *space, const char *key, const char *end)
{
	struct text whole = {0};
	text_printf(&whole, "%s%s%s", space, key, end);
	bytes_add(t, name, whole.data, whole.len_bytes);
	text_free(&whole);
}

char *etcd_range_text(const char *space, const struct meta_query *query, const char *after, uint64_t revision,
		      uint32_t limit)
{
	struct text t = {0};
	bool is_on = after && strcmp(after, query->prefix) >= 0;
	text_add(&t, "{");
	key_add(&t, "key", space, is_on ? after : query->prefix, is_on ? KEY_NEXT : "");
	if (!query->is_exact) {
		text_add(&t, ",");
		key_add(&t, "range_end", space, query->prefix, KEYS_END);
	}
	text_printf(&t, ",\"limit\":\"%u\",\"revision\":\"%llu\"}", limit, (unsigned long long)revision);
	return t.data;
}

char *etcd_newest_text(const char *space, const char *prefix, uint64_t revision)
{
	struct text t = {0};
	text_add(&t, "{");
	key_add(&t, "key", space, prefix, "");
	text_add(&t, ",");
	key_add(&t, "range_end", space, prefix, KEYS_END);
	text_printf(
		&t,
		",\"limit\":\"4\",\"sort_order\":\"DESCEND\",\"sort_target\":\"MOD\",\"revision\":\"%llu\"}",
		(unsigned long long)revision);
	return t.data;
}

static void compare_add(struct text *t, const char *space, const struct meta_compare *compare)
{
	text_add(t, "{\"target\":\"MOD\",\"result\":\"EQUAL\",");
	key_add(t, "key", space, compare->key, "");
	text_printf(t, ",\"mod_revision\":\"%llu\"}", (unsigned long long)compare->mod_revision);
}

static void write_add(struct text *t, const char *space, const struct meta_write *write)
{
	text_add(t, write->is_delete ? "{\"request_delete_range\":{" : "{\"request_put\":{");
	key_add(t, "key", space, write->key, "");
	if (!write->is_delete) {
		text_add(t, ",");
		bytes_add(t, "value", write->value, write->value_len_bytes);
	}
	if (write->lease)
		text_printf(t, ",\"lease\":\"%llu\"", (unsigned long long)write->lease);
	text_add(t, "}}");
}

/* A transaction that writes nothing would be answered by one member from what it has, which may be old; reading with it asks the others. */
static void look_add(struct text *t, const char *space, const char *key)
{
	text_add(t, "{\"request_range\":{\"count_only\":true,");
	key_add(t, "key", space, key, "");
	text_add(t, "}}");
}

char *etcd_txn_text(const char *space, const struct meta_txn *txn)
{
	struct text t = {0};
	text_add(&t, "{\"compare\":[");
	for (size_t i = 0; i < txn->compare_count; i++) {
		text_add(&t, i ? "," : "");
		compare_add(&t, space, &txn->compares[i]);
	}
	text_add(&t, "],\"success\":[");
	for (size_t i = 0; i < txn->write_count; i++) {
		text_add(&t, i ? "," : "");
		write_add(&t, space, &txn->writes[i]);
	}
	if (!txn->write_count)
		look_add(&t, space, txn->compares[0].key);
	text_add(&t, "]}");
	return t.data;
}

char *etcd_watch_text(const char *space, const char *prefix, uint64_t from_revision)
{
	struct text t = {0};
	text_add(&t, "{\"create_request\":{");
	key_add(&t, "key", space, prefix, "");
	text_add(&t, ",");
	key_add(&t, "range_end", space, prefix, KEYS_END);
	text_printf(&t, ",\"start_revision\":\"%llu\",\"fragment\":true}}",
		    (unsigned long long)from_revision);
	return t.data;
}

char *etcd_compact_text(uint64_t revision)
{
	return mem_printf("{\"revision\":\"%llu\"}", (unsigned long long)revision);
}

char *etcd_lease_text(uint64_t lease, uint32_t ttl_s)
{
	struct text t = {0};
	text_printf(&t, "{\"ID\":\"%llu\"", (unsigned long long)lease);
	if (ttl_s)
		text_printf(&t, ",\"TTL\":\"%u\"", ttl_s);
	text_add(&t, "}");
	return t.data;
}

/* ---- answers: their parts -------------------------------------------------------------------------------------------------- */

/* NULL: it is no object. */
static struct js *answer_parse(const char *text, size_t len_bytes)
{
	struct js *answer = js_load(text, len_bytes);
	if (answer && !js_is_object(answer)) {
		js_free(answer);
		return NULL;
	}
	return answer;
}

/* Absent is 0. A number of 0 to INT64_MAX, as a string or as itself. */
static int number_read(const struct js *object, const char *name, uint64_t *out)
{
	const struct js *value = js_get(object, name);
	const char *text = js_text(value);
	*out = 0;
	if (!value || js_u64(value, out))
		return 0;
	size_t length = text ? strlen(text) : 0;
	if (length == 0 || length > 19 || strspn(text, "0123456789") != length)
		return OXE_PROTO;
	*out = strtoull(text, NULL, 10);
	return *out > INT64_MAX ? OXE_PROTO : 0;
}

static int revision_read(const struct js *answer, uint64_t *out)
{
	int err = number_read(js_get(answer, "header"), "revision", out);
	return !err && *out == 0 ? OXE_PROTO : err;
}

/* To be free()d, with a NUL behind it. Absent is empty. */
static int bytes_read(const struct js *object, const char *name, size_t max_bytes, void **out,
		      size_t *len_bytes)
{
	const struct js *value = js_get(object, name);
	const char *text = value ? js_text(value) : "";
	size_t length = text ? strlen(text) : 0;
	*out = NULL;
	if (!text || length >= BASE64_TEXT_SIZE(max_bytes))
		return OXE_PROTO;
	char *bytes = mem_alloc(BASE64_BYTES_MAX(length) + 1);
	if (base64_decode(text, length, bytes, len_bytes) || *len_bytes > max_bytes) {
		free(bytes);
		return OXE_PROTO;
	}
	bytes[*len_bytes] = '\0';
	*out = bytes;
	return 0;
}

/* Without its space, and one that meta.h allows. */
static int key_read(const char *space, const struct js *kv, char key[META_KEY_MAX_BYTES + 1])
{
	size_t space_bytes = strlen(space), len_bytes;
	void *bytes;
	int err = bytes_read(kv, "key", space_bytes + META_KEY_MAX_BYTES, &bytes, &len_bytes);
	if (err)
		return err;
	bool is_ours = len_bytes > space_bytes && memcmp(bytes, space, space_bytes) == 0;
	for (size_t i = 0; i < len_bytes; i++)
		is_ours &= ((char *)bytes)[i] > ' ' && ((char *)bytes)[i] <= '~';
	if (is_ours)
		memcpy(key, (char *)bytes + space_bytes, len_bytes - space_bytes + 1);
	free(bytes);
	return is_ours ? 0 : OXE_PROTO;
}

static int entry_read(const char *space, const struct js *kv, bool deleted, struct meta_list *out)
{
	char key[META_KEY_MAX_BYTES + 1];
	struct meta_entry entry = {.key = key, .deleted = deleted};
	int err = key_read(space, kv, key);
	if (!err)
		err = number_read(kv, "mod_revision", &entry.mod_revision);
	if (!err)
		err = number_read(kv, "lease", &entry.lease);
	if (!err && entry.mod_revision == 0)
		err = OXE_PROTO;
	if (!err)
		err = bytes_read(kv, "value", META_VALUE_MAX_BYTES, &entry.value, &entry.value_len_bytes);
	if (!err && deleted)
		entry.value_len_bytes = 0;
	if (!err)
		meta_list_add(out, &entry);
	free(entry.value);
	return err;
}

/* ---- answers ----------------------------------------------------------------------------------------------------------------- */

static int range_read(const char *space, const struct js *answer, struct meta_list *out)
{
	const struct js *kvs = js_get(answer, "kvs");
	int err = revision_read(answer, &out->revision);
	for (size_t i = 0; i < js_length(kvs) && !err; i++)
		err = entry_read(space, js_at(kvs, i), false, out);
	out->more = js_true(js_get(answer, "more"));
	return err;
}

int etcd_range_read(const char *space, const char *text, size_t len_bytes, struct meta_list *out)
{
	struct js *answer = answer_parse(text, len_bytes);
	int err = answer ? range_read(space, answer, out) : OXE_PROTO;
	js_free(answer);
	if (err)
		meta_list_free(out);
	return err;
}

int etcd_newest_read(const char *space, const char *text, size_t len_bytes, uint32_t *crc)
{
	struct meta_list list = {0};
	uint64_t count = 0;
	struct js *answer = answer_parse(text, len_bytes);
	int err = answer ? range_read(space, answer, &list) : OXE_PROTO;
	if (!err)
		err = number_read(answer, "count", &count);
	*crc = crc32c(0, &count, sizeof(count));
	for (const struct meta_entry *e = list.entries; list.count && e < list.entries + list.count; e++) {
		*crc = crc32c(*crc, e->key, strlen(e->key) + 1);
		*crc = crc32c(*crc, &e->mod_revision, sizeof(e->mod_revision));
		*crc = crc32c(*crc, e->value, e->value_len_bytes);
	}
	meta_list_free(&list);
	js_free(answer);
	return err;
}

int etcd_txn_read(const char *text, size_t len_bytes, uint64_t *revision)
{
	struct js *answer = answer_parse(text, len_bytes);
	int err = answer ? revision_read(answer, revision) : OXE_PROTO;
	if (!err && !js_true(js_get(answer, "succeeded")))
		err = OXE_DIFFERS;
	js_free(answer);
	return err;
}

/* A lease that is none has no TTL, or one of -1. */
static int ttl_read(const struct js *answer, uint32_t *ttl_s)
{
	const struct js *result = js_get(answer, "result"); /* around what comes as a stream */
	uint64_t granted_s, left_s = 0;
	answer = result ? result : answer;
	const char *left = js_text(js_get(answer, "TTL"));
	*ttl_s = 0;
	if (left && strcmp(left, "-1") == 0)
		return 0;
	int err = number_read(answer, "grantedTTL", &granted_s);
	if (!err && !granted_s)
		err = number_read(answer, "TTL", &left_s);
	if (!err && u64_max(granted_s, left_s) > UINT32_MAX)
		err = OXE_PROTO;
	if (!err)
		*ttl_s = (uint32_t)u64_max(granted_s, left_s);
	return err;
}

int etcd_lease_read(const char *text, size_t len_bytes, uint32_t *ttl_s)
{
	struct js *answer = answer_parse(text, len_bytes);
	int err = answer ? ttl_read(answer, ttl_s) : OXE_PROTO;
	if (js_get(answer,
		   "error")) /* a stream that failed after its status line says nothing of the lease */
		err = OXE_INDOUBT;
	js_free(answer);
	return err;
}

int etcd_done_read(const char *text, size_t len_bytes)
{
	struct js *answer = answer_parse(text, len_bytes);
	bool is_answer = answer && js_is_object(js_get(answer, "header"));
	js_free(answer);
	return is_answer ? 0 : OXE_PROTO;
}

int etcd_status_read(const char *text, size_t len_bytes, bool *is_leader, enum meta_fault_kind *alarm)
{
	struct js *answer = answer_parse(text, len_bytes);
	const char *self = js_text(js_get(js_get(answer, "header"), "member_id"));
	const char *leader = js_text(js_get(answer, "leader"));
	const struct js *errors = js_get(answer, "errors");
	*alarm = META_FAULT_NONE;
	for (size_t i = 0; i < js_length(errors); i++) {
		const char *error = js_text(js_at(errors, i));
		if (error && foreign_message_is(SAYS_ETCD_ALARM_CORRUPT, error))
			*alarm = META_FAULT_CORRUPT;
		else if (error && foreign_message_is(SAYS_ETCD_ALARM_NO_SPACE, error) &&
			 *alarm == META_FAULT_NONE)
			*alarm = META_FAULT_QUOTA;
	}
	*is_leader = self && leader && strcmp(self, leader) == 0;
	int err = !self ? OXE_PROTO : !leader || strcmp(leader, "0") == 0 ? OXE_NOTREADY : 0;
	js_free(answer);
	return err;
}

/* What etcd says before it does anything, or instead; but for OXE_NOSPC, see etcd_commit(). Whatever else it says leaves open what became of the request. */
static const struct refusal {
	enum foreign_message meaning;
	int err;
	enum meta_fault_kind fault;
} refusals[] = {
	{SAYS_ETCD_COMPACTED, OXE_COMPACTED},
	{SAYS_ETCD_FUTURE_REVISION, OXE_RANGE},
	{SAYS_ETCD_NO_LEASE, OXE_NOENT},
	{SAYS_ETCD_LEASE_EXISTS, OXE_EXISTS},
	{SAYS_ETCD_QUOTA, OXE_NOSPC, META_FAULT_QUOTA},
	{SAYS_ETCD_CORRUPT, OXE_INDOUBT, META_FAULT_CORRUPT},
	{SAYS_ETCD_TOO_LARGE, OXE_TOOBIG},
	{SAYS_ETCD_NOT_READY, OXE_NOTREADY},
	{SAYS_ETCD_DENIED, OXE_PERM, META_FAULT_DENIED},
	{SAYS_ETCD_COMMON_NAME, OXE_PERM, META_FAULT_DENIED},
};

/* Up to 3.5 the message is "error", and from 3.6 on only "message". In a stream, "error" is an object that has it. The HTTP server in front of the
 * gateway refuses in plain text. */
int etcd_refusal_read(long status, const char *text, size_t len_bytes, char words[ETCD_WORDS_SIZE],
		      enum meta_fault_kind *fault)
{
	char plain[ETCD_WORDS_SIZE];
	struct js *answer = answer_parse(text, len_bytes);
	const struct js *error = js_get(answer, "error");
	const char *message =
		js_text(error) ? js_text(error) : js_text(js_get(error ? error : answer, "message"));
	snprintf(plain, sizeof(plain), "%.*s", (int)u64_min(len_bytes, sizeof(plain)), text);
	plain[strcspn(plain, "\r\n")] = '\0';
	if (!message && status == 400 && foreign_message_is(SAYS_ETCD_COMMON_NAME, plain))
		message = plain;

	int err = OXE_INDOUBT;
	*fault = META_FAULT_NONE;
	if (message)
		text_utf8(words, ETCD_WORDS_SIZE, message);
	else
		snprintf(words, ETCD_WORDS_SIZE, "the response is not from etcd (HTTP %ld)", status);
	if (!message && status == 404) {
		snprintf(words, ETCD_WORDS_SIZE, "HTTP 404 from the JSON gateway's path");
		*fault = META_FAULT_NO_GATEWAY;
		err = OXE_NOTREADY;
	}
	for (size_t i = 0; message && i < ARRAY_COUNT(refusals); i++) {
		if (foreign_message_is(refusals[i].meaning, message)) {
			err = refusals[i].err;
			*fault = refusals[i].fault;
		}
	}
	js_free(answer);
	return err;
}

static int news_read(const char *space, const struct js *result, struct etcd_news *out)
{
	const struct js *events = js_get(result, "events");
	uint64_t compacted, last = 0;
	int err = number_read(result, "compact_revision", &compacted);
	if (!js_is_object(result))
		return OXE_PROTO;
	for (size_t i = 0; i < js_length(events) && !err; i++) {
		const struct js *event = js_at(events, i);
		const char *type = js_text(js_get(event, "type"));
		err = entry_read(space, js_get(event, "kv"), type && strcmp(type, "DELETE") == 0,
				 &out->changes);
		if (!err && out->changes.entries[i].mod_revision < last)
			err = OXE_PROTO;
		if (!err)
			last = out->changes.entries[i].mod_revision;
	}
	out->changes.revision = last;
	out->is_part = js_true(js_get(result, "fragment"));
	out->is_over = js_true(js_get(result, "canceled"));
	out->is_compacted = compacted > 0;
	return err;
}

int etcd_news_read(const char *space, const char *text, size_t len_bytes, struct etcd_news *out)
{
	struct js *answer = answer_parse(text, len_bytes);
	*out = (struct etcd_news){0};
	int err = answer ? news_read(space, js_get(answer, "result"), out) : OXE_PROTO;
	js_free(answer);
	if (err)
		meta_list_free(&out->changes);
	return err;
}
