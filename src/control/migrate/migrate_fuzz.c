/* migrate_fuzz.c: lines of "KEY JSON". A migration says whether it changed anything, and its result is final, also once it is stored. */
#include "control/migrate/migrate.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool migrate(const char *key, struct js *value)
{
	return strcmp(key, "tokens") == 0 ? migrate_tokens(value) : migrate_record(key, value);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	char *input = mem_printf("%.*s", (int)size, size ? (const char *)data : "");
	for (char *rest = input, *line; (line = strsep(&rest, "\n"));) {
		const char *key = strsep(&line, " ");
		struct js *value = line ? js_load(line, strlen(line)) : nullptr;
		if (line && js_is_object(value)) {
			struct js *before = js_load(line, strlen(line));
			const bool has_changed = migrate(key, value);
			assert(has_changed != js_equal(before, value));
			char *text = js_print(value, false);
			struct js *stored = js_load(text, strlen(text));
			const bool changes_again = migrate(key, stored);
			assert(!changes_again && js_equal(stored, value));
			js_free(stored);
			free(text);
			js_free(before);
		} else {
			const bool has_changed = migrate(key, value);
			assert(!has_changed);
		}
		js_free(value);
	}
	free(input);
	return 0;
}
