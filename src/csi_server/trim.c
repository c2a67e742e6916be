/* trim.c: see trim.h. */
#include "csi_server/trim.h"

#include "control/csi/csi_host.h"
#include "csi_server/csi_process.h"
#include "csi_server/freezer.h"
#include "csi_server/mount_use.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#define RANGE_BYTES	 GiB
#define EXTENT_MIN_BYTES (64 * KiB) /* a smaller hole frees no cluster of a pool */
#define REST_MAX_MS	 900
#define THAW_LOOK_US	 100000

/* Returns an errno; ENOENT: the file system is being unmounted, or was. */
static int range_trim(const char *path, dev_t device, struct fstrim_range *range, bool syncs)
{
	struct stat st;
	for (const int64_t until_ms = csi_now_ms() + 2L * FREEZER_LIMIT_MS; freezer_has_frozen(device);
	     usleep(THAW_LOOK_US))
		if (csi_now_ms() >= until_ms)
			return EBUSY;
	if (!mount_use_begin(path))
		return ENOENT;
	const int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	/* After an unmount, the path is a directory of the host's own file system. */
	int err = fd < 0 || fstat(fd, &st) != 0 ? errno : st.st_dev != device ? ENOENT : 0;
	if (!err && syncs)
		syncfs(fd);
	if (!err && ioctl(fd, FITRIM, range) != 0)
		err = errno;
	if (fd >= 0)
		close(fd);
	mount_use_end(path);
	return err;
}

static int ranges_trim(const struct csi_mount *mount, uint64_t size_bytes, bool is_urgent)
{
	struct stat disk;
	int result = 0;
	if (stat(mount->device, &disk) != 0)
		return errno;
	for (uint64_t at = 0, len_bytes = RANGE_BYTES; at < size_bytes;) {
		struct fstrim_range range = {.start = at, .len = len_bytes, .minlen = EXTENT_MIN_BYTES};
		const int64_t began_ms = csi_now_ms();
		const int err = range_trim(mount->target, disk.st_rdev, &range, is_urgent && at == 0);
		if (err == EINVAL && at > 0) /* the file system is smaller than the volume */
			break;
		/* A full pool may refuse to hide a snapshot's data (S8), and later ranges may be what frees space. */
		if (err && err != ENOSPC)
			return err;
		result = err ? err : result;
		at += len_bytes;
		/* Older XFS discards all of each free extent that reaches into the range, and would repeat a long one for every range. */
		len_bytes = !err && range.len > len_bytes ? 2 * len_bytes : RANGE_BYTES;
		if (!is_urgent)
			usleep((useconds_t)u64_min((uint64_t)(csi_now_ms() - began_ms), REST_MAX_MS) * 1000);
	}
	return result;
}

uint64_t trim_run(struct csi_call *c, const char *volume_id, bool is_urgent)
{
	struct csi_host host = {.mapping = ""};
	const char *target = csi_text(c, "/v1/volumes/%s?home=true", volume_id);
	const struct js *volume = csi_ask(c, "GET", target, NULL);
	const char *health = csi_field(volume, "health");
	csi_mounts_read(c, &host);
	const struct csi_mount *mount = csi_staged_mount(c, &host, volume_id);
	if (!mount || mount->is_read_only)
		csi_fail(c, CSI_PRECONDITION,
			 "the CSI driver has not mounted a file system on it for writing");
	else if (js_is_object(js_get(volume, "broken_mount")))
		csi_fail(c, CSI_PRECONDITION, "its file system has stopped after an I/O error");
	else if (strcmp(health, "healthy") != 0 && strcmp(health, "degraded") != 0 &&
		 strcmp(health, "rebuilding") != 0)
		csi_fail(c, CSI_PRECONDITION, "its health is %s", health);
	else if (js_is_object(js_get(volume, "restore")))
		csi_fail(c, CSI_PRECONDITION, "it is being restored");
	if (!mount || c->code)
		return 0;

	const int err = ranges_trim(mount, csi_number(volume, "size_bytes"), is_urgent);
	/* The kernel counts all free space that it discards, whether or not the pool held it, and whatever snapshots keep. */
	const uint64_t before_bytes = csi_number(volume, "own_bytes");
	uint64_t after_bytes;
	if (!js_u64(js_get(csi_ask(c, "GET", target, NULL), "own_bytes"), &after_bytes))
		after_bytes = before_bytes;
	if (err == ENOENT || err == EBUSY)
		csi_fail(c, CSI_PRECONDITION, "its file system %s",
			 err == EBUSY ? "is frozen" : "was unmounted");
	else if (err)
		csi_fail(c, CSI_INTERNAL, "%s",
			 err == EOPNOTSUPP ? "its device takes no discards" : strerror(err));
	return before_bytes - u64_min(before_bytes, after_bytes);
}
