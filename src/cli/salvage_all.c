/* salvage_all.c: oxbow volume salvage --all: salvages each volume whose status names a replica for that, on a running primary. */
#include "oxbow_verbs.h"

#include <stdio.h>
#include <unistd.h>

#define SETTLE_S 45 /* for fail-overs, and for new primaries to find out what they lack */
#define POLL_US	 500000u

static bool is_down(const struct js *volume)
{
	return js_is_object(js_get(volume, "mirror")) && !js_path_is(volume, "status.reason", "Deleting") &&
	       (js_path_is(volume, "health", "unavailable") || js_path_is(volume, "health", "faulted") ||
		js_path_is(volume, "health", "unknown"));
}

static bool lacks_minimum(const struct js *volume)
{
	return js_path_is(volume, "status.reason", "BelowMinInSync");
}

/* One that a person has set stays. */
static bool can_suspend_minimum(const struct js *volume)
{
	return !js_true(js_path(volume, "mirror.has_chosen_minimum")) &&
	       js_path_u64(volume, "mirror.min_in_sync") > 1;
}

static bool is_undecided(const struct js *volume)
{
	return is_down(volume) && !js_path(volume, "status.salvage") &&
	       (js_path_is(volume, "health", "unknown") ||
		js_path_is(volume, "status.next.action", "fail-over") ||
		js_path_is(volume, "status.reason", "Starting") ||
		(lacks_minimum(volume) && js_path_u64(volume, "mirror.min_in_sync") <= 1) ||
		!js_true(js_path(volume, "status.needs_attention")));
}

/* Returns whether it has warned. */
static bool metastore_warn(struct cli *cli)
{
	struct answer stats = daemon_get(cli, "/v1/stats", "", "");
	const bool is_away = js_true(js_get(stats.body, "metastore_is_away"));
	answer_free(&stats);
	if (is_away)
		show_warning(cli, "the metastore is unreachable, and a salvage needs it. If most of etcd's "
				  "voters are lost for good, run 'oxbow cluster recover' first");
	return is_away;
}

/* All volumes, once it is clear which of them need a salvage. */
static struct answer volumes_await(struct cli *cli)
{
	const time_t until_s = clock_s() + SETTLE_S;
	bool has_warned = false;
	for (bool is_first = true;; is_first = false) {
		has_warned = has_warned || metastore_warn(cli);
		struct answer a = daemon_get(cli, "/v1/volumes?all=true", "", "");
		const struct js *volumes = js_get(a.body, "volumes");
		bool must_wait = false;
		if (js_true(js_get(a.body, "lacks_records")))
			fail_lacking_records();
		for (size_t i = 0; i < js_length(volumes); i++)
			must_wait |= is_undecided(js_at(volumes, i));
		if (!must_wait || clock_s() >= until_s)
			return a;
		if (is_first)
			show_remark(cli, "Waiting for volumes that may recover by themselves.");
		answer_free(&a);
		usleep(POLL_US);
	}
}

/* Takes `body`. A refusal becomes the row's result. */
static bool change(struct cli *cli, struct js *row, const char *method, const char *route, struct js *body)
{
	struct answer a;
	char *target = target_of("/v1/volumes/", js_path_text(row, "id"), route);
	client_call(cli->client, method, target, body, CLIENT_RESEND, &a);
	if (!a.status)
		fail_answer(cli, &a);
	const bool is_done = a.status / 100 == 2;
	if (!is_done) {
		js_set_text(row, "state", "failed");
		js_set_text(row, "note", js_path_text(a.body, "message"));
	}
	answer_free(&a);
	js_free(body);
	free(target);
	return is_done;
}

static void row_fill(struct js *row, const struct js *volume)
{
	const struct js *salvage = js_path(volume, "status.salvage");
	js_set_text(row, "state",
		    salvage						   ? "needs-salvage"
		    : lacks_minimum(volume) && can_suspend_minimum(volume) ? "below-minimum"
		    : is_down(volume)					   ? "unavailable"
									   : "recovered");
	js_set_text(row, "pool", js_path_text(salvage, "pool"));
	js_set_text(row, "note",
		    !salvage ? js_path_text(volume, "status.message")
		    : js_true(js_get(salvage, "was_in_sync"))
			    ? "the replica was in sync, but may lack the last writes"
			    : "the replica lacks all writes since it was last in sync");
}

