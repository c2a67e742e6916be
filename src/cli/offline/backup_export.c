/*
 * backup_export.c: `oxbow backup export` writes a backup to a sparse raw file.
 *
 * The file has no name until it is whole and durable, so that not even kill -9 leaves a part of it. Where the file system cannot do that (NFS), it is
 * FILE.partial-XXXXXX until then.
 */
#include "cli/offline/offline.h"

#include "backup/parallel.h"
#include "backup/repo/repo_point.h"
#include "base/bytes.h"
#include "base/size.h"
#include "host/host_text.h"

#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define HOLE_BYTES	  (4 * KiB)
#define DAMAGED_SHOWN_MAX 1000
#define BAR_EVERY_NS	  (100 * NS_PER_MS)

/* Static, for the signal handler. "" while there is no such file. */
static char partial_path[PATH_MAX];

static void partial_remove(void)
{
	if (partial_path[0])
		unlink(partial_path);
}

static void on_signal(int number)
{
	partial_remove();
	signal(number, SIG_DFL);
	raise(number);
}

struct export
{
	const struct cli *cli;
	struct image *image;
	const char *path;
	int fd;
	uint64_t next_bytes, done_bytes, written_bytes, bar_ns;
	struct fmutex claiming;
	bool has_failed;
	uint64_t damaged_bytes;
	struct point_choice point; /* all zero without --at */
	uint64_t size_bytes;	   /* of the file */
	size_t damaged_count;
	struct image_range damaged[DAMAGED_SHOWN_MAX];
};

struct piece {
	int fd, os_errno;
	uint8_t *data;
	uint64_t offset_bytes, len_bytes, written_bytes;
};

static void piece_write(void *arg)
{
	struct piece *p = arg;
	for (uint64_t at = 0; !p->os_errno && at < p->len_bytes;) {
		uint64_t end = at;
		while (end < p->len_bytes &&
		       !bytes_are_zero(p->data + end, u64_min(HOLE_BYTES, p->len_bytes - end)))
			end = u64_min(end + HOLE_BYTES, p->len_bytes);
		while (!p->os_errno && at < end) {
			ssize_t written =
				pwrite(p->fd, p->data + at, end - at, (off_t)(p->offset_bytes + at));
			p->os_errno = written < 0 ? errno : 0;
			at += written < 0 ? 0 : (uint64_t)written;
			p->written_bytes += written < 0 ? 0 : (uint64_t)written;
		}
		at += HOLE_BYTES;
	}
	/* So that the bar follows the disk, and the last sync is short. */
	sync_file_range(p->fd, (off_t)p->offset_bytes, (off_t)p->len_bytes, SYNC_FILE_RANGE_WRITE);
}

/* The next range with data: from its first byte to the end of that bulk unit. Empty at the end. */
static int piece_claim(struct export *e, struct piece *p, struct objects_why *why)
{
	uint64_t size_bytes = e->image->info.size_bytes;
	struct image_range data = {0};
	size_t count = 0;
	int err = 0;
	fmutex_lock(&e->claiming);
	/* In windows that grow, because the cost of asking follows the length of the first extent. */
	for (uint64_t window = IMAGE_BULK_BYTES; !err && count == 0 && e->next_bytes < size_bytes;
	     window *= 2) {
		uint64_t len_bytes = u64_min(window, size_bytes - e->next_bytes);
		err = image_extents(e->image, e->next_bytes, len_bytes, &data, 1, &count, why);
		e->next_bytes =
			count ? u64_min(u64_align_up(data.offset_bytes + 1, IMAGE_BULK_BYTES), size_bytes)
			      : e->next_bytes + len_bytes;
	}
	p->offset_bytes = data.offset_bytes;
	p->len_bytes = count ? e->next_bytes - data.offset_bytes : 0;
	fmutex_unlock(&e->claiming);
	return err;
}

static int piece_read(struct export *e, struct piece *p, struct objects_why *why)
{
	for (uint64_t done = 0; done < p->len_bytes;) {
		struct image_range damaged;
		int err = image_read(e->image, p->data + done, p->offset_bytes + done, p->len_bytes - done,
				     &damaged, why);
		if (err != OXE_CORRUPT || !e->cli->values[OPT_SKIP_DAMAGED])
			return err;
		done = damaged.offset_bytes + damaged.len_bytes - p->offset_bytes;
		assert(damaged.offset_bytes >= p->offset_bytes && damaged.len_bytes > 0 &&
		       done <= p->len_bytes);
		memset(p->data + done - damaged.len_bytes, 0, damaged.len_bytes);
		e->damaged_bytes += damaged.len_bytes;
		if (e->damaged_count < DAMAGED_SHOWN_MAX)
			e->damaged[e->damaged_count++] = damaged;
	}
	return 0;
}

