/* tokens_fuzz.c: any bytes as the file of tokens: refused, or a table that says the same again. */
#include "control/api/tokens.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct tokens first, again;
	char *text = mem_zalloc(size + 1);
	memcpy(text, data, size);
	if (tokens_parse(text, &first) == 0) {
		char *printed = tokens_print(&first);
		int err = tokens_parse(printed, &again);
		assert(err == 0 && again.count == first.count);
		tokens_free(&again);
		tokens_free(&first);
		free(printed);
	}
	free(text);
	return 0;
}
