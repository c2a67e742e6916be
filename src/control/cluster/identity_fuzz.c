/* identity_fuzz.c: any bytes as an identity record and as a reap order: refused, or encoded and decoded to the same again. */
#include "control/cluster/identity_record.h"
#include "control/pool/reap_order.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static struct identity_record record, record_again;
	static struct keepsake kept;
	struct reap_order order, order_again;

	if (identity_record_decode(data, size, &record) == 0) {
		char *text = identity_record_encode(&record);
		int err = identity_record_decode(text, strlen(text), &record_again);
		char *text_again = err ? NULL : identity_record_encode(&record_again);
		assert(text_again && strcmp(text, text_again) == 0);
		free(text);
		free(text_again);
	}
	if (reap_order_decode(data, size, &order) == 0) {
		char *text = reap_order_encode(&order);
		int err = reap_order_decode(text, strlen(text), &order_again);
		assert(!err && order.has_begun == order_again.has_begun && order.epoch == order_again.epoch &&
		       order.created_wall_ns == order_again.created_wall_ns);
		free(text);
		if (size <=
		    KEEPSAKE_RECORD_MAX) { /* the same bytes as the replica's record name the same volume */
			memcpy(kept.record, data, size);
			kept.record_bytes = (uint32_t)size;
			assert(!reap_order_is_outdated(&order, 0, &kept));
		}
	}
	return 0;
}
