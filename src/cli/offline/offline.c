/* offline.c: opens the backup target or the image that the command line names, and lists a target. */
#include "cli/offline/offline.h"

#include "backup/repo/repo_immutable.h"
#include "backup/repo/repo_point.h"
#include "base/secret_text.h"
#include "cli/offline/api_image.h"
#include "host/host.h"
#include "host/objects/host_objects.h"

#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

struct session {
	struct cli *cli;
	int (*verb)(struct cli *cli, struct target *target);
	image_verb *image_verb; /* in place of `verb` */
	struct image *image;
	struct js *described;
	int status;
};

struct file_read {
	int fd, os_errno;
	uint8_t *data;
	uint64_t offset_bytes, len_bytes;
};

static void file_read(void *arg)
{
	struct file_read *r = arg;
	for (uint64_t done = 0; !r->os_errno && done < r->len_bytes;) {
		ssize_t got =
			pread(r->fd, r->data + done, r->len_bytes - done, (off_t)(r->offset_bytes + done));
		if (got > 0)
			done += (uint64_t)got;
		else
			r->os_errno = got < 0 ? errno : ENODATA;
	}
}

static int backing_image_read(void *fd, void *data, uint64_t offset_bytes, uint64_t len_bytes,
			      struct objects_why *why)
{
	struct file_read r = {
		.fd = *(int *)fd, .data = data, .offset_bytes = offset_bytes, .len_bytes = len_bytes};
	rt_offload(file_read, &r);
	return r.os_errno ? objects_fail(why, OXE_IO, "the file of --backing-image cannot be read: %s",
					 strerror(r.os_errno))
			  : 0;
}

static struct objects *store_open(const struct cli *cli)
{
	const char *const *values = cli->values;
	char *ca = values[OPT_TARGET_CA] ? text_file_value(values[OPT_TARGET_CA], "CA") : NULL;
	char *credentials = values[OPT_CREDENTIALS_FILE]
				    ? text_file_value(values[OPT_CREDENTIALS_FILE], "credentials")
				    : NULL;
	/* Unlike a daemon, this command has a working directory that means something. */
	bool is_relative = !strchr(values[OPT_FROM_URL], ':') && access(values[OPT_FROM_URL], F_OK) == 0;
	char *folder = is_relative ? realpath(values[OPT_FROM_URL], NULL) : NULL;
	struct objects_location location = {
		.url = folder ? folder : values[OPT_FROM_URL],
		.endpoint = values[OPT_ENDPOINT],
		.region = values[OPT_REGION],
		.addressing = values[OPT_ADDRESSING],
		.ca_pem = ca,
		.proxy = values[OPT_PROXY],
		.credentials = credentials,
		.profile = values[OPT_PROFILE],
	};
	struct objects *store;
	struct objects_why why;
	if (objects_open(host_objects_factory(), rt_current(), &location, &store, &why))
		fail(EXIT_USAGE, "", "%s", objects_why_clause(&why, (char[OBJECTS_WHY_SIZE]){0}));
	if (values[OPT_RECOVER])
		repo_recovery_begin(store);
	secret_text_free(credentials);
	secret_text_free(ca);
	free(folder);
	return store;
}

static void image_main(void *arg)
{
	struct session *s = arg;
	s->status = s->image_verb(s->cli, s->image, s->described);
}

static void session_main(void *arg)
{
	struct session *s = arg;
	const char *passphrase_file = s->cli->values[OPT_PASSPHRASE_FILE],
		   *backing_file = s->cli->values[OPT_BACKING_IMAGE];
	int backing_fd = backing_file ? open(backing_file, O_RDONLY | O_CLOEXEC) : -1;
	off_t backing_bytes = backing_fd >= 0 ? lseek(backing_fd, 0, SEEK_END) : -1;
	if (backing_file && backing_bytes < 0)
		fail(EXIT_USAGE, "", "cannot read the backing image %s: %s", backing_file, strerror(errno));
	struct target_backing_image backing = {(uint64_t)backing_bytes, backing_image_read, &backing_fd};

	struct objects *store = store_open(s->cli);
	char *passphrase = passphrase_file ? passphrase_value(s->cli, passphrase_file) : NULL;
	struct target *target;
	struct objects_why why;
	if (target_open(store,
			&(struct target_options){.passphrase = passphrase,
						 .backing_image = backing_file ? &backing : NULL},
			&target, &why))
		fail(EXIT_FAILED, "", "%s", objects_why_clause(&why, (char[OBJECTS_WHY_SIZE]){0}));
	secret_text_free(passphrase);

	if (s->verb) {
		s->status = s->verb(s->cli, target);
	} else {
		s->image = offline_image_open(s->cli, target, s->cli->args[0]);
		if (!strchr(s->cli->args[0], '@') &&
		    repo_backup_newest_check(target, &s->image->info, moment_format, &why) != 0)
			fail(EXIT_FAILED, "", "%s", objects_why_clause(&why, (char[OBJECTS_WHY_SIZE]){0}));
		s->described = offline_backup_describe(target, &s->image->info);
		image_main(s);
	}
	target_close(target);
	objects_close(store);
	if (backing_fd >= 0)
		close(backing_fd);
	host_rt_stop(rt_current());
}

