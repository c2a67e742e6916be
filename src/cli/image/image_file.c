/* image_file.c: see image_file.h. */
#include "image_file.h"

#include "backup/longhorn/qcow2_cut.h"
#include "base/bytes.h"
#include "base/size.h"
#include "cli/oxbow_verbs.h"
#include "image_source.h"

#include <fcntl.h>
#include <libgen.h>
#include <signal.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#define GAP_MIN_BYTES  (256 * KiB)
#define HOLE_MIN_BYTES (4 * KiB)
/* QEMU gets the open file, so no file name is ever taken for an option or a protocol. */
#define CHILD_LISTENER_FD 3
#define CHILD_IMAGE_FD	  4
#define CHILD_IMAGE_PATH  "/proc/self/fd/4"
#define EXIT_NOT_FOUND	  127

enum { NBD_READ = 0, NBD_WRITE = 1, NBD_DISCONNECT = 2, NBD_FLUSH = 3 };

void data_runs_add(struct data_runs *list, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct data_run *last = list->count ? &list->runs[list->count - 1] : NULL;
	if (last && offset_bytes < last->offset_bytes + last->len_bytes + GAP_MIN_BYTES) {
		uint64_t joined_bytes =
			u64_max(offset_bytes + len_bytes - last->offset_bytes, last->len_bytes);
		list->total_bytes += joined_bytes - last->len_bytes;
		last->len_bytes = joined_bytes;
		return;
	}
	if (list->count == list->capacity) {
		list->capacity = 2 * list->capacity + 64;
		list->runs = mem_realloc(list->runs, list->capacity * sizeof(*list->runs));
	}
	list->runs[list->count++] = (struct data_run){offset_bytes, len_bytes};
	list->total_bytes += len_bytes;
}

_Noreturn static void fail_errno(const char *action, const char *path)
{
	fail(EXIT_FAILED, "", "cannot %s %s: %s", action, path, strerror(errno));
}

static int directory_open(const char *path, int flags)
{
	char *copy = mem_strdup(path);
	int fd = open(dirname(copy), flags | O_CLOEXEC, 0600);
	int error = errno;
	free(copy);
	errno = error;
	return fd;
}

/* ---- QEMU's programs ---- */

static const char *qemu_format(const struct image_file *f)
{
	return f->format == IMAGE_VHD ? "vpc" : image_format_name(f->format);
}

/* `output_fd` and `listener_fd` may be -1. What it says on standard error goes to f->server_messages_fd. */
static pid_t qemu_start(struct image_file *f, const char *const *args, int output_fd, int listener_fd)
{
	char pid_text[24];
	if (f->server_messages_fd < 0)
		f->server_messages_fd = memfd_create("qemu", MFD_CLOEXEC);
	pid_t parent = getpid(), pid = f->server_messages_fd < 0 ? -1 : fork();
	if (pid < 0)
		fail_errno("run", args[0]);
	if (pid > 0)
		return pid;
	/* Its own session: Ctrl-C is for this program, which cleans up first. */
	if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != parent || setsid() < 0)
		_exit(1);
	int image_fd = fcntl(f->fd, F_DUPFD_CLOEXEC, 10);
	if (listener_fd >= 0)
		listener_fd = fcntl(listener_fd, F_DUPFD_CLOEXEC, 10);
	dup2(output_fd >= 0 ? output_fd : f->server_messages_fd, STDOUT_FILENO);
	dup2(f->server_messages_fd, STDERR_FILENO);
	dup2(image_fd, CHILD_IMAGE_FD);
	if (listener_fd >= 0) { /* socket activation, as in sd_listen_fds(3) */
		dup2(listener_fd, CHILD_LISTENER_FD);
		snprintf(pid_text, sizeof(pid_text), "%d", (int)getpid());
		setenv("LISTEN_PID", pid_text, 1);
		setenv("LISTEN_FDS", "1", 1);
	}
	execvp(args[0], (char *const *)args);
	_exit(EXIT_NOT_FOUND);
}

