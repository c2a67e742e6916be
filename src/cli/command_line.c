/*
 * command_line.c: see command_line.h.
 *
 * getopt_long cannot do this: the options depend on the verb, which may come after them.
 */
#include "command_line.h"

#include "base/spelling.h"

#include <limits.h>
#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <strings.h>

/* Global options are numbered after those of verbs. */
enum {
	GLOBAL_SOCKET = OPT_COUNT,
	GLOBAL_OUTPUT,
	GLOBAL_JSON,
	GLOBAL_QUIET,
	GLOBAL_TOKEN,
	GLOBAL_CA,
	GLOBAL_CERT,
	GLOBAL_KEY,
	GLOBAL_HELP,
	GLOBAL_VERSION,
	OPTION_END,
	OPTION_UNKNOWN = -1,
	OPTION_AMBIGUOUS = -2,
};

static const struct option_text global_options[OPTION_END - OPT_COUNT] = {
	[GLOBAL_SOCKET - OPT_COUNT] = {.name = "socket", .metavar = "PATH", .letter = 's'},
	[GLOBAL_OUTPUT -
		OPT_COUNT] = {.name = "output", .metavar = "FORMAT", .letter = 'o', .alias = "format"},
	[GLOBAL_JSON - OPT_COUNT] = {.name = "json"},
	[GLOBAL_QUIET - OPT_COUNT] = {.name = "quiet", .letter = 'q'},
	[GLOBAL_TOKEN - OPT_COUNT] = {.name = "token-file", .metavar = "FILE"},
	[GLOBAL_CA - OPT_COUNT] = {.name = "ca-file", .metavar = "FILE"},
	[GLOBAL_CERT - OPT_COUNT] = {.name = "cert-file", .metavar = "FILE"},
	[GLOBAL_KEY - OPT_COUNT] = {.name = "key-file", .metavar = "FILE"},
	[GLOBAL_HELP - OPT_COUNT] = {.name = "help", .letter = 'h'},
	[GLOBAL_VERSION - OPT_COUNT] = {.name = "version", .letter = 'V'},
};

static const struct option_text *option_at(int id)
{
	return id < OPT_COUNT ? &option_texts[id] : &global_options[id - OPT_COUNT];
}

static bool verb_takes(const struct verb *v, int id)
{
	return id >= OPT_COUNT || (v && has_option(v->options, id));
}

/* 2: `typed` is the name; 1: it abbreviates the name; 0: no match. '_' may stand for '-'. */
static int name_match(const char *name, const char *typed, size_t len)
{
	if (!name || len == 0 || len > strlen(name))
		return 0;
	for (size_t i = 0; i < len; i++) {
		if (name[i] != (typed[i] == '_' ? '-' : typed[i]))
			return 0;
	}
	return name[len] ? 1 : 2;
}

static int option_match(int id, const char *typed, size_t len)
{
	int by_name = name_match(option_at(id)->name, typed, len);
	int by_alias = name_match(option_at(id)->alias, typed, len);
	return by_name > by_alias ? by_name : by_alias;
}

static int option_by_name(const struct verb *v, const char *typed, size_t len)
{
	int found = OPTION_UNKNOWN, best = 0;
	for (int id = 0; id < OPTION_END; id++) {
		int match = verb_takes(v, id) ? option_match(id, typed, len) : 0;
		if (match && match >= best)
			found = match == best ? OPTION_AMBIGUOUS : id;
		best = match > best ? match : best;
	}
	return found;
}

static int option_by_letter(const struct verb *v, char letter)
{
	for (int id = 0; id < OPTION_END; id++) {
		if (verb_takes(v, id) && option_at(id)->letter == letter)
			return id;
	}
	return OPTION_UNKNOWN;
}

static bool is_option(const char *word)
{
	return word[0] == '-' && word[1];
}

static bool is_help_flag(const char *word)
{
	return strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0 || strcmp(word, "-help") == 0 ||
	       strcmp(word, "-?") == 0;
}

