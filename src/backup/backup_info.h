/* backup_info.h: what a target stores about one backup, in either format: all that a new cluster needs to list and restore it. */
#ifndef OXBOW_BACKUP_BACKUP_INFO_H
#define OXBOW_BACKUP_BACKUP_INFO_H

#include "base/incarnation.h"

#define BACKUP_NAME_SIZE    128 /* with the NUL, as are the others */
#define BACKUP_CLAIM_SIZE   320
#define BACKUP_LABELS_SIZE  2048
#define BACKUP_OPTIONS_SIZE 512

/* Plain data: copy it by assignment. Texts are UTF-8, and "" where not known. They come from the target, so escape them for a terminal. */
struct backup_info {
	/* Given by whoever makes the backup. Longhorn has no ids: they are derived from its names. */
	struct uuid id;
	struct uuid volume_id;	 /* tells apart volumes that had the same name */
	struct uuid snapshot_id; /* names the content: never the same for different bytes. Nil: not known */
	char name[BACKUP_NAME_SIZE], volume_name[BACKUP_NAME_SIZE];
	char schedule[BACKUP_NAME_SIZE]; /* the schedule that made it */
	char claim[BACKUP_CLAIM_SIZE];	 /* "NAMESPACE/NAME" of its PersistentVolumeClaim */
	char labels[BACKUP_LABELS_SIZE]; /* the volume's, in the maker's syntax */
	/* "key=value\n" lines for other settings, such as "replicas=3\n". A reader ignores keys that it does not know. */
	char options[BACKUP_OPTIONS_SIZE];
	uint64_t size_bytes;
	uint32_t block_bytes;	  /* the logical block size: 512 or 4096 */
	uint64_t created_wall_ns; /* when the snapshot was taken */

	/* Set by the format. */
	bool is_complete;    /* false: running or interrupted. It cannot be opened */
	bool is_log_damaged; /* not stored: this comes from an older record than the volume's newest */
	uint64_t
		sequence; /* the order in which a volume's backups began. It depends on no clock in Oxbow's format */
	uint64_t finished_wall_ns;
	uint64_t data_bytes;	   /* the part of the image that is not holes */
	uint64_t stored_bytes;	   /* what this backup added to the target */
	uint64_t damaged_bytes;	   /* of the image, as last verified */
	uint64_t verified_wall_ns; /* of the last deep verification; 0: never */

	uint64_t rank; /* set by a listing, for backup_age_compare() */
};

/* In `options`: it was the volume's last backup when a verification gave up a damaged record after it. */
#define BACKUP_OPTION_RECORD_LOST "record_lost"

/* Of a volume's latest backup: a newer one may have been in a record that is damaged, or was. */
bool backup_may_lack_successor(const struct backup_info *info);
/* For that, and for is_log_damaged. Takes the volume's name. */
#define BACKUP_LOG_DAMAGED_FORMAT                                                                            \
	"the target's newest record of volume %s is damaged, or was before a repair, so its last backup "    \
	"may be lost"

/* In `options`: its data is newer than that of all backups that began before it, whatever the clocks say, as when it took its own snapshot. */
#define BACKUP_OPTION_NEW_SNAPSHOT "new_snapshot"

/* Orders two backups of one volume, from one listing, by the age of their data: below 0 if a's is older. */
int backup_age_compare(const struct backup_info *a, const struct backup_info *b);

/* Copies the value of `key` from `options`. False if it is not there or does not fit. */
bool backup_option_get(const struct backup_info *info, const char *key, char *value, size_t size_bytes);

#endif
