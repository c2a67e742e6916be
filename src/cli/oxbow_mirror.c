/* oxbow_mirror.c: mirrored volumes: another home, one salvaged; and the nodes there are. */
#include "oxbow_verbs.h"

#include <stdio.h>
#include <unistd.h>

#define START_S	      3
#define START_POLL_US 50000u

/* So that the next command can connect to it. The move stands even if the volume does not serve. */
static void new_primary_await(struct cli *cli, const char *id)
{
	char *target = target_of("/v1/volumes/", id, "");
	for (time_t until_s = clock_s() + START_S; clock_s() < until_s; usleep(START_POLL_US)) {
		struct answer a;
		daemon_call_all(cli, "GET", target, NULL, &a);
		bool is_over = a.status != 200 || js_true(js_path(a.body, "mirror.serves"));
		answer_free(&a);
		if (is_over)
			break;
	}
	free(target);
}

int volume_move(struct cli *cli)
{
	char id[UUID_TEXT_LEN + 1];
	struct answer found;
	struct js *body = js_object();
	daemon_resolve(cli, "/v1/volumes/", cli->args[0], id, &found);
	answer_free(&found);
	js_set_text(body, "node", cli->values[OPT_TO]);
	struct answer a = daemon_ask(cli, "POST", target_of("/v1/volumes/", id, "/move"), body);
	const char *primary = js_path_text(a.body, "mirror.home");
	new_primary_await(cli, id);

	/* A node that had just died has lost the volume again by now. This daemon made the move, so its record is no older. */
	struct answer now = daemon_get_any(cli, "/v1/volumes/", id, "");
	if (now.status == 200 &&
	    strcmp(js_path_text(now.body, "mirror.home_id"), js_path_text(a.body, "mirror.home_id")) != 0) {
		/* Else the move that is reported as failed would take place later. */
		if (js_path_is(now.body, "mirror.pinned_to", primary)) {
			struct answer unpinned =
				daemon_ask(cli, "DELETE", target_of("/v1/volumes/", id, "/pin"), NULL);
			answer_free(&unpinned);
		}
		fail(EXIT_FAILED, "'oxbow volume why' says what happened",
		     "volume %s did not stay on %s: its primary is now %s", cli->args[0], primary,
		     js_path_text(now.body, "mirror.home"));
	}
	answer_free(&now);
	show_done(cli, &a, "volume %s: its primary is now %s", cli->args[0], primary);
	return answer_done(&a);
}

int volume_unpin(struct cli *cli)
{
	char id[UUID_TEXT_LEN + 1];
	struct answer found;
	daemon_resolve(cli, "/v1/volumes/", cli->args[0], id, &found);
	answer_free(&found);
	struct answer a = daemon_ask(cli, "DELETE", target_of("/v1/volumes/", id, "/pin"), NULL);
	show_done(cli, &a, "volume %s: its primary is not pinned, and follows its client", cli->args[0]);
	return answer_done(&a);
}

/* Without --accept-loss the daemon says what would be lost, as an error. It then succeeds only if there is nothing to do. */
int volume_salvage(struct cli *cli)
{
	const bool is_all = cli->values[OPT_SALVAGE_ALL];
	if (cli->arg_count + (cli->values[OPT_SALVAGE_POOL] != NULL) != (is_all ? 0 : 2))
		fail(EXIT_USAGE, "see 'oxbow volume salvage --help'",
		     "give either a volume and --pool, or --all");
	if (is_all)
		return volume_salvage_all(cli);
	char id[UUID_TEXT_LEN + 1];
	struct answer found;
	struct js *body = js_object();
	daemon_resolve(cli, "/v1/volumes/", cli->args[0], id, &found);
	answer_free(&found);
	js_set_text(body, "pool", cli->values[OPT_SALVAGE_POOL]);
	js_set_bool(body, "accept_loss", cli->values[OPT_ACCEPT_LOSS]);
	js_set_bool(body, "force", cli->values[OPT_FORCE_SALVAGE]);
	struct answer a = daemon_ask(cli, "POST", target_of("/v1/volumes/", id, "/salvage"), body);
	if (js_path_u64(a.body, "mirror.min_in_sync") > 1)
		show_warning(cli,
			     "writes wait until other replicas are rebuilt. To write now: oxbow volume set "
			     "%s --min-in-sync 1",
			     cli->args[0]);
	if (cli->values[OPT_ACCEPT_LOSS])
		show_done(cli, &a,
			  "volume %s: salvaged from the replica in %s; attach it again, and check the data "
			  "in it",
			  cli->args[0], cli->values[OPT_SALVAGE_POOL]);
	else
		show_done(cli, &a,
			  "volume %s needs no salvage: the replica in %s is already its only in-sync replica",
			  cli->args[0], cli->values[OPT_SALVAGE_POOL]);
	return answer_done(&a);
}

void nodes_scheduling_set(const struct js *nodes)
{
	for (size_t i = 0; i < js_length(nodes); i++) {
		const char *duty = js_path_text(js_at(nodes, i), "duty");
		js_set_text(js_at(nodes, i), "scheduling", strcmp(duty, "serves") == 0 ? "allowed" : duty);
	}
}