/* Waits for it. Unless it succeeded, and was expected to end, this fails with what it said. */
static void qemu_wait(struct image_file *f, pid_t pid, const char *program, bool is_expected)
{
	char said[400] = "";
	struct text message = {0};
	int status = 0;
	while (waitpid(pid, &status, 0) < 0 && errno == EINTR)
		;
	if (is_expected && WIFEXITED(status) && WEXITSTATUS(status) == 0)
		return;
	if (WIFEXITED(status) && WEXITSTATUS(status) == EXIT_NOT_FOUND)
		fail(EXIT_FAILED,
		     "install qemu-utils (Debian, Ubuntu) or qemu-img (Fedora, RHEL), or use a raw image",
		     "%s images need the program %s, which is not in PATH", image_format_name(f->format),
		     program);
	if (pread(f->server_messages_fd, said, sizeof(said) - 1, 0) <= 0)
		snprintf(said, sizeof(said), "%s ended unexpectedly", program);
	said[strcspn(said, "\n")] = '\0';
	const char *rest = said;
	for (const char *at; (at = strstr(rest, CHILD_IMAGE_PATH)); rest = at + strlen(CHILD_IMAGE_PATH))
		text_printf(&message, "%.*s%s", (int)(at - rest), rest, f->path);
	fail(EXIT_FAILED, "", "cannot use %s image %s: %s%s", image_format_name(f->format), f->path,
	     text_get(&message), rest);
}

static void server_transfer(struct image_file *f, void *data, size_t len_bytes, bool is_send)
{
	for (size_t done = 0; done < len_bytes;) {
		ssize_t got =
			is_send ? send(f->server_fd, (char *)data + done, len_bytes - done, MSG_NOSIGNAL)
				: recv(f->server_fd, (char *)data + done, len_bytes - done, 0);
		if (got < 0 && errno == EINTR)
			continue;
		if (got <= 0) {
			close(f->server_fd);
			qemu_wait(f, f->server_pid, "qemu-nbd", false);
		}
		done += (size_t)got;
	}
}

/* Connects before the server starts and removes the socket's name, so nobody else can connect and nothing is left behind. */
static void server_start(struct image_file *f, bool is_read_only)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	char directory[] = "/tmp/oxbow-XXXXXX";
	if (!mkdtemp(directory))
		fail_errno("create", directory);
	snprintf(address.sun_path, sizeof(address.sun_path), "%s/nbd", directory);
	int listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	f->server_fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	bool is_connected = listener >= 0 && f->server_fd >= 0 &&
			    bind(listener, (struct sockaddr *)&address, sizeof(address)) == 0 &&
			    listen(listener, 1) == 0 &&
			    connect(f->server_fd, (struct sockaddr *)&address, sizeof(address)) == 0;
	int error = errno;
	unlink(address.sun_path);
	rmdir(directory);
	errno = error;
	if (!is_connected)
		fail_errno("make a socket in", directory);
	const char *const args[] = {"qemu-nbd",	      "--format",
				    qemu_format(f),   is_read_only ? "--read-only" : "--cache=writeback",
				    CHILD_IMAGE_PATH, NULL};
	f->server_pid = qemu_start(f, args, -1, listener);
	close(listener);

	/* The fixed newstyle handshake without padding, and NBD_OPT_EXPORT_NAME for the default export. */
	uint8_t greeting[18], choice[20] = "\0\0\0\3IHAVEOPT\0\0\0\1\0\0\0";
	struct {
		be64 size_bytes;
		be16 flags;
	} export = {0};
	server_transfer(f, greeting, sizeof(greeting), false);
	server_transfer(f, choice, sizeof(choice), true);
	server_transfer(f, &export, sizeof(export), false);
	f->size_bytes = be64_get(export.size_bytes);
}

static void server_request(struct image_file *f, uint16_t type, void *data, uint64_t offset_bytes,
			   uint64_t len_bytes)
{
	struct {
		be32 magic;
		be16 flags, type;
		be64 cookie, offset_bytes;
		be32 len_bytes;
	} request = {.magic = be32_of(0x25609513),
		     .type = be16_of(type),
		     .offset_bytes = be64_of(offset_bytes),
		     .len_bytes = be32_of((uint32_t)len_bytes)};
	struct {
		be32 magic, error;
		be64 cookie;
	} reply = {0};
	server_transfer(f, &request, sizeof(request), true);
	if (type == NBD_WRITE)
		server_transfer(f, data, len_bytes, true);
	if (type == NBD_DISCONNECT)
		return;
	server_transfer(f, &reply, sizeof(reply), false);
	errno = (int)be32_get(reply.error); /* NBD's error numbers are Linux's */
	/* That is all that QEMU says of compressed data that it cannot find or decompress. */
	if (type == NBD_READ && (errno == EINVAL || errno == EIO))
		fail(EXIT_FAILED, "copy or download it again",
		     "%s is truncated or damaged: QEMU cannot read %llu bytes at offset %llu of its disk",
		     f->path, (unsigned long long)len_bytes, (unsigned long long)offset_bytes);
	if (errno)
		fail_errno(type == NBD_READ ? "read" : "write", f->path);
	if (type == NBD_READ)
		server_transfer(f, data, len_bytes, false);
}

