/* notifier.c: the loop that looks at the cluster, and fills and empties the channels' outboxes. See notify.h. */
#include "control/api/notify/notify.h"

#include "base/address.h"
#include "base/log.h"
#include "control/api/console/past.h"
#include "control/peer/reach.h"
#include "control/volume/master_keys.h"
#include "control/volume/target_secrets.h"

#define TICK_NS		   (500 * NS_PER_MS)
#define IDLE_TICK_NS	   NS_PER_S
#define LOOK_MAX_NS	   (15 * NS_PER_S)
#define LOOK_PER_VOLUME_NS (9 * NS_PER_MS) /* as in health/census.h */
#define RETRY_MAX_NS	   (300 * NS_PER_S)

static uint64_t delay_ns_of(const struct js *record)
{
	return u64_min(u64_or(document_u64(record, "delay_s"), CHANNEL_DELAY_S), CHANNEL_DELAY_MAX_S) *
	       NS_PER_S;
}

struct js *channel_unwrap(const struct node *n, const struct js *record, struct node_why *why)
{
	char node[NODE_NAME_SIZE];
	struct js *channel = js_copy(record);
	if (target_secrets_unwrap(n, "", channel, why) == 0)
		return channel;
	js_free(channel);
	*why = (struct node_why){0};
	why_set(why, OXE_NOKEY, "node %s has no master key that opens the channel's secrets",
		node_call(n, node_id(n), node));
	return NULL;
}

/* Where a browser finds this node's console, best from another machine. "": it serves none. */
static void console_url_add(struct text *out, const struct api *api)
{
	const struct fact_node *own =
		node_facts(api->node) ? facts_node(node_facts(api->node), node_id(api->node)) : NULL;
	char name[NODE_NAME_SIZE], text[ADDRESS_TEXT_SIZE];
	struct net_address a, peer;
	for (size_t i = 0; i < js_length(api->urls); i++) {
		const struct address_form form = {.schemes = "http https", .is_listener = true};
		if (address_read(js_text(js_at(api->urls, i)), form, &a) != 0 ||
		    (out->len_bytes && address_is_loopback(&a)))
			continue;
		if (strcmp(a.host, "0.0.0.0") == 0 || strcmp(a.host, "::") == 0) {
			const bool has_address =
				own && own->address_count &&
				address_read(own->addresses[0], (struct address_form){0}, &peer) == 0 &&
				!address_is_loopback(&peer);
			text_utf8(a.host, sizeof(a.host),
				  has_address ? peer.host : node_call(api->node, node_id(api->node), name));
		}
		text_free(out);
		text_printf(out, "%s://%s/", a.scheme, address_format(&a, "", text));
	}
}

int channel_send(struct api *api, const char *name, const struct js *record, const struct js *outbox,
		 const struct js *stopped, bool *is_partial, struct node_why *why)
{
	char node[NODE_NAME_SIZE];
	struct node_cluster cluster = {0};
	struct js *channel = channel_unwrap(api->node, record, why);
	struct text console = {0}, reason = {0};
	*is_partial = false;
	if (!channel)
		return OXE_NOKEY;
	const bool has_name = node_cluster_look(api->node, &cluster) && cluster.name && *cluster.name;
	text_add(&console, document_text(channel, "console_url"));
	if (!console.len_bytes)
		console_url_add(&console, api);
	const struct news news = {has_name ? cluster.name : node_call(api->node, node_id(api->node), node),
				  text_get(&console), outbox, stopped};
	struct delivery d = {.url = document_text(channel, "credentials"),
			     .user = document_text(channel, "user"),
			     .password = document_text(channel, "passphrase"),
			     .ca = document_text(channel, "ca"),
			     .from = document_text(channel, "from"),
			     .to = document_is(channel, "kind", "smtp") ? document_text(channel, "to") : "",
			     .message = message_compose(channel, &news)};
	api->notifier->platform->deliver(&d);
	*is_partial = !*d.error && *d.rejected;
	refusal_reason_add(&reason, d.answer, channel);
	if (*is_partial)
		why_set(why, OXE_IO, "the mail server rejects %s; the other recipients got the mail%s%s",
			d.rejected, reason.len_bytes ? ". It said: " : "", text_get(&reason));
	else if (*d.error)
		why_set(why, OXE_IO, "node %s cannot deliver: %s%s%s",
			node_call(api->node, node_id(api->node), node), d.error, reason.len_bytes ? ": " : "",
			text_get(&reason));
	if (!document_is(channel, "kind", "ping"))
		past_note_message(api, name, text_get(&d.message.title),
				  *d.error || *is_partial ? why->message : "");
	message_free(&d.message);
	text_free(&console);
	text_free(&reason);
	js_free(channel);
	return *d.error ? OXE_IO : 0;
}

