/* cluster_rebalance.c: `oxbow cluster rebalance`. */
#include "oxbow_verbs.h"

#include "base/size.h"

#include <stdio.h>
#include <unistd.h>

#define ROUTE	"/v1/cluster/rebalance"
#define POLL_US (500 * 1000)

static unsigned long long number_of(const struct answer *a, const char *key)
{
	return js_path_u64(a->body, key);
}

static void plan_show(const struct cli *cli, const struct answer *a)
{
	static const struct column columns[] = {{"VOLUME", "volume", COLUMN_TEXT},
						{"FROM", "from", COLUMN_TEXT},
						{"TO", "to", COLUMN_TEXT},
						{"DATA", "bytes", COLUMN_SIZE}};
	char size[SIZE_TEXT_MAX];
	const size_t count = js_length(js_get(a->body, "moves"));
	if (count || cli->json)
		show_list(cli, a, "moves", columns, ARRAY_COUNT(columns));
	if (cli->json || cli->quiet)
		return;
	printf("%sThe fullest and the emptiest pool differ by %llu percentage point%s", count ? "\n" : "",
	       number_of(a, "spread_percent"), number_of(a, "spread_percent") == 1 ? "" : "s");
	if (count)
		printf("; after %s%zu move%s of %s, by %llu.\n",
		       js_true(js_get(a->body, "has_more")) ? "the first " : "", count, count == 1 ? "" : "s",
		       size_format(number_of(a, "moved_bytes"), size),
		       number_of(a, "planned_spread_percent"));
	else
		printf(". No replica that may move would narrow that.\n");
	if (number_of(a, "planned_provisioned_spread_percent") != number_of(a, "provisioned_spread_percent"))
		printf("In provisioned size they differ by %llu points, and afterwards by %llu.\n",
		       number_of(a, "provisioned_spread_percent"),
		       number_of(a, "planned_provisioned_spread_percent"));
	if (*js_path_text(a->body, "waits_for"))
		printf("Rebalancing waits, and the plan may change: %s.\n",
		       js_path_text(a->body, "waits_for"));
}

static int dry_run(struct cli *cli)
{
	struct answer a = daemon_get(cli, ROUTE, "", "");
	plan_show(cli, &a);
	if (js_true(js_get(a.body, "is_requested")))
		show_remark(cli, "Rebalancing was requested. To stop it: oxbow cluster rebalance --cancel");
	else if (js_true(js_get(a.body, "is_automatic")))
		show_remark(cli, "Oxbow rebalances by itself above %llu points.",
			    number_of(&a, "threshold_percent"));
	else
		show_remark(cli, "Automatic rebalancing is off.");
	return answer_done(&a);
}

/* Says each new reason to wait once. */
static int end_await(struct cli *cli)
{
	char said[400] = "";
	for (;; usleep(POLL_US)) {
		struct answer a = daemon_get(cli, ROUTE, "", "");
		const char *reason = js_path_text(a.body, "waits_for");
		if (!js_true(js_get(a.body, "is_requested"))) {
			if (js_length(js_get(a.body, "moves")))
				fail(EXIT_FAILED, "'oxbow cluster rebalance --dry-run' shows them",
				     "rebalancing has stopped, but moves are left");
			show_done(cli, &a,
				  "rebalanced: the fullest and the emptiest pool differ by %llu percentage "
				  "points",
				  number_of(&a, "spread_percent"));
			return answer_done(&a);
		}
		if (*reason && strcmp(reason, said) != 0) {
			snprintf(said, sizeof(said), "%s", reason);
			show_remark(cli, "waiting: %s", reason);
		}
		answer_free(&a);
	}
}

int cluster_rebalance(struct cli *cli)
{
	if (!!cli->values[OPT_DRY_RUN] + !!cli->values[OPT_CANCEL] + !!cli->values[OPT_WAIT] > 1)
		fail(EXIT_USAGE, "", "give only one of --dry-run, --wait and --cancel");
	if (cli->values[OPT_DRY_RUN])
		return dry_run(cli);
	if (cli->values[OPT_CANCEL]) {
		struct answer a = daemon_ask(cli, "DELETE", mem_strdup(ROUTE), NULL);
		show_done(cli, &a, "request cancelled; a move that has begun will finish");
		if (js_true(js_get(a.body, "is_automatic")))
			show_remark(
				cli,
				"hint: to stop automatic rebalancing too: oxbow cluster set --rebalance off");
		return answer_done(&a);
	}
	struct answer a = daemon_ask(cli, "POST", mem_strdup(ROUTE), js_object());
	if (!cli->values[OPT_WAIT]) {
		plan_show(cli, &a);
		if (js_length(js_get(a.body, "moves")))
			show_remark(cli, "Rebalancing has started. 'oxbow cluster rebalance --dry-run' shows "
					 "what is left.");
		return answer_done(&a);
	}
	if (!cli->json && !cli->quiet)
		plan_show(cli, &a);
	fflush(stdout);
	answer_free(&a);
	return end_await(cli);
}
