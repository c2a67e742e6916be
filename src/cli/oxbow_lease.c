/* oxbow_lease.c: the verbs of `oxbow lease`, and the lease as other verbs print it (docs/attaching.md). */
#include "oxbow_verbs.h"

#include <stdio.h>

static void host_line_add(struct js *lines, const struct js *h, const char *mode, const char *relation)
{
	const char *node = js_path_text(h, "node");
	char *line = mem_printf("%s, %s %s %s (generation %llu, since %s)", mode, relation,
				*node ? "node" : "host", *node ? node : js_path_text(h, "host"),
				(unsigned long long)js_path_u64(h, "generation"),
				time_show(js_get(h, "since"), COLUMN_TIME));
	js_push_text(lines, line);
	free(line);
}

/* NULL after the last. */
static const struct js *cut_off_host(const struct js *lease, size_t index)
{
	const struct js *h = js_at(js_get(lease, "cut_off_hosts"), index);
	return js_is_object(h) ? h : NULL;
}

struct js *lease_lines(const struct js *lease)
{
	const struct js *holders = js_get(lease, "holders");
	struct js *lines = js_array();
	struct text line = {0};
	for (size_t i = 0; i < js_length(holders); i++) {
		const struct js *h = js_at(holders, i);
		host_line_add(lines, h, js_path_text(lease, "mode"),
			      js_is_null(js_get(h, "claim")) ? "reserved for" : "held by");
	}
	if (js_is_object(js_get(lease, "incoming")))
		host_line_add(lines, js_get(lease, "incoming"), "incoming", "passes at its first write to");
	for (size_t i = 0; cut_off_host(lease, i); i++)
		host_line_add(lines, cut_off_host(lease, i), "cut off", "but not yet detached from");
	const struct js *writers = js_get(lease, "unleased_writers");
	for (size_t i = 0; i < js_length(writers); i++) {
		char *text =
			mem_printf("%s without a lease: %s",
				   js_true(js_get(js_at(writers, i), "is_cut_off")) ? "cut off" : "writes",
				   js_path_text(js_at(writers, i), "name"));
		js_push_text(lines, text);
		free(text);
	}
	const struct js *clients = js_get(lease, "shared_with");
	for (size_t i = 0; js_length(holders) && i < js_length(clients); i++)
		text_printf(&line, "%s%s", i ? ", " : "shared over NFS with ", js_text(js_at(clients, i)));
	if (line.len_bytes)
		js_push_text(lines, text_get(&line));
	text_free(&line);
	return lines;
}

void lease_print(const struct js *lease, const char *prefix)
{
	struct js *lines = lease_lines(lease);
	for (size_t i = 0; i < js_length(lines); i++)
		printf("%s%s\n", prefix, js_text(js_at(lines, i)));
	js_free(lines);
}

int lease_show(struct cli *cli)
{
	reach_other_nodes(cli);
	struct answer a = daemon_get(cli, "/v1/volumes/", cli->args[0], "/lease");
	const bool is_text = !cli->json && !cli->quiet;
	if (!is_text || !js_length(js_get(a.body, "holders")))
		show_done(cli, &a, "No host holds a lease on %s.", cli->args[0]);
	if (is_text)
		lease_print(a.body, "");
	return answer_done(&a);
}

/* A request about the lease of the daemon's own node, whose claim is the node's id. */
static struct js *own_claim_new(struct cli *cli)
{
	struct answer a = daemon_get(cli, "/v1/nodes", "", "");
	const struct js *node = own_node(js_get(a.body, "nodes"));
	if (!node)
		fail(EXIT_FAILED, "see 'oxbow ready', then try again",
		     "oxbowd has not registered this node in the metastore yet");
	struct js *body = js_object();
	js_set_text(body, "claim", js_path_text(node, "id"));
	answer_free(&a);
	return body;
}

