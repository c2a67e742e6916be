/*
 * csi_format.c: the file system on a volume: when it may be made, and how it is mounted and grown.
 *
 * That blkid finds nothing proves nothing: it finds nothing in raw data, and nothing when it cannot read. A volume is formatted in two cases only:
 *
 *     the store says that it holds no data, in any layer
 *     a format was interrupted, and the volume still looks as mkfs leaves it then
 *
 * A format is recorded as a snapshot (CSI_FORMATTING), taken before mkfs and deleted before the first mount and before any use as a block
 * device. Every node sees it, and a clone does not inherit it. The record alone is not enough, because somebody who does not know of it (an
 * driver without the record, an administrator) may have used the volume since.
 */
#include "control/csi/csi_host.h"

#define HEAD_BYTES 2048u /* holds the superblock of either file system */

/* Offsets in the volume. ext4's numbers are little-endian, those of XFS big-endian. */
enum {
	EXT4_BLOCKS_LOW = 1024 + 0x4,
	EXT4_LOG_BLOCK_SIZE = 1024 + 0x18,
	EXT4_STATE = 1024 + 0x3a,
	EXT4_BLOCKS_HIGH = 1024 + 0x150,
	XFS_IN_PROGRESS = 126,
	XFS_INODES = 128,
	XFS_INODES_FREE = 136,
	XFS_LSN = 240,
};
#define EXT4_STATE_CLEAN 1u
#define XFS_INODES_NEW	 3u /* the root directory and the two of the realtime section */

struct content {
	bool is_readable;
	uint8_t head[HEAD_BYTES];
	bool has_no_signature;
	const char *signature; /* what blkid said */
	const char *fs_type;   /* "ext4", "xfs", or "" for anything else */
};

static uint64_t head_number(const struct content *content, unsigned offset, unsigned bytes,
			    bool is_big_endian)
{
	uint64_t number = 0;
	for (unsigned i = 0; i < bytes; i++)
		number = number << 8 | content->head[offset + (is_big_endian ? i : bytes - 1 - i)];
	return number;
}

static void content_read(struct csi_call *c, const char *device, struct content *out)
{
	enum { BLKID_FOUND_NOTHING = 2 };
	*out = (struct content){.signature = ""};
	int status = csi_try(c, CSI_WORDS("blkid", "-p", "-o", "export", device), &out->signature);
	const char *lines = status == 0 ? csi_text(c, "\n%s\n", out->signature) : "";
	out->has_no_signature = status == BLKID_FOUND_NOTHING;
	out->fs_type = strstr(lines, "\nTYPE=ext4\n") ? "ext4" : strstr(lines, "\nTYPE=xfs\n") ? "xfs" : "";
	char *head = NULL;
	size_t len_bytes = 0;
	out->is_readable = !c->code && !csi_settings.files->read(device, HEAD_BYTES, &head, &len_bytes) &&
			   len_bytes == HEAD_BYTES;
	if (out->is_readable)
		memcpy(out->head, head, HEAD_BYTES);
	free(head);
}

/* mkfs.xfs writes the superblock first, flagged until all is written, and the kernel mounts none that is flagged. The other two conditions keep
 * one damaged byte from condemning a file system that was used. */
static bool is_unfinished_xfs(const struct content *content)
{
	uint64_t inodes =
		head_number(content, XFS_INODES, 8, true) - head_number(content, XFS_INODES_FREE, 8, true);
	return content->is_readable && memcmp(content->head, "XFSB", 4) == 0 &&
	       content->head[XFS_IN_PROGRESS] && inodes <= XFS_INODES_NEW &&
	       head_number(content, XFS_LSN, 8, true) == 0;
}

/* mkfs.ext4 writes the superblock last, after a flush. */
static bool looks_interrupted(const struct content *content)
{
	static const uint8_t zeroes[HEAD_BYTES];
	return is_unfinished_xfs(content) || (content->is_readable && content->has_no_signature &&
					      memcmp(content->head, zeroes, HEAD_BYTES) == 0);
}

/* Extents include what a clone shares with its origin, and a block that was lost is no hole. */
static bool holds_no_data(struct csi_call *c, const char *volume_id)
{
	const struct js *volume = csi_ask(c, "GET", csi_text(c, "/v1/volumes/%s?home=true", volume_id), NULL);
	uint64_t size_bytes = csi_number(volume, "size_bytes");
	for (uint64_t at = 0; at < size_bytes;) {
		const char *target = csi_text(c, "/v1/volumes/%s/extents?limit=1&offset_bytes=%llu",
					      volume_id, (unsigned long long)at);
		const struct js *extent = js_at(js_get(csi_ask(c, "GET", target, NULL), "extents"), 0);
		if (!js_true(js_get(extent, "hole")) || csi_number(extent, "offset_bytes") != at ||
		    !csi_number(extent, "length_bytes"))
			return false;
		at += csi_number(extent, "length_bytes");
	}
	return size_bytes > 0;
}