static void row_salvage(struct cli *cli, struct js *row, const struct js *volume)
{
	struct js *body = js_object();
	js_set_text(body, "pool", js_path_text(row, "pool"));
	js_set_bool(body, "accept_loss", true);
	if (cli->values[OPT_FORCE_SALVAGE])
		js_set_bool(body, "force", true);
	if (!change(cli, row, "POST", "/salvage", body))
		return;
	js_set_text(row, "state", "salvaged");
	if (js_path_u64(volume, "mirror.min_in_sync") > 1)
		show_warning(cli,
			     "writes wait until other replicas are rebuilt. To write now: oxbow volume set "
			     "%s --min-in-sync 1",
			     js_path_text(row, "name"));
}

int volume_salvage_all(struct cli *cli)
{
	static const struct column columns[] = {{"VOLUME", "name", COLUMN_TEXT},
						{"STATE", "state", COLUMN_TEXT},
						{"REPLICA", "pool", COLUMN_TEXT},
						{"NOTE", "note", COLUMN_TEXT}};
	const bool accepts = cli->values[OPT_ACCEPT_LOSS];
	struct answer all = volumes_await(cli);
	struct js *rows = js_array();
	bool has_changed = false, is_any_left = false;
	for (size_t i = 0; i < js_length(js_get(all.body, "volumes")); i++) {
		const struct js *volume = js_at(js_get(all.body, "volumes"), i);
		if (!is_down(volume))
			continue;
		struct js *row = js_object();
		js_set_text(row, "id", js_path_text(volume, "id"));
		js_set_text(row, "name", js_path_text(volume, "name"));
		row_fill(row, volume);
		js_push(rows, row);
		if (accepts && js_true(js_path(volume, "status.salvage.needs_move"))) {
			struct js *body = js_object();
			js_set_text(body, "node", js_path_text(volume, "status.salvage.node"));
			js_set_bool(row, "was_moved", change(cli, row, "POST", "/move", body));
			has_changed = true;
		}
		if (accepts && can_suspend_minimum(volume) &&
		    (js_path_is(row, "state", "needs-salvage") ||
		     js_path_is(row, "state", "below-minimum"))) {
			struct js *body = js_object();
			js_set_bool(body, "suspend_minimum", true);
			if (change(cli, row, "PATCH", "/wish", body))
				show_warning(
					cli,
					"%s has no minimum of in-sync replicas until two are in sync again",
					js_path_text(row, "name"));
			has_changed = true;
		}
	}
	if (has_changed) {
		answer_free(&all);
		all = volumes_await(cli);
	}
	for (size_t i = 0; i < js_length(rows); i++) {
		struct js *row = js_at(rows, i);
		const struct js *volume = js_find(js_get(all.body, "volumes"), "id", js_path_text(row, "id"));
		if (volume && !js_path_is(row, "state", "failed"))
			row_fill(row, volume);
		if (accepts && js_path_is(row, "state", "needs-salvage"))
			row_salvage(cli, row, volume);
		if (js_true(js_get(row, "was_moved"))) /* nobody has asked for that node */
			change(cli, row, "DELETE", "/pin", NULL);
		is_any_left |=
			!js_path_is(row, "state", "salvaged") && !js_path_is(row, "state", "recovered");
	}
	js_set(all.body, "volumes", rows);
	answer_reprint(&all);
	if (js_length(rows))
		show_list(cli, &all, "volumes", columns, ARRAY_COUNT(columns));
	else
		show_done(cli, &all, "no volume needs a salvage");
	if (!accepts && (js_find(rows, "state", "needs-salvage") || js_find(rows, "state", "below-minimum")))
		show_remark(cli, "Nothing was done. If the missing nodes are off for good, repeat the "
				 "command with --accept-loss.");
	if (js_find(rows, "state", "salvaged"))
		show_remark(cli, "Attach the salvaged volumes again, and check the data in them.");
	if (js_find(rows, "state", "unavailable") || js_find(rows, "state", "failed"))
		show_remark(
			cli,
			"hint: 'oxbow volume why VOLUME' says what helps the volumes that stay unavailable");
	answer_free(&all);
	return is_any_left ? EXIT_FAILED : EXIT_DONE;
}
