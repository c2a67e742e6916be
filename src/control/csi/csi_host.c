/* csi_host.c: see csi_host.h. */
#include "control/csi/csi_host.h"

#define MOUNTS_MAX_BYTES (64 * MiB) /* the mount table of a large node has several MiB */

/* Cuts the text up to `separator` off *rest; "" at the end. */
static char *word_take(char **rest, char separator)
{
	char *word = *rest, *end = strchr(word, separator);
	*rest = end ? end + 1 : word + strlen(word);
	if (end)
		*end = '\0';
	return word;
}

/* The kernel writes blanks and backslashes as \ooo. */
static char *unescape(char *text)
{
	char *to = text;
	for (const char *from = text; *from; to++) {
		bool is_escape = *from == '\\' && strspn(from + 1, "01234567") >= 3;
		*to = (char)(is_escape ? (from[1] - '0') * 64 + (from[2] - '0') * 8 + from[3] - '0' : *from);
		from += is_escape ? 4 : 1;
	}
	*to = '\0';
	return text;
}

/* proc(5): ID PARENT MAJOR:MINOR ROOT TARGET OPTIONS [OPTIONAL ...] - TYPE SOURCE SUPER-OPTIONS */
static struct csi_mount mount_parse(struct csi_call *c, char *line)
{
	struct csi_mount mount;
	for (unsigned i = 0; i < 3; i++)
		word_take(&line, ' ');
	char *root = unescape(word_take(&line, ' '));
	mount.target = unescape(word_take(&line, ' '));
	mount.is_read_only = csi_has_prefix(word_take(&line, ' '), "ro");
	while (*line && strcmp(word_take(&line, ' '), "-") != 0)
		continue;
	mount.fs_type = word_take(&line, ' ');
	mount.device = unescape(word_take(&line, ' '));
	const char *options = csi_text(c, ",%s,", line);
	mount.has_read_only_fs = strstr(options, ",ro,") || strstr(options, ",emergency_ro,");
	mount.is_block = strcmp(mount.fs_type, "devtmpfs") == 0 || strcmp(mount.fs_type, "tmpfs") == 0;
	char *deleted = strstr(root, "//deleted");
	if (deleted)
		*deleted = '\0';
	if (mount.is_block)
		mount.device = csi_text(c, "/dev%s", root);
	return mount;
}

/* Frees `text`, which may be NULL, and returns a copy that lives as long as the call. */
static char *text_keep(struct csi_call *c, char *text)
{
	char *kept = csi_text(c, "%s", text ? text : "");
	free(text);
	return kept;
}

char *csi_paths_find(struct csi_call *c, const char *pattern)
{
	return text_keep(c, c->code ? NULL : csi_settings.files->find(pattern));
}

const char *csi_attribute(struct csi_call *c, const char *path)
{
	char *text = NULL;
	size_t len_bytes;
	(void)csi_settings.files->read(path, 4 * KiB, &text, &len_bytes);
	char *lines = text_keep(c, text);
	return word_take(&lines, '\n');
}

void csi_directory_make(struct csi_call *c, const char *path)
{
	const char *why = c->code ? NULL : csi_settings.files->directory_make(path);
	if (why)
		csi_fail(c, CSI_INTERNAL, "cannot create the directory %s: %s", path, why);
}

void csi_mounts_read(struct csi_call *c, struct csi_host *host)
{
	char *table = NULL;
	size_t len_bytes;
	const char *why = c->code ? NULL
				  : csi_settings.files->read("/proc/self/mountinfo", MOUNTS_MAX_BYTES, &table,
							     &len_bytes);
	if (why)
		csi_fail(c, CSI_INTERNAL, "cannot read the mount table: %s", why);
	char *rest = text_keep(c, table);
	size_t lines = 1;
	for (const char *at = rest; *at; at++)
		lines += *at == '\n';
	host->mounts = csi_memory(c, lines * sizeof(*host->mounts));
	host->mount_count = 0;
	while (*rest) {
		struct csi_mount mount = mount_parse(c, word_take(&rest, '\n'));
		if (*host->mapping && strcmp(mount.device, host->mapping) == 0)
			mount.device = host->device;
		host->mounts[host->mount_count++] = mount;
	}
}

static void loop_find(struct csi_call *c, struct csi_host *host)
{
	for (char *rest = csi_paths_find(c, "/sys/block/loop*"); *rest;) {
		const char *loop = word_take(&rest, '\n');
		char *file = csi_text(c, "%s", csi_attribute(c, csi_text(c, "%s/loop/backing_file", loop)));
		char *deleted = strstr(file, " (deleted)");
		if (deleted)
			*deleted = '\0';
		if (*file && (strcmp(file, host->device) == 0 || strcmp(file, host->mapping) == 0) &&
		    strcmp(csi_attribute(c, csi_text(c, "%s/ro", loop)), "1") == 0)
			host->loop = csi_text(c, "/dev%s", strrchr(loop, '/') ? strrchr(loop, '/') : "");
	}
}

