/* oxbow_generate.c: oxbow(1) and the CLI reference, from the table of verbs, so that neither can fall behind it; and the completion scripts. */
#include "oxbow.h"

#include <ctype.h>
#include <stdio.h>

/* ---- the man page ---------------------------------------------------------------------------------------------------- */

/* Text in roff: a hyphen that is to be copied is escaped, and no line may begin with a control character. */
static void roff(const char *text)
{
	for (const char *p = text; *p; p++) {
		if (*p == '-')
			fputs("\\-", stdout);
		else if (*p == '\\')
			fputs("\\e", stdout);
		else if (*p == '\'' && p == text)
			fputs("\\(aq", stdout);
		else
			putchar(*p);
	}
}

static void man_option(const struct option_text *o)
{
	printf(".TP\n.B ");
	if (o->letter)
		printf("\\-%c, ", o->letter);
	printf("\\-\\-");
	roff(o->name);
	if (o->alias) {
		printf(", \\-\\-");
		roff(o->alias);
	}
	printf("%s%s\n", o->metavar ? " " : "", o->metavar ? o->metavar : "");
	printf("%c", toupper(o->help[0]));
	roff(o->help + 1);
	printf(".\n");
}

static void man_verb(const struct verb *v)
{
	printf(".SS oxbow %s%s%s ", v->noun, v->name ? " " : "", v->name ? v->name : "");
	roff(v->args);
	printf("\n%c", toupper(v->summary[0]));
	roff(v->summary + 1);
	printf(".\n");
	if (v->details) {
		roff(v->details);
		printf("\n");
	}
	for (int i = 0; i < OPT_COUNT; i++) {
		if (has_option(v->options, i))
			man_option(&option_texts[i]);
	}
}

static void man_print(void)
{
	fputs(".TH OXBOW 1 \"\" \"Oxbow " OXBOW_VERSION "\" \"Oxbow\"\n"
	      ".SH NAME\n"
	      "oxbow \\- manage Oxbow pools, volumes, snapshots and clusters\n"
	      ".SH SYNOPSIS\n"
	      ".B oxbow\n"
	      "[\\-s SOCKET] [\\-o table|json] [\\-q] NOUN VERB ...\n"
	      ".SH DESCRIPTION\n"
	      "oxbow sends requests to\n"
	      ".BR oxbowd (8)\n"
	      "over its Unix socket, which needs root or write access to the socket. With a token or a "
	      "certificate, it can also manage a remote daemon.\n"
	      ".PP\n"
	      "Name a pool by its name or UUID, a volume as VOLUME, POOL/VOLUME or by its UUID, and a "
	      "snapshot as\n"
	      "VOLUME@SNAPSHOT, POOL/VOLUME@SNAPSHOT or by its UUID.\n"
	      ".PP\n"
	      "If the connection is lost, the request is retried and takes effect only once.\n"
	      ".SH OPTIONS\n"
	      ".TP\n"
	      ".B \\-s, \\-\\-socket PATH\n"
	      "The daemon's socket, or for a remote daemon\n"
	      "https://HOST:PORT.\n"
	      ".TP\n"
	      ".B \\-\\-token\\-file FILE\n"
	      "The API token for a remote daemon, as printed by\n"
	      ".BR \"oxbow token create\" .\n"
	      ".TP\n"
	      ".B \\-\\-ca\\-file FILE\n"
	      "The CA that signed the daemon's certificate. By default, the system's CAs are trusted.\n"
	      ".TP\n"
	      ".B \\-\\-cert\\-file FILE, \\-\\-key\\-file FILE\n"
	      "A client certificate to use instead of a token.\n"
	      ".TP\n"
	      ".B \\-o, \\-\\-output table|wide|json\n"
	      "Print a table, or the API's JSON response. On a terminal, a table leaves out the columns that "
	      "do not fit; wide keeps them.\n"
	      ".TP\n"
	      ".B \\-q, \\-\\-quiet\n"
	      "Print only names in lists, and nothing for changes.\n"
	      ".TP\n"
	      ".B \\-\\-help, \\-\\-version\n"
	      "Print the help or the version, and exit. After a noun and verb, \\-\\-help describes that "
	      "command.\n"
	      ".SH COMMANDS\n",
	      stdout);
	for (size_t i = 0; i < verb_count; i++)
		man_verb(&verbs[i]);
	fputs(".SH ENVIRONMENT\n"
	      ".TP\n"
	      ".B OXBOW_SOCKET\n"
	      "The daemon's socket if \\-s is not given. The default is /var/lib/oxbow/oxbow.sock.\n"
	      ".TP\n"
	      ".B OXBOW_TOKEN_FILE, OXBOW_CA_FILE\n"
	      "Defaults for \\-\\-token\\-file and \\-\\-ca\\-file.\n"
	      ".TP\n"
	      ".B OXBOW_IO_BACKEND\n"
	      "auto, io_uring or epoll, for commands that read backups without a daemon. See oxbowd(8).\n"
	      ".SH EXIT STATUS\n"
	      ".TP\n"
	      ".B 0\n"
	      "Success.\n"
	      ".TP\n"
	      ".B 1\n"
	      "The command failed, or a check (ready, check) found a problem.\n"
	      ".TP\n"
	      ".B 2\n"
	      "Usage error.\n"
	      ".TP\n"
	      ".B 3\n"
	      "The daemon is unreachable.\n"
	      ".SH SEE ALSO\n"
	      ".BR oxbowd (8),\n"
	      ".BR nbdcopy (1),\n"
	      ".BR qemu\\-img (1)\n",
	      stdout);
}

