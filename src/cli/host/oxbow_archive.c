/* oxbow_archive.c: see oxbow_archive.h. The tar is written here (POSIX ustar: a header of 512 bytes a file), and gzip, which every Debian has, packs it. */
#include "oxbow_archive.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define BLOCK 512

struct archive {
	const char *path, *top;
	FILE *packer;
	pid_t pid;
	time_t now;
};

struct ustar {
	char name[100], mode[8], uid[8], gid[8], size[12], mtime[12], checksum[8], type, linkname[100],
		magic[6], version[2], uname[32], gname[32], major[8], minor[8], prefix[155], padding[12];
};
static_assert(sizeof(struct ustar) == BLOCK, "a header is one block");

static _Noreturn void archive_fail(const struct archive *a, const char *what)
{
	int os_errno = errno;
	if (strcmp(a->path, "-") != 0)
		unlink(a->path);
	fail(EXIT_FAILED, "", "%s: %s: %s", a->path, what, strerror(os_errno));
}

/* gzip between us and the file. */
static void packer_start(struct archive *a, int file)
{
	int ends[2];
	if (pipe2(ends, O_CLOEXEC) != 0)
		archive_fail(a, "cannot create a pipe");
	a->pid = fork();
	if (a->pid < 0)
		archive_fail(a, "cannot start gzip");
	if (a->pid == 0) {
		dup2(ends[0], STDIN_FILENO);
		dup2(file, STDOUT_FILENO);
		execlp("gzip", "gzip", "-c", (char *)NULL);
		fprintf(stderr, "oxbow: gzip is not installed\n");
		_exit(127);
	}
	close(ends[0]);
	a->packer = fdopen(ends[1], "w");
	if (!a->packer)
		archive_fail(a, "cannot create a pipe");
}

struct archive *archive_new(const char *path, const char *top)
{
	struct archive *a = mem_zalloc(sizeof(*a));
	bool is_file = strcmp(path, "-") != 0;
	*a = (struct archive){.path = path, .top = top, .now = time(NULL)};
	int file = is_file ? open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600) : STDOUT_FILENO;
	if (file < 0)
		fail(EXIT_FAILED, errno == EEXIST ? "choose another file name" : "", "%s: %s", path,
		     strerror(errno));
	signal(SIGPIPE, SIG_IGN); /* a packer that dies is an error of write */
	packer_start(a, file);
	if (is_file)
		close(file);
	return a;
}

static void header_fill(const struct archive *a, const char *name, size_t len_bytes, struct ustar *h)
{
	unsigned sum = 0;
	*h = (struct ustar){
		.type = '0', .magic = "ustar", .version = {'0', '0'}, .uname = "root", .gname = "root"};
	int used = snprintf(h->name, sizeof(h->name), "%s/%s", a->top, name);
	assert(used > 0 && (size_t)used < sizeof(h->name));
	snprintf(h->mode, sizeof(h->mode), "%07o", 0600);
	snprintf(h->uid, sizeof(h->uid), "%07o", 0);
	snprintf(h->gid, sizeof(h->gid), "%07o", 0);
	snprintf(h->size, sizeof(h->size), "%011llo", (unsigned long long)len_bytes);
	snprintf(h->mtime, sizeof(h->mtime), "%011llo", (unsigned long long)a->now);
	memset(h->checksum, ' ', sizeof(h->checksum));
	for (size_t i = 0; i < sizeof(*h); i++)
		sum += ((const unsigned char *)h)[i];
	snprintf(h->checksum, sizeof(h->checksum), "%06o", sum & 0777777);
}

static void put(struct archive *a, const void *data, size_t len_bytes)
{
	if (fwrite(data, 1, len_bytes, a->packer) != len_bytes)
		archive_fail(a, "cannot write");
}

void archive_add(struct archive *a, const char *name, const char *data, size_t len_bytes)
{
	static const char zeroes[BLOCK];
	struct ustar h;
	header_fill(a, name, len_bytes, &h);
	put(a, &h, sizeof(h));
	put(a, data, len_bytes);
	put(a, zeroes, (BLOCK - len_bytes % BLOCK) % BLOCK);
}

uint64_t archive_end(struct archive *a)
{
	static const char zeroes[2 * BLOCK];
	struct stat st = {0};
	int status = 0;
	put(a, zeroes, sizeof(zeroes));
	if (fclose(a->packer) != 0)
		archive_fail(a, "cannot write");
	if (waitpid(a->pid, &status, 0) != a->pid || status != 0) {
		errno = EIO;
		archive_fail(a, "gzip failed");
	}
	if (strcmp(a->path, "-") != 0 && stat(a->path, &st) != 0)
		archive_fail(a, "the file has disappeared");
	free(a);
	return (uint64_t)st.st_size;
}