static int session_run(struct session s)
{
	struct rt *rt =
		host_rt_new(&(struct host_options){.ring_entries = 64, .worker_threads = IMAGE_BULK_READS});
	if (!rt)
		fail(EXIT_FAILED, "", "cannot start: %s", host_rt_refusal());
	fiber_spawn_big(rt, "main", s.image ? image_main : session_main, &s);
	host_rt_run(rt);
	return s.status;
}

int offline_run(struct cli *cli, int (*verb)(struct cli *cli, struct target *target))
{
	return session_run((struct session){cli, verb});
}

bool target_is_by_url(const struct cli *cli)
{
	const bool is_by_url = cli->values[OPT_FROM_URL] != NULL;
	if (is_by_url && cli->values[OPT_TARGET])
		fail(EXIT_USAGE, "--target names a target of the cluster, and --from any URL",
		     "give only one of --target and --from");
	for (int i = 0; !is_by_url && i < OPT_COUNT; i++)
		if (cli->values[i] && has_option(OPTIONS(LOCATION_OPTIONS, OPT_BACKING_IMAGE), i))
			fail(EXIT_USAGE, "a target of the cluster has its own settings", "--%s needs --from",
			     option_texts[i].name);
	return is_by_url;
}

int backup_image_run(struct cli *cli, image_verb *verb)
{
	struct session s = {cli, .image_verb = verb};
	if (!target_is_by_url(cli))
		s.image = api_backup_open(cli, &s.described);
	return session_run(s);
}

int snapshot_image_run(struct cli *cli, image_verb *verb)
{
	struct session s = {cli, .image_verb = verb};
	s.image = api_snapshot_open(cli, &s.described);
	return session_run(s);
}

struct image *offline_image_open(const struct cli *cli, struct target *target, const char *reference)
{
	struct image *image;
	struct objects_why why;
	int err = target_image_find(target, reference, &image, &why);
	if (err)
		fail(EXIT_FAILED,
		     err == OXE_NOENT || err == OXE_BUSY ? "'oxbow backup list --from URL' shows the backups"
							 : "",
		     "%s", objects_why_clause(&why, (char[OBJECTS_WHY_SIZE]){0}));
	char value[BACKUP_NAME_SIZE];
	if (backup_option_get(&image->info, "encrypted", value, sizeof(value)))
		show_remark(cli,
			    "%s is encrypted with LUKS. Open it with cryptsetup and the CRYPTO_KEY_VALUE of "
			    "its Kubernetes secret.",
			    image->info.volume_name);
	return image;
}

struct js *offline_backup_describe(const struct target *target, const struct backup_info *info)
{
	char reference[2 * BACKUP_NAME_SIZE];
	struct js *o = js_object();
	snprintf(reference, sizeof(reference), "%s@%s", info->volume_name, info->name);
	js_set_uuid(o, "id", &info->id);
	js_set_text(o, "name", info->name);
	js_set_text(o, "volume", info->volume_name);
	js_set_uuid(o, "volume_id", &info->volume_id);
	js_set_text(o, "reference", reference);
	js_set_text(o, "target", objects_url(target->store));
	js_set_text(o, "state",
		    !info->is_complete	  ? "unfinished"
		    : info->damaged_bytes ? "damaged"
					  : "complete");
	js_set_time(o, "created", info->created_wall_ns);
	js_set_time(o, "verified", info->verified_wall_ns);
	js_set_u64(o, "size_bytes", info->size_bytes);
	js_set_u64(o, "block_size_bytes", info->block_bytes);
	js_set_u64(o, "data_bytes", info->data_bytes);
	js_set_u64(o, "sent_bytes", info->stored_bytes);
	js_set_u64(o, "damaged_bytes", info->damaged_bytes);
	js_set_text(o, "origin", info->schedule[0] ? info->schedule : NULL);
	js_set_text(o, "claim", info->claim[0] ? info->claim : NULL);
	js_set_text(o, "labels", info->labels[0] ? info->labels : NULL);
	char members[10]; /* 9 digits cannot overflow */
	js_set_u64(o, "group_size",
		   backup_option_get(info, "group_size", members, sizeof(members)) &&
				   !members[strspn(members, "0123456789")]
			   ? strtoull(members, NULL, 10)
			   : 0);
	js_set_bool(o, "takes_points", backup_point_position(info, &(struct point_position){0}));
	return o;
}

