/* oxbow_token.c: who may use the API from elsewhere. */
#include "oxbow_verbs.h"

#include <stdio.h>

#define DAY_S 86400

int token_create(struct cli *cli)
{
	struct js *body = js_object();
	js_set_text(body, "role", cli->values[OPT_ROLE]);
	if (cli->values[OPT_EXPIRES])
		js_set_u64(body, "expires_s",
			   DAY_S * number_value(cli->values[OPT_EXPIRES], "--expires", 36500));
	struct answer a = daemon_ask(cli, "PUT", target_of("/v1/tokens/", cli->args[0], ""), body);
	if (cli->quiet && !cli->json)
		printf("%s\n", js_path_text(a.body, "token"));
	else
		show_done(cli, &a, "token %s created with role %s; it is shown only once:\n%s", cli->args[0],
			  js_path_text(a.body, "role"), js_path_text(a.body, "token"));
	return answer_done(&a);
}

int token_list(struct cli *cli)
{
	static const struct column columns[] = {{"NAME", "name", COLUMN_TEXT},
						{"ROLE", "role", COLUMN_TEXT},
						{"CREATED", "created", COLUMN_TIME},
						{"EXPIRES", "expires", COLUMN_TIME}};
	struct answer a = daemon_get(cli, "/v1/tokens", "", "");
	show_list(cli, &a, "tokens", columns, ARRAY_COUNT(columns));
	return answer_done(&a);
}

int token_revoke(struct cli *cli)
{
	struct answer a = daemon_ask(cli, "DELETE", target_of("/v1/tokens/", cli->args[0], ""), NULL);
	show_done(cli, &a, "token %s revoked", cli->args[0]);
	return answer_done(&a);
}
