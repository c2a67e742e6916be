/* snapshot_groups.c: group snapshots taken, listed and deleted. */
#include "oxbow_verbs.h"

/* "create-group db wal" reads like two volumes. */
static void name_of_volume_warn(const struct cli *cli, const struct js *group)
{
	if (js_find(js_get(group, "snapshots"), "volume", cli->args[0]))
		return;
	struct answer a = daemon_get_any(cli, "/v1/volumes/", cli->args[0], "");
	if (a.status == 200)
		show_remark(cli,
			    "%s is the group's name, and volume %s is not in the group. For a group without "
			    "a name, "
			    "join the volumes with commas: %s,%s",
			    cli->args[0], cli->args[0], cli->args[0], cli->args[1]);
	answer_free(&a);
}

int snapshot_create_group(struct cli *cli)
{
	struct js *body = js_object(), *volumes = js_array();
	const bool has_name = cli->arg_count > 1 && !strchr(cli->args[0], ',');
	body_set_id_and_name(cli, body, has_name ? cli->args[0] : NULL);
	for (int i = has_name; i < cli->arg_count; i++) {
		char *list = mem_strdup(cli->args[i]), *rest;
		for (char *ref = strtok_r(list, ", ", &rest); ref; ref = strtok_r(NULL, ", ", &rest))
			js_push_text(volumes, ref);
		free(list);
	}
	js_set(body, "volumes", volumes);
	struct answer a = daemon_ask(cli, "POST", mem_strdup("/v1/snapshot-groups"), body);
	size_t count = js_length(js_get(a.body, "snapshots"));
	made_up_name_show(cli);
	if (has_name)
		name_of_volume_warn(cli, a.body);
	if (answer_is_repeat(cli, &a))
		show_done(cli, &a,
			  "group snapshot %s of %zu volume%s created, by an earlier request with this id",
			  js_path_text(a.body, "name"), count, count == 1 ? "" : "s");
	else
		show_done(cli, &a,
			  "group snapshot %s of %zu volume%s created, writes paused for at most %llu us",
			  js_path_text(a.body, "name"), count, count == 1 ? "" : "s",
			  (unsigned long long)js_path_u64(a.body, "pause_us"));
	return answer_done(&a);
}

int snapshot_list_groups(struct cli *cli)
{
	static const struct column columns[] = {{"NAME", "name", COLUMN_TEXT},
						{"STATE", "state", COLUMN_TEXT},
						{"CREATED", "created", COLUMN_TIME},
						{"VOLUMES", "label", COLUMN_TEXT}};
	struct answer a = daemon_get(cli, "/v1/snapshot-groups", "", "");
	const struct js *groups = js_get(a.body, "groups");
	for (size_t i = 0; i < js_length(groups); i++) {
		const struct js *snapshots = js_get(js_at(groups, i), "snapshots");
		struct text label = {0};
		for (size_t k = 0; k < js_length(snapshots); k++) {
			const char *volume = js_text(js_get(js_at(snapshots, k), "volume"));
			text_printf(&label, "%s%s", k ? "," : "", volume ? volume : "(gone)");
		}
		js_set_text(js_at(groups, i), "label", text_get(&label));
		text_free(&label);
	}
	show_list(cli, &a, "groups", columns, ARRAY_COUNT(columns));
	return answer_done(&a);
}

int snapshot_delete_group(struct cli *cli)
{
	char id[UUID_TEXT_LEN + 1];
	struct answer found;
	daemon_resolve(cli, "/v1/snapshot-groups/", cli->args[0], id, &found);
	if (!confirm_on_terminal(
		    cli, "Delete group snapshot %s, with its %zu snapshots? This cannot be undone.",
		    js_path_text(found.body, "name"), js_length(js_get(found.body, "snapshots")))) {
		answer_free(&found);
		return EXIT_FAILED;
	}
	struct answer a = daemon_ask(
		cli, "DELETE",
		target_of("/v1/snapshot-groups/", id, cli->values[OPT_IN_USE] ? "?force=true" : ""), NULL);
	show_done(cli, &a, "group snapshot %s deleted", js_path_text(found.body, "name"));
	answer_free(&found);
	return answer_done(&a);
}