struct answer offline_answer(struct js *body)
{
	struct answer answer = {.status = 200, .body = body};
	char *text = js_print(body, true);
	text_add(&answer.raw, text);
	free(text);
	return answer;
}

static struct js *windows_describe(const struct cli *cli, struct target *target,
				   const struct backup_list *list)
{
	struct js *windows = js_array();
	struct objects_why why;
	for (size_t begin = 0, end = 0; cli->arg_count && begin < list->count; begin = end) {
		struct point_window *found;
		size_t count;
		while (end < list->count &&
		       uuid_equal(&list->backups[end].volume_id, &list->backups[begin].volume_id))
			end++;
		const struct backup_list own = {list->backups + begin, end - begin};
		if (repo_point_windows(target, &own, &found, &count, &why) != 0)
			show_warning(cli, "The restore points cannot be listed. %s", why.text);
		point_windows_trim(found, &count);
		for (size_t i = 0; i < count; i++) {
			struct js *o = js_object();
			js_set_text(o, "volume", own.backups[own.count - 1].volume_name);
			js_set_uuid(o, "volume_id", &own.backups->volume_id);
			js_set_text(o, "target", objects_url(target->store));
			js_set_time(o, "first", found[i].first_ms * NS_PER_MS);
			js_set_time(o, "last", found[i].last_ms * NS_PER_MS);
			js_set_time(o, "longest_step_from", found[i].jump_begin_ms * NS_PER_MS);
			js_set_time(o, "longest_step_to", found[i].jump_end_ms * NS_PER_MS);
			js_set_bool(o, "is_in_doubt", found[i].ahead_ms != 0);
			js_set_u64(o, "point_count", found[i].point_count);
			js_set_u64(o, "stored_bytes", found[i].stored_bytes);
			js_push(windows, o);
		}
		free(found);
	}
	return windows;
}

static int list(struct cli *cli, struct target *target)
{
	struct backup_list found;
	struct objects_why why;
	const char *volume = cli->arg_count ? cli->args[0] : NULL;
	if (volume ? target_list_named(target, volume, &found, &why)
		   : target_list(target, NULL, &found, &why))
		fail(EXIT_FAILED, "", "%s", objects_why_clause(&why, (char[OBJECTS_WHY_SIZE]){0}));
	struct js *body = js_object(), *backups = js_array();
	for (size_t i = 0; i < found.count; i++) {
		const struct backup_info *b = &found.backups[i];
		js_push(backups, offline_backup_describe(target, b));
		if (backup_may_lack_successor(b) &&
		    (i + 1 == found.count || !uuid_equal(&b[1].volume_id, &b->volume_id)))
			show_warning(cli, BACKUP_LOG_DAMAGED_FORMAT, b->volume_name);
	}
	js_set(body, "backups", backups);
	js_set(body, "windows", windows_describe(cli, target, &found));
	js_set_bool(body, "is_partial", found.unreadable_count > 0);
	if (found.unreadable_count > 0)
		show_warning(cli, "Backups of %zu volume%s are missing from this list. %s",
			     found.unreadable_count, found.unreadable_count == 1 ? "" : "s",
			     found.unreadable_why.text);
	struct answer answer = offline_answer(body);
	backups_table(cli, &answer);
	windows_remark(cli, body);
	answer_free(&answer);
	int status = found.unreadable_count > 0 ? EXIT_FAILED : EXIT_DONE;
	backup_list_free(&found);
	return status;
}

int backup_list_offline(struct cli *cli)
{
	return offline_run(cli, list);
}
