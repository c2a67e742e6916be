/* master_keys.c: `oxbow key`, and the options that encrypt a new volume. */
#include "oxbow_verbs.h"

#define ROTATE_WAIT_S 60u /* twice the time in which every node reads its keys again */
#define CALL_WAIT_S   5u

void body_set_encryption(struct cli *cli, struct js *body)
{
	if (cli->values[OPT_NO_ENCRYPT] && (cli->values[OPT_ENCRYPT] || cli->values[OPT_MASTER_KEY]))
		fail(EXIT_USAGE, "", "--no-encrypt cannot be combined with --encrypt or --master-key");
	if (cli->values[OPT_ENCRYPT] || cli->values[OPT_NO_ENCRYPT])
		js_set_bool(body, "encrypted", cli->values[OPT_ENCRYPT] != NULL);
	if (cli->values[OPT_MASTER_KEY])
		js_set_text(body, "master_key", cli->values[OPT_MASTER_KEY]);
}

static void names_join(struct text *out, const struct js *names)
{
	for (size_t i = 0; i < js_length(names); i++)
		text_printf(out, "%s%s", i ? "," : "",
			    js_text(js_at(names, i)) ? js_text(js_at(names, i)) : "?");
}

static void names_cell_set(struct js *key, const char *cell, const char *list)
{
	struct text text = {0};
	names_join(&text, js_get(key, list));
	js_set_text(key, cell, text.len_bytes ? text_get(&text) : NULL);
	text_free(&text);
}

static void keys_table(const struct cli *cli, const struct answer *a)
{
	static const struct column columns[] = {{"ID", "id", COLUMN_TEXT},
						{"NAME", "name", COLUMN_TEXT},
						{"STATE", "state", COLUMN_TEXT},
						{"VOLUMES", "volume_count", COLUMN_COUNT},
						{"NODES", "nodes_text", COLUMN_TEXT},
						{"MISSING ON", "missing_text", COLUMN_TEXT},
						{"TARGETS", "targets_text", COLUMN_TEXT}};
	const struct js *keys = js_get(a->body, "keys");
	struct text silent = {0};
	for (size_t i = 0; i < js_length(keys); i++) {
		names_cell_set(js_at(keys, i), "nodes_text", "nodes");
		names_cell_set(js_at(keys, i), "missing_text", "missing_on");
		names_cell_set(js_at(keys, i), "targets_text", "targets");
	}
	names_join(&silent, js_get(a->body, "silent_nodes"));
	if (silent.len_bytes)
		show_warning(cli, "no answer from %s, whose keys and pools were not checked",
			     text_get(&silent));
	text_free(&silent);
	if (*js_path_text(a->body, "error"))
		show_warning(cli, "%s", js_path_text(a->body, "error"));
	show_list(cli, a, "keys", columns, ARRAY_COUNT(columns));
}

int key_list(struct cli *cli)
{
	struct answer a = daemon_get(cli, "/v1/master-keys", "", "");
	keys_table(cli, &a);
	return answer_done(&a);
}

int key_rotate(struct cli *cli)
{
	const char *given = cli->values[OPT_ROTATE_WAIT];
	uint64_t left_s = given ? duration_value(given, "--timeout", 86400, NS_PER_S) : ROTATE_WAIT_S;
	struct answer a;
	for (;;) {
		uint64_t wait_s = u64_min(left_s, CALL_WAIT_S);
		a = daemon_ask(cli, "POST",
			       mem_printf("/v1/master-keys/rotate?wait=%llu", (unsigned long long)wait_s),
			       NULL);
		left_s -= wait_s;
		if (!left_s || js_true(js_get(a.body, "is_complete")))
			break;
		answer_free(&a);
	}
	keys_table(cli, &a);
	if (*js_path_text(a.body, "disagreement"))
		fail(EXIT_FAILED, "keep all keys. Put the same key first on every node, and run this again",
		     "%s", js_path_text(a.body, "disagreement"));
	const struct js *keys = js_get(a.body, "keys");
	struct text unused = {0};
	bool has_targets = false;
	for (size_t i = 0; i < js_length(keys); i++) {
		const struct js *key = js_at(keys, i);
		uint64_t count = js_path_u64(key, "volume_count");
		has_targets |= js_length(js_get(key, "targets")) > 0;
		if (count && strcmp(js_path_text(key, "state"), "current") != 0)
			fail(EXIT_FAILED,
			     "keep that key. Give every running node both keys, and bring back the nodes of "
			     "these volumes; the rotation then continues by itself",
			     "master key %s is still used by %s%s", js_path_text(key, "id"),
			     js_path_text(key, "volumes.0"), count > 1 ? " and other volumes" : "");
		if (js_length(js_get(key, "targets")) && strcmp(js_path_text(key, "state"), "current") != 0)
			fail(EXIT_FAILED,
			     "keep that key, and give every running node both keys. If it is lost, give the "
			     "target's secrets again with 'oxbow target update'",
			     "master key %s is still used by backup target %s", js_path_text(key, "id"),
			     js_path_text(key, "targets.0"));
		if (strcmp(js_path_text(key, "state"), "previous") == 0)
			text_printf(&unused, "%s%s", unused.len_bytes ? ", " : "", js_path_text(key, "id"));
	}
	if (!js_true(js_get(a.body, "is_complete")))
		fail(EXIT_FAILED, "keep all keys",
		     "some volumes or targets may not use a current master key yet");
	if (js_length(js_get(a.body, "silent_nodes")))
		show_remark(cli,
			    "The volumes that could be checked use a current key. Keep all keys, and run "
			    "this again when every node answers.");
	else
		show_remark(cli, "Every encrypted volume uses a current key. %s%s",
			    unused.len_bytes ? "These keys can be removed: "
					     : "There is no previous key to remove.",
			    text_get(&unused));
	if (has_targets && unused.len_bytes)
		show_remark(cli, "Keep a copy of each previous key while you have older metastore snapshots: "
				 "the backup targets in those need it.");
	text_free(&unused);
	return answer_done(&a);
}
