/* cluster_managed.c: the verbs for a cluster whose etcd Oxbow manages: making it, its join tokens, recovery, and a new secret. */
#include "oxbow_verbs.h"

#include "control/cluster/ticket.h"

#include <stdio.h>
#include <unistd.h>

#define DAY_NS (86400 * NS_PER_S)

enum { LOOK_US = 200 * 1000, API_WAIT_S = 10, SETTLE_WAIT_S = 60, ROTATE_WAIT_S = 180 };

/* Returns the cluster once `path` in it is true or, unless `wanted`, false; or as it is when the time is up. */
static struct answer cluster_await(struct cli *cli, const char *path, bool wanted, time_t limit_s)
{
	for (const time_t end_s = clock_s() + limit_s;; usleep(LOOK_US)) {
		struct answer a = daemon_get(cli, "/v1/cluster", "", "");
		const struct js *value = js_path(a.body, path);
		if ((js_true(value) || js_text(value)) == wanted || clock_s() >= end_s)
			return a;
		answer_free(&a);
	}
}

void cluster_tolerance_print(const struct js *cluster)
{
	printf("%s\n", js_path_text(cluster, "managed.message"));
	if (*js_path_text(cluster, "managed.hint"))
		printf("  hint: %s\n", js_path_text(cluster, "managed.hint"));
	if (*js_path_text(cluster, "managed.lock_out_waits_for"))
		printf("A removed node's credentials still work. Their replacement waits for %s.\n",
		       js_path_text(cluster, "managed.lock_out_waits_for"));
}

/* ---- join tokens ---- */

static uint64_t lifetime_s(const struct cli *cli)
{
	const struct quantity_form form = {QUANTITY_DURATION, NS_PER_S, 365 * DAY_NS, DAY_NS};
	const char *expires = cli->values[OPT_EXPIRES];
	return (expires ? quantity_value(NULL, expires, "--expires", form) : DAY_NS) / NS_PER_S;
}

int cluster_invite(struct cli *cli)
{
	char id[UUID_TEXT_LEN + 1];
	struct invitation invitation;
	struct js *body = js_object();
	js_set_text(body, "role", "admin");
	js_set_u64(body, "expires_s", lifetime_s(cli));
	struct answer cluster = cluster_await(cli, "managed.api_url", true, API_WAIT_S);
	if (!*js_path_text(cluster.body, "managed.api_url"))
		fail(EXIT_FAILED,
		     "'oxbow events' says why. Then run 'oxbow cluster join-token', here or on another node",
		     "this node cannot issue a join token, because its API does not listen on %s",
		     js_path_text(cluster.body, "managed.address"));
	struct answer made =
		daemon_ask(cli, "PUT", mem_printf("/v1/tokens/" JOIN_TOKEN_START "%.8s", new_id(id)), body);
	snprintf(invitation.url, sizeof(invitation.url), "%s", js_path_text(cluster.body, "managed.api_url"));
	snprintf(invitation.key, sizeof(invitation.key), "%s",
		 js_path_text(cluster.body, "managed.api_key_sha256"));
	snprintf(invitation.token, sizeof(invitation.token), "%s", js_path_text(made.body, "token"));
	char *text = invitation_text(&invitation);
	const char *expires = js_path_text(made.body, "expires");
	show_remark(cli,
		    "To add a node, run this on it before %s. Keep it secret: it gives control "
		    "of the cluster.\n",
		    time_show(js_get(made.body, "expires"), COLUMN_TIME));
	if (cli->json) {
		char *json = mem_printf("{\"ticket\": \"%s\", \"name\": \"%s\", \"expires\": \"%s\"}", text,
					js_path_text(made.body, "name"), expires);
		show_json(json);
		ticket_text_free(json);
	} else {
		printf("%s%s\n", cli->quiet ? "" : "oxbow cluster join ", text);
	}
	ticket_text_free(text);
	answer_free(&made);
	return answer_done(&cluster);
}