/* ---- the CLI reference, docs/cli.md ---------------------------------------------------------------------------------- */

/* Prints help text as a Markdown sentence on one line. Options become code, because renderers turn "--" into a dash. */
static void markdown_text(const char *text)
{
	for (const char *p = text; *p; p++) {
		if (strncmp(p, "--", 2) == 0 && islower((unsigned char)p[2])) {
			int length = (int)strspn(p, "-abcdefghijklmnopqrstuvwxyz");
			printf("`%.*s`", length, p);
			p += length - 1;
		} else if (strchr("\\`*_<|", *p)) {
			printf("\\%c", *p);
		} else {
			putchar(*p == '\n' ? ' ' : *p);
		}
	}
}

static void markdown_verb(const struct verb *v)
{
	const char *space = v->name ? " " : "", *name = v->name ? v->name : "";
	printf("\n## %s%s%s\n\n", v->noun, space, name);
	printf("    oxbow %s%s%s%s%s\n\n", v->noun, space, name, *v->args ? " " : "", v->args);
	putchar(toupper((unsigned char)v->summary[0]));
	markdown_text(v->summary + 1);
	printf(v->details ? ". " : ".");
	if (v->details)
		markdown_text(v->details);
	putchar('\n');

	bool has_header = false;
	for (int i = 0; i < OPT_COUNT; i++) {
		const struct option_text *o = &option_texts[i];
		if (!has_option(v->options, i))
			continue;
		if (!has_header)
			printf("\n| option | meaning |\n|---|---|\n");
		has_header = true;
		printf("| ");
		if (o->letter)
			printf("`-%c`, ", o->letter);
		printf("`--%s%s%s`", o->name, o->metavar ? " " : "", o->metavar ? o->metavar : "");
		if (o->alias)
			printf(", `--%s`", o->alias);
		printf(" | ");
		markdown_text(o->help);
		printf(" |\n");
	}
}

static void markdown_print(void)
{
	fputs("# CLI reference\n\n"
	      "`make docs` generates this page with `oxbow generate markdown`. "
	      "The daemon's options are in `man oxbowd`.\n\n"
	      "    oxbow [-s SOCKET] [-o table|json] [-q] NOUN VERB ...\n\n"
	      "| global option | meaning |\n|---|---|\n"
	      "| `-s`, `--socket PATH` | the daemon's socket, or `https://HOST:PORT` "
	      "[`$OXBOW_SOCKET`, or /var/lib/oxbow/oxbow.sock] |\n"
	      "| `--token-file FILE` | the API token for a remote daemon [`$OXBOW_TOKEN_FILE`] |\n"
	      "| `--ca-file FILE` | the CA of its certificate [`$OXBOW_CA_FILE`, or the system's] |\n"
	      "| `--cert-file FILE`, `--key-file FILE` | a client certificate instead of a token |\n"
	      "| `-o`, `--output FORMAT` | `table`; `wide`, which keeps the columns that do not fit the "
	      "terminal; or `json` for the API's response |\n"
	      "| `-q`, `--quiet` | print only names in lists, and nothing for changes |\n\n"
	      "Exit status: 0 success, 1 failure, 2 usage error, 3 daemon unreachable.\n",
	      stdout);
	for (size_t i = 0; i < verb_count; i++)
		markdown_verb(&verbs[i]);
}

int generate_run(struct cli *cli)
{
	if (strcmp(cli->args[0], "man") == 0)
		man_print();
	else if (strcmp(cli->args[0], "bash") == 0)
		fputs(completion_bash, stdout);
	else if (strcmp(cli->args[0], "zsh") == 0)
		fputs(completion_zsh, stdout);
	else if (strcmp(cli->args[0], "fish") == 0)
		fputs(completion_fish, stdout);
	else if (strcmp(cli->args[0], "markdown") == 0)
		markdown_print();
	else
		fail(EXIT_USAGE, "oxbow generate man|bash|zsh|fish|markdown", "cannot generate \"%s\"",
		     cli->args[0]);
	return EXIT_DONE;
}
