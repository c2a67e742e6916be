/*
 * backup_inventory.h: what each cluster tells the others through a target, without waiting for a backup.
 *
 *     {"version": 1,
 *      "schedule_set"        its present schedules and settings (backup_schedules.h)
 *      "lost": [NAME]        schedules that it has not deleted, but lost with its metastore (backup_roster.h)
 *      "volumes": {ID: {"term", "created_ms", "name", "claim", "labels"}}}       of a deleted one: {"term", "created_ms", "deleted_ms"}
 *
 * It lists the volumes that the cluster backs up there, so no standby. Of several entries for a volume, the one with the highest term counts, and
 * then the one that was stored last. The times only label. A volume that has no entry is not deleted: its backups describe it.
 *
 * The leader stores its cluster's inventory within seconds of a change. It also looks at the others' twice a minute, with one listing however many
 * volumes there are, and reads a volume's log if an entry has a term that excludes its own. Only the log decides that (F1).
 *
 *   which reactor     the node's; calls suspend and need a big stack unless they say otherwise
 */
#ifndef OXBOW_CONTROL_BACKUP_BACKUP_INVENTORY_H
#define OXBOW_CONTROL_BACKUP_BACKUP_INVENTORY_H

#include "backup/term.h"
#include "control/backup/backup.h"

struct backup_inventories {
	struct duty duty;
	struct js *known; /* {TARGET: {"repository", "sites": {SITE: inventory with "serial" and "hash"}}} */
	struct js *
		told; /* {TARGET: {"draft" that this leader is to store, "hash" under which it has seen that}} */
	uint64_t revision, look_ns; /* of the records that it has described; when its next look is due */
};

/* What the other clusters say, for js_free: {"sites": {SITE: inventory}, "volumes": {ID: the entry that counts, with its "site"}}.
 * It fetches only the inventories that have changed. */
OX_CHECKED int inventory_read(struct backup_target *t, struct js **out, struct node_why *why);
/* Before a backup is sent: stores this cluster's inventory if that contradicts the backup, so that it is never the older of the two. */
void inventory_precede(struct backup_target *t, const struct backup_info *backup);

/* ---- these do not suspend ---- */

/* The volume's entry in the result of inventory_read. NULL: there is none, or `log` has a later term, whose cluster has stored none. */
const struct js *inventory_entry(const struct js *others, const struct uuid *volume_id,
				 const struct term *log);
/* For js_free, without what is not valid. NULL: it is no inventory of this version. Pure. */
struct js *inventory_decode(const char *text, size_t len_bytes);

void inventories_start(struct backups *b);

#endif
