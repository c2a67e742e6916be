/*
 * csi_host.h: one volume on this host: its block device, the mounts of that device, and the file system on it.
 *
 * The kernel and `oxbow attachment list` say what there is, so mounts that an earlier driver made are understood too. Everything lives as long
 * as the call.
 */
#ifndef OXBOW_CONTROL_CSI_HOST_H
#define OXBOW_CONTROL_CSI_HOST_H

#include "control/csi/csi_request.h"

#define CSI_OWNER "csi" /* of the driver's attachments */

struct csi_mount {
	const char *target, *fs_type;
	const char *device; /* that holds the file system, or whose node is bound to the target */
	bool is_block, is_read_only;
	bool has_read_only_fs; /* the file system itself, under every mount of it */
};

struct csi_host {
	const char *volume_id;
	const char *share;	     /* the staging path, if it is one (csi_share.h); else NULL */
	const struct js *attachment; /* NULL: none */
	const char *disk;	     /* the volume's block device; "": it has none */
	const char *device;	     /* what pods use: the disk, or its open LUKS container */
	const char *mapping;	     /* the container's other name, in /dev/mapper; "": none is open */
	bool is_attached;	     /* and the device works */
	bool is_revoked;	     /* it is not, because its lease was taken away */
	bool is_ours;		     /* CSI_OWNER is among its owners */
	const char *loop;	     /* the read-only loop device on it, or "" */
	struct csi_mount *mounts;    /* all of this host */
	size_t mount_count;
};

/* ---- csi_host.c ---- */

/* False: the call has failed, and *out has no device and no mounts. */
bool csi_host_read(struct csi_call *c, const char *volume_id, struct csi_host *out);
/* Reads only the mounts again. */
void csi_mounts_read(struct csi_call *c, struct csi_host *host);
/* The paths that match a shell pattern, one a line. */
char *csi_paths_find(struct csi_call *c, const char *pattern);
/* The first line of a file in /sys; "" if it is gone. */
const char *csi_attribute(struct csi_call *c, const char *path);
void csi_directory_make(struct csi_call *c, const char *path);
/* The path as the mount table has it. */
const char *csi_path_resolve(struct csi_call *c, const char *path);
/* The topmost mount at a resolved path, or NULL. */
const struct csi_mount *csi_mount_at(const struct csi_host *host, const char *path);
/* Is it a mount of this volume? False for NULL. */
bool csi_mount_is_of(const struct csi_host *host, const struct csi_mount *mount);
/* Is it a file system that was mounted for writing, and has stopped after an error? False for NULL. See struct csi_files for `may_wait`. */
bool csi_mount_is_broken(const struct csi_mount *mount, bool may_wait);
/* Is it one of another volume? */
bool csi_mount_is_foreign(struct csi_call *c, const struct csi_host *host, const struct csi_mount *mount);
/* The read-only loop device, made if there is none. A read-only bind mount does not stop writes to a device node. */
const char *csi_loop_make(struct csi_call *c, struct csi_host *host);
/* Removes it unless a mount uses it. */
void csi_loop_release(struct csi_call *c, struct csi_host *host);
uint64_t csi_device_bytes(struct csi_call *c, const char *device);

/* ---- csi_node.c ---- */

/* "": there is none. */
const char *csi_note_get(struct csi_call *c, const char *key);
/* NULL removes it. */
void csi_note_set(struct csi_call *c, const char *key, const char *text);
/* Where the volume's own file system is staged, or NULL. It goes by the notes, and needs only the mounts of `host`. */
const struct csi_mount *csi_staged_mount(struct csi_call *c, const struct csi_host *host,
					 const char *volume_id);

/* ---- csi_admit.c ---- */

/* How to connect; NULL: the host's own NQN, and no secret. */
struct csi_admission {
	const char *host_nqn, *secret_file;
};
/* Puts this node, which holds a lease, on the volume's list of allowed hosts, unless the volume admits anybody. */
struct csi_admission csi_admit(struct csi_call *c, const char *volume_id, const char *node_id,
			       bool is_shared);

/* ---- csi_luks.c ---- */

/* For csi_host_read. A mapping whose disk is gone counts as a device that has failed. */
void csi_luks_find(struct csi_call *c, struct csi_host *host);
/* NULL: the call's secrets have none. */
const char *csi_luks_passphrase(struct csi_call *c, Csi__Pair *const *secrets, size_t count);
/* Fails the call if the volume is neither a container nor encrypted by Oxbow. */
void csi_luks_open(struct csi_call *c, struct csi_host *host, const char *passphrase);
/* These do nothing unless a container is open. */
void csi_luks_grow(struct csi_call *c, const struct csi_host *host);
void csi_luks_close(struct csi_call *c, const struct csi_host *host);

/* ---- csi_format.c ---- */

/* Mounts the volume's file system, which is made first if that destroys nothing, and grows it to the size of the device. */
void csi_file_system_mount(struct csi_call *c, const struct csi_host *host, const Csi__MountVolume *how,
			   const char *path);
/* Mounts it through the read-only loop device. Nothing is written, except that a journal which needs it is replayed. */
void csi_file_system_mount_read_only(struct csi_call *c, struct csi_host *host, const Csi__MountVolume *how,
				     const char *path);
/* Before a volume is handed out as a block device: an interrupted format is undone and forgotten. */
void csi_format_abandon(struct csi_call *c, const struct csi_host *host);
/* A file system that is mounted read-write at `path`. */
void csi_file_system_grow(struct csi_call *c, const char *device, const char *fs_type, const char *path);
bool csi_mount_has_flag(struct csi_call *c, const Csi__MountVolume *how, const char *flag);

#endif
