/* quantity_fuzz.c: any text is read or refused as each kind of quantity, with a message that is safe to show. */
#include "base/err.h"
#include "base/quantity.h"
#include "base/size.h"
#include "base/text.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct text input = {0};
	text_add_bytes(&input, data, len_bytes);
	for (enum quantity_kind kind = QUANTITY_COUNT; kind <= QUANTITY_DURATION; kind++) {
		struct quantity_form form = {kind, 1, INT64_MAX};
		struct quantity q, back;
		char shown[SIZE_TEXT_MAX];
		int err = quantity_parse(text_get(&input), form, &q);
		assert(err == 0 || err == OXE_INVAL || err == OXE_RANGE);
		assert(text_is_printable(q.message));
		assert(err ? *q.message : q.value >= form.least && q.value <= form.most);
		if (err || kind != QUANTITY_SIZE || q.value > INT64_MAX / 2)
			continue;
		err = quantity_parse(size_format(q.value, shown), form, &back);
		assert(!err && u64_max(back.value, q.value) - u64_min(back.value, q.value) <= q.value / 16);
	}
	text_free(&input);
	return 0;
}
