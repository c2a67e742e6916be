/* oxbow_help.c: what --help prints, from the table of verbs. */
#include "cli/command_line.h"

#include <stdio.h>

enum { OPTION_COLUMN = 27, VERB_COLUMN = 39, LINE_COLUMNS_MIN = 60, LINE_COLUMNS_MAX = 110 };

/* Prints `left`, then `text` from `column` on. A terminal gets the text wrapped; a pipe gets whole lines, for grep. */
static void line_print(const char *left, int column, const char *text)
{
	const int columns = terminal_width(&(struct cli){0});
	const bool wraps = columns >= LINE_COLUMNS_MIN;
	const int width = wraps ? (int)u64_min((uint64_t)columns, LINE_COLUMNS_MAX) : INT32_MAX;
	int at = printf("%s", left);
	for (bool is_first = true; *text; is_first = false) {
		const int len = (int)strcspn(text, " \n");
		if (is_first ? wraps && at && at >= column : text[-1] == '\n' || at + 1 + len >= width)
			at = printf("\n") - 1;
		at += printf("%*s%.*s", at < column ? column - at : at > 0, "", len, text);
		text += len + (text[len] != '\0');
	}
	printf("\n");
}

static void option_print(const struct option_text *o)
{
	char left[48];
	struct text help = {0};
	snprintf(left, sizeof(left), "  %c%c%s--%s%s%s", o->letter ? '-' : ' ', o->letter ? o->letter : ' ',
		 o->letter ? ", " : "  ", o->name, o->metavar ? " " : "", o->metavar ? o->metavar : "");
	text_add(&help, o->help);
	if (o->alias)
		text_printf(&help, " (also --%s)", o->alias);
	line_print(left, OPTION_COLUMN, text_get(&help));
	text_free(&help);
}

void verb_help(const struct verb *v)
{
	struct text about = {0}, note = {0}, examples = {0};
	bool has_optional = false;
	for (int i = 0; i < OPT_COUNT; i++)
		has_optional |= has_option(v->options, i) && !has_option(v->required, i);
	printf("Usage: oxbow %s%s%s%s%s%s\n\n", v->noun, v->name ? " " : "", v->name ? v->name : "",
	       *v->args ? " " : "", v->args, has_optional ? " [OPTION]..." : "");
	verb_note_add(&note, v);
	text_printf(&about, "%c%s.\n%s%s%s", v->summary[0] & ~0x20, v->summary + 1,
		    v->details ? v->details : "", v->details ? "\n" : "", text_get(&note));
	line_print("", 0, text_get(&about));
	examples_add(&examples, v, "  ");
	if (examples.len_bytes)
		printf("\nExamples:\n%s", text_get(&examples));
	if (v->options)
		printf("\n");
	for (const enum verb_option *id = v->options; id && *id != OPT_COUNT; id++)
		option_print(&option_texts[*id]);
	text_free(&about);
	text_free(&note);
	text_free(&examples);
}

/* Every noun, in lines of under 80 columns. A row without a noun is a heading. */
static const struct {
	const char *noun, *about;
} overview[] = {
	{NULL, "See what is going on"},
	{"status", "the health of the cluster, and every problem"},
	{"ui", "a link that logs in to the web console"},
	{"top", "live I/O statistics of each volume"},
	{"events", "what has happened"},
	{"job", "background work: list, watch, cancel, throttle"},
	{NULL, "Use volumes"},
	{"volume", "create, grow, clone, revert, import; 'why' explains a problem"},
	{"attach", "make a volume a block device on this host"},
	{"detach", "remove that block device"},
	{"attachment", "the volumes that are attached to this host"},
	{"libvirt", "volumes as disks of virtual machines"},
	{NULL, "Protect data"},
	{"snapshot", "snapshots of one volume, or of several at one instant"},
	{"target", "places for backups, in S3 or a folder"},
	{"backup", "create, verify, restore and mount backups"},
	{"schedule", "snapshots, backups and scrubs at set times"},
	{"trash", "deleted volumes that can be brought back"},
	{"notify", "messages by chat, web hook or mail when something needs you"},
	{NULL, "Run the cluster"},
	{"cluster", "create, join and leave a cluster; its settings"},
	{"node", "the machines: drain them, or prepare them for a reboot"},
	{"pool", "the disks that hold volumes: create, grow, replace, evacuate"},
	{"replica", "list, add, remove and replace a volume's replicas"},
	{NULL, "Control access"},
	{"token", "tokens for the API and the web console"},
	{"sso", "single sign-on with OpenID Connect"},
	{"key", "master keys of encrypted volumes"},
	{"lease", "which host may write to a volume"},
	{"audit", "who changed, attached or read what"},
	{NULL, "Other"},
	{"nvme", "hosts that are connected over NVMe/TCP"},
	{"ublk", "ublk devices on the daemon's host"},
	{"ready", "wait for this node after a restart"},
	{"metrics", "metrics in the Prometheus format"},
	{"support", "write a support bundle (secrets removed)"},
	{"generate", "shell completion and the man page"},
	{"version", "the versions of this command and the daemon"},
};

