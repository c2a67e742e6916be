/*
 * folder.c: a folder, local or on NFS, as an object store.
 *
 * An object is written under a name in .tmp/, synced, and then renamed or linked into place. Names that begin with '.' are never listed. Folders are
 * never removed, since a writer elsewhere may be about to use one. Each request opens the root anew and works relative to it, so that it follows a
 * remount, and so that the folder found mounted is the one written to.
 */
#include "host/objects/folder.h"

#include "base/text.h"
#include "host/objects/blocking.h"

#include <ctype.h>
#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <mntent.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define PIECE_BYTES	 (256 * KiB)
#define TEMPORARY_FOLDER ".tmp"
#define TEMPORARY_KEEP_S (24L * 3600) /* then a file there is a dead writer's */
#define FOLDER_NAMES_MAX (4UL << 20)

struct folder {
	struct objects store;
	struct blocking_pool *pool;
	bool is_new, has_swept;
};

struct folder_task {
	struct blocking_task task;
	struct objects_request request; /* a copy, whose key and listing are the task's own */
	char root[OBJECTS_URL_MAX], key[OBJECTS_KEY_MAX];
	char temporary[sizeof(TEMPORARY_FOLDER "/") + 32];
	bool is_new, should_sweep;
	int root_fd, result;
	uint8_t *whole; /* the result of a whole GET */
	struct objects_listing page;
	char *after;
};

static int os_fail(struct folder_task *t, int os_errno)
{
	struct objects_why *cause = &t->request.cause;
	const char *text = strerrordesc_np(os_errno) ? strerrordesc_np(os_errno) : "Unknown error";
	switch (os_errno) {
	case EACCES:
	case EPERM:
		return objects_fail(cause, OXE_PERM,
				    "%s for user id %u. On NFS, check the export's root_squash setting", text,
				    geteuid());
	case EROFS:
		return objects_fail(cause, OXE_PERM, "the folder is mounted read-only");
	case ENOSPC:
	case EDQUOT:
		return objects_fail(cause, OXE_NOSPC, "%s", text);
	case ESTALE:
	case ETIMEDOUT:
	case ENOTCONN:
	case EHOSTDOWN:
	case EMFILE:
	case ENFILE:
		return objects_fail(cause, OXE_NOTREADY, "%s", text);
	default:
		return objects_fail(cause, OXE_IO, "%s", text);
	}
}

/* False if nobody waits for the task any more. */
static bool step(struct folder_task *t)
{
	if (!blocking_enter(&t->task))
		return false;
	blocking_leave(&t->task);
	return true;
}

