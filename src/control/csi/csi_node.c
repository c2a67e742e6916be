/*
 * csi_node.c: a volume on the node where a pod uses it.
 *
 *     stage       the lease is taken, the volume is served here (its home moves), attached as a disk, given a file system if it has nothing on it, and mounted
 *     publish     what is staged is bound to where the pod looks
 *     unpublish   the reverse, and so does
 *     unstage
 *
 * The kernel does not keep all arguments of a call, so they are noted to tell a repeat from a conflicting call:
 *
 *     key             text
 *     VOLUME          CAPABILITY PATH-HASH        where and how the volume is staged; counts only while it is attached
 *     VOLUME.luks     open                        it was last staged as a LUKS container
 *     VOLUME.files    shared                      its pods get the folder that it shared as ReadWriteMany
 *     VOLUME.trim     DUE LAST                    see csi_server/upkeep.h
 *     VOLUME.share    PATH                        see csi_share.h
 *     PATH-HASH       VOLUME CAPABILITY ro|rw     what is published there; counts only while something is mounted there
 *
 * A mount without a note is compared as far as the mount table allows.
 */
#include "control/csi/csi_reclaim.h"
#include "control/csi/csi_share.h"

#include "base/log.h"
#include "base/prng.h"
#include "base/volume_stamp.h"

#define NOTE_READ_ONLY ",read-only"

static bool is_named(struct csi_call *c, const char *volume_id, const char *path)
{
	return (*volume_id && *path == '/') ||
	       csi_fail(c, CSI_INVALID, "a volume id and an absolute path are required");
}

/* What a call asks for. */
struct use {
	const Csi__VolumeCapability *how;
	bool is_read_only;	/* on this whole node, not just for one pod */
	const char *passphrase; /* of a LUKS container; NULL: none was given */
};

static struct use use_of(const Csi__VolumeCapability *how, Csi__Pair *const *publish_context, size_t count)
{
	return (struct use){how, how->access_mode->mode == CSI__ACCESS_MODE__MODE__MULTI_NODE_READER_ONLY ||
					 csi_pair_find(publish_context, count, CSI_READ_ONLY_KEY)};
}

/* ---- notes ---- */

const char *csi_note_get(struct csi_call *c, const char *key)
{
	char *text = c->outside->note_get(c->outside->ctx, key);
	const char *note = csi_text(c, "%s", text ? text : "");
	free(text);
	return note;
}

void csi_note_set(struct csi_call *c, const char *key, const char *text)
{
	const char *why = c->code ? NULL : c->outside->note_set(c->outside->ctx, key, text);
	if (why)
		csi_fail(c, CSI_INTERNAL, "cannot write to the driver's socket directory: %s", why);
}

static const char *hash_text(struct csi_call *c, const char *text)
{
	return csi_text(c, "%016llx", (unsigned long long)hash_bytes(text, strlen(text)));
}

/* Mount flags may hold secrets, so only their hash is kept. A kubelet that is upgraded repeats SINGLE_NODE_WRITER as SINGLE_NODE_MULTI_WRITER. */
static const char *capability_text(struct csi_call *c, struct use use)
{
	const Csi__VolumeCapability *how = use.how;
	Csi__AccessMode__Mode mode = how->access_mode->mode;
	const char *users = mode == CSI__ACCESS_MODE__MODE__SINGLE_NODE_SINGLE_WRITER ? "single-writer"
			    : mode == CSI__ACCESS_MODE__MODE__SINGLE_NODE_READER_ONLY ? "single-reader"
			    : csi_is_shared(how)				      ? "multi-node"
										      : "shared";
	if (use.is_read_only)
		users = csi_text(c, "%s" NOTE_READ_ONLY, users);
	if (csi_is_block(how))
		return csi_text(c, "block,%s", users);
	const char *flags = "";
	for (size_t i = 0; i < how->mount->n_mount_flags; i++)
		flags = csi_text(c, "%s,%s", flags, how->mount->mount_flags[i]);
	return csi_text(c, "mount,%s,%s", users, hash_text(c, flags));
}

/* The note of how the volume is staged; "" if it is not, or if there is none. */
static const char *stage_note(struct csi_call *c, const struct csi_host *host)
{
	const char *note = host->is_ours ? csi_note_get(c, host->volume_id) : "";
	bool is_mounted = false;
	for (size_t i = 0; i < host->mount_count; i++)
		is_mounted |= csi_mount_is_of(host, &host->mounts[i]);
	return is_mounted || (host->is_attached && csi_has_prefix(note, "block")) ? note : "";
}

static bool note_has_path(struct csi_call *c, const char *note, const char *path)
{
	return strstr(note, csi_text(c, " %s", hash_text(c, path))) != NULL;
}

const struct csi_mount *csi_staged_mount(struct csi_call *c, const struct csi_host *host,
					 const char *volume_id)
{
	const char *note = csi_note_get(c, volume_id), *blank = strchr(note, ' ');
	if (!blank || !csi_has_prefix(note, "mount"))
		return NULL;
	const uint64_t hash = strtoull(blank, NULL, 16);
	for (size_t i = host->mount_count; i-- > 0;)
		if (hash_bytes(host->mounts[i].target, strlen(host->mounts[i].target)) == hash)
			return &host->mounts[i];
	return NULL;
}

