/* messages_fuzz.c: any report, record and outbox gives a bounded queue, and a message with only its own headers. So do any settings and
 * any refusal. */
#include "control/api/notify/messages.h"
#include "control/conditions/conditions.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct js *input = js_load((const char *)data, len_bytes), *timers = NULL;
	struct js *health = js_is_object(input) ? js_copy(input) : js_object();
	struct findings all = {js_array(), UINT64_MAX / 2};
	health_findings(&all, health, NULL);
	js_push_all(all.list, js_get(input, "findings"));
	conditions_set(health, &all);
	struct js *causes = causes_find(health);
	js_free(all.list);
	js_free(health);
	struct js *first = outbox_plan(input, &timers, &(struct outbox_look){causes, "c", 1, 1, 1});
	struct js *second = outbox_plan(first, &timers, &(struct outbox_look){causes, "c", 1, 2, 2});
	const struct news news = {document_text(input, "name"), "", second, js_get(input, "stopped")};
	struct message m = message_compose(input, &news);
	size_t headers = 0;
	for (const char *p = text_get(&m.headers); *p; p++)
		headers += p[0] == '\n' && p[1] != ' ';
	assert(headers <= (document_is(input, "kind", "smtp") ? 7 : 3));
	assert(js_length(js_get(second, "queue")) <= OUTBOX_QUEUE_MAX);
	message_free(&m);

	struct js *settings = channel_settings_merge(js_get(input, "old"), input);
	struct text reason = {0}, text = {0};
	if (!channel_settings_fault(settings)) {
		text = news_text(&(struct news){news.cluster, document_text(settings, "console_url"), second,
						news.stopped},
				 channel_kind_find(settings));
		assert(text.len_bytes <= channel_kind_find(settings)->text_max_bytes);
	}
	refusal_reason_add(&reason, document_text(input, "answer"), settings);
	assert(text_is_printable(text_get(&reason)));
	text_free(&reason);
	text_free(&text);
	js_free(settings);
	js_free(second);
	js_free(first);
	js_free(causes);
	js_free(timers);
	js_free(input);
	return 0;
}
