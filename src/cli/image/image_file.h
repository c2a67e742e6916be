/*
 * image_file.h: an image file as a disk. Unless it is raw, it is read and written through a qemu-nbd child, which ends with this process.
 *
 * Whatever goes wrong ends the program with a message that names the file.
 */
#ifndef OXBOW_CLI_IMAGE_IMAGE_FILE_H
#define OXBOW_CLI_IMAGE_IMAGE_FILE_H

#include "image_format.h"

#include <sys/types.h>

/* The parts of a disk that may hold data, ascending. */
struct data_runs {
	struct data_run {
		uint64_t offset_bytes, len_bytes;
	} * runs; /* to be free()d */
	size_t count, capacity;
	uint64_t total_bytes;
};
/* Joins runs with short gaps between them, which bounds the list's length and the number of requests. */
void data_runs_add(struct data_runs *list, uint64_t offset_bytes, uint64_t len_bytes);

struct image_file {
	const char *path; /* the caller's */
	enum image_format format;
	uint64_t size_bytes; /* of the disk */
	int fd;
	int server_fd,
		server_messages_fd; /* unless raw: the connection to qemu-nbd, and its standard error */
	pid_t server_pid;
	bool may_replace;
};

struct cli;

/* `source` is as in image_source.h, and `path` its name. `format` NULL: by its content. It is decompressed first, unless `format` is raw. */
void image_file_open(struct image_file *f, const struct cli *cli, const char *source, const char *path,
		     const enum image_format *format);
void image_file_runs(struct image_file *f, struct data_runs *out);
/* Beyond the disk's end it gives zeroes. */
void image_file_read(struct image_file *f, void *data, uint64_t offset_bytes, uint64_t len_bytes);
void image_file_close(struct image_file *f);

/* An empty disk that has no name until image_file_commit. One at a time. */
void image_file_create(struct image_file *f, const char *path, enum image_format format, uint64_t size_bytes,
		       bool may_replace);
/* Each range once: blocks of zeroes are left as holes. */
void image_file_write(struct image_file *f, const void *data, uint64_t offset_bytes, uint64_t len_bytes);
/* Makes it durable, names it, and closes it. */
void image_file_commit(struct image_file *f);

#endif
