/* mount_use.h: makes background work on a mount give way to its unmount, which would otherwise fail with EBUSY. From any thread. */
#ifndef OXBOW_CSI_SERVER_MOUNT_USE_H
#define OXBOW_CSI_SERVER_MOUNT_USE_H

/* Around a short piece of work. False: the path is being unmounted, and mount_use_end does not follow. */
bool mount_use_begin(const char *path);
void mount_use_end(const char *path);

/* Waits for the work under way, but only for some seconds: its volume may be unavailable. */
void mount_unmount_begin(const char *path);
void mount_unmount_end(const char *path);

#endif
