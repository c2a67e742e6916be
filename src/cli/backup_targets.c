/* backup_targets.c: backup targets added, listed, checked, changed and removed. */
#include "backups.h"

#include "base/secret_text.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#define SETTINGS_FILE_MAX_BYTES (24 * KiB)

char *text_file_value(const char *path, const char *what)
{
	static bool has_read_input;
	bool is_input = strcmp(path, "-") == 0;
	if (is_input && has_read_input)
		fail(EXIT_USAGE, "put one of them in a file", "only one option can read standard input");
	has_read_input |= is_input;
	FILE *file = is_input ? stdin : fopen(path, "rb");
	/* Somebody may have typed the secret itself in place of its file. */
	if (!file && errno == ENOENT && !strchr(path, '/') && !strchr(path, '.'))
		fail(EXIT_USAGE, "give the name of a file, or '-' for standard input",
		     "the %s file does not exist", what);
	if (!file)
		fail(EXIT_USAGE, "", "cannot read the %s file %s: %s", what, path, strerror(errno));
	char *bytes = mem_alloc(SETTINGS_FILE_MAX_BYTES + 1);
	size_t len_bytes = fread(bytes, 1, SETTINGS_FILE_MAX_BYTES + 1, file);
	if (ferror(file))
		fail(EXIT_USAGE, "", "cannot read the %s file %s: %s", what, path, strerror(errno));
	if (!is_input)
		fclose(file);
	struct text text;
	if (len_bytes > SETTINGS_FILE_MAX_BYTES)
		fail(EXIT_FAILED, "keep only what this target needs in it",
		     "the %s file %s is larger than 24 KiB", what, path);
	if (!text_decode(&text, bytes, len_bytes))
		fail(EXIT_FAILED, "save it as UTF-8; encode random bytes with base64",
		     "the %s file %s is not text", what, path);
	explicit_bzero(bytes, len_bytes);
	free(bytes);
	if (!text.data || !text.data[strspn(text.data, " \t\r\n")])
		fail(EXIT_FAILED, "", "the %s file %s is empty", what, path);
	return text.data;
}

/* Spaces and quotes stay: they may be part of it, and a passphrase that was silently changed cannot be typed again. */
static char *passphrase_line(const char *path)
{
	char *text = text_file_value(path, "passphrase");
	size_t len_bytes = strcspn(text, "\r\n");
	if (text[len_bytes + strspn(text + len_bytes, " \t\r\n")])
		fail(EXIT_FAILED, "put the passphrase alone on the first line",
		     "the passphrase file %s has more than one line", path);
	text[len_bytes] = '\0';
	return text;
}

/* The API carries only UTF-8, so targets exist whose passphrase has '?' for each other byte. Their file must still open them. */
char *passphrase_value(const struct cli *cli, const char *path)
{
	char *line = passphrase_line(path);
	if (*line && (strchr(" \t", *line) || strchr(" \t", line[strlen(line) - 1])))
		show_remark(cli,
			    "The passphrase in %s begins or ends with a space or a tab, which counts as part "
			    "of it.",
			    path);
	if (text_is_utf8(line))
		return line;
	show_warning(
		cli,
		"the passphrase file %s is not UTF-8, so each accented or non-Latin letter counts as '?'. "
		"To set a stronger passphrase: oxbow target update NAME --new-passphrase-file FILE",
		path);
	char *passphrase = mem_alloc(strlen(line) + 1);
	text_utf8(passphrase, strlen(line) + 1, line);
	secret_text_free(line);
	return passphrase;
}

static void body_take_secret(struct js *body, const char *field, char *secret)
{
	js_set_text(body, field, secret);
	secret_text_free(secret);
}

