/* oxbow_help.c: what --help prints, from the table of verbs. */
#include "cli/command_line.h"

#include <stdio.h>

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

void verb_help(const struct verb *v)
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

static const struct {
	const char *noun, *about;
} nouns[] = {
	{"pool", "disks and files that hold volumes: create, grow, replace, evacuate"},
	{"volume", "create, clone, grow, revert, import, export; 'volume why' explains a problem"},
	{"replica", "list, add, remove and replace a volume's replicas"},
	{"node", "list nodes; drain them, or prepare them for a reboot"},
	{"cluster", "create, join and leave a cluster; its settings and its etcd"},
	{"snapshot", "snapshots of one volume, or of several at one instant"},
	{"target", "places for backups, in S3 or a folder"},
	{"backup", "create, verify and restore backups; read them without a daemon"},
	{"schedule", "snapshots, backups and scrubs at set times"},
	{"trash", "deleted volumes that can be brought back"},
	{"nvme", "hosts that are connected over NVMe/TCP"},
	{"ublk", "ublk devices on the daemon's host"},
	{"attachment", "the volumes that are attached to this host"},
	{"lease", "which host may write to a volume"},
	{"libvirt", "volumes as disks of virtual machines"},
	{"key", "master keys of encrypted volumes"},
	{"token", "tokens for the API and the web console"},
	{"notify", "messages by web hook or mail when something needs you"},
	{"sso", "single sign-on with OpenID Connect"},
	{"job", "background work: list, watch, cancel, throttle"},
};

static void commands_print(void)
{
	size_t noun_count = 0;
	for (size_t i = 0; i < verb_count; i++) {
		if (!verbs[i].name || (i > 0 && strcmp(verbs[i - 1].noun, verbs[i].noun) == 0))
			continue;
		assert(noun_count < ARRAY_COUNT(nouns) && strcmp(nouns[noun_count].noun, verbs[i].noun) == 0);
		printf("  %-12s %s\n", verbs[i].noun, nouns[noun_count++].about);
	}
	printf("\n");
	for (size_t i = 0; i < verb_count; i++)
		if (!verbs[i].name)
			printf("  %-12s %s\n", verbs[i].noun, verbs[i].summary);
}

static void summary_print(const char *noun)
{
	char left[64];
	for (size_t i = 0; i < verb_count; i++) {
		const struct verb *v = &verbs[i];
		if (strcmp(noun, v->noun) != 0)
			continue;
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
			taken[o] |= strcmp(noun, verbs[i].noun) == 0 && has_option(verbs[i].options, o);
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

void general_help(const char *noun)
{
	printf("Usage: oxbow [-s SOCKET] [-o table|json] [-q] %s ...\n\n", noun ? noun : "NOUN VERB");
	if (noun) {
		summary_print(noun);
		options_summary(noun);
	} else {
		commands_print();
	}
	printf("\n  -s, --socket PATH     the daemon's socket [$OXBOW_SOCKET, or " DEFAULT_SOCKET "]\n"
	       "                        or https://HOST:PORT for a remote daemon (oxbowd --api)\n"
	       "      --token-file FILE  API token from 'oxbow token create' [$OXBOW_TOKEN_FILE]\n"
	       "      --ca-file FILE    CA that signed the daemon's certificate [$OXBOW_CA_FILE, or the "
	       "system's CAs]\n"
	       "      --cert-file FILE, --key-file FILE  client certificate to use instead of a token\n"
	       "  -o, --output FORMAT   table, or json for the API's response\n"
	       "  -q, --quiet           print only names in lists, and nothing for other commands\n"
	       "      --help, --version\n\n"
	       "'oxbow NOUN --help' lists a noun's verbs, and 'oxbow NOUN VERB --help' explains one.\n"
	       "Name a volume as VOLUME, POOL/VOLUME or by its UUID.\n"
	       "Exit status: 0 success, 1 failure, 2 usage error, 3 daemon unreachable.\n");
}