/* The last two components of a path. */
static const char *tail_of(const char *path)
{
	const char *at = path + strlen(path);
	for (unsigned slashes = 0; at > path && slashes < 2;)
		slashes += *--at == '/';
	return at;
}

/* Where kubelet's directory is itself a shared bind mount, the staging mount shows under a second path, with the same tail. */
static bool is_publication(struct csi_call *c, const struct csi_host *host, const struct csi_mount *mount,
			   const char *staging_path)
{
	return csi_mount_is_of(host, mount) &&
	       (mount->is_block || strcmp(tail_of(mount->target), tail_of(staging_path)) != 0 ||
		*csi_note_get(c, hash_text(c, mount->target)));
}

/* The volume as the call about `path` means it. */
static bool host_read(struct csi_call *c, const char *volume_id, const char *path, struct csi_host *host)
{
	return csi_share_read(c, volume_id, path, host) || csi_host_read(c, volume_id, host);
}

/* For mount and umount: they must not look at an NFS mount, whose server may be away. NULL, which ends the words, for others. */
static const char *unseen(const struct csi_host *host)
{
	return host->share ? "-ci" : NULL;
}

/* ---- the disk ---- */

/* No person has chosen this node, so the primary is not pinned to it. */
static void primary_move(struct csi_call *c, const char *volume_id, const char *node_id)
{
	struct js *body = js_object();
	js_set_text(body, "node", node_id);
	js_set_bool(body, "pin", false);
	/* A node at one of its limits refuses, and then uses the volume through its present primary. */
	csi_ask_or(c, "POST", csi_text(c, "/v1/volumes/%s/move", volume_id), body, 507);
}

/* What a pod writes takes one way less. A primary that another user of the volume runs on stays there. */
static void home_take(struct csi_call *c, const char *volume_id, const struct js *node,
		      const struct js *lease)
{
	const struct js *mirror = js_get(csi_volume(c, volume_id), "mirror");
	if (!js_is_object(mirror) || js_true(js_get(mirror, "is_here")) ||
	    strcmp(csi_field(node, "duty"), "draining") == 0 ||
	    csi_element(js_get(lease, "holders"), "node_id", csi_field(mirror, "home_id")))
		return;
	primary_move(c, volume_id, csi_field(node, "id"));
	/* NBD and ublk need the engine to run. This request waits a few seconds for it; NVMe would wait longer by itself. */
	csi_ask_or(c, "GET", csi_text(c, "/v1/volumes/%s/extents?length_bytes=0", volume_id), NULL, 503);
}

/* After a live migration the primary follows the virtual machine. The volume works wherever its primary is, so a failure is no error. */
static void primary_hand_over(struct csi_call *c, const char *volume_id)
{
	if (c->code)
		return;
	const struct js *volume = csi_volume(c, volume_id), *mirror = js_get(volume, "mirror");
	const struct js *holders = js_get(js_get(volume, "lease"), "holders");
	for (size_t i = 0; js_true(js_get(mirror, "is_here")) && i < js_length(holders); i++) {
		const char *node_id = csi_field(js_at(holders, i), "node_id");
		if (*node_id && *csi_field(js_at(holders, i), "claim")) {
			primary_move(c, volume_id, node_id);
			break;
		}
	}
	c->code = CSI_OK;
}

/* A reservation changes nothing if the lease is assigned to this node. Only the primary's word for that is recent enough. */
static const struct js *lease_ensure(struct csi_call *c, const struct js *volume, const struct js *node,
				     bool is_shared)
{
	const struct js *lease = js_get(volume, "lease");
	const struct js *holder = csi_element(js_get(lease, "holders"), "node_id", csi_field(node, "id"));
	if (js_true(js_get(js_get(volume, "mirror"), "is_here")) && js_true(js_get(holder, "is_assigned")) &&
	    strcmp(csi_field(lease, "mode"), is_shared ? "shared" : "exclusive") == 0)
		return lease;
	return csi_lease_reserve(c, csi_field(volume, "id"), node, is_shared);
}

/* Where several nodes answer for the volume it must not be nbdfuse, and ublk comes last because it seldom can grow. After a
 * reboot the pod may be somewhere else, and must not find the volume in use here. */