static void body_set_settings(const struct cli *cli, struct js *body)
{
	static const struct {
		enum verb_option option;
		const char *field;
	} plain[] = {{OPT_ENDPOINT, "endpoint"},
		     {OPT_REGION, "region"},
		     {OPT_ADDRESSING, "addressing"},
		     {OPT_PROXY, "proxy"},
		     {OPT_PROFILE, "profile"}};
	for (size_t i = 0; i < ARRAY_COUNT(plain); i++)
		if (cli->values[plain[i].option])
			js_set_text(body, plain[i].field, cli->values[plain[i].option]);
	if (cli->values[OPT_TARGET_CA])
		body_take_secret(body, "ca", text_file_value(cli->values[OPT_TARGET_CA], "CA"));
	if (cli->values[OPT_CREDENTIALS_FILE])
		body_take_secret(body, "credentials",
				 text_file_value(cli->values[OPT_CREDENTIALS_FILE], "credentials"));
	if (cli->values[OPT_PASSPHRASE_FILE])
		body_take_secret(body, "passphrase", passphrase_value(cli, cli->values[OPT_PASSPHRASE_FILE]));
	if (cli->values[OPT_NO_ENCRYPT])
		js_set_bool(body, "encrypt", false);
	if (cli->values[OPT_READ_ONLY] || cli->values[OPT_READ_WRITE])
		js_set_bool(body, "is_read_only", cli->values[OPT_READ_ONLY] != NULL);
	if (cli->values[OPT_TARGET_TIMEOUT])
		js_set_u64(body, "timeout_s",
			   duration_value(cli->values[OPT_TARGET_TIMEOUT], "--timeout", 3600, NS_PER_S));
	if (cli->values[OPT_IMMUTABLE])
		js_set_u64(body, "immutable_s",
			   retention_value(cli->values[OPT_IMMUTABLE], "--immutable", 3650ull * 86400));
	if (cli->values[OPT_RECOVER])
		js_set_bool(body, "recover", true);
	if (cli->values[OPT_SINGLE_WRITER])
		js_set_bool(body, "is_single_writer", true);
	if (cli->values[OPT_TAKE_OVER])
		js_set_bool(body, "take_over", true);
	if (cli->values[OPT_UNCHECKED])
		js_set_bool(body, "force", true);
}

/* The daemons do not have the user's environment, so what it says is stored like a credentials file. */
static void body_set_aws_variables(const struct cli *cli, struct js *body)
{
	static const char *const names[] = {"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN",
					    "AWS_REGION",	 "AWS_DEFAULT_REGION",	  "AWS_ENDPOINT_URL"};
	struct text lines = {0};
	const char *key = getenv(names[0]);
	if (!key || !*key)
		return;
	for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
		const char *value = getenv(names[i]);
		if (value && *value)
			text_printf(&lines, "%s=%s\n", names[i], value);
	}
	show_remark(cli, "using the credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
	if (strstr(lines.data, "AWS_SESSION_TOKEN="))
		show_warning(cli, "these credentials are temporary: renew them with 'oxbow target update', "
				  "or give the daemons a source of their own");
	body_take_secret(body, "credentials", lines.data);
}

static const char *target_label(const struct js *target)
{
	return strcmp(js_path_text(target, "kind"), "longhorn") == 0 ? "Longhorn's backups, read-only"
	       : js_true(js_get(target, "is_read_only"))	     ? "read-only"
	       : js_true(js_get(target, "is_encrypted"))	     ? "encrypted"
								     : "not encrypted";
}

/* All of this is otherwise only in the metastore, which is gone on the day it is needed. */
static void keep_advise(const struct cli *cli, const struct js *target)
{
	static const char *const settings[] = {"endpoint", "region", "addressing", "profile"};
	const bool is_s3 = text_has_prefix_any_case(js_path_text(target, "url"), "s3:");
	struct text list = {0};
	text_printf(&list, "\n  the URL %s", js_path_text(target, "url"));
	for (size_t i = 0; i < ARRAY_COUNT(settings); i++)
		if (*js_path_text(target, settings[i]))
			text_printf(&list, ", --%s %s", settings[i], js_path_text(target, settings[i]));
	const bool is_recovery = js_true(js_get(target, "is_recovery"));
	if (is_recovery)
		text_add(&list, ", --recover");
	text_add(&list, is_s3 ? "\n  S3 keys that can read it, or a way to get new ones"
			      : "\n  how to mount that folder");
	if (js_true(js_get(target, "has_ca")))
		text_add(&list, "\n  the CA certificate of the endpoint");
	if (js_true(js_get(target, "is_encrypted")))
		text_add(&list, "\n  the passphrase: nothing can be restored without it");
	show_remark(cli, "To restore after this cluster is lost, keep these outside it:%s", text_get(&list));
	text_free(&list);
	if (is_recovery)
		show_remark(
			cli,
			"Its locks are not renewed, so restore soon. 'oxbow target show %s' says until when "
			"the last renewal holds.",
			js_path_text(target, "name"));
}

static void writer_explain(const struct cli *cli, const struct js *target)
{
	const bool is_single = js_true(js_get(target, "is_single_writer"));
	if (js_true(js_get(target, "awaits_take_over")))
		show_warning(
			cli,
			"it has another cluster's backups, so nothing is backed up to it from here until a "
			"promotion, or: oxbow target update %s --read-write",
			js_path_text(target, "name"));
	else if (is_single && !js_true(js_get(target, "is_read_only")))
		show_remark(cli, "This cluster is its single writer. The server cannot enforce that, so "
				 "never run a copy of this cluster's metastore beside it.");
	else if (is_single && !cli->values[OPT_READ_ONLY])
		show_remark(cli,
			    "It has a single writer, and is read-only here. Once no other cluster writes to "
			    "it: oxbow target update %s --take-over",
			    js_path_text(target, "name"));
	else if (cli->values[OPT_SINGLE_WRITER] && !js_true(js_get(target, "is_read_only")))
		show_remark(cli,
			    "The server honours conditional PUT, so any number of clusters may write to it.");
}

