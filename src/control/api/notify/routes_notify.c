/* routes_notify.c: adding, changing, listing, testing and removing channels. A URL or password goes in here, and is in no answer. See notify.h. */
#include "control/api/notify/notify.h"

#include "control/volume/target_secrets.h"

#include <stdio.h>

#define TESTS_MAX   4u
#define STORE_TRIES 4u

/* A channel is not "ok" before a message has reached it. One without a "delivery_version" cannot tell. */
static const char *warning_of(const struct js *record, const struct js *outbox)
{
	if (document_u64(outbox, "warned_version") == channel_delivery_version(record))
		return document_text(outbox, "warning");
	return js_get(record, "delivery_version")
		       ? "no message is known to have reached it; try 'oxbow notify test'"
		       : "";
}

/* Of the channel as it is now. NULL: there is none. */
static const struct js *unstored_outcome(const struct api *api, const char *name, const struct js *record)
{
	const struct js *outcome = api->notifier ? js_get(api->notifier->tested, name) : NULL;
	return document_is(outcome, "id", document_text(record, "id")) &&
			       document_u64(outcome, "warned_version") == channel_delivery_version(record)
		       ? outcome
		       : NULL;
}

static struct js *show_channel(const struct api *api, const char *name, const struct js *record)
{
	static const char *const texts[] = {"kind", "from", "to", "owner", "from_name", "console_url"};
	const struct js *shared = channel_outbox(api->node, name, record),
			*own = api->notifier ? js_get(api->notifier->outboxes, document_text(record, "id"))
					     : NULL;
	const char *error = document_text(*document_text(own, "error") ? own : shared, "error");
	const struct js *tested = unstored_outcome(api, name, record);
	const char *warning = warning_of(record, tested ?: shared);
	const uint64_t silence_end_ns = channel_silence_end_wall_ns(record);
	struct js *o = js_object();
	js_set_text(o, "name", name);
	for (size_t i = 0; i < ARRAY_COUNT(texts); i++)
		js_set_text(o, texts[i], document_text(record, texts[i]));
	js_set_u64(o, "delay_s", document_u64(record, "delay_s"));
	js_set_text(o, "state", *error ? "failing" : *warning ? "warning" : "ok");
	js_set_text(o, "error", *error ? error : warning);
	js_set_u64(o, "open_count", js_length(js_get(shared, "open")) + js_length(js_get(own, "open")));
	js_set_u64(o, "queued_count", js_length(js_get(shared, "queue")) + js_length(js_get(own, "queue")));
	js_set_bool(o, "urgent_only", js_true(js_get(record, "urgent_only")));
	js_set_time(o, "silenced_until",
		    silence_end_ns > rt_wall_ns(node_rt(api->node)) ? silence_end_ns : 0);
	js_set_text(o, "last_sent", js_text(js_get(tested, "last_sent") ?: js_get(shared, "last_sent")));
	js_set_bool(o, "has_password", target_secret_is_set(record, "passphrase"));
	js_set_bool(o, "has_ca", *document_text(record, "ca"));
	return o;
}

static struct js *show_channels(const struct api *api)
{
	struct js *known = channels_known(api), *list = js_array();
	for (size_t i = 0; i < js_length(known); i++) {
		const struct js *record = js_get(js_at(known, i), "record");
		if (channel_exists(record))
			js_push(list, show_channel(api, document_text(js_at(known, i), "name"), record));
	}
	js_free(known);
	return list;
}

struct js *show_failing_channels(const struct api *api)
{
	struct js *all = show_channels(api), *failing = js_array();
	for (size_t i = 0; i < js_length(all); i++) {
		const char *name = document_text(js_at(all, i), "name"),
			   *error = document_text(js_at(all, i), "error");
		char line[700];
		if (!document_is(js_at(all, i), "state", "failing"))
			continue;
		struct js *o = js_object();
		js_set_text(o, "name", name);
		snprintf(line, sizeof(line), "notification channel %s is failing: %s", name, error);
		js_set_text(o, "message", line);
		snprintf(line, sizeof(line),
			 "Oxbow keeps trying. Check it with 'oxbow notify test %s', or correct it with "
			 "'oxbow notify update %s'",
			 name, name);
		js_set_text(o, "hint", line);
		js_push(failing, o);
	}
	js_free(all);
	return failing;
}