static void disk_attach(struct csi_call *c, struct csi_host *host, bool is_shared)
{
	const char *id = host->volume_id, *held = csi_field(host->attachment, "lease");
	if (host->is_attached && strcmp(held, is_shared ? "exclusive" : "shared") == 0)
		csi_fail(c, CSI_PRECONDITION,
			 "volume %s is attached to this node with a lease of another kind (%s)", id, held);
	if (host->is_attached && host->is_ours)
		return;
	const char *words[16] = {"oxbow", "-o", "json", "attach", id, "--owner", CSI_OWNER, "--until-reboot"};
	size_t count = 8;
	if (!host->is_attached) { /* else the driver only joins the owners of an administrator's device */
		const struct js *volume = csi_volume(c, id), *node = csi_node_here(c);
		/* The lease comes first: a node that is refused must not have moved the primary away from the holder. */
		const struct js *lease = lease_ensure(c, volume, node, is_shared);
		words[count++] = is_shared ? "--shared" : "--exclusive";
		home_take(c, id, node, lease);
		const struct csi_admission admission =
			lease ? csi_admit(c, id, csi_field(node, "id"), is_shared)
			      : (struct csi_admission){0};
		if (admission.host_nqn) {
			words[count++] = "--host-nqn";
			words[count++] = admission.host_nqn;
		}
		if (admission.secret_file) {
			words[count++] = "--secret-file";
			words[count++] = admission.secret_file;
		}
		if (js_length(js_get(js_get(volume, "mirror"), "paths")) > 1) {
			words[count++] = "--by";
			words[count++] = "nvme,knbd,ublk";
		}
	}
	const char *said = "";
	if (csi_try(c, words, &said) != 0) {
		const struct js *error = csi_parse(c, said);
		const char *name = csi_field(error, "error"), *hint = csi_field(error, "hint");
		enum csi_code code = strcmp(name, "BUSY") == 0	   ? CSI_PRECONDITION
				     : strcmp(name, "CLOSED") == 0 ? CSI_UNAVAILABLE
								   : CSI_INTERNAL;
		csi_fail(c, code, "cannot attach volume %s: %s%s%s", id,
			 *name ? csi_field(error, "message") : said, *hint ? "; " : "", hint);
	}
	if (csi_host_read(c, id, host) && !host->is_attached)
		csi_fail(c, CSI_INTERNAL, "volume %s was attached, but no block device appeared", id);
	if (strcmp(csi_field(host->attachment, "by"), "knbd") == 0)
		LOG_INFO("csi.transport",
			 "this node lacks NVMe/TCP or its multipath, so the volume is attached through the "
			 "kernel's NBD driver",
			 F_STR("of", id));
	if (strcmp(csi_field(host->attachment, "by"), "nbd") == 0)
		LOG_WARN("csi.weak_transport",
			 "this node has no NVMe/TCP, ublk or NBD driver, so a restart of oxbowd or of the "
			 "driver's "
			 "container "
			 "gives the pod I/O errors: load the module nvme-tcp or nbd",
			 F_STR("of", id));
}

/* ---- stage ---- */

/* A bound device node would outlive its device, and lead to the next volume that gets the same number. */
static void unpublished_check(struct csi_call *c, const struct csi_host *host, const char *path)
{
	for (const struct csi_mount *m = host->mounts; m < host->mounts + host->mount_count; m++)
		if (is_publication(c, host, m, path) &&
		    (m->is_block || *csi_note_get(c, hash_text(c, m->target))))
			csi_fail(c, CSI_PRECONDITION, "volume %s is still published at %s", host->volume_id,
				 m->target);
}

static void staging_unmount(struct csi_call *c, const char *path, bool is_lazy)
{
	csi_settings.files->unmount_begin(path);
	csi_run(c, CSI_WORDS("umount", path, is_lazy ? "--lazy" : NULL));
	csi_settings.files->unmount_end(path);
}

/* Unmounts the staging path and detaches. */
static void unstage(struct csi_call *c, struct csi_host *host, const char *path)
{
	const struct csi_mount *staged = csi_mount_at(host, path);
	unpublished_check(c, host, path);
	/* A revoked device may queue I/O for ever, and umount would wait for it. Nothing that it still holds may be written anyway. */
	if (host->is_revoked)
		csi_run(c, CSI_WORDS("oxbow", "detach", host->volume_id, "--owner", CSI_OWNER, "--force"));
	if (staged && !csi_mount_is_foreign(c, host, staged))
		staging_unmount(c, path, host->is_revoked);
	if (staged && *host->loop && !c->code)
		csi_mounts_read(c, host);
	csi_loop_release(c, host);
	csi_luks_close(c, host);
	if (!host->is_revoked)
		csi_run(c, CSI_WORDS("oxbow", "detach", host->volume_id, "--owner", CSI_OWNER));
	csi_note_set(c, host->volume_id, NULL);
	csi_note_set(c, csi_text(c, "%s.files", host->volume_id), NULL);
	csi_note_set(c, csi_text(c, "%s.trim", host->volume_id), NULL);
	if (c->code)
		return;

	/* The rest is tidying up, which must not keep a pod from ending: the lease keeps this node out, and the next user removes its entry. */
	const struct js *owners = js_get(host->attachment, "owners");
	if (js_length(owners) <= host->is_ours)
		csi_admission_end(c, host->volume_id, NULL);
	if (strcmp(csi_field(host->attachment, "lease"), "shared") == 0)
		primary_hand_over(c, host->volume_id);
	c->code = CSI_OK;
}

