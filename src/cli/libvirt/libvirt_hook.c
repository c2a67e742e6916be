/*
 * libvirt_hook.c: `oxbow libvirt hook`: a guest's volumes are attached to this host, with their leases, for as long as its QEMU runs here.
 *
 *     migrate   the guest is about to arrive from another host
 *     prepare   QEMU is about to start, for any reason: attach. After "migrate" the leases are incoming ones, else exclusive
 *     release   QEMU has ended, or its start has failed at "prepare" or later: detach
 *
 * The owner of each attachment is the guest, and "release" goes by that, so it also finds disks that were unplugged.
 *
 * libvirt does not tell "prepare" why QEMU starts, and calls no hook if a migration fails between the two. A start that was mistaken for a
 * migration would take the disks from the running guest. So "migrate" takes nothing: it puts a random id both into the XML and into a file,
 * and "prepare" is a migration only if the two agree. The file is used once. An offline migration calls "migrate" alone and stores the XML,
 * so an id that is in the stored definition does not count.
 */
#include "libvirt.h"

#include "cli/host/oxbow_run.h"
#include "host/attach/attach.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/sysinfo.h>
#include <unistd.h>

#define MARK_DIR   "/run/oxbow-libvirt"
#define STORED_DIR "/etc/libvirt/qemu"

enum {
	OWNER_SIZE = sizeof(ATTACH_GUEST_OWNER) + UUID_TEXT_LEN,
	DETACH_PATIENCE_S = 20,
	START_PATIENCE_S = 60,
	BOOT_PATIENCE_S = 600
};

static const char *owner_of(const struct guest *guest, char owner[OWNER_SIZE])
{
	snprintf(owner, OWNER_SIZE, ATTACH_GUEST_OWNER "%s", guest->id);
	return owner;
}

/* Another verb of this program, on the same daemon and directories. `words` end with NULL. */
static struct run_result verb_run(const struct cli *cli, const char *const *words)
{
	const char *args[24] = {"oxbow", "--socket", client_socket(cli->client), "-o", "json"};
	size_t count = 5;
	while (*words)
		args[count++] = *words++;
	args[count++] = "--links";
	args[count++] = guest_links_dir(cli);
	args[count++] = cli->values[OPT_STATE_DIR] ? "--state-dir" : NULL;
	args[count++] = cli->values[OPT_STATE_DIR];
	assert(count < ARRAY_COUNT(args));

	struct run run;
	struct run_result result;
	if (!run_start(&run, args))
		fail(EXIT_FAILED, "", "cannot start a process: %s", strerror(errno));
	while (!run_end(&run, &result))
		run_wait(1000);
	return result;
}

/* The first owner that is this one, or with `is_wanted` false the first that is not. NULL: none. */
static const char *owner_find(const struct js *attachment, const char *owner, bool is_wanted)
{
	const struct js *owners = js_get(attachment, "owners");
	for (size_t i = 0; i < js_length(owners); i++) {
		if ((strcmp(js_text(js_at(owners, i)), owner) == 0) == is_wanted)
			return js_text(js_at(owners, i));
	}
	return NULL;
}

/* A lease keeps other hosts out. This keeps out the other users of this host. */
static const char *rival_of(const struct js *attachment, const char *owner, bool is_shared)
{
	const char *other = owner_find(attachment, owner, false);
	bool may_share = other && is_shared &&
			 strncmp(other, ATTACH_GUEST_OWNER, strlen(ATTACH_GUEST_OWNER)) == 0 &&
			 strcmp(js_path_text(attachment, "lease"), "shared") == 0;
	return may_share ? NULL : other;
}

static _Noreturn void fail_for_rival(const struct guest *guest, const struct guest_disk *disk,
				     const struct js *attachment, const char *rival)
{
	bool is_guest = strncmp(rival, ATTACH_GUEST_OWNER, strlen(ATTACH_GUEST_OWNER)) == 0;
	fail(EXIT_FAILED,
	     is_guest ? "'virsh list --uuid --name' shows that guest" : "see 'oxbow attachment list'",
	     "disk %s of guest %s: %s is already attached to this host, for %s", disk->target, guest->name,
	     js_path_text(attachment, "volume"), rival);
}

