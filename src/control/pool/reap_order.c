/* reap_order.c: see reap_order.h. */
#include "control/pool/reap_order.h"

#include "base/incarnation.h"
#include "control/record/facts_value.h"

char *reap_order_encode(const struct reap_order *order)
{
	return reap_order_encode_with(order, NULL);
}

char *reap_order_encode_with(const struct reap_order *order, const struct js *trash)
{
	struct js *root = js_object();
	js_set_u64(root, "format", FACT_FORMAT);
	js_set_bool(root, "begun", order->has_begun);
	js_set_u64(root, "epoch", order->epoch);
	js_set_u64(root, "created_wall_ns", order->created_wall_ns);
	if (trash)
		js_set(root, "trash", js_copy(trash));
	char *text = js_print(root, false);
	js_free(root);
	return text;
}

int reap_order_decode(const void *value, size_t len_bytes, struct reap_order *out)
{
	const struct meta_entry entry = {.value = (void *)(uintptr_t)value, .value_len_bytes = len_bytes};
	struct js *root;
	*out = (struct reap_order){0};
	int err = fact_record_parse(&entry, &root);
	if (err)
		return err;
	const struct js *epoch = js_get(root, "epoch"), *created = js_get(root, "created_wall_ns");
	out->has_begun = js_true(js_get(root, "begun"));
	if ((epoch && !js_u64(epoch, &out->epoch)) || (created && !js_u64(created, &out->created_wall_ns)))
		err = OXE_CORRUPT;
	js_free(root);
	return err;
}

bool reap_order_is_outdated(const struct reap_order *order, uint64_t view_epoch, const struct keepsake *kept)
{
	uint64_t created_wall_ns;
	struct js *record = js_load((const char *)kept->record, kept->record_bytes);
	if (!js_u64(js_get(record, "created_wall_ns"), &created_wall_ns))
		created_wall_ns = 0;
	js_free(record);
	if (incarnation_differs(incarnation_of(kept->view.volume_id, created_wall_ns),
				incarnation_of(kept->view.volume_id, order->created_wall_ns)))
		return true;

	/* The order's own epoch comes first: a restored view goes on counting, and in time passes the replica's. */
	uint64_t epoch = order->epoch ? order->epoch : view_epoch;
	return epoch && kept->view.epoch > epoch;
}
