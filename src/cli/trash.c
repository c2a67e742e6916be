/* trash.c: see trash.h. */
#include "trash.h"

#include <stdio.h>
#include <unistd.h>

#define NAMED_MAX 3u

/* A repeat makes no new entry, and the first one may be gone. */
static bool is_revert_known_lost(struct cli *cli, const char *name)
{
	struct answer a = daemon_get_any(cli, "/v1/trash?volume=", name, "");
	const bool is_lost = a.status == 200 && !js_length(js_get(a.body, "left_out")) &&
			     !js_find(js_get(a.body, "entries"), "cause", "revert");
	answer_free(&a);
	return is_lost;
}

bool goes_to_trash(struct cli *cli)
{
	struct answer a;
	if (cli->values[OPT_PURGE])
		return false;
	client_call(cli->client, "GET", "/v1/cluster/settings", NULL, CLIENT_ONCE, &a);
	const bool has_trash = js_true(js_get(a.body, "has_trash"));
	answer_free(&a);
	return has_trash;
}

void revert_entries_warn(struct cli *cli, const char *id, const char *name)
{
	struct answer a = daemon_get_any(cli, "/v1/trash?volume=", id, "");
	const struct js *entries = js_get(a.body, "entries");
	for (size_t i = 0; i < js_length(entries); i++)
		show_warning(cli,
			     "the trash still has an earlier content of %s. To delete that too: oxbow trash "
			     "purge %s",
			     name, js_path_text(js_at(entries, i), "id"));
	answer_free(&a);
}

bool undo_confirm(struct cli *cli, const char *id, const char *name)
{
	struct answer a = daemon_get_any(cli, "/v1/trash?volume=", id, "");
	const char *when = time_show(js_get(js_find(js_get(a.body, "entries"), "cause", "revert"), "deleted"),
				     COLUMN_TIME);
	const bool is_agreed =
		confirm(cli, "Undo the latest revert of %s%s%s, and discard everything written since?", name,
			*when ? ", made at " : "", when);
	answer_free(&a);
	return is_agreed;
}

void undelete_tell(struct cli *cli, const char *name)
{
	if (!cli->json && !cli->quiet)
		printf("To get it back, unless its pools need the space: oxbow volume undelete %s\n", name);
}

void revert_undo_tell(struct cli *cli, const char *name, const struct js *reverted)
{
	const char *entry = js_path_text(reverted, "undo_entry_id"); /* none if there is no trash */
	if (cli->json || cli->quiet)
		return;
	if (is_revert_known_lost(cli, *entry ? entry : name)) {
		show_warning(cli, "this revert cannot be undone: what it discarded is not in the trash");
		return;
	}
	/* Scripts may read this line. On a terminal, one way back is enough. */
	if (!cli->values[OPT_UNDO] && (!*entry || !isatty(STDOUT_FILENO)))
		printf("To get its previous content, unless its pools need the space: oxbow volume undelete "
		       "%s NEW\n",
		       name);
	if (*entry)
		show_remark(cli,
			    "To undo this, unless its pools need the space: oxbow volume revert %s --undo",
			    name);
}

static void pools_add(struct text *t, const struct js *entry)
{
	const struct js *pools = js_get(entry, "pools");
	for (size_t i = 0; i < js_length(pools); i++)
		text_printf(t, "%s%s/%s", i ? "," : "", js_path_text(js_at(pools, i), "node"),
			    js_path_text(js_at(pools, i), "pool"));
}

static struct answer entries_get(struct cli *cli)
{
	struct answer a = cli->arg_count ? daemon_get(cli, "/v1/trash?volume=", cli->args[0], "")
					 : daemon_get(cli, "/v1/trash", "", "");
	if (cli->arg_count && !js_length(js_get(a.body, "entries"))) {
		/* An entry has the name from the time of its revert. */
		struct answer live = daemon_get_any(cli, "/v1/volumes/", cli->args[0], "");
		if (live.status == 200) {
			answer_free(&a);
			a = daemon_get(cli, "/v1/trash?volume=", js_path_text(live.body, "id"), "");
		}
		answer_free(&live);
	}
	const struct js *left_out = js_get(a.body, "left_out");
	for (size_t i = 0; i < js_length(left_out); i++)
		show_warning(cli, "the trash of %s cannot be read", js_text(js_at(left_out, i)));
	return a;
}