static void server_stop(struct image_file *f)
{
	if (f->format == IMAGE_RAW)
		return;
	server_request(f, NBD_DISCONNECT, NULL, 0, 0);
	close(f->server_fd);
	qemu_wait(f, f->server_pid, "qemu-nbd", true);
	close(f->server_messages_fd);
}

/* ---- reading ---- */

static void raw_read(void *file, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	const struct image_file *f = file;
	for (uint64_t done = 0; done < len_bytes;) {
		ssize_t got =
			pread(f->fd, (uint8_t *)data + done, len_bytes - done, (off_t)(offset_bytes + done));
		if (got == 0)
			fail(EXIT_FAILED, "", "%s became shorter while it was read", f->path);
		if (got < 0)
			fail_errno("read", f->path);
		done += (uint64_t)got;
	}
}

/* Also sets the size to the file's. */
static struct image_probe file_probe(struct image_file *f, bool is_said_raw)
{
	uint8_t *head = mem_zalloc(IMAGE_HEAD_BYTES), tail[IMAGE_TAIL_BYTES] = {0};
	off_t end = lseek(f->fd, 0, SEEK_END);
	if (end < 0)
		fail_errno("read", f->path);
	f->size_bytes = (uint64_t)end;
	const uint64_t tail_bytes = u64_min(f->size_bytes, IMAGE_TAIL_BYTES);
	raw_read(f, head, 0, u64_min(f->size_bytes, IMAGE_HEAD_BYTES));
	raw_read(f, tail, f->size_bytes - tail_bytes, tail_bytes);
	if (!is_said_raw && image_format_is_cut_signature(head, f->size_bytes))
		fail(EXIT_FAILED,
		     "copy or download it again; or, to import its bytes as they are, add --image-format raw",
		     "%s is truncated: it has only the first bytes of an image or an archive", f->path);
	const struct image_probe probe = image_format_probe(head, tail);
	free(head);
	return probe;
}

_Noreturn static void fail_truncated(const char *path)
{
	fail(EXIT_FAILED, "copy or download it again", "%s is truncated: it refers to data beyond its end",
	     path);
}

/* A raw image has no length of its own, and neither has a series of compressed frames. Some are published without their empty end. */
static void shortness_check(const struct cli *cli, struct image_file *f)
{
	char size[SIZE_TEXT_MAX], needed[SIZE_TEXT_MAX];
	uint8_t *head = mem_alloc(IMAGE_HEAD_BYTES);
	image_file_read(f, head, 0, IMAGE_HEAD_BYTES);
	const uint64_t needed_bytes = image_format_needed_bytes(head);
	free(head);
	if (needed_bytes > f->size_bytes && !cli->values[OPT_ALLOW_SHORT])
		fail(EXIT_FAILED,
		     "copy or download it again; or, if it was published without its empty end, add "
		     "--allow-short",
		     "%s is cut off: its partition table or file system needs %s, and it lacks %s of that",
		     f->path, size_format(needed_bytes, needed),
		     size_format(needed_bytes - f->size_bytes, size));
}