static bool broken_refuse(struct csi_call *c, const struct csi_host *host)
{
	return csi_fail(c, CSI_PRECONDITION,
			"the file system of volume %s has stopped after an I/O error: it is mounted again "
			"once the pods that use it have ended",
			host->volume_id);
}

/* Only a new mount replays the journal, and the kernel makes none while a pod has the old one. */
static void broken_unmount(struct csi_call *c, struct csi_host *host, const char *path)
{
	for (size_t i = 0; i < host->mount_count; i++)
		if (is_publication(c, host, &host->mounts[i], path))
			broken_refuse(c, host);
	if (c->code)
		return;
	LOG_WARN("csi.remounting", "mounting a file system again that had stopped after an I/O error",
		 F_STR("of", host->volume_id));
	staging_unmount(c, path, false);
	csi_mounts_read(c, host);
}

static void stage_undo(struct csi_call *c, const char *volume_id, const char *path)
{
	struct csi_host host;
	const struct csi_failure failure = csi_cleanup_begin(c);
	if (csi_host_read(c, volume_id, &host))
		unstage(c, &host, path);
	csi_lease_unreserve(c, volume_id);
	csi_cleanup_end(c, failure);
}

static bool has_fs_type(const struct csi_mount *mount, const Csi__VolumeCapability *how)
{
	return !csi_is_block(how) &&
	       (!*how->mount->fs_type || strcmp(how->mount->fs_type, mount->fs_type) == 0);
}

/* Stages the volume unless it is staged. Returns true if this call did; a call that fails leaves the volume as it found it. For a publish
 * only the access type has to agree with how it is staged. */
static bool stage(struct csi_call *c, struct csi_host *host, struct use use, const char *path,
		  bool is_for_publish)
{
	const Csi__VolumeCapability *how = use.how;
	const char *id = host->volume_id;
	if (host->share)
		return csi_fail(
			c, is_for_publish || strcmp(host->share, path) != 0 ? CSI_PRECONDITION : CSI_EXISTS,
			"volume %s is staged at %s as a ReadWriteMany file system", id, host->share);
	const struct csi_mount *mount = csi_mount_at(host, path);
	/* The device has failed or was revoked; or it was removed since, and only the note says whose mount that is. */
	bool is_stale = mount && !host->is_attached &&
			(csi_mount_is_of(host, mount) || (note_has_path(c, csi_note_get(c, id), path) &&
							  !csi_mount_is_foreign(c, host, mount)));
	/* A driver was killed while it replayed the journal. */
	is_stale |= use.is_read_only && csi_mount_is_of(host, mount) &&
		    strcmp(mount->device, host->loop) != 0 && strstr(csi_note_get(c, id), NOTE_READ_ONLY);
	is_stale |= *host->mapping && !host->is_attached;
	if (is_stale || host->is_revoked) {
		unstage(c, host, path);
		csi_host_read(c, id, host);
		mount = csi_mount_at(host, path);
	}
	if (*host->mapping && !host->is_attached)
		return csi_fail(c, CSI_UNAVAILABLE, "the failed device of volume %s is still in use", id);
	if (csi_mount_is_of(host, mount) && csi_mount_is_broken(mount, is_for_publish)) {
		broken_unmount(c, host, path);
		mount = csi_mount_at(host, path);
	}
	const char *note = stage_note(c, host);
	const char *wanted = csi_text(c, "%s %s", capability_text(c, use), hash_text(c, path));
	enum csi_code conflict = is_for_publish ? CSI_PRECONDITION : CSI_EXISTS;
	bool is_block = csi_has_prefix(note, "block");
	if (mount && !csi_mount_is_of(host, mount))
		return csi_fail(c, conflict, "something else is mounted at %s: %s", path, mount->device);
	if (*note && !note_has_path(c, note, path))
		return csi_fail(c, CSI_PRECONDITION, "volume %s is staged at another path", id);
	if (mount || is_block) {
		if (!(mount ? has_fs_type(mount, how) : csi_is_block(how)) ||
		    (strstr(note, NOTE_READ_ONLY) && !use.is_read_only) ||
		    (*note && !is_for_publish && strcmp(note, wanted) != 0))
			csi_fail(c, conflict, "volume %s is staged at %s with a different capability (%s)",
				 id, path, mount ? mount->fs_type : "block");
		/* The driver may have been killed between mounting and growing. */
		if (mount && !mount->is_read_only && !is_for_publish && strcmp(mount->fs_type, "xfs") == 0)
			csi_file_system_grow(c, host->device, mount->fs_type, path);
		return false;
	}
	if (c->code)
		return false;

	bool is_in_use = false; /* by publications whose staging mount is gone */
	for (size_t i = 0; host->is_attached && i < host->mount_count; i++) {
		const struct csi_mount *m = &host->mounts[i];
		is_in_use |= csi_mount_is_of(host, m);
		if (csi_mount_is_of(host, m) && m->is_block != csi_is_block(how))
			return csi_fail(c, conflict, "volume %s is in use with a different access type at %s",
					id, m->target);
	}
	/* A publish that has to stage may come without the stage's Secret. The pod would get the container itself as its disk. */
	const char *luks_key = csi_text(c, "%s.luks", id);
	if (is_for_publish && !use.passphrase && !*host->mapping && *csi_note_get(c, luks_key))
		return csi_fail(c, CSI_PRECONDITION,
				"volume %s is a LUKS container and is not staged: it needs a "
				"nodePublishSecretRef too",
				id);
	csi_note_set(c, id, NULL);
	disk_attach(c, host, csi_is_shared(how));
	if (use.passphrase)
		csi_luks_open(c, host, use.passphrase);
	csi_note_set(c, luks_key, *host->mapping ? "open" : NULL);
	if (csi_is_block(how) && !use.is_read_only)
		csi_format_abandon(c, host);
	csi_note_set(c, id, wanted);
	if (!csi_is_block(how) && !c->code && use.is_read_only)
		csi_file_system_mount_read_only(c, host, how->mount, path);
	else if (!csi_is_block(how) && !c->code)
		csi_file_system_mount(c, host, how->mount, path);
	/* A container that has not ended yet keeps a broken file system alive, and a new mount joins it. */
	if (!csi_is_block(how) && !c->code && csi_settings.files->is_broken(path, false))
		broken_refuse(c, host);
	if (c->code && !is_in_use)
		stage_undo(c, id, path);
	return !c->code && !is_in_use;
}