void guest_disk_attach(struct cli *cli, const struct guest *guest, const struct guest_disk *disk,
		       bool is_incoming)
{
	char owner[OWNER_SIZE], link[sizeof(GUEST_LINK_PREFIX) + UUID_TEXT_LEN];
	const char *id = disk->volume_id, *by = cli->values[OPT_GUEST_BY], *rival;
	bool is_shared = disk->is_shareable || disk->is_read_only;
	const char *lease = is_shared ? "--shared" : is_incoming ? "--incoming" : "--exclusive";
	owner_of(guest, owner);
	snprintf(link, sizeof(link), GUEST_LINK_PREFIX "%s", id);

	struct run_result done = verb_run(cli, (const char *[]){"attachment", "list", id, NULL});
	const struct js *before = js_path(done.body, "attachments.0");
	if ((rival = rival_of(before, owner, is_shared)))
		fail_for_rival(guest, disk, before, rival);
	run_result_free(&done);

	/* libvirt does not say where a guest comes from, and one that has lost its disk must not get it back by migrating. */
	if (is_incoming && !is_shared) {
		struct answer shown = daemon_get_any(cli, "/v1/volumes/", id, "/lease");
		if (shown.status != 200 && shown.status != 404)
			fail_answer(cli, &shown);
		const char *node = js_path_text(shown.body, "cut_off.node");
		if (*node)
			fail(EXIT_FAILED,
			     "run 'virsh destroy' for it there, or 'oxbow attachment reap' if it is gone "
			     "already; if that node is switched off, run 'oxbow lease forget' for the disk's "
			     "volume",
			     "guest %s cannot migrate while node %s may have an outdated copy of it, which "
			     "has lost disk %s",
			     guest->name, node, disk->target);
		answer_free(&shown);
	}

	done = verb_run(cli, (const char *[]){"attach", id, lease, "--as", link, "--owner", owner,
					      "--until-reboot", by ? "--by" : NULL, by, NULL});
	if (strcmp(done.reason, "LeaseHeld") == 0)
		snprintf(done.hint, sizeof(done.hint),
			 "if a guest uses it there, shut that down or migrate it");
	if (strcmp(done.reason, "LocalVolumeElsewhere") == 0)
		snprintf(done.hint, sizeof(done.hint),
			 "only a guest with replicated volumes can run on another node");
	if (!done.is_done)
		fail(EXIT_FAILED, done.hint, "disk %s of guest %s: %s", disk->target, guest->name,
		     done.message);
	/* Of two guests that start at once, both may have passed the check above. */
	rival = rival_of(done.body, owner, is_shared);
	bool is_fallback = !by && strcmp(js_path_text(done.body, "by"), "nbd") == 0;
	if (rival || is_fallback)
		guest_volume_detach(cli, guest, id);
	if (rival)
		fail_for_rival(guest, disk, done.body, rival);
	if (is_fallback)
		fail(EXIT_FAILED, "run 'modprobe nvme-tcp', 'modprobe ublk_drv' or 'modprobe nbd'",
		     "disk %s of guest %s needs NVMe/TCP, ublk or knbd to outlast a restart of the daemon: "
		     "%s",
		     disk->target, guest->name, js_path_text(done.body, "notes.0"));
	run_result_free(&done);
}

/* Appends to `errors` if it fails. */
static void volume_detach(struct cli *cli, const struct guest *guest, const char *volume_id,
			  struct text *errors)
{
	/* By force: QEMU has left nothing in the host's cache, and a reader such as udev may hang on a device whose lease has passed on. */
	char owner[OWNER_SIZE];
	const char *words[] = {"detach", volume_id, "--owner", owner_of(guest, owner), "--force", NULL};
	struct run_result done = verb_run(cli, words);
	if (!done.is_done)
		text_printf(errors, "oxbow: guest %s: %s\nhint: run 'oxbow detach %s --owner %s'\n",
			    guest->name, done.message, volume_id, owner);
	run_result_free(&done);
}

