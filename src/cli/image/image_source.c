/* image_source.c: see image_source.h. */
#include "image_source.h"

#include "base/bytes.h"
#include "cli/oxbow_verbs.h"
#include "image_format.h"

#include <curl/curl.h>
#include <fcntl.h>
#include <openssl/evp.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <strings.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <unistd.h>

#define BUFFER_BYTES (64 * KiB)
#define STALL_S	     60L
#define DECOMPRESSOR_BYTES                                                                                   \
	(256 * MiB)	       /* for any image: the presets of xz need up to 65 MiB, and zstd's 128 MiB */
#define DECOMPRESSOR_RATIO 64u /* to the compressed size, up to a quarter of the host's memory */

/* ---- the temporary file ---- */

struct spool {
	const char *name, *directory;
	int fd;
	uint64_t size_bytes;
	uint64_t disk_bytes; /* of --size, or 0 */
	uint64_t max_bytes;  /* that follow from it; UINT64_MAX until the head tells the format */
	uint8_t head[IMAGE_HEAD_BYTES];
	pid_t decompressor; /* that fills it, or 0 */
	uint64_t decompressor_max_bytes;
};

_Noreturn static void spool_fail(const struct spool *s, int error)
{
	fail(EXIT_FAILED, "set TMPDIR to a directory that has space for the image",
	     "cannot write a temporary file in %s: %s", s->directory, strerror(error));
}

static struct spool spool_new(const struct cli *cli, const char *name, bool is_raw)
{
	const char *chosen = getenv("TMPDIR");
	struct spool s = {.name = name, .directory = chosen && *chosen ? chosen : "/var/tmp"};
	const struct quantity_form form = {QUANTITY_SIZE, 0, INT64_MAX};
	if (cli->values[OPT_SIZE])
		s.disk_bytes =
			u64_align_up(quantity_value(NULL, cli->values[OPT_SIZE], "--size", form), 4 * KiB);
	s.max_bytes = is_raw && s.disk_bytes ? s.disk_bytes : UINT64_MAX;
	char *path = mem_printf("%s/oxbow-import-XXXXXX", s.directory);
	s.fd = mkostemp(path, O_CLOEXEC);
	if (s.fd < 0 || unlink(path) != 0)
		spool_fail(&s, errno);
	free(path);
	return s;
}

static void spool_length_check(const struct spool *s, uint64_t len_bytes)
{
	if (len_bytes > s->max_bytes)
		fail(EXIT_USAGE, "leave out --size, or give a larger one", "%s holds more than --size",
		     s->name);
}

/* A small download can expand without end, and a daemon may share the file system. So 5 % of that, up to 1 GiB, stay free. */
static void spool_add(struct spool *s, const char *data, size_t len_bytes)
{
	struct statvfs fs;
	if (s->disk_bytes && s->max_bytes == UINT64_MAX) {
		memcpy(s->head + s->size_bytes, data, u64_min(len_bytes, sizeof(s->head) - s->size_bytes));
		if (s->size_bytes + len_bytes >= sizeof(s->head))
			s->max_bytes = image_format_file_max_bytes(s->head, s->disk_bytes);
	}
	spool_length_check(s, s->size_bytes + len_bytes);
	for (size_t done = bytes_are_zero(data, len_bytes) ? len_bytes : 0; done < len_bytes;) {
		if (fstatvfs(s->fd, &fs) == 0 && fs.f_bavail < fs.f_blocks / 20 &&
		    fs.f_bavail * fs.f_frsize < GiB)
			spool_fail(s, ENOSPC);
		ssize_t written = pwrite(s->fd, data + done, len_bytes - done, (off_t)(s->size_bytes + done));
		if (written < 0)
			spool_fail(s, errno);
		done += (size_t)written;
	}
	s->size_bytes += len_bytes;
}

static int spool_finish(const struct spool *s)
{
	if (ftruncate(s->fd, (off_t)s->size_bytes) != 0)
		spool_fail(s, errno);
	return s->fd;
}

