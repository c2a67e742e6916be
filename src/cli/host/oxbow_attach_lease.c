/* oxbow_attach_lease.c: see oxbow_attach_lease.h. */
#include "oxbow_attach_lease.h"

#include "base/host_mask.h"
#include "base/lease_token.h"
#include "cli/oxbow_verbs.h"

#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#define LOOK_TIMEOUT_MS	   3000
#define RELEASE_TIMEOUT_MS 30000 /* a detach must end even if the daemon is frozen */
#define TOKEN_TIMEOUT_MS   15000 /* the daemon asks the metastore first */

/* Takes the body, which may be NULL. */
static void volume_call(struct attach *a, const struct attach_record *r, const char *method, const char *rest,
			struct js *body, struct answer *out)
{
	char id[UUID_TEXT_LEN + 1], target[128];
	snprintf(target, sizeof(target), "/v1/volumes/%s%s", uuid_format(&r->id, id), rest);
	client_call(attach_client(a), method, target, body, CLIENT_RESEND, out);
	js_free(body);
}

/* A daemon behind a unix socket runs on this host, so its heartbeats vouch for the host. One behind TCP may be anywhere, and one that has not
 * read the metastore knows no nodes and has no heartbeat. */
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
	const bool knows_nodes = js_length(js_get(answer.body, "nodes")) > 0;
	answer_free(&answer);
	if (err || js_get(body, "node") || !knows_nodes)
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
	js_set_bool(body, "incoming", a->is_incoming);
	js_set_bool(body, "force", a->is_forced);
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
		snprintf(a->hint, sizeof(a->hint), "a lease needs a daemon that knows the volume");
	answer_free(&answer);
	return err;
}

static int release(struct attach *a, const struct attach_record *r)
{
	struct answer answer;
	struct js *body = js_object();
	js_set_text(body, "claim", r->lease_claim);
	client_time_limit_set(attach_client(a), RELEASE_TIMEOUT_MS);
	volume_call(a, r, "POST", "/lease/release", body, &answer);
	client_time_limit_set(attach_client(a), 0);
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

const struct attach_leases attach_leases_by_api = {.usual = attach_usual_lease,
						   .acquire = acquire,
						   .release = release,
						   .is_revoked = is_revoked,
						   .unleased_token = unleased_token};