/* Whether `next` is the value of an option that stands before the verb, when any verb's option may be meant. */
static bool option_wants_next(const char *word, const char *next)
{
	if (word[1] != '-') {
		const char *letter = strpbrk(word, "so");
		return letter && !letter[1];
	}
	if (strchr(word, '='))
		return false;
	size_t len = strlen(word + 2);
	int global = option_by_name(NULL, word + 2, len);
	bool with_value = false, without = false;
	for (int id = 0; id < OPT_COUNT; id++) {
		if (option_match(id, word + 2, len) == 2)
			*(option_at(id)->metavar ? &with_value : &without) = true;
	}
	if (global >= 0 && !noun_lookup(next))
		return option_at(global)->metavar != NULL;
	if (!with_value && !without)
		return global >= 0 && option_at(global)->metavar;
	return with_value && (!without || isdigit((unsigned char)*next)); /* --wait, and --wait SECONDS */
}

/* The index of the first word from `at` on that is neither an option nor an option's value; `count` if none is. */
static int next_word(char **words, int count, int at)
{
	while (at < count && is_option(words[at]))
		at += at + 1 < count && option_wants_next(words[at], words[at + 1]) ? 2 : 1;
	return at;
}

static void word_remove(char **words, int *count, int at)
{
	memmove(words + at, words + at + 1, (size_t)(--*count - at) * sizeof(*words));
}

/* Takes the noun, the verb and a leading "help" out of `words`. */
static void command_find(struct command_line *out, char **words, int *count)
{
	int first = next_word(words, *count, 0);
	for (int i = 0; i < first; i++) {
		/* "--" before the noun ends the global options only. */
		if (strcmp(words[i], "--") == 0 && i + 1 == first)
			word_remove(words, count, --first);
	}
	if (first < *count && strcmp(words[first], "help") == 0) {
		out->help = true;
		word_remove(words, count, first);
		first = next_word(words, *count, 0);
	}
	if (first == *count)
		return;
	int second = next_word(words, *count, first + 1);
	const char *noun_word = words[first], *verb_word = second < *count ? words[second] : NULL;
	out->cli.noun_as_typed = noun_word;
	out->noun = noun_lookup(noun_word);
	if (!out->noun && verb_word && noun_lookup(verb_word)) { /* as in "kubectl get pods" */
		const struct verb *v = verb_lookup(noun_lookup(verb_word), noun_word, false);
		if (v && (v->name || strcmp(noun_word, "get") == 0)) {
			out->noun = v->noun;
			verb_word = noun_word;
			if (!v->name)
				word_remove(words, count, second);
		}
	}
	if (!out->noun)
		fail_unknown_noun(noun_word);
	out->verb = verb_lookup(out->noun, NULL, false);
	if (!out->verb && verb_word && strcmp(verb_word, "help") == 0) {
		out->help = true;
		word_remove(words, count, second);
		second = next_word(words, *count, first + 1);
		verb_word = second < *count ? words[second] : NULL;
	}
	if (!out->verb && verb_word) {
		out->verb = verb_lookup(out->noun, verb_word, next_word(words, *count, second + 1) < *count);
		if (!out->verb && !out->help)
			fail_unknown_verb(out->noun, verb_word);
		word_remove(words, count, second);
	} else if (!out->verb && !out->help && strcmp(noun_word, out->noun) != 0 &&
		   noun_word[strlen(noun_word) - 1] == 's') {
		out->verb = verb_lookup(out->noun, "list", false); /* "oxbow volumes" */
	}
	word_remove(words, count, first);
}

/* People look under "set" for every change, and a few changes have a verb of their own. */
static const struct verb *verb_that_sets(const struct verb *set, const char *option)
{
	static const char *const changes[] = {"grow", "limit", "label"};
	for (size_t i = 0; set && set->name && strcmp(set->name, "set") == 0 && i < ARRAY_COUNT(changes);
	     i++) {
		const struct verb *v = verb_lookup(set->noun, changes[i], false);
		if (v && (option_by_name(v, option, strlen(option)) >= 0 || strcmp(v->name, option) == 0))
			return v;
	}
	return NULL;
}