char *invitation_redeem(const char *text)
{
	static const char hint[] = "get a new one: run 'oxbow cluster join-token' on a node of the cluster";
	struct invitation invitation;
	struct answer a;
	if (invitation_read(text, &invitation) != 0)
		fail(EXIT_FAILED, "copy all of it", "the join token is invalid or incomplete");
	struct client *issuer = client_new_pinned(invitation.url, invitation.key, invitation.token);
	client_time_limit_set(issuer, 30 * 1000L);
	client_call(issuer, "GET", "/v1/cluster/ticket", NULL, CLIENT_RESEND, &a);
	if (a.is_unverified)
		fail(EXIT_FAILED, hint, "%s has another key than the node that issued the join token",
		     invitation.url);
	if (!a.status)
		fail(EXIT_FAILED,
		     "open TCP ports 4420 to 4424 between the nodes. If that node is down, run 'oxbow "
		     "cluster join-token' on another",
		     "cannot reach %s, which issued the join token: %s", invitation.url, a.why);
	if (a.status == 401)
		fail(EXIT_FAILED, hint, "the join token has expired, or was revoked");
	if (a.status != 200)
		fail(EXIT_FAILED, hint, "%s refuses the join token: %s", invitation.url,
		     js_path_text(a.body, "message"));
	char *ticket = mem_strdup(js_path_text(a.body, "ticket"));
	answer_free(&a);
	client_free(issuer);
	return ticket;
}

static void members_await(struct cli *cli, struct answer *cluster)
{
	answer_free(cluster);
	*cluster = cluster_await(cli, "managed.is_settled", true, SETTLE_WAIT_S);
	if (!js_true(js_path(cluster->body, "managed.is_settled")))
		show_warning(
			cli,
			"etcd is still changing its members. Check that TCP ports 4423 and 4424 are open "
			"between the nodes, and see 'oxbow events'");
}

void cluster_settle(struct cli *cli, struct answer *joined)
{
	show_remark(cli, "Joining from %s. Waiting for etcd to settle...",
		    js_path_text(joined->body, "managed.address"));
	members_await(cli, joined);
}

void cluster_settle_if_managed(struct cli *cli)
{
	struct answer cluster = daemon_get(cli, "/v1/cluster", "", "");
	const struct js *is_settled = js_path(cluster.body, "managed.is_settled");
	if (is_settled && !js_true(is_settled)) {
		show_remark(cli, "Waiting for etcd to settle...");
		members_await(cli, &cluster);
	}
	if (js_true(js_path(cluster.body, "managed.is_rotating"))) {
		show_remark(cli, "Replacing the secret that the node knew. Volumes stay in use...");
		answer_free(&cluster);
		cluster = cluster_await(cli, "managed.is_rotating", false, ROTATE_WAIT_S);
	}
	const char *awaited = js_path_text(cluster.body, "managed.lock_out_waits_for");
	if (*awaited || js_true(js_path(cluster.body, "managed.is_rotating")))
		show_warning(cli, "the node's credentials still work. Their replacement waits for %s",
			     *awaited ? awaited : "etcd; see 'oxbow cluster status'");
	answer_free(&cluster);
}

/* ---- init ---- */

static const char *address_ask(const struct js *addresses, char *line, int size_bytes)
{
	fprintf(stderr, "Which address will the other nodes connect to?\n");
	for (size_t i = 0; i < js_length(addresses); i++)
		fprintf(stderr, "  %zu) %s\n", i + 1, js_text(js_at(addresses, i)));
	fprintf(stderr, "Number or address: ");
	if (!fgets(line, size_bytes, stdin) || !line[strspn(line, " \t\r\n")])
		fail(EXIT_USAGE, "add --address IP", "no address was chosen");
	char *end;
	const unsigned long number = strtoul(line, &end, 10);
	const bool is_number = number >= 1 && number <= js_length(addresses) && !end[strspn(end, ") \t\r\n")];
	return is_number ? js_text(js_at(addresses, number - 1)) : line;
}

