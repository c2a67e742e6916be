/*
 * terminal.c: keeps control characters away from the terminal; see oxbow.h.
 *
 * Names come from other nodes, of any version, and reach the screen through hundreds of printf calls. So the two
 * streams themselves escape what passes through them.
 */
#include "oxbow.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

enum { LINE_BYTES = 2048, LINES_KEPT = 32 };

struct filter {
	int fd;
	bool keeps_bytes; /* that are not UTF-8: a script needs the path that it gave, unchanged */
	char pending[5];  /* the start of a character whose end comes with the next write */
};

static bool escapes_lines;

static bool write_all(int fd, const char *data, size_t len_bytes)
{
	while (len_bytes) {
		ssize_t n = write(fd, data, len_bytes);
		if (n < 0 && errno != EINTR)
			return false;
		data += n > 0 ? n : 0;
		len_bytes -= n > 0 ? (size_t)n : 0;
	}
	return true;
}

static bool is_unfinished(const char *s, size_t len_bytes)
{
	unsigned char lead = (unsigned char)*s;
	size_t wanted = lead >= 0xf0 ? 4 : lead >= 0xe0 ? 3 : lead >= 0xc0 ? 2 : 1;
	return len_bytes < wanted && !memchr(s, '\n', len_bytes);
}

static ssize_t filter_write(void *cookie, const char *data, size_t len_bytes)
{
	struct filter *f = cookie;
	struct text in = {0}, out = {0};
	size_t at = 0;
	text_add(&in, f->pending);
	text_add_bytes(&in, data, len_bytes);
	while (at < in.len_bytes && !is_unfinished(in.data + at, in.len_bytes - at)) {
		const char *s = in.data + at;
		char escape[TEXT_ESCAPE_SIZE];
		size_t len = text_escape_next(s, escape);
		if (!*escape || *s == '\n' || *s == '\t' || (f->keeps_bytes && escape[1] == 'x'))
			text_add_bytes(&out, s, len);
		else
			text_add(&out, escape);
		at += len;
	}
	snprintf(f->pending, sizeof(f->pending), "%s", in.data + at);
	bool is_written = write_all(f->fd, out.data, out.len_bytes);
	text_free(&in);
	text_free(&out);
	return is_written ? (ssize_t)len_bytes : 0;
}

static FILE *filter_open(struct filter *f, int buffering)
{
	FILE *stream = fopencookie(f, "w", (cookie_io_functions_t){.write = filter_write});
	if (!stream)
		mem_exhausted("an output stream");
	setvbuf(stream, NULL, buffering, 0);
	return stream;
}

void terminal_guard_errors(void)
{
	static struct filter filter = {.fd = STDERR_FILENO};
	stderr = filter_open(&filter, _IONBF);
}

void terminal_guard_output(const struct cli *cli)
{
	static struct filter filter = {.fd = STDOUT_FILENO};
	filter.keeps_bytes = !isatty(STDOUT_FILENO);
	stdout = filter_open(&filter, isatty(STDOUT_FILENO) ? _IOLBF : _IOFBF);
	escapes_lines = !cli->json;
}

const char *terminal_line(const char *text)
{
	static char lines[LINES_KEPT][LINE_BYTES];
	static unsigned next;
	if (!escapes_lines || text_is_printable(text))
		return text;
	return text_escape(lines[next++ % LINES_KEPT], LINE_BYTES, text, "");
}
