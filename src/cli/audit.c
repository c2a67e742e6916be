/* audit.c: `oxbow audit`, the cluster's record of who changed or read what. */
#include "oxbow_verbs.h"

#include <stdio.h>

#define DEFAULT_ENTRIES 100u
#define PAGE_ENTRIES	1000u

/* Appends up to `limit` entries from before that id, latest first. */
static struct answer page_get(struct cli *cli, uint64_t before, uint64_t limit, struct js *entries)
{
	struct text target = {0};
	text_printf(&target, "/v1/audit?limit=%llu&before=%llu", (unsigned long long)limit,
		    (unsigned long long)before);
	if (cli->values[OPT_AUDIT_SINCE])
		text_printf(&target, "&since_s=%llu",
			    (unsigned long long)(since_time_value(cli->values[OPT_AUDIT_SINCE]) / NS_PER_S));
	if (cli->values[OPT_AUDIT_ABOUT]) {
		text_add(&target, "&about=");
		target_add(&target, cli->values[OPT_AUDIT_ABOUT]);
	}
	if (cli->values[OPT_AUDIT_WHO]) {
		text_add(&target, "&who=");
		target_add(&target, cli->values[OPT_AUDIT_WHO]);
	}
	struct answer a = daemon_ask(cli, "GET", target.data, NULL);
	js_push_all(entries, js_get(a.body, "entries"));
	return a;
}

int audit_run(struct cli *cli)
{
	static const struct column columns[] = {
		{"TIME", "time", COLUMN_TIME},	    {"NODE", "node", COLUMN_TEXT},
		{"KIND", "kind", COLUMN_TEXT},	    {"WHO", "who", COLUMN_TEXT},
		{"STATUS", "status", COLUMN_COUNT}, {"WHAT", "what", COLUMN_TEXT}};
	const char *last = cli->values[OPT_AUDIT_LAST];
	const uint64_t wanted = last ? number_value(last, "--last", 1000000) : DEFAULT_ENTRIES;
	struct js *latest_first = js_array(), *entries = js_array();
	struct answer a = {0};
	uint64_t before = INT64_MAX;
	if (!wanted)
		fail(EXIT_USAGE, "", "--last must be at least 1");
	while (before && js_length(latest_first) < wanted) {
		answer_free(&a);
		a = page_get(cli, before, u64_min(wanted - js_length(latest_first), PAGE_ENTRIES),
			     latest_first);
		before = js_path_u64(a.body, "before");
	}
	for (size_t i = js_length(latest_first); i-- > 0;)
		js_push_also(entries, js_at(latest_first, i));
	js_free(latest_first);
	js_set(a.body, "entries", entries);
	answer_reprint(&a);
	nodes_left_out_warn(cli, a.body, "entries that only it has are missing");
	show_list(cli, &a, "entries", columns, ARRAY_COUNT(columns));
	if (before && !last)
		show_remark(cli, "These are the last %u entries; --last shows more.", DEFAULT_ENTRIES);
	return answer_done(&a);
}