/* If the file is a VMDK descriptor of one raw file beside it, that one takes its place. QEMU would open any path that a descriptor names. */
static bool flat_extent_open(struct image_file *f, const struct cli *cli, const char *source)
{
	char name[IMAGE_EXTENT_NAME_SIZE];
	struct stat st, given;
	uint8_t *head = mem_zalloc(IMAGE_HEAD_BYTES);
	raw_read(f, head, 0, u64_min(f->size_bytes, IMAGE_HEAD_BYTES));
	const uint64_t disk_bytes =
		f->size_bytes < IMAGE_HEAD_BYTES ? image_format_flat_extent(head, name) : 0;
	free(head);
	/* What was downloaded, piped or decompressed has no folder. */
	if (!disk_bytes || stat(source, &given) != 0 || fstat(f->fd, &st) != 0 || given.st_dev != st.st_dev ||
	    given.st_ino != st.st_ino)
		return false;
	if (cli->values[OPT_CHECKSUM])
		fail(EXIT_USAGE, "import that file, with its own checksum",
		     "--checksum would not cover the disk, which is in %s", terminal_line(name));
	const int folder_fd = directory_open(source, O_PATH | O_DIRECTORY);
	const int fd = openat(folder_fd, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
	if (fd < 0 || fstat(fd, &st) != 0 || !S_ISREG(st.st_mode))
		fail(EXIT_FAILED, "put that file, and not a link to it, into the same folder",
		     "cannot open %s, which has the disk of %s: %s", terminal_line(name), f->path,
		     fd < 0 && errno != ELOOP ? strerror(errno) : "it is not a regular file");
	if ((uint64_t)st.st_size < disk_bytes)
		fail_truncated(f->path);
	close(folder_fd);
	close(f->fd);
	f->fd = fd;
	f->size_bytes = disk_bytes;
	return true;
}

void image_file_open(struct image_file *f, const struct cli *cli, const char *source, const char *path,
		     const enum image_format *format)
{
	const bool is_said_raw = format && *format == IMAGE_RAW;
	const char *extension = strrchr(path, '.');
	const bool is_named_raw = !format && extension && strcasecmp(extension, ".raw") == 0;
	const int fd = image_source_open(cli, source, path, is_said_raw || is_named_raw);
	*f = (struct image_file){.path = path, .fd = fd, .server_messages_fd = -1};
	struct image_probe probe = file_probe(f, is_said_raw);
	/* A guest can make its disk begin like any image. */
	if (is_named_raw && probe.format != IMAGE_RAW)
		fail(EXIT_FAILED,
		     "to import its bytes as they are, add --image-format raw; to import the disk inside it, "
		     "give "
		     "its format or rename it",
		     "%s is named like a raw image, but looks like %s", path, probe.what);
	if (image_format_is_compressed(probe.format) && is_said_raw) {
		show_warning(
			cli,
			"%s looks compressed, and --image-format raw imports it without decompressing it.",
			path);
	} else if (image_format_is_compressed(probe.format)) {
		probe = (struct image_probe){IMAGE_PACKED, "compressed twice"};
	}
	f->format = is_said_raw ? IMAGE_RAW : probe.format;
	if (f->format == IMAGE_CONVERTIBLE && (!format || *format == IMAGE_VMDK) &&
	    flat_extent_open(f, cli, source)) {
		f->format = IMAGE_RAW;
		format = NULL;
	}
	if (f->format == IMAGE_PAGE)
		fail(EXIT_FAILED,
		     "download the image itself, which may need a login; or, to import its bytes as they "
		     "are, add --image-format raw",
		     "%s is %s, and no disk image", path, probe.what);
	if (f->format == IMAGE_CONVERTIBLE)
		fail(EXIT_FAILED,
		     "convert it first: qemu-img convert -O qcow2 FILE NEW.qcow2; or, to import its bytes as "
		     "they are, add --image-format raw",
		     "%s is %s, which cannot be imported", path, probe.what);
	if (f->format == IMAGE_PACKED)
		fail(EXIT_FAILED,
		     "unpack it first; or, to import its bytes as they are, add --image-format raw",
		     "%s is %s", path, probe.what);
	if (format && *format != f->format)
		fail(EXIT_FAILED, "leave out --image-format", "%s is not a %s image", path,
		     image_format_name(*format));
	if (f->format == IMAGE_QCOW2 && qcow2_is_cut_off(&(struct qcow2_file){f->size_bytes, raw_read, f}))
		fail_truncated(path);
	/* QEMU rounds the file's length up to a sector before it compares that with the blocks of a VHDX image. */
	if (f->format == IMAGE_VHDX && f->size_bytes % 512)
		fail_truncated(path);
	if (f->format != IMAGE_RAW)
		server_start(f, true);
	if (f->size_bytes == 0)
		fail(EXIT_FAILED, "", "%s is empty", path);
	shortness_check(cli, f);
}

/* qemu-img prints one extent on each line. They must cover the disk, so that a line which is not understood loses no data. */
static void mapped_runs(struct image_file *f, struct data_runs *out)
{
	const char *const args[] = {"qemu-img",	      "map", "-f", qemu_format(f), "--output=json",
				    CHILD_IMAGE_PATH, NULL};
	char line[512];
	const uint64_t file_bytes = (uint64_t)lseek(f->fd, 0, SEEK_END);
	uint64_t covered_bytes = 0, stored_at;
	int ends[2];
	FILE *map = pipe2(ends, O_CLOEXEC) == 0 ? fdopen(ends[0], "r") : NULL;
	if (!map)
		fail_errno("run", args[0]);
	pid_t pid = qemu_start(f, args, ends[1], -1);
	close(ends[1]);
	while (fgets(line, sizeof(line), map)) {
		const char *begin = strchr(line, '{'), *end = strrchr(line, '}');
		struct js *extent = begin && end > begin ? js_load(begin, (size_t)(end - begin) + 1) : NULL;
		uint64_t len_bytes = js_path_u64(extent, "length");
		/* QEMU would read zeroes there. */
		if ((f->format == IMAGE_VMDK || f->format == IMAGE_VHD || f->format == IMAGE_VDI) &&
		    js_u64(js_get(extent, "offset"), &stored_at) && stored_at + len_bytes > file_bytes)
			fail_truncated(f->path);
		if (js_path_u64(extent, "start") == covered_bytes) {
			if (len_bytes && !js_true(js_get(extent, "zero")))
				data_runs_add(out, covered_bytes, len_bytes);
			covered_bytes += len_bytes;
		}
		js_free(extent);
	}
	fclose(map);
	qemu_wait(f, pid, args[0], true);
	if (covered_bytes < f->size_bytes)
		fail(EXIT_FAILED, "", "cannot understand what 'qemu-img map' says about %s", f->path);
}

void image_file_runs(struct image_file *f, struct data_runs *out)
{
	*out = (struct data_runs){0};
	if (f->format != IMAGE_RAW) {
		mapped_runs(f, out);
		return;
	}
	for (uint64_t at = 0; at < f->size_bytes;) {
		off_t begin = lseek(f->fd, (off_t)at, SEEK_DATA);
		if (begin < 0 && errno == ENXIO)
			break;
		/* Where holes cannot be found, everything is read. */
		off_t hole = begin < 0 ? -1 : lseek(f->fd, begin, SEEK_HOLE);
		uint64_t first = begin < 0 ? at : u64_min((uint64_t)begin, f->size_bytes);
		at = hole <= begin ? f->size_bytes : u64_min((uint64_t)hole, f->size_bytes);
		data_runs_add(out, first, at - first);
	}
}

void image_file_read(struct image_file *f, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	uint64_t inside_bytes = u64_min(len_bytes, f->size_bytes - u64_min(offset_bytes, f->size_bytes));
	memset((uint8_t *)data + inside_bytes, 0, len_bytes - inside_bytes);
	if (f->format == IMAGE_RAW)
		raw_read(f, data, offset_bytes, inside_bytes);
	else if (inside_bytes)
		server_request(f, NBD_READ, data, offset_bytes, inside_bytes);
}

void image_file_close(struct image_file *f)
{
	server_stop(f);
	close(f->fd);
}

/* ---- writing ---- */

static char *partial_path; /* the name of the file being written, while it has a temporary one */

static void partial_remove(void)
{
	if (partial_path)
		unlink(partial_path);
}

static char *partial_path_new(const char *path)
{
	char id[UUID_TEXT_LEN + 1], *copy = mem_strdup(path);
	char *result = mem_printf("%s/oxbow-export-%.8s.partial", dirname(copy), new_id(id));
	free(copy);
	return result;
}

_Noreturn static void fail_exists(const char *path)
{
	fail(EXIT_FAILED, "choose another name, or add --force to replace it", "%s already exists", path);
}

void image_file_create(struct image_file *f, const char *path, enum image_format format, uint64_t size_bytes,
		       bool may_replace)
{
	char size[SIZE_TEXT_MAX + 8];
	struct stat st;
	*f = (struct image_file){.path = path,
				 .format = format,
				 .size_bytes = size_bytes,
				 .server_messages_fd = -1,
				 .may_replace = may_replace};
	bool exists = lstat(path, &st) == 0;
	if (!exists && (errno != ENOENT || !*path || path[strlen(path) - 1] == '/'))
		fail_errno("create", path);
	if (exists && !S_ISREG(st.st_mode))
		fail(EXIT_FAILED, "give the name of a new file", "%s is %s", path,
		     S_ISDIR(st.st_mode)   ? "a directory"
		     : S_ISLNK(st.st_mode) ? "a symbolic link"
					   : "not a regular file");
	if (exists && !may_replace)
		fail_exists(path);

	/* A file without a name leaves nothing behind, even after kill -9. Some file systems, such as NFS, have none. */
	atexit(partial_remove);
	f->fd = directory_open(path, O_TMPFILE | O_RDWR);
	if (f->fd < 0 && (errno == EOPNOTSUPP || errno == EISDIR)) {
		partial_path = partial_path_new(path);
		f->fd = open(partial_path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	}
	if (f->fd < 0)
		fail_errno("create", path);
	if (format == IMAGE_RAW) {
		if (ftruncate(f->fd, (off_t)size_bytes) != 0)
			fail(EXIT_FAILED,
			     errno == EFBIG ? "use the qcow2 format, or another file system" : "",
			     "cannot create %s with a size of %s: %s", path, size_format(size_bytes, size),
			     strerror(errno));
		return;
	}
	snprintf(size, sizeof(size), "%llu", (unsigned long long)size_bytes);
	const char *const args[] = {"qemu-img", "create", "-q", "-f", "qcow2", CHILD_IMAGE_PATH, size, NULL};
	qemu_wait(f, qemu_start(f, args, -1, -1), args[0], true);
	server_start(f, false);
}

void image_file_write(struct image_file *f, const void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	const uint8_t *bytes = data;
	assert(u64_is_aligned(len_bytes, HOLE_MIN_BYTES));
	for (uint64_t at = 0; at < len_bytes;) {
		uint64_t end = at;
		while (end < len_bytes && !bytes_are_zero(bytes + end, HOLE_MIN_BYTES))
			end += HOLE_MIN_BYTES;
		if (end > at && f->format == IMAGE_QCOW2)
			server_request(f, NBD_WRITE, (void *)(bytes + at), offset_bytes + at, end - at);
		while (at < end && f->format == IMAGE_RAW) {
			ssize_t written = pwrite(f->fd, bytes + at, end - at, (off_t)(offset_bytes + at));
			if (written < 0)
				fail_errno("write", f->path);
			at += (uint64_t)written;
		}
		at = end + HOLE_MIN_BYTES;
	}
	/* The disk then works meanwhile, and not only at the end. That fsync reports any error. */
	if (f->format == IMAGE_RAW)
		(void)sync_file_range(f->fd, (off_t)offset_bytes, (off_t)len_bytes, SYNC_FILE_RANGE_WRITE);
}

/* As rename(), but it fails with EEXIST instead of replacing a file. File systems support one way or the other. */
static int rename_exclusive(const char *from, const char *to)
{
	if (renameat2(AT_FDCWD, from, AT_FDCWD, to, RENAME_NOREPLACE) == 0)
		return 0;
	return errno == EINVAL && link(from, to) == 0 ? unlink(from) : -1;
}

void image_file_commit(struct image_file *f)
{
	char unnamed[40];
	if (f->format == IMAGE_QCOW2)
		server_request(f, NBD_FLUSH, NULL, 0, 0);
	server_stop(f);
	if (fsync(f->fd) != 0)
		fail_errno("write", f->path);
	if (!partial_path) {
		partial_path = partial_path_new(f->path);
		snprintf(unnamed, sizeof(unnamed), "/proc/self/fd/%d", f->fd);
		if (linkat(AT_FDCWD, unnamed, AT_FDCWD, partial_path, AT_SYMLINK_FOLLOW) != 0)
			fail_errno("create", f->path);
	}
	if (close(f->fd) != 0)
		fail_errno("write", f->path);
	if ((f->may_replace ? rename(partial_path, f->path) : rename_exclusive(partial_path, f->path)) != 0) {
		if (errno == EEXIST)
			fail_exists(f->path);
		fail_errno("create", f->path);
	}
	free(partial_path);
	partial_path = NULL;
	int directory = directory_open(f->path, O_RDONLY | O_DIRECTORY);
	if (directory < 0) /* it may be writable without being readable */
		return;
	if (fsync(directory) != 0 && errno != EINVAL)
		fail_errno("write", f->path);
	close(directory);
}
