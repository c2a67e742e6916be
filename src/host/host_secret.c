/* host_secret.c: see host_secret.h. */
#include "host/host_secret.h"

#include "base/text.h"
#include "host/host_retry.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

char *host_secret_read(const char *path, enum secret_kind kind, char message[SECRET_MESSAGE_SIZE])
{
	bool is_stdin = strcmp(path, "-") == 0;
	int fd = is_stdin ? STDIN_FILENO : open(path, O_RDONLY | O_CLOEXEC);
	const char *cause = fd < 0 ? strerror(errno) : NULL;
	char *bytes = mem_alloc(SECRET_FILE_MAX_BYTES + 1), *secret = NULL;
	size_t len_bytes = 0;
	/* At a terminal, Enter ends a secret. A join token may be wrapped, so it needs Ctrl-D. */
	bool is_one_line = !cause && kind != SECRET_JOIN_TOKEN && isatty(fd);
	while (!cause && len_bytes <= SECRET_FILE_MAX_BYTES && !(is_one_line && len_bytes)) {
		ssize_t n =
			RETRY_ON_EINTR(read(fd, bytes + len_bytes, SECRET_FILE_MAX_BYTES + 1 - len_bytes));
		if (n == 0)
			break;
		if (n > 0)
			len_bytes += (size_t)n;
		else
			cause = strerror(errno);
	}
	if (fd >= 0 && !is_stdin)
		close(fd);
	bool has_content = !cause && len_bytes > 0;
	if (!cause)
		secret = secret_text_find(kind, bytes, len_bytes, &cause);
	explicit_bzero(bytes, len_bytes);
	free(bytes);
	if (secret)
		return secret;

	char name[256];
	const char *unused;
	/* The secret itself in place of a file's name must not reach a log. */
	char *pasted =
		fd < 0 && strlen(path) > 48 ? secret_text_find(kind, path, strlen(path), &unused) : NULL;
	bool is_pasted = pasted && (kind != SECRET_API_TOKEN || !strchr(path, '/'));
	if (is_pasted)
		cause = "it is a secret, not a file's name; save it in a file, or pipe it to '-'";
	text_escape(name, sizeof(name), is_pasted ? "the argument" : is_stdin ? "standard input" : path, "");
	snprintf(message, SECRET_MESSAGE_SIZE, "cannot read %s from %s: %s", secret_kind_text(kind), name,
		 cause);
	secret_text_free(pasted);
	errno = has_content ? EINVAL : ENODATA;
	return NULL;
}
