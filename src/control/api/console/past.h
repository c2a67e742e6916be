/*
 * past.h: keeps the cluster's past problems, messages, capacity and I/O in the metastore.
 *
 *     past/problems, past/messages, past/samples    {"list": a list of past_record.h}
 *
 * A node keeps its changes in memory until it can store them, so what happens during an outage of the metastore arrives afterwards. It writes
 * each list 10 times at once and then every 10 minutes at most, however fast conditions come and go.
 *
 *   which reactor     the node's. Nothing here suspends, and before api_past_start nothing is noted
 */
#ifndef OXBOW_CONTROL_API_CONSOLE_PAST_H
#define OXBOW_CONTROL_API_CONSOLE_PAST_H

#include "control/api/route.h"

/* For the one node that sends notifications, after each look. `health` is the answer of GET /v1/health/cluster. */
void past_note_health(struct api *api, const struct js *health);
/* For any node, after each try to send a message. `error` NULL or "": it was delivered. */
void past_note_message(struct api *api, const char *channel, const char *title, const char *error);

#endif
