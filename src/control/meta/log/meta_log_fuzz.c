/* meta_log_fuzz.c: any bytes as a stored object or as a reply of the Kubernetes API server. The first byte says which. */
#include "control/meta/log/meta_log_format.h"

#include "base/bytes.h"
#include "base/crc32c.h"
#include "control/meta/kubernetes/meta_kube.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void ignore(void *ctx, uint64_t tag, int result)
{
	(void)ctx;
	(void)tag;
	(void)result;
}

/* With the right checksum, which a fuzzer would not find. What is accepted encodes to the same bytes. */
static void head_try(const char *text, size_t len_bytes)
{
	struct text bytes = {0}, again = {0};
	struct log_head head;
	text_add_bytes(&bytes, text, len_bytes);
	text_add_bytes(&bytes, le32_of(crc32c(0, text, len_bytes)).b, sizeof(le32));
	if (log_head_decode(bytes.data, bytes.len_bytes, &head) == 0) {
		log_head_encode(&head, &again);
		assert(again.len_bytes == bytes.len_bytes &&
		       memcmp(again.data, bytes.data, bytes.len_bytes) == 0);
		log_head_free(&head);
	}
	text_free(&bytes);
	text_free(&again);
}

/* Every state that is reached has a snapshot that can be read. */
static void state_try(bool is_snapshot, const char *text, size_t len_bytes)
{
	struct log_state state, again;
	struct text snapshot = {0};
	log_state_init(&state, 2);
	log_state_init(&again, 2);
	if ((is_snapshot ? log_snapshot_decode(&state, text, len_bytes)
			 : log_state_apply(&state, text, len_bytes, ignore, NULL)) == 0) {
		log_snapshot_encode(&state, &snapshot);
		int err = log_snapshot_decode(&again, snapshot.data, snapshot.len_bytes);
		assert(!err && again.keys.revision == state.keys.revision);
	}
	text_free(&snapshot);
	log_state_free(&state);
	log_state_free(&again);
}

static void reply_try(const char *text, size_t len_bytes)
{
	char message[KUBE_MESSAGE_SIZE];
	struct log_object object = {0};
	struct js *json = js_load(text, len_bytes);
	if (meta_kube_object_read(json, META_KUBE_NAME, &object) == 0) {
		struct log_part part;
		uint64_t id;
		assert(*object.version && object.ttl_s <= META_LEASE_MAX_S);
		assert(!log_part_name_parse(object.name, &id, &part) ||
		       !log_lease_name_parse(object.name, &id));
		free(object.data);
	}
	js_free(json);
	int err = kube_refusal_read(400 + (long)(len_bytes % 105), text, len_bytes, message);
	assert(err && text_is_utf8(message));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	const char *text = (const char *)data + 1;
	if (size && data[0] == 'h')
		head_try(text, size - 1);
	else if (size && (data[0] == 's' || data[0] == 'l'))
		state_try(data[0] == 's', text, size - 1);
	else if (size)
		reply_try(text, size - 1);
	return 0;
}
