/*
 * oxbow_cluster.c: nodes that share an etcd: the first one makes the cluster, and its ticket brings the others. A ticket is a secret: it is read from a file or
 * standard input, never from the command line, and printed to who asks for it. cluster_managed.c has what differs if Oxbow manages the etcd.
 */
#include "health_output.h"
#include "oxbow_verbs.h"

#include "base/address.h"
#include "control/cluster/ticket.h"
#include "data/nvme/nvme_secret.h"

#include <stdio.h>
#include <unistd.h>

#define NEVER_EXPIRES "the join token for an etcd of your own cannot expire"

/* The whole of a file, "-" being standard input; to be wiped and free()d. */
static char *file_text(const char *path, const char *what)
{
	bool is_stdin = strcmp(path, "-") == 0;
	FILE *file = is_stdin ? stdin : fopen(path, "re");
	char *text = mem_zalloc(TICKET_TEXT_MAX_BYTES + 1);
	size_t length = file ? fread(text, 1, TICKET_TEXT_MAX_BYTES + 1, file) : 0;
	if (length == 0 || length > TICKET_TEXT_MAX_BYTES)
		fail(EXIT_USAGE, "", "cannot read %s from %s", what, is_stdin ? "standard input" : path);
	if (!is_stdin)
		fclose(file);
	struct text decoded;
	if (!text_decode(&decoded, text, length))
		fail(EXIT_USAGE, "", "%s in %s is not text; use the PEM format", what, path);
	explicit_bzero(text, length);
	free(text);
	return decoded.data;
}

static char *option_text(const struct cli *cli, enum verb_option option, const char *what)
{
	return cli->values[option] ? file_text(cli->values[option], what) : NULL;
}

static struct answer ticket_use(struct cli *cli, const char *ticket, bool is_new)
{
	struct js *body = js_object();
	js_set_text(body, "ticket", ticket);
	js_set_bool(body, "create", is_new);
	if (cli->values[OPT_ADDRESS])
		js_set_text(body, "address", cli->values[OPT_ADDRESS]);
	return daemon_ask(cli, "PUT", mem_strdup("/v1/cluster"), body);
}

static void ticket_print(const struct cli *cli, const char *ticket)
{
	if (cli->json) {
		char *json = mem_printf("{\"ticket\": \"%s\"}", ticket);
		show_json(json);
		ticket_text_free(json);
	} else {
		printf("%s\n", ticket);
	}
	if (isatty(STDOUT_FILENO))
		show_remark(cli, "This is the cluster's join token. Keep it secret. On each other node, run: "
				 "oxbow cluster join FILE");
}

int cluster_init(struct cli *cli)
{
	char name[] = "oxbow", id[UUID_TEXT_LEN + 1];
	struct text urls = {0};
	if (!cli->arg_count)
		return cluster_init_managed(cli);
	if (cli->values[OPT_EXPIRES])
		fail(EXIT_USAGE, "leave the URLs out to let Oxbow manage etcd", NEVER_EXPIRES);
	if (address_etcd_urls(cli->args[0], cli->values[OPT_CA] || cli->values[OPT_CERT], &urls) != 0)
		fail(EXIT_USAGE, "", "%s", text_get(&urls));
	struct ticket ticket = {.name = cli->values[OPT_CLUSTER_NAME]
						? (char *)(uintptr_t)cli->values[OPT_CLUSTER_NAME]
						: name,
				.endpoints = urls.data,
				.ca = option_text(cli, OPT_CA, "the CA certificate"),
				.cert = option_text(cli, OPT_CERT, "the certificate"),
				.key = option_text(cli, OPT_KEY, "the key"),
				.secret = secret_new(nvme_secret_format)};
	if (!ticket.cert != !ticket.key)
		fail(EXIT_USAGE, "", "--cert and --key must be used together");
	if (uuid_parse(new_id(id), &ticket.id) != 0)
		abort();
	char *text = ticket_text(&ticket);
	if (strlen(text) > TICKET_TEXT_MAX_BYTES)
		fail(EXIT_USAGE, "", "the certificates are too large");
	struct answer a = ticket_use(cli, text, true);
	if (strcmp(js_path_text(a.body, "id"), id) == 0) {
		ticket_print(cli, text);
	} else { /* the cluster was there already, and has kept its id and secret */
		show_remark(cli, "This node now uses these endpoints and certificates. Run 'oxbow cluster "
				 "join' with the new token on every other node.");
		cluster_ticket(cli);
	}
	ticket_text_free(text);
	text_free(&urls);
	return answer_done(&a);
}