int trash_list_run(struct cli *cli)
{
	static const struct column columns[] = {
		{"ID", "id", COLUMN_TEXT},	     {"VOLUME", "name", COLUMN_TEXT},
		{"CAUSE", "cause", COLUMN_TEXT},     {"SIZE", "size_bytes", COLUMN_SIZE},
		{"USED", "used_bytes", COLUMN_SIZE}, {"SNAPSHOTS", "snapshot_count", COLUMN_COUNT},
		{"DELETED", "deleted", COLUMN_TIME}, {"EXPIRES", "expires", COLUMN_TIME},
		{"POOLS", "places", COLUMN_TEXT},    {"CLAIM", "claim", COLUMN_TEXT}};
	struct answer a = entries_get(cli);
	const struct js *entries = js_get(a.body, "entries");
	for (size_t i = 0; i < js_length(entries); i++)
		cell_set(js_at(entries, i), "places", pools_add);
	show_rows(cli, &a, "entries", columns, ARRAY_COUNT(columns));
	return answer_done(&a);
}

/* The nodes' clocks may differ, so which of several is the latest is for the user to say. */
static const struct js *entry_find(struct cli *cli, bool means_deletion, struct answer *found)
{
	*found = entries_get(cli);
	const struct js *entries = js_get(found->body, "entries");
	if (!js_length(entries) && js_length(js_get(found->body, "left_out")))
		fail(EXIT_FAILED, "try again when those nodes and pools are back",
		     "\"%s\" is not in the trash of the pools that can be read", cli->args[0]);
	if (!js_length(entries))
		fail(EXIT_FAILED,
		     "see 'oxbow trash list'; 'oxbow cluster settings' says for how long it keeps volumes",
		     "\"%s\" is not in the trash", cli->args[0]);
	size_t deletions = 0;
	for (size_t i = 0; i < js_length(entries); i++)
		deletions += js_path_is(js_at(entries, i), "cause", "delete");
	if (means_deletion && deletions == 1 && !js_length(js_get(found->body, "left_out")))
		return js_find(entries, "cause", "delete");
	if (js_length(entries) > 1) {
		struct text hint = {0};
		text_printf(&hint, "give its ID from 'oxbow trash list %s':", cli->args[0]);
		for (size_t i = 0; i < js_length(entries) && i < NAMED_MAX; i++) {
			const struct js *e = js_at(entries, i);
			text_printf(&hint, "%s %s is from a %s at %s", i ? ";" : "", js_path_text(e, "id"),
				    js_path_is(e, "cause", "revert") ? "revert" : "deletion",
				    time_show(js_get(e, "deleted"), COLUMN_TIME));
		}
		if (!deletions)
			text_printf(&hint, ". To undo a revert in place: oxbow volume revert %s --undo",
				    cli->args[0]);
		fail(EXIT_FAILED, text_get(&hint), "\"%s\" is in the trash %zu times", cli->args[0],
		     js_length(entries));
	}
	return js_at(entries, 0);
}

int trash_purge_run(struct cli *cli)
{
	struct answer found;
	const struct js *entry = entry_find(cli, false, &found);
	if (!confirm(cli, "Purge %s from the trash? This cannot be undone.", js_path_text(entry, "name"))) {
		answer_free(&found);
		return EXIT_FAILED;
	}
	struct answer a =
		daemon_ask(cli, "DELETE", target_of("/v1/trash/", js_path_text(entry, "id"), ""), NULL);
	show_done(cli, &a, "%s purged from the trash", js_path_text(entry, "name"));
	answer_free(&found);
	return answer_done(&a);
}

int volume_undelete(struct cli *cli)
{
	struct answer found;
	/* Without a new name, the deleted volume is meant, and not what its reverts discarded. */
	const struct js *entry = entry_find(cli, cli->arg_count == 1, &found);
	struct js *body = js_object();
	if (cli->arg_count > 1)
		js_set_text(body, "name", cli->args[1]);
	struct answer a = daemon_ask(cli, "POST",
				     target_of("/v1/trash/", js_path_text(entry, "id"), "/undelete"), body);
	const bool has_old_id = js_path_is(a.body, "id", js_path_text(entry, "volume_id"));
	show_done(cli, &a, "volume %s undeleted%s%s", js_path_text(a.body, "name"),
		  has_old_id ? "" : ", with the new id ", has_old_id ? "" : js_path_text(a.body, "id"));
	if (js_path_is(entry, "cause", "revert"))
		show_remark(cli, "It is a clone, so its USED leaves out the data that it shares with the "
				 "reverted volume.");
	answer_free(&found);
	return answer_done(&a);
}

static int protection_set(struct cli *cli, bool is_on)
{
	reach_other_nodes(cli);
	struct js *body = js_object();
	js_set(body, "labels", js_object());
	js_set_text(js_get(body, "labels"), "deletion/protected", is_on ? "true" : NULL);
	struct answer a = daemon_ask(cli, "PATCH", target_of("/v1/volumes/", cli->args[0], "/labels"), body);
	show_done(cli, &a, "volume %s is %s from deletion", js_path_text(a.body, "name"),
		  is_on ? "protected" : "no longer protected");
	return answer_done(&a);
}

int volume_protect(struct cli *cli)
{
	return protection_set(cli, true);
}

int volume_unprotect(struct cli *cli)
{
	return protection_set(cli, false);
}
