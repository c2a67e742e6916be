/*
 * completion.c: what may follow on a command line, for dist/oxbow.bash, oxbow.zsh and oxbow.fish; see command_line.h.
 *
 * The table of verbs says which placeholder stands at the cursor, such as VOLUME, and rules[] says where its values come from. So a new
 * verb needs nothing here, unless it has a new kind of object. Only GET requests are sent.
 */
#include "backups.h"
#include "command_line.h"

#include "host/attach/attach.h"

#include <ctype.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#define TIME_LIMIT_S 2

/* A list of the API. */
struct source {
	const char *path, *list;
	const char *field, *scope; /* with a scope, the value is SCOPE/FIELD */
	const char *about;	   /* a field that zsh and fish show beside the value */
	const char *after_volume;  /* if set, the volume at hand and then this are appended to the path */
	const struct source *next; /* is tried if this one has no match */
};

/* Other nodes are asked last, since one that is down makes the answer late. */
static const struct source far_volumes = {"/v1/volumes?all=true&fields=name,pool", "volumes", "name", "pool"},
			   volumes = {"/v1/volumes?fields=name", "volumes", "name", .next = &far_volumes},
			   snapshots = {"/v1/volumes/", "snapshots", "name", NULL, "created", "/snapshots"},
			   backups = {"/v1/backups?volume=", "backups", "name", NULL, "created", ""},
			   backed_up = {"/v1/backups", "backups", "volume"},
			   trash_ids = {"/v1/trash", "entries", "id", .about = "name"},
			   trash = {"/v1/trash", "entries", "name", .next = &trash_ids},
			   placed_pools = {"/v1/pool-records", "pools", "name", "node"},
			   pools = {"/v1/pool-records", "pools", "name", NULL, "node", .next = &placed_pools},
			   nodes = {"/v1/nodes", "nodes", "name"},
			   targets = {"/v1/targets", "targets", "name", .about = "url"},
			   schedules = {"/v1/schedules", "schedules", "name", .about = "cron"},
			   channels = {"/v1/channels", "channels", "name", .about = "kind"},
			   tokens = {"/v1/tokens", "tokens", "name", .about = "role"},
			   jobs = {"/v1/jobs", "jobs", "id", .about = "subject"},
			   groups = {"/v1/snapshot-groups", "groups", "name", .about = "created"},
			   keys = {"/v1/master-keys", "keys", "name"},
			   allowed_hosts = {"/v1/volumes/", "hosts", "nqn", .after_volume = "/hosts"},
			   connected_hosts = {"/v1/nvme", "associations", "host"};

static const char FILES[] = "files", FOLDERS[] = "folders", ATTACHED[] = "attached";

/* The first rule that fits decides. A placeholder without one is its own list of choices, if it looks like "on|off". */
static const struct rule {
	const char *where;	 /* a noun, a noun and its verb, or an option; NULL: anywhere */
	const char *placeholder; /* NULL: any */
	const struct source *source;
	const char *words; /* or one of the three above */
} rules[] = {
	{"--output", .words = "table|wide|json"},
	{"--spread", .words = "node|zone|pool"},
	{"--locality", .words = "none|best-effort|strict"},
	{"--quorum", .words = "auto|majority|metastore"},
	{"--level", .words = "info|warn|error"},
	{"--kind", .words = "webhook|slack|discord|teams|telegram|gotify|ntfy|smtp|ping"},
	{"--image-format", .words = "raw|qcow2|vmdk|vhdx|vhd|vdi"},
	{"--addressing", .words = "path|virtual"},
	{"--block-size", .words = "512|4096"},
	{"--replicas", .words = "auto|1|2|3"},
	{"--default-replicas", .words = "auto|0|1|2|3"},
	{"--cron", .words = "@hourly|@daily|@weekly|@monthly"},
	{"--by", .words = "nvme|ublk|knbd|nbd"},
	{"--master-key", .source = &keys},
	{"--about", .source = &volumes},
	{"--from", "URL", .words = FOLDERS},
	{"--url", .words = FOLDERS},
	{"token", "ROLE", .words = "read|operate|admin|attach"},
	{"ui", "ROLE", .words = "read|operate|admin"},
	{"top", "KEY", .words = "requests|bytes|latency|name"},
	{"volume list", "KEY", .words = "name|size|used"},
	{"volume undelete", "NAME", &trash},
	{"volume promote", "BACKUP|TIME", &backups},
	{"volume allow", "HOSTNQN", &connected_hosts},
	{"volume disallow", "HOSTNQN", &allowed_hosts},
	{"replica replace", "NEW", &pools},
	{"snapshot create-group", "NAME", &volumes},
	{"snapshot delete-group", "NAME", &groups},
	{"snapshot usage", "LAST", &snapshots},
	{"backup create", "VOLUME", &volumes},
	{"backup cancel", "VOLUME", &volumes},
	{"backup throttle", "VOLUME", &volumes},
	{"--into", .source = &volumes},
	{"backup", "VOLUME", &backed_up},
	{"target add", "URL", .words = FOLDERS},
	{"target add", "NAME"},
	{"target", "NAME", &targets},
	{"schedule create", "NAME"},
	{"schedule", "NAME", &schedules},
	{"notify add", "NAME"},
	{"notify", "NAME", &channels},
	{"token revoke", "NAME", &tokens},
	{"trash", "NAME", &trash},
	{"job", "ID", &jobs},
	{"detach", "VOLUME", .words = ATTACHED},
	{"libvirt", "TARGET"},
	{NULL, "VOLUME", &volumes},
	{NULL, "SNAPSHOT", &snapshots},
	{NULL, "POOL", &pools},
	{NULL, "NODE", &nodes},
	{NULL, "TARGET", &targets},
	{NULL, "FILE", .words = FILES},
	{NULL, "TOKEN|FILE", .words = FILES},
	{NULL, "PATH", .words = FILES},
	{NULL, "DIR", .words = FOLDERS},
};

