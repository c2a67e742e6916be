/*
 * command_line.h: finds the verb, its options and its arguments in argv.
 *
 * Options may stand anywhere, also before the noun and the verb. A mistake ends the program with EXIT_USAGE.
 */
#ifndef OXBOW_CLI_COMMAND_LINE_H
#define OXBOW_CLI_COMMAND_LINE_H

#include "oxbow.h"

#define DEFAULT_SOCKET "/var/lib/oxbow/oxbow.sock"

struct command_line {
	const char *noun;	 /* as in verbs[]; NULL if none was given */
	const struct verb *verb; /* NULL if none was given */
	struct cli cli;		 /* without a client */
	struct client_proof proof;
	const char *socket_path;
	bool help, version;
	bool is_unfinished;
	const struct option_text *awaited; /* ends an unfinished line, and lacks its value */
};

/* Reorders argv, and `out` points into it. */
void command_line_parse(int argc, char **argv, struct command_line *out);
/* The same for the words before a cursor. */
void command_line_parse_unfinished(int argc, char **argv, struct command_line *out);
/* The options of `v`, which may be NULL, and then the global ones. *id begins at -1. NULL after the last. */
const struct option_text *option_next(const struct verb *v, int *id);
/* For the daemon that the options or the environment name. */
struct client *client_make(struct command_line *p);

/*
 * completion.c: 'oxbow __complete WORD...'. The last word is the one at the cursor, and may be empty. It prints each word that could replace
 * it, a tab and a description; or one line, ":files" or ":folders". It ends within 2 s. `argv[0]` is not read.
 */
int completion_run(int argc, char **argv);

/* ---- command_names.c: nouns, verbs and their aliases ---- */

/* The name in verbs[] for what the user typed; NULL if it is no noun. */
const char *noun_lookup(const char *word);
/* `word` may be NULL. `has_args` tells whether "get" means list or show. NULL if there is no such verb. */
const struct verb *verb_lookup(const char *noun, const char *word, bool has_args);
/* Both suggest the nearest name. */
_Noreturn void fail_unknown_noun(const char *word);
_Noreturn void fail_unknown_verb(const char *noun, const char *word);

/* oxbow_help.c. `noun` NULL: of all nouns. */
void general_help(const char *noun);
void verb_help(const struct verb *v);

#endif
