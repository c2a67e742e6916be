/* backup_settings_fuzz.c: any texts as a backup's options and labels. What is read from them is fit to be given to a volume. */
#include "backup/history.h"
#include "backup/term.h"
#include "base/fuzz.h"
#include "control/backup/backup_settings.h"
#include "control/record/labels.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct backup_info info = {0};
	struct backup_settings settings;
	struct node_why why;
	if (len_bytes) {
		memcpy(info.options, data, u64_min(len_bytes, sizeof(info.options) - 1));
		memcpy(info.labels, data, u64_min(len_bytes, sizeof(info.labels) - 1));
	}
	backup_settings_read(&info, &settings);
	assert(node_wish_check(&settings.wish, &why) == 0);
	struct js *labels = backup_labels_read(&info);
	assert(labels_check(labels, &why) == 0);
	js_free(labels);
	const struct term term = term_of_backup(&info),
			  same = term_parse(term_format(&term, (char[TERM_TEXT_SIZE]){0}));
	assert(term_equal(&term, &same) && term.source == same.source &&
	       strcmp(term.cluster, same.cluster) == 0);
	struct history history, again;
	history_read(&info, &history);
	history_format(&history, info.options);
	const bool is_valid = history_read(&info, &again);
	assert(is_valid && uuid_equal(&again.id, &history.id) && again.since_ms == history.since_ms);
	return 0;
}
