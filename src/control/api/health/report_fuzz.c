/* report_fuzz.c: whatever another node replies can be decoded, and a plain volume is the same after it was shown and decoded again.
 * The same input stands for the list of crashes. */
#include "control/api/health/report.h"
#include "control/api/health/watch.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes);

static char *stored;

static int file_load(const char *name, char **text)
{
	(void)name;
	*text = mem_strdup(stored);
	return 0;
}

static int file_save(const char *name, const char *text)
{
	(void)name;
	assert(strlen(text) < KiB);
	return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	const struct uuid from = {{1}};
	struct volume_report first, second;
	struct js *reply = js_load((const char *)data, len_bytes);
	assert(node_report_decode(reply).limit_reached);
	assert(strlen(pool_report_decode(reply, &from).name) <= POOL_NAME_MAX);
	volume_report_decode(reply, &from, &first);
	if (volume_report_is_plain(&first) && pool_name_check(first.name) == 0) {
		struct js *shown = volume_report_show(&first);
		volume_report_decode(shown, &from, &second);
		assert(volume_report_hash(&first) == volume_report_hash(&second));
		js_free(shown);
	}
	volume_report_clear(&first);
	js_free(reply);

	static const struct api_files files = {file_load, file_save};
	struct findings all = {js_array(), UINT64_MAX / 8};
	stored = mem_printf("%.*s", (int)len_bytes, len_bytes ? (const char *)data : "");
	struct crashes *crashes = crashes_load(&files, all.wall_ns);
	crashes_find(crashes, "a", &all);
	js_free(all.list);
	free(crashes);
	free(stored);
	return 0;
}
