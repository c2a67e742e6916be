/* oxbow_attach_lease.c: see oxbow_attach_lease.h. */
#include "oxbow_attach_lease.h"

#include "base/host_mask.h"
#include "base/lease_token.h"
#include "cli/oxbow_verbs.h"

#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#define LOOK_TIMEOUT_MS	 3000
#define LEAVING_US	 500000
#define TOKEN_TIMEOUT_MS 15000 /* the daemon asks the metastore first */

/* Takes the body, which may be NULL. */
static void volume_call(struct attach *a, const struct attach_record *r, const char *method, const char *rest,
			struct js *body, struct answer *out)
{
	char id[UUID_TEXT_LEN + 1], target[128];
	snprintf(target, sizeof(target), "/v1/volumes/%s%s", uuid_format(&r->id, id), rest);
	client_call(attach_client(a), method, target, body, CLIENT_RESEND, out);
	js_free(body);
}

/* A daemon behind a unix socket runs on this host, so its heartbeats vouch for the host. One behind TCP may be anywhere. */
static int node_add(struct attach *a, struct js *body)
{
	struct answer answer;
	if (strstr(client_socket(attach_client(a)), "://"))
		return 0;
	client_call(attach_client(a), "GET", "/v1/nodes", NULL, CLIENT_RESEND, &answer);
	const struct js *node = own_node(js_get(answer.body, "nodes"));
	if (node)
		js_set_text(body, "node", js_path_text(node, "id"));
	int err = answer.status == 200 ? 0 : attach_answer_failed(a, &answer);
	if (!answer.status)
		snprintf(a->hint, sizeof(a->hint),
			 "a lease needs the API. Start oxbowd; or, outside the cluster, add -s "
			 "https://NODE:4422 --ca-file FILE --token-file FILE");
	answer_free(&answer);
	if (err || js_get(body, "node"))
		return err;
	snprintf(a->why, sizeof(a->why), "oxbowd has not registered this node in the metastore yet");
	snprintf(a->hint, sizeof(a->hint), "see 'oxbow ready', then try again");
	return OXE_NOTREADY;
}

static int acquire(struct attach *a, struct attach_record *r, bool *is_in_doubt)
{
	char host[HOST_NAME_MAX + 1] = "";
	struct answer answer;
	struct js *body = js_object();
	bool is_new = !*r->lease_token;
	*is_in_doubt = false;
	int err = node_add(a, body);
	if (err) {
		js_free(body);
		return err;
	}
	if (gethostname(host, sizeof(host) - 1) == 0)
		js_set_text(body, "host", host);
	js_set_text(body, "claim", r->lease_claim);
	js_set_bool(body, "shared", r->lease == ATTACH_LEASE_SHARED);
	js_set_bool(body, "until_reboot", *r->boot_id);
	if (a->is_incoming) /* older daemons refuse these two, even if they are false */
		js_set_bool(body, "incoming", true);
	if (a->is_forced)
		js_set_bool(body, "force", true);
	if (!is_new)
		js_set_text(body, "token", r->lease_token);
	volume_call(a, r, "POST", "/lease", body, &answer);

	struct uuid token;
	const struct js *warnings = js_get(answer.body, "warnings");
	*is_in_doubt = answer.status / 100 != 4;
	if (answer.status != 200 || uuid_parse(js_path_text(answer.body, "token"), &token))
		err = attach_answer_failed(a, &answer);
	else
		uuid_format(&token, r->lease_token);
	for (size_t i = 0; !err && i < js_length(warnings); i++)
		a->note(a, js_text(js_at(warnings, i)));
	if (answer.status == 404)
		snprintf(a->hint, sizeof(a->hint),
			 "a lease needs a daemon that knows the volume and is newer than 0.1.0");
	answer_free(&answer);
	return err;
}

static int release(struct attach *a, const struct attach_record *r)
{
	struct answer answer;
	struct js *body = js_object();
	js_set_text(body, "claim", r->lease_claim);
	volume_call(a, r, "POST", "/lease/release", body, &answer);
	int err = answer.status == 204 || answer.status == 404 ? 0 : attach_answer_failed(a, &answer);
	answer_free(&answer);
	return err;
}

/* Listing attachments must work while the daemon is frozen, so it is waited for briefly, and only once. */
static bool is_revoked(struct attach *a, const struct attach_record *r, const struct uuid *token)
{
	static bool is_unreachable;
	struct answer answer;
	if (is_unreachable)
		return false;
	client_time_limit_set(attach_client(a), LOOK_TIMEOUT_MS);
	volume_call(a, r, "GET", "", NULL, &answer);
	client_time_limit_set(attach_client(a), 0);
	is_unreachable = answer.status == 0;
	const struct js *holders = js_path(answer.body, "lease.holders");
	bool is_gone = lease_token_generation(token) <= js_path_u64(answer.body, "lease.generation");
	for (size_t i = 0; i < js_length(holders); i++)
		is_gone &= !host_token_matches(js_path_text(js_at(holders, i), "token"), r->lease_token);
	is_gone &= !host_token_matches(js_path_text(answer.body, "lease.incoming.token"), r->lease_token);
	if (lease_token_is_unleased(token))
		is_gone = lease_token_unleased_since(token) <
			  js_path_u64(answer.body, "lease.exclusive_generation");
	answer_free(&answer);
	return is_gone;
}