static const char *record_name(struct csi_call *c, const struct csi_host *host)
{
	return csi_text(c, CSI_FORMATTING "%s", host->volume_id);
}

static bool format_is_recorded(struct csi_call *c, const struct csi_host *host)
{
	return csi_element(csi_snapshots(c, host->volume_id), "name", record_name(c, host)) != NULL;
}

/* The volume must be durably in the state that it keeps before the record goes. */
static void record_remove(struct csi_call *c, const struct csi_host *host)
{
	csi_run(c, CSI_WORDS("sync", host->device));
	csi_snapshot_drop(c, host->volume_id, record_name(c, host));
}

/* blkdiscard opens the device exclusively, so it fails while the mkfs of a killed driver still runs. */
static void format_undo(struct csi_call *c, const struct csi_host *host)
{
	csi_run(c, CSI_WORDS("wipefs", "--all", host->device));
	csi_run(c, CSI_WORDS("blkdiscard", host->device));
	record_remove(c, host);
}

static void format(struct csi_call *c, const struct csi_host *host, const char *fs_type, bool is_recorded)
{
	if (!is_recorded)
		csi_snapshot_take(c, host->volume_id, record_name(c, host));
	if (c->code)
		return;
	if (strcmp(fs_type, "xfs") == 0)
		csi_run(c, CSI_WORDS("mkfs.xfs", "-f", "-K", host->device));
	else
		csi_run(c, CSI_WORDS("mkfs.ext4", "-Enodiscard", host->device));
	if (!c->code) {
		record_remove(c, host);
		return;
	}
	const struct csi_failure failure = csi_cleanup_begin(c);
	format_undo(c, host);
	csi_cleanup_end(c, failure);
}

/* Of the nodes that share a volume, only the one that has held its lease longest may repair it. It stays that until it is cut off. */
static bool first_holder_check(struct csi_call *c, const struct csi_host *host, const char *task)
{
	if (strcmp(csi_field(host->attachment, "lease"), "shared") != 0)
		return true;
	const struct js *lease =
		csi_ask(c, "GET", csi_text(c, "/v1/volumes/%s/lease", host->volume_id), NULL);
	const struct js *first = js_at(js_get(lease, "holders"), 0);
	return strcmp(csi_field(first, "node_id"), csi_field(csi_node_here(c), "id")) == 0 ||
	       csi_fail(c, CSI_UNAVAILABLE, "volume %s waits for node %s to %s; see 'oxbow lease show %s'",
			host->volume_id, csi_field(first, "node"), task, host->volume_id);
}

void csi_format_abandon(struct csi_call *c, const struct csi_host *host)
{
	struct content content;
	if (!format_is_recorded(c, host) || !first_holder_check(c, host, "undo an interrupted format"))
		return;
	content_read(c, host->device, &content);
	if (looks_interrupted(&content))
		format_undo(c, host);
	else
		record_remove(c, host);
}

static void file_system_check(struct csi_call *c, const struct csi_host *host, const char *wanted,
			      const struct content *content)
{
	if (!content->is_readable)
		csi_fail(c, CSI_INTERNAL, "volume %s cannot be read and was left unchanged", host->volume_id);
	else if (content->has_no_signature)
		csi_fail(c, CSI_PRECONDITION,
			 "volume %s contains data but no readable file system, and was left unchanged",
			 host->volume_id);
	else if (strstr(content->signature, "TYPE=crypto_LUKS"))
		csi_fail(c, CSI_PRECONDITION,
			 "volume %s is a LUKS container, and was left unchanged: it needs a "
			 "nodeStageSecretRef with CRYPTO_KEY_VALUE",
			 host->volume_id);
	else if (!*content->fs_type || (*wanted && strcmp(wanted, content->fs_type) != 0))
		csi_fail(c, CSI_PRECONDITION,
			 "the volume contains something other than %s, and was left unchanged: %s",
			 *wanted ? wanted : "ext4 or xfs", content->signature);
}

/* On success the volume has a file system of the type that is wanted ("": either), and *content describes it. */
static void file_system_ensure(struct csi_call *c, const struct csi_host *host, const char *wanted,
			       struct content *content)
{
	bool is_recorded = format_is_recorded(c, host);
	content_read(c, host->device, content);
	/* Without a record, only the flag of XFS tells. */
	bool is_interrupted = is_recorded ? looks_interrupted(content)
					  : strcmp(wanted, "xfs") == 0 && is_unfinished_xfs(content);
	if (is_interrupted || (!*content->fs_type && holds_no_data(c, host->volume_id))) {
		format(c, host, *wanted ? wanted : "ext4", is_recorded);
		content_read(c, host->device, content);
	} else if (is_recorded && content->is_readable) {
		record_remove(c, host);
	}

	file_system_check(c, host, wanted, content);
}

/* ---- mounting ---- */

