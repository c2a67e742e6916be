/* oxbow_token.c: who may use the API from elsewhere. */
#include "oxbow_verbs.h"

#include <stdio.h>

#define DAY_NS (86400 * NS_PER_S)

int token_create(struct cli *cli)
{
	struct js *body = js_object();
	js_set_text(body, "role", cli->values[OPT_ROLE]);
	if (cli->values[OPT_VOLUMES]) {
		struct js *volumes = js_array();
		char *list = mem_strdup(cli->values[OPT_VOLUMES]), *rest;
		for (char *ref = strtok_r(list, ", \t\r\n", &rest); ref;
		     ref = strtok_r(NULL, ", \t\r\n", &rest))
			js_push_text(volumes, ref);
		free(list);
		js_set(body, "volumes", volumes);
	}
	const char *expires = cli->values[OPT_EXPIRES];
	if (expires && strcmp(expires, "never") != 0) {
		struct quantity_form form = {QUANTITY_DURATION, 0, 36500 * DAY_NS, DAY_NS};
		uint64_t ns = quantity_value(NULL, expires, "--expires", form);
		js_set_u64(body, "expires_s", (ns + NS_PER_S - 1) / NS_PER_S); /* 0 would be never */
	}
	struct answer a = daemon_ask(cli, "PUT", target_of("/v1/tokens/", cli->args[0], ""), body);
	const char *until = time_show(js_get(a.body, "expires"), COLUMN_TIME);
	show_remark(cli, "token %s created with role %s%s%s; it is shown only once:", cli->args[0],
		    js_path_text(a.body, "role"), *until ? ", valid until " : "", until);
	if (cli->json)
		show_json(text_get(&a.raw));
	else
		printf("%s\n", js_path_text(a.body, "token"));
	return answer_done(&a);
}

int token_list(struct cli *cli)
{
	static const struct column columns[] = {
		{"NAME", "name", COLUMN_TEXT},	     {"ROLE", "role", COLUMN_TEXT},
		{"CREATED", "created", COLUMN_TIME}, {"EXPIRES", "expires", COLUMN_TIME},
		{"USER", "user", COLUMN_TEXT},	     {"VOLUMES", "volumes", COLUMN_LIST}};
	struct answer a = daemon_get(cli, "/v1/tokens", "", "");
	show_list(cli, &a, "tokens", columns, ARRAY_COUNT(columns));
	return answer_done(&a);
}

int token_revoke(struct cli *cli)
{
	struct answer a;
	char *target = target_of("/v1/tokens/", cli->args[0], "");
	daemon_call_all(cli, "DELETE", target, NULL, &a);
	free(target);
	if (a.status / 100 != 2)
		fail_answer(cli, &a);
	show_warnings_of(cli, a.body);
	show_done(cli, &a, "token %s revoked", cli->args[0]);
	return answer_done(&a);
}
