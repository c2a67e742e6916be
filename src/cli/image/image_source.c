/* image_source.c: see image_source.h. */
#include "image_source.h"

#include "base/bytes.h"
#include "cli/oxbow_verbs.h"
#include "image_format.h"

#include <curl/curl.h>
#include <fcntl.h>
#include <openssl/evp.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <strings.h>
#include <sys/mman.h>
#include <sys/socket.h>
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

/* ---- decompressing ---- */

/* A child that is fed from a file, which may still be growing. Zeroed: there is none. */
struct decompressor {
	pid_t pid;
	const char *program;
	int source_fd, input_fd, output_fd, messages_fd; /* the middle two are -1 once they are closed */
	uint64_t fed_bytes;
	bool is_too_large; /* for the part of the image that has arrived, so its output is left waiting */
	struct spool spool;
};

/* Does nothing unless the file begins like a compressed one. */
static void decompressor_start(struct decompressor *d, const struct cli *cli, int fd, const char *name)
{
	uint8_t head[IMAGE_HEAD_BYTES] = {0};
	const ssize_t got = pread(fd, head, sizeof(head), 0);
	if (got < 0)
		fail(EXIT_FAILED, "", "cannot read %s: %s", name, strerror(errno));
	const enum image_format format = image_format_probe(head, (uint8_t[IMAGE_TAIL_BYTES]){0}).format;
	if (!image_format_is_compressed(format) || image_format_is_cut_signature(head, (uint64_t)got))
		return;
	/* By default, zstd refuses even a small image whose window is over 128 MiB, and each thread of xz takes memory. */
	const char *program = image_format_name(format);
	const char *const args[] = {program, "-dc",
				    format == IMAGE_ZSTD ? "--long=31"
				    : format == IMAGE_XZ ? "-T1"
							 : NULL,
				    NULL};
	int input[2], output[2];
	posix_spawn_file_actions_t files;
	*d = (struct decompressor){.program = program,
				   .source_fd = fd,
				   .messages_fd = memfd_create(program, MFD_CLOEXEC),
				   .spool = spool_new(cli, name, false)};
	if (d->messages_fd < 0 || socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, input) != 0 ||
	    pipe2(output, O_CLOEXEC) != 0)
		fail(EXIT_FAILED, "", "cannot run %s: %s", program, strerror(errno));
	posix_spawn_file_actions_init(&files);
	posix_spawn_file_actions_adddup2(&files, input[0], STDIN_FILENO);
	posix_spawn_file_actions_adddup2(&files, output[1], STDOUT_FILENO);
	posix_spawn_file_actions_adddup2(&files, d->messages_fd, STDERR_FILENO);
	const int error = posix_spawnp(&d->pid, program, &files, NULL, (char *const *)args, environ);
	posix_spawn_file_actions_destroy(&files);
	if (error)
		fail(EXIT_FAILED, "install it, or decompress the image elsewhere",
		     "%s needs the program %s: %s", name, program, strerror(error));
	close(input[0]);
	close(output[1]);
	d->input_fd = input[1];
	d->output_fd = output[0];
}

static uint64_t decompressor_max_bytes(uint64_t source_bytes)
{
	const uint64_t host_bytes = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)getpagesize();
	return u64_max(DECOMPRESSOR_BYTES,
		       u64_min(u64_min(source_bytes, host_bytes) * DECOMPRESSOR_RATIO, host_bytes / 4));
}

/* A small image can name a huge window and not use it, so this goes by the memory that is used. That grows no faster than the output. */
static bool decompressor_is_too_large(const struct decompressor *d, uint64_t source_bytes)
{
	char *path = mem_printf("/proc/%d/statm", (int)d->pid), line[128] = "";
	const int fd = open(path, O_RDONLY | O_CLOEXEC);
	const char *resident = fd >= 0 && read(fd, line, sizeof(line) - 1) > 0 ? strchr(line, ' ') : NULL;
	if (fd >= 0)
		close(fd);
	free(path);
	return resident &&
	       strtoull(resident, NULL, 10) * (uint64_t)getpagesize() > decompressor_max_bytes(source_bytes);
}

