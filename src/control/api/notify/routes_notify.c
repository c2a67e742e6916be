/* routes_notify.c: adding, listing, testing and removing channels. A URL or password goes in here, and is in no answer. See notify.h. */
#include "control/api/notify/notify.h"

#include "control/volume/target_secrets.h"

#include <stdio.h>

#define SECRET_MAX_BYTES   4096u
#define TESTS_MAX	   4u
#define STORE_TRIES	   4u
#define ADDRESS_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_+='"

static struct js *show_channel(const struct api *api, const char *name, const struct js *record)
{
	static const char *const texts[] = {"kind", "from", "to", "owner"};
	const struct js *shared = channel_outbox(api->node, name, record),
			*own = api->notifier ? js_get(api->notifier->outboxes, document_text(record, "id"))
					     : NULL;
	const char *error = document_text(*document_text(own, "error") ? own : shared, "error");
	const char *warning = document_u64(shared, "warned_version") == document_u64(record, "version")
				      ? document_text(shared, "warning")
				      : "";
	struct js *o = js_object();
	js_set_text(o, "name", name);
	for (size_t i = 0; i < ARRAY_COUNT(texts); i++)
		js_set_text(o, texts[i], document_text(record, texts[i]));
	js_set_u64(o, "delay_s", document_u64(record, "delay_s"));
	js_set_text(o, "state", *error ? "failing" : *warning ? "warning" : "ok");
	js_set_text(o, "error", *error ? error : warning);
	js_set_u64(o, "open_count", js_length(js_get(shared, "open")) + js_length(js_get(own, "open")));
	js_set_u64(o, "queued_count", js_length(js_get(shared, "queue")) + js_length(js_get(own, "queue")));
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
		char line[600];
		if (!document_is(js_at(all, i), "state", "failing"))
			continue;
		struct js *o = js_object();
		js_set_text(o, "name", name);
		snprintf(line, sizeof(line), "notification channel %s is failing: %s", name, error);
		js_set_text(o, "message", line);
		snprintf(line, sizeof(line),
			 "Oxbow keeps trying. Check it with 'oxbow notify test %s', or correct it with "
			 "'oxbow notify add %s URL --replace'",
			 name, name);
		js_set_text(o, "hint", line);
		js_push(failing, o);
	}
	js_free(all);
	return failing;
}

int channels_list(struct call *c)
{
	if (node_meta_is_usable(c->api->node))
		node_facts_catch_up(c->api->node);
	result_list(c, "channels", show_channels(c->api));
	return 0;
}

/* NAME@HOST, or several between commas. */
static bool are_addresses(const char *text)
{
	for (;; text++) {
		const size_t name = strspn(text, ADDRESS_CHARACTERS);
		const size_t host = text[name] == '@' ? strspn(text + name + 1, ADDRESS_CHARACTERS) : 0;
		if (!name || !host)
			return false;
		text += name + 1 + host;
		if (*text != ',')
			return !*text;
	}
}

static bool is_mail_url(const char *url)
{
	return text_has_prefix_any_case(url, "smtp://") || text_has_prefix_any_case(url, "smtps://");
}

