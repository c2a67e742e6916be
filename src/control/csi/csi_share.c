/* csi_share.c: see csi_share.h. */
#include "control/csi/csi_share.h"

#define PATH_MAX_BYTES 200u /* it has to fit into a note */

const struct csi_sharing *csi_sharing;

bool csi_is_share(const Csi__VolumeCapability *how)
{
	return !csi_is_block(how) &&
	       how->access_mode->mode == CSI__ACCESS_MODE__MODE__MULTI_NODE_MULTI_WRITER;
}

static const char *note_key(struct csi_call *c, const char *volume_id)
{
	return csi_text(c, "%s" CSI_SHARE_NOTE, volume_id);
}

bool csi_share_read(struct csi_call *c, const char *volume_id, const char *path, struct csi_host *out)
{
	const char *share = csi_note_get(c, note_key(c, volume_id));
	if (!*share || strcmp(path, csi_text(c, "%s/disk", share)) == 0)
		return false;
	*out = (struct csi_host){.volume_id = volume_id,
				 .share = share,
				 .disk = "",
				 .device = csi_text(c, "%s" CSI_SHARE_SOURCE, volume_id),
				 .mapping = "",
				 .loop = ""};
	csi_mounts_read(c, out);
	const struct csi_mount *staged = csi_mount_at(out, share);
	out->is_attached = csi_mount_is_of(out, csi_mount_at(out, csi_text(c, "%s/nfs", share)));
	return staged && strcmp(staged->fs_type, "tmpfs") == 0;
}

void csi_share_admit(struct csi_call *c, const char *volume_id, const char *node)
{
	struct js *body = js_object();
	js_set_bool(body, "readmit", true);
	csi_ask(c, "PUT", csi_text(c, "/v1/volumes/%s/share/%s", volume_id, csi_escape(c, node)), body);
}

/* ---- mount options ---- */

enum option_use { FOR_DISK, FOR_CLIENT, ALWAYS_SET, REFUSED };

/* A word that ends in "=" stands for every value. */
static bool is_listed(struct csi_call *c, const char *option, const char *words)
{
	return strstr(words, csi_text(c, ",%s,", option)) ||
	       strstr(words, csi_text(c, ",%.*s=,", (int)strcspn(option, "="), option));
}

static enum option_use option_use(struct csi_call *c, const char *option)
{
	if (is_listed(c, option,
		      ",sync,async,ac,noac,actimeo=,acregmin=,acregmax=,acdirmin=,acdirmax=,cto,nocto,"
		      "lookupcache=,rdirplus,nordirplus,rsize=,wsize=,timeo=,retrans=,"))
		return FOR_CLIENT;
	if (is_listed(c, option,
		      ",vers=4,vers=4.1,nfsvers=4,nfsvers=4.1,minorversion=1,hard,intr,tcp,proto=tcp,"
		      "noresvport,sec=sys,lock,local_lock=none,"))
		return ALWAYS_SET;
	if (is_listed(c, option,
		      ",vers=,nfsvers=,minorversion=,soft,softerr,softreval,udp,rdma,proto=,port=,addr=,"
		      "clientaddr=,resvport,nconnect=,max_connect=,sec=,xprtsec=,nolock,local_lock=,fsc=,"))
		return REFUSED;
	return FOR_DISK;
}

/* Each after a comma. One flag may hold several options. */
static const char *options_for(struct csi_call *c, char *const *flags, size_t count, enum option_use use)
{
	size_t size_bytes = 1;
	for (size_t i = 0; i < count; i++)
		size_bytes += strlen(flags[i]) + 1;
	char *options = csi_memory(c, size_bytes), *end = options;
	for (size_t i = 0; i < count; i++)
		for (char *rest = csi_text(c, "%s", flags[i]), *option; (option = strsep(&rest, ","));)
			if (*option && option_use(c, option) == use)
				end = stpcpy(stpcpy(end, ","), option);
	return options;
}

const char *csi_share_client_options(struct csi_call *c, const Csi__MountVolume *disk)
{
	assert(disk->n_mount_flags > 0);
	return options_for(c, disk->mount_flags, disk->n_mount_flags - 1, FOR_CLIENT);
}

/* "dirsync" makes changes of names durable, and the server syncs the rest itself. "sync" would commit two or three times for a call. */
void csi_share_disk_stage(struct csi_call *c, const Csi__NodeStageVolumeRequest *disk)
{
	Csi__NodeStageVolumeRequest request = *disk;
	Csi__VolumeCapability how = *disk->volume_capability;
	Csi__MountVolume mount = *how.mount;
	assert(mount.n_mount_flags > 0);
	char *flags = csi_text(c, "dirsync%s,rw,nosymfollow",
			       options_for(c, mount.mount_flags, mount.n_mount_flags - 1, FOR_DISK));
	mount.mount_flags = &flags;
	mount.n_mount_flags = 1;
	how.mount = &mount;
	request.volume_capability = &how;
	csi_node_stage(c, &request, NULL);
	if (c->code ==
	    CSI_EXISTS) { /* it is mounted with the flags of its note, and must stay so while it has clients */
		c->code = CSI_OK;
		csi_node_stage(c, disk, NULL);
	}
}

