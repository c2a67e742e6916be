/*
 * csi_node.c: a volume on the node where a pod uses it.
 *
 *     stage       the volume is served here (its home moves), attached as a disk, given a file system if it has nothing on it, and mounted
 *     publish     what is staged is bound to where the pod looks
 *     unpublish   the reverse, and so does
 *     unstage
 *
 * A disk has a file system for one node: what anybody else has open is not staged. So a node that was cut off from its cluster, but
 * not from its volumes, keeps them, and a pod that comes in place of the old one waits until it is gone.
 */
#include "control/csi/csi.h"
#include "control/csi/csi.pb-c.h"

#define OWNER "csi"

static bool is_absolute(const char *path)
{
	return path && *path == '/';
}

static bool is_named(struct csi_call *c, const char *volume_id, const char *path)
{
	return (*volume_id && is_absolute(path)) ||
	       csi_fail(c, CSI_INVALID, "a volume id and an absolute path are needed");
}

/* ---- the disk -------------------------------------------------------------------------------------------------------------------- */

/* NULL: it is not attached here, or the call has failed. */
static const char *disk_find(struct csi_call *c, const char *volume_id)
{
	const char *text =
		csi_run(c, (const char *const[]){"oxbow", "-o", "json", "attachment", "list", NULL});
	struct js *all = text ? js_load(text, strlen(text)) : NULL;
	const struct js *list = js_get(all, "attachments");
	const char *found = NULL;
	for (size_t i = 0; !found && i < js_length(list); i++) {
		const char *id = js_text(js_get(js_at(list, i), "id")),
			   *device = js_text(js_get(js_at(list, i), "device")),
			   *state = js_text(js_get(js_at(list, i), "state"));
		if (id && device && state && strcmp(id, volume_id) == 0 && strcmp(state, "attached") == 0)
			found = csi_text(c, "%s", device);
	}
	js_free(all);
	return found;
}

/* ---- where it is served ---------------------------------------------------------------------------------------------------------- */

/* Its home tells who has it open. A host over NVMe is connected to each node that answers for it, also to this one. */
static bool nobody_has(struct csi_call *c, const char *volume_id)
{
	uint64_t open_count = 0;
	const struct js *volume = csi_ask(c, "GET", csi_text(c, "/v1/volumes/%s?home=true", volume_id), NULL),
			*hosts = csi_ask(c, "GET", csi_text(c, "/v1/nvme?volume=%s", volume_id), NULL);
	js_u64(js_get(volume, "open_count"), &open_count);
	if (open_count || js_length(js_get(hosts, "associations")))
		csi_fail(c, CSI_PRECONDITION,
			 "the volume %s is in use elsewhere: it can be used here when that is over",
			 volume_id);
	return !c->code;
}

/* This node; NULL: the call has failed. */
static const struct js *node_here(struct csi_call *c)
{
	const struct js *nodes = js_get(csi_ask(c, "GET", "/v1/nodes", NULL), "nodes");
	for (size_t i = 0; i < js_length(nodes); i++)
		if (js_true(js_get(js_at(nodes, i), "is_this")))
			return js_at(nodes, i);
	csi_fail(c, CSI_UNAVAILABLE, "oxbowd does not know yet which node it is");
	return NULL;
}

/* What a pod writes takes one way less. */
static void home_take(struct csi_call *c, const char *volume_id)
{
	const struct js *volume = csi_ask(c, "GET", csi_text(c, "/v1/volumes/%s", volume_id), NULL),
			*mirror = js_get(volume, "mirror");
	if (!js_is_object(mirror) || js_true(js_get(mirror, "is_here")))
		return;
	const struct js *node = node_here(c);
	const char *id = js_text(js_get(node, "id")), *duty = js_text(js_get(node, "duty"));
	if (duty && strcmp(duty, "draining") == 0)
		return;
	struct js *body = js_object();
	js_set_text(body, "node", id ? id : "");
	csi_ask(c, "POST", csi_text(c, "/v1/volumes/%s/move", volume_id), body);
}

/* Where several nodes answer for the volume it has to be NVMe: by that a disk stays when the volume is served by another. After a
 * reboot the pod may be somewhere else, and must not find the volume in use here. */