int cluster_init_managed(struct cli *cli)
{
	char line[100];
	struct answer a;
	if (cli->values[OPT_CA] || cli->values[OPT_CERT] || cli->values[OPT_KEY])
		fail(EXIT_USAGE, "give its URLs too, or leave these options out to let Oxbow manage etcd",
		     "--ca, --cert and --key are for an etcd of your own");
	lifetime_s(cli);
	struct js *body = js_object();
	js_set_text(body, "name", cli->values[OPT_CLUSTER_NAME]);
	js_set_text(body, "address", cli->values[OPT_ADDRESS]);
	client_call(cli->client, "POST", "/v1/cluster", body, CLIENT_RESEND, &a);
	if (strcmp(js_path_text(a.body, "reason"), "SeveralAddresses") == 0 && isatty(STDIN_FILENO)) {
		struct answer cluster = daemon_get(cli, "/v1/cluster", "", "");
		js_set_text(body, "address",
			    address_ask(js_get(cluster.body, "addresses"), line, sizeof(line)));
		answer_free(&cluster);
		answer_free(&a);
		client_call(cli->client, "POST", "/v1/cluster", body, CLIENT_RESEND, &a);
	}
	js_free(body);
	if (a.status != 200)
		fail_answer(cli, &a);
	show_remark(cli, "This node is in cluster %s, at %s.", js_path_text(a.body, "name"),
		    js_path_text(a.body, "managed.address"));
	answer_free(&a);
	return cluster_invite(cli);
}

/* ---- recover ---- */

int cluster_recover(struct cli *cli)
{
	if (!confirm(cli, "Recover only if etcd's other voters are gone for good, or switched off. Changes "
			  "that this node has "
			  "not seen are lost. Make this node the only voter?"))
		return EXIT_FAILED;
	struct js *body = js_object();
	js_set_text(body, "address", cli->values[OPT_ADDRESS]);
	struct answer a = daemon_ask(cli, "POST", mem_strdup("/v1/cluster/recover"), body);
	const char *time = time_show(js_get(a.body, "snapshot_time"), COLUMN_TIME);
	if (*time)
		show_done(cli, &a,
			  "etcd runs again, from this node's snapshot of %s. Later changes to "
			  "the metastore are lost.",
			  time);
	else
		show_done(cli, &a, "etcd runs again, from this node's member.");
	show_remark(cli,
		    "%s If volumes stay unavailable, run 'oxbow volume salvage --all'. Then remove lost "
		    "nodes with 'oxbow node forget NODE'.",
		    js_true(js_get(a.body, "is_readdressed"))
			    ? "Nodes that are offline do not know the new address: run 'oxbow cluster join' "
			      "on each of them, "
			      "with a token from 'oxbow cluster join-token'."
			    : "The other nodes follow by themselves.");
	return answer_done(&a);
}

int cluster_readdress(struct cli *cli)
{
	struct js *body = js_object(), *addresses = js_array();
	for (size_t i = 0; i < (size_t)cli->arg_count; i++)
		js_push_text(addresses, cli->args[i]);
	js_set(body, "addresses", addresses);
	js_set_text(body, "address", cli->values[OPT_ADDRESS]);
	struct answer a = daemon_ask(cli, "POST", mem_strdup("/v1/cluster/readdress"), body);
	const char *address = js_path_text(a.body, "address"), *awaited = js_path_text(a.body, "waits_for");
	if (*awaited)
		show_done(cli, &a,
			  "This node is now at %s. etcd waits until you have run this command on: %s",
			  address, awaited);
	else
		show_done(cli, &a, "This node is now at %s, and reaches etcd.", address);
	return answer_done(&a);
}

/* ---- a new secret ---- */

int cluster_rotate_secret(struct cli *cli)
{
	struct answer a = daemon_ask(cli, "POST", mem_strdup("/v1/cluster/rotate-secret"), NULL);
	answer_free(&a);
	show_remark(cli, "Replacing the cluster's secret and CA. Volumes stay in use...");
	a = cluster_await(cli, "managed.is_rotating", false, ROTATE_WAIT_S);
	if (js_true(js_path(a.body, "managed.is_rotating")))
		fail(EXIT_FAILED,
		     "it continues in the background. Start those nodes, or remove them with 'oxbow node "
		     "forget NODE'",
		     "the old secret is not replaced yet: waiting for %s",
		     js_path_text(a.body, "managed.rotation_waits_for"));
	show_done(cli, &a, "The cluster has a new secret and a new CA, and earlier join tokens are revoked.");
	show_remark(cli, "Clients of the API on port 4422 need the new %s.",
		    js_path_text(a.body, "managed.ca_file"));
	return answer_done(&a);
}