static void end_close(int *fd)
{
	close(*fd);
	*fd = -1;
}

/*
 * Feeds it the first `source_bytes`, and stores its output. With `is_whole`, it returns at the end of that output. Otherwise it returns once
 * all is fed and `next_fd` is readable, or without waiting for that if it is -1.
 */
static void decompressor_run(struct decompressor *d, uint64_t source_bytes, bool is_whole, int next_fd)
{
	static char buffer[BUFFER_BYTES];
	d->is_too_large = d->is_too_large && decompressor_is_too_large(d, source_bytes);
	while (d->output_fd >= 0 && !d->is_too_large) {
		if (is_whole && d->input_fd >= 0 && d->fed_bytes == source_bytes)
			end_close(&d->input_fd);
		const bool feeds = d->input_fd >= 0 && d->fed_bytes < source_bytes,
			   may_return = !feeds && !is_whole;
		struct pollfd fds[] = {{d->output_fd, POLLIN, 0},
				       {feeds ? d->input_fd : -1, POLLOUT, 0},
				       {may_return ? next_fd : -1, POLLIN, 0}};
		if (poll(fds, ARRAY_COUNT(fds), may_return && next_fd < 0 ? 0 : -1) < 0)
			fail(EXIT_FAILED, "", "cannot wait for %s: %s", d->program, strerror(errno));
		if (fds[0].revents) {
			const ssize_t got = read(d->output_fd, buffer, sizeof(buffer));
			if (got < 0)
				fail(EXIT_FAILED, "", "cannot read from %s: %s", d->program, strerror(errno));
			spool_add(&d->spool, buffer, (size_t)got);
			if (!got)
				end_close(&d->output_fd);
			else if (d->spool.size_bytes % MiB < (uint64_t)got)
				d->is_too_large = decompressor_is_too_large(d, source_bytes);
		} else if (fds[1].revents) {
			const ssize_t got = pread(d->source_fd, buffer,
						  u64_min(sizeof(buffer), source_bytes - d->fed_bytes),
						  (off_t)d->fed_bytes);
			if (got <= 0)
				fail(EXIT_FAILED, "", "cannot read %s: %s", d->spool.name,
				     got ? strerror(errno) : "it became shorter");
			const ssize_t sent =
				send(d->input_fd, buffer, (size_t)got, MSG_NOSIGNAL | MSG_DONTWAIT);
			if (sent >= 0)
				d->fed_bytes += (uint64_t)sent;
			else if (errno != EAGAIN) /* it has ended, and its status tells why */
				end_close(&d->input_fd);
		} else {
			return;
		}
	}
}

/* Returns a file with all of its output, and closes the source. */
static int decompressor_finish(struct decompressor *d)
{
	char said[300] = "";
	int status;
	const uint64_t source_bytes = (uint64_t)lseek(d->source_fd, 0, SEEK_END);
	decompressor_run(d, source_bytes, true, -1);
	if (d->is_too_large) {
		kill(d->pid, SIGKILL);
		fail(EXIT_FAILED,
		     "if this host has the memory, decompress it yourself, as in: zstd -dc --long=31 FILE | "
		     "oxbow "
		     "volume import - NAME",
		     "decompressing %s takes more than %llu MiB of memory", d->spool.name,
		     (unsigned long long)(decompressor_max_bytes(source_bytes) / MiB));
	}
	if (d->input_fd >= 0)
		close(d->input_fd);
	/* gzip ends with 2 if all was well but other bytes follow. Those may be a damaged second member, so that fails too. */
	if (waitpid(d->pid, &status, 0) != d->pid || status != 0) {
		const char *line = pread(d->messages_fd, said, sizeof(said) - 1, 0) > 0
					   ? said + strspn(said, "\n")
					   : "it ended unexpectedly";
		fail(EXIT_FAILED, "copy or download it again", "%s cannot decompress %s: %.*s", d->program,
		     d->spool.name, (int)strcspn(line, "\n"), line);
	}
	close(d->messages_fd);
	close(d->source_fd);
	return spool_finish(&d->spool);
}

