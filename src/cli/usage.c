/* usage.c: see usage.h. */
#include "usage.h"

#include <stdio.h>

#define VOLUMES_A_REQUEST 100u
#define LIST_S		  2    /* after which a list sends no further request */
#define LIST_REPLY_MS	  4000 /* a disk that hangs must not stop a list */

/* Asks about the volumes of the snapshots from *next on that lack an exact figure. Returns how many are still being counted. */
static size_t frees_ask(struct cli *cli, const struct js *snapshots, size_t *next, const struct js *by_id)
{
	struct text target = {0};
	struct answer a = {0};
	const char *last = "";
	size_t counting = 0;
	for (unsigned count = 0; *next < js_length(snapshots); ++*next) {
		const struct js *s = js_at(snapshots, *next);
		const char *volume = js_path_text(s, "volume_id");
		if (js_true(js_get(s, "frees_is_exact")) || strcmp(volume, last) == 0)
			continue;
		if (count == VOLUMES_A_REQUEST)
			break;
		text_printf(&target, "%s%s", count++ ? "," : "/v1/snapshot-space?volumes=", volume);
		last = volume;
	}
	if (target.len_bytes)
		client_call(cli->client, "GET", text_get(&target), NULL, CLIENT_ONCE, &a);
	const struct js *told = js_get(a.body, "snapshots");
	for (size_t i = 0; i < js_length(told); i++) {
		const struct js *one = js_at(told, i);
		const bool is_exact = js_true(js_get(one, "frees_is_exact"));
		struct js *s = js_get(by_id, js_path_text(one, "id"));
		uint64_t bytes;
		if (!s || js_true(js_get(s, "frees_is_exact")))
			continue;
		if (js_u64(js_get(one, "frees_bytes"), &bytes))
			js_set_u64(s, "frees_bytes", bytes);
		js_set_bool(s, "frees_is_exact", is_exact);
		counting += !is_exact;
	}
	answer_free(&a);
	text_free(&target);
	return counting;
}

bool snapshots_frees_add(struct cli *cli, const struct js *snapshots)
{
	const bool waits = cli->values[OPT_WAIT_COUNT];
	const time_t until_s = clock_s() + LIST_S;
	struct js *by_id = js_object();
	size_t next, counting;
	for (size_t i = 0; i < js_length(snapshots); i++) {
		struct js *s = js_at(snapshots, i);
		js_set(s, "frees_bytes", js_null());
		js_set_bool(s, "frees_is_exact", false);
		js_set_also(by_id, js_path_text(s, "id"), s);
	}
	client_time_limit_set(cli->client, waits ? 0 : LIST_REPLY_MS);
	do {
		for (next = counting = 0;
		     next < js_length(snapshots) && (waits || !next || clock_s() < until_s);)
			counting += frees_ask(cli, snapshots, &next, by_id);
	} while (waits && counting);
	client_time_limit_set(cli->client, 0);
	js_free(by_id);
	for (size_t i = 0; waits && i < js_length(snapshots); i++) {
		const struct js *s = js_at(snapshots, i);
		if (js_true(js_get(s, "frees_is_exact")))
			continue;
		show_warning(cli, "some snapshots could not be counted; try 'oxbow snapshot usage %s@%s'",
			     js_path_text(s, "volume"), js_path_text(s, "name"));
		break;
	}
	return !counting && next == js_length(snapshots);
}

int snapshot_range_usage(struct cli *cli)
{
	static const struct column columns[] = {{"Volume", "volume", COLUMN_TEXT},
						{"Snapshots", "snapshot_count", COLUMN_COUNT},
						{"Deleting them frees", "frees_bytes", COLUMN_SIZE}};
	char *first, *volume = split_at(cli->args[0], &first);
	char *last, *other = split_at(cli->args[1], &last);
	if (!first || (last && *other && strcmp(other, volume) != 0))
		fail(EXIT_USAGE, "oxbow snapshot usage VOLUME@FIRST LAST",
		     "give two snapshots of one volume");
	struct answer a = daemon_get(cli, "/v1/volumes/", volume, "");
	const uint64_t size_bytes = js_path_u64(a.body, "size_bytes");
	uint64_t offset_bytes = 0, bytes = 0;
	do {
		struct text query = {0};
		if (offset_bytes)
			bar_draw(cli, volume, offset_bytes, u64_max(size_bytes, offset_bytes));
		text_printf(&query,
			    "/snapshot-space?offset_bytes=%llu&first=", (unsigned long long)offset_bytes);
		target_add(&query, first);
		text_add(&query, "&last=");
		target_add(&query, last ? last : other);
		answer_free(&a);
		a = daemon_get(cli, "/v1/volumes/", volume, text_get(&query));
		text_free(&query);
		bytes += js_path_u64(a.body, "frees_bytes");
	} while (js_u64(js_get(a.body, "next_offset_bytes"), &offset_bytes));
	bar_clear(cli);
	js_set_u64(a.body, "frees_bytes", bytes);
	answer_reprint(&a);
	show_details(cli, &a, columns, ARRAY_COUNT(columns));
	free(volume);
	free(other);
	return answer_done(&a);
}

