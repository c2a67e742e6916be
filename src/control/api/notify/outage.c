/* outage.c: notifications without the metastore: the node's copy of the channels, and which node tells of the outage. See notify.h. */
#include "control/api/notify/notify.h"

#include "base/log.h"
#include "base/secret_text.h"
#include "control/peer/peer.h"

#define FILE_NAME "notifications.json"
#define QUESTION  "outage-role"
#define ASK_NS	  (3 * NS_PER_S)

/* ---- the copy ---- */

void notifier_load(struct notifier *t)
{
	char *text;
	if (t->platform->load(FILE_NAME, &text) != 0)
		return;
	t->saved = js_load(text, strlen(text));
	secret_text_free(text);
	if (js_is_object(js_get(t->saved, "copy")) && js_is_object(js_get(t->saved, "outboxes"))) {
		js_free(t->outboxes);
		t->copy = js_copy(js_get(t->saved, "copy"));
		t->outboxes = js_copy(js_get(t->saved, "outboxes"));
	}
}

void notifier_save(struct notifier *t)
{
	if (!t->copy)
		return;
	struct js *file = js_object();
	js_set_also(file, "copy", t->copy);
	js_set(file, "outboxes", js_copy(t->outboxes));
	if (t->is_unsaved || !js_equal(file, t->saved)) {
		char *text = js_print(file, false);
		const int err = t->platform->save(FILE_NAME, text);
		secret_text_free(text);
		if (err && !t->is_unsaved)
			LOG_WARN("notify.unsaved",
				 "cannot save the notification channels in the data directory", F_ERR(err));
		t->is_unsaved = err != 0;
	}
	js_free(t->saved);
	t->saved = file;
}

struct js *channels_known(const struct api *api)
{
	struct js *list = js_array();
	if (!node_facts(api->node) && api->notifier)
		js_push_all(list, js_get(api->notifier->copy, "channels"));
	document_for_each(d, node_facts(api->node), DOCUMENT_CHANNEL)
	{
		struct js *o = js_object();
		js_set_text(o, "name", d->name);
		js_set_also(o, "record", d->value);
		js_push(list, o);
	}
	return list;
}

/* Returns whether the metastore lacked nothing, and then it has not suspended. */
static bool channels_put_back(struct node *n, const struct js *copy)
{
	const struct js *channels = js_get(copy, "channels");
	const struct uuid cluster_id = document_uuid(copy, "cluster");
	const bool has_moved = !uuid_equal(&cluster_id, node_meta_cluster_id(n));
	bool is_whole = true;
	if (has_moved && uuid_is_nil(node_meta_cluster_id(n))) /* the node has left its cluster */
		return true;
	for (size_t i = 0; i < js_length(channels); i++) {
		const char *name = document_text(js_at(channels, i), "name");
		const struct js *record = js_get(js_at(channels, i), "record");
		const struct document *d = document_find(node_facts(n), DOCUMENT_CHANNEL, name);
		struct node_why why;
		const bool is_lost =
			d ? !has_moved && document_u64(d->value, "version") < document_u64(record, "version")
			  : channel_exists(record) ||
					document_count(node_facts(n), DOCUMENT_CHANNEL) < CHANNEL_RECORDS_MAX;
		if (!is_lost || !js_is_object(record) || pool_name_check(name) != 0)
			continue;
		is_whole = false;
		if (document_put(n, DOCUMENT_CHANNEL, name, js_copy(record), d ? d->revision : 0, &why) ==
			    0 &&
		    channel_exists(record))
			LOG_WARN("notify.restored",
				 "put back a notification channel that the metastore lacked",
				 F_STR("channel", name));
	}
	return is_whole;
}

void notifier_copy_update(struct api *api)
{
	struct notifier *t = api->notifier;
	struct node *n = api->node;
	const struct fact_node *f;
	if (!node_meta_is_usable(n) || !(t->copy || document_count(node_facts(n), DOCUMENT_CHANNEL)) ||
	    !channels_put_back(n, t->copy))
		return;
	struct js *peers = js_array();
	list_for_each (f, &node_facts(n)->nodes, link) {
		if (uuid_equal(&f->id, node_id(n)) || !f->address_count)
			continue;
		struct js *o = js_object();
		js_set_uuid(o, "id", &f->id);
		js_set_text(o, "name", f->name);
		js_set_text(o, "address", f->addresses[0]);
		js_push(peers, o);
	}
	js_free(t->copy);
	t->copy = js_object();
	js_set_uuid(t->copy, "cluster", node_meta_cluster_id(n));
	js_set(t->copy, "channels", channels_known(api));
	js_set(t->copy, "peers", peers);
}