static void disk_make(struct csi_call *c, const char *volume_id)
{
	const struct js *volume = csi_ask(c, "GET", csi_text(c, "/v1/volumes/%s", volume_id), NULL);
	bool has_many = js_length(js_get(js_get(volume, "mirror"), "paths")) > 1;
	csi_run(c, (const char *const[]){"oxbow", "attach", volume_id, "--owner", OWNER, "--until-reboot",
					 has_many ? "--by" : NULL, "nvme", NULL});
}

static const char *disk_attach(struct csi_call *c, const char *volume_id)
{
	const char *disk = disk_find(c, volume_id);
	if (disk || c->code)
		return disk;
	if (nobody_has(c, volume_id))
		home_take(c, volume_id);
	disk_make(c, volume_id);
	disk = disk_find(c, volume_id);
	if (!disk)
		csi_fail(c, CSI_INTERNAL, "the volume %s was attached, and is no disk here", volume_id);
	return disk;
}

/* ---- file systems ------------------------------------------------------------------------------------------------------------------ */

/* What is mounted there; "": nothing. */
static const char *mounted_at(struct csi_call *c, const char *path)
{
	const char *source = "";
	int status =
		csi_try(c, (const char *const[]){"findmnt", "-n", "-o", "SOURCE", "--mountpoint", path, NULL},
			&source);
	return status ? "" : source;
}

/* "TYPE=ext4" among the lines of `blkid -o export`. */
static bool type_is(const char *found, const char *type)
{
	const char *line = strstr(found, "\nTYPE=");
	size_t len = strlen(type);
	return line && strncmp(line + 6, type, len) == 0 && (line[6 + len] == '\n' || !line[6 + len]);
}

/* mkfs.xfs was killed, or the power went: its superblock says so (sb_inprogress, at byte 126) from the first write to the last.
 * mkfs.ext4 writes it last. */
static bool is_half_made(struct csi_call *c, const char *disk, const char *type)
{
	const char *in_progress =
		strcmp(type, "xfs") == 0
			? csi_run(c, (const char *const[]){"od", "-An", "-tu1", "-j126", "-N1", disk, NULL})
			: NULL;
	return in_progress && strtol(in_progress, NULL, 10) != 0;
}

/* Nothing is ever formatted that holds anything: a file system, a partition table, a part of a RAID. */
static bool file_system_make(struct csi_call *c, const char *disk, const char *type)
{
	const char *found = "";
	int status = csi_try(c, (const char *const[]){"blkid", "-p", "-o", "export", disk, NULL}, &found);
	bool is_there = status == 0 && type_is(found, type);
	if (c->code || (is_there && !is_half_made(c, disk, type)))
		return !c->code;
	if (!is_there && status != 2) /* that is: nothing was found */
		return csi_fail(c, CSI_PRECONDITION,
				"the volume holds something that is not %s, and is left as it is: %s", type,
				found);
	return strcmp(type, "xfs") == 0
		       ? csi_run(c, (const char *const[]){"mkfs.xfs", "-f", "-K", disk, NULL}) != NULL
		       : csi_run(c, (const char *const[]){"mkfs.ext4", "-Enodiscard", disk, NULL}) != NULL;
}

/* Before it is mounted. A clone may be larger than its origin, a volume may have grown. Whoever had it mounted last may have died, and
 * then it is looked at first. */
static void ext4_grow(struct csi_call *c, const char *disk)
{
	const char *said = "";
	if (csi_try(c, (const char *const[]){"resize2fs", disk, NULL}, &said) == 0 || c->code)
		return;
	int status = csi_try(c, (const char *const[]){"e2fsck", "-f", "-p", disk, NULL}, &said);
	if (status > 1) /* 1: what was wrong is right now */
		csi_fail(c, CSI_INTERNAL, "the file system on %s is damaged: %s", disk, said);
	csi_run(c, (const char *const[]){"resize2fs", disk, NULL});
}

