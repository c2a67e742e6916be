/* oxbow.c: reads the command line by the table of verbs, and runs one; see src/cli/oxbow.h. */
#include "cli/command_line.h"
#include "cli/oxbow_verbs.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

static void verb_usage_check(const struct command_line *p, const struct verb *v)
{
	const char *space = v->name ? " " : "", *name = v->name ? v->name : "";
	char hint[200];
	snprintf(hint, sizeof(hint), "oxbow %s%s%s %s", v->noun, space, name, v->args);
	if (p->cli.arg_count < v->min_args)
		fail(EXIT_USAGE, hint, "too few arguments for %s%s%s", v->noun, space, name);
	if (p->cli.arg_count - 3 > v->max_args && p->cli.values[OPT_CRON])
		snprintf(hint, sizeof(hint), "put the cron expression in quotes: --cron '0 2 * * *'");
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

/*
 * Like rm, it goes on after a name that fails. Each name gets a process, because a failure ends the one that it happens in.
 * Only those processes return, each with its name as the one argument.
 */
static void names_fork(struct command_line *p)
{
	if (p->verb->takes_two_words && p->cli.arg_count == 2 && !strchr(p->cli.args[0], '@') &&
	    !strchr(p->cli.args[1], '@'))
		return; /* VOLUME NAME */
	struct uuid id;
	for (int i = 0; strchr(p->verb->args, '@') && i < p->cli.arg_count; i++)
		if (!strchr(p->cli.args[i], '@') && uuid_parse(p->cli.args[i], &id) != 0)
			fail(EXIT_USAGE, "nothing was deleted", "\"%s\" is not of the form %.*s",
			     p->cli.args[i], (int)strcspn(p->verb->args, "."), p->verb->args);
	if (p->verb->run == volume_delete) { /* "db monday" may be meant as a snapshot */
		struct cli cli = p->cli;
		cli.client = client_make(p);
		reach_other_nodes(&cli);
		for (int i = 0; i < cli.arg_count; i++) {
			char text[UUID_TEXT_LEN + 1];
			struct answer found;
			daemon_resolve(&cli, "/v1/volumes/", cli.args[i], text, &found);
			answer_free(&found);
		}
		client_free(cli.client);
	}
	int status = EXIT_DONE;
	for (int i = 0; i < p->cli.arg_count && status <= EXIT_FAILED; i++) {
		int ended;
		const pid_t child = fork();
		if (child == 0) {
			p->cli.args += i;
			p->cli.arg_count = 1;
			return;
		}
		if (child < 0 || waitpid(child, &ended, 0) != child)
			fail(EXIT_FAILED, "", "cannot start a process: %s", strerror(errno));
		if (ended)
			status = WIFEXITED(ended) ? WEXITSTATUS(ended) : EXIT_FAILED;
	}
	exit(status);
}

int main(int argc, char **argv)
{
	struct command_line p;
	terminal_guard_errors();
	if (argc > 1 && strcmp(argv[1], "__complete") == 0)
		return completion_run(argc - 1, argv + 1);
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
	if (p.verb->max_args == ARGS_EACH && p.cli.arg_count > 1)
		names_fork(&p);
	/* Programs read metrics byte for byte. */
	if (p.verb->run != metrics_run || isatty(STDOUT_FILENO))
		terminal_guard_output(&p.cli);
	p.cli.client = client_make(&p);
	int status = p.verb->run(&p.cli);
	show_finish(&p.cli);
	client_free(p.cli.client);
	return fflush(stdout) == 0 ? status : EXIT_FAILED;
}
