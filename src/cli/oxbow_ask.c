/*
 * oxbow_ask.c: what every verb does: ask the daemon, end the program if it says no, and make of options what a request says. A change is sent
 * under ids, so that it can be sent twice and mean the same.
 */
#include "oxbow_verbs.h"

#include "base/crc32c.h"
#include "base/size.h"

#include <stdio.h>
#include <sys/random.h>
#include <unistd.h>

/* ---- asking ---------------------------------------------------------------------------------------------------------- */

char *target_of(const char *before, const char *ref, const char *after)
{
	struct text t = {0};
	text_add(&t, before);
	target_add(&t, ref);
	text_add(&t, after);
	return t.data;
}

void daemon_call_all(struct cli *cli, const char *method, const char *target, const struct js *body,
		     struct answer *out)
{
	struct text all = {0};
	text_printf(&all, "%s%call=true", target, strchr(target, '?') ? '&' : '?');
	client_call(cli->client, method, text_get(&all), body, CLIENT_RESEND, out);
	text_free(&all);
}

void reach_other_nodes(struct cli *cli)
{
	char volume[UUID_TEXT_LEN + 2];
	struct uuid id;
	const char *ref = cli->arg_count ? cli->args[0] : "";
	snprintf(volume, sizeof(volume), "%.*s", (int)strcspn(ref, "@"), ref);
	cli->reaches_other_nodes = strchr(ref, '/') || uuid_parse(volume, &id) == 0;
}

void nodes_left_out_warn(const struct cli *cli, const struct js *body, const char *what)
{
	const struct js *names = js_get(body, "left_out");
	for (size_t i = 0; i < js_length(names); i++) {
		const char *name = js_text(js_at(names, i));
		if (strcmp(name, "all other nodes") == 0)
			show_warning(
				cli,
				"this node has not read the metastore yet, so all other nodes are left out");
		else
			show_warning(cli, "node %s did not answer, so %s", terminal_line(name), what);
	}
}

static bool names_a_volume(const char *target)
{
	return strncmp(target, "/v1/volumes", strlen("/v1/volumes")) == 0 ||
	       strncmp(target, "/v1/snapshots/", strlen("/v1/snapshots/")) == 0;
}

/* The last reference that daemon_resolve turned into an id. */
static struct {
	char id[UUID_TEXT_LEN + 1], typed[256];
} resolved;

/* An error speaks of an object as the user named it, although the request named it by its id. */
static void message_use_typed_name(struct answer *answer)
{
	const char *message = js_text(js_get(answer->body, "message"));
	const char *at = message && *resolved.id ? strstr(message, resolved.id) : NULL;
	struct text t = {0};
	if (!at)
		return;
	text_printf(&t, "%.*s%s%s", (int)(at - message), message, resolved.typed, at + strlen(resolved.id));
	js_set_text(answer->body, "message", text_get(&t));
	text_free(&t);
}

#define WAIT_LOOK_S 3

/* A change to a volume waits as its writes do. Meanwhile a second client asks why. */
struct change_watch {
	struct cli *cli;
	char *target; /* of the volume; NULL: there is nothing more to say */
	time_t look_s;
};

static void change_waits(void *ctx)
{
	struct change_watch *w = ctx;
	struct answer a;
	if (!w->target || clock_s() < w->look_s)
		return;
	struct client *client = client_new(client_socket(w->cli->client));
	client_time_limit_set(client, WAIT_LOOK_S * 1000L);
	client_call(client, "GET", w->target, NULL, CLIENT_ONCE, &a);
	w->look_s = clock_s() + WAIT_LOOK_S;
	if (js_path_is(a.body, "health", "unavailable") && !js_path_is(a.body, "status.reason", "Deleting")) {
		const char *name = js_path_text(a.body, "name");
		show_remark(w->cli, "Waiting, because %s is unavailable: %s. See 'oxbow volume why %s'.",
			    name, js_path_text(a.body, "status.message"), name);
		free(w->target);
		w->target = NULL;
	}
	answer_free(&a);
	client_free(client);
}

struct answer daemon_ask(struct cli *cli, const char *method, char *target, struct js *body)
{
	static const char volumes[] = "/v1/volumes/";
	struct answer answer;
	struct change_watch watch = {.cli = cli, .look_s = clock_s() + WAIT_LOOK_S};
	if (strcmp(method, "GET") != 0 && strncmp(target, volumes, strlen(volumes)) == 0 && !cli->json &&
	    !cli->quiet) {
		const size_t length = strlen(volumes) + strcspn(target + strlen(volumes), "/?");
		watch.target = mem_printf("%.*s?all=true", (int)length, target);
		client_on_wait(cli->client, change_waits, &watch);
	}
	if (cli->reaches_other_nodes && names_a_volume(target))
		daemon_call_all(cli, method, target, body, &answer);
	else
		client_call(cli->client, method, target, body, CLIENT_RESEND, &answer);
	client_on_wait(cli->client, NULL, NULL);
	free(watch.target);
	if (answer.status < 200 || answer.status > 299) {
		message_use_typed_name(&answer);
		fail_answer(cli, &answer);
	}
	if (strcmp(method, "GET") != 0)
		show_warnings_of(cli, answer.body);
	js_free(body);
	free(target);
	return answer;
}

struct answer daemon_get(struct cli *cli, const char *before, const char *ref, const char *after)
{
	return daemon_ask(cli, "GET", target_of(before, ref, after), NULL);
}

struct answer daemon_get_any(const struct cli *cli, const char *before, const char *ref, const char *after)
{
	struct answer answer;
	char *target = target_of(before, ref, after);
	client_call(cli->client, "GET", target, NULL, CLIENT_RESEND, &answer);
	free(target);
	return answer;
}