/* A device that is attached is used as it is, and may be of this volume's copy in another cluster. */
static bool cluster_check(struct csi_call *c, const struct csi_host *host, const struct js *volume)
{
	uint64_t created_wall_ns;
	if (!host->is_attached || !js_time(js_get(volume, "created"), &created_wall_ns) ||
	    !incarnation_stamps_differ((uint32_t)csi_number(host->attachment, "stamp"),
				       volume_stamp(created_wall_ns)))
		return true;
	return csi_fail(c, CSI_PRECONDITION,
			"this node has volume %s from another cluster: unmount it, and run 'oxbow detach %s "
			"--owner %s' there",
			host->volume_id, host->volume_id,
			js_text(js_at(js_get(host->attachment, "owners"), 0)) ?: CSI_OWNER);
}

CSI_VERB(node_stage)
{
	const Csi__NodeStageVolumeRequest *q = in;
	struct csi_host host;
	(void)out;
	if (!is_named(c, q->volume_id, q->staging_target_path) ||
	    !csi_capability_check(c, q->volume_capability, CSI_PRECONDITION))
		return;
	struct use use = use_of(q->volume_capability, q->publish_context, q->n_publish_context);
	use.passphrase = csi_luks_passphrase(c, q->secrets, q->n_secrets);
	const struct js *volume = csi_volume(c, q->volume_id);
	csi_standby_refuse(c, volume);
	if (!volume || csi_is_standby(volume))
		return;
	const char *id = csi_uuid_canonical(c, q->volume_id),
		   *path = csi_path_resolve(c, q->staging_target_path);
	if (csi_is_share(use.how))
		csi_share_stage(c, id, path, use.how, q->secrets, q->n_secrets);
	else if (host_read(c, id, path, &host) && cluster_check(c, &host, volume))
		stage(c, &host, use, path, false);
}

/* Unstaging and unpublishing do not ask whether the volume exists: a node has to be able to clean up after one that is gone. */
CSI_VERB(node_unstage)
{
	const Csi__NodeUnstageVolumeRequest *q = in;
	struct csi_host host;
	(void)out;
	const char *id = csi_uuid_canonical(c, q->volume_id);
	if (!is_named(c, q->volume_id, q->staging_target_path) || !id)
		return;
	const char *path = csi_path_resolve(c, q->staging_target_path);
	if (!host_read(c, id, path, &host))
		return;
	const char *note = stage_note(c, &host);
	if (host.share && strcmp(host.share, path) == 0)
		unpublished_check(c, &host, path);
	else if (!host.share && (!*note || note_has_path(c, note, path)))
		unstage(c, &host, path);
	csi_share_unstage(c, id, path);
}

/* ---- publish ---- */

static bool is_read_only(struct csi_call *c, const Csi__NodePublishVolumeRequest *q)
{
	const Csi__VolumeCapability *how = q->volume_capability;
	return q->readonly || use_of(how, q->publish_context, q->n_publish_context).is_read_only ||
	       how->access_mode->mode == CSI__ACCESS_MODE__MODE__SINGLE_NODE_READER_ONLY ||
	       (!csi_is_block(how) && csi_mount_has_flag(c, how->mount, "ro"));
}

/* The flags that belong to a mount point. The others belong to the file system, and were applied when it was staged. */
static const char *flags_of(struct csi_call *c, const Csi__NodePublishVolumeRequest *q)
{
	static const char *const of_mount_point[] = {"nosuid",	 "nodev",      "noexec",      "noatime",
						     "relatime", "nodiratime", "strictatime", "nosymfollow"};
	const char *flags = is_read_only(c, q) ? ",ro" : "";
	for (size_t i = 0; !csi_is_block(q->volume_capability) && i < ARRAY_COUNT(of_mount_point); i++)
		if (csi_mount_has_flag(c, q->volume_capability->mount, of_mount_point[i]))
			flags = csi_text(c, "%s,%s", flags, of_mount_point[i]);
	return flags;
}

