/*
 * examples.c: the examples in the help, the man page and the CLI reference; see command_line.h.
 *
 * An example belongs to the command that it begins with. Use the defaults, and the names that the others use. tests/api/help_test.py parses
 * each one, and runs most of them on a cluster.
 */
#include "command_line.h"

#define JOB  "4f1c9a52-7be0-4d36-9c1e-52a8d0b6e317"
#define HOST "nqn.2026-01.com.example:web"

/* clang-format off */
static const struct {
	const char *command; /* the words after "oxbow", as a shell takes them */
	const char *purpose; /* NULL: the command's summary says it */
} examples[] = {
	{"pool create /dev/disk/by-id/nvme-SSD1", "Use a whole disk"},
	{"pool create /srv/oxbow.pool --size 100G", "Use a file"},
	{"pool import /dev/disk/by-id/nvme-SSD1", NULL},
	{"pool export node-c-1", NULL},
	{"pool list", NULL},
	{"pool show node-a-1", NULL},
	{"pool usage node-a-1", NULL},
	{"pool grow node-a-1", "After enlarging its disk"},
	{"pool grow node-a-1 --size 200G", "Extend a pool that is a file"},
	{"pool tag node-a-1 ssd fast", NULL},
	{"pool evacuate node-c-1 --wait", NULL},
	{"pool replace node-a-1 /dev/disk/by-id/nvme-SSD2", NULL},
	{"pool clear-errors node-a-1", NULL},
	{"pool check node-a-1", NULL},

	{"volume create db --size 10G", NULL},
	{"volume create wal --size 2G --label tier=gold", "With a label, by which a schedule can select it"},
	{"volume list", NULL},
	{"volume list --label tier=gold --sort used", "Those with a label, the fullest first"},
	{"volume show db", NULL},
	{"volume delete db", NULL},
	{"volume undelete db", NULL},
	{"volume protect db", NULL},
	{"volume unprotect db", NULL},
	{"volume grow db --size 20G", NULL},
	{"volume limit db --iops 5000 --bandwidth 200M", NULL},
	{"volume limit db --none", "Remove the limits"},
	{"volume label db tier=gold", NULL},
	{"volume label db tier-", "Remove that label"},
	{"volume rename db-test db-staging", NULL},
	{"volume clone db@monday db-test", NULL},
	{"volume flatten db-test --wait", NULL},
	{"volume trim db", NULL},
	{"volume revert db@monday", NULL},
	{"volume revert db --undo", "Take that back"},
	{"volume import debian.qcow2 web --size 20G", NULL},
	{"volume import https://example.com/nas.img.xz", "Download an image into the volume nas"},
	{"volume export db db.qcow2", NULL},
	{"volume promote db-standby --yes", "Accept the loss of the writes since its last backup"},
	{"volume promote --all", "Take over from a site that is lost"},
	{"volume demote db", NULL},
	{"volume allow db " HOST " --generate-secret", "The host's name is in its /etc/nvme/hostnqn"},
	{"volume disallow db " HOST, NULL},
	{"volume unreserve db", NULL},
	{"volume extents db --since monday", "What has changed since the snapshot db@monday"},
	{"volume set db --replicas auto", "Keep one replica on each node, up to three"},
	{"volume set db --locality best-effort", "Keep a replica on the node that serves it"},
	{"volume clients db", NULL},
	{"volume why db", NULL},
	{"volume move db --to node-b", NULL},
	{"volume unpin db", NULL},
	{"volume salvage db --pool node-a-1", "See what would be lost"},
	{"volume salvage db --pool node-a-1 --accept-loss", "Then do it"},
	{"volume scrub db --wait", NULL},
	{"volume accept-damage db", NULL},

	{"replica list db", NULL},
	{"replica add db node-d-1 --wait", NULL},
	{"replica remove db node-c-1", NULL},
	{"replica replace db node-c-1 --wait", NULL},

	{"node list", NULL},
	{"node show node-b", NULL},
	{"node pools", NULL},
	{"node cordon node-c", NULL},
	{"node drain node-c --dry-run", "See what would move"},
	{"node drain node-c --wait", "Then do it"},
	{"node maintenance node-c --wait", "Reboot node-c once this succeeds"},
	{"node uncordon node-c", NULL},
	{"node forget node-c", NULL},

	{"cluster init", NULL},
	{"cluster init --address 10.0.0.1", "On a machine with several addresses, choose the storage network"},
	{"cluster join token.txt", "With the output of 'oxbow cluster join-token' in a file"},
	{"cluster leave", NULL},
	{"cluster status", NULL},
	{"cluster settings", NULL},
	{"cluster set --trash-for 7d", "Keep deleted volumes for a week"},
	{"cluster set --default-replicas 2", "Give new volumes two replicas"},
	{"cluster rebalance --dry-run", "See what would move"},
	{"cluster rebalance --wait", "Then do it"},
	{"cluster join-token --expires 1h >token.txt", NULL},
	{"cluster rotate-secret", NULL},
	{"cluster recover", NULL},
	{"cluster readdress 10.0.1.1 10.0.1.2 10.0.1.3", NULL},
	{"cluster rebuild-meta", NULL},

	{"snapshot create db monday", NULL},
	{"snapshot create db", "Named after the time"},
	{"snapshot list db", NULL},
	{"snapshot show db@monday", NULL},
	{"snapshot delete db@monday", NULL},
	{"snapshot mount db@monday /mnt/old", NULL},
	{"snapshot rename db@monday before-upgrade", NULL},
	{"snapshot usage db@monday", NULL},
	{"snapshot cap db --count 48 --size 200G", NULL},
	{"snapshot create-group tuesday db wal", "Creates db@tuesday and wal@tuesday"},
	{"snapshot create-group db,wal", "Named after the time"},
	{"snapshot list-groups", NULL},
	{"snapshot delete-group tuesday", NULL},

	{"target add offsite s3://acme-backups/oxbow --credentials-file aws.ini --passphrase-file passphrase", "An encrypted target in S3"},
	{"target add offsite file:///mnt/backups --no-encrypt", "A folder that every node has mounted, without encryption"},
	{"target list", NULL},
	{"target show offsite", NULL},
	{"target check offsite", NULL},
	{"target update offsite --credentials-file aws.ini", "After replacing the S3 keys"},
	{"target remove offsite", NULL},

	{"backup create db monday --wait", NULL},
	{"backup create db", "Named after the time, and sent in the background"},
	{"backup list db", NULL},
	{"backup show db@monday", NULL},
	{"backup restore db@monday db-new --wait", "Into a new volume"},
	{"backup restore db@monday --into db --wait", "Over the content of db"},
	{"backup restore db db-old --at 'yesterday 14:30'", "To a time, if its schedule has --every"},
	{"backup restore db db-standby --standby --wait", "Into a standby, which follows new backups"},
	{"backup restore --all --wait", "Everything, after losing the cluster"},
	{"backup verify db", NULL},
	{"backup delete db@monday", NULL},
	{"backup export db@monday db.img --from /mnt/backups", NULL},
	{"backup serve db@monday", NULL},
	{"backup mount db@monday /mnt/old", NULL},
	{"backup cancel db", NULL},
	{"backup throttle db 50M", NULL},

	{"schedule create nightly --cron '0 2 * * *' --backup offsite --all-volumes --keep-daily 7", "Back up every volume at 02:00 UTC, and keep a week"},
	{"schedule create hourly --cron @hourly --snapshot --volume db --keep-last 24", "Keep a day of hourly snapshots of db"},
	{"schedule list", NULL},
	{"schedule show nightly", NULL},
	{"schedule update nightly --keep-monthly 12", NULL},
	{"schedule pause nightly", NULL},
	{"schedule resume nightly", NULL},
	{"schedule run nightly --wait", NULL},
	{"schedule delete nightly", NULL},

	{"trash list", NULL},
	{"trash restore db", NULL},
	{"trash restore db db-old", "Under another name, if there is a new db"},
	{"trash purge db", NULL},

	{"nvme list db", NULL},
	{"ublk attach db", NULL},
	{"ublk detach db", NULL},
	{"ublk list", NULL},

	{"attach db", "As /dev/oxbow/db, and keep other writers out"},
	{"attach db --at 10.0.0.1", "On a host that runs no daemon"},
	{"attach db --on node-b", "On another node"},
	{"detach db", NULL},
	{"attachment list", NULL},
	{"attachment reap", NULL},

	{"lease show db", NULL},
	{"lease take db", NULL},
	{"lease release db", NULL},
	{"lease revoke db --node node-c", NULL},
	{"lease forget db", NULL},

	{"libvirt disk db vdb", NULL},
	{"libvirt attach web db", "Give the guest web the volume db"},
	{"libvirt snapshot web monday", NULL},

	{"key list", NULL},
	{"key rotate", NULL},

	{"token create ci --role operate --expires 90d >ci.token", NULL},
	{"token create web --role attach --volume db >web.token", "For a host that may only attach db"},
	{"token list", NULL},
	{"token revoke ci", NULL},

	{"notify add chat --url-file hook.txt", "A web hook, such as Slack's, whose URL is in a file"},
	{"notify add mail smtp://mail.example.com:587 --from oxbow@example.com --to ops@example.com", "Mail"},
	{"notify add alive --kind ping --url-file ping.txt", "A service that alerts you when the pings stop"},
	{"notify update chat --silence 2h", "Send nothing during planned work"},
	{"notify show chat", NULL},
	{"notify list", NULL},
	{"notify test chat", NULL},
	{"notify remove chat", NULL},

	{"sso set --issuer https://id.example.com --client-id oxbow storage-admins=admin", NULL},
	{"sso set developers=read", "Let one more group look"},
	{"sso show", NULL},
	{"sso disable", NULL},

	{"job list", NULL},
	{"job show " JOB, NULL},
	{"job watch", NULL},
	{"job cancel " JOB, NULL},
	{"job throttle 100M", NULL},
	{"job throttle none", "Remove that limit"},

	{"events --about db --since 1h", "What happened to db in the last hour"},
	{"events --follow --level warn", "Watch for warnings and errors"},
	{"audit --about db --since 7d", NULL},
	{"top --sort latency", NULL},
	{"ui", NULL},
	{"ui --role read", "For somebody who may only look"},
	{"support", NULL},
	{"metrics", NULL},
	{"status", NULL},
	{"status --check", "In a script or a monitoring probe"},
	{"ready --in-sync --wait 600", "After a reboot, before you reboot the next node"},
	{"version", NULL},
	{"generate bash >/etc/bash_completion.d/oxbow", NULL},
	{"generate fish >~/.config/fish/completions/oxbow.fish", NULL},
};
/* clang-format on */

void examples_add(struct text *out, const struct verb *v, const char *indent)
{
	char *words = mem_printf("%s%s%s", v->noun, v->name ? " " : "", v->name ? v->name : "");
	const size_t len = strlen(words);
	for (size_t i = 0; i < ARRAY_COUNT(examples); i++) {
		const char *command = examples[i].command;
		if (strncmp(command, words, len) != 0 || (command[len] && command[len] != ' '))
			continue;
		if (examples[i].purpose)
			text_printf(out, "%s# %s\n", indent, examples[i].purpose);
		text_printf(out, "%soxbow %s\n", indent, command);
	}
	free(words);
}
