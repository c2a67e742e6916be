/* oxbow.c: reads the command line by the table of verbs, and runs one; see oxbow.h. */
#include "cli/command_line.h"
#include "cli/oxbow_verbs.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#define DEFAULT_SOCKET "/var/lib/oxbow/oxbow.sock"

/* ---- help ------------------------------------------------------------------------------------------------------------ */

static void command_print(const struct verb *v)
{
	printf("oxbow %s%s%s%s%s", v->noun, v->name ? " " : "", v->name ? v->name : "", *v->args ? " " : "",
	       v->args);
}

static void option_print(const struct option_text *o)
{
	char left[40];
	snprintf(left, sizeof(left), "%c%c%s--%s%s%s", o->letter ? '-' : ' ', o->letter ? o->letter : ' ',
		 o->letter ? ", " : "  ", o->name, o->metavar ? " " : "", o->metavar ? o->metavar : "");
	printf("  %-24s %s", left, o->help);
	if (o->alias)
		printf(" (also --%s)", o->alias);
	printf("\n");
}

static void verb_help(const struct verb *v)
{
	printf("Usage: ");
	command_print(v);
	bool has_optional = false;
	for (int i = 0; i < OPT_COUNT; i++)
		has_optional |= has_option(v->options, i) && !has_option(v->required, i);
	printf("%s\n\n%s%c%s.\n", has_optional ? " [OPTION]..." : "", "", v->summary[0] & ~0x20,
	       v->summary + 1);
	if (v->details)
		printf("%s\n", v->details);
	if (v->options)
		printf("\n");
	for (int i = 0; i < OPT_COUNT; i++) {
		if (has_option(v->options, i))
			option_print(&option_texts[i]);
	}
}

static void summary_print(const char *noun)
{
	char left[64];
	for (size_t i = 0; i < verb_count; i++) {
		const struct verb *v = &verbs[i];
		if (noun && strcmp(noun, v->noun) != 0)
			continue;
		if (!noun && i > 0 && v->name && strcmp(verbs[i - 1].noun, v->noun) != 0)
			printf("\n");
		if (!v->name && i > 0 && verbs[i - 1].name)
			printf("\n");
		snprintf(left, sizeof(left), "%s%s%s %s", v->noun, v->name ? " " : "", v->name ? v->name : "",
			 v->args);
		printf("  %-36s %s\n", left, v->summary);
	}
}

/* Every option any of the verbs takes, once. */
static void options_summary(const char *noun)
{
	bool taken[OPT_COUNT] = {0};
	for (size_t i = 0; i < verb_count; i++) {
		for (int o = 0; o < OPT_COUNT; o++)
			taken[o] |= (!noun || strcmp(noun, verbs[i].noun) == 0) &&
				    has_option(verbs[i].options, o);
	}
	printf("\nOptions:");
	for (int i = 0; i < OPT_COUNT; i++) {
		bool told = false; /* several verbs may have options of one name */
		for (int j = 0; j < i; j++)
			told |= taken[j] && strcmp(option_texts[i].name, option_texts[j].name) == 0;
		if (taken[i] && !told)
			printf(" --%s", option_texts[i].name);
	}
	printf("\n");
}

static void general_help(const char *noun)
{
	printf("Usage: oxbow [-s SOCKET] [-o table|json] [-q] %s ...\n\n", noun ? noun : "NOUN VERB");
	summary_print(noun);
	options_summary(noun);
	printf("\n  -s, --socket PATH     the daemon's socket [$OXBOW_SOCKET, or " DEFAULT_SOCKET "]\n"
	       "                        or https://HOST:PORT for a remote daemon (oxbowd --api)\n"
	       "      --token-file FILE  API token from 'oxbow token create' [$OXBOW_TOKEN_FILE]\n"
	       "      --ca-file FILE    CA that signed the daemon's certificate [$OXBOW_CA_FILE, or the "
	       "system's CAs]\n"
	       "      --cert-file FILE, --key-file FILE  client certificate to use instead of a token\n"
	       "  -o, --output FORMAT   table, or json for the API's response\n"
	       "  -q, --quiet           print only names in lists, and nothing for other commands\n"
	       "      --help, --version\n\n"
	       "Run 'oxbow NOUN VERB --help' for details. Name a volume as VOLUME, POOL/VOLUME or by its "
	       "UUID.\n"
	       "Exit status: 0 success, 1 failure, 2 usage error, 3 daemon unreachable.\n");
}

