/*
 * libvirt_snapshot.c: `oxbow libvirt snapshot`: a group snapshot of a guest's volumes, while its agent keeps its file systems frozen.
 *
 * A guest must never stay frozen. So a second process, the freezer, both freezes and thaws. It has a session of its own, ignores the signals
 * that end a command, and thaws when its socket to the command closes, however the command has ended.
 */
#include "libvirt.h"

#include "base/wording.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

enum { FROZEN_LIMIT_MS = 30000, THAW_TRIES = 3 };

/* The freezer sends one after freezing, and one after thawing. */
struct report {
	bool is_done;
	unsigned long count; /* of file systems */
	char error[400];
};

static struct report agent_ask(const struct guest *guest, const char *command)
{
	struct text said = {0};
	struct report r = {0};
	r.is_done = virsh_run((const char *[]){"virsh", command, "--domain", guest->id, NULL}, NULL, &said);
	const char *text = text_get(&said); /* "Froze 2 filesystem(s)" */
	if (r.is_done)
		r.count = strtoul(text + strcspn(text, "0123456789"), NULL, 10);
	else
		text_utf8(r.error, sizeof(r.error), text);
	text_free(&said);
	return r;
}

static _Noreturn void freezer_main(const struct guest *guest, int socket)
{
	static const int ignored[] = {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGPIPE};
	char byte;
	for (size_t i = 0; i < ARRAY_COUNT(ignored); i++)
		signal(ignored[i], SIG_IGN);
	setsid();
	struct report frozen = agent_ask(guest, "domfsfreeze"), thawed = {.is_done = true};
	if (send(socket, &frozen, sizeof(frozen), 0) > 0)
		recv(socket, &byte, 1, 0);

	/* A freeze that failed may have frozen something. But if the agent refused it outright, a frozen guest is somebody else's to thaw. */
	bool must_thaw = !foreign_message_is(SAYS_AGENT_COMMAND_DISABLED, frozen.error);
	for (int tries = 0; must_thaw && tries < THAW_TRIES; tries++) {
		thawed = agent_ask(guest, "domfsthaw");
		must_thaw = !thawed.is_done;
	}
	if (must_thaw)
		dprintf(STDERR_FILENO,
			"oxbow: guest %s may still be frozen: %s\nhint: run 'virsh domfsthaw %s'\n",
			terminal_line(guest->name), terminal_line(thawed.error), guest->id);
	send(socket, &thawed, sizeof(thawed), 0);
	_exit(0);
}

static struct report report_receive(int socket)
{
	struct report r;
	if (recv(socket, &r, sizeof(r), 0) != sizeof(r))
		r = (struct report){.error = "the process that freezes and thaws it was killed"};
	return r;
}

/* Returns how many file systems were frozen. A failure to freeze or to thaw ends the program. */
static unsigned long snapshot_frozen(struct cli *cli, const struct guest *guest, const struct js *body,
				     struct answer *answer)
{
	int sockets[2];
	pid_t freezer = socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, sockets) == 0 ? fork() : -1;
	if (freezer < 0)
		fail(EXIT_FAILED, "", "cannot start a process: %s", strerror(errno));
	close(sockets[freezer == 0 ? 0 : 1]);
	if (freezer == 0)
		freezer_main(guest, sockets[1]);

	signal(SIGTSTP, SIG_IGN); /* Ctrl-Z would keep the guest frozen */
	struct report frozen = report_receive(sockets[0]);
	client_time_limit_set(cli->client, FROZEN_LIMIT_MS);
	if (frozen.is_done)
		client_call(cli->client, "POST", "/v1/snapshot-groups", body, CLIENT_ONCE, answer);
	shutdown(sockets[0], SHUT_WR);
	struct report thawed = report_receive(sockets[0]);
	close(sockets[0]);
	waitpid(freezer, NULL, 0);

	if (!frozen.is_done)
		fail(EXIT_FAILED, "'oxbow snapshot create-group' takes one without freezing",
		     "no snapshot was taken: cannot freeze guest %s: %s", guest->name, frozen.error);
	if (answer->status / 100 == 2 && !thawed.is_done)
		fail(EXIT_FAILED, "", "the snapshot was taken, but guest %s was not thawed: %s", guest->name,
		     thawed.error);
	/* Somebody else has thawed it, perhaps before the snapshot. */
	return thawed.count == 0 ? 0 : frozen.count;
}

