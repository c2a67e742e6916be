/*
 * messages.h: from the cluster's health to the text of a notification, as pure functions of JSON and the time.
 *
 *     health -> causes_find -> outbox_plan -> message_compose
 *
 *     a cause      {"cause", "node", "volume", "severity", "weight", "message", "hint"}    "cause" is the same for as long as it lasts
 *     an event     {"id", "time", "state", "cause", "severity", "message", "hint"}
 *     an outbox    {"open": [cause], "queue": [event], "serial", "dropped", "error"}
 *
 * "open" has the causes that a channel was told of, or will be by its queue. Inputs may come from the metastore or another node, and
 * are never modified. Results are for js_free().
 */
#ifndef OXBOW_CONTROL_API_NOTIFY_MESSAGES_H
#define OXBOW_CONTROL_API_NOTIFY_MESSAGES_H

#include "base/text.h"
#include "control/record/document.h"

#define OUTBOX_OPEN_MAX	 48u
#define OUTBOX_QUEUE_MAX 64u
#define OUTBOX_MAX_BYTES (56 * KiB)

/* ---- causes.c ---- */

/* The conditions of GET /v1/health/cluster that need a person. */
struct js *causes_find(const struct js *health);
/* For a node without the metastore. `silent` names the nodes that it cannot reach either. */
struct js *causes_of_outage(const char *node, const char *fault, const char *hint, const char *silent);

/* ---- outbox.c ---- */

struct outbox_look {
	const struct js *causes;
	const char *channel; /* its name: it is not told of its own failure */
	uint64_t delay_ns, now_ns, wall_ns;
	const struct js *problems; /* the volumes that the health lists as such; may be NULL */
};
/* The next outbox. `*timers` begins as NULL and is replaced. Losing it only makes messages late. */
struct js *outbox_plan(const struct js *outbox, struct js **timers, const struct outbox_look *look);
/* If that event is queued, removes it and all before it. */
void outbox_delivered(struct js *outbox, const char *event_id);

/* ---- compose.c ---- */

struct message {
	struct text headers; /* each line ends with CRLF */
	struct text body;
};
/* One message with the outbox's whole queue, in the channel's format. */
struct message message_compose(const struct js *channel, const char *cluster, const struct js *outbox);

#endif