static bool is_attached(const struct js *attachment)
{
	return strcmp(csi_field(attachment, "state"), "attached") == 0;
}

/* Those of one volume, or with NULL all. Listing all asks the kernel and the daemon about each, which is slow on a node with many. */
static const struct js *attachments_list(struct csi_call *c, const char *volume_id)
{
	const char *text = csi_run(c, CSI_WORDS("oxbow", "-o", "json", "attachment", "list",
						volume_id ? volume_id : "--old-names"));
	const struct js *list = js_get(csi_parse(c, text), "attachments");
	if (!js_is_array(list))
		csi_fail(c, CSI_INTERNAL, "'oxbow attachment list' did not print a list");
	return list;
}

static bool is_of_another(struct csi_call *c, const struct csi_host *host, const char *device)
{
	const struct js *all = *device ? attachments_list(c, NULL) : NULL;
	for (size_t i = 0; i < js_length(all); i++) {
		const struct js *other = js_at(all, i);
		if (strcmp(csi_field(other, "id"), host->volume_id) != 0 && is_attached(other) &&
		    strcmp(csi_field(other, "device"), device) == 0)
			return true;
	}
	return false;
}

bool csi_host_read(struct csi_call *c, const char *volume_id, struct csi_host *out)
{
	*out = (struct csi_host){.volume_id = volume_id, .disk = "", .device = "", .mapping = "", .loop = ""};
	out->attachment = csi_element(attachments_list(c, volume_id), "id", volume_id);
	if (c->code)
		return false;
	out->is_attached = is_attached(out->attachment);
	out->is_revoked = strcmp(csi_field(out->attachment, "state"), "revoked") == 0;
	/* The name of a device that is gone may have been given to another volume since. */
	if (out->is_attached || !is_of_another(c, out, csi_field(out->attachment, "device")))
		out->device = out->disk = csi_field(out->attachment, "device");
	csi_luks_find(c, out);
	const struct js *owners = js_get(out->attachment, "owners");
	for (size_t i = 0; i < js_length(owners); i++) {
		const char *owner = js_text(js_at(owners, i));
		out->is_ours |= owner && strcmp(owner, CSI_OWNER) == 0;
	}
	if (*out->device)
		loop_find(c, out);
	csi_mounts_read(c, out);
	return !c->code;
}

const char *csi_path_resolve(struct csi_call *c, const char *path)
{
	char *resolved = NULL;
	const char *why = c->code || *path != '/' ? NULL : csi_settings.files->resolve(path, &resolved);
	if (why)
		csi_fail(c, CSI_INTERNAL, "cannot resolve the path %s: %s", path, why);
	return resolved ? text_keep(c, resolved) : path;
}

const struct csi_mount *csi_mount_at(const struct csi_host *host, const char *path)
{
	for (size_t i = host->mount_count; i-- > 0;)
		if (strcmp(host->mounts[i].target, path) == 0)
			return &host->mounts[i];
	return NULL;
}

bool csi_mount_is_of(const struct csi_host *host, const struct csi_mount *mount)
{
	return mount && *mount->device &&
	       (strcmp(mount->device, host->device) == 0 || strcmp(mount->device, host->loop) == 0);
}

bool csi_mount_is_broken(const struct csi_mount *mount, bool may_wait)
{
	return mount && !mount->is_block && !mount->is_read_only &&
	       (mount->has_read_only_fs || csi_settings.files->is_broken(mount->target, may_wait));
}

bool csi_mount_is_foreign(struct csi_call *c, const struct csi_host *host, const struct csi_mount *mount)
{
	return !csi_mount_is_of(host, mount) &&
	       (csi_has_prefix(mount->device, "/dev/mapper/oxbow-") || is_of_another(c, host, mount->device));
}

const char *csi_loop_make(struct csi_call *c, struct csi_host *host)
{
	if (*host->loop)
		return host->loop;
	const char *sector = csi_run(c, CSI_WORDS("blockdev", "--getss", host->device));
	const char *loop = csi_run(c, CSI_WORDS("losetup", "--find", "--show", "--read-only",
						"--direct-io=on", "--sector-size", sector, host->device));
	host->loop = loop ? loop : "";
	return host->loop;
}

void csi_loop_release(struct csi_call *c, struct csi_host *host)
{
	if (!*host->loop)
		return;
	for (size_t i = 0; i < host->mount_count; i++)
		if (strcmp(host->mounts[i].device, host->loop) == 0)
			return;
	csi_run(c, CSI_WORDS("losetup", "--detach", host->loop));
	host->loop = "";
}

uint64_t csi_device_bytes(struct csi_call *c, const char *device)
{
	const char *size = csi_run(c, CSI_WORDS("blockdev", "--getsize64", device));
	return size ? strtoull(size, NULL, 10) : 0;
}