/* NULL: nothing is wrong. No answer quotes a value, since a secret may have been given in its place. */
static const char *settings_fault(const struct js *r)
{
	const char *url = document_text(r, "credentials"), *password = document_text(r, "passphrase"),
		   *from = document_text(r, "from"), *to = document_text(r, "to"),
		   *user = document_text(r, "user");
	const bool is_mail = document_is(r, "kind", "smtp");
	const bool is_web =
		text_has_prefix_any_case(url, "http://") || text_has_prefix_any_case(url, "https://");
	if (!is_mail && !document_is(r, "kind", "webhook") && !document_is(r, "kind", "slack") &&
	    !document_is(r, "kind", "ntfy") && !document_is(r, "kind", "ping"))
		return "the kind must be webhook, slack, ntfy, smtp or ping";
	if (is_mail ? !is_mail_url(url) : !is_web)
		return "the URL must begin with https:// or http://, or for mail with smtp:// or smtps://";
	if (!text_is_printable(url) || strchr(url, ' ') || strchr("/:?#", strstr(url, "//")[2]))
		return "the URL must name a host, and have no spaces or control characters";
	if (strlen(url) > SECRET_MAX_BYTES || strlen(password) > SECRET_MAX_BYTES)
		return "the URL and the password can have at most 4,096 bytes each";
	if (!text_is_printable(password) || !text_is_printable(user))
		return "the user and the password must be one line each, without control characters";
	if (is_mail && (strchr(url, '@') || !*user != !*password))
		return "a mail server's login needs both --user and --password-file, and cannot be in the "
		       "URL";
	if (is_mail && (!are_addresses(to) || !are_addresses(from) || strchr(from, ',')))
		return "mail needs --from and --to, as plain addresses like ops@example.com";
	if (!is_mail && (*from || *to))
		return "--from and --to are only for mail";
	if (*document_text(r, "ca") && !strstr(document_text(r, "ca"), "-----BEGIN CERTIFICATE-----"))
		return "the server's CA is not a certificate in PEM form";
	if (!document_u64(r, "delay_s") || document_u64(r, "delay_s") > CHANNEL_DELAY_MAX_S)
		return "the delay must be between a second and a day";
	return NULL;
}

static struct js *settings_of(const struct call *c)
{
	struct js *body = js_load(c->tidy_body, strlen(c->tidy_body)), *r = js_object();
	const char *url = document_text(body, "url");
	struct text to = {0};
	text_list_tidy(&to, arg_text(c, "to"));
	js_set_text(r, "kind",
		    *arg_text(c, "kind")					? arg_text(c, "kind")
		    : is_mail_url(url)						? "smtp"
		    : text_has_prefix_any_case(url, "https://hooks.slack.com/") ? "slack"
		    : text_has_prefix_any_case(url, "https://ntfy.sh/")		? "ntfy"
										: "webhook");
	js_set_text(r, "credentials", url);
	js_set_text(r, "passphrase", document_text(body, "password"));
	js_set_text(r, "ca", document_text(body, "ca"));
	js_set_text(r, "to", text_get(&to));
	js_set_text(r, "from", arg_text(c, "from"));
	js_set_text(r, "user", arg_text(c, "user"));
	js_set_text(r, "owner", arg_text(c, "owner"));
	js_set_u64(r, "delay_s", arg_number(c, "delay_s", CHANNEL_DELAY_S));
	text_free(&to);
	js_free(body);
	return r;
}

static bool has_settings(const struct node *n, const struct js *record, const struct js *settings)
{
	static const char *const texts[] = {"kind", "credentials", "passphrase", "ca",
					    "to",   "from",	   "user",	 "owner"};
	struct js *old = js_copy(record);
	struct node_why why;
	bool is_same = target_secrets_unwrap(n, "", old, &why) == 0 &&
		       document_u64(old, "delay_s") == document_u64(settings, "delay_s");
	for (size_t i = 0; i < ARRAY_COUNT(texts); i++)
		is_same &= document_is(old, texts[i], document_text(settings, texts[i]));
	js_free(old);
	return is_same;
}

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

static int channel_store(struct call *c, const char *name, struct js *record)
{
	struct node *n = c->api->node;
	node_facts_catch_up(n);
	if (!node_meta_is_usable(n))
		return node_meta_away(n, &c->why);
	const struct document *old = document_find(node_facts(n), DOCUMENT_CHANNEL, name);
	const bool exists = old && channel_exists(old->value);
	const struct uuid id = exists ? document_uuid(old->value, "id") : rt_random_uuid(node_rt(n));
	size_t count = 0;
	document_for_each(d, node_facts(n), DOCUMENT_CHANNEL)
	{
		count += channel_exists(d->value);
	}
	js_set_uuid(record, "id", &id);
	version_set(n, record, old);
	c->status = exists ? 200 : 201;
	if (exists && has_settings(n, old->value, record))
		return 0;
	if (exists && !arg_bool(c, "replace")) {
		why_set(&c->why, OXE_EXISTS, "notification channel %s already exists, with other settings",
			name);
		why_hint(&c->why, "choose another name, or add --replace");
		return OXE_EXISTS;
	}
	if (!exists && count >= CHANNELS_MAX)
		return why_set(&c->why, OXE_INVAL, "a cluster can have at most %u notification channels",
			       CHANNELS_MAX);
	return channel_secrets_put(n, name, js_copy(record), old ? old->revision : 0, &c->why);
}