int snapshot_cap(struct cli *cli)
{
	const char *count = cli->values[OPT_CAP_COUNT], *size = cli->values[OPT_CAP_SIZE];
	const bool removes = cli->values[OPT_NONE];
	if ((count || size) == removes)
		fail(EXIT_USAGE, "for example --count 48 --size 200G, or --none to remove the cap",
		     "give either a cap or --none");
	reach_other_nodes(cli);
	struct js *body = js_object();
	if (count || removes)
		js_set_u64(body, "max_count", count ? number_value(count, "--count", INT64_MAX) : 0);
	if (size || removes)
		js_set_u64(body, "max_bytes",
			   size ? quantity_value(cli, size, "--size",
						 (struct quantity_form){QUANTITY_SIZE, 0, INT64_MAX})
				: 0);
	struct answer a =
		daemon_ask(cli, "PATCH", target_of("/v1/volumes/", cli->args[0], "/snapshot-cap"), body);
	const uint64_t max_count = js_path_u64(a.body, "snapshot_cap.max_count");
	struct text cap = {0};
	if (max_count)
		text_printf(&cap, "%llu snapshot%s", (unsigned long long)max_count,
			    max_count == 1 ? "" : "s");
	if (js_path_u64(a.body, "snapshot_cap.max_bytes"))
		text_printf(&cap, "%s%s of changes", max_count ? " or " : "",
			    answer_size(&a, "snapshot_cap.max_bytes"));
	show_done(cli, &a, "volume %s: %s%s", js_path_text(a.body, "name"),
		  cap.len_bytes ? "new snapshots are refused at " : "no snapshot cap", text_get(&cap));
	text_free(&cap);
	return answer_done(&a);
}

int pool_usage(struct cli *cli)
{
	static const struct column columns[] = {{"VOLUME", "name", COLUMN_TEXT},
						{"KIND", "kind", COLUMN_TEXT},
						{"USED", "used_bytes", COLUMN_SIZE},
						{"HEAD", "head_bytes", COLUMN_SIZE},
						{"SNAPSHOTS", "snapshot_bytes", COLUMN_SIZE},
						{"RECOVERY", "recovery_bytes", COLUMN_SIZE},
						{"FOR CLONES", "for_clones_bytes", COLUMN_SIZE},
						{"DELETING", "deleting_bytes", COLUMN_SIZE}};
	static const struct column totals[] = {{"Volumes", "volume_bytes", COLUMN_SIZE},
					       {"Being written or freed", "pending_bytes", COLUMN_SIZE},
					       {"Metadata", "metadata_bytes", COLUMN_SIZE},
					       {"Journal", "journal_bytes", COLUMN_SIZE},
					       {"Free", "free_bytes", COLUMN_SIZE},
					       {"Lacking in the file system", "unbacked_bytes", COLUMN_SIZE},
					       {"Size", "total_bytes", COLUMN_SIZE}};
	struct answer a = daemon_get(cli, "/v1/pools/", cli->args[0], "/usage");
	const struct js *volumes = js_get(a.body, "volumes");
	for (size_t i = 0; i < js_length(volumes); i++) {
		struct js *v = js_at(volumes, i);
		if (!*js_path_text(v, "name"))
			js_set_text(v, "name", js_text(js_get(v, "id")));
	}
	show_list(cli, &a, "volumes", columns, ARRAY_COUNT(columns));
	if (!js_path_u64(a.body, "unbacked_bytes"))
		js_set(a.body, "unbacked_bytes", js_null());
	if (!cli->json && !cli->quiet) {
		printf("\n");
		show_details(cli, &a, totals, ARRAY_COUNT(totals));
	}
	return answer_done(&a);
}