int cluster_join(struct cli *cli)
{
	const char *given = cli->arg_count ? cli->args[0] : "-", *cause;
	/* Only a token that expires may stand in a command line. */
	char *ticket = strstr(given, INVITATION_PREFIX)
			       ? secret_text_find(SECRET_JOIN_TOKEN, given, strlen(given), &cause)
			       : secret_value(given, SECRET_JOIN_TOKEN);
	if (!ticket)
		fail(EXIT_FAILED, "", "cannot read the join token: %s", cause);
	if (strncmp(ticket, INVITATION_PREFIX, strlen(INVITATION_PREFIX)) == 0) {
		char *invitation = ticket;
		ticket = invitation_redeem(invitation);
		ticket_text_free(invitation);
	}
	struct answer a = ticket_use(cli, ticket, false);
	ticket_text_free(ticket);
	if (js_get(a.body, "managed"))
		cluster_settle(cli, &a);
	show_done(cli, &a, "this node joined cluster %s", js_path_text(a.body, "name"));
	if (js_get(a.body, "managed") && !cli->json && !cli->quiet)
		cluster_tolerance_print(a.body);
	return answer_done(&a);
}

int cluster_leave(struct cli *cli)
{
	if (!confirm(cli, "Remove this node from its cluster?"))
		return EXIT_FAILED;
	struct answer a = daemon_ask(cli, "DELETE", mem_strdup("/v1/cluster"), NULL);
	show_done(cli, &a, "this node left the cluster");
	return answer_done(&a);
}

int cluster_ticket(struct cli *cli)
{
	struct answer a = daemon_get(cli, "/v1/cluster", "", "");
	const bool is_managed = js_get(a.body, "managed") != NULL;
	answer_free(&a);
	if (is_managed)
		return cluster_invite(cli);
	a = daemon_get(cli, "/v1/cluster/ticket", "", "");
	if (cli->values[OPT_EXPIRES])
		fail(EXIT_USAGE, "", NEVER_EXPIRES);
	ticket_print(cli, js_path_text(a.body, "ticket"));
	return answer_done(&a);
}

static void file_metastore_print(struct cli *cli)
{
	struct answer a;
	client_call(cli->client, "GET", "/v1/cluster/settings", NULL, CLIENT_RESEND, &a);
	uint64_t nodes = js_path_u64(a.body, "node_count");
	if (nodes > 1)
		printf("%llu nodes on this machine share a metastore file; there is no etcd\n",
		       (unsigned long long)nodes);
	else
		printf("not in a cluster: the metastore is a local file\n");
	answer_free(&a);
}

/* "yes" holds for one node at a time, and for one in service it means: after `node maintenance --wait`. */
static void nodes_print(struct cli *cli, struct answer *check)
{
	static const struct column columns[] = {{"NODE", "name", COLUMN_TEXT},
						{"VERSION", "version", COLUMN_TEXT},
						{"STATE", "status", COLUMN_TEXT},
						{"MAY GO NEXT", "next", COLUMN_TEXT}};
	struct text reasons = {0};
	list_sort(check->body, "nodes", "name", "id");
	const struct js *nodes = js_get(check->body, "nodes");
	for (size_t i = 0; i < js_length(nodes); i++) {
		struct js *node = js_at(nodes, i);
		const char *state = js_path_text(node, "state"), *duty = js_path_text(node, "duty");
		const bool is_up = js_true(js_get(node, "is_up")), is_blocked = strcmp(state, "blocked") == 0;
		const bool is_held = is_blocked || strcmp(state, "waiting") == 0;
		const bool in_maintenance = strcmp(duty, "maintenance") == 0;
		js_set_text(node, "status",
			    !is_up			  ? "offline"
			    : strcmp(duty, "serves") == 0 ? "in service"
							  : duty);
		js_set_text(node, "next",
			    !is_up							 ? ""
			    : is_blocked						 ? "no"
			    : is_held || (in_maintenance && strcmp(state, "ready") != 0) ? "not yet"
											 : "yes");
		if (is_up && is_held)
			text_printf(&reasons, "%s: %s\n  hint: %s\n", js_path_text(node, "name"),
				    js_path_text(node, "obstacles.0.message"),
				    js_path_text(node, "obstacles.0.hint"));
		const struct js *obstacles = js_get(node, "obstacles");
		for (size_t k = 0; is_up && !is_held && k < js_length(obstacles); k++) {
			const char *reason = js_path_text(js_at(obstacles, k), "reason");
			if (strcmp(reason, "OneReplica") == 0 || strcmp(reason, "EtcdStops") == 0)
				text_printf(&reasons, "%s: warning: %s\n", js_path_text(node, "name"),
					    js_path_text(js_at(obstacles, k), "message"));
		}
	}
	printf("\n");
	show_list(cli, check, "nodes", columns, ARRAY_COUNT(columns));
	printf("%s", text_get(&reasons));
	text_free(&reasons);
}