static void flags_apply(struct csi_call *c, const Csi__NodePublishVolumeRequest *q,
			const struct csi_host *host, const char *target)
{
	const char *flags = flags_of(c, q);
	if (*flags)
		csi_run(c,
			CSI_WORDS("mount", "-o", csi_text(c, "remount,bind%s", flags), target, unseen(host)));
}

static void unpublish(struct csi_call *c, const char *volume_id, const char *target)
{
	struct csi_host host;
	if (!host_read(c, volume_id, target, &host))
		return;
	const struct csi_mount *mount = csi_mount_at(&host, target);
	const char *key = hash_text(c, target), *note = csi_note_get(c, key);
	if (mount && (*note ? !csi_has_prefix(note, volume_id) : csi_mount_is_foreign(c, &host, mount)))
		return; /* another volume is published there */
	if (mount && csi_run(c, CSI_WORDS("umount", target, unseen(&host), "--lazy")) && *host.loop)
		csi_host_read(c, volume_id, &host);
	csi_loop_release(c, &host);
	csi_run(c, CSI_WORDS("rm", "-df", target)); /* a file, or an empty directory */
	csi_note_set(c, key, NULL);
}

/* Something is mounted at the target. Returns true if that settles the call. */
static bool publish_repeat(struct csi_call *c, const Csi__NodePublishVolumeRequest *q,
			   const struct csi_host *host, const struct csi_mount *mount, const char *wanted)
{
	const Csi__VolumeCapability *how = q->volume_capability;
	const char *note = csi_note_get(c, hash_text(c, mount->target));
	bool is_same = csi_mount_is_of(host, mount) &&
		       (host->share	  ? csi_is_share(how)
			: mount->is_block ? csi_is_block(how)
					  : has_fs_type(mount, how)) &&
		       (*note ? strcmp(note, wanted) == 0 : mount->is_read_only == is_read_only(c, q));
	if (!is_same) {
		csi_fail(c, CSI_EXISTS,
			 "%s is already published with a different volume, capability or read-only flag",
			 mount->target);
	} else if (!host->is_attached) {
		csi_fail(c, CSI_PRECONDITION, "the device of volume %s has failed: unpublish it first",
			 host->volume_id);
	}
	flags_apply(c, q, host, mount->target); /* the driver may have been killed before it */
	return true;
}

/* SINGLE_NODE_WRITER counts as shared: it is what an older kubelet sends for ReadWriteOnce, which several pods of a node may use. */
static void single_user_check(struct csi_call *c, const struct csi_host *host, const char *wanted,
			      const char *staging_path, const char *target)
{
	for (const struct csi_mount *m = host->mounts; m < host->mounts + host->mount_count; m++)
		if (strcmp(m->target, target) != 0 && is_publication(c, host, m, staging_path) &&
		    (strstr(wanted, ",single-") ||
		     strstr(csi_note_get(c, hash_text(c, m->target)), ",single-")))
			csi_fail(c, CSI_PRECONDITION,
				 "volume %s is already published at %s, and its access mode allows only one "
				 "user",
				 host->volume_id, m->target);
}

/* A volume that was shared keeps its files in a folder. That is looked for only while no pod has the volume: a pod could swap it for a link. */
static const char *files_path(struct csi_call *c, const struct csi_host *host, const char *staging_path)
{
	if (host->share)
		return csi_text(c, "%s/nfs", staging_path);
	const char *key = csi_text(c, "%s.files", host->volume_id);
	bool is_in_use = false;
	for (size_t i = 0; i < host->mount_count; i++)
		is_in_use |= is_publication(c, host, &host->mounts[i], staging_path);
	if (!is_in_use)
		csi_note_set(c, key, csi_sharing->has_files(staging_path) ? "shared" : NULL);
	return *csi_note_get(c, key) ? csi_text(c, "%s/" CSI_SHARE_FILES, staging_path) : staging_path;
}