static const char *flags_join(struct csi_call *c, const Csi__MountVolume *how, const char *first)
{
	for (size_t i = 0; i < how->n_mount_flags; i++)
		first = csi_text(c, "%s,%s", first, how->mount_flags[i]);
	return first;
}

bool csi_mount_has_flag(struct csi_call *c, const Csi__MountVolume *how, const char *flag)
{
	return strstr(csi_text(c, "%s,", flags_join(c, how, "")), csi_text(c, ",%s,", flag)) != NULL;
}

static void ext4_check(struct csi_call *c, const char *device)
{
	const char *said = "";
	if (csi_try(c, CSI_WORDS("e2fsck", "-f", "-p", device), &said) > 1) /* 1: it was repaired */
		csi_fail(c, CSI_INTERNAL, "the file system on %s is damaged: %s", device, said);
}

static bool ext4_is_smaller(struct csi_call *c, const struct content *content, const char *device)
{
	uint64_t shift = 10 + u64_min(head_number(content, EXT4_LOG_BLOCK_SIZE, 4, false), 6);
	uint64_t blocks = head_number(content, EXT4_BLOCKS_HIGH, 4, false) << 32 |
			  head_number(content, EXT4_BLOCKS_LOW, 4, false);
	return blocks < csi_device_bytes(c, device) >> shift;
}

void csi_file_system_grow(struct csi_call *c, const char *device, const char *fs_type, const char *path)
{
	if (strcmp(fs_type, "xfs") == 0)
		csi_run(c, CSI_WORDS("xfs_growfs", path));
	else if (strcmp(fs_type, "ext4") == 0)
		csi_run(c, CSI_WORDS("resize2fs", device));
}

void csi_file_system_mount(struct csi_call *c, const struct csi_host *host, const Csi__MountVolume *how,
			   const char *path)
{
	struct content content;
	const char *said = "";
	file_system_ensure(c, host, how->fs_type, &content);
	if (c->code)
		return;
	bool is_xfs = strcmp(content.fs_type, "xfs") == 0;
	/* A clone has its origin's UUID, which XFS refuses unless it is told not to look. */
	const char *const *mount =
		CSI_WORDS("mount", "-t", content.fs_type, "-o",
			  flags_join(c, how, is_xfs ? "nouuid" : "defaults"), host->device, path);
	/* After a crash the journal is enough: ext4 stays "clean" unless the kernel has met an error. */
	if (!is_xfs && head_number(&content, EXT4_STATE, 2, false) != EXT4_STATE_CLEAN)
		ext4_check(c, host->device);
	csi_directory_make(c, path);
	csi_run(c, mount);

	/* A clone may be larger than its origin, and a volume may have grown. */
	if (is_xfs && !csi_mount_has_flag(c, how, "ro"))
		csi_file_system_grow(c, host->device, "xfs", path);
	if (is_xfs || !ext4_is_smaller(c, &content, host->device) ||
	    csi_try(c, CSI_WORDS("resize2fs", host->device), &said) == 0)
		return;
	/* Growing online needs CAP_SYS_RESOURCE and a writable mount. Offline it needs a full check. */
	csi_run(c, CSI_WORDS("umount", path));
	ext4_check(c, host->device);
	csi_run(c, CSI_WORDS("resize2fs", host->device));
	csi_run(c, mount);
}

/* The kernel refuses a read-only device whose journal needs replaying. So no node has the file system mounted while it is replayed, and none
 * sees it without the writes that are only in the journal. */
void csi_file_system_mount_read_only(struct csi_call *c, struct csi_host *host, const Csi__MountVolume *how,
				     const char *path)
{
	struct content content;
	const char *said = "";
	content_read(c, host->device, &content);
	if (content.has_no_signature && holds_no_data(c, host->volume_id))
		csi_fail(c, CSI_PRECONDITION,
			 "volume %s is empty and read-only, so it has no file system: give the claim a "
			 "dataSource",
			 host->volume_id);
	file_system_check(c, host, how->fs_type, &content);
	const char *loop = csi_loop_make(c, host), *type = content.fs_type;
	const char *own_flags = strcmp(type, "xfs") == 0 ? "nouuid,ro" : "ro";
	const char *flags = csi_text(c, "%s,ro", flags_join(c, how, own_flags));
	csi_directory_make(c, path);
	if (csi_try(c, CSI_WORDS("mount", "-t", type, "-o", flags, loop, path), &said) == 0)
		return;

	/* If it mounts without the caller's flags, they were the cause. */
	if (csi_try(c, CSI_WORDS("mount", "-t", type, "-o", own_flags, loop, path), &said) != 0 &&
	    first_holder_check(c, host, "replay its file system's journal"))
		csi_run(c, CSI_WORDS("mount", "-t", type, "-o", own_flags, host->device, path));
	csi_run(c, CSI_WORDS("umount", path));
	csi_run(c, CSI_WORDS("blockdev", "--flushbufs", loop));
	csi_run(c, CSI_WORDS("mount", "-t", type, "-o", flags, loop, path));
}
