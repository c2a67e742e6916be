/* pool_convert.c: `oxbow pool convert`. */
#include "health_output.h"
#include "scrubs.h"

#define NO_WAY_BACK "to format 4, which 0.3.0 and older cannot open?"

/* A pool that does not report its format may still have format 3. */
static bool may_be_left(const struct js *pool)
{
	return js_path_u64(pool, "format.version") != 4 && !js_true(js_path(pool, "format.is_kept"));
}

static struct answer pool_ask(struct cli *cli, const struct js *pool, const char *action)
{
	struct answer a;
	char *target = target_of("/v1/pools/", js_path_text(pool, "id"), action);
	client_call(cli->client, "POST", target, NULL, CLIENT_RESEND, &a);
	free(target);
	return a;
}

/* A pool that is closed, or on a node of 0.4.0, cannot be measured. */
static void slow_disk_warn(struct cli *cli, const struct js *pool)
{
	struct answer a = pool_ask(cli, pool, "/measure");
	const uint64_t seek_us = js_path_u64(a.body, "slow_seek_us");
	if (seek_us)
		show_warning(cli,
			     "the disk of pool %s/%s seeks slowly (%llu ms a read), and format 4 is made for "
			     "SSDs. "
			     "For a hard disk, first restart that node's oxbowd with --keep-format-3 %s",
			     js_path_text(pool, "node"), js_path_text(pool, "name"),
			     (unsigned long long)(seek_us / 1000), js_path_text(pool, "name"));
	answer_free(&a);
}

/* A row of the dry run. */
static struct js *pool_examine(struct cli *cli, const struct js *pool)
{
	struct js *row = js_object();
	struct answer a = {0};
	const char *result = js_path_u64(pool, "format.version") == 4 ? "converted" : "kept";
	if (may_be_left(pool)) {
		slow_disk_warn(cli, pool);
		a = pool_ask(cli, pool, "/check-conversion");
		result = a.status != 200			  ? "unknown"
			 : js_true(js_get(a.body, "can_convert")) ? "ready"
								  : "blocked";
	}
	js_set_text(row, "id", js_path_text(pool, "id"));
	js_set_text(row, "name", js_path_text(pool, "name"));
	js_set_text(row, "node", js_path_text(pool, "node"));
	js_set_text(row, "result", result);
	js_set_text(row, "reason", js_path_text(a.body, "reason"));
	js_set_text(row, "message", may_be_left(pool) && !a.status ? a.why : js_path_text(a.body, "message"));
	js_set_text(row, "hint", js_path_text(a.body, "hint"));
	answer_free(&a);
	return row;
}

static void obstacle_warn(const struct cli *cli, const struct js *row)
{
	const char *hint = js_path_text(row, "hint");
	show_warning(cli, "pool %s/%s %s: %s%s%s", js_path_text(row, "node"), js_path_text(row, "name"),
		     js_path_is(row, "result", "blocked") ? "cannot be converted yet" : "cannot be checked",
		     js_path_text(row, "message"), *hint ? ". What to do: " : "", hint);
}

static struct answer named_pool_get(struct cli *cli)
{
	return answer_checked(cli, daemon_get_all(cli, target_of("/v1/pools/", cli->args[0], "")));
}

static int dry_run(struct cli *cli)
{
	static const struct column columns[] = {{"POOL", "name", COLUMN_TEXT},
						{"NODE", "node", COLUMN_TEXT},
						{"CONVERSION", "result", COLUMN_TEXT}};
	struct answer found = cli->arg_count
				      ? named_pool_get(cli)
				      : answer_checked(cli, daemon_get_all(cli, mem_strdup("/v1/pools")));
	struct answer a = {.body = js_object()};
	struct js *rows = js_array();
	const struct js *pools = js_get(found.body, "pools");
	int status = EXIT_DONE;
	if (cli->arg_count)
		js_push(rows, pool_examine(cli, found.body));
	for (size_t i = 0; i < js_length(pools); i++)
		js_push(rows, pool_examine(cli, js_at(pools, i)));
	js_set(a.body, "pools", rows);
	list_sort(a.body, "pools", "node", "name");
	answer_reprint(&a);
	show_rows(cli, &a, "pools", columns, ARRAY_COUNT(columns));
	rows = js_get(a.body, "pools");
	for (size_t i = 0; i < js_length(rows); i++) {
		if (!*js_path_text(js_at(rows, i), "message"))
			continue;
		obstacle_warn(cli, js_at(rows, i));
		status = EXIT_FAILED;
	}
	if (js_true(js_get(found.body, "lacks_records")))
		fail_lacking_records();
	answer_free(&found);
	answer_free(&a);
	return status;
}

static int one_convert(struct cli *cli)
{
	struct answer pool = named_pool_get(cli);
	if (js_path_u64(pool.body, "format.version") == 4) {
		show_done(cli, &pool, "pool %s has format 4 already", cli->args[0]);
		return answer_done(&pool);
	}
	if (may_be_left(pool.body))
		slow_disk_warn(cli, pool.body);
	if (!confirm(cli, "Convert pool %s " NO_WAY_BACK, cli->args[0])) {
		answer_free(&pool);
		return EXIT_FAILED;
	}
	struct answer a = answer_checked(cli, pool_ask(cli, pool.body, "/convert"));
	answer_free(&pool);
	show_done(cli, &a, "pool %s is being converted", cli->args[0]);
	show_remark(cli, "hint: 'oxbow pool show %s' shows the progress", cli->args[0]);
	return answer_done(&a);
}

static int all_convert(struct cli *cli)
{
	struct answer all = daemon_get_all(cli, mem_strdup("/v1/health/cluster"));
	const struct js *pools = js_get(all.body, "pools");
	bool has_work = all.status != 200;
	for (size_t i = 0; i < js_length(pools); i++) {
		const struct js *pool = js_at(pools, i);
		struct js *row = pool_examine(cli, pool);
		/* An older node refuses the order itself. */
		if (js_path_is(row, "result", "blocked") && !js_path_is(row, "reason", "OlderRelease"))
			obstacle_warn(cli, row);
		js_free(row);
		has_work |= may_be_left(pool) || js_true(js_path(pool, "format.is_converting"));
	}
	answer_free(&all);
	if (!confirm(cli, "Convert every pool of the cluster " NO_WAY_BACK))
		return EXIT_FAILED;
	struct js *body = js_object();
	js_set_u64(body, "pool_format", 4);
	struct answer a = daemon_ask(cli, "PATCH", mem_strdup("/v1/cluster/settings"), body);
	show_done(cli, &a, "%s, and new pools get format 4",
		  has_work ? "pools are being converted one at a time" : "no pool is left to convert");
	if (has_work)
		show_remark(cli, "hint: 'oxbow pool show POOL' shows the progress");
	return answer_done(&a);
}

int pools_convert(struct cli *cli)
{
	return cli->values[OPT_DRY_RUN] ? dry_run(cli) : cli->arg_count ? one_convert(cli) : all_convert(cli);
}