/* ---- what arrives piece by piece ---- */

struct arrival {
	const struct cli *cli;
	bool is_raw;
	struct decompressor *decompressor;
	struct spool spool;
};

/* Only the decompressed bytes show whether the image exceeds --size, so with that they are made at once. `next_fd` is as for decompressor_run. */
static void arrival_add(struct arrival *a, const char *data, size_t len_bytes, int next_fd)
{
	struct spool *s = &a->spool;
	const bool lacked_magic = s->size_bytes < IMAGE_COMPRESSED_MAGIC_BYTES;
	spool_add(s, data, len_bytes);
	if (lacked_magic && s->size_bytes >= IMAGE_COMPRESSED_MAGIC_BYTES && s->disk_bytes && !a->is_raw)
		decompressor_start(a->decompressor, a->cli, s->fd, s->name);
	if (a->decompressor->pid) {
		(void)spool_finish(s); /* zeroes at its end were not written */
		decompressor_run(a->decompressor, s->size_bytes, false, next_fd);
	}
}

/* Closes `fd`. */
static int stream_read(struct arrival a, int fd)
{
	static char buffer[BUFFER_BYTES];
	for (ssize_t got; (got = read(fd, buffer, sizeof(buffer))) != 0;) {
		if (got < 0)
			fail(EXIT_FAILED, "", "cannot read %s: %s", a.spool.name, strerror(errno));
		arrival_add(&a, buffer, (size_t)got, fd);
	}
	close(fd);
	return spool_finish(&a.spool);
}

/* ---- URLs ---- */

struct download {
	CURL *curl;
	struct arrival arrival;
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
	arrival_add(&d->arrival, data, len_bytes, -1);
	curl_easy_getinfo(d->curl, CURLINFO_CONTENT_LENGTH_DOWNLOAD_T, &total_bytes);
	spool_length_check(&d->arrival.spool, total_bytes > 0 ? (uint64_t)total_bytes : 0);
	if (total_bytes > 0 && d->arrival.spool.size_bytes % MiB < len_bytes)
		bar_draw(d->arrival.cli, "download", d->arrival.spool.size_bytes, (uint64_t)total_bytes);
	return len_bytes;
}

static int download(struct arrival arrival, const char *url)
{
	const struct cli *cli = arrival.cli;
	const char *name = arrival.spool.name;
	char said[CURL_ERROR_SIZE] = "", *type = NULL;
	long status = 0;
	struct download d = {curl_easy_init(), arrival};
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
	return spool_finish(&d.arrival.spool);
}

/* ---- checksums ---- */

#define HEX_DIGITS     "0123456789abcdefABCDEF"
#define SUMS_MAX_BYTES (4 * MiB)

struct checksum {
	const EVP_MD *algorithm; /* NULL: there is none */
	char digits[129];
};

/* Of "DIGITS", "sha256:DIGITS", "DIGITS  FILE" or "SHA256 (FILE) = DIGITS". *file is "" or that FILE, without its folder. Changes `line`. */
static struct checksum checksum_of_line(char *line, const char **file)
{
	struct checksum sum = {0};
	line += strspn(line, " \t\\");
	for (char *end = line + strlen(line); end > line && strchr(" \t", end[-1]);)
		*--end = '\0';
	const size_t named = strncasecmp(line, "sha256", 6) == 0   ? 64
			     : strncasecmp(line, "sha512", 6) == 0 ? 128
								   : 0;
	char *open = strchr(line, '('), *close = strrchr(line, ')');
	const bool is_tagged = named && open && close > open;
	const char *digits = is_tagged		       ? close + 1 + strspn(close + 1, " \t=")
			     : named && line[6] == ':' ? line + 7
						       : line;
	const size_t count = strspn(digits, HEX_DIGITS);
	if ((count != 64 && count != 128) || (named && named != count) || !strchr(" \t", digits[count]))
		return sum;
	if (is_tagged)
		*close = '\0';
	*file = basename(is_tagged ? open + 1 : digits + count + strspn(digits + count, " \t*"));
	memcpy(sum.digits, digits, count);
	sum.algorithm = count == 64 ? EVP_sha256() : EVP_sha512();
	return sum;
}