struct js *channel_outbox(const struct node *n, const char *name, const struct js *record)
{
	const struct document *d = document_find(node_facts(n), DOCUMENT_OUTBOX, name);
	return d && document_is(d->value, "id", document_text(record, "id")) ? d->value : NULL;
}

void outbox_warn(struct js *outbox, const struct js *record, const char *warning)
{
	js_set_text(outbox, "warning", warning);
	js_set_u64(outbox, "warned_version", channel_delivery_version(record));
}

/* ---- one channel ---- */

struct turn {
	struct api *api;
	const char *name;
	const struct js *record;
	const struct js *outage, *causes; /* the latter is NULL unless this node is the sender */
	const struct js *health;	  /* from which `causes` are */
	struct js *memory;
	struct rt_group *all;
	uint64_t *due_ns; /* of the next look */
};

static struct js *child_of(struct js *parent, const char *key)
{
	if (!js_get(parent, key))
		js_set(parent, key, js_object());
	return js_get(parent, key);
}

static struct js *outbox_fill(const struct turn *t, const struct js *outbox, const struct js *causes,
			      struct js *memory)
{
	struct rt *rt = node_rt(t->api->node);
	struct js *timers = js_array();
	js_push_all(timers, js_get(memory, "timers"));
	struct js *next =
		outbox_plan(outbox, &timers,
			    &(struct outbox_look){causes, t->name, delay_ns_of(t->record), rt_now_ns(rt),
						  rt_wall_ns(rt), js_get(t->health, "problems"),
						  js_true(js_get(t->record, "urgent_only")),
						  channel_silence_end_wall_ns(t->record), t->due_ns});
	js_set(memory, "timers", timers);
	js_set_text(next, "id", document_text(t->record, "id"));
	outbox_delivered(next, document_text(memory, "delivered")); /* in case that could not be stored */
	if (document_is(t->record, "kind", "ping"))
		js_set(next, "queue", js_array());
	return next;
}

/* NULL: not known. A node that has not read the metastore since it started knows only its local volumes. */
static const struct js *stopped_of(const struct turn *t)
{
	const struct js *stopped = js_get(t->health, "stopped");
	return node_facts(t->api->node) || document_u64(stopped, "count") ? stopped : NULL;
}

/* Sends what is due, and notes the outcome in `outbox`. */
static void outbox_empty(const struct turn *t, struct js *outbox, struct js *memory)
{
	struct node *n = t->api->node;
	const struct js *queue = js_get(outbox, "queue");
	const bool is_ping = document_is(t->record, "kind", "ping");
	const uint64_t now_ns = rt_now_ns(node_rt(n)), delay_ns = delay_ns_of(t->record);
	struct node_why why = {0};
	if (!is_ping && !js_length(queue)) { /* a lost key must show before a message needs it */
		if (!master_keys_are_loading(n))
			js_free(channel_unwrap(n, t->record, &why));
		js_set_text(outbox, "error", why.message);
		return;
	}
	if (!js_equal(js_get(memory, "version"), js_get(t->record, "version")))
		js_set_u64(memory, "due_ns", 0);
	js_set_u64(memory, "version", document_u64(t->record, "version"));
	if (now_ns < document_u64(memory, "due_ns") ||
	    rt_wall_ns(node_rt(n)) < channel_silence_end_wall_ns(t->record))
		return;
	if (is_ping && document_element(t->causes, "severity", "critical")) /* without a delay */
		return;
	/* Two failing ping channels must not hold each other back for ever. */
	if (is_ping && js_length(js_get(outbox, "open")) && !*document_text(outbox, "error"))
		return;

	bool is_partial;
	const int err = channel_send(t->api, t->name, t->record, outbox, stopped_of(t), &is_partial, &why);
	const uint64_t retry_ns =
		err ? u64_min(u64_or(2 * document_u64(memory, "retry_ns"), NS_PER_S), RETRY_MAX_NS) : 0;
	js_set_u64(memory, "retry_ns", retry_ns);
	js_set_u64(memory, "due_ns", now_ns + (is_ping ? delay_ns : retry_ns));
	if (err && !*document_text(outbox, "error"))
		LOG_WARN("notify.failed", "a notification channel is failing", F_STR("channel", t->name),
			 F_STR("cause", why.message));
	js_set_text(outbox, "error", err ? why.message : "");
	if (!err)
		outbox_warn(outbox, t->record, is_partial ? why.message : "");
	if (err || is_ping)
		return;
	js_set_time(outbox, "last_sent", rt_wall_ns(node_rt(n)));
	LOG_INFO("notify.sent", "sent a notification", F_STR("channel", t->name),
		 F_U64("event_count", js_length(queue)));
	if (is_partial)
		LOG_WARN("notify.recipient_refused", "a recipient did not get a notification",
			 F_STR("channel", t->name), F_STR("cause", why.message));
	js_set_text(memory, "delivered", document_text(js_at(queue, js_length(queue) - 1), "id"));
	outbox_delivered(outbox, document_text(memory, "delivered"));
}

