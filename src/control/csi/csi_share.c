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

/* How the server mounts the volume. With "sync" it holds nothing that a fail-over could lose, or a planned move would have to write first. */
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