static _Noreturn void fail_option(const struct command_line *line, const char *word, size_t len, int id)
{
	const struct verb *v = line->verb;
	char typed[64], command[64];
	struct spelling spelling = {.typed = typed};
	struct text hint = {0};
	snprintf(typed, sizeof(typed), "%.*s", (int)(len - strspn(word, "-")), word + strspn(word, "-"));
	snprintf(command, sizeof(command), "oxbow%s%s%s%s", line->noun ? " " : "",
		 line->noun ? line->noun : "", v && v->name ? " " : "", v && v->name ? v->name : "");
	for (int i = 0; i < OPTION_END; i++) {
		if (!verb_takes(v, i))
			continue;
		spelling_consider(&spelling, option_at(i)->name);
		if (id == OPTION_AMBIGUOUS && option_match(i, typed, strlen(typed)))
			text_printf(&hint, "%s--%s", hint.len_bytes ? " or " : "did you mean ",
				    option_at(i)->name);
	}
	const struct verb *other = verb_that_sets(v, typed);
	if ((strcmp(typed, "force") == 0 || strcmp(typed, "f") == 0) && verb_takes(v, OPT_YES))
		spelling.nearest = "yes";
	if (!hint.len_bytes && other)
		text_printf(&hint, "did you mean 'oxbow %s %s'", other->noun, other->name);
	if (!hint.len_bytes && spelling.nearest)
		text_printf(&hint, "did you mean --%s", spelling.nearest);
	text_printf(&hint, "%s'%s --help' lists the options", hint.len_bytes ? "? " : "", command);
	fail(EXIT_USAGE, text_get(&hint), "%s option \"%.*s\"",
	     id == OPTION_AMBIGUOUS ? "ambiguous" : "unknown", (int)len, word);
}

/* `value` is "" for a flag that is set, and NULL for one that is cleared. */
static void option_set(struct command_line *out, int id, const char *value)
{
	switch (id) {
	case GLOBAL_SOCKET:
		out->socket_path = value;
		break;
	case GLOBAL_OUTPUT:
		value += *value == '='; /* -o=json */
		out->cli.wide = strcasecmp(value, "wide") == 0;
		out->cli.json = strcasecmp(value, "json") == 0;
		if (strcasecmp(value, "name") == 0)
			out->cli.quiet = true;
		else if (!out->cli.json && !out->cli.wide && strcasecmp(value, "table") != 0 &&
			 strcasecmp(value, "text") != 0)
			fail(EXIT_USAGE, "", "--output is table or json, not \"%s\"", value);
		break;
	case GLOBAL_JSON:
		out->cli.json = value != NULL;
		break;
	case GLOBAL_QUIET:
		out->cli.quiet = value != NULL;
		break;
	case GLOBAL_TOKEN:
		out->proof.token_file = value;
		break;
	case GLOBAL_CA:
		out->proof.ca_file = value;
		break;
	case GLOBAL_CERT:
		out->proof.certificate = value;
		break;
	case GLOBAL_KEY:
		out->proof.key_file = value;
		break;
	case GLOBAL_HELP:
		out->help = value != NULL;
		break;
	case GLOBAL_VERSION:
		out->version = value != NULL;
		break;
	default:
		if (option_texts[id].is_list && out->cli.values[id])
			value = mem_printf("%s,%s", out->cli.values[id], value);
		out->cli.values[id] = value;
	}
}

/* `attached` is the value within the option's own word, or NULL. Returns 1 if `next` was taken as the value. */
static int option_take(struct command_line *out, int id, const char *attached, const char *next)
{
	const struct option_text *o = option_at(id);
	if (o->metavar && !attached && !next && out->is_unfinished)
		out->awaited = o;
	else if (o->metavar && !attached && !next)
		fail(EXIT_USAGE, "", "--%s needs a value: --%s %s", o->name, o->name, o->metavar);
	else if (o->metavar)
		option_set(out, id, attached ? attached : next);
	else if (!attached || strcasecmp(attached, "true") == 0)
		option_set(out, id, "");
	else if (strcasecmp(attached, "false") == 0)
		option_set(out, id, NULL);
	else
		fail(EXIT_USAGE, "", "--%s takes no value, and was given \"%s\"", o->name, attached);
	return o->metavar && !attached;
}