int outbox_swap(struct node *n, const char *name, const struct js *was, struct js *next)
{
	struct node_why why;
	const struct document *channel = document_find(node_facts(n), DOCUMENT_CHANNEL, name),
			      *d = document_find(node_facts(n), DOCUMENT_OUTBOX, name);
	js_set_u64(next, "format", FACT_FORMAT);
	if (!channel || !document_is(channel->value, "id", document_text(next, "id")) ||
	    (was && !(d && js_equal(d->value, was))))
		return OXE_DIFFERS;
	return js_equal(was, next)
		       ? 0
		       : document_put(n, DOCUMENT_OUTBOX, name, js_copy(next), d ? d->revision : 0, &why);
}

static void turn_main(void *arg)
{
	const struct turn *t = arg;
	struct js *own = child_of(t->memory, "own"), *shared = child_of(t->memory, "shared");
	if (!document_is(t->record, "kind", "ping")) {
		struct js *outboxes = t->api->notifier->outboxes;
		const char *id = document_text(t->record, "id");
		struct js *next = outbox_fill(t, js_get(outboxes, id), t->outage, own);
		js_set(outboxes, id, next);
		outbox_empty(t, next, own);
	}
	if (t->causes) {
		const struct js *stored = channel_outbox(t->api->node, t->name, t->record);
		struct js *filled = outbox_fill(t, stored, t->causes, shared);
		if (outbox_swap(t->api->node, t->name, stored, filled) == 0) {
			struct js *emptied = js_copy(filled);
			outbox_empty(t, emptied, shared);
			outbox_swap(t->api->node, t->name, filled, emptied);
			js_free(emptied);
		}
		js_free(filled);
	} else {
		js_set(shared, "timers", js_array());
	}
	group_done(t->all);
}

/* ---- all channels ---- */

/* One that keeps restarting would never see a delay end, and one that is cut off would blame the others. */
static bool can_send(const struct node *n, const struct fact_node *f)
{
	return !facts_keeps_restarting(node_facts(n), &f->id) && !reach_is_cut_off(n, &f->id);
}

/* The leader; or, while that cannot send, the running node with the lowest id that can. */
static bool is_sender(const struct node *n)
{
	if (!node_meta_is_usable(n))
		return false;
	const struct fact_node *f, *chosen = NULL,
				   *leader = facts_node(node_facts(n), &node_facts(n)->leader_id);
	if (!leader || can_send(n, leader))
		return node_leads(n);
	list_for_each (f, &node_facts(n)->nodes, link)
		if (can_send(n, f) && node_is_alive(n, &f->id) &&
		    (!chosen || memcmp(&f->id, &chosen->id, sizeof(f->id)) < 0))
			chosen = f;
	return chosen ? uuid_equal(&chosen->id, node_id(n)) : node_leads(n);
}

struct js *notifier_health(struct api *api)
{
	static const struct api_caller caller = {API_READ, "oxbowd"};
	struct api_reply reply = {0};
	api_handle(api, &(struct api_request){&caller, "GET", "/v1/health/cluster"}, &reply);
	struct js *answer = reply.status == 200 ? js_load(reply.body, reply.body_len_bytes) : NULL;
	api_reply_free(&reply);
	return answer;
}

