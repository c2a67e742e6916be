/* oxbow_snapshot.c: snapshots taken, listed, shown, renamed, deleted, counted. */
#include "health_output.h"
#include "usage.h"

#include "base/size.h"

#include <stdio.h>

char *split_at(const char *ref, char **snapshot)
{
	char *volume = mem_strdup(ref), *at = strchr(volume, '@');
	*snapshot = at ? at + 1 : NULL;
	if (at)
		*at = '\0';
	return volume;
}

static void name_change_tell(const struct cli *cli, const char *given, const struct answer *a)
{
	const char *stored = js_path_text(a->body, "name");
	if (js_get(a->body, "differences")) /* it was renamed, and the daemon warns of that */
		return;
	if (strcmp(given, stored) != 0)
		show_warning(cli,
			     "names cannot contain ':' or '+', so %s is stored as %s; commands accept both",
			     given, stored);
}

int snapshot_create(struct cli *cli)
{
	reach_other_nodes(cli);
	char *at, *volume = split_at(cli->args[0], &at);
	if (at && cli->arg_count > 1)
		fail(EXIT_USAGE, "oxbow snapshot create VOLUME NAME", "give exactly one snapshot name");
	struct js *body = js_object();
	const char *name = body_set_id_and_name(cli, body, cli->arg_count > 1 ? cli->args[1] : at);
	struct answer a = daemon_ask(cli, "POST", target_of("/v1/volumes/", volume, "/snapshots"), body);
	name_change_tell(cli, name, &a);
	made_up_name_show(cli);
	if (js_get(a.body, "differences"))
		show_done(cli, &a, "snapshot %s@%s already exists", js_path_text(a.body, "volume"),
			  js_path_text(a.body, "name"));
	else if (answer_is_repeat(cli, &a))
		show_done(cli, &a, "snapshot %s@%s created, by an earlier request with this id",
			  js_path_text(a.body, "volume"), js_path_text(a.body, "name"));
	else
		show_done(cli, &a, "snapshot %s@%s created, writes paused for %llu us",
			  js_path_text(a.body, "volume"), js_path_text(a.body, "name"),
			  (unsigned long long)js_path_u64(a.body, "pause_us"));
	free(volume);
	return answer_done(&a);
}

/* A list that is not whole says so. */
static void left_out_tell(const struct cli *cli, const struct js *volumes)
{
	struct text names = {0};
	for (size_t i = 0; i < js_length(volumes); i++)
		text_printf(&names, "%s%s", i ? ", " : "", js_text(js_at(volumes, i)));
	if (js_length(volumes)) {
		show_warning(cli, "cannot list the snapshots of %s", text_get(&names));
		show_remark(cli, "hint: only a replicated volume's primary knows its snapshots, and it is "
				 "unreachable; see 'oxbow node list'");
	}
	text_free(&names);
}

/* Adds the snapshots of other nodes' local volumes to the answer. Only a volume's own node knows them. */
static void other_nodes_snapshots_add(struct cli *cli, struct answer *a)
{
	struct answer here,
		all = volumes_get(cli->client, "all=true", "id,name,pool,node,snapshot_count", CLIENT_RESEND);
	client_call(cli->client, "GET", "/v1/health/report?volumes=none", NULL, CLIENT_RESEND, &here);
	const struct js *volumes = js_get(all.body, "volumes");
	for (size_t i = 0; here.status == 200 && i < js_length(volumes); i++) {
		const struct js *v = js_at(volumes, i);
		uint64_t count;
		bool is_counted = js_u64(js_get(v, "snapshot_count"), &count);
		bool is_here = strcmp(js_path_text(v, "node"), js_path_text(here.body, "node")) == 0;
		if (!*js_path_text(v, "pool") || (is_counted && (is_here || !count)))
			continue;
		struct answer one = {0};
		if (is_counted)
			one = daemon_get_all(cli,
					     target_of("/v1/volumes/", js_path_text(v, "id"), "/snapshots"));
		if (one.status == 200)
			js_push_all(js_get(a->body, "snapshots"), js_get(one.body, "snapshots"));
		else
			show_warning(cli, "cannot list the snapshots of %s/%s: the volume is unavailable",
				     js_path_text(v, "pool"), js_path_text(v, "name"));
		answer_free(&one);
	}
	left_out_remark(cli, all.body);
	answer_free(&here);
	answer_free(&all);

	answer_reprint(a);
}