CSI_VERB(node_publish)
{
	const Csi__NodePublishVolumeRequest *q = in;
	const Csi__VolumeCapability *how = q->volume_capability;
	struct csi_host host;
	(void)out;
	if (!is_named(c, q->volume_id, q->target_path) || !csi_capability_check(c, how, CSI_PRECONDITION))
		return;
	if (*q->staging_target_path != '/')
		csi_fail(c, *q->staging_target_path ? CSI_INVALID : CSI_PRECONDITION,
			 "an absolute staging path is required");
	const char *id = csi_uuid_canonical(c, q->volume_id);
	const char *staging_path = csi_path_resolve(c, q->staging_target_path);
	const char *target = csi_path_resolve(c, q->target_path);
	if (!csi_volume(c, q->volume_id) || !host_read(c, id, target, &host))
		return;
	struct use use = use_of(how, q->publish_context, q->n_publish_context);
	use.passphrase = csi_luks_passphrase(c, q->secrets, q->n_secrets);
	const char *wanted =
		csi_text(c, "%s %s %s", id, capability_text(c, use), is_read_only(c, q) ? "ro" : "rw");
	const struct csi_mount *mount = csi_mount_at(&host, target);
	if (mount && publish_repeat(c, q, &host, mount, wanted))
		return;
	single_user_check(c, &host, wanted, staging_path, target);
	/* A kubelet that heard of an error while it unstaged takes the volume for staged still, and for the next pod asks for this at once. */
	bool has_staged = !c->code && !csi_is_share(how) && stage(c, &host, use, staging_path, true);
	if (csi_is_share(how) && !(host.share && host.is_attached && strcmp(host.share, staging_path) == 0)) {
		csi_share_stage(c, id, staging_path, how, q->secrets, q->n_secrets);
		host_read(c, id, target, &host);
	}
	if (c->code)
		return;

	const char *source = !csi_is_block(how)	  ? files_path(c, &host, staging_path)
			     : is_read_only(c, q) ? csi_loop_make(c, &host)
						  : host.device;
	csi_note_set(c, hash_text(c, target), wanted);
	if (csi_is_block(how))
		csi_run(c, CSI_WORDS("install", "-DT", "-m", "0600", "/dev/null", target));
	else
		csi_directory_make(c, target);
	/* A mount reaches the host from the driver's container with the flags that it is made with. A later change stays in the container. */
	const char *flags = flags_of(c, q);
	if (!c->code && !(*flags && csi_settings.files->bind(source, target, flags)))
		csi_run(c, CSI_WORDS("mount", "--bind", source, target, unseen(&host)));
	flags_apply(c, q, &host, target);
	if (!c->code)
		return;
	const struct csi_failure failure = csi_cleanup_begin(c);
	unpublish(c, id, target);
	csi_cleanup_end(c, failure);
	if (has_staged)
		stage_undo(c, id, staging_path);
}

CSI_VERB(node_unpublish)
{
	const Csi__NodeUnpublishVolumeRequest *q = in;
	(void)out;
	const char *id = csi_uuid_canonical(c, q->volume_id);
	if (is_named(c, q->volume_id, q->target_path) && id)
		unpublish(c, id, csi_path_resolve(c, q->target_path));
}

/* ---- size ---- */

/* The volume, if it is staged or published at `path`. *mount is NULL for the staging path of a block volume. */
static const struct js *volume_at(struct csi_call *c, const char *volume_id, const char *path,
				  struct csi_host *host, const struct csi_mount **mount)
{
	if (!*volume_id || !*path) {
		csi_fail(c, CSI_INVALID, "a volume id and a path are required");
		return NULL;
	}
	const struct js *volume = csi_volume(c, volume_id);
	path = csi_path_resolve(c, path);
	if (!volume || !host_read(c, csi_uuid_canonical(c, volume_id), path, host))
		return NULL;
	*mount = csi_mount_at(host, host->share && strcmp(host->share, path) == 0 ? files_path(c, host, path)
										  : path);
	const char *note = stage_note(c, host);
	if (*mount ? !csi_mount_is_of(host, *mount)
		   : !csi_has_prefix(note, "block") || !note_has_path(c, note, path))
		csi_fail(c, CSI_NOT_FOUND, "volume %s is not staged or published at %s", volume_id, path);
	return c->code ? NULL : volume;
}

CSI_VERB(node_expand)
{
	const Csi__NodeExpandVolumeRequest *q = in;
	Csi__NodeExpandVolumeResponse *r = out;
	const struct csi_mount *mount;
	struct csi_host host;
	const struct js *volume = volume_at(c, q->volume_id, q->volume_path, &host, &mount);
	if (!volume || !csi_range_check(c, q->capacity_range) ||
	    (q->volume_capability && !csi_capability_check(c, q->volume_capability, CSI_INVALID)))
		return;
	uint64_t required_bytes = q->capacity_range ? (uint64_t)q->capacity_range->required_bytes : 0;
	uint64_t device_bytes =
		host.share ? csi_number(volume, "size_bytes") : csi_device_bytes(c, host.disk);
	if (required_bytes > u64_max(device_bytes, csi_number(volume, "size_bytes")))
		csi_fail(c, CSI_OUT_OF_RANGE, "volume %s has %llu bytes: call ControllerExpandVolume first",
			 q->volume_id, (unsigned long long)csi_number(volume, "size_bytes"));
	/* The kubelet does not repeat a call after a failed precondition. */
	if (required_bytes > device_bytes && strcmp(csi_field(host.attachment, "by"), "knbd") == 0)
		csi_fail(c, CSI_UNAVAILABLE, "device %s has not got its new size yet", host.disk);
	if (required_bytes > device_bytes)
		csi_fail(c, CSI_PRECONDITION,
			 "device %s cannot grow while it is attached: it gets the new size when it is staged "
			 "again",
			 host.disk);
	r->capacity_bytes = (int64_t)device_bytes;
	if (host.share) {
		if (!c->code)
			csi_sharing->await_size(c, host.volume_id, device_bytes);
		return;
	}
	csi_luks_grow(c, &host);
	if (*host.loop)
		csi_run(c, CSI_WORDS("losetup", "--set-capacity", host.loop));
	/* The path that was given may be read-only where the staging mount is not. */
	for (const struct csi_mount *m = host.mounts; mount && m < host.mounts + host.mount_count; m++)
		if (mount->is_read_only && !m->is_read_only && csi_mount_is_of(&host, m))
			mount = m;
	if (mount && !mount->is_block && strcmp(mount->device, host.loop) != 0)
		csi_file_system_grow(c, host.device, mount->fs_type, mount->target);
}

