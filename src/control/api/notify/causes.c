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

static void cause_add_once(struct js *causes, const struct cause *c)
{
	if (!document_element(causes, "cause", c->id))
		cause_add(causes, c);
}

static const char *text_or(const struct js *o, const char *field, const char *otherwise)
{
	return *document_text(o, field) ? document_text(o, field) : otherwise;
}

static bool is_down(const struct js *node)
{
	return document_is(node, "health", "unavailable") || document_is(node, "health", "unknown");
}

/* A fault that volumes share has the id of its node or pool, so that those add nothing to it. */
static void shared_add(struct js *causes, const struct js *shared)
{
	const struct js *counts = js_get(shared, "volume_counts");
	const char *node = document_text(shared, "node"), *pool = document_text(shared, "pool");
	const uint64_t stopped = document_u64(counts, "unavailable") + document_u64(counts, "faulted");
	struct cause c = {.severity = stopped ? SEVERITY_CRITICAL : SEVERITY_ERROR,
			  .node = *pool ? node : NULL};
	if (document_is(shared, "reason", "NodeInMaintenance") && !stopped)
		return;
	if (*pool)
		PUT(c.id, "pool/%s/%s", node, pool);
	else if (*node)
		PUT(c.id, "%s/%s", document_is(shared, "reason", "MasterKeyMissing") ? "key" : "node", node);
	else
		PUT(c.id, "primaries");
	PUT(c.message, "%s (volumes affected: %llu, unavailable: %llu)", document_text(shared, "message"),
	    (unsigned long long)document_u64(shared, "volume_count"), (unsigned long long)stopped);
	PUT(c.hint, "%s: %s", document_text(shared, "advice"), document_text(shared, "command"));
	cause_add_once(causes, &c);
}

static void volume_add(struct js *causes, const struct js *v)
{
	const struct js *status = js_get(v, "status");
	const char *name = document_text(v, "name"), *note = document_text(status, "note");
	struct cause c = {.node = document_text(v, "node"),
			  .volume = document_text(v, "id"),
			  .severity = is_down(v) || document_is(v, "health", "faulted") ? SEVERITY_CRITICAL
				      : document_is(v, "health", "healthy")		? SEVERITY_WARNING
											: SEVERITY_ERROR};
	if (js_get(v, "cause") || !js_true(js_get(status, "needs_attention")))
		return;
	PUT(c.id, "volumes/%s", document_text(status, "reason"));
	PUT(c.message, "volume %s is %s: %s%s%s", name, document_text(v, "health"),
	    document_text(status, "message"), *note ? "; " : "", note);
	if (*document_text(status, "command"))
		PUT(c.hint, "%s: %s", document_text(status, "advice"), document_text(status, "command"));
	else
		PUT(c.hint, "see 'oxbow volume why %s'", name);
	cause_add(causes, &c);
}

static void pool_add(struct js *causes, const struct js *pool)
{
	const struct js *condition = js_at(js_get(pool, "conditions"), 0);
	const bool is_healthy = document_is(pool, "health", "healthy");
	struct cause c = {.node = document_text(pool, "node"),
			  .severity = is_healthy ? SEVERITY_WARNING : SEVERITY_ERROR};
	if (is_healthy && !condition)
		return;
	PUT(c.id, "pool/%s/%s", c.node, document_text(pool, "name"));
	PUT(c.message, "pool %s/%s: %s", c.node, document_text(pool, "name"),
	    text_or(condition, "message", document_text(pool, "health_message")));
	PUT(c.hint, "on %s, %s", c.node, text_or(condition, "hint", "see 'oxbow status'"));
	/* A lost metastore leaves orphans in every pool. */
	if (is_healthy && document_is(condition, "reason", "CopiesUnknown") &&
	    js_length(js_get(pool, "conditions")) == 1) {
		PUT(c.id, "orphans");
		cause_add(causes, &c);
	} else {
		cause_add_once(causes, &c);
	}
}

static void node_add(struct js *causes, const struct js *node, const struct js *pools)
{
	const char *name = document_text(node, "name");
	const struct js *warnings = js_get(node, "warnings"), *certificates = js_get(node, "certificates");
	bool is_explained = is_down(node) && document_is(node, "duty", "maintenance");
	for (size_t i = 0; !is_down(node) && i < js_length(pools); i++) {
		if (!document_is(js_at(pools, i), "node_id", document_text(node, "id")))
			continue;
		pool_add(causes, js_at(pools, i));
		is_explained |= !document_is(js_at(pools, i), "health", "healthy");
	}
	struct cause c = {.severity = is_down(node) ? SEVERITY_ERROR : SEVERITY_WARNING};
	PUT(c.hint, "check that oxbowd runs on %s and can be reached, and see 'oxbow status' there", name);
	if (!is_explained && !document_is(node, "health", "healthy")) {
		PUT(c.id, "node/%s", name);
		PUT(c.message, "node %s: %s", name, document_text(node, "health_message"));
		cause_add_once(causes, &c);
	}
	c = (struct cause){.node = name};
	PUT(c.hint, "run 'oxbow status' on %s", name);
	if (*document_text(node, "master_key_error")) {
		PUT(c.id, "key/%s", name);
		PUT(c.message, "node %s cannot read its master keys", name);
		cause_add_once(causes, &c);
	}
	if (js_length(js_get(node, "delays"))) {
		PUT(c.id, "delays/%s", name);
		PUT(c.message, "work on node %s is held up by a limit: %s", name,
		    document_text(js_at(js_get(node, "delays"), 0), "limit"));
		cause_add(causes, &c);
	}
	for (size_t i = 0; i < js_length(warnings); i++) {
		PUT(c.id, "machine/%s/%s", name, document_text(js_at(warnings, i), "reason"));
		PUT(c.message, "node %s: %s", name, document_text(js_at(warnings, i), "message"));
		PUT(c.hint, "%s", document_text(js_at(warnings, i), "hint"));
		cause_add(causes, &c);
	}
	for (size_t i = 0; i < js_length(certificates); i++) {
		const struct js *one = js_at(certificates, i);
		const bool has_failed = js_true(js_get(one, "reload_failed"));
		c.severity = document_is(one, "state", "expired") ? SEVERITY_ERROR : SEVERITY_WARNING;
		PUT(c.id, "certificate/%s", document_text(one, "use"));
		PUT(c.message, "the %s certificate of node %s is valid until %.10s%s",
		    document_text(one, "use"), name, document_text(one, "expires"),
		    has_failed ? ", and its new files are unusable" : "");
		PUT(c.hint, "replace it; 'oxbow status' on %s says how", name);
		if (has_failed || !document_is(one, "state", "valid"))
			cause_add(causes, &c);
	}
}