/* A small image can name a huge window and not use it, so this goes by the memory that is used. That grows no faster than the output. */
static void decompressor_check(const struct spool *s)
{
	char *path = mem_printf("/proc/%d/statm", (int)s->decompressor), line[128] = "";
	const int fd = open(path, O_RDONLY | O_CLOEXEC);
	const char *resident = fd >= 0 && read(fd, line, sizeof(line) - 1) > 0 ? strchr(line, ' ') : NULL;
	if (fd >= 0)
		close(fd);
	free(path);
	if (!resident || strtoull(resident, NULL, 10) * (uint64_t)getpagesize() <= s->decompressor_max_bytes)
		return;
	kill(s->decompressor, SIGKILL);
	fail(EXIT_FAILED,
	     "if this host has the memory, decompress it yourself, as in: zstd -dc --long=31 FILE | oxbow "
	     "volume import - NAME",
	     "decompressing %s takes more than %llu MiB of memory", s->name,
	     (unsigned long long)(s->decompressor_max_bytes / MiB));
}

/* Closes `fd`. */
static int spool_from_stream(struct spool *s, int fd)
{
	static char buffer[BUFFER_BYTES];
	for (ssize_t got; (got = read(fd, buffer, sizeof(buffer))) != 0;) {
		if (got < 0)
			fail(EXIT_FAILED, "", "cannot read %s: %s", s->name, strerror(errno));
		spool_add(s, buffer, (size_t)got);
		if (s->decompressor && s->size_bytes % MiB < (uint64_t)got)
			decompressor_check(s);
	}
	close(fd);
	return spool_finish(s);
}

/* ---- URLs ---- */

struct download {
	const struct cli *cli;
	CURL *curl;
	struct spool spool;
};

static bool is_https(const char *source)
{
	return strncasecmp(source, "https://", strlen("https://")) == 0;
}

static bool is_url(const char *source)
{
	return is_https(source) || strncasecmp(source, "http://", strlen("http://")) == 0;
}

char *image_source_name(const char *source)
{
	if (!is_url(source))
		return mem_strdup(strcmp(source, "-") == 0 ? "standard input" : source);
	const char *authority = strstr(source, "//") + 2,
		   *at = memrchr(authority, '@', strcspn(authority, "/?#"));
	const char *host = at ? at + 1 : authority;
	return mem_printf("%.*s%.*s", (int)(authority - source), source, (int)strcspn(host, "?#"), host);
}

static size_t download_take(char *data, size_t one, size_t len_bytes, void *arg)
{
	struct download *d = arg;
	curl_off_t total_bytes = 0;
	assert(one == 1);
	spool_add(&d->spool, data, len_bytes);
	curl_easy_getinfo(d->curl, CURLINFO_CONTENT_LENGTH_DOWNLOAD_T, &total_bytes);
	spool_length_check(&d->spool, total_bytes > 0 ? (uint64_t)total_bytes : 0);
	if (total_bytes > 0 && d->spool.size_bytes % MiB < len_bytes)
		bar_draw(d->cli, "download", d->spool.size_bytes, (uint64_t)total_bytes);
	return len_bytes;
}

