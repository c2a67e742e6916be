/* console.c: `oxbow ui`, which prints a login link to the web console, and `oxbow node drain --dry-run`, which the console shows too. */
#include "oxbow_verbs.h"

#include "base/size.h"

#include <stdio.h>
#include <unistd.h>

static bool is_url(const char *text)
{
	return text_has_prefix_any_case(text, "http://") || text_has_prefix_any_case(text, "https://");
}

/* A browser cannot go to a wildcard address, so this host's name takes its place. */
static void listener_url_add(struct text *out, const char *url)
{
	char host[256] = "localhost";
	const char *address = strstr(url, "://") ? strstr(url, "://") + 3 : url;
	if (strncmp(address, "0.0.0.0:", 8) != 0 && strncmp(address, "[::]:", 5) != 0) {
		text_add(out, url);
		return;
	}
	gethostname(host, sizeof(host) - 1);
	text_printf(out, "%.*s%s%s", (int)(address - url), url, host, strrchr(address, ':'));
}

int ui_run(struct cli *cli)
{
	const char *base = cli->arg_count ? cli->args[0] : client_socket(cli->client);
	struct js *body = js_object();
	struct text link = {0};
	if (cli->arg_count && (!is_url(base) || strpbrk(base, "#?")))
		fail(EXIT_USAGE, "write it like https://example.org/oxbow/, without ? or #",
		     "\"%s\" is not the URL of a console", base);
	if (cli->values[OPT_ROLE])
		js_set_text(body, "role", cli->values[OPT_ROLE]);
	struct answer a = daemon_ask(cli, "POST", mem_strdup("/v1/login-links"), body);
	const char *listener = js_text(js_at(js_get(a.body, "urls"), 0));
	if (!listener)
		fail(EXIT_FAILED,
		     "add '--api tcp:127.0.0.1:9468' to the daemon's options (/etc/default/oxbowd), and "
		     "restart it. If it has that option, 'oxbow events' says why it cannot listen",
		     "the daemon serves no console, because its API listens on no TCP address");
	if (is_url(base))
		text_add(&link, base);
	else
		listener_url_add(&link, listener);
	text_printf(&link, "%s#login=%s", link.data[link.len_bytes - 1] == '/' ? "" : "/",
		    js_path_text(a.body, "code"));
	show_remark(cli, "This link logs in once, with the role %s, within 10 minutes:",
		    js_path_text(a.body, "role"));
	if (cli->json) {
		js_set_text(a.body, "link", text_get(&link));
		show_js(a.body);
	} else {
		printf("%s\n", text_get(&link));
	}
	text_free(&link);
	return answer_done(&a);
}

static void scenario_print(const char *node, const char *event, const struct js *scenario)
{
	static const char *const outcomes[][2] = {{"unavailable", "unavailable"},
						  {"degraded", "degraded, and not rebuilt"},
						  {"stays", "cannot leave"},
						  {"rebuilt", "degraded until rebuilt"},
						  {"moved", "moved without loss of redundancy"}};
	const struct js *volumes = js_get(scenario, "volumes");
	char size[SIZE_TEXT_MAX];
	int width = 0;
	for (size_t i = 0; i < js_length(volumes); i++)
		width = (int)u64_max((uint64_t)width, strlen(js_path_text(js_at(volumes, i), "name")));
	uint64_t moved_bytes = js_path_u64(scenario, "moved_bytes"),
		 unmeasured = js_path_u64(scenario, "unmeasured_count");
	printf("If %s is %s, ", node, event);
	if (moved_bytes)
		printf("about %s%s", size_format(moved_bytes, size), unmeasured ? " and " : "");
	if (unmeasured)
		printf("%llu volume%s of unknown usage", (unsigned long long)unmeasured,
		       unmeasured == 1 ? "" : "s");
	if (!js_length(volumes))
		printf("no volume is affected.\n");
	else
		printf("%s would be copied.\n", moved_bytes || unmeasured ? "" : "little or nothing");
	for (size_t k = 0; k < ARRAY_COUNT(outcomes); k++) {
		uint64_t count = js_path_u64(js_get(scenario, "counts"), outcomes[k][0]), shown = 0;
		if (count)
			printf("  %s (%llu):\n", outcomes[k][1], (unsigned long long)count);
		for (size_t i = 0; i < js_length(volumes); i++) {
			const struct js *v = js_at(volumes, i), *pools = js_get(v, "new_replicas");
			const char *separator = "";
			if (strcmp(js_path_text(v, "outcome"), outcomes[k][0]) != 0)
				continue;
			printf("    %-*s  ", width, js_path_text(v, "name"));
			if (*js_path_text(v, "new_primary")) {
				printf("new primary %s", js_path_text(v, "new_primary"));
				separator = "; ";
			}
			for (size_t p = 0; p < js_length(pools); p++, separator = "; ")
				printf("%s%s to %s", separator,
				       js_true(js_get(v, "is_unmeasured"))
					       ? "an unknown amount"
					       : size_format(js_path_u64(v, "moved_bytes") / js_length(pools),
							     size),
				       js_text(js_at(pools, p)));
			printf("%s%s\n", *js_path_text(v, "reason") ? separator : "",
			       js_path_text(v, "reason"));
			shown++;
		}
		if (shown < count)
			printf("    and %llu more\n", (unsigned long long)(count - shown));
	}
}

int node_drain_dry_run(struct cli *cli)
{
	if (cli->values[OPT_WAIT])
		fail(EXIT_USAGE, "", "--dry-run changes nothing, so there is nothing to --wait for");
	struct answer a = daemon_get(cli, "/v1/nodes/", cli->args[0], "/what-if");
	if (cli->json) {
		show_json(text_get(&a.raw));
		return answer_done(&a);
	}
	scenario_print(js_path_text(a.body, "node"), "drained", js_get(a.body, "drained"));
	printf("\n");
	scenario_print(js_path_text(a.body, "node"), "lost", js_get(a.body, "lost"));
	return answer_done(&a);
}