static int pieces_copy(void *ctx, size_t index, struct objects_why *why)
{
	(void)index;
	struct export *e = ctx;
	struct piece p = {.fd = e->fd, .data = mem_alloc(IMAGE_BULK_BYTES)};
	int err = 0;
	while (!e->has_failed && !(err = piece_claim(e, &p, why)) && p.len_bytes > 0 &&
	       !(err = piece_read(e, &p, why))) {
		rt_offload(piece_write, &p);
		if (p.os_errno) {
			err = objects_fail(why, OXE_IO, "cannot write %s: %s", e->path, strerror(p.os_errno));
			break;
		}
		e->done_bytes = u64_max(e->done_bytes, p.offset_bytes + p.len_bytes);
		if (rt_now_ns(rt_current()) - e->bar_ns >= BAR_EVERY_NS) {
			e->bar_ns = rt_now_ns(rt_current());
			bar_draw(e->cli, "export", e->done_bytes, e->image->info.size_bytes);
		}
	}
	e->has_failed |= err != 0;
	e->written_bytes += p.written_bytes;
	free(p.data);
	return err;
}

static _Noreturn void file_fail(const char *path)
{
	fail(EXIT_FAILED, errno == EEXIST ? "replace it with --force" : "", "cannot write %s: %s", path,
	     strerror(errno));
}

/* Only its owner may read it: it holds everything that the volume did. */
static int file_create(const char *path, const char *folder, uint64_t size_bytes)
{
	atexit(partial_remove);
	const int signals[] = {SIGINT, SIGTERM, SIGHUP};
	for (size_t i = 0; i < ARRAY_COUNT(signals); i++)
		if (signal(signals[i], on_signal) == SIG_IGN)
			signal(signals[i], SIG_IGN); /* nohup */
	signal(SIGXFSZ, SIG_IGN);
	int fd = access("/proc/self/fd", F_OK) == 0 ? open(folder, O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600)
						    : -1;
	if (fd < 0) {
		snprintf(partial_path, sizeof(partial_path), "%s.partial-XXXXXX", path);
		fd = mkostemp(partial_path, O_CLOEXEC);
	}
	if (fd < 0)
		partial_path[0] = 0;
	if (fd < 0 || ftruncate(fd, (off_t)size_bytes) != 0)
		file_fail(path);
	return fd;
}

static void file_publish(int fd, const char *path, const char *folder, bool may_replace)
{
	if (fsync(fd) != 0)
		file_fail(path);
	if (!partial_path[0]) {
		char unnamed[32], id[UUID_TEXT_LEN + 1];
		snprintf(unnamed, sizeof(unnamed), "/proc/self/fd/%d", fd);
		snprintf(partial_path, sizeof(partial_path), "%s/.oxbow-%s", folder, new_id(id));
		if (linkat(AT_FDCWD, unnamed, AT_FDCWD, partial_path, AT_SYMLINK_FOLLOW) != 0)
			file_fail(path);
	}
	if (close(fd) != 0)
		file_fail(path);
	int failed = renameat2(AT_FDCWD, partial_path, AT_FDCWD, path, may_replace ? 0 : RENAME_NOREPLACE);
	if (failed && errno == EINVAL) { /* NFS has no RENAME_NOREPLACE */
		failed = access(path, F_OK) == 0 ? (errno = EEXIST) : rename(partial_path, path);
	}
	if (failed)
		file_fail(path);
	partial_path[0] = 0;
	int err = host_directory_sync(folder);
	if (err)
		fail(EXIT_FAILED, "", "%s is written, but its folder cannot be synced: %s", path,
		     err_text(err));
}

static int range_compare(const void *a, const void *b)
{
	const struct image_range *left = a, *right = b;
	return (left->offset_bytes > right->offset_bytes) - (left->offset_bytes < right->offset_bytes);
}

