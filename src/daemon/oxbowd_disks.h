/* oxbowd_disks.h: the machine's block devices, by sysfs and udev's links (oxbowd_disks.c), their health (oxbowd_disk_watch.c), and their
 * seek time (oxbowd_seek.c). */
#ifndef OXBOW_DAEMON_OXBOWD_DISKS_H
#define OXBOW_DAEMON_OXBOWD_DISKS_H

#include "control/context/context.h"

#include <sys/types.h>

/* For struct node_platform. */
void disk_look(const char *path, struct node_disk *out);
size_t disks_like(const char *path, char ***paths);
uint64_t disk_slow_seek_ns(const char *path);
struct node_system_disk system_disk_get(void);

#define DRIVES_MAX 16

/* A disk that smartctl can ask. */
struct drive {
	char name[32];		    /* as in /dev; letters and digits */
	const char *type;	    /* static: for smartctl --device */
	char model[64], serial[64]; /* from sysfs, which cuts a SATA model to 16 characters; "": not known */
};

/* These two block, but never open the device. */
/* Is it an attached volume, or built on one? */
bool device_is_volume(dev_t device);
/* The drives under a block device, or under a file's file system. Returns how many. */
size_t drives_under(const char *path, struct drive out[DRIVES_MAX]);

/* disk_slow_seek_ns for this one file or device. `place` is random. Blocks. */
uint64_t path_slow_seek_ns(const char *path, uint64_t place);

/* `data_dir` stays the caller's. */
void disk_watch_start(struct node *node, const char *data_dir);

#endif
