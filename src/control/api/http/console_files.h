/* console_files.h: the web console's files, which scripts/console builds and puts into the daemon. */
#ifndef OXBOW_CONTROL_API_HTTP_CONSOLE_FILES_H
#define OXBOW_CONTROL_API_HTTP_CONSOLE_FILES_H

#include <stddef.h>

struct console_file {
	const char *path; /* "/", "/console.js"; NULL ends the table */
	const char *content_type, *etag;
	const char *plain, *gzipped;
	size_t plain_bytes, gzipped_bytes;
};

/* In a build without the console, the page at "/" says so. */
extern const struct console_file console_files[];

#endif