/* `given` is one such line, several, or a file that has them. Of several, that with the image's name counts. */
static struct checksum checksum_parse(const char *given, const char *image)
{
	if (!given)
		return (struct checksum){0};
	struct checksum last = {0}, own = {0};
	unsigned count = 0;
	const char *file;
	char *text = mem_strdup(given), *rest;
	FILE *list = checksum_of_line(text, &file).algorithm ? NULL : fopen(given, "re");
	free(text);
	text = list ? mem_zalloc(SUMS_MAX_BYTES + 1) : mem_strdup(given);
	const bool is_file = list != NULL;
	if (list) {
		text[fread(text, 1, SUMS_MAX_BYTES, list)] = '\0';
		fclose(list);
	}
	for (char *line = strtok_r(text + (strncmp(text, "\xef\xbb\xbf", 3) == 0 ? 3 : 0), "\r\n", &rest);
	     line; line = strtok_r(NULL, "\r\n", &rest)) {
		const struct checksum sum = checksum_of_line(line, &file);
		count += sum.algorithm != NULL;
		last = sum.algorithm ? sum : last;
		own = sum.algorithm && strcmp(file, basename(image)) == 0 ? sum : own;
	}
	free(text);
	if (!count && is_file)
		fail(EXIT_USAGE, "it must be as sha256sum or sha512sum writes it, in ASCII or UTF-8",
		     "--checksum: %s has no SHA-256 or SHA-512 checksum", given);
	if (!count)
		fail(EXIT_USAGE,
		     "give the digits that sha256sum or sha512sum prints, or a file on this host that has "
		     "them",
		     "--checksum must be a SHA-256 or SHA-512 checksum, not \"%s\"", given);
	if (count > 1 && !own.algorithm)
		fail(EXIT_USAGE, "give the image's own line",
		     "none of the %u checksums in --checksum is for \"%s\"", count, basename(image));
	return count == 1 ? last : own;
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
	const struct checksum checksum = checksum_parse(cli->values[OPT_CHECKSUM], name);
	struct decompressor d = {0};
	struct stat st;
	int fd = is_url(source)
			 ? download((struct arrival){cli, is_raw, &d, spool_new(cli, name, is_raw)}, source)
		 : strcmp(source, "-") == 0 ? fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 0)
					    : open(source, O_RDONLY | O_CLOEXEC | O_NOCTTY);
	if (fd < 0 || fstat(fd, &st) != 0)
		fail(EXIT_FAILED, strstr(source, "://") ? "a URL must begin with http:// or https://" : "",
		     "cannot open %s: %s", name, strerror(errno));
	if (S_ISDIR(st.st_mode) || S_ISCHR(st.st_mode))
		fail(EXIT_FAILED, "", "%s is %s", name,
		     S_ISDIR(st.st_mode) ? "a directory" : "not a file, a block device or a pipe");
	if (lseek(fd, 0, SEEK_CUR) != 0)
		fd = stream_read((struct arrival){cli, is_raw, &d, spool_new(cli, name, is_raw)}, fd);
	if (checksum.algorithm)
		checksum_verify(checksum, fd, name);
	if (!d.pid && !is_raw)
		decompressor_start(&d, cli, fd, name);
	return d.pid ? decompressor_finish(&d) : fd;
}