void channel_findings(const struct api *api, struct findings *all)
{
	struct js *channels = show_channels(api);
	if (!js_length(channels) && api->notifier && node_facts(api->node))
		FIND(all, "NoChannel");
	for (size_t i = 0; i < js_length(channels); i++)
		if (document_is(js_at(channels, i), "state", "warning"))
			FIND(all, "ChannelUnproven", .name = document_text(js_at(channels, i), "name"),
			     .detail = document_text(js_at(channels, i), "error"));
	js_free(channels);
}

int channels_list(struct call *c)
{
	if (node_meta_is_usable(c->api->node))
		node_facts_catch_up(c->api->node);
	result_list(c, "channels", show_channels(c->api));
	return 0;
}

static int not_found(struct call *c)
{
	why_set(&c->why, OXE_NOENT, "notification channel \"%.80s\" not found", param(c, 0));
	why_hint(&c->why, "see 'oxbow notify list'");
	return OXE_NOENT;
}

int channel_show(struct call *c)
{
	if (node_meta_is_usable(c->api->node))
		node_facts_catch_up(c->api->node);
	struct js *all = show_channels(c->api);
	const struct js *channel = document_element(all, "name", param(c, 0));
	c->result = channel ? js_copy(channel) : NULL;
	js_free(all);
	return c->result ? 0 : not_found(c);
}

/* ---- tests ---- */

/* 0 also if the channel has changed since. */
static int outcome_store(const struct api *api, const char *name)
{
	struct node *n = api->node;
	const struct document *channel = document_find(node_facts(n), DOCUMENT_CHANNEL, name);
	const struct js *outcome = channel ? unstored_outcome(api, name, channel->value) : NULL;
	if (!outcome)
		return 0;
	const struct js *stored = channel_outbox(n, name, channel->value);
	struct js *next = stored ? js_copy(stored) : js_object();
	js_set_text(next, "id", document_text(outcome, "id"));
	outbox_warn(next, channel->value, document_text(outcome, "warning"));
	if (js_get(outcome, "last_sent"))
		js_set_text(next, "last_sent", document_text(outcome, "last_sent"));
	const int err = outbox_swap(n, name, stored, next);
	js_free(next);
	return err;
}

static bool outcome_try(void *ctx, const char *name, struct js *outcome)
{
	const struct api *api = ctx;
	int err = OXE_DIFFERS;
	for (unsigned i = 0; err == OXE_DIFFERS && i < STORE_TRIES && node_meta_is_usable(api->node); i++)
		err = outcome_store(api, name);
	if (!err && js_equal(js_get(api->notifier->tested, name),
			     outcome)) /* else another test has ended meanwhile */
		js_unset(api->notifier->tested, name);
	return true;
}

void test_outcomes_store(struct api *api)
{
	struct js *all = js_copy(api->notifier->tested);
	js_walk(all, outcome_try, api);
	js_free(all);
}

/* Keeps the outcome of a test for the list. The caller has it either way, so a failure to store it is not reported. */
static void test_outcome_keep(struct api *api, const char *name, const struct js *record, const char *fault)
{
	struct js *outcome = js_object();
	js_set_text(outcome, "id", document_text(record, "id"));
	outbox_warn(outcome, record, fault);
	if (!*fault)
		js_set_time(outcome, "last_sent", rt_wall_ns(node_rt(api->node)));
	js_set(api->notifier->tested, name, outcome);
	test_outcomes_store(api);
}

/* OXE_BUSY: it was not delivered to all. */
static int test_send(struct api *api, const char *name, const struct js *record, struct node_why *why)
{
	struct notifier *t = api->notifier;
	char id[UUID_TEXT_LEN + 1];
	if (!t || t->tests == TESTS_MAX)
		return why_set(why, OXE_NOTREADY, "this node is starting, or busy with other tests");
	struct js *outbox = js_object(), *event = js_object();
	const struct uuid event_id = rt_random_uuid(node_rt(api->node));
	js_set_text(event, "id", uuid_format(&event_id, id));
	js_set_time(event, "time", rt_wall_ns(node_rt(api->node)));
	js_set_text(event, "state", "test");
	js_set_text(event, "cause", "test");
	js_set_text(event, "severity", "warning");
	js_set_text(event, "message", "this channel works");
	js_set_text(event, "hint", "");
	js_set_u64(event, "count", 1);
	js_set(outbox, "queue", js_array());
	js_push(js_get(outbox, "queue"), event);
	t->tests++;
	bool is_partial;
	const bool has_failed =
		channel_send(api, name, record, outbox, NULL, &is_partial, why) != 0 || is_partial;
	char *fault = mem_printf("the last test failed: %s", why->message);
	test_outcome_keep(api, name, record, has_failed ? fault : "");
	t->tests--;
	free(fault);
	js_free(outbox);
	return has_failed ? OXE_BUSY : 0;
}