int node_list(struct cli *cli)
{
	static const struct column columns[] = {{"NAME", "name", COLUMN_TEXT},
						{"HEALTH", "health", COLUMN_TEXT},
						{"THIS", "is_this", COLUMN_YES},
						{"SCHEDULING", "scheduling", COLUMN_TEXT},
						{"ZONE", "zone", COLUMN_TEXT},
						{"LEADER", "leads", COLUMN_YES},
						{"POOLS", "pool_count", COLUMN_COUNT},
						{"PRIMARY FOR", "volume_count", COLUMN_COUNT},
						{"SIZE", "size_bytes", COLUMN_SIZE},
						{"USED", "used_bytes", COLUMN_SIZE},
						{"PROVISIONED", "provisioned_bytes", COLUMN_SIZE},
						{"ADDRESS", "address", COLUMN_TEXT},
						{"UUID", "id", COLUMN_TEXT}};
	struct answer a = daemon_get(cli, "/v1/nodes", "", "");
	nodes_scheduling_set(js_get(a.body, "nodes"));
	show_list(cli, &a, "nodes", columns, ARRAY_COUNT(columns));
	return answer_done(&a);
}

int node_show(struct cli *cli)
{
	static const struct column details[] = {{"Name", "name", COLUMN_TEXT},
						{"Health", "health", COLUMN_TEXT},
						{"Problems", "problems", COLUMN_LIST},
						{"Scheduling", "scheduling", COLUMN_TEXT},
						{"Address", "address", COLUMN_TEXT},
						{"Zone", "zone", COLUMN_TEXT},
						{"Pools", "pool_count", COLUMN_COUNT},
						{"Size", "size_bytes", COLUMN_SIZE},
						{"Used", "used_bytes", COLUMN_SIZE},
						{"Provisioned", "provisioned_bytes", COLUMN_SIZE},
						{"Primary for", "volume_count", COLUMN_COUNT},
						{"UUID", "id", COLUMN_TEXT}};
	struct answer a = daemon_get(cli, "/v1/nodes", "", "");
	const struct js *nodes = js_get(a.body, "nodes");
	struct js *node =
		(struct js *)(js_find(nodes, "name", cli->args[0]) ?: js_find(nodes, "id", cli->args[0]));
	if (!node && js_true(js_get(a.body, "lacks_records")))
		fail_lacking_records();
	if (!node)
		fail(EXIT_FAILED, "see 'oxbow node list'", "there is no node \"%s\"", cli->args[0]);
	if (cli->json) {
		show_js(node);
		return answer_done(&a);
	}
	struct js *problems = js_array();
	const struct js *warnings = js_get(node, "warnings");
	if (*js_path_text(node, "health_message"))
		js_push_text(problems, js_path_text(node, "health_message"));
	for (size_t i = 0; i < js_length(warnings); i++)
		js_push_text(problems, js_path_text(js_at(warnings, i), "message"));
	js_set(node, "problems", problems);
	nodes_scheduling_set(nodes);
	show_details(cli, &(struct answer){.body = node}, details, ARRAY_COUNT(details));
	return answer_done(&a);
}

static struct answer rebuild_ask(struct cli *cli, bool accept)
{
	static const struct column columns[] = {{"VOLUME", "name", COLUMN_TEXT},
						{"SIZE", "size_bytes", COLUMN_SIZE},
						{"REPLICAS", "copy_count", COLUMN_COUNT},
						{"IN SYNC", "member_count", COLUMN_COUNT},
						{"RECOVERABLE", "can_be_rebuilt", COLUMN_YES},
						{"DONE", "is_rebuilt", COLUMN_YES},
						{"REASON", "message", COLUMN_TEXT},
						{"UUID", "id", COLUMN_TEXT}};
	struct js *body = js_object();
	js_set_bool(body, "accept", accept);
	if (cli->values[OPT_INCOMPLETE])
		js_set_bool(body, "incomplete", true);
	struct answer a = daemon_ask(cli, "POST", mem_strdup("/v1/metastore/rebuild"), body);
	show_list(cli, &a, "volumes", columns, ARRAY_COUNT(columns));
	return a;
}

/* How many of the list are so. */
static unsigned rebuilt_count(const struct answer *a, const char *key, bool is_so)
{
	const struct js *list = js_get(a->body, "volumes");
	unsigned count = 0;
	for (size_t i = 0; i < js_length(list); i++)
		count += js_true(js_get(js_at(list, i), key)) == is_so;
	return count;
}

/* What would be done is shown before it is asked for. */
int cluster_rebuild_meta(struct cli *cli)
{
	bool accept = cli->values[OPT_YES] != NULL;
	struct answer a = rebuild_ask(cli, accept);
	unsigned can = rebuilt_count(&a, "can_be_rebuilt", true);
	if (!accept && can && !cli->json) {
		if (!confirm(cli, "Rebuild the metastore records of %u volumes?", can))
			return EXIT_FAILED;
		answer_free(&a);
		a = rebuild_ask(cli, accept = true);
	}
	bool all = !accept || !rebuilt_count(&a, "is_rebuilt", false);
	answer_free(&a);
	return all ? EXIT_DONE : EXIT_FAILED;
}