static void result_show(struct export *e, const struct target *target)
{
	const struct backup_info *info = &e->image->info;
	char size[SIZE_TEXT_MAX], written[SIZE_TEXT_MAX];
	struct js *body = js_object(), *ranges = js_array();
	qsort(e->damaged, e->damaged_count, sizeof(e->damaged[0]), range_compare);
	for (size_t i = 0; i < e->damaged_count; i++) {
		struct js *range = js_object();
		js_set_u64(range, "offset_bytes", e->damaged[i].offset_bytes);
		js_set_u64(range, "length_bytes", e->damaged[i].len_bytes);
		js_push(ranges, range);
		show_remark(e->cli, "damaged: %" PRIu64 " bytes at offset %" PRIu64, e->damaged[i].len_bytes,
			    e->damaged[i].offset_bytes);
	}
	if (e->damaged_bytes)
		show_warning(e->cli, "The backup is damaged: %s of %s are zeroes in place of its data.%s",
			     size_format(e->damaged_bytes, size), e->path,
			     e->damaged_count == DAMAGED_SHOWN_MAX ? " Only the first ranges are listed."
								   : "");
	js_set(body, "backup", offline_backup_describe(target, info));
	js_set_text(body, "file", e->path);
	js_set_u64(body, "written_bytes", e->written_bytes);
	js_set_u64(body, "damaged_bytes", e->damaged_bytes);
	js_set(body, "damaged", ranges);
	if (e->point.wall_ms) {
		js_set_time(body, "point", e->point.wall_ms * NS_PER_MS);
		js_set_u64(body, "point_count", e->point.chain.count);
	}
	struct answer answer = offline_answer(body);
	const char *reference = js_path_text(body, "backup.reference");
	char *point = point_describe(e->point.wall_ms * NS_PER_MS, reference, e->point.chain.count);
	if (e->point.wall_ms)
		show_done(e->cli, &answer, "%s (%s) has the content of %s", e->path,
			  size_format(e->size_bytes, size), point);
	else
		show_done(e->cli, &answer, "backup %s@%s exported to %s: %s, of which %s are data",
			  info->volume_name, info->name, e->path, size_format(info->size_bytes, size),
			  size_format(e->written_bytes, written));
	free(point);
	answer_free(&answer);
}

/* ---- restore points ---- */

struct part_writing {
	int fd, os_errno;
	const struct point_part *part;
};

/* Not every file system can punch holes. */
static int zeroes_write(int fd, uint64_t offset_bytes, uint64_t len_bytes)
{
	static const uint8_t zeroes[64 * KiB];
	int failed = fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)offset_bytes,
			       (off_t)len_bytes);
	if (!failed || errno != EOPNOTSUPP)
		return failed;
	for (uint64_t done = 0; done < len_bytes;) {
		const ssize_t written = pwrite(fd, zeroes, u64_min(len_bytes - done, sizeof(zeroes)),
					       (off_t)(offset_bytes + done));
		if (written < 0)
			return -1;
		done += (uint64_t)written;
	}
	return 0;
}

static void part_write(void *arg)
{
	struct part_writing *w = arg;
	const uint8_t *data = w->part->data;
	int failed = ftruncate(w->fd, (off_t)w->part->step.size_bytes);
	for (size_t i = 0; !failed && i < w->part->count; i++) {
		const struct point_range *r = &w->part->ranges[i];
		if (r->is_zero)
			failed = zeroes_write(w->fd, r->offset_bytes, r->len_bytes);
		for (uint64_t done = 0; !r->is_zero && !failed && done < r->len_bytes;) {
			const ssize_t written =
				pwrite(w->fd, data, r->len_bytes - done, (off_t)(r->offset_bytes + done));
			failed = written < 0;
			done += failed ? 0 : (uint64_t)written;
			data += failed ? 0 : written;
		}
	}
	w->os_errno = failed ? errno : 0;
}

static int part_apply(void *ctx, const struct point_part *part, struct objects_why *why)
{
	struct export *e = ctx;
	struct part_writing w = {e->fd, 0, part};
	rt_offload(part_write, &w);
	e->size_bytes = part->step.size_bytes;
	e->written_bytes += part->data_bytes;
	return w.os_errno ? objects_fail(why, OXE_IO, "cannot write %s: %s", e->path, strerror(w.os_errno))
			  : 0;
}

static void points_progress(struct repo_control *control)
{
	struct export *e = control->ctx;
	if (rt_now_ns(rt_current()) - e->bar_ns < BAR_EVERY_NS)
		return;
	e->bar_ns = rt_now_ns(rt_current());
	bar_draw(e->cli, "restore points", control->progress.done_bytes, control->progress.total_bytes);
}