/* What is mounted at `path`. */
static void mounted_grow(struct csi_call *c, const char *disk, const char *path)
{
	const char *type = csi_run(
		c, (const char *const[]){"findmnt", "-n", "-o", "FSTYPE", "--mountpoint", path, NULL});
	if (type && strcmp(type, "xfs") == 0)
		csi_run(c, (const char *const[]){"xfs_growfs", path, NULL});
	else if (type && strcmp(type, "ext4") == 0)
		csi_run(c, (const char *const[]){"resize2fs", disk, NULL});
}

/* A clone has its origin's UUID, and xfs takes no two of one unless it is told to. */
static const char *flags_join(struct csi_call *c, const Csi__MountVolume *mount, const char *type)
{
	const char *all = strcmp(type, "xfs") == 0 ? "nouuid" : "defaults";
	for (size_t i = 0; i < mount->n_mount_flags; i++)
		all = csi_text(c, "%s,%s", all, mount->mount_flags[i]);
	return all;
}

static const char *type_of(struct csi_call *c, const Csi__MountVolume *mount)
{
	const char *type = mount->fs_type && *mount->fs_type ? mount->fs_type : "ext4";
	if (strcmp(type, "ext4") != 0 && strcmp(type, "xfs") != 0)
		csi_fail(c, CSI_INVALID, "a volume is given ext4 or xfs, not \"%s\"", type);
	return type;
}

/* ---- stage ------------------------------------------------------------------------------------------------------------------------- */

static void mount_disk(struct csi_call *c, const char *disk, const Csi__MountVolume *mount, const char *path)
{
	const char *type = type_of(c, mount);
	if (c->code || !file_system_make(c, disk, type))
		return;
	if (strcmp(type, "ext4") == 0)
		ext4_grow(c, disk);
	csi_run(c, (const char *const[]){"mkdir", "-p", path, NULL});
	csi_run(c, (const char *const[]){"mount", "-t", type, "-o", flags_join(c, mount, type), disk, path,
					 NULL});
	if (strcmp(type, "xfs") == 0)
		mounted_grow(c, disk, path);
}

/* Its disk. */
static const char *stage(struct csi_call *c, const char *volume_id, const Csi__VolumeCapability *how,
			 const char *path)
{
	const char *disk = disk_attach(c, volume_id);
	if (disk && how->access_type_case == CSI__VOLUME_CAPABILITY__ACCESS_TYPE_MOUNT &&
	    !*mounted_at(c, path))
		mount_disk(c, disk, how->mount, path);
	return disk;
}

CSI_VERB(node_stage)
{
	const Csi__NodeStageVolumeRequest *q = in;
	(void)out;
	if (!*q->volume_id || !is_absolute(q->staging_target_path) || !q->volume_capability ||
	    !q->volume_capability->access_type_case) {
		csi_fail(c, CSI_INVALID, "a volume id, an absolute path and a capability are needed");
		return;
	}
	if (csi_volume(c, q->volume_id))
		stage(c, q->volume_id, q->volume_capability, q->staging_target_path);
}

CSI_VERB(node_unstage)
{
	const Csi__NodeUnstageVolumeRequest *q = in;
	(void)out;
	if (!is_named(c, q->volume_id, q->staging_target_path))
		return;
	if (*mounted_at(c, q->staging_target_path))
		csi_run(c, (const char *const[]){"umount", q->staging_target_path, NULL});
	csi_run(c, (const char *const[]){"oxbow", "detach", q->volume_id, "--owner", OWNER, NULL});
}

/* ---- publish ----------------------------------------------------------------------------------------------------------------------- */

/* What a disk is bound to is a file, what a file system is bound to a directory. */
static void bind_to(struct csi_call *c, const char *from, const char *to, bool is_disk, bool read_only)
{
	if (is_disk)
		csi_run(c, (const char *const[]){"install", "-D", "-m", "0600", "/dev/null", to, NULL});
	else
		csi_run(c, (const char *const[]){"mkdir", "-p", to, NULL});
	csi_run(c, (const char *const[]){"mount", "--bind", from, to, NULL});
	if (read_only)
		csi_run(c, (const char *const[]){"mount", "-o", "remount,bind,ro", to, NULL});
}