int channel_test_post(struct call *c)
{
	if (node_meta_is_usable(c->api->node))
		node_facts_catch_up(c->api->node);
	struct js *known = channels_known(c->api);
	const struct js *record = js_get(document_element(known, "name", param(c, 0)), "record");
	const int err =
		channel_exists(record) ? test_send(c->api, param(c, 0), record, &c->why) : not_found(c);
	if (err == OXE_BUSY)
		why_hint(&c->why, "check the server, or correct the channel with 'oxbow notify update %s'",
			 param(c, 0));
	js_free(known);
	return result_none(c, err);
}

/* ---- changes ---- */

/* From the clock, so that it also exceeds the versions that a lost metastore had. */
static void version_set(const struct node *n, struct js *record, const struct document *old)
{
	js_set_u64(record, "version",
		   u64_max(rt_wall_ns(node_rt(n)) / NS_PER_MS,
			   old ? document_u64(old->value, "version") + 1 : 0));
}

static void oldest_removal_forget(struct node *n)
{
	const struct document *oldest = NULL;
	struct node_why why;
	document_for_each(d, node_facts(n), DOCUMENT_CHANNEL)
	{
		if (!channel_exists(d->value) &&
		    (!oldest || document_u64(d->value, "version") < document_u64(oldest->value, "version")))
			oldest = d;
	}
	if (oldest && document_count(node_facts(n), DOCUMENT_CHANNEL) > CHANNEL_RECORDS_MAX &&
	    document_put(n, DOCUMENT_CHANNEL, oldest->name, NULL, oldest->revision, &why) != 0)
		return; /* the next change tries again */
}

struct change {
	const struct document
		*stored;      /* may be a removal; NULL: there is none. Good until the caller suspends */
	const struct js *old; /* its record, if the channel exists */
	struct js *unwrapped; /* the same with its secrets; NULL also if this node cannot read them */
	struct js *record;
	bool is_tested;
};

/* Completes the record of a PUT or a PATCH, and stores it unless nothing has changed. */
static int change_store(struct call *c, struct change *change, bool is_patch)
{
	struct node *n = c->api->node;
	const char *name = param(c, 0), *fault = channel_settings_fault(change->record);
	const uint64_t now_ms = rt_wall_ns(node_rt(n)) / NS_PER_MS;
	const bool sets_silence = is_patch && arg_is_set(c, "silence_s");
	const uint64_t silence_s = sets_silence ? arg_number(c, "silence_s", 0) : 0;
	const bool is_ping = document_is(change->record, "kind", "ping");
	if (fault)
		return why_set(&c->why, OXE_INVAL, "%s", fault);
	if (silence_s > SILENCE_MAX_S)
		return why_set(&c->why, OXE_INVAL, "a silence can last at most 30 days");
	if (silence_s && is_ping)
		return why_set(&c->why, OXE_INVAL,
			       "a ping channel cannot be silenced, because missing pings are its alarm; "
			       "pause the check at its service");
	const bool is_same =
		change->unwrapped && channel_settings_equal(change->unwrapped, change->record, false);
	c->status = change->old ? 200 : 201;
	if (is_same && !sets_silence)
		return 0;
	if (change->old && !is_patch && !arg_bool(c, "replace")) {
		why_set(&c->why, OXE_EXISTS, "notification channel %s already exists, with other settings",
			name);
		why_hint(&c->why,
			 "change it with 'oxbow notify update %s', choose another name, or add --replace",
			 name);
		return OXE_EXISTS;
	}
	size_t count = 0;
	document_for_each(d, node_facts(n), DOCUMENT_CHANNEL)
	{
		count += channel_exists(d->value);
	}
	if (!change->old && count >= CHANNELS_MAX)
		return why_set(&c->why, OXE_INVAL, "a cluster can have at most %u notification channels",
			       CHANNELS_MAX);

	const struct uuid id = change->old ? document_uuid(change->old, "id") : rt_random_uuid(node_rt(n));
	uint64_t silence_end_ms = is_ping ? 0 : document_u64(change->old, "silence_end_ms");
	if (sets_silence)
		silence_end_ms = silence_s ? now_ms + silence_s * 1000 : u64_min(silence_end_ms, now_ms);
	js_set_uuid(change->record, "id", &id);
	js_set_u64(change->record, "silence_end_ms", silence_end_ms);
	version_set(n, change->record, change->stored);
	change->is_tested = !is_patch || !channel_settings_equal(change->unwrapped, change->record, true);
	js_set_u64(change->record, "delivery_version",
		   change->is_tested ? document_u64(change->record, "version")
				     : channel_delivery_version(change->old));
	return channel_secrets_put(n, name, js_copy(change->record),
				   change->stored ? change->stored->revision : 0, &c->why);
}