/* A member on a node that is down is part of that node's fault. */
static void member_add(struct js *causes, const struct js *member, const struct js *nodes)
{
	const char *endpoint = document_text(member, "endpoint");
	struct cause c = {
		.severity = SEVERITY_ERROR,
		.hint = "start or replace it before you reboot another; see 'oxbow cluster status'"};
	if (js_true(js_get(member, "answers")))
		return;
	for (size_t i = 0; i < js_length(nodes); i++) {
		const char *address = document_text(js_at(nodes, i), "address"); /* tcp:HOST:PORT */
		const char *first = strchr(address, ':'), *last = strrchr(address, ':');
		char host[ID_SIZE];
		if (first == last || !is_down(js_at(nodes, i)))
			continue;
		PUT(host, "//%.*s", (int)(last - first), first + 1);
		if (strstr(endpoint, host))
			return;
	}
	PUT(c.id, "etcd/%s", endpoint);
	PUT(c.message, "etcd member %s is unreachable: %s", endpoint, document_text(member, "message"));
	cause_add(causes, &c);
}

/* Of problems that have a message and a hint. Those with the same `field` are one cause. */
static void listed_add(struct js *causes, const struct js *list, const char *prefix, const char *field)
{
	for (size_t i = 0; i < js_length(list); i++) {
		struct cause c = {.severity = SEVERITY_WARNING};
		PUT(c.id, "%s%s", prefix, document_text(js_at(list, i), field));
		PUT(c.message, "%s", document_text(js_at(list, i), "message"));
		PUT(c.hint, "%s", text_or(js_at(list, i), "hint", "see 'oxbow status'"));
		cause_add(causes, &c);
	}
}

struct js *causes_find(const struct js *health, const struct js *attachments)
{
	const struct js *shared = js_get(health, "causes"), *volumes = js_get(health, "problems"),
			*nodes = js_get(health, "nodes"), *members = js_get(health, "metastore_members"),
			*schedules = js_get(health, "failing_schedules"),
			*attached = js_get(attachments, "attachments");
	struct js *causes = js_array();
	for (size_t i = 0; i < js_length(shared); i++)
		shared_add(causes, js_at(shared, i));
	for (size_t i = 0; i < js_length(volumes); i++)
		volume_add(causes, js_at(volumes, i));
	for (size_t i = 0; i < js_length(nodes); i++)
		node_add(causes, js_at(nodes, i), js_get(health, "pools"));
	for (size_t i = 0; i < js_length(members); i++)
		member_add(causes, js_at(members, i), nodes);
	for (size_t i = 0; i < js_length(schedules); i++) {
		const char *name = document_text(js_at(schedules, i), "name");
		struct cause c = {.severity = SEVERITY_WARNING};
		PUT(c.id, "schedule/%s", name);
		PUT(c.message, "schedule %s is failing: %s", name,
		    text_or(js_get(js_at(schedules, i), "problem"), "message", "all its volumes are gone"));
		PUT(c.hint, "'oxbow schedule show %s' has the result for each volume", name);
		cause_add(causes, &c);
	}
	for (size_t i = 0; i < js_length(attached); i++) {
		const struct js *a = js_at(attached, i), *condition = js_at(js_get(a, "conditions"), 0);
		if (!condition || is_down(document_element(nodes, "id", document_text(a, "node_id"))))
			continue;
		struct cause c = {.node = document_text(a, "node"),
				  .hint = "see 'oxbow attachment list --all'"};
		PUT(c.id, "attachments/%s", c.node);
		PUT(c.message, "attachment of %s on %s: %s", document_text(a, "volume"), c.node,
		    document_text(condition, "message"));
		cause_add(causes, &c);
	}
	listed_add(causes, js_get(health, "backup_problems"), "backups/", "kind");
	listed_add(causes, js_get(health, "at_snapshot_cap"), "snapshot-caps", "");
	listed_add(causes, js_get(health, "failing_channels"), "channel/", "name");
	/* So that nothing which fails the check goes untold. */
	if (!js_length(causes) && js_true(js_get(health, "needs_attention")) &&
	    !document_element(nodes, "duty", "maintenance"))
		cause_add(causes,
			  &(struct cause){"other", "the cluster needs attention", "see 'oxbow status'"});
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
