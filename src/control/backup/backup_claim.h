/*
 * backup_claim.h: the backup that a new Kubernetes claim is to be filled from.
 *
 * The answer "none" gives an application an empty volume, so it needs proof: the target was read, and has no backup of the claim, or only
 * those of a claim that was deleted. The active one of two sites knows that from its own records too. Every doubt is an error.
 *
 *   which reactor     the node's; it suspends and needs a big stack
 */
#ifndef OXBOW_CONTROL_BACKUP_BACKUP_CLAIM_H
#define OXBOW_CONTROL_BACKUP_BACKUP_CLAIM_H

#include "control/backup/backup.h"

struct claim_query {
	const char *target, *claim; /* the target by its name */
	const char *except;	    /* the claims that each site has for itself, as for claim_is_listed */
	uint64_t
		before_wall_ns; /* what the target has from this time on is ignored; UINT64_MAX: nothing is */
	struct uuid request_id; /* the same in repeats, which may then share one reading of the target */
	bool is_standby; /* the target's volumes are about to get standbys, even if it is not followed yet */
};

struct claim_source {
	bool is_found;
	struct backup_info backup; /* with the size that the volume has at the point */
	uint64_t point_ms;	   /* of the restore point after it that the claim is to get; 0: none */
	const char *content;	   /* static: "ext4", "xfs", "luks", "empty" or "other" */
};

/* OXE_BUSY: the claim's previous volume is on the disks, and not in the metastore yet. */
OX_CHECKED int backup_claim_survivor_check(struct node *n, const char *claim, struct node_why *why);
/* OXE_BUSY: a person must decide, or repair the target. */
OX_CHECKED int backup_claim_find(struct backups *b, const struct claim_query *query, struct claim_source *out,
				 struct node_why *why);
/* The latest backup under this claim's name, even if the claim was deleted. Without one, out->is_complete is false. */
OX_CHECKED int backup_claim_latest(struct backups *b, const char *target, const char *claim,
				   const struct uuid *except_volume_id, struct backup_info *out,
				   struct node_why *why);

#endif