static int download(const struct cli *cli, const char *url, const char *name, bool is_raw)
{
	char said[CURL_ERROR_SIZE] = "", *type = NULL;
	long status = 0;
	struct download d = {cli, curl_easy_init(), spool_new(cli, name, is_raw)};
	if (!d.curl)
		mem_exhausted("a download");
	/* Mirrors redirect to plain HTTP, which only a checksum makes as safe as what was asked for. */
	const bool needs_tls = is_https(url) && !cli->values[OPT_CHECKSUM];
	curl_easy_setopt(d.curl, CURLOPT_REDIR_PROTOCOLS_STR, needs_tls ? "https" : "http,https");
	curl_easy_setopt(d.curl, CURLOPT_URL, url);
	curl_easy_setopt(d.curl, CURLOPT_USERAGENT, "oxbow/" OXBOW_VERSION);
	curl_easy_setopt(d.curl, CURLOPT_FOLLOWLOCATION, 1L);
	curl_easy_setopt(d.curl, CURLOPT_MAXREDIRS, 10L);
	curl_easy_setopt(d.curl, CURLOPT_FAILONERROR, 1L);
	curl_easy_setopt(d.curl, CURLOPT_CONNECTTIMEOUT, STALL_S);
	curl_easy_setopt(d.curl, CURLOPT_LOW_SPEED_LIMIT, 1L);
	curl_easy_setopt(d.curl, CURLOPT_LOW_SPEED_TIME, STALL_S);
	curl_easy_setopt(d.curl, CURLOPT_ERRORBUFFER, said);
	curl_easy_setopt(d.curl, CURLOPT_WRITEFUNCTION, download_take);
	curl_easy_setopt(d.curl, CURLOPT_WRITEDATA, &d);
	const CURLcode result = curl_easy_perform(d.curl);
	curl_easy_getinfo(d.curl, CURLINFO_RESPONSE_CODE, &status);
	curl_easy_getinfo(d.curl, CURLINFO_CONTENT_TYPE, &type);
	bar_clear(cli);
	if (result != CURLE_OK)
		fail(EXIT_FAILED,
		     needs_tls && result == CURLE_UNSUPPORTED_PROTOCOL
			     ? "a redirect from HTTPS to HTTP is followed only with --checksum"
			     : "",
		     "cannot download %s: %s", name, *said ? said : curl_easy_strerror(result));
	if (status != 200)
		fail(EXIT_FAILED, "", "cannot download %s: the server answered with status %ld", name,
		     status);
	if (type && strncasecmp(type, "text/html", strlen("text/html")) == 0 && !cli->values[OPT_CHECKSUM])
		fail(EXIT_FAILED, "give the URL of the image itself; if this is it, add --checksum",
		     "%s is a web page", name);
	curl_easy_cleanup(d.curl);
	return spool_finish(&d.spool);
}

/* ---- checksums ---- */

struct checksum {
	const EVP_MD *algorithm; /* NULL: none was given */
	const char *digits;
};

static struct checksum checksum_parse(const char *text)
{
	if (!text)
		return (struct checksum){0};
	const char *colon = strchr(text, ':'), *digits = colon ? colon + 1 : text;
	const size_t count = strspn(digits, "0123456789abcdefABCDEF");
	const char *prefix = count == 64 ? "sha256:" : "sha512:";
	if (digits[count] || (count != 64 && count != 128) ||
	    (colon && strncasecmp(text, prefix, strlen(prefix)) != 0))
		fail(EXIT_USAGE, "give the digits that sha256sum or sha512sum prints",
		     "--checksum must be a SHA-256 or SHA-512 checksum, not \"%s\"", text);
	return (struct checksum){count == 64 ? EVP_sha256() : EVP_sha512(), digits};
}

static void checksum_verify(struct checksum wanted, int fd, const char *name)
{
	static char buffer[BUFFER_BYTES];
	uint8_t sum[EVP_MAX_MD_SIZE];
	unsigned sum_bytes = 0;
	struct text digits = {0};
	EVP_MD_CTX *hash = EVP_MD_CTX_new();
	bool is_good = hash && EVP_DigestInit_ex(hash, wanted.algorithm, NULL);
	for (off_t at = 0, got; is_good && (got = pread(fd, buffer, sizeof(buffer), at)) != 0; at += got) {
		if (got < 0)
			fail(EXIT_FAILED, "", "cannot read %s: %s", name, strerror(errno));
		is_good = EVP_DigestUpdate(hash, buffer, (size_t)got);
	}
	if (!is_good || !EVP_DigestFinal_ex(hash, sum, &sum_bytes))
		fail(EXIT_FAILED, "", "OpenSSL cannot compute the checksum of %s", name);
	EVP_MD_CTX_free(hash);
	for (unsigned i = 0; i < sum_bytes; i++)
		text_printf(&digits, "%02x", sum[i]);
	if (strcasecmp(text_get(&digits), wanted.digits) != 0)
		fail(EXIT_FAILED,
		     "nothing was imported; give the checksum of the file as it is, before decompression",
		     "%s does not match --checksum: it has %s", name, text_get(&digits));
	text_free(&digits);
}