int snapshot_list(struct cli *cli)
{
	static const struct column columns[] = {
		{"NAME", "name", COLUMN_TEXT},	     {"VOLUME", "label", COLUMN_TEXT},
		{"SIZE", "size_bytes", COLUMN_SIZE}, {"USED", "own_bytes", COLUMN_SIZE},
		{"CREATED", "created", COLUMN_TIME}, {"FREES", "frees", COLUMN_TEXT}};
	reach_other_nodes(cli);
	cli->reaches_other_nodes |= lists_whole_cluster(cli);
	struct answer a = cli->arg_count ? daemon_get(cli, "/v1/volumes/", cli->args[0], "/snapshots")
					 : daemon_get(cli, "/v1/snapshots", "", "");
	if (!cli->arg_count && lists_whole_cluster(cli))
		other_nodes_snapshots_add(cli, &a);
	left_out_tell(cli, js_get(a.body, "left_out"));
	const struct js *snapshots = js_get(a.body, "snapshots");
	const bool is_counted = cli->quiet || snapshots_frees_add(cli, snapshots);
	if (cli->json)
		answer_reprint(&a);
	for (size_t i = 0; i < js_length(snapshots); i++) {
		struct js *s = js_at(snapshots, i);
		const char *pool = js_path_text(s, "pool");
		struct text label = {0};
		text_printf(&label, "%s%s%s", pool, *pool ? "/" : "", js_path_text(s, "volume"));
		js_set_text(s, "label", text_get(&label));
		text_free(&label);
		char frees[SIZE_TEXT_MAX + 1] = "~";
		uint64_t bytes;
		if (js_u64(js_get(s, "frees_bytes"), &bytes)) {
			size_format(bytes, frees + !js_true(js_get(s, "frees_is_exact")));
			js_set_text(s, "frees", frees);
		}
	}
	show_list(cli, &a, "snapshots", columns, ARRAY_COUNT(columns));
	if (!is_counted)
		show_remark(cli, "Some of FREES is estimated (~) or missing. --wait counts all of it.");
	return answer_done(&a);
}

int snapshot_show(struct cli *cli)
{
	reach_other_nodes(cli);
	static const struct column columns[] = {
		{"Name", "name", COLUMN_TEXT},		 {"UUID", "id", COLUMN_TEXT},
		{"Volume", "volume", COLUMN_TEXT},	 {"Pool", "pool", COLUMN_TEXT},
		{"Size", "size_bytes", COLUMN_SIZE},	 {"Used", "own_bytes", COLUMN_SIZE},
		{"Created", "created", COLUMN_TIME},	 {"Group", "group.name", COLUMN_TEXT},
		{"Parent", "parent_id", COLUMN_TEXT},	 {"Layers based on it", "child_count", COLUMN_COUNT},
		{"Clients", "open_count", COLUMN_COUNT}, {"NVMe subsystem", "nqn", COLUMN_TEXT}};
	struct answer a = daemon_get(cli, "/v1/snapshots/", cli->args[0], "");
	show_details(cli, &a, columns, ARRAY_COUNT(columns));
	return answer_done(&a);
}

/* Only its primary knows a replicated volume's snapshot by its id alone. With the volume's id, every node passes the request on. Frees `found`. */
static char *snapshot_target(struct answer *found, const char *id, const char *query)
{
	char ref[2 * UUID_TEXT_LEN + 2];
	bool is_local = *js_path_text(found->body, "pool");
	snprintf(ref, sizeof(ref), "%.36s@%.36s", js_path_text(found->body, "volume_id"), id);
	answer_free(found);
	return target_of("/v1/snapshots/", is_local ? id : ref, query);
}

#define CLONES_NAMED_MAX 5u

