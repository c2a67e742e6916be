/* command_names.c: the other names that nouns and verbs answer to; see command_line.h. */
#include "command_line.h"

#include "base/spelling.h"

#include <stdio.h>
#include <strings.h>

#define SUGGESTIONS_MAX 3

/*
 * Each row is a set of synonyms. A word that is not in verbs[] stands for the first word of its row that is, so a
 * noun or verb can be renamed there and its old name keeps working. Plurals in -s need no entry.
 */
static const char *const noun_synonyms[][6] = {
	{"volume", "vol"},   {"snapshot", "snap"},  {"replica", "copy", "copies"},
	{"events", "event"}, {"metrics", "metric"},
};

static const char *const verb_synonyms[][10] = {
	{"list", "ls"},
	{"show", "status", "describe", "inspect", "info"},
	{"create", "add", "new"},
	{"delete", "remove", "rm", "del", "destroy"},
	{"grow", "resize", "extend", "expand"},
	{"revert", "rollback"},
	{"replace", "move"},
	{"join-token", "ticket"},
	{"why", "explain"},
	{"limit", "limits"},
	{"tag", "tags"},
	{"label", "labels"},
	{"pause", "suspend"},
	{"resume", "unpause"},
	{"run", "run-now", "trigger"},
	{"set", "update", "scale", "edit", "modify"},
};

/*
 * For a noun that has no verb in a word's row: the verbs that do that job under a more exact name. This works in one direction only, and no
 * verb here may do more harm than the word suggests. So 'pool export', which takes volumes offline, is no "delete".
 */
static const struct {
	const char *word, *verbs[6];
} verb_stand_ins[] = {
	{"list", {"show"}},
	{"show", {"list"}},
	{"delete", {"revoke", "forget", "cancel", "disable", "detach"}},
};

/* Verbs that other tools have, and what does their job here. Each covers its synonyms too. */
static const struct {
	const char *noun, *verb, *hint;
} verb_pointers[] = {
	{"snapshot", "revert", "use 'oxbow volume revert VOLUME@SNAPSHOT'"},
	{"snapshot", "restore", "use 'oxbow volume revert VOLUME@SNAPSHOT'"},
	{"snapshot", "clone", "use 'oxbow volume clone VOLUME@SNAPSHOT NEW'"},
	{"volume", "restore",
	 "for a deleted volume use 'oxbow trash restore NAME', for a backup 'oxbow backup restore', and for "
	 "a snapshot 'oxbow volume revert VOLUME@SNAPSHOT'"},
	{"volume", "undo",
	 "for a revert use 'oxbow volume revert VOLUME --undo', and for a deletion 'oxbow trash restore "
	 "NAME'"},
	{"replica", "forget", "to delete a replica, use 'oxbow replica remove VOLUME POOL'"},
	{"trash", "empty",
	 "the trash's space already counts as free; to erase an entry now, use 'oxbow trash purge NAME'"},
	{"trash", "undelete", "use 'oxbow trash restore NAME'"},
	{"trash", "delete", "use 'oxbow trash purge NAME'"},
	{"libvirt", "detach", "use 'virsh detach-disk GUEST TARGET --persistent'"},
	{"volume", "snapshot", "use 'oxbow snapshot create VOLUME NAME'"},
	{"volume", "attach", "use 'oxbow attach VOLUME'"},
	{"volume", "detach", "use 'oxbow detach VOLUME'"},
	{"attachment", "create", "use 'oxbow attach VOLUME'"},
	{"attachment", "delete", "use 'oxbow detach VOLUME'"},
	{"cluster", "delete",
	 "run 'oxbow cluster leave' on the node, or 'oxbow node remove NODE' if it is lost"},
	{"snapshot", "set", "use 'oxbow snapshot rename' or 'oxbow snapshot cap'"},
	{"pool", "set", "use 'oxbow pool grow' or 'oxbow pool tag'"},
	{"node", "create", "run 'oxbow cluster join' on the new node"},
	{"pool", "delete",
	 "empty it with 'oxbow pool evacuate POOL --wait', then remove it with 'oxbow pool export POOL'"},
};

static const char *noun_exact(const char *word, size_t len)
{
	for (size_t i = 0; i < verb_count; i++) {
		if (strlen(verbs[i].noun) == len && strncasecmp(verbs[i].noun, word, len) == 0)
			return verbs[i].noun;
	}
	return NULL;
}

static bool row_contains(const char *const *row, const char *word, size_t len)
{
	for (; *row; row++) {
		if (strlen(*row) == len && strncasecmp(*row, word, len) == 0)
			return true;
	}
	return false;
}

static const char *noun_or_synonym(const char *word, size_t len)
{
	const char *noun = noun_exact(word, len);
	for (size_t i = 0; !noun && i < ARRAY_COUNT(noun_synonyms); i++) {
		if (!row_contains(noun_synonyms[i], word, len))
			continue;
		for (const char *const *other = noun_synonyms[i]; !noun && *other; other++)
			noun = noun_exact(*other, strlen(*other));
	}
	return noun;
}

