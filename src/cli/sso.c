/* sso.c: the settings of single sign-on. */
#include "backups.h"

#include <stdio.h>

static bool role_print(void *ctx, const char *group, struct js *role)
{
	(void)ctx;
	printf("  %-8s %s\n", js_text(role) ? terminal_line(js_text(role)) : "?", terminal_line(group));
	return true;
}

static int settings_print(const struct cli *cli, struct answer *a)
{
	static const struct column details[] = {{"Issuer", "issuer", COLUMN_TEXT},
						{"Client id", "client_id", COLUMN_TEXT},
						{"Client secret stored", "has_client_secret", COLUMN_YES},
						{"Own CA", "has_ca", COLUMN_YES},
						{"Further audience", "audience", COLUMN_TEXT},
						{"Groups claim", "groups_claim", COLUMN_TEXT},
						{"Scopes", "scopes", COLUMN_TEXT}};
	if (!js_true(js_get(a->body, "is_enabled"))) {
		show_done(cli, a, "single sign-on is off");
		return answer_done(a);
	}
	show_details(cli, a, details, ARRAY_COUNT(details));
	if (!cli->json && !cli->quiet && js_length(js_get(a->body, "roles"))) {
		printf("Roles of groups:\n");
		js_walk(js_get(a->body, "roles"), role_print, NULL);
	}
	return answer_done(a);
}

/* A group's name may contain '=', as an LDAP name does. */
static struct js *roles_of_arguments(const struct cli *cli)
{
	struct js *roles = js_object();
	for (int i = 0; i < cli->arg_count; i++) {
		char *group = mem_strdup(cli->args[i]), *role = strrchr(group, '=');
		require_utf8(group, "a group's name");
		if (!role)
			fail(EXIT_USAGE, "the role is read, operate, admin or none",
			     "\"%s\" is not GROUP=ROLE", group);
		char word[32];
		text_value_trim(word, sizeof(word), role + 1);
		text_keyword_tidy(word);
		while (role > group && role[-1] == ' ')
			role--;
		*role = '\0';
		js_set_text(roles, group, strcmp(word, "none") == 0 ? NULL : word);
		free(group);
	}
	return roles;
}

int sso_set(struct cli *cli)
{
	static const struct {
		const char *field;
		enum verb_option option;
		bool is_file;
	} settings[] = {{"issuer", OPT_ISSUER, false},	   {"client_id", OPT_CLIENT_ID, false},
			{"audience", OPT_AUDIENCE, false}, {"groups_claim", OPT_GROUPS_CLAIM, false},
			{"scopes", OPT_SCOPES, false},	   {"client_secret", OPT_CLIENT_SECRET_FILE, true},
			{"ca", OPT_ISSUER_CA, true}};
	struct js *body = js_object();
	for (size_t i = 0; i < ARRAY_COUNT(settings); i++) {
		const char *value = cli->values[settings[i].option];
		if (!value)
			continue;
		char *text = settings[i].is_file && *value
				     ? text_file_value(value, settings[i].option == OPT_ISSUER_CA
								      ? "CA"
								      : "client secret")
				     : mem_strdup(value);
		for (size_t end = strlen(text); end && strchr(" \t\r\n", text[end - 1]);)
			text[--end] = '\0';
		if (settings[i].option == OPT_CLIENT_SECRET_FILE && !text_is_utf8(text))
			fail(EXIT_FAILED, "save it as UTF-8", "the client secret file %s is not UTF-8",
			     value);
		js_set_text(body, settings[i].field, text + strspn(text, " \t\r\n"));
		secret_text_free(text);
	}
	if (cli->arg_count)
		js_set(body, "roles", roles_of_arguments(cli));
	if (!js_length(body))
		fail(EXIT_USAGE, "see 'oxbow sso set --help'", "nothing to change");
	struct answer a = daemon_ask(cli, "PATCH", mem_strdup("/v1/sso"), body);
	return settings_print(cli, &a);
}

int sso_show(struct cli *cli)
{
	struct answer a = daemon_get(cli, "/v1/sso", "", "");
	return settings_print(cli, &a);
}

int sso_disable(struct cli *cli)
{
	struct answer a = daemon_ask(cli, "DELETE", mem_strdup("/v1/sso"), NULL);
	show_done(cli, &a, "single sign-on is off, and its sessions have ended");
	return answer_done(&a);
}
