/*
 * repo.h: changing a target in Oxbow's format: back up, delete, collect garbage, verify. docs/internals/backup-format.md has the format.
 *
 *   threading   as in target.h. Every call suspends. Any calls may run at once, from any number of clusters, and may be killed at any point
 *   repeating   after any error, the same call may be made again
 *   memory      up to about 190 MiB for a backup, and as much for a collection, at any volume size. The caller bounds how many run
 *   errors      those of objects.h; OXE_ROFS for a Longhorn target; OXE_DIFFERS if the location now holds another target
 */
#ifndef OXBOW_BACKUP_REPO_REPO_H
#define OXBOW_BACKUP_REPO_REPO_H

#include "backup/term.h"

#define REPO_CHUNK_BYTES 65536u
#define REPO_BACKUPS_MAX 4096u /* of one volume in one target */

struct repo_progress {
	uint64_t done_bytes, total_bytes; /* for a progress bar. A resumed backup starts above 0 */
	uint64_t
		read_bytes; /* by this call: from the source, or from the target if it verifies or collects */
	uint64_t sent_bytes;	/* by this call */
	uint64_t resumed_bytes; /* of done_bytes: the work of earlier attempts */
};

/* The caller's, and optional. It may change the first part while the call runs, and read the progress. */
struct repo_control {
	bool is_cancelled; /* the call soon returns OXE_CANCELLED. objects_cancel() also ends requests in flight */
	bool is_read_only;	   /* a verification records nothing in the target */
	uint64_t rate_bytes_per_s; /* limits read_bytes; 0: no limit */
	/* May be NULL. Called whenever the progress has changed; must not suspend. */
	void (*on_progress)(struct repo_control *control);
	void *ctx;

	struct repo_progress progress;
};

/* A snapshot to back up. Both calls may suspend, and several fibers read at once. Their errors end the backup with the same code. */
struct repo_source {
	/* As image_extents(): the parts of the range that may hold data, in any alignment. With `changed_only`, the parts that may differ from
	 * the base snapshot instead, including those that became holes. Fewer than `max` means that there are no more. */
	int (*extents)(void *ctx, bool changed_only, uint64_t offset_bytes, uint64_t len_bytes,
		       struct image_range *ranges, size_t max, size_t *count);
	/* Up to 2 MiB, at a multiple of REPO_CHUNK_BYTES. `data` is aligned to RT_IO_ALIGN. */
	int (*read)(void *ctx, void *data, uint64_t offset_bytes, uint64_t len_bytes);
	void *ctx;
	/* The snapshot_id of the base snapshot, or nil if there is none. It is used only if the target has a healthy backup of that snapshot.
	 * Otherwise all data is read, and only what differs from the newest backup is sent. */
	struct uuid base_snapshot_id;
	/* A chunk for which `read` returns OXE_CORRUPT is recorded as lost. The backup is then complete, and damaged. */
	bool skips_damage;
};

/* Makes the backup that the first part of `info` describes; on success *result (may be NULL) has all of it.
 *
 * An unfinished backup with this id or name is taken over, and continued from what the target holds if its snapshot_id is the same. So after
 * a crash, on any node, call again with the same arguments. If the backup with this id is already complete, it returns 0 at once.
 * A failed or cancelled call leaves the backup unfinished: continue it, or repo_delete() it.
 * Damage that repo_verify() has recorded is not inherited, and older backups are healed where their content is the same.
 *   OXE_EXISTS     a complete backup of the volume has this name and another id
 *   OXE_FENCED     another call has taken it over
 *   OXE_NOTREADY   also: it was deleted or collected as abandoned while it ran. Calling again begins anew
 *   OXE_TOOBIG     REPO_BACKUPS_MAX
 *   OXE_REVOKED    the log's term excludes the one in `info` (F1) */
OX_CHECKED int repo_backup(struct target *target, const struct backup_info *info,
			   const struct repo_source *source, struct repo_control *control,
			   struct backup_info *result, struct objects_why *why);

/* Removes backups of a volume, complete or not, in one step. An id that is not there is no error. repo_collect() frees the space.
 * `term` is the caller's, or NULL if it does not have the volume.
 *   OXE_REVOKED    as above
 *   OXE_BUSY       only backups of earlier terms would be left, so their cluster could write again */
OX_CHECKED int repo_delete(struct target *target, const struct uuid *volume_id, const struct term *term,
			   const struct uuid *backup_ids, size_t count, struct objects_why *why);

/* A backup that has the content of an earlier one, and a new term. */
struct repo_take_over {
	struct term term;
	struct incarnation source;
	struct uuid id, snapshot_id;
	char name[32];
	uint64_t wall_ns;
	uint64_t
		point_ms; /* not 0: the volume has this later restore point, so the record keeps its source's content id and time */
	int64_t skew_ms; /* of wall_ns; repo_take_over() sets it */
};

