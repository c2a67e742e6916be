/* sim_options.c: the command line of oxbow-sim. */
#include "base/quantity.h"
#include "sim/run/oxbow-sim.h"

#include "base/narrow.h"
#include "sim/nodes/nodes_run.h"
#include "sim/pool/pool_kept.h"
#include "sim/pool/pool_mutants.h"
#include "sim/pool/pool_run.h"
#include "sim/sim.h"

#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

struct options options = {.first_seed = 1, .last_seed = 200, .states = 100, .workers = 1};

static void usage(FILE *out)
{
	fprintf(out,
		"usage: oxbow-sim [--seed N | --seeds A..B | --for TIME] [--states K] [-j N]\n"
		"  --seed N        run one seed\n"
		"  --seeds A..B    run an inclusive range of seeds\n"
		"  --for TIME      run random seeds for this long: 30s, 10m, 1h\n"
		"  --states K      approximate number of crash states per seed (100); 0: all, at every "
		"write\n"
		"  --cluster       simulate a cluster with replicas instead of one pool\n"
		"  --wire          with --cluster: use the real replication protocol, over a network with\n"
		"                  delays, resets and partitions\n"
		"  --nodes         simulate whole nodes: API, manager, frontends, replication and pools\n"
		"  --node-count N  with --nodes: this many nodes (3 to 5, by the seed)\n"
		"  --volumes N     with --nodes: this many volumes with clients (2 or 3, by the seed)\n"
		"  --sites         simulate two clusters and a backup target: restores and moves\n"
		"  --twice         with --nodes or --sites: run each seed twice, and compare the runs\n"
		"  --decay         with --cluster: disks return wrong data in half of the seeds\n"
		"  --import FILE   begin with one of the pools of format 3 in that file\n"
		"  --points        with --nodes: a schedule makes restore points\n"
		"  --links         with --nodes: break random sets of links. Half of the seeds from\n"
		"                  20,000,000 on do that anyway\n"
		"  --fill          with --cluster or --nodes: fill all pools together. A quarter of the\n"
		"                  seeds from 10,000,000 on do that anyway\n"
		"  --narrow        use tiny pages and a tiny cache, so that a small pool has the deep trees\n"
		"                  and evictions of a large one (oxbow-sim-mutants only)\n"
		"  --tell          with --cluster, --nodes or --sites: print the log\n"
		"  --state S       try only this crash state of the seed, and those nested in it\n"
		"  -j N            number of processes (1)\n"
		"  --keep-going    continue after a seed fails\n"
		"  --events N      how many of the last events to print when a seed fails (80)\n"
		"  --hash          print a hash of each seed's event history\n"
		"  --mutants       plant each bug in turn and check that it is caught (oxbow-sim-mutants "
		"only)\n"
		"  --rare          with --mutants: include the bugs that take minutes to find\n"
		"  --hints FILE    with --mutants: first try the seed or test that FILE lists for each bug\n"
		"  --learn         record in that FILE which seeds caught each bug\n"
		"  --by TEST,...   first run these test programs, which plant the bug named by "
		"$OXBOW_MUTANT\n"
		"  --mutant N      plant only this bug\n"
		"  --list-faults   list the faults that can be injected\n"
		"  --list-mutants  list the bugs that can be planted\n"
		"  --help          print this help\n"
		"Exit status: 0 all seeds passed, 1 a seed failed or a mutant was missed, 2 usage error.\n");
}

OX_PRINTF(1, 2) _Noreturn static void mistake(const char *format, ...)
{
	va_list args;
	va_start(args, format);
	fprintf(stderr, "oxbow-sim: ");
	vfprintf(stderr, format, args);
	fprintf(stderr, "\nhint: oxbow-sim --help\n");
	va_end(args);
	exit(EXIT_USAGE);
}

static uint64_t quantity(const char *text, enum quantity_kind kind, uint64_t least, uint64_t most)
{
	struct quantity q;
	if (quantity_parse(text, (struct quantity_form){kind, least, most}, &q) != 0)
		mistake("%s", q.message);
	return q.value;
}

static uint64_t number(const char *text)
{
	return quantity(text, QUANTITY_COUNT, 0, UINT64_MAX);
}

/* A seed, FIRST..LAST or FIRST-LAST. */
static void seeds_option(const char *text)
{
	const char *dots = strstr(text, ".."), *end = dots ? dots : strchr(text + (*text != '\0'), '-');
	char *first = mem_printf("%.*s", (int)(end ? (size_t)(end - text) : strlen(text)), text);
	options.first_seed = number(first);
	options.last_seed = end ? number(end + (dots ? 2 : 1)) : options.first_seed;
	free(first);
	if (options.last_seed < options.first_seed)
		mistake("\"%s\": the last seed comes before the first", text);
}

static void for_option(const char *text)
{
	options.for_s = quantity(text, QUANTITY_DURATION, NS_PER_S, UINT64_MAX) / NS_PER_S;
	options.first_seed = (uint64_t)time(NULL) * 1000000;
	options.last_seed = UINT64_MAX - 1;
}

static void node_count_option(const char *text)
{
	options.node_count = (uint32_t)quantity(text, QUANTITY_COUNT, NODES_COUNT_MIN, NODES_COUNT_MAX);
}