/* From up to three numbers: total, used, available. */
static void usage_add(struct csi_call *c, Csi__NodeGetVolumeStatsResponse *r, const char *line,
		      Csi__VolumeUsage__Unit unit)
{
	Csi__VolumeUsage *u = CSI_NEW(c, volume_usage);
	char *rest = (char *)line;
	u->unit = unit;
	u->total = strtoll(rest, &rest, 10);
	u->used = strtoll(rest, &rest, 10);
	u->available = strtoll(rest, &rest, 10);
	r->usage[r->n_usage++] = u;
}

/* The line below the heading. */
static const char *second_line(const char *text)
{
	const char *line = text ? strchr(text, '\n') : NULL;
	return line ? line + 1 : "";
}

/* What this host knows comes first: the daemon's view of the volume does not show it. */
static Csi__VolumeCondition *condition_here(struct csi_call *c, const struct js *volume,
					    const struct csi_host *host, const struct csi_mount *mount,
					    bool is_broken)
{
	Csi__VolumeCondition *condition = csi_volume_condition(c, volume);
	const char *trouble = NULL;
	if (host->is_revoked)
		trouble = "this node's lease on the volume was revoked";
	else if (!host->is_attached)
		trouble = "the volume's block device has failed";
	else if (mount && !mount->is_block && mount->has_read_only_fs && !mount->is_read_only)
		trouble = "the file system became read-only after an error";
	else if (is_broken)
		trouble = "the file system has stopped after an I/O error";
	if (trouble) {
		condition->abnormal = true;
		condition->message = csi_text(c, "%s: restart the pod", trouble);
	}
	return condition;
}

CSI_VERB(node_stats)
{
	const Csi__NodeGetVolumeStatsRequest *q = in;
	Csi__NodeGetVolumeStatsResponse *r = out;
	const struct csi_mount *mount;
	struct csi_host host;
	const struct js *volume = volume_at(c, q->volume_id, q->volume_path, &host, &mount);
	if (!volume)
		return;
	const bool is_broken = !host.share && host.is_attached && mount && !mount->is_block &&
			       csi_settings.files->is_broken(mount->target, false);
	r->volume_condition = condition_here(c, volume, &host, mount, is_broken);
	r->usage = csi_memory(c, 2 * sizeof(*r->usage));
	struct csi_share_state share = {0};
	if (host.share)
		csi_sharing->look(c, host.volume_id, &share);
	if (share.trouble) {
		r->volume_condition->abnormal = true;
		r->volume_condition->message = csi_text(c, "%s", share.trouble);
	} else if (host.share) {
		usage_add(c, r, share.bytes, CSI__VOLUME_USAGE__UNIT__BYTES);
		usage_add(c, r, share.inodes, CSI__VOLUME_USAGE__UNIT__INODES);
		return;
	}
	if (!host.is_attached || is_broken ||
	    share.trouble) { /* its device may hang, and the kubelet drops an answer without a usage */
		usage_add(c, r, csi_text(c, "%llu", (unsigned long long)csi_number(volume, "size_bytes")),
			  CSI__VOLUME_USAGE__UNIT__BYTES);
		return;
	}
	if (!mount || mount->is_block) {
		const char *total = csi_text(c, "%llu", (unsigned long long)csi_device_bytes(c, host.device));
		usage_add(c, r, total, CSI__VOLUME_USAGE__UNIT__BYTES);
		return;
	}
	const char *bytes = csi_run(c, CSI_WORDS("df", "-B1", "--output=size,used,avail", mount->target));
	const char *inodes = csi_run(c, CSI_WORDS("df", "--output=itotal,iused,iavail", mount->target));
	usage_add(c, r, second_line(bytes), CSI__VOLUME_USAGE__UNIT__BYTES);
	usage_add(c, r, second_line(inodes), CSI__VOLUME_USAGE__UNIT__INODES);
}

CSI_VERB(node_info)
{
	Csi__NodeGetInfoResponse *r = out;
	(void)in;
	r->node_id = csi_text(c, "%s", csi_field(csi_node_here(c), "name"));
	r->max_volumes_per_node = csi_settings.max_volumes;
	if (csi_settings.has_topology)
		r->accessible_topology = csi_topology_of(c, r->node_id);
}