int channel_put(struct call *c)
{
	struct node *n = c->api->node;
	const char *name = param(c, 0);
	struct js *record = settings_of(c);
	const char *fault =
		pool_name_check(name) != 0
			? "a channel's name has up to 63 letters, digits, dots, dashes and underscores"
			: settings_fault(record);
	const int err = fault ? why_set(&c->why, OXE_INVAL, "%s", fault) : channel_store(c, name, record);
	if (!err) {
		const struct document *d = document_find(node_facts(n), DOCUMENT_CHANNEL, name);
		struct node_why obstacle;
		c->result = show_channel(c->api, name, record);
		if (d && target_secrets_are_exposed(n, d->value, &obstacle))
			result_warn(c, "the channel's secrets are stored in clear text, because %s",
				    obstacle.message);
		oldest_removal_forget(n);
	}
	js_free(record);
	return err;
}

static int not_found(struct call *c)
{
	why_set(&c->why, OXE_NOENT, "notification channel \"%.80s\" not found", param(c, 0));
	why_hint(&c->why, "see 'oxbow notify list'");
	return OXE_NOENT;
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

/* Keeps the outcome of a test for the list. The caller has it either way, so a failure to store it is not reported. */
static void test_outcome_store(struct node *n, const char *name, const struct js *record, const char *fault)
{
	struct node_why ignored;
	int err = OXE_DIFFERS;
	for (unsigned i = 0; err == OXE_DIFFERS && i < STORE_TRIES && node_meta_is_usable(n); i++) {
		const struct document *channel = document_find(node_facts(n), DOCUMENT_CHANNEL, name),
				      *d = document_find(node_facts(n), DOCUMENT_OUTBOX, name);
		const struct js *stored = channel_outbox(n, name, record);
		if (!channel || document_u64(channel->value, "version") != document_u64(record, "version") ||
		    (!*fault && !*document_text(stored, "warning")))
			return;
		struct js *next = stored ? js_copy(stored) : js_object();
		js_set_text(next, "id", document_text(record, "id"));
		outbox_warn(next, record, fault);
		err = document_put(n, DOCUMENT_OUTBOX, name, next, d ? d->revision : 0, &ignored);
	}
}

int channel_test_post(struct call *c)
{
	struct notifier *t = c->api->notifier;
	char id[UUID_TEXT_LEN + 1];
	if (node_meta_is_usable(c->api->node))
		node_facts_catch_up(c->api->node);
	if (!t || t->tests == TESTS_MAX)
		return why_set(&c->why, OXE_NOTREADY, "this node is starting, or busy with other tests");
	struct js *known = channels_known(c->api), *outbox = js_object(), *event = js_object();
	const struct js *record = js_get(document_element(known, "name", param(c, 0)), "record");
	const struct uuid event_id = rt_random_uuid(node_rt(c->api->node));
	js_set_text(event, "id", uuid_format(&event_id, id));
	js_set_time(event, "time", rt_wall_ns(node_rt(c->api->node)));
	js_set_text(event, "state", "test");
	js_set_text(event, "cause", "test");
	js_set_text(event, "severity", "warning");
	js_set_text(event, "message", "this channel works");
	js_set_text(event, "hint", "");
	js_set_u64(event, "count", 1);
	js_set(outbox, "queue", js_array());
	js_push(js_get(outbox, "queue"), event);
	int err = channel_exists(record) ? 0 : not_found(c);
	t->tests++;
	bool is_partial;
	if (!err && (channel_send(c->api, record, outbox, &is_partial, &c->why) != 0 || is_partial)) {
		why_hint(&c->why,
			 "check the server, or correct the channel with 'oxbow notify add %s URL --replace'",
			 param(c, 0));
		err = OXE_BUSY;
	}
	if (channel_exists(record)) {
		char *fault = mem_printf("the last test failed: %s", c->why.message);
		test_outcome_store(c->api->node, param(c, 0), record, err ? fault : "");
		free(fault);
	}
	t->tests--;
	js_free(outbox);
	js_free(known);
	return result_none(c, err);
}