static DIR *dir_open(int at_fd, const char *path)
{
	int fd = openat(at_fd, path[0] ? path : ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	DIR *dir = fd < 0 ? NULL : fdopendir(fd);
	if (fd >= 0 && !dir)
		close(fd);
	return dir;
}

/* The next name that may be a key's. NULL at the end, and then errno is 0 unless reading failed. */
static struct dirent *dir_next(DIR *dir)
{
	for (;;) {
		errno = 0;
		struct dirent *entry = readdir(dir);
		if (!entry || (entry->d_name[0] != '.' && strcmp(entry->d_name, "lost+found") != 0))
			return entry;
	}
}

static int mount_check(struct folder_task *t)
{
	if (t->is_new)
		return 0;
	DIR *dir = dir_open(t->root_fd, "");
	if (!dir)
		return os_fail(t, errno);
	bool is_empty = !dir_next(dir);
	int os_errno = errno;
	closedir(dir);
	if (!is_empty)
		return 0;
	return os_errno ? os_fail(t, os_errno)
			: objects_fail(&t->request.cause, OXE_NOTREADY,
				       "the folder %s is empty. Is its file system mounted on this machine?",
				       t->root);
}

/* errno's value, or 0. Some network file systems cannot sync a folder, and need not. */
static int dir_sync(int at_fd, const char *path)
{
	int fd = openat(at_fd, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0)
		return errno;
	int os_errno = fsync(fd) == 0 || errno == EINVAL ? 0 : errno;
	close(fd);
	return os_errno;
}

/* Makes the folders above `path`, if asked, and syncs each: one that exists may be another writer's, and not durable yet. */
static int parents_walk(int at_fd, char *path, bool should_make)
{
	int os_errno = should_make || path[0] == '/' ? 0 : dir_sync(at_fd, ".");
	for (char *slash = path; !os_errno && (slash = strchr(slash + 1, '/'));) {
		*slash = 0;
		if (!should_make)
			os_errno = dir_sync(at_fd, path);
		else if (faccessat(at_fd, path, F_OK, 0) != 0 && mkdirat(at_fd, path, 0770) != 0 &&
			 errno != EEXIST)
			os_errno = errno;
		*slash = '/';
	}
	return os_errno;
}

/* The deepest mount point in a table such as /etc/fstab that `path` is in; "" if there is none. False: the table cannot be read. */
static bool mount_point_find(const char *table, const char *path, char out[OBJECTS_URL_MAX])
{
	char line[PATH_MAX];
	struct mntent entry;
	FILE *file = setmntent(table, "re");
	*out = '\0';
	if (!file)
		return false;
	while (getmntent_r(file, &entry, line, sizeof(line))) {
		size_t len = strlen(entry.mnt_dir);
		while (len && entry.mnt_dir[len - 1] == '/')
			len--;
		if (len > strlen(out) && strncmp(path, entry.mnt_dir, len) == 0 &&
		    (!path[len] || path[len] == '/'))
			snprintf(out, OBJECTS_URL_MAX, "%.*s", (int)len, path);
	}
	endmntent(file);
	return true;
}

/* Replaces `out` with a deeper mount point above `path`, if one has a mount unit. systemd names such a unit after its path. */
static void mount_unit_find(const char *path, char out[OBJECTS_URL_MAX])
{
	struct text unit = {0};
	text_add(&unit, "/etc/systemd/system/");
	for (size_t len = 2; len <= strlen(path); len++) {
		const unsigned char c = (unsigned char)path[len - 1];
		if (isalnum(c) || strchr("/:_", c) || (c == '.' && len > 2))
			text_printf(&unit, "%c", c == '/' ? '-' : c);
		else
			text_printf(&unit, "\\x%02x", c);
		if (len <= strlen(out) || (path[len] && path[len] != '/'))
			continue;
		struct stat status;
		char *file = mem_printf("%s.mount", text_get(&unit));
		if (stat(file, &status) == 0 && status.st_size > 0) /* else it is masked */
			snprintf(out, OBJECTS_URL_MAX, "%.*s", (int)len, path);
		free(file);
	}
	text_free(&unit);
}

/* The folder's content cannot show that its mount is missing: a new target is empty, and an old one may have a copy under the mount point. */
static int configured_mount_check(struct folder_task *t)
{
	char wanted[OBJECTS_URL_MAX], mounted[OBJECTS_URL_MAX];
	mount_point_find("/etc/fstab", t->root, wanted);
	const size_t fstab_len = strlen(wanted);
	mount_unit_find(t->root, wanted);
	char *real = *wanted ? realpath(wanted, NULL) : NULL;
	const bool is_unmounted =
		real ? mount_point_find("/proc/self/mounts", real, mounted) && strcmp(mounted, real) != 0
		     : *wanted && errno == ENOENT;
	free(real);
	if (!is_unmounted)
		return 0;
	return objects_fail(&t->request.cause, t->is_new ? OXE_INVAL : OXE_NOTREADY,
			    "%s %s, but is not mounted on this machine. Mount it first", wanted,
			    strlen(wanted) == fstab_len ? "is in /etc/fstab" : "has a systemd mount unit");
}

static int root_open(struct folder_task *t)
{
	bool is_write = t->request.op == OBJECTS_PUT || t->request.op == OBJECTS_CREATE;
	const int err = is_write ? configured_mount_check(t) : 0;
	if (err)
		return err;
	t->root_fd = open(t->root, O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (t->root_fd < 0 && errno == ENOENT && t->is_new) {
		if (!is_write)
			return OXE_NOENT;
		char path[OBJECTS_URL_MAX + 1];
		snprintf(path, sizeof(path), "%s/", t->root);
		/* A missing parent is a typing mistake, or a share that is not mounted. */
		int os_errno = mkdir(t->root, 0770) == 0 || errno == EEXIST ? 0 : errno;
		if (os_errno == ENOENT)
			return objects_fail(
				&t->request.cause, OXE_INVAL,
				"the folder above %s does not exist. Check the path, and that its "
				"file system is mounted on this machine",
				t->root);
		if (os_errno)
			return os_fail(t, os_errno);
		parents_walk(AT_FDCWD, path, false); /* a folder far above may be unreadable */
		t->root_fd = open(t->root, O_PATH | O_DIRECTORY | O_CLOEXEC);
	}
	if (t->root_fd >= 0)
		return 0;
	if (errno == ENOENT)
		return objects_fail(
			&t->request.cause, OXE_NOTREADY,
			"the folder %s does not exist. Is its file system mounted on this machine?", t->root);
	if (errno == ENOTDIR)
		return objects_fail(&t->request.cause, OXE_INVAL, "%s is not a folder", t->root);
	return os_fail(t, errno);
}

/* ---- reading ---- */

static int file_read(struct folder_task *t, int fd)
{
	struct objects_request *r = &t->request;
	struct stat status;
	if (fstat(fd, &status) != 0)
		return os_fail(t, errno);
	if (S_ISDIR(status.st_mode))
		return OXE_NOENT;
	r->size_bytes = (uint64_t)status.st_size;
	if (r->op == OBJECTS_STAT)
		return 0;
	size_t len_bytes = r->buffer ? r->len_bytes : r->size_bytes;
	if (len_bytes > r->len_bytes)
		return OXE_TOOBIG;
	uint8_t *memory = mem_try_realloc(NULL, r->buffer ? u64_min(len_bytes, PIECE_BYTES) : len_bytes + 1);
	if (!memory)
		return OXE_NOMEM;

	int err = 0;
	for (size_t done = 0; !err && done < len_bytes;) {
		ssize_t got = pread(fd, r->buffer ? memory : memory + done,
				    u64_min(len_bytes - done, PIECE_BYTES), (off_t)(r->offset_bytes + done));
		if (got < 0) {
			err = os_fail(t, errno);
		} else if (got == 0) {
			err = r->buffer ? OXE_RANGE
					: objects_fail(&r->cause, OXE_IO, "it shrank while it was read");
		} else if (!blocking_enter(&t->task)) {
			err = OXE_CANCELLED;
		} else {
			if (r->buffer)
				memcpy((uint8_t *)r->buffer + done, memory, (size_t)got);
			blocking_leave(&t->task);
			done += (size_t)got;
		}
	}
	if (err || r->buffer) {
		free(memory);
		return err;
	}
	memory[len_bytes] = 0;
	t->whole = memory;
	return 0;
}

static int object_read(struct folder_task *t)
{
	int fd = openat(t->root_fd, t->key, O_RDONLY | O_CLOEXEC);
	if (fd < 0 && errno != ENOENT && errno != ENOTDIR)
		return os_fail(t, errno);
	if (fd < 0) {
		int err = mount_check(t);
		return err ? err : OXE_NOENT;
	}
	int err = file_read(t, fd);
	close(fd);
	return err;
}

/* ---- writing ---- */

/* Ages are measured against the file just made, so both times are the file server's. */
static void temporaries_sweep(struct folder_task *t, int fresh_fd)
{
	struct stat fresh, status;
	DIR *dir = fstat(fresh_fd, &fresh) == 0 ? dir_open(t->root_fd, TEMPORARY_FOLDER) : NULL;
	if (!dir)
		return;
	for (struct dirent *entry; (entry = dir_next(dir)) && step(t);) {
		bool is_ours = strlen(entry->d_name) == 32 && strspn(entry->d_name, "0123456789abcdef") == 32;
		if (is_ours && fstatat(dirfd(dir), entry->d_name, &status, 0) == 0 &&
		    status.st_mtime < fresh.st_mtime - TEMPORARY_KEEP_S)
			unlinkat(dirfd(dir), entry->d_name, 0);
	}
	closedir(dir);
}

static int file_write(struct folder_task *t, int fd)
{
	const struct objects_request *r = &t->request;
	uint8_t *piece = mem_alloc(u64_min(r->len_bytes + 1, PIECE_BYTES));
	int err = 0;
	for (size_t done = 0; !err && done < r->len_bytes;) {
		size_t len_bytes = u64_min(r->len_bytes - done, PIECE_BYTES);
		if (!blocking_enter(&t->task)) {
			err = OXE_CANCELLED;
			break;
		}
		memcpy(piece, (const uint8_t *)r->body + done, len_bytes);
		blocking_leave(&t->task);
		ssize_t written = write(fd, piece, len_bytes);
		if (written < 0)
			err = os_fail(t, errno);
		else
			done += (size_t)written;
	}
	free(piece);
	if (!err && fsync(fd) != 0)
		return os_fail(t, errno);
	/* Backups are seldom read again, and should not push others out of the page cache. */
	if (r->len_bytes > PIECE_BYTES)
		posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
	return err;
}

static int temporary_link(struct folder_task *t)
{
	if (linkat(t->root_fd, t->temporary, t->root_fd, t->key, 0) == 0)
		return 0;
	int os_errno = errno;
	/* NFS repeats a request whose reply was lost, and the repeat fails on what the first one made. */
	struct statx own;
	if (statx(t->root_fd, t->temporary, AT_STATX_FORCE_SYNC, STATX_NLINK, &own) != 0) {
		os_fail(t, errno);
		return OXE_INDOUBT;
	}
	if (own.stx_nlink > 1)
		return 0;
	if (os_errno == EEXIST)
		return OXE_EXISTS;
	/* Without hard links (exFAT, SMB), a rename may still refuse to replace. */
	if (os_errno == EPERM || os_errno == EOPNOTSUPP || os_errno == ENOSYS) {
		if (renameat2(t->root_fd, t->temporary, t->root_fd, t->key, RENAME_NOREPLACE) == 0)
			return 0;
		os_errno = errno;
		if (os_errno == EEXIST)
			return OXE_EXISTS;
		if (os_errno == EINVAL || os_errno == ENOSYS)
			return objects_fail(&t->request.cause, OXE_UNSUPPORTED,
					    "the folder's file system has no hard links");
	}
	int err = os_fail(t, os_errno);
	return err == OXE_PERM || err == OXE_NOSPC ? err : OXE_INDOUBT;
}

static int object_write(struct folder_task *t)
{
	int err = mount_check(t);
	if (err)
		return err;
	int os_errno = parents_walk(t->root_fd, t->temporary, true);
	if (os_errno)
		return os_fail(t, os_errno);
	int fd = openat(t->root_fd, t->temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0660);
	if (fd < 0)
		return os_fail(t, errno);
	if (t->should_sweep)
		temporaries_sweep(t, fd);
	err = file_write(t, fd);
	if (close(fd) != 0 && !err)
		err = os_fail(t, errno);
	if (!err && (os_errno = parents_walk(t->root_fd, t->key, true)))
		err = os_fail(t, os_errno);
	if (!err && !step(t))
		err = OXE_CANCELLED;

	if (!err && t->request.op == OBJECTS_CREATE)
		err = temporary_link(t);
	else if (!err && renameat(t->root_fd, t->temporary, t->root_fd, t->key) != 0)
		err = os_fail(t, errno);
	unlinkat(t->root_fd, t->temporary, 0);
	/* The loser of a create acts on the winner's object, so it too must know that to be durable. */
	if ((!err || err == OXE_EXISTS) && (os_errno = parents_walk(t->root_fd, t->key, false))) {
		int sync_err = os_fail(t, os_errno);
		return !err && t->request.op == OBJECTS_CREATE ? OXE_INDOUBT : sync_err;
	}
	return err;
}

static int object_delete(struct folder_task *t)
{
	if (unlinkat(t->root_fd, t->key, 0) != 0)
		return errno == ENOENT || errno == ENOTDIR || errno == EISDIR ? mount_check(t)
									      : os_fail(t, errno);
	char *slash = strrchr(t->key, '/');
	if (slash)
		*slash = 0;
	int os_errno = dir_sync(t->root_fd, slash ? t->key : ".");
	/* Restore points have a folder for each hour, and empty ones would slow every listing down. Another deletion may have removed it. */
	if (strstr(t->key, "/points/") && (!os_errno || os_errno == ENOENT)) {
		unlinkat(t->root_fd, t->key, AT_REMOVEDIR);
		return 0;
	}
	return os_errno ? os_fail(t, os_errno) : 0;
}

/* ---- listing ---- */

static int entry_compare(const void *a, const void *b)
{
	return strcmp(((const struct objects_entry *)a)->key, ((const struct objects_entry *)b)->key);
}

/* The keys directly in a folder, sorted, with '/' after those of folders. */
static int names_read(struct folder_task *t, const char *prefix, struct objects_listing *names)
{
	DIR *dir = dir_open(t->root_fd, prefix);
	if (!dir)
		return errno == ENOENT || errno == ENOTDIR ? 0 : os_fail(t, errno);
	int err = 0;
	for (struct dirent *entry; !err && (entry = dir_next(dir));) {
		struct stat status;
		bool is_folder = entry->d_type == DT_DIR;
		if ((entry->d_type == DT_UNKNOWN || entry->d_type == DT_LNK) &&
		    fstatat(dirfd(dir), entry->d_name, &status, 0) == 0)
			is_folder = S_ISDIR(status.st_mode);
		if (strlen(prefix) + strlen(entry->d_name) + 1 < OBJECTS_KEY_MAX)
			objects_listing_add(names, (struct objects_entry){
							   .key = mem_printf("%s%s%s", prefix, entry->d_name,
									     is_folder ? "/" : "")});
		if (names->count > FOLDER_NAMES_MAX)
			err = objects_fail(&t->request.cause, OXE_TOOBIG, "a folder has more than %lu files",
					   FOLDER_NAMES_MAX);
		else if (!step(t))
			err = OXE_CANCELLED;
	}
	if (!err && errno)
		err = os_fail(t, errno);
	closedir(dir);
	if (names->count > 0)
		qsort(names->entries, names->count, sizeof(names->entries[0]), entry_compare);
	return err;
}

/* Recursion is bounded by the length of a key. */
static int page_fill(struct folder_task *t, const char *prefix) /* NOLINT(misc-no-recursion) */
{
	struct objects_listing names = {0}, *page = &t->page;
	int err = names_read(t, prefix, &names);
	for (size_t i = 0; !err && page->is_complete && i < names.count; i++) {
		const char *key = names.entries[i].key;
		size_t length = strlen(key);
		bool is_folder = key[length - 1] == '/';
		if (is_folder && !page->is_delimited) {
			if (strncmp(key, t->after, length) >= 0)
				err = page_fill(t, key);
			continue;
		}
		if (strcmp(key, t->after) <= 0)
			continue;
		struct stat status = {0};
		if (page->count == t->request.page_max)
			page->is_complete = false;
		else if (!step(t))
			err = OXE_CANCELLED;
		else if (!is_folder && fstatat(t->root_fd, key, &status, 0) != 0)
			err = errno == ENOENT ? 0 : os_fail(t, errno);
		else
			objects_listing_add(
				page, (struct objects_entry){.key = mem_strdup(key),
							     .size_bytes = (uint64_t)status.st_size,
							     .modified_wall_ns =
								     (uint64_t)status.st_mtime * NS_PER_S});
	}
	objects_listing_free(&names);
	return err;
}

static int objects_enumerate(struct folder_task *t)
{
	int err = page_fill(t, t->key);
	return err || t->page.count > 0 ? err : mount_check(t);
}

/* ---- requests ---- */

static void task_run(struct blocking_task *task)
{
	struct folder_task *t = container_of(task, struct folder_task, task);
	enum objects_op op = t->request.op;
	t->result = root_open(t);
	if (t->result) {
		if (t->result == OXE_NOENT && (op == OBJECTS_LIST || op == OBJECTS_DELETE))
			t->result = 0;
		return;
	}
	t->result = op == OBJECTS_GET || op == OBJECTS_STAT ? object_read(t)
		    : op == OBJECTS_LIST		    ? objects_enumerate(t)
		    : op == OBJECTS_DELETE		    ? object_delete(t)
							    : object_write(t);
	close(t->root_fd);
}

static void task_free(struct blocking_task *task)
{
	struct folder_task *t = container_of(task, struct folder_task, task);
	objects_listing_free(&t->page);
	free(t->after);
	free(t->whole);
	free(t);
}

static int folder_request(struct objects *store, struct objects_request *r)
{
	struct folder *folder = container_of(store, struct folder, store);
	struct folder_task *t = mem_alloc(sizeof(*t));
	*t = (struct folder_task){
		.task = {.run = task_run, .discard = task_free}, .request = *r, .is_new = folder->is_new};
	snprintf(t->root, sizeof(t->root), "%s", store->url.path);
	snprintf(t->key, sizeof(t->key), "%s", r->key);
	t->request.key = t->key;
	t->request.listing = NULL;
	if (r->op == OBJECTS_LIST) {
		const struct objects_listing *listing = r->listing;
		t->after = mem_strdup(listing->cursor  ? listing->cursor
				      : listing->after ? listing->after
						       : "");
		t->page =
			(struct objects_listing){.is_delimited = listing->is_delimited, .is_complete = true};
	} else if (r->op == OBJECTS_PUT || r->op == OBJECTS_CREATE) {
		snprintf(t->temporary, sizeof(t->temporary), TEMPORARY_FOLDER "/%016llx%016llx",
			 (unsigned long long)rt_random_u64(store->rt),
			 (unsigned long long)rt_random_u64(store->rt));
		t->should_sweep = !folder->has_swept;
		folder->has_swept = true;
	}

	objects_count(store, r->op);
	uint64_t stall_ns = objects_silence_ns(store, r->op, store->patience_ns);
	int err = blocking_run(folder->pool, store, &t->task, stall_ns);
	if (err == OXE_TIMEOUT)
		return objects_fail(&r->cause, r->op == OBJECTS_CREATE ? OXE_INDOUBT : OXE_NOTREADY,
				    "the folder has not responded for %.3g s. Is its file server down?",
				    (double)stall_ns / NS_PER_S);
	if (err)
		return err;

	err = t->result;
	r->cause = t->request.cause;
	r->size_bytes = t->request.size_bytes;
	if (t->whole) {
		r->buffer = t->whole;
		t->whole = NULL;
	}
	if (!err && r->op == OBJECTS_LIST) {
		for (size_t i = 0; i < t->page.count; i++)
			objects_listing_add(r->listing, t->page.entries[i]);
		if (t->page.count > 0) {
			free(r->listing->cursor);
			r->listing->cursor = mem_strdup(t->page.entries[t->page.count - 1].key);
		}
		r->listing->is_complete = t->page.is_complete;
		t->page.count = 0;
	}
	task_free(&t->task);
	return err;
}

static void folder_close(struct objects *store)
{
	struct folder *folder = container_of(store, struct folder, store);
	blocking_pool_put(folder->pool);
	free(folder);
}

int folder_open(struct rt *rt, const struct objects_location *location, struct objects **out,
		struct objects_why *why)
{
	static const struct objects_ops ops = {.request = folder_request, .close = folder_close};
	struct folder *folder = mem_zalloc(sizeof(*folder));
	int err = objects_init(&folder->store, &ops, rt, location, why);
	if (err) {
		free(folder);
		return err;
	}
	folder->is_new = location->is_new;
	folder->pool = blocking_pool_get(folder->store.url.canonical);
	*out = &folder->store;
	return 0;
}