/* ---- who tells ---- */

struct told {
	bool has_begun, has_delivered;
};

static bool told_add(void *ctx, const char *id, struct js *outbox)
{
	struct told *told = ctx;
	const bool is_open = js_length(js_get(outbox, "open")) > 0;
	(void)id;
	told->has_begun |= is_open;
	told->has_delivered |= is_open && !*document_text(outbox, "error");
	return true;
}

/* "tells": it has done so, or has the metastore, and then the leader reports the nodes that do not. */
static const char *outage_role(const struct api *api)
{
	struct told told = {0};
	if (!api->notifier || !api->notifier->copy)
		return "unable";
	js_walk(api->notifier->outboxes, told_add, &told);
	return node_meta_is_usable(api->node) || told.has_delivered ? "tells"
	       : told.has_begun					    ? "unable"
								    : "candidate";
}

bool outage_answer(const struct api *api, const char *text, size_t len_bytes, struct text *answer)
{
	if (len_bytes < strlen(QUESTION) || memcmp(text, QUESTION, strlen(QUESTION)) != 0)
		return false;
	text_printf(answer, "{\"role\":\"%s\"}", outage_role(api));
	return true;
}

struct election {
	struct node *node;
	const struct js *peers;
	size_t next;
	struct rt_group asked;
	struct text silent;
	bool is_lost;
};

/* Without node_ask(), which needs the records that a node lacks if it started during the outage. */
static void peer_main(void *arg)
{
	struct election *e = arg;
	const struct js *peer = js_at(e->peers, e->next++);
	const struct peer_options options = {.address = document_text(peer, "address"),
					     .node_id = document_uuid(peer, "id"),
					     .secret = node_cluster_secret(e->node),
					     .tls = node_cluster_secret(e->node) != NULL,
					     .timeout_ns = ASK_NS};
	struct text answer = {0};
	uint32_t status;
	char why[160];
	if (peer_ask(node_rt(e->node), &options, QUESTION, strlen(QUESTION), &answer, &status, why) != 0) {
		text_printf(&e->silent, " %s", document_text(peer, "name"));
	} else {
		struct js *report = js_load(text_get(&answer), answer.len_bytes);
		const bool is_candidate = document_is(report, "role", "candidate");
		e->is_lost |=
			document_is(report, "role", "tells") ||
			(is_candidate && memcmp(&options.node_id, node_id(e->node), sizeof(struct uuid)) < 0);
		js_free(report);
	}
	text_free(&answer);
	group_done(&e->asked);
}

struct js *outage_causes(struct api *api, struct js **health)
{
	struct election e = {api->node, js_get(api->notifier->copy, "peers")};
	struct told told = {0};
	struct meta_fault fault;
	char name[NODE_NAME_SIZE];
	if (node_meta_is_usable(e.node))
		return js_array();
	js_walk(api->notifier->outboxes, told_add, &told);
	group_init(&e.asked);
	for (size_t i = 0; i < js_length(e.peers); i++) {
		group_add(&e.asked, 1);
		fiber_spawn_big(node_rt(e.node), "notify-ask", peer_main, &e);
	}
	group_wait(&e.asked);
	const bool tells = !e.is_lost || told.has_begun;
	if (tells)
		*health = notifier_health(api);
	struct outage outage = {node_call(e.node, node_id(e.node), name), text_get(&e.silent),
				.since_wall_ns = api->notifier->outage_since_wall_ns};
	/* A node cannot know that it was forgotten, and its message must not have people repair a sound cluster. */
	if (node_meta_fault(e.node, &fault) && fault.kind == META_FAULT_TLS && e.silent.len_bytes)
		outage.hint = "if this node was forgotten, the cluster is not affected: stop its oxbowd, or "
			      "join it again. Otherwise see 'oxbow status' there";
	struct js *causes = tells ? causes_of_outage(*health, &outage) : js_array();
	text_free(&e.silent);
	return causes;
}