/* NULL: its file systems can be frozen. */
static const char *why_not_freeze(const struct guest *guest)
{
	struct text state = {0};
	if (!guest->has_agent)
		return "no guest agent is connected";
	if (!virsh_run((const char *[]){"virsh", "domstate", "--domain", guest->id, NULL}, NULL, &state))
		fail(EXIT_FAILED, "", "%s", text_get(&state));
	bool is_running = strncmp(text_get(&state), "running", strlen("running")) == 0;
	text_free(&state);
	return is_running ? NULL : "it is paused";
}

/* A guest that is shut off here may run on another node, and only that node can freeze it. */
static void require_unused(struct cli *cli, const struct guest *guest, const struct guest_disk *disk)
{
	struct answer lease = daemon_get(cli, "/v1/volumes/", disk->volume_id, "/lease");
	const char *node = js_path_text(lease.body, "holders.0.node");
	if (!disk->is_shareable && js_length(js_get(lease.body, "holders")))
		fail(EXIT_FAILED, "run the command on the host where the guest runs",
		     "guest %s is shut off here, but its disk %s is in use on %s", guest->name, disk->target,
		     *node ? node : "another host");
	answer_free(&lease);
}

int libvirt_snapshot(struct cli *cli)
{
	struct guest *guest = virsh_guest(cli, cli->args[0]);
	struct js *body = js_object(), *volumes = js_array();
	const char *name = body_set_id_and_name(cli, body, cli->arg_count > 1 ? cli->args[1] : NULL);
	js_set(body, "volumes", volumes);
	for (unsigned i = 0; i < guest->disk_count; i++) {
		const struct guest_disk *disk = &guest->disks[i];
		if (disk->is_read_only)
			continue;
		if (!*disk->volume_id) {
			show_warning(cli, "disk %s is not an Oxbow volume, and is left out", disk->target);
			continue;
		}
		if (disk->is_under_overlay)
			fail(EXIT_FAILED,
			     "merge the overlay first: virsh blockcommit GUEST DISK --active --pivot --wait",
			     "disk %s of guest %s writes to an overlay file, so its volume is not current",
			     disk->target, guest->name);
		if (!guest->is_active)
			require_unused(cli, guest, disk);
		js_push_text(volumes, disk->volume_id);
	}
	size_t count = js_length(volumes);
	if (!count)
		fail(EXIT_FAILED, "add one with 'oxbow libvirt attach GUEST VOLUME'",
		     "guest %s has no writable disk on Oxbow", guest->name);

	struct answer a = {0};
	unsigned long frozen = 0;
	const char *why_not = guest->is_active ? why_not_freeze(guest) : NULL;
	if (guest->is_active && !why_not)
		frozen = snapshot_frozen(cli, guest, body, &a);
	else
		client_call(cli->client, "POST", "/v1/snapshot-groups", body, CLIENT_RESEND, &a);
	if (a.status / 100 != 2)
		fail_answer(cli, &a);
	show_warnings_of(cli, a.body);
	made_up_name_show(cli);
	if (guest->is_active && !frozen)
		show_warning(cli, "guest %s was not frozen, so the snapshot is as after a power loss: %s",
			     guest->name,
			     why_not ? why_not : "its agent froze nothing, or another program thawed it");
	show_done(cli, &a, "group snapshot %s of %zu volume%s created, with %lu file system%s frozen", name,
		  count, count == 1 ? "" : "s", frozen, frozen == 1 ? "" : "s");
	js_free(body);
	free(guest);
	return answer_done(&a);
}