/* ---- staging ---- */

/* The claim's flags, and one more: the form that the share's note has. */
static Csi__VolumeCapability *disk_capability(struct csi_call *c, const Csi__MountVolume *asked)
{
	Csi__VolumeCapability *how = CSI_NEW(c, volume_capability);
	how->access_mode = CSI_NEW(c, access_mode);
	how->access_mode->mode = CSI__ACCESS_MODE__MODE__SINGLE_NODE_WRITER;
	how->access_type_case = CSI__VOLUME_CAPABILITY__ACCESS_TYPE_MOUNT;
	Csi__MountVolume *mount = how->mount = CSI_NEW(c, mount_volume);
	mount->fs_type = asked->fs_type;
	mount->mount_flags = csi_memory(c, (asked->n_mount_flags + 1) * sizeof(*mount->mount_flags));
	for (size_t i = 0; i < asked->n_mount_flags; i++)
		if (strcmp(asked->mount_flags[i], "ro") != 0)
			mount->mount_flags[mount->n_mount_flags++] = asked->mount_flags[i];
	mount->mount_flags[mount->n_mount_flags++] = csi_text(c, "rw,sync,nosymfollow");
	return how;
}

void csi_share_stage(struct csi_call *c, const char *volume_id, const char *path,
		     const Csi__VolumeCapability *how, Csi__Pair **secrets, size_t secret_count)
{
	struct csi_host host;
	if (strlen(path) > PATH_MAX_BYTES || strpbrk(path, "\"\\\n"))
		csi_fail(c, CSI_INVALID,
			 "the staging path of a ReadWriteMany volume must have at most %u bytes, and no "
			 "quotes, backslashes or line breaks",
			 PATH_MAX_BYTES);
	const char *refused = options_for(c, how->mount->mount_flags, how->mount->n_mount_flags, REFUSED);
	if (*refused)
		csi_fail(c, CSI_INVALID,
			 "a ReadWriteMany volume is always a hard NFS 4.1 mount with locks, over Oxbow's own "
			 "connection: remove %s from the mountOptions of its PersistentVolume and "
			 "StorageClass",
			 refused + 1);
	bool is_staged = csi_share_read(c, volume_id, path, &host);
	if (is_staged && strcmp(host.share, path) != 0)
		csi_fail(c, CSI_PRECONDITION, "volume %s is staged at another path", volume_id);
	if (!is_staged && csi_host_read(c, volume_id, &host) && csi_mount_at(&host, path))
		csi_fail(c, CSI_EXISTS, "something else is mounted at %s: %s", path,
			 csi_mount_at(&host, path)->device);
	if (!is_staged && host.is_attached && host.is_ours)
		csi_fail(c, CSI_PRECONDITION, "volume %s is staged on this node with another access mode",
			 volume_id);
	csi_note_set(c, note_key(c, volume_id), path);
	if (c->code)
		return;

	Csi__NodeStageVolumeRequest *disk = CSI_NEW(c, node_stage_volume_request);
	disk->volume_id = csi_text(c, "%s", volume_id);
	disk->staging_target_path = csi_text(c, "%s/disk", path);
	disk->volume_capability = disk_capability(c, how->mount);
	disk->secrets = secrets;
	disk->n_secrets = secret_count;
	csi_share_admit(c, volume_id, csi_field(csi_node_here(c), "id"));
	if (!c->code)
		csi_sharing->start(c, path, disk);
	/* The kubelet takes CSI_UNAVAILABLE for "not finished", and either asks again or unstages. */
	if (!c->code || c->code == CSI_UNAVAILABLE || c->code == CSI_EXISTS ||
	    (is_staged && host.is_attached))
		return;
	const struct csi_failure failure = csi_cleanup_begin(c);
	csi_share_unstage(c, volume_id, path);
	csi_cleanup_end(c, failure);
}

void csi_share_unstage(struct csi_call *c, const char *volume_id, const char *path)
{
	if (c->code || strcmp(csi_note_get(c, note_key(c, volume_id)), path) != 0)
		return;
	csi_sharing->stop(c, volume_id, path);
	csi_note_set(c, note_key(c, volume_id), NULL);
	if (c->code)
		return;
	/* This must not keep a pod from ending. ControllerUnpublishVolume revokes an entry that is left. */
	const char *node_id = csi_field(csi_node_here(c), "id");
	csi_ask(c, "DELETE", csi_text(c, "/v1/volumes/%s/share/%s", volume_id, node_id), NULL);
	c->code = CSI_OK;
}
