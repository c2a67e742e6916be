/*
 * oxbow_support.c: one archive with what somebody needs to know who is to help: what the daemon says of itself, its configuration and log, and what
 * the host says. It is made as well while the daemon does not answer; then that part is missing, and it says so.
 *
 * Secrets: the metastore, where they are, is left out. All that goes in passes redact() and host_mask() besides.
 */
#include "oxbow_archive.h"
#include "cli/oxbow_verbs.h"

#include "base/host_mask.h"
#include "base/redact.h"
#include "base/size.h"
#include "control/support_files.h"

#include <stdio.h>
#include <time.h>
#include <unistd.h>

#define FILE_MAX_BYTES (64 * MiB)

/* Each ends by itself; what is not there says so in its file. $DATA is the daemon's data directory. */
static const struct {
	const char *name, *command;
} commands[] = {
	{"config/default", "cat /etc/default/oxbowd"},
	{"config/units", "systemctl cat 'oxbow*'"},
	{"config/command-line", "ps -ww -o pid,lstart,rss,args -C oxbowd"},
	{"config/pools.json", "cat \"$DATA/pools.json\""},
	{"config/data-dir", "ls -la \"$DATA\""},
	{"config/attachments", "head -c 65536 /var/lib/oxbow/attach/*"},
	{"config/packages", "dpkg-query -W 'oxbow*'"},
	{"log/oxbowd", "journalctl --no-pager -o short-iso-precise -n 50000 -u 'oxbow*'"},
	{"log/kernel", "journalctl --no-pager -o short-iso -n 10000 -k || dmesg -T"},
	{"host/uname", "uname -a; cat /etc/os-release"},
	{"host/boot", "cat /proc/cmdline; uptime"},
	{"host/processors", "lscpu"},
	{"host/memory", "cat /proc/meminfo"},
	{"host/pressure", "head /proc/pressure/* /proc/loadavg"},
	{"host/disks",
	 "lsblk -o NAME,MAJ:MIN,SIZE,TYPE,FSTYPE,MOUNTPOINTS,ROTA,RO,LOG-SEC,PHY-SEC,DISC-MAX,MODEL"},
	{"host/space", "df -h; df -i"},
	{"host/mounts", "cat /proc/mounts"},
	{"host/modules", "lsmod"},
	{"host/settings",
	 "sysctl kernel.io_uring_disabled fs.aio-nr fs.aio-max-nr kernel.pid_max fs.file-nr vm.swappiness "
	 "vm.dirty_ratio net.core.somaxconn net.ipv4.tcp_congestion_control"},
	{"host/network", "ip -s address; ip route"},
	{"host/sockets", "ss -anp | grep -E 'State|oxbow|:4420|:10809'"},
	{"host/nvme", "nvme list-subsys"},
	{"host/clock", "date; timedatectl"},
};

static void text_put(struct archive *a, const char *name, const char *text)
{
	struct text clean = {0};
	redact(text, &clean);
	host_mask(clean.data, clean.len_bytes);
	archive_add(a, name, text_get(&clean), clean.len_bytes);
	text_free(&clean);
}

/* False: the daemon does not answer at all. */
static bool answer_put(struct cli *cli, struct archive *a, const char *name, const char *target)
{
	struct answer answer;
	struct text text = {0};
	client_call(cli->client, "GET", target, NULL, CLIENT_ONCE, &answer);
	bool is_there = answer.status != 0;
	if (is_there)
		text_add(&text, text_get(&answer.raw));
	else
		text_printf(&text, "oxbowd at %s is unreachable: %s\n", client_socket(cli->client),
			    answer.why);
	text_put(a, name, text_get(&text));
	answer_free(&answer);
	text_free(&text);
	return is_there;
}

static void output_put(struct archive *a, const char *name, const char *command)
{
	struct text text = {0};
	char piece[8192];
	size_t got;
	text_printf(&text, "$ %s\n", command);
	setenv("COMMAND", command, 1);
	FILE *output = popen("exec 2>&1 </dev/null; LC_ALL=C timeout 20 sh -c \"$COMMAND\"", "r");
	while (output && (got = fread(piece, 1, sizeof(piece), output)) > 0) {
		if (text.len_bytes < FILE_MAX_BYTES)
			text_add_bytes(&text, piece, got);
	}
	if (output && pclose(output) != 0)
		text_add(&text, "(it failed, or took longer than 20 s)\n");
	text_put(a, name, text_get(&text));
	text_free(&text);
}

/* Where the socket is are the daemon's files, unless it was put elsewhere. */
static void data_dir_set(const struct cli *cli)
{
	char *dir = mem_strdup(client_socket(cli->client)), *slash = strrchr(dir, '/');
	if (slash)
		*slash = '\0';
	setenv("DATA", slash ? dir : ".", 1);
	free(dir);
}

static void name_make(char *name, size_t size_bytes)
{
	char host[64] = "host";
	time_t now = time(NULL);
	struct tm utc;
	gmtime_r(&now, &utc);
	gethostname(host, sizeof(host) - 1);
	host[strcspn(host, "./")] = '\0';
	size_t used = (size_t)snprintf(name, size_bytes, "oxbow-support-%.40s-", host);
	strftime(name + used, size_bytes - used, "%Y%m%dT%H%M%SZ", &utc);
}

int support_run(struct cli *cli)
{
	char top[80], file[96], size[SIZE_TEXT_MAX];
	bool is_there = true;
	name_make(top, sizeof(top));
	snprintf(file, sizeof(file), "%s.tar.gz", top);
	const char *path = cli->arg_count ? cli->args[0] : file;
	if (strcmp(path, "-") == 0 && isatty(STDOUT_FILENO))
		fail(EXIT_USAGE, "give a file name, or redirect the output",
		     "refusing to write an archive to a terminal");
	struct archive *a = archive_new(path, top);
	for (size_t i = 0; i < ARRAY_COUNT(support_files); i++)
		is_there &= answer_put(cli, a, support_files[i].name, support_files[i].target);
	data_dir_set(cli);
	for (size_t i = 0; i < ARRAY_COUNT(commands); i++)
		output_put(a, commands[i].name, commands[i].command);
	uint64_t bytes = archive_end(a);
	if (!is_there)
		show_warning(cli, "oxbowd is unreachable, so the bundle does not include its state");
	if (strcmp(path, "-") == 0)
		return EXIT_DONE;
	if (!cli->quiet)
		printf("%s: %s\n", path, size_format(bytes, size));
	show_remark(cli, "It contains host and volume names, but no secrets. Review it with 'tar tzf' before "
			 "you share it.");
	return EXIT_DONE;
}