void guest_volume_detach(struct cli *cli, const struct guest *guest, const char *volume_id)
{
	struct text errors = {0};
	volume_detach(cli, guest, volume_id, &errors);
	fputs(text_get(&errors), stderr);
	text_free(&errors);
}

/* Detaches all that the guest owns, and tries for `patience_s`. False: something may be left, and it has said why. */
static bool guest_release(struct cli *cli, const struct guest *guest, time_t patience_s)
{
	char owner[OWNER_SIZE];
	struct text errors = {0};
	for (time_t deadline_s = clock_s() + patience_s;; sleep(1)) {
		struct run_result list =
			verb_run(cli, (const char *[]){"attachment", "list", "--old-names", NULL});
		const struct js *attachments = js_get(list.body, "attachments");
		if (!list.is_done && guest->volume_count) /* a user's own libvirt cannot read the list */
			text_printf(&errors, "oxbow: guest %s: %s\n", guest->name, list.message);
		for (size_t i = 0; i < js_length(attachments); i++) {
			if (owner_find(js_at(attachments, i), owner_of(guest, owner), true))
				volume_detach(cli, guest, js_path_text(js_at(attachments, i), "id"), &errors);
		}
		run_result_free(&list);
		if (!errors.len_bytes)
			return true;
		if (clock_s() >= deadline_s)
			break;
		text_free(&errors);
	}
	fputs(errors.data, stderr);
	text_free(&errors);
	return false;
}

/* ---- waiting for the cluster ------------------------------------------------------------------------------------------- */

/* True, with the reason, if the disk cannot be attached now, but may be later. Any other trouble is left to the attach. */
static bool disk_is_awaited(const struct cli *cli, const struct guest_disk *disk, struct text *why)
{
	struct answer stats = daemon_get_any(cli, "/v1/stats", "", ""), volume = {0};
	if (!stats.status) {
		text_printf(why, "cannot reach oxbowd: %s", stats.why);
	} else if (js_true(js_get(stats.body, "metastore_is_away"))) {
		text_add(why, "the metastore is unreachable");
	} else {
		volume = daemon_get_any(cli, "/v1/volumes/", disk->volume_id, "");
		if (!volume.status || volume.status == 503)
			text_add(why, volume.status ? js_path_text(volume.body, "message") : volume.why);
		else if (strcmp(js_path_text(volume.body, "health"), "unavailable") == 0)
			text_printf(why, "%s is unavailable: %s", js_path_text(volume.body, "name"),
				    js_path_text(volume.body, "status.message"));
	}
	answer_free(&stats);
	answer_free(&volume);
	return why->len_bytes > 0;
}

/* libvirt starts a guest only once at boot, and after a power cut the other nodes may take minutes longer. */
static void disks_await(const struct cli *cli, const struct guest *guest)
{
	const char *given = cli->values[OPT_GUEST_WAIT_S];
	struct sysinfo machine;
	time_t wait_s = given ? (time_t)duration_value(given, "--wait", 86400, NS_PER_S) : START_PATIENCE_S;
	if (!given && sysinfo(&machine) == 0 && BOOT_PATIENCE_S - machine.uptime > wait_s)
		wait_s = BOOT_PATIENCE_S - machine.uptime;
	if (!given && geteuid() != 0) /* a user's own libvirt cannot attach at any time */
		return;
	const time_t deadline_s = clock_s() + wait_s;
	bool has_told = false;
	for (const struct guest_disk *disk = guest->disks; disk < guest->disks + guest->disk_count; disk++) {
		struct text why = {0};
		/* After the deadline the attach is tried all the same, and says what is wrong. */
		while (*disk->volume_id && clock_s() < deadline_s && disk_is_awaited(cli, disk, &why)) {
			if (!has_told)
				show_remark(cli, "oxbow: guest %s waits for up to %lld s for disk %s: %s",
					    guest->name, (long long)wait_s, disk->target, why.data);
			has_told = true;
			text_free(&why);
			sleep(1);
		}
	}
}