int backup_target_add(struct cli *cli)
{
	struct js *body = js_object();
	const char *url = cli->args[1];
	require_utf8(cli->args[0], "the name");
	js_set_text(body, "name", cli->args[0]);
	char *folder = *url == '.' ? path_absolute(url) : NULL;
	js_set_text(body, "url", folder ? folder : url);
	free(folder);
	body_set_id(cli, body, "id");
	body_set_settings(cli, body);
	if (!cli->values[OPT_CREDENTIALS_FILE] && text_has_prefix_any_case(url, "s3:"))
		body_set_aws_variables(cli, body);
	const char *place = url + (text_has_prefix_any_case(url, "file://") ? strlen("file://") : 0);
	const bool was_absent = access(place, F_OK) != 0;
	struct answer a = daemon_ask(cli, "POST", mem_strdup("/v1/targets"), body);
	char content[80] = "its backups could not be listed";
	uint64_t count;
	if (js_u64(js_get(a.body, "volume_count"), &count) && count)
		snprintf(content, sizeof(content), "found backups of %llu volume%s",
			 (unsigned long long)count, count == 1 ? "" : "s");
	else if (js_get(a.body, "volume_count"))
		snprintf(content, sizeof(content), "%s",
			 js_true(js_get(a.body, "was_initialised")) ? "it is new and empty"
								    : "it holds no backups");
	show_done(cli, &a, "target %s %s: %s (%s); %s", js_path_text(a.body, "name"),
		  js_get(a.body, "differences") ? "already exists" : "added", js_path_text(a.body, "url"),
		  target_label(a.body), content);
	if (was_absent && access(place, F_OK) == 0)
		show_remark(cli,
			    "The folder %s did not exist, and was created. If you meant another, run 'oxbow "
			    "target remove %s' and delete the folder.",
			    place, js_path_text(a.body, "name"));
	writer_explain(cli, a.body);
	keep_advise(cli, a.body);
	return answer_done(&a);
}

int backup_target_list(struct cli *cli)
{
	static const struct column columns[] = {{"NAME", "name", COLUMN_TEXT},
						{"URL", "url", COLUMN_TEXT},
						{"FORMAT", "kind", COLUMN_TEXT},
						{"ENCRYPTED", "is_encrypted", COLUMN_YES},
						{"READ-ONLY", "is_read_only", COLUMN_YES},
						{"STANDBYS", "has_standbys", COLUMN_YES}};
	struct answer a = daemon_get(cli, "/v1/targets", "", "");
	for (size_t i = 0; i < js_length(js_get(a.body, "targets")); i++) {
		struct js *target = js_at(js_get(a.body, "targets"), i);
		js_set_bool(target, "has_standbys", js_is_object(js_get(target, "standby")));
	}
	show_list(cli, &a, "targets", columns, ARRAY_COUNT(columns));
	return answer_done(&a);
}

static void standby_show(const struct js *standby)
{
	const struct js *notes = js_get(standby, "notes");
	printf("\nEach of its volumes gets a standby here. It is searched for new ones every %llu s.\n",
	       (unsigned long long)js_path_u64(standby, "interval_s"));
	for (size_t i = 0; i < js_length(notes); i++) {
		printf("  %s\n", terminal_line(js_path_text(js_at(notes, i), "message")));
		if (*js_path_text(js_at(notes, i), "hint"))
			printf("    hint: %s\n", terminal_line(js_path_text(js_at(notes, i), "hint")));
	}
}