const char *noun_lookup(const char *word)
{
	size_t len = strlen(word);
	const char *noun = noun_or_synonym(word, len);
	if (!noun && len > 1 && word[len - 1] == 's')
		noun = noun_or_synonym(word, len - 1);
	return noun;
}

static const struct verb *verb_exact(const char *noun, const char *word)
{
	for (size_t i = 0; i < verb_count; i++) {
		const struct verb *v = &verbs[i];
		if (strcmp(v->noun, noun) == 0 && (!v->name || (word && strcasecmp(v->name, word) == 0)))
			return v;
	}
	return NULL;
}

static const struct verb *verb_or_synonym(const char *noun, const char *word)
{
	const struct verb *v = verb_exact(noun, word);
	for (size_t i = 0; !v && word && i < ARRAY_COUNT(verb_synonyms); i++) {
		if (!row_contains(verb_synonyms[i], word, strlen(word)))
			continue;
		for (const char *const *other = verb_synonyms[i]; !v && *other; other++)
			v = verb_exact(noun, *other);
	}
	return v;
}

static bool verbs_are_synonyms(const char *a, const char *b)
{
	for (size_t i = 0; i < ARRAY_COUNT(verb_synonyms); i++) {
		if (row_contains(verb_synonyms[i], a, strlen(a)) &&
		    row_contains(verb_synonyms[i], b, strlen(b)))
			return true;
	}
	return strcasecmp(a, b) == 0;
}

const struct verb *verb_lookup(const char *noun, const char *word, bool has_args)
{
	if (word && strcasecmp(word, "get") == 0)
		word = has_args ? "show" : "list";
	const struct verb *v = verb_or_synonym(noun, word);
	for (size_t i = 0; !v && word && i < ARRAY_COUNT(verb_stand_ins); i++) {
		if (!verbs_are_synonyms(verb_stand_ins[i].word, word))
			continue;
		for (const char *const *other = verb_stand_ins[i].verbs; !v && *other; other++)
			v = verb_or_synonym(noun, *other);
	}
	return v;
}

void verb_note_add(struct text *out, const struct verb *v)
{
	static const char *const everyday[] = {"list",	 "ls",	   "show",   "create", "add",	 "set",
					       "update", "delete", "remove", "rm",     "resize", "ticket"};
	const size_t before_bytes = out->len_bytes;
	if (v->run_by)
		text_printf(out, "This command is for %s, and you need not run it yourself", v->run_by);
	for (size_t i = 0; v->name && i < ARRAY_COUNT(everyday); i++) {
		if (strcmp(everyday[i], v->name) != 0 && verb_lookup(v->noun, everyday[i], false) == v)
			text_printf(out, "%s%s",
				    out->len_bytes > before_bytes ? ", " : "Aliases: ", everyday[i]);
	}
	if (out->len_bytes > before_bytes)
		text_add(out, ".");
}

void fail_unknown_noun(const char *word)
{
	struct spelling spelling = {.typed = word};
	struct text hint = {0};
	for (size_t i = 0; i < verb_count; i++)
		spelling_consider(&spelling, verbs[i].noun);
	unsigned count = 0;
	for (size_t i = 0; i < verb_count; i++) {
		if (verbs[i].name && !verbs[i].run_by && verb_or_synonym(verbs[i].noun, word) == &verbs[i] &&
		    ++count <= SUGGESTIONS_MAX)
			text_printf(&hint, "%s'oxbow %s %s'", hint.len_bytes ? " or " : "did you mean ",
				    verbs[i].noun, verbs[i].name);
	}
	if (count > SUGGESTIONS_MAX && verb_or_synonym("volume", word))
		fail(EXIT_USAGE,
		     mem_printf("put a noun first, as in 'oxbow volume %s'; 'oxbow help' lists the nouns",
				word),
		     "unknown command \"%s\"", word);
	if (!hint.len_bytes && spelling.nearest)
		text_printf(&hint, "did you mean 'oxbow %s'", spelling.nearest);
	text_printf(&hint, "%s'oxbow help' lists all commands", hint.len_bytes ? "? " : "");
	fail(EXIT_USAGE, text_get(&hint), "unknown command \"%s\"", word);
}

void fail_unknown_verb(const char *noun, const char *word)
{
	struct spelling spelling = {.typed = word};
	struct text hint = {0};
	for (size_t i = 0; i < ARRAY_COUNT(verb_pointers); i++) {
		if (strcmp(verb_pointers[i].noun, noun) == 0 &&
		    verbs_are_synonyms(verb_pointers[i].verb, word))
			fail(EXIT_USAGE, verb_pointers[i].hint, "\"%s\" has no verb \"%s\"", noun, word);
	}
	for (size_t i = 0; i < verb_count; i++) {
		if (verbs[i].name && !verbs[i].run_by && strcmp(verbs[i].noun, noun) == 0)
			spelling_consider(&spelling, verbs[i].name);
	}
	if (spelling.nearest)
		text_printf(&hint, "did you mean 'oxbow %s %s'? ", noun, spelling.nearest);
	text_printf(&hint, "'oxbow help %s' lists its verbs", noun);
	fail(EXIT_USAGE, text_get(&hint), "\"%s\" has no verb \"%s\"", noun, word);
}
