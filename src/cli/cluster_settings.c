/* cluster_settings.c: `oxbow cluster settings` and `oxbow cluster set`. */
#include "oxbow_verbs.h"

#include "base/size.h"

#include <strings.h>

#define DURATION_MAX_S (UINT64_C(3650) * 86400)

static void duration_add(struct text *t, uint64_t seconds)
{
	static const struct {
		uint64_t seconds;
		const char *name;
	} units[] = {{86400, "d"}, {3600, "h"}, {60, "min"}, {1, "s"}};
	size_t i = seconds ? 0 : ARRAY_COUNT(units) - 1;
	while (seconds % units[i].seconds)
		i++;
	text_printf(t, "%llu%s", (unsigned long long)(seconds / units[i].seconds), units[i].name);
}

static void replicas_add(struct text *t, const struct js *settings)
{
	uint64_t count = js_path_u64(settings, "default_replicas");
	if (js_true(js_get(settings, "automatic_replicas")))
		text_add(t, "auto (one for each node, up to 3; with 3, a minimum of 2 in sync)");
	else
		text_printf(t, "%llu%s", (unsigned long long)count,
			    count ? "" : " (new volumes are local unless --replicas is given)");
}

static void scrubs_add(struct text *t, const struct js *settings)
{
	char rate[SIZE_TEXT_MAX];
	if (!js_path_u64(settings, "scrub_interval_s")) {
		text_add(t, "automatic scrubs: never");
		return;
	}
	text_add(t, "automatic scrubs: every ");
	duration_add(t, js_path_u64(settings, "scrub_interval_s"));
	if (js_path_u64(settings, "scrub_bytes_per_s"))
		text_printf(t, ", at most %s/s",
			    size_format(js_path_u64(settings, "scrub_bytes_per_s"), rate));
}

static void rebalance_add(struct text *t, const struct js *settings)
{
	text_printf(t, "automatic rebalancing: %s", js_true(js_get(settings, "rebalance")) ? "on" : "off");
}

static void background_add(struct text *t, const struct js *settings)
{
	text_printf(t, "%sbackground share: %llu%%\nrebuilds at once: %llu", t->len_bytes ? "\n" : "",
		    (unsigned long long)js_path_u64(settings, "background_share_percent"),
		    (unsigned long long)js_path_u64(settings, "rebuilds_max"));
}

static void trash_add(struct text *t, const struct js *settings)
{
	text_printf(t, "%strash: ", t->len_bytes ? "\n" : "");
	if (!js_path_u64(settings, "trash_s")) {
		text_add(t, "off");
		return;
	}
	text_add(t, "keeps deleted volumes for ");
	duration_add(t, js_path_u64(settings, "trash_s"));
}

int cluster_settings(struct cli *cli)
{
	struct answer a = daemon_get(cli, "/v1/cluster/settings", "", "");
	struct text t = {0};
	text_add(&t, "default replicas: ");
	replicas_add(&t, a.body);
	text_add(&t, "\n");
	scrubs_add(&t, a.body);
	text_add(&t, "\n");
	rebalance_add(&t, a.body);
	background_add(&t, a.body);
	trash_add(&t, a.body);
	show_done(cli, &a, "%s", text_get(&t));
	text_free(&t);
	return answer_done(&a);
}

static bool is_never(const char *text)
{
	return strcasecmp(text, "never") == 0 || strcasecmp(text, "off") == 0;
}

static uint64_t percent_value(const char *text, const char *what)
{
	char *number = mem_strdup(text), *sign = strchr(number, '%');
	if (sign && sign > number && !sign[1])
		*sign = '\0';
	const uint64_t percent = number_value(number, what, 100);
	free(number);
	return percent;
}

int cluster_set(struct cli *cli)
{
	const char *replicas = cli->values[OPT_DEFAULT_REPLICAS], *every = cli->values[OPT_SCRUB_EVERY],
		   *limit = cli->values[OPT_SCRUB_LIMIT], *rebalance = cli->values[OPT_REBALANCE],
		   *share = cli->values[OPT_BACKGROUND_SHARE], *rebuilds = cli->values[OPT_MAX_REBUILDS],
		   *trash = cli->values[OPT_TRASH_FOR];
	if (!replicas && !every && !limit && !rebalance && !share && !rebuilds && !trash)
		fail(EXIT_USAGE, "'oxbow cluster settings' shows the present values",
		     "give --default-replicas, --scrub-every, --scrub-limit, "
		     "--trash-for, --rebalance, --background-share or --max-rebuilds");
	if (rebalance && strcasecmp(rebalance, "on") != 0 && strcasecmp(rebalance, "off") != 0)
		fail(EXIT_USAGE, "", "--rebalance must be on or off, not \"%s\"", rebalance);
	struct js *body = js_object();
	if (rebalance)
		js_set_bool(body, "rebalance", strcasecmp(rebalance, "on") == 0);
	if (replicas && strcmp(replicas, "auto") == 0)
		js_set_bool(body, "automatic_replicas", true);
	else if (replicas)
		js_set_u64(body, "default_replicas", number_value(replicas, "--default-replicas", 1000));
	if (every)
		js_set_u64(body, "scrub_interval_s",
			   is_never(every) ? 0 : retention_value(every, "--scrub-every", DURATION_MAX_S));
	if (limit)
		js_set_u64(body, "scrub_bytes_per_s", rate_value(cli, limit, "--scrub-limit"));
	if (share)
		js_set_u64(body, "background_share_percent", percent_value(share, "--background-share"));
	if (rebuilds)
		js_set_u64(body, "rebuilds_max", number_value(rebuilds, "--max-rebuilds", UINT32_MAX));
	if (trash)
		js_set_u64(body, "trash_s",
			   strcasecmp(trash, "off") == 0
				   ? 0
				   : retention_value(trash, "--trash-for", DURATION_MAX_S));
	struct answer a = daemon_ask(cli, "PATCH", mem_strdup("/v1/cluster/settings"), body);
	struct text t = {0};
	if (replicas) {
		text_add(&t, "default replicas set to ");
		replicas_add(&t, a.body);
	}
	if (every || limit) {
		text_add(&t, t.len_bytes ? "\n" : "");
		scrubs_add(&t, a.body);
	}
	if (rebalance) {
		text_add(&t, t.len_bytes ? "\n" : "");
		rebalance_add(&t, a.body);
	}
	if (share || rebuilds)
		background_add(&t, a.body);
	if (trash)
		trash_add(&t, a.body);
	show_done(cli, &a, "%s", text_get(&t));
	text_free(&t);
	return answer_done(&a);
}
