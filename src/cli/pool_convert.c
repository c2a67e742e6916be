/* pool_convert.c: `oxbow pool convert`. */
#include "health_output.h"
#include "scrubs.h"

/* A pool that does not report its format may still have format 3. */
static bool any_may_be_left(struct cli *cli)
{
	struct answer all = daemon_get_all(cli, mem_strdup("/v1/health/cluster"));
	const struct js *pools = js_get(all.body, "pools");
	bool any = all.status != 200;
	for (size_t i = 0; i < js_length(pools); i++) {
		const struct js *format = js_get(js_at(pools, i), "format");
		any |= js_true(js_get(format, "is_converting")) ||
		       (js_path_u64(format, "version") != 4 && !js_true(js_get(format, "is_kept")));
	}
	answer_done(&all);
	return any;
}

/* A pool that is closed, or on a node of 0.4.0, cannot be measured. */
static void slow_disks_warn(struct cli *cli)
{
	struct answer all = daemon_get_all(cli, mem_strdup("/v1/health/cluster"));
	const struct js *pools = js_get(all.body, "pools");
	for (size_t i = 0; i < js_length(pools); i++) {
		const struct js *pool = js_at(pools, i), *format = js_get(pool, "format");
		if (js_path_u64(format, "version") != 3 || js_true(js_get(format, "is_kept")))
			continue;
		struct answer a;
		char *target = target_of("/v1/pools/", js_path_text(pool, "id"), "/measure");
		client_call(cli->client, "POST", target, NULL, CLIENT_RESEND, &a);
		free(target);
		const uint64_t seek_us = js_path_u64(a.body, "slow_seek_us");
		if (seek_us)
			show_warning(
				cli,
				"the disk of pool %s/%s seeks slowly (%llu ms a read), and format 4 is made "
				"for SSDs. "
				"For a hard disk, first restart that node's oxbowd with --keep-format-3 %s",
				js_path_text(pool, "node"), js_path_text(pool, "name"),
				(unsigned long long)(seek_us / 1000), js_path_text(pool, "name"));
		answer_free(&a);
	}
	answer_done(&all);
}

int pools_convert(struct cli *cli)
{
	slow_disks_warn(cli);
	if (!confirm(cli,
		     "Convert every pool of the cluster to format 4, which 0.3.0 and older cannot open?"))
		return EXIT_FAILED;
	const bool has_work = any_may_be_left(cli);
	struct js *body = js_object();
	js_set_u64(body, "pool_format", 4);
	struct answer a = daemon_ask(cli, "PATCH", mem_strdup("/v1/cluster/settings"), body);
	show_done(cli, &a, "%s, and new pools get format 4",
		  has_work ? "pools are being converted one at a time" : "no pool is left to convert");
	if (has_work)
		show_remark(cli, "hint: 'oxbow pool show POOL' shows the progress");
	return answer_done(&a);
}