/* One word that begins with a dash. Returns 1 if `next` was taken as its value. */
static int option_word_take(struct command_line *out, const char *word, const char *next)
{
	if (is_help_flag(word))
		return option_take(out, GLOBAL_HELP, NULL, NULL);
	if (word[1] == '-') {
		size_t len = strcspn(word, "=");
		int id = option_by_name(out->verb, word + 2, len - 2);
		if (id < 0 && out->help)
			return 0;
		if (id < 0)
			fail_option(out, word, len, id);
		return option_take(out, id, word[len] ? word + len + 1 : NULL, next);
	}
	for (const char *p = word + 1; *p; p++) {
		int id = option_by_letter(out->verb, *p);
		if (id < 0 && out->help)
			return 0;
		if (id < 0)
			fail_option(out, word, strlen(word), id);
		if (option_at(id)->metavar)
			return option_take(out, id, p[1] ? p + 1 : NULL, next);
		option_set(out, id, "");
	}
	return 0;
}

/* A last argument "help" asks for help only where it could not be a name. */
static bool asks_for_help(const struct command_line *line)
{
	const struct cli *cli = &line->cli;
	const struct verb *v = line->verb;
	if (!v || cli->arg_count == 0 || strcmp(cli->args[cli->arg_count - 1], "help") != 0)
		return false;
	/* Nor is it one of several names to delete. */
	const int max_args = v->max_args == ARGS_EACH ? 1 + v->takes_two_words : v->max_args;
	bool is_complete = cli->arg_count >= v->min_args && cli->arg_count <= max_args;
	for (int id = 0; id < OPT_COUNT; id++)
		is_complete &= !has_option(v->required, id) || cli->values[id];
	return !is_complete;
}

static void words_parse(int argc, char **argv, struct command_line *out)
{
	char **words = argv + 1;
	int count = argc > 0 ? argc - 1 : 0;
	out->cli.args = words;
	command_find(out, words, &count);
	if (count > 0 && is_help_flag(words[count - 1]) &&
	    (count == 1 || strcmp(words[count - 2], "--") != 0))
		out->help = true; /* even after a mistake: that is when it is asked for */
	bool options_ended = false;
	for (int i = 0; i < count; i++) {
		if (options_ended || !is_option(words[i]))
			words[out->cli.arg_count++] = words[i];
		else if (strcmp(words[i], "--") == 0)
			options_ended = true;
		else
			i += option_word_take(out, words[i], i + 1 < count ? words[i + 1] : NULL);
	}
	words[out->cli.arg_count] = NULL;
	out->help |= asks_for_help(out);
}

void command_line_parse(int argc, char **argv, struct command_line *out)
{
	*out = (struct command_line){0};
	words_parse(argc, argv, out);
}

void command_line_parse_unfinished(int argc, char **argv, struct command_line *out)
{
	*out = (struct command_line){.is_unfinished = true};
	words_parse(argc, argv, out);
}

const struct option_text *option_next(const struct verb *v, int *id)
{
	while (++*id < OPTION_END)
		if (verb_takes(v, *id))
			return option_at(*id);
	return NULL;
}

static const char *from_env(const char *given, const char *name)
{
	const char *value = getenv(name);
	return given ? given : value && *value ? value : NULL;
}

struct client *client_make(struct command_line *p)
{
	const char *where = from_env(p->socket_path, "OXBOW_SOCKET");
	p->proof.token_file = from_env(p->proof.token_file, "OXBOW_TOKEN_FILE");
	p->proof.ca_file = from_env(p->proof.ca_file, "OXBOW_CA_FILE");
	char message[SECRET_MESSAGE_SIZE];
	if (!client_prove_with(&p->proof, message))
		fail(errno == EINVAL ? EXIT_FAILED : EXIT_USAGE, "", "%s", message);
	return client_new(where ? where : DEFAULT_SOCKET);
}
