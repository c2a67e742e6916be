/*
 * oxbow_cluster.c: nodes that share an etcd: the first one makes the cluster, and its ticket brings the others. A ticket is a secret: it is read from a file or
 * standard input, never from the command line, and printed to who asks for it.
 */
#include "oxbow_verbs.h"

#include "base/address.h"
#include "control/cluster/ticket.h"
#include "data/nvme/nvme_secret.h"

#include <stdio.h>
#include <unistd.h>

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
	char *ticket = secret_value(cli->arg_count ? cli->args[0] : "-", SECRET_JOIN_TOKEN);
	struct answer a = ticket_use(cli, ticket, false);
	ticket_text_free(ticket);
	show_done(cli, &a, "this node joined cluster %s", js_path_text(a.body, "name"));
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
	struct answer a = daemon_get(cli, "/v1/cluster/ticket", "", "");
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

int cluster_status(struct cli *cli)
{
	static const struct column columns[] = {{"ETCD", "endpoint", COLUMN_TEXT},
						{"REACHABLE", "answers", COLUMN_YES},
						{"LEADER", "is_leader", COLUMN_YES},
						{"REASON", "message", COLUMN_TEXT}};
	struct answer a = daemon_get(cli, "/v1/cluster", "", "");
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
	if (cli->json || js_length(js_get(a.body, "members")))
		show_list(cli, &a, "members", columns, ARRAY_COUNT(columns));
	const struct js *fault = js_get(a.body, "fault");
	if (!cli->json && !cli->quiet && js_is_object(fault) &&
	    (is_kubernetes || strcmp(js_path_text(fault, "reason"), "MetastoreAway") != 0))
		printf("the metastore is unusable: %s\n  hint: %s\n", js_path_text(fault, "message"),
		       js_path_text(fault, "hint"));
	return answer_done(&a);
}
