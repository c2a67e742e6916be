/* pool_convert.c: `oxbow pool convert`. */
#include "scrubs.h"

int pools_convert(struct cli *cli)
{
	if (!confirm(cli,
		     "Convert every pool of the cluster to format 4, which 0.3.0 and older cannot open?"))
		return EXIT_FAILED;
	struct js *body = js_object();
	js_set_u64(body, "pool_format", 4);
	struct answer a = daemon_ask(cli, "PATCH", mem_strdup("/v1/cluster/settings"), body);
	show_done(cli, &a, "pools are being converted one at a time, and new pools get format 4");
	show_remark(cli, "hint: 'oxbow pool show POOL' shows the progress");
	return answer_done(&a);
}
