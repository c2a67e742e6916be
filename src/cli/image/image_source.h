/*
 * image_source.h: turns what a user names as an image into a file that can be read at any offset.
 *
 * A download, a pipe and what is decompressed go to a sparse file in $TMPDIR, by default /var/tmp. It has no name, so it ends with the process.
 * With --size, it ends as soon as it is too long for such a disk. Whatever goes wrong ends the program.
 */
#ifndef OXBOW_CLI_IMAGE_IMAGE_SOURCE_H
#define OXBOW_CLI_IMAGE_IMAGE_SOURCE_H

struct cli;

/* `source` is a path, an HTTP(S) URL, or "-" for standard input. The name is for messages, so a URL loses its password and query. To be free()d. */
char *image_source_name(const char *source);
/* Returns a file with the source's bytes, which match --checksum if that is given. They are decompressed once, unless `is_raw`. */
int image_source_open(const struct cli *cli, const char *source, const char *name, bool is_raw);

#endif