/* ---- options --------------------------------------------------------------------------------------------------------- */

static void verb_usage_check(const struct command_line *p, const struct verb *v)
{
	const char *space = v->name ? " " : "", *name = v->name ? v->name : "";
	char hint[200];
	snprintf(hint, sizeof(hint), "oxbow %s%s%s %s", v->noun, space, name, v->args);
	if (p->cli.arg_count < v->min_args)
		fail(EXIT_USAGE, hint, "too few arguments for %s%s%s", v->noun, space, name);
	if (p->cli.arg_count > v->max_args)
		fail(EXIT_USAGE, hint, "unexpected argument \"%s\" for %s%s%s", p->cli.args[v->max_args],
		     v->noun, space, name);
	for (int i = 0; i < OPT_COUNT; i++) {
		if (has_option(v->required, i) && !p->cli.values[i])
			fail(EXIT_USAGE, hint, "--%s is required", option_texts[i].name);
	}
	for (int i = 0; i < p->cli.arg_count; i++) {
		if (!*p->cli.args[i])
			fail(EXIT_USAGE, hint, "an argument is empty");
		if (!strstr(v->args, "FILE"))
			require_utf8(p->cli.args[i], "the argument");
	}
	for (int i = 0; i < OPT_COUNT; i++) {
		const char *kind = option_texts[i].metavar; /* a file that is opened here may have any name */
		if (p->cli.values[i] && kind && strcmp(kind, "FILE") != 0 && strcmp(kind, "DIR") != 0)
			require_utf8(p->cli.values[i], "the value");
	}
}

/* ---- main ------------------------------------------------------------------------------------------------------------ */

static const char *from_env(const char *given, const char *name)
{
	const char *value = getenv(name);
	return given ? given : value && *value ? value : NULL;
}

static struct client *client_make(struct command_line *p)
{
	const char *where = from_env(p->socket_path, "OXBOW_SOCKET");
	p->proof.token_file = from_env(p->proof.token_file, "OXBOW_TOKEN_FILE");
	p->proof.ca_file = from_env(p->proof.ca_file, "OXBOW_CA_FILE");
	char message[SECRET_MESSAGE_SIZE];
	if (!client_prove_with(&p->proof, message))
		fail(errno == EINVAL ? EXIT_FAILED : EXIT_USAGE, "", "%s", message);
	return client_new(where ? where : DEFAULT_SOCKET);
}

int main(int argc, char **argv)
{
	struct command_line p;
	terminal_guard_errors();
	command_line_parse(argc, argv, &p);
	if (p.version) {
		printf("oxbow " OXBOW_VERSION "\n");
		return EXIT_DONE;
	}
	if (!p.verb) {
		general_help(p.noun);
		return p.help ? EXIT_DONE : EXIT_USAGE;
	}
	if (p.help) {
		verb_help(p.verb);
		return EXIT_DONE;
	}
	verb_usage_check(&p, p.verb);
	/* Programs read metrics byte for byte. */
	if (p.verb->run != metrics_run || isatty(STDOUT_FILENO))
		terminal_guard_output(&p.cli);
	p.cli.client = client_make(&p);
	int status = p.verb->run(&p.cli);
	show_finish(&p.cli);
	client_free(p.cli.client);
	return fflush(stdout) == 0 ? status : EXIT_FAILED;
}