static int points_apply(struct export *e, struct target *target, struct objects_why *why)
{
	struct repo_control control = {.on_progress = points_progress, .ctx = e};
	struct point_position at;
	if (!backup_point_position(&e->point.base, &at))
		return 0;
	const int err = repo_points_replay(target, &e->point.base.volume_id, &e->point.chain, &at,
					   &(struct point_sink){part_apply, NULL, e}, &control, why);
	return err != OXE_CORRUPT
		       ? err
		       : objects_fail(why, err, "%s The last good one is of %s.", why->text,
				      moment_format(at.wall_ms * NS_PER_MS, (char[MOMENT_SIZE]){0}));
}

/* Unless a backup is named, this replaces the latest one by that on which the wanted point stands. */
static void point_choose(struct export *e, struct target *target)
{
	const struct backup_info latest = e->image->info;
	struct objects_why why;
	uint64_t at_ns;
	if (strchr(e->cli->args[0], '@'))
		return;
	int err = point_time_value(e->cli, &at_ns) && at_ns
			  ? repo_point_choose_named(target, e->cli->args[0], &latest.volume_id,
						    at_ns / NS_PER_MS, moment_format, &e->point, &why)
		  : e->cli->values[OPT_SKIP_DAMAGED]
			  ? repo_backup_newest_check(target, &latest, moment_format, &why)
		  : e->cli->values[OPT_POINT_AT] && !backup_may_lack_successor(&latest)
			  ? repo_point_choose(target, &latest.volume_id, POINT_LATEST, moment_format,
					      &e->point, &why)
			  : repo_point_newest(target, &latest, moment_format, &e->point, &why);
	if (!err && e->point.base.is_complete && !uuid_equal(&e->point.base.id, &latest.id)) {
		image_close(e->image);
		err = target_image_open(target, &e->point.base.volume_id, &e->point.base.id, &e->image, &why);
	}
	if (err)
		fail(EXIT_FAILED, "", "%s", objects_why_clause(&why, (char[OBJECTS_WHY_SIZE]){0}));
}

static int export(struct cli *cli, struct target *target)
{
	struct export e = {
		.cli = cli, .image = offline_image_open(cli, target, cli->args[0]), .path = cli->args[1]};
	point_choose(&e, target);
	char *copy = mem_strdup(e.path);
	const char *folder = dirname(copy);
	e.size_bytes = e.image->info.size_bytes;
	e.fd = file_create(e.path, folder, e.size_bytes);
	fmutex_init(&e.claiming);

	struct objects_why why;
	int err = parallel_run(IMAGE_BULK_READS, IMAGE_BULK_READS, pieces_copy, &e, &why);
	if (!err)
		err = points_apply(&e, target, &why);
	bar_clear(cli);
	if (err)
		fail(EXIT_FAILED,
		     err == OXE_CORRUPT && !e.point.wall_ms
			     ? "--skip-damaged exports the rest, with zeroes in the damaged ranges"
			     : "",
		     "%s", objects_why_clause(&why, (char[OBJECTS_WHY_SIZE]){0}));
	file_publish(e.fd, e.path, folder, cli->values[OPT_FORCE]);
	result_show(&e, target);
	point_list_free(&e.point.chain);
	free(copy);
	image_close(e.image);
	return e.damaged_bytes ? EXIT_FAILED : EXIT_DONE;
}

int backup_export_run(struct cli *cli)
{
	const char *path = cli->args[1], *extension = strrchr(path, '.');
	struct stat status;
	bool exists = stat(path, &status) == 0;
	if (path[strlen(path) - 1] == '/' || (exists && S_ISDIR(status.st_mode)))
		fail(EXIT_USAGE, "name the file to write", "%s is a folder", path);
	if (strcmp(path, "-") == 0 || (exists && !S_ISREG(status.st_mode)))
		fail(EXIT_USAGE, "to write to a device or pipe, copy from 'oxbow backup serve' with nbdcopy",
		     "%s is not a regular file", path);
	if (extension && strcasecmp(extension, ".qcow2") == 0)
		fail(EXIT_USAGE, "for qcow2, convert from 'oxbow backup serve' with qemu-img",
		     "%s would hold a raw image, not qcow2", path);
	point_options_check(cli);
	if (lstat(path, &status) == 0 && !cli->values[OPT_FORCE])
		fail(EXIT_FAILED, "replace it with --force", "%s already exists", path);
	return offline_run(cli, export);
}
