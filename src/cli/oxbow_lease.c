/* oxbow_lease.c: `oxbow lease show` and `oxbow lease revoke`, and the lease as other verbs print it (docs/attaching.md). */
#include "oxbow_verbs.h"

#include <stdio.h>

struct js *lease_lines(const struct js *lease)
{
	const struct js *holders = js_get(lease, "holders"), *warnings = js_get(lease, "warnings");
	struct js *lines = js_array();
	struct text line = {0};
	for (size_t i = 0; i < js_length(holders); i++) {
		const struct js *h = js_at(holders, i);
		const char *node = js_path_text(h, "node");
		text_printf(&line, "%s, %s %s %s (generation %llu, since %.19sZ)",
			    js_path_text(lease, "mode"),
			    js_is_null(js_get(h, "claim")) ? "reserved for" : "held by",
			    *node ? "node" : "host", *node ? node : js_path_text(h, "host"),
			    (unsigned long long)js_path_u64(h, "generation"), js_path_text(h, "since"));
		js_push_text(lines, text_get(&line));
		text_free(&line);
	}
	const struct js *clients = js_get(lease, "shared_with");
	for (size_t i = 0; js_length(holders) && i < js_length(clients); i++)
		text_printf(&line, "%s%s", i ? ", " : "shared over NFS with ", js_text(js_at(clients, i)));
	if (line.len_bytes)
		js_push_text(lines, text_get(&line));
	text_free(&line);
	if (js_length(holders))
		js_push_all(lines, warnings);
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
	if (js_length(js_get(a.body, "holders")) && !cli->json && !cli->quiet)
		lease_print(a.body, "");
	else
		show_done(cli, &a, "No host holds a lease on %s.", cli->args[0]);
	return answer_done(&a);
}

int lease_revoke(struct cli *cli)
{
	reach_other_nodes(cli);
	const char *volume = cli->args[0], *node = cli->values[OPT_HOLDER];
	struct answer before = daemon_get(cli, "/v1/volumes/", volume, "/lease");
	bool is_held = js_length(js_get(before.body, "holders")) > 0;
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
