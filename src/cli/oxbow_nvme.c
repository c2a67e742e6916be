/*
 * oxbow_nvme.c: who may connect to a volume over NVMe, and who is. Secrets are read from files or made here; one that was made is shown
 * this once, with the answer.
 */
#include "health_output.h"
#include "oxbow_verbs.h"

#include "data/nvme/nvme_nqn.h"
#include "data/nvme/nvme_secret.h"

#include <stdio.h>
#include <sys/random.h>

char *secret_new(char *(*format)(const struct nvme_secret *s, char *text))
{
	struct nvme_secret s = {.hash = 1, .len_bytes = 32};
	char *text = mem_alloc(NVME_SECRET_TEXT_SIZE);
	if (getrandom(s.key, s.len_bytes, 0) != s.len_bytes)
		fail(EXIT_FAILED, "", "cannot get random numbers from the kernel");
	return format(&s, text);
}

static char *host_target(const struct cli *cli, const char *volume_id, const char *after)
{
	struct text t = {0};
	text_printf(&t, "/v1/volumes/%s/hosts/", volume_id);
	target_add(&t, cli->args[1]);
	text_add(&t, after);
	return t.data;
}

/* What was made for the host, to be shown this once; NULL: nothing. */
struct made {
	const char *secret, *tls_key;
};

static void show_made_as_json(const struct answer *a, const struct made *made)
{
	struct js *whole = js_load(text_get(&a->raw), a->raw.len_bytes);
	if (made->secret)
		js_set_text(whole, "secret", made->secret);
	if (made->tls_key)
		js_set_text(whole, "tls_key", made->tls_key);
	show_js(whole);
	js_free(whole);
}

static void show_allowed(const struct cli *cli, const struct answer *a, const struct made *made)
{
	if (!made->secret && !made->tls_key) {
		show_done(cli, a, "%s may connect to volume %s", cli->args[1], cli->args[0]);
		return;
	}
	show_remark(cli, "%s may connect to volume %s with this %s, shown only once:", cli->args[1],
		    cli->args[0],
		    !made->tls_key  ? "secret"
		    : !made->secret ? "TLS key"
				    : "secret and TLS key");
	if (cli->json)
		show_made_as_json(a, made);
	else
		printf("%s%s%s\n", made->secret ? made->secret : "",
		       made->secret && made->tls_key ? "\n" : "", made->tls_key ? made->tls_key : "");
}

/* From a file, or made, or none; to be free()d. */
static char *secret_option(const struct cli *cli, enum verb_option file, enum verb_option generate,
			   char *(*format)(const struct nvme_secret *s, char *text))
{
	if (cli->values[file] && cli->values[generate])
		fail(EXIT_USAGE, "", "--%s and --%s cannot be combined", option_texts[file].name,
		     option_texts[generate].name);
	if (cli->values[file])
		return secret_value(cli->values[file],
				    file == OPT_TLS_KEY_FILE ? SECRET_TLS_KEY : SECRET_NVME);
	return cli->values[generate] ? secret_new(format) : NULL;
}

/* 'oxbow attach' adds no name to a list that has secrets, but those that it added before are still there. */
static void bare_attachments_warn(struct cli *cli, const char *id)
{
	struct answer a = daemon_get_all(cli, target_of("/v1/volumes/", id, "/hosts"));
	const struct js *hosts = js_get(a.body, "hosts");
	for (size_t i = 0; i < js_length(hosts); i++) {
		const char *host = nvme_nqn_to_attachment(js_path_text(js_at(hosts, i), "nqn"), NULL);
		if (host && !js_true(js_get(js_at(hosts, i), "has_tls_key")))
			show_warning(cli,
				     "%s has the volume attached and is still admitted by its name alone; "
				     "detach it there, and attach it again",
				     terminal_line(host));
	}
	answer_free(&a);
}

int volume_allow(struct cli *cli)
{
	reach_other_nodes(cli);
	char id[UUID_TEXT_LEN + 1];
	struct answer found;
	struct js *body = js_object();
	const char *controller_file = cli->values[OPT_CONTROLLER_SECRET_FILE];
	char *secret = secret_option(cli, OPT_SECRET_FILE, OPT_GENERATE_SECRET, nvme_secret_format);
	char *tls_key = secret_option(cli, OPT_TLS_KEY_FILE, OPT_GENERATE_TLS_KEY, nvme_tls_key_format);
	char *controller_secret = controller_file ? secret_value(controller_file, SECRET_NVME) : NULL;
	struct made made = {.secret = cli->values[OPT_GENERATE_SECRET] ? secret : NULL,
			    .tls_key = cli->values[OPT_GENERATE_TLS_KEY] ? tls_key : NULL};
	if (secret)
		js_set_text(body, "secret", secret);
	if (controller_secret)
		js_set_text(body, "controller_secret", controller_secret);
	if (tls_key)
		js_set_text(body, "tls_key", tls_key);
	if (cli->values[OPT_NAME_ONLY])
		js_set_bool(body, "name_only", true);
	daemon_resolve(cli, "/v1/volumes/", cli->args[0], id, &found);
	answer_free(&found);
	struct answer a = daemon_ask(cli, "PUT", host_target(cli, id, ""), body);
	if (secret || tls_key)
		bare_attachments_warn(cli, id);
	show_allowed(cli, &a, &made);
	free(secret);
	free(controller_secret);
	free(tls_key);
	return answer_done(&a);
}