/* ---- opening ---- */

int image_source_open(const struct cli *cli, const char *source, const char *name, bool is_raw)
{
	const struct checksum checksum = checksum_parse(cli->values[OPT_CHECKSUM]);
	struct stat st;
	int fd = is_url(source)		    ? download(cli, source, name, is_raw)
		 : strcmp(source, "-") == 0 ? fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 0)
					    : open(source, O_RDONLY | O_CLOEXEC | O_NOCTTY);
	if (fd < 0 || fstat(fd, &st) != 0)
		fail(EXIT_FAILED, strstr(source, "://") ? "a URL must begin with http:// or https://" : "",
		     "cannot open %s: %s", name, strerror(errno));
	if (S_ISDIR(st.st_mode) || S_ISCHR(st.st_mode))
		fail(EXIT_FAILED, "", "%s is %s", name,
		     S_ISDIR(st.st_mode) ? "a directory" : "not a file, a block device or a pipe");
	if (lseek(fd, 0, SEEK_CUR) != 0) {
		struct spool s = spool_new(cli, name, is_raw);
		fd = spool_from_stream(&s, fd);
	}
	if (checksum.algorithm)
		checksum_verify(checksum, fd, name);
	return fd;
}

int image_source_decompress(const struct cli *cli, int fd, const char *program, const char *name)
{
	/* By default, zstd refuses even a small image whose window is over 128 MiB, and each thread of xz takes memory. */
	const char *option = strcmp(program, "zstd") == 0 ? "--long=31"
			     : strcmp(program, "xz") == 0 ? "-T1"
							  : NULL;
	const char *const args[] = {program, "-dc", option, NULL};
	const uint64_t host_bytes = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)getpagesize();
	const uint64_t own_bytes = u64_min((uint64_t)lseek(fd, 0, SEEK_END), host_bytes) * DECOMPRESSOR_RATIO;
	struct spool s = spool_new(cli, name, false);
	s.decompressor_max_bytes = u64_max(DECOMPRESSOR_BYTES, u64_min(own_bytes, host_bytes / 4));
	char said[300] = "";
	int ends[2], status, messages_fd = memfd_create(program, MFD_CLOEXEC);
	pid_t pid;
	posix_spawn_file_actions_t files;
	if (messages_fd < 0 || lseek(fd, 0, SEEK_SET) != 0 || pipe2(ends, O_CLOEXEC) != 0)
		fail(EXIT_FAILED, "", "cannot run %s: %s", program, strerror(errno));
	posix_spawn_file_actions_init(&files);
	posix_spawn_file_actions_adddup2(&files, fd, STDIN_FILENO);
	posix_spawn_file_actions_adddup2(&files, ends[1], STDOUT_FILENO);
	posix_spawn_file_actions_adddup2(&files, messages_fd, STDERR_FILENO);
	const int error = posix_spawnp(&pid, program, &files, NULL, (char *const *)args, environ);
	posix_spawn_file_actions_destroy(&files);
	if (error)
		fail(EXIT_FAILED, "install it, or decompress the image elsewhere",
		     "%s needs the program %s: %s", name, program, strerror(error));
	close(ends[1]);
	close(fd);

	s.decompressor = pid;
	const int result = spool_from_stream(&s, ends[0]);
	/* gzip ends with 2 if all was well but other bytes follow. Those may be a damaged second member, so that fails too. */
	if (waitpid(pid, &status, 0) != pid || status != 0) {
		const char *line = pread(messages_fd, said, sizeof(said) - 1, 0) > 0
					   ? said + strspn(said, "\n")
					   : "it ended unexpectedly";
		fail(EXIT_FAILED, "copy or download it again", "%s cannot decompress %s: %.*s", program, name,
		     (int)strcspn(line, "\n"), line);
	}
	close(messages_fd);
	return result;
}
