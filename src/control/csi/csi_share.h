/*
 * csi_share.h: ReadWriteMany file systems, as the verbs see them (docs/internals/sharing.md).
 *
 * A *share* is such a volume, staged on this node. Its staging path is a small tmpfs, which holds
 *
 *     nfs     the NFS mount that pods get
 *     disk    while this node is the server: the volume, staged like any other
 *
 * and what csi_server/share.h keeps there. The note VOLUME.share has the staging path, and counts only while that tmpfs is mounted.
 */
#ifndef OXBOW_CONTROL_CSI_SHARE_H
#define OXBOW_CONTROL_CSI_SHARE_H

#include "control/csi/csi_host.h"

#define CSI_SHARE_NOTE	 ".share"
#define CSI_SHARE_SOURCE ".oxbow:/" /* after the volume's id: what the mount table calls the NFS mount */
/* On the volume. */
#define CSI_SHARE_FOLDER ".oxbow-share"
#define CSI_SHARE_FILES	 CSI_SHARE_FOLDER "/files"

struct csi_share_state {
	const char *trouble;	    /* NULL: the server has just answered, and the rest is set */
	const char *bytes, *inodes; /* each "TOTAL USED AVAILABLE" */
};

/* What goes on between calls, in threads of the driver. None of these waits for ever. Set before the first call. */
extern const struct csi_sharing {
	/* Mounts the share, or goes on with that. `disk` says how to stage the volume whenever this node becomes the server.
	 * After CSI_UNAVAILABLE it keeps trying; after any other error the caller stops it. */
	void (*start)(struct csi_call *c, const char *path, const Csi__NodeStageVolumeRequest *disk);
	/* Unmounts everything, the tmpfs last. */
	void (*stop)(struct csi_call *c, const char *volume_id, const char *path);
	void (*look)(struct csi_call *c, const char *volume_id, struct csi_share_state *out);
	/* Until the server has grown the file system. */
	void (*await_size)(struct csi_call *c, const char *volume_id, uint64_t size_bytes);
	/* Is CSI_SHARE_FILES a directory of the file system mounted at `root`, without a symbolic link on the way? */
	bool (*has_files)(const char *root);
} * csi_sharing;

/* ReadWriteMany, and not a block device. */
bool csi_is_share(const Csi__VolumeCapability *how);
/* As csi_host_read, with the NFS mount for a device. False: the volume is no share here, or `path` is the server's own mount of it. */
bool csi_share_read(struct csi_call *c, const char *volume_id, const char *path, struct csi_host *out);
void csi_share_stage(struct csi_call *c, const char *volume_id, const char *path,
		     const Csi__VolumeCapability *how, Csi__Pair **secrets, size_t secret_count);
/* These two take what csi_sharing->start was given. The first stages the volume for its server. */
void csi_share_disk_stage(struct csi_call *c, const Csi__NodeStageVolumeRequest *disk);
/* The claim's options for the NFS mount, each after a comma. */
const char *csi_share_client_options(struct csi_call *c, const Csi__MountVolume *disk);
/* Does nothing unless the volume was staged as a share at `path`, in this boot or an earlier one. */
void csi_share_unstage(struct csi_call *c, const char *volume_id, const char *path);
/* Lets the node mount it, also if it was cut off. */
void csi_share_admit(struct csi_call *c, const char *volume_id, const char *node);

#endif