/* NULL: it is not for this node to say. May replace *health, which the caller frees either way. */
static struct js *cluster_causes(struct api *api, struct js **health)
{
	if (!is_sender(api->node))
		return NULL;
	js_free(*health);
	*health = notifier_health(api);
	if (!*health || !is_sender(api->node) || node_is_stopping(api->node))
		return NULL;
	past_note_health(api, *health);
	return causes_find(*health);
}

/*
 * All channels at once, so that servers that hang cost one timeout together. Returns the time until the next look.
 * Without a channel, only the cluster's past needs the health, and only when a look `is_due`.
 */
static uint64_t channels_look(struct api *api, bool is_due)
{
	struct notifier *t = api->notifier;
	struct js *channels = channels_known(api), *memory = js_object(), *outboxes = js_object();
	struct turn *turns = mem_zalloc((js_length(channels) + 1) * sizeof(*turns));
	struct rt_group all;
	uint64_t pause_ns = LOOK_MAX_NS, due_ns = UINT64_MAX;
	size_t count = 0;
	for (size_t i = 0; i < js_length(channels) && count < CHANNEL_RECORDS_MAX; i++) {
		const struct js *record = js_get(js_at(channels, i), "record");
		const char *id = document_text(record, "id");
		if (!channel_exists(record) || js_get(memory, id))
			continue;
		js_set_also(memory, id, child_of(t->memory, id));
		if (!document_is(record, "kind", "ping"))
			js_set_also(outboxes, id, child_of(t->outboxes, id));
		turns[count++] = (struct turn){api,	    document_text(js_at(channels, i), "name"),
					       record,	    .memory = js_get(memory, id),
					       .all = &all, .due_ns = &due_ns};
		pause_ns = u64_min(pause_ns, delay_ns_of(record) / 4);
	}
	js_free(t->memory);
	js_free(t->outboxes);
	t->memory = memory;
	t->outboxes = outboxes;

	struct js *health = NULL, *outage = count ? outage_causes(api, &health) : NULL;
	struct js *causes = count || is_due ? cluster_causes(api, &health) : NULL;
	group_init(&all);
	for (size_t i = 0; i < count; i++) {
		turns[i].outage = outage;
		turns[i].causes = causes;
		turns[i].health = health;
		group_add(&all, 1);
		fiber_spawn_big(node_rt(api->node), "notify-channel", turn_main, &turns[i]);
	}
	group_wait(&all);
	const uint64_t now_ns = rt_now_ns(node_rt(api->node));
	pause_ns = u64_min(pause_ns, u64_max(due_ns, now_ns + 1) - now_ns);
	if (causes)
		pause_ns = u64_max(pause_ns, api_object_counts(api).replicated * LOOK_PER_VOLUME_NS);
	js_free(outage);
	js_free(causes);
	js_free(health);
	js_free(channels);
	free(turns);
	return pause_ns;
}

static void notifier_main(void *arg)
{
	struct api *api = arg;
	struct node *n = api->node;
	struct notifier *t = api->notifier;
	uint64_t due_ns = 0, changes = 0;
	bool was_sender = false;
	notifier_load(t);
	while (!node_is_stopping(n)) {
		const uint64_t changes_now = document_changes(node_facts(n), DOCUMENT_CHANNEL);
		const bool is_outage = !node_meta_is_usable(n),
			   is_due = due_ns && rt_now_ns(node_rt(n)) >= due_ns;
		if (!due_ns || is_due || changes_now != changes || is_sender(n) != was_sender ||
		    is_outage != (t->outage_since_wall_ns != 0)) {
			changes = changes_now;
			was_sender = is_sender(n);
			t->outage_since_wall_ns =
				is_outage ? u64_or(t->outage_since_wall_ns, rt_wall_ns(node_rt(n))) : 0;
			test_outcomes_store(api);
			notifier_copy_update(api);
			notifier_save(t);
			const uint64_t pause_ns = channels_look(api, is_due);
			notifier_save(t);
			due_ns = rt_now_ns(node_rt(n)) + pause_ns;
		}
		fiber_sleep(js_length(t->memory) ? TICK_NS : IDLE_TICK_NS);
	}
}

void notifier_start(struct api *api, const struct notify_platform *platform)
{
	api->notifier = mem_alloc(sizeof(*api->notifier));
	*api->notifier = (struct notifier){platform, .outboxes = js_object(), .memory = js_object(),
					   .tested = js_object()};
	fiber_spawn_big(node_rt(api->node), "notifier", notifier_main, api);
}
