/*
 * messages.h: from the cluster's health to the text of a notification, as pure functions of JSON and the time.
 *
 *     health -> causes_find -> outbox_plan -> message_compose
 *
 *     a cause      {"cause", "node", "volume", "severity", "weight", "message", "hint", ...}    "cause" is the same for as long as it lasts
 *     an event     {"id", "time", "state", "cause", "severity", "message", "hint", ...}    as docs/notifications.md lists them
 *     an outbox    {"open": [cause], "queue": [event], "serial", "dropped", "error"}
 *
 * "open" has the causes that a channel was told of, or will be by its queue. Inputs may come from the metastore or another node, and
 * are never modified. Results are for js_free().
 */
#ifndef OXBOW_CONTROL_API_NOTIFY_MESSAGES_H
#define OXBOW_CONTROL_API_NOTIFY_MESSAGES_H

#include "base/text.h"
#include "control/record/document.h"

#define CHANNEL_DELAY_S	    60u
#define CHANNEL_DELAY_MAX_S 86400u
#define OUTBOX_OPEN_MAX	    48u
#define OUTBOX_QUEUE_MAX    64u
#define OUTBOX_MAX_BYTES    (56 * KiB)

/* ---- causes.c ---- */

/* The conditions of GET /v1/health/cluster that need a person. */
struct js *causes_find(const struct js *health);

struct outage {
	const char *node;	 /* that lacks the metastore */
	const char *unreachable; /* the nodes that it cannot reach either, each after a space */
	const char *hint;	 /* in place of the condition's, or NULL */
	uint64_t since_wall_ns;
};
/* One cause. `health` is what that node sees, or NULL. */
struct js *causes_of_outage(const struct js *health, const struct outage *outage);

/* ---- outbox.c ---- */

struct outbox_look {
	const struct js *causes;
	const char *channel; /* its name: it is not told of its own failure */
	uint64_t delay_ns, now_ns, wall_ns;
	const struct js *problems; /* the volumes that the health lists as such; may be NULL */
	bool is_urgent_only;
	uint64_t silence_end_wall_ns; /* of the latest silence, which may be over; 0: there was none */
	uint64_t *due_ns; /* is lowered to the time when a cause that waits will be told; may be NULL */
};
/* The next outbox. `*timers` begins as NULL and is replaced. Losing it only makes messages late. */
struct js *outbox_plan(const struct js *outbox, struct js **timers, const struct outbox_look *look);
/* If that event is queued, removes it and all before it. */
void outbox_delivered(struct js *outbox, const char *event_id);

/* ---- compose.c ---- */

struct news {
	const char *cluster, *console_url; /* the latter may be "" */
	const struct js *outbox;
	const struct js
		*stopped; /* the cluster's volumes that are so now, as its health has them; NULL: not known */
};

struct draft;
struct channel_kind {
	const char *name;
	void (*fill)(const struct draft *d); /* NULL: it sends no body */
	size_t text_max_bytes;
	enum { MARKUP_NONE, MARKUP_SLACK, MARKUP_MARKDOWN } markup;
	bool has_title; /* apart from the text */
};
/* NULL: the record's kind is unknown. */
const struct channel_kind *channel_kind_find(const struct js *channel);

struct message {
	struct text title;
	struct text headers; /* each line ends with CRLF */
	struct text body;
};
/* One message with the outbox's whole queue, in the channel's format. */
struct message message_compose(const struct js *channel, const struct news *news);
void message_free(struct message *m);

/* ---- wording.c. Texts are for text_free() ---- */

struct text news_title(const struct news *news);
/* Within the kind's limit, and with its markup escaped. */
struct text news_text(const struct news *news, const struct channel_kind *kind);
bool news_is_urgent(const struct news *news);
/* Its message, after the volumes that its cause has stopped. */
struct text event_message(const struct js *event);
/* With control characters escaped. What is too long ends after a word, with "...". */
void line_add_shortened(struct text *out, const char *text, size_t max_bytes);
void duration_add(struct text *out, uint64_t seconds); /* "2 hours 5 minutes" */

/* ---- settings.c. The secrets of these records are not wrapped ---- */

/* The settings of `old`, or the defaults if that is NULL, with those in the body of a PUT or PATCH. */
struct js *channel_settings_merge(const struct js *old, const struct js *request);
/* `only_delivery`: just those that decide whether a message arrives. */
bool channel_settings_equal(const struct js *a, const struct js *b, bool only_delivery);
/* NULL: nothing is wrong. No answer quotes a value, since a secret may have been given in its place. */
const char *channel_settings_fault(const struct js *record);

/* ---- refusal.c ---- */

/* Appends a short line from a server's answer. Each word with a part of the channel's URL or login is removed. */
void refusal_reason_add(struct text *out, const char *answer, const struct js *channel);

#endif
