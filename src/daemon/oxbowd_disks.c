/* oxbowd_disks.c: what sysfs and udev's links say about block devices. No device is opened here, so none can hang it. */
#include "daemon/oxbowd_disks.h"

#include "base/text.h"
#include "host/write_cache.h"

#include <glob.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#define LINKS	   "/dev/disk/by-id/"
#define DEPTH_MAX  8 /* of devices that are built on each other */
#define DISKS_MAX  1024
#define LOWER_CASE "abcdefghijklmnopqrstuvwxyz"

static bool starts_with(const char *text, const char *prefix)
{
	return strncmp(text, prefix, strlen(prefix)) == 0;
}

static const char *last_part(const char *path)
{
	return strrchr(path, '/') + 1;
}

/* ---- sysfs ---- */

/* Its first line; "" if there is none. Returns `out`. */
static char *attribute_read(const char *dir, const char *name, char out[static 256])
{
	char *path = mem_printf("%s/%s", dir, name);
	FILE *file = fopen(path, "re");
	free(path);
	if (!file || !fgets(out, 256, file))
		*out = '\0';
	if (file)
		fclose(file);
	out[strcspn(out, "\n")] = '\0';
	return out;
}

static bool is_partition(const char *dir)
{
	return *attribute_read(dir, "partition", (char[256]){0});
}

/* Calls `fn` with the directory of each whole disk that this one is, is part of, or is built on. */
static void disks_below(const char *entry, unsigned depth, void (*fn)(void *ctx, const char *dir), void *ctx)
{
	char *dir = depth < DEPTH_MAX ? realpath(entry, NULL) : NULL;
	if (!dir)
		return;
	if (is_partition(dir))
		*strrchr(dir, '/') = '\0';
	char *pattern = mem_printf("%s/slaves/*", dir);
	glob_t below;
	fn(ctx, dir);
	if (glob(pattern, 0, NULL, &below) == 0) {
		for (size_t i = 0; i < below.gl_pathc; i++)
			disks_below(below.gl_pathv[i], depth + 1, fn, ctx);
		globfree(&below);
	}
	free(pattern);
	free(dir);
}

static void device_walk(dev_t device, void (*fn)(void *ctx, const char *dir), void *ctx)
{
	char entry[64];
	snprintf(entry, sizeof(entry), "/sys/dev/block/%u:%u", major(device), minor(device));
	disks_below(entry, 0, fn, ctx);
}

/* Nothing says who serves these, so each may be a volume. No other disk ever gets such a name. */
static bool is_served(const char *name)
{
	return starts_with(name, "ublk") || starts_with(name, "nbd");
}

/* nbdfuse calls its file "nbd". */
static void volume_note(void *ctx, const char *dir)
{
	char text[256];
	bool *is_volume = ctx;
	*is_volume |= is_served(last_part(dir)) ||
		      starts_with(attribute_read(dir, "device/model", text), "Oxbow ") ||
		      (*attribute_read(dir, "loop/backing_file", text) == '/' &&
		       strcmp(last_part(text), "nbd") == 0);
}

bool device_is_volume(dev_t device)
{
	bool is_volume = false;
	device_walk(device, volume_note, &is_volume);
	return is_volume;
}

/* ---- names ---- */

static bool is_kernel_name(const char *path)
{
	struct stat st;
	return starts_with(path, "/dev/") && !strchr(path + strlen("/dev/"), '/') &&
	       !is_served(last_part(path)) && (lstat(path, &st) != 0 || S_ISBLK(st.st_mode));
}

/* The first in the alphabet, so that it is the same each time. LVM's link follows the content, and so a clone too. */
static void link_find(dev_t device, char out[NODE_PATH_MAX])
{
	glob_t links;
	struct stat st;
	if (glob(LINKS "*", 0, NULL, &links) != 0)
		return;
	for (size_t i = 0; i < links.gl_pathc && !*out; i++) {
		const char *link = links.gl_pathv[i];
		if (!starts_with(link, LINKS "lvm-pv-") && strlen(link) < NODE_PATH_MAX &&
		    stat(link, &st) == 0 && S_ISBLK(st.st_mode) && st.st_rdev == device)
			snprintf(out, NODE_PATH_MAX, "%s", link);
	}
	globfree(&links);
}

struct look {
	char path[NODE_PATH_MAX];
	struct node_disk disk;
};

