/* cluster_settings.c: `oxbow cluster settings` and `oxbow cluster set`. */
#include "oxbow_verbs.h"

static const char *default_text(const struct answer *a)
{
	return js_path_u64(a->body, "default_replicas")
		       ? ""
		       : " (new volumes are local unless --replicas is given)";
}

int cluster_settings(struct cli *cli)
{
	struct answer a = daemon_get(cli, "/v1/cluster/settings", "", "");
	show_done(cli, &a, "default replicas: %llu%s",
		  (unsigned long long)js_path_u64(a.body, "default_replicas"), default_text(&a));
	return answer_done(&a);
}

int cluster_set(struct cli *cli)
{
	struct js *body = js_object();
	js_set_u64(body, "default_replicas",
		   number_value(cli->values[OPT_DEFAULT_REPLICAS], "--default-replicas", 1000));
	struct answer a = daemon_ask(cli, "PATCH", mem_strdup("/v1/cluster/settings"), body);
	show_done(cli, &a, "default replicas set to %llu%s",
		  (unsigned long long)js_path_u64(a.body, "default_replicas"), default_text(&a));
	return answer_done(&a);
}