struct completion {
	struct command_line line;
	const char *word;   /* at the cursor */
	const char *typed;  /* its part that is completed: after "--option=", "db,", or "db@" */
	const char *suffix; /* for each value */
	const char *volume; /* whose snapshots, backups or hosts are meant */
	struct js *offered;
};

static void offer(struct completion *c, const char *value, const char *about)
{
	if (!*value || strncmp(value, c->typed, strlen(c->typed)) != 0 || !text_is_printable(value) ||
	    js_get(c->offered, value))
		return;
	js_set_bool(c->offered, value, true);
	printf("%.*s%s%s\t%s\n", (int)(c->typed - c->word), c->word, value, c->suffix,
	       text_is_printable(about) ? about : "");
}

static void words_offer(struct completion *c, const char *words)
{
	char *copy = mem_strdup(words), *rest = copy;
	for (const char *word; (word = strsep(&rest, "|"));)
		offer(c, word, "");
	free(copy);
}

static void source_offer(struct completion *c, const struct source *s)
{
	struct answer a;
	struct text path = {0};
	if (s->after_volume && !c->volume)
		return;
	text_add(&path, s->path);
	if (s->after_volume) {
		target_add(&path, c->volume);
		text_add(&path, s->after_volume);
	}
	if (s == &backups || s == &backed_up)
		query_add(&path, "target", c->line.cli.values[OPT_TARGET]);
	else if (s->after_volume && strchr(c->volume, '/'))
		query_add(&path, "all", "true");
	client_call(c->line.cli.client, "GET", text_get(&path), NULL, CLIENT_ONCE, &a);
	const struct js *list = js_get(a.body, s->list);
	for (size_t i = 0; i < js_length(list); i++) {
		const struct js *item = js_at(list, i);
		const char *scope = s->scope ? js_path_text(item, s->scope) : "";
		char *value = mem_printf("%s%s%s", scope, *scope ? "/" : "", js_path_text(item, s->field));
		offer(c, value, s->about ? js_path_text(item, s->about) : "");
		free(value);
	}
	answer_free(&a);
	text_free(&path);
	if (s->next && !js_length(c->offered))
		source_offer(c, s->next);
}

static void attachment_offer(void *ctx, const struct attach_record *r, int err)
{
	if (!err)
		offer(ctx, r->link, r->device);
}

static void rule_offer(struct completion *c, const struct rule *r)
{
	const char *const *values = c->line.cli.values;
	if (r->words == FILES || r->words == FOLDERS) {
		printf(":%s\n", r->words);
	} else if (r->words == ATTACHED && !values[OPT_ON]) {
		struct attach attach = {.state_dir = values[OPT_STATE_DIR] ?: DEFAULT_STATE_DIR};
		if (attach_walk(&attach, attachment_offer, c) != 0) /* only root can read them */
			source_offer(c, &volumes);
	} else if (r->words == ATTACHED) {
		source_offer(c, &volumes);
	} else if (r->words) {
		words_offer(c, r->words);
	} else if (r->source && !values[OPT_FROM_URL]) { /* with --from, the daemon's backups are not meant */
		source_offer(c, r->source);
	}
}

static const struct rule *rule_find(const struct verb *v, const struct option_text *o,
				    const char *placeholder)
{
	char command[64], option[64];
	snprintf(command, sizeof(command), "%s %s", v ? v->noun : "", v && v->name ? v->name : "");
	snprintf(option, sizeof(option), "--%s", o ? o->name : "");
	for (const struct rule *r = rules; r < rules + ARRAY_COUNT(rules); r++) {
		const bool is_here = !r->where || strcmp(r->where, option) == 0 ||
				     strcmp(r->where, command) == 0 || (v && strcmp(r->where, v->noun) == 0);
		/* An option's NAME is never that of the noun's object. */
		if (is_here && (!r->placeholder || (strcmp(r->placeholder, placeholder) == 0 &&
						    !(o && strcmp(placeholder, "NAME") == 0))))
			return r;
	}
	return NULL;
}

