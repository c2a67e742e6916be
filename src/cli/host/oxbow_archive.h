/*
 * oxbow_archive.h: files put into a .tar.gz, one after another, from memory.
 *
 * Whatever goes wrong ends the program with a sentence, and leaves no half of an archive behind.
 */
#ifndef OXBOW_CMD_OXBOW_ARCHIVE_H
#define OXBOW_CMD_OXBOW_ARCHIVE_H

#include "cli/oxbow.h"

struct archive;

/* A new file that only its owner may read; "-": standard output. It is an error if there is one already. All names begin with `top`. */
struct archive *archive_new(const char *path, const char *top);
void archive_add(struct archive *a, const char *name, const char *data, size_t len_bytes);
/* Returns how large the file is; 0: it is none. */
uint64_t archive_end(struct archive *a);

#endif
