/*
 * oxbowd_ublk.c: what ublk.h needs of this host: the record in the data directory, links in /dev/oxbow, and readiness that
 * waits until every device that was attached serves again.
 */
#include "oxbowd.h"

#include "base/log.h"
#include "host/host_links.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define PAUSE_NS (3 * NS_PER_S)
#define HOLD	 "ublk"

static struct {
	const struct daemon_options *options;
	struct node *node;
	struct ublk_server *server;
} the;

void ublk_pool_evict(const char *pool_name)
{
	if (the.server)
		ublk_server_evict(the.server, pool_name);
}

/* ---- links --------------------------------------------------------------------------------------------------------------- */

struct link_work {
	const char *dir, *name;
	uint32_t number;
	enum ublk_link_change change;
	bool is_taken;
	int err;
};

static int link_remove(const char *root, const char *path)
{
	if (unlink(path) && errno != ENOENT)
		return err_from_errno(errno);
	host_link_folders_remove(root, path);
	return 0;
}

/* Of the links in `dir` and below it, those with either target. */
static int links_remove(const char *root, const char *dir, const char *ours, const char *attached)
{
	char *path, target[32];
	DIR *d = opendir(dir);
	int err = d || errno == ENOENT ? 0 : err_from_errno(errno);
	for (const struct dirent *e; d && (e = readdir(d));) {
		struct stat st;
		if (*e->d_name == '.' || asprintf(&path, "%s/%s", dir, e->d_name) < 0)
			continue;
		ssize_t n = readlink(path, target, sizeof(target) - 1);
		target[n > 0 ? n : 0] = '\0';
		int failed = 0;
		if (strcmp(target, ours) == 0 || strcmp(target, attached) == 0)
			failed = link_remove(root, path);
		else if (lstat(path, &st) == 0 && S_ISDIR(st.st_mode))
			failed = links_remove(root, path, ours, attached);
		err = err ? err : failed;
		free(path);
	}
	if (d)
		closedir(d);
	return err;
}

/* udev replaces the link of 'oxbow attach' to an NBD device with a relative one, and removes that itself. */
static bool is_of_udev(const char *target, const char *device)
{
	return *target == '.' &&
	       strcmp(target + strspn(target, "./"), device + strlen(LINK_TARGET_OF_DAEMON)) == 0;
}

/* The daemon's links follow the volumes' names. One that 'oxbow attach' made stays for as long as its device does. */
static void link_work(void *arg)
{
	struct link_work *w = arg;
	char path[PATH_MAX], target[PATH_MAX], ours[RT_BLK_PATH_SIZE], attached[32];
	snprintf(path, sizeof(path), "%s/%s", w->dir, w->name);
	rt_blk_path(w->number, ours);
	snprintf(attached, sizeof(attached), LINK_TARGET_OF_ATTACH "%s",
		 ours + strlen(LINK_TARGET_OF_DAEMON));
	if (w->change == UBLK_LINK_DEVICE_GONE) {
		w->err = links_remove(w->dir, w->dir, ours, attached);
		return;
	}
	ssize_t n = readlink(path, target, sizeof(target) - 1);
	target[n > 0 ? n : 0] = '\0';
	const bool is_ours = strcmp(target, ours) == 0,
		   is_attached = strcmp(target, attached) == 0 || is_of_udev(target, ours);
	const bool is_of_daemon = host_link_is_of_daemon(target);
	const bool is_wanted = w->change == UBLK_LINK_MAKE;
	if (is_wanted && (is_ours || is_attached))
		return;
	if (is_wanted ? is_of_daemon : is_ours)
		w->err = link_remove(w->dir, path);
	if (!w->err && is_wanted) {
		rmdir(path); /* an empty folder may have been left there */
		w->err = host_link_make(ours, path);
	}
	w->is_taken = w->err && is_wanted && n > 0;
}