/* `form` is an option's metavar or a word of a verb's usage, such as "[VOLUME[@NAME]]", and ends at a blank. */
static void value_offer(struct completion *c, const struct option_text *o, const char *form)
{
	char placeholder[64];
	const bool is_optional = *form == '[';
	form += is_optional;
	const size_t length = strcspn(form, "[]@,. ");
	snprintf(placeholder, sizeof(placeholder), "%.*s", (int)length, form);
	const struct rule *r = rule_find(c->line.verb, o, placeholder);
	if ((form[length] == ',' || (o && o->is_list) || strcmp(placeholder, "TRANSPORT") == 0 ||
	     (r && r->source == &volumes)) &&
	    strchr(c->typed, ','))
		c->typed = strrchr(c->typed, ',') + 1;
	const char *at = strchr(c->typed, '@');
	if (r && at && strcmp(placeholder, "VOLUME") == 0 && r->source) {
		c->volume = mem_printf("%.*s", (int)(at - c->typed), c->typed);
		c->typed = at + 1;
		rule_offer(c, &(struct rule){.source = r->source == &backed_up ? &backups : &snapshots});
	} else if (r) {
		/* In brackets, as in "[VOLUME@NAME [NEW]]", the volume may stand alone. */
		const bool is_revert =
			!o && has_option(c->line.verb->options, OPT_UNDO) && !c->line.cli.values[OPT_UNDO];
		c->suffix = (form[length] == '@' && !is_optional) || is_revert ? "@" : "";
		rule_offer(c, r);
	} else if (islower((unsigned char)*placeholder)) {
		words_offer(c, placeholder);
	}
}

/* The word of the verb's usage that the next argument stands for; NULL if it takes no more. */
static const char *argument_form(const struct verb *v, int index)
{
	const char *form = v->args;
	if (index >= v->max_args)
		return NULL;
	for (const char *blank; index > 0 && (blank = strchr(form, ' ')) && blank[1] != '-'; index--)
		form = blank + 1;
	return form;
}

static void commands_offer(struct completion *c)
{
	const char *noun = c->line.noun;
	if (!noun && !c->line.help)
		offer(c, "help", "");
	for (const struct verb *v = verbs; v < verbs + verb_count; v++) {
		if (!noun)
			offer(c, v->noun, v->name ? "" : v->summary);
		else if (strcmp(v->noun, noun) == 0 && v->name && !v->run_by)
			offer(c, v->name, v->summary);
	}
}

static void options_offer(struct completion *c)
{
	const struct option_text *o;
	for (int id = -1; (o = option_next(c->line.verb, &id));) {
		char *name = mem_printf("--%s", o->name);
		offer(c, name, o->help ?: "");
		free(name);
	}
}

static void time_is_up(int signal_number)
{
	(void)signal_number;
	_exit(EXIT_UNREACHED);
}

int completion_run(int argc, char **argv)
{
	static struct completion c = {.suffix = ""};
	if (argc < 2)
		fail(EXIT_USAGE, "see 'oxbow generate bash'", "this command is for the shells' completion");
	/* Nothing may hold the shell up or read its keys: no daemon, no name server, and no token in a pipe. */
	signal(SIGALRM, time_is_up);
	alarm(TIME_LIMIT_S);
	dup2(open("/dev/null", O_RDONLY | O_CLOEXEC), STDIN_FILENO);

	c.word = c.typed = argv[--argc];
	c.offered = js_object();
	const char *home = getenv("HOME"), *equals = strchr(c.word, '=');
	for (int i = 1; home && i < argc; i++)
		if (strncmp(argv[i], "~/", 2) == 0)
			argv[i] = mem_printf("%s%s", home, argv[i] + 1);
	if (equals && strncmp(c.word, "--", 2) == 0) {
		argv[argc++] = mem_printf("%.*s", (int)(equals - c.word), c.word);
		c.typed = equals + 1;
	}
	command_line_parse_unfinished(argc, argv, &c.line);
	struct cli *cli = &c.line.cli;
	cli->client = client_make(&c.line);
	if (cli->arg_count)
		c.volume = mem_printf("%.*s", (int)strcspn(cli->args[0], "@"), cli->args[0]);

	const char *form = c.line.verb ? argument_form(c.line.verb, cli->arg_count) : NULL;
	if (c.line.awaited)
		value_offer(&c, c.line.awaited, c.line.awaited->metavar);
	else if (*c.word == '-' || (c.line.verb && !form))
		options_offer(&c);
	else if (!c.line.verb)
		commands_offer(&c);
	else if (!c.line.help)
		value_offer(&c, NULL, form);
	return fflush(stdout) == 0 ? EXIT_DONE : EXIT_FAILED;
}