/* The daemon's client knows only the voters. */
static void managed_members_print(struct cli *cli, struct answer *a)
{
	static const struct column columns[] = {
		{"ETCD", "endpoint", COLUMN_TEXT},   {"NODE", "node", COLUMN_TEXT},
		{"ROLE", "role", COLUMN_TEXT},	     {"REACHABLE", "answers", COLUMN_YES},
		{"LEADER", "is_leader", COLUMN_YES}, {"REASON", "message", COLUMN_TEXT}};
	const struct js *voters = js_get(a->body, "members");
	struct js *rows = js_copy(js_path(a->body, "managed.members"));
	for (size_t i = 0; i < js_length(rows); i++) {
		struct js *row = js_at(rows, i);
		for (size_t k = 0; k < js_length(voters); k++) {
			const struct js *voter = js_at(voters, k);
			if (!js_equal(js_get(voter, "endpoint"), js_get(row, "endpoint")))
				continue;
			for (size_t c = 3; c < ARRAY_COUNT(columns); c++)
				js_set_also(row, columns[c].path, js_get(voter, columns[c].path));
		}
	}
	js_set(a->body, "members", rows);
	list_sort(a->body, "members", "node", "endpoint");
	show_list(cli, a, "members", columns, ARRAY_COUNT(columns));
	cluster_tolerance_print(a->body);
	if (js_true(js_path(a->body, "managed.is_rotating")))
		printf("The secret is being replaced; waiting for %s.\n",
		       js_path_text(a->body, "managed.rotation_waits_for"));
}

int cluster_status(struct cli *cli)
{
	static const struct column columns[] = {{"ETCD", "endpoint", COLUMN_TEXT},
						{"REACHABLE", "answers", COLUMN_YES},
						{"LEADER", "is_leader", COLUMN_YES},
						{"REASON", "message", COLUMN_TEXT}};
	struct answer a = daemon_get(cli, "/v1/cluster", "", "");
	struct answer check = {0};
	/* Without the metastore no node may go, and the fault must be shown at once. */
	if ((cli->json || !cli->quiet) && !js_is_object(js_get(a.body, "fault")))
		client_call(cli->client, "GET", "/v1/reboot-check", NULL, CLIENT_RESEND, &check);
	if (cli->json && check.status == 200) {
		js_set_also(a.body, "nodes", js_get(check.body, "nodes"));
		answer_reprint(&a);
	}
	const char *name = js_path_text(a.body, "name");
	bool is_kubernetes = strcmp(js_path_text(a.body, "metastore"), "kubernetes") == 0;
	if (!cli->json && !cli->quiet && strcmp(js_path_text(a.body, "metastore"), "file") == 0)
		file_metastore_print(cli);
	else if (!cli->json && !cli->quiet && is_kubernetes)
		printf("the metastore is in the Kubernetes API; the daemons of one namespace form the "
		       "cluster\n");
	else if (!cli->json && !cli->quiet)
		printf("cluster %s%s%s\n", *name ? name : "configured with --metastore", *name ? ", " : "",
		       js_path_text(a.body, "id"));
	if (!cli->json && !cli->quiet && js_get(a.body, "managed"))
		managed_members_print(cli, &a);
	else if (cli->json || js_length(js_get(a.body, "members")))
		show_list(cli, &a, "members", columns, ARRAY_COUNT(columns));
	const struct js *fault = js_get(a.body, "fault");
	if (!cli->json && !cli->quiet && js_is_object(fault) &&
	    (is_kubernetes || strcmp(js_path_text(fault, "reason"), "MetastoreAway") != 0))
		printf("the metastore is unusable: %s\n  hint: %s\n", js_path_text(fault, "message"),
		       js_path_text(fault, "hint"));
	if (!cli->json && check.status == 200)
		nodes_print(cli, &check);
	answer_free(&check);
	return answer_done(&a);
}
