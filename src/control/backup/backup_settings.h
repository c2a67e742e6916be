/*
 * backup_settings.h: what a backup records of its volume besides the content, so that a restore can bring it back as it was.
 *
 *     labels    KEY=VALUE,KEY=VALUE
 *     options   replicas, spread, locality, tags   of a replicated volume. All but the first may be absent
 *               min_in_sync, quorum                if a person has set them. An absent minimum is the default
 *               iops, bytes_per_s, ...             the limits that are set (limits.h)
 *               hosts=1                            it had a list of allowed hosts, which is not recorded because it holds secrets
 *               auto=count, auto=both              its replica count followed the nodes; so did its minimum
 *               history=ID@MILLISECONDS            of a restored volume, or one with a claim (backup/history.h)
 *               schedules=NAME,NAME                those that named it
 *               more_labels=1, more_schedules=1    some did not fit
 *               group_size=N                       so many volumes' backups of this name and origin are of one instant
 *               group_site=N                       a hash of the cluster that made them, because another may use that name too
 *               overdue_s=SECONDS                  since 1970: if its schedule has made no other by then, it has stopped
 *               request=DIGEST                     of the request that made it, unless a schedule did (record/request.h)
 *               schedule_set=ID                    backup_schedules.h
 *
 *   which reactor     the node's; calls suspend and need a big stack unless they say otherwise
 */
#ifndef OXBOW_CONTROL_BACKUP_BACKUP_SETTINGS_H
#define OXBOW_CONTROL_BACKUP_BACKUP_SETTINGS_H

#include "backup/backup_info.h"
#include "control/js.h"
#include "control/node/node.h"

#define BACKUP_SCHEDULES_SIZE	   200
#define BACKUP_OPTION_GROUP	   "group_size"
#define BACKUP_OPTION_GROUP_SITE   "group_site"
#define BACKUP_OPTION_OVERDUE	   "overdue_s"
#define BACKUP_OPTION_REQUEST	   "request"
#define BACKUP_OPTION_SCHEDULE_SET "schedule_set"
#define BACKUP_RUNS_MAX		   3u /* backups of a volume among which a whole group is sought */

struct backup_settings {
	struct volume_wish wish; /* no replicas: it was a local volume, or Longhorn's */
	struct engine_limits limits;
	uint64_t group_size, group_site, overdue_s;
	bool has_limits, had_hosts, lacks_labels, lacks_schedules, is_longhorns;
	char schedules[BACKUP_SCHEDULES_SIZE];
};

/* Sets info->labels, and adds to info->options. */
void backup_settings_record(struct node *n, const struct node_volume *v, struct backup_info *info);
/* Frees `line`. One that does not fit is left out. Does not suspend. */
void backup_option_add(struct backup_info *info, char *line);

/* These two take any text, leave out what is not valid, and do not suspend. The labels are an object for labels_change and js_free. */
void backup_settings_read(const struct backup_info *info, struct backup_settings *out);
struct js *backup_labels_read(const struct backup_info *info);
/* `grouped` is a volume's newest backup in a group, and `last` its newest of all. The backups of a schedule stay after it has stopped, and must
 * not displace those of the years since. Does not suspend. */
bool backup_group_is_current(const struct backup_info *grouped, const struct backup_info *last);

/* Gives a volume the backup's labels and limits. Repeating it is harmless. */
OX_CHECKED int backup_settings_apply(struct node *n, const struct backup_info *info,
				     const struct uuid *volume_id, struct node_why *why);
/* Labels choose the schedules that take over at a promotion. So a standby gets each change of its source's, from the inventory or from a backup
 * whose labels differ from the last one's. A person's changes here stay while the source's label stays the same. */
OX_CHECKED int standby_labels_follow(struct node *n, const struct uuid *volume_id, const struct js *labels,
				     struct node_why *why);
OX_CHECKED int standby_labels_follow_backup(struct node *n, const struct uuid *volume_id,
					    const struct backup_info *backup, struct node_why *why);

#endif