/* What stood on the snapshot, which was deleted. An entry of the trash is a clone too, so it needs no snapshot, and keeps the data. */
static void dependents_tell(struct cli *cli, const struct js *snapshot)
{
	const char *volume = js_path_text(snapshot, "volume");
	const struct js *targets = js_get(snapshot, "backup_base_for");
	for (size_t i = 0; i < js_length(targets); i++)
		show_warning(cli,
			     "it was the base of the next backup of %s to %s, which may have to read the "
			     "whole volume",
			     volume, js_text(js_at(targets, i)));
	uint64_t child_count;
	if (cli->json || cli->quiet ||
	    (js_u64(js_get(snapshot, "child_count"), &child_count) && child_count < 2))
		return;
	struct answer all = volumes_get(cli->client, "", "name,origin_id", CLIENT_RESEND);
	struct answer trash =
		daemon_get_any(cli, "/v1/trash?volume=", js_path_text(snapshot, "volume_id"), "");
	const struct js *volumes = js_get(all.body, "volumes");
	struct text names = {0};
	size_t count = 0;
	for (size_t i = 0; i < js_length(volumes); i++)
		if (js_path_is(js_at(volumes, i), "origin_id", js_path_text(snapshot, "id")) &&
		    count++ < CLONES_NAMED_MAX)
			text_printf(&names, "%s%s", count > 1 ? ", " : "",
				    js_path_text(js_at(volumes, i), "name"));
	if (count > CLONES_NAMED_MAX)
		text_printf(&names, " and %zu more", count - CLONES_NAMED_MAX);
	if (count)
		show_remark(cli,
			    "Its clones still work, and keep its space until you flatten or delete them: %s",
			    text_get(&names));
	if (js_find(js_get(trash.body, "entries"), "cause", "revert"))
		show_remark(cli,
			    "Undoing a revert of %s does not need this snapshot, but the trash may keep its "
			    "space for that.",
			    volume);
	text_free(&names);
	answer_free(&trash);
	answer_free(&all);
}

int snapshot_delete(struct cli *cli)
{
	reach_other_nodes(cli);
	char id[UUID_TEXT_LEN + 1];
	struct answer found;
	daemon_resolve(cli, "/v1/snapshots/", cli->args[0], id, &found);
	if (!confirm_on_terminal(cli, "Delete snapshot %s@%s? This cannot be undone.",
				 js_path_text(found.body, "volume"), js_path_text(found.body, "name"))) {
		answer_free(&found);
		return EXIT_FAILED;
	}
	struct answer a;
	const bool is_replicated = !*js_path_text(found.body, "pool");
	char volume_id[UUID_TEXT_LEN + 1];
	snprintf(volume_id, sizeof(volume_id), "%s", js_path_text(found.body, "volume_id"));
	struct js *snapshot = js_copy(found.body);
	char *target = snapshot_target(&found, id, cli->values[OPT_IN_USE] ? "?force=true" : "");
	/* A request that was sent twice finds the snapshot gone. */
	if (cli->reaches_other_nodes)
		daemon_call_all(cli, "DELETE", target, NULL, &a);
	else
		client_call(cli->client, "DELETE", target, NULL, CLIENT_RESEND, &a);
	if (a.status != 204 && a.status != 404)
		fail_answer(cli, &a);
	free(target);
	dependents_tell(cli, snapshot);
	js_free(snapshot);
	cli->reaches_other_nodes |= is_replicated;
	if (cli->values[OPT_WAIT])
		job_follow(cli, id, cli->args[0]);
	if (cli->values[OPT_WAIT] && is_replicated) {
		struct answer volume = daemon_get_all(cli, target_of("/v1/volumes/", volume_id, ""));
		offline_replicas_warn(cli, volume.body, "keep the snapshot's space");
		answer_free(&volume);
	}
	show_done(cli, &a, "snapshot %s deleted", cli->args[0]);
	return answer_done(&a);
}

int snapshot_rename(struct cli *cli)
{
	reach_other_nodes(cli);
	char id[UUID_TEXT_LEN + 1];
	struct answer found;
	struct js *body = js_object();
	daemon_resolve(cli, "/v1/snapshots/", cli->args[0], id, &found);
	js_set_text(body, "name", cli->args[1]);
	struct answer a = daemon_ask(cli, "PATCH", snapshot_target(&found, id, ""), body);
	name_change_tell(cli, cli->args[1], &a);
	show_done(cli, &a, "snapshot %s renamed to %s", cli->args[0], js_path_text(a.body, "name"));
	return answer_done(&a);
}

int snapshot_usage(struct cli *cli)
{
	reach_other_nodes(cli);
	if (cli->arg_count > 1)
		return snapshot_range_usage(cli);
	static const struct column columns[] = {{"Snapshot", "name", COLUMN_TEXT},
						{"Volume", "volume", COLUMN_TEXT},
						{"Referenced", "referenced_bytes", COLUMN_SIZE},
						{"Exclusive", "exclusive_bytes", COLUMN_SIZE},
						{"Shared", "shared_bytes", COLUMN_SIZE}};
	struct answer a = daemon_get(cli, "/v1/snapshots/", cli->args[0], "/usage");
	show_details(cli, &a, columns, ARRAY_COUNT(columns));
	return answer_done(&a);
}
