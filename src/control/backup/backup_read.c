/* backup_read.c: see backup_read.h. */
#include "control/backup/backup_read.h"

#include "backup/repo/repo_point.h"
#include "control/backup/backup_impl.h"

#include <stdio.h>

int backup_read(struct backups *b, const char *target, const char *ref,
		int (*fn)(void *ctx, const char *target, struct image *image, struct objects_why *said),
		void *ctx, struct node_why *why)
{
	char volume[UUID_TEXT_LEN + 1];
	struct objects_why said = {""};
	struct backup_info info;
	struct image *image;
	struct open_target *t;
	int err = target_visit(b, target, 0, &t, why);
	if (err)
		return err;
	snprintf(volume, sizeof(volume), "%.*s", UUID_TEXT_LEN, ref);
	if (uuid_parse(volume, &info.volume_id) != 0 || ref[strlen(volume)] != '@' ||
	    uuid_parse(ref + strlen(volume) + 1, &info.id) != 0)
		err = backup_target_find(&t->public, ref, &info, &said);
	if (!err && !strchr(ref, '@') && info.is_complete) {
		err = repo_backup_newest_check(t->public.target, &info, js_time_format, &said);
		err = err ? err : backup_vanished_check(&t->public, &info, 0, &said);
	}
	if (!err)
		err = target_image_open(t->public.target, &info.volume_id, &info.id, &image, &said);
	if (!err) {
		err = fn(ctx, t->public.name, image, &said);
		image_close(image);
	}
	err = target_failed(t,
			    err == OXE_DIFFERS ? OXE_NOTREADY
			    : err == OXE_RANGE ? OXE_INVAL
					       : err,
			    &said, why);
	if (err == OXE_NOENT)
		why_hint(why, "see 'oxbow backup list --target %s'", t->public.name);
	target_leave(t);
	return err;
}