static void volumes_option(const char *text)
{
	options.volume_count = (uint32_t)quantity(text, QUANTITY_COUNT, 1, NODES_VOLUMES_MAX);
}

static void import_option(const char *path)
{
	const int fd = open(path, O_RDONLY | O_CLOEXEC);
	const size_t size_bytes = (size_t)lseek(fd, 0, SEEK_END);
	const uint8_t *file = fd < 0 ? MAP_FAILED : mmap(NULL, size_bytes, PROT_READ, MAP_PRIVATE, fd, 0);
	if (file == MAP_FAILED)
		mistake("cannot read %s: %s", path, strerror(errno));
	close(fd);
	kept_load(file, size_bytes);
	options.import = path;
}

static void mutant_option(const char *text)
{
	mutant_active = options.mutant = (uint32_t)number(text);
}

static void faults_option(const char *text)
{
	(void)text;
	for (const struct sim_fault_text *f = sim_fault_texts; f->name; f++)
		printf("%-20s %s\n", f->name, f->text);
	exit(EXIT_FINE);
}

static void mutants_option(const char *text)
{
	(void)text;
	mutants_list();
	exit(EXIT_FINE);
}

static void help_option(const char *text)
{
	(void)text;
	usage(stdout);
	exit(EXIT_FINE);
}

/* What an option does with its value: the one of these that is there. */
static const struct option_row {
	const char *name;
	bool *flag; /* takes no value */
	const char **text;
	uint32_t *number;
	uint64_t *number64;
	void (*take)(const char *text);
	bool is_bare; /* `take` gets no value */
} rows[] = {
	{"seed", .take = seeds_option},
	{"seeds", .take = seeds_option},
	{"for", .take = for_option},
	{"states", .number = &options.states},
	{"state", .number64 = &options.only_state},
	{"cluster", .flag = &options.cluster},
	{"wire", .flag = &options.wire},
	{"nodes", .flag = &options.nodes},
	{"sites", .flag = &options.sites},
	{"node-count", .take = node_count_option},
	{"volumes", .take = volumes_option},
	{"twice", .flag = &options.twice},
	{"decay", .flag = &options.decay},
	{"import", .take = import_option},
	{"links", .flag = &run_breaks_links},
	{"points", .flag = &run_has_points},
	{"fill", .flag = &run_fills},
	{"narrow", .flag = &narrow_active},
	{"tell", .flag = &options.tell},
	{"keep-going", .flag = &options.keep_going},
	{"events", .number = &run_event_lines},
	{"hash", .flag = &options.print_hash},
	{"mutants", .flag = &options.mutants},
	{"rare", .flag = &options.rare},
	{"mutant", .take = mutant_option},
	{"hints", .text = &options.hints},
	{"learn", .flag = &options.learn},
	{"by", .text = &options.by},
	{"list-faults", .take = faults_option, .is_bare = true},
	{"list-mutants", .take = mutants_option, .is_bare = true},
	{"help", .take = help_option, .is_bare = true},
};

static void option_take(const struct option_row *row, const char *text)
{
	if (row->flag)
		*row->flag = true;
	else if (row->text)
		*row->text = text;
	else if (row->number)
		*row->number = (uint32_t)number(text);
	else if (row->number64)
		*row->number64 = number(text);
	else
		row->take(text);
}

void options_parse(int argc, char **argv)
{
	struct option table[ARRAY_COUNT(rows) + 1] = {{0}};
	for (size_t i = 0; i < ARRAY_COUNT(rows); i++)
		table[i] = (struct option){.name = rows[i].name,
					   .has_arg = rows[i].flag || rows[i].is_bare ? no_argument
										      : required_argument,
					   .val = 256 + (int)i};
	for (int opt; (opt = getopt_long(argc, argv, "hj:", table, NULL)) != -1;) {
		if (opt >= 256)
			option_take(&rows[opt - 256], optarg);
		else if (opt == 'j')
			options.workers = (uint32_t)number(optarg);
		else if (opt == 'h')
			help_option(NULL);
		else
			exit(EXIT_USAGE); /* getopt has said what is wrong */
	}
	if (optind < argc)
		mistake("unexpected argument \"%s\"", argv[optind]);
	if (options.workers == 0 || options.workers > WORKERS_MAX)
		mistake("-j takes 1 to %u", WORKERS_MAX);
	if (options.nodes && (options.cluster || options.wire))
		mistake("--nodes cannot be combined with --cluster or --wire");
	if (options.sites && (options.nodes || options.cluster || options.wire || options.import))
		mistake("--sites cannot be combined with --nodes, --cluster, --wire or --import");
	if (!options.nodes && (options.node_count || options.volume_count))
		mistake("--node-count and --volumes need --nodes");
	if (options.twice && !options.nodes && !options.sites)
		mistake("--twice needs --nodes or --sites");
	if (options.import && (options.cluster || options.nodes || narrow_active))
		mistake("--import cannot be combined with --cluster, --nodes or --narrow");
	if (options.decay && !options.cluster)
		mistake("--decay needs --cluster");
	if ((options.mutants || options.mutant || narrow_active) && !mutants_are_built)
		mistake("built without mutants: use oxbow-sim-mutants");
}
