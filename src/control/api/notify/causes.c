/* causes.c: what makes 'oxbow status --check' fail, with each fault once. See messages.h. */
#include "control/api/notify/messages.h"

#include "base/redact.h"

#include <stdio.h>

#define CAUSES_MAX 1024u
#define ID_SIZE	   200
#define LINE_SIZE  480

enum severity { SEVERITY_WARNING, SEVERITY_ERROR, SEVERITY_CRITICAL };

struct cause {
	char id[ID_SIZE], message[2 * LINE_SIZE], hint[2 * LINE_SIZE];
	const char *node; /* which must answer before the cause is known to have ended; or NULL */
	enum severity severity;
	const char *volume; /* the same: which must need no attention; or NULL */
};

#define PUT(field, ...) snprintf(field, sizeof(field), __VA_ARGS__)

static void line_set(struct js *o, const char *key, const char *text)
{
	char line[LINE_SIZE];
	struct text clean = {0};
	redact(text, &clean);
	js_set_text(o, key, text_escape(line, sizeof(line), text_get(&clean), ""));
	text_free(&clean);
}

/* The first with an id speaks for the others. A cause gains weight with its severity, and each time that their number doubles. */
static void cause_add(struct js *causes, const struct cause *c)
{
	static const char *const severities[] = {"warning", "error", "critical"};
	struct js *o = document_element(causes, "cause", c->id);
	if (o) {
		const uint64_t count = document_u64(o, "count") + 1;
		js_set_u64(o, "count", count);
		js_set_u64(o, "weight", document_u64(o, "weight") + !(count & (count - 1)));
	} else if (js_length(causes) < CAUSES_MAX) {
		o = js_object();
		js_set_text(o, "cause", c->id);
		js_set_text(o, "node", c->node);
		js_set_text(o, "volume", c->volume);
		js_set_text(o, "severity", severities[c->severity]);
		js_set_u64(o, "count", 1);
		js_set_u64(o, "weight", 1 + 64 * (uint64_t)c->severity);
		line_set(o, "message", c->message);
		line_set(o, "hint", c->hint);
		js_push(causes, o);
	}
}

struct js *causes_find(const struct js *health)
{
	const struct js *conditions = js_get(health, "conditions");
	struct js *causes = js_array();
	for (size_t i = 0; js_is_object(js_at(conditions, i)); i++) {
		const struct js *c = js_at(conditions, i);
		if (!document_u64(c, "weight"))
			continue;
		struct js *o = js_object();
		js_set_text(o, "cause", document_text(c, "cause"));
		js_set_text(o, "node",
			    strncmp(document_text(c, "cause"), "node/", 5) == 0 ? NULL
										: document_text(c, "node"));
		js_set_text(o, "volume", document_text(c, "volume_id"));
		js_set_text(o, "severity", document_text(c, "severity"));
		js_set_u64(o, "count", document_u64(c, "count"));
		js_set_u64(o, "weight", document_u64(c, "weight"));
		line_set(o, "message", document_text(c, "message"));
		line_set(o, "hint", document_text(c, "hint"));
		js_push(causes, o);
	}
	return causes;
}

struct js *causes_of_outage(const char *node, const char *fault, const char *hint, const char *silent)
{
	struct js *causes = js_array();
	struct cause c = {"metastore", .severity = SEVERITY_CRITICAL};
	PUT(c.message, "node %s cannot use the metastore, so no fail-over or rebuild can start: %.240s%s%s",
	    node, fault, *silent ? ". Unreachable nodes:" : "", silent);
	PUT(c.hint, "%s", *hint ? hint : "see 'oxbow cluster status'");
	cause_add(causes, &c);
	return causes;
}