static int device_link(void *ctx, const char *name, uint32_t number, enum ublk_link_change change)
{
	(void)ctx;
	struct link_work w = {
		.dir = the.options->ublk_links, .name = name, .number = number, .change = change};
	rt_offload(link_work, &w);
	if (w.err)
		LOG_WARN("ublk.link_failed", "cannot update the link to a device", F_STR("dir", w.dir),
			 F_STR("name", name), F_ERR(w.err));
	return w.is_taken ? OXE_EXISTS : 0;
}

/* ---- readiness ------------------------------------------------------------------------------------------------------------ */

static bool first_waiting(void *ctx, const struct ublk_info *a)
{
	struct ublk_info *out = ctx;
	if (a->state == UBLK_SERVING || a->state == UBLK_LEAVING)
		return true;
	*out = *a;
	return false;
}

static void hold(const struct ublk_info *a)
{
	char message[480], id[UUID_TEXT_LEN + 1];
	snprintf(message, sizeof(message), "the %s device of %s is not ready yet%s%s",
		 a->is_nbd ? "NBD" : "ublk", *a->name ? a->name : uuid_format(&a->id, id),
		 *a->message ? ": " : "", a->message);
	char hint[128];
	snprintf(hint, sizeof(hint),
		 "Oxbow retries automatically; to remove the device, run 'oxbow ublk detach %s'",
		 uuid_format(&a->id, id));
	node_hold(the.node, HOLD, "UblkNotServing", message, hint);
}

static bool first_paused(void *ctx, const struct ublk_info *a)
{
	return a->state != UBLK_WAITING || first_waiting(ctx, a);
}

/* A device whose I/O waits for longer than an ordinary pause makes the node not ready, which status, the metrics and an alert report. */
static void pauses_watch(void)
{
	for (bool is_long = false;;) {
		struct ublk_info paused = {.number = 0};
		ublk_server_walk(the.server, first_paused, &paused);
		bool is_paused = !uuid_is_nil(&paused.id);
		if (is_paused && !is_long) {
			fiber_sleep(PAUSE_NS);
			is_long = true;
			continue;
		}
		if (is_paused)
			hold(&paused);
		else
			node_release(the.node, HOLD);
		is_long = is_paused;
		ublk_server_change_wait(the.server);
	}
}

/* Every device that was attached when we were killed is served again, or given up by a person. */
static void settle_main(void *arg)
{
	(void)arg;
	for (;;) {
		struct ublk_info waiting = {.number = 0};
		ublk_server_walk(the.server, first_waiting, &waiting);
		if (uuid_is_nil(&waiting.id))
			break;
		hold(&waiting);
		ublk_server_change_wait(the.server);
	}
	pauses_watch();
}

void ublk_start(const struct daemon_options *o, struct node *node, struct engines *engines)
{
	struct ublk_options options = {.record_load = files_ublk_load,
				       .record_save = files_ublk_save,
				       .link = device_link,
				       .identity = o->data_dir};
	if (host_rt_backend(node_rt(node))->backend == HOST_BACKEND_EPOLL)
		options.why_unable =
			"ublk needs io_uring, and oxbowd runs on epoll ('oxbow status' says why)";
	the.options = o;
	the.node = node;
	node_hold(node, HOLD, "UblkNotServing", "recovering ublk devices", "");
	the.server = ublk_server_new(engines, &options);
	node_ublk_set(node, the.server);
	int err = ublk_server_start(the.server);
	if (!err) {
		fiber_spawn(node_rt(node), "ublk-settle", settle_main, NULL);
		return;
	}
	LOG_ERROR("ublk.record_unreadable",
		  "cannot read the list of attached ublk devices; no device is changed",
		  F_STR("data_dir", o->data_dir), F_ERR(err));
	node_hold(node, HOLD, "UblkRecordUnreadable",
		  "cannot read the list of attached devices (the file ublk in the data directory)",
		  "repair the file, or remove it if none of this daemon's devices is in use, then restart");
}