int backup_target_show(struct cli *cli)
{
	static const struct column columns[] = {{"name", "name", COLUMN_TEXT},
						{"url", "url", COLUMN_TEXT},
						{"format", "kind", COLUMN_TEXT},
						{"repository", "repository", COLUMN_TEXT},
						{"encrypted", "is_encrypted", COLUMN_YES},
						{"read-only", "is_read_only", COLUMN_YES},
						{"single writer", "is_single_writer", COLUMN_YES},
						{"immutable for (s)", "immutable_s", COLUMN_COUNT},
						{"locked until", "locked_until", COLUMN_TIME},
						{"recovery", "is_recovery", COLUMN_YES},
						{"endpoint", "endpoint", COLUMN_TEXT},
						{"region", "region", COLUMN_TEXT},
						{"addressing", "addressing", COLUMN_TEXT},
						{"profile", "profile", COLUMN_TEXT},
						{"credentials stored", "has_credentials", COLUMN_YES},
						{"private CA", "has_ca", COLUMN_YES},
						{"proxy", "has_proxy", COLUMN_YES},
						{"secrets wrapped by", "master_key_id", COLUMN_TEXT},
						{"timeout (s)", "timeout_s", COLUMN_COUNT},
						{"added", "created", COLUMN_TIME}};
	struct answer a = daemon_get(cli, "/v1/targets/", cli->args[0], "");
	show_warnings_of(cli, a.body);
	show_details(cli, &a, columns, ARRAY_COUNT(columns));
	if (!cli->json && js_is_object(js_get(a.body, "standby")))
		standby_show(js_get(a.body, "standby"));
	return answer_done(&a);
}

int backup_target_check(struct cli *cli)
{
	static const struct column columns[] = {{"NODE", "node", COLUMN_TEXT},
						{"STATE", "state", COLUMN_TEXT},
						{"PROBLEM", "message", COLUMN_TEXT}};
	struct answer a = daemon_ask(cli, "POST", target_of("/v1/targets/", cli->args[0], "/check"), NULL);
	bool is_usable = js_true(js_get(a.body, "is_usable"));
	show_list(cli, &a, "nodes", columns, ARRAY_COUNT(columns));
	answer_free(&a);
	return is_usable ? EXIT_DONE : EXIT_FAILED;
}

int backup_target_update(struct cli *cli)
{
	struct js *body = js_object();
	body_set_settings(cli, body);
	if (cli->values[OPT_URL])
		js_set_text(body, "url", cli->values[OPT_URL]);
	if (cli->values[OPT_NEW_PASSPHRASE_FILE]) {
		char *passphrase = passphrase_line(cli->values[OPT_NEW_PASSPHRASE_FILE]);
		if (!text_is_utf8(passphrase))
			fail(EXIT_FAILED, "save it as UTF-8", "the passphrase file %s is not UTF-8",
			     cli->values[OPT_NEW_PASSPHRASE_FILE]);
		body_take_secret(body, "new_passphrase", passphrase);
	}
	if (cli->values[OPT_NO_STANDBY]) {
		struct answer a =
			daemon_ask(cli, "DELETE", target_of("/v1/targets/", cli->args[0], "/standby"), NULL);
		if (!js_length(body)) { /* this works while the target is unreachable */
			js_free(body);
			show_done(cli, &a, "new volumes of target %s get no standby; existing standbys go on",
				  cli->args[0]);
			return answer_done(&a);
		}
		answer_free(&a);
	}
	if (!js_length(body))
		fail(EXIT_USAGE, "see 'oxbow target update --help'",
		     "nothing to change: give at least one setting, such as --credentials-file");
	struct answer a = daemon_ask(cli, "PATCH", target_of("/v1/targets/", cli->args[0], ""), body);
	show_done(cli, &a, "target %s updated", js_path_text(a.body, "name"));
	writer_explain(cli, a.body);
	if (cli->values[OPT_NEW_PASSPHRASE_FILE])
		show_remark(cli, "All its backups now need the new passphrase. Keep it outside this cluster, "
				 "and give it to other clusters that use the target.");
	return answer_done(&a);
}

int backup_target_remove(struct cli *cli)
{
	char id[UUID_TEXT_LEN + 1];
	struct answer found = daemon_get_any(cli, "/v1/targets/", cli->args[0], "");
	const bool may_be_lost = found.status == 404 && uuid_parse(cli->args[0], &(struct uuid){0}) != 0;
	answer_free(&found);
	if (may_be_lost) {
		found = daemon_ask(cli, "DELETE", target_of("/v1/targets/", cli->args[0], ""), NULL);
		show_done(cli, &found, "target %s is no longer reported as lost", cli->args[0]);
		return answer_done(&found);
	}
	daemon_resolve(cli, "/v1/targets/", cli->args[0], id, &found);
	if (js_true(js_get(found.body, "is_encrypted")) &&
	    !confirm(cli,
		     "The cluster forgets the passphrase, without which the backups are lost. Remove target "
		     "%s?",
		     js_path_text(found.body, "name")))
		fail(EXIT_FAILED, "", "nothing was removed");
	const char *name = js_path_text(found.body, "name");
	/* By its id the request is safe to send again. */
	struct answer a = daemon_ask(cli, "DELETE", target_of("/v1/targets/", id, ""), NULL);
	show_done(cli, &a, "target %s removed; its backups stay in %s", name,
		  js_path_text(found.body, "url"));
	answer_free(&found);
	return answer_done(&a);
}
