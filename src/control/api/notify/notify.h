/*
 * notify.h: tells people when the cluster needs them.
 *
 *     channel/NAME    {"id", "version", "kind", "from", "to", "user", "ca", "delay_s", "owner", "credentials", "passphrase",
 *                      "from_name", "console_url", "urgent_only", "silence_end_ms", "delivery_version"}
 *     outbox/NAME     an outbox of messages.h, the channel's "id", and {"warning", "warned_version", "last_sent"}
 *
 * "credentials" is the URL and "passphrase" the password, so that both are wrapped as a target's are (volume/target_secrets.h).
 *
 * "delivery_version" is the "version" that last changed how messages are delivered. Without it, that is the "version".
 *
 * The leader sends. It stores an event before it sends it, and removes it afterwards, so only a failure between the two repeats one.
 *
 * Each node has a copy of the channels and of its peers' addresses in its data directory. While no node has the metastore, the running one
 * with the lowest id says so, through outboxes in that file. The copy also puts back what a new or restored metastore lacks. So that it does
 * not undo a removal, that leaves a record with only a "version".
 *
 *   which reactor     the node's, on a big stack
 */
#ifndef OXBOW_CONTROL_API_NOTIFY_NOTIFY_H
#define OXBOW_CONTROL_API_NOTIFY_NOTIFY_H

#include "control/api/notify/messages.h"
#include "control/api/route.h"
#include "control/conditions/conditions.h"

#define CHANNELS_MAX	    16u
#define CHANNEL_RECORDS_MAX 256u /* including removed channels */
#define SILENCE_MAX_S	    (30 * 86400u)

struct delivery {
	const char *url, *user, *password, *ca, *from, *to; /* "": none. With `to`, it is a mail */
	struct message message;				    /* without a body, it is a GET */
	char error[200];   /* "": it was accepted. Has no part of the URL or the answer */
	char answer[2048]; /* the start of a refusal, as the server sent it. It may echo secrets */
	/* Recipients that the server refused for good. Without an error, the others got the mail. */
	char rejected[200];
};

/* All suspend. */
struct notify_platform {
	void (*deliver)(struct delivery *d);
	/* As state_load and state_save of struct node_platform, for the file of that name. */
	int (*load)(const char *name, char **text);
	int (*save)(const char *name, const char *text);
};

struct notifier {
	const struct notify_platform *platform;
	struct js *
		copy; /* {"cluster", "channels": [{"name", "record"}], "peers": [{"id", "name", "address"}]} */
	struct js *outboxes; /* about the metastore, by channel id */
	struct js *saved;    /* both, as the file has them */
	struct js *memory;   /* by channel id: timers and retries */
	struct js *tested;   /* by channel name: the outcome of a test that the metastore lacks so far */
	uint64_t outage_since_wall_ns; /* 0: this node has the metastore */
	uint32_t tests;		       /* under way */
	bool is_unsaved;
};

static inline bool channel_exists(const struct js *record)
{
	return *document_text(record, "kind") != '\0';
}

static inline uint64_t channel_delivery_version(const struct js *record)
{
	return u64_or(document_u64(record, "delivery_version"), document_u64(record, "version"));
}

/* It may be in the past. 0: it was never silenced. */
static inline uint64_t channel_silence_end_wall_ns(const struct js *record)
{
	return u64_min(document_u64(record, "silence_end_ms"), INT64_MAX / NS_PER_MS) * NS_PER_MS;
}

/* ---- routes_notify.c ---- */

/* Moves what it can of `tested` to the metastore. Suspends. */
void test_outcomes_store(struct api *api);

/* ---- notifier.c ---- */

/* Runs until the process ends. Does not suspend. */
void notifier_start(struct api *api, const struct notify_platform *platform);
/* Sends the outbox's queue now. `stopped` is as in struct news. *is_partial: a mail was sent, but `why` names recipients that did not get it. Suspends. */
OX_CHECKED int channel_send(struct api *api, const char *name, const struct js *record,
			    const struct js *outbox, const struct js *stopped, bool *is_partial,
			    struct node_why *why);
/* This node's answer to GET /v1/health/cluster, for js_free(); or NULL. Suspends. */
struct js *notifier_health(struct api *api);
/* A copy with the secrets. NULL: `why` says why not. */
struct js *channel_unwrap(const struct node *n, const struct js *record, struct node_why *why);
/* The one in the metastore, or NULL. Good until the caller suspends. */
struct js *channel_outbox(const struct node *n, const char *name, const struct js *record);
/* Stores `next`, which stays the caller's, in place of `was`. OXE_DIFFERS: another sender has changed that, or the channel is gone. Suspends. */
int outbox_swap(struct node *n, const char *name, const struct js *was, struct js *next);
/* Notes a fault that no retry follows: a failed test, or a rejected recipient. "": there is none. A change of the delivery ends it too. */
void outbox_warn(struct js *outbox, const struct js *record, const char *warning);

/* ---- outage.c ---- */

/* [{"name", "record"}], including removed ones: the metastore's, or else the copy's. For js_free(). Does not suspend. */
struct js *channels_known(const struct api *api);
/* These suspend. */
void notifier_load(struct notifier *t);
void notifier_save(struct notifier *t);
void notifier_copy_update(struct api *api);
/* The metastore's outage, if there is one and this node is to tell of it; else no cause. Sets *health, for js_free(), only then. Suspends. */
struct js *outage_causes(struct api *api, struct js **health);
/* Answers another node's question about that; false if `text` is another one. It needs no key, which a node has only from the metastore. */
bool outage_answer(const struct api *api, const char *text, size_t len_bytes, struct text *answer);

/* ---- routes_notify.c ---- */

int channels_list(struct call *c);
int channel_show(struct call *c);
int channel_put(struct call *c);
int channel_patch(struct call *c);
int channel_delete(struct call *c);
int channel_test_post(struct call *c);
struct js *show_failing_channels(const struct api *api);
/* That there is none, or one that no message has reached. */
void channel_findings(const struct api *api, struct findings *all);

#endif