/* Stores it as the latest, unless it is there or an ordinary backup has that term already. OXE_REVOKED. OXE_NOENT: its source is gone. */
OX_CHECKED int repo_take_over(struct target *target, const struct uuid *volume_id,
			      const struct repo_take_over *record, struct objects_why *why);
/* Sets BACKUP_OPTION_HANDED_OVER, which the backup has as 0. OXE_REVOKED. OXE_NOENT. */
OX_CHECKED int repo_hand_over(struct target *target, const struct uuid *volume_id, const struct term *term,
			      struct incarnation backup, struct objects_why *why);

/* When the volume or its Kubernetes claim was deleted; 0: it was not. Its backups stay as they are. `term` and OXE_REVOKED: as in repo_delete. */
OX_CHECKED int repo_deletion_set(struct target *target, const struct uuid *volume_id, const struct term *term,
				 uint64_t wall_ns, struct objects_why *why);
OX_CHECKED int repo_deletion_get(struct target *target, const struct uuid *volume_id, uint64_t *wall_ns,
				 struct objects_why *why);

/* Calls `fn` for each volume that may have backups, with a number that changes when it gets a name, or is deleted or undeleted. It reads no
 * log: one request for the volumes and one for their names, for each 1,000. */
OX_CHECKED int repo_volumes_survey(struct target *target,
				   void (*fn)(void *ctx, const struct uuid *volume_id, uint64_t digest),
				   void *ctx, struct objects_why *why);

/* Wraps the key of an encrypted target with another passphrase. Nothing else changes, and open handles go on. After an error either one may be
 * valid, now or later. No other call may be in flight on this handle. */
OX_CHECKED int repo_passphrase_set(struct target *target, const char *passphrase, struct objects_why *why);

struct repo_collected {
	uint64_t deleted_packs, deleted_bytes;
	uint64_t rewritten_packs,
		written_bytes;	    /* packs that were less than half alive, and what replaced them */
	uint64_t abandoned_backups; /* unfinished, and a backup that began later is complete */
	uint64_t kept_bytes;
};

/* Frees what no backup of the volume needs (NULL: of every volume). It reads the volume's index, and no data but what it rewrites.
 * `result` may be NULL. */
OX_CHECKED int repo_collect(struct target *target, const struct uuid *volume_id, struct repo_control *control,
			    struct repo_collected *result, struct objects_why *why);

/* If the volume's backups are all gone, lets listings skip it until its next one. */
OX_CHECKED int repo_empty_mark(struct target *target, const struct uuid *volume_id, struct objects_why *why);
/* The volumes that have a name in names/, so not those that are marked, or whose backups stored none. free(*ids) whatever this returns. */
OX_CHECKED int repo_named_list(struct target *target, struct uuid **ids, size_t *count,
			       struct objects_why *why);

struct repo_verified {
	struct backup_list backups; /* those that were checked, each with its damaged_bytes */
	size_t damaged_count;	    /* of these */
	uint64_t damaged_packs;
	struct image_range unrecorded;	 /* holds the damage, if the target could not record it */
	bool was_log_damaged;		 /* the newest log record was unreadable, so its change is lost */
	struct objects_why first_damage; /* a sentence about the first damaged object; "" if there is none */
};

/* Checks the complete backups of a volume, or only backup_id if that is not NULL. A quick check reads the index and compares it with the names
 * and sizes of the packs. A deep one also reads every chunk, once however many backups share it. If one backup is damaged, all are checked.
 * Finding damage is no error: it is in `result`, and is recorded in the target for listings and for the next backup.
 * With read-only credentials nothing is recorded. Free result->backups in any case. */
OX_CHECKED int repo_verify(struct target *target, const struct uuid *volume_id, const struct uuid *backup_id,
			   bool is_deep, struct repo_control *control, struct repo_verified *result,
			   struct objects_why *why);

/* What a check has found: the packs that the volume's backups need were all there, when the packs up to that session had this digest. */
struct repo_inventory {
	uint32_t session; /* 0: nothing is known */
	uint64_t digest;
};

struct repo_check {
	uint32_t percent,
		first_percent; /* the share of the data to read: the slices from first_percent on, of 100 */
	struct image_range suspect;	 /* this part of the volume is read too, in every backup */
	struct repo_inventory inventory; /* the last check's before the call, and this one's after it */
};

/* A quick verification of all of a volume's backups that also reads a share of their data. If no pack has come or gone since the inventory
 * but those of later sessions, and it is to read no data, it reads only the index nodes that those sessions wrote. */
OX_CHECKED int repo_check(struct target *target, const struct uuid *volume_id, struct repo_check *check,
			  struct repo_control *control, struct repo_verified *result,
			  struct objects_why *why);

#endif