/* Tests what was stored, and makes it the result. */
static void change_report(struct call *c, const struct change *change)
{
	struct node *n = c->api->node;
	const char *name = param(c, 0);
	struct node_why why = {0}, obstacle;
	const bool has_failed = change->is_tested && test_send(c->api, name, change->record, &why) != 0;
	const struct document *d = document_find(node_facts(n), DOCUMENT_CHANNEL, name);
	c->result = show_channel(c->api, name, d && channel_exists(d->value) ? d->value : change->record);
	if (change->is_tested)
		js_set_text(c->result, "test", has_failed ? "failed" : "passed");
	if (has_failed)
		result_warn(c, "the test failed: %s", why.message);
	if (d && target_secrets_are_exposed(n, d->value, &obstacle))
		result_warn(c, "the channel's secrets are stored in clear text, because %s",
			    obstacle.message);
	oldest_removal_forget(n);
}

static int channel_change(struct call *c, bool is_patch)
{
	struct node *n = c->api->node;
	struct change change = {0};
	struct node_why locked;
	if (pool_name_check(param(c, 0)) != 0)
		return why_set(&c->why, OXE_INVAL,
			       "a channel's name has up to 63 letters, digits, dots, dashes and underscores");
	node_facts_catch_up(n);
	if (!node_meta_is_usable(n))
		return node_meta_away(n, &c->why);
	change.stored = document_find(node_facts(n), DOCUMENT_CHANNEL, param(c, 0));
	change.old = change.stored && channel_exists(change.stored->value) ? change.stored->value : NULL;
	change.unwrapped = change.old ? channel_unwrap(n, change.old, &locked) : NULL;
	if (is_patch && !change.old)
		return not_found(c);
	if (is_patch && !change.unwrapped) {
		why_set(&c->why, OXE_NOKEY, "%s", locked.message);
		why_hint(&c->why,
			 "add that key to the node, or give all settings again with 'oxbow notify add %s URL "
			 "--replace'",
			 param(c, 0));
		return OXE_NOKEY;
	}
	struct js *body = c->tidy_body ? js_load(c->tidy_body, strlen(c->tidy_body)) : NULL;
	change.record = channel_settings_merge(is_patch ? change.unwrapped : NULL, body);
	const int err = change_store(c, &change, is_patch);
	if (!err)
		change_report(c, &change);
	js_free(change.unwrapped);
	js_free(change.record);
	js_free(body);
	return err;
}

int channel_put(struct call *c)
{
	return channel_change(c, false);
}

int channel_patch(struct call *c)
{
	return channel_change(c, true);
}

int channel_delete(struct call *c)
{
	struct node *n = c->api->node;
	char key[FACT_KEY_SIZE], outbox_key[FACT_KEY_SIZE];
	node_facts_catch_up(n);
	if (!node_meta_is_usable(n))
		return node_meta_away(n, &c->why);
	const struct document *d = document_find(node_facts(n), DOCUMENT_CHANNEL, param(c, 0));
	if (!d || !channel_exists(d->value))
		return not_found(c);
	struct js *removal = js_object();
	version_set(n, removal, d);
	document_key(key, DOCUMENT_CHANNEL, d->name);
	document_key(outbox_key, DOCUMENT_OUTBOX, d->name);
	char *value = document_encode(removal);
	const struct document *outbox = document_find(node_facts(n), DOCUMENT_OUTBOX, d->name);
	const struct meta_compare compares[] = {{key, d->revision},
						{outbox_key, outbox ? outbox->revision : 0}};
	const struct meta_write writes[] = {{.key = key, .value = value, .value_len_bytes = strlen(value)},
					    {.key = outbox_key, .is_delete = true}};
	const int err = node_meta_commit(
		n, &(struct meta_txn){compares, ARRAY_COUNT(compares), writes, ARRAY_COUNT(writes)}, key,
		&c->why);
	free(value);
	return result_none(c, err);
}
