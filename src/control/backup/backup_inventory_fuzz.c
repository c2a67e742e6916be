/* backup_inventory_fuzz.c: any text as an inventory. What is read from it is fit to be given to a volume, and reads the same again. */
#include "base/fuzz.h"
#include "control/backup/backup_inventory.h"
#include "control/record/labels.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes);

static bool entry_check(void *, const char *id, struct js *entry)
{
	assert(uuid_parse(id, &(struct uuid){}) == 0 && term_parse(document_text(entry, "term")).number);
	assert(document_u64(entry, "deleted_ms") ||
	       (pool_name_check(document_text(entry, "name")) == 0 &&
		labels_check(js_get(entry, "labels"), &(struct node_why){}) == 0));
	return true;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct js *inventory = inventory_decode((const char *)data, len_bytes);
	if (!inventory)
		return 0;
	js_walk(js_get(inventory, "volumes"), entry_check, nullptr);
	char *text = js_print(inventory, false);
	struct js *again = inventory_decode(text, strlen(text));
	assert(js_equal(inventory, again));
	js_free(again);
	free(text);
	js_free(inventory);
	return 0;
}
