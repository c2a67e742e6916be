/*
 * attach_guest.c: marks that tell udev (dist/55-oxbow-guests.rules) which devices the host must leave alone. They are beside the links, in /dev,
 * which a container shares with its host.
 *
 *     LINKS-guests/UUID         the volume is a guest's disk or a claim. An NVMe device shows that UUID
 *     LINKS-guests/new/UUID     it is about to get another kind of device, which does not
 *     LINKS-guests/guest-N      that device has the kernel's disk sequence number N
 *     LINKS-guests/host-N       this one is the host's own, although it may have appeared at such a time. A knbd device
 *                               counts as a guest's until it has this mark
 *
 * Each is a file that holds its volume's UUID.
 */
#include "host/attach/attach_impl.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <glob.h>
#include <sys/stat.h>
#include <unistd.h>

/* Proxmox's plugin has no owner of its own, so its disks are known by the names that it gives them. */
static bool is_for_guest(const struct attach_record *r)
{
	if (*r->boot_id &&
	    (fnmatch("?*.vm-[1-9]*-*", r->link, 0) == 0 || fnmatch("?*.base-[1-9]*-*", r->link, 0) == 0))
		return true;
	for (unsigned i = 0; i < r->owner_count; i++)
		if (strncmp(r->owners[i], ATTACH_GUEST_OWNER, strlen(ATTACH_GUEST_OWNER)) != 0 &&
		    strcmp(r->owners[i], "csi") != 0)
			return false;
	return true;
}

/* True: it is new. */
static bool mark_make(struct attach *a, const char *path, const char *id)
{
	char text[UUID_TEXT_LEN + 2];
	if (text_read(path, text, sizeof(text)) == 0 && strcmp(text, id) == 0)
		return false;
	int fd = -1;
	for (unsigned i = 0; i < 3 && fd < 0; i++) { /* another process may remove the empty folder */
		parents_make(path, 0755);
		fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0644);
	}
	if (fd < 0 || write(fd, id, UUID_TEXT_LEN) != UUID_TEXT_LEN)
		attach_note(a, "cannot create %s, so this host's LVM may use the disk: %m", path);
	if (fd >= 0)
		close(fd);
	return fd >= 0;
}

static void new_mark_remove(const struct attach *a, const char *id)
{
	char path[ATTACH_PATH_SIZE];
	path_format(path, "%s-guests/new/%s", a->links_dir, id);
	unlink(path);
	path_format(path, "%s-guests/new", a->links_dir);
	rmdir(path);
}

/* Has udev look at the device and its partitions again. */
static void events_send(const struct attach *a, const char *device, const char *action)
{
	char pattern[ATTACH_PATH_SIZE];
	glob_t found = {0};
	path_format(pattern, "%s/block/%s/{,%sp*/}uevent", a->sys, device, device);
	if (glob(pattern, GLOB_BRACE, NULL, &found) != 0)
		return;
	for (size_t i = 0; i < found.gl_pathc; i++) {
		int fd = open(found.gl_pathv[i], O_WRONLY | O_CLOEXEC);
		if (fd < 0)
			continue;
		(void)!write(fd, action, strlen(action));
		close(fd);
	}
	globfree(&found);
}

void guest_mark_before(struct attach *a, const struct attach_record *r)
{
	char path[ATTACH_PATH_SIZE], id[UUID_TEXT_LEN + 1];
	path_format(path, "%s-guests/%s%s", a->links_dir, r->by == ATTACH_BY_NVME ? "" : "new/",
		    uuid_format(&r->id, id));
	if (is_for_guest(r))
		mark_make(a, path, id);
}

void guest_mark_after(struct attach *a, const struct attach_record *r, bool has_device)
{
	char path[ATTACH_PATH_SIZE], id[UUID_TEXT_LEN + 1], sequence[24];
	const bool is_guest = is_for_guest(r), is_nvme = r->by == ATTACH_BY_NVME;
	const char *device = has_device ? strrchr(r->device, '/') + 1 : "";
	uuid_format(&r->id, id);
	path_format(path, "%s-guests", a->links_dir);
	bool is_due =
		has_device && (is_guest || r->by == ATTACH_BY_KNBD || (!is_nvme && access(path, F_OK) == 0));
	path_format(path, "%s/block/%s/diskseq", a->sys, device);
	if (is_nvme) {
		path_format(path, "%s-guests/%s", a->links_dir, id);
	} else if ((is_due = is_due && text_read(path, sequence, sizeof(sequence)) == 0)) {
		/* An NBD device keeps its number from one volume to the next. */
		path_format(path, "%s-guests/%s-%s", a->links_dir, is_guest ? "host" : "guest", sequence);
		unlink(path);
		path_format(path, "%s-guests/%s-%s", a->links_dir, is_guest ? "guest" : "host", sequence);
	}
	/* The device may be older than its mark. LVM activates the host's volume groups only on "add". */
	if (is_due && mark_make(a, path, id))
		events_send(a, device, is_guest ? "change" : "add");
	if (is_guest && !is_nvme)
		new_mark_remove(a, id);
}

void guest_marks_remove(const struct attach *a, const struct attach_record *r)
{
	char path[ATTACH_PATH_SIZE], id[UUID_TEXT_LEN + 1], text[UUID_TEXT_LEN + 2];
	glob_t found = {0};
	new_mark_remove(a, uuid_format(&r->id, id));
	path_format(path, "%s-guests/%s", a->links_dir, id);
	unlink(path);
	path_format(path, "%s-guests/{guest,host}-*", a->links_dir);
	if (glob(path, GLOB_BRACE, NULL, &found) == 0) {
		for (size_t i = 0; i < found.gl_pathc; i++)
			if (text_read(found.gl_pathv[i], text, sizeof(text)) == 0 && strcmp(text, id) == 0)
				unlink(found.gl_pathv[i]);
		globfree(&found);
	}
	path_format(path, "%s-guests", a->links_dir);
	rmdir(path);
}
