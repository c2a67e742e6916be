/* event_output.c: see event_output.h. */
#include "event_output.h"

#include <stdio.h>

#define NAMES_MAX 100000u /* `events --follow` learns names for as long as it runs */

static bool is_one_of(const char *word, const char *const *list)
{
	while (*list && strcmp(word, *list) != 0)
		list++;
	return *list != NULL;
}

bool event_is_internal(const struct js *event)
{
	static const char *const connections[] = {"replica.connected",
						  "nbd.attached",
						  "nbd.detached",
						  "nvme.host_live",
						  "nvme.host_lost",
						  "nvme.host_waits",
						  "nvmf.arrived",
						  "nvmf.authenticated",
						  "nvmf.connected",
						  "nvmf.left",
						  "replica.reached",
						  "replica.remote_lost",
						  NULL};
	static const char *const steps[] = {"engine.claimed",
					    "engine.resynced",
					    "replica_set.replica_added",
					    "replica_set.replica_removed",
					    "replica_set.sealed",
					    NULL};
	const char *name = js_path_text(event, "event");
	return is_one_of(name, connections) ||
	       (is_one_of(name, steps) && strcmp(js_path_text(event, "level"), "info") == 0);
}

/* ---- names ---- */

static void name_put(struct event_names *names, const char *id, const char *name)
{
	if (*name && !js_get(names->by_id, id) && js_length(names->by_id) < NAMES_MAX)
		js_set_text(names->by_id, id, name);
}

/* Each as OWNER/NAME if it has a member `owner_key`, else as NAME. */
static void list_learn(struct event_names *names, const struct js *list, const char *owner_key)
{
	for (size_t i = 0; i < js_length(list); i++) {
		const struct js *one = js_at(list, i);
		const char *owner = owner_key ? js_path_text(one, owner_key) : "";
		struct text name = {0};
		text_printf(&name, "%s%s%s", owner, *owner ? "/" : "", js_path_text(one, "name"));
		name_put(names, js_path_text(one, "id"), text_get(&name));
		text_free(&name);
	}
}

void event_names_load(struct event_names *names)
{
	struct answer a;
	if (names->by_id)
		return;
	names->by_id = js_object();
	client_call(names->cli->client, "GET", "/v1/health/cluster", NULL, CLIENT_ONCE, &a);
	list_learn(names, js_get(a.body, "nodes"), NULL);
	list_learn(names, js_get(a.body, "pools"), "node");
	answer_free(&a);
	a = volumes_get(names->cli->client, "all=true", "id,name", CLIENT_RESEND);
	list_learn(names, js_get(a.body, "volumes"), NULL);
	answer_free(&a);
}

void event_names_free(struct event_names *names)
{
	js_free(names->by_id);
	names->by_id = NULL;
}

static bool starts_with_uuid(const char *text, char id[UUID_TEXT_LEN + 1])
{
	struct uuid parsed;
	if (strnlen(text, UUID_TEXT_LEN) < UUID_TEXT_LEN || text[8] != '-')
		return false;
	memcpy(id, text, UUID_TEXT_LEN);
	id[UUID_TEXT_LEN] = '\0';
	return uuid_parse(id, &parsed) == 0;
}

void event_text_add(struct event_names *names, struct text *out, const char *text)
{
	char id[UUID_TEXT_LEN + 1];
	for (const char *word_end = text; *text;) {
		if (text >= word_end) {
			word_end = text + strcspn(text, " ");
			if (memchr(text, '/', (size_t)(word_end - text))) { /* a path or a URL */
				text_add_bytes(out, text, (size_t)(word_end - text));
				text = word_end;
				continue;
			}
		}
		if (!starts_with_uuid(text, id)) {
			text_add_bytes(out, text++, 1);
			continue;
		}
		event_names_load(names);
		const char *name = js_text(js_get(names->by_id, id));
		text_add(out, name ? name : id);
		text += UUID_TEXT_LEN;
	}
}

/* ---- a line ---- */

struct event_line {
	struct event_names *names;
	const struct js *event;
	bool as_logged;
	struct text text;
};

/* A field KEY with a UUID often has KEY_name beside it, which is the only source for an object that is gone, or newer than the lists. */
static bool field_learn(void *ctx, const char *key, struct js *value)
{
	struct event_line *line = ctx;
	char id[UUID_TEXT_LEN + 1], name_key[64];
	snprintf(name_key, sizeof(name_key), "%s_name", key);
	const char *name = js_text(js_get(line->event, name_key));
	if (name && js_text(value) && starts_with_uuid(js_text(value), id)) {
		event_names_load(line->names);
		name_put(line->names, id, terminal_line(name));
	}
	return true;
}

/* KEY_name, when KEY is printed as that name already. */
static bool repeats_a_name(const struct event_line *line, const char *key, const char *name)
{
	char id_key[64];
	const char *suffix = strrchr(key, '_');
	if (!suffix || strcmp(suffix, "_name") != 0 || !line->names->by_id)
		return false;
	snprintf(id_key, sizeof(id_key), "%.*s", (int)(suffix - key), key);
	const char *id = js_text(js_get(line->event, id_key));
	const char *shown = id ? js_text(js_get(line->names->by_id, id)) : NULL;
	const char *slash = shown ? strrchr(shown, '/') : NULL;
	return shown && strcmp(slash ? slash + 1 : shown, name) == 0;
}

static bool field_adds_nothing(const struct event_line *line, const char *key, const char *text)
{
	static const char *const internal[] = {"engine",     "epoch", "epoch_before", "joining", "members",
					       "request_id", NULL};
	static const char *const in_the_message[] = {"who",	    "method", "what", "volume",
						     "volume_name", "via",    NULL};
	static const char *const audited[] = {"api.change", "api.read", NULL};
	const char *event = js_path_text(line->event, "event");
	return is_one_of(key, internal) || !*text || repeats_a_name(line, key, text) ||
	       (strcmp(key, "error") == 0 && strcmp(text, "OK") == 0) ||
	       (is_one_of(event, audited) && is_one_of(key, in_the_message)) ||
	       (strncmp(event, "volume.", strlen("volume.")) == 0 && strcmp(key, "reason") == 0);
}

static bool field_add(void *ctx, const char *key, struct js *value)
{
	static const char *const in_front[] = {"id",	  "time",	 "level", "event",
					       "message", "reported_by", NULL};
	struct event_line *line = ctx;
	const char *text = js_text(value) ? js_text(value) : "?";
	uint64_t number;
	if (is_one_of(key, in_front) || (!line->as_logged && field_adds_nothing(line, key, text)))
		return true;
	text_printf(&line->text, " %s=", key);
	if (js_u64(value, &number))
		text_printf(&line->text, "%llu", (unsigned long long)number);
	else if (line->as_logged)
		text_add(&line->text, text);
	else
		event_text_add(line->names, &line->text, text);
	return true;
}

char *event_line_format(struct event_names *names, const struct js *event, bool as_logged)
{
	struct event_line line = {.names = names, .event = event, .as_logged = as_logged};
	const char *message = js_text(js_get(event, "message"));
	if (as_logged) {
		text_add(&line.text, message ? message : "");
	} else {
		js_walk(event, field_learn, &line);
		event_text_add(names, &line.text, message ? message : "");
	}
	js_walk(event, field_add, &line);
	const char *node = names->shows_nodes ? js_path_text(event, "reported_by") : "";
	char *text = mem_printf("%s %s%s%-5s %s: %s", js_path_text(event, "time"), node, *node ? " " : "",
				js_path_text(event, "level"), js_path_text(event, "event"),
				terminal_line(text_get(&line.text)));
	text_free(&line.text);
	return text;
}