struct answer volumes_get(struct client *client, const char *query, const char *fields,
			  enum client_patience patience)
{
	struct answer answer;
	char *target = mem_printf("/v1/volumes?%s%s%s%s", query, fields && *query ? "&" : "",
				  fields ? "fields=" : "", fields ?: "");
	client_call(client, "GET", target, NULL, patience, &answer);
	free(target);
	if (answer.status != 400 || !fields)
		return answer;
	answer_free(&answer); /* a daemon of 0.5.0, during an upgrade */
	return volumes_get(client, query, NULL, patience);
}

void daemon_resolve(struct cli *cli, const char *collection, const char *ref, char id[UUID_TEXT_LEN + 1],
		    struct answer *found)
{
	*found = daemon_get(cli, collection, ref, "");
	snprintf(id, UUID_TEXT_LEN + 1, "%s", js_path_text(found->body, "id"));
	memcpy(resolved.id, id, sizeof(resolved.id));
	snprintf(resolved.typed, sizeof(resolved.typed), "%s", ref);
}

void answer_reprint(struct answer *answer)
{
	char *json = js_print(answer->body, false);
	text_free(&answer->raw);
	text_add(&answer->raw, json);
	free(json);
}

int answer_done(struct answer *answer)
{
	answer_free(answer);
	return EXIT_DONE;
}

const char *answer_size(const struct answer *answer, const char *path)
{
	static char text[SIZE_TEXT_MAX];
	return size_format(js_path_u64(answer->body, path), text);
}

/* ---- options --------------------------------------------------------------------------------------------------------- */

/* The daemon has another working directory. Symbolic links stay: /dev/disk/by-id is a better hint than /dev/sdb. */
char *path_absolute(const char *path)
{
	char *cwd = NULL, *result;
	if (*path == '/' || strncmp(path, "mem:", 4) == 0)
		return mem_strdup(path);
	cwd = getcwd(NULL, 0);
	if (!cwd || asprintf(&result, "%s/%s", cwd, path) < 0)
		fail(EXIT_FAILED, "give an absolute path", "the current directory no longer exists");
	free(cwd);
	return result;
}

static uint64_t size_option(const struct cli *cli, const char *text)
{
	struct quantity_form form = {QUANTITY_SIZE, 0, INT64_MAX};
	const uint64_t bytes = quantity_value(cli, text, "--size", form),
		       rounded_bytes = u64_align_up(bytes, 4096);
	/* Scripts give exact numbers of bytes. One that is so small and so odd has lost its unit. */
	if (!text[strspn(text, "0123456789")] && bytes != rounded_bytes && bytes < MiB)
		show_remark(cli,
			    "--size: %s has no unit, so it means bytes, and is rounded up to %llu KiB. For "
			    "MiB or GiB, write %sM or %sG.",
			    text, (unsigned long long)(rounded_bytes / KiB), text, text);
	return rounded_bytes;
}

void body_set_size(struct cli *cli, struct js *body)
{
	if (cli->values[OPT_SIZE])
		js_set_u64(body, "size_bytes", size_option(cli, cli->values[OPT_SIZE]));
}

void body_set_new_size(struct cli *cli, struct js *body, const char *collection, const char *path)
{
	const char *text = cli->values[OPT_SIZE];
	if (!text || *text != '+') {
		body_set_size(cli, body);
		return;
	}
	uint64_t more_bytes = size_option(cli, text + 1);
	struct answer now = daemon_get(cli, collection, cli->args[0], "");
	js_set_u64(body, "size_bytes", js_path_u64(now.body, path) + more_bytes);
	answer_free(&now);
}

const char *new_id(char text[UUID_TEXT_LEN + 1])
{
	uint8_t random[16];
	struct uuid id;
	if (getrandom(random, sizeof(random), 0) != sizeof(random))
		fail(EXIT_FAILED, "", "cannot get random numbers from the kernel");
	id = uuid_from_random(random);
	return uuid_format(&id, text);
}

bool answer_is_repeat(const struct cli *cli, const struct answer *a)
{
	return cli->values[OPT_ID] && a->status == 200;
}

void repeat_remark(const struct cli *cli, const struct answer *a, const char *kind)
{
	if (answer_is_repeat(cli, a) && !js_get(a->body, "differences"))
		show_remark(cli, "This %s comes from an earlier request with this id.", kind);
}

void body_set_id(struct cli *cli, struct js *body, const char *key)
{
	char id[UUID_TEXT_LEN + 1];
	js_set_text(body, key, cli->values[OPT_ID] ? cli->values[OPT_ID] : new_id(id));
	if (!cli->values[OPT_ID])
		client_ids_are_new(cli->client);
}

static char made_up_name[48];

const char *body_set_id_and_name(struct cli *cli, struct js *body, const char *name)
{
	body_set_id(cli, body, "id");
	if (!name) {
		struct uuid id;
		char now[24];
		const uint32_t hash =
			uuid_parse(js_path_text(body, "id"), &id) == 0 ? crc32c(0, &id, sizeof(id)) : 0;
		strftime(now, sizeof(now), "%Y%m%dT%H%M%SZ",
			 gmtime_r(&(time_t){time(NULL)}, &(struct tm){0}));
		/* A command with --id may be repeated at any time, and must then ask for the same name. */
		if (cli->values[OPT_ID])
			snprintf(made_up_name, sizeof(made_up_name), "manual-%08x", hash);
		else
			snprintf(made_up_name, sizeof(made_up_name), "manual-%s-%06x", now, hash >> 8);
	}
	js_set_text(body, "name", name ? name : made_up_name);
	return name ? name : made_up_name;
}

void made_up_name_show(const struct cli *cli)
{
	if (*made_up_name && cli->quiet && !cli->json)
		printf("%s\n", made_up_name);
}