static void look_work(void *arg)
{
	struct look *l = arg;
	struct stat st;
	l->disk.has_kernel_name = is_kernel_name(l->path);
	l->disk.exists = stat(l->path, &st) == 0 && S_ISBLK(st.st_mode);
	l->disk.is_volume = l->disk.exists && device_is_volume(st.st_rdev);
	l->disk.is_write_through = l->disk.exists && cache_kind_read(st.st_rdev) == CACHE_WRITES_THROUGH;
	if (l->disk.exists && l->disk.has_kernel_name)
		link_find(st.st_rdev, l->disk.link);
}

void disk_look(const char *path, struct node_disk *out)
{
	struct look l = {0};
	snprintf(l.path, sizeof(l.path), "%s", path);
	if (starts_with(path, "/dev/"))
		rt_offload(look_work, &l);
	*out = l.disk;
}

struct like {
	const char *driver;
	char **paths;
	size_t count;
};

static void like_work(void *arg)
{
	struct like *l = arg;
	char *pattern = mem_printf("/dev/%s*", l->driver);
	glob_t found;
	struct stat st;
	if (glob(pattern, 0, NULL, &found) == 0) {
		l->paths = mem_alloc(found.gl_pathc * sizeof(*l->paths));
		for (size_t i = 0; i < found.gl_pathc && l->count < DISKS_MAX; i++)
			if (lstat(found.gl_pathv[i], &st) == 0 && S_ISBLK(st.st_mode) &&
			    !device_is_volume(st.st_rdev))
				l->paths[l->count++] = mem_strdup(found.gl_pathv[i]);
		globfree(&found);
	}
	free(pattern);
}

/* A disk keeps its driver. Logical volumes and ZFS volumes are left out, because they are often snapshots or guests' disks. */
size_t disks_like(const char *path, char ***paths)
{
	static const char *const drivers[] = {"sd", "vd", "xvd", "nvme", "mmcblk", "md", "loop"};
	struct like l = {0};
	const bool is_in_dev = starts_with(path, "/dev/") && last_part(path) == path + strlen("/dev/");
	for (size_t i = 0; is_in_dev && i < ARRAY_COUNT(drivers); i++)
		if (starts_with(last_part(path), drivers[i]))
			l.driver = drivers[i];
	if (l.driver)
		rt_offload(like_work, &l);
	*paths = l.paths;
	return l.count;
}

/* ---- drives ---- */

struct drives {
	struct drive *of;
	size_t count;
};

/* NVMe has it as text. SCSI and SATA have the kernel's copy of VPD page 0x80, with a header of 4 bytes. */
static void serial_read(const char *dir, struct drive *d)
{
	char text[256] = "";
	char *path = mem_printf("%s/device/vpd_pg80", dir);
	FILE *page = fopen(path, "re");
	free(path);
	if (page) {
		const bool has_header = fread(text, 1, 4, page) == 4;
		text[has_header ? fread(text, 1, sizeof(text) - 1, page) : 0] = '\0';
		fclose(page);
	} else {
		attribute_read(dir, "device/serial", text);
	}
	(void)text_value_trim(d->serial, sizeof(d->serial), text);
}

/* Finding out the type can spin a disk up, so smartctl is told. It knows a USB bridge by its id. */
static void drive_add(void *ctx, const char *dir)
{
	struct drives *all = ctx;
	const char *name = last_part(dir);
	char vendor[256];
	if ((!starts_with(name, "sd") && !starts_with(name, "nvme")) || all->count == DRIVES_MAX ||
	    name[strspn(name, LOWER_CASE "0123456789")] || strlen(name) >= sizeof(all->of->name))
		return;
	for (size_t i = 0; i < all->count; i++)
		if (strcmp(all->of[i].name, name) == 0)
			return;
	struct drive *d = &all->of[all->count++];
	snprintf(d->name, sizeof(d->name), "%s", name);
	d->type = starts_with(name, "nvme")					      ? "nvme"
		  : strstr(dir, "/usb")						      ? "auto"
		  : starts_with(attribute_read(dir, "device/vendor", vendor), "ATA ") ? "sat"
										      : "scsi";
	(void)text_value_trim(d->model, sizeof(d->model),
			      attribute_read(dir, "device/model", (char[256]){0}));
	serial_read(dir, d);
}

size_t drives_under(const char *path, struct drive out[DRIVES_MAX])
{
	struct drives all = {out};
	struct stat st;
	if (stat(path, &st) != 0)
		return 0;
	const dev_t device = S_ISBLK(st.st_mode) ? st.st_rdev : st.st_dev;
	if (!device_is_volume(device))
		device_walk(device, drive_add, &all);
	return all.count;
}