static void overview_print(void)
{
	printf("First steps:\n"
	       "    oxbow cluster init                 # prints how the other nodes join\n"
	       "    oxbow pool create /dev/DISK        # on each node, with an empty disk\n"
	       "    oxbow volume create db --size 10G\n"
	       "    oxbow attach db                    # makes /dev/oxbow/db\n"
	       "    oxbow status                       # says what is left to do\n\n");
	for (size_t i = 0; i < ARRAY_COUNT(overview); i++) {
		if (overview[i].noun)
			printf("  %-12s %s\n", overview[i].noun, overview[i].about);
		else
			printf("%s:\n", overview[i].about);
	}
}

static void verbs_print(const char *noun)
{
	char left[64];
	for (const struct verb *v = verbs; v < verbs + verb_count; v++) {
		if (strcmp(noun, v->noun) != 0 || v->run_by)
			continue;
		snprintf(left, sizeof(left), "  %s %s %s", v->noun, v->name, v->args);
		line_print(left, VERB_COLUMN, v->summary);
	}
}

/* Every option any of the verbs takes, once. */
static void options_summary(const char *noun)
{
	struct text names = {0};
	bool taken[OPT_COUNT] = {0};
	for (size_t i = 0; i < verb_count; i++) {
		for (int o = 0; o < OPT_COUNT; o++)
			taken[o] |= strcmp(noun, verbs[i].noun) == 0 && has_option(verbs[i].options, o);
	}
	for (int i = 0; i < OPT_COUNT; i++) {
		bool told = false; /* several verbs may have options of one name */
		for (int j = 0; j < i; j++)
			told |= taken[j] && strcmp(option_texts[i].name, option_texts[j].name) == 0;
		if (taken[i] && !told)
			text_printf(&names, "--%s ", option_texts[i].name);
	}
	if (names.len_bytes) {
		printf("\n");
		line_print("Options:", (int)strlen("Options: "), text_get(&names));
	}
	text_free(&names);
}

void general_help(const char *noun)
{
	printf("Usage: oxbow [-s SOCKET] [-o table|json] [-q] %s ...\n\n", noun ? noun : "NOUN VERB");
	if (noun) {
		verbs_print(noun);
		options_summary(noun);
		printf("\n'oxbow %s VERB --help' explains a verb, with examples.\n"
		       "Name a volume as VOLUME, POOL/VOLUME or by its UUID.\n",
		       noun);
		return;
	}
	overview_print();
	printf("\n  -o, --output FORMAT    table, wide (every column) or json\n"
	       "  -q, --quiet            print only names\n"
	       "  -s, --socket PATH      the daemon's socket, or https://HOST:PORT\n"
	       "                         [$OXBOW_SOCKET, or " DEFAULT_SOCKET "]\n"
	       "      --token-file FILE, --ca-file FILE, --cert-file FILE, --key-file FILE\n"
	       "                         credentials for a remote daemon; see 'man oxbow'\n"
	       "      --help, --version\n\n"
	       "'oxbow NOUN --help' lists its verbs, and 'oxbow NOUN VERB --help' has examples.\n"
	       "list, show, create, set and delete work for every noun that can do them.\n"
	       "Exit status: 0 success, 1 failure, 2 usage error, 3 daemon unreachable.\n");
}
