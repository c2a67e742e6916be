/* causes.c: the health's conditions that need a person, as causes that are safe to hand on. See messages.h. */
#include "control/api/notify/messages.h"

#include "base/redact.h"

#define LINE_BYTES	480u
#define CRITICAL_WEIGHT 129u /* as control/conditions gives it */

static void line_set(struct js *o, const char *key, const char *text)
{
	struct text clean = {0}, line = {0};
	redact(text, &clean);
	line_add_shortened(&line, text_get(&clean), LINE_BYTES);
	js_set_text(o, key, text_get(&line));
	text_free(&clean);
	text_free(&line);
}

/* A cause gets worse when it stops its first volume, and each time that their number doubles. */
static void stopped_set(struct js *cause, const struct js *stopped, uint64_t weight)
{
	for (uint64_t count = document_u64(stopped, "count"); count; count /= 2)
		weight++;
	js_set_u64(cause, "weight", weight);
	js_set(cause, "stopped", js_is_object(stopped) ? js_copy(stopped) : js_null());
}

static struct js *cause_of(const struct js *condition)
{
	static const char *const names[] = {"cause", "name", "severity", "doc"};
	static const char *const lines[] = {"message", "impact", "hint", "command"};
	const struct js *details = js_get(condition, "details");
	const bool is_node = strncmp(document_text(condition, "cause"), "node/", strlen("node/")) == 0;
	struct js *o = js_object();
	struct text others = {0};
	for (size_t i = 0; i < ARRAY_COUNT(names); i++)
		js_set_text(o, names[i], document_text(condition, names[i]));
	for (size_t i = 0; i < ARRAY_COUNT(lines); i++)
		line_set(o, lines[i], document_text(condition, lines[i]));
	for (size_t i = 0; js_at(details, i); i++)
		text_printf(&others, "%s%s", i ? "; " : "", document_text(js_at(details, i), "message"));
	line_set(o, "also", text_get(&others));
	js_set_text(o, "since", js_text(js_get(condition, "since")));
	js_set_text(o, "node", is_node ? "" : document_text(condition, "node"));
	js_set_text(o, "volume", document_text(condition, "volume_id"));
	js_set_u64(o, "count", document_u64(condition, "count"));
	js_set_u64(o, "volume_count", document_u64(condition, "volume_count"));
	stopped_set(o, js_get(condition, "stopped"), document_u64(condition, "weight"));
	text_free(&others);
	return o;
}

struct js *causes_find(const struct js *health)
{
	const struct js *conditions = js_get(health, "conditions");
	struct js *causes = js_array();
	for (size_t i = 0; js_at(conditions, i); i++)
		if (document_u64(js_at(conditions, i), "weight"))
			js_push(causes, cause_of(js_at(conditions, i)));
	return causes;
}

struct js *causes_of_outage(const struct js *health, const struct outage *outage)
{
	const struct js *condition = document_element(js_get(health, "conditions"), "cause", "metastore");
	struct js *causes = js_array(), *o = cause_of(condition);
	const char *unreachable = *document_text(o, "also") ? "" : outage->unreachable;
	char *message =
		mem_printf("%.300s. Node %s reports this%s%s",
			   condition ? document_text(condition, "message") : "the metastore is unreachable",
			   outage->node, *unreachable ? ", and cannot reach" : "", unreachable);
	js_set_text(o, "cause", "metastore");
	js_set_text(o, "severity", "critical");
	js_set_time(o, "since", outage->since_wall_ns);
	line_set(o, "message", message);
	if (outage->hint || !condition) {
		line_set(o, "hint", outage->hint ? outage->hint : "see 'oxbow cluster status'");
		js_set_text(o, "command", "");
	}
	/* No other cause is told meanwhile, so this one has all stopped volumes. */
	stopped_set(o, js_get(health, "stopped"), CRITICAL_WEIGHT);
	js_push(causes, o);
	free(message);
	return causes;
}