static int volume_disallow_all(struct cli *cli, const char *id)
{
	struct answer mode = daemon_get(cli, "/v1/nvme", "", "");
	const bool requires_listing =
		js_true(js_get(mode.body, "requires_listing")) || !js_true(js_get(mode.body, "is_served"));
	answer_free(&mode);
	bool is_sure =
		requires_listing
			? confirm(cli,
				  "Remove all hosts from the access list of volume %s, also those that have "
				  "it attached?",
				  cli->args[0])
			: confirm(cli, "Allow any host that can reach the listener to connect to volume %s?",
				  cli->args[0]);
	if (!is_sure)
		return EXIT_FAILED;
	struct answer a =
		daemon_ask(cli, "DELETE", target_of("/v1/volumes/", id, "/hosts?to_anyone=true"), NULL);
	show_done(cli, &a,
		  requires_listing ? "the access list of volume %s is empty"
				   : "any host may now connect to volume %s",
		  cli->args[0]);
	return answer_done(&a);
}

int volume_disallow(struct cli *cli)
{
	reach_other_nodes(cli);
	char id[UUID_TEXT_LEN + 1];
	struct answer found;
	bool is_all = cli->values[OPT_ALL];
	if (is_all == (cli->arg_count == 2))
		fail(EXIT_USAGE, "oxbow volume disallow VOLUME HOSTNQN, or --all",
		     "give either a host NQN or --all");
	daemon_resolve(cli, "/v1/volumes/", cli->args[0], id, &found);
	answer_free(&found);
	if (is_all)
		return volume_disallow_all(cli, id);
	char how[40];
	snprintf(how, sizeof(how), "?to_anyone=%s%s", cli->values[OPT_YES] ? "true" : "false",
		 cli->values[OPT_IF_LISTED] ? "&if_listed=true" : "");
	struct answer a = daemon_ask(cli, "DELETE", host_target(cli, id, how), NULL);
	show_done(cli, &a, "%s may no longer connect to volume %s", cli->args[1], cli->args[0]);
	return answer_done(&a);
}

int volume_unreserve(struct cli *cli)
{
	reach_other_nodes(cli);
	char id[UUID_TEXT_LEN + 1];
	struct answer found;
	daemon_resolve(cli, "/v1/volumes/", cli->args[0], id, &found);
	answer_free(&found);
	bool is_sure = confirm(
		cli,
		"Clear the reservation of volume %s? Hosts that rely on it for fencing lose that protection.",
		cli->args[0]);
	if (!is_sure)
		return EXIT_FAILED;
	struct answer a = daemon_ask(cli, "DELETE", target_of("/v1/volumes/", id, "/reservation"), NULL);
	show_done(cli, &a, "volume %s: reservation cleared", cli->args[0]);
	return answer_done(&a);
}

int nvme_list(struct cli *cli)
{
	static const struct column columns[] = {
		{"HOST", "host", COLUMN_TEXT},		{"FROM", "peer", COLUMN_TEXT},
		{"VOLUME", "volume", COLUMN_TEXT},	{"QUEUES", "io_queues", COLUMN_COUNT},
		{"COMMANDS", "commands", COLUMN_COUNT}, {"ERRORS", "errors", COLUMN_COUNT},
		{"TLS", "is_tls", COLUMN_YES},		{"AUTHENTICATED", "is_authenticated", COLUMN_YES},
		{"HOLDER", "is_holder", COLUMN_YES},	{"ELSEWHERE", "is_elsewhere", COLUMN_YES},
		{"SINCE", "since", COLUMN_TIME}};
	struct answer a = cli->arg_count ? daemon_get(cli, "/v1/nvme?volume=", cli->args[0], "")
					 : daemon_get(cli, "/v1/nvme", "", "");
	show_list(cli, &a, "associations", columns, ARRAY_COUNT(columns));
	return answer_done(&a);
}
