/*
 * oxbow_attach_on.c: a volume that the host of a node is to have as a disk, said from anywhere: `oxbow attach VOLUME --on NODE`. It is on record then, and
 * done by that host (oxbow_keep.c). These verbs wait for it, and say what it waits for; whoever goes away earlier takes nothing back.
 */
#include "cli/oxbow_verbs.h"
#include "host/attach/attach.h"

#include <stdio.h>
#include <unistd.h>

#define WAIT_S	60
#define LOOKS_S 5 /* a second */

struct place {
	char volume_id[UUID_TEXT_LEN + 1], node_id[UUID_TEXT_LEN + 1];
};

static void place_take(const struct js *attachment, struct place *out)
{
	snprintf(out->volume_id, sizeof(out->volume_id), "%s", js_path_text(attachment, "volume_id"));
	snprintf(out->node_id, sizeof(out->node_id), "%s", js_path_text(attachment, "node_id"));
}

/* Of that volume, on the node of that name or uuid, which `all` owns; NULL: none. */
static const struct js *attachment_find(struct cli *cli, const char *volume, const char *node,
					struct answer *all)
{
	*all = daemon_get(cli, "/v1/attachments?volume=", volume, "");
	const struct js *list = js_get(all->body, "attachments");
	for (size_t i = 0; i < js_length(list); i++) {
		const struct js *one = js_at(list, i);
		if (strcmp(js_path_text(one, "node_id"), node) == 0 ||
		    strcmp(js_path_text(one, "node"), node) == 0)
			return one;
	}
	return NULL;
}

/* What it waits for, whenever that is something else. */
static void note(const struct cli *cli, const struct js *one, char said[512])
{
	const char *message = js_path_text(one, "conditions.0.message"),
		   *hint = js_path_text(one, "conditions.0.hint");
	if (strcmp(said, message) == 0)
		return;
	snprintf(said, 512, "%s", message);
	if (*message)
		show_remark(cli, "oxbow: waiting: %s%s%s", message, *hint ? "; " : "", hint);
}

static bool is_done(const struct js *one, bool is_wanted)
{
	if (is_wanted)
		return js_true(js_get(one, "is_attached"));
	struct text owners = {0};
	text_printf(&owners, ", %s, ", js_path_text(one, "owners"));
	bool is_kept = strstr(text_get(&owners), ", " ATTACH_KEEPER_OWNER ", ") != NULL;
	text_free(&owners);
	return !is_kept;
}

static void show_link(const struct cli *cli, const struct js *one)
{
	char *text = cli->json ? js_print(one, false) : NULL;
	if (cli->json || !cli->quiet)
		printf("%s\n", text ? text : js_path_text(one, "link"));
	free(text);
}

/* Until its host has done it. */
static void host_wait(struct cli *cli, const struct place *place, bool is_wanted)
{
	char said[512] = "";
	for (int looks = 0; looks < WAIT_S * LOOKS_S; looks++) {
		struct answer all;
		const struct js *one = attachment_find(cli, place->volume_id, place->node_id, &all);
		bool done = is_done(one, is_wanted);
		if (done && is_wanted)
			show_link(cli, one);
		else if (!done)
			note(cli, one, said);
		answer_free(&all);
		if (done)
			return;
		usleep(1000 * 1000 / LOOKS_S);
	}
	fail(EXIT_FAILED, "see 'oxbow attachment list --all'",
	     "not %s within %d s, but the request is stored and will be retried%s%s",
	     is_wanted ? "attached" : "detached", WAIT_S, *said ? "; waiting: " : "", said);
}

static char *target(const struct cli *cli)
{
	struct text t = {0};
	text_add(&t, "/v1/attachments/");
	target_add(&t, cli->args[0]);
	text_add(&t, "/");
	target_add(&t, cli->values[OPT_ON]);
	return t.data;
}

int attach_on(struct cli *cli)
{
	struct place place;
	struct js *body = cli->values[OPT_EXCLUSIVE] ? js_object() : NULL;
	if (body)
		js_set_bool(body, "exclusive", true);
	struct answer a = daemon_ask(cli, "PUT", target(cli), body);
	place_take(a.body, &place);
	host_wait(cli, &place, true);
	return answer_done(&a);
}

int detach_on(struct cli *cli)
{
	const char *volume = cli->args[0], *node = cli->values[OPT_ON];
	struct place place;
	struct answer all;
	const struct js *one = attachment_find(cli, volume, node, &all);
	bool is_away = strcmp(js_path_text(one, "conditions.0.reason"), "NodeAway") == 0, is_there = one;
	place_take(one, &place);
	answer_free(&all);
	struct answer a = daemon_ask(cli, "DELETE", target(cli), NULL);
	if (is_there && !is_away)
		host_wait(cli, &place, false);
	show_done(cli, &a,
		  is_away ? "%s will be detached when node %s is back" : "%s is detached from node %s",
		  volume, node);
	return answer_done(&a);
}

int attachment_list_all(struct cli *cli)
{
	static const struct column columns[] = {{"VOLUME", "volume", COLUMN_TEXT},
						{"NODE", "node", COLUMN_TEXT},
						{"REQUESTED", "is_wanted", COLUMN_YES},
						{"ATTACHED", "is_attached", COLUMN_YES},
						{"LINK", "link", COLUMN_TEXT},
						{"DEVICE", "device", COLUMN_TEXT},
						{"BY", "by", COLUMN_TEXT},
						{"OWNERS", "owners", COLUMN_TEXT},
						{"WAITING FOR", "conditions.0.message", COLUMN_TEXT}};
	struct answer a = daemon_get(cli, "/v1/attachments", "", "");
	show_list(cli, &a, "attachments", columns, ARRAY_COUNT(columns));
	return answer_done(&a);
}
