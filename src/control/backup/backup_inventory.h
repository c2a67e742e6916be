/*
 * backup_inventory.h: what each cluster tells the others through a target, without waiting for a backup.
 *
 *     {"version": 1,
 *      "schedule_set"        its present schedules and settings (backup_schedules.h)
 *      "lost": [NAME]        schedules that it has not deleted, but lost with its metastore (backup_roster.h)
 *      "dropped": [ID]       schedules that it had from another cluster, and has no longer. May be absent
 *      "volumes": {ID: {"term", "created_ms", "name", "claim", "labels",      of a deleted one only "term", "created_ms" and "deleted_ms"
 *                       "schedules": {ID: {"is_group", "since_ms", "is_paused"}}}}}    those that back it up there, but no paused one without a group
 *
 * It lists the volumes that the cluster backs up there or has a schedule for, so no standby. Of several entries for a volume, the one with the
 * highest term counts, and then the one that was stored last. The times only label. A volume that has no entry is not deleted: its backups describe it.
 *
 * The leader stores its cluster's inventory within seconds of a change. It also looks at the others' twice a minute, with one listing however many
 * volumes there are, and reads a volume's log if an entry has a term that excludes its own. Only the log decides that (F1). Each node takes such a
 * look when it starts. The cluster's own inventory gives it back the terms that a restore of its metastore has taken.
 *
 *   which reactor     the node's; calls suspend and need a big stack unless they say otherwise
 */
#ifndef OXBOW_CONTROL_BACKUP_BACKUP_INVENTORY_H
#define OXBOW_CONTROL_BACKUP_BACKUP_INVENTORY_H

#include "backup/term.h"
#include "control/backup/backup.h"

/* {VOLUME: its "schedules"}, for js_free. Does not suspend. */
typedef struct js *inventory_coverage_fn(struct node *n, const char *target);

struct backup_inventories {
	struct duty duty;
	inventory_coverage_fn *coverage;
	struct js *known; /* {TARGET: the last result of inventory_read} */
	struct js *told;  /* {TARGET: {"draft" that is to be stored, "hash" under which it was seen there}} */
	uint64_t revision, look_ns; /* of the records that it has described; when its next look is due */
};

/* For js_free, and not to be changed: {"own": inventory, "sites": {SITE: inventory}, "volumes": {ID: the entry that counts, with its "site"}}.
 * The last two are of the other clusters. It fetches only the inventories that have changed. */
OX_CHECKED int inventory_read(struct backup_target *t, struct js **out, struct node_why *why);
/* Before a term counts as lost, since it may be this cluster's own. */
OX_CHECKED int inventory_terms_recall(struct backup_target *t);
/* Before a backup is sent: stores this cluster's inventory if that contradicts the backup, so that it is never the older of the two. */
void inventory_precede(struct backup_target *t, const struct backup_info *backup);

/* ---- these do not suspend ---- */

/* The volume's entry in the result of inventory_read. NULL: there is none, or `log` has a later term, whose cluster has stored none. */
const struct js *inventory_entry(const struct js *others, const struct uuid *volume_id,
				 const struct term *log);
/* For js_free, without what is not valid. NULL: it is no inventory of this version. Pure. */
struct js *inventory_decode(const char *text, size_t len_bytes);

void inventories_start(struct backups *b, inventory_coverage_fn *coverage);

#endif