static struct uuid unleased_token(struct attach *a, const struct attach_record *r)
{
	struct answer answer;
	struct uuid token;
	client_time_limit_set(attach_client(a), TOKEN_TIMEOUT_MS);
	volume_call(a, r, "GET", "/lease", NULL, &answer);
	client_time_limit_set(attach_client(a), 0);
	if (uuid_parse(js_path_text(answer.body, "unleased_token"), &token))
		token = (struct uuid){0};
	answer_free(&answer);
	return token;
}

const struct attach_leases attach_leases_by_api = {
	.acquire = acquire, .release = release, .is_revoked = is_revoked, .unleased_token = unleased_token};

int attach_unleased_check(struct attach *a, const struct attach_record *r)
{
	struct answer answer;
	volume_call(a, r, "GET", "/lease", NULL, &answer);
	const char *node = js_path_text(answer.body, "holders.0.node");
	bool is_held = strcmp(js_path_text(answer.body, "mode"), "exclusive") == 0;
	if (is_held) {
		snprintf(a->why, sizeof(a->why), "%s is in use: it is held exclusively by %s %s",
			 r->volume + (*r->volume == '/'), *node ? "node" : "host",
			 *node ? node : js_path_text(answer.body, "holders.0.host"));
		snprintf(a->hint, sizeof(a->hint),
			 "detach it there; if that host is gone, attach with --exclusive");
		snprintf(a->reason, sizeof(a->reason), "LeaseHeld");
	}
	answer_free(&answer);
	return is_held ? OXE_BUSY : 0;
}

/* The attachment must not depend on it, so it is waited for briefly. */
static void writers_ask(struct client *client, const char *volume_id, struct answer *out)
{
	char *target = target_of("/v1/volumes/", volume_id, "/writers");
	client_time_limit_set(client, LOOK_TIMEOUT_MS);
	client_call(client, "GET", target, NULL, CLIENT_ONCE, out);
	client_time_limit_set(client, 0);
	free(target);
}

static int second_writer_check(struct attach *a, const struct attach_record *r)
{
	char id[UUID_TEXT_LEN + 1];
	struct answer answer;
	const char *other = NULL;
	writers_ask(attach_client(a), uuid_format(&r->id, id), &answer);
	const struct js *writers = js_get(answer.body, "writers");
	const bool is_refused = js_true(js_get(answer.body, "refuses_second_writer")) &&
				!js_true(js_get(answer.body, "is_shared")) && js_length(writers);
	struct js *own = js_object();
	if (is_refused)
		(void)node_add(a, own);
	for (size_t i = 0; is_refused && i < js_length(writers); i++)
		if (!js_get(own, "node") ||
		    !js_path_is(js_at(writers, i), "node_id", js_path_text(own, "node")))
			other = js_path_text(js_at(writers, i), "name");
	const int err = other ? attach_second_writer_why(a, r, other) : 0;
	js_free(own);
	answer_free(&answer);
	return err;
}

/* A host that has just detached takes a moment to go. */
int attach_second_writer_check(struct attach *a, const struct attach_record *r)
{
	const struct attach before = *a;
	if (second_writer_check(a, r) == 0)
		return 0;
	*a = before;
	usleep(LEAVING_US);
	return second_writer_check(a, r);
}

void second_writer_warn(const struct cli *cli, const char *volume, const char *hosts)
{
	char *text = mem_printf(
		"several hosts can now write to %s%s%s. That destroys a file system such as ext4 or XFS. "
		"Attach it with --exclusive, or declare it shared: oxbow volume set %s --writers many",
		volume, *hosts ? ": " : "", hosts, volume);
	show_warning(cli, "%s", text);
	warning_insist(cli, text);
	free(text);
}

bool second_writer_look(const struct cli *cli, const char *volume_id, const char *volume)
{
	struct answer answer;
	struct text names = {0};
	size_t count = 0;
	writers_ask(cli->client, volume_id, &answer);
	const struct js *writers = js_get(answer.body, "writers");
	for (size_t i = 0; i < js_length(writers); i++)
		if (js_true(js_get(js_at(writers, i), "is_connected")))
			text_printf(&names, "%s%s", count++ ? ", " : "",
				    js_path_text(js_at(writers, i), "name"));
	if (count > 1 && !js_true(js_get(answer.body, "is_shared")))
		second_writer_warn(cli, volume, text_get(&names));
	const bool is_known = answer.status == 200;
	text_free(&names);
	answer_free(&answer);
	return is_known;
}