/* A kubelet that heard of an error while it unstaged takes the volume for staged still, and for the next pod asks for this at once. */
CSI_VERB(node_publish)
{
	const Csi__NodePublishVolumeRequest *q = in;
	(void)out;
	if (!*q->volume_id || !is_absolute(q->target_path) || !is_absolute(q->staging_target_path) ||
	    !q->volume_capability || !q->volume_capability->access_type_case) {
		csi_fail(c, CSI_INVALID, "a volume id, two absolute paths and a capability are needed");
		return;
	}
	bool is_disk = q->volume_capability->access_type_case == CSI__VOLUME_CAPABILITY__ACCESS_TYPE_BLOCK;
	if (!csi_volume(c, q->volume_id) || *mounted_at(c, q->target_path))
		return;
	const char *disk = stage(c, q->volume_id, q->volume_capability, q->staging_target_path);
	bind_to(c, is_disk ? disk : q->staging_target_path, q->target_path, is_disk, q->readonly);
}

CSI_VERB(node_unpublish)
{
	const Csi__NodeUnpublishVolumeRequest *q = in;
	(void)out;
	if (!is_named(c, q->volume_id, q->target_path))
		return;
	if (*mounted_at(c, q->target_path))
		csi_run(c, (const char *const[]){"umount", q->target_path, NULL});
	csi_run(c,
		(const char *const[]){"rm", "-df", q->target_path, NULL}); /* a file, or an empty directory */
}

/* ---- size --------------------------------------------------------------------------------------------------------------------------- */

CSI_VERB(node_expand)
{
	const Csi__NodeExpandVolumeRequest *q = in;
	Csi__NodeExpandVolumeResponse *r = out;
	if (!is_named(c, q->volume_id, q->volume_path))
		return;
	const char *disk = csi_volume(c, q->volume_id) ? disk_find(c, q->volume_id) : NULL;
	if (!disk || !*mounted_at(c, q->volume_path)) {
		csi_fail(c, CSI_NOT_FOUND, "the volume %s is not at %s", q->volume_id, q->volume_path);
		return;
	}
	const char *size = csi_run(c, (const char *const[]){"blockdev", "--getsize64", disk, NULL});
	r->capacity_bytes = size ? strtoll(size, NULL, 10) : 0;
	if (q->capacity_range && r->capacity_bytes < q->capacity_range->required_bytes)
		csi_fail(c, CSI_PRECONDITION,
			 "the disk %s does not grow while it is attached: it will have grown when it is "
			 "staged again",
			 disk);
	mounted_grow(c, disk, q->volume_path); /* a disk that is bound there needs no more */
}

static void usage_add(struct csi_call *c, Csi__NodeGetVolumeStatsResponse *r, const char *line,
		      Csi__VolumeUsage__Unit unit)
{
	Csi__VolumeUsage *u = csi_memory(c, sizeof(*u));
	char *rest = (char *)line;
	csi__volume_usage__init(u);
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

CSI_VERB(node_stats)
{
	const Csi__NodeGetVolumeStatsRequest *q = in;
	Csi__NodeGetVolumeStatsResponse *r = out;
	if (!*q->volume_id || !*q->volume_path) {
		csi_fail(c, CSI_INVALID, "a volume id and a path are needed");
		return;
	}
	if (!csi_volume(c, q->volume_id) || !*mounted_at(c, q->volume_path)) {
		csi_fail(c, CSI_NOT_FOUND, "the volume %s is not at %s", q->volume_id, q->volume_path);
		return;
	}
	const char *bytes = csi_run(
		c, (const char *const[]){"df", "-B1", "--output=size,used,avail", q->volume_path, NULL});
	const char *inodes =
		csi_run(c, (const char *const[]){"df", "--output=itotal,iused,iavail", q->volume_path, NULL});
	r->usage = csi_memory(c, 2 * sizeof(*r->usage));
	usage_add(c, r, second_line(bytes), CSI__VOLUME_USAGE__UNIT__BYTES);
	usage_add(c, r, second_line(inodes), CSI__VOLUME_USAGE__UNIT__INODES);
}

CSI_VERB(node_info)
{
	Csi__NodeGetInfoResponse *r = out;
	(void)in;
	const char *name = js_text(js_get(node_here(c), "name"));
	r->node_id = csi_text(c, "%s", name ? name : "");
}