int lease_take(struct cli *cli)
{
	if (cli->values[OPT_INCOMING] && cli->values[OPT_FORCE_LEASE])
		fail(EXIT_USAGE, "", "--incoming and --force cannot be combined");
	if (strchr(cli->args[0], '@'))
		fail(EXIT_USAGE, "", "%s is a snapshot, which is read-only and has no lease", cli->args[0]);
	struct js *body = own_claim_new(cli);
	js_set_text(body, "node", js_path_text(body, "claim"));
	js_set_bool(body, "until_reboot", true);
	if (cli->values[OPT_INCOMING])
		js_set_bool(body, "incoming", true);
	if (cli->values[OPT_FORCE_LEASE])
		js_set_bool(body, "force", true);
	struct answer a = daemon_ask(cli, "POST", target_of("/v1/volumes/", cli->args[0], "/lease"), body);
	if (strcmp(js_path_text(a.body, "token"), js_path_text(a.body, "incoming.token")) == 0)
		show_done(cli, &a, "The lease on %s passes to this node at its first write.", cli->args[0]);
	else
		show_done(cli, &a, "This node holds the lease on %s.", cli->args[0]);
	return answer_done(&a);
}

int lease_give_up(struct cli *cli)
{
	struct answer a = daemon_ask(cli, "POST", target_of("/v1/volumes/", cli->args[0], "/lease/release"),
				     own_claim_new(cli));
	show_done(cli, &a, "This node has no lease of its own on %s now.", cli->args[0]);
	return answer_done(&a);
}

int lease_revoke(struct cli *cli)
{
	reach_other_nodes(cli);
	const char *volume = cli->args[0], *node = cli->values[OPT_HOLDER];
	struct answer before = daemon_get(cli, "/v1/volumes/", volume, "/lease");
	bool is_held = js_length(js_get(before.body, "holders")) > 0;
	const struct js *writers = js_get(before.body, "unleased_writers");
	for (size_t i = 0; !node && i < js_length(writers); i++)
		is_held |= !js_true(js_get(js_at(writers, i), "is_cut_off"));
	answer_free(&before);
	if (is_held &&
	    !confirm(cli, "Cut %s off from %s? Its I/O will fail, and its unwritten data will be lost.",
		     node ? node : "every holder", volume))
		return EXIT_FAILED;
	struct text target = {0};
	text_add(&target, "/v1/volumes/");
	target_add(&target, volume);
	text_add(&target, node ? "/lease?node=" : "/lease");
	target_add(&target, node ? node : "");
	struct answer a = daemon_ask(cli, "DELETE", target.data, NULL);
	if (node)
		show_done(cli, &a, "Node %s holds no lease on %s now.", node, volume);
	else
		show_done(cli, &a, "No host holds a lease on %s now.", volume);
	return answer_done(&a);
}

static void claim_forget(struct cli *cli, const struct js *host)
{
	struct js *body = js_object();
	js_set_text(body, "claim", js_path_text(host, "claim"));
	/* A node that has taken its lease again during the question holds it under the same claim. */
	js_set_bool(body, "only_cut_off", true);
	struct answer a =
		daemon_ask(cli, "POST", target_of("/v1/volumes/", cli->args[0], "/lease/release"), body);
	answer_free(&a);
}

int lease_forget(struct cli *cli)
{
	reach_other_nodes(cli);
	const char *volume = cli->args[0];
	struct answer before = daemon_get(cli, "/v1/volumes/", volume, "/lease");
	for (size_t i = 0; cut_off_host(before.body, i); i++) {
		const struct js *h = cut_off_host(before.body, i);
		const char *node = js_path_text(h, "node");
		if (!confirm(cli,
			     "Has the guest that used %s on %s stopped for good? If it migrates, it will "
			     "corrupt the volume.",
			     volume, *node ? node : js_path_text(h, "host")))
			return EXIT_FAILED;
		claim_forget(cli, h);
	}
	const struct js *writers = js_get(before.body, "unleased_writers");
	for (size_t i = 0; i < js_length(writers); i++) {
		const struct js *h = js_at(writers, i);
		if (!js_true(js_get(h, "is_cut_off")))
			continue;
		if (!confirm(cli,
			     "Has %s disconnected from %s for good? If its old client returns, it will "
			     "corrupt the volume.",
			     js_path_text(h, "name"), volume))
			return EXIT_FAILED;
		claim_forget(cli, h);
	}
	answer_free(&before);
	struct answer a = daemon_get(cli, "/v1/volumes/", volume, "/lease");
	show_done(cli, &a, "No host is listed as cut off from %s now.", volume);
	return answer_done(&a);
}
