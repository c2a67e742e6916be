/* event_output.h: events as people read them: names instead of UUIDs, and no internal steps. JSON output does not pass through here. */
#ifndef OXBOW_CLI_EVENT_OUTPUT_H
#define OXBOW_CLI_EVENT_OUTPUT_H

#include "oxbow_verbs.h"

/* The names of volumes, pools and nodes by UUID. Start with {cli}, and end with event_names_free. */
struct event_names {
	struct cli *cli;
	bool shows_nodes; /* a line names the node that logged it */
	struct js *by_id; /* NULL: the daemon has not been asked yet */
};

/* Asks the daemon, unless that was done. A failure only leaves UUIDs in the output. The functions below call it when they meet a UUID. */
void event_names_load(struct event_names *names);
void event_names_free(struct event_names *names);
/* Appends `text` with every known UUID replaced by its name. */
void event_text_add(struct event_names *names, struct text *out, const char *text);

/* A connection that comes or goes, or a step of the replication protocol. What these mean for a volume has events of its own. */
bool event_is_internal(const struct js *event);
/* One line, to be free()d. With `as_logged`, every field as the daemon wrote it. */
char *event_line_format(struct event_names *names, const struct js *event, bool as_logged);

#endif