/* ---- telling a migration from a start ---------------------------------------------------------------------------------- */

static void mark_path(const struct cli *cli, const struct guest *guest, char path[PATH_MAX])
{
	const char *dir = cli->values[OPT_STATE_DIR] ? cli->values[OPT_STATE_DIR] : MARK_DIR;
	mkdir(dir, 0700);
	snprintf(path, PATH_MAX, "%s/migration-%s", dir, guest->id);
}

/* libvirt goes on with the XML that is printed. It bypasses stdout's escaping, which is for terminals. */
static void migration_begin(const struct cli *cli, const struct guest *guest, const struct text *xml)
{
	char path[PATH_MAX], id[UUID_TEXT_LEN + 1];
	struct text marked = {0};
	mark_path(cli, guest, path);
	unlink(path);
	if (symlink(new_id(id), path) != 0)
		fail(EXIT_FAILED, "", "cannot create %s: %s", path, strerror(errno));
	guest_xml_mark(&marked, xml->data, xml->len_bytes, guest, id);
	if (dprintf(STDOUT_FILENO, "%s", marked.data) < 0)
		fail(EXIT_FAILED, "", "cannot write the guest's XML: %s", strerror(errno));
	text_free(&marked);
}

static bool migration_consume(const struct cli *cli, const struct guest *guest)
{
	char path[PATH_MAX], id[UUID_TEXT_LEN + 1] = "";
	mark_path(cli, guest, path);
	if (readlink(path, id, UUID_TEXT_LEN) != UUID_TEXT_LEN || unlink(path) != 0 ||
	    strcmp(id, guest->migration_id) != 0)
		return false;

	struct text stored = {0};
	snprintf(path, sizeof(path), STORED_DIR "/%s.xml", guest->name);
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return errno == ENOENT;
	bool is_live = guest_text_read(fd, &stored) && !strstr(text_get(&stored), id);
	close(fd);
	text_free(&stored);
	return is_live;
}

int libvirt_hook(struct cli *cli)
{
	const char *operation = cli->args[0];
	struct text xml = {0};
	struct guest *guest = mem_alloc(sizeof(*guest));
	const char *error =
		guest_text_read(STDIN_FILENO, &xml)
			? guest_xml_read(text_get(&xml), xml.len_bytes, guest_links_dir(cli), guest)
			: "it is unreadable or too long";
	if (error && (!xml.len_bytes || strstr(xml.data, "/" GUEST_LINK_PREFIX)))
		fail(EXIT_FAILED, "", "cannot read the guest's XML on standard input: %s", error);

	bool has_volumes = !error && guest->volume_count, is_done = true;
	if (has_volumes && strcmp(operation, "migrate") == 0) {
		migration_begin(cli, guest, &xml);
	} else if (has_volumes && strcmp(operation, "prepare") == 0) {
		bool is_incoming = migration_consume(cli, guest);
		if (!is_incoming)
			disks_await(cli, guest);
		/* What a failed release has left may have another kind of lease. */
		is_done = guest_release(cli, guest, 0);
		for (unsigned i = 0; is_done && i < guest->disk_count; i++) {
			if (*guest->disks[i].volume_id)
				guest_disk_attach(cli, guest, &guest->disks[i], is_incoming);
		}
	} else if (!error && strcmp(operation, "release") == 0) {
		/* libvirt does not call again, and a lease that stays keeps the guest from other nodes. So outlast a restart of the daemon. */
		is_done = guest_release(cli, guest, DETACH_PATIENCE_S);
	}
	text_free(&xml);
	free(guest);
	return is_done ? EXIT_DONE : EXIT_FAILED;
}
