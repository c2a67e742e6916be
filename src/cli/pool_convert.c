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

int pools_convert(struct cli *cli)
{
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
